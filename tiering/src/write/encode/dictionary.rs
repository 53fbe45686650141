//! The distinct values of a column chunk, each with its index.
//!
//! Invariants:
//! - Indexes count from 0 in the order of first sight, so a file does not depend on the hash.
//! - The hash has a random seed, because producers choose the values.
//!
//! Called by `chunk`, which stops adding values long before there are 2^16.

use super::zero_padded;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

/// A value of up to this many bytes is its own key, with its length in the highest byte.
const SHORT_BYTES_MAX: usize = 15;
/// The key of a longer value has this mark, then a hash, and in the lowest `POSITION_BITS` the value's position in `plain`.
const LONG_MARK: u128 = 0xff << 120;
const POSITION_BITS: u32 = 32;

static SEEDS: LazyLock<[u64; 2]> = LazyLock::new(|| [0, 1].map(|input| RandomState::new().hash_one(input)));

pub struct Dictionary {
    /// A hash table with linear probing, whose size is a power of two and which is at most a quarter full. Each slot has an
    /// index plus 1, or 0 if it is free.
    slots: Vec<u16>,
    /// The key of each value, by index: a number's bits, a short value's bytes, or a long one's hash and position.
    keys: Vec<u128>,
    /// The values in Parquet's plain encoding.
    pub plain: Vec<u8>,
    seeds: [u64; 2],
}

enum Probe {
    Found { index: u16 },
    Vacant { slot: usize },
}

/// Hashes 128 bits by multiplying their seeded halves and folding the product.
#[inline(always)]
fn hash_block(block: u128, [low_seed, high_seed]: [u64; 2]) -> u64 {
    let low = block as u64 ^ low_seed;
    let high = (block >> 64) as u64 ^ high_seed;
    let product = u128::from(low) * u128::from(high);
    let folded = product as u64 ^ (product >> 64) as u64;
    // The table uses the lowest bits, but a multiplication mixes the highest best.
    folded.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(24)
}

impl Dictionary {
    pub fn new() -> Dictionary {
        Dictionary { slots: vec![0; 64], keys: Vec::new(), plain: Vec::new(), seeds: *SEEDS }
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// The index of a number whose plain form is the lowest `width` bytes of `bits`. A new number is added.
    #[inline(always)]
    pub fn intern_number(&mut self, bits: u64, width: usize) -> u16 {
        let key = u128::from(bits);
        match self.probe(self.hash_of_key(key), |stored| stored == key) {
            Probe::Found { index } => index,
            Probe::Vacant { slot } => {
                self.insert(slot, key, &[], bits.to_le_bytes().get(..width).unwrap_or_default())
            }
        }
    }

    /// The index of the first `len` bytes of `data`, which may go on after them. A new value is added.
    #[inline(always)]
    pub fn intern_bytes(&mut self, data: &[u8], len: usize) -> u16 {
        let value = data.get(..len).unwrap_or_default();
        if len > SHORT_BYTES_MAX {
            return self.intern_long(value);
        }

        let block = data.first_chunk::<16>().copied().unwrap_or_else(|| zero_padded(data));
        let value_mask = (1 << (8 * len)) - 1;
        let key = (u128::from_le_bytes(block) & value_mask) | ((len as u128) << 120);
        match self.probe(self.hash_of_key(key), |stored| stored == key) {
            Probe::Found { index } => index,
            Probe::Vacant { slot } => self.insert(slot, key, &(len as u32).to_le_bytes(), value),
        }
    }

    fn intern_long(&mut self, value: &[u8]) -> u16 {
        let hash = self.hash_of_long_value(value);
        let marked_hash = LONG_MARK | (u128::from(hash) << POSITION_BITS);
        let is_match = |key: u128| {
            key >> POSITION_BITS == marked_hash >> POSITION_BITS && self.long_value(key) == Some(value)
        };

        match self.probe(hash, is_match) {
            Probe::Found { index } => index,
            Probe::Vacant { slot } => {
                let key = marked_hash | self.plain.len() as u128;
                self.insert(slot, key, &(value.len() as u32).to_le_bytes(), value)
            }
        }
    }

    /// The bytes that the key of a long value points to.
    #[inline(always)]
    fn long_value(&self, key: u128) -> Option<&[u8]> {
        let position = key as u32 as usize;
        let (len, rest) = self.plain.get(position..)?.split_first_chunk()?;
        rest.get(..u32::from_le_bytes(*len) as usize)
    }

    #[inline(always)]
    fn hash_of_long_value(&self, value: &[u8]) -> u64 {
        let [low_seed, high_seed] = self.seeds;
        let (whole_blocks, _) = value.as_chunks::<16>();
        // The last 16 bytes overlap the blocks before them, so that the remainder needs no padding.
        let blocks = whole_blocks.iter().chain(value.last_chunk());
        blocks.fold(value.len() as u64, |hash, block| {
            hash_block(u128::from_le_bytes(*block), [low_seed ^ hash, high_seed])
        })
    }

    #[inline(always)]
    fn hash_of_key(&self, key: u128) -> u64 {
        let carries_its_hash = key >= LONG_MARK;
        if carries_its_hash { (key >> POSITION_BITS) as u64 } else { hash_block(key, self.seeds) }
    }

    /// Searches the table from the hash's slot on, until a key matches or a slot is free.
    #[inline(always)]
    fn probe(&self, hash: u64, is_match: impl Fn(u128) -> bool) -> Probe {
        let mut slot = hash as usize;
        loop {
            slot &= self.slots.len() - 1;
            let Some(index) = self.slots.get(slot).and_then(|entry| entry.checked_sub(1)) else {
                return Probe::Vacant { slot };
            };
            if self.keys.get(usize::from(index)).is_some_and(|key| is_match(*key)) {
                return Probe::Found { index };
            }
            slot += 1;
        }
    }

    /// Adds a value at a free slot and returns its index. A number has no `length_prefix`.
    #[inline(never)]
    fn insert(&mut self, slot: usize, key: u128, length_prefix: &[u8], value: &[u8]) -> u16 {
        self.plain.extend_from_slice(length_prefix);
        self.plain.extend_from_slice(value);

        let index = self.keys.len() as u16;
        self.keys.push(key);
        if let Some(entry) = self.slots.get_mut(slot) {
            *entry = index + 1;
        }

        if self.keys.len() * 4 > self.slots.len() {
            self.grow();
        }
        index
    }

    fn grow(&mut self) {
        self.slots = vec![0; self.slots.len() * 4];
        for (index, key) in (0..).zip(&self.keys) {
            // The keys are distinct, so none needs to be compared.
            if let Probe::Vacant { slot } = self.probe(self.hash_of_key(*key), |_| false)
                && let Some(entry) = self.slots.get_mut(slot)
            {
                *entry = index + 1;
            }
        }
    }
}
