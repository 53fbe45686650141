//! The newest offset of each key, in bounded memory.
//!
//! A key is known by 128 bits of its hash. When the map is full, compaction goes as far as it got.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, DefaultHasher, Hasher};

/// Bytes that an entry takes at the worst moment: 33 in a table that is 7/8 full, while one of twice the size takes its place.
pub const ENTRY_BYTES: usize = 114;

/// A hasher that passes its input through, because the keys are hashes already.
#[derive(Default)]
struct Taken(u64);

impl Hasher for Taken {
    fn write(&mut self, bytes: &[u8]) {
        self.0 = bytes.first_chunk().map_or(0, |b| u64::from_ne_bytes(*b));
    }
    fn write_u128(&mut self, n: u128) {
        self.0 = n as u64;
    }
    fn finish(&self) -> u64 {
        self.0
    }
}

pub struct Keys {
    newest: HashMap<u128, i64, BuildHasherDefault<Taken>>,
    max: usize,
}

fn id(key: &[u8]) -> u128 {
    let mut h = DefaultHasher::new();
    h.write(key);
    let first = h.finish();
    h.write_u8(0xff);
    let second = h.finish();
    u128::from(first) << 64 | u128::from(second)
}

impl Keys {
    /// At most `bytes` of memory.
    pub fn new(bytes: usize) -> Keys {
        Keys { newest: HashMap::default(), max: (bytes / ENTRY_BYTES).max(1) }
    }

    /// Takes note of a key; false if there is no room for it.
    pub fn note(&mut self, key: &[u8], offset: i64) -> bool {
        let id = id(key);
        if let Some(newest) = self.newest.get_mut(&id) {
            *newest = offset;
            return true;
        }
        let has_room = self.newest.len() < self.max;
        if has_room {
            self.newest.insert(id, offset);
        }
        has_room
    }

    pub fn newest(&self, key: &[u8]) -> Option<i64> {
        self.newest.get(&id(key)).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_a_full_map() {
        let mut k = Keys::new(ENTRY_BYTES * 1_000);
        for n in 0..1_000u32 {
            assert!(k.note(&n.to_be_bytes(), n.into()) && k.note(&n.to_be_bytes(), i64::from(n) + 5_000));
        }
        assert!((0..1_000u32).all(|n| k.newest(&n.to_be_bytes()) == Some(i64::from(n) + 5_000)));
        assert!(!k.note(b"one more", 1) && k.newest(b"one more").is_none());
        assert!(k.note(&7u32.to_be_bytes(), 9_999), "known keys move on");
        assert_ne!(id(b"a"), id(b"b"));
        assert_ne!(id(b""), id(b"\xff"));
    }
}
