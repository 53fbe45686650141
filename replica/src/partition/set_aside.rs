//! The one way in which a log is truncated, emptied or removed: what may be a last copy is set aside first.
//!
//! `rules::partition::LogLoss` decides. Called on the log dir's thread, while nothing else changes the log.

use super::{Partition, State, Wake};
use rules::partition::LogLoss;
use storage::{Disk, LogError, set_aside};

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Returns the work that must succeed before the loss, to be done outside the lock.
    pub(super) fn before_loss<'a>(
        &'a self,
        state: &State<D, W>,
        loss: LogLoss,
    ) -> impl FnOnce() -> Result<(), LogError> + use<'a, D, W> {
        // After a reset that failed halfway, the files are set aside already, and may be gone from the log.
        let offsets = state
            .machine
            .to_set_aside(loss, state.log.last_epoch())
            .filter(|_| state.copy.unfinished.is_none());

        move || {
            let Some(offsets) = offsets else { return Ok(()) };
            set_aside::keep(&*self.dir.disk, &self.dir.path, self.id, offsets)?;

            if offsets.has_cut_records() {
                tracing::warn!(
                    "{}-{} may lack the records that this log had at offsets {} to {}. They are set aside: see \
                     `lipno cluster set-aside`",
                    self.topic,
                    self.id.partition.0,
                    offsets.cut_from,
                    offsets.end - 1
                );
            }
            Ok(())
        }
    }
}
