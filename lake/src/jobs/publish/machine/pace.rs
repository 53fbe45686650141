//! When a broker may send its next call to an outer catalog. Glue throttles the whole account, so calls are rationed.
//!
//! Invariants:
//! - No second has more than `CALLS` turns.
//! - Turns are given in the order in which they were asked for.
//! - Calls are not spread evenly, so a turn that nobody was ready for is not lost until its second ends.

/// The most calls in one second.
const CALLS: usize = 5;
/// A little over a second, because a timer may send one call later than another.
const WINDOW_MS: i64 = 1_005;

/// The last turns that were given, the oldest first.
#[derive(Clone, Copy, Debug)]
pub struct CallPace([i64; CALLS]);

impl Default for CallPace {
    fn default() -> CallPace {
        CallPace([i64::MIN; CALLS])
    }
}

impl CallPace {
    /// Reserves a turn for one call, and returns its time: `now_ms` or later, on the same monotonic clock.
    pub fn turn(&mut self, now_ms: i64) -> i64 {
        let [oldest_ms, ..] = &mut self.0;
        let turn_ms = now_ms.max(oldest_ms.saturating_add(WINDOW_MS));
        *oldest_ms = turn_ms;
        self.0.rotate_left(1);
        turn_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The turns of one caller, which asks for the next after `delay_ms(n)`.
    fn turns(count: i64, delay_ms: impl Fn(i64) -> i64) -> Vec<i64> {
        let mut pace = CallPace::default();
        let mut now_ms = 0;
        let next = |n| {
            let turn_ms = pace.turn(now_ms);
            now_ms = turn_ms + delay_ms(n);
            turn_ms
        };
        (0..count).map(next).collect()
    }

    #[test]
    fn no_second_has_six_calls() {
        for step in [0, 1, 7, 199, 203, 997] {
            let turns = turns(500, |n| n * step % 450 + if n % 40 == 0 { 5_000 } else { 0 });
            assert!(turns.windows(6).all(|six| six[5] - six[0] > 1_000), "{step}");
        }
    }

    #[test]
    fn calls_that_wait_together_go_in_their_order() {
        let mut pace = CallPace::default();
        let turns: Vec<i64> = (0..12).map(|now_ms| pace.turn(now_ms)).collect();
        assert_eq!(turns, [0, 1, 2, 3, 4, 1_005, 1_006, 1_007, 1_008, 1_009, 2_010, 2_011]);
    }

    #[test]
    fn a_thousand_updates_fit_into_seven_minutes_although_some_answers_are_slow() {
        let turns = turns(2_000, |n| if n % 10 == 0 { 700 } else { 20 });
        assert!(turns[1_999] < 405_000, "{}", turns[1_999]);
    }
}
