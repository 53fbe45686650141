//! The broker's tables as the catalog shows them.
//!
//! Invariant: what is shown is the Raft record and the metadata file that it names, nothing else. Called by the
//! catalog with each request.

use super::catalog::{Listed, Tables};
use crate::broker::Broker;
use crate::config::lake::{ClientConfig, LakeConfig};
use crate::lake::Lake;
use crate::lake::read::METADATA_BYTES_MAX;
use bytes::Bytes;
use raft::LakeTable;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::store::{Environment, ForClients, StoreError, bucket_of};

pub struct LakeTables {
    broker: Arc<Broker>,
    lake: Arc<Lake>,
    for_clients: BTreeMap<String, String>,
}

/// What clients are told of a store in S3, by `lake.catalog.client.config`.
fn for_clients(c: &LakeConfig, uri: &str) -> Result<BTreeMap<String, String>, StoreError> {
    let Some(bucket) = bucket_of(uri) else { return Ok(BTreeMap::new()) };
    let all = ForClients::new(&bucket?, &c.s3, &Environment::of_process())?;
    let mut told = all.settings;
    match c.client_config {
        ClientConfig::None => told.clear(),
        ClientConfig::Settings => {}
        ClientConfig::Credentials if all.key.is_empty() => tracing::warn!(
            "lake.catalog.client.config=credentials: the catalog gives out no key, because the broker's own is temporary or \
             comes from a profile or a role. Clients need keys of their own"
        ),
        ClientConfig::Credentials => told.extend(all.key),
    }
    Ok(told)
}

impl LakeTables {
    pub fn new(broker: Arc<Broker>, lake: Arc<Lake>) -> LakeTables {
        let for_clients = for_clients(&broker.config.lake, &lake.uri()).unwrap_or_else(|e| {
            tracing::warn!("the catalog does not tell clients where the lake's store is: {e}");
            BTreeMap::new()
        });
        LakeTables { broker, lake, for_clients }
    }

    /// Every table that there is to show: the topics' own, and those of their dead letters.
    fn shown(&self) -> Vec<Listed> {
        let image = self.broker.metadata.image();
        let root = self.lake.uri();
        let mut out = Vec::new();
        for (topic, t) in image.lake.iter().filter(|(_, t)| is_shown(t)) {
            let listed = |name: &str, metadata: &str, key: String| Listed {
                name: name.to_string(),
                metadata_location: format!("{root}/{metadata}"),
                version: t.version,
                uuid_key: key,
            };
            out.push(listed(&t.table, &t.metadata, topic.to_string()));
            if let Some(d) = &t.dead_letters {
                out.push(listed(&d.table, &d.metadata, format!("{topic} dead letters")));
            }
        }
        out
    }
}

/// Tables without a commit have no metadata to show, dropped ones soon none any more.
fn is_shown(t: &LakeTable) -> bool {
    !t.metadata.is_empty() && !t.dropped
}

impl Tables for LakeTables {
    fn namespace(&self) -> &str {
        &self.lake.namespace
    }

    fn warehouse(&self) -> String {
        self.lake.uri()
    }

    fn list(&self) -> Vec<String> {
        let mut names: Vec<String> = self.shown().into_iter().map(|t| t.name).collect();
        names.sort();
        // A topic may have the name that another one's dead letters have: the topic is what is found.
        names.dedup();
        names
    }

    fn find(&self, table: &str) -> Option<Listed> {
        let shown = self.shown();
        let own = |t: &&Listed| t.name == table && !t.uuid_key.ends_with("dead letters");
        shown.iter().find(own).or_else(|| shown.iter().find(|t| t.name == table)).cloned()
    }

    async fn load(&self, table: &Listed) -> Result<Bytes, String> {
        let store = self.lake.store()?;
        let path = store.path_of(&table.metadata_location).ok_or("it is not in the lake")?;
        let found = store.get(&path, METADATA_BYTES_MAX).await.map_err(|e| e.to_string())?;
        found.ok_or_else(|| format!("{} is missing", table.metadata_location))
    }

    fn client_config(&self) -> BTreeMap<String, String> {
        self.for_clients.clone()
    }
}
