//! A partition's part in finding and repairing damage: gives `storage::damage` the log's epochs and the log dir's thread.
//!
//! Invariant: the lock is never held during a read or write.
//!
//! All calls but `mend` block on the disk. Called by the server's `heal`, and by the lake.

use super::{Partition, Wake};
use bytes::Bytes;
use storage::damage::{Damage, Epochs, MENDED_MAX, Scanned, Via};
use storage::read::Chunk;
use storage::{Disk, LogError};
use wrong::Rule;

impl<D: Disk, W: Wake> Partition<D, W> {
    fn has_others(&self) -> bool {
        !self.state.lock().machine.view().others.is_empty()
    }

    /// The epochs to check batches against. Empty without other replicas, because nobody could repair a wrong epoch.
    fn epochs(&self) -> Epochs {
        let s = self.state.lock();
        if s.machine.view().others.is_empty() { Epochs::default() } else { s.log.epochs() }
    }

    /// The next whole batches of the offsets [from, to), up to one that is damaged. `Corrupt` if that is the first.
    pub fn sound_chunk_at(&self, from: i64, to: i64, max: u32) -> Result<Option<Chunk>, LogError> {
        self.reader.sound_chunk_at(from, to, max, &self.epochs())
    }

    /// What is known to be damaged behind the log start.
    pub fn damage(&self) -> Vec<Damage> {
        let mut all = self.reader.damage();
        all.retain(|d| d.to > self.ends().log_start);
        all
    }

    /// One step of a scan; `None` behind the log's end. `Offline` if the replica is.
    pub fn scan(&self, from: i64, via: Via) -> Result<Option<Scanned>, LogError> {
        if let Some(why) = self.why_offline() {
            return Err(LogError::Offline(why));
        }
        let step = self.reader.scan(from.max(self.ends().log_start), via, &self.epochs())?;
        // It may have begun below the log start.
        Ok(step.map(|step| Scanned { is_sound: step.is_sound || self.damage().is_empty(), ..step }))
    }

    /// Whether the batches from `offset` on are as they were appended, so that those of other replicas are the same.
    pub fn is_uncompacted(&self, offset: i64) -> bool {
        self.state.lock().log.compacted_to().is_some_and(|to| to <= offset)
    }

    /// The batches of the offsets [from, to) for another replica, where they take `len` bytes. `Some(None)` if this log has those
    /// offsets in different batches; `None` if it lacks them or is damaged there. An error may be temporary.
    pub fn sound_bytes(&self, from: i64, to: i64, len: u32) -> Result<Option<Option<Bytes>>, LogError> {
        if self.ends().log_end < to {
            return Ok(None);
        }
        let (mut all, mut at) = (Vec::new(), from);
        while at < to && all.len() < len.min(MENDED_MAX) as usize {
            let chunk = match self.sound_chunk_at(at, to, len.min(MENDED_MAX)) {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                Err(LogError::Corrupt(_)) => return Ok(None),
                Err(e) => return Err(e),
            };
            at = storage::read::whole_batches(&chunk.bytes).map_or(to, |(_, next)| next);
            all.extend_from_slice(&chunk.bytes);
        }
        Ok(Some((at == to && all.len() == len as usize && self.is_uncompacted(from)).then(|| all.into())))
    }

    /// Whether another replica may discard its log because this one is sound. This one must be in the ISR and have no truncation
    /// ahead, because a truncation reads batches below the log start, which no scan covers.
    pub fn may_vouch(&self) -> bool {
        let s = self.state.lock();
        s.machine.view().is_in_isr && (s.machine.isr().is_some() || s.copy.is_confirmed())
    }

    /// Has the log dir's thread write `bytes` over a damaged range; `done` is told whether they fitted.
    pub fn mend(&self, d: Damage, bytes: Bytes, done: impl FnOnce(bool) + Send + 'static) {
        let Some(me) = self.me.upgrade() else { return };
        let work = move |_: &_| {
            let _alone = me.marks.serve_alone();
            let epochs = me.state.lock().log.epochs();
            // A file that cannot be opened, such as a deleted topic's, must not fail the log dir.
            match me.reader.mend(&d, &bytes, &epochs) {
                Err(e @ LogError::Sync(_)) => Err(e),
                mended => mended.map(done).or(Ok(())),
            }
        };
        self.dir.submit(work, |_| {});
    }

    /// The next whole batches for a conversion. A damaged one is an error for as long as it may be healed.
    pub fn chunk_to_convert(&self, from: i64, to: i64, max: u32) -> Result<Option<Chunk>, LogError> {
        match self.sound_chunk_at(from, to, max) {
            Err(LogError::Corrupt(_))
                if !self.has_others()
                    || wrong::is(Rule::DamagedBatchConverted)
                    || self.reader.damage_at(from).is_some_and(|d| d.is_lost) =>
            {
                // Only this batch, because later damage may still be healed.
                self.reader.chunk_at(from, to, 0)
            }
            sound => sound,
        }
    }
}
