//! Names: of new files and snapshots, of tables in messages, and in URLs.

use lipno_broker::broker::Broker;
use metadata::Image;
use protocol::ids::TopicId;

/// A number for the name of a new file.
pub(crate) fn random(broker: &Broker) -> u64 {
    let id = u128::from_be_bytes(broker.fresh_uuid().0);
    (id >> 64) as u64 ^ id as u64
}

/// The name for messages: that of the topic, or of its table if the topic was deleted.
pub(crate) fn name_of(image: &Image, topic: TopicId) -> String {
    if let Some(topic) = image.topics.get(&topic) {
        return format!("topic {}", topic.name);
    }

    match image.lake.get(&topic) {
        Some(table) => format!("deleted topic {}", table.table),
        None => format!("topic {topic}"),
    }
}

pub(crate) fn uuid_text(broker: &Broker) -> String {
    uuid::Uuid::from_bytes(broker.fresh_uuid().0).to_string()
}

/// A random, positive snapshot id.
pub(crate) fn snapshot_id(broker: &Broker) -> i64 {
    let high_half = (u128::from_be_bytes(broker.fresh_uuid().0) >> 64) as i64;
    (high_half & i64::MAX).max(1)
}

/// A text as one part of a path, or as a value in a query.
pub fn escaped(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>().replace('+', "%20")
}
