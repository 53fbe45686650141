//! The image's record of a lake that several brokers reach, and the changes to its set of writers.
//!
//! Invariant: an incarnation of a broker never gets the same term twice, so work begun in an ended term is never committed.
//!
//! The rules are in `lake::writers` and `lake::owners`.

use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLake {
    /// Its root, as tables name their files.
    pub uri: String,
    /// A namespace that is claimed in the lake. A folder without that claim is not this lake.
    pub namespace: String,
    /// The sole writer's wall clock when it shared the lake. No row that it wrote alone has a later append time.
    pub since_ms: i64,
    /// Brokers that have proved once that they reach the lake, each with its term unless `SweepLakeTable` has ended it.
    pub members: BTreeMap<BrokerId, Option<WriterTerm>>,
    /// Why brokers cannot write it, in their own words.
    pub troubles: BTreeMap<BrokerId, String>,
}

/// The right of one incarnation of a broker to commit files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriterTerm {
    /// The broker epoch.
    pub epoch: i64,
    /// 0 for the sole writer that shared the lake, so that work it began before can still be committed.
    pub number: u64,
}

/// What a broker says of itself and the lake at `uri`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LakeSharing {
    /// The sole writer shares the lake as its first member. It has stopped removing files that only it knows to be unused.
    Begin { namespace: String, now_ms: i64 },
    /// The broker reaches the lake. It gets a new term, even if it has one.
    Join,
    /// The broker cannot reach the lake at the moment.
    Trouble { why: String },
    /// The broker's configs name another lake. If no member is left, it becomes the sole writer of an unshared lake.
    Leave { why: String },
}
