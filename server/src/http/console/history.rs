//! The rates and lags of the last hour, made from one census after another. Pure.
//!
//! Invariants:
//! - At most `SERIES_MAX` series are kept. One that somebody looks at takes the place of one that nobody has for longest.
//! - A broker that restarts or is away for a while makes no rate negative, and what it counted before it was first seen makes
//!   none at all.
//!
//! Times are in milliseconds on one monotonic clock.

use super::census::{Census, Lag};
use protocol::ids::{BrokerId, TopicId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const SERIES_MAX: usize = 1_000;
const KEPT_MS: i64 = 3_600_000;
/// Every sample is kept for this long, and then one for each `STEP_MS`.
const RECENT_MS: i64 = 120_000;
const STEP_MS: i64 = 10_000;
/// A rate in a chart is over this time at least, because producers send in batches.
const SMOOTH_MS: i64 = 5_000;
/// A trend compares with the lag of this long ago.
const TREND_MS: i64 = 60_000;
/// The shortest and the longest pause between two censuses. Between them, it is `RESTS` times as long as the last one took.
pub const PAUSE_MS: (i64, i64) = (2_000, 10_000);
const RESTS: i64 = 50;
/// Without a call for this long, nobody is looking, so the longest pause is taken.
const LOOKING_MS: i64 = 30_000;

/// The pause after a census, by the time since the console's last call. `None` if counting ends.
pub fn pause_ms(took_ms: i64, unasked_ms: i64) -> Option<i64> {
    match unasked_ms {
        ..LOOKING_MS => Some((took_ms * RESTS).clamp(PAUSE_MS.0, PAUSE_MS.1)),
        LOOKING_MS..KEPT_MS => Some(PAUSE_MS.1),
        _ => None,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key {
    Cluster,
    Topic(TopicId),
    Group(String),
}

/// Of the cluster or a topic: records in, bytes in and bytes out. Of a group: its lag as offsets and as milliseconds, and 0.
pub type Values = [f64; 3];

#[derive(Default)]
struct Series {
    /// Flows are sums since the first sample, so that no record is lost when points are thinned out.
    points: VecDeque<(i64, Values)>,
    asked_ms: Option<i64>,
}

impl Series {
    fn push(&mut self, now_ms: i64, values: Values) {
        let mut kept_ms = i64::MIN;
        self.points.retain(|(ms, _)| {
            let stays = now_ms - ms <= RECENT_MS
                || (now_ms - ms <= KEPT_MS && *ms >= kept_ms.saturating_add(STEP_MS));
            kept_ms = if stays { *ms } else { kept_ms };
            stays
        });
        self.points.push_back((now_ms, values));
    }
}

fn each(a: Values, b: Values, f: impl Fn(f64, f64) -> f64) -> Values {
    let ([a0, a1, a2], [b0, b1, b2]) = (a, b);
    [f(a0, b0), f(a1, b1), f(a2, b2)]
}

pub fn sum(a: Values, b: Values) -> Values {
    each(a, b, |a, b| a + b)
}

fn per_second((from_ms, from): (i64, Values), (to_ms, to): (i64, Values)) -> Values {
    each(from, to, |from, to| (to - from) * 1000.0 / (to_ms - from_ms).max(1) as f64)
}

type Totals = BTreeMap<TopicId, Values>;

#[derive(Default)]
pub struct History {
    /// Each broker's epoch and counters when it last answered.
    counters: BTreeMap<BrokerId, (i64, BTreeMap<TopicId, [u64; 3]>)>,
    totals: Totals,
    cluster: Values,
    /// The totals at two earlier times, the older first. Current rates are those since the older, so over 10 to 20 s.
    marks: VecDeque<(i64, Totals)>,
    last_ms: Option<i64>,
    series: BTreeMap<Key, Series>,
}

impl History {
    fn count(&mut self, census: &Census) {
        for (broker, (epoch, now)) in &census.flows {
            let Some((old_epoch, before)) = self.counters.insert(*broker, (*epoch, now.clone())) else {
                continue;
            };
            for (topic, now) in now {
                let before = before.get(topic).filter(|_| old_epoch == *epoch).copied().unwrap_or_default();
                let more = each(before.map(|n| n as f64), now.map(|n| n as f64), |before, now| {
                    (now - before).max(0.0)
                });
                let total = self.totals.entry(*topic).or_default();
                (*total, self.cluster) = (sum(*total, more), sum(self.cluster, more));
            }
        }
    }

    /// Takes a sample. `exists` says whether the cluster still has a topic.
    pub fn add(&mut self, now_ms: i64, census: &Census, exists: impl Fn(TopicId) -> bool) {
        let before = self.totals.clone();
        self.count(census);
        self.totals.retain(|topic, _| exists(*topic));
        let groups = BTreeSet::from_iter(census.groups.iter().map(|g| &g.name));
        self.series.retain(|key, _| match key {
            Key::Cluster => true,
            Key::Topic(topic) => exists(*topic),
            Key::Group(name) => groups.contains(name) || !census.gaps.is_empty(),
        });
        self.series.entry(Key::Cluster).or_default().push(now_ms, self.cluster);
        for g in &census.groups {
            let (key, lag) = (
                Key::Group(g.name.clone()),
                g.lags.iter().fold(Lag::default(), |sum, (_, lag)| sum.and(*lag)),
            );
            // Groups leave half of the room to topics.
            if !lag.is_partial && (self.series.len() < SERIES_MAX / 2 || self.series.contains_key(&key)) {
                self.series.entry(key).or_default().push(now_ms, [lag.offsets as f64, lag.ms as f64, 0.0]);
            }
        }
        for (topic, total) in &self.totals {
            let old = before.get(topic).copied().unwrap_or_default();
            if *total != old && self.series.len() < SERIES_MAX {
                let first = || Series {
                    points: self.last_ms.map(|ms| (ms, old)).into_iter().collect(),
                    asked_ms: None,
                };
                self.series.entry(Key::Topic(*topic)).or_insert_with(first);
            }
        }
        for (key, series) in &mut self.series {
            if let Key::Topic(topic) = key {
                series.push(now_ms, self.totals.get(topic).copied().unwrap_or_default());
            }
        }
        if self.marks.back().is_none_or(|(ms, _)| now_ms - ms >= STEP_MS) {
            self.marks.push_back((now_ms, self.totals.clone()));
            self.marks.drain(..self.marks.len().saturating_sub(2));
        }
        self.last_ms = Some(now_ms);
    }

    /// Somebody looks at this series, so it is kept from now on.
    pub fn want(&mut self, key: &Key, now_ms: i64) {
        if !self.series.contains_key(key) && self.series.len() >= SERIES_MAX {
            let others = self.series.iter().filter(|(key, _)| **key != Key::Cluster);
            let unwanted = others.min_by_key(|(_, s)| s.asked_ms).map(|(key, _)| key.clone());
            unwanted.and_then(|key| self.series.remove(&key));
        }
        self.series.entry(key.clone()).or_default().asked_ms = Some(now_ms);
    }

    /// A topic's current flow, per second.
    pub fn rate(&self, topic: TopicId) -> Values {
        let of = |totals: &Totals| totals.get(&topic).copied().unwrap_or_default();
        let both = self.marks.front().zip(self.last_ms);
        both.map_or([0.0; 3], |((ms, older), last_ms)| {
            per_second((*ms, of(older)), (last_ms, of(&self.totals)))
        })
    }

    /// A group's lags, or else the rates per second up to each time.
    pub fn points(&self, key: &Key) -> Vec<(i64, Values)> {
        let all = Vec::from_iter(self.series.get(key).into_iter().flat_map(|s| s.points.iter().copied()));
        let rate = |to: &(i64, Values)| {
            let from = all.get(all.partition_point(|(ms, _)| to.0 - ms >= SMOOTH_MS).saturating_sub(1))?;
            Some((to.0, per_second(*from, *to)))
        };
        if matches!(key, Key::Group(_)) { all } else { all.iter().skip(1).filter_map(rate).collect() }
    }

    /// By how many offsets a second a group's lag has grown lately; `None` until that is known.
    pub fn trend(&self, group: &str) -> Option<f64> {
        let points = &self.series.get(&Key::Group(group.into()))?.points;
        let last = *points.back()?;
        let first = *points.iter().find(|(ms, _)| last.0 - ms <= TREND_MS)?;
        let [offsets, ..] = per_second(first, last);
        // Consumers commit every 5 s, so a shorter time shows only that.
        (last.0 - first.0 >= STEP_MS).then_some(offsets)
    }
}

#[cfg(test)]
mod tests {
    use super::super::census::Group;
    use super::*;
    use protocol::Uuid;

    fn topic(n: u128) -> TopicId {
        TopicId(Uuid(n.to_be_bytes()))
    }

    /// Each broker as its id, epoch and records of topic 1.
    fn census(brokers: &[(i32, i64, u64)]) -> Census {
        let flow =
            |&(id, epoch, n): &(i32, i64, u64)| (BrokerId(id), (epoch, [(topic(1), [n, 0, 0])].into()));
        Census { flows: brokers.iter().map(flow).collect(), ..Census::default() }
    }

    fn records(h: &History, key: &Key) -> Vec<f64> {
        h.points(key).iter().map(|(_, values)| values[0]).collect()
    }

    #[test]
    fn counting_slows_down_in_a_large_cluster_and_ends_when_nobody_looks() {
        assert_eq!([1, 100, 900].map(|took_ms| pause_ms(took_ms, 0)), [2_000, 5_000, 10_000].map(Some));
        assert_eq!([pause_ms(1, LOOKING_MS), pause_ms(1, KEPT_MS)], [Some(10_000), None]);
    }

    #[test]
    fn restarts_and_absences_of_brokers_make_no_false_rates() {
        let mut h = History::default();
        let samples: [&[_]; 5] = [
            &[(1, 1, 5_000), (2, 1, 900)],
            &[(1, 1, 5_010), (2, 1, 910)],
            &[(1, 1, 5_020)],
            &[(1, 1, 5_030), (2, 2, 4)],
            &[(1, 1, 5_030), (2, 2, 4), (3, 1, 777)],
        ];
        (0..).zip(samples).for_each(|(n, brokers)| h.add(n * 10_000, &census(brokers), |_| true));
        assert_eq!(records(&h, &Key::Topic(topic(1))), [2.0, 1.0, 1.4, 0.0]);
        assert_eq!(records(&h, &Key::Cluster), [2.0, 1.0, 1.4, 0.0]);
        h.add(50_000, &census(&[]), |_| false);
        assert!(h.points(&Key::Topic(topic(1))).is_empty());
    }

    #[test]
    fn an_hour_is_kept_in_few_points_with_true_rates() {
        let mut h = History::default();
        (0..4_000).for_each(|n| h.add(n * 2_000, &census(&[(1, 1, n as u64 * 6)]), |_| true));
        let points = h.points(&Key::Cluster);
        assert!(
            (400..=425).contains(&points.len()) && points.iter().all(|(_, v)| v[0] == 3.0),
            "{}",
            points.len()
        );
        assert!(points[points.len() - 1].0 - points[0].0 > KEPT_MS - 3 * STEP_MS);
        assert_eq!(h.rate(topic(1))[0], 3.0);
    }

    #[test]
    fn a_series_that_is_looked_at_gets_a_place_among_too_many() {
        let mut h = History::default();
        let busy = |n: u64| {
            let flows = [(BrokerId(1), (1, (0..2_000).map(|t| (topic(t), [n, 0, 0])).collect()))].into();
            Census { flows, ..Census::default() }
        };
        (0..2).for_each(|n| h.add(n * 1_000, &busy(n as u64), |_| true));
        let last = Key::Topic(topic(1_999));
        assert!(h.points(&last).is_empty() && h.rate(topic(1_999))[0] == 1.0);
        h.want(&last, 1_500);
        (2..4).for_each(|n| h.add(n * 1_000, &busy(n as u64), |_| true));
        assert_eq!((records(&h, &last), h.series.len()), (vec![1.0], SERIES_MAX));
    }

    #[test]
    fn a_trend_needs_some_time_and_skips_incomplete_lags() {
        let mut h = History::default();
        let mut add = |ms, offsets, is_partial| {
            let lags = vec![("t".into(), Lag { offsets, is_partial, ..Lag::default() })];
            let groups = vec![Group { name: "g".into(), state: String::new(), kind: String::new(), lags }];
            h.add(ms, &Census { groups, ..Census::default() }, |_| true);
            h.trend("g")
        };
        assert_eq!([add(0, 100, false), add(5_000, 150, false)], [None, None]);
        assert_eq!([add(10_000, 200, false), add(12_000, 0, true)], [Some(10.0), Some(10.0)]);
        assert_eq!(add(70_000, 80, false), Some(-2.0));
    }
}
