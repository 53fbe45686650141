//! Checks that each process read its records in ascending order and skipped none.
//!
//! Invariants:
//! - If a read skips a record that was requested, that is the broker's fault in every mode.
//! - If a process continues from another position than it had reached, that is an error when it chooses its own partitions, and
//!   the normal effect of a rebalance when its group chooses them.

use super::versions::Versions;
use super::{Anomaly, History, Key, Kind, Name, Op, Record, Step, Verdict};
use std::collections::BTreeMap;

/// Where a process came to in a partition.
#[derive(Clone, Copy)]
struct Last {
    offset: i64,
    op: usize,
}

#[derive(Default)]
struct Reader {
    is_subscribed: bool,
    last: BTreeMap<Key, Last>,
}

pub fn judge(history: &History, versions: &Versions, out: &mut Vec<Anomaly>) {
    let mut readers: BTreeMap<u32, Reader> = BTreeMap::new();
    for (i, op) in history.ops.iter().enumerate().filter(|(_, op)| op.kind != Kind::Lake) {
        readers.entry(op.process).or_default().take(i, op, versions, out);
    }
}

impl Reader {
    fn take(&mut self, i: usize, op: &Op, versions: &Versions, out: &mut Vec<Anomaly>) {
        match op.kind {
            Kind::Assign => self.is_subscribed = false,
            Kind::Subscribe => self.is_subscribed = true,
            _ => {}
        }
        for step in &op.steps {
            match step {
                Step::Assigned { key } | Step::Rebalanced { key } => {
                    self.last.remove(key);
                }
                Step::Read { key, from, records } => {
                    let mut from = *from;
                    for r in records {
                        self.read(i, *key, from, r, versions, out);
                        // The next one was asked for with this one.
                        from = r.offset + 1;
                        self.last.insert(*key, Last { offset: r.offset, op: i });
                    }
                }
                _ => {}
            }
        }
    }

    /// One more record, where everything from `from` on was asked for.
    fn read(&self, i: usize, key: Key, from: i64, r: &Record, versions: &Versions, out: &mut Vec<Anomaly>) {
        let last = self.last.get(&key).copied().unwrap_or(Last { offset: from - 1, op: i });
        let within = last.op == i && self.last.contains_key(&key);
        let ops = [last.op, i];
        if r.offset <= last.offset {
            let name = if within { Name::IntNonmonotonicPoll } else { Name::NonmonotonicPoll };
            let text = format!("{key}: offset {} comes after {}", r.offset, last.offset);
            let moved = self.is_subscribed && !within && r.offset >= from;
            out.push(Anomaly::bad(name, ops, text).at(key, r.offset).but(Verdict::Allowed, moved));
        } else if let Some(skipped) = versions.between(key, last.offset + 1, r.offset).last() {
            let name = if within { Name::IntPollSkip } else { Name::PollSkip };
            let Last { offset, .. } = last;
            let text = format!(
                "{key}: value {} at {} is left out between {offset} and {}",
                skipped.value, skipped.offset, r.offset
            );
            let moved = self.is_subscribed && !within && skipped.offset < from;
            out.push(Anomaly::bad(name, ops, text).at(key, skipped.offset).but(Verdict::Allowed, moved));
        }
    }
}
