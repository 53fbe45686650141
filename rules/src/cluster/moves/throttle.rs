//! How fast a replica outside the ISR is copied: Kafka's replication throttles, and the throttle of moves.
//!
//! Invariants:
//! - Bytes are counted after they were sent, so a batch of any size passes and the pause follows it.
//! - Members of the ISR are never throttled.
//!
//! Times are monotonic. Held by a broker's replicas, for all its connections together.

use protocol::ids::BrokerId;
use std::collections::BTreeSet;

/// Unused rate is saved for this long: enough to make up for the time of a sync, too little for a burst after a pause.
const SAVED_MS: i64 = 100;
/// One fetch takes the bytes that the rate gives in the first time, and up to those of the second to make up for a delay.
/// Acknowledgements of other partitions wait for the disk while such a piece is synced, so it is small. At the default rate it is
/// twice the journal's `RUN_MAX`, because a smaller piece would be written twice and stay in the page cache.
const FETCH_MS: (i128, i128) = (8, 20);
/// A partition that got nothing for so much longer than its pieces need has waited for others.
const STANDING_MS: i64 = 1_000;
/// An odd number that spreads neighbouring values over all bits: 2^64 over the golden ratio.
const SCATTER: u64 = 0x9E37_79B9_7F4A_7C15;

/// A bound on bytes per second.
#[derive(Clone, Copy, Debug, Default)]
pub struct Throttle {
    /// `None`: no limit.
    rate: Option<i64>,
    /// Thousandths of bytes that were sent ahead of their time at `at_ms`; negative if some were not used.
    ahead: i128,
    at_ms: i64,
    /// No turn begins before this time, whatever the rate allows.
    closed_ms: Option<i64>,
    /// How many other brokers have an equal share of the rate.
    others: u32,
}

impl Throttle {
    /// Sets the rate; 0 holds everything back. Bytes that were sent ahead are made up for at the new rate.
    pub fn set(&mut self, rate: Option<i64>, now_ms: i64) {
        if self.rate.is_none() {
            (self.ahead, self.at_ms) = (0, now_ms);
        }
        self.pass(now_ms);
        let rate = rate.map(|r| r.max(0));
        self.closed_ms = self.closed_ms.filter(|_| rate == self.rate);
        self.rate = rate;
    }

    /// So many other brokers have an equal share of the rate from now on. Turns become rarer, but pieces and steps keep their
    /// size, because each of them delays a sync, however small it is.
    pub fn share_with(&mut self, others: u32) {
        self.others = others;
    }

    /// What so many bytes of this broker take from the rate.
    fn cost(&self, bytes: u64) -> u64 {
        bytes.saturating_mul(u64::from(self.others) + 1)
    }

    pub fn is_set(&self) -> bool {
        self.rate.is_some()
    }

    /// `None`: no limit.
    pub fn rate(&self) -> Option<i64> {
        self.rate
    }

    /// The bytes that are read, sent and written at a time, which are those of 4 ms; `None` without a rate.
    pub fn step(&self) -> Option<u64> {
        self.rate.map(|rate| rate.unsigned_abs() / 256)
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
            Some(_) if self.closed_ms > Some(self.at_ms) => {
                Err(self.closed_ms.map_or(1, |ms| ms - self.at_ms))
            }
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
            self.ahead += i128::from(self.cost(bytes)) * 1_000;
        }
    }

    /// So many bytes were counted and then not sent.
    pub fn take_back(&mut self, bytes: u64) {
        if self.is_set() {
            self.ahead -= i128::from(self.cost(bytes)) * 1_000;
        }
    }

    /// The milliseconds that the rate gives so many bytes; 0 without one.
    pub fn time_of(&self, bytes: u64) -> i64 {
        let ms = self.rate.map_or(0, |rate| {
            bytes.saturating_mul(1_000).checked_div(rate.unsigned_abs()).unwrap_or(u64::MAX)
        });
        i64::try_from(ms).unwrap_or(i64::MAX)
    }

    /// A follower has asked one leader for up to `bytes_max`. Its other leaders are not asked before the response is counted or
    /// overdue, because pieces that arrive together delay acknowledgements as long as one large piece.
    pub fn begin_turn(&mut self, bytes_max: u64, now_ms: i64) {
        self.closed_ms = Some(now_ms + self.time_of(bytes_max).min(FETCH_MS.1 as i64));
    }

    /// Counts what a follower got. Its next turn is delayed by a jitter, which differs between brokers and is made up for later,
    /// because all followers of a plan begin at the same moment and would stay in step.
    pub fn end_turn(&mut self, bytes: u64, me: BrokerId, now_ms: i64) {
        self.count(bytes, now_ms);
        let due_ms = self.time_of(u64::try_from(self.ahead / 1_000).unwrap_or(0));
        let mixed = (now_ms as u64).wrapping_add((me.0 as u64) << 20).wrapping_mul(SCATTER);
        let late_ms =
            ((mixed ^ mixed >> 29).wrapping_mul(SCATTER) >> 33) as i64 % (due_ms.min(SAVED_MS) / 2 + 1);
        self.closed_ms = Some(self.at_ms.saturating_add(due_ms).saturating_add(late_ms));
    }
}

/// How a leader's response reports the bytes that it has appended: their lowest 31 bits.
pub fn counter(appended: u64) -> i32 {
    appended as i32 & i32::MAX
}

/// What was produced to a partition while a new replica copied it. The throttle of moves applies only to bytes beyond that,
/// because a partition that is written faster than the throttle allows must move, too.
#[derive(Clone, Copy, Debug, Default)]
pub struct Produced {
    /// Bytes by which the lag has grown, and which are copied without waiting for a turn.
    owed: u64,
    /// Bytes that were produced between the last two responses.
    lately: u32,
    /// The leader's `counter` in the last response, and the time by which the next response is expected.
    last: Option<(i32, i64)>,
}

impl Produced {
    pub fn is_owed(&self) -> bool {
        self.owed > 0
    }

    /// The bytes to ask for beyond the throttle: what is owed, and twice what was produced lately, because only whole batches
    /// arrive, and a turn must bring more than was produced since the last.
    pub fn extra(&self) -> i64 {
        i64::try_from(self.owed.saturating_add(2 * u64::from(self.lately))).unwrap_or(i64::MAX)
    }

    /// How many of the bytes `copied` from a response the throttle applies to. `counter` is negative if the response has none.
    pub fn backlog(&mut self, throttle: &Throttle, copied: u64, counter: i32, now_ms: i64) -> u64 {
        if counter < 0 {
            return copied;
        }
        let until_ms =
            throttle.time_of(throttle.cost(copied)).saturating_mul(2).saturating_add(now_ms + STANDING_MS);
        // What was produced while this partition waited for others is backlog, or hours of it would be copied at full speed.
        let before = self.last.replace((counter, until_ms)).filter(|(_, until_ms)| now_ms <= *until_ms);
        self.lately = before.map_or(0, |(before, _)| (counter - before) & i32::MAX) as u32;
        let owed = before.map_or(0, |_| self.owed + u64::from(self.lately));
        self.owed = owed.saturating_sub(copied);
        copied.saturating_sub(owed)
    }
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
            let (mut throttle, mut now_ms, mut sent) = (Throttle::default(), 7_000, 0);
            throttle.set(Some(10_000), now_ms);
            while now_ms < 107_000 {
                match throttle.room(now_ms) {
                    Ok(room) => {
                        throttle.count(room.max(batch) as u64, now_ms);
                        sent += room.max(batch);
                    }
                    Err(ms) => now_ms += ms,
                }
            }
            assert!((1_000_000..=1_001_000 + batch).contains(&sent), "{sent} in batches of {batch}");
        }
    }

    #[test]
    fn a_shared_rate_makes_turns_rarer_and_no_smaller() {
        let turn = |others| {
            let mut throttle = Throttle::default();
            throttle.set(Some(256_000), 0);
            throttle.share_with(others);
            let piece = throttle.room(0);
            throttle.count(2_560, 0);
            (piece, throttle.step(), throttle.room(0))
        };
        assert_eq!([0, 2].map(turn), [10, 30].map(|ms| (Ok(2_048), Some(1_000), Err(ms))));
    }

    #[test]
    fn a_pause_saves_little_and_a_new_rate_counts_at_once() {
        let mut throttle = Throttle::default();
        assert_eq!(throttle.room(0), Ok(i64::MAX));
        throttle.count(1 << 40, 0);
        throttle.set(Some(1_000), 0);
        throttle.count(1_100, 60_000);
        assert_eq!(throttle.room(60_000), Err(1_000));
        throttle.set(Some(100_000), 60_000);
        assert_eq!((throttle.room(60_000), throttle.room(60_010)), (Err(10), Ok(800)));
        assert_eq!((throttle.room(60_020), throttle.room(61_000)), (Ok(1_000), Ok(2_000)));
        throttle.set(Some(0), 61_000);
        assert_eq!(throttle.room(i64::MAX), Err(i64::MAX));
        throttle.set(Some(i64::MAX), 0);
        assert!(throttle.room(i64::MAX).is_ok());
    }

    fn at_rate(rate: i64) -> Throttle {
        let mut throttle = Throttle::default();
        throttle.set(Some(rate), 0);
        throttle
    }

    #[test]
    fn a_turn_keeps_others_waiting_until_it_is_counted_or_overdue() {
        let mut throttle = at_rate(10_000);
        throttle.begin_turn(1 << 20, 500);
        assert_eq!((throttle.room(505), throttle.room(520).is_ok()), (Err(15), true));
        throttle.begin_turn(30, 600);
        assert_eq!(throttle.room(600), Err(3), "no longer than the largest piece takes");
        throttle.end_turn(30, BrokerId(1), 601);
        assert!(throttle.room(601).is_ok());
        throttle.end_turn(1 << 30, BrokerId(1), 601);
        throttle.set(Some(i64::MAX), 601);
        assert!(throttle.room(602).is_ok(), "a new rate counts at once");
    }

    #[test]
    fn brokers_that_begin_together_fall_out_of_step_and_keep_the_rate() {
        let turns = |id| {
            let (mut throttle, mut now_ms, mut turns) = (at_rate(32_000), 0, BTreeSet::new());
            while now_ms < 32_000 {
                match throttle.room(now_ms) {
                    Ok(_) => {
                        turns.insert(now_ms);
                        throttle.end_turn(1_024, BrokerId(id), now_ms);
                    }
                    Err(ms) => now_ms += ms,
                }
            }
            turns
        };
        let (one, two) = (turns(1), turns(2));
        assert_eq!((one.len(), two.len()), (1_000, 1_000));
        assert!(one.intersection(&two).count() < 150);
    }

    #[test]
    fn what_is_produced_meanwhile_is_free() {
        let (throttle, mut produced) = (at_rate(10_000), Produced::default());
        let mut counted = |copied, appended: u64, now_ms| {
            let bytes = produced.backlog(&throttle, copied, counter((1 << 32) - 500 + appended), now_ms);
            (bytes, produced.is_owed(), produced.extra())
        };
        assert_eq!([counted(1_000, 0, 0), counted(1_000, 400, 100)], [(1_000, false, 0), (600, false, 800)]);
        assert_eq!(
            [counted(1_000, 2_900, 1_300), counted(1_000, 3_000, 1_301), counted(50_600, 3_000, 1_302)],
            [(0, true, 6_500), (0, true, 800), (50_000, false, 0)],
            "also what one answer cannot hold"
        );
        assert_eq!(counted(10, 9_000, 6_302), (0, true, 17_990), "also after the pause of a large batch");
        assert_eq!(
            counted(10, 99_000, 7_305),
            (10, false, 0),
            "but not what came while others had their turns"
        );
        assert_eq!(produced.backlog(&throttle, 7, -1, 7_306), 7);
    }

    #[test]
    fn the_longer_pause_of_a_shared_rate_is_no_wait_for_other_partitions() {
        let counted = |others| {
            let (mut throttle, mut produced) = (at_rate(10_000), Produced::default());
            throttle.share_with(others);
            produced.backlog(&throttle, 10_000, 0, 0);
            // A third of the rate gives those bytes 3 s.
            produced.backlog(&throttle, 10_000, 4_000, 3_100)
        };
        assert_eq!([0, 2].map(counted), [10_000, 6_000]);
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
