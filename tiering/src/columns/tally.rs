//! Counts of a table's values that had no column, over many batches.
//!
//! A *path* is the keys that lead to a value. It `is_inner` if it leads into a struct, list or map, by a reserved key: the
//! *step*.
//!
//! Invariants:
//! - It counts rows since the broker started, older ones with less and less weight.
//! - It keeps at most `PATHS_MAX` paths and drops the rarest first.
//!
//! Kept in memory by the broker that converts. `infer` uses it to judge keys over the whole table.

use super::observed::{ObservedValues, SortCounts};
use super::path::{entered, is_inner};
use std::collections::BTreeMap;
use std::ops::Bound;

const PATHS_MAX: usize = 2_048;
/// Rows after which all counts are halved.
const ROWS_MAX: u64 = 1_000_000;

/// Decaying counts, by path, of the values that no column took.
#[derive(Clone, Debug, Default)]
pub struct PathTally {
    /// The rows that decoded, in batches where some value outside containers had no column.
    pub objects: u64,
    /// The rows that decoded, in all batches.
    pub rows: u64,
    paths: BTreeMap<Vec<String>, SortCounts>,
}

impl PathTally {
    /// Adds the values that no column took in a batch, of which `objects` rows decoded.
    pub fn add(&mut self, unfit: &ObservedValues, objects: u64) {
        self.rows += objects;
        if unfit.seen.iter().any(|seen| !is_inner(&seen.path)) {
            self.objects += objects;
        }

        // Of a container only the step into it is counted, which tells whether a struct keeps getting new keys.
        for seen in unfit.seen.iter().filter(|seen| !is_inner(&seen.path) || entered(&seen.path).is_some()) {
            match self.paths.get_mut(&seen.path) {
                Some(counts) => *counts = counts.plus(&seen.counts),
                None => {
                    self.paths.insert(seen.path.clone(), seen.counts);
                }
            }
        }

        while self.paths.len() > PATHS_MAX || self.objects > ROWS_MAX {
            self.objects /= 2;
            self.rows /= 2;
            for counts in self.paths.values_mut() {
                counts.halve();
            }
            self.paths.retain(|_, counts| !counts.is_zero());
        }
    }

    /// The counts at a path, which are zero if it is not remembered.
    pub fn of(&self, path: &[String]) -> SortCounts {
        self.paths.get(path).copied().unwrap_or_default()
    }

    /// The paths below an object that lead into no container, with their counts.
    pub fn below<'a>(
        &'a self,
        parent: &'a [String],
    ) -> impl Iterator<Item = (&'a Vec<String>, &'a SortCounts)> {
        let following = self.paths.range::<[String], _>((Bound::Excluded(parent), Bound::Unbounded));
        following.take_while(move |(path, _)| path.starts_with(parent)).filter(|(path, _)| !is_inner(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::observed::{PathCounts, ValueSort};

    #[test]
    fn frequent_paths_outlive_rare_ones() {
        let seen = |key: String| {
            let mut counts = SortCounts::default();
            counts.add(ValueSort::Int, 1);
            PathCounts { path: vec![key], counts }
        };
        let mut tally = PathTally::default();
        for i in 0..20_000 {
            let seen = vec![seen("often".into()), seen(format!("once{i}"))];
            tally.add(&ObservedValues { seen, ..ObservedValues::default() }, 1);
        }
        assert!(tally.paths.len() <= PATHS_MAX);
        let often = tally.of(&["often".into()]).get(ValueSort::Int);
        assert!(often * 10 >= tally.objects * 9, "{often} of {}", tally.objects);
    }
}
