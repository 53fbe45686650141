//! ListConfigResources (74), versions 0-1. What has configs: topics, brokers, groups (KIP-1142). Version 0 asks for client metrics
//! only, of which there are none in this version.

use crate::broker::Broker;
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::Op;
use crate::topic_admin::listing_bytes;
use metadata::Resource;
use protocol::message::k74_list_config_resources::response::ConfigResource;
use protocol::message::k74_list_config_resources::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: ListConfigResourcesRequest,
) -> Report<ListConfigResourcesResponse> {
    if let Err(e) = head.access(&broker).cluster(Op::DescribeConfigs) {
        return Ok(ListConfigResourcesResponse { error_code: e.0, ..Default::default() }.into());
    }
    let is_known = |t: &i8| matches!(*t, TOPIC | BROKER | BROKER_LOGGER | CLIENT_METRICS | GROUP);
    if !q.resource_types.iter().all(is_known) {
        let error_code = ErrorCode::UNSUPPORTED_VERSION.0;
        return Ok(ListConfigResourcesResponse { error_code, ..Default::default() }.into());
    }
    let is_asked = |t: i8| head.version > 0 && (q.resource_types.is_empty() || q.resource_types.contains(&t));
    let image = broker.metadata.image();
    head.need(listing_bytes(&broker))?;
    let mut resources = Items::new(&head);
    let mut add = |resource_type: i8, name: &str| {
        resources.push(&ConfigResource { resource_name: Str::from(name), resource_type })
    };
    if is_asked(TOPIC) {
        let access = head.access(&broker).or_cluster(Op::DescribeConfigs);
        access.topics(Op::Describe).try_for_each(|t| add(TOPIC, &t.name))?;
    }
    if is_asked(BROKER) {
        image
            .registered()
            .filter(|(_, b)| b.is_live())
            .try_for_each(|(b, _)| add(BROKER, &b.0.to_string()))?;
    }
    if is_asked(GROUP) {
        for r in image.configs.keys() {
            if let Resource::Group(name) = r {
                add(GROUP, name)?;
            }
        }
    }
    Ok(resources.within(ListConfigResourcesResponse::default()))
}
