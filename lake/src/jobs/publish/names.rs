//! Which tables are published in outer catalogs, and under which names.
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
pub struct Wanted {
    pub name: String,
    pub topic: TopicId,
    /// The table's folder and its current metadata file, below the lake's root.
    pub location: String,
    pub metadata: String,
    /// The table has a newer version, which is published once it is saved.
    pub is_unsaved: bool,
}

/// A name that is too long is cut in the middle, because its end tells a table from its dead letters.
fn fitting(name: &str, topic: TopicId) -> String {
    if name.len() <= NAME_BYTES_MAX {
        return name.to_string();
    }
    let id: String = topic.to_string().chars().filter(char::is_ascii_hexdigit).take(8).collect();
    let (start, end) = (name.get(..200), name.get(name.len() - 40..));
    format!("{}_{id}_{}", start.unwrap_or_default(), end.unwrap_or_default())
}

/// The broker's `lake.publish`, for topics that set none.
pub(super) fn by_default(broker: &Broker) -> bool {
    let live = broker.live.load();
    topic::definition(PUBLISH_CONFIG)
        .is_some_and(|d| live.topic_defaults.value(d).0.eq_ignore_ascii_case("true"))
}

/// Whether this is the name of any table of the lake, published or not.
pub(super) fn is_a_table(image: &Image, name: &str) -> bool {
    image.lake.values().any(|t| t.table == name || t.beside().any(|(own, ..)| own == name))
}

fn is_published(broker: &Broker, image: &Image, id: TopicId, table: &LakeTable) -> bool {
    let name = image.topics.get(&id).map(|t| &t.name);
    let own = name.map_or(table.publish, |name| image.publishes(name));
    let is_audit_log = table.topic == audit::TOPIC || name.is_some_and(|name| name == audit::TOPIC);
    own.unwrap_or_else(|| !is_audit_log && by_default(broker))
}

/// A topic's table and then those beside it, as far as they are published. `<table>_log` never is.
pub fn of_topic(broker: &Broker, image: &Image, topic: TopicId) -> Vec<Wanted> {
    let is_wanted = |t: &std::sync::Arc<LakeTable>| is_published(broker, image, topic, t);
    let table = image.published_table(topic).filter(|t| !t.dropped && !t.metadata.is_empty());
    let Some(t) = table.filter(is_wanted) else { return Vec::new() };
    let is_newest = |metadata: &str| {
        image
            .lake
            .get(&topic)
            .is_some_and(|t| t.metadata == metadata || t.beside().any(|(.., own)| own == metadata))
    };
    let wanted = |name: &str, location: &str, metadata: &str| Wanted {
        name: fitting(name, topic),
        topic,
        location: location.into(),
        metadata: metadata.into(),
        is_unsaved: !is_newest(metadata),
    };
    let beside = t.beside().filter(|(_, location, _)| t.log().is_none_or(|log| log.location != **location));
    let beside = beside.map(|(name, location, metadata)| wanted(name, location, metadata));
    [wanted(&t.table, &t.location, &t.metadata)].into_iter().chain(beside).collect()
}

/// All tables that are published, by the names of their entries.
pub fn all(broker: &Broker, image: &Image) -> BTreeMap<String, Wanted> {
    let mut all = BTreeMap::new();
    for (at, wanted) in image.lake.keys().flat_map(|id| of_topic(broker, image, *id).into_iter().enumerate())
    {
        // As in Lipno's own catalog, a topic's table wins over dead letters of the same name.
        if at == 0 || !all.contains_key(&wanted.name) {
            all.insert(wanted.name.clone(), wanted);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_names_fit_and_stay_apart() {
        let (name, topic) = (format!("{}__0a1b2c3d", "a".repeat(249)), TopicId::default());
        let [table, dead] = [name.clone(), format!("{name}_dlq")].map(|name| fitting(&name, topic));
        assert!(
            table.len() <= NAME_BYTES_MAX && table.ends_with("__0a1b2c3d") && dead.ends_with("_dlq"),
            "{dead}"
        );
        assert_eq!(fitting(&name[..255], topic), name[..255]);
    }
}
