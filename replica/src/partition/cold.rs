//! A replica of a cold partition: its start for clients.
//!
//! The decisions are in `rules::partition::Cold`; `retention` releases segments, and `yielding` lets the table win over a log.

use super::{Partition, Wake};
use rules::partition::Cold;
use std::sync::atomic::Ordering;
use storage::Disk;

impl<D: Disk, W: Wake> Partition<D, W> {
    /// The log start that clients see. Read it after `ends`, so that a released offset is never taken for a deleted one.
    #[inline]
    pub fn first(&self) -> i64 {
        self.cold_first().unwrap_or_else(|| self.published.log_start.load(Ordering::Acquire))
    }

    /// The same, if the table serves the offsets from there up to the log start.
    #[inline]
    pub fn cold_first(&self) -> Option<i64> {
        Some(self.published.cold_first.load(Ordering::Acquire)).filter(|first| *first >= 0)
    }

    /// What the last image said, if consumers read this partition's table.
    pub fn cold(&self) -> Option<Cold> {
        self.state.lock().machine.cold().cloned()
    }
}
