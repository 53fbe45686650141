//! State tables: the newest row of each key, computed from the keys and values in a topic's table.
//!
//! A *run* makes one version. It reads new records (`feed`), turns them into changes (`event`, `forms`), and sorts these by key
//! (`gather`, `sorted`). `fold` applies a key's changes by the rules of `order` and `history`. `draft` writes the rows with the
//! typed columns of `shaping`: by copy-on-write (`rewrite`), or beside the old ones (`append`), which `upkeep` tidies later.
//! `replay` computes all rows beside those of a version, by which `check` verifies it and `erase` takes a person out of it.
//!
//! There are three kinds of files, each sorted by *rank*, the bytes that identify a key:
//! - *Base* files have ranges of ranks that do not overlap.
//! - *Deltas* have the changed rows of merge-on-read. Position deletes mark the rows that they replace as *dead*.
//! - *Traces* have the deleted keys, so that an older change that comes late does not bring one back. Engines do not see them.
//!
//! Invariants:
//! - A key has at most one row that is not dead.
//! - A row's typed columns are decoded from its `kafka_value` whenever it is written.
//! - All that the next run needs is in the table, so a run that fails or is killed leaves nothing to undo.

mod append;
pub mod check;
mod checkpoint;
mod config;
mod counted;
mod draft;
mod erase;
#[cfg(test)]
mod erase_test;
mod event;
mod feed;
mod files;
mod fold;
mod forms;
mod gather;
mod history;
#[cfg(test)]
mod history_test;
mod index;
#[cfg(test)]
mod kit_test;
mod moved;
mod node;
mod notes;
mod order;
mod packed;
mod pairs;
mod payload;
mod pins;
mod placeholder;
mod ranged;
mod replay;
mod rewrite;
pub mod run;
#[cfg(test)]
mod run_test;
mod schemas_seen;
mod shaping;
mod sorted;
mod upkeep;
mod version;

use crate::row_error;
use bytes::Bytes;
use order::Stamp;
use smallvec::SmallVec;

pub use checkpoint::{PROPERTY, StateCheckpoint, StateCounts};
pub use config::{Envelope, StateConfig, WriteMode};
pub use feed::ChangeSource;
pub(crate) use forms::debezium::KEY_CHANGE_HEADERS;
pub(crate) use forms::mongo::plain_document;
pub use index::KeyIndex;
pub use notes::StateNotes;
pub use version::{DeleteFiles, StateVersion};

/// The bytes of a key that decide its order. A hash stands for the others.
const ORDERED_BYTES: usize = 48;

/// Identifies a key and orders it. Shorter keys come first, so that numbers in JSON are in their order. No rank begins with
/// another.
type KeyRank = KeyBytes;
/// Most keys fit without an allocation, so that a comparison follows no pointer.
type KeyBytes = SmallVec<u8, 24>;

/// A key's length, its first bytes, a hash of the others if there are any, and its source table if the key needs that.
fn rank(key: &[u8], stamp: &Stamp) -> KeyRank {
    let (ordered, rest) = key.split_at(key.len().min(ORDERED_BYTES));
    let head = key.len() as u32 | u32::from(stamp.scopes_key) << 31;

    let mut out = KeyRank::from(&head.to_be_bytes());
    out.extend(ordered);
    if !rest.is_empty() {
        out.extend(ring::digest::digest(&ring::digest::SHA256, rest).as_ref());
    }
    if stamp.scopes_key {
        out.extend(&stamp.source.to_be_bytes());
    }
    out
}

/// A hash that is the same in every build, so that it can be stored.
fn stable_hash(seed: u64, bytes: &[u8]) -> u64 {
    twox_hash::XxHash64::oneshot(seed, bytes)
}

/// A row of a state table without its typed columns. Stamp and timestamp are those of its last change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct StateRow {
    stamp: Stamp,
    timestamp_us: Option<i64>,
    /// The key as JSON with sorted members if it has a schema or is an object; else its bytes.
    key: KeyBytes,
    /// The value as JSON if it has a schema or is in an envelope; else its bytes.
    value: Bytes,
    /// What was wrong with the change. The text begins with `CHANGE_ERROR_PREFIX`.
    error: Option<String>,
}

impl StateRow {
    fn rank(&self) -> KeyRank {
        rank(&self.key, &self.stamp)
    }

    /// About the bytes of the row, with 40 for its fixed fields.
    fn bytes(&self) -> usize {
        self.key.len() + self.value.len() + 40
    }

    /// Whether the change's value could not be decoded, so that `value` is not a row to take columns from.
    fn is_undecoded(&self) -> bool {
        self.error.as_deref().is_some_and(row_error::is_of_undecoded_change)
    }

    fn set_error(&mut self, prefix: &str, why: &str) {
        // `AND` separates the reasons in a row's error, so it must not occur within one.
        self.error = Some(format!("{prefix}{}", why.replace(row_error::AND, ", ")));
    }
}
