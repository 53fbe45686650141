//! Finds in the image which broker coordinates a key, and where a partition's marker goes.
//!
//! Invariant: whether a partition exists never depends on where its replicas are.
//!
//! Called by handlers, by the code that writes markers and by the simulator.

use super::Term;
use crate::coordinator::Marking;
use crate::coordinator::Part;
pub use crate::coordinator::markers::is_done;
use crate::partition::producer::{MarkerOf, Sent};
use metadata::Image;
use protocol::ids::{BrokerId, TopicId};
use protocol::records::Marker;
use wrong::Rule;

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const TRANSACTIONS_TOPIC: &str = "__transaction_state";

/// Where a partition's marker goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    /// The topic was deleted and needs none.
    Deleted,
    /// The partition has no leader now.
    Nowhere,
    To(BrokerId),
}

fn find<'a>(image: &'a Image, topic: &str, partition: i32) -> Option<&'a metadata::Partition> {
    image.topic(topic)?.partition(partition)
}

/// Kafka's partition for a group: Java's `String.hashCode`, its absolute value, modulo.
pub fn partition_of(group: &str, partitions: usize) -> i32 {
    let hash = group.encode_utf16().fold(0i32, |h, c| h.wrapping_mul(31).wrapping_add(i32::from(c)));
    let positive = if hash == i32::MIN { 0 } else { hash.abs() };
    positive % (partitions.max(1) as i32)
}

/// The partition of a coordinator's topic that keeps a key, and its leader; `None` without the topic or without a leader.
pub fn coordinator_of(image: &Image, topic: &str, key: &str) -> Option<(i32, BrokerId)> {
    let topic = image.topic(topic)?;
    let index = partition_of(key, topic.partitions.len());
    Some((index, topic.partition(index)?.led_by()?))
}

/// Whether the coordinator on `me` takes offsets and transactions of a partition.
pub fn exists(image: &Image, me: BrokerId, topic: &str, partition: i32) -> bool {
    let found = image.topic(topic).filter(|t| !t.is_closed()).and_then(|t| t.partition(partition));
    found.is_some_and(|p| !wrong::is(Rule::RemoteOffsetsRefused) || p.replicas.contains(&me))
}

/// Whether the topic with this id has the partition.
pub fn exists_by_id(image: &Image, topic: TopicId, partition: i32) -> bool {
    image.topics.get(&topic).is_some_and(|t| !t.is_closed() && t.partition(partition).is_some())
}

/// Whether a topic that the coordinator on `me` has offsets of was deleted.
pub fn is_deleted(image: &Image, me: BrokerId, topic: &str) -> bool {
    image.topic(topic).is_none_or(|t| {
        wrong::is(Rule::NotHereIsDeleted) && !t.partitions.iter().any(|p| p.replicas.contains(&me))
    })
}

/// Where the coordinator on `me` sends a partition's marker. Only its own image can say that a topic was deleted.
pub fn route(image: &Image, me: BrokerId, (topic, partition): &Part) -> Route {
    match find(image, topic, *partition) {
        None => Route::Deleted,
        Some(p) if wrong::is(Rule::RemoteMarkerSkipped) && !p.replicas.contains(&me) => Route::Deleted,
        Some(p) => p.led_by().map_or(Route::Nowhere, Route::To),
    }
}

/// The name under which a commit that was decided at `decided_ms` finds its topic: the closed topic's name, if it was deleted
/// since.
pub fn name_since<'a>(image: &'a Image, topic: &'a str, decided_ms: i64) -> &'a str {
    let since = image.closed.iter().filter(|(_, c)| c.name == topic && c.at_ms >= decided_ms);
    since.min_by_key(|(_, c)| c.at_ms).and_then(|(id, _)| image.topics.get(id)).map_or(topic, |t| &t.name)
}

/// The marker of a decision, with the coordinator epoch in which the decision was loaded. With the current epoch, an old
/// coordinator's late marker would pass for its successor's and end the producer's next transaction.
pub fn marker(image: &Image, term: Term, m: &Marking) -> MarkerOf {
    let when_sent =
        wrong::is(Rule::MarkerStampedWhenSent).then(|| find(image, TRANSACTIONS_TOPIC, term.partition));
    let coordinator_epoch = when_sent.flatten().map_or(term.epoch, |p| p.leader_epoch.0);
    MarkerOf {
        producer_id: m.producer_id,
        producer_epoch: m.producer_epoch,
        marker: Marker { is_commit: m.is_commit, coordinator_epoch },
        moves_epoch: m.moves_epoch,
        sent: None,
    }
}

/// Identifies one partition's marker among its copies. `image` is from the moment when the runtime issued the marker.
pub fn sent(image: &Image, m: &Marking, (topic, partition): &Part) -> Option<Sent> {
    let p = find(image, topic, *partition).filter(|_| !wrong::is(Rule::MarkerStampedWhenSent))?;
    Some(Sent { number: m.send_number, leader_epoch: p.leader_epoch.0 })
}
