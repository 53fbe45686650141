//! The moves of one look at the cluster, and each broker's load as it will be after them.
//!
//! Invariants:
//! - Only a live broker that has reported, and is not being drained, gets a replica or a lead.
//! - No move takes a replica from the lake's sole writer. None but a dead broker's leaves a partition on fewer racks.
//! - A partition that is moving counts where it goes.

use super::loads::{LoadReport, Weight};
use super::{BalanceConfig, Balancer, DiskLimits, EVEN, Look};
use crate::cluster::moves::HasTable;
use metadata::lake::owners;
use metadata::{Duty, Image, Reassignment};
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// A broker takes part in four copies at once, or in a hundred that are too small to matter.
const TURNS: usize = 100;
const LARGE_TURNS: usize = 25;
const SMALL_BYTES: u64 = 1 << 20;
/// The part of a gap that all possible moves together must close, for any to be made.
const WORTHWHILE: f64 = 0.1;
/// So many fitting partitions are looked at for one that also evens out its topic and the leads.
const CHOICES_MAX: usize = 5_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Why {
    Racks,
    DeadBroker,
    FullDisk,
    Traffic,
    Bytes,
    Count,
    /// One of the other moves has become pointless.
    TakenBack,
}

impl Why {
    pub fn name(self) -> &'static str {
        match self {
            Why::Racks => "racks",
            Why::DeadBroker => "dead_broker",
            Why::FullDisk => "full_disk",
            Why::Traffic => "traffic",
            Why::Bytes => "bytes",
            Why::Count => "count",
            Why::TakenBack => "taken_back",
        }
    }
}

#[derive(Clone, Debug)]
pub struct PlannedMove {
    pub change: Reassignment,
    /// The brokers that give and get the replica, or the lead.
    pub from: BrokerId,
    pub to: BrokerId,
    /// What is copied.
    pub bytes: u64,
    pub why: Why,
    /// The reason, with its numbers.
    pub sentence: String,
    /// It gives another target to a move that is under way.
    pub redirects: bool,
    /// It puts the replica into a rack that has more of the others.
    pub costs_rack: bool,
}

#[derive(Clone, Debug, Default)]
pub struct BrokerLoad {
    pub replicas: usize,
    pub bytes: u64,
    /// Bytes a second, of the partitions that prefer it as their leader.
    pub traffic: f64,
    /// 0 if it has not reported.
    pub disk_bytes: u64,
    /// Of its disk, also by other programs.
    pub used_bytes: u64,
    /// The partitions that prefer it as their leader.
    leads: usize,
    /// What moves take from its disk. `used_bytes` lacks it, but it is not free yet.
    leaving_bytes: u64,
    is_open: bool,
    is_ailing: bool,
    rack: Option<String>,
    /// What its copies take of `TURNS`.
    turns: usize,
}

impl BrokerLoad {
    pub fn fullness(&self) -> f64 {
        self.used_bytes as f64 / self.disk_bytes.max(1) as f64
    }

    fn has_room(&self, bytes: u64, fullness: f64) -> bool {
        ((self.used_bytes + self.leaving_bytes + bytes) as f64) < fullness * self.disk_bytes as f64
    }

    fn amount(&self, measure: Measure) -> f64 {
        match measure {
            Measure::Traffic => self.traffic,
            Measure::Bytes => self.bytes as f64,
            Measure::Count => self.replicas as f64,
        }
    }

    /// A larger disk has a larger share of the bytes.
    fn claim(&self, measure: Measure) -> f64 {
        if measure == Measure::Bytes { self.disk_bytes as f64 } else { 1.0 }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Measure {
    Traffic,
    Bytes,
    Count,
}

/// Where a broker stands in one measure.
#[derive(Clone, Copy, Debug)]
struct Standing {
    id: BrokerId,
    share: f64,
    /// Negative below its share.
    excess: f64,
}

impl Standing {
    fn is_off(&self, by: f64) -> bool {
        self.excess.abs() > by * self.share
    }

    fn percent(&self) -> f64 {
        (100.0 * (self.share + self.excess) / self.share.max(f64::MIN_POSITIVE)).round()
    }
}

/// One partition.
struct Slot {
    id: TopicPartition,
    epoch: i32,
    replicas: Vec<BrokerId>,
    weight: Weight,
    /// The broker that must keep its replica.
    pinned: Option<BrokerId>,
    /// It has a leader to copy from, and no move of this look.
    can_move: bool,
    is_moving: bool,
    /// Its replicas that are not in sync.
    lagging: Vec<BrokerId>,
    /// No operator has placed it.
    is_free: bool,
    is_repaired: bool,
    copy_rests: bool,
    lead_rests: bool,
}

impl Slot {
    fn turns(&self) -> usize {
        if self.weight.bytes < SMALL_BYTES { 1 } else { LARGE_TURNS }
    }

    fn amount(&self, measure: Measure) -> f64 {
        match measure {
            Measure::Traffic => self.weight.traffic,
            Measure::Bytes => self.weight.bytes as f64,
            Measure::Count => 1.0,
        }
    }

    /// The replica on `from` need not be in sync, as on a disk that has run full.
    fn may_give(&self, from: BrokerId) -> bool {
        self.can_move
            && !self.is_moving
            && self.lagging.iter().all(|id| *id == from)
            && !self.copy_rests
            && self.pinned != Some(from)
            && self.replicas.contains(&from)
    }
}

pub(super) struct Plan {
    pub brokers: BTreeMap<BrokerId, BrokerLoad>,
    pub limits: DiskLimits,
    bytes_gap_min: f64,
    /// The largest first.
    slots: Vec<Slot>,
    /// How many replicas of a topic each broker has.
    of_topics: BTreeMap<TopicId, BTreeMap<BrokerId, i64>>,
    moves: Vec<PlannedMove>,
    has_moves_under_way: bool,
    /// The lake's sole writer, and the replicas that it must keep.
    writer: Option<BrokerId>,
    kept: BrokerLoad,
}

impl Plan {
    pub fn of(
        balancer: &Balancer,
        image: &Image,
        reports: &BTreeMap<BrokerId, LoadReport>,
        has_table: HasTable<'_>,
        config: &BalanceConfig,
    ) -> Plan {
        let load = |(id, broker): (&BrokerId, &metadata::Broker)| {
            let guessed = reports.values().next().filter(|_| wrong::is(Rule::MissingReportIsEmpty));
            let disk = reports.get(id).or(guessed).map(|report| report.disk).unwrap_or_default();
            let load = BrokerLoad {
                disk_bytes: disk.bytes,
                used_bytes: disk.bytes.saturating_sub(disk.free_bytes),
                is_open: broker.is_live() && broker.duty == Duty::Serving && disk.bytes > 0,
                is_ailing: reports.get(id).is_some_and(|report| report.is_ailing),
                rack: broker.rack.clone(),
                ..BrokerLoad::default()
            };
            (*id, load)
        };
        let brokers = image.brokers.iter().map(load).collect();
        let mut plan = Plan {
            brokers,
            limits: config.disk_limits(),
            bytes_gap_min: config.bytes_gap_min as f64,
            slots: Vec::new(),
            of_topics: BTreeMap::new(),
            moves: Vec::new(),
            has_moves_under_way: balancer.is_busy(),
            writer: owners::pinned(image),
            kept: BrokerLoad::default(),
        };

        for topic in image.topics.values() {
            let pinned = plan.writer.filter(|_| has_table(topic));
            for (partition, index) in topic.partitions.iter().zip(0..) {
                let id = TopicPartition { topic: topic.id, partition: PartitionIndex(index) };
                let is_counted = !wrong::is(Rule::MovesUnderWayUncounted);
                let slot = Slot {
                    id,
                    epoch: partition.partition_epoch,
                    replicas: if is_counted { partition.target() } else { partition.origin() }.to_vec(),
                    weight: balancer.loads.weight(id),
                    pinned,
                    can_move: partition.led_by().is_some() && !topic.is_closed(),
                    is_moving: partition.moving.is_some(),
                    lagging: partition
                        .replicas
                        .iter()
                        .copied()
                        .filter(|id| !partition.isr.contains(id))
                        .collect(),
                    is_free: config.moves_placed || !image.placed.contains_key(&topic.id),
                    is_repaired: balancer.repaired.contains_key(&id),
                    copy_rests: balancer.copied_ms.contains_key(&id),
                    lead_rests: balancer.led_ms.contains_key(&id),
                };
                plan.count(&slot, partition.origin());
                plan.slots.push(slot);
            }
        }
        plan.slots.sort_by_key(|slot| std::cmp::Reverse(slot.weight.bytes));
        plan
    }

    fn change(&mut self, id: BrokerId, change: impl FnOnce(&mut BrokerLoad)) {
        if let Some(load) = self.brokers.get_mut(&id) {
            change(load);
        }
    }

    /// Adds a partition to its brokers' loads. A copy under way counts in full, although a part of it is on the disk already.
    fn count(&mut self, slot: &Slot, origin: &[BrokerId]) {
        let Weight { bytes, traffic, .. } = slot.weight;
        if slot.pinned.is_some() {
            self.kept.replicas += 1;
            self.kept.bytes += bytes;
        }

        let of_topic = self.of_topics.entry(slot.id.topic).or_default();
        slot.replicas.iter().for_each(|id| *of_topic.entry(*id).or_default() += 1);

        for (place, id) in slot.replicas.iter().enumerate() {
            self.change(*id, |load| {
                load.replicas += 1;
                load.leads += usize::from(place == 0);
                load.bytes += bytes;
                load.traffic += if place == 0 { traffic } else { 0.0 };
                if !origin.contains(id) {
                    load.used_bytes += bytes;
                    load.turns += slot.turns();
                }
            });
        }
        for id in origin.iter().filter(|id| !slot.replicas.contains(id)) {
            self.change(*id, |load| {
                load.used_bytes = load.used_bytes.saturating_sub(bytes);
                load.leaving_bytes += bytes;
                load.turns += slot.turns();
            });
        }
    }

    pub fn into_look(self) -> Look {
        let crowded =
            self.open().filter(|(_, load)| load.fullness() >= self.limits.roomy).map(|(id, _)| id).collect();
        Look { moves: self.moves, brokers: self.brokers, crowded, ..Look::default() }
    }

    pub fn is_at_rest(&self) -> bool {
        self.moves.is_empty() && !self.has_moves_under_way
    }

    fn open(&self) -> impl Iterator<Item = (BrokerId, &BrokerLoad)> {
        self.brokers.iter().filter(|(_, load)| load.is_open).map(|(id, load)| (*id, load))
    }

    /// How many of the partition's replicas, apart from the one on `from`, are in the rack of `id`.
    fn in_rack(&self, slot: &Slot, from: BrokerId, id: BrokerId) -> usize {
        let rack = |id: &BrokerId| self.brokers.get(id).and_then(|load| load.rack.as_deref());
        let others = slot.replicas.iter().filter(|other| **other != from);
        others.filter(|other| rack(other).is_some() && rack(other) == rack(&id)).count()
    }

    fn keeps_racks(&self, slot: &Slot, from: BrokerId, to: BrokerId) -> bool {
        self.in_rack(slot, from, to) <= self.in_rack(slot, from, from) || wrong::is(Rule::BalancerGivesUpRack)
    }

    fn may_take(&self, slot: &Slot, to: BrokerId, fullness: f64) -> bool {
        !slot.replicas.contains(&to)
            && self.brokers.get(&to).is_some_and(|load| {
                load.is_open && !load.is_ailing && load.has_room(slot.weight.bytes, fullness)
            })
    }

    fn has_turn(&self, slot: &Slot, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|load| load.turns + slot.turns() <= TURNS)
    }

    /// The best broker to take over the replica on `from`.
    fn heir(&self, slot: &Slot, from: BrokerId, fullness: f64) -> Option<BrokerId> {
        let fill = |load: &BrokerLoad| {
            if slot.weight.bytes < SMALL_BYTES {
                load.replicas as f64
            } else {
                load.bytes as f64 / load.disk_bytes as f64
            }
        };
        let able = self.open().filter(|(id, _)| self.may_take(slot, *id, fullness));
        let ranked =
            able.map(|(id, load)| ((self.in_rack(slot, from, id), !self.has_turn(slot, id)), fill(load), id));
        ranked.min_by(|left, right| left.0.cmp(&right.0).then(left.1.total_cmp(&right.1))).map(|(.., id)| id)
    }

    /// Gives `to` the replica on `from`, or only its lead if it has one already.
    fn shift(&mut self, index: usize, from: BrokerId, to: BrokerId, why: Why, sentence: String) {
        let costs_rack = self.slots.get(index).is_some_and(|slot| !self.keeps_racks(slot, from, to));
        let Some(slot) = self.slots.get_mut(index) else { return };
        let redirects = slot.is_moving;
        let copies = !slot.replicas.contains(&to);
        let elects = slot.replicas.first() == Some(&from);
        for replica in slot.replicas.iter_mut().filter(|replica| [from, to].contains(replica)) {
            *replica = if *replica == from { to } else { from };
        }
        slot.can_move = false;
        slot.is_moving = true;

        let of_topic = self.of_topics.entry(slot.id.topic).or_default();
        *of_topic.entry(from).or_default() -= i64::from(copies);
        *of_topic.entry(to).or_default() += i64::from(copies);

        let bytes = if copies { slot.weight.bytes } else { 0 };
        let traffic = if elects { slot.weight.traffic } else { 0.0 };
        let turns = if copies { slot.turns() } else { 1 };
        let change = Reassignment {
            partition: slot.id,
            partition_epoch: slot.epoch,
            to: slot.replicas.clone(),
            elects,
        };
        self.moves.push(PlannedMove { change, from, to, bytes, why, sentence, redirects, costs_rack });

        self.change(from, |load| {
            load.replicas -= usize::from(copies);
            load.leads -= usize::from(elects);
            load.bytes -= bytes;
            load.used_bytes = load.used_bytes.saturating_sub(bytes);
            load.leaving_bytes += bytes;
            load.traffic -= traffic;
            load.turns += turns;
        });
        self.change(to, |load| {
            load.replicas += usize::from(copies);
            load.leads += usize::from(elects);
            load.bytes += bytes;
            load.used_bytes += bytes;
            load.traffic += traffic;
            load.turns += turns;
        });
    }

    /// Offers each partition to `pick`, which names the brokers that give and get a replica of it.
    fn offer(
        &mut self,
        why: Why,
        pick: impl Fn(&Plan, &Slot) -> Option<(BrokerId, BrokerId)>,
        sentence: impl Fn(&Plan, BrokerId) -> String,
    ) {
        for index in 0..self.slots.len() {
            let Some(slot) = self.slots.get(index).filter(|slot| slot.can_move) else { continue };
            let Some((from, to)) = pick(self, slot) else { continue };

            // A dead broker sends nothing, so only those that get its replicas set the pace.
            if self.has_turn(slot, to) && (why == Why::DeadBroker || self.has_turn(slot, from)) {
                self.shift(index, from, to, why, sentence(self, from));
            }
        }
    }

    fn repair(&self, slot: &Slot, dead: &BTreeSet<BrokerId>) -> Option<(BrokerId, BrokerId)> {
        let from = slot
            .replicas
            .iter()
            .copied()
            .find(|id| slot.can_move && dead.contains(id) && slot.pinned != Some(*id))?;
        let to =
            self.heir(slot, from, self.limits.full).or_else(|| self.heir(slot, from, self.limits.last))?;
        Some((from, to))
    }

    pub fn can_remake(&self, dead: &BTreeSet<BrokerId>) -> bool {
        !dead.is_empty() && self.slots.iter().any(|slot| self.repair(slot, dead).is_some())
    }

    /// The partitions with a replica on a dead broker that no move can replace.
    pub fn count_stranded(&self, dead: &BTreeSet<BrokerId>) -> usize {
        let on_dead = self
            .slots
            .iter()
            .filter(|slot| !slot.is_moving && slot.replicas.iter().any(|id| dead.contains(id)));
        on_dead.filter(|slot| self.repair(slot, dead).is_none()).count()
    }

    /// Makes the replicas of dead brokers again, one for each partition at a time.
    pub fn remake(&mut self, dead: &BTreeSet<BrokerId>) {
        let pick = |plan: &Plan, slot: &Slot| plan.repair(slot, dead);
        if !dead.is_empty() {
            self.offer(Why::DeadBroker, pick, |_, from| {
                format!("broker {} has been away for cluster.rebalance.dead.ms", from.0)
            });
        }
    }

    /// Takes replicas from a full disk, the largest first, to disks that have more room even with them.
    pub fn relieve(&mut self, from: BrokerId) {
        let pick = |plan: &Plan, slot: &Slot| {
            let giver = plan
                .brokers
                .get(&from)
                .filter(|giver| giver.is_open && giver.fullness() > plan.limits.roomy)?;
            let bytes =
                Some(slot.weight.bytes).filter(|bytes| *bytes >= SMALL_BYTES && slot.may_give(from))?;
            let after = giver.used_bytes.saturating_sub(bytes) as f64 / giver.disk_bytes as f64;

            let able = plan.open().filter(|(id, _)| {
                plan.may_take(slot, *id, after.clamp(plan.limits.roomy, plan.limits.full))
                    && plan.keeps_racks(slot, from, *id)
            });
            Some((from, able.min_by(|left, right| left.1.fullness().total_cmp(&right.1.fullness()))?.0))
        };
        let sentence = |plan: &Plan, from: BrokerId| {
            let percent = plan.brokers.get(&from).map_or(0.0, |load| (100.0 * load.fullness()).round());
            format!("the disk of broker {} is {percent} % full", from.0)
        };
        self.offer(Why::FullDisk, pick, sentence);
    }

    fn rack_move(&self, slot: &Slot) -> Option<(BrokerId, BrokerId)> {
        (slot.is_free || slot.is_repaired).then(|| self.better_rack(slot))?
    }

    pub fn count_placed_in_one_rack(&self) -> usize {
        let placed = self.slots.iter().filter(|slot| !slot.is_free && !slot.is_repaired);
        placed.filter(|slot| self.better_rack(slot).is_some()).count()
    }

    fn better_rack(&self, slot: &Slot) -> Option<(BrokerId, BrokerId)> {
        let crowded = slot.replicas.iter().rev().copied().filter(|from| self.in_rack(slot, *from, *from) > 0);
        crowded.filter(|from| slot.may_give(*from)).find_map(|from| {
            let to = self.heir(slot, from, self.limits.full)?;
            (self.in_rack(slot, from, to) < self.in_rack(slot, from, from)).then_some((from, to))
        })
    }

    pub fn has_crowded_rack(&self) -> bool {
        self.open().any(|(_, load)| load.rack.is_some())
            && self.slots.iter().any(|slot| self.rack_move(slot).is_some())
    }

    pub fn spread_racks(&mut self) {
        self.offer(Why::Racks, Plan::rack_move, |_, from| {
            format!("broker {} shares its rack with another replica", from.0)
        });
    }

    fn standings_without(&self, measure: Measure, left_out: Option<BrokerId>) -> Vec<Standing> {
        let among = || self.open().filter(|(id, _)| Some(*id) != left_out);
        let total: f64 = among().map(|(_, load)| load.amount(measure)).sum();
        let claims: f64 = among().map(|(_, load)| load.claim(measure)).sum();

        let mut all = Vec::from_iter(among().map(|(id, load)| {
            let share = total * load.claim(measure) / claims;
            Standing { id, share, excess: load.amount(measure) - share }
        }));
        all.sort_by(|left, right| right.excess.total_cmp(&left.excess));
        all
    }

    /// Of the open brokers, the fullest first. If the lake's sole writer must keep more than its share, the others share the rest.
    fn standings(&self, measure: Measure) -> Vec<Standing> {
        let all = self.standings_without(measure, None);
        let is_stuck = |standing: &&Standing| {
            self.writer == Some(standing.id) && self.kept.amount(measure) > standing.share
        };
        match all.iter().find(is_stuck) {
            Some(writer) => self.standings_without(measure, Some(writer.id)),
            None => all,
        }
    }

    pub fn is_uneven(&self, measure: Measure, by: f64, gap_min: f64) -> bool {
        self.standings(measure).iter().any(|standing| standing.is_off(by) && standing.excess.abs() > gap_min)
    }

    /// Whether a broker has less than half its share of the replicas.
    pub fn has_newcomer(&self) -> bool {
        self.standings(Measure::Count).iter().any(|standing| standing.excess < 0.0 && standing.is_off(0.5))
    }

    /// The partition that `giver` is to hand to `taker`. None overshoots, unless only that narrows the gap.
    fn best_between(
        &self,
        measure: Measure,
        giver: Standing,
        taker: Standing,
        bytes: &[Standing],
    ) -> Option<usize> {
        let of_bytes = |id| bytes.iter().find(|standing| standing.id == id);
        let keeps_bytes_even = |slot: &Slot| {
            let size = slot.weight.bytes as f64;
            // Otherwise small partitions would move back for their bytes.
            let is_near =
                |id| of_bytes(id).is_none_or(|standing| standing.excess.abs() <= self.bytes_gap_min);
            slot.weight.bytes == 0
                || (slot.weight.bytes < SMALL_BYTES && is_near(giver.id) && is_near(taker.id))
                || (of_bytes(giver.id).is_none_or(|giver| giver.excess - size >= -EVEN * giver.share)
                    && of_bytes(taker.id).is_some_and(|taker| taker.excess + size <= EVEN * taker.share))
        };
        let may_move = |slot: &Slot| match measure {
            Measure::Traffic => {
                let is_between =
                    slot.replicas.first() == Some(&giver.id) && slot.replicas.contains(&taker.id);
                is_between && slot.can_move && !slot.is_moving && slot.lagging.is_empty() && !slot.lead_rests
            }
            _ => {
                let is_between = slot.may_give(giver.id)
                    && self.may_take(slot, taker.id, self.limits.roomy)
                    && self.keeps_racks(slot, giver.id, taker.id);
                is_between && (measure == Measure::Bytes || keeps_bytes_even(slot))
            }
        };

        let fitting = giver.excess.min(-taker.excess) + EVEN / 2.0 * giver.share.min(taker.share);
        let narrowing = 0.75 * (giver.excess - taker.excess);
        let amount = |(_, slot): &(usize, &Slot)| slot.amount(measure);
        let able = self.slots.iter().enumerate().filter(|slot| {
            amount(slot) > 0.0 && amount(slot) <= narrowing && slot.1.is_free && may_move(slot.1)
        });
        // If one large partition makes the gap, the small ones stay.
        let gap = giver.excess.min(-taker.excess);
        let mut sums = able.clone().scan(0.0, |sum, slot| {
            *sum += amount(&slot);
            Some(*sum)
        });
        sums.find(|sum| *sum >= WORTHWHILE * gap)?;

        let by_amount =
            |left: &(usize, &Slot), right: &(usize, &Slot)| amount(left).total_cmp(&amount(right));

        let best = match measure {
            Measure::Traffic => able
                .clone()
                .filter(|slot| amount(slot) <= fitting)
                .max_by(by_amount)
                .or_else(|| able.min_by(by_amount)),
            Measure::Bytes => {
                // Much smaller ones would take many moves.
                let fit = able.clone().filter(|slot| amount(slot) <= fitting);
                let least = fit.clone().next().map_or(0.0, |largest| amount(&largest) / 2.0);
                let alike = fit.take_while(|slot| amount(slot) >= least);
                self.most_even(giver.id, taker.id, alike).or_else(|| able.clone().next_back())
            }
            Measure::Count => {
                let bytes_max = able.clone().next_back()?.1.weight.bytes.max(SMALL_BYTES);
                self.most_even(
                    giver.id,
                    taker.id,
                    able.rev().take_while(|(_, slot)| slot.weight.bytes <= bytes_max),
                )
            }
        };
        best.map(|(index, _)| index)
    }

    /// The first of these partitions whose move evens out its topic and the leads, or else one of the two.
    fn most_even<'a>(
        &self,
        giver: BrokerId,
        taker: BrokerId,
        choices: impl Iterator<Item = (usize, &'a Slot)>,
    ) -> Option<(usize, &'a Slot)> {
        let leads = |id| self.brokers.get(&id).map_or(0, |load| load.leads);
        let wants_lead = leads(giver) > leads(taker) + 1;
        let flaws = |slot: &Slot| {
            let held = |id| self.of_topics.get(&slot.id.topic).and_then(|counts| counts.get(&id)).copied();
            let crowds_topic = held(taker) >= held(giver);
            let has_lead = slot.replicas.first() == Some(&giver);
            2 * u8::from(crowds_topic) + u8::from(has_lead != wants_lead)
        };

        let mut best = None;
        let mut fewest = u8::MAX;
        for (index, slot) in choices.take(CHOICES_MAX) {
            let found = flaws(slot);
            if found < fewest {
                best = Some((index, slot));
                fewest = found;
            }
            if fewest == 0 {
                break;
            }
        }
        best
    }

    /// Moves from brokers above their share to those below it, while one of the two is further off than `EVEN`.
    pub fn even_out(&mut self, measure: Measure) {
        let (why, what) = match measure {
            Measure::Traffic => (Why::Traffic, "the leaders' traffic"),
            Measure::Bytes => (Why::Bytes, "the bytes"),
            Measure::Count => (Why::Count, "the replicas"),
        };

        // Pairs of brokers between which nothing more can move in this look.
        let mut spent = BTreeSet::new();
        loop {
            let standings = self.standings(measure);
            let takers = standings.iter().rev().filter(|taker| taker.excess < 0.0);
            let mut pairs = takers.flat_map(|taker| {
                standings.iter().filter(|giver| giver.excess > 0.0).map(move |giver| (*giver, *taker))
            });
            let is_due = |(giver, taker): &(Standing, Standing)| {
                (giver.is_off(EVEN) || taker.is_off(EVEN)) && !spent.contains(&(giver.id, taker.id))
            };
            let Some((giver, taker)) = pairs.find(is_due) else { return };

            let has_turns = |index: &usize| match self.slots.get(*index) {
                Some(_) if measure == Measure::Traffic => self.moves.len() < TURNS,
                slot => {
                    slot.is_some_and(|slot| self.has_turn(slot, giver.id) && self.has_turn(slot, taker.id))
                }
            };
            match self.best_between(measure, giver, taker, &self.standings(Measure::Bytes)).filter(has_turns)
            {
                Some(index) => {
                    let sentence = format!(
                        "broker {} has {} % of its share of {what}, and broker {} has {} %",
                        giver.id.0,
                        giver.percent(),
                        taker.id.0,
                        taker.percent()
                    );
                    self.shift(index, giver.id, taker.id, why, sentence);
                }
                None => drop(spent.insert((giver.id, taker.id))),
            }
        }
    }
}
