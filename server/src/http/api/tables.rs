//! The broker's tables as the catalog shows them to the sender of one request.
//!
//! Invariants:
//! - Only the table's record in Raft and the metadata file that it names are shown.
//! - A table and its dead letters have the ACLs of their topic, whatever their names are.
//!
//! Called by the catalog for each request.

use super::catalog::{self, Listed, Tables};
use crate::http::auth::authenticate;
use crate::http::auth::rights::{Caller, Need, Refusal};
use axum::extract::Request;
use axum::routing::any;
use axum::{Extension, Router};
use bytes::Bytes;
use lake::Lake;
use lipno_broker::broker::Broker;
use lipno_broker::config::lake::{ClientConfig, LakeConfig};
use lipno_broker::security::Op;
use metadata::{Image, LakeTable};
use protocol::ids::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiering::LakeError::{self, Damaged};
use tiering::read::METADATA_BYTES_MAX;
use tiering::store::{Environment, ForClients, StoreError, bucket_of};

struct LakeTables {
    caller: Caller,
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

/// Serves `/v1` and all that is below.
pub fn router(broker: &Broker, lake: Arc<Lake>) -> Router {
    let for_clients = for_clients(&broker.config.lake, &lake.uri()).unwrap_or_else(|e| {
        tracing::warn!("the catalog does not tell clients where the lake's store is: {e}");
        BTreeMap::new()
    });
    let serve = any(move |Extension(caller): Extension<Caller>, request: Request| async move {
        catalog::serve(&LakeTables { caller, lake, for_clients }, request).await
    });
    Router::new().route("/v1", serve.clone()).route("/v1/", serve.clone()).route("/v1/{*rest}", serve)
}

impl LakeTables {
    /// Every table that there is to show, with its topic: the topics' own, and those of their dead letters.
    fn shown(&self, image: &Image) -> Vec<(TopicId, Listed)> {
        let root = self.lake.uri();
        let mut out = Vec::new();
        for (topic, t) in image.lake.iter().filter(|(_, t)| is_shown(t)) {
            let listed = |name: &str, metadata: &str, key: String| Listed {
                name: name.to_string(),
                metadata_location: format!("{root}/{metadata}"),
                version: t.version,
                uuid_key: key,
            };
            out.push((*topic, listed(&t.table, &t.metadata, topic.to_string())));
            if let Some(d) = &t.dead_letters {
                out.push((*topic, listed(&d.table, &d.metadata, format!("{topic} dead letters"))));
            }
        }
        out
    }
}

/// A table without a commit has no metadata to show, and a dropped one is about to lose it.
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
        let image = self.caller.broker.metadata.image();
        let seen = self.shown(&image).into_iter().filter(|(topic, _)| self.caller.sees(&image, *topic));
        let mut names: Vec<String> = seen.map(|(_, t)| t.name).collect();
        names.sort();
        // A topic may have the same name as another topic's dead letters; `find` then returns the topic's table.
        names.dedup();
        names
    }

    fn find(&self, table: &str) -> Result<Option<Listed>, Refusal> {
        let image = self.caller.broker.metadata.image();
        let named = self.shown(&image).into_iter().filter(|(_, t)| t.name == table);
        let (topic, listed) = named.min_by_key(|(_, t)| t.uuid_key.ends_with("dead letters")).unzip();
        match self.caller.finds_table("LoadTable", Op::Read, &image, table, topic) {
            Ok(is_found) => Ok(listed.filter(|_| is_found)),
            Err(code) => Err(self.caller.refusal(Need::Table(Op::Read), code)),
        }
    }

    async fn load(&self, table: &Listed) -> Result<Bytes, LakeError> {
        let store = self.lake.store()?;
        let path =
            store.path_of(&table.metadata_location).ok_or_else(|| Damaged("it is not in the lake".into()))?;
        let found = store.get(&path, METADATA_BYTES_MAX).await?;
        found.ok_or_else(|| Damaged(format!("{} is missing", table.metadata_location)))
    }

    fn client_config(&self) -> BTreeMap<String, String> {
        // The broker's key opens every table. A start with a login refuses to give it out, but another broker may turn ACLs on.
        let all = self.for_clients.clone();
        if authenticate::is_watched(&self.caller.broker) { catalog::without_key(all) } else { all }
    }
}
