//! What the balancer has found and done last, as the HTTP port shows it. Field names are those of the JSON.

use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MadeMove {
    pub at_ms: i64,
    pub topic: String,
    pub partition: i32,
    pub from: i32,
    pub to: i32,
    /// What is copied.
    pub bytes: u64,
    /// `racks`, `dead_broker`, `full_disk`, `traffic`, `bytes`, `count` or `taken_back`. For `traffic` only the lead moves.
    pub goal: String,
    pub why: String,
}

/// With the moves under way.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BrokerBalance {
    pub id: i32,
    pub replicas: usize,
    pub bytes: u64,
    /// `None` if it has not reported.
    pub disk_percent: Option<u64>,
    pub leader_bytes_per_second: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct BalanceStatus {
    /// `all`, `leaders` or `off`.
    pub mode: String,
    pub resting: Option<String>,
    /// The brokers whose disks are too full to be evened out to.
    pub crowded: Vec<i32>,
    /// What else an operator should know, in sentences.
    pub notes: Vec<String>,
    /// Empty while balancing is off.
    pub brokers: Vec<BrokerBalance>,
    /// The latest of this controller, the newest last.
    pub moves: VecDeque<MadeMove>,
}
