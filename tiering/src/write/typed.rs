//! What decoding adds to rows: their typed columns, their errors and the ids of their schemas.

use crate::columns::observed::RowSchemaId;
use crate::row_error::{AND, RowReason};
use arrow_array::builder::StringBuilder;
use arrow_array::{ArrayRef, StringArray, new_null_array};
use arrow_schema::DataType;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The result of decoding values into typed columns.
pub struct TypedColumns {
    pub columns: Vec<ArrayRef>,
    /// Rows that could not be decoded, and why, in order.
    pub problems: Vec<RowReason>,
    /// The rows among `problems` whose value names a schema that is not known.
    pub rows_without_schema: BTreeSet<usize>,
    /// Rows in which a column lacks the written value, with the reason, in order.
    pub notes: Vec<RowReason>,
    /// Ids of schemas in a registry, by row.
    pub schema_ids: Vec<RowSchemaId>,
    /// Rows that keep their values although they decoded.
    pub kept: Vec<usize>,
    /// `kafka_value` keeps every value, not only those that did not decode.
    pub keeps_values: bool,
}

impl Default for TypedColumns {
    fn default() -> Self {
        TypedColumns {
            columns: Vec::new(),
            problems: Vec::new(),
            rows_without_schema: BTreeSet::new(),
            notes: Vec::new(),
            schema_ids: Vec::new(),
            kept: Vec::new(),
            keeps_values: true,
        }
    }
}

/// Merges two lists of texts that are sorted by row, joining the texts of the same row.
pub(crate) fn merge_row_texts(mut entries: Vec<RowReason>, more: Vec<RowReason>) -> Vec<RowReason> {
    if entries.is_empty() {
        return more;
    }

    entries.extend(more);
    // The sort is stable, so within a row the first list's text stays in front.
    entries.sort_by_key(|entry| entry.row);
    entries.dedup_by(|entry, kept| {
        let is_same_row = entry.row == kept.row;
        if is_same_row {
            kept.text.push_str(AND);
            kept.text.push_str(&entry.text);
        }
        is_same_row
    });
    entries
}

/// A text column with these schema ids, which are sorted by row, and null in all other rows.
pub(crate) fn schema_id_column(row_count: usize, schema_ids: &[RowSchemaId]) -> ArrayRef {
    if schema_ids.is_empty() {
        return new_null_array(&DataType::Utf8, row_count);
    }

    let mut column = StringBuilder::new();
    let mut schema_ids = schema_ids.iter().peekable();
    // Most rows have the id of the row before, so it is formatted only when it changes.
    let mut last_id = None;
    let mut last_text = String::new();
    for row in 0..row_count {
        let Some(&RowSchemaId { id, .. }) = schema_ids.next_if(|entry| entry.row == row) else {
            column.append_null();
            continue;
        };
        if last_id != Some(id) {
            last_id = Some(id);
            last_text = id.to_string();
        }
        column.append_value(&last_text);
    }
    Arc::new(column.finish())
}

/// A column with these texts, which are sorted by row, and null in all other rows.
pub(crate) fn sparse_text_column(row_count: usize, entries: Vec<RowReason>) -> ArrayRef {
    if entries.is_empty() {
        return new_null_array(&DataType::Utf8, row_count);
    }

    let mut entries = entries.into_iter().peekable();
    let cells = (0..row_count).map(|row| {
        let entry = entries.next_if(|entry| entry.row == row)?;
        Some(entry.text)
    });
    Arc::new(cells.collect::<StringArray>())
}
