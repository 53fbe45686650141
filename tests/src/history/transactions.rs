//! Checks operations as a whole: nothing of a failed one is read, all of a committed one can be read, and operations read from
//! each other in one direction only.
//!
//! Invariant: only a cycle of reads alone is an error. Kafka allows transactions that only interleave their writes, because each
//! partition orders them independently.

use super::cycles::{Graph, circles};
use super::versions::Versions;
use super::{Anomaly, History, Key, Kind, Name, Outcome, Verdict};
use std::collections::{BTreeMap, BTreeSet};

pub fn judge(history: &History, versions: &Versions, out: &mut Vec<Anomaly>) {
    judge_reads(history, versions, out);
    judge_torn(history, versions, out);
    judge_sends(history, versions, out);
    judge_circles(history, versions, out);
}

/// Values that must not be read: of failed operations, and a transaction's own.
fn judge_reads(history: &History, versions: &Versions, out: &mut Vec<Anomaly>) {
    let mut told = BTreeSet::new();
    for (i, op) in history.ops.iter().enumerate() {
        for (key, r) in op.reads() {
            let Some(w) = versions.writes.get(&r.value).filter(|w| w.key == key) else { continue };
            let writer = &history.ops[w.op];
            let text = || format!("{key} offset {}: value {}", r.offset, r.value);
            // What was refused is nowhere; what was aborted is in the log, for readers who do not care.
            let may_see = !history.mode.read_committed && writer.kind == Kind::Txn;
            if writer.outcome == Outcome::Fail && w.op != i && told.insert(r.value) {
                let a = Anomaly::bad(Name::AbortedRead, [w.op, i], text()).at(key, r.offset);
                out.push(a.but(Verdict::Allowed, may_see));
            }
            if w.op == i && op.kind == Kind::Txn {
                let a = Anomaly::bad(Name::PrecommittedRead, [i], text()).at(key, r.offset);
                out.push(a.but(Verdict::Allowed, may_see));
            }
        }
    }
}

/// Transactions of which some values were read and some never.
fn judge_torn(history: &History, versions: &Versions, out: &mut Vec<Anomaly>) {
    for (i, op) in history.ops.iter().enumerate() {
        if op.kind != Kind::Txn || op.outcome == Outcome::Fail {
            continue;
        }
        let is_read = |v: &u64| versions.writes.get(v).is_some_and(|w| w.read.is_some());
        let (read, unread): (Vec<u64>, Vec<u64>) = op.sends().map(|s| s.1).partition(is_read);
        if let (Some(one), Some(other)) = (read.first(), unread.first()) {
            let text = format!("value {one} was read, value {other} never");
            out.push(Anomaly::bad(Name::TornTxn, [i], text));
        }
    }
}

/// The order of what one process sent to a partition.
fn judge_sends(history: &History, versions: &Versions, out: &mut Vec<Anomaly>) {
    let mut last: BTreeMap<(u32, Key), (i64, usize)> = BTreeMap::new();
    for (i, op) in history.ops.iter().enumerate() {
        for (key, value, _) in op.sends() {
            let write = versions.writes.get(&value).filter(|w| w.happened);
            let Some(offset) = write.and_then(|w| w.offset()) else { continue };
            let Some((before, by)) = last.insert((op.process, key), (offset, i)) else { continue };
            let is_same = by == i;
            if offset <= before {
                let name = if is_same { Name::IntNonmonotonicSend } else { Name::NonmonotonicSend };
                let text = format!("{key}: value {value} at {offset}, the one sent before it at {before}");
                out.push(Anomaly::bad(name, [by, i], text).at(key, offset));
            } else if is_same && let Some(other) = versions.between(key, before + 1, offset).first() {
                let text = format!("{key}: value {} at {} lies between", other.value, other.offset);
                let ops: Vec<usize> = [i].into_iter().chain(other.writer).collect();
                out.push(
                    Anomaly::bad(Name::IntSendSkip, ops, text)
                        .at(key, other.offset)
                        .but(Verdict::Allowed, true),
                );
            }
        }
    }
}

/// Writer to next writer, and writer to reader.
fn judge_circles(history: &History, versions: &Versions, out: &mut Vec<Anomaly>) {
    let (mut writes, mut reads) = (Graph::new(), Graph::new());
    for log in versions.logs.values() {
        let writers: Vec<usize> = log.iter().filter_map(|v| v.writer).collect();
        for pair in writers.windows(2).filter(|p| p[0] != p[1]) {
            writes.entry(pair[0]).or_default().push(pair[1]);
        }
    }
    for (i, op) in history.ops.iter().enumerate() {
        let writers = op.reads().filter_map(|(_, r)| versions.writes.get(&r.value)).map(|w| w.op);
        for w in writers.filter(|w| *w != i).collect::<BTreeSet<_>>() {
            reads.entry(w).or_default().push(i);
        }
    }
    let mut both = reads.clone();
    writes.iter().for_each(|(from, to)| both.entry(*from).or_default().extend(to));
    for circle in circles(&writes, &writes) {
        let text = format!("{} operations write around each other", circle.len());
        out.push(Anomaly::bad(Name::WriteCycle, circle, text).but(Verdict::Allowed, true));
    }
    let alone = circles(&reads, &reads);
    for circle in &alone {
        let text = format!("{} operations read each other", circle.len());
        let a = Anomaly::bad(Name::CircularFlow, circle.clone(), text);
        out.push(a.but(Verdict::Allowed, !history.mode.read_committed));
    }
    for circle in circles(&both, &reads).into_iter().filter(|c| !alone.contains(c)) {
        let text = format!("{} operations read and write around each other", circle.len());
        out.push(Anomaly::bad(Name::CircularFlow, circle, text).but(Verdict::Allowed, true));
    }
}
