//! Finds the leaders and coordinators of a cluster as Kafka's clients do, and follows them when they move.
//!
//! Invariant: the router keeps a route until a broker refuses or fails to answer, and believes whichever broker it asks for a new
//! one. So it does talk to leaders that were replaced, as real clients do.

use super::wait;
use crate::client::{CallError, Client};
use lipno_sim::rng::Rng;
use protocol::message::k10_find_coordinator::FindCoordinatorRequest;
use protocol::{ErrorCode, Str};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A cluster that can make progress does so within this time, however busy the machine is.
pub const PATIENCE: Duration = Duration::from_secs(45);

/// Whom a request is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum To {
    Any,
    At(SocketAddr),
    /// The leader of a topic's partition.
    Leader(String, i32),
    /// The coordinator of a group.
    Group(String),
    /// The coordinator of a transactional id.
    Txn(String),
}

/// A broker; id and leader epoch are -1 where nobody told them.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    pub address: SocketAddr,
    pub id: i32,
    pub epoch: i32,
}

/// True for errors after which Kafka's clients look for the right broker and retry.
pub fn is_retriable(code: ErrorCode) -> bool {
    const CODES: &[ErrorCode] = &[
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode::LEADER_NOT_AVAILABLE,
        ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::REQUEST_TIMED_OUT,
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        ErrorCode::COORDINATOR_NOT_AVAILABLE,
        ErrorCode::NOT_COORDINATOR,
        ErrorCode::NOT_ENOUGH_REPLICAS,
        ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode::NOT_CONTROLLER,
        ErrorCode::CONCURRENT_TRANSACTIONS,
        ErrorCode::KAFKA_STORAGE_ERROR,
        ErrorCode::FENCED_LEADER_EPOCH,
        ErrorCode::UNKNOWN_LEADER_EPOCH,
        ErrorCode::OFFSET_NOT_AVAILABLE,
        ErrorCode::UNSTABLE_OFFSET_COMMIT,
    ];
    CODES.contains(&code)
}

pub struct Router {
    seeds: Vec<SocketAddr>,
    rng: Rng,
    timeout: Duration,
    clients: BTreeMap<SocketAddr, Client>,
    routes: BTreeMap<To, Route>,
}

impl Router {
    /// `seeds` must not be empty; `timeout` bounds connecting and each answer.
    pub fn new(seeds: Vec<SocketAddr>, timeout: Duration) -> Router {
        static MADE: AtomicU64 = AtomicU64::new(0);
        let rng = Rng::new(MADE.fetch_add(1, Ordering::Relaxed));
        Router { seeds, rng, timeout, clients: BTreeMap::new(), routes: BTreeMap::new() }
    }

    /// From now on it asks these brokers for routes; they must not be none.
    pub fn change_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.seeds = seeds;
    }

    /// The known route, or what one broker says; `None` if that one does not answer or knows of nobody.
    pub fn find(&mut self, to: &To) -> Option<Route> {
        match to {
            _ if self.routes.contains_key(to) => {}
            To::Any => {
                self.rng.shuffle(&mut self.seeds);
                return self.find(&To::At(self.seeds[0]));
            }
            To::At(address) => return Some(Route { address: *address, id: -1, epoch: -1 }),
            To::Leader(topic, _) => self.ask_leaders(topic)?,
            To::Group(key) => self.ask_coordinator(to, 0, key)?,
            To::Txn(key) => self.ask_coordinator(to, 1, key)?,
        }
        self.routes.get(to).copied()
    }

    /// The router asks the same broker for routes as long as its responses are useful.
    fn guide(&self) -> To {
        To::At(self.seeds[0])
    }

    fn ask_leaders(&mut self, topic: &str) -> Option<()> {
        let answer = self.with(&self.guide(), |c| c.metadata(Some(&[topic])))?.ok()?;
        let partitions = &answer.topics.first()?.partitions;
        let mut found = 0;
        for p in partitions {
            let Some(b) = answer.brokers.iter().find(|b| b.node_id == p.leader_id) else { continue };
            let route = Route { address: address(&b.host, b.port)?, id: b.node_id, epoch: p.leader_epoch };
            self.routes.insert(To::Leader(topic.into(), p.partition_index), route);
            found += 1;
        }
        if found < partitions.len().max(1) {
            self.rng.shuffle(&mut self.seeds);
        }
        Some(())
    }

    fn ask_coordinator(&mut self, to: &To, key_type: i8, key: &str) -> Option<()> {
        let request =
            FindCoordinatorRequest { key_type, coordinator_keys: vec![Str::from(key)], ..Default::default() };
        let answer = self.with(&self.guide(), |c| c.ask(&request))?.ok()?;
        let Some(c) = answer.coordinators.first().filter(|c| c.error_code == 0) else {
            self.rng.shuffle(&mut self.seeds);
            return None;
        };
        self.routes
            .insert(to.clone(), Route { address: address(&c.host, c.port)?, id: c.node_id, epoch: -1 });
        Some(())
    }

    /// Asks anew for everything that went to the same broker, and asks another one.
    pub fn forget(&mut self, to: &To) {
        let known = self.routes.get(to).map(|r| r.address);
        let address = if let To::At(address) = to { Some(*address) } else { known };
        self.routes.retain(|_, r| Some(r.address) != address);
        self.rng.shuffle(&mut self.seeds);
        self.seeds.sort_by_key(|seed| Some(*seed) == address);
    }

    /// Closes all connections, whatever is on its way.
    pub fn hang_up(&mut self) {
        self.clients.clear();
    }

    /// One conversation; `None` if nothing of it was sent.
    pub fn with<T>(
        &mut self,
        to: &To,
        f: impl FnOnce(&mut Client) -> Result<T, CallError>,
    ) -> Option<Result<T, CallError>> {
        let address = self.find(to)?.address;
        let client = self.clients.remove(&address).or_else(|| Client::open(address, self.timeout).ok());
        let Some(mut client) = client else {
            self.forget(&To::At(address));
            return None;
        };
        let result = f(&mut client);
        match &result {
            Err(CallError::Unknown(_) | CallError::Broken(_)) => {
                self.forget(&To::At(address));
                return Some(result);
            }
            Err(CallError::Refused(code, _)) if is_retriable(*code) => self.forget(to),
            _ => {}
        }
        self.clients.insert(address, client);
        Some(result)
    }

    /// Repeats a conversation until it succeeds. Fails at an error that a client cannot retry, and after `PATIENCE`.
    pub fn insist<T>(
        &mut self,
        to: &To,
        mut f: impl FnMut(&mut Client) -> Result<T, CallError>,
    ) -> Result<T, String> {
        let mut last = "nobody was found".to_string();
        let done = wait::until("an answer", PATIENCE, || {
            match self.with(to, &mut f) {
                Some(Ok(answer)) => return Ok(Some(answer)),
                Some(Err(e)) if matches!(e, CallError::Unknown(_)) || e.code().is_some_and(is_retriable) => {
                    last = e.to_string();
                }
                Some(Err(e)) => return Err(e.to_string()),
                None => {}
            }
            wait::pause(Duration::from_millis(15));
            Ok(None)
        });
        done.map_err(|e| format!("{to:?}: {e}; before that: {last}"))
    }

    /// The id of the broker that leads or coordinates now, once there is one.
    pub fn id_of(&mut self, to: &To) -> Result<i32, String> {
        self.forget(to);
        wait::settled(&format!("{to:?}"), PATIENCE, || Ok(self.find(to).ok_or("there is none")?.id))
    }
}

fn address(host: &str, port: i32) -> Option<SocketAddr> {
    Some(SocketAddr::new(host.parse().ok()?, port.try_into().ok()?))
}
