//! What follows beside the records: topics and partitions, configs, group offsets and ACLs. It runs on the controller's broker.
//!
//! Invariants:
//! - A listing that has failed changes nothing.
//! - What fails for one topic or group holds no other up.

mod acls;
pub mod configs;
pub mod groups;
mod topics;

use super::status::{self, Reports};
use super::{MirrorContext, check, own_client, within};
use client::source::SourceCluster;
use client::{Bound, Client, Config, Isolation, TopicPartition};
use metadata::{Image, Mirror, MirrorStage, MirroredTopic, Topic, TopicChange};
use rules::mirror::choice::Choice;
use std::sync::Arc;
use std::time::Duration;

/// For one call, after which the round goes on without it.
pub const CALL: Duration = Duration::from_secs(5);
/// Configs and ACLs follow in one of so many rounds.
const ROUNDS_OF_CONFIGS: u64 = 6;
/// How soon a broker that has become the controller begins.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A compacted topic's progress is noted at least this often.
const NOTE_EVERY_MS: i64 = 3_600_000;
const WARNINGS_MAX: usize = 50;
/// An error is reported once so many rounds in a row have had one.
const FAILED_ROUNDS: u32 = 2;

struct Round<'a> {
    context: &'a MirrorContext,
    image: Arc<Image>,
    mirror: Arc<Mirror>,
    choice: Choice,
    cluster: SourceCluster,
    warnings: Vec<String>,
    errors: Vec<String>,
}

impl Round<'_> {
    /// The topics in this stage that are still the same at the source.
    fn topics_in(&self, stage: MirrorStage) -> Vec<(Arc<Topic>, Arc<MirroredTopic>)> {
        let own =
            self.image.topics_of_mirror(&self.context.name).filter(|(_, mirrored)| mirrored.stage == stage);
        let same = own.filter(|(topic, mirrored)| is_same(&self.cluster, topic, mirrored));
        same.map(|(topic, mirrored)| (topic.clone(), mirrored.clone())).collect()
    }

    async fn follow_configs(&mut self) -> Result<(), String> {
        let following = self.topics_in(MirrorStage::Following);
        let names = Vec::from_iter(following.iter().map(|(topic, _)| topic.name.as_str()));
        let mut described = self.context.source.configs(&names).await?;

        let mut reports = None;
        for (topic, mirrored) in &following {
            let followed = match described.remove(&topic.name) {
                Some(Ok(theirs)) => {
                    let noted = self.note_progress(topic, mirrored, &theirs, &mut reports).await;
                    noted.and(
                        configs::follow(self.context, topic, mirrored, &theirs, &mut self.warnings).await,
                    )
                }
                Some(Err(why)) => Err(why.to_string()),
                None => Ok(()),
            };
            self.warnings.extend(
                followed.err().map(|why| format!("the configs of {} do not follow: {why}", topic.name)),
            );
        }
        Ok(())
    }

    /// Notes when a compacted topic last had all records, because the source drops tombstones after a while.
    async fn note_progress(
        &self,
        topic: &Topic,
        mirrored: &MirroredTopic,
        theirs: &[Config],
        reports: &mut Option<Reports>,
    ) -> Result<(), String> {
        let context = self.context;
        let kept_ms = configs::tombstones_kept_ms(theirs);
        let unnoted_ms = context.broker.clock.now().wall_ms - mirrored.caught_up_ms;
        if !mirrored.is_source_compacted
            || mirrored.may_lack_tombstones
            || unnoted_ms < (kept_ms / 4).min(NOTE_EVERY_MS)
        {
            return Ok(());
        }

        if reports.is_none() {
            let own = [(context.name.clone(), context.report.lock().clone())].into();
            *reports = Some(status::with_those_of_others(&context.broker, own).await);
        }
        let report = reports.as_ref().and_then(|all| all.get(&context.name));
        let at_ms = report.and_then(|report| report.whole(topic)?.caught_up_ms).unwrap_or(0);

        let may_lack_tombstones = unnoted_ms > kept_ms;
        if at_ms <= mirrored.caught_up_ms && !may_lack_tombstones {
            return Ok(());
        }
        context.change_topic(topic.id, TopicChange::CaughtUp { at_ms, may_lack_tombstones }).await
    }

    async fn watch_promoted(&mut self) {
        for (topic, mirrored) in self.topics_in(MirrorStage::Promoted) {
            match gained_since_promotion(self.context, &self.cluster, &topic, &mirrored).await {
                Ok(0) => {}
                Ok(gained) => self.warnings.push(grown(&topic.name, gained)),
                Err(why) => self
                    .warnings
                    .push(format!("whether {} grows at the source is unknown: {why}", topic.name)),
            }
        }
    }
}

pub fn is_same(cluster: &SourceCluster, topic: &Topic, mirrored: &MirroredTopic) -> bool {
    let has_id = |id| id == mirrored.source_id || [id, mirrored.source_id].contains(&protocol::Uuid::ZERO);
    cluster
        .topics
        .get(&topic.name)
        .is_some_and(|theirs| theirs.error == protocol::ErrorCode::NONE && has_id(theirs.id))
}

/// The partitions that a topic has at the source.
pub fn source_partitions(cluster: &SourceCluster, topic: &str) -> Vec<TopicPartition> {
    let indexes = cluster.topics.get(topic).into_iter().flat_map(|theirs| theirs.partitions.keys());
    indexes.map(|index| TopicPartition::new(topic, *index)).collect()
}

pub fn grown(topic: &str, offsets: i64) -> String {
    format!(
        "{topic} has {offsets} offsets at the source that are not here, since its promotion: a producer may still write there"
    )
}

pub async fn gained_since_promotion(
    context: &MirrorContext,
    cluster: &SourceCluster,
    topic: &Topic,
    mirrored: &MirroredTopic,
) -> Result<i64, String> {
    let places = source_partitions(cluster, &topic.name);
    let ends =
        within(CALL, context.source.client.offsets(&places, Bound::End, Isolation::Uncommitted)).await?;

    let gained = ends
        .iter()
        .map(|(place, end)| end.saturating_sub(mirrored.partition(place.partition).end.unwrap_or(0)).max(0));
    Ok(gained.fold(0, i64::saturating_add))
}

/// What lasts from round to round.
struct Rounds {
    context: Arc<MirrorContext>,
    own: Client<'static>,
    count: u64,
    failed: u32,
    /// Of the last round in which configs followed.
    config_warnings: Vec<String>,
    offsets: groups::CopiedOffsets,
    settings: Option<Arc<Mirror>>,
}

impl Rounds {
    /// Returns the warnings, and the first error.
    async fn round(&mut self) -> Result<(Vec<String>, Option<String>), String> {
        let context = &*self.context;
        let cluster = context.cluster(None).await?;
        let image = context.broker.metadata.image();
        let mirror = image.mirrors.get(&context.name).cloned().ok_or("it was removed")?;
        let choice = Choice::new(&mirror.settings)?;
        let mut round =
            Round { context, image, mirror, choice, cluster, warnings: Vec::new(), errors: Vec::new() };

        round.follow_topics().await;
        round.image = context.broker.metadata.image();
        round.note_first_topics().await?;
        let mut warnings = std::mem::take(&mut round.warnings);

        let is_changed =
            self.settings.replace(round.mirror.clone()).is_none_or(|before| before != round.mirror);
        if self.count.is_multiple_of(ROUNDS_OF_CONFIGS) || is_changed {
            let followed = round.follow_configs().await;
            round.warnings.extend(followed.err().map(|why| format!("configs do not follow: {why}")));
            let followed = acls::follow(&round).await;
            round.warnings.extend(followed.err().map(|why| format!("ACLs do not follow: {why}")));
            round.watch_promoted().await;
            self.config_warnings = std::mem::take(&mut round.warnings);
        }
        self.count += 1;
        warnings.extend(self.config_warnings.iter().cloned());

        let topics =
            [round.topics_in(MirrorStage::Following), round.topics_in(MirrorStage::Promoted)].concat();
        let topics = Vec::from_iter(topics.into_iter().map(|(topic, _)| topic));
        let copied = self.offsets.follow(context, &self.own, &round.choice, &topics, false).await;
        round.errors.extend(copied.err());
        warnings.extend(self.offsets.warnings());

        Ok((warnings, (!round.errors.is_empty()).then(|| check::listed(&round.errors))))
    }

    async fn run_round(&mut self) {
        let (mut warnings, error) = self.round().await.unwrap_or_else(|why| (Vec::new(), Some(why)));
        warnings.sort();
        warnings.dedup();
        let more = warnings.len().saturating_sub(WARNINGS_MAX);
        warnings.truncate(WARNINGS_MAX);
        warnings.extend((more > 0).then(|| format!("and {more} more warnings")));

        self.failed = if error.is_some() { self.failed.saturating_add(1) } else { 0 };
        if let Some(why) = error.as_ref().filter(|_| self.failed == FAILED_ROUNDS) {
            tracing::warn!("the mirror {}: {}", self.context.name, lipno_broker::log_text::logged(why));
        }

        let mut report = self.context.report.lock();
        report.warnings = warnings;
        report.error = error.filter(|_| self.failed >= FAILED_ROUNDS);
    }
}

pub async fn run(context: Arc<MirrorContext>) {
    let broker = context.broker.clone();
    let interval = Duration::from_millis(broker.config.mirrors.sync_interval_ms as u64);
    let mut rounds = None;

    loop {
        if broker.metadata.leads().is_none() {
            if rounds.take().is_some() {
                let mut report = context.report.lock();
                report.warnings.clear();
                report.error = None;
            }
            tokio::time::sleep(LOOK_EVERY).await;
            continue;
        }

        let rounds = rounds.get_or_insert_with(|| Rounds {
            context: context.clone(),
            own: own_client(&broker),
            count: 0,
            failed: 0,
            config_warnings: Vec::new(),
            offsets: groups::CopiedOffsets::default(),
            settings: None,
        });
        rounds.run_round().await;
        tokio::time::sleep(interval).await;
    }
}
