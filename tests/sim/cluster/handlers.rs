//! What a broker does between a request and a partition: produce, markers, fetch and DeleteRecords.
//!
//! Each answer is judged at the moment when it leaves.

use super::coordinators::{Groups, Txns};
use super::ledger::rows;
use super::net::{NOBODY, SILENCE, TIMEOUT_US};
use super::process::{Process, Replica};
use super::tasks::{NEVER, Pipe};
use super::world::{ensure, machine_of};
use bytes::Bytes;
use lipno_sim::timeline::MILLI;
use protocol::ErrorCode;
use protocol::ids::{PartitionIndex, TopicPartition};
use protocol::records::BatchHeader;
use replica::partition::Produced;
use rules::coordinator::Part;
use rules::coordinator::route::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, coordinator_of, exists};
use rules::error_of::of_refuse;
use rules::groups::coordinator::{self, EndedTxn};
use rules::partition::Ack;
use rules::partition::producer::{MarkerOf, Origin};
use rules::partition::verification::Verify;
use rules::transaction::calls::{Added, Reply, Request};
use rules::transaction::state::Identity;
use rules::transaction::verify::Generation;
use std::rc::Rc;
use std::sync::Arc;
use storage::LogError;

pub const NOT_LEADER: ErrorCode = ErrorCode::NOT_LEADER_OR_FOLLOWER;

pub type Batch = (Bytes, BatchHeader);
/// A transactional id, and the generation of its producer's requests.
pub type InTxn = (&'static str, Generation);

/// An append whose answer may still be to come.
pub struct Appending {
    replica: Arc<Replica>,
    epoch: i32,
    ack: Pipe<Ack>,
}

fn offset_of(ack: Ack) -> Result<i64, ErrorCode> {
    match ack {
        Ack::Stored { base_offset } => Ok(base_offset),
        Ack::Refused(r) => Err(of_refuse(&r)),
        Ack::Lost => Err(ErrorCode::KAFKA_STORAGE_ERROR),
        Ack::Moved => Err(NOT_LEADER),
    }
}

impl Process {
    pub fn local(&self, topic: &str, partition: i32) -> Result<Arc<Replica>, ErrorCode> {
        let topic = *self.image().names.get(topic).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        self.replicas.get(TopicPartition { topic, partition: PartitionIndex(partition) }).ok_or(NOT_LEADER)
    }

    /// Waits for the log's first segment.
    pub async fn ready(&self, replica: &Replica) {
        while !replica.ready_or_wake(&self.w.task()) {
            self.w.nap(NEVER).await;
        }
    }

    /// Runs `append`, which is given the maker of its token.
    pub fn begin_append(
        &self,
        replica: &Arc<Replica>,
        append: impl FnOnce(&dyn Fn() -> u64) -> Result<Produced, LogError>,
    ) -> Result<Appending, ErrorCode> {
        let (w, ack) = (&self.w, Pipe::default());
        let produced = append(&|| w.ack_token(&ack));
        if let Produced::Now(now) = produced.map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)? {
            ack.put(w, 0, now);
        }
        Ok(Appending { replica: replica.clone(), epoch: replica.role().1, ack })
    }

    /// Answers an append that waits for all replicas. Whatever the response reports as stored must be committed.
    pub async fn end_append(&self, a: Appending, is_it: impl Fn(&BatchHeader) -> bool) -> Ack {
        let ack = a.ack.take(&self.w, NEVER).await.unwrap_or(Ack::Lost);
        if let Ack::Stored { base_offset } = ack {
            self.observe();
            if !self.has_failed() {
                self.w.judge(&self.w.ledger(a.replica.id), |l| l.acknowledged(a.epoch, base_offset, is_it));
            }
        }
        ack
    }

    /// Requests that follow each other on one connection; the base offset of each.
    pub async fn produce(
        self: Rc<Process>,
        id: TopicPartition,
        batches: Vec<Batch>,
        wait_all: bool,
        txn: Option<InTxn>,
    ) -> Result<Vec<Result<i64, ErrorCode>>, ErrorCode> {
        let replica = self.replicas.get(id).ok_or(NOT_LEADER)?;
        let origin = Origin::Client { moves_epoch: txn.is_some_and(|(_, g)| g.adds) };
        let (mut begun, mut answers) = (Vec::new(), Vec::new());
        for (bytes, h) in &batches {
            if !begun.is_empty() {
                self.w.sleep(self.w.latency()).await;
            }
            self.ready(&replica).await;
            if let Some(txn) = txn {
                self.verify(&replica, h, origin, txn).await;
            }
            begun.push(self.begin_append(&replica, |token| {
                replica.produce(self.now(), bytes, h, origin, wait_all, token)
            }));
        }
        for (appending, (_, h)) in begun.into_iter().zip(&batches) {
            answers.push(match appending {
                Ok(a) if wait_all => offset_of(self.end_append(a, |found| found.crc == h.crc).await),
                Ok(a) => offset_of(a.ack.take(&self.w, 0).await.unwrap_or(Ack::Lost)),
                Err(code) => Err(code),
            });
        }
        Ok(answers)
    }

    /// Waits until the coordinator has verified a transaction's batch for the partition, or refused it.
    pub async fn verify(&self, replica: &Replica, h: &BatchHeader, origin: Origin, (id, generation): InTxn) {
        loop {
            let number = match replica.verify(self.now(), h, origin, &self.w.task()) {
                Verify::Go => return,
                Verify::Ask(number) => number,
                Verify::Wait => {
                    self.w.nap(NEVER).await;
                    continue;
                }
            };
            let (who, part) =
                ((h.producer_id, h.producer_epoch), (replica.topic.to_string(), replica.id.partition.0));
            let how = if generation.adds { Added::Implicit } else { Added::Verify };
            let add = move |p: Rc<Process>| p.add_partition(id, who, part, how);
            let said = match coordinator_of(&self.image(), TRANSACTIONS_TOPIC, id) {
                Some((_, to)) => self.w.call(Some(self.machine), machine_of(to), add).await,
                None => Err(NOBODY),
            };
            let code = match said {
                Ok(()) => ErrorCode::NONE,
                Err(NOBODY | SILENCE) => ErrorCode::COORDINATOR_NOT_AVAILABLE,
                Err(code) => code,
            };
            replica.verified(self.now(), h.producer_id, number, generation.told(code));
        }
    }

    /// AddPartitionsToTxn, of a client or of a partition's leader.
    pub async fn add_partition(
        self: Rc<Process>,
        id: &'static str,
        who: Identity,
        part: Part,
        how: Added,
    ) -> Result<(), ErrorCode> {
        if !exists(&self.image(), self.id, &part.0, part.1) {
            return Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        }
        match self.ask::<Txns>(Request::Add { id: id.into(), who, partitions: vec![part], how }).await? {
            Reply::Added(codes) => codes.into_iter().find(|c| !c.is_ok()).map_or(Ok(()), Err),
            other => panic!("AddPartitionsToTxn is answered with {other:?}"),
        }
    }

    /// WriteTxnMarkers. One in the offsets topic is answered when the groups' coordinator has heard of it.
    pub async fn write_marker(
        self: Rc<Process>,
        (topic, partition): Part,
        m: MarkerOf,
    ) -> Result<(), ErrorCode> {
        let replica = self.local(&topic, partition)?;
        self.ready(&replica).await;
        let appending =
            self.begin_append(&replica, |token| replica.end_transaction(self.now(), &m, token))?;
        let at = offset_of(
            self.end_append(appending, |h| h.is_control() && h.producer_id == m.producer_id).await,
        )?;
        if topic == OFFSETS_TOPIC {
            let ended = EndedTxn { partition, producer_id: m.producer_id, is_commit: m.marker.is_commit, at };
            // A coordinator that refuses has left the partition, and its successor reads the marker.
            drop(self.ask::<Groups>(coordinator::Request::TxnEnded(ended)).await);
        }
        Ok(())
    }

    /// Fetch of committed records, and ListOffsets for the latest. Returns where the reader is then.
    pub async fn read(self: Rc<Process>, id: TopicPartition, from: i64) -> Result<i64, ErrorCode> {
        let replica = self.replicas.get(id).ok_or(NOT_LEADER)?;
        let leading = replica.leading().ok_or(NOT_LEADER)?;
        let (e, m) = (leading.ends, self.machine);
        self.check_cold_read(&replica, leading.epoch, from);
        let from = from.min(e.last_stable).max(e.log_start);
        let read = rows(&replica, from, e.last_stable);
        if self.has_failed() {
            return Err(SILENCE);
        }
        // Clients check the CRCs.
        if self.w.ledger(id).borrow().has_flips_on(m) && !super::damage::is_sound(&replica) {
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
        self.w.judge(&self.w.ledger(id), |l| {
            let is_latest = leading.epoch == l.state.leader_epoch.0 && replica.is_latest_known();
            ensure!(
                !is_latest || e.high_watermark >= l.end(),
                "the latest offset went back from {}: {e:?}",
                l.end()
            );
            let read = read.map_err(|e| format!("broker {m} cannot read from {from}: {e}"))?;
            if l.counts(Some(leading.epoch)) && e.last_stable <= l.end() {
                l.check_rows(m, from..e.last_stable, &read)
            } else {
                Ok(())
            }
        });
        Ok(e.last_stable)
    }

    /// DeleteRecords of some of the records.
    pub async fn delete_records(self: Rc<Process>, id: TopicPartition) -> Result<(), ErrorCode> {
        let (w, replica) = (&self.w, self.replicas.get(id).ok_or(NOT_LEADER)?);
        let (e, until) = (replica.ends(), w.now_us() + TIMEOUT_US);
        let low = replica
            .delete_records(w.within(e.log_start as u64, e.high_watermark as u64) as i64)
            .ok_or(NOT_LEADER)?;
        let (target, (done, saved)) = (storage::dir::target(&replica), std::sync::mpsc::channel());
        self.dir.submit(move |d| d.checkpoint_logs(&[target]), move |result| drop(done.send(result)));
        while w.now_us() < until {
            w.sleep(100 * MILLI).await;
            if replica.low_watermark().ok_or(NOT_LEADER)? >= low
                && let Ok(result) = saved.try_recv()
            {
                result.map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;
                w.judge(&w.ledger(id), |l| l.deleted_below(low));
                return Ok(());
            }
        }
        Err(ErrorCode::REQUEST_TIMED_OUT)
    }
}
