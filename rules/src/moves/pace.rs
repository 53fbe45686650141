//! How fast a replica outside the ISR is copied: Kafka's throttles, and the pace of moves.
//!
//! Invariants: bytes are counted after they were sent, so a batch of any size passes and the pause follows it; members of the ISR
//! are never held back. Times are monotonic. Held by a broker's replicas, for all its connections together.

use protocol::ids::BrokerId;
use std::collections::BTreeSet;

/// What was not used counts for so long, so that the time of a sync is made up for, but a pause brings no flood.
const SAVED_MS: i64 = 100;
/// One fetch takes the bytes of the first time, and up to those of the second to make up for a delay. Acknowledgements of other
/// partitions wait for the disk while such a piece is synced, so it is small. At the default pace it is twice the journal's
/// `RUN_MAX`, because a piece below that would be written twice and stay in the page cache.
const FETCH_MS: (i128, i128) = (8, 20);

/// A bound on bytes per second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Pace {
    /// `None`: there is none.
    rate: Option<i64>,
    /// Thousandths of bytes that were sent ahead of their time at `at_ms`; negative if some were not used.
    ahead: i128,
    at_ms: i64,
}

impl Pace {
    /// 0 holds everything back. What was sent ahead is made up for at the new rate.
    pub fn set(&mut self, rate: Option<i64>, now_ms: i64) {
        if self.rate.is_none() {
            (self.ahead, self.at_ms) = (0, now_ms);
        }
        self.pass(now_ms);
        self.rate = rate.map(|r| r.max(0));
    }

    pub fn is_set(&self) -> bool {
        self.rate.is_some()
    }

    fn pass(&mut self, now_ms: i64) {
        let (rate, ms) =
            (i128::from(self.rate.unwrap_or(0)), i128::from(now_ms.saturating_sub(self.at_ms).max(0)));
        self.ahead = (self.ahead - rate * ms).max(-rate * i128::from(SAVED_MS));
        self.at_ms = self.at_ms.max(now_ms);
    }

    /// The bytes to ask for now, 1 at least, or the milliseconds until that.
    pub fn room(&mut self, now_ms: i64) -> Result<i64, i64> {
        self.pass(now_ms);
        match self.rate {
            None => Ok(i64::MAX),
            Some(0) => Err(i64::MAX),
            Some(rate) if self.ahead <= 0 => {
                let [least, most] = [FETCH_MS.0, FETCH_MS.1].map(|ms| i128::from(rate) * ms);
                Ok(((-self.ahead).clamp(least, most) / 1_000).max(1) as i64)
            }
            Some(rate) => Err(i64::try_from((self.ahead - 1) / i128::from(rate) + 1).unwrap_or(i64::MAX)),
        }
    }

    /// So many bytes were sent.
    pub fn count(&mut self, bytes: u64, now_ms: i64) {
        self.pass(now_ms);
        if self.is_set() {
            self.ahead += i128::from(bytes) * 1_000;
        }
    }
}

/// The part of `bytes` that made a follower's lag smaller, when it copied so many offsets while so many were produced. Only that
/// counts for the pace of moves, because a partition that is written faster than the pace must move, too.
pub fn backlog(bytes: u64, copied: i64, produced: i64) -> u64 {
    let gained = copied.saturating_sub(produced.max(0)).max(0);
    (u128::from(bytes) * gained as u128).checked_div(copied.max(0) as u128).unwrap_or(0) as u64
}

/// A value of `leader.replication.throttled.replicas` or `follower.replication.throttled.replicas`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Throttled {
    has_all: bool,
    /// Partition and broker.
    some: BTreeSet<(i32, i32)>,
}

impl Throttled {
    /// From `*`, or from `partition:broker` with commas between. Anything else names no replica.
    pub fn parse(text: &str) -> Throttled {
        let pair = |word: &str| {
            let (partition, broker) = word.split_once(':')?;
            Some((partition.trim().parse().ok()?, broker.trim().parse().ok()?))
        };
        Throttled { has_all: text.trim() == "*", some: text.split(',').filter_map(pair).collect() }
    }

    pub fn has(&self, partition: i32, broker: BrokerId) -> bool {
        self.has_all || self.some.contains(&(partition, broker.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_of_any_size_keep_the_rate() {
        for batch in [1, 900, 50_000] {
            let (mut pace, mut now_ms, mut sent) = (Pace::default(), 7_000, 0);
            pace.set(Some(10_000), now_ms);
            while now_ms < 107_000 {
                match pace.room(now_ms) {
                    Ok(room) => {
                        pace.count(room.max(batch) as u64, now_ms);
                        sent += room.max(batch);
                    }
                    Err(ms) => now_ms += ms,
                }
            }
            assert!((1_000_000..=1_001_000 + batch).contains(&sent), "{sent} in batches of {batch}");
        }
    }

    #[test]
    fn a_pause_saves_little_and_a_new_rate_counts_at_once() {
        let mut pace = Pace::default();
        assert_eq!(pace.room(0), Ok(i64::MAX));
        pace.count(1 << 40, 0);
        pace.set(Some(1_000), 0);
        pace.count(1_100, 60_000);
        assert_eq!(pace.room(60_000), Err(1_000));
        pace.set(Some(100_000), 60_000);
        assert_eq!((pace.room(60_000), pace.room(60_010)), (Err(10), Ok(800)));
        assert_eq!((pace.room(60_020), pace.room(61_000)), (Ok(1_000), Ok(2_000)));
        pace.set(Some(0), 61_000);
        assert_eq!(pace.room(i64::MAX), Err(i64::MAX));
        pace.set(Some(i64::MAX), 0);
        assert!(pace.room(i64::MAX).is_ok());
    }

    #[test]
    fn what_is_produced_meanwhile_is_free() {
        assert_eq!([0, 4, 10, 99].map(|produced| backlog(1_000, 10, produced)), [1_000, 600, 0, 0]);
        assert_eq!(backlog(0, 0, 0), 0);
    }

    #[test]
    fn throttled_replicas_as_kafka_writes_them() {
        let named = |text| [(0, 1), (0, 2), (1, 2)].map(|(p, b)| Throttled::parse(text).has(p, BrokerId(b)));
        assert_eq!(
            (named(""), named(" * "), named("0:1, 1:2,x")),
            ([false; 3], [true; 3], [true, false, true])
        );
    }
}
