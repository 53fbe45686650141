//! How far tables lag behind their topics, and why.
//!
//! In a *shared* lake, which several brokers write, the broker that converts a partition to rows measures its lag. Otherwise this
//! broker measures all. A table's *owner* is the broker that maintains it.
//!
//! Invariants:
//! - All brokers measure against the committed offsets of the broker that asks.
//! - A broker that does not answer is named, because its lag is missing from the sum.
//!
//! Called by `status` and `verify`.

use super::obstacles;
use crate::jobs::cold::status::ColdUsage;
use crate::jobs::publish::status::CatalogEntryStatus;
use crate::jobs::{arrange, cold, publish};
use crate::service::questions::LakeQuestion;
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
use tiering::LakeError;

/// Partitions of a topic, each with the next offset of its table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LagRequest {
    topic: TopicId,
    partitions: Vec<(i32, Option<i64>)>,
}

/// The records that some partitions have and their table lacks.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TableLag {
    pub offsets: i64,
    /// Age of the oldest record.
    pub ms: i64,
    pub bytes: u64,
    /// Partitions whose log has lost records, which the next commit will record as a gap.
    pub new_gaps: usize,
    /// How many fields of records got no column because the table is at its limit of columns.
    pub keys_without_column: usize,
    /// What keeps records out of the table, unless they are simply not due yet.
    pub why: Option<String>,
    /// From the table's owner. Older releases do not send it.
    /// These are the table's entries in Glue or in a REST catalog.
    #[serde(default)]
    pub published: Vec<CatalogEntryStatus>,
    /// Why the table with the newest row of each key is behind.
    #[serde(default)]
    pub latest_error: Option<String>,
    /// Like the next two, for a cold topic: one whose consumers get old records from its table.
    #[serde(default)]
    pub cold: ColdUsage,
    #[serde(default)]
    pub cold_error: Option<String>,
    /// From the table's owner. Older releases do not send it.
    /// Set if `cold_error` is about a failure to check the table's older files against the log.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_proof_failing: bool,
    /// How far the table is rewritten by the user's partitions and sort order.
    #[serde(default)]
    pub arranged: Option<arrange::status::ArrangeStatus>,
}

impl TableLag {
    fn add(&mut self, other: TableLag) {
        self.offsets += other.offsets;
        self.ms = self.ms.max(other.ms);
        self.bytes += other.bytes;
        self.new_gaps += other.new_gaps;
        self.keys_without_column = self.keys_without_column.max(other.keys_without_column);
        self.why = self.why.take().or(other.why);
        self.latest_error = self.latest_error.take().or(other.latest_error);
        self.arranged = self.arranged.take().or(other.arranged);
        self.published.extend(other.published);
        self.cold = self.cold.plus(other.cold);
        self.cold_error = self.cold_error.take().or(other.cold_error);
        self.is_proof_failing |= other.is_proof_failing;
    }

    /// The lag of one partition whose table ends at `committed`. Records that wait for a transaction to end count too.
    fn of(replica: &Replica, committed: Option<i64>, now_ms: i64) -> TableLag {
        let (from, end) = progress::lacking(replica, committed);
        let new_gaps = usize::from(committed.unwrap_or(0) < replica.ends().log_start);
        if from >= end {
            return TableLag { new_gaps, ..TableLag::default() };
        }

        let ms = match replica.reader().batch_at(from, end) {
            Ok(Some(batch)) => now_ms.saturating_sub(batch.append_ms).max(0),
            // The log may have changed meanwhile; the next request gets the age.
            Ok(None) | Err(_) => 0,
        };
        let bytes = replica.reader().available(from, end, u64::MAX).unwrap_or(0);
        TableLag { offsets: end - from, ms, bytes, new_gaps, ..TableLag::default() }
    }
}

/// Sums the lags of the requested replicas on this broker, and finds the first reason for them.
fn of_topic(broker: &Broker, lake: &Lake, image: &Image, request: &LagRequest) -> TableLag {
    let id = request.topic;
    let now_ms = broker.clock.now().wall_ms;
    let mut lag = TableLag::default();
    let Some(entry) = broker.topics.by_id(id) else {
        return TableLag { why: lake.failures.of(image, id), ..lag };
    };
    let table = image.lake.get(&id);

    let replicas = || {
        request.partitions.iter().filter_map(|(index, committed)| Some((entry.local(*index)?, *committed)))
    };
    for (replica, committed) in replicas() {
        lag.add(TableLag { cold: ColdUsage::of(replica), ..TableLag::of(replica, committed, now_ms) });
    }

    let columns = table.map(|table| columns::of_table(table)).unwrap_or_default();
    lag.keys_without_column = status::keys_without_column(lake, &entry, &columns);
    // The topic is not meant to get rows, as with `lake.mode=off`, so its lag needs no reason.
    if !wants(&entry) {
        return lag;
    }

    // `reason_of` gives a failure only until the table gets a newer version.
    // `lost` knows the tables that lack files. The failure of such a table gets the advice to repair it.
    let failed = match (lake.failures.reason_of(image, id), lake.lost.why(id)) {
        (Some(why), Some(_)) => Some(with_advice(image, id, why)),
        (failure, loss) => failure.map(|why| why.to_string()).or(loss),
    };
    // `unread` names the partitions that no writer of the lake can read.
    let unread = || role::unread(image, id);
    if lag.offsets == 0 {
        return TableLag { why: failed.or_else(unread), ..lag };
    }

    // In a shared lake, keep a failure despite newer versions, because other brokers' commits do not show that it is over.
    let failed = failed.or_else(|| image.shared_lake.as_ref().and(lake.failures.last(id)));
    // A partition is suspended at a bad record under `lake.bad.records=suspend`. `trouble` is what stops all tables,
    // such as a failing store or a full disk.
    let suspended = || replicas().find_map(|(replica, _)| obstacles::suspended(&entry, table?, replica));
    let open_transaction = || replicas().find_map(|(replica, _)| obstacles::transaction(replica));
    TableLag {
        why: failed.or_else(|| lake.trouble()).or_else(unread).or_else(suspended).or_else(open_transaction),
        ..lag
    }
}

/// The lags of replicas on this broker, in the order of the question.
pub async fn here(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    requests: Vec<LagRequest>,
) -> Result<Vec<TableLag>, LakeError> {
    let broker = broker.clone();
    let service = service.clone();
    let image = broker.metadata.image();

    // Use a blocking thread, because the logs may have to be read from disk.
    let measure = move || {
        let published =
            |request: &LagRequest| publish::status::of_topic(&broker, &service.outers, &image, request.topic);
        requests
            .iter()
            .map(|request| TableLag {
                published: published(request),
                arranged: service.arranged.lock().get(&request.topic).map(|status| {
                    status.clone().without_ended_rebuild(image.lake.get(&request.topic).map(Arc::as_ref))
                }),
                latest_error: service.latest.behind.error(request.topic),
                cold_error: cold::status::error(&broker, &service.cold, request.topic),
                is_proof_failing: cold::status::is_proof_failing(&broker, &service.cold, request.topic),
                ..of_topic(&broker, &service.shared, &image, request)
            })
            .collect()
    };
    tokio::task::spawn_blocking(measure).await.map_err(LakeError::retry)
}

/// Which broker to ask about which partitions. A table's owner is always asked, because its maintenance may have failed.
fn requests_by_broker(
    image: &Image,
    me: BrokerId,
    topics: &[TopicId],
) -> BTreeMap<BrokerId, Vec<LagRequest>> {
    let broker_to_ask = |id: Option<BrokerId>| id.filter(|_| image.shared_lake.is_some()).unwrap_or(me);
    let mut requests = BTreeMap::<BrokerId, Vec<LagRequest>>::new();
    for topic in topics.iter().copied() {
        let mut by_broker = BTreeMap::from([(broker_to_ask(owner(image, topic)), Vec::new())]);
        let partitions = image.topics.get(&topic).into_iter().flat_map(|topic| &topic.partitions);
        for (partition, index) in partitions.zip(0..) {
            let committed = image.lake.get(&topic).and_then(|table| table.offsets.get(&index).copied());
            let broker = broker_to_ask(converter(image, partition).or(partition.led_by()));
            by_broker.entry(broker).or_default().push((index, committed));
        }

        for (broker, partitions) in by_broker {
            requests.entry(broker).or_default().push(LagRequest { topic, partitions });
        }
    }
    requests
}

/// The lags of these topics over all of their partitions, against the offsets of `image`.
pub async fn all(
    broker: &Arc<Broker>,
    service: &Arc<LakeService>,
    image: &Image,
    topics: &[TopicId],
) -> BTreeMap<TopicId, TableLag> {
    let ask_broker = |(id, requests): (BrokerId, Vec<LagRequest>)| async move {
        let topics: Vec<TopicId> = requests.iter().map(|request| request.topic).collect();
        let found = if id == broker.me {
            here(broker, service, requests).await
        } else {
            ask::one(broker, id, &LakeQuestion::Lags(requests), SOON).await.map_err(LakeError::from)
        };
        let lags = found.unwrap_or_else(|why| {
            let why = Some(format!("the lag of the partitions on broker {} is not known: {why}", id.0));
            vec![TableLag { why, ..TableLag::default() }; topics.len()]
        });
        topics.into_iter().zip(lags)
    };
    let answers = join_all(requests_by_broker(image, broker.me, topics).into_iter().map(ask_broker)).await;

    let mut sums = BTreeMap::<TopicId, TableLag>::new();
    for (topic, lag) in answers.into_iter().flatten() {
        sums.entry(topic).or_default().add(lag);
    }
    sums
}
