//! One client's connection: reads frames, hands them to dispatch, writes answers in the order of the requests.
//!
//! Invariants: requests are decided in arrival order; produce requests may wait for acks while later ones are
//! decided, everything else holds back what follows until it is answered; bytes and requests in flight are
//! bounded (of all connections: in `memory`); a connection that waits for its client holds no buffer. One task, no
//! hop: acks and wake-ups come through the mailbox. It is a hand-written future, so that an idle one is small.
//! Its times are in `deadline`. A produce request that arrived whole is handled even if its client is gone.

mod closing;
mod guard;
mod input;

pub use closing::Closed;

use super::admission::{Net, Ticket};
use super::deadline::Deadlines;
use super::listener::Arrival;
use super::memory::Place;
use super::out::{Answer, Out};
use super::transport::Transport;
use crate::broker::Broker;
use crate::dispatch::{self, Step};
use crate::flow;
use crate::handler::early_batches::EarlyBatches;
use crate::handler::k00_produce::PendingProduce;
use crate::handler::k01_fetch::ParkedFetch;
use crate::limits;
use crate::security::Who;
use bytes::{Bytes, BytesMut};
use closing::Closing;
use guard::Guard;
use protocol::frame::{self, Cut};
use protocol::ids::BrokerId;
use replica::partition::wake::{AckMail, Mailbox};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

/// What handlers know of the connection that a request came on.
pub struct Peer {
    pub address: SocketAddr,
    /// Index of the listener, which decides what addresses Metadata tells.
    pub listener: usize,
    /// The broker at the other end; `None` for a client.
    pub from: Option<BrokerId>,
    /// Anonymous until a certificate or a login names somebody.
    pub who: Arc<Who>,
    pub mailbox: Arc<Mailbox>,
    pub early: RefCell<EarlyBatches>,
    /// The request at the front has waited for metadata; see `leader_hint::awaits_news`.
    pub has_awaited_news: Cell<bool>,
}

/// A request whose answer is not written yet.
enum Slot {
    Produce(Box<PendingProduce>),
    /// The current request's; always the last.
    Current,
    Ready(Box<Answer>),
}

/// The request that holds back those behind it.
enum Current {
    None,
    /// Waits for a log's first segment, a coordinator's word, a handover or metadata; handled from the start again then.
    Retry(Bytes),
    Fetch(Box<ParkedFetch>),
    Slow(Pin<Box<dyn Future<Output = Answer> + Send>>, dispatch::Started),
    /// A step of SASL, which the guard has.
    Login,
}

enum Event {
    Mail,
    Read(usize),
    Wrote,
    /// The client is gone, but what it sent can still be read.
    Reset,
    Answered(Answer),
    /// The login has answered.
    Login,
    Timer,
}

pub struct Connection {
    broker: Arc<Broker>,
    peer: Peer,
    ticket: Ticket,
    stream: Transport,
    input: BytesMut,
    /// Bytes that the frame at the front still lacks.
    need: usize,
    /// The buffer grew too large to keep it for what follows.
    oversized: bool,
    out: Out,
    slots: VecDeque<Slot>,
    /// Bytes of answers in slots.
    queued: usize,
    /// Number of the first slot's request.
    first: u64,
    current: Current,
    /// What the current request may hold in memory.
    current_bytes: usize,
    mail: Vec<AckMail>,
    /// What `Net::memory` was told that this connection holds.
    charged: usize,
    place: Place,
    /// The client has closed: nobody waits for answers.
    client_left: bool,
    /// The end of the stream was read.
    read_all: bool,
    times: Deadlines,
    closing: Option<Box<Closing>>,
    guard: Option<Box<Guard>>,
}

impl Connection {
    pub fn new(broker: Arc<Broker>, stream: Transport, mut arrival: Arrival) -> Connection {
        let mut times = Deadlines::new(&broker.clock, &arrival.ticket.net().config);
        if let Some(stranger) = arrival.stranger.as_ref().filter(|_| arrival.door.sasl.is_some()) {
            times.arm(&broker.clock, stranger.by_ms);
        }
        let guard = Guard::of(&mut arrival);
        let Arrival { door, who, ticket, .. } = arrival;
        let (address, listener) = (who.address, door.index);
        let mailbox = ticket.mailbox.clone();
        Connection {
            broker,
            peer: Peer {
                address,
                listener,
                from: None,
                who,
                mailbox,
                early: RefCell::default(),
                has_awaited_news: Cell::new(false),
            },
            ticket,
            stream,
            input: BytesMut::new(),
            need: 0,
            oversized: false,
            out: Out::default(),
            slots: VecDeque::new(),
            queued: 0,
            first: 0,
            current: Current::None,
            current_bytes: 0,
            mail: Vec::new(),
            charged: 0,
            place: Place::default(),
            client_left: false,
            read_all: false,
            times,
            closing: None,
            guard,
        }
    }

    fn net(&self) -> &Net {
        self.ticket.net()
    }

    fn now_ms(&self) -> i64 {
        self.broker.clock.mono_ms()
    }

    fn run(&mut self, cx: &mut Context<'_>) -> Poll<Closed> {
        loop {
            if self.closing.is_none() && self.net().is_draining() {
                self.drain_now();
            }
            if let Err(e) = self.process() {
                self.end(e);
            }
            if self.client_left && self.drop_answers() {
                continue;
            }
            if self.read_all && self.input.is_empty() && !matches!(self.current, Current::Retry(_)) {
                return Poll::Ready(self.closing.take().map_or(Closed::ByClient, |c| c.why));
            }
            if let Some(why) = self.ended(cx) {
                return Poll::Ready(why);
            }
            let event = match ready!(self.poll_event(cx)) {
                Ok(e) => e,
                Err(e) => return Poll::Ready(e),
            };
            if let Err(e) = self.on_event(event) {
                return Poll::Ready(e);
            }
        }
    }

    /// Gives up what only the client that left was waiting for; true if there was any, so that more can be handled.
    fn drop_answers(&mut self) -> bool {
        if let Current::Fetch(f) = &mut self.current {
            f.leave();
        }
        let parked = matches!(self.current, Current::Fetch(_) | Current::Slow(..) | Current::Login);
        if parked {
            // Taken first, so that it is not counted as answered.
            self.current = Current::None;
            self.answer_current(Answer::default());
        }
        let unsent = !self.out.is_empty();
        if unsent {
            self.out = Out::default();
            self.times.left();
        }
        parked || unsent
    }

    fn on_event(&mut self, event: Event) -> Result<(), Closed> {
        match event {
            Event::Read(0) => {
                self.client_left = true;
                self.read_all = true;
                // With acks=0 the client takes its batches for delivered; nothing else is worth staying for.
                let end = frame::end_of_last_produce(&self.input);
                self.input.truncate(end);
            }
            Event::Reset => self.client_left = true,
            Event::Read(n) => self.times.arrived(n),
            Event::Wrote => self.times.left(),
            Event::Mail => {
                self.check_stranger()?;
                self.take_mail();
            }
            Event::Login => {}
            Event::Answered(a) => self.answer_current(a),
            Event::Timer => return self.on_timer(),
        }
        Ok(())
    }

    fn has_unsent(&self) -> bool {
        self.out.len() + self.stream.unsent() > 0
    }

    fn may_take_more(&self) -> bool {
        matches!(self.current, Current::None)
            && self.out.len() + self.stream.unsent() + self.queued < limits::UNSENT_BYTES_MAX
            && self.slots.len() < limits::PIPELINED_MAX
    }

    /// Handles every complete frame that the bounds allow.
    fn process(&mut self) -> Result<(), Closed> {
        while self.closing.is_none() && self.may_take_more() {
            let max = self.frame_max();
            let cut = match &self.guard {
                None => frame::cut(&mut self.input, max)?,
                Some(guard) => guard.cut(&mut self.input, max)?,
            };
            match cut {
                Cut::Frame(f) => {
                    flow!("produce.1");
                    flow!("fetch.1");
                    self.need = 0;
                    self.times.frame_done();
                    self.end_turn();
                    if self.guard.is_none() || self.screen(&f)? {
                        self.handle(f)?;
                    }
                }
                Cut::Need(n) => {
                    self.need = n;
                    if self.input.is_empty() {
                        self.times.frame_done();
                    } else {
                        self.times.frame_begun(&self.broker.clock, &self.ticket.net().config);
                    }
                    break;
                }
            }
        }
        Ok(())
    }

    /// Only Produce may be large: the API key behind the length decides.
    fn frame_max(&self) -> usize {
        let max = self.net().config.request_bytes_max;
        match self.input.get(4..6) {
            Some([0, 0]) | None => max,
            _ => max.min(limits::SMALL_REQUEST_BYTES_MAX),
        }
    }

    fn handle(&mut self, frame: Bytes) -> Result<(), Closed> {
        flow!("produce.2");
        flow!("fetch.2");
        let number = self.first + self.slots.len() as u64;
        let direct = self.slots.is_empty();
        let out = if direct { Some(&mut self.out) } else { None };
        let bytes = frame.len();
        match dispatch::dispatch(&self.broker, &self.peer, number, &frame, out) {
            Ok(Step::Written | Step::Nothing) => {}
            Ok(Step::Ready(a)) => self.finish(a),
            Ok(Step::Produce(p)) => {
                self.times.arm(&self.broker.clock, p.deadline_ms());
                self.slots.push_back(Slot::Produce(p));
            }
            Ok(Step::Retry) => {
                self.current_bytes = bytes;
                self.times.retry_begun(&self.broker.clock);
                self.current = Current::Retry(frame);
            }
            Ok(Step::Fetch(f)) => {
                self.times.arm(&self.broker.clock, f.deadline_ms());
                self.hold(Current::Fetch(f), bytes);
            }
            Ok(Step::Slow(f, started)) => self.hold(Current::Slow(f, started), bytes),
            Err(why) => return Err(Closed::Request(why)),
        }
        Ok(())
    }

    fn hold(&mut self, current: Current, frame_bytes: usize) {
        self.slots.push_back(Slot::Current);
        self.current_bytes = frame_bytes.saturating_mul(1 + limits::DECODED_BYTES_PER_BYTE);
        self.current = current;
    }

    /// An answer without a slot of its own.
    fn finish(&mut self, a: Answer) {
        if self.slots.is_empty() {
            self.out.append(a);
        } else {
            self.queued += a.len();
            self.slots.push_back(Slot::Ready(Box::new(a)));
        }
    }

    fn answer_current(&mut self, a: Answer) {
        if let Current::Slow(_, started) = &self.current {
            started.done(&self.broker);
        }
        self.current = Current::None;
        self.current_bytes = 0;
        if let Some(last) = self.slots.back_mut() {
            self.queued += a.len();
            *last = Slot::Ready(Box::new(a));
        }
        self.drain();
    }

    /// Moves finished answers from the front into the stream.
    fn drain(&mut self) {
        flow!("produce.8");
        loop {
            let ready = match self.slots.front() {
                Some(Slot::Ready(_)) => true,
                Some(Slot::Produce(p)) => p.is_done(),
                _ => false,
            };
            if !ready {
                return;
            }
            self.first += 1;
            match self.slots.pop_front() {
                Some(Slot::Ready(a)) => {
                    self.queued -= a.len();
                    self.out.append(*a);
                }
                Some(Slot::Produce(p)) => p.write(&self.broker, &mut self.out),
                _ => {}
            }
        }
    }

    fn take_mail(&mut self) {
        self.place.waits = false;
        let mut mail = std::mem::take(&mut self.mail);
        self.peer.mailbox.take(&mut mail);
        for m in mail.drain(..) {
            let at = m.request.checked_sub(self.first).and_then(|i| usize::try_from(i).ok());
            // Mail for a request that timed out finds no slot.
            if let Some(Slot::Produce(p)) = at.and_then(|i| self.slots.get_mut(i)) {
                p.ack(m.part, m.ack);
            }
        }
        self.mail = mail;
        self.drain();
        if self.peer.mailbox.take_readable() {
            match std::mem::replace(&mut self.current, Current::None) {
                Current::Retry(frame) => {
                    self.times.retry_done();
                    self.current_bytes = 0;
                    if let Err(e) = self.handle(frame) {
                        self.end(e);
                    }
                }
                Current::Fetch(f) => self.try_fetch(f, false),
                other => self.current = other,
            }
        }
    }

    fn try_fetch(&mut self, mut f: Box<ParkedFetch>, is_due: bool) {
        flow!("fetch.7");
        if let Some(Err(why)) = self.guard.as_mut().map(|guard| guard.check_session(&self.broker)) {
            f.leave();
            self.answer_current(Answer::default());
            return self.end(why);
        }
        match f.wake(&self.broker, is_due) {
            Some(a) => self.answer_current(a),
            None => self.current = Current::Fetch(f),
        }
    }

    fn on_timer(&mut self) -> Result<(), Closed> {
        let now = self.now_ms();
        let busy = self.place.waits || !self.slots.is_empty() || !matches!(self.current, Current::None);
        let paused = !self.may_take_more();
        self.times.rang();
        self.check_stranger()?;
        let config = &self.ticket.net().config;
        self.times.check_idle(now, config, busy)?;
        self.times.check_frame(now, config, paused)?;
        self.times.check_rest(now, config)?;
        if self.closing.as_ref().is_some_and(|c| c.by_ms <= now) {
            return Err(self.closing.take().map_or(Closed::Idle, |c| c.why));
        }
        for s in &mut self.slots {
            if let Slot::Produce(p) = s {
                p.expire(now);
            }
        }
        self.drain();
        if let Current::Fetch(f) = &self.current
            && f.deadline_ms() <= now
            && let Current::Fetch(f) = std::mem::replace(&mut self.current, Current::None)
        {
            self.try_fetch(f, true);
        }
        let next = self.next_deadline();
        self.times.arm(&self.broker.clock, next);
        Ok(())
    }

    /// Looked at when the timer rings, not for each request: until then the timer may ring too early, never late.
    fn next_deadline(&self) -> i64 {
        let fetch = match &self.current {
            Current::Fetch(f) => Some(f.deadline_ms()),
            _ => None,
        };
        let produce = self.slots.iter().filter_map(|s| match s {
            // One that is done may wait behind another for long, and its time would ring without end.
            Slot::Produce(p) if !p.is_done() => Some(p.deadline_ms()),
            _ => None,
        });
        let closing = self.closing.as_ref().map(|c| c.by_ms);
        let login = self.stranger().map(|s| s.by_ms);
        produce
            .chain(fetch)
            .chain(closing)
            .chain(login)
            .fold(self.times.next(&self.ticket.net().config), i64::min)
    }

    fn poll_event(&mut self, cx: &mut Context<'_>) -> Poll<Result<Event, Closed>> {
        if self.peer.mailbox.poll_filled(cx).is_ready() {
            return Poll::Ready(Ok(Event::Mail));
        }
        if self.has_unsent() {
            match self.stream.poll_write(cx, &mut self.out) {
                Poll::Ready(Ok(_)) => return Poll::Ready(Ok(Event::Wrote)),
                Poll::Ready(Err(e)) if is_reset(&e) && self.closing.is_none() => {
                    return Poll::Ready(Ok(Event::Reset));
                }
                Poll::Ready(Err(e)) => return Poll::Ready(Err(e.into())),
                Poll::Pending if self.out.heap_len() > limits::UNSENT_BYTES_IDLE => {
                    self.times.stalled(&self.broker.clock, &self.ticket.net().config);
                }
                Poll::Pending => {}
            }
        }
        if self.closing.is_some() {
            if let Poll::Ready(why) = self.poll_discard(cx) {
                return Poll::Ready(Err(why));
            }
        } else if let Poll::Ready(r) = self.poll_input(cx) {
            let r = r.or_else(|e| if is_reset(&e) { Ok(0) } else { Err(e) });
            return Poll::Ready(r.map(Event::Read).map_err(Closed::from));
        }
        if let Current::Slow(f, _) = &mut self.current
            && let Poll::Ready(a) = f.as_mut().poll(cx)
        {
            return Poll::Ready(Ok(Event::Answered(a)));
        }
        if matches!(self.current, Current::Login) && self.poll_login(cx).is_ready() {
            return Poll::Ready(Ok(Event::Login));
        }
        self.park();
        if self.times.poll(cx).is_ready() {
            return Poll::Ready(Ok(Event::Timer));
        }
        Poll::Pending
    }
}

impl Closed {
    /// One line in the log; ordinary ends only for debugging.
    pub fn report(&self, address: SocketAddr, net: &Net, now_ms: i64) {
        let is_ordinary = matches!(self, Closed::ByClient | Closed::Io(_) | Closed::Idle | Closed::Draining);
        let hint = match self {
            Closed::Frame(frame::FrameError::Foreign("TLS")) => {
                "; a client of this port needs security.protocol=PLAINTEXT or SASL_PLAINTEXT"
            }
            _ => "",
        };
        match if is_ordinary { None } else { net.may_log(now_ms) } {
            Some(0) => tracing::info!("{address}: closed: {self}{hint}"),
            Some(more) => tracing::info!("{address}: closed: {self}{hint} ({more} such lines left out)"),
            None => tracing::debug!("{address}: closed: {self}"),
        }
    }
}

/// How a socket says that its client closed without reading all answers.
fn is_reset(e: &io::Error) -> bool {
    matches!(e.kind(), io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe)
}

impl Future for Connection {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.get_mut();
        let why = ready!(this.run(cx));
        why.report(this.peer.address, this.net(), this.now_ms());
        Poll::Ready(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Current::Fetch(f) = &mut self.current {
            f.leave();
        }
        self.end_turn();
        self.net().memory.change(self.charged, 0);
    }
}
