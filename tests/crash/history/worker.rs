//! Runs one client on its own thread: draws operations, performs them as a correct client would, and records what it saw.
//!
//! Invariants:
//! - An operation that may or may not have happened is the last of its process. The thread continues as a new process.
//! - A transaction has certainly failed if nobody asked to commit it.

use super::board::{Board, GROUP, GROUP_NAME, group, number_of, topic_name};
use super::link::Link;
use super::producer::{Generation, Producer, make_topic};
use super::reader::Reader;
use crate::value::Value;
use crate::wait;
use lipno_sim::rng::Rng;
use lipno_tests::client::by_topic;
use lipno_tests::history::outcome::Asked;
use lipno_tests::history::{Key, Kind, Op, Outcome, Step};
use protocol::ErrorCode;
use protocol::records::Codec;
use std::collections::BTreeSet;
use std::time::Duration;

/// Between two operations, so that a history can be judged quickly.
const PAUSE: Duration = Duration::from_millis(3);
/// Once nothing goes wrong any more, everything must work within it.
const HEAL_BOUND: Duration = Duration::from_secs(20);
/// Without anything new the last polls have come to a stop.
const STALL_BOUND: Duration = Duration::from_secs(25);

pub struct Worker<'a> {
    board: &'a Board,
    number: usize,
    rng: Rng,
    link: Link<'a>,
    process: u32,
    counter: u32,
    plain: Option<Producer>,
    txn: Option<Producer>,
    reader: Reader,
    /// An operation's, while it goes on.
    begun: u64,
    steps: Vec<Step>,
}

/// How the steps of a transaction went.
enum Steps {
    Done,
    Failed,
    /// The client was thrown away in the middle.
    Crashed,
}

impl<'a> Worker<'a> {
    pub fn new(board: &'a Board, number: usize, rng: Rng) -> Worker<'a> {
        Worker {
            board,
            number,
            rng,
            link: Link::new(board, true),
            process: board.new_process(),
            counter: 0,
            plain: None,
            txn: None,
            reader: Reader::default(),
            begun: 0,
            steps: Vec::new(),
        }
    }

    fn begin(&mut self) {
        self.begun = self.board.now();
        self.steps.clear();
        // Now and then the client hangs up on one of its requests.
        self.link.vanishes_in = self.rng.chance(80).then(|| self.rng.within(0, 4));
    }

    fn end(&mut self, kind: Kind, outcome: Outcome) {
        let steps = std::mem::take(&mut self.steps);
        let (process, begun, ended) = (self.process, self.begun, self.board.now());
        self.board.write(Op { process, begun, ended, kind, outcome, steps });
        if outcome == Outcome::Info {
            self.crash();
        }
    }

    /// Throws the client away as it stands, and goes on as another.
    fn crash(&mut self) {
        self.begin();
        // Whatever is in flight stays unknown.
        self.link = Link::new(self.board, self.rng.chance(700));
        (self.plain, self.txn, self.reader) = (None, None, Reader::default());
        self.end(Kind::Crash, Outcome::Ok);
        self.process = self.board.new_process();
        self.counter = 0;
    }

    /// Works until the board says stop.
    pub fn run(&mut self) {
        while !self.board.stopped() {
            self.turn();
            wait::pause(PAUSE);
        }
    }

    fn turn(&mut self) {
        if !self.board.is_cluster() && self.board.place().is_none() {
            return;
        }
        if self.reader.must_join(&mut self.link) {
            self.join();
            return;
        }
        match self.rng.within(0, 639) {
            0..10 => self.assign(),
            10..20 => {
                self.reader.subscribe();
                self.join();
            }
            // Every few seconds.
            20..23 => self.crash(),
            // In a cluster a topic is to live through several changes of its leader.
            24..29 if self.board.is_cluster() => self.send(),
            23..29 => make_topic(&mut self.link),
            29..60 => self.debug(),
            60..250 => self.send(),
            250..440 => self.poll(),
            _ => {
                self.transact();
            }
        }
    }

    /// Partitions to read: one time of three also those that nobody has read to their end.
    fn wanted(&mut self) -> Vec<Key> {
        let unseen = self.rng.chance(330);
        self.board.keys(unseen)
    }

    fn join(&mut self) -> bool {
        self.begin();
        let keys = self.wanted();
        let joined = self.reader.join(&mut self.link, &keys, &mut self.steps);
        // A group that nobody could join, again, says nothing.
        if joined || !self.steps.is_empty() {
            self.end(Kind::Subscribe, if joined { Outcome::Ok } else { Outcome::Fail });
        }
        joined
    }

    fn assign(&mut self) {
        self.begin();
        let mut chosen = Vec::new();
        for key in self.wanted().into_iter().filter(|_| self.rng.chance(700)).collect::<Vec<_>>() {
            let read = self.board.all_keys().get(&key).map_or(0, |r| r.read);
            let start = if self.rng.chance(500) { 0 } else { self.rng.within(0, read) };
            chosen.push((key, start));
        }
        self.reader.assign(&mut self.link, chosen, &mut self.steps);
        self.end(Kind::Assign, Outcome::Ok);
    }

    fn debug(&mut self) {
        self.begin();
        let keys = self.board.keys(false);
        let mut told = self.reader.ask_ends(&mut self.link, &keys, &mut self.steps);
        if let Some(found) = super::reader::committed(&mut self.link, None) {
            let committed =
                found.into_iter().map(|(key, offset)| Step::Committed { group: GROUP, key, offset });
            self.steps.extend(committed);
            told = true;
        }
        self.end(Kind::Debug, if told { Outcome::Ok } else { Outcome::Fail });
    }

    /// Some records in one batch, by one of the producers; what became of them.
    fn write(&mut self, is_txn: bool) -> Outcome {
        let Some(key) = self.board.some_key(&mut self.rng) else { return Outcome::Fail };
        let producer = if is_txn { &mut self.txn } else { &mut self.plain };
        let Some(producer) = producer else { return Outcome::Fail };
        let first = self.counter;
        self.counter += self.rng.within(1, 4);
        let values: Vec<Value> =
            (first..self.counter).map(|counter| Value { producer: self.process as u16, counter }).collect();
        // Some are so large that segments roll, and a few that followers write them past the page cache.
        let longest = match self.rng.within(0, 99) {
            0 => 240_000,
            1..9 => 60_000,
            _ => 200,
        };
        let codec = match self.rng.within(0, 19) {
            0 => Codec::Gzip,
            1 => Codec::Snappy,
            2 => Codec::Lz4,
            3 => Codec::Zstd,
            _ => Codec::None,
        };
        let body = (self.rng.within(0, longest) as usize, codec);
        let sent = producer.send(&mut self.link, key, &values, body);
        let base = sent.answer.flatten();
        for (i, v) in values.iter().enumerate() {
            let offset = base.map(|base| if base < 0 { base } else { base + i as i64 });
            self.steps.push(Step::Send { key, value: number_of(*v), offset });
        }
        if let Some(base) = base {
            self.board.sent(key, base + values.len() as i64);
        }
        let is_refusal = |code: &ErrorCode| match sent.outcome {
            Outcome::Ok => false,
            Outcome::Fail if !self.board.is_cluster() => true,
            _ => !self.board.is_retriable(*code),
        };
        if !is_txn && let Some(code) = sent.code.filter(is_refusal) {
            self.board.problem(format!("a correct producer is refused with {} by {key}", code.0));
        }
        sent.outcome
    }

    /// One batch outside a transaction.
    pub fn send(&mut self) {
        if self.plain.is_none() {
            self.plain = Producer::start(&mut self.link, None, Generation::New);
        }
        self.begin();
        if self.plain.is_some() {
            let outcome = self.write(false);
            self.end(Kind::Send, outcome);
        }
    }

    fn poll(&mut self) {
        if self.reader.positions.is_empty() {
            return;
        }
        self.begin();
        let read = self.reader.poll(&mut self.link, &mut self.steps);
        self.end(Kind::Poll, if read { Outcome::Ok } else { Outcome::Fail });
        if read && self.reader.member.is_some() && self.rng.chance(300) {
            self.commit();
        }
    }

    /// Commits the positions without a transaction.
    fn commit(&mut self) {
        let Some(me) = self.reader.member.clone() else { return };
        self.begin();
        let positions: Vec<(Key, i64)> = self.reader.positions.iter().map(|(k, o)| (*k, *o)).collect();
        let offsets = by_topic(positions.iter().map(|(k, o)| (topic_name(k.topic), k.partition as i32, *o)));
        let commits =
            positions.iter().map(|(key, offset)| Step::Commit { group: GROUP, key: *key, offset: *offset });
        self.steps.extend(commits);
        let outcome = match self.link.with(&group(), |c| c.commit(GROUP_NAME, Some(&me), &offsets)) {
            None => Outcome::Fail,
            Some(Ok(())) => Outcome::Ok,
            Some(Err(e)) => Outcome::of(Asked::OffsetCommit, e.code()),
        };
        self.end(Kind::Poll, outcome);
    }

    fn start_txn(&mut self) -> bool {
        if self.txn.is_none() {
            // A new id leaves what the last producer had open to the coordinator's time-out.
            let process = if self.rng.chance(250) { format!("-{}", self.process) } else { String::new() };
            let id = format!("history-{}{process}", self.number);
            let generation = if self.rng.chance(500) { Generation::Old } else { Generation::New };
            self.txn = Producer::start(&mut self.link, Some(id), generation);
        }
        self.txn.is_some()
    }

    /// Gives what became of it.
    fn transact(&mut self) -> Outcome {
        if !self.start_txn() {
            return Outcome::Fail;
        }
        self.begin();
        let before = self.reader.positions.clone();
        let steps = self.txn_steps();
        if matches!(steps, Steps::Crashed) {
            self.end(Kind::Txn, Outcome::of_txn(None));
            self.crash();
            return Outcome::Fail;
        }
        let Some(txn) = &mut self.txn else { return Outcome::Fail };
        let commits = matches!(steps, Steps::Done) && !self.rng.chance(100);
        let ended = txn.end(&mut self.link, commits);
        if !txn.is_reusable() {
            self.txn = None;
        }
        let outcome = Outcome::of_txn(commits.then_some(ended));
        if outcome == Outcome::Fail {
            // What was consumed in vain is consumed again.
            let moved = self.reader.positions.iter().filter(|(k, o)| before.get(k) != Some(o));
            self.steps.extend(moved.map(|(key, _)| Step::Assigned { key: *key }));
            self.reader.positions = before;
        }
        self.end(Kind::Txn, outcome);
        outcome
    }

    fn txn_steps(&mut self) -> Steps {
        let mut read = BTreeSet::new();
        for _ in 0..self.rng.within(1, 4) {
            if self.rng.chance(10) {
                return Steps::Crashed;
            }
            if self.rng.chance(500) && !self.reader.positions.is_empty() {
                let from = self.steps.len();
                if !self.reader.poll(&mut self.link, &mut self.steps) {
                    return Steps::Failed;
                }
                read.extend(self.steps[from..].iter().filter_map(|s| match s {
                    Step::Read { key, records, .. } if !records.is_empty() => Some(*key),
                    _ => None,
                }));
            } else if self.write(true) != Outcome::Ok {
                return Steps::Failed;
            }
        }
        let me = self.reader.member.clone().filter(|_| !read.is_empty());
        let (Some(me), Some(txn)) = (me, &mut self.txn) else { return Steps::Done };
        let offsets: Vec<(Key, i64)> =
            read.iter().filter_map(|k| Some((*k, *self.reader.positions.get(k)?))).collect();
        let commits =
            offsets.iter().map(|(key, offset)| Step::Commit { group: GROUP, key: *key, offset: *offset });
        self.steps.extend(commits);
        match txn.commit_offsets(&mut self.link, &me, &offsets) {
            Outcome::Ok => Steps::Done,
            _ => Steps::Failed,
        }
    }

    /// After the heal transactions commit and groups take members: without it a broker that refuses all would pass.
    fn try_all(&mut self) -> Result<(), String> {
        wait::until("a transaction commits after the heal", HEAL_BOUND, || {
            Ok((self.transact() == Outcome::Ok).then_some(()))
        })?;
        self.reader.subscribe();
        wait::until("a member joins after the heal", HEAL_BOUND, || Ok(self.join().then_some(())))
    }

    /// After the heal: a new client reads every partition from its start to behind the highest offset that anybody saw.
    pub fn catch_up(&mut self) {
        if let Err(e) = self.try_all() {
            self.board.problem(e);
        }
        self.crash();
        self.begin();
        let all = self.board.all_keys();
        self.reader.assign(&mut self.link, all.keys().map(|k| (*k, 0)), &mut self.steps);
        self.end(Kind::Assign, Outcome::Ok);
        let mut progress = wait::now();
        while !wait::interrupted() {
            let before = self.reader.positions.clone();
            let behind = |(k, o): &(&Key, &i64)| all.get(k).is_some_and(|r| **o < r.sent.max(r.read));
            let Some((key, offset)) = before.iter().find(behind) else { return };
            self.begin();
            let read = self.reader.poll(&mut self.link, &mut self.steps);
            self.end(Kind::Poll, if read { Outcome::Ok } else { Outcome::Fail });
            if before != self.reader.positions {
                progress = wait::now();
            } else if progress.elapsed() > STALL_BOUND {
                let s = STALL_BOUND.as_secs();
                return self.board.problem(format!("stuck: {key} gives nothing from {offset} on for {s} s"));
            }
        }
    }
}
