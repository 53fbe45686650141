//! DescribeCluster (60), versions 0-2. Cluster id, controller, brokers; fenced ones if they are asked for.

use super::authorized;
use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use protocol::message::k60_describe_cluster::response::DescribeClusterBroker;
use protocol::message::k60_describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

pub async fn handle(broker: Arc<Broker>, head: Head, q: DescribeClusterRequest) -> DescribeClusterResponse {
    let image = broker.metadata.image();
    if q.endpoint_type != 1 {
        let is_controller = q.endpoint_type == 2;
        return DescribeClusterResponse {
            error_code: match is_controller {
                true => ErrorCode::MISMATCHED_ENDPOINT_TYPE.0,
                false => ErrorCode::UNSUPPORTED_ENDPOINT_TYPE.0,
            },
            error_message: Some(Str::from_static("this is a broker's listener, not a controller's")),
            endpoint_type: 1,
            ..Default::default()
        };
    }
    let shown =
        image.registered().filter(|(id, b)| b.is_live() || *id == broker.me || q.include_fenced_brokers);
    let brokers = shown
        .filter_map(|(id, b)| {
            let (broker_id, host, port, rack) = broker.endpoint(&image, id, head.listener)?;
            Some(DescribeClusterBroker { broker_id, host, port, rack, is_fenced: b.is_fenced() })
        })
        .collect();
    DescribeClusterResponse {
        endpoint_type: 1,
        cluster_id: Str::from(&image.cluster_id),
        controller_id: super::k03_metadata::controller(&broker, &image, head.listener),
        brokers,
        cluster_authorized_operations: authorized::cluster(
            head.access(&broker),
            Op::Describe,
            q.include_cluster_authorized_operations,
        ),
        ..Default::default()
    }
}
