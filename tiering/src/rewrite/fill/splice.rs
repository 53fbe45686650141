//! Joins the columns of two Parquet files: the original, and one with the columns to add.
//!
//! Invariants:
//! - Pages are copied unchanged.
//! - Both files have the same rows in the same row groups.
//! - The new columns come before the *blobs* (key, value and headers), as in a file that is written from the log.
//!
//! Called by `fill`.

use super::ErrorColumns;
use crate::cold::seal;
use crate::columns::Columns;
use crate::footer::Provenance;
use crate::schema;
use crate::write::parquet::{
    ARRANGED_WRITER_PROPERTIES, FilePieces, FinishedFile, WRITER_PROPERTIES, writer_options,
};
use arrow_array::{ArrayRef, RecordBatch};
use arrow_schema::Schema;
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::column::writer::ColumnCloseResult;
use parquet::errors::ParquetError;
use parquet::file::metadata::{
    ColumnChunkMetaData, KeyValue, PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader,
};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::reader::ChunkReader;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::{Type, TypePtr};
use std::collections::BTreeSet;
use std::io::Write;
use std::sync::Arc;

/// Reads a file's metadata with its page index.
pub fn metadata<T: ChunkReader>(file: &T) -> Result<ParquetMetaData, ParquetError> {
    ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Optional).parse_and_finish(file)
}

fn top_level_fields(footer: &ParquetMetaData) -> &[TypePtr] {
    footer.file_metadata().schema_descr().root_schema().get_fields()
}

/// Field ids of a file's columns, including those in containers.
pub(super) fn field_ids(footer: &ParquetMetaData) -> BTreeSet<i32> {
    let mut ids = BTreeSet::new();
    collect_field_ids(top_level_fields(footer), &mut ids);
    ids
}

fn collect_field_ids(fields: &[TypePtr], ids: &mut BTreeSet<i32>) {
    for field in fields {
        let info = field.get_basic_info();
        if info.has_id() {
            ids.insert(info.id());
        }
        if field.is_group() {
            collect_field_ids(field.get_fields(), ids);
        }
    }
}

/// Whether some row has a value in this column; true where the file does not say.
pub(super) fn has_values(footer: &ParquetMetaData, name: &str) -> bool {
    let has_name =
        |chunk: &&ColumnChunkMetaData| chunk.column_path().parts().first().is_some_and(|part| part == name);
    footer.row_groups().iter().any(|row_group| {
        let Some(chunk) = row_group.columns().iter().find(has_name) else { return false };
        let nulls = chunk.statistics().and_then(|stats| stats.null_count_opt());
        nulls.is_none_or(|nulls| nulls < row_group.num_rows() as u64)
    })
}

/// The new columns under construction, as a file of their own.
pub(super) struct AddedColumns {
    schema: Arc<Schema>,
    writer: ArrowWriter<Vec<u8>>,
}

impl AddedColumns {
    /// If `kafka_schema_id` and `kafka_error` are rewritten, they follow `columns` and replace the file's own.
    pub fn new(columns: &Columns, error_columns: ErrorColumns) -> Result<AddedColumns, ParquetError> {
        let mut fields: Vec<_> = columns.fields().into_iter().map(Arc::new).collect();
        if error_columns == ErrorColumns::Rewrite {
            for field in schema::TABLE.fields() {
                if [schema::SCHEMA_ID, schema::ERROR].contains(&field.name().as_str()) {
                    fields.push(field.clone());
                }
            }
        }

        let schema = Arc::new(Schema::new(fields));
        let writer = ArrowWriter::try_new_with_options(Vec::new(), schema.clone(), writer_options(&schema)?)?;
        Ok(AddedColumns { schema, writer })
    }

    pub fn write(&mut self, columns: Vec<ArrayRef>) -> Result<(), ParquetError> {
        self.writer.write(&RecordBatch::try_new(self.schema.clone(), columns)?)
    }

    pub fn end_row_group(&mut self) -> Result<(), ParquetError> {
        self.writer.flush()
    }
}

/// Copies the pages of one leaf column of a row group, with their statistics and page index.
pub(crate) fn copy<T: ChunkReader, W: Write + Send>(
    writer: &mut SerializedRowGroupWriter<'_, W>,
    source: &T,
    footer: &ParquetMetaData,
    group: usize,
    leaf: usize,
) -> Result<(), ParquetError> {
    let missing = || ParquetError::General("a row group lacks a column".into());
    let row_group = footer.row_groups().get(group).ok_or_else(missing)?;
    let chunk = row_group.columns().get(leaf).ok_or_else(missing)?;
    let column_index = footer.column_index().and_then(|index| index.get(group)?.get(leaf));
    let offset_index = footer.offset_index().and_then(|index| index.get(group)?.get(leaf));

    let description = ColumnCloseResult {
        bytes_written: chunk.compressed_size() as u64,
        rows_written: row_group.num_rows() as u64,
        metadata: chunk.clone(),
        bloom_filter: None,
        column_index: column_index.filter(|index| !matches!(index, ColumnIndexMetaData::NONE)).cloned(),
        offset_index: offset_index.cloned(),
    };
    writer.append_column(source, description)
}

/// Which of the two files a column comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnOrigin {
    Original,
    Added,
}

/// A top-level column of the joined file.
struct JoinedColumn {
    field: TypePtr,
    origin: ColumnOrigin,
    /// The positions of its leaf columns in the file that it comes from.
    leaves: std::ops::Range<usize>,
}

fn leaf_count(field: &TypePtr) -> usize {
    if field.is_primitive() { 1 } else { field.get_fields().iter().map(leaf_count).sum() }
}

fn columns_of(footer: &ParquetMetaData, origin: ColumnOrigin) -> Vec<JoinedColumn> {
    let mut columns = Vec::new();
    let mut next_leaf = 0;
    for field in top_level_fields(footer) {
        let leaves = next_leaf..next_leaf + leaf_count(field);
        next_leaf = leaves.end;
        columns.push(JoinedColumn { field: field.clone(), origin, leaves });
    }
    columns
}

/// The columns of the joined file in their order, without the original's that are dropped or that an added one replaces.
fn joined_columns(
    original: &ParquetMetaData,
    added: &ParquetMetaData,
    is_dropped: impl Fn(i32) -> bool,
) -> Vec<JoinedColumn> {
    // The new columns come before the blobs, as in a converted file.
    let mut columns = columns_of(original, ColumnOrigin::Original);
    let first_blob =
        columns.iter().position(|column| column.field.name() == schema::KEY).unwrap_or(columns.len());
    columns.splice(first_blob..first_blob, columns_of(added, ColumnOrigin::Added));

    let added_ids = field_ids(added);
    let stays = |id: i32| !is_dropped(id) && !added_ids.contains(&id);
    columns
        .retain(|column| column.origin == ColumnOrigin::Added || stays(column.field.get_basic_info().id()));
    columns
}

fn row_group_sizes(footer: &ParquetMetaData) -> impl Iterator<Item = i64> {
    footer.row_groups().iter().map(|row_group| row_group.num_rows())
}

/// Builds a file with the columns of `source` and those that were added. `is_dropped` tells by id which to leave out.
pub(super) fn join<T: ChunkReader>(
    source: &T,
    footer: &ParquetMetaData,
    added: AddedColumns,
    is_dropped: impl Fn(i32) -> bool,
    provenance: &Provenance,
) -> Result<FinishedFile, ParquetError> {
    let added_bytes = Bytes::from(added.writer.into_inner()?);
    let added_footer = metadata(&added_bytes)?;
    if !row_group_sizes(footer).eq(row_group_sizes(&added_footer)) {
        return Err(ParquetError::General("the new columns have other row groups".into()));
    }

    let columns = joined_columns(footer, &added_footer, is_dropped);
    let fields = columns.iter().map(|column| column.field.clone()).collect();
    let root =
        Type::group_type_builder(footer.file_metadata().schema().name()).with_fields(fields).build()?;
    // Only a file in offset order declares sorting columns. One in the user's order (arranged) must not begin to.
    let is_ordered = footer.row_groups().iter().all(|group| group.sorting_columns().is_some());
    let properties = if is_ordered { WRITER_PROPERTIES.clone() } else { ARRANGED_WRITER_PROPERTIES.clone() };
    let mut output = SerializedFileWriter::new(FilePieces::default(), Arc::new(root), Arc::new(properties))?;

    for group in 0..footer.num_row_groups() {
        let mut writer = output.next_row_group()?;
        for column in &columns {
            for leaf in column.leaves.clone() {
                match column.origin {
                    ColumnOrigin::Added => copy(&mut writer, &added_bytes, &added_footer, group, leaf)?,
                    ColumnOrigin::Original => copy(&mut writer, source, footer, group, leaf)?,
                }
            }
        }
        writer.close()?;
    }

    // The original's provenance (how it was decoded) and seal (its checksums) do not hold for the new file, which gets its own.
    for pair in footer.file_metadata().key_value_metadata().into_iter().flatten() {
        if !Provenance::has_key(&pair.key) && pair.key != seal::KEY {
            output.append_key_value_metadata(pair.clone());
        }
    }
    for (key, value) in provenance.pairs() {
        output.append_key_value_metadata(KeyValue::new(key.to_string(), value));
    }

    let (new_footer, parts) = seal::finish(&mut output)?;
    let rows = new_footer.file_metadata().num_rows() as usize;
    // The leader epoch only serves to name a file, and this one has its name already.
    Ok(FinishedFile { parts, rows, footer: new_footer, leader_epoch: 0 })
}
