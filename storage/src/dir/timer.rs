//! Decides when a log dir writes a checkpoint: after an interval, or after so many bytes.
//!
//! A checkpoint syncs what `write.caching` has left in the page cache. In a burst of such writes it would keep the disk at full
//! speed, which stalls producers for tens of milliseconds. So it waits for the end of the burst, and the kernel writes meanwhile.
//!
//! Invariants:
//! - The interval is never exceeded.
//! - Only cached bytes defer a checkpoint, and only up to `DEFERRED_BYTES_MAX`.

use std::time::Duration;

/// Bytes appended in a dir after which a checkpoint is written.
pub const CHECKPOINT_BYTES: u64 = 64 << 20;
/// The same in a burst. It bounds what the start after a crash has to read.
pub(super) const DEFERRED_BYTES_MAX: u64 = 4 << 30;
/// From this many unsynced bytes on, the kernel or a checkpoint may fill the disk's queue with them.
pub const BACKLOG_BYTES: u64 = 1 << 30;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(60);
/// A burst lasts as long as each `BURST_STEP` brings `BURST_BYTES` of cached writes, which is 128 MiB a second.
const BURST_STEP: Duration = Duration::from_millis(250);
const BURST_BYTES: u64 = 32 << 20;

/// Times count from any fixed moment.
#[derive(Clone, Copy, Debug)]
pub struct CheckpointTimer {
    interval: Duration,
    bytes: u64,
    last: Duration,
    /// While a checkpoint is deferred: when the burst is looked at again, and the cached bytes at the last look.
    burst: Option<(Duration, u64)>,
}

impl Default for CheckpointTimer {
    fn default() -> Self {
        CheckpointTimer::new(CHECKPOINT_INTERVAL, CHECKPOINT_BYTES)
    }
}

impl CheckpointTimer {
    /// A checkpoint after this time, or after so many bytes.
    pub const fn new(interval: Duration, bytes: u64) -> CheckpointTimer {
        CheckpointTimer { interval, bytes, last: Duration::ZERO, burst: None }
    }

    /// How long the thread may sleep if nothing is queued.
    pub fn wait(&self, now: Duration) -> Duration {
        let look = self.burst.map_or(Duration::MAX, |(at, _)| at);
        look.min(self.last + self.interval).saturating_sub(now).max(Duration::from_millis(1))
    }

    pub(super) fn is_in_burst(&self) -> bool {
        self.burst.is_some()
    }

    /// Whether to write a checkpoint now. `appended` are the bytes since the last one, and `cached` those of them that are
    /// not being synced.
    pub(super) fn take_due(&mut self, now: Duration, appended: u64, cached: u64) -> bool {
        let is_full = appended >= self.bytes;
        let grown = cached.saturating_sub(self.burst.map_or(0, |(_, before)| before));
        self.burst = match self.burst {
            _ if !is_full || appended >= DEFERRED_BYTES_MAX => None,
            Some((look, _)) if now < look => self.burst,
            _ => (grown >= BURST_BYTES).then_some((now + BURST_STEP, cached)),
        };
        let is_due = now.saturating_sub(self.last) >= self.interval || (is_full && self.burst.is_none());
        if is_due {
            (self.last, self.burst) = (now, None);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn bytes_or_time_make_a_checkpoint_due() {
        let mut timer = CheckpointTimer::new(10 * SECOND, 100);
        assert!(!timer.take_due(4 * SECOND, 99, 99));
        assert!(timer.take_due(5 * SECOND, 100, 100));
        assert_eq!(timer.wait(7 * SECOND), 8 * SECOND);
        assert!(timer.wait(99 * SECOND) > Duration::ZERO);
        assert!(!timer.take_due(14 * SECOND, 0, 0));
        assert!(timer.take_due(15 * SECOND, 0, 0));
    }

    /// The step of the first checkpoint, if `bytes(n)` were appended by step `n`.
    fn first_checkpoint(is_cached: bool, bytes: impl Fn(u64) -> u64) -> Option<u64> {
        let mut timer = CheckpointTimer::default();
        (1..1_000)
            .find(|n| timer.take_due(BURST_STEP * *n as u32, bytes(*n), bytes(*n) * u64::from(is_cached)))
    }

    #[test]
    fn a_burst_of_cached_writes_defers_the_checkpoint_within_bounds() {
        assert_eq!(first_checkpoint(false, |n| n * (256 << 20)), Some(1), "synced writes defer nothing");
        assert_eq!(first_checkpoint(true, |n| n * (16 << 20)), Some(5), "a slow writer costs one look");
        assert_eq!(first_checkpoint(true, |n| n.min(8) * (256 << 20)), Some(9), "the burst has ended");
        assert_eq!(first_checkpoint(true, |n| n * (256 << 20)), Some(16), "the bound of bytes");
    }

    #[test]
    fn a_deferred_checkpoint_wakes_the_thread_and_keeps_the_interval() {
        let (mut timer, full) = (CheckpointTimer::new(SECOND, CHECKPOINT_BYTES), CHECKPOINT_BYTES);
        assert!(!timer.take_due(Duration::ZERO, full, full));
        assert_eq!(timer.wait(Duration::ZERO), BURST_STEP);
        assert!(!timer.take_due(BURST_STEP / 2, full, full), "an early look decides nothing");
        assert!(timer.take_due(SECOND, 9 * full, 9 * full));
    }
}
