//! Partitions by topic id, as members of a consumer group own them.
//!
//! Invariants:
//! - A topic's partitions are ascending, without duplicates.
//! - Every topic has at least one partition.
//!
//! Used by everything in this folder.

use protocol::Uuid;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parts(BTreeMap<Uuid, Vec<i32>>);

/// As a list of pairs, because JSON has only texts as keys.
impl Serialize for Parts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(&self.0)
    }
}

impl<'de> Deserialize<'de> for Parts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Parts, D::Error> {
        Vec::deserialize(deserializer).map(|pairs| Parts::new(pairs.into_iter()))
    }
}

impl Parts {
    /// From any order, with repeats.
    pub fn new(all: impl Iterator<Item = (Uuid, Vec<i32>)>) -> Parts {
        let mut out = Parts::default();
        for (topic, partitions) in all {
            out.0.entry(topic).or_default().extend(partitions);
        }
        out.0.retain(|_, p| {
            p.sort_unstable();
            p.dedup();
            !p.is_empty()
        });
        out
    }

    pub fn topics(&self) -> impl Iterator<Item = (&Uuid, &Vec<i32>)> {
        self.0.iter()
    }

    pub fn all(&self) -> impl Iterator<Item = (Uuid, i32)> + '_ {
        self.0.iter().flat_map(|(t, ps)| ps.iter().map(|p| (*t, *p)))
    }

    pub fn len(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn has(&self, (topic, partition): (Uuid, i32)) -> bool {
        self.0.get(&topic).is_some_and(|ps| ps.binary_search(&partition).is_ok())
    }

    /// Adds a partition that is not there yet.
    pub fn add(&mut self, (topic, partition): (Uuid, i32)) {
        let ps = self.0.entry(topic).or_default();
        if let Err(at) = ps.binary_search(&partition) {
            ps.insert(at, partition);
        }
    }

    pub fn remove(&mut self, (topic, partition): (Uuid, i32)) {
        if let Some(ps) = self.0.get_mut(&topic) {
            ps.retain(|p| *p != partition);
            if ps.is_empty() {
                self.0.remove(&topic);
            }
        }
    }

    pub fn filter(&self, keep: impl Fn((Uuid, i32)) -> bool) -> Parts {
        let of = |(t, ps): (&Uuid, &Vec<i32>)| {
            let kept: Vec<i32> = ps.iter().copied().filter(|p| keep((*t, *p))).collect();
            (!kept.is_empty()).then_some((*t, kept))
        };
        Parts(self.0.iter().filter_map(of).collect())
    }

    /// What both have.
    pub fn and(&self, other: &Parts) -> Parts {
        self.filter(|p| other.has(p))
    }

    /// What `other` does not have.
    pub fn minus(&self, other: &Parts) -> Parts {
        self.filter(|p| !other.has(p))
    }

    pub fn is_subset_of(&self, other: &Parts) -> bool {
        self.all().all(|p| other.has(p))
    }

    pub fn overlaps(&self, other: &Parts) -> bool {
        self.all().any(|p| other.has(p))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_of_partitions() {
        let t = |n| Uuid([n; 16]);
        let a = Parts::new([(t(1), vec![2, 0, 2]), (t(2), vec![]), (t(1), vec![5])].into_iter());
        assert_eq!(a.all().collect::<Vec<_>>(), [(t(1), 0), (t(1), 2), (t(1), 5)]);
        let mut b = a.filter(|(_, p)| p > 0);
        assert!(b.is_subset_of(&a) && !a.is_subset_of(&b) && a.overlaps(&b));
        assert_eq!(a.minus(&b).all().collect::<Vec<_>>(), [(t(1), 0)]);
        b.add((t(3), 1));
        assert_eq!((b.len(), a.and(&b).len()), (3, 2));
        b.remove((t(3), 1));
        b.remove((t(3), 1));
        assert!(b.is_subset_of(&a) && Parts::default().is_empty());
    }
}
