//! Pauses a connection whose client is over a quota (KIP-219). Part of `Connection`.
//!
//! Invariants:
//! - No request is handled during a pause, also if it was read already. Responses still leave.
//! - A change of quotas ends a pause within `LOOK_MS`. The next request then waits for what is owed under the new ones.

use super::{Connection, Current};

const LOOK_MS: i64 = 1_000;

impl Connection {
    /// Begins, continues or ends the pause.
    #[inline]
    pub(super) fn follow_quota(&mut self) {
        if self.peer.meters.get_mut().is_some() {
            self.follow_meters();
        }
    }

    #[inline(never)]
    fn follow_meters(&mut self) {
        let meters = self.peer.meters.get_mut();
        meters.take_if(|meters| !meters.are_current(&self.broker.replicas.quotas));
        let until_ms = meters.as_ref().and_then(|meters| meters.paused_until_ms());

        match until_ms {
            Some(until_ms) => {
                self.times.arm(&self.broker.clock, until_ms.min(self.broker.clock.mono_ms() + LOOK_MS));
                // The wait is not the client's fault, so the timeout of a frame restarts afterwards.
                self.times.frame_done();
            }
            None if matches!(self.current, Current::Retry(_)) && self.is_throttled => {
                self.peer.mailbox.wake()
            }
            None => {}
        }
        self.is_throttled = until_ms.is_some();
    }
}
