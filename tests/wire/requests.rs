//! Well-formed requests of every API: to be sent as they are, cut, bent, or repeated.

pub use lipno_tests::client::requests::*;

use bytes::Bytes;
use lipno_tests::client::encode;
use protocol::Str;
use protocol::message::*;

use k01_fetch::request::{FetchRequest, ForgottenTopic};
use k09_offset_fetch::request::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use k13_leave_group::request::{LeaveGroupRequest, MemberIdentity};
use k19_create_topics::request::CreateTopicsRequest;
use k20_delete_topics::request::{DeleteTopicState, DeleteTopicsRequest};
use k21_delete_records::request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use k23_offset_for_leader_epoch::request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use k32_describe_configs::request::{DescribeConfigsRequest, DescribeConfigsResource};
use k37_create_partitions::request::{CreatePartitionsRequest, CreatePartitionsTopic};
use k44_incremental_alter_configs::request::IncrementalAlterConfigsRequest;
use k55_describe_quorum::request::{DescribeQuorumRequest, PartitionData, TopicData};
use k75_describe_topic_partitions::request::{DescribeTopicPartitionsRequest, TopicRequest};

fn offset_fetch() -> OffsetFetchRequest {
    let topics = vec![OffsetFetchRequestTopic { name: "t".into(), partition_indexes: vec![0] }];
    let of_group =
        vec![OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0], ..Default::default() }];
    let g = OffsetFetchRequestGroup { group_id: "g".into(), topics: Some(of_group), ..Default::default() };
    OffsetFetchRequest { group_id: "g".into(), topics: Some(topics), groups: vec![g], ..Default::default() }
}

fn leave() -> LeaveGroupRequest {
    let m = MemberIdentity { member_id: "m".into(), ..Default::default() };
    LeaveGroupRequest { group_id: "g".into(), member_id: "m".into(), members: vec![m] }
}

/// A request of an API, as it would be in a version; none if the API is not here.
fn body(key: i16, v: i16) -> Option<Bytes> {
    let text: Str = "t".into();
    let enc = |b: Bytes| Some(b);
    macro_rules! of {
        ($q:expr) => {
            enc(encode(key, v, 7, Some("wire"), &$q))
        };
    }
    match key {
        0 => of!(produce("t", 0, batch(&[b"x"]), 1)),
        1 => of!(FetchRequest {
            forgotten_topics_data: vec![ForgottenTopic {
                topic: text,
                partitions: vec![3],
                ..Default::default()
            }],
            max_wait_ms: 1,
            ..fetch("t", 0)
        }),
        2 => of!(list_offsets("t", 1)),
        3 => of!(metadata(&["t"], false)),
        8 => of!(commit("g", "t", 1)),
        9 => of!(offset_fetch()),
        10 => of!(k10_find_coordinator::FindCoordinatorRequest {
            key: "g".into(),
            coordinator_keys: vec!["g".into()],
            ..Default::default()
        }),
        11 => of!(join("g", "", None)),
        12 => of!(k12_heartbeat::HeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            ..Default::default()
        }),
        13 => of!(leave()),
        14 => of!(sync("g", "m", 1, &[("m", Bytes::from_static(b"a"))])),
        15 => {
            of!(k15_describe_groups::DescribeGroupsRequest { groups: vec!["g".into()], ..Default::default() })
        }
        16 => of!(k16_list_groups::ListGroupsRequest {
            states_filter: vec!["Stable".into()],
            ..Default::default()
        }),
        18 => of!(k18_api_versions::ApiVersionsRequest {
            client_software_name: "wire".into(),
            client_software_version: "1".into(),
        }),
        _ => admin_body(key, v).or_else(|| probe_body(key, v)),
    }
}

fn admin_body(key: i16, v: i16) -> Option<Bytes> {
    let enc = |b: Bytes| Some(b);
    macro_rules! of {
        ($q:expr) => {
            enc(encode(key, v, 7, Some("wire"), &$q))
        };
    }
    match key {
        19 => of!(CreateTopicsRequest {
            validate_only: true,
            ..create(vec![configured("c", &[("retention.ms", "5")])])
        }),
        20 => of!(DeleteTopicsRequest {
            topics: vec![DeleteTopicState { name: Some("no".into()), ..Default::default() }],
            topic_names: vec!["no".into()],
            timeout_ms: 1,
        }),
        21 => of!(DeleteRecordsRequest {
            topics: vec![DeleteRecordsTopic {
                name: "t".into(),
                partitions: vec![DeleteRecordsPartition { partition_index: 0, offset: 0 }],
            }],
            timeout_ms: 1,
        }),
        22 => of!(k22_init_producer_id::InitProducerIdRequest {
            transaction_timeout_ms: 1,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        }),
        23 => of!(OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![OffsetForLeaderTopic {
                topic: "t".into(),
                partitions: vec![OffsetForLeaderPartition { current_leader_epoch: -1, ..Default::default() }],
            }],
        }),
        24..=28 | 61 | 65 | 66 => transaction_body(key, v),
        33 | 35 | 47 | 68 | 69 | 74 => group_and_config_body(key, v),
        76..=79 | 90..=92 => share_body(key, v),
        88 | 89 => Some(streams_body(key, v)),
        32 => of!(DescribeConfigsRequest {
            resources: vec![DescribeConfigsResource {
                resource_type: 2,
                resource_name: "t".into(),
                configuration_keys: Some(vec!["retention.ms".into()]),
            }],
            ..Default::default()
        }),
        37 => of!(CreatePartitionsRequest {
            topics: vec![CreatePartitionsTopic { name: "t".into(), count: 2, assignments: None }],
            timeout_ms: 1,
            validate_only: true,
        }),
        42 => of!(k42_delete_groups::DeleteGroupsRequest { groups_names: vec!["no".into()] }),
        44 => of!(IncrementalAlterConfigsRequest {
            resources: vec![alter("t", "retention.ms", 0, Some("9"))],
            validate_only: true,
        }),
        55 => of!(DescribeQuorumRequest {
            topics: vec![TopicData {
                topic_name: "__cluster_metadata".into(),
                partitions: vec![PartitionData { partition_index: 0 }],
            }],
        }),
        60 => of!(k60_describe_cluster::DescribeClusterRequest { endpoint_type: 1, ..Default::default() }),
        75 => of!(DescribeTopicPartitionsRequest {
            topics: vec![TopicRequest { name: "t".into() }],
            response_partition_limit: 10,
            ..Default::default()
        }),
        _ => None,
    }
}

/// Of a transactional id that nobody has.
fn transaction_body(key: i16, v: i16) -> Option<Bytes> {
    macro_rules! of {
        ($q:expr) => {
            Some(encode(key, v, 7, Some("wire"), &$q))
        };
    }
    match key {
        24 => {
            use k24_add_partitions_to_txn::request::{
                AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
            };
            let topics = vec![AddPartitionsToTxnTopic { name: "t".into(), partitions: vec![0] }];
            of!(k24_add_partitions_to_txn::AddPartitionsToTxnRequest {
                transactions: vec![AddPartitionsToTxnTransaction {
                    transactional_id: "no".into(),
                    topics: topics.clone(),
                    ..Default::default()
                }],
                v3_and_below_transactional_id: "no".into(),
                v3_and_below_topics: topics,
                ..Default::default()
            })
        }
        25 => of!(k25_add_offsets_to_txn::AddOffsetsToTxnRequest {
            transactional_id: "no".into(),
            group_id: "g".into(),
            ..Default::default()
        }),
        26 => of!(k26_end_txn::EndTxnRequest { transactional_id: "no".into(), ..Default::default() }),
        27 => {
            use k27_write_txn_markers::request::{WritableTxnMarker, WritableTxnMarkerTopic};
            of!(k27_write_txn_markers::WriteTxnMarkersRequest {
                markers: vec![WritableTxnMarker {
                    producer_id: 900,
                    topics: vec![WritableTxnMarkerTopic { name: "no".into(), partition_indexes: vec![0] }],
                    ..Default::default()
                }],
            })
        }
        28 => {
            use k28_txn_offset_commit::request::{
                TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
            };
            of!(k28_txn_offset_commit::TxnOffsetCommitRequest {
                transactional_id: "no".into(),
                group_id: "g".into(),
                generation_id: -1,
                topics: vec![TxnOffsetCommitRequestTopic {
                    name: "t".into(),
                    partitions: vec![TxnOffsetCommitRequestPartition::default()],
                }],
                ..Default::default()
            })
        }
        61 => of!(k61_describe_producers::DescribeProducersRequest {
            topics: vec![k61_describe_producers::request::TopicRequest {
                name: "t".into(),
                partition_indexes: vec![0],
            }],
        }),
        65 => of!(k65_describe_transactions::DescribeTransactionsRequest {
            transactional_ids: vec!["no".into()],
        }),
        66 => {
            of!(k66_list_transactions::ListTransactionsRequest { duration_filter: -1, ..Default::default() })
        }
        _ => None,
    }
}

/// Of groups that nobody is in, and of configs.
fn group_and_config_body(key: i16, v: i16) -> Option<Bytes> {
    macro_rules! of {
        ($q:expr) => {
            Some(encode(key, v, 7, Some("wire"), &$q))
        };
    }
    match key {
        33 => {
            use k33_alter_configs::request::{AlterConfigsResource, AlterableConfig};
            let configs = vec![AlterableConfig { name: "retention.ms".into(), value: Some("1".into()) }];
            let resource = AlterConfigsResource { resource_type: 2, resource_name: "no".into(), configs };
            of!(k33_alter_configs::AlterConfigsRequest { resources: vec![resource], ..Default::default() })
        }
        35 => of!(k35_describe_log_dirs::DescribeLogDirsRequest {
            topics: Some(vec![k35_describe_log_dirs::request::DescribableLogDirTopic {
                topic: "t".into(),
                partitions: vec![0],
            }]),
        }),
        47 => {
            use k47_offset_delete::request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
            let partitions = vec![OffsetDeleteRequestPartition { partition_index: 0 }];
            let topics = vec![OffsetDeleteRequestTopic { name: "t".into(), partitions }];
            of!(k47_offset_delete::OffsetDeleteRequest { group_id: "g".into(), topics })
        }
        68 => of!(k68_consumer_group_heartbeat::ConsumerGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: "no".into(),
            member_epoch: 1,
            ..Default::default()
        }),
        69 => of!(k69_consumer_group_describe::ConsumerGroupDescribeRequest {
            group_ids: vec!["g".into()],
            ..Default::default()
        }),
        74 => of!(k74_list_config_resources::ListConfigResourcesRequest {
            resource_types: if v > 0 { vec![2, 4] } else { Vec::new() },
        }),
        _ => None,
    }
}

/// Of a share group that nobody is in.
fn share_body(key: i16, v: i16) -> Option<Bytes> {
    macro_rules! of {
        ($q:expr) => {
            Some(encode(key, v, 7, Some("wire"), &$q))
        };
    }
    match key {
        76 => of!(k76_share_group_heartbeat::ShareGroupHeartbeatRequest {
            group_id: "share".into(),
            member_id: "no".into(),
            member_epoch: 1,
            subscribed_topic_names: Some(vec!["t".into()]),
            ..Default::default()
        }),
        77 => of!(k77_share_group_describe::ShareGroupDescribeRequest {
            group_ids: vec!["share".into()],
            ..Default::default()
        }),
        78 => {
            use k78_share_fetch::request::{FetchPartition, FetchTopic, ShareFetchRequest};
            let partition =
                FetchPartition { acknowledgement_batches: vec![Default::default()], ..Default::default() };
            of!(ShareFetchRequest {
                group_id: Some("share".into()),
                member_id: Some("no".into()),
                share_session_epoch: 1,
                topics: vec![FetchTopic { partitions: vec![partition], ..Default::default() }],
                forgotten_topics_data: vec![Default::default()],
                ..Default::default()
            })
        }
        79 => {
            use k79_share_acknowledge::request::*;
            let partition = AcknowledgePartition {
                partition_index: 0,
                acknowledgement_batches: vec![Default::default()],
            };
            of!(ShareAcknowledgeRequest {
                group_id: Some("share".into()),
                member_id: Some("no".into()),
                share_session_epoch: 1,
                topics: vec![AcknowledgeTopic { partitions: vec![partition], ..Default::default() }],
                ..Default::default()
            })
        }
        90 => {
            use k90_describe_share_group_offsets::request::*;
            let topic = DescribeShareGroupOffsetsRequestTopic { topic_name: "t".into(), partitions: vec![0] };
            let group =
                DescribeShareGroupOffsetsRequestGroup { group_id: "share".into(), topics: Some(vec![topic]) };
            of!(DescribeShareGroupOffsetsRequest { groups: vec![group] })
        }
        91 => {
            use k91_alter_share_group_offsets::request::*;
            let topic = AlterShareGroupOffsetsRequestTopic {
                topic_name: "t".into(),
                partitions: vec![Default::default()],
            };
            of!(AlterShareGroupOffsetsRequest { group_id: "share".into(), topics: vec![topic] })
        }
        92 => {
            use k92_delete_share_group_offsets::request::*;
            let topic = DeleteShareGroupOffsetsRequestTopic { topic_name: "t".into() };
            of!(DeleteShareGroupOffsetsRequest { group_id: "share".into(), topics: vec![topic] })
        }
        _ => None,
    }
}

/// Of a streams group whose source topic is missing, so that no internal topic is created.
fn streams_body(key: i16, v: i16) -> Bytes {
    use k88_streams_group_heartbeat::request::{CopartitionGroup, TopicInfo};
    if key == 89 {
        let describe = k89_streams_group_describe::StreamsGroupDescribeRequest {
            group_ids: vec!["streams".into()],
            ..Default::default()
        };
        return encode(key, v, 7, Some("wire"), &describe);
    }

    let mut join = streams_join("streams", "no");
    for part in join.topology.iter_mut().flat_map(|topology| &mut topology.subtopologies) {
        part.state_changelog_topics = vec![TopicInfo { name: "changelog".into(), ..Default::default() }];
        part.copartition_groups = vec![CopartitionGroup { source_topics: vec![0], ..Default::default() }];
    }
    encode(key, v, 7, Some("wire"), &join)
}

/// What tools ask of any cluster.
fn probe_body(key: i16, v: i16) -> Option<Bytes> {
    macro_rules! of {
        ($q:expr) => {
            Some(encode(key, v, 7, Some("wire"), &$q))
        };
    }
    match key {
        17 => of!(k17_sasl_handshake::SaslHandshakeRequest { mechanism: "PLAIN".into() }),
        29 => of!(k29_describe_acls::DescribeAclsRequest::default()),
        30 => of!(k30_create_acls::CreateAclsRequest { creations: vec![Default::default()] }),
        31 => of!(k31_delete_acls::DeleteAclsRequest { filters: vec![Default::default()] }),
        34 => of!(k34_alter_replica_log_dirs::AlterReplicaLogDirsRequest {
            dirs: vec![k34_alter_replica_log_dirs::request::AlterReplicaLogDir {
                topics: vec![Default::default()],
                ..Default::default()
            }],
        }),
        36 => of!(k36_sasl_authenticate::SaslAuthenticateRequest::default()),
        43 => of!(k43_elect_leaders::ElectLeadersRequest {
            topic_partitions: Some(vec![Default::default()]),
            ..Default::default()
        }),
        45 => of!(k45_alter_partition_reassignments::AlterPartitionReassignmentsRequest {
            topics: vec![Default::default()],
            ..Default::default()
        }),
        46 => of!(k46_list_partition_reassignments::ListPartitionReassignmentsRequest::default()),
        48 => of!(k48_describe_client_quotas::DescribeClientQuotasRequest {
            components: vec![Default::default()],
            ..Default::default()
        }),
        49 => of!(k49_alter_client_quotas::AlterClientQuotasRequest {
            entries: vec![k49_alter_client_quotas::request::EntryData {
                entity: vec![Default::default()],
                ops: vec![Default::default()],
            }],
            ..Default::default()
        }),
        50 => of!(k50_describe_user_scram_credentials::DescribeUserScramCredentialsRequest {
            users: Some(vec![Default::default()]),
        }),
        51 => of!(k51_alter_user_scram_credentials::AlterUserScramCredentialsRequest {
            deletions: vec![Default::default()],
            upsertions: vec![Default::default()],
        }),
        57 => of!(k57_update_features::UpdateFeaturesRequest {
            feature_updates: vec![Default::default()],
            ..Default::default()
        }),
        64 => of!(k64_unregister_broker::UnregisterBrokerRequest { broker_id: 77 }),
        80 => of!(k80_add_raft_voter::AddRaftVoterRequest {
            voter_id: 1,
            listeners: vec![Default::default()],
            ..Default::default()
        }),
        81 => of!(k81_remove_raft_voter::RemoveRaftVoterRequest { voter_id: 1, ..Default::default() }),
        _ => None,
    }
}

/// (key, version, request without its length) for every version of every served API.
pub fn all() -> Vec<(i16, i16, Bytes)> {
    let mut out = Vec::new();
    for key in protocol::api::SERVED {
        let api = protocol::api::served(*key).unwrap();
        for v in api.min..=api.max {
            out.push((*key, v, body(*key, v).unwrap_or_else(|| panic!("no request for API {key}"))));
        }
    }
    out
}
