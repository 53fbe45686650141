//! Collects what a save has besides the image: group offsets, the ends of partitions, and the records of two topics.
//!
//! Invariant: high watermarks are read after the group offsets, so that all that a group had produced by its commit is below them.

use crate::table::saves::format::{GroupOffset, Offsets};
use bytes::Bytes;
use futures::future::try_join_all;
use lipno_broker::broker::Broker;
use lipno_broker::handler::k02_list_offsets::latest;
use lipno_broker::peer::ask::{self, AskError, SOON, plain};
use lipno_broker::replicas::chunk_at;
use lipno_broker::topics::{OFFSETS_TOPIC, is_internal};
use protocol::ids::{BrokerId, TopicId};
use protocol::records::BatchHeader;
use rules::cold::saves::Mark;
use rules::coordinator::route::coordinator_of;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::sync::Arc;
use tiering::LakeError::{self, Retry};

/// The topics without a table whose records are saved: the registry's schemas, and the views and scheduled tables of `lipno-sql`.
pub const KEPT_TOPICS: [&str; 2] = [metadata::registry::TOPIC, SQL_TOPIC];
pub const SQL_TOPIC: &str = "_lipno_sql";

/// What is sent to another broker, which reads it as a `service::questions::Question`.
#[derive(Serialize)]
pub(crate) enum GatherMessage {
    Saves(Question),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// `Vec<GroupOffset>` of the groups that the broker coordinates.
    Groups,
    /// `Vec<Mark>` of the partitions that it leads.
    Marks,
    /// `(next, end)`, with the committed batches of partition 0 from this offset up to `next`.
    Records(TopicId, i64),
}

pub async fn answer(broker: &Arc<Broker>, question: Question) -> Result<(Value, Bytes), AskError> {
    match question {
        Question::Groups => plain(groups(broker).await?),
        Question::Marks => {
            let all = broker.replicas.locals().into_iter().filter(|p| !is_internal(&p.topic));
            let mark = |p: Arc<lipno_broker::replicas::Replica>| {
                Some((p.id.topic, p.id.partition.0, p.first(), p.leading()?.ends.high_watermark))
            };
            plain(all.filter_map(mark).collect::<Vec<Mark>>())
        }
        Question::Records(topic, from) => records(broker, topic, from).await,
    }
}

async fn groups(broker: &Broker) -> Result<Vec<GroupOffset>, AskError> {
    let (image, loaded) = (broker.metadata.image(), broker.groups.loaded());
    let Some(topic) = image.topic(OFFSETS_TOPIC) else { return Ok(Vec::new()) };
    let mut own = (0..).zip(&topic.partitions).filter(|(_, p)| p.leader == broker.me);
    if !own.all(|(index, p)| {
        loaded.served.iter().any(|term| (term.partition, term.epoch) == (index, p.leader_epoch.0))
    }) {
        return Err(AskError::refused("it has not loaded all of its groups"));
    }
    let all = broker.groups.all_offsets().await.map_err(|code| AskError::refused(code.name()))?;
    let is_own =
        |group: &str| coordinator_of(&image, OFFSETS_TOPIC, group).is_some_and(|(_, id)| id == broker.me);
    let all = all.into_iter().filter(|(group, _)| is_own(group));
    Ok(all
        .flat_map(|(group, offsets)| {
            offsets
                .into_iter()
                .map(move |(topic, p, o)| (group.clone(), topic, p, o.offset, o.leader_epoch, o.metadata))
        })
        .collect())
}

async fn records(broker: &Broker, topic: TopicId, from: i64) -> Result<(Value, Bytes), AskError> {
    let no_leader = || AskError::refused("it does not know the end of the topic");
    let replica = broker.topics.by_id(topic).and_then(|t| t.local(0).cloned()).ok_or_else(no_leader)?;
    let ends = latest(broker, &replica).await.ok_or_else(no_leader)?.ends;
    let (mut next, end, mut bytes) = (from.max(ends.log_start), ends.last_stable, Vec::new());
    if next < end {
        let chunk = tokio::task::spawn_blocking(move || chunk_at(&replica, next, end))
            .await
            .map_err(AskError::refused)?;
        let chunk = chunk.map_err(AskError::refused)?.ok_or_else(no_leader)?;
        let mut rest = &chunk.bytes[..];
        while let Some((h, (batch, more))) =
            BatchHeader::read(rest).and_then(|h| Some((h, rest.split_at_checked(h.total_len()?)?)))
        {
            if !h.is_control() && !chunk.is_aborted(&h) {
                bytes.extend_from_slice(batch);
            }
            (next, rest) = (h.next_offset(), more);
        }
    }
    Ok((serde_json::json!([next, end]), bytes.into()))
}

pub(super) async fn ask<T: DeserializeOwned>(
    broker: &Arc<Broker>,
    to: BrokerId,
    question: Question,
) -> Result<(T, Bytes), LakeError> {
    if to != broker.me {
        return Ok(ask::with_bytes(broker, to, &GatherMessage::Saves(question), SOON).await?);
    }
    let (said, bytes) = answer(broker, question).await?;
    Ok((serde_json::from_value(said).map_err(|e| Retry(e.to_string()))?, bytes))
}

async fn of_all<T: DeserializeOwned>(broker: &Arc<Broker>, question: Question) -> Result<Vec<T>, LakeError> {
    let image = broker.metadata.image();
    let live = image
        .registered()
        .filter(|(_, b)| b.is_live())
        .map(|(id, _)| ask::<Vec<T>>(broker, id, question.clone()));
    Ok(try_join_all(live).await?.into_iter().flat_map(|(own, _)| own).collect())
}

/// Fails while a coordinator is missing or moves, because a restore would lose its groups.
pub(super) async fn offsets(broker: &Arc<Broker>) -> Result<Offsets, LakeError> {
    let leaders = || {
        broker
            .metadata
            .image()
            .topic(OFFSETS_TOPIC)
            .map(|t| t.partitions.iter().map(|p| (p.led_by(), p.leader_epoch)).collect::<Vec<_>>())
    };
    let (before, at_ms) = (leaders(), broker.clock.now().wall_ms);
    let groups = of_all(broker, Question::Groups).await?;
    if before != leaders() || before.iter().flatten().any(|(leader, _)| leader.is_none()) {
        return Err(Retry("a group coordinator is missing or has moved".into()));
    }
    Ok(Offsets { at_ms, groups, marks: marks(broker).await? })
}

pub(super) async fn marks(broker: &Arc<Broker>) -> Result<Vec<Mark>, LakeError> {
    of_all(broker, Question::Marks).await
}
