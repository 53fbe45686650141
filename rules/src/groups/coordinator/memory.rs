//! What groups hold in memory, and which client's share pays for it.
//!
//! Invariants:
//! - Members, offsets and the groups themselves are counted.
//! - A request that needs no more memory is never refused, so a member can always rejoin and an existing offset can always move.
//! - A group is charged to the first client that this coordinator saw use it.
//!
//! Part of the group coordinator.

use super::{CommitItem, Coordinator, Request};
use crate::groups::Group;
use crate::groups::offsets::{TOPIC_BYTES, record_bytes};
use crate::limits::{GROUP_OFFSETS_BYTES_MAX, GROUP_RECORD_BYTES_MAX};
use crate::page::{ITEM_BYTES, Span};
use crate::shares::Owner;
use std::collections::BTreeSet;

/// Bytes of a group without members and offsets, and without its name, which the coordinator has in several maps.
const GROUP_BYTES: usize = 1024;
const NAMES: usize = 4;

/// What one group holds.
#[derive(Debug, Default)]
pub(super) struct Held {
    members: usize,
    /// All bytes, including `members`.
    all: usize,
    owner: Owner,
}

impl<T> Coordinator<T> {
    /// Bytes that all groups hold.
    pub fn bytes(&self) -> usize {
        self.shares.bytes()
    }

    /// Bytes of the group's offsets as records, with those of open transactions.
    fn offset_bytes(&self, name: &str) -> usize {
        self.groups.get(name).map_or(0, |g| g.offsets.record_bytes(name)) + self.pending.record_bytes(name)
    }

    pub(super) fn count_bytes(&mut self, name: &str) {
        let (classic, modern) = (self.groups.get(name), self.modern.get(name));
        let journaled = self.journaled.get(name).map(|group| group.bytes);
        let members =
            classic.map_or(0, |g| g.bytes()) + modern.map_or(0, |m| m.group.bytes()) + journaled.unwrap_or(0);
        let kept =
            classic.map_or(0, |g| g.offsets.topics() * TOPIC_BYTES + g.protocol_type().map_or(0, str::len));
        let is_there =
            classic.is_some() || modern.is_some() || journaled.is_some() || self.pending.has_group(name);
        let all = members + kept + self.offset_bytes(name) + GROUP_BYTES + NAMES * name.len();
        let (name, before) =
            self.held.remove_entry(name).unwrap_or_else(|| (name.to_string(), Held::default()));
        self.shares.change(&before.owner, before.all, 0);
        if is_there {
            let owner = before.owner.or_else(|| self.asking.clone());
            self.shares.change(&owner, 0, all);
            self.held.insert(name, Held { members, all, owner });
        }
    }

    /// Whether the group may come to hold `more` bytes than it does.
    fn admits(&self, name: &str, more: usize) -> bool {
        match self.held.get(name) {
            Some(held) => {
                self.shares.admits(if held.owner.is_some() { &held.owner } else { &self.asking }, more)
            }
            None => self.shares.admits(&self.asking, more + GROUP_BYTES + NAMES * name.len()),
        }
    }

    /// Whether members would hold more memory than their group may, or than there is. `more` is what they do not hold yet.
    pub(super) fn is_full(&self, group: &str, more: usize) -> bool {
        let members = self.held.get(group).map_or(0, |held| held.members);
        more > 0 && (members + more > GROUP_RECORD_BYTES_MAX || !self.admits(group, more))
    }

    /// Whether there is memory for these offsets. Those of a transaction stand beside the committed ones until it ends.
    pub(super) fn has_room_for(&self, group: &str, items: &[CommitItem], is_pending: bool) -> bool {
        let known = self.groups.get(group).map(|g| &g.offsets);
        let are_many_open = is_pending && 2 * self.pending.record_bytes(group) > self.offset_bytes(group);
        let (mut more, mut topics) = (0, BTreeSet::new());
        for i in items {
            more +=
                match known.and_then(|offsets| offsets.get(&i.topic, i.partition)).filter(|_| !are_many_open)
                {
                    Some(before) => i.metadata.len().saturating_sub(before.metadata.len()),
                    None => record_bytes(group, &i.topic, &i.metadata),
                };
            if !known.is_some_and(|offsets| offsets.has_topic(&i.topic)) {
                topics.insert(&i.topic);
            }
        }
        more == 0
            || (self.offset_bytes(group) + more <= GROUP_OFFSETS_BYTES_MAX
                && self.admits(group, more + topics.len() * TOPIC_BYTES))
    }

    /// About the bytes that the reply to a read-only request would take; 0 for a request whose reply is small.
    pub fn reply_bytes(&self, request: &Request) -> usize {
        match request {
            Request::Offsets { group, .. } => 2 * self.offset_bytes(group),
            Request::Describe { group } | Request::DescribeConsumer { group } => {
                2 * self.held.get(group).map_or(0, |held| held.members)
            }
            Request::Journaled { group, call } if call.lists() => {
                2 * self.held.get(group).map_or(0, |held| held.members)
            }
            Request::List { after } => {
                let span = self.span(after.as_deref());
                let classic = span.of(&self.groups).map(|(name, g)| name.len() + listed_bytes(g));
                let others = span
                    .of(&self.modern)
                    .map(|(name, _)| name)
                    .chain(span.of(&self.journaled).map(|(name, _)| name));
                classic.chain(others.map(String::len)).map(|b| b + ITEM_BYTES).sum()
            }
            _ => 0,
        }
    }

    /// The range of groups on one page of ListGroups.
    pub(super) fn span<'a>(&'a self, after: Option<&'a str>) -> Span<'a> {
        Span::after(after)
            .fit(&self.groups, listed_bytes)
            .fit(&self.modern, |_| 0)
            .fit(&self.journaled, |_| 0)
    }
}

/// Bytes of a classic group's protocol type and protocol in a list.
fn listed_bytes<T>(g: &Group<T>) -> usize {
    g.protocol_type().map_or(0, str::len) + g.protocol().map_or(0, str::len)
}
