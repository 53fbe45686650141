//! Starting and stopping a broker: folders, metadata, logs, threads, listeners, in this order.
//!
//! Invariants: nothing is served before every log is recovered; a folder in use, or of another cluster or node, is
//! refused before anything in it changes; stopping writes checkpoints.

use crate::broker::Broker;
use crate::cleaner::Cleaner;
use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::config::dynamic::Live;
use crate::groups::{self, Call, Groups};
use crate::http::{self, HttpThread};
use crate::identity::{self, Identity, random_uuid};
use crate::listen::{self, Bound};
use crate::net::admission::Net;
use crate::net::listener::{self, Accepted};
use crate::replicas::{Dir, Replicas};
use crate::transactions::{self, Txns};
use crate::{housekeeping, limits, metrics, tier_link};
use protocol::Uuid;
use protocol::ids::BrokerId;
use raft::{Command, Image, Metadata, Start};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::OnceLock;
use std::time::Duration;
use storage::RealDisk;
use storage::dir::{DirLock, LogDir, Meta};
use storage::journal::Settings;
use tokio::sync::mpsc;

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("{0}")]
    Dir(#[from] storage::dir::DirError),
    #[error("{0}")]
    Metadata(#[from] raft::MetadataError),
    #[error("{0}")]
    Log(#[from] storage::LogError),
    #[error("{0}")]
    Other(String),
}

fn other(e: impl std::fmt::Display) -> StartError {
    StartError::Other(e.to_string())
}

/// A broker that serves.
pub struct Running {
    pub broker: Arc<Broker>,
    pub addresses: Vec<SocketAddr>,
    pub http: SocketAddr,
    pub net: Arc<Net>,
    lake: Arc<crate::lake::Lake>,
    /// The network threads live as long as these.
    threads: Vec<mpsc::Sender<Accepted>>,
    dirs: Vec<(Arc<Dir>, std::thread::JoinHandle<()>)>,
    cleaner: Cleaner,
    accepting: Vec<tokio::task::JoinHandle<()>>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
    http_thread: HttpThread,
    _locks: Vec<DirLock>,
    _raft: RaftThread,
}

/// Raft's own thread: it touches no log of a partition.
struct RaftThread(
    #[expect(dead_code, reason = "dropping it ends the thread")] tokio::sync::oneshot::Sender<()>,
);

type OnImage = Arc<OnceLock<Box<dyn Fn(&Arc<Image>) + Send + Sync>>>;

async fn start_metadata(
    config: &BrokerConfig,
    identity: &Identity,
    on_image: OnImage,
) -> Result<(Metadata, RaftThread), StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(other)?;
    let listener: Arc<dyn Fn(&Arc<Image>) + Send + Sync> = Arc::new(move |image| {
        if let Some(f) = on_image.get() {
            f(image);
        }
    });
    let dir = config.metadata_log_dir.clone();
    let raft_node = identity.raft_node;
    let start = Start { disk: Arc::new(RealDisk), dir, raft_node, listener, may_form: !identity.has_logs };
    let (tx, rx) = tokio::sync::oneshot::channel();
    let (keep, kept) = tokio::sync::oneshot::channel::<()>();
    std::thread::Builder::new()
        .name("raft".into())
        .spawn(move || {
            runtime.block_on(async move {
                let started = Metadata::start(start).await;
                let metadata = started.as_ref().ok().cloned();
                if tx.send(started).is_ok()
                    && let Some(metadata) = metadata
                {
                    tokio::select! {
                        // The broker lets go of its end.
                        _ = kept => {}
                        why = metadata.failed() => {
                            // What was proposed last may or may not be on disk: only a restart can tell.
                            tracing::error!("cluster metadata failed: {why}; stopping");
                            std::process::exit(1);
                        }
                    }
                }
            });
        })
        .map_err(other)?;
    let metadata = rx.await.map_err(|_| StartError::Other("the Raft thread ended early".into()))??;
    Ok((metadata, RaftThread(keep)))
}

fn open_dirs(config: &BrokerConfig) -> Result<Vec<Arc<Dir>>, StartError> {
    let only = config.log_dirs.len() == 1;
    config
        .log_dirs
        .iter()
        .map(|path| {
            let on_failure = move |why: &str| {
                if only {
                    // Nothing can be served any more; a restart recovers what is on disk.
                    tracing::error!("{why}: the only log dir failed, stopping");
                    std::process::exit(1);
                }
            };
            let dir = LogDir::open(Arc::new(RealDisk), path, on_failure, metrics::sync_round)?;
            dir.set_journal(Settings { salt: uuid::Uuid::new_v4().as_u64_pair().0, ..Settings::default() });
            Ok(Arc::new(dir))
        })
        .collect()
}

/// A log dir of the last start that is not here is a disk that is not mounted: its partitions must not start empty.
fn check_dirs(config: &BrokerConfig, identity: &Identity, image: &Image) -> Result<(), StartError> {
    let before =
        image.brokers.get(&BrokerId(config.node_id)).map(|b| b.log_dirs.as_slice()).unwrap_or_default();
    let is_lost =
        |id: &&Uuid| !identity.log_dirs.contains(id) && !config.log_dirs_forget.contains(&id.to_string());
    let Some(id) = before.iter().find(is_lost).filter(|_| !image.topics.is_empty()) else { return Ok(()) };
    // Nobody must be told to forget data that is only in the folder's other layout.
    let near = [config.data_dir.clone(), config.data_dir.join("logs")];
    let found =
        near.iter().find(|dir| matches!(Meta::read(&RealDisk, dir), Ok(Some(m)) if m.directory_id == *id));
    let advice = match found {
        Some(dir) => format!("it is {}: add that to log.dirs. Only to give up", dir.display()),
        None => "is a disk not mounted? To go on without".to_string(),
    };
    Err(StartError::Other(format!(
        "the log dir with directory.id={id} of the last start is not among log.dirs ({}): {advice} what was in it, \
         set log.dirs.forget={id}",
        config.log_dirs.iter().map(|d| d.display().to_string()).collect::<Vec<_>>().join(", ")
    )))
}

/// Another id than the folder's may mean that the wrong volume is mounted.
fn tell_other_cluster(config: &BrokerConfig, identity: &Identity) {
    if let Some(id) = config.cluster_id.as_ref().filter(|id| **id != identity.cluster_id) {
        let (dir, found) = (config.metadata_log_dir.display(), &identity.cluster_id);
        tracing::warn!("configs: cluster.id={id} is ignored, because {dir} belongs to cluster {found}");
    }
}

/// Starts a broker; returns once it serves.
pub async fn start(config: BrokerConfig) -> Result<Running, StartError> {
    config.tell_remarks();
    let clock = Clock::new();
    let recorder = metrics::install().map_err(other)?;
    let locks = identity::hold(&config)?;
    let bound = listen::bind(&config).await?;
    let http_sockets = listen::bind_http(&config.http_listeners).await?;
    let first = http_sockets.first().ok_or_else(|| other("http.listeners: the name has no address"))?;
    let http = listen::address(&config.http_listeners, first).map_err(other)?;
    // After what may still end the start: a new cluster is told once.
    let identity = identity::identify(&config)?;
    tell_other_cluster(&config, &identity);
    let on_image: OnImage = Arc::default();
    let (metadata, raft_thread) = start_metadata(&config, &identity, on_image.clone()).await?;
    // Changes nothing in a formatted cluster; after it the image has everything that was committed before.
    metadata.propose(Command::FormatCluster { cluster_id: identity.cluster_id.clone() }).await?;
    check_dirs(&config, &identity, &metadata.image())?;
    let registration = raft::Broker {
        incarnation: random_uuid(),
        epoch: 0,
        listeners: listen::advertised(&config, &bound)?,
        rack: config.rack.clone(),
        log_dirs: identity.log_dirs.clone(),
        raft_node: identity.raft_node,
    };
    // Committed last of all that is in the log: after it the image is complete.
    metadata.propose(Command::RegisterBroker { id: BrokerId(config.node_id), broker: registration }).await?;
    let dirs = open_dirs(&config)?;
    let live = Arc::new(Live::new(&config));
    let replicas = Arc::new(Replicas::new(BrokerId(config.node_id), live.clone(), dirs.clone()));
    let (groups, calls) = Groups::channel();
    let (txns, txn_calls) = Txns::channel();
    follow_images(&on_image, &replicas, &groups, clock);
    replicas.refuse_unknown(&metadata.image()).map_err(StartError::Other)?;
    replicas.recover(&metadata.image(), clock.now())?;
    let broker = Arc::new(Broker::new(config, live.clone(), clock, metadata, replicas, groups, txns));
    let lake = crate::lake::prepare(&broker).await.map_err(other)?;
    let dir_threads = dirs.into_iter().map(dir_thread).collect::<Result<Vec<_>, _>>()?;
    let cleaner = Cleaner::start(broker.clone()).map_err(other)?;
    let tasks = vec![
        tokio::spawn(groups::run(broker.clone(), calls)),
        tokio::spawn(transactions::run(broker.clone(), txn_calls)),
        tokio::spawn(housekeeping::run(broker.clone())),
        tokio::spawn(tier_link::run(broker.clone(), lake.clone())),
        tokio::spawn(crate::lake::upkeep::run(broker.clone(), lake.clone())),
    ];
    let net = Net::new(live, broker.metrics.connections.clone());
    let (addresses, accepting, threads) = serve(&broker, &net, bound)?;
    let service = http::service(broker.clone(), lake.clone(), recorder);
    let http_thread = HttpThread::start(http_sockets, service).map_err(other)?;
    let (dirs, _raft, _locks) = (dir_threads, raft_thread, locks);
    Ok(Running {
        broker,
        addresses,
        http,
        net,
        lake,
        threads,
        dirs,
        cleaner,
        accepting,
        tasks,
        http_thread,
        _locks,
        _raft,
    })
}

/// Every new image reaches the partitions before the proposer of the change hears of it.
fn follow_images(on_image: &OnImage, replicas: &Arc<Replicas>, groups: &Groups, clock: Clock) {
    let (replicas, groups) = (replicas.clone(), groups.clone());
    let set = on_image.set(Box::new(move |image| {
        let gone = replicas.apply(image, clock.now());
        for topic in gone {
            groups.tell(Call::TopicDeleted { topic });
        }
    }));
    debug_assert!(set.is_ok());
}

fn dir_thread(dir: Arc<Dir>) -> Result<(Arc<Dir>, std::thread::JoinHandle<()>), StartError> {
    let runner = dir.clone();
    let handle =
        std::thread::Builder::new().name("log-dir".into()).spawn(move || runner.run()).map_err(other)?;
    Ok((dir, handle))
}

type Serving = (Vec<SocketAddr>, Vec<tokio::task::JoinHandle<()>>, Vec<mpsc::Sender<Accepted>>);

fn serve(broker: &Arc<Broker>, net: &Arc<Net>, bound: Bound) -> Result<Serving, StartError> {
    let cores = std::thread::available_parallelism().map_or(1, |n| n.get());
    let n = if broker.config.num_network_threads == 0 { cores } else { broker.config.num_network_threads };
    let threads = (0..n)
        .map(|i| listener::network_thread(broker.clone(), i))
        .collect::<std::io::Result<Vec<_>>>()
        .map_err(other)?;
    let mut addresses = Vec::new();
    let mut accepting = Vec::new();
    for (index, (listener, l)) in bound.into_iter().enumerate() {
        addresses.push(listen::address(&listener, &l).map_err(other)?);
        let task = listener::accept(broker.clone(), net.clone(), l, index, threads.clone());
        accepting.push(tokio::spawn(task));
    }
    Ok((addresses, accepting, threads))
}

impl Running {
    /// Takes no more connections and requests, answers those in flight, writes checkpoints, leaves Raft.
    pub async fn stop(self) {
        for t in &self.accepting {
            t.abort();
        }
        // Not waited for: a coordinator that is stuck must not hold the stop up.
        self.broker.groups.tell(Call::Drain);
        let left = self.net.drain(Duration::from_millis(limits::DRAIN_MS_MAX)).await;
        if left > 0 {
            tracing::warn!("{left} connections did not end in time and are cut off");
        }
        drop(self.threads);
        if tokio::time::timeout(Duration::from_millis(limits::LAKE_STOP_MS_MAX), self.lake.stop())
            .await
            .is_err()
        {
            tracing::info!(
                "a job of the lake did not end in time and is cut off; it is done again after the start"
            );
        }
        for t in &self.tasks {
            t.abort();
        }
        let (cleaner, http) = (self.cleaner, self.http_thread);
        let stop = move || {
            http.stop();
            cleaner.stop();
        };
        if tokio::task::spawn_blocking(stop).await.is_err() {
            tracing::error!("the log cleaner was not waited for");
        }
        for (dir, thread) in self.dirs {
            dir.queue.stop();
            let joined = tokio::task::spawn_blocking(move || thread.join()).await;
            if !matches!(joined, Ok(Ok(()))) {
                tracing::error!("a log dir's thread ended badly");
            }
        }
        self.broker.metadata.stop().await;
    }
}
