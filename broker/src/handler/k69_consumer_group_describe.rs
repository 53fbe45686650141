//! ConsumerGroupDescribe (69), versions 0-1. Members of groups of the consumer protocol, with their current and target
//! assignments.

use super::authorized;
use crate::broker::Broker;
use crate::coordinator::mismatch;
use crate::groups::{self, Reply, Request};
use crate::log_text;
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::{Access, Op};
use protocol::ids::TopicId;
use protocol::message::k69_consumer_group_describe::response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use protocol::message::k69_consumer_group_describe::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse,
};
use protocol::{ErrorCode, Str};
use rules::groups::consumer::{ConsumerMemberView, Parts};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Topics that are gone are left out; one that the client may not see is an error.
fn assignment(access: Access<'_>, parts: &Parts) -> Result<Assignment, ErrorCode> {
    let mut topic_partitions = Vec::new();
    for (id, partitions) in parts.topics() {
        let topic_name = match access.topic_by_id(Op::Describe, TopicId(*id)) {
            Err(ErrorCode::UNKNOWN_TOPIC_ID) => continue,
            topic => Str::from(topic?.name.to_string()),
        };
        topic_partitions.push(TopicPartitions { topic_id: *id, topic_name, partitions: partitions.clone() });
    }
    Ok(Assignment { topic_partitions })
}

fn member(access: Access<'_>, m: ConsumerMemberView) -> Result<Member, ErrorCode> {
    Ok(Member {
        member_id: Str::from(m.id),
        instance_id: m.facts.instance_id.map(Str::from),
        rack_id: m.facts.rack_id.map(Str::from),
        member_epoch: m.epoch,
        client_id: Str::from(m.facts.client_id),
        client_host: Str::from(m.facts.client_host),
        subscribed_topic_names: m.facts.topics.iter().map(Str::from).collect(),
        subscribed_topic_regex: Some(m.facts.regex.map_or_else(Str::default, Str::from)),
        assignment: assignment(access, &m.assigned)?,
        target_assignment: assignment(access, &m.target)?,
        member_type: i8::from(m.facts.classic.is_none()),
    })
}

async fn describe(broker: &Broker, head: &Head, name: &str) -> Result<DescribedGroup, ErrorCode> {
    let access = head.access(broker);
    access.group(Op::Describe, name)?;
    if name.is_empty() {
        return Err(ErrorCode::INVALID_GROUP_ID);
    }
    let g = match groups::ask_within(
        broker,
        Request::DescribeConsumer { group: name.to_string() },
        head.reply_room(),
    )
    .await?
    {
        Reply::Consumer(view) => view.ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?,
        other => return mismatch(other),
    };
    Ok(DescribedGroup {
        group_state: Str::from_static(g.state.name()),
        group_epoch: g.epoch,
        assignment_epoch: g.target_epoch,
        assignor_name: Str::from_static(g.assignor),
        members: g.members.into_iter().map(|m| member(access, m)).collect::<Result<_, _>>()?,
        ..Default::default()
    })
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: ConsumerGroupDescribeRequest,
) -> Report<ConsumerGroupDescribeResponse> {
    let (mut groups, mut seen) = (Items::new(&head), BTreeSet::new());
    for name in q.group_ids.iter().filter(|g| seen.insert(*g)) {
        let group_id = name.clone();
        let authorized_operations =
            authorized::group(head.access(&broker), name, q.include_authorized_operations);
        groups.push(&match head.checked(describe(&broker, &head, name).await)? {
            Ok(a) => DescribedGroup { group_id, authorized_operations, ..a },
            Err(e) => {
                let text = || Str::from(format!("Group {} not found.", log_text::logged(name)));
                let error_message = (e == ErrorCode::GROUP_ID_NOT_FOUND).then(text);
                DescribedGroup { group_id, error_code: e.0, error_message, ..Default::default() }
            }
        })?;
    }
    Ok(groups.within(ConsumerGroupDescribeResponse::default()))
}
