//! What a restore tells the operator. The fields are those of `--json`.

use serde::Serialize;
use std::collections::BTreeSet;

/// What becomes of a topic's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Fate {
    /// Consumers read them from the table.
    Cold,
    /// They are copied from the table into the log, because the topic cannot be cold.
    Filled,
    /// They are in the save itself.
    Saved,
    /// The topic has no table with the records' bytes, or the operator wants it empty.
    Empty,
}

#[derive(Debug, Serialize)]
pub struct TopicReport {
    pub name: String,
    pub fate: Fate,
    /// Where each partition goes on.
    pub next_offsets: Vec<i64>,
    /// Offsets that consumers could read, as far as the lake tells, and that they do not get. Later ones are gone, too.
    pub lost_offsets: i64,
    /// About the size of the records that are copied into its log, before compression.
    pub filled_bytes: u64,
}

/// A group that does not get its newest saved offsets.
#[derive(Debug, Default, Serialize)]
pub struct GroupReport {
    pub name: String,
    /// How far it goes back, in all partitions together.
    pub offsets: i64,
    /// For some partition it has no safe offset.
    pub begins_at_start: bool,
}

#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub is_done: bool,
    /// The new cluster only reads the lake.
    pub is_drill: bool,
    pub lake: String,
    /// The lake that this one was copied or moved from.
    pub copy_of: Option<String>,
    pub cluster_id: String,
    pub new_cluster_id: Option<String>,
    /// The old cluster has not stopped cleanly, and its next save is not overdue.
    pub seems_alive: bool,
    /// Number, wall time and age of the save.
    pub save: u64,
    pub saved_ms: i64,
    pub age_ms: i64,
    pub newer_saves: usize,
    pub topics: Vec<TopicReport>,
    /// The old brokers' defaults that topics get as their own, as `name=value`.
    pub kept_configs: BTreeSet<String>,
    /// The groups that get saved offsets.
    pub groups: usize,
    /// How much older than the save the group offsets are; null if there are none.
    pub offsets_behind_ms: Option<i64>,
    pub groups_set_back: Vec<GroupReport>,
    /// The topics for whose sake the newest group offsets are not taken.
    pub lagging_topics: Vec<String>,
    /// Users, ACLs and the cluster's default configs could be decrypted.
    pub has_secrets: bool,
    /// Data files that were moved to `lost+found/`.
    pub moved_files: usize,
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct SaveSummary {
    pub save: u64,
    pub saved_ms: i64,
    pub age_ms: i64,
    pub cluster_id: String,
    pub topics: usize,
    /// The sum of all tables' ends.
    pub offsets: i64,
}
