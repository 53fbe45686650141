//! A consumer group's subscribed topics, group epoch and target assignment.
//!
//! Invariants:
//! - A target is computed for the group's epoch and for the topics as they are at that time.
//! - The first heartbeat after the epoch has changed computes a new target.
//!
//! Part of `ConsumerGroup`.

use super::assign::{Wanted, assign};
use super::{Assignor, Change, ConsumerConfig, ConsumerGroup, Resolved};
use crate::clock::Now;
use crate::groups::share::{ShareConfig, ShareSettings};
use crate::pattern::Pattern;
use metadata::{Image, Resource};
use protocol::Uuid;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A new group's epoch before anybody has joined: its first assignment is of epoch 2, as in Kafka 4.3.
const EPOCH_BEFORE: i32 = 1;
/// The shortest time between two matches of the patterns against changed metadata.
const REGEX_AGAIN_MS: i64 = 1_000;

/// The topics that there are, as the group coordinator sees them.
#[derive(Clone, Debug, Default)]
pub struct Topics(Arc<Image>);

impl Topics {
    pub fn new(image: Arc<Image>) -> Topics {
        Topics(image)
    }

    pub fn is(&self, image: &Arc<Image>) -> bool {
        Arc::ptr_eq(&self.0, image)
    }

    pub fn version(&self) -> u64 {
        self.0.version
    }

    /// Id and number of partitions.
    pub fn by_name(&self, name: &str) -> Option<(Uuid, i32)> {
        self.0.topic(name).filter(|t| !t.is_closed()).map(|t| (t.id.0, t.partitions.len() as i32))
    }

    /// When a mirror took the topic over, if one did.
    pub fn adopted_ms(&self, name: &str) -> Option<i64> {
        Some(self.0.topic(name)?.mirrored.as_ref()?.adopted_ms).filter(|ms| *ms > 0)
    }

    pub fn name(&self, id: Uuid) -> Option<&str> {
        self.0.topics.get(&TopicId(id)).filter(|t| !t.is_closed()).map(|t| t.name.as_str())
    }

    fn names(&self) -> impl Iterator<Item = &String> {
        self.0.names.iter().filter(|(_, id)| !self.0.closed.contains_key(id)).map(|(name, _)| name)
    }

    pub fn share_config(&self, group: &str, defaults: ShareConfig) -> ShareConfig {
        ShareSettings::of(&self.0, group, defaults).config
    }

    /// A config of the group; `None` if it was never set.
    pub fn group_config(&self, group: &str, key: &str) -> Option<i32> {
        self.0.configs.get(&Resource::Group(group.to_string()))?.get(key)?.parse().ok()
    }
}

impl ConsumerGroup {
    /// The assignor that most members ask for, or the configured one.
    pub(super) fn assignor(&self, config: &ConsumerConfig) -> Assignor {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        self.facts
            .values()
            .filter_map(|f| f.assignor.as_deref())
            .for_each(|a| *votes.entry(a).or_default() += 1);
        let most = votes.into_iter().max_by_key(|(_, n)| *n).and_then(|(a, _)| Assignor::of_name(a));
        most.or_else(|| config.assignors.iter().flatten().next().copied()).unwrap_or(Assignor::Uniform)
    }

    pub(super) fn subscription<'a>(&'a self, f: &'a super::Facts) -> impl Iterator<Item = &'a String> {
        let resolved = f.regex.as_ref().and_then(|r| self.regexes.get(r));
        f.topics.iter().chain(resolved.into_iter().flat_map(|r| &r.topics))
    }

    /// Topics that somebody in the group subscribes to.
    pub fn subscribed(&self) -> BTreeSet<String> {
        self.facts.values().flat_map(|f| self.subscription(f)).cloned().collect()
    }

    /// A hash of the ids and partition counts of the subscribed topics.
    fn metadata_hash(&self, topics: &Topics) -> i64 {
        let names: BTreeSet<&String> = self.facts.values().flat_map(|f| self.subscription(f)).collect();
        let mut hash = 0xcbf2_9ce4_8422_2325u64;
        let mut add = |bytes: &[u8]| {
            bytes.iter().for_each(|b| hash = (hash ^ u64::from(*b)).wrapping_mul(0x0100_0000_01b3));
        };
        for (id, count) in names.into_iter().filter_map(|n| topics.by_name(n)) {
            add(&id.0);
            add(&count.to_be_bytes());
        }
        hash as i64
    }

    /// Raises the group epoch, unless the current epoch has no target yet: the next target covers all changes until then.
    pub(super) fn bump(&mut self) {
        let (epoch, hash) = self.epoch.unwrap_or((EPOCH_BEFORE, 0));
        if self.epoch.is_none() || epoch <= self.target_epoch() {
            self.change(Change::Epoch(Some((epoch + 1, hash))));
        }
    }

    /// Applies changes of the topics; a change of a subscribed topic raises the group epoch.
    pub(super) fn follow_metadata(&mut self, now: Now, topics: &Topics, config: &ConsumerConfig) {
        let is_seen = self.seen_version == Some(topics.version());
        let is_old = now.mono_ms.saturating_sub(self.seen_ms) >= config.regex_refresh_ms;
        if is_seen && !is_old {
            return;
        }
        let has_regexes = !self.regexes.is_empty();
        if has_regexes && self.seen_version.is_some() && now.mono_ms - self.seen_ms < REGEX_AGAIN_MS {
            return;
        }
        (self.seen_version, self.seen_ms) = (Some(topics.version()), now.mono_ms);
        let patterns: Vec<String> = self.regexes.keys().cloned().collect();
        patterns.iter().for_each(|p| self.resolve(now, topics, p));
        if self.epoch.is_some_and(|(_, hash)| hash != self.metadata_hash(topics)) {
            self.bump();
        }
    }

    /// Finds the topics that a pattern matches, and stores them if they changed.
    pub(super) fn resolve(&mut self, now: Now, topics: &Topics, pattern: &str) {
        let Ok(regex) = Pattern::new(pattern) else { return };
        let mut found: Vec<String> = topics.names().filter(|n| regex.matches(n)).cloned().collect();
        self.keep_visible(pattern, topics.0.security.is_on, &mut found);
        if self.regexes.get(pattern).is_none_or(|r| r.topics != found) {
            let resolved =
                Resolved { topics: found, version: topics.version() as i64, timestamp_ms: now.wall_ms };
            self.change(Change::Regex(pattern.to_string(), Some(resolved)));
        }
    }

    /// Removes the patterns that no member uses any more.
    pub(super) fn forget_regexes(&mut self) {
        self.forget_visible_topics();
        let used: BTreeSet<&String> = self.facts.values().filter_map(|f| f.regex.as_ref()).collect();
        let gone: Vec<String> = self.regexes.keys().filter(|r| !used.contains(r)).cloned().collect();
        gone.into_iter().for_each(|r| self.change(Change::Regex(r, None)));
    }

    /// Computes a target for the group's epoch, if the current target is older.
    pub(super) fn update_target(&mut self, topics: &Topics, config: &ConsumerConfig) {
        if self.group_epoch() <= self.target_epoch() {
            return;
        }
        let mut wanted = Wanted::default();
        for (id, f) in &self.facts {
            let there = self.subscription(f).filter_map(|name| topics.by_name(name));
            let subscribed: BTreeSet<Uuid> = there
                .map(|(topic, count)| {
                    wanted.topics.insert(topic, count);
                    topic
                })
                .collect();
            wanted.members.insert(id, subscribed);
        }
        wanted.before = self.targets.iter().map(|(id, p)| (id.as_str(), p)).collect();
        let assigned = assign(self.assignor(config), &wanted);
        let is_new = |(id, parts): &(&str, super::Parts)| self.targets.get(*id) != Some(parts);
        let changed: Vec<(String, super::Parts)> =
            assigned.into_iter().filter(is_new).map(|(id, parts)| (id.to_string(), parts)).collect();
        changed.into_iter().for_each(|(id, parts)| self.change(Change::Target(id, Some(parts))));
        let seen = (self.group_epoch(), self.metadata_hash(topics));
        if self.epoch != Some(seen) {
            self.change(Change::Epoch(Some(seen)));
        }
        self.change(Change::TargetEpoch(Some(seen.0)));
    }
}
