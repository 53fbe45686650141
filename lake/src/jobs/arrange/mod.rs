//! Partitions and sorts tables by their users' columns. `tiering::arrange` does the work on rows.
//!
//! - `task` decides when the owner looks at a table, and `step` does one piece of its work.
//! - `status` says what waits, and why.
//!
//! Invariant: whoever reads a table by offset finds each row in exactly one ordered file, of the table or of its `<table>_log`,
//! or else has the order of its day restored first.

pub(crate) mod status;
mod step;
pub(crate) mod task;
