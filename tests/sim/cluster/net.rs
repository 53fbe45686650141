//! The network: when a message arrives, if ever, and a request with its answer.
//!
//! As with TCP, what is sent during a cut arrives when that ends, and a request is served although its sender has given
//! up. Clients reach every broker, also one that its peers do not.

use super::process::Process;
use super::tasks::{NEVER, Pipe};
use super::world::World;
use lipno_sim::timeline::SECOND;
use protocol::ErrorCode;
use std::rc::Rc;

/// No answer came, and the request may still be under way.
pub const SILENCE: ErrorCode = ErrorCode::NETWORK_EXCEPTION;
/// The request was not sent.
pub const NOBODY: ErrorCode = ErrorCode::BROKER_NOT_AVAILABLE;
pub const TIMEOUT_US: u64 = 2 * SECOND;

impl World {
    pub fn latency(&self) -> u64 {
        self.within(self.options.latency_us / 4, self.options.latency_us * 2)
    }

    pub fn reaches(&self, from: usize, to: usize) -> bool {
        self.machines[from].cut_until[to].get() <= self.now_us()
    }

    pub fn can_call(&self, from: usize, to: usize) -> bool {
        let is_open = from == to || self.machines[to].closed_until.get() <= self.now_us();
        is_open && self.reaches(from, to) && self.reaches(to, from)
    }

    /// Each can call the other.
    pub fn are_connected(&self, a: usize, b: usize) -> bool {
        self.can_call(a, b) && self.can_call(b, a)
    }

    /// As heartbeats and probes tell it.
    pub fn exchange_records(&self, a: usize, b: usize) -> bool {
        let is_wide = |from: usize, to: usize| self.machines[from].narrow_until[to].get() <= self.now_us();
        self.are_connected(a, b) && is_wide(a, b) && is_wide(b, a)
    }

    /// When a request arrives on a connection that is open already.
    pub fn request_arrival(&self, from: usize, to: usize) -> u64 {
        self.arrival(Some((from, to))).max(self.machines[to].closed_until.get())
    }

    /// When a message arrives that is sent now, from one machine to another, or with a client at one end.
    pub fn arrival(&self, link: Option<(usize, usize)>) -> u64 {
        let leaves = match link {
            Some((from, to)) if from == to => return self.now_us(),
            Some((from, to)) => self.machines[from].cut_until[to].get().max(self.now_us()),
            None => self.now_us(),
        };
        if self.mishap(self.options.lost) {
            return NEVER;
        }
        leaves + self.latency() + if self.mishap(self.options.late) { self.within(0, 3 * SECOND) } else { 0 }
    }

    /// The process that takes a new connection.
    pub fn dial(&self, from: Option<usize>, to: usize) -> Option<Rc<Process>> {
        self.process(to).filter(|p| p.is_serving.get() && from.is_none_or(|m| self.can_call(m, to)))
    }

    /// Has machine `to` run `handler`, for a client or for machine `from`.
    pub async fn call<T: 'static>(
        &self,
        from: Option<usize>,
        to: usize,
        handler: impl AsyncFnOnce(Rc<Process>) -> Result<T, ErrorCode> + 'static,
    ) -> Result<T, ErrorCode> {
        let server = self.dial(from, to).ok_or(NOBODY)?;
        let (answer, until) = (Pipe::default(), self.now_us() + TIMEOUT_US);
        let (p, back) = (server.clone(), answer.clone());
        server.spawn_at(self.arrival(from.map(|m| (m, to))), async move {
            // A broker that gave up makes a new connection, which ends the old one with what is unread there.
            if let Some(newest) = from.map(|m| &p.newest_calls[m]) {
                if newest.get() >= until {
                    return;
                }
                newest.set(newest.get().max(until - TIMEOUT_US));
            }
            let result = handler(p.clone()).await;
            if !p.disk.is_crashed() {
                back.put(&p.w, p.w.arrival(from.map(|m| (to, m))), result);
            }
        });
        server.receive(&answer, until).await.unwrap_or(Err(SILENCE))
    }
}

impl Process {
    /// What this process sends through `pipe`; `None` at `until`, or when its machine says that it is gone.
    pub async fn receive<T>(&self, pipe: &Pipe<T>, until: u64) -> Option<T> {
        let number = self.w.fresh();
        self.listeners.borrow_mut().push((number, self.w.task()));
        let value = pipe.take_unless(&self.w, until, || self.was_killed.get()).await;
        self.listeners.borrow_mut().retain(|(n, _)| *n != number);
        value
    }
}
