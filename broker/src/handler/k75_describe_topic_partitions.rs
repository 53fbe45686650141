//! DescribeTopicPartitions (75), version 0. Topics by name, page by page, with ELR (KIP-966).
//!
//! The ELR lists are never null: Java's admin client cannot read that.

use super::shown_partition::ClusterView;
use crate::broker::Broker;
use crate::request::Head;
use crate::room::Report;
use crate::security::{Access, Op};
use crate::topics::{TopicEntry, is_internal};
use metadata::Partition;
use protocol::message::k75_describe_topic_partitions::response::{
    Cursor, DescribeTopicPartitionsResponsePartition, DescribeTopicPartitionsResponseTopic,
};
use protocol::message::k75_describe_topic_partitions::{
    DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse,
};
use protocol::{ErrorCode, Str};
use std::sync::Arc;

/// Kafka's `max.request.partition.size.limit`.
const PARTITIONS_MAX: usize = 2000;

fn described(
    view: &ClusterView<'_>,
    t: &TopicEntry,
    skip: usize,
    most: usize,
) -> Vec<DescribeTopicPartitionsResponsePartition> {
    let one = |(p, partition_index): (&Partition, i32)| {
        let s = view.show(t, partition_index, p);
        DescribeTopicPartitionsResponsePartition {
            // Unlike Metadata, Kafka has no error here for a partition without a leader.
            error_code: if s.leader < 0 { 0 } else { s.error.0 },
            offline_replicas: s.offline,
            partition_index,
            leader_id: s.leader,
            leader_epoch: p.leader_epoch.0,
            replica_nodes: s.replicas,
            isr_nodes: s.isr,
            eligible_leader_replicas: Some(s.eligible),
            last_known_elr: Some(Vec::new()),
        }
    };
    t.state.partitions.iter().zip(0..).skip(skip).take(most).map(one).collect()
}

/// Kafka also reports authorized operations for topics that do not exist.
fn missing(access: Access<'_>, name: &str, error: ErrorCode) -> DescribeTopicPartitionsResponseTopic {
    let mut a = DescribeTopicPartitionsResponseTopic {
        name: Some(Str::from(name)),
        error_code: error.0,
        ..Default::default()
    };
    if error == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION {
        a.topic_authorized_operations = super::authorized::topic(access, name, true);
        a.error_code = crate::topic_admin::check_name(name).map_or_else(|(e, _)| e.0, |()| error.0);
    }
    a
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: DescribeTopicPartitionsRequest,
) -> Report<DescribeTopicPartitionsResponse> {
    let (access, image) = (head.access(&broker), broker.metadata.image());
    let listed = broker.endpoints(&image, head.listener).map(|(id, ..)| id).collect();
    let view = ClusterView {
        image: &image,
        me: broker.me,
        listed,
        is_outvoted: crate::request::old_metadata::is_outvoted(&broker),
    };
    let mut names: Vec<String> = if q.topics.is_empty() {
        head.need(crate::topic_admin::listing_bytes(&broker))?;
        access.topics(Op::Describe).map(|t| t.name.to_string()).collect()
    } else {
        q.topics.iter().map(|t| t.name.to_string()).collect()
    };
    names.sort_unstable();
    names.dedup();
    // A request that names topics must include the cursor's topic.
    let is_foreign = |name: &Str| !q.topics.is_empty() && !q.topics.iter().any(|t| t.name == *name);
    if q.cursor.as_ref().is_some_and(|c| c.partition_index < 0 || is_foreign(&c.topic_name)) {
        let refused = names.iter().map(|name| DescribeTopicPartitionsResponseTopic {
            name: Some(Str::from(name)),
            error_code: ErrorCode::INVALID_REQUEST.0,
            ..Default::default()
        });
        return Ok(DescribeTopicPartitionsResponse { topics: refused.collect(), ..Default::default() }.into());
    }
    let (from_name, from_partition) = match &q.cursor {
        Some(c) => (c.topic_name.to_string(), c.partition_index.max(0) as usize),
        None => (String::new(), 0),
    };
    let mut left = usize::try_from(q.response_partition_limit).unwrap_or(0).clamp(1, PARTITIONS_MAX);
    let mut response = DescribeTopicPartitionsResponse::default();
    for name in names.into_iter().filter(|n| *n >= from_name) {
        let skip = if name == from_name { from_partition } else { 0 };
        let mut a =
            DescribeTopicPartitionsResponseTopic { name: Some(Str::from(&name)), ..Default::default() };
        let t = match access.topic(Op::Describe, &name) {
            Ok(t) => t,
            Err(e) => {
                response.topics.push(missing(access, &name, e));
                continue;
            }
        };
        if left == 0 {
            response.next_cursor =
                Some(Cursor { topic_name: Str::from(&name), partition_index: skip as i32 });
            break;
        }
        a.topic_id = t.id.0;
        // Always included, because the request has no flag for it.
        a.topic_authorized_operations = super::authorized::topic(access, &name, true);
        a.is_internal = is_internal(&name);
        a.partitions = described(&view, &t, skip, left);
        let next = skip + a.partitions.len();
        left -= a.partitions.len();
        response.topics.push(a);
        if next < t.state.partitions.len() {
            response.next_cursor =
                Some(Cursor { topic_name: Str::from(&name), partition_index: next as i32 });
            break;
        }
    }
    Ok(response.into())
}
