//! The state that every handler can reach: configs, metadata, partitions, coordinators and the clock.
//!
//! Invariant: it is immutable after the start, except for fields with their own synchronisation. Created by the server's `run`.

use crate::clock::Clock;
use crate::config::BrokerConfig;
use crate::config::dynamic::Live;
use crate::fetch::wanted::Key;
use crate::groups::Groups;
use crate::lake::cold::ColdReads;
use crate::lake::final_commit::Hurry;
use crate::limits;
use crate::metrics::Metrics;
use crate::peer::Calls;
use crate::replicas::Replicas;
use crate::security::audit::Audit;
use crate::security::passwords::Passwords;
use crate::topics::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC, TopicEntry, Topics};
use crate::transactions::Txns;
use crate::workers::Workers;
use metadata::{Command, Image, Listener, Outcome};
use parking_lot::Mutex;
use protocol::ids::{BrokerId, TopicId};
use protocol::{ErrorCode, Str, Uuid};
use raft::{Metadata, MetadataError};
use rules::clock::{Confirmed, Now};
use rules::fetch_session::FetchSessions;
use std::sync::Arc;
use std::time::Duration;

/// Size of the block of producer ids that a broker allocates from the cluster.
const PRODUCER_ID_BLOCK: i64 = 1_000;
/// A new mirror leaves at least so many producer ids unused.
pub const MIRROR_SKIPS_IDS_MIN: i64 = 1 << 40;
/// Minimum time between two warnings that an internal topic cannot be created, because clients retry many times a second.
const UNMADE_TOLD_MS: i64 = 10 * 1000;
const CHANGES_WAIT: Duration = Duration::from_secs(3);

pub struct Broker {
    /// The config that the broker was started with.
    pub config: BrokerConfig,
    /// The configs that can change at run time.
    pub live: Arc<Live>,
    pub me: BrokerId,
    /// Identifies this run of the broker, as the broker epoch does.
    pub incarnation: Uuid,
    pub epoch: i64,
    pub clock: Clock,
    /// The result of comparing this broker's clock with those of the others.
    confirmed: Mutex<Confirmed>,
    pub metadata: Metadata,
    pub replicas: Arc<Replicas>,
    pub topics: Arc<Topics>,
    /// Requests to other brokers.
    pub calls: Calls,
    pub groups: Groups,
    pub txns: Txns,
    pub registry: crate::registry::Registry,
    pub fetch_sessions: Mutex<FetchSessions<Key>>,
    /// Filled in while this broker is the controller.
    pub balance: Mutex<crate::balance::BalanceStatus>,
    pub share_groups: crate::share_groups::ShareGroups,
    pub(crate) workers: Workers,
    pub metrics: Metrics,
    pub passwords: Passwords,
    /// Set before any client is served, if the configs name an identity provider.
    pub issuer: std::sync::OnceLock<crate::security::issuer::Issuer>,
    pub audit: Audit,
    /// Topics that wait for their last rows to be in the lake.
    pub hurry: Hurry,
    pub cold: ColdReads,
    pub slowness: crate::slowness::Slowness,
    /// The listeners as this broker registered them. They are kept because the image drops them on decommissioning, while its
    /// clients still need the addresses of the other brokers.
    listeners: Vec<Listener>,
    /// The next producer id, and the end of the current block.
    producer_ids: tokio::sync::Mutex<(i64, i64)>,
    /// Held while an internal topic is created. The value is the time before which a failure is not logged again.
    internal_topics_lock: tokio::sync::Mutex<i64>,
}

/// Id, host, port and rack of a broker, as a client on one listener sees it.
pub type Endpoint = (i32, Str, i32, Option<Str>);

/// Finds the listener of another broker for the clients of `own[index]`: the one with the same name. If several have that name,
/// the one at the same position among them.
fn counterpart<'a>(own: &[Listener], index: usize, theirs: &'a [Listener]) -> Option<&'a Listener> {
    let name = &own.get(index).or(own.first())?.name;
    let place = own.iter().take(index).filter(|l| l.name == *name).count();
    let named = || theirs.iter().filter(|l| l.name == *name);
    named().nth(place).or_else(|| named().next())
}

impl Broker {
    pub fn new(
        config: BrokerConfig,
        live: Arc<Live>,
        clock: Clock,
        metadata: Metadata,
        incarnation: Uuid,
        epoch: i64,
        replicas: Arc<Replicas>,
        groups: Groups,
        txns: Txns,
    ) -> Broker {
        let me = BrokerId(config.node_id);
        Broker {
            me,
            listeners: metadata.image().brokers.get(&me).map(|b| b.listeners.clone()).unwrap_or_default(),
            live,
            clock,
            confirmed: Mutex::default(),
            incarnation,
            epoch,
            metadata,
            topics: replicas.topics().clone(),
            calls: Calls::default(),
            replicas,
            groups,
            txns,
            registry: Default::default(),
            fetch_sessions: Mutex::new(FetchSessions::new(
                config.fetch_sessions_max,
                limits::FETCH_SESSION_PARTITIONS_MAX,
                crate::memory::memory_bytes() / limits::FETCH_SESSION_MEMORY_SHARE,
            )),
            balance: Mutex::default(),
            share_groups: crate::share_groups::ShareGroups::new(&config.group.share),
            workers: Workers::default(),
            metrics: Metrics::new(),
            passwords: Passwords::new(config.security.failed_delay_ms),
            issuer: Default::default(),
            audit: Audit::new(&config.audit, clock),
            hurry: Hurry::default(),
            cold: ColdReads::new(&config.lake),
            slowness: crate::slowness::Slowness::default(),
            config,
            producer_ids: tokio::sync::Mutex::new((0, 0)),
            internal_topics_lock: tokio::sync::Mutex::new(0),
        }
    }

    /// The time that age-based deletion uses: this broker's, unless no other broker's clock agrees with it.
    pub fn agreed_now(&self) -> Now {
        self.confirmed.lock().correct(self.clock.now())
    }

    /// Takes the other brokers' clocks from their reports. Call it about once a second.
    pub fn compare_clocks(&self) {
        let others = self.metadata.liveness().into_iter().filter(|l| l.broker != self.me);
        let times: Vec<i64> = others.filter_map(|l| l.report?.wall_ms).collect();
        *self.confirmed.lock() = Confirmed::of(self.clock.mono_ms(), &times);
    }

    /// Waits at most 3 s until the image has every change that other brokers have confirmed so far. This makes the voters write
    /// and sync, so call it only before telling a client that something does not exist.
    pub async fn hear_all_changes(&self) {
        // Without a quorum the response comes from the image as it is.
        if !self.metadata.is_alone() && self.metadata.quorum().has_quorum {
            let _ =
                tokio::time::timeout(CHANGES_WAIT, self.metadata.propose(Command::Many(Vec::new()))).await;
        }
    }

    pub fn fresh_uuid(&self) -> Uuid {
        Uuid(*uuid::Uuid::new_v4().as_bytes())
    }

    /// A positive id for a fetch session, which another client cannot guess from its own.
    pub fn fresh_session_id(&self) -> i32 {
        (u128::from_be_bytes(*uuid::Uuid::new_v4().as_bytes()) as i32 & i32::MAX).max(1)
    }

    /// Addresses of the live brokers and of this one, for clients of the listener with this index. This broker leaves itself out
    /// once it has handed its partitions over, unless no broker is live.
    pub fn endpoints<'a>(&'a self, image: &'a Image, listener: usize) -> impl Iterator<Item = Endpoint> + 'a {
        let is_last = !image.brokers.values().any(metadata::Broker::is_live);
        let shown = image.brokers.iter().filter(move |(id, b)| {
            b.is_live() || (**id == self.me && (is_last || b.state != metadata::BrokerState::Retired))
        });
        shown.filter_map(move |(id, _)| self.endpoint(image, *id, listener))
    }

    /// The address of one broker, live or not; `None` if it has no listener of that name.
    pub fn endpoint(&self, image: &Image, id: BrokerId, listener: usize) -> Option<Endpoint> {
        let b = image.brokers.get(&id)?;
        let l = counterpart(&self.listeners, listener, &b.listeners)?;
        Some((id.0, Str::from(&l.host), i32::from(l.port), b.rack.as_ref().map(Str::from)))
    }

    /// The replication factor of a new topic whose creator gives none.
    pub fn replication_factor(&self, image: &Image) -> i16 {
        self.config.default_replication_factor.unwrap_or_else(|| self.usual_replicas(image))
    }

    fn usual_replicas(&self, image: &Image) -> i16 {
        rules::cluster::placement::usual_factor(image, self.config.cluster.voters.len()) as i16
    }

    /// The next producer id. No id is issued twice: the unused rest of a block is lost when the process ends.
    pub async fn next_producer_id(&self) -> Result<i64, MetadataError> {
        let mut held = self.producer_ids.lock().await;
        // A new mirror skips ids, because the source's producers may have those of the block.
        let is_passed = self.metadata.image().next_producer_id.saturating_sub(held.1) >= MIRROR_SKIPS_IDS_MIN;
        if held.0 >= held.1 || is_passed {
            match self.metadata.propose(Command::AllocateProducerIds { count: PRODUCER_ID_BLOCK }).await? {
                Outcome::ProducerIds { first, count } => *held = (first, first + count),
                other => return Err(MetadataError::Fatal(format!("unexpected outcome {other:?}"))),
            }
        }
        held.0 += 1;
        Ok(held.0 - 1)
    }

    /// The offsets topic, created on first use.
    pub async fn offsets_topic(&self) -> Result<Arc<TopicEntry>, ErrorCode> {
        let factor = self.config.cluster.offsets_replication_factor;
        self.internal_topic(OFFSETS_TOPIC, self.config.offsets_topic_partitions, factor, None).await
    }

    /// The transaction log, created on first use.
    pub async fn transactions_topic(&self) -> Result<Arc<TopicEntry>, ErrorCode> {
        let (c, partitions) = (&self.config.cluster, self.config.transactions.topic_partitions);
        self.internal_topic(
            TRANSACTIONS_TOPIC,
            partitions,
            c.transactions_replication_factor,
            c.transactions_min_isr,
        )
        .await
    }

    /// Makes `_schemas` as the brokers' own, unless it exists.
    pub(crate) async fn create_schemas_topic(&self) -> Result<(), String> {
        let (_turn, name) = (self.internal_topics_lock.lock().await, crate::registry::TOPIC);
        let is_there = || self.metadata.image().topic(name).is_some();
        if is_there() {
            return Ok(());
        }
        self.create_internal(name, 1, None, None)
            .await
            .or_else(|(_, why)| is_there().then_some(()).ok_or(why))
    }

    async fn internal_topic(
        &self,
        name: &str,
        partitions: i32,
        factor: Option<i16>,
        min_isr: Option<i32>,
    ) -> Result<Arc<TopicEntry>, ErrorCode> {
        if let Some(t) = self.topics.by_name(name) {
            return Ok(t);
        }
        let mut untold_ms = self.internal_topics_lock.lock().await;
        if self.topics.by_name(name).is_none()
            && let Err((_, why)) = self.create_internal(name, partitions, factor, min_isr).await
            && self.topics.by_name(name).is_none()
            && self.clock.mono_ms() >= *untold_ms
        {
            *untold_ms = self.clock.mono_ms() + UNMADE_TOLD_MS;
            tracing::warn!("{name} could not be created, so its clients wait: {why}");
        }
        self.topics.by_name(name).ok_or(ErrorCode::COORDINATOR_NOT_AVAILABLE)
    }

    async fn create_internal(
        &self,
        name: &str,
        partitions: i32,
        factor: Option<i16>,
        min_isr: Option<i32>,
    ) -> Result<(), (ErrorCode, String)> {
        let failed = |why: String| (ErrorCode::COORDINATOR_NOT_AVAILABLE, why);
        // Fail at once, because otherwise the waiting clients would each run into a timeout, one after the other.
        if !self.metadata.quorum().has_quorum {
            return Err(failed("the metadata quorum has no leader".into()));
        }
        let image = self.metadata.image();
        let is_given = factor.is_some();
        let factor = factor.unwrap_or_else(|| self.usual_replicas(&image));
        let assignment =
            rules::cluster::placement::place(&image, partitions as usize, factor as usize, false)
                .map_err(|e| failed(e.to_string()))?;
        // Never deleted by age; durable unless set otherwise, whatever the broker's default says.
        let mut configs = [
            ("cleanup.policy", "compact"),
            ("compression.type", "producer"),
            ("segment.bytes", "104857600"),
            ("lake.mode", "off"),
            ("write.caching", "false"),
        ]
        .map(|(k, v)| (k.to_string(), v.to_string()))
        .to_vec();
        configs.extend(min_isr.map(|n| ("min.insync.replicas".into(), n.to_string())));
        // Override the broker's default, because an unclean election could undo a commit or a transaction's outcome.
        let is_registry = name == crate::registry::TOPIC;
        configs.extend(
            (factor > 1 || is_registry).then(|| ("unclean.leader.election.enable".into(), "false".into())),
        );
        let id = TopicId(self.fresh_uuid());
        let command = Command::CreateTopic { name: name.to_string(), id, assignment, configs };
        let command = if is_given { command } else { rules::cluster::moves::growing(&image, command) };
        let command = match command {
            command if !is_registry => command,
            Command::Many(all) => {
                Command::Many([all, vec![Command::OwnSchemas { topic: Some(id), above: 0 }]].concat())
            }
            command => Command::Many(vec![command, Command::OwnSchemas { topic: Some(id), above: 0 }]),
        };
        let outcome = self.metadata.propose(command).await.map_err(|e| failed(e.to_string()))?;
        outcome.refusal().map_or(Ok(()), |why| Err(failed(why.to_string())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listeners_of_brokers_match_by_name() {
        let listeners = |names: &[&str]| -> Vec<Listener> {
            (0..)
                .zip(names)
                .map(|(port, name)| Listener { name: name.to_string(), host: "h".into(), port })
                .collect()
        };
        let own = listeners(&["IN", "OUT", "OUT", "ONLY_HERE"]);
        let ports = |theirs: &[Listener]| [0, 1, 2, 3].map(|i| counterpart(&own, i, theirs).map(|l| l.port));
        assert_eq!(ports(&own), [0, 1, 2, 3].map(Some));
        assert_eq!(ports(&listeners(&["OUT", "IN"])), [Some(1), Some(0), Some(0), None]);
    }
}
