//! Startup: from a folder to a node that is a member of its cluster and has the cluster's metadata.
//!
//! Invariants:
//! - The peer port listens before any waiting, because brokers that start together would otherwise wait for each other.
//! - A broker that is alone leads at once.
//! - A folder that has joined a cluster never founds one.

use crate::admission;
use crate::campaign::LEASE_MS;
use crate::discovery::{Joined, Reminder};
use crate::folder::{Folder, OnDisk};
use crate::handle::{Metadata, MetadataError};
use crate::images::{Images, Listener};
use crate::log_store::LogStore;
use crate::members::{Applicant, Member};
use crate::network::Network;
use crate::node::{self, Node};
use crate::peers::hello::{self, Denial, Hello, Purpose};
use crate::peers::message::Answer;
use crate::peers::wire::{Acceptor, Dialer, Failure, pause};
use crate::peers::{INSIST_MS, PeerPort, Table, listener};
use crate::state_store::StateStore;
use crate::types::end_of;
use openraft::storage::RaftLogStorage;
use openraft::{Config, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use protocol::ids::{BrokerId, Uuid};
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use storage::Disk;

/// How long a first start waits for the change of voters that it brings about.
const SETTLE_MS: u64 = 10_000;

/// What starting needs.
pub struct Start<D: Disk> {
    pub disk: Arc<D>,
    pub dir: PathBuf,
    /// Minted once per disk, kept in the folder's meta file.
    pub raft_node: u64,
    /// Runs on the thread `image`.
    pub listener: Listener,
    /// False if this node was in a cluster before: an empty folder is then a lost one, not a new one.
    pub may_form: bool,
}

/// What a broker needs to be one of several.
#[derive(Default)]
pub struct Cluster {
    pub port: PeerPort,
    pub cluster_id: String,
    pub broker: BrokerId,
    /// The incarnation with which this start registers.
    pub incarnation: Uuid,
    pub times: Times,
    /// While the start waits, this has a sentence that says for whom.
    pub waits_for: Arc<Mutex<String>>,
}

#[derive(Clone, Copy, Debug)]
pub struct Times {
    /// Between heartbeats. Only 50 to 500 take effect, because leases rest on them.
    pub heartbeat_ms: u64,
    /// A voter that is silent for this long loses its vote to a learner, if there is one.
    pub voter_replace_ms: u64,
}

impl Default for Times {
    fn default() -> Times {
        Times { heartbeat_ms: 500, voter_replace_ms: 600_000 }
    }
}

/// A folder's log and snapshot, which fit together.
pub struct Stores {
    pub log: LogStore,
    pub state: StateStore,
}

impl Stores {
    pub fn open<D: Disk>(disk: Arc<D>, dir: &Path) -> Result<Stores, MetadataError> {
        let unopened = |e| MetadataError::open(dir, e);
        let mut log = LogStore::open(disk.clone(), dir).map_err(unopened)?;
        let state = StateStore::open(Arc::new(OnDisk(disk, dir.to_path_buf()))).map_err(unopened)?;
        if log.purged() > state.last_applied() {
            let file = crate::state_store::FILE;
            let why = format!("{file} is missing or older than the log. {}", crate::handle::LOST_ADVICE);
            return Err(unopened(io::Error::other(why)));
        }
        log.purge_behind(state.snapshots.clone());
        Ok(Stores { log, state })
    }

    pub fn folder(&self) -> &dyn Folder {
        &*self.state.snapshots.folder
    }
}

/// openraft's config. It is not validated, because openraft wants heartbeats more often than elections, and here it does neither.
fn config() -> Config {
    Config {
        cluster_name: "lipno".into(),
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        // It is also the deadline of an append, and the period of a timer that runs although ticks are off.
        heartbeat_interval: 24 * 3_600_000,
        election_timeout_min: LEASE_MS - 1,
        election_timeout_max: LEASE_MS,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(2_000),
        // Entries may be large. A follower that was away gets the snapshot.
        max_in_snapshot_log_to_keep: 1,
        ..Config::default()
    }
}

/// A start without the disk's type.
pub struct Opened {
    stores: Stores,
    disk: u64,
    listener: Listener,
    may_form: bool,
}

impl<D: Disk> Start<D> {
    pub(crate) fn open(self) -> Result<Opened, MetadataError> {
        let stores = Stores::open(self.disk, &self.dir)?;
        Ok(Opened { stores, disk: self.raft_node, listener: self.listener, may_form: self.may_form })
    }
}

pub async fn start(
    opened: Opened,
    cluster: Cluster,
    dialer: Arc<dyn Dialer>,
    socket: Option<Box<dyn Acceptor>>,
) -> Result<Metadata, MetadataError> {
    let folder = opened.stores.folder();
    let joined = Joined::read(folder).map_err(|e| MetadataError::open(folder.path(), e))?;
    let is_pristine = opened.stores.log.is_pristine();
    let founds = is_pristine && joined.through.is_none();
    if founds && !opened.may_form {
        return Err(MetadataError::Lost(folder.path().display().to_string()));
    }
    if is_pristine && joined.had_log {
        return Err(MetadataError::Refused(Denial::Outdated.to_string()));
    }
    let waits_for = cluster.waits_for.clone();
    let node = assemble(opened, cluster, dialer, founds).await?;
    node.spawn(node::observe(node.clone()));
    if let Some(socket) = socket {
        node.spawn(listener::run(node.clone(), socket));
    }
    let entered = tokio::select! {
        biased;
        why = node.failed() => match node.peers.expelled.borrow().is_some() {
            true => Err(MetadataError::Refused(why)),
            false => Err(MetadataError::Fatal(why)),
        },
        entered = enter(&node, &joined, is_pristine, &waits_for) => entered,
    };
    waits_for.lock().clear();
    if entered.is_err() {
        node.stop().await;
    }
    entered.map(|()| Metadata::of(node))
}

async fn assemble(
    opened: Opened,
    cluster: Cluster,
    dialer: Arc<dyn Dialer>,
    founds: bool,
) -> Result<Arc<Node>, MetadataError> {
    let Opened { stores: Stores { mut log, state }, disk, listener, .. } = opened;
    // A kill came between a leader's snapshot and the purge. openraft misses that if the log ends in a higher term.
    if let Some(last) = state.last_applied().filter(|l| l.index >= end_of(log.last())) {
        log.purge(last).await.map_err(MetadataError::fatal)?;
    }
    let own = Hello {
        versions: hello::VERSIONS,
        cluster: Some(cluster.cluster_id),
        broker: Some(cluster.broker),
        disk,
        incarnation: cluster.incarnation,
        address: cluster.port.advertised.clone(),
        ..Hello::default()
    };
    let (applied, snapshots) = (state.applied(), state.snapshots.clone());
    let peers = Arc::new(Table::new(own, cluster.port, dialer, log.clone(), applied.clone()));
    let raft = Raft::new(disk, Arc::new(config()), Network(peers.clone()), log, state).await;
    let raft = raft.map_err(MetadataError::fatal)?;
    let is_only_voter = raft.with_raft_state(move |s| s.membership_state.effective().voter_ids().eq([disk]));
    if is_only_voter.await.map_err(MetadataError::fatal)? {
        raft.trigger().elect().await.map_err(MetadataError::fatal)?;
    } else if founds {
        raft.initialize(BTreeMap::from([(disk, Member::default())])).await.map_err(MetadataError::fatal)?;
        raft.metrics().wait_for(|m| m.last_log_index.is_some()).await.map_err(MetadataError::fatal)?;
    }
    let images = Images::start(applied, listener).map_err(MetadataError::fatal)?;
    Ok(Arc::new(Node::new(raft, peers, snapshots, images, cluster.times)))
}

/// Returns when the broker has followed all that was committed before its start.
async fn enter(
    node: &Arc<Node>,
    joined: &Joined,
    is_first: bool,
    waits_for: &Mutex<String>,
) -> Result<(), MetadataError> {
    let port = &node.peers.port;
    if node.member(node.disk).is_some() && node.others().is_empty() {
        // A broker that was told to join others must not silently go on as a cluster of its own.
        probe(node, None).await?;
        while !node.peers.until(SETTLE_MS, || node.lead().is_some()).await {}
    } else {
        let look = async {
            loop {
                probe(node, joined.through.as_ref().filter(|_| !joined.had_log)).await?;
                pause(500).await;
            }
        };
        tokio::select! {
            admitted = be_admitted(node) => admitted?,
            why = watch_refusals(node, waits_for) => return Err(MetadataError::Refused(why)),
            refused = look => return refused,
        }
    }
    // So that three new brokers survive the loss of one from the moment at which all say that they are ready.
    let is_whole = || node.peers.applied.borrow().members.nodes().count() >= port.voters.len();
    if is_first && !node.peers.until(SETTLE_MS, || is_whole() && admission::is_settled(node)).await {
        tracing::warn!("not all brokers have their votes yet: see `lipno cluster status`");
    }
    if !node.images.reach(node.applied_end()).await {
        // `Node::failed` says why.
        std::future::pending::<()>().await;
    }
    Ok(())
}

/// Says hello at the addresses of the config, by which both sides learn where the other one is now.
async fn probe(node: &Node, through: Option<&String>) -> Result<(), MetadataError> {
    let port = &node.peers.port;
    let mut addresses: Vec<&String> = port.join.iter().chain(through).collect();
    addresses.extend(port.voters.iter().filter(|(id, _)| *id != node.broker).map(|(_, a)| a));
    for address in addresses {
        let Err(Failure::Denied(denial)) = node.peers.dial(address, None, Purpose::Probe).await else {
            continue;
        };
        let is_final = match denial {
            Denial::NotThere | Denial::NoCluster => false,
            Denial::Removed => true,
            // Whatever has that address now must not keep a member from starting. The links hear the other members' refusals.
            _ if !node.is_alone() => false,
            // After a recovery, the lost brokers of the list have the old secret.
            Denial::Secret => port.join.contains(address),
            _ => true,
        };
        if is_final {
            return Err(MetadataError::Refused(denial.by(address)));
        }
    }
    Ok(())
}

async fn be_admitted(node: &Arc<Node>) -> Result<(), MetadataError> {
    let peers = &node.peers;
    let address = peers.own.address.clone();
    let applicant =
        Applicant { disk: node.disk, broker: Some(node.broker), address, is_empty: false, level: 0 };
    // A clone of the only voter has a majority by itself. Only the learners can tell it that it is a clone.
    let is_tried = |disk| peers.with(disk, |p, now| p.answers(now) || p.trouble.is_some());
    peers.until(500, || node.others().into_iter().all(is_tried)).await;
    let objects = |disk| peers.with(disk, |p, _| matches!(p.denial, Some((Denial::Cloned { .. }, _))));
    loop {
        if !peers.until(500, || node.live_leader().is_some() && !node.others().into_iter().any(objects)).await
        {
            continue;
        }
        match admission::ask(node, applicant.clone()).await {
            Answer::Admitted { end, .. } if node.images.reach(end).await => return Ok(()),
            Answer::Denied(denial) => {
                return Err(MetadataError::Refused(format!("the cluster refuses this broker: {denial}")));
            }
            _ => pause(20).await,
        }
    }
}

/// Says for whom the start waits, and returns when waiting is of no use.
async fn watch_refusals(node: &Node, waits_for: &Mutex<String>) -> String {
    let mut reminder = Reminder::begin(waits_for);
    loop {
        let (others, mut missing, mut refusals) = (node.others(), Vec::new(), 0);
        for disk in &others {
            let (trouble, denial) = node.peers.with(*disk, |p, now| {
                let trouble =
                    (!p.is_alive(now)).then(|| p.trouble.clone().unwrap_or_else(|| "not heard".into()));
                (trouble, p.denial.clone().filter(|(_, since)| now >= since + INSIST_MS))
            });
            missing.extend(trouble.map(|why| format!("{} is missing: {why}", node.name(*disk))));
            if let Some((denial @ (Denial::Secret | Denial::Version | Denial::Cloned { .. }), _)) = denial {
                refusals += 1;
                if refusals == others.len() || matches!(denial, Denial::Cloned { .. }) {
                    return denial.by(&node.whose(*disk).unwrap_or_default().1);
                }
            }
        }
        let sentence = match missing.is_empty() {
            true => format!(
                "this broker waits for metadata from the controller, which must reach it at {} (advertised.peer.listener)",
                node.peers.own.address
            ),
            false => format!(
                "this broker waits for a majority of the voters; {}. Only if their data is lost for good, see `lipno cluster recover --help`",
                missing.join("; ")
            ),
        };
        reminder.tell(sentence);
        pause(200).await;
    }
}
