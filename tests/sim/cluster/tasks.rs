//! Runs tasks in virtual time. Every thread, connection and client is a task, and an event is one step of one task.
//!
//! Invariants:
//! - A task may be woken spuriously, so it checks again what it waits for.
//! - The tasks of a process pause while it is frozen, and end with it.
//! - The replicas of a process are checked after each of its steps.
//! - No `RefCell` stays borrowed across a call that syncs, because a sync lets time pass inside its call, so steps nest on one
//!   stack.

use super::process::Process;
use super::world::{World, world};
use lipno_sim::timeline::MILLI;
use rules::partition::Ack;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::panic::Location;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

pub const NEVER: u64 = u64::MAX;

/// The default is no task.
#[derive(Clone, Copy, Default)]
pub struct TaskId(Option<usize>);

/// A task's number, and the code that began it.
pub type Step = (usize, &'static Location<'static>);

struct Task {
    /// `None` while it runs, and when it has ended.
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
    owner: Option<Rc<Process>>,
    due: u64,
    begun_at: &'static Location<'static>,
}

#[derive(Default)]
pub struct Tasks {
    all: RefCell<Vec<Task>>,
    running: Cell<TaskId>,
    /// Who waits for a partition's answer, by the number that the partition has for a token.
    acks: RefCell<BTreeMap<u64, Pipe<Ack>>>,
}

impl World {
    #[track_caller]
    pub fn spawn(&self, future: impl Future<Output = ()> + 'static) -> TaskId {
        self.spawn_at(0, None, Box::pin(future))
    }

    #[track_caller]
    pub fn spawn_at(
        &self,
        at: u64,
        owner: Option<Rc<Process>>,
        future: Pin<Box<dyn Future<Output = ()>>>,
    ) -> TaskId {
        let id = TaskId(Some(self.tasks.all.borrow().len()));
        let task = Task { future: Some(future), owner, due: NEVER, begun_at: Location::caller() };
        self.tasks.all.borrow_mut().push(task);
        self.wake_at(id, at);
        id
    }

    /// The task that asks.
    pub fn task(&self) -> TaskId {
        self.tasks.running.get()
    }

    pub fn wake(&self, task: TaskId) {
        self.wake_at(task, 0);
    }

    pub fn wake_at(&self, task: TaskId, at: u64) {
        let at = at.max(self.now_us());
        if let Some(n) = task.0
            && let Some(t) = self.tasks.all.borrow_mut().get_mut(n)
            && at < t.due
        {
            t.due = at;
            self.at(at, (n, t.begun_at));
        }
    }

    /// Waits until the task is woken, at `until` at the latest.
    pub fn nap(&self, until: u64) -> impl Future<Output = ()> {
        self.wake_at(self.task(), until);
        let mut has_waited = false;
        poll_fn(
            move |_| if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending },
        )
    }

    pub async fn sleep(&self, us: u64) {
        let until = self.now_us() + us;
        while self.now_us() < until {
            self.nap(until).await;
        }
    }

    /// Runs the other tasks for so long.
    pub fn pass(&self, us: u64) {
        let (until, running, syncing) = (self.now_us() + us, self.task(), self.syncing.take());
        while let Some((n, _)) = self.pop(until) {
            self.step(n);
        }
        self.advance(until);
        self.tasks.running.set(running);
        self.syncing.set(syncing);
    }

    fn step(&self, n: usize) {
        let (id, now) = (TaskId(Some(n)), self.now_us());
        let mut all = self.tasks.all.borrow_mut();
        let t = &mut all[n];
        if now < t.due {
            return;
        }
        t.due = NEVER;
        if let Some(thaw) = t.owner.as_ref().map(|p| p.frozen_until.get()).filter(|at| now < *at) {
            drop(all);
            return self.wake_at(id, thaw + self.within(0, 20 * MILLI));
        }
        let Some(mut future) = t.future.take() else { return };
        let owner = t.owner.take();
        drop(all);
        if owner.as_ref().is_some_and(|p| p.is_dead.get()) {
            return;
        }
        self.note(&[now, n as u64]);
        self.tasks.running.set(id);
        let is_pending = future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
        if let Some(p) = &owner {
            p.after_step();
        }
        if is_pending {
            let t = &mut self.tasks.all.borrow_mut()[n];
            (t.future, t.owner) = (Some(future), owner);
        }
    }

    /// Drops all tasks, because they and the world hold each other in a reference cycle.
    pub fn end_tasks(&self) {
        drop(self.tasks.all.take());
    }

    /// A token for a partition, whose answer then comes through `pipe`.
    pub fn ack_token(&self, pipe: &Pipe<Ack>) -> u64 {
        let token = self.fresh();
        self.tasks.acks.borrow_mut().insert(token, pipe.clone());
        token
    }
}

/// Values on their way to one task, in order, each with the time at which it arrives.
pub struct Pipe<T>(Rc<(RefCell<VecDeque<(u64, T)>>, Cell<TaskId>)>);

impl<T> Default for Pipe<T> {
    fn default() -> Pipe<T> {
        Pipe(Rc::default())
    }
}

impl<T> Clone for Pipe<T> {
    fn clone(&self) -> Pipe<T> {
        Pipe(self.0.clone())
    }
}

impl<T> Pipe<T> {
    pub fn put(&self, w: &World, at: u64, value: T) {
        self.0.0.borrow_mut().push_back((at, value));
        w.wake_at(self.0.1.get(), at);
    }

    /// The next value; `None` if it has not arrived by `until`.
    pub async fn take(&self, w: &World, until: u64) -> Option<T> {
        self.take_unless(w, until, || false).await
    }

    /// The same, and `None` as soon as nothing is under way and `is_closed`.
    pub async fn take_unless(&self, w: &World, until: u64, is_closed: impl Fn() -> bool) -> Option<T> {
        let (values, reader) = &*self.0;
        loop {
            let at = values.borrow().front().map_or(NEVER, |(at, _)| *at);
            if at <= w.now_us() {
                return values.borrow_mut().pop_front().map(|(_, value)| value);
            }
            if until <= w.now_us() || (at == NEVER && is_closed()) {
                return None;
            }
            reader.set(w.task());
            w.nap(at.min(until)).await;
            reader.take();
        }
    }
}

/// How partitions reach tasks.
pub struct Waiters;

impl replica::partition::Wake for Waiters {
    type Ack = u64;
    type Fetch = TaskId;

    fn acked(token: u64, ack: Ack) {
        let w = world();
        let pipe = w.tasks.acks.borrow_mut().remove(&token).expect("a partition answers once");
        pipe.put(&w, w.now_us() + w.within(0, MILLI), ack);
    }

    fn readable(token: &TaskId) {
        world().wake(*token);
    }
}
