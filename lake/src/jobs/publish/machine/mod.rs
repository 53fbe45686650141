//! Decides how tables are published in an outer catalog, such as AWS Glue.
//!
//! `PublishPass` brings one entry up to date. `PublishSchedule` says when, and which files a sweep must keep for the entries.
//! `CallPace` rations the calls.

mod pace;
mod pass;
#[cfg(test)]
mod publish_test;
mod schedule;

pub use pace::CallPace;
pub use pass::{CatalogEntry, EntryOrigin, PassOutcome, PassStep, PublishPass, RaftRecord};
pub use schedule::{
    EntryChange, EntryFailure, EntryProgress, IDLE_MS, PassFailure, PublishSchedule, pause_ms,
};
