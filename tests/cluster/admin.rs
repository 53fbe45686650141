//! Admin requests and metadata: through any broker, with a broker down, and without a quorum.

use crate::clients::{create, holds, write};
use crate::rig::{ALL, Rig, eventually};
use lipno_tests::client::Client;
use protocol::ErrorCode;
use protocol::message::k32_describe_configs::{DescribeConfigsResponse, request as configs};
use protocol::message::k37_create_partitions::{CreatePartitionsResponse, request as grow};
use protocol::message::k43_elect_leaders::{ElectLeadersResponse, request as elect};
use protocol::message::k45_alter_partition_reassignments::{
    AlterPartitionReassignmentsResponse, request as moves,
};
use protocol::message::k55_describe_quorum::{DescribeQuorumResponse, request as quorum};
use protocol::message::k60_describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};

/// Types of resources.
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

fn at(rig: &Rig, id: i32) -> Client {
    Client::connect(rig[id].ports.kafka)
}

/// Leader, ISR and offline replicas of partition 0.
fn shown(c: &mut Client, topic: &str) -> (i32, Vec<i32>, Vec<i32>) {
    let p = c.metadata(Some(&[topic])).unwrap().topics.remove(0).partitions.remove(0);
    assert_eq!(p.error_code == ErrorCode::LEADER_NOT_AVAILABLE.0, p.leader_id == -1);
    (p.leader_id, p.isr_nodes, p.offline_replicas)
}

fn election(c: &mut Client, topic: &str, election_type: i8) -> ErrorCode {
    let topic_partitions = Some(vec![elect::TopicPartitions { topic: topic.into(), partitions: vec![0] }]);
    let a: ElectLeadersResponse =
        c.call(43, 2, &elect::ElectLeadersRequest { election_type, topic_partitions, timeout_ms: 30_000 });
    ErrorCode(a.replica_election_results[0].partition_result[0].error_code)
}

fn min_isr(c: &mut Client, topic: &str) -> String {
    config(c, (TOPIC, topic), "min.insync.replicas")
}

/// Empty if it has no value.
pub fn config(c: &mut Client, (resource_type, name): (i8, &str), key: &str) -> String {
    let configuration_keys = Some(vec![key.into()]);
    let resources = vec![configs::DescribeConfigsResource {
        resource_type,
        resource_name: name.into(),
        configuration_keys,
    }];
    let a: DescribeConfigsResponse =
        c.call(32, 4, &configs::DescribeConfigsRequest { resources, ..Default::default() });
    assert_eq!(a.results[0].error_code, 0);
    a.results[0].configs.first().and_then(|c| c.value.as_deref()).unwrap_or_default().to_string()
}

fn reassign(c: &mut Client, topic: &str, replicas: &[i32]) -> ErrorCode {
    let partitions =
        vec![moves::ReassignablePartition { partition_index: 0, replicas: Some(replicas.to_vec()) }];
    let topics = vec![moves::ReassignableTopic { name: topic.into(), partitions }];
    let a: AlterPartitionReassignmentsResponse =
        c.call(45, 0, &moves::AlterPartitionReassignmentsRequest { topics, ..Default::default() });
    ErrorCode(a.responses[0].partitions[0].error_code)
}

#[test]
fn each_broker_serves_admin_requests_while_there_is_a_quorum() {
    let mut rig = Rig::three(&[]);
    let [mut a, mut b, mut c] = ALL.map(|id| at(&rig, id));
    for _ in 0..5 {
        a.create_topic("t", 2, &[]).unwrap();
        let topics = vec![grow::CreatePartitionsTopic { name: "t".into(), count: 3, assignments: None }];
        let grown: CreatePartitionsResponse =
            b.call(37, 3, &grow::CreatePartitionsRequest { topics, ..Default::default() });
        assert_eq!((grown.results[0].error_code, min_isr(&mut b, "t").as_str()), (0, "2"));
        let all = b.metadata(Some(&["t"])).unwrap().topics.remove(0).partitions;
        assert!(
            ALL.iter().all(|id| all.iter().any(|p| p.replica_nodes[0] == *id && p.replica_nodes.len() == 3)),
            "{all:?}"
        );
        c.delete_topic("t").unwrap();
        assert!(c.metadata(None).unwrap().topics.is_empty());
    }
    c.ensure_topic("two", 1, &[1, 2], &[]).unwrap();
    assert_eq!(min_isr(&mut c, "two"), "1");
    assert_eq!(reassign(&mut c, "two", &[1, 2]), ErrorCode::NONE);
    assert_eq!(reassign(&mut c, "two", &[1, 4]), ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    let topics = vec![quorum::TopicData {
        topic_name: "__cluster_metadata".into(),
        partitions: vec![Default::default()],
    }];
    let q: DescribeQuorumResponse = c.call(55, 2, &quorum::DescribeQuorumRequest { topics });
    let voters = &q.topics[0].partitions[0].current_voters;
    assert!(ALL.iter().all(|id| voters.iter().any(|v| v.replica_id == *id)), "{q:?}");

    rig.kill(&[1, 2]).unwrap();
    assert_eq!(c.create_topic("late", 1, &[]).unwrap_err().code(), Some(ErrorCode::REQUEST_TIMED_OUT));
    assert_eq!(c.metadata(None).unwrap().topics.len(), 1);
}

#[test]
fn a_dead_broker_is_shown_and_gets_its_lead_back_when_that_is_asked_for() {
    let mut rig = Rig::three(&["auto.leader.rebalance.enable=false"]);
    let mut c = at(&rig, 2);
    c.ensure_topic("t", 1, &[3, 1, 2], &[]).unwrap();
    assert_eq!(election(&mut c, "t", PREFERRED), ErrorCode::ELECTION_NOT_NEEDED);
    rig.kill(&[3]).unwrap();
    eventually("1 leads", || shown(&mut c, "t"), |s| *s == (1, vec![1, 2], vec![3]));
    for (include_fenced_brokers, fenced) in [(false, &[false, false][..]), (true, &[false, false, true])] {
        let a: DescribeClusterResponse =
            c.call(60, 2, &DescribeClusterRequest { include_fenced_brokers, ..Default::default() });
        assert_eq!(a.brokers.iter().map(|b| b.is_fenced).collect::<Vec<_>>(), fenced);
    }
    assert_eq!(election(&mut c, "t", PREFERRED), ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE);
    c.create_topic("meanwhile", 1, &[]).unwrap();
    assert_eq!(shown(&mut c, "meanwhile").2, [3]);
    write(&mut rig.router(), "meanwhile", 0..1);
    rig.heal();
    assert_eq!(election(&mut c, "t", PREFERRED), ErrorCode::NONE);
    assert_eq!(shown(&mut c, "t"), (3, vec![3, 1, 2], vec![]));
}

#[test]
fn a_replica_that_is_behind_leads_only_after_an_unclean_election() {
    let mut rig = Rig::three(&["lake.mode=off"]);
    let (mut r, mut c) = (rig.router(), at(&rig, 1));
    create(&mut r, "t", &[2, 3], &[]);
    write(&mut r, "t", 0..5);
    rig.kill(&[3]).unwrap();
    write(&mut r, "t", 5..10);
    rig.kill(&[2]).unwrap();
    rig.start(&[3]).unwrap();
    eventually("nobody leads", || shown(&mut c, "t"), |s| *s == (-1, vec![], vec![2]));
    assert_eq!(election(&mut c, "t", UNCLEAN), ErrorCode::NONE);
    write(&mut r, "t", 5..7);
    rig.heal();
    rig.equal_replicas().unwrap();
    holds(&mut r, "t", 7);
}
