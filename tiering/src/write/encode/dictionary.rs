//! The distinct values of a column chunk, each with its index.
//!
//! Invariants:
//! - Indexes count from 0 in the order of first sight, so a file does not depend on the hash.
//! - The hash has a random seed, because producers choose the values.
//!
//! Called by `chunk`, which stops adding values long before there are 2^16.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

/// A value of up to this many bytes is its own key, with its length in the last byte.
const SHORT_MAX: usize = 15;

static SEEDS: LazyLock<[u64; 2]> = LazyLock::new(|| [0, 1].map(|n| RandomState::new().hash_one(n)));

pub struct Dictionary {
    /// Open addressing, at most a quarter full. Each slot has an index plus 1, or 0.
    slots: Vec<u16>,
    /// For each value its bits, its bytes, or for longer ones a hash and their place in `plain`.
    keys: Vec<u128>,
    /// The values in Parquet's plain encoding.
    pub plain: Vec<u8>,
    seeds: [u64; 2],
}

#[inline(always)]
fn mix(key: u128, [a, b]: [u64; 2]) -> u64 {
    let product = u128::from(key as u64 ^ a) * u128::from((key >> 64) as u64 ^ b);
    (product as u64 ^ (product >> 64) as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(24)
}

/// The key of a long value is this mark, a hash, and in the lowest `PLACE` bits the place of the value.
const LONG: u128 = 0xff << 120;
const PLACE: u32 = 32;

impl Dictionary {
    pub fn new() -> Dictionary {
        Dictionary { slots: vec![0; 64], keys: Vec::new(), plain: Vec::new(), seeds: *SEEDS }
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// What a key is hashed by.
    #[inline(always)]
    fn home(&self, key: u128) -> usize {
        (if key >= LONG { (key >> PLACE) as u64 } else { mix(key, self.seeds) }) as usize
    }

    /// The index of the key that `is_it` accepts, or else the free slot for it.
    #[inline(always)]
    fn find(&self, mut at: usize, is_it: impl Fn(u128) -> bool) -> Result<u16, usize> {
        loop {
            at &= self.slots.len() - 1;
            let Some(index) = self.slots.get(at).and_then(|slot| slot.checked_sub(1)) else { return Err(at) };
            if self.keys.get(usize::from(index)).is_some_and(|key| is_it(*key)) {
                return Ok(index);
            }
            at += 1;
        }
    }

    #[inline(never)]
    fn insert(&mut self, at: usize, key: u128, plain: [&[u8]; 2]) -> u16 {
        plain.into_iter().for_each(|part| self.plain.extend_from_slice(part));
        self.keys.push(key);
        let count = self.keys.len() as u16;
        self.slots.get_mut(at).into_iter().for_each(|slot| *slot = count);
        if self.keys.len() * 4 > self.slots.len() {
            self.slots = vec![0; self.slots.len() * 4];
            for (count, key) in (1..).zip(&self.keys) {
                let free = self.find(self.home(*key), |_| false).err();
                free.and_then(|at| self.slots.get_mut(at)).into_iter().for_each(|slot| *slot = count);
            }
        }
        count - 1
    }

    /// The index of a number whose plain form is the lowest `width` bytes of `bits`.
    #[inline(always)]
    pub fn number(&mut self, bits: u64, width: usize) -> u16 {
        let key = u128::from(bits);
        let plain = bits.to_le_bytes();
        self.find(self.home(key), |k| k == key)
            .unwrap_or_else(|at| self.insert(at, key, [plain.get(..width).unwrap_or_default(), &[]]))
    }

    /// The index of the first `len` bytes of `data`, which may go on after them.
    #[inline(always)]
    pub fn bytes(&mut self, data: &[u8], len: usize) -> u16 {
        let value = data.get(..len).unwrap_or_default();
        if len > SHORT_MAX {
            return self.long(value);
        }
        let first = data
            .first_chunk::<16>()
            .copied()
            .unwrap_or_else(|| std::array::from_fn(|i| data.get(i).copied().unwrap_or(0)));
        let key = u128::from_le_bytes(first) & ((1 << (8 * len)) - 1) | (len as u128) << 120;
        self.find(self.home(key), |k| k == key)
            .unwrap_or_else(|at| self.insert(at, key, [&(len as u32).to_le_bytes(), value]))
    }

    fn long(&mut self, value: &[u8]) -> u16 {
        let blocks = value.as_chunks::<16>().0.iter().chain(value.last_chunk());
        let [a, b] = self.seeds;
        let hash =
            blocks.fold(value.len() as u64, |hash, block| mix(u128::from_le_bytes(*block), [a ^ hash, b]));
        let (mark, len) = (LONG | u128::from(hash) << PLACE, (value.len() as u32).to_le_bytes());
        let is_it = |key: u128| {
            let stored = || self.plain.get(key as u32 as usize..)?.strip_prefix(&len)?.get(..value.len());
            key >> PLACE == mark >> PLACE && stored() == Some(value)
        };
        self.find(hash as usize, is_it)
            .unwrap_or_else(|at| self.insert(at, mark | self.plain.len() as u128, [&len, value]))
    }
}
