//! How a connection reads: when it may, into which buffer, and what memory it holds while it waits.
//!
//! Invariant: a buffer grows with the bytes that arrived, not with a length that a frame claims. Part of `Connection`.

use super::{Closed, Connection, Current};
use crate::limits;
use crate::net::buffers;
use bytes::BufMut;
use std::io;
use std::task::{Context, Poll, ready};

impl Connection {
    /// While a request is held back one chunk is read ahead: so the end of a client is noticed.
    pub(super) fn poll_input(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let ahead = !matches!(self.current, Current::None) && self.input.len() < limits::READ_CHUNK;
        let wanted = !self.read_all && (ahead || self.may_take_more());
        if wanted && self.net().memory.is_over() && self.stranger().is_none() {
            return self.poll_read_above_bound(cx);
        }
        self.end_turn();
        if wanted { self.poll_read(cx) } else { Poll::Pending }
    }

    /// First a frame's length, then the frame if `memory` allows it: who must wait holds next to nothing.
    fn poll_read_above_bound(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        // A silent client gets no turn, and one that has closed needs none.
        if !ready!(self.stream.poll_has_more(cx))? {
            return Poll::Ready(Ok(0));
        }
        // Nothing is read ahead: it would hold the turn for as long as the request before it is parked.
        if !self.may_take_more() {
            return Poll::Pending;
        }
        let have = self.input.len();
        let large = have + self.need > limits::READ_CHUNK;
        let memory = &self.ticket.net().memory;
        if have >= 4 && !self.place.may_read(memory, &self.peer.mailbox, cx.waker(), have > 4, large) {
            // The wait is not the client's fault: its frame's time starts anew after it.
            self.times.frame_done();
            return Poll::Pending;
        }
        if large {
            self.make_room();
        } else {
            self.input.reserve(self.need);
        }
        let mut rest = (&mut self.input).limit(self.need);
        self.stream.poll_read(cx, &mut rest)
    }

    pub(super) fn end_turn(&mut self) {
        self.place.end_turn(&self.ticket.net().memory);
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.input.capacity() == 0 {
            ready!(self.stream.poll_readable(cx))?;
            self.input = buffers::take();
        }
        self.make_room();
        if self.need > limits::READ_CHUNK {
            // Up to the frame's end: what followed it in this buffer would have to be moved out of it.
            let mut rest = (&mut self.input).limit(self.need);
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
        // The buffer of the frame before, if nothing points into it any more: large frames follow each other.
        if self.need > limits::READ_CHUNK && self.input.try_reclaim(self.need) {
            return;
        }
        let all = self.input.len() + self.need;
        if all <= limits::READ_BUFFER_KEPT
            && self.need > limits::READ_CHUNK
            && let Some(mut large) = buffers::take_large(all)
        {
            large.extend_from_slice(&self.input);
            buffers::give(std::mem::replace(&mut self.input, large));
            return;
        }
        let more = self.need.max(limits::READ_CHUNK).min(self.input.len().max(limits::READ_CHUNK));
        self.input.reserve(more);
        self.oversized |= self.input.capacity() > limits::READ_BUFFER_KEPT;
    }

    /// Reads and throws away; ready when the client's end is seen.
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

    /// Before it waits: buffers that are not needed go back, and the memory that stays is counted.
    pub(super) fn park(&mut self) {
        if self.input.is_empty() {
            if self.input.capacity() > 0 {
                buffers::give(std::mem::take(&mut self.input));
                self.oversized = false;
            }
        } else if self.oversized && self.input.len() + self.need <= limits::READ_CHUNK {
            let mut small = buffers::take();
            small.extend_from_slice(&self.input);
            self.input = small;
            self.oversized = false;
        }
        self.out.park();
        // Records are not decoded, everything else is.
        let decoded = match self.input.get(4..6) {
            Some([0, 0]) => 0,
            _ => self.input.len() * limits::DECODED_BYTES_PER_BYTE,
        };
        let unsent = self.queued + self.out.heap_len() + self.stream.unsent();
        let held = self.input.capacity() + decoded + self.current_bytes + unsent;
        if let Some(stranger) = self.stranger() {
            stranger.holds(held);
        } else if held != self.charged {
            self.net().memory.change(self.charged, held);
            self.charged = held;
        }
    }
}
