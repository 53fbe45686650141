//! Checks histories of what clients did and saw, in the manner of Jepsen's Kafka workload.
//!
//! Invariants:
//! - Nothing here reads files, clocks or random numbers.
//! - The same history gives the same findings in the same order.
//! - A value is sent once, so it identifies its record.
//! - An operation of unknown outcome (`Info`) is the last of its process.
//!
//! The workload (`tests/crash/history`) writes histories. docs/internals/histories.md lists what `judge` finds.

mod anomaly;
mod cycles;
mod groups;
mod judge;
mod lag;
mod offsets;
mod order;
pub mod outcome;
mod text;
mod transactions;
mod versions;

#[cfg(test)]
mod judge_test;
#[cfg(test)]
mod outcome_test;
#[cfg(test)]
mod random_test;

pub use anomaly::{Anomaly, Name, Verdict};
pub use judge::{Judgement, judge};
pub use outcome::Outcome;

/// A partition: the number of its topic and its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub topic: u32,
    pub partition: u32,
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A record as a reader got it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub value: u64,
    /// Of everything that the log keeps of the record beside its offset.
    pub digest: u32,
}

/// An offset that the broker tells of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum End {
    Start,
    HighWatermark,
    LastStable,
}

/// One thing that was done or learned within an operation, in its order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// A record was sent; the offset is the answer's.
    Send { key: Key, value: u64, offset: Option<i64> },
    /// A partition was read from `from` on; the records are those that the reader may see, in the order of the answer.
    Read { key: Key, from: i64, records: Vec<Record> },
    /// The partition came to this process, which reads it from a position of its choice.
    Assigned { key: Key },
    /// A rebalance gave or took the partition: the position may have moved.
    Rebalanced { key: Key },
    /// The broker told an offset of the partition.
    Told { key: Key, end: End, offset: i64 },
    /// A group's offset was committed, in the transaction if the operation is one.
    Commit { group: u32, key: Key, offset: i64 },
    /// The broker told a group's offset; -1 is none.
    Committed { group: u32, key: Key, offset: i64 },
    /// The group gave the partition to a member.
    Owned { group: u32, generation: i32, member: u32, key: Key },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Send,
    Poll,
    /// Sends, polls and offsets in one transaction.
    Txn,
    /// From now on the process chooses its partitions.
    Assign,
    /// From now on its group does.
    Subscribe,
    /// The client was thrown away.
    Crash,
    /// Offsets asked for.
    Debug,
    /// The harness took the broker away, or froze it, and brought it back.
    Down,
    /// From here on nothing goes wrong any more.
    Heal,
    /// The rows of the topics' tables.
    Lake,
}

impl Kind {
    pub const ALL: [(Kind, &str); 10] = [
        (Kind::Send, "send"),
        (Kind::Poll, "poll"),
        (Kind::Txn, "txn"),
        (Kind::Assign, "assign"),
        (Kind::Subscribe, "subscribe"),
        (Kind::Crash, "crash"),
        (Kind::Debug, "debug"),
        (Kind::Down, "down"),
        (Kind::Heal, "heal"),
        (Kind::Lake, "lake"),
    ];

    pub fn name(self) -> &'static str {
        Kind::ALL.iter().find(|(k, _)| *k == self).map_or("?", |(_, n)| n)
    }
}

/// An operation of a process. Times are microseconds since the history began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    pub process: u32,
    pub begun: u64,
    pub ended: u64,
    pub kind: Kind,
    pub outcome: Outcome,
    pub steps: Vec<Step>,
}

impl Op {
    /// What it sent: key, value and the offset of the answer.
    pub fn sends(&self) -> impl Iterator<Item = (Key, u64, Option<i64>)> {
        self.steps.iter().filter_map(|s| match s {
            Step::Send { key, value, offset } => Some((*key, *value, *offset)),
            _ => None,
        })
    }

    fn records(&self) -> impl Iterator<Item = (Key, &Record)> {
        let lists = self.steps.iter().filter_map(|s| match s {
            Step::Read { key, records, .. } => Some((*key, records)),
            _ => None,
        });
        lists.flat_map(|(key, records)| records.iter().map(move |r| (key, r)))
    }

    /// What it read from the log.
    pub fn reads(&self) -> impl Iterator<Item = (Key, &Record)> {
        (self.kind != Kind::Lake).then(|| self.records()).into_iter().flatten()
    }

    /// What it found in the topics' tables.
    pub fn rows(&self) -> impl Iterator<Item = (Key, &Record)> {
        (self.kind == Kind::Lake).then(|| self.records()).into_iter().flatten()
    }
}

/// What the clients were set to do, on which some verdicts depend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mode {
    /// Batches carry sequence numbers, so that one sent again is not there twice.
    pub idempotent: bool,
    /// Readers see only what was committed.
    pub read_committed: bool,
}

/// The operations in the order in which they began.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub mode: Mode,
    pub ops: Vec<Op>,
}
