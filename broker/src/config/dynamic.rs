//! Dynamic broker configs: those of Kafka's that exist here, and every topic config's default.
//!
//! Invariants:
//! - A value for this broker wins over one for all brokers, which wins over files, variables and flags.
//! - Nothing is stored that the broker would not start with.
//!
//! The values are in the metadata, so they survive a restart. Code that acts on such a config reads it anew each time.

use super::broker::{BrokerConfig, Reader, known_keys, lay_over, topic_config_of, topic_defaults};
use super::definitions::{Allowed, Definition};
use super::source::{Values, kafka};
use super::{ConfigError, Kind, NetConfig, TopicDefaults};
use crate::log_text::logged;
use arc_swap::{ArcSwap, Guard};
use metadata::PUBLISH_CONFIG;
use replica::throttles::Rates;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The dynamic configs that are no topic config's default.
const OWN: &[&str] = &[
    "cluster.rebalance",
    "cluster.rebalance.assigned.enable",
    "cluster.rebalance.dead.ms",
    "cluster.rebalance.full.percent",
    "cluster.rebalance.min.bytes",
    "cluster.rebalance.patience.ms",
    "log.cleaner.backoff.ms",
    "log.cleaner.dedupe.buffer.size",
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "producer.id.expiration.ms",
    COLD_READ_RATE,
    MOVE_RATE,
    "transaction.partition.verification.enable",
];

const fn kept(name: &'static str, kind: Kind, least: i64) -> Definition {
    let allowed = match kind {
        Kind::Int => Allowed::Range(least, i32::MAX as i64),
        Kind::Long => Allowed::Range(least, i64::MAX),
        _ => Allowed::Hint,
    };
    let doc = "Tuning of Kafka's without a counterpart here: the value is kept and has no effect.";
    Definition { name, kind, default: "", broker_name: name, allowed, doc }
}

/// Configs that Kafka tools tune on a running broker and that have no effect here. They are stored and shown, as the tools
/// expect.
pub static KEPT: &[Definition] = &[
    kept("background.threads", Kind::Int, 1),
    kept("follower.fetch.last.tiered.offset.enable", Kind::Bool, 0),
    kept("group.consumer.assignment.interval.ms", Kind::Int, 0),
    kept("group.coordinator.cached.buffer.max.bytes", Kind::Int, 512 << 10),
    kept("group.share.assignment.interval.ms", Kind::Int, 0),
    kept("group.streams.assignment.interval.ms", Kind::Int, 0),
    kept("log.cleaner.io.buffer.load.factor", Kind::Double, 0),
    kept("log.cleaner.io.buffer.size", Kind::Int, 0),
    kept("log.cleaner.io.max.bytes.per.second", Kind::Double, 0),
    kept("log.cleaner.threads", Kind::Int, 0),
    kept("num.io.threads", Kind::Int, 1),
    kept("num.recovery.threads.per.data.dir", Kind::Int, 1),
    kept("num.replica.fetchers", Kind::Int, 1),
    kept("remote.fetch.max.wait.ms", Kind::Int, 1),
    kept("remote.list.offsets.request.timeout.ms", Kind::Long, 1),
    kept("remote.log.index.file.cache.total.size.bytes", Kind::Long, 1),
    kept("remote.log.manager.copier.thread.pool.size", Kind::Int, 1),
    kept("remote.log.manager.copy.max.bytes.per.second", Kind::Long, 1),
    kept("remote.log.manager.expiration.thread.pool.size", Kind::Int, 1),
    kept("remote.log.manager.follower.thread.pool.size", Kind::Int, 1),
    kept("remote.log.reader.threads", Kind::Int, 1),
    kept("replica.alter.log.dirs.io.max.bytes.per.second", Kind::Long, 0),
    kept("share.coordinator.cached.buffer.max.bytes", Kind::Int, 512 << 10),
];

const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const LEADER_RATE: &str = "leader.replication.throttled.rate";

/// As in Kafka, these exist only on a running broker.
pub static THROTTLES: &[Definition] = &[
    Definition {
        doc: "Bytes a second that this broker copies into the replicas in follower.replication.throttled.replicas while they \
              are not in sync.",
        ..kept(FOLLOWER_RATE, Kind::Long, 0)
    },
    Definition {
        doc: "Bytes a second that this broker sends from the replicas in leader.replication.throttled.replicas to followers \
              that are not in sync.",
        ..kept(LEADER_RATE, Kind::Long, 0)
    },
];

/// The configs that no file sets.
pub fn only_dynamic() -> impl Iterator<Item = &'static Definition> {
    KEPT.iter().chain(THROTTLES)
}

fn kept_definition(key: &str) -> Option<&'static Definition> {
    only_dynamic().find(|d| d.name == key)
}

/// What is set for one broker, or for all: keys with their values.
pub type Layer = BTreeMap<String, String>;

pub fn is_dynamic(key: &str) -> bool {
    OWN.contains(&key) || topic_config_of(key).is_some() || kept_definition(key).is_some()
}

/// Refuses a key that cannot be set while the broker runs, with the reason.
pub fn check_name(key: &str) -> Result<(), String> {
    if is_dynamic(key) {
        return Ok(());
    }
    Err(match kafka::why_not_dynamic(key) {
        Some(why) => format!("{} {why}", logged(key)),
        None => ConfigError::unknown(key, names().chain(kafka::names())).to_string(),
    })
}

/// Every key that can be changed, under all its names.
pub fn names() -> impl Iterator<Item = &'static str> {
    known_keys().filter(|key| is_dynamic(key)).chain(only_dynamic().map(|d| d.name))
}

/// Where a broker's value comes from, the nearest first, as DescribeConfigs numbers it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    ThisBroker = 2,
    AllBrokers = 3,
    Static = 4,
    Default = 5,
}

/// The dynamic configs' current values.
#[derive(Clone, Debug)]
pub struct Dynamic {
    pub topic_defaults: TopicDefaults,
    /// Only the bounds on connections change.
    pub net: NetConfig,
    pub log_cleaner_backoff_ms: u64,
    pub log_cleaner_memory: usize,
    pub producer_id_expiration_ms: i64,
    pub verify_partitions: bool,
    /// The replication throttles of this broker, before any sharing with other brokers.
    pub rates: Rates,
    /// An operator has set the throttle for moves, so it is not shared with other brokers.
    pub is_move_rate_set: bool,
    /// Bytes a second that are read from tables for consumers; `i64::MAX`: no limit.
    pub cold_read_rate: i64,
    pub balance: rules::cluster::balancer::BalanceConfig,
    /// Topic configs whose default was set for this broker, for all, and before the start.
    topic_layers: [TopicDefaults; 3],
}

impl Dynamic {
    /// Every value that there is for a topic config's default, the nearest first.
    pub fn topic_sources(&self, d: &'static Definition) -> impl Iterator<Item = (Source, &str)> {
        let sources = [Source::ThisBroker, Source::AllBrokers, Source::Static].into_iter();
        let set = sources.zip(&self.topic_layers).filter_map(|(s, l)| Some((s, l.0.get(d.name)?.as_str())));
        set.chain([(Source::Default, d.default)])
    }
}

impl From<BrokerConfig> for Dynamic {
    fn from(c: BrokerConfig) -> Dynamic {
        Dynamic {
            topic_layers: [TopicDefaults::default(), TopicDefaults::default(), c.topic_defaults.clone()],
            topic_defaults: c.topic_defaults,
            net: c.net,
            log_cleaner_backoff_ms: c.log_cleaner_backoff_ms,
            log_cleaner_memory: c.log_cleaner_memory,
            producer_id_expiration_ms: c.producer_id_expiration_ms,
            verify_partitions: c.transactions.verify_partitions,
            rates: Rates::default(),
            is_move_rate_set: false,
            cold_read_rate: c.lake.read_rate,
            balance: c.balance,
        }
    }
}

pub(super) const COLD_READ_RATE: &str = "remote.log.manager.fetch.max.bytes.per.second";
const MOVE_RATE: &str = "replica.move.max.bytes.per.second";

/// Topic configs that delete nothing.
const KEEPS_ALL: &[(&str, &str)] =
    &[("cleanup.policy", "delete"), ("retention.ms", "-1"), ("retention.bytes", "-1")];

/// The broker's handle on its dynamic configs.
pub struct Live {
    /// What files, variables and flags say.
    set: Values,
    now: ArcSwap<Dynamic>,
    at_start: Arc<Dynamic>,
}

impl Live {
    pub fn new(config: &BrokerConfig) -> Live {
        let at_start = Arc::new(Dynamic::from(config.clone()));
        Live { set: config.set.clone(), now: ArcSwap::new(at_start.clone()), at_start }
    }

    /// The values that give this topic its defaults. Dynamic configs do not apply to the audit log's topic, because changing them
    /// takes fewer rights than changing that topic.
    pub fn for_topic(&self, name: &str) -> Arc<Dynamic> {
        if name == rules::security::audit::TOPIC { self.at_start.clone() } else { self.now.load_full() }
    }

    pub fn load(&self) -> Guard<Arc<Dynamic>> {
        self.now.load()
    }

    /// The values with these layers; an error if the broker would not start with them.
    pub fn with(&self, of_all: Option<&Layer>, own: Option<&Layer>) -> Result<Dynamic, ConfigError> {
        let mut values = self.set.clone();
        for layer in [of_all, own].into_iter().flatten() {
            layer
                .iter()
                .try_for_each(|(key, value)| kept_definition(key).map_or(Ok(()), |d| d.check(value)))?;
            lay_over(&mut values, layer.clone());
        }
        // Read only the dynamic fields, because listeners that came with Kafka's own keys cannot be parsed again without those.
        let r = Reader::new(&values);
        let of = |layer: Option<&Layer>| layer.map(topic_defaults).transpose().map(Option::unwrap_or_default);
        let rate = |key: &str| {
            [own, of_all].into_iter().flatten().find_map(|layer| layer.get(key)?.trim().parse().ok())
        };
        Ok(Dynamic {
            topic_defaults: topic_defaults(&values)?,
            net: NetConfig::read(&r)?,
            log_cleaner_backoff_ms: r.number("log.cleaner.backoff.ms")?,
            log_cleaner_memory: r.number("log.cleaner.dedupe.buffer.size")?,
            producer_id_expiration_ms: r.number("producer.id.expiration.ms")?,
            verify_partitions: r.flag("transaction.partition.verification.enable")?,
            rates: Rates {
                moves: Some(r.number(MOVE_RATE)?).filter(|rate| *rate > 0),
                moves_shared_with: 0,
                follower: rate(FOLLOWER_RATE),
                leader: rate(LEADER_RATE),
            },
            is_move_rate_set: values.contains_key(MOVE_RATE),
            cold_read_rate: r.number(COLD_READ_RATE)?,
            balance: super::balance::read(&r)?,
            topic_layers: [of(own)?, of(of_all)?, topic_defaults(&self.set)?],
        })
    }

    /// Applies the layers from the metadata. If this version rejects them, the static values apply instead, but with retention
    /// off, because the rejected layers may have kept more.
    pub fn follow(&self, of_all: Option<&Layer>, own: Option<&Layer>) {
        let now = self.with(of_all, own).or_else(|why| {
            tracing::error!(
                "the configs that were set while the broker ran do not count: {why}. Set or delete it with kafka-configs; until \
                 then topics without a retention of their own keep everything"
            );
            let mut now = self.with(None, None)?;
            for (key, value) in KEEPS_ALL {
                now.topic_defaults.0.insert(key, (*value).into());
            }
            // Nor may a table become public because of another config.
            let publish = [own, of_all].into_iter().flatten().find_map(|layer| layer.get(PUBLISH_CONFIG));
            now.topic_defaults.0.extend(publish.map(|value| (PUBLISH_CONFIG, value.clone())));
            Ok::<_, ConfigError>(now)
        });
        if let Ok(now) = now {
            self.now.store(Arc::new(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::topic;

    fn layer(pairs: &[(&str, &str)]) -> Layer {
        pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
    }

    fn live(pairs: &[(&str, &str)]) -> Live {
        Live::new(&BrokerConfig::from_values(layer(pairs)).unwrap())
    }

    #[test]
    fn what_is_nearer_to_the_broker_counts_more() {
        let live = live(&[("log.retention.hours", "1"), ("max.connections", "7")]);
        let retention = || live.load().topic_defaults.0["retention.ms"].clone();
        assert_eq!((retention().as_str(), live.load().net.connections_max), ("3600000", 7));
        let of_all = layer(&[("log.retention.ms", "5"), ("max.connections", "8")]);
        live.follow(Some(&of_all), None);
        assert_eq!((retention().as_str(), live.load().net.connections_max), ("5", 8));
        live.follow(Some(&of_all), Some(&layer(&[("log.retention.minutes", "1")])));
        assert_eq!((retention().as_str(), live.load().net.connections_max), ("60000", 8));
        let d = topic::definition("retention.ms").unwrap();
        let now = live.load();
        let all = [
            (Source::ThisBroker, "60000"),
            (Source::AllBrokers, "5"),
            (Source::Static, "3600000"),
            (Source::Default, "604800000"),
        ];
        assert_eq!(now.topic_sources(d).collect::<Vec<_>>(), all);
        live.follow(None, None);
        assert_eq!((retention().as_str(), live.load().net.connections_max), ("3600000", 7));
    }

    #[test]
    fn they_change_beside_kafkas_own_listeners() {
        let set = layer(&[
            ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
            ("process.roles", "broker,controller"),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
        ]);
        let of_kafka = set.keys().cloned().collect();
        let live = Live::new(&BrokerConfig::read(set, &of_kafka).unwrap());
        live.follow(None, Some(&layer(&[("log.retention.ms", "-1")])));
        assert_eq!(live.load().topic_defaults.0["retention.ms"], "-1");
    }

    #[test]
    fn what_the_broker_would_not_start_with_is_refused() {
        let live = live(&[]);
        for (key, value) in [
            ("max.connections", "0"),
            ("log.retention.ms", "soon"),
            ("num.io.threads", "0"),
            (COLD_READ_RATE, ""),
        ] {
            let wrong = layer(&[(key, value)]);
            let why = live.with(None, Some(&wrong)).unwrap_err().to_string();
            assert!(why.contains(key) && why.contains(value), "{why}");
            live.follow(Some(&wrong), None);
        }
        let of = |key: &str| live.load().topic_defaults.0[key].clone();
        assert_eq!([of("cleanup.policy"), of("retention.ms"), of("retention.bytes")], ["delete", "-1", "-1"]);
    }

    #[test]
    fn a_rate_that_equals_the_default_counts_as_set() {
        let set = [(MOVE_RATE, "33554432")];
        let is_set = |live: Live, of_all| live.with(of_all, None).unwrap().is_move_rate_set;
        let of_all = layer(&set);
        assert_eq!(
            [is_set(live(&[]), None), is_set(live(&set), None), is_set(live(&[]), Some(&of_all))],
            [false, true, true]
        );
    }

    #[test]
    fn kafkas_tuning_is_kept() {
        let live = live(&[]);
        for (key, value) in [("num.io.threads", "16"), ("leader.replication.throttled.rate", "1000000")] {
            assert!(is_dynamic(key) && names().any(|n| n == key), "{key}");
            live.with(None, Some(&layer(&[(key, value)]))).unwrap();
        }
    }

    #[test]
    fn names_are_kafkas_dynamic_ones() {
        for key in ["log.retention.hours", "message.max.bytes", "lake.commit.interval.ms", "max.connections"]
        {
            assert!(is_dynamic(key) && names().any(|n| n == key), "{key}");
        }
        for key in ["node.id", "listeners", "log.dirs", "num.partitions", "nonsense"] {
            assert!(!is_dynamic(key), "{key}");
        }
    }
}
