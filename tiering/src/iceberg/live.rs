//! The metadata of a live table: one snapshot without history, made of a committed version and live files.
//!
//! Invariants:
//! - The snapshot is dated in the past, because DuckDB reads a table as of the moment at which its query began.
//! - There is no snapshot log and the operation is `overwrite`, so that engines take it neither for an older state nor for new
//!   rows. Not all of them say so: the manual lists what each does.
//! - Without live files nothing needs to be stored.
//!
//! Pure; called by the loads of the crate `lake`.

use super::commit::{Base, Object, sync_of};
use super::manifest::{self, DataFile, Entry, ManifestFile};
use super::metadata::{MAIN, OFFSETS, STARTS, Snapshot, SnapshotRef, TableMetadata, offsets_text};
use crate::layout;
use bytes::Bytes;
use std::collections::BTreeMap;

/// How far the snapshot lies in the past, at least. This covers a client's slow clock and a transaction that began earlier.
const PAST_MS: i64 = 3_600_000;

/// What a live table adds to its committed version.
#[derive(Clone, Debug, Default)]
pub struct Addition {
    /// The committed table's place below the lake's root, and its name in the catalog.
    pub location: String,
    pub committed_name: String,
    /// Random, in every name.
    pub uuid: String,
    /// Random and positive.
    pub snapshot_id: i64,
    pub now_ms: i64,
    pub files: Vec<DataFile>,
    /// The next offset of each partition.
    pub offsets: BTreeMap<i32, i64>,
}

/// One state of a live table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    /// The URI of a metadata file with the same rows.
    pub location: String,
    pub metadata: Bytes,
    /// To be stored, in any order, before the metadata is given out.
    pub objects: Vec<Object>,
}

/// Drops all of a table's history, and the schemas that only the history needs.
pub fn without_history(table: &mut TableMetadata) {
    let (schema, snapshot) = (table.current_schema_id, table.current_snapshot_id);
    table.schemas.retain(|s| s["schema-id"] == schema);
    table.snapshots.retain(|s| Some(s.snapshot_id) == snapshot);
    (table.snapshot_log, table.metadata_log) = (Vec::new(), Vec::new());
}

/// Builds a state on `base`, which has no history.
pub fn state(base: &Base, a: &Addition) -> Result<State, serde_json::Error> {
    let mut table = base.table.clone();
    let uri =
        |path: &str| format!("{}{}", base.table.location, path.strip_prefix(&a.location).unwrap_or(path));
    let total = |what: &str, more: i64| {
        let key = format!("total-{what}");
        let all = base.table.total(&key) + more;
        (key, all.to_string())
    };
    let mut summary = BTreeMap::from([
        ("operation".into(), "overwrite".into()),
        (OFFSETS.into(), offsets_text(&a.offsets)),
        total("data-files", a.files.len() as i64),
        total("records", a.files.iter().map(|f| f.rows).sum()),
        total("files-size", a.files.iter().map(|f| f.bytes).sum()),
    ]);
    summary.extend(table.properties.get(STARTS).map(|starts| (STARTS.into(), starts.clone())));
    let comment =
        format!("A live table has no history. For time travel and streams, use {}.", a.committed_name);
    table.properties.extend([(OFFSETS.into(), offsets_text(&a.offsets)), ("comment".into(), comment)]);
    table.last_updated_ms = table.last_updated_ms.min(a.now_ms.saturating_sub(PAST_MS)).max(0);
    let mut objects = Vec::new();
    let committed = base.table.current().map(|s| (s.snapshot_id, s.manifest_list.clone()));
    let is_committed = a.files.is_empty() && base.table.offsets().as_ref() == Some(&a.offsets);
    let (snapshot_id, manifest_list) = match committed.filter(|_| is_committed) {
        Some(committed) => committed,
        None => {
            table.last_sequence_number += 1;
            objects = manifests(base, a, &uri);
            (a.snapshot_id, objects.last().map(|list| uri(&list.path)).unwrap_or_default())
        }
    };
    table.snapshots = vec![Snapshot {
        snapshot_id,
        parent_snapshot_id: None,
        sequence_number: table.last_sequence_number,
        timestamp_ms: table.last_updated_ms,
        manifest_list,
        summary,
        schema_id: table.current_schema_id,
    }];
    table.current_snapshot_id = Some(snapshot_id);
    table.refs = [(MAIN.into(), SnapshotRef { snapshot_id, kind: "branch".into() })].into();
    let metadata = Bytes::from(serde_json::to_vec(&table)?);
    if let Some(location) = base.at.clone().filter(|_| objects.is_empty()) {
        return Ok(State { location, metadata, objects });
    }
    // Spark's executors read the file.
    let path = layout::live_object(&a.location, &a.uuid, ".metadata.json");
    let location = uri(&path);
    objects.push(Object { path, bytes: metadata.clone() });
    Ok(State { location, metadata, objects })
}

/// The manifest of the live files, if there are any, and then the manifest list.
fn manifests(base: &Base, a: &Addition, uri: &impl Fn(&str) -> String) -> Vec<Object> {
    let (sequence, mut objects, mut list) = (base.table.next_sequence(), Vec::new(), Vec::new());
    let entries: Vec<Entry> = a.files.iter().map(|file| Entry::added(file, a.snapshot_id)).collect();
    if let Some(schema) = base.table.current_schema().filter(|_| !entries.is_empty()) {
        let path = layout::live_object(&a.location, &a.uuid, "-m0.avro");
        let bytes = manifest::write(&entries, schema, sync_of(&a.uuid, 0));
        list.push(ManifestFile::of(uri(&path), bytes.len(), &entries, a.snapshot_id, sequence));
        objects.push(Object { path, bytes: bytes.into() });
    }
    list.extend(base.manifests.iter().cloned());
    let says = [(OFFSETS.to_string(), offsets_text(&a.offsets))].into();
    let bytes = manifest::write_list(&list, a.snapshot_id, None, sequence, sync_of(&a.uuid, 1), &says);
    objects
        .push(Object { path: layout::live_object(&a.location, &a.uuid, "-list.avro"), bytes: bytes.into() });
    objects
}
