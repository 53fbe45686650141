//! Leader elections and ISR changes.
//!
//! Invariants:
//! - Every ISR member has every committed record.
//! - An ISR goes below min ISR only when a member's data is lost.
//! - An election that may lose committed records is noted in `unclean_epoch`.
//! - Every change raises the partition epoch, and every change of leader raises the leader epoch.
//! - Only topics that change are copied, each once per entry.
//!
//! Called by `apply`.

use super::{brokers, moves};
use crate::command::{IsrChange, Outcome, Refusal};
use crate::image::{Image, NO_LEADER, Partition, Policy};
use protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicPartition};
use std::sync::Arc;
use wrong::Rule;

/// Stores a partition's next state, in a higher partition epoch.
fn put(image: &mut Image, id: TopicPartition, new: Partition) {
    let topic = image.topics.get_mut(&id.topic).map(Arc::make_mut);
    if let Some(p) = topic.and_then(|t| t.partitions.get_mut(id.partition.0 as usize)) {
        image.sums.change_partition(p, &new);
        *p = Partition {
            partition_epoch: new.partition_epoch.max(p.partition_epoch.saturating_add(1)),
            ..new
        };
    }
}

/// Changes one partition, if it exists and `is_meant`. Its partition epoch grows even if `how` leaves it as it is.
pub(super) fn change(
    image: &mut Image,
    id: TopicPartition,
    is_meant: impl FnOnce(&Partition) -> bool,
    how: impl FnOnce(&Image, Policy, &mut Partition),
) {
    let Some(topic) = image.topics.get(&id.topic) else { return };
    let Some(mut p) = topic.partition(id.partition.0).filter(|p| is_meant(p)).cloned() else { return };
    let policy = image.policy(topic);
    how(image, policy, &mut p);
    moves::finish(image, policy, &mut p);
    put(image, id, p);
}

/// Changes every partition that `is_meant`. A partition that `how` leaves unchanged keeps its epoch.
pub(super) fn change_all(
    image: &mut Image,
    is_meant: impl Fn(&Partition) -> bool,
    how: impl Fn(&Image, Policy, &mut Partition),
) {
    let mut changed = Vec::new();
    for topic in image.topics.values() {
        let mut policy = None;
        for (old, index) in topic.partitions.iter().zip(0..).filter(|(p, _)| is_meant(p)) {
            let mut new = old.clone();
            let policy = *policy.get_or_insert_with(|| image.policy(topic));
            how(image, policy, &mut new);
            moves::finish(image, policy, &mut new);
            if new != *old {
                changed.push((TopicPartition { topic: topic.id, partition: PartitionIndex(index) }, new));
            }
        }
    }
    changed.into_iter().for_each(|(id, new)| put(image, id, new));
}

fn set_isr(p: &mut Partition, isr: Vec<BrokerId>) {
    p.adding.retain(|b| !isr.contains(b));
    p.gone.retain(|b| !isr.contains(b));
    p.isr = isr;
}

pub(super) fn set_leader(p: &mut Partition, leader: BrokerId) {
    if leader == p.leader {
        return;
    }
    p.leader = leader;
    p.leader_epoch.0 = p.leader_epoch.0.saturating_add(1);
    if leader != NO_LEADER && !p.isr.contains(&leader) {
        set_isr(p, vec![leader]);
        p.unclean_epoch = Some(p.leader_epoch);
    }
}

/// The first live replica that has not lost its data.
fn best_outsider(image: &Image, p: &Partition) -> Option<BrokerId> {
    p.replicas.iter().copied().find(|b| image.is_live(*b) && !p.gone.contains(b))
}

/// Keeps a leader that can go on, else finds the next.
fn find_leader(image: &Image, policy: Policy, p: &mut Partition) {
    let is_live = |b: BrokerId| image.is_live(b) || (b != p.leader && wrong::is(Rule::FencedBrokerElected));
    let member = [p.leader].iter().chain(&p.replicas).copied().find(|b| p.isr.contains(b) && is_live(*b));
    let leader = member.or_else(|| best_outsider(image, p).filter(|_| policy.allows_unclean()));
    set_leader(p, leader.unwrap_or(NO_LEADER));
}

/// Elects leaders for leaderless partitions. It also checks moves, because one may have waited for the same broker.
pub(super) fn lead_the_leaderless(image: &mut Image) {
    change_all(image, |p| p.leader == NO_LEADER || p.moving.is_some(), find_leader);
}

/// Ends the leaderships of a restarting broker. It stays in its ISRs, because after a cluster-wide power cut the other members
/// only appear live.
pub(super) fn end_epochs(image: &mut Image, id: BrokerId) {
    let is_kept = |p: &Partition| {
        wrong::is(Rule::EpochKeptOverRestart)
            || (p.replicas.len() == 1 && wrong::is(Rule::EpochKeptWithOneReplica))
    };
    change_all(image, |p| p.leader == id && !is_kept(p), find_leader);
}

/// Handles a broker that is no longer live. It stays in the ISR of a leaderless partition, because it may return first.
pub(super) fn go_on_without(image: &mut Image, id: BrokerId) {
    change_all(
        image,
        |p| p.isr.contains(&id),
        |image, policy, p| {
            find_leader(image, policy, p);
            if p.leader != NO_LEADER
                && (p.isr.len() > policy.min_isr_of(p) || wrong::is(Rule::ShrinkBelowMinIsr))
            {
                p.isr.retain(|b| *b != id);
            }
        },
    );
}

pub(super) fn mark_gone(image: &mut Image, id: BrokerId, partition: TopicPartition) {
    change(
        image,
        partition,
        |p| p.replicas.contains(&id),
        |image, policy, p| {
            p.isr.retain(|b| *b != id);
            if !p.gone.contains(&id) {
                p.gone.push(id);
            }
            find_leader(image, policy, p);
        },
    );
}

/// Takes failed replicas out of their ISRs. The last member stays, because its log may open again at the next start.
pub(super) fn lose(
    image: &mut Image,
    id: BrokerId,
    epoch: i64,
    lost: &[(TopicPartition, i32)],
) -> Result<Outcome, Refusal> {
    brokers::state(image, id, epoch)?;
    for (partition, seen) in lost {
        if image.partition(*partition).is_some_and(|p| p.partition_epoch == *seen && p.isr != [id]) {
            mark_gone(image, id, *partition);
        }
    }
    Ok(Outcome::Done)
}

pub(super) fn alter(
    image: &mut Image,
    id: BrokerId,
    epoch: i64,
    changes: &[IsrChange],
) -> Result<Outcome, Refusal> {
    brokers::state(image, id, epoch)?;
    for c in changes {
        let is_current = |p: &Partition| {
            (p.leader, p.leader_epoch, p.partition_epoch) == (id, c.leader_epoch, c.partition_epoch)
        };
        change(image, c.partition, is_current, |image, policy, p| {
            if let Some(next) = c.successor.filter(|b| p.isr.contains(b) && image.is_live(*b)) {
                set_leader(p, next);
                if image.level >= crate::MOVES_LEVEL
                    && let Some(isr) = allowed_isr(image, policy, p, &c.isr)
                {
                    set_isr(p, isr);
                }
            } else if let Some(isr) = allowed_isr(image, policy, p, &c.isr) {
                set_isr(p, isr);
            }
        });
    }
    Ok(Outcome::Done)
}

/// The proposed ISR in assignment order; `None` if it is rejected.
fn allowed_isr(
    image: &Image,
    policy: Policy,
    p: &Partition,
    proposed: &[(BrokerId, i64)],
) -> Option<Vec<BrokerId>> {
    let may_be_in = |(b, epoch): &(BrokerId, i64)| {
        let is_same_start = |now: i64| now == *epoch || wrong::is(Rule::JoinWithOldBrokerEpoch);
        p.isr.contains(b) || image.live_epoch(*b).is_some_and(is_same_start)
    };
    let isr: Vec<BrokerId> =
        p.replicas.iter().copied().filter(|r| proposed.iter().any(|(b, _)| b == r)).collect();
    let is_enough = isr.len() >= policy.min_isr_of(p).min(p.isr.len())
        || wrong::is(Rule::ShrinkBelowMinIsr)
        || wrong::is(Rule::UnhealthyLeavesBelowMinIsr);
    let is_sound = isr.len() == proposed.len() && isr.contains(&p.leader);
    (is_sound && is_enough && proposed.iter().all(may_be_in)).then_some(isr)
}

/// Why `ElectLeaders` leaves a partition as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoElection {
    NotNeeded,
    NobodyAvailable,
}

/// The leader that `ElectLeaders` picks. An unclean election takes a replica that lost its data only if no other is live.
pub fn candidate(image: &Image, p: &Partition, unclean: bool) -> Result<BrokerId, NoElection> {
    let preferred = p.replicas.first().copied();
    let found = match unclean {
        true if p.leader != NO_LEADER => return Err(NoElection::NotNeeded),
        true => best_outsider(image, p)
            .or_else(|| p.origin().iter().chain(&p.replicas).copied().find(|b| image.is_live(*b))),
        false if preferred == Some(p.leader) => return Err(NoElection::NotNeeded),
        false => preferred.filter(|b| p.isr.contains(b) && image.is_live(*b)),
    };
    found.ok_or(NoElection::NobodyAvailable)
}

pub(super) fn elect(
    image: &mut Image,
    unclean: bool,
    partitions: &[(TopicPartition, LeaderEpoch)],
) -> Outcome {
    for (id, seen) in partitions {
        if let Some(Ok(leader)) = image.partition(*id).map(|p| candidate(image, p, unclean)) {
            change(image, *id, |p| p.leader_epoch == *seen, |_, _, p| set_leader(p, leader));
        }
    }
    Outcome::Done
}
