//! One streams group (KIP-1071) at its coordinator: the topology of a Kafka Streams application, its members and their tasks.
//!
//! Invariants:
//! - An active task is given to a member only after its previous owner has let go of it.
//! - No two members of one process have the same task, because they share its folder.
//! - No task is assigned while a topic of the topology is missing or has the wrong number of partitions.

mod assign;
mod heartbeat;
mod reconcile;
mod topology;

pub use heartbeat::{EndpointTasks, Owned, StreamsBeat, StreamsBeatAnswer};
pub use topology::{Copartitioned, InternalTopic, Layout, Status, StatusCode, Subtopology, Topology};

use crate::clock::Now;
use crate::groups::consumer::Topics;
use crate::groups::coordinator::CommitRequest;
use crate::groups::journal::{Deadlines, Epochs, Record, RecordKey, RecordValue, TEXT_FACTOR};
use protocol::ErrorCode;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use wrong::Rule;

/// `group.streams.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StreamsConfig {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub members_max: usize,
    pub standbys: i32,
    pub initial_delay_ms: i32,
}

impl Default for StreamsConfig {
    fn default() -> StreamsConfig {
        StreamsConfig {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            members_max: i32::MAX as usize,
            standbys: 0,
            initial_delay_ms: 3_000,
        }
    }
}

impl StreamsConfig {
    /// With what was set for one group.
    pub fn of_group(self, topics: &Topics, group: &str) -> StreamsConfig {
        let set = |name, default| topics.group_config(group, name).unwrap_or(default);
        StreamsConfig {
            session_timeout_ms: set("streams.session.timeout.ms", self.session_timeout_ms),
            heartbeat_interval_ms: set("streams.heartbeat.interval.ms", self.heartbeat_interval_ms),
            standbys: set("streams.num.standby.replicas", self.standbys),
            initial_delay_ms: set("streams.initial.rebalance.delay.ms", self.initial_delay_ms),
            ..self
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "(u16, i32)", into = "(u16, i32)")]
pub struct Task {
    /// Its index in the topology, which never changes.
    pub subtopology: u16,
    pub partition: i32,
}

impl From<(u16, i32)> for Task {
    fn from((subtopology, partition): (u16, i32)) -> Task {
        Task { subtopology, partition }
    }
}

impl From<Task> for (u16, i32) {
    fn from(task: Task) -> (u16, i32) {
        (task.subtopology, task.partition)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tasks {
    pub active: BTreeSet<Task>,
    pub standby: BTreeSet<Task>,
}

impl Tasks {
    fn count(&self) -> usize {
        self.active.len() + self.standby.len()
    }

    fn is_within(&self, other: &Tasks) -> bool {
        self.active.is_subset(&other.active) && self.standby.is_subset(&other.standby)
    }

    fn overlaps(&self, other: &Tasks) -> bool {
        !self.active.is_disjoint(&other.active) || !self.standby.is_disjoint(&other.standby)
    }
}

/// Where a process answers interactive queries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Endpoint {
    pub host: String,
    pub port: u16,
}

/// What a member has said of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberFacts {
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    pub process: String,
    pub endpoint: Option<Endpoint>,
    pub tags: BTreeMap<String, String>,
}

impl MemberFacts {
    fn bytes(&self) -> usize {
        let host = self.endpoint.iter().map(|endpoint| &endpoint.host);
        let texts =
            self.instance.iter().chain(&self.rack).chain(host).chain([&self.client_id, &self.process]);
        texts
            .chain(self.tags.keys())
            .chain(self.tags.values())
            .map(|text| TEXT_FACTOR * text.len() + 32)
            .sum()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamsMember {
    pub facts: MemberFacts,
    pub epoch: i32,
    pub previous_epoch: i32,
    /// What it was told last.
    pub assigned: Tasks,
    /// What it was told to give up, and may still have.
    pub revoking: Tasks,
    pub target: Tasks,
    /// Its active tasks by the epoch in which it got them.
    pub active_since: BTreeMap<i32, BTreeSet<Task>>,
}

impl StreamsMember {
    pub fn bytes(&self) -> usize {
        self.facts.bytes() + 16 * (2 * self.assigned.count() + self.revoking.count() + self.target.count())
    }

    fn is_settled(&self, target_epoch: i32) -> bool {
        self.epoch == target_epoch && self.assigned == self.target && self.revoking.count() == 0
    }
}

#[derive(Clone, Debug)]
pub struct StreamsGroupView {
    pub state: &'static str,
    pub epochs: Epochs,
    pub topology: Arc<Topology>,
    pub layout: Arc<Layout>,
    pub members: BTreeMap<String, StreamsMember>,
}

#[derive(Debug, Default)]
pub struct StreamsGroup {
    epochs: Epochs,
    topology: Arc<Topology>,
    members: BTreeMap<String, StreamsMember>,
    /// The topology in the metadata of `seen_version`.
    layout: Arc<Layout>,
    seen_version: Option<u64>,
    sessions: Deadlines,
    revocations: Deadlines,
    /// No task is assigned before this time, so that members that start together are assigned together.
    delayed_until_ms: Option<i64>,
    /// The member that has asked all to shut down.
    shutdown_by: Option<String>,
    pub changed: BTreeSet<RecordKey>,
}

impl StreamsGroup {
    pub fn new(topology: Arc<Topology>) -> StreamsGroup {
        let changed = [RecordKey::StreamsGroup, RecordKey::Topology].into();
        StreamsGroup { topology, changed, ..StreamsGroup::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Kafka's name for it.
    pub fn state(&self) -> &'static str {
        match () {
            () if self.is_empty() => "Empty",
            () if self.layout.status.is_some() => "NotReady",
            () if self.epochs.group > self.epochs.target => "Assigning",
            () if self.members.values().all(|member| member.is_settled(self.epochs.target)) => "Stable",
            () => "Reconciling",
        }
    }

    pub fn view(&mut self, topics: &Topics) -> StreamsGroupView {
        self.lay_out(topics);
        StreamsGroupView {
            state: self.state(),
            epochs: self.epochs,
            topology: self.topology.clone(),
            layout: self.layout.clone(),
            members: self.members.clone(),
        }
    }

    fn lay_out(&mut self, topics: &Topics) {
        if self.seen_version.replace(topics.version()) != Some(topics.version()) {
            self.layout = Arc::new(self.topology.lay_out(|name| Some(topics.by_name(name)?.1)));
        }
    }

    /// The topics whose offsets the members need.
    pub fn inputs(&self) -> BTreeSet<String> {
        let read = self.topology.subtopologies.iter().filter(|_| !self.is_empty());
        read.flat_map(Subtopology::inputs).cloned().collect()
    }

    pub fn value(&self, key: &RecordKey) -> Option<RecordValue> {
        match key {
            RecordKey::StreamsGroup => Some(RecordValue::Epochs(self.epochs)),
            RecordKey::Topology => Some(RecordValue::Topology(self.topology.clone())),
            RecordKey::StreamsMember(id) => {
                Some(RecordValue::StreamsMember(Box::new(self.members.get(id)?.clone())))
            }
            _ => None,
        }
    }

    pub fn replay(&mut self, now: Now, config: &StreamsConfig, record: Record) {
        match (record.key, record.value) {
            (RecordKey::StreamsGroup, Some(RecordValue::Epochs(epochs))) => self.epochs = epochs,
            (RecordKey::Topology, Some(RecordValue::Topology(topology))) => self.topology = topology,
            (RecordKey::StreamsMember(id), Some(RecordValue::StreamsMember(member))) => {
                self.sessions.set(&id, now.mono_ms + i64::from(config.session_timeout_ms));
                if member.revoking.count() > 0 {
                    self.revocations.set(&id, now.mono_ms + i64::from(member.facts.rebalance_timeout_ms));
                }
                self.members.insert(id, *member);
            }
            _ => {}
        }
    }

    fn remove(&mut self, id: &str) {
        let Some(member) = self.members.remove(id) else { return };
        self.sessions.clear(id);
        self.revocations.clear(id);
        self.epochs.group += 1;
        self.epochs.endpoints += i32::from(member.facts.endpoint.is_some());
        self.changed.extend([RecordKey::StreamsGroup, RecordKey::StreamsMember(id.to_string())]);

        if self.is_empty() {
            self.shutdown_by = None;
            self.delayed_until_ms = None;
        }
    }

    pub fn next_deadline(&self) -> Option<i64> {
        self.sessions.next().into_iter().chain(self.revocations.next()).min()
    }

    pub fn tick(&mut self, now: Now) {
        let due = [self.sessions.take_due(now.mono_ms), self.revocations.take_due(now.mono_ms)];
        due.iter().flatten().for_each(|id| self.remove(id));
    }

    /// Whether a commit may be written. One of an earlier epoch may, if its member has had all its tasks since.
    pub fn check_commit(&self, commit: &CommitRequest, is_txn: bool) -> Result<(), ErrorCode> {
        let is_of_no_member =
            commit.generation < 0 && commit.member_id.is_empty() && commit.instance_id.is_none();
        if (commit.generation < 0 && self.is_empty()) || (is_txn && is_of_no_member) {
            return Ok(());
        }
        if wrong::is(Rule::FencedStreamsMemberCommits) {
            return Ok(());
        }

        let member = self.members.get(&commit.member_id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if !is_txn && !commit.knows_epochs {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }

        let was_held = |topic: &str, partition: i32| {
            let task = self.topology.reader_of(topic).map(|subtopology| Task { subtopology, partition });
            let mut then = member.active_since.range(..=commit.generation);
            task.is_some_and(|task| then.any(|(_, tasks)| tasks.contains(&task)))
        };
        let is_good = commit.generation == member.epoch
            || (commit.generation < member.epoch
                && commit.items.iter().all(|item| was_held(&item.topic, item.partition)));

        // Java's producer can abort after the second code, and ends at the first.
        let stale = if is_txn { ErrorCode::ILLEGAL_GENERATION } else { ErrorCode::STALE_MEMBER_EPOCH };
        is_good.then_some(()).ok_or(stale)
    }

    /// Whether a member may read the group's offsets.
    pub fn check_fetch(&self, id: &str, epoch: i32) -> Result<(), ErrorCode> {
        let member = self.members.get(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        (member.epoch == epoch).then_some(()).ok_or(ErrorCode::STALE_MEMBER_EPOCH)
    }
}

#[cfg(test)]
mod streams_test;
