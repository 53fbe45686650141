//! Creates, changes, empties and deletes topics, each by Kafka's API for it.

use super::kafka::{self, TIMEOUT_MS, checked};
use super::request::{self, Answer, Params};
use super::topics::TOPIC_RESOURCE;
use crate::http::auth::rights::Caller;
use axum::body::Body;
use axum::extract::Path;
use axum::{Extension, Json};
use protocol::Str;
use protocol::message::k19_create_topics::request::{CreatableTopic, CreatableTopicConfig};
use protocol::message::k19_create_topics::{CreateTopicsRequest, CreateTopicsResponse};
use protocol::message::k20_delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::message::k21_delete_records::request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::message::k21_delete_records::{DeleteRecordsRequest, DeleteRecordsResponse};
use protocol::message::k37_create_partitions::request::CreatePartitionsTopic;
use protocol::message::k37_create_partitions::{CreatePartitionsRequest, CreatePartitionsResponse};
use protocol::message::k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};
use protocol::message::k44_incremental_alter_configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

/// Kafka's operations on a config.
const SET: i8 = 0;
const DELETE: i8 = 1;
/// In DeleteRecords: up to the high watermark.
const ALL: i64 = -1;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct New {
    partitions: Option<i32>,
    replicas: Option<i16>,
    #[serde(default)]
    configs: BTreeMap<String, String>,
}

pub async fn create(Extension(caller): Extension<Caller>, Path(name): Path<String>, body: Body) -> Answer {
    let New { partitions, replicas, configs } = request::body(body).await?;
    let config = |(name, value): (String, String)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let topic = CreatableTopic {
        name: Str::from(&name),
        num_partitions: partitions.unwrap_or(-1),
        replication_factor: replicas.unwrap_or(-1),
        assignments: Vec::new(),
        configs: configs.into_iter().map(config).collect(),
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: TIMEOUT_MS, validate_only: false };
    let answer: CreateTopicsResponse =
        kafka::call(&caller, caller.broker.me, kafka::CREATE_TOPICS, request).await?;
    answer.topics.iter().try_for_each(|t| checked(t.error_code, t.error_message.as_ref()))?;
    Ok(Json(json!({ "topic": name })))
}

pub async fn delete(Extension(caller): Extension<Caller>, Path(name): Path<String>, q: Params) -> Answer {
    q.confirms(&name)?;
    let request = DeleteTopicsRequest {
        topic_names: vec![Str::from(&name)],
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    let answer: DeleteTopicsResponse =
        kafka::call(&caller, caller.broker.me, kafka::DELETE_TOPICS, request).await?;
    answer.responses.iter().try_for_each(|t| checked(t.error_code, t.error_message.as_ref()))?;
    Ok(Json(json!({ "topic": name })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Growth {
    count: i32,
}

pub async fn grow(Extension(caller): Extension<Caller>, Path(name): Path<String>, body: Body) -> Answer {
    let Growth { count } = request::body(body).await?;
    let topics = vec![CreatePartitionsTopic { name: Str::from(&name), count, assignments: None }];
    let request = CreatePartitionsRequest { topics, timeout_ms: TIMEOUT_MS, validate_only: false };
    let answer: CreatePartitionsResponse =
        kafka::call(&caller, caller.broker.me, kafka::CREATE_PARTITIONS, request).await?;
    answer.results.iter().try_for_each(|t| checked(t.error_code, t.error_message.as_ref()))?;
    Ok(Json(json!({ "topic": name })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    configs: BTreeMap<String, Option<String>>,
}

pub async fn configure(Extension(caller): Extension<Caller>, Path(name): Path<String>, body: Body) -> Answer {
    let Change { configs } = request::body(body).await?;
    let config = |(name, value): (String, Option<String>)| AlterableConfig {
        name: name.into(),
        config_operation: if value.is_some() { SET } else { DELETE },
        value: value.map(Str::from),
    };
    let configs = configs.into_iter().map(config).collect();
    let resources = vec![AlterConfigsResource {
        resource_type: TOPIC_RESOURCE,
        resource_name: Str::from(&name),
        configs,
    }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let answer: IncrementalAlterConfigsResponse =
        kafka::call(&caller, caller.broker.me, kafka::ALTER_CONFIGS, request).await?;
    answer.responses.iter().try_for_each(|r| checked(r.error_code, r.error_message.as_ref()))?;
    Ok(Json(json!({ "topic": name })))
}

/// After an error, the partitions of other leaders may be empty already.
pub async fn empty(Extension(caller): Extension<Caller>, Path(name): Path<String>, q: Params) -> Answer {
    q.confirms(&name)?;
    let topic = kafka::topic(&caller, &name)?;
    for (leader, partitions) in kafka::by_leader(&topic, 0..topic.count())? {
        let partitions = partitions
            .into_iter()
            .map(|partition_index| DeleteRecordsPartition { partition_index, offset: ALL });
        let topics = vec![DeleteRecordsTopic { name: Str::from(&name), partitions: partitions.collect() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: TIMEOUT_MS };
        let answer: DeleteRecordsResponse =
            kafka::call(&caller, leader, kafka::DELETE_RECORDS, request).await?;
        answer.topics.iter().flat_map(|t| &t.partitions).try_for_each(|p| checked(p.error_code, None))?;
    }
    Ok(Json(json!({ "topic": name })))
}
