//! Which replicas move where: topics that grow, brokers that are drained, and a cluster that is rebalanced.
//!
//! Invariants:
//! - Everything follows from the image, so a new controller continues where the last one stopped.
//! - Every command names the partition epochs that it was planned for, so a late or repeated command changes nothing.
//!
//! How a move runs is in `metadata::machine`, how fast in `throttle`. Called by the controller's broker, by the operator's
//! commands and by the simulator.

mod layout;
pub mod throttle;

use layout::Layout;
use metadata::lake::owners;
use metadata::machine::{holds_lake, may_move};
use metadata::{
    Broker, Command, Duty, Image, Policy, Reassignment, Refusal, Resource, Topic, USUAL_REPLICAS,
};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use std::collections::BTreeSet;

/// Partitions in one command.
const MOVES_MAX: usize = 1_000;

/// Whether a topic is to have a table, which the image alone does not say.
pub type HasTable<'a> = &'a dyn Fn(&Topic) -> bool;

/// Why a broker cannot give its replicas away.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Obstacle {
    #[error("there is no broker {0}")]
    Unknown(i32),
    #[error("{0}")]
    Refused(Refusal),
    #[error(
        "topic {topic} has {replicas} replicas, but only {brokers} brokers would remain: add a broker first, or give that topic \
         and others like it fewer replicas with lipno topic replicas"
    )]
    TooFew { topic: String, replicas: usize, brokers: usize },
    #[error(
        "broker {0} has the lake in a folder of its own, and needs a replica of every topic with a table: only with a lake on \
         S3 or in a shared folder can it be drained"
    )]
    Lake(i32),
}

/// Whether the other brokers can take all replicas of this one. It walks all partitions.
pub fn may_drain(image: &Image, id: BrokerId, has_table: HasTable<'_>) -> Result<(), Obstacle> {
    image.brokers.get(&id).ok_or(Obstacle::Unknown(id.0))?;
    let brokers = image.serving().filter(|(other, _)| *other != id).count();
    if brokers == 0 {
        return Err(Obstacle::Refused(Refusal::LastBroker(id.0)));
    }
    may_move(image).map_err(Obstacle::Refused)?;
    let mut needs_lake = holds_lake(image, id);
    for t in image.names.values().filter_map(|id| image.topics.get(id)) {
        let here = t.partitions.iter().map(|p| p.target()).filter(|to| to.contains(&id));
        let Some(replicas) = here.map(<[BrokerId]>::len).max() else { continue };
        if replicas > brokers {
            return Err(Obstacle::TooFew { topic: t.name.clone(), replicas, brokers });
        }
        needs_lake |= owners::pinned(image) == Some(id) && has_table(t);
    }
    if needs_lake { Err(Obstacle::Lake(id.0)) } else { Ok(()) }
}

/// Whether topics are to get more replicas, now or as soon as enough brokers are live and have told their `raise.replication`.
pub fn is_growth_wanted(image: &Image) -> bool {
    image.sums.growing > 0
        && image.serving().count() >= USUAL_REPLICAS
        && image.registered().all(|(_, b)| b.raises != Some(false))
}

fn may_grow(image: &Image) -> bool {
    is_growth_wanted(image)
        && image.serving().filter(|(_, b)| b.is_live()).count() >= USUAL_REPLICAS
        && image.registered().all(|(_, b)| b.raises.is_some() || !b.is_live())
}

/// Whether `due` can return anything. The cost does not grow with the number of partitions.
pub fn has_work(image: &Image) -> bool {
    let is_busy = |(id, b): (&BrokerId, &metadata::Broker)| match b.duty {
        Duty::Serving => false,
        Duty::Draining => image.sums.load(*id).0 > 0,
        Duty::Leaving => true,
    };
    may_grow(image) || image.brokers.iter().any(is_busy)
}

/// What the cluster does by itself next: growth, drains, and the removal of brokers that have left. It walks all partitions.
pub fn due(image: &Image, has_table: HasTable<'_>) -> Vec<Command> {
    let mut layout = Layout::of(image, has_table);
    let mut out = Vec::new();
    layout.drain();
    if may_grow(image) {
        out.extend(image.topics.values().filter(|t| t.grows).filter_map(|t| keep_clean(image, t)));
        layout.grow();
    }
    out.extend(commands(&layout.changes(false), false));
    for (id, b) in
        image.brokers.iter().filter(|(id, b)| b.duty == Duty::Leaving && image.sums.load(**id).0 == 0)
    {
        out.extend((!holds_lake(image, *id)).then_some(Command::RemoveBroker { id: *id, epoch: b.epoch }));
    }
    out
}

/// Turns unclean elections off for a coordinator's topic, because a default meant for other topics must not undo a commit or a
/// transaction's outcome.
fn keep_clean(image: &Image, t: &Topic) -> Option<Command> {
    use crate::coordinator::route::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
    let is_set = image.topic_configs(&t.name).is_some_and(|set| set.contains_key(Policy::UNCLEAN));
    (!is_set && [OFFSETS_TOPIC, TRANSACTIONS_TOPIC].contains(&t.name.as_str())).then(|| {
        Command::AlterConfigs {
            resource: Resource::Topic(t.name.clone()),
            topic: Some(t.id),
            changes: vec![(Policy::UNCLEAN.into(), Some("false".into()))],
        }
    })
}

/// The fewest moves that it finds to spread replicas over racks, and replicas and leaders over the live brokers. They count
/// partitions, not bytes. Empty for a cluster that is balanced.
pub fn rebalance(image: &Image, has_table: HasTable<'_>) -> Vec<Reassignment> {
    let mut layout = Layout::of(image, has_table);
    layout.drain();
    layout.spread_replicas();
    layout.spread_leaders();
    layout.changes(true)
}

/// Cancels the moves that take a replica from a broker, now that it is no longer drained.
pub fn returning(image: &Image, id: BrokerId) -> Vec<Reassignment> {
    let mut out = Vec::new();
    for t in image.topics.values() {
        for (p, index) in t.partitions.iter().zip(0..) {
            if p.origin().contains(&id) && !p.target().contains(&id) && p.origin().len() == p.target().len() {
                let partition = TopicPartition { topic: t.id, partition: PartitionIndex(index) };
                out.push(Reassignment {
                    partition,
                    partition_epoch: p.partition_epoch,
                    to: p.origin().to_vec(),
                    elects: false,
                });
            }
        }
    }
    out
}

/// The commands that begin these moves; see `Command::MoveReplicas`.
pub fn commands(moves: &[Reassignment], is_given: bool) -> impl Iterator<Item = Command> {
    moves.chunks(MOVES_MAX).map(move |some| Command::MoveReplicas { moves: some.to_vec(), is_given })
}

/// The creation of a topic whose number of replicas nobody chose. If it gets fewer than usual, it grows with the cluster.
pub fn growing(image: &Image, create: Command) -> Command {
    match &create {
        Command::CreateTopic { id, assignment, .. }
            if may_move(image).is_ok() && assignment.iter().any(|r| r.len() < USUAL_REPLICAS) =>
        {
            let grow = Command::LetGrow { topic: *id };
            Command::Many(vec![create, grow])
        }
        _ => create,
    }
}

/// How many other brokers share the default throttle with `me`: those on its machine that are copying new replicas, because they
/// use the same disk and CPUs. It is 0 while `me` restores or adds a replica, because safety matters more than produce latency.
pub fn copying_beside(image: &Image, me: BrokerId, is_here: impl Fn(&Broker) -> bool) -> u32 {
    let is_here = |id: &BrokerId| image.brokers.get(id).is_some_and(|b| b.is_live() && is_here(b));
    if image.sums.moving == 0 || !is_here(&me) {
        return 0;
    }
    let mut copying = BTreeSet::new();
    let partitions = image.topics.values().flat_map(|t| &t.partitions);
    for p in partitions.filter(|p| p.moving.is_some() && p.led_by().is_some()) {
        let safe = p.origin().iter().filter(|id| p.isr.contains(id)).count();
        for id in p.adding.iter().filter(|id| !p.isr.contains(id)) {
            if *id == me && safe < p.target().len() {
                return 0;
            }
            copying.insert(*id);
        }
    }
    copying.iter().filter(|id| **id != me && is_here(id)).count() as u32
}

#[cfg(test)]
mod moves_test;
