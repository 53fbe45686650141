//! A broker's lake: it decides when `tiering` works on the files of a topic's table, and commits the results.
//!
//! It has three floors, and `tests/tidy` lets imports point only downwards:
//!
//! - [`service`] starts and stops the jobs, reports their status, and answers other brokers and operators.
//! - [`jobs`] are the kinds of work on a table. No job imports another.
//! - [`table`] is one table as all jobs see it: its record, owner, held files, commit, and the door for removals.

pub mod jobs;
pub mod service;
pub mod table;
