//! Writes records from the logs to the tables.
//!
//! `task` is the loop, and `machine` decides by each partition's `view`. `watch` tells which partitions have new records, and
//! `part` is the state of each. `conversions` turns the records of a `source` into data files, large ranges in `pieces`, and
//! `commits` adds those to a table that is `ready`. With `loans`, one broker commits for the quiet partitions of all.
//! `deleted_topics` finishes the tables of deleted topics.

mod commits;
mod conversions;
pub(crate) mod deleted_topics;
pub mod loans;
pub(crate) mod machine;
mod part;
mod pieces;
pub(crate) mod ready;
mod source;
pub(crate) mod task;
pub mod view;
mod watch;
