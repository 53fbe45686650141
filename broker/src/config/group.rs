//! Configs of consumer groups (KIP-848): the broker's `group.consumer.*`, and the overrides of one group.
//!
//! Invariant: a group's value is within the broker's bounds at the time it is set.
//!
//! Read by `config::broker` and by the handlers of the config APIs.

use super::broker::Reader;
use super::definitions::{Allowed, Definition};
use super::{ConfigError, Kind};
use rules::groups::consumer::{Assignor, ConsumerConfig, Migration};

/// A config of one group. The default is the broker config of `broker_name`.
pub type GroupDefinition = Definition;

/// Every config of a group.
pub static GROUP_DEFINITIONS: &[GroupDefinition] = &[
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
    let heartbeat = "group.consumer.heartbeat.interval.ms";
    let heartbeat_interval_ms: i32 = r.number(heartbeat)?;
    let session_timeout_ms = r.number("group.consumer.session.timeout.ms")?;
    if heartbeat_interval_ms >= session_timeout_ms {
        let why = "must be shorter than group.consumer.session.timeout.ms";
        return Err(ConfigError::invalid(heartbeat, &heartbeat_interval_ms.to_string(), why));
    }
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
        session_timeout_ms,
        heartbeat_interval_ms,
        max_size: r.number("group.consumer.max.size")?,
        assignors,
        migration: Migration { upgrade, downgrade },
        regex_refresh_ms: r.number("group.consumer.regex.refresh.interval.ms")?,
    })
}

/// Whether a value may be set for one group.
pub fn check(r: &Reader<'_>, name: &str, value: &str) -> Result<(), ConfigError> {
    let d = GROUP_DEFINITIONS.iter().find(|d| d.name == name);
    let d = d.ok_or_else(|| ConfigError::invalid(name, value, "groups have no such config"))?;
    let within = r.allowed(d.broker_name)?.number(value.trim());
    within.map(|_| ()).map_err(|why| ConfigError::invalid(name, value, why))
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
