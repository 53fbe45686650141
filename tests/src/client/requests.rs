//! Ordinary requests, for tests to send as they are or to change. Without a number they are about partition 0.

use super::Client;
use bytes::Bytes;
use protocol::Records;
use protocol::message::k88_streams_group_heartbeat::request::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use protocol::message::*;
use protocol::records::{BatchBuilder, Codec, NewRecord};

use k00_produce::request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use k01_fetch::request::{FetchPartition, FetchRequest, FetchTopic};
use k02_list_offsets::request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use k03_metadata::request::{MetadataRequest, MetadataRequestTopic};
use k08_offset_commit::request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use k11_join_group::request::{JoinGroupRequest, JoinGroupRequestProtocol};
use k14_sync_group::request::{SyncGroupRequest, SyncGroupRequestAssignment};
use k19_create_topics::request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use k19_create_topics::response::CreateTopicsResponse;
use k44_incremental_alter_configs::request::{AlterConfigsResource, AlterableConfig};

pub fn batch(values: &[&[u8]]) -> Bytes {
    compressed(Codec::None, values)
}

pub fn compressed(codec: Codec, values: &[&[u8]]) -> Bytes {
    let mut b = BatchBuilder::new(codec);
    for v in values {
        b.push(NewRecord { timestamp: 1, key: Some(b"k"), value: Some(v), headers: &[] });
    }
    b.finish().unwrap()
}

pub fn produce(topic: &str, partition: i32, records: Bytes, acks: i16) -> ProduceRequest {
    let p = PartitionProduceData { index: partition, records: Some(Records::Bytes(records)) };
    let t = TopicProduceData { name: topic.into(), partition_data: vec![p], ..Default::default() };
    ProduceRequest { acks, timeout_ms: 30_000, topic_data: vec![t], ..Default::default() }
}

pub fn fetch(topic: &str, offset: i64) -> FetchRequest {
    let p = FetchPartition {
        partition: 0,
        fetch_offset: offset,
        partition_max_bytes: 1 << 20,
        current_leader_epoch: -1,
        last_fetched_epoch: -1,
        ..Default::default()
    };
    let t = FetchTopic { topic: topic.into(), partitions: vec![p], ..Default::default() };
    FetchRequest {
        replica_id: -1,
        max_wait_ms: 10_000,
        min_bytes: 1,
        max_bytes: 1 << 20,
        session_epoch: -1,
        topics: vec![t],
        ..Default::default()
    }
}

pub fn topic(name: &str, partitions: i32) -> CreatableTopic {
    CreatableTopic {
        name: name.into(),
        num_partitions: partitions,
        replication_factor: 1,
        ..Default::default()
    }
}

pub fn create(topics: Vec<CreatableTopic>) -> CreateTopicsRequest {
    CreateTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() }
}

pub fn make_topic(c: &mut Client, name: &str, partitions: i32) {
    let a: CreateTopicsResponse = c.call(19, 7, &create(vec![topic(name, partitions)]));
    assert_eq!(a.topics[0].error_code, 0, "{name}: {:?}", a.topics[0].error_message);
}

pub fn configured(name: &str, configs: &[(&str, &str)]) -> CreatableTopic {
    let configs = configs
        .iter()
        .map(|(k, v)| CreatableTopicConfig { name: (*k).into(), value: Some((*v).into()) })
        .collect();
    CreatableTopic { configs, ..topic(name, 1) }
}

pub fn metadata(names: &[&str], create: bool) -> MetadataRequest {
    let topics = names
        .iter()
        .map(|n| MetadataRequestTopic { name: Some((*n).into()), ..Default::default() })
        .collect();
    MetadataRequest { topics: Some(topics), allow_auto_topic_creation: create, ..Default::default() }
}

pub fn commit(group: &str, topic: &str, offset: i64) -> OffsetCommitRequest {
    let p = OffsetCommitRequestPartition {
        committed_offset: offset,
        committed_leader_epoch: -1,
        committed_metadata: Some("m".into()),
        ..Default::default()
    };
    let t = OffsetCommitRequestTopic { name: topic.into(), partitions: vec![p], ..Default::default() };
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        retention_time_ms: -1,
        topics: vec![t],
        ..Default::default()
    }
}

pub fn join(group: &str, member: &str, instance: Option<&str>) -> JoinGroupRequest {
    let p = JoinGroupRequestProtocol { name: "range".into(), metadata: Bytes::from_static(b"meta") };
    JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        member_id: member.into(),
        group_instance_id: instance.map(Into::into),
        protocol_type: "consumer".into(),
        protocols: vec![p],
        ..Default::default()
    }
}

pub fn sync(group: &str, member: &str, generation: i32, to: &[(&str, Bytes)]) -> SyncGroupRequest {
    let assignments = to
        .iter()
        .map(|(m, a)| SyncGroupRequestAssignment { member_id: (*m).into(), assignment: a.clone() })
        .collect();
    SyncGroupRequest {
        group_id: group.into(),
        generation_id: generation,
        member_id: member.into(),
        protocol_type: Some("consumer".into()),
        protocol_name: Some("range".into()),
        assignments,
        ..Default::default()
    }
}

pub fn list_offsets(topic: &str, timestamp: i64) -> ListOffsetsRequest {
    let p = ListOffsetsPartition { timestamp, current_leader_epoch: -1, ..Default::default() };
    let t = ListOffsetsTopic { name: topic.into(), partitions: vec![p] };
    ListOffsetsRequest { replica_id: -1, topics: vec![t], ..Default::default() }
}

pub fn alter(resource: &str, name: &str, operation: i8, value: Option<&str>) -> AlterConfigsResource {
    let c = AlterableConfig { name: name.into(), config_operation: operation, value: value.map(Into::into) };
    AlterConfigsResource { resource_type: 2, resource_name: resource.into(), configs: vec![c] }
}

/// The first heartbeat of a member of a streams group whose topology only reads `topic`.
pub fn streams_join(group: &str, topic: &str) -> StreamsGroupHeartbeatRequest {
    let part =
        Subtopology { subtopology_id: "0".into(), source_topics: vec![topic.into()], ..Default::default() };
    StreamsGroupHeartbeatRequest {
        group_id: group.into(),
        member_id: "member".into(),
        rebalance_timeout_ms: 600_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![part] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process".into()),
        ..Default::default()
    }
}
