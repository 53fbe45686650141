//! Decides what a live table consists of: one committed version, the live files that still fit it, and the ranges to convert.
//!
//! *Live files* are temporary Parquet files with records that are not committed yet. A *load* is an engine's request for the
//! table. `wrong::is` is false unless a test plants that bug, to check that it is found.
//!
//! Invariants:
//! - A live file counts only if it begins exactly where the version, or the live file before it, ends in each of its partitions.
//! - It counts only in the leader epochs and with the columns that it was made for.
//! - A plan covers the ends that it was given. A load reads those after it arrived, so it never gets an older state.
//! - No file is given out once it is `REUSE_MS` old, so any broker may delete it an hour after that without asking.
//!
//! Times are in milliseconds on one monotonic clock. Driven by `round`; one instance per table.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tiering::columns::Columns;
use tiering::write::live::Span;
use wrong::Rule;

/// How long after it was made an object may be given out.
pub const REUSE_MS: i64 = 600_000;
/// The age at which an object is deleted, so that a query has at least an hour to read it.
pub const DELETE_MS: i64 = REUSE_MS + 3_600_000;
/// With more live files than this, an ordinary commit is asked for.
const FILES_USUAL: usize = 32;
/// With more than this, commits are stuck, and the records are converted again into few files.
const FILES_MAX: usize = 4 * FILES_USUAL;

/// The offsets [start, end) that a `read_committed` consumer can read from a partition's leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadableRange {
    pub epoch: i32,
    pub start: i64,
    pub end: i64,
}

impl ReadableRange {
    pub fn new(epoch: i32, log_start: i64, high_watermark: i64, last_stable: i64) -> ReadableRange {
        let is_wrong = wrong::is(Rule::LiveToHighWatermark);
        let end = if is_wrong { high_watermark } else { high_watermark.min(last_stable) };
        ReadableRange { epoch, start: log_start, end }
    }

    /// Clears the start if the table has all records before it, because a load that has an older version must not skip them.
    pub fn given_committed(self, committed: i64) -> ReadableRange {
        let is_lost = self.start > committed || wrong::is(Rule::LiveSkipsDeletedRecords);
        ReadableRange { start: if is_lost { self.start } else { 0 }, ..self }
    }
}

/// What one writer made in one conversion: a file for each day of append time, or none if the spans have no rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LivePart<F> {
    pub spans: Vec<Span>,
    pub files: Vec<F>,
}

/// A part with the time at which its conversion began.
#[derive(Clone, Debug, PartialEq, Eq)]
struct DatedPart<F> {
    made_ms: i64,
    part: LivePart<F>,
}

/// A committed version of a table.
#[derive(Clone, Copy, Debug)]
pub struct CommittedVersion<'a> {
    /// The next offset of each partition that has rows.
    pub offsets: &'a BTreeMap<i32, i64>,
    pub columns: &'a Columns,
}

/// How to answer a load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadPlan<F> {
    /// The parts that count, each with the time when it was made.
    parts: Vec<DatedPart<F>>,
    /// What is still to be converted, by ascending partition.
    pub missing: Vec<Span>,
    /// The next offset of each partition that has rows, once nothing is missing.
    pub offsets: BTreeMap<i32, i64>,
}

impl<F> LoadPlan<F> {
    /// Takes the result of a conversion of missing spans that began at `began_ms`.
    pub fn add(&mut self, began_ms: i64, part: LivePart<F>) {
        let done: BTreeMap<i32, &Span> = part.spans.iter().map(|span| (span.partition, span)).collect();
        let is_done = |missing: &Span| {
            done.get(&missing.partition)
                .is_some_and(|span| (span.start, span.end) == (missing.start, missing.end))
        };
        self.missing.retain(|missing| !is_done(missing));
        self.parts.push(DatedPart { made_ms: began_ms, part });
    }

    pub fn files(&self) -> impl Iterator<Item = &F> {
        self.parts.iter().flat_map(|dated| &dated.part.files)
    }

    /// Whether there are so many live files that an ordinary commit should replace them.
    pub fn wants_commit(&self) -> bool {
        self.files().count() > FILES_USUAL
    }
}

/// The live files of one table. `F` describes a file.
#[derive(Clone, Debug)]
pub struct LiveMachine<F> {
    parts: Vec<DatedPart<F>>,
    /// The table's columns when the parts were made.
    columns: Columns,
    /// When the last conversion ended.
    converted_ms: Option<i64>,
}

impl<F> Default for LiveMachine<F> {
    fn default() -> Self {
        LiveMachine { parts: Vec::new(), columns: Columns::default(), converted_ms: None }
    }
}

/// A column that became wider has a new id under its old name, so names do not show that files are outdated.
fn are_alike(old: &Columns, new: &Columns) -> bool {
    if wrong::is(Rule::LiveColumnsByName) {
        return old.living().map(|column| &column.name).eq(new.living().map(|column| &column.name));
    }
    old == new
}

/// Whether a converted span begins exactly where its partition's uncovered records do, and in the same leader epoch.
fn continues(span: &Span, uncovered: &BTreeMap<i32, Span>) -> bool {
    let Some(rest) = uncovered.get(&span.partition).filter(|rest| rest.epoch == span.epoch) else {
        return false;
    };

    span.start == rest.start
        || (span.start < rest.start && span.end > rest.start && wrong::is(Rule::LiveOverlapsCommit))
        || (span.start > rest.start && wrong::is(Rule::LiveGapIgnored))
}

impl<F: Clone> LiveMachine<F> {
    /// The plan for a load that read the partitions' `ends` at `read_ms`.
    pub fn plan(
        &self,
        version: CommittedVersion<'_>,
        ends: &BTreeMap<i32, ReadableRange>,
        read_ms: i64,
    ) -> LoadPlan<F> {
        let mut uncovered = BTreeMap::new();
        for (&partition, readable) in ends {
            // As in an ordinary commit, records that the log has lost are skipped.
            let committed = version.offsets.get(&partition).copied().unwrap_or(readable.start);
            let start = committed.max(readable.start);
            let span = Span { partition, epoch: readable.epoch, start, end: readable.end, append_ms: None };
            uncovered.insert(partition, span);
        }

        let mut plan = LoadPlan { parts: Vec::new(), missing: Vec::new(), offsets: version.offsets.clone() };
        let is_usable = are_alike(&self.columns, version.columns) && self.parts.len() <= FILES_MAX;
        for dated in self.parts.iter().filter(|dated| is_usable && read_ms - dated.made_ms < REUSE_MS) {
            // The spans of a part share its files, so it counts only as a whole.
            if !dated.part.spans.iter().all(|span| continues(span, &uncovered)) {
                continue;
            }

            for span in &dated.part.spans {
                if let Some(rest) = uncovered.get_mut(&span.partition) {
                    rest.start = span.end;
                    // The next conversion goes on from the append time of this span's last row.
                    rest.append_ms = span.append_ms;
                }
                plan.offsets.insert(span.partition, span.end);
            }
            plan.parts.push(dated.clone());
        }

        if wrong::is(Rule::LiveJoinsEarlierConversion) && self.converted_ms > Some(read_ms) {
            return plan;
        }
        plan.missing = uncovered.into_values().filter(|span| span.start < span.end).collect();
        plan.offsets.extend(plan.missing.iter().map(|span| (span.partition, span.end)));
        plan
    }

    /// How long the next conversion must wait, so that `interval_ms` lie between two.
    pub fn pause_ms(&self, now_ms: i64, interval_ms: i64) -> i64 {
        self.converted_ms.map_or(0, |converted_ms| (converted_ms.saturating_add(interval_ms) - now_ms).max(0))
    }

    /// A conversion has ended, with or without success.
    pub fn converted(&mut self, now_ms: i64) {
        self.converted_ms = Some(now_ms);
    }

    /// Keeps the files of a plan that was made for these columns. All of them must be in the store.
    pub fn keep(&mut self, plan: LoadPlan<F>, columns: &Columns) {
        self.parts = plan.parts;
        self.columns = columns.clone();
    }

    /// Drops all files, for example because the topic's format has changed.
    pub fn forget(&mut self) {
        self.parts.clear();
    }
}

#[cfg(test)]
mod live_test;
