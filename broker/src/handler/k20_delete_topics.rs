//! DeleteTopics (20), versions 1-6. By name, or from version 6 by id. A table that stays gets the topic's last rows first.

use super::topic_admin;
use crate::broker::Broker;
use crate::dispatch::Head;
use crate::lake::farewell;
use crate::limits;
use crate::replicas::{TopicEntry, is_internal};
use futures::future::join_all;
use protocol::ids::TopicId;
use protocol::message::k20_delete_topics::response::DeletableTopicResult;
use protocol::message::k20_delete_topics::{DeleteTopicsRequest, DeleteTopicsResponse};
use protocol::{ErrorCode, Str, Uuid};
use raft::{Command, Image};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

async fn delete(broker: &Broker, at_first: &Image, name: Option<&Str>, id: Uuid) -> DeletableTopicResult {
    let image = broker.metadata.image();
    let mut a = DeletableTopicResult { name: name.cloned(), topic_id: id, ..Default::default() };
    let found = match name {
        Some(_) if !id.is_zero() => Err(ErrorCode::INVALID_REQUEST),
        Some(n) => topic_admin::meant(at_first, &image, n).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
        None if id.is_zero() => Err(ErrorCode::INVALID_REQUEST),
        None => image.topics.get(&TopicId(id)).ok_or(ErrorCode::UNKNOWN_TOPIC_ID),
    };
    let result = match found {
        Err(e) => Err((e, String::new())),
        Ok(t) if is_internal(&t.name) => {
            Err((ErrorCode::INVALID_TOPIC_EXCEPTION, "internal topics cannot be deleted".to_string()))
        }
        Ok(t) => {
            a.name = Some(Str::from(&t.name));
            a.topic_id = t.id.0;
            let drop_table = broker.replicas.by_id(t.id).is_some_and(|t| t.config.load().lake_drop_on_delete);
            topic_admin::propose(broker, Command::DeleteTopic { id: t.id, drop_table }).await.map(|_| ())
        }
    };
    if let Err((e, why)) = result {
        a.error_code = e.0;
        a.error_message = (!why.is_empty()).then(|| Str::from(why));
    }
    a
}

/// Brings the last rows of all these topics into their tables, if they stay.
async fn last_rows(
    broker: &Broker,
    at_first: &Image,
    asked: impl Iterator<Item = (Option<&Str>, Uuid)>,
    patience: Duration,
) {
    let id = |(name, id): (Option<&Str>, Uuid)| match name {
        Some(name) => at_first.topic(name).map(|t| t.id),
        None => Some(TopicId(id)),
    };
    let stays = |t: &Arc<TopicEntry>| !is_internal(&t.name) && !t.config.load().lake_drop_on_delete;
    let topics = asked.filter_map(id).filter_map(|id| broker.replicas.by_id(id)).filter(stays);
    let topics: Vec<Arc<TopicEntry>> = topics.collect();
    join_all(topics.iter().map(|t| farewell::last_rows(broker, t, patience))).await;
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let asked: Vec<(Option<&Str>, Uuid)> = match head.version {
        6.. => q.topics.iter().map(|t| (t.name.as_ref(), t.topic_id)).collect(),
        _ => q.topic_names.iter().map(|name| (Some(name), Uuid::ZERO)).collect(),
    };
    let mut times = BTreeMap::new();
    for one in &asked {
        *times.entry(*one).or_insert(0) += 1;
    }
    // Half of what the client waits is for the deletions themselves.
    let ms = u64::try_from(q.timeout_ms).unwrap_or(0) / 2;
    let patience = Duration::from_millis(ms.min(limits::LAST_ROWS_MS_MAX));
    let at_first = broker.metadata.image();
    last_rows(&broker, &at_first, times.iter().filter(|(_, n)| **n == 1).map(|(one, _)| *one), patience)
        .await;
    let mut responses = Vec::new();
    // What stands twice is refused once, like in Kafka.
    for ((name, id), n) in times {
        responses.push(match n {
            1 => delete(&broker, &at_first, name, id).await,
            _ => DeletableTopicResult {
                name: name.cloned(),
                topic_id: id,
                error_code: ErrorCode::INVALID_REQUEST.0,
                error_message: Some(Str::from_static("the topic stands twice in the request")),
            },
        });
    }
    DeleteTopicsResponse { responses, ..Default::default() }
}
