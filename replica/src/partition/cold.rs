//! A replica of a cold partition: its start for clients, and the reset by which the table wins over an unclean leader's log.
//!
//! Invariant: a leader whose log is reset serves only once its checkpoint has the new start, because a restart could otherwise
//! find an empty log at offset 0.
//!
//! The decisions are in `rules::partition::Cold`; `retention` releases segments.

use super::{Partition, State, Wake};
use rules::clock::Now;
use rules::partition::{Cold, Role};
use std::sync::atomic::Ordering;
use storage::{Disk, LogError};

const RETRY_MS: i64 = 1_000;

impl<D: Disk, W: Wake> State<D, W> {
    /// Whether this replica leads and is offline because its reset to the table's end failed. No other replica can mend it.
    fn owes_yield(&self) -> bool {
        self.copy.is_damaged
            && self.copy.yield_failed_ms.is_some()
            && self.machine.view().role == Role::Leader
    }

    fn table_wins(&self) -> Option<i64> {
        if self.owes_yield() {
            // Its files may be gone, whatever it remembers of them.
            return self.machine.cold().map(|c| c.committed.max(c.first));
        }
        let epoch_at = |offset| self.log.epoch_at(offset);
        self.machine.table_wins(self.log.last_epoch(), epoch_at).filter(|_| !self.machine.is_offline())
    }

    /// Follows a new view. Returns whether the log must give way to the table, which `Partition::submit_yield` does.
    pub(super) fn follow_cold(&mut self) -> bool {
        let begins = !self.machine.is_yielding() && !self.owes_yield() && self.table_wins().is_some();
        if begins {
            self.machine.set_yielding(true);
        }
        begins
    }
}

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

    pub(super) fn submit_yield(&self, now: Now) {
        let Some(me) = self.me.upgrade() else { return };
        let worker = me.clone();
        self.dir.submit(move |_| worker.yield_to_table(), move |result| me.yielded(now, result));
    }

    /// On a tick: repeats a reset that failed, for example on a full disk.
    pub(super) fn retry_yield(&self, now: Now) {
        let mut s = self.state.lock();
        if !s.owes_yield() || self.dir.is_failed() {
            return;
        }
        self.stir(&s);
        if !s.machine.is_yielding() && s.copy.yield_failed_ms <= Some(now.mono_ms - RETRY_MS) {
            s.machine.set_yielding(true);
            drop(s);
            self.submit_yield(now);
        }
    }

    fn yield_to_table(&self) -> Result<(), LogError> {
        let alone = self.marks.serve_alone();
        let mut s = self.state.lock();
        let Some(to) = s.table_wins() else { return Ok(()) };
        let end = s.log.end();
        s.machine.set_repairing(true);
        let done = self.reset(&mut s, to, 0);
        s.machine.set_repairing(false);
        self.announce(s, false);
        drop(alone);
        done?;
        tracing::warn!(
            "{}-{}: after an unclean election the log goes on at offset {to}, where the table ends; it ended at {end}",
            self.topic,
            self.id.partition.0
        );
        self.save_start()
    }

    fn yielded(&self, now: Now, result: Result<(), LogError>) {
        match &result {
            Err(LogError::NotReady) => return self.submit_yield(now),
            Err(e) => self.set_damaged(&format!("its log could not be reset to the table's end: {e}")),
            Ok(()) => {}
        }
        let mut s = self.state.lock();
        s.machine.set_yielding(false);
        if result.is_err() {
            s.copy.yield_failed_ms = Some(now.mono_ms);
            self.stir(&s);
        }
        // Another election may have come meanwhile.
        let is_due_again = s.follow_cold();
        s.machine.review(now.mono_ms);
        self.announce(s, true);
        if is_due_again { self.submit_yield(now) } else { self.after_append(false, true) }
    }
}
