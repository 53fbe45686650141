//! Builds the version order: what each partition's log holds, as far as any client can know. `judge` builds it for its other
//! parts.
//!
//! Invariants:
//! - A fact is an offset that a reader got, or that was returned for a send that certainly happened (the send was acknowledged,
//!   or something of its operation was read).
//! - A log is kept as a dense list without its gaps, so that all further checks are index arithmetic.

use super::{Anomaly, History, Key, Kind, Name, Outcome, Verdict};
use std::collections::{BTreeMap, BTreeSet};

/// A record's place in the version order.
#[derive(Clone, Copy, Debug)]
pub struct Version {
    pub offset: i64,
    pub value: u64,
    /// The operation that sent it.
    pub writer: Option<usize>,
    /// When a client first knew it, as a reader or by an answer.
    pub known_at: u64,
}

/// What became of a sent value.
#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub op: usize,
    pub key: Key,
    /// By the answer, unless that cannot be.
    pub told: Option<i64>,
    /// Where it was first read, and by which operation.
    pub read: Option<(i64, usize)>,
    /// Another offset where it was read.
    again: Option<(i64, usize)>,
    /// It is in the log for certain.
    pub happened: bool,
}

impl Write {
    pub fn offset(&self) -> Option<i64> {
        self.read.map(|r| r.0).or(self.told)
    }
}

#[derive(Debug, Default)]
pub struct Versions {
    pub writes: BTreeMap<u64, Write>,
    /// In offset order, one for each offset.
    pub logs: BTreeMap<Key, Vec<Version>>,
}

/// One sighting of a record.
struct Fact {
    key: Key,
    offset: i64,
    value: u64,
    digest: Option<u32>,
    op: usize,
    at: u64,
}

impl Versions {
    pub fn of(history: &History, out: &mut Vec<Anomaly>) -> Versions {
        let mut v = Versions::default();
        v.take_sends(history);
        let mut facts = v.take_reads(history, out);
        v.take_answers(history, &mut facts, out);
        facts.sort_by_key(|f| (f.key, f.offset, f.op));
        for same in facts.chunk_by(|a, b| (a.key, a.offset) == (b.key, b.offset)) {
            v.add(same, out);
        }
        v
    }

    /// Index of the first version at or after an offset.
    pub fn index(&self, key: Key, offset: i64) -> usize {
        self.log(key).partition_point(|v| v.offset < offset)
    }

    pub fn log(&self, key: Key) -> &[Version] {
        self.logs.get(&key).map(Vec::as_slice).unwrap_or_default()
    }

    /// The versions from one offset to before another.
    pub fn between(&self, key: Key, from: i64, to: i64) -> &[Version] {
        self.log(key).get(self.index(key, from)..self.index(key, to)).unwrap_or_default()
    }

    fn take_sends(&mut self, history: &History) {
        for (i, op) in history.ops.iter().enumerate() {
            for (key, value, told) in op.sends() {
                let happened = op.outcome == Outcome::Ok;
                self.writes.insert(value, Write { op: i, key, told, read: None, again: None, happened });
            }
        }
    }

    fn take_reads(&mut self, history: &History, out: &mut Vec<Anomaly>) -> Vec<Fact> {
        let mut facts = Vec::new();
        let mut foreign = BTreeSet::new();
        let mut seen = vec![false; history.ops.len()];
        for (i, op) in history.ops.iter().enumerate() {
            for (key, r) in op.reads() {
                let at = op.ended;
                facts.push(Fact { key, offset: r.offset, value: r.value, digest: Some(r.digest), op: i, at });
                let Some(w) = self.writes.get_mut(&r.value).filter(|w| w.key == key) else {
                    if foreign.insert((key, r.offset, r.value)) {
                        let text = format!("{key} offset {}: value {} was not sent there", r.offset, r.value);
                        out.push(Anomaly::bad(Name::ForeignRead, [i], text).at(key, r.offset));
                    }
                    continue;
                };
                seen[w.op] = true;
                match w.read {
                    None => w.read = Some((r.offset, i)),
                    Some((first, _)) if first != r.offset => w.again = w.again.or(Some((r.offset, i))),
                    Some(_) => {}
                }
            }
        }
        for w in self.writes.values_mut() {
            w.happened |= history.ops[w.op].outcome == Outcome::Info && seen[w.op];
        }
        facts
    }

    /// Turns the offsets that were returned for sends into facts, where possible. Duplicates are detected here.
    fn take_answers(&mut self, history: &History, facts: &mut Vec<Fact>, out: &mut Vec<Anomaly>) {
        for (value, w) in &mut self.writes {
            let mut places: Vec<(i64, usize)> = w.read.into_iter().chain(w.again).collect();
            if let Some(offset) = w.told.filter(|_| w.happened) {
                let is_elsewhere = w.read.is_some_and(|(read, _)| read != offset);
                if offset < 0 || (offset == 0 && is_elsewhere) {
                    let text = format!("{}: value {value} is said to be at {offset}", w.key);
                    out.push(Anomaly::bad(Name::SpuriousOffset, [w.op], text).at(w.key, offset));
                    w.told = None;
                } else {
                    let at = history.ops[w.op].ended;
                    facts.push(Fact { key: w.key, offset, value: *value, digest: None, op: w.op, at });
                    places.push((offset, w.op));
                }
            }
            let Some((first, by)) = places.first().copied() else { continue };
            if let Some((other, also)) = places.iter().find(|(o, _)| *o != first) {
                let text = format!("{}: value {value} at {first} and at {other}", w.key);
                let a = Anomaly::bad(Name::Duplicate, [w.op, by, *also], text).at(w.key, *other);
                out.push(a.but(Verdict::Allowed, !history.mode.idempotent));
            }
        }
    }

    /// All that is known of one offset.
    fn add(&mut self, facts: &[Fact], out: &mut Vec<Anomaly>) {
        let Some(first) = facts.first() else { return };
        let (key, offset) = (first.key, first.offset);
        if let Some(other) = facts.iter().find(|f| f.value != first.value) {
            let text = format!("{key} offset {offset}: value {} and value {}", first.value, other.value);
            out.push(Anomaly::bad(Name::InconsistentOffsets, [first.op, other.op], text).at(key, offset));
        }
        let mut digests = facts.iter().filter(|f| f.value == first.value && f.digest.is_some());
        if let Some(one) = digests.next()
            && let Some(other) = digests.find(|f| f.digest != one.digest)
        {
            let text = format!("{key} offset {offset}: value {} in other bytes", first.value);
            out.push(Anomaly::bad(Name::ChangedRecord, [one.op, other.op], text).at(key, offset));
        }
        let writer = self.writes.get(&first.value).filter(|w| w.key == key).map(|w| w.op);
        let known_at = facts.iter().map(|f| f.at).min().unwrap_or(0);
        self.logs.entry(key).or_default().push(Version { offset, value: first.value, writer, known_at });
    }

    /// Acknowledged values that nobody ever read.
    pub fn judge_unread(&self, history: &History, out: &mut Vec<Anomaly>) {
        let mut passed: BTreeMap<Key, (i64, usize)> = BTreeMap::new();
        for (i, op) in history.ops.iter().enumerate() {
            for (key, r) in op.reads() {
                let highest = passed.entry(key).or_insert((r.offset, i));
                *highest = (*highest).max((r.offset, i));
            }
        }
        for (value, w) in self.writes.iter().filter(|(_, w)| w.read.is_none()) {
            if history.ops[w.op].outcome != Outcome::Ok {
                continue;
            }
            let at = w.told.map_or_else(|| "an unknown offset".to_string(), |o| format!("offset {o}"));
            let text = format!("{}: value {value}, acknowledged at {at}", w.key);
            let past = passed.get(&w.key).filter(|(highest, _)| w.told.is_some_and(|o| o <= *highest));
            let a = match past {
                Some((highest, by)) => {
                    let text = format!("{text}, is not among what was read up to {highest}");
                    Anomaly::bad(Name::LostWrite, [w.op, *by], text)
                }
                None => Anomaly::bad(Name::Unseen, [w.op], format!("{text}, was never read")),
            };
            out.push(a.at(w.key, w.told.unwrap_or(0)));
        }
    }

    /// How many acknowledged values were unread at each tenth of the history; the last one must be 0.
    pub fn unseen_over_time(&self, history: &History) -> Vec<u64> {
        let end = history.ops.iter().map(|op| op.ended).max().unwrap_or(0);
        let slot = |at: u64| (at.saturating_mul(10) / end.max(1)).min(10) as usize;
        let mut steps = [0i64; 11];
        for w in self.writes.values().filter(|w| history.ops[w.op].outcome == Outcome::Ok) {
            let sent = history.ops[w.op].ended;
            let read = w.read.map(|(_, by)| history.ops[by].ended);
            if read.is_none_or(|r| r > sent) {
                steps[slot(sent)] += 1;
                if let Some(r) = read {
                    steps[slot(r)] -= 1;
                }
            }
        }
        let mut sum = 0;
        steps
            .iter()
            .map(|s| {
                sum += s;
                sum.max(0) as u64
            })
            .collect()
    }

    /// The rows of the topics' tables: each version once, and nothing else.
    pub fn judge_lake(&self, history: &History, out: &mut Vec<Anomaly>) {
        for (i, op) in history.ops.iter().enumerate().filter(|(_, op)| op.kind == Kind::Lake) {
            let mut rows: BTreeMap<(Key, i64), (u64, u64)> = BTreeMap::new();
            for (key, r) in op.rows() {
                rows.entry((key, r.offset)).or_insert((r.value, 0)).1 += 1;
            }
            let mut wrong = |key: Key, offset: i64, what: String| {
                let text = format!("{key} offset {offset}: {what}");
                out.push(Anomaly::bad(Name::LakeInequality, [i], text).at(key, offset));
            };
            for (key, log) in &self.logs {
                for v in log {
                    match rows.remove(&(*key, v.offset)) {
                        None => wrong(*key, v.offset, format!("value {} has no row", v.value)),
                        Some((value, 1)) if value == v.value => {}
                        Some((value, 1)) => {
                            wrong(*key, v.offset, format!("the row has {value}, the log {}", v.value));
                        }
                        Some((_, n)) => wrong(*key, v.offset, format!("{n} rows")),
                    }
                }
            }
            for ((key, offset), (value, _)) in rows {
                wrong(key, offset, format!("a row with value {value}, the log has none"));
            }
        }
    }
}
