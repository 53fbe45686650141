//! Batches that came on a connection before this broker knew their partition, or had room for their audit row.
//!
//! Another broker may name this one as the leader of a new partition a moment before the image arrives here. A producer's
//! first batch is then refused, and its second one, which is already on the way, would be stored ahead of it. So the
//! replica is told of the refusal before it gets the next batch. Called by Produce.

use crate::limits;
use crate::topics::TopicEntry;
use protocol::Uuid;
use protocol::message::k00_produce::request::{PartitionProduceData, TopicProduceData};
use protocol::records::BatchHeader;
use rules::clock::Now;
use std::collections::VecDeque;

/// Above this the oldest is forgotten.
const BATCHES_MAX: usize = 256;
/// By then a producer has heard of the refusal, and keeps the order by itself.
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
pub struct EarlyBatches(VecDeque<Early>);

impl EarlyBatches {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Remembers a refused batch if it is the first one of an idempotent producer.
    pub fn note(&mut self, now: Now, t: &TopicProduceData, p: &PartitionProduceData) {
        let Some(header) = p.records.as_ref().and_then(|r| BatchHeader::read(&r.bytes())) else { return };
        if !header.has_producer() || header.base_sequence != 0 || t.name.len() > limits::TOPIC_NAME_MAX {
            return;
        }
        if self.0.len() >= BATCHES_MAX {
            self.0.pop_front();
        }
        let name = t.name.to_string();
        self.0.push_back(Early { name, id: t.topic_id, partition: p.index, header, came_ms: now.mono_ms });
    }

    /// Tells the replicas of `topic` what was refused before they were there.
    pub fn tell(&mut self, now: Now, topic: &TopicEntry) {
        self.0.retain(|e| now.mono_ms - e.came_ms < KEPT_MS);
        self.0.retain(|e| {
            let replica = topic.local(e.partition).filter(|_| e.id == topic.id.0 || e.name == *topic.name);
            replica.inspect(|r| r.note_refused(now, &e.header)).is_none()
        });
    }
}
