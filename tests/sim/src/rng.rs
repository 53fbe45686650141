//! A small seeded generator (splitmix64) for everything random in tests.
//!
//! Invariant: the same seed gives the same sequence on every machine. The seeds that the simulator's wrong rules are found
//! within hold for this sequence.

#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    pub fn new(seed: u64) -> Rng {
        // Neighbouring seeds must not give neighbouring sequences.
        let mut r = Rng(seed ^ 0x5851_f42d_4c95_7f2d);
        r.next();
        r
    }

    #[expect(clippy::should_implement_trait, reason = "an endless sequence is no iterator to be consumed")]
    pub fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `n`; 0 if `n` is 0.
    pub fn below(&mut self, n: u64) -> u64 {
        if n == 0 { 0 } else { ((u128::from(self.next()) * u128::from(n)) >> 64) as u64 }
    }

    /// The same for a place in something of `n` parts.
    pub fn index(&mut self, n: usize) -> usize {
        self.below(n as u64) as usize
    }

    /// A number in `from..=to`.
    pub fn within<N: TryFrom<i128> + Into<i128>>(&mut self, from: N, to: N) -> N {
        let (from, to) = (from.into(), to.into());
        let at = from + i128::from(self.below((to - from).max(0) as u64 + 1));
        N::try_from(at).unwrap_or_else(|_| unreachable!("{at} is not above the larger of two numbers"))
    }

    /// True in `per_mille` of 1,000 cases.
    pub fn chance(&mut self, per_mille: u32) -> bool {
        self.below(1000) < u64::from(per_mille)
    }

    pub fn one_in(&mut self, n: usize) -> bool {
        self.index(n) == 0
    }

    /// Integers as they matter: small ones, edges, anything.
    pub fn int(&mut self) -> i64 {
        match self.below(6) {
            0 => self.within(0, 199),
            1 => self.within(-199, 0),
            2 => [i64::MAX, i64::MIN, 0, -1, 1][self.index(5)],
            _ => self.next() as i64,
        }
    }

    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.next() as u8).collect()
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        from.get(self.below(from.len() as u64) as usize)
    }

    pub fn shuffle<T>(&mut self, of: &mut [T]) {
        for i in (1..of.len()).rev() {
            of.swap(i, self.below(i as u64 + 1) as usize);
        }
    }

    /// A separate generator for one part of a test, so that its draws do not shift those of the other parts.
    pub fn fork(&mut self) -> Rng {
        Rng::new(self.next())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_repeat_and_bounds_hold() {
        let draw = |seed| (0..50).map(|_| Rng::new(seed).next()).collect::<Vec<_>>();
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
        let mut r = Rng::new(1);
        let seen: std::collections::BTreeSet<i64> = (0..200).map(|_| r.within(-2, 2)).collect();
        assert_eq!((r.within(u64::MAX, u64::MAX), r.within(5, 4)), (u64::MAX, 5));
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), [-2, -1, 0, 1, 2]);
        assert_eq!((r.below(0), r.chance(0), r.chance(1000)), (0, false, true));
    }
}
