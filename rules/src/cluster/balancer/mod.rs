//! Balances a cluster by itself: by racks, dead brokers, full disks, the leaders' traffic, bytes and counts, in this order.
//!
//! Invariants:
//! - A move narrows the gap that it is made for, and does not fill its target's disk, counting the moves under way.
//! - Evening out begins further from the mean than it ends, and a partition then rests, so nothing moves to and fro.
//! - Nothing is evened out while a broker has not reported, while moves of others run, or before dead brokers' replicas
//!   are made again.
//!
//! Loads are only in the controller's memory, so a new controller begins to watch anew. How a move runs is in `metadata::machine`.

mod loads;
mod own_moves;
mod plan;

pub use loads::{DiskSpace, LoadReport, PartitionLoad, TopicLoad};
pub use plan::{BrokerLoad, PlannedMove, Why};

use super::moves::HasTable;
use loads::Loads;
use metadata::{Duty, Image};
use own_moves::{OwnMoves, is_copying};
use plan::{Measure, Plan};
use protocol::ids::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// A broker that is so far off its share is evened out, until all are as near as `EVEN`.
const UNEVEN: f64 = 0.2;
const EVEN: f64 = 0.1;
/// Smaller gaps are not worth a move.
const TRAFFIC_GAP_MIN: f64 = (1 << 20) as f64;
const COUNT_GAP_MIN: f64 = 10.0;
/// A partition that has moved rests for so many times the patience: six hours by default.
const REST_FACTOR: i64 = 36;
/// An hour by default: the pause after a cancelled move, and the age at which a move is told of as slow.
const WHILE_FACTOR: i64 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Off,
    /// Only leadership moves, which copies nothing.
    Leaders,
    All,
}

impl Mode {
    pub fn name(self) -> &'static str {
        match self {
            Mode::Off => "off",
            Mode::Leaders => "leaders",
            Mode::All => "all",
        }
    }
}

/// `cluster.rebalance*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BalanceConfig {
    /// `None` leaves it to `Image::balances`.
    pub mode: Option<Mode>,
    /// How long a gap must last. Traffic is the mean of half this time, and a new broker waits half of it.
    pub patience_ms: i64,
    pub dead_ms: i64,
    pub bytes_gap_min: u64,
    pub full_percent: u8,
    /// Whether topics move that an operator has placed.
    pub moves_placed: bool,
}

/// How full a disk may be, as parts of 1.
#[derive(Clone, Copy, Debug)]
struct DiskLimits {
    /// A full disk is relieved down to this, and evening out fills none beyond it.
    roomy: f64,
    full: f64,
    /// For the replicas of a dead broker, because a missing copy is the greater danger.
    last: f64,
}

impl BalanceConfig {
    fn disk_limits(&self) -> DiskLimits {
        let full = f64::from(self.full_percent) / 100.0;
        DiskLimits { roomy: full - 0.1, full, last: full.midpoint(1.0) }
    }

    pub fn mode(&self, image: &Image) -> Mode {
        self.mode.unwrap_or(if image.balances { Mode::All } else { Mode::Off })
    }
}

/// Whether a gap is being closed.
#[derive(Clone, Copy, Debug, Default)]
struct Goal {
    open_since_ms: Option<i64>,
    is_pursued: bool,
}

impl Goal {
    /// True if it is to be pursued now.
    fn watch(&mut self, now_ms: i64, is_open: bool, patience_ms: i64) -> bool {
        self.open_since_ms = is_open.then(|| self.open_since_ms.unwrap_or(now_ms));
        self.is_pursued |= self.open_since_ms.is_some_and(|since_ms| now_ms - since_ms >= patience_ms);
        self.is_pursued
    }

    /// It ends when nothing more can be done for it, and nothing is under way that could change that.
    fn settle(&mut self, plan: &Plan) {
        if plan.is_at_rest() {
            *self = Goal::default();
        }
    }
}

/// What one look at the cluster has found.
#[derive(Debug, Default)]
pub struct Look {
    pub moves: Vec<PlannedMove>,
    /// With the moves under way, and these.
    pub brokers: BTreeMap<BrokerId, BrokerLoad>,
    /// Why nothing is evened out now.
    pub resting: Option<String>,
    /// The brokers whose disks are too full to be evened out to.
    pub crowded: Vec<BrokerId>,
    /// What is wrong and will not mend by itself, in sentences.
    pub notes: Vec<String>,
}

#[derive(Debug, Default)]
pub struct Balancer {
    loads: Loads,
    away_since_ms: BTreeMap<BrokerId, i64>,
    /// Brokers whose disks are being relieved.
    full: BTreeSet<BrokerId>,
    racks: Goal,
    traffic: Goal,
    newcomer: Goal,
    bytes: Goal,
    counts: Goal,
    /// When replicas, or only the lead, of a partition were last moved.
    copied_ms: BTreeMap<TopicPartition, i64>,
    led_ms: BTreeMap<TopicPartition, i64>,
    under_way: OwnMoves,
    /// When somebody last cancelled one of those.
    cancelled_ms: Option<i64>,
    /// Where repairs have put partitions at the cost of a rack. As long as they are there, that is no longer an operator's placement.
    repaired: BTreeMap<TopicPartition, Vec<BrokerId>>,
}

impl Balancer {
    /// Whether it has moves under way, so that the next look is worth taking soon.
    pub fn is_busy(&self) -> bool {
        self.under_way.count() > 0
    }

    /// Notes those of the last look's moves that the cluster has begun. It ignores one whose partition has changed meanwhile.
    pub fn begun(&mut self, now_ms: i64, image: &Image, moves: &mut Vec<PlannedMove>) {
        moves.retain(|one| {
            image.partition(one.change.partition).is_some_and(|now| now.target() == one.change.to)
        });
        for one in moves {
            let id = one.change.partition;
            match one.why {
                // A repair lets no partition rest, so that the broker is filled again when it returns.
                Why::DeadBroker if !one.costs_rack && !self.repaired.contains_key(&id) => {}
                Why::DeadBroker => _ = self.repaired.insert(id, one.change.to.clone()),
                Why::TakenBack => _ = self.copied_ms.remove(&id),
                Why::Traffic => _ = self.led_ms.insert(id, now_ms),
                _ => _ = self.copied_ms.insert(id, now_ms),
            }
            self.under_way.begun(now_ms, image, one);
        }
    }

    fn forget_old(&mut self, now_ms: i64, image: &Image, config: &BalanceConfig) {
        let rest_ms = if wrong::is(Rule::BalancerHasNoGap) {
            0
        } else {
            config.patience_ms.saturating_mul(REST_FACTOR)
        };
        self.copied_ms.retain(|_, at_ms| now_ms - *at_ms < rest_ms);
        self.led_ms.retain(|_, at_ms| now_ms - *at_ms < rest_ms);
        self.repaired.retain(|id, to| {
            image.partition(*id).is_some_and(|now| now.target() == to || now.origin() == to)
        });

        for id in self.under_way.forget_ended(image) {
            self.copied_ms.remove(&id);
            self.cancelled_ms = Some(now_ms);
        }
        self.cancelled_ms.take_if(|at_ms| now_ms - *at_ms >= config.patience_ms.saturating_mul(WHILE_FACTOR));

        let away =
            image.brokers.iter().filter(|(_, broker)| !broker.is_live() && broker.duty == Duty::Serving);
        self.away_since_ms =
            away.map(|(id, _)| (*id, self.away_since_ms.get(id).copied().unwrap_or(now_ms))).collect();
    }

    fn why_resting(
        &self,
        image: &Image,
        reports: &BTreeMap<BrokerId, LoadReport>,
        dead: &BTreeSet<BrokerId>,
    ) -> Option<String> {
        let is_well = |id| reports.get(&id).is_some_and(|report| !report.is_ailing);
        let mut silent =
            image.serving().filter(|(id, broker)| !(dead.contains(id) || broker.is_live() && is_well(*id)));
        if let Some((id, _)) = silent.next().filter(|_| !wrong::is(Rule::MissingReportIsEmpty)) {
            return Some(format!("broker {} is away or unwell, or has not reported its load", id.0));
        }

        if self.cancelled_ms.is_some() {
            return Some("one of its moves was cancelled a short while ago".into());
        }

        let partitions =
            image.topics.values().filter(|_| image.sums.moving > 0).flat_map(|topic| &topic.partitions);
        (partitions.filter(|partition| is_copying(partition)).count() > self.under_way.count())
            .then(|| "other moves are under way".to_string())
    }

    /// `reports` are of the brokers that have answered just now. Pass the moves to `begun` once they are proposed.
    pub fn look(
        &mut self,
        now_ms: i64,
        image: &Image,
        reports: &BTreeMap<BrokerId, LoadReport>,
        has_table: HasTable<'_>,
        config: &BalanceConfig,
    ) -> Look {
        self.forget_old(now_ms, image, config);
        self.loads.learn(now_ms, image, reports, config.patience_ms / 2);
        let dead = self.away_since_ms.iter().filter(|(_, since_ms)| now_ms - **since_ms >= config.dead_ms);
        let dead = BTreeSet::from_iter(dead.map(|(id, _)| *id));

        let mode = config.mode(image);
        let mut plan = Plan::of(self, image, reports, has_table, config);
        let needs_repair = mode == Mode::All && (self.under_way.has_repair() || plan.can_remake(&dead));
        let resting = match needs_repair {
            true => Some("a dead broker's replicas are made again first".into()),
            false => self.why_resting(image, reports, &dead),
        };

        // The plan counts them as they are now, so other moves wait for the next look.
        let moves = self.under_way.take_back(image, &dead, needs_repair);
        if !moves.is_empty() {
            return Look { moves, resting, ..plan.into_look() };
        }

        if mode == Mode::All {
            plan.remake(&dead);
            self.relieve_disks(&mut plan);
        }

        match resting {
            None if mode != Mode::Off => self.even_out(now_ms, &mut plan, mode, config),
            _ => [&mut self.racks, &mut self.traffic, &mut self.newcomer, &mut self.bytes, &mut self.counts]
                .into_iter()
                .for_each(|goal| goal.open_since_ms = None),
        }
        Look { resting, notes: self.notes(now_ms, &plan, &dead, config), ..plan.into_look() }
    }

    fn notes(
        &self,
        now_ms: i64,
        plan: &Plan,
        dead: &BTreeSet<BrokerId>,
        config: &BalanceConfig,
    ) -> Vec<String> {
        let mut notes = Vec::new();
        let mut note =
            |count: usize, text: &str| notes.extend((count > 0).then(|| format!("{text}: {count}.")));

        note(
            plan.count_stranded(dead),
            "Partitions with a dead broker's replica that cannot be made again, because they have no leader, no other broker \
             can take it, or the lake's sole writer must keep it",
        );
        note(
            plan.count_placed_in_one_rack(),
            "Partitions that stay where you have placed them, although two replicas share a rack and another rack could take one",
        );
        note(self.under_way.count(), "Moves under way, which the loads below count as done");
        note(
            self.under_way.count_begun_before(now_ms - config.patience_ms.saturating_mul(WHILE_FACTOR)),
            "Moves that take long and hold others up, as when a partition grows faster than the throttle lets it be copied",
        );

        if plan.is_at_rest() && plan.is_uneven(Measure::Traffic, UNEVEN, TRAFFIC_GAP_MIN) {
            notes.push("The leaders' traffic is uneven. For that only leads move, and no replicas.".into());
        }
        notes
    }

    fn relieve_disks(&mut self, plan: &mut Plan) {
        let is_pressed = |(id, load): &(&BrokerId, &BrokerLoad)| {
            load.fullness() > if self.full.contains(id) { plan.limits.roomy } else { plan.limits.full }
        };
        self.full = plan.brokers.iter().filter(is_pressed).map(|(id, _)| *id).collect();
        self.full.iter().for_each(|id| plan.relieve(*id));
    }

    fn even_out(&mut self, now_ms: i64, plan: &mut Plan, mode: Mode, config: &BalanceConfig) {
        let patience_ms = config.patience_ms;
        let begins_at = if wrong::is(Rule::BalancerHasNoGap) { EVEN } else { UNEVEN };
        let copies = mode == Mode::All;
        if self.racks.watch(now_ms, copies && plan.has_crowded_rack(), patience_ms) && copies {
            plan.spread_racks();
            self.racks.settle(plan);
        }

        if copies && self.newcomer.watch(now_ms, plan.has_newcomer(), patience_ms / 2) {
            self.newcomer = Goal::default();
            self.bytes.is_pursued = true;
            self.counts.is_pursued = true;
        }

        // Replicas that move take their lead with them, so leaders are evened out only between such moves.
        let is_uneven = plan.is_uneven(Measure::Traffic, begins_at, TRAFFIC_GAP_MIN);
        if self.traffic.watch(now_ms, is_uneven, patience_ms) && plan.is_at_rest() {
            plan.even_out(Measure::Traffic);
            self.traffic.settle(plan);
        }
        if !copies {
            return;
        }

        if self.bytes.watch(
            now_ms,
            plan.is_uneven(Measure::Bytes, begins_at, config.bytes_gap_min as f64),
            patience_ms,
        ) {
            plan.even_out(Measure::Bytes);
            self.bytes.settle(plan);
        }
        if self.counts.watch(now_ms, plan.is_uneven(Measure::Count, begins_at, COUNT_GAP_MIN), patience_ms)
            && !self.bytes.is_pursued
        {
            plan.even_out(Measure::Count);
            self.counts.settle(plan);
        }
    }
}

#[cfg(test)]
mod balancer_test;
