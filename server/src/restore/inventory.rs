//! What the lake really has of one topic's tables.
//!
//! Invariants:
//! - A URI in a table's metadata only gives a path in this lake, so the original of a copy is never read.
//! - An object that an earlier restore has moved to `lost+found/` counts as there.

use super::at_once;
use bytes::Bytes;
use metadata::LakeTable;
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Damaged};
use tiering::iceberg::gzip;
use tiering::iceberg::manifest::{self, DataFile, EntryStatus};
use tiering::iceberg::metadata::TableMetadata;
use tiering::layout;
use tiering::read::METADATA_BYTES_MAX;
use tiering::store::{ListedObject, Store};

const COPIED_BYTES_MAX: u64 = 2 << 30;

/// `None` if an object is missing, damaged, archived or forbidden, which costs only its own records. A store that is away is an
/// error, because the next run may get them.
pub fn unless_lost<T>(result: Result<T, impl Into<LakeError>>) -> Result<Option<T>, LakeError> {
    match result.map_err(Into::into) {
        Ok(found) => Ok(Some(found)),
        Err(Damaged(_)) => Ok(None),
        Err(why) if why.is_object_forbidden() => Ok(None),
        Err(why) => Err(why),
    }
}

/// Copies an object, durably.
pub async fn copy(store: &Store, from: &str, to: &str) -> Result<(), LakeError> {
    let bytes = store.get(from, COPIED_BYTES_MAX).await?;
    store
        .put_over(to, bytes.ok_or_else(|| Damaged(format!("{} is missing", store.uri(from)).into()))?)
        .await?;
    Ok(store.make_durable(&[to]).await?)
}

/// A table's metadata file, which may have been written for another lake.
pub struct FoundMetadata {
    pub table: TableMetadata,
    /// The URI of that lake.
    pub root: String,
    /// The file is lost, and this is its copy.
    is_stand_in: bool,
}

impl FoundMetadata {
    pub fn path_of<'a>(&self, uri: &'a str) -> &'a str {
        uri.strip_prefix(&self.root).and_then(|path| path.strip_prefix('/')).unwrap_or(uri)
    }
}

/// What is there of the current snapshot of one Iceberg table.
#[derive(Default)]
pub struct Survey {
    /// The other lake that its metadata names.
    pub original: Option<String>,
    /// Some object is not under its own name.
    pub is_displaced: bool,
    /// The data files, with the URIs at which they are now.
    pub files: Vec<DataFile>,
    /// The data files that are missing or have another size, with their paths.
    pub lost_files: Vec<DataFile>,
    /// The paths of the metadata file, manifest list or manifests that cannot be read.
    pub lost_metadata: Vec<String>,
    /// Below these offsets, rows have expired.
    pub starts: BTreeMap<i32, i64>,
}

impl Survey {
    pub fn lost(&self) -> impl Iterator<Item = &String> {
        self.lost_metadata.iter().chain(self.lost_files.iter().map(|file| &file.path))
    }
}

#[derive(Default)]
pub struct Inventory {
    /// The folders that were listed.
    locations: BTreeSet<String>,
    /// Some of them may not be listed, so it is unknown what they have.
    pub is_forbidden: bool,
    /// The sizes of their objects, by path.
    pub objects: BTreeMap<String, u64>,
    /// The same for their folders in `lost+found/`.
    set_aside: BTreeMap<String, u64>,
}

impl Inventory {
    pub async fn of(store: &Store, locations: BTreeSet<String>) -> Result<Inventory, LakeError> {
        let sizes = |found: Option<Vec<ListedObject>>| {
            found.into_iter().flatten().map(|object| (object.path, object.bytes))
        };
        let mut inventory = Inventory { locations, ..Inventory::default() };
        for location in &inventory.locations {
            let objects = unless_lost(store.list_all(location).await)?;
            inventory.is_forbidden |= objects.is_none();
            inventory.objects.extend(sizes(objects));
            inventory
                .set_aside
                .extend(sizes(unless_lost(store.list_all(&layout::lost_and_found(location)).await)?));
        }
        Ok(inventory)
    }

    /// The path at which a data file is now.
    pub async fn find(&self, store: &Store, path: &str, bytes: i64) -> Result<Option<String>, LakeError> {
        let bytes = bytes.max(1) as u64;
        if self.objects.get(path) == Some(&bytes) {
            return Ok(Some(path.into()));
        }
        let aside = layout::lost_and_found(path);
        if self.set_aside.get(&aside) == Some(&bytes) {
            return Ok(Some(aside));
        }

        let is_listed =
            |location: &String| path.strip_prefix(location).is_some_and(|rest| rest.starts_with('/'));
        if path.contains("://") || self.locations.iter().any(is_listed) {
            return Ok(None);
        }
        let last_byte = unless_lost(store.get_range(path, bytes - 1..bytes).await)?.flatten();
        Ok(last_byte.filter(|byte| !byte.is_empty()).map(|_| path.into()))
    }

    /// The bytes of an object of a table's metadata.
    pub async fn read(&self, store: &Store, path: &str) -> Result<Option<Bytes>, LakeError> {
        let found = self
            .objects
            .get_key_value(path)
            .or_else(|| self.set_aside.get_key_value(&layout::lost_and_found(path)));
        let Some((path, _)) = found else { return Ok(None) };
        Ok(unless_lost(store.get(path, METADATA_BYTES_MAX).await)?.flatten())
    }

    pub async fn metadata(
        &self,
        store: &Store,
        record: &LakeTable,
    ) -> Result<Option<FoundMetadata>, LakeError> {
        let parse = |bytes: Bytes| {
            let table: TableMetadata = serde_json::from_slice(&gzip::plain(bytes).ok()?).ok()?;
            let root = table.location.strip_suffix(&record.location)?.strip_suffix('/')?.to_string();
            Some(FoundMetadata { table, root, is_stand_in: false })
        };
        if let Some(found) = self.read(store, &record.metadata).await?.and_then(parse) {
            return Ok(Some(found));
        }

        // The copy for readers without a catalog stands in, if its manifest list has the UUID of the same commit.
        let Some(version) = layout::parse_metadata_file(&record.metadata) else { return Ok(None) };
        let is_same_commit = |found: &FoundMetadata| {
            let name =
                found.table.current_snapshot().and_then(|snapshot| snapshot.manifest_list.rsplit('/').next());
            let uuid = name.and_then(|name| name.strip_suffix(".avro")?.splitn(3, '-').nth(2));
            uuid.is_some_and(|uuid| record.metadata.contains(uuid))
        };
        let copy = self.read(store, &layout::metadata_copy(&record.location, version)).await?;
        Ok(copy
            .and_then(parse)
            .filter(is_same_commit)
            .map(|found| FoundMetadata { is_stand_in: true, ..found }))
    }

    /// Looks for every object of the current snapshot of the version that `record` names.
    pub async fn survey(&self, store: &Store, record: &LakeTable) -> Result<Survey, LakeError> {
        let mut survey = Survey::default();
        if record.metadata.is_empty() {
            return Ok(survey);
        }
        let Some(found) = self.metadata(store, record).await? else {
            survey.lost_metadata.push(record.metadata.clone());
            return Ok(survey);
        };
        survey.original = Some(found.root.clone()).filter(|root| *root != store.uri(""));
        survey.starts = found.table.starts();
        survey.is_displaced = found.is_stand_in || !self.objects.contains_key(&record.metadata);

        let Some(snapshot) = found.table.current_snapshot() else { return Ok(survey) };
        let list_path = found.path_of(&snapshot.manifest_list);
        let Some(list) =
            self.read(store, list_path).await?.and_then(|bytes| manifest::read_list(&bytes).ok())
        else {
            survey.lost_metadata.push(list_path.into());
            return Ok(survey);
        };
        survey.is_displaced |= !self.objects.contains_key(list_path);

        let paths: Vec<&str> = list.iter().map(|manifest| found.path_of(&manifest.path)).collect();
        let manifests = at_once(paths.iter().map(|path| self.read(store, path))).await?;
        for (path, bytes) in paths.into_iter().zip(manifests) {
            let Some(entries) = bytes.and_then(|bytes| manifest::read(&bytes).ok()) else {
                survey.lost_metadata.push(path.into());
                continue;
            };
            survey.is_displaced |= !self.objects.contains_key(path);

            for file in entries
                .into_iter()
                .filter(|entry| entry.status != EntryStatus::Deleted)
                .map(|entry| entry.file)
            {
                let path = found.path_of(&file.path).to_string();
                match self.find(store, &path, file.bytes).await? {
                    Some(now) => {
                        survey.is_displaced |= now != path;
                        survey.files.push(DataFile { path: store.uri(&now), ..file });
                    }
                    None => survey.lost_files.push(DataFile { path, ..file }),
                }
            }
        }
        Ok(survey)
    }
}

#[cfg(test)]
mod tests {
    use super::unless_lost;
    use std::io;
    use tiering::Reason;
    use tiering::store::{PutError, StoreError};

    const EIO: i32 = 5;
    const EACCES: i32 = 13;

    fn failed_sync(code: i32) -> Result<(), PutError> {
        let source = io::Error::from_raw_os_error(code);
        Err(PutError::Unknown(Reason::of(StoreError::Io { path: "ns/t".into(), source })))
    }

    #[test]
    fn a_restore_goes_on_if_it_may_not_sync_a_folder() {
        assert_eq!(unless_lost(failed_sync(EACCES)), Ok(None));
        assert!(unless_lost(failed_sync(EIO)).is_err());
    }
}
