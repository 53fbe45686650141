//! Reads the rows of one data file, and what its footer says about how they were made.
//!
//! Invariants:
//! - A file in a local folder is read in place.
//! - A file in a bucket is fetched whole, up to `FILE_BYTES_MAX`; small ones a few at once, up to `AHEAD_BYTES`.
//! - A file that is not in our format gives a readable error.
//!
//! Called by `verify`.

use super::Input;
use crate::LakeError::{self, Damaged};
use crate::columns::{Columns, Decoder, Records};
use crate::footer::Provenance;
use crate::iceberg::schema::{id_of, ids};
use crate::row_error::RowError;
use crate::schema;
use crate::store::{Store, StoreError};
use crate::write::parquet::{DROPPED, batch_rows};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef, BinaryArray, RecordBatch, StringArray};
use arrow_schema::{ArrowError, Schema};
use futures::future::join_all;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use parquet::file::metadata::ParquetMetaData;
use std::fs::File;

const FILE_BYTES_MAX: u64 = 1 << 30;
/// Files that are fetched at once: a table of many small ones would otherwise take a round trip for each.
const AHEAD: usize = 8;
const AHEAD_BYTES: i64 = 32 << 20;
/// What `kafka_error` says of a value that did not parse.
const UNPARSED: &str = "value is not a ";
/// Rows that are compared at once.
pub const ROWS: usize = 2_048;

type Reader = Box<dyn Iterator<Item = Result<RecordBatch, ArrowError>> + Send>;

pub struct DataFileRows {
    reader: Reader,
    /// The typed columns that the file has.
    pub columns: Columns,
    pub decoder: Option<Decoder>,
    /// Tells which values were dropped.
    pub parser: Option<Decoder>,
    pub dropped: u64,
    pub provenance: Provenance,
}

/// Why a file cannot be compared.
pub enum Unreadable {
    /// The store did not answer, so there is no verdict.
    Store(StoreError),
    /// It is gone, or broken: its rows are not in the table.
    Lost(String),
}

/// Splits files, each with its size, into groups that are fetched together.
pub fn at_once<T>(files: Vec<(T, i64)>) -> Vec<Vec<T>> {
    let mut out: Vec<Vec<T>> = Vec::new();
    let mut bytes = 0_i64;
    for (file, size) in files {
        bytes = size.saturating_add(bytes);
        match out.last_mut() {
            Some(last) if last.len() < AHEAD && bytes <= AHEAD_BYTES => last.push(file),
            _ => {
                bytes = size;
                out.push(vec![file]);
            }
        }
    }
    out
}

impl DataFileRows {
    /// Opens files that `at_once` put together; each may be unreadable by itself.
    pub async fn open_all(
        store: &Store,
        paths: &[&str],
        table: &Columns,
    ) -> Vec<Result<DataFileRows, Unreadable>> {
        join_all(paths.iter().map(|path| Self::open(store, path, table))).await
    }

    async fn open(store: &Store, path: &str, table: &Columns) -> Result<DataFileRows, Unreadable> {
        let builder =
            open(store, path).await.map_err(Unreadable::Store)?.map_err(|e| Unreadable::Lost(e.into()))?;
        let read = || {
            let facts = Facts::of(builder.metadata(), builder.schema(), table)?;
            let rows = batch_rows(builder.metadata(), ROWS);
            let reader = builder.with_batch_size(rows).build().map_err(LakeError::damaged)?;
            facts.rows(Box::new(reader))
        };
        read().map_err(|e| Unreadable::Lost(format!("{path}: {e}")))
    }

    pub fn next(&mut self) -> Result<Option<Batch>, LakeError> {
        match self.reader.next() {
            None => Ok(None),
            Some(Ok(b)) => Batch::of(b).map(Some),
            Some(Err(e)) => Err(LakeError::damaged(e)),
        }
    }
}

/// Opens a file. The inner error: it is gone, or broken.
pub async fn open(
    store: &Store,
    path: &str,
) -> Result<Result<ParquetRecordBatchReaderBuilder<Input>, LakeError>, StoreError> {
    let gone = || Ok(Err(Damaged(format!("{path} is missing"))));
    let input = match store.local_path(path) {
        Some(local) => match File::open(local).and_then(Input::local) {
            Ok(input) => input,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => return gone(),
            Err(source) => return Err(StoreError::Io { path: path.to_string(), source }),
        },
        None => match store.get(path, FILE_BYTES_MAX).await? {
            Some(bytes) => Input::Fetched(bytes),
            None => return gone(),
        },
    };
    Ok(ParquetRecordBatchReaderBuilder::try_new(input).map_err(|e| Damaged(format!("{path}: {e}"))))
}

/// What a file says of how its rows were made.
pub struct Facts {
    columns: Columns,
    provenance: Provenance,
    dropped: u64,
}

impl Facts {
    pub fn of(file: &ParquetMetaData, schema: &Schema, table: &Columns) -> Result<Facts, LakeError> {
        let pairs = file.file_metadata().key_value_metadata();
        let pair = |key: &str| pairs?.iter().find(|p| p.key == key)?.value.clone();
        let mut mine = Vec::new();
        for id in ids(schema.fields()).into_iter().filter(|id| *id >= 100) {
            let column = table.by_id(id);
            mine.push(
                column
                    .cloned()
                    .ok_or_else(|| Damaged(format!("the table has no column with the id {id}")))?,
            );
        }
        let provenance = Provenance::of(file);
        let columns = provenance.columns(mine.into_iter());
        let dropped = pair(DROPPED).and_then(|n| n.parse().ok()).unwrap_or(0);
        Ok(Facts { columns, provenance, dropped })
    }

    /// Tells which values the file has dropped.
    pub fn parser(&self) -> Option<Decoder> {
        self.provenance.decoder(&self.columns)?.ok()
    }

    /// Rows of the file, to be compared.
    pub fn rows(&self, reader: Reader) -> Result<DataFileRows, LakeError> {
        let Facts { columns, provenance, dropped } = self;
        let decoder = || provenance.decoder(columns).transpose().map_err(LakeError::damaged);
        // A file of format version 1 without typed columns records only how its dropped values were decoded.
        let (decoder, parser) = match provenance.is_old && columns.is_empty() {
            true => (None, decoder()?),
            false => (decoder()?, decoder()?),
        };
        let (columns, provenance) = (columns.clone(), provenance.clone());
        Ok(DataFileRows { reader, columns, decoder, parser, dropped: *dropped, provenance })
    }
}

/// Some rows, with the frozen columns at hand.
pub struct Batch {
    pub all: RecordBatch,
    pub partition: Vec<i32>,
    pub offset: Vec<i64>,
    pub append_us: Vec<i64>,
    pub key: BinaryArray,
    pub value: BinaryArray,
    pub error: StringArray,
}

/// A value, or null.
fn get<T, A: Array>(a: &A, row: usize, value: impl Fn(&A, usize) -> T) -> Option<T> {
    a.is_valid(row).then(|| value(a, row))
}

impl Batch {
    fn of(all: RecordBatch) -> Result<Batch, LakeError> {
        let column =
            |name: &str| all.column_by_name(name).ok_or_else(|| Damaged(format!("no column {name}")));
        let wrong = |name: &str| Damaged(format!("column {name} has another type"));
        let longs = |name: &str| -> Result<Vec<i64>, LakeError> {
            Ok(column(name)?.as_primitive_opt::<Int64Type>().ok_or_else(|| wrong(name))?.values().to_vec())
        };
        let blob = |name: &str| -> Result<BinaryArray, LakeError> {
            Ok(column(name)?.as_binary_opt::<i32>().ok_or_else(|| wrong(name))?.clone())
        };
        let partition = column(schema::PARTITION)?.as_primitive_opt::<Int32Type>();
        let append = column(schema::APPEND_TIME)?.as_primitive_opt::<TimestampMicrosecondType>();
        let error = column(schema::ERROR)?.as_string_opt::<i32>();
        Ok(Batch {
            partition: partition.ok_or_else(|| wrong(schema::PARTITION))?.values().to_vec(),
            offset: longs(schema::OFFSET)?,
            append_us: append.ok_or_else(|| wrong(schema::APPEND_TIME))?.values().to_vec(),
            key: blob(schema::KEY)?,
            value: blob(schema::VALUE)?,
            error: error.ok_or_else(|| wrong(schema::ERROR))?.clone(),
            all,
        })
    }

    pub fn len(&self) -> usize {
        self.offset.len()
    }

    pub fn records(&self) -> Records<'_> {
        let headers = self.all.column_by_name(schema::HEADERS).and_then(|all| all.as_list_opt());
        Records { values: &self.value, keys: Some(&self.key), headers, append_us: &self.append_us }
    }

    /// The column with this id: names may have moved since the file was written.
    pub fn typed(&self, id: i32) -> Option<&ArrayRef> {
        let at = self.all.schema_ref().fields().iter().position(|f| id_of(f) == id)?;
        self.all.columns().get(at)
    }

    pub fn schema_id(&self, row: usize) -> Option<&str> {
        let ids = self.all.column_by_name(schema::SCHEMA_ID)?.as_string_opt::<i32>()?;
        ids.is_valid(row).then(|| ids.value(row))
    }

    fn int(&self, name: &str, row: usize) -> Option<i32> {
        get(self.all.column_by_name(name)?.as_primitive_opt::<Int32Type>()?, row, |a, i| a.value(i))
    }

    fn long(&self, name: &str, row: usize) -> Option<i64> {
        get(self.all.column_by_name(name)?.as_primitive_opt::<Int64Type>()?, row, |a, i| a.value(i))
    }

    /// As `Wanted::timestamp`.
    pub fn timestamp(&self, row: usize) -> Option<Result<i64, i64>> {
        let a = self.all.column_by_name(schema::TIMESTAMP)?.as_primitive_opt::<TimestampMicrosecondType>()?;
        get(a, row, |a, i| Ok(a.value(i))).or_else(|| self.parsed_error(row).timestamp_ms.map(Err))
    }

    pub fn leader_epoch(&self, row: usize) -> Option<i32> {
        self.int(schema::LEADER_EPOCH, row)
    }

    pub fn attributes(&self, row: usize) -> Option<i32> {
        self.int(schema::ATTRIBUTES, row)
    }

    pub fn base_offset(&self, row: usize) -> Option<i64> {
        self.long(schema::BATCH_BASE_OFFSET, row)
    }

    pub fn producer(&self, row: usize) -> Option<(i64, i32, i32)> {
        let (epoch, sequence) = (self.int(schema::PRODUCER_EPOCH, row), self.int(schema::BASE_SEQUENCE, row));
        Some((self.long(schema::PRODUCER_ID, row)?, epoch?, sequence?))
    }

    pub fn key(&self, row: usize) -> Option<&[u8]> {
        self.key.is_valid(row).then(|| self.key.value(row))
    }

    pub fn value(&self, row: usize) -> Option<&[u8]> {
        self.value.is_valid(row).then(|| self.value.value(row))
    }

    pub fn has_error(&self, row: usize) -> bool {
        self.error.is_valid(row)
    }

    pub fn parsed_error(&self, row: usize) -> RowError<'_> {
        if self.has_error(row) { RowError::parse(self.error.value(row)) } else { RowError::default() }
    }

    /// The row says that its value did not parse.
    pub fn says_unparsed(&self, row: usize) -> bool {
        self.has_error(row) && self.error.value(row).contains(UNPARSED)
    }

    /// Headers as they were sent; `None` if the column is not as it should be.
    pub fn headers(&self, row: usize) -> Option<Vec<(Vec<u8>, Option<Vec<u8>>)>> {
        let lists = self.all.column_by_name(schema::HEADERS)?.as_list_opt::<i32>()?;
        if lists.is_null(row) {
            return None;
        }
        let pairs = lists.value(row);
        let pairs = pairs.as_struct_opt()?;
        let keys = pairs.column_by_name("key")?.as_string_opt::<i32>()?.clone();
        let values = pairs.column_by_name("value")?.as_binary_opt::<i32>()?.clone();
        let names = self.parsed_error(row).header_names(keys.iter().map(Option::unwrap_or_default));
        Some(names.zip(values.iter().map(|value| value.map(<[u8]>::to_vec))).collect())
    }
}
