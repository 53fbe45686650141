//! Rebuilds partitions with few records in the log into shared files, as the lake write task writes them.
//!
//! Such partitions are *quiet*, and a *shared* file has ranges of offsets of several of them. A *rebuild* converts a
//! table's records again, and its `view` is the version of the table that it works from.
//!
//! Invariant: a range that cannot share a file is left to the rebuild of its own partition, which reports any error.
//!
//! Called by the rebuild, before it goes through the partitions one by one.

use super::next::NextRange;
use super::{RebuildError, RebuildJob, TableView};
use crate::table::configs::may_share;
use crate::table::job::JobProgress;
use crate::table::logs::SourceLog;
use metadata::RebuildStep;
use tiering::write::convert::{AttemptedPaths, ConversionRange};
use tiering::write::shared::{RANGES_MIN, SharedConversion, convert_many};

/// Ranges that are offered for one file.
const RANGES_MAX: usize = 1_024;

/// A partition's range that is still to be rebuilt, entirely from the log.
struct SmallRange<'a> {
    log: &'a SourceLog,
    start: i64,
    to: i64,
    /// Append time of the record before the first range.
    before_ms: i64,
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// Rebuilds as many quiet partitions as can share files.
    pub(super) async fn rebuild_quiet_partitions(
        &mut self,
        view: &TableView,
        is_stopped: &impl Fn() -> bool,
    ) -> Result<(), RebuildError> {
        // Only topics that keep bad records as rows may share files. If consumers read the table (`cold_ends`), its ranges are
        // compared with the log one by one, and merges put small files together later.
        if !may_share(self.broker, self.topic.id) || self.cold_ends.is_some() {
            return Ok(());
        }

        let logs = self.logs.clone();
        let mut small: Vec<SmallRange<'_>> =
            logs.iter().filter_map(|log| self.small_range(view, log)).collect();
        while small.len() >= RANGES_MIN {
            // Fails if the rebuild was stopped, the table's owner or format has changed, or a log is out of reach.
            self.may_go_on(is_stopped)?;
            let rest = small.split_off(small.len().min(RANGES_MAX));
            small = self.write_shared_file(view, small).await?;
            small.extend(rest);
        }
        Ok(())
    }

    /// A partition's next range, if it comes from the log and is small enough to share a file.
    fn small_range<'a>(&self, view: &TableView, log: &'a SourceLog) -> Option<SmallRange<'a>> {
        let known = view.partitions.get(&log.partition())?;
        let NextRange::Log { start, to } = self.next_range(known, log) else { return None };

        let glance = log.glance(start, to).ok()?;
        glance.is_small.then_some(SmallRange { log, start, to, before_ms: glance.append_ms_before })
    }

    /// Writes one file with as many ranges as fit. Returns those to offer again: they have rows of another day, or the file was
    /// full. If no file was made it returns none, and they are rebuilt one by one later.
    async fn write_shared_file<'a>(
        &mut self,
        view: &TableView,
        small: Vec<SmallRange<'a>>,
    ) -> Result<Vec<SmallRange<'a>>, RebuildError> {
        let ranges: Vec<ConversionRange> = small
            .iter()
            .map(|range| self.range_of_log(view, range.log, range.start, range.to, range.before_ms))
            .collect();
        // All ranges note their file's name in the job's one list, which keeps it from being removed as an orphan.
        let attempts: Vec<AttemptedPaths> = vec![self.attempts.clone(); small.len()];
        let read = |index: usize, from| match small.get(index) {
            Some(range) => view.chunk_at(range.log, from, range.to),
            None => Ok(None),
        };

        let now_ms = self.broker.clock.now().wall_ms;
        let done =
            convert_many(&ranges, self.shaper(), &read, &self.store, &attempts, self.stop, now_ms).await;
        // The error will recur, and be reported, when each range gets its own file.
        let Ok(SharedConversion { parts }) = done else { return Ok(Vec::new()) };
        // The log has turned out to lack records, so they must come from the table's files.
        if small.iter().any(|range| range.log.unbroken_from() > range.start) {
            return Ok(Vec::new());
        }

        let mut left = Vec::new();
        let mut steps = Vec::new();
        let mut files = Vec::new();
        for (range, part) in small.into_iter().zip(parts) {
            let Some(part) = part else {
                left.push(range);
                continue;
            };

            let partition = range.log.partition();
            // The partition's next range goes on from this append time.
            self.append_floors_ms.insert(partition, part.append_floor_ms);
            self.rows += part.rows;
            steps.push(RebuildStep { partition, to: part.end, from_log: Some(range.start) });
            files.extend(part.data);
            if part.end < range.to {
                left.push(SmallRange { start: part.end, ..range });
            }
        }

        let last_partition = steps.last().and_then(|step| usize::try_from(step.partition).ok());
        let is_stuck = steps.is_empty();
        // Moves the rebuild's offsets on. Steps and files are recorded in Raft only once enough have accumulated.
        self.keep(steps, files).await?;
        self.report_progress(last_partition.unwrap_or(0) + 1);
        Ok(if is_stuck { Vec::new() } else { left })
    }
}
