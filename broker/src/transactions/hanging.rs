//! Ends hanging transactions in the partitions that this broker leads: the I/O for `rules::transaction::hanging`.
//!
//! Invariants:
//! - A producer's state is read before the coordinators are asked, and its marker is written only if that state is unchanged.
//! - A coordinator answers only for partitions that it has served throughout the question, with current metadata.
//!
//! Spawned by the server's `run`.

use crate::broker::Broker;
use crate::peer::ask::{self, AskError, PeerAnswer, SOON, plain};
use crate::replicas::{Replica, named};
use crate::request::old_metadata::is_old;
use crate::security::audit::{Event, Kind, Outcome};
use crate::topics::TRANSACTIONS_TOPIC;
use crate::transactions::{self, MOVES_EPOCH, Part, TxnFilter, TxnState, markers};
use futures::future::join_all;
use parking_lot::Mutex;
use protocol::ids::BrokerId;
use rules::partition::producer::ProducerView;
use rules::transaction::hanging::{Hanging, Known, Open, Verdict, is_covered};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Transactions in one question.
pub const ASKED_MAX: usize = 1_000;

/// The transactions that hang, as the status names them.
pub type Found = Arc<Mutex<Vec<String>>>;

/// A question to a coordinator. Each variant's comment names the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// Answered with `Told`: the state of these producer ids, each with a partition.
    About(Vec<(i64, Part)>),
    /// Answered with `()`: aborts the transaction of this id, producer id and epoch, and fences its producer.
    Fence(String, i64, i16),
}

#[derive(Debug, Serialize, Deserialize)]
struct Told {
    /// Partitions of `__transaction_state` with their leader epochs.
    served: Vec<(i32, i32)>,
    /// In the order of the question.
    producers: Vec<Option<Producer>>,
}

/// `Known`, with the transactional id.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Producer {
    id: String,
    epoch: i16,
    state: i8,
    client_version: i16,
    has_partition: bool,
    start_ms: i64,
}

impl Producer {
    /// An unknown state, from a later release, is treated as ongoing to be safe.
    fn known(&self) -> Known {
        let (state, has_partition) =
            TxnState::of_id(self.state).map_or((TxnState::Ongoing, true), |s| (s, self.has_partition));
        Known {
            epoch: self.epoch,
            state,
            moves_epoch: self.client_version >= MOVES_EPOCH,
            has_partition,
            start_ms: self.start_ms,
        }
    }
}

type Seen = (Arc<Replica>, ProducerView);

fn part_of(p: &Replica) -> Part {
    (p.topic.to_string(), p.id.partition.0)
}

fn open_in(p: &Arc<Replica>) -> Vec<(Open, Seen)> {
    let ends = p.ends();
    let found = (ends.last_stable < ends.high_watermark).then(|| p.open_transactions()).flatten();
    let (leader_epoch, producers) = found.unwrap_or_default();
    let one = |v: ProducerView| {
        let (producer_id, producer_epoch, first_offset) = (v.producer_id, v.epoch, v.txn_start);
        (Open { partition: p.id, leader_epoch, producer_id, producer_epoch, first_offset }, (p.clone(), v))
    };
    producers.into_iter().map(one).collect()
}

pub async fn run(broker: Arc<Broker>, found: Found) {
    let (mut hanging, config) = (Hanging::default(), broker.config.transactions);
    loop {
        tokio::time::sleep(Duration::from_millis(config.hanging_check_ms as u64 / 6)).await;
        let open: BTreeMap<Open, Seen> = {
            // Skip deleted topics, because the `lake` crate's `write::deleted_topics` ends their transactions.
            let (image, all) = (broker.metadata.image(), broker.replicas.locals());
            all.iter().filter(|p| !image.closed.contains_key(&p.id.topic)).flat_map(open_in).collect()
        };
        let due =
            hanging.look(broker.clock.mono_ms(), config.hanging_check_ms, open.keys().copied(), ASKED_MAX);
        let due: Vec<(&Open, &Seen)> = due.iter().filter_map(|o| open.get_key_value(o)).collect();
        let told = if due.is_empty() {
            None
        } else {
            ask_all(&broker, due.iter().map(|(o, (p, _))| (o.producer_id, part_of(p))).collect()).await
        };
        for (n, (o, seen)) in due.into_iter().enumerate() {
            // Ignore a transaction that has ended meanwhile, because its coordinator rightly no longer knows it.
            let told = told
                .as_ref()
                .and_then(|all| all.get(n))
                .filter(|_| open_in(&seen.0).iter().any(|(now, _)| now == o));
            let verdict = told.map(|p| Verdict::of(o, p.as_ref().map(|(_, p)| p.known())));
            if let Some(verdict) =
                hanging.heard(broker.clock.mono_ms(), o, verdict).filter(|_| config.ends_hanging)
            {
                end(&broker, seen, verdict, told.and_then(Option::as_ref)).await;
            }
        }
        let name = |o: &Open| Some(format!("offset {} of {}", o.first_offset, named(&open.get(o)?.0)));
        *found.lock() = hanging.found().filter_map(name).collect();
    }
}

async fn ask<T: DeserializeOwned>(broker: &Broker, to: BrokerId, question: Question) -> Result<T, AskError> {
    if to == broker.me {
        return serde_json::from_value(answer(broker, question).await?.json)
            .map_err(|e| AskError::Unreadable(e.to_string()));
    }
    if broker.metadata.image().level < metadata::MOVES_LEVEL {
        return Err(AskError::Refused(format!("broker {} may be too old to be asked", to.0)));
    }
    ask::one(broker, to, &serde_json::json!({ "Hanging": question }), 3 * SOON).await
}

/// For each producer id, the coordinator that knows it. `None` unless all coordinators have answered.
async fn ask_all(broker: &Broker, due: Vec<(i64, Part)>) -> Option<Vec<Option<(BrokerId, Producer)>>> {
    let image = broker.metadata.image();
    let partitions = image.topic(TRANSACTIONS_TOPIC).into_iter().flat_map(|t| &t.partitions);
    let coordinators: BTreeSet<BrokerId> = partitions.filter_map(metadata::Partition::led_by).collect();
    let question = Question::About(due.clone());
    let answers = join_all(coordinators.iter().map(|id| ask::<Told>(broker, *id, question.clone()))).await;
    let (mut served, mut producers) = (Vec::new(), vec![None; due.len()]);
    for (id, told) in coordinators.into_iter().zip(answers) {
        let told = told.inspect_err(|why| tracing::debug!("open transactions are not judged: {why}")).ok();
        let told = told.filter(|t| t.producers.len() == due.len())?;
        served.extend(told.served.into_iter().map(|(partition, epoch)| (id, partition, epoch)));
        for (all, its) in producers.iter_mut().zip(told.producers) {
            *all = all.take().or(its.map(|p| (id, p)));
        }
    }
    (is_covered(&broker.metadata.image(), &served) && !is_old(broker)).then_some(producers)
}

/// For each producer id, whether its coordinator still has to bring a commit to the partition. `None` unless all have answered.
pub async fn are_committing(broker: &Broker, asked: Vec<(i64, Part)>) -> Option<Vec<bool>> {
    let is_committing = |p: &Producer| p.has_partition && p.known().state == TxnState::PrepareCommit;
    Some(
        ask_all(broker, asked)
            .await?
            .iter()
            .map(|told| told.as_ref().is_some_and(|(_, p)| is_committing(p)))
            .collect(),
    )
}

async fn end(broker: &Arc<Broker>, (p, seen): &Seen, verdict: Verdict, told: Option<&(BrokerId, Producer)>) {
    let what =
        format!("the transaction of producer {} that began at offset {}", seen.producer_id, seen.txn_start);
    if let (Verdict::FenceAndAbort { .. }, Some((at, producer))) = (verdict, told) {
        let question = Question::Fence(producer.id.clone(), seen.producer_id, seen.epoch);
        if let Err(why) = ask::<()>(broker, *at, question).await {
            return tracing::warn!(
                "{}: {what} hangs, and its coordinator does not abort it: {why}",
                named(p)
            );
        }
    }
    let how = if verdict == Verdict::Commit { "committed" } else { "aborted" };
    let outcome = match markers::write_unasked(broker, verdict.marker(seen), *seen, part_of(p)).await {
        Ok(()) => {
            tracing::warn!("{}: {what} hung, and was {how}", named(p));
            Outcome::Allowed
        }
        Err(code) => {
            tracing::warn!("{}: {what} hangs, and may not be {how} yet: {code}", named(p));
            Outcome::Unknown
        }
    };
    broker.audit.record(&Event {
        kind: Kind::Change,
        outcome,
        principal: &format!("Broker:{}", broker.me.0),
        api: "WriteTxnMarkers",
        operation: crate::security::Op::Alter.name(),
        resource_type: crate::security::Kind::Topic.name(),
        resource: &p.topic,
        detail: &format!("partition {}: {what} hung, and is {how}", p.id.partition.0),
        ..Event::default()
    });
}

async fn about(broker: &Broker, asked: &[(i64, Part)]) -> Result<Told, protocol::ErrorCode> {
    let before = broker.txns.loaded().served;
    let producer_ids = asked.iter().map(|(id, _)| *id).collect();
    let filter = Arc::new(TxnFilter { states: Vec::new(), producer_ids, older_than_ms: -1 });
    let (mut known, mut after) = (BTreeMap::new(), None);
    loop {
        let page = transactions::list(broker, filter.clone(), after, usize::MAX).await?;
        for listed in page.items {
            known
                .insert(listed.txn.producer_id, transactions::describe(broker, listed.id, usize::MAX).await?);
        }
        after = page.last;
        if after.is_none() {
            break;
        }
    }
    let one = |(producer_id, part): &(i64, Part)| {
        let view = known.get(producer_id)?;
        let (id, t) = (view.id.clone(), &view.txn);
        let has_partition = t.partitions.contains(part);
        Some(Producer {
            id,
            epoch: t.epoch,
            state: t.state.id(),
            client_version: t.client_version,
            has_partition,
            start_ms: t.start_ms,
        })
    };
    let served =
        broker.txns.loaded().served.into_iter().filter(|term| before.contains(term) && !is_old(broker));
    Ok(Told {
        served: served.map(|t| (t.partition, t.epoch)).collect(),
        producers: asked.iter().map(one).collect(),
    })
}

pub async fn answer(broker: &Broker, question: Question) -> Result<PeerAnswer, AskError> {
    match question {
        Question::About(asked) => plain(about(broker, &asked).await.map_err(AskError::refused)?),
        Question::Fence(id, producer_id, epoch) => {
            let ended = transactions::end(broker, id, (producer_id, epoch), false, MOVES_EPOCH).await;
            plain(ended.map(drop).map_err(AskError::refused)?)
        }
    }
}
