//! What is on disk and what is cold, for `lipno lake status`, the console and the metrics.
//!
//! Consumers of a *cold* topic get its old records from its table. A cold partition is *open* once consumers read its table, and
//! `first` is then the log start that they see. Before that, the table's *owner*, the broker that maintains it, *proves* the
//! older files by comparing them with the log. A *save* is a copy of the cluster's metadata in the lake, from which a restore
//! makes a new cluster.

use super::ColdTables;
use crate::table::no_answer::TableRequestError;
use lipno_broker::broker::Broker;
use lipno_broker::replicas::Replica;
use lipno_broker::topics::TopicEntry;
use metadata::{ColdChange, Command, Image, Outcome};
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};

/// A failed read is shown for this long.
const SHOWN_MS: i64 = 30_000;

/// Sums over some replicas of cold partitions.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct ColdUsage {
    /// Offsets that consumers get from the table.
    pub cold_offsets: i64,
    pub disk_offsets: i64,
    pub disk_bytes: u64,
    /// What no save has yet, and a restore would lose.
    pub unsaved_offsets: i64,
    pub unsaved_bytes: u64,
}

impl ColdUsage {
    /// Measures one replica; all is 0 unless it is cold. It may read an index from disk.
    pub fn of(replica: &Replica) -> ColdUsage {
        let Some(cold) = replica.cold() else { return ColdUsage::default() };
        let ends = replica.ends();
        let start = ends.log_start.max(cold.first);
        let end = ends.high_watermark;
        let unsaved_from = cold.saved.max(start).min(end);

        ColdUsage {
            cold_offsets: start - cold.first,
            disk_offsets: (end - start).max(0),
            disk_bytes: replica.reader().size(),
            unsaved_offsets: end - unsaved_from,
            unsaved_bytes: replica.reader().available(unsaved_from, end, u64::MAX).unwrap_or(0),
        }
    }

    pub fn plus(self, other: ColdUsage) -> ColdUsage {
        ColdUsage {
            cold_offsets: self.cold_offsets + other.cold_offsets,
            disk_offsets: self.disk_offsets + other.disk_offsets,
            disk_bytes: self.disk_bytes + other.disk_bytes,
            unsaved_offsets: self.unsaved_offsets + other.unsaved_offsets,
            unsaved_bytes: self.unsaved_bytes + other.unsaved_bytes,
        }
    }
}

/// A cold topic. The numbers are those of one replica of each partition.
#[derive(Clone, Debug, Serialize)]
pub struct ColdStatus {
    /// `cold`; `proving` while older files are checked, `history` while `first` moves back, or `held` while nothing is released,
    /// because the lake is a folder of one broker of several, or the cluster was replaced.
    pub state: &'static str,
    /// The log start that clients see, by partition; null while a partition is not open.
    pub first: Vec<Option<i64>>,
    #[serde(flatten)]
    pub share: ColdUsage,
    /// The last attempt to prove older files has failed, and the table's `error` says why.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_proof_failing: bool,
}

/// A topic's status; `None` unless it is cold. To *release* records is to remove them from the brokers' disks.
pub(crate) fn of(
    image: &Image,
    topic: TopicId,
    share: ColdUsage,
    is_proof_failing: bool,
) -> Option<ColdStatus> {
    let cold = image.cold.get(&topic)?;
    let state = if !cold.is_proven() {
        "proving"
    } else if cold.wants_history {
        "history"
    } else if !image.is_lake_a_safe_place() {
        "held"
    } else {
        "cold"
    };

    Some(ColdStatus {
        state,
        first: cold.partitions.iter().map(|partition| partition.is_open.then_some(partition.first)).collect(),
        share,
        is_proof_failing,
    })
}

/// What this broker finds wrong with a table as the cold part of its log. The first of these wins: on the owner, a
/// damaged file that could not be written again, and why its work stands still; then a recent failed read; then why
/// this broker keeps records on disk that are due for removal.
pub(crate) fn error(broker: &Broker, tables: &ColdTables, topic: TopicId) -> Option<String> {
    let by_topic = tables.troubles.lock();
    let image = broker.metadata.image();
    let troubles = by_topic.get(&topic)?;

    let is_owner =
        image.cold.contains_key(&topic) && metadata::lake::owners::owner(&image, topic) == Some(broker.me);
    if is_owner {
        if let Some(harm) = troubles.damaged.values().next() {
            return Some(harm.why.clone());
        }
        if let Some(why) = &troubles.work {
            return Some(why.clone());
        }
    }

    if let Some(failure) = &troubles.read
        && broker.clock.mono_ms() - failure.mono_ms < SHOWN_MS
    {
        return Some(failure.why.clone());
    }
    troubles.release.clone()
}

/// Whether what `error` says is a failure to prove older files.
pub(crate) fn is_proof_failing(broker: &Broker, tables: &ColdTables, topic: TopicId) -> bool {
    let is_owner = metadata::lake::owners::owner(&broker.metadata.image(), topic) == Some(broker.me);
    let by_topic = tables.troubles.lock();
    is_owner
        && by_topic
            .get(&topic)
            .is_some_and(|troubles| troubles.is_proof_failing && troubles.damaged.is_empty())
}

/// The names of the topics for which `error` says something.
pub fn unwell(broker: &Broker, tables: &ColdTables) -> Vec<String> {
    let topics: Vec<TopicId> = tables.troubles.lock().keys().copied().collect();
    let unwell = topics.into_iter().filter(|topic| error(broker, tables, *topic).is_some());
    unwell.filter_map(|topic| Some(broker.topics.by_id(topic)?.name.to_string())).collect()
}

/// Asks the table's owner to move `first` back as far as `retention.ms` and the files allow. The status shows how far it is.
pub async fn open_history(broker: &Broker, topic: &TopicEntry) -> Result<(), TableRequestError> {
    let not_cold = || {
        TableRequestError::Refused(format!(
            "topic {} is not cold: set remote.storage.enable=true first",
            topic.name
        ))
    };
    // No topic can be cold before all brokers know this level of the metadata's rules.
    if !broker.metadata.image().supports(metadata::COLD_LEVEL) {
        return Err(not_cold());
    }

    match broker.metadata.propose(Command::Cold { topic: topic.id, change: ColdChange::WantHistory }).await {
        Ok(Outcome::Refused(_)) => Err(not_cold()),
        Ok(_) => Ok(()),
        Err(e) => Err(TableRequestError::Unavailable(e.to_string())),
    }
}
