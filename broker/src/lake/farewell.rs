//! A topic that is about to be deleted brings its last rows into its table first, if that stays (`lake.on.topic.delete`).
//!
//! Invariants: the deletion waits for a bounded time, whatever the store does; what did not make it is said, with its
//! number. Called by DeleteTopics; the tier link asks who is in a hurry.

use super::{acknowledged, other_home, unread, wants};
use crate::broker::Broker;
use crate::topics::TopicEntry;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::Notify;

/// How often the record is looked at.
const LOOK: Duration = Duration::from_millis(20);

/// Topics whose rows are committed without waiting for `lake.commit.interval.ms`.
#[derive(Default)]
pub struct Hurry {
    topics: Mutex<BTreeSet<TopicId>>,
    told: Notify,
}

impl Hurry {
    pub fn has(&self, topic: TopicId) -> bool {
        self.topics.lock().contains(&topic)
    }

    /// Returns when somebody is in a hurry.
    pub async fn wait(&self) {
        self.told.notified().await;
    }
}

/// Records that the table lacks.
fn behind(broker: &Broker, topic: &TopicEntry) -> i64 {
    let image = broker.metadata.image();
    let offsets = image.lake.get(&topic.id).map(|t| &t.offsets);
    let of = |p: &std::sync::Arc<crate::replicas::Replica>| {
        let ends = p.ends();
        let committed = offsets.and_then(|o| o.get(&p.id.partition.0).copied());
        let from = committed.unwrap_or(ends.log_start).max(ends.log_start);
        // An open transaction is not waited for, unless its marker may be among what a follower has not heard to count.
        let end = match acknowledged(p) {
            end if end > ends.high_watermark => end,
            end => end.min(ends.last_stable),
        };
        (end - from).max(0)
    };
    topic.locals().map(of).sum()
}

/// Waits until the table has what the topic has, for `patience` at most.
pub async fn last_rows(broker: &Broker, topic: &TopicEntry, patience: Duration) {
    if !wants(topic) {
        return;
    }
    let away =
        other_home(broker).map(|home| format!("broker {}, which writes the lake, cannot be reached", home.0));
    if let Some(why) = away.clone().or_else(|| unread(&broker.metadata.image(), topic.id)) {
        tracing::warn!("topic {} is deleted, and its table may lack its last records: {why}", topic.name);
    }
    if away.is_some() || behind(broker, topic) == 0 {
        return;
    }
    broker.hurry.topics.lock().insert(topic.id);
    broker.hurry.told.notify_one();
    let all = async {
        while behind(broker, topic) > 0 {
            tokio::time::sleep(LOOK).await;
        }
    };
    let in_time = tokio::time::timeout(patience, all).await;
    broker.hurry.topics.lock().remove(&topic.id);
    if in_time.is_err() {
        let (name, records) = (&topic.name, behind(broker, topic));
        tracing::warn!(
            "topic {name} is deleted, but its last {records} records are not in its table: writing them took longer than {} s",
            patience.as_secs()
        );
    }
}
