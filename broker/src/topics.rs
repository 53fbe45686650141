//! The cluster's topics by name and id, with the local replica of each partition if there is one.
//!
//! Invariants:
//! - A topic is missing only if the image lacks it, never because its replicas are on other brokers.
//! - An entry reflects an image only after the replicas have applied it.
//!
//! Written by `replicas`; handlers read through `Access`.

use crate::config::TopicConfig;
use crate::metrics::TopicCounters;
use crate::replicas::Replica;
use arc_swap::{ArcSwap, ArcSwapOption};
use metadata::Image;
use parking_lot::RwLock;
use protocol::ErrorCode;
use protocol::ids::{BrokerId, TopicId};
use rules::partition::Role;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use rules::coordinator::route::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};

/// Kafka's name for the metadata quorum; never a topic.
pub const METADATA_TOPIC: &str = "__cluster_metadata";

/// True for the topics of the two coordinators.
pub fn is_internal(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTIONS_TOPIC
}

/// Where a partition is, seen from this broker.
pub enum PartitionLocation {
    /// A replica is here, in any role.
    Here(Arc<Replica>),
    /// No replica is here. The value is the leader, if there is one.
    At(Option<BrokerId>),
}

impl PartitionLocation {
    fn local(&self) -> Option<&Arc<Replica>> {
        match self {
            PartitionLocation::Here(replica) => Some(replica),
            PartitionLocation::At(_) => None,
        }
    }
}

/// A topic as one image shows it. The entries of later images share its config, counters and replicas.
pub struct TopicEntry {
    pub id: TopicId,
    /// Unique among all topics that this process has seen. Connections cache their rights under it.
    pub serial: u64,
    pub name: Arc<str>,
    /// See `metadata::Topic::is_closed`. `Access` shows no such topic.
    pub is_closed: bool,
    pub config: Arc<ArcSwap<TopicConfig>>,
    pub counters: Arc<TopicCounters>,
    /// Replicas, leader and ISR of each partition.
    pub state: Arc<metadata::Topic>,
    locations: Vec<PartitionLocation>,
}

fn locations(state: &metadata::Topic, locals: Vec<Arc<Replica>>) -> Vec<PartitionLocation> {
    let mut locations: Vec<PartitionLocation> =
        state.partitions.iter().map(|p| PartitionLocation::At(p.led_by())).collect();
    for replica in locals {
        if let Some(location) = locations.get_mut(replica.id.partition.0 as usize) {
            *location = PartitionLocation::Here(replica);
        }
    }
    locations
}

impl TopicEntry {
    /// The first entry of a topic. `locals` are its replicas on this broker.
    pub fn new(state: &Arc<metadata::Topic>, config: TopicConfig, locals: Vec<Arc<Replica>>) -> TopicEntry {
        static MADE: AtomicU64 = AtomicU64::new(0);
        TopicEntry {
            id: state.id,
            serial: MADE.fetch_add(1, Ordering::Relaxed),
            name: Arc::from(state.name.as_str()),
            is_closed: state.is_closed(),
            config: Arc::new(ArcSwap::from_pointee(config)),
            counters: Arc::default(),
            state: state.clone(),
            locations: locations(state, locals),
        }
    }

    /// The entry of the same topic in a later image.
    pub fn renewed(&self, state: &Arc<metadata::Topic>, locals: Vec<Arc<Replica>>) -> TopicEntry {
        TopicEntry {
            id: self.id,
            serial: self.serial,
            name: self.name.clone(),
            is_closed: self.is_closed,
            config: self.config.clone(),
            counters: self.counters.clone(),
            state: state.clone(),
            locations: locations(state, locals),
        }
    }

    /// The number of partitions, wherever they are.
    pub fn count(&self) -> i32 {
        self.locations.len() as i32
    }

    /// True if the partition exists, on whichever broker.
    pub fn has(&self, index: i32) -> bool {
        self.location(index).is_some()
    }

    /// `None` if the topic has no such partition.
    pub fn location(&self, index: i32) -> Option<&PartitionLocation> {
        self.locations.get(usize::try_from(index).ok()?)
    }

    /// The replica on this broker, in any role. `None` does not mean that the partition is gone.
    pub fn local(&self, index: i32) -> Option<&Arc<Replica>> {
        self.location(index)?.local()
    }

    /// The replicas on this broker by ascending partition. There may be gaps between them.
    pub fn locals(&self) -> impl Iterator<Item = &Arc<Replica>> {
        self.locations.iter().filter_map(PartitionLocation::local)
    }

    /// As `local`, with what a client is told otherwise: UNKNOWN_TOPIC_OR_PARTITION or NOT_LEADER_OR_FOLLOWER.
    pub fn replica(&self, index: i32) -> Result<&Arc<Replica>, ErrorCode> {
        let location = self.location(index).ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?;
        location.local().ok_or(ErrorCode::NOT_LEADER_OR_FOLLOWER)
    }

    /// As `replica`, and NOT_LEADER_OR_FOLLOWER unless it leads at this moment.
    pub fn led(&self, index: i32) -> Result<&Arc<Replica>, ErrorCode> {
        let replica = self.replica(index)?;
        match replica.role() {
            (Role::Leader, _) => Ok(replica),
            _ => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
        }
    }

    /// The partition's leader and leader epoch; `None` if it has no leader or does not exist.
    pub fn leader(&self, index: i32) -> Option<(BrokerId, i32)> {
        let p = self.state.partition(index)?;
        Some((p.led_by()?, p.leader_epoch.0))
    }
}

#[derive(Default)]
struct Tables {
    by_name: HashMap<Arc<str>, Arc<TopicEntry>>,
    by_id: HashMap<TopicId, Arc<TopicEntry>>,
}

/// All topics of the cluster.
#[derive(Default)]
pub struct Topics {
    tables: RwLock<Tables>,
    shown: ArcSwapOption<Image>,
}

impl Topics {
    pub fn by_name(&self, name: &str) -> Option<Arc<TopicEntry>> {
        self.tables.read().by_name.get(name).cloned()
    }

    pub fn by_id(&self, id: TopicId) -> Option<Arc<TopicEntry>> {
        self.tables.read().by_id.get(&id).cloned()
    }

    /// In no particular order.
    pub fn all(&self) -> Vec<Arc<TopicEntry>> {
        self.tables.read().by_id.values().cloned().collect()
    }

    /// The newest image that all entries and their configs reflect; `None` until the logs are open.
    pub fn shown(&self) -> Option<Arc<Image>> {
        self.shown.load_full()
    }

    /// Takes a deleted topic out.
    pub fn hide(&self, id: TopicId) {
        let mut tables = self.tables.write();
        if let Some(entry) = tables.by_id.remove(&id) {
            tables.by_name.remove(&entry.name);
        }
    }

    /// Gives a topic that was just closed its new name, in one step, because the lake must not find it gone in between.
    pub fn close(&self, state: &Arc<metadata::Topic>) {
        let mut tables = self.tables.write();
        let Some(old) = tables.by_id.get(&state.id).filter(|t| !t.is_closed).cloned() else { return };
        let renewed = old.renewed(state, old.locals().cloned().collect());
        let entry = Arc::new(TopicEntry { name: Arc::from(state.name.as_str()), is_closed: true, ..renewed });
        tables.by_name.remove(&old.name);
        tables.by_name.insert(entry.name.clone(), entry.clone());
        tables.by_id.insert(entry.id, entry);
    }

    /// Moves on to `image`, in which the topics of `entries` are new or changed. Those that it lacks must be hidden
    /// before, because a new topic may have the name of one of them.
    pub fn show(&self, image: &Arc<Image>, entries: Vec<Arc<TopicEntry>>) {
        if !entries.is_empty() {
            let mut tables = self.tables.write();
            for entry in entries {
                tables.by_name.insert(entry.name.clone(), entry.clone());
                tables.by_id.insert(entry.id, entry);
            }
        }
        self.shown.store(Some(image.clone()));
    }
}
