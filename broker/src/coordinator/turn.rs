//! Decides whether a due timer or a waiting call goes first in a coordinator's loop.
//!
//! Invariants:
//! - A call that arrived before the timer was due goes first. Otherwise a stall of the broker would expel members whose
//!   heartbeats are already queued.
//! - A call that arrives later goes after the timer. Otherwise a stream of calls would starve the timers.

#[derive(Debug, Default)]
pub struct Turn {
    /// The number of calls to handle before the timer that is due.
    ahead: Option<usize>,
}

impl Turn {
    /// Whether timers may run before the next call. `waiting` is the number of queued calls. Reset the `Turn` once they have run.
    pub fn may_tick(&mut self, is_due: bool, waiting: usize) -> bool {
        self.ahead = is_due.then(|| self.ahead.unwrap_or(waiting));
        self.ahead.is_none_or(|n| n == 0)
    }

    /// Records that a call was handled.
    pub fn heard(&mut self) {
        self.ahead = self.ahead.map(|n| n.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls that come as fast as they are heard: before the timer are those that were here when it was due, and no others.
    #[test]
    fn a_timer_waits_for_who_called_before_it_and_for_nobody_else() {
        let mut turn = Turn::default();
        assert!(turn.may_tick(false, 3), "it sleeps, and calls are heard");
        turn.heard();
        let mut heard = 0;
        while !turn.may_tick(true, 3) {
            turn.heard();
            heard += 1;
            assert!(heard <= 3, "the timer never comes");
        }
        assert_eq!(heard, 3);
        assert!(turn.may_tick(true, 3), "an append that ended meanwhile does not take its turn");
        turn = Turn::default();
        assert!(!turn.may_tick(true, 1), "one that is due at once again does not keep calls waiting");
    }
}
