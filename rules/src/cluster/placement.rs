//! Which brokers get the replicas of new partitions: racks in turn, then the fewest replicas, then the fewest leaders.
//!
//! Invariants:
//! - No broker has two replicas of a partition.
//! - Each partition has a live replica.
//! - A topic with a table has a replica of each partition on the lake's sole writer, unless that would be the only replica and is
//!   not live.
//! - The cost does not grow with the number of existing topics.
//!
//! Called wherever topics or partitions are created.

use metadata::{Duty, Image};
use protocol::ids::BrokerId;

/// Why partitions cannot be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unplaced {
    #[error(
        "replication factor {factor}: it must be at least 1 and at most the number of brokers, which is {brokers}"
    )]
    Factor { factor: usize, brokers: usize },
    #[error("no broker is live")]
    NobodyLive,
}

#[derive(Clone, Copy)]
struct Candidate<'a> {
    id: BrokerId,
    rack: Option<&'a str>,
    is_live: bool,
    /// Counts for the new partitions, and for all others. The new ones are compared first, so that an empty broker does not get a
    /// whole topic.
    replicas: (usize, usize),
    leaders: (usize, usize),
}

/// The default replication factor. The configured `voters` are counted before they have joined, or the first client would get
/// unreplicated topics; once a broker has been drained, they are ignored.
pub fn usual_factor(image: &Image, voters: usize) -> usize {
    let serving = image.serving().count();
    let has_shrunk = !image.removed.is_empty() || serving < image.registered().count();
    serving.max(if has_shrunk { 0 } else { voters }).clamp(1, metadata::USUAL_REPLICAS)
}

/// Replicas of each new partition, the preferred leader first. Brokers that are not live get some only where racks or the
/// factor need them, and those that are drained get none.
pub fn place(
    image: &Image,
    partitions: usize,
    factor: usize,
    has_table: bool,
) -> Result<Vec<Vec<BrokerId>>, Unplaced> {
    let mut all = Vec::new();
    let writer = metadata::lake::owners::pinned(image)
        .filter(|writer| has_table && (factor > 1 || image.is_live(*writer)));
    for (id, b) in image.registered().filter(|(id, b)| b.duty == Duty::Serving || Some(*id) == writer) {
        let (replicas, leaders) = image.sums.load(id);
        all.push(Candidate {
            id,
            rack: b.rack.as_deref(),
            is_live: b.is_live(),
            replicas: (0, replicas),
            leaders: (0, leaders),
        });
    }
    if !(1..=all.len()).contains(&factor) {
        return Err(Unplaced::Factor { factor, brokers: all.len() });
    }
    if !all.iter().any(|c| c.is_live) {
        return Err(Unplaced::NobodyLive);
    }
    Ok((0..partitions).map(|_| place_one(&mut all, factor, writer)).collect())
}

fn place_one(all: &mut [Candidate<'_>], factor: usize, writer: Option<BrokerId>) -> Vec<BrokerId> {
    let mut chosen: Vec<Candidate<'_>> = all.iter().filter(|c| Some(c.id) == writer).copied().collect();
    for turn in 0..factor - chosen.len() {
        // The first pick is a broker that leads few partitions. Other such brokers are saved to lead the next partitions.
        let led = |n: usize| if turn == 0 { n } else { usize::MAX - n };
        let load = |c: &Candidate<'_>| [c.replicas.0, led(c.leaders.0), c.replicas.1, led(c.leaders.1)];
        let has_live = chosen.iter().any(|c| c.is_live);
        let in_rack =
            |c: &Candidate<'_>| chosen.iter().filter(|o| o.rack.is_some() && o.rack == c.rack).count();
        let free = all.iter().filter(|c| (has_live || c.is_live) && chosen.iter().all(|o| o.id != c.id));
        let next = free.min_by_key(|c| (in_rack(c), !c.is_live, load(c))).copied();
        chosen.extend(next);
    }
    chosen.sort_by_key(|c| (c.leaders, c.id));
    // The second replica rotates, so that the partitions of a dead leader do not all move to one broker.
    if let Some((leader, others)) = chosen.split_first_mut() {
        others.sort_by_key(|c| (c.id < leader.id, c.id));
        let turns = (leader.leaders.0 + leader.leaders.1).checked_rem(others.len());
        others.rotate_left(turns.unwrap_or(0));
    }
    let replicas: Vec<BrokerId> = chosen.iter().map(|c| c.id).collect();
    for c in all.iter_mut().filter(|c| replicas.contains(&c.id)) {
        c.replicas.0 += 1;
        c.leaders.0 += usize::from(replicas.first() == Some(&c.id));
    }
    replicas
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::{Broker, BrokerState, Command};
    use protocol::ids::{TopicId, Uuid};
    use std::collections::BTreeSet;

    fn cluster(racks: &[Option<&str>]) -> Image {
        let brokers = racks.iter().map(|rack| Broker { rack: rack.map(String::from), ..Broker::default() });
        Image {
            brokers: (1..).map(BrokerId).zip(brokers).collect(),
            sole_writer: Some(BrokerId(1)),
            ..Image::default()
        }
    }

    fn count(placed: &[Vec<BrokerId>], id: i32) -> usize {
        placed.iter().filter(|r| r.contains(&BrokerId(id))).count()
    }

    #[test]
    fn replicas_leaders_and_successors_are_spread() {
        let orders: BTreeSet<_> = place(&cluster(&[None; 3]), 6, 3, true).unwrap().into_iter().collect();
        assert_eq!(orders.len(), 6, "every order of three once");
        let placed = place(&cluster(&[None; 5]), 100, 3, false).unwrap();
        for id in 1..=5 {
            let led = placed.iter().filter(|r| r[0].0 == id).count();
            assert_eq!((count(&placed, id), led), (60, 20), "broker {id}");
        }
    }

    #[test]
    fn topics_of_one_partition_take_turns() {
        let mut image = cluster(&[None; 3]);
        for n in 1..=6 {
            let (id, assignment) = (TopicId(Uuid([n; 16])), place(&image, 1, 2, false).unwrap());
            metadata::machine::apply(
                &mut image,
                &Command::CreateTopic { name: n.to_string(), id, assignment, configs: vec![] },
            );
        }
        assert_eq!([1, 2, 3].map(|id| image.sums.load(BrokerId(id))), [(4, 2); 3]);
    }

    #[test]
    fn racks_count_more_than_load() {
        let placed = place(&cluster(&["a", "a", "a", "b"].map(Some)), 9, 2, false).unwrap();
        assert_eq!([1, 2, 3, 4].map(|id| count(&placed, id)), [3, 3, 3, 9]);
    }

    #[test]
    fn a_fenced_broker_gets_only_what_the_factor_or_the_lake_needs() {
        let mut image = cluster(&[None; 3]);
        let on_sole_writer =
            |image: &Image, has_table| [1, 2, 3].map(|n| count(&place(image, 6, n, has_table).unwrap(), 1));
        assert_eq!((on_sole_writer(&image, true), on_sole_writer(&image, false)), ([6, 6, 6], [2, 4, 6]));
        image.brokers.get_mut(&BrokerId(1)).unwrap().state = BrokerState::Fenced;
        assert_eq!((on_sole_writer(&image, true), on_sole_writer(&image, false)), ([0, 6, 6], [0, 0, 6]));
        for factor in [0, 4] {
            assert_eq!(place(&image, 1, factor, false), Err(Unplaced::Factor { factor, brokers: 3 }));
        }
        image.brokers.values_mut().for_each(|b| b.state = BrokerState::Fenced);
        assert_eq!(place(&image, 1, 1, false), Err(Unplaced::NobodyLive));
    }
}
