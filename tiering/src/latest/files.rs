//! Reads and writes the Parquet files of a state table.

use super::{OF_CHANGE, Position, Row};
use crate::LakeError;
use crate::columns::Columns;
use crate::schema::{self, LATEST};
use crate::store::Store;
use crate::write::parquet::{PROPERTIES, Pieces, batch_rows, options};
use crate::write::rows::{Typed, merged, texts};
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

/// The batches of a file; with its typed columns only if `is_whole`.
pub(super) async fn open(
    store: &Store,
    path: &str,
    is_whole: bool,
) -> Result<ParquetRecordBatchReader, LakeError> {
    let builder = crate::verify::open(store, path).await??;
    let fields = builder.schema().fields().iter().enumerate();
    let roots =
        Vec::from_iter(fields.filter(|(_, f)| is_whole || LATEST.find(f.name()).is_some()).map(|(n, _)| n));
    let (mask, rows) =
        (ProjectionMask::roots(builder.parquet_schema(), roots), batch_rows(builder.metadata(), BATCH_ROWS));
    builder.with_projection(mask).with_batch_size(rows).build().map_err(LakeError::damaged)
}

/// The rows of a batch whose keys are wanted. Their values share the batch's memory.
pub(super) fn rows(
    batch: &RecordBatch,
    mut is_wanted: impl FnMut(&[u8]) -> bool,
) -> Result<Vec<Row>, LakeError> {
    let column = |name| batch.column_by_name(name);
    let mut read = || {
        let [offsets, lsns] = [schema::OFFSET, schema::CHANGE_POSITION]
            .map(|name| column(name)?.as_primitive_opt::<Int64Type>());
        let [stamps, times] = [schema::TIMESTAMP, schema::CHANGE_TIME]
            .map(|name| column(name)?.as_primitive_opt::<TimestampMicrosecondType>());
        let [keys, values] = [schema::KEY, schema::VALUE].map(|name| column(name)?.as_binary_opt::<i32>());
        let (partitions, errors) = (
            column(schema::PARTITION)?.as_primitive_opt::<Int32Type>()?,
            column(schema::ERROR)?.as_string_opt::<i32>()?,
        );
        let (offsets, lsns, stamps, times, keys, values) = (offsets?, lsns?, stamps?, times?, keys?, values?);
        let (all, ends) =
            (Bytes::from_owner(ScalarBuffer::<u8>::from(values.values().clone())), values.value_offsets());
        let end = |at: usize| ends.get(at).map_or(0, |end| *end as usize);
        let row = |at| Row {
            partition: partitions.value(at),
            offset: offsets.value(at),
            timestamp_us: stamps.is_valid(at).then(|| stamps.value(at)),
            position: Position {
                time_us: times.value(at),
                lsn: if lsns.is_valid(at) { lsns.value(at) } else { 0 },
            },
            key: super::Short::from_slice(keys.value(at)),
            value: all.slice(end(at)..end(at + 1)),
            // The other reasons come from decoding, which is done again.
            error: errors
                .value(at)
                .split("; ")
                .next()
                .filter(|why| why.starts_with(OF_CHANGE))
                .map(String::from),
        };
        Some((0..batch.num_rows()).filter(|at| is_wanted(keys.value(*at))).map(row).collect())
    };
    read().ok_or_else(|| LakeError::Damaged("a file of the state table lacks a column".into()))
}

/// A file under construction.
pub(super) struct Writer {
    schema: SchemaRef,
    parquet: ArrowWriter<Pieces>,
}

impl Writer {
    pub fn new(columns: &Columns) -> Result<Writer, ParquetError> {
        let schema = Arc::new(Schema::new(schema::of_latest(columns)));
        let properties = PROPERTIES.clone().into_builder().set_sorting_columns(None).build();
        let options = options(&schema)?.with_properties(properties);
        Ok(Writer {
            parquet: ArrowWriter::try_new_with_options(Pieces::default(), schema.clone(), options)?,
            schema,
        })
    }

    pub fn write(&mut self, rows: &[Row], typed: Typed) -> Result<(), ParquetError> {
        let times = |of: fn(&Row) -> Option<i64>| {
            Arc::new(TimestampMicrosecondArray::from_iter(rows.iter().map(of)).with_timezone("UTC"))
        };
        let own = rows.iter().enumerate().filter_map(|(at, row)| Some((at, row.error.clone()?))).collect();
        let frozen: [ArrayRef; 9] = [
            Arc::new(Int32Array::from_iter_values(rows.iter().map(|row| row.partition))),
            Arc::new(Int64Array::from_iter_values(rows.iter().map(|row| row.offset))),
            times(|row| row.timestamp_us),
            times(|row| Some(row.position.time_us)),
            Arc::new(Int64Array::from_iter(
                rows.iter().map(|row| Some(row.position.lsn).filter(|lsn| *lsn != 0)),
            )),
            texts(rows.len(), merged(own, merged(typed.problems, typed.notes))),
            Arc::new(StringArray::from_iter(rows.iter().map(|row| std::str::from_utf8(&row.key).ok()))),
            Arc::new(BinaryArray::from_iter_values(rows.iter().map(|row| &row.key))),
            Arc::new(BinaryArray::from_iter_values(rows.iter().map(|row| &row.value))),
        ];
        self.parquet.write(&RecordBatch::try_new(
            self.schema.clone(),
            typed.columns.into_iter().chain(frozen).collect(),
        )?)
    }

    pub fn finish(mut self) -> Result<(Vec<Bytes>, ParquetMetaData), ParquetError> {
        let footer = self.parquet.finish()?;
        Ok((std::mem::take(self.parquet.inner_mut()).into_parts(), footer))
    }
}
