//! ConsumerGroupHeartbeat (68), versions 0-1. A member of a consumer group joins, stays or leaves (KIP-848).

use crate::broker::Broker;
use crate::coordinator::mismatch;
use crate::groups::{self, Reply, Request};
use crate::limits;
use crate::request::Head;
use crate::security::Op;
use protocol::message::k68_consumer_group_heartbeat::response::{Assignment, TopicPartitions};
use protocol::message::k68_consumer_group_heartbeat::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
};
use protocol::{ErrorCode, Str};
use rules::groups::consumer::{HeartbeatRequest, Parts};
use std::sync::Arc;

fn failed(code: ErrorCode, why: impl Into<String>) -> ConsumerGroupHeartbeatResponse {
    let why: String = why.into();
    ConsumerGroupHeartbeatResponse {
        error_code: code.0,
        error_message: Some(Str::from(why)),
        ..Default::default()
    }
}

fn allowed(broker: &Broker, head: &Head, q: &ConsumerGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    let access = head.access(broker);
    access.group(Op::Read, &q.group_id)?;
    q.subscribed_topic_names.iter().flatten().try_for_each(|t| access.topic_name(Op::Describe, t))
}

/// The checks that Kafka makes before it looks at the group.
fn check(version: i16, q: &ConsumerGroupHeartbeatRequest) -> Result<(), &'static str> {
    let is_empty = |t: &Option<Str>| t.as_ref().is_some_and(|t| t.trim().is_empty());
    let names_itself = version >= 1 || q.member_epoch > 0 || q.member_epoch == -1;
    match () {
        () if q.group_id.trim().is_empty() => Err("GroupId can't be empty."),
        () if is_empty(&q.instance_id) => Err("InstanceId can't be empty."),
        () if is_empty(&q.rack_id) => Err("RackId can't be empty."),
        () if names_itself && q.member_id.trim().is_empty() => Err("MemberId can't be empty."),
        () if q.member_epoch == 0 => match () {
            () if q.rebalance_timeout_ms == -1 => {
                Err("RebalanceTimeoutMs must be provided in first request.")
            }
            () if q.topic_partitions.as_ref().is_none_or(|t| !t.is_empty()) => {
                Err("TopicPartitions must be empty when (re-)joining.")
            }
            () if q.subscribed_topic_names.is_none() && q.subscribed_topic_regex.is_none() => {
                Err("Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.")
            }
            () => Ok(()),
        },
        () if q.member_epoch == -2 && q.instance_id.is_none() => Err("InstanceId can't be null."),
        () if q.member_epoch < -2 => Err("MemberEpoch is invalid."),
        () => Ok(()),
    }
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    if let Err(e) = allowed(&broker, &head, &q) {
        return failed(e, "the client may not read this group, or not describe one of its topics");
    }
    if let Err(why) = check(head.version, &q) {
        return failed(ErrorCode::INVALID_REQUEST, why);
    }
    let lengths = [&q.instance_id, &q.rack_id, &q.server_assignor].map(|t| t.as_ref().map_or(0, |t| t.len()));
    let topics = q.subscribed_topic_names.iter().flatten().map(|t| t.len()).sum::<usize>();
    if q.group_id.len() > limits::GROUP_ID_MAX
        || lengths.iter().any(|n| *n > limits::INSTANCE_ID_MAX)
        || q.member_id.len() > limits::MEMBER_ID_MAX
        || topics > limits::MEMBER_METADATA_MAX
    {
        return failed(ErrorCode::INVALID_REQUEST, "a name in the request is too long");
    }
    let text = |t: &Option<Str>| t.as_ref().map(|t| t.to_string());
    let request = HeartbeatRequest {
        // Before version 1 the broker names new members.
        member_id: match q.member_id.is_empty() {
            true => Str::from(broker.fresh_uuid().to_string()).to_string(),
            false => q.member_id.to_string(),
        },
        member_epoch: q.member_epoch,
        instance_id: text(&q.instance_id),
        rack_id: text(&q.rack_id),
        client_id: text(&head.client_id).unwrap_or_default(),
        client_host: format!("/{}", head.address.ip()),
        connection: u64::from(head.address.port()),
        visible_topics: head.access(&broker).visible_topics(),
        rebalance_timeout_ms: Some(q.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: q.subscribed_topic_names.map(|ts| ts.iter().map(|t| t.to_string()).collect()),
        regex: text(&q.subscribed_topic_regex),
        assignor: text(&q.server_assignor),
        owned: q.topic_partitions.map(|ts| Parts::new(ts.into_iter().map(|t| (t.topic_id, t.partitions)))),
    };
    let (group, request) = (q.group_id.to_string(), Box::new(request));
    let answer = groups::ask(&broker, Request::Consumer { group, request }.by(head.who.owner()))
        .await
        .and_then(|reply| match reply {
            Reply::Heartbeat(answer) => Ok(answer),
            other => mismatch(other),
        });
    match answer {
        Err(e) => failed(e, "this broker does not coordinate the group now"),
        Ok(Err((code, why))) => failed(code, why),
        Ok(Ok(a)) => ConsumerGroupHeartbeatResponse {
            member_id: Some(Str::from(a.member_id)),
            member_epoch: a.member_epoch,
            heartbeat_interval_ms: a.heartbeat_interval_ms,
            assignment: a.assignment.map(|parts| Assignment {
                topic_partitions: parts
                    .topics()
                    .map(|(topic_id, ps)| TopicPartitions { topic_id: *topic_id, partitions: ps.clone() })
                    .collect(),
            }),
            ..Default::default()
        },
    }
}
