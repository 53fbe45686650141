//! ShareGroupDescribe (77), version 1. The members of share groups, with their partitions.

use super::authorized;
use crate::broker::Broker;
use crate::groups::journaled::{self, Answer, Call, Failure, ShareCall};
use crate::request::Head;
use crate::room::{Items, Report};
use crate::security::{Access, Op};
use protocol::ids::TopicId;
use protocol::message::k77_share_group_describe::response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use protocol::message::k77_share_group_describe::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use protocol::{ErrorCode, Str};
use rules::groups::share::ShareMember;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Topics that are gone are left out; one that the client may not see is an error.
fn member(access: Access<'_>, id: String, member: ShareMember) -> Result<Member, ErrorCode> {
    let mut topic_partitions = Vec::new();
    for (topic_id, partitions) in member.assigned.topics() {
        let topic_name = match access.topic_by_id(Op::Describe, TopicId(*topic_id)) {
            Err(ErrorCode::UNKNOWN_TOPIC_ID) => continue,
            topic => Str::from(&*topic?.name),
        };
        topic_partitions.push(TopicPartitions {
            topic_id: *topic_id,
            topic_name,
            partitions: partitions.clone(),
        });
    }

    Ok(Member {
        member_id: Str::from(id),
        rack_id: member.rack.map(Str::from),
        member_epoch: member.epoch,
        client_id: Str::from(member.client_id),
        client_host: Str::from(member.client_host),
        subscribed_topic_names: member.topics.into_iter().map(Str::from).collect(),
        assignment: Assignment { topic_partitions },
    })
}

async fn describe(broker: &Broker, head: &Head, name: &str) -> Result<DescribedGroup, Failure> {
    let access = head.access(broker);
    access.group(Op::Describe, name)?;
    let group = match journaled::read(broker, head, name, Call::Share(ShareCall::Describe)).await? {
        Answer::ShareGroup(group) => group,
        other => return journaled::unexpected(other),
    };

    Ok(DescribedGroup {
        group_state: Str::from_static(group.state),
        group_epoch: group.epochs.group,
        assignment_epoch: group.epochs.target,
        assignor_name: Str::from_static("simple"),
        members: group
            .members
            .into_iter()
            .map(|(id, one)| member(access, id, one))
            .collect::<Result<_, _>>()?,
        ..Default::default()
    })
}

pub async fn handle(
    broker: Arc<Broker>,
    head: Head,
    q: ShareGroupDescribeRequest,
) -> Report<ShareGroupDescribeResponse> {
    let mut groups = Items::new(&head);
    let mut seen = BTreeSet::new();
    for name in q.group_ids.iter().filter(|name| seen.insert(*name)) {
        let group_id = name.clone();
        groups.push(&match journaled::checked(&head, describe(&broker, &head, name).await)? {
            Ok(group) => {
                let authorized_operations =
                    authorized::group(head.access(&broker), name, q.include_authorized_operations);
                DescribedGroup { group_id, authorized_operations, ..group }
            }
            Err(Failure { code, message }) => {
                DescribedGroup { group_id, error_code: code.0, error_message: message, ..Default::default() }
            }
        })?;
    }
    Ok(groups.within(ShareGroupDescribeResponse::default()))
}
