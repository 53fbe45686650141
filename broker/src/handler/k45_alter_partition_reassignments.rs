//! AlterPartitionReassignments (45), versions 0-1. Only the assignment that is there can be asked for.
//!
//! Differs: any other is refused with INVALID_REPLICA_ASSIGNMENT (39), because this version does not move replicas.

use super::topic_admin::{self, Failed};
use crate::broker::Broker;
use crate::dispatch::Head;
use crate::security::{Access, Op};
use protocol::message::k45_alter_partition_reassignments::request::ReassignablePartition;
use protocol::message::k45_alter_partition_reassignments::response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use protocol::message::k45_alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

fn check(broker: &Broker, access: Access<'_>, topic: &str, p: &ReassignablePartition) -> Result<(), Failed> {
    let access = access.quiet().or_cluster(Op::Alter);
    let topic = access.topic(Op::Describe, topic).map_err(topic_admin::refused)?;
    let Some(now) = topic.state.partition(p.partition_index) else {
        return Err((ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, "the topic has no such partition".into()));
    };
    let Some(replicas) = &p.replicas else {
        return Err((ErrorCode::NO_REASSIGNMENT_IN_PROGRESS, "nothing is being reassigned".into()));
    };
    if now.replicas.iter().map(|b| &b.0).eq(replicas) {
        return Ok(());
    }
    topic_admin::named_replicas(&broker.metadata.image(), replicas, replicas.len())?;
    Err((ErrorCode::INVALID_REPLICA_ASSIGNMENT, "this version does not move, add or reorder replicas".into()))
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let access = head.access(&broker);
    let right = access.cluster(Op::Alter);
    let mut responses = Vec::with_capacity(q.topics.len());
    for t in &q.topics {
        let partition = |p: &ReassignablePartition| {
            let checked =
                right.map_err(topic_admin::refused).and_then(|()| check(&broker, access, &t.name, p));
            let (code, why) = checked.err().unzip();
            ReassignablePartitionResponse {
                partition_index: p.partition_index,
                error_code: code.unwrap_or_default().0,
                error_message: why.map(Str::from),
            }
        };
        let partitions = t.partitions.iter().map(partition).collect();
        responses.push(ReassignableTopicResponse { name: t.name.clone(), partitions });
    }
    if let Err(e) = right {
        return AlterPartitionReassignmentsResponse { error_code: e.0, responses, ..Default::default() };
    }
    AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: q.allow_replication_factor_change,
        error_message: None,
        responses,
        ..Default::default()
    }
}
