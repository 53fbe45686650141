//! Tests of the transaction coordinator's machine: what is answered when, markers that fail, time-outs, restarts.

use super::*;
use crate::page::Page;

const STORED: Outcome = Outcome::Stored { base_offset: 0 };
use state::Identity;

const CONFIG: Config = Config {
    partitions: 50,
    expiration_ms: 10_000,
    ids_max: 2,
    bytes_max: 1 << 30,
    park_ms: 100,
    parked_max: 2,
    retry_ms: 500,
};

struct Rig {
    m: Transactions<u32>,
    now: Now,
    out: Vec<Effect<u32>>,
    /// What the log holds: below the high watermark once it was stored.
    stored: Vec<(String, Option<Txn>)>,
}

impl Rig {
    fn new() -> Rig {
        Rig { m: Transactions::new(CONFIG), now: at(0), out: Vec::new(), stored: Vec::new() }
    }

    fn ask(&mut self, token: u32, request: Request) {
        self.m.request(self.now, request, token, &mut self.out);
    }

    fn init(&mut self, token: u32, id: &str, fresh_id: i64) {
        let id = id.to_string();
        self.ask(
            token,
            Request::Init { id, timeout_ms: 1_000, expected: None, fresh_id: Some(fresh_id), owner: None },
        );
    }

    fn add(&mut self, token: u32, id: &str, who: Identity, how: Added) {
        let partitions = vec![("t".to_string(), 0), ("t".to_string(), 1)];
        self.ask(token, Request::Add { id: id.into(), who, partitions, how });
    }

    fn end(&mut self, token: u32, id: &str, who: Identity, is_commit: bool) {
        let id = id.to_string();
        self.ask(token, Request::End { id, who, is_commit, client_version: 2, fresh_id: None });
    }

    /// Ends the append that was asked for last.
    fn finish(&mut self, outcome: Outcome) {
        let at = self.out.iter().position(|e| matches!(e, Effect::Append { .. })).expect("an append");
        let Effect::Append { number, id, txn } = self.out.remove(at) else { unreachable!() };
        if matches!(outcome, Outcome::Stored { .. }) {
            self.stored.push((id, txn));
        }
        self.m.finish(self.now, number, outcome, &mut self.out);
    }

    fn replies(&mut self) -> Vec<(u32, String)> {
        let mut replies = Vec::new();
        self.out.retain(|e| match e {
            Effect::Reply(t, r) => {
                replies.push((*t, format!("{r:?}")));
                false
            }
            _ => true,
        });
        replies
    }

    fn marking(&mut self) -> Marking {
        let at = self.out.iter().position(|e| matches!(e, Effect::Mark(_))).expect("a marking");
        let Effect::Mark(m) = self.out.remove(at) else { unreachable!() };
        m
    }

    fn marked(&mut self, m: &Marking, is_done: bool) {
        for p in &m.partitions {
            self.m.marked(self.now, m, p, is_done, &mut self.out);
        }
    }

    fn tick(&mut self, ms: i64) {
        self.now = at(self.now.mono_ms + ms);
        self.m.tick(self.now, &mut self.out);
    }

    /// A new machine that has read what was stored.
    fn restart(&mut self) {
        self.m = Transactions::new(CONFIG);
        self.out.clear();
        for (id, txn) in self.stored.clone() {
            self.m.load(self.now, id, txn);
        }
        self.m.resume(self.now, &mut self.out);
    }

    /// An open transaction of producer 7, epoch 0.
    fn open() -> Rig {
        let mut r = Rig::new();
        r.init(1, "a", 7);
        r.finish(STORED);
        r.add(2, "a", (7, 0), Added::Implicit);
        r.finish(STORED);
        assert_eq!(r.replies().len(), 2);
        r
    }
}

fn at(mono_ms: i64) -> Now {
    Now { mono_ms, wall_ms: 1_000_000 + mono_ms }
}

#[test]
fn answers_follow_the_record() {
    let mut r = Rig::new();
    r.ask(1, Request::Init { id: "a".into(), timeout_ms: 1, expected: None, fresh_id: None, owner: None });
    let Some(Effect::NeedId { request: Request::Init { .. }, token: 1 }) = r.out.pop() else { panic!() };
    r.init(1, "a", 7);
    r.init(2, "a", 8);
    assert_eq!(r.replies(), [(2, "Init(Err(CONCURRENT_TRANSACTIONS))".into())]);
    r.finish(STORED);
    assert_eq!(r.replies(), [(1, "Init(Ok((7, 0)))".into())]);
    r.add(3, "a", (7, 0), Added::Client);
    assert_eq!(r.replies(), []);
    r.finish(Outcome::Refused(ErrorCode::NOT_COORDINATOR));
    assert_eq!(r.replies(), [(3, "Added([NOT_COORDINATOR, NOT_COORDINATOR])".into())]);
    r.add(4, "a", (7, 0), Added::Verify);
    assert_eq!(r.replies(), [(4, "Added([TRANSACTION_ABORTABLE, TRANSACTION_ABORTABLE])".into())]);
    r.add(5, "b", (7, 0), Added::Verify);
    assert_eq!(
        r.replies(),
        [(5, "Added([INVALID_PRODUCER_ID_MAPPING, INVALID_PRODUCER_ID_MAPPING])".into())]
    );
}

#[test]
fn an_end_is_answered_before_its_markers_and_complete_after_them() {
    let mut r = Rig::open();
    r.end(3, "a", (7, 0), true);
    assert_eq!((r.replies(), r.out.len()), (vec![], 1), "nothing before the record is durable");
    r.finish(STORED);
    assert_eq!(r.replies(), [(3, "Ended(Ok((7, 1)))".into())]);
    let m = r.marking();
    assert_eq!((m.producer_id, m.producer_epoch, m.is_commit, m.moves_epoch), (7, 1, true, true));
    assert_eq!(m.partitions.len(), 2);
    // The next transaction's first batch waits for the end of this one.
    r.add(4, "a", (7, 1), Added::Implicit);
    r.end(5, "a", (7, 0), true);
    assert_eq!(r.replies(), [(5, "Ended(Err(CONCURRENT_TRANSACTIONS))".into())]);
    // One marker cannot be written: it alone comes again.
    r.m.marked(r.now, &m, &m.partitions[0], true, &mut r.out);
    r.m.marked(r.now, &m, &m.partitions[1], false, &mut r.out);
    assert!(r.out.is_empty());
    r.tick(99);
    assert_eq!(r.replies(), []);
    r.tick(401);
    assert_eq!(r.replies(), [(4, "Added([CONCURRENT_TRANSACTIONS, CONCURRENT_TRANSACTIONS])".into())]);
    let again = r.marking();
    assert_eq!((&again.partitions[..], again.attempt), (&m.partitions[1..], 2));
    r.add(6, "a", (7, 1), Added::Implicit);
    r.marked(&again, true);
    r.finish(STORED);
    let done = r.stored.last().unwrap().1.as_ref().unwrap();
    assert_eq!((done.state, done.partitions.len()), (TxnState::CompleteCommit, 0));
    r.finish(STORED);
    assert_eq!(r.replies(), [(6, "Added([NONE, NONE])".into())]);
    // A marker of the transaction before says nothing of this one.
    r.marked(&m, true);
    assert!(r.out.is_empty());
}

/// A client goes on as soon as its commit is decided: what it asks for next waits for the markers, and fences nobody.
#[test]
fn an_abort_right_after_a_commit_tries_again() {
    let mut r = Rig::open();
    r.end(3, "a", (7, 0), true);
    r.finish(STORED);
    r.replies();
    let m = r.marking();
    r.end(4, "a", (7, 1), false);
    assert_eq!(r.replies(), [(4, "Ended(Err(CONCURRENT_TRANSACTIONS))".into())]);
    r.marked(&m, true);
    r.finish(STORED);
    r.end(5, "a", (7, 1), false);
    r.finish(STORED);
    assert_eq!(r.replies(), [(5, "Ended(Ok((7, 2)))".into())]);
}

#[test]
fn what_is_in_the_transaction_is_known_while_it_grows() {
    let mut r = Rig::open();
    let partitions = vec![("u".to_string(), 0)];
    r.ask(3, Request::Add { id: "a".into(), who: (7, 0), partitions, how: Added::Client });
    r.add(4, "a", (7, 0), Added::Verify);
    assert_eq!(r.replies(), [(4, "Added([NONE, NONE])".into())], "not after the record of the others");
    r.add(5, "a", (7, 9), Added::Client);
    assert_eq!(r.replies(), [(5, "Added([PRODUCER_FENCED, PRODUCER_FENCED])".into())]);
    r.finish(STORED);
    r.end(6, "a", (7, 0), true);
    r.add(7, "a", (7, 0), Added::Verify);
    assert_eq!(r.replies(), [(3, "Added([NONE])".into())], "one that ends takes nothing more");
}

/// State and number of partitions of the id "a", as DescribeTransactions and ListTransactions have it.
fn shown(r: &mut Rig) -> Option<(TxnState, usize)> {
    let one = |v: &TxnView| (v.txn.state, v.txn.partitions.len());
    r.ask(
        9,
        Request::List { filter: TxnFilter { older_than_ms: -1, ..Default::default() }.into(), after: None },
    );
    let Some(Effect::Reply(9, Reply::Listed(Page { items: listed, .. }))) = r.out.pop() else { panic!() };
    r.ask(9, Request::Describe { ids: vec!["a".into()] });
    let Some(Effect::Reply(9, Reply::Described(described))) = r.out.pop() else { panic!() };
    let described = described[0].as_ref().ok().map(one);
    // A list has no partitions, because its answer names none.
    assert_eq!(listed.first().map(one), described.map(|(state, _)| (state, 0)));
    described
}

#[test]
fn questions_are_answered_with_what_is_stored() {
    let mut r = Rig::new();
    r.init(1, "a", 7);
    assert_eq!(shown(&mut r), None);
    r.finish(STORED);
    r.add(2, "a", (7, 0), Added::Implicit);
    assert_eq!(shown(&mut r), Some((TxnState::Empty, 0)));
    r.finish(STORED);
    r.end(3, "a", (7, 0), true);
    assert_eq!(shown(&mut r), Some((TxnState::Ongoing, 2)));
    r.finish(STORED);
    let m = r.marking();
    r.marked(&m, true);
    assert_eq!(shown(&mut r), Some((TxnState::PrepareCommit, 2)));
    r.finish(STORED);
    assert_eq!(shown(&mut r), Some((TxnState::CompleteCommit, 0)));
}

#[test]
fn lists_are_of_what_is_asked_for() {
    let mut r = Rig::open();
    r.init(3, "b", 8);
    r.finish(STORED);
    r.now = at(500);
    let any = || TxnFilter { older_than_ms: -1, ..Default::default() };
    for (filter, want) in [
        (any(), "ab"),
        (TxnFilter { states: vec![TxnState::Ongoing], ..any() }, "a"),
        (TxnFilter { producer_ids: [8].into(), ..any() }, "b"),
        (TxnFilter { older_than_ms: 499, ..any() }, "ab"),
        // One that never began is as old as can be.
        (TxnFilter { older_than_ms: 500, ..any() }, "b"),
    ] {
        r.ask(9, Request::List { filter: filter.into(), after: None });
        let Some(Effect::Reply(9, Reply::Listed(Page { items: all, .. }))) = r.out.pop() else { panic!() };
        assert_eq!(all.into_iter().map(|v| v.id).collect::<String>(), want);
    }
}

#[test]
fn a_transaction_over_time_is_aborted_and_its_producer_fenced() {
    let mut r = Rig::open();
    r.tick(999);
    assert!(r.out.is_empty());
    r.tick(1);
    r.finish(Outcome::Refused(ErrorCode::NOT_COORDINATOR));
    assert!(r.out.is_empty());
    r.tick(500);
    r.finish(STORED);
    let m = r.marking();
    assert_eq!((m.producer_epoch, m.is_commit), (1, false));
    r.marked(&m, true);
    r.finish(STORED);
    r.end(3, "a", (7, 0), true);
    assert_eq!(r.replies(), [(3, "Ended(Err(PRODUCER_FENCED))".into())], "epoch 0 is the aborted one's");
    assert_eq!(r.m.next_deadline(), None);
}

#[test]
fn a_new_producer_aborts_what_is_open() {
    let mut r = Rig::open();
    r.init(3, "a", 9);
    r.finish(STORED);
    assert_eq!(r.replies(), [(3, "Init(Err(CONCURRENT_TRANSACTIONS))".into())]);
    let m = r.marking();
    r.init(4, "a", 9);
    assert_eq!(r.replies(), [(4, "Init(Err(CONCURRENT_TRANSACTIONS))".into())]);
    r.marked(&m, true);
    r.finish(STORED);
    r.init(5, "a", 9);
    r.finish(STORED);
    assert_eq!(r.replies(), [(5, "Init(Ok((7, 2)))".into())]);
}

#[test]
fn a_restart_at_any_record_goes_on() {
    let mut r = Rig::open();
    r.restart();
    assert_eq!(r.m.next_deadline(), Some(1_000), "an open one keeps its deadline");
    r.end(3, "a", (7, 0), true);
    r.finish(STORED);
    r.restart();
    let m = r.marking();
    assert_eq!(
        (m.is_commit, m.partitions.len()),
        (true, 2),
        "a decided one gets its markers, again if need be"
    );
    r.marked(&m, true);
    r.finish(STORED);
    r.restart();
    assert!(r.out.is_empty());
    r.end(4, "a", (7, 0), true);
    assert_eq!(r.replies(), [(4, "Ended(Ok((7, 1)))".into())], "the answer was lost, the end was not");
}

#[test]
fn an_unknown_fate_gives_the_partition_up() {
    let mut r = Rig::open();
    r.end(3, "a", (7, 0), true);
    r.finish(Outcome::Unknown);
    assert_eq!(r.replies(), [(3, "Unavailable".into())]);
    r.init(4, "a", 9);
    assert_eq!(r.replies(), [(4, "Unavailable".into())]);
    r.ask(5, Request::Describe { ids: vec!["a".into(), "zz".into()] });
    assert_eq!(
        r.replies(),
        [(5, "Described([Err(COORDINATOR_NOT_AVAILABLE), Err(TRANSACTIONAL_ID_NOT_FOUND)])".into())]
    );
    assert_eq!(r.m.next_deadline(), None);
}

#[test]
fn ids_are_bounded_and_expire() {
    let mut r = Rig::new();
    for (id, fresh) in [("a", 1), ("b", 2)] {
        r.init(1, id, fresh);
        r.finish(STORED);
    }
    r.replies();
    r.init(2, "c", 3);
    assert_eq!(r.replies(), [(2, "Init(Err(POLICY_VIOLATION))".into())]);
    r.now = at(5_000);
    r.init(3, "b", 4);
    r.finish(STORED);
    r.now = at(10_000);
    r.m.expire(r.now, &mut r.out);
    r.finish(STORED);
    assert_eq!(r.stored.last().unwrap(), &("a".to_string(), None));
    assert_eq!(r.m.len(), 1);
    r.ask(
        4,
        Request::List { filter: TxnFilter { older_than_ms: -1, ..Default::default() }.into(), after: None },
    );
    let Some(Effect::Reply(4, Reply::Listed(Page { items: all, .. }))) = r.out.pop() else { panic!() };
    assert_eq!(all.iter().map(|v| v.id.as_str()).collect::<Vec<_>>(), ["b"]);
}

#[test]
fn parked_requests_are_bounded() {
    let mut r = Rig::open();
    r.end(3, "a", (7, 0), false);
    for token in 4..7 {
        r.add(token, "a", (7, 1), Added::Implicit);
    }
    assert_eq!(r.replies(), [(6, "Added([CONCURRENT_TRANSACTIONS, CONCURRENT_TRANSACTIONS])".into())]);
    r.finish(STORED);
    let m = r.marking();
    r.replies();
    r.marked(&m, true);
    r.finish(STORED);
    r.finish(STORED);
    assert_eq!(r.replies().len(), 2, "the second finds the first's partitions added");
}

/// Mistakes: `entered` without `if e.deadline_ms.is_none()`; its `clamp(0, timeout)` without the lower bound.
#[test]
fn a_jump_of_the_clock_ends_no_transaction_early_and_keeps_none_open() {
    let mut r = Rig::open();
    // It takes in another partition after the clock was put an hour ahead.
    r.now = Now { wall_ms: r.now.wall_ms + 3_600_000, ..r.now };
    let partitions = vec![("u".to_string(), 0)];
    r.ask(3, Request::Add { id: "a".into(), who: (7, 0), partitions, how: Added::Client });
    r.finish(STORED);
    assert_eq!(r.m.next_deadline(), Some(1_000));
    // A start with a clock that is an hour behind: it has its time once more, and not an hour.
    r.now = Now { mono_ms: 50, wall_ms: 1_000_000 - 3_600_000 };
    r.restart();
    assert_eq!(r.m.next_deadline(), Some(1_050));
}

/// Mistake: `expire` without `!is_open`. The markers would never be written, and readers wait for ever.
#[test]
fn a_transaction_that_is_not_over_is_never_forgotten() {
    let mut r = Rig::new();
    r.ask(
        1,
        Request::Init { id: "a".into(), timeout_ms: 60_000, expected: None, fresh_id: Some(7), owner: None },
    );
    r.finish(STORED);
    r.add(2, "a", (7, 0), Added::Implicit);
    r.finish(STORED);
    r.replies();
    r.now = at(20_000);
    r.m.expire(r.now, &mut r.out);
    assert!(r.out.is_empty(), "it is open");
    r.end(3, "a", (7, 0), true);
    r.finish(STORED);
    r.replies();
    let m = r.marking();
    r.now = at(40_000);
    r.m.expire(r.now, &mut r.out);
    assert!(r.out.is_empty(), "it waits for its markers");
    r.marked(&m, true);
    r.finish(STORED);
    assert_eq!(shown(&mut r), Some((TxnState::CompleteCommit, 0)));
}

/// Mistake: `expire` without `e.pending.is_none()`. The record under way would lose its answer.
#[test]
fn an_id_that_is_used_again_just_then_is_not_forgotten() {
    let mut r = Rig::new();
    r.init(1, "a", 7);
    r.finish(STORED);
    r.replies();
    r.now = at(20_000);
    r.add(2, "a", (7, 0), Added::Implicit);
    r.m.expire(r.now, &mut r.out);
    assert_eq!(r.out.len(), 1, "one record at a time");
    r.finish(STORED);
    assert_eq!(r.replies(), [(2, "Added([NONE, NONE])".into())]);
}

/// Mistake: `finish` that wakes who is parked only after a record that was stored.
#[test]
fn a_record_that_is_refused_keeps_nobody_waiting() {
    let mut r = Rig::open();
    for (token, partition) in [(3, 0), (4, 1)] {
        let partitions = vec![("u".to_string(), partition)];
        r.ask(token, Request::Add { id: "a".into(), who: (7, 0), partitions, how: Added::Implicit });
    }
    r.finish(Outcome::Refused(ErrorCode::NOT_COORDINATOR));
    assert_eq!(r.replies(), [(3, "Added([NOT_COORDINATOR])".into())]);
    r.finish(STORED);
    assert_eq!(r.replies(), [(4, "Added([NONE])".into())]);
}

/// Mistake: `entered` and `tick_id` that forget a completion whose record was refused. Only the simulator has full disks.
#[test]
fn a_transaction_whose_last_record_is_refused_is_completed_later() {
    let mut r = Rig::open();
    r.end(3, "a", (7, 0), true);
    r.finish(STORED);
    let m = r.marking();
    r.marked(&m, true);
    r.finish(Outcome::Refused(ErrorCode::COORDINATOR_NOT_AVAILABLE));
    r.replies();
    assert!(r.out.is_empty(), "not at once: the disk is full");
    r.tick(500);
    r.finish(STORED);
    assert_eq!(shown(&mut r), Some((TxnState::CompleteCommit, 0)));
}

#[test]
fn a_client_that_adds_a_partition_again_hears_nothing_from_a_replaced_coordinator() {
    let mut r = Rig::open();
    r.add(3, "a", (7, 0), Added::Implicit);
    assert_eq!(r.replies().len(), 1, "a broker's question needs no append");
    r.add(4, "a", (7, 0), Added::Client);
    assert_eq!(r.replies(), []);
    r.finish(Outcome::Refused(ErrorCode::NOT_COORDINATOR));
    assert_eq!(r.replies(), [(4, format!("{:?}", Reply::Added(vec![ErrorCode::NOT_COORDINATOR; 2])))]);
}

#[test]
fn ids_and_their_partitions_count_in_their_owners_share() {
    let mut r = Rig::new();
    r.m = Transactions::new(Config { ids_max: 1_000, bytes_max: 1_600_000, ..CONFIG });
    let begin = |r: &mut Rig, owner: &str, n: i64| {
        let (id, owner) = (format!("{n:04096}"), Some(owner.into()));
        r.ask(0, Request::Init { id, timeout_ms: 1_000, expected: None, fresh_id: Some(n), owner });
        let is_taken = matches!(r.out[..], [Effect::Append { .. }]);
        if is_taken {
            r.finish(STORED);
        }
        r.out.clear();
        is_taken
    };
    assert_eq!((0..1_000).take_while(|n| begin(&mut r, "a", *n)).count(), 279);
    assert!(begin(&mut r, "b", 1_000) && begin(&mut r, "a", 0), "others go on, and so do ids that are there");
    let mut add = |count| {
        let partitions = (0..count).map(|p| ("t".to_string(), p)).collect();
        r.ask(0, Request::Add { id: format!("{:04096}", 1), who: (1, 0), partitions, how: Added::Client });
        matches!(r.out.pop(), Some(Effect::Append { .. }))
    };
    assert_eq!([add(2_000), add(100)], [false, true]);
    (0..50).for_each(|partition| r.m.lose(partition, &mut r.out));
    assert_eq!((r.m.len(), r.m.bytes()), (0, 0));
}

#[test]
fn many_ids_expire_a_thousand_at_a_time() {
    let mut r = Rig::new();
    r.m = Transactions::new(Config { ids_max: 2_000, ..CONFIG });
    for n in 0..1_500 {
        r.init(0, &n.to_string(), n);
        r.finish(STORED);
        r.out.clear();
    }
    r.now = at(CONFIG.expiration_ms);
    r.m.expire(r.now, &mut r.out);
    assert_eq!(r.out.len(), 1_000);
    r.init(0, "999", 0);
    while r.out.iter().any(|e| matches!(e, Effect::Append { .. })) {
        r.finish(STORED);
    }
    assert_eq!(r.m.len(), 1, "the one that was used while it waited stays");
}
