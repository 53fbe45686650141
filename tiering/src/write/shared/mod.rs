//! Shared files hold rows of several quiet partitions, so that the file count grows with the data and not with the partitions.
//!
//! Invariants:
//! - The footer names every offset range that the file covers, with its row count.
//! - Rows are in the order of (partition, offset), so one partition's rows are found without reading the others.
//! - A shared file is committed for all of its ranges or for none.
//!
//! Code that works on one partition takes only its part of such a file. Called by the conversion, table maintenance, `verify` and
//! rebuilds.

mod convert;
mod merge;

pub use convert::{RANGE_BYTES_MAX, RANGES_MIN, SharedConversion, convert_many, sharing_limit};
pub use merge::{MergedFile, extract, merge, plan};

use crate::store::{Store, StoreError};
use crate::write::parquet::{OFFSET_END, OFFSET_START, PARTITION};
use ::parquet::arrow::arrow_reader::{RowSelection, RowSelector};
use ::parquet::errors::ParquetError;
use ::parquet::file::metadata::{KeyValue, ParquetMetaData, ParquetMetaDataReader};

/// Key of the footer: `partition:first offset-end:rows` of each range, with commas, in the order of the rows.
pub const RANGES: &str = "lipno.ranges";

/// No shared file is larger: it is read whole.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Why the ranges of a stored file could not be read. Each string is the file's path.
#[derive(Debug, thiserror::Error)]
pub enum SharedFileError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0} is gone")]
    Gone(String),
    #[error("{0}: {1}")]
    Parquet(String, #[source] ParquetError),
    #[error("{0} does not say which offsets it has")]
    Ranges(String),
}

impl SharedFileError {
    /// Whether the file was read, and has no footer. The Parquet reader gives a failed read as `External`.
    pub fn is_of_torn_file(&self) -> bool {
        matches!(self, SharedFileError::Parquet(_, error) if !matches!(error, ParquetError::External(_)))
    }
}

/// Offsets [base, end) of one partition that a file covers, and the number of rows in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartitionSpan {
    pub partition: i32,
    pub base: i64,
    pub end: i64,
    pub rows: u64,
}

/// The footer's text for these ranges.
pub fn format_spans(spans: &[PartitionSpan]) -> String {
    let format_span =
        |span: &PartitionSpan| format!("{}:{}-{}:{}", span.partition, span.base, span.end, span.rows);
    spans.iter().map(format_span).collect::<Vec<_>>().join(",")
}

/// Parses the ranges in a footer; `None` if any is malformed.
pub(crate) fn parse_spans(text: &str) -> Option<Vec<PartitionSpan>> {
    text.split(',').map(parse_span).collect()
}

fn parse_span(text: &str) -> Option<PartitionSpan> {
    let mut fields = text.split([':', '-']);
    let span = PartitionSpan {
        partition: fields.next()?.parse().ok()?,
        base: fields.next()?.parse().ok()?,
        end: fields.next()?.parse().ok()?,
        rows: fields.next()?.parse().ok()?,
    };
    (fields.next().is_none() && span.base <= span.end).then_some(span)
}

fn footer_pair<'a>(footer: &'a ParquetMetaData, key: &str) -> Option<&'a KeyValue> {
    footer.file_metadata().key_value_metadata()?.iter().find(|pair| pair.key == key)
}

fn footer_value<'a>(footer: &'a ParquetMetaData, key: &str) -> Option<&'a str> {
    footer_pair(footer, key)?.value.as_deref()
}

/// The ranges of a file, shared or not. `None` if the footer names none, or if their rows do not add up to the file's.
pub fn spans_of_footer(footer: &ParquetMetaData) -> Option<Vec<PartitionSpan>> {
    let rows = u64::try_from(footer.file_metadata().num_rows()).ok()?;
    if let Some(ranges) = footer_value(footer, RANGES) {
        let spans = parse_spans(ranges)?;
        let rows_in_spans = spans.iter().try_fold(0u64, |sum, span| sum.checked_add(span.rows))?;
        return (rows_in_spans == rows).then_some(spans);
    }

    Some(vec![PartitionSpan {
        partition: footer_value(footer, PARTITION)?.parse().ok()?,
        base: footer_value(footer, OFFSET_START)?.parse().ok()?,
        end: footer_value(footer, OFFSET_END)?.parse().ok()?,
        rows,
    }])
}

/// Reads the ranges that a stored file covers.
pub async fn read_file_spans(store: &Store, path: &str) -> Result<Vec<PartitionSpan>, SharedFileError> {
    let reader = ParquetMetaDataReader::new();
    let footer = if let Some(local) = store.local_path(path) {
        let file = std::fs::File::open(&local).map_err(|source| match source.kind() {
            std::io::ErrorKind::NotFound => SharedFileError::Gone(path.to_string()),
            _ => StoreError::Io { path: path.to_string(), source }.into(),
        })?;
        reader.parse_and_finish(&file)
    } else {
        let bytes = store.get(path, FILE_BYTES_MAX).await?;
        let bytes = bytes.ok_or_else(|| SharedFileError::Gone(path.to_string()))?;
        reader.parse_and_finish(&bytes)
    };

    let footer = footer.map_err(|error| SharedFileError::Parquet(path.to_string(), error))?;
    spans_of_footer(&footer).ok_or_else(|| SharedFileError::Ranges(path.to_string()))
}

/// Selects the rows of the wanted ranges, given all ranges of a file in the footer's order.
pub fn select_span_rows(spans: &[PartitionSpan], is_wanted: impl Fn(&PartitionSpan) -> bool) -> RowSelection {
    let mut selectors = Vec::with_capacity(spans.len());
    for span in spans {
        let rows = span.rows as usize;
        selectors.push(if is_wanted(span) { RowSelector::select(rows) } else { RowSelector::skip(rows) });
    }
    selectors.into()
}

/// Sorts ranges and joins adjacent ones.
pub(crate) fn coalesce_spans(mut spans: Vec<PartitionSpan>) -> Vec<PartitionSpan> {
    spans.sort();
    let mut coalesced: Vec<PartitionSpan> = Vec::with_capacity(spans.len());
    for span in spans {
        match coalesced.last_mut() {
            Some(last) if last.partition == span.partition && last.end == span.base => {
                last.end = span.end;
                last.rows += span.rows;
            }
            _ => coalesced.push(span),
        }
    }
    coalesced
}

#[cfg(test)]
#[path = "shared_test.rs"]
mod tests;
