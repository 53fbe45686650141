//! Removes the log of a replica that was moved to other brokers, and handles its return.
//!
//! Invariants:
//! - The replica stays the same object, so that no work for the old log runs in the new log's folder.
//! - A removal that has not begun when the replica returns is cancelled.
//! - A removal waits for a running compaction, which stops early.
//!
//! Called by `replicas`.

use super::yielding::Beginning;
use super::{Partition, Wake};
use parking_lot::MutexGuard;
use rules::partition::LogLoss;
use rules::partition::producer::Producers;
use storage::{Disk, LogError};

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Has the dir's thread remove the log. The replica must have no role.
    pub(crate) fn leave(&self) {
        self.state.lock().is_leaving = true;
        self.submit_removal();
    }

    /// Cancels a pending removal. The replica continues with its old log, or an empty one.
    pub(crate) fn come_back(&self) {
        self.state.lock().is_leaving = false;
    }

    pub(super) fn submit_removal(&self) {
        let Some(me) = self.me.upgrade().filter(|_| self.state.lock().is_leaving) else { return };
        let (topic, partition) = (self.topic.clone(), self.id.partition.0);
        self.dir.submit(
            move |_| me.remove(),
            move |result| match result {
                // The compaction asks again when it has stopped.
                Ok(()) | Err(LogError::NotReady) => {}
                Err(e) => tracing::error!(
                    "{topic}-{partition} was moved away, but its log stays until the next start: {e}"
                ),
            },
        );
    }

    fn remove(&self) -> Result<(), LogError> {
        let _alone = self.marks.serve_alone();
        let mut s = self.state.lock();
        if !s.is_leaving {
            return Ok(());
        }
        let set_aside = self.before_loss(&s, LogLoss::Removal);
        s.log.forget()?;
        s.is_leaving = false;
        s.copy = super::Copying::new(0);
        (s.unsynced_records, s.unsynced_since_ms, s.no_space) = (0, None, false);
        s.machine.on_reset(0, Producers::default());
        s.machine.set_repairing(true);
        self.publish(&s.machine.ends());
        let removed =
            MutexGuard::unlocked(&mut s, || set_aside().and_then(|()| self.dir.remove_served(&self.id)));
        s.machine.set_repairing(false);
        if let Err(e) = &removed {
            // If it comes back, a reset empties what is left of the folder.
            (s.copy.is_damaged, s.copy.unfinished) = (true, Some(Beginning::default()));
            self.go_offline(s, &format!("its former log could not be removed: {e}"));
            return removed;
        }
        let fetcher = s.fetcher.take();
        self.announce(s, true);
        fetcher.iter().for_each(W::readable);
        tracing::debug!("{}-{}: moved away, and its log is removed", self.topic, self.id.partition.0);
        Ok(())
    }
}
