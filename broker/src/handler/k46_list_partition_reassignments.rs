//! ListPartitionReassignments (46), version 0. The moves that have begun, also those of growth, drains and rebalancing.

use crate::broker::Broker;
use crate::request::Head;
use crate::room::Report;
use crate::security::Op;
use crate::topic_admin;
use protocol::Str;
use protocol::ids::BrokerId;
use protocol::message::k46_list_partition_reassignments::response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use protocol::message::k46_list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

fn ongoing(p: &metadata::Partition, partition_index: i32) -> Option<OngoingPartitionReassignment> {
    let m = p.moving.as_ref()?;
    let without =
        |these: &[BrokerId]| p.replicas.iter().filter(|b| !these.contains(b)).map(|b| b.0).collect();
    Some(OngoingPartitionReassignment {
        partition_index,
        replicas: without(&[]),
        adding_replicas: m.to.iter().filter(|b| !m.from.contains(b)).map(|b| b.0).collect(),
        removing_replicas: without(&m.to),
    })
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: ListPartitionReassignmentsRequest,
) -> Report<ListPartitionReassignmentsResponse> {
    let access = head.access(&broker);
    if let Err(e) = access.cluster(Op::Describe) {
        return Ok(ListPartitionReassignmentsResponse { error_code: e.0, ..Default::default() }.into());
    }
    head.need(topic_admin::listing_bytes(&broker))?;
    // Catch up, because tools consider an unlisted move done and remove its throttle. Without a quorum no newer image exists.
    if broker.metadata.quorum().has_quorum
        && let Err((code, why)) = topic_admin::catch_up(&broker).await
    {
        let error_message = Some(Str::from(why));
        return Ok(ListPartitionReassignmentsResponse {
            error_code: code.0,
            error_message,
            ..Default::default()
        }
        .into());
    }
    let mut asked: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for t in q.topics.iter().flatten() {
        asked.entry(&t.name).or_default().extend(&t.partition_indexes);
    }
    let mut topics = Vec::new();
    for t in access.quiet().or_cluster(Op::Describe).topics(Op::Describe) {
        let is_asked =
            |index: &i32| q.topics.is_none() || asked.get(&*t.name).is_some_and(|a| a.contains(index));
        let all = t.state.partitions.iter().zip(0..).filter(|(_, index)| is_asked(index));
        let partitions: Vec<_> = all.filter_map(|(p, index)| ongoing(p, index)).collect();
        if !partitions.is_empty() {
            topics.push(OngoingTopicReassignment { name: Str::from(&*t.name), partitions });
        }
    }
    Ok(ListPartitionReassignmentsResponse { error_message: None, topics, ..Default::default() }.into())
}
