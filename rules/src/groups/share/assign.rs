//! The assignor of share groups: a pure function of subscriptions and the previous assignment.
//!
//! Invariants:
//! - Topics with the same subscribers form a pool. Each of its partitions goes to members / partitions of them, rounded up.
//! - Each member gets a partition of each of its pools, and keeps what it had as far as its share allows.

use super::Place;
use crate::groups::consumer::Parts;
use protocol::Uuid;
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Subscribed {
    pub partitions: i32,
    /// Indexes into `before`.
    pub members: Vec<usize>,
}

/// `before` has each member's previous target.
pub(super) fn assign(topics: &BTreeMap<Uuid, Subscribed>, before: &[&Parts]) -> Vec<Parts> {
    let mut pools: BTreeMap<&[usize], Vec<Place>> = BTreeMap::new();
    for (topic, subscribed) in topics {
        let places = (0..subscribed.partitions).map(|partition| Place { topic: *topic, partition });
        pools.entry(&subscribed.members).or_default().extend(places);
    }

    let mut targets = vec![Parts::default(); before.len()];
    for (members, places) in pools {
        for (place, readers) in share_out(members, &places, before) {
            for reader in readers {
                if let Some(target) = targets.get_mut(reader) {
                    target.add((place.topic, place.partition));
                }
            }
        }
    }
    targets
}

/// The readers of each partition of a pool.
fn share_out(members: &[usize], places: &[Place], before: &[&Parts]) -> BTreeMap<Place, Vec<usize>> {
    let mut readers: BTreeMap<Place, Vec<usize>> = places.iter().map(|place| (*place, Vec::new())).collect();
    let readers_each = members.len().div_ceil(places.len().max(1));
    let seats = readers_each * places.len();

    // By the seats that a member has too many, so the first is the one that lacks most.
    let mut by_excess = BTreeSet::new();
    for (rank, member) in members.iter().enumerate() {
        let share = seats / members.len() + usize::from(rank < seats % members.len());
        let mut excess = -(share as i64);
        for (topic, partition) in before.get(*member).into_iter().flat_map(|parts| parts.all()) {
            let seated = readers.get_mut(&Place { topic, partition });
            if let Some(seated) = seated.filter(|seated| seated.len() < readers_each && excess < 0) {
                seated.push(*member);
                excess += 1;
            }
        }
        by_excess.insert((excess, *member));
    }

    for seated in readers.values_mut() {
        while seated.len() < readers_each
            && let Some((excess, member)) =
                by_excess.iter().find(|(_, member)| !seated.contains(member)).copied()
        {
            by_excess.remove(&(excess, member));
            by_excess.insert((excess + 1, member));
            seated.push(member);
        }
    }
    readers
}
