//! Skips ticks for partitions that time alone cannot change, so that idle ones cost nothing.
//!
//! Invariants:
//! - A partition with other replicas is resting, or in `Awake`, or being ticked.
//! - Code that changes a resting partition calls `stir` under the same lock.
//!
//! Used by `Replicas::tick`.

use super::{Partition, State, Wake};
use parking_lot::Mutex;
use protocol::ids::TopicPartition;
use std::collections::BTreeSet;
use storage::Disk;

/// The partitions that the next tick looks at. Its lock is taken last.
pub(crate) type Awake = Mutex<BTreeSet<TopicPartition>>;

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Has the next tick look at this partition.
    #[inline]
    pub(super) fn stir(&self, s: &State<D, W>) {
        if let Some(awake) = s.resting.take() {
            awake.lock().insert(self.id);
        }
    }
}
