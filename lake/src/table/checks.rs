//! Reads a cold table's new files back before they are committed.
//!
//! Invariant: the proof comes before the commit, so no proof races a merge or an election.

use crate::table::files::{data_files, index_of};
use metadata::{ColdTopic, LakeTable};
use std::collections::BTreeSet;
use std::ops::Range;
use tiering::LakeError::{self, Conflict};
use tiering::cold::{self, Compared, Files, Index, Piece, ReadLog};
use tiering::iceberg::manifest::DataFile;
use tiering::layout::ArrangedName;
use tiering::pool::StopFlag;
use tiering::store::Store;

/// Files that no table has yet.
pub(crate) struct Fresh<'a> {
    store: &'a Store,
    index: Index,
    /// Not the consumers' cache, because all must come from the store.
    files: Files,
}

impl<'a> Fresh<'a> {
    pub fn new(store: &'a Store, files: &[DataFile]) -> Fresh<'a> {
        Fresh { store, index: Index::of(store, files, None, None), files: Files::default() }
    }

    pub async fn pieces(&self, partition: i32) -> Result<Vec<Piece>, LakeError> {
        self.index.pieces(self.store, &self.files, partition, &|_| true).await
    }

    /// Compares a partition's rows with the log's `offsets`. Returns the leader epochs of these, for the commit.
    pub async fn prove(
        &self,
        partition: i32,
        offsets: Range<i64>,
        read: ReadLog<'_>,
        stop: &StopFlag,
    ) -> Result<Vec<(i32, i64)>, LakeError> {
        let (pieces, log) = (self.pieces(partition).await?, Compared { offsets, read, has_lost: false });
        cold::prove(self.store, &self.files, &pieces, log, stop)
            .await
            .map_err(|e| LakeError::at("reading its new files back", e))
    }
}

/// Checks the files that are to replace those with the URIs `removed`. Arranged ones do not count, because no consumer reads them.
pub(crate) async fn replacement(
    store: &Store,
    table: &LakeTable,
    removed: &BTreeSet<String>,
    added: &[DataFile],
    stop: &StopFlag,
) -> Result<(), LakeError> {
    let mut before = data_files(store, table).await?;
    before.retain(|file| removed.contains(&file.path));
    if before.len() < removed.iter().filter(|uri| ArrangedName::parse(uri).is_none()).count() {
        return Err(Conflict("the files to replace are no longer in the table".into()));
    }
    let added = Vec::from_iter(added.iter().filter(|file| !file.is_arranged()).cloned());
    cold::check_replacement(store, &before, &added, stop).await
}

/// Checks the files of `after` that differ from those of `before`, position by position.
pub(crate) async fn successors(
    store: &Store,
    before: &[DataFile],
    after: &[DataFile],
) -> Result<(), LakeError> {
    let (before, after): (Vec<_>, Vec<_>) = before
        .iter()
        .cloned()
        .zip(after.iter().cloned())
        .filter(|(a, b)| a.path != b.path && !a.is_arranged())
        .unzip();
    cold::check_replacement(store, &before, &after, &StopFlag::default()).await
}

/// Where each partition's last file would end if the table had these files; `None` if they leave a hole in its proven offsets.
pub(crate) async fn rows_end(
    store: &Store,
    table: &LakeTable,
    cold: &ColdTopic,
    files: &[DataFile],
) -> Result<Option<Vec<(i32, i64)>>, LakeError> {
    let (index, open, mut ends) = (index_of(store, table, files, None), Files::default(), Vec::new());
    for (partition, p) in (0..).zip(&cold.partitions) {
        let Some(before) = table.rows_end.get(&partition) else { continue };
        let from = p.proven_from.max(p.blank_to).max(p.expired_to);
        let mut end = None;
        for piece in index
            .pieces(store, &open, partition, &|_| true)
            .await?
            .iter()
            .filter(|piece| piece.span.end > from)
        {
            let due = table.repair.past_gaps(partition, end.unwrap_or(from));
            if piece.span.base > due || Some(piece.span.base) < end {
                return Ok(None);
            }
            end = Some(piece.span.end);
        }
        ends.push((partition, end.unwrap_or(from.min(*before))));
    }
    Ok(Some(ends))
}
