//! The configs that a mirrored topic gets from its source.
//!
//! Invariants:
//! - A value that was set here wins.
//! - A value that is refused here is reported, and holds no other up.

use crate::mirror::MirrorContext;
use client::{Config, ConfigSource};
use lipno_broker::broker::Broker;
use lipno_broker::config::topic;
use lipno_broker::lake;
use metadata::registry::TOPIC as SCHEMAS_TOPIC;
use metadata::{COLD_CONFIG, Image, MirrorSettings, MirroredTopic, Topic, TopicChange};
use rules::mirror::choice::{self, ORIGIN_CONFIG, is_copied_config};
use std::collections::{BTreeMap, BTreeSet};

const POLICY: &str = "cleanup.policy";

type Configs = BTreeMap<String, String>;

fn value_of<'a>(theirs: &'a [Config], name: &str) -> Option<&'a str> {
    theirs.iter().find(|config| config.name == name)?.value.as_deref()
}

pub fn is_compacted(theirs: &[Config]) -> bool {
    value_of(theirs, POLICY).is_some_and(|policy| policy.contains("compact"))
}

pub fn tombstones_kept_ms(theirs: &[Config]) -> i64 {
    value_of(theirs, "delete.retention.ms").and_then(|ms| ms.parse().ok()).unwrap_or(i64::MAX)
}

/// Passes a topic that is a copy here already.
pub fn check_circle(image: &Image, name: &str, theirs: &[Config]) -> Result<(), &'static str> {
    match image.topic(name) {
        Some(own) if own.mirrored_by().is_some() => Ok(()),
        own => choice::check_circle(value_of(theirs, ORIGIN_CONFIG), &image.cluster_id, own.is_some()),
    }
}

/// Whether a topic may go from `before` to `configs`, whose values are valid each.
pub fn check(broker: &Broker, before: Option<&Configs>, configs: &Configs) -> Result<(), String> {
    let image = broker.metadata.image();
    let too_early = configs.iter().find_map(|(name, value)| lake::too_early(&image, name, value));
    too_early.or_else(|| lake::conflict_in(broker, before, configs)).map_or(Ok(()), Err)
}

/// A topic's own configs, and which of them are the source's.
pub struct TopicConfigs {
    pub configs: Configs,
    pub copied: BTreeSet<String>,
}

impl TopicConfigs {
    /// Takes the source's values, and returns what is refused. A value that is the default here is not stored.
    fn follow(
        &mut self,
        broker: &Broker,
        name: &str,
        before: Option<&Configs>,
        theirs: &[Config],
    ) -> Vec<String> {
        let live = broker.live.for_topic(name);
        let is_default = |key: &str, value: &str| {
            topic::definition(key).is_some_and(|d| live.topic_defaults.value(d).0 == value)
        };

        // A source that only compacts keeps its keys for ever, whatever its retention says.
        let is_set_here = |key: &str| self.configs.contains_key(key) && !self.copied.contains(key);
        let stays_uncompacted = self.configs.get(COLD_CONFIG).is_some_and(|value| value == "true")
            || (is_set_here(POLICY) && self.configs.get(POLICY).is_some_and(|own| own.contains("delete")));
        let keeps_all = stays_uncompacted && value_of(theirs, POLICY) == Some("compact");

        let mut wanted = BTreeMap::from_iter(self.copied.iter().map(|key| (key.clone(), None)));
        for config in theirs
            .iter()
            .filter(|config| is_copied_config(&config.name, config.source == ConfigSource::Topic))
        {
            let is_limit = keeps_all && config.name.starts_with("retention.");
            let value = if is_limit { Some("-1") } else { config.value.as_deref().map(str::trim) };
            let value = value.filter(|value| !is_default(&config.name, value));
            wanted.extend((!is_set_here(&config.name)).then(|| (config.name.clone(), value)));
        }

        let changes = Vec::from_iter(
            wanted.into_iter().filter(|(key, value)| self.configs.get(key).map(String::as_str) != *value),
        );
        let refusal = |(key, value): (String, Option<&str>)| {
            let why = self.change(broker, before, &key, value).err()?;
            Some(format!("{name} does not get the source's {key:.100}: {why}"))
        };
        changes.into_iter().filter_map(refusal).collect()
    }

    fn change(
        &mut self,
        broker: &Broker,
        before: Option<&Configs>,
        key: &str,
        value: Option<&str>,
    ) -> Result<(), String> {
        let mut changed = self.configs.clone();
        match value {
            Some(value) => {
                topic::check(key, value).map_err(|why| why.to_string())?;
                changed.insert(key.into(), value.into());
            }
            None => drop(changed.remove(key)),
        }
        check(broker, before, &changed)?;

        self.configs = changed;
        self.copied.insert(key.into());
        Ok(())
    }
}

/// The configs of a new topic.
pub fn first(
    broker: &Broker,
    name: &str,
    settings: &MirrorSettings,
    theirs: &[Config],
    warnings: &mut Vec<String>,
) -> TopicConfigs {
    let mut configs = match name {
        // It is the registry's store, and what was meant for the topics with data would harm it.
        SCHEMAS_TOPIC => [("lake.mode".into(), "off".into())].into(),
        _ => settings.topic_configs.clone(),
    };
    // A cold topic cannot be compacted, and those who read a state need that.
    if is_compacted(theirs) {
        configs.retain(|key, _| key != COLD_CONFIG && !key.starts_with("local.retention."));
    }

    let mut first = TopicConfigs { configs, copied: BTreeSet::new() };
    warnings.extend(first.follow(broker, name, None, theirs));
    lake::cold::with_default(broker, name, &mut first.configs);
    first
}

pub async fn follow(
    context: &MirrorContext,
    topic: &Topic,
    mirrored: &MirroredTopic,
    theirs: &[Config],
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let before = context
        .broker
        .metadata
        .image()
        .topic_configs(&topic.name)
        .map(|own| (**own).clone())
        .unwrap_or_default();
    let mut after = TopicConfigs { configs: before.clone(), copied: mirrored.copied_configs.clone() };
    warnings.extend(after.follow(&context.broker, &topic.name, Some(&before), theirs));

    let changed = after.copied.iter().filter(|key| before.get(*key) != after.configs.get(*key));
    let changes = Vec::from_iter(changed.map(|key| (key.clone(), after.configs.get(key).cloned())));
    let is_source_compacted = is_compacted(theirs);
    if changes.is_empty() && is_source_compacted == mirrored.is_source_compacted {
        return Ok(());
    }

    // Until now the source has dropped no tombstones.
    if is_source_compacted && !mirrored.is_source_compacted {
        let at_ms = context.broker.clock.now().wall_ms;
        context.change_topic(topic.id, TopicChange::CaughtUp { at_ms, may_lack_tombstones: false }).await?;
    }
    context.change_topic(topic.id, TopicChange::Configs { changes, is_source_compacted }).await
}
