//! How far a partition's table is behind its log.

use lipno_broker::lake::{acknowledged, wants};
use lipno_broker::replicas::Replica;
use lipno_broker::topics::TopicEntry;
use metadata::Image;
use protocol::ids::TopicPartition;

/// Records between what the lake has and the high watermark; `None` if the partition is not in the lake.
pub fn lag(image: &Image, topic: &TopicEntry, replica: &Replica) -> Option<i64> {
    let committed =
        image.lake.get(&topic.id).and_then(|table| table.offsets.get(&replica.id.partition.0).copied());
    // `wants` is false for internal topics, and with `lake.mode=off`.
    if committed.is_none() && !wants(topic) {
        return None;
    }

    let ends = replica.ends();
    let from = committed.unwrap_or(ends.log_start).max(ends.log_start);
    Some((ends.high_watermark - from).max(0))
}

/// The partition's next offset in its table; `None` before its first rows.
pub fn committed(image: &Image, id: TopicPartition) -> Option<i64> {
    image.lake.get(&id.topic)?.offsets.get(&id.partition.0).copied()
}

/// When the record before `start` was appended, or 0 if the log no longer has it. Later rows get no earlier append time.
pub fn append_ms_before(replica: &Replica, start: i64) -> i64 {
    if start <= replica.ends().log_start {
        return 0;
    }
    let before = replica.reader().batch_at(start - 1, start);
    before.ok().flatten().map_or(0, |batch| batch.append_ms)
}

/// Offsets [from, end) that could be in the table and are not.
pub fn behind(replica: &Replica, committed: Option<i64>) -> (i64, i64) {
    let ends = replica.ends();
    let from = committed.unwrap_or(ends.log_start).max(ends.log_start);
    (from, ends.high_watermark.min(ends.last_stable).max(from))
}

/// Like `behind`, but includes the records that wait for a transaction to end.
pub fn lacking(replica: &Replica, committed: Option<i64>) -> (i64, i64) {
    let (from, end) = behind(replica, committed);
    // `acknowledged` is the high watermark, or on a follower, which learns that late, the log end.
    (from, end.max(acknowledged(replica)))
}
