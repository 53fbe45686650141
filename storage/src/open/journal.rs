//! Replays a log's runs from the log dir's journal into its newest segment.
//!
//! Invariants:
//! - Only runs of the log's current generation apply, because a truncation syncs what it keeps, and what it removed must not come
//!   back.
//! - A run that begins past the log end proves that durable data is lost. This is detected before any file is changed.
//! - Runs are written at their original positions, so an interrupted recovery can be repeated.

use super::Opening;
use crate::disk::{Disk, write_all_at};
use crate::error::LogError;
use crate::journal::Run;
use crate::log::truncate::Replay;
use crate::segment::recover::{Ending, ScanFrom};
use protocol::records::BatchHeader;
use wrong::Rule;

/// The batches from `offset` on; `None` if no batch starts there.
fn from_offset(mut batches: &[u8], offset: i64) -> Option<&[u8]> {
    loop {
        let h = BatchHeader::read(batches)?;
        if h.base_offset >= offset {
            return (h.base_offset == offset).then_some(batches);
        }
        batches = batches.get(h.total_len()?..)?;
    }
}

impl<D: Disk> Opening<'_, D> {
    /// What the journal has of the log that its files, which go up to `end`, lack.
    pub(super) fn runs_past(&self, end: i64) -> Result<Vec<Run>, LogError> {
        let generation = self.log.generation();
        let mut at = end;
        let mut out = Vec::new();
        let mut damaged = None;
        for r in &self.journal.list {
            let counts = r.generation == generation
                || wrong::is(Rule::JournalPastTruncation)
                || (wrong::is(Rule::JournalOfFormerLife) && self.log.cuts.is_former_life(r.generation));
            if r.end <= at || !counts {
                continue;
            }
            if r.base > at {
                return self.offline(&format!(
                    "the log ends at {at} and the journal goes on at {}: durable data is gone",
                    r.base
                ));
            }
            match self.journal.read(r) {
                Ok(None) => {}
                Ok(Some(_)) => {
                    at = r.end;
                    out.push(*r);
                }
                // Another round may have the same records.
                Err(e @ LogError::Offline(_)) => damaged = Some((r.end, e)),
                Err(e) => return Err(e),
            }
        }
        match damaged {
            Some((lost, e)) if lost > at => Err(e),
            _ => Ok(out),
        }
    }

    /// Writes and syncs what the log lacks.
    pub(super) fn replay_journal(
        &mut self,
        end: i64,
        runs: &[Run],
        replay: &mut dyn FnMut(Replay<'_>),
    ) -> Result<(), LogError> {
        if runs.is_empty() {
            return Ok(());
        }
        let last = self.log.list.read().segments.last().cloned();
        let is_cut = |base, generation| self.log.cuts.end_of(base, generation).is_some();
        let Some(segment) = last.filter(|s| !is_cut(s.base, s.generation)) else {
            return self.offline("the journal has more of the log but its newest segment is missing");
        };
        let file = segment.file()?;
        let mut at = end;
        for run in runs {
            let bytes = self.journal.read(run)?.unwrap_or_default();
            let Some(rest) = from_offset(&bytes, at) else {
                return self.offline(&format!("the journal has no batch that starts at {at}"));
            };
            let position = u64::from(segment.state.read().size);
            segment.begin_write();
            let written = write_all_at(&*file, &[rest], position);
            segment.end_write();
            written.map_err(LogError::of_write)?;
            let from = ScanFrom {
                position,
                next_offset: at,
                epoch: self.epoch_below(at),
                file_len: position + rest.len() as u64,
            };
            let ending = self.scan_into(&segment, from, self.now_ms, replay)?;
            at = segment.state.read().end_offset;
            if ending != Ending::Clean || at != run.end {
                return self.offline(&format!("the journal's batches up to {} are damaged", run.end));
            }
        }
        segment.sync()
    }
}
