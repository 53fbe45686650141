//! Starting and stopping a broker: keys, folders, ports, metadata, registration, logs, threads, roles, clients, in this order.
//!
//! Invariants:
//! - Nothing is served before every log is recovered.
//! - A folder that is in use, or of another cluster or node, is refused before anything in it changes.
//! - A stop commits and saves, hands partitions over and writes checkpoints.

use crate::admin::socket::Socket;
use crate::admin::start::{Files, keep_closed};
use crate::cluster;
use crate::cluster::entry::{Entry, WaitsFor};
use crate::cluster::member::{self, Member};
use crate::http::{self, HttpThread, Starting};
use crate::identity;
use crate::import::{self, Imports};
use crate::listen::{self, Bound};
use crate::mirror::{self, Mirrors};
use crate::questions::{self, Answerers};
use crate::sql::{self, Sql};
use lake::service::state::LakeService;
use lake::table::lake::Lake;
use lipno_broker::broker::Broker;
use lipno_broker::cleaner::Cleaner;
use lipno_broker::clock::Clock;
use lipno_broker::config::dynamic::Live;
use lipno_broker::config::{BrokerConfig, ListenerAddress, Secret};
use lipno_broker::connection::listener::{self, NetworkThread};
use lipno_broker::coordinator::Coordinators;
use lipno_broker::groups::Groups;
use lipno_broker::net::admission::Net;
use lipno_broker::replicas::{Dir, Replicas, open_dir};
use lipno_broker::security::issuer::Issuer;
use lipno_broker::security::{audit, tls};
use lipno_broker::transactions::{Txns, hanging};
use lipno_broker::{housekeeping, limits, metrics, peer};
use metadata::Command;
use protocol::ids::BrokerId;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use storage::dir::DirLock;
use storage::journal::Settings;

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

pub(crate) fn other(e: impl std::fmt::Display) -> StartError {
    StartError::Other(e.to_string())
}

/// A broker that serves.
pub struct Running {
    pub broker: Arc<Broker>,
    pub addresses: Vec<SocketAddr>,
    pub http: SocketAddr,
    pub net: Arc<Net>,
    lake: Arc<LakeService>,
    imports: Arc<Imports>,
    mirrors: Arc<Mirrors>,
    /// The network threads live as long as these.
    threads: Vec<NetworkThread>,
    dirs: Vec<(Arc<Dir>, std::thread::JoinHandle<()>)>,
    cleaner: Cleaner,
    coordinators: Coordinators,
    accepting: Vec<tokio::task::JoinHandle<()>>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
    http_threads: Vec<HttpThread>,
    audit: audit::Writer,
    admin: Option<Socket>,
    _locks: Vec<DirLock>,
    _member: Member,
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
            let dir = open_dir(path, Box::new(on_failure))?;
            dir.set_journal(Settings { salt: uuid::Uuid::new_v4().as_u64_pair().0, ..Settings::default() });
            Ok(Arc::new(dir))
        })
        .collect()
}

/// Opens the logs of a registered broker. The command says what was found, and makes the broker live.
fn open_logs(
    config: &BrokerConfig,
    live: &Arc<Live>,
    member: &Member,
    epoch: i64,
    clock: Clock,
) -> Result<(Arc<Replicas>, Command), StartError> {
    let (me, dirs) = (BrokerId(config.node_id), open_dirs(config)?);
    let replicas = Arc::new(Replicas::new(me, member.incarnation, &config.cluster, live.clone(), dirs));
    replicas.authorizer.set_max_age_ms(config.security.rules_max_age_ms);
    // Every new image reaches the partitions before the proposer of the change hears of it.
    let (following, close) = (replicas.clone(), Arc::new(keep_closed(config)));
    let closing = close.clone();
    let set = member.on_image.set(Box::new(move |image| {
        closing(&image.security);
        following.follow(image, clock.now());
    }));
    debug_assert!(set.is_ok());
    let image = member.metadata.image();
    close(&image.security);
    replicas.refuse_unknown(&image).map_err(StartError::Other)?;
    let found = replicas.recover(&image, clock.now())?;
    cluster::forgotten::tell_losses(&image, me, &found);
    Ok((replicas, rules::cluster::boot::ready(&image, me, epoch, found)))
}

/// Starts a broker; returns once it serves. A member of a cluster waits for a quorum, however long that takes.
pub async fn start(mut config: BrokerConfig) -> Result<Running, StartError> {
    config.tell_remarks();
    let clock = Clock::new();
    let recorder = metrics::install().map_err(other)?;
    let files = Files::read(&config, clock.now().wall_ms).map_err(other)?;
    let _locks = identity::hold(&config)?;
    let found =
        crate::restore::refusal(&config).map_or_else(|| identity::look(&config), |why| Err(other(why)))?;
    // Before the ports: of brokers that start together, the one that the others join gets the usual ones.
    let entry = Entry::find(&config, found.as_ref()).await.map_err(StartError::Other)?;
    let bound = listen::bind(&config).await?;
    let ports = listen::bind_ports(&config).await?;
    let (waits_for, http) = (WaitsFor::default(), ports.http_address);
    let mut starting = Starting::new(&config, ports.http, waits_for.clone(), files.http.clone());
    let port =
        entry.port(&config, ports.peer, ports.advertised_peer.clone(), files.peer.clone()).map_err(other)?;
    let member = starting.during(Member::start(&mut config, found, entry, port, clock, waits_for)).await?;
    let listeners = listen::advertised(&config, &bound)?;
    let epoch = starting.during(member.register(&config, listeners, ports.advertised_http)).await?;
    let (node, cluster_id) = (config.node_id, member.metadata.image().cluster_id.clone());
    tracing::info!("node {node} of cluster {cluster_id}: peers {}, http {http}", ports.advertised_peer);
    starting.during(member.ask_for_acls(&config, epoch)).await?;
    let live = Arc::new(Live::new(&config));
    let (replicas, ready) = open_logs(&config, &live, &member, epoch, clock)?;
    let ((groups, group_calls), (txns, txn_calls)) = (Groups::channel(), Txns::channel());
    let (metadata, incarnation) = (member.metadata.clone(), member.incarnation);
    let broker =
        Broker::new(config, live.clone(), clock, metadata, incarnation, epoch, replicas, groups, txns);
    let broker = Arc::new(broker);
    broker.compare_clocks();
    let lake = lake::service::start::prepare(&broker, &member.secret).await.map_err(other)?;
    let relayed = http::relay::Relayed::default();
    let imports = Arc::<Imports>::default();
    let mirrors = Mirrors::new(&broker, &member.secret);
    let answerers = Answerers {
        imports: Arc::downgrade(&imports),
        mirrors: Arc::downgrade(&mirrors),
        relayed: relayed.clone(),
    };
    questions::listen(&broker, &lake, answerers);
    let dirs = broker.replicas.dirs().iter().cloned().map(dir_thread).collect::<Result<Vec<_>, _>>()?;
    let threads = network_threads(&broker)?;
    let mut tasks = vec![peer::start(&broker, &threads), tokio::spawn(cluster::watch::run(broker.clone()))];
    tasks.extend(tls::watch(broker.clone(), files.certificates()).map_err(other)?);
    tasks.extend(start_issuer(&broker, &files, &member.secret));
    starting.during(files.import_users(&broker)).await.map_err(other)?;
    starting.during(member.ready(broker.me, ready)).await?;
    let audit = audit::start(&broker).map_err(other)?;
    let coordinators = Coordinators::start(broker.clone(), group_calls, txn_calls).map_err(other)?;
    let cleaner = Cleaner::start(broker.clone()).map_err(other)?;
    let sql = Sql::new();
    tasks.extend(background_tasks(&broker, &lake, &sql, &imports, &mirrors));
    let net = Net::new(live, broker.metrics.connections.clone());
    let (addresses, accepting) = serve(&broker, &net, bound, &files, &threads)?;
    let service = http::service(
        broker.clone(),
        lake.clone(),
        sql.clone(),
        imports.clone(),
        mirrors.clone(),
        recorder,
        &member.secret,
        files.issuer.clone(),
        &relayed,
    );
    let mut http_threads = Vec::from_iter(start_sql(&broker, &sql, &files, &service, &mut tasks));
    http_threads.push(starting.serve(service).map_err(other)?);
    Ok(Running {
        admin: Socket::open(&broker),
        broker,
        addresses,
        http,
        net,
        lake,
        imports,
        mirrors,
        threads,
        dirs,
        cleaner,
        coordinators,
        accepting,
        tasks,
        http_threads,
        audit,
        _locks,
        _member: member,
    })
}

/// Makes the verifier of tokens and reads its keys, if there is an identity provider.
fn start_issuer(broker: &Arc<Broker>, files: &Files, secret: &Secret) -> Option<tokio::task::JoinHandle<()>> {
    let config = broker.config.security.issuer.clone()?;
    broker.issuer.get_or_init(|| Issuer::new(config, secret.clone(), broker.clock));
    Some(tokio::spawn(crate::oidc::keys::run(broker.clone(), files.issuer.clone()?)))
}

/// Starts `lipno-sql` and serves its private port, if it is to run.
fn start_sql(
    broker: &Broker,
    sql: &Arc<Sql>,
    files: &Files,
    service: &http::Service,
    tasks: &mut Vec<tokio::task::JoinHandle<()>>,
) -> Option<HttpThread> {
    let mut serve = |(private, task): (sql::Private, _)| {
        tasks.push(task);
        HttpThread::start(vec![private.listener], service.private(private.secret), None)
    };
    let started = sql.start(broker, files.for_sql()).and_then(|started| started.map(&mut serve).transpose());
    started.unwrap_or_else(|e| {
        sql.give_up(format!("lipno-sql cannot be started: {e}"));
        None
    })
}

/// What runs by itself on a broker that is ready.
fn background_tasks(
    broker: &Arc<Broker>,
    lake: &Arc<LakeService>,
    sql: &Arc<Sql>,
    imports: &Arc<Imports>,
    mirrors: &Arc<Mirrors>,
) -> Vec<tokio::task::JoinHandle<()>> {
    let found = hanging::Found::default();
    let mut tasks = vec![
        housekeeping::start(broker.clone()),
        tokio::spawn(cluster::symptoms::run(
            broker.clone(),
            lake.clone(),
            sql.clone(),
            imports.clone(),
            mirrors.clone(),
            found.clone(),
        )),
        tokio::spawn(import::run(broker.clone(), imports.clone())),
        tokio::spawn(mirror::run(broker.clone(), mirrors.clone())),
        tokio::spawn(hanging::run(broker.clone(), found)),
        tokio::spawn(crate::heal::run(broker.clone(), lake.cold.clone())),
        tokio::spawn(cluster::mover::run(broker.clone())),
        tokio::spawn(cluster::balancer::run(broker.clone())),
    ];
    if broker.config.lake.reads_table_always {
        tasks.push(tokio::spawn(lipno_broker::lake::commit_waiters::run(broker.clone())));
    }
    tasks.extend(lake::service::start::start(broker, lake));
    tasks
}

fn dir_thread(dir: Arc<Dir>) -> Result<(Arc<Dir>, std::thread::JoinHandle<()>), StartError> {
    let runner = dir.clone();
    let handle =
        std::thread::Builder::new().name("log-dir".into()).spawn(move || runner.run()).map_err(other)?;
    Ok((dir, handle))
}

fn network_threads(broker: &Arc<Broker>) -> Result<Vec<NetworkThread>, StartError> {
    let cores = std::thread::available_parallelism().map_or(1, |n| n.get());
    let n = if broker.config.num_network_threads == 0 { cores } else { broker.config.num_network_threads };
    (0..n).map(|i| listener::network_thread(broker.clone(), i).map_err(other)).collect()
}

type Serving = (Vec<SocketAddr>, Vec<tokio::task::JoinHandle<()>>);

fn serve(
    broker: &Arc<Broker>,
    net: &Arc<Net>,
    bound: Bound,
    files: &Files,
    threads: &[NetworkThread],
) -> Result<Serving, StartError> {
    let mut addresses = Vec::new();
    let mut accepting = Vec::new();
    for (index, (listener, l)) in bound.into_iter().enumerate() {
        addresses.push(listen::address(&listener, &l).map_err(other)?);
        let listener_config = files.listener_config(&broker.config, index, &listener.name).map_err(other)?;
        accepting.push(listener::start(broker.clone(), net.clone(), l, listener_config, threads.to_vec()));
    }
    Ok((addresses, accepting))
}

impl Running {
    pub fn lake(&self) -> &Lake {
        &self.lake.shared
    }

    /// The console's address for a browser on this machine; `None` if it is switched off.
    pub fn console(&self) -> Option<String> {
        let config = &self.broker.config;
        let address = ListenerAddress { port: self.http.port(), ..config.http_listeners.clone() };
        address.url().filter(|_| config.console.is_on).map(|url| url + "/")
    }

    /// Hands partitions over, takes no more connections and requests, answers those in flight, writes checkpoints, leaves Raft.
    pub async fn stop(self) {
        self.imports.stop();
        self.mirrors.stop();
        let last_save = lake::jobs::saves::last::begin(&self.broker, &self.lake.saves).await;
        let began = self.broker.clock.instant_now();
        drop(self.admin);
        sql::forget(&self.broker.config);
        self.audit.settle().await;
        member::hand_over(&self.broker).await;
        for t in &self.accepting {
            t.abort();
        }
        // Not waited for: a coordinator that is stuck must not hold the stop up.
        self.broker.groups.drain();
        let left =
            self.net.drain(Duration::from_millis(limits::DRAIN_MS_MAX).saturating_sub(began.elapsed())).await;
        if left > 0 {
            tracing::warn!("{left} connections did not end in time and are cut off");
        }
        self.audit.stop().await;
        if let Some(last_save) = last_save {
            last_save.finish(&self.broker, &self.lake.saves).await;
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
        let (cleaner, http, coordinators) = (self.cleaner, self.http_threads, self.coordinators);
        let stop = move || {
            http.into_iter().for_each(HttpThread::stop);
            coordinators.stop();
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
