//! The APIs that `Client::ask` knows by the type of the request.

use protocol::{Message, message};

/// A request with its key, the version that this client speaks, and its response.
pub trait Request: Message {
    const KEY: i16;
    const VERSION: i16;
    type Response: Message;
}

macro_rules! requests {
    ($($key:literal v $version:literal in $module:ident: $request:ident => $response:ident;)*) => {
        $(impl Request for message::$module::$request {
            const KEY: i16 = $key;
            const VERSION: i16 = $version;
            type Response = message::$module::$response;
        })*
    };
}

requests! {
    0 v 12 in k00_produce: ProduceRequest => ProduceResponse;
    1 v 12 in k01_fetch: FetchRequest => FetchResponse;
    2 v 8 in k02_list_offsets: ListOffsetsRequest => ListOffsetsResponse;
    3 v 12 in k03_metadata: MetadataRequest => MetadataResponse;
    8 v 9 in k08_offset_commit: OffsetCommitRequest => OffsetCommitResponse;
    9 v 9 in k09_offset_fetch: OffsetFetchRequest => OffsetFetchResponse;
    10 v 4 in k10_find_coordinator: FindCoordinatorRequest => FindCoordinatorResponse;
    11 v 9 in k11_join_group: JoinGroupRequest => JoinGroupResponse;
    12 v 4 in k12_heartbeat: HeartbeatRequest => HeartbeatResponse;
    13 v 5 in k13_leave_group: LeaveGroupRequest => LeaveGroupResponse;
    14 v 5 in k14_sync_group: SyncGroupRequest => SyncGroupResponse;
    15 v 6 in k15_describe_groups: DescribeGroupsRequest => DescribeGroupsResponse;
    16 v 5 in k16_list_groups: ListGroupsRequest => ListGroupsResponse;
    17 v 1 in k17_sasl_handshake: SaslHandshakeRequest => SaslHandshakeResponse;
    18 v 4 in k18_api_versions: ApiVersionsRequest => ApiVersionsResponse;
    19 v 7 in k19_create_topics: CreateTopicsRequest => CreateTopicsResponse;
    20 v 6 in k20_delete_topics: DeleteTopicsRequest => DeleteTopicsResponse;
    21 v 2 in k21_delete_records: DeleteRecordsRequest => DeleteRecordsResponse;
    22 v 4 in k22_init_producer_id: InitProducerIdRequest => InitProducerIdResponse;
    23 v 4 in k23_offset_for_leader_epoch: OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse;
    24 v 3 in k24_add_partitions_to_txn: AddPartitionsToTxnRequest => AddPartitionsToTxnResponse;
    25 v 4 in k25_add_offsets_to_txn: AddOffsetsToTxnRequest => AddOffsetsToTxnResponse;
    26 v 5 in k26_end_txn: EndTxnRequest => EndTxnResponse;
    27 v 2 in k27_write_txn_markers: WriteTxnMarkersRequest => WriteTxnMarkersResponse;
    28 v 5 in k28_txn_offset_commit: TxnOffsetCommitRequest => TxnOffsetCommitResponse;
    29 v 3 in k29_describe_acls: DescribeAclsRequest => DescribeAclsResponse;
    30 v 3 in k30_create_acls: CreateAclsRequest => CreateAclsResponse;
    31 v 3 in k31_delete_acls: DeleteAclsRequest => DeleteAclsResponse;
    32 v 4 in k32_describe_configs: DescribeConfigsRequest => DescribeConfigsResponse;
    33 v 2 in k33_alter_configs: AlterConfigsRequest => AlterConfigsResponse;
    34 v 2 in k34_alter_replica_log_dirs: AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse;
    35 v 5 in k35_describe_log_dirs: DescribeLogDirsRequest => DescribeLogDirsResponse;
    36 v 2 in k36_sasl_authenticate: SaslAuthenticateRequest => SaslAuthenticateResponse;
    37 v 3 in k37_create_partitions: CreatePartitionsRequest => CreatePartitionsResponse;
    42 v 2 in k42_delete_groups: DeleteGroupsRequest => DeleteGroupsResponse;
    43 v 2 in k43_elect_leaders: ElectLeadersRequest => ElectLeadersResponse;
    44 v 1 in k44_incremental_alter_configs: IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse;
    45 v 1 in k45_alter_partition_reassignments: AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse;
    46 v 0 in k46_list_partition_reassignments: ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse;
    47 v 0 in k47_offset_delete: OffsetDeleteRequest => OffsetDeleteResponse;
    48 v 1 in k48_describe_client_quotas: DescribeClientQuotasRequest => DescribeClientQuotasResponse;
    49 v 1 in k49_alter_client_quotas: AlterClientQuotasRequest => AlterClientQuotasResponse;
    50 v 0 in k50_describe_user_scram_credentials: DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse;
    51 v 0 in k51_alter_user_scram_credentials: AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse;
    55 v 2 in k55_describe_quorum: DescribeQuorumRequest => DescribeQuorumResponse;
    64 v 0 in k64_unregister_broker: UnregisterBrokerRequest => UnregisterBrokerResponse;
    57 v 2 in k57_update_features: UpdateFeaturesRequest => UpdateFeaturesResponse;
    60 v 2 in k60_describe_cluster: DescribeClusterRequest => DescribeClusterResponse;
    61 v 0 in k61_describe_producers: DescribeProducersRequest => DescribeProducersResponse;
    65 v 0 in k65_describe_transactions: DescribeTransactionsRequest => DescribeTransactionsResponse;
    66 v 2 in k66_list_transactions: ListTransactionsRequest => ListTransactionsResponse;
    68 v 1 in k68_consumer_group_heartbeat: ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse;
    69 v 1 in k69_consumer_group_describe: ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse;
    74 v 1 in k74_list_config_resources: ListConfigResourcesRequest => ListConfigResourcesResponse;
    75 v 0 in k75_describe_topic_partitions: DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse;
    76 v 1 in k76_share_group_heartbeat: ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse;
    77 v 1 in k77_share_group_describe: ShareGroupDescribeRequest => ShareGroupDescribeResponse;
    78 v 2 in k78_share_fetch: ShareFetchRequest => ShareFetchResponse;
    79 v 2 in k79_share_acknowledge: ShareAcknowledgeRequest => ShareAcknowledgeResponse;
    80 v 1 in k80_add_raft_voter: AddRaftVoterRequest => AddRaftVoterResponse;
    81 v 0 in k81_remove_raft_voter: RemoveRaftVoterRequest => RemoveRaftVoterResponse;
    88 v 0 in k88_streams_group_heartbeat: StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse;
    89 v 0 in k89_streams_group_describe: StreamsGroupDescribeRequest => StreamsGroupDescribeResponse;
    90 v 1 in k90_describe_share_group_offsets: DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse;
    91 v 0 in k91_alter_share_group_offsets: AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse;
    92 v 0 in k92_delete_share_group_offsets: DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse;
}
