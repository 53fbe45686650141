//! Time as a value: the broker reads it from the real clocks, and the simulator makes it up.

use wrong::Rule;

/// Monotonic and wall-clock milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub mono_ms: i64,
    pub wall_ms: i64,
}

/// A wall clock may differ from the other brokers' by so much, because theirs are known only as of their last heartbeats.
const TOLERANCE_MS: i64 = 5_000;

/// The range of wall times that other brokers confirm, as offsets from this broker's monotonic time. Deletion by age uses this
/// range, because replicas follow a replica that has deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmed {
    earliest_ms: i64,
    latest_ms: i64,
}

impl Default for Confirmed {
    /// The range on a broker that knows no other clock: any time is confirmed.
    fn default() -> Confirmed {
        Confirmed { earliest_ms: i64::MIN, latest_ms: i64::MAX }
    }
}

impl Confirmed {
    /// `others` has the wall times of the other brokers at `mono_ms`. If there is only one other clock, the earlier of the two
    /// wins.
    pub fn of(mono_ms: i64, others: &[i64]) -> Confirmed {
        let offsets = || others.iter().map(|ms| ms.saturating_sub(mono_ms));
        Confirmed {
            earliest_ms: offsets().min().filter(|_| others.len() > 1).unwrap_or(i64::MIN),
            latest_ms: offsets().max().unwrap_or(i64::MAX),
        }
    }

    /// Returns `own` if another clock confirms its wall time, and otherwise `own` with the nearest confirmed wall time.
    pub fn correct(&self, own: Now) -> Now {
        let [earliest, latest] = [self.earliest_ms, self.latest_ms].map(|ms| ms.saturating_add(own.mono_ms));
        let wall_ms = own.wall_ms.min(latest).max(earliest);
        if wall_ms.abs_diff(own.wall_ms) <= TOLERANCE_MS as u64 || wrong::is(Rule::OwnClockDeletes) {
            own
        } else {
            Now { wall_ms, ..own }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400_000;

    #[test]
    fn one_wrong_clock_changes_the_time_of_no_broker() {
        let time =
            |own, others: &[i64]| Confirmed::of(0, others).correct(Now { mono_ms: 7, wall_ms: own }).wall_ms;
        let right = 100 * DAY;
        for wrong in [right + 30 * DAY, right - 30 * DAY] {
            assert_eq!(time(wrong, &[right, right]), right + 7);
            assert_eq!(time(right, &[wrong, right]), right);
        }
        assert_eq!(time(right + DAY, &[right]), right + 7, "of two, the earlier one deletes less");
        assert_eq!(time(right, &[right + DAY]), right);
        assert_eq!(time(right + TOLERANCE_MS, &[right, right]), right + TOLERANCE_MS);
        assert_eq!(time(right, &[]), right);
    }
}
