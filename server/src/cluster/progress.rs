//! The progress of replica moves and the plan of a rebalance, as the HTTP port and the command line show them.
//!
//! Field names are those of the JSON.

use lipno_broker::broker::Broker;
use lipno_broker::moves::obstacle;
use metadata::{Duty, Image, Partition, Reassignment};
use protocol::ids::BrokerId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Moves that `Progress` lists.
const LISTED_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub topic: String,
    pub partition: i32,
    /// The preferred leader first.
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

impl Move {
    fn new(topic: &str, partition: i32, from: &[BrokerId], to: &[BrokerId]) -> Move {
        let numbers = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
        Move { topic: topic.into(), partition, from: numbers(from), to: numbers(to) }
    }

    /// Replicas that it copies.
    pub fn copies(&self) -> usize {
        self.to.iter().filter(|id| !self.from.contains(id)).count()
    }
}

/// A broker's replicas and preferred leaderships, now or after a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Share {
    pub id: i32,
    /// `serving`, `draining` or `leaving`.
    pub duty: String,
    pub replicas: usize,
    /// Partitions that prefer it as their leader.
    pub leaders: usize,
}

/// The word for a duty.
pub fn duty_name(duty: Duty) -> &'static str {
    match duty {
        Duty::Serving => "serving",
        Duty::Draining => "draining",
        Duty::Leaving => "leaving",
    }
}

fn shares(image: &Image, load: impl Fn(BrokerId) -> (usize, usize)) -> Vec<Share> {
    let share = |(id, b): (&BrokerId, &metadata::Broker)| {
        let (replicas, leaders) = load(*id);
        Share { id: id.0, duty: duty_name(b.duty).into(), replicas, leaders }
    };
    image.brokers.iter().map(share).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The answering broker's metadata version at the time of the answer.
    pub metadata_version: u64,
    pub moves: Vec<Move>,
    /// After the moves.
    pub brokers: Vec<Share>,
    /// What the plan leaves out or takes for granted, in sentences.
    #[serde(default)]
    pub notes: Vec<String>,
}

impl Plan {
    /// `planned` was computed from `image`.
    pub fn of(image: &Image, planned: &[Reassignment]) -> Plan {
        let targets: BTreeMap<_, _> =
            planned.iter().map(|m| ((m.partition.topic, m.partition.partition.0), &m.to)).collect();
        let (mut moves, mut loads) = (Vec::new(), BTreeMap::<BrokerId, (usize, usize)>::new());
        for t in image.names.values().filter_map(|id| image.topics.get(id)) {
            for (index, p) in (0..).zip(&t.partitions) {
                let planned = targets.get(&(t.id, index));
                moves.extend(planned.map(|to| Move::new(&t.name, index, p.target(), to)));
                for (place, id) in planned.map_or(p.target(), |to| to).iter().enumerate() {
                    let (replicas, leaders) = loads.entry(*id).or_default();
                    (*replicas, *leaders) = (*replicas + 1, *leaders + usize::from(place == 0));
                }
            }
        }
        Plan {
            metadata_version: image.version,
            moves,
            brokers: shares(image, |id| loads.get(&id).copied().unwrap_or_default()),
            notes: notes(image),
        }
    }
}

fn notes(image: &Image) -> Vec<String> {
    let moving = image.sums.moving;
    let moving = (moving > 0).then(|| format!("{moving} partitions move already, and count where they go"));
    let away = image.serving().filter(|(_, b)| !b.is_live());
    let away = away.map(|(id, _)| format!("broker {} is not live, so only the others are evened out", id.0));
    moving.into_iter().chain(away).collect()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// False without a quorum: the other fields may then be stale, and no move can finish.
    pub is_current: bool,
    pub metadata_version: u64,
    /// Partitions that move.
    pub moving: usize,
    /// The first 100 of them.
    pub moves: Vec<Move>,
    /// Replicas that are being added count, too.
    pub brokers: Vec<Share>,
    /// Decommissioned brokers whose vote is not handed over yet.
    pub still_voting: Vec<i32>,
    /// Why moves or drains are stalled, in sentences.
    pub waiting: Vec<String>,
}

impl Progress {
    /// As this broker sees it now. It walks all partitions.
    pub fn at(broker: &Broker) -> Progress {
        let (image, quorum) = (broker.metadata.image(), broker.metadata.quorum());
        let still_voting =
            quorum.members.iter().filter(|m| m.is_voter && image.removed.contains(&m.raft_node));
        let mut progress = Progress {
            is_current: quorum.has_quorum,
            metadata_version: image.version,
            moving: image.sums.moving,
            brokers: shares(&image, |id| image.sums.load(id)),
            still_voting: still_voting.map(|m| m.broker.0).collect(),
            waiting: waiting(broker, &image),
            ..Progress::default()
        };
        let topics = image.names.values().filter_map(|id| image.topics.get(id));
        let all = topics.flat_map(|t| (0..).zip(&t.partitions).map(move |(index, p)| (t, index, p)));
        let moves = all
            .filter_map(|(t, index, p)| p.moving.as_ref().map(|m| Move::new(&t.name, index, &m.from, &m.to)));
        progress.moves = moves.take(LISTED_MAX.min(progress.moving)).collect();
        if !quorum.has_quorum {
            progress.waiting.push("the metadata quorum has no leader".into());
        }
        progress
    }
}

/// Why moves and drains are stalled, in sentences.
pub fn waiting(broker: &Broker, image: &Image) -> Vec<String> {
    let (mut awaited, mut offline) = (BTreeSet::new(), Vec::new());
    for t in image.topics.values().filter(|_| image.sums.moving > 0) {
        for (index, p) in t.partitions.iter().enumerate().filter(|(_, p)| p.moving.is_some()) {
            awaited.extend(p.target().iter().filter(|id| !image.is_live(**id)));
            offline.extend(p.led_by().is_none().then_some((&t.name, index, p)));
        }
    }
    let mut out: Vec<String> = awaited
        .iter()
        .map(|id: &&BrokerId| format!("moves wait for broker {}, which is not live", id.0))
        .collect();
    if let Some((topic, index, p)) = offline.first() {
        out.push(format!(
            "{} partitions cannot be copied because they have no leader, such as {topic}-{index}: {}",
            offline.len(),
            way_to_a_leader(p)
        ));
    }
    for (id, _) in image.brokers.iter().filter(|(_, b)| b.duty != Duty::Serving) {
        out.extend(
            obstacle(broker, image, *id).map(|why| format!("broker {} cannot be drained: {why}", id.0)),
        );
    }
    let members = broker.metadata.quorum().members;
    let has_left = |m: &&raft::MemberView| image.removed.contains(&m.raft_node);
    if let Some(voter) = members.iter().filter(has_left).find(|m| m.is_voter) {
        let away = members.iter().filter(|m| !has_left(m) && !m.is_alive).map(|m| m.broker.0);
        out.extend(away.map(|id| {
            format!(
                "broker {} still votes, and waits for broker {id}: start or decommission that one",
                voter.broker.0
            )
        }));
    }
    let is_draining =
        |(id, b): (&BrokerId, &metadata::Broker)| b.duty != Duty::Serving && image.sums.load(*id).0 > 0;
    if out.is_empty() && image.sums.moving == 0 && image.brokers.iter().any(is_draining) {
        let away = image.serving().filter(|(_, b)| !b.is_live());
        out.extend(away.map(|(id, _)| format!("the drain may need broker {}, which is not live", id.0)));
    }
    out
}

fn way_to_a_leader(p: &Partition) -> &'static str {
    if p.isr.is_empty() {
        "every replica that was in sync lost its data, so only an unclean election helps"
    } else {
        "start a broker that has them, or delete the topic"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nobody_is_told_to_start_a_broker_that_lost_its_data() {
        let mut p = Partition::new(&[BrokerId(1)]);
        assert!(way_to_a_leader(&p).starts_with("start a broker"));
        p.isr.clear();
        assert!(way_to_a_leader(&p).ends_with("only an unclean election helps"));
    }
}
