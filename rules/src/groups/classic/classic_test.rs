//! A classic group: who is told what and when, and on which clock.

use super::{Action, Group, GroupState, JoinAnswer, JoinRequest, SyncAnswer};
use crate::clock::Now;
use crate::groups::GroupConfig;
use bytes::Bytes;
use protocol::ErrorCode;

const REBALANCE_MS: i64 = 20_000;
const SESSION_MS: i64 = 10_000;

struct Rig {
    group: Group<u32>,
    now: Now,
    out: Vec<Action<u32>>,
}

fn request(name: &str) -> JoinRequest {
    JoinRequest {
        session_timeout_ms: SESSION_MS as i32,
        rebalance_timeout_ms: REBALANCE_MS as i32,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::from_static(b"s"))],
        fresh_id: name.into(),
        ..JoinRequest::default()
    }
}

impl Rig {
    fn new(initial_rebalance_delay_ms: i32) -> Rig {
        let config = GroupConfig { initial_rebalance_delay_ms, ..GroupConfig::default() };
        let now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };
        Rig { group: Group::new(config, now), now, out: Vec::new() }
    }

    fn join(&mut self, token: u32, r: JoinRequest) {
        self.group.join(self.now, r, token, &mut self.out);
    }

    fn sync(&mut self, token: u32, member: &str, shares: &[(&str, &'static str)]) {
        let shares = shares.iter().map(|(m, s)| (m.to_string(), Bytes::from(*s))).collect();
        let who = (member, None, self.group.generation());
        self.group.sync(self.now, who, (None, None), shares, token, &mut self.out);
    }

    fn tick(&mut self, after_ms: i64) {
        self.now.mono_ms += after_ms;
        self.group.tick(self.now, &mut self.out);
    }

    fn joins(&mut self) -> Vec<(u32, JoinAnswer)> {
        let mut joins = Vec::new();
        self.out.retain(|a| match a {
            Action::Join(t, a) => {
                joins.push((*t, a.clone()));
                false
            }
            _ => true,
        });
        joins
    }

    fn syncs(&mut self) -> Vec<(u32, SyncAnswer)> {
        let mut syncs = Vec::new();
        self.out.retain(|a| match a {
            Action::Sync(t, a) => {
                syncs.push((*t, a.clone()));
                false
            }
            _ => true,
        });
        syncs
    }

    /// Ends the append of the last record that the group wants.
    fn persisted(&mut self, result: Result<(), ErrorCode>) {
        let last = self.out.iter().rev().find_map(|a| match a {
            Action::Persist(p) => Some(p.number),
            _ => None,
        });
        self.group.on_persisted(self.now, last.expect("a record"), result, &mut self.out);
    }

    /// Two members, `a` leads; both know their shares.
    fn stable() -> Rig {
        let mut r = Rig::new(0);
        r.join(1, request("a"));
        r.join(2, request("b"));
        r.join(3, JoinRequest { member_id: "a".into(), ..request("a") });
        r.joins();
        r.sync(4, "a", &[("a", "left"), ("b", "right")]);
        r.sync(5, "b", &[]);
        r.persisted(Ok(()));
        assert_eq!((r.group.state(), r.syncs().len()), (GroupState::Stable, 2));
        r
    }
}

#[test]
fn shares_are_told_once_they_are_stored() {
    let mut r = Rig::new(0);
    r.join(1, request("a"));
    let (token, answer) = r.joins().remove(0);
    assert_eq!((token, answer.generation, answer.leader.as_str()), (1, 1, "a"));
    r.sync(2, "a", &[("a", "all")]);
    assert!(r.syncs().is_empty(), "the record is under way");
    r.persisted(Ok(()));
    assert_eq!(r.syncs().remove(0).1.assignment, "all");
    assert_eq!(r.group.state(), GroupState::Stable);
}

#[test]
fn shares_that_could_not_be_stored_are_told_to_nobody() {
    let mut r = Rig::new(0);
    r.join(1, request("a"));
    r.sync(2, "a", &[("a", "all")]);
    r.persisted(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    let told = r.syncs();
    assert_eq!(told.len(), 1);
    assert_eq!((told[0].1.error, told[0].1.assignment.len()), (ErrorCode::COORDINATOR_NOT_AVAILABLE, 0));
    assert_eq!(r.group.state(), GroupState::PreparingRebalance);
}

#[test]
fn sessions_run_on_the_monotonic_clock() {
    let mut r = Rig::stable();
    r.now.wall_ms += 1 << 40;
    r.tick(SESSION_MS - 1);
    assert_eq!(r.group.member_count(), 2, "the wall clock jumped, no session ended");
    assert_eq!(r.group.heartbeat(r.now, "b", None, r.group.generation()), ErrorCode::NONE);
    r.now.wall_ms -= 1 << 41;
    r.tick(1);
    assert_eq!(r.group.member_count(), 1, "a was silent for its session");
    assert_eq!(r.group.heartbeat(r.now, "b", None, r.group.generation()), ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn who_does_not_ask_for_its_share_in_time_is_out() {
    let mut r = Rig::new(0);
    r.join(1, request("a"));
    r.join(2, request("b"));
    r.join(3, JoinRequest { member_id: "a".into(), ..request("a") });
    r.sync(4, "a", &[("a", "left"), ("b", "right")]);
    r.persisted(Ok(()));
    // b only sends heartbeats; a as well.
    for _ in 0..REBALANCE_MS / 5_000 - 1 {
        r.tick(5_000);
        for m in ["a", "b"] {
            assert_eq!(r.group.heartbeat(r.now, m, None, r.group.generation()), ErrorCode::NONE);
        }
    }
    r.tick(5_000);
    let generation = r.group.generation();
    assert_eq!(r.group.heartbeat(r.now, "b", None, generation), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(r.group.heartbeat(r.now, "a", None, generation), ErrorCode::REBALANCE_IN_PROGRESS);
}

#[test]
fn who_answers_every_heartbeat_but_never_joins_again_is_out_when_the_rebalance_ends() {
    let mut r = Rig::stable();
    r.join(6, request("c"));
    r.join(7, JoinRequest { member_id: "a".into(), ..request("a") });
    for ms in [6_001, 6_001, 6_001, 1_996] {
        r.tick(ms);
        let told = r.group.heartbeat(r.now, "b", None, 2);
        assert_eq!((told, r.joins().len()), (ErrorCode::REBALANCE_IN_PROGRESS, 0), "b has its time");
    }
    r.tick(1);
    let (tokens, generations): (Vec<u32>, Vec<i32>) =
        r.joins().into_iter().map(|(t, a)| (t, a.generation)).unzip();
    assert_eq!((tokens, generations), (vec![7, 6], vec![3, 3]));
    assert_eq!(r.group.heartbeat(r.now, "b", None, 2), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(r.group.member_count(), 2);
}

#[test]
fn a_group_read_back_is_as_it_was_and_everybody_has_a_fresh_session() {
    let mut r = Rig::stable();
    let stored = r.out.iter().rev().find_map(|a| match a {
        Action::Persist(p) => Some(p.clone()),
        _ => None,
    });
    let before = r.group.members();
    r.now.mono_ms = 7;
    r.group = Group::restored(GroupConfig::default(), r.now, &stored.unwrap());
    assert_eq!((r.group.members(), r.group.generation()), (before, 2));
    assert_eq!(r.group.next_deadline(), Some(7 + SESSION_MS));
    r.tick(SESSION_MS - 1);
    assert_eq!(r.group.heartbeat(r.now, "b", None, 2), ErrorCode::NONE);
    r.tick(1);
    assert_eq!(r.group.heartbeat(r.now, "a", None, 2), ErrorCode::UNKNOWN_MEMBER_ID);
}

#[test]
fn several_leavers_cause_one_rebalance() {
    let mut r = Rig::stable();
    r.join(6, JoinRequest { member_id: "a".into(), ..request("a") });
    assert!(r.joins().is_empty(), "b must come back first");
    let leavers = [("b".to_string(), None), ("nobody".to_string(), None), ("a".to_string(), None)];
    let codes = r.group.leave(r.now, &leavers, &mut r.out);
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::NONE]);
    assert_eq!(r.joins()[0].1.error, ErrorCode::UNKNOWN_MEMBER_ID, "there is no generation in between");
    assert_eq!((r.group.state(), r.group.generation()), (GroupState::Empty, 3));
}

#[test]
fn a_static_member_that_starts_anew_takes_its_place_and_fences_the_old_one() {
    let instance = |id: &str| JoinRequest { instance_id: Some("i".into()), ..request(id) };
    let mut r = Rig::new(0);
    r.join(1, instance("old"));
    let who = ("old", Some("i"), r.group.generation());
    let shares = vec![("old".to_string(), Bytes::from("all"))];
    r.group.sync(r.now, who, (None, None), shares, 2, &mut r.out);
    r.persisted(Ok(()));
    r.joins();
    let generation = r.group.generation();
    r.join(3, instance("new"));
    assert!(r.joins().is_empty(), "answered once it is stored");
    r.persisted(Ok(()));
    let (_, answer) = r.joins().remove(0);
    assert_eq!((answer.error, answer.generation), (ErrorCode::NONE, generation), "no rebalance");
    assert_eq!(r.group.heartbeat(r.now, "old", Some("i"), generation), ErrorCode::FENCED_INSTANCE_ID);
    assert_eq!(r.group.heartbeat(r.now, "new", Some("i"), generation), ErrorCode::NONE);
}

#[test]
fn a_new_group_gathers_as_long_as_members_come() {
    let mut r = Rig::new(3_000);
    r.join(1, request("a"));
    r.tick(2_999);
    r.join(2, request("b"));
    r.tick(1);
    assert!(r.joins().is_empty(), "b came in this window: there is another one");
    r.tick(3_000);
    assert_eq!(r.joins().len(), 2);
    assert_eq!(r.group.generation(), 1);
}

#[test]
fn commits_without_a_generation_need_a_group_without_members() {
    let mut r = Rig::new(0);
    for member in ["", "anybody"] {
        assert_eq!(
            r.group.check_commit(r.now, member, None, -1),
            Ok(()),
            "as Kafka: nobody is asked who he is"
        );
    }
    let mut r = Rig::stable();
    let now = r.now;
    let mut check =
        |member: &str, instance, generation| r.group.check_commit(now, member, instance, generation);
    assert_eq!(check("", None, -1), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(check("anybody", None, -1), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(check("a", None, -1), Err(ErrorCode::ILLEGAL_GENERATION));
    assert_eq!(check("a", None, 1), Err(ErrorCode::ILLEGAL_GENERATION));
    assert_eq!(check("a", Some("i"), 2), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(check("a", None, 2), Ok(()));
}

#[test]
fn a_full_group_takes_back_whom_it_knows_and_nobody_else() {
    let mut r = Rig::new(0);
    r.group = Group::new(GroupConfig { max_size: 2, ..GroupConfig::default() }, r.now);
    let instance = |id: &str| JoinRequest { instance_id: Some("i".into()), ..request(id) };
    let asks_first = |id: &str| JoinRequest { require_known_member: true, ..request(id) };
    r.join(1, instance("a"));
    r.join(2, asks_first("b"));
    r.join(3, asks_first("c"));
    r.join(4, JoinRequest { member_id: "b".into(), ..request("") });
    r.join(5, instance("a2"));
    let told: Vec<_> = r.joins().into_iter().map(|(t, a)| (t, a.error)).collect();
    let (ok, full) = (ErrorCode::NONE, ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(told, [(1, ok), (2, ErrorCode::MEMBER_ID_REQUIRED), (3, full), (5, ok), (4, ok)]);
}

#[test]
fn the_group_speaks_what_all_know_and_most_prefer() {
    let speaks = |name: &str, all: &[&str]| JoinRequest {
        protocols: all.iter().map(|p| (p.to_string(), Bytes::from(format!("{name} {p}")))).collect(),
        ..request(name)
    };
    let mut r = Rig::new(3_000);
    r.join(1, speaks("a", &["x", "range", "sticky"]));
    r.join(2, speaks("b", &["sticky", "range"]));
    r.join(3, speaks("c", &["sticky", "range", "x"]));
    r.join(4, speaks("d", &["x"]));
    r.join(5, JoinRequest { protocol_type: "connect".into(), ..speaks("e", &["range"]) });
    let refused: Vec<_> = r.joins().into_iter().map(|(t, a)| (t, a.error)).collect();
    let inconsistent = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
    assert_eq!(refused, [(4, inconsistent), (5, inconsistent)]);
    r.tick(3_000);
    r.tick(3_000);
    let told = r.joins();
    assert!(told.iter().all(|(_, a)| a.protocol.as_deref() == Some("sticky")), "{told:?}");
    assert_eq!(
        told.iter().map(|(_, a)| a.members.len()).collect::<Vec<_>>(),
        [3, 0, 0],
        "the leader assigns"
    );
    assert_eq!(told[0].1.members[1], ("b".into(), None, Bytes::from("b sticky")));
}

#[test]
fn a_static_leader_that_starts_anew_keeps_its_share_and_does_not_assign() {
    for can_skip_assignment in [true, false] {
        let instance =
            |id: &str| JoinRequest { instance_id: Some("i".into()), can_skip_assignment, ..request(id) };
        let mut r = Rig::new(0);
        r.join(1, instance("old"));
        let shares = vec![("old".to_string(), Bytes::from("all"))];
        r.group.sync(r.now, ("old", Some("i"), 1), (None, None), shares, 2, &mut r.out);
        r.persisted(Ok(()));
        r.joins();
        r.join(3, instance("new"));
        r.persisted(Ok(()));
        let (_, a) = r.joins().remove(0);
        // Old clients would assign anew if they heard that they lead.
        let leader = if can_skip_assignment { "new" } else { "old" };
        assert_eq!((a.leader.as_str(), a.skip_assignment), (leader, can_skip_assignment));
        assert_eq!(a.members.len(), usize::from(can_skip_assignment));
        assert_eq!(r.group.members()[0].assignment, "all");
    }
}

#[test]
fn a_member_that_asks_again_hears_the_same_unless_it_leads_or_wants_something_else() {
    let again = |id: &str| JoinRequest { member_id: id.into(), ..request(id) };
    let mut r = Rig::stable();
    r.join(6, again("b"));
    assert_eq!((r.joins()[0].1.generation, r.group.state()), (2, GroupState::Stable));
    let other = || JoinRequest { protocols: vec![("range".into(), Bytes::from("other"))], ..again("b") };
    r.join(7, other());
    assert_eq!((r.joins().len(), r.group.state()), (0, GroupState::PreparingRebalance));
    // Its client gave up on the first request.
    r.join(8, other());
    assert_eq!(r.joins(), [(7, JoinAnswer::error(ErrorCode::REBALANCE_IN_PROGRESS, "b"))]);
    r.join(9, again("a"));
    assert_eq!(r.joins().into_iter().map(|(t, a)| (t, a.generation)).collect::<Vec<_>>(), [(9, 3), (8, 3)]);
    let mut r = Rig::stable();
    r.join(6, again("a"));
    assert_eq!((r.joins().len(), r.group.state()), (0, GroupState::PreparingRebalance), "the leader");
}

#[test]
fn gathering_ends_with_the_rebalance_timeout_however_many_come() {
    let mut r = Rig::new(3_000);
    let brief = |token: u32| JoinRequest { rebalance_timeout_ms: 7_000, ..request(&format!("m{token}")) };
    r.join(0, brief(0));
    for (ms, token) in
        [(1_000, Some(1)), (2_000, None), (1_000, Some(2)), (2_000, None), (500, Some(3)), (499, None)]
    {
        r.tick(ms);
        token.into_iter().for_each(|t| r.join(t, brief(t)));
        assert!(r.joins().is_empty());
    }
    r.tick(1);
    assert_eq!(r.joins().len(), 4);
}

#[test]
fn a_member_that_only_commits_is_there() {
    let mut r = Rig::stable();
    for _ in 0..5 {
        r.tick(SESSION_MS - 1);
        assert_eq!(r.group.check_commit(r.now, "a", None, 2), Ok(()));
        assert_eq!(r.group.check_txn_commit(r.now, "b", None, 2), Ok(()));
    }
    r.join(6, request("c"));
    assert_eq!(r.group.check_txn_commit(r.now, "b", None, 2), Ok(()), "also while the group rebalances");
    assert_eq!(r.group.check_txn_commit(r.now, "b", None, 1), Err(ErrorCode::ILLEGAL_GENERATION));
    r.tick(SESSION_MS);
    assert_eq!(r.group.check_commit(r.now, "a", None, 2), Err(ErrorCode::UNKNOWN_MEMBER_ID));
}

#[test]
fn an_administrator_puts_a_static_member_out_by_its_instance() {
    let mut r = Rig::new(0);
    r.join(1, JoinRequest { instance_id: Some("i".into()), ..request("a") });
    let leavers = [("", "x"), ("z", "i"), ("", "i")].map(|(id, i)| (id.to_string(), Some(i.to_string())));
    let codes = r.group.leave(r.now, &leavers, &mut r.out);
    assert_eq!(codes, [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::FENCED_INSTANCE_ID, ErrorCode::NONE]);
    assert_eq!((r.group.member_count(), r.group.state()), (0, GroupState::Empty));
}

#[test]
fn all_who_wait_are_told_when_the_group_is_given_up() {
    let gone = ErrorCode::NOT_COORDINATOR;
    let mut r = Rig::new(0);
    r.join(1, request("a"));
    r.join(2, request("b"));
    r.joins();
    r.group.abandon(gone, &mut r.out);
    assert_eq!(r.joins(), [(2, JoinAnswer::error(gone, "b"))]);
    let mut r = Rig::new(0);
    r.join(1, request("a"));
    r.sync(2, "a", &[("a", "all")]);
    r.group.abandon(gone, &mut r.out);
    assert_eq!(r.syncs(), [(2, SyncAnswer { error: gone, ..SyncAnswer::default() })]);
}

#[test]
fn shares_that_are_stored_when_the_next_generation_is_there_are_nobodys() {
    let mut r = Rig::new(0);
    r.join(1, request("a"));
    r.sync(2, "a", &[("a", "all")]);
    r.join(3, request("b"));
    assert_eq!(r.syncs().remove(0).1.error, ErrorCode::REBALANCE_IN_PROGRESS);
    r.join(4, JoinRequest { member_id: "a".into(), ..request("a") });
    r.persisted(Ok(()));
    assert_eq!((r.group.generation(), r.group.state()), (2, GroupState::CompletingRebalance));
    assert!(r.syncs().is_empty());
}

#[test]
fn a_share_is_for_members_that_speak_the_groups_protocol() {
    let mut r = Rig::stable();
    for (token, protocol) in
        [(1, (Some("connect"), None)), (2, (None, Some("sticky"))), (3, (Some("consumer"), Some("range")))]
    {
        r.group.sync(r.now, ("b", None, 2), protocol, Vec::new(), token, &mut r.out);
    }
    let told: Vec<_> = r.syncs().into_iter().map(|(_, a)| (a.error, a.assignment.len())).collect();
    let other = (ErrorCode::INCONSISTENT_GROUP_PROTOCOL, 0);
    assert_eq!(told, [other, other, (ErrorCode::NONE, "right".len())]);
}

/// Mistake: `complete_join` without `m.synced = false`. From the second generation on nobody is put out for it.
#[test]
fn who_asked_for_its_share_once_must_ask_again_in_each_generation() {
    let mut r = Rig::stable();
    for (token, m) in [(6, "a"), (7, "b")] {
        r.join(token, JoinRequest { member_id: m.into(), ..request(m) });
    }
    assert_eq!(r.joins().len(), 2);
    r.sync(8, "a", &[("a", "left"), ("b", "right")]);
    r.persisted(Ok(()));
    let generation = r.group.generation();
    for _ in 0..REBALANCE_MS / 5_000 - 1 {
        r.tick(5_000);
        for m in ["a", "b"] {
            assert_eq!(r.group.heartbeat(r.now, m, None, generation), ErrorCode::NONE);
        }
    }
    r.tick(5_000);
    assert_eq!(r.group.heartbeat(r.now, "b", None, generation), ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(r.group.heartbeat(r.now, "a", None, generation), ErrorCode::REBALANCE_IN_PROGRESS);
}

/// Mistake: `complete_join_if_ready` without `self.awaited.is_empty()`. Each new member would cost two rebalances.
#[test]
fn a_rebalance_waits_for_who_was_given_an_id_and_no_longer_than_its_session() {
    for comes in [true, false] {
        let mut r = Rig::stable();
        r.join(6, JoinRequest { require_known_member: true, ..request("c") });
        assert_eq!(r.joins()[0].1.error, ErrorCode::MEMBER_ID_REQUIRED);
        for (token, m) in [(7, "a"), (8, "b")] {
            r.join(token, JoinRequest { member_id: m.into(), ..request(m) });
        }
        r.tick(SESSION_MS - 1);
        assert!(r.joins().is_empty(), "c may be on its way");
        if comes {
            r.join(9, JoinRequest { member_id: "c".into(), ..request("c") });
            assert_eq!(r.joins().len(), 3);
        } else {
            r.tick(1);
            assert_eq!(r.joins().len(), 2);
        }
    }
}

/// Mistake: `replace_static` that drops the parked join of the old id, or gives it the new one's answer.
#[test]
fn a_static_member_that_starts_anew_while_it_waits_takes_over_the_wait() {
    let instance = |id: &str| JoinRequest { instance_id: Some("i".into()), ..request(id) };
    let mut r = Rig::stable();
    r.join(6, instance("old"));
    r.join(7, instance("new"));
    assert_eq!(r.joins(), [(6, JoinAnswer::error(ErrorCode::FENCED_INSTANCE_ID, "old"))]);
    for (token, m) in [(8, "a"), (9, "b")] {
        r.join(token, JoinRequest { member_id: m.into(), ..request(m) });
    }
    let told: Vec<_> = r.joins().into_iter().map(|(t, a)| (t, a.generation)).collect();
    assert_eq!(told, [(8, 3), (9, 3), (7, 3)]);
}

/// Mistake: `check_commit` without the state: a commit of the old owner would pass beside the new one's.
#[test]
fn a_commit_between_joining_and_being_assigned_is_refused() {
    let mut r = Rig::new(0);
    r.join(1, request("a"));
    assert_eq!(r.group.state(), GroupState::CompletingRebalance);
    assert_eq!(r.group.check_commit(r.now, "a", None, 1), Err(ErrorCode::REBALANCE_IN_PROGRESS));
    assert_eq!(r.group.check_txn_commit(r.now, "a", None, 1), Ok(()));
    // Before a member joins again it says where it stopped.
    let mut r = Rig::stable();
    r.join(6, request("c"));
    assert_eq!(r.group.state(), GroupState::PreparingRebalance);
    assert_eq!(r.group.check_commit(r.now, "b", None, 2), Ok(()));
}

/// Mistake: `restored` without `g.leader = p.leader`. The leader sees new partitions and joins again; taken for a follower
/// it gets its old share, and the new partitions go to nobody.
#[test]
fn who_led_before_a_restart_leads_after_it() {
    let mut r = Rig::stable();
    let stored = r.out.iter().rev().find_map(|a| match a {
        Action::Persist(p) => Some(p.clone()),
        _ => None,
    });
    let mut stored = stored.unwrap();
    stored.leader = Some("b".into());
    r.group = Group::restored(GroupConfig::default(), r.now, &stored);
    r.join(6, JoinRequest { member_id: "a".into(), ..request("a") });
    assert_eq!((r.joins().len(), r.group.state()), (1, GroupState::Stable));
    r.join(7, JoinRequest { member_id: "b".into(), ..request("b") });
    assert_eq!((r.joins().len(), r.group.state()), (0, GroupState::PreparingRebalance));
}
