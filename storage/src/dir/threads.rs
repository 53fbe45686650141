//! The threads of a log dir: one runs calls and writes checkpoints, and its helpers sync.
//!
//! Production uses `run`; `step` does the same on one thread for the simulator.
//!
//! Invariants:
//! - A failed log dir is no longer served, and every waiter is told.
//! - Work that is due at shutdown is done before the last checkpoint.

use super::timer::DEFERRED_BYTES_MAX;
use super::{CheckpointTimer, LogDir};
use crate::disk::Disk;
use crate::error::LogError;
use crate::flush::{HELPERS_MAX, Round, Target, Work};
use protocol::ids::TopicPartition;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// The delay before work that failed on a full disk is retried.
const RETRY: Duration = Duration::from_millis(200);
/// How long after a helper was started the backlog is looked at again.
const GROWTH: Duration = Duration::from_millis(1);

/// The log dir thread's clock. It times rounds and checkpoints; no state machine depends on it.
#[expect(clippy::disallowed_methods, reason = "the storage crate's one reader of a clock")]
fn monotonic() -> Instant {
    Instant::now()
}

impl<D: Disk> LogDir<D> {
    /// Serves one target; the dir's threads do nothing else with one.
    pub fn serve(&self, t: &Target) {
        if self.is_failed() {
            t.offline(&self.why_failed());
            return;
        }
        let began = monotonic();
        let served = self.health.watch(|| self.queue.serve(t));
        match self.fail_if_fatal(served) {
            Ok(true) => self.synced(began.elapsed()),
            Ok(false) => {}
            Err(_) => t.offline(&self.why_failed()),
        }
    }

    fn synced(&self, took: Duration) {
        self.health.synced(took);
        (self.on_round)(took);
    }

    /// Serves many targets at once; those that need more are queued again.
    fn round(&self, targets: &[Target]) {
        if self.is_failed() {
            targets.iter().for_each(|t| t.offline(&self.why_failed()));
            return;
        }
        let began = monotonic();
        let mut journal = self.journal.lock();
        let done = self.health.watch(|| self.queue.round(targets, &mut journal));
        // Too many open files also force a checkpoint, because segments stay open until they are synced.
        let is_crowded = journal.take_crowded() || self.files.is_crowded();
        drop(journal);
        if is_crowded && self.appended.fetch_max(DEFERRED_BYTES_MAX, Ordering::Relaxed) < DEFERRED_BYTES_MAX {
            self.queue.poke();
        }
        match self.fail_if_fatal(done) {
            Ok(true) => self.synced(began.elapsed()),
            Ok(false) => {}
            Err(_) => targets.iter().for_each(|t| t.offline(&self.why_failed())),
        }
    }

    fn help(&self) {
        while let Some(work) = self.queue.next() {
            match work {
                Work::Round(targets) => {
                    self.round(&targets);
                    self.queue.round_over();
                }
                Work::Single(t) => {
                    self.serve(&t);
                    self.queue.single_over();
                }
            }
        }
    }

    fn call(&self, f: Box<dyn FnOnce(Result<(), LogError>) + Send>) {
        f(if self.is_failed() { Err(LogError::Offline(self.why_failed())) } else { Ok(()) });
    }

    /// Makes the checkpoint file while there is space for it. Every log was opened by now.
    fn prepare_checkpoints(&self) {
        let prepared = self.checkpoints.lock().prepare(&*self.disk);
        if let Err(e) = self.fail_if_fatal(prepared) {
            tracing::warn!("{}: no checkpoint file: {e}", self.path.display());
        }
    }

    fn prepare_journal(&self) {
        let started = self.start_journal();
        if let Err(e) = self.fail_if_fatal(started) {
            tracing::warn!("{}: no journal, so each log is synced by itself: {e}", self.path.display());
        }
    }

    /// Checkpoints if only the old journal knows a log or its generation. If that log's folder were lost later, the log would pass
    /// for empty, or begin again in the same generation and get the old runs when a power cut uncovers them. A log that gets no
    /// record keeps its runs.
    fn record_recovered(&self) -> Result<(), LogError> {
        if self.unrecorded.lock().is_empty() {
            return Ok(());
        }
        match self.checkpoint() {
            Err(e) if e.is_fatal() => return Err(e),
            Err(e) => tracing::warn!("{}: no checkpoint, so the old journal stays: {e}", self.path.display()),
            Ok(()) => {}
        }
        // The others stay for the next try, which comes if a full disk has no room for new journal files either.
        self.unrecorded.lock().retain(|tp, generation| {
            let is_recorded =
                matches!(self.checkpoint_of(tp), Ok(Some(record)) if record.proves(*generation));
            if is_recorded {
                self.journal.lock().recovered(tp);
            }
            !is_recorded
        });
        Ok(())
    }

    fn start_journal(&self) -> Result<(), LogError> {
        if self.writes_journal.load(Ordering::Acquire) {
            return Ok(());
        }
        self.record_recovered()?;
        let folders = self.folders()?;
        let is_there = |tp: &TopicPartition| self.is_listed(tp) || folders.contains(tp);
        // Logs are synced by themselves meanwhile, so the lock is not held.
        let plan = self.journal.lock().plan_start(is_there);
        let files = plan.run(&*self.disk)?;
        self.journal.lock().started(files);
        self.writes_journal.store(true, Ordering::Release);
        Ok(())
    }

    /// The dir's thread: runs until `queue.stop()`, then writes a last checkpoint.
    pub fn run(&self) {
        self.prepare_checkpoints();
        std::thread::scope(|scope| {
            // Two helpers up front, because none can be started during a checkpoint: one for a slow log, one for the rest.
            let mut helpers = vec![scope.spawn(|| self.help()), scope.spawn(|| self.help())];
            self.prepare_journal();
            let started = monotonic();
            let mut timer = CheckpointTimer::default();
            let mut retried = None;
            let mut is_growing = false;
            loop {
                let mut wait = timer.wait(started.elapsed());
                if retried.is_some() {
                    wait = wait.min(RETRY);
                }
                if is_growing {
                    wait = wait.min(GROWTH);
                }
                let due = self.queue.due(wait);
                is_growing = due.is_behind && helpers.len() < HELPERS_MAX;
                if is_growing {
                    helpers.push(scope.spawn(|| self.help()));
                }
                due.calls.into_iter().for_each(|f| self.call(f));
                let now = started.elapsed();
                if !due.has_later {
                    retried = None;
                } else if now.saturating_sub(*retried.get_or_insert(now)) >= RETRY {
                    retried = Some(now);
                    self.queue.retry();
                }
                if due.stop {
                    break;
                }
                if self.checkpoint_if_due(&mut timer, now) {
                    self.files.sweep();
                }
            }
            // The helpers end once everything that is queued was served.
            for h in helpers {
                if h.join().is_err() {
                    tracing::error!("{}: a thread of the log dir ended badly", self.path.display());
                }
            }
        });
        self.close();
    }

    /// The last checkpoint, with nothing after it.
    fn close(&self) {
        if self.checkpoint_now() {
            self.journal.lock().release_all();
        }
    }

    /// One turn in one thread: all targets, a checkpoint if one is due, the calls. `now` counts from any fixed moment.
    /// True when there should be no further turn. The simulator's way to do what `run` does.
    pub fn step(&self, timer: &mut CheckpointTimer, now: &dyn Fn() -> Duration, round: Round) -> bool {
        self.prepare_checkpoints();
        self.prepare_journal();
        self.round(&round.targets);
        self.queue.singles().iter().for_each(|t| self.serve(t));
        self.checkpoint_if_due(timer, now());
        if round.stop {
            self.close();
        }
        round.calls.into_iter().for_each(|f| self.call(f));
        round.stop
    }

    fn checkpoint_if_due(&self, timer: &mut CheckpointTimer, now: Duration) -> bool {
        let due =
            timer.take_due(now, self.appended.load(Ordering::Relaxed), self.cached.load(Ordering::Relaxed));
        self.is_in_burst.store(timer.is_in_burst(), Ordering::Relaxed);
        if due {
            self.checkpoint_now();
        }
        due
    }

    /// True if every log was synced and has its record.
    fn checkpoint_now(&self) -> bool {
        if self.is_failed() {
            return false;
        }
        // A disk that was full at startup may have room for the journal now.
        self.prepare_journal();
        let done = self.checkpoint();
        if let Err(e) = &self.fail_if_fatal(done) {
            tracing::warn!("{}: no checkpoint: {e}", self.path.display());
            return false;
        }
        true
    }
}
