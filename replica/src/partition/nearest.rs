//! Consumers that read from a follower: the lock around `rules::partition`'s decisions about them.
//!
//! Invariants: a follower serves only a log that the leader of this epoch has agreed with, because an unclean election may
//! have lost what is below its high watermark; while it has readers, it asks for each new high watermark at once.

use super::{Partition, State, Wake};
use protocol::ids::BrokerId;
use rules::partition::Ends;
use storage::Disk;

/// For so long after a consumer's fetch a follower expects the next one.
const READERS_MS: i64 = 60_000;

/// What a follower lets a consumer read.
#[derive(Clone, Copy, Debug)]
pub struct Lent {
    pub ends: Ends,
    /// What was read must be thrown away if the reader has another one afterwards: the log was cut meanwhile.
    pub generation: u32,
}

impl<D: Disk, W: Wake> State<D, W> {
    pub(super) fn has_readers(&self, now_ms: i64) -> bool {
        self.read_ms.is_some_and(|ms| now_ms.saturating_sub(ms) < READERS_MS)
    }

    /// True on a follower that may serve consumers.
    pub(super) fn lends(&self) -> bool {
        self.machine.is_sound_follower() && self.copy.is_confirmed()
    }
}

impl<D: Disk, W: Wake> Partition<D, W> {
    /// On the leader of `epoch` (-1: any): the follower among `near` that should serve `offset` instead.
    pub fn nearest(&self, epoch: i32, near: &[BrokerId], offset: i64) -> Option<BrokerId> {
        let s = self.state.lock();
        s.machine.check_epoch(epoch).ok()?;
        s.machine.nearest(near, offset)
    }

    /// On a follower in `epoch` (-1: any). `None`: the leader must be asked for `offset`. `now_ms` is monotonic.
    pub fn lend(&self, now_ms: i64, epoch: i32, offset: i64) -> Option<Lent> {
        let mut s = self.state.lock();
        if !s.lends() || !s.machine.serves_as_follower(epoch, offset) {
            return None;
        }
        s.read_ms = s.read_ms.max(Some(now_ms));
        // No direct write begins from now on, so the consumer's next try is served.
        let lent = Lent { ends: s.machine.ends(), generation: self.reader.generation() };
        (!s.machine.is_writing()).then_some(lent)
    }
}
