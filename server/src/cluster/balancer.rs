//! Drives `rules::cluster::balancer`: on the controller, asks all brokers for their loads and begins the moves that follow.
//!
//! Invariants:
//! - Every move is a compare-and-set, so a controller that was replaced does no harm.
//! - A single broker, and a cluster in which balancing is off, set no timer.
//!
//! Spawned by `run`.

use crate::questions::Question;
use lipno_broker::balance::{BalanceStatus, BrokerBalance, MadeMove};
use lipno_broker::broker::Broker;
use lipno_broker::lake::space;
use lipno_broker::metrics::table;
use lipno_broker::moves::has_table;
use lipno_broker::peer::ask::{self, AskError, SOON};
use lipno_broker::topics::TopicEntry;
use metadata::{BALANCE_LEVEL, Command, Image};
use protocol::ids::BrokerId;
use rules::cluster::balancer::{
    Balancer, DiskSpace, LoadReport, Look, Mode, PartitionLoad, PlannedMove, TopicLoad, Why,
};
use rules::cluster::moves::commands;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Looks in one `cluster.rebalance.patience.ms`, and the bounds of the time between two.
const LOOKS: i64 = 60;
const PAUSE_MS_MIN: i64 = 250;
const PAUSE_MS_MAX: i64 = 10_000;
/// While moves run, the next ones begin soon.
const BUSY_PAUSE_MS: i64 = 1_000;
/// The pause is at least so many times as long as a look took.
const IDLE_FACTOR: i64 = 20;
const HISTORY_MAX: usize = 200;

fn topic_load(topic: &TopicEntry) -> Option<TopicLoad> {
    let all = topic.locals().map(|replica| PartitionLoad {
        index: replica.id.partition.0,
        bytes: replica.reader().size(),
        end: replica.ends().high_watermark,
    });
    let partitions = Vec::from_iter(all.filter(|load| load.end > 0));
    let flow_bytes =
        topic.counters.bytes_in.load(Ordering::Relaxed) + topic.counters.bytes_out.load(Ordering::Relaxed);
    (!partitions.is_empty()).then_some(TopicLoad { id: topic.id, flow_bytes, partitions })
}

/// Log dirs on one file system count once.
fn disk_space(broker: &Broker) -> DiskSpace {
    let mut devices = BTreeSet::new();
    let mut all = DiskSpace::default();
    for dir in broker.replicas.dirs().iter().filter(|dir| !dir.is_failed()) {
        let is_new = std::fs::metadata(&dir.path).is_ok_and(|found| devices.insert(found.dev()));
        if let Some((free_bytes, bytes)) = space::bytes(&dir.path).filter(|_| is_new) {
            all = DiskSpace { bytes: all.bytes + bytes, free_bytes: all.free_bytes + free_bytes };
        }
    }
    all
}

/// This broker's load. One that has stepped aside tells none, so that it gets no lead back.
pub async fn report(broker: &Arc<Broker>) -> Result<LoadReport, AskError> {
    if let Some(why) = broker.slowness.why_aside() {
        return Err(AskError::Refused(why));
    }

    let broker = broker.clone();
    let count = move || {
        let topics = broker.topics.all().iter().filter_map(|topic| topic_load(topic)).collect();
        let is_ailing =
            broker.replicas.dirs().iter().any(|dir| !dir.is_failed() && dir.health.trouble().is_some());
        LoadReport { epoch: broker.epoch, disk: disk_space(&broker), is_ailing, topics }
    };
    tokio::task::spawn_blocking(count).await.map_err(AskError::refused)
}

async fn reports(broker: &Arc<Broker>, image: &Image) -> BTreeMap<BrokerId, LoadReport> {
    let live = image.brokers.keys().copied().filter(|id| image.is_live(*id));
    let asked = live.map(async |id| match id == broker.me {
        true => Some((id, tokio::time::timeout(SOON, report(broker)).await.ok()?.ok()?)),
        false => Some((id, ask::one(broker, id, &Question::Load, SOON).await.ok()?)),
    });
    futures::future::join_all(asked).await.into_iter().flatten().collect()
}

fn tell(broker: &Broker, image: &Image, one: PlannedMove) -> MadeMove {
    let id = one.change.partition;
    let topic = image.topics.get(&id.topic).map(|topic| topic.name.clone()).unwrap_or_default();
    let what = if one.why == Why::Traffic { "the lead" } else { "a replica" };
    let does = if one.why == Why::TakenBack { "goes back" } else { "moves" };
    tracing::info!(
        "balancer: {what} of {topic}-{} {does} from broker {} to {}, because {}",
        id.partition.0,
        one.from.0,
        one.to.0,
        one.sentence
    );
    table::BALANCER_MOVES.counter(&[one.why.name()]).increment(1);

    MadeMove {
        at_ms: broker.clock.now().wall_ms,
        topic,
        partition: id.partition.0,
        from: one.from.0,
        to: one.to.0,
        bytes: one.bytes,
        goal: one.why.name().into(),
        why: one.sentence,
    }
}

/// One look at the cluster, and its moves.
async fn step(broker: &Arc<Broker>, mut balancer: Balancer) -> Balancer {
    let reports = reports(broker, &broker.metadata.image()).await;
    let own = broker.clone();
    let planned = tokio::task::spawn_blocking(move || {
        let config = own.live.load().balance;
        let look = balancer.look(
            own.clock.mono_ms(),
            &own.metadata.image(),
            &reports,
            &|topic| has_table(&own, topic),
            &config,
        );
        (balancer, look)
    });
    let Ok((mut balancer, Look { mut moves, brokers, resting, crowded, notes })) = planned.await else {
        return Balancer::default();
    };

    for command in
        Vec::from_iter(commands(&Vec::from_iter(moves.iter().map(|one| one.change.clone())), false))
    {
        if let Err(why) = broker.metadata.propose(command).await {
            tracing::debug!("balancer: moves are planned again: {why}");
        }
    }
    let image = broker.metadata.image();
    balancer.begun(broker.clock.mono_ms(), &image, &mut moves);

    let mut status = broker.balance.lock();
    status.resting = resting;
    status.notes = notes;
    status.crowded = crowded.iter().map(|id| id.0).collect();
    status.brokers = Vec::from_iter(brokers.into_iter().map(|(id, load)| BrokerBalance {
        id: id.0,
        replicas: load.replicas,
        bytes: load.bytes,
        disk_percent: (load.disk_bytes > 0).then(|| (100.0 * load.fullness()).round() as u64),
        leader_bytes_per_second: load.traffic as u64,
    }));
    status.moves.extend(moves.into_iter().map(|one| tell(broker, &image, one)));
    let too_many = status.moves.len().saturating_sub(HISTORY_MAX);
    status.moves.drain(..too_many);
    balancer
}

/// Runs until Raft ends.
pub async fn run(broker: Arc<Broker>) {
    let mut images = broker.metadata.images();
    let mut balancer = Balancer::default();
    let mut watched_term = None;
    loop {
        let image = images.borrow_and_update().clone();
        let config = broker.live.load().balance;
        let is_on =
            config.mode(&image) != Mode::Off && image.brokers.len() > 1 && image.supports(BALANCE_LEVEL);
        let term = broker.metadata.leads().filter(|_| is_on);
        if std::mem::replace(&mut watched_term, term) != term {
            balancer = Balancer::default();
            let mut status = broker.balance.lock();
            status.brokers.clear();
            status.notes.clear();
        }
        if !is_on {
            if images.changed().await.is_err() {
                return;
            }
            continue;
        }

        let began_ms = broker.clock.mono_ms();
        if term.is_some() && !image.notes_placements() {
            // It is tried again at the next look.
            let _ = broker.metadata.propose(Command::RaiseLevel { level: BALANCE_LEVEL }).await;
        } else if term.is_some() {
            balancer = step(&broker, balancer).await;
        }

        let most_ms = if balancer.is_busy() { BUSY_PAUSE_MS } else { PAUSE_MS_MAX };
        let took_ms = (broker.clock.mono_ms() - began_ms).min(BUSY_PAUSE_MS);
        let pause_ms = (config.patience_ms / LOOKS).clamp(PAUSE_MS_MIN, most_ms).max(IDLE_FACTOR * took_ms);
        tokio::time::sleep(Duration::from_millis(pause_ms as u64)).await;
    }
}

/// As this broker knows it, which is complete only on the controller.
pub fn status_here(broker: &Broker) -> BalanceStatus {
    let image = broker.metadata.image();
    let mode = broker.live.load().balance.mode(&image);
    let status = broker.balance.lock().clone();

    let resting = match () {
        () if mode == Mode::Off => None,
        () if image.brokers.len() < 2 => Some("the cluster has one broker".into()),
        () if !image.supports(BALANCE_LEVEL) => {
            Some("not all brokers are upgraded, or one has level.max".into())
        }
        () => status.resting.clone(),
    };
    BalanceStatus { mode: mode.name().into(), resting, ..status }
}

/// Asks the controller.
pub async fn status(broker: &Broker) -> Result<BalanceStatus, AskError> {
    match broker.metadata.controller() {
        Some(controller) if controller != broker.me && broker.metadata.image().supports(BALANCE_LEVEL) => {
            ask::one(broker, controller, &Question::Balance, SOON).await
        }
        Some(_) => Ok(status_here(broker)),
        None => Err(AskError::NoAnswer("the metadata has no quorum: see lipno cluster status".into())),
    }
}
