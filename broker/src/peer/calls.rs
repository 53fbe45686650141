//! Sends requests to other brokers: markers, transaction verifications, offset commits, and the lake's questions.
//!
//! Invariants:
//! - A request is sent at most once.
//! - Requests to one broker are sent in call order, on one connection.
//! - `NotSent` is returned only if no byte of the request was sent.

use super::questions::{self, Answerer};
use super::wire::{Form, Wire, invalid};
use super::{CALL_LANE, Runtimes, Task};
use crate::broker::Broker;
use crate::clock::Clock;
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use protocol::Message;
use protocol::ids::BrokerId;
use protocol::message::k18_api_versions::ApiVersionsRequest;
use raft::Peers;
use std::collections::BTreeMap;
use std::io;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// Requests to one broker that wait for their responses. As many again may wait to be sent.
pub(super) const IN_FLIGHT_MAX: usize = 4096;
/// The correlation id of a request that only asks whether the connection works. No call has a negative one.
const PROBE: i32 = -1;

/// Why a call has no response.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The other broker has certainly not seen the request.
    #[error("the request was not sent: {0}")]
    NotSent(String),
    /// The request may have had its effect, or may still have it.
    #[error("the request was not answered: {0}")]
    Unknown(String),
}

type Reply = oneshot::Sender<Result<Bytes, CallError>>;

struct Call {
    correlation: i32,
    frame: BytesMut,
    reply: Reply,
}

/// What is needed to connect to another broker.
#[derive(Clone)]
struct Dialler {
    peers: Peers,
    runtimes: Runtimes,
    clock: Clock,
    silence_ms: i64,
}

/// The client for requests to other brokers. Every call fails as `NotSent` until `peer::start`.
#[derive(Default)]
pub struct Calls {
    dialler: OnceLock<Dialler>,
    links: Mutex<BTreeMap<BrokerId, (mpsc::Sender<Call>, Task)>>,
    next: AtomicI32,
    pub(super) answerer: OnceLock<Answerer>,
}

impl Calls {
    pub(super) fn start(&self, broker: &Broker, runtimes: Runtimes) {
        let silence_ms = broker.config.cluster.session_timeout_ms as i64;
        let peers = broker.metadata.peers();
        self.dialler.get_or_init(|| Dialler { peers, runtimes, clock: broker.clock, silence_ms });
    }

    /// Sends `request` of API `key` (not Fetch; Produce only for the audit log) to another broker and waits for its response. The
    /// request takes its place in the order when the future is first polled.
    pub async fn call<Q: Message, A: Message>(
        &self,
        to: BrokerId,
        key: i16,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<A, CallError> {
        let form = Form::new(key, version).map_err(|e| CallError::NotSent(e.to_string()))?;
        let correlation = self.next.fetch_add(1, Ordering::Relaxed) & i32::MAX;
        let frame = self.exchange(to, correlation, form.request(correlation, request), timeout).await?;
        form.read_answer(correlation, &frame).map_err(|e| CallError::Unknown(format!("broker {}: {e}", to.0)))
    }

    /// Sends a question of the lake and waits for the answer. The other broker must know `MOVES_LEVEL`.
    pub async fn ask(&self, to: BrokerId, question: &[u8], timeout: Duration) -> Result<Bytes, CallError> {
        self.ask_under(questions::KEY, to, question, timeout).await
    }

    pub(crate) async fn ask_under(
        &self,
        key: [u8; 2],
        to: BrokerId,
        question: &[u8],
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let correlation = self.next.fetch_add(1, Ordering::Relaxed) & i32::MAX;
        let frame =
            self.exchange(to, correlation, questions::frame(key, correlation, question), timeout).await?;
        Ok(questions::body(&frame))
    }

    /// Sets the function that answers the lake's questions. Until then the answers are empty.
    pub fn answer_with(&self, answerer: Answerer) {
        self.answerer.get_or_init(|| answerer);
    }

    async fn exchange(
        &self,
        to: BrokerId,
        correlation: i32,
        frame: BytesMut,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        let (reply, answer) = oneshot::channel();
        self.queue(to, Call { correlation, frame, reply })?;
        let unknown = |why: &str| CallError::Unknown(format!("broker {}: {why}", to.0));
        match tokio::time::timeout(timeout, answer).await {
            Ok(Ok(frame)) => frame,
            Ok(Err(_)) => Err(unknown("the connection broke")),
            Err(_) => Err(unknown("the time is up")),
        }
    }

    fn queue(&self, to: BrokerId, call: Call) -> Result<(), CallError> {
        let dialler =
            self.dialler.get().ok_or_else(|| CallError::NotSent("this broker is starting".into()))?;
        let mut links = self.links.lock();
        let (queue, _) = links.entry(to).or_insert_with(|| {
            let (queue, calls) = mpsc::channel(IN_FLIGHT_MAX);
            (queue, dialler.runtimes.spawn(to, link(dialler.clone(), to, calls)))
        });
        queue.try_send(call).map_err(|e| CallError::NotSent(format!("the queue for broker {}: {e}", to.0)))
    }
}

/// Dials whenever there is a call and no connection.
async fn link(dialler: Dialler, to: BrokerId, mut calls: mpsc::Receiver<Call>) {
    let Dialler { peers, clock, silence_ms, .. } = dialler;
    while let Some(first) = calls.recv().await {
        match peers.connect(to, CALL_LANE).await {
            Ok(socket) => {
                let line = Line::new(Wire::asking(socket, clock), clock, silence_ms);
                if let Err(e) = line.run(first, &mut calls).await {
                    tracing::debug!("requests to broker {}: {e}", to.0);
                    if e.kind() == io::ErrorKind::TimedOut {
                        peers.suspect(to);
                    }
                }
            }
            Err(e) => {
                let why = CallError::NotSent(format!("broker {} cannot be reached: {e}", to.0));
                let others = (0..calls.len()).map_while(|_| calls.try_recv().ok());
                // A caller that stopped waiting needs no response.
                std::iter::once(first).chain(others).for_each(|c| drop(c.reply.send(Err(why.clone()))));
            }
        }
    }
}

/// One connection with the calls that wait on it. When it is dropped, their outcomes are unknown.
struct Line {
    wire: Wire,
    clock: Clock,
    silence_ms: i64,
    waiting: BTreeMap<i32, Reply>,
    /// When `check` is due; `None` while nothing is expected of the other end.
    check_ms: Option<i64>,
    /// When the outstanding probe was sent; `None` once any frame has arrived.
    probed_ms: Option<i64>,
}

impl Line {
    fn new(wire: Wire, clock: Clock, silence_ms: i64) -> Line {
        Line { wire, clock, silence_ms, waiting: BTreeMap::new(), check_ms: None, probed_ms: None }
    }

    async fn run(mut self, first: Call, calls: &mut mpsc::Receiver<Call>) -> io::Result<()> {
        self.send(first);
        loop {
            let has_room = self.waiting.len() < IN_FLIGHT_MAX && !self.wire.is_clogged();
            let check = tokio::time::sleep_until(self.clock.instant(self.check_ms.unwrap_or(0)));
            tokio::select! {
                biased;
                frame = self.wire.next() => self.answered(frame?)?,
                () = check, if self.check_ms.is_some() => self.check()?,
                call = calls.recv(), if has_room => match call {
                    Some(call) => self.send(call),
                    None => return Ok(()),
                },
            }
        }
    }

    fn send(&mut self, call: Call) {
        if !call.reply.is_closed() {
            self.wire.send(call.frame);
            self.waiting.insert(call.correlation, call.reply);
            self.check_soon();
        }
    }

    fn check_soon(&mut self) {
        self.check_ms.get_or_insert(self.clock.mono_ms() + (self.silence_ms / 4).max(1));
    }

    fn answered(&mut self, frame: Bytes) -> io::Result<()> {
        let correlation = frame.first_chunk().ok_or_else(|| invalid("an answer has no header"))?;
        self.probed_ms = None;
        if let Some(reply) = self.waiting.remove(&i32::from_be_bytes(*correlation)) {
            drop(reply.send(Ok(frame)));
        }
        Ok(())
    }

    /// Checks that the connection is alive. A response may be slow for good reasons, such as a marker that waits for a follower,
    /// so the connection is given up only if a probe (ApiVersions) gets no response either.
    fn check(&mut self) -> io::Result<()> {
        let now_ms = self.clock.mono_ms();
        self.check_ms = None;
        match self.probed_ms {
            Some(since_ms) if now_ms - since_ms >= self.silence_ms => {
                return Err(io::ErrorKind::TimedOut.into());
            }
            Some(_) => {}
            None if self.waiting.is_empty() => return Ok(()),
            None => {
                self.wire.send(Form::new(18, 0)?.request(PROBE, &ApiVersionsRequest::default()));
                self.probed_ms = Some(now_ms);
            }
        }
        self.waiting.retain(|_, reply| !reply.is_closed());
        self.check_soon();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::out::Slices;
    use crate::peer::wire::tests::pair;
    use protocol::message::k18_api_versions::ApiVersionsResponse;

    fn call(correlation: i32) -> (Call, oneshot::Receiver<Result<Bytes, CallError>>) {
        let (reply, answer) = oneshot::channel();
        let frame = Form::new(18, 0).unwrap().request(correlation, &ApiVersionsRequest::default());
        (Call { correlation, frame, reply }, answer)
    }

    async fn asked(serving: &mut Wire) -> i32 {
        let frame = serving.next().await.unwrap();
        Form::new(18, 0).unwrap().read_request::<ApiVersionsRequest>(&frame).unwrap().0
    }

    #[tokio::test]
    async fn a_call_that_waits_holds_none_back_and_one_that_was_given_up_is_not_sent() {
        let clock = Clock::new();
        let (asking, mut serving) = pair(clock).await;
        let (queue, mut calls) = mpsc::channel(4);
        let ((first, mut slow), (third, quick)) = (call(1), call(3));
        assert!(queue.try_send(call(2).0).is_ok() && queue.try_send(third).is_ok());
        let line =
            tokio::spawn(async move { Line::new(asking, clock, 3_600_000).run(first, &mut calls).await });
        assert_eq!((asked(&mut serving).await, asked(&mut serving).await), (1, 3));
        serving.out.push(3, 0, &ApiVersionsResponse::default(), 0, &mut Slices::new());
        tokio::select! {
            frame = quick => assert_eq!(frame.unwrap().unwrap()[..4], [0, 0, 0, 3]),
            more = serving.next() => panic!("nothing more was asked: {more:?}"),
        }
        assert_eq!(slow.try_recv(), Err(oneshot::error::TryRecvError::Empty));
        drop(serving);
        assert!(line.await.unwrap().is_err());
        assert!(slow.await.is_err(), "its outcome is unknown");
    }

    #[tokio::test]
    async fn a_silent_connection_is_probed_and_then_given_up() {
        let clock = Clock::new();
        let (asking, mut serving) = pair(clock).await;
        let (_queue, mut calls) = mpsc::channel(4);
        let (first, answer) = call(1);
        let ended = Line::new(asking, clock, 20).run(first, &mut calls).await;
        assert_eq!(ended.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!((asked(&mut serving).await, asked(&mut serving).await), (1, PROBE));
        assert!(answer.await.is_err(), "its outcome is unknown");
    }
}
