//! Reads what a table's metadata refers to: manifest lists, manifests and their entries.
//!
//! When old snapshots expire, the history is *cut* at one of them. A *root* snapshot takes its place and adds all files that the
//! table had then, so that a new incremental reader gets all rows. A snapshot's *offset properties* say at which Kafka offsets
//! its partitions begin and end.
//!
//! Invariants:
//! - The size of every object that is read is bounded.
//! - A missing or damaged object gives an error that names its URI.
//!
//! Called by the crate `lake` to commit, maintain, describe and verify tables.

use crate::LakeError::{self, Conflict, Damaged, Refused};
use crate::Reason;
use crate::iceberg::expire::ChainCut;
use crate::iceberg::gzip;
use crate::iceberg::manifest::{self, DataFile, EntryStatus, ManifestEntry, ManifestFile};
use crate::iceberg::metadata::{OFFSETS, Snapshot, TableMetadata};
use crate::iceberg::root::{LastAppend, TableAtCut, offsets_of};
use crate::iceberg::twins::Twin;
use crate::layout::{self, OrderedFileName};
use crate::store::Store;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

/// The size limit for any object of a table's metadata. A metadata file is normally below 1 MiB.
pub const METADATA_BYTES_MAX: u64 = 64 << 20;

/// Reads a metadata file, manifest list or manifest that must exist. A compressed metadata file is given plain.
pub async fn fetch(store: &Store, uri: &str) -> Result<bytes::Bytes, LakeError> {
    let path = store
        .path_of(uri)
        .ok_or_else(|| Refused(format!("{uri} is not in the lake, which is at {}", store.uri("")).into()))?;
    let found = store.get(&path, METADATA_BYTES_MAX).await?;
    let stored = found.ok_or_else(|| Damaged(format!("{uri} is missing").into()))?;
    gzip::plain(stored).map_err(|e| Damaged(Reason::of(e).at(uri)))
}

/// Reads a snapshot's manifest list.
pub async fn manifests(store: &Store, snapshot: &Snapshot) -> Result<Vec<ManifestFile>, LakeError> {
    let bytes = fetch(store, &snapshot.manifest_list).await?;
    manifest::read_list(&bytes).map_err(|e| Damaged(Reason::of(e).at(&snapshot.manifest_list)))
}

/// Manifests that are read at once.
const CONCURRENT_READS: usize = 8;

/// The entries of one manifest, with its URI.
async fn read_manifest(store: &Store, uri: String) -> Result<(String, Vec<ManifestEntry>), LakeError> {
    let bytes = fetch(store, &uri).await?;
    let entries = manifest::read(&bytes).map_err(|e| Damaged(Reason::of(e).at(&uri)))?;
    Ok((uri, entries))
}

/// The entries of manifests, by their URIs.
pub async fn entries(
    store: &Store,
    uris: Vec<String>,
) -> Result<BTreeMap<String, Vec<ManifestEntry>>, LakeError> {
    stream::iter(uris).map(|uri| read_manifest(store, uri)).buffered(CONCURRENT_READS).try_collect().await
}

/// Adds those of `manifests` to `found` that have a live file with one of these URIs. Returns how many of the files none has.
/// It reads the manifests of the files' days first, and no more once it has found all.
pub async fn find_files(
    store: &Store,
    manifests: &[ManifestFile],
    uris: &BTreeSet<String>,
    found: &mut BTreeMap<String, Vec<ManifestEntry>>,
) -> Result<usize, LakeError> {
    let count_in = |entries: &[ManifestEntry]| {
        let live = entries.iter().filter(|entry| entry.status != EntryStatus::Deleted);
        live.filter(|entry| uris.contains(&entry.file.path)).count()
    };
    let mut missing = uris.len().saturating_sub(found.values().map(|entries| count_in(entries)).sum());

    let days = BTreeSet::from_iter(uris.iter().filter_map(|uri| layout::day_of(uri)));
    let unread = manifests.iter().filter(|manifest| !found.contains_key(&manifest.path));
    let (likely, unlikely): (Vec<_>, Vec<_>) =
        unread.partition(|manifest| days.iter().any(|day| manifest.may_have_days(&(day.0..=day.0))));

    for group in [likely, unlikely] {
        let paths = Vec::from_iter(group.into_iter().map(|manifest| manifest.path.clone()));
        let mut reads = stream::iter(paths).map(|uri| read_manifest(store, uri)).buffered(CONCURRENT_READS);
        while missing > 0
            && let Some((uri, entries)) = reads.try_next().await?
        {
            let count = count_in(&entries);
            missing = missing.saturating_sub(count);
            if count > 0 {
                found.insert(uri, entries);
            }
        }
    }
    Ok(missing)
}

/// The files that these manifests have not deleted, in their order.
pub async fn files_in(store: &Store, manifests: &[ManifestFile]) -> Result<Vec<DataFile>, LakeError> {
    let uris = Vec::from_iter(manifests.iter().map(|manifest| manifest.path.clone()));
    let mut reads = stream::iter(uris).map(|uri| read_manifest(store, uri)).buffered(CONCURRENT_READS);

    let mut files = Vec::new();
    while let Some((_, entries)) = reads.try_next().await? {
        let live = entries.into_iter().filter(|entry| entry.status != EntryStatus::Deleted);
        files.extend(live.map(|entry| entry.file));
    }
    Ok(files)
}

/// The data files of a snapshot, and the delete files that a state table may have.
pub async fn live_files(store: &Store, snapshot: &Snapshot) -> Result<Vec<DataFile>, LakeError> {
    files_in(store, &manifests(store, snapshot).await?).await
}

/// The offset properties in a snapshot's manifest list or summary, as text by key.
pub async fn offsets(store: &Store, snapshot: &Snapshot) -> Result<BTreeMap<String, String>, LakeError> {
    let list = fetch(store, &snapshot.manifest_list).await?;
    offsets_of(&list, snapshot).map_err(|e| Damaged(Reason::of(e).at(&snapshot.manifest_list)))
}

/// A data file's name without its random part, which changes when the file gets more columns.
/// A path that does not parse as such a name is returned whole.
fn stable_name(store: &Store, file: &DataFile) -> String {
    match store.path_of(&file.path).and_then(|path| OrderedFileName::parse(&path)) {
        Some(name) => OrderedFileName { random: 0, ..name }.path(""),
        None => file.path.clone(),
    }
}

fn has_all_columns_of(file: &DataFile, original: &DataFile) -> bool {
    original.value_counts.keys().all(|id| file.value_counts.contains_key(id))
}

fn snapshot_by_id(table: &TableMetadata, id: i64) -> Option<&Snapshot> {
    table.snapshots.iter().find(|snapshot| snapshot.snapshot_id == id)
}

/// The offset properties at which a snapshot's rows begin; `None` if the table no longer has its parent.
async fn offsets_before(
    store: &Store,
    table: &TableMetadata,
    snapshot: &Snapshot,
) -> Result<Option<BTreeMap<String, String>>, LakeError> {
    let Some(parent_id) = snapshot.parent_snapshot_id else {
        // Before the first snapshot, no partition has an offset.
        return Ok(Some([(OFFSETS.to_string(), String::new())].into()));
    };
    let Some(parent) = snapshot_by_id(table, parent_id) else { return Ok(None) };
    Ok(Some(offsets(store, parent).await?))
}

/// Finds those of `files_at_cut` that hold the rows which `snapshot` added. `None` if some rows are no longer in a file of their
/// own, or if such a file lacks a column that the snapshot shows.
async fn locate_added_rows(
    store: &Store,
    table: &TableMetadata,
    snapshot: &Snapshot,
    files_at_cut: &[DataFile],
) -> Result<Option<LastAppend>, LakeError> {
    let files_by_name: BTreeMap<String, &DataFile> =
        files_at_cut.iter().map(|file| (stable_name(store, file), file)).collect();
    // Files with rows of several partitions are named by time. Those of the same millisecond differ only in the random part, so
    // they cannot be told apart.
    if files_by_name.len() < files_at_cut.len() {
        return Ok(None);
    }

    let list = manifests(store, snapshot).await?;
    let own_manifests = list.iter().filter(|manifest| manifest.added_snapshot_id == snapshot.snapshot_id);
    let own_uris = own_manifests.map(|manifest| manifest.path.clone()).collect();
    let mut own_entries = entries(store, own_uris).await?;

    let mut successors = Vec::new();
    let mut other_manifests = Vec::new();
    for manifest in list {
        let entries = own_entries.remove(&manifest.path).unwrap_or_default();
        if !entries.iter().any(|entry| entry.status == EntryStatus::Added) {
            other_manifests.push(manifest);
            continue;
        }

        for entry in entries {
            match files_by_name.get(&stable_name(store, &entry.file)) {
                Some(&file) if has_all_columns_of(file, &entry.file) => successors.push(file.clone()),
                _ => return Ok(None),
            }
        }
    }

    // Without the parent it is unknown where the snapshot's rows begin, so the root covers them too.
    let Some(before) = offsets_before(store, table, snapshot).await? else { return Ok(None) };
    let offsets = offsets(store, snapshot).await?;
    if successors.is_empty() {
        return Ok(None);
    }
    Ok(Some(LastAppend { files: successors, other_manifests, offsets, parent_offsets: before }))
}

/// The twins that the table's present root has of these manifests, and that are still in the store.
async fn former_twins(
    store: &Store,
    table: &TableMetadata,
    large: &[ManifestFile],
) -> Result<Vec<Twin>, LakeError> {
    let Some(root) = table.chain().first().copied().filter(|root| root.is_root() && !large.is_empty()) else {
        return Ok(Vec::new());
    };
    let bytes = fetch(store, &root.manifest_list).await?;
    let header = manifest::read_list_header(&bytes).map_err(LakeError::damaged)?;
    let list = manifest::read_list(&bytes).map_err(LakeError::damaged)?;

    let if_stored = async |twin: Twin| -> Result<Option<Twin>, LakeError> {
        let size = store.size_of(&store.path_of(&twin.manifest.path).unwrap_or_default()).await?;
        Ok((size == u64::try_from(twin.manifest.bytes).ok()).then_some(twin))
    };
    let listed = Vec::from_iter(large.iter().filter_map(|manifest| Twin::find(manifest, &header, &list)));
    let stored: Vec<_> = stream::iter(listed).map(if_stored).buffered(CONCURRENT_READS).try_collect().await?;
    Ok(stored.into_iter().flatten().collect())
}

/// Reads the files and offsets that the table had in the snapshot at which its history is cut. Also returns the large
/// manifests of that snapshot which have no twin yet; their files are not read. The twins are still those of the last root.
pub async fn state_at_cut(
    store: &Store,
    table: &TableMetadata,
    cut: ChainCut,
) -> Result<(TableAtCut, Vec<ManifestFile>), LakeError> {
    let snapshot = snapshot_by_id(table, cut.snapshot_id)
        .ok_or_else(|| Conflict("the table no longer has it".into()))?;

    // The last snapshot that added rows before the cut may stay in the history, as the root's child. The root then leaves
    // its files out, which a twin cannot.
    let last_append = cut.last_append_id.and_then(|id| snapshot_by_id(table, id));
    let mut read_whole = manifests(store, snapshot).await?;
    let mut large =
        Vec::from_iter(read_whole.extract_if(.., |manifest| manifest.is_large() && last_append.is_none()));
    let files = files_in(store, &read_whole).await?;

    let last_append = match last_append {
        Some(last_append) => locate_added_rows(store, table, last_append, &files).await?,
        None => None,
    };

    // A root that cannot be read is replaced by one with new twins.
    let twins = former_twins(store, table, &large).await.unwrap_or_default();
    large.retain(|manifest| twins.iter().all(|twin| twin.original != manifest.path));
    Ok((TableAtCut { files, twins, offsets: offsets(store, snapshot).await?, last_append }, large))
}
