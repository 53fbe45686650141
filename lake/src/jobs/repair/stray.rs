//! Describes the table in a folder that the cluster has no record of, such as one that a restore has left out.

use crate::table::expired;
use crate::table::lake::Lake;
use metadata::{Image, LakeTable};
use std::collections::BTreeMap;
use tiering::LakeError::{self, Damaged, Refused};
use tiering::iceberg::metadata::{OFFSETS, TableMetadata, parse_offsets};
use tiering::store::Store;
use tiering::{layout, read};

/// What the folder's metadata files still tell. Its data files may reach further.
#[derive(Default)]
pub(super) struct StrayOffsets {
    /// Below these offsets, rows have expired.
    pub starts: BTreeMap<i32, i64>,
    pub ends: BTreeMap<i32, i64>,
}

/// The place of a folder's files before they were moved to `lost+found/`.
pub(super) fn home(location: &str) -> &str {
    location.strip_prefix(&layout::lost_and_found("")).unwrap_or(location)
}

/// A record that has only the table's place. Fails for a folder that a known table has, because its rights would be bypassed.
pub(super) fn record(lake: &Lake, image: &Image, folder: &str) -> Result<LakeTable, LakeError> {
    let location = folder.trim_end_matches('/');
    let (namespace, name) = home(location).split_once('/').unwrap_or_default();

    let is_own = namespace == lake.namespace
        || image.lake.values().any(|table| layout::namespace(&table.location) == namespace);
    if !is_own || !layout::is_plain_name(name) {
        return Err(Refused(
            format!(
                "--from-folder needs a table's folder in a namespace of this cluster, such as {}/orders",
                lake.namespace
            )
            .into(),
        ));
    }

    // `beside` lists the topic's other tables: its dead letters, `<table>_log` and `<table>_latest`.
    let has_it =
        |table: &LakeTable| table.location == location || table.beside().any(|(_, at, _)| at == location);
    if let Some(known) = image.lake.values().find(|table| has_it(table)) {
        return Err(Refused(
            format!("{location} belongs to table {0}. Run `lipno lake repair {0} --as NEW`", known.table)
                .into(),
        ));
    }
    Ok(LakeTable { table: name.into(), location: location.into(), ..LakeTable::default() })
}

/// Reads where a folder's partitions began and ended, from its note of expired rows and its newest metadata.
pub(super) async fn offsets(store: &Store, location: &str) -> Result<StrayOffsets, LakeError> {
    let mut known = StrayOffsets { starts: expired::read(store, location).await?, ..StrayOffsets::default() };
    let Some(metadata) = newest_metadata(store, location).await? else { return Ok(known) };

    for (partition, start) in metadata.starts() {
        let noted = known.starts.entry(partition).or_default();
        *noted = start.max(*noted);
    }

    let ends = metadata.current_snapshot().and_then(|snapshot| parse_offsets(snapshot.summary.get(OFFSETS)?));
    Ok(StrayOffsets { ends: ends.unwrap_or_default(), ..known })
}

/// The newest metadata file that can be parsed. `record::metadata` would refuse the files in a copy of a lake.
async fn newest_metadata(store: &Store, location: &str) -> Result<Option<TableMetadata>, LakeError> {
    let objects = store.list_all(location).await?.into_iter();
    let versions: BTreeMap<u64, String> = objects
        .filter_map(|object| Some((layout::parse_metadata_file(&object.path)?, object.path)))
        .collect();

    for path in versions.values().rev() {
        let bytes = match read::fetch(store, &store.uri(path)).await {
            Err(Damaged(_)) => continue,
            fetched => fetched?,
        };
        if let Ok(metadata) = serde_json::from_slice(&bytes) {
            return Ok(Some(metadata));
        }
    }
    Ok(None)
}
