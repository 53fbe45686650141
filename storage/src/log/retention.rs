//! Gives `machine::retention` the facts of a log's segments, and keeps the producer state that deleted ones gave.

use crate::disk::Disk;
use crate::error::LogError;
use crate::log::Log;
use crate::log::upkeep::{read_producers, replace_producers};
use crate::machine::retention::{self, Plan, RetentionInput, SegmentFacts};
use std::path::Path;
use std::sync::Arc;

/// Stores the producer state at a segment's base, unless that is there. It is missing if the process ended just after the
/// roll, and once the segments before are deleted, a truncation could not replay it. `segment` is base and generation.
pub fn keep_producers<D: Disk>(
    disk: &D,
    dir: &Path,
    segment: (i64, u32),
    state: &[u8],
) -> Result<(), LogError> {
    let (base, generation) = segment;
    if read_producers(disk, dir, base, generation)?.is_some() {
        return Ok(());
    }
    replace_producers(disk, dir, segment, state)
}

impl<D: Disk> Log<D> {
    /// What retention would delete now: whole sealed segments, and the active one once it is closed.
    pub fn plan_retention(&self, now_ms: i64, retention_ms: i64, retention_bytes: i64, below: i64) -> Plan {
        self.plan(now_ms, (retention_ms, retention_bytes), below, false)
    }

    /// The same by the times of the appends, so that wrong timestamps fill no disk.
    pub fn plan_release(&self, now_ms: i64, retention_ms: i64, retention_bytes: i64, below: i64) -> Plan {
        self.plan(now_ms, (retention_ms, retention_bytes), below, true)
    }

    /// Whether closed segments wait for an upkeep. Retention does not delete them before that.
    pub fn has_unsealed(&self) -> bool {
        !self.unsealed.is_empty()
    }

    /// Base and generation of the oldest segment.
    pub fn first_segment(&self) -> Option<(i64, u32)> {
        self.list.read().segments.first().map(|s| (s.base, s.generation))
    }

    fn plan(
        &self,
        now_ms: i64,
        (retention_ms, retention_bytes): (i64, i64),
        below: i64,
        is_by_append: bool,
    ) -> Plan {
        let list = self.list.read();
        let facts: Vec<SegmentFacts> = list
            .segments
            .iter()
            .map(|s| {
                let is_active = self.active.as_ref().is_some_and(|a| Arc::ptr_eq(a, s));
                let busy =
                    self.unsealed.iter().any(|u| Arc::ptr_eq(u, s)) || self.upkeep_running || self.cleaning;
                let s = s.state.read();
                SegmentFacts {
                    end_offset: s.end_offset,
                    size: s.size.into(),
                    // Without its index nothing is known of a segment's age: it is looked at first.
                    newest_ms: s
                        .is_summary_known()
                        .then(|| if is_by_append { s.last_append_ms } else { s.newest_ms() }),
                    is_sealed: !is_active && !busy,
                    is_active,
                }
            })
            .collect();
        let log_start = self.log_start;
        retention::plan(
            &facts,
            &RetentionInput { now_ms, retention_ms, retention_bytes, deletable_below: below, log_start },
        )
    }
}
