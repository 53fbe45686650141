//! What every handler can reach: configs, metadata, partitions, coordinator, clock.
//!
//! Invariant: immutable after start but for what guards itself. Made by `run`.

use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::config::dynamic::Live;
use crate::groups::Groups;
use crate::handler::k01_fetch::Key;
use crate::lake::farewell::Hurry;
use crate::limits;
use crate::metrics::Metrics;
use crate::replicas::{OFFSETS_TOPIC, Replicas, TRANSACTIONS_TOPIC, TopicEntry};
use crate::transactions::Txns;
use parking_lot::Mutex;
use protocol::ids::{BrokerId, TopicId};
use protocol::{ErrorCode, Str, Uuid};
use raft::{Command, Image, Metadata, MetadataError, Outcome};
use rules::fetch_session::FetchSessions;
use std::sync::Arc;

/// Producer ids taken from the cluster at once.
const PRODUCER_ID_BLOCK: i64 = 1_000;

pub struct Broker {
    /// As the broker was started.
    pub config: BrokerConfig,
    /// What of it can change since.
    pub live: Arc<Live>,
    pub me: BrokerId,
    pub clock: Clock,
    pub metadata: Metadata,
    pub replicas: Arc<Replicas>,
    pub groups: Groups,
    pub txns: Txns,
    pub fetch_sessions: Mutex<FetchSessions<Key>>,
    pub metrics: Metrics,
    /// Topics that wait for their last rows to be in the lake.
    pub hurry: Hurry,
    /// Next id and end of the block in hand.
    producer_ids: tokio::sync::Mutex<(i64, i64)>,
    internal_topics_lock: tokio::sync::Mutex<()>,
}

/// Id, host, port and rack of a broker, as a client on one listener sees it.
pub type Endpoint = (i32, Str, i32, Option<Str>);

impl Broker {
    pub fn new(
        config: BrokerConfig,
        live: Arc<Live>,
        clock: Clock,
        metadata: Metadata,
        replicas: Arc<Replicas>,
        groups: Groups,
        txns: Txns,
    ) -> Broker {
        Broker {
            me: BrokerId(config.node_id),
            live,
            clock,
            metadata,
            replicas,
            groups,
            txns,
            fetch_sessions: Mutex::new(FetchSessions::new(
                config.fetch_sessions_max,
                limits::FETCH_SESSION_PARTITIONS_MAX,
            )),
            metrics: Metrics::new(),
            hurry: Hurry::default(),
            config,
            producer_ids: tokio::sync::Mutex::new((0, 0)),
            internal_topics_lock: tokio::sync::Mutex::new(()),
        }
    }

    pub fn fresh_uuid(&self) -> Uuid {
        Uuid(*uuid::Uuid::new_v4().as_bytes())
    }

    /// An id for a fetch session: positive, and nothing that another client could work out from its own.
    pub fn fresh_session_id(&self) -> i32 {
        (u128::from_be_bytes(*uuid::Uuid::new_v4().as_bytes()) as i32 & i32::MAX).max(1)
    }

    /// Addresses of all brokers for clients of the listener with this index.
    pub fn endpoints<'a>(
        &self,
        image: &'a Image,
        listener: usize,
    ) -> impl Iterator<Item = Endpoint> + use<'a> {
        image.brokers.iter().filter_map(move |(id, b)| {
            let l = b.listeners.get(listener).or_else(|| b.listeners.first())?;
            Some((id.0, Str::from(&l.host), i32::from(l.port), b.rack.as_ref().map(Str::from)))
        })
    }

    /// The next producer id; ids of a block that was not used up are lost with the process, never given twice.
    pub async fn next_producer_id(&self) -> Result<i64, MetadataError> {
        let mut held = self.producer_ids.lock().await;
        if held.0 >= held.1 {
            match self.metadata.propose(Command::AllocateProducerIds { count: PRODUCER_ID_BLOCK }).await? {
                Outcome::ProducerIds { first, count } => *held = (first, first + count),
                other => return Err(MetadataError::Fatal(format!("unexpected outcome {other:?}"))),
            }
        }
        held.0 += 1;
        Ok(held.0 - 1)
    }

    /// The offsets topic, made on first use.
    pub async fn offsets_topic(&self) -> Result<Arc<TopicEntry>, ErrorCode> {
        self.internal_topic(OFFSETS_TOPIC, self.config.offsets_topic_partitions).await
    }

    /// The transaction log, made on first use.
    pub async fn transactions_topic(&self) -> Result<Arc<TopicEntry>, ErrorCode> {
        self.internal_topic(TRANSACTIONS_TOPIC, self.config.transactions.topic_partitions).await
    }

    async fn internal_topic(&self, name: &str, partitions: i32) -> Result<Arc<TopicEntry>, ErrorCode> {
        if let Some(t) = self.replicas.by_name(name) {
            return Ok(t);
        }
        let _one_at_a_time = self.internal_topics_lock.lock().await;
        if self.replicas.by_name(name).is_none() {
            let command = Command::CreateTopic {
                name: name.to_string(),
                id: TopicId(self.fresh_uuid()),
                assignment: vec![vec![self.me]; partitions as usize],
                // Never deleted by age; durable unless set otherwise, whatever the broker's default says.
                configs: [
                    ("cleanup.policy", "compact"),
                    ("compression.type", "producer"),
                    ("segment.bytes", "104857600"),
                    ("lake.mode", "off"),
                    ("write.caching", "false"),
                ]
                .map(|(k, v)| (k.to_string(), v.to_string()))
                .to_vec(),
            };
            if let Err(e) = self.metadata.propose(command).await {
                tracing::warn!("{name} could not be created: {e}");
            }
        }
        self.replicas.by_name(name).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    }
}
