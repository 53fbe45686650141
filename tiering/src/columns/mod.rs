//! Typed columns: record values that are JSON objects or CSV records become columns of a topic's table.
//!
//! `list` defines the columns and their paths in a value. `decode` turns values into Arrow arrays and counts those that no column
//! took. `infer` makes new columns from these counts (`tally` and `passed` carry them across batches), `explicit` from
//! `lake.columns`, and `names` names them. A string column whose path ends in `*` takes the whole object as JSON text.
//!
//! Invariants:
//! - The code is pure: no IO, clock or randomness.
//! - A column's kind and path never change.
//! - No value fails a batch: a row that cannot be decoded is null in all typed columns and has an error text.
//! - The memory that a value can make us keep is bounded.
//!
//! Called by the writers of tables.

pub mod anew;
mod any;
mod cast;
#[cfg(test)]
mod convert_test;
pub mod decode;
pub mod explicit;
pub mod format;
pub mod infer;
#[cfg(test)]
mod json_test;
pub mod list;
mod names;
pub mod observed;
pub mod passed;
mod sample;
pub mod shape;
mod slots;
pub mod tally;
mod text;
mod time;
mod tree;

pub use any::AnyColumns;
pub(crate) use cast::strict as strict_number;
pub(crate) use decode::json::NO_RECORD;
pub use decode::json::{CsvFormat, Decoded, Decoder, HeaderError};
pub(crate) use decode::scan::{EXACT_MAX, Number};
pub use explicit::{ExplicitError, Pinned, parse as parse_explicit};
pub use format::{BadRecords, Format, ValueFormat};
pub use infer::{overdue, rest_column, widened};
pub use list::{COLUMNS_MAX, COLUMNS_USUAL, Column, Columns, DEPTH_MAX, EVERY_KEY, Kind, NewColumn, Role};
pub use names::{VALUE_REST, sanitise};
pub use observed::{Counts, Observed, Seen, Sort};
pub use passed::{ALL, Passed};
pub use shape::{ColumnSource, OwnColumns, ShapeError, Shaper};
pub use tally::Tally;
