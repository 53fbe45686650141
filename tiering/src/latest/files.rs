//! Reads and writes the Parquet files of a state table.
//!
//! A state table has the newest row of each key. Its *typed* columns are decoded from the values, and the *fixed* ones of
//! `LATEST` follow them. An *lsn* is a change's position in the source database's log: without one it is 0 in a row and null in a
//! file.

use super::{ChangePosition, StateRow};
use crate::LakeError;
use crate::columns::Columns;
use crate::row_error::{self, RowReason};
use crate::schema::{self, LATEST};
use crate::store::Store;
use crate::write::parquet::{FilePieces, WRITER_PROPERTIES, batch_rows, writer_options};
use crate::write::rows::{TypedColumns, merge_row_texts, sparse_text_column};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{
    Array, ArrayRef, BinaryArray, Int32Array, Int64Array, RecordBatch, StringArray, TimestampMicrosecondArray,
};
use arrow_buffer::ScalarBuffer;
use arrow_schema::{Schema, SchemaRef};
use bytes::Bytes;
use parquet::arrow::arrow_reader::ParquetRecordBatchReader;
use parquet::arrow::{ArrowWriter, ProjectionMask};
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use std::sync::Arc;

pub(super) const BATCH_ROWS: usize = 4_096;

/// Which columns of a file are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadColumns {
    /// Only those that every state table has.
    Fixed,
    FixedAndTyped,
}

pub(super) async fn open(
    store: &Store,
    path: &str,
    columns: ReadColumns,
) -> Result<ParquetRecordBatchReader, LakeError> {
    // The outer error is a store that did not answer. The inner one is `Damaged`: the file is missing or broken.
    let builder = crate::verify::open(store, path).await??;

    let mut roots = Vec::new();
    for (number, field) in builder.schema().fields().iter().enumerate() {
        if columns == ReadColumns::FixedAndTyped || LATEST.find(field.name()).is_some() {
            roots.push(number);
        }
    }

    let mask = ProjectionMask::roots(builder.parquet_schema(), roots);
    let batch_size = batch_rows(builder.metadata(), BATCH_ROWS);
    builder.with_projection(mask).with_batch_size(batch_size).build().map_err(LakeError::damaged)
}

/// The columns of a batch that every state table has.
struct FixedColumns<'a> {
    partitions: &'a Int32Array,
    offsets: &'a Int64Array,
    timestamps: &'a TimestampMicrosecondArray,
    change_times: &'a TimestampMicrosecondArray,
    lsns: &'a Int64Array,
    errors: &'a StringArray,
    keys: &'a BinaryArray,
    value_offsets: &'a [i32],
    /// The bytes of all values, which rows take slices of without a copy.
    value_bytes: Bytes,
}

impl<'a> FixedColumns<'a> {
    fn of(batch: &'a RecordBatch) -> Option<FixedColumns<'a>> {
        let column = |name| batch.column_by_name(name);
        let values = column(schema::VALUE)?.as_binary_opt::<i32>()?;
        Some(FixedColumns {
            partitions: column(schema::PARTITION)?.as_primitive_opt::<Int32Type>()?,
            offsets: column(schema::OFFSET)?.as_primitive_opt::<Int64Type>()?,
            timestamps: column(schema::TIMESTAMP)?.as_primitive_opt::<TimestampMicrosecondType>()?,
            change_times: column(schema::CHANGE_TIME)?.as_primitive_opt::<TimestampMicrosecondType>()?,
            lsns: column(schema::CHANGE_POSITION)?.as_primitive_opt::<Int64Type>()?,
            errors: column(schema::ERROR)?.as_string_opt::<i32>()?,
            keys: column(schema::KEY)?.as_binary_opt::<i32>()?,
            value_offsets: values.value_offsets(),
            value_bytes: Bytes::from_owner(ScalarBuffer::<u8>::from(values.values().clone())),
        })
    }

    fn row(&self, index: usize) -> StateRow {
        let value_start = |index: usize| self.value_offsets.get(index).map_or(0, |start| *start as usize);
        let lsn = if self.lsns.is_valid(index) { self.lsns.value(index) } else { 0 };

        // Only the change's own error is kept. The other reasons come from decoding, which is done again.
        let error = row_error::change_error(self.errors.value(index)).map(String::from);

        StateRow {
            partition: self.partitions.value(index),
            offset: self.offsets.value(index),
            timestamp_us: self.timestamps.is_valid(index).then(|| self.timestamps.value(index)),
            position: ChangePosition { time_us: self.change_times.value(index), lsn },
            key: super::KeyBytes::from_slice(self.keys.value(index)),
            value: self.value_bytes.slice(value_start(index)..value_start(index + 1)),
            error,
        }
    }
}

/// The rows of a batch whose keys are wanted. Their values share the batch's memory.
pub(super) fn rows(
    batch: &RecordBatch,
    mut is_wanted: impl FnMut(&[u8]) -> bool,
) -> Result<Vec<StateRow>, LakeError> {
    let columns = FixedColumns::of(batch)
        .ok_or_else(|| LakeError::Damaged("a file of the state table lacks a column".into()))?;
    let wanted = (0..batch.num_rows()).filter(|index| is_wanted(columns.keys.value(*index)));
    Ok(wanted.map(|index| columns.row(index)).collect())
}

fn utc_timestamps(micros: impl Iterator<Item = Option<i64>>) -> ArrayRef {
    Arc::new(TimestampMicrosecondArray::from_iter(micros).with_timezone("UTC"))
}

/// A file under construction.
pub(super) struct StateFileWriter {
    schema: SchemaRef,
    parquet: ArrowWriter<FilePieces>,
}

impl StateFileWriter {
    pub fn new(columns: &Columns) -> Result<StateFileWriter, ParquetError> {
        let schema = Arc::new(Schema::new(schema::of_latest(columns)));
        // The usual settings declare the rows sorted by partition and offset, but these are sorted by key.
        let properties = WRITER_PROPERTIES.clone().into_builder().set_sorting_columns(None).build();
        let options = writer_options(&schema)?.with_properties(properties);
        Ok(StateFileWriter {
            parquet: ArrowWriter::try_new_with_options(FilePieces::default(), schema.clone(), options)?,
            schema,
        })
    }

    /// Appends rows, with the typed columns that were decoded from their values.
    pub fn write(&mut self, rows: &[StateRow], typed: TypedColumns) -> Result<(), ParquetError> {
        let change_errors = rows
            .iter()
            .enumerate()
            .filter_map(|(index, row)| Some(RowReason { row: index, text: row.error.clone()? }))
            .collect();
        // `problems` say why a value did not decode, and `notes` why a column lacks what a decoded value had.
        let errors = merge_row_texts(change_errors, merge_row_texts(typed.problems, typed.notes));
        let lsns = rows.iter().map(|row| (row.position.lsn != 0).then_some(row.position.lsn));

        // The order is that of `schema::LATEST`.
        let fixed: [ArrayRef; 9] = [
            Arc::new(Int32Array::from_iter_values(rows.iter().map(|row| row.partition))),
            Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.offset))),
            utc_timestamps(rows.iter().map(|row| row.timestamp_us)),
            utc_timestamps(rows.iter().map(|row| Some(row.position.time_us))),
            Arc::new(Int64Array::from_iter(lsns)),
            sparse_text_column(rows.len(), errors),
            Arc::new(StringArray::from_iter(rows.iter().map(|row| std::str::from_utf8(&row.key).ok()))),
            Arc::new(BinaryArray::from_iter_values(rows.iter().map(|row| &row.key))),
            Arc::new(BinaryArray::from_iter_values(rows.iter().map(|row| &row.value))),
        ];

        let columns = typed.columns.into_iter().chain(fixed).collect();
        self.parquet.write(&RecordBatch::try_new(self.schema.clone(), columns)?)
    }

    /// Returns the file's bytes and its footer.
    pub fn finish(mut self) -> Result<(Vec<Bytes>, ParquetMetaData), ParquetError> {
        let footer = self.parquet.finish()?;
        Ok((std::mem::take(self.parquet.inner_mut()).into_parts(), footer))
    }
}
