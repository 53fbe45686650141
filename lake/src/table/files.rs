//! The data files of a table's version: by their kind, by their names, and by their offsets.
//!
//! *Ordered* files are sorted by Kafka partition and offset. *Arranged* ones follow the user's partitions and sort order, and the
//! table `<table>_log` may have ordered copies of their rows. The *record* is the table's entry in Raft.

use crate::table::{columns, record};
use metadata::LakeTable;
use tiering::LakeError;
use tiering::arrange::plan::FilesByLayout;
use tiering::cold::{ColdIndex, TableIndex};
use tiering::iceberg::manifest::{DataFile, ManifestFile};
use tiering::iceberg::schema::id_by_name;
use tiering::layout::OrderedFileName;
use tiering::rewrite::compact::NamedFile;
use tiering::store::Store;

/// The files of the version that the record names, divided into ordered, arranged, and those of `<table>_log`.
pub async fn by_kind(store: &Store, table: &LakeTable) -> Result<FilesByLayout, LakeError> {
    Ok(FilesByLayout::of(record::files(store, table).await?, record::log_files(store, table).await?))
}

/// The manifests of the version that the record names, and those of its `<table>_log`.
pub(crate) async fn manifests(store: &Store, table: &LakeTable) -> Result<Vec<ManifestFile>, LakeError> {
    let mut all = record::manifests(store, table).await?;
    all.extend(record::manifests(store, &table.log().map(record::as_table).unwrap_or_default()).await?);
    Ok(all)
}

/// A file's lower or upper bound of a column that every table has, and that is a whole number or a time.
pub(crate) fn bound(bounds: &std::collections::BTreeMap<i32, Vec<u8>>, column: &str) -> Option<i64> {
    let bytes = bounds.get(&id_by_name(column))?;
    if let Some(long) = bytes.first_chunk() {
        return Some(i64::from_le_bytes(*long));
    }

    let int = bytes.first_chunk()?;
    Some(i32::from_le_bytes(*int).into())
}

/// A table's ordered files with their parsed names. A file whose name does not parse is left out, and so is never touched.
pub(crate) async fn named(store: &Store, table: &LakeTable) -> Result<Vec<NamedFile>, LakeError> {
    Ok(record::files(store, table).await?.into_iter().filter_map(|file| named_one(store, file)).collect())
}

/// A file with its parsed name; `None` if that does not parse.
pub(crate) fn named_one(store: &Store, file: DataFile) -> Option<NamedFile> {
    let path = store.path_of(&file.path)?;
    Some(NamedFile { name: OrderedFileName::parse(&path)?, file })
}

/// The ordered files of the version that the record names, with those of its `<table>_log`.
pub async fn data_files(store: &Store, table: &LakeTable) -> Result<Vec<DataFile>, LakeError> {
    let files = by_kind(store, table).await?;
    Ok([files.ordered, files.log].concat())
}

/// Only files that lack the records' raw values have the column `value_rest`, so an index knows them by it.
fn rest_id(table: &LakeTable) -> Option<i32> {
    columns::of_table(table).rest().map(|rest| rest.id)
}

/// The index that finds offsets in these files of a table.
pub fn index_of(store: &Store, table: &LakeTable, files: &[DataFile]) -> ColdIndex {
    ColdIndex::of(store, files, rest_id(table))
}

/// The index that finds offsets in the version that the record names. It keeps what the index `before` has read.
pub(crate) async fn open_index(
    store: &Store,
    table: &LakeTable,
    before: Option<&TableIndex>,
) -> Result<TableIndex, LakeError> {
    TableIndex::open(store, manifests(store, table).await?, rest_id(table), table.offsets.clone(), before)
        .await
}
