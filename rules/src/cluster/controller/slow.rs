//! Finds the one broker that is much slower than the others, and says when it may return.
//!
//! Invariants:
//! - At most one broker is set aside.
//! - A broker is measured against the others, so when all are slow none is set aside.
//! - A broker that is slow again stays aside twice as long.
//!
//! Times are monotonic. Called by the controller; `partition::unhealthy_disk` has the consequences.

use metadata::Latencies;
use protocol::ids::BrokerId;
use std::collections::{BTreeMap, VecDeque};
use wrong::Rule;

/// A median up to this is never slow.
const SLOW_MS: u32 = 100;
/// A broker is slow if its median is more than this many times that of the others.
const TIMES: u32 = 10;
/// The wait doubles so often at most.
const DOUBLINGS_MAX: u32 = 6;
/// A broker that was well for so long has a clean record.
const FORGIVEN_MS: i64 = 86_400_000;
/// Medians cover this window.
const RECENT_MS: i64 = 10_000;

/// A broker's samples of one kind.
#[derive(Debug, Default)]
pub struct Recent(VecDeque<(i64, u32)>);

impl Recent {
    /// Adds a sample of `ms`. Call it a few times a second at most.
    pub fn add(&mut self, now_ms: i64, ms: u64) {
        self.0.retain(|(at_ms, _)| now_ms - at_ms < RECENT_MS);
        self.0.push_back((now_ms, ms.try_into().unwrap_or(u32::MAX)));
    }

    pub fn median(&self, now_ms: i64) -> Option<u32> {
        median(self.0.iter().filter(|(at_ms, _)| now_ms - at_ms < RECENT_MS).map(|(_, ms)| *ms))
    }
}

/// For an even number of values, the upper median.
fn median(all: impl Iterator<Item = u32>) -> Option<u32> {
    let mut all: Vec<u32> = all.collect();
    all.sort();
    all.get(all.len() / 2).copied()
}

fn is_slow(id: BrokerId, latencies: &BTreeMap<BrokerId, Latencies>) -> bool {
    let by = |of: fn(&Latencies) -> Option<u32>| {
        let others = median(latencies.iter().filter(|(other, _)| **other != id).filter_map(|(_, p)| of(p)));
        let is_worse = |(own, others): (u32, u32)| {
            own > SLOW_MS && (own > others.saturating_mul(TIMES) || wrong::is(Rule::SlowAmongSlowStepsAside))
        };
        latencies.get(&id).and_then(of).zip(others).is_some_and(is_worse)
    };
    by(|p| p.sync_ms) || by(|p| p.turn_ms)
}

#[derive(Default)]
pub(super) struct Slow {
    /// Since when each broker has been slow without a break.
    since_ms: BTreeMap<BrokerId, i64>,
    aside: Option<BrokerId>,
    /// For each broker that was set aside: how many times before, and when it was last slow.
    records: BTreeMap<BrokerId, (u32, i64)>,
}

impl Slow {
    pub(super) fn aside(&self) -> Option<BrokerId> {
        self.aside
    }

    /// `latencies` are those of the live brokers that are heard. A slow broker steps aside after `patience_ms`, and returns
    /// after half as long.
    pub(super) fn tick(&mut self, now_ms: i64, patience_ms: i64, latencies: &BTreeMap<BrokerId, Latencies>) {
        let since = |id: &BrokerId| (*id, self.since_ms.get(id).copied().unwrap_or(now_ms));
        self.since_ms = latencies.keys().filter(|id| is_slow(**id, latencies)).map(since).collect();
        self.records.retain(|_, (_, slow_ms)| now_ms - *slow_ms < FORGIVEN_MS);
        if let Some((id, (before, slow_ms))) =
            self.aside.and_then(|id| Some((id, self.records.get_mut(&id)?)))
        {
            if self.since_ms.contains_key(&id) {
                *slow_ms = now_ms;
            }
            if now_ms - *slow_ms < (patience_ms / 2) << (*before).min(DOUBLINGS_MAX) {
                return;
            }
        }
        // A broker that an earlier controller has set aside.
        let inherited = latencies.iter().find(|(id, p)| p.is_aside && !self.records.contains_key(id));
        let due = || self.since_ms.iter().find(|(_, ms)| now_ms - **ms >= patience_ms).map(|(id, _)| *id);
        self.aside = inherited.map(|(id, _)| *id).or_else(due);
        if let Some(id) = self.aside {
            let before = self.records.get(&id).map_or(0, |(before, _)| before + 1);
            self.records.insert(id, (before, now_ms));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn syncs<const N: usize>(ms: [u32; N]) -> BTreeMap<BrokerId, Latencies> {
        (1..)
            .map(BrokerId)
            .zip(ms.map(|ms| Latencies { sync_ms: Some(ms), ..Latencies::default() }))
            .collect()
    }

    /// The seconds in which the choice changed.
    fn run(
        s: &mut Slow,
        seconds: std::ops::Range<i64>,
        latencies: &BTreeMap<BrokerId, Latencies>,
    ) -> Vec<(i64, Option<i32>)> {
        let tick = |second: i64| {
            let before = s.aside();
            s.tick(second * 1_000, 60_000, latencies);
            (s.aside() != before).then(|| (second, s.aside().map(|id| id.0)))
        };
        seconds.filter_map(tick).collect()
    }

    #[test]
    fn a_broker_steps_aside_after_a_minute_and_waits_twice_as_long_each_time() {
        let (mut s, slow, well) = (Slow::default(), syncs([2, 300, 3]), syncs([2, 2, 3]));
        assert_eq!([run(&mut s, 0..59, &slow), run(&mut s, 59..60, &well)].concat(), []);
        assert_eq!(run(&mut s, 60..201, &slow), [(120, Some(2))]);
        assert_eq!(run(&mut s, 201..300, &well), [(230, None)]);
        assert_eq!(run(&mut s, 300..401, &slow), [(360, Some(2))]);
        assert_eq!(run(&mut s, 401..90_000, &well), [(460, None)]);
        assert_eq!(run(&mut s, 90_000..90_101, &slow), [(90_060, Some(2))]);
        assert_eq!(run(&mut s, 90_101..90_200, &well), [(90_130, None)], "it was forgiven");
    }

    #[test]
    fn only_one_that_is_slow_beside_the_others_and_only_one_at_a_time() {
        let chosen = |latencies| run(&mut Slow::default(), 0..300, &latencies);
        for ms in [[300, 300, 300], [300, 300, 2], [100, 1, 1], [300, 30, 2]] {
            assert_eq!(chosen(syncs(ms)), [], "{ms:?}");
        }
        assert_eq!(chosen(syncs([300])), []);
        assert_eq!(chosen(syncs([2, 300, 2, 300, 2])), [(60, Some(2))]);
        let turn =
            |(id, p): (BrokerId, Latencies)| (id, Latencies { turn_ms: p.sync_ms, ..Latencies::default() });
        assert_eq!(chosen(syncs([0, 0, 200]).into_iter().map(turn).collect()), [(60, Some(3))]);
    }

    #[test]
    fn the_next_controller_keeps_it_aside_and_lets_it_return_once() {
        let mut latencies = syncs([2, 2, 2]);
        latencies.entry(BrokerId(3)).or_default().is_aside = true;
        assert_eq!(run(&mut Slow::default(), 0..100, &latencies), [(0, Some(3)), (30, None)]);
    }

    #[test]
    fn a_median_forgets_old_samples() {
        let mut r = Recent::default();
        [(0, 900), (1_000, 1), (2_000, 800), (3_000, 2), (4_000, 700)]
            .into_iter()
            .for_each(|(at, ms)| r.add(at, ms));
        assert_eq!([4_000, 12_500, 14_000].map(|ms| r.median(ms)), [Some(700), Some(700), None]);
        r.add(13_500, 3);
        r.add(14_000, 4);
        assert_eq!(r.median(14_000), Some(4));
    }
}
