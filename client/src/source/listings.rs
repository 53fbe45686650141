//! Lists a source's topics, configs, group offsets and ACLs.
//!
//! Invariant: a listing that has failed is an error, and never an empty one. What fails for one topic fails only for that.

use super::Source;
use crate::error::check;
use crate::{Broker, ClientError, Config, Destination, TopicPartition};
use protocol::message::k03_metadata::MetadataRequest;
use protocol::message::k03_metadata::request::MetadataRequestTopic;
use protocol::message::k03_metadata::response::MetadataResponseTopic;
use protocol::message::k09_offset_fetch::OffsetFetchRequest;
use protocol::message::k29_describe_acls::DescribeAclsRequest;
use protocol::message::k29_describe_acls::response::DescribeAclsResource;
use protocol::message::k32_describe_configs::DescribeConfigsRequest;
use protocol::message::k32_describe_configs::request::DescribeConfigsResource;
use protocol::{ErrorCode, Uuid};
use std::collections::BTreeMap;

const TOPIC_RESOURCE: i8 = 2;
/// In a filter of ACLs.
const ANY: i8 = 1;
/// The bit of Read among the authorized operations.
const READ: i32 = 1 << 3;
/// The topics in one DescribeConfigs. Each takes some kilobytes of the answer.
const DESCRIBED_MAX: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourcePartition {
    pub leader: Option<i32>,
    pub leader_epoch: i32,
}

#[derive(Clone, Debug)]
pub struct SourceTopic {
    pub error: ErrorCode,
    /// Zero before Kafka 2.8.
    pub id: Uuid,
    pub partitions: BTreeMap<i32, SourcePartition>,
    /// False only if the source was asked for rights and has said so.
    pub may_be_read: bool,
}

impl SourceTopic {
    fn read(topic: &MetadataResponseTopic) -> SourceTopic {
        let partitions = topic.partitions.iter().map(|partition| {
            let leader = Some(partition.leader_id).filter(|id| *id >= 0);
            (partition.partition_index, SourcePartition { leader, leader_epoch: partition.leader_epoch })
        });
        let rights = topic.topic_authorized_operations;

        SourceTopic {
            error: ErrorCode(topic.error_code),
            id: topic.topic_id,
            partitions: partitions.collect(),
            may_be_read: rights == i32::MIN || rights & READ != 0,
        }
    }
}

#[derive(Clone, Debug)]
pub struct SourceCluster {
    pub id: String,
    pub brokers: Vec<Broker>,
    pub topics: BTreeMap<String, SourceTopic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: i64,
    pub metadata: String,
}

impl Source {
    /// One try. `None` asks for all topics that the login may describe, and `with_rights` for what else it may do with them.
    pub async fn cluster(
        &self,
        topics: Option<&[String]>,
        with_rights: bool,
    ) -> Result<SourceCluster, ClientError> {
        let named = |name: &String| MetadataRequestTopic { name: Some(name.into()), topic_id: Uuid::ZERO };
        let request = MetadataRequest {
            topics: topics.map(|names| names.iter().map(named).collect()),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: with_rights,
            ..Default::default()
        };
        let answer = self.client.exchange(Destination::Any, &request).await?;

        let brokers = answer.brokers.iter().map(|b| Broker::new(b.node_id, &b.host, b.port, b.rack.as_ref()));
        let brokers = Vec::from_iter(brokers);
        let Some(id) = answer.cluster_id.filter(|_| !brokers.is_empty()) else {
            return Err(ClientError::NoAnswer("the source's broker does not know its cluster yet".into()));
        };
        self.client.transport.check_cluster(&id)?;
        self.client.transport.learn(&brokers);

        let topics =
            answer.topics.iter().filter_map(|t| Some((t.name.as_ref()?.to_string(), SourceTopic::read(t))));
        Ok(SourceCluster { id: id.to_string(), brokers, topics: topics.collect() })
    }

    /// The effective configs of each topic.
    pub async fn configs(
        &self,
        topics: &[&str],
    ) -> Result<BTreeMap<String, Result<Vec<Config>, ClientError>>, ClientError> {
        let resource = |name: &&str| DescribeConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: (*name).into(),
            configuration_keys: None,
        };

        let mut all = BTreeMap::new();
        for some in topics.chunks(DESCRIBED_MAX) {
            let request = DescribeConfigsRequest {
                resources: some.iter().map(resource).collect(),
                ..Default::default()
            };
            for described in self.client.exchange(Destination::Any, &request).await?.results {
                let checked = check(described.error_code, described.error_message.as_ref());
                let configs = checked.map(|()| described.configs.into_iter().map(Config::read).collect());
                all.insert(described.resource_name.to_string(), configs);
            }
        }
        Ok(all)
    }

    /// The offsets that a group has committed, with their metadata, in which Kafka Streams keeps its time. With `is_stable`, it
    /// waits for transactions that are about to change them.
    pub async fn committed(
        &self,
        group: &str,
        is_stable: bool,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, ClientError> {
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: None,
            require_stable: is_stable,
            ..Default::default()
        };
        let read = self.client.insist(Destination::Group(group), &request, |answer| {
            check(answer.error_code, None)?;

            let mut offsets = BTreeMap::new();
            for topic in &answer.topics {
                for found in &topic.partitions {
                    check(found.error_code, None)?;
                    let metadata = found.metadata.as_deref().unwrap_or_default().to_string();
                    let place = TopicPartition::new(&topic.name, found.partition_index);
                    offsets.insert(place, CommittedOffset { offset: found.committed_offset, metadata });
                }
            }
            offsets.retain(|_, committed| committed.offset >= 0);
            Ok(offsets)
        });
        read.await
    }

    pub async fn acls(&self) -> Result<Vec<DescribeAclsResource>, ClientError> {
        let request = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };

        let answer = self.client.exchange(Destination::Any, &request).await?;
        check(answer.error_code, answer.error_message.as_ref()).map(|()| answer.resources)
    }
}
