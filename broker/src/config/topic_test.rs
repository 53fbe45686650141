//! The table of topic configs: what it accepts, refuses and comes to.

use super::topic::*;
use super::*;
use std::collections::BTreeMap;

#[test]
fn defaults_pass_their_own_checks() {
    for d in DEFINITIONS.iter() {
        assert_eq!(d.check(d.default), Ok(()), "{}", d.name);
    }
    let c = effective(&TopicDefaults::default(), None);
    assert_eq!((c.max_message_bytes, c.retention_ms, c.write_caching), (1048588, 604_800_000, false));
}

#[test]
fn what_has_no_effect_is_refused() {
    for (k, v) in [
        ("cleanup.policy", "compact,squash"),
        ("message.timestamp.type", "SomeTime"),
        ("compression.type", "brotli"),
        ("compression.gzip.level", "0"),
        ("min.cleanable.dirty.ratio", "1.5"),
        ("retention.ms", "soon"),
        ("segment.bytes", "0"),
    ] {
        assert!(matches!(check(k, v), Err(ConfigError::Invalid { .. })), "{k}={v}");
    }
    assert!(
        matches!(check("retention.mss", "1"), Err(ConfigError::Unknown { nearest: Some(n), .. }) if n == "retention.ms")
    );
}

#[test]
fn a_sync_after_each_record_comes_before_its_answer() {
    let of = |flush: &str| {
        let own = [("write.caching", "true"), ("flush.messages", flush)];
        effective(&TopicDefaults::default(), Some(&own.map(|(k, v)| (k.into(), v.into())).into()))
    };
    assert!(!of("1").write_caching && of("2").write_caching);
}

#[test]
fn what_a_policy_means() {
    let of = |policy: &str| {
        let own = [("cleanup.policy", policy), ("max.compaction.lag.ms", "60000"), ("retention.ms", "5")];
        let c = effective(&TopicDefaults::default(), Some(&own.map(|(k, v)| (k.into(), v.into())).into()));
        (c.clean.is_some(), c.retention_ms, c.log.segment_ms, c.depth == protocol::records::Depth::Full)
    };
    assert_eq!(of("delete"), (false, 5, 604_800_000, false));
    assert_eq!(of("compact"), (true, -1, 60_000, true));
    assert_eq!(of("compact, delete"), (true, 5, 60_000, true));
    assert_eq!(of(""), (false, -1, 604_800_000, false));
}

#[test]
fn kafkas_defaults_can_be_spelled_out() {
    for (k, v) in [("remote.storage.enable", "false"), ("segment.jitter.ms", "0"), ("preallocate", "false")] {
        assert_eq!(check(k, v), Ok(()), "{k}={v}");
    }
}

#[test]
fn hints_are_kept_whatever_they_are() {
    for (k, v) in [
        ("file.delete.delay.ms", "10000"),
        ("preallocate", "True"),
        ("segment.index.bytes", "52428800"),
        ("segment.jitter.ms", "1"),
    ] {
        assert_eq!(check(k, v), Ok(()), "{k}={v}");
    }
    assert!(check("preallocate", "maybe").is_err() && check("segment.jitter.ms", "-1").is_err());
}

#[test]
fn kafka_ignores_the_case_of_true() {
    assert_eq!(check("write.caching", "TRUE"), Ok(()));
    let own = BTreeMap::from([("write.caching".to_string(), "True".to_string())]);
    assert!(effective(&TopicDefaults::default(), Some(&own)).write_caching);
}

#[test]
fn own_values_win_over_the_brokers() {
    let defaults = TopicDefaults(BTreeMap::from([("retention.ms", "5".to_string())]));
    assert_eq!(effective(&defaults, None).retention_ms, 5);
    let own = BTreeMap::from([("retention.ms".to_string(), "7".to_string())]);
    assert_eq!(effective(&defaults, Some(&own)).retention_ms, 7);
}
