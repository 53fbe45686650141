//! Counts the values that had no column, from which new columns are inferred.

use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::columns::PathTally;

/// Statistics on one table's values that had no column, since the broker started.
#[derive(Clone, Default)]
struct TableTally {
    tally: Arc<Mutex<PathTally>>,
    /// The most keys in one batch that got no column because of the column limit.
    crowded_keys: usize,
    /// How many columns the table had at that batch.
    columns_then: usize,
}

/// The tallies of all tables.
#[derive(Default)]
pub struct ColumnTallies(Mutex<BTreeMap<TopicId, TableTally>>);

impl ColumnTallies {
    pub(crate) fn of(&self, topic: TopicId) -> Arc<Mutex<PathTally>> {
        self.0.lock().entry(topic).or_default().tally.clone()
    }

    /// How many keys of one batch got no column because of the column limit. `columns` is the table's current count.
    pub fn crowded(&self, topic: TopicId, columns: usize) -> usize {
        let tables = self.0.lock();
        let Some(table) = tables.get(&topic) else { return 0 };

        // Assume that the columns added since then were for those keys.
        let added = columns.saturating_sub(table.columns_then);
        table.crowded_keys.saturating_sub(added)
    }

    /// Notes that `keys` keys of a batch got no column while the table had `columns`. Returns whether they are the first.
    pub(crate) fn note_crowded(&self, topic: TopicId, keys: usize, columns: usize) -> bool {
        let mut tables = self.0.lock();
        let table = tables.entry(topic).or_default();
        let is_first = table.crowded_keys == 0;

        if keys >= table.crowded_keys {
            table.crowded_keys = keys;
            table.columns_then = columns;
        }
        is_first
    }

    /// Forgets tables that no longer exist.
    pub fn retain(&self, is_there: impl Fn(&TopicId) -> bool) {
        self.0.lock().retain(|topic, _| is_there(topic));
    }
}
