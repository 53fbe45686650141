//! A sorted map whose copies share their unchanged parts. `Image` is built from these.
//!
//! ```text
//!  chunks ─► [ a b c ] [ d e f ] [ g h ]      an insert copies the list of chunks and one chunk
//! ```
//!
//! Invariants:
//! - Keys ascend over all chunks.
//! - No chunk is empty or has more than `CHUNK_MAX` entries.
//! - Changing one copy never changes another.
//!
//! With n entries, a change copies about n/`CHUNK_MAX` pointers and one chunk.

use std::borrow::Borrow;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Index;
use std::sync::Arc;

/// Entries of one chunk.
const CHUNK_MAX: usize = 64;

type Chunk<K, V> = Arc<Vec<(K, V)>>;

/// A sorted copy-on-write map.
pub struct Map<K, V> {
    chunks: Arc<Vec<Chunk<K, V>>>,
    len: usize,
}

impl<K, V> Clone for Map<K, V> {
    fn clone(&self) -> Self {
        Map { chunks: self.chunks.clone(), len: self.len }
    }
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Map { chunks: Arc::default(), len: 0 }
    }
}

impl<K, V> Map<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.chunks.iter().flat_map(|c| c.iter()).map(|(k, v)| (k, v))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(k, _)| k)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, v)| v)
    }

    /// Entries that may differ from those of `other`: all but those that both share.
    pub fn unshared<'a>(&'a self, other: &Self) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
        let is_same = Arc::ptr_eq(&self.chunks, &other.chunks);
        let theirs: BTreeSet<_> = other.chunks.iter().filter(|_| !is_same).map(Arc::as_ptr).collect();
        let chunks = self.chunks.iter().filter(move |c| !is_same && !theirs.contains(&Arc::as_ptr(c)));
        chunks.flat_map(|c| c.iter()).map(|(k, v)| (k, v))
    }
}

impl<K: Ord, V> Map<K, V> {
    /// The chunk in which a key is, or would be.
    fn chunk_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let starts_before = |c: &Chunk<K, V>| c.first().is_some_and(|(k, _)| k.borrow() <= key);
        self.chunks.partition_point(starts_before).saturating_sub(1)
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let chunk = self.chunks.get(self.chunk_of(key))?;
        let at = chunk.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
        chunk.get(at).map(|(_, v)| v)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    /// Sets a value; returns the former one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let at = self.chunk_of(&key);
        let chunks = Arc::make_mut(&mut self.chunks);
        let Some(chunk) = chunks.get_mut(at) else {
            chunks.push(Arc::new(vec![(key, value)]));
            self.len += 1;
            return None;
        };
        let entries = Arc::make_mut(chunk);
        match entries.binary_search_by(|(k, _)| k.cmp(&key)) {
            Ok(found) => entries.get_mut(found).map(|(_, v)| std::mem::replace(v, value)),
            Err(place) => {
                entries.insert(place, (key, value));
                self.len += 1;
                if entries.len() > CHUNK_MAX {
                    // Keys that ascend leave full chunks behind them.
                    let is_last = place + 1 == entries.len();
                    let half = entries.split_off(if is_last { CHUNK_MAX } else { CHUNK_MAX / 2 });
                    chunks.insert(at + 1, Arc::new(half));
                }
                None
            }
        }
    }

    /// A value to change. Its chunk is no longer shared afterwards.
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let at = self.chunk_of(key);
        let found = self.chunks.get(at)?.binary_search_by(|(k, _)| k.cmp(key)).ok()?;
        Arc::make_mut(Arc::make_mut(&mut self.chunks).get_mut(at)?).get_mut(found).map(|(_, v)| v)
    }

    /// Removes a key; returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let at = self.chunk_of(key);
        let found = self.chunks.get(at)?.binary_search_by(|(k, _)| k.borrow().cmp(key)).ok()?;
        let chunks = Arc::make_mut(&mut self.chunks);
        let entries = Arc::make_mut(chunks.get_mut(at)?);
        let (_, value) = entries.remove(found);
        if entries.is_empty() {
            chunks.remove(at);
        }
        self.len -= 1;
        Some(value)
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Map<K, V> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.chunks, &other.chunks) || (self.len == other.len && self.iter().eq(other.iter()))
    }
}

impl<K: Eq, V: Eq> Eq for Map<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for Map<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let mut map = Map::default();
        for (k, v) in pairs {
            map.insert(k, v);
        }
        map
    }
}

impl<K: Ord, V, Q: Ord + ?Sized> Index<&Q> for Map<K, V>
where
    K: Borrow<Q>,
{
    type Output = V;

    #[expect(clippy::expect_used, reason = "that of a map: for keys that are known to be there")]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("no entry for this key")
    }
}

impl<'a, K, V> IntoIterator for &'a Map<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Box<dyn Iterator<Item = (&'a K, &'a V)> + 'a>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Numbers that look random, from one that does not.
    fn mixed(n: u64) -> u64 {
        let x = (n ^ (n >> 31)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        x ^ (x >> 29)
    }

    #[test]
    fn it_is_a_map_and_copies_stay_as_they_are() {
        let (mut map, mut model) = (Map::default(), BTreeMap::new());
        let mut copies = Vec::new();
        for n in 0..20_000u64 {
            let (key, value) = ((mixed(n) % 3_000).to_string(), n);
            if mixed(n + 1).is_multiple_of(3) {
                assert_eq!(map.remove(key.as_str()), model.remove(&key));
            } else {
                assert_eq!(map.insert(key.clone(), value), model.insert(key.clone(), value));
            }
            assert_eq!(map.get(key.as_str()), model.get(&key));
            assert!(map.chunks.iter().all(|c| (1..=CHUNK_MAX).contains(&c.len())));
            if n % 1_000 == 0 {
                copies.push((map.clone(), model.clone()));
            }
        }
        for (map, model) in copies.iter().chain([&(map.clone(), model.clone())]) {
            assert!(map.iter().eq(model.iter()) && map.len() == model.len());
        }
        for key in model.keys() {
            map.remove(key);
        }
        assert!(map.is_empty() && map.chunks.is_empty() && map == Map::default());
    }

    #[test]
    fn only_the_chunks_of_a_change_are_unshared() {
        let before: Map<u32, u32> = (0..10_000).map(|n| (n, n)).collect();
        assert_eq!(before.chunks.len(), 10_000usize.div_ceil(CHUNK_MAX), "ascending keys fill them");
        assert_eq!(before.unshared(&before.clone()).count(), 0);
        let mut after = before.clone();
        after.insert(5_000, 1);
        after.remove(&7_000);
        assert!(after.unshared(&before).any(|(k, v)| (*k, *v) == (5_000, 1)));
        assert!(before.unshared(&after).any(|(k, _)| *k == 7_000));
        assert!(after.unshared(&before).count() <= 2 * CHUNK_MAX);
        assert_eq!((before[&5_000], after[&5_000], after.get(&7_000)), (5_000, 1, None));
    }
}
