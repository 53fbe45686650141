//! OffsetForLeaderEpoch (23), versions 2-4. Where a leader epoch ends in this log (KIP-101, KIP-279, KIP-320).

use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use crate::topics::TopicEntry;
use protocol::ErrorCode;
use protocol::message::k23_offset_for_leader_epoch::request::OffsetForLeaderPartition;
use protocol::message::k23_offset_for_leader_epoch::response::{EpochEndOffset, OffsetForLeaderTopicResult};
use protocol::message::k23_offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse,
};
use rules::error_of::of_refuse;
use std::sync::Arc;

/// The largest epoch that is not above the requested one, and its end offset. Both are -1 if the requested epoch is in the
/// future.
fn end_of(topic: &TopicEntry, p: &OffsetForLeaderPartition) -> Result<(i32, i64), ErrorCode> {
    let replica = topic.replica(p.partition)?;
    replica.check_epoch(p.current_leader_epoch).map_err(|e| of_refuse(&e))?;
    let (epoch, end) = replica.epoch_end(p.leader_epoch).unwrap_or((-1, -1));
    let leading = replica.leading().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)?;
    // This leader's own records count only up to the high watermark. Those of former leaders all count, because a consumer that
    // has read beyond the new high watermark would otherwise consider them lost, and read them twice.
    Ok((epoch, end.min(leading.ends.high_watermark.max(leading.epoch_start))))
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: OffsetForLeaderEpochRequest,
) -> OffsetForLeaderEpochResponse {
    let access = head.access(&broker).or_cluster(Op::ClusterAction);
    let answer = |topic: &Result<Arc<TopicEntry>, ErrorCode>, p: &OffsetForLeaderPartition| {
        let a = EpochEndOffset { partition: p.partition, ..Default::default() };
        match topic.as_ref().map_err(|code| *code).and_then(|topic| end_of(topic, p)) {
            Ok((leader_epoch, end_offset)) => EpochEndOffset { leader_epoch, end_offset, ..a },
            Err(code) => EpochEndOffset { error_code: code.0, ..a },
        }
    };
    let topics = q.topics.iter().map(|t| {
        let topic = access.topic(Op::Describe, &t.topic);
        let partitions = t.partitions.iter().map(|p| answer(&topic, p)).collect();
        OffsetForLeaderTopicResult { topic: t.topic.clone(), partitions }
    });
    OffsetForLeaderEpochResponse { topics: topics.collect(), ..Default::default() }
}
