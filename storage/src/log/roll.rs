//! Segment rolls: closing the active segment and continuing in the next file.
//!
//! Invariants:
//! - A roll uses a file that an upkeep created. If that file is late, the segment takes the append, and is closed after it.
//! - A segment is closed only once it has its final name and no bytes of a failed append.
//!
//! Called under the partition's lock.

use crate::disk::Disk;
use crate::error::LogError;
use crate::log::Log;
use crate::machine::roll;
use crate::segment::{NEXT_FILE, Segment, SegmentState};
use bytes::Bytes;
use std::io;
use std::sync::Arc;

impl<D: Disk> Log<D> {
    /// Closes the active segment if a batch of `len` bytes is to go into the next one. Returns whether it did, and where the
    /// batch goes.
    pub(crate) fn roll_if_due(&mut self, len: u64, now_ms: i64) -> Result<(bool, u32), LogError> {
        let Some(active) = &self.active else { return Err(LogError::NotReady) };
        let (due, size) = {
            let s = active.state.read();
            let due = roll::must_roll(&roll::RollInput {
                size: s.size.into(),
                batch_len: len,
                first_append_ms: s.first_append_ms,
                now_ms,
                segment_bytes: self.config.segment_bytes,
                segment_ms: self.config.segment_ms,
            });
            (due, s.size)
        };
        // If the next file is late the log runs on. An upkeep catches up for size, and `check_age` for age.
        if !due || !self.roll() {
            return Ok((false, size));
        }
        Ok((true, 0))
    }

    /// Asks for what the active segment's age needs, and returns whether that takes an upkeep. Call it several times in
    /// `segment.ms`. `max_lag_ms` is `max.compaction.lag.ms`, if the log is compacted.
    pub fn check_age(&mut self, now_ms: i64, max_lag_ms: Option<i64>) -> bool {
        let step = self.active.as_ref().and_then(|active| {
            let state = active.state.read();
            roll::age_step(&roll::SegmentAge {
                first_append_ms: state.first_append_ms?,
                last_append_ms: state.last_append_ms,
                now_ms,
                segment_ms: self.config.segment_ms,
                max_lag_ms,
            })
        });

        match step {
            None => false,
            Some(roll::AgeStep::PrepareNext) => self.request_next(),
            Some(roll::AgeStep::Close) => {
                self.request_roll();
                self.must_roll
            }
        }
    }

    /// Asks for the next segment's file, and returns whether that takes an upkeep.
    pub fn request_next(&mut self) -> bool {
        let is_missing = !self.has_next && self.active.is_some();
        self.wants_roll |= is_missing;
        is_missing
    }

    /// Closes the active segment and goes on in the prepared file; false if there is none yet.
    fn roll(&mut self) -> bool {
        if !self.may_roll() {
            return false;
        }
        match self.files.open(&self.dir.join(NEXT_FILE)) {
            Ok(file) => self.roll_into(file),
            Err(e) => {
                self.lose_next(&e);
                false
            }
        }
    }

    fn may_roll(&mut self) -> bool {
        let is_named = self.active.as_ref().is_some_and(|a| !a.is_unnamed());
        let may = self.has_next && is_named && !self.has_debris;
        self.wants_roll |= !may && self.active.is_some();
        may
    }

    /// The next file cannot be opened: another one is made.
    pub(crate) fn lose_next(&mut self, why: &io::Error) {
        tracing::warn!("{}: the next segment cannot be opened: {why}", self.dir.display());
        self.has_next = false;
    }

    /// Closes the active segment and goes on in this file, which is the next one; false if it cannot be closed now.
    pub(crate) fn roll_into(&mut self, file: D::File) -> bool {
        if !self.may_roll() {
            return false;
        }
        let Some(old) = self.active.clone() else { return false };
        old.state.write().drop_tail();
        self.unsealed.push(old);
        self.unsealed.append(&mut self.unindexed);
        let key = (self.end, self.generation());
        let state = SegmentState::empty(self.end);
        let segment = Segment::new(&self.files, &self.dir, key, state, Some(Arc::new(file)));
        segment.set_unnamed(true);
        self.list.write().segments.push(segment.clone());
        self.active = Some(segment);
        self.has_next = false;
        self.wants_roll = false;
        self.must_roll = false;
        self.reserved = 0;
        true
    }

    /// The producer state at the base of the segment that was just begun.
    pub fn note_base_producers(&mut self, producers: Bytes) {
        if let Some(active) = &self.active {
            self.bases.push((active.clone(), producers));
        }
    }

    /// Asks for a roll without an append: everything in the active segment is too old.
    pub fn request_roll(&mut self) {
        self.must_roll = self.active.as_ref().is_some_and(|a| a.state.read().size > 0);
    }
}
