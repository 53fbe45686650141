//! The compiled rules against a model that walks all ACLs, and the cases in which Kafka's rules surprise.

use super::*;
use core::net::IpAddr;
use metadata::{Acl, AclSettings, AclWish, Image, Kind, Op, Security};
use proptest::prelude::Strategy;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use protocol::ids::BrokerId;
use std::sync::Arc;
use wrong::Rule;

const HERE: IpAddr = IpAddr::V4(core::net::Ipv4Addr::LOCALHOST);
const NAMES: [&str; 12] = ["*", "*a", "a", "ab", "abc", "abd", "abcd", "ac", "b", "bä", "bö", "c"];
const PRINCIPALS: [&str; 6] = ["User:a", "User:ab", "User:A", "User:*", "Group:a", "User:root"];
/// Each with a number for the machine that it means. Clients come from the first five.
const HOSTS: [(&str, u8); 8] = [
    ("127.0.0.1", 1),
    ("::ffff:127.0.0.1", 1),
    ("127.0.0.2", 2),
    ("::1", 3),
    ("0:0:0:0:0:0:0:1", 3),
    ("localhost", 4),
    ("*", 0),
    ("*", 0),
];

fn model(s: &Security, principal: &str, host: &str, op: Op, kind: Kind, name: &str) -> bool {
    let Some(settings) = s.settings() else { return true };
    let machine = |text: &str| HOSTS.iter().find(|(t, _)| *t == text).unwrap().1;
    let (mut named, mut allowed, mut denied) = (false, false, false);
    for a in s.acls.keys().filter(|a| a.kind == kind) {
        let names_it = if a.is_prefix { name.starts_with(&a.name) } else { a.name == name || a.name == "*" };
        named |= names_it;
        let concerns = names_it
            && (a.principal == principal || a.principal == "User:*")
            && (a.host == "*" || machine(&a.host) == machine(host));
        let implied_by: &[Op] = match op {
            Op::Describe => &[Op::Read, Op::Write, Op::Delete, Op::Alter],
            Op::DescribeConfigs => &[Op::AlterConfigs],
            _ => &[],
        };
        let is_meant = a.op == op || a.op == Op::All;
        denied |= concerns && !a.allows && is_meant;
        allowed |= concerns && a.allows && (is_meant || implied_by.contains(&a.op));
    }
    settings.super_users.contains(principal)
        || (!denied && (allowed || (!named && settings.allows_if_no_acl)))
}

fn pick<T: Clone + std::fmt::Debug + 'static>(r: &mut TestRunner, of: &[T]) -> T {
    select(of.to_vec()).new_tree(r).unwrap().current()
}

fn on(allows_if_no_acl: bool) -> AclWish {
    AclWish::On(AclSettings { super_users: ["User:root".into()].into(), allows_if_no_acl, is_dry_run: false })
}

/// Adds some ACLs, and removes others until there are at most `most`.
fn change(r: &mut TestRunner, s: &mut Security, most: usize) {
    for _ in 0..=most / 8 {
        let acl = Acl {
            kind: pick(r, &[Kind::Topic, Kind::Topic, Kind::Group]),
            name: pick(r, &NAMES).into(),
            is_prefix: pick(r, &[true, false]),
            principal: pick(r, &PRINCIPALS).into(),
            host: pick(r, &HOSTS).0.into(),
            op: pick(r, &Op::ALL),
            allows: pick(r, &[true, true, false]),
        };
        s.acls.insert(acl, ());
    }
    while s.acls.len() > most {
        let at = (0..s.acls.len()).new_tree(r).unwrap().current();
        let gone = s.acls.keys().nth(at).unwrap().clone();
        s.acls.remove(&gone);
    }
    s.hear(BrokerId(1), &pick(r, &[on(false), on(false), on(true), on(true), AclWish::Unsaid, AclWish::Off]));
}

/// Connections that live through changes of the rules. Returns how often they were denied and allowed.
fn beside_the_model() -> Result<[usize; 2], String> {
    let r = &mut TestRunner::deterministic();
    let (mut s, mut rules, mut seen) = (Security::default(), Rules::default(), [0, 0]);
    for most in [3, 200, 30, 0, 100, 10].repeat(4) {
        let (principal, host, memo) = (pick(r, &PRINCIPALS), pick(r, &HOSTS[..5]).0, Memo::default());
        let from = host.parse().unwrap();
        for _ in 0..12 {
            change(r, &mut s, most);
            rules = rules.after(&Arc::new(s.clone()));
            let resources = [Kind::Topic, Kind::Group].into_iter().flat_map(|k| NAMES.map(|n| (k, n)));
            for ((kind, name), serial) in resources.zip(0..) {
                for op in Op::ALL {
                    let got =
                        memo.has(rules.epoch(), serial, op) || rules.allows(principal, from, op, kind, name);
                    if got != model(&s, principal, host, op, kind, name) {
                        return Err(format!(
                            "{principal} from {host}, {op:?} {kind:?} {name}: {got} by {s:?}"
                        ));
                    }
                    if got {
                        memo.keep(rules.epoch(), serial, op);
                    }
                    seen[usize::from(got)] += 1;
                }
            }
            let mut topics = NAMES.iter().flat_map(|n| [n.to_string(), format!("{n}z"), "z".into()]);
            let some = topics.any(|t| model(&s, principal, host, Op::Write, Kind::Topic, &t));
            if some != rules.allows_some_topic(principal, from, Op::Write) {
                return Err(format!("{principal} from {host}, Write on some topic: not {some} by {s:?}"));
            }
        }
    }
    Ok(seen)
}

#[test]
fn compiled_rules_decide_as_the_model_does() {
    let seen = beside_the_model().unwrap();
    assert!(seen.iter().all(|n| *n > 10_000), "denied and allowed: {seen:?}");
}

#[test]
fn the_model_finds_wrong_rules() {
    for rule in [Rule::AllowBeatsDeny, Rule::DenyOfReadHidesDescribe, Rule::DecisionOutlivesEpoch] {
        wrong::set(Some(rule), None);
        assert!(beside_the_model().is_err(), "{rule:?} was not found");
    }
    wrong::set(None, None);
}

/// ALLOW `User:a` to Read the topic `t`.
const READ: Binding<&str> =
    Binding { kind: 2, name: "t", pattern: 3, principal: "User:a", host: "*", op: 3, permission: 3 };

fn rules_of(bindings: &[Binding<&str>]) -> Rules {
    let mut s =
        Security { acls: bindings.iter().map(|b| (b.acl().unwrap(), ())).collect(), ..Security::default() };
    s.hear(BrokerId(1), &on(true));
    Rules::default().after(&Arc::new(s))
}

#[test]
fn a_broker_without_metadata_allows_nothing() {
    let rules = Rules::default();
    assert!(rules.is_on() && !rules.allows("User:a", HERE, Op::Read, Kind::Topic, "t"));
    assert!(rules.after(&Arc::default()).allows("User:a", HERE, Op::Read, Kind::Topic, "t"));
}

#[test]
fn a_right_of_its_own_comes_only_by_the_very_name() {
    let reads =
        |all: &[Binding<&str>], who| rules_of(all).allows_by_name(who, HERE, Op::Read, Kind::Topic, "t");
    assert!(reads(&[READ], "User:a") && reads(&[], "User:root") && !reads(&[], "User:a"));
    assert!(!reads(&[Binding { name: "*", ..READ }, Binding { pattern: 4, ..READ }], "User:a"));
    assert!(!reads(&[READ, Binding { name: "*", permission: 2, ..READ }], "User:a"));
}

#[test]
fn numbers_that_do_not_fit_a_slot_are_not_taken_for_others() {
    let memo = Memo::default();
    memo.keep(1, 0, Op::Read);
    assert!(memo.has(1, 0, Op::Read));
    assert!(!memo.has(0, 1 << 30, Op::Read) && !memo.has(1 + (1 << 30), 0, Op::Read));
}

#[test]
fn a_connection_remembers_many_topics_but_not_without_bound() {
    let memo = Memo::default();
    let known = |epoch| (0..20_000).filter(|serial| memo.has(epoch, *serial, Op::Read)).count();
    (0..1_000).for_each(|serial| memo.keep(1, serial, Op::Read));
    assert_eq!((known(1), known(2)), (1_000, 0));
    (0..20_000).for_each(|serial| memo.keep(2, serial, Op::Read));
    assert!(known(1) == 0 && known(2) < 5_000);
}

#[test]
fn only_whole_acls_can_be_created() {
    let long = "x".repeat(5000);
    for bad in [
        Binding { kind: 1, ..READ },
        Binding { kind: 4, ..READ },
        Binding { name: "", ..READ },
        Binding { pattern: 2, ..READ },
        Binding { principal: "alice", ..READ },
        Binding { host: long.as_str(), ..READ },
        Binding { op: 16, ..READ },
        Binding { permission: 1, ..READ },
    ] {
        assert!(bad.acl().is_err(), "{bad:?}");
    }
    assert_eq!(READ.acl().unwrap().to_string(), "ALLOW User:a from * to Read Topic:LITERAL:t");
}

#[test]
fn filters_match_by_their_pattern_type() {
    let acls = [("tt", 3), ("tt", 4), ("t", 4), ("*", 3), ("*", 4)]
        .map(|(name, pattern)| Binding { name, pattern, ..READ }.acl().unwrap());
    let all = Filter { kind: 1, name: None, pattern: 1, principal: None, host: None, op: 1, permission: 1 };
    let found = |f: Filter<'_>| (0..5).filter(|i| f.matches(&acls[*i])).collect::<Vec<_>>();
    let named = [1, 2, 3, 4].map(|pattern| found(Filter { name: Some("tt"), pattern, ..all }));
    assert_eq!(named, [vec![0, 1], vec![0, 1, 2, 3], vec![0], vec![1]]);
    assert_eq!(found(Filter { pattern: 4, ..all }), [1, 2, 4]);
    for other in [
        Filter { kind: 3, ..all },
        Filter { principal: Some("User:*"), ..all },
        Filter { host: Some("127.0.0.1"), ..all },
        Filter { op: 2, ..all },
        Filter { permission: 2, ..all },
    ] {
        assert!(other.check().is_ok() && found(other).is_empty(), "{other:?}");
    }
    assert!(Filter { pattern: 0, ..all }.check().is_err());
}

#[test]
fn a_start_proposes_only_news_and_warns_of_what_is_open() {
    let (me, broker) =
        (BrokerId(1), metadata::Broker { level: metadata::LEVEL, ..metadata::Broker::default() });
    let mut image = Image { brokers: [(me, broker)].into(), ..Image::default() };
    for quiet in [AclWish::Unsaid, AclWish::Off] {
        assert_eq!(wish(&image, me, 0, &quiet), Ok(None));
        assert!(remarks(&image.security, &quiet, false).is_empty());
        assert!(remarks(&image.security, &quiet, true)[0].contains("may do everything"));
    }
    let command = wish(&image, me, 0, &on(false)).unwrap().unwrap();
    metadata::machine::apply(&mut image, &command);
    assert_eq!(wish(&image, me, 0, &on(false)), Ok(None));
    assert!(remarks(&image.security, &on(false), true).is_empty());
    assert!(remarks(&image.security, &AclWish::Off, true)[0].contains("other brokers (1)"));
}
