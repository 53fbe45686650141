//! What share groups and streams groups store, as whole values under keys.
//!
//! Invariants:
//! - A record stands by itself, so records may be read back in any order.
//! - A group only notes which keys have changed. The coordinator stores their values as they are by then.

use super::consumer::Refused;
use super::share::{Place, ShareMember, ShareState};
use super::streams::{StreamsMember, Topology};
use protocol::ErrorCode;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a record takes in memory and in the log, beside its texts and lists.
pub(super) const RECORD_BYTES: usize = 256;
/// A byte of a text takes at most so many in JSON.
pub(super) const TEXT_FACTOR: usize = 6;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKey {
    /// The record of the classic group that a streams group has replaced. It never has a value.
    Classic,
    ShareGroup,
    ShareMember(String),
    ShareState(Place),
    StreamsGroup,
    Topology,
    StreamsMember(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordValue {
    Epochs(Epochs),
    ShareMember(Box<ShareMember>),
    ShareState(ShareState),
    Topology(Arc<Topology>),
    StreamsMember(Box<StreamsMember>),
}

impl RecordValue {
    pub fn bytes(&self) -> usize {
        match self {
            RecordValue::Epochs(_) => 0,
            RecordValue::ShareMember(member) => member.bytes(),
            RecordValue::ShareState(state) => state.bytes(),
            RecordValue::Topology(topology) => topology.bytes(),
            RecordValue::StreamsMember(member) => member.bytes(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: RecordKey,
    /// `None` is a tombstone.
    pub value: Option<RecordValue>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Epochs {
    /// Rises whenever the assignment must be made anew.
    pub group: i32,
    /// The group's epoch for which the members' targets were made.
    pub target: i32,
    /// A hash of the topics and configs that the group's epoch stands for.
    pub signature: u64,
    /// Rises whenever the endpoints of a streams group, or their tasks, change.
    pub endpoints: i32,
}

impl Default for Epochs {
    /// The first assignment is of epoch 2, as in Kafka.
    fn default() -> Epochs {
        Epochs { group: 1, target: 1, signature: 0, endpoints: 0 }
    }
}

/// FNV-1a. Signatures are stored, so the hash must be the same in every release.
pub(super) fn sign(signature: u64, bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    bytes.iter().fold(signature ^ 0xcbf2_9ce4_8422_2325, step)
}

pub(super) fn refusal(code: ErrorCode, message: impl Into<String>) -> Refused {
    Refused { code, message: message.into() }
}

pub(super) fn unknown_member(id: &str) -> Refused {
    refusal(ErrorCode::UNKNOWN_MEMBER_ID, format!("{id} is no member of the group."))
}

pub(super) fn fenced_member(sent: i32, known: i32) -> Refused {
    let message =
        format!("The member's epoch is {known}, not {sent}. It must give up its assignment and join again.");
    refusal(ErrorCode::FENCED_MEMBER_EPOCH, message)
}

pub(super) fn group_is_full(members_max: usize) -> Refused {
    refusal(ErrorCode::GROUP_MAX_SIZE_REACHED, format!("The group has its {members_max} members already."))
}

/// When members are removed. Deadlines are not stored, and begin again after a load.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    by_member: BTreeMap<String, i64>,
    /// No deadline is earlier. It is exact only after `take_due`, which spares each heartbeat a search.
    earliest: Option<i64>,
}

impl Deadlines {
    pub fn set(&mut self, member: &str, at_ms: i64) {
        match self.by_member.get_mut(member) {
            Some(deadline) => *deadline = at_ms,
            None => drop(self.by_member.insert(member.to_string(), at_ms)),
        }
        self.earliest = Some(self.earliest.map_or(at_ms, |earliest| earliest.min(at_ms)));
    }

    pub fn clear(&mut self, member: &str) {
        self.by_member.remove(member);
    }

    pub fn next(&self) -> Option<i64> {
        self.earliest
    }

    pub fn take_due(&mut self, now_ms: i64) -> Vec<String> {
        let due = self.by_member.extract_if(.., |_, at_ms| *at_ms <= now_ms);
        let due = due.map(|(member, _)| member).collect();

        self.earliest = self.by_member.values().min().copied();
        due
    }
}
