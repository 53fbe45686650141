//! A parked fetch: it waits in its partitions' lists until they have enough records, or until its deadline.

use super::cold::Asker;
use super::plan::{Plan, Topics};
use crate::broker::Broker;
use crate::flow;
use crate::net::out::Answer;
use crate::replicas::Replica;
use crate::request::{Head, Peer};
use replica::partition::wake::Mailbox;
use std::sync::Arc;

/// The memory that a parked fetch holds for each partition.
pub(crate) const PARKED_BYTES: usize = 192;

/// A fetch that waits for records.
pub struct ParkedFetch {
    head: Head,
    plan: Plan,
    parked: Vec<(Arc<Replica>, usize)>,
    deadline_ms: i64,
    mailbox: Arc<Mailbox>,
}

impl ParkedFetch {
    pub fn deadline_ms(&self) -> i64 {
        self.deadline_ms
    }

    /// Its approximate memory use.
    pub fn bytes(&self) -> usize {
        size_of::<ParkedFetch>() + self.plan.wanted.len() * PARKED_BYTES
    }

    /// Reads again. `None`: still too little, and the fetch stays parked.
    pub fn wake(&mut self, broker: &Broker, is_due: bool) -> Option<Answer> {
        let mut reading = self
            .plan
            .read_all(self.head.access(broker).after_waiting(), Asker { broker, mailbox: &self.mailbox });
        if !is_due && !self.plan.is_enough(&reading) {
            return None;
        }
        self.leave();
        self.head.started.done(broker);
        let response = self.plan.respond(broker, &self.head, &mut reading);
        Some(self.head.answer(&response, reading.slices))
    }

    /// Takes the fetch out of its partitions' lists.
    pub fn leave(&mut self) {
        for (replica, key) in self.parked.drain(..) {
            replica.unpark_fetch(key);
        }
    }
}

/// Registers the fetch with each of its partitions; records that became readable since the last read wake it at once.
pub(crate) fn park(
    broker: &Broker,
    peer: &Peer,
    head: Head,
    plan: Plan,
    deadline_ms: i64,
    bounds: Vec<i64>,
) -> Box<ParkedFetch> {
    flow!("fetch.7");
    let mut f = ParkedFetch { head, plan, parked: Vec::new(), deadline_ms, mailbox: peer.mailbox.clone() };
    f.plan.own_names();
    let mut topics = Topics::new(f.head.access(broker).quiet());
    for ((key, _), read_to) in f.plan.wanted.iter().zip(bounds) {
        let parked = topics.of(key).ok().and_then(|topic| topic.local(key.partition)).and_then(|replica| {
            let (at, moved) = replica.park_fetch(peer.mailbox.clone(), |e| f.plan.bound(e) > read_to)?;
            f.parked.push((replica.clone(), at));
            Some(moved)
        });
        if parked.unwrap_or(true) {
            peer.mailbox.wake();
        }
    }
    drop(topics);
    Box::new(f)
}
