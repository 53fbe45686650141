//! Creates or adopts the source's topics here, and adds their partitions.
//!
//! Invariants:
//! - `_schemas` exists before any other topic, so that no row is written without its schema.
//! - A local topic is taken over only with `--adopt`.

use super::{CALL, Round, configs, source_partitions};
use crate::mirror::{check, propose, within};
use client::source::SourceTopic;
use client::{Bound, Config, Isolation};
use lipno_broker::{limits, topic_admin};
use metadata::registry::TOPIC as SCHEMAS_TOPIC;
use metadata::{Command, Mirror, MirrorChange, MirrorStage, MirroredPartition, MirroredTopic, Topic};
use protocol::ErrorCode;
use protocol::ids::TopicId;

impl Round<'_> {
    pub(super) async fn follow_topics(&mut self) {
        for (topic, _) in self.topics_in(MirrorStage::Following) {
            let grown = self.grow(&topic).await;
            self.errors
                .extend(grown.err().map(|why| format!("{} gets no more partitions: {why}", topic.name)));
        }

        let wanted = self.wanted();
        let described = self.context.source.configs(&Vec::from_iter(wanted.iter().map(String::as_str))).await;
        let mut described = match described {
            Ok(described) => described,
            Err(why) => return self.errors.push(format!("new topics are not copied: {why}")),
        };

        for name in wanted {
            let taken = match described.remove(&name) {
                Some(Ok(theirs)) => self.take(&name, &theirs).await,
                Some(Err(why)) => Err(format!("at the source, {why}")),
                None => Err("the source does not describe it".into()),
            };

            let Err(why) = taken else { continue };
            self.errors.push(format!("{name} is not copied: {why}"));
            if name == SCHEMAS_TOPIC {
                return self
                    .errors
                    .push("nor is any other new topic until then, without --no-schemas".into());
            }
        }
    }

    /// Ends `--start latest` and `--adopt` for the topics that need them no more.
    pub(super) async fn note_first_topics(&self) -> Result<(), String> {
        let Mirror { settings, first_topics, .. } = &*self.mirror;
        let is_done = |name: &&String| {
            let own = self.image.topic(name).and_then(|own| own.mirrored.as_ref());
            own.is_some_and(|own| own.mirror == self.context.name) || !self.cluster.topics.contains_key(*name)
        };

        let topics = Vec::from_iter(first_topics.iter().filter(is_done).cloned());
        let has_idle_flag = first_topics.is_empty() && (settings.start_latest || settings.adopt);
        if topics.is_empty() && !has_idle_flag {
            return Ok(());
        }
        propose(&self.context.broker, &self.context.name, MirrorChange::Began { topics }).await
    }

    /// The topics that are to be created or adopted, in this order.
    fn wanted(&mut self) -> Vec<String> {
        let mut wanted = Vec::new();
        let mut taken = Vec::new();
        let sound = self.cluster.topics.iter().filter(|(_, theirs)| theirs.error == ErrorCode::NONE);

        for (name, _) in sound.filter(|(name, _)| self.choice.takes_topic(name)) {
            match self.image.topic(name) {
                None => wanted.push(name.clone()),
                Some(own) if own.mirrored_by() == Some(&self.context.name) => {}
                Some(own)
                    if own.mirrored_by().is_none() && self.mirror.adopts(name) && !self.has_promoted(own) =>
                {
                    wanted.push(name.clone());
                }
                Some(own) if self.has_promoted(own) => {}
                Some(_) if name == SCHEMAS_TOPIC && check::has_schemas_of(&self.image, &self.cluster.id) => {}
                Some(_) => taken.push(name),
            }
        }

        if !taken.is_empty() {
            self.warnings.push(format!(
                "not copied, because topics of these names exist here: {}",
                check::listed(&taken)
            ));
        }
        wanted.sort_by_key(|name| name != SCHEMAS_TOPIC);
        wanted
    }

    fn has_promoted(&self, topic: &Topic) -> bool {
        topic
            .mirrored
            .as_ref()
            .is_some_and(|m| m.mirror == self.context.name && m.stage == MirrorStage::Promoted)
    }

    async fn grow(&self, topic: &Topic) -> Result<(), String> {
        let broker = &self.context.broker;
        let have = topic.partitions.len();
        let added = self
            .cluster
            .topics
            .get(&topic.name)
            .map_or(0, |theirs| theirs.partitions.len().saturating_sub(have));
        if added == 0 {
            return Ok(());
        }

        let grown = async {
            topic_admin::check_partition_count((have + added).try_into().unwrap_or(i32::MAX))?;
            topic_admin::take_partitions(broker, added, &mut limits::CREATED_PARTITIONS_MAX.clone())?;

            let factor = topic.partitions.first().map_or(1, |partition| partition.target().len());
            let has_table =
                topic_admin::gets_table(broker, self.image.topic_configs(&topic.name).map(|own| &**own));
            let added = topic_admin::assignment(broker, added as i32, factor as i16, has_table)?;
            topic_admin::propose(broker, Command::CreatePartitions { id: topic.id, added, have: Some(have) })
                .await
        };
        grown.await.map(drop).map_err(|(_, why)| why)
    }

    async fn take(&mut self, name: &str, their_configs: &[Config]) -> Result<(), String> {
        configs::check_circle(&self.image, name, their_configs)?;

        let context = self.context;
        let theirs = self.cluster.topics.get(name).ok_or("it is gone")?.clone();
        let epochs = theirs.partitions.values().map(|partition| partition.leader_epoch);
        let mirrored = MirroredTopic {
            mirror: context.name.clone(),
            source_id: theirs.id,
            first_epoch: rules::mirror::first_epoch(epochs.max().unwrap_or(0)),
            is_source_compacted: configs::is_compacted(their_configs),
            caught_up_ms: context.broker.clock.now().wall_ms,
            ..MirroredTopic::default()
        };

        let change = match self.image.topic(name) {
            Some(own) if own.partitions.len() > theirs.partitions.len() => {
                return Err("it has more partitions here".into());
            }
            Some(own) => {
                // What an earlier mirror has copied follows again.
                let copied_configs =
                    own.mirrored.as_ref().map(|before| before.copied_configs.clone()).unwrap_or_default();
                MirrorChange::Adopt {
                    topic: own.id,
                    mirrored: MirroredTopic { copied_configs, adopted_ms: mirrored.caught_up_ms, ..mirrored }
                        .into(),
                }
            }
            None => self.creation(name, &theirs, their_configs, mirrored).await?,
        };
        propose(&context.broker, &context.name, change).await
    }

    async fn creation(
        &mut self,
        name: &str,
        theirs: &SourceTopic,
        their_configs: &[Config],
        mut mirrored: MirroredTopic,
    ) -> Result<MirrorChange, String> {
        let broker = &self.context.broker;
        let count = theirs.partitions.len();
        topic_admin::check_name(name).map_err(|(_, why)| why)?;
        topic_admin::take_partitions(broker, count, &mut limits::CREATED_PARTITIONS_MAX.clone())
            .map_err(|(_, why)| why)?;

        // A compacted topic without its older records would be a wrong state.
        let starts_late =
            self.mirror.starts_latest(name) && !mirrored.is_source_compacted && name != SCHEMAS_TOPIC;
        let bound = if starts_late { Bound::End } else { Bound::Start };
        let places = source_partitions(&self.cluster, name);
        let starts =
            within(CALL, self.context.source.client.offsets(&places, bound, Isolation::Committed)).await?;
        let late = starts.into_iter().filter(|(_, start)| *start > 0);
        mirrored.partitions = late
            .map(|(place, start)| (place.partition, MirroredPartition { start, ..Default::default() }))
            .collect();

        let first = configs::first(broker, name, &self.mirror.settings, their_configs, &mut self.warnings);
        mirrored.copied_configs = first.copied;
        let has_table = topic_admin::gets_table(broker, Some(&first.configs));
        let assignment =
            topic_admin::assignment(broker, count as i32, -1, has_table).map_err(|(_, why)| why)?;

        let topic = TopicId(broker.fresh_uuid());
        let create = Command::CreateTopic {
            name: name.into(),
            id: topic,
            assignment,
            configs: first.configs.into_iter().collect(),
        };
        let create = match broker.config.default_replication_factor {
            Some(_) => create,
            None => rules::cluster::moves::growing(&broker.metadata.image(), create),
        };
        Ok(MirrorChange::Create { create: create.into(), topic, mirrored: mirrored.into() })
    }
}
