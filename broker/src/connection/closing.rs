//! Why and how a connection closes. Part of `Connection`.
//!
//! Invariant: outstanding responses are sent first, within a bounded time.

use super::{Connection, Current};
use crate::limits;
use crate::request::CloseConnection;
use bytes::BytesMut;
use protocol::frame::FrameError;
use std::io;
use std::task::{Context, Poll};

/// How long a client whose login was refused gets to close first. kafka-python discards a response that it reads together with
/// the end of the stream, so it would not report the wrong password.
const REFUSED_MS: i64 = 500;

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub enum Closed {
    #[error("the client closed")]
    ByClient,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Request(String),
    #[error("{0}")]
    Login(String),
    #[error("idle for too long")]
    Idle,
    #[error("a request was begun but not completed in time")]
    Slow,
    #[error("the client does not read its answers")]
    Unread,
    #[error("other requests waited for the memory of its large request or answer, which was too slow")]
    InTheWay,
    #[error(
        "the connections of this principal or address hold too much memory in answers and unfinished requests"
    )]
    Overdrawn,
    #[error("the partition's first segment was not made in time")]
    Unready,
    #[error("the broker stops")]
    Draining,
    #[error("the TLS handshake failed: {0}")]
    Handshake(String),
    #[error("the client did not finish its TLS handshake or its login within {} s", limits::STRANGER_MS_MAX / 1000)]
    Unknown,
    #[error("too many connections have not logged in yet, and this was among the oldest")]
    Crowded,
}

impl From<CloseConnection> for Closed {
    fn from(CloseConnection(why): CloseConnection) -> Closed {
        Closed::Request(why)
    }
}

/// A connection that accepts no more requests: it sends its outstanding responses, then closes.
pub(super) struct Closing {
    pub why: Closed,
    pub by_ms: i64,
    /// The client's last bytes are read and discarded before closing, because closing with unread bytes resets the connection,
    /// and the client could lose responses. `discards` is set when this phase begins, and only if `lingers` is.
    lingers: bool,
    pub discards: bool,
}

impl Connection {
    /// The broker is stopping: accepts no more requests, and answers a waiting fetch with the records that are available.
    pub(super) fn drain_now(&mut self) {
        if matches!(self.current, Current::Retry(_)) {
            // Requests that were held for the handover of leaderships get a response that names the new leaders.
            self.take_mail();
            self.process().unwrap_or_else(|e| self.end(e));
        }
        self.end(Closed::Draining);
        match std::mem::replace(&mut self.current, Current::None) {
            Current::Fetch(f) => self.try_fetch(f, true),
            // The request can be dropped, because none of its batches was appended.
            Current::Retry(_) => {}
            other => self.current = other,
        }
    }

    /// Stops accepting requests. If it is called again, the first reason is kept.
    pub(super) fn end(&mut self, why: Closed) {
        if self.closing.is_some() {
            return;
        }
        let lingers = self.owes() || matches!(why, Closed::Draining);
        let most = match why {
            Closed::Draining => limits::DRAIN_MS_MAX as i64,
            _ => limits::CLOSE_MS_MAX,
        };
        let by_ms = self.now_ms() + most;
        self.times.arm(&self.broker.clock, by_ms);
        self.closing = Some(Box::new(Closing { why, by_ms, lingers, discards: false }));
        self.input = BytesMut::new();
        if matches!(self.current, Current::None | Current::Waiting(_)) {
            (self.current, self.current_bytes) = (Current::None, 0);
            self.end_claim();
        }
    }

    fn owes(&self) -> bool {
        !self.slots.is_empty() || self.has_unsent() || matches!(self.current, Current::Appending(_))
    }

    /// The reason for closing, once all outstanding responses are sent.
    pub(super) fn ended(&mut self, cx: &mut Context<'_>) -> Option<Closed> {
        if self.closing.as_ref()?.discards || self.owes() {
            return None;
        }
        let closing = self.closing.as_mut()?;
        let wait_ms = match closing.why {
            _ if !closing.lingers => None,
            Closed::Login(_) => Some(REFUSED_MS),
            // The client sees the end of the stream behind its last response.
            _ => match self.stream.poll_shutdown(cx) {
                Poll::Ready(shut) => shut.is_ok().then_some(limits::LINGER_MS),
                Poll::Pending => return None,
            },
        };
        let Some(wait_ms) = wait_ms else { return self.closing.take().map(|c| c.why) };
        closing.discards = true;
        closing.by_ms = closing.by_ms.min(self.broker.clock.mono_ms() + wait_ms);
        self.times.arm(&self.broker.clock, closing.by_ms);
        None
    }
}
