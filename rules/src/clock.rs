//! Time as a value. The broker reads it from the real clocks; the simulator makes it up.

use wrong::Rule;

/// Monotonic and wall-clock milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    pub mono_ms: i64,
    pub wall_ms: i64,
}

/// A wall clock may differ from the other brokers' by so much, because theirs are known only as of their last heartbeats.
const TOLERANCE_MS: i64 = 5_000;

/// The wall times that other brokers confirm, each less this broker's monotonic time. Whatever is deleted for its age goes by them,
/// because a replica follows another that has deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Confirmed {
    earliest_ms: i64,
    latest_ms: i64,
}

impl Default for Confirmed {
    /// Of a broker that knows no other clock.
    fn default() -> Confirmed {
        Confirmed { earliest_ms: i64::MIN, latest_ms: i64::MAX }
    }
}

impl Confirmed {
    /// `others` has the wall times of the other brokers at `mono_ms`. Of two clocks that differ, the earlier one counts.
    pub fn of(mono_ms: i64, others: &[i64]) -> Confirmed {
        let offsets = || others.iter().map(|ms| ms.saturating_sub(mono_ms));
        Confirmed {
            earliest_ms: offsets().min().filter(|_| others.len() > 1).unwrap_or(i64::MIN),
            latest_ms: offsets().max().unwrap_or(i64::MAX),
        }
    }

    /// `own` if another clock confirms it, and otherwise with the nearest time that one does.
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
