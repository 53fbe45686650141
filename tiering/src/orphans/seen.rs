//! A cache of the objects that a table's snapshots refer to, kept from one sweep to the next.
//!
//! A table has thousands of snapshots and each is written once, so a sweep reads only the new ones.
//!
//! Invariants:
//! - A manifest is listed by consecutive snapshots, and never again after one that omits it.
//! - Names are kept as hashes, so a collision can keep an orphan file but never removes a needed one.
//! - A failed read is an error and is not cached.
//!
//! Called by `sweep`.

use crate::iceberg::manifest::{self, Status};
use crate::iceberg::metadata::{Snapshot, TableMetadata};
use crate::orphans::kept::Kept;
use crate::orphans::sweep::{SweepError, read};
use crate::pool::StopFlag;
use crate::store::Store;
use futures::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Lists and manifests that are read at once.
const AT_ONCE: usize = 8;

fn hash(uri: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    uri.hash(&mut hasher);
    hasher.finish()
}

/// A manifest: the sequence numbers of the first and the last snapshot that list it, and the live files that it names.
struct Listed {
    first: i64,
    last: i64,
    files: Box<[u64]>,
}

/// What was read of one table.
#[derive(Default)]
pub struct Seen {
    table: String,
    /// Hashes of the manifest lists already read. Not snapshot ids, because a snapshot may get another list.
    lists: BTreeSet<u64>,
    manifests: BTreeMap<u64, Listed>,
    kept: Kept,
}

/// Everything that a version of a table refers to.
pub struct Live<'a> {
    named: BTreeSet<&'a str>,
    files: BTreeSet<u64>,
    manifests: &'a BTreeMap<u64, Listed>,
}

impl Live<'_> {
    pub fn has(&self, uri: &str) -> bool {
        let name = hash(uri);
        self.named.contains(uri) || self.files.contains(&name) || self.manifests.contains_key(&name)
    }
}

impl Seen {
    /// About how many bytes it takes.
    pub fn bytes(&self) -> usize {
        let manifests = self.manifests.values().map(|m| 64 + m.files.len() * 8);
        self.lists.len() * 16 + manifests.sum::<usize>()
    }

    /// Adds the versions whose metadata files are at `uris` to what `table` refers to.
    pub(super) async fn add_kept(
        &mut self,
        store: &Store,
        table: &mut TableMetadata,
        uris: &[String],
    ) -> Result<(), SweepError> {
        Ok(self.kept.add_to(store, table, uris, |list| self.lists.contains(&hash(list))).await?)
    }

    /// Reads what is new, forgets what is gone.
    pub async fn live<'a>(
        &'a mut self,
        store: &Store,
        table: &'a TableMetadata,
        stop: &StopFlag,
    ) -> Result<Live<'a>, SweepError> {
        if self.table != table.table_uuid {
            let kept = std::mem::take(&mut self.kept);
            *self = Seen { table: table.table_uuid.clone(), kept, ..Seen::default() };
        }
        let new: Vec<&Snapshot> =
            table.snapshots.iter().filter(|s| !self.lists.contains(&hash(&s.manifest_list))).collect();
        let mut lists = stream::iter(new).map(|s| list(store, s)).buffered(AT_ONCE);
        while let Some(found) = lists.next().await {
            let (s, manifests) = found?;
            self.add(store, s, manifests, stop).await?;
        }
        let there: BTreeSet<u64> = table.snapshots.iter().map(|s| hash(&s.manifest_list)).collect();
        let sequences: BTreeSet<i64> = table.snapshots.iter().map(|s| s.sequence_number).collect();
        self.lists.retain(|list| there.contains(list));
        self.manifests.retain(|_, m| sequences.range(m.first..=m.last).next().is_some());
        let lists = table.snapshots.iter().map(|s| s.manifest_list.as_str());
        let named = table.metadata_log.iter().map(|m| m.metadata_file.as_str()).chain(lists).collect();
        let files = self.manifests.values().flat_map(|m| m.files.iter().copied()).collect();
        Ok(Live { named, files, manifests: &self.manifests })
    }

    /// Records a snapshot's manifests, and reads the files of those not seen before.
    async fn add(
        &mut self,
        store: &Store,
        s: &Snapshot,
        manifests: Vec<String>,
        stop: &StopFlag,
    ) -> Result<(), SweepError> {
        if stop.is_set() {
            return Err(SweepError::Stopped);
        }
        let at = s.sequence_number;
        let (known, new): (Vec<_>, Vec<_>) =
            manifests.into_iter().partition(|uri| self.manifests.contains_key(&hash(uri)));
        for uri in known {
            if let Some(m) = self.manifests.get_mut(&hash(&uri)) {
                (m.first, m.last) = (m.first.min(at), m.last.max(at));
            }
        }
        let mut read = stream::iter(new).map(|uri| files(store, uri)).buffered(AT_ONCE);
        while let Some(found) = read.next().await {
            let (name, files) = found?;
            self.manifests.insert(name, Listed { first: at, last: at, files });
        }
        self.lists.insert(hash(&s.manifest_list));
        Ok(())
    }
}

/// The manifests of a snapshot.
async fn list<'a>(store: &Store, s: &'a Snapshot) -> Result<(&'a Snapshot, Vec<String>), SweepError> {
    let list = manifest::read_list(&read(store, &s.manifest_list).await?)
        .map_err(|e| SweepError::Unreadable(s.manifest_list.clone(), e.to_string()))?;
    Ok((s, list.into_iter().map(|m| m.path).collect()))
}

/// The live files of a manifest.
async fn files(store: &Store, uri: String) -> Result<(u64, Box<[u64]>), SweepError> {
    let entries = manifest::read(&read(store, &uri).await?)
        .map_err(|e| SweepError::Unreadable(uri.clone(), e.to_string()))?;
    let live = entries.iter().filter(|e| e.status != Status::Deleted);
    Ok((hash(&uri), live.map(|e| hash(&e.file.path)).collect()))
}
