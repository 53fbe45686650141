//! A lake that several brokers reach, as the image has it, and the changes of who writes it.
//!
//! Invariant: no broker has a term twice in one start, so work that was begun in a term that has ended never counts.
//! The rules are in `machine::writers` and `machine::home`.

use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLake {
    /// Its root, as tables name their files.
    pub uri: String,
    /// A namespace whose claim is there: a folder without it is not this lake.
    pub namespace: String,
    /// The home's wall clock when it shared the lake. No row that it wrote alone has a later append time.
    pub since_ms: i64,
    /// Brokers that have proved once that they reach it, each with its term unless a sweep has ended that.
    pub members: BTreeMap<BrokerId, Option<WriterTerm>>,
    /// Why brokers cannot write it, in their own words.
    pub troubles: BTreeMap<BrokerId, String>,
}

/// The right of one start of a broker to commit files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterTerm {
    /// The broker epoch.
    pub epoch: i64,
    /// 0 for the home that shared the lake, so that what it had begun alone still counts.
    pub number: u64,
}

/// What a broker says of itself and the lake at `uri`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LakeSharing {
    /// The home has stopped removing files that only it knows to be unused. It is the first member.
    Begin { namespace: String, now_ms: i64 },
    /// It reaches the lake. It gets a new term, also if it has one.
    Join,
    /// It does not reach the lake at the moment.
    Trouble { why: String },
    /// Its configs name another lake. If no member is left, it becomes the home of a lake that is not shared.
    Leave { why: String },
}
