//! Limits the idempotent producers of all partitions together, because clients choose their ids and each stays for a day.
//!
//! Invariants:
//! - While there are too many, producers whose batches no client can still be retrying are forgotten.
//! - Meanwhile only partitions below their share accept new producers, so the total stays below twice the limit.
//!
//! Called by `housekeeping`.

use crate::broker::Broker;
use crate::limits;
use replica::partition::producers_added;
use rules::limits::PRODUCER_IDLE_MS;
use rules::partition::producer::{PRODUCER_BYTES, crowded_max};

/// The interval between counts while there are too many producers.
const RECOUNT_MS: i64 = 10_000;
/// The interval otherwise. It is needed because followers learn of producers without raising `producers_added`.
const COUNT_MS: i64 = 60_000;

pub struct Watch {
    most: usize,
    /// The number of producers at the last count, and the value of `producers_added` then.
    counted: usize,
    added: usize,
    counted_ms: i64,
    /// The time of the next count; set only while there are too many producers.
    recount_ms: Option<i64>,
}

impl Watch {
    pub fn new(broker: &Broker) -> Watch {
        let most = crate::memory::memory_bytes() / limits::PRODUCER_MEMORY_SHARE / PRODUCER_BYTES;
        let mut watch = Watch { most, counted: 0, added: 0, counted_ms: 0, recount_ms: None };
        watch.count(broker);
        watch
    }

    /// Counts the producers if there may be too many. Counting locks every partition, so it is not done each time.
    pub fn look(&mut self, broker: &Broker) {
        let now_ms = broker.clock.mono_ms();
        let is_due = match self.recount_ms {
            Some(at_ms) => at_ms <= now_ms,
            None if self.counted_ms + COUNT_MS <= now_ms => true,
            None => self.counted + producers_added().wrapping_sub(self.added) > self.most,
        };
        if is_due {
            self.count(broker);
        }
    }

    fn count(&mut self, broker: &Broker) {
        let (topics, now_ms) = (broker.topics.all(), broker.clock.mono_ms());
        let all = || topics.iter().flat_map(|t| t.locals());
        let count = || all().map(|replica| replica.producer_count()).sum();
        (self.added, self.counted, self.counted_ms) = (producers_added(), count(), now_ms);
        if self.counted > self.most {
            all().for_each(|replica| replica.expire_producers(now_ms, PRODUCER_IDLE_MS));
            self.counted = count();
        }
        let each = crowded_max(self.counted, self.most, all().count());
        match (each, self.recount_ms) {
            (Some(each), None) => tracing::warn!(
                "{} idempotent producers wrote in the last minutes, and there is memory for {}: partitions with {each} take no new ones",
                self.counted,
                self.most
            ),
            (None, None) => return,
            _ => {}
        }
        all().for_each(|replica| replica.limit_producers(each));
        self.recount_ms = each.map(|_| now_ms + RECOUNT_MS);
    }
}
