//! How far a partition's table is behind its log.

use lipno_broker::lake::{acknowledged, wants};
use lipno_broker::replicas::Replica;
use lipno_broker::topics::TopicEntry;
use metadata::Image;
use protocol::ids::TopicPartition;

/// Records between what the lake has and the high watermark; `None` if the partition is not in the lake.
pub fn lag(image: &Image, t: &TopicEntry, p: &Replica) -> Option<i64> {
    let committed = image.lake.get(&t.id).and_then(|l| l.offsets.get(&p.id.partition.0).copied());
    if committed.is_none() && !wants(t) {
        return None;
    }
    let ends = p.ends();
    Some((ends.high_watermark - committed.unwrap_or(ends.log_start).max(ends.log_start)).max(0))
}

/// The partition's next offset in its table; `None` before its first rows.
pub fn committed(image: &Image, id: TopicPartition) -> Option<i64> {
    image.lake.get(&id.topic)?.offsets.get(&id.partition.0).copied()
}

/// Append time of the row before `start`, if the log still has it.
pub fn append_ms_before(replica: &Replica, start: i64) -> i64 {
    if start <= replica.ends().log_start {
        return 0;
    }
    let before = replica.reader().batch_at(start - 1, start);
    before.ok().flatten().map_or(0, |b| b.append_ms)
}

/// Offsets [from, end) that could be in the table and are not.
pub fn behind(p: &Replica, committed: Option<i64>) -> (i64, i64) {
    let ends = p.ends();
    let from = committed.unwrap_or(ends.log_start).max(ends.log_start);
    (from, ends.high_watermark.min(ends.last_stable).max(from))
}

/// Like `behind`, but includes the records that wait for a transaction to end.
pub fn lacking(p: &Replica, committed: Option<i64>) -> (i64, i64) {
    let (from, end) = behind(p, committed);
    (from, end.max(acknowledged(p)))
}
