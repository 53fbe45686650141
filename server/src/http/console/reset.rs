//! Resets a group's offsets in one topic.
//!
//! Invariant: a reset takes offsets, and not a rule, so it does exactly what its preview has shown.

use super::request::{self, Answer, Failure, Params, bad, missing, unavailable};
use super::routes::RESET;
use super::{groups, kafka, questions};
use crate::http::auth::rights::Caller;
use axum::body::Body;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::{Extension, Json};
use lipno_broker::browse::Place;
use lipno_broker::security::{Kind, Op};
use lipno_broker::topics::TopicEntry;
use protocol::message::k08_offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::message::k08_offset_commit::{OffsetCommitRequest, OffsetCommitResponse};
use protocol::{ErrorCode, Str};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;

/// Fails if a partition does not exist, or its leader does not answer.
async fn places(
    caller: &Caller,
    topic: &TopicEntry,
    offsets: &BTreeMap<i32, i64>,
) -> Result<Vec<Place>, Failure> {
    kafka::by_leader(topic, offsets.keys().copied())?;
    let asked = Vec::from_iter(offsets.keys().map(|partition| (topic.id, *partition, i64::MAX)));
    let found =
        questions::places(&caller.broker, &asked, questions::WORK).await.into_iter().collect::<Option<_>>();
    found.ok_or_else(|| unavailable("the leader of a partition does not answer"))
}

pub async fn preview(Extension(caller): Extension<Caller>, Path(name): Path<String>, q: Params) -> Answer {
    let (topic, group) = (kafka::topic(&caller, &name)?, q.needed("group")?);
    let partitions = match q.number::<i32>("partition")? {
        Some(one) if topic.has(one) => one..one + 1,
        Some(one) => return Err(missing("partition", &one.to_string())),
        None => 0..topic.count(),
    };
    let to = q.word("to", &["oldest", "newest", "offset", "time"])?;
    let at = match to {
        "oldest" => 0,
        "newest" => i64::MAX,
        _ => q.number(to)?.ok_or_else(|| bad(format!("{to} is missing")))?,
    };
    let targets = match to {
        "time" => kafka::offsets_of_time(&caller, &topic, partitions, at).await?,
        _ => partitions.map(|partition| (partition, at)).collect(),
    };
    let (places, current) =
        (places(&caller, &topic, &targets).await?, groups::committed(&caller, group).await?);
    let rows = targets.iter().zip(places).map(|((partition, target), p)| {
        let (committed, target) = (current.get(&(name.clone(), *partition)), (*target).min(p.end).max(p.start));
        json!({ "partition": partition, "start": p.start, "end": p.end, "committed": committed, "target": target })
    });
    Ok(Json(json!({ "partitions": Vec::from_iter(rows) })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    offsets: BTreeMap<i32, i64>,
}

pub async fn apply(
    Extension(caller): Extension<Caller>,
    Path(name): Path<String>,
    q: Params,
    body: Body,
) -> Answer {
    let group = q.needed("group")?;
    q.confirms(group)?;
    let (Reset { offsets }, topic) = (request::body(body).await?, kafka::topic(&caller, &name)?);
    // A consumer would take an offset outside the log for an error, and go where `auto.offset.reset` says.
    for ((partition, offset), p) in offsets.iter().zip(places(&caller, &topic, &offsets).await?) {
        if !(p.start..=p.end).contains(offset) {
            let why = format!(
                "partition {partition} has the offsets from {} to {}, so {offset} cannot be set",
                p.start, p.end
            );
            return Err(Failure(StatusCode::CONFLICT, why));
        }
    }
    if let Some(client) = groups::share_client(&caller, group).await? {
        let starts =
            offsets.iter().map(|(partition, start)| (client::TopicPartition::new(&name, *partition), *start));
        client.set_share_starts(group, &starts.collect()).await?;
        return Ok(Json(json!({ "offsets": offsets })));
    }

    let partitions = offsets.iter().map(|(partition, offset)| OffsetCommitRequestPartition {
        partition_index: *partition,
        committed_offset: *offset,
        committed_leader_epoch: -1,
        committed_metadata: None,
    });
    let topics = vec![OffsetCommitRequestTopic {
        name: Str::from(&name),
        partitions: partitions.collect(),
        ..Default::default()
    }];
    let request = OffsetCommitRequest {
        group_id: Str::from(group),
        generation_id_or_member_epoch: -1,
        topics,
        ..Default::default()
    };
    let at = groups::coordinator(&caller, group)?;
    caller.broker.audit.room().await;
    let answer = kafka::call::<OffsetCommitResponse>(&caller, at, kafka::OFFSET_COMMIT, request).await;
    let code = answer.as_ref().map_or(ErrorCode::REQUEST_TIMED_OUT, |answer| {
        let mut codes = answer.topics.iter().flat_map(|t| &t.partitions).map(|p| ErrorCode(p.error_code));
        codes.find(|code| !code.is_ok()).unwrap_or_default()
    });
    // Kafka's handler takes it for an ordinary commit, which is no change for the audit log.
    caller.access(RESET).changed(
        Op::Read,
        Kind::Group,
        group,
        &format!("reset of the offsets in {name}"),
        code,
    );
    answer.and(kafka::checked(code.0, None))?;
    Ok(Json(json!({ "offsets": offsets })))
}
