//! The final commit of a topic that is about to be deleted and whose table is kept. Used below `CLOSING_LEVEL`.
//!
//! Invariants:
//! - The deletion waits for a bounded time, whatever the store does.
//! - Records that did not reach the table are logged, with their count.
//!
//! Called by DeleteTopics, and in a shared lake by the other brokers. The lake write task reads `Hurry`.

use super::{acknowledged, other_sole_writer, unread, wants};
use crate::broker::Broker;
use crate::topics::TopicEntry;
use futures::future::BoxFuture;
use metadata::lake::owners;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::sync::Notify;

/// How often the table's committed offsets are checked.
const LOOK: Duration = Duration::from_millis(20);

/// Asks the other writers of a shared lake to run `own_rows` for a topic. Returns the reasons why rows may be missing.
pub type AskOthers = Box<dyn Fn(TopicId, Duration) -> BoxFuture<'static, Vec<String>> + Send + Sync>;

/// Topics whose rows are committed without waiting for `lake.commit.interval.ms`.
#[derive(Default)]
pub struct Hurry {
    /// One entry for each `Hurried`.
    topics: Mutex<Vec<TopicId>>,
    told: Notify,
    others: OnceLock<AskOthers>,
}

/// A topic is committed at once until this is dropped.
pub struct Hurried<'a>(&'a Hurry, TopicId);

impl Drop for Hurried<'_> {
    fn drop(&mut self) {
        let mut all = self.0.topics.lock();
        all.iter().position(|topic| *topic == self.1).map(|at| all.swap_remove(at));
    }
}

impl Hurry {
    pub fn begin(&self, topic: TopicId) -> Hurried<'_> {
        self.topics.lock().push(topic);
        self.wake();
        Hurried(self, topic)
    }

    /// Sets the function that asks the other writers.
    pub fn ask_others_with(&self, ask: AskOthers) {
        self.others.get_or_init(|| ask);
    }

    pub fn has(&self, topic: TopicId) -> bool {
        self.topics.lock().contains(&topic)
    }

    /// Wakes the lake write task.
    pub fn wake(&self) {
        self.told.notify_one();
    }

    /// Returns when a topic needs an immediate commit, or after `wake`.
    pub async fn wait(&self) {
        self.told.notified().await;
    }
}

/// Records that the table lacks; in a shared lake, those that this broker is to convert.
fn behind(broker: &Broker, topic: &TopicEntry) -> i64 {
    let image = broker.metadata.image();
    let offsets = image.lake.get(&topic.id).map(|t| &t.offsets);
    let of = |p: &std::sync::Arc<crate::replicas::Replica>| {
        let ends = p.ends();
        let committed = offsets.and_then(|o| o.get(&p.id.partition.0).copied());
        let from = committed.unwrap_or(ends.log_start).max(ends.log_start);
        // Do not wait for an open transaction, unless its marker may lie above this follower's high watermark.
        let end = match acknowledged(p) {
            end if end > ends.high_watermark => end,
            end => end.min(ends.last_stable),
        };
        (end - from).max(0)
    };
    let is_mine = |id| image.shared_lake.is_none() || owners::converts(&image, broker.me, id).is_some();
    topic.locals().filter(|p| is_mine(p.id)).map(of).sum()
}

/// Waits until the table has what the topic has, for `patience` at most.
pub async fn last_rows(broker: &Broker, topic: &TopicEntry, patience: Duration) {
    if !wants(topic) {
        return;
    }
    let away = other_sole_writer(broker)
        .map(|writer| format!("broker {}, which writes the lake, cannot be reached", writer.0));
    if let Some(why) = away.clone().or_else(|| unread(&broker.metadata.image(), topic.id)) {
        tracing::warn!("topic {} is deleted, and its table may lack its last records: {why}", topic.name);
    }
    if away.is_some() {
        return;
    }
    let others = async {
        match broker.hurry.others.get() {
            Some(ask) => ask(topic.id, patience).await,
            None => Vec::new(),
        }
    };
    let (records, troubles) = tokio::join!(own_rows(broker, topic, patience), others);
    let name = &topic.name;
    if records > 0 {
        tracing::warn!(
            "topic {name} is deleted, but its last {records} records are not in its table: writing them took longer than {} s",
            patience.as_secs()
        );
    }
    for why in troubles {
        tracing::warn!("topic {name} is deleted, and its table may lack its last records: {why}");
    }
}

/// Commits at once what this broker has for a topic's table. Returns how many records are left after `patience`.
pub async fn own_rows(broker: &Broker, topic: &TopicEntry, patience: Duration) -> i64 {
    if behind(broker, topic) == 0 {
        return 0;
    }
    let _hurry = broker.hurry.begin(topic.id);
    let all = async {
        while behind(broker, topic) > 0 {
            tokio::time::sleep(LOOK).await;
        }
    };
    let in_time = tokio::time::timeout(patience, all).await;
    in_time.map_or_else(|_| behind(broker, topic), |()| 0)
}
