//! What a rebuild does besides for a cold table.
//!
//! Consumers of a *cold* topic get its old records from its table. `cold_ends` is `None` for any other, and else has where each
//! partition's last new file ends. The *swap* is the commit that puts the new files in place of the old ones.
//!
//! Invariant: each new file is compared with the log or with the file that it was made from, and the files leave no hole.

use super::{RebuildError, RebuildJob, TableView};
use crate::table::checks::{self, UncommittedFiles};
use crate::table::job::JobProgress;
use crate::table::logs::SourceLog;
use metadata::Checked;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tiering::iceberg::manifest::DataFile;
use tiering::rewrite::compact::NamedFile;
use tiering::write::convert::ConvertedRange;

/// Whether the files after a swap would cover all offsets that consumers may read.
pub(super) enum ColdCoverage {
    NotCold,
    /// They would, and the commit carries this proof.
    Complete(Checked),
    /// More must be rebuilt first.
    HasHole,
}

impl<P: FnMut(JobProgress)> RebuildJob<'_, P> {
    /// Sets `cold_ends`, so that a partition's next file begins where the rebuild's last one ends, or else where the
    /// table's first one begins.
    pub(super) async fn resume_ends(
        &mut self,
        view: &TableView,
        rebuilt_files: &[NamedFile],
    ) -> Result<(), RebuildError> {
        if self.cold_ends.is_none() {
            return Ok(());
        }

        let mut ends = BTreeMap::new();
        // A file that several partitions share comes once for each of its ranges, with that range's offsets in `name`.
        for NamedFile { name, .. } in self.split_shared(rebuilt_files.to_vec()).await?.ranges {
            let end = ends.entry(name.partition).or_insert(name.end);
            *end = name.end.max(*end);
        }
        for (partition, known) in &view.partitions {
            if let Some(NamedFile { name: first, .. }) = known.files.first() {
                ends.entry(*partition).or_insert(first.base);
            }
        }

        self.cold_ends = Some(ends);
        Ok(())
    }

    /// For a cold table, compares new files with the log that they were converted from.
    pub(super) async fn prove_from_log(
        &mut self,
        log: &SourceLog,
        done: &ConvertedRange,
    ) -> Result<(), RebuildError> {
        let Some(ends) = &mut self.cold_ends else { return Ok(()) };
        let read = |from| log.chunk_at(from, done.end);
        UncommittedFiles::new(&self.store, &done.data)
            .prove(log.partition(), done.start..done.end, &read, self.stop)
            .await?;

        ends.insert(log.partition(), done.covers.end);
        Ok(())
    }

    /// For a cold table, checks that the `new` files have the records of `old` in these offsets of a partition.
    pub(super) async fn prove_from_file(
        &mut self,
        view: &TableView,
        partition: i32,
        offsets: Range<i64>,
        old: &DataFile,
        new: &[DataFile],
    ) -> Result<(), RebuildError> {
        let Some(ends) = &mut self.cold_ends else { return Ok(()) };
        // A piece is the part of a file that has this partition's rows. They come in the order of their offsets.
        let after = UncommittedFiles::new(&self.store, new).pieces(partition).await?;
        if let Some(last) = after.last() {
            ends.insert(partition, last.span.end);
        }

        let image = self.broker.metadata.image();
        let cold = image.cold.get(&self.topic.id).and_then(|cold| cold.partition(partition));
        // Compare only offsets that were checked before (`proven_from`) or that consumers may read (`first`). Older files may
        // lack values, and are checked if consumers are ever to get them.
        if cold
            .is_some_and(|cold| offsets.end > cold.proven_from || (cold.is_open && offsets.end > cold.first))
        {
            // Look up the full manifest entry, because `old` lacks some fields if several partitions share the file.
            let old: Vec<DataFile> =
                view.cold_files.iter().filter(|file| file.path == old.path).cloned().collect();
            let before = UncommittedFiles::new(&self.store, &old).pieces(partition).await?;
            tiering::cold::check_same(&self.store, &before, &after, offsets, self.stop).await?;
        }
        Ok(())
    }

    /// Checks the files that the table would have without `removed` and with `added`.
    pub(super) async fn cold_coverage(
        &self,
        view: &TableView,
        removed: &BTreeSet<String>,
        added: &[DataFile],
    ) -> Result<ColdCoverage, RebuildError> {
        let image = self.broker.metadata.image();
        let Some(cold) = image.cold.get(&self.topic.id).filter(|_| self.cold_ends.is_some()) else {
            return Ok(ColdCoverage::NotCold);
        };

        let files: Vec<DataFile> = view
            .cold_files
            .iter()
            .filter(|file| !removed.contains(&file.path))
            .chain(added)
            .cloned()
            .collect();
        // `rows_end` gives where each partition's last file would end, or `None` if files would leave a hole or
        // overlap.
        Ok(match checks::rows_end(&self.store, &view.table, cold, &files).await? {
            Some(rows_end) => ColdCoverage::Complete(Checked { rows_end, ..Checked::default() }),
            None => ColdCoverage::HasHole,
        })
    }
}
