//! The coordinator's machine: what is visible when, and what happens when appends end late, badly or not at all.

use super::*;
use crate::groups::classic::{Persist, PersistedMember};
use crate::groups::consumer::{Change, ClassicFacts, Current, Facts, HeartbeatRequest};

const STORED: Outcome = Outcome::Stored { base_offset: 0 };
use bytes::Bytes;

type Machine = Coordinator<u32>;

const NOW: Now = Now { mono_ms: 1_000, wall_ms: 1_700_000_000_000 };

fn machine() -> Machine {
    Coordinator::new(GroupConfig::default(), 3, 1 << 20)
}

fn item(topic: &str, partition: i32, offset: i64) -> CommitItem {
    CommitItem { topic: topic.into(), partition, offset, leader_epoch: 0, metadata: String::new() }
}

fn commit(c: &mut Machine, token: u32, items: Vec<CommitItem>) -> Vec<Effect<u32>> {
    let request = CommitRequest { generation: -1, retention_ms: -1, items, ..CommitRequest::default() };
    ask(c, token, Request::Commit { group: "g".into(), request })
}

fn ask(c: &mut Machine, token: u32, request: Request) -> Vec<Effect<u32>> {
    let mut out = Vec::new();
    c.request(NOW, request, token, &mut out);
    out
}

fn finish(c: &mut Machine, number: u64, outcome: Outcome) -> Vec<Effect<u32>> {
    let mut out = Vec::new();
    c.finish(NOW, number, outcome, &mut out);
    out
}

fn number(out: &[Effect<u32>]) -> u64 {
    let mut numbers = out.iter().filter_map(|e| match e {
        Effect::Append { number, .. } => Some(*number),
        Effect::Reply(..) => None,
    });
    numbers.next().expect("an append")
}

/// Keys of the tombstones in what is to be appended.
fn tombstones(out: &[Effect<u32>]) -> Vec<(String, i32)> {
    let entries = out.iter().filter_map(|e| match e {
        Effect::Append { entries, .. } => Some(entries),
        Effect::Reply(..) => None,
    });
    let keys = entries.flatten().filter_map(|e| match e {
        Entry::Offset { topic, partition, offset: None, .. } => Some((topic.clone(), *partition)),
        _ => None,
    });
    keys.collect()
}

fn codes(out: &[Effect<u32>]) -> Vec<(u32, ErrorCode)> {
    let replies = out.iter().filter_map(|e| match e {
        Effect::Reply(t, Reply::Code(c)) => Some((*t, *c)),
        Effect::Reply(t, Reply::Unavailable) => Some((*t, ErrorCode::COORDINATOR_NOT_AVAILABLE)),
        _ => None,
    });
    replies.collect()
}

fn shown(c: &mut Machine) -> Vec<(String, i32, i64)> {
    match ask(c, 0, Request::Offsets { group: "g".into(), member: None }).pop() {
        Some(Effect::Reply(_, Reply::Offsets(Ok((l, _))))) => {
            l.into_iter().map(|(t, p, o)| (t, p, o.offset)).collect()
        }
        other => panic!("{other:?}"),
    }
}

fn one(offset: i64) -> Vec<(String, i32, i64)> {
    vec![("t".to_string(), 0, offset)]
}

#[test]
fn a_commit_is_seen_once_it_is_stored_and_in_the_order_of_its_record() {
    let mut c = machine();
    let first = number(&commit(&mut c, 1, vec![item("t", 0, 10)]));
    let second = number(&commit(&mut c, 2, vec![item("t", 0, 20)]));
    assert!(shown(&mut c).is_empty());
    // The later one is heard of first: it must not be seen first, or the older commit would win.
    assert!(finish(&mut c, second, STORED).is_empty());
    assert!(shown(&mut c).is_empty());
    assert_eq!(codes(&finish(&mut c, first, STORED)), [(1, ErrorCode::NONE), (2, ErrorCode::NONE)]);
    assert_eq!(shown(&mut c), one(20));
    assert!(finish(&mut c, first, STORED).is_empty(), "it has ended");
}

#[test]
fn a_refused_append_changes_nothing() {
    let mut c = machine();
    let n = number(&commit(&mut c, 1, vec![item("t", 0, 10)]));
    finish(&mut c, n, STORED);
    let n = number(&commit(&mut c, 2, vec![item("t", 0, 20)]));
    let refused = ErrorCode::NOT_COORDINATOR;
    assert_eq!(codes(&finish(&mut c, n, Outcome::Refused(refused))), [(2, refused)]);
    assert_eq!(shown(&mut c), one(10));
}

#[test]
fn deletion_covers_a_commit_under_way_and_expiry_leaves_it_alone() {
    let mut c = machine();
    let first = number(&commit(&mut c, 1, vec![item("t", 0, 10), item("u", 1, 5)]));
    let mut out = Vec::new();
    let late = Now { wall_ms: NOW.wall_ms + (1 << 40), ..NOW };
    c.expire(late, &mut out);
    assert!(out.is_empty(), "nothing is visible, so nothing has expired: {out:?}");
    c.topic_deleted("u", &mut out);
    assert_eq!(tombstones(&out), [("u".to_string(), 1)]);
    let deleted = number(&out);
    let whole = ask(&mut c, 2, Request::Delete { group: "g".into() });
    assert_eq!(tombstones(&whole), [("t".to_string(), 0), ("u".to_string(), 1)]);
    // The tombstones are heard of first. The commit that they followed must not come back.
    finish(&mut c, number(&whole), STORED);
    finish(&mut c, deleted, STORED);
    assert_eq!(codes(&finish(&mut c, first, STORED)).len(), 2);
    assert_eq!((shown(&mut c), c.group_count()), (Vec::new(), 0));
}

#[test]
fn expired_offsets_go_but_not_the_one_that_is_committed_anew() {
    let mut c = machine();
    let n = number(&commit(&mut c, 1, vec![item("t", 0, 10), item("t", 1, 10)]));
    finish(&mut c, n, STORED);
    let again = number(&commit(&mut c, 2, vec![item("t", 0, 20)]));
    let mut out = Vec::new();
    c.expire(Now { wall_ms: NOW.wall_ms + (1 << 40), ..NOW }, &mut out);
    assert_eq!(tombstones(&out), [("t".to_string(), 1)]);
    finish(&mut c, again, STORED);
    finish(&mut c, number(&out), STORED);
    assert_eq!(shown(&mut c), one(20));
}

#[test]
fn an_append_of_unknown_fate_takes_its_partition_out_of_service() {
    let mut c = machine();
    let n = number(&commit(&mut c, 1, vec![item("t", 0, 10)]));
    let other = number(&commit(&mut c, 2, vec![item("t", 0, 20)]));
    let unavailable = ErrorCode::COORDINATOR_NOT_AVAILABLE;
    assert_eq!(codes(&finish(&mut c, n, Outcome::Unknown)), [(1, unavailable), (2, unavailable)]);
    assert!(finish(&mut c, other, STORED).is_empty(), "answered already");
    let group = || "g".to_string();
    for r in [
        Request::Offsets { group: group(), member: None },
        Request::Describe { group: group() },
        Request::Delete { group: group() },
        Request::Leave { group: group(), members: Vec::new() },
        Request::Sync { group: group(), request: SyncRequest::default() },
        Request::Join { group: group(), request: Box::default() },
        Request::Heartbeat { group: group(), member: group(), instance: None, generation: 0 },
    ] {
        assert_eq!(codes(&ask(&mut c, 7, r)), [(7, unavailable)]);
    }
    assert_eq!(codes(&commit(&mut c, 3, vec![item("t", 0, 30)])), [(3, unavailable)]);
    let elsewhere = (0..).map(|i| format!("g{i}")).find(|g| partition_of(g, 3) != partition_of("g", 3));
    let request = CommitRequest { generation: -1, items: vec![item("t", 0, 1)], ..CommitRequest::default() };
    number(&ask(&mut c, 4, Request::Commit { group: elsewhere.unwrap(), request }));
}

fn join_request(metadata: usize) -> JoinRequest {
    JoinRequest {
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), Bytes::from(vec![1; metadata]))],
        fresh_id: format!("m{metadata}"),
        ..JoinRequest::default()
    }
}

fn join(c: &mut Machine, request: JoinRequest) -> ErrorCode {
    match ask(c, 1, Request::Join { group: "g".into(), request: Box::new(request) }).pop() {
        Some(Effect::Reply(_, Reply::Join(a))) => a.error,
        other => panic!("{other:?}"),
    }
}

#[test]
fn members_hold_bounded_memory() {
    let mut c: Machine = Coordinator::new(GroupConfig::default(), 3, 4_000);
    assert_eq!(join(&mut c, join_request(5_000)), ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(c.group_count(), 0, "nothing is left of a group that was refused");
    assert_eq!(join(&mut c, join_request(2_000)), ErrorCode::NONE);
    assert_eq!(join(&mut c, join_request(2_001)), ErrorCode::GROUP_MAX_SIZE_REACHED);
    let members = vec![("m2000".to_string(), None)];
    ask(&mut c, 2, Request::Leave { group: "g".into(), members });
    assert_eq!(join(&mut c, join_request(2_001)), ErrorCode::NONE, "the first one's memory came back");
}

#[test]
fn a_group_that_was_only_asked_for_is_not_remembered() {
    let mut c = machine();
    assert_eq!(
        join(&mut c, JoinRequest { session_timeout_ms: 1, ..join_request(1) }),
        ErrorCode::INVALID_SESSION_TIMEOUT
    );
    assert_eq!(codes(&commit(&mut c, 1, Vec::new())), [(1, ErrorCode::NONE)]);
    assert_eq!(
        join(&mut c, JoinRequest { require_known_member: true, ..join_request(1) }),
        ErrorCode::MEMBER_ID_REQUIRED
    );
    assert_eq!(c.group_count(), 1, "its member may come back with the id");
    let due = c.next_deadline().unwrap();
    c.tick(Now { mono_ms: due, ..NOW }, &mut Vec::new());
    assert_eq!((c.group_count(), c.next_deadline()), (0, None));
}

#[test]
fn loading_takes_later_records_and_tombstones() {
    let offset = |offset| {
        Some(CommittedOffset {
            offset,
            leader_epoch: 0,
            metadata: String::new(),
            commit_ms: 0,
            expire_ms: -1,
        })
    };
    let record = |entry| Loaded::Record { at: 0, producer_id: -1, entry };
    let entry =
        |partition, offset| record(Entry::Offset { group: "g".into(), topic: "t".into(), partition, offset });
    let mut c = machine();
    c.load(
        NOW,
        0,
        vec![
            entry(0, offset(1)),
            entry(1, offset(1)),
            entry(0, offset(2)),
            entry(1, None),
            record(Entry::Other),
        ],
    );
    assert_eq!(shown(&mut c), one(2));
    let mut c = machine();
    c.load(
        NOW,
        0,
        vec![entry(0, offset(1)), entry(0, None), record(Entry::Group { group: "h".into(), state: None })],
    );
    assert_eq!(c.group_count(), 0);
}

fn txn_commit(c: &mut Machine, token: u32, request: CommitRequest) -> Vec<Effect<u32>> {
    ask(c, token, Request::TxnCommit { group: "g".into(), request, producer: (7, 0) })
}

fn txn_ended(c: &mut Machine, at: i64) {
    let ended = EndedTxn { partition: partition_of("g", 3), producer_id: 7, is_commit: true, at };
    ask(c, 9, Request::TxnEnded(ended));
}

#[test]
fn a_refused_offset_is_not_unstable_while_an_older_append_waits() {
    let mut c = machine();
    commit(&mut c, 1, vec![item("u", 0, 1)]);
    let request = CommitRequest { generation: -1, items: vec![item("t", 0, 10)], ..CommitRequest::default() };
    let n = number(&txn_commit(&mut c, 2, request));
    assert_eq!(unstable(&mut c).len(), 1);
    finish(&mut c, n, Outcome::Refused(ErrorCode::INVALID_PRODUCER_EPOCH));
    assert!(unstable(&mut c).is_empty());
}

#[test]
fn offsets_of_an_aborted_transaction_are_nobodys() {
    let shown_after = |rule| {
        let mut c = machine();
        let items = vec![item("t", 0, 10)];
        let n = number(&txn_commit(
            &mut c,
            1,
            CommitRequest { generation: -1, items, ..CommitRequest::default() },
        ));
        finish(&mut c, n, Outcome::Stored { base_offset: 5 });
        wrong::set(rule, None);
        let ended = EndedTxn { partition: partition_of("g", 3), producer_id: 7, is_commit: false, at: 6 };
        ask(&mut c, 9, Request::TxnEnded(ended));
        wrong::set(None, None);
        shown(&mut c)
    };
    assert!(shown_after(None).is_empty());
    assert_eq!(shown_after(Some(Rule::AbortedOffsetShown)), one(10), "nothing but this rule hides them");
}

/// Offsets that an open transaction may still change.
fn unstable(c: &mut Machine) -> Vec<Key> {
    match ask(c, 0, Request::Offsets { group: "g".into(), member: None }).pop() {
        Some(Effect::Reply(_, Reply::Offsets(Ok((_, keys))))) => keys.into_iter().collect(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_marker_waits_for_the_records_before_it_and_for_no_others() {
    let mut c = machine();
    let request = || CommitRequest { generation: -1, items: vec![item("t", 0, 10)], ..Default::default() };
    let first = number(&txn_commit(&mut c, 1, request()));
    let ended = EndedTxn { partition: partition_of("g", 3), producer_id: 7, is_commit: true, at: 6 };
    assert!(ask(&mut c, 9, Request::TxnEnded(ended)).is_empty());
    let others = EndedTxn { producer_id: 8, ..ended };
    assert_eq!(codes(&ask(&mut c, 8, Request::TxnEnded(others))), [(8, ErrorCode::NONE)]);
    assert_eq!((shown(&mut c), unstable(&mut c)), (vec![], vec![("t".to_string(), 0)]));
    let told = finish(&mut c, first, Outcome::Stored { base_offset: 5 });
    assert_eq!(codes(&told), [(1, ErrorCode::NONE), (9, ErrorCode::NONE)]);
    assert_eq!((shown(&mut c), unstable(&mut c)), (one(10), vec![]));
    // The next transaction's: stored, and open.
    let second = number(&txn_commit(&mut c, 2, request()));
    finish(&mut c, second, Outcome::Stored { base_offset: 7 });
    assert_eq!(unstable(&mut c), [("t".to_string(), 0)]);
}

#[test]
fn a_topic_made_anew_takes_no_offsets_over_from_an_open_transaction() {
    let mut c = machine();
    let items = vec![item("t", 0, 10), item("u", 0, 20)];
    let request = CommitRequest { generation: -1, items, ..CommitRequest::default() };
    let n = number(&txn_commit(&mut c, 1, request));
    finish(&mut c, n, Outcome::Stored { base_offset: 5 });
    let mut out = Vec::new();
    c.topic_deleted("t", &mut out);
    assert_eq!(tombstones(&out), [("t".to_string(), 0)]);
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 6 });
    txn_ended(&mut c, 7);
    assert_eq!(shown(&mut c), [("u".to_string(), 0, 20)]);
}

#[test]
fn a_group_of_nothing_but_an_open_transaction_can_be_deleted() {
    let mut c = machine();
    let request = CommitRequest { generation: -1, items: vec![item("t", 0, 1)], ..CommitRequest::default() };
    let n = number(&txn_commit(&mut c, 1, request));
    finish(&mut c, n, Outcome::Stored { base_offset: 5 });
    let deleted = ask(&mut c, 2, Request::Delete { group: "g".into() });
    finish(&mut c, number(&deleted), Outcome::Stored { base_offset: 6 });
    txn_ended(&mut c, 7);
    assert!(shown(&mut c).is_empty());
}

/// `assign()` with a `group.instance.id`: no generation, and nobody else makes the group.
#[test]
fn a_static_consumer_that_assigns_itself_commits_in_transactions() {
    let mut c = machine();
    let items = vec![item("t", 0, 1)];
    let of = |generation, instance_id: Option<&str>| CommitRequest {
        generation,
        items: items.clone(),
        instance_id: instance_id.map(str::to_string),
        ..CommitRequest::default()
    };
    assert_eq!(codes(&txn_commit(&mut c, 1, of(3, None))), [(1, ErrorCode::ILLEGAL_GENERATION)]);
    number(&txn_commit(&mut c, 2, of(-1, Some("i"))));
}

/// A consumer that assigns itself partitions makes a group that never had a member, and so no protocol.
#[test]
fn offsets_of_a_group_without_members_are_deleted() {
    let mut c = machine();
    let out = commit(&mut c, 1, vec![item("t", 0, 7)]);
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 0 });
    let out = ask(&mut c, 2, Request::DeleteOffsets { group: "g".into(), keys: vec![("t".into(), 0)] });
    assert_eq!(tombstones(&out), [("t".to_string(), 0)]);
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 1 });
    assert!(c.group("g").is_some(), "the group outlasts its last offset");
    let out = ask(&mut c, 3, Request::Delete { group: "g".into() });
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 2 });
    assert!(c.group("g").is_none());
}

#[test]
fn offsets_in_use_are_not_deleted() {
    let mut c = machine();
    let out = commit(&mut c, 1, vec![item("t", 0, 7)]);
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 0 });
    // The group has a member and no assignment yet: nobody can tell what it reads.
    assert_eq!(join(&mut c, join_request(1)), ErrorCode::NONE);
    let out = ask(&mut c, 3, Request::DeleteOffsets { group: "g".into(), keys: vec![("t".into(), 0)] });
    let [Effect::Reply(3, Reply::Deleted(Ok(codes)))] = &out[..] else { panic!("{out:?}") };
    assert_eq!((codes[..].to_vec(), shown(&mut c)), (vec![ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC], one(7)));
}

fn heartbeat(c: &mut Machine, token: u32, member: &str, member_epoch: i32) -> Vec<Effect<u32>> {
    let request = Box::new(HeartbeatRequest {
        member_id: member.into(),
        member_epoch,
        rebalance_timeout_ms: Some(1_000),
        topics: Some(vec!["t".into()]),
        owned: Some(Default::default()),
        ..HeartbeatRequest::default()
    });
    ask(c, token, Request::Consumer { group: "g".into(), request })
}

#[test]
fn a_member_of_the_consumer_protocol_hears_what_is_stored() {
    let mut c = machine();
    let out = heartbeat(&mut c, 1, "m", 0);
    assert!(heartbeat(&mut c, 2, "n", 0).is_empty(), "one append at a time");
    let out = finish(&mut c, number(&out), Outcome::Refused(ErrorCode::KAFKA_STORAGE_ERROR));
    // The first is told to ask again, the second is decided on as if it were the first.
    assert!(matches!(out[0], Effect::Reply(1, Reply::Unavailable)), "{out:?}");
    let out = finish(&mut c, number(&out), Outcome::Stored { base_offset: 0 });
    let told = out.iter().find_map(|e| match e {
        Effect::Reply(2, Reply::Heartbeat(Ok(a))) => Some(a.member_epoch),
        _ => None,
    });
    assert_eq!(told, Some(2), "{out:?}");
    assert_eq!(codes(&commit(&mut c, 3, vec![item("t", 0, 7)])), [(3, ErrorCode::UNKNOWN_MEMBER_ID)]);
    // It leaves, and the group can be forgotten.
    let out = heartbeat(&mut c, 4, "n", -1);
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 9 });
    number(&ask(&mut c, 5, Request::Delete { group: "g".into() }));
}

/// A member that reads the topic "t", as version 0 of the consumers' protocol says it.
fn reader_of_t() -> PersistedMember {
    PersistedMember {
        member_id: "m".into(),
        instance_id: None,
        client_id: "c".into(),
        client_host: "/127.0.0.1".into(),
        rebalance_timeout_ms: 10_000,
        session_timeout_ms: 10_000,
        subscription: Bytes::from_static(b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff"),
        assignment: Bytes::new(),
    }
}

#[test]
fn a_group_with_members_keeps_the_offsets_that_it_reads() {
    let committed = |topic: &str| {
        let offset = CommittedOffset {
            offset: 1,
            leader_epoch: 0,
            metadata: String::new(),
            commit_ms: NOW.wall_ms,
            expire_ms: -1,
        };
        Entry::Offset { group: "g".into(), topic: topic.into(), partition: 0, offset: Some(offset) }
    };
    let state = Persist {
        number: 0,
        generation: 1,
        protocol_type: "consumer".into(),
        protocol: Some("range".into()),
        leader: Some("m".into()),
        state_ms: NOW.wall_ms,
        members: vec![reader_of_t()],
    };
    let group = Entry::Group { group: "g".into(), state: Some(state) };
    let record = |entry| Loaded::Record { at: 0, producer_id: -1, entry };
    let mut c = machine();
    c.load(NOW, 0, [committed("t"), committed("u"), group].map(record).into());
    let mut out = Vec::new();
    c.expire(Now { wall_ms: NOW.wall_ms + (1 << 40), ..NOW }, &mut out);
    assert_eq!(tombstones(&out), [("u".to_string(), 0)]);
    assert_eq!(c.group_count(), 1);
}

/// The disk is full when a client of the classic protocol takes the place of an empty group of the new one.
#[test]
fn a_classic_member_is_told_that_its_group_cannot_be_made_and_nobody_tries_for_ever() {
    let mut c = machine();
    for epoch in [0, -1] {
        let out = heartbeat(&mut c, 1, "m", epoch);
        finish(&mut c, number(&out), STORED);
    }
    let out = ask(&mut c, 3, Request::Join { group: "g".into(), request: Box::new(join_request(1)) });
    let refused = Outcome::Refused(ErrorCode::COORDINATOR_NOT_AVAILABLE);
    let out = finish(&mut c, number(&out), refused);
    assert!(matches!(out[..], [Effect::Reply(3, Reply::Unavailable)]), "{out:?}");
    // With room on the disk it is taken in.
    let out = ask(&mut c, 4, Request::Join { group: "g".into(), request: Box::new(join_request(1)) });
    let out = finish(&mut c, number(&out), STORED);
    assert!(matches!(&out[..], [Effect::Reply(4, Reply::Join(a))] if a.error.is_ok()), "{out:?}");
}

/// What the last member of the new protocol had belongs to nobody yet, and the records do not say so.
#[test]
fn a_group_that_went_back_to_the_classic_protocol_just_before_a_restart_rebalances() {
    let state = Persist {
        number: 0,
        generation: 6,
        protocol_type: "consumer".into(),
        protocol: Some("range".into()),
        leader: Some("m".into()),
        state_ms: NOW.wall_ms,
        members: vec![reader_of_t()],
    };
    let classic = || Entry::Group { group: "g".into(), state: Some(state.clone()) };
    let gone = |change| Entry::Consumer { group: "g".into(), change };
    let record = |entry| Loaded::Record { at: 0, producer_id: -1, entry };
    let beat = |c: &mut Machine| {
        let (group, member) = ("g".to_string(), "m".to_string());
        codes(&ask(c, 1, Request::Heartbeat { group, member, instance: None, generation: 6 }))
    };
    let change = [classic(), gone(Change::TargetEpoch(None)), gone(Change::Epoch(None))];
    let mut c = machine();
    c.load(NOW, 0, change.clone().map(record).into());
    assert_eq!(beat(&mut c), [(1, ErrorCode::REBALANCE_IN_PROGRESS)]);
    // A generation that was stored since is as good as any.
    let mut c = machine();
    c.load(NOW, 0, change.into_iter().chain([classic()]).map(record).collect());
    assert_eq!(beat(&mut c), [(1, ErrorCode::NONE)]);
}

/// Memory is full because of this member: that is no reason to refuse it at the next rebalance.
#[test]
fn a_member_that_is_in_can_always_join_again() {
    let mut c: Machine = Coordinator::new(GroupConfig::default(), 3, 4_000);
    assert_eq!(join(&mut c, join_request(2_000)), ErrorCode::NONE);
    let again = JoinRequest { member_id: "m2000".into(), ..join_request(2_000) };
    assert_eq!(join(&mut c, again), ErrorCode::NONE);
    assert_eq!(
        join(&mut c, join_request(2_001)),
        ErrorCode::GROUP_MAX_SIZE_REACHED,
        "another one is refused"
    );
}

#[test]
fn sessions_begin_when_everything_was_read() {
    let state = Persist {
        number: 0,
        generation: 1,
        protocol_type: "consumer".into(),
        protocol: Some("range".into()),
        leader: Some("m".into()),
        state_ms: NOW.wall_ms,
        members: vec![reader_of_t()],
    };
    let entry = Entry::Group { group: "g".into(), state: Some(state) };
    let mut c = machine();
    // Reading took a minute.
    let later = Now { mono_ms: NOW.mono_ms + 60_000, ..NOW };
    c.load(later, 0, vec![Loaded::Record { at: 0, producer_id: -1, entry: entry.clone() }]);
    assert_eq!(c.next_deadline(), Some(later.mono_ms + 10_000));
    // So does the time to join of a group that rebalances.
    let gone = Entry::Consumer { group: "g".into(), change: Change::Epoch(None) };
    let mut c = machine();
    c.load(later, 0, [entry, gone].map(|entry| Loaded::Record { at: 0, producer_id: -1, entry }).into());
    assert_eq!(c.next_deadline(), Some(later.mono_ms + 10_000));
}

/// A member that missed an answer says everything again.
#[test]
fn a_member_of_the_consumer_protocol_may_say_everything_again_when_memory_is_full() {
    let mut c: Machine = Coordinator::new(GroupConfig::default(), 3, 1_950);
    let out = heartbeat(&mut c, 1, "m", 0);
    finish(&mut c, number(&out), STORED);
    let refused = |out: Vec<Effect<u32>>| match out.into_iter().next() {
        Some(Effect::Reply(_, Reply::Heartbeat(a))) => a.err().map(|(code, _)| code),
        other => panic!("{other:?}"),
    };
    assert_eq!(refused(heartbeat(&mut c, 2, "m", 2)), None);
    assert_eq!(refused(heartbeat(&mut c, 3, "n", 0)), Some(ErrorCode::GROUP_MAX_SIZE_REACHED));
}

/// `group.consumer.migration.policy` was changed with the restart: what is left of the group must go back to the classic
/// protocol, and the disk is full.
#[test]
fn a_group_that_cannot_change_its_protocol_now_does_not_try_for_ever() {
    let classic = ClassicFacts { session_timeout_ms: 10_000, protocols: Vec::new() };
    let facts = Facts { classic: Some(classic), ..Facts::default() };
    let current = Current { epoch: 2, previous_epoch: 2, ..Current::default() };
    let changes = [
        Change::Member("m".into(), Some(Box::new(facts))),
        Change::Epoch(Some((2, 0))),
        Change::TargetEpoch(Some(2)),
        Change::Current("m".into(), Some(current)),
    ];
    let record = |change| {
        let entry = Entry::Consumer { group: "g".into(), change };
        Loaded::Record { at: 0, producer_id: -1, entry }
    };
    let mut c = machine();
    c.load(NOW, 0, changes.map(record).into());
    let (group, member) = ("g".to_string(), "m".to_string());
    let out = ask(&mut c, 1, Request::Heartbeat { group, member, instance: None, generation: 2 });
    let out = finish(&mut c, number(&out), Outcome::Refused(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert!(matches!(out[..], [Effect::Reply(1, Reply::Unavailable)]), "{out:?}");
}

/// Mistake: `show` without `pending.supersede`. The offset would go back when the transaction ends, and forward again with
/// the next start.
#[test]
fn an_offset_that_is_committed_behind_an_open_transactions_outlives_it() {
    let mut c = machine();
    let items = vec![item("t", 0, 10)];
    let request = CommitRequest { generation: -1, items, ..CommitRequest::default() };
    let n = number(&txn_commit(&mut c, 1, request));
    finish(&mut c, n, Outcome::Stored { base_offset: 5 });
    let n = number(&commit(&mut c, 2, vec![item("t", 0, 20)]));
    finish(&mut c, n, Outcome::Stored { base_offset: 6 });
    txn_ended(&mut c, 7);
    assert_eq!(shown(&mut c), one(20));
}

/// Mistakes: `load` that does not supersede with a tombstone, or with a plain commit; that takes an aborted one for committed.
#[test]
fn offsets_of_transactions_are_read_back_as_they_were() {
    let offset = |offset| {
        Some(CommittedOffset {
            offset,
            leader_epoch: 0,
            metadata: String::new(),
            commit_ms: 0,
            expire_ms: -1,
        })
    };
    let record = |at, producer_id, partition, offset| {
        let entry = Entry::Offset { group: "g".into(), topic: "t".into(), partition, offset };
        Loaded::Record { at, producer_id, entry }
    };
    let ended = |at, producer_id, is_commit| Loaded::TxnEnded { at, producer_id, is_commit };
    let mut c = machine();
    c.load(
        NOW,
        partition_of("g", 3),
        vec![
            record(0, 7, 0, offset(1)),
            record(1, 7, 1, offset(2)),
            record(2, 7, 2, offset(3)),
            // Its topic was deleted meanwhile.
            record(3, -1, 0, None),
            record(4, -1, 1, offset(20)),
            ended(5, 7, true),
            record(6, 8, 3, offset(4)),
            ended(7, 8, false),
            record(8, 9, 3, offset(5)),
        ],
    );
    assert_eq!(shown(&mut c), [("t".to_string(), 1, 20), ("t".to_string(), 2, 3)]);
    assert_eq!(unstable(&mut c), [("t".to_string(), 3)], "its transaction is open");
}

/// Mistake: `expire` without `gone.retain(|k| !unstable.contains(k))`. The tombstone stands behind the transaction's record,
/// which is lost with it: the group has no offset any more.
#[test]
fn an_offset_that_an_open_transaction_commits_anew_does_not_expire() {
    let mut c = machine();
    let n = number(&commit(&mut c, 1, vec![item("t", 0, 10), item("u", 0, 10)]));
    finish(&mut c, n, STORED);
    let items = vec![item("t", 0, 20)];
    let request = CommitRequest { generation: -1, items, ..CommitRequest::default() };
    let n = number(&txn_commit(&mut c, 2, request));
    finish(&mut c, n, Outcome::Stored { base_offset: 5 });
    let mut out = Vec::new();
    c.expire(Now { wall_ms: NOW.wall_ms + (1 << 40), ..NOW }, &mut out);
    assert_eq!(tombstones(&out), [("u".to_string(), 0)]);
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 6 });
    txn_ended(&mut c, 7);
    assert_eq!(shown(&mut c), one(20));
}

/// Mistake: `txn_commit` without `in_flight.begin`. A deletion would miss the record that is on its way.
#[test]
fn a_topic_made_anew_takes_no_offsets_over_from_a_transactions_record_under_way() {
    let mut c = machine();
    let n = number(&commit(&mut c, 1, vec![item("u", 0, 20)]));
    finish(&mut c, n, STORED);
    let items = vec![item("t", 0, 10)];
    let request = CommitRequest { generation: -1, items, ..CommitRequest::default() };
    let under_way = number(&txn_commit(&mut c, 2, request));
    let mut out = Vec::new();
    c.topic_deleted("t", &mut out);
    assert_eq!(tombstones(&out), [("t".to_string(), 0)]);
    finish(&mut c, under_way, Outcome::Stored { base_offset: 5 });
    finish(&mut c, number(&out), Outcome::Stored { base_offset: 6 });
    txn_ended(&mut c, 7);
    assert_eq!(shown(&mut c), [("u".to_string(), 0, 20)]);
}

/// Mistake: `txn_commit` that asks `check_commit` instead of `check_txn_commit`.
#[test]
fn a_rebalance_refuses_a_members_own_commit_and_not_its_transactions() {
    let mut c = machine();
    assert_eq!(join(&mut c, join_request(1)), ErrorCode::NONE);
    let of = |generation| CommitRequest {
        generation,
        member_id: "m1".into(),
        items: vec![item("t", 0, 1)],
        ..CommitRequest::default()
    };
    let own = Request::Commit { group: "g".into(), request: of(1) };
    assert_eq!(codes(&ask(&mut c, 2, own)), [(2, ErrorCode::REBALANCE_IN_PROGRESS)]);
    assert_eq!(codes(&txn_commit(&mut c, 3, of(2))), [(3, ErrorCode::ILLEGAL_GENERATION)]);
    number(&txn_commit(&mut c, 4, of(1)));
}

/// Mistake: `delete` that looks at classic members alone.
#[test]
fn a_group_of_the_consumer_protocol_with_members_is_not_deleted() {
    let mut c = machine();
    let delete = |c: &mut Machine| codes(&ask(c, 2, Request::Delete { group: "g".into() }));
    let out = heartbeat(&mut c, 1, "m", 0);
    assert_eq!(delete(&mut c), [(2, ErrorCode::NON_EMPTY_GROUP)], "its first member is on its way");
    finish(&mut c, number(&out), STORED);
    assert_eq!(delete(&mut c), [(2, ErrorCode::NON_EMPTY_GROUP)]);
}

/// A client's heartbeats and commits go their own ways, so a commit can arrive after its member has got the next epoch.
#[test]
fn a_commit_that_a_heartbeat_overtook_counts_for_partitions_that_the_member_has_kept() {
    let mut c = machine();
    let mut image = metadata::Image::default();
    for (n, name) in [(1, "t"), (2, "u")] {
        let id = protocol::ids::TopicId(protocol::Uuid([n; 16]));
        let partitions = vec![metadata::Partition::new(&[protocol::ids::BrokerId(1)])];
        let topic =
            metadata::Topic { grows: false, mirrored: None, id, name: name.into(), partitions, number: 0 };
        image.names.insert(name.into(), id);
        image.topics.insert(id, std::sync::Arc::new(topic));
    }
    c.follow(&std::sync::Arc::new(image));
    for (member, epoch) in [("m", 0), ("n", 0), ("m", 2)] {
        let out = heartbeat(&mut c, 1, member, epoch);
        finish(&mut c, number(&out), STORED);
    }
    let late = |topics: &[&str]| CommitRequest {
        generation: 2,
        member_id: "m".into(),
        knows_epochs: true,
        items: topics.iter().map(|t| item(t, 0, 1)).collect(),
        ..CommitRequest::default()
    };
    let mut commit = |request| ask(&mut c, 2, Request::Commit { group: "g".into(), request });
    assert_eq!(codes(&commit(late(&["t", "u"]))), [(2, ErrorCode::STALE_MEMBER_EPOCH)]);
    number(&commit(late(&["t"])));
    number(&txn_commit(&mut c, 3, late(&["t"])));
    assert_eq!(codes(&txn_commit(&mut c, 4, late(&["u"]))), [(4, ErrorCode::ILLEGAL_GENERATION)]);
}

/// Mistake: `Offsets` without `check_fetch`. A member that was put out would go on from offsets that its successor moves.
#[test]
fn offsets_are_told_to_members_of_the_running_epoch() {
    let mut c = machine();
    let out = heartbeat(&mut c, 1, "m", 0);
    finish(&mut c, number(&out), STORED);
    let mut fetch = |member: Option<(&str, i32)>| {
        let member = member.map(|(id, epoch)| (id.to_string(), epoch));
        match ask(&mut c, 2, Request::Offsets { group: "g".into(), member }).pop() {
            Some(Effect::Reply(2, Reply::Offsets(told))) => told.err(),
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(fetch(Some(("m", 2))), None);
    assert_eq!(fetch(Some(("m", 1))), Some(ErrorCode::STALE_MEMBER_EPOCH));
    assert_eq!(fetch(Some(("x", 2))), Some(ErrorCode::UNKNOWN_MEMBER_ID));
    assert_eq!(fetch(None), None, "an administrator");
}

/// Mistakes: `begin_modern`, `keep_modern` or `modern_stored` that leave the group's offsets behind. With a full disk nothing
/// notices the second; the others only the client suite with a JVM.
#[test]
fn a_group_keeps_its_offsets_from_one_protocol_to_the_other_and_back() {
    let state = Persist {
        number: 0,
        generation: 1,
        protocol_type: "consumer".into(),
        protocol: Some("range".into()),
        leader: Some("m".into()),
        state_ms: NOW.wall_ms,
        members: vec![reader_of_t()],
    };
    let entry = Entry::Group { group: "g".into(), state: Some(state) };
    let mut c = machine();
    c.load(NOW, 0, vec![Loaded::Record { at: 0, producer_id: -1, entry }]);
    let of_m = |c: &mut Machine, offset| {
        let request = CommitRequest {
            generation: 1,
            member_id: "m".into(),
            retention_ms: -1,
            items: vec![item("t", 0, offset)],
            ..CommitRequest::default()
        };
        number(&ask(c, 1, Request::Commit { group: "g".into(), request }))
    };
    let n = of_m(&mut c, 10);
    finish(&mut c, n, STORED);
    // A member of the new protocol comes when the disk is full; a commit before it is heard of meanwhile.
    let before = of_m(&mut c, 11);
    let out = heartbeat(&mut c, 2, "n", 0);
    finish(&mut c, before, STORED);
    finish(&mut c, number(&out), Outcome::Refused(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    assert_eq!((shown(&mut c), c.group("g").unwrap().member_count()), (one(11), 1));
    let out = heartbeat(&mut c, 3, "n", 0);
    finish(&mut c, number(&out), STORED);
    assert_eq!(shown(&mut c), one(11));
    let n = of_m(&mut c, 12);
    finish(&mut c, n, STORED);
    // It leaves: the others are a classic group again.
    let out = heartbeat(&mut c, 4, "n", -1);
    finish(&mut c, number(&out), STORED);
    let g = c.group("g").unwrap();
    assert_eq!((g.state(), g.member_count()), (GroupState::PreparingRebalance, 1));
    assert_eq!(shown(&mut c), one(12));
}
