//! What a rebuild does besides for an arranged table, whose files do not have their rows in the order of offsets.
//!
//! An arranged day takes part through stand-ins: its copies in `<table>_log`, or else one entry for each of its ranges. If the log
//! lacks records of such a range, the day's order is restored in the table first.
//!
//! Invariant: an arranged file is removed only if the table had it when the rebuild last began to go through all partitions.

use super::{Job, Stop};
use crate::table::columns;
use crate::table::files::{self, bound};
use crate::table::job::{Progress, TableJob};
use metadata::LakeTable;
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::arrange::plan::Files;
use tiering::iceberg::manifest::DataFile;
use tiering::layout::{Day, FileName};
use tiering::rewrite::compact::Named;
use tiering::schema::{APPEND_TIME, OFFSET, PARTITION};
use tiering::write::shared::Span;

#[derive(Default)]
pub(super) struct Arranged {
    /// The ranges of days by the URIs of their files, because it takes all of their footers to know them.
    ranges: BTreeMap<Vec<String>, Vec<Span>>,
    /// The URIs of the arranged files and their copies whose rows are all rebuilt when a pass ends.
    pub passed: BTreeSet<String>,
}

/// The URIs of a table's arranged files and of their copies.
pub(super) fn uris(files: &Files) -> BTreeSet<String> {
    files.arranged.iter().chain(&files.log).map(|file| file.path.clone()).collect()
}

/// Ranges that hold all rows of files whose footers cannot all be read.
fn by_bounds(files: &[DataFile], table: &LakeTable) -> Vec<Span> {
    let one = |(partition, committed): (&i32, &i64)| {
        let is_in = |f: &&DataFile| {
            bound(&f.lower, PARTITION) <= Some((*partition).into())
                && bound(&f.upper, PARTITION) >= Some((*partition).into())
        };
        let base = files.iter().filter(is_in).map(|f| bound(&f.lower, OFFSET).unwrap_or(0)).min()?;
        let last = files.iter().filter(is_in).map(|f| bound(&f.upper, OFFSET).unwrap_or(i64::MAX)).max()?;
        Some(Span { partition: *partition, base, end: last.saturating_add(1).min(*committed), rows: 0 })
    };
    table.offsets.iter().filter_map(one).filter(|span| span.base < span.end).collect()
}

impl<P: FnMut(Progress)> Job<'_, P> {
    pub(super) async fn stand_ins(&mut self, table: &LakeTable, files: &Files) -> Result<Vec<Named>, Stop> {
        let (rest, mut out) = (columns::of_table(table).rest().map(|(_, rest)| rest.id), Vec::new());
        let unlogged = files.unlogged_days();
        for day in BTreeSet::from_iter(files.arranged.iter().map(|file| file.day)) {
            let copies = || files.log.iter().filter(|file| file.day == day);
            if !unlogged.contains(&day)
                && copies().all(|file| rest.is_none_or(|id| !file.value_counts.contains_key(&id)))
            {
                out.extend(copies().filter_map(|file| Some((FileName::parse(&file.path)?, file.clone()))));
                continue;
            }
            let own = files.arranged_on(day);
            let key = Vec::from_iter(own.iter().map(|file| file.path.clone()));
            let ranges = match self.arranged.ranges.remove(&key) {
                Some(ranges) => ranges,
                // A damaged file may be the reason for the rebuild.
                None => match tiering::arrange::ranges(&self.store, &own).await {
                    Err(Damaged(_)) => by_bounds(&own, table),
                    ranges => ranges?,
                },
            };
            let Some(youngest) = own.iter().max_by_key(|file| bound(&file.upper, APPEND_TIME)) else {
                continue;
            };
            let name = |s: &Span| FileName {
                day: Day(day),
                partition: s.partition,
                base: s.base,
                end: s.end,
                leader_epoch: 0,
                random: 0,
            };
            out.extend(ranges.iter().map(|s| (name(s), youngest.clone())));
            self.arranged.ranges.insert(key, ranges);
        }
        Ok(out)
    }

    /// Makes ordered files of a day in the table. The caller must look at the table again.
    pub(super) async fn restore_order(&self, day: Day) -> Result<(), Stop> {
        let (broker, lake, store, attempts) =
            (self.broker, self.lake, self.store.clone(), self.attempts.clone());
        let job = TableJob {
            broker,
            lake,
            store,
            topic: self.topic.id,
            term: self.term,
            attempts,
            stop: self.stop,
        };
        let table = self.record()?;
        match job.restore_order(&table, &files::by_kind(&self.store, &table).await?, day.0).await {
            Err(Conflict(_)) => Err(Stop::Merged),
            Err(why) => Err(LakeError::at(format_args!("the log lacks records of {day}"), why).into()),
            Ok(()) => Ok(()),
        }
    }
}
