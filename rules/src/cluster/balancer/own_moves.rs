//! The balancer's moves that are under way, and when it takes one back.
//!
//! Invariant: a move is taken back only while none of its new replicas is in sync, so that no copy that counts is lost.

use super::plan::{PlannedMove, Why};
use metadata::{Image, Partition, Reassignment};
use protocol::ids::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// A move without a leader may wait for ever, and must hold nothing else up.
pub(super) fn is_copying(partition: &Partition) -> bool {
    partition.moving.is_some() && partition.led_by().is_some()
}

#[derive(Debug)]
struct OwnMove {
    target: Vec<BrokerId>,
    /// The broker whose replica it replaces.
    giver: BrokerId,
    why: Why,
    begun_ms: i64,
}

impl OwnMove {
    fn why_pointless(
        &self,
        partition: &Partition,
        dead: &BTreeSet<BrokerId>,
        needs_repair: bool,
    ) -> Option<String> {
        let origin = partition.origin();
        let has_dead = |brokers: &[BrokerId]| brokers.iter().any(|id| dead.contains(id));
        let dead_taker = self.target.iter().find(|id| dead.contains(id) && !origin.contains(id));
        let evens_out = matches!(self.why, Why::Racks | Why::Bytes | Why::Count);
        let repairs = has_dead(origin) && !has_dead(&self.target);

        match dead_taker {
            Some(id) if !has_dead(origin) => Some(format!("broker {}, which was to get it, is dead", id.0)),
            _ if self.why == Why::DeadBroker && partition.isr.contains(&self.giver) && !has_dead(origin) => {
                Some("its broker is back and in sync".into())
            }
            _ if needs_repair && evens_out && !repairs => Some("a dead broker's replicas come first".into()),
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

    pub fn begun(&mut self, now_ms: i64, one: &PlannedMove) {
        let own = OwnMove { target: one.change.to.clone(), giver: one.from, why: one.why, begun_ms: now_ms };
        self.0.insert(one.change.partition, own);
    }

    /// Forgets those that have ended. Returns the partitions whose moves somebody else has cancelled or changed.
    pub fn forget_ended(&mut self, image: &Image) -> Vec<TopicPartition> {
        let mut cancelled = Vec::new();
        self.0.retain(|id, own| {
            let Some(partition) = image.partition(*id) else { return false };
            let is_same = partition.target() == own.target;
            cancelled.extend((!is_same).then_some(*id));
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
            let partition = image.partition(*id)?;
            let origin = partition.origin();
            let taker = *own.target.iter().find(|id| !origin.contains(id))?;
            let giver = *origin.iter().find(|id| !own.target.contains(id))?;
            let is_untouched = partition.isr.iter().all(|id| origin.contains(id));
            let sentence = own.why_pointless(partition, dead, needs_repair).filter(|_| is_untouched)?;

            let change = Reassignment {
                partition: *id,
                partition_epoch: partition.partition_epoch,
                to: origin.to_vec(),
                elects: false,
            };
            Some(PlannedMove { change, from: taker, to: giver, bytes: 0, why: Why::TakenBack, sentence })
        };
        self.0.iter().filter_map(back).collect()
    }
}
