//! Creates transactions that no coordinator knows, as a recovery leaves them. Leaders end them with production's `Hanging`.
//!
//! Invariants:
//! - Only such a transaction gets a marker that nobody requested.
//! - It gets the marker only after two intervals.
//! - Only the transaction that was judged gets the marker.
//! - None stays open, which `end` checks.

use super::clients::{Client, To, first_partition};
use super::coordinators::Txns;
use super::handlers::{Batch, NOT_LEADER};
use super::options::ORDERS;
use super::process::{Process, Replica};
use super::transactors::IDS;
use super::world::{World, ensure, machine_of};
use lipno_sim::timeline::{MILLI, SECOND};
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicPartition};
use protocol::records::{BatchBuilder, Codec};
use rules::coordinator::partition_of;
use rules::coordinator::route::TRANSACTIONS_TOPIC;
use rules::partition::producer::{Origin, ProducerView};
use rules::partition::verification::Verify;
use rules::transaction::calls::{Reply, Request};
use rules::transaction::hanging::{Hanging, Known, Open, Verdict, is_covered};
use rules::transaction::state::{MOVES_EPOCH, Txn};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// Longer than a lease, as production's is.
const INTERVAL_US: u64 = 3 * SECOND;

type Seen = (Open, Arc<Replica>, ProducerView);

pub fn start(w: &Rc<World>) {
    if w.chance(250) {
        w.client("[stray]".into(), &[20], Client::leave_transactions);
    }
}

fn batch_of(w: &World, producer_id: i64, sequence: i32) -> Batch {
    w.batch(
        BatchBuilder::new(Codec::None).producer(producer_id, 0, sequence).transactional(),
        w.fresh() as i64,
    )
}

fn open_in(replica: &Arc<Replica>) -> Vec<Seen> {
    let (leader_epoch, producers) = replica.open_transactions().unwrap_or_default();
    let one = |v: ProducerView| {
        let (producer_id, producer_epoch, first_offset) = (v.producer_id, v.epoch, v.txn_start);
        (
            Open { partition: replica.id, leader_epoch, producer_id, producer_epoch, first_offset },
            replica.clone(),
            v,
        )
    };
    producers.into_iter().map(one).collect()
}

fn is_open(replica: &Arc<Replica>, open: &Open) -> bool {
    open_in(replica).iter().any(|(now, ..)| now == open)
}

impl Client {
    async fn leave_transactions(mut self) {
        while !self.rest().await {
            let (w, producer_id) = (self.w.clone(), self.w.fresh() as i64);
            let (id, batch) = (first_partition(w.image().names[ORDERS]), batch_of(&w, producer_id, 0));
            w.story.borrow_mut().strays.insert(producer_id, w.now_us());
            // It may be stored or not.
            _ = self.call("Produce", To::Leader(id), move |p: Rc<Process>| p.produce_stray(id, batch)).await;
        }
    }
}

impl Process {
    /// As if a coordinator had agreed, and then lost its record.
    async fn produce_stray(self: Rc<Process>, id: TopicPartition, batch: Batch) -> Result<(), ErrorCode> {
        let (replica, origin) =
            (self.replicas.get(id).ok_or(NOT_LEADER)?, Origin::Client { moves_epoch: false });
        if let Verify::Ask(number) = replica.verify(self.now(), &batch.1, origin, &self.w.task()) {
            replica.verified(self.now(), batch.1.producer_id, number, Ok(()));
        }
        self.produce(id, vec![batch], true, None).await.map(drop)
    }

    pub async fn end_hanging(self: Rc<Process>) {
        let (w, mut hanging) = (&self.w, Hanging::default());
        loop {
            w.sleep(INTERVAL_US / 4).await;
            let waiting =
                self.replicas.all().into_iter().filter(|r| r.ends().last_stable < r.ends().high_watermark);
            let mut open: Vec<Seen> = waiting.flat_map(|r| open_in(&r)).collect();
            let due = hanging.look(
                self.now().mono_ms,
                (INTERVAL_US / MILLI) as i64,
                open.iter().map(|seen| seen.0),
                100,
            );
            open.retain(|seen| due.contains(&seen.0));
            let told = if open.is_empty() { None } else { self.ask_coordinators().await };
            for (o, replica, seen) in open {
                let known = |t: &Txn| Known {
                    epoch: t.epoch,
                    state: t.state,
                    moves_epoch: t.client_version >= MOVES_EPOCH,
                    has_partition: t
                        .partitions
                        .contains(&(replica.topic.to_string(), o.partition.partition.0)),
                    start_ms: t.start_ms,
                };
                let told = told.as_ref().filter(|_| is_open(&replica, &o));
                let verdict = told.map(|all| {
                    Verdict::of(&o, all.iter().find(|t| t.producer_id == o.producer_id).map(known))
                });
                if let Some(verdict) = hanging.heard(self.now().mono_ms, &o, verdict) {
                    self.end_unasked((o, replica, seen), verdict).await;
                }
            }
        }
    }

    /// All transactions; `None` unless every coordinator has answered.
    async fn ask_coordinators(&self) -> Option<Vec<Txn>> {
        let image = self.image();
        let coordinators: BTreeSet<BrokerId> =
            image.topic(TRANSACTIONS_TOPIC)?.partitions.iter().filter_map(|p| p.led_by()).collect();
        let (mut served, mut all) = (Vec::new(), Vec::new());
        for id in coordinators {
            let Ok((partitions, txns)) =
                self.w.call(Some(self.machine), machine_of(id), Process::transactions).await
            else {
                continue;
            };
            served.extend(partitions.into_iter().map(|(partition, epoch)| (id, partition, epoch)));
            all.extend(txns);
        }
        (is_covered(&self.image(), &served) && !self.has_old_metadata()).then_some(all)
    }

    /// The partitions that it serves, each with its epoch, and their transactions.
    async fn transactions(self: Rc<Process>) -> Result<(Vec<(i32, i32)>, Vec<Txn>), ErrorCode> {
        let count = self.w.options.topic(TRANSACTIONS_TOPIC).partitions;
        let serving =
            || Vec::from_iter((0..count as i32).filter_map(|n| Some((n, self.serves_transactions(n)?))));
        let (served, mut txns) = (serving(), Vec::new());
        for (id, _) in IDS.iter().filter(|(id, _)| served.iter().any(|(n, _)| *n == partition_of(id, count)))
        {
            let Reply::Described(mut views) =
                self.clone().ask::<Txns>(Request::Describe { ids: vec![id.to_string()] }).await?
            else {
                return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
            };
            match views.remove(0) {
                Err(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND) => {}
                view => txns.push(view?.txn),
            }
        }
        (served == serving() && !self.has_old_metadata())
            .then_some((served, txns))
            .ok_or(ErrorCode::NOT_COORDINATOR)
    }

    async fn end_unasked(self: &Rc<Process>, (o, replica, seen): Seen, verdict: Verdict) {
        let (w, marker, ledger) = (&self.w, verdict.marker(&seen), self.w.ledger(o.partition));
        w.judge(&ledger, |l| {
            w.log(|| format!("{} broker {} ends {o:?}: {verdict:?}", l.name, self.machine));
            let since_us = w.story.borrow().strays.get(&o.producer_id).copied();
            let since_us =
                since_us.ok_or_else(|| format!("{o:?} is ended, although it has a coordinator"))?;
            ensure!(w.now_us() + 2 * MILLI >= since_us + 2 * INTERVAL_US, "{o:?} is ended before its time");
            Ok(())
        });
        // An operator is faster, and the producer goes on.
        if w.mishap(300) && self.clone().write_marker((ORDERS.into(), 0), marker).await.is_ok() {
            _ = self
                .clone()
                .produce_stray(o.partition, batch_of(w, o.producer_id, seen.last_sequence + 1))
                .await;
        }
        self.ready(&replica).await;
        let (is_same, end) = (is_open(&replica, &o), replica.ends().log_end);
        drop(self.begin_append(&replica, |token| {
            replica.end_if_unchanged(self.now(), &marker, Some(seen), token)
        }));
        let is_later = !is_same && replica.role().1 == o.leader_epoch;
        w.judge(&ledger, |_| {
            ensure!(
                !is_later || replica.ends().log_end == end,
                "the marker for {o:?} ends another transaction"
            );
            Ok(())
        });
    }
}
