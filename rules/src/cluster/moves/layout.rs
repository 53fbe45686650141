//! The planned replicas of all partitions, changed step by step until a plan is complete.
//!
//! Invariants:
//! - Only live brokers that are not being drained get a replica.
//! - No step leaves a partition on fewer racks, or takes it from the lake's sole writer.
//! - A partition that is moving is counted with its target replicas.
//!
//! Used by `moves`.

use super::HasTable;
use metadata::lake::owners;
use metadata::machine::candidate;
use metadata::{Duty, Image, Partition, Reassignment, Topic, USUAL_REPLICAS};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use std::collections::BTreeMap;

/// Replicas or preferred leaders of each broker.
#[derive(Default)]
struct Counts(BTreeMap<BrokerId, i64>);

impl Counts {
    fn of<'a>(ids: impl IntoIterator<Item = &'a BrokerId>) -> Counts {
        let mut counts = Counts::default();
        ids.into_iter().for_each(|id| counts.add(*id, 1));
        counts
    }

    fn get(&self, id: BrokerId) -> i64 {
        self.0.get(&id).copied().unwrap_or(0)
    }

    fn add(&mut self, id: BrokerId, n: i64) {
        *self.0.entry(id).or_default() += n;
    }

    fn shift(&mut self, from: BrokerId, to: BrokerId) {
        self.add(from, -1);
        self.add(to, 1);
    }
}

/// One topic.
struct Planned<'a> {
    topic: &'a Topic,
    /// The broker that must have a replica of each partition: the lake's sole writer.
    pinned: Option<BrokerId>,
    partitions: Vec<Vec<BrokerId>>,
}

/// The load of all brokers.
struct Loads<'a> {
    image: &'a Image,
    /// The brokers that can get a replica.
    open: Vec<BrokerId>,
    replicas: Counts,
    leaders: Counts,
}

impl Loads<'_> {
    /// How many of `replicas` share the rack of `id`, without `but`.
    fn in_rack(&self, replicas: &[BrokerId], but: Option<BrokerId>, id: BrokerId) -> usize {
        let rack = |id: &BrokerId| self.image.brokers.get(id).and_then(|b| b.rack.as_deref());
        replicas.iter().filter(|r| Some(**r) != but && rack(r).is_some() && rack(r) == rack(&id)).count()
    }

    /// The best broker for one more replica, or to take over the replica on `but`.
    fn best(&self, replicas: &[BrokerId], but: Option<BrokerId>, in_topic: &Counts) -> Option<BrokerId> {
        let free = self.open.iter().copied().filter(|id| !replicas.contains(id));
        free.min_by_key(|id| (self.in_rack(replicas, but, *id), self.replicas.get(*id), in_topic.get(*id)))
    }

    /// `to` takes the place of `from`.
    fn replace(&mut self, replicas: &mut [BrokerId], in_topic: &mut Counts, from: BrokerId, to: BrokerId) {
        if replicas.first() == Some(&from) {
            self.leaders.shift(from, to);
        }
        replicas.iter_mut().filter(|r| **r == from).for_each(|r| *r = to);
        self.replicas.shift(from, to);
        in_topic.shift(from, to);
    }

    /// Makes the replica that leads the fewest the preferred leader, if that evens the counts out. True if it did.
    fn pass_lead(&mut self, replicas: &mut [BrokerId], is_due: impl Fn(BrokerId, BrokerId) -> bool) -> bool {
        let Some(first) = replicas.first().copied().filter(|id| self.open.contains(id)) else { return false };
        let others = replicas.iter().copied().enumerate().filter(|(_, id)| self.open.contains(id));
        match others.min_by_key(|(_, id)| self.leaders.get(*id)) {
            Some((at, next))
                if self.leaders.get(first) - self.leaders.get(next) >= 2 && is_due(first, next) =>
            {
                replicas.swap(0, at);
                self.leaders.shift(first, next);
                true
            }
            _ => false,
        }
    }
}

pub(super) struct Layout<'a> {
    loads: Loads<'a>,
    /// Sorted by name, so that a plan reads well and the coordinators' topics come early.
    topics: Vec<Planned<'a>>,
}

impl<'a> Layout<'a> {
    pub fn of(image: &'a Image, has_table: HasTable<'_>) -> Layout<'a> {
        let plan = |topic: &'a Topic| Planned {
            topic,
            pinned: owners::pinned(image).filter(|_| has_table(topic)),
            partitions: topic.partitions.iter().map(|p| p.target().to_vec()).collect(),
        };
        let topics: Vec<Planned<'a>> =
            image.names.values().filter_map(|id| image.topics.get(id)).map(|t| plan(t)).collect();
        let all = || topics.iter().flat_map(|t| &t.partitions);
        let loads = Loads {
            image,
            open: image.serving().filter(|(_, b)| b.is_live()).map(|(id, _)| id).collect(),
            replicas: Counts::of(all().flatten()),
            leaders: Counts::of(all().filter_map(|replicas| replicas.first())),
        };
        Layout { loads, topics }
    }

    /// Offers each replica to the best other broker, and moves it if `is_better`. True if any moved.
    fn offer(
        &mut self,
        is_better: impl Fn(&Loads<'_>, &Counts, &[BrokerId], BrokerId, BrokerId) -> bool,
    ) -> bool {
        let mut has_moved = false;
        for t in &mut self.topics {
            let mut in_topic = Counts::of(t.partitions.iter().flatten());
            for replicas in &mut t.partitions {
                // The fullest first, because a broker gets only one replica of a partition.
                let mut givers: Vec<BrokerId> =
                    replicas.iter().copied().filter(|id| Some(*id) != t.pinned).collect();
                givers.sort_by_key(|id| std::cmp::Reverse(self.loads.replicas.get(*id)));
                for from in givers {
                    let best = self.loads.best(replicas, Some(from), &in_topic);
                    if let Some(to) = best.filter(|to| is_better(&self.loads, &in_topic, replicas, from, *to))
                    {
                        self.loads.replace(replicas, &mut in_topic, from, to);
                        has_moved = true;
                    }
                }
            }
        }
        has_moved
    }

    /// Takes the replicas from the brokers that are drained, as far as others can take them, and spreads what they led.
    pub fn drain(&mut self) {
        let brokers = &self.loads.image.brokers;
        let is_drained = |id: &BrokerId| brokers.get(id).is_some_and(|b| b.duty != Duty::Serving);
        if !brokers.keys().any(is_drained) {
            return;
        }
        self.offer(|_, _, _, from, _| is_drained(&from));
        for t in &mut self.topics {
            for (p, replicas) in t.topic.partitions.iter().zip(&mut t.partitions) {
                if p.target().first().is_some_and(is_drained) {
                    self.loads.pass_lead(replicas, |_, _| true);
                }
            }
        }
    }

    /// Adds replicas to the topics that grow, and spreads their preferred leaders.
    pub fn grow(&mut self) {
        for t in self.topics.iter_mut().filter(|t| t.topic.grows) {
            let mut in_topic = Counts::of(t.partitions.iter().flatten());
            for replicas in t.partitions.iter_mut().filter(|r| r.len() < USUAL_REPLICAS) {
                while replicas.len() < USUAL_REPLICAS {
                    let pinned = t.pinned.filter(|id| self.loads.open.contains(id) && !replicas.contains(id));
                    let Some(next) = pinned.or_else(|| self.loads.best(replicas, None, &in_topic)) else {
                        break;
                    };
                    replicas.push(next);
                    self.loads.replicas.add(next, 1);
                    in_topic.add(next, 1);
                }
            }
        }
        self.spread_leaders_of(|t| t.grows);
    }

    /// Gives the lake's sole writer the replicas it lacks, spreads partitions over racks, and evens out the live brokers'
    /// replicas.
    pub fn spread_replicas(&mut self) {
        for t in &mut self.topics {
            let Some(writer) = t.pinned.filter(|id| self.loads.open.contains(id)) else { continue };
            for replicas in t.partitions.iter_mut().filter(|r| !r.contains(&writer)) {
                let fullest =
                    |id: &BrokerId| (self.loads.in_rack(&[writer], None, *id), self.loads.replicas.get(*id));
                if let Some(from) = replicas.iter().copied().max_by_key(fullest) {
                    self.loads.replace(replicas, &mut Counts::default(), from, writer);
                }
            }
        }
        let racks_gained = |l: &Loads<'_>, replicas: &[BrokerId], from, to| {
            l.in_rack(replicas, Some(from), from) as i64 - l.in_rack(replicas, Some(from), to) as i64
        };
        while self.offer(|l, _, replicas, from, to| {
            l.open.contains(&from) && racks_gained(l, replicas, from, to) > 0
        }) {}
        let total: i64 = self.loads.open.iter().map(|id| self.loads.replicas.get(*id)).sum();
        let mean = total.checked_div(self.loads.open.len() as i64).unwrap_or(0);
        // First the moves that also spread a topic and relieve a broker above the mean; the last round takes any move.
        for (topic_gap, least) in [(2, mean), (1, mean), (i64::MIN, mean), (i64::MIN, 0)] {
            while self.offer(|l, in_topic, replicas, from, to| {
                l.open.contains(&from)
                    && l.replicas.get(from) > least.max(l.replicas.get(to) + 1)
                    && in_topic.get(from) - in_topic.get(to) >= topic_gap
                    && racks_gained(l, replicas, from, to) >= 0
            }) {}
        }
    }

    /// Evens out the preferred leaders. It copies no data.
    pub fn spread_leaders(&mut self) {
        self.spread_leaders_of(|_| true);
    }

    fn spread_leaders_of(&mut self, is_meant: impl Fn(&Topic) -> bool) {
        for topic_gap in [2, 1, i64::MIN] {
            let mut has_passed = true;
            while std::mem::take(&mut has_passed) {
                for t in self.topics.iter_mut().filter(|t| is_meant(t.topic)) {
                    let mut in_topic = Counts::of(t.partitions.iter().filter_map(|r| r.first()));
                    for replicas in &mut t.partitions {
                        let before = replicas.first().copied();
                        if self.loads.pass_lead(replicas, |from, to| {
                            in_topic.get(from) - in_topic.get(to) >= topic_gap
                        }) {
                            before
                                .zip(replicas.first())
                                .into_iter()
                                .for_each(|(from, to)| in_topic.shift(from, *to));
                            has_passed = true;
                        }
                    }
                }
            }
        }
    }

    /// The partitions that the plan changes. With `elects` also those whose preferred leader could lead and does not.
    pub fn changes(self, elects: bool) -> Vec<Reassignment> {
        let image = self.loads.image;
        let is_misled = |p: &Partition| elects && p.moving.is_none() && candidate(image, p, false).is_ok();
        let mut out = Vec::new();
        for t in self.topics {
            for ((p, to), index) in t.topic.partitions.iter().zip(t.partitions).zip(0..) {
                if p.target() != to || is_misled(p) {
                    let partition = TopicPartition { topic: t.topic.id, partition: PartitionIndex(index) };
                    out.push(Reassignment { partition, partition_epoch: p.partition_epoch, to, elects });
                }
            }
        }
        out
    }
}
