//! Tells the lake write task which partitions have new records, at almost no cost for idle ones.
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
use metadata::{Image, LakeTable};
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

struct Watched {
    topic: TopicId,
    replica: Arc<Replica>,
    /// The readable end offset at the last report.
    told: i64,
}

/// A topic that is to have a table.
struct Wanted {
    entry: Arc<TopicEntry>,
    interval_ms: i64,
}

#[derive(Default)]
pub struct Watch {
    shown: Arc<Image>,
    /// The newest image at the last poll.
    newest: Arc<Image>,
    topics: BTreeMap<TopicId, Wanted>,
    partitions: Vec<Watched>,
    /// Topics whose table has no version yet.
    missing: BTreeSet<TopicId>,
    /// The smallest `lake.commit.interval.ms` of all topics.
    interval_ms: Option<i64>,
}

fn readable_end(p: &Replica) -> i64 {
    let ends = p.ends();
    ends.high_watermark.min(ends.last_stable)
}

impl Watch {
    /// Applies the changes since the last call; returns true if topics came, went or changed. `now` is the newest image.
    pub fn follow(&mut self, now: &Arc<Image>, topics: &Topics) -> bool {
        self.missing.retain(|id| now.lake.get(id).is_none_or(|t| t.metadata.is_empty()));
        // Not the newest image, because its topics and configs may not have reached the replicas yet.
        let shown = topics.shown();
        let Some(image) = &shown else { return false };
        let old = std::mem::replace(&mut self.shown, image.clone());
        let both = image.topics.unshared(&old.topics).chain(old.topics.unshared(&image.topics));
        let moved = both.filter(|(id, t)| {
            let is_same = |i: &Image| i.topics.get(id).is_some_and(|o| Arc::ptr_eq(o, t));
            !is_same(&old) || !is_same(image)
        });
        let mut changed: BTreeSet<TopicId> = moved.map(|(id, _)| *id).collect();
        let topics_moved = !changed.is_empty();
        let both = image.configs.unshared(&old.configs).chain(old.configs.unshared(&image.configs));
        let names =
            both.filter(|(r, _)| image.configs.get(r) != old.configs.get(r)).filter_map(|(r, _)| r.topic());
        changed.extend(names.filter_map(|name| image.names.get(name)));
        let before = std::mem::replace(&mut self.newest, now.clone());
        let is_begun_again = |(id, t): &(&TopicId, &Arc<LakeTable>)| {
            t.generation > 0 && before.lake.get(id).is_none_or(|old| old.generation != t.generation)
        };
        changed.extend(now.lake.unshared(&before.lake).filter(is_begun_again).map(|(id, _)| *id));
        if !changed.is_empty() {
            self.renew(now, topics, &changed);
        }
        topics_moved
    }

    fn renew(&mut self, now: &Image, topics: &Topics, changed: &BTreeSet<TopicId>) {
        self.partitions.retain(|w| !changed.contains(&w.topic));
        for id in changed {
            self.topics.remove(id);
            self.missing.remove(id);
            let Some(entry) = topics.by_id(*id).filter(|t| wants(t)) else { continue };
            let one = |p: &Arc<Replica>| Watched { topic: *id, replica: p.clone(), told: i64::MIN };
            self.partitions.extend(entry.locals().map(one));
            // A topic that is deleted before it had any record gets no table.
            if !entry.is_closed && now.lake.get(id).is_none_or(|t| t.metadata.is_empty()) {
                self.missing.insert(*id);
            }
            let interval_ms = entry.config.load().lake_commit_interval_ms;
            self.topics.insert(*id, Wanted { entry, interval_ms });
        }
        self.interval_ms = self.topics.values().map(|t| t.interval_ms).min();
    }

    pub fn interval_ms(&self) -> Option<i64> {
        self.interval_ms
    }

    /// A topic that is to have a table.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<TopicEntry>> {
        self.topics.get(&id).map(|t| &t.entry)
    }

    pub fn missing(&self) -> impl Iterator<Item = &Arc<TopicEntry>> {
        self.missing.iter().filter_map(|id| self.topic(*id))
    }

    /// The partitions whose readable end has changed since their last report.
    pub fn news(&mut self) -> Vec<Arc<Replica>> {
        let mut out = Vec::new();
        for w in &mut self.partitions {
            let end = readable_end(&w.replica);
            if end != w.told {
                w.told = end;
                out.push(w.replica.clone());
            }
        }
        out
    }
}
