//! The metadata of a live table: one snapshot without history, made of a committed version and live files.
//!
//! *Live files* hold the records that are not committed yet, so that a query of the live table sees them, too. `OFFSETS` has the
//! next offset of each Kafka partition, and `STARTS` the first one of those that have lost rows to retention.
//!
//! Invariants:
//! - The snapshot is dated in the past, because DuckDB reads a table as of the moment at which its query began.
//! - There is no snapshot log and the operation is `overwrite`, so that engines take it neither for an older state nor for new
//!   rows. Not all of them say so: the manual lists what each does.
//! - Without live files nothing needs to be stored.
//!
//! Pure; called by the loads of the crate `lake`.

use super::commit::{CommitBase, MetadataObject, sync_marker};
use super::manifest::{self, DataFile, ManifestEntry, ManifestFile};
use super::metadata::{MAIN, OFFSETS, STARTS, Snapshot, SnapshotRef, TableMetadata, offsets_text};
use crate::layout;
use bytes::Bytes;
use std::collections::BTreeMap;

/// How far the snapshot lies in the past, at least. This covers a client's slow clock and a transaction that began earlier.
const PAST_MS: i64 = 3_600_000;

/// What a live table adds to its committed version.
#[derive(Clone, Debug, Default)]
pub struct LiveAddition {
    /// The committed table's place below the lake's root.
    pub location: String,
    /// The committed table's name in the catalog.
    pub committed_name: String,
    /// A random UUID that goes into the name of every object.
    pub uuid: String,
    /// The id for a new snapshot, random and positive.
    pub snapshot_id: i64,
    pub now_ms: i64,
    pub files: Vec<DataFile>,
    /// The next offset of each partition.
    pub offsets: BTreeMap<i32, i64>,
}

/// One state of a live table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveTableState {
    /// The URI of a metadata file with the same rows.
    pub location: String,
    pub metadata: Bytes,
    /// The objects to store, in any order, before the metadata is given out.
    pub objects: Vec<MetadataObject>,
}

/// Drops all of a table's history, and the schemas that only the history needs.
pub fn drop_history(table: &mut TableMetadata) {
    table.schemas.retain(|schema| schema["schema-id"] == table.current_schema_id);
    table.snapshots.retain(|snapshot| Some(snapshot.snapshot_id) == table.current_snapshot_id);
    table.snapshot_log = Vec::new();
    table.metadata_log = Vec::new();
}

/// Builds the state of a live table from its committed version `base`, which has no history.
pub fn state(base: &CommitBase, addition: &LiveAddition) -> Result<LiveTableState, serde_json::Error> {
    let mut table = base.table.clone();
    let comment =
        format!("A live table has no history. For time travel and streams, use {}.", addition.committed_name);
    table.properties.insert("comment".into(), comment);
    table.properties.insert(OFFSETS.into(), offsets_text(&addition.offsets));
    // DuckDB reads a table as of the moment at which its query began, so the snapshot must be older.
    table.last_updated_ms = table.last_updated_ms.min(addition.now_ms.saturating_sub(PAST_MS)).max(0);

    let mut objects = Vec::new();
    let adds_nothing = addition.files.is_empty() && base.table.offsets().as_ref() == Some(&addition.offsets);
    let (snapshot_id, manifest_list) = match base.table.current_snapshot() {
        Some(committed) if adds_nothing => (committed.snapshot_id, committed.manifest_list.clone()),
        _ => {
            table.last_sequence_number += 1;
            (addition.snapshot_id, add_manifests(base, addition, &mut objects)?)
        }
    };

    table.snapshots = vec![Snapshot {
        snapshot_id,
        parent_snapshot_id: None,
        sequence_number: table.last_sequence_number,
        timestamp_ms: table.last_updated_ms,
        manifest_list,
        summary: summary(&base.table, addition),
        schema_id: table.current_schema_id,
    }];
    table.current_snapshot_id = Some(snapshot_id);
    table.refs = [(MAIN.into(), SnapshotRef { snapshot_id, kind: "branch".into() })].into();

    let metadata = Bytes::from(serde_json::to_vec(&table)?);
    if objects.is_empty()
        && let Some(location) = base.metadata_uri.clone()
    {
        return Ok(LiveTableState { location, metadata, objects });
    }

    // The metadata is also stored, because Spark's executors read the file.
    let path = layout::live_object(&addition.location, &addition.uuid, ".metadata.json");
    let location = object_uri(base, addition, &path);
    objects.push(MetadataObject { path, bytes: metadata.clone() });
    Ok(LiveTableState { location, metadata, objects })
}

fn object_uri(base: &CommitBase, addition: &LiveAddition, path: &str) -> String {
    let within_table = path.strip_prefix(&addition.location).unwrap_or(path);
    format!("{}{within_table}", base.table.location)
}

/// The summary of the live snapshot, whose totals count the committed files and the live ones.
fn summary(committed: &TableMetadata, addition: &LiveAddition) -> BTreeMap<String, String> {
    let mut summary = BTreeMap::from([
        ("operation".into(), "overwrite".into()),
        (OFFSETS.into(), offsets_text(&addition.offsets)),
    ]);
    if let Some(starts) = committed.properties.get(STARTS) {
        summary.insert(STARTS.into(), starts.clone());
    }

    for (key, live_count) in [
        ("total-data-files", addition.files.len() as i64),
        ("total-records", addition.files.iter().map(|file| file.rows).sum()),
        ("total-files-size", addition.files.iter().map(|file| file.bytes).sum()),
    ] {
        summary.insert(key.into(), (committed.total(key) + live_count).to_string());
    }
    summary
}

/// Adds the manifest of the live files, if there are any, and the manifest list to `objects`. Returns the list's URI.
fn add_manifests(
    base: &CommitBase,
    addition: &LiveAddition,
    objects: &mut Vec<MetadataObject>,
) -> Result<String, serde_json::Error> {
    let LiveAddition { location, uuid, .. } = addition;
    let snapshot_id = addition.snapshot_id;
    let sequence = base.table.next_sequence();

    let mut manifests = Vec::new();
    let entries: Vec<ManifestEntry> =
        addition.files.iter().map(|file| ManifestEntry::added(file, snapshot_id)).collect();
    if !entries.is_empty() {
        let schema = base.table.schema_for_manifests()?;
        let path = layout::live_object(location, uuid, "-m0.avro");
        let uri = object_uri(base, addition, &path);
        let bytes = manifest::write(&entries, schema, sync_marker(uuid, 0));
        manifests.push(ManifestFile::from_entries(uri, bytes.len(), &entries, snapshot_id, sequence));
        objects.push(MetadataObject { path, bytes: bytes.into() });
    }
    manifests.extend_from_slice(&base.manifests);

    let path = layout::live_object(location, uuid, "-list.avro");
    let uri = object_uri(base, addition, &path);
    let offsets = [(OFFSETS.to_string(), offsets_text(&addition.offsets))].into();
    // `None`: the snapshot has no parent. The 1 only makes the Avro sync marker differ from the manifest's.
    let bytes = manifest::write_list(&manifests, snapshot_id, None, sequence, sync_marker(uuid, 1), &offsets);
    objects.push(MetadataObject { path, bytes: bytes.into() });
    Ok(uri)
}
