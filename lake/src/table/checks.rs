//! Reads a cold table's new files back before they are committed.
//!
//! A table is *cold* if consumers get old records from it, so its files may become their only copy. A *proof* compares files with
//! the log, row by row. Consumers read the *ordered* files, which are sorted by Kafka partition and offset, and not the
//! *arranged* ones, which follow the user's partitions and sort order.
//!
//! Invariant: the proof comes before the commit, so no proof races a merge or an election.

use crate::table::files::{self, index_of};
use metadata::{ColdTopic, LakeTable};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tiering::LakeError::{self, Conflict};
use tiering::cold::{self, ColdFileCache, ColdIndex, ComparedLog, FilePiece, ReadLog};
use tiering::iceberg::manifest::{DataFile, EntryStatus};
use tiering::layout::ArrangedFileName;
use tiering::pool::StopFlag;
use tiering::read;
use tiering::store::Store;
use tiering::write::rows::EpochStart;

/// Files that no table has yet.
pub(crate) struct UncommittedFiles<'a> {
    store: &'a Store,
    index: ColdIndex,
    /// A cache apart from the consumers', because the proof must read everything from the store.
    files: ColdFileCache,
}

impl<'a> UncommittedFiles<'a> {
    pub fn new(store: &'a Store, files: &[DataFile]) -> UncommittedFiles<'a> {
        UncommittedFiles {
            store,
            // No id of `value_rest`, the column that marks files without values.
            index: ColdIndex::of(store, files, None),
            files: ColdFileCache::default(),
        }
    }

    /// The parts of all files that have a partition's rows, in the order of their offsets.
    pub async fn pieces(&self, partition: i32) -> Result<Vec<FilePiece>, LakeError> {
        self.index.pieces(self.store, &self.files, partition, &|_| true).await
    }

    /// Compares a partition's rows with the log's `offsets`. Returns the leader epochs of these, for the commit.
    pub async fn prove(
        &self,
        partition: i32,
        offsets: Range<i64>,
        read: ReadLog<'_>,
        stop: &StopFlag,
    ) -> Result<Vec<EpochStart>, LakeError> {
        let pieces = self.pieces(partition).await?;
        // `has_lost` would excuse rows whose records the log has lost in an unclean election.
        let log = ComparedLog { offsets, read, has_lost: false };
        cold::prove(self.store, &self.files, &pieces, log, stop)
            .await
            .map_err(|e| LakeError::at("reading its new files back", e))
    }
}

/// Checks that `added` have the rows, and cover the offsets, of the files with the URIs `removed`. Arranged ones do not
/// count, because no consumer reads them.
pub(crate) async fn replacement(
    store: &Store,
    table: &LakeTable,
    removed: &BTreeSet<String>,
    added: &[DataFile],
    stop: &StopFlag,
) -> Result<cold::Coverage, LakeError> {
    let mut ordered = removed.clone();
    ordered.retain(|uri| ArrangedFileName::parse(uri).is_none());

    let manifests = files::manifests(store, table).await?;
    let mut found = BTreeMap::new();
    if read::find_files(store, &manifests, &ordered, &mut found).await? > 0 {
        return Err(Conflict("the files to replace are no longer in the table".into()));
    }

    let live = found.into_values().flatten().filter(|entry| entry.status != EntryStatus::Deleted);
    let before = Vec::from_iter(live.map(|entry| entry.file).filter(|file| ordered.contains(&file.path)));
    let added = Vec::from_iter(added.iter().filter(|file| !file.is_arranged()).cloned());
    cold::check_replacement(store, &before, &added, stop).await
}

/// Checks that rewritten files have the rows of their originals. `after` has each file of `before`, or its replacement,
/// at the same position.
pub(crate) async fn successors(
    store: &Store,
    before: &[DataFile],
    after: &[DataFile],
) -> Result<(), LakeError> {
    let mut replaced = Vec::new();
    let mut replacements = Vec::new();
    for (old, new) in before.iter().zip(after) {
        if old.path != new.path && !old.is_arranged() {
            replaced.push(old.clone());
            replacements.push(new.clone());
        }
    }

    cold::check_replacement(store, &replaced, &replacements, &StopFlag::default()).await.map(drop)
}

/// Where each partition's last file would end if the table had these files; `None` if they overlap or leave a hole in
/// its proven offsets.
pub(crate) async fn rows_end(
    store: &Store,
    table: &LakeTable,
    cold: &ColdTopic,
    files: &[DataFile],
) -> Result<Option<Vec<(i32, i64)>>, LakeError> {
    let index = index_of(store, table, files);
    let open_files = ColdFileCache::default();

    let mut ends = Vec::new();
    for (partition, state) in (0..).zip(&cold.partitions) {
        // `table.rows_end` has where each partition's last file ends now.
        let Some(before) = table.rows_end.get(&partition) else { continue };
        // Below this offset holes are allowed: the offsets are not proven, never had rows, or their rows have expired.
        let from = state.proven_from.max(state.blank_to).max(state.expired_to);
        let pieces = index.pieces(store, &open_files, partition, &|_| true).await?;

        let mut end = None;
        for piece in pieces.iter().filter(|piece| piece.span.end > from) {
            // Offsets that a repair has given up count as no hole.
            let next_offset = table.repair.past_gaps(partition, end.unwrap_or(from));
            let leaves_hole = piece.span.base > next_offset;
            let overlaps = end.is_some_and(|end| piece.span.base < end);
            if leaves_hole || overlaps {
                return Ok(None);
            }
            end = Some(piece.span.end);
        }
        ends.push((partition, end.unwrap_or(from.min(*before))));
    }
    Ok(Some(ends))
}
