//! A table as the cold part of its log: data files are read back as record batches.
//!
//! - `seal` has a file's checksums, and `rows` its sums of rows. Every new data file gets both.
//! - `days` and `index` find the file of an offset, and `search` those of a time. `file` reads ranges of its rows, and `batches`
//!   makes record batches of them.
//! - `cache` keeps opened files and `blocks` their bytes, `cursor` walks through their rows, and `sparse` hands the fetched pages
//!   to Parquet's reader.
//! - `consume` puts these together to answer consumers.
//! - `proof` compares files with the log, or with the files that they replace.
//! - `reseal` gives an older file a footer with checksums and sums.

mod batches;
mod blocks;
mod cache;
mod consume;
mod cursor;
mod days;
mod file;
mod index;
mod proof;
mod reseal;
pub(crate) mod rows;
pub(crate) mod seal;
mod search;
mod sparse;

#[cfg(test)]
mod cold_test;

pub use batches::RebuiltBatches;
pub use cache::ColdFileCache;
pub use consume::{RecordTime, read, times};
pub use days::TableIndex;
pub use file::ColdFile;
pub use index::{ColdFileEntry, ColdIndex, FilePiece};
pub use proof::{ComparedLog, Coverage, ReadLog, check_replacement, check_same, check_sums, prove};
pub use reseal::reseal;
pub use search::{SearchBounds, TimeQuery, TimeSearch};
pub(crate) use sparse::{FetchedBytes, SparseFile};
