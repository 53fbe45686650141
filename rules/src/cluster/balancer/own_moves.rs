//! The balancer's moves that are under way, and when it takes one back.
//!
//! Invariant: a move is taken back only while none of its new replicas is in sync, so that no copy that counts is lost.

use super::plan::{PlannedMove, Why};
use metadata::{Duty, Image, Partition, Reassignment};
use protocol::ids::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A move without a leader may wait for ever, and must hold nothing else up.
pub(super) fn is_copying(partition: &Partition) -> bool {
    partition.moving.is_some() && partition.led_by().is_some()
}

fn is_serving(image: &Image, id: BrokerId) -> bool {
    image.brokers.get(&id).is_some_and(|broker| broker.duty == Duty::Serving)
}

#[derive(Debug)]
struct OwnMove {
    origin: Vec<BrokerId>,
    target: Vec<BrokerId>,
    giver: BrokerId,
    taker: BrokerId,
    why: Why,
    /// It has changed an earlier move, perhaps an operator's, which going back would undo too.
    redirects: bool,
    begun_ms: i64,
}

impl OwnMove {
    fn may_go_back(&self, image: &Image, partition: &Partition) -> bool {
        let copies = partition.moving.is_some() && !self.origin.contains(&self.taker);
        copies && !self.redirects && !partition.isr.contains(&self.taker) && is_serving(image, self.giver)
    }

    fn why_pointless(
        &self,
        image: &Image,
        partition: &Partition,
        dead: &BTreeSet<BrokerId>,
        needs_repair: bool,
    ) -> Option<String> {
        let has_dead = |brokers: &[BrokerId]| brokers.iter().any(|id| dead.contains(id));
        // A dead broker stays in an ISR that would be too small without it.
        let is_back = image.is_live(self.giver) && partition.isr.contains(&self.giver);
        let repairs = has_dead(&self.origin) && !has_dead(&self.target);

        match self.why {
            _ if dead.contains(&self.taker) && !has_dead(&self.origin) => {
                Some(format!("broker {}, which was to get it, is dead", self.taker.0))
            }
            Why::DeadBroker if is_back && !has_dead(&self.origin) => {
                Some("its broker is back and in sync".into())
            }
            Why::Racks | Why::Bytes | Why::Count if needs_repair && !repairs => {
                Some("a dead broker's replicas come first".into())
            }
            _ => None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct OwnMoves(BTreeMap<TopicPartition, OwnMove>);

impl OwnMoves {
    pub fn count(&self) -> usize {
        self.0.len()
    }

    pub fn count_begun_before(&self, ms: i64) -> usize {
        self.0.values().filter(|own| own.begun_ms < ms).count()
    }

    pub fn has_repair(&self) -> bool {
        self.0.values().any(|own| own.why == Why::DeadBroker)
    }

    pub fn begun(&mut self, now_ms: i64, image: &Image, one: &PlannedMove) {
        let Some(partition) = image.partition(one.change.partition) else { return };
        let own = OwnMove {
            origin: partition.origin().to_vec(),
            target: one.change.to.clone(),
            giver: one.from,
            taker: one.to,
            why: one.why,
            redirects: one.redirects,
            begun_ms: now_ms,
        };
        self.0.insert(one.change.partition, own);
    }

    /// Forgets those that have ended or were changed. Returns the partitions whose moves an operator has cancelled.
    pub fn forget_ended(&mut self, image: &Image) -> Vec<TopicPartition> {
        let mut cancelled = Vec::new();
        self.0.retain(|id, own| {
            let Some(partition) = image.partition(*id) else { return false };
            let is_same = partition.target() == own.target;
            let is_undone = !is_same && partition.target() == own.origin;
            cancelled.extend((is_undone && is_serving(image, own.taker)).then_some(*id));
            is_same && is_copying(partition)
        });
        cancelled
    }

    /// `needs_repair`: replicas of dead brokers wait to be made again.
    pub fn take_back(
        &self,
        image: &Image,
        dead: &BTreeSet<BrokerId>,
        needs_repair: bool,
    ) -> Vec<PlannedMove> {
        let back = |(id, own): (&TopicPartition, &OwnMove)| {
            let partition = image.partition(*id).filter(|partition| own.may_go_back(image, partition))?;
            let sentence = own.why_pointless(image, partition, dead, needs_repair)?;

            let change = Reassignment {
                partition: *id,
                partition_epoch: partition.partition_epoch,
                to: own.origin.clone(),
                elects: false,
            };
            Some(PlannedMove {
                change,
                from: own.taker,
                to: own.giver,
                bytes: 0,
                why: Why::TakenBack,
                sentence,
                redirects: true,
                costs_rack: false,
            })
        };
        self.0.iter().filter_map(back).collect()
    }
}
