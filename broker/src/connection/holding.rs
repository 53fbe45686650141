//! Memory accounting for one connection: what it must claim in advance, what it is charged afterwards, and when it must free
//! memory for others. Part of `Connection`.
//!
//! Invariants:
//! - A large frame is not read, and a request of large weight is not handled, without a claim.
//! - A request claims at most once in each size class, the ordinary class first, so requests cannot deadlock.
//! - A client cannot hold memory that others wait for if it is so slow that its request would time out anyway.

use super::{Closed, Connection, Current};
use crate::limits;
use crate::metrics::table;
use crate::net::buffers;
use crate::net::memory::{Account, Claim};
use crate::room;
use bytes::{Bytes, BytesMut};
use std::sync::Arc;

/// The transfer rate of a large frame or response is measured over this window.
const WINDOW_MS: i64 = 2_000;
/// Windows in the 30 s after which clients give a request up (`request.timeout.ms`).
const WINDOWS_MAX: usize = 15;
/// The memory of requests that wait for acks is counted in steps of this size, so that few of them touch the shared counters.
const PENDING_STEP: usize = 16 * 1024;
const NEVER: i64 = i64::MAX;

pub(super) struct Holding {
    account: Arc<Account>,
    /// The bytes held without a claim, as last counted. Above `SMALL_BYTES_MAX` they are charged to `kept`.
    bytes: usize,
    kept: Option<Claim>,
    /// A claim that is not granted yet.
    wanted: Option<Claim>,
    /// The account's owner holds too much memory, so no further request is handled until the responses are sent.
    pub is_paused: bool,
    window_ends_ms: i64,
    /// Bytes received or sent in this window.
    pub moved: usize,
    /// The most bytes that were outstanding since the frame or response began. The rate is compared with this, because compared
    /// with the shrinking remainder a transfer could take forever.
    owed: usize,
}

impl Holding {
    pub fn new(account: Arc<Account>) -> Holding {
        Holding {
            account,
            bytes: 0,
            kept: None,
            wanted: None,
            is_paused: false,
            window_ends_ms: NEVER,
            moved: 0,
            owed: 0,
        }
    }

    pub fn is_waiting(&self) -> bool {
        self.wanted.is_some()
    }

    /// When `check_rate` is due.
    pub fn deadline_ms(&self) -> i64 {
        self.window_ends_ms
    }

    fn small(&self) -> usize {
        if self.kept.is_some() { 0 } else { self.bytes }
    }

    fn set(&mut self, bytes: usize) {
        let small = self.small();
        match (&self.kept, bytes > limits::SMALL_BYTES_MAX) {
            (Some(kept), true) => kept.resize(bytes),
            (None, true) => self.kept = Some(self.account.keep(bytes)),
            (_, false) => self.kept = None,
        }
        self.bytes = bytes;
        self.account.change_small(small, self.small());
    }

    /// `Some` if growing to `bytes` exceeds what the owner may hold without a claim: `true` if the connection must close, `false`
    /// if pausing it is enough.
    fn overdraws(&self, bytes: usize) -> Option<bool> {
        match bytes {
            _ if bytes <= self.bytes.max(limits::TINY_BYTES_MAX) => None,
            ..=limits::SMALL_BYTES_MAX => self.account.is_small_overdrawn().then_some(true),
            _ => self.account.is_overdrawn(bytes).then_some(bytes - self.bytes > limits::SMALL_BYTES_MAX),
        }
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.account.change_small(self.small(), 0);
    }
}

impl Connection {
    /// Whether the large frame at the front may be read. If not, the mailbox is woken when it may.
    pub(super) fn has_room_for_frame(&mut self) -> bool {
        if self.peer.claim.is_none() && !self.holding.is_waiting() {
            let key = self.input.get(4..6).and_then(|key| key.try_into().ok()).map_or(0, i16::from_be_bytes);
            self.ask(room::claim_for_frame(key, self.input.len() + self.need));
        }
        self.peer.claim.is_some()
    }

    /// Claims `bytes` for the request at the front, which is handled again once the claim is granted.
    pub(super) fn wait_for_room(&mut self, frame: Bytes, bytes: usize) -> Result<(), Closed> {
        let frame = match &self.peer.claim {
            Some(claim) => {
                claim.shrink(frame.len());
                frame
            }
            // Copy the frame, because it must not keep a larger buffer alive than it is charged for.
            None => Bytes::copy_from_slice(&frame),
        };
        if self.ask(bytes) {
            return self.handle(frame);
        }
        self.current_bytes = frame.len();
        self.current = Current::Waiting(frame);
        Ok(())
    }

    fn ask(&mut self, bytes: usize) -> bool {
        self.holding.wanted = Some(self.holding.account.ask(bytes, &self.peer.mailbox));
        self.take_grant()
    }

    /// True if the claim that was waited for is granted now.
    pub(super) fn take_grant(&mut self) -> bool {
        let Some(claim) = self.holding.wanted.take_if(|claim| claim.is_granted()) else { return false };
        self.peer.claim = Some(Arc::new(claim));
        self.begin_window();
        true
    }

    /// Releases the claim, because the request at the front is finished or will never be handled.
    pub(super) fn end_claim(&mut self) {
        self.holding.wanted = None;
        if let Some(claim) = self.peer.claim.take() {
            // Count what the request leaves behind first, or the next request would get that memory. `park` checks any excess.
            self.count((self.answers() + self.current_bytes).min(self.holding.bytes + claim.bytes()));
        }
    }

    /// The client has logged in, so it has its principal's account from now on.
    pub(super) fn change_account(&mut self) {
        self.end_claim();
        self.holding = Holding::new(self.net().memory.account(self.peer.who.owner()));
    }

    fn answers(&self) -> usize {
        self.queued_heap
            + self.out.heap_len()
            + self.stream.unsent()
            + self.pending / PENDING_STEP * PENDING_STEP
    }

    fn unclaimed(&self) -> usize {
        let held = self.answers();
        match (&self.peer.claim, &self.current) {
            (None, _) => held + self.current_bytes + self.input.capacity(),
            // The claim already covers the read buffer.
            (Some(_), Current::None) => held,
            (Some(_), _) => held + self.input.capacity().min(2 * limits::READ_CHUNK),
        }
    }

    fn count(&mut self, bytes: usize) {
        let is_new_answer = bytes > self.holding.bytes + limits::SMALL_BYTES_MAX;
        self.holding.set(bytes);
        if self.holding.kept.is_some() && (is_new_answer || self.holding.window_ends_ms == NEVER) {
            self.begin_window();
        }
    }

    /// Gives the read buffer back if it is empty, or much larger than what it holds and not claimed.
    fn compact_input(&mut self) {
        let is_claimed = || self.peer.claim.is_some() && matches!(self.current, Current::None);
        let exact = match self.input.len() {
            0 if self.input.capacity() == 0 => return,
            0 => BytesMut::new(),
            _ if is_claimed() || self.stranger().is_some() => return,
            len if self.is_large_buffer
                || (self.input.capacity() > 2 * len && self.holding.account.is_tight()) =>
            {
                BytesMut::from(&self.input[..])
            }
            _ => return,
        };
        buffers::give(std::mem::replace(&mut self.input, exact));
        self.is_large_buffer = false;
    }

    /// Whether it can wait with what it holds. Otherwise it should send all that the socket takes, or `park` would cut it off.
    pub(super) fn may_park(&self) -> bool {
        self.holding.overdraws(self.unclaimed()).is_none()
    }

    /// Called before the connection waits: returns unneeded buffers, and counts the memory that remains.
    pub(super) fn park(&mut self) -> Result<(), Closed> {
        self.compact_input();
        self.out.park();
        let bytes = self.unclaimed();
        if let Some(stranger) = self.stranger() {
            stranger.holds(bytes);
        } else if bytes != self.holding.bytes {
            match self.holding.overdraws(bytes) {
                Some(true) => return Err(cut_off(Closed::Overdrawn)),
                Some(false) => self.holding.is_paused = true,
                None => {}
            }
            self.count(bytes);
        }
        Ok(())
    }

    /// Starts a new window. The current one is discarded, because time spent waiting for the broker must not count against the
    /// client.
    fn begin_window(&mut self) {
        (self.holding.window_ends_ms, self.holding.moved, self.holding.owed) =
            (self.now_ms() + WINDOW_MS, 0, 0);
        self.times.arm(&self.broker.clock, self.holding.window_ends_ms);
    }

    /// Called when the timer fires. If others wait for this connection's memory, a client that is too slow is disconnected, and a
    /// parked fetch is answered.
    pub(super) fn check_rate(&mut self, now_ms: i64) -> Result<(), Closed> {
        if now_ms < self.holding.window_ends_ms {
            return Ok(());
        }
        let is_reading = self.peer.claim.is_some() && self.may_take_more();
        let left = if is_reading { self.need } else { 0 } + self.out.heap_len() + self.stream.unsent();
        let moved = self.holding.moved;
        let owed = if left == 0 { 0 } else { left.max(self.holding.owed) };
        self.holding.window_ends_ms = NEVER;
        let held = [self.peer.claim.as_deref(), self.holding.kept.as_ref()];
        let (holds, is_in_the_way) =
            (held.iter().any(Option::is_some), held.into_iter().flatten().any(Claim::is_in_the_way));
        if holds {
            self.begin_window();
            self.holding.owed = owed;
        }
        if !is_in_the_way {
            return Ok(());
        }
        let waits_for_quota = self.is_throttled && matches!(self.current, Current::Retry(_));
        if waits_for_quota || moved.saturating_mul(WINDOWS_MAX) < owed {
            return Err(cut_off(Closed::InTheWay));
        }
        match std::mem::replace(&mut self.current, Current::None) {
            Current::Fetch(f) => self.try_fetch(f, true),
            other => self.current = other,
        }
        Ok(())
    }
}

fn cut_off(why: Closed) -> Closed {
    table::REQUEST_MEMORY_CUT_OFF.counter(&[]).increment(1);
    why
}
