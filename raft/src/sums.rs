//! What the rules ask of all topics and tables at once, kept up to date, so that one more costs the same however many there are.
//!
//! Invariant: an image's sums follow from the rest of it, which is what is stored. Changed by the rules of `machine` together
//! with what they are of.

use crate::image::{LakeTable, Policy, Topic};
use crate::map::Map;
use protocol::ids::BrokerId;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sums {
    /// Partitions of all topics.
    pub partitions: usize,
    pub(crate) defaults: Policy,
    /// Replicas of each broker that has some, and how many of them are preferred leaders.
    loads: BTreeMap<BrokerId, (usize, usize)>,
    /// Names that have a '.' or '_', by what metrics make of them; no two are alike.
    folded: Map<String, String>,
    /// Names of tables, of their dead letters, and where tables are.
    tables: Names,
    dead_letters: Names,
    places: Names,
}

/// Names with how often each is there.
#[derive(Clone, Debug, Default, PartialEq)]
struct Names(Map<String, u32>);

impl Names {
    fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    fn add(&mut self, name: &str) {
        let n = self.0.get(name).copied().unwrap_or(0);
        self.0.insert(name.to_string(), n + 1);
    }

    fn remove(&mut self, name: &str) {
        match self.0.get(name).copied() {
            Some(n) if n > 1 => drop(self.0.insert(name.to_string(), n - 1)),
            _ => drop(self.0.remove(name)),
        }
    }
}

impl Sums {
    /// The name in metrics, where '.' and '_' are one; `None` if it has neither, and so cannot be taken for another.
    fn fold(name: &str) -> Option<String> {
        name.contains(['.', '_']).then(|| name.replace('.', "_"))
    }

    /// A topic that metrics could not tell from one of this name.
    pub fn like(&self, name: &str) -> Option<&String> {
        self.folded.get(&Sums::fold(name)?)
    }

    /// The replicas that a broker has, and how many of them are preferred leaders.
    pub fn load(&self, id: BrokerId) -> (usize, usize) {
        self.loads.get(&id).copied().unwrap_or_default()
    }

    pub(crate) fn add_partition(&mut self, replicas: &[BrokerId]) {
        self.partitions += 1;
        for (place, id) in replicas.iter().enumerate() {
            let (all, first) = self.load(*id);
            self.loads.insert(*id, (all + 1, first + usize::from(place == 0)));
        }
    }

    pub(crate) fn add(&mut self, t: &Topic) {
        t.partitions.iter().for_each(|p| self.add_partition(&p.replicas));
        if let Some(folded) = Sums::fold(&t.name) {
            self.folded.insert(folded, t.name.clone());
        }
    }

    pub(crate) fn remove(&mut self, t: &Topic) {
        self.partitions -= t.partitions.len();
        for (place, id) in t.partitions.iter().flat_map(|p| p.replicas.iter().enumerate()) {
            let (all, first) = self.load(*id);
            self.loads.insert(*id, (all.saturating_sub(1), first.saturating_sub(usize::from(place == 0))));
        }
        self.loads.retain(|_, (all, _)| *all > 0);
        if let Some(folded) = Sums::fold(&t.name) {
            self.folded.remove(&folded);
        }
    }

    /// Whether a table is called so.
    pub(crate) fn has_table(&self, name: &str) -> bool {
        self.tables.has(name)
    }

    /// Whether a table, or that of its dead letters, is called so.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.tables.has(name) || self.dead_letters.has(name)
    }

    pub(crate) fn has_place(&self, location: &str) -> bool {
        self.places.has(location)
    }

    pub(crate) fn add_table(&mut self, t: &LakeTable) {
        self.tables.add(&t.table);
        self.places.add(&t.location);
        t.dead_letters.iter().for_each(|d| self.dead_letters.add(&d.table));
    }

    pub(crate) fn remove_table(&mut self, t: &LakeTable) {
        self.tables.remove(&t.table);
        self.places.remove(&t.location);
        t.dead_letters.iter().for_each(|d| self.dead_letters.remove(&d.table));
    }
}
