//! Writes records from the logs to the tables.
//!
//! `task` is the loop: `watch` tells it which partitions have new records, `part` is its state for each, `conversions` turns the
//! records into data files, and `commit` adds those to the table, with `others` for the tables beside it.
//! `deleted_topics` finishes the tables of deleted topics, and `unproposed` removes the files of failed attempts.

pub(crate) mod commit;
pub(crate) mod conversions;
pub(crate) mod deleted_topics;
mod others;
mod part;
mod propose;
pub mod task;
pub(crate) mod unproposed;
pub(crate) mod watch;
