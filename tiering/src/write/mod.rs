//! New data files: a range of a partition's log becomes Parquet.
//!
//! `row_builder` turns record batches into the Arrow arrays of `rows`, `parquet` writes them with `encode`, and `convert` carries
//! one range through both and into the store. `shared` does the same for small ranges of many partitions, and `live` for a live
//! table.

pub(crate) mod cast;
pub mod convert;
mod encode;
pub mod live;
pub mod parquet;
mod row_builder;
pub mod rows;
pub mod shared;
mod typed;

#[cfg(test)]
pub(crate) mod convert_test;
