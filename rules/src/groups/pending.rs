//! Offsets that were committed in transactions which are still open, by group.
//!
//! The transaction's marker in the group's partition commits or discards them.
//!
//! Invariant: the newer record wins. A later commit replaces a pending offset at once, however that offset's transaction ends.
//!
//! Called by the group coordinator.

use super::in_flight::Key;
use super::offsets::{CommittedOffset, TOPIC_BYTES, record_bytes};
use std::collections::{BTreeMap, BTreeSet};

/// A transaction's offsets of one group, each with the log offset of its record's batch.
pub type OfTxn = BTreeMap<Key, (i64, CommittedOffset)>;

#[derive(Debug, Default)]
pub struct PendingOffsets {
    by_group: BTreeMap<String, BTreeMap<i64, OfTxn>>,
    groups_of: BTreeMap<i64, BTreeSet<String>>,
}

impl PendingOffsets {
    /// A transaction's record at log offset `at` is below the high watermark (or was replayed).
    pub fn add(&mut self, producer_id: i64, group: &str, key: Key, at: i64, offset: CommittedOffset) {
        let of_group = self.by_group.entry(group.to_string()).or_default();
        let of_txn = of_group.entry(producer_id).or_default();
        if of_txn.get(&key).is_none_or(|(before, _)| *before <= at) {
            of_txn.insert(key, (at, offset));
        }
        self.groups_of.entry(producer_id).or_default().insert(group.to_string());
    }

    /// The record at `at` sets or removes the offset, so pending offsets of older records are dropped.
    pub fn supersede(&mut self, group: &str, key: &Key, at: i64) {
        let Some(of_group) = self.by_group.get_mut(group) else { return };
        let mut emptied = Vec::new();
        for (producer_id, of_txn) in of_group.iter_mut() {
            if of_txn.get(key).is_some_and(|(before, _)| *before < at) {
                of_txn.remove(key);
                if of_txn.is_empty() {
                    emptied.push(*producer_id);
                }
            }
        }
        for producer_id in emptied {
            self.drop_txn(group, producer_id);
        }
    }

    fn drop_txn(&mut self, group: &str, producer_id: i64) -> OfTxn {
        let Some(of_group) = self.by_group.get_mut(group) else { return OfTxn::new() };
        let of_txn = of_group.remove(&producer_id).unwrap_or_default();
        if of_group.is_empty() {
            self.by_group.remove(group);
        }
        if let Some(groups) = self.groups_of.get_mut(&producer_id) {
            groups.remove(group);
            if groups.is_empty() {
                self.groups_of.remove(&producer_id);
            }
        }
        of_txn
    }

    /// Takes the offsets of the transaction that the producer's marker at `marker_at` ends, for the groups that `is_there`
    /// accepts (those of the marker's partition). Records after the marker belong to the next transaction.
    pub fn end(
        &mut self,
        producer_id: i64,
        marker_at: i64,
        is_there: impl Fn(&str) -> bool,
    ) -> Vec<(String, OfTxn)> {
        let groups: Vec<String> =
            self.groups_of.get(&producer_id).into_iter().flatten().filter(|g| is_there(g)).cloned().collect();
        let mut out = Vec::new();
        for group in groups {
            let all = self.drop_txn(&group, producer_id);
            let (ended, later): (OfTxn, OfTxn) = all.into_iter().partition(|(_, (at, _))| *at < marker_at);
            for (key, (at, offset)) in later {
                self.add(producer_id, &group, key, at, offset);
            }
            out.push((group, ended));
        }
        out
    }

    /// Offsets of the group that an open transaction may still change.
    pub fn keys(&self, group: &str) -> BTreeSet<Key> {
        self.by_group
            .get(group)
            .into_iter()
            .flat_map(|g| g.values())
            .flat_map(|t| t.keys().cloned())
            .collect()
    }

    /// About the bytes that the group's offsets take here.
    pub fn record_bytes(&self, group: &str) -> usize {
        let of_txn = |t: &OfTxn| {
            t.iter().map(|((topic, _), (_, o))| record_bytes(group, topic, &o.metadata)).sum::<usize>()
        };
        self.by_group.get(group).into_iter().flat_map(|g| g.values()).map(|t| TOPIC_BYTES + of_txn(t)).sum()
    }

    pub fn groups(&self) -> impl Iterator<Item = &String> {
        self.by_group.keys()
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.by_group.contains_key(group)
    }

    /// The group is forgotten.
    pub fn forget(&mut self, group: &str) {
        let producers: Vec<i64> =
            self.by_group.get(group).map(|g| g.keys().copied().collect()).unwrap_or_default();
        for producer_id in producers {
            self.drop_txn(group, producer_id);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.by_group.is_empty() && self.groups_of.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(offset: i64) -> CommittedOffset {
        CommittedOffset { offset, leader_epoch: -1, metadata: String::new(), commit_ms: 0, expire_ms: -1 }
    }

    fn key(p: i32) -> Key {
        ("t".to_string(), p)
    }

    fn ended(p: &mut PendingOffsets, producer_id: i64, marker_at: i64) -> Vec<(i32, i64)> {
        let all = p.end(producer_id, marker_at, |_| true);
        all.into_iter().flat_map(|(_, t)| t).map(|((_, p), (_, o))| (p, o.offset)).collect()
    }

    #[test]
    fn a_marker_ends_what_lies_before_it() {
        let mut p = PendingOffsets::default();
        p.add(1, "g", key(0), 10, offset(100));
        p.add(1, "g", key(0), 11, offset(101));
        p.add(1, "g", key(1), 20, offset(7));
        p.add(2, "g", key(0), 12, offset(200));
        assert_eq!(p.keys("g").len(), 2);
        assert_eq!(ended(&mut p, 1, 15), [(0, 101)]);
        assert_eq!(p.end(1, 25, |g| g != "g"), [], "the group is in another partition");
        assert_eq!(ended(&mut p, 1, 25), [(1, 7)]);
        assert_eq!(ended(&mut p, 1, 99), []);
        p.forget("g");
        assert!(p.is_empty() && !p.has_group("g"));
    }

    #[test]
    fn newer_records_win() {
        let mut p = PendingOffsets::default();
        p.add(1, "g", key(0), 10, offset(100));
        p.add(2, "g", key(0), 12, offset(200));
        p.supersede("g", &key(0), 11);
        assert_eq!(ended(&mut p, 1, 99), [], "an offset was committed behind it");
        assert_eq!(ended(&mut p, 2, 99), [(0, 200)]);
        p.supersede("g", &key(0), 13);
        assert!(p.is_empty());
    }
}
