//! AlterConfigs (33), versions 0-2. Replaces all configs of a topic, group or broker: unnamed ones return to their defaults.
//!
//! Clients since 2.3 send IncrementalAlterConfigs (44) instead, whose handler also does the work for this API.

use super::k44_incremental_alter_configs::{BROKER, DELETE, GROUP, SET, TOPIC, alter_all};
use crate::broker::Broker;
use crate::config::dynamic;
use crate::config::group::GROUP_DEFINITIONS;
use crate::config::topic::DEFINITIONS;
use crate::request::Head;
use crate::security::Op;
use protocol::Str;
use protocol::message::k33_alter_configs::request::AlterConfigsResource;
use protocol::message::k33_alter_configs::response::AlterConfigsResourceResponse;
use protocol::message::k33_alter_configs::{AlterConfigsRequest, AlterConfigsResponse};
use protocol::message::k44_incremental_alter_configs::request as incremental;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

fn changes(r: &AlterConfigsResource) -> incremental::AlterConfigsResource {
    let set = r.configs.iter().map(|c| incremental::AlterableConfig {
        name: c.name.clone(),
        config_operation: SET,
        value: c.value.clone(),
    });
    let (resource_type, resource_name) = (r.resource_type, r.resource_name.clone());
    incremental::AlterConfigsResource { resource_type, resource_name, configs: set.collect() }
}

/// Adds a deletion for each config that is not named. The result is many times the request's size, so it is built for one
/// resource at a time.
fn completed(r: &incremental::AlterConfigsResource) -> Cow<'_, incremental::AlterConfigsResource> {
    let names: Vec<&'static str> = match r.resource_type {
        TOPIC => DEFINITIONS.iter().map(|d| d.name).collect(),
        BROKER => dynamic::names().collect(),
        GROUP => GROUP_DEFINITIONS.iter().map(|d| d.name).collect(),
        _ => Vec::new(),
    };
    let named: BTreeSet<&[u8]> = r.configs.iter().map(|c| c.name.as_bytes()).collect();
    let reset = names.into_iter().filter(|n| !named.contains(n.as_bytes())).map(|name| {
        incremental::AlterableConfig { name: Str::from_static(name), config_operation: DELETE, value: None }
    });
    let mut all = r.clone();
    all.configs.extend(reset);
    Cow::Owned(all)
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: AlterConfigsRequest) -> AlterConfigsResponse {
    let resources: Vec<_> = q.resources.iter().map(changes).collect();
    let done =
        alter_all(&broker, (head.access(&broker), Op::AlterConfigs), &resources, completed, q.validate_only)
            .await;
    let responses =
        q.resources.iter().zip(done).map(|(r, (code, error_message))| AlterConfigsResourceResponse {
            error_code: code.0,
            error_message,
            resource_type: r.resource_type,
            resource_name: r.resource_name.clone(),
        });
    AlterConfigsResponse { responses: responses.collect(), ..Default::default() }
}
