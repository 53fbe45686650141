//! Produces with sequence numbers, and runs transactions of both generations.
//!
//! Invariants:
//! - A batch is retried unchanged, with its sequence, until its outcome is known.
//! - Nothing is sent after a batch whose outcome is unknown.
//! - The producer is abandoned whenever a request of an old transaction (before `transaction.version` 2) may still be in flight,
//!   because old transactions keep their epoch from one to the next. The next producer's epoch fences the late request.

use super::board::{GROUP_NAME, PARTITIONS, group, leader, topic_name};
use super::link::{Link, Settled};
use crate::value::{self, Value};
use crate::wait;
use lipno_tests::client::{Membership, by_topic, produce_request};
use lipno_tests::harness::router::To;
use lipno_tests::history::outcome::Asked;
use lipno_tests::history::{Key, Outcome};
use protocol::message::k22_init_producer_id::InitProducerIdRequest;
use protocol::message::k24_add_partitions_to_txn::AddPartitionsToTxnRequest;
use protocol::message::k24_add_partitions_to_txn::request::AddPartitionsToTxnTopic;
use protocol::message::k25_add_offsets_to_txn::AddOffsetsToTxnRequest;
use protocol::message::k26_end_txn::EndTxnRequest;
use protocol::message::k28_txn_offset_commit::TxnOffsetCommitRequest;
use protocol::message::k28_txn_offset_commit::request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::records::{BatchBuilder, Codec, NewRecord};
use protocol::{ErrorCode, Str};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The coordinator aborts a transaction that is open for longer.
const TXN_TIMEOUT_MS: i32 = 5_000;
const PRODUCE_TIMEOUT_MS: i32 = 5_000;

/// What the requests of a producer look like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Generation {
    /// Partitions are added one by one, the epoch stays.
    Old,
    /// The first record adds its partition, and every end moves the epoch (KIP-890).
    New,
}

pub struct Producer {
    /// Of a transactional producer.
    id: Option<Str>,
    coordinator: To,
    generation: Generation,
    pid: i64,
    epoch: i16,
    sequences: BTreeMap<Key, i32>,
    /// Partitions of the open transaction.
    added: BTreeSet<Key>,
    has_offsets: bool,
    /// Something may still be on its way to the broker.
    is_loose: bool,
}

impl Producer {
    /// Asks for an id and an epoch; `None` if no broker gives them in time.
    pub fn start(link: &mut Link<'_>, id: Option<String>, generation: Generation) -> Option<Producer> {
        let coordinator = id.clone().map_or(To::Any, To::Txn);
        let id = id.map(Str::from);
        let request = InitProducerIdRequest {
            transactional_id: id.clone(),
            transaction_timeout_ms: TXN_TIMEOUT_MS,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let result = wait::until("a producer id", Duration::from_secs(5), || {
            let Some(Ok(a)) = link.with(&coordinator, |c| c.ask(&request)) else { return Ok(None) };
            match ErrorCode(a.error_code) {
                ErrorCode::NONE => Ok(Some((a.producer_id, a.producer_epoch))),
                c if link.board.is_retriable(c) || c == ErrorCode::CONCURRENT_TRANSACTIONS => {
                    link.back_off(&coordinator);
                    Ok(None)
                }
                c => {
                    link.board.problem(format!("InitProducerId is refused with {}", c.0));
                    Err(String::new())
                }
            }
        });
        let (pid, epoch) = result.ok()?;
        Some(Producer {
            id,
            coordinator,
            generation,
            pid,
            epoch,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
            has_offsets: false,
            is_loose: false,
        })
    }

    /// One batch to one partition; the answer is its first offset, which nobody knows of a batch that was there already.
    pub fn send(
        &mut self,
        link: &mut Link<'_>,
        key: Key,
        values: &[Value],
        (len, codec): (usize, Codec),
    ) -> Settled<Option<i64>> {
        if self.id.is_some() && !self.add(link, key) {
            return Settled::nothing();
        }
        let sequence = self.sequences.entry(key).or_default();
        let mut b = BatchBuilder::new(codec);
        // Without sequence numbers a repetition may be there twice.
        if self.id.is_some() || link.board.mode.idempotent {
            b = b.producer(self.pid, self.epoch, *sequence);
        }
        if self.id.is_some() {
            b = b.transactional();
        }
        for v in values {
            let value = value::encode(*v, key.partition as i32, len);
            b.push(NewRecord { timestamp: 1_750_000_000_000, value: Some(&value), ..Default::default() });
        }
        let bytes = match b.finish() {
            Ok(bytes) => bytes,
            Err(e) => {
                link.board.problem(format!("a batch cannot be made: {e}"));
                return Settled::nothing();
            }
        };
        let to = by_topic([(topic_name(key.topic), key.partition as i32, bytes)]);
        let mut request = produce_request(-1, PRODUCE_TIMEOUT_MS, to);
        request.transactional_id = self.id.clone();
        let version = if self.generation == Generation::New { 12 } else { 11 };
        let sent = link.settle(&leader(key), Asked::Produce, &request, version, |a| {
            let p = a.responses.first().and_then(|t| t.partition_responses.first());
            p.map_or((ErrorCode::UNKNOWN_SERVER_ERROR.0, None), |p| {
                (p.error_code, (p.error_code == 0).then_some(p.base_offset))
            })
        });
        if sent.outcome == Outcome::Ok {
            *sequence += values.len() as i32;
        }
        self.is_loose |= sent.is_loose;
        sent
    }

    /// Makes a partition part of the transaction, where records do not do so by themselves.
    fn add(&mut self, link: &mut Link<'_>, key: Key) -> bool {
        if !self.added.insert(key) || self.generation == Generation::New {
            return true;
        }
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.clone().unwrap_or_default(),
            v3_and_below_producer_id: self.pid,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: Str::from(topic_name(key.topic)),
                partitions: vec![key.partition as i32],
            }],
            ..Default::default()
        };
        let added = link.settle(&self.coordinator, Asked::AddPartitionsToTxn, &request, 3, |a| {
            let p = a.results_by_topic_v3_and_below.first().and_then(|t| t.results_by_partition.first());
            (p.map_or(ErrorCode::UNKNOWN_SERVER_ERROR.0, |p| p.partition_error_code), ())
        });
        self.is_loose |= added.is_loose;
        added.outcome == Outcome::Ok
    }

    /// Commits a group's offsets with the transaction.
    pub fn commit_offsets(
        &mut self,
        link: &mut Link<'_>,
        me: &Membership,
        offsets: &[(Key, i64)],
    ) -> Outcome {
        let (id, group_id) = (self.id.clone().unwrap_or_default(), Str::from_static(GROUP_NAME));
        self.has_offsets = true;
        if self.generation == Generation::Old {
            let request = AddOffsetsToTxnRequest {
                transactional_id: id.clone(),
                producer_id: self.pid,
                producer_epoch: self.epoch,
                group_id: group_id.clone(),
            };
            let added =
                link.settle(&self.coordinator, Asked::AddOffsetsToTxn, &request, 4, |a| (a.error_code, ()));
            self.is_loose |= added.is_loose;
            if added.outcome != Outcome::Ok {
                return added.outcome;
            }
        }
        let offsets = offsets.iter().map(|(k, o)| (topic_name(k.topic), k.partition as i32, *o));
        let topics = by_topic(offsets).into_iter().map(|(name, ps)| TxnOffsetCommitRequestTopic {
            name: Str::from(name),
            partitions: ps
                .into_iter()
                .map(|(partition_index, committed_offset)| TxnOffsetCommitRequestPartition {
                    partition_index,
                    committed_offset,
                    ..Default::default()
                })
                .collect(),
        });
        let request = TxnOffsetCommitRequest {
            transactional_id: id,
            group_id,
            producer_id: self.pid,
            producer_epoch: self.epoch,
            generation_id: me.generation,
            member_id: Str::from(&me.member_id),
            topics: topics.collect(),
            ..Default::default()
        };
        let version = if self.generation == Generation::New { 5 } else { 4 };
        let done = link.settle(&group(), Asked::TxnOffsetCommit, &request, version, |a| {
            let mut codes = a.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
            (codes.find(|c| *c != 0).unwrap_or(0), ())
        });
        self.is_loose |= done.is_loose;
        done.outcome
    }

    /// Commits or aborts. Afterwards the producer may go on only if `is_reusable`.
    pub fn end(&mut self, link: &mut Link<'_>, committed: bool) -> Outcome {
        if self.added.is_empty() && !self.has_offsets {
            // The broker has not heard of this transaction.
            return Outcome::Ok;
        }
        let request = EndTxnRequest {
            transactional_id: self.id.clone().unwrap_or_default(),
            producer_id: self.pid,
            producer_epoch: self.epoch,
            committed,
        };
        let (asked, version) = (
            if committed { Asked::Commit } else { Asked::Abort },
            if self.generation == Generation::New { 5 } else { 4 },
        );
        let ended = link.settle(&self.coordinator, asked, &request, version, |a| {
            (a.error_code, (a.producer_id, a.producer_epoch))
        });
        if let Some((pid, epoch)) = ended.answer.filter(|_| self.generation == Generation::New) {
            (self.pid, self.epoch) = (pid, epoch);
            self.sequences.clear();
            // What is late has an old epoch.
            self.is_loose = false;
        }
        self.is_loose |= ended.is_loose && self.generation == Generation::Old || ended.outcome != Outcome::Ok;
        self.added.clear();
        self.has_offsets = false;
        ended.outcome
    }

    pub fn is_reusable(&self) -> bool {
        !self.is_loose
    }
}

/// Makes the next topic; another client may be doing the same.
pub fn make_topic(link: &mut Link<'_>) {
    let number = link.board.next_topic();
    let on = link.board.brokers_of(number);
    // After any other outcome, whoever comes next tries again.
    if let Some(Ok(())) =
        link.with(&To::Any, |c| c.ensure_topic(&topic_name(number), PARTITIONS as i32, on, &[]))
    {
        link.board.topic_made(number);
    }
}
