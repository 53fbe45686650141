//! A stopping leader lets another voter stand at once, so that metadata does not wait for an election timeout.
//!
//! It is an ordinary election, so Raft's safety does not depend on this module. Followers refuse votes while they hear a leader,
//! but the leader does not, so this works only where the leader and its successor are a majority.
//!
//! Invariant: the leader takes no command meanwhile, because it would refuse its vote to a shorter log.

use crate::campaign::LEASE_MS;
use crate::members;
use crate::node::Node;
use crate::peers::message::{Answer, Request};
use crate::peers::wire::pause;
use crate::types::{NodeId, Vote, end_of};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// After this time the stop goes on without a successor.
const HAND_OVER_MS: u64 = 1_000;
const LOOK_MS: u64 = 2;

#[derive(Default)]
pub struct Succession {
    /// This node is stopping, so it must not become the successor.
    is_stopping: AtomicBool,
    is_under_way: AtomicBool,
}

impl Succession {
    pub fn is_under_way(&self) -> bool {
        self.is_under_way.load(Ordering::Acquire)
    }
}

/// True if this node led, and another one does now.
pub async fn hand_over(node: &Node) -> bool {
    node.succession.is_stopping.store(true, Ordering::Release);
    let handed = tokio::time::timeout(Duration::from_millis(HAND_OVER_MS), find_successor(node)).await;
    node.succession.is_under_way.store(false, Ordering::Release);
    handed == Ok(Some(()))
}

/// The voters that this node's vote would elect.
fn heirs(node: &Node) -> Vec<NodeId> {
    let members = node.members();
    let is_enough = |heir| members::of_majority(members.membership(), |v| v == heir || v == node.disk);
    members.voter_ids().filter(|v| *v != node.disk && is_enough(*v)).collect()
}

async fn find_successor(node: &Node) -> Option<()> {
    let (vote, mut heirs) = (node.lead()?.vote, heirs(node));
    heirs.first()?;
    // openraft also counts the leader's own election as a sign of a leader.
    pause((LEASE_MS + LOOK_MS).saturating_sub(node.reign_ms()?)).await;
    node.succession.is_under_way.store(true, Ordering::Release);
    loop {
        pause(LOOK_MS).await;
        heirs.retain(|heir| node.peers.with(*heir, |p, now| p.is_alive(now)));
        heirs.first().filter(|_| node.claim() == Some(vote))?;
        let last = node.peers.log.last();
        let has_all = |heir: &NodeId| node.peers.with(*heir, |p, _| p.followed.matched == last);
        // Wait until all entries are applied, so that their proposers get their answers first.
        let Some(at) = heirs.iter().position(has_all).filter(|_| node.applied_end() >= end_of(last)) else {
            continue;
        };
        node.campaign.lock().voted(node.peers.now());
        let request = Request::Heartbeat {
            leads: Some(vote),
            applied: node.applied_end(),
            hands_over: true,
            report: None,
        };
        if matches!(node.peers.call(heirs.swap_remove(at), request).await, Answer::Stands) {
            let has_successor = || node.live_leader().is_some_and(|leader| leader != node.disk);
            return node.peers.until(HAND_OVER_MS, has_successor).await.then_some(());
        }
    }
}

/// The answer to the leader of `vote`, which hands over to this node.
pub async fn accept(node: &Node, vote: Vote) -> Answer {
    let is_voter = node.members().voter_ids().any(|v| v == node.disk);
    if !is_voter || vote != node.peers.log.vote() || node.succession.is_stopping.load(Ordering::Acquire) {
        return Answer::Heard;
    }
    node.campaign.lock().voted(node.peers.now());
    node.raft.trigger().elect().await.map_or(Answer::Heard, |()| Answer::Stands)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_that_does_not_hand_over_is_that_of_the_last_release() {
        let old = r#"{"Heartbeat":{"leads":null,"applied":7}}"#;
        let read: Request = serde_json::from_str(old).unwrap();
        assert!(matches!(read, Request::Heartbeat { hands_over: false, .. }));
        assert_eq!(serde_json::to_string(&read).unwrap(), old);
    }
}
