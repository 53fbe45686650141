//! Partitions that time alone cannot change are not ticked, so an idle broker pays nothing for them.
//!
//! Invariant: a partition with other replicas either rests, or is in `Awake`, or is being ticked; whatever changes one that rests
//! calls `stir` in the same lock hold. Used by `Replicas::tick`.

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
