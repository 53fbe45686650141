//! What is on disk and what is cold, for `lipno lake status`, the console and the metrics.

use super::ColdTables;
use crate::table::no_answer::NoAnswer;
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
pub struct Share {
    /// Offsets that consumers get from the table.
    pub cold_offsets: i64,
    pub disk_offsets: i64,
    pub disk_bytes: u64,
    /// What no save has yet, and a restore would lose.
    pub unsaved_offsets: i64,
    pub unsaved_bytes: u64,
}

impl Share {
    /// Zeros for a partition that is not cold. It may read an index from disk.
    pub fn of(p: &Replica) -> Share {
        let (Some(cold), ends) = (p.cold(), p.ends()) else { return Share::default() };
        let (start, end) = (ends.log_start.max(cold.first), ends.high_watermark);
        let unsaved = cold.saved.max(start).min(end);
        Share {
            cold_offsets: start - cold.first,
            disk_offsets: (end - start).max(0),
            disk_bytes: p.reader().size(),
            unsaved_offsets: end - unsaved,
            unsaved_bytes: p.reader().available(unsaved, end, u64::MAX).unwrap_or(0),
        }
    }

    pub fn and(self, other: Share) -> Share {
        Share {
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
pub struct Status {
    /// `cold`; `proving` while older files are checked, `history` while `first` moves back, or `held` while nothing is released,
    /// because the lake is a folder of one broker of several, or the cluster was replaced.
    pub state: &'static str,
    /// The log start that clients see, by partition; null while a partition is not open.
    pub first: Vec<Option<i64>>,
    #[serde(flatten)]
    pub share: Share,
}

pub(crate) fn of(image: &Image, topic: TopicId, share: Share) -> Option<Status> {
    let cold = image.cold.get(&topic)?;
    let state = match () {
        () if !cold.is_proven() => "proving",
        () if cold.wants_history => "history",
        () if !image.is_lake_a_safe_place() => "held",
        () => "cold",
    };
    Some(Status {
        state,
        first: cold.partitions.iter().map(|p| p.is_open.then_some(p.first)).collect(),
        share,
    })
}

/// What this broker finds wrong with a table as the cold part of its log.
pub(crate) fn error(broker: &Broker, tables: &ColdTables, topic: TopicId) -> Option<String> {
    let (all, image) = (tables.troubles.lock(), broker.metadata.image());
    let t = all.get(&topic)?;
    let read = t.read.as_ref().filter(|(_, ms)| broker.clock.mono_ms() - ms < SHOWN_MS).map(|(why, _)| why);
    let is_owner =
        image.cold.contains_key(&topic) && metadata::lake::owners::owner(&image, topic) == Some(broker.me);
    t.damaged
        .values()
        .next()
        .map(|harm| &harm.why)
        .or(t.work.as_ref())
        .filter(|_| is_owner)
        .or(read)
        .or(t.release.as_ref())
        .cloned()
}

/// The names of the topics for which `error` says something.
pub fn unwell(broker: &Broker, tables: &ColdTables) -> Vec<String> {
    let topics: Vec<TopicId> = tables.troubles.lock().keys().copied().collect();
    let unwell = topics.into_iter().filter(|topic| error(broker, tables, *topic).is_some());
    unwell.filter_map(|topic| Some(broker.topics.by_id(topic)?.name.to_string())).collect()
}

/// Asks the table's owner to move `first` back as far as `retention.ms` and the files allow. The status shows how far it is.
pub async fn open_history(broker: &Broker, topic: &TopicEntry) -> Result<(), NoAnswer> {
    let not_cold = || {
        NoAnswer::Refused(format!("topic {} is not cold: set remote.storage.enable=true first", topic.name))
    };
    if !broker.metadata.image().supports(metadata::COLD_LEVEL) {
        return Err(not_cold());
    }
    match broker.metadata.propose(Command::Cold { topic: topic.id, change: ColdChange::WantHistory }).await {
        Ok(Outcome::Refused(_)) => Err(not_cold()),
        Ok(_) => Ok(()),
        Err(e) => Err(NoAnswer::Unavailable(e.to_string())),
    }
}
