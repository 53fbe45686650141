//! What a seed stands for: the brokers, topics, times and faults of one run, all drawn from it.
//!
//! Each seed leaves some topics and faults out, so that the others meet more often. Network and disks are slow, so that
//! few records are enough to have some under way at every fault.

use super::faults::Fault;
use lipno_sim::rng::Rng;
use lipno_sim::timeline::{MILLI, SECOND};
use replica::config::{PartitionConfig, Throttles};
use replica::replicas::Settings;
use replica::throttles::Rates;
use rules::cluster::moves::throttle::Throttled;
use rules::coordinator::route::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use std::sync::Arc;
use storage::LogConfig;
use storage::machine::clean::CleanConfig;

pub const MIN_ISR: &str = "min.insync.replicas";
/// The topic that groups commit offsets of. It has two replicas, so some coordinators have none.
pub const PAIRS: &str = "pairs";
/// The topic with three replicas that every run has. Its records expire after an hour, which no run reaches.
pub const ORDERS: &str = "orders";
/// The topic that is deleted and made again.
pub const BRIEF: &str = "brief";

#[derive(Clone, Copy, Debug, Default)]
pub struct Topic {
    pub name: &'static str,
    pub partitions: usize,
    pub replicas: usize,
    pub min_isr: usize,
    pub is_cached: bool,
    pub is_compacted: bool,
    pub has_retention: bool,
    pub has_table: bool,
    /// Its old records leave the disks.
    pub is_cold: bool,
    pub has_transactions: bool,
    pub allows_unclean: bool,
    /// A disk may be wiped that has its last copy.
    pub is_expendable: bool,
    /// It is made with one replica, and grows.
    pub begins_alone: bool,
}

impl Topic {
    /// It sets no min ISR, so that the default for its number of replicas counts.
    pub fn has_usual_min_isr(&self) -> bool {
        (self.replicas, self.min_isr) == (3, 2)
    }
}

/// Times are virtual microseconds, chances are of 1,000.
#[derive(Clone, Debug)]
pub struct Options {
    pub seed: u64,
    pub brokers: usize,
    pub topics: Vec<Topic>,
    pub faults: Vec<Fault>,
    pub fault_every_us: u64,
    /// The longest that a fault lasts.
    pub fault_us: u64,
    /// A fault follows an election, a proposal for an ISR or a transaction's decision.
    pub aimed: u32,
    pub latency_us: u64,
    /// A message is late by seconds.
    pub late: u32,
    pub lost: u32,
    /// A command or an image is late, a command comes twice, its answer is lost: each with this chance.
    pub unsure: u32,
    pub sync_us: u64,
    pub load_us: u64,
    pub segment_bytes: u64,
    pub journal_bytes: u64,
    pub checkpoint_us: u64,
    pub balance_ms: i64,
    pub replication: Settings,
    /// `None`: no replica moves.
    pub move_every_us: Option<u64>,
    pub rates: Rates,
    /// Some of what leaders send is not in memory.
    pub has_cold_logs: bool,
    /// The machine that joins when the others have their topics.
    pub late_broker: Option<usize>,
    /// The min ISR of `ORDERS` goes down and up.
    pub changes_configs: bool,
    /// The fault that the cluster must outlast in the end.
    pub lasting: Option<Fault>,
}

fn loses_disks(faults: &[Fault]) -> bool {
    faults.iter().any(|f| matches!(f, Fault::Wipe | Fault::LoseLog | Fault::FlipBit))
}

fn of<T: Copy>(r: &mut Rng, values: &[T]) -> T {
    values[r.index(values.len())]
}

/// Where disks are lost, topics that must lose nothing have min ISR 2.
fn topics(r: &mut Rng, loses_disks: bool) -> Vec<Topic> {
    let topic =
        |name, (replicas, min_isr)| Topic { name, partitions: 1, replicas, min_isr, ..Topic::default() };
    let safe: &[(usize, usize)] = match loses_disks {
        true => &[(3, 2), (3, 2), (3, 2), (2, 2)],
        false => &[(3, 2), (3, 2), (3, 2), (3, 1), (2, 1), (1, 1)],
    };
    let mut all = vec![
        Topic { has_transactions: !loses_disks, is_expendable: loses_disks, ..topic("lone", (1, 1)) },
        Topic { is_cached: true, is_expendable: true, ..topic("cached", of(r, &[(1, 1), (2, 1), (3, 2)])) },
        Topic { is_compacted: true, has_transactions: true, ..topic("keys", of(r, safe)) },
        Topic {
            has_retention: true,
            has_table: r.one_in(2),
            has_transactions: r.one_in(2),
            ..topic("trimmed", of(r, safe))
        },
        Topic {
            allows_unclean: true,
            is_expendable: true,
            has_table: !r.one_in(3),
            has_retention: r.one_in(3),
            ..topic("loose", of(r, &[(2, 1), (3, 1), (3, 2)]))
        },
        Topic { is_expendable: true, has_table: r.one_in(2), ..topic(BRIEF, (3, 2)) },
    ];
    r.shuffle(&mut all);
    all.truncate(3);
    all.extend([
        Topic { has_table: r.one_in(2), has_transactions: true, ..topic(ORDERS, (3, 2)) },
        Topic { has_transactions: true, ..topic(PAIRS, (2, if loses_disks { 2 } else { 1 })) },
        Topic { is_compacted: true, partitions: of(r, &[1, 2]), ..topic(OFFSETS_TOPIC, of(r, safe)) },
        Topic { is_compacted: true, partitions: of(r, &[1, 1, 2]), ..topic(TRANSACTIONS_TOPIC, of(r, safe)) },
    ]);
    all
}

impl Options {
    pub fn new(seed: u64) -> Options {
        let r = &mut Rng::new(seed);
        let mut faults = Fault::ALL.to_vec();
        r.shuffle(&mut faults);
        faults.truncate(of(r, &[3, 5, 8, usize::MAX]));
        let (brokers, lasting) =
            (of(r, &[3, 3, 5]), of(r, &[Fault::Cut, Fault::LoseLarge, Fault::ClosePort, Fault::Isolate]));
        let mut options = Options {
            seed,
            late_broker: (brokers == 5 && r.one_in(3)).then_some(3),
            changes_configs: !loses_disks(&faults) && r.one_in(3),
            lasting: r.one_in(4).then_some(lasting),
            has_cold_logs: seed % 5 == 2,
            brokers,
            topics: topics(r, loses_disks(&faults)),
            faults,
            fault_every_us: of(r, &[2, 3, 5]) * SECOND,
            fault_us: of(r, &[1, 5, 9]) * SECOND,
            aimed: of(r, &[0, 100, 300]),
            latency_us: of(r, &[2, 10, 30]) * MILLI,
            late: of(r, &[0, 3, 15]),
            lost: of(r, &[0, 2, 10]),
            unsure: of(r, &[0, 50, 200]),
            sync_us: of(r, &[1, 5, 20]) * MILLI,
            load_us: of(r, &[10, 300, 1_500]) * MILLI,
            segment_bytes: of(r, &[1_000, 2_500, 10_000]),
            journal_bytes: of(r, &[8_000, 50_000, 64 << 20]),
            checkpoint_us: of(r, &[4, 15, 60]) * SECOND,
            balance_ms: of(r, &[1_000, 5_000, 60_000]),
            replication: Settings {
                lag_ms: of(r, &[2_500, 10_000]),
                fetch_wait_ms: 1_000,
                hurried_wait_ms: 300,
                fetch_max_bytes: of(r, &[200, 1_000, 1 << 20]),
                response_max_bytes: of(r, &[600, 1 << 20, 1 << 20]),
                part_min_bytes: 8,
                openers: 1,
                ..Settings::default()
            },
            move_every_us: of(r, &[None, Some(SECOND / 2), Some(SECOND), Some(3 * SECOND)]),
            rates: Rates {
                moves: of(r, &[None, Some(5_000), Some(50_000)]),
                follower: of(r, &[None, None, Some(10_000)]),
                leader: of(r, &[None, None, Some(10_000)]),
                ..Rates::default()
            },
        };
        let grows = options.move_every_us.is_some() && r.one_in(2);
        options.topics.iter_mut().for_each(|t| t.begins_alone = grows && t.replicas == 3 && r.one_in(2));
        options
    }

    /// The same, with cold topics in place of those that are drawn.
    pub fn cold(seed: u64) -> Options {
        let (mut options, r) = (Options::new(seed), &mut Rng::new(!seed));
        let (replicas, min_isr) = of(r, &[(2, 1), (3, 1), (3, 2)]);
        let cold = Topic { partitions: 1, has_table: true, is_cold: true, ..Topic::default() };
        let begins_alone = options.move_every_us.is_some() && r.one_in(3);
        let topics = [
            Topic {
                name: "chilled",
                replicas: 3,
                min_isr: 2,
                has_transactions: r.one_in(2),
                begins_alone,
                ..cold
            },
            Topic { name: "thawed", replicas, min_isr, allows_unclean: true, is_expendable: true, ..cold },
        ];
        options.topics.splice(..3, topics);
        options
    }

    pub fn has_cold_topics(&self) -> bool {
        self.topics.iter().any(|t| t.is_cold)
    }

    pub fn loses_disks(&self) -> bool {
        loses_disks(&self.faults)
    }

    /// Also by the name that it has while it is closed.
    pub fn topic(&self, name: &str) -> Topic {
        *self.topics.iter().find(|t| name.split(' ').next() == Some(t.name)).expect("a topic of this run")
    }

    pub fn config_of(&self, topic: &metadata::Topic) -> PartitionConfig {
        let (t, segment_bytes) = (self.topic(&topic.name), self.segment_bytes);
        let throttled = Throttled::parse(if t.has_transactions { "*" } else { "" });
        let clean = CleanConfig {
            min_dirty_permille: 300,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            delete_retention_ms: 2_000,
        };
        PartitionConfig {
            log: LogConfig { segment_bytes, index_interval_bytes: 400, ..LogConfig::default() },
            retention_ms: if t.name == ORDERS { 3_600_000 } else { -1 },
            retention_bytes: if t.has_retention { 500 } else { -1 },
            local_retention_ms: -1,
            local_retention_bytes: if t.is_cold { 300 } else { -1 },
            clean: t.is_compacted.then_some(clean),
            flush_messages: 20,
            flush_ms: i64::MAX,
            write_caching: t.is_cached,
            throttled: Arc::new(Throttles { leaders: throttled.clone(), followers: throttled }),
        }
    }
}
