//! A broker's replication throttles, and the order in which replicas far behind one leader take turns.
//!
//! Invariants:
//! - Only a few partitions are copied at a time, the lowest first, so that moves finish one after the other.
//! - A waiting partition adds no cost to a fetch.
//!
//! Used by `fetcher` and `session`.

use parking_lot::Mutex;
use protocol::ids::TopicPartition;
use rules::cluster::moves::throttle::Throttle;
use std::collections::BTreeMap;

/// The most bytes per fetch for a replica outside the ISR, because acks of other partitions wait behind its records.
pub(crate) const CATCH_UP_BYTES_MAX: i32 = 1 << 20;
/// Partitions of unknown size that are asked for at a time. Most of many are small.
const TURNS_MAX: usize = 4;
/// After this time all that wait are looked at again, because configs may have changed or an answer may never come.
const REVIEW_MS: i64 = 1_000;

/// Bytes per second; `None`: no bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    /// What a broker's new replicas receive.
    pub moves: Option<i64>,
    /// How many other brokers have an equal share of that.
    pub moves_shared_with: u32,
    /// Kafka's `follower.replication.throttled.rate` and `leader.replication.throttled.rate`.
    pub follower: Option<i64>,
    pub leader: Option<i64>,
}

/// One for each of `Rates`.
#[derive(Default)]
pub(crate) struct Throttles {
    moves: Mutex<Throttle>,
    follower: Mutex<Throttle>,
    pub leader: Mutex<Throttle>,
}

/// Which throttle applies to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    Moves,
    Throttled,
}

impl Throttles {
    pub fn set(&self, rates: Rates, now_ms: i64) {
        self.moves.lock().set(rates.moves, now_ms);
        self.moves.lock().share_with(rates.moves_shared_with);
        self.follower.lock().set(rates.follower, now_ms);
        self.leader.lock().set(rates.leader, now_ms);
    }

    pub fn of(&self, lane: Lane) -> &Mutex<Throttle> {
        match lane {
            Lane::Moves => &self.moves,
            Lane::Throttled => &self.follower,
        }
    }
}

/// The partitions of one fetcher in one lane.
#[derive(Default)]
pub(crate) struct Line {
    /// Each with whether it is known to be behind.
    waiting: BTreeMap<TopicPartition, bool>,
    /// Partitions that have had their turn and await the response.
    asked: Vec<TopicPartition>,
    reviewed_ms: i64,
}

impl Line {
    pub fn join(&mut self, id: TopicPartition, is_known: bool) {
        self.waiting.insert(id, is_known);
    }

    pub fn answered(&mut self, id: TopicPartition) {
        self.asked.retain(|other| *other != id);
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Every `REVIEW_MS`, takes out the waiting partitions so that they are evaluated again.
    pub fn review(&mut self, now_ms: i64) -> BTreeMap<TopicPartition, bool> {
        if self.is_empty() || now_ms - self.reviewed_ms < REVIEW_MS {
            return BTreeMap::new();
        }
        self.reviewed_ms = now_ms;
        self.asked.clear();
        std::mem::take(&mut self.waiting)
    }

    /// Those whose turn it is, with the bytes for each; or the milliseconds after which to ask again.
    pub fn turns(&mut self, throttle: &mut Throttle, now_ms: i64) -> Result<(Vec<TopicPartition>, i64), i64> {
        let room = throttle.room(now_ms)?;
        // Fetch one partition at a time where possible, because each costs a sync. At a very low rate, too, so that only one gets
        // the whole batch that a fetch always allows.
        let is_known = self.waiting.first_key_value().is_some_and(|(_, is_known)| *is_known);
        let most = if is_known { 1 } else { TURNS_MAX.min(usize::try_from(room).unwrap_or(TURNS_MAX)) };
        let free = most.saturating_sub(self.asked.len());
        let turns: Vec<TopicPartition> =
            std::iter::from_fn(|| self.waiting.pop_first()).take(free).map(|(id, _)| id).collect();
        self.asked.extend(&turns);
        let each = room.checked_div(turns.len() as i64).ok_or(REVIEW_MS)?;
        if is_known {
            throttle.begin_turn(CATCH_UP_BYTES_MAX as u64, now_ms);
        }
        Ok((turns, each))
    }
}
