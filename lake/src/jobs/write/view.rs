//! A partition as its upload machine sees it.
//!
//! That machine decides when records are converted to Parquet. `committed` is the first offset that the table lacks, or `None`
//! before the partition's first commit. `is_enabled` says whether the machine may begin conversions.

use super::machine::upload::{PartitionView, UploadMachine};
use lipno_broker::replicas::Replica;
use lipno_broker::topics::TopicEntry;

/// Whether the log has readable records that the table lacks.
pub fn has_new(replica: &Replica, committed: Option<i64>) -> bool {
    let ends = replica.ends();
    // `next` is the later of `committed` and the log start.
    UploadMachine::new(committed).next(ends.log_start) < ends.high_watermark.min(ends.last_stable)
}

/// The partition's state as input for its upload machine.
pub fn view(
    topic: &TopicEntry,
    replica: &Replica,
    is_enabled: bool,
    committed: Option<i64>,
) -> PartitionView {
    let ends = replica.ends();
    let config = topic.config.load();
    let readable_end = ends.high_watermark.min(ends.last_stable);
    let from = committed.unwrap_or(ends.log_start).max(ends.log_start);
    let commit_bytes = config.lake_commit_bytes.max(0) as u64;
    let sealed_end = replica.reader().active_base().unwrap_or(0);

    // Count bytes only in the active segment, whose index is in memory; sealed segments are due whatever their size. A read error
    // is reported later, by the conversion.
    let pending_bytes = if sealed_end <= from {
        replica.reader().available(from, readable_end, commit_bytes.max(config.lake_quiet_bytes)).unwrap_or(0)
    } else {
        0
    };

    PartitionView {
        is_enabled,
        log_start: ends.log_start,
        readable_end,
        durable_end: ends.durable_end,
        sealed_end,
        pending_bytes,
        interval_ms: config.lake_commit_interval_ms,
        commit_bytes,
    }
}
