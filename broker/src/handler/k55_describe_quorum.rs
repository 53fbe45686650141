//! DescribeQuorum (55), versions 0-2. The metadata quorum, in the shape of Kafka's `__cluster_metadata`.
//!
//! Differs: offsets are indexes of the Raft log, and each broker answers with what it has heard itself.

use crate::broker::Broker;
use crate::request::Head;
use crate::security::Op;
use crate::topics::METADATA_TOPIC;
use protocol::message::k55_describe_quorum::response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use protocol::message::k55_describe_quorum::{DescribeQuorumRequest, DescribeQuorumResponse};
use protocol::{ErrorCode, Str};
use raft::{MemberView, QuorumView};
use std::sync::Arc;

fn member(quorum: &QuorumView, node: u64) -> Option<&MemberView> {
    quorum.members.iter().find(|m| m.raft_node == node)
}

/// Unknown values are -1.
fn replica_state(quorum: &QuorumView, node: u64, now_ms: i64) -> ReplicaState {
    let member = member(quorum, node);
    let heard = member.filter(|m| m.applied_index >= 0);
    // Kafka's tool takes the followers' lag from the leader's time, so that must not be older than theirs.
    let silent_ms = |m: &MemberView| if m.is_leader && m.is_alive { 0 } else { m.silent_ms };
    let heard_ms = |m: &MemberView| now_ms.saturating_sub_unsigned(silent_ms(m)).max(-1);
    // The leader has all that is committed, even if its last heartbeat is older.
    let index = |m: &MemberView| {
        if m.is_leader { m.applied_index.max(quorum.committed_index) } else { m.applied_index }
    };
    ReplicaState {
        replica_id: member.map_or(-1, |m| m.broker.0),
        log_end_offset: heard.map_or(-1, |m| index(m) + 1),
        last_fetch_timestamp: heard.map_or(-1, heard_ms),
        last_caught_up_timestamp: heard.filter(|m| index(m) >= quorum.committed_index).map_or(-1, heard_ms),
        ..Default::default()
    }
}

pub async fn handle(broker: Arc<Broker>, head: Head, q: DescribeQuorumRequest) -> DescribeQuorumResponse {
    if let Err(e) = head.access(&broker).cluster(Op::Describe) {
        return DescribeQuorumResponse { error_code: e.0, ..Default::default() };
    }
    let image = broker.metadata.image();
    let quorum = broker.metadata.quorum();
    let broker_of = |node: u64| member(&quorum, node).map_or(-1, |m| m.broker.0);
    let now = broker.clock.now().wall_ms;
    let state = |node: &u64| replica_state(&quorum, *node, now);
    // Describe the single partition only once, because its result is long.
    let mut is_told = false;
    let topics = q
        .topics
        .iter()
        .map(|t| TopicData {
            topic_name: t.topic_name.clone(),
            partitions: t
                .partitions
                .iter()
                .filter_map(|p| {
                    let known = t.topic_name == METADATA_TOPIC && p.partition_index == 0;
                    if known && std::mem::replace(&mut is_told, true) {
                        return None;
                    }
                    let mut a = PartitionData { partition_index: p.partition_index, ..Default::default() };
                    if known {
                        a.leader_id = quorum.leader.map_or(-1, broker_of);
                        a.leader_epoch = quorum.term as i32;
                        a.high_watermark = quorum.committed_index + 1;
                        a.current_voters = quorum.voters.iter().map(state).collect();
                        a.observers = quorum.learners.iter().map(state).collect();
                    } else {
                        a.error_code = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.0;
                    }
                    Some(a)
                })
                .collect(),
        })
        .collect();
    let nodes = image
        .registered()
        .map(|(id, b)| Node {
            node_id: id.0,
            listeners: b
                .listeners
                .iter()
                .map(|l| Listener { name: Str::from(&l.name), host: Str::from(&l.host), port: l.port })
                .collect(),
        })
        .collect();
    DescribeQuorumResponse { topics, nodes, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_follower_has_caught_up_later_than_a_live_leader() {
        let member = |raft_node, is_leader, is_alive| MemberView {
            raft_node,
            is_leader,
            is_alive,
            silent_ms: 120,
            ..MemberView::default()
        };
        let members = vec![member(1, true, true), member(2, false, true), member(3, true, false)];
        let quorum = QuorumView { members, ..QuorumView::default() };
        let caught_up = [1, 2, 3].map(|node| replica_state(&quorum, node, 1_000).last_caught_up_timestamp);
        assert_eq!(caught_up, [1_000, 880, 880]);
    }
}
