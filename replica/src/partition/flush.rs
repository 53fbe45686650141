//! What a log dir's threads do for a partition: upkeep, syncs, checkpoints, and reporting the durable end.
//!
//! Invariants:
//! - The lock is never held during a write or a sync.
//! - An end offset is captured before it is made durable.
//!
//! Called by the log dir's queue, by one thread at a time for each partition.

use super::{Partition, Readable, Released, State, Wake};
use parking_lot::MutexGuard;
use protocol::ids::TopicPartition;
use rules::partition::producer::Aborted;
use smallvec::SmallVec;
use storage::LogError;
use storage::checkpoint::LogCheckpoint;
use storage::disk::Disk;
use storage::flush::{FlushTarget, Marks};
use storage::journal::Group;
use wrong::Rule;

impl<D: Disk, W: Wake> FlushTarget for Partition<D, W> {
    fn id(&self) -> TopicPartition {
        self.id
    }

    fn marks(&self) -> &Marks {
        &self.marks
    }

    fn upkeep(&self) -> Result<(), LogError> {
        self.run_upkeeps(self.dir.is_in_burst())
    }

    fn journal(&self, group: &mut Group) -> Result<Option<i64>, LogError> {
        let tail = {
            let mut s = self.state.lock();
            if s.machine.is_offline() {
                return Ok(None);
            }
            s.unsynced_records = 0;
            s.unsynced_since_ms = None;
            s.log.tail(s.machine.ends().durable_end)
        };
        tail.map_or(Ok(None), |t| t.add_to(&self.id, group))
    }

    fn sync(&self) -> Result<i64, LogError> {
        loop {
            let (capture, cached_bytes) = {
                let mut s = self.state.lock();
                if s.machine.is_offline() {
                    return Ok(s.machine.ends().durable_end);
                }
                let capture = s.log.capture();
                if capture.is_some() {
                    s.unsynced_records = 0;
                    s.unsynced_since_ms = None;
                }
                (capture, s.copy.cached_bytes)
            };
            let Some(capture) = capture else {
                // The active segment lacks its final name.
                self.upkeep()?;
                continue;
            };
            capture.sync().inspect_err(|e| self.dir.health.note(e))?;
            if let Some(Err(e)) = cached_bytes.map(|kept| capture.uncache(kept)) {
                tracing::debug!("{}-{} stays in the page cache: {e}", self.topic, self.id.partition.0);
            }
            return Ok(capture.end);
        }
    }

    fn durable(&self, end: i64) {
        let mut s = self.state.lock();
        let end = if wrong::is(Rule::SyncEndAfterSync) { s.log.end() } else { end };
        let was_writing = s.machine.is_writing();
        let is_more = s.machine.on_durable(end);
        let mut wake: Readable<W> = s.fetcher.take().into_iter().collect();
        if was_writing {
            self.call_followers(&s, &mut wake);
        }
        self.announce(s, is_more);
        wake.iter().for_each(W::readable);
    }

    fn checkpoint(&self) -> Result<LogCheckpoint, LogError> {
        loop {
            self.run_upkeeps(false)?;
            let taken = {
                let mut s = self.state.lock();
                let s = &mut *s;
                // The next start takes it for both the high watermark and the last stable offset.
                let stable = s.machine.ends().last_stable;
                let aborted =
                    Aborted { saved: s.log.saved_aborted() as u32, unsaved: s.log.unsaved_aborted() };
                let state = s.machine.producers.encode(&aborted);
                let taken = s.log.plan_checkpoint(stable, state);
                if taken.is_none() && s.machine.is_offline() {
                    // No upkeep runs for an offline partition, so another try would end alike.
                    return Err(LogError::Stale);
                }
                taken
            };
            if let Some(taken) = taken {
                return taken.run();
            }
        }
    }

    fn checkpoint_failed(&self) {
        self.state.lock().log.checkpoint_failed();
    }

    fn dirty_bytes(&self) -> u64 {
        self.state.lock().log.appended_since_checkpoint()
    }

    fn offline(&self, why: &str) {
        let mut s = self.state.lock();
        s.copy.is_damaged = false;
        self.go_offline(s, why);
    }
}

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Does the slow work that is due, until there is none.
    fn run_upkeeps(&self, defers_seals: bool) -> Result<(), LogError> {
        loop {
            let plan = {
                let mut s = self.state.lock();
                s.log.defer_seals(defers_seals);
                if s.machine.is_offline() {
                    return Ok(());
                }
                let need = !s.unready.is_empty() || s.no_space || s.copy.needs_file;
                let plan = s.log.plan_upkeep(need);
                plan.map(|p| p.with_producers(|| s.machine.producers.encode(&Aborted::default())))
            };
            let Some(plan) = plan else { return Ok(()) };
            let done = plan.with_backlog(self.dir.is_backlogged()).run();
            let (result, unready) = {
                let mut s = self.state.lock();
                let s = &mut *s;
                let result = s.log.finish_upkeep(done);
                if matches!(result, Ok(true)) {
                    s.log.note_base_producers(s.machine.producers.encode(&Aborted::default()));
                }
                let ready = s.log.is_ready();
                s.no_space = !ready && result.as_ref().is_err_and(LogError::is_full);
                let mut wake = if ready || s.no_space { std::mem::take(&mut s.unready) } else { Vec::new() };
                if ready && std::mem::take(&mut s.copy.needs_file) {
                    wake.extend(s.fetcher.take());
                }
                (result, wake)
            };
            unready.iter().for_each(W::readable);
            result.inspect_err(|e| self.dir.health.note(e))?;
        }
    }

    pub(super) fn go_offline(&self, mut state: MutexGuard<'_, State<D, W>>, why: &str) {
        let mut released: Released<W> = SmallVec::new();
        let s = &mut *state;
        s.why_offline = why.to_string();
        s.copy.repair = None;
        s.machine.go_offline(|t, a| released.push((t, a)));
        let mut wake: Readable<W> = s.machine.parked().cloned().collect();
        wake.extend(s.unready.drain(..).chain(s.unverified.drain(..)).chain(s.fetcher.take()));
        self.call_followers(s, &mut wake);
        drop(state);
        released.into_iter().for_each(|(t, a)| W::acked(t, a));
        wake.iter().for_each(W::readable);
    }
}
