//! The table of topic configs: name, type, default, allowed values and meaning.
//!
//! Invariants:
//! - Lipno acts on every value that passes its check, except for hints, whose effect no client can observe.
//! - A Kafka config of which Lipno implements only the default accepts only that value, so tools that spell defaults out work.
//!
//! Read by `config::topic`, which makes typed values of them, and by the handlers of the config APIs.

use super::{Allowed, Definition};
use crate::config::{ConfigError, Kind};
use std::sync::LazyLock;
use tiering::columns::COLUMNS_MAX;
use tiering::write::shared::RANGE_BYTES_MAX;

const MAX: i64 = i64::MAX;

/// A topic config whose default is the broker config `broker_name`.
const fn def(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    broker_name: &'static str,
    allowed: Allowed,
    doc: &'static str,
) -> Definition {
    Definition { name, kind, default, broker_name, allowed, doc }
}

/// A config of Lipno's own, which has one name for topics and the broker.
const fn own(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    allowed: Allowed,
    doc: &'static str,
) -> Definition {
    def(name, kind, default, name, allowed, doc)
}

/// A config without effect whose value is kept and shown.
const fn hint(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    broker_name: &'static str,
    doc: &'static str,
) -> Definition {
    def(name, kind, default, broker_name, Allowed::Hint, doc)
}

/// Every topic config.
pub static DEFINITIONS: LazyLock<Vec<Definition>> = LazyLock::new(|| {
    [GENERAL, super::arranging::OF_TOPICS, super::schemas::OF_TOPICS, super::unsupported::OF_TOPICS].concat()
});

static GENERAL: &[Definition] = &[
    def(
        "cleanup.policy",
        Kind::List,
        "delete",
        "log.cleanup.policy",
        Allowed::Policy,
        "delete: remove old segments by age and size. compact: keep the newest record of each key. Both can be combined; \
         with neither, everything is kept.",
    ),
    def(
        "compression.type",
        Kind::String,
        "producer",
        "compression.type",
        Allowed::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]),
        "Codec that batches are stored with. producer keeps the codec of each batch, which saves the broker the work.",
    ),
    def(
        "flush.messages",
        Kind::Long,
        "9223372036854775807",
        "log.flush.interval.messages",
        Allowed::Range(1, MAX),
        "With write.caching=true: sync a log to disk after this many records. 1 turns write.caching off.",
    ),
    def(
        "flush.ms",
        Kind::Long,
        "9223372036854775807",
        "log.flush.interval.ms",
        Allowed::Range(0, MAX),
        "With write.caching=true: longest time in milliseconds that data stays unsynced.",
    ),
    def(
        "index.interval.bytes",
        Kind::Int,
        "4096",
        "log.index.interval.bytes",
        Allowed::Range(0, i32::MAX as i64),
        "Bytes of log between two entries of the offset index.",
    ),
    own(
        "lake.bad.records",
        Kind::String,
        "raw",
        Allowed::OneOf(&["raw", "dlq", "drop", "suspend"]),
        "What happens to a value that cannot be parsed. raw: its row has the bytes and the error, without typed columns. \
         dlq: the row goes to the table <table>_dlq. drop: no row is written. suspend: the partition's table waits.",
    ),
    own(
        "lake.columns",
        Kind::String,
        "",
        Allowed::Columns,
        "Typed columns with their types, as in `id long, user.name string as name, price decimal(12,2), at timestamptz \
         seconds`. Types are boolean, int, long, float, double, decimal(p,s), string, binary, date, timestamp, timestamptz, \
         `list<T>`, `map<string, T>` and `struct<key: T, ..>`. If empty, or with `*` in the list, other columns are inferred \
         from the records.",
    ),
    own(
        "lake.columns.max",
        Kind::Int,
        "256",
        Allowed::Range(0, COLUMNS_MAX as i64),
        "Most columns that are inferred for a table. Keys that at least half of its records have get a column beyond this \
         number, up to four times as many.",
    ),
    own(
        "lake.commit.bytes",
        Kind::Long,
        "134217728",
        Allowed::Range(1024, MAX),
        "Commit a partition's new records to the table once they take this many bytes of log.",
    ),
    own(
        "lake.commit.interval.ms",
        Kind::Long,
        "60000",
        Allowed::Range(100, MAX),
        "Commit new records to the table at least this often.",
    ),
    own(
        "lake.commit.quiet.bytes",
        Kind::Long,
        "262144",
        Allowed::Range(0, RANGE_BYTES_MAX as i64),
        "A partition with fewer new bytes of log is quiet. Quiet partitions share one data file in a commit, and in a cluster \
         one broker commits for them. 0: each partition gets files of its own.",
    ),
    own(
        "lake.commit.quiet.interval.ms",
        Kind::Long,
        "0",
        Allowed::Range(0, MAX),
        "While all partitions are quiet, commit only this often, if that is less often than lake.commit.interval.ms. It saves \
         requests to S3, and the live table stays as fresh as before.",
    ),
    own(
        "lake.csv.decimal",
        Kind::String,
        "",
        Allowed::OneOf(&["", ".", ","]),
        "Decimal mark in the numbers of CSV records. If empty, each column gets the mark that its numbers show, and its \
         comment says which.",
    ),
    own(
        "lake.csv.delimiter",
        Kind::String,
        "",
        Allowed::CsvDelimiter,
        "Separator between the fields of a CSV record: one character, or `tab`. If empty, it is the comma, semicolon, tab or \
         bar that lake.csv.header uses.",
    ),
    own(
        "lake.csv.header",
        Kind::String,
        "",
        Allowed::CsvHeader,
        "Names of the fields, written as a CSV record. Needed with lake.value.format=csv.",
    ),
    own(
        "lake.csv.null",
        Kind::String,
        "",
        Allowed::Text,
        "Text of a CSV field that is null in every column, also in one of text. An empty field is always null.",
    ),
    own(
        "lake.csv.quote",
        Kind::String,
        "",
        Allowed::CsvQuote,
        "Character around quoted CSV fields, or `none` if no field is quoted. If empty, it is the double quote.",
    ),
    own(
        "lake.format",
        Kind::String,
        "raw+typed",
        Allowed::OneOf(&["raw", "typed", "raw+typed"]),
        "raw: a row has the bytes of the value. typed: JSON objects and CSV records become columns instead. raw+typed: both.",
    ),
    own(
        "lake.infer.dates",
        Kind::Bool,
        "true",
        Allowed::Bool,
        "Turn a column into dates or times if all its strings are RFC 3339 dates or times.",
    ),
    own(
        "lake.mode",
        Kind::String,
        "copy",
        Allowed::OneOf(&["off", "copy"]),
        "copy: keep an Iceberg table with the topic's records. off: do not; an existing table stays.",
    ),
    own(
        "lake.nesting",
        Kind::String,
        "",
        Allowed::OneOf(&["", "flat", "lists", "nested"]),
        "flat: each field of an object has a column, and arrays are JSON text. lists: the same, and `items` has the list \
         `items__list` beside it. nested: objects are structs or maps, and arrays are lists. If empty, a table keeps what \
         it began with, and a new one begins with lists, or with nested if its values have a schema.",
    ),
    own(
        "lake.on.topic.delete",
        Kind::String,
        "keep",
        Allowed::OneOf(&["keep", "drop"]),
        "What happens to the table when its topic is deleted. keep: it stays as <table>__<first 8 digits of the topic id>. \
         drop: it is deleted with its files.",
    ),
    own(
        "lake.publish",
        Kind::Bool,
        "true",
        Allowed::Bool,
        "Publish the table in Glue or in a REST catalog, if the brokers have one. Lipno's ACLs do not count there, so the \
         audit log's table is published only if its topic sets this.",
    ),
    own(
        "lake.retention.ms",
        Kind::Long,
        "-1",
        Allowed::Range(-1, MAX),
        "Remove rows from the table at this age, a whole file at a time. -1: never.",
    ),
    own(
        "lake.snapshot.hourly.days",
        Kind::Long,
        "3",
        Allowed::Range(0, 36_500),
        "Age in days up to which the last snapshot of each hour is kept.",
    ),
    own(
        "lake.snapshot.retention.ms",
        Kind::Long,
        "90000000",
        Allowed::Range(0, MAX),
        "Keep every snapshot for this long. Readers of changes can pause for as long without missing any. 0: keep only \
         lake.snapshots.min.",
    ),
    own(
        "lake.snapshots.min",
        Kind::Int,
        "20",
        Allowed::Range(1, 10_000),
        "Number of snapshots that are kept whatever their age.",
    ),
    own(
        "lake.value.format",
        Kind::String,
        "auto",
        Allowed::OneOf(&["auto", "json", "csv", "registry", "connect"]),
        "Format of the values that typed columns are read from. auto: the schemas that they name, if the subject TOPIC-value \
         exists; and JSON, if most values are JSON objects. registry: those schemas, whatever their subjects. connect: Kafka \
         Connect's JSON with schema and payload. csv needs lake.csv.header.",
    ),
    def(
        "max.message.bytes",
        Kind::Int,
        "1048588",
        "message.max.bytes",
        Allowed::Range(0, i32::MAX as i64),
        "Largest record batch that is accepted, after compression and with its 12 bytes of overhead.",
    ),
    def(
        "message.timestamp.type",
        Kind::String,
        "CreateTime",
        "log.message.timestamp.type",
        Allowed::OneOf(&["CreateTime", "LogAppendTime"]),
        "CreateTime: records keep the producer's timestamps. LogAppendTime: the broker sets the time of the append.",
    ),
    def(
        "message.timestamp.after.max.ms",
        Kind::Long,
        "3600000",
        "log.message.timestamp.after.max.ms",
        Allowed::Range(0, MAX),
        "Refuse a batch whose newest timestamp is further ahead of the broker's clock than this (KIP-937).",
    ),
    def(
        "message.timestamp.before.max.ms",
        Kind::Long,
        "9223372036854775807",
        "log.message.timestamp.before.max.ms",
        Allowed::Range(0, MAX),
        "Refuse a batch with a timestamp further behind the broker's clock than this (KIP-937). If set, every batch is \
         decompressed to check it.",
    ),
    def(
        "min.insync.replicas",
        Kind::Int,
        "1",
        "min.insync.replicas",
        Allowed::Range(1, i32::MAX as i64),
        "In-sync replicas that acks=all needs; unless it is set, 2 for a partition with three replicas or more. A \
         partition never needs more than it has replicas.",
    ),
    own(
        "produce.validate",
        Kind::String,
        "header",
        Allowed::OneOf(&["header", "full"]),
        "How compressed batches are checked. header: by header and checksum. full: also record by record, decompressed.",
    ),
    def(
        "retention.bytes",
        Kind::Long,
        "-1",
        "log.retention.bytes",
        Allowed::Range(-1, MAX),
        "Delete a partition's oldest segments once its log is larger than this. -1: no limit.",
    ),
    def(
        "retention.ms",
        Kind::Long,
        "604800000",
        "log.retention.ms",
        Allowed::Range(-1, MAX),
        "Delete a segment when its newest record is older than this. -1: never.",
    ),
    def(
        "segment.bytes",
        Kind::Int,
        "1073741824",
        "log.segment.bytes",
        Allowed::Range(1024 * 1024, i32::MAX as i64),
        "Start a new segment when the current one has this size.",
    ),
    def(
        "segment.ms",
        Kind::Long,
        "604800000",
        "log.roll.ms",
        Allowed::Range(1, MAX),
        "The next record starts a new segment when the current one has this age.",
    ),
    def(
        "unclean.leader.election.enable",
        Kind::Bool,
        "false",
        "unclean.leader.election.enable",
        Allowed::Bool,
        "Allow a replica that may lack acknowledged records to lead if no other can.",
    ),
    own(
        "write.caching",
        Kind::Bool,
        "false",
        Allowed::Bool,
        "When a record is acknowledged. false: after it was synced to disk. true: once it is in the page cache, as in Kafka; \
         a power cut can then lose it. Partitions with several replicas always sync.",
    ),
    def(
        "compression.gzip.level",
        Kind::Int,
        "-1",
        "compression.gzip.level",
        Allowed::OneOf(&["-1", "1", "2", "3", "4", "5", "6", "7", "8", "9"]),
        "Level for compression.type=gzip. -1: gzip's own default.",
    ),
    def(
        "compression.lz4.level",
        Kind::Int,
        "9",
        "compression.lz4.level",
        Allowed::Range(1, 17),
        "No effect, because lz4 is written at one level.",
    ),
    def(
        "compression.zstd.level",
        Kind::Int,
        "3",
        "compression.zstd.level",
        Allowed::Range(-131_072, 22),
        "Level for compression.type=zstd.",
    ),
    def(
        "delete.retention.ms",
        Kind::Long,
        "86400000",
        "log.cleaner.delete.retention.ms",
        Allowed::Range(0, MAX),
        "With cleanup.policy=compact: how long a tombstone stays after its first compaction.",
    ),
    hint(
        "file.delete.delay.ms",
        Kind::Long,
        "60000",
        "log.segment.delete.delay.ms",
        "No effect, because files are deleted as soon as nobody reads them.",
    ),
    hint(
        "follower.replication.throttled.replicas",
        Kind::List,
        "",
        "follower.replication.throttled.replicas",
        "Replicas that copy at follower.replication.throttled.rate while they are not in sync: * for all, or \
         partition:broker with commas between.",
    ),
    hint(
        "leader.replication.throttled.replicas",
        Kind::List,
        "",
        "leader.replication.throttled.replicas",
        "Replicas that send at leader.replication.throttled.rate to followers that are not in sync: * for all, or \
         partition:broker with commas between.",
    ),
    def(
        "local.retention.bytes",
        Kind::Long,
        "-2",
        "log.local.retention.bytes",
        Allowed::Range(-2, MAX),
        "For a cold topic: about the most bytes of a partition that a replica keeps on its disk. -2 and -1: no limit.",
    ),
    def(
        "local.retention.ms",
        Kind::Long,
        "-2",
        "log.local.retention.ms",
        Allowed::Range(-2, MAX),
        "For a cold topic: how long a replica keeps a record on its disk, counted from its append. -2: as retention.ms. -1: no limit.",
    ),
    def(
        "max.compaction.lag.ms",
        Kind::Long,
        "9223372036854775807",
        "log.cleaner.max.compaction.lag.ms",
        Allowed::Range(1, MAX),
        "With cleanup.policy=compact: longest time until a record can be compacted (KIP-354), even if no other record \
         follows it.",
    ),
    def(
        "min.cleanable.dirty.ratio",
        Kind::Double,
        "0.5",
        "log.cleaner.min.cleanable.ratio",
        Allowed::Ratio,
        "With cleanup.policy=compact: part of the log that must be new before it is compacted again.",
    ),
    def(
        "min.compaction.lag.ms",
        Kind::Long,
        "0",
        "log.cleaner.min.compaction.lag.ms",
        Allowed::Range(0, MAX),
        "With cleanup.policy=compact: records younger than this are not compacted.",
    ),
    hint(
        "preallocate",
        Kind::Bool,
        "false",
        "log.preallocate",
        "No effect, because disk space is always reserved ahead.",
    ),
    own(
        "remote.log.copy.disable",
        Kind::Bool,
        "false",
        Allowed::Bool,
        "Kafka's switch to stop tiering. A cold topic refuses true, and other topics ignore it.",
    ),
    own(
        "remote.log.delete.on.disable",
        Kind::Bool,
        "false",
        Allowed::Bool,
        "Must be true on the topic to switch remote.storage.enable off. Each log then starts where its leader's disk does.",
    ),
    own(
        "remote.storage.enable",
        Kind::Bool,
        "false",
        Allowed::Bool,
        "Tiered storage, which makes the topic cold: records older than local.retention.ms leave the disks, and consumers get them from the table. \
         As a broker's config it means lake.cold.default.",
    ),
    own(
        "errors.deadletterqueue.group.enable",
        Kind::Bool,
        "false",
        Allowed::Bool,
        "Let share groups write their dead letters to the topic.",
    ),
    hint(
        "segment.index.bytes",
        Kind::Int,
        "10485760",
        "log.index.size.max.bytes",
        "No effect, because an index grows with its segment.",
    ),
    hint(
        "segment.jitter.ms",
        Kind::Long,
        "0",
        "log.roll.jitter.ms",
        "No effect, because segments are not started at random times.",
    ),
];

pub fn definition(name: &str) -> Option<&'static Definition> {
    DEFINITIONS.iter().find(|d| d.name == name)
}

/// Checks one name and value of a topic.
pub fn check(name: &str, value: &str) -> Result<(), ConfigError> {
    match definition(name) {
        Some(d) => d.check(value),
        None => Err(ConfigError::unknown(name, DEFINITIONS.iter().map(|d| d.name))),
    }
}
