//! A follower's log: where it diverges from the leader's, how it is repaired, and how copied batches are applied.
//!
//! Invariants:
//! - A log is truncated by leader epochs, never by its high watermark.
//! - A log is truncated below its high watermark only after an unclean election.
//! - A member of the ISR never discards its whole log.
//! - The last stable offset passes no transaction whose marker may still be truncated.

use super::{Ends, PartitionMachine};
use crate::partition::producer::Producers;
use protocol::ids::BrokerId;
use protocol::records::{BatchHeader, Marker};
use std::ops::Range;
use storage::AbortedTxn;
use wrong::Rule;

/// What a follower keeps of a log in the page cache although nobody reads it: enough for the consumers at the log's end, when it
/// becomes the leader.
const CACHED_BYTES: u32 = 16 << 20;

/// The leader's verdict on the end of a follower's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    Agrees,
    /// The leader's last epoch that is not above the follower's, and where it ends.
    Diverges {
        epoch: i32,
        end: i64,
    },
    /// The leader has nothing left to compare it with: the follower must reset its log.
    Unknown,
}

/// What a follower's log needs before it can go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    Cut(i64),
    /// The log is emptied and begins at `to`; what it gets below `whole_from` is compacted.
    Reset {
        to: i64,
        whole_from: i64,
    },
}

impl Repair {
    pub const ANEW: Repair = Repair::Reset { to: 0, whole_from: 0 };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the leader's log leaves this one at offset {at}, although records up to {committed} were committed and no election \
     was unclean; this copy is kept as it is. To copy the leader's log instead, stop the broker and move the log's folder away"
)]
pub struct LeaderLacksRecords {
    pub at: i64,
    pub committed: i64,
}

impl<A, F> PartitionMachine<A, F> {
    /// On the leader. `found` is its last epoch with records that is not above `last_epoch` (-1: the follower has no
    /// record), and that epoch's end.
    pub fn compare(
        &self,
        by: BrokerId,
        offset: i64,
        last_epoch: i32,
        found: Option<(i32, i64)>,
    ) -> Agreement {
        let Ends { log_start, log_end, .. } = self.ends;
        if last_epoch < 0 {
            return if offset <= log_end { Agreement::Agrees } else { Agreement::Unknown };
        }
        // A member of the ISR has what was committed, so its log agrees below the leader's log start.
        match found.or_else(|| (log_start == 0 || self.is_member(by)).then_some((last_epoch, log_start))) {
            None => Agreement::Unknown,
            Some((epoch, end)) if epoch < last_epoch || end < offset => Agreement::Diverges { epoch, end },
            Some(_) => Agreement::Agrees,
        }
    }

    /// On the follower: both logs have `epoch` up to `at` at most. The follower's log has every record from `whole_from` on.
    pub fn plan_repair(&self, epoch: i32, at: i64, whole_from: i64) -> Result<Repair, LeaderLacksRecords> {
        let committed = self.ends.high_watermark;
        let was_unclean = self.view.unclean_epoch.is_some_and(|unclean| epoch < unclean || at == 0);
        if at < committed && self.view.is_new {
            // A sole replica with `write.caching` may have lost records that it had served.
            return Ok(Repair::ANEW);
        }
        if at < committed && !was_unclean {
            return Err(LeaderLacksRecords { at, committed });
        }
        // Compaction and retention may have acted on records that are lost now.
        let is_spoiled = was_unclean && !self.view.is_in_isr && whole_from > 0 && at <= whole_from;
        Ok(if is_spoiled { Repair::ANEW } else { Repair::Cut(at) })
    }

    /// On a follower whose log has the offsets `own`: true if its end says nothing about what it has in common with the leader. An
    /// empty log has no epoch to differ by, and after an unclean election the leader may have records where an earlier one had deleted.
    pub fn is_unproven(&self, own: Range<i64>) -> bool {
        own.is_empty() && own.end > 0 && self.view.unclean_epoch.is_some() && !self.view.is_in_isr
    }

    /// On a follower whose log has the offsets `own`: where it must reset its log although the leader agrees with it, and with
    /// which producers. `compacted_to` is the end of a compaction of the leader's log that this copy did not begin with.
    pub fn plan_beginning(&self, own: Range<i64>, compacted_to: Option<i64>) -> Option<(i64, Producers)> {
        compacted_to.filter(|to| *to > own.end)?;
        Some(if own.is_empty() { (own.end, self.producers.before(own.end)) } else { Default::default() })
    }

    /// On a follower that copies: how many of the log's last bytes may stay in the page cache after their sync; `None`: all must.
    /// Pages that nobody reads would push out those of the leaders, and are cheaper to use again than fresh ones.
    pub fn cached_bytes(&self, leader_high_watermark: i64, is_read: bool) -> Option<u32> {
        let copies_backlog = self.view.is_new && self.ends.log_end < leader_high_watermark;
        if copies_backlog { Some(0) } else { (!is_read).then_some(CACHED_BYTES) }
    }

    /// What was just copied is written by the next sync. A replica that is elected meanwhile serves only afterwards, because a
    /// network thread would wait for the disk.
    pub fn begin_writing(&mut self) {
        self.is_writing = true;
    }

    /// True from `begin_writing` until the whole log is durable.
    pub fn is_writing(&self) -> bool {
        self.is_writing
    }

    /// Sets whether the log is being truncated or reset. A replica that is elected meanwhile serves only afterwards.
    pub fn set_repairing(&mut self, on: bool) {
        self.is_repairing = on;
    }

    /// The log was truncated to `end`, and what is left is synced. `producers` is the producer state at `end`.
    pub fn on_cut(&mut self, end: i64, producers: Producers) {
        let Ends { log_start, high_watermark, last_stable, .. } = self.ends;
        self.begin_at(log_start, end, last_stable, producers);
        self.ends.high_watermark = high_watermark.min(end);
        self.undecided.retain(|_, marker| *marker >= high_watermark);
    }

    /// The log is empty and begins at `start`, with the producer state `producers`. A log that was offline is usable again.
    pub fn on_reset(&mut self, start: i64, producers: Producers) {
        self.offline = false;
        self.begin_at(start, start, start, producers);
    }

    /// The log was opened and has no role yet. Everything below `stable` is known to be committed and decided.
    pub fn on_open(&mut self, stable: i64) {
        let Ends { log_start, log_end, .. } = self.ends;
        let stable = if wrong::is(Rule::HighWatermarkIsLogEndAtStart) { log_end } else { stable };
        let producers = std::mem::take(&mut self.producers);
        self.view.role = super::Role::Idle;
        self.begin_at(log_start, log_end, stable, producers);
    }

    fn begin_at(&mut self, log_start: i64, end: i64, stable: i64, producers: Producers) {
        self.is_writing = false;
        let high_watermark = stable.max(log_start).min(end);
        let last_stable =
            producers.first_open().map_or(high_watermark, |at| at.max(log_start).min(high_watermark));
        self.ends = Ends { log_start, log_end: end, durable_end: end, high_watermark, last_stable };
        self.undecided.clear();
        if high_watermark < end && !producers.is_empty() {
            // The state does not tell where transactions ended: each marker may be the log's last batch.
            self.undecided.insert(last_stable, end - 1);
        }
        (self.producers, self.epoch_start, self.limit) = (producers, end, -1);
    }

    /// A leader's batch is in the log. Returns the transaction that it aborts.
    pub fn copied(&mut self, h: &BatchHeader, batch: &[u8], now_ms: i64) -> Option<AbortedTxn> {
        self.ends.log_end = h.next_offset();
        self.producers.record(h, h.base_offset, now_ms);
        let ended = self.producers.end(h, Marker::of_batch(h, batch)?, h.base_offset, now_ms)?;
        self.undecided.insert(ended.first_offset, ended.last_offset);
        ended.aborted
    }

    /// Takes the leader's high watermark, from a response that this log agrees with. Returns whether readers can see more.
    pub fn told(&mut self, high_watermark: i64) -> bool {
        self.limit = high_watermark.min(self.ends.log_end);
        self.advance()
    }
}
