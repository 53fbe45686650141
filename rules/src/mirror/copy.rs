//! The copy of one partition, on its leader: what to fetch, and what follows from the source's answer.
//!
//! Invariants:
//! - The log's end is the only position.
//! - After an election on either side, or a new connection, nothing is appended before the comparison has passed.
//! - The log is never truncated for the source. If that differs, the topic stops.

use super::batches::{self, AnswerFault, OFFSET_MAX};
use super::comparison::Comparison;
use crate::clock::Now;
use metadata::MirroredPartition;
use protocol::message::k01_fetch::response::PartitionData;
use wrong::Rule;

#[derive(Clone, Copy, Debug)]
pub struct OwnLog {
    pub end: i64,
    pub epoch: i32,
}

/// What the source has said in its last answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceEnds {
    pub start: i64,
    pub last_stable: i64,
    pub high_watermark: i64,
}

/// The source's answer to ListOffsets, after it has refused an offset. The refusal does not tell on which side that lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceBounds {
    pub start: i64,
    pub end: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyStep {
    /// Fetch again.
    Nothing,
    /// Append what was written to the buffer. `backlog_bytes` of it count against the rate.
    Append {
        records: u64,
        backlog_bytes: usize,
    },
    /// Have Raft count the offsets [from, to) as missed. They are skipped once the image shows that.
    Missed {
        from: i64,
        to: i64,
    },
    /// Show this, and fetch again after a pause.
    Trouble(String),
    Stop(String),
}

/// What a whole answer means for a partition that got nothing in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerKind {
    Plain,
    /// Other partitions' backlogs may have taken all its room.
    WithBacklog,
    /// A quota has emptied it, so it says nothing of any partition.
    Throttled,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Unchecked,
    /// With `is_probing`, the next fetch asks for our end, because only a refusal proves that the source ends before it.
    Comparing {
        comparison: Comparison,
        is_probing: bool,
    },
    Copying,
}

#[derive(Debug, Default)]
pub struct PartitionCopy {
    phase: Phase,
    source: Option<SourceEnds>,
    /// How many offsets the source has gained while it was watched and that are not copied yet. They are no backlog.
    fresh_offsets: i64,
    /// When the last fetch was sent after which nothing was left to copy.
    caught_up: Option<Now>,
    /// The timestamp of the last batch.
    newest_ms: Option<i64>,
    /// The source's last stable offset stands below its high watermark since this monotonic time.
    held_since_ms: Option<i64>,
    /// Since this monotonic time all answers have been without the records that are due.
    stalled_since_ms: Option<i64>,
}

impl PartitionCopy {
    /// The source's leader has changed, or the connection to it.
    pub fn lose_contact(&mut self) {
        if !wrong::is(Rule::NoComparisonAfterElection) {
            self.phase = Phase::Unchecked;
        }
        self.source = None;
        self.fresh_offsets = 0;
        self.held_since_ms = None;
    }

    /// Whether `begin` must be called before the next fetch.
    pub fn is_unchecked(&self) -> bool {
        matches!(self.phase, Phase::Unchecked)
    }

    pub fn begin(&mut self, comparison: Comparison) {
        self.phase = Phase::Comparing { comparison, is_probing: false };
        self.end_comparison();
    }

    /// Up to where the log must skip before the next fetch: to the copy's start, or past offsets that are counted as missed.
    pub fn skip_due(&self, log_end: i64, noted: &MirroredPartition) -> Option<i64> {
        let is_counted = log_end.max(noted.start) >= noted.missed_from;
        let to = noted.start.max(if is_counted { noted.missed_to } else { 0 }).min(OFFSET_MAX);
        (matches!(self.phase, Phase::Copying) && to > log_end).then_some(to)
    }

    pub fn fetch_offset(&self, log_end: i64) -> i64 {
        match &self.phase {
            Phase::Comparing { comparison, is_probing: false } => comparison.position,
            _ => log_end,
        }
    }

    /// Takes an answer without an error to a fetch at `fetch_offset`. Batches to append go to `out`.
    pub fn hear(&mut self, now: Now, own: OwnLog, answer: &PartitionData, out: &mut Vec<u8>) -> CopyStep {
        self.note_ends(now, answer);

        let step = match &mut self.phase {
            Phase::Unchecked => Ok(CopyStep::Nothing),
            Phase::Comparing { is_probing, .. } if *is_probing => {
                *is_probing = false;
                Ok(CopyStep::Nothing)
            }
            Phase::Comparing { comparison, is_probing } => comparison.hear(answer).map(|difference| {
                *is_probing = answer.last_stable_offset <= comparison.position;
                difference.map_or(CopyStep::Nothing, |offset| CopyStep::Stop(differs(offset)))
            }),
            Phase::Copying => self.copy(own, answer, out),
        };

        match step {
            Ok(CopyStep::Nothing) => self.end_comparison(),
            Ok(step) => step,
            Err(fault @ AnswerFault::OldFormat(_)) => CopyStep::Stop(fault.to_string()),
            Err(fault @ AnswerFault::Damaged(..)) => CopyStep::Trouble(fault.to_string()),
        }
    }

    fn end_comparison(&mut self) -> CopyStep {
        if matches!(&self.phase, Phase::Comparing { comparison, .. } if comparison.is_done()) {
            self.phase = Phase::Copying;
        }
        CopyStep::Nothing
    }

    fn note_ends(&mut self, now: Now, answer: &PartitionData) {
        let ends = SourceEnds {
            start: answer.log_start_offset,
            last_stable: answer.last_stable_offset,
            high_watermark: answer.high_watermark,
        };
        let before = self.source.replace(ends).unwrap_or(ends);
        let gained = ends.last_stable.saturating_sub(before.last_stable).max(0);
        self.fresh_offsets = self.fresh_offsets.saturating_add(gained);

        let since_ms = self.held_since_ms.filter(|_| gained == 0).unwrap_or(now.mono_ms);
        self.held_since_ms = (ends.last_stable < ends.high_watermark).then_some(since_ms);
    }

    fn copy(
        &mut self,
        own: OwnLog,
        answer: &PartitionData,
        out: &mut Vec<u8>,
    ) -> Result<CopyStep, AnswerFault> {
        let copied = batches::copy(answer, own.end, own.epoch, out)?;
        let offsets = copied.end - own.end;
        if offsets == 0 {
            return Ok(CopyStep::Nothing);
        }

        let fresh = offsets.min(self.fresh_offsets);
        self.fresh_offsets -= fresh;
        self.stalled_since_ms = None;
        self.newest_ms = copied.newest_ms.or(self.newest_ms);

        let backlog_bytes = out.len() as i128 * i128::from(offsets - fresh) / i128::from(offsets);
        Ok(CopyStep::Append { records: copied.records, backlog_bytes: backlog_bytes as usize })
    }

    /// The source has refused `fetch_offset` as out of range.
    pub fn refused(&mut self, log_end: i64, bounds: SourceBounds, noted: &MirroredPartition) -> CopyStep {
        let asked = self.fetch_offset(log_end);
        if bounds.start > OFFSET_MAX {
            return CopyStep::Trouble(format!("the source says that it begins at offset {}", bounds.start));
        }

        match &mut self.phase {
            Phase::Unchecked => CopyStep::Nothing,
            Phase::Comparing { comparison, .. } if bounds.start > asked => {
                comparison.begin_at(bounds.start);
                self.end_comparison()
            }
            Phase::Copying if bounds.start > asked => CopyStep::Missed { from: asked, to: bounds.start },
            _ if bounds.end >= asked => CopyStep::Trouble(format!("the source refuses offset {asked}")),
            _ if log_end <= noted.accepted_to => CopyStep::Trouble(format!(
                "the source ends at offset {}, and its records below {log_end} will not be copied",
                bounds.end
            )),
            _ => CopyStep::Stop(format!(
                "the source ends at offset {}, and this copy at {log_end}: the source has lost records",
                bounds.end
            )),
        }
    }

    /// A fetch that was sent at `sent` has been answered, with or without news of this partition.
    pub fn answered(&mut self, sent: Now, log_end: i64, kind: AnswerKind) {
        let has_all = self.lag(log_end) == Some(0) && kind != AnswerKind::Throttled;
        if has_all {
            self.caught_up = Some(sent);
        }

        let is_in_vain = !has_all && kind != AnswerKind::WithBacklog;
        self.stalled_since_ms = is_in_vain.then(|| self.stalled_since_ms.unwrap_or(sent.mono_ms));
    }

    /// For how long the source has answered without the records that it has.
    pub fn stalled_ms(&self, now: Now) -> i64 {
        self.stalled_since_ms.map_or(0, |since| now.mono_ms - since)
    }

    /// `None` without contact.
    pub fn source(&self) -> Option<SourceEnds> {
        self.source
    }

    /// The offsets that are left to copy; `None` without contact, or before the comparison has passed.
    pub fn lag(&self, log_end: i64) -> Option<i64> {
        let source = self.source.filter(|_| matches!(self.phase, Phase::Copying))?;
        Some(source.last_stable.saturating_sub(log_end).max(0))
    }

    /// For how long the oldest record that is not copied has waited, at most.
    pub fn lag_ms(&self, now: Now, log_end: i64) -> Option<i64> {
        if self.lag(log_end)? == 0 {
            return Some(0);
        }

        let since_caught_up = self.caught_up.map(|then| now.mono_ms - then.mono_ms);
        let age = self.newest_ms.map(|ms| now.wall_ms.saturating_sub(ms));
        // Behind is never 0, whatever the producers' clocks say.
        since_caught_up.into_iter().chain(age).min().map(|ms| ms.max(1))
    }

    pub fn caught_up(&self) -> Option<Now> {
        self.caught_up
    }

    /// Whether all that is left to copy counts against the rate.
    pub fn has_only_backlog(&self, log_end: i64) -> bool {
        self.fresh_offsets == 0 && self.lag(log_end).is_some_and(|lag| lag > 0)
    }

    /// For how long an open transaction at the source has held the partition up.
    pub fn held_ms(&self, now: Now) -> i64 {
        self.held_since_ms.map_or(0, |since| now.mono_ms - since)
    }
}

fn differs(offset: i64) -> String {
    format!("the source has another record at offset {offset} than this copy, as after an unclean election")
}
