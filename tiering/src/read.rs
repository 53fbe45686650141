//! Reads what a table's metadata refers to: manifest lists, manifests and their entries.
//!
//! Invariants:
//! - The size of every object that is read is bounded.
//! - A missing or damaged object gives an error that names its URI.
//!
//! Called by the crate `lake` to commit, maintain, describe and verify tables.

use crate::LakeError::{self, Conflict, Damaged, Refused};
use crate::iceberg::expire::Cut;
use crate::iceberg::manifest::{self, DataFile, Entry, ManifestFile, Status};
use crate::iceberg::metadata::{OFFSETS, Snapshot, TableMetadata};
use crate::iceberg::root::{Last, Root, Then, offsets_of};
use crate::layout::FileName;
use crate::store::Store;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;

/// The size limit for any object of a table's metadata. A metadata file is normally below 1 MiB.
pub const METADATA_BYTES_MAX: u64 = 64 << 20;

pub async fn fetch(store: &Store, uri: &str) -> Result<bytes::Bytes, LakeError> {
    let path = store
        .path_of(uri)
        .ok_or_else(|| Refused(format!("{uri} is not in the lake, which is at {}", store.uri(""))))?;
    let found = store.get(&path, METADATA_BYTES_MAX).await?;
    found.ok_or_else(|| Damaged(format!("{uri} is missing")))
}

pub async fn manifests(store: &Store, s: &Snapshot) -> Result<Vec<ManifestFile>, LakeError> {
    let bytes = fetch(store, &s.manifest_list).await?;
    manifest::read_list(&bytes).map_err(|e| Damaged(format!("{}: {e}", s.manifest_list)))
}

/// Manifests that are read at once.
const AT_ONCE: usize = 8;

/// The entries of manifests, by their URIs.
pub async fn entries(store: &Store, uris: Vec<String>) -> Result<BTreeMap<String, Vec<Entry>>, LakeError> {
    let one = async |uri: String| -> Result<(String, Vec<Entry>), LakeError> {
        let bytes = fetch(store, &uri).await?;
        let entries = manifest::read(&bytes).map_err(|e| Damaged(format!("{uri}: {e}")))?;
        Ok((uri, entries))
    };
    stream::iter(uris).map(one).buffered(AT_ONCE).try_collect().await
}

/// The data files of a snapshot.
pub async fn live_files(store: &Store, s: &Snapshot) -> Result<Vec<DataFile>, LakeError> {
    let all: Vec<String> = manifests(store, s).await?.into_iter().map(|m| m.path).collect();
    let mut found = entries(store, all.clone()).await?;
    // In the order of the list.
    let all = all.iter().filter_map(|uri| found.remove(uri)).flatten();
    Ok(all.filter(|e| e.status != Status::Deleted).map(|e| e.file).collect())
}

/// The offset properties in a snapshot's manifest list or summary, as text by key.
pub async fn offsets(store: &Store, s: &Snapshot) -> Result<BTreeMap<String, String>, LakeError> {
    let list = fetch(store, &s.manifest_list).await?;
    offsets_of(&list, s).map_err(|e| Damaged(format!("{}: {e}", s.manifest_list)))
}

/// The rows that a snapshot added, in the files that hold them now. `None` if some are no longer in a file of their own, or if
/// such a file lacks a column that the snapshot shows.
async fn last_as_it_is(
    store: &Store,
    table: &TableMetadata,
    s: &Snapshot,
    files: &[DataFile],
) -> Result<Option<Last>, LakeError> {
    // Ignore the random part of a name, because it changes when a file gets more columns.
    let name = |f: &DataFile| {
        let parsed = store.path_of(&f.path).and_then(|path| FileName::parse(&path));
        parsed.map_or_else(|| f.path.clone(), |n| FileName { random: 0, ..n }.path(""))
    };
    let today: BTreeMap<String, &DataFile> = files.iter().map(|f| (name(f), f)).collect();
    // Shared files of the same millisecond differ only in the random part, so they cannot be told apart.
    if today.len() < files.len() {
        return Ok(None);
    }
    let list = manifests(store, s).await?;
    let own = list.iter().filter(|m| m.added_snapshot_id == s.snapshot_id).map(|m| m.path.clone());
    let mut own = entries(store, own.collect()).await?;
    let (mut now, mut others) = (Vec::new(), Vec::new());
    for m in list {
        let entries = own.remove(&m.path).unwrap_or_default();
        if !entries.iter().any(|e| e.status == Status::Added) {
            others.push(m);
            continue;
        }
        for e in entries {
            let has_all =
                |f: &&&DataFile| e.file.value_counts.keys().all(|id| f.value_counts.contains_key(id));
            let Some(f) = today.get(&name(&e.file)).filter(has_all) else { return Ok(None) };
            now.push((**f).clone());
        }
    }
    let before = match s.parent_snapshot_id {
        None => [(OFFSETS.to_string(), String::new())].into(),
        Some(id) => match table.snapshots.iter().find(|b| b.snapshot_id == id) {
            Some(before) => offsets(store, before).await?,
            // Without the parent it is unknown where the snapshot's rows begin, so the root covers them too.
            None => return Ok(None),
        },
    };
    let offsets = offsets(store, s).await?;
    Ok((!now.is_empty()).then_some(Last { files: now, others, offsets, before }))
}

/// Reads what a root snapshot needs to replace the snapshot at which the history is cut.
pub async fn root(store: &Store, table: &TableMetadata, cut: Cut) -> Root {
    let read = async || -> Result<Then, LakeError> {
        let at = table
            .snapshots
            .iter()
            .find(|s| s.snapshot_id == cut.at)
            .ok_or_else(|| Conflict("the table no longer has it".into()))?;
        let files = live_files(store, at).await?;
        let last = table.snapshots.iter().find(|s| Some(s.snapshot_id) == cut.last);
        let last = match last {
            Some(s) => last_as_it_is(store, table, s, &files).await?,
            None => None,
        };
        Ok(Then { files, offsets: offsets(store, at).await?, last })
    };
    let then = read().await;
    if let Err(e) = &then {
        // Do not fail the commit over history that may never be read. The history begins later, and the next commit tries again.
        tracing::warn!(
            "lake: {}: snapshot {} cannot be read, so readers of changes cannot begin there: {e}",
            table.location,
            cut.at
        );
    }
    Root { cut, then: then.ok() }
}
