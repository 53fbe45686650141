//! State tables: the newest row of each key, computed from the keys and values in a topic's table.
//!
//! A run reads the new records (`feed`), turns them into changes (`event`), applies these to the rows that they touch (`fold`),
//! and writes the files of those rows again (`rewrite`, `files`) with the typed columns of `shaping`. `check` verifies them.
//!
//! Invariants:
//! - A row's typed columns are decoded from its `kafka_value` whenever its file is written, and all files have the same columns.
//! - Files are sorted by `rank`, and their ranges do not overlap. So there are no delete files.
//! - All that the next run needs is in the table's metadata, so a run that fails or is killed leaves nothing to undo.

pub mod check;
mod event;
mod feed;
mod files;
mod fold;
#[cfg(test)]
mod fold_test;
mod placeholder;
mod rewrite;
pub mod run;
mod shaping;

use crate::columns::Column;
use crate::iceberg::metadata::TableMetadata;
use crate::row_error;
use crate::{LakeError, Reason};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use smallvec::SmallVec;
use std::collections::{BTreeMap, VecDeque};

pub use feed::ChangeSource;

/// The table property that has `StateCheckpoint`.
pub const PROPERTY: &str = "lipno.latest";
/// The bytes of a key that decide its order. A hash stands for the others.
const ORDERED_BYTES: usize = 48;

/// Identifies a key and orders it. Shorter keys come first, so that numbers in JSON are in their order.
type KeyRank = KeyBytes;
/// Most keys fit without an allocation, so that a comparison follows no pointer.
type KeyBytes = SmallVec<[u8; 24]>;

/// A key's length, its first bytes, and a hash of the others if there are any.
fn rank(key: &[u8]) -> KeyRank {
    let (ordered, rest) = key.split_at(key.len().min(ORDERED_BYTES));
    let mut out = KeyRank::from_slice(&(key.len() as u32).to_be_bytes());
    out.extend_from_slice(ordered);
    if !rest.is_empty() {
        out.extend_from_slice(ring::digest::digest(&ring::digest::SHA256, rest).as_ref());
    }
    out
}

/// When a change was made: the source's time and the position in its log, or else the append time and 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct ChangePosition {
    time_us: i64,
    /// The log sequence number in the source database; 0 if there is none.
    lsn: i64,
}

impl ChangePosition {
    /// Whether a change at this position is sent again after one at `other`. A restored database has lower positions, too, but
    /// later times.
    fn is_repeated_after(self, other: ChangePosition) -> bool {
        self.lsn != 0 && self.lsn < other.lsn && self.time_us <= other.time_us
    }
}

/// A row of a state table without its typed columns. Partition, offset and timestamp are those of its last change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct StateRow {
    partition: i32,
    offset: i64,
    timestamp_us: Option<i64>,
    position: ChangePosition,
    /// The key as JSON with sorted members if it has a schema or is an object; else its bytes.
    key: KeyBytes,
    /// The value as JSON if it has a schema or is in Debezium's envelope; else its bytes.
    value: Bytes,
    /// What was wrong with the change. The text begins with `CHANGE_ERROR_PREFIX`.
    error: Option<String>,
}

impl StateRow {
    /// About the bytes of the row, with 40 for its fixed fields.
    fn bytes(&self) -> usize {
        self.key.len() + self.value.len() + 40
    }

    /// Whether the change's value could not be decoded, so that `value` is not a row to take columns from.
    fn is_undecoded(&self) -> bool {
        self.error.as_deref().is_some_and(row_error::is_of_undecoded_change)
    }
}

/// What the changes so far mean for later ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct FoldMemory {
    /// The position of the last truncate. Rows from before it are gone.
    floor: Option<ChangePosition>,
    /// The ids of the last changed keys that were applied. Debezium sends each as a delete and a create, and one of these that
    /// comes again must not wait for the other.
    pairs: VecDeque<i64>,
    /// The key of each partition whose last event was a repeated delete. Its tombstone is repeated, too.
    spared: BTreeMap<i32, Vec<u8>>,
    /// How many records had no key.
    keyless: u64,
    /// Some records were gone from the topic's table, or had no bytes there, before they were applied.
    has_gaps: bool,
}

/// One file of a state table. Its range of keys ends where that of the next file begins.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct StateFile {
    /// The least rank that belongs into the file. The first file also takes those below.
    #[serde(with = "as_base64")]
    first: KeyRank,
    /// The file's name without its folder.
    name: String,
    /// The bytes that its rows take in memory.
    bytes: usize,
}

mod as_base64 {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde::{Deserialize, Deserializer, Serializer, de};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<super::KeyRank, D::Error> {
        let text = String::deserialize(deserializer)?;
        STANDARD.decode(text).map(Into::into).map_err(de::Error::custom)
    }
}

/// What a version of a state table keeps for the next run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StateCheckpoint {
    memory: FoldMemory,
    parts: Vec<StateFile>,
    /// All columns that the table has or had since its columns were last replaced.
    columns: Vec<Column>,
    /// The ids of the columns that its files have.
    shown: Vec<i32>,
    /// The last column id that was given out.
    last_id: i32,
    /// The position of the event whose schema gave the columns.
    declared_at: ChangePosition,
    /// Some rows have come in Debezium's envelope.
    is_debezium: bool,
}

impl StateCheckpoint {
    /// Reads the table's property. Without one the state is empty; one that does not parse fails with `Damaged`.
    pub fn of(table: &TableMetadata) -> Result<StateCheckpoint, LakeError> {
        let Some(text) = table.properties.get(PROPERTY) else { return Ok(StateCheckpoint::default()) };
        serde_json::from_str(text).map_err(|e| LakeError::Damaged(Reason::of(e).at(PROPERTY)))
    }

    /// The state before the first record. Ids of columns are not used again.
    pub fn emptied(&self) -> StateCheckpoint {
        StateCheckpoint { last_id: self.last_id, ..StateCheckpoint::default() }
    }

    /// Whether it lacks the changes of some records.
    pub fn has_gaps(&self) -> bool {
        self.memory.has_gaps
    }

    /// How many records had no key, and so changed nothing.
    pub fn keyless(&self) -> u64 {
        self.memory.keyless
    }
}
