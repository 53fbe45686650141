//! What tools ask of any cluster: users, rights, quotas, elections, reassignments, features. One broker without an authorizer has
//! an answer to each.

use crate::admin::topic;
use crate::both::Both;
use protocol::message::k17_sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use protocol::message::k29_describe_acls::{DescribeAclsRequest, DescribeAclsResponse};
use protocol::message::k30_create_acls::request::AclCreation;
use protocol::message::k30_create_acls::{CreateAclsRequest, CreateAclsResponse};
use protocol::message::k31_delete_acls::request::DeleteAclsFilter;
use protocol::message::k31_delete_acls::{DeleteAclsRequest, DeleteAclsResponse};
use protocol::message::k34_alter_replica_log_dirs::request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use protocol::message::k34_alter_replica_log_dirs::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
};
use protocol::message::k36_sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use protocol::message::k43_elect_leaders::request::TopicPartitions;
use protocol::message::k43_elect_leaders::{ElectLeadersRequest, ElectLeadersResponse};
use protocol::message::k45_alter_partition_reassignments::request::{
    ReassignablePartition, ReassignableTopic,
};
use protocol::message::k45_alter_partition_reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};
use protocol::message::k46_list_partition_reassignments::request::ListPartitionReassignmentsTopics;
use protocol::message::k46_list_partition_reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use protocol::message::k50_describe_user_scram_credentials::request::UserName;
use protocol::message::k50_describe_user_scram_credentials::{
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use protocol::message::k57_update_features::request::FeatureUpdateKey;
use protocol::message::k57_update_features::{UpdateFeaturesRequest, UpdateFeaturesResponse};

/// Resource types, pattern types, operations and permissions are numbers: 1 is any, 2 and 3 are ordinary ones.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const READ: i8 = 3;
const ALLOW: i8 = 3;

pub fn run(b: &mut Both) {
    topic(b, "probed", 2, &[]);
    rights(b);
    leaders(b);
    crate::quotas::run(b);
    users(b);
    features(b);
}

fn rights(b: &mut Both) {
    b.ask::<_, SaslHandshakeResponse>(17, &[0, 1], "on an open listener", |_, _| SaslHandshakeRequest {
        mechanism: "PLAIN".into(),
    });
    b.ask::<_, SaslAuthenticateResponse>(36, &[0, 2], "on an open listener", |_, _| {
        SaslAuthenticateRequest { auth_bytes: b"\0user\0secret".as_slice().into() }
    });
    b.ask::<_, DescribeAclsResponse>(29, &[1, 3], "all", |_, _| DescribeAclsRequest {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
    });
    b.ask::<_, CreateAclsResponse>(30, &[1, 3], "one", |_, _| CreateAclsRequest {
        creations: vec![AclCreation {
            resource_type: TOPIC,
            resource_name: "probed".into(),
            resource_pattern_type: LITERAL,
            principal: "User:a".into(),
            host: "*".into(),
            operation: READ,
            permission_type: ALLOW,
        }],
    });
    b.ask::<_, DeleteAclsResponse>(31, &[1, 3], "all", |_, _| DeleteAclsRequest {
        filters: vec![DeleteAclsFilter {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        }],
    });
}

fn leaders(b: &mut Both) {
    let elect = |topic: &str, partitions: &[i32], election_type| ElectLeadersRequest {
        election_type,
        topic_partitions: Some(vec![TopicPartitions { topic: topic.into(), partitions: partitions.into() }]),
        ..Default::default()
    };
    type E = ElectLeadersResponse;
    b.ask::<_, E>(43, &[0, 2], "the preferred ones lead", |_, _| elect("probed", &[0, 1], 0));
    b.ask::<_, E>(43, &[1, 2], "unclean", |_, _| elect("probed", &[0], 1));
    b.ask::<_, E>(43, &[2], "an unknown partition", |_, _| elect("probed", &[0, 9], 0));
    b.ask::<_, E>(43, &[2], "an unknown topic", |_, _| elect("nowhere", &[0], 0));
    b.ask::<_, E>(43, &[0, 2], "everywhere", |_, _| ElectLeadersRequest {
        topic_partitions: None,
        ..Default::default()
    });
    let assign =
        |topic: &str, partition_index, replicas: Option<Vec<i32>>| AlterPartitionReassignmentsRequest {
            topics: vec![ReassignableTopic {
                name: topic.into(),
                partitions: vec![ReassignablePartition { partition_index, replicas }],
            }],
            ..Default::default()
        };
    type A = AlterPartitionReassignmentsResponse;
    b.ask::<_, A>(45, &[0, 1], "as it is", |_, _| assign("probed", 0, Some(vec![1])));
    b.ask::<_, A>(45, &[0], "to an unknown broker", |_, _| assign("probed", 0, Some(vec![9])));
    b.ask::<_, A>(45, &[0], "twice to one broker", |_, _| assign("probed", 0, Some(vec![1, 1])));
    b.ask::<_, A>(45, &[0], "to none", |_, _| assign("probed", 0, Some(vec![])));
    b.ask::<_, A>(45, &[0, 1], "cancelled", |_, _| assign("probed", 0, None));
    b.ask::<_, A>(45, &[0], "an unknown partition", |_, _| assign("probed", 9, Some(vec![1])));
    b.ask::<_, A>(45, &[0], "an unknown topic", |_, _| assign("nowhere", 0, Some(vec![1])));
    type L = ListPartitionReassignmentsResponse;
    let list = |topics| ListPartitionReassignmentsRequest { topics, ..Default::default() };
    b.ask::<_, L>(46, &[0], "all", |_, _| list(None));
    b.ask::<_, L>(46, &[0], "of a topic", |_, _| {
        list(Some(vec![ListPartitionReassignmentsTopics {
            name: "probed".into(),
            partition_indexes: vec![0, 9],
        }]))
    });
    let place = |path: &str, topic: &str, partition| AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: path.into(),
            topics: vec![AlterReplicaLogDirTopic { name: topic.into(), partitions: vec![partition] }],
        }],
    };
    type D = AlterReplicaLogDirsResponse;
    b.ask::<_, D>(34, &[1, 2], "to an unknown folder", |_, _| place("/no/such/folder", "probed", 0));
    b.ask::<_, D>(34, &[1, 2], "an unknown topic", |_, _| place("/no/such/folder", "nowhere", 0));
}

fn users(b: &mut Both) {
    type U = DescribeUserScramCredentialsResponse;
    let users = |users| DescribeUserScramCredentialsRequest { users };
    b.ask::<_, U>(50, &[0], "all", |_, _| users(None));
    b.ask::<_, U>(50, &[0], "none", |_, _| users(Some(vec![])));
    b.ask::<_, U>(50, &[0], "unknown ones", |_, _| {
        users(Some(vec![UserName { name: "a".into() }, UserName { name: "b".into() }]))
    });
}

fn features(b: &mut Both) {
    let update = |feature: &str, max_version_level| UpdateFeaturesRequest {
        feature_updates: vec![FeatureUpdateKey {
            feature: feature.into(),
            max_version_level,
            ..Default::default()
        }],
        validate_only: true,
        ..Default::default()
    };
    type U = UpdateFeaturesResponse;
    b.ask::<_, U>(57, &[1, 2], "as it is", |_, _| update("transaction.version", 2));
    b.ask::<_, U>(57, &[1, 2], "a level that there is not", |_, _| update("transaction.version", 99));
    b.ask::<_, U>(57, &[1, 2], "an unknown feature", |_, _| update("no.such", 1));
    b.ask::<_, U>(57, &[1, 2], "none", |_, _| UpdateFeaturesRequest {
        validate_only: true,
        ..Default::default()
    });
}
