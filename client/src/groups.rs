//! Lists, describes and deletes consumer groups, and reads and sets their offsets.

use crate::error::{check, only};
use crate::newer_groups::if_of_type;
use crate::topics::by_topic;
use crate::{Client, ClientError, Destination, Offsets, TopicPartition};
use bytes::Bytes;
use protocol::message::data::ConsumerProtocolAssignment;
use protocol::message::k08_offset_commit::OffsetCommitRequest;
use protocol::message::k08_offset_commit::request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::message::k09_offset_fetch::OffsetFetchRequest;
use protocol::message::k15_describe_groups::{self as classic, DescribeGroupsRequest};
use protocol::message::k16_list_groups::ListGroupsRequest;
use protocol::message::k42_delete_groups::DeleteGroupsRequest;
use protocol::message::k69_consumer_group_describe::{self as newer, ConsumerGroupDescribeRequest};
use protocol::primitive::Reader;
use protocol::{ErrorCode, Message};

#[derive(Clone, Debug)]
pub struct ListedGroup {
    pub name: String,
    pub state: String,
    /// `classic`, `consumer` for the protocol of KIP-848, `share` or `streams`.
    pub protocol: String,
    pub coordinator: i32,
}

#[derive(Clone, Debug)]
pub struct GroupMember {
    pub id: String,
    pub client_id: String,
    pub host: String,
    pub partitions: Vec<TopicPartition>,
}

#[derive(Clone, Debug)]
pub struct Group {
    pub state: String,
    /// As in `ListedGroup`.
    pub protocol: &'static str,
    pub members: Vec<GroupMember>,
}

/// Empty if the bytes are no consumer's assignment, as in a group of Kafka Connect.
fn assigned(bytes: &Bytes) -> Vec<TopicPartition> {
    let mut reader = Reader::new(bytes);
    // Later versions only add fields at the end.
    let assignment = reader.i16().and_then(|_| ConsumerProtocolAssignment::decode(&mut reader, 0));

    let topics = assignment.unwrap_or_default().assigned_partitions;
    topics
        .iter()
        .flat_map(|t| t.partitions.iter().map(|index| TopicPartition::new(&t.topic, *index)))
        .collect()
}

impl Group {
    fn of_classic(group: classic::response::DescribedGroup) -> Group {
        let member = |member: &classic::response::DescribedGroupMember| GroupMember {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: if group.protocol_type == "consumer" {
                assigned(&member.member_assignment)
            } else {
                Vec::new()
            },
        };
        Group {
            state: group.group_state.to_string(),
            protocol: "classic",
            members: group.members.iter().map(member).collect(),
        }
    }

    fn of_newer(group: newer::response::DescribedGroup) -> Group {
        let member = |member: &newer::response::Member| GroupMember {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: (member.assignment.topic_partitions.iter())
                .flat_map(|t| t.partitions.iter().map(|index| TopicPartition::new(&t.topic_name, *index)))
                .collect(),
        };
        Group {
            state: group.group_state.to_string(),
            protocol: "consumer",
            members: group.members.iter().map(member).collect(),
        }
    }
}

impl Client<'_> {
    /// The groups of all live brokers, in the order of their names.
    pub async fn groups(&self) -> Result<Vec<ListedGroup>, ClientError> {
        let mut all = Vec::new();
        for broker in self.brokers().await?.brokers {
            let request = ListGroupsRequest::default();
            let listed = self.insist(Destination::Broker(broker.id), &request, |answer| {
                check(answer.error_code, None).map(|()| answer.groups)
            });

            all.extend(listed.await?.into_iter().map(|group| ListedGroup {
                name: group.group_id.to_string(),
                state: group.group_state.to_string(),
                protocol: group.group_type.to_lowercase(),
                coordinator: broker.id,
            }));
        }

        all.sort_by(|left, right| left.name.cmp(&right.name));
        all.dedup_by(|left, right| left.name == right.name);
        Ok(all)
    }

    /// `None` if there is no such group.
    pub async fn group(&self, name: &str) -> Result<Option<Group>, ClientError> {
        let request = ConsumerGroupDescribeRequest { group_ids: vec![name.into()], ..Default::default() };
        let newer = self.insist(Destination::Group(name), &request, |answer| {
            let group = only(answer.groups)?;
            check(group.error_code, group.error_message.as_ref()).map(|()| Group::of_newer(group))
        });
        if let Some(group) = if_of_type(newer.await)? {
            return Ok(Some(group));
        }

        let request = DescribeGroupsRequest { groups: vec![name.into()], ..Default::default() };
        let classic = self.insist(Destination::Group(name), &request, |answer| {
            let group = only(answer.groups)?;
            check(group.error_code, group.error_message.as_ref())?;
            Ok((group.group_state != "Dead").then(|| Group::of_classic(group)))
        });
        match classic.await? {
            Some(group) => Ok(Some(group)),
            None => self.share_or_streams_group(name).await,
        }
    }

    pub async fn delete_group(&self, name: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest { groups_names: vec![name.into()] };
        self.insist(Destination::Group(name), &request, |answer| {
            check(only(answer.results)?.error_code, None)
        })
        .await
    }

    /// The offsets that a group has committed in the topics that the caller may see.
    pub async fn committed(&self, group: &str) -> Result<Offsets, ClientError> {
        let request = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
        self.insist(Destination::Group(group), &request, |answer| {
            check(answer.error_code, None)?;

            let mut offsets = Offsets::new();
            for topic in &answer.topics {
                for found in &topic.partitions {
                    check(found.error_code, None)?;
                    let place = TopicPartition::new(&topic.name, found.partition_index);
                    offsets.extend((found.committed_offset >= 0).then_some((place, found.committed_offset)));
                }
            }
            Ok(offsets)
        })
        .await
    }

    /// Sets the offsets of a group that has no members.
    pub async fn set_offsets(&self, group: &str, offsets: &Offsets) -> Result<(), ClientError> {
        self.commit(group, "", -1, offsets).await.map_err(|error| match error.code() {
            Some(ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::REBALANCE_IN_PROGRESS) => {
                ErrorCode::NON_EMPTY_GROUP.into()
            }
            _ => error,
        })
    }

    pub(crate) async fn commit(
        &self,
        group: &str,
        member: &str,
        epoch: i32,
        offsets: &Offsets,
    ) -> Result<(), ClientError> {
        let partitions = offsets.iter().map(|(place, offset)| {
            let partition = OffsetCommitRequestPartition {
                partition_index: place.partition,
                committed_offset: *offset,
                committed_leader_epoch: -1,
                committed_metadata: None,
            };
            (place, partition)
        });
        let topics = by_topic(partitions).into_iter();
        let request = OffsetCommitRequest {
            group_id: group.into(),
            generation_id_or_member_epoch: epoch,
            member_id: member.into(),
            topics: topics
                .map(|(name, partitions)| OffsetCommitRequestTopic { name, partitions, ..Default::default() })
                .collect(),
            ..Default::default()
        };

        self.insist(Destination::Group(group), &request, |answer| {
            answer
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .try_for_each(|p| check(p.error_code, None))
        })
        .await
    }
}
