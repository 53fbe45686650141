//! The topic configs that a partition uses.

use rules::cluster::moves::throttle::Throttled;
use std::sync::Arc;
use storage::LogConfig;
use storage::machine::clean::CleanConfig;

/// Shared by the partitions of a topic. After replacing it, call `configs_changed` on each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionConfig {
    pub log: LogConfig,
    /// -1 without `cleanup.policy=delete`, like the bytes.
    pub retention_ms: i64,
    pub retention_bytes: i64,
    /// What a replica of a cold topic keeps on its disk; -1 keeps all.
    pub local_retention_ms: i64,
    pub local_retention_bytes: i64,
    /// With `cleanup.policy=compact`.
    pub clean: Option<CleanConfig>,
    pub flush_messages: i64,
    pub flush_ms: i64,
    pub write_caching: bool,
    pub throttled: Arc<Throttles>,
}

/// The replicas that Kafka's throttles apply to, as leaders and as followers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Throttles {
    pub leaders: Throttled,
    pub followers: Throttled,
}
