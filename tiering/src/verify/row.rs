//! Compares one row of a file with its record: the frozen columns directly, and the typed ones by decoding the value again.
//!
//! The *frozen* columns are the `kafka_*` ones of every table. A file of `lake.format=typed` lacks the raw values, and has
//! `value_rest` (the column with the empty path) for what no other column took. *Format version 1* is Lipno's, not Iceberg's.
//!
//! Called by `verify`.

use super::found::{DataFileRows, RowBatch};
use super::wanted::{BatchProducer, ExpectedRow, RecordHeader, RecordTime};
use crate::columns::{ColumnKind, Columns, RecordArrays};
use crate::row_error::{self, AND};
use crate::write::cast::as_type;
use crate::write::rows::{KEY_WAS_NULL, VALUE_WAS_NULL};
use arrow_array::{Array, ArrayRef};
use schemas::frame::Tag;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

/// What a row must have of its record if it is in the table of bad records, or in a file that is not in offset order. Such rows
/// are read before the log, so only a hash is kept.
#[derive(Hash)]
pub struct RecordContent<'a> {
    offset: i64,
    timestamp: Option<RecordTime>,
    leader_epoch: Option<i32>,
    base_offset: Option<i64>,
    producer: Option<BatchProducer>,
    key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    headers: &'a [RecordHeader],
}

impl<'a> RecordContent<'a> {
    pub fn of_expected(expected: &'a ExpectedRow) -> RecordContent<'a> {
        RecordContent {
            offset: expected.offset,
            timestamp: expected.timestamp,
            leader_epoch: Some(expected.leader_epoch),
            base_offset: Some(expected.base_offset),
            producer: expected.producer,
            key: expected.key.as_deref(),
            value: expected.value.as_deref(),
            headers: &expected.headers,
        }
    }

    pub fn hash_of_row(batch: &RowBatch, row: usize, offset: i64) -> u64 {
        let content = RecordContent {
            offset,
            timestamp: batch.timestamp(row),
            leader_epoch: batch.leader_epoch(row),
            base_offset: batch.base_offset(row),
            producer: batch.producer(row),
            key: batch.key(row),
            value: batch.value(row),
            headers: &batch.headers(row).unwrap_or_default(),
        };
        content.to_hash()
    }

    pub fn to_hash(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }
}

/// The typed columns that a batch must have, and what decoding said of each row.
pub struct ExpectedColumns {
    arrays: Vec<ArrayRef>,
    unparsed_rows: BTreeSet<usize>,
    /// The rows in which a column lacks the written value.
    notes: BTreeMap<usize, ErrorNote>,
    schema_ids: BTreeMap<usize, Tag>,
    rows_decoded_by_schema: BTreeSet<usize>,
}

/// Whether a row must have a reason in `kafka_error`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ErrorNote {
    Needed,
    /// It is only about keys without a column, which a topic with named columns does not look at.
    Optional,
}

impl ErrorNote {
    fn classify(reasons: &str, columns: &Columns) -> ErrorNote {
        // A long list of reasons ends with "and N more".
        let is_optional =
            |reason: &str| row_error::is_of_omitted(reason) || columns.is_about_other_key(reason);
        if reasons.split(AND).all(is_optional) { ErrorNote::Optional } else { ErrorNote::Needed }
    }
}

/// The result of decoding one value.
#[derive(Clone, Copy, Default)]
pub struct ValueVerdict {
    pub is_unparsed: bool,
    pub note: Option<ErrorNote>,
    schema_id: Option<Tag>,
    /// A schema has decoded the value, so its row may have kept its bytes beside the columns.
    may_keep_bytes: bool,
}

impl ValueVerdict {
    /// Relaxes the verdict for a row of format version 1, which refused more values and need not have today's notes.
    pub fn allow_for_format_1(&mut self, batch: &RowBatch, row: usize) {
        if batch.says_unparsed(row) {
            self.is_unparsed = true;
        } else if self.note.is_some() {
            self.note = Some(ErrorNote::Optional);
        }
    }

    /// Whether a row's `kafka_schema_id` is the one that the value names.
    pub fn has_schema_id(&self, stored: Option<&str>) -> bool {
        self.schema_id.map(|id| id.to_string()).as_deref() == stored
    }
}

impl ExpectedColumns {
    pub fn verdict(&self, row: usize) -> ValueVerdict {
        ValueVerdict {
            is_unparsed: self.unparsed_rows.contains(&row),
            note: self.notes.get(&row).copied(),
            schema_id: self.schema_ids.get(&row).copied(),
            may_keep_bytes: self.rows_decoded_by_schema.contains(&row),
        }
    }
}

/// Decodes records as the file's writer did; `None` if the file has no decoder or that fails.
pub fn decode_again(records: &RecordArrays<'_>, file: &mut DataFileRows) -> Option<ExpectedColumns> {
    let decoder = file.decoder.as_mut()?;
    decoder.decode_records(records, |_| true);
    let decoded = decoder.finish().ok()?;

    // The decoder returns `value_rest` apart from the other columns.
    let mut arrays = decoded.columns;
    if let Some(position) = file.columns.rest_position()
        && let Some(rest) = decoded.rest
        && let Some(array) = arrays.get_mut(position)
    {
        *array = rest;
    }

    let notes =
        decoded.notes.into_iter().map(|note| (note.row, ErrorNote::classify(&note.text, &file.columns)));
    Some(ExpectedColumns {
        arrays,
        unparsed_rows: decoded.problems.into_iter().map(|problem| problem.row).collect(),
        notes: notes.collect(),
        schema_ids: decoded.schema_ids.into_iter().map(|entry| (entry.row, entry.id)).collect(),
        rows_decoded_by_schema: decoded.by_schema.into_iter().map(|entry| entry.row).collect(),
    })
}

/// Describes the first frozen column in which a row differs from its record.
pub fn frozen_difference(
    batch: &RowBatch,
    row: usize,
    expected: &ExpectedRow,
    verdict: ValueVerdict,
    file: &DataFileRows,
) -> Option<&'static str> {
    let has_bad_time = matches!(expected.timestamp, Some(RecordTime::OutOfRangeMs(_)));
    let has_bad_name = expected.headers.iter().any(|header| str::from_utf8(&header.name).is_err());
    // Such a row stands for a whole record batch that cannot be decoded.
    let is_undecodable = expected.undecodable_to.is_some();
    let has_note = verdict.note.is_some_and(|note| note == ErrorNote::Needed || batch.has_error(row));
    let expects_error = verdict.is_unparsed || has_note || has_bad_time || has_bad_name || is_undecodable;

    let mut attributes = expected.attributes;
    let mut value = expected.value.as_deref();
    if file.lacks_raw_values() {
        // Typed columns stand for the value, so only the attributes tell what was null.
        attributes |= if expected.value.is_none() { VALUE_WAS_NULL } else { 0 };
        attributes |= if expected.key.is_none() { KEY_WAS_NULL } else { 0 };

        let keeps_bytes =
            verdict.is_unparsed || is_undecodable || (verdict.may_keep_bytes && batch.value(row).is_some());
        if !keeps_bytes {
            value = None;
        }
    }

    if batch.timestamp(row) != expected.timestamp {
        Some("kafka_timestamp differs")
    } else if batch.leader_epoch(row) != Some(expected.leader_epoch) {
        Some("kafka_leader_epoch differs")
    } else if batch.attributes(row) != Some(attributes) {
        Some("kafka_attributes differs")
    } else if batch.base_offset(row) != Some(expected.base_offset) {
        Some("kafka_batch_base_offset differs")
    } else if batch.producer(row) != expected.producer {
        Some("the producer's id, epoch or sequence differs")
    } else if batch.key(row) != expected.key.as_deref() {
        Some("kafka_key differs")
    } else if batch.value(row) != value {
        Some("kafka_value differs")
    } else if has_bad_name && !batch.parsed_error(row).has_header_names() {
        Some("the row lacks the bytes of a header's name that is not UTF-8; a rebuild adds them")
    } else if batch.headers(row).as_ref() != Some(&expected.headers) {
        Some("kafka_headers differs")
    } else if batch.has_error(row) != expects_error {
        Some("kafka_error differs")
    } else if !verdict.has_schema_id(batch.schema_id(row)) {
        Some("kafka_schema_id differs")
    } else {
        None
    }
}

/// A typed column of a batch that is not entirely what decoding gives.
pub struct DifferingColumn {
    stored: ArrayRef,
    expected: ArrayRef,
}

/// Compares the typed columns as whole arrays, so that only those that differ need to be compared row by row.
pub fn differing_columns(
    batch: &RowBatch,
    decoded: &ExpectedColumns,
    file: &DataFileRows,
) -> Vec<DifferingColumn> {
    // These columns were added later and computed from the other columns, because the file has no raw values.
    let derived_ids = &file.provenance.derived;
    let mut differing = Vec::new();
    for (column, expected) in file.columns.roots().zip(&decoded.arrays) {
        let Some(stored) = batch.typed_column(column.id) else { continue };

        // Skip text derived from numbers or times, which may be formatted differently, and `value_rest`, which is not updated
        // when columns are added.
        let is_stale_rest = column.path.is_empty() && !derived_ids.is_empty();
        let has_text = column.kind == ColumnKind::String || column.kind.is_container();
        if is_stale_rest || (derived_ids.contains(&column.id) && has_text) {
            continue;
        }

        // The names in a container may have moved since the file was written.
        let renamed =
            if column.kind.is_container() { as_type(stored, expected.data_type()).ok() } else { None };
        let stored = renamed.as_ref().unwrap_or(stored);
        if stored.data_type() != expected.data_type() || stored.to_data() != expected.to_data() {
            differing.push(DifferingColumn { stored: stored.clone(), expected: expected.clone() });
        }
    }
    differing
}

/// Returns a finding if any of these columns differs in this row.
pub fn typed_difference(
    row: usize,
    columns: &[DifferingColumn],
    file: &DataFileRows,
) -> Option<&'static str> {
    for DifferingColumn { stored, expected } in columns {
        // By the rules of format version 1 a value went into only one column of several.
        let may_be_elsewhere = file.provenance.has_v1_rules && (stored.is_null(row) || expected.is_null(row));
        let is_same = stored.data_type() == expected.data_type()
            && (may_be_elsewhere || stored.slice(row, 1).to_data() == expected.slice(row, 1).to_data());
        if !is_same {
            return Some("a typed column differs");
        }
    }
    None
}
