//! Configs of groups: the broker's `group.consumer.*`, `group.share.*` and `group.streams.*`, and the overrides of one group.
//!
//! Invariant: a group's value is within the broker's bounds at the time it is set.
//!
//! Read by `config::broker` and by the handlers of the config APIs.

use super::broker::Reader;
use super::definitions::{Allowed, Definition};
use super::{ConfigError, Kind};
use rules::groups::consumer::{Assignor, ConsumerConfig, Migration};
use rules::groups::share::ShareConfig;
use rules::groups::share::settings::{DEAD_LETTER_TOPIC, FirstStart};
use rules::groups::streams::StreamsConfig;
use std::sync::LazyLock;

/// A config of one group. The default is the broker config of `broker_name`.
pub type GroupDefinition = Definition;

/// Every config of a group.
pub static GROUP_DEFINITIONS: LazyLock<Vec<GroupDefinition>> =
    LazyLock::new(|| [OF_CONSUMERS, super::definitions::groups::OF_GROUPS].concat());

static OF_CONSUMERS: &[GroupDefinition] = &[
    Definition {
        name: "consumer.heartbeat.interval.ms",
        kind: Kind::Int,
        default: "5000",
        broker_name: "group.consumer.heartbeat.interval.ms",
        allowed: Allowed::Between(
            "group.consumer.min.heartbeat.interval.ms",
            "group.consumer.max.heartbeat.interval.ms",
        ),
        doc: "How often members of the group send a heartbeat.",
    },
    Definition {
        name: "consumer.session.timeout.ms",
        kind: Kind::Int,
        default: "45000",
        broker_name: "group.consumer.session.timeout.ms",
        allowed: Allowed::Between(
            "group.consumer.min.session.timeout.ms",
            "group.consumer.max.session.timeout.ms",
        ),
        doc: "A member that sends no heartbeat for this long is removed from the group.",
    },
];

/// An assignor by its own name, or by that of Kafka's built-in class.
fn assignor(name: &str) -> Option<Assignor> {
    Assignor::of_name(match name.strip_prefix("org.apache.kafka.coordinator.group.assignor.") {
        Some("UniformAssignor") => "uniform",
        Some("RangeAssignor") => "range",
        _ => name,
    })
}

pub fn read(r: &Reader<'_>) -> Result<ConsumerConfig, ConfigError> {
    let named = r.text("group.consumer.assignors");
    let mut assignors = [None; 2];
    let mut names = named.split(',').map(str::trim).filter(|n| !n.is_empty());
    for (slot, name) in assignors.iter_mut().zip(names.by_ref()) {
        let known = assignor(name);
        let why = "the assignors are uniform and range";
        *slot = Some(known.ok_or_else(|| ConfigError::invalid("group.consumer.assignors", name, why))?);
    }
    if assignors == [None; 2] || assignors.first() == assignors.last() || names.next().is_some() {
        let why = "names one or both of uniform and range, each once";
        return Err(ConfigError::invalid("group.consumer.assignors", named, why));
    }
    let (upgrade, downgrade) = match r.word("group.consumer.migration.policy")? {
        "disabled" => (false, false),
        "upgrade" => (true, false),
        "downgrade" => (false, true),
        _ => (true, true),
    };
    Ok(ConsumerConfig {
        session_timeout_ms: r.number("group.consumer.session.timeout.ms")?,
        heartbeat_interval_ms: heartbeat_ms(r, "consumer")?,
        max_size: r.number("group.consumer.max.size")?,
        assignors,
        migration: Migration { upgrade, downgrade },
        regex_refresh_ms: r.number("group.consumer.regex.refresh.interval.ms")?,
    })
}

pub fn read_share(r: &Reader<'_>) -> Result<ShareConfig, ConfigError> {
    Ok(ShareConfig {
        session_timeout_ms: r.number("group.share.session.timeout.ms")?,
        heartbeat_interval_ms: heartbeat_ms(r, "share")?,
        members_max: r.number("group.share.max.size")?,
        lock_ms: r.number("group.share.record.lock.duration.ms")?,
        deliveries_max: r.number("group.share.delivery.count.limit")?,
        window: r.number("group.share.partition.max.record.locks")?,
        sessions_max: r.number("group.share.max.share.sessions")?,
    })
}

pub fn read_streams(r: &Reader<'_>) -> Result<StreamsConfig, ConfigError> {
    let key = "group.streams.num.standby.replicas";
    let standbys = r.number(key)?;
    check_standbys(r, key, r.text(key))?;

    Ok(StreamsConfig {
        session_timeout_ms: r.number("group.streams.session.timeout.ms")?,
        heartbeat_interval_ms: heartbeat_ms(r, "streams")?,
        members_max: r.number("group.streams.max.size")?,
        standbys,
        initial_delay_ms: r.number("group.streams.initial.rebalance.delay.ms")?,
    })
}

/// The heartbeat interval of a type of groups.
fn heartbeat_ms(r: &Reader<'_>, kind: &str) -> Result<i32, ConfigError> {
    let heartbeat = format!("group.{kind}.heartbeat.interval.ms");
    let session = format!("group.{kind}.session.timeout.ms");
    let interval_ms: i32 = r.number(&heartbeat)?;
    if interval_ms >= r.number(&session)? {
        return Err(ConfigError::invalid(
            &heartbeat,
            &interval_ms.to_string(),
            format!("must be shorter than {session}"),
        ));
    }
    Ok(interval_ms)
}

fn check_standbys(r: &Reader<'_>, name: &str, value: &str) -> Result<(), ConfigError> {
    let within = Allowed::Range(0, r.number("group.streams.max.standby.replicas")?).number(value);
    within.map(drop).map_err(|why| ConfigError::invalid(name, value, why))
}

/// The broker's `errors.deadletterqueue.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterConfig {
    pub creates_topics: bool,
}

impl DeadLetterConfig {
    pub fn read(r: &Reader<'_>) -> Result<DeadLetterConfig, ConfigError> {
        Ok(DeadLetterConfig { creates_topics: r.flag("errors.deadletterqueue.auto.create.topics.enable")? })
    }
}

fn check_dead_letter_topic(r: &Reader<'_>, topic: &str) -> Result<(), String> {
    let prefix = r.text("errors.deadletterqueue.topic.name.prefix");
    match () {
        () if topic.is_empty() => Ok(()),
        () if topic.starts_with('_') => Err("must not begin with _, as the broker's own topics do".into()),
        () if !topic.starts_with(prefix) => {
            Err(format!("must begin with {prefix} (errors.deadletterqueue.topic.name.prefix)"))
        }
        () => crate::topic_admin::check_name(topic).map_err(|(_, why)| why),
    }
}

/// Whether a value may be set for one group.
pub fn check(r: &Reader<'_>, name: &str, value: &str) -> Result<(), ConfigError> {
    let d = GROUP_DEFINITIONS.iter().find(|d| d.name == name);
    let d = d.ok_or_else(|| ConfigError::invalid(name, value, "groups have no such config"))?;
    let value = value.trim();
    let checked = match name {
        "streams.num.standby.replicas" => return check_standbys(r, name, value),
        "share.auto.offset.reset" => FirstStart::parse(value)
            .map(drop)
            .ok_or("must be latest, earliest, or by_duration: and a duration such as PT6H".into()),
        DEAD_LETTER_TOPIC => check_dead_letter_topic(r, value),
        _ if d.kind == Kind::Int => r.allowed(d.broker_name)?.number(value).map(drop),
        _ => return d.check(value),
    };
    checked.map_err(|why| ConfigError::invalid(name, value, why))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::source::Values;

    #[test]
    fn assignors_have_kafkas_names_too() {
        let of = |text: &str| {
            let values = Values::from([("group.consumer.assignors".to_string(), text.to_string())]);
            read(&Reader::new(&values)).map(|c| c.assignors)
        };
        let package = "org.apache.kafka.coordinator.group.assignor";
        let classes = format!("{package}.UniformAssignor, {package}.RangeAssignor");
        assert_eq!(of(&classes), Ok([Some(Assignor::Uniform), Some(Assignor::Range)]));
        assert!(of(&format!("{package}.SimpleAssignor")).is_err());
    }
}
