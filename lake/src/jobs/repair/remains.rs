//! Reads what is left of a table's Iceberg metadata.
//!
//! A *sweep* removes a table's orphan files.
//!
//! Invariant: only an object that is missing or damaged counts as lost. If the store does not answer, the repair fails.

use crate::table::record;
use metadata::LakeTable;
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Damaged, Refused};
use tiering::iceberg::manifest::{DataFile, EntryStatus};
use tiering::iceberg::metadata::TableMetadata;
use tiering::store::{ListedObject, Store};
use tiering::{layout, read};

#[derive(Default)]
pub(super) struct MetadataRemains {
    /// The newest metadata file that can be read.
    pub metadata: Option<TableMetadata>,
    /// Whether `metadata` is the committed version.
    pub is_current: bool,
    /// By their URIs, the files of the committed version, as far as its manifests can be read.
    pub listed: BTreeMap<String, DataFile>,
    /// Whether all manifests of the committed version were read.
    pub lists_all: bool,
    /// What is missing or damaged.
    pub faults: Vec<String>,
}

impl MetadataRemains {
    /// Reads the committed version, or else its copy, or else an older one. `objects` are all that the table's folder has.
    pub async fn read(
        store: &Store,
        table: &LakeTable,
        objects: &[ListedObject],
    ) -> Result<MetadataRemains, LakeError> {
        let mut remains = MetadataRemains::default();
        // Without a version there is nothing to read. The empty list is complete only if no rows were committed.
        if table.metadata.is_empty() {
            return Ok(MetadataRemains { lists_all: table.offsets.is_empty(), ..remains });
        }

        let mut current = remains.unless_lost(record::metadata(store, table).await)?;
        if current.is_none() {
            current = copy_of_current(store, table).await?;
        }
        let Some(current) = current else {
            return Ok(MetadataRemains { metadata: newest_older(store, table, objects).await?, ..remains });
        };

        remains.read_manifests(store, &current).await?;
        Ok(MetadataRemains { metadata: Some(current), is_current: true, ..remains })
    }

    /// How many rows the committed version has, if that is known.
    pub fn rows(&self) -> Option<i64> {
        if self.lists_all {
            return Some(self.listed.values().map(|file| file.rows).sum());
        }
        let snapshot = self.metadata.as_ref().filter(|_| self.is_current)?.current_snapshot()?;
        snapshot.summary.get("total-records")?.parse().ok()
    }

    /// Notes damage as a fault and returns `None`. Any other error ends the repair.
    fn unless_lost<T>(&mut self, read: Result<T, LakeError>) -> Result<Option<T>, LakeError> {
        match read {
            Err(Damaged(why)) => {
                self.faults.push(why.to_string());
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    async fn read_manifests(&mut self, store: &Store, metadata: &TableMetadata) -> Result<(), LakeError> {
        let faults_before = self.faults.len();
        let manifests = match metadata.current_snapshot() {
            Some(snapshot) => self.unless_lost(read::manifests(store, snapshot).await)?,
            None => None,
        };

        for manifest in manifests.into_iter().flatten() {
            let entries = self.unless_lost(read::entries(store, vec![manifest.path]).await)?;
            let live = entries
                .unwrap_or_default()
                .into_values()
                .flatten()
                .filter(|entry| entry.status != EntryStatus::Deleted);
            self.listed.extend(live.map(|entry| (entry.file.path.clone(), entry.file)));
        }
        self.lists_all = self.faults.len() == faults_before;
        Ok(())
    }

    /// Looks for a fault in the older snapshots, because that stops all sweeps. `sound` has the objects that were read before.
    pub async fn check_history(
        &mut self,
        store: &Store,
        sound: &mut BTreeSet<String>,
    ) -> Result<(), LakeError> {
        let Some(metadata) = self.metadata.as_ref().filter(|_| self.faults.is_empty()) else { return Ok(()) };
        let read = read_snapshots(store, metadata, sound).await;
        self.unless_lost(read)?;
        Ok(())
    }
}

/// Reads the manifest lists and manifests of all snapshots that are not in `sound` yet, and adds their URIs to it.
async fn read_snapshots(
    store: &Store,
    metadata: &TableMetadata,
    sound: &mut BTreeSet<String>,
) -> Result<(), LakeError> {
    for snapshot in &metadata.snapshots {
        if sound.contains(&snapshot.manifest_list) {
            continue;
        }

        let manifests = read::manifests(store, snapshot).await?.into_iter().map(|manifest| manifest.path);
        let unread = manifests.filter(|uri| !sound.contains(uri)).collect();
        sound.extend(read::entries(store, unread).await?.into_keys());
        sound.insert(snapshot.manifest_list.clone());
    }
    Ok(())
}

/// Reads a metadata file in place of the committed one. `None` if it is missing or damaged, or says that its table is at another
/// location (`Refused`). A store that does not answer ends the repair.
async fn other_version(
    store: &Store,
    table: &LakeTable,
    path: &str,
) -> Result<Option<TableMetadata>, LakeError> {
    let version =
        LakeTable { location: table.location.clone(), metadata: path.into(), ..LakeTable::default() };
    match record::metadata(store, &version).await {
        Err(Damaged(_) | Refused(_)) => Ok(None),
        read => read.map(Some),
    }
}

/// The copy for readers without a catalog. Another history may have left one with this number, but not with this commit's UUID.
async fn copy_of_current(store: &Store, table: &LakeTable) -> Result<Option<TableMetadata>, LakeError> {
    let Some(version) = layout::parse_metadata_file(&table.metadata) else { return Ok(None) };
    let copy = other_version(store, table, &layout::metadata_copy(&table.location, version)).await?;
    Ok(copy.filter(|copy| {
        copy.current_snapshot()
            .is_some_and(|snapshot| layout::is_same_commit(&table.metadata, &snapshot.manifest_list))
    }))
}

/// The newest readable version below the committed one.
async fn newest_older(
    store: &Store,
    table: &LakeTable,
    objects: &[ListedObject],
) -> Result<Option<TableMetadata>, LakeError> {
    let current = layout::parse_metadata_file(&table.metadata).unwrap_or(0);
    let versions: BTreeSet<_> = objects
        .iter()
        .filter_map(|object| Some((layout::parse_metadata_file(&object.path)?, &object.path)))
        .collect();

    for (_, path) in versions.into_iter().rev().filter(|(version, _)| *version < current) {
        if let Some(older) = other_version(store, table, path).await? {
            return Ok(Some(older));
        }
    }
    Ok(None)
}
