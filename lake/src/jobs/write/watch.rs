//! Tells the lake write task which partitions have new records, at almost no cost for idle ones.
//!
//! An *image* is one state of the cluster's metadata. Images share what has not changed, and `unshared` gives the entries that
//! may differ. A table's *generation* rises when it was lost and has *begun again*, empty and at another location.
//!
//! Invariants:
//! - A partition is reported once it has readable records that were not there at its last report, including records from before
//!   its topic was switched on.
//! - An idle partition costs the read of two numbers.
//! - Topics and configs are examined only when a comparison of images shows that they changed.
//!
//! Called by the lake write task at each poll.

use lipno_broker::lake::wants;
use lipno_broker::replicas::Replica;
use lipno_broker::topics::{TopicEntry, Topics};
use metadata::Image;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

struct WatchedPartition {
    topic: TopicId,
    replica: Arc<Replica>,
    /// The readable end offset at the last report.
    reported_end: i64,
}

/// A topic that is to have a table.
struct WatchedTopic {
    entry: Arc<TopicEntry>,
    interval_ms: i64,
}

#[derive(Default)]
pub struct PartitionWatch {
    /// The image that the replicas had applied at the last poll.
    shown: Arc<Image>,
    /// The newest image at the last poll.
    newest: Arc<Image>,
    topics: BTreeMap<TopicId, WatchedTopic>,
    partitions: Vec<WatchedPartition>,
    /// Topics whose table has no version yet.
    missing: BTreeSet<TopicId>,
    /// How many of them have come at the last poll.
    newly_missing: usize,
    /// The smallest `lake.commit.interval.ms` of all topics.
    interval_ms: Option<i64>,
}

fn readable_end(replica: &Replica) -> i64 {
    let ends = replica.ends();
    ends.high_watermark.min(ends.last_stable)
}

/// The topics that were created, deleted or changed between two images.
fn changed_topics(old: &Image, new: &Image) -> BTreeSet<TopicId> {
    let mut changed = BTreeSet::new();
    for (id, topic) in new.topics.unshared(&old.topics).chain(old.topics.unshared(&new.topics)) {
        let is_same_in = |image: &Image| image.topics.get(id).is_some_and(|other| Arc::ptr_eq(other, topic));
        if !is_same_in(old) || !is_same_in(new) {
            changed.insert(*id);
        }
    }
    changed
}

/// The topics whose configs differ between two images.
fn reconfigured_topics(old: &Image, new: &Image) -> Vec<TopicId> {
    let candidates = new.configs.unshared(&old.configs).chain(old.configs.unshared(&new.configs));
    candidates
        .filter(|(resource, _)| new.configs.get(resource) != old.configs.get(resource))
        .filter_map(|(resource, _)| new.names.get(resource.topic()?).copied())
        .collect()
}

impl PartitionWatch {
    /// Applies the changes since the last call; `newest` is the newest image. Returns true if topics came, went or
    /// changed, but not for a change of only their configs or tables.
    pub fn follow(&mut self, newest: &Arc<Image>, topics: &Topics) -> bool {
        self.missing.retain(|id| newest.lake.get(id).is_none_or(|table| table.metadata.is_empty()));
        self.newly_missing = 0;

        // Not the newest image, because its topics and configs may not have reached the replicas yet.
        let shown = topics.shown();
        let Some(image) = &shown else { return false };

        let old = std::mem::replace(&mut self.shown, image.clone());
        let mut changed = changed_topics(&old, image);
        let topics_moved = !changed.is_empty();
        changed.extend(reconfigured_topics(&old, image));

        let before = std::mem::replace(&mut self.newest, newest.clone());
        for (id, table) in newest.lake.unshared(&before.lake) {
            let is_begun_again = table.generation > 0
                && before.lake.get(id).is_none_or(|old| old.generation != table.generation);
            if is_begun_again {
                changed.insert(*id);
            }
        }

        if !changed.is_empty() {
            let missing_before = self.missing.len();
            self.renew(newest, topics, &changed);
            self.newly_missing = self.missing.len().saturating_sub(missing_before);
        }
        topics_moved
    }

    /// Watches the changed topics anew, so that each of their partitions is reported again.
    fn renew(&mut self, newest: &Image, topics: &Topics, changed: &BTreeSet<TopicId>) {
        self.partitions.retain(|watched| !changed.contains(&watched.topic));
        for id in changed {
            self.topics.remove(id);
            self.missing.remove(id);
            // `wants`: the topic is to have a table.
            let Some(entry) = topics.by_id(*id).filter(|topic| wants(topic)) else { continue };

            let unreported = |replica: &Arc<Replica>| WatchedPartition {
                topic: *id,
                replica: replica.clone(),
                reported_end: i64::MIN,
            };
            self.partitions.extend(entry.locals().map(unreported));
            // A closed topic is a deleted one. If it never had a record, it gets no table.
            if !entry.is_closed && newest.lake.get(id).is_none_or(|table| table.metadata.is_empty()) {
                self.missing.insert(*id);
            }

            let interval_ms = entry.config.load().lake_commit_interval_ms;
            self.topics.insert(*id, WatchedTopic { entry, interval_ms });
        }

        self.interval_ms = self.topics.values().map(|topic| topic.interval_ms).min();
    }

    pub fn interval_ms(&self) -> Option<i64> {
        self.interval_ms
    }

    /// A topic that is to have a table.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicEntry>> {
        self.topics.get(&id).map(|topic| &topic.entry)
    }

    /// The topics whose table is still to be created.
    pub fn missing(&self) -> impl Iterator<Item = &Arc<TopicEntry>> {
        self.missing.iter().filter_map(|id| self.topic(*id))
    }

    pub fn newly_missing(&self) -> usize {
        self.newly_missing
    }

    /// The partitions whose readable end has changed since their last report.
    pub fn news(&mut self) -> Vec<Arc<Replica>> {
        let mut advanced = Vec::new();
        for watched in &mut self.partitions {
            let end = readable_end(&watched.replica);
            if end != watched.reported_end {
                watched.reported_end = end;
                advanced.push(watched.replica.clone());
            }
        }
        advanced
    }
}
