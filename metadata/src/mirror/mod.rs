//! Mirrors: the other clusters that this one follows, and the topics that are copies of theirs. `change` has the rules.
//!
//! Invariants:
//! - A topic takes no client's records from its creation by a mirror until it is `Promoted`.
//! - The mirror of a topic that is not `Promoted` exists.
//! - A login is stored only encrypted.

mod change;
#[cfg(test)]
mod change_test;

pub use change::{MirrorChange, TopicChange};
pub(crate) use change::{apply, set_here};

use crate::image::{Image, Topic, is_default};
use protocol::ids::Uuid;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What an operator asks of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirrorSettings {
    /// `HOST:PORT` of brokers of the source, with commas between them.
    pub from: String,
    /// A pattern for whole names. `None` takes the topics that do not begin with `_`.
    pub topics: Option<String>,
    /// `None` takes all groups.
    pub groups: Option<String>,
    pub acls: bool,
    pub no_schemas: bool,
    /// For each topic that the mirror creates. They count as set here.
    pub topic_configs: BTreeMap<String, String>,
    /// The mirror's `first_topics` begin at their ends. It is cleared once they exist here.
    pub start_latest: bool,
    /// Local topics with the names of `first_topics` are taken over. It is cleared like `start_latest`.
    pub adopt: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    pub settings: MirrorSettings,
    pub source_cluster: String,
    /// How to log in at the source, encrypted with the cluster's secret. Empty for plain text without a login.
    #[serde(default, skip_serializing_if = "is_default")]
    pub login: String,
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_paused: bool,
    /// With `start_latest` or `adopt`: the topics that the source had when that was asked for, until they are mirrored.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub first_topics: BTreeSet<String>,
}

impl Mirror {
    pub fn adopts(&self, topic: &str) -> bool {
        self.settings.adopt && self.first_topics.contains(topic)
    }

    pub fn starts_latest(&self, topic: &str) -> bool {
        self.settings.start_latest && self.first_topics.contains(topic)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorStage {
    #[default]
    Following,
    /// The source has changed in this way. Only an operator lets the topic go on.
    Stopped(String),
    /// The leaders copy no more, and report their ends.
    Promoting,
    Promoted,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredPartition {
    /// Where the copy began. Nothing below counts as missed.
    #[serde(skip_serializing_if = "is_default")]
    pub start: i64,
    /// How many offsets the source deleted before they were copied, and the last range of them.
    #[serde(skip_serializing_if = "is_default")]
    pub missed: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub missed_from: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub missed_to: i64,
    /// An operator has accepted that the source differs below this offset.
    #[serde(skip_serializing_if = "is_default")]
    pub accepted_to: i64,
    /// Where the copy ended at the promotion.
    #[serde(skip_serializing_if = "is_default")]
    pub end: Option<i64>,
}

impl MirroredPartition {
    /// Counts the offsets [from, to) that are not in the last range. A log that has lost its end reports from below that.
    pub fn count_missed(&mut self, from: i64, to: i64) {
        let from = from.max(self.start);
        if to < self.missed_to || to <= from {
            return;
        }

        let below = self.missed_from.saturating_sub(from).max(0);
        let above = to - from.max(self.missed_to);
        self.missed = self.missed.saturating_add(below).saturating_add(above);
        self.missed_from = if from > self.missed_to { from } else { from.min(self.missed_from) };
        self.missed_to = to;
    }

    /// The first offset from which the log must have the source's records.
    pub fn same_from(&self) -> i64 {
        self.start.max(self.missed_to).max(self.accepted_to)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredTopic {
    /// Empty once the mirror of a promoted topic is removed. The rest stays, for clients that bring an epoch of the source.
    pub mirror: String,
    /// Zero for a source that has no topic ids.
    pub source_id: Uuid,
    pub stage: MirrorStage,
    /// All lower leader epochs are the source's.
    pub first_epoch: i32,
    /// When `--adopt` took the topic over; 0 if the mirror has created it.
    pub adopted_ms: i64,
    /// Those that differ from the default.
    pub partitions: BTreeMap<i32, MirroredPartition>,
    /// The configs whose values are the source's. The others were set here.
    pub copied_configs: BTreeSet<String>,
    pub is_source_compacted: bool,
    /// When a compacted topic was last known to have all records.
    pub caught_up_ms: i64,
    /// It has lagged for longer than the source keeps tombstones.
    pub may_lack_tombstones: bool,
}

impl MirroredTopic {
    pub fn partition(&self, index: i32) -> MirroredPartition {
        self.partitions.get(&index).cloned().unwrap_or_default()
    }
}

impl Topic {
    /// The name of the mirror that alone may write this topic.
    #[inline]
    pub fn mirrored_by(&self) -> Option<&str> {
        let mirrored = self.mirrored.as_deref()?;
        (mirrored.stage != MirrorStage::Promoted).then_some(&mirrored.mirror)
    }
}

impl Image {
    /// The topics of a mirror, also the promoted ones. It looks at all topics.
    pub fn topics_of_mirror<'a>(
        &'a self,
        mirror: &'a str,
    ) -> impl Iterator<Item = (&'a Arc<Topic>, &'a Arc<MirroredTopic>)> {
        let mirrored = self.topics.values().filter_map(|topic| Some((topic, topic.mirrored.as_ref()?)));
        mirrored.filter(move |(_, mirrored)| mirrored.mirror == mirror)
    }
}
