//! Describes share groups and streams groups, and reads and sets the start offsets of share groups.

use crate::error::{check, only};
use crate::topics::by_topic;
use crate::{Client, ClientError, Destination, Group, GroupMember, Offsets, TopicPartition};
use protocol::ErrorCode;
use protocol::message::k77_share_group_describe::{self as share, ShareGroupDescribeRequest};
use protocol::message::k89_streams_group_describe::{self as streams, StreamsGroupDescribeRequest};
use protocol::message::k90_describe_share_group_offsets::DescribeShareGroupOffsetsRequest;
use protocol::message::k90_describe_share_group_offsets::request::DescribeShareGroupOffsetsRequestGroup;
use protocol::message::k91_alter_share_group_offsets::AlterShareGroupOffsetsRequest;
use protocol::message::k91_alter_share_group_offsets::request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};

impl Group {
    pub fn is_share(&self) -> bool {
        self.protocol == "share"
    }

    fn of_share(group: share::response::DescribedGroup) -> Group {
        let member = |member: &share::response::Member| GroupMember {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: (member.assignment.topic_partitions.iter())
                .flat_map(|topic| {
                    topic.partitions.iter().map(|index| TopicPartition::new(&topic.topic_name, *index))
                })
                .collect(),
        };
        Group {
            state: group.group_state.to_string(),
            protocol: "share",
            members: group.members.iter().map(member).collect(),
        }
    }

    /// A member's partitions are the inputs of its active tasks.
    fn of_streams(group: streams::response::DescribedGroup) -> Group {
        let parts = group.topology.and_then(|topology| topology.subtopologies).unwrap_or_default();
        let inputs =
            |tasks: &streams::response::TaskIds| {
                let part = parts.iter().filter(|part| part.subtopology_id == tasks.subtopology_id);
                let topics = part.flat_map(|part| {
                    part.source_topics
                        .iter()
                        .chain(part.repartition_source_topics.iter().map(|topic| &topic.name))
                });
                Vec::from_iter(topics.flat_map(|topic| {
                    tasks.partitions.iter().map(|index| TopicPartition::new(topic, *index))
                }))
            };
        let member = |member: &streams::response::Member| GroupMember {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: member.assignment.active_tasks.iter().flat_map(inputs).collect(),
        };
        Group {
            state: group.group_state.to_string(),
            protocol: "streams",
            members: group.members.iter().map(member).collect(),
        }
    }
}

/// `None` if the group is of another type, or the broker does not know the type.
pub(crate) fn if_of_type(described: Result<Group, ClientError>) -> Result<Option<Group>, ClientError> {
    match described {
        Err(error) if error.is(ErrorCode::GROUP_ID_NOT_FOUND) || error.is(ErrorCode::UNSUPPORTED_VERSION) => {
            Ok(None)
        }
        found => found.map(Some),
    }
}

impl Client<'_> {
    /// `None` if there is no share group of this name.
    pub async fn share_group(&self, name: &str) -> Result<Option<Group>, ClientError> {
        let request = ShareGroupDescribeRequest { group_ids: vec![name.into()], ..Default::default() };
        let described = self.insist(Destination::Group(name), &request, |answer| {
            let group = only(answer.groups)?;
            check(group.error_code, group.error_message.as_ref()).map(|()| Group::of_share(group))
        });
        if_of_type(described.await)
    }

    /// `None` if there is neither a share group nor a streams group of this name.
    pub async fn share_or_streams_group(&self, name: &str) -> Result<Option<Group>, ClientError> {
        if let Some(group) = self.share_group(name).await? {
            return Ok(Some(group));
        }

        let request = StreamsGroupDescribeRequest { group_ids: vec![name.into()], ..Default::default() };
        let described = self.insist(Destination::Group(name), &request, |answer| {
            let group = only(answer.groups)?;
            check(group.error_code, group.error_message.as_ref()).map(|()| Group::of_streams(group))
        });
        if_of_type(described.await)
    }

    /// The oldest unfinished offsets of a share group in the topics that the caller may see.
    pub async fn share_starts(&self, group: &str) -> Result<Offsets, ClientError> {
        let request = DescribeShareGroupOffsetsRequest {
            groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id: group.into(), topics: None }],
        };
        self.insist(Destination::Group(group), &request, |answer| {
            let group = only(answer.groups)?;
            check(group.error_code, group.error_message.as_ref())?;

            let mut starts = Offsets::new();
            for topic in &group.topics {
                let started = topic.partitions.iter().filter(|partition| partition.start_offset >= 0);
                starts.extend(started.map(|partition| {
                    (
                        TopicPartition::new(&topic.topic_name, partition.partition_index),
                        partition.start_offset,
                    )
                }));
            }
            Ok(starts)
        })
        .await
    }

    /// Sets where a share group without members goes on.
    pub async fn set_share_starts(&self, group: &str, starts: &Offsets) -> Result<(), ClientError> {
        let partitions = starts.iter().map(|(place, start)| {
            (
                place,
                AlterShareGroupOffsetsRequestPartition {
                    partition_index: place.partition,
                    start_offset: *start,
                },
            )
        });
        let topics = by_topic(partitions)
            .into_iter()
            .map(|(topic_name, partitions)| AlterShareGroupOffsetsRequestTopic { topic_name, partitions });
        let request = AlterShareGroupOffsetsRequest { group_id: group.into(), topics: topics.collect() };

        self.insist(Destination::Group(group), &request, |answer| {
            check(answer.error_code, answer.error_message.as_ref())?;
            answer
                .responses
                .iter()
                .flat_map(|topic| &topic.partitions)
                .try_for_each(|partition| check(partition.error_code, None))
        })
        .await
    }
}
