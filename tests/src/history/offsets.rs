//! Checks that the offsets that the broker reported, of partitions and of groups, never go back and are never made up.
//!
//! Invariant: two responses are compared only if one had arrived before the other was requested, by any client, because real time
//! then orders them.

use super::{Anomaly, End, History, Key, Kind, Name, Op, Outcome, Step};
use std::collections::{BTreeMap, BTreeSet};

/// An offset that was learned in an operation.
#[derive(Clone, Copy)]
struct Seen {
    offset: i64,
    begun: u64,
    ended: u64,
    op: usize,
}

impl Seen {
    fn of(offset: i64, op: usize, o: &Op) -> Seen {
        Seen { offset, begun: o.begun, ended: o.ended, op }
    }
}

/// Each offset of `later` that is below an offset of `known` reported before its request, paired with the highest such offset.
fn below(known: &[Seen], later: &[Seen]) -> Vec<(Seen, Seen)> {
    let (mut known, mut later) = (known.to_vec(), later.to_vec());
    known.sort_by_key(|s| (s.ended, s.op));
    later.sort_by_key(|s| (s.begun, s.op));
    let mut known = known.into_iter().peekable();
    let mut floor: Option<Seen> = None;
    let mut out = Vec::new();
    for found in later {
        while let Some(k) = known.next_if(|k| k.ended < found.begun) {
            floor = floor.filter(|f| f.offset >= k.offset).or(Some(k));
        }
        out.extend(floor.filter(|f| found.offset < f.offset).map(|f| (f, found)));
    }
    out
}

/// What is known of a group's offsets in a partition.
#[derive(Default)]
struct Group {
    /// Certainly committed.
    known: Vec<Seen>,
    /// Told by the broker.
    told: Vec<Seen>,
    /// Asked to be committed, and not certainly refused or aborted.
    possible: BTreeSet<i64>,
}

pub fn judge(history: &History, out: &mut Vec<Anomaly>) {
    let mut ends: BTreeMap<(Key, End), Vec<Seen>> = BTreeMap::new();
    let mut groups: BTreeMap<(u32, Key), Group> = BTreeMap::new();
    for (i, op) in history.ops.iter().enumerate() {
        for step in &op.steps {
            match step {
                Step::Told { key, end, offset } => {
                    ends.entry((*key, *end)).or_default().push(Seen::of(*offset, i, op));
                }
                Step::Commit { group, key, offset } if op.outcome != Outcome::Fail => {
                    let g = groups.entry((*group, *key)).or_default();
                    g.possible.insert(*offset);
                    if op.outcome == Outcome::Ok {
                        g.known.push(Seen::of(*offset, i, op));
                    }
                }
                Step::Committed { group, key, offset } => {
                    let seen = Seen::of(*offset, i, op);
                    groups.entry((*group, *key)).or_default().told.push(seen);
                }
                _ => {}
            }
        }
    }
    for ((key, end), seen) in &ends {
        judge_end(*key, *end, seen, out);
    }
    judge_stuck(history, out);
    let readable = if history.mode.read_committed { End::LastStable } else { End::HighWatermark };
    for ((group, key), g) in &groups {
        judge_group(*group, *key, g, out);
        let ends = ends.get(&(*key, readable)).map(Vec::as_slice).unwrap_or_default();
        for (committed, end) in below(&g.told, ends).into_iter().take(1) {
            let text = format!(
                "group {group}, {key}: {} is committed, {readable:?} is {}",
                committed.offset, end.offset
            );
            out.push(
                Anomaly::bad(Name::CommittedPastStable, [committed.op, end.op], text).at(*key, end.offset),
            );
        }
    }
}

fn judge_end(key: Key, end: End, seen: &[Seen], out: &mut Vec<Anomaly>) {
    for s in seen.iter().filter(|s| s.offset < 0) {
        let text = format!("{key}: {end:?} is {}", s.offset);
        out.push(Anomaly::bad(Name::SpuriousOffset, [s.op], text).at(key, s.offset));
    }
    for (before, s) in below(seen, seen).into_iter().filter(|(_, s)| s.offset >= 0) {
        let name = if s.offset == 0 { Name::SpuriousOffset } else { Name::OffsetBack };
        let text = format!("{key}: {end:?} was {} and is {}", before.offset, s.offset);
        out.push(Anomaly::bad(name, [before.op, s.op], text).at(key, s.offset));
    }
}

fn judge_group(group: u32, key: Key, g: &Group, out: &mut Vec<Anomaly>) {
    for s in g.told.iter().filter(|s| s.offset >= 0 && !g.possible.contains(&s.offset)) {
        let text = format!("group {group}, {key}: nobody committed {}", s.offset);
        out.push(Anomaly::bad(Name::SpuriousOffset, [s.op], text).at(key, s.offset));
    }
    let known = [g.known.as_slice(), &g.told].concat();
    for (before, s) in below(&known, &g.told) {
        let name = if s.offset <= 0 { Name::SpuriousOffset } else { Name::CommittedBack };
        let text = format!("group {group}, {key}: {} was committed, {} is told", before.offset, s.offset);
        out.push(Anomaly::bad(name, [before.op, s.op], text).at(key, s.offset));
    }
}

/// Finds transactions that nobody ends. After the heal, the last reported values of both ends must be equal.
fn judge_stuck(history: &History, out: &mut Vec<Anomaly>) {
    let healed = history.ops.iter().position(|op| op.kind == Kind::Heal).unwrap_or(history.ops.len());
    let mut last: BTreeMap<(Key, End), (i64, usize)> = BTreeMap::new();
    for (i, op) in history.ops.iter().enumerate().skip(healed) {
        for step in &op.steps {
            if let Step::Told { key, end, offset } = step {
                last.insert((*key, *end), (*offset, i));
            }
        }
    }
    for ((key, end), (stable, op)) in &last {
        let high = last.get(&(*key, End::HighWatermark)).filter(|h| *end == End::LastStable && *stable < h.0);
        if let Some((high, _)) = high {
            let text = format!("{key}: last stable offset {stable}, high watermark {high}");
            out.push(Anomaly::bad(Name::StuckStable, [*op], text).at(*key, *stable));
        }
    }
}
