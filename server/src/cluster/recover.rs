//! `lipno cluster recover`: makes a stopped broker a cluster of its own, when a majority of the voters is lost for good.
//!
//! Invariants:
//! - Nothing changes without `--yes`, or while a broker holds the folder.
//! - The secret changes before the metadata does, so that no broker of the old cluster can talk to the new one.
//!
//! Called by `cli::cluster`.

use super::notes;
use crate::identity;
use lipno_broker::config::{BrokerConfig, Secret};
use metadata::Image;
use protocol::ids::BrokerId;
use serde::Serialize;
use std::sync::Arc;
use storage::RealDisk;
use storage::dir::Meta;

/// What a recovery did. Partitions are named `topic-number`.
#[derive(Debug, Serialize)]
pub struct Report {
    pub node_id: i32,
    /// Brokers whose disks are no members any more.
    pub removed: Vec<i32>,
    /// In sync here as far as this broker knew.
    pub in_sync: Vec<String>,
    /// Here, but known to be behind.
    pub behind: Vec<String>,
    /// Without a replica here.
    pub lost: Vec<String>,
    /// The file with the new secret; `None` if the configs have the secret.
    pub secret_file: Option<String>,
}

/// Recovers the folder of these configs. The error says why nothing, or not all, was done; it can be run again then.
pub async fn run(config: &BrokerConfig, is_confirmed: bool) -> Result<Report, String> {
    let dir = &config.metadata_log_dir;
    let meta = Meta::read(&RealDisk, dir).map_err(|e| e.to_string())?;
    let meta = meta.ok_or_else(|| {
        format!("{} has no metadata: name the broker's folder with --data-dir", dir.display())
    })?;
    let _locks = identity::hold(config).map_err(|e| e.to_string())?;
    if !is_confirmed {
        return Err(format!(
            "this would make node {} the only broker of cluster {}. Records and topics that only the others had would be \
             lost, and the others could come back only with empty folders. If they are gone for good, copy {} and the lake, and \
             repeat with --yes",
            meta.node_id,
            meta.cluster_id,
            config.data_dir.display()
        ));
    }
    let is_configured = config.cluster.secret.is_some() || config.cluster.secret_file.is_some();
    notes::write_secret(dir, &Secret::random())?;
    let me = BrokerId(meta.node_id);
    let recovered = raft::recover(Arc::new(RealDisk), dir, raft::raft_node(meta.directory_id), me).await;
    let recovered = recovered.map_err(|e| e.to_string())?;
    let before = &recovered.before;
    Ok(Report {
        node_id: me.0,
        removed: recovered.removed.iter().map(|id| id.0).collect(),
        in_sync: names(before, |p| p.isr.contains(&me)),
        behind: names(before, |p| p.replicas.contains(&me) && !p.isr.contains(&me)),
        lost: names(before, |p| !p.replicas.contains(&me)),
        secret_file: (!is_configured).then(|| dir.join(notes::SECRET).display().to_string()),
    })
}

fn names(image: &Image, is_meant: impl Fn(&metadata::Partition) -> bool) -> Vec<String> {
    let mut out = Vec::new();
    for topic in image.names.values().filter_map(|id| image.topics.get(id)) {
        let meant = topic.partitions.iter().enumerate().filter(|(_, p)| is_meant(p));
        out.extend(meant.map(|(index, _)| format!("{}-{index}", topic.name)));
    }
    out
}
