//! Reconnects a client as often as necessary, and retries requests until their outcome is known.
//!
//! Invariants:
//! - A request that may have been sent has an unknown outcome until a response says otherwise.
//! - A request that found no broker does not count as a try.

use super::board::{Board, leader};
use crate::wait;
use lipno_tests::client::{CallError, Client, Request};
use lipno_tests::harness::router::{Router, To};
use lipno_tests::history::outcome::Asked;
use lipno_tests::history::{Key, Outcome};
use protocol::ErrorCode;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

/// Shorter than the longest time for which a broker is frozen, so that answers get lost.
const ANSWER_BOUND: Duration = Duration::from_secs(3);
/// Shorter than a broker's session, so that clients have left a silent broker when the cluster does.
const CLUSTER_ANSWER_BOUND: Duration = Duration::from_millis(1_500);
/// After this a patient client gives a request up, as after `delivery.timeout.ms`.
const DELIVERY_BOUND: Duration = Duration::from_secs(8);

pub struct Link<'a> {
    pub board: &'a Board,
    /// To the only broker.
    client: Option<Client>,
    /// To a cluster.
    router: Option<Router>,
    /// The brokers that the router was given.
    seeds: Vec<SocketAddr>,
    /// One without gives a request up when it is not answered.
    is_patient: bool,
    /// After so many more requests one is sent whose answer nobody waits for.
    pub vanishes_in: Option<u64>,
}

/// What became of a request that was sent until its fate was known.
pub struct Settled<T> {
    pub outcome: Outcome,
    /// The last answer's; `None` if there was none.
    pub code: Option<ErrorCode>,
    /// Of the answer that said yes.
    pub answer: Option<T>,
    /// Some try was not answered, so it may still come to the broker.
    pub is_loose: bool,
}

impl<T> Settled<T> {
    /// Of a request that was never sent.
    pub fn nothing() -> Settled<T> {
        Settled { outcome: Outcome::Fail, code: None, answer: None, is_loose: false }
    }
}

impl<'a> Link<'a> {
    pub fn new(board: &'a Board, is_patient: bool) -> Link<'a> {
        let mut link =
            Link { board, client: None, router: None, seeds: Vec::new(), is_patient, vanishes_in: None };
        link.follow_seeds();
        link
    }

    /// Learns of brokers that have joined or left. The routes stay, so that it still asks brokers that have given a replica away.
    fn follow_seeds(&mut self) {
        let seeds = self.board.seeds();
        if seeds != self.seeds {
            self.seeds.clone_from(&seeds);
            match &mut self.router {
                Some(router) => router.change_seeds(seeds),
                None => self.router = Some(Router::new(seeds, CLUSTER_ANSWER_BOUND)),
            }
        }
    }

    fn connected(&mut self) -> Option<&mut Client> {
        if self.client.is_none() {
            let place = self.board.place()?;
            let client = Client::open(place.address, ANSWER_BOUND).ok()?;
            self.client = Some(client.ignoring_answers_once(place.powerless));
        }
        self.client.as_mut()
    }

    /// Partitions with their leader epochs, by leader. Those without a leader are left out.
    pub fn by_leader(&mut self, keys: impl Iterator<Item = Key>) -> BTreeMap<To, BTreeMap<Key, i32>> {
        let Some(router) = &mut self.router else {
            return BTreeMap::from([(To::Any, keys.map(|key| (key, -1)).collect())]);
        };
        let mut all: BTreeMap<To, BTreeMap<Key, i32>> = BTreeMap::new();
        for (key, route) in keys.filter_map(|key| Some((key, router.find(&leader(key))?))) {
            all.entry(To::At(route.address)).or_default().insert(key, route.epoch);
        }
        all
    }

    /// After an answer that says "not here" or "later".
    pub fn back_off(&mut self, to: &To) {
        self.router.iter_mut().for_each(|r| r.forget(to));
        wait::pause(Duration::from_millis(if self.router.is_some() { 15 } else { 5 }));
    }

    /// One conversation; `None` if there is no broker to talk to.
    pub fn with<T>(
        &mut self,
        to: &To,
        f: impl FnOnce(&mut Client) -> Result<T, CallError>,
    ) -> Option<Result<T, CallError>> {
        self.follow_seeds();
        let result = match &mut self.router {
            Some(router) => router.with(to, f),
            None => self.connected().map(f),
        };
        let Some(result) = result else {
            wait::pause(Duration::from_millis(10));
            return None;
        };
        if let Err(e @ (CallError::Unknown(_) | CallError::Broken(_))) = &result {
            if matches!(e, CallError::Broken(_)) {
                self.board.problem(e.to_string());
            }
            self.client = None;
        }
        Some(result)
    }

    /// Sends a request and hangs up.
    fn vanish<R: Request, T>(&mut self, to: &To, request: &R, version: i16) -> Settled<T> {
        let is_loose = self.with(to, |c| c.submit_version(request, version)).is_some();
        self.client = None;
        self.router.iter_mut().for_each(Router::hang_up);
        let outcome = if is_loose { Outcome::Info } else { Outcome::Fail };
        Settled { outcome, is_loose, ..Settled::nothing() }
    }

    /// Sends a request until the broker has said yes, or no for good, or time is up. `read` takes the code and what is
    /// asked for out of an answer.
    pub fn settle<R: Request, T>(
        &mut self,
        to: &To,
        asked: Asked,
        request: &R,
        version: i16,
        read: impl Fn(R::Response) -> (i16, T),
    ) -> Settled<T> {
        match self.vanishes_in.take() {
            Some(0) => return self.vanish(to, request, version),
            more => self.vanishes_in = more.map(|n| n - 1),
        }
        let began = wait::now();
        let mut all = Settled::nothing();
        while began.elapsed() < DELIVERY_BOUND && !wait::interrupted() {
            let Some(result) = self.with(to, |c| c.ask_version(request, version)) else { continue };
            let Ok(answer) = result else {
                all.is_loose = true;
                all.outcome = Outcome::Info;
                if self.is_patient {
                    continue;
                }
                break;
            };
            let (code, answer) = read(answer);
            let code = ErrorCode(code);
            all.code = Some(code);
            all.outcome = Outcome::of_tries([all.outcome, Outcome::of(asked, Some(code))]);
            if all.outcome == Outcome::Ok {
                all.answer = Some(answer);
                break;
            }
            if !self.board.is_retriable(code) && code != ErrorCode::CONCURRENT_TRANSACTIONS {
                break;
            }
            self.back_off(to);
        }
        // What a broker has appended without knowing whether it stays is as good as on its way.
        all.is_loose |= all.outcome == Outcome::Info;
        all
    }
}
