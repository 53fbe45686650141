//! Sends a Kafka request in the name of the console's caller, to this broker or to another.
//!
//! Invariant: a request is sent once. If no answer comes, the error says that the outcome is unknown.

use super::questions::{self, Question};
use super::request::{Failure, missing, unavailable};
use crate::http::auth::rights::Caller;
use axum::http::StatusCode;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use lipno_broker::connection::local::quota_wait_seconds;
use lipno_broker::peer::Form;
use lipno_broker::peer::ask::AskError;
use lipno_broker::topics::TopicEntry;
use protocol::ids::BrokerId;
use protocol::message::k02_list_offsets::request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::message::k02_list_offsets::{ListOffsetsRequest, ListOffsetsResponse};
use protocol::{ErrorCode, Message, Str};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The timeout in a request, below `questions::WORK`.
pub const TIMEOUT_MS: i32 = 15_000;

/// An API's key, and the version that the console speaks.
pub type Api = (i16, i16);
pub const PRODUCE: Api = (0, 12);
const LIST_OFFSETS: Api = (2, 7);
pub const OFFSET_COMMIT: Api = (8, 9);
pub const OFFSET_FETCH: Api = (9, 7);
pub const DESCRIBE_GROUPS: Api = (15, 6);
pub const CREATE_TOPICS: Api = (19, 7);
pub const DELETE_TOPICS: Api = (20, 5);
pub const DELETE_RECORDS: Api = (21, 2);
pub const DESCRIBE_CONFIGS: Api = (32, 4);
pub const CREATE_PARTITIONS: Api = (37, 3);
pub const DELETE_GROUPS: Api = (42, 2);
pub const ALTER_CONFIGS: Api = (44, 1);
pub const DESCRIBE_CONSUMER_GROUPS: Api = (69, 1);

pub async fn call<A: Message>(
    caller: &Caller,
    to: BrokerId,
    (key, version): Api,
    request: impl Message,
) -> Result<A, Failure> {
    let form = Form::new(key, version).map_err(unavailable)?;
    let answer = pass(caller, to, form.request(0, &request).freeze().slice(4..)).await?;
    form.read_answer(0, &answer).map_err(unavailable)
}

/// `frame` and the answer are without their lengths.
pub async fn pass(caller: &Caller, to: BrokerId, frame: Bytes) -> Result<Bytes, Failure> {
    let (broker, who) = (&caller.broker, &caller.who);
    let answer = if to == broker.me {
        questions::kafka_here(broker, who.clone(), frame).await
    } else {
        let (principal, address, frame) = (who.principal.to_string(), who.address, BASE64.encode(frame));
        let question = Question::Kafka { principal, address, frame };
        questions::ask::<()>(broker, to, question, questions::WORK).await.map(|((), answer)| answer)
    };
    answer.map_err(|e| match e {
        AskError::Refused(why) if quota_wait_seconds(&why).is_some() => {
            Failure(StatusCode::TOO_MANY_REQUESTS, why)
        }
        AskError::Refused(why) => unavailable(why),
        e => unavailable(format!("broker {} did not answer, so the outcome is unknown: {e}", to.0)),
    })
}

/// Fails if a response has an error.
pub fn checked(code: i16, message: Option<&Str>) -> Result<(), Failure> {
    match ErrorCode(code) {
        ErrorCode::NONE => Ok(()),
        code => Err((code, message.map(Str::to_string).unwrap_or_default()).into()),
    }
}

/// A topic on which the route has checked the caller's right.
pub fn topic(caller: &Caller, name: &str) -> Result<Arc<TopicEntry>, Failure> {
    caller.broker.topics.by_name(name).filter(|t| !t.is_closed).ok_or_else(|| missing("topic", name))
}

/// Fails if one of the partitions does not exist or has no leader.
pub fn by_leader(
    topic: &TopicEntry,
    partitions: impl Iterator<Item = i32>,
) -> Result<BTreeMap<BrokerId, Vec<i32>>, Failure> {
    let mut all = BTreeMap::<BrokerId, Vec<i32>>::new();
    for partition in partitions {
        topic.location(partition).ok_or_else(|| missing("partition", &partition.to_string()))?;
        let leader = topic
            .leader(partition)
            .ok_or_else(|| unavailable(format!("partition {partition} has no leader")))?;
        all.entry(leader.0).or_default().push(partition);
    }
    Ok(all)
}

/// By partition, the first offset with a timestamp of at least `ms`; `i64::MAX` if there is none.
pub async fn offsets_of_time(
    caller: &Caller,
    topic: &TopicEntry,
    partitions: impl Iterator<Item = i32>,
    ms: i64,
) -> Result<BTreeMap<i32, i64>, Failure> {
    let mut offsets = BTreeMap::new();
    for (leader, partitions) in by_leader(topic, partitions)? {
        let one = |partition_index| ListOffsetsPartition {
            partition_index,
            current_leader_epoch: -1,
            timestamp: ms,
        };
        let topics = vec![ListOffsetsTopic {
            name: Str::from(&*topic.name),
            partitions: partitions.into_iter().map(one).collect(),
        }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let answer: ListOffsetsResponse = call(caller, leader, LIST_OFFSETS, request).await?;
        for p in answer.topics.iter().flat_map(|t| &t.partitions) {
            checked(p.error_code, None)?;
            offsets.insert(p.partition_index, if p.offset < 0 { i64::MAX } else { p.offset });
        }
    }
    Ok(offsets)
}
