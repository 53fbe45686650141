//! Coordinators that come and go with their partitions. The log is a list that outlives them, as a replicated one does.

use super::route::{OFFSETS_TOPIC, Route, TRANSACTIONS_TOPIC};
use super::*;
use crate::clock::Now;
use crate::coordinator::Marking;
use crate::groups::consumer::HeartbeatRequest;
use crate::groups::coordinator::Coordinator;
use crate::groups::coordinator::{self as groups, CommitItem, CommitRequest, EndedTxn, Loaded, SyncRequest};
use crate::groups::{GroupConfig, JoinRequest};
use crate::transaction::Transactions;
use crate::transaction::calls::Added;
use crate::transaction::state::Identity;
use crate::transaction::{self as txns, Txn};
use ErrorCode as E;
use bytes::Bytes;
use protocol::ids::{LeaderEpoch, Uuid};
use protocol::records::{BatchHeader, HEADER_LEN, Record, RecordIter};

const ME: BrokerId = BrokerId(1);
const OTHER: BrokerId = BrokerId(2);

type OfGroups = Coordinator<Asker<()>>;
type OfTxns = Transactions<Asker<()>>;

/// How a coordinator's records are read back.
trait Stored: Machine<(), Records: Default, Reply: std::fmt::Debug> {
    fn take(
        into: &mut Self::Records,
        at: i64,
        h: &BatchHeader,
        r: &Record<'_>,
        key: &Bytes,
        value: Option<&Bytes>,
    );
}

impl Stored for OfGroups {
    fn take(
        into: &mut Vec<Loaded>,
        at: i64,
        h: &BatchHeader,
        _: &Record<'_>,
        key: &Bytes,
        value: Option<&Bytes>,
    ) {
        into.push(Loaded::Record {
            at,
            producer_id: h.producer_id,
            entry: groups::records::parse(key, value).unwrap(),
        });
    }
}

impl Stored for OfTxns {
    fn take(
        into: &mut Self::Records,
        _: i64,
        _: &BatchHeader,
        r: &Record<'_>,
        key: &Bytes,
        value: Option<&Bytes>,
    ) {
        match txns::records::parse(key, value).unwrap().unwrap() {
            (id, Some(txn)) => into.insert(id, Txn { last_epoch: txns::records::last_epoch(r), ..txn }),
            (id, None) => into.remove(&id),
        };
    }
}

/// This broker leads the one partition of the coordinator's topic; topic `t` lives on the other broker alone.
struct Rig<M: Stored> {
    runtime: Runtime<M, ()>,
    image: Arc<Image>,
    now_ms: i64,
    standing: Standing,
    /// A batch counts as one offset.
    log: Vec<(Bytes, BatchHeader)>,
    /// Number and offset of the appends whose end was not told yet.
    open: VecDeque<(u64, i64)>,
    reads: Vec<Term>,
    marks: Vec<(Term, Marking)>,
    replies: Vec<Result<M::Reply, E>>,
}

impl<M: Stored> Rig<M> {
    fn new(machine: M) -> Rig<M> {
        let brokers = [ME, OTHER].map(|id| (id, metadata::Broker::default())).into();
        let mut r = Rig {
            runtime: Runtime::new(ME, machine),
            image: Arc::new(Image { brokers, ..Image::default() }),
            now_ms: 0,
            standing: Standing { epoch: 0, high_watermark: i64::MAX, heard_ms: Some(i64::MAX) },
            log: Vec::new(),
            open: VecDeque::new(),
            reads: Vec::new(),
            marks: Vec::new(),
            replies: Vec::new(),
        };
        r.put("t", 9, metadata::Partition::new(&[OTHER]));
        r.elect(ME);
        r.load();
        r
    }

    fn put(&mut self, name: &str, id: u8, partition: metadata::Partition) {
        let (image, id) = (Arc::make_mut(&mut self.image), TopicId(Uuid([id; 16])));
        image.topics.insert(
            id,
            Arc::new(metadata::Topic {
                id,
                name: name.into(),
                partitions: vec![partition],
                number: 0,
                grows: false,
                mirrored: None,
            }),
        );
        image.names.insert(name.into(), id);
        image.version += 1;
    }

    fn delete(&mut self, name: &str) {
        let image = Arc::make_mut(&mut self.image);
        let id = image.names.remove(name).unwrap();
        image.topics.remove(&id);
        image.deleted.push(id);
    }

    fn elect(&mut self, leader: BrokerId) {
        self.standing.epoch += 1;
        let leader_epoch = LeaderEpoch(self.standing.epoch);
        self.put(
            M::TOPIC,
            1,
            metadata::Partition { leader, leader_epoch, ..metadata::Partition::new(&[ME, OTHER]) },
        );
        self.on(Event::Image);
    }

    fn on(&mut self, event: Event<M, ()>) {
        let now = Now { mono_ms: self.now_ms, wall_ms: 1_000_000 + self.now_ms };
        let (standing, mut out) = (self.standing, Vec::new());
        self.runtime.on(&Around { now, image: &self.image, standing: &|_| Some(standing) }, event, &mut out);
        for effect in out {
            match effect {
                Effect::Reply((), reply) => self.replies.push(reply),
                Effect::Read(term) => self.reads.push(term),
                Effect::Append { term, number, batch, header } => {
                    assert_eq!(self.runtime.state(0), State::Serving(term.epoch));
                    self.open.push_back((number, self.log.len() as i64));
                    self.log.push((batch, header));
                }
                Effect::Mark(term, marking) => self.marks.push((term, marking)),
                Effect::NeedId(..) => panic!("requests bring their ids along"),
            }
        }
    }

    /// Ends the oldest read.
    fn load(&mut self) {
        let mut records = M::Records::default();
        for (at, (batch, h)) in (0..).zip(&self.log) {
            for r in RecordIter::new(&batch[HEADER_LEN..], h.records_count).map(Result::unwrap) {
                let (key, value) =
                    (Bytes::copy_from_slice(r.key.unwrap()), r.value.map(Bytes::copy_from_slice));
                M::take(&mut records, at, h, &r, &key, value.as_ref());
            }
        }
        let term = self.reads.remove(0);
        self.on(Event::Read(term, Ok((self.log.len() as i64, records))));
    }

    /// The partition goes to the other broker and comes back after a minute.
    fn fail_over(&mut self) {
        self.elect(OTHER);
        self.wait(60_000);
        self.elect(ME);
        self.load();
    }

    /// Ticks only when the runtime asks for it.
    fn wait(&mut self, ms: i64) {
        let end = self.now_ms + ms;
        while let Some(due) = self.runtime.next_deadline().filter(|due| *due <= end) {
            self.now_ms = due.max(self.now_ms);
            self.on(Event::Tick);
        }
        self.now_ms = end;
    }

    fn store(&mut self) {
        while let Some((number, base_offset)) = self.open.pop_front() {
            self.on(Event::Appended(number, Outcome::Stored { base_offset }));
        }
    }

    fn send(&mut self, request: M::Request) {
        self.on(Event::Request(request, ()));
    }

    fn answer(&mut self) -> Result<M::Reply, E> {
        assert_eq!(self.replies.len(), 1, "{:?}", self.replies);
        self.replies.remove(0)
    }

    fn ask(&mut self, request: M::Request) -> Result<M::Reply, E> {
        self.send(request);
        self.store();
        self.answer()
    }
}

/// `holds` is true, and false once the rule is switched wrong.
fn rests_on(rule: Rule, holds: impl Fn() -> bool) {
    assert!(holds());
    #[cfg(debug_assertions)]
    {
        wrong::set(Some(rule), None);
        let held = holds();
        wrong::set(None, None);
        assert!(!held, "{rule:?} goes unnoticed");
    }
}

/// The broker's own config says 50 partitions.
fn of_groups() -> Rig<OfGroups> {
    Rig::new(Coordinator::new(GroupConfig::default(), 50, 1 << 20))
}

fn position(offset: i64) -> CommitRequest {
    let item =
        CommitItem { topic: "t".into(), partition: 0, offset, leader_epoch: 0, metadata: String::new() };
    CommitRequest { generation: -1, retention_ms: -1, items: vec![item], ..CommitRequest::default() }
}

fn commit(offset: i64) -> groups::Request {
    groups::Request::Commit { group: "g".into(), request: position(offset) }
}

fn commit_in_txn(offset: i64) -> groups::Request {
    groups::Request::TxnCommit { group: "g".into(), request: position(offset), producer: (7, 0) }
}

fn fetch() -> groups::Request {
    groups::Request::Offsets { group: "g".into(), member: None }
}

fn shown(reply: Result<groups::Reply, E>) -> Result<Option<i64>, E> {
    let groups::Reply::Offsets(offsets) = reply? else { panic!("no offsets") };
    let (list, unstable) = offsets?;
    if unstable.is_empty() {
        Ok(list.first().map(|(_, _, o)| o.offset))
    } else {
        Err(E::UNSTABLE_OFFSET_COMMIT)
    }
}

fn code(reply: Result<groups::Reply, E>) -> E {
    match reply {
        Ok(groups::Reply::Code(code)) | Err(code) => code,
        Ok(other) => panic!("{other:?}"),
    }
}

fn committed(offset: i64) -> Rig<OfGroups> {
    let mut r = of_groups();
    assert_eq!(code(r.ask(commit(offset))), E::NONE);
    r
}

#[test]
fn the_image_says_over_how_many_partitions_groups_are_spread() {
    rests_on(Rule::OwnInternalPartitionCount, || code(of_groups().ask(commit(1))) == E::NONE);
}

#[test]
fn a_partition_that_moves_sends_its_clients_away_and_takes_nothing_back() {
    let mut r = committed(1);
    r.send(commit(2));
    r.elect(OTHER);
    assert_eq!((code(r.answer()), r.runtime.state(0)), (E::NOT_COORDINATOR, State::Absent));
    assert_eq!(shown(r.ask(fetch())), Err(E::NOT_COORDINATOR));
    assert_eq!(r.runtime.machine().group_count(), 0, "the late outcome was dropped");
    assert_eq!(route::coordinator_of(&r.image, OFFSETS_TOPIC, "g"), Some((0, OTHER)));
    r.fail_over();
    assert_eq!(shown(r.ask(fetch())), Ok(Some(2)));
}

#[test]
fn each_epoch_has_its_own_load() {
    let mut r = committed(1);
    r.elect(ME);
    r.elect(ME);
    r.load();
    assert_eq!(r.runtime.state(0), State::Loading);
    r.load();
    assert_eq!(r.runtime.state(0), State::Serving(3));
}

#[test]
fn what_was_read_is_shown_once_it_is_below_the_high_watermark() {
    rests_on(Rule::CoordinatorBeforeHighWatermark, || {
        let mut r = committed(1);
        r.standing.high_watermark = 0;
        r.fail_over();
        r.send(fetch());
        r.wait(1_000);
        let has_waited = r.replies.is_empty() && r.open.is_empty();
        r.standing.high_watermark = 1;
        r.wait(LOOK_MS_MAX);
        r.store();
        has_waited && shown(r.answer()) == Ok(Some(1))
    });
}

#[test]
fn nobody_waits_without_end_for_a_load() {
    let mut r = committed(1);
    r.elect(ME);
    assert!(r.ask(groups::Request::AllOffsets).is_ok(), "metrics do not wait");
    for (request, want) in [
        (fetch(), E::NOT_COORDINATOR),
        (groups::Request::List { after: None }, E::COORDINATOR_LOAD_IN_PROGRESS),
    ] {
        r.send(request);
        assert!(r.replies.is_empty());
        r.wait(PARK_MS);
        assert_eq!(code(r.answer()), want);
    }
    r.send(fetch());
    r.on(Event::Drain);
    assert_eq!(code(r.answer()), E::NOT_COORDINATOR);
}

#[test]
fn a_partition_that_was_not_read_is_never_taken_for_empty() {
    let mut r = committed(1);
    r.elect(ME);
    r.wait(HEAL_MS);
    r.send(fetch());
    for (why, state, ms) in
        [(Unread::NotYet, State::Loading, LOOK_MS_MAX), (Unread::Failed, State::Lost, LOST_MS)]
    {
        let term = r.reads.remove(0);
        r.on(Event::Read(term, Err(why)));
        assert_eq!(r.runtime.state(0), state);
        r.wait(ms);
    }
    assert_eq!(shown(r.answer()), Err(E::COORDINATOR_NOT_AVAILABLE));
    r.load();
    assert_eq!(shown(r.ask(fetch())), Ok(Some(1)));
    assert_eq!(r.runtime.next_deadline(), None, "an idle runtime sleeps");
}

#[test]
fn a_lost_partition_is_read_again_when_its_replica_is_back() {
    let mut r = committed(1);
    r.elect(ME);
    r.wait(HEAL_MS);
    let term = r.reads.remove(0);
    r.on(Event::Read(term, Err(Unread::Failed)));

    r.standing.epoch += 1;
    r.wait(LOST_MS);
    assert_eq!((r.runtime.state(0), r.reads.len()), (State::Lost, 0));

    r.standing.epoch -= 1;
    r.wait(LOST_MS);
    assert_eq!(r.reads, [term]);
}

/// librdkafka hands COORDINATOR_NOT_AVAILABLE to the application that asks for its committed offsets.
#[test]
fn requests_wait_while_another_replica_may_heal_the_partition() {
    let mut r = committed(1);
    r.elect(ME);
    r.send(fetch());
    let term = r.reads.remove(0);
    r.on(Event::Read(term, Err(Unread::Failed)));
    r.wait(HEAL_LOOK_MS);
    assert!(r.replies.is_empty(), "{:?}", r.replies);
    r.load();
    r.store();
    assert_eq!(shown(r.answer()), Ok(Some(1)));
}

#[test]
fn an_append_without_a_known_end_is_looked_up_in_the_log() {
    for is_told in [true, false] {
        let mut r = committed(1);
        r.send(commit(2));
        let (number, _) = r.open[0];
        if is_told {
            r.on(Event::Appended(number, Outcome::Unknown))
        } else {
            r.wait(APPEND_MS_MAX)
        }
        assert_eq!((code(r.answer()), r.runtime.awaits(number)), (E::NOT_COORDINATOR, false));
        r.load();
        assert_eq!(shown(r.ask(fetch())), Ok(Some(2)));
    }
}

#[test]
fn too_few_replicas_change_nothing() {
    use crate::partition::{Ack, Refuse};
    for why in [Refuse::NotEnoughReplicas, Refuse::NotLeader, Refuse::Unverified(E::NOT_ENOUGH_REPLICAS)] {
        let mut r = committed(1);
        r.send(commit(2));
        r.on(Event::Appended(r.open[0].0, outcome_of(Ack::Refused(why))));
        assert_eq!(code(r.answer()), E::NOT_COORDINATOR);
        assert_eq!(shown(r.ask(fetch())), Ok(Some(1)));
    }
}

#[test]
fn a_coordinator_that_was_frozen_shows_nothing_unless_it_has_the_only_replica() {
    let mut r = committed(1);
    r.standing.heard_ms = Some(0);
    r.now_ms = LEASE_MS - 1;
    assert_eq!(shown(r.ask(fetch())), Ok(Some(1)));
    r.now_ms = LEASE_MS;
    assert_eq!(shown(r.ask(fetch())), Err(E::NOT_COORDINATOR));
    r.put(
        OFFSETS_TOPIC,
        1,
        metadata::Partition { leader_epoch: LeaderEpoch(1), ..metadata::Partition::new(&[ME]) },
    );
    r.send(fetch());
    assert_eq!(shown(r.answer()), Ok(Some(1)), "and it needs no proof");
}

#[test]
fn a_coordinator_that_was_replaced_within_its_lease_shows_no_offsets() {
    let mut r = committed(1);
    r.send(fetch());
    assert!(r.replies.is_empty());
    r.fail_over();
    assert_eq!(shown(r.answer()), Err(E::NOT_COORDINATOR));
    assert_eq!(r.runtime.machine().group_count(), 1, "the proof is no group's record");
}

#[test]
fn offsets_of_a_topic_that_lives_elsewhere_are_taken_and_kept() {
    rests_on(Rule::RemoteOffsetsRefused, || route::exists(&of_groups().image, ME, "t", 0));
    assert!(!route::exists(&of_groups().image, ME, "t", 1));
    rests_on(Rule::NotHereIsDeleted, || {
        let mut r = committed(1);
        r.fail_over();
        r.on(Event::Expire);
        r.store();
        shown(r.ask(fetch())) == Ok(Some(1))
    });
}

#[test]
fn offsets_go_with_their_topic() {
    let mut r = committed(1);
    r.delete("t");
    r.put("t", 10, metadata::Partition::new(&[OTHER]));
    r.on(Event::Image);
    r.store();
    assert_eq!(shown(r.ask(fetch())), Ok(None), "its successor came in the same image");
    assert_eq!(code(r.ask(commit_in_txn(2))), E::NONE);
    r.elect(OTHER);
    r.delete("t");
    r.fail_over();
    r.store();
    assert_eq!(shown(r.ask(fetch())), Ok(None), "it went while the partition was away");
}

#[test]
fn a_marker_that_comes_during_a_load_takes_effect() {
    rests_on(Rule::MarkerLostDuringLoad, || {
        let mut r = committed(1);
        assert_eq!(code(r.ask(commit_in_txn(2))), E::NONE);
        r.elect(ME);
        r.send(groups::Request::TxnEnded(EndedTxn { partition: 0, producer_id: 7, is_commit: true, at: 2 }));
        r.wait(10 * PARK_MS);
        r.load();
        r.replies.clear();
        shown(r.ask(fetch())) == Ok(Some(2))
    });
}

/// Its transaction may end and be compacted away while another broker leads.
#[test]
fn a_group_with_nothing_but_pending_offsets_leaves_with_its_partition() {
    let mut r = of_groups();
    assert_eq!(code(r.ask(commit_in_txn(2))), E::NONE);
    r.log.clear();
    r.fail_over();
    assert_eq!(shown(r.ask(fetch())), Ok(None));
}

#[test]
fn a_classic_member_keeps_its_generation() {
    let join = |fresh_id: &str| groups::Request::Join {
        group: "g".into(),
        request: Box::new(JoinRequest {
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 10_000,
            protocol_type: "consumer".into(),
            protocols: vec![("range".into(), Bytes::new())],
            fresh_id: fresh_id.into(),
            ..JoinRequest::default()
        }),
    };
    let beat = || groups::Request::Heartbeat {
        group: "g".into(),
        member: "m".into(),
        instance: None,
        generation: 1,
    };
    let mut r = of_groups();
    r.send(join("m"));
    r.wait(5_000);
    assert!(matches!(r.answer(), Ok(groups::Reply::Join(a)) if a.generation == 1));
    let request = SyncRequest { generation: 1, member_id: "m".into(), ..SyncRequest::default() };
    let synced = r.ask(groups::Request::Sync { group: "g".into(), request });
    assert!(matches!(synced, Ok(groups::Reply::Sync(a)) if a.error.is_ok()));
    r.send(join("newcomer"));
    r.fail_over();
    assert_eq!(code(r.answer()), E::NOT_COORDINATOR, "who waited for the rebalance");
    // The second heartbeat comes without a lease, and counts all the same.
    for (heard_ms, want) in [(Some(i64::MAX), E::NONE), (None, E::NOT_COORDINATOR), (Some(i64::MAX), E::NONE)]
    {
        r.standing.heard_ms = heard_ms;
        r.wait(9_000);
        assert_eq!(code(r.ask(beat())), want);
    }
}

#[test]
fn a_member_of_the_consumer_protocol_keeps_its_epoch() {
    let beat = |r: &mut Rig<OfGroups>, member_epoch| {
        let request = Box::new(HeartbeatRequest {
            member_id: "m".into(),
            member_epoch,
            rebalance_timeout_ms: Some(1_000),
            topics: Some(vec!["t".into()]),
            owned: Some(Default::default()),
            ..HeartbeatRequest::default()
        });
        match r.ask(groups::Request::Consumer { group: "g".into(), request }) {
            Ok(groups::Reply::Heartbeat(Ok(a))) => (a.member_epoch, a.assignment.unwrap().topics().count()),
            other => panic!("{other:?}"),
        }
    };
    let mut r = of_groups();
    let (epoch, _) = beat(&mut r, 0);
    r.fail_over();
    r.wait(5_000);
    assert_eq!(beat(&mut r, epoch), (epoch, 1));
}

fn init(expected: Option<Identity>) -> txns::Request {
    txns::Request::Init { id: "x".into(), timeout_ms: 600_000, expected, fresh_id: Some(7), owner: None }
}

/// Of a client whose epoch stays from one transaction to the next.
fn end(who: Identity) -> txns::Request {
    txns::Request::End { id: "x".into(), who, is_commit: true, client_version: 0, fresh_id: None }
}

fn of_txns() -> Rig<OfTxns> {
    let config = txns::Config {
        partitions: 50,
        expiration_ms: 1 << 40,
        ids_max: 9,
        bytes_max: 1 << 30,
        park_ms: 100,
        parked_max: 9,
        retry_ms: 500,
    };
    let mut r = Rig::new(Transactions::new(config));
    assert!(matches!(r.ask(init(None)), Ok(txns::Reply::Init(Ok((7, 0))))));
    r
}

impl Rig<OfTxns> {
    /// Commits a transaction, up to its markers.
    fn decide(&mut self) -> (Term, Marking) {
        let partitions = vec![("t".to_string(), 0)];
        let added =
            self.ask(txns::Request::Add { id: "x".into(), who: (7, 0), partitions, how: Added::Client });
        assert!(matches!(added, Ok(txns::Reply::Added(codes)) if codes == [E::NONE]));
        assert!(matches!(self.ask(end((7, 0))), Ok(txns::Reply::Ended(Ok(_)))));
        self.marks.remove(0)
    }

    /// Whether this marker completes a transaction.
    fn completes(&mut self, (term, marking): (Term, Marking)) -> bool {
        let (part, before) = (marking.partitions[0].clone(), self.log.len());
        self.on(Event::Marked { term, marking: Arc::new(marking), part, is_done: true });
        self.store();
        self.log.len() > before
    }
}

#[test]
fn a_successor_writes_the_markers_again_and_old_ones_count_for_nothing() {
    let mut r = of_txns();
    let old = r.decide();
    r.fail_over();
    r.store();
    let new = r.marks.remove(0);
    assert_eq!((&new.1, new.0.epoch), (&Marking { send_number: new.1.send_number, ..old.1.clone() }, 3));
    rests_on(Rule::MarkerStampedWhenSent, || {
        route::marker(&r.image, old.0, &old.1).marker.coordinator_epoch == 1
    });
    assert!(r.completes(new));
    let next = r.decide();
    assert!(!r.completes(old));
    assert!(r.completes(next));
}

#[test]
fn a_marker_that_is_sent_again_after_a_load_in_the_same_epoch_outdates_the_first() {
    let mut r = of_txns();
    let first = r.decide();
    r.on(Event::CutOff(first.0.partition));
    r.load();
    r.store();
    let again = r.marks.remove(0);
    assert_eq!(again.0.epoch, first.0.epoch);
    assert!(again.1.send_number > first.1.send_number && first.1.send_number > 0);
}

#[test]
fn a_successor_sends_no_marker_before_a_record_of_its_own_is_replicated() {
    let mut r = of_txns();
    r.decide();
    r.fail_over();
    let (number, _) = r.open.pop_front().unwrap();
    r.on(Event::Appended(number, Outcome::Refused(E::NOT_COORDINATOR)));
    r.wait(1_000);
    assert_eq!((r.marks.len(), r.open.len()), (0, 1), "the next attempt waits as well");
    r.store();
    let marker = r.marks.remove(0);
    assert!(r.completes(marker));
}

#[test]
fn a_marker_goes_to_the_leader_unless_its_topic_was_deleted() {
    let (mut r, part) = (of_txns(), ("t".to_string(), 0));
    rests_on(Rule::RemoteMarkerSkipped, || route::route(&r.image, ME, &part) == Route::To(OTHER));
    r.put("t", 9, metadata::Partition { leader: metadata::NO_LEADER, ..metadata::Partition::new(&[OTHER]) });
    assert_eq!(route::route(&r.image, ME, &part), Route::Nowhere);
    r.delete("t");
    assert_eq!(route::route(&r.image, ME, &part), Route::Deleted);
    r.elect(metadata::NO_LEADER);
    assert_eq!(route::coordinator_of(&r.image, TRANSACTIONS_TOPIC, "x"), None);
}

#[test]
fn a_producer_whose_new_epoch_went_with_the_coordinator_is_not_fenced() {
    let mut r = of_txns();
    r.send(init(Some((7, 0))));
    r.fail_over();
    assert_eq!(r.answer().err(), Some(E::NOT_COORDINATOR));
    assert!(matches!(r.ask(init(Some((7, 0)))), Ok(txns::Reply::Init(Ok((7, 1))))));
}

#[test]
fn only_a_coordinator_that_still_leads_fences_a_producer() {
    let mut r = of_txns();
    assert!(matches!(r.ask(end((7, 1))), Ok(txns::Reply::Ended(Err(E::PRODUCER_FENCED)))));
    r.send(end((7, 1)));
    r.elect(OTHER);
    assert_eq!(r.answer().err(), Some(E::NOT_COORDINATOR));
}
