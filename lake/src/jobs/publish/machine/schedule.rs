//! When each table of one broker is published in one outer catalog, and what is known of its entry.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*. A *pass* is
//! one attempt to bring an entry up to date, made by the table's *owner*, the broker that maintains it. A *sweep* removes a
//! table's orphan files. If the cluster *saves* its metadata in the lake, only saved commits are published, because a restore
//! takes later ones back. `wrong::is` is false unless a test plants that bug, to check that it is found.
//!
//! Invariants:
//! - There is no queue of versions: a pass sends the newest, so one call catches up after an outage.
//! - Of the tables that are due, the one that has waited longest goes first.
//! - A sweep keeps each file that an entry names, may come to name, or named lately. While that is unknown, it is put off.
//!
//! Times are in milliseconds on one monotonic clock. Tables go by the names of their entries.

use super::pass::compare_versions;
use std::collections::BTreeMap;
use tiering::orphans::sweep::SweepAges;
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
/// The first pause after a failure.
const PAUSE_MS_MIN: i64 = 1_000;
const PAUSE_MS_MAX: i64 = 300_000;

/// The pause after so many failures in a row. `random` takes up to half of it off, so that brokers do not call in step.
pub fn pause_ms(failures: u32, random: u64) -> i64 {
    let doublings = failures.saturating_sub(1).min(16);
    let full_ms = (PAUSE_MS_MIN << doublings).min(PAUSE_MS_MAX);
    let jitter_ms = (random % (full_ms as u64 / 2)) as i64;
    (full_ms - jitter_ms).max(PAUSE_MS_MIN)
}

/// What a pass that has succeeded did to the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryChange {
    /// The pass has changed the entry, so earlier requests fail now.
    Written,
    Unchanged,
}

/// Why a pass has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PassFailure {
    pub why: String,
    /// The catalog is away or throttles, so other tables would fail too.
    pub is_general: bool,
}

/// Failures in a row.
#[derive(Clone, Debug)]
struct FailureStreak {
    why: String,
    count: u32,
    since_ms: i64,
    retry_at_ms: i64,
}

impl FailureStreak {
    /// Adds a failure to the streak `before`, or begins one.
    fn after(before: Option<FailureStreak>, why: &str, now_ms: i64, random: u64) -> FailureStreak {
        let count = before.as_ref().map_or(1, |streak| streak.count.saturating_add(1));
        let since_ms = before.map_or(now_ms, |streak| streak.since_ms);
        FailureStreak { why: why.into(), count, since_ms, retry_at_ms: now_ms + pause_ms(count, random) }
    }
}

/// What the catalog has said about an entry.
#[derive(Clone, Debug)]
struct EntrySighting {
    at_ms: i64,
    /// The metadata file that the entry named; `None` if the catalog had no entry of ours.
    file: Option<String>,
}

/// Commits that may not be published until they are saved.
#[derive(Clone, Debug)]
struct UnsavedCommits {
    /// The metadata file that was to be published when the first of them was seen.
    after_file: String,
    since_ms: i64,
}

#[derive(Clone, Debug, Default)]
struct ScheduledTable {
    /// The URI of the current metadata file.
    wanted: String,
    /// When this broker became the table's owner.
    owned_since_ms: i64,
    /// The metadata file that was current when this broker became the owner.
    first_file: String,
    /// The catalog's last answer.
    answer: Option<EntrySighting>,
    /// The entry has reached `first_file`, so no former owner can change it any more.
    was_in_sync: bool,
    /// Further files that the entry may name, with when that was noted: those of requests with an unknown outcome, and the
    /// catalog's own.
    sent: BTreeMap<String, i64>,
    /// Files that the entry has named, with when it was seen not to.
    former: BTreeMap<String, i64>,
    /// Since when the entry is not known to name `wanted`.
    behind_since_ms: Option<i64>,
    unsaved: Option<UnsavedCommits>,
    /// When the running pass began.
    began_ms: Option<i64>,
    /// When the last pass that changed the entry began.
    written_ms: Option<i64>,
    failing: Option<FailureStreak>,
}

impl ScheduledTable {
    /// The metadata file that the entry named when it was last seen.
    fn shown(&self) -> Option<&String> {
        self.answer.as_ref()?.file.as_ref()
    }

    /// When the table's next pass is due. `None` while one runs.
    fn due_ms(&self, interval_ms: i64) -> Option<i64> {
        if self.began_ms.is_some() {
            return None;
        }
        if let Some(failing) = &self.failing {
            return Some(failing.retry_at_ms);
        }

        let allowed_ms = self.written_ms.map_or(i64::MIN, |ms| ms.saturating_add(interval_ms));
        let idle_ms = self.answer.as_ref().map_or(self.owned_since_ms, |answer| answer.at_ms + IDLE_MS);
        match self.behind_since_ms {
            Some(since_ms) => Some(since_ms.max(allowed_ms).min(idle_ms)),
            None => Some(idle_ms),
        }
    }

    /// Notes which file the entry names, and forgets the files that no sweep needs to keep any more.
    fn answered(&mut self, now_ms: i64, file: Option<&str>) {
        let before = self.answer.replace(EntrySighting { at_ms: now_ms, file: file.map(str::to_string) });
        if let Some(former) = before.and_then(|answer| answer.file)
            && Some(former.as_str()) != file
        {
            self.former.insert(former, now_ms);
        }

        self.former.retain(|_, replaced_ms| now_ms - *replaced_ms < FORMER_MS);
        self.sent.retain(|_, sent_ms| now_ms - *sent_ms < LATE_MS + FORMER_MS);

        if file != Some(&self.wanted) {
            self.behind_since_ms.get_or_insert(now_ms);
        }
    }
}

/// What keeps a table from being published, and for how long it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryFailure {
    pub why: String,
    pub age_ms: i64,
}

/// The state of one table's entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EntryProgress {
    /// The metadata file that the entry named when it was last seen.
    pub file: Option<String>,
    /// The age of the oldest commit that the entry lacks or is not known to have.
    pub lag_ms: i64,
    pub failure: Option<EntryFailure>,
}

#[derive(Clone, Debug)]
pub struct PublishSchedule {
    interval_ms: i64,
    tables: BTreeMap<String, ScheduledTable>,
    /// General failures, which all tables wait for.
    failing: Option<FailureStreak>,
}

impl PublishSchedule {
    /// `interval_ms`: the least time between two changes of an entry.
    pub fn new(interval_ms: i64) -> PublishSchedule {
        PublishSchedule { interval_ms, tables: BTreeMap::new(), failing: None }
    }

    /// Takes the names of all tables that this broker is to publish, each with its current metadata file.
    pub fn follow(&mut self, now_ms: i64, wanted: BTreeMap<String, String>) {
        self.tables.retain(|name, _| wanted.contains_key(name));
        for (name, file) in wanted {
            let table = self.tables.entry(name).or_insert_with(|| ScheduledTable {
                owned_since_ms: now_ms,
                first_file: file.clone(),
                ..ScheduledTable::default()
            });
            if table.shown() != Some(&file) {
                table.behind_since_ms.get_or_insert(now_ms);
            }
            table.wanted = file;
        }
    }

    /// After `follow`: says which tables have commits that may not be published until they are saved. These count as lag.
    pub fn await_saves(&mut self, now_ms: i64, is_unsaved: impl Fn(&str) -> bool) {
        for (name, table) in &mut self.tables {
            if !is_unsaved(name) {
                table.unsaved = None;
            } else if table.unsaved.as_ref().is_none_or(|unsaved| unsaved.after_file != table.wanted) {
                table.unsaved = Some(UnsavedCommits { after_file: table.wanted.clone(), since_ms: now_ms });
            }
        }
    }

    /// The table whose pass is due first, and when. While the catalog fails, one pass runs at a time.
    pub fn next(&self) -> Option<(&str, i64)> {
        if self.failing.is_some()
            && self.tables.values().any(|table| table.began_ms.is_some() && table.failing.is_none())
        {
            return None;
        }

        let due = self
            .tables
            .iter()
            .filter_map(|(name, table)| Some((name.as_str(), table.due_ms(self.interval_ms)?)));
        let (name, due_ms) = due.min_by_key(|(_, ms)| *ms)?;
        Some((name, self.failing.as_ref().map_or(due_ms, |failing| failing.retry_at_ms.max(due_ms))))
    }

    /// A pass for the table has begun.
    pub fn begin(&mut self, name: &str, now_ms: i64) {
        if let Some(table) = self.tables.get_mut(name) {
            table.began_ms = Some(now_ms);
        }
    }

    /// The catalog has said which of this lake's metadata files the entry names, if any.
    pub fn answered(&mut self, name: &str, now_ms: i64, file: Option<&str>) {
        if let Some(table) = self.tables.get_mut(name) {
            table.answered(now_ms, file);
        }
    }

    /// The entry also needs this metadata file, which its catalog has written. Some write theirs among ours.
    pub fn also_names(&mut self, name: &str, now_ms: i64, file: &str) {
        if let Some(table) = self.tables.get_mut(name) {
            table.sent.insert(file.into(), now_ms);
        }
    }

    /// A pass has read this file from Raft and may send it. Call it before a sweep can see a newer version.
    pub fn may_send(&mut self, name: &str, now_ms: i64, file: &str) {
        if let Some(table) = self.tables.get_mut(name) {
            table.sent.insert(file.into(), now_ms);
            table.wanted = file.into();
        }
    }

    /// A pass has ended, and the entry names `file`.
    pub fn succeeded(&mut self, name: &str, now_ms: i64, file: &str, change: EntryChange) {
        self.failing = None;
        let Some(table) = self.tables.get_mut(name) else { return };
        let began_ms = table.began_ms.take().unwrap_or(now_ms);
        table.answered(now_ms, Some(file));
        table.sent.remove(file);
        if change == EntryChange::Written {
            // Earlier requests fail from now on, but the entry may have named their files for a while.
            table.former.extend(std::mem::take(&mut table.sent).into_keys().map(|file| (file, now_ms)));
            table.written_ms = Some(began_ms);
        }

        // The pass may have begun when this broker was the owner before, so `file` may be older than `first_file`.
        // Files of different tables have no order.
        table.was_in_sync |= file == table.wanted
            || compare_versions(file, &table.first_file).is_some_and(|order| order.is_ge());
        table.failing = None;
        table.behind_since_ms = (table.wanted != file).then_some(began_ms);
    }

    /// A pass has failed, so its table pauses, and after a general failure the others too. `random` varies the pause.
    pub fn failed(&mut self, name: &str, now_ms: i64, failure: &PassFailure, random: u64) {
        // Only a table's first failure makes the others wait, because the catalog may fail for that table alone. Passes that ran
        // at the same time count as one.
        let is_first = self.tables.get(name).is_some_and(|table| table.failing.is_none());
        if !failure.is_general {
            self.failing = None;
        } else if is_first && self.failing.as_ref().is_none_or(|failing| failing.retry_at_ms <= now_ms) {
            self.failing = Some(FailureStreak::after(self.failing.take(), &failure.why, now_ms, random));
        }

        if let Some(table) = self.tables.get_mut(name) {
            table.began_ms = None;
            table.failing = Some(FailureStreak::after(table.failing.take(), &failure.why, now_ms, random));
        }
    }

    /// Any entry may be gone, because the catalog had lost their database.
    pub fn doubt_all(&mut self, now_ms: i64) {
        for table in self.tables.values_mut() {
            table.behind_since_ms.get_or_insert(now_ms);
        }
    }

    /// A pass has found that the table is no longer this broker's.
    pub fn left(&mut self, name: &str) {
        self.tables.remove(name);
    }

    /// The metadata files that a sweep must keep with their current snapshots. `None` if it must be put off.
    /// `ages` says how long a sweep leaves orphan files, and the metadata files of former versions.
    pub fn kept(&self, name: &str, now_ms: i64, ages: &SweepAges) -> Option<Vec<String>> {
        if wrong::is(Rule::SweepIgnoresEntry) {
            return Some(Vec::new());
        }

        let table = self.tables.get(name)?;
        let owned_for_ms = now_ms - table.owned_since_ms;
        let answer_age_ms = table.answer.as_ref().map(|answer| now_ms - answer.at_ms);

        // A former owner's request may still change the entry, until it is too late or the entry has moved past it.
        let is_past_late_requests = answer_age_ms.is_some_and(|age_ms| owned_for_ms - age_ms >= LATE_MS);
        let is_settled =
            is_past_late_requests || (table.was_in_sync && owned_for_ms >= ages.orphan_ms.min(LATE_MS));
        let is_fresh = answer_age_ms.is_some_and(|age_ms| age_ms < ANSWER_MS);
        let is_known = is_fresh && (is_settled || wrong::is(Rule::NewOwnerSweeps));
        if !is_known && answer_age_ms.unwrap_or(owned_for_ms) < PUT_OFF_MS {
            return None;
        }

        let former =
            table.former.iter().filter(|(_, ms)| now_ms - **ms < ages.former_ms).map(|(file, _)| file);
        Some(table.shown().into_iter().chain(table.sent.keys()).chain(former).cloned().collect())
    }

    pub fn progress(&self, name: &str, now_ms: i64) -> Option<EntryProgress> {
        let table = self.tables.get(name)?;
        // A general failure counts for a table only if the table has to wait for it.
        let general = self
            .failing
            .as_ref()
            .filter(|failing| table.behind_since_ms.is_some_and(|ms| ms < failing.retry_at_ms));
        let failing = table.failing.as_ref().or(general);

        let unsaved_since_ms = table.unsaved.as_ref().map(|unsaved| unsaved.since_ms);
        let since_ms = table.behind_since_ms.into_iter().chain(unsaved_since_ms).min();
        Some(EntryProgress {
            file: table.shown().cloned(),
            lag_ms: since_ms.map_or(0, |ms| now_ms - ms),
            failure: failing
                .map(|failing| EntryFailure { why: failing.why.clone(), age_ms: now_ms - failing.since_ms }),
        })
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.tables.keys().map(String::as_str)
    }
}
