//! Decides what a live table consists of: one committed version, the live files that still fit it, and the ranges to convert.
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
pub struct Readable {
    pub epoch: i32,
    pub start: i64,
    pub end: i64,
}

impl Readable {
    pub fn new(epoch: i32, log_start: i64, high_watermark: i64, last_stable: i64) -> Readable {
        let is_wrong = wrong::is(Rule::LiveToHighWatermark);
        let end = if is_wrong { high_watermark } else { high_watermark.min(last_stable) };
        Readable { epoch, start: log_start, end }
    }

    /// Without a start if the table has all records before it, because a load that has an older version must not skip them.
    pub fn beside(self, committed: i64) -> Readable {
        let is_lost = self.start > committed || wrong::is(Rule::LiveSkipsDeletedRecords);
        Readable { start: if is_lost { self.start } else { 0 }, ..self }
    }
}

/// What one writer made in one conversion: a file for each day of append time, or none if the spans have no rows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part<F> {
    pub spans: Vec<Span>,
    pub files: Vec<F>,
}

/// A committed version of a table.
#[derive(Clone, Copy, Debug)]
pub struct Version<'a> {
    /// The next offset of each partition that has rows.
    pub offsets: &'a BTreeMap<i32, i64>,
    pub columns: &'a Columns,
}

/// How to answer a load.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan<F> {
    /// The parts that count, each with the time when it was made.
    parts: Vec<(i64, Part<F>)>,
    /// What is still to be converted, by ascending partition.
    pub missing: Vec<Span>,
    /// The next offset of each partition that has rows, once nothing is missing.
    pub offsets: BTreeMap<i32, i64>,
}

impl<F> Plan<F> {
    /// Takes the result of a conversion of missing spans that began at `began_ms`.
    pub fn add(&mut self, began_ms: i64, part: Part<F>) {
        let done: BTreeMap<i32, &Span> = part.spans.iter().map(|s| (s.partition, s)).collect();
        let is_done = |m: &Span| done.get(&m.partition).is_some_and(|s| (s.start, s.end) == (m.start, m.end));
        self.missing.retain(|m| !is_done(m));
        self.parts.push((began_ms, part));
    }

    pub fn files(&self) -> impl Iterator<Item = &F> {
        self.parts.iter().flat_map(|(_, part)| &part.files)
    }

    pub fn wants_commit(&self) -> bool {
        self.files().count() > FILES_USUAL
    }
}

/// The live files of one table. `F` describes a file.
#[derive(Clone, Debug)]
pub struct LiveMachine<F> {
    parts: Vec<(i64, Part<F>)>,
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
fn are_alike(a: &Columns, b: &Columns) -> bool {
    match wrong::is(Rule::LiveColumnsByName) {
        true => a.living().map(|c| &c.name).eq(b.living().map(|c| &c.name)),
        false => a == b,
    }
}

impl<F: Clone> LiveMachine<F> {
    /// The plan for a load that read the partitions' `ends` at `read_ms`.
    pub fn plan(&self, version: Version<'_>, ends: &BTreeMap<i32, Readable>, read_ms: i64) -> Plan<F> {
        // As in an ordinary commit, records that the log has lost are skipped.
        let first = |p: &i32, r: &Readable| version.offsets.get(p).map_or(r.start, |c| r.start.max(*c));
        let empty = |(p, r): (&i32, &Readable)| {
            let start = first(p, r);
            (*p, Span { partition: *p, epoch: r.epoch, start, end: r.end, append_ms: None })
        };
        let mut rest: BTreeMap<i32, Span> = ends.iter().map(empty).collect();
        let mut plan = Plan { parts: Vec::new(), missing: Vec::new(), offsets: version.offsets.clone() };
        let is_usable = are_alike(&self.columns, version.columns) && self.parts.len() <= FILES_MAX;
        for (made_ms, part) in self.parts.iter().filter(|(ms, _)| is_usable && read_ms - ms < REUSE_MS) {
            let follows = |s: &Span| {
                rest.get(&s.partition).filter(|r| r.epoch == s.epoch).is_some_and(|r| {
                    s.start == r.start
                        || (s.start < r.start && s.end > r.start && wrong::is(Rule::LiveOverlapsCommit))
                        || (s.start > r.start && wrong::is(Rule::LiveGapIgnored))
                })
            };
            if !part.spans.iter().all(follows) {
                continue;
            }
            for s in &part.spans {
                rest.entry(s.partition).and_modify(|r| (r.start, r.append_ms) = (s.end, s.append_ms));
                plan.offsets.insert(s.partition, s.end);
            }
            plan.parts.push((*made_ms, part.clone()));
        }
        if wrong::is(Rule::LiveJoinsEarlierConversion) && self.converted_ms > Some(read_ms) {
            return plan;
        }
        plan.missing = rest.into_values().filter(|s| s.start < s.end).collect();
        plan.offsets.extend(plan.missing.iter().map(|s| (s.partition, s.end)));
        plan
    }

    /// How long the next conversion must wait, so that `interval_ms` lie between two.
    pub fn pause_ms(&self, now_ms: i64, interval_ms: i64) -> i64 {
        self.converted_ms.map_or(0, |ms| (ms.saturating_add(interval_ms) - now_ms).max(0))
    }

    /// A conversion has ended, with or without success.
    pub fn converted(&mut self, now_ms: i64) {
        self.converted_ms = Some(now_ms);
    }

    /// Keeps the files of a plan that was made for these columns. All of them must be in the store.
    pub fn keep(&mut self, plan: Plan<F>, columns: &Columns) {
        (self.parts, self.columns) = (plan.parts, columns.clone());
    }

    /// Drops all files, for example because the topic's format has changed.
    pub fn forget(&mut self) {
        self.parts.clear();
    }
}

#[cfg(test)]
mod live_test;
