//! A topic's configs as typed values: its own, else the broker's defaults, else Kafka's.
//!
//! Names, allowed values and meanings are in `definitions::topic`. Made when the metadata changes, read on every request.

pub use super::definitions::topic::{DEFINITIONS, check, definition};
pub use super::definitions::{Definition, delimiter, words};
use crate::registry::validation::{Strategy, Validated};
use protocol::records::{Codec, Depth};
use replica::config::{PartitionConfig, Throttles};
use rules::cluster::moves::throttle::Throttled;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::LogConfig;
use storage::machine::clean::CleanConfig;
use tiering::arrange::wish::{self, LayoutConfig};
use tiering::columns::{
    self, BadRecords, ConfiguredSchemas, CsvFormat, Format, KeyFormat, RecordSide, ValueFormat,
};
use tiering::iceberg::expire::SnapshotRetention;
use tiering::latest::StateConfig;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LakeMode {
    Off,
    Copy,
}

/// Parsed values of one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    pub log: LogConfig,
    pub max_message_bytes: usize,
    pub timestamp_after_max_ms: i64,
    pub timestamp_before_max_ms: i64,
    /// Records get the broker's time.
    pub log_append_time: bool,
    /// What batches are stored with, and its level; `None` keeps the producer's codec.
    pub compression: Option<(Codec, Option<i32>)>,
    /// -1 without `cleanup.policy=delete`, like `retention_bytes`.
    pub retention_ms: i64,
    pub retention_bytes: i64,
    /// `remote.storage.enable`. What a replica keeps then is in the next two; -1 keeps all.
    pub is_cold: bool,
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    /// `cleanup.policy` has `delete`, so whole old segments may be removed.
    pub deletes: bool,
    /// With `cleanup.policy=compact`.
    pub clean: Option<CleanConfig>,
    pub min_insync_replicas: i32,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub write_caching: bool,
    pub unclean_leader_election: bool,
    pub takes_dead_letters: bool,
    pub throttled: Arc<Throttles>,
    pub depth: Depth,
    pub validated: Validated,
    pub lake_mode: LakeMode,
    pub lake_commit_interval_ms: i64,
    pub lake_commit_bytes: i64,
    pub lake_quiet_bytes: u64,
    /// At least `lake_commit_interval_ms`.
    pub lake_quiet_interval_ms: i64,
    pub lake_format: Arc<Format>,
    pub lake_layout: LayoutConfig,
    pub lake_retention_ms: i64,
    pub lake_drop_on_delete: bool,
    pub lake_snapshots: SnapshotRetention,
    /// Only with `lake.latest`.
    pub lake_latest: Option<StateConfig>,
}

impl TopicConfig {
    /// What the topic's partitions read.
    pub fn of_partitions(&self) -> PartitionConfig {
        PartitionConfig {
            log: self.log,
            retention_ms: self.retention_ms,
            retention_bytes: self.retention_bytes,
            local_retention_ms: self.local_retention_ms,
            local_retention_bytes: self.local_retention_bytes,
            clean: self.clean,
            flush_messages: self.flush_messages,
            flush_ms: self.flush_ms,
            write_caching: self.write_caching,
            throttled: self.throttled.clone(),
        }
    }
}

/// The broker's values for topic configs that a topic does not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicDefaults(pub BTreeMap<&'static str, String>);

impl TopicDefaults {
    /// The value that a topic without its own has, and whether the broker's config set it.
    pub fn value(&self, d: &'static Definition) -> (&str, bool) {
        // A topic is cold only by a config of its own, which `cold::with_default` gives to new ones.
        match self.0.get(d.name).filter(|_| d.name != metadata::COLD_CONFIG) {
            Some(v) => (v, true),
            None => (d.default, false),
        }
    }
}

/// A cold topic's segments roll within `local.retention.ms`, but not more often than this.
const COLD_SEGMENT_MS_MIN: i64 = 60_000;
/// A short compaction lag does not bring the commit interval below this.
const LAG_COMMIT_MS_MIN: i64 = 1_000;

fn value_of<'a>(
    defaults: &'a TopicDefaults,
    own: Option<&'a BTreeMap<String, String>>,
    is_cold: bool,
    name: &str,
) -> &'a str {
    let Some(d) = definition(name) else { return "" };
    if let Some(value) = own.and_then(|o| o.get(name)) {
        return value.trim();
    }
    let value = defaults.value(d).0.trim();
    if is_cold && is_ignored_when_cold(name, value) { d.default } else { value }
}

/// Whether a broker's default does not count for a cold topic, which might refuse it.
pub fn is_ignored_when_cold(name: &str, value: &str) -> bool {
    name == "lake.retention.ms"
        || metadata::lake::cold::conflict(&[(name.into(), value.into())].into()).is_some()
}

/// The effective configs of a topic. Values were checked when they were set.
pub fn effective(defaults: &TopicDefaults, own: Option<&BTreeMap<String, String>>) -> TopicConfig {
    let is_cold = own.is_some_and(metadata::lake::cold::is_cold);
    let text = |name: &str| value_of(defaults, own, is_cold, name);
    let long = |name: &str| text(name).parse::<i64>().unwrap_or_default();
    let flag = |name: &str| text(name).eq_ignore_ascii_case("true");
    let has_policy = |word: &str| words(text("cleanup.policy")).any(|w| w == word);
    let (compacts, deletes) = (has_policy("compact"), has_policy("delete"));
    let clean = clean(text);
    let timestamp_before_max_ms = long("message.timestamp.before.max.ms");
    // Batches are validated record by record if a rule depends on the records' contents.
    let is_walked = text("produce.validate") == "full" || compacts || timestamp_before_max_ms < i64::MAX;
    let retention_ms = if deletes { long("retention.ms") } else { -1 };
    let local_retention_ms = Some(long("local.retention.ms")).filter(|ms| *ms != -2).unwrap_or(retention_ms);
    // The active segment is neither compacted nor released, so it must roll in time for these.
    let roll_ms = match compacts {
        true => clean.max_lag_ms,
        false if is_cold && local_retention_ms >= 0 => local_retention_ms.max(COLD_SEGMENT_MS_MIN),
        false => i64::MAX,
    };
    // Compaction waits for the table, so commits must keep up with `max.compaction.lag.ms`.
    let commit_ms_max = if compacts { clean.max_lag_ms.max(LAG_COMMIT_MS_MIN) } else { i64::MAX };
    let commit_interval_ms = |name: &str| long(name).min(commit_ms_max);
    TopicConfig {
        log: LogConfig {
            segment_bytes: long("segment.bytes").max(1) as u64,
            segment_ms: long("segment.ms").min(roll_ms),
            index_interval_bytes: long("index.interval.bytes") as u32,
        },
        max_message_bytes: long("max.message.bytes") as usize,
        timestamp_after_max_ms: long("message.timestamp.after.max.ms"),
        timestamp_before_max_ms,
        log_append_time: text("message.timestamp.type") == "LogAppendTime",
        compression: compression(text),
        retention_ms,
        is_cold,
        local_retention_ms,
        local_retention_bytes: long("local.retention.bytes").max(-1),
        retention_bytes: if deletes { long("retention.bytes") } else { -1 },
        deletes,
        clean: compacts.then_some(clean),
        min_insync_replicas: long("min.insync.replicas") as i32,
        flush_messages: long("flush.messages"),
        flush_ms: long("flush.ms"),
        // Syncing each record contradicts acknowledging before the sync; Kafka's durable setting wins.
        write_caching: flag("write.caching") && long("flush.messages") > 1,
        takes_dead_letters: flag("errors.deadletterqueue.group.enable"),
        unclean_leader_election: flag("unclean.leader.election.enable"),
        throttled: Arc::new(Throttles {
            leaders: Throttled::parse(text("leader.replication.throttled.replicas")),
            followers: Throttled::parse(text("follower.replication.throttled.replicas")),
        }),
        depth: if is_walked { Depth::Full } else { Depth::Header },
        validated: RecordSide::BOTH.map(|side| strategy(side, text)),
        lake_mode: if text("lake.mode") == "off" { LakeMode::Off } else { LakeMode::Copy },
        lake_commit_interval_ms: commit_interval_ms("lake.commit.interval.ms"),
        lake_quiet_bytes: long("lake.commit.quiet.bytes").max(0) as u64,
        lake_quiet_interval_ms: commit_interval_ms("lake.commit.quiet.interval.ms")
            .max(commit_interval_ms("lake.commit.interval.ms")),
        lake_commit_bytes: long("lake.commit.bytes"),
        lake_format: Arc::new(lake_format(text, compacts)),
        lake_latest: flag("lake.latest").then(|| StateConfig::parse(|name| text(name).into())),
        lake_layout: layout(text),
        lake_retention_ms: long("lake.retention.ms"),
        lake_drop_on_delete: text("lake.on.topic.delete") == "drop",
        lake_snapshots: snapshots(long),
    }
}

fn clean<'a>(text: impl Fn(&str) -> &'a str) -> CleanConfig {
    let long = |name: &str| text(name).parse::<i64>().unwrap_or_default();
    CleanConfig {
        min_dirty_permille: (text("min.cleanable.dirty.ratio").parse::<f64>().unwrap_or(0.5) * 1_000.0)
            as u32,
        min_lag_ms: long("min.compaction.lag.ms"),
        max_lag_ms: long("max.compaction.lag.ms"),
        delete_retention_ms: long("delete.retention.ms"),
    }
}

fn layout<'a>(text: impl Fn(&str) -> &'a str) -> LayoutConfig {
    LayoutConfig {
        partition_by: wish::partition_by(text("lake.partition.by")).unwrap_or_default(),
        sort_by: wish::sort_by(text("lake.sort.by")).unwrap_or_default(),
        partitions_max: text("lake.partition.max").parse().unwrap_or_default(),
        interval_ms: text("lake.arrange.interval.ms").parse().unwrap_or_default(),
    }
}

fn snapshots(long: impl Fn(&str) -> i64) -> SnapshotRetention {
    SnapshotRetention {
        all_ms: long("lake.snapshot.retention.ms"),
        min_snapshots: long("lake.snapshots.min").max(1) as usize,
        hourly_ms: long("lake.snapshot.hourly.days").saturating_mul(86_400_000),
        ..SnapshotRetention::default()
    }
}

fn compression<'a>(text: impl Fn(&str) -> &'a str) -> Option<(Codec, Option<i32>)> {
    let level = |name: &str| text(name).parse().ok();
    match text("compression.type") {
        "uncompressed" => Some((Codec::None, None)),
        "gzip" => Some((Codec::Gzip, level("compression.gzip.level"))),
        "snappy" => Some((Codec::Snappy, None)),
        "lz4" => Some((Codec::Lz4, None)),
        "zstd" => Some((Codec::Zstd, level("compression.zstd.level"))),
        _ => None,
    }
}

fn strategy<'a>(side: RecordSide, text: impl Fn(&str) -> &'a str) -> Option<Strategy> {
    let of = |name: &str| text(&format!("confluent.{}.{name}", side.name()));
    of("schema.validation").eq_ignore_ascii_case("true").then(|| {
        match of("subject.name.strategy").rsplit('.').next() {
            Some("RecordNameStrategy") => Strategy::Record,
            Some("TopicRecordNameStrategy") => Strategy::TopicAndRecord,
            _ => Strategy::Topic,
        }
    })
}

fn lake_format<'a>(text: impl Fn(&str) -> &'a str, is_compacted: bool) -> Format {
    let format = text("lake.format");
    Format {
        raw: format != "typed",
        typed: format != "raw",
        value: match text("lake.value.format") {
            "csv" => ValueFormat::Csv(CsvFormat {
                header: text("lake.csv.header").to_string(),
                delimiter: delimiter(text("lake.csv.delimiter")),
                decimal: text("lake.csv.decimal").chars().next(),
                quote: text("lake.csv.quote").to_string(),
                null: text("lake.csv.null").to_string(),
            }),
            "json" => ValueFormat::Json,
            "registry" => ValueFormat::Registry,
            "connect" => ValueFormat::Connect,
            _ => ValueFormat::Auto,
        },
        bad: match text("lake.bad.records") {
            "dlq" => BadRecords::Dlq,
            "drop" => BadRecords::Drop,
            "suspend" => BadRecords::Suspend,
            _ => BadRecords::Raw,
        },
        dates: text("lake.infer.dates").eq_ignore_ascii_case("true"),
        pinned: columns::parse_explicit(text("lake.columns")).ok(),
        columns_max: text("lake.columns.max").parse().unwrap_or(columns::COLUMNS_USUAL),
        nesting: columns::Nesting::from_name(text("lake.nesting")),
        is_held_back: false,
        takes_rare: false,
        key: match text("lake.key.format") {
            "registry" => KeyFormat::Registry,
            "connect" => KeyFormat::Connect,
            "json" => KeyFormat::Json,
            "string" => KeyFormat::String,
            "long" => KeyFormat::Long,
            "bytes" => KeyFormat::Bytes,
            _ => KeyFormat::Auto,
        },
        is_compacted,
        key_schema: ConfiguredSchemas::from_configs(
            text("lake.key.schema"),
            text("lake.key.schema.earlier"),
            "",
        )
        .unwrap_or_default(),
        value_schema: ConfiguredSchemas::from_configs(
            text("lake.value.schema"),
            text("lake.value.schema.earlier"),
            text("lake.value.message"),
        )
        .unwrap_or_default(),
    }
}
