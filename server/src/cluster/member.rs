//! One incarnation of a broker in the cluster's metadata: Raft's thread, the registration, and the controlled shutdown.
//!
//! Invariants:
//! - Each command names this incarnation, so it may be repeated after an unknown outcome.
//! - A start waits for a quorum indefinitely; a stop never does.
//!
//! Used by `run`.

use super::entry::{Entry, WaitsFor};
use super::notes;
use crate::cluster::controller;
use crate::identity::{self, Found, Identity, random_uuid};
use crate::run::{StartError, other};
use lipno_broker::broker::Broker;
use lipno_broker::clock::Clock;
use lipno_broker::config::{BrokerConfig, Secret};
use lipno_broker::limits;
use metadata::{BrokerState, Command, Image, Outcome};
use protocol::Uuid;
use protocol::ids::BrokerId;
use raft::{Cluster, Metadata, MetadataError, PeerPort, Start, Times};
use rules::cluster::boot;
use rules::cluster::controller::Controller;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::RealDisk;
use storage::dir::Meta;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// Before a command is proposed again.
const PAUSE: Duration = Duration::from_millis(50);

/// The callback for each new image, once it is set.
pub type OnImage = Arc<OnceLock<Box<dyn Fn(&Arc<Image>) + Send + Sync>>>;

/// A broker whose Raft node runs; dropping this ends Raft's thread.
pub struct Member {
    pub metadata: Metadata,
    pub incarnation: Uuid,
    pub on_image: OnImage,
    /// The cluster's secret, which a join may have changed.
    pub secret: Secret,
    identity: Identity,
    waits_for: WaitsFor,
    _keep: oneshot::Sender<()>,
}

/// Starts Raft's own thread, which touches no log of a partition. It ends when the sender is dropped, or this future.
async fn start_raft(
    start: Start<RealDisk>,
    cluster: Cluster,
    judge: Controller,
    clock: Clock,
) -> Result<(Metadata, oneshot::Sender<()>), StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(other)?;
    let (tell, told) = oneshot::channel();
    let (keep, kept) = oneshot::channel::<()>();
    let life = async move {
        let started = Metadata::start_in(start, cluster).await;
        let metadata = started.as_ref().ok().cloned();
        if tell.send(started).is_ok()
            && let Some(metadata) = metadata
        {
            tokio::spawn(controller::run(metadata.clone(), judge, clock));
            let why = metadata.failed().await;
            // What was proposed last may or may not be on disk: only a restart can tell.
            tracing::error!("cluster metadata failed: {why}; stopping");
            std::process::exit(1);
        }
    };
    let run = move || {
        runtime.block_on(async move {
            tokio::select! {
                _ = kept => {}
                () = life => {}
            }
        });
    };
    std::thread::Builder::new().name("raft".into()).spawn(run).map_err(other)?;
    Ok((told.await.map_err(|_| other("the Raft thread ended early"))??, keep))
}

/// Refuses to start if a log dir of the last start is missing: its disk may be unmounted, and its partitions must not start
/// empty.
fn check_dirs(config: &BrokerConfig, identity: &Identity, image: &Image) -> Result<(), StartError> {
    // A new disk that the cluster took in the place of a lost one is known to be empty.
    let last = image.brokers.get(&BrokerId(config.node_id)).filter(|b| b.raft_node == identity.raft_node);
    let before = last.map(|b| b.log_dirs.as_slice()).unwrap_or_default();
    let is_lost =
        |id: &&Uuid| !identity.log_dirs.contains(id) && !config.log_dirs_forget.contains(&id.to_string());
    let Some(id) = before.iter().find(is_lost).filter(|_| !image.topics.is_empty()) else { return Ok(()) };
    // Looks in the data folder's other layout first, so that the error does not advise forgetting data that is there.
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

/// Warns if `cluster.id` differs from the folder's, because the wrong volume may be mounted.
fn tell_other_cluster(config: &BrokerConfig, identity: &Identity) {
    if let Some(id) = config.cluster_id.as_ref().filter(|id| **id != identity.cluster_id) {
        let (dir, found) = (config.metadata_log_dir.display(), &identity.cluster_id);
        tracing::warn!("configs: cluster.id={id} is ignored, because {dir} belongs to cluster {found}");
    }
}

/// A single broker needs its secret only for brokers that may join, so it goes on if the secret cannot be written.
fn keep_secret(config: &BrokerConfig, entry: &Entry) {
    if let Err(why) = notes::write_secret(&config.metadata_log_dir, &entry.secret) {
        tracing::warn!("no broker can join this one, because its secret cannot be written: {why}");
    }
}

impl Member {
    /// Founds, joins or rejoins the cluster, and waits for its quorum. `config` gets the node id that the cluster knows.
    pub async fn start(
        config: &mut BrokerConfig,
        found: Option<Found>,
        mut entry: Entry,
        mut port: PeerPort,
        clock: Clock,
        waits_for: WaitsFor,
    ) -> Result<Member, StartError> {
        let incarnation = random_uuid();
        let meta = match found {
            Some(found) => found.meta,
            None => entry.meet(config, &mut port, incarnation, &waits_for).await?,
        };
        config.take_node_id(meta.node_id);
        let identity = identity::identify(config, meta)?;
        tell_other_cluster(config, &identity);
        let (me, on_image) = (BrokerId(config.node_id), OnImage::default());
        let told = on_image.clone();
        let start = Start {
            disk: Arc::new(RealDisk),
            dir: config.metadata_log_dir.clone(),
            raft_node: identity.raft_node,
            listener: Arc::new(move |image| told.get().into_iter().for_each(|tell| tell(image))),
            may_form: !identity.has_logs,
        };
        let cluster = Cluster {
            port,
            cluster_id: identity.cluster_id.clone(),
            broker: me,
            incarnation,
            waits_for: waits_for.clone(),
            times: Times {
                heartbeat_ms: config.cluster.heartbeat_interval_ms,
                voter_replace_ms: config.cluster.voter_replace_ms,
            },
        };
        let judge = Controller::new(me, incarnation, controller::settings(&config.cluster));
        let (metadata, _keep) = start_raft(start, cluster, judge, clock).await?;
        if entry.is_secret_new && metadata.is_alone() {
            keep_secret(config, &entry);
        }
        Ok(Member { metadata, incarnation, on_image, secret: entry.secret, identity, waits_for, _keep })
    }

    /// `None` if the outcome is unknown, or nobody took the command.
    async fn propose(&self, command: Command) -> Result<Option<Outcome>, StartError> {
        match self.metadata.propose(command).await {
            Ok(outcome) => Ok(Some(outcome)),
            Err(e @ (MetadataError::NotLeader | MetadataError::Unknown(_))) => {
                let missing = super::status::missing(&self.metadata.image(), &self.metadata.quorum());
                let what = format!("waiting for the metadata quorum ({e}): {}", missing.join("; "));
                tracing::warn!("{what}");
                *self.waits_for.lock() = what;
                sleep(PAUSE).await;
                Ok(None)
            }
            Err(e) => Err(e.into()),
        }
    }

    /// Returns the broker epoch of this start. From then on the image has everything that was committed before.
    pub async fn register(
        &self,
        config: &BrokerConfig,
        listeners: Vec<metadata::Listener>,
        http: String,
    ) -> Result<i64, StartError> {
        let (me, identity) = (BrokerId(config.node_id), &self.identity);
        let registration = metadata::Broker {
            incarnation: self.incarnation,
            listeners,
            rack: config.rack.clone(),
            log_dirs: identity.log_dirs.clone(),
            raft_node: identity.raft_node,
            http,
            defaults: metadata::Policy::of(&config.set),
            level: config.cluster.level,
            raises: Some(config.cluster.raises_replication),
            ..metadata::Broker::default()
        };
        // A no-op in a formatted cluster, but afterwards the image is current enough for `check_dirs`.
        if self.metadata.image().brokers.get(&me).is_none_or(|b| b.log_dirs != identity.log_dirs) {
            let balances = config.cluster.level >= metadata::BALANCE_LEVEL;
            let format = Command::FormatCluster { cluster_id: identity.cluster_id.clone(), balances };
            while self.propose(format.clone()).await?.is_none() {}
        }
        loop {
            let image = self.metadata.image();
            if let Some(epoch) = boot::epoch(&image, me, self.incarnation) {
                *self.waits_for.lock() = "it opens its logs".into();
                return Ok(epoch);
            }
            check_dirs(config, identity, &image)?;
            let outcome = self.propose(boot::register(&image, me, &registration)).await?;
            if let Some(why) = outcome.as_ref().and_then(boot::refusal) {
                return Err(other(format!("the cluster does not take this broker: {why}")));
            }
        }
    }

    /// Proposes this broker's ACL settings. Waits while any broker runs a release that is too old to follow them.
    pub async fn ask_for_acls(&self, config: &BrokerConfig, epoch: i64) -> Result<(), StartError> {
        let (me, wish) = (BrokerId(config.node_id), &config.security.acls);
        loop {
            match rules::security::access::wish(&self.metadata.image(), me, epoch, wish) {
                Ok(None) => break,
                Ok(Some(command)) => {
                    if let Some(Outcome::Refused(why)) = self.propose(command).await? {
                        return Err(other(format!(
                            "the cluster does not take this broker's settings for ACLs: {why}"
                        )));
                    }
                }
                Err(why) => {
                    let what = format!("waiting to turn ACLs on: {why}");
                    if std::mem::replace(&mut *self.waits_for.lock(), what.clone()) != what {
                        tracing::warn!("{what}");
                    }
                    sleep(PAUSE).await;
                }
            }
        }
        for remark in rules::security::access::remarks(
            &self.metadata.image().security,
            wish,
            config.security.has_login(),
        ) {
            tracing::warn!("{remark}");
        }
        Ok(())
    }

    /// Proposes `boot::ready`'s command until the partitions have taken over an image with it.
    pub async fn ready(&self, me: BrokerId, command: Command) -> Result<(), StartError> {
        loop {
            match self.propose(command.clone()).await? {
                Some(Outcome::Refused(why)) => {
                    return Err(other(format!(
                        "another process has registered as node {} meanwhile: {why}",
                        me.0
                    )));
                }
                Some(_) => return Ok(()),
                None => {}
            }
        }
    }
}

async fn retire(broker: &Broker) -> Result<(), MetadataError> {
    let is_open = |b: &metadata::Broker| b.epoch == broker.epoch && b.state != BrokerState::Retired;
    while broker.metadata.image().brokers.get(&broker.me).is_some_and(is_open) {
        match broker.metadata.propose(Command::RetireBroker { id: broker.me, epoch: broker.epoch }).await {
            Ok(_) => break,
            Err(MetadataError::NotLeader | MetadataError::Unknown(_)) => sleep(PAUSE).await,
            Err(e) => return Err(e),
        }
    }
    Ok(())
}

/// Hands this broker's partitions to other leaders. No produce waits for acks at that moment, unless followers are slow.
pub async fn hand_over(broker: &Broker) {
    if !broker.metadata.image().registered().any(|(id, b)| id != broker.me && b.is_live()) {
        return;
    }
    // The controller's role goes first, because writes continue meanwhile, and a controller that stays tells the new leaders.
    if broker.metadata.hand_over().await {
        tracing::info!("this broker has handed the controller's work over");
    }
    broker.replicas.hold_writes().await;
    let retired = timeout(Duration::from_millis(limits::RETIRE_MS_MAX), retire(broker)).await;
    broker.replicas.release_writes();
    let why = match retired {
        Ok(Ok(())) => return tracing::info!("this broker has handed its partitions over"),
        Ok(Err(e)) => e.to_string(),
        Err(_) => "the metadata quorum did not answer in time".into(),
    };
    tracing::warn!("stopping without a hand-over of partitions: {why}");
}
