//! Sorting and ordered collections for code that no record goes through.
//!
//! Each `sort` of the standard library, and each `collect` into a `BTreeMap` or `BTreeSet`, compiles its own copy of the sorting
//! algorithm, which takes a quarter of a second when optimised. These give the same results with one copy for all. They are a few
//! times slower, so use the standard ones for many items or on a hot path.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// A collection that can be made by inserting one item after the other.
pub trait Gathered<T>: Default + Extend<T> {
    /// As `from_iter`. Of a map's items with equal keys the last value stays.
    fn gathered(items: impl IntoIterator<Item = T>) -> Self {
        let mut all = Self::default();
        all.extend(items);
        all
    }
}

impl<T: Ord> Gathered<T> for BTreeSet<T> {}
impl<K: Ord, V> Gathered<(K, V)> for BTreeMap<K, V> {}

pub trait Gather: Iterator + Sized {
    /// As `collect`.
    fn gather<C: Gathered<Self::Item>>(self) -> C {
        C::gathered(self)
    }
}

impl<I: Iterator> Gather for I {}

/// Stable sorting, as by the methods whose names begin with `sort`.
pub trait Order<T> {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering);

    fn order_by_key<K: Ord>(&mut self, key: impl Fn(&T) -> K) {
        self.order_by(|a, b| key(a).cmp(&key(b)));
    }

    fn order(&mut self)
    where
        T: Ord,
    {
        self.order_by(T::cmp);
    }
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, compare: impl Fn(&T, &T) -> Ordering) {
        let of_places = |a, b| self.get(a).zip(self.get(b)).map_or(Ordering::Equal, |(a, b)| compare(a, b));
        for (a, b) in swaps(self.len(), &of_places) {
            self.swap(a, b);
        }
    }
}

/// The swaps that sort `len` items.
#[inline(never)]
fn swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let (mut sources, mut all) = (Vec::from_iter(0..len), Vec::new());
    sources.sort_by(|a, b| compare(*a, *b));
    // Each cycle of the permutation is followed once. A place that is done becomes its own source.
    for first in 0..len {
        let mut at = first;
        while let Some(source) = sources.get_mut(at).map(|source| std::mem::replace(source, at))
            && source != first
            && source != at
        {
            all.push((at, source));
            at = source;
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_those_of_the_standard_library() {
        // Sequences of up to six digits below 4, so that they have ties and long cycles.
        for n in 0..4_096_u32 {
            let items = Vec::from_iter((0..n % 7).map(|place| (n >> (2 * place) & 3, place)));
            let (mut ours, mut theirs) = (items.clone(), items.clone());
            ours.order_by_key(|(digit, _)| *digit);
            theirs.sort_by_key(|(digit, _)| *digit);
            assert_eq!(ours, theirs);
            assert_eq!(BTreeMap::gathered(items.clone()), BTreeMap::from_iter(items));
        }
    }
}
