//! Counts the values that had no column, from which new columns are inferred.

use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::columns::Tally;

/// Statistics on one table's values that had no column, since the broker started.
#[derive(Clone, Default)]
struct Seen {
    tally: Arc<Mutex<Tally>>,
    /// The most keys in one batch that got no column because of the column limit, and the number of columns at that time.
    crowded: (usize, usize),
}

/// The `Seen` of every table.
#[derive(Default)]
pub struct Tallies(Mutex<BTreeMap<TopicId, Seen>>);

impl Tallies {
    pub(crate) fn of(&self, topic: TopicId) -> Arc<Mutex<Tally>> {
        self.0.lock().entry(topic).or_default().tally.clone()
    }

    /// How many keys of one batch got no column because of the column limit. `columns` is the table's current count.
    pub fn crowded(&self, topic: TopicId, columns: usize) -> usize {
        let (keys, then) = self.0.lock().get(&topic).map_or((0, 0), |seen| seen.crowded);
        // Assume that the columns added since then were for those keys.
        keys.saturating_sub(columns.saturating_sub(then))
    }

    /// Notes that `keys` keys of a batch got no column while the table had `columns`. Returns whether they are the first.
    pub(crate) fn note_crowded(&self, topic: TopicId, keys: usize, columns: usize) -> bool {
        let mut all = self.0.lock();
        let seen = all.entry(topic).or_default();
        let is_news = seen.crowded.0 == 0;

        if keys >= seen.crowded.0 {
            seen.crowded = (keys, columns);
        }
        is_news
    }

    /// Forgets tables that no longer exist.
    pub fn retain(&self, is_there: impl Fn(&TopicId) -> bool) {
        self.0.lock().retain(|topic, _| is_there(topic));
    }
}
