//! The tables of configs for share groups and streams groups: the broker's, and those that one group can have.

use super::Allowed::{Between, Bool, OneOfAnyCase, Range, Text};
use super::Definition;
use super::kinds::{INT, def, flag, int, text};
use crate::config::Kind;

const SHARE_HEARTBEAT: Definition = int(
    "group.share.heartbeat.interval.ms",
    "5000",
    Between("group.share.min.heartbeat.interval.ms", "group.share.max.heartbeat.interval.ms"),
    "How often the members of a share group send a heartbeat.",
);
const SHARE_SESSION: Definition = int(
    "group.share.session.timeout.ms",
    "45000",
    Between("group.share.min.session.timeout.ms", "group.share.max.session.timeout.ms"),
    "A member of a share group that sends no heartbeat for this long is removed.",
);
const SHARE_LOCK: Definition = int(
    "group.share.record.lock.duration.ms",
    "30000",
    Between("group.share.min.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"),
    "How long a member has for a record, before it is delivered again.",
);
const SHARE_DELIVERIES: Definition = int(
    "group.share.delivery.count.limit",
    "5",
    Between("group.share.min.delivery.count.limit", "group.share.max.delivery.count.limit"),
    "How often a record is delivered at most. After that it is given up, or becomes a dead letter.",
);
const SHARE_WINDOW: Definition = int(
    "group.share.partition.max.record.locks",
    "2000",
    Between("group.share.min.partition.max.record.locks", "group.share.max.partition.max.record.locks"),
    "How far a share group may be ahead of its oldest unfinished record in a partition, in offsets.",
);
const STREAMS_HEARTBEAT: Definition = int(
    "group.streams.heartbeat.interval.ms",
    "5000",
    Between("group.streams.min.heartbeat.interval.ms", "group.streams.max.heartbeat.interval.ms"),
    "How often the members of a streams group send a heartbeat.",
);
const STREAMS_SESSION: Definition = int(
    "group.streams.session.timeout.ms",
    "45000",
    Between("group.streams.min.session.timeout.ms", "group.streams.max.session.timeout.ms"),
    "A member of a streams group that sends no heartbeat for this long is removed.",
);
const STREAMS_STANDBYS: Definition = int(
    "group.streams.num.standby.replicas",
    "0",
    Range(0, INT),
    "How many standbys each task with a state store has. It is at most group.streams.max.standby.replicas.",
);
const STREAMS_DELAY: Definition = int(
    "group.streams.initial.rebalance.delay.ms",
    "3000",
    Range(0, INT),
    "How long an empty streams group waits for more members before it assigns tasks.",
);

const fn bound(name: &'static str, default: &'static str, most: i64) -> Definition {
    int(
        name,
        default,
        Range(1, most),
        "A bound for the config of this name without min or max, also where a group sets it.",
    )
}

/// Part of `broker::BROKER_DEFINITIONS`.
pub(super) static OF_BROKERS: &[Definition] = &[
    SHARE_HEARTBEAT,
    bound("group.share.min.heartbeat.interval.ms", "5000", INT),
    bound("group.share.max.heartbeat.interval.ms", "15000", INT),
    SHARE_SESSION,
    bound("group.share.min.session.timeout.ms", "45000", INT),
    bound("group.share.max.session.timeout.ms", "60000", INT),
    SHARE_LOCK,
    bound("group.share.min.record.lock.duration.ms", "15000", INT),
    bound("group.share.max.record.lock.duration.ms", "60000", INT),
    SHARE_DELIVERIES,
    bound("group.share.min.delivery.count.limit", "2", 25),
    bound("group.share.max.delivery.count.limit", "10", 25),
    SHARE_WINDOW,
    bound("group.share.min.partition.max.record.locks", "100", 10_000),
    bound("group.share.max.partition.max.record.locks", "4000", 10_000),
    int("group.share.max.size", "200", Range(1, 1_000), "The most members of a share group."),
    int(
        "group.share.max.share.sessions",
        "2000",
        Range(1, INT),
        "The most members of share groups that fetch from this broker.",
    ),
    flag(
        "errors.deadletterqueue.auto.create.topics.enable",
        "false",
        "Create a share group's dead-letter topic when its first letter is written.",
    ),
    text(
        "errors.deadletterqueue.topic.name.prefix",
        "dlq.",
        "What the names of dead-letter topics must begin with.",
    ),
    STREAMS_HEARTBEAT,
    bound("group.streams.min.heartbeat.interval.ms", "5000", INT),
    bound("group.streams.max.heartbeat.interval.ms", "15000", INT),
    STREAMS_SESSION,
    bound("group.streams.min.session.timeout.ms", "45000", INT),
    bound("group.streams.max.session.timeout.ms", "60000", INT),
    STREAMS_STANDBYS,
    int(
        "group.streams.max.standby.replicas",
        "2",
        Range(0, INT),
        "The most standbys that a streams group can ask for.",
    ),
    STREAMS_DELAY,
    int("group.streams.max.size", "2147483647", Range(1, INT), "The most members of a streams group."),
];

/// A group's config whose default is a broker's.
const fn inherited(name: &'static str, of_broker: Definition) -> Definition {
    Definition { name, ..of_broker }
}

/// Part of `config::group::GROUP_DEFINITIONS`.
pub(crate) static OF_GROUPS: &[Definition] = &[
    def(
        "errors.deadletterqueue.copy.record.enable",
        Kind::Bool,
        "false",
        Bool,
        "Whether a dead letter has the record's key and value, beside the headers that say where it is.",
    ),
    def(
        "errors.deadletterqueue.topic.name",
        Kind::String,
        "",
        Text,
        "The topic that gets a letter for each record that the share group rejects, or has delivered too often.",
    ),
    def(
        "share.auto.offset.reset",
        Kind::String,
        "latest",
        Text,
        "Where the share group begins in a topic that it has not read: latest, earliest, or by_duration:PT6H for six hours ago.",
    ),
    inherited("share.delivery.count.limit", SHARE_DELIVERIES),
    inherited("share.heartbeat.interval.ms", SHARE_HEARTBEAT),
    def(
        "share.isolation.level",
        Kind::String,
        "read_uncommitted",
        OneOfAnyCase(&["read_uncommitted", "read_committed"]),
        "Whether the share group also gets the records of transactions that are open or aborted.",
    ),
    inherited("share.partition.max.record.locks", SHARE_WINDOW),
    inherited("share.record.lock.duration.ms", SHARE_LOCK),
    def(
        "share.renew.acknowledge.enable",
        Kind::Bool,
        "true",
        Bool,
        "Whether members may renew the locks of their records.",
    ),
    inherited("share.session.timeout.ms", SHARE_SESSION),
    inherited("streams.heartbeat.interval.ms", STREAMS_HEARTBEAT),
    inherited("streams.initial.rebalance.delay.ms", STREAMS_DELAY),
    inherited("streams.num.standby.replicas", STREAMS_STANDBYS),
    inherited("streams.session.timeout.ms", STREAMS_SESSION),
];
