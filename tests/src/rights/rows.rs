//! The table: a request of every served API and version, with the rights that it needs.

use super::Refusal::Hides;
use super::Stage::{
    Consumer, Member, Nothing, Producer, Ruled, ShareMember, Shared, StreamsMember, Transaction,
};
use super::scene::SHARE_MEMBER;
use super::{GROUPS, IDS, Row, Scene, TOPICS};
use crate::client::requests::{
    alter, batch, commit, create, fetch, join, list_offsets, metadata, streams_join, sync, topic,
};
use crate::secure::On::{self, Cluster};
use crate::secure::Op::*;
use crate::secure::{SCRAM_256, all_acls, creation, deletion, upsertion};
use protocol::Str;
use protocol::message::*;

const TIMEOUT_MS: i32 = 120_000;

pub fn rows() -> Vec<Row> {
    let parts = [
        records(),
        views(),
        topics(),
        offsets(),
        members(),
        groups(),
        share_members(),
        share_offsets(),
        streams_groups(),
        transactions(),
        markers(),
        configs(),
        replicas(),
        cluster(),
        quotas(),
        security(),
    ];
    parts.into_iter().flatten().collect()
}

fn records() -> Vec<Row> {
    use k21_delete_records::request::*;
    use k23_offset_for_leader_epoch::request::*;
    use k61_describe_producers::request::*;
    let read = |s: &Scene| {
        let mut request = fetch(&s.topic, 0);
        (request.max_wait_ms, request.topics[0].topic_id) = (0, s.topic_id);
        request
    };
    let delete = |s: &Scene| {
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset: 1 }];
        DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic { name: s.topic.clone(), partitions }],
            timeout_ms: TIMEOUT_MS,
        }
    };
    let epoch = |s: &Scene| OffsetForLeaderEpochRequest {
        replica_id: -1,
        topics: vec![OffsetForLeaderTopic { topic: s.topic.clone(), partitions: vec![Default::default()] }],
    };
    let producers = |s: &Scene| DescribeProducersRequest {
        topics: vec![TopicRequest { name: s.topic.clone(), partition_indexes: vec![0] }],
    };
    vec![
        Row::new("of a record", |s| s.produce(batch(&[b"more"]))).needs(Write, TOPICS).by_id(13).changing(),
        Row::new("in a transaction", |s| s.transactional_produce(1))
            .needs(Write, IDS)
            .needs(Write, TOPICS)
            .on(Transaction)
            .by_id(13)
            .changing(),
        Row::new("of a record", read).needs(Read, TOPICS).by_id(13),
        Row::new("of the end", |s| list_offsets(&s.topic, -1)).needs(Describe, TOPICS),
        Row::new("of a record", delete).needs(Delete, TOPICS).changing(),
        Row::new("of the first epoch", epoch).needs(Describe, TOPICS).or(ClusterAction, Cluster),
        Row::new("of a topic", producers).needs(Read, TOPICS).on(Transaction),
    ]
}

fn views() -> Vec<Row> {
    use k03_metadata::request::*;
    use k75_describe_topic_partitions::request::*;
    let of = |topics| MetadataRequest {
        topics,
        allow_auto_topic_creation: false,
        include_cluster_authorized_operations: true,
        include_topic_authorized_operations: true,
    };
    let named = move |s: &Scene| of(metadata(&[&s.topic], false).topics);
    let by_id = move |s: &Scene| of(Some(vec![MetadataRequestTopic { topic_id: s.topic_id, name: None }]));
    let paged =
        |topics| DescribeTopicPartitionsRequest { topics, response_partition_limit: 2000, cursor: None };
    vec![
        Row::new("by name", named).needs(Describe, TOPICS),
        Row::new("with the cluster's operations", named).needs(Describe, TOPICS).since(8).until(10),
        Row::new("by id", by_id).needs(Describe, TOPICS).since(12).by_id(12),
        Row::new("of all", move |_| of(None)).with(Describe, TOPICS, Hides("topic-")).since(1).listing(),
        Row::new("of an unknown topic", |s| metadata(&[&s.new_topic], true))
            .needs(Describe, TOPICS)
            .needs(Create, TOPICS)
            .or(Create, Cluster)
            .on(Nothing)
            .answered(3)
            .changing(),
        Row::new("by name", move |s| paged(vec![TopicRequest { name: s.topic.clone() }]))
            .needs(Describe, TOPICS),
        Row::new("of all", move |_| paged(Vec::new())).with(Describe, TOPICS, Hides("topic-")).listing(),
    ]
}

fn topics() -> Vec<Row> {
    use k19_create_topics::CreateTopicsRequest;
    use k20_delete_topics::request::*;
    use k37_create_partitions::request::*;
    let new = |s: &Scene| create(vec![topic(&s.new_topic, 1)]);
    let validated = move |s: &Scene| CreateTopicsRequest { validate_only: true, ..new(s) };
    let by_name = |s: &Scene| DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: Some(s.topic.clone()), ..Default::default() }],
        topic_names: vec![s.topic.clone()],
        timeout_ms: TIMEOUT_MS,
    };
    let by_id = move |s: &Scene| DeleteTopicsRequest {
        topics: vec![DeleteTopicState { name: None, topic_id: s.topic_id }],
        ..by_name(s)
    };
    let grow = |s: &Scene| CreatePartitionsRequest {
        topics: vec![CreatePartitionsTopic { name: s.topic.clone(), count: 2, assignments: None }],
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    vec![
        // The 29 of an allowed one is about the configs in the answer.
        Row::new("of a topic", new)
            .needs(Create, TOPICS)
            .or(Create, Cluster)
            .on(Nothing)
            .answered(29)
            .changing(),
        Row::new("only validated", validated)
            .needs(Create, TOPICS)
            .or(Create, Cluster)
            .needs(DescribeConfigs, TOPICS)
            .on(Nothing)
            .since(5),
        Row::new("by name", by_name).needs(Delete, TOPICS).or(Delete, Cluster).changing(),
        Row::new("by id", by_id).needs(Delete, TOPICS).or(Delete, Cluster).since(6).by_id(6).changing(),
        Row::new("of a topic", grow).needs(Alter, TOPICS).changing(),
    ]
}

fn offsets() -> Vec<Row> {
    use k09_offset_fetch::request::*;
    use k47_offset_delete::request::*;
    let write = |s: &Scene| {
        let mut request = commit(&s.group, &s.topic, 0);
        request.topics[0].topic_id = s.topic_id;
        request
    };
    let all = |s: &Scene| OffsetFetchRequest {
        group_id: s.group.clone(),
        topics: None,
        groups: vec![OffsetFetchRequestGroup {
            group_id: s.group.clone(),
            topics: None,
            ..Default::default()
        }],
        require_stable: true,
    };
    let one = move |s: &Scene| {
        let (mut request, name) = (all(s), s.topic.clone());
        request.topics =
            Some(vec![OffsetFetchRequestTopic { name: name.clone(), partition_indexes: vec![0] }]);
        request.groups[0].topics =
            Some(vec![OffsetFetchRequestTopics { name, topic_id: s.topic_id, partition_indexes: vec![0] }]);
        request
    };
    let delete = |s: &Scene| OffsetDeleteRequest {
        group_id: s.group.clone(),
        topics: vec![OffsetDeleteRequestTopic {
            name: s.topic.clone(),
            partitions: vec![Default::default()],
        }],
    };
    vec![
        Row::new("of an offset", write).needs(Read, GROUPS).needs(Read, TOPICS).by_id(10).changing(),
        Row::new("of a topic", one).needs(Describe, GROUPS).needs(Describe, TOPICS).by_id(10),
        Row::new("of all", all)
            .needs(Describe, GROUPS)
            .with(Describe, TOPICS, Hides("committedoffset"))
            .since(2),
        Row::new("of an offset", delete).needs(Delete, GROUPS).needs(Read, TOPICS).changing(),
    ]
}

fn members() -> Vec<Row> {
    use k13_leave_group::request::*;
    let me = |s: &Scene| Str::from(&s.member.member_id);
    let heartbeat = move |s: &Scene| k12_heartbeat::HeartbeatRequest {
        group_id: s.group.clone(),
        generation_id: s.member.generation,
        member_id: me(s),
        group_instance_id: None,
    };
    let leave = move |s: &Scene| LeaveGroupRequest {
        group_id: s.group.clone(),
        member_id: me(s),
        members: vec![MemberIdentity { member_id: me(s), ..Default::default() }],
    };
    let synced = move |s: &Scene| sync(&s.group, &me(s), s.member.generation, &[]);
    vec![
        Row::new("of a new member", |s| join(&s.group, "", Some("static"))).needs(Read, GROUPS).changing(),
        Row::new("of a member", heartbeat).needs(Read, GROUPS).on(Member),
        Row::new("of a member", leave).needs(Read, GROUPS).on(Member).changing(),
        Row::new("of a member", synced).needs(Read, GROUPS).on(Member),
        Row::new("of a new member", Scene::subscription)
            .needs(Read, GROUPS)
            .needs(Describe, TOPICS)
            .changing(),
    ]
}

fn groups() -> Vec<Row> {
    let classic = |s: &Scene| k15_describe_groups::DescribeGroupsRequest {
        groups: vec![s.group.clone()],
        include_authorized_operations: true,
    };
    let modern = |s: &Scene| k69_consumer_group_describe::ConsumerGroupDescribeRequest {
        group_ids: vec![s.group.clone()],
        include_authorized_operations: true,
    };
    let delete = |s: &Scene| k42_delete_groups::DeleteGroupsRequest { groups_names: vec![s.group.clone()] };
    vec![
        Row::new("of a group", |s| s.find(0)).needs(Describe, GROUPS),
        Row::new("of a group", classic).needs(Describe, GROUPS).on(Member),
        Row::new("of a group", modern).needs(Describe, GROUPS).needs(Describe, TOPICS).on(Consumer),
        Row::new("of all", |_| k16_list_groups::ListGroupsRequest::default())
            .with(Describe, GROUPS, Hides("group-"))
            .or(Describe, Cluster)
            .listing(),
        Row::new("of a group", delete).needs(Delete, GROUPS).changing(),
    ]
}

fn share_members() -> Vec<Row> {
    use k78_share_fetch::request::*;
    let describe = |s: &Scene| k77_share_group_describe::ShareGroupDescribeRequest {
        group_ids: vec![s.group.clone()],
        include_authorized_operations: true,
    };
    let open = |s: &Scene| ShareFetchRequest {
        group_id: Some(s.group.clone()),
        member_id: Some(SHARE_MEMBER.into()),
        max_records: 1,
        batch_size: 1,
        topics: vec![FetchTopic { topic_id: s.topic_id, partitions: vec![Default::default()] }],
        ..Default::default()
    };
    let acknowledge = |s: &Scene| k79_share_acknowledge::ShareAcknowledgeRequest {
        group_id: Some(s.group.clone()),
        member_id: Some("MemberWithoutSession00".into()),
        share_session_epoch: 1,
        ..Default::default()
    };
    vec![
        Row::new("of a new member", Scene::share_subscription)
            .needs(Read, GROUPS)
            .needs(Describe, TOPICS)
            .on(Shared)
            .changing(),
        Row::new("of a group", describe).needs(Describe, GROUPS).needs(Describe, TOPICS).on(ShareMember),
        Row::new("at the end", open).needs(Read, GROUPS).needs(Read, TOPICS).on(ShareMember).by_id(1),
        Row::new("without a session", acknowledge).needs(Read, GROUPS).on(ShareMember).answered(122),
    ]
}

fn share_offsets() -> Vec<Row> {
    use k90_describe_share_group_offsets::request::*;
    use k92_delete_share_group_offsets::request::*;
    let of = |s: &Scene, topics| DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup { group_id: s.group.clone(), topics }],
    };
    let one = move |s: &Scene| {
        of(
            s,
            Some(vec![DescribeShareGroupOffsetsRequestTopic {
                topic_name: s.topic.clone(),
                partitions: vec![0],
            }]),
        )
    };
    let delete = |s: &Scene| DeleteShareGroupOffsetsRequest {
        group_id: s.group.clone(),
        topics: vec![DeleteShareGroupOffsetsRequestTopic { topic_name: s.topic.clone() }],
    };
    vec![
        Row::new("of a topic", one).needs(Describe, GROUPS).needs(Describe, TOPICS).on(Shared),
        Row::new("of all", move |s| of(s, None))
            .needs(Describe, GROUPS)
            .with(Describe, TOPICS, Hides("topic-"))
            .on(Shared),
        Row::new("of a partition", |s| s.share_start(0))
            .needs(Read, GROUPS)
            .needs(Read, TOPICS)
            .on(Shared)
            .changing(),
        Row::new("of a topic", delete).needs(Delete, GROUPS).needs(Read, TOPICS).on(Shared).changing(),
    ]
}

fn streams_groups() -> Vec<Row> {
    let describe = |s: &Scene| k89_streams_group_describe::StreamsGroupDescribeRequest {
        group_ids: vec![s.group.clone()],
        include_authorized_operations: true,
    };
    vec![
        Row::new("of a new member", |s| streams_join(&s.group, &s.topic))
            .needs(Read, GROUPS)
            .needs(Describe, TOPICS)
            .changing(),
        Row::new("of a group", describe).needs(Describe, GROUPS).needs(Describe, TOPICS).on(StreamsMember),
    ]
}

fn transactions() -> Vec<Row> {
    use k28_txn_offset_commit::request::*;
    let idempotent =
        |s: &Scene| k22_init_producer_id::InitProducerIdRequest { transactional_id: None, ..s.init() };
    let offset = |s: &Scene| TxnOffsetCommitRequest {
        transactional_id: s.id.clone(),
        group_id: s.group.clone(),
        producer_id: s.producer_id,
        producer_epoch: s.producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: s.topic.clone(),
            partitions: vec![Default::default()],
        }],
        ..Default::default()
    };
    let describe = |s: &Scene| k65_describe_transactions::DescribeTransactionsRequest {
        transactional_ids: vec![s.id.clone()],
    };
    vec![
        Row::new("of a transactional id", |s| s.find(1)).needs(Describe, IDS).on(Producer).since(1),
        Row::new("without an id", idempotent).needs(IdempotentWrite, Cluster).or(Write, TOPICS).on(Nothing),
        Row::new("with an id", Scene::init).needs(Write, IDS).on(Producer).changing(),
        Row::new("of a client", Scene::add_partition)
            .needs(Write, IDS)
            .needs(Write, TOPICS)
            .on(Producer)
            .until(3)
            .changing(),
        Row::new("of a broker", Scene::add_partition)
            .needs(ClusterAction, Cluster)
            .on(Producer)
            .since(4)
            .changing(),
        Row::new("of a group", Scene::add_group)
            .needs(Write, IDS)
            .needs(Read, GROUPS)
            .on(Producer)
            .changing(),
        Row::new("of an offset", offset)
            .needs(Write, IDS)
            .needs(Read, GROUPS)
            .needs(Read, TOPICS)
            .on(Transaction)
            .changing(),
        Row::new("of an open one", describe)
            .needs(Describe, IDS)
            .with(Describe, TOPICS, Hides("topic-"))
            .on(Transaction),
        Row::new("of all", |_| k66_list_transactions::ListTransactionsRequest::default())
            .with(Describe, IDS, Hides("id-"))
            .on(Transaction)
            .listing(),
    ]
}

fn markers() -> Vec<Row> {
    use k27_write_txn_markers::request::*;
    let end = |s: &Scene| k26_end_txn::EndTxnRequest {
        transactional_id: s.id.clone(),
        producer_id: s.producer_id,
        producer_epoch: s.producer_epoch,
        committed: true,
    };
    let abort = |s: &Scene| WriteTxnMarkersRequest {
        markers: vec![WritableTxnMarker {
            producer_id: s.producer_id,
            producer_epoch: s.producer_epoch,
            topics: vec![WritableTxnMarkerTopic { name: s.topic.clone(), partition_indexes: vec![0] }],
            ..Default::default()
        }],
    };
    vec![
        Row::new("by a commit", end).needs(Write, IDS).on(Transaction).changing(),
        Row::new("of an abort", abort)
            .needs(Alter, Cluster)
            .or(ClusterAction, Cluster)
            .on(Transaction)
            .changing(),
    ]
}

fn configs() -> Vec<Row> {
    use k32_describe_configs::request::*;
    use k33_alter_configs::request::*;
    use k44_incremental_alter_configs::IncrementalAlterConfigsRequest;
    let kinds: [(_, On<'static>, i8, fn(&Scene) -> Str, &'static str); 4] = [
        ("of a topic", TOPICS, 2, |s| s.topic.clone(), "delete.retention.ms"),
        ("of a group", GROUPS, 32, |s| s.group.clone(), "consumer.heartbeat.interval.ms"),
        ("of a broker", Cluster, 4, |_| "1".into(), "log.cleaner.backoff.ms"),
        ("of all brokers", Cluster, 4, |_| "".into(), "log.cleaner.backoff.ms"),
    ];
    // A broker's config outlives the scene, so each scene has another value.
    let value = |s: &Scene| (5001 + s.number).to_string();
    let mut rows = Vec::new();
    for (label, on, resource_type, name, key) in kinds {
        let describe = move |s: &Scene| {
            let resource = DescribeConfigsResource {
                resource_type,
                resource_name: name(s),
                configuration_keys: Some(vec![key.into()]),
            };
            DescribeConfigsRequest { resources: vec![resource], ..Default::default() }
        };
        let replace = move |s: &Scene| {
            let mut configs = vec![AlterableConfig { name: key.into(), value: Some(value(s).into()) }];
            // Kafka has this one set for all brokers, and refuses a list without it.
            if name(s).is_empty() {
                configs.push(AlterableConfig { name: "min.insync.replicas".into(), value: Some("1".into()) });
            }
            AlterConfigsRequest {
                resources: vec![AlterConfigsResource { resource_type, resource_name: name(s), configs }],
                validate_only: false,
            }
        };
        let set = move |s: &Scene| {
            let mut resource = alter(&name(s), key, 0, Some(&value(s)));
            resource.resource_type = resource_type;
            IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false }
        };
        let stage = if on == TOPICS { super::Stage::Stored } else { Nothing };
        rows.push(Row::new(label, describe).needs(DescribeConfigs, on).on(stage));
        rows.push(Row::new(label, replace).needs(AlterConfigs, on).on(stage).changing());
        rows.push(Row::new(label, set).needs(AlterConfigs, on).on(stage).changing());
    }
    let list = |_: &Scene| k74_list_config_resources::ListConfigResourcesRequest { resource_types: vec![2] };
    rows.push(Row::new("of all", list).needs(DescribeConfigs, Cluster).listing());
    rows
}

/// One broker has nothing to move or to elect, so these change nothing even if they are allowed.
fn replicas() -> Vec<Row> {
    use k34_alter_replica_log_dirs::request::*;
    use k35_describe_log_dirs::request::*;
    use k43_elect_leaders::request::*;
    use k45_alter_partition_reassignments::request::*;
    use k46_list_partition_reassignments::ListPartitionReassignmentsRequest;
    let place = |s: &Scene| {
        let topics = vec![AlterReplicaLogDirTopic { name: s.topic.clone(), partitions: vec![0] }];
        AlterReplicaLogDirsRequest {
            dirs: vec![AlterReplicaLogDir { path: "/no/such/folder".into(), topics }],
        }
    };
    let dirs = |s: &Scene| DescribeLogDirsRequest {
        topics: Some(vec![DescribableLogDirTopic { topic: s.topic.clone(), partitions: vec![0] }]),
    };
    let elect = |s: &Scene| ElectLeadersRequest {
        topic_partitions: Some(vec![TopicPartitions { topic: s.topic.clone(), partitions: vec![0] }]),
        ..Default::default()
    };
    let assign = |s: &Scene| {
        let partitions = vec![ReassignablePartition { partition_index: 0, replicas: Some(vec![1]) }];
        AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic { name: s.topic.clone(), partitions }],
            ..Default::default()
        }
    };
    vec![
        Row::new("to an unknown folder", place).needs(Alter, Cluster).answered(57),
        Row::new("without an error code", dirs).with(Describe, Cluster, Hides("topic-")).until(2),
        Row::new("of a topic", dirs).needs(Describe, Cluster).since(3),
        Row::new("of who leads", elect).needs(Alter, Cluster).answered(84),
        Row::new("as it is", assign).needs(Alter, Cluster),
        Row::new("of all", |_| ListPartitionReassignmentsRequest::default())
            .needs(Describe, Cluster)
            .on(Nothing),
    ]
}

fn cluster() -> Vec<Row> {
    use k55_describe_quorum::request::*;
    use k57_update_features::request::*;
    let versions = |_: &Scene| k18_api_versions::ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
    };
    let quorum = |_: &Scene| DescribeQuorumRequest {
        topics: vec![TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![Default::default()],
        }],
    };
    let features = |_: &Scene| {
        let update =
            FeatureUpdateKey { feature: "group.version".into(), max_version_level: 1, ..Default::default() };
        UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() }
    };
    let brokers = |_: &Scene| k60_describe_cluster::DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..Default::default()
    };
    vec![
        Row::new("of all", versions).on(Nothing),
        Row::new("of the metadata", quorum).needs(Describe, Cluster).on(Nothing),
        Row::new("as it is", features).needs(Alter, Cluster).on(Nothing),
        Row::new("of an unknown broker", |_| k64_unregister_broker::UnregisterBrokerRequest {
            broker_id: 77,
        })
        .needs(Alter, Cluster)
        .on(Nothing)
        .answered(102),
        Row::new("in another cluster", |_| k80_add_raft_voter::AddRaftVoterRequest {
            cluster_id: Some("other".into()),
            timeout_ms: 30_000,
            ack_when_committed: true,
            ..Default::default()
        })
        .needs(Alter, Cluster)
        .on(Nothing)
        .answered(104),
        Row::new("in another cluster", |_| k81_remove_raft_voter::RemoveRaftVoterRequest {
            cluster_id: Some("other".into()),
            ..Default::default()
        })
        .needs(Alter, Cluster)
        .on(Nothing)
        .answered(104),
        Row::new("with its operations", brokers).on(Nothing),
    ]
}

fn quotas() -> Vec<Row> {
    use k48_describe_client_quotas::request::*;
    use k49_alter_client_quotas::request::*;
    let describe = |s: &Scene| {
        let user =
            ComponentData { entity_type: "user".into(), match_type: 0, match_: Some(Str::from(&s.name)) };
        DescribeClientQuotasRequest { components: vec![user], strict: true }
    };
    let set = |s: &Scene| {
        let entity = vec![EntityData { entity_type: "user".into(), entity_name: Some(Str::from(&s.name)) }];
        let ops = vec![OpData { key: "producer_byte_rate".into(), value: 1e6, remove: false }];
        AlterClientQuotasRequest { entries: vec![EntryData { entity, ops }], validate_only: false }
    };
    vec![
        Row::new("of a user", describe).needs(DescribeConfigs, Cluster).on(Nothing),
        Row::new("of a user", set).needs(AlterConfigs, Cluster).on(Nothing).changing(),
    ]
}

fn security() -> Vec<Row> {
    use k50_describe_user_scram_credentials::request::*;
    let handshake = |_: &Scene| k17_sasl_handshake::SaslHandshakeRequest { mechanism: "PLAIN".into() };
    let authenticate = |_: &Scene| k36_sasl_authenticate::SaslAuthenticateRequest::default();
    let user = |s: &Scene| DescribeUserScramCredentialsRequest {
        users: Some(vec![UserName { name: Str::from(&s.name) }]),
    };
    let new_user = |s: &Scene| k51_alter_user_scram_credentials::AlterUserScramCredentialsRequest {
        deletions: Vec::new(),
        upsertions: vec![upsertion(SCRAM_256, &s.name, "a password")],
    };
    vec![
        Row::new("after the login", handshake).on(Nothing).answered(34),
        Row::new("after the login", authenticate).on(Nothing).answered(34),
        Row::new("of all", |_| all_acls()).needs(Describe, Cluster).on(Ruled).listing(),
        Row::new("of one", |s| creation(&[s.acl()])).needs(Alter, Cluster).on(Nothing).changing(),
        Row::new("of one", |s| deletion(&[s.acl()])).needs(Alter, Cluster).on(Ruled).changing(),
        Row::new("of an unknown user", user).needs(Describe, Cluster).on(Nothing).answered(91),
        Row::new("of a new user", new_user).needs(Alter, Cluster).on(Nothing).changing(),
    ]
}
