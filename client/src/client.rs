//! Sends a request to the broker that must answer it, and again while leaders and coordinators change.

use crate::calls::{self, Call};
use crate::error::check;
use crate::{Broker, ClientError};
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use protocol::ErrorCode;
use protocol::message::k10_find_coordinator::FindCoordinatorRequest;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a call goes on asking. An election takes a few seconds.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE_MAX: Duration = Duration::from_millis(50);
const REFUSED_PAUSE_MS: i32 = 1_000;
// FindCoordinator's kinds of keys.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

/// The broker that must answer a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination<'a> {
    Any,
    Broker(i32),
    Leader { topic: &'a str, partition: i32 },
    Group(&'a str),
    Transaction(&'a str),
}

/// Carries requests to brokers.
pub trait Transport: Send + Sync {
    /// Sends a request once, and returns its response. Both are frames without their length.
    fn exchange<'a>(&'a self, to: Destination<'a>, frame: Bytes)
    -> BoxFuture<'a, Result<Bytes, ClientError>>;

    /// The version of an API in which to ask, up to `highest`. A broker of this project knows that one.
    fn version<'a>(
        &'a self,
        _to: Destination<'a>,
        _key: i16,
        highest: i16,
    ) -> BoxFuture<'a, Result<i16, ClientError>> {
        Box::pin(std::future::ready(Ok(highest)))
    }

    /// Whether `exchange` finds leaders and coordinators itself. If not, it gets only `Any` and `Broker`.
    fn finds_brokers(&self) -> bool {
        false
    }

    /// The brokers of the latest metadata.
    fn learn(&self, _brokers: &[Broker]) {}

    /// Fails if the metadata of this cluster must not be used.
    fn check_cluster(&self, _id: &str) -> Result<(), ClientError> {
        Ok(())
    }
}

/// Where things were when they were last looked up.
#[derive(Default)]
struct Routes {
    /// By topic, the leader of each partition; -1 for none.
    leaders: BTreeMap<String, Arc<[i32]>>,
    /// By the kind of key and the key.
    coordinators: BTreeMap<(i8, String), i32>,
}

pub struct Client<'t> {
    pub(crate) transport: Box<dyn Transport + 't>,
    client_id: &'static str,
    routes: Mutex<Routes>,
}

/// The tries of one call.
pub(crate) struct Tries {
    deadline: Instant,
    count: u32,
}

impl Tries {
    pub fn begin() -> Tries {
        Tries { deadline: Instant::now() + PATIENCE, count: 0 }
    }

    /// Waits before the next try, or gives the error back if there is to be none.
    pub async fn after(&mut self, client: &Client<'_>, error: ClientError) -> Result<(), ClientError> {
        *client.routes.lock() = Routes::default();
        if !error.is_passing() || Instant::now() >= self.deadline {
            return Err(error);
        }

        // The first pauses are short, because a commit mostly ends within milliseconds.
        tokio::time::sleep(PAUSE_MAX.min(Duration::from_millis(2 << self.count.min(8)))).await;
        self.count += 1;
        Ok(())
    }
}

/// The wait that a quota has asked for (KIP-219). A request that is sent earlier is held by the broker, and may time out.
#[derive(Default)]
pub(crate) struct QuotaPause {
    until: Option<Instant>,
}

impl QuotaPause {
    pub fn extend(&mut self, throttle_time_ms: i32) {
        if throttle_time_ms > 0 {
            let until = Instant::now() + Duration::from_millis(throttle_time_ms as u64);
            self.until = self.until.max(Some(until));
        }
    }

    /// Whether a quota has refused the request, as it does through the HTTP port. That begins a pause.
    pub fn follows(&mut self, error: &ClientError) -> bool {
        let is_over_quota = error.code() == Some(protocol::ErrorCode::THROTTLING_QUOTA_EXCEEDED);
        if is_over_quota {
            self.extend(REFUSED_PAUSE_MS);
        }
        is_over_quota
    }

    /// Waits for at most `longest`, and returns whether the pause is over.
    pub async fn wait(&mut self, longest: Duration) -> bool {
        let Some(until) = self.until else { return true };
        let left = until.saturating_duration_since(Instant::now());
        tokio::time::sleep(left.min(longest)).await;

        self.until.take_if(|_| left <= longest).is_some()
    }
}

impl<'t> Client<'t> {
    pub fn new(transport: impl Transport + 't, client_id: &'static str) -> Client<'t> {
        Client { transport: Box::new(transport), client_id, routes: Mutex::default() }
    }

    /// One request to a destination that the transport takes.
    pub(crate) async fn exchange<C: Call>(
        &self,
        to: Destination<'_>,
        request: &C,
    ) -> Result<C::Response, ClientError> {
        self.exchange_up_to(to, request, C::VERSION).await
    }

    pub(crate) async fn exchange_up_to<C: Call>(
        &self,
        to: Destination<'_>,
        request: &C,
        highest: i16,
    ) -> Result<C::Response, ClientError> {
        let version = self.transport.version(to, C::KEY, highest).await?;
        let answer = self.transport.exchange(to, calls::frame(request, version, self.client_id)?).await?;
        calls::response::<C>(&answer, version)
    }

    /// The leader of a partition, as last known.
    pub(crate) async fn leader(&self, topic: &str, partition: i32) -> Result<i32, ClientError> {
        let known = self.routes.lock().leaders.get(topic).cloned();
        let leaders = match known {
            Some(leaders) => leaders,
            None => {
                let found = self.topic_once(topic).await?;
                let leaders = Arc::from_iter(found.partitions.iter().map(|p| p.leader.unwrap_or(-1)));
                self.routes.lock().leaders.insert(topic.into(), Arc::clone(&leaders));
                leaders
            }
        };

        match usize::try_from(partition).ok().and_then(|index| leaders.get(index)) {
            Some(-1) => Err(ErrorCode::LEADER_NOT_AVAILABLE.into()),
            Some(leader) => Ok(*leader),
            None => Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION.into()),
        }
    }

    async fn coordinator(&self, key_type: i8, key: &str) -> Result<i32, ClientError> {
        let entry = (key_type, key.to_string());
        if let Some(known) = self.routes.lock().coordinators.get(&entry) {
            return Ok(*known);
        }

        let request = FindCoordinatorRequest { key: key.into(), key_type, coordinator_keys: Vec::new() };
        let found = self.exchange(Destination::Any, &request).await?;
        check(found.error_code, found.error_message.as_ref())?;

        self.transport.learn(&[Broker::new(found.node_id, &found.host, found.port, None)]);
        self.routes.lock().coordinators.insert(entry, found.node_id);
        Ok(found.node_id)
    }

    /// Sends a request once.
    pub(crate) async fn call<C: Call>(
        &self,
        to: Destination<'_>,
        request: &C,
    ) -> Result<C::Response, ClientError> {
        let found = match to {
            _ if self.transport.finds_brokers() => to,
            Destination::Any | Destination::Broker(_) => to,
            Destination::Leader { topic, partition } => {
                Destination::Broker(self.leader(topic, partition).await?)
            }
            Destination::Group(id) => Destination::Broker(self.coordinator(GROUP_KEY, id).await?),
            Destination::Transaction(id) => Destination::Broker(self.coordinator(TRANSACTION_KEY, id).await?),
        };
        self.exchange(found, request).await
    }

    /// Sends a request that may be repeated, until `read` takes its answer or the error is lasting.
    pub(crate) async fn insist<C: Call, T>(
        &self,
        to: Destination<'_>,
        request: &C,
        read: impl Fn(C::Response) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut tries = Tries::begin();
        loop {
            let error = match self.call(to, request).await.and_then(&read) {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            tries.after(self, error).await?;
        }
    }
}
