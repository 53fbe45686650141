//! Keeps the configs that were in effect for each topic, although the new brokers may have other defaults. Pure.

use super::report::Report;
use lake::jobs::saves::gather::KEPT_TOPICS;
use lake::table::saves::format::SaveNotes;
use lipno_broker::config::dynamic::Live;
use lipno_broker::config::topic::{DEFINITIONS, effective, is_ignored_when_cold};
use lipno_broker::config::{BrokerConfig, TopicConfig};
use lipno_broker::topics::is_internal;
use metadata::{COLD_CONFIG, Image, Resource};
use std::sync::Arc;

/// How the names of the defaults begin that suit machines, and do not change what a topic takes, keeps or shows.
const TUNING: [&str; 5] =
    ["lake.commit.", "lake.arrange.interval.", "segment.", "index.", "local.retention."];

/// The defaults of the new cluster.
pub struct NewDefaults(Live);

impl NewDefaults {
    pub fn of(config: &BrokerConfig, image: &Image) -> NewDefaults {
        let live = Live::new(config);
        live.follow(image.configs.get(&Resource::Broker(String::new())).map(|configs| &**configs), None);
        NewDefaults(live)
    }

    pub fn config_of(&self, image: &Image, topic: &str) -> TopicConfig {
        effective(&self.0.for_topic(topic).topic_defaults, image.topic_configs(topic).map(|own| &**own))
    }

    /// Gives each topic those old defaults as its own configs that differ from the new ones.
    pub fn keep_old(&self, image: &mut Image, notes: &SaveNotes, report: &mut Report) {
        let Some(settings) = &notes.settings else { return };
        let new_defaults = &self.0.load().topic_defaults;
        // Defaults that were set at run time must not reach the audit log.
        let is_users = |name: &str| {
            !is_internal(name) && !KEPT_TOPICS.contains(&name) && name != rules::security::audit::TOPIC
        };
        let topics: Vec<_> = image
            .topics
            .values()
            .filter(|topic| is_users(&topic.name) && !topic.is_closed())
            .cloned()
            .collect();

        for definition in DEFINITIONS.iter() {
            let name = definition.name;
            let old = settings.topic_defaults.get(name).map_or(definition.default, String::as_str);
            let new = new_defaults.value(definition).0;
            if old == new || name == COLD_CONFIG || TUNING.iter().any(|start| name.starts_with(start)) {
                continue;
            }
            for topic in &topics {
                let is_cold = image.cold.contains_key(&topic.id);
                let [old, new] = [old, new].map(|value| {
                    if is_cold && is_ignored_when_cold(name, value) { definition.default } else { value }
                });
                if old != new {
                    keep(image, &topic.name, name, old, report);
                }
            }
        }
    }
}

fn set(image: &mut Image, topic: &str, name: &str, value: &str) {
    let mut own = image.topic_configs(topic).map(|own| (**own).clone()).unwrap_or_default();
    own.insert(name.into(), value.into());
    image.configs.insert(Resource::Topic(topic.into()), Arc::new(own));
}

/// Sets a config, unless the topic has its own.
fn keep(image: &mut Image, topic: &str, name: &str, value: &str, report: &mut Report) {
    if image.topic_configs(topic).is_none_or(|own| !own.contains_key(name)) {
        set(image, topic, name, value);
        report.kept_configs.insert(format!("{name}={value}"));
    }
}

/// Keeps the limits that a topic would lose by becoming cold.
pub fn prepare_for_cold(image: &mut Image, topic: &str, config: &TopicConfig, report: &mut Report) {
    if config.lake_retention_ms >= 0 {
        keep(image, topic, "lake.retention.ms", &config.lake_retention_ms.to_string(), report);
    }
    if config.retention_bytes >= 0 {
        set(image, topic, "retention.bytes", "-1");
        set(image, topic, "local.retention.bytes", &config.retention_bytes.to_string());
        report.warnings.push(format!(
            "topic {topic} gets local.retention.bytes={} in place of retention.bytes, because only a cold topic can serve a partitioned \
             or sorted table",
            config.retention_bytes
        ));
    }
}
