//! The group coordinator's decisions: requests, timers and finished appends in, answers and appends out.
//!
//! Invariants:
//! - A change is answered and visible only once its record is below the high watermark of the offsets topic.
//! - A failed append changes nothing.
//! - Nothing is rolled back after an append: if its outcome is unknown, all groups of its partition are unloaded and answered
//!   "not available" until they are read back.
//! - Appends of one group take effect in the order in which they were requested, whatever order their outcomes come in.
//!
//! Driven by the broker and by the simulator, through `runtime`; `T` is the token of a request.

pub mod calls;
mod consumer;
mod consumer_records;
mod copied;
pub mod journal_calls;
pub mod journal_records;
mod journaled;
pub mod letters;
mod memory;
pub mod records;
mod removal;
mod replay;
mod runtime;
pub mod txn;

use super::consumer::Topics;
use super::in_flight::{InFlight, Key};
use super::pending::PendingOffsets;
use super::{Action, CommittedOffset, Group, GroupConfig, GroupState, JoinAnswer, JoinRequest, SyncAnswer};
use crate::clock::Now;
use crate::coordinator::{Outcome, partition_of};
use crate::page::Page;
use crate::shares::{Owner, Shares};
pub use calls::{
    CommitItem, CommitRequest, Effect, Entry, GroupView, OffsetList, Reply, Request, SyncRequest,
};
use consumer::Modern;
use journaled::Journaled;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
pub use txn::{EndedTxn, Loaded};
use wrong::Rule;

/// What to do when an append is below the high watermark.
#[derive(Debug)]
enum After<T> {
    Group {
        number: u64,
    },
    Commit {
        items: OffsetList,
        reply: T,
    },
    TxnCommit {
        items: OffsetList,
        producer_id: i64,
        reply: T,
    },
    Forget {
        gone: Vec<Key>,
        reply: Option<(T, Reply)>,
    },
    /// Of a group of the consumer protocol.
    Consumer,
    Journaled,
}

#[derive(Debug)]
struct Append<T> {
    number: u64,
    after: After<T>,
    /// The outcome, kept while an older append of the group has not ended.
    result: Option<Result<i64, ErrorCode>>,
}

#[derive(Debug)]
pub struct Coordinator<T> {
    config: GroupConfig,
    /// Classic groups, and the committed offsets of all.
    groups: BTreeMap<String, Group<T>>,
    /// Groups of the consumer protocol.
    modern: BTreeMap<String, Modern<T>>,
    /// Share groups and streams groups.
    journaled: BTreeMap<String, Journaled<T>>,
    dropped_letters: letters::DroppedLetters,
    topics: Topics,
    /// Deadline of each group, ordered.
    timers: BTreeSet<(i64, String)>,
    timer_of: BTreeMap<String, i64>,
    /// Appends under way by group, oldest first, and the group of each.
    appends: BTreeMap<String, VecDeque<Append<T>>>,
    group_of: BTreeMap<u64, String>,
    next_number: u64,
    /// Commits that are appended but not yet visible.
    in_flight: InFlight,
    /// Offsets of transactions that are open.
    pending: PendingOffsets,
    /// Transactions' records under way, by partition and producer, and markers that wait for them.
    txns_in_flight: BTreeMap<(i32, i64), u32>,
    ended_txns: Vec<(EndedTxn, T)>,
    partitions: usize,
    /// What each group holds in memory, and all together.
    held: BTreeMap<String, memory::Held>,
    shares: Shares,
    /// The client of the request that is being decided.
    asking: Owner,
    /// Partitions of the offsets topic that were given up and not loaded since.
    lost: BTreeSet<i32>,
}

type Effects<T> = Vec<Effect<T>>;

impl<T> Coordinator<T> {
    /// `partitions`: how many the offsets topic has, or will have. `bytes_max`: what all groups may hold in memory.
    pub fn new(config: GroupConfig, partitions: usize, bytes_max: usize) -> Coordinator<T> {
        Coordinator {
            config,
            groups: BTreeMap::new(),
            modern: BTreeMap::new(),
            journaled: BTreeMap::new(),
            dropped_letters: letters::DroppedLetters::default(),
            topics: Topics::default(),
            timers: BTreeSet::new(),
            timer_of: BTreeMap::new(),
            appends: BTreeMap::new(),
            group_of: BTreeMap::new(),
            next_number: 0,
            in_flight: InFlight::default(),
            pending: PendingOffsets::default(),
            txns_in_flight: BTreeMap::new(),
            ended_txns: Vec::new(),
            partitions,
            held: BTreeMap::new(),
            shares: Shares::new(bytes_max),
            asking: None,
            lost: BTreeSet::new(),
        }
    }

    pub fn group_count(&self) -> usize {
        self.groups.len()
    }

    pub fn group(&self, name: &str) -> Option<&Group<T>> {
        self.groups.get(name)
    }

    /// A partition of the offsets topic is gone until it is loaded again: its groups are given up.
    pub fn lose(&mut self, partition: i32, out: &mut Effects<T>) {
        self.lost.insert(partition);
        self.lose_txns(partition, out);
        let all = self.groups.keys().chain(self.appends.keys()).chain(self.modern.keys());
        let all = all.chain(self.pending.groups()).chain(self.journaled.keys());
        let names: BTreeSet<String> =
            all.filter(|g| partition_of(g, self.partitions) == partition).cloned().collect();
        for name in names {
            if let Some(mut g) = self.groups.remove(&name) {
                let mut actions = Vec::new();
                g.abandon(ErrorCode::COORDINATOR_NOT_AVAILABLE, &mut actions);
                self.do_actions(&name, actions, out);
            }
            let waiting = self.modern.remove(&name).into_iter().flat_map(Modern::into_tokens);
            out.extend(waiting.map(|t| Effect::Reply(t, Reply::Unavailable)));
            self.journaled.remove(&name).into_iter().for_each(|group| group.abandon(out));
            for a in self.appends.remove(&name).unwrap_or_default() {
                self.group_of.remove(&a.number);
                let reply = match a.after {
                    After::Commit { reply, .. } | After::TxnCommit { reply, .. } => Some(reply),
                    After::Forget { reply, .. } => reply.map(|(t, _)| t),
                    After::Group { .. } | After::Consumer | After::Journaled => None,
                };
                out.extend(reply.map(|t| Effect::Reply(t, Reply::Unavailable)));
            }
            self.in_flight.forget(&name);
            self.pending.forget(&name);
            self.set_timer(&name);
            self.count_bytes(&name);
        }
    }

    /// The broker is stopping: requests that wait for other members are refused, and so are new ones. Commits in flight still get
    /// their responses.
    pub fn drain(&mut self, out: &mut Effects<T>) {
        self.lost.extend(0..self.partitions as i32);
        let names: Vec<String> = self.groups.keys().cloned().collect();
        for name in names {
            let mut actions = Vec::new();
            if let Some(g) = self.groups.get_mut(&name) {
                g.abandon(ErrorCode::COORDINATOR_NOT_AVAILABLE, &mut actions);
            }
            self.do_actions(&name, actions, out);
        }
    }

    fn is_lost(&self, group: &str) -> bool {
        !self.lost.is_empty() && self.lost.contains(&partition_of(group, self.partitions))
    }

    /// When `tick` must be called next, in monotonic milliseconds.
    pub fn next_deadline(&self) -> Option<i64> {
        self.timers.first().map(|(d, _)| *d)
    }

    fn set_timer(&mut self, group: &str) {
        if let Some(old) = self.timer_of.remove(group) {
            self.timers.remove(&(old, group.to_string()));
        }
        let classic = self.groups.get(group).and_then(|g| g.next_deadline());
        let modern = self.modern.get(group).filter(|m| !m.is_busy).and_then(|m| m.group.next_deadline());
        let journaled = self.journaled.get(group).and_then(Journaled::next_deadline);
        if let Some(d) = classic.into_iter().chain(modern).chain(journaled).min() {
            self.timers.insert((d, group.to_string()));
            self.timer_of.insert(group.to_string(), d);
        }
    }

    fn group_mut(&mut self, name: &str, now: Now) -> &mut Group<T> {
        let config = self.config;
        self.groups.entry(name.to_string()).or_insert_with(|| Group::new(config, now))
    }

    /// Runs after every event of a group: drops the group if it is blank, and updates its timer and its memory count.
    fn settle(&mut self, name: &str) {
        let blank = self.groups.get(name).is_some_and(|g| g.is_blank());
        if blank && !self.appends.contains_key(name) {
            self.groups.remove(name);
        }
        self.set_timer(name);
        self.count_bytes(name);
    }

    /// Feeds an event to a group and does what comes out.
    fn feed<R>(
        &mut self,
        now: Now,
        name: &str,
        out: &mut Effects<T>,
        event: impl FnOnce(&mut Group<T>, &mut Vec<Action<T>>) -> R,
    ) -> R {
        let mut actions = Vec::new();
        let result = event(self.group_mut(name, now), &mut actions);
        self.do_actions(name, actions, out);
        self.settle(name);
        result
    }

    fn do_actions(&mut self, name: &str, actions: Vec<Action<T>>, out: &mut Effects<T>) {
        for a in actions {
            match a {
                Action::Join(t, answer) => out.push(Effect::Reply(t, Reply::Join(answer))),
                Action::Sync(t, answer) => out.push(Effect::Reply(t, Reply::Sync(answer))),
                Action::Persist(p) => {
                    let after = After::Group { number: p.number };
                    let entry = Entry::Group { group: name.to_string(), state: Some(p) };
                    self.append(name, vec![entry], after, out);
                }
            }
        }
    }

    fn append(&mut self, group: &str, entries: Vec<Entry>, after: After<T>, out: &mut Effects<T>) {
        self.append_as(group, entries, None, after, out);
    }

    fn append_as(
        &mut self,
        group: &str,
        entries: Vec<Entry>,
        producer: Option<(i64, i16)>,
        after: After<T>,
        out: &mut Effects<T>,
    ) {
        self.next_number += 1;
        let number = self.next_number;
        self.group_of.insert(number, group.to_string());
        let queue = self.appends.entry(group.to_string()).or_default();
        queue.push_back(Append { number, after, result: None });
        out.push(Effect::Append { number, group: group.to_string(), entries, producer });
    }

    /// An append ended. It takes effect when all older ones of its group have.
    pub fn finish(&mut self, now: Now, number: u64, outcome: Outcome, out: &mut Effects<T>) {
        let Some(group) = self.group_of.remove(&number) else { return };
        let result = match outcome {
            Outcome::Stored { base_offset } => Ok(base_offset),
            Outcome::Refused(e) => Err(e),
            Outcome::Unknown => return self.lose(partition_of(&group, self.partitions), out),
        };
        let queue = self.appends.get_mut(&group);
        if let Some(a) = queue.and_then(|q| q.iter_mut().find(|a| a.number == number)) {
            a.result = Some(result);
        }
        while let Some((after, result)) = self.next_ended(&group) {
            self.conclude(now, &group, after, result, out);
        }
        self.settle_txns(now, out);
        self.settle(&group);
    }

    fn next_ended(&mut self, group: &str) -> Option<(After<T>, Result<i64, ErrorCode>)> {
        let queue = self.appends.get_mut(group)?;
        let result = queue.front()?.result?;
        let ended = queue.pop_front()?;
        if queue.is_empty() {
            self.appends.remove(group);
        }
        Some((ended.after, result))
    }

    fn conclude(
        &mut self,
        now: Now,
        group: &str,
        after: After<T>,
        result: Result<i64, ErrorCode>,
        out: &mut Effects<T>,
    ) {
        let code = result.err().unwrap_or_default();
        match after {
            After::Group { number } => {
                if self.groups.contains_key(group) {
                    let result = result.map(|_| ());
                    self.feed(now, group, out, |g, actions| g.on_persisted(now, number, result, actions));
                }
            }
            After::Commit { items, reply } => {
                let keys: Vec<Key> = items.iter().map(|(t, p, _)| (t.clone(), *p)).collect();
                self.in_flight.end(group, keys.iter());
                if let Ok(at) = result {
                    self.apply(now, group, items, at);
                }
                out.push(Effect::Reply(reply, Reply::Code(code)));
            }
            After::TxnCommit { items, producer_id, reply } => {
                self.txn_commit_ended(group, items, producer_id, result, reply, out);
            }
            After::Forget { gone, reply } => {
                let is_busy = self.appends.contains_key(group);
                if let Ok(at) = result {
                    gone.iter().for_each(|key| self.pending.supersede(group, key, at));
                }
                if result.is_ok()
                    && let Some(g) = self.groups.get_mut(group)
                {
                    gone.iter().for_each(|(topic, partition)| g.offsets.remove(topic, *partition));
                    // Tools delete the offsets first and then the group, which Kafka still has.
                    g.lingers = matches!(reply, Some((_, Reply::Deleted(_))));
                    if g.is_forgettable() && !is_busy {
                        self.groups.remove(group);
                    }
                }
                out.extend(reply.map(|(t, done)| {
                    let reply = if code.is_ok() { done } else { done.refused(code) };
                    Effect::Reply(t, reply)
                }));
            }
            After::Consumer => self.modern_stored(now, group, result.map(|_| ()), out),
            After::Journaled => self.journal_stored(now, group, result.is_ok(), out),
        }
    }

    fn apply(&mut self, now: Now, group: &str, items: OffsetList, at: i64) {
        for (topic, partition, o) in items {
            self.show(now, group, (topic, partition), at, o);
        }
    }

    pub fn request(&mut self, now: Now, request: Request, token: T, out: &mut Effects<T>) {
        let Some((request, token)) = self.guard_name(now, request, token, out) else { return };
        if let Some(group) = request.of_consumer_group().filter(|g| self.is_modern(g) && !self.is_lost(g)) {
            let group = group.to_string();
            return self.modern_request(now, &group, request, token, out);
        }
        let reply = match request {
            Request::By(owner, request) => {
                self.asking = Some(owner);
                self.request(now, *request, token, out);
                return self.asking = None;
            }
            Request::Consumer { group, .. } | Request::DescribeConsumer { group } if self.is_lost(&group) => {
                Reply::Unavailable
            }
            Request::Consumer { group, request } => {
                return self.consumer_heartbeat(now, &group, request, token, out);
            }
            Request::DescribeConsumer { .. } => Reply::Consumer(None),
            Request::Journaled { group, call } => return self.call(now, &group, *call, token, out),
            Request::DeleteOffsets { group, keys } => return self.delete_offsets(&group, keys, token, out),
            Request::Join { group, request } => return self.join(now, &group, *request, token, out),
            Request::Sync { group, request } => return self.sync(now, &group, request, token, out),
            Request::Commit { group, request } => return self.commit(now, &group, request, token, out),
            Request::TxnCommit { group, request, producer } => {
                return self.txn_commit(now, &group, request, producer, token, out);
            }
            Request::TxnEnded(ended) => return self.txn_ended(now, ended, token, out),
            Request::Delete { group } => return self.delete(now, &group, token, out),
            Request::Heartbeat { group, .. }
            | Request::Leave { group, .. }
            | Request::Offsets { group, .. }
            | Request::Describe { group }
                if self.is_lost(&group) =>
            {
                Reply::Unavailable
            }
            Request::Heartbeat { group, member, instance, generation } => {
                let code = match self.groups.get_mut(&group) {
                    Some(g) => g.heartbeat(now, &member, instance.as_deref(), generation),
                    None => ErrorCode::UNKNOWN_MEMBER_ID,
                };
                self.set_timer(&group);
                Reply::Code(code)
            }
            Request::Leave { group, members } => Reply::Codes(if self.groups.contains_key(&group) {
                self.feed(now, &group, out, |g, actions| g.leave(now, &members, actions))
            } else {
                vec![ErrorCode::UNKNOWN_MEMBER_ID; members.len()]
            }),
            Request::Offsets { group, member } => {
                let checked = member.map_or(Ok(()), |(id, epoch)| self.check_fetch(&group, &id, epoch));
                Reply::Offsets(checked.map(|()| {
                    let list = self.groups.get(&group).map(offset_list).unwrap_or_default();
                    (list, self.unstable(&group))
                }))
            }
            Request::Describe { group } => {
                let classic = self.groups.get(&group).filter(|_| self.is_classic(&group));
                Reply::Described(classic.map(|g| view(&group, g)))
            }
            Request::List { after } => Reply::Listed(self.list(after.as_deref())),
            Request::Letters => Reply::Letters(self.letter_report()),
            Request::AllOffsets => {
                let committed = self.groups.iter().map(|(n, g)| (n.clone(), offset_list(g)));
                Reply::AllOffsets(committed.chain(self.share_starts()).collect())
            }
        };
        out.push(Effect::Reply(token, reply));
    }

    /// Otherwise the name's entry in `groups` only keeps offsets.
    fn is_classic(&self, group: &str) -> bool {
        !self.is_modern(group) && !self.journaled.contains_key(group)
    }

    /// Whether a member may read its group's offsets.
    fn check_fetch(&self, group: &str, member: &str, epoch: i32) -> Result<(), ErrorCode> {
        match self.journaled.get(group).and_then(Journaled::streams) {
            Some(streams) => streams.check_fetch(member, epoch),
            None => self.modern.get(group).map_or(Ok(()), |m| m.group.check_fetch(member, epoch)),
        }
    }

    fn join(&mut self, now: Now, group: &str, r: JoinRequest, token: T, out: &mut Effects<T>) {
        if self.is_lost(group) {
            return out.push(Effect::Reply(token, Reply::Unavailable));
        }
        let instance = r.instance_id.as_deref();
        let held = self.groups.get(group).and_then(|g| g.size_of(&r.member_id, instance));
        if self.is_full(group, r.size().more_than(held)) {
            let answer = JoinAnswer::error(ErrorCode::GROUP_MAX_SIZE_REACHED, &r.member_id);
            return out.push(Effect::Reply(token, Reply::Join(answer)));
        }
        self.feed(now, group, out, |g, actions| g.join(now, r, token, actions));
    }

    fn sync(&mut self, now: Now, group: &str, r: SyncRequest, token: T, out: &mut Effects<T>) {
        if self.is_lost(group) {
            return out.push(Effect::Reply(token, Reply::Unavailable));
        }
        let error = match self.groups.get(group).map(|g| g.assigns_more(&r.member_id, &r.assignments)) {
            None => Some(ErrorCode::UNKNOWN_MEMBER_ID),
            Some(more) => self.is_full(group, more).then_some(ErrorCode::GROUP_MAX_SIZE_REACHED),
        };
        if let Some(error) = error {
            let answer = SyncAnswer { error, ..SyncAnswer::default() };
            return out.push(Effect::Reply(token, Reply::Sync(answer)));
        }
        self.feed(now, group, out, |g, actions| {
            let who = (r.member_id.as_str(), r.instance_id.as_deref(), r.generation);
            let protocol = (r.protocol_type.as_deref(), r.protocol.as_deref());
            g.sync(now, who, protocol, r.assignments, token, actions);
        });
    }

    fn commit(&mut self, now: Now, group: &str, mut r: CommitRequest, token: T, out: &mut Effects<T>) {
        if self.is_lost(group) {
            return out.push(code(token, ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        let modern = self.modern.get(group);
        let journaled = self.journaled.get(group).map(|journaled| journaled.check_commit(&r, false));
        if self.is_classic(group) && !self.groups.contains_key(group) && r.generation >= 0 {
            let unknown =
                if r.knows_epochs { ErrorCode::GROUP_ID_NOT_FOUND } else { ErrorCode::ILLEGAL_GENERATION };
            return out.push(code(token, unknown));
        }
        let checked = match (modern, journaled) {
            (_, Some(Err(ErrorCode::GROUP_ID_NOT_FOUND))) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            _ if r.is_copied() => self.keep_replaceable(now, group, &mut r.items),
            (_, Some(checked)) => checked,
            (Some(m), _) => m.check_commit(&self.topics, &r, false),
            (None, None) => {
                let g = self.group_mut(group, now);
                g.check_commit(now, &r.member_id, r.instance_id.as_deref(), r.generation)
            }
        };
        let fits = self.has_room_for(group, &r.items, false);
        let checked = checked.and(fits.then_some(()).ok_or(ErrorCode::INVALID_COMMIT_OFFSET_SIZE));
        if let (Ok(()), false) = (checked, r.items.is_empty()) {
            let expire_ms = if r.retention_ms >= 0 { now.wall_ms.saturating_add(r.retention_ms) } else { -1 };
            let items: OffsetList = r.items.into_iter().map(|i| committed(i, now, expire_ms)).collect();
            let entries = offset_entries(group, &items);
            if wrong::is(Rule::CommitBeforeDurable) {
                self.apply(now, group, items.clone(), 0);
            }
            self.in_flight.begin(group, items.iter().map(|(t, p, _)| (t.clone(), *p)));
            self.append(group, entries, After::Commit { items, reply: token }, out);
        } else {
            out.push(code(token, checked.err().unwrap_or_default()));
        }
        self.settle(group);
    }

    /// Timers that are due.
    pub fn tick(&mut self, now: Now, out: &mut Effects<T>) {
        let due: Vec<String> =
            self.timers.iter().take_while(|(d, _)| *d <= now.mono_ms).map(|(_, g)| g.clone()).collect();
        for name in due {
            if self.groups.contains_key(&name) {
                self.feed(now, &name, out, |g, actions| g.tick(now, actions));
            }
            self.tick_modern(now, &name, out);
            self.tick_journaled(now, &name, out);
        }
    }

    fn list(&self, after: Option<&str>) -> Page<GroupView> {
        let span = self.span(after);
        let classic = span.of(&self.groups).filter(|(name, _)| self.is_classic(name));
        let modern = span.of(&self.modern).map(|(name, m)| GroupView {
            group: name.clone(),
            state: m.group.state().name(),
            kind: "consumer",
            protocol_type: "consumer".to_string(),
            protocol: String::new(),
            members: Vec::new(),
        });
        let journaled = span.of(&self.journaled).filter_map(|(name, group)| group.listed(name));
        span.page(classic.map(|(n, g)| facts(n, g)).chain(modern).chain(journaled).collect())
    }
}

fn code<T>(token: T, code: ErrorCode) -> Effect<T> {
    Effect::Reply(token, Reply::Code(code))
}

fn committed(i: CommitItem, now: Now, expire_ms: i64) -> (String, i32, CommittedOffset) {
    let o = CommittedOffset {
        offset: i.offset,
        leader_epoch: i.leader_epoch,
        metadata: i.metadata,
        commit_ms: now.wall_ms,
        expire_ms,
    };
    (i.topic, i.partition, o)
}

fn offset_entries(group: &str, items: &OffsetList) -> Vec<Entry> {
    let entry = |(topic, partition, o): &(String, i32, CommittedOffset)| Entry::Offset {
        group: group.to_string(),
        topic: topic.clone(),
        partition: *partition,
        offset: Some(o.clone()),
    };
    items.iter().map(entry).collect()
}

fn offset_list<T>(g: &Group<T>) -> OffsetList {
    g.offsets.all().map(|(t, p, o)| (t.to_string(), p, o.clone())).collect()
}

fn view<T>(name: &str, g: &Group<T>) -> GroupView {
    GroupView { members: g.members(), ..facts(name, g) }
}

/// Without the members, whose number may be large.
fn facts<T>(name: &str, g: &Group<T>) -> GroupView {
    let stable = g.state() == GroupState::Stable;
    GroupView {
        group: name.to_string(),
        state: g.state().name(),
        kind: "classic",
        protocol_type: g.protocol_type().unwrap_or_default().to_string(),
        protocol: if stable { g.protocol().unwrap_or_default().to_string() } else { String::new() },
        members: Vec::new(),
    }
}

#[cfg(test)]
mod memory_test;
#[cfg(test)]
mod quiet_test;
#[cfg(test)]
#[path = "coordinator_test.rs"]
mod tests;
