//! What Raft knows of the schema registry: whose its topic is, and which ids were given out. The schemas are in that topic.

use crate::command::{Outcome, Refusal};
use crate::image::{Image, SCHEMAS_LEVEL, Topic};
use crate::machine::brokers::raise_level;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub const TOPIC: &str = "_schemas";
/// A recovery skips so many ids, because the lost brokers may have given them out.
pub(crate) const IDS_SKIPPED: i32 = 10_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registry {
    /// The id of `TOPIC`, if the brokers write it and no client may.
    pub topic: Option<TopicId>,
    /// No id up to this one is given out again.
    pub last_id: i32,
}

impl Image {
    /// The topic `_schemas`, unless it is another registry's.
    pub fn own_schemas(&self) -> Option<&Arc<Topic>> {
        self.topics.get(&self.registry.topic?)
    }
}

pub(crate) fn own(image: &mut Image, topic: Option<TopicId>, above: i32) -> Result<Outcome, Refusal> {
    let found =
        topic.map(|id| image.topic(TOPIC).filter(|t| t.id == id).ok_or(Refusal::UnknownTopic)).transpose()?;
    if let Some(count) = found.map(|t| t.partitions.len()).filter(|count| *count != 1) {
        return Err(Refusal::PartitionCount(count));
    }
    if let Some(mirror) = found.and_then(|t| t.mirrored_by()) {
        return Err(Refusal::Mirror(format!("the mirror {mirror} copies {TOPIC}: promote it first")));
    }
    raise_level(image, SCHEMAS_LEVEL)?;
    image.registry = Registry { topic, last_id: image.registry.last_id.max(above) };
    Ok(Outcome::Done)
}

pub(crate) fn reserve(image: &mut Image, above: i32) -> Result<Outcome, Refusal> {
    image.registry.last_id = image.registry.last_id.max(above).checked_add(1).ok_or(Refusal::NoSchemaId)?;
    Ok(Outcome::SchemaId(image.registry.last_id))
}
