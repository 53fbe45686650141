//! Keeps the bytes of a broker's backlogs to a rate. They are paid for after they have arrived.

/// So much unused time may be made up for.
const SAVED_MS: i64 = 250;
const ANSWER_BYTES_MIN: u64 = 16 << 10;
const ANSWER_BYTES_MAX: u64 = 16 << 20;
const QUOTA_FELT_MS: i64 = 30_000;

#[derive(Debug)]
pub struct Pace {
    bytes_per_second: u64,
    /// The monotonic time, in microseconds, by which all that has arrived is paid for.
    paid_us: i64,
}

impl Pace {
    pub fn new(bytes_per_second: u64) -> Pace {
        Pace { bytes_per_second: bytes_per_second.max(1), paid_us: i64::MIN }
    }

    pub fn spend(&mut self, now_ms: i64, bytes: usize) {
        let cost_us = (bytes as u64).saturating_mul(1_000_000) / self.bytes_per_second;
        self.paid_us = self.paid_us.max((now_ms - SAVED_MS) * 1000).saturating_add_unsigned(cost_us);
    }

    /// When more of a backlog may be fetched.
    pub fn free_ms(&self) -> i64 {
        self.paid_us / 1000
    }

    /// The most that one fetch asks for: a quarter of a second's bytes.
    pub fn answer_bytes(&self) -> i32 {
        (self.bytes_per_second / 4).clamp(ANSWER_BYTES_MIN, ANSWER_BYTES_MAX) as i32
    }
}

/// How much one source's broker is asked for. A quota empties each answer that is larger than what its window has left.
#[derive(Clone, Copy, Debug)]
pub struct QuotaFit {
    bytes: i32,
    throttled_ms: Option<i64>,
}

impl Default for QuotaFit {
    fn default() -> QuotaFit {
        QuotaFit { bytes: ANSWER_BYTES_MAX as i32, throttled_ms: None }
    }
}

impl QuotaFit {
    /// Limits a request that would ask for `wanted` bytes.
    pub fn limit(&mut self, wanted: i32) -> i32 {
        self.bytes = self.bytes.min(wanted);
        self.bytes
    }

    pub fn answered(&mut self, now_ms: i64, is_throttled: bool) {
        if is_throttled {
            self.bytes = (self.bytes / 4).max(ANSWER_BYTES_MIN as i32);
            self.throttled_ms = Some(now_ms);
        } else {
            self.bytes = self.bytes.saturating_add(self.bytes / 4);
        }
    }

    /// Whether the quota has held an answer back of late.
    pub fn is_felt(&self, now_ms: i64) -> bool {
        self.throttled_ms.is_some_and(|then| now_ms - then < QUOTA_FELT_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_shrink_until_a_quota_lets_them_through_and_grow_without_one() {
        let mut fit = QuotaFit::default();
        for _ in 0..3 {
            let is_too_large = fit.limit(8 << 20) > 1 << 20;
            fit.answered(0, is_too_large);
        }
        assert!(fit.limit(8 << 20) < 1 << 20 && fit.is_felt(1));

        (0..20).for_each(|_| fit.answered(QUOTA_FELT_MS, false));
        assert!(fit.limit(8 << 20) == 8 << 20 && !fit.is_felt(QUOTA_FELT_MS));
    }

    #[test]
    fn an_idle_hour_buys_no_burst() {
        let mut pace = Pace::new(1_000_000);
        let mut now_ms = 3_600_000;
        for _ in 0..100 {
            now_ms = pace.free_ms().max(now_ms);
            pace.spend(now_ms, 100_000);
        }
        assert_eq!(pace.free_ms(), 3_600_000 + 10_000 - SAVED_MS);
    }
}
