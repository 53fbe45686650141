//! Groups of the consumer protocol (KIP-848) within the coordinator: every decision is stored before a member learns of it.
//!
//! Invariants:
//! - A group has at most one append of its own in flight; requests that arrive meanwhile wait, and are then decided together.
//! - A refused append rolls back everything that it would have stored.
//! - Committed offsets stay with the group when it changes its protocol.
//!
//! Part of the group coordinator.

use super::{After, CommitItem, CommitRequest, Coordinator, Effect, Effects, Entry, Reply, Request};
use crate::clock::Now;
use crate::groups::GroupState;
use crate::groups::classic::{Group, JoinAnswer, Persist};
use crate::groups::consumer::{
    Change, ConsumerConfig, ConsumerGroup, ConsumerGroupView, HeartbeatRequest, Topics, can_upgrade,
};
use metadata::Image;
use protocol::ErrorCode;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Most requests that are decided together, and most bytes that they may add, because they become one batch.
const TOGETHER_MAX: usize = 500;
const TOGETHER_BYTES_MAX: usize = 4 << 20;

/// A group of the consumer protocol, and the requests that wait for it.
#[derive(Debug)]
pub(super) struct Modern<T> {
    pub group: ConsumerGroup,
    /// An append is in flight. Until it ends, `answers` are held back and new requests queue in `waiting`.
    pub is_busy: bool,
    answers: Vec<(T, Reply)>,
    waiting: VecDeque<(Request, T)>,
    /// The classic group that this one replaces, until the conversion is stored.
    before: Option<Group<T>>,
    /// The classic group that this one becomes once the conversion is stored.
    becomes: Option<Box<Persist>>,
}

impl<T> Default for Modern<T> {
    fn default() -> Self {
        Modern {
            group: ConsumerGroup::default(),
            is_busy: false,
            answers: Vec::new(),
            waiting: VecDeque::new(),
            before: None,
            becomes: None,
        }
    }
}

impl<T> Modern<T> {
    pub fn is_empty(&self) -> bool {
        self.group.is_empty() && !self.is_busy && self.waiting.is_empty()
    }

    /// Whether the group is converting to a classic group, so that it is not yet known which of the two has the members.
    pub fn is_in_between(&self) -> bool {
        self.becomes.is_some()
    }

    /// Whether a commit may be written. A commit of an earlier epoch may, if its member has held all its partitions since.
    pub fn check_commit(&self, topics: &Topics, r: &CommitRequest, is_txn: bool) -> Result<(), ErrorCode> {
        if self.is_in_between() {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let is_held = |i: &CommitItem| {
            let held = |(id, _)| self.group.has_held_since(&r.member_id, r.generation, (id, i.partition));
            topics.by_name(&i.topic).is_some_and(held)
        };
        match self.group.check_commit(&r.member_id, r.generation, is_txn, r.knows_epochs) {
            Err(ErrorCode::STALE_MEMBER_EPOCH) if !r.items.is_empty() && r.items.iter().all(is_held) => {
                Ok(())
            }
            // As in Kafka, because Java's producer can abort after this code, and ends at the other.
            Err(ErrorCode::STALE_MEMBER_EPOCH) if is_txn => Err(ErrorCode::ILLEGAL_GENERATION),
            checked => checked,
        }
    }

    /// The tokens of all waiting requests.
    pub fn into_tokens(self) -> impl Iterator<Item = T> {
        self.answers.into_iter().map(|(t, _)| t).chain(self.waiting.into_iter().map(|(_, t)| t))
    }
}

impl<T> Coordinator<T> {
    /// Applies the newest image; call it before the next event.
    pub fn follow(&mut self, image: &Arc<Image>) {
        if !self.topics.is(image) {
            self.topics = Topics::new(image.clone());
        }
    }

    /// A group of the consumer protocol as it is now, stored or not.
    pub fn consumer_view(&self, name: &str) -> Option<ConsumerGroupView> {
        self.modern.get(name).map(|m| m.group.view(&self.consumer_config(name)))
    }

    /// The group's configs, with what was set for it alone.
    pub(super) fn consumer_config(&self, group: &str) -> ConsumerConfig {
        let mut c = self.config.consumer;
        let set = |key| self.topics.group_config(group, key);
        c.session_timeout_ms = set("consumer.session.timeout.ms").unwrap_or(c.session_timeout_ms);
        c.heartbeat_interval_ms = set("consumer.heartbeat.interval.ms").unwrap_or(c.heartbeat_interval_ms);
        c
    }

    /// Whether a classic request is for a group of the consumer protocol.
    pub(super) fn is_modern(&self, group: &str) -> bool {
        self.modern.contains_key(group)
    }

    /// ConsumerGroupHeartbeat: makes the group, or takes a classic one over, if the member joins.
    pub(super) fn consumer_heartbeat(
        &mut self,
        now: Now,
        name: &str,
        r: Box<HeartbeatRequest>,
        token: T,
        out: &mut Effects<T>,
    ) {
        let refuse = |e: ErrorCode, text: String| Reply::Heartbeat(Err((e, text)));
        let is_joining = r.member_epoch == 0;
        let request = Request::Consumer { group: name.to_string(), request: r };
        if !self.is_modern(name) {
            if !is_joining {
                let text = format!("Group {name} not found.");
                return out.push(Effect::Reply(token, refuse(ErrorCode::GROUP_ID_NOT_FOUND, text)));
            }
            let config = self.consumer_config(name);
            let has_members = |g: &&Group<T>| g.state() != GroupState::Empty || g.member_count() > 0;
            if let Some(g) = self.groups.get(name).filter(has_members)
                && !can_upgrade(g, &self.topics, &config)
            {
                let text = format!("Group {name} is not a consumer group.");
                return out.push(Effect::Reply(token, refuse(ErrorCode::GROUP_ID_NOT_FOUND, text)));
            }
            if self.is_full(name, request.held_bytes()) {
                let text = "all groups hold as much memory as they may".to_string();
                return out.push(Effect::Reply(token, refuse(ErrorCode::GROUP_MAX_SIZE_REACHED, text)));
            }
            self.begin_modern(now, name);
        }
        self.modern_request(now, name, request, token, out);
    }

    /// Converts the group to the consumer protocol; the conversion holds only if the first request is accepted.
    fn begin_modern(&mut self, now: Now, name: &str) {
        let mut m = Modern::default();
        let config = self.consumer_config(name);
        if let Some(old) = self.groups.remove(name) {
            if old.member_count() > 0 {
                m.group.upgrade(now, &self.topics, &config, &old);
            }
            // The committed offsets stay in `groups`.
            let mut host = Group::new(self.config, now);
            host.offsets = old.offsets.clone();
            self.groups.insert(name.to_string(), host);
            if !old.is_simple() || old.generation() > 0 {
                m.before = Some(old);
            }
        }
        self.modern.insert(name.to_string(), m);
    }

    /// A request for a group of the consumer protocol, of whichever API.
    pub(super) fn modern_request(
        &mut self,
        now: Now,
        name: &str,
        request: Request,
        token: T,
        out: &mut Effects<T>,
    ) {
        let who = match &request {
            Request::Join { request: r, .. } => Some((&r.member_id, &r.instance_id)),
            Request::Consumer { request: r, .. } => Some((&r.member_id, &r.instance_id)),
            _ => None,
        };
        let held = self.modern.get(name).zip(who).and_then(|(m, (id, i))| m.group.size_of(id, i.as_deref()));
        let is_full = request.size().is_some_and(|size| self.is_full(name, size.more_than(held)));
        match &request {
            Request::Join { request, .. } => {
                let bounds = self.config.min_session_timeout_ms..=self.config.max_session_timeout_ms;
                let error = match bounds.contains(&request.session_timeout_ms) {
                    false => Some(ErrorCode::INVALID_SESSION_TIMEOUT),
                    true => is_full.then_some(ErrorCode::GROUP_MAX_SIZE_REACHED),
                };
                if let Some(e) = error {
                    let answer = JoinAnswer::error(e, &request.member_id);
                    return out.push(Effect::Reply(token, Reply::Join(answer)));
                }
            }
            Request::Consumer { .. } if is_full => {
                let text = "the members of the group, or of all groups, hold as much memory as they may";
                let refused = Err((ErrorCode::GROUP_MAX_SIZE_REACHED, text.to_string()));
                return out.push(Effect::Reply(token, Reply::Heartbeat(refused)));
            }
            _ => {}
        }
        if let Some(m) = self.modern.get_mut(name) {
            m.waiting.push_back((request, token));
        }
        self.drive(now, name, out);
    }

    /// Decides the waiting requests, unless an append is in flight.
    pub(super) fn drive(&mut self, now: Now, name: &str, out: &mut Effects<T>) {
        let Some(mut m) = self.modern.remove(name) else { return };
        if m.is_busy {
            self.modern.insert(name.to_string(), m);
            return;
        }
        let config = self.consumer_config(name);
        let topics = self.topics.clone();
        let (mut replies, mut bytes) = (Vec::new(), 0);
        while replies.len() < TOGETHER_MAX
            && bytes < TOGETHER_BYTES_MAX
            && let Some((request, token)) = m.waiting.pop_front()
        {
            bytes += request.held_bytes();
            match request {
                Request::Consumer { request, .. } => {
                    let mut all = vec![*request];
                    let mut tokens = vec![token];
                    while replies.len() + all.len() < TOGETHER_MAX
                        && bytes < TOGETHER_BYTES_MAX
                        && let Some((next @ Request::Consumer { .. }, _)) = m.waiting.front()
                        && let next_bytes = next.held_bytes()
                        && let Some((Request::Consumer { request, .. }, token)) = m.waiting.pop_front()
                    {
                        bytes += next_bytes;
                        all.push(*request);
                        tokens.push(token);
                    }
                    let answers = m.group.heartbeats(now, &topics, &config, &all).into_iter();
                    let reply = |a: Result<_, crate::groups::consumer::Refused>| {
                        Reply::Heartbeat(a.map_err(|r| (r.code, r.message)))
                    };
                    replies.extend(tokens.into_iter().zip(answers.map(reply)));
                }
                Request::Join { .. } if m.group.is_empty() => {
                    // A classic group takes the empty one's place.
                    m.group.dissolve();
                    m.waiting.push_front((request, token));
                    break;
                }
                request => replies.push((token, self.classic_request(now, &mut m.group, &config, request))),
            }
        }
        let mut entries = self.entries_before(now, name, &mut m, &config, out);
        let changes = m.group.take_changes().into_iter();
        entries.extend(changes.map(|change| Entry::Consumer { group: name.to_string(), change }));
        if entries.is_empty() {
            m.group.settled();
            out.extend(replies.into_iter().map(|(t, r)| Effect::Reply(t, r)));
            self.keep_modern(now, name, m, out);
        } else {
            (m.is_busy, m.answers) = (true, replies);
            self.modern.insert(name.to_string(), m);
            self.append(name, entries, After::Consumer, out);
        }
        self.settle(name);
        // More requests waited than are decided together, and those decided so far changed nothing.
        if self.modern.get(name).is_some_and(|m| !m.is_busy && !m.waiting.is_empty()) {
            self.drive(now, name, out);
        }
    }

    /// Records of the classic group that this one takes the place of, or becomes.
    fn entries_before(
        &mut self,
        now: Now,
        name: &str,
        m: &mut Modern<T>,
        config: &ConsumerConfig,
        out: &mut Effects<T>,
    ) -> Vec<Entry> {
        let group = name.to_string();
        if let Some(before) = &mut m.before {
            if !m.group.has_new_members() {
                // No member of the consumer protocol was admitted, so the classic group stays.
                m.group.roll_back();
                return Vec::new();
            }
            let mut actions = Vec::new();
            before.abandon(ErrorCode::REBALANCE_IN_PROGRESS, &mut actions);
            self.do_actions(name, actions, out);
            return vec![Entry::Group { group, state: None }];
        }
        if m.group.must_downgrade(config) {
            let classic = m.group.downgraded(now, &self.topics);
            m.group.dissolve();
            m.becomes = Some(Box::new(classic.clone()));
            return vec![Entry::Group { group, state: Some(classic) }];
        }
        Vec::new()
    }

    /// Handles a classic member's request, or a describe request.
    fn classic_request(
        &self,
        now: Now,
        g: &mut ConsumerGroup,
        config: &ConsumerConfig,
        request: Request,
    ) -> Reply {
        let topics = &self.topics;
        match request {
            Request::Join { request, .. } => Reply::Join(g.join(now, topics, config, &request)),
            Request::Sync { request: r, .. } => {
                let who = (r.member_id.as_str(), r.instance_id.as_deref(), r.generation);
                let protocol = (r.protocol_type.as_deref(), r.protocol.as_deref());
                Reply::Sync(g.sync(now, topics, config, who, protocol))
            }
            Request::Heartbeat { member, instance, generation, .. } => {
                Reply::Code(g.classic_heartbeat(now, config, (&member, instance.as_deref(), generation)))
            }
            Request::Leave { members, .. } => Reply::Codes(g.classic_leave(&members)),
            Request::DescribeConsumer { .. } => Reply::Consumer(Some(Box::new(g.view(config)))),
            _ => Reply::Unavailable,
        }
    }

    /// The group's append ended.
    pub(super) fn modern_stored(
        &mut self,
        now: Now,
        name: &str,
        result: Result<(), ErrorCode>,
        out: &mut Effects<T>,
    ) {
        let Some(mut m) = self.modern.remove(name) else { return };
        m.is_busy = false;
        let answers = std::mem::take(&mut m.answers);
        match result {
            Ok(()) => {
                m.group.settled();
                m.before = None;
                out.extend(answers.into_iter().map(|(t, r)| Effect::Reply(t, r)));
            }
            Err(_) => {
                m.group.roll_back();
                m.becomes = None;
                out.extend(answers.into_iter().map(|(t, _)| Effect::Reply(t, Reply::Unavailable)));
                // Joins that wait for the empty group's removal fail and are retried by their clients; a retry here would loop
                // forever.
                while m.group.is_empty()
                    && !m.group.is_gone()
                    && matches!(m.waiting.front(), Some((Request::Join { .. }, _)))
                    && let Some((_, token)) = m.waiting.pop_front()
                {
                    out.push(Effect::Reply(token, Reply::Unavailable));
                }
            }
        }
        if let Some(classic) = m.becomes.take() {
            let mut g = Group::restored(self.config, now, &classic);
            if let Some(host) = self.groups.remove(name) {
                g.offsets = host.offsets;
            }
            self.groups.insert(name.to_string(), g);
            self.feed(now, name, out, |g, actions| g.prepare_rebalance(now, actions));
        }
        self.keep_modern(now, name, m, out);
        // Only if requests wait, because a refused conversion would be retried at once, forever.
        if self.modern.get(name).is_some_and(|m| !m.waiting.is_empty()) {
            self.drive(now, name, out);
        }
    }

    /// Keeps the group as long as it has records. Otherwise its waiting requests are dispatched again.
    fn keep_modern(&mut self, now: Now, name: &str, mut m: Modern<T>, out: &mut Effects<T>) {
        if !m.group.is_gone() {
            self.modern.insert(name.to_string(), m);
            return;
        }
        if let Some(mut old) = m.before.take() {
            if let Some(host) = self.groups.remove(name) {
                old.offsets = host.offsets;
            }
            self.groups.insert(name.to_string(), old);
        }
        for (request, token) in m.waiting {
            self.request(now, request, token, out);
        }
    }

    /// Empty groups of the consumer protocol that have no offsets (any more).
    pub(super) fn deserted(&self) -> Vec<String> {
        let has_offsets = |name: &String| {
            self.groups.get(name).is_some_and(|g| !g.offsets.is_empty()) || self.pending.has_group(name)
        };
        let is_over = |(name, m): &(&String, &Modern<T>)| m.is_empty() && !has_offsets(name);
        self.modern.iter().filter(is_over).map(|(name, _)| name.clone()).collect()
    }

    /// Writes the tombstones of an empty group of the consumer protocol.
    pub(super) fn dissolve(&mut self, now: Now, name: &str, out: &mut Effects<T>) {
        if let Some(m) = self.modern.get_mut(name).filter(|m| m.is_empty()) {
            m.group.dissolve();
        }
        self.drive(now, name, out);
    }

    pub(super) fn tick_modern(&mut self, now: Now, name: &str, out: &mut Effects<T>) {
        if let Some(m) = self.modern.get_mut(name).filter(|m| !m.is_busy) {
            m.group.tick(now);
            self.drive(now, name, out);
        }
    }

    /// A record that was read back.
    pub(super) fn replay_modern(&mut self, name: &str, change: Change) {
        self.modern.entry(name.to_string()).or_default().group.replay(change);
    }

    /// After the last record was read back.
    pub(super) fn resume_modern(&mut self, now: Now, names: &BTreeSet<String>) {
        for name in names {
            let config = self.consumer_config(name);
            if let Some(m) = self.modern.get_mut(name) {
                m.group.resume(now, &config);
            }
            if self.modern.get(name).is_some_and(|m| m.group.is_gone()) {
                self.modern.remove(name);
            }
        }
    }
}
