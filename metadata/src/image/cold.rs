//! What the image holds about cold topics, whose old records are only in their tables, and about the saves in the lake.

use super::{Image, LakeTable, is_default, pairs};
use crate::map::Map;
use protocol::ids::{TopicId, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The topic config that makes a topic cold.
pub const COLD_CONFIG: &str = "remote.storage.enable";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColdTopic {
    /// The image's version when the topic became cold, or its table began again.
    pub since: u64,
    pub partitions: Vec<ColdPartition>,
    /// `lipno lake history` was run, and the table's owner has not finished.
    #[serde(default, skip_serializing_if = "is_default")]
    pub wants_history: bool,
}

impl ColdTopic {
    pub fn partition(&self, index: i32) -> Option<&ColdPartition> {
        self.partitions.get(usize::try_from(index).ok()?)
    }

    /// Every offset that consumers may ask for is proven.
    pub fn is_proven(&self) -> bool {
        self.partitions.iter().all(|p| p.is_open && p.proven_from <= p.first)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColdPartition {
    /// The log start that clients see, once the partition is open.
    pub first: i64,
    /// Consumers read from the table. Until then the replicas behave as those of any topic.
    pub is_open: bool,
    /// Files from here on have checksums, sums and no holes, and were compared with the log wherever it still had their records.
    pub proven_from: i64,
    /// The proven offsets below this one have no rows, and no file.
    #[serde(skip_serializing_if = "is_default")]
    pub blank_to: i64,
    /// `lake.retention.ms` has removed the rows below this offset.
    #[serde(skip_serializing_if = "is_default")]
    pub expired_to: i64,
    /// The leader epoch of the last committed batch; `None` until that was compared with a log.
    pub last_epoch: Option<i32>,
    /// The leader epoch in which the partition was opened. Only after a later unclean election does the table win.
    #[serde(skip_serializing_if = "is_default")]
    pub opened_in: i32,
    /// Epoch and first offset of the last beginnings after an unclean election or a restore, ascending.
    #[serde(skip_serializing_if = "is_default")]
    pub breaks: Vec<(i32, i64)>,
}

/// A version of a table that a save names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTable {
    pub generation: u32,
    pub version: u64,
    pub metadata: String,
    /// The metadata files of its dead letters, of its state table and of its `<table>_log`; empty without these.
    #[serde(default, skip_serializing_if = "is_default")]
    pub dead_letters: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub latest: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub log: String,
    /// The committed offsets of the open partitions of a cold topic.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offsets: BTreeMap<i32, i64>,
}

/// A save that was announced and does not count yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PendingSave {
    pub id: Uuid,
    /// `Saves::asked` and the tables when it was announced. The save has these versions or later ones.
    pub asked: u64,
    #[serde(with = "pairs")]
    pub tables: Map<TopicId, Arc<SavedTable>>,
}

/// The copies of the metadata in the lake, from which `lipno restore` makes a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Saves {
    /// Never cleared, because a save that is not renewed names files that get deleted.
    pub is_on: bool,
    /// Number, id and wall time in milliseconds of the last save that counts; number 0 before the first.
    pub number: u64,
    pub id: Uuid,
    pub at_ms: i64,
    /// The ids that were announced last, oldest first.
    pub announced: Vec<Uuid>,
    pub pending: Option<PendingSave>,
    #[serde(with = "pairs")]
    pub tables: Map<TopicId, Arc<SavedTable>>,
    /// How often somebody has asked for a save, and how many of these requests came before the last save began.
    pub asked: u64,
    pub answered: u64,
    /// The id of the cluster that has taken the lake over. This one neither writes the lake nor takes records any more.
    pub replaced_by: Option<String>,
    /// The ids of the clusters that this one was restored from, oldest first.
    pub former_clusters: Vec<String>,
}

impl Saves {
    /// Whether this cluster has made the save with this id.
    pub fn knows(&self, id: Uuid) -> bool {
        (self.number > 0 && self.id == id) || self.announced.contains(&id)
    }
}

impl Image {
    /// The partition, if its topic is cold and consumers read its table.
    pub fn open_cold(&self, id: TopicPartition) -> Option<&ColdPartition> {
        self.cold.get(&id.topic)?.partition(id.partition.0).filter(|p| p.is_open)
    }

    /// Whether the lake outlives any broker's disk, or there is only one disk anyway.
    pub fn is_lake_a_safe_place(&self) -> bool {
        (self.shared_lake.is_some() || self.registered().nth(1).is_none()) && !self.is_replaced()
    }

    /// How the id of a cluster begins that `lipno restore --drill` has made.
    pub const DRILL_PREFIX: &str = "drill-";

    /// Whether the lake is another cluster's, and this one only reads it.
    pub fn is_drill(&self) -> bool {
        !self.saves.former_clusters.is_empty() && self.cluster_id.starts_with(Image::DRILL_PREFIX)
    }

    pub fn is_replaced(&self) -> bool {
        self.saves.replaced_by.is_some()
    }

    /// The saved version of a table, unless the table has begun again since.
    pub fn saved_table(&self, topic: TopicId) -> Option<&SavedTable> {
        let generation = self.lake.get(&topic)?.generation;
        self.saves.tables.get(&topic).map(|t| &**t).filter(|t| t.generation == generation)
    }

    /// The offset below which the records of an open cold partition are proven, committed and saved; else 0.
    pub fn saved_offset(&self, id: TopicPartition) -> i64 {
        let offsets = match wrong::is(wrong::Rule::ReleaseBeforeSave) {
            true => self.lake.get(&id.topic).map(|t| &t.offsets),
            false => self.saved_table(id.topic).map(|t| &t.offsets),
        };
        self.open_cold(id).and_then(|_| offsets?.get(&id.partition.0).copied()).unwrap_or(0)
    }

    /// A table as readers outside the cluster may get it. With saves that is its saved version, because a restore takes later
    /// ones back.
    pub fn published_table(&self, topic: TopicId) -> Option<Arc<LakeTable>> {
        let table = self.lake.get(&topic)?;
        if !self.saves.is_on {
            return Some(table.clone());
        }
        let saved = self.saved_table(topic).filter(|_| !self.is_replaced())?;
        let mut shown =
            LakeTable { version: saved.version, metadata: saved.metadata.clone(), ..(**table).clone() };
        shown.dead_letters.take_if(|d| {
            d.metadata.clone_from(&saved.dead_letters);
            d.metadata.is_empty()
        });
        shown.latest.take_if(|l| {
            l.metadata.clone_from(&saved.latest);
            l.metadata.is_empty()
        });
        if let Some(arranged) = &mut shown.arranged {
            arranged.log.take_if(|log| {
                log.metadata.clone_from(&saved.log);
                log.metadata.is_empty()
            });
        }
        Some(Arc::new(shown))
    }
}
