//! Consumer groups: the classic protocol, the consumer protocol (KIP-848), share and streams groups, committed offsets, and their coordinator.
//!
//! The group coordinator feeds events in and carries out the actions that come out. Time is monotonic milliseconds for sessions
//! and rebalances, wall-clock milliseconds for offset expiry, both given as values.

pub mod classic;
pub mod consumer;
pub mod coordinator;
pub mod in_flight;
pub mod journal;
mod member_size;
pub mod offsets;
pub mod pending;
pub mod share;
pub mod streams;

pub use classic::{Action, Group, GroupState, JoinAnswer, JoinRequest, MemberView, Persist, SyncAnswer};
pub use member_size::MemberSize;
pub use offsets::{CommittedOffset, Offsets};

use bytes::Bytes;
use protocol::ErrorCode;

/// Limits and times of groups, from the broker's configs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    pub min_session_timeout_ms: i32,
    pub max_session_timeout_ms: i32,
    pub initial_rebalance_delay_ms: i32,
    pub max_size: usize,
    pub offsets_retention_ms: i64,
    pub consumer: consumer::ConsumerConfig,
    pub share: share::ShareConfig,
    pub streams: streams::StreamsConfig,
}

impl Default for GroupConfig {
    fn default() -> Self {
        GroupConfig {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 0,
            max_size: 1_000,
            offsets_retention_ms: 7 * 24 * 3600 * 1000,
            consumer: consumer::ConsumerConfig::default(),
            share: share::ShareConfig::default(),
            streams: streams::StreamsConfig::default(),
        }
    }
}

/// A member that was let in can always be given an assignment of this size.
const ASSIGNMENT_FREE: usize = 1024;

impl JoinRequest {
    /// What a group will hold of this member in memory.
    pub fn size(&self) -> MemberSize {
        MemberSize::new(self.instance_id.as_deref(), &self.client_id, &self.protocols)
    }
}

impl<T> classic::Member<T> {
    fn size(&self) -> MemberSize {
        MemberSize::new(self.instance_id.as_deref(), &self.client_id, &self.protocols)
    }

    fn bytes(&self, id: &str) -> usize {
        self.size().bytes() + 2 * id.len() + self.assignment.len()
    }
}

impl<T> Group<T> {
    /// Whether the group was never joined and never committed to.
    pub fn is_blank(&self) -> bool {
        self.is_forgettable() && self.generation == 0 && self.protocol_type.is_none()
    }

    pub fn is_simple(&self) -> bool {
        self.protocol_type.is_none()
    }

    /// Whether the group has no members and none is joining.
    pub fn is_deserted(&self) -> bool {
        self.state == GroupState::Empty && self.awaited.is_empty() && self.pending.is_empty()
    }

    /// Nothing would be lost if the group were forgotten.
    pub fn is_forgettable(&self) -> bool {
        self.is_deserted() && self.offsets.is_empty() && !self.lingers
    }

    /// About what the members hold in memory.
    pub fn bytes(&self) -> usize {
        let awaited: usize = self.awaited.keys().map(|id| id.len() + 64).sum();
        let next: usize = self.next_assignment.iter().map(|(id, a)| id.len() + a.len()).sum();
        awaited + next + self.members.iter().map(|(id, m)| m.bytes(id)).sum::<usize>()
    }

    /// Bytes that these assignments would add. It is 0 unless they come from the leader while the rebalance is completing.
    pub fn assigns_more(&self, member: &str, assignments: &[(String, Bytes)]) -> usize {
        if self.state != GroupState::CompletingRebalance || self.leader.as_deref() != Some(member) {
            return 0;
        }
        let held: usize = self.members.values().map(|m| m.assignment.len().max(ASSIGNMENT_FREE)).sum();
        assignments.iter().map(|(_, a)| a.len()).sum::<usize>().saturating_sub(held)
    }

    /// The current size of a member, found by member id or else by instance id.
    pub fn size_of(&self, member: &str, instance: Option<&str>) -> Option<MemberSize> {
        let of_instance = || self.members.get(self.static_ids.get(instance?)?);
        self.members.get(member).or_else(of_instance).map(classic::Member::size)
    }
}

pub type GroupResult<T> = Result<T, ErrorCode>;
