//! Kafka's topic configs for features that Lipno lacks; part of `topic::DEFINITIONS`.
//!
//! Each takes the values that leave its feature off, so that tools can copy a topic's configs from Kafka.

use super::{Allowed, Definition};
use crate::config::Kind;

pub(crate) static OF_TOPICS: &[Definition] = &[
    Definition {
        name: "max.decompressed.message.bytes",
        kind: Kind::Int,
        default: "2147483639",
        broker_name: "max.decompressed.message.bytes",
        allowed: Allowed::OnlyDefault("Lipno limits batches and not single records: see max.message.bytes"),
        doc: "A record has no limit of its own. max.message.bytes limits its batch.",
    },
    Definition {
        name: "remote.copy.lag.bytes",
        kind: Kind::Long,
        default: "-1",
        broker_name: "log.remote.copy.lag.bytes",
        allowed: Allowed::Range(-1, i64::MAX),
        doc: "No effect, as in Kafka while remote.copy.lag.ms is 0.",
    },
    Definition {
        name: "remote.copy.lag.ms",
        kind: Kind::Long,
        default: "0",
        broker_name: "log.remote.copy.lag.ms",
        allowed: Allowed::OnlyDefault(
            "records are not held back from the table: see lake.commit.interval.ms",
        ),
        doc: "Records are not held back from the table. lake.commit.interval.ms says how often they are committed.",
    },
];
