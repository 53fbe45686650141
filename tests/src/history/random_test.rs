//! Random histories of a little log that keeps its promises: nothing is found in them, and something in each that was
//! tampered with.

use super::{End, History, Key, Kind, Mode, Name, Op, Outcome, Record, Step, judge};
use lipno_sim::rng::Rng;
use std::collections::BTreeMap;

const KEYS: u32 = 3;
const PROCESSES: u32 = 4;

#[derive(Clone, Copy, PartialEq)]
enum State {
    Open,
    Committed,
    Aborted,
}

/// A broker that does everything right, and its clients.
struct World {
    rng: Rng,
    at: u64,
    value: u64,
    logs: BTreeMap<Key, Vec<(u64, State)>>,
    position: BTreeMap<(u32, Key), i64>,
    /// Transactions that are open, by process.
    open: BTreeMap<u32, Op>,
    ops: Vec<Op>,
}

impl World {
    fn key(&mut self) -> Key {
        Key { topic: 1, partition: self.rng.below(KEYS.into()) as u32 }
    }

    fn begin(&mut self, process: u32, kind: Kind) -> Op {
        self.at += 1;
        Op { process, begun: self.at, ended: 0, kind, outcome: Outcome::Ok, steps: Vec::new() }
    }

    fn end(&mut self, mut op: Op, outcome: Outcome) {
        self.at += 1;
        op.ended = self.at;
        op.outcome = outcome;
        self.ops.push(op);
    }

    fn send(&mut self, op: &mut Op, state: State) {
        let key = self.key();
        self.value += 1;
        let log = self.logs.entry(key).or_default();
        log.push((self.value, state));
        op.steps.push(Step::Send { key, value: self.value, offset: Some(log.len() as i64 - 1) });
    }

    fn stable(&self, key: Key) -> i64 {
        let log = self.logs.get(&key).map(Vec::as_slice).unwrap_or_default();
        log.iter().position(|(_, s)| *s == State::Open).unwrap_or(log.len()) as i64
    }

    fn poll(&mut self, op: &mut Op, key: Key, most: u64) {
        let (from, stable) = (self.position.get(&(op.process, key)).copied().unwrap_or(0), self.stable(key));
        let to = stable.min(from + self.rng.below(most) as i64 + 1);
        let log = self.logs.get(&key).map(Vec::as_slice).unwrap_or_default();
        let records = (from..to).map(|o| (o, log[o as usize])).filter(|(_, r)| r.1 == State::Committed);
        let records = records.map(|(offset, (value, _))| Record { offset, value, digest: value as u32 });
        op.steps.push(Step::Read { key, from, records: records.collect() });
        op.steps.push(Step::Told { key, end: End::HighWatermark, offset: log.len() as i64 });
        op.steps.push(Step::Told { key, end: End::LastStable, offset: stable });
        self.position.insert((op.process, key), to.max(from));
    }

    fn end_txn(&mut self, op: Op) {
        let outcome = [Outcome::Ok, Outcome::Ok, Outcome::Fail, Outcome::Info][self.rng.below(4) as usize];
        let committed = outcome == Outcome::Ok || outcome == Outcome::Info && self.rng.chance(500);
        let state = if committed { State::Committed } else { State::Aborted };
        for (key, value, _) in op.sends() {
            let log = self.logs.entry(key).or_default();
            log.iter_mut().filter(|r| r.0 == value).for_each(|r| r.1 = state);
        }
        self.end(op, outcome);
    }

    fn turn(&mut self) {
        let process = self.rng.below(PROCESSES.into()) as u32;
        if let Some(mut op) = self.open.remove(&process) {
            if self.rng.chance(400) {
                return self.end_txn(op);
            }
            self.send(&mut op, State::Open);
            self.open.insert(process, op);
            return;
        }
        match self.rng.below(3) {
            0 => {
                let mut op = self.begin(process, Kind::Send);
                self.send(&mut op, State::Committed);
                self.end(op, Outcome::Ok);
            }
            1 => {
                let (mut op, key) = (self.begin(process, Kind::Poll), self.key());
                self.poll(&mut op, key, 5);
                self.end(op, Outcome::Ok);
            }
            _ => {
                let mut op = self.begin(process, Kind::Txn);
                let key = self.key();
                self.poll(&mut op, key, 5);
                self.send(&mut op, State::Open);
                self.open.insert(process, op);
            }
        }
    }

    /// Everything is ended and read to its end; the table has it all.
    fn finish(mut self) -> History {
        while let Some((_, op)) = self.open.pop_first() {
            self.end_txn(op);
        }
        let heal = self.begin(0, Kind::Heal);
        self.end(heal, Outcome::Ok);
        let mut rows = self.begin(0, Kind::Lake);
        let keys: Vec<Key> = self.logs.keys().copied().collect();
        for process in 0..PROCESSES {
            let mut op = self.begin(process, Kind::Poll);
            for key in &keys {
                let before = op.steps.len();
                self.position.insert((process, *key), 0);
                op.steps.push(Step::Assigned { key: *key });
                while self.position[&(process, *key)] < self.stable(*key) {
                    self.poll(&mut op, *key, 1000);
                }
                if process == 0 {
                    rows.steps.extend(
                        op.steps[before..].iter().filter(|s| matches!(s, Step::Read { .. })).cloned(),
                    );
                }
            }
            self.end(op, Outcome::Ok);
        }
        self.end(rows, Outcome::Ok);
        self.ops.sort_by_key(|op| op.begun);
        History { mode: Mode { idempotent: true, read_committed: true }, ops: self.ops }
    }
}

fn clean(seed: u64) -> History {
    let mut w = World {
        rng: Rng::new(seed),
        at: 0,
        value: 100,
        logs: BTreeMap::new(),
        position: BTreeMap::new(),
        open: BTreeMap::new(),
        ops: Vec::new(),
    };
    (0..300).for_each(|_| w.turn());
    w.finish()
}

fn bad(history: &History) -> Vec<Name> {
    judge(history).bad().map(|a| a.name).collect()
}

#[test]
fn a_log_that_keeps_its_promises_has_no_anomaly() {
    for seed in 0..200 {
        let history = clean(seed);
        assert_eq!(bad(&history), [], "seed {seed}\n{history}");
        assert_eq!(judge(&history).unseen.last(), Some(&0), "seed {seed}");
    }
}

/// Every record that was read and is no row, to be changed or taken away.
fn each_read(history: &mut History, mut f: impl FnMut(&mut Vec<Record>)) {
    for op in history.ops.iter_mut().filter(|op| op.kind != Kind::Lake) {
        for step in &mut op.steps {
            if let Step::Read { records, .. } = step {
                f(records);
            }
        }
    }
}

/// An acknowledged value that is not the first of its log, because an offset of 0 in the response would say nothing.
fn some_value(history: &History, rng: &mut Rng) -> u64 {
    let acked = history.ops.iter().filter(|op| op.outcome == Outcome::Ok);
    let all: Vec<u64> = acked.flat_map(Op::sends).filter(|s| s.2 != Some(0)).map(|s| s.1).collect();
    *rng.pick(&all).unwrap()
}

/// A way to break a promise, by what it does to the history, and the name that it must be found by.
type Tamper = (&'static str, Name, fn(&mut History, u64));

const TAMPERED: &[Tamper] = &[
    ("a value vanishes from the end on", Name::Unseen, |h, value| {
        // All that came after it in its log goes, too.
        let mut key_and_offset = None;
        for op in &h.ops {
            key_and_offset =
                key_and_offset.or(op.sends().find(|s| s.1 == value).map(|s| (s.0, s.2.unwrap())));
        }
        let (key, offset) = key_and_offset.unwrap();
        for op in &mut h.ops {
            for step in &mut op.steps {
                match step {
                    Step::Read { key: k, records, .. } if *k == key => records.retain(|r| r.offset < offset),
                    _ => {}
                }
            }
        }
    }),
    ("a value is read somewhere else", Name::Duplicate, |h, value| {
        each_read(h, |rs| rs.iter_mut().filter(|r| r.value == value).for_each(|r| r.offset += 100_000));
    }),
    ("a value is damaged", Name::ForeignRead, |h, value| {
        each_read(h, |rs| rs.iter_mut().filter(|r| r.value == value).for_each(|r| r.value += 1_000_000));
    }),
    ("a transaction was aborted after all", Name::AbortedRead, |h, value| {
        let op = h.ops.iter_mut().find(|op| op.sends().any(|s| s.1 == value)).unwrap();
        op.outcome = Outcome::Fail;
    }),
    ("a row is missing", Name::LakeInequality, |h, value| {
        for op in h.ops.iter_mut().filter(|op| op.kind == Kind::Lake) {
            for step in &mut op.steps {
                if let Step::Read { records, .. } = step {
                    records.retain(|r| r.value != value);
                }
            }
        }
    }),
    ("the last read of everything jumps over a value", Name::IntPollSkip, |h, value| {
        let op = h.ops.iter_mut().rfind(|op| op.kind == Kind::Poll).unwrap();
        for step in &mut op.steps {
            if let Step::Read { records, .. } = step
                && let Some(i) = records.iter().position(|r| r.value == value)
            {
                // The first and the last one are no jump within the operation.
                let i = i.clamp(1, (records.len() - 2).max(1));
                records.remove(i);
            }
        }
    }),
];

#[test]
fn tampering_is_found() {
    for (what, name, tamper) in TAMPERED {
        for seed in 0..50 {
            let mut history = clean(seed);
            let value = some_value(&history, &mut Rng::new(seed));
            tamper(&mut history, value);
            let found = bad(&history);
            assert!(found.contains(name), "{what}, seed {seed}, value {value}: {found:?}");
        }
    }
}
