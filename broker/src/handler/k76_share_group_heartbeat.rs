//! ShareGroupHeartbeat (76), version 1. A member of a share group joins, stays or leaves (KIP-932).
//!
//! Differs: a partition is assigned in the first response, because its state is made in the same append.

use crate::broker::Broker;
use crate::groups::journaled::{self, Answer, Call, Failure, ShareCall};
use crate::limits;
use crate::request::Head;
use crate::security::Op;
use protocol::message::k76_share_group_heartbeat::response::{Assignment, TopicPartitions};
use protocol::message::k76_share_group_heartbeat::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use rules::groups::consumer::Parts;
use rules::groups::share::{ShareBeat, ShareBeatAnswer};
use std::sync::Arc;

const MEMBER_ID_CHARS_MAX: usize = 36;

fn check(q: &ShareGroupHeartbeatRequest) -> Result<(), &'static str> {
    let topics = q.subscribed_topic_names.as_deref().unwrap_or_default();
    let topics_bytes: usize = topics.iter().map(|name| name.len() + 1).sum();
    match () {
        () if q.member_id.trim().is_empty() || q.member_id.chars().count() > MEMBER_ID_CHARS_MAX => {
            Err("A member's id has 1 to 36 characters.")
        }
        () if q.group_id.trim().is_empty() => Err("GroupId can't be empty."),
        () if q.rack_id.as_ref().is_some_and(|rack| rack.trim().is_empty()) => Err("RackId can't be empty."),
        () if q.member_epoch == 0 && topics.is_empty() => {
            Err("SubscribedTopicNames must be set in first request.")
        }
        () if q.member_epoch < -1 => Err("MemberEpoch is invalid."),
        () if topics_bytes > limits::MEMBER_METADATA_MAX => Err("The subscription is too long."),
        () if q.rack_id.as_ref().is_some_and(|rack| rack.len() > limits::INSTANCE_ID_MAX) => {
            Err("RackId is too long.")
        }
        () => Ok(()),
    }
}

async fn beat(
    broker: &Broker,
    head: &Head,
    q: &ShareGroupHeartbeatRequest,
) -> Result<ShareBeatAnswer, Failure> {
    let access = head.access(broker);
    access.group(Op::Read, &q.group_id)?;
    q.subscribed_topic_names.iter().flatten().try_for_each(|name| access.topic_name(Op::Describe, name))?;
    check(q).map_err(Failure::invalid)?;
    if q.member_epoch == 0 {
        journaled::raise_level(broker).await?;
    }

    let beat = ShareBeat {
        member: q.member_id.to_string(),
        epoch: q.member_epoch,
        client_id: head.client_id.as_deref().unwrap_or_default().to_string(),
        client_host: format!("/{}", head.address.ip()),
        rack: q.rack_id.as_deref().map(String::from),
        topics: q
            .subscribed_topic_names
            .as_ref()
            .map(|names| names.iter().map(|name| name.to_string()).collect()),
    };
    match journaled::change(broker, head, &q.group_id, Call::Share(ShareCall::Heartbeat(beat))).await? {
        Answer::ShareHeartbeat(answer) => Ok(answer),
        other => journaled::unexpected(other),
    }
}

fn assignment(parts: Parts) -> Assignment {
    let topics = parts
        .topics()
        .map(|(id, partitions)| TopicPartitions { topic_id: *id, partitions: partitions.clone() });
    Assignment { topic_partitions: topics.collect() }
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    match beat(&broker, &head, &q).await {
        Ok(answer) => ShareGroupHeartbeatResponse {
            member_id: Some(q.member_id),
            member_epoch: answer.epoch,
            heartbeat_interval_ms: answer.interval_ms,
            assignment: answer.assignment.map(assignment),
            ..Default::default()
        },
        Err(Failure { code, message }) => {
            ShareGroupHeartbeatResponse { error_code: code.0, error_message: message, ..Default::default() }
        }
    }
}
