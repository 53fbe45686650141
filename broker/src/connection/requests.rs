//! Takes a connection's requests from frame to response: which one blocks the others, and in which order responses are sent.
//!
//! Invariant: the current request has the last slot, except while it waits to be handled again or another task appends its
//! batches. Part of `Connection`.

use super::{Closed, Connection, Current, Slot};
use crate::fetch::parked::ParkedFetch;
use crate::handler::Step;
use crate::net::out::Answer;
use crate::request::Unanswered;
use crate::{dispatch, flow, limits};
use bytes::Bytes;
use std::task::{Context, Poll, ready};

/// The fixed cost of any request, in the unit of `Peer::worked` (bytes).
const REQUEST_WORK: usize = 1024;

impl Connection {
    pub(super) fn handle(&mut self, frame: Bytes) -> Result<(), Closed> {
        flow!("produce.2");
        flow!("fetch.2");
        let number = self.first + self.slots.len() as u64;
        let out = if self.slots.is_empty() { Some(&mut self.out) } else { None };
        self.peer.worked(REQUEST_WORK + frame.len());
        match dispatch::dispatch(&self.broker, &self.peer, number, &frame, out)? {
            Step::Retry => {
                self.current_bytes = frame.len();
                self.times.retry_begun(&self.broker.clock);
                self.current = Current::Retry(frame);
            }
            Step::Throttled => {
                self.current_bytes = frame.len();
                self.current = Current::Retry(frame);
                // So that the request is woken also if the pause is over when the connection next looks.
                self.is_throttled = true;
            }
            Step::NeedsRoom(bytes) => return self.wait_for_room(frame, bytes),
            step => self.follow(step, frame.len()),
        }
        Ok(())
    }

    /// Acts on the step that a handler returned, once the request no longer needs its frame.
    #[inline]
    fn follow(&mut self, step: Step, frame_bytes: usize) {
        match step {
            Step::Written | Step::Nothing | Step::Retry | Step::Throttled | Step::NeedsRoom(_) => {}
            Step::Ready(a) => self.finish(a),
            Step::Produce(p) => {
                self.times.arm(&self.broker.clock, p.deadline_ms());
                self.pending += p.bytes();
                self.slots.push_back(Slot::Produce(p));
            }
            Step::Appending(appending) => {
                (self.current, self.current_bytes) = (Current::Appending(appending), frame_bytes);
                return;
            }
            Step::Fetch(f) => {
                self.times.arm(&self.broker.clock, f.deadline_ms());
                let bytes = f.bytes();
                self.hold(Current::Fetch(f), bytes);
            }
            Step::Slow(f, started, bytes) => return self.hold(Current::Slow(f, started), bytes),
        }
        if self.peer.claim.is_some() {
            self.end_claim();
        }
    }

    /// Makes a request the current one. `bytes` is the memory that it holds meanwhile.
    pub(super) fn hold(&mut self, current: Current, bytes: usize) {
        self.slots.push_back(Slot::Current);
        (self.current, self.current_bytes) = (current, bytes);
    }

    /// Queues the response to a request that has no slot yet.
    fn finish(&mut self, a: Answer) {
        if self.slots.is_empty() {
            self.out.append(a);
        } else {
            self.queued += a.len();
            self.queued_heap += a.heap_len();
            self.slots.push_back(Slot::Ready(Box::new(a)));
        }
    }

    pub(super) fn answer_current(&mut self, a: Answer) {
        if let Current::Slow(_, started) = &self.current {
            started.done(&self.broker);
        }
        if let Some(last) = self.slots.back_mut() {
            self.queued += a.len();
            self.queued_heap += a.heap_len();
            *last = Slot::Ready(Box::new(a));
        }
        self.drain();
        self.end_current();
    }

    pub(super) fn end_current(&mut self) {
        (self.current, self.current_bytes) = (Current::None, 0);
        self.end_claim();
    }

    /// Moves finished responses from the front into the stream.
    pub(super) fn drain(&mut self) {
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
                    self.queued_heap -= a.heap_len();
                    self.out.append(*a);
                }
                Some(Slot::Produce(p)) => {
                    self.pending -= p.bytes();
                    p.write(&self.broker, &mut self.out);
                }
                _ => {}
            }
        }
    }

    /// Ready when the asynchronous handler of the current request has finished.
    pub(super) fn poll_current(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let result = match &mut self.current {
            Current::Login => return self.poll_login(cx),
            Current::Slow(f, _) => match ready!(f.as_mut().poll(cx)) {
                Ok(answer) => {
                    self.answer_current(answer);
                    Ok(())
                }
                Err(why) => self.unanswered(why),
            },
            Current::Appending(appending) => {
                let step = ready!(appending.poll(&self.peer, cx));
                (self.current, self.current_bytes) = (Current::None, 0);
                step.map_err(Closed::from).map(|step| {
                    self.follow(step, 0);
                    self.drain();
                })
            }
            Current::None | Current::Retry(_) | Current::Waiting(_) | Current::Fetch(_) => {
                return Poll::Pending;
            }
        };
        result.unwrap_or_else(|why| self.end(why));
        Poll::Ready(())
    }

    fn unanswered(&mut self, why: Unanswered) -> Result<(), Closed> {
        self.slots.pop_back();
        (self.current, self.current_bytes) = (Current::None, 0);
        match why {
            _ if self.closing.is_some() => self.end_claim(),
            Unanswered::NeedsRoom(frame, bytes) => self.wait_for_room(frame, bytes)?,
            Unanswered::TooLarge(why) => return Err(Closed::Request(why)),
        }
        Ok(())
    }

    pub(super) fn take_mail(&mut self) {
        let mut mail = std::mem::take(&mut self.mail);
        self.peer.mailbox.take(&mut mail);
        for m in mail.drain(..) {
            let Some(at) = m.request.checked_sub(self.first).and_then(|i| usize::try_from(i).ok()) else {
                continue;
            };
            // Mail for a request that timed out finds no slot.
            match (self.slots.get_mut(at), &mut self.current) {
                (Some(Slot::Produce(p)), _) => p.ack(m.part, m.ack),
                (None, Current::Appending(appending)) => appending.ack(m.part, m.ack),
                _ => {}
            }
        }
        self.mail = mail;
        self.drain();
        if self.peer.mailbox.take_readable() {
            let has_room = self.holding.is_waiting() && self.take_grant();
            let result = match std::mem::replace(&mut self.current, Current::None) {
                Current::Retry(frame) => {
                    self.times.retry_done();
                    self.current_bytes = 0;
                    self.handle(frame)
                }
                Current::Waiting(frame) if has_room => {
                    self.current_bytes = 0;
                    self.check_session().and_then(|()| self.handle(frame))
                }
                // Check the deadline here too, because a fetch of many partitions may have mail at every poll, which starves its
                // timer.
                Current::Fetch(f) => {
                    let is_due = f.deadline_ms() <= self.now_ms();
                    return self.try_fetch(f, is_due);
                }
                other => return self.current = other,
            };
            result.unwrap_or_else(|why| self.end(why));
        }
    }

    /// A request that has waited is served only if the certificate and the login are still valid.
    fn check_session(&mut self) -> Result<(), Closed> {
        self.guard.as_mut().map_or(Ok(()), |guard| guard.check_session(&self.broker))
    }

    pub(super) fn try_fetch(&mut self, mut f: Box<ParkedFetch>, is_due: bool) {
        flow!("fetch.7");
        if let Err(why) = self.check_session() {
            f.leave();
            self.answer_current(Answer::default());
            return self.end(why);
        }
        self.peer.worked(8 * f.bytes());
        match f.wake(&self.broker, is_due) {
            Some(a) => self.answer_current(a),
            None => self.current = Current::Fetch(f),
        }
    }

    /// Refuses a large produce frame from a client that may write to no topic.
    #[cold]
    pub(super) fn check_writer(&self, frame_bytes: usize) -> Result<(), Closed> {
        match self.stranger().is_some() || dispatch::may_produce(&self.broker, &self.peer) {
            true => Ok(()),
            false => Err(Closed::Request(format!(
                "a produce request of {frame_bytes} bytes from a client that may write no topic; it may send {}",
                limits::SMALL_REQUEST_BYTES_MAX
            ))),
        }
    }
}
