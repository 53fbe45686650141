//! DeleteTopics (20), versions 1-6. Deletes topics by name, or from version 6 by id.
//!
//! A topic whose table is kept is closed first: its logs stay until the table has their rows. While a broker is too old to close
//! topics, the request waits for the last rows instead. Unless the lake is shared, only its sole writer can write those, so other
//! brokers forward such deletions to it.

use crate::broker::Broker;
use crate::lake::{self, final_commit};
use crate::limits;
use crate::peer::CallError;
use crate::request::Head;
use crate::security::{Access, Kind, Op};
use crate::topic_admin::{self, Failed};
use crate::topics::{TopicEntry, is_internal};
use futures::future::join_all;
use metadata::Command;
use metadata::machine::closing::may_close;
use protocol::ids::{BrokerId, TopicId};
use protocol::message::k20_delete_topics::request::DeleteTopicState;
use protocol::message::k20_delete_topics::response::DeletableTopicResult;
use protocol::message::k20_delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::{ErrorCode, Str, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// This API's key, and its first version with ids.
const KEY: i16 = 20;
const BY_ID: i16 = 6;
/// The first version whose clients know THROTTLING_QUOTA_EXCEEDED.
const KNOWS_QUOTA: i16 = 5;
/// How long the sole writer may take beyond its wait for the last rows.
const SOLE_WRITER_WAIT: Duration = Duration::from_secs(15);

type Outcomes = BTreeMap<TopicId, Result<(), Failed>>;

fn find(access: Access<'_>, name: Option<&Str>, id: Uuid) -> Result<Arc<TopicEntry>, Failed> {
    let found = match name {
        // As in Kafka, a client that may describe the name is told that the topic does not exist.
        Some(name) if id.is_zero() => match access.quiet().topic(Op::Describe, name) {
            Err(e @ ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => Err(e),
            _ => access.topic_name(Op::Delete, name).and_then(|()| access.topic(Op::Describe, name)),
        },
        None if !id.is_zero() => access.topic_by_id(Op::Delete, TopicId(id)),
        _ => Err(ErrorCode::INVALID_REQUEST),
    };
    match found.map_err(|e| (e, String::new()))? {
        t if is_internal(&t.name) => {
            Err((ErrorCode::INVALID_TOPIC_EXCEPTION, "internal topics cannot be deleted".to_string()))
        }
        t if access.is_guarded(&t) => {
            Err((ErrorCode::INVALID_TOPIC_EXCEPTION, crate::registry::GUARDED.into()))
        }
        t => Ok(t),
    }
}

/// Asks the sole writer to delete these topics. A topic without an outcome did not reach it.
async fn delete_at(
    broker: &Broker,
    writer: BrokerId,
    topics: &[&Arc<TopicEntry>],
    patience: Duration,
) -> Outcomes {
    let request = DeleteTopicsRequest {
        topics: topics.iter().map(|t| DeleteTopicState { name: None, topic_id: t.id.0 }).collect(),
        timeout_ms: 2 * patience.as_millis() as i32,
        ..Default::default()
    };
    let unknown = |why: String| {
        topics.iter().map(|t| (t.id, Err((ErrorCode::REQUEST_TIMED_OUT, why.clone())))).collect()
    };
    let answer: DeleteTopicsResponse =
        match broker.calls.call(writer, KEY, BY_ID, &request, patience + SOLE_WRITER_WAIT).await {
            Ok(answer) => answer,
            Err(CallError::NotSent(_)) => return Outcomes::new(),
            Err(e) => {
                return unknown(format!("broker {}, which has the lake, did not answer: {e}", writer.0));
            }
        };
    // The client's next request to this broker must not find the topics.
    if let Err((_, why)) = topic_admin::catch_up(broker).await {
        return unknown(why);
    }
    let outcome = |r: &DeletableTopicResult| match ErrorCode(r.error_code) {
        ErrorCode::NONE => Ok(()),
        ErrorCode::UNKNOWN_TOPIC_ID => Err(topic_admin::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)),
        code => Err((code, r.error_message.as_deref().unwrap_or_default().to_string())),
    };
    answer.responses.iter().map(|r| (TopicId(r.topic_id), outcome(r))).collect()
}

fn keeps_table(t: &TopicEntry) -> bool {
    lake::wants(t) && !t.config.load().lake_drop_on_delete
}

/// Writes the last rows of the topics whose tables are kept. Returns the outcomes of the deletions that the sole writer did.
async fn last_rows(
    broker: &Broker,
    head: &Head,
    mut topics: Vec<&Arc<TopicEntry>>,
    patience: Duration,
) -> Outcomes {
    let image = broker.metadata.image();
    topics.retain(|t| keeps_table(t) && !may_close(&image));
    let writer =
        lake::other_sole_writer(broker).filter(|writer| image.is_live(*writer) && head.from.is_none());
    let done = match writer {
        Some(writer) if !topics.is_empty() => delete_at(broker, writer, &topics, patience).await,
        _ => Outcomes::new(),
    };
    topics.retain(|t| !done.contains_key(&t.id));
    join_all(topics.iter().map(|t| final_commit::last_rows(broker, t, patience))).await;
    done
}

async fn delete(broker: &Broker, t: &TopicEntry, at_sole_writer: &mut Outcomes) -> Result<(), Failed> {
    if let Some(outcome) = at_sole_writer.remove(&t.id) {
        return outcome;
    }
    let command = match keeps_table(t) && may_close(&broker.metadata.image()) {
        true => Command::CloseTopic { id: t.id, at_ms: broker.agreed_now().wall_ms },
        false => Command::DeleteTopic { id: t.id, drop_table: t.config.load().lake_drop_on_delete },
    };
    topic_admin::propose(broker, command).await.map(drop)
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let asked: Vec<(Option<&Str>, Uuid)> = match head.version {
        BY_ID.. => q.topics.iter().map(|t| (t.name.as_ref(), t.topic_id)).collect(),
        _ => q.topic_names.iter().map(|name| (Some(name), Uuid::ZERO)).collect(),
    };
    let mut times = BTreeMap::new();
    for one in &asked {
        *times.entry(*one).or_insert(0) += 1;
    }
    // Leave half of the client's timeout for the deletions themselves.
    let ms = u64::try_from(q.timeout_ms).unwrap_or(0) / 2;
    let patience = Duration::from_millis(ms.min(limits::LAST_ROWS_MS_MAX));
    let is_allowed = || {
        let access = head.access(&broker).quiet().or_cluster(Op::Delete);
        // An id may be that of a topic which this broker has yet to hear of.
        let may_delete_some = access.may_some_topic(Op::Delete) || access.cluster(Op::Delete).is_ok();
        times.keys().any(|(name, id)| match name {
            Some(name) => access.topic_name(Op::Delete, name).is_ok(),
            None => {
                may_delete_some
                    && access.topic_by_id(Op::Delete, TopicId(*id)).err()
                        != Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
            }
        })
    };
    let caught_up = topic_admin::catch_up_if(&broker, is_allowed).await;
    let access = head.access(&broker).or_cluster(Op::Delete);
    // Look all topics up first, because a topic that is created under the same name while the request waits must not be deleted.
    let mut found = Vec::with_capacity(times.len());
    for ((name, id), n) in &times {
        found.push(match n {
            1 => caught_up.clone().and_then(|()| find(access, *name, *id)).and_then(|topic| {
                head.admit_mutations(topic.state.partitions.len(), KNOWS_QUOTA).map(|()| topic)
            }),
            // A topic that is named twice gets one error, as in Kafka.
            _ => Err((ErrorCode::INVALID_REQUEST, "the topic stands twice in the request".to_string())),
        });
    }
    let topics = found.iter().flatten().collect();
    let mut at_sole_writer = last_rows(&broker, &head, topics, patience).await;
    let mut responses = Vec::with_capacity(found.len());
    for ((name, id), found) in times.into_keys().zip(found) {
        let (name, topic_id, result) = match found {
            Ok(t) => {
                let result = delete(&broker, &t, &mut at_sole_writer).await;
                access.changed(Op::Delete, Kind::Topic, &t.name, "", topic_admin::code_of(&result));
                (Some(Str::from(&*t.name)), t.id.0, result)
            }
            Err(e) if name.is_none() && e.0 == ErrorCode::TOPIC_AUTHORIZATION_FAILED => {
                let seen = access.quiet().topic_by_id(Op::Describe, TopicId(id));
                (seen.ok().map(|t| Str::from(&*t.name)), id, Err(e))
            }
            Err(e) => (name.cloned(), id, Err(e)),
        };
        let (code, why) = result.err().unwrap_or_default();
        let error_message = (!why.is_empty()).then(|| Str::from(why));
        responses.push(DeletableTopicResult { name, topic_id, error_code: code.0, error_message });
    }
    DeleteTopicsResponse { responses, ..Default::default() }
}
