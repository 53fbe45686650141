//! ListOffsets (2), versions 1-11. Finds offsets by timestamp.
//!
//! Special timestamps as in Kafka 4: -1 latest, -2 earliest, -3 largest timestamp, -4 earliest local, -5 highest tiered,
//! -6 earliest pending upload. The last two are about the table of a cold topic, in which times are searched, too.
//!
//! Differs:
//! - "Latest" waits up to a second while this broker's own sync round holds the high watermark back, so that a client with acks=1
//!   reads its own write.
//! - A leader that may have been replaced without knowing it answers "latest" with OFFSET_NOT_AVAILABLE, as a new leader does
//!   until it has caught up.

use crate::broker::Broker;
use crate::fetch::seek::{Found, LATEST_WAIT, NONE, epoch_of, in_table_and_log, may_be_behind, settle};
use crate::request::Head;
use crate::request::repeats::Seen;
use crate::security::Op;
use crate::topics::TopicEntry;
use protocol::message::k02_list_offsets::request::ListOffsetsPartition;
use protocol::message::k02_list_offsets::response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
use protocol::message::k02_list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use protocol::{ErrorCode, Uuid};
use rules::error_of::of_refuse;
use std::sync::Arc;
use tokio::time::Instant;

/// Returns the offset that was found, and its leader epoch.
async fn look_up(
    broker: &Broker,
    head: &Head,
    q: &ListOffsetsRequest,
    (topic, p): (&TopicEntry, &ListOffsetsPartition),
    until: Instant,
) -> Result<(Found, i32), ErrorCode> {
    let replica = topic.replica(p.partition_index)?;
    replica.check_epoch(p.current_leader_epoch).map_err(|e| of_refuse(&e))?;
    let needs = match p.timestamp {
        -3 => 7,
        -4 => 8,
        -5 => 9,
        -6 => 11,
        t if t < -6 => i16::MAX,
        _ => 1,
    };
    if head.version < needs {
        return Err(ErrorCode::UNSUPPORTED_VERSION);
    }
    if p.timestamp == -1 && replica.is_sync_pending() {
        settle(replica, until).await;
        replica.check_epoch(p.current_leader_epoch).map_err(|e| of_refuse(&e))?;
    }
    // Read this before the role, because a later message from the controller may be the one that ends the leadership.
    let silent_ms = broker.metadata.controller_silent_ms();
    let leading = replica.leading().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    let ends = leading.ends;
    let bound = if q.isolation_level == 1 { ends.last_stable } else { ends.high_watermark };
    let at = |offset| Found { offset, timestamp: -1, epoch: None };
    let found = match p.timestamp {
        -1 => at(bound),
        -2 => at(replica.first()),
        -4 => at(ends.log_start.max(replica.first())),
        -5 => replica.cold().filter(|c| c.committed > c.first).map_or(NONE, |c| at(c.committed - 1)),
        -6 => replica.cold().map_or(NONE, |c| at(c.committed.max(c.first))),
        t => in_table_and_log(broker, replica, (t != -3).then_some(t), bound).await?,
    };
    // These results depend on where the committed records end.
    let is_none = found.offset < 0 && !matches!(p.timestamp, -5 | -6);
    if (matches!(p.timestamp, -1 | -3) || is_none) && may_be_behind(broker, &leading, silent_ms) {
        return Err(if head.version >= 5 {
            ErrorCode::OFFSET_NOT_AVAILABLE
        } else {
            ErrorCode::LEADER_NOT_AVAILABLE
        });
    }
    let epoch = match p.timestamp {
        -1 => leading.epoch,
        _ if found.offset < 0 => -1,
        _ => found.epoch.unwrap_or_else(|| epoch_of(replica, found.offset, leading.epoch)),
    };
    Ok((found, epoch))
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: ListOffsetsRequest) -> ListOffsetsResponse {
    let until = Instant::now() + LATEST_WAIT;
    let (mut seen, mut is_twice) = (Seen::default(), Vec::new());
    for t in &q.topics {
        let topic = seen.topic(&t.name, Uuid::ZERO);
        for p in &t.partitions {
            match seen.partition(topic, p.partition_index).err().and_then(|first| is_twice.get_mut(first)) {
                Some(is_twice) => *is_twice = true,
                None => is_twice.push(false),
            }
        }
    }
    let mut answered = Seen::default();
    let mut topics = Vec::with_capacity(q.topics.len());
    for t in &q.topics {
        let (topic, found) =
            (answered.topic(&t.name, Uuid::ZERO), head.access(&broker).topic(Op::Describe, &t.name));
        let mut partitions = Vec::with_capacity(t.partitions.len());
        for p in &t.partitions {
            // A partition that is named twice gets one result.
            let Ok(number) = answered.partition(topic, p.partition_index) else { continue };
            let mut a =
                ListOffsetsPartitionResponse { partition_index: p.partition_index, ..Default::default() };
            let result = match &found {
                Err(e @ ErrorCode::TOPIC_AUTHORIZATION_FAILED) => Err(*e),
                _ if is_twice.get(number) == Some(&true) => Err(ErrorCode::INVALID_REQUEST),
                Err(e) => Err(*e),
                Ok(topic) => look_up(&broker, &head, &q, (topic, p), until).await,
            };
            match result {
                Ok((f, leader_epoch)) => {
                    a.offset = f.offset;
                    a.timestamp = f.timestamp;
                    a.leader_epoch = leader_epoch;
                }
                Err(e) => {
                    a.error_code = e.0;
                    a.leader_epoch = -1;
                }
            }
            partitions.push(a);
        }
        if partitions.is_empty() && !t.partitions.is_empty() {
            continue;
        }
        topics.push(ListOffsetsTopicResponse { name: t.name.clone(), partitions });
    }
    ListOffsetsResponse { topics, ..Default::default() }
}
