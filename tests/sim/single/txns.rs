//! Runs the transaction coordinator of the simulated broker: production's machine, with the simulator as its task.
//!
//! Appends, markers and fresh producer ids come back as separate events, late and in any order, as they do from production's
//! tasks.
//!
//! Invariant: as in `node`, no `RefCell` stays borrowed across a call into the broker's code.

use super::node::{AckToken, CallInfo, FetchToken, Node};
use super::options::{DATA, MILLI, OFFSETS, SECOND, TXNS};
use super::world::{Answer, Batch, Event, From, World};
use protocol::ErrorCode;
use protocol::records::{BatchBuilder, BatchHeader, Codec, Marker, NewRecord};
use replica::load;
use replica::partition::Produced;
use rules::coordinator::{Marking, Outcome, Part, markers, outcome_of, partition_of};
use rules::error_of::of_refuse;
use rules::groups::coordinator::{self, EndedTxn};
use rules::partition::Ack;
use rules::partition::producer::{MarkerOf, Origin};
use rules::partition::verification::Verify;
use rules::transaction::calls::Added;
use rules::transaction::state::Identity;
use rules::transaction::verify::Generation;
use rules::transaction::{self as machine, Config, Effect, Reply, Transactions, Txn, records};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Wakes the appends that wait for the state's first segment; the offsets' partitions have the numbers below it.
pub const APPENDS: u64 = OFFSETS as u64;

/// What comes back to the coordinator a little later.
#[derive(Debug)]
pub enum News {
    /// Again, with a fresh producer id.
    Request {
        request: machine::Request,
        token: u64,
    },
    Stored {
        number: u64,
        outcome: Outcome,
    },
    Marked {
        marking: Arc<Marking>,
        part: Part,
        is_done: bool,
    },
    Tick,
    /// Markers that the network brings a second time.
    Again(Arc<Marking>),
}

#[derive(Clone, Copy, Debug)]
enum Asker {
    Client(From),
    /// A partition that must know whether a batch belongs to a transaction.
    Partition {
        part: usize,
        producer_id: i64,
        number: u64,
        how: Generation,
    },
}

/// Part of the `Node`.
pub struct Txns {
    machine: RefCell<Transactions<u64>>,
    askers: RefCell<BTreeMap<u64, Asker>>,
    /// Records that wait for the log's first segment.
    wanted: RefCell<VecDeque<(u64, String, Option<Txn>)>>,
    /// Markers in the offsets topic that the group coordinator has yet to take note of.
    told: RefCell<BTreeMap<u64, (Arc<Marking>, Part)>>,
    tick_at: Cell<Option<u64>>,
}

impl Txns {
    pub fn new() -> Txns {
        let config = Config {
            partitions: 1,
            expiration_ms: 7 * 86_400_000,
            ids_max: 100,
            bytes_max: 1 << 30,
            park_ms: 2_000,
            parked_max: 10,
            retry_ms: 100,
        };
        Txns {
            machine: RefCell::new(Transactions::new(config)),
            askers: RefCell::default(),
            wanted: RefCell::default(),
            told: RefCell::default(),
            tick_at: Cell::new(None),
        }
    }
}

/// The partition that a transaction knows by this name.
fn index_of((topic, partition): &Part) -> usize {
    *partition as usize + if topic == OFFSETS_TOPIC { DATA } else { 0 }
}

fn part_of(index: usize) -> Part {
    if index < DATA { ("t".into(), index as i32) } else { (OFFSETS_TOPIC.into(), (index - DATA) as i32) }
}

impl Node {
    /// Reads the transaction log back.
    pub fn load_txns(&self, w: &World) {
        let p = &self.parts[TXNS];
        let (now, e) = (self.now(w), p.ends());
        let mut machine = self.txns.machine.borrow_mut();
        let loaded =
            load::records(p.reader(), e.log_start, e.log_end, &mut |_, key, value| match records::parse(
                key, value,
            ) {
                Ok(Some((id, txn))) => machine.load(now, id, txn),
                found => w.fail(format!("a record of the transaction log reads back as {found:?}")),
            });
        if loaded.is_err() || p.why_offline().is_some() {
            machine.lose(0, &mut Vec::new());
        }
    }

    /// Decided transactions get the markers that may be missing.
    pub fn resume_txns(&self, w: &World) {
        let mut out = Vec::new();
        self.txns.machine.borrow_mut().resume(self.now(w), &mut out);
        self.txn_effects(w, out);
    }

    pub fn txn_request(&self, w: &World, from: From, request: machine::Request) {
        self.ask(w, Asker::Client(from), request);
    }

    fn ask(&self, w: &World, asker: Asker, request: machine::Request) {
        let token = w.fresh();
        self.txns.askers.borrow_mut().insert(token, asker);
        let mut out = Vec::new();
        self.txns.machine.borrow_mut().request(self.now(w), request, token, &mut out);
        self.txn_effects(w, out);
    }

    /// True if the batch may be appended now; else the connection is woken when the coordinator has answered.
    pub fn is_verified(
        &self,
        w: &World,
        from: From,
        part: usize,
        id: &str,
        h: &BatchHeader,
        origin: Origin,
    ) -> bool {
        let how = match origin {
            Origin::Coordinator => Generation::of_offset_commit(5),
            Origin::Client { .. } => Generation::of_produce(12),
        };
        match self.parts[part].verify(self.now(w), h, origin, &FetchToken::Blocked(from.conn)) {
            Verify::Go => true,
            Verify::Wait => false,
            Verify::Ask(number) => {
                let who: Identity = (h.producer_id, h.producer_epoch);
                let partitions = vec![part_of(part)];
                let request = machine::Request::Add { id: id.into(), who, partitions, how: Added::Implicit };
                self.ask(w, Asker::Partition { part, producer_id: h.producer_id, number, how }, request);
                false
            }
        }
    }

    /// The header of an offset commit's record, to ask with.
    pub fn offsets_header((producer_id, epoch): Identity) -> Option<BatchHeader> {
        let mut b = BatchBuilder::new(Codec::None).producer(producer_id, epoch, -1).transactional();
        b.push(NewRecord::default());
        BatchHeader::read(&b.finish().ok()?)
    }

    pub fn txn_news(&self, w: &World, news: News) {
        if let News::Again(marking) = news {
            return self.mark(w, &marking);
        }
        let (now, mut out) = (self.now(w), Vec::new());
        {
            let mut machine = self.txns.machine.borrow_mut();
            match news {
                News::Request { request, token } => machine.request(now, request, token, &mut out),
                News::Stored { number, outcome } => machine.finish(now, number, outcome, &mut out),
                News::Marked { marking, part, is_done } => {
                    machine.marked(now, &marking, &part, is_done, &mut out);
                }
                News::Again(_) => {}
                News::Tick => {
                    self.txns.tick_at.set(None);
                    machine.tick(now, &mut out);
                }
            }
        }
        self.txn_effects(w, out);
    }

    fn later(&self, w: &World, news: News) {
        let us = w.within(0, 2_000);
        w.after(us, Event::Txn { incarnation: self.incarnation, news });
    }

    fn txn_effects(&self, w: &World, out: Vec<Effect<u64>>) {
        for e in out {
            if w.stops_here() {
                return;
            }
            match e {
                Effect::Reply(token, reply) => self.txn_answer(w, token, reply),
                Effect::Append { number, id, txn } => {
                    self.txns.wanted.borrow_mut().push_back((number, id, txn));
                    self.append_txns(w);
                }
                Effect::NeedId { mut request, token } => {
                    if let machine::Request::Init { fresh_id, .. } | machine::Request::End { fresh_id, .. } =
                        &mut request
                    {
                        *fresh_id = Some(w.fresh() as i64);
                    }
                    self.later(w, News::Request { request, token });
                }
                Effect::Mark(m) => {
                    let m = Arc::new(m);
                    self.mark(w, &m);
                    if w.chance(100) {
                        let us = w.within(0, 500 * MILLI);
                        w.after(us, Event::Txn { incarnation: self.incarnation, news: News::Again(m) });
                    }
                }
            }
        }
        self.arm_txns(w);
    }

    fn arm_txns(&self, w: &World) {
        let Some(deadline) = self.txns.machine.borrow().next_deadline() else { return };
        let at = self.started_us.saturating_add(deadline.max(0) as u64 * MILLI).max(w.now_us() + MILLI);
        let at = at.min(w.now_us() + 100 * SECOND);
        if self.txns.tick_at.get().is_none_or(|t| at < t) {
            self.txns.tick_at.set(Some(at));
            w.at(at, Event::Txn { incarnation: self.incarnation, news: News::Tick });
        }
    }

    fn txn_answer(&self, w: &World, token: u64, reply: Reply) {
        let asker = self.txns.askers.borrow_mut().remove(&token);
        match asker {
            None => w.fail(format!("a second answer to one request: {reply:?}")),
            Some(Asker::Client(from)) => w.answer(from, Answer::Txn(reply)),
            Some(Asker::Partition { part, producer_id, number, how }) => {
                let code = match reply {
                    Reply::Added(codes) => codes.first().copied().unwrap_or_default(),
                    _ => ErrorCode::COORDINATOR_NOT_AVAILABLE,
                };
                self.parts[part].verified(self.now(w), producer_id, number, how.told(code));
            }
        }
    }

    pub fn append_txns(&self, w: &World) {
        let p = &self.parts[TXNS];
        while !self.txns.wanted.borrow().is_empty() && p.ready_or_wake(&FetchToken::Blocked(APPENDS)) {
            let Some((number, id, txn)) = self.txns.wanted.borrow_mut().pop_front() else { return };
            let now = self.now(w);
            let Ok((bytes, header)) = records::batch(&id, txn.as_ref(), now.wall_ms) else {
                return w.fail("a transaction makes no record");
            };
            let before = p.ends().log_end;
            let (ack_id, end) = (w.fresh(), before + 1);
            let token = || AckToken::Txn { number, id: ack_id, end };
            let produced = p.produce(now, &bytes, &header, Origin::Coordinator, true, token);
            self.note_internal(w, TXNS, before, bytes, header);
            match produced {
                Ok(Produced::Now(ack)) => self.txn_stored(w, number, ack, end),
                Ok(Produced::Waiting) => self.wait(ack_id, TXNS),
                Err(_) => {
                    let outcome = Outcome::Refused(ErrorCode::COORDINATOR_NOT_AVAILABLE);
                    self.later(w, News::Stored { number, outcome });
                }
            }
        }
    }

    pub fn txn_stored(&self, w: &World, number: u64, ack: Ack, end: i64) {
        self.check_ack(w, TXNS, ack, end);
        self.later(w, News::Stored { number, outcome: outcome_of(ack) });
    }

    fn mark(&self, w: &World, marking: &Arc<Marking>) {
        let marker = Marker { is_commit: marking.is_commit, coordinator_epoch: 0 };
        let m = MarkerOf {
            sent: None,
            producer_id: marking.producer_id,
            producer_epoch: marking.producer_epoch,
            marker,
            moves_epoch: marking.moves_epoch,
        };
        for part in &marking.partitions {
            if w.stops_here() {
                return;
            }
            self.write_marker(w, marking, &m, part);
        }
    }

    fn write_marker(&self, w: &World, marking: &Arc<Marking>, m: &MarkerOf, part: &Part) {
        let index = index_of(part);
        let p = &self.parts[index];
        let failed = || News::Marked { marking: marking.clone(), part: part.clone(), is_done: false };
        if !p.ready_or_wake(&FetchToken::Blocked(u64::MAX)) {
            return self.later(w, failed());
        }
        let (now, before) = (self.now(w), p.ends().log_end);
        let (id, end) = (w.fresh(), before + 1);
        let token = || AckToken::Marker { marking: marking.clone(), part: part.clone(), id, end };
        let produced = p.end_transaction(now, m, token);
        if p.ends().log_end > before {
            let Ok(bytes) = m.marker.batch(m.producer_id, m.producer_epoch, now.wall_ms) else {
                return w.fail("a marker makes no batch");
            };
            let Some(header) = BatchHeader::read(&bytes) else { return w.fail("a marker without a header") };
            self.note_internal(w, index, before, bytes, header);
            w.log(|| format!("{index}: marker at {before}: {m:?}"));
            if index >= DATA {
                w.model.borrow_mut().groups.txn_ended(index, m.producer_id, m.marker.is_commit, end);
            }
        }
        match produced {
            Ok(Produced::Now(ack)) => self.marker_stored(w, marking.clone(), part.clone(), ack, end),
            Ok(Produced::Waiting) => self.wait(id, index),
            Err(_) => self.later(w, failed()),
        }
    }

    /// A batch of the broker's own, if it was appended.
    fn note_internal(&self, w: &World, part: usize, before: i64, bytes: bytes::Bytes, header: BatchHeader) {
        if self.parts[part].ends().log_end > before {
            let batch =
                Batch { bytes, header, client: usize::MAX, first_value: 0, is_whole: false, txn: None };
            w.model.borrow_mut().appended(part, before, &batch);
        }
    }

    pub fn marker_stored(&self, w: &World, marking: Arc<Marking>, part: Part, ack: Ack, end: i64) {
        let index = index_of(&part);
        self.check_ack(w, index, ack, end);
        let at = match ack {
            Ack::Stored { base_offset } => base_offset,
            Ack::Refused(r) => {
                let is_done = markers::is_done(Err(of_refuse(&r)));
                return self.later(w, News::Marked { marking, part, is_done });
            }
            Ack::Lost | Ack::Moved => return self.later(w, News::Marked { marking, part, is_done: false }),
        };
        if index < DATA {
            return self.later(w, News::Marked { marking, part, is_done: true });
        }
        // The groups' coordinator hears of it first.
        let (producer_id, is_commit) = (marking.producer_id, marking.is_commit);
        let ended = EndedTxn { partition: part.1, producer_id, is_commit, at };
        let token = w.fresh();
        self.txns.told.borrow_mut().insert(token, (marking, part));
        self.tell_groups(w, token, coordinator::Request::TxnEnded(ended));
    }

    /// The groups' coordinator has taken note of a marker.
    pub fn groups_told(&self, w: &World, token: u64) {
        let told = self.txns.told.borrow_mut().remove(&token);
        if let Some((marking, part)) = told {
            self.later(w, News::Marked { marking, part, is_done: true });
        }
    }

    /// The partition of the offsets topic that a group has.
    pub fn offsets_part(group: &str) -> usize {
        DATA + partition_of(group, OFFSETS) as usize
    }
}

impl CallInfo {
    /// Of a marker, which no client waits for.
    pub fn of_marker() -> CallInfo {
        CallInfo {
            from: From { client: usize::MAX, conn: 0, number: 0 },
            group: String::new(),
            member: String::new(),
            instance: None,
            generation: -1,
            kind: "marker",
            append: None,
        }
    }
}
