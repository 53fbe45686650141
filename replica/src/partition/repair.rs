//! Truncates or resets a follower's log and saves its log start, on the log dir's thread.
//!
//! Invariants:
//! - No sync, upkeep or checkpoint of the log runs meanwhile, so no durable end of the longer log is reported afterwards.
//! - A repair waits for a running compaction, which stops early.
//! - A repair that has not begun when the leader epoch ends is cancelled.
//! - A replica that gives up a usable log for a better copy goes on with its own if it is left as the ISR's only member.
//! - The ends and the producer state change together with the log, under one lock.

use super::open::Replayed;
use super::yielding::Beginning;
use super::{Partition, State, Wake};
use parking_lot::MutexGuard;
use rules::clock::Now;
use rules::partition::LogLoss;
use rules::partition::Repair;
use rules::partition::producer::Aborted;
use storage::damage::Suspicion;
use storage::flush::FlushTarget;
use storage::{Disk, LogError};

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Takes the replica offline, unless it already is. Once it follows a leader from outside the ISR, it copies the log afresh.
    pub fn set_damaged(&self, why: &str) {
        self.give_up_log(self.state.lock(), why, false);
    }

    /// As `set_damaged`, for a log that could serve on, but for which another member of the ISR has a better copy.
    /// Returns false, and keeps the log, if that member has left since the caller looked.
    pub fn copy_anew(&self, why: &str) -> bool {
        let s = self.state.lock();
        if s.machine.leads_without_members() {
            return false;
        }

        self.give_up_log(s, why, true);
        true
    }

    fn give_up_log(&self, mut s: MutexGuard<'_, State<D, W>>, why: &str, is_usable: bool) {
        if s.machine.is_offline() {
            s.copy.is_usable &= is_usable;
        } else {
            s.copy.is_damaged = true;
            s.copy.is_usable = is_usable;
            self.go_offline(s, why);
            tracing::error!("{}-{} is offline: {why}", self.topic, self.id.partition.0);
        }
    }

    /// Takes `copy_anew` back if the better copy has left the ISR first, because nobody else could lead then.
    pub(crate) fn lead_on_if_alone(&self, now: Now) {
        let mut s = self.state.lock();
        let is_untouched = s.copy.unfinished.is_none() && !s.machine.is_repairing();
        let is_usable = s.copy.is_damaged && s.copy.is_usable && is_untouched && !self.dir.is_failed();
        if !is_usable || !s.machine.leads_without_members() {
            return;
        }

        s.copy.is_damaged = false;
        s.copy.is_usable = false;
        s.machine.go_online();
        let yields = s.follow_cold();
        s.machine.review(now.mono_ms);
        self.announce(s, true);

        // Syncs and upkeep have skipped the log meanwhile.
        self.after_append(true, true);
        if yields {
            self.submit_yield(now);
        }

        // A suspicion that is noted already would not wake the healing.
        self.reader.take_suspicions();
        self.reader.suspect(Suspicion::Anywhere);
        tracing::warn!(
            "{}-{} leads on with its damaged log, because no other replica is in sync",
            self.topic,
            self.id.partition.0
        );
    }

    pub(super) fn submit_repair(&self, now: Now) {
        let Some(me) = self.me.upgrade() else { return };
        let worker = me.clone();
        let work = move |_: &_| worker.repair(now).and_then(|()| worker.save_start());
        self.dir.submit(work, move |result| me.repaired(result));
    }

    fn repaired(&self, result: Result<(), LogError>) {
        let mut s = self.state.lock();
        s.copy.is_submitted = false;
        if result.is_ok() {
            s.copy.retry_ms = None;
        }
        let fetcher = s.fetcher.take();
        drop(s);
        fetcher.iter().for_each(W::readable);
        match result {
            Ok(()) | Err(LogError::NotReady) => {}
            Err(e) => {
                tracing::warn!("{}-{} cannot follow its leader yet: {e}", self.topic, self.id.partition.0)
            }
        }
    }

    fn repair(&self, now: Now) -> Result<(), LogError> {
        let _alone = self.marks.serve_alone();
        if matches!(self.state.lock().copy.repair, Some(Repair::Cut(_))) {
            // A truncation needs final file names and saved producer states.
            self.upkeep()?;
        }
        let mut s = self.state.lock();
        let Some(repair) = s.copy.repair else { return Ok(()) };
        let (name, partition, end) = (&self.topic, self.id.partition.0, s.log.end());
        s.machine.set_repairing(true);
        let done = match repair {
            Repair::Cut(to) => self.cut(&mut s, now, to),
            Repair::Reset { to, whole_from } => self.reset(&mut s, to, whole_from),
        };
        s.machine.set_repairing(false);
        if let Err(e) = &done {
            let is_intact = match repair {
                Repair::Cut(_) => {
                    !e.is_fatal() && !matches!(e, LogError::Corrupt(_) | LogError::OutOfRange { .. })
                }
                Repair::Reset { .. } => s.copy.unfinished.is_none(),
            };
            s.copy.is_usable &= is_intact;
            if !is_intact && !s.machine.is_offline() {
                s.copy.is_damaged = true;
                self.go_offline(s, &format!("its log could not be cut back: {e}"));
            } else {
                let is_more = s.machine.review(now.mono_ms);
                self.announce(s, is_more);
            }
            return done;
        }
        s.copy.repair = None;
        s.machine.review(now.mono_ms);
        self.announce(s, true);
        self.after_append(false, true);
        match repair {
            Repair::Cut(to) => tracing::info!(
                "{name}-{partition}: cut back from {end} to {to}, where the leader's log differs"
            ),
            Repair::Reset { to, .. } => tracing::info!(
                "{name}-{partition}: copying the leader's log anew from {to}; this one ended at {end}"
            ),
        }
        Ok(())
    }

    fn cut(&self, s: &mut MutexGuard<'_, State<D, W>>, now: Now, to: i64) -> Result<(), LogError> {
        let Some(plan) = s.log.plan_truncation(to)? else { return Ok(()) };
        let mut replayed = Replayed::new(now).knowing(s.machine.producers.before(s.log.log_start()));
        let keep = self.keep_released_producers(s);
        let set_aside = self.before_loss(s, LogLoss::Truncation { to });
        let done = MutexGuard::unlocked(s, || {
            keep()?;
            set_aside()?;
            plan.knowing(self.dir.checkpoint_of(&self.id)).run(&mut |r| replayed.take(r))
        });
        let end = s.log.finish_truncation(done)?;
        let producers = replayed.producers()?;
        s.log.note_base_producers(producers.encode(&Aborted::default()));
        s.machine.on_cut(end, producers);
        Ok(())
    }

    pub(super) fn reset(
        &self,
        s: &mut MutexGuard<'_, State<D, W>>,
        to: i64,
        whole_from: i64,
    ) -> Result<(), LogError> {
        let mut plan = s.log.plan_reset(to, whole_from)?;
        let producers = std::mem::take(&mut s.copy.inherited);
        let set_aside = self.before_loss(s, LogLoss::Reset);
        let (is_untouched, done) =
            MutexGuard::unlocked(s, || match set_aside().and_then(|()| plan.begin()) {
                Ok(()) => (false, plan.run()),
                Err(e) => (!e.is_fatal(), Err(e)),
            });
        if let Err(e) = s.log.finish_reset(done) {
            // An untouched log stays, because an unclean election may yet need it.
            if !is_untouched {
                s.copy.unfinished = Some(Beginning { to, whole_from, producers });
            } else if s.copy.repair == Some(Repair::Reset { to, whole_from }) {
                s.copy.inherited = producers;
            }
            return Err(e);
        }
        // A replica whose topic was deleted or whose log dir failed meanwhile stays offline.
        if std::mem::take(&mut s.copy.is_damaged) || !s.machine.is_offline() {
            s.machine.on_reset(to, producers);
        }
        s.copy.is_usable = false;
        (s.copy.saved_start, s.copy.unfinished, s.copy.yield_failed_ms) = (-1, None, None);
        Ok(())
    }

    /// Brings the log start into the checkpoint. Only then is the leader told of it.
    pub(super) fn save_start(&self) -> Result<(), LogError> {
        let start = {
            let s = self.state.lock();
            Some(s.log.log_start()).filter(|start| *start > s.copy.saved_start && !s.machine.is_offline())
        };
        let Some((start, me)) = start.zip(self.me()) else { return Ok(()) };
        self.dir.register(me.clone());
        self.dir.checkpoint_logs(&[me])?;
        self.state.lock().copy.saved_start = start;
        Ok(())
    }
}
