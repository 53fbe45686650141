//! Seats for the connections of the HTTP listener: few, so that whoever opens many takes no files from Kafka's clients, and
//! none for a slow client while another one waits, which may be a liveness probe.
//!
//! Invariants: a connection gives way only if it waits for its client, never while the broker works for it; bytes that do not
//! complete a request buy no time; a connection on which nothing moves for long is closed anyway. Used by `connection`.

use parking_lot::Mutex;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{AcquireError, Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep};

/// How long an answer may be held up by its client while the seat is wanted.
const STALL: Duration = Duration::from_secs(2);
/// Between two looks for a connection that can give way.
const LOOK: Duration = Duration::from_millis(20);

/// Those of all sockets of the listener.
pub struct Seats {
    free: Arc<Semaphore>,
    taken: Mutex<Vec<Weak<Seat>>>,
    waiting: AtomicUsize,
    grace: Duration,
}

impl Seats {
    /// `grace` is the time that a client has for a whole request while its seat is wanted.
    pub fn new(count: usize, grace: Duration) -> Seats {
        let free = Arc::new(Semaphore::new(count));
        Seats { free, taken: Mutex::default(), waiting: AtomicUsize::new(0), grace }
    }

    /// Waits for a seat, and has the slowest client give way if there is none. The semaphore is never closed.
    pub async fn take(&self) -> Result<Arc<Seat>, AcquireError> {
        let permit = match self.free.clone().try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => self.make_room().await?,
        };
        let state = Mutex::new(State { since: Instant::now(), is_working: false, stalled: None });
        let seat = Arc::new(Seat { state, grace: self.grace, wanted: Notify::new(), _permit: permit });
        let mut taken = self.taken.lock();
        taken.retain(|seat| seat.strong_count() > 0);
        taken.push(Arc::downgrade(&seat));
        Ok(seat)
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
        let taken = self.taken.lock();
        let overdue = taken.iter().filter_map(Weak::upgrade).filter_map(|seat| Some((seat.overdue()?, seat)));
        if let Some((_, seat)) = overdue.max_by_key(|(by, _)| *by) {
            seat.wanted.notify_one();
        }
    }

    /// Whether a connection waits for a seat.
    pub fn are_wanted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

struct State {
    /// When the connection came, or last got a part of an answer.
    since: Instant,
    is_working: bool,
    stalled: Option<Instant>,
}

/// One connection's place, which is free again when this is dropped.
pub struct Seat {
    state: Mutex<State>,
    grace: Duration,
    wanted: Notify,
    _permit: OwnedSemaphorePermit,
}

impl Seat {
    /// By how much the client has used up its time.
    fn overdue(&self) -> Option<Duration> {
        let due = match *self.state.lock() {
            State { stalled: Some(since), .. } => since + STALL,
            State { is_working: true, .. } => return None,
            State { since, .. } => since + self.grace,
        };
        Instant::now().checked_duration_since(due)
    }

    /// Returns when the connection is to be closed for another one.
    pub async fn lost(&self) {
        loop {
            self.wanted.notified().await;
            if self.overdue().is_some() {
                return;
            }
        }
    }

    /// A whole request has come.
    pub fn work(self: &Arc<Self>) -> Working {
        self.state.lock().is_working = true;
        Working(self.clone())
    }

    /// Waits for something that a stranger can make slow, such as the delay after a wrong password.
    pub async fn stalled_by<T>(&self, slow: impl Future<Output = T>) -> T {
        self.state.lock().stalled = Some(Instant::now());
        let done = slow.await;
        self.state.lock().stalled = None;
        done
    }

    fn sent(&self, is_taken: bool) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        match is_taken {
            true => (state.since, state.stalled) = (now, None),
            false => state.stalled = state.stalled.or(Some(now)),
        }
    }
}

/// The broker owes an answer until this is dropped.
pub struct Working(Arc<Seat>);

impl Drop for Working {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        (state.is_working, state.since) = (false, Instant::now());
    }
}

/// A socket, or TLS over one.
pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A stream that fails after a long silence, and tells its seat whether the client takes what is sent.
pub struct Guarded {
    stream: Box<dyn Stream>,
    seat: Arc<Seat>,
    quiet: Pin<Box<Sleep>>,
    silence: Duration,
    is_flushed: bool,
}

impl Guarded {
    pub fn new(stream: Box<dyn Stream>, seat: Arc<Seat>, silence: Duration) -> Guarded {
        Guarded { stream, seat, quiet: Box::pin(tokio::time::sleep(silence)), silence, is_flushed: true }
    }

    /// What came of a try to move bytes; if none moved for too long, an error.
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
        me.seat.sent(tried.is_ready());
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
        me.seat.sent(tried.is_ready());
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

    /// Whether a newcomer makes this seat's connection end within the time.
    async fn gives_way(seats: &Seats, seat: &Seat, within: Duration) -> bool {
        tokio::select! {
            _ = seats.take() => panic!("one seat was given twice"),
            lost = timeout(within, seat.lost()) => lost.is_ok(),
        }
    }

    #[tokio::test]
    async fn a_silent_connection_ends_and_frees_its_seat() {
        let seats = Seats::new(1, LONG);
        let (mut client, stream) = tokio::io::duplex(8);
        let mut served = Guarded::new(Box::new(stream), seats.take().await.unwrap(), SHORT);
        assert!(!gives_way(&seats, &served.seat, SHORT).await, "it has only just come");
        client.write_all(b"x").await.unwrap();
        served.read_u8().await.unwrap();
        assert_eq!(served.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        drop(served);
        seats.take().await.unwrap();
    }

    #[tokio::test]
    async fn only_who_waits_for_its_client_gives_way_and_only_to_a_newcomer() {
        let seats = Seats::new(1, Duration::ZERO);
        let seat = seats.take().await.unwrap();
        assert!(timeout(SHORT, seat.lost()).await.is_err(), "nobody wants the seat");
        let working = seat.work();
        assert!(!gives_way(&seats, &seat, SHORT).await, "an answer is owed");
        drop(working);
        assert!(gives_way(&seats, &seat, LONG).await);
    }

    #[tokio::test]
    async fn a_client_that_does_not_take_its_answer_gives_way() {
        let seats = Seats::new(1, LONG);
        let (seat, (_client, stream)) = (seats.take().await.unwrap(), tokio::io::duplex(8));
        let (mut served, _working) = (Guarded::new(Box::new(stream), seat.clone(), LONG), seat.work());
        assert!(timeout(SHORT, served.write_all(&[0; 9])).await.is_err());
        assert!(gives_way(&seats, &seat, LONG).await);
    }
}
