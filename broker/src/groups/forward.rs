//! Commits offsets for a caller that is not a Kafka client, and so cannot find the group's coordinator by itself.

use super::{CommitItem, CommitRequest, Request};
use crate::broker::Broker;
use crate::{limits, log_text};
use protocol::message::k08_offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::message::k08_offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::{ErrorCode, Str};
use rules::coordinator::route::{OFFSETS_TOPIC, coordinator_of};
use std::time::Duration;

/// OffsetCommit, in the last version that names topics.
const KEY: i16 = 8;
const VERSION: i16 = 9;

/// Commits at the broker that coordinates the group. After COORDINATOR_NOT_AVAILABLE or NOT_COORDINATOR it is not known whether
/// the offsets were set.
pub async fn commit_anywhere(broker: &Broker, group: String, request: CommitRequest) -> ErrorCode {
    if let Err(e) = broker.offsets_topic().await {
        return e;
    }
    let Some((_, to)) = coordinator_of(&broker.metadata.image(), OFFSETS_TOPIC, &group) else {
        return ErrorCode::COORDINATOR_NOT_AVAILABLE;
    };
    if to == broker.me {
        return super::code(broker, Request::Commit { group, request }).await;
    }
    let topic = |i: CommitItem| OffsetCommitRequestTopic {
        name: Str::from(i.topic),
        partitions: vec![OffsetCommitRequestPartition {
            partition_index: i.partition,
            committed_offset: i.offset,
            committed_leader_epoch: i.leader_epoch,
            committed_metadata: Some(Str::from(i.metadata)),
        }],
        ..Default::default()
    };
    let q = OffsetCommitRequest {
        group_id: Str::from(group),
        generation_id_or_member_epoch: request.generation,
        member_id: Str::from(request.member_id),
        group_instance_id: request.instance_id.map(Str::from),
        retention_time_ms: -1,
        topics: request.items.into_iter().map(topic).collect(),
    };
    let wait = Duration::from_millis(limits::COORDINATOR_CALL_MS);
    match broker.calls.call::<_, OffsetCommitResponse>(to, KEY, VERSION, &q, wait).await {
        Ok(a) => {
            let mut codes = a.topics.iter().flat_map(|t| &t.partitions).map(|p| ErrorCode(p.error_code));
            codes.find(|code| !code.is_ok()).unwrap_or_default()
        }
        Err(e) => {
            tracing::warn!(
                "broker {} did not answer a commit for group {}: {e}",
                to.0,
                log_text::logged(&q.group_id)
            );
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
    }
}
