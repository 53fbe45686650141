//! Data files that replace others: `compact` merges small ones, `fill` adds columns, and `retype` changes their types.

pub mod compact;
pub mod fill;
pub mod retype;

use crate::write::parquet::DROPPED;
use parquet::file::metadata::ParquetMetaData;

/// How many records of a file's range have no row because they did not parse; 0 if its footer does not say.
pub(crate) fn dropped_records(footer: &ParquetMetaData) -> u64 {
    let mut pairs = footer.file_metadata().key_value_metadata().into_iter().flatten();
    let count = pairs.find(|pair| pair.key == DROPPED).and_then(|pair| pair.value.as_deref());
    count.and_then(|count| count.parse().ok()).unwrap_or(0)
}
