//! Resets a leader's log: to the table's end after an unclean election, or to finish a reset that failed.
//!
//! Invariants:
//! - A leader whose log is reset serves only once its checkpoint has the new start, because a restart could otherwise find an
//!   empty log at offset 0.
//! - A reset that has begun is finished in any role, because the files may be gone and no other replica can mend a leader. The
//!   outcome is the same as if the first attempt had been slow.

use super::{Partition, State, Wake};
use rules::clock::Now;
use rules::partition::Role;
use rules::partition::producer::Producers;
use storage::{Disk, LogError};

const RETRY_MS: i64 = 1_000;

/// How a log begins after a reset.
#[derive(Clone, Debug, Default)]
pub(super) struct Beginning {
    pub to: i64,
    /// The records that will be appended below it are already compacted.
    pub whole_from: i64,
    pub producers: Producers,
}

impl<D: Disk, W: Wake> State<D, W> {
    /// The reset that failed, if this replica leads and is offline because of it.
    fn owed_reset(&self) -> Option<&Beginning> {
        self.copy
            .unfinished
            .as_ref()
            .filter(|_| self.copy.is_damaged && self.machine.view().role == Role::Leader)
    }

    fn table_wins(&self) -> Option<i64> {
        let epoch_at = |offset| self.log.epoch_at(offset);
        self.machine.table_wins(self.log.last_epoch(), epoch_at).filter(|_| !self.machine.is_offline())
    }

    /// Follows a new view. Returns whether the log must give way to the table, which `Partition::submit_yield` does.
    pub(super) fn follow_cold(&mut self) -> bool {
        let begins = !self.machine.is_yielding() && self.table_wins().is_some();
        if begins {
            self.machine.set_yielding(true);
        }
        begins
    }
}

impl<D: Disk, W: Wake> Partition<D, W> {
    /// True while a reset runs or has failed, so that `retry_yield` may have work to do.
    pub(crate) fn is_resetting(&self) -> bool {
        let s = self.state.lock();
        s.machine.is_yielding() || s.machine.is_repairing() || s.owed_reset().is_some()
    }

    pub(super) fn submit_yield(&self, now: Now) {
        let Some(me) = self.me.upgrade() else { return };
        let worker = me.clone();
        self.dir.submit(move |_| worker.yield_log(), move |result| me.yielded(now, result));
    }

    /// On a tick: repeats a reset that failed, for example on a full disk.
    pub(crate) fn retry_yield(&self, now: Now) {
        let mut s = self.state.lock();
        if s.owed_reset().is_none() || self.dir.is_failed() {
            return;
        }
        self.stir(&s);
        if !s.machine.is_yielding() && s.copy.yield_failed_ms <= Some(now.mono_ms - RETRY_MS) {
            s.machine.set_yielding(true);
            drop(s);
            self.submit_yield(now);
        }
    }

    fn yield_log(&self) -> Result<(), LogError> {
        let alone = self.marks.serve_alone();
        let mut s = self.state.lock();
        let (beginning, why) = match (s.owed_reset(), s.table_wins()) {
            (Some(owed), _) => (owed.clone(), "a reset that had failed is finished"),
            (None, Some(to)) => {
                (Beginning { to, ..Beginning::default() }, "the table ends there after an unclean election")
            }
            (None, None) => return Ok(()),
        };
        let (to, end) = (beginning.to, s.log.end());
        s.copy.inherited = beginning.producers.clone();
        s.machine.set_repairing(true);
        let done = self.reset(&mut s, to, beginning.whole_from);
        s.machine.set_repairing(false);
        self.announce(s, false);
        drop(alone);
        let is_reset = done.is_ok();
        let saved = done.and_then(|()| {
            let (topic, partition) = (&self.topic, self.id.partition.0);
            tracing::warn!(
                "{topic}-{partition}: the log goes on at offset {to}, because {why}; it ended at {end}"
            );
            self.save_start()
        });
        if let Err(e) = &saved
            && !matches!(e, LogError::NotReady)
        {
            self.set_damaged(&format!("its log could not be reset: {e}"));
            let mut s = self.state.lock();
            // Otherwise it has followed another leader meanwhile, and may have records again.
            if !is_reset || s.log.end() == to {
                s.copy.unfinished = Some(beginning);
            }
        }
        saved
    }

    fn yielded(&self, now: Now, result: Result<(), LogError>) {
        match &result {
            Err(LogError::NotReady) => return self.submit_yield(now),
            // The log dir may have failed before the work began.
            Err(e) => self.set_damaged(&e.to_string()),
            Ok(()) => {}
        }
        let mut s = self.state.lock();
        s.machine.set_yielding(false);
        if result.is_err() {
            s.copy.yield_failed_ms = Some(now.mono_ms);
            self.stir(&s);
        }
        // Another election may have come meanwhile, and a finished reset may end before the table.
        let is_due_again = s.follow_cold();
        s.machine.review(now.mono_ms);
        self.announce(s, true);
        if is_due_again { self.submit_yield(now) } else { self.after_append(false, true) }
    }
}
