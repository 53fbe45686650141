//! Three brokers of each: answers of brokers that do not lead, redirects, a failover, moves and an election.
//!
//! Whoever started the brokers also kills them: it reads `do kill N` and `do start N` from standard output, and says with a line
//! on standard input that both sides are done.

use crate::admin::{creatable, create, metadata};
use crate::both::{Both, Side, rest};
use crate::produce::{Batch, at, deletion, epoch_end, fetch_one, init, list, request};
use crate::{groups, modern, transactions};
use protocol::message::k00_produce::ProduceResponse;
use protocol::message::k01_fetch::FetchResponse;
use protocol::message::k01_fetch::request::FetchPartition;
use protocol::message::k02_list_offsets::ListOffsetsResponse;
use protocol::message::k03_metadata::MetadataResponse;
use protocol::message::k09_offset_fetch::OffsetFetchResponse;
use protocol::message::k10_find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use protocol::message::k11_join_group::JoinGroupResponse;
use protocol::message::k12_heartbeat::HeartbeatResponse;
use protocol::message::k15_describe_groups::{DescribeGroupsRequest, DescribeGroupsResponse};
use protocol::message::k19_create_topics::CreateTopicsResponse;
use protocol::message::k19_create_topics::request::{CreatableReplicaAssignment, CreatableTopic};
use protocol::message::k21_delete_records::DeleteRecordsResponse;
use protocol::message::k22_init_producer_id::InitProducerIdResponse;
use protocol::message::k23_offset_for_leader_epoch::OffsetForLeaderEpochResponse;
use protocol::message::k26_end_txn::EndTxnResponse;
use protocol::message::k42_delete_groups::{DeleteGroupsRequest, DeleteGroupsResponse};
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
use protocol::message::k61_describe_producers::request::TopicRequest;
use protocol::message::k61_describe_producers::{DescribeProducersRequest, DescribeProducersResponse};
use protocol::message::k68_consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;

/// Topics of one partition: its replicas, and `min.insync.replicas`. Broker 3 is the one that dies.
const TOPICS: [(&str, &[i32], &str); 4] =
    [("moving", &[1], "1"), ("everywhere", &[3, 1, 2], "2"), ("alone", &[3], "1"), ("pair", &[1, 3], "2")];

pub fn run(b: &mut Both) {
    topics(b);
    b.turn_to(3);
    wait(b, "everywhere", 3, 3);
    partition(b, "everywhere", "at the leader");
    b.turn_to(1);
    partition(b, "everywhere", crate::deviations::AT_A_FOLLOWER);
    partition(b, "alone", "without a replica");
    coordinators(b);
    b.turn_to(1);
    failover(b);
    reassignments(b);
    election(b);
}

fn assigned(name: &str, replicas: &[i32], min_isr: &str) -> CreatableTopic {
    let assignments = vec![CreatableReplicaAssignment { partition_index: 0, broker_ids: replicas.to_vec() }];
    CreatableTopic {
        replication_factor: -1,
        assignments,
        ..creatable(name, -1, &[("min.insync.replicas", min_isr)])
    }
}

fn topics(b: &mut Both) {
    type C = CreateTopicsResponse;
    for (name, replicas, min_isr) in TOPICS {
        b.ask::<_, C>(19, &[4], "with an assignment", |_, _| create(vec![assigned(name, replicas, min_isr)]));
        wait(b, name, replicas[0], replicas.len());
    }
    b.ask::<_, C>(19, &[4], "on an unknown broker", |_, _| create(vec![assigned("odd", &[1, 9], "1")]));
    b.ask::<_, C>(19, &[4], "twice on a broker", |_, _| create(vec![assigned("odd", &[1, 1], "1")]));
    b.ask::<_, C>(19, &[4], "more replicas than brokers", |_, _| {
        create(vec![CreatableTopic { replication_factor: 4, ..creatable("odd", 1, &[]) }])
    });
}

/// Asks each side until it says yes.
fn until(b: &mut Both, what: &str, holds: impl Fn(&mut Side) -> bool) {
    for side in b.sides() {
        let came = (0..600).any(|_| {
            rest(100);
            holds(side)
        });
        assert!(came, "{}: not within a minute: {what}", side.address);
    }
    // Kafka's partitions take their roles a moment after Metadata tells of them.
    rest(1_000);
}

/// Waits for a leader and a size of the ISR, and compares what Metadata says then.
fn wait(b: &mut Both, topic: &'static str, leader: i32, in_sync: usize) {
    wait_as(b, &format!("{topic} has leader {leader} and {in_sync} in sync"), topic, leader, in_sync);
}

fn wait_as(b: &mut Both, what: &str, topic: &'static str, leader: i32, in_sync: usize) {
    until(b, what, |s| {
        let answer: Option<MetadataResponse> = s.call(3, 13, &metadata(topic));
        let Some(t) = answer.and_then(|a| a.topics.into_iter().next()) else { return false };
        s.ids.insert(topic, t.topic_id);
        t.partitions.first().is_some_and(|p| p.leader_id == leader && p.isr_nodes.len() == in_sync)
    });
    b.ask::<_, MetadataResponse>(3, &[5, 13], what, |_, _| metadata(topic));
}

/// Everything that clients ask of a partition's leader.
fn partition(b: &mut Both, topic: &'static str, label: &str) {
    b.ask::<_, ProduceResponse>(0, &[3, 9, 10, 13], label, |s, v| {
        request(s, v, topic, 0, Batch::plain(2).bytes())
    });
    b.ask::<_, FetchResponse>(1, &[4, 10, 12, 18], label, |s, v| fetch_one(s, v, topic, at(0)));
    b.ask::<_, ListOffsetsResponse>(2, &[2, 11], label, |_, _| list(topic, 0, -1, -1));
    b.ask::<_, OffsetForLeaderEpochResponse>(23, &[2, 4], label, |_, _| epoch_end(topic, 0, -1, 0));
    b.ask::<_, DeleteRecordsResponse>(21, &[2], label, |_, _| deletion(topic, 0, 0));
    b.ask::<_, DescribeProducersResponse>(61, &[0], label, |_, _| DescribeProducersRequest {
        topics: vec![TopicRequest { name: topic.into(), partition_indexes: vec![0] }],
    });
}

/// Turns each side to a broker that does not coordinate the key "k" of this type.
fn away_from_coordinator(b: &mut Both, key_type: i8) {
    until(b, "a coordinator", |s| {
        let q = FindCoordinatorRequest { key: "k".into(), key_type, ..Default::default() };
        let answer: Option<FindCoordinatorResponse> = s.call(10, 3, &q);
        answer.filter(|a| a.error_code == 0).map(|a| s.turn_to(a.node_id % 3 + 1)).is_some()
    });
}

fn coordinators(b: &mut Both) {
    let label = "at another broker";
    away_from_coordinator(b, 0);
    b.ask::<_, JoinGroupResponse>(11, &[2, 9], label, |_, _| groups::join("k", "", &["range"]));
    b.ask::<_, HeartbeatResponse>(12, &[0, 4], label, |_, _| groups::heartbeat("k", "m", 1));
    b.ask::<_, OffsetFetchResponse>(9, &[7, 9], label, |s, v| groups::fetch(s, v, "k", true));
    b.ask::<_, ConsumerGroupHeartbeatResponse>(68, &[0, 1], label, |_, _| modern::join("k", "m", &["pair"]));
    b.ask::<_, DescribeGroupsResponse>(15, &[5], label, |_, _| DescribeGroupsRequest {
        groups: vec!["k".into()],
        ..Default::default()
    });
    b.ask::<_, DeleteGroupsResponse>(42, &[2], label, |_, _| DeleteGroupsRequest {
        groups_names: vec!["k".into()],
    });
    away_from_coordinator(b, 1);
    b.ask::<_, InitProducerIdResponse>(22, &[0, 5], label, |_, _| init(Some("k"), 60_000, (-1, -1)));
    b.ask::<_, EndTxnResponse>(26, &[3, 5], label, |s, _| transactions::end(s, "k", 0, true));
}

fn have_done(what: &str) {
    println!("do {what}");
    assert!(std::io::stdin().read_line(&mut String::new()).is_ok_and(|n| n > 0), "nobody did it: {what}");
}

fn elect(b: &mut Both, topic: &str, election_type: i8, label: &str) {
    b.ask::<_, ElectLeadersResponse>(43, &[2], label, |_, _| ElectLeadersRequest {
        election_type,
        topic_partitions: Some(vec![TopicPartitions { topic: topic.into(), partitions: vec![0] }]),
        timeout_ms: 30_000,
    });
}

fn old_epoch(b: &mut Both, label: &str) {
    b.ask::<_, FetchResponse>(1, &[11, 18], label, |s, v| {
        fetch_one(s, v, "everywhere", FetchPartition { current_leader_epoch: 0, ..at(0) })
    });
    b.ask::<_, ListOffsetsResponse>(2, &[11], label, |_, _| list("everywhere", 0, 0, -1));
}

fn failover(b: &mut Both) {
    have_done("kill 3");
    // Each lists it for some seconds more.
    until(b, "broker 3 is not listed", |s| {
        s.call::<_, MetadataResponse>(3, 13, &metadata("everywhere")).is_some_and(|a| a.brokers.len() == 2)
    });
    wait(b, "everywhere", 1, 2);
    wait(b, "alone", -1, 0);
    wait(b, "pair", 1, 1);
    partition(b, "everywhere", "at the new leader");
    old_epoch(b, "an old epoch at the new leader");
    b.ask::<_, FetchResponse>(1, &[12, 18], "past the end of an epoch", |s, v| {
        fetch_one(s, v, "everywhere", FetchPartition { last_fetched_epoch: 0, ..at(10) })
    });
    partition(b, "alone", "without a leader");
    b.ask::<_, ProduceResponse>(0, &[3, 13], "too few in sync", |s, v| {
        request(s, v, "pair", 0, Batch::plain(1).bytes())
    });
    elect(b, "everywhere", 0, "the preferred one is dead");
    elect(b, "alone", 1, "unclean, and all are dead");
}

/// Gives a partition of `moving` a target, or cancels its move.
fn reassign(b: &mut Both, partition_index: i32, to: Option<&[i32]>, may_change_factor: bool, label: &str) {
    b.ask::<_, AlterPartitionReassignmentsResponse>(45, &[1], label, |_, _| {
        let partitions = vec![ReassignablePartition { partition_index, replicas: to.map(<[i32]>::to_vec) }];
        AlterPartitionReassignmentsRequest {
            timeout_ms: 30_000,
            allow_replication_factor_change: may_change_factor,
            topics: vec![ReassignableTopic { name: "moving".into(), partitions }],
        }
    });
}

/// The same for its only partition. When so many replicas are in sync, the lists of moves are compared, too.
fn moves(b: &mut Both, to: Option<&[i32]>, (leader, in_sync): (i32, usize), label: &str) {
    reassign(b, 0, to, true, label);
    wait_as(b, &format!("{}{label}", crate::deviations::MOVES), "moving", leader, in_sync);
    let named = ["moving", "pair", "nowhere"]
        .map(|name| ListPartitionReassignmentsTopics { name: name.into(), partition_indexes: vec![0, 7] });
    for topics in [None, Some(named.to_vec())] {
        b.ask::<_, ListPartitionReassignmentsResponse>(46, &[0], label, |_, _| {
            ListPartitionReassignmentsRequest { timeout_ms: 30_000, topics: topics.clone() }
        });
    }
}

/// Broker 3 is dead, so a move onto it stays open.
fn reassignments(b: &mut Both) {
    reassign(b, 0, None, true, "nothing to cancel");
    reassign(b, 7, Some(&[1]), true, "an unknown partition");
    reassign(b, 0, Some(&[]), true, "no replicas");
    reassign(b, 0, Some(&[1, 1]), true, "twice on a broker");
    reassign(b, 0, Some(&[1, 9]), true, "on an unknown broker");
    reassign(b, 0, Some(&[1, 2]), false, "another number of replicas is forbidden");
    moves(b, Some(&[1]), (1, 1), "where it is");
    moves(b, Some(&[3]), (1, 1), "onto a dead broker");
    moves(b, None, (1, 1), "cancelled");
    moves(b, Some(&[1, 2]), (1, 2), "one more replica");
    moves(b, Some(&[2, 1]), (1, 2), "another order");
    moves(b, Some(&[3, 2]), (1, 2), "one of two onto a dead broker");
    moves(b, Some(&[1, 3]), (1, 2), "another target");
    moves(b, None, (1, 2), "cancelled after another target");
    moves(b, Some(&[2]), (2, 1), "the leader goes");
}

fn election(b: &mut Both) {
    have_done("start 3");
    wait(b, "everywhere", 1, 3);
    elect(b, "everywhere", 0, "the preferred one is back");
    wait(b, "everywhere", 3, 3);
    elect(b, "everywhere", 0, "the preferred one leads");
    old_epoch(b, "an old epoch at the former leader");
    b.turn_to(3);
    partition(b, "everywhere", "at the leader that came back");
}
