//! A produce request that is not answered at once: it waits for acks, or its batches are still being appended.
//!
//! Invariant: each part (one partition of the request) keeps its first outcome. Created by `k00_produce`, held by the connection.

use super::k00_produce::{Done, name_leaders};
use crate::broker::Broker;
use crate::handler::Step;
use crate::limits;
use crate::net::out::{Out, Slices};
use crate::request::early_batches::EarlyBatches;
use crate::request::{CloseConnection, Head, Peer};
use futures::future::BoxFuture;
use protocol::message::k00_produce::ProduceResponse;
use protocol::message::k00_produce::response::PartitionProduceResponse;
use protocol::{ErrorCode, Str};
use rules::error_of::of_refuse;
use rules::partition::Ack;
use std::task::{Context, Poll, ready};

/// A produce request that waits for acks.
pub struct PendingProduce {
    head: Head,
    response: ProduceResponse,
    waiting: u32,
    /// Some part was refused.
    failed: bool,
    deadline_ms: i64,
    bytes: usize,
}

/// The memory of a waiting part (its response and its waiter), and of a refused record.
const PART_BYTES: usize = 256;
const FAULT_BYTES: usize = 64;

/// Identifies a part in acks: the index of its topic in the request, and its index within that topic.
pub(super) fn part_number(topic: usize, partition: usize) -> u32 {
    const _: () = assert!(limits::PRODUCE_PARTITIONS_MAX <= 1 << 16);
    (topic << 16 | partition) as u32
}

impl PendingProduce {
    pub(super) fn new(head: &Head, done: Done, deadline_ms: i64) -> PendingProduce {
        let Done { mut response, waiting, failed, faults, .. } = done;
        let mut bytes = faults * FAULT_BYTES + head.long_names.as_ref().map_or(0, |names| names.bytes());
        for t in &mut response.responses {
            // Copy the name, because a waiting request that holds the frame would prevent reuse of the read buffer.
            t.name = t.name.to_owned_str();
            bytes += (1 + t.partition_responses.len()) * PART_BYTES;
        }
        PendingProduce { head: head.kept(), response, waiting, failed, deadline_ms, bytes }
    }

    /// Its approximate memory use. This does not change.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn is_done(&self) -> bool {
        self.waiting == 0
    }

    pub fn deadline_ms(&self) -> i64 {
        self.deadline_ms
    }

    fn part(&mut self, part: u32) -> Option<&mut PartitionProduceResponse> {
        self.response
            .responses
            .get_mut(part as usize >> 16)?
            .partition_responses
            .get_mut(part as usize & 0xffff)
    }

    /// Records the outcome of part `part`.
    pub fn ack(&mut self, part: u32, ack: Ack) {
        if let Some(p) = self.part(part)
            && p.error_code == WAITING
        {
            fill(p, ack);
            self.failed |= !matches!(ack, Ack::Stored { .. });
            self.waiting = self.waiting.saturating_sub(1);
        }
    }

    /// After the request's timeout, waiting parts get REQUEST_TIMED_OUT (7). Their batches are in the log, and may still commit.
    pub fn expire(&mut self, now_ms: i64) {
        if now_ms < self.deadline_ms || self.waiting == 0 {
            return;
        }
        for p in self.response.responses.iter_mut().flat_map(|t| t.partition_responses.iter_mut()) {
            if p.error_code == WAITING {
                p.error_code = ErrorCode::REQUEST_TIMED_OUT.0;
                p.base_offset = -1;
            }
        }
        self.waiting = 0;
    }

    pub fn write(mut self: Box<Self>, broker: &Broker, out: &mut Out) {
        if self.failed {
            name_leaders(broker, &self.head, &mut self.response);
        }
        self.head.started.done(broker);
        self.head.write(out, &self.response, &mut Slices::new());
    }
}

/// Not a code of Kafka's: marks a part of the response that still waits.
pub(super) const WAITING: i16 = i16::MIN;

pub(super) fn fill(p: &mut PartitionProduceResponse, ack: Ack) {
    match ack {
        Ack::Stored { base_offset } => {
            p.error_code = 0;
            p.base_offset = base_offset;
        }
        Ack::Refused(r) => {
            let log_start = p.log_start_offset;
            refuse(p, of_refuse(&r), &r.to_string());
            p.log_start_offset = log_start;
        }
        Ack::Moved => refuse(
            p,
            ErrorCode::NOT_LEADER_OR_FOLLOWER,
            "the leader changed; whether the batch is stored is unknown",
        ),
        Ack::Lost => refuse(
            p,
            ErrorCode::KAFKA_STORAGE_ERROR,
            "the log dir failed; whether the batch is stored is unknown",
        ),
    }
}

pub(super) fn refuse(p: &mut PartitionProduceResponse, code: ErrorCode, why: &str) {
    p.error_code = code.0;
    p.base_offset = -1;
    p.log_start_offset = -1;
    p.error_message = Some(Str::from(why));
}

/// A produce request whose remaining batches a separate task appends. The task finishes even if the connection closes.
pub struct Appending {
    /// Gives the connection's early batches back.
    pub(super) rest: BoxFuture<'static, (Result<Step, CloseConnection>, EarlyBatches)>,
    pub(super) acks: Vec<(u32, Ack)>,
}

impl Appending {
    /// Stores an ack that arrives before the last batch is appended.
    pub fn ack(&mut self, part: u32, ack: Ack) {
        self.acks.push((part, ack));
    }

    /// What became of a request that no other follows. Its acks stay in the mailbox meanwhile.
    pub async fn finished(self: Box<Self>) -> Result<Step, CloseConnection> {
        self.rest.await.0
    }

    /// What became of the request.
    pub fn poll(&mut self, peer: &Peer, cx: &mut Context<'_>) -> Poll<Result<Step, CloseConnection>> {
        let (mut step, early) = ready!(self.rest.as_mut().poll(cx));
        peer.early.replace(early);
        if let Ok(Step::Produce(pending)) = &mut step {
            self.acks.drain(..).for_each(|(part, ack)| pending.ack(part, ack));
        }
        Poll::Ready(step)
    }
}
