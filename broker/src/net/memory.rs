//! How much memory the requests of all connections hold, and who must wait because of it.
//!
//! Invariants: above the bound small frames are read, and large ones by one connection at a time: parked requests may
//! hold the memory until another request comes. Above the ceiling only frames that are begun are read on. Who waits is
//! woken when there is room or the turn is free, and no wake-up is lost. A frame that its client does not complete in
//! its time ends its connection, which frees what it holds.
//! Called by connections when they are about to wait, never for a request that is handled at once.

use crate::limits;
use parking_lot::Mutex;
use replica::partition::wake::Mailbox;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::task::Waker;

pub struct RequestMemory {
    used: AtomicUsize,
    max: usize,
    /// What is read above the bound can be parked too, so that needs an end.
    ceiling: usize,
    /// Somebody reads on although the bound is passed.
    turn: AtomicBool,
    has_waiters: AtomicBool,
    waiters: Mutex<Vec<Arc<Mailbox>>>,
}

impl RequestMemory {
    pub fn new(max: usize) -> RequestMemory {
        let reserve = (max / limits::REQUEST_RESERVE_SHARE).max(limits::REQUEST_RESERVE_BYTES_MIN);
        RequestMemory {
            used: AtomicUsize::new(0),
            max,
            ceiling: max.saturating_add(reserve),
            turn: AtomicBool::new(false),
            has_waiters: AtomicBool::new(false),
            waiters: Mutex::new(Vec::new()),
        }
    }

    pub fn used(&self) -> usize {
        self.used.load(SeqCst)
    }

    pub fn is_over(&self) -> bool {
        self.used() > self.max
    }

    /// A connection that held `from` bytes now holds `to`.
    pub fn change(&self, from: usize, to: usize) {
        if to > from {
            self.used.fetch_add(to - from, SeqCst);
        } else if from > to {
            let was = self.used.fetch_sub(from - to, SeqCst);
            let now = was - (from - to);
            if now <= self.max || (was > self.ceiling && now <= self.ceiling) {
                self.wake();
            }
        }
    }

    /// The right to complete one large frame above the bound.
    pub fn take_turn(&self) -> bool {
        self.turn.compare_exchange(false, true, SeqCst, SeqCst).is_ok()
    }

    pub fn end_turn(&self) {
        self.turn.store(false, SeqCst);
        self.wake();
    }

    /// Has `mailbox` woken when there may be room. The caller checks again after this.
    pub fn wait(&self, mailbox: &Arc<Mailbox>) {
        self.waiters.lock().push(mailbox.clone());
        self.has_waiters.store(true, SeqCst);
    }

    fn wake(&self) {
        if self.has_waiters.swap(false, SeqCst) {
            let all = std::mem::take(&mut *self.waiters.lock());
            all.iter().for_each(|m| m.wake());
        }
    }
}

/// One connection's place among those that want to read above the bound.
#[derive(Default)]
pub struct Place {
    has_turn: bool,
    had_turn: bool,
    /// Its mailbox is among the waiters.
    pub waits: bool,
}

impl Place {
    /// Whether a frame may be read now; if not, the connection is woken. `begun`: more than its length was read.
    pub fn may_read(
        &mut self,
        memory: &RequestMemory,
        mailbox: &Arc<Mailbox>,
        task: &Waker,
        begun: bool,
        large: bool,
    ) -> bool {
        if large && std::mem::take(&mut self.had_turn) {
            // Those that the end of its turn woke run first, or a busy producer would have every turn.
            task.wake_by_ref();
            return false;
        }
        let mut may = self.enter(memory, begun, large);
        if !may && !self.waits {
            memory.wait(mailbox);
            // Room or a turn that came free before it waited wakes nobody.
            may = self.enter(memory, begun, large);
        }
        self.waits = !may;
        may
    }

    fn enter(&mut self, memory: &RequestMemory, begun: bool, large: bool) -> bool {
        if self.has_turn || !memory.is_over() {
            return true;
        }
        if !begun && memory.used() > memory.ceiling {
            return false;
        }
        self.has_turn = large && memory.take_turn();
        self.has_turn || !large
    }

    pub fn end_turn(&mut self, memory: &RequestMemory) {
        if std::mem::take(&mut self.has_turn) {
            self.had_turn = true;
            memory.end_turn();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiters_are_woken_when_there_is_room() {
        let m = RequestMemory::new(100);
        m.change(0, 100);
        assert!(!m.is_over());
        m.change(0, 1);
        assert!(m.is_over());
        let mailbox = Arc::new(Mailbox::default());
        m.wait(&mailbox);
        m.change(0, 50);
        m.change(50, 20);
        assert!(!mailbox.take_readable(), "still above the bound");
        m.change(20, 0);
        m.change(1, 0);
        assert!(mailbox.take_readable());
        assert_eq!(m.used(), 100);
    }

    #[test]
    fn above_the_ceiling_nothing_new_is_begun() {
        let m = RequestMemory::new(100);
        m.change(0, m.ceiling + 1);
        let mailbox = Arc::new(Mailbox::default());
        let may_read = |begun| Place::default().may_read(&m, &mailbox, Waker::noop(), begun, false);
        assert!(may_read(true) && !may_read(false));
        m.change(1, 0);
        assert!(mailbox.take_readable() && may_read(false));
    }

    #[test]
    fn one_turn_at_a_time() {
        let m = RequestMemory::new(0);
        assert!(m.take_turn());
        assert!(!m.take_turn());
        let mailbox = Arc::new(Mailbox::default());
        m.wait(&mailbox);
        m.end_turn();
        assert!(mailbox.take_readable() && m.take_turn());
    }
}
