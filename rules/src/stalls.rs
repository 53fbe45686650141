//! Measures how long positions that ought to advance have stalled.

use std::collections::BTreeMap;

/// By key: a position, and since when it has had that value. Times are monotonic milliseconds.
#[derive(Debug)]
pub struct Stalls<K>(BTreeMap<K, (i64, i64)>);

impl<K> Default for Stalls<K> {
    fn default() -> Stalls<K> {
        Stalls(BTreeMap::new())
    }
}

impl<K: Ord> Stalls<K> {
    /// `waiting` has key, position and a value for everything that ought to advance now; other keys are forgotten. Returns each
    /// value with how long its position has been unchanged.
    pub fn look<V>(&mut self, now_ms: i64, waiting: impl Iterator<Item = (K, i64, V)>) -> Vec<(V, i64)> {
        let before = std::mem::take(&mut self.0);
        let one = |(key, at, value)| {
            let since_ms = before.get(&key).filter(|(was, _)| *was == at).map_or(now_ms, |(_, ms)| *ms);
            self.0.insert(key, (at, since_ms));
            (value, now_ms - since_ms)
        };
        waiting.map(one).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_waits_at_the_same_position_stands_still() {
        let mut stalls = Stalls::default();
        let mut look =
            |now_ms, all: &[(char, i64)]| stalls.look(now_ms, all.iter().map(|(k, at)| (*k, *at, *k)));
        look(0, &[('a', 1), ('b', 1), ('c', 1)]);
        assert_eq!(look(5, &[('a', 1), ('b', 2)]), [('a', 5), ('b', 0)]);
        assert_eq!(look(9, &[('a', 1), ('b', 2), ('c', 1)]), [('a', 9), ('b', 4), ('c', 0)]);
    }
}
