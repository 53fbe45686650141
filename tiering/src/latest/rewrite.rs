//! Merges changed rows into the files of a state table, by copy-on-write.
//!
//! A state table has the newest row of each key, sorted by the keys' *ranks*, and each file has one range of these. `saved` is
//! what the table keeps between runs: its files (`parts`), its columns, and the position of the last truncate (`memory.floor`).
//! `shaping` decodes values into columns, and adds the columns that they need; its `save` copies the current ones into
//! `saved`. A rank is a key's length, its first bytes and a hash of the rest. `TouchedRows` has the new row of each
//! changed key by rank, or `None` if the key has no row now.
//!
//! All files must have the same columns, but any row may bring a new one. A *pass* over the files in which that happens is
//! void, and the next one writes all files.

use super::feed::ChangeSource;
use super::files::{self, BATCH_ROWS, ReadColumns, StateFileWriter};
use super::fold::TouchedRows;
use super::run::{StateBeforeRun, rank_bounds};
use super::shaping::StateShaper;
use super::{KeyRank, StateCheckpoint, StateFile, StateRow, rank};
use crate::columns::Columns;
use crate::iceberg::manifest::{DataFile, NO_DAY};
use crate::iceberg::stats;
use crate::{LakeError, layout};
use std::ops::Range;

/// The most bytes of rows in a file before compression, because one change writes a whole file.
const FILE_BYTES: usize = 64 << 20;
const BATCH_BYTES: usize = 4 << 20;
/// How often all files are written again because their rows have changed the columns.
const PASSES_MAX: usize = 8;

pub(super) struct RewrittenTable {
    pub saved: StateCheckpoint,
    pub columns: Columns,
    pub added: Vec<DataFile>,
}

/// Which files a pass writes again.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PassScope {
    TouchedFiles,
    AllFiles,
}

/// Stores the files that `rows` change. `saved` is the state after the changes, and is returned with the new files and columns.
pub(super) async fn rewrite_files(
    source: &ChangeSource<'_>,
    before: &StateBeforeRun<'_>,
    shaping: StateShaper,
    saved: StateCheckpoint,
    rows: &TouchedRows,
) -> Result<RewrittenTable, LakeError> {
    let was_truncated = saved.memory.floor != before.saved.memory.floor;
    let mut scope = if was_truncated || !shaping.has_columns_of(&before.saved) {
        PassScope::AllFiles
    } else {
        PassScope::TouchedFiles
    };

    let mut rewriter = Rewriter { source, before, shaping, saved, files_stored: 0, pass: Pass::default() };
    for _ in 0..PASSES_MAX {
        rewriter.run_pass(rows, scope).await?;
        if !rewriter.pass.is_void {
            let Rewriter { mut saved, shaping, pass, .. } = rewriter;
            saved.parts = pass.files;
            // All files have these columns now, so none stays marked as one that older files lack.
            let columns = shaping.shown().settled(&saved.shown);
            return Ok(RewrittenTable { saved, columns, added: pass.added });
        }
        scope = PassScope::AllFiles;
    }
    Err(LakeError::Retry("its rows have changed its columns in each attempt".into()))
}

struct OpenFile {
    writer: StateFileWriter,
    file: StateFile,
}

/// One attempt to write the files.
#[derive(Default)]
struct Pass {
    /// The files of the next version so far, both kept and new ones.
    files: Vec<StateFile>,
    added: Vec<DataFile>,
    /// The columns have changed, so the other rows are only decoded, to find what else they need.
    is_void: bool,
    open: Option<OpenFile>,
    /// Where the range of the next file begins, if not at its first row.
    next_range_start: Option<KeyRank>,
    /// A file ends once its rows have more bytes than this.
    target_file_bytes: usize,
    batch: Vec<StateRow>,
    batch_bytes: usize,
}

struct Rewriter<'a> {
    source: &'a ChangeSource<'a>,
    before: &'a StateBeforeRun<'a>,
    shaping: StateShaper,
    saved: StateCheckpoint,
    /// Counts over all passes, so that no name is used twice.
    files_stored: usize,
    pass: Pass,
}

impl Rewriter<'_> {
    async fn run_pass(&mut self, rows: &TouchedRows, scope: PassScope) -> Result<(), LakeError> {
        self.pass = Pass::default();
        self.shaping.save(&mut self.saved);

        // A table without files counts as one empty file for all keys.
        let old_files = &self.before.saved.parts;
        let file_count = old_files.len().max(1);
        let must_rewrite = |number: usize| {
            scope == PassScope::AllFiles
                || rows.range::<KeyRank, _>(rank_bounds(old_files, number..number + 1)).next().is_some()
        };

        let mut number = 0;
        while number < file_count {
            if must_rewrite(number) {
                // Neighbours are written together, so that their files get about the same size.
                let end = (number..file_count).find(|next| !must_rewrite(*next)).unwrap_or(file_count);
                self.merge_into_files(number..end, rows).await?;
                number = end;
            } else {
                if let Some(untouched) = old_files.get(number) {
                    self.pass.files.push(untouched.clone());
                }
                number += 1;
            }
        }

        self.shaping.save(&mut self.saved);
        Ok(())
    }

    /// Replaces the files with these numbers by a merge of their rows with the changes in their range of keys.
    async fn merge_into_files(&mut self, numbers: Range<usize>, rows: &TouchedRows) -> Result<(), LakeError> {
        let all_files = &self.before.saved.parts;
        let old_files = all_files.get(numbers.clone()).unwrap_or_default();
        let mut changes = rows.range::<KeyRank, _>(rank_bounds(all_files, numbers.clone())).peekable();

        let changed_bytes: usize =
            changes.clone().filter_map(|(_, row)| row.as_ref()).map(StateRow::bytes).sum();
        let total_bytes = changed_bytes + old_files.iter().map(|file| file.bytes).sum::<usize>();
        let new_file_count = total_bytes / FILE_BYTES + 1;
        self.pass.target_file_bytes = total_bytes / new_file_count;

        // The table's first file also has the keys below its range, so its range begins anew at its first row.
        self.pass.next_range_start =
            if numbers.start == 0 { None } else { old_files.first().map(|file| file.first.clone()) };

        for file in old_files {
            let path = file.path(self.before.location);
            // The typed columns are not read, because `flush` decodes them again from each row's value.
            for batch in files::open(self.source.store, &path, ReadColumns::Fixed).await? {
                for old_row in files::rows(&batch.map_err(LakeError::damaged)?, |_| true)? {
                    let old_rank = rank(&old_row.key);
                    let mut unchanged = Some(old_row);

                    while let Some((rank, changed)) = changes.next_if(|(rank, _)| **rank <= old_rank) {
                        if *rank == old_rank {
                            unchanged = None;
                        }
                        self.push(changed.clone());
                        if self.is_batch_full() {
                            self.flush().await?;
                        }
                    }

                    self.push(unchanged);
                    if self.is_batch_full() {
                        self.flush().await?;
                    }
                }
            }
        }

        for (_, changed) in changes {
            self.push(changed.clone());
            if self.is_batch_full() {
                self.flush().await?;
            }
        }
        self.flush().await?;
        self.store_file().await
    }

    /// Adds a row to the batch, unless it was deleted or truncated. The caller flushes, because a future for each row would
    /// cost more than the row.
    fn push(&mut self, row: Option<StateRow>) {
        if let Some(row) = row
            && self.saved.memory.floor.is_none_or(|floor| row.position >= floor)
        {
            self.pass.batch_bytes += row.bytes();
            self.pass.batch.push(row);
        }
    }

    fn is_batch_full(&self) -> bool {
        self.pass.batch.len() == BATCH_ROWS || self.pass.batch_bytes >= BATCH_BYTES
    }

    /// Decodes the batch, and writes it unless the pass is void.
    async fn flush(&mut self) -> Result<(), LakeError> {
        let rows = std::mem::replace(&mut self.pass.batch, Vec::with_capacity(BATCH_ROWS));
        let bytes = std::mem::take(&mut self.pass.batch_bytes);
        if self.source.stop.is_set() {
            return Err(LakeError::Stopped);
        }
        let Some(first_row) = rows.first() else { return Ok(()) };

        let typed = self.shaping.typed(&rows).await?;
        if !self.shaping.has_columns_of(&self.saved) {
            // Before its first file a new table has nothing to write again.
            let has_files = !self.before.saved.parts.is_empty()
                || self.pass.open.is_some()
                || !self.pass.added.is_empty();
            self.pass.is_void |= has_files;
            self.shaping.save(&mut self.saved);
        }
        if self.pass.is_void {
            return Ok(());
        }

        let mut open = match self.pass.open.take() {
            Some(open) => open,
            None => self.begin_file(first_row)?,
        };
        open.writer.write(&rows, typed).map_err(LakeError::damaged)?;
        open.file.bytes += bytes;

        let is_full = open.file.bytes > self.pass.target_file_bytes;
        self.pass.open = Some(open);
        if is_full {
            self.store_file().await?;
        }
        Ok(())
    }

    fn begin_file(&mut self, first_row: &StateRow) -> Result<OpenFile, LakeError> {
        let first = self.pass.next_range_start.take().unwrap_or_else(|| rank(&first_row.key));
        let name = layout::latest_name(&self.before.uuid, self.files_stored);
        let writer = StateFileWriter::new(self.shaping.shown()).map_err(LakeError::damaged)?;
        Ok(OpenFile { writer, file: StateFile { first, name, bytes: 0 } })
    }

    /// Ends and stores the open file. That of a void pass is dropped.
    async fn store_file(&mut self) -> Result<(), LakeError> {
        let Some(OpenFile { writer, file }) = self.pass.open.take() else { return Ok(()) };
        if self.pass.is_void {
            return Ok(());
        }
        let (pieces, footer) = writer.finish().map_err(LakeError::damaged)?;
        let bytes = pieces.iter().map(|piece| piece.len() as i64).sum();

        let store = self.source.store;
        let path = file.path(self.before.location);
        // A path that is noted here is not removed as an orphan before its commit.
        self.before.attempts.lock().push(path.clone());
        self.files_stored += 1;
        store.put(&path, pieces).await.map_err(|e| LakeError::at(format_args!("storing {path}"), e))?;

        // `NO_DAY`, because a state table is not partitioned.
        self.pass.added.push(stats::data_file(store.uri(&path), NO_DAY, bytes, &footer));
        self.pass.files.push(file);
        Ok(())
    }
}
