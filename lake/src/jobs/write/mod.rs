//! Writes records from the logs to the tables.
//!
//! `task` is the loop, and `machine` decides by each partition's `view`. `watch` tells which partitions have new records, `part`
//! is the state of each, `conversions` turns the records into data files, and `commits` adds those to a table that is `ready`.
//! `deleted_topics` finishes the tables of deleted topics.

mod commits;
mod conversions;
pub(crate) mod deleted_topics;
pub(crate) mod machine;
mod part;
pub(crate) mod ready;
pub(crate) mod task;
pub mod view;
mod watch;
