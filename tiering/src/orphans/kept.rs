//! The older versions of a table that a sweep keeps, because entries of outer catalogs name them.
//!
//! Invariants:
//! - A kept version is its metadata file and its current snapshot. Its older snapshots may go.
//! - A version that is already broken, or that another writer has made, keeps only its metadata file, so it cannot stop sweeps.
//!
//! Called by `sweep`.

use crate::iceberg::manifest;
use crate::iceberg::metadata::{MetadataLog, Snapshot, TableMetadata};
use crate::layout;
use crate::read::METADATA_BYTES_MAX;
use crate::store::{Store, StoreError};
use serde::Deserialize;
use std::collections::BTreeMap;

/// As much of a metadata file as any writer's has.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Version {
    current_snapshot_id: i64,
    snapshots: Vec<Listed>,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Listed {
    snapshot_id: i64,
    sequence_number: i64,
    manifest_list: String,
}

/// The current snapshot of each kept version that was read, by the URI of its metadata file.
#[derive(Default)]
pub(super) struct Kept(BTreeMap<String, Option<Listed>>);

/// `None` if the object is missing, too large to be ours, or outside of the lake.
async fn read(store: &Store, uri: &str) -> Result<Option<bytes::Bytes>, StoreError> {
    let Some(path) = store.path_of(uri).filter(|path| object_store::path::Path::parse(path).is_ok()) else {
        return Ok(None);
    };
    match store.get(&path, METADATA_BYTES_MAX).await {
        Err(StoreError::TooLarge { .. }) => Ok(None),
        found => found,
    }
}

async fn current(store: &Store, uri: &str) -> Result<Option<Listed>, StoreError> {
    let version = read(store, uri).await?.and_then(|bytes| serde_json::from_slice::<Version>(&bytes).ok());
    let snapshot =
        version.and_then(|v| v.snapshots.into_iter().find(|s| s.snapshot_id == v.current_snapshot_id));
    Ok(snapshot.filter(|s| layout::is_manifest(&s.manifest_list)))
}

/// Whether a manifest list and all of its manifests are there.
async fn is_whole(store: &Store, list: &str) -> Result<bool, StoreError> {
    let Some(Ok(manifests)) = read(store, list).await?.map(|bytes| manifest::read_list(&bytes)) else {
        return Ok(false);
    };
    for manifest in manifests {
        if read(store, &manifest.path).await?.is_none() {
            return Ok(false);
        }
    }
    Ok(true)
}

impl Kept {
    /// Adds the versions whose metadata files are at `uris` to what `table` refers to. `seen` says whether an earlier sweep
    /// has read a manifest list.
    pub async fn add_to(
        &mut self,
        store: &Store,
        table: &mut TableMetadata,
        uris: &[String],
        seen: impl Fn(&str) -> bool,
    ) -> Result<(), StoreError> {
        self.0.retain(|uri, _| uris.contains(uri));
        for uri in uris {
            table.metadata_log.push(MetadataLog { metadata_file: uri.clone(), timestamp_ms: 0 });
            if !self.0.contains_key(uri) {
                self.0.insert(uri.clone(), current(store, uri).await?);
            }
            let Some(Listed { snapshot_id, sequence_number, manifest_list }) =
                self.0.get(uri).cloned().flatten()
            else {
                continue;
            };
            let is_new = table.snapshots.iter().all(|s| s.manifest_list != manifest_list);
            if is_new && (seen(&manifest_list) || is_whole(store, &manifest_list).await?) {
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
