//! Connects a table's record in the cluster's metadata to its Iceberg metadata in the store.
//!
//! The record's `metadata` is the path of the current metadata file, and empty before the first commit. The record also names the
//! tables beside the topic's own: the *dead letters* (bad records), `<table>_log` (copies of rows in the order of offsets), the
//! *state table* (the newest row of each key), and the hidden table in which a *rebuild* collects its new files.

use metadata::{DeadLetters, Image, LakeLatest, LakeRebuild, LakeTable, Outcome, Refusal};
use protocol::ids::TopicId;
use raft::MetadataError;
use tiering::LakeError::{self, Conflict, Damaged, Refused, Retry};
use tiering::Reason;
use tiering::iceberg::ledger::{self, LayoutLedger};
use tiering::iceberg::manifest::{DataFile, ManifestFile};
use tiering::iceberg::metadata::TableMetadata;
use tiering::read::{self, fetch};
use tiering::store::Store;

/// Dead letters, or `<table>_log`, as a table of their own.
pub fn as_table(record: &DeadLetters) -> LakeTable {
    LakeTable { location: record.location.clone(), metadata: record.metadata.clone(), ..LakeTable::default() }
}

/// Reads the Iceberg metadata file that the table's record names. Fails with `Refused` if the lake was moved.
pub async fn metadata(store: &Store, record: &LakeTable) -> Result<TableMetadata, LakeError> {
    let at = store.uri(&record.metadata);
    let bytes = fetch(store, &at).await?;
    let table: TableMetadata = serde_json::from_slice(&bytes).map_err(|e| Damaged(Reason::of(e).at(&at)))?;

    let root = table.location.strip_suffix(&record.location).and_then(|root| root.strip_suffix('/'));
    // Only a store that is opened read-only, as for a trial restore, may stand in for a lake at another place.
    // From then on it reads the URIs below `root` from its own paths.
    if table.location != store.uri(&record.location) && !root.is_some_and(|root| store.stand_in_for(root)) {
        return Err(Refused(format!(
            "{at} says that its table is at {}: the lake was moved. Put it back there, or set lake.url to that place",
            table.location
        ).into()));
    }
    Ok(table)
}

/// The manifests of the version that the record names.
pub async fn manifests(store: &Store, table: &LakeTable) -> Result<Vec<ManifestFile>, LakeError> {
    if table.metadata.is_empty() {
        return Ok(Vec::new());
    }
    match metadata(store, table).await?.current_snapshot() {
        Some(snapshot) => read::manifests(store, snapshot).await,
        None => Ok(Vec::new()),
    }
}

/// The data files of the version that the record names.
pub async fn files(store: &Store, table: &LakeTable) -> Result<Vec<DataFile>, LakeError> {
    read::files_in(store, &manifests(store, table).await?).await
}

/// The data files of a table's `<table>_log`.
pub async fn log_files(store: &Store, table: &LakeTable) -> Result<Vec<DataFile>, LakeError> {
    files(store, &table.log().map(as_table).unwrap_or_default()).await
}

/// A table's partition specs and sort orders, if it ever had its own.
pub fn ledger(table: &TableMetadata) -> Result<Option<LayoutLedger>, LakeError> {
    table.ledger().map_err(|e| {
        Damaged(Reason::of(e).at(format!("{}: the property {}", table.location, ledger::PROPERTY)))
    })
}

/// The result of a proposal to the cluster's metadata. A proposal whose outcome is unknown gives `Retry`.
/// `Conflict` means that another writer has changed the table, so the caller must read it again and start over.
pub(crate) fn accepted(answer: Result<Outcome, MetadataError>) -> Result<(), LakeError> {
    match answer {
        Ok(Outcome::Refused(e @ (Refusal::LakeVersion { .. } | Refusal::LakeConflict { .. }))) => {
            Err(Conflict(Reason::of(e)))
        }
        Ok(Outcome::Refused(e)) => Err(Refused(Reason::of(e))),
        Ok(_) => Ok(()),
        Err(e) => Err(Retry(Reason::of(e))),
    }
}

/// Offset ranges that a table lacks because the log lost them first, including the one that the next commit will record.
pub(crate) fn gaps(table: &LakeTable, partition: i32, log_start: i64) -> Vec<(i64, i64)> {
    let mut gaps = table.gaps.get(&partition).cloned().unwrap_or_default();
    let committed = table.offsets.get(&partition).copied().unwrap_or(0);
    if committed < log_start {
        gaps.push((committed, log_start));
    }
    gaps
}

/// Whether the topic's table was lost and has begun again at another location since `generation`, which counts such beginnings.
/// False if the topic has no table, or no `generation` is given.
pub fn is_past(image: &Image, topic: TopicId, generation: Option<u32>) -> bool {
    image.lake.get(&topic).zip(generation).is_some_and(|(record, generation)| record.generation != generation)
}

/// A topic's state table as a table of its own.
pub fn latest_as_table(latest: &LakeLatest) -> LakeTable {
    LakeTable { location: latest.location.clone(), metadata: latest.metadata.clone(), ..LakeTable::default() }
}

/// A rebuild as a table of its own.
pub fn rebuild_as_table(rebuild: &LakeRebuild) -> LakeTable {
    LakeTable {
        location: rebuild.location.clone(),
        metadata: rebuild.metadata.clone(),
        ..LakeTable::default()
    }
}

/// Whether the table has reached these offsets of these partitions.
pub fn has_offsets(image: &Image, topic: TopicId, mut ends: impl Iterator<Item = (i32, i64)>) -> bool {
    let committed = |partition: i32| image.lake.get(&topic)?.offsets.get(&partition).copied();
    ends.all(|(partition, end)| committed(partition) >= Some(end))
}
