//! Fetching from a follower in the consumer's rack (KIP-392): which follower a leader names, and what a follower serves.
//!
//! Invariants:
//! - A leader names only a follower that would serve the offset, so a consumer bounces between them only while their images
//!   differ.
//! - A follower never declares an offset out of range, because its log ends are not the partition's.

use super::{Fetched, PartitionMachine, Role};
use protocol::ids::BrokerId;
use std::cmp::Reverse;

impl<A, F> PartitionMachine<A, F> {
    /// On the leader: of the brokers `near` a consumer, the follower in sync that has `offset` and is furthest.
    pub fn nearest(&self, near: &[BrokerId], offset: i64) -> Option<BrokerId> {
        let isr = self.isr().filter(|_| offset >= self.first())?;
        let able = isr.copying().filter(|f| near.contains(&f.by) && f.log_start >= 0);
        let has_it = |f: &&Fetched| offset <= f.end && (offset >= f.log_start || self.cold().is_some());
        able.filter(has_it).min_by_key(|f| Reverse(f.end)).map(|f| f.by)
    }

    /// True on a follower that is in the ISR and whose log can be read.
    pub fn is_sound_follower(&self) -> bool {
        matches!(self.view.role, Role::Follower(_))
            && self.view.is_in_isr
            && !self.offline
            && !self.is_repairing
    }

    /// Whether this follower serves a consumer that knows leader epoch `epoch` (-1: none) and asks for `offset`. Above its
    /// high watermark that consumer waits.
    pub fn serves_as_follower(&self, epoch: i32, offset: i64) -> bool {
        self.is_sound_follower()
            && (epoch == -1 || epoch == self.view.leader_epoch)
            && (self.first()..=self.ends.log_end).contains(&offset)
    }
}
