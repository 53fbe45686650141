//! Which topics the patterns of a group may stand for under ACLs: those that all members with the pattern may describe.
//!
//! Kafka checks the rights of whichever member sent the last heartbeat, so members with different rights would change the
//! assignment back and forth. Nothing here is stored: a new coordinator learns it from the next heartbeats. Part of
//! `ConsumerGroup`.

use super::ConsumerGroup;
use crate::security::access::Rules;
use core::net::IpAddr;
use metadata::{Kind, Op};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What decides which topics a member may see: the sender of its heartbeat, and the ACLs at that moment.
#[derive(Clone, Debug)]
pub struct VisibleTopics {
    pub rules: Arc<Rules>,
    /// Principal and address.
    pub who: (Arc<str>, IpAddr),
}

impl PartialEq for VisibleTopics {
    fn eq(&self, other: &VisibleTopics) -> bool {
        (self.rules.epoch(), &self.who) == (other.rules.epoch(), &other.who)
    }
}

impl Eq for VisibleTopics {}

/// The members that have a pattern, and the newest rules that one of them brought.
#[derive(Debug, Default)]
pub(super) struct VisibleTopicsByMember {
    rules: Option<Arc<Rules>>,
    members: BTreeMap<String, (Arc<str>, IpAddr)>,
}

impl ConsumerGroup {
    /// Records a member with a pattern. After any change, the patterns are resolved again before the response.
    pub(super) fn note_visible_topics(
        &mut self,
        member: &str,
        visible_topics: Option<&VisibleTopics>,
        subscribes_anew: bool,
    ) {
        let Some(visible_topics) = visible_topics else {
            if std::mem::take(&mut self.visible_topics).rules.is_some() {
                self.seen_version = None;
            }
            return;
        };
        if self.visible_topics.rules.as_ref().is_none_or(|r| r.epoch() < visible_topics.rules.epoch()) {
            self.visible_topics.rules = Some(visible_topics.rules.clone());
            self.seen_version = None;
        }
        if subscribes_anew || self.visible_topics.members.get(member) != Some(&visible_topics.who) {
            self.visible_topics.members.insert(member.to_string(), visible_topics.who.clone());
            self.seen_version = None;
        }
    }

    /// Forgets members that have left or have no pattern any more.
    pub(super) fn forget_visible_topics(&mut self) {
        let before = self.visible_topics.members.len();
        self.visible_topics.members.retain(|m, _| self.facts.get(m).is_some_and(|f| f.regex.is_some()));
        if self.visible_topics.members.len() < before {
            self.seen_version = None;
        }
        if self.visible_topics.members.is_empty() {
            self.visible_topics.rules = None;
        }
    }

    /// Removes the topics that some member with `pattern` may not describe. While no such member is known, the pattern gains no
    /// topic.
    pub(super) fn keep_visible(&self, pattern: &str, has_acls: bool, topics: &mut Vec<String>) {
        let has_it = |m: &String| self.facts.get(m).is_some_and(|f| f.regex.as_deref() == Some(pattern));
        let all: BTreeSet<_> =
            self.visible_topics.members.iter().filter(|(m, _)| has_it(m)).map(|(_, who)| who).collect();
        match self.visible_topics.rules.as_ref().filter(|_| !all.is_empty()) {
            Some(rules) if rules.is_dry_run() => {}
            Some(rules) => topics.retain(|t| {
                all.iter()
                    .all(|(principal, from)| rules.allows(principal, *from, Op::Describe, Kind::Topic, t))
            }),
            None if !has_acls => {}
            None => topics
                .retain(|t| self.regexes.get(pattern).is_some_and(|r| r.topics.binary_search(t).is_ok())),
        }
    }
}
