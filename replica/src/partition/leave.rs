//! A replica that was moved to other brokers: its log is removed, and it may come back.
//!
//! Invariants: it stays the same object, so that nothing of its former life works in the folder of the next; a removal that has not
//! begun when it comes back never does; a compaction is waited for, and stops early. Called by `replicas`.

use super::{Partition, Wake};
use parking_lot::MutexGuard;
use rules::partition::producer::Producers;
use storage::{Disk, LogError};

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Has the dir's thread remove the log. The replica must have no role.
    pub(crate) fn leave(&self) {
        self.state.lock().is_leaving = true;
        self.submit_removal();
    }

    /// It goes on with what it has: its former log, or an empty one.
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
        s.log.forget()?;
        s.is_leaving = false;
        s.copy = super::Copying::new(0);
        (s.unsynced_records, s.unsynced_since_ms, s.no_space) = (0, None, false);
        s.machine.on_reset(0, Producers::default());
        s.machine.set_repairing(true);
        self.publish(&s.machine.ends());
        let removed = MutexGuard::unlocked(&mut s, || self.dir.remove_served(&self.id));
        s.machine.set_repairing(false);
        if let Err(e) = &removed {
            // If it comes back, a reset empties what is left of the folder.
            s.copy.is_damaged = true;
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
