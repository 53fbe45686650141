//! Recognises a producer's batch that was already in flight when the batch before it got a retriable refusal.
//!
//! Such a batch cannot be stored, and its sequence looks wrong. It must not get a sequence error, because librdkafka then raises
//! its epoch and resends all unacknowledged batches of *every* partition, so records that were stored are stored again.
//!
//! Invariant: a refusal excuses only the batch right after it, once. A producer that gave up on the refused batch learns of the
//! gap with its next try, as in Kafka, because Java's producer waits for that error to begin a new epoch.

use protocol::records::BatchHeader;
use protocol::records::batch::wrap_sequence;
use std::collections::BTreeMap;

/// No batch is on its way for longer.
const FORGOTTEN_MS: i64 = 60_000;

#[derive(Clone, Copy, Debug)]
struct Refusal {
    epoch: i16,
    /// The first sequence of the batch after the refused one.
    next_sequence: i32,
    since_ms: i64,
}

/// The last refusal of each producer, by its id.
#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<i64, Refusal>);

impl Refusals {
    pub(super) fn note(&mut self, h: &BatchHeader, now_ms: i64) {
        let next_sequence = wrap_sequence(h.last_sequence(), 1);
        self.0.insert(h.producer_id, Refusal { epoch: h.producer_epoch, next_sequence, since_ms: now_ms });
    }

    /// True if the producer's last refused batch is the one before this.
    pub(super) fn excuses(&self, h: &BatchHeader) -> bool {
        let last = self.0.get(&h.producer_id);
        last.is_some_and(|r| (r.epoch, r.next_sequence) == (h.producer_epoch, h.base_sequence))
    }

    pub(super) fn expire(&mut self, now_ms: i64) {
        self.0.retain(|_, r| now_ms.saturating_sub(r.since_ms) < FORGOTTEN_MS);
    }
}
