//! A Bloom filter of the paths that had values but got no column: if one gets a column later, older rows need filling.
//!
//! Invariants:
//! - A path that was added is always found.
//! - A false positive costs only a scan of older rows.
//! - The size is fixed, whatever the keys.
//!
//! Stored in the table's Raft record, queried by `infer`.

const WORDS: usize = 128;
/// Index of the word after the filter that means "all paths", set when paths went unobserved. A rebuild can clear it.
pub const ALL: usize = WORDS;
/// Bits of one path.
const BITS: u64 = 3;

/// FNV-1a. It must be the same in every build, because the filter is stored in Raft records.
fn hash(path: &[String]) -> u64 {
    let bytes = path.iter().flat_map(|key| key.bytes().chain([0xff]));
    bytes.fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(b)).wrapping_mul(0x0100_0000_01b3))
}

/// A Bloom filter of paths.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Passed(Vec<u64>);

impl Passed {
    pub fn of(words: &[u64]) -> Passed {
        Passed(words.iter().copied().take(ALL + 1).collect())
    }

    pub fn words(&self) -> &[u64] {
        &self.0
    }

    /// Word and bit of each hash of a path.
    fn places(path: &[String]) -> impl Iterator<Item = (usize, u64)> {
        let hash = hash(path);
        let step = hash.rotate_left(32) | 1;
        (0..BITS).map(move |i| {
            let bit = hash.wrapping_add(step.wrapping_mul(i)) % (WORDS as u64 * 64);
            ((bit / 64) as usize, 1 << (bit % 64))
        })
    }

    fn has_all(&self) -> bool {
        self.0.get(ALL).is_some_and(|w| *w != 0)
    }

    pub fn has(&self, path: &[String]) -> bool {
        self.has_all() || Self::places(path).all(|(word, bit)| self.0.get(word).is_some_and(|w| w & bit != 0))
    }

    pub fn add(&mut self, path: &[String]) {
        self.0.resize(self.0.len().max(WORDS), 0);
        for (word, bit) in Self::places(path) {
            if let Some(w) = self.0.get_mut(word) {
                *w |= bit;
            }
        }
    }

    /// Whether all paths of the other are in it.
    pub fn covers(&self, other: &Passed) -> bool {
        other.0.iter().enumerate().all(|(i, w)| w & !self.0.get(i).copied().unwrap_or(0) == 0)
    }

    /// The paths of both.
    pub fn with(&self, other: &Passed) -> Passed {
        let word = |i| self.0.get(i).unwrap_or(&0) | other.0.get(i).unwrap_or(&0);
        Passed((0..self.0.len().max(other.0.len())).map(word).collect())
    }

    /// Marks every path as passed, for when paths went unrecorded.
    pub fn add_all(&mut self) {
        self.0.resize(ALL + 1, 0);
        self.0.iter_mut().skip(ALL).for_each(|w| *w = 1);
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
        let mut p = Passed::default();
        assert!(!p.has(&path(0)));
        (0..500).for_each(|i| p.add(&path(i)));
        assert!((0..500).all(|i| p.has(&path(i))));
        let wrong = (500..10_500).filter(|i| p.has(&path(*i))).count();
        assert!(wrong < 200, "{wrong}");
        assert_eq!(Passed::of(p.words()), p);
        let mut all = Passed::default();
        all.add_all();
        assert!(
            all.has(&path(7_000)) && !all.covers(&p) && !p.covers(&all),
            "single ones are kept beside it"
        );
        p.add_all();
        assert!(p.covers(&all) && Passed::of(p.words()).has(&path(7_000)));
    }

    #[test]
    fn bits_are_for_ever() {
        // Records of tables have them: another hash would forget what they hold.
        assert_eq!(hash(&["status".to_string()]), 0x37ce_f4ef_cc3f_2570);
    }
}
