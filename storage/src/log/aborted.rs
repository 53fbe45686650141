//! A log's aborted transactions, which its segments keep for `read_committed` consumers.

use super::Log;
use crate::disk::Disk;
use crate::error::LogError;
use crate::read::Reader;
use crate::segment::AbortedTxn;
use std::collections::BTreeSet;

impl<D: Disk> Log<D> {
    /// A transaction was aborted; its marker is in the newest segment.
    pub fn note_aborted(&mut self, a: AbortedTxn) {
        let mut list = self.list.write();
        if let Some(last) = list.segments.last() {
            last.note_aborted(a);
        }
        list.has_aborted = true;
    }

    /// Aborted transactions that a replay found, or that the checkpoint record had; those that are known change nothing.
    pub fn replay_aborted(&mut self, all: &[AbortedTxn]) -> Result<(), LogError> {
        let mut known = Vec::with_capacity(all.len());
        for a in all {
            // Compaction removes aborted records and their index entries segment by segment. A consumer that is told of a
            // transaction whose marker is gone would skip the producer's next transaction, too.
            if !self.is_compacted(a.last_offset) || self.has_marker(a)? {
                known.push(a);
            }
        }
        let first = all.first().map_or(i64::MAX, |a| a.last_offset);
        let saved = Reader::new(self.reader(), 0).aborted(first, self.aborted_saved_below)?;
        let saved: BTreeSet<i64> = saved.iter().map(|a| a.last_offset).collect();
        let mut list = self.list.write();
        for a in known {
            let i = list.segments.partition_point(|s| s.base <= a.last_offset);
            // Retention has deleted the marker's segment, so no entry is needed.
            let Some(s) = i.checked_sub(1).and_then(|i| list.segments.get(i)) else { continue };
            // A replay removes the file's entries from this offset on until they are saved again. Entries below a truncation must
            // stay, because the next restart may begin with the producer state at the truncation and not find them.
            let end = s.state.read().end_offset;
            if saved.range(a.last_offset..).next().is_none_or(|next| *next >= end) {
                s.replay_aborted(*a)?;
            }
        }
        list.has_aborted |= !all.is_empty();
        Ok(())
    }

    fn has_marker(&self, a: &AbortedTxn) -> Result<bool, LogError> {
        let found = Reader::new(self.reader(), 0).batch_at(a.last_offset, self.end)?;
        Ok(found.is_some_and(|b| {
            let h = &b.header;
            (h.base_offset, h.producer_id) == (a.last_offset, a.producer_id) && h.is_control()
        }))
    }

    /// Checks that the segment that was active at the checkpoint still has `saved` aborted transactions in its file. Fewer mean
    /// damage, which would expose aborted records. Called at startup, before `replay_aborted`.
    pub fn check_aborted(&self, base: i64, generation: u32, saved: usize) -> Result<(), LogError> {
        let list = self.list.read();
        let mut segments = list.segments.iter().filter(|s| !self.is_compacted(s.base));
        let was_active = segments.find(|s| (s.base, s.generation) == (base, generation));
        let Some(was_active) = was_active.filter(|_| saved > 0) else { return Ok(()) };
        // It may be closed since, and its file unread.
        was_active.aborted_in((i64::MAX, i64::MAX), &mut Vec::new())?;
        match was_active.saved_aborted() {
            found if found < saved => Err(LogError::Corrupt(format!(
                "{}: segment {base} has {found} aborted transactions on record where {saved} were",
                self.dir.display()
            ))),
            _ => Ok(()),
        }
    }

    /// Aborted transactions in the active segment's file: for the checkpoint record.
    pub fn saved_aborted(&self) -> usize {
        self.active.as_ref().map_or(0, |a| a.saved_aborted())
    }

    /// Aborted transactions that are not in their segments' files: for the checkpoint record.
    pub fn unsaved_aborted(&self) -> Vec<AbortedTxn> {
        let mut out = Vec::new();
        let list = self.list.read();
        if list.has_aborted {
            list.segments.iter().for_each(|s| s.unsaved_aborted(&mut out));
        }
        out
    }
}
