//! When each table of one broker is published in one outer catalog, and what is known of its entry.
//!
//! Invariants:
//! - There is no queue of versions: a pass sends the newest, so one call catches up after an outage.
//! - Of the tables that are due, the one that has waited longest goes first.
//! - A sweep keeps each file that an entry names, may come to name, or named lately. While that is unknown, it is put off.
//!
//! Times are in milliseconds on one monotonic clock. Tables go by the names of their entries.

use super::pass::compare;
use std::collections::BTreeMap;
use tiering::orphans::sweep::Ages;
use wrong::Rule;

/// A sweep goes only by an answer that is younger than this.
const ANSWER_MS: i64 = 600_000;
/// An entry is read this often even if its table does not change, which leaves a minute until its answer is too old.
pub const IDLE_MS: i64 = ANSWER_MS - 60_000;
/// The longest that a sweep is put off.
const PUT_OFF_MS: i64 = 86_400_000;
/// How late a request may still take effect. AWS refuses older signatures.
const LATE_MS: i64 = 900_000;
/// Files are remembered for this long after an entry has stopped naming them.
const FORMER_MS: i64 = 3_600_000;
/// The first and the longest pause after a failure.
const PAUSE_MS: (i64, i64) = (1_000, 300_000);

/// The pause after so many failures in a row. `random` takes up to half of it off, so that brokers do not call in step.
pub fn pause_ms(failures: u32, random: u64) -> i64 {
    let most = (PAUSE_MS.0 << failures.saturating_sub(1).min(16)).min(PAUSE_MS.1);
    (most - (random % (most as u64 / 2)) as i64).max(PAUSE_MS.0)
}

/// Why a pass has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub why: String,
    /// The catalog is away or throttles, so other tables would fail too.
    pub is_general: bool,
}

/// Failures in a row.
#[derive(Clone, Debug)]
struct Failing {
    why: String,
    count: u32,
    since_ms: i64,
    again_ms: i64,
}

impl Failing {
    fn after(before: Option<Failing>, why: &str, now_ms: i64, random: u64) -> Option<Failing> {
        let (count, since_ms) = before.map_or((1, now_ms), |f| (f.count.saturating_add(1), f.since_ms));
        Some(Failing { why: why.into(), count, since_ms, again_ms: now_ms + pause_ms(count, random) })
    }
}

#[derive(Clone, Debug, Default)]
struct Table {
    /// The URI of the current metadata file.
    wanted: String,
    /// When this broker became its owner, and the metadata file that was current then.
    owned_ms: i64,
    first: String,
    /// When the catalog last said what the entry names, and that; `None` if it has no entry of ours.
    answer: Option<(i64, Option<String>)>,
    /// The entry has reached `first`, so no former owner can change it any more.
    was_in_sync: bool,
    /// Further files that the entry may name, with when that was noted: those of requests with an unknown outcome, and the
    /// catalog's own.
    sent: BTreeMap<String, i64>,
    /// Files that the entry has named, with when it was seen not to.
    former: BTreeMap<String, i64>,
    behind_ms: Option<i64>,
    /// Set while the table has commits that are not saved: what was `wanted` when the first one was seen, and when that was.
    unsaved: Option<(String, i64)>,
    /// When the running pass began.
    began_ms: Option<i64>,
    /// When the last pass that changed the entry began.
    written_ms: Option<i64>,
    failing: Option<Failing>,
}

impl Table {
    fn shown(&self) -> Option<&String> {
        self.answer.as_ref()?.1.as_ref()
    }

    fn due_ms(&self, interval_ms: i64) -> Option<i64> {
        let allowed_ms = self.written_ms.map_or(i64::MIN, |ms| ms.saturating_add(interval_ms));
        let idle_ms = self.answer.as_ref().map_or(self.owned_ms, |(ms, _)| ms + IDLE_MS);
        match (&self.failing, self.behind_ms) {
            _ if self.began_ms.is_some() => None,
            (Some(failing), _) => Some(failing.again_ms),
            (None, Some(ms)) => Some(ms.max(allowed_ms).min(idle_ms)),
            (None, None) => Some(idle_ms),
        }
    }

    fn answered(&mut self, now_ms: i64, file: Option<&str>) {
        let before = self.answer.replace((now_ms, file.map(str::to_string))).and_then(|(_, file)| file);
        self.former.extend(before.filter(|before| Some(before.as_str()) != file).map(|file| (file, now_ms)));
        self.former.retain(|_, ms| now_ms - *ms < FORMER_MS);
        self.sent.retain(|_, ms| now_ms - *ms < LATE_MS + FORMER_MS);
        self.behind_ms = self.behind_ms.or((file != Some(&self.wanted)).then_some(now_ms));
    }
}

/// The state of one table's entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// The metadata file that the entry named when it was last seen.
    pub file: Option<String>,
    /// The age of the oldest commit that the entry lacks or is not known to have.
    pub lag_ms: i64,
    /// What keeps it from being published, and for how long it has.
    pub failure: Option<(String, i64)>,
}

#[derive(Clone, Debug)]
pub struct Schedule {
    interval_ms: i64,
    tables: BTreeMap<String, Table>,
    /// General failures, which all tables wait for.
    failing: Option<Failing>,
}

impl Schedule {
    /// `interval_ms`: the least time between two changes of an entry.
    pub fn new(interval_ms: i64) -> Schedule {
        Schedule { interval_ms, tables: BTreeMap::new(), failing: None }
    }

    /// Takes the names of all tables that this broker is to publish, each with its current metadata file.
    pub fn follow(&mut self, now_ms: i64, wanted: BTreeMap<String, String>) {
        self.tables.retain(|name, _| wanted.contains_key(name));
        for (name, file) in wanted {
            let table = self.tables.entry(name).or_insert_with(|| Table {
                owned_ms: now_ms,
                first: file.clone(),
                ..Table::default()
            });
            table.behind_ms = table.behind_ms.or((table.shown() != Some(&file)).then_some(now_ms));
            table.wanted = file;
        }
    }

    /// After `follow`: says which tables have commits that may not be published until they are saved. These count as lag.
    pub fn await_saves(&mut self, now_ms: i64, is_unsaved: impl Fn(&str) -> bool) {
        for (name, t) in &mut self.tables {
            let before = t.unsaved.take().filter(|(file, _)| *file == t.wanted);
            t.unsaved = is_unsaved(name).then(|| before.unwrap_or_else(|| (t.wanted.clone(), now_ms)));
        }
    }

    /// The table whose pass is due first, and when. While the catalog fails, one pass runs at a time.
    pub fn next(&self) -> Option<(&str, i64)> {
        if self.failing.is_some() && self.tables.values().any(|t| t.began_ms.is_some() && t.failing.is_none())
        {
            return None;
        }
        let due =
            self.tables.iter().filter_map(|(name, t)| Some((name.as_str(), t.due_ms(self.interval_ms)?)));
        let (name, due_ms) = due.min_by_key(|(_, ms)| *ms)?;
        Some((name, self.failing.as_ref().map_or(due_ms, |f| f.again_ms.max(due_ms))))
    }

    pub fn begin(&mut self, name: &str, now_ms: i64) {
        self.tables.get_mut(name).into_iter().for_each(|t| t.began_ms = Some(now_ms));
    }

    /// The catalog has said which of this lake's metadata files the entry names, if any.
    pub fn answered(&mut self, name: &str, now_ms: i64, file: Option<&str>) {
        self.tables.get_mut(name).into_iter().for_each(|t| t.answered(now_ms, file));
    }

    /// The entry also needs this metadata file, which its catalog has written. Some write theirs among ours.
    pub fn also_names(&mut self, name: &str, now_ms: i64, file: &str) {
        self.tables.get_mut(name).into_iter().for_each(|t| t.sent.extend([(file.into(), now_ms)]));
    }

    /// A pass has read this file from Raft and may send it. Call it before a sweep can see a newer version.
    pub fn may_send(&mut self, name: &str, now_ms: i64, file: &str) {
        if let Some(table) = self.tables.get_mut(name) {
            table.sent.insert(file.into(), now_ms);
            table.wanted = file.into();
        }
    }

    /// A pass has ended, and the entry names `file`. `is_written`: the pass has changed it, so earlier requests fail now.
    pub fn succeeded(&mut self, name: &str, now_ms: i64, file: &str, is_written: bool) {
        self.failing = None;
        let Some(t) = self.tables.get_mut(name) else { return };
        let began_ms = t.began_ms.take().unwrap_or(now_ms);
        t.answered(now_ms, Some(file));
        t.sent.remove(file);
        if is_written {
            t.former.extend(std::mem::take(&mut t.sent).into_keys().map(|file| (file, now_ms)));
            t.written_ms = Some(began_ms);
        }
        // The pass may have begun in an earlier time as the owner.
        t.was_in_sync |= file == t.wanted || compare(file, &t.first).is_some_and(|order| order.is_ge());
        t.failing = None;
        t.behind_ms = (t.wanted != file).then_some(began_ms);
    }

    pub fn failed(&mut self, name: &str, now_ms: i64, failure: &Failure, random: u64) {
        // Only a table's first failure makes the others wait, because the catalog may fail for that table alone. Passes that ran at
        // the same time count as one.
        let is_first = self.tables.get(name).is_some_and(|t| t.failing.is_none());
        if !failure.is_general {
            self.failing = None;
        } else if is_first && self.failing.as_ref().is_none_or(|f| f.again_ms <= now_ms) {
            self.failing = Failing::after(self.failing.take(), &failure.why, now_ms, random);
        }
        if let Some(t) = self.tables.get_mut(name) {
            (t.began_ms, t.failing) = (None, Failing::after(t.failing.take(), &failure.why, now_ms, random));
        }
    }

    /// Any entry may be gone, because the catalog had lost their database.
    pub fn doubt_all(&mut self, now_ms: i64) {
        self.tables.values_mut().for_each(|t| t.behind_ms = t.behind_ms.or(Some(now_ms)));
    }

    /// A pass has found that the table is no longer this broker's.
    pub fn left(&mut self, name: &str) {
        self.tables.remove(name);
    }

    /// The metadata files that a sweep must keep with their current snapshots. `None` if it must be put off.
    pub fn kept(&self, name: &str, now_ms: i64, ages: &Ages) -> Option<Vec<String>> {
        if wrong::is(Rule::SweepIgnoresEntry) {
            return Some(Vec::new());
        }
        let t = self.tables.get(name)?;
        let (owned_ms, answered_ms) = (now_ms - t.owned_ms, t.answer.as_ref().map(|(ms, _)| now_ms - ms));
        let is_late = answered_ms.is_some_and(|ms| owned_ms - ms >= LATE_MS);
        let is_settled = is_late || (t.was_in_sync && owned_ms >= ages.orphan_ms.min(LATE_MS));
        let is_known =
            answered_ms.is_some_and(|ms| ms < ANSWER_MS) && (is_settled || wrong::is(Rule::NewOwnerSweeps));
        let former = t.former.iter().filter(|(_, ms)| now_ms - **ms < ages.former_ms).map(|(file, _)| file);
        let all = t.shown().into_iter().chain(t.sent.keys()).chain(former).cloned();
        (is_known || answered_ms.unwrap_or(owned_ms) >= PUT_OFF_MS).then(|| all.collect())
    }

    pub fn progress(&self, name: &str, now_ms: i64) -> Option<Progress> {
        let t = self.tables.get(name)?;
        let failing = t
            .failing
            .as_ref()
            .or(self.failing.as_ref().filter(|f| t.behind_ms.is_some_and(|ms| ms < f.again_ms)));
        let since_ms = t.behind_ms.into_iter().chain(t.unsaved.as_ref().map(|(_, ms)| *ms)).min();
        Some(Progress {
            file: t.shown().cloned(),
            lag_ms: since_ms.map_or(0, |ms| now_ms - ms),
            failure: failing.map(|f| (f.why.clone(), now_ms - f.since_ms)),
        })
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.tables.keys().map(String::as_str)
    }
}
