//! A replica of a cold partition: what it may release, where a new copy begins, and when the table wins over its log.
//!
//! Invariants:
//! - A replica releases only records below `first`, or those that its own image has as saved and whose files were just seen.
//! - The log start between brokers is `first`, because with local starts one fresh leader would empty all other disks.
//! - Nothing is appended to a log that differs from the table.

use super::{PartitionMachine, Role};
use metadata::Image;
use protocol::ids::{BrokerId, TopicPartition};
use std::ops::Range;
use wrong::Rule;

/// A follower that lacks this many bytes below the saved offset begins there instead of copying them.
pub const FAR_BYTES: u64 = 256 << 20;

/// The evidence for a release: a moment ago, this cluster's lake had the files of these offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilesSeen(Range<i64>);

impl FilesSeen {
    /// Allows no release.
    pub const NONE: FilesSeen = FilesSeen(0..0);

    /// Only for the code that has looked; a house rule names it.
    pub fn attest(offsets: Range<i64>) -> FilesSeen {
        FilesSeen(offsets)
    }

    /// How far a log may release whose wanted records begin at `start`.
    pub fn reach_from(&self, start: i64) -> i64 {
        if self.0.contains(&start) { self.0.end } else { start }
    }
}

/// What an image says of an open cold partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cold {
    /// The log start that clients see.
    pub first: i64,
    /// Where the table ends, and the leader epoch of its last batch if that is known.
    pub committed: i64,
    pub last_epoch: Option<i32>,
    /// Where its last file ends.
    pub rows_end: Option<i64>,
    /// The records below it are proven, committed and saved.
    pub saved: i64,
    /// The lake may be the only copy.
    pub may_release: bool,
    /// The epoch of the last unclean election since the partition was opened.
    pub unclean_epoch: Option<i32>,
    pub breaks: Vec<(i32, i64)>,
}

impl Cold {
    pub fn of(image: &Image, id: TopicPartition) -> Option<Cold> {
        let p = image.open_cold(id)?;
        let committed = image.lake.get(&id.topic).and_then(|t| t.offsets.get(&id.partition.0).copied());
        Some(Cold {
            first: p.first,
            committed: committed.unwrap_or(0),
            last_epoch: p.last_epoch,
            rows_end: image.lake.get(&id.topic).and_then(|t| t.rows_end.get(&id.partition.0).copied()),
            saved: image.saved_offset(id),
            may_release: image.is_lake_a_safe_place(),
            unclean_epoch: image.partition(id)?.unclean_epoch.map(|e| e.0).filter(|e| *e > p.opened_in),
            breaks: p.breaks.clone(),
        })
    }

    /// No disk needs the records below this offset.
    pub fn releasable(&self) -> i64 {
        if self.may_release { self.saved.max(self.first) } else { self.first }
    }

    /// The offsets at which the partition has begun anew without a log whose last batch has the epoch `newest`.
    pub(super) fn breaks_after(&self, newest: Option<i32>) -> impl Iterator<Item = i64> {
        self.breaks.iter().filter(move |(epoch, _)| Some(*epoch) > newest).map(|(_, offset)| *offset)
    }

    /// Where `epoch` ends if the log has released all of it: at the next break, or else at `next`, the log's first epoch.
    pub fn epoch_end(&self, epoch: i32, next: i64) -> i64 {
        self.breaks.iter().filter(|(e, _)| *e > epoch).map(|(_, offset)| *offset).fold(next, i64::min)
    }
}

impl<A, F> PartitionMachine<A, F> {
    pub fn cold(&self) -> Option<&Cold> {
        self.view.cold.as_deref()
    }

    /// The log start that clients and followers are told.
    pub fn first(&self) -> i64 {
        self.cold().map_or(self.ends.log_start, |c| c.first)
    }

    /// The same, for followers.
    pub fn first_for_followers(&self) -> i64 {
        if wrong::is(Rule::LocalStartIsFirst) { self.ends.log_start } else { self.first() }
    }

    /// On the leader: the saved offset, if the follower `by` is to begin there and not go on at `offset`. `is_far` tells whether
    /// it lacks `FAR_BYTES` below an offset.
    pub fn fresh_start(&self, by: BrokerId, offset: i64, is_far: impl FnOnce(i64) -> bool) -> Option<i64> {
        let to = self.cold().filter(|c| c.may_release && !self.is_member(by))?.saved;
        let is_new = self.view.others.iter().any(|p| p.id == by && p.is_new);
        let is_ahead = offset < to && (self.ends.log_start..=self.ends.high_watermark).contains(&to);
        (is_ahead && (is_new || offset == 0 || offset < self.ends.log_start || is_far(to))).then_some(to)
    }

    /// On a follower: whether its log may begin at `to`. The leader's word is not enough, because a recovery from this broker
    /// must find every record in the table or on this disk.
    pub fn may_begin_at(&self, to: i64, is_tables_end: bool) -> bool {
        let is_safe = self.cold().map_or(!is_tables_end, |c| to <= c.saved.max(c.first));
        is_safe || wrong::is(Rule::ResetOnLeadersWord)
    }

    /// On a leader after an unclean election: where its log must begin anew, because the table has records that it lacks.
    /// `newest` is the epoch of the log's last batch, and `epoch_at` gives that of the batch at an offset.
    pub fn table_wins(&self, newest: Option<i32>, epoch_at: impl FnOnce(i64) -> Option<i32>) -> Option<i64> {
        let c = self.cold().filter(|_| self.view.role == Role::Leader)?;
        // A log with a batch of that epoch or a later one has passed this test before.
        c.unclean_epoch.filter(|e| newest < Some(*e) && !wrong::is(Rule::UncleanLeaderKeepsLog))?;
        let (to, e) = (c.committed.max(c.first), self.ends);
        // After `restore --skip-offsets` the table ends with offsets without rows, for which this log may have records.
        let skipped = c.rows_end.unwrap_or(c.committed)..c.committed;
        let has_skipped = c.breaks_after(newest).any(|offset| skipped.contains(&offset));
        let agrees = || {
            e.log_start >= c.committed
                || (c.last_epoch.is_some() && epoch_at(c.committed - 1) == c.last_epoch && !has_skipped)
        };
        (e.log_end < to || !agrees()).then_some(to)
    }

    /// While this is set, the replica does not serve as a leader.
    pub fn set_yielding(&mut self, on: bool) {
        self.is_yielding = on;
    }

    pub fn is_yielding(&self) -> bool {
        self.is_yielding
    }
}
