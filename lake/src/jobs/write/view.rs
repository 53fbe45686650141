//! A partition as its upload machine sees it.

use super::machine::upload::{UploadMachine, View};
use lipno_broker::replicas::Replica;
use lipno_broker::topics::TopicEntry;

/// Whether the log has readable records that the table lacks.
pub fn has_new(p: &Replica, committed: Option<i64>) -> bool {
    let ends = p.ends();
    UploadMachine::new(committed).next(ends.log_start) < ends.high_watermark.min(ends.last_stable)
}

/// The partition's state as input for its upload machine.
pub fn view(t: &TopicEntry, p: &Replica, is_enabled: bool, committed: Option<i64>) -> View {
    let (ends, c) = (p.ends(), t.config.load());
    let readable_end = ends.high_watermark.min(ends.last_stable);
    let from = committed.unwrap_or(ends.log_start).max(ends.log_start);
    let commit_bytes = c.lake_commit_bytes.max(0) as u64;
    let sealed_end = p.reader().active_base().unwrap_or(0);
    // Count bytes only in the active segment, whose index is in memory; sealed segments are due whatever their size. A read error
    // is reported later, by the conversion.
    let pending_bytes = match sealed_end <= from {
        true => p.reader().available(from, readable_end, commit_bytes).unwrap_or(0),
        false => 0,
    };
    View {
        is_enabled,
        log_start: ends.log_start,
        readable_end,
        durable_end: ends.durable_end,
        sealed_end,
        pending_bytes,
        interval_ms: c.lake_commit_interval_ms,
        commit_bytes,
    }
}
