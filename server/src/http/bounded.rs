//! Connections of the HTTP listener: few, and none that is silent for long, so that whoever opens many of them takes
//! no files from Kafka's clients.
//!
//! Invariants: at most `HTTP_CONNECTIONS_MAX` are open, more wait in the kernel's queue; one on which nothing moves for
//! `HTTP_SILENCE_MS_MAX` is closed. While no slot is free, idle ones are closed after `GRACE`: they must not keep a liveness
//! probe out. Given to axum, which serves them.

use crate::limits;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, Sleep};

/// Pause after a failed accept.
const RETRY: Duration = Duration::from_millis(100);
/// How long a connection may be idle while no slot is free: time for one that just came to send its request.
const GRACE: Duration = Duration::from_millis(200);

pub struct Bounded {
    listener: TcpListener,
    free: Arc<Semaphore>,
    silence: Duration,
}

impl Bounded {
    /// `free` are the connections that may still come, at this listener and others.
    pub fn new(listener: TcpListener, free: Arc<Semaphore>) -> Bounded {
        Bounded { listener, free, silence: Duration::from_millis(limits::HTTP_SILENCE_MS_MAX) }
    }
}

impl axum::serve::Listener for Bounded {
    type Io = Guarded;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Guarded, SocketAddr) {
        // The semaphore is never closed.
        let Ok(slot) = self.free.clone().acquire_owned().await else { return std::future::pending().await };
        loop {
            match self.listener.accept().await {
                Ok((stream, address)) => {
                    let quiet = Box::pin(tokio::time::sleep(self.silence));
                    let grace = Box::pin(tokio::time::sleep(GRACE));
                    let silence = self.silence;
                    return (Guarded { stream, quiet, silence, is_idle: true, grace, slot }, address);
                }
                Err(e) => {
                    tracing::debug!("the HTTP listener cannot accept for a moment: {e}");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

pub struct Guarded {
    stream: TcpStream,
    quiet: Pin<Box<Sleep>>,
    silence: Duration,
    /// Nothing came since the last answer, and no answer waits to be sent.
    is_idle: bool,
    grace: Pin<Box<Sleep>>,
    slot: OwnedSemaphorePermit,
}

impl Guarded {
    /// Whether it came to an address that only this machine has.
    pub fn is_at_loopback(&self) -> bool {
        self.stream.local_addr().is_ok_and(|a| a.ip().to_canonical().is_loopback())
    }

    /// Whether it is idle and its slot is needed; if only idle, it is woken to look again.
    fn must_give_way(&mut self, cx: &mut Context<'_>) -> bool {
        while self.is_idle && self.grace.as_mut().poll(cx).is_ready() {
            if self.slot.semaphore().available_permits() == 0 {
                return true;
            }
            self.grace.as_mut().reset(Instant::now() + GRACE);
        }
        false
    }

    /// What came of a try to move bytes; if none moved for too long, an error.
    fn moved<T>(&mut self, cx: &mut Context<'_>, tried: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match tried {
            Poll::Ready(r) => {
                let until = Instant::now() + self.silence;
                self.quiet.as_mut().reset(until);
                Poll::Ready(r)
            }
            Poll::Pending if self.must_give_way(cx) => Poll::Ready(Err(io::ErrorKind::TimedOut.into())),
            Poll::Pending => self.quiet.as_mut().poll(cx).map(|()| Err(io::ErrorKind::TimedOut.into())),
        }
    }
}

impl AsyncRead for Guarded {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let me = self.get_mut();
        let tried = Pin::new(&mut me.stream).poll_read(cx, buf);
        me.is_idle &= tried.is_pending();
        me.moved(cx, tried)
    }
}

impl AsyncWrite for Guarded {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let me = self.get_mut();
        let tried = Pin::new(&mut me.stream).poll_write(cx, bytes);
        me.is_idle = tried.is_ready();
        me.grace.as_mut().reset(Instant::now() + GRACE);
        // The read that waits for the next request may have begun before this answer, so the timer is given the waker here.
        if me.grace.as_mut().poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        me.moved(cx, tried)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::serve::Listener;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn few_at_once_and_none_that_is_silent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let silence = Duration::from_millis(200);
        let mut bounded = Bounded { listener, free: Arc::new(Semaphore::new(1)), silence };
        let mut talks = TcpStream::connect(address).await.unwrap();
        let (mut served, _) = bounded.accept().await;
        let _waits = TcpStream::connect(address).await.unwrap();
        let second = tokio::time::timeout(silence / 2, bounded.accept()).await;
        assert!(second.is_err(), "one at a time");
        talks.write_all(b"x").await.unwrap();
        served.stream.readable().await.unwrap();
        let mut one = [0; 1];
        served.read_exact(&mut one).await.unwrap();
        let silent = served.read(&mut one).await.unwrap_err();
        assert_eq!(silent.kind(), io::ErrorKind::TimedOut);
        drop(served);
        bounded.accept().await;
    }

    #[tokio::test]
    async fn only_the_idle_give_way_and_only_when_no_slot_is_free() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let free = Arc::new(Semaphore::new(2));
        let mut bounded = Bounded { listener, free: free.clone(), silence: Duration::from_secs(3_600) };
        let (mut served, _) = bounded.accept().await;
        let mut one = [0; 1];
        assert!(tokio::time::timeout(GRACE * 2, served.read(&mut one)).await.is_err(), "there is room");
        client.write_all(b"x").await.unwrap();
        served.read_exact(&mut one).await.unwrap();
        let _last = free.try_acquire().unwrap();
        assert!(tokio::time::timeout(GRACE * 2, served.read(&mut one)).await.is_err(), "an answer is owed");
        served.write_all(b"y").await.unwrap();
        let closed = tokio::time::timeout(Duration::from_secs(60), served.read(&mut one)).await.unwrap();
        assert_eq!(closed.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
