//! Restores the order of offsets in a day of an arranged table, for the jobs that read rows by offset.
//!
//! *Ordered* files are sorted by Kafka partition and offset. *Arranged* ones follow the user's partitions and sort order, and the
//! table `<table>_log` (`files.log`) may have ordered *copies* of their rows.

use crate::table::job::{FileReplacement, TableJob};
use crate::table::names::random;
use crate::table::{checks, columns};
use metadata::{Checked, LakeTable};
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::arrange::plan::FilesByLayout;
use tiering::arrange::{self, RewriteContext, RewriteSizes};
use tiering::columns::Columns;
use tiering::layout;

impl TableJob<'_> {
    /// The context in which `tiering::arrange` writes files for the table at `location`.
    pub(crate) fn work<'a>(&'a self, location: &'a str, columns: &'a Columns) -> RewriteContext<'a> {
        RewriteContext {
            store: &self.store,
            spill: &self.broker.config.data_dir,
            topic: self.topic,
            location,
            columns,
            random: random(self.broker),
            sizes: RewriteSizes::default(),
            attempts: &self.attempts,
            stop: self.stop,
        }
    }

    /// The folder of the table's `<table>_log`.
    pub(crate) fn log_location(&self, table: &LakeTable) -> String {
        layout::log_table(&table.location, &self.topic.to_string())
    }

    /// Replaces a day's arranged files, and their copies, with ordered files.
    pub(crate) async fn restore_order(
        &self,
        table: &LakeTable,
        files: &FilesByLayout,
        day: i32,
    ) -> Result<(), LakeError> {
        let columns = columns::of_table(table);
        let arranged = files.arranged_on(day);
        let add = arrange::restore_order(self.work(&table.location, &columns), &arranged).await?;

        let (copies, mut files_after): (Vec<_>, Vec<_>) =
            files.log.iter().cloned().partition(|file| file.day == day);
        files_after.extend(files.ordered.iter().chain(&add).cloned());

        let cold = self.broker.metadata.image().cold.get(&self.topic).cloned();
        // Consumers of a cold topic get old records from the copies, so the new files must cover the same offsets.
        if let Some(cold) = &cold
            && !copies.is_empty()
        {
            let files_before = [&files.ordered[..], &files.log].concat();
            // Where each partition's last file ends, or `None` if the files leave a hole.
            let old_ends = checks::rows_end(&self.store, table, cold, &files_before).await?;
            let new_ends = checks::rows_end(&self.store, table, cold, &files_after).await?;

            // Offsets that are missing at a partition's end would be a hole before its next file.
            let loses_offsets = match (old_ends, new_ends) {
                (None, _) => false,
                (Some(_), None) => true,
                (Some(old_ends), Some(new_ends)) => {
                    new_ends.iter().zip(&old_ends).any(|(new, old)| new < old)
                }
            };
            if loses_offsets {
                return Err(Damaged(
                    format!("the arranged files of {} do not cover all of its offsets", layout::Day(day))
                        .into(),
                ));
            }
        }

        let remove = arranged.into_iter().chain(copies).map(|file| file.path).collect();
        // A commit to a cold table must say that its files were checked.
        let checked = cold.map(|_| Checked::default());
        if !self.commit_checked(FileReplacement::of(add, remove), checked).await? {
            return Err(Conflict("other commits were faster each time".into()));
        }
        Ok(())
    }
}
