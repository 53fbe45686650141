//! The producers of one partition: which batch is next, which is a duplicate, whose transaction is open.
//!
//! Kafka's rules:
//! - The last five batches of a producer are remembered, and a duplicate of one is answered with its first offset.
//! - Any other sequence than the next is refused.
//! - An unknown producer may start anywhere, because its state may have expired, unless its epoch moves with every transaction
//!   (KIP-890).
//! - A transaction is open from its first batch to its marker.
//! - Where epochs move with each transaction, a marker ends only a transaction of an older epoch (KIP-1228).
//!
//! Unlike in Kafka, a batch before an abort marker has no duplicates, because librdkafka reuses its sequence for the next
//! transaction's first batch, which would be acknowledged and committed without being stored.
//!
//! Invariants:
//! - `check` and `check_marker` change nothing.
//! - `record` and `end` are called only after the append succeeded.
//! - A producer with an open transaction is never forgotten.

use crate::limits::{PRODUCER_IDLE_MS, PRODUCERS_MAX};
use bytes::{Buf, BufMut, Bytes};
use protocol::records::batch::wrap_sequence;
use protocol::records::{BatchHeader, Marker};
use std::collections::BTreeMap;
use storage::AbortedTxn;
use wrong::Rule;

/// Batches remembered for each producer, as Kafka does.
const REMEMBERED: usize = 5;
/// About what a partition holds of one producer in memory.
pub const PRODUCER_BYTES: usize = 320;
/// So many producers can always write to a partition.
const CROWDED_MIN: usize = 4;

/// How many producers each of a broker's partitions may have, if all together have `count` and there is memory for `most`.
pub fn crowded_max(count: usize, most: usize, partitions: usize) -> Option<usize> {
    (count > most).then(|| (most / partitions.max(1)).clamp(CROWDED_MIN, PRODUCERS_MAX))
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remembered {
    /// Stored inverted (so negative) if the batch cannot be repeated.
    pub first_sequence: i32,
    pub last_sequence: i32,
    pub base_offset: i64,
    pub end_offset: i64,
}

impl Remembered {
    fn first(&self) -> i32 {
        self.first_sequence.max(!self.first_sequence)
    }

    /// True if it cannot be repeated, and has a record with this sequence.
    fn has_used_up(&self, sequence: i32) -> bool {
        let distance = |to: i32| to.wrapping_sub(self.first()) & i32::MAX;
        self.first_sequence < 0 && distance(sequence) <= distance(self.last_sequence)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Producer {
    epoch: i16,
    /// The coordinator epoch of the last marker; -1 before the first.
    coordinator_epoch: i32,
    /// Offset of the open transaction's first batch.
    open_at: Option<i64>,
    /// Newest timestamp of its last batch or marker, for DescribeProducers.
    last_timestamp: i64,
    last_append_ms: i64,
    /// Oldest first; `len` of them are set.
    batches: [Remembered; REMEMBERED],
    len: u8,
}

impl Producer {
    fn new(epoch: i16) -> Producer {
        Producer {
            epoch,
            coordinator_epoch: -1,
            open_at: None,
            last_timestamp: -1,
            last_append_ms: 0,
            batches: Default::default(),
            len: 0,
        }
    }

    fn batches(&self) -> &[Remembered] {
        self.batches.get(..usize::from(self.len)).unwrap_or_default()
    }

    fn push(&mut self, b: Remembered) {
        if usize::from(self.len) == REMEMBERED {
            self.batches.rotate_left(1);
            self.len -= 1;
        }
        if let Some(slot) = self.batches.get_mut(usize::from(self.len)) {
            *slot = b;
            self.len += 1;
        }
    }

    /// A new epoch begins with sequence 0, so the batches of the old epoch are forgotten.
    fn move_to(&mut self, epoch: i16) {
        if epoch != self.epoch {
            self.epoch = epoch;
            self.batches = Default::default();
            self.len = 0;
        }
    }

    fn before(&self, start: i64) -> Producer {
        let mut then = Producer { open_at: None, batches: Default::default(), len: 0, ..*self };
        self.batches().iter().filter(|b| b.end_offset <= start).for_each(|b| then.push(*b));
        // All remembered batches may yet be truncated. Then the first of them is due again, and nothing can be repeated.
        if let Some(next) = self.batches().first().filter(|b| then.len == 0 && b.first() > 0) {
            let (base_offset, last_sequence) = (start - 1, next.first() - 1);
            then.push(Remembered { first_sequence: -1, last_sequence, base_offset, end_offset: start });
        }
        then
    }

    fn last_sequence(&self) -> i32 {
        self.batches().last().map_or(-1, |b| b.last_sequence)
    }
}

/// Who sends a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// With `moves_epoch` its transactions follow KIP-890: one that is unknown here begins with sequence 0.
    Client { moves_epoch: bool },
    /// A coordinator's records in a producer's transaction have no sequence.
    Coordinator,
}

impl Origin {
    pub const CLIENT: Origin = Origin::Client { moves_epoch: false };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    New,
    /// The batch is in the log already.
    Duplicate(Remembered),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SequenceError {
    #[error("sequence {found} where {expected} was expected")]
    OutOfOrder { found: i32, expected: i32 },
    #[error("sequence {0} was used before the producer's last abort, so the batch is not stored")]
    BeforeAbort(i32),
    #[error("producer epoch {found} is older than {current}")]
    OldEpoch { found: i16, current: i16 },
    #[error("a marker with epoch {found} does not end a transaction of epoch {current}")]
    MarkerEpoch { found: i16, current: i16 },
    #[error("a marker of coordinator epoch {found}, older than {current}")]
    OldCoordinator { found: i32, current: i32 },
    #[error("producer {0} has a transaction open and sent a batch outside of it")]
    OutsideTransaction(i64),
    #[error(
        "{0} idempotent producers wrote to this partition in the last minutes, one more cannot be remembered"
    )]
    TooMany(usize),
}

/// A marker that is to be appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerOf {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub marker: Marker,
    /// The transaction's epoch moved when it ended (transaction.version 2).
    pub moves_epoch: bool,
    /// `None` if it does not come from a coordinator, or from one of an older release.
    pub sent: Option<Sent>,
}

/// When a coordinator sent a marker: see `partition::late_markers`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    /// Counts from 1. Within a coordinator epoch, a later marker has a higher number.
    pub number: u64,
    /// The partition's leader epoch, as the coordinator knew it.
    pub leader_epoch: i32,
}

/// A transaction that a marker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    pub first_offset: i64,
    /// The marker's offset.
    pub last_offset: i64,
    /// What readers of committed records must skip.
    pub aborted: Option<AbortedTxn>,
}

/// A producer as DescribeProducers shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerView {
    pub producer_id: i64,
    pub epoch: i16,
    pub last_sequence: i32,
    pub last_timestamp: i64,
    pub coordinator_epoch: i32,
    pub txn_start: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Producers {
    by_id: BTreeMap<i64, Producer>,
    /// Open transactions: first offset -> producer.
    open: BTreeMap<i64, i64>,
    /// A lower bound than `PRODUCERS_MAX`: see `crowded_max`.
    pub crowded_max: Option<usize>,
}

impl Producers {
    /// Whether the batch is new, a duplicate, or refused. A batch without a producer id is always new.
    pub fn check(&self, h: &BatchHeader, origin: Origin) -> Result<Verdict, SequenceError> {
        if !h.has_producer() {
            return Ok(Verdict::New);
        }
        let Some(p) = self.by_id.get(&h.producer_id) else {
            // No producer is evicted to make room, because its retried batch would be stored twice.
            if self.by_id.len() >= self.crowded_max.unwrap_or(PRODUCERS_MAX) {
                return Err(SequenceError::TooMany(self.by_id.len()));
            }
            let starts_anywhere = !h.is_transactional() || origin != Origin::Client { moves_epoch: true };
            return match h.base_sequence {
                found if found > 0 && !starts_anywhere => {
                    Err(SequenceError::OutOfOrder { found, expected: 0 })
                }
                _ => Ok(Verdict::New),
            };
        };
        if h.producer_epoch < p.epoch {
            return Err(SequenceError::OldEpoch { found: h.producer_epoch, current: p.epoch });
        }
        if origin == Origin::Coordinator {
            return Ok(Verdict::New);
        }
        let verdict = Self::check_sequence(p, h)?;
        if verdict == Verdict::New && p.open_at.is_some() && !h.is_transactional() {
            return Err(SequenceError::OutsideTransaction(h.producer_id));
        }
        Ok(verdict)
    }

    fn check_sequence(p: &Producer, h: &BatchHeader) -> Result<Verdict, SequenceError> {
        if h.producer_epoch > p.epoch {
            return match h.base_sequence {
                0 => Ok(Verdict::New),
                found => Err(SequenceError::OutOfOrder { found, expected: 0 }),
            };
        }
        let repeat = p
            .batches()
            .iter()
            .find(|b| b.first_sequence == h.base_sequence && b.last_sequence == h.last_sequence());
        if let Some(b) = repeat {
            return Ok(Verdict::Duplicate(*b));
        }
        // Without a remembered batch, the producer's epoch began with a marker.
        let expected = p.batches().last().map_or(0, |last| wrap_sequence(last.last_sequence, 1));
        if h.base_sequence == expected {
            Ok(Verdict::New)
        } else if h.is_transactional() && p.batches().iter().any(|b| b.has_used_up(h.base_sequence)) {
            Err(SequenceError::BeforeAbort(h.base_sequence))
        } else {
            Err(SequenceError::OutOfOrder { found: h.base_sequence, expected })
        }
    }

    pub fn is_known(&self, producer_id: i64) -> bool {
        self.by_id.contains_key(&producer_id)
    }

    /// True if the producer has a transaction open here in this epoch.
    pub fn is_open(&self, producer_id: i64, epoch: i16) -> bool {
        self.by_id.get(&producer_id).is_some_and(|p| p.open_at.is_some() && p.epoch == epoch)
    }

    /// Offset of the last record of each producer whose next batch is checked against it.
    pub fn last_offsets(&self) -> BTreeMap<i64, i64> {
        let last = |(id, p): (&i64, &Producer)| Some((*id, p.batches().last()?.end_offset - 1));
        self.by_id.iter().filter_map(last).collect()
    }

    /// The state for a replica whose log begins at `start`; it learns of later batches as it copies them. No transaction is
    /// open in it, because this log's marker for one may never be committed.
    pub fn before(&self, start: i64) -> Producers {
        let by_id = self.by_id.iter().map(|(id, p)| (*id, p.before(start))).collect();
        Producers { by_id, ..Producers::default() }
    }

    /// Offset of the oldest open transaction.
    pub fn first_open(&self) -> Option<i64> {
        self.open.keys().next().copied()
    }

    /// Records a batch that is now in the log at `base_offset`. For a marker, see `end`.
    pub fn record(&mut self, h: &BatchHeader, base_offset: i64, now_ms: i64) {
        if !h.has_producer() || h.is_control() {
            return;
        }
        let p = self.by_id.entry(h.producer_id).or_insert_with(|| Producer::new(h.producer_epoch));
        p.move_to(h.producer_epoch);
        p.last_append_ms = now_ms;
        p.last_timestamp = h.max_timestamp;
        if h.is_transactional() && p.open_at.is_none() {
            p.open_at = Some(base_offset);
            self.open.insert(base_offset, h.producer_id);
        }
        // What a coordinator wrote cannot be repeated.
        if h.base_sequence >= 0 {
            p.push(Remembered {
                first_sequence: h.base_sequence,
                last_sequence: h.last_sequence(),
                base_offset,
                end_offset: base_offset + i64::from(h.last_offset_delta) + 1,
            });
        }
    }

    /// Whether a marker may be appended.
    pub fn check_marker(&self, m: &MarkerOf) -> Result<(), SequenceError> {
        let Some(p) = self.by_id.get(&m.producer_id) else { return Ok(()) };
        let (found, current) = (m.producer_epoch, p.epoch);
        if found < current {
            return Err(SequenceError::OldEpoch { found, current });
        }
        let is_strict = m.moves_epoch && !wrong::is(Rule::MarkerEpochEqual);
        // A marker that is repeated after it took effect passes, because it has nothing left to end.
        if is_strict && found == current && p.open_at.is_some() {
            return Err(SequenceError::MarkerEpoch { found, current });
        }
        let (found, current) = (m.marker.coordinator_epoch, p.coordinator_epoch);
        if found < current {
            return Err(SequenceError::OldCoordinator { found, current });
        }
        Ok(())
    }

    /// Takes note of a marker that now lies in the log at `offset`. Returns the transaction that it ended.
    pub fn end(&mut self, h: &BatchHeader, marker: Marker, offset: i64, now_ms: i64) -> Option<Ended> {
        let p = self.by_id.entry(h.producer_id).or_insert_with(|| Producer::new(h.producer_epoch));
        p.move_to(h.producer_epoch);
        p.coordinator_epoch = marker.coordinator_epoch;
        p.last_append_ms = now_ms;
        p.last_timestamp = h.max_timestamp;
        if !marker.is_commit && !wrong::is(Rule::RepeatAcrossAbort) {
            p.batches.iter_mut().take(p.len.into()).for_each(|b| b.first_sequence = !b.first());
        }
        let first_offset = p.open_at.take()?;
        self.open.remove(&first_offset);
        let aborted = (!marker.is_commit).then(|| AbortedTxn {
            producer_id: h.producer_id,
            first_offset,
            last_offset: offset,
            last_stable: self.first_open().unwrap_or(offset + 1),
        });
        Some(Ended { first_offset, last_offset: offset, aborted })
    }

    /// Forgets producers that were idle for `expiration_ms` (`producer.id.expiration.ms`); when there are too many, also those
    /// idle for longer than any client retries. Times are monotonic, because a jump of the wall clock must not make a duplicate
    /// look new.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        let full = self.by_id.len() >= PRODUCERS_MAX;
        let expiration_ms = if full { expiration_ms.min(PRODUCER_IDLE_MS) } else { expiration_ms };
        self.by_id
            .retain(|_, p| p.open_at.is_some() || now_ms.saturating_sub(p.last_append_ms) < expiration_ms);
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub fn views(&self) -> impl Iterator<Item = ProducerView> {
        self.by_id.iter().map(Producers::view_of)
    }

    pub fn view(&self, producer_id: i64) -> Option<ProducerView> {
        self.by_id.get_key_value(&producer_id).map(Producers::view_of)
    }

    /// The producers with an open transaction.
    pub fn open_views(&self) -> impl Iterator<Item = ProducerView> {
        self.open.values().filter_map(|id| self.view(*id))
    }

    fn view_of((id, p): (&i64, &Producer)) -> ProducerView {
        ProducerView {
            producer_id: *id,
            epoch: p.epoch,
            last_sequence: p.last_sequence(),
            last_timestamp: p.last_timestamp,
            coordinator_epoch: p.coordinator_epoch,
            txn_start: p.open_at.unwrap_or(-1),
        }
    }

    /// The form kept in checkpoints, with what is known of aborted transactions. Without times of the monotonic clock,
    /// which starts anew with the process.
    pub fn encode(&self, aborted: &Aborted) -> Bytes {
        if self.by_id.is_empty() && *aborted == Aborted::default() {
            return Bytes::new();
        }
        let mut b = vec![STATE_VERSION];
        b.put_u32(aborted.saved);
        b.put_u32(aborted.unsaved.len() as u32);
        aborted.unsaved.iter().for_each(|a| a.put(&mut b));
        for (id, p) in &self.by_id {
            b.put_i64(*id);
            b.put_i16(p.epoch);
            b.put_i32(p.coordinator_epoch);
            b.put_i64(p.open_at.unwrap_or(-1));
            b.put_i64(p.last_timestamp);
            b.put_u8(p.len);
            for r in p.batches() {
                b.put_i32(r.first_sequence);
                b.put_i32(r.last_sequence);
                b.put_i64(r.base_offset);
                b.put_i64(r.end_offset);
            }
        }
        Bytes::from(b)
    }

    /// Every producer counts as heard from at `now_ms`. `None` when the bytes are not what `encode` wrote.
    pub fn decode(mut b: &[u8], now_ms: i64) -> Option<(Producers, Aborted)> {
        let mut out = Producers::default();
        let mut aborted = Aborted::default();
        // Data dirs from before transactions have no version: they begin with a producer id, whose first byte is 0.
        let has_txns = match b.first() {
            None => return Some((out, aborted)),
            Some(0) => false,
            Some(&STATE_VERSION) => true,
            Some(_) => return None,
        };
        if has_txns {
            b.advance(1);
            aborted.saved = b.try_get_u32().ok()?;
            for _ in 0..b.try_get_u32().ok()? {
                aborted.unsaved.push(AbortedTxn::take(&mut b)?);
            }
        }
        while !b.is_empty() {
            let id = b.try_get_i64().ok()?;
            let mut p = Producer::new(b.try_get_i16().ok()?);
            if has_txns {
                p.coordinator_epoch = b.try_get_i32().ok()?;
                p.open_at = Some(b.try_get_i64().ok()?).filter(|o| *o >= 0);
                p.last_timestamp = b.try_get_i64().ok()?;
            }
            p.last_append_ms = now_ms;
            let len = b.try_get_u8().ok().filter(|n| usize::from(*n) <= REMEMBERED)?;
            for _ in 0..len {
                p.push(Remembered {
                    first_sequence: b.try_get_i32().ok()?,
                    last_sequence: b.try_get_i32().ok()?,
                    base_offset: b.try_get_i64().ok()?,
                    end_offset: b.try_get_i64().ok()?,
                });
            }
            out.open.extend(p.open_at.map(|at| (at, id)));
            out.by_id.insert(id, p);
        }
        Some((out, aborted))
    }
}

/// What a checkpoint record says of aborted transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aborted {
    /// Entries in the file of the active segment.
    pub saved: u32,
    /// Entries that are in no file yet.
    pub unsaved: Vec<AbortedTxn>,
}

/// First byte of an encoded state.
const STATE_VERSION: u8 = 2;

#[cfg(test)]
#[path = "producer_test.rs"]
mod tests;
