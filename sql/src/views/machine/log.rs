//! The records of the topic `_lipno_sql`, and the state that they add up to.
//!
//! Each *run* of a stored table writes rows to its topic. The first three kinds of records are the *catalog*.
//!
//! | key | value |
//! |---|---|
//! | `view/KEY` | a `Definition` |
//! | `schema/NAME` | a `SchemaDefinition` |
//! | `topic/TOPIC` | a `LooseTopic` |
//! | `run/TOPIC` | the last `Run`, written in the transaction of its rows |
//! | `attempt/TOPIC` | an `Attempt`: who is running, or why the last run has failed |
//!
//! Invariant: a record of a transaction counts only once it is known to be committed. Reading goes back to the first such record
//! until it is decided, and a key's older record never replaces a newer one.

use super::definition::{Definition, Schedule, SchemaDefinition};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A topic that SQL has made, and that belongs to no table: not yet, or no more. By this record, none is left behind by a crash.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LooseTopic {
    /// `None` until the topic is known to be made.
    pub id: Option<String>,
    /// A random mark of whoever is filling it. `None` once it is to be deleted.
    pub claim: Option<String>,
    pub since_ms: i64,
}

/// How far a table in the mode `append` has read its first table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Position {
    pub topic_id: String,
    pub offsets: BTreeMap<i32, i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Run {
    pub id: String,
    pub owner: String,
    pub at_ms: i64,
    /// The offsets of its rows in the table's topic.
    pub offsets: Range<i64>,
    pub position: Option<Position>,
    /// The names of its columns, which a replaced query may not have any more. Older records have none.
    #[serde(default)]
    pub columns: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Attempt {
    pub id: String,
    /// The process, by a name that it has again after a restart.
    pub owner: String,
    pub began_ms: i64,
    /// Its last sign of life, or its end.
    pub seen_ms: i64,
    pub has_ended: bool,
    /// Its own if it has ended, else that of the attempt before it.
    pub error: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Fate {
    Committed,
    Aborted,
    Undecided,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Record {
    pub offset: i64,
    pub key: String,
    pub value: Option<String>,
    /// `None` outside of a transaction.
    pub transaction: Option<Fate>,
}

/// Records from an offset on, as the broker gives them.
#[derive(Debug, Default, Deserialize)]
pub struct Page {
    /// Empty if there is no such topic.
    pub topic_id: String,
    pub records: Vec<Record>,
    pub next: i64,
    pub end: i64,
}

#[derive(Clone, Debug, Default)]
pub struct ViewsState {
    pub definitions: BTreeMap<String, Definition>,
    pub schemas: BTreeMap<String, SchemaDefinition>,
    pub loose: BTreeMap<String, LooseTopic>,
    /// The offset of the catalog's last change, and of its last one in a transaction.
    pub changed_at: i64,
    committed_at: i64,
    runs: BTreeMap<String, Run>,
    pub(super) attempts: BTreeMap<String, Attempt>,
    /// The offset of each key's newest record that counts.
    newest: BTreeMap<String, i64>,
    /// By offset, the keys of records whose transactions may still be open.
    undecided: BTreeMap<i64, String>,
    /// Keys whose values are of a later version, or not ours.
    unreadable: BTreeSet<String>,
    pub topic_id: String,
    /// All before it was read.
    pub next: i64,
}

/// Replaces or removes an entry. False if the value cannot be read, which also leaves no entry.
fn put<T: serde::de::DeserializeOwned>(
    entries: &mut BTreeMap<String, T>,
    name: &str,
    value: Option<&str>,
) -> bool {
    entries.remove(name);
    let Some(value) = value else { return true };
    serde_json::from_str(value).map(|read| entries.insert(name.into(), read)).is_ok()
}

fn is_of_catalog(key: &str) -> bool {
    matches!(key.split_once('/'), Some(("view" | "schema" | "topic", _)))
}

impl ViewsState {
    pub fn is_decided(&self, offset: i64) -> bool {
        !self.undecided.contains_key(&offset)
    }

    /// The topic whose writer has the first open transaction. That one keeps all later ones undecided.
    pub fn first_open_writer(&self) -> Option<&str> {
        self.undecided.values().next().map(|key| key.strip_prefix("run/").unwrap_or(crate::views::TOPIC))
    }

    /// Whether a change of the catalog may be committed or not.
    pub fn is_changing(&self) -> bool {
        self.undecided.values().any(|key| is_of_catalog(key))
    }

    /// Whether it has only a part of a change, which was committed between two pages.
    pub fn is_torn(&self) -> bool {
        self.undecided.range(..self.committed_at).any(|(_, key)| is_of_catalog(key))
    }

    /// The topic that has a stored table's rows.
    pub fn topic_of<'a>(&'a self, key: &'a str) -> &'a str {
        self.schedule(key).and_then(|schedule| schedule.away.as_ref()).map_or(key, |away| &away.topic)
    }

    /// The table whose rows are in this topic.
    pub fn holder(&self, topic: &str) -> Option<&str> {
        let has_topic = |key: &&String| {
            self.schedule(key).is_some_and(|schedule| !schedule.id.is_empty()) && self.topic_of(key) == topic
        };
        self.definitions.keys().find(has_topic).map(String::as_str)
    }

    /// The topics that SQL has made.
    pub fn own_topics(&self) -> BTreeSet<&str> {
        let stored = self.definitions.keys().filter(|key| self.schedule(key).is_some());
        stored.map(|key| self.topic_of(key)).chain(self.loose.keys().map(String::as_str)).collect()
    }

    /// Where the next reading begins.
    pub fn cursor(&self) -> i64 {
        self.undecided.keys().next().copied().unwrap_or(self.next)
    }

    /// Takes the page that begins at `from`. Returns where to go on, or `None` at the topic's end.
    pub fn apply(&mut self, from: i64, page: Page) -> Option<i64> {
        // The topic was deleted or made again, so nothing that was read counts.
        if page.topic_id != self.topic_id {
            *self = ViewsState { topic_id: page.topic_id.clone(), ..ViewsState::default() };
            if from > 0 {
                return Some(0);
            }
        }

        self.undecided.retain(|offset, _| !(from..page.next).contains(offset));
        for Record { offset, key, value, transaction } in page.records {
            match transaction {
                Some(Fate::Undecided) => drop(self.undecided.insert(offset, key)),
                Some(Fate::Aborted) => {}
                _ if self.newest.get(&key).is_some_and(|newest| *newest >= offset) => {}
                _ => {
                    if is_of_catalog(&key) {
                        self.changed_at = self.changed_at.max(offset);
                        self.committed_at = self.committed_at.max(transaction.map_or(0, |_| offset));
                    }
                    self.apply_record(offset, key, value.as_deref())
                }
            }
        }

        self.next = self.next.max(page.next);
        (page.next < page.end).then_some(page.next)
    }

    fn apply_record(&mut self, offset: i64, key: String, value: Option<&str>) {
        let is_read = match key.split_once('/') {
            Some(("view", name)) => put(&mut self.definitions, name, value),
            Some(("schema", name)) => put(&mut self.schemas, name, value),
            Some(("topic", name)) => put(&mut self.loose, name, value),
            Some(("run", name)) => put(&mut self.runs, name, value),
            Some(("attempt", name)) => put(&mut self.attempts, name, value),
            _ => return,
        };

        if is_read {
            self.unreadable.remove(&key);
        } else {
            self.unreadable.insert(key.clone());
        }
        self.newest.insert(key, offset);
    }

    pub fn schedule(&self, name: &str) -> Option<&Schedule> {
        self.definitions.get(name)?.schedule.as_ref()
    }

    /// The last run, unless it is that of a dropped table with the same name.
    pub fn run(&self, name: &str) -> Option<&Run> {
        self.runs
            .get(self.topic_of(name))
            .filter(|run| self.schedule(name).is_some_and(|schedule| schedule.id == run.id))
    }

    /// Whether `run` may lack the last one, so that a new run could repeat its rows.
    pub fn is_run_unknown(&self, name: &str) -> bool {
        let key = format!("run/{}", self.topic_of(name));
        self.unreadable.contains(&key) || self.undecided.values().any(|undecided| *undecided == key)
    }

    /// The attempt after the last run.
    pub fn attempt(&self, name: &str) -> Option<&Attempt> {
        let last = self
            .attempts
            .get(self.topic_of(name))
            .filter(|attempt| self.schedule(name).is_some_and(|schedule| schedule.id == attempt.id));
        last.filter(|attempt| self.run(name).is_none_or(|run| run.at_ms < attempt.began_ms))
    }

    pub fn error(&self, name: &str) -> Option<&str> {
        self.attempt(name)?.error.as_deref()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub fn record(offset: i64, key: &str, value: &impl Serialize, transaction: Option<Fate>) -> Record {
        Record { offset, key: key.into(), value: Some(serde_json::to_string(value).unwrap()), transaction }
    }

    pub fn page(records: Vec<Record>) -> Page {
        let next = records.last().map_or(0, |last| last.offset + 1);
        Page { topic_id: "t".into(), records, next, end: next }
    }

    pub fn scheduled(id: &str, every_ms: Option<i64>) -> Definition {
        let schedule = Some(Schedule { id: id.into(), every_ms, ..Schedule::default() });
        Definition { schedule, serial: id.into(), ..Definition::default() }
    }

    pub fn run(at_ms: i64) -> Run {
        Run { id: "1".into(), owner: "a".into(), at_ms, ..Run::default() }
    }

    #[test]
    fn a_run_counts_only_once_it_is_committed_and_is_read_again_until_then() {
        let mut state = ViewsState::default();
        let first = vec![
            record(0, "view/v", &scheduled("1", None), None),
            record(1, "run/v", &run(10), Some(Fate::Committed)),
        ];
        let later = |fate| {
            vec![record(3, "run/v", &run(20), Some(fate)), record(4, "view/w", &scheduled("2", None), None)]
        };
        assert_eq!(state.apply(0, page(first.into_iter().chain(later(Fate::Undecided)).collect())), None);
        assert_eq!((state.run("v").unwrap().at_ms, state.cursor(), state.is_run_unknown("v")), (10, 3, true));
        assert!(state.definitions.contains_key("w"));
        for (fate, at_ms) in [(Fate::Aborted, 10), (Fate::Committed, 20)] {
            let mut state = state.clone();
            state.apply(3, page(later(fate)));
            assert_eq!(
                (state.run("v").unwrap().at_ms, state.cursor(), state.is_run_unknown("v")),
                (at_ms, 5, false)
            );
        }
    }

    #[test]
    fn a_record_that_is_read_again_does_not_undo_a_later_one() {
        let mut state = ViewsState::default();
        let made = record(1, "view/v", &scheduled("1", None), None);
        let dropped = Record { value: None, ..record(2, "view/v", &0, None) };
        state.apply(0, page(vec![record(0, "run/w", &run(1), Some(Fate::Undecided)), made.clone(), dropped]));
        assert_eq!(state.apply(0, Page { end: 3, ..page(vec![made]) }), Some(2));
        assert!(state.definitions.is_empty());
    }

    #[test]
    fn nothing_is_kept_of_a_dropped_table_or_of_a_deleted_topic() {
        let mut state = ViewsState::default();
        state.apply(
            0,
            page(vec![record(0, "run/v", &run(1), None), record(1, "view/v", &scheduled("2", None), None)]),
        );
        assert_eq!(state.run("v"), None);
        assert_eq!(state.apply(2, Page { topic_id: "other".into(), ..page(vec![]) }), Some(0));
        assert!(state.definitions.is_empty());
    }

    #[test]
    fn a_change_that_commits_between_two_pages_is_torn_until_it_is_read_again() {
        let renamed = |offset, key, fate| page(vec![record(offset, key, &scheduled("1", None), Some(fate))]);
        let mut state = ViewsState::default();

        state.apply(0, renamed(0, "view/a", Fate::Undecided));
        assert!(!state.is_torn());
        state.apply(1, renamed(1, "view/b", Fate::Committed));
        assert!(state.is_torn());
        state.apply(state.cursor(), renamed(0, "view/a", Fate::Committed));
        assert!(!state.is_torn() && state.definitions.len() == 2);
    }

    #[test]
    fn a_run_that_cannot_be_read_is_not_taken_for_none() {
        let mut state = ViewsState::default();
        state.apply(0, page(vec![record(0, "run/v", &"of a later version", None)]));
        assert!(state.is_run_unknown("v"));
    }
}
