//! New data files: a range of a partition's log becomes Parquet.
//!
//! `rows` turns record batches into Arrow arrays, `parquet` writes them with `encode`, and `convert` carries one range through both and into the
//! store. `shared` does the same for small ranges of many partitions, and `live` for a live table.

pub(crate) mod cast;
pub mod convert;
mod encode;
pub mod live;
pub mod parquet;
pub mod rows;
pub mod shared;
mod typed;

#[cfg(test)]
pub(crate) mod convert_test;
