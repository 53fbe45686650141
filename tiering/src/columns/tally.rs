//! Counts of a table's values that had no column, over many batches.
//!
//! Invariants:
//! - It counts rows since the broker started, older ones with less and less weight.
//! - It keeps at most `PATHS_MAX` paths and drops the rarest first.
//!
//! Kept in memory by the broker that converts. `infer` uses it to judge keys over the whole table.

use super::observed::{Counts, Observed};
use super::path::{entered, is_inner};
use std::collections::BTreeMap;
use std::ops::Bound;

const PATHS_MAX: usize = 2_048;
/// Rows after which all counts are halved.
const ROWS_MAX: u64 = 1_000_000;

#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// Rows that were objects.
    pub objects: u64,
    /// The same, including batches in which every value had its column.
    pub rows: u64,
    paths: BTreeMap<Vec<String>, Counts>,
}

impl Tally {
    /// Adds what a batch had.
    pub fn add(&mut self, unfit: &Observed, objects: u64) {
        self.rows += objects;
        self.objects += if unfit.seen.iter().any(|s| !is_inner(&s.path)) { objects } else { 0 };
        for s in unfit.seen.iter().filter(|s| !is_inner(&s.path) || entered(&s.path).is_some()) {
            match self.paths.get_mut(&s.path) {
                Some(c) => *c = c.plus(&s.counts),
                None => {
                    self.paths.insert(s.path.clone(), s.counts);
                }
            }
        }
        while self.paths.len() > PATHS_MAX || self.objects > ROWS_MAX {
            (self.objects, self.rows) = (self.objects / 2, self.rows / 2);
            self.paths.values_mut().for_each(Counts::halve);
            self.paths.retain(|_, c| !c.is_zero());
        }
    }

    pub fn of(&self, path: &[String]) -> Counts {
        self.paths.get(path).copied().unwrap_or_default()
    }

    /// Paths below an object.
    pub fn below<'a>(&'a self, parent: &'a [String]) -> impl Iterator<Item = (&'a Vec<String>, &'a Counts)> {
        let from = self.paths.range::<[String], _>((Bound::Excluded(parent), Bound::Unbounded));
        from.take_while(move |(path, _)| path.starts_with(parent)).filter(|(path, _)| !is_inner(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::columns::observed::{Seen, Sort};

    #[test]
    fn frequent_paths_outlive_rare_ones() {
        let seen = |key: String| {
            let mut counts = Counts::default();
            counts.add(Sort::Int, 1);
            Seen { path: vec![key], counts }
        };
        let mut t = Tally::default();
        for i in 0..20_000 {
            let seen = vec![seen("often".into()), seen(format!("once{i}"))];
            t.add(&Observed { seen, ..Observed::default() }, 1);
        }
        assert!(t.paths.len() <= PATHS_MAX);
        let often = t.of(&["often".into()]).get(Sort::Int);
        assert!(often * 10 >= t.objects * 9, "{often} of {}", t.objects);
    }
}
