//! Typed columns: values that are JSON objects or CSV records become columns of a topic's table.
//!
//! `columns` says which columns there are and where in a value they are found, `json` and `csv` decode values into
//! Arrow arrays and count what found no column, `infer` makes new columns of that (over many batches: `tally`, `passed`),
//! `explicit` of a text that people write, `names` gives them their names. Invariants: pure, no IO, clock or randomness; a
//! column's kind and path never change; no value makes a batch fail: a row that cannot be decoded is null in all typed
//! columns and has a problem in words; whatever a value can make us remember is bounded. A path whose last key is `*` stands for all keys of the
//! object above: a string column with that path takes the whole object as JSON text. Called by whoever writes tables.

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
