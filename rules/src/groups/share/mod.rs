//! Share groups (KIP-932): many consumers read one partition, whose leader lends each record to one of them for a time.
//!
//! The coordinator has the `group` with its members and each partition's stored `state`. A partition's leader has the `partition`
//! with the locks, and the members' `sessions`.

mod assign;
mod group;
pub mod partition;
pub mod sessions;
pub mod settings;
mod state;

pub use group::{ShareBeat, ShareBeatAnswer, ShareGroup, ShareGroupView, ShareMember};
pub use settings::{ShareConfig, ShareSettings};
pub use state::{Cause, Place, ShareState, StoredFate, StoredRun};

#[cfg(test)]
mod share_test;
