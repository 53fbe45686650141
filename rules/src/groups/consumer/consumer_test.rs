//! Tests of consumer groups: joins, rebalances that take one step at a time, lost answers, fencing, patterns, static members,
//! members of the classic protocol, and random histories in which no partition ever has two owners.

use super::heartbeat::{LEAVES, LEAVES_FOR_NOW};
use super::*;
use crate::groups::classic::{JoinAnswer, JoinRequest};
use metadata::Image;
use protocol::ErrorCode;
use protocol::ids::TopicId;
use std::sync::Arc;
use wrong::Rule;

// By path, because the test kit depends on this crate.
#[allow(dead_code, unfulfilled_lint_expectations, reason = "it is private here, and only a part is used")]
#[path = "../../../../tests/sim/src/rng.rs"]
mod rng;

#[path = "repeat_test.rs"]
mod repeat;

const CONFIG: fn() -> ConsumerConfig = ConsumerConfig::default;

fn id(n: u8) -> Uuid {
    Uuid([n; 16])
}

fn topics(all: &[(&str, u8, usize)], version: u64) -> Topics {
    let mut image = Image { version, ..Image::default() };
    for (name, n, partitions) in all {
        let partition = metadata::Partition::new(&[protocol::ids::BrokerId(1)]);
        let topic = metadata::Topic {
            grows: false,
            mirrored: None,
            id: TopicId(id(*n)),
            name: name.to_string(),
            partitions: vec![partition; *partitions],
            number: 0,
        };
        image.names.insert(name.to_string(), topic.id);
        image.topics.insert(topic.id, Arc::new(topic));
    }
    Topics::new(Arc::new(image))
}

fn at(mono_ms: i64) -> Now {
    Now { mono_ms, wall_ms: 1_000_000 + mono_ms }
}

/// A group and the clients around it, each of which does what it is told.
struct Rig {
    g: ConsumerGroup,
    topics: Topics,
    now: Now,
    config: ConsumerConfig,
    /// Epoch and partitions of each client.
    clients: BTreeMap<String, (i32, Parts)>,
    /// Those that missed an answer: they say everything again.
    missed: BTreeSet<String>,
}

impl Rig {
    fn new(partitions: usize) -> Rig {
        let topics = topics(&[("t", 1, partitions)], 1);
        Rig {
            g: ConsumerGroup::default(),
            topics,
            now: at(0),
            config: CONFIG(),
            clients: BTreeMap::new(),
            missed: BTreeSet::new(),
        }
    }

    fn ask(&mut self, r: HeartbeatRequest) -> Result<HeartbeatAnswer, ErrorCode> {
        let mut all = self.g.heartbeats(self.now, &self.topics, &self.config, &[r]);
        self.g.take_changes();
        self.g.settled();
        all.remove(0).map_err(|r| r.code)
    }

    fn join(&mut self, member: &str, names: &[&str]) -> Result<HeartbeatAnswer, ErrorCode> {
        let r = join(member, names);
        self.answered(member, r)
    }

    fn answered(&mut self, member: &str, r: HeartbeatRequest) -> Result<HeartbeatAnswer, ErrorCode> {
        let a = self.ask(r)?;
        let client = self.clients.entry(member.to_string()).or_default();
        client.0 = a.member_epoch;
        if let Some(parts) = &a.assignment {
            client.1 = parts.clone();
        }
        Ok(a)
    }

    /// The client says that it is there, and what it has.
    fn beat(&mut self, member: &str) -> Result<HeartbeatAnswer, ErrorCode> {
        let (epoch, owned) = self.clients[member].clone();
        let r = match self.missed.remove(member) {
            true => join(member, &["t"]),
            false => HeartbeatRequest { member_id: member.into(), ..HeartbeatRequest::default() },
        };
        self.answered(member, HeartbeatRequest { member_epoch: epoch, owned: Some(owned), ..r })
    }

    fn has(&self, member: &str) -> Vec<i32> {
        self.clients[member].1.all().map(|(_, p)| p).collect()
    }

    /// Heartbeats until nobody has news.
    fn rest(&mut self) -> usize {
        for round in 1..20 {
            let members: Vec<String> = self.clients.keys().cloned().collect();
            let before = self.clients.clone();
            members.iter().for_each(|m| drop(self.beat(m).unwrap()));
            if self.clients == before && self.g.state() == ConsumerState::Stable {
                return round;
            }
        }
        panic!("never at rest: {:?}", self.g);
    }
}

fn join(member: &str, names: &[&str]) -> HeartbeatRequest {
    HeartbeatRequest {
        member_id: member.into(),
        rebalance_timeout_ms: Some(10_000),
        topics: Some(names.iter().map(|n| n.to_string()).collect()),
        owned: Some(Parts::default()),
        ..HeartbeatRequest::default()
    }
}

/// Mistakes: `held_since` that moves with every epoch, or that outlives another member's turn.
#[test]
fn a_member_has_held_what_it_kept_and_not_what_it_got_back() {
    let mut r = Rig::new(2);
    let first = r.join("a", &["t"]).unwrap().member_epoch;
    r.join("b", &["t"]).unwrap();
    r.rest();
    let (kept, given) = ((id(1), r.has("a")[0]), (id(1), r.has("b")[0]));
    assert!(r.g.has_held_since("a", first, kept));
    assert!(!r.g.has_held_since("a", first, given) && !r.g.has_held_since("b", first, given));
    r.ask(HeartbeatRequest { member_id: "b".into(), member_epoch: LEAVES, ..HeartbeatRequest::default() })
        .unwrap();
    r.clients.remove("b");
    r.rest();
    assert_eq!(r.has("a"), [0, 1]);
    assert!(r.g.has_held_since("a", first, kept) && !r.g.has_held_since("a", first, given));
    assert!(!r.g.has_held_since("a", r.clients["a"].0 + 1, kept), "an epoch that it never had");
}

#[test]
fn a_static_member_that_joins_again_has_held_nothing_before() {
    let mut r = Rig::new(2);
    let named = || HeartbeatRequest { instance_id: Some("i".into()), ..join("a", &["t"]) };
    let first = r.answered("a", named()).unwrap().member_epoch;
    r.join("b", &["t"]).unwrap();
    r.rest();
    let given = (id(1), r.has("b")[0]);
    r.ask(HeartbeatRequest { member_id: "b".into(), member_epoch: LEAVES, ..HeartbeatRequest::default() })
        .unwrap();
    r.clients.remove("b");
    r.rest();
    assert!(r.answered("a", named()).unwrap().member_epoch > first);
    assert!(!r.g.has_held_since("a", first, given));
}

#[test]
fn an_assignment_that_went_to_an_abandoned_connection_is_sent_again() {
    let mut r = Rig::new(4);
    r.join("a", &["t"]).unwrap();
    let member_epoch = r.join("b", &["t"]).unwrap().member_epoch;
    r.beat("a").unwrap();
    r.beat("a").unwrap();
    let late = HeartbeatRequest { member_id: "b".into(), member_epoch, connection: 7, ..Default::default() };
    assert_eq!(r.ask(late).unwrap().assignment.map(|p| p.len()), Some(2), "nobody reads this answer");
    r.beat("b").unwrap();
    assert_eq!(r.has("b"), vec![2, 3]);
    assert!(r.beat("b").unwrap().assignment.is_none(), "once is enough");
}

#[test]
fn partitions_move_one_step_at_a_time() {
    let mut r = Rig::new(4);
    let a = r.join("a", &["t"]).unwrap();
    assert_eq!((a.member_epoch, r.has("a"), r.g.state()), (2, vec![0, 1, 2, 3], ConsumerState::Stable));
    // The second gets nothing before the first has let go.
    let b = r.join("b", &["t"]).unwrap();
    assert_eq!((b.member_epoch, r.has("b"), r.g.state()), (3, vec![], ConsumerState::Reconciling));
    let told = r.beat("a").unwrap();
    assert_eq!((told.member_epoch, r.has("a")), (2, vec![0, 1]), "it keeps its epoch until it has let go");
    assert!(r.beat("b").unwrap().assignment.is_none());
    assert_eq!(r.beat("a").unwrap().member_epoch, 3);
    assert_eq!(r.beat("b").unwrap().assignment.map(|p| p.len()), Some(2));
    assert_eq!((r.has("b"), r.g.state()), (vec![2, 3], ConsumerState::Stable));
    assert!(r.beat("b").unwrap().assignment.is_none(), "nothing new, nothing said");
    // Who leaves is missed at the next heartbeat.
    r.ask(HeartbeatRequest { member_id: "a".into(), member_epoch: LEAVES, ..HeartbeatRequest::default() })
        .unwrap();
    r.clients.remove("a");
    assert_eq!(r.g.state(), ConsumerState::Assigning);
    r.rest();
    assert_eq!(r.has("b"), [0, 1, 2, 3]);
}

#[test]
fn those_that_join_together_are_assigned_together() {
    let mut r = Rig::new(12);
    let all: Vec<HeartbeatRequest> = ["a", "b", "c"].map(|m| join(m, &["t"])).into();
    let answers = r.g.heartbeats(r.now, &r.topics, &r.config, &all);
    let sizes: Vec<usize> =
        answers.iter().map(|a| a.as_ref().unwrap().assignment.as_ref().unwrap().len()).collect();
    assert_eq!(sizes, [4, 4, 4]);
    let changes = r.g.take_changes();
    let targets = changes.iter().filter(|c| matches!(c, Change::Target(..))).count();
    assert_eq!((targets, changes.len()), (3, 3 * 3 + 2), "each record once");
}

#[test]
fn what_cannot_be_stored_never_was() {
    let mut r = Rig::new(4);
    r.join("a", &["t"]).unwrap();
    let before = format!("{:?}", (&r.g.facts, &r.g.current, &r.g.targets, &r.g.owners, r.g.epoch));
    r.g.heartbeats(r.now, &r.topics, &r.config, &[join("b", &["t"])]).remove(0).unwrap();
    assert!(!r.g.take_changes().is_empty());
    r.g.roll_back();
    assert_eq!(format!("{:?}", (&r.g.facts, &r.g.current, &r.g.targets, &r.g.owners, r.g.epoch)), before);
    // So does one of several at once that is refused.
    let bad = HeartbeatRequest { regex: Some("(".into()), ..join("c", &[]) };
    let answers = r.g.heartbeats(r.now, &r.topics, &r.config, &[bad, join("b", &["t"])]);
    assert_eq!(answers[0].as_ref().unwrap_err().code, ErrorCode::INVALID_REGULAR_EXPRESSION);
    assert!(answers[1].is_ok() && r.g.len() == 2);
}

#[test]
fn who_is_not_put_out_after_all_is_watched_again() {
    let mut r = Rig::new(4);
    r.join("a", &["t"]).unwrap();
    let deadline = r.g.next_deadline().unwrap();
    r.now = at(deadline);
    r.g.tick(r.now);
    assert!(r.g.is_empty() && r.g.next_deadline().is_none());
    // The log has no room for that.
    r.g.roll_back();
    assert_eq!((r.g.len(), r.g.next_deadline()), (1, Some(2 * deadline)), "a fresh session");
    // So with a request that is refused after it took a member's place.
    let named = |member: &str| HeartbeatRequest { instance_id: Some("i".into()), ..join(member, &["t"]) };
    r.answered("s", named("s")).unwrap();
    let leave = HeartbeatRequest { member_id: "s".into(), member_epoch: LEAVES_FOR_NOW, ..named("s") };
    r.ask(leave).unwrap();
    let bad = HeartbeatRequest { regex: Some("(".into()), ..named("s2") };
    assert_eq!(r.ask(bad), Err(ErrorCode::INVALID_REGULAR_EXPRESSION));
    assert!(r.g.timers.contains_key("s") && !r.g.timers.contains_key("s2"));
}

#[test]
fn who_leaves_in_the_same_breath_leaves_nothing() {
    let mut r = Rig::new(4);
    r.join("a", &["t"]).unwrap();
    let beat = |member_epoch| HeartbeatRequest {
        member_id: "a".into(),
        member_epoch,
        ..HeartbeatRequest::default()
    };
    let answers = r.g.heartbeats(r.now, &r.topics, &r.config, &[beat(2), beat(LEAVES)]);
    assert_eq!(answers[0].as_ref().unwrap_err().code, ErrorCode::UNKNOWN_MEMBER_ID);
    assert!(answers[1].is_ok() && r.g.current.is_empty() && r.g.owners.is_empty() && r.g.held == 0);
}

#[test]
fn old_epochs_are_fenced_and_lost_answers_are_not() {
    let mut r = Rig::new(4);
    r.join("a", &["t"]).unwrap();
    r.join("b", &["t"]).unwrap();
    let beat = |member: &str, epoch, owned: Option<Parts>| HeartbeatRequest {
        member_id: member.into(),
        member_epoch: epoch,
        owned,
        ..HeartbeatRequest::default()
    };
    assert_eq!(r.ask(beat("x", 1, None)), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(r.ask(beat("a", 9, None)), Err(ErrorCode::FENCED_MEMBER_EPOCH));
    r.rest();
    // The answer with the new epoch was lost: the member still has the old one, and what it was told to keep.
    let kept = r.clients["a"].1.clone();
    assert!(r.ask(beat("a", 2, Some(kept))).is_ok());
    let all = Parts::new([(id(1), vec![0, 1, 2, 3])].into_iter());
    assert_eq!(
        r.ask(beat("a", 2, Some(all.clone()))),
        Err(ErrorCode::FENCED_MEMBER_EPOCH),
        "it has what is another's"
    );
    wrong::set(Some(Rule::MemberEpochIgnored), None);
    let fenced = r.ask(beat("a", 2, Some(all)));
    wrong::set(None, None);
    assert!(fenced.is_ok(), "nothing but this rule fences it");
    let again = r.join("a", &["t"]).unwrap();
    assert!(again.assignment.is_some(), "who is fenced joins again");
}

#[test]
fn the_silent_and_the_unwilling_are_put_out() {
    let mut r = Rig::new(4);
    r.join("a", &["t"]).unwrap();
    r.join("b", &["t"]).unwrap();
    r.beat("a").unwrap();
    // It has 10 s to let go, and goes on saying that it has all.
    let all = Parts::new([(id(1), vec![0, 1, 2, 3])].into_iter());
    for ms in [4_000, 8_000] {
        r.now = at(ms);
        r.clients.get_mut("a").unwrap().1 = all.clone();
        r.g.heartbeats(
            r.now,
            &r.topics,
            &r.config,
            &[HeartbeatRequest {
                member_id: "a".into(),
                member_epoch: 1,
                owned: Some(all.clone()),
                ..HeartbeatRequest::default()
            }],
        );
        r.beat("b").unwrap();
    }
    assert_eq!(r.g.next_deadline(), Some(10_000));
    r.now = at(10_000);
    r.g.tick(r.now);
    r.clients.remove("a");
    r.rest();
    assert_eq!(r.has("b"), [0, 1, 2, 3]);
    r.now = at(r.g.next_deadline().unwrap());
    r.g.tick(r.now);
    assert!(r.g.is_empty() && r.g.next_deadline().is_none());
}

#[test]
fn who_says_all_the_right_things_and_never_lets_go_is_put_out() {
    for says_what_it_has in [true, false] {
        let mut r = Rig::new(4);
        r.join("a", &["t"]).unwrap();
        r.join("b", &["t"]).unwrap();
        let all = r.clients["a"].1.clone();
        let beat = |epoch| HeartbeatRequest {
            member_id: "a".into(),
            member_epoch: epoch,
            owned: says_what_it_has.then(|| all.clone()),
            ..HeartbeatRequest::default()
        };
        // It takes every answer's epoch over; the time to let go began with the first.
        let mut epoch = 2;
        for ms in [1_234, 4_321, 8_000, 11_233] {
            r.now = at(ms);
            r.g.tick(r.now);
            epoch = r.ask(beat(epoch)).unwrap().member_epoch;
            r.beat("b").unwrap();
            assert!(r.has("b").is_empty(), "they are still in use");
        }
        r.now = at(11_234);
        r.g.tick(r.now);
        assert_eq!(r.ask(beat(epoch)), Err(ErrorCode::UNKNOWN_MEMBER_ID));
        r.clients.remove("a");
        r.rest();
        assert_eq!(r.has("b"), [0, 1, 2, 3]);
    }
}

#[test]
fn a_steady_member_is_never_put_out_and_a_silent_one_when_its_session_ends() {
    let mut r = Rig::new(4);
    r.join("a", &["t"]).unwrap();
    r.join("b", &["t"]).unwrap();
    r.rest();
    let before = (r.clients.clone(), r.g.group_epoch());
    // Half an hour without news.
    for beat in 1..=41 {
        r.now = at(beat * 43_999);
        r.g.tick(r.now);
        for member in ["a", "b"] {
            assert!(r.beat(member).unwrap().assignment.is_none());
        }
    }
    assert_eq!((r.clients.clone(), r.g.group_epoch()), before);
    let last = r.now.mono_ms;
    r.now = at(last + 44_999);
    r.beat("b").unwrap();
    r.g.tick(r.now);
    assert_eq!(r.g.len(), 2);
    r.now = at(last + 45_000);
    r.g.tick(r.now);
    assert_eq!((r.g.len(), r.beat("a")), (1, Err(ErrorCode::UNKNOWN_MEMBER_ID)));
}

#[test]
fn a_group_read_back_is_as_it_was_and_watches_everybody_anew() {
    let mut r = Rig::new(4);
    let named = |r: HeartbeatRequest| HeartbeatRequest { instance_id: Some("i".into()), ..r };
    let says_all = HeartbeatRequest {
        rack_id: Some("r".into()),
        client_id: "c".into(),
        client_host: "h".into(),
        assignor: Some("range".into()),
        ..named(join("a", &["u", "t", "t"]))
    };
    let all = Parts::new([(id(1), vec![0, 1, 2, 3])].into_iter());
    let beat = HeartbeatRequest { member_id: "a".into(), member_epoch: 2, ..HeartbeatRequest::default() };
    let keeps_all = HeartbeatRequest { owned: Some(all.clone()), ..named(beat) };
    let mut back = ConsumerGroup::default();
    for request in [says_all, join("b", &["t"]), keeps_all] {
        r.g.heartbeats(r.now, &r.topics, &r.config, &[request]).remove(0).unwrap();
        r.g.take_changes().into_iter().for_each(|c| back.replay(c));
        r.g.settled();
    }
    let view = back.view(&r.config);
    assert_eq!(view, r.g.view(&r.config));
    let a = &view.members[0];
    assert_eq!((&a.assigned, a.target.len()), (&all, 2), "what it has yet to let go of is its own");
    // A steady member leaves out what has not changed.
    assert_eq!((a.facts.rack_id.as_deref(), a.facts.assignor.as_deref()), (Some("r"), Some("range")));
    assert_eq!((&a.facts.topics[..], a.facts.rebalance_timeout_ms), (&["t".into(), "u".into()][..], 10_000));
    back.resume(at(100), &r.config);
    assert_eq!(back.next_deadline(), Some(10_100), "it has its time to let go");
    back.dissolve();
    back.take_changes().into_iter().for_each(|c| r.g.replay(c));
    assert!(back.is_gone() && r.g.is_gone(), "and nothing is left on record");
}

#[test]
fn a_full_group_and_an_unknown_assignor_are_refused_and_members_go_on() {
    let mut r = Rig::new(4);
    r.config.max_size = 1;
    r.join("a", &["t"]).unwrap();
    assert_eq!(r.join("b", &["t"]), Err(ErrorCode::GROUP_MAX_SIZE_REACHED));
    let odd = HeartbeatRequest { assignor: Some("odd".into()), ..join("a", &["t"]) };
    assert_eq!(r.ask(odd), Err(ErrorCode::UNSUPPORTED_ASSIGNOR));
    assert_eq!((r.beat("a").unwrap().member_epoch, r.g.len()), (2, 1));
}

#[test]
fn a_static_member_comes_back_to_what_it_had() {
    let mut r = Rig::new(4);
    let named = |member: &str| HeartbeatRequest { instance_id: Some("i".into()), ..join(member, &["t"]) };
    r.answered("a", named("a")).unwrap();
    r.join("b", &["t"]).unwrap();
    r.rest();
    let (had, epoch) = (r.has("a"), r.g.group_epoch());
    assert_eq!(r.ask(named("a2")), Err(ErrorCode::UNRELEASED_INSTANCE_ID));
    let leaves = |member: &str, member_epoch| HeartbeatRequest {
        member_id: member.into(),
        member_epoch,
        instance_id: Some("i".into()),
        ..HeartbeatRequest::default()
    };
    assert_eq!(r.ask(leaves("x", LEAVES_FOR_NOW)), Err(ErrorCode::FENCED_INSTANCE_ID));
    assert_eq!(r.ask(leaves("a", LEAVES_FOR_NOW)).unwrap().member_epoch, LEAVES_FOR_NOW);
    assert!(r.beat("b").unwrap().assignment.is_none(), "nobody takes its partitions");
    r.clients.remove("a");
    r.answered("a2", named("a2")).unwrap();
    assert_eq!((r.has("a2"), r.g.group_epoch()), (had, epoch), "no rebalance");
    assert_eq!(r.ask(leaves("a", LEAVES)), Err(ErrorCode::FENCED_INSTANCE_ID));
}

#[test]
fn topics_that_change_are_assigned_anew() {
    let mut r = Rig::new(2);
    r.join("a", &["t", "later"]).unwrap();
    let pattern = HeartbeatRequest { regex: Some("l.*".into()), ..join("b", &[]) };
    r.answered("b", pattern).unwrap();
    r.rest();
    assert_eq!((r.has("a"), r.has("b")), (vec![0, 1], vec![]));
    r.topics = topics(&[("t", 1, 3), ("later", 2, 2), ("xlater", 3, 1)], 2);
    r.now = at(5_000);
    r.rest();
    let names = |m: &str| r.clients[m].1.topics().map(|(t, _)| t.0[0]).collect::<Vec<u8>>();
    assert_eq!(r.clients["a"].1.len() + r.clients["b"].1.len(), 5);
    assert!(names("b") == [2] && r.g.subscribed().contains("later") && !r.g.subscribed().contains("xlater"));
    r.topics = topics(&[("t", 1, 3)], 3);
    r.now = at(10_000);
    r.rest();
    assert!(r.has("b").is_empty());
}

fn blob(names: &[&str], owned: &[i32]) -> Bytes {
    use protocol::Message;
    use protocol::message::data::ConsumerProtocolSubscription;
    use protocol::message::data::consumer_protocol_subscription::TopicPartition;
    use protocol::primitive::Writer;
    let owned = vec![TopicPartition { topic: "t".into(), partitions: owned.to_vec() }];
    let s = ConsumerProtocolSubscription {
        topics: names.iter().map(|n| (*n).into()).collect(),
        owned_partitions: owned,
        ..Default::default()
    };
    let mut out = bytes::BytesMut::from(&[0u8, 1][..]);
    s.encode(&mut Writer::new(&mut out, &mut Vec::new()), 1);
    out.freeze()
}

/// A JoinGroup that gets the member id "old".
fn classic(member: &str) -> JoinRequest {
    JoinRequest {
        member_id: member.into(),
        fresh_id: "old".into(),
        session_timeout_ms: 9_000,
        rebalance_timeout_ms: 9_000,
        protocol_type: "consumer".into(),
        protocols: vec![("cooperative-sticky".into(), blob(&["t"], &[]))],
        require_known_member: true,
        ..JoinRequest::default()
    }
}

impl Rig {
    /// "new" has all four partitions, and "old" has just joined by the classic protocol, in generation 3.
    fn of_both_protocols() -> Rig {
        let mut r = Rig::new(4);
        r.join("new", &["t"]).unwrap();
        r.classic_join(&classic(""));
        let a = r.classic_join(&classic("old"));
        assert_eq!((a.error, a.generation, a.leader.as_str()), (ErrorCode::NONE, 3, ""));
        r
    }

    fn classic_join(&mut self, request: &JoinRequest) -> JoinAnswer {
        self.g.join(self.now, &self.topics, &self.config, request)
    }

    /// The error, and the number of partitions that "old" gets.
    fn classic_sync(&mut self, generation: i32) -> (ErrorCode, usize) {
        let who = ("old", None, generation);
        let a = self.g.sync(self.now, &self.topics, &self.config, who, (Some("consumer"), None));
        (a.error, embedded::assigned(&a.assignment, &self.topics).unwrap().len())
    }
}

#[test]
fn a_classic_member_needs_an_id_and_the_protocol_type_of_consumers() {
    let mut r = Rig::new(4);
    r.join("new", &["t"]).unwrap();
    let a = r.classic_join(&classic(""));
    assert_eq!((a.error, a.member_id.as_str(), r.g.len()), (ErrorCode::MEMBER_ID_REQUIRED, "old", 1));
    let other = JoinRequest { protocol_type: "connect".into(), ..classic("old") };
    assert_eq!(r.classic_join(&other).error, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
}

#[test]
fn a_classic_member_gets_its_partitions_once_the_others_have_released_them() {
    let mut r = Rig::of_both_protocols();
    let heartbeat = |r: &mut Rig| r.g.classic_heartbeat(r.now, &r.config, ("old", None, 3));
    assert_eq!(r.classic_sync(2).0, ErrorCode::ILLEGAL_GENERATION);
    assert_eq!(r.classic_sync(3), (ErrorCode::NONE, 0));
    assert_eq!(heartbeat(&mut r), ErrorCode::NONE);
    r.rest_new();
    assert_eq!(heartbeat(&mut r), ErrorCode::REBALANCE_IN_PROGRESS);
    assert_eq!(r.classic_join(&classic("old")).generation, 3);
    assert_eq!(r.classic_sync(3), (ErrorCode::NONE, 2));
}

#[test]
fn a_commit_is_refused_with_the_code_of_its_members_protocol() {
    let mut r = Rig::of_both_protocols();
    r.rest_new();
    let is_txn = false;
    let commit = |member, epoch, version| r.g.check_commit(member, epoch, is_txn, version >= 9);
    let (old_version, new_version) = (8, 9);
    assert_eq!(commit("old", 3, old_version), Ok(()));
    assert_eq!(commit("old", 2, old_version), Err(ErrorCode::ILLEGAL_GENERATION));
    assert_eq!(commit("new", 3, old_version), Err(ErrorCode::UNSUPPORTED_VERSION));
    assert_eq!(commit("new", 2, new_version), Err(ErrorCode::STALE_MEMBER_EPOCH));
}

#[test]
fn a_group_becomes_classic_when_the_last_member_of_the_new_protocol_leaves() {
    let mut r = Rig::of_both_protocols();
    assert!(!r.g.must_downgrade(&r.config));
    r.ask(HeartbeatRequest { member_id: "new".into(), member_epoch: LEAVES, ..HeartbeatRequest::default() })
        .unwrap();
    assert!(r.g.must_downgrade(&r.config));
    let classic = r.g.downgraded(r.now, &r.topics);
    assert_eq!(
        (classic.generation, classic.members.len(), classic.protocol.as_deref()),
        (3, 1, Some("cooperative-sticky"))
    );
}

#[test]
fn a_classic_leave_answers_for_each_member() {
    let codes = Rig::of_both_protocols().g.classic_leave(&[("old".into(), None), ("x".into(), None)]);
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::UNKNOWN_MEMBER_ID]);
}

/// A member of the classic protocol in a group of the new one: its generation.
fn with_classic_member(r: &mut Rig) -> i32 {
    r.join("new", &["t"]).unwrap();
    let old = JoinRequest {
        fresh_id: "old".into(),
        session_timeout_ms: 5_000,
        rebalance_timeout_ms: 7_000,
        protocol_type: "consumer".into(),
        protocols: vec![("cooperative-sticky".into(), blob(&["t"], &[]))],
        ..JoinRequest::default()
    };
    let topics = r.topics.clone();
    r.g.join(r.now, &topics, &r.config, &old).generation
}

#[test]
fn a_classic_member_that_hears_of_a_rebalance_and_never_joins_again_is_put_out() {
    let mut r = Rig::new(4);
    let who = ("old", None, with_classic_member(&mut r));
    let topics = r.topics.clone();
    assert!(r.g.sync(r.now, &topics, &r.config, who, (None, None)).error.is_ok());
    // The other one lets go: there is something to join for.
    r.rest_new();
    for ms in [1_100, 4_700, 8_099] {
        r.now = at(ms);
        r.g.tick(r.now);
        assert_eq!(r.g.classic_heartbeat(r.now, &r.config, who), ErrorCode::REBALANCE_IN_PROGRESS, "{ms}");
    }
    r.now = at(8_100);
    r.g.tick(r.now);
    assert_eq!(r.g.classic_heartbeat(r.now, &r.config, who), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn a_classic_member_that_joins_and_never_asks_for_its_share_is_put_out() {
    let mut r = Rig::new(4);
    let who = ("old", None, with_classic_member(&mut r));
    for ms in [3_300, 6_999] {
        r.now = at(ms);
        r.g.tick(r.now);
        assert_eq!(r.g.classic_heartbeat(r.now, &r.config, who), ErrorCode::NONE, "{ms}");
    }
    r.now = at(7_000);
    r.g.tick(r.now);
    assert_eq!(r.g.classic_heartbeat(r.now, &r.config, who), ErrorCode::UNKNOWN_MEMBER_ID);
}

impl Rig {
    /// Who is fenced gives up everything and joins again.
    fn go_on(&mut self, member: &str) {
        if self.beat(member).is_err() {
            self.clients.remove(member);
            self.missed.remove(member);
            drop(self.join(member, &["t"]));
        }
    }

    fn rest_new(&mut self) {
        for _ in 0..3 {
            self.beat("new").unwrap();
        }
    }
}

/// Clients that join, leave, go silent and miss answers, while topics grow. Returns false if a partition ever had two owners.
fn history(seed: u64) -> bool {
    let mut random = rng::Rng::new(seed);
    let mut next = |n: u64| random.below(n);
    let mut r = Rig::new(1 + next(9) as usize);
    // What each client uses: it lets go only of what it was told to.
    for step in 0..200 {
        r.now = at(step * 500);
        let m = format!("m{}", next(5));
        match next(12) {
            0..3 if !r.clients.contains_key(&m) => drop(r.join(&m, &["t"])),
            3 if r.clients.remove(&m).is_some() => {
                let leave =
                    HeartbeatRequest { member_id: m, member_epoch: LEAVES, ..HeartbeatRequest::default() };
                drop(r.ask(leave));
            }
            4 => r.topics = topics(&[("t", 1, 1 + next(12) as usize)], 2 + step as u64),
            // The answer is lost: the client still has what it had.
            5 if r.clients.contains_key(&m) => {
                let before = r.clients[&m].clone();
                drop(r.beat(&m));
                r.clients.insert(m.clone(), before);
                r.missed.insert(m);
            }
            _ if r.clients.contains_key(&m) => r.go_on(&m),
            _ => {}
        }
        let mut owners = BTreeSet::new();
        if r.clients.values().flat_map(|(_, parts)| parts.all()).any(|p| !owners.insert(p)) {
            return false;
        }
    }
    // Left alone, it comes to rest.
    for _ in 0..20 {
        let members: Vec<String> = r.clients.keys().cloned().collect();
        members.iter().for_each(|m| r.go_on(m));
    }
    assert!(r.clients.is_empty() || r.g.state() == ConsumerState::Stable, "seed {seed}: {:?}", r.g);
    true
}

#[test]
fn no_partition_ever_has_two_owners() {
    (0..300).for_each(|seed| assert!(history(seed), "seed {seed}"));
    wrong::set(Some(Rule::PartitionBeforeRevoked), None);
    let found = (0..300).find(|seed| !history(*seed));
    wrong::set(None, None);
    assert!(found.is_some(), "two owners are not found");
}

#[test]
fn patterns_of_members_that_left_leave_room_for_others() {
    let mut r = Rig::new(1);
    let of = |m: usize| HeartbeatRequest { regex: Some(format!("t{m}.*")), ..join(&format!("m{m}"), &[]) };
    for m in 0..100 {
        r.ask(of(m)).unwrap();
    }
    for m in 0..100 {
        let leave = HeartbeatRequest {
            member_id: format!("m{m}"),
            member_epoch: LEAVES,
            ..HeartbeatRequest::default()
        };
        r.ask(leave).unwrap();
    }
    assert!(r.ask(of(100)).is_ok(), "nobody has any of them any more");
}

/// Mistake: `take_in` without `forget_regexes`. After a hundred changes the member is refused.
#[test]
fn a_pattern_that_a_member_gives_up_is_forgotten() {
    let mut r = Rig::new(1);
    for i in 0..150 {
        r.ask(HeartbeatRequest { regex: Some(format!("t{i}.*")), ..join("a", &[]) }).unwrap();
    }
    assert_eq!(r.g.regexes.len(), 1);
}

/// Mistake: `leave` without `t.revoke = None`. A static member that restarts while it lets go loses its place.
#[test]
fn a_static_member_that_stops_while_it_lets_go_has_its_session_to_come_back() {
    let mut r = Rig::new(4);
    let named = |r: HeartbeatRequest| HeartbeatRequest { instance_id: Some("i".into()), ..r };
    let beat = |member_epoch| HeartbeatRequest {
        member_id: "a".into(),
        member_epoch,
        ..HeartbeatRequest::default()
    };
    r.answered("a", named(join("a", &["t"]))).unwrap();
    r.join("b", &["t"]).unwrap();
    let owned = Some(r.clients["a"].1.clone());
    r.ask(named(HeartbeatRequest { owned, ..beat(2) })).unwrap();
    assert_eq!(r.g.next_deadline(), Some(10_000), "so long has it to let go");
    r.ask(named(beat(LEAVES_FOR_NOW))).unwrap();
    r.now = at(44_999);
    r.g.tick(r.now);
    assert_eq!(r.g.len(), 2);
}

/// Mistake: `assignor` that takes the default, or the one with the fewest votes.
#[test]
fn the_assignor_that_most_members_ask_for_is_taken() {
    let mut r = Rig::new(4);
    for (member, assignor) in
        [("a", Some("range")), ("b", Some("uniform")), ("c", Some("range")), ("d", None)]
    {
        r.ask(HeartbeatRequest { assignor: assignor.map(Into::into), ..join(member, &["t"]) }).unwrap();
    }
    assert_eq!(r.g.view(&r.config).assignor, "range");
    for member in ["a", "c"] {
        let leave = HeartbeatRequest {
            member_id: member.into(),
            member_epoch: LEAVES,
            ..HeartbeatRequest::default()
        };
        r.ask(leave).unwrap();
    }
    assert_eq!(r.g.view(&r.config).assignor, "uniform");
}

/// Mistake: `classic_leave` without `bump`. Its partitions would go to nobody.
#[test]
fn what_a_classic_member_leaves_behind_goes_to_the_others() {
    let mut r = Rig::new(4);
    with_classic_member(&mut r);
    r.rest_new();
    assert_eq!(r.has("new"), [0, 1]);
    assert_eq!(r.g.classic_leave(&[("old".into(), None)]), [ErrorCode::NONE]);
    r.rest_new();
    assert_eq!(r.has("new"), [0, 1, 2, 3]);
}

/// Mistake: `touch` with the broker's session timeout for everybody.
#[test]
fn a_classic_member_has_the_session_that_it_asked_for() {
    let mut r = Rig::new(4);
    let who = ("old", None, with_classic_member(&mut r));
    let topics = r.topics.clone();
    assert!(r.g.sync(r.now, &topics, &r.config, who, (None, None)).error.is_ok());
    r.now = at(4_999);
    r.g.tick(r.now);
    assert_eq!(r.g.len(), 2);
    r.now = at(5_000);
    r.g.tick(r.now);
    assert_eq!(r.g.len(), 1);
}

/// Mistakes: `upgrade` that forgets what members have; `can_upgrade` without the policy. Only the client suite with a JVM would
/// see the first.
#[test]
fn members_of_a_classic_group_keep_what_they_have_when_it_changes_its_protocol() {
    use crate::groups::classic::{Group, Persist, PersistedMember};
    let mut r = Rig::new(4);
    let member = |name: &str, partitions: Vec<i32>| PersistedMember {
        member_id: name.into(),
        instance_id: None,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout_ms: 9_000,
        session_timeout_ms: 9_000,
        subscription: blob(&["t"], &partitions),
        assignment: embedded::assignment(&Parts::new([(id(1), partitions)].into_iter()), &r.topics, 1),
    };
    let state = Persist {
        number: 0,
        generation: 5,
        protocol_type: "consumer".into(),
        protocol: Some("range".into()),
        leader: Some("x".into()),
        state_ms: 0,
        members: vec![member("x", vec![0, 1]), member("y", vec![2, 3])],
    };
    let classic: Group<u32> = Group::restored(crate::groups::GroupConfig::default(), r.now, &state);
    assert!(can_upgrade(&classic, &r.topics, &r.config));
    let stays = ConsumerConfig { migration: Migration { upgrade: false, downgrade: true }, ..CONFIG() };
    assert!(!can_upgrade(&classic, &r.topics, &stays));
    r.g.upgrade(r.now, &r.topics, &r.config, &classic);
    let new = r.join("new", &["t"]).unwrap();
    assert_eq!((new.member_epoch, r.has("new")), (6, vec![]), "all of it is in use");
    for name in ["x", "y"] {
        let told = r.g.classic_heartbeat(r.now, &r.config, (name, None, 5));
        assert_eq!(told, ErrorCode::REBALANCE_IN_PROGRESS);
    }
}

#[test]
fn a_pattern_stands_for_what_all_its_members_may_describe() {
    use crate::security::access::{Binding, Rules};
    let after = |rules: &Rules, grants: &[(&str, &str)]| {
        let acls = grants.iter().map(|&(principal, name)| {
            let read = Binding { kind: 2, name, pattern: 3, principal, host: "*", op: 3, permission: 3 };
            (read.acl().unwrap(), ())
        });
        let security = metadata::Security { acls: acls.collect(), is_on: true, ..Default::default() };
        Arc::new(rules.after(&Arc::new(security)))
    };
    let asks = |rules: &Arc<Rules>, who: &str| HeartbeatRequest {
        regex: Some("t.*".into()),
        visible_topics: Some(VisibleTopics {
            rules: rules.clone(),
            who: (who.into(), [127, 0, 0, 1].into()),
        }),
        ..join(who, &[])
    };
    let subscribed = |r: &Rig| Vec::from_iter(r.g.subscribed());
    let mut r = Rig::new(1);
    r.topics = topics(&[("t1", 1, 1), ("t2", 2, 1), ("t3", 3, 1)], 1);
    let first = after(&Rules::default(), &[("User:*", "t1"), ("User:a", "t2")]);
    let assigned = r.ask(asks(&first, "User:a")).unwrap().assignment;
    assert_eq!(assigned, Some(Parts::new([(id(1), vec![0]), (id(2), vec![0])].into_iter())));
    for who in ["User:b", "User:a"] {
        r.ask(asks(&first, who)).unwrap();
        assert_eq!(subscribed(&r), ["t1"], "whoever asked last");
    }
    r.ask(HeartbeatRequest { member_epoch: LEAVES, ..asks(&first, "User:b") }).unwrap();
    assert_eq!(subscribed(&r), ["t1", "t2"]);
    for rules in [after(&first, &[("User:a", "t3")]), first] {
        r.ask(asks(&rules, "User:a")).unwrap();
        assert_eq!(subscribed(&r), ["t3"], "the newest rules count");
    }
    r.ask(HeartbeatRequest { regex: Some("t.*".into()), ..join("User:a", &[]) }).unwrap();
    assert_eq!(subscribed(&r), ["t1", "t2", "t3"], "ACLs are off");
}
