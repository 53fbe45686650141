//! Fetch from follower (KIP-392): takes the lock around the decisions of `rules::partition`.
//!
//! Invariants:
//! - A follower serves only a log that this epoch's leader has agreed with, because an unclean election may have lost records
//!   below its high watermark.
//! - While a follower has consumers, it asks to be told of each new high watermark at once.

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
    /// If the reader's generation differs after the read, the log was truncated and the bytes must be discarded.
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
