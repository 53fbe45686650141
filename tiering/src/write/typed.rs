//! What decoding adds to rows: their typed columns, their errors and the ids of their schemas.

use crate::row_error::AND;
use arrow_array::builder::StringBuilder;
use arrow_array::{ArrayRef, StringArray, new_null_array};
use arrow_schema::DataType;
use schemas::frame::Tag;
use std::sync::Arc;

/// The result of decoding values into typed columns.
pub struct Typed {
    pub columns: Vec<ArrayRef>,
    /// Rows that could not be decoded, and why, in order.
    pub problems: Vec<(usize, String)>,
    /// Rows in which a column lacks the written value, with the reason, in order.
    pub notes: Vec<(usize, String)>,
    /// Ids of schemas in a registry, by row.
    pub schema_ids: Vec<(usize, Tag)>,
    /// Rows that keep their values although they decoded.
    pub kept: Vec<usize>,
    /// `kafka_value` keeps every value, not only those that did not decode.
    pub keeps_values: bool,
}

impl Default for Typed {
    fn default() -> Self {
        Typed {
            columns: Vec::new(),
            problems: Vec::new(),
            notes: Vec::new(),
            schema_ids: Vec::new(),
            kept: Vec::new(),
            keeps_values: true,
        }
    }
}

/// Merges two lists by row, joining the texts of the same row.
pub(crate) fn merged(mut a: Vec<(usize, String)>, b: Vec<(usize, String)>) -> Vec<(usize, String)> {
    if a.is_empty() {
        return b;
    }
    a.extend(b);
    a.sort_by_key(|(row, _)| *row);
    a.dedup_by(|next, first| {
        let is_same = next.0 == first.0;
        if is_same {
            first.1 = format!("{}{AND}{}", first.1, next.1);
        }
        is_same
    });
    a
}

/// A column of schema ids as text, most of which are the same.
pub(crate) fn numbers(n: usize, numbers: &[(usize, Tag)]) -> ArrayRef {
    if numbers.is_empty() {
        return new_null_array(&DataType::Utf8, n);
    }
    let (mut out, mut last) = (StringBuilder::new(), (None, String::new()));
    let mut numbers = numbers.iter().peekable();
    for row in 0..n {
        match numbers.next_if(|(at, _)| *at == row) {
            Some((_, number)) => {
                if last.0 != Some(*number) {
                    last = (Some(*number), number.to_string());
                }
                out.append_value(&last.1);
            }
            None => out.append_null(),
        }
    }
    Arc::new(out.finish())
}

/// A column that has a text in few rows.
pub(crate) fn texts(n: usize, texts: Vec<(usize, String)>) -> ArrayRef {
    if texts.is_empty() {
        return new_null_array(&DataType::Utf8, n);
    }
    let mut texts = texts.into_iter().peekable();
    let texts = (0..n).map(|row| texts.next_if(|(at, _)| *at == row).map(|(_, text)| text));
    Arc::new(texts.collect::<StringArray>())
}
