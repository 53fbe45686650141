//! How a broker with an empty folder finds its cluster, or learns that it is to found one.
//!
//! Invariants:
//! - Of a list of voters, only the lowest id founds a cluster, and only after all others have said that they are empty. So a
//!   wiped broker never founds a second cluster.
//! - A disk stores its id before it first asks, so it is admitted only once.

use crate::folder::{Folder, OnDisk};
use crate::handle::MetadataError;
use crate::node::Node;
use crate::peers::callers::Callers;
use crate::peers::hello::{self, Denial, Hello, Purpose};
use crate::peers::message::Answer;
use crate::peers::tls::Encryption;
use crate::peers::wire::{self, Acceptor, Dialer, Failure, Tcp, Wire, pause};
use crate::peers::{ANSWER_MS, INSIST_MS, PeerPort, listener};
use crate::types::Membership;
use parking_lot::Mutex;
use protocol::ids::{BrokerId, Uuid};
use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use storage::Disk;
use tokio::time::Instant;

const FILE: &str = "joined";
const FILE_MAX: u64 = 1 << 20;

/// A broker whose metadata folder has no meta file.
pub struct Newcomer {
    /// A random id. If an earlier attempt stored one, that is used instead.
    pub directory_id: Uuid,
    pub incarnation: Uuid,
    /// `None` lets the cluster choose.
    pub broker: Option<BrokerId>,
    /// The highest metadata level that it announces.
    pub level: u32,
    /// If set, no other cluster is joined.
    pub cluster_id: Option<String>,
    /// While it waits, this has a sentence that says for whom.
    pub waits_for: Arc<Mutex<String>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Met {
    /// A new cluster begins with this broker.
    Founder,
    /// What the folder's meta file must say.
    Joined { cluster_id: String, broker: BrokerId, directory_id: Uuid },
}

/// The id in Raft of the disk whose metadata folder has this `directory.id`.
pub fn raft_node(directory_id: Uuid) -> u64 {
    u64::from_be_bytes(*directory_id.0.first_chunk().unwrap_or(&[0; 8]))
}

/// The file `joined`, as JSON.
#[derive(Default, Serialize, Deserialize)]
pub struct Joined {
    directory_id: Option<Uuid>,
    /// The address at which it was admitted. Such a folder never founds a cluster.
    pub through: Option<String>,
    /// Other members may rely on this folder's log, so an empty log means that it was lost.
    pub had_log: bool,
}

impl Joined {
    pub fn read(folder: &dyn Folder) -> io::Result<Joined> {
        let Some(bytes) = folder.read(FILE, FILE_MAX)? else { return Ok(Joined::default()) };
        serde_json::from_slice(&bytes).map_err(|e| io::Error::other(format!("the file {FILE}: {e}")))
    }

    fn write(&self, folder: &dyn Folder) -> io::Result<()> {
        folder.replace(FILE, &serde_json::to_vec(self)?)
    }
}

/// True if a cluster has admitted this metadata folder, and so has given it its `node.id`.
pub fn has_joined<D: Disk>(disk: &D, dir: &Path) -> io::Result<bool> {
    Ok(Joined::read(&OnDisk(disk, dir.to_path_buf()))?.through.is_some())
}

/// Notes that the folder has a log that it shares with others.
pub async fn note_log(node: Arc<Node>) {
    let noted = node.snapshots.aside(|s| match Joined::read(&*s.folder)? {
        Joined { had_log: true, .. } => Ok(()),
        joined => Joined { had_log: true, ..joined }.write(&*s.folder),
    });
    if let Err(e) = noted.await {
        tracing::warn!(
            "{}: not written until the next start: {e}",
            node.snapshots.folder.path().join(FILE).display()
        );
    }
}

/// Shows what a start waits for, and logs it first after 2 s, then every 30 s.
pub struct Reminder<'a>(Instant, &'a Mutex<String>);

impl<'a> Reminder<'a> {
    pub fn begin(shown: &'a Mutex<String>) -> Reminder<'a> {
        Reminder(Instant::now() + Duration::from_secs(2), shown)
    }

    pub fn tell(&mut self, sentence: String) {
        if Instant::now() >= self.0 {
            tracing::warn!("{sentence}");
            self.0 = Instant::now() + Duration::from_secs(30);
        }
        *self.1.lock() = sentence;
    }
}

/// Waits until a cluster has admitted the folder `dir`, or until it is certain that there is none. Meanwhile it tells callers
/// on the peer port that it is empty. `Refused` has the message for the user.
pub async fn meet<D: Disk>(
    disk: &D,
    dir: &Path,
    port: &PeerPort,
    newcomer: Newcomer,
) -> Result<Met, MetadataError> {
    let socket = port.socket.as_ref().map(|s| s.try_clone().and_then(wire::listen)).transpose();
    let folder = OnDisk(disk, dir.to_path_buf());
    meet_over(&folder, &Tcp, socket.map_err(MetadataError::of_port)?, port, newcomer).await
}

pub async fn meet_over(
    folder: &dyn Folder,
    dialer: &dyn Dialer,
    socket: Option<Box<dyn Acceptor>>,
    port: &PeerPort,
    newcomer: Newcomer,
) -> Result<Met, MetadataError> {
    let unopened = |e| MetadataError::open(folder.path(), e);
    let mut joined = Joined::read(folder).map_err(unopened)?;
    if joined.had_log {
        let why = "its meta file is missing: restore that, or empty the data folder and join again";
        return Err(unopened(io::Error::other(why)));
    }
    let listed = port.voters.iter().filter(|(id, _)| Some(*id) != newcomer.broker);
    let mut asked: Vec<_> = port.join.iter().chain(&joined.through).map(|a| (None, a.clone())).collect();
    asked.extend(listed.map(|(id, a)| (Some(*id), a.clone())));
    if asked.is_empty() {
        return Ok(Met::Founder);
    }
    let socket = socket.ok_or_else(|| MetadataError::of_port(io::Error::other("there is none")))?;
    let directory_id = *joined.directory_id.get_or_insert(newcomer.directory_id);
    joined.write(folder).map_err(unopened)?;
    let own = Hello {
        versions: hello::VERSIONS,
        cluster: newcomer.cluster_id,
        is_empty: true,
        broker: newcomer.broker,
        disk: raft_node(directory_id),
        incarnation: newcomer.incarnation,
        address: port.advertised.clone(),
        purpose: Purpose::Join,
        level: newcomer.level,
        ..Hello::default()
    };
    let found = tokio::select! {
        found = search(dialer, port, &own, &asked, Reminder::begin(&newcomer.waits_for)) => found?,
        () = listener::accept(socket, |wire| Box::pin(say_empty(wire, port.secret.clone(), port.tls.clone(), port.callers.clone(), own.clone()))) => {
            return Err(MetadataError::of_port(io::Error::other("it was closed")));
        }
    };
    let Some(FoundCluster { cluster_id, broker, through }) = found else { return Ok(Met::Founder) };
    Joined { through: Some(through), ..joined }.write(folder).map_err(unopened)?;
    Ok(Met::Joined { cluster_id, broker, directory_id })
}

async fn say_empty(wire: Wire, secret: Vec<u8>, tls: Encryption, callers: Arc<Callers>, own: Hello) {
    let judge = |other| hello::judge(&own, &other, &Membership::default(), None);
    if let Err(e) = wire::answer(wire, &secret, &tls, &callers, &own, judge).await {
        tracing::debug!("a connection to the peer port was not let in: {e}");
    }
}

struct FoundCluster {
    cluster_id: String,
    broker: BrokerId,
    through: String,
}

enum Reply {
    Admitted(FoundCluster),
    Empty(Option<BrokerId>),
    NoLeader,
}

async fn ask(dialer: &dyn Dialer, port: &PeerPort, own: &Hello, address: &str) -> Result<Reply, Failure> {
    let (mut wire, other) = wire::call(dialer, address, port, own).await?;
    let Some(cluster_id) = other.cluster.filter(|_| !other.is_empty) else {
        return Ok(Reply::Empty(other.broker));
    };
    match wire::read(&mut wire, ANSWER_MS).await? {
        Answer::Admitted { broker, .. } => {
            Ok(Reply::Admitted(FoundCluster { cluster_id, broker, through: address.into() }))
        }
        Answer::Denied(denial) => Err(Failure::Denied(denial)),
        _ => Ok(Reply::NoLeader),
    }
}

/// `None` if this broker is to found the cluster. Addresses of the list of voters come with their ids.
async fn search(
    dialer: &dyn Dialer,
    port: &PeerPort,
    own: &Hello,
    asked: &[(Option<BrokerId>, String)],
    mut reminder: Reminder<'_>,
) -> Result<Option<FoundCluster>, MetadataError> {
    let founder = port.voters.iter().map(|(id, _)| *id).min();
    let (mut denied_since, mut wait) = (None, 20);
    loop {
        let (mut obstacles, mut denied) = (Vec::new(), None);
        for (id, address) in asked {
            let obstacle = match ask(dialer, port, own, address).await {
                Ok(Reply::Admitted(place)) => return Ok(Some(place)),
                Ok(Reply::Empty(said)) if id.is_some() && said != *id => {
                    "its node.id is not the one that controller.quorum.voters names".into()
                }
                Ok(Reply::Empty(_)) if id.is_some() && own.broker == founder => continue,
                Ok(Reply::Empty(_)) => Denial::NoCluster.to_string(),
                Ok(Reply::NoLeader) => "its cluster has no majority of voters".into(),
                Err(e @ (Failure::Io(_) | Failure::Tls(_) | Failure::Denied(Denial::NotThere))) => {
                    e.to_string()
                }
                // Retry, because an id may become free, and with a list of voters the other broker may be the misconfigured one.
                Err(Failure::Denied(d)) if id.is_some() || matches!(d, Denial::NodeIdInUse { .. }) => {
                    denied = Some(d.by(address));
                    d.to_string()
                }
                Err(Failure::Denied(d)) => return Err(MetadataError::Refused(d.by(address))),
            };
            obstacles.push(format!("{address}: {obstacle}"));
        }
        if obstacles.is_empty() {
            return Ok(None);
        }
        denied_since = denied.as_ref().map(|_| denied_since.unwrap_or_else(Instant::now));
        if let Some((why, since)) = denied.zip(denied_since)
            && since.elapsed() >= Duration::from_millis(INSIST_MS)
        {
            return Err(MetadataError::Refused(why));
        }
        reminder.tell(format!("this broker has no data and waits for its cluster; {}", obstacles.join("; ")));
        pause(wait).await;
        wait = (wait * 2).min(250);
    }
}
