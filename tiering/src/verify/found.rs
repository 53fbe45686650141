//! Reads the rows of one data file, and what its footer says about how they were made.
//!
//! The *frozen* columns are the `kafka_*` ones of every table, and *typed* columns are decoded from the records. A file's
//! *provenance* is the format, schemas and rules by which that was done.
//!
//! Invariants:
//! - A file in a local folder is read in place.
//! - A file in a bucket is fetched whole, up to `FILE_BYTES_MAX`; small ones a few at once, up to `AHEAD_BYTES`.
//! - A file that is not in our format gives a readable error.
//!
//! Called by `verify`.

use super::ParquetInput;
use super::wanted::{BatchProducer, RecordHeader, RecordTime};
use crate::LakeError::{self, Damaged};
use crate::columns::{Columns, RecordArrays, RecordDecoder};
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{id_of, ids};
use crate::rewrite::dropped_records;
use crate::row_error::{self, RowError};
use crate::store::{Store, StoreError};
use crate::write::parquet::batch_rows;
use crate::{Reason, schema};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef, ArrowPrimitiveType, BinaryArray, RecordBatch, StringArray};
use arrow_schema::{ArrowError, Schema};
use futures::future::join_all;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::file::metadata::ParquetMetaData;
use std::fs::File;

const FILE_BYTES_MAX: u64 = 1 << 30;
/// Files that are fetched at once: a table of many small ones would otherwise take a round trip for each.
const AHEAD_FILES: usize = 8;
const AHEAD_BYTES: i64 = 32 << 20;
/// Rows that are compared at once.
const BATCH_ROWS: usize = 2_048;
/// Lower field ids are those of the frozen columns.
const FIRST_TYPED_ID: i32 = 100;

type BatchReader = Box<dyn Iterator<Item = Result<RecordBatch, ArrowError>> + Send>;

/// An open data file, with decoders that work as those did that wrote it.
pub struct DataFileRows {
    reader: BatchReader,
    /// The typed columns that the file has.
    pub columns: Columns,
    /// Decodes values into `columns`.
    pub decoder: Option<RecordDecoder>,
    /// Tells whether a value parses, and so whether its record may have been dropped.
    pub parser: Option<RecordDecoder>,
    /// How many records were dropped because they did not parse.
    pub dropped: u64,
    pub provenance: Provenance,
}

/// Why a file cannot be compared.
pub enum OpenError {
    /// The store did not answer, so there is no verdict.
    Store(StoreError),
    /// It is gone, or broken: its rows are not in the table.
    Lost(String),
}

/// A file that is to be fetched, with its size.
pub struct SizedFile<T> {
    pub file: T,
    pub bytes: i64,
}

/// Splits files into groups that are fetched together.
pub fn fetch_groups<T>(files: Vec<SizedFile<T>>) -> Vec<Vec<T>> {
    let mut groups: Vec<Vec<T>> = Vec::new();
    let mut group_bytes = 0_i64;
    for SizedFile { file, bytes } in files {
        group_bytes = bytes.saturating_add(group_bytes);
        match groups.last_mut() {
            Some(group) if group.len() < AHEAD_FILES && group_bytes <= AHEAD_BYTES => group.push(file),
            _ => {
                group_bytes = bytes;
                groups.push(vec![file]);
            }
        }
    }
    groups
}

/// The path below the lake's root of a file that a manifest names by its URI.
pub fn path_of(store: &Store, file: &DataFile) -> Result<String, StoreError> {
    store.path_of(&file.path).ok_or_else(|| StoreError::NotOurs(file.path.clone()))
}

impl DataFileRows {
    /// Opens a group of files concurrently; each may be unreadable by itself.
    pub async fn open_all(
        store: &Store,
        paths: &[&str],
        table: &Columns,
    ) -> Vec<Result<DataFileRows, OpenError>> {
        join_all(paths.iter().map(|path| Self::open(store, path, table))).await
    }

    async fn open(store: &Store, path: &str, table: &Columns) -> Result<DataFileRows, OpenError> {
        let answer = open(store, path).await.map_err(OpenError::Store)?;
        let builder = answer.map_err(|error| OpenError::Lost(error.into()))?;

        let lost = |error: LakeError| OpenError::Lost(format!("{path}: {error}"));
        let footer = FooterFacts::read(builder.metadata(), builder.schema(), table).map_err(lost)?;
        footer.all_rows(builder).map_err(lost)
    }

    /// Whether the typed columns stand for the values (`lake.format=typed`). Only such a file has `value_rest`, the column for
    /// what no other took.
    pub fn lacks_raw_values(&self) -> bool {
        self.columns.rest().is_some()
    }

    pub fn next(&mut self) -> Result<Option<RowBatch>, LakeError> {
        let Some(batch) = self.reader.next() else { return Ok(None) };
        RowBatch::new(batch.map_err(LakeError::damaged)?).map(Some)
    }
}

/// Opens a Parquet file. The outer error says that the store did not answer, the inner one that the file is gone or broken.
pub async fn open(
    store: &Store,
    path: &str,
) -> Result<Result<ParquetRecordBatchReaderBuilder<ParquetInput>, LakeError>, StoreError> {
    let gone = || Ok(Err(Damaged(format!("{path} is missing").into())));
    let input = match store.local_path(path) {
        Some(local) => match File::open(local).and_then(ParquetInput::local) {
            Ok(input) => input,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return gone(),
            Err(source) => return Err(StoreError::Io { path: path.to_string(), source }),
        },
        None => match store.get(path, FILE_BYTES_MAX).await? {
            Some(bytes) => ParquetInput::Fetched(bytes),
            None => return gone(),
        },
    };
    Ok(ParquetRecordBatchReaderBuilder::try_new(input).map_err(|error| Damaged(Reason::of(error).at(path))))
}

/// What a file's footer says of how its rows were made.
pub struct FooterFacts {
    columns: Columns,
    provenance: Provenance,
    dropped: u64,
}

impl FooterFacts {
    /// Fails if the file has a typed column that `table` lacks.
    pub fn read(
        footer: &ParquetMetaData,
        schema: &Schema,
        table: &Columns,
    ) -> Result<FooterFacts, LakeError> {
        let mut typed_columns = Vec::new();
        for id in ids(schema.fields()).into_iter().filter(|id| *id >= FIRST_TYPED_ID) {
            let Some(column) = table.by_id(id) else {
                return Err(Damaged(format!("the table has no column with the id {id}").into()));
            };
            typed_columns.push(column.clone());
        }

        let provenance = Provenance::from_footer(footer);
        // Gives each column the rules by which this file filled it, which may differ from the table's current ones.
        let columns = provenance.columns(typed_columns.into_iter());
        Ok(FooterFacts { columns, provenance, dropped: dropped_records(footer) })
    }

    /// A decoder that tells which values the file's writer could not parse.
    /// `None` if the writer decoded no values, or the footer's CSV header cannot be used.
    pub fn parser(&self) -> Option<RecordDecoder> {
        self.provenance.decoder(&self.columns)?.ok()
    }

    /// Prepares all rows of the file for comparison.
    pub fn all_rows(
        &self,
        builder: ParquetRecordBatchReaderBuilder<ParquetInput>,
    ) -> Result<DataFileRows, LakeError> {
        // Batches get fewer rows if the rows are large.
        let batch_size = batch_rows(builder.metadata(), BATCH_ROWS);
        let reader = builder.with_batch_size(batch_size).build().map_err(LakeError::damaged)?;
        self.rows(Box::new(reader))
    }

    /// Prepares those rows of the file for comparison that `reader` gives.
    pub fn rows(&self, reader: BatchReader) -> Result<DataFileRows, LakeError> {
        let new_decoder = || self.provenance.decoder(&self.columns).transpose().map_err(LakeError::damaged);
        // A file of Lipno's format version 1 without typed columns records only how its dropped values were decoded.
        let only_parses = self.provenance.has_v1_rules && self.columns.is_empty();
        Ok(DataFileRows {
            reader,
            columns: self.columns.clone(),
            decoder: if only_parses { None } else { new_decoder()? },
            parser: new_decoder()?,
            dropped: self.dropped,
            provenance: self.provenance.clone(),
        })
    }
}

/// Some rows of a data file, with the frozen columns at hand.
pub struct RowBatch {
    pub arrow: RecordBatch,
    pub partitions: Vec<i32>,
    pub offsets: Vec<i64>,
    pub append_us: Vec<i64>,
    keys: BinaryArray,
    values: BinaryArray,
    errors: StringArray,
}

fn wrong_type(name: &str) -> LakeError {
    Damaged(format!("column {name} has another type").into())
}

fn as_numbers<T: ArrowPrimitiveType>(column: &ArrayRef, name: &str) -> Result<Vec<T::Native>, LakeError> {
    let numbers = column.as_primitive_opt::<T>().ok_or_else(|| wrong_type(name))?;
    Ok(numbers.values().to_vec())
}

fn as_binary(column: &ArrayRef, name: &str) -> Result<BinaryArray, LakeError> {
    column.as_binary_opt::<i32>().cloned().ok_or_else(|| wrong_type(name))
}

impl RowBatch {
    fn new(arrow: RecordBatch) -> Result<RowBatch, LakeError> {
        let column = |name: &str| {
            arrow.column_by_name(name).ok_or_else(|| Damaged(format!("no column {name}").into()))
        };
        let partitions = column(schema::PARTITION)?;
        let append_times = column(schema::APPEND_TIME)?;
        let errors = column(schema::ERROR)?;

        Ok(RowBatch {
            partitions: as_numbers::<Int32Type>(partitions, schema::PARTITION)?,
            offsets: as_numbers::<Int64Type>(column(schema::OFFSET)?, schema::OFFSET)?,
            append_us: as_numbers::<TimestampMicrosecondType>(append_times, schema::APPEND_TIME)?,
            keys: as_binary(column(schema::KEY)?, schema::KEY)?,
            values: as_binary(column(schema::VALUE)?, schema::VALUE)?,
            errors: errors.as_string_opt::<i32>().cloned().ok_or_else(|| wrong_type(schema::ERROR))?,
            arrow,
        })
    }

    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    /// The rows as a decoder takes them.
    pub fn records(&self) -> RecordArrays<'_> {
        let headers = self.arrow.column_by_name(schema::HEADERS).and_then(|column| column.as_list_opt());
        RecordArrays { values: &self.values, keys: Some(&self.keys), headers, append_us: &self.append_us }
    }

    /// Finds a typed column by its id, because names may have moved since the file was written.
    pub fn typed_column(&self, id: i32) -> Option<&ArrayRef> {
        let position = self.arrow.schema_ref().fields().iter().position(|field| id_of(field) == id)?;
        self.arrow.columns().get(position)
    }

    pub fn schema_id(&self, row: usize) -> Option<&str> {
        let ids = self.arrow.column_by_name(schema::SCHEMA_ID)?.as_string_opt::<i32>()?;
        ids.is_valid(row).then(|| ids.value(row))
    }

    /// A row's value in a column of numbers; `None` if it is null, or the column is missing or of another type.
    fn number<T: ArrowPrimitiveType>(&self, name: &str, row: usize) -> Option<T::Native> {
        let numbers = self.arrow.column_by_name(name)?.as_primitive_opt::<T>()?;
        numbers.is_valid(row).then(|| numbers.value(row))
    }

    /// A row's timestamp: from its column or, if that could not hold it, from `kafka_error`.
    pub fn timestamp(&self, row: usize) -> Option<RecordTime> {
        let times =
            self.arrow.column_by_name(schema::TIMESTAMP)?.as_primitive_opt::<TimestampMicrosecondType>()?;
        if times.is_valid(row) {
            Some(RecordTime::Micros(times.value(row)))
        } else {
            self.parsed_error(row).timestamp_ms.map(RecordTime::OutOfRangeMs)
        }
    }

    pub fn leader_epoch(&self, row: usize) -> Option<i32> {
        self.number::<Int32Type>(schema::LEADER_EPOCH, row)
    }

    pub fn attributes(&self, row: usize) -> Option<i32> {
        self.number::<Int32Type>(schema::ATTRIBUTES, row)
    }

    pub fn base_offset(&self, row: usize) -> Option<i64> {
        self.number::<Int64Type>(schema::BATCH_BASE_OFFSET, row)
    }

    pub fn producer(&self, row: usize) -> Option<BatchProducer> {
        Some(BatchProducer {
            id: self.number::<Int64Type>(schema::PRODUCER_ID, row)?,
            epoch: self.number::<Int32Type>(schema::PRODUCER_EPOCH, row)?,
            base_sequence: self.number::<Int32Type>(schema::BASE_SEQUENCE, row)?,
        })
    }

    pub fn key(&self, row: usize) -> Option<&[u8]> {
        self.keys.is_valid(row).then(|| self.keys.value(row))
    }

    pub fn value(&self, row: usize) -> Option<&[u8]> {
        self.values.is_valid(row).then(|| self.values.value(row))
    }

    pub fn has_error(&self, row: usize) -> bool {
        self.errors.is_valid(row)
    }

    /// The parts of a row's `kafka_error`, which also keeps timestamps and header names that their columns cannot hold.
    pub fn parsed_error(&self, row: usize) -> RowError<'_> {
        if self.has_error(row) { RowError::parse(self.errors.value(row)) } else { RowError::default() }
    }

    /// Whether the row says that its value did not parse.
    pub fn says_unparsed(&self, row: usize) -> bool {
        self.has_error(row) && row_error::mentions_undecoded_value(self.errors.value(row))
    }

    /// Headers as they were sent; `None` if the column is not as it should be.
    pub fn headers(&self, row: usize) -> Option<Vec<RecordHeader>> {
        let lists = self.arrow.column_by_name(schema::HEADERS)?.as_list_opt::<i32>()?;
        if lists.is_null(row) {
            return None;
        }

        let pairs = lists.value(row);
        let pairs = pairs.as_struct_opt()?;
        let keys = pairs.column_by_name("key")?.as_string_opt::<i32>()?;
        let values = pairs.column_by_name("value")?.as_binary_opt::<i32>()?;

        // The bytes of a name that is not UTF-8 are in `kafka_error`.
        let names = self.parsed_error(row).header_names(keys.iter().map(Option::unwrap_or_default));
        let headers =
            names.zip(values).map(|(name, value)| RecordHeader { name, value: value.map(<[u8]>::to_vec) });
        Some(headers.collect())
    }
}
