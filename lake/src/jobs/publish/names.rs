//! Which tables are published in outer catalogs, and under which names.
//!
//! An *outer catalog* is AWS Glue or an Iceberg REST catalog, and what it has for one table is that table's *entry*. The tables
//! *beside* a topic's table have its bad records (dead letters), its rows in offset order (`<table>_log`) and the newest row of
//! each key (state table).
//!
//! Invariants:
//! - A table with `lake.publish=false` stays out after its topic is deleted, and so does the audit log's.
//! - An entry has the name that the table has in Lipno's own catalog, unless that is too long.

use lipno_broker::broker::Broker;
use lipno_broker::config::topic;
use lipno_broker::security::audit;
use metadata::{Image, LakeTable, PUBLISH_CONFIG};
use protocol::ids::TopicId;
use std::collections::BTreeMap;

/// The longest name in Glue, and in the databases of most other catalogs.
const NAME_BYTES_MAX: usize = 255;

/// A table that is to have an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishedTable {
    pub name: String,
    pub topic: TopicId,
    /// The table's folder, below the lake's root.
    pub location: String,
    /// The metadata file to publish, below the lake's root.
    pub metadata: String,
    /// The table has a newer version, which is published once it is saved.
    pub is_unsaved: bool,
}

/// The name of a table's entry. One that is too long is cut in the middle, because its end tells a table from its
/// dead letters.
fn entry_name(name: &str, topic: TopicId) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return name.to_string();
    }
    let id: String = topic.to_string().chars().filter(char::is_ascii_hexdigit).take(8).collect();
    let start = name.get(..200).unwrap_or_default();
    let end = name.get(name.len() - 40..).unwrap_or_default();
    format!("{start}_{id}_{end}")
}

/// The broker's `lake.publish`, for topics that set none.
pub(super) fn by_default(broker: &Broker) -> bool {
    let live = broker.live.load();
    topic::definition(PUBLISH_CONFIG)
        .is_some_and(|definition| live.topic_defaults.value(definition).0.eq_ignore_ascii_case("true"))
}

/// Whether this is the name of any table of the lake, published or not.
pub(super) fn is_a_table(image: &Image, name: &str) -> bool {
    image.lake.values().any(|table| table.table == name || table.beside().any(|(other, ..)| other == name))
}

fn is_published(broker: &Broker, image: &Image, id: TopicId, table: &LakeTable) -> bool {
    let name = image.topics.get(&id).map(|topic| &topic.name);
    // The table of a deleted topic remembers that topic's setting in `publish`, and its name in `topic`.
    let topic_setting = name.map_or(table.publish, |name| image.publishes(name));
    let is_audit_log = table.topic == audit::TOPIC || name.is_some_and(|name| name == audit::TOPIC);
    topic_setting.unwrap_or_else(|| !is_audit_log && by_default(broker))
}

/// A topic's table and then those beside it, as far as they are published. `<table>_log` never is.
pub fn of_topic(broker: &Broker, image: &Image, topic: TopicId) -> Vec<PublishedTable> {
    // If the cluster saves its metadata in the lake, this is the saved version, because a restore takes later ones back.
    let Some(table) = image.published_table(topic) else { return Vec::new() };
    if table.dropped || table.metadata.is_empty() || !is_published(broker, image, topic, &table) {
        return Vec::new();
    }

    let is_newest = |metadata: &str| {
        image.lake.get(&topic).is_some_and(|newest| {
            newest.metadata == metadata || newest.beside().any(|(.., file)| file == metadata)
        })
    };
    let entry = |name: &str, location: &str, metadata: &str| PublishedTable {
        name: entry_name(name, topic),
        topic,
        location: location.into(),
        metadata: metadata.into(),
        is_unsaved: !is_newest(metadata),
    };

    let mut entries = vec![entry(&table.table, &table.location, &table.metadata)];
    for (name, location, metadata) in table.beside() {
        if table.log().is_none_or(|log| log.location != *location) {
            entries.push(entry(name, location, metadata));
        }
    }
    entries
}

/// All tables that are published, by the names of their entries.
pub fn all(broker: &Broker, image: &Image) -> BTreeMap<String, PublishedTable> {
    let mut all = BTreeMap::new();
    for topic in image.lake.keys() {
        for (index, wanted) in of_topic(broker, image, *topic).into_iter().enumerate() {
            // As in Lipno's own catalog, a topic's table wins over dead letters of the same name.
            let is_main_table = index == 0;
            if is_main_table || !all.contains_key(&wanted.name) {
                all.insert(wanted.name.clone(), wanted);
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_fit_and_stay_apart() {
        let name = format!("{}__0a1b2c3d", "a".repeat(249));
        let topic = TopicId::default();
        let [table, dead] = [name.clone(), format!("{name}_dlq")].map(|name| entry_name(&name, topic));
        assert!(
            table.len() <= NAME_BYTES_MAX && table.ends_with("__0a1b2c3d") && dead.ends_with("_dlq"),
            "{dead}"
        );
        assert_eq!(entry_name(&name[..255], topic), name[..255]);
    }
}
