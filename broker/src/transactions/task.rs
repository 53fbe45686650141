//! The transaction coordinator's loop: calls, timers, finished appends and markers in, machine, effects out.

use super::{Call, Part, markers};
use crate::broker::Broker;
use crate::groups::{Turn, ready};
use crate::limits;
use crate::replicas::TRANSACTIONS_TOPIC;
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::records::Marker;
use replica::load;
use replica::partition::Produced;
use replica::partition::wake::AckToken;
use rules::clock::Now;
use rules::coordinator::{Outcome, partition_of};
use rules::partition::Ack;
use rules::producer::{MarkerOf, Origin};
use rules::transaction::{Config, Effect, Marking, Reply, Request, Transactions, Txn, records};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// What comes back from the work that was begun.
enum Done {
    Append { number: u64, outcome: Outcome },
    Marked { marking: Arc<Marking>, part: Part, is_done: bool },
    FreshId { request: Request, reply: oneshot::Sender<Reply>, id: Result<i64, ErrorCode> },
}

struct Task {
    broker: Arc<Broker>,
    machine: Transactions<oneshot::Sender<Reply>>,
    done: mpsc::UnboundedSender<Done>,
}

/// Runs until the handles are gone.
pub async fn run(broker: Arc<Broker>, mut calls: mpsc::Receiver<Call>) {
    #[expect(
        clippy::disallowed_methods,
        reason = "each entry answers work that the bounded calls, or the partitions of a transaction, admitted"
    )]
    let (done, mut finished) = mpsc::unbounded_channel();
    let loading = broker.clone();
    // On another thread: this one takes connections meanwhile, whose requests wait.
    let (machine, out) = match tokio::task::spawn_blocking(move || load_all(&loading)).await {
        Ok(loaded) => loaded,
        Err(e) => {
            return tracing::error!("no transactions are available: {TRANSACTIONS_TOPIC} was not read: {e}");
        }
    };
    let check = Duration::from_millis(broker.config.transactions.expiration_check_ms);
    let mut expiry = tokio::time::interval_at(tokio::time::Instant::now() + check, check);
    let mut t = Task { machine, done, broker };
    t.act(out).await;
    let mut turn = Turn::default();
    loop {
        let due = t.machine.next_deadline();
        let deadline = due.map(|d| t.broker.clock.instant(d));
        let may_tick = turn.may_tick(due.is_some_and(|d| d <= t.now().mono_ms), calls.len());
        let mut out = Vec::new();
        tokio::select! {
            biased;
            Some(d) = finished.recv() => t.finish(d, &mut out),
            () = crate::groups::sleep_until(deadline), if may_tick => {
                turn = Turn::default();
                t.machine.tick(t.now(), &mut out);
            }
            _ = expiry.tick() => t.machine.expire(t.now(), &mut out),
            call = calls.recv() => match call {
                Some(c) => {
                    turn.heard();
                    t.machine.request(t.now(), c.request, c.reply, &mut out);
                }
                None => return,
            },
        }
        t.act(out).await;
    }
}

/// The machine with all ids of the transaction log.
fn load_all(broker: &Broker) -> (Transactions<oneshot::Sender<Reply>>, Vec<Effect<oneshot::Sender<Reply>>>) {
    let topic = broker.replicas.by_name(TRANSACTIONS_TOPIC);
    let c = &broker.config.transactions;
    let mut machine = Transactions::new(Config {
        partitions: topic.as_ref().map_or(c.topic_partitions as usize, |t| t.partitions.len()),
        expiration_ms: c.expiration_ms,
        ids_max: limits::TRANSACTIONAL_IDS_MAX,
        park_ms: limits::TXN_PARK_MS,
        parked_max: limits::TXN_PARKED_MAX,
        retry_ms: limits::TXN_RETRY_MS,
    });
    let now = broker.clock.now();
    for replica in topic.iter().flat_map(|t| &t.partitions) {
        let ends = replica.ends();
        let loaded = match replica.why_offline() {
            Some(why) => Err(storage::LogError::Offline(why)),
            None => load::records(replica.reader(), ends.log_start, ends.log_end, &mut |_, key, value| {
                match records::parse(key, value) {
                    Ok(Some((id, txn))) => machine.load(now, id, txn),
                    Ok(None) => {}
                    Err(e) => tracing::error!("a record of {TRANSACTIONS_TOPIC} is skipped: {e}"),
                }
            }),
        };
        if let Err(e) = loaded {
            let index = replica.id.partition.0;
            tracing::error!("{TRANSACTIONS_TOPIC}-{index}: its transactions are not available: {e}");
            // Nobody waits yet.
            machine.lose(index, &mut Vec::new());
        }
    }
    tracing::debug!("{} transactional ids loaded", machine.len());
    let mut out = Vec::new();
    machine.resume(broker.clock.now(), &mut out);
    (machine, out)
}

impl Task {
    fn now(&self) -> Now {
        self.broker.clock.now()
    }

    fn finish(&mut self, d: Done, out: &mut Vec<Effect<oneshot::Sender<Reply>>>) {
        let now = self.now();
        match d {
            Done::Append { number, outcome } => self.machine.finish(now, number, outcome, out),
            Done::Marked { marking, part, is_done } => {
                self.machine.marked(now, &marking, &part, is_done, out);
            }
            Done::FreshId { request, reply, id: Err(e) } => drop(reply.send(request.refused(e))),
            Done::FreshId { mut request, reply, id: Ok(id) } => {
                match &mut request {
                    Request::Init { fresh_id, .. } | Request::End { fresh_id, .. } => *fresh_id = Some(id),
                    _ => {}
                }
                self.machine.request(now, request, reply, out);
            }
        }
    }

    async fn act(&mut self, effects: Vec<Effect<oneshot::Sender<Reply>>>) {
        for e in effects {
            match e {
                // A client that went away needs no answer.
                Effect::Reply(tx, reply) => drop(tx.send(reply)),
                Effect::Append { number, id, txn } => self.append(number, &id, txn.as_ref()).await,
                Effect::NeedId { request, token } => self.fresh_id(request, token),
                Effect::Mark(m) => self.mark(m),
            }
        }
    }

    fn fresh_id(&self, request: Request, reply: oneshot::Sender<Reply>) {
        let (broker, done) = (self.broker.clone(), self.done.clone());
        tokio::spawn(async move {
            let id = broker.next_producer_id().await.map_err(|e| crate::handler::error_of::of_metadata(&e));
            // The loop is gone only when the broker stops.
            let _ = done.send(Done::FreshId { request, reply, id });
        });
    }

    /// Appends an id's record to its partition; the loop hears of the outcome.
    async fn append(&mut self, number: u64, id: &str, txn: Option<&Txn>) {
        let done = self.done.clone();
        let outcome_of = |ack| match ack {
            Ack::Stored { base_offset } => Outcome::Stored { base_offset },
            Ack::Refused(_) => Outcome::Refused(ErrorCode::NOT_COORDINATOR),
            Ack::Lost => Outcome::Unknown,
        };
        match self.try_append(id, txn).await {
            Ok(rx) => {
                tokio::spawn(async move {
                    let outcome = outcome_of(rx.await.unwrap_or(Ack::Lost));
                    let _ = done.send(Done::Append { number, outcome });
                });
            }
            Err(e) => drop(done.send(Done::Append { number, outcome: Outcome::Refused(e) })),
        }
    }

    async fn try_append(&self, id: &str, txn: Option<&Txn>) -> Result<oneshot::Receiver<Ack>, ErrorCode> {
        let topic = self.broker.transactions_topic().await?;
        let index = partition_of(id, topic.partitions.len());
        let replica = topic.partition(index).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)?;
        ready(replica).await;
        let now = self.now();
        let (batch, h): (Bytes, _) = records::batch(id, txn, now.wall_ms)?;
        let (tx, rx) = oneshot::channel();
        let mut tx = Some(tx);
        let token = || AckToken::Task(tx.take().unwrap_or_else(|| oneshot::channel().0));
        let produced = replica.produce(now, &batch, &h, Origin::Coordinator, true, token).map_err(|e| {
            tracing::warn!("{TRANSACTIONS_TOPIC}-{index}: {e}");
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        })?;
        if let (Produced::Now(ack), Some(tx)) = (produced, tx) {
            // The receiver is in our hands.
            let _ = tx.send(ack);
        }
        Ok(rx)
    }

    /// Writes markers; the loop hears of each partition.
    fn mark(&self, m: Marking) {
        let (broker, done) = (self.broker.clone(), self.done.clone());
        let topic = broker.replicas.by_name(TRANSACTIONS_TOPIC);
        let replica = topic.and_then(|t| t.partition(partition_of(&m.id, t.partitions.len())).cloned());
        let coordinator_epoch = replica.map_or(0, |r| r.leader_epoch());
        tokio::spawn(async move {
            let marker = MarkerOf {
                producer_id: m.producer_id,
                producer_epoch: m.producer_epoch,
                marker: Marker { is_commit: m.is_commit, coordinator_epoch },
                moves_epoch: m.moves_epoch,
            };
            let results = markers::attempt(&broker, marker, &m.partitions, m.attempt).await;
            let marking = Arc::new(m);
            for (part, result) in marking.partitions.iter().zip(results) {
                if let Err(e) = result
                    && markers::is_told(marking.attempt)
                {
                    let (topic, partition) = part;
                    tracing::warn!(
                        "{topic}-{partition}: no marker for transactional id {}: {e}",
                        limits::logged(&marking.id)
                    );
                }
                let is_done = rules::transaction::markers::is_done(result);
                let _ = done.send(Done::Marked { marking: marking.clone(), part: part.clone(), is_done });
            }
        });
    }
}
