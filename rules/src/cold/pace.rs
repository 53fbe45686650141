//! How fast a broker reads tables for consumers: Kafka's `remote.log.manager.fetch.max.bytes.per.second`.
//!
//! Invariant: a load counts with the bytes that were asked for until it ends, and then with those that it has brought.
//!
//! Times are monotonic milliseconds.

use crate::cluster::moves::throttle::Throttle;

/// It has no limit until one is `set`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace(Throttle);

impl Pace {
    /// Bytes a second; `i64::MAX` is no limit, as in Kafka.
    pub fn set(&mut self, now_ms: i64, rate: i64) {
        self.0.set(Some(rate).filter(|rate| *rate < i64::MAX), now_ms);
    }

    /// `None` if a load may begin now.
    pub(super) fn closed_until(&mut self, now_ms: i64) -> Option<i64> {
        self.0.room(now_ms).err().map(|ms| now_ms.saturating_add(ms))
    }

    /// Counts a load of up to `wanted` bytes and returns its size, which is at least `least`.
    pub(super) fn begin(&mut self, now_ms: i64, least: usize, wanted: usize) -> usize {
        // At a low rate, a large window would keep all other readers waiting for seconds.
        let most = self.0.rate().and_then(|rate| usize::try_from(rate / 10).ok()).unwrap_or(usize::MAX);
        let size = wanted.min(most).max(least);
        self.0.count(size as u64, now_ms);
        size
    }

    /// A load of `size` has brought so many `bytes`; none if it failed.
    pub(super) fn end(&mut self, now_ms: i64, size: usize, bytes: usize) {
        self.0.count(bytes as u64, now_ms);
        self.0.take_back(size as u64);
    }
}
