//! Remembers batches that were refused because this broker did not know their partition yet, or had no room for their audit row.
//!
//! Another broker may name this one as the leader of a new partition a moment before the image arrives here. A producer's first
//! batch is then refused, and its second, already in flight, would be stored ahead of it. To prevent that, the replica is told of
//! the refusal before it gets the next batch. Called by Produce.

use crate::limits;
use crate::topics::TopicEntry;
use protocol::Uuid;
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::records::BatchHeader;
use rules::clock::Now;

/// The most batches that are remembered. Beyond it, any batch of the connection is assumed to follow a refused one.
const BATCHES_MAX: usize = 256;
/// How long a batch is remembered. By then its producer has seen the refusal, and keeps the order by itself.
const KEPT_MS: i64 = 10_000;

struct Early {
    /// The topic as the request named it: one of the two is empty.
    name: String,
    id: Uuid,
    partition: i32,
    header: BatchHeader,
    came_ms: i64,
}

#[derive(Default)]
pub struct EarlyBatches {
    known: Vec<Early>,
    /// When the last batch arrived that did not fit into `known`.
    unknown_ms: Option<i64>,
}

fn header_of(p: &PartitionProduceData) -> Option<BatchHeader> {
    p.records.as_ref().and_then(|r| BatchHeader::read(&r.bytes())).filter(BatchHeader::has_producer)
}

impl EarlyBatches {
    pub fn is_empty(&self) -> bool {
        self.known.is_empty() && self.unknown_ms.is_none()
    }

    /// Remembers a refused batch that its idempotent producer will retry.
    pub fn note(&mut self, now: Now, t: &TopicProduceData, p: &PartitionProduceData) {
        let Some(header) = header_of(p).filter(|_| t.name.len() <= limits::TOPIC_NAME_MAX) else { return };
        if self.known.first().is_some_and(|e| now.mono_ms - e.came_ms >= KEPT_MS) {
            self.expire(now);
        }
        if self.known.len() >= BATCHES_MAX {
            self.unknown_ms = Some(now.mono_ms);
            return;
        }
        let name = t.name.to_string();
        self.known.push(Early { name, id: t.topic_id, partition: p.index, header, came_ms: now.mono_ms });
    }

    fn expire(&mut self, now: Now) {
        self.known.retain(|e| now.mono_ms - e.came_ms < KEPT_MS);
        self.unknown_ms.take_if(|ms| now.mono_ms - *ms >= KEPT_MS);
    }

    /// Tells the replicas of `topic` about the batches that were refused earlier. `next` is about to be appended.
    pub fn tell(&mut self, now: Now, topic: &TopicEntry, next: &[PartitionProduceData]) {
        self.expire(now);
        self.known.retain(|e| {
            let replica = topic.local(e.partition).filter(|_| e.id == topic.id.0 || e.name == *topic.name);
            replica.inspect(|r| r.note_refused(now, &e.header)).is_none()
        });
        for p in next.iter().filter(|_| self.unknown_ms.is_some()) {
            if let Some((replica, h)) = topic.local(p.index).zip(header_of(p).filter(|h| h.base_sequence > 0))
            {
                let before = BatchHeader { base_sequence: h.base_sequence - 1, last_offset_delta: 0, ..h };
                replica.note_refused(now, &before);
            }
        }
    }
}
