//! The older versions of a table that a sweep keeps, because entries of outer catalogs name them.
//!
//! A *sweep* removes orphan files. An *outer catalog* is AWS Glue or an Iceberg REST catalog in which the brokers publish their
//! tables; its *entry* for a table may lag behind the current version.
//!
//! Invariants:
//! - A kept version is its metadata file and its current snapshot. Its older snapshots may go.
//! - A version that is already broken, or that another writer has made, keeps only its metadata file, so it cannot stop sweeps.
//!
//! Called by `sweep`.

use crate::iceberg::metadata::{MetadataLog, Snapshot, TableMetadata};
use crate::iceberg::{gzip, manifest};
use crate::layout;
use crate::read::METADATA_BYTES_MAX;
use crate::store::{Store, StoreError};
use serde::Deserialize;
use std::collections::BTreeMap;

/// As much of a metadata file as any writer's has.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct MinimalMetadata {
    current_snapshot_id: i64,
    snapshots: Vec<KeptSnapshot>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct KeptSnapshot {
    snapshot_id: i64,
    sequence_number: i64,
    manifest_list: String,
}

#[derive(Default)]
pub(super) struct KeptVersions {
    /// The current snapshot of each kept version that was read, by the URI of its metadata file.
    snapshots: BTreeMap<String, Option<KeptSnapshot>>,
}

/// Reads an object; `None` if it is missing, damaged in its compression, too large to be ours, or outside of the lake.
async fn read_if_ours(store: &Store, uri: &str) -> Result<Option<bytes::Bytes>, StoreError> {
    let Some(path) = store.path_of(uri).filter(|path| object_store::path::Path::parse(path).is_ok()) else {
        return Ok(None);
    };
    match store.get(&path, METADATA_BYTES_MAX).await {
        Err(StoreError::TooLarge { .. }) => Ok(None),
        found => Ok(found?.and_then(|stored| gzip::plain(stored).ok())),
    }
}

/// The current snapshot in the metadata file at `uri`; `None` if the file is unreadable, or the snapshot is another writer's.
async fn current_snapshot(store: &Store, uri: &str) -> Result<Option<KeptSnapshot>, StoreError> {
    let Some(bytes) = read_if_ours(store, uri).await? else { return Ok(None) };
    let Ok(MinimalMetadata { current_snapshot_id, snapshots }) = serde_json::from_slice(&bytes) else {
        return Ok(None);
    };

    let current = snapshots.into_iter().find(|snapshot| snapshot.snapshot_id == current_snapshot_id);
    // `is_manifest` accepts only the file names that brokers give to manifests and manifest lists.
    Ok(current.filter(|snapshot| layout::is_manifest(&snapshot.manifest_list)))
}

/// Whether a manifest list and all of its manifests are there.
async fn is_list_complete(store: &Store, list: &str) -> Result<bool, StoreError> {
    let Some(bytes) = read_if_ours(store, list).await? else { return Ok(false) };
    let Ok(manifests) = manifest::read_list(&bytes) else { return Ok(false) };

    for manifest in manifests {
        if read_if_ours(store, &manifest.path).await?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

impl KeptVersions {
    /// Adds the versions whose metadata files are at `uris` to what `table` refers to. `was_read` says whether an earlier sweep
    /// has read a manifest list.
    pub async fn add_to(
        &mut self,
        store: &Store,
        table: &mut TableMetadata,
        uris: &[String],
        was_read: impl Fn(&str) -> bool,
    ) -> Result<(), StoreError> {
        self.snapshots.retain(|uri, _| uris.contains(uri));

        for uri in uris {
            // `table` is the sweep's own copy and is never stored, so the time does not matter.
            table.metadata_log.push(MetadataLog { metadata_file: uri.clone(), timestamp_ms: 0 });

            if !self.snapshots.contains_key(uri) {
                self.snapshots.insert(uri.clone(), current_snapshot(store, uri).await?);
            }
            let Some(Some(current)) = self.snapshots.get(uri) else { continue };
            let KeptSnapshot { snapshot_id, sequence_number, manifest_list } = current.clone();

            // A snapshot that has lost a manifest is left out, because it would make every sweep fail.
            let is_new = table.snapshots.iter().all(|snapshot| snapshot.manifest_list != manifest_list);
            if is_new && (was_read(&manifest_list) || is_list_complete(store, &manifest_list).await?) {
                table.snapshots.push(Snapshot {
                    snapshot_id,
                    sequence_number,
                    manifest_list,
                    ..Snapshot::default()
                });
            }
        }
        Ok(())
    }
}
