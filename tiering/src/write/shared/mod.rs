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

pub use convert::{Many, RANGE_BYTES_MAX, RANGES_MIN, convert_many};
pub use merge::{extract, merge, plan};

use crate::store::{Store, StoreError};
use crate::write::parquet::{OFFSET_END, OFFSET_START, PARTITION};
use ::parquet::arrow::arrow_reader::{RowSelection, RowSelector};
use ::parquet::errors::ParquetError;
use ::parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};

/// Key of the footer: `partition:first offset-end:rows` of each range, with commas, in the order of the rows.
pub const RANGES: &str = "lipno.ranges";

/// No shared file is larger: it is read whole.
const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Debug, thiserror::Error)]
pub enum SharedError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0} is gone")]
    Gone(String),
    #[error("{0}: {1}")]
    Parquet(String, ParquetError),
    #[error("{0} does not say which offsets it has")]
    Ranges(String),
}

/// Offsets [base, end) of one partition that a file covers, and the number of rows in them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Span {
    pub partition: i32,
    pub base: i64,
    pub end: i64,
    pub rows: u64,
}

/// The footer's text for these ranges.
pub fn text(spans: &[Span]) -> String {
    let one = |s: &Span| format!("{}:{}-{}:{}", s.partition, s.base, s.end, s.rows);
    spans.iter().map(one).collect::<Vec<_>>().join(",")
}

pub(crate) fn parse(text: &str) -> Option<Vec<Span>> {
    let one = |part: &str| {
        let mut fields = part.split([':', '-']);
        let span = Span {
            partition: fields.next()?.parse().ok()?,
            base: fields.next()?.parse().ok()?,
            end: fields.next()?.parse().ok()?,
            rows: fields.next()?.parse().ok()?,
        };
        (fields.next().is_none() && span.base <= span.end).then_some(span)
    };
    text.split(',').map(one).collect()
}

/// The ranges of a file, shared or not.
pub fn of_footer(file: &ParquetMetaData) -> Option<Vec<Span>> {
    let pairs = file.file_metadata().key_value_metadata()?;
    let pair = |key: &str| pairs.iter().find(|p| p.key == key)?.value.as_deref();
    let rows = u64::try_from(file.file_metadata().num_rows()).ok()?;
    if let Some(ranges) = pair(RANGES) {
        let spans = parse(ranges)?;
        let all = spans.iter().try_fold(0u64, |n, s| n.checked_add(s.rows));
        return (all == Some(rows)).then_some(spans);
    }
    let number = |key| pair(key)?.parse::<i64>().ok();
    let partition = i32::try_from(number(PARTITION)?).ok()?;
    Some(vec![Span { partition, base: number(OFFSET_START)?, end: number(OFFSET_END)?, rows }])
}

/// The ranges that a stored file covers.
pub async fn spans(store: &Store, path: &str) -> Result<Vec<Span>, SharedError> {
    let broken = |e| SharedError::Parquet(path.to_string(), e);
    let reader = ParquetMetaDataReader::new();
    let footer = match store.local_path(path) {
        Some(local) => {
            let file = std::fs::File::open(&local).map_err(|source| match source.kind() {
                std::io::ErrorKind::NotFound => SharedError::Gone(path.to_string()),
                _ => StoreError::Io { path: path.to_string(), source }.into(),
            })?;
            reader.parse_and_finish(&file).map_err(broken)?
        }
        None => {
            let bytes = store.get(path, FILE_BYTES_MAX).await?;
            let bytes = bytes.ok_or_else(|| SharedError::Gone(path.to_string()))?;
            reader.parse_and_finish(&bytes).map_err(broken)?
        }
    };
    of_footer(&footer).ok_or_else(|| SharedError::Ranges(path.to_string()))
}

/// Chooses the rows of some of a file's ranges.
pub fn rows_of(spans: &[Span], wanted: impl Fn(&Span) -> bool) -> RowSelection {
    let one = |s: &Span| match wanted(s) {
        true => RowSelector::select(s.rows as usize),
        false => RowSelector::skip(s.rows as usize),
    };
    spans.iter().map(one).collect::<Vec<_>>().into()
}

/// Sorts ranges and joins adjacent ones.
pub(crate) fn joined(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort();
    let mut out: Vec<Span> = Vec::with_capacity(spans.len());
    for s in spans {
        match out.last_mut().filter(|last| (last.partition, last.end) == (s.partition, s.base)) {
            Some(last) => (last.end, last.rows) = (s.end, last.rows + s.rows),
            None => out.push(s),
        }
    }
    out
}

#[cfg(test)]
#[path = "shared_test.rs"]
mod tests;
