//! Removes groups and offsets that are deleted, have expired, or whose topic is gone.
//!
//! Invariants:
//! - A group or offset is removed once its tombstones are below the high watermark.
//! - A removal does not overtake a commit in flight.
//!
//! Part of the group coordinator.

use super::journaled::Journaled;
use super::{After, Coordinator, Effect, Effects, Entry, Reply, code};
use crate::clock::Now;
use crate::groups::consumer::embedded;
use crate::groups::in_flight::Key;
use crate::groups::streams::StreamsGroup;
use crate::groups::{Group, GroupState};
use protocol::ErrorCode;
use std::collections::BTreeSet;

impl<T> Coordinator<T> {
    /// DeleteGroups.
    pub(super) fn delete(&mut self, now: Now, group: &str, token: T, out: &mut Effects<T>) {
        if self.is_lost(group) {
            return out.push(code(token, ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        let (g, modern) = (self.groups.get(group), self.modern.get(group));
        if g.is_none() && modern.is_none() && !self.pending.has_group(group) {
            return out.push(code(token, ErrorCode::GROUP_ID_NOT_FOUND));
        }
        if g.is_some_and(|g| g.state() != GroupState::Empty) || modern.is_some_and(|m| !m.is_empty()) {
            return out.push(code(token, ErrorCode::NON_EMPTY_GROUP));
        }
        self.dissolve(now, group, out);
        self.forget_whole(group, token, out);
    }

    /// Removes a group's offsets and its classic record.
    pub(super) fn forget_whole(&mut self, group: &str, token: T, out: &mut Effects<T>) {
        let g = self.groups.get(group);
        let gone = g.iter().flat_map(|g| g.offsets.all()).map(|(t, p, _)| (t.to_string(), p)).collect();
        // A commit under way ends before the tombstones do, and goes with the group.
        let mut gone = self.in_flight.with(group, gone, |_| true);
        gone.extend(self.pending.keys(group));
        gone.sort();
        gone.dedup();
        self.forget(group, gone, true, Some((token, Reply::Code(ErrorCode::NONE))), out);
    }

    /// OffsetDelete. It refuses topics that members of the group subscribe to.
    pub(super) fn delete_offsets(&mut self, group: &str, keys: Vec<Key>, token: T, out: &mut Effects<T>) {
        let refuse = |token, e| Effect::Reply(token, Reply::Deleted(Err(e)));
        if self.is_lost(group) {
            return out.push(refuse(token, ErrorCode::COORDINATOR_NOT_AVAILABLE));
        }
        let (g, modern) = (self.groups.get(group), self.modern.get(group));
        let streams = self.journaled.get(group).and_then(Journaled::streams);
        if g.is_none() && modern.is_none() && streams.is_none() {
            return out.push(refuse(token, ErrorCode::GROUP_ID_NOT_FOUND));
        }
        // Without the embedded consumer protocol, the members' topics are unknown.
        let is_foreign = |g: &&Group<T>| {
            g.state() != GroupState::Empty && g.protocol_type() != Some(embedded::PROTOCOL_TYPE)
        };
        if g.filter(is_foreign).is_some() {
            return out.push(refuse(token, ErrorCode::NON_EMPTY_GROUP));
        }
        // `None`: the topics are unknown, so all count as in use.
        let read = match modern {
            _ if streams.is_some() => streams.map(StreamsGroup::inputs),
            Some(m) if m.is_in_between() => None,
            Some(m) => Some(m.group.subscribed()),
            // Without members nothing is read, whatever protocol the group had, if it ever had one.
            None => g.filter(|g| g.state() != GroupState::Empty).map_or(Some(BTreeSet::new()), subscribed),
        };
        let is_read = |t: &String| read.as_ref().is_none_or(|r| r.contains(t));
        let codes: Vec<ErrorCode> = keys
            .iter()
            .map(|(t, _)| if is_read(t) { ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC } else { ErrorCode::NONE })
            .collect();
        let pending: BTreeSet<Key> = self.pending.keys(group).into_iter().collect();
        let is_there = |k: &Key| g.is_some_and(|g| g.offsets.get(&k.0, k.1).is_some()) || pending.contains(k);
        let free = keys.into_iter().zip(&codes).filter(|(_, code)| code.is_ok()).map(|(k, _)| k);
        let gone: Vec<Key> = free.filter(is_there).collect();
        let done = Reply::Deleted(Ok(codes));
        if gone.is_empty() {
            return out.push(Effect::Reply(token, done));
        }
        self.forget(group, gone, false, Some((token, done)), out);
    }

    /// Writes tombstones for offsets, and for the group itself if `whole`; `reply` follows them.
    fn forget(
        &mut self,
        group: &str,
        gone: Vec<Key>,
        whole: bool,
        reply: Option<(T, Reply)>,
        out: &mut Effects<T>,
    ) {
        let mut entries: Vec<Entry> = gone
            .iter()
            .map(|(topic, partition)| Entry::Offset {
                group: group.to_string(),
                topic: topic.clone(),
                partition: *partition,
                offset: None,
            })
            .collect();
        if whole {
            entries.push(Entry::Group { group: group.to_string(), state: None });
        }
        self.append(group, entries, After::Forget { gone, reply }, out);
    }

    /// Removes expired offsets and empty groups; called periodically.
    pub fn expire(&mut self, now: Now, out: &mut Effects<T>) {
        self.expire_journaled(now, out);
        for name in self.deserted() {
            self.dissolve(now, &name, out);
        }
        let due: Vec<(String, Vec<Key>, bool)> = self
            .groups
            .iter()
            .map(|(name, g)| {
                // Members keep the offsets of the topics that they read.
                let modern = self.modern.get(name).filter(|m| !m.is_empty());
                let streams = self.journaled.get(name).and_then(Journaled::streams);
                let expired = match modern {
                    _ if streams.is_some() => {
                        g.expired_offsets(now, streams.map(StreamsGroup::inputs).as_ref())
                    }
                    Some(m) if m.is_in_between() => Vec::new(),
                    Some(m) => g.expired_offsets(now, Some(&m.group.subscribed())),
                    None if g.state() == GroupState::Stable => g.expired_offsets(now, subscribed(g).as_ref()),
                    None => g.expired_offsets(now, None),
                };
                // A commit under way is fresher than what expired; the next check looks again.
                let mut gone = self.in_flight.without(name, expired);
                let unstable = self.pending.keys(name);
                gone.retain(|k| !unstable.contains(k));
                let empties = modern.is_none()
                    && g.is_deserted()
                    && unstable.is_empty()
                    && gone.len() == g.offsets.all().count()
                    && !self.appends.contains_key(name);
                (name.clone(), gone, empties)
            })
            .filter(|(_, gone, empties)| !gone.is_empty() || *empties)
            .collect();
        for (name, gone, whole) in due {
            self.forget(&name, gone, whole, None, out);
        }
    }

    /// Topics that some group has offsets of, also in an open transaction.
    pub fn topics(&self) -> BTreeSet<String> {
        let shown: BTreeSet<&str> =
            self.groups.values().flat_map(|g| g.offsets.all()).map(|(t, _, _)| t).collect();
        let pending = self.pending.groups().flat_map(|g| self.pending.keys(g)).map(|(t, _)| t);
        shown.into_iter().map(str::to_string).chain(pending).collect()
    }

    /// Removes the offsets of a deleted topic, including those in flight and those of open transactions, because a new topic of
    /// the same name must not inherit them.
    pub fn topic_deleted(&mut self, topic: &str, out: &mut Effects<T>) {
        let of_topic = |k: &Key| k.0 == topic;
        let names: BTreeSet<&String> = self.groups.keys().chain(self.pending.groups()).collect();
        let due: Vec<(String, Vec<Key>)> = names
            .into_iter()
            .map(|name| {
                let offsets = self.groups.get(name).into_iter().flat_map(|g| g.offsets.all());
                let shown = offsets.map(|(t, p, _)| (t.to_string(), p));
                let all = shown.chain(self.pending.keys(name)).filter(of_topic).collect();
                (name.clone(), self.in_flight.with(name, all, of_topic))
            })
            .filter(|(_, gone)| !gone.is_empty())
            .collect();
        for (name, gone) in due {
            self.forget(&name, gone, false, None, out);
        }
    }
}

/// Topics that the members of a classic consumer group read, even during a rebalance; `None` if a member's subscription cannot be
/// decoded.
fn subscribed<T>(g: &Group<T>) -> Option<BTreeSet<String>> {
    if g.protocol_type() != Some(embedded::PROTOCOL_TYPE) {
        return None;
    }
    let mut out = BTreeSet::new();
    for (_, metadata) in g.protocols() {
        out.extend(embedded::subscription(metadata)?.topics);
    }
    Some(out)
}
