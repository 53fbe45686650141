//! Appends a producer's batch: the state machine plans it, the log writes it, and the producer waits for its ack.

use super::transactions;
use super::{Partition, Produced, Readable, State, Wake};
use parking_lot::MutexGuard;
use protocol::records::BatchHeader;
use rules::clock::Now;
use rules::partition::producer::{Aborted, Origin};
use rules::partition::{Ack, Plan, Refuse, Until};
use smallvec::SmallVec;
use storage::Appended;
use storage::disk::Disk;
use storage::error::LogError;
use wrong::Rule;

impl<D: Disk, W: Wake> Partition<D, W> {
    /// True if an append can happen now; else asks for the first segment and has `token` woken when it is there.
    pub fn ready_or_wake(&self, token: &W::Fetch) -> bool {
        let mut s = self.state.lock();
        if s.log.is_ready() || s.machine.check_epoch(-1).is_err() {
            return true;
        }
        // Each refused request triggers another attempt to create the segment.
        let refused = s.no_space;
        if !refused {
            s.unready.push(token.clone());
        }
        drop(s);
        if let Some(me) = self.me() {
            self.dir.register(me.clone());
            self.dir.queue.upkeep(&me);
        }
        refused
    }

    /// Decides, appends and commits one validated batch. With `wait_all`, the ack goes to `token` once the records that it
    /// depends on are below the high watermark.
    pub fn produce(
        &self,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
        origin: Origin,
        wait_all: bool,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        self.write(-1, now, batch, h, origin, wait_all, token)
    }

    /// Like `produce` with `wait_all`, for a batch based on reads in leader epoch `epoch`. It is refused in any other epoch.
    pub fn produce_in(
        &self,
        epoch: i32,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
        origin: Origin,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        self.write(epoch, now, batch, h, origin, true, token)
    }

    #[inline]
    fn write(
        &self,
        epoch: i32,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
        origin: Origin,
        wait_all: bool,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        let mut readable: Readable<W> = SmallVec::new();
        let mut state = self.state.lock();
        let s = &mut *state;
        if let Err(refuse) = s.machine.admit(epoch, wait_all) {
            s.machine.not_appended(h, now.mono_ms);
            return Ok(Produced::Now(Ack::Refused(refuse)));
        }
        let plan = s.machine.plan(h, origin);
        let (ack, target) = match &plan {
            Err(r) => {
                if let Refuse::Unverified(_) = r {
                    s.machine.forget_verdict(h.producer_id, h.producer_epoch);
                }
                if let Refuse::Unverified(_) | Refuse::BehindRefused = r {
                    s.machine.not_appended(h, now.mono_ms);
                }
                // Refuse a coordinator at once: its offsets are unstable until then, and no lost record could restore a
                // producer's epoch.
                if origin == Origin::Coordinator {
                    return Ok(Produced::Now(Ack::Refused(*r)));
                }
                (Ack::Refused(*r), s.machine.ends().log_end)
            }
            Ok(p @ Plan::Duplicate { base_offset, end_offset }) => {
                (Ack::Stored { base_offset: *base_offset }, s.machine.ack_target(p, *end_offset))
            }
            Ok(p @ Plan::Append) => {
                if wrong::is(Rule::ProducerBeforeAppend) {
                    let base_offset = s.log.end();
                    s.machine.producers.record(h, base_offset, now.mono_ms);
                }
                let done = match self.append(s, now, batch, h) {
                    Ok(done) => done,
                    Err(e) => {
                        s.machine.not_appended(h, now.mono_ms);
                        return Err(self.refused(state, e));
                    }
                };
                let producers = s.machine.producers.len();
                if s.machine.commit(h, done.base_offset, done.end_offset, now.mono_ms) {
                    readable.extend(s.machine.parked().cloned());
                }
                transactions::count_added(producers, s.machine.producers.len());
                self.publish(&s.machine.ends());
                (Ack::Stored { base_offset: done.base_offset }, s.machine.ack_target(p, done.end_offset))
            }
        };
        let appended = matches!(plan, Ok(Plan::Append));
        let until = wait_all.then_some(Until::Readable);
        Ok(self.conclude(state, (ack, target, appended), until, token, &mut readable))
    }

    /// A batch was refused before it came here. No later one may overtake it, or be blamed for the gap.
    pub fn note_refused(&self, now: Now, h: &BatchHeader) {
        self.state.lock().machine.not_appended(h, now.mono_ms);
    }

    pub(super) fn append(
        &self,
        s: &mut State<D, W>,
        now: Now,
        batch: &[u8],
        h: &BatchHeader,
    ) -> Result<Appended, LogError> {
        if s.log.end() < s.in_lake {
            self.skip_lost(s, now)?;
        }
        let done = s.log.append(batch, h, s.machine.leader_epoch(), now.wall_ms)?;
        if done.rolled {
            s.log.note_base_producers(s.machine.producers.encode(&Aborted::default()));
        }
        if s.machine.write_caching() {
            self.dir.note_cached(batch.len() as u64);
        }
        self.dir.note_appended(batch.len() as u64);
        s.unsynced_records += i64::from(h.records_count);
        s.unsynced_since_ms.get_or_insert(now.mono_ms);
        Ok(done)
    }

    /// Handles a failed append. Requests an upkeep if one can help, for example by creating the next segment's file, because no
    /// successful append may follow to request it.
    pub(super) fn refused(&self, state: MutexGuard<'_, State<D, W>>, why: LogError) -> LogError {
        let upkeep = state.log.wants_upkeep();
        drop(state);
        self.dir.health.note(&why);
        self.after_append(false, upkeep);
        why
    }

    /// Acks at once or registers the waiter, under the lock of the decision; then requests the sync and upkeep that are due.
    pub(super) fn conclude(
        &self,
        mut state: MutexGuard<'_, State<D, W>>,
        (ack, target, appended): (Ack, i64, bool),
        until: Option<Until>,
        token: impl FnOnce() -> W::Ack,
        readable: &mut Readable<W>,
    ) -> Produced {
        let waits = until.filter(|u| !state.machine.is_settled(target, *u));
        let produced = match waits {
            Some(until) => {
                if wrong::is(Rule::WaiterOutsideLock) {
                    MutexGuard::unlocked(&mut state, wrong::gap);
                }
                state.machine.wait_for_ack(target, until, ack, token());
                Produced::Waiting
            }
            None => Produced::Now(ack),
        };
        self.after_decision(state, appended, until == Some(Until::Durable), readable);
        produced
    }

    /// Releases the lock, and asks for what an append needs: followers, a sync and upkeep.
    #[inline]
    pub(super) fn after_decision(
        &self,
        mut state: MutexGuard<'_, State<D, W>>,
        appended: bool,
        must_sync: bool,
        readable: &mut Readable<W>,
    ) {
        let s = &mut *state;
        let sync = appended && (self.wants_sync(s) || must_sync);
        let upkeep = appended && s.log.wants_upkeep();
        if appended {
            self.call_followers(s, readable);
        }
        drop(state);
        self.after_append(sync, upkeep);
        readable.iter().for_each(W::readable);
    }

    fn wants_sync(&self, s: &State<D, W>) -> bool {
        !s.machine.write_caching() || s.unsynced_records >= self.config.load().flush_messages
    }

    pub(super) fn after_append(&self, sync: bool, upkeep: bool) {
        if !sync && !upkeep {
            return;
        }
        let Some(me) = self.me() else { return };
        if upkeep {
            self.dir.queue.upkeep(&me);
        }
        if sync {
            self.dir.queue.dirty(&me);
        }
    }
}
