//! Tracks since when each state table is behind, and why, for the status and the metrics.
//!
//! A *state table* has the newest row of each key, and is computed from the topic's table. It is *due* while this
//! broker has to compute a new version of it.

use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;

/// The state tables of this broker that lack changes.
#[derive(Default)]
pub struct StateTableBacklogs(Mutex<BTreeMap<TopicId, Backlog>>);

/// How long one state table has been behind, and why.
pub(super) struct Backlog {
    /// On the monotonic clock: when the topic's table got the first change that the state table lacks, or a little earlier.
    pub since_ms: i64,
    /// Why the last run has failed.
    pub error: Option<String>,
}

impl StateTableBacklogs {
    pub(crate) fn error(&self, topic: TopicId) -> Option<String> {
        self.0.lock().get(&topic)?.error.clone()
    }

    pub(super) fn since_ms(&self, topic: TopicId) -> Option<i64> {
        self.0.lock().get(&topic).map(|backlog| backlog.since_ms)
    }

    /// Forgets the tables that have caught up, and starts the clock for those that have just become due.
    pub(super) fn keep_only(&self, due: &[TopicId], now_ms: i64) {
        let mut backlogs = self.0.lock();
        backlogs.retain(|id, _| due.contains(id));
        for id in due {
            backlogs.entry(*id).or_insert(Backlog { since_ms: now_ms, error: None });
        }
    }

    pub(super) fn change(&self, topic: TopicId, change: impl FnOnce(&mut Backlog)) {
        if let Some(backlog) = self.0.lock().get_mut(&topic) {
            change(backlog);
        }
    }
}
