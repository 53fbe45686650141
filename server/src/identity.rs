//! The identity of a broker's folders, from their meta files: cluster, node and directory id.
//!
//! Invariant: a folder of another cluster, node or program is refused before anything in it changes.
//!
//! Used by `run`, and by `cli` to tell a broker's data from an empty folder.

use crate::run::StartError;
use lipno_broker::config::BrokerConfig;
use protocol::Uuid;
use protocol::ids::TopicPartition;
use std::path::Path;
use storage::dir::{DirLock, Meta, lock};
use storage::{Disk, RealDisk};

/// Whether a broker of Lipno's used this folder before.
pub fn has_data(dir: &Path) -> bool {
    !is_apache_kafkas(dir) && !matches!(Meta::read(&RealDisk, dir), Ok(None))
}

/// Apache Kafka's meta file looks like Lipno's; these names are in its log dirs alone. The last one is there from `kafka-storage
/// format` on.
fn is_apache_kafkas(dir: &Path) -> bool {
    let names = ["__cluster_metadata-0", "recovery-point-offset-checkpoint", "bootstrap.checkpoint"];
    names.iter().any(|name| dir.join(name).exists())
}

/// Locks all folders for this process, before anything is written there.
pub fn hold(config: &BrokerConfig) -> Result<Vec<DirLock>, StartError> {
    let folders = || std::iter::once(&config.metadata_log_dir).chain(&config.log_dirs);
    if let Some(dir) = folders().find(|dir| is_apache_kafkas(dir)) {
        return Err(StartError::Other(format!(
            "{} has the data of an Apache Kafka broker, which Lipno does not read: set log.dirs to another folder",
            dir.display()
        )));
    }
    // A folder whose meta file is unreadable is left untouched, too.
    folders().try_for_each(|dir| Meta::read(&RealDisk, dir).map(drop))?;
    Ok(folders().map(|dir| lock(dir)).collect::<Result<_, _>>()?)
}

/// The folder that the configs name explicitly. If it is empty, a cluster may have been expected there on an unmounted disk.
pub fn named_folder(config: &BrokerConfig) -> Option<&Path> {
    let is_set = |key: &str| config.set.contains_key(key);
    match is_set("metadata.log.dir") {
        true => Some(&config.metadata_log_dir),
        false => (is_set("data.dir") || is_set("log.dirs")).then_some(&config.data_dir),
    }
}

pub struct Identity {
    pub cluster_id: String,
    pub raft_node: u64,
    pub log_dirs: Vec<Uuid>,
    /// The log dirs have logs of partitions.
    pub has_logs: bool,
}

pub fn random_uuid() -> Uuid {
    Uuid(*uuid::Uuid::new_v4().as_bytes())
}

/// What a metadata folder that was used before says of itself.
pub struct Found {
    pub meta: Meta,
    /// The broker first started by joining a cluster.
    pub has_joined: bool,
}

/// Reads the folders' meta files and refuses those that do not go together; `None` where everything is empty.
pub fn look(config: &BrokerConfig) -> Result<Option<Found>, StartError> {
    let metadata_dir = &config.metadata_log_dir;
    let found = Meta::read(&RealDisk, metadata_dir)?;
    let has_joined = raft::has_joined(&RealDisk, metadata_dir)
        .map_err(|e| StartError::Other(format!("{}: {e}", metadata_dir.display())))?;
    // A node id that the cluster assigned need not be in the configs.
    if let Some(meta) = found.as_ref().filter(|_| !has_joined || config.set.contains_key("node.id")) {
        meta.check(metadata_dir, &meta.cluster_id, config.node_id)?;
    }
    for dir in &config.log_dirs {
        let Some(m) = Meta::read(&RealDisk, dir)? else { continue };
        let Some(meta) = &found else {
            return Err(StartError::Other(format!(
                "{} holds logs of cluster {} but {} has no metadata: point metadata.log.dir at that cluster's folder",
                dir.display(),
                m.cluster_id,
                metadata_dir.display()
            )));
        };
        m.check(dir, &meta.cluster_id, meta.node_id)?;
    }
    Ok(found.map(|meta| Found { meta, has_joined }))
}

/// The first broker of a new cluster.
pub fn founder(config: &BrokerConfig) -> Meta {
    if let Some(dir) = named_folder(config) {
        tracing::info!("{} has no data: a new cluster begins there", dir.display());
    }
    Meta {
        cluster_id: config.cluster_id.clone().unwrap_or_else(|| random_uuid().to_base64()),
        node_id: config.node_id,
        directory_id: random_uuid(),
    }
}

/// Writes the meta files that are missing. `meta` is the metadata folder's, and `look` has checked the others against it.
pub fn identify(config: &BrokerConfig, meta: Meta) -> Result<Identity, StartError> {
    let disk = RealDisk;
    // First the metadata folder: a format that was cut short goes on with the same cluster id.
    if Meta::read(&disk, &config.metadata_log_dir)?.is_none() {
        meta.write(&disk, &config.metadata_log_dir)?;
    }
    // Also if the meta file was found: a start that was killed may not have synced its name.
    let sync = |dir: &Path| {
        raft::sync_names(&disk, dir).map_err(|e| StartError::Other(format!("{}: {e}", dir.display())))
    };
    sync(&config.metadata_log_dir)?;
    let mut log_dirs = Vec::new();
    for dir in &config.log_dirs {
        let m = match Meta::read(&disk, dir)? {
            Some(m) => m,
            None => {
                let m = Meta { directory_id: random_uuid(), ..meta.clone() };
                m.write(&disk, dir)?;
                m
            }
        };
        sync(dir)?;
        log_dirs.push(m.directory_id);
    }
    let raft_node = raft::raft_node(meta.directory_id);
    let mut has_logs = false;
    for dir in &config.log_dirs {
        let names = disk.list(dir).map_err(|e| StartError::Other(format!("{}: {e}", dir.display())))?;
        has_logs |= names.iter().any(|n| TopicPartition::parse(n).is_some());
    }
    Ok(Identity { cluster_id: meta.cluster_id, raft_node, log_dirs, has_logs })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &Path)]) -> BrokerConfig {
        let text = |path: &Path| path.to_str().unwrap().to_string();
        BrokerConfig::from_values(pairs.iter().map(|(k, v)| (k.to_string(), text(v))).collect()).unwrap()
    }

    #[test]
    fn a_folder_of_kafkas_is_refused_untouched() {
        for name in ["bootstrap.checkpoint", "recovery-point-offset-checkpoint"] {
            let dir = tempfile::tempdir().unwrap();
            std::fs::write(dir.path().join("meta.properties"), "version=1\ncluster.id=x\nnode.id=1\n")
                .unwrap();
            let parts = [("data.dir", dir.path()), ("log.dirs", dir.path())];
            let refused = |why: &str| {
                let refused = hold(&config(&parts)).err().unwrap().to_string();
                assert!(refused.contains(why), "{refused}");
            };
            refused("does not parse");
            std::fs::write(dir.path().join(name), "").unwrap();
            refused("Apache Kafka");
            assert!(!has_data(dir.path()));
            assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 2, "nothing was written");
        }
    }

    #[test]
    fn a_new_cluster_in_a_named_folder_is_told() {
        let dir = Path::new("/d");
        assert_eq!(named_folder(&config(&[])), None);
        assert_eq!(named_folder(&config(&[("data.dir", dir)])), Some(dir));
        assert_eq!(
            named_folder(&config(&[("data.dir", Path::new("/e")), ("metadata.log.dir", dir)])),
            Some(dir)
        );
    }
}
