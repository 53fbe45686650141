//! Moves leaderships away from one of two live brokers that cannot reach each other.
//!
//! Otherwise each would have partitions and coordinators that the other needs. The broker that is set aside leads nothing that a
//! third can lead. It is not fenced, so it keeps the partitions that only it has, and follows the leaders that it reaches.
//!
//! Invariants:
//! - A link is judged only while the controller hears both ends, so a dying broker costs no other broker its leaderships.
//! - The same broker stays aside as long as the fault lasts.
//!
//! Called by the controller.

use super::REPEAT_MS;
use metadata::{Command, Image, IsrChange, Partition};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// A link is broken once it was reported for so long. A broker that was frozen reports all of its links for a moment.
const BROKEN_MS: i64 = 1_500;
/// For this long after a link broke, followers are removed from the ISRs of the leaders at its other end. A follower that rejoins
/// later stays, because it can evidently replicate.
const DROPPING_MS: i64 = 2_000;
/// Partitions in one command.
const CHANGES_MAX: usize = 500;

/// Two brokers, the lower id first.
type Link = (BrokerId, BrokerId);

fn link(a: BrokerId, b: BrokerId) -> Link {
    (a.min(b), a.max(b))
}

#[derive(Default)]
pub(super) struct Links {
    since_ms: BTreeMap<Link, i64>,
    aside: BTreeSet<BrokerId>,
    asked_ms: Option<i64>,
}

impl Links {
    /// The brokers that are to lead nothing.
    pub(super) fn aside(&self) -> &BTreeSet<BrokerId> {
        &self.aside
    }

    /// `reported` has the links that one end reports as failing, while the controller `me` hears both ends.
    pub(super) fn tick(
        &mut self,
        now_ms: i64,
        me: BrokerId,
        image: &Image,
        reported: impl Iterator<Item = Link>,
    ) -> Vec<Command> {
        let since = |l: Link| (l, self.since_ms.get(&l).copied().unwrap_or(now_ms));
        self.since_ms = reported.filter(|(a, b)| a != b).map(|(a, b)| since(link(a, b))).collect();
        let broken = self.since_ms.iter().filter(|(_, ms)| now_ms - **ms >= BROKEN_MS);
        let broken: BTreeMap<Link, i64> = broken.map(|(l, ms)| (*l, now_ms - ms - BROKEN_MS)).collect();
        self.choose(me, image, broken.keys().copied().collect());
        if self.aside.is_empty()
            || wrong::is(Rule::BrokenLinkIgnored)
            || self.asked_ms.is_some_and(|ms| now_ms - ms < REPEAT_MS)
        {
            return Vec::new();
        }
        self.asked_ms = Some(now_ms);
        self.commands(image, &broken)
    }

    /// Sets aside as few brokers as it takes to cover one end of each link.
    fn choose(&mut self, me: BrokerId, image: &Image, mut left: Vec<Link>) {
        let before = std::mem::take(&mut self.aside);
        loop {
            let links = |id: BrokerId| left.iter().filter(|(a, b)| *a == id || *b == id).count();
            let blame = |id: &BrokerId| {
                (links(*id), before.contains(id), *id != me, image.sole_writer != Some(*id), *id)
            };
            let Some(worst) = left.iter().flat_map(|(a, b)| [*a, *b]).max_by_key(blame) else { return };
            left.retain(|(a, b)| *a != worst && *b != worst);
            self.aside.insert(worst);
        }
    }

    /// `broken` says for how long each link has been broken.
    fn commands(&self, image: &Image, broken: &BTreeMap<Link, i64>) -> Vec<Command> {
        let mut by_leader = BTreeMap::<BrokerId, Vec<IsrChange>>::new();
        for topic in image.topics.values() {
            let concerned = topic
                .partitions
                .iter()
                .zip(0..)
                .filter(|(p, _)| p.isr.iter().any(|id| self.aside.contains(id)));
            let mut policy = None;
            for (p, index) in concerned.filter(|(p, _)| image.is_live(p.leader)) {
                let id = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
                let min_isr = policy.get_or_insert_with(|| image.policy(topic)).min_isr_of(p);
                if let Some(change) = self.change(image, (id, p), min_isr, broken) {
                    by_leader.entry(p.leader).or_default().push(change);
                }
            }
        }
        let mut commands = Vec::new();
        for (id, changes) in by_leader {
            let Some(epoch) = image.live_epoch(id) else { continue };
            let alter =
                |changes: &[IsrChange]| Command::AlterPartitions { id, epoch, changes: changes.to_vec() };
            commands.extend(changes.chunks(CHANGES_MAX).map(alter));
        }
        commands
    }

    /// What the partition's leader would propose if it knew what the controller knows.
    fn change(
        &self,
        image: &Image,
        (partition, p): (TopicPartition, &Partition),
        min_isr: usize,
        broken: &BTreeMap<Link, i64>,
    ) -> Option<IsrChange> {
        let may_lead = |id: &BrokerId| p.isr.contains(id) && image.is_live(*id) && !self.aside.contains(id);
        let successor = p.replicas.iter().copied().find(may_lead).filter(|_| self.aside.contains(&p.leader));
        let leader = successor.unwrap_or(p.leader);
        let leaves = |id: &BrokerId| {
            let broken_ms = broken.get(&link(*id, leader)).filter(|_| self.aside.contains(id));
            broken_ms.is_some_and(|ms| successor.is_some() || *ms < DROPPING_MS)
        };
        // Broker epochs are checked only for replicas that join the ISR.
        let isr: Vec<(BrokerId, i64)> = p.isr.iter().filter(|id| !leaves(id)).map(|id| (*id, -1)).collect();
        let shrinks = (min_isr..p.isr.len()).contains(&isr.len());
        let (leader_epoch, partition_epoch) = (p.leader_epoch, p.partition_epoch);
        let isr = if shrinks { isr } else { Vec::new() };
        (shrinks || successor.is_some()).then_some(IsrChange {
            partition,
            leader_epoch,
            partition_epoch,
            isr,
            successor,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::machine::apply;
    use protocol::ids::{TopicId, Uuid};
    use std::ops::Range;

    struct World(Links, Image);

    /// Three brokers, of which 1 is the controller, and a partition for each assignment.
    fn world(assignment: &[&[i32]]) -> World {
        let brokers = [1, 2, 3].map(|id| (BrokerId(id), metadata::Broker::default())).into();
        let mut image = Image { brokers, level: metadata::LEVEL, ..Image::default() };
        let assignment = assignment.iter().map(|ids| ids.iter().copied().map(BrokerId).collect()).collect();
        let (id, configs) = (TopicId(Uuid([1; 16])), Vec::new());
        apply(&mut image, &Command::CreateTopic { name: "t".into(), id, assignment, configs });
        World(Links::default(), image)
    }

    impl World {
        /// Returns each partition's leader and ISR.
        fn run(&mut self, times: Range<i64>, reported: &[(i32, i32)]) -> Vec<(i32, Vec<i32>)> {
            for now_ms in times.step_by(250) {
                let reported = reported.iter().map(|(a, b)| (BrokerId(*a), BrokerId(*b)));
                for command in self.0.tick(now_ms, BrokerId(1), &self.1, reported) {
                    apply(&mut self.1, &command);
                }
            }
            let shown = |p: &Partition| (p.leader.0, p.isr.iter().map(|id| id.0).collect());
            self.1.topic("t").unwrap().partitions.iter().map(shown).collect()
        }
    }

    #[test]
    fn one_end_of_a_broken_link_keeps_only_what_nobody_else_can_lead() {
        let mut w = world(&[&[3, 2, 1], &[3, 1, 2], &[2, 3, 1], &[1, 2, 3], &[3], &[3, 2]]);
        let before = w.run(0..1_500, &[(3, 2)]);
        assert_eq!(
            before.iter().map(|p| p.0).collect::<Vec<_>>(),
            [3, 3, 2, 1, 3, 3],
            "it may be a moment's"
        );
        let after = [
            (2, vec![2, 1]),
            (1, vec![3, 1, 2]),
            (2, vec![2, 1]),
            (1, vec![1, 2, 3]),
            (3, vec![3]),
            (2, vec![2]),
        ];
        assert_eq!(w.run(1_500..1_750, &[(2, 3)]), after);
        let version = w.1.version;
        w.run(1_750..60_000, &[(2, 3), (3, 2)]);
        assert_eq!(w.1.version, version, "then it is quiet");
        w.run(60_000..60_250, &[]);
        assert!(w.0.aside().is_empty());
    }

    #[test]
    fn the_broker_that_all_blame_steps_aside_and_stays_there_while_its_links_come_back() {
        let mut w = world(&[&[1, 2, 3]]);
        assert_eq!(w.run(0..3_000, &[(2, 1), (3, 1)]), [(2, vec![2, 3])]);
        assert_eq!(w.run(3_000..9_000, &[(2, 1)]), [(2, vec![2, 3])]);
    }

    #[test]
    fn no_isr_falls_below_its_minimum_and_who_joins_again_stays() {
        let mut w = world(&[&[2, 3, 1]]);
        let set_isr = |w: &mut World, ids: &[i32]| {
            let (topic, p) = (w.1.topic("t").unwrap().id, w.1.topic("t").unwrap().partitions[0].clone());
            let changes = vec![IsrChange {
                partition: TopicPartition { topic, partition: PartitionIndex(0) },
                leader_epoch: p.leader_epoch,
                partition_epoch: p.partition_epoch,
                isr: ids.iter().map(|id| (BrokerId(*id), 0)).collect(),
                successor: None,
            }];
            apply(&mut w.1, &Command::AlterPartitions { id: p.leader, epoch: 0, changes });
        };
        set_isr(&mut w, &[2, 3]);
        assert_eq!(w.run(0..5_000, &[(2, 3)]), [(2, vec![2, 3])]);
        set_isr(&mut w, &[2, 3, 1]);
        assert_eq!(w.run(5_000..9_000, &[(2, 3)]), [(2, vec![2, 3, 1])]);
    }
}
