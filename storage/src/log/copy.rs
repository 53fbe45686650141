//! Appends a leader's batches to a follower's log: checked, then written unchanged, many with one write.
//!
//! Invariants:
//! - The log accepts only what recovery would keep.
//! - A write never spans two segments.
//! - Batches are checked outside the partition's lock and appended under it.

use crate::disk::direct::Buffer;
use crate::disk::{Disk, DiskFile, Steps};
use crate::error::LogError;
use crate::log::Log;
use crate::machine::roll;
use crate::segment::Segment;
use bytes::Bytes;
use protocol::records::BatchHeader;
use protocol::records::rewrite::filler;

/// Whole batches that passed their checksums, each beginning where the one before ends.
#[derive(Clone, Copy, Debug)]
pub struct Batches<'a>(&'a [u8]);

impl<'a> Batches<'a> {
    /// Leaves out a last batch that came in part. `Corrupt` if one is damaged or out of order.
    pub fn check(bytes: &'a [u8]) -> Result<Batches<'a>, LogError> {
        let mut len = 0;
        let mut before: Option<BatchHeader> = None;
        while let Some(h) = bytes.get(len..).and_then(BatchHeader::read) {
            let damaged = || LogError::Corrupt(format!("the leader's batch at {} is damaged", h.base_offset));
            let end = len + h.total_len().ok_or_else(damaged)?;
            let Some(batch) = bytes.get(len..end) else { break };
            let follows =
                before.is_none_or(|b| b.next_offset() == h.base_offset && b.leader_epoch <= h.leader_epoch);
            let is_placed = h.base_offset >= 0 && h.leader_epoch >= 0 && h.next_offset() > h.base_offset;
            if h.magic != 2 || !follows || !is_placed || !h.crc_matches(batch) {
                return Err(damaged());
            }
            (len, before) = (end, Some(h));
        }
        Ok(Batches(bytes.get(..len).unwrap_or_default()))
    }

    /// Their size in bytes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Each batch's header and bytes.
    pub fn iter(&self) -> impl Iterator<Item = (BatchHeader, &'a [u8])> + use<'a> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let h = BatchHeader::read(rest)?;
            let (batch, after) = rest.split_at_checked(h.total_len()?)?;
            rest = after;
            Some((h, batch))
        })
    }

    fn split_at(self, len: usize) -> (Batches<'a>, Batches<'a>) {
        let (first, rest) = self.0.split_at(len.min(self.0.len()));
        (Batches(first), Batches(rest))
    }
}

/// What one write took.
#[derive(Clone, Copy, Debug)]
pub struct Copied<'a> {
    /// One batch at least.
    pub taken: Batches<'a>,
    pub rest: Batches<'a>,
    /// The batches begin a new segment: pass the producer state before them to `note_base_producers`.
    pub rolled: bool,
    /// The bytes are held for a direct write at the next sync. Until then, a read or write of the file may wait for the disk.
    pub is_held: bool,
}

impl<D: Disk> Log<D> {
    /// Memory for the next `len` bytes of batches, from which `append_run` can write them past the page cache.
    pub fn buffer(&self, len: usize) -> Option<Buffer> {
        Buffer::new(self.active.as_ref()?.state.read().size.into(), len)
    }

    /// Appends as many batches as belong in one segment. On error nothing changed; `OutOfRange` if they do not start at the log
    /// end. With `unread`, which begins with the same bytes, they may be held for a direct write in its steps; a kill before the
    /// sync then loses them.
    pub fn append_run<'a>(
        &mut self,
        all: Batches<'a>,
        unread: Option<(&Bytes, Steps)>,
        now_ms: i64,
    ) -> Result<Copied<'a>, LogError> {
        let Some((h, first)) = all.iter().next().filter(|_| !self.truncating) else {
            return Err(LogError::NotReady);
        };
        let is_gap = h.records_count == 0 && !h.has_producer();
        if is_gap && h.base_offset < self.end && self.end <= h.last_offset() {
            // The leader's compaction made one empty batch of an offset range that this log already has in part.
            let part = filler(self.end, (h.last_offset() - self.end) as i32, h.leader_epoch);
            let rolled = self.append_run(Batches(&part), None, now_ms)?.rolled;
            let (taken, rest) = all.split_at(first.len());
            return Ok(Copied { taken, rest, rolled, is_held: false });
        }
        if h.base_offset != self.end || self.last_epoch().is_some_and(|e| e > h.leader_epoch) {
            return Err(LogError::OutOfRange { offset: h.base_offset, start: self.end, end: self.end });
        }
        let (rolled, at) = self.roll_if_due(first.len() as u64, now_ms)?;
        self.has_rolled |= rolled;
        let mut len = first.len();
        for (_, batch) in all.iter().skip(1) {
            // Without the next file the segment runs on, as it does on a leader.
            if self.has_next && u64::from(at) + (len + batch.len()) as u64 > self.config.segment_bytes {
                break;
            }
            len += batch.len();
        }
        let (taken, rest) = all.split_at(len);
        let active = self.active.clone().ok_or(LogError::NotReady)?;
        let unread = unread.filter(|(bytes, _)| bytes.as_ptr() == taken.0.as_ptr() && bytes.len() >= len);
        let is_held = unread
            .map_or(Ok(false), |(bytes, steps)| self.hold_at_end(&active, bytes.slice(..len), at, steps))?;
        if !is_held {
            self.write_at_end(&[taken.0], at, len as u64)?;
        }
        self.last_append_ms = roll::append_time(now_ms, self.last_append_ms);
        let mut state = active.state.write();
        for (h, batch) in taken.iter() {
            state.push(&h, batch.len() as u32, self.last_append_ms, self.config.index_interval_bytes);
            self.note_epoch(h.leader_epoch, h.base_offset);
        }
        self.end = state.end_offset;
        self.appended_since_checkpoint += len as u64;
        self.appended += len as u64;
        Ok(Copied { taken, rest, rolled: std::mem::take(&mut self.has_rolled), is_held })
    }

    /// Leaves the write at `at`, the active segment's size, to the next sync; false if the file does not take it so.
    fn hold_at_end(
        &mut self,
        active: &Segment<D>,
        bytes: Bytes,
        at: u32,
        steps: Steps,
    ) -> Result<bool, LogError> {
        if self.has_debris || u64::from(at) + bytes.len() as u64 > u64::from(u32::MAX) {
            return Ok(false);
        }
        // The file stays open from here on: first because it is in use, then because it is dirty.
        let file = active.file()?;
        let is_held = file.hold(bytes, at.into(), steps);
        if is_held {
            active.note_write();
            self.held_at = Some(self.end);
        }
        Ok(is_held)
    }
}

#[cfg(test)]
#[path = "copy_test.rs"]
mod tests;
