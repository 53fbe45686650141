//! What a rebuild does besides for a cold table.
//!
//! Invariant: each new file is compared with the log or with the file that it was made from, and the files leave no hole.

use super::{Job, Stop, View};
use crate::table::checks::{self, Fresh};
use crate::table::job::Progress;
use crate::table::logs::Log;
use metadata::Checked;
use std::collections::BTreeSet;
use std::ops::Range;
use tiering::iceberg::manifest::DataFile;
use tiering::rewrite::compact::Named;
use tiering::write::convert::Converted;

impl<P: FnMut(Progress)> Job<'_, P> {
    /// The next file of a partition begins where the rebuild's last one ends, or where the table's first one begins.
    pub(super) async fn resume_ends(&mut self, seen: &View, ours: &[Named]) -> Result<(), Stop> {
        let ours = if self.ends.is_some() { self.parted(ours.to_vec()).await?.0 } else { Vec::new() };
        let Some(ends) = &mut self.ends else { return Ok(()) };
        *ends =
            seen.partitions.iter().filter_map(|(p, known)| Some((*p, known.files.first()?.0.base))).collect();
        ends.extend(ours.iter().map(|(name, _)| (name.partition, i64::MIN)));
        for (name, _) in ours {
            ends.entry(name.partition).and_modify(|end| *end = name.end.max(*end));
        }
        Ok(())
    }

    pub(super) async fn prove_from_log(&mut self, log: &Log, done: &Converted) -> Result<(), Stop> {
        let Some(ends) = &mut self.ends else { return Ok(()) };
        let read = |from| log.chunk_at(from, done.end);
        Fresh::new(&self.store, &done.data)
            .prove(log.partition(), done.start..done.end, &read, self.stop)
            .await?;
        ends.insert(log.partition(), done.covers.end);
        Ok(())
    }

    /// `new` are the files that have the rows of `old` in these offsets of a partition.
    pub(super) async fn prove_from_file(
        &mut self,
        seen: &View,
        (partition, offsets): (i32, Range<i64>),
        old: &DataFile,
        new: &[DataFile],
    ) -> Result<(), Stop> {
        let Some(ends) = &mut self.ends else { return Ok(()) };
        let after = Fresh::new(&self.store, new).pieces(partition).await?;
        ends.extend(after.last().map(|piece| (partition, piece.span.end)));
        let image = self.broker.metadata.image();
        let p = image.cold.get(&self.topic.id).and_then(|cold| cold.partition(partition));
        // Older files may lack values, and are proven if they are ever opened.
        if p.is_some_and(|p| offsets.end > p.proven_from || (p.is_open && offsets.end > p.first)) {
            let old: Vec<DataFile> =
                seen.cold_files.iter().filter(|file| file.path == old.path).cloned().collect();
            let before = Fresh::new(&self.store, &old).pieces(partition).await?;
            tiering::cold::check_same(&self.store, &before, &after, offsets, self.stop).await?;
        }
        Ok(())
    }

    /// What the commit that exchanges these files carries; `None` if they leave a hole, so that more must be rebuilt.
    pub(super) async fn check_all(
        &self,
        seen: &View,
        removed: &BTreeSet<String>,
        added: &[DataFile],
    ) -> Result<Option<Option<Checked>>, Stop> {
        let image = self.broker.metadata.image();
        let Some(cold) = image.cold.get(&self.topic.id).filter(|_| self.ends.is_some()) else {
            return Ok(Some(None));
        };
        let files: Vec<DataFile> = seen
            .cold_files
            .iter()
            .filter(|file| !removed.contains(&file.path))
            .chain(added)
            .cloned()
            .collect();
        let ends = checks::rows_end(&self.store, &seen.table, cold, &files).await?;
        Ok(ends.map(|rows_end| Some(Checked { rows_end, ..Checked::default() })))
    }
}
