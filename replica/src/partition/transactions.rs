//! Transactions in a partition: verification with the coordinator before the first batch, markers, and the producers' state.
//!
//! The invariants of the partition's appends hold here too.

use super::{Partition, Produced, Readable, Wake};
use protocol::ErrorCode;
use protocol::records::BatchHeader;
use rules::clock::Now;
use rules::partition::producer::{MarkerOf, Origin, ProducerView};
use rules::partition::verification::Verify;
use rules::partition::{Ack, Refuse, Until};
use smallvec::SmallVec;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use storage::disk::Disk;
use storage::error::LogError;
use wrong::Rule;

static PRODUCERS_ADDED: AtomicUsize = AtomicUsize::new(0);

/// How many producers the partitions that this process leads have come to know since its start. It wraps around.
pub fn producers_added() -> usize {
    PRODUCERS_ADDED.load(Relaxed)
}

#[inline]
pub(super) fn count_added(before: usize, after: usize) {
    if after > before {
        PRODUCERS_ADDED.fetch_add(after - before, Relaxed);
    }
}

impl<D: Disk, W: Wake> Partition<D, W> {
    /// Whether the transaction coordinator must verify a batch before it is produced (KIP-890). If so, `token` is woken when the
    /// result arrives.
    pub fn verify(&self, now: Now, h: &BatchHeader, origin: Origin, token: &W::Fetch) -> Verify {
        let mut s = self.state.lock();
        let before = s.machine.verifications.count();
        let verify = s.machine.verify(h, origin, now.mono_ms);
        count_added(before, s.machine.verifications.count());
        if verify != Verify::Go {
            s.unverified.push(token.clone());
        }
        verify
    }

    /// The coordinator's answer to `Verify::Ask`.
    pub fn verified(&self, now: Now, producer_id: i64, number: u64, result: Result<(), ErrorCode>) {
        let waiting = {
            let mut s = self.state.lock();
            s.machine.verified(producer_id, number, result, now.mono_ms);
            std::mem::take(&mut s.unverified)
        };
        waiting.iter().for_each(W::readable);
    }

    /// Appends the marker that ends a producer's transaction. The ack waits until the marker is below the high watermark and on
    /// disk, even with `write.caching`, because the coordinator never writes it again afterwards.
    pub fn end_transaction(
        &self,
        now: Now,
        m: &MarkerOf,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        self.end_if_unchanged(now, m, None, token)
    }

    /// Like `end_transaction`, but refused with `NotLeader` if the producer differs from `seen`, because it may have begun a new
    /// transaction.
    pub fn end_if_unchanged(
        &self,
        now: Now,
        m: &MarkerOf,
        seen: Option<ProducerView>,
        token: impl FnOnce() -> W::Ack,
    ) -> Result<Produced, LogError> {
        let batch = m.marker.batch(m.producer_id, m.producer_epoch, now.wall_ms);
        let batch = batch.map_err(|e| LogError::Corrupt(format!("a marker cannot be built: {e}")))?;
        let h =
            BatchHeader::read(&batch).ok_or_else(|| LogError::Corrupt("a marker without header".into()))?;
        let mut readable: Readable<W> = SmallVec::new();
        let mut state = self.state.lock();
        let s = &mut *state;
        if let Err(refuse) = s.machine.admit_marker(-1, true) {
            return Ok(Produced::Now(Ack::Refused(refuse)));
        }
        // The producer's batches were refused, and a marker would take an offset of the source.
        if s.machine.is_mirrored() && s.machine.producers.first_open().is_none() {
            return Ok(Produced::Now(Ack::Stored { base_offset: s.log.end() }));
        }
        if seen.is_some()
            && seen != s.machine.producers.view(m.producer_id)
            && !wrong::is(Rule::HangingFirstOffsetIgnored)
        {
            return Ok(Produced::Now(Ack::Refused(Refuse::NotLeader)));
        }
        let plan = s.machine.plan_marker(m);
        let (ack, target) = match &plan {
            Err(r) => (Ack::Refused(*r), s.machine.ends().log_end),
            Ok(()) => {
                let done = match self.append(s, now, &batch, &h) {
                    Ok(done) => done,
                    Err(e) => return Err(self.refused(state, e)),
                };
                let (ended, is_more) = s.machine.commit_marker(&h, m, done.base_offset, now.mono_ms);
                if let Some(a) = ended.and_then(|e| e.aborted) {
                    // Record it before readers can see the new last stable offset.
                    s.log.note_aborted(a);
                }
                if is_more {
                    readable.extend(s.machine.parked().cloned());
                }
                self.publish(&s.machine.ends());
                (Ack::Stored { base_offset: done.base_offset }, done.end_offset)
            }
        };
        let appended = plan.is_ok();
        let until = if appended { Until::Durable } else { Until::Readable };
        Ok(self.conclude(state, (ack, target, appended), Some(until), token, &mut readable))
    }

    /// Producers of the partition, for DescribeProducers.
    pub fn producers(&self) -> Vec<ProducerView> {
        self.state.lock().machine.producers.views().collect()
    }

    /// The leader epoch and the producers with an open transaction; `None` if this replica does not lead.
    pub fn open_transactions(&self) -> Option<(i32, Vec<ProducerView>)> {
        let s = self.state.lock();
        s.machine.check_epoch(-1).ok()?;
        Some((s.machine.leader_epoch(), s.machine.producers.open_views().collect()))
    }

    /// The number of producers, including those that have only asked to begin a transaction.
    pub fn producer_count(&self) -> usize {
        let s = self.state.lock();
        s.machine.producers.len() + s.machine.verifications.count()
    }

    /// Forgets producers that were silent for so long.
    pub fn expire_producers(&self, now_mono_ms: i64, expiration_ms: i64) {
        self.state.lock().machine.expire(now_mono_ms, expiration_ms);
    }

    /// Takes no new producer while it has `most`; `None` is the usual bound.
    pub fn limit_producers(&self, most: Option<usize>) {
        let mut s = self.state.lock();
        s.machine.producers.crowded_max = most;
        s.machine.verifications.crowded_max = most;
    }
}
