//! How long the response to a failed login is delayed.
//!
//! Invariants:
//! - Nobody is locked out, because an attacker could use that to lock others out.
//! - Memory is bounded without evictions, so no flood of other failures makes it forget a guesser.

use std::collections::BTreeMap;

/// Failures that cost no more than the first.
const FREE: i64 = 4;
/// One failure is forgotten in this time.
const FORGET_MS: i64 = 10_000;
/// Enough to double one millisecond beyond `DELAY_MS_MAX`.
const COUNTED_MAX: i64 = 18;
const DELAY_MS_MAX: i64 = 5_000;

/// A keyed hash of a network or a name. Those that share a slot share their count.
pub type Slot = u16;

#[derive(Default)]
pub struct Guesses {
    /// The monotonic time at which all failures of a slot are forgotten.
    clean_at_ms: BTreeMap<Slot, i64>,
}

impl Guesses {
    pub fn count(&mut self, slot: Slot, now_ms: i64) {
        let at = self.clean_at_ms.entry(slot).or_insert(now_ms);
        *at = ((*at).max(now_ms) + FORGET_MS).min(now_ms + COUNTED_MAX * FORGET_MS);
    }

    /// Whether it has failed more often than somebody who mistypes.
    pub fn is_guessing(&self, slot: Slot, now_ms: i64) -> bool {
        self.excess(slot, now_ms) > 0
    }

    /// `first_ms`, doubled for each recent failure from the fifth on, up to 5 s.
    pub fn delay_ms(&self, slot: Slot, first_ms: i64, now_ms: i64) -> i64 {
        first_ms.saturating_mul(1 << self.excess(slot, now_ms)).min(DELAY_MS_MAX.max(first_ms))
    }

    fn excess(&self, slot: Slot, now_ms: i64) -> i64 {
        let left_ms = self.clean_at_ms.get(&slot).map_or(0, |at| at - now_ms);
        ((left_ms + FORGET_MS - 1) / FORGET_MS - FREE).clamp(0, COUNTED_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_from_the_fifth_failure_and_is_forgotten() {
        let mut guesses = Guesses::default();
        let fail = |now_ms| {
            guesses.count(7, now_ms);
            guesses.delay_ms(7, 100, now_ms)
        };
        let delays: Vec<i64> = (0..1000).map(fail).collect();
        assert_eq!(delays[..11], [100, 100, 100, 100, 200, 400, 800, 1600, 3200, 5000, 5000]);
        assert_eq!([0, 1, 8000].map(|first| guesses.delay_ms(7, first, 1000)), [0, 5000, 8000]);
        assert!(guesses.is_guessing(7, 1000) && !guesses.is_guessing(8, 1000));
        assert_eq!(guesses.delay_ms(7, 100, 150_000), 100);
    }
}
