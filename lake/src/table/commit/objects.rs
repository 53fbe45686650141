//! Loads and stores the Iceberg objects of a version: its manifests, manifest list and metadata file.

use crate::table::names::uuid_text;
use crate::table::record;
use lipno_broker::broker::Broker;
use metadata::LakeTable;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Damaged};
use tiering::iceberg::commit::{CommitBase, CommitInput, MetadataObject, PreparedCommit, append};
use tiering::iceberg::manifest::{self, EntryStatus, ManifestEntry};
use tiering::iceberg::metadata::TableMetadata;
use tiering::store::Store;
use tiering::usage::LakeJob;
use tiering::write::convert::AttemptedPaths;
use tiering::{Reason, crash_points, read};

/// Reads the version that the table's record in Raft names; a table without a commit begins empty.
pub(crate) async fn load(
    store: &Store,
    broker: &Broker,
    topic: TopicId,
    name: &str,
    record: &LakeTable,
) -> Result<CommitBase, LakeError> {
    let location = store.uri(&record.location);
    if record.metadata.is_empty() {
        let uuid = uuid_text(broker);
        let now_ms = broker.clock.now().wall_ms;
        let table = TableMetadata::new(&uuid, &location, now_ms, name, &topic.to_string());
        return Ok(CommitBase { table, metadata_uri: None, manifests: Vec::new() });
    }

    let table = record::metadata(store, record).await?;
    let manifests = match table.current_snapshot() {
        Some(snapshot) => read::manifests(store, snapshot).await?,
        None => Vec::new(),
    };
    Ok(CommitBase { table, metadata_uri: Some(store.uri(&record.metadata)), manifests })
}

/// Builds the next version's manifests, manifest list and metadata file in memory. It runs on a blocking thread,
/// because a table with many snapshots takes milliseconds and clients should not wait for that.
async fn build(base: Arc<CommitBase>, addition: Arc<CommitInput>) -> Result<PreparedCommit, LakeError> {
    let job = LakeJob::current();
    let built = tokio::task::spawn_blocking(move || job.during(|| append(&base, &addition))).await;
    built.map_err(LakeError::retry)?.map_err(LakeError::damaged)
}

/// Builds a version and stores its objects, each after those that it names. Returns its metadata file and its state.
pub(crate) async fn store_all(
    store: &Arc<Store>,
    attempts: &AttemptedPaths,
    base: Arc<CommitBase>,
    addition: CommitInput,
) -> Result<(MetadataObject, CommitBase), LakeError> {
    let addition = Arc::new(addition);
    let mut built = build(base.clone(), addition.clone()).await?;
    // It is time to cut the history. Build again with a root: one snapshot that adds all files which the table had at the cut.
    if let Some(cut) = built.cut {
        let root = Some(read::root(store, &base.table, cut).await);
        built = build(base, Arc::new(CommitInput { root, ..Arc::unwrap_or_clone(addition) })).await?;
    }

    let PreparedCommit { objects, metadata, next, .. } = built;
    let mut paths = Vec::with_capacity(objects.len() + 1);
    for object in objects.into_iter().chain([metadata.clone()]) {
        // A name in `attempts` is safe from the sweep for orphan files, so it goes there before its object exists.
        attempts.lock().push(object.path.clone());
        let written = store.write(&object.path, vec![object.bytes]).await;
        written.map_err(|e| LakeError::at(format_args!("storing {}", object.path), e))?;
        crash_points::reached(step_of(&object.path));
        paths.push(object.path);
    }

    // In a folder the objects are synced together, before the version is proposed.
    let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
    store
        .make_durable(&paths)
        .await
        .map_err(|e| LakeError::at(format_args!("storing {}", metadata.path), e))?;
    Ok((metadata, next))
}

/// Adds the manifests that name the files to remove to `merged`, the manifests that the commit writes again. Fails if one of the
/// files is no longer in the table.
pub(super) async fn find_removed(
    store: &Store,
    base: &CommitBase,
    removed: &BTreeSet<String>,
    merged: &mut BTreeMap<String, Vec<ManifestEntry>>,
) -> Result<(), LakeError> {
    if removed.is_empty() {
        return Ok(());
    }

    let is_removed =
        |entry: &&ManifestEntry| entry.status != EntryStatus::Deleted && removed.contains(&entry.file.path);
    let mut missing = removed.len();
    for manifest in &base.manifests {
        let entries = match merged.get(&manifest.path) {
            Some(entries) => entries.clone(),
            None => {
                let bytes = read::fetch(store, &manifest.path).await?;
                manifest::read(&bytes).map_err(|e| Damaged(Reason::of(e).at(&manifest.path)))?
            }
        };

        let found = entries.iter().filter(is_removed).count();
        missing = missing.saturating_sub(found);
        if found > 0 {
            merged.insert(manifest.path.clone(), entries);
        }
    }

    if missing > 0 {
        Err(Conflict(format!("{missing} of the files to replace are no longer in the table").into()))
    } else {
        Ok(())
    }
}

/// The name of the step at which a test can kill the broker once this object of a commit is stored.
fn step_of(path: &str) -> &'static str {
    match path.rsplit_once('/') {
        Some((_, name)) if name.ends_with(".json") => crash_points::METADATA,
        Some((_, name)) if name.starts_with("snap-") => crash_points::LIST,
        _ => crash_points::MANIFEST,
    }
}
