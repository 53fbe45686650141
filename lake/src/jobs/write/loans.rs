//! What brokers say to each other so that a table's owner commits for the quiet partitions of all.
//!
//! The owner *borrows* the waiting records of other brokers, which *lend* them. `machine::round` decides when.
//!
//! Invariants:
//! - Only the broker that is to convert a partition lends its records, and only those that it would convert: readable, durable
//!   and sound. They are committed with its leader epoch, as its own conversion would be.
//! - A topic's records are lent for all of a broker's partitions or for none.

use super::machine::round::BORROW_MS;
use crate::table::logs::{ChunkHead, chunk_of_parts, parts_of_chunk};
use bytes::Bytes;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{self, AskError, PeerAnswer, SOON, plain};
use lipno_broker::replicas::{Replica, sound_chunk_at};
use protocol::ids::{BrokerId, LeaderEpoch, TopicId, TopicPartition};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::read::{Chunk, whole_batches};
use tokio::sync::{Mutex, mpsc, oneshot};

/// The most bytes of one topic that a broker lends. With more, it fills a data file by itself.
pub const TOPIC_BYTES_MAX: u64 = 1 << 20;
/// An answer takes no further topic once it has this many bytes.
pub const ANSWER_BYTES: u64 = 4 << 20;
const ANSWER_WAIT: Duration = Duration::from_millis(BORROW_MS as u64 * 3 / 4);
/// A lender waits for the sync of its records in so many steps.
const SYNC_STEPS: usize = 50;
const SYNC_STEP: Duration = Duration::from_millis(10);
const QUEUED_MAX: usize = 256;

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum LoanMessage {
    Loan(LoanQuestion),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LoanQuestion {
    /// Answered with a `LentHead` for each range, whose batches follow each other in the answer's bytes.
    Lend(Vec<TopicId>),
    /// Tells a table's owner that records are due. Answered with `()`.
    Remind(Vec<DuePartition>),
}

/// A partition whose records are due, unless its table has moved on from `committed`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct DuePartition {
    pub id: TopicPartition,
    pub committed: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct LentHead {
    due: DuePartition,
    epoch: LeaderEpoch,
    offsets: Range<i64>,
    chunk: ChunkHead,
    len: usize,
}

/// Records of another broker, as the owner has them.
pub struct LentRange {
    pub due: DuePartition,
    /// The leader epoch in which the lender was to convert them.
    pub epoch: LeaderEpoch,
    pub offsets: Range<i64>,
    pub chunk: Chunk,
}

/// Records that the write task has agreed to lend.
pub struct OfferedRange {
    pub replica: Arc<Replica>,
    pub committed: Option<i64>,
    pub epoch: LeaderEpoch,
    pub offsets: Range<i64>,
}

/// What other brokers want of the write task.
pub enum LoanRequest {
    /// The reply has the ranges of each topic that is lent.
    Lend {
        topics: Vec<TopicId>,
        reply: oneshot::Sender<Vec<Vec<OfferedRange>>>,
    },
    Remind(Vec<DuePartition>),
}

/// The way from the questions of other brokers to the write task.
pub struct LoanDesk {
    sender: mpsc::Sender<LoanRequest>,
    /// The write task holds it for as long as it runs.
    pub(super) requests: Mutex<mpsc::Receiver<LoanRequest>>,
}

impl Default for LoanDesk {
    fn default() -> LoanDesk {
        let (sender, requests) = mpsc::channel(QUEUED_MAX);
        LoanDesk { sender, requests: Mutex::new(requests) }
    }
}

impl LoanDesk {
    fn pass_on(&self, request: LoanRequest) -> Result<(), AskError> {
        self.sender.try_send(request).map_err(|_| AskError::refused("it does not write tables now"))
    }

    /// Answers another broker.
    pub async fn answer(&self, question: LoanQuestion) -> Result<PeerAnswer, AskError> {
        let topics = match question {
            LoanQuestion::Remind(due) => return plain(self.pass_on(LoanRequest::Remind(due))?),
            LoanQuestion::Lend(topics) => topics,
        };

        let (reply, replied) = oneshot::channel();
        self.pass_on(LoanRequest::Lend { topics, reply })?;
        let offered = tokio::time::timeout(ANSWER_WAIT, replied).await.map_err(AskError::refused)?;
        let offered = offered.map_err(AskError::refused)?;

        for _ in 0..SYNC_STEPS {
            if offered.iter().flatten().all(OfferedRange::is_durable) {
                break;
            }
            tokio::time::sleep(SYNC_STEP).await;
        }
        tokio::task::spawn_blocking(move || read_all(offered)).await.map_err(AskError::refused)?
    }
}

impl OfferedRange {
    pub fn is_durable(&self) -> bool {
        self.offsets.end <= self.replica.ends().durable_end
    }

    /// `None` if the records are not durable yet or cannot be read. This broker's own conversion then reports why.
    fn read(&self) -> Option<(LentHead, Bytes)> {
        let Range { start, end } = self.offsets;
        let chunk = self.is_durable().then(|| sound_chunk_at(&self.replica, start, end))?.ok()??;
        let (_, read_end) = whole_batches(&chunk.bytes)?;

        let (chunk, bytes) = parts_of_chunk(chunk);
        let due = DuePartition { id: self.replica.id, committed: self.committed };
        Some((LentHead { due, epoch: self.epoch, offsets: start..read_end, chunk, len: bytes.len() }, bytes))
    }
}

fn read_all(offered: Vec<Vec<OfferedRange>>) -> Result<PeerAnswer, AskError> {
    let mut heads = Vec::new();
    let mut all_bytes = Vec::new();
    let topics =
        offered.iter().filter_map(|ranges| ranges.iter().map(OfferedRange::read).collect::<Option<Vec<_>>>());
    for (head, bytes) in topics.flatten() {
        heads.push(head);
        all_bytes.extend_from_slice(&bytes);
    }
    Ok(PeerAnswer { bytes: all_bytes.into(), ..plain(heads)? })
}

/// The records of these topics that another broker lends; none if it does not answer in time.
pub async fn borrow(broker: &Broker, lender: BrokerId, topics: Vec<TopicId>) -> Vec<LentRange> {
    let question = LoanMessage::Loan(LoanQuestion::Lend(topics));
    let asked = tokio::time::timeout(
        ANSWER_WAIT,
        ask::with_bytes::<Vec<LentHead>>(broker, lender, &question, ANSWER_WAIT),
    );
    let (heads, mut bytes) = match asked.await {
        Ok(Ok(answer)) => answer,
        Ok(Err(why)) => {
            tracing::debug!("lake: quiet partitions are left to their broker: {why}");
            return Vec::new();
        }
        Err(_) => return Vec::new(),
    };

    let take = |LentHead { due, epoch, offsets, chunk, len }| {
        let batches = (len <= bytes.len()).then(|| bytes.split_to(len))?;
        Some(LentRange { due, epoch, offsets, chunk: chunk_of_parts(chunk, batches) })
    };
    heads.into_iter().map_while(take).collect()
}

/// A reminder that is lost is repeated, and at last the partitions are converted here.
pub async fn remind(broker: Arc<Broker>, owner: BrokerId, due: Vec<DuePartition>) {
    if let Err(why) =
        ask::one::<()>(&broker, owner, &LoanMessage::Loan(LoanQuestion::Remind(due)), SOON).await
    {
        tracing::debug!("lake: a table's owner was not reminded of quiet partitions: {why}");
    }
}
