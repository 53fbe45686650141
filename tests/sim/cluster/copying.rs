//! The connections of followers: production's `Fetcher` at one end and its `Session` at the other.
//!
//! Invariant: a newer connection ends the older one before its first request is served.

use super::net::TIMEOUT_US;
use super::process::Process;
use super::tasks::{NEVER, Pipe};
use super::world::machine_of;
use lipno_sim::timeline::MILLI;
use protocol::ids::BrokerId;
use protocol::message::k01_fetch::{FetchRequest, FetchResponse};
use replica::fetcher::{Fetcher, Next};
use replica::session::{Session, Ticket};
use std::rc::Rc;
use storage::Slice;

#[derive(Clone)]
struct Connection {
    number: u64,
    follower: Rc<Process>,
    leader: Rc<Process>,
    /// `None` closes it.
    requests: Pipe<Option<FetchRequest>>,
    responses: Pipe<FetchResponse>,
}

impl Process {
    /// Makes one connection after the other, as long as this broker follows that one.
    pub async fn fetch_from(self: Rc<Process>, id: BrokerId) {
        let w = &self.w;
        loop {
            if !self.replicas.leaders().contains(&id) {
                self.next_image().await;
                continue;
            }
            if let Some(leader) = w.dial(Some(self.machine), machine_of(id)) {
                let (requests, responses) = Default::default();
                let c = Connection { number: w.fresh(), follower: self.clone(), leader, requests, responses };
                c.leader.spawn(c.clone().serve());
                c.fetch().await;
                c.send(None);
            }
            w.sleep(w.within(20 * MILLI, 500 * MILLI)).await;
        }
    }
}

impl Connection {
    fn send(&self, request: Option<FetchRequest>) {
        let w = &self.follower.w;
        self.requests.put(w, w.request_arrival(self.follower.machine, self.leader.machine), request);
    }

    async fn fetch(&self) {
        let (p, w) = (&self.follower, &self.follower.w);
        let mut fetcher = Fetcher::new(p.replicas.clone(), self.leader.id, w.task());
        while !p.disk.is_crashed() {
            fetcher.loses_large = w.now_us() < self.leader.host().narrow_until[p.machine].get();
            let request = match fetcher.request(p.now()) {
                Next::Send(request) => request,
                Next::Wait { until_ms } => {
                    w.nap(p.time_of(until_ms)).await;
                    continue;
                }
            };
            let until = w.now_us() + request.max_wait_ms as u64 * MILLI + TIMEOUT_US;
            self.send(Some(request));
            let Some(response) = self.leader.receive(&self.responses, until).await else { return };
            if w.mishap(w.options.late) {
                // Its thread is held up while others follow images.
                w.sleep(w.within(0, 2_000 * MILLI)).await;
            }
            if let Err(why) = fetcher.apply(p.now(), &response) {
                return w.fail(format!("broker {} closes its connection: {why}", p.machine));
            }
        }
    }

    async fn serve(self) {
        let (p, w) = (&self.leader, &self.leader.w);
        let newest = &p.newest_sessions[self.follower.machine];
        let is_replaced = || newest.get().0 > self.number;
        if is_replaced() {
            return;
        }
        w.wake(newest.replace((self.number, w.task())).1);
        let mut session = Session::new(p.replicas.clone(), self.follower.id, w.task());
        if w.options.has_cold_logs {
            session.is_resident = |slice| slice.len() % 3 != 0;
        }
        // Each with the time at which the disk has read it.
        let mut loads: Vec<(u64, Ticket, Slice)> = Vec::new();
        let is_closed = || is_replaced() || self.follower.was_killed.get();
        while let Some(Some(request)) = self.requests.take_unless(w, NEVER, is_closed).await {
            if is_replaced() {
                return;
            }
            if let Err(why) = session.begin(p.now(), &request) {
                return w.fail(format!("broker {} closes a follower's connection: {why}", p.machine));
            }
            let served = loop {
                for (_, ticket, slice) in loads.extract_if(.., |(at, ..)| *at <= w.now_us()) {
                    session.loaded(ticket, Ok(slice));
                }
                let served = session.poll(p.now());
                while let Some((ticket, slice, _)) = session.next_load() {
                    let most = if w.mishap(w.options.late) { 3_000 * MILLI } else { 30 * MILLI };
                    loads.push((w.now_us() + w.within(0, most), ticket, slice));
                }
                let loaded_at = loads.iter().map(|(at, ..)| *at).min().unwrap_or(NEVER);
                match served {
                    _ if is_closed() || p.disk.is_crashed() => return,
                    Some(served) => break served,
                    None => w.nap(p.time_of(session.deadline_ms()).min(loaded_at)).await,
                }
            };
            let (response, to) = (served.inline(), self.follower.machine);
            let mut parts = response.responses.iter().flat_map(|t| &t.partitions);
            let is_large = parts.any(|part| part.records.as_ref().is_some_and(|r| !r.is_empty()));
            let earliest = if is_large { p.host().narrow_until[to].get() } else { 0 };
            self.responses.put(w, w.arrival(Some((p.machine, to))).max(earliest), response);
        }
    }
}
