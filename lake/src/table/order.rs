//! Restores the order of offsets in a day of an arranged table, for the jobs that read rows by offset.

use crate::table::job::{Change, TableJob};
use crate::table::names::random;
use crate::table::{checks, columns};
use metadata::{Checked, LakeTable};
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::arrange::plan::Files;
use tiering::arrange::{self, Sizes, Work};
use tiering::columns::Columns;
use tiering::layout;

impl TableJob<'_> {
    pub(crate) fn work<'a>(&'a self, location: &'a str, columns: &'a Columns) -> Work<'a> {
        Work {
            store: &self.store,
            spill: &self.broker.config.data_dir,
            topic: self.topic,
            location,
            columns,
            random: random(self.broker),
            sizes: Sizes::default(),
            attempts: &self.attempts,
            stop: self.stop,
        }
    }

    pub(crate) fn log_location(&self, table: &LakeTable) -> String {
        layout::log_table(&table.location, &self.topic.to_string())
    }

    /// Replaces a day's arranged files, and their copies, with ordered files.
    pub(crate) async fn restore_order(
        &self,
        table: &LakeTable,
        files: &Files,
        day: i32,
    ) -> Result<(), LakeError> {
        let (columns, arranged) = (columns::of_table(table), files.arranged_on(day));
        let add = arrange::restore_order(self.work(&table.location, &columns), &arranged).await?;
        let (copies, mut after): (Vec<_>, Vec<_>) =
            files.log.iter().cloned().partition(|file| file.day == day);
        after.extend(files.ordered.iter().chain(&add).cloned());
        let cold = self.broker.metadata.image().cold.get(&self.topic).cloned();
        if let Some(cold) = cold.as_ref().filter(|_| !copies.is_empty()) {
            let before = [&files.ordered[..], &files.log].concat();
            let before = checks::rows_end(&self.store, table, cold, &before).await?;
            let after = checks::rows_end(&self.store, table, cold, &after).await?;
            // Offsets that are missing at a partition's end would be a hole before its next file.
            let is_whole = |before: &[(i32, i64)]| {
                after.as_ref().is_some_and(|after| after.iter().zip(before).all(|(new, old)| new >= old))
            };
            if before.is_some_and(|before| !is_whole(&before)) {
                return Err(Damaged(format!(
                    "the arranged files of {} do not cover all of its offsets",
                    layout::Day(day)
                )));
            }
        }
        let remove = arranged.into_iter().chain(copies).map(|file| file.path).collect();
        let is_in = self.commit_checked(Change::of(add, remove), cold.map(|_| Checked::default())).await?;
        is_in.then_some(()).ok_or_else(|| Conflict("other commits were faster each time".into()))
    }
}
