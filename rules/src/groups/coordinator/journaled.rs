//! Share groups and streams groups within the coordinator: they change at once, and their changes are stored behind them.
//!
//! Invariants:
//! - An answer leaves only when all that its group had changed by then is stored.
//! - A group has one append in flight at most. What changes meanwhile shares the next.
//! - Nothing is rolled back. After a refused append the answers are "not available", and its records are written again.
//! - A group that is being removed keeps its name until its tombstones are stored. Requests for that name wait.

use super::journal_calls::{Answer, Call};
use super::{After, CommitRequest, Coordinator, Effect, Effects, Entry, GroupView, Reply, Request};
use crate::clock::Now;
use crate::groups::JoinAnswer;
use crate::groups::consumer::Refused;
use crate::groups::journal::{RECORD_BYTES, Record, RecordKey, RecordValue};
use crate::groups::share::ShareGroup;
use crate::groups::streams::StreamsGroup;
use protocol::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// The pause after a refused append.
const RETRY_MS: i64 = 1_000;

#[derive(Debug)]
pub(super) enum Body {
    Share(ShareGroup),
    Streams(StreamsGroup),
    /// With the keys whose tombstones are still to be written.
    Gone(BTreeSet<RecordKey>),
}

impl Body {
    fn changed(&mut self) -> &mut BTreeSet<RecordKey> {
        match self {
            Body::Share(group) => &mut group.changed,
            Body::Streams(group) => &mut group.changed,
            Body::Gone(keys) => keys,
        }
    }

    fn value(&self, key: &RecordKey) -> Option<RecordValue> {
        match self {
            Body::Share(group) => group.value(key),
            Body::Streams(group) => group.value(key),
            Body::Gone(_) => None,
        }
    }
}

/// What waits for a group's changes to be stored.
#[derive(Debug)]
enum Waiter<T> {
    Answer(T, Result<Answer, Refused>),
    /// It is decided once the group is gone.
    Request(T, Request),
    /// DeleteGroups, which goes on to the offsets.
    Deletion(T),
}

impl<T> Waiter<T> {
    fn unavailable(self) -> Effect<T> {
        let (Waiter::Answer(token, _) | Waiter::Request(token, _) | Waiter::Deletion(token)) = self;
        Effect::Reply(token, Reply::Unavailable)
    }
}

#[derive(Debug)]
pub(super) struct Journaled<T> {
    pub body: Body,
    /// The keys of the append in flight.
    in_flight: Option<BTreeSet<RecordKey>>,
    /// For that append, and for the one after it.
    waiting: Vec<Waiter<T>>,
    waiting_next: Vec<Waiter<T>>,
    retry_ms: Option<i64>,
    /// The bytes of each record that has a value, and their sum.
    sizes: BTreeMap<RecordKey, usize>,
    pub bytes: usize,
}

impl<T> Journaled<T> {
    pub fn new(body: Body) -> Journaled<T> {
        Journaled {
            body,
            in_flight: None,
            waiting: Vec::new(),
            waiting_next: Vec::new(),
            retry_ms: None,
            sizes: BTreeMap::new(),
            bytes: 0,
        }
    }

    pub fn share(&self) -> Option<&ShareGroup> {
        if let Body::Share(group) = &self.body { Some(group) } else { None }
    }

    pub fn streams(&self) -> Option<&StreamsGroup> {
        if let Body::Streams(group) = &self.body { Some(group) } else { None }
    }

    fn is_gone(&self) -> bool {
        matches!(self.body, Body::Gone(_))
    }

    pub fn is_empty(&self) -> bool {
        self.share().is_none_or(ShareGroup::is_empty) && self.streams().is_none_or(StreamsGroup::is_empty)
    }

    pub fn next_deadline(&self) -> Option<i64> {
        let of_members =
            self.share().and_then(ShareGroup::next_deadline).or_else(|| self.streams()?.next_deadline());
        of_members.into_iter().chain(self.retry_ms).min()
    }

    pub fn listed(&self, name: &str) -> Option<GroupView> {
        let (kind, state) = match &self.body {
            Body::Share(group) => ("share", group.state()),
            Body::Streams(group) => ("streams", group.state()),
            Body::Gone(_) => return None,
        };
        let protocol_type = kind.to_string();
        Some(GroupView {
            group: name.to_string(),
            state,
            kind,
            protocol_type,
            protocol: String::new(),
            members: Vec::new(),
        })
    }

    /// Whether offsets may be committed.
    pub fn check_commit(&self, commit: &CommitRequest, is_txn: bool) -> Result<(), ErrorCode> {
        match &self.body {
            Body::Share(_) => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            Body::Streams(group) => group.check_commit(commit, is_txn),
            Body::Gone(_) => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
        }
    }

    pub fn abandon(self, out: &mut Effects<T>) {
        out.extend(self.waiting.into_iter().chain(self.waiting_next).map(Waiter::unavailable));
    }

    fn count(&mut self, name: &str, record: &Record) {
        let id_bytes = match &record.key {
            RecordKey::ShareMember(id) | RecordKey::StreamsMember(id) => 4 * id.len(),
            _ => 0,
        };
        let size = record.value.as_ref().map(|value| RECORD_BYTES + name.len() + id_bytes + value.bytes());
        let before = match size {
            Some(size) => self.sizes.insert(record.key.clone(), size),
            None => self.sizes.remove(&record.key),
        };
        self.bytes = self.bytes + size.unwrap_or(0) - before.unwrap_or(0);
    }

    fn dissolve(&mut self) {
        let mut keys = std::mem::take(self.body.changed());
        keys.extend(self.sizes.keys().cloned());
        self.body = Body::Gone(keys);
    }
}

impl<T> Coordinator<T> {
    pub(super) fn call(&mut self, now: Now, name: &str, call: Call, token: T, out: &mut Effects<T>) {
        if self.is_lost(name) {
            return out.push(Effect::Reply(token, Reply::Unavailable));
        }

        let answer = self.decide(now, name, call);
        match self.journaled.get_mut(name).filter(|_| !wrong::is(Rule::AnsweredBeforeStored)) {
            Some(group) => group.waiting_next.push(Waiter::Answer(token, answer)),
            None => out.push(Effect::Reply(token, Reply::Journaled(Box::new(answer)))),
        }
        self.flush(now, name, out);
    }

    /// Takes a request that would give a share or streams group's name to another type of group, or delete it. Returns any other.
    pub(super) fn guard_name(
        &mut self,
        now: Now,
        request: Request,
        token: T,
        out: &mut Effects<T>,
    ) -> Option<(Request, T)> {
        let name = match &request {
            Request::Join { group, .. }
            | Request::Consumer { group, .. }
            | Request::Delete { group }
            | Request::Journaled { group, .. }
                if !self.is_lost(group) =>
            {
                group
            }
            _ => return Some((request, token)),
        };
        let Some(group) = self.journaled.get_mut(name) else { return Some((request, token)) };
        let name = name.clone();

        let waiter = match request {
            _ if group.is_gone() => Waiter::Request(token, request),
            Request::Delete { .. } if group.is_empty() => Waiter::Deletion(token),
            Request::Join { .. } if group.is_empty() && group.streams().is_some() => {
                Waiter::Request(token, request)
            }
            Request::Journaled { .. } => return Some((request, token)),
            refused => {
                out.push(Effect::Reply(token, of_other_type(&name, &refused)));
                return None;
            }
        };
        if let Body::Share(share) = &mut group.body {
            share.topics().into_iter().for_each(|topic| share.forget_topic(topic));
            self.dropped_letters.take_from(&name, share);
        }
        group.dissolve();
        group.waiting_next.push(waiter);
        self.flush(now, &name, out);
        None
    }

    /// Stores what the group has changed, unless an append is in flight.
    fn flush(&mut self, now: Now, name: &str, out: &mut Effects<T>) {
        let Some(group) = self.journaled.get_mut(name) else { return };
        if let Body::Share(share) = &mut group.body {
            self.dropped_letters.take_from(name, share);
        }

        let has_changed = !group.body.changed().is_empty();
        if group.in_flight.is_some() {
            if !has_changed {
                group.waiting.append(&mut group.waiting_next);
            }
        } else if has_changed {
            let keys = std::mem::take(group.body.changed());
            let mut entries = Vec::with_capacity(keys.len());
            for key in &keys {
                let record = Record { key: key.clone(), value: group.body.value(key) };
                group.count(name, &record);
                entries.push(Entry::Journaled { group: name.to_string(), record });
            }

            group.in_flight = Some(keys);
            group.retry_ms = None;
            group.waiting.append(&mut group.waiting_next);
            self.append(name, entries, After::Journaled, out);
        } else {
            let waiters = std::mem::take(&mut group.waiting_next);
            if group.is_gone() {
                self.journaled.remove(name);
            }
            self.release(now, name, waiters, out);
        }
        self.settle(name);
    }

    fn release(&mut self, now: Now, name: &str, waiters: Vec<Waiter<T>>, out: &mut Effects<T>) {
        for waiter in waiters {
            match waiter {
                Waiter::Answer(token, answer) => {
                    out.push(Effect::Reply(token, Reply::Journaled(Box::new(answer))))
                }
                Waiter::Request(token, request) => self.request(now, request, token, out),
                Waiter::Deletion(token) => self.forget_whole(name, token, out),
            }
        }
    }

    /// The group's append has ended.
    pub(super) fn journal_stored(&mut self, now: Now, name: &str, is_stored: bool, out: &mut Effects<T>) {
        let Some(group) = self.journaled.get_mut(name) else { return };
        let keys = group.in_flight.take().unwrap_or_default();
        let waiters = std::mem::take(&mut group.waiting);
        if !is_stored {
            group.body.changed().extend(keys);
            group.retry_ms = Some(now.mono_ms + RETRY_MS);
            return out
                .extend(waiters.into_iter().chain(group.waiting_next.drain(..)).map(Waiter::unavailable));
        }

        if group.is_gone() {
            // All wait for the last tombstone, because some of them need the name.
            group.waiting_next.splice(..0, waiters);
        } else {
            self.release(now, name, waiters, out);
        }
        self.flush(now, name, out);
    }

    pub(super) fn tick_journaled(&mut self, now: Now, name: &str, out: &mut Effects<T>) {
        match self.journaled.get_mut(name).map(|group| &mut group.body) {
            Some(Body::Share(group)) => group.tick(now),
            Some(Body::Streams(group)) => group.tick(now),
            _ => {}
        }
        self.flush(now, name, out);
    }

    /// Removes the states of deleted topics, and streams groups without members and offsets. Share groups never expire.
    pub(super) fn expire_journaled(&mut self, now: Now, out: &mut Effects<T>) {
        for name in Vec::from_iter(self.journaled.keys().cloned()) {
            let has_offsets = self.groups.get(&name).is_some_and(|group| !group.offsets.is_empty())
                || self.pending.has_group(&name);
            let Some(group) = self.journaled.get_mut(&name) else { continue };
            match &mut group.body {
                Body::Share(share) => {
                    share
                        .topics()
                        .into_iter()
                        .filter(|topic| self.topics.name(*topic).is_none())
                        .for_each(|topic| share.forget_topic(topic));
                }
                Body::Streams(streams) if streams.is_empty() && !has_offsets => group.dissolve(),
                _ => {}
            }
            self.flush(now, &name, out);
        }
    }

    /// Rebuilds a group from the last value of each of its keys.
    pub(super) fn replay_journaled(
        &mut self,
        now: Now,
        name: &str,
        values: BTreeMap<RecordKey, RecordValue>,
    ) {
        let body = match values.keys().next() {
            None => return,
            Some(RecordKey::ShareGroup | RecordKey::ShareMember(_) | RecordKey::ShareState(_)) => {
                Body::Share(ShareGroup::default())
            }
            Some(_) => Body::Streams(StreamsGroup::default()),
        };
        let share_config = self.topics.share_config(name, self.config.share);
        let streams_config = self.config.streams.of_group(&self.topics, name);

        let mut group = Journaled::new(body);
        for (key, value) in values {
            let record = Record { key, value: Some(value) };
            group.count(name, &record);
            match &mut group.body {
                Body::Share(share) => share.replay(now, &share_config, record),
                Body::Streams(streams) => streams.replay(now, &streams_config, record),
                Body::Gone(_) => {}
            }
        }
        // A restore writes only states, and the group must outlast their deletion.
        if group.share().is_some() && !group.sizes.contains_key(&RecordKey::ShareGroup) {
            group.body.changed().insert(RecordKey::ShareGroup);
        }
        self.journaled.insert(name.to_string(), group);
    }
}

fn of_other_type(name: &str, request: &Request) -> Reply {
    match request {
        Request::Join { request, .. } => {
            Reply::Join(JoinAnswer::error(ErrorCode::INCONSISTENT_GROUP_PROTOCOL, &request.member_id))
        }
        Request::Consumer { .. } => Reply::Heartbeat(Err((
            ErrorCode::GROUP_ID_NOT_FOUND,
            format!("Group {name} is not a consumer group."),
        ))),
        _ => Reply::Code(ErrorCode::NON_EMPTY_GROUP),
    }
}
