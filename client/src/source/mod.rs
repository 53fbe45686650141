//! The client with which a mirror reads another cluster, of Kafka 2.2 or later.
//!
//! Invariants:
//! - Only the requests of `READING` leave it. It joins no group, and creates no topic by asking for it.
//! - The brokers of another cluster at the source's address are never learned.
//! - Each request is sent in the highest version that both sides know.

mod fetch;
mod listings;

pub use fetch::{OffsetBounds, RefusedPartition};
pub use listings::{CommittedOffset, SourceCluster, SourcePartition, SourceTopic};

use crate::calls::{self, Call};
use crate::error::check;
use crate::{Address, Broker, Client, ClientError, Destination, Security, Sockets, Transport};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use protocol::message::k18_api_versions::ApiVersionsRequest;
use protocol::message::k18_api_versions::response::ApiVersion;
use std::collections::BTreeMap;
use std::sync::Arc;

const CLIENT_ID: &str = "lipno-mirror";
/// A fetch brings a first batch whole, however large. Kafka takes no request above 100 MiB by default.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// An API that only reads, and its lowest version that has what a mirror needs.
struct ReadingApi {
    key: i16,
    lowest: i16,
}

const READING: [ReadingApi; 9] = [
    ReadingApi { key: 1, lowest: 10 }, // Fetch, with leader epochs and zstd
    ReadingApi { key: 2, lowest: 4 },  // ListOffsets
    ReadingApi { key: 3, lowest: 7 },  // Metadata, with leader epochs
    ReadingApi { key: 9, lowest: 2 },  // OffsetFetch, of all topics
    ReadingApi { key: 10, lowest: 1 }, // FindCoordinator
    ReadingApi { key: 16, lowest: 0 }, // ListGroups
    ReadingApi { key: 18, lowest: 0 }, // ApiVersions
    ReadingApi { key: 29, lowest: 1 }, // DescribeAcls, with prefixes
    ReadingApi { key: 32, lowest: 1 }, // DescribeConfigs, with sources
];

fn reading(key: i16) -> Result<&'static ReadingApi, ClientError> {
    let found = READING.iter().find(|api| api.key == key);
    found.ok_or_else(|| ClientError::refused(format!("a mirror sends no request of API {key}")))
}

struct ReadOnly {
    sockets: Sockets,
    /// The id that the source must have, once it is known.
    cluster: Option<String>,
    /// What each broker has said that it speaks; `None` stands for any broker.
    versions: Mutex<BTreeMap<Option<i32>, Arc<[ApiVersion]>>>,
}

fn broker_of(to: Destination<'_>) -> Option<i32> {
    if let Destination::Broker(id) = to { Some(id) } else { None }
}

impl ReadOnly {
    async fn versions_of(&self, to: Destination<'_>) -> Result<Arc<[ApiVersion]>, ClientError> {
        if let Some(known) = self.versions.lock().get(&broker_of(to)) {
            return Ok(known.clone());
        }

        let version = ApiVersionsRequest::VERSION;
        let answer =
            self.exchange(to, calls::frame(&ApiVersionsRequest::default(), version, CLIENT_ID)?).await?;
        let answer = calls::response::<ApiVersionsRequest>(&answer, version)?;
        check(answer.error_code, None)?;

        let all = Arc::<[ApiVersion]>::from(answer.api_keys);
        self.versions.lock().insert(broker_of(to), all.clone());
        Ok(all)
    }

    async fn common_version(&self, to: Destination<'_>, key: i16, highest: i16) -> Result<i16, ClientError> {
        let lowest = reading(key)?.lowest;
        let all = self.versions_of(to).await?;
        let theirs = all.iter().find(|api| api.api_key == key);

        let common = theirs.map(|api| api.min_version.max(lowest)..=api.max_version.min(highest));
        common.and_then(Iterator::max).ok_or_else(|| {
            let name = protocol::api::facts(key).map_or("", |api| api.name);
            ClientError::refused(format!(
                "the source speaks no version of {name} that a mirror does: it needs Kafka 2.2 or later"
            ))
        })
    }

    async fn send(&self, to: Destination<'_>, frame: Bytes) -> Result<Bytes, ClientError> {
        reading(frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key)))?;

        // A broker that has not answered may come back as another release.
        self.sockets
            .exchange(to, frame)
            .await
            .inspect_err(|_| drop(self.versions.lock().remove(&broker_of(to))))
    }
}

impl Transport for ReadOnly {
    fn exchange<'a>(
        &'a self,
        to: Destination<'a>,
        frame: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, ClientError>> {
        self.send(to, frame).boxed()
    }

    fn version<'a>(
        &'a self,
        to: Destination<'a>,
        key: i16,
        highest: i16,
    ) -> BoxFuture<'a, Result<i16, ClientError>> {
        self.common_version(to, key, highest).boxed()
    }

    fn learn(&self, brokers: &[Broker]) {
        self.sockets.learn(brokers);
    }

    fn check_cluster(&self, id: &str) -> Result<(), ClientError> {
        let Some(noted) = self.cluster.as_ref().filter(|noted| *noted != id) else { return Ok(()) };
        Err(ClientError::refused(format!(
            "the cluster {id:.40} answers at the source's address, and not {noted}, so nothing is copied"
        )))
    }
}

pub struct Source {
    /// For what any client does, such as consuming. Its transport refuses all that would change the source.
    pub client: Client<'static>,
}

impl Source {
    pub fn new(first: Address, others: &[Address], security: Security, cluster: Option<&str>) -> Source {
        let sockets = Sockets::new(first, security).with_others(others).with_limit(RESPONSE_BYTES_MAX);
        let transport = ReadOnly { sockets, cluster: cluster.map(String::from), versions: Mutex::default() };
        Source { client: Client::new(transport, CLIENT_ID) }
    }

    /// Fails unless this broker answers at the address that it advertises.
    pub async fn reach(&self, broker: i32) -> Result<(), ClientError> {
        self.client.exchange(Destination::Broker(broker), &ApiVersionsRequest::default()).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_that_changes_something_is_not_sent() {
        let source =
            Source::new(Address { host: "127.0.0.1".into(), port: 0 }, &[], Security::default(), None);
        let refusal = source.client.delete_topic(protocol::Uuid::ZERO).now_or_never().unwrap().unwrap_err();
        assert_eq!(refusal.to_string(), "a mirror sends no request of API 20");
    }
}
