//! A cache of the objects that a table's snapshots refer to, kept from one sweep to the next.
//!
//! A *sweep* removes orphan files. A table has thousands of snapshots and each is written once, so a sweep reads only
//! the new ones.
//!
//! Invariants:
//! - A manifest is listed by consecutive snapshots, and never again after one that omits it.
//! - Names are kept as hashes, so a collision can keep an orphan file but never removes a needed one.
//! - A failed read is an error and is not cached.
//!
//! Called by `sweep`.

use crate::iceberg::manifest::{self, EntryStatus};
use crate::iceberg::metadata::{Snapshot, TableMetadata};
use crate::orphans::kept::KeptVersions;
use crate::orphans::sweep::{SweepError, read};
use crate::pool::StopFlag;
use crate::store::Store;
use futures::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Lists and manifests that are read at once.
const CONCURRENT_READS: usize = 8;

fn hash(uri: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    uri.hash(&mut hasher);
    hasher.finish()
}

struct CachedManifest {
    /// The sequence numbers of the first and the last snapshot that list the manifest.
    first_sequence: i64,
    last_sequence: i64,
    /// The hashes of the URIs of its live data files.
    files: Box<[u64]>,
}

/// What earlier sweeps have read of one table's manifest lists and manifests.
#[derive(Default)]
pub struct SweepCache {
    table_uuid: String,
    /// Hashes of the manifest lists already read. Not snapshot ids, because a snapshot may get another list.
    lists: BTreeSet<u64>,
    /// The manifests in those lists, by the hashes of their URIs.
    manifests: BTreeMap<u64, CachedManifest>,
    /// The older versions that must stay because a catalog such as Glue still names them.
    kept: KeptVersions,
    /// No manifest is read, so it is unknown which data files are needed.
    leaves_data_files: bool,
}

/// Everything that a version of a table refers to.
pub struct ReferencedObjects<'a> {
    /// The URIs that the metadata file itself has: earlier metadata files, and manifest lists.
    named: BTreeSet<&'a str>,
    /// The hashes of the URIs of the live data files.
    files: BTreeSet<u64>,
    manifests: &'a BTreeMap<u64, CachedManifest>,
}

impl ReferencedObjects<'_> {
    pub fn contains(&self, uri: &str) -> bool {
        let uri_hash = hash(uri);
        self.named.contains(uri) || self.files.contains(&uri_hash) || self.manifests.contains_key(&uri_hash)
    }
}

impl SweepCache {
    /// For sweeps that remove only metadata files, manifest lists and manifests.
    pub fn for_metadata() -> SweepCache {
        SweepCache { leaves_data_files: true, ..SweepCache::default() }
    }

    pub fn leaves_data_files(&self) -> bool {
        self.leaves_data_files
    }

    /// About how many bytes of memory the cache takes.
    pub fn bytes(&self) -> usize {
        let manifests = self.manifests.values().map(|manifest| 64 + manifest.files.len() * 8);
        self.lists.len() * 16 + manifests.sum::<usize>()
    }

    /// Adds the metadata files at `uris` and their current snapshots to `table`, the sweep's own copy, so that their
    /// objects stay. A snapshot whose list is not cached is left out if it has lost a manifest.
    pub(super) async fn add_kept(
        &mut self,
        store: &Store,
        table: &mut TableMetadata,
        uris: &[String],
    ) -> Result<(), SweepError> {
        Ok(self.kept.add_to(store, table, uris, |list| self.lists.contains(&hash(list))).await?)
    }

    /// Brings the cache up to date with `table`, and returns every object that the table refers to.
    pub async fn referenced_by<'a>(
        &'a mut self,
        store: &Store,
        table: &'a TableMetadata,
        stop: &StopFlag,
    ) -> Result<ReferencedObjects<'a>, SweepError> {
        if self.table_uuid != table.table_uuid {
            self.table_uuid.clone_from(&table.table_uuid);
            self.lists.clear();
            self.manifests.clear();
        }
        self.read_new_snapshots(store, &table.snapshots, stop).await?;
        self.retain_snapshots(&table.snapshots);

        let metadata_files = table.metadata_log.iter().map(|entry| entry.metadata_file.as_str());
        let lists = table.snapshots.iter().map(|snapshot| snapshot.manifest_list.as_str());
        Ok(ReferencedObjects {
            named: metadata_files.chain(lists).collect(),
            files: self.manifests.values().flat_map(|manifest| manifest.files.iter().copied()).collect(),
            manifests: &self.manifests,
        })
    }

    async fn read_new_snapshots(
        &mut self,
        store: &Store,
        snapshots: &[Snapshot],
        stop: &StopFlag,
    ) -> Result<(), SweepError> {
        let unread: Vec<&Snapshot> = snapshots
            .iter()
            .filter(|snapshot| !self.lists.contains(&hash(&snapshot.manifest_list)))
            .collect();

        let mut reads =
            stream::iter(unread).map(|snapshot| read_list(store, snapshot)).buffered(CONCURRENT_READS);
        while let Some(list) = reads.next().await {
            self.add_snapshot(store, list?, stop).await?;
        }
        Ok(())
    }

    /// Forgets the lists and manifests that none of these snapshots has.
    fn retain_snapshots(&mut self, snapshots: &[Snapshot]) {
        let lists: BTreeSet<u64> = snapshots.iter().map(|snapshot| hash(&snapshot.manifest_list)).collect();
        self.lists.retain(|list| lists.contains(list));

        // A manifest is listed by consecutive snapshots, so any snapshot between its first and its last one needs it.
        let sequences: BTreeSet<i64> = snapshots.iter().map(|snapshot| snapshot.sequence_number).collect();
        self.manifests.retain(|_, manifest| {
            sequences.range(manifest.first_sequence..=manifest.last_sequence).next().is_some()
        });
    }

    /// Records a snapshot's manifests, and reads the files of those not seen before.
    async fn add_snapshot(
        &mut self,
        store: &Store,
        list: SnapshotManifests<'_>,
        stop: &StopFlag,
    ) -> Result<(), SweepError> {
        if stop.is_set() {
            return Err(SweepError::Stopped);
        }

        let sequence = list.snapshot.sequence_number;
        let mut unread = Vec::new();
        for uri in list.manifest_uris {
            if let Some(known) = self.manifests.get_mut(&hash(&uri)) {
                known.first_sequence = known.first_sequence.min(sequence);
                known.last_sequence = known.last_sequence.max(sequence);
            } else if self.leaves_data_files {
                let files = Box::default();
                let unread = CachedManifest { first_sequence: sequence, last_sequence: sequence, files };
                self.manifests.insert(hash(&uri), unread);
            } else {
                unread.push(uri);
            }
        }

        let mut reads = stream::iter(unread).map(|uri| read_manifest(store, uri)).buffered(CONCURRENT_READS);
        while let Some(manifest) = reads.next().await {
            let ManifestHashes { uri, files } = manifest?;
            self.manifests
                .insert(uri, CachedManifest { first_sequence: sequence, last_sequence: sequence, files });
        }

        // The list counts as read only now, so that the next sweep reads it again after a failure above.
        self.lists.insert(hash(&list.snapshot.manifest_list));
        Ok(())
    }
}

/// A snapshot with what its manifest list names.
struct SnapshotManifests<'a> {
    snapshot: &'a Snapshot,
    manifest_uris: Vec<String>,
}

async fn read_list<'a>(store: &Store, snapshot: &'a Snapshot) -> Result<SnapshotManifests<'a>, SweepError> {
    let bytes = read(store, &snapshot.manifest_list).await?;
    let manifests = manifest::read_list(&bytes)
        .map_err(|e| SweepError::Unreadable(snapshot.manifest_list.clone(), e.into()))?;

    let manifest_uris = manifests.into_iter().map(|manifest| manifest.path).collect();
    Ok(SnapshotManifests { snapshot, manifest_uris })
}

/// The hashes of a manifest's own URI and of those of its live data files.
struct ManifestHashes {
    uri: u64,
    files: Box<[u64]>,
}

async fn read_manifest(store: &Store, uri: String) -> Result<ManifestHashes, SweepError> {
    let bytes = read(store, &uri).await?;
    let entries = manifest::read(&bytes).map_err(|e| SweepError::Unreadable(uri.clone(), e.into()))?;

    let live = entries.iter().filter(|entry| entry.status != EntryStatus::Deleted);
    Ok(ManifestHashes { uri: hash(&uri), files: live.map(|entry| hash(&entry.file.path)).collect() })
}
