//! Joins the columns of two Parquet files: the original, and one with the columns to add.
//!
//! Invariants:
//! - Pages are copied unchanged.
//! - Both files have the same rows in the same row groups.
//! - The new columns come before the blobs, as in a converted file.
//!
//! Called by `fill`.

use crate::cold::seal;
use crate::columns::Columns;
use crate::footer::Provenance;
use crate::schema;
use crate::write::parquet::{ARRANGED, Finished, PROPERTIES, Pieces, options};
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

fn fields(file: &ParquetMetaData) -> &[TypePtr] {
    file.file_metadata().schema_descr().root_schema().get_fields()
}

/// Field ids of a file's columns, including those in containers.
pub fn ids(file: &ParquetMetaData) -> BTreeSet<i32> {
    fn add(t: &TypePtr, all: &mut BTreeSet<i32>) {
        let info = t.get_basic_info();
        all.extend(info.has_id().then(|| info.id()));
        if t.is_group() {
            t.get_fields().iter().for_each(|f| add(f, all));
        }
    }
    let mut all = BTreeSet::new();
    fields(file).iter().for_each(|f| add(f, &mut all));
    all
}

/// Whether some row has a value in this column; true where the file does not say.
pub fn has_values(file: &ParquetMetaData, name: &str) -> bool {
    let is_it = |c: &&ColumnChunkMetaData| c.column_path().parts().first().is_some_and(|part| part == name);
    let chunks = file.row_groups().iter().filter_map(|g| Some((g, g.columns().iter().find(is_it)?)));
    let mut all = chunks.map(|(g, c)| (g.num_rows(), c.statistics().and_then(|s| s.null_count_opt())));
    all.any(|(rows, nulls)| nulls.is_none_or(|n| n < rows as u64))
}

/// The new columns under construction, as a file of their own.
pub struct Added {
    schema: Arc<Schema>,
    writer: ArrowWriter<Vec<u8>>,
}

impl Added {
    /// With `has_errors`, a new `kafka_schema_id` and `kafka_error` are included and replace the file's own.
    pub fn new(columns: &Columns, has_errors: bool) -> Result<Added, ParquetError> {
        let errors = schema::TABLE
            .fields()
            .iter()
            .filter(|f| has_errors && [schema::SCHEMA_ID, schema::ERROR].contains(&f.name().as_str()));
        let fields = columns.fields().into_iter().map(Arc::new).chain(errors.cloned());
        let schema = Arc::new(Schema::new(fields.collect::<Vec<_>>()));
        let writer = ArrowWriter::try_new_with_options(Vec::new(), schema.clone(), options(&schema)?)?;
        Ok(Added { schema, writer })
    }

    pub fn write(&mut self, columns: Vec<ArrayRef>) -> Result<(), ParquetError> {
        self.writer.write(&RecordBatch::try_new(self.schema.clone(), columns)?)
    }

    pub fn end_group(&mut self) -> Result<(), ParquetError> {
        self.writer.flush()
    }
}

/// Copies one column of a row group.
pub(crate) fn copy<T: ChunkReader, W: Write + Send>(
    to: &mut SerializedRowGroupWriter<'_, W>,
    from: &T,
    file: &ParquetMetaData,
    (group, leaf): (usize, usize),
) -> Result<(), ParquetError> {
    let metadata = file.row_groups().get(group).and_then(|g| g.columns().get(leaf));
    let metadata =
        metadata.ok_or_else(|| ParquetError::General("a row group lacks a column".into()))?.clone();
    let rows = file.row_groups().get(group).map_or(0, |g| g.num_rows());
    let pages = file.column_index().and_then(|i| i.get(group)?.get(leaf)).cloned();
    let close = ColumnCloseResult {
        bytes_written: metadata.compressed_size() as u64,
        rows_written: rows as u64,
        metadata,
        bloom_filter: None,
        column_index: pages.filter(|p| !matches!(p, ColumnIndexMetaData::NONE)),
        offset_index: file.offset_index().and_then(|i| i.get(group)?.get(leaf)).cloned(),
    };
    to.append_column(from, close)
}

/// Which file an output column comes from, and its leaf columns there.
struct ColumnOrigin {
    is_new: bool,
    leaves: std::ops::Range<usize>,
}

/// The columns of both files in their order, without those that are `dropped`.
fn places(
    old: &ParquetMetaData,
    new: &ParquetMetaData,
    dropped: impl Fn(i32) -> bool,
) -> (Vec<TypePtr>, Vec<ColumnOrigin>) {
    fn leaves(t: &Type) -> usize {
        if t.is_primitive() { 1 } else { t.get_fields().iter().map(|f| leaves(f)).sum() }
    }
    let of = |file: &ParquetMetaData, is_new: bool| {
        let mut at = 0;
        let one = |f: &TypePtr| {
            let from = at;
            at += leaves(f);
            (f.clone(), ColumnOrigin { is_new, leaves: from..at })
        };
        fields(file).iter().map(one).collect::<Vec<_>>()
    };
    let mut all = of(old, false);
    let blobs = all.iter().position(|(f, _)| f.name() == schema::KEY).unwrap_or(all.len());
    all.splice(blobs..blobs, of(new, true));
    all.into_iter().filter(|(f, place)| place.is_new || !dropped(f.get_basic_info().id())).unzip()
}

/// The rows of `source` with the columns that were added.
pub fn join<T: ChunkReader>(
    source: &T,
    file: &ParquetMetaData,
    added: Added,
    dropped: impl Fn(i32) -> bool,
    provenance: &Provenance,
) -> Result<Finished, ParquetError> {
    let new = Bytes::from(added.writer.into_inner()?);
    let new_file = metadata(&new)?;
    let same = |a: &ParquetMetaData, b: &ParquetMetaData| {
        a.row_groups().iter().map(|g| g.num_rows()).eq(b.row_groups().iter().map(|g| g.num_rows()))
    };
    if !same(file, &new_file) {
        return Err(ParquetError::General("the new columns have other row groups".into()));
    }
    let new_ids = ids(&new_file);
    let (types, places) = places(file, &new_file, |id| dropped(id) || new_ids.contains(&id));
    let root = Type::group_type_builder(file.file_metadata().schema().name()).with_fields(types).build()?;
    let is_ordered = file.row_groups().iter().all(|group| group.sorting_columns().is_some());
    let properties = if is_ordered { PROPERTIES.clone() } else { ARRANGED.clone() };
    let mut out = SerializedFileWriter::new(Pieces::default(), Arc::new(root), Arc::new(properties))?;
    for group in 0..file.num_row_groups() {
        let mut writer = out.next_row_group()?;
        for place in &places {
            for leaf in place.leaves.clone() {
                match place.is_new {
                    true => copy(&mut writer, &new, &new_file, (group, leaf))?,
                    false => copy(&mut writer, source, file, (group, leaf))?,
                }
            }
        }
        writer.close()?;
    }
    let had = file.file_metadata().key_value_metadata().into_iter().flatten();
    let pairs = provenance.pairs().into_iter().map(|(key, value)| KeyValue::new(key.to_string(), value));
    had.filter(|p| !Provenance::has_key(&p.key) && p.key != seal::KEY)
        .cloned()
        .chain(pairs)
        .for_each(|p| out.append_key_value_metadata(p));
    let (footer, parts) = seal::finish(&mut out)?;
    let rows = footer.file_metadata().num_rows() as usize;
    Ok(Finished { parts, rows, footer, leader_epoch: 0 })
}
