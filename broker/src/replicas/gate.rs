//! Holds new produce requests back while a stopping broker hands over its leaderships.
//!
//! Invariants:
//! - Nothing of a held request was appended, so its client can send it to the new leader without creating a duplicate.
//! - Every held request is woken when the gate opens.
//!
//! Checked by Produce; closed and opened by a clean stop.

use super::{Replica, Replicas};
use parking_lot::Mutex;
use replica::partition::wake::Mailbox;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a stop waits for followers to copy what was appended.
const SETTLE_WAIT: Duration = Duration::from_secs(1);
const SETTLE_CHECK: Duration = Duration::from_millis(2);

#[derive(Default)]
pub struct Gate {
    is_closed: AtomicBool,
    waiting: Mutex<Vec<Arc<Mailbox>>>,
}

impl Gate {
    /// True if a request may append now; otherwise `mailbox` is woken when it may try again.
    pub fn pass_or_wake(&self, mailbox: &Arc<Mailbox>) -> bool {
        if !self.is_closed.load(Ordering::Acquire) {
            return true;
        }
        let mut waiting = self.waiting.lock();
        let is_closed = self.is_closed.load(Ordering::Acquire);
        if is_closed {
            waiting.push(mailbox.clone());
        }
        !is_closed
    }

    fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    fn open(&self) {
        self.is_closed.store(false, Ordering::Release);
        self.waiting.lock().drain(..).for_each(|m| m.wake());
    }
}

impl Replicas {
    /// Makes new produce requests wait. Returns when all that this broker has appended as a leader is below the high
    /// watermark, or after a second.
    pub async fn hold_writes(&self) {
        self.gate.close();
        let until = tokio::time::Instant::now() + SETTLE_WAIT;
        let is_unsettled =
            |r: &Arc<Replica>| r.leading().is_some_and(|l| l.ends.high_watermark < l.ends.log_end);
        let mut unsettled = self.locals();
        while !unsettled.is_empty() && tokio::time::Instant::now() < until {
            // Sleep before the first check too, because a request may have passed the gate and be appending now.
            tokio::time::sleep(SETTLE_CHECK).await;
            unsettled.retain(is_unsettled);
        }
    }

    /// Lets the held requests go on. Where the leadership has moved meanwhile, they are told the new leader.
    pub fn release_writes(&self) {
        self.gate.open();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_was_turned_away_is_woken() {
        let gate = Gate::default();
        let (early, held) = (Arc::new(Mailbox::default()), Arc::new(Mailbox::default()));
        assert!(gate.pass_or_wake(&early));
        gate.close();
        assert!(!gate.pass_or_wake(&held) && !held.take_readable());
        gate.open();
        assert!(held.take_readable() && !early.take_readable());
        assert!(gate.pass_or_wake(&held));
    }
}
