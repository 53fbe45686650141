//! How a connection reads: when it may, and into which buffer.
//!
//! Invariant: a buffer grows with the bytes that arrived, not with a length that a frame claims. Part of `Connection`.

use super::{Closed, Connection, Current};
use crate::limits;
use crate::net::buffers;
use bytes::BufMut;
use std::io;
use std::task::{Context, Poll, ready};

/// A buffer grows by at most so many times the bytes that have arrived.
const AHEAD_TIMES_MAX: usize = 16;

impl Connection {
    /// Reads if the limits allow it. While a request blocks the connection, one chunk is read ahead to notice a disconnect.
    pub(super) fn poll_input(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let is_blocked = !matches!(self.current, Current::None) || self.is_throttled;
        let ahead = is_blocked && self.input.len() < limits::READ_CHUNK;
        let wanted = !self.read_all && (ahead || self.may_take_more());
        if !wanted {
            return Poll::Pending;
        }
        let is_large = !ahead && self.input.len() + self.need > limits::READ_CHUNK;
        if is_large && self.stranger().is_none() && !self.has_room_for_frame() {
            // The wait is not the client's fault, so the frame's timeout restarts afterwards.
            self.times.frame_done();
            return Poll::Pending;
        }
        if is_large {
            self.times.frame_begun(&self.broker.clock, &self.ticket.net().config);
        }
        self.poll_read(cx)
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.input.capacity() == 0 {
            ready!(self.stream.poll_readable(cx))?;
            self.input = buffers::take();
            self.is_large_buffer = self.input.capacity() > 2 * limits::READ_CHUNK;
        }
        self.make_room();
        if self.is_large_buffer || self.need > limits::READ_CHUNK {
            // Stop at the end of a large frame, because later bytes have no claim and would have to be moved out of the buffer.
            let mut rest = (&mut self.input).limit(self.need.max(limits::READ_CHUNK));
            return self.stream.poll_read(cx, &mut rest);
        }
        self.stream.poll_read(cx, &mut self.input)
    }

    /// The buffer grows with what really arrived, not with what a length claims.
    fn make_room(&mut self) {
        let spare = self.input.capacity() - self.input.len();
        if spare >= self.need.clamp(limits::READ_CHUNK / 4, limits::READ_CHUNK) {
            return;
        }
        // Reuse the previous frame's buffer if nothing points into it, because large frames tend to follow each other.
        if self.need > limits::READ_CHUNK && self.input.try_reclaim(self.need) {
            self.is_large_buffer = true;
            return;
        }
        let all = self.input.len() + self.need;
        if all <= limits::READ_BUFFER_KEPT
            && self.need > limits::READ_CHUNK
            && let Some(mut large) = buffers::take_large(all)
        {
            large.extend_from_slice(&self.input);
            buffers::give(std::mem::replace(&mut self.input, large));
            self.is_large_buffer = true;
            return;
        }
        // Each step copies the buffer, so a frame that is well under way gets the rest of its claim at once.
        let is_under_way = self.peer.claim.is_some() && self.input.len() >= self.need / AHEAD_TIMES_MAX;
        let step = if is_under_way { self.need } else { self.need.min(self.input.len()) };
        self.input.reserve(step.max(limits::READ_CHUNK));
        self.is_large_buffer = self.input.capacity() > 2 * limits::READ_CHUNK;
    }

    /// Reads and discards input. Ready when the client has closed its end.
    pub(super) fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<Closed> {
        if !self.closing.as_ref().is_some_and(|c| c.discards) {
            return Poll::Pending;
        }
        let mut scratch = buffers::take();
        let mut done = self.stream.poll_read(cx, &mut scratch);
        while matches!(done, Poll::Ready(Ok(1..))) {
            scratch.clear();
            done = self.stream.poll_read(cx, &mut scratch);
        }
        buffers::give(scratch);
        match (done, self.closing.take()) {
            (Poll::Ready(_), Some(c)) => Poll::Ready(c.why),
            (_, c) => {
                self.closing = c;
                Poll::Pending
            }
        }
    }
}
