//! Measures how stale a poll can be: how long a record had been available when a poll returned nothing.
//!
//! Invariants:
//! - A partition that got nothing in a response with other records does not count, because a response has limited room.
//! - A lag is an error only beyond what transactions and restarts can take together, because an open transaction holds back what
//!   follows it.
//! - Time in which the harness kept the broker down does not count, because that takes long on a busy machine.

use super::versions::Versions;
use super::{Anomaly, History, Key, Kind, Name, Op, Outcome, Step, Verdict};
use std::collections::BTreeMap;

/// Longer than anything holds a value back.
pub const LAG_MAX_US: u64 = 45_000_000;

/// Microseconds between two moments in which there was no broker. Faults come one after the other.
fn away(history: &History, from: u64, to: u64) -> u64 {
    let downs = history.ops.iter().filter(|op| op.kind == Kind::Down);
    downs.map(|op| op.ended.min(to).saturating_sub(op.begun.max(from))).sum()
}

/// Gives the largest lag in milliseconds.
pub fn judge(history: &History, versions: &Versions, out: &mut Vec<Anomaly>) -> u64 {
    // For each version when this one or any after it was first known.
    let since: BTreeMap<Key, Vec<u64>> = versions
        .logs
        .iter()
        .map(|(key, log)| {
            let mut all: Vec<u64> = log.iter().map(|v| v.known_at).collect();
            for i in (1..all.len()).rev() {
                all[i - 1] = all[i - 1].min(all[i]);
            }
            (*key, all)
        })
        .collect();
    let mut worst: Option<(u64, usize, Key)> = None;
    let is_poll = |op: &Op| matches!(op.kind, Kind::Poll | Kind::Txn) && op.outcome == Outcome::Ok;
    let is_idle = |op: &Op| is_poll(op) && op.reads().next().is_none();
    for (i, op) in history.ops.iter().enumerate().filter(|(_, op)| is_idle(op)) {
        for step in &op.steps {
            let Step::Read { key, from, .. } = step else { continue };
            let there = since.get(key).and_then(|s| s.get(versions.index(*key, *from)));
            let lag = there
                .map_or(0, |at| op.begun.saturating_sub(*at).saturating_sub(away(history, *at, op.begun)));
            if lag > worst.map_or(0, |w| w.0) {
                worst = Some((lag, i, *key));
            }
        }
    }
    let lag_ms = worst.map_or(0, |w| w.0 / 1000);
    if let Some((lag, i, key)) = worst {
        let text = format!("{key}: nothing was read of what had been there for {lag_ms} ms");
        let a = Anomaly::bad(Name::RealtimeLag, [i], text).at(key, 0);
        out.push(a.but(Verdict::Report, lag <= LAG_MAX_US));
    }
    lag_ms
}
