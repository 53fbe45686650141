//! Collects what a save has besides the image: group offsets, the ends of partitions, and the records of two topics.
//!
//! A *save* is a copy of the cluster's metadata in the lake, from which a restore makes a new cluster. The *image* is that
//! metadata. A `Mark` is a topic, a partition, the log start that clients see, and the high watermark.
//!
//! Invariant: high watermarks are read after the group offsets, so that all that a group had produced by its commit is below
//! them.

use crate::table::saves::format::{GroupOffset, GroupOffsetsPart};
use bytes::Bytes;
use futures::future::try_join_all;
use lipno_broker::broker::Broker;
use lipno_broker::fetch::seek::latest;
use lipno_broker::peer::ask::{self, AskError, PeerAnswer, SOON, plain};
use lipno_broker::replicas::chunk_at;
use lipno_broker::topics::{OFFSETS_TOPIC, is_internal};
use protocol::ids::{BrokerId, TopicId};
use protocol::records::BatchHeader;
use rules::cold::saves::Mark;
use rules::coordinator::route::coordinator_of;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tiering::LakeError::{self, Retry};

/// The topics without a table whose records are saved: the registry's schemas, and the views and scheduled tables of `lipno-sql`.
pub const KEPT_TOPICS: [&str; 2] = [metadata::registry::TOPIC, SQL_TOPIC];
pub const SQL_TOPIC: &str = "_lipno_sql";

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum GatherMessage {
    Saves(GatherQuestion),
}

/// What the broker that saves asks each broker. Each variant names the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum GatherQuestion {
    /// `Vec<GroupOffset>` of the groups that the broker coordinates.
    Groups,
    /// `Vec<Mark>` of the partitions that it leads.
    Marks,
    /// `(next, end)`, with the committed batches of partition 0 from this offset up to `next`.
    Records(TopicId, i64),
}

/// Answers for this broker. A `plain` answer is only JSON, without record batches beside it.
pub async fn answer(broker: &Arc<Broker>, question: GatherQuestion) -> Result<PeerAnswer, AskError> {
    match question {
        GatherQuestion::Groups => plain(groups(broker).await?),
        GatherQuestion::Marks => plain(own_marks(broker)),
        GatherQuestion::Records(topic, from) => records(broker, topic, from).await,
    }
}

/// The high watermarks of the partitions that this broker leads, without those of internal topics.
fn own_marks(broker: &Broker) -> Vec<Mark> {
    let mut marks = Vec::new();
    for replica in broker.replicas.locals() {
        if is_internal(&replica.topic) {
            continue;
        }
        let first = replica.first();
        if let Some(leading) = replica.leading() {
            marks.push((replica.id.topic, replica.id.partition.0, first, leading.ends.high_watermark));
        }
    }
    marks
}

/// The committed offsets of the groups that this broker coordinates. Fails until all of them are loaded.
async fn groups(broker: &Broker) -> Result<Vec<GroupOffset>, AskError> {
    let image = broker.metadata.image();
    let loaded = broker.groups.loaded();
    let Some(topic) = image.topic(OFFSETS_TOPIC) else { return Ok(Vec::new()) };
    let mut led = (0..).zip(&topic.partitions).filter(|(_, partition)| partition.leader == broker.me);
    // Each partition of the offsets topic that this broker leads must be loaded in its current leader epoch.
    let is_loaded = led.all(|(index, partition)| {
        loaded.served.iter().any(|term| term.partition == index && term.epoch == partition.leader_epoch.0)
    });
    if !is_loaded {
        return Err(AskError::refused("it has not loaded all of its groups"));
    }

    let all = broker.groups.all_offsets().await.map_err(|code| AskError::refused(code.name()))?;
    let mut own = Vec::new();
    for (group, offsets) in all {
        if coordinator_of(&image, OFFSETS_TOPIC, &group).is_some_and(|(_, id)| id == broker.me) {
            for (topic, partition, commit) in offsets {
                own.push(GroupOffset {
                    group: group.clone(),
                    topic,
                    partition,
                    offset: commit.offset,
                    leader_epoch: commit.leader_epoch,
                    metadata: commit.metadata,
                });
            }
        }
    }
    Ok(own)
}

/// Reads one chunk of partition 0. Answers with the next offset and the partition's end, and the committed batches.
async fn records(broker: &Broker, topic: TopicId, from: i64) -> Result<PeerAnswer, AskError> {
    let no_leader = || AskError::refused("it does not know the end of the topic");
    let replica =
        broker.topics.by_id(topic).and_then(|topic| topic.local(0).cloned()).ok_or_else(no_leader)?;
    // As for ListOffsets "latest": only a leader answers, and not while its end may be out of date.
    let ends = latest(broker, &replica).await.ok_or_else(no_leader)?.ends;

    let mut next = from.max(ends.log_start);
    let end = ends.last_stable;
    let mut bytes = Vec::new();
    if next < end {
        let chunk = tokio::task::spawn_blocking(move || chunk_at(&replica, next, end))
            .await
            .map_err(AskError::refused)?;
        let chunk = chunk.map_err(AskError::refused)?.ok_or_else(no_leader)?;

        let mut rest = &chunk.bytes[..];
        while let Some(header) = BatchHeader::read(rest)
            && let Some(length) = header.total_len()
            && let Some((batch, more)) = rest.split_at_checked(length)
        {
            if !header.is_control() && !chunk.is_aborted(&header) {
                bytes.extend_from_slice(batch);
            }
            next = header.next_offset();
            rest = more;
        }
    }
    Ok(PeerAnswer { json: serde_json::json!([next, end]), bytes: bytes.into() })
}

/// Asks one broker, which may be this one.
pub(super) async fn ask<T: DeserializeOwned>(
    broker: &Arc<Broker>,
    to: BrokerId,
    question: GatherQuestion,
) -> Result<(T, Bytes), LakeError> {
    if to != broker.me {
        return Ok(ask::with_bytes(broker, to, &GatherMessage::Saves(question), SOON).await?);
    }

    let PeerAnswer { json, bytes } = answer(broker, question).await?;
    Ok((serde_json::from_value(json).map_err(LakeError::retry)?, bytes))
}

async fn ask_live_brokers<T: DeserializeOwned>(
    broker: &Arc<Broker>,
    question: GatherQuestion,
) -> Result<Vec<T>, LakeError> {
    let image = broker.metadata.image();
    let live = image
        .registered()
        .filter(|(_, registration)| registration.is_live())
        .map(|(id, _)| ask::<Vec<T>>(broker, id, question.clone()));
    Ok(try_join_all(live).await?.into_iter().flat_map(|(own, _)| own).collect())
}

/// Collects the offsets of all groups, and then the high watermarks. Fails while a coordinator is missing or moves,
/// because a restore would lose its groups.
pub(super) async fn offsets(broker: &Arc<Broker>) -> Result<GroupOffsetsPart, LakeError> {
    let leaders = || {
        let image = broker.metadata.image();
        let partitions = image.topic(OFFSETS_TOPIC)?.partitions.iter();
        Some(Vec::from_iter(partitions.map(|partition| (partition.led_by(), partition.leader_epoch))))
    };

    let before = leaders();
    let at_ms = broker.clock.now().wall_ms;
    let groups = ask_live_brokers(broker, GatherQuestion::Groups).await?;
    if before != leaders() || before.iter().flatten().any(|(leader, _)| leader.is_none()) {
        return Err(Retry("a group coordinator is missing or has moved".into()));
    }
    Ok(GroupOffsetsPart { at_ms, groups, marks: marks(broker).await? })
}

/// Collects the high watermarks from the live brokers. A partition that none of them leads is left out.
pub(crate) async fn marks(broker: &Arc<Broker>) -> Result<Vec<Mark>, LakeError> {
    ask_live_brokers(broker, GatherQuestion::Marks).await
}
