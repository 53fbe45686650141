//! Transactional producers: they write to several partitions and commit offsets, all or nothing. Some share an id.

use super::clients::Client;
use super::groups::COPIED;
use super::options::{MILLI, SECOND};
use super::world::{Answer, Batch, Event, Request, World};
use protocol::ErrorCode;
use protocol::records::{BatchBuilder, BatchHeader, Codec, NewRecord};
use rules::groups::coordinator::{self as c, CommitItem, CommitRequest};
use rules::partition::{Ack, Refuse};
use rules::transaction::state::{Identity, MOVES_EPOCH};
use rules::transaction::{self as machine, Reply};
use std::collections::VecDeque;
use std::rc::Rc;

/// Partitions that transactions write to.
const INTO: usize = 2;
const CALL: u64 = 1;
const LIFE: u64 = 2;
/// Larger timers are numbers of requests.
const TIMEOUT_US: u64 = 1_500 * MILLI;

#[derive(Clone, Debug)]
enum Step {
    Init,
    Produce(usize, Rc<Batch>),
    Offsets,
    End { is_commit: bool },
}

pub struct Transactor {
    id: usize,
    name: Rc<str>,
    who: Identity,
    /// Of the running transaction; unique.
    txn: u64,
    steps: VecDeque<Step>,
    sequences: [i32; INTO],
    value: u64,
    number: Option<u64>,
    /// Timers of an earlier life do not count.
    epoch: u64,
    /// Committed since everything is whole again.
    is_settled: bool,
}

/// Whether a client retries the same request after this error, some time later.
fn is_passing(e: ErrorCode) -> bool {
    matches!(
        e,
        ErrorCode::CONCURRENT_TRANSACTIONS
            | ErrorCode::COORDINATOR_NOT_AVAILABLE
            | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
            | ErrorCode::NOT_COORDINATOR
            | ErrorCode::NOT_ENOUGH_REPLICAS
    )
}

impl Transactor {
    pub fn new(id: usize, name: &str) -> Transactor {
        Transactor {
            id,
            name: name.into(),
            who: (-1, -1),
            txn: 0,
            steps: VecDeque::new(),
            sequences: [0; INTO],
            value: 0,
            number: None,
            epoch: 0,
            is_settled: false,
        }
    }

    fn timer(&self, w: &World, us: u64, what: u64) {
        w.after(us, Event::Timer { client: self.id, what: self.epoch << 32 | what });
    }

    fn batch(&mut self, w: &World, part: usize) -> Rc<Batch> {
        let n = w.within(1, w.options.records_max);
        let mut b = BatchBuilder::new(Codec::None)
            .producer(self.who.0, self.who.1, self.sequences[part])
            .transactional();
        self.sequences[part] += n as i32;
        let first_value = self.value;
        self.value += n;
        for v in first_value..self.value {
            let value = format!("{:02}:{v:06}: of transaction {}", self.id, self.txn);
            let timestamp = w.broker_now(0).wall_ms;
            b.push(NewRecord { timestamp, key: None, value: Some(value.as_bytes()), headers: &[] });
        }
        let bytes = b.finish().expect("an uncompressed batch");
        let header = BatchHeader::read(&bytes).expect("a whole batch");
        let txn = Some((self.name.clone(), self.txn));
        Rc::new(Batch { bytes, header, client: self.id, first_value, is_whole: false, txn })
    }

    /// Plans the next transaction; all its batches are made at once, for their sequences.
    fn begin(&mut self, w: &World) {
        self.txn = w.fresh();
        for _ in 0..w.within(1, 4) {
            let part = w.within(0, INTO as u64 - 1) as usize;
            let batch = self.batch(w, part);
            self.steps.push_back(Step::Produce(part, batch));
        }
        if w.chance(500) {
            self.steps.push_back(Step::Offsets);
        }
        let is_commit = w.is_healing.get() || w.chance(650);
        self.steps.push_back(Step::End { is_commit });
        let us = w.within(1, 200 * MILLI);
        self.timer(w, us, CALL);
    }

    /// Starts anew; what an earlier life left is aborted by that.
    fn start_anew(&mut self, w: &World, us: u64) {
        self.epoch += 1;
        self.number = None;
        self.steps.clear();
        self.steps.push_back(Step::Init);
        self.timer(w, us, CALL);
    }

    fn call(&mut self, w: &World) {
        let Some(step) = self.steps.front().cloned() else { return };
        let (id, who) = (self.name.to_string(), self.who);
        let request = match step {
            Step::Init => {
                let timeout_ms = 4_000;
                Request::Txn(machine::Request::Init {
                    id,
                    timeout_ms,
                    expected: None,
                    fresh_id: None,
                    owner: None,
                })
            }
            Step::Produce(part, batch) => Request::Produce { part, batch, acks: -1 },
            Step::Offsets => {
                let item = CommitItem {
                    topic: "t".into(),
                    partition: self.id as i32,
                    offset: self.value as i64,
                    leader_epoch: 0,
                    metadata: format!("{}", self.txn),
                };
                let items = vec![item];
                let request = CommitRequest { generation: -1, retention_ms: -1, items, ..Default::default() };
                let request = c::Request::TxnCommit { group: COPIED.into(), request, producer: who };
                Request::TxnOffsets { id: self.name.clone(), request }
            }
            Step::End { is_commit } => {
                w.model.borrow_mut().txn_ending(self.txn, is_commit);
                let client_version = MOVES_EPOCH;
                Request::Txn(machine::Request::End { id, who, is_commit, client_version, fresh_id: None })
            }
        };
        let number = w.send(self.id, request);
        self.number = Some(number);
        w.after(TIMEOUT_US, Event::Timer { client: self.id, what: u64::MAX - number });
    }

    fn call_again(&mut self, w: &World, on_new_connection: bool) {
        self.number = None;
        if on_new_connection {
            w.reconnect(self.id);
        }
        let us = w.within(10 * MILLI, 200 * MILLI);
        self.timer(w, us, CALL);
    }

    fn on_error(&mut self, w: &World, e: ErrorCode) {
        if is_passing(e) {
            return self.call_again(w, false);
        }
        // Fenced by its rival, or the transaction ran into its time-out: how it ended is not known here.
        let us = w.within(10 * MILLI, 3 * SECOND);
        self.start_anew(w, us);
    }

    /// The step at hand is done.
    fn on_done(&mut self, w: &World) {
        self.number = None;
        self.steps.pop_front();
        if self.steps.is_empty() {
            return self.begin(w);
        }
        let us = w.within(0, 20 * MILLI);
        self.timer(w, us, CALL);
    }

    fn on_txn_reply(&mut self, w: &World, step: &Step, reply: Reply) {
        match (step, reply) {
            (Step::Init, Reply::Init(Ok(who))) => {
                (self.who, self.sequences) = (who, [0; INTO]);
                self.on_done(w);
            }
            (Step::End { is_commit }, Reply::Ended(Ok(who))) => {
                w.model.borrow_mut().txn_ended(self.txn, *is_commit);
                (self.who, self.sequences) = (who, [0; INTO]);
                if w.is_healing.get() && *is_commit {
                    self.is_settled = true;
                    return self.steps.clear();
                }
                self.on_done(w);
            }
            (_, Reply::Init(Err(e)) | Reply::Ended(Err(e))) => self.on_error(w, e),
            (_, Reply::Unavailable) => self.call_again(w, false),
            (step, reply) => w.fail(format!("transactor {} in {step:?} got {reply:?}", self.id)),
        }
    }
}

impl Client for Transactor {
    fn start(&mut self, w: &World) {
        let us = w.within(0, 2 * SECOND);
        self.start_anew(w, us);
        let life = w.within(SECOND, 20 * SECOND);
        w.after(life, Event::Timer { client: self.id, what: LIFE });
    }

    fn on_timer(&mut self, w: &World, what: u64) {
        if what > u64::MAX / 2 {
            if self.number == Some(u64::MAX - what) {
                self.call_again(w, true);
            }
        } else if what == LIFE {
            if w.is_healing.get() {
                return;
            }
            // It dies in the middle of things, and its successor comes at once or much later.
            let us = w.within(0, 6 * SECOND);
            w.reconnect(self.id);
            self.start_anew(w, us);
            let life = us + w.within(SECOND, 20 * SECOND);
            w.after(life, Event::Timer { client: self.id, what: LIFE });
        } else if what >> 32 == self.epoch && self.number.is_none() {
            self.call(w);
        }
    }

    fn on_answer(&mut self, w: &World, number: u64, answer: Answer) {
        if self.number != Some(number) {
            return;
        }
        let Some(step) = self.steps.front().cloned() else { return };
        match (&step, answer) {
            (Step::Produce(part, batch), Answer::Produced(Ack::Stored { base_offset })) => {
                let mut model = w.model.borrow_mut();
                model.txn_stored(self.txn, *part, batch.header.crc);
                drop(model);
                w.note(&[number, base_offset as u64]);
                self.on_done(w);
            }
            (_, Answer::Produced(Ack::Refused(Refuse::Unverified(e)))) => self.on_error(w, e),
            (_, Answer::Produced(Ack::Refused(Refuse::Sequence(_)))) => {
                self.on_error(w, ErrorCode::INVALID_PRODUCER_EPOCH);
            }
            (Step::Offsets, Answer::Group(c::Reply::Code(ErrorCode::NONE))) => self.on_done(w),
            (_, Answer::Group(c::Reply::Code(e))) => self.on_error(w, e),
            (_, Answer::Txn(reply)) => self.on_txn_reply(w, &step, reply),
            _ => self.call_again(w, true),
        }
    }

    fn unsettled(&self, _w: &World) -> Option<String> {
        (!self.is_settled).then(|| format!("transactor {} is at {:?}", self.id, self.steps.front()))
    }
}
