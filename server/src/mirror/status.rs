//! What a mirror does: each broker's report, and the status that is made of them and of the image.
//!
//! Invariant: a lag is shown only if the leader of each partition has told it. Without contact it is unknown, and never 0.

use super::Mirrors;
use crate::questions::Question;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask;
use metadata::{Image, Mirror, MirrorSettings, MirrorStage, MirroredTopic, Topic};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Some partitions of a topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TopicProgress {
    pub partitions: usize,
    /// Offsets since the copy began.
    pub copied: i64,
    pub lag: Option<i64>,
    pub lag_ms: Option<i64>,
    /// When all of them last had all records.
    pub caught_up_ms: Option<i64>,
    pub trouble: Option<String>,
    pub warning: Option<String>,
}

impl TopicProgress {
    pub fn add(&mut self, other: &TopicProgress) {
        self.partitions += other.partitions;
        self.copied = self.copied.saturating_add(other.copied);
        self.lag = self.lag.zip(other.lag).map(|(own, other)| own.saturating_add(other));
        self.lag_ms = self.lag_ms.zip(other.lag_ms).map(|(own, other)| own.max(other));
        self.caught_up_ms = self.caught_up_ms.min(other.caught_up_ms);
        self.trouble = self.trouble.take().or_else(|| other.trouble.clone());
        self.warning = self.warning.take().or_else(|| other.warning.clone());
    }
}

/// One mirror on one broker, or on all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MirrorReport {
    pub topics: BTreeMap<String, TopicProgress>,
    /// Why new topics, group offsets or ACLs do not follow.
    pub error: Option<String>,
    pub warnings: Vec<String>,
}

impl MirrorReport {
    fn add(&mut self, other: MirrorReport) {
        for (topic, progress) in other.topics {
            self.topics.entry(topic).and_modify(|all| all.add(&progress)).or_insert(progress);
        }
        self.error = self.error.take().or(other.error);
        self.warnings.extend(other.warnings);
    }

    /// `None` unless it has all partitions.
    pub fn whole(&self, topic: &Topic) -> Option<&TopicProgress> {
        self.topics.get(&topic.name).filter(|progress| progress.partitions == topic.partitions.len())
    }
}

pub type Reports = BTreeMap<String, MirrorReport>;

/// The reports of all other live brokers that answer, added to `all`. Afterwards, those have this broker's image.
pub async fn with_those_of_others(broker: &Broker, mut all: Reports) -> Reports {
    let image = broker.metadata.image();
    let others = image
        .registered()
        .filter(|(id, other)| *id != broker.me && other.is_live() && !image.mirrors.is_empty());
    let asked = others.map(|(id, _)| ask::one::<Reports>(broker, id, &Question::Mirrors, ask::SOON));

    for (name, report) in
        futures::future::join_all(Vec::from_iter(asked)).await.into_iter().flatten().flatten()
    {
        all.entry(name).or_default().add(report);
    }
    all
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TopicState {
    Following,
    /// It cannot be copied now, and goes on by itself when it can.
    Failing,
    Paused,
    Stopped,
    Promoting,
    Promoted,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TopicStatus {
    pub topic: String,
    pub state: TopicState,
    /// Why it is failing or stopped.
    pub error: Option<String>,
    pub partitions: usize,
    pub copied: Option<i64>,
    pub lag: Option<i64>,
    pub lag_ms: Option<i64>,
    pub missed: i64,
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub name: String,
    pub source_cluster: String,
    pub settings: MirrorSettings,
    pub is_paused: bool,
    pub error: Option<String>,
    pub warnings: Vec<String>,
    pub topics: Vec<TopicStatus>,
}

pub fn missed(mirrored: &MirroredTopic) -> i64 {
    mirrored.partitions.values().fold(0, |all, partition| all.saturating_add(partition.missed))
}

fn lasting_warnings(mirrored: &MirroredTopic) -> impl Iterator<Item = String> {
    let missed = Some(missed(mirrored)).filter(|missed| *missed > 0);
    let is_accepted = mirrored.partitions.values().any(|partition| partition.accepted_to > 0);
    let tombstones = "it has lagged for longer than the source keeps tombstones, and may have missed one; lipno mirror verify tells";

    [
        missed.map(|missed| format!("the source deleted {missed} offsets before they were copied")),
        is_accepted
            .then(|| "it was resumed with --accept, so older records may differ from the source's".into()),
        (mirrored.may_lack_tombstones && mirrored.stage != MirrorStage::Promoted).then(|| tombstones.into()),
    ]
    .into_iter()
    .flatten()
}

fn topic_status(
    topic: &Topic,
    mirrored: &MirroredTopic,
    mirror: &Mirror,
    report: &MirrorReport,
) -> TopicStatus {
    let is_running = mirrored.stage == MirrorStage::Following && !mirror.is_paused;
    let part = report.topics.get(&topic.name).filter(|_| is_running);
    let whole = report.whole(topic).filter(|_| is_running);

    let leaderless = topic.partitions.iter().position(|partition| partition.led_by().is_none());
    let trouble = part
        .and_then(|part| part.trouble.clone())
        .or(leaderless.map(|index| format!("partition {index} has no leader here")));
    let (state, error) = match &mirrored.stage {
        MirrorStage::Promoted => (TopicState::Promoted, None),
        MirrorStage::Promoting => (TopicState::Promoting, None),
        MirrorStage::Stopped(why) => (TopicState::Stopped, Some(why.clone())),
        MirrorStage::Following if mirror.is_paused => (TopicState::Paused, None),
        MirrorStage::Following if trouble.is_some() => (TopicState::Failing, trouble),
        MirrorStage::Following => (TopicState::Following, None),
    };

    TopicStatus {
        topic: topic.name.clone(),
        state,
        error,
        partitions: topic.partitions.len(),
        copied: whole.map(|whole| whole.copied),
        lag: whole.and_then(|whole| whole.lag),
        lag_ms: whole.and_then(|whole| whole.lag_ms),
        missed: missed(mirrored),
        warnings: lasting_warnings(mirrored).chain(part.and_then(|part| part.warning.clone())).collect(),
    }
}

/// With the reports of one broker, it has that broker's troubles, and no lag of a topic that others lead in part.
pub fn statuses(image: &Image, mut reports: Reports) -> Vec<MirrorStatus> {
    let status = |(name, mirror): (&String, &std::sync::Arc<Mirror>)| {
        let report = reports.remove(name).unwrap_or_default();
        let topics = image
            .topics_of_mirror(name)
            .map(|(topic, mirrored)| topic_status(topic, mirrored, mirror, &report));
        let mut topics = Vec::from_iter(topics);
        topics.sort_by(|left, right| left.topic.cmp(&right.topic));

        MirrorStatus {
            name: name.clone(),
            source_cluster: mirror.source_cluster.clone(),
            settings: mirror.settings.clone(),
            is_paused: mirror.is_paused,
            error: report.error,
            warnings: report.warnings,
            topics,
        }
    };
    image.mirrors.iter().map(status).collect()
}

/// The mirrors that stand still on this broker. A stopped topic counts on the controller's broker, so that it is named once.
pub fn unwell(broker: &Broker, mirrors: &Mirrors) -> Vec<String> {
    let image = broker.metadata.image();
    let reports = mirrors.here();
    let is_unwell = |name: &&String| {
        let report = reports.get(*name);
        let has_trouble = report
            .is_some_and(|r| r.error.is_some() || r.topics.values().any(|topic| topic.trouble.is_some()));
        let has_stopped = || {
            image
                .topics_of_mirror(name)
                .any(|(_, mirrored)| matches!(mirrored.stage, MirrorStage::Stopped(_)))
        };
        has_trouble || (broker.metadata.leads().is_some() && has_stopped())
    };
    image.mirrors.keys().filter(is_unwell).cloned().collect()
}
