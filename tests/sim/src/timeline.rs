//! Keeps a simulation's virtual time, in microseconds: one heap of events, one random generator, the trace and the first broken
//! rule.
//!
//! Invariants:
//! - Time never goes back.
//! - Events of the same moment run in the order in which they were scheduled.
//! - Writing the log changes nothing, so a seed gives the same run with and without it.

use crate::rng::Rng;
use std::cell::{Cell, RefCell};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fmt::Debug;

pub const SECOND: u64 = 1_000_000;
pub const MILLI: u64 = 1_000;

/// Hundreds are usual, thousands come with a busy dir's thread.
const EVENTS_PER_SECOND_MAX: u64 = 100_000;

/// Events are stored outside the heap, so that the heap moves only numbers.
struct Planned<E> {
    /// Time in 64 bits, then the event's number and its slot in 32 each.
    heap: BinaryHeap<Reverse<u128>>,
    slots: Vec<Option<E>>,
    free: Vec<usize>,
}

pub struct Timeline<E> {
    pub rng: RefCell<Rng>,
    /// The run is over, for better or worse.
    pub stop: Cell<bool>,
    now: Cell<u64>,
    planned: RefCell<Planned<E>>,
    events: Cell<u64>,
    /// The running second, and the events in it.
    second: Cell<(u64, u64)>,
    numbers: Cell<u64>,
    trace: Cell<u64>,
    failure: RefCell<Option<String>>,
    lines: Option<RefCell<Vec<String>>>,
}

impl<E: Debug> Timeline<E> {
    pub fn new(rng: Rng, keeps_log: bool) -> Timeline<E> {
        Timeline {
            rng: RefCell::new(rng),
            stop: Cell::new(false),
            now: Cell::new(SECOND),
            planned: RefCell::new(Planned { heap: BinaryHeap::new(), slots: Vec::new(), free: Vec::new() }),
            events: Cell::new(0),
            second: Cell::new((0, 0)),
            numbers: Cell::new(100),
            trace: Cell::new(0xcbf2_9ce4_8422_2325),
            failure: RefCell::new(None),
            lines: keeps_log.then(RefCell::default),
        }
    }

    pub fn now_us(&self) -> u64 {
        self.now.get()
    }

    /// Lets time pass without an event.
    pub fn advance(&self, to: u64) {
        self.now.set(to.max(self.now_us()));
    }

    /// A number that is larger than all before it.
    pub fn fresh(&self) -> u64 {
        self.numbers.set(self.numbers.get() + 1);
        self.numbers.get()
    }

    pub fn chance(&self, per_mille: u32) -> bool {
        self.rng.borrow_mut().chance(per_mille)
    }

    /// A number in `from..=to`.
    pub fn within(&self, from: u64, to: u64) -> u64 {
        from + self.rng.borrow_mut().below(to.saturating_sub(from) + 1)
    }

    pub fn pick<T: Clone>(&self, of: &[T]) -> Option<T> {
        self.rng.borrow_mut().pick(of).cloned()
    }

    /// Mixes numbers into the trace.
    pub fn note(&self, numbers: &[u64]) {
        let mut h = self.trace.get();
        for n in numbers {
            h = (h ^ n).wrapping_mul(0x0000_0100_0000_01b3).rotate_left(23);
        }
        self.trace.set(h);
    }

    /// A hash of all that was noted: equal for equal runs.
    pub fn trace(&self) -> u64 {
        self.trace.get()
    }

    /// How many were planned so far.
    pub fn events(&self) -> u64 {
        self.events.get()
    }

    /// Adds a line to the log, if one is kept and no rule was broken yet.
    pub fn log(&self, line: impl FnOnce() -> String) {
        if let Some(lines) = &self.lines
            && self.failure.borrow().is_none()
        {
            let line = format!("{:>11.6} {}", self.now_us() as f64 / SECOND as f64, line());
            lines.borrow_mut().push(line);
        }
    }

    pub fn take_log(&self) -> Vec<String> {
        self.lines.as_ref().map(RefCell::take).unwrap_or_default()
    }

    /// A rule was broken. The first one counts.
    pub fn fail(&self, why: impl Into<String>) {
        let why = why.into();
        self.log(|| format!("BROKEN: {why}"));
        self.failure.borrow_mut().get_or_insert(why);
        self.stop.set(true);
    }

    /// The first broken rule, as an error.
    pub fn verdict(&self) -> Result<(), String> {
        self.failure.borrow().clone().map_or(Ok(()), Err)
    }

    pub fn at(&self, at: u64, event: E) {
        let n = self.events.get() + 1;
        self.events.set(n);
        let mut p = self.planned.borrow_mut();
        let slot = p.free.pop().unwrap_or(p.slots.len());
        match p.slots.get_mut(slot) {
            Some(free) => *free = Some(event),
            None => p.slots.push(Some(event)),
        }
        p.heap.push(Reverse(u128::from(at.max(self.now_us())) << 64 | u128::from(n) << 32 | slot as u128));
    }

    pub fn after(&self, us: u64, event: E) {
        self.at(self.now_us().saturating_add(us), event);
    }

    /// Goes to the next event, unless that is due after `until` or the run is over.
    pub fn pop(&self, until: u64) -> Option<E> {
        let mut p = self.planned.borrow_mut();
        let Reverse(key) = *p.heap.peek()?;
        let (at, slot) = ((key >> 64) as u64, key as u32 as usize);
        if at > until || self.stop.get() {
            return None;
        }
        p.heap.pop();
        p.free.push(slot);
        let event = p.slots[slot].take()?;
        self.advance(at);
        self.count(&event);
        Some(event)
    }

    /// Time must advance. This many events in one second mean that they trigger each other in a loop.
    fn count(&self, event: &E) {
        let now = self.now_us() / SECOND;
        let (second, n) = self.second.get();
        let n = if second == now { n + 1 } else { 1 };
        self.second.set((now, n));
        if n > EVENTS_PER_SECOND_MAX {
            self.fail(format!("a livelock: {n} events within a second, the last is {event:?}"));
        }
    }
}
