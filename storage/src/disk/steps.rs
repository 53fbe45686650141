//! Splits large background reads and writes into steps with pauses between them.
//!
//! A sync waits for the disk's current work: a millisecond or more behind one large write, much less behind one step.
//!
//! Invariants:
//! - Steps are whole pages, in order.
//! - There is no pause if a step takes the whole beat (the interval between steps).
//!
//! Called by `direct` and `once`.

use std::io;
use std::ops::Range;
use std::time::{Duration, Instant};

/// Smaller steps would use up a cloud disk's IOPS.
pub(super) const STEP_MIN: u64 = 64 << 10;
/// Intervals between the steps of a replica move, where one step carries 4 ms worth of bytes. Together they leave some of the 4
/// ms for the network and the sync. Writes get the most, because the next sync of any log has to flush them.
const WRITE_BEAT: Duration = Duration::from_micros(2_800);
const READ_BEAT: Duration = Duration::from_micros(500);

/// How a read or a write is cut up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Steps {
    bytes: u64,
    /// From the start of one step to the start of the next.
    beat: Duration,
}

impl Steps {
    /// All at once, because somebody waits.
    pub const ONE: Steps = Steps { bytes: u64::MAX, beat: Duration::ZERO };

    /// For the writes of a move that copies so many bytes in 4 ms.
    pub fn of_writes(bytes: u64) -> Steps {
        Steps { bytes: bytes.max(STEP_MIN), beat: WRITE_BEAT }
    }

    /// The same for its reads.
    pub fn of_reads(bytes: u64) -> Steps {
        Steps { bytes: bytes.max(2 * STEP_MIN), beat: READ_BEAT }
    }

    /// Parts of `range` that are equal but for the last, each with the time after the first at which it is due.
    fn plan(self, range: Range<u64>, page: u64) -> impl Iterator<Item = (Range<u64>, Duration)> {
        let len = range.end - range.start;
        let count = (len.saturating_add(self.bytes / 2) / self.bytes).max(1);
        let step = len.div_ceil(count).next_multiple_of(page).max(page);
        let starts = range.clone().step_by(step as usize).zip(0..);
        starts.map(move |(from, n)| (from..range.end.min(from + step), self.beat * n))
    }

    /// Calls `io` for each step of `range`, which begins and ends with a page, until one fails.
    #[expect(
        clippy::disallowed_methods,
        reason = "the pauses decide nothing, and this thread has nothing else to do"
    )]
    pub(super) fn take(
        self,
        range: Range<u64>,
        mut io: impl FnMut(Range<u64>) -> io::Result<()>,
    ) -> io::Result<()> {
        let began = Instant::now();
        self.plan(range, super::page()).try_for_each(|(part, due)| {
            std::thread::sleep(due.saturating_sub(began.elapsed()));
            io(part)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Start and end in KiB, and the milliseconds at which each is due.
    fn plan(steps: Steps, from: u64, to: u64) -> Vec<(u64, u64, u128)> {
        steps
            .plan(from << 10..to << 10, 4096)
            .map(|(r, due)| (r.start >> 10, r.end >> 10, due.as_millis()))
            .collect()
    }

    #[test]
    fn steps_are_even_and_a_beat_apart() {
        let (slow, fast) = (Steps::of_writes(128 << 10), Steps::of_writes(4 << 20));
        assert_eq!(plan(slow, 8, 400), [(8, 140, 0), (140, 272, 2), (272, 400, 5)]);
        assert_eq!([fast, Steps::ONE].map(|steps| plan(steps, 8, 4_000)), [[(8, 4_000, 0)]; 2]);
        assert_eq!((plan(slow, 8, 12), plan(slow, 8, 8)), (vec![(8, 12, 0)], vec![]));
    }

    #[test]
    fn no_step_follows_one_that_failed() {
        let mut taken = 0;
        let failed = Steps::of_writes(1).take(0..1 << 20, |_| {
            taken += 1;
            if taken == 2 { Err(io::ErrorKind::Other.into()) } else { Ok(()) }
        });
        assert!(failed.is_err() && taken == 2);
    }
}
