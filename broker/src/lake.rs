//! What request handlers and retention need to know about the lake. The crates `lake` and `tiering` write and read the tables.

pub mod cold;
pub mod commit_waiters;
pub mod final_commit;
pub mod space;

use crate::broker::Broker;
use crate::config::topic::{LakeMode, TopicConfig, effective};
use crate::replicas::Replica;
use crate::topics::TopicEntry;
use metadata::lake::owners;
use metadata::{Image, Partition};
use protocol::ids::{BrokerId, TopicId};
use rules::partition::Role;
use std::collections::BTreeMap;
use tiering::columns::BadRecords;

/// The most partitions that an error message lists.
const NAMED_MAX: usize = 20;

/// Whether a topic is to have a table.
pub fn wants(t: &TopicEntry) -> bool {
    !crate::topics::is_internal(&t.name) && t.config.load().lake_mode == LakeMode::Copy
}

/// Why these configs do not go together, if they do not.
pub fn conflict(config: &TopicConfig) -> Option<&'static str> {
    let format = &config.lake_format;
    let keeps_all = format.raw && matches!(format.bad, BadRecords::Raw | BadRecords::Suspend);
    (config.lake_latest.is_some() && !keeps_all)
        .then_some("lake.latest needs every record's bytes, so it cannot be used with lake.format=typed, or with lake.bad.records=dlq or drop")
}

/// The same for a topic that is to go from the configs `before` to those of `own`.
pub fn conflict_in(
    broker: &Broker,
    before: Option<&BTreeMap<String, String>>,
    own: &BTreeMap<String, String>,
) -> Option<String> {
    let config = effective(&broker.live.load().topic_defaults, Some(own));
    conflict(&config).map(String::from).or_else(|| cold::refusal(broker, before, own, &config))
}

/// Why a topic cannot set this config yet, if it cannot. An older broker would not keep `lake.publish` when the topic is deleted,
/// and would ignore the configs of schemas.
pub fn too_early(image: &Image, config: &str, value: &str) -> Option<String> {
    let is_of_schemas = ["lake.key.", "lake.latest", "lake.value.schema", "confluent."]
        .iter()
        .any(|start| config.starts_with(start));
    let level = match (config, value.trim()) {
        (metadata::PUBLISH_CONFIG, _) => metadata::PUBLISH_LEVEL,
        ("lake.value.format", "registry" | "connect") => metadata::SCHEMAS_LEVEL,
        (metadata::COLD_CONFIG, on) if on.eq_ignore_ascii_case("true") => metadata::COLD_LEVEL,
        ("lake.partition.by" | "lake.sort.by", by) if !by.is_empty() => metadata::ARRANGE_LEVEL,
        ("lake.latest.write.mode", "copy-on-write")
        | ("lake.latest.envelope", "auto")
        | ("lake.latest.key", "") => metadata::SCHEMAS_LEVEL,
        ("lake.latest.write.mode" | "lake.latest.envelope" | "lake.latest.key", _) => metadata::STATE_LEVEL,
        _ if is_of_schemas => metadata::SCHEMAS_LEVEL,
        _ => return None,
    };
    (!image.supports(level))
        .then(|| format!("{config} needs metadata level {level}: upgrade all brokers, and remove level.max"))
}

/// An offset from which on no record was acknowledged with `acks=all`. For a follower it is the log end, because an in-sync
/// follower has records before it learns that they are committed.
pub fn acknowledged(p: &Replica) -> i64 {
    match p.role() {
        (Role::Follower(_), _) => p.ends().log_end,
        _ => p.ends().high_watermark,
    }
}

/// The sole writer of the lake, if that is another broker and the lake is not shared.
pub fn other_sole_writer(broker: &Broker) -> Option<BrokerId> {
    let image = broker.metadata.image();
    image.sole_writer.filter(|writer| *writer != broker.me && image.shared_lake.is_none())
}

/// Explains which partitions of a topic no broker can convert to rows, and why.
pub fn unread(image: &Image, topic: TopicId) -> Option<String> {
    let topic = image.topics.get(&topic)?;
    let named = |is_meant: &dyn Fn(&Partition) -> bool| {
        let mut all =
            topic.partitions.iter().enumerate().filter(|(_, p)| is_meant(p)).map(|(n, _)| n.to_string());
        let first: Vec<String> = all.by_ref().take(NAMED_MAX).collect();
        match (first.len(), all.count()) {
            (0, _) => None,
            (1, _) => Some(format!("partition {}", first.concat())),
            (_, 0) => Some(format!("partitions {}", first.join(", "))),
            (_, more) => Some(format!("partitions {} and {more} more", first.join(", "))),
        }
    };
    if image.shared_lake.is_some() {
        let stuck = named(&|p| owners::converter(image, p).is_none())?;
        return Some(format!("no live broker that writes the lake has an in-sync replica of {stuck}"));
    }
    let writer = image.sole_writer?;
    let id = writer.0;
    if let Some(absent) = named(&|p| !p.replicas.contains(&writer)) {
        return Some(format!(
            "broker {id} writes the lake and has no replica of {absent}, so their records do not reach the table and retention \
             keeps them. Move a replica to broker {id} (`lipno cluster rebalance` does), share the lake, or set lake.mode=off"
        ));
    }
    named(&|p| !p.isr.contains(&writer))
        .map(|behind| format!("broker {id} writes the lake and is not in sync for {behind}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[test]
    fn partitions_that_the_sole_writer_cannot_read_are_named() {
        let told = |partitions: Vec<Partition>| {
            let topic = metadata::Topic {
                id: TopicId::default(),
                name: "t".into(),
                partitions,
                number: 1,
                grows: false,
                mirrored: None,
            };
            let topics = [(topic.id, Arc::new(topic))].into_iter().collect();
            unread(&Image { topics, sole_writer: Some(BrokerId(1)), ..Image::default() }, TopicId::default())
        };
        let (follows, absent) = (Partition::new(&[BrokerId(2), BrokerId(1)]), Partition::new(&[BrokerId(2)]));
        let behind = Partition { isr: vec![BrokerId(2)], ..follows.clone() };
        assert_eq!(told(vec![follows.clone()]), None);
        assert!(told(vec![follows.clone(), behind]).unwrap().ends_with("not in sync for partition 1"));
        assert!(
            told(vec![absent.clone(), follows, absent.clone()])
                .unwrap()
                .contains("no replica of partitions 0, 2,")
        );
        assert!(told(vec![absent; 25]).unwrap().contains("18, 19 and 5 more"));
    }
}
