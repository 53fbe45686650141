//! Whose turn it is in a coordinator's loop when a timer is due and calls wait.
//!
//! Invariants: who called before the timer was due is heard before it, or a stall of ours would put members out whose heartbeats
//! have long been here; who calls later is heard after it, or timers would wait as long as calls keep coming.

#[derive(Debug, Default)]
pub struct Turn {
    /// Calls that are still to be heard before the timer that is due.
    ahead: Option<usize>,
}

impl Turn {
    /// Whether timers may come before the next call; `waiting` calls are here. Begins anew when they have.
    pub fn may_tick(&mut self, is_due: bool, waiting: usize) -> bool {
        self.ahead = is_due.then(|| self.ahead.unwrap_or(waiting));
        self.ahead.is_none_or(|n| n == 0)
    }

    /// A call was heard.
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
