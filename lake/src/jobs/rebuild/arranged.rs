//! What a rebuild does besides for an arranged table, whose files do not have their rows in the order of offsets.
//!
//! A *rebuild* writes a table's rows again, from the log or from its files. A *range* is offsets of one partition.
//!
//! An arranged day takes part through stand-ins: its copies in `<table>_log`, or else one entry for each of its ranges. If the
//! log lacks records of such a range, the day's order is restored in the table first.
//!
//! *Arranged* files are sorted by the user's columns, one append day at a time. The table `<table>_log` has ordered *copies* of
//! arranged rows, without the typed columns.
//!
//! Invariant: an arranged file is removed only if the table had it when the rebuild last began to go through all partitions.

use super::{RebuildError, RebuildJob};
use crate::table::columns;
use crate::table::files::{self, bound};
use crate::table::job::{JobProgress, TableJob};
use metadata::LakeTable;
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::arrange::plan::FilesByLayout;
use tiering::iceberg::manifest::DataFile;
use tiering::layout::{Day, OrderedFileName};
use tiering::rewrite::compact::NamedFile;
use tiering::schema::{APPEND_TIME, OFFSET, PARTITION};
use tiering::write::shared::PartitionSpan;

/// What a rebuild remembers of a table's arranged files.
#[derive(Default)]
pub(super) struct ArrangedDays {
    /// The ranges of days by the URIs of their files, because it takes all of their footers to know them.
    ranges: BTreeMap<Vec<String>, Vec<PartitionSpan>>,
    /// The URIs of the arranged files and their copies whose rows are all rebuilt when a pass ends.
    pub passed: BTreeSet<String>,
}

/// The URIs of a table's arranged files and of their copies.
pub(super) fn uris(files: &FilesByLayout) -> BTreeSet<String> {
    files.arranged.iter().chain(&files.log).map(|file| file.path.clone()).collect()
}

/// Ranges that hold all rows of files whose footers cannot all be read. They come from the manifests' column bounds, so
/// they may be too wide, and their rows are not counted.
fn ranges_by_bounds(files: &[DataFile], table: &LakeTable) -> Vec<PartitionSpan> {
    let span_of = |(partition, committed): (&i32, &i64)| {
        let may_have_partition = |file: &&DataFile| {
            bound(&file.lower, PARTITION) <= Some((*partition).into())
                && bound(&file.upper, PARTITION) >= Some((*partition).into())
        };
        let base = files
            .iter()
            .filter(may_have_partition)
            .map(|file| bound(&file.lower, OFFSET).unwrap_or(0))
            .min()?;
        let last = files
            .iter()
            .filter(may_have_partition)
            .map(|file| bound(&file.upper, OFFSET).unwrap_or(i64::MAX))
            .max()?;
        Some(PartitionSpan {
            partition: *partition,
            base,
            end: last.saturating_add(1).min(*committed),
            rows: 0,
        })
    };

    table.offsets.iter().filter_map(span_of).filter(|span| span.base < span.end).collect()
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// Entries that represent the arranged days as if they were ordered files: their copies, or else one for each range.
    pub(super) async fn stand_ins(
        &mut self,
        table: &LakeTable,
        files: &FilesByLayout,
    ) -> Result<Vec<NamedFile>, RebuildError> {
        // A copy with the column `value_rest` lacks its records' values, so it cannot stand in.
        let rest_column = columns::of_table(table).rest().map(|rest| rest.id);
        let mut stand_ins = Vec::new();
        // The days of which some rows have no copy.
        let unlogged = files.unlogged_days();

        for day in BTreeSet::from_iter(files.arranged.iter().map(|file| file.day)) {
            let copies = || files.log.iter().filter(|file| file.day == day);
            if !unlogged.contains(&day)
                && copies().all(|file| rest_column.is_none_or(|id| !file.value_counts.contains_key(&id)))
            {
                stand_ins.extend(copies().filter_map(|file| {
                    Some(NamedFile { name: OrderedFileName::parse(&file.path)?, file: file.clone() })
                }));
                continue;
            }

            let day_files = files.arranged_on(day);
            let key = Vec::from_iter(day_files.iter().map(|file| file.path.clone()));
            let ranges = match self.arranged.ranges.remove(&key) {
                Some(ranges) => ranges,
                // A damaged file may be the reason for the rebuild.
                None => match tiering::arrange::ranges(&self.store, &day_files).await {
                    Err(Damaged(_)) => ranges_by_bounds(&day_files, table),
                    ranges => ranges?,
                },
            };

            // Each range gets the day's youngest file, whose append time limits those of the rebuilt rows.
            let Some(youngest) = day_files.iter().max_by_key(|file| bound(&file.upper, APPEND_TIME)) else {
                continue;
            };
            // No object has this name. It only carries the day and the range, so its other parts are 0.
            let name = |span: &PartitionSpan| OrderedFileName {
                day: Day(day),
                partition: span.partition,
                base: span.base,
                end: span.end,
                leader_epoch: 0,
                random: 0,
            };
            stand_ins
                .extend(ranges.iter().map(|span| NamedFile { name: name(span), file: youngest.clone() }));
            self.arranged.ranges.insert(key, ranges);
        }
        Ok(stand_ins)
    }

    /// Makes ordered files of a day in the table. The caller must look at the table again.
    pub(super) async fn restore_order(&self, day: Day) -> Result<(), RebuildError> {
        let job = TableJob {
            broker: self.broker,
            lake: self.lake,
            store: self.store.clone(),
            topic: self.topic.id,
            term: self.term,
            attempts: self.attempts.clone(),
            stop: self.stop,
        };

        // The table as the cluster's metadata has it now.
        let table = self.record()?;
        match job.restore_order(&table, &files::by_kind(&self.store, &table).await?, day.0).await {
            // Other commits came first. `Merged` makes the caller read the table again and retry a few times.
            Err(Conflict(_)) => Err(RebuildError::Merged),
            Err(why) => Err(LakeError::at(format_args!("the log lacks records of {day}"), why).into()),
            Ok(()) => Ok(()),
        }
    }
}
