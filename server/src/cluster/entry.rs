//! How a broker finds its cluster: the secret, and the peers to ask.
//!
//! Invariants:
//! - A broker that was told to join never founds a cluster of its own.
//! - At later starts, a member needs neither `--join` nor the folder that it names.
//! - A secret from the configs is never written to disk.
//!
//! Used by `run`.

use super::keys::{Certificates, Throwaway};
use super::notes::{self, Addresses};
use crate::identity::{self, Found, random_uuid};
use crate::run::{StartError, other};
use lipno_broker::config::cluster::Join;
use lipno_broker::config::{BrokerConfig, Secret};
use lipno_broker::security::tls::Tls;
use parking_lot::Mutex;
use protocol::Uuid;
use protocol::ids::BrokerId;
use raft::{Demand, Encryption, Keys, Met, Newcomer, PeerPort};
use std::net::{IpAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use storage::RealDisk;
use storage::dir::Meta;

/// How often the folder of `--join` is polled.
const LOOK: Duration = Duration::from_millis(50);
/// Polls before the first log line, and between later ones.
const LOOKS_UNTOLD: (u64, u64) = (20, 600);

/// A sentence that says what a start is waiting for.
pub type WaitsFor = Arc<Mutex<String>>;

/// What a broker needs to speak to its cluster.
#[derive(Debug, PartialEq, Eq)]
pub struct Entry {
    pub secret: Secret,
    /// The secret was made by this start, and is not written down yet.
    pub is_secret_new: bool,
    /// `host:port` of peer listeners.
    join: Vec<String>,
}

/// The secret of `cluster.secret` or `cluster.secret.file`.
pub fn configured_secret(config: &BrokerConfig) -> Result<Option<Secret>, String> {
    let Some(file) = &config.cluster.secret_file else { return Ok(config.cluster.secret.clone()) };
    let secret = notes::read_secret(file).map_err(|why| format!("cluster.secret.file={why}"))?;
    secret.map(Some).ok_or_else(|| format!("cluster.secret.file={}: there is no such file", file.display()))
}

/// The metadata's folder of the broker that `--join` names. That may be this broker, so that all can have the same flag.
pub fn neighbour(config: &BrokerConfig) -> Option<PathBuf> {
    let Some(Join::Folder(named)) = &config.cluster.join else { return None };
    let dir = if Addresses::read(named).peer.is_empty() { named.join("raft") } else { named.clone() };
    (dir.canonicalize().ok() != config.metadata_log_dir.canonicalize().ok()).then_some(dir)
}

/// `None` until the broker of that folder has started once.
fn read_neighbour(config: &BrokerConfig) -> Result<Option<Entry>, String> {
    let Some(dir) = neighbour(config) else { return Ok(None) };
    let secret = match configured_secret(config)? {
        Some(secret) => Some(secret),
        None => notes::read_secret(&dir.join(notes::SECRET)).map_err(|why| format!("--join: {why}"))?,
    };
    let peer = Some(Addresses::read(&dir).peer).filter(|peer| !peer.is_empty());
    Ok(secret.zip(peer).map(|(secret, peer)| Entry { secret, is_secret_new: false, join: vec![peer] }))
}

/// Waits until the folder of `--join` has an entry other than `known`, and stores its secret unless the configs have one.
async fn await_neighbour(config: &BrokerConfig, dir: &Path, known: Option<&Entry>) -> Result<Entry, String> {
    let mut looks = 0;
    loop {
        if let Some(entry) = read_neighbour(config)?.filter(|entry| Some(entry) != known) {
            if configured_secret(config)?.is_none() {
                notes::write_secret(&config.metadata_log_dir, &entry.secret)?;
            }
            return Ok(entry);
        }
        looks += 1;
        if known.is_none() && looks % LOOKS_UNTOLD.1 == LOOKS_UNTOLD.0 {
            let what = match Addresses::read(dir).peer.is_empty() {
                true => "no broker has started there yet",
                false => "it has no cluster.secret; if that broker's configs have one, set the same here",
            };
            tracing::warn!("--join: waiting for {}: {what}", dir.display());
        }
        tokio::time::sleep(LOOK).await;
    }
}

/// The address in the folder of `--join` for a broker that has data: it may be newer than the one that the metadata has.
fn neighbour_of_member(config: &BrokerConfig, dir: &Path, own: &Found) -> Result<Option<String>, String> {
    // A member must start, whatever has happened to that folder.
    let Ok(Some(theirs)) = Meta::read(&RealDisk, dir) else { return Ok(None) };
    if theirs.cluster_id == own.meta.cluster_id {
        return Ok(Some(Addresses::read(dir).peer).filter(|peer| !peer.is_empty()));
    }
    let (here, there) = (config.data_dir.display(), dir.display());
    let why = format!(
        "{here} belongs to cluster {}, {there} to cluster {}",
        own.meta.cluster_id, theirs.cluster_id
    );
    if !own.has_joined {
        return Err(format!("--join: {why}. Clusters cannot be merged: join with an empty --data-dir"));
    }
    tracing::warn!("--join is ignored: {why}");
    Ok(None)
}

fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

/// Brokers on other machines could never connect to the default peer listener.
fn check_reachable(config: &BrokerConfig, join: &[String]) -> Result<(), String> {
    let mut all = join.iter().chain(config.cluster.voters.iter().map(|(_, address)| address));
    match all.find(|address| config.cluster.peer_port_may_move && !is_loopback(address)) {
        Some(far) => Err(format!(
            "the cluster at {far} cannot reach this broker, which listens on this machine alone: set \
             peer.listener=HOST:9192 and listeners=PLAINTEXT://HOST:9092 with this machine's name or address"
        )),
        None => Ok(()),
    }
}

/// Whether a peer port that is bound to `bound` requires TLS.
fn demand(peer_tls: Option<bool>, bound: IpAddr, advertised: &str) -> Demand {
    match peer_tls {
        Some(true) => Demand::Always,
        None if !bound.is_loopback() || !is_loopback(advertised) => Demand::Always,
        Some(false) | None => Demand::No,
    }
}

impl Entry {
    /// Reads configs and folders. A new broker waits here until the one whose folder it joins has started.
    pub async fn find(config: &BrokerConfig, own: Option<&Found>) -> Result<Entry, String> {
        let join = match (neighbour(config), own, &config.cluster.join) {
            (Some(dir), None, _) => return await_neighbour(config, &dir, None).await,
            (Some(dir), Some(own), _) => Vec::from_iter(neighbour_of_member(config, &dir, own)?),
            (None, _, Some(Join::Addresses(all))) => all.clone(),
            (None, ..) => Vec::new(),
        };
        if own.is_none() {
            check_reachable(config, &join)?;
        }
        let file = config.metadata_log_dir.join(notes::SECRET);
        let secret = match configured_secret(config)? {
            Some(secret) => Some(secret),
            None => notes::read_secret(&file)?,
        };
        let has_others =
            !join.is_empty() || !config.cluster.voters.is_empty() || own.is_some_and(|o| o.has_joined);
        if secret.is_none() && has_others {
            return Err("the brokers of a cluster need the same secret: set LIPNO_CLUSTER_SECRET or cluster.secret.file. \
                A cluster that began without one has it in raft/cluster.secret of its first broker; for a new cluster, \
                `openssl rand -hex 32` makes one"
                .into());
        }
        Ok(Entry { is_secret_new: secret.is_none(), secret: secret.unwrap_or_else(Secret::random), join })
    }

    /// The peer port as Raft takes it.
    pub fn port(
        &self,
        config: &BrokerConfig,
        socket: TcpListener,
        advertised: String,
        certificates: Option<Arc<Tls>>,
    ) -> Result<PeerPort, String> {
        let bound = socket.local_addr().map_err(|e| format!("peer.listener: {e}"))?.ip();
        let checks_names = config.security.peer_checks_names;
        let (demand, keys): (_, Arc<dyn Keys>) = match certificates {
            Some(files) => (Demand::Always, Arc::new(Certificates { files, checks_names })),
            None => (demand(config.cluster.peer_tls, bound, &advertised), Arc::new(Throwaway::default())),
        };
        let voters = config.cluster.voters.iter().map(|(id, address)| (BrokerId(*id), address.clone()));
        Ok(PeerPort {
            socket: Some(socket),
            advertised,
            secret: self.secret.reveal().to_vec(),
            join: self.join.clone(),
            voters: voters.collect(),
            tls: Encryption { demand, keys: Some(keys) },
            callers: Arc::default(),
        })
    }

    /// Gets the identity of a broker without data from its cluster, or as the founder of a new one. Waits until that is known.
    pub async fn meet(
        &mut self,
        config: &BrokerConfig,
        port: &mut PeerPort,
        incarnation: Uuid,
        waits_for: &WaitsFor,
    ) -> Result<Meta, StartError> {
        loop {
            let newcomer = Newcomer {
                directory_id: random_uuid(),
                incarnation,
                broker: config.set.contains_key("node.id").then_some(BrokerId(config.node_id)),
                level: config.cluster.level,
                cluster_id: config.cluster_id.clone(),
                waits_for: waits_for.clone(),
            };
            // The folder may have had the address of an earlier start.
            let newer = async {
                match neighbour(config) {
                    Some(dir) => await_neighbour(config, &dir, Some(self)).await,
                    None => std::future::pending().await,
                }
            };
            *self = tokio::select! {
                met = raft::meet(&RealDisk, &config.metadata_log_dir, port, newcomer) => return Ok(match met? {
                    Met::Founder => identity::founder(config),
                    Met::Joined { cluster_id, broker, directory_id } => {
                        Meta { cluster_id, node_id: broker.0, directory_id }
                    }
                }),
                newer = newer => newer.map_err(other)?,
            };
            (port.join, port.secret) = (self.join.clone(), self.secret.reveal().to_vec());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(dir: &Path, name: &str, pairs: &[(&str, &str)]) -> BrokerConfig {
        let data = [("data.dir".to_string(), dir.join(name).display().to_string())];
        let values = pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).chain(data);
        let config = BrokerConfig::from_values(values.collect()).unwrap();
        std::fs::create_dir_all(&config.metadata_log_dir).unwrap();
        config
    }

    fn found(cluster_id: &str, has_joined: bool) -> Found {
        Found {
            meta: Meta { cluster_id: cluster_id.into(), node_id: 2, directory_id: random_uuid() },
            has_joined,
        }
    }

    #[test]
    fn a_port_that_other_machines_can_reach_demands_tls() {
        let of = |set, bound: &str, advertised| demand(set, bound.parse().unwrap(), advertised);
        assert_eq!(of(None, "127.0.0.1", "localhost:1"), Demand::No);
        assert_eq!(of(None, "::1", "[::1]:1"), Demand::No);
        assert_eq!(of(None, "0.0.0.0", "localhost:1"), Demand::Always);
        assert_eq!(of(None, "127.0.0.1", "proxy.invalid:1"), Demand::Always);
        assert_eq!(of(Some(false), "0.0.0.0", "far.invalid:1"), Demand::No);
        assert_eq!(of(Some(true), "127.0.0.1", "localhost:1"), Demand::Always);
    }

    #[tokio::test]
    async fn a_folder_is_waited_for_and_needed_once() {
        let dir = tempfile::tempdir().unwrap();
        let named = dir.path().join("a");
        let join = [("cluster.join", named.to_str().unwrap())];
        let (b, secret) = (config(dir.path(), "b", &join), Secret::random());
        let first_starts = async {
            let a = config(dir.path(), "a", &join);
            assert!(Entry::find(&a, None).await.unwrap().is_secret_new, "its own folder is nothing to join");
            let addresses = Addresses { peer: "127.0.0.1:7".into(), ..Addresses::default() };
            addresses.write(&a.metadata_log_dir, &Addresses::default()).unwrap();
            notes::write_secret(&a.metadata_log_dir, &secret).unwrap();
        };
        let entry = tokio::join!(Entry::find(&b, None), first_starts).0.unwrap();
        assert_eq!((&entry.secret, entry.join), (&secret, vec!["127.0.0.1:7".to_string()]));
        found("other", false).meta.write(&RealDisk, &named.join("raft")).unwrap();
        assert!(Entry::find(&b, Some(&found("c", false))).await.unwrap_err().contains("cannot be merged"));
        assert!(Entry::find(&b, Some(&found("c", true))).await.unwrap().join.is_empty());
        std::fs::remove_dir_all(&named).unwrap();
        assert_eq!(Entry::find(&b, Some(&found("c", true))).await.unwrap().secret, secret);
    }

    #[tokio::test]
    async fn what_is_missing_for_an_address_is_named() {
        let dir = tempfile::tempdir().unwrap();
        for (pair, word) in [
            (("cluster.join", "127.0.0.1:1"), "LIPNO_CLUSTER_SECRET"),
            (("cluster.join", "far.invalid:1"), "peer.listener=HOST"),
            (("cluster.secret.file", "/nowhere/secret"), "no such file"),
        ] {
            let why = Entry::find(&config(dir.path(), "b", &[pair]), None).await.unwrap_err();
            assert!(why.contains(word), "{why}");
        }
    }
}
