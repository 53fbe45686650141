//! Turns record batches into Arrow arrays: one row per record, in offset order.
//!
//! Invariants:
//! - A batch gives all of its rows or, if it cannot be decoded, exactly one row that stands for all of it.
//! - In that row, `kafka_offset` is the base offset (or the range's start, if later), `kafka_error` names the offsets and the
//!   reason, and `kafka_value` holds the batch's bytes, so that nothing is lost with the log.
//! - Control batches give no rows.
//! - Where typed columns replace the values, `kafka_value` holds only those that did not decode.
//! - Null and empty stay distinct. Header lists are never null.
//! - A timestamp that overflows microseconds is null with a `kafka_error`; -1 (none) is null without one.
//! - A header's name that is not UTF-8 has U+FFFD, and its bytes are in `kafka_error`.
//! - Nothing is allocated per record.
//!
//! Called by `convert`.

use crate::columns::RecordArrays;
use crate::row_error::{self, RowError, RowReason};
use crate::schema;
use crate::write::cast::as_type;
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef, BinaryArray, Int32Array, Int64Array, RecordBatch};
use arrow_schema::{ArrowError, DataType, Schema};
use std::sync::Arc;

pub use crate::write::row_builder::RowBuilder;
pub use crate::write::typed::TypedColumns;
pub(crate) use crate::write::typed::{merge_row_texts, schema_id_column, sparse_text_column};

/// In a file that does not keep raw values, this bit of `kafka_attributes` says that the record's value was null.
pub const VALUE_WAS_NULL: i32 = 1 << 16;
/// In a file that does not keep raw values, this bit of `kafka_attributes` says that the record's key was null.
pub const KEY_WAS_NULL: i32 = 1 << 17;

/// The first offset of a run of rows with one leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochStart {
    pub epoch: i32,
    pub offset: i64,
}

/// Begins a new run at `offset`, unless the last run has this epoch.
#[inline]
pub(super) fn note_epoch(starts: &mut Vec<EpochStart>, epoch: i32, offset: i64) {
    if starts.last().is_none_or(|last| last.epoch != epoch) {
        starts.push(EpochStart { epoch, offset });
    }
}

/// Records in the columns that every topic table has. Their values may still become typed columns.
#[derive(Clone)]
pub struct RecordRows {
    pub(super) partition: ArrayRef,
    pub(super) offsets: Int64Array,
    pub(super) timestamp: ArrayRef,
    pub(super) append_time: ArrayRef,
    pub(super) leader_epochs: Int32Array,
    pub(super) attributes: Vec<i32>,
    pub(super) base_offset: ArrayRef,
    pub(super) producer_id: ArrayRef,
    pub(super) producer_epoch: ArrayRef,
    pub(super) base_sequence: ArrayRef,
    /// The few rows that have an error, in order, with its text.
    pub(super) errors: Vec<RowReason>,
    /// The rows that stand for a broken batch, in order. Their value is that batch.
    pub(super) undecodable: Vec<usize>,
    pub(super) key: ArrayRef,
    pub(super) value: BinaryArray,
    pub(super) headers: ArrayRef,
}

impl RecordRows {
    /// Rows that have nothing but values, and are only to be decoded.
    pub(crate) fn of_values(value: BinaryArray) -> RecordRows {
        let len = value.len();
        let nulls = || arrow_array::new_null_array(&DataType::Null, len);
        RecordRows {
            partition: nulls(),
            offsets: Int64Array::new_null(len),
            timestamp: nulls(),
            append_time: nulls(),
            leader_epochs: Int32Array::new_null(len),
            attributes: vec![0; len],
            base_offset: nulls(),
            producer_id: nulls(),
            producer_epoch: nulls(),
            base_sequence: nulls(),
            errors: Vec::new(),
            undecodable: Vec::new(),
            key: nulls(),
            headers: nulls(),
            value,
        }
    }

    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn first_offset(&self) -> Option<i64> {
        self.offsets.values().first().copied()
    }

    pub fn offset(&self, row: usize) -> Option<i64> {
        self.offsets.values().get(row).copied()
    }

    pub fn values(&self) -> &BinaryArray {
        &self.value
    }

    /// The columns that a decoder reads.
    pub fn records(&self) -> RecordArrays<'_> {
        let append_us: &[i64] = match self.append_time.as_primitive_opt::<TimestampMicrosecondType>() {
            Some(times) => times.values(),
            None => &[],
        };
        RecordArrays {
            values: &self.value,
            keys: self.key.as_binary_opt(),
            headers: self.headers.as_list_opt(),
            append_us,
        }
    }

    /// Some of the rows, without a copy of what they hold.
    pub fn slice(&self, from: usize, len: usize) -> RecordRows {
        let to = from + len;
        let is_inside = |row: &usize| (from..to).contains(row);
        let errors = self.errors.iter().filter(|error| is_inside(&error.row));
        RecordRows {
            partition: self.partition.slice(from, len),
            offsets: self.offsets.slice(from, len),
            timestamp: self.timestamp.slice(from, len),
            append_time: self.append_time.slice(from, len),
            leader_epochs: self.leader_epochs.slice(from, len),
            attributes: self.attributes.get(from..to).unwrap_or_default().to_vec(),
            base_offset: self.base_offset.slice(from, len),
            producer_id: self.producer_id.slice(from, len),
            producer_epoch: self.producer_epoch.slice(from, len),
            base_sequence: self.base_sequence.slice(from, len),
            errors: errors
                .map(|error| RowReason { row: error.row - from, text: error.text.clone() })
                .collect(),
            undecodable: self.undecodable.iter().filter(|row| is_inside(row)).map(|row| row - from).collect(),
            key: self.key.slice(from, len),
            value: self.value.slice(from, len),
            headers: self.headers.slice(from, len),
        }
    }

    /// Whether the row's value is a record's, and not a broken batch.
    pub fn is_record(&self, row: usize) -> bool {
        self.undecodable.binary_search(&row).is_err()
    }

    /// Where each run of rows with one leader epoch begins.
    pub(super) fn epochs(&self) -> Vec<EpochStart> {
        let mut starts = Vec::new();
        for (epoch, offset) in self.leader_epochs.values().iter().zip(self.offsets.values()) {
            note_epoch(&mut starts, *epoch, *offset);
        }
        starts
    }

    /// Where each run with one leader epoch begins among the rows at the sorted positions `wanted`. A file's footer lists these
    /// runs, and a file of dead letters takes only the rows of bad records.
    pub(super) fn epochs_of(&self, wanted: &[usize]) -> Vec<EpochStart> {
        let mut starts = Vec::new();
        for &row in wanted {
            if let Some(&epoch) = self.leader_epochs.values().get(row)
                && let Some(offset) = self.offset(row)
            {
                note_epoch(&mut starts, epoch, offset);
            }
        }
        starts
    }

    /// Reads rows back from a file with raw values, to give them other typed columns; `None` if a column is missing or has the
    /// wrong type. Errors about values are dropped, because decoding finds them again.
    pub fn of_file(batch: &RecordBatch) -> Option<RecordRows> {
        let column = |name: &str, data_type: &DataType| as_type(batch.column_by_name(name)?, data_type).ok();
        let ints = |name: &str| Some(column(name, &DataType::Int32)?.as_primitive::<Int32Type>().clone());

        let error_column = column(schema::ERROR, &DataType::Utf8)?;
        let mut errors = Vec::new();
        let mut undecodable = Vec::new();
        for (row, text) in error_column.as_string_opt::<i32>()?.iter().enumerate() {
            let Some(text) = text else { continue };
            let error = RowError::parse(text);
            if error.is_batch {
                undecodable.push(row);
            }
            // This part is about a broken batch, a timestamp or header names, and cannot be found again.
            if !error.of_record.is_empty() {
                errors.push(RowReason { row, text: error.of_record.to_string() });
            }
        }

        Some(RecordRows {
            partition: column(schema::PARTITION, &DataType::Int32)?,
            offsets: column(schema::OFFSET, &DataType::Int64)?.as_primitive::<Int64Type>().clone(),
            timestamp: column(schema::TIMESTAMP, &schema::timestamp())?,
            append_time: column(schema::APPEND_TIME, &schema::timestamp())?,
            leader_epochs: ints(schema::LEADER_EPOCH)?,
            attributes: ints(schema::ATTRIBUTES)?.values().to_vec(),
            base_offset: column(schema::BATCH_BASE_OFFSET, &DataType::Int64)?,
            producer_id: column(schema::PRODUCER_ID, &DataType::Int64)?,
            producer_epoch: column(schema::PRODUCER_EPOCH, &DataType::Int32)?,
            base_sequence: column(schema::BASE_SEQUENCE, &DataType::Int32)?,
            errors,
            undecodable,
            key: column(schema::KEY, &DataType::Binary)?,
            value: column(schema::VALUE, &DataType::Binary)?.as_binary_opt::<i32>()?.clone(),
            headers: column(schema::HEADERS, &DataType::List(schema::HEADER.clone()))?,
        })
    }

    /// The rows as one Arrow batch of a file with the typed columns that were decoded. Without `typed`, it has no such
    /// columns and keeps every raw value.
    pub fn finish(
        mut self,
        schema: &Arc<Schema>,
        typed: Option<TypedColumns>,
    ) -> Result<RecordBatch, ArrowError> {
        let row_count = self.len();
        let typed = typed.unwrap_or_default();
        if !typed.keeps_values {
            self.flag_null_keys_and_values();
            self.drop_decoded_values(&typed);
        }
        // `kafka_error` has the record's own errors, and then why its value did not decode or a column lacks a part of it.
        let errors = row_error::join(self.errors, merge_row_texts(typed.problems, typed.notes));

        let mut columns: Vec<ArrayRef> = vec![
            self.partition,
            Arc::new(self.offsets),
            self.timestamp,
            self.append_time,
            Arc::new(self.leader_epochs),
            Arc::new(Int32Array::from(self.attributes)),
            self.base_offset,
            self.producer_id,
            self.producer_epoch,
            self.base_sequence,
            schema_id_column(row_count, &typed.schema_ids),
            sparse_text_column(row_count, errors),
        ];
        columns.extend(typed.columns);
        columns.extend([self.key, Arc::new(self.value), self.headers]);
        RecordBatch::try_new(schema.clone(), columns)
    }

    /// Notes the nulls in the attributes, so that a tombstone can still be told from a value that was dropped.
    fn flag_null_keys_and_values(&mut self) {
        for (row, attributes) in self.attributes.iter_mut().enumerate() {
            if self.value.is_null(row) {
                *attributes |= VALUE_WAS_NULL;
            }
            if self.key.is_null(row) {
                *attributes |= KEY_WAS_NULL;
            }
        }
    }

    /// Makes the raw values null, except where they did not decode or `typed` asks to keep them.
    fn drop_decoded_values(&mut self, typed: &TypedColumns) {
        let mut kept_rows: Vec<usize> = typed.problems.iter().map(|problem| problem.row).collect();
        kept_rows.extend(&self.undecodable);
        kept_rows.extend(&typed.kept);
        kept_rows.sort_unstable();

        let kept_value = |row| kept_rows.binary_search(&row).is_ok().then(|| self.value.value(row));
        self.value = (0..self.len()).map(kept_value).collect();
    }
}
