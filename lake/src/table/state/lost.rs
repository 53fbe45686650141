//! The tables that are suspected of lacking files, or known to.

use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};

/// Files that are missing or damaged.
pub(crate) struct TableDamage {
    pub why: String,
    /// They have only records that no consumer may read any more, so keeping a log cannot help.
    pub is_given_up: bool,
}

/// The tables that are suspected, each with what it lacks once that is known.
#[derive(Default)]
pub struct DamagedTables(Mutex<BTreeMap<TopicId, Option<TableDamage>>>);

impl DamagedTables {
    /// Marks a table for the next check, because a part of it could not be read.
    pub fn suspect(&self, topic: TopicId) {
        self.0.lock().entry(topic).or_default();
    }

    /// The topics whose tables are to be checked, including those that are known to lack files.
    pub(crate) fn suspects(&self) -> Vec<TopicId> {
        self.0.lock().keys().copied().collect()
    }

    /// Keeps what a check has found. Returns whether the table was not known to lack files before.
    pub(crate) fn confirm(&self, topic: TopicId, harm: TableDamage) -> bool {
        self.0.lock().insert(topic, Some(harm)).flatten().is_none()
    }

    /// Takes a suspicion or a finding back.
    pub(crate) fn forget(&self, topic: TopicId) {
        self.0.lock().remove(&topic);
    }

    /// The topics whose tables are known to lack files.
    pub fn topics(&self) -> BTreeSet<TopicId> {
        self.0.lock().iter().filter(|(_, harm)| harm.is_some()).map(|(topic, _)| *topic).collect()
    }

    /// What a topic's table is known to lack.
    pub fn why(&self, topic: TopicId) -> Option<String> {
        self.0.lock().get(&topic)?.as_ref().map(|harm| harm.why.clone())
    }

    /// Whether a topic's logs may have the only copy of records that its table lacks. Tiered storage must then leave them on
    /// disk.
    pub fn holds_logs(&self, topic: TopicId) -> bool {
        matches!(self.0.lock().get(&topic), Some(Some(TableDamage { is_given_up: false, .. })))
    }
}
