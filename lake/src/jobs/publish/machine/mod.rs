//! Decides how tables are published in an outer catalog, such as AWS Glue.
//!
//! `Pass` brings one entry up to date. `Schedule` says when, and which files a sweep must keep for the entries. `Pace`
//! rations the calls.

mod pace;
mod pass;
#[cfg(test)]
mod publish_test;
mod schedule;

pub use pace::Pace;
pub use pass::{Entry, Origin, Outcome, Pass, Record, Step};
pub use schedule::{Failure, IDLE_MS, Progress, Schedule, pause_ms};
