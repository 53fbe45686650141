//! The routes for the records that are set aside on this broker: list them, give them back as a new topic, discard them.
//!
//! Invariant: the new topic is created and written by Kafka's APIs in the caller's name, so it needs their rights.

use super::routes::{self, Doc, Route, route};
use crate::http::auth::rights::{Caller, Need, allows_table};
use crate::http::console::kafka::{self, TIMEOUT_MS};
use crate::http::console::request::{Answer, Failure, Params, unavailable};
use crate::set_aside::{GivenBack, ReturningRecords, SetAsideEntry};
use axum::body::Body;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post};
use axum::{Extension, Json, Router};
use bytes::Bytes;
use lipno_broker::log_text::logged;
use lipno_broker::security::{Kind, Op};
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::message::k00_produce::{ProduceRequest, ProduceResponse};
use protocol::message::k19_create_topics::request::{CreatableTopic, CreatableTopicConfig};
use protocol::message::k19_create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::primitive::Records;
use protocol::{ErrorCode, Str};
use serde_json::json;
use std::time::Duration;
use storage::RealDisk;
use storage::set_aside::{self, KeptLog};
use tokio::sync::Semaphore;

const OF_TOPIC: &str = "/cluster/v1/set-aside/{topic}";
/// While records are copied, the answer gets a space this often, so that its connection is not closed as idle.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// No default of the brokers may refuse, change or expire the old records.
const NEW_TOPIC_CONFIGS: [(&str, &str); 7] = [
    ("cleanup.policy", "delete"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    ("max.message.bytes", "104857600"),
    ("message.timestamp.type", "CreateTime"),
    ("message.timestamp.before.max.ms", "9223372036854775807"),
    ("message.timestamp.after.max.ms", "9223372036854775807"),
];

/// One change at a time, which bounds memory, and keeps a discard from a folder that is being read.
static TURN: Semaphore = Semaphore::const_new(1);

static ROUTES: [Route<()>; 3] = [
    route(
        "GET",
        "/cluster/v1/set-aside",
        Need::Listing,
        "",
        "the records that are set aside on this broker",
        || get(list),
    ),
    route(
        "POST",
        OF_TOPIC,
        Need::Topic(Op::Read),
        "`as`, `all`",
        "copies them into the new topic `as`, which needs Create and Write; a late failure has status 200 and `error`",
        || post(give_back),
    ),
    route("DELETE", OF_TOPIC, Need::Topic(Op::Delete), "", "deletes them for good", || delete(discard)),
];

pub fn documented() -> impl Iterator<Item = &'static Doc> {
    ROUTES.iter().map(|route| &route.doc)
}

pub fn router() -> Router {
    routes::router(&ROUTES)
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, storage::LogError> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work).await.map_err(unavailable)?.map_err(unavailable)
}

/// The logs on which the caller may do `op`, those of each partition in the order in which they were set aside.
async fn logs_for(caller: &Caller, op: Op) -> Result<Vec<KeptLog>, Failure> {
    let mut logs = Vec::new();
    for dir in caller.broker.config.log_dirs.clone() {
        logs.extend(on_disk(move || Ok(set_aside::list(&RealDisk, &dir)?)).await?);
    }

    let image = caller.broker.metadata.image();
    logs.retain(|log| allows_table(caller.access(OF_TOPIC).quiet(), op, &image, log.id.topic).is_ok());
    logs.sort_by_key(|log| (log.id, log.generation));
    Ok(logs)
}

async fn logs_of_topic(caller: &Caller, op: Op, topic: &str) -> Result<Vec<KeptLog>, Failure> {
    let mut logs = logs_for(caller, op).await?;
    let image = caller.broker.metadata.image();
    logs.retain(|log| SetAsideEntry::of(&image, log).topic == topic);

    if logs.is_empty() {
        let why =
            format!("broker {} has set no records of topic {} aside", caller.broker.me.0, logged(topic));
        return Err(Failure(StatusCode::NOT_FOUND, why));
    }
    Ok(logs)
}

async fn list(Extension(caller): Extension<Caller>) -> Answer {
    let logs = logs_for(&caller, Op::Describe).await?;
    let image = caller.broker.metadata.image();
    let entries = Vec::from_iter(logs.iter().map(|log| SetAsideEntry::of(&image, log)));

    Ok(Json(json!({ "node_id": caller.broker.me.0, "set_aside": entries })))
}

async fn discard(Extension(caller): Extension<Caller>, Path(topic): Path<String>) -> Answer {
    let logs = logs_of_topic(&caller, Op::Delete, &topic).await?;
    let count = logs.len();
    let turn = TURN.acquire().await.map_err(unavailable)?;
    caller.broker.audit.room().await;

    on_disk(move || {
        let done = logs.iter().try_for_each(|log| log.discard(&RealDisk));
        let code = if done.is_ok() { ErrorCode::NONE } else { ErrorCode::KAFKA_STORAGE_ERROR };
        caller.access(OF_TOPIC).changed(Op::Delete, Kind::Topic, &topic, "records that were set aside", code);
        drop(turn);
        Ok(done?)
    })
    .await?;
    Ok(Json(json!({ "discarded": count })))
}

async fn give_back(
    Extension(caller): Extension<Caller>,
    Path(topic): Path<String>,
    params: Params,
) -> Result<Response, Failure> {
    let logs = logs_of_topic(&caller, Op::Read, &topic).await?;
    let new_topic = params.needed("as")?.to_string();
    let takes_all = params.flag("all");
    caller.access(OF_TOPIC).topic_name(Op::Write, &new_topic).map_err(|code| {
        let refusal = caller.refusal(Need::Topic(Op::Write), code);
        Failure(refusal.status(), format!("{}: {refusal}", logged(&new_topic)))
    })?;

    let turn = TURN.acquire().await.map_err(unavailable)?;
    create(&caller, &new_topic, &logs).await?;

    // In a task of its own, so that a client that leaves does not leave half a topic.
    let work = tokio::spawn(async move {
        let _turn = turn;
        match copy(&caller, &new_topic, logs, takes_all).await {
            Ok(counts) => json!(counts),
            Err(Failure(_, why)) => {
                json!({ "error": format!("{why}. Delete the topic {new_topic}, and try again") })
            }
        }
    });
    let pieces = futures::stream::unfold(Some(work), |work| async {
        let mut work = work?;
        Some(match tokio::time::timeout(KEEP_ALIVE, &mut work).await {
            Ok(done) => (done.map(|result| result.to_string()), None),
            Err(_) => (Ok(" ".into()), Some(work)),
        })
    });
    Ok(([(CONTENT_TYPE, "application/json")], Body::from_stream(pieces)).into_response())
}

/// With as many partitions as the old topic, so that each key stays in its own.
async fn create(caller: &Caller, name: &str, logs: &[KeptLog]) -> Result<(), Failure> {
    let partitions = |log: &KeptLog| {
        caller.broker.topics.by_id(log.id.topic).map_or(log.id.partition.0 + 1, |topic| topic.count())
    };
    let configs = NEW_TOPIC_CONFIGS
        .map(|(name, value)| CreatableTopicConfig { name: name.into(), value: Some(value.into()) });
    let topic = CreatableTopic {
        name: Str::from(name),
        num_partitions: logs.iter().map(partitions).max().unwrap_or(1),
        replication_factor: -1,
        assignments: Vec::new(),
        configs: configs.into(),
    };

    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
    let answer: CreateTopicsResponse =
        kafka::call(caller, caller.broker.me, kafka::CREATE_TOPICS, request).await?;
    answer.topics.iter().try_for_each(|topic| kafka::checked(topic.error_code, topic.error_message.as_ref()))
}

async fn copy(
    caller: &Caller,
    topic: &str,
    logs: Vec<KeptLog>,
    takes_all: bool,
) -> Result<GivenBack, Failure> {
    let mut counts = GivenBack::default();
    for log in logs {
        let partition = log.id.partition.0;
        let mut records = on_disk(move || ReturningRecords::open(&log, takes_all, counts)).await?;
        loop {
            let batch;
            (batch, records) = on_disk(move || Ok((records.next_batch()?, records))).await?;
            let Some(batch) = batch else { break };
            produce(caller, topic, partition, batch).await?;
        }
        counts = records.counts;
    }
    Ok(counts)
}

async fn produce(caller: &Caller, topic: &str, index: i32, batch: Bytes) -> Result<(), Failure> {
    let leader = kafka::topic(caller, topic)?
        .leader(index)
        .ok_or_else(|| unavailable(format!("partition {index} has no leader")))?
        .0;
    let partition_data = vec![PartitionProduceData { index, records: Some(Records::Bytes(batch)) }];
    let topic_data = vec![TopicProduceData { name: Str::from(topic), partition_data, ..Default::default() }];

    let request = ProduceRequest { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
    let answer: ProduceResponse = kafka::call(caller, leader, kafka::PRODUCE, request).await?;
    let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partition_responses);
    partitions
        .try_for_each(|partition| kafka::checked(partition.error_code, partition.error_message.as_ref()))
}
