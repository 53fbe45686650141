//! One group of the consumer protocol (KIP-848): its members, their target assignments and their current assignments.
//!
//! Apart from timers, the state is exactly what its records in the offsets topic say. Every event makes `Change`s, which take
//! effect here at once and are rolled back if they cannot be stored.
//!
//! Invariants:
//! - A partition is assigned only after its previous owner has revoked it.
//! - A member receives an assignment only once it is stored (the group coordinator holds the response back).
//! - Epochs never decrease.
//!
//! The group may also have members of the classic protocol (`classic_member`), and can change its protocol while it runs
//! (`migrate`). Owned by the group coordinator.

pub mod assign;
mod classic_member;
pub mod embedded;
mod heartbeat;
mod migrate;
pub mod parts;
mod reconcile;
mod target;
mod visible_topics;

pub use assign::Assignor;
pub use heartbeat::{HeartbeatAnswer, HeartbeatRequest, Refused};
pub use migrate::can_upgrade;
pub use parts::Parts;
pub use target::Topics;
pub use visible_topics::VisibleTopics;

use super::MemberSize;
use crate::clock::Now;
use bytes::Bytes;
use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Which way a group may change its protocol (`group.consumer.migration.policy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migration {
    pub upgrade: bool,
    pub downgrade: bool,
}

/// `group.consumer.*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerConfig {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub max_size: usize,
    /// The first is the default.
    pub assignors: [Option<Assignor>; 2],
    pub migration: Migration,
    pub regex_refresh_ms: i64,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        ConsumerConfig {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            max_size: i32::MAX as usize,
            assignors: [Some(Assignor::Uniform), Some(Assignor::Range)],
            migration: Migration { upgrade: true, downgrade: true },
            regex_refresh_ms: 600_000,
        }
    }
}

/// A member's identity and subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    pub instance_id: Option<String>,
    pub rack_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// Sorted.
    pub topics: Vec<String>,
    pub regex: Option<String>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    /// Set for a member that speaks the classic protocol.
    pub classic: Option<ClassicFacts>,
}

impl Facts {
    /// The member's bytes in memory; its id is a key in six maps.
    fn bytes(&self, id: &str) -> usize {
        self.size().bytes() + 6 * id.len()
    }

    fn size(&self) -> MemberSize {
        let protocols = self.classic.as_ref().map_or(&[][..], |c| &c.protocols);
        MemberSize::new(self.instance_id.as_deref(), &self.client_id, protocols)
            .subscribing(&self.topics, self.regex.as_deref())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassicFacts {
    pub session_timeout_ms: i32,
    /// Name and metadata, in the member's order.
    pub protocols: Vec<(String, Bytes)>,
}

/// A member's reconciliation state. `__consumer_offsets` stores Kafka's numbers for these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    #[default]
    Stable,
    /// The member must revoke partitions before it reaches the next epoch.
    Unrevoked,
    /// It is at the target's epoch and waits for partitions that others still hold.
    Unreleased,
}

impl MemberState {
    pub fn id(self) -> i8 {
        self as i8
    }

    pub fn of_id(id: i8) -> Option<MemberState> {
        [MemberState::Stable, MemberState::Unrevoked, MemberState::Unreleased]
            .into_iter()
            .find(|s| s.id() == id)
    }
}

/// A member's current assignment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Current {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Parts,
    /// Partitions that the member was told to revoke and still has.
    pub revoking: Parts,
}

/// Topics that a regular expression stands for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolved {
    pub topics: Vec<String>,
    /// The version of the metadata that the topics were found in.
    pub version: i64,
    pub timestamp_ms: i64,
}

impl Resolved {
    fn bytes(&self) -> usize {
        self.topics.iter().map(|t| t.len() + 32).sum()
    }
}

/// A record of the group: without a value it is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The group's epoch, and a hash of the topics that it was made for.
    Epoch(Option<(i32, i64)>),
    Member(String, Option<Box<Facts>>),
    Regex(String, Option<Resolved>),
    TargetEpoch(Option<i32>),
    Target(String, Option<Parts>),
    Current(String, Option<Current>),
}

/// A member's deadlines and last connection. They are not stored, and start again after a load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Timers {
    session: i64,
    /// The session timeout.
    session_ms: i32,
    /// The deadline of a pending revocation.
    revoke: Option<i64>,
    /// For a classic member: the deadlines for JoinGroup and for SyncGroup.
    join: Option<i64>,
    sync: Option<i64>,
    /// The connection that its last heartbeat was answered on.
    connection: Option<u64>,
    /// The epoch in that heartbeat, if it did not list the member's partitions.
    unlisted_epoch: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsumerState {
    Empty,
    Assigning,
    Reconciling,
    Stable,
}

impl ConsumerState {
    /// Kafka's name for the state.
    pub fn name(self) -> &'static str {
        match self {
            ConsumerState::Empty => "Empty",
            ConsumerState::Assigning => "Assigning",
            ConsumerState::Reconciling => "Reconciling",
            ConsumerState::Stable => "Stable",
        }
    }
}

/// A member for ConsumerGroupDescribe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerMemberView {
    pub id: String,
    pub facts: Facts,
    pub epoch: i32,
    pub assigned: Parts,
    pub target: Parts,
}

/// A group for ConsumerGroupDescribe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerGroupView {
    pub state: ConsumerState,
    pub epoch: i32,
    pub target_epoch: i32,
    pub assignor: &'static str,
    pub members: Vec<ConsumerMemberView>,
}

#[derive(Debug, Default)]
pub struct ConsumerGroup {
    epoch: Option<(i32, i64)>,
    target_epoch: Option<i32>,
    facts: BTreeMap<String, Facts>,
    targets: BTreeMap<String, Parts>,
    current: BTreeMap<String, Current>,
    regexes: BTreeMap<String, Resolved>,
    visible_topics: visible_topics::VisibleTopicsByMember,
    /// Member of each instance id.
    static_ids: BTreeMap<String, String>,
    /// The member that holds each partition, or has yet to revoke it.
    owners: BTreeMap<(Uuid, i32), Arc<str>>,
    /// The epoch since which each partition's owner has held it. It is not stored, so after a load or a rollback it may be too
    /// high, which only refuses a late commit.
    held_since: BTreeMap<(Uuid, i32), i32>,
    timers: BTreeMap<String, Timers>,
    /// The timers of members that left since the last stored change, and the time of the last event. A rollback that restores
    /// such a member restarts its session from these.
    unwatched: BTreeMap<String, Timers>,
    now_ms: i64,
    /// Bytes of the members' facts and of the topics that patterns stand for.
    held: usize,
    /// The metadata version that subscriptions were last resolved against, and when.
    seen_version: Option<u64>,
    seen_ms: i64,
    /// The changes since the last `take_changes`, and the changes that undo them.
    changes: Vec<Change>,
    undo: Vec<Change>,
}

impl ConsumerGroup {
    pub fn is_empty(&self) -> bool {
        self.facts.is_empty()
    }

    pub fn len(&self) -> usize {
        self.facts.len()
    }

    /// Whether the group has no records left.
    pub fn is_gone(&self) -> bool {
        self.epoch.is_none() && self.facts.is_empty() && self.current.is_empty() && self.targets.is_empty()
    }

    pub fn group_epoch(&self) -> i32 {
        self.epoch.map_or(0, |(e, _)| e)
    }

    fn target_epoch(&self) -> i32 {
        self.target_epoch.unwrap_or(0)
    }

    fn current_of(&self, member: &str) -> Current {
        self.current.get(member).cloned().unwrap_or_default()
    }

    pub fn state(&self) -> ConsumerState {
        let target = self.target_epoch();
        let is_there = |m: &String| {
            self.current.get(m).is_some_and(|c| c.state == MemberState::Stable && c.epoch == target)
        };
        match () {
            () if self.facts.is_empty() => ConsumerState::Empty,
            () if self.group_epoch() > target => ConsumerState::Assigning,
            () if self.facts.keys().all(is_there) => ConsumerState::Stable,
            () => ConsumerState::Reconciling,
        }
    }

    /// About what the members hold in memory.
    pub fn bytes(&self) -> usize {
        self.held + 96 * self.owners.len()
    }

    /// The current size of a member, found by member id or else by instance id.
    pub fn size_of(&self, member: &str, instance: Option<&str>) -> Option<MemberSize> {
        let of_instance = || self.facts.get(self.static_ids.get(instance?)?);
        self.facts.get(member).or_else(of_instance).map(Facts::size)
    }

    /// Applies a change and queues it for the log.
    fn change(&mut self, c: Change) {
        self.changes.push(c.clone());
        let back = self.swap(c);
        self.undo.push(back);
    }

    /// Takes a record that was read back.
    pub fn replay(&mut self, c: Change) {
        self.swap(c);
    }

    /// Puts a value in its place; returns the change that puts the old one back.
    fn swap(&mut self, c: Change) -> Change {
        match c {
            Change::Epoch(e) => Change::Epoch(std::mem::replace(&mut self.epoch, e)),
            Change::TargetEpoch(e) => Change::TargetEpoch(std::mem::replace(&mut self.target_epoch, e)),
            Change::Target(id, new) => {
                let old = replace(&mut self.targets, &id, new);
                Change::Target(id, old)
            }
            Change::Regex(regex, new) => {
                self.held += new.as_ref().map_or(0, Resolved::bytes);
                let old = replace(&mut self.regexes, &regex, new);
                self.held -= old.as_ref().map_or(0, Resolved::bytes);
                Change::Regex(regex, old)
            }
            Change::Member(id, new) => {
                let instance = new.as_ref().and_then(|f| f.instance_id.clone());
                self.held += new.as_ref().map_or(0, |f| f.bytes(&id));
                let old = replace(&mut self.facts, &id, new.map(|f| *f));
                self.held -= old.as_ref().map_or(0, |f| f.bytes(&id));
                if let Some(i) = old.as_ref().and_then(|f| f.instance_id.as_ref())
                    && self.static_ids.get(i) == Some(&id)
                {
                    self.static_ids.remove(i);
                }
                self.static_ids.extend(instance.map(|i| (i, id.clone())));
                Change::Member(id, old.map(Box::new))
            }
            Change::Current(id, new) => {
                let old = self.swap_current(&id, new);
                Change::Current(id, old)
            }
        }
    }

    fn swap_current(&mut self, id: &str, new: Option<Current>) -> Option<Current> {
        let old = self.current.remove(id);
        let keeps = |p| new.as_ref().is_some_and(|c| c.assigned.has(p) || c.revoking.has(p));
        for p in old.iter().flat_map(|c| c.assigned.all().chain(c.revoking.all())) {
            if !keeps(p) && self.owners.get(&p).is_some_and(|owner| **owner == *id) {
                self.owners.remove(&p);
                self.held_since.remove(&p);
            }
        }
        if let Some(c) = new {
            let owner: Arc<str> = id.into();
            for p in c.assigned.all().chain(c.revoking.all()) {
                // A static member joins again in epoch 0, and holds its partitions from its next epoch on.
                let is_new = self.owners.insert(p, owner.clone()).is_none_or(|before| before != owner);
                if is_new || self.held_since.get(&p).is_some_and(|since| *since <= 0) {
                    self.held_since.insert(p, c.epoch);
                }
            }
            self.current.insert(id.to_string(), c);
        }
        old
    }

    /// Whether a member that has gone on from `epoch` has held `partition` ever since. Nobody else can have read it meanwhile, so
    /// a commit that the member's own heartbeat overtook is as good as a commit in its newest epoch (KIP-1251).
    pub fn has_held_since(&self, member: &str, epoch: i32, partition: (Uuid, i32)) -> bool {
        epoch > 0
            && self.current.get(member).is_some_and(|c| epoch < c.epoch)
            && self.owners.get(&partition).is_some_and(|owner| **owner == *member)
            && self.held_since.get(&partition).is_some_and(|since| *since <= epoch)
    }

    /// The changes to store now: the last one for each record key.
    pub fn take_changes(&mut self) -> Vec<Change> {
        let all = std::mem::take(&mut self.changes);
        let mut seen = BTreeSet::new();
        let mut last: Vec<Change> = all.iter().rev().filter(|c| seen.insert(record_of(c))).cloned().collect();
        last.reverse();
        last
    }

    /// The changes from `take_changes` are stored.
    pub fn settled(&mut self) {
        self.undo.clear();
        self.unwatched.clear();
    }

    /// Undoes the changes that could not be stored.
    pub fn roll_back(&mut self) {
        self.roll_back_to(0);
        self.changes.clear();
    }

    fn roll_back_to(&mut self, mark: usize) {
        let undo = self.undo.split_off(mark);
        if undo.is_empty() {
            return;
        }
        for back in undo.into_iter().rev() {
            self.swap(back);
        }
        // The undone changes may include resolved topics.
        self.seen_version = None;
        // A new deadline, because a member that was removed for missing the old one would be removed again at once.
        let back: Vec<String> =
            self.unwatched.keys().filter(|id| self.facts.contains_key(*id)).cloned().collect();
        for id in back {
            let Some(t) = self.unwatched.remove(&id) else { continue };
            let session = self.now_ms + i64::from(t.session_ms);
            self.timers.entry(id).or_insert(Timers {
                session,
                session_ms: t.session_ms,
                ..Timers::default()
            });
        }
    }

    /// Runs an event atomically: if it fails, its changes are undone.
    fn whole<R, E>(&mut self, event: impl FnOnce(&mut Self) -> Result<R, E>) -> Result<R, E> {
        let (made, undo) = (self.changes.len(), self.undo.len());
        let result = event(self);
        if result.is_err() {
            self.changes.truncate(made);
            self.roll_back_to(undo);
        }
        result
    }

    /// After the last record was read back: everybody has a fresh session.
    pub fn resume(&mut self, now: Now, config: &ConsumerConfig) {
        self.timers.clear();
        let ids: Vec<String> = self.facts.keys().cloned().collect();
        for id in ids {
            self.touch(now, config, &id);
            let current = self.current_of(&id);
            self.watch_revocation(now, &id, &current, true);
        }
    }

    fn touch(&mut self, now: Now, config: &ConsumerConfig, member: &str) {
        let classic = self.facts.get(member).and_then(|f| f.classic.as_ref()).map(|c| c.session_timeout_ms);
        let session_ms = classic.unwrap_or(config.session_timeout_ms);
        self.now_ms = now.mono_ms;
        let t = self.timers.entry(member.to_string()).or_default();
        (t.session, t.session_ms) = (now.mono_ms + i64::from(session_ms), session_ms);
    }

    /// Starts or clears the revocation deadline: a member has its rebalance timeout to revoke partitions, and has it anew
    /// whenever it `is_told_more`. That ends, because its assignment only shrinks meanwhile.
    fn watch_revocation(&mut self, now: Now, member: &str, current: &Current, is_told_more: bool) {
        let facts = self.facts.get(member);
        let timeout = facts.filter(|f| f.classic.is_none()).map(|f| i64::from(f.rebalance_timeout_ms));
        let Some(t) = self.timers.get_mut(member) else { return };
        t.revoke = match (current.state, timeout) {
            (MemberState::Unrevoked, Some(ms)) => match t.revoke {
                Some(at) if !is_told_more => Some(at),
                _ => Some(now.mono_ms + ms),
            },
            _ => None,
        };
    }

    pub fn next_deadline(&self) -> Option<i64> {
        let of = |t: &Timers| [Some(t.session), t.revoke, t.join, t.sync].into_iter().flatten().min();
        self.timers.values().filter_map(of).min()
    }

    /// Removes the members that were silent or missed a deadline.
    pub fn tick(&mut self, now: Now) {
        let is_late = |t: &Timers| {
            let others = [t.revoke, t.join, t.sync];
            t.session <= now.mono_ms || others.into_iter().flatten().any(|at| at <= now.mono_ms)
        };
        let late: Vec<String> =
            self.timers.iter().filter(|(_, t)| is_late(t)).map(|(id, _)| id.clone()).collect();
        self.now_ms = now.mono_ms;
        for id in &late {
            match self.facts.contains_key(id) {
                true => self.expel(id),
                false => drop(self.timers.remove(id)),
            }
        }
    }

    /// Removes a member: its partitions are free, and the next heartbeat of any member computes a new target.
    fn expel(&mut self, member: &str) {
        self.remove(member);
        self.forget_regexes();
        self.bump();
    }

    /// Writes a member's tombstones, in Kafka's order.
    fn remove(&mut self, member: &str) {
        self.change(Change::Current(member.to_string(), None));
        self.change(Change::Target(member.to_string(), None));
        self.change(Change::Member(member.to_string(), None));
        self.unwatched.extend(self.timers.remove_entry(member));
    }

    /// Removes all records of the group, because it is deleted or converts to the classic protocol.
    pub fn dissolve(&mut self) {
        let members: Vec<String> = self.facts.keys().chain(self.current.keys()).cloned().collect();
        members.iter().for_each(|m| self.remove(m));
        let regexes: Vec<String> = self.regexes.keys().cloned().collect();
        regexes.into_iter().for_each(|r| self.change(Change::Regex(r, None)));
        self.change(Change::TargetEpoch(None));
        self.change(Change::Epoch(None));
    }

    pub fn view(&self, config: &ConsumerConfig) -> ConsumerGroupView {
        let member = |(id, facts): (&String, &Facts)| {
            let current = self.current_of(id);
            // A member still owns the partitions that it was told to revoke.
            let mut assigned = current.assigned;
            current.revoking.all().for_each(|p| assigned.add(p));
            ConsumerMemberView {
                id: id.clone(),
                facts: facts.clone(),
                epoch: current.epoch,
                assigned,
                target: self.targets.get(id).cloned().unwrap_or_default(),
            }
        };
        ConsumerGroupView {
            state: self.state(),
            epoch: self.group_epoch(),
            target_epoch: self.target_epoch(),
            assignor: self.assignor(config).name(),
            members: self.facts.iter().map(member).collect(),
        }
    }
}

fn replace<V>(map: &mut BTreeMap<String, V>, key: &str, new: Option<V>) -> Option<V> {
    match new {
        Some(v) => map.insert(key.to_string(), v),
        None => map.remove(key),
    }
}

/// The key of a change's record within the group.
fn record_of(c: &Change) -> (u8, &str) {
    match c {
        Change::Epoch(_) => (0, ""),
        Change::TargetEpoch(_) => (1, ""),
        Change::Member(id, _) => (2, id),
        Change::Regex(regex, _) => (3, regex),
        Change::Target(id, _) => (4, id),
        Change::Current(id, _) => (5, id),
    }
}

#[cfg(test)]
#[path = "consumer_test.rs"]
mod tests;
