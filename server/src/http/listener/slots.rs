//! Slots for the connections of the HTTP listener.
//!
//! There are few, so that HTTP clients cannot take file descriptors from Kafka's clients. A slow client is evicted when another
//! one waits, because that may be a liveness probe.
//!
//! Invariants:
//! - A connection is evicted only while it waits for its client, never while the broker works for it.
//! - The network with the most such connections is evicted from first.
//! - Bytes that do not complete a request buy no time.
//! - A connection that is silent for long is closed anyway.
//!
//! Used by `connection`.

use crate::http::share::Limit;
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::future::Future;
use std::io;
use std::net::IpAddr;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{AcquireError, Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep};

/// How long a client may stall an answer while another waits for a slot.
const STALL: Duration = Duration::from_secs(1);
/// This many slow clients evicted within `FLOOD_TIME` are a flood. Mere load has no slow clients, so it is never hurried.
const FLOOD_CLIENTS: usize = 16;
const FLOOD_TIME: Duration = Duration::from_secs(3);
/// The time that the flooding network's clients get. It is short because a probe waits behind them in the kernel's queue.
const HURRIED: Duration = Duration::from_millis(100);
/// The pause between two searches for a connection to evict.
const LOOK: Duration = Duration::from_millis(10);

/// A connection that waits for its client.
#[derive(Clone, Copy)]
struct Wait {
    network: IpAddr,
    so_far: Duration,
    /// How long it may wait unless there is a flood.
    allowed: Duration,
    /// False if it is only kept alive after an answer.
    is_slow: bool,
}

/// The index of the connection to evict, if any has used up its time. Pure.
fn next_to_leave(waits: &[Wait], slots: usize, is_flood: bool) -> Option<usize> {
    let mut counts: HashMap<IpAddr, usize> = HashMap::new();
    waits.iter().for_each(|wait| *counts.entry(wait.network).or_default() += 1);
    let most = counts.values().copied().max()?;
    let overdue = waits.iter().enumerate().filter_map(|(at, wait)| {
        let count = counts.get(&wait.network).copied()?;
        let allowed = match count == most {
            true if is_flood => wait.allowed.min(HURRIED),
            // While one network holds over half of the slots, no other is evicted.
            false if most > slots / 2 => return None,
            _ => wait.allowed,
        };
        Some((count, wait.so_far.checked_sub(allowed)?, at))
    });
    overdue.max().map(|(.., at)| at)
}

/// The slots of all sockets of the listener.
pub struct Slots {
    count: usize,
    free: Arc<Semaphore>,
    taken: Mutex<Vec<Weak<Slot>>>,
    /// When the latest slow clients were evicted.
    slow_ones: Mutex<VecDeque<Instant>>,
    waiting: AtomicUsize,
    grace: Duration,
}

impl Slots {
    /// `grace` is the time that a client has for a whole request while another waits for a slot.
    pub fn new(count: usize, grace: Duration) -> Slots {
        let (free, (taken, slow_ones, waiting)) = (Arc::new(Semaphore::new(count)), Default::default());
        Slots { count, free, taken, slow_ones, waiting, grace }
    }

    /// Waits for a slot for a client of this network, and evicts a slow client if none is free. The semaphore is never closed.
    pub async fn take(&self, network: IpAddr) -> Result<Arc<Slot>, AcquireError> {
        let permit = match self.free.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => self.make_room().await?,
        };
        let state =
            Mutex::new(State { since: Instant::now(), stage: Stage::New, stalled: None, is_asked: false });
        let slot = Arc::new(Slot { state, network, wanted: Notify::new(), _permit: permit });
        let mut taken = self.taken.lock();
        taken.retain(|slot| slot.strong_count() > 0);
        taken.push(Arc::downgrade(&slot));
        Ok(slot)
    }

    async fn make_room(&self) -> Result<OwnedSemaphorePermit, AcquireError> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let mut freed = pin!(self.free.clone().acquire_owned());
        loop {
            self.ask_the_slowest();
            if let Ok(permit) = tokio::time::timeout(LOOK, &mut freed).await {
                self.waiting.fetch_sub(1, Ordering::Relaxed);
                return permit;
            }
        }
    }

    fn ask_the_slowest(&self) {
        let (taken, mut slow_ones, now) = (self.taken.lock(), self.slow_ones.lock(), Instant::now());
        let waiting =
            taken.iter().filter_map(Weak::upgrade).filter_map(|s| Some((s.wait(now, self.grace)?, s)));
        let (waits, slots): (Vec<Wait>, Vec<Arc<Slot>>) = waiting.unzip();
        while slow_ones.len() > FLOOD_CLIENTS || slow_ones.front().is_some_and(|at| now - *at > FLOOD_TIME) {
            slow_ones.pop_front();
        }
        let next = next_to_leave(&waits, self.count, slow_ones.len() == FLOOD_CLIENTS);
        if let Some((wait, slot)) = next.and_then(|at| waits.get(at).zip(slots.get(at))) {
            slow_ones.extend(wait.is_slow.then_some(now));
            slot.state.lock().is_asked = true;
            slot.wanted.notify_one();
        }
    }

    /// Whether a connection waits for a slot.
    pub fn are_wanted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Its first request has not come.
    New,
    Working,
    Answered,
}

struct State {
    /// When the connection came, or last got a part of an answer.
    since: Instant,
    stage: Stage,
    stalled: Option<Instant>,
    /// Marked for eviction. Cleared if the client makes progress before the connection's task sees the mark.
    is_asked: bool,
}

impl State {
    fn got_on(&mut self, stage: Stage) {
        *self = State { since: Instant::now(), stage, stalled: None, is_asked: false };
    }
}

/// One connection's slot, which is free again when this is dropped.
pub struct Slot {
    state: Mutex<State>,
    network: IpAddr,
    wanted: Notify,
    _permit: OwnedSemaphorePermit,
}

impl Slot {
    /// `None` while the broker works for it.
    fn wait(&self, now: Instant, grace: Duration) -> Option<Wait> {
        let (since, allowed, is_slow) = match *self.state.lock() {
            State { stalled: Some(since), .. } => (since, STALL, true),
            State { stage: Stage::Working, .. } => return None,
            State { since, stage, .. } => (since, grace, stage == Stage::New),
        };
        Some(Wait { network: self.network, so_far: now - since, allowed, is_slow })
    }

    /// Returns when the connection is to be closed for another one.
    pub async fn lost(&self) {
        loop {
            self.wanted.notified().await;
            if self.state.lock().is_asked {
                return Limit::Connections.count(1);
            }
        }
    }

    /// A whole request has come.
    pub fn work(self: &Arc<Self>) -> Working {
        let mut state = self.state.lock();
        // Further requests do not excuse a client that has not taken the last answer.
        (state.stage, state.is_asked) = (Stage::Working, state.is_asked && state.stalled.is_some());
        Working(self.clone())
    }

    /// Waits for something that a stranger can make slow, such as the delay after a wrong password.
    pub async fn stalled_by<T>(&self, slow: impl Future<Output = T>) -> T {
        self.state.lock().stalled = Some(Instant::now());
        let done = slow.await;
        self.state.lock().got_on(Stage::Working);
        done
    }

    fn sent(&self, is_taken: bool) {
        let mut state = self.state.lock();
        match (is_taken, state.stage) {
            (true, stage) => state.got_on(stage),
            (false, _) => state.stalled = state.stalled.or(Some(Instant::now())),
        }
    }
}

/// The broker owes an answer until this is dropped.
pub struct Working(Arc<Slot>);

impl Drop for Working {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        (state.stage, state.since) = (Stage::Answered, Instant::now());
    }
}

/// A socket, or TLS over one.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A stream that fails after a long silence, and tells its slot whether the client takes what is sent.
pub struct Guarded {
    stream: Box<dyn Stream>,
    slot: Arc<Slot>,
    quiet: Pin<Box<Sleep>>,
    silence: Duration,
    is_flushed: bool,
}

impl Guarded {
    pub fn new(stream: Box<dyn Stream>, slot: Arc<Slot>, silence: Duration) -> Guarded {
        Guarded { stream, slot, quiet: Box::pin(tokio::time::sleep(silence)), silence, is_flushed: true }
    }

    /// Passes on the result of an I/O attempt, or fails if no bytes have moved for too long.
    fn moved<T>(&mut self, cx: &mut Context<'_>, tried: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match tried {
            Poll::Ready(r) => {
                let until = Instant::now() + self.silence;
                self.quiet.as_mut().reset(until);
                Poll::Ready(r)
            }
            Poll::Pending => self.quiet.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into())),
        }
    }
}

impl AsyncRead for Guarded {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let me = self.get_mut();
        let tried = Pin::new(&mut me.stream).poll_read(cx, buf);
        me.moved(cx, tried)
    }
}

impl AsyncWrite for Guarded {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let me = self.get_mut();
        let tried = Pin::new(&mut me.stream).poll_write(cx, bytes);
        me.is_flushed = false;
        me.slot.sent(tried.is_ready());
        me.moved(cx, tried)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let me = self.get_mut();
        // hyper flushes whenever it is woken, which must not count as an answer.
        if me.is_flushed {
            return Poll::Ready(Ok(()));
        }
        let tried = Pin::new(&mut me.stream).poll_flush(cx);
        me.is_flushed = tried.is_ready();
        me.slot.sent(tried.is_ready());
        me.moved(cx, tried)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let me = self.get_mut();
        let tried = Pin::new(&mut me.stream).poll_shutdown(cx);
        me.moved(cx, tried)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::time::timeout;

    const SHORT: Duration = Duration::from_millis(100);
    const LONG: Duration = Duration::from_secs(60);
    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// Of clients by the last byte of their address and the milliseconds that they have taken, of 1,000.
    fn leaves(waits: &[(u8, u64)], slots: usize, is_flood: bool) -> Option<usize> {
        let wait = |(last, ms): &(u8, u64)| Wait {
            network: IpAddr::from([10, 0, 0, *last]),
            so_far: Duration::from_millis(*ms),
            allowed: Duration::from_secs(1),
            is_slow: true,
        };
        next_to_leave(&Vec::from_iter(waits.iter().map(wait)), slots, is_flood)
    }

    #[test]
    fn the_network_with_the_most_slow_clients_gives_way_and_only_it_is_hurried() {
        assert_eq!(leaves(&[(1, 9_000), (2, 1_100), (2, 1_200)], 8, false), Some(2));
        assert_eq!(leaves(&[(1, 9_000), (2, 500), (2, 600)], 8, false), Some(0));
        assert_eq!(leaves(&[(1, 9_000), (2, 500), (2, 600)], 3, false), None, "it has more than half");
        assert_eq!(leaves(&[(1, 900), (2, 500), (2, 600)], 8, true), Some(2));
        assert_eq!(leaves(&[(1, 900), (2, 50), (2, 60)], 8, true), None);
    }

    #[tokio::test]
    async fn slow_clients_that_give_way_begin_a_hurry_and_idle_ones_do_not() {
        for is_idle in [false, true] {
            let slots = Slots::new(1, Duration::ZERO);
            let slot = slots.take(HERE).await.unwrap();
            drop(is_idle.then(|| slot.work()));
            slots.ask_the_slowest();
            assert_eq!(slots.slow_ones.lock().len(), usize::from(!is_idle));
        }
    }

    /// Whether a newcomer makes this slot's connection end within the time.
    async fn gives_way(slots: &Slots, slot: &Slot, within: Duration) -> bool {
        tokio::select! {
            _ = slots.take(HERE) => panic!("one slot was given twice"),
            lost = timeout(within, slot.lost()) => lost.is_ok(),
        }
    }

    #[tokio::test]
    async fn a_silent_connection_ends_and_frees_its_slot() {
        let slots = Slots::new(1, LONG);
        let (mut client, stream) = tokio::io::duplex(8);
        let mut served = Guarded::new(Box::new(stream), slots.take(HERE).await.unwrap(), SHORT);
        assert!(!gives_way(&slots, &served.slot, SHORT).await, "it has only just come");
        client.write_all(b"x").await.unwrap();
        served.read_u8().await.unwrap();
        assert_eq!(served.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        drop(served);
        slots.take(HERE).await.unwrap();
    }

    #[tokio::test]
    async fn only_who_waits_for_its_client_gives_way_and_only_to_a_newcomer() {
        let slots = Slots::new(1, Duration::ZERO);
        let slot = slots.take(HERE).await.unwrap();
        assert!(timeout(SHORT, slot.lost()).await.is_err(), "nobody wants the slot");
        let working = slot.work();
        assert!(!gives_way(&slots, &slot, SHORT).await, "an answer is owed");
        drop(working);
        assert!(gives_way(&slots, &slot, LONG).await);
    }

    #[tokio::test]
    async fn a_client_that_does_not_take_its_answer_gives_way() {
        let slots = Slots::new(1, LONG);
        let (slot, (_client, stream)) = (slots.take(HERE).await.unwrap(), tokio::io::duplex(8));
        let (mut served, _working) = (Guarded::new(Box::new(stream), slot.clone(), LONG), slot.work());
        assert!(timeout(SHORT, served.write_all(&[0; 9])).await.is_err());
        assert!(gives_way(&slots, &slot, LONG).await);
    }
}
