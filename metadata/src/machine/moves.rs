//! Replica moves, the growth of topics to three replicas, and the decommissioning of brokers.
//!
//! ```text
//!  replicas [1 2 3] ─ move to [4 2 3] ─► [4 2 3 1], 4 is being added ─ 4 joins the ISR ─► [4 2 3]
//! ```
//!
//! Invariants:
//! - A replica that is being added is never elected automatically and does not count for min ISR.
//! - An ISR member is removed only when the remaining ones satisfy min ISR and one of them can lead.
//! - A removed replica never returns in the leader epoch in which it left, because the leader would trust stale state of its log.
//!
//! Called by `apply`.

use super::brokers;
use super::partitions::{self, set_leader};
use crate::command::{Outcome, Reassignment, Refusal};
use crate::image::{Duty, Image, MOVES_LEVEL, Move, Partition, Policy, Topic, USUAL_REPLICAS};
use crate::lake::{owners, writers};
use protocol::ids::{BrokerId, TopicId};
use std::collections::BTreeSet;
use std::sync::Arc;
use wrong::Rule;

/// The most removed disks that are remembered. Only Raft's membership refuses older ones.
const REMOVED_MAX: usize = 256;

/// Refuses, with the reason, if replicas cannot move in this cluster yet.
pub fn may_move(image: &Image) -> Result<(), Refusal> {
    if image.level >= MOVES_LEVEL {
        return Ok(());
    }
    brokers::all_know(image, MOVES_LEVEL).and(Err(Refusal::NoMoves))
}

fn is_sound(image: &Image, to: &[BrokerId]) -> bool {
    let different: BTreeSet<&BrokerId> = to.iter().filter(|id| image.brokers.contains_key(id)).collect();
    !to.is_empty() && different.len() == to.len()
}

/// Whether a target says where the partition is to be. One that cancels a move, or only adds or drops replicas, does not.
fn places(partition: &Partition, to: &[BrokerId]) -> bool {
    let from = partition.origin();
    let common = to.iter().filter(|id| from.contains(id)).count();

    let cancels = partition.moving.is_some() && from == to;
    let resizes = from.len() != to.len() && common == from.len().min(to.len());
    !cancels && !resizes
}

pub(super) fn begin(image: &mut Image, moves: &[Reassignment], is_given: bool) -> Result<Outcome, Refusal> {
    may_move(image)?;
    let mut topics = BTreeSet::new();
    for m in moves {
        if is_given
            && image.notes_placements()
            && image.partition(m.partition).is_some_and(|p| places(p, &m.to))
        {
            image.placed.insert(m.partition.topic, ());
        }

        let is_seen = |p: &Partition| p.partition_epoch == m.partition_epoch;
        if is_sound(image, &m.to) && image.partition(m.partition).is_some_and(is_seen) {
            partitions::change(image, m.partition, |_| true, |_, _, p| aim(p, m));
            topics.insert(m.partition.topic);
        }
    }
    for id in topics {
        if image.topics.get(&id).is_some_and(|t| t.grows && (is_given || !is_short(t))) {
            set_grows(image, id, false);
        }
    }
    Ok(Outcome::Done)
}

/// Gives a partition its new target. Replicas that an earlier target added are removed at once, unless they are in the ISR.
fn aim(p: &mut Partition, m: &Reassignment) {
    let from = p.moving.take().map_or_else(|| p.replicas.clone(), |earlier| earlier.from);
    let stay = p.replicas.iter().filter(|b| !m.to.contains(b) && (from.contains(b) || p.isr.contains(b)));
    let replicas: Vec<BrokerId> = m.to.iter().chain(stay).copied().collect();
    let new: Vec<BrokerId> = m.to.iter().copied().filter(|b| !p.replicas.contains(b)).collect();
    if !new.is_empty() && p.removed_in == Some(p.leader_epoch) && !wrong::is(Rule::ReturnInSameEpoch) {
        p.leader_epoch.0 = p.leader_epoch.0.saturating_add(1);
    }
    set_replicas(p, replicas);
    p.adding.extend(&new);
    if !wrong::is(Rule::NewcomerElected) {
        p.gone.extend(&new);
    }
    p.moving = Some(Box::new(Move { from, to: m.to.clone(), elects: m.elects }));
}

fn set_replicas(p: &mut Partition, replicas: Vec<BrokerId>) {
    if p.replicas.iter().any(|b| !replicas.contains(b)) {
        p.removed_in = Some(p.leader_epoch);
    }
    for list in [&mut p.isr, &mut p.adding, &mut p.gone] {
        list.retain(|b| replicas.contains(b));
    }
    p.isr.sort_by_key(|b| replicas.iter().position(|r| r == b));
    p.replicas = replicas;
}

/// Ends a partition's move if that is safe now. Called after every change of a partition.
pub(super) fn finish(image: &Image, policy: Policy, p: &mut Partition) {
    let Some(m) = &p.moving else { return };
    if m.to.iter().any(|b| !m.from.contains(b) && !p.isr.contains(b)) {
        return;
    }
    let able: Vec<BrokerId> =
        m.to.iter().copied().filter(|b| p.isr.contains(b) && image.is_live(*b)).collect();
    let needed = policy.min_isr_for(m.to.len()).min(m.to.len());
    let needed = if wrong::is(Rule::MoveEndsBelowMinIsr) { 1 } else { needed };
    if p.isr.iter().any(|b| !m.to.contains(b)) && able.len() < needed {
        return;
    }
    let preferred = able.first().copied().filter(|b| m.elects && m.to.first() == Some(b));
    let successor = able.first().copied().filter(|_| !m.to.contains(&p.leader));
    let to = m.to.clone();
    p.moving = None;
    set_replicas(p, to);
    if let Some(leader) = preferred.or(successor) {
        set_leader(p, leader);
    }
}

/// Whether a partition of the topic has fewer replicas than usual, and no move gives it more.
fn is_short(t: &Topic) -> bool {
    t.partitions.iter().any(|p| p.target().len() < USUAL_REPLICAS)
}

/// The topics that brokers make for themselves.
fn is_internal(image: &Image, t: &Topic) -> bool {
    ["__consumer_offsets", "__transaction_state", "_lipno_audit"].contains(&t.name.as_str())
        || image.registry.topic == Some(t.id)
}

fn set_grows(image: &mut Image, id: TopicId, grows: bool) {
    if let Some(t) = image.topics.get_mut(&id).filter(|t| t.grows != grows) {
        Arc::make_mut(t).grows = grows;
        image.sums.growing = if grows { image.sums.growing + 1 } else { image.sums.growing - 1 };
    }
}

pub(super) fn let_grow(image: &mut Image, id: TopicId) -> Result<Outcome, Refusal> {
    may_move(image)?;
    let grows = is_short(image.topics.get(&id).ok_or(Refusal::UnknownTopic)?);
    set_grows(image, id, grows);
    Ok(Outcome::Done)
}

/// Marks the topics that are to grow, when the level reaches `MOVES_LEVEL`. If only the first broker has replicas, all topics
/// date from a single-broker cluster. Otherwise that is known only of topics with `number` 0. Internal topics always grow.
pub(super) fn find_growing(image: &mut Image) {
    let was_alone =
        image.brokers.keys().all(|id| Some(*id) == image.sole_writer || image.sums.load(*id).0 == 0);
    let found = image
        .topics
        .values()
        .filter(|t| (was_alone || t.number == 0 || is_internal(image, t)) && is_short(t));
    for id in found.map(|t| t.id).collect::<Vec<_>>() {
        set_grows(image, id, true);
    }
}

pub(super) fn wish_growth(
    image: &mut Image,
    id: BrokerId,
    epoch: i64,
    raises: bool,
) -> Result<Outcome, Refusal> {
    may_move(image)?;
    brokers::state(image, id, epoch)?;
    image.brokers.entry(id).and_modify(|b| b.raises = Some(raises));
    Ok(Outcome::Done)
}

pub(super) fn set_duty(image: &mut Image, id: BrokerId, duty: Duty) -> Result<Outcome, Refusal> {
    may_move(image)?;
    if duty != Duty::Serving && image.serving().all(|(other, _)| other == id) {
        return Err(Refusal::LastBroker(id.0));
    }
    image.brokers.get_mut(&id).ok_or(Refusal::UnknownBroker(id.0))?.duty = duty;
    // The sole writer gets a replica of each new topic with a table. While there is no table, any broker can take over that role.
    if duty != Duty::Serving
        && image.sole_writer == Some(id)
        && image.shared_lake.is_none()
        && image.lake.is_empty()
    {
        image.sole_writer = heir(image).or(image.sole_writer);
    }
    Ok(Outcome::Done)
}

fn heir(image: &Image) -> Option<BrokerId> {
    image.serving().min_by_key(|(_, b)| !b.is_live()).map(|(id, _)| id)
}

fn remember_removed(image: &mut Image, id: BrokerId, disk: u64) {
    image.removed.push(disk);
    image.removed.drain(..image.removed.len().saturating_sub(REMOVED_MAX));
    image.former_ids.retain(|other| *other != id);
    image.former_ids.push(id);
    image.former_ids.drain(..image.former_ids.len().saturating_sub(REMOVED_MAX));
}

pub(super) fn remove_member(image: &mut Image, id: BrokerId, disk: u64) -> Result<Outcome, Refusal> {
    may_move(image)?;
    if image.brokers.contains_key(&id) {
        return Err(Refusal::BrokerInUse(id.0));
    }
    remember_removed(image, id, disk);
    Ok(Outcome::Done)
}

/// Whether the broker has tables in a folder that no other can read.
pub fn holds_lake(image: &Image, id: BrokerId) -> bool {
    owners::pinned(image) == Some(id) && image.lake.values().any(|table| !table.dropped)
}

pub(super) fn remove_broker(image: &mut Image, id: BrokerId, epoch: i64) -> Result<Outcome, Refusal> {
    may_move(image)?;
    let broker = image.brokers.get(&id).ok_or(Refusal::UnknownBroker(id.0))?;
    if broker.epoch != epoch {
        return Err(Refusal::StaleBrokerEpoch(id.0));
    }
    if broker.duty != Duty::Leaving || image.sums.load(id).0 > 0 || holds_lake(image, id) {
        return Err(Refusal::BrokerInUse(id.0));
    }
    let heir = heir(image).ok_or(Refusal::LastBroker(id.0))?;
    remember_removed(image, id, broker.raft_node);
    image.brokers.remove(&id);
    // A later broker with this id is another machine.
    image.set_configs(crate::Resource::Broker(id.0.to_string()), Default::default());
    if image.security.wishes.contains_key(&id) {
        Arc::make_mut(&mut image.security).wishes.remove(&id);
    }
    image.sole_writer = image.sole_writer.map(|writer| if writer == id { heir } else { writer });
    writers::forget(image, id);
    // Internal topics may grow again, because they lost replicas only so that the cluster could shrink.
    if image.serving().count() < USUAL_REPLICAS {
        let short = image.topics.values().filter(|t| is_internal(image, t) && is_short(t));
        short.map(|t| t.id).collect::<Vec<_>>().into_iter().for_each(|id| set_grows(image, id, true));
    }
    image.renew_defaults();
    Ok(Outcome::Done)
}
