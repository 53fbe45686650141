//! How far tables lag behind their topics, and why.
//!
//! In a shared lake, the broker that converts a partition measures its lag.
//!
//! Invariants:
//! - All brokers measure against the committed offsets of the broker that asks.
//! - A broker that does not answer is named, because its lag is missing from the sum.
//!
//! Called by `status` and `verify`.

use super::obstacles;
use crate::jobs::cold::status::Share;
use crate::jobs::publish::status::Published;
use crate::jobs::{arrange, cold, publish};
use crate::service::questions::Question;
use crate::service::state::LakeService;
use crate::service::status;
use crate::table::lake::Lake;
use crate::table::loss::with_advice;
use crate::table::{columns, progress, role};
use futures::future::join_all;
use lipno_broker::broker::Broker;
use lipno_broker::lake::wants;
use lipno_broker::peer::ask::{self, SOON};
use lipno_broker::replicas::Replica;
use metadata::Image;
use metadata::lake::owners::{converter, owner};
use protocol::ids::{BrokerId, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::LakeError::{self, Retry};

/// Partitions of a topic, each with the next offset of its table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Asked {
    topic: TopicId,
    partitions: Vec<(i32, Option<i64>)>,
}

/// The records that some partitions have and their table lacks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Lag {
    pub offsets: i64,
    /// Age of the oldest record.
    pub ms: i64,
    pub bytes: u64,
    /// Partitions whose log has lost records, which the next commit will record as a gap.
    pub new_gaps: usize,
    pub keys_without_column: usize,
    /// What keeps records out of the table, unless they are simply not due yet.
    pub why: Option<String>,
    /// From the table's owner. Older releases do not send it.
    #[serde(default)]
    pub published: Vec<Published>,
    #[serde(default)]
    pub latest_error: Option<String>,
    #[serde(default)]
    pub cold: Share,
    #[serde(default)]
    pub cold_error: Option<String>,
    #[serde(default)]
    pub arranged: Option<arrange::status::Status>,
}

impl Lag {
    fn add(&mut self, other: Lag) {
        self.offsets += other.offsets;
        self.ms = self.ms.max(other.ms);
        self.bytes += other.bytes;
        self.new_gaps += other.new_gaps;
        self.keys_without_column = self.keys_without_column.max(other.keys_without_column);
        self.why = self.why.take().or(other.why);
        self.latest_error = self.latest_error.take().or(other.latest_error);
        self.arranged = self.arranged.take().or(other.arranged);
        self.published.extend(other.published);
        (self.cold, self.cold_error) =
            (self.cold.and(other.cold), self.cold_error.take().or(other.cold_error));
    }

    fn of(p: &Replica, committed: Option<i64>, now_ms: i64) -> Lag {
        let (from, end) = progress::lacking(p, committed);
        let new_gaps = usize::from(committed.unwrap_or(0) < p.ends().log_start);
        if from >= end {
            return Lag { new_gaps, ..Lag::default() };
        }
        let ms = match p.reader().batch_at(from, end) {
            Ok(Some(b)) => now_ms.saturating_sub(b.append_ms).max(0),
            // The log may have changed meanwhile; the next request gets the age.
            Ok(None) | Err(_) => 0,
        };
        let bytes = p.reader().available(from, end, u64::MAX).unwrap_or(0);
        Lag { offsets: end - from, ms, bytes, new_gaps, ..Lag::default() }
    }
}

fn of_topic(broker: &Broker, lake: &Lake, image: &Image, asked: &Asked) -> Lag {
    let (id, now_ms, mut lag) = (asked.topic, broker.clock.now().wall_ms, Lag::default());
    let Some(entry) = broker.topics.by_id(id) else { return Lag { why: lake.failures.of(image, id), ..lag } };
    let table = image.lake.get(&id);
    let replicas =
        || asked.partitions.iter().filter_map(|(p, committed)| Some((entry.local(*p)?, *committed)));
    replicas()
        .for_each(|(p, committed)| lag.add(Lag { cold: Share::of(p), ..Lag::of(p, committed, now_ms) }));
    lag.keys_without_column =
        status::crowded(lake, &entry, &table.map(|t| columns::of_table(t)).unwrap_or_default());
    if !wants(&entry) {
        return lag;
    }
    let failed = match (lake.failures.of(image, id), lake.lost.why(id)) {
        (Some(why), Some(_)) => Some(with_advice(image, id, &why)),
        (failure, loss) => failure.or(loss),
    };
    let unread = || role::unread(image, id);
    if lag.offsets == 0 {
        return Lag { why: failed.or_else(unread), ..lag };
    }
    // In a shared lake, keep a failure despite newer versions, because other brokers' commits do not show that it is over.
    let failed = failed.or_else(|| image.shared_lake.as_ref().and(lake.failures.last(id)));
    let suspended = || replicas().find_map(|(p, _)| obstacles::suspended(&entry, table?, p));
    let open = || replicas().find_map(|(p, _)| obstacles::transaction(p));
    Lag { why: failed.or_else(|| lake.trouble()).or_else(unread).or_else(suspended).or_else(open), ..lag }
}

/// The lags of replicas on this broker, in the order of the question.
pub async fn here(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    asked: Vec<Asked>,
) -> Result<Vec<Lag>, LakeError> {
    let (broker, service, image) = (broker.clone(), service.clone(), broker.metadata.image());
    // Use a blocking thread, because the logs may have to be read from disk.
    let look = move || {
        let published = |a: &Asked| publish::status::of_topic(&broker, &service.outers, &image, a.topic);
        asked
            .iter()
            .map(|a| Lag {
                published: published(a),
                arranged: service.arranged.lock().get(&a.topic).cloned(),
                latest_error: service.latest.behind.error(a.topic),
                cold_error: cold::status::error(&broker, &service.cold, a.topic),
                ..of_topic(&broker, &service.shared, &image, a)
            })
            .collect()
    };
    tokio::task::spawn_blocking(look).await.map_err(|e| Retry(e.to_string()))
}

/// Which broker to ask about which partitions. A table's owner is always asked, because its maintenance may have failed.
fn divide(image: &Image, me: BrokerId, topics: &[TopicId]) -> BTreeMap<BrokerId, Vec<Asked>> {
    let elsewhere = |id: Option<BrokerId>| id.filter(|_| image.shared_lake.is_some()).unwrap_or(me);
    let mut all = BTreeMap::<BrokerId, Vec<Asked>>::new();
    for topic in topics.iter().copied() {
        let mut parts = BTreeMap::from([(elsewhere(owner(image, topic)), Vec::new())]);
        for (p, index) in image.topics.get(&topic).into_iter().flat_map(|t| &t.partitions).zip(0..) {
            let committed = image.lake.get(&topic).and_then(|t| t.offsets.get(&index).copied());
            parts.entry(elsewhere(converter(image, p).or(p.led_by()))).or_default().push((index, committed));
        }
        parts
            .into_iter()
            .for_each(|(id, partitions)| all.entry(id).or_default().push(Asked { topic, partitions }));
    }
    all
}

/// The lags of these topics over all of their partitions, against the offsets of `image`.
pub async fn all(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    image: &Image,
    topics: &[TopicId],
) -> BTreeMap<TopicId, Lag> {
    let one = |(id, asked): (BrokerId, Vec<Asked>)| async move {
        let topics: Vec<TopicId> = asked.iter().map(|a| a.topic).collect();
        let found = match id == broker.me {
            true => here(broker, service, asked).await,
            false => ask::one(broker, id, &Question::Lags(asked), SOON).await.map_err(LakeError::from),
        };
        let lags = found.unwrap_or_else(|why| {
            let why = Some(format!("the lag of the partitions on broker {} is not known: {why}", id.0));
            vec![Lag { why, ..Lag::default() }; topics.len()]
        });
        topics.into_iter().zip(lags)
    };
    let mut sums = BTreeMap::<TopicId, Lag>::new();
    for (topic, lag) in
        join_all(divide(image, broker.me, topics).into_iter().map(one)).await.into_iter().flatten()
    {
        sums.entry(topic).or_default().add(lag);
    }
    sums
}
