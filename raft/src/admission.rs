//! Carries out the membership changes that `members` decides: on the leader, one change at a time.

use crate::members::{self, Applicant, Change, Health, Member};
use crate::node::Node;
use crate::peers::message::{Answer, Request};
use crate::peers::wire::pause;
use crate::peers::{ALIVE_MS, ANSWER_MS};
use crate::types::{Membership, NodeId, StoredMembership, Vote, end_of};
use crate::{propose, votes};
use metadata::command::{Command, Outcome};
use openraft::ChangeMembers;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A learner that lacks more entries than this gets no vote yet.
const LAG_MAX: u64 = 100;

/// A change of the membership may or may not take effect. Read the membership again before the next one.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Unconfirmed(String);

/// Asks the leader, wherever that is. Asking again is harmless.
pub async fn ask(node: &Arc<Node>, applicant: Applicant) -> Answer {
    match node.live_leader() {
        Some(leader) if leader == node.disk => admit(node, applicant).await,
        Some(leader) => propose::forward(node, leader, Request::Admit(applicant)).await,
        None => Answer::NotTaken,
    }
}

/// Commits an empty entry, which proves that this node leads and has the newest membership.
async fn confirm_lead(node: &Arc<Node>) -> Result<(), Answer> {
    match propose::append(node.clone(), Command::Many(Vec::new())).await.await {
        Answer::Applied { .. } => Ok(()),
        failed => Err(failed),
    }
}

/// Admits an applicant, on the leader.
pub async fn admit(node: &Arc<Node>, applicant: Applicant) -> Answer {
    let _changing = node.changing.lock().await;
    if let Err(failed) = confirm_lead(node).await {
        return failed;
    }
    let stored = node.peers.applied.borrow().members.clone();
    let before = stored.membership();
    // A broker that was alone has not yet recorded its id and address in the membership.
    let mut nodes: BTreeMap<NodeId, Member> = before.nodes().map(|(disk, m)| (*disk, m.clone())).collect();
    let own = nodes.entry(node.disk).or_default();
    (own.broker, own.addr) = (Some(node.broker), node.peers.own.address.clone());
    let known = Membership::new(before.get_joint_config().clone(), nodes.clone());
    let image = node.peers.applied.borrow().image.clone();
    let reserved: Vec<_> =
        node.peers.port.voters.iter().map(|(id, _)| id).chain(&image.former_ids).copied().collect();
    let is_gone = |disk| disk != node.disk && node.peers.with(disk, |p, now| p.is_gone(now));
    let admitted = members::check_level(&applicant, image.level)
        .and_then(|()| members::admit(&known, &applicant, &reserved, is_gone));
    let member = match admitted {
        Ok(member) => member,
        Err(denial) => return Answer::Denied(denial),
    };
    let (broker, is_successor) = (member.broker.unwrap_or_default(), !member.replaced.is_empty());
    let is_new = nodes.insert(applicant.disk, member).is_none();
    nodes.retain(|disk, m| before.get_node(disk) != Some(&*m));
    if !nodes.is_empty()
        && let Err(Unconfirmed(why)) = change(node, ChangeMembers::SetNodes(nodes)).await
    {
        return Answer::Unknown(why);
    }
    if is_new {
        let how = if is_successor { " with a new disk; its old disk is removed" } else { "" };
        tracing::info!("broker {} ({}) joins the cluster{how}", broker.0, applicant.address);
    }
    Answer::Admitted { broker, end: node.applied_end() }
}

/// Handles, on the leader, an operator's request to give `disk` a vote or to take it.
pub async fn exchange_vote(node: &Arc<Node>, disk: NodeId, is_to_vote: bool) -> Answer {
    let _changing = node.changing.lock().await;
    if let Err(failed) = confirm_lead(node).await {
        return failed;
    }
    let (members, vote, now) = (node.members(), node.peers.log.vote(), node.peers.now());
    // Of two unfit voters, one that is down loses its vote before one that is only behind.
    let health = |d| match health(node, &members, vote, now, d) {
        Health::Unfit if node.peers.with(d, |p, now| !p.is_alive(now)) => Health::GivenUp,
        other => other,
    };
    match votes::exchange(members.membership(), disk, is_to_vote, health) {
        Ok(voters) => match set_voters(node, voters).await {
            Ok(()) => Answer::Applied { outcome: Outcome::Many(Vec::new()), end: node.applied_end() },
            Err(Unconfirmed(why)) => Answer::Unknown(why),
        },
        Err(why) => Answer::NoExchange(why),
    }
}

async fn set_voters(node: &Node, voters: BTreeSet<NodeId>) -> Result<(), Unconfirmed> {
    let mut names: Vec<String> = voters.iter().map(|v| node.name(*v)).collect();
    names.sort();
    let changed = change(node, ChangeMembers::ReplaceAllVoters(voters)).await;
    changed.inspect(|()| tracing::info!("the voters for metadata are now {}", names.join(", ")))
}

async fn change(node: &Node, change: ChangeMembers<NodeId, Member>) -> Result<(), Unconfirmed> {
    tokio::select! {
        changed = node.raft.change_membership(change, true) => changed.map(drop).map_err(|e| Unconfirmed(e.to_string())),
        _ = node.peers.until(ANSWER_MS, || node.leader() != Some(node.disk)) => {
            Err(Unconfirmed("no majority of the voters has confirmed the change".into()))
        }
    }
}

fn health(node: &Node, members: &StoredMembership, vote: Vote, awake_since: u64, disk: NodeId) -> Health {
    if node.peers.applied.borrow().image.removed.contains(&disk) {
        return Health::Leaving {
            has_ended: disk != node.disk && node.peers.with(disk, |p, now| !p.is_alive(now)),
        };
    }
    if disk == node.disk {
        return Health::Leads;
    }
    let needed = end_of(*members.log_id()).max(node.applied_end().saturating_sub(LAG_MAX));
    node.peers.with(disk, |p, now| match p.is_alive(now) {
        true if p.followed.vote == vote && end_of(p.followed.matched) >= needed => Health::Fit,
        false if p.silent_ms(now).min(now - awake_since) >= node.times.voter_replace_ms => Health::GivenUp,
        _ => Health::Unfit,
    })
}

/// Keeps the voters as they should be, whenever this node leads.
pub async fn run(node: Arc<Node>) {
    let mut changes = node.peers.changes.subscribe();
    let mut awake_since = node.peers.now();
    loop {
        let changing = node.changing.lock().await;
        let (members, mut wait) = (node.members(), 1_000);
        if let Some(lead) = node.lead() {
            let planned =
                members::plan(members.membership(), |d| health(&node, &members, lead.vote, awake_since, d));
            if let Some(planned) = planned {
                carry_out(&node, planned).await;
            }
            if !is_settled(&node) {
                wait = 20;
            }
        }
        drop(changing);
        let before = node.peers.now();
        tokio::select! {
            () = pause(wait) => {}
            _ = changes.changed() => {}
        }
        // Time in which this process was paused does not count as silence of the others.
        if node.peers.now() > before + wait + ALIVE_MS {
            awake_since = node.peers.now();
        }
    }
}

/// False while the voters will change as soon as the members that are alive have caught up.
pub fn is_settled(node: &Node) -> bool {
    let applied = node.peers.applied.borrow().clone();
    let hoped = |disk| match disk == node.disk || node.peers.with(disk, |p, now| !p.is_gone(now)) {
        _ if applied.image.removed.contains(&disk) => Health::Leaving { has_ended: false },
        true => Health::Fit,
        false => Health::Unfit,
    };
    members::plan(applied.members.membership(), hoped).is_none()
}

async fn carry_out(node: &Node, planned: Change) {
    let changed = match planned {
        Change::Forget(disk) => change(node, ChangeMembers::RemoveNodes([disk].into())).await,
        Change::Voters(voters) => set_voters(node, voters).await,
    };
    if let Err(why) = changed {
        tracing::debug!("the change of voters is tried again: {why}");
    }
}
