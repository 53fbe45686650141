//! What the tables say of ranges and words is what the broker takes.

use super::broker::{BROKER_DEFINITIONS, BrokerConfig};
use super::definitions::{Allowed, Definition};
use super::dynamic::COLD_READ_RATE;
use super::group::GROUP_DEFINITIONS;
use super::source::Values;
use super::topic::DEFINITIONS;

fn start_with(key: &str, value: &str) -> Result<(), String> {
    let mut values = Values::from([(key.to_string(), value.to_string())]);
    // Keys to single tables are refused without a lake that can have them.
    if value == "vended" || key == "lake.s3.vended.seconds" {
        let needed = [("lake.url", "s3://lake"), ("lake.catalog.client.config", "vended")];
        values.extend(needed.map(|(key, value)| (key.to_string(), value.to_string())));
    }
    BrokerConfig::from_values(values).map(|_| ()).map_err(|e| e.to_string())
}

/// What may be refused although the value is in its range: another config does not fit it.
fn is_of_another(name: &str, error: &str) -> bool {
    let is_bounded_by_it = |other: &Definition| {
        let has_bound = matches!(other.allowed, Allowed::Between(min, max) if [min, max].contains(&name));
        has_bound && error.starts_with(other.name)
    };
    let is_above_its_most = name == "group.streams.num.standby.replicas" && error.starts_with(name);

    ["no member could join", "must be shorter"].iter().any(|e| error.contains(e))
        || BROKER_DEFINITIONS.iter().any(is_bounded_by_it)
        || is_above_its_most
}

#[test]
fn numbers_are_taken_to_the_ends_of_their_ranges() {
    for d in BROKER_DEFINITIONS.iter() {
        let (lo, hi) = match d.allowed {
            Allowed::Range(lo, hi) => (lo, hi),
            Allowed::MinusOneOr(lo, hi) => (lo, hi),
            _ => continue,
        };
        for n in [lo, hi] {
            let taken = start_with(d.name, &n.to_string());
            assert!(
                taken.as_ref().map_or_else(|e| is_of_another(d.name, e), |()| true),
                "{}={n}: {taken:?}",
                d.name
            );
        }
        // -1 has a meaning of its own.
        let below = if lo == 0 { -1 } else { 0 };
        for n in [Some(below), hi.checked_add(1)].into_iter().flatten().filter(|_| d.name != COLD_READ_RATE) {
            let refused = start_with(d.name, &n.to_string()).unwrap_err();
            assert!(refused.starts_with(d.name) && refused.contains("must be"), "{refused}");
        }
    }
}

#[test]
fn a_limit_that_released_versions_ignored_does_not_stop_the_start() {
    for (text, limit) in [("0", None), ("-1", None), ("100MB", None), ("", None), (" 5 ", Some(5))] {
        let config = BrokerConfig::from_values(Values::from([(COLD_READ_RATE.into(), text.into())])).unwrap();
        assert_eq!(config.lake.read_rate, limit.unwrap_or(i64::MAX), "{text}");
        assert_eq!(config.remarks.iter().any(|r| r.starts_with(COLD_READ_RATE)), limit.is_none(), "{text}");
    }
}

#[test]
fn words_are_taken_as_they_are_listed() {
    for d in BROKER_DEFINITIONS.iter() {
        let (Allowed::OneOf(words) | Allowed::OneOfAnyCase(words)) = d.allowed else { continue };
        for word in words {
            assert_eq!(start_with(d.name, word), Ok(()), "{}", d.name);
        }
        assert!(start_with(d.name, "sideways").unwrap_err().contains("must be one of"), "{}", d.name);
    }
}

#[test]
fn defaults_are_allowed() {
    let all = BROKER_DEFINITIONS.iter().chain(&*DEFINITIONS).chain(&*GROUP_DEFINITIONS);
    for d in all.filter(|d| !d.default.is_empty()) {
        assert_eq!(d.check(d.default), Ok(()), "{}", d.name);
    }
}

#[test]
fn a_groups_config_has_the_brokers_default_and_range() {
    let mut only_of_groups = Vec::new();
    for d in GROUP_DEFINITIONS.iter() {
        let Some(of_broker) = super::broker::definition(d.broker_name) else {
            only_of_groups.push(d.name);
            continue;
        };
        assert_eq!((d.default, d.allowed, d.kind), (of_broker.default, of_broker.allowed, of_broker.kind));
    }

    // As in Kafka.
    let expected = [
        "errors.deadletterqueue.copy.record.enable",
        "errors.deadletterqueue.topic.name",
        "share.auto.offset.reset",
        "share.isolation.level",
        "share.renew.acknowledge.enable",
    ];
    assert_eq!(only_of_groups, expected);
}

/// The texts are read by people in DescribeConfigs and in the manual.
#[test]
fn meanings_are_sentences() {
    let all = BROKER_DEFINITIONS.iter().chain(&*DEFINITIONS).chain(&*GROUP_DEFINITIONS);
    let is_sentence = |d: &&Definition| d.doc.ends_with('.') && !d.doc.contains("  ") && d.doc.len() > 10;
    let wrong: Vec<&str> = all.filter(|d| !is_sentence(d)).map(|d| d.name).collect();
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn a_piece_of_a_move_at_the_default_rate_is_too_large_for_the_journal() {
    let rate = BROKER_DEFINITIONS.iter().find(|d| d.name == "replica.move.max.bytes.per.second").unwrap();
    let mut throttle = rules::cluster::moves::throttle::Throttle::default();
    throttle.set(rate.default.parse().ok(), 0);
    // A piece is whole batches, so only more than half of it is certain.
    assert!(throttle.room(0).unwrap() / 2 >= i64::from(storage::journal::RUN_MAX));
}
