//! openraft's type parameters for Lipno.

use crate::members::Member;
use metadata::command::{Command, Outcome};
use std::io::Cursor;
use std::pin::Pin;

openraft::declare_raft_types!(
    /// Node ids are minted per disk; `Member` has the `node.id` of each.
    pub TypeConfig:
        D = Command,
        R = Outcome,
        NodeId = u64,
        Node = Member,
        SnapshotData = Cursor<Vec<u8>>,
);

pub type NodeId = u64;
pub type Entry = openraft::Entry<TypeConfig>;
pub type LogId = openraft::LogId<NodeId>;
pub type Vote = openraft::Vote<NodeId>;
pub type StorageError = openraft::StorageError<NodeId>;
pub type Membership = openraft::Membership<NodeId, Member>;
pub type StoredMembership = openraft::StoredMembership<NodeId, Member>;
pub type SnapshotMeta = openraft::SnapshotMeta<NodeId, Member>;

/// A future that a trait object returns, or one of several kinds.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The number of entries that a log has had, given its last one.
pub fn end_of(last: Option<LogId>) -> u64 {
    last.map_or(0, |l| l.index + 1)
}
