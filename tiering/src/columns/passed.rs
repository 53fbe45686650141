//! A Bloom filter of the paths that had values but got no column: if one gets a column later, older rows need filling.
//!
//! A *path* is the keys that lead to a value in a record. To *fill* rows is to write their files again with the new column.
//!
//! Invariants:
//! - A path that was added is always found.
//! - A false positive costs only a scan of older rows.
//! - The size is fixed, whatever the keys.
//!
//! Stored in the table's Raft record, queried by `infer`.

const WORDS: usize = 128;
/// Index of the word after the filter that means "all paths", set when paths went unobserved. A rebuild can clear it.
pub const ALL_PATHS_WORD: usize = WORDS;
/// How many bits each path sets.
const BITS: u64 = 3;

/// FNV-1a. It must be the same in every build, because the filter is stored in Raft records.
fn hash(path: &[String]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325;
    for key in path {
        // UTF-8 has no byte 0xff, so it can end a key.
        for byte in key.bytes().chain([0xff]) {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
    hash
}

/// One bit of the filter.
struct FilterBit {
    word: usize,
    mask: u64,
}

/// A Bloom filter of paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PassedPaths(Vec<u64>);

impl PassedPaths {
    /// The filter whose `words` were stored.
    pub fn from_words(words: &[u64]) -> PassedPaths {
        PassedPaths(words.iter().copied().take(ALL_PATHS_WORD + 1).collect())
    }

    pub fn words(&self) -> &[u64] {
        &self.0
    }

    /// The bits of a path, by double hashing.
    fn bits_of(path: &[String]) -> impl Iterator<Item = FilterBit> {
        let hash = hash(path);
        let step = hash.rotate_left(32) | 1;
        (0..BITS).map(move |round| {
            let bit = hash.wrapping_add(step.wrapping_mul(round)) % (WORDS as u64 * 64);
            FilterBit { word: (bit / 64) as usize, mask: 1 << (bit % 64) }
        })
    }

    /// A word of the filter. Those that are not stored are zero.
    fn word(&self, index: usize) -> u64 {
        self.0.get(index).copied().unwrap_or(0)
    }

    /// Whether the path may have been added.
    pub fn has(&self, path: &[String]) -> bool {
        self.word(ALL_PATHS_WORD) != 0 || Self::bits_of(path).all(|bit| self.word(bit.word) & bit.mask != 0)
    }

    pub fn add(&mut self, path: &[String]) {
        self.0.resize(self.0.len().max(WORDS), 0);
        for bit in Self::bits_of(path) {
            if let Some(word) = self.0.get_mut(bit.word) {
                *word |= bit.mask;
            }
        }
    }

    /// Whether this filter has every bit of the other.
    pub fn covers(&self, other: &PassedPaths) -> bool {
        other.0.iter().enumerate().all(|(index, word)| word & !self.word(index) == 0)
    }

    /// The union of both filters.
    pub fn with(&self, other: &PassedPaths) -> PassedPaths {
        let len = self.0.len().max(other.0.len());
        PassedPaths((0..len).map(|index| self.word(index) | other.word(index)).collect())
    }

    /// Makes `has` true for every path, for when paths went unrecorded. The bits of single paths stay.
    pub fn add_all(&mut self) {
        self.0.resize(ALL_PATHS_WORD, 0);
        self.0.push(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(i: usize) -> Vec<String> {
        vec!["o".into(), format!("k{i}")]
    }

    #[test]
    fn what_was_passed_is_found() {
        let mut passed = PassedPaths::default();
        assert!(!passed.has(&path(0)));
        for i in 0..500 {
            passed.add(&path(i));
        }
        assert!((0..500).all(|i| passed.has(&path(i))));
        let wrong = (500..10_500).filter(|i| passed.has(&path(*i))).count();
        assert!(wrong < 200, "{wrong}");
        assert_eq!(PassedPaths::from_words(passed.words()), passed);

        let mut all = PassedPaths::default();
        all.add_all();
        assert!(
            all.has(&path(7_000)) && !all.covers(&passed) && !passed.covers(&all),
            "single ones are kept beside it"
        );
        passed.add_all();
        assert!(passed.covers(&all) && PassedPaths::from_words(passed.words()).has(&path(7_000)));
    }

    #[test]
    fn bits_are_for_ever() {
        // Records of tables have them: another hash would forget what they hold.
        assert_eq!(hash(&["status".to_string()]), 0x37ce_f4ef_cc3f_2570);
    }
}
