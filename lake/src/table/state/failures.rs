//! The last failure of each table and of the store as a whole, for `lipno lake status`.
//!
//! Invariants:
//! - A table's failure is reported until work on the table succeeds, which shows in its version.
//! - The entries for tables that no longer exist are bounded.
//!
//! Held by `Lake`.

use metadata::Image;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use tiering::{LakeError, Reason};

struct TableFailure {
    why: Reason,
    /// It was a `LakeError::Suspended`.
    is_suspended: bool,
    /// The table's version at the time of the failure.
    version: u64,
}

#[derive(Default)]
pub struct LakeFailures {
    tables: Mutex<BTreeMap<TopicId, TableFailure>>,
    store: Mutex<Option<String>>,
}

/// The table's version in the cluster's metadata, which each commit raises; 0 if the topic has no table.
fn version(image: &Image, topic: TopicId) -> u64 {
    image.lake.get(&topic).map_or(0, |table| table.version)
}

impl LakeFailures {
    /// Keeps a table's failure for the status, in place of its earlier one.
    pub fn keep(&self, image: &Image, topic: TopicId, why: impl Into<Reason>) {
        self.insert(image, topic, why.into(), false);
    }

    /// Like `keep`, for a bad record that makes its partition wait (`lake.bad.records=suspend`).
    pub fn keep_suspended(&self, image: &Image, topic: TopicId, why: impl Into<Reason>) {
        self.insert(image, topic, why.into(), true);
    }

    fn insert(&self, image: &Image, topic: TopicId, why: Reason, is_suspended: bool) {
        let mut tables = self.tables.lock();
        tables.insert(topic, TableFailure { why, is_suspended, version: version(image, topic) });
        if tables.len() > image.topics.len() + image.lake.len() {
            tables.retain(|id, _| image.topics.contains_key(id) || image.lake.contains_key(id));
        }
    }

    /// Clears a table's failure because work on it succeeded, with or without a new version.
    pub fn forget(&self, topic: TopicId) {
        self.tables.lock().remove(&topic);
    }

    /// The last failure of a topic's table, if nothing was committed to it since.
    pub fn of(&self, image: &Image, topic: TopicId) -> Option<String> {
        self.reason_of(image, topic).map(|why| why.to_string())
    }

    /// Like `of`, but with the error that caused the failure beside its message.
    pub fn reason_of(&self, image: &Image, topic: TopicId) -> Option<Reason> {
        let tables = self.tables.lock();
        tables
            .get(&topic)
            .filter(|failure| failure.version == version(image, topic))
            .map(|failure| failure.why.clone())
    }

    /// The last failure of a topic's table, whatever was committed to it since.
    pub fn last(&self, topic: TopicId) -> Option<String> {
        self.tables.lock().get(&topic).map(|failure| failure.why.to_string())
    }

    /// Whether a table's last failure was a record that suspends its partition.
    pub fn is_suspended(&self, topic: TopicId) -> bool {
        self.tables.lock().get(&topic).is_some_and(|failure| failure.is_suspended)
    }

    /// Notes the result of a store request that all tables depend on, and returns it.
    pub fn asked_store<T>(&self, answer: Result<T, LakeError>) -> Result<T, LakeError> {
        *self.store.lock() = answer.as_ref().err().map(LakeError::to_string);
        answer
    }

    /// Why the last request failed that `asked_store` has noted, if it did.
    pub fn of_store(&self) -> Option<String> {
        self.store.lock().clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::LakeTable;
    use protocol::ids::Uuid;
    use std::sync::Arc;

    fn image(tables: &[(TopicId, u64)]) -> Image {
        let mut image = Image::default();
        for (id, version) in tables {
            image.lake.insert(*id, Arc::new(LakeTable { version: *version, ..LakeTable::default() }));
        }
        image
    }

    #[test]
    fn a_failure_is_told_until_a_commit() {
        let failures = LakeFailures::default();
        let [a, b] = [1, 2].map(|n| TopicId(Uuid([n; 16])));
        failures.keep(&image(&[(a, 3)]), a, "no bucket");
        assert_eq!(failures.of(&image(&[(a, 3)]), a).as_deref(), Some("no bucket"));
        assert_eq!(failures.of(&image(&[(a, 4)]), a), None);
        assert_eq!(failures.of(&image(&[(b, 3)]), b), None);
        // Table `a` is gone, so its entry is dropped once there are more entries than tables.
        failures.keep(&image(&[(b, 0)]), b, "no key");
        assert_eq!(failures.tables.lock().keys().copied().collect::<Vec<_>>(), [b]);
        failures.forget(b);
        assert_eq!(failures.of(&image(&[(b, 0)]), b), None);
    }

    #[test]
    fn a_store_that_answers_again_has_no_failure() {
        let failures = LakeFailures::default();
        assert!(failures.asked_store(Err::<(), _>(LakeError::Retry("away".into()))).is_err());
        assert_eq!(failures.of_store().as_deref(), Some("away"));
        assert_eq!(failures.asked_store(Ok(1)), Ok(1));
        assert_eq!(failures.of_store(), None);
    }
}
