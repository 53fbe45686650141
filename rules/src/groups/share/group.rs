//! One share group at its coordinator: its members, and the stored state of its partitions.
//!
//! Invariants:
//! - A partition has a state before it is assigned. Only a heartbeat or a reset creates one, so none outlives a deletion.
//! - A state is written only by the leader that has loaded it last, and never by an older write of that leader.

use super::assign::{Subscribed, assign};
use super::{Place, ShareConfig, ShareState};
use crate::clock::Now;
use crate::groups::consumer::{Parts, Refused, Topics};
use crate::groups::journal::{
    Deadlines, Epochs, RECORD_BYTES, Record, RecordKey, RecordValue, TEXT_FACTOR, fenced_member,
    group_is_full, refusal, sign, unknown_member,
};
use protocol::{ErrorCode, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// The member epoch of a member that leaves.
const LEAVES: i32 = -1;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMember {
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
    pub epoch: i32,
    pub previous_epoch: i32,
    /// What it was told last.
    pub assigned: Parts,
    pub target: Parts,
}

fn texts_bytes<'a>(texts: impl Iterator<Item = &'a String>) -> usize {
    texts.map(|text| TEXT_FACTOR * text.len() + 32).sum()
}

impl ShareMember {
    pub fn bytes(&self) -> usize {
        let texts = self.topics.iter().chain(&self.rack).chain([&self.client_id]);
        texts_bytes(texts) + 8 * (self.assigned.len() + self.target.len())
    }
}

/// ShareGroupHeartbeat.
#[derive(Clone, Debug, Default)]
pub struct ShareBeat {
    pub member: String,
    pub epoch: i32,
    pub client_id: String,
    pub client_host: String,
    /// A steady member leaves these out.
    pub rack: Option<String>,
    pub topics: Option<BTreeSet<String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareBeatAnswer {
    pub epoch: i32,
    pub interval_ms: i32,
    /// `None`: unchanged.
    pub assignment: Option<Parts>,
}

#[derive(Clone, Debug)]
pub struct ShareGroupView {
    pub state: &'static str,
    pub epochs: Epochs,
    pub members: BTreeMap<String, ShareMember>,
}

#[derive(Debug, Default)]
pub struct ShareGroup {
    epochs: Epochs,
    members: BTreeMap<String, ShareMember>,
    states: BTreeMap<Place, ShareState>,
    deadlines: Deadlines,
    /// The version of the metadata that the subscriptions were last looked up in.
    seen_version: Option<u64>,
    pub changed: BTreeSet<RecordKey>,
    /// Waiting dead letters whose states were reset or removed. The coordinator takes the count, and tells of it.
    pub dropped_letters: i64,
}

impl ShareGroup {
    pub fn new() -> ShareGroup {
        ShareGroup { changed: [RecordKey::ShareGroup].into(), ..ShareGroup::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Kafka's name for it.
    pub fn state(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    pub fn view(&self) -> ShareGroupView {
        ShareGroupView { state: self.state(), epochs: self.epochs, members: self.members.clone() }
    }

    pub fn states(&self) -> &BTreeMap<Place, ShareState> {
        &self.states
    }

    pub fn value(&self, key: &RecordKey) -> Option<RecordValue> {
        match key {
            RecordKey::ShareGroup => Some(RecordValue::Epochs(self.epochs)),
            RecordKey::ShareMember(id) => {
                Some(RecordValue::ShareMember(Box::new(self.members.get(id)?.clone())))
            }
            RecordKey::ShareState(place) => Some(RecordValue::ShareState(self.states.get(place)?.clone())),
            _ => None,
        }
    }

    pub fn replay(&mut self, now: Now, config: &ShareConfig, record: Record) {
        match (record.key, record.value) {
            (RecordKey::ShareGroup, Some(RecordValue::Epochs(epochs))) => self.epochs = epochs,
            (RecordKey::ShareMember(id), Some(RecordValue::ShareMember(member))) => {
                self.deadlines.set(&id, now.mono_ms + i64::from(config.session_timeout_ms));
                self.members.insert(id, *member);
            }
            (RecordKey::ShareState(place), Some(RecordValue::ShareState(state))) => {
                self.states.insert(place, state);
            }
            _ => {}
        }
    }

    /// About the bytes that a heartbeat would add. `name_bytes`: of the group's name, which each record has.
    pub fn growth(&self, topics: &Topics, beat: &ShareBeat, name_bytes: usize) -> usize {
        let member = self.members.get(&beat.member);
        let more = |new: usize, held: fn(&ShareMember) -> usize| new.saturating_sub(member.map_or(0, held));
        let subscribed = || beat.topics.iter().flatten();

        let known = subscribed().filter_map(|name| topics.by_name(name));
        let fresh =
            known.filter(|(topic, _)| !self.has_topic(*topic)).map(|(_, partitions)| partitions as usize);
        let records = usize::from(member.is_none()) + fresh.sum::<usize>();

        records * (RECORD_BYTES + name_bytes)
            + more(texts_bytes(subscribed()), |member| texts_bytes(member.topics.iter()))
            + more(texts_bytes(beat.rack.iter()), |member| texts_bytes(member.rack.iter()))
    }

    pub fn heartbeat(
        &mut self,
        now: Now,
        topics: &Topics,
        config: &ShareConfig,
        beat: ShareBeat,
    ) -> Result<ShareBeatAnswer, Refused> {
        self.admit(config, &beat)?;
        if beat.epoch == LEAVES {
            self.remove(&beat.member);
            return Ok(ShareBeatAnswer { epoch: LEAVES, ..ShareBeatAnswer::default() });
        }

        let id = beat.member.clone();
        let sent_epoch = beat.epoch;
        let is_full = beat.topics.is_some();
        let has_subscribed = self.take_in(beat);
        self.follow(topics, has_subscribed);
        self.deadlines.set(&id, now.mono_ms + i64::from(config.session_timeout_ms));

        let member = self.members.get_mut(&id).ok_or_else(|| unknown_member(&id))?;
        // The answer to its last heartbeat was lost.
        let is_behind = member.epoch != sent_epoch;
        let is_news = member.assigned != member.target;
        if member.epoch != self.epochs.target {
            member.previous_epoch = member.epoch;
            member.epoch = self.epochs.target;
            member.assigned = member.target.clone();
            self.changed.insert(RecordKey::ShareMember(id));
        }

        let assignment = (is_full || is_behind || is_news).then(|| member.assigned.clone());
        Ok(ShareBeatAnswer { epoch: member.epoch, interval_ms: config.heartbeat_interval_ms, assignment })
    }

    fn admit(&self, config: &ShareConfig, beat: &ShareBeat) -> Result<(), Refused> {
        match self.members.get(&beat.member) {
            None if beat.epoch != LEAVES && self.members.len() >= config.members_max => {
                Err(group_is_full(config.members_max))
            }
            None if beat.epoch != 0 => Err(unknown_member(&beat.member)),
            Some(member) if ![LEAVES, 0, member.epoch, member.previous_epoch].contains(&beat.epoch) => {
                Err(fenced_member(beat.epoch, member.epoch))
            }
            _ => Ok(()),
        }
    }

    /// True if the member's subscription is new.
    fn take_in(&mut self, beat: ShareBeat) -> bool {
        let member = self.members.entry(beat.member.clone()).or_default();
        let topics = beat.topics.filter(|topics| *topics != member.topics);
        let rack = beat.rack.filter(|rack| Some(rack) != member.rack.as_ref());
        let has_subscribed = topics.is_some();

        let has_moved = member.client_id != beat.client_id || member.client_host != beat.client_host;
        if has_subscribed || rack.is_some() || has_moved {
            self.changed.insert(RecordKey::ShareMember(beat.member));
        }
        member.topics = topics.unwrap_or_else(|| std::mem::take(&mut member.topics));
        member.rack = rack.or(member.rack.take());
        member.client_id = beat.client_id;
        member.client_host = beat.client_host;
        has_subscribed
    }

    fn remove(&mut self, id: &str) {
        self.members.remove(id);
        self.deadlines.clear(id);
        self.epochs.group += 1;
        self.changed.extend([RecordKey::ShareGroup, RecordKey::ShareMember(id.to_string())]);
    }

    /// Assigns anew if members, subscriptions or topics have changed.
    fn follow(&mut self, topics: &Topics, has_subscribed: bool) {
        let is_seen = self.seen_version.replace(topics.version()) == Some(topics.version());
        if is_seen && !has_subscribed && self.epochs.group == self.epochs.target {
            return;
        }

        let mut subscribed = BTreeMap::new();
        for (index, member) in self.members.values().enumerate() {
            for (topic, partitions) in member.topics.iter().filter_map(|name| topics.by_name(name)) {
                subscribed
                    .entry(topic)
                    .or_insert(Subscribed { partitions, members: Vec::new() })
                    .members
                    .push(index);
            }
        }
        let signed = |hash, (topic, of): (&Uuid, &Subscribed)| {
            sign(sign(hash, &topic.0), &of.partitions.to_be_bytes())
        };
        let signature = subscribed.iter().fold(0, signed);
        if has_subscribed || signature != self.epochs.signature {
            self.epochs = Epochs { group: self.epochs.group + 1, signature, ..self.epochs };
        }
        if self.epochs.group == self.epochs.target {
            return;
        }

        subscribed.iter().for_each(|(topic, of)| self.create_states(*topic, of.partitions));
        let targets =
            assign(&subscribed, &Vec::from_iter(self.members.values().map(|member| &member.target)));
        for ((id, member), target) in self.members.iter_mut().zip(targets) {
            if member.target != target {
                member.target = target;
                self.changed.insert(RecordKey::ShareMember(id.clone()));
            }
        }
        self.epochs.target = self.epochs.group;
        self.changed.insert(RecordKey::ShareGroup);
    }

    fn places_of(&self, topic: Uuid) -> impl Iterator<Item = Place> {
        let all = Place { topic, partition: 0 }..=Place { topic, partition: i32::MAX };
        self.states.range(all).map(|(place, _)| *place)
    }

    pub fn has_topic(&self, topic: Uuid) -> bool {
        self.places_of(topic).next().is_some()
    }

    /// A partition that was added to a known topic starts at 0, because it may get records before any member hears of it.
    fn create_states(&mut self, topic: Uuid, partitions: i32) {
        let start = if self.has_topic(topic) { 0 } else { -1 };
        for place in (0..partitions).map(|partition| Place { topic, partition }) {
            if !self.states.contains_key(&place) {
                self.put(place, ShareState::starting_at(start));
            }
        }
    }

    fn put(&mut self, place: Place, state: ShareState) {
        self.states.insert(place, state);
        self.changed.insert(RecordKey::ShareState(place));
    }

    /// Sets where the group goes on, and forgets what it has acknowledged. `partitions`: how many the topic has.
    pub fn reset(&mut self, place: Place, partitions: i32, start: i64) {
        // Otherwise the topic's other partitions would count as added later.
        self.create_states(place.topic, partitions);

        let old = self.states.get(&place);
        let holder = old.filter(|_| wrong::is(Rule::ShareStateOutlivesReset)).map(|old| old.holder);
        // The records of the other letters are delivered again.
        self.dropped_letters += old.map_or(0, |old| old.letters_below(start));
        self.put(place, ShareState { holder: holder.unwrap_or(0), ..ShareState::starting_at(start) });
    }

    pub fn forget_topic(&mut self, topic: Uuid) {
        for place in Vec::from_iter(self.places_of(topic)) {
            self.dropped_letters += self.states.remove(&place).map_or(0, |old| old.letters_below(i64::MAX));
            self.changed.insert(RecordKey::ShareState(place));
        }
    }

    pub fn topics(&self) -> BTreeSet<Uuid> {
        self.states.keys().map(|place| place.topic).collect()
    }

    /// Gives a partition's state to its leader, and fences all who had it before.
    pub fn load(&mut self, place: Place, holder: i32, leader_epoch: i32) -> Result<ShareState, ErrorCode> {
        let state = self.states.get_mut(&place).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
        if leader_epoch < state.leader_epoch {
            return Err(ErrorCode::FENCED_LEADER_EPOCH);
        }

        // A load that comes late must not let late writes in again.
        if state.holder != holder {
            state.holder = holder;
            state.number = 0;
        }
        self.changed.insert(RecordKey::ShareState(place));
        Ok(state.clone())
    }

    pub fn store(&mut self, place: Place, state: ShareState) -> Result<(), ErrorCode> {
        let stored = self.states.get(&place).ok_or(ErrorCode::FENCED_STATE_EPOCH)?;
        let is_held = stored.holder == state.holder || wrong::is(Rule::OldShareLeaderWrites);
        let is_newer = state.number.wrapping_sub(stored.number) > 0 || wrong::is(Rule::LateShareWriteWins);
        if !(is_held && is_newer) {
            return Err(ErrorCode::FENCED_STATE_EPOCH);
        }

        self.put(place, state);
        Ok(())
    }

    pub fn check_empty(&self) -> Result<(), Refused> {
        self.is_empty()
            .then_some(())
            .ok_or_else(|| refusal(ErrorCode::NON_EMPTY_GROUP, "The group has members."))
    }

    pub fn next_deadline(&self) -> Option<i64> {
        self.deadlines.next()
    }

    pub fn tick(&mut self, now: Now) {
        self.deadlines.take_due(now.mono_ms).iter().for_each(|id| self.remove(id));
    }
}
