//! Checks groups: which member owns which partition, and how often a value is consumed.
//!
//! Invariant: offsets that are committed in a transaction make its reads count once. Other polls may repeat.

use super::{Anomaly, History, Key, Kind, Name, Op, Outcome, Step, Verdict};
use std::collections::BTreeMap;

pub fn judge(history: &History, out: &mut Vec<Anomaly>) {
    judge_owners(history, out);
    judge_counts(history, out);
}

fn judge_owners(history: &History, out: &mut Vec<Anomaly>) {
    let mut owners: BTreeMap<(u32, i32, Key), (u32, usize)> = BTreeMap::new();
    for (i, op) in history.ops.iter().enumerate() {
        for step in &op.steps {
            let Step::Owned { group, generation, member, key } = step else { continue };
            let (owner, since) = *owners.entry((*group, *generation, *key)).or_insert((*member, i));
            if owner != *member {
                let text =
                    format!("group {group}, generation {generation}: members {owner} and {member} own {key}");
                out.push(Anomaly::bad(Name::DoubleOwnership, [since, i], text).at(*key, 0));
            }
        }
    }
}

/// The group and offset of an operation's commit for a partition.
fn commit_of(op: &Op, key: Key) -> Option<(u32, i64)> {
    op.steps.iter().rev().find_map(|s| match s {
        Step::Commit { group, key: k, offset } if *k == key => Some((*group, *offset)),
        _ => None,
    })
}

fn judge_counts(history: &History, out: &mut Vec<Anomaly>) {
    // By offset: a value that a producer without idempotence sent twice may be consumed twice.
    let mut once: BTreeMap<(u32, Key, i64), usize> = BTreeMap::new();
    let mut polled: BTreeMap<u64, u64> = BTreeMap::new();
    let mut subscribed: BTreeMap<u32, bool> = BTreeMap::new();
    for (i, op) in history.ops.iter().enumerate().filter(|(_, op)| op.outcome == Outcome::Ok) {
        match op.kind {
            Kind::Assign | Kind::Subscribe => {
                subscribed.insert(op.process, op.kind == Kind::Subscribe);
            }
            Kind::Poll if subscribed.get(&op.process) == Some(&true) => {
                op.reads().for_each(|(_, r)| *polled.entry(r.value).or_default() += 1);
            }
            Kind::Txn => {
                for (key, r) in op.reads() {
                    let Some((group, _)) = commit_of(op, key).filter(|(_, to)| r.offset < *to) else {
                        continue;
                    };
                    if let Some(before) = once.insert((group, key, r.offset), i).filter(|b| *b != i) {
                        let text =
                            format!("group {group}, {key}: two transactions consumed value {}", r.value);
                        out.push(Anomaly::bad(Name::ConsumeCounts, [before, i], text).at(key, r.offset));
                    }
                }
            }
            _ => {}
        }
    }
    let again = polled.values().filter(|n| **n > 1).count();
    if let Some(most) = polled.values().max().filter(|_| again > 0) {
        let text = format!("polls of groups got {again} values more than once, one of them {most} times");
        out.push(Anomaly::bad(Name::ConsumeCounts, [], text).but(Verdict::Report, true));
    }
}
