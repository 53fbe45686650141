//! Creates and deletes topics, and adds partitions.

use super::known_brokers;
use crate::command::{Outcome, Refusal};
use crate::image::{Image, MOVES_LEVEL, NO_LEADER, Partition, Resource, Topic};
use protocol::ids::{BrokerId, LeaderEpoch, TopicId};
use std::sync::Arc;
use wrong::Rule;

/// Deleted topics that are remembered: brokers remove the logs at once, or at their next start.
const DELETED_MAX: usize = 1_000;

/// A new partition whose ISR is its live replicas. If none is live, all are in the ISR, and the first to return leads.
fn partition(image: &Image, replicas: &[BrokerId]) -> Partition {
    let mut p = Partition::new(replicas);
    p.leader = replicas.iter().copied().find(|b| image.is_live(*b)).unwrap_or(NO_LEADER);
    if p.leader != NO_LEADER {
        p.isr.retain(|b| image.is_live(*b));
    }
    p
}

pub(crate) fn create(
    image: &mut Image,
    name: &str,
    id: TopicId,
    assignment: &[Vec<BrokerId>],
    configs: &[(String, String)],
) -> Result<Outcome, Refusal> {
    if image.names.contains_key(name) {
        return Err(Refusal::TopicExists(name.to_string()));
    }
    // A late copy of the command would bring the topic back while its logs are being removed.
    if image.level >= 1 && image.deleted.contains(&id) && !wrong::is(Rule::DeletedTopicRevived) {
        return Err(Refusal::TopicDeleted);
    }
    if let Some(other) = image.sums.like(name) {
        return Err(Refusal::NameCollides(name.to_string(), other.clone()));
    }
    known_brokers(image, assignment)?;
    let configs = configs.iter().cloned().collect();
    crate::lake::cold::admit(image, name, &configs)?;
    let partitions = assignment.iter().map(|r| partition(image, r)).collect();
    image.made += 1;
    // Below `MOVES_LEVEL`, `moves::find_growing` marks these topics when the level is raised.
    let grows = image.level >= MOVES_LEVEL && image.is_alone();
    let topic = Topic { id, name: name.to_string(), partitions, number: image.made, grows, mirrored: None };
    image.sums.add(&topic);
    image.topics.insert(id, Arc::new(topic));
    image.names.insert(name.to_string(), id);
    // Replaces any configs that a former topic of this name left behind.
    image.set_configs(Resource::Topic(name.to_string()), configs);
    crate::lake::tables::configured(image, name);
    crate::lake::cold::follow(image, id, true);
    Ok(Outcome::Done)
}

/// A topic that was not deleted.
pub(crate) fn open(image: &Image, id: TopicId) -> Result<&Arc<Topic>, Refusal> {
    image.topics.get(&id).filter(|t| !t.is_closed()).ok_or(Refusal::UnknownTopic)
}

/// Removes a topic with its name and configs, and remembers that it was deleted.
pub(crate) fn take_out(image: &mut Image, topic: &Topic) {
    image.placed.remove(&topic.id);
    image.topics.remove(&topic.id);
    image.names.remove(&topic.name);
    image.cold.remove(&topic.id);
    image.sums.remove(topic);
    if !topic.is_closed() || !image.deleted.contains(&topic.id) {
        image.deleted.push(topic.id);
    }
    let many = image.deleted.len().saturating_sub(DELETED_MAX);
    image.deleted.drain(..many);
    image.set_configs(Resource::Topic(topic.name.clone()), Default::default());
}

pub(super) fn delete(image: &mut Image, id: TopicId, drop_table: bool) -> Result<Outcome, Refusal> {
    let topic = open(image, id)?.clone();
    crate::lake::tables::topic_deleted(image, id, &topic.name, drop_table);
    take_out(image, &topic);
    Ok(Outcome::Done)
}

pub(super) fn add_partitions(
    image: &mut Image,
    id: TopicId,
    added: &[Vec<BrokerId>],
    have: Option<usize>,
) -> Result<Outcome, Refusal> {
    known_brokers(image, added)?;
    let old = open(image, id)?;
    if added.is_empty() || have.is_some_and(|n| n != old.partitions.len()) {
        return Err(Refusal::PartitionCount(old.partitions.len()));
    }
    let mut topic = (**old).clone();
    let first_new = topic.partitions.len();
    // The proposer may have counted the replicas before the topic grew.
    let has_grown = |r: &Vec<BrokerId>| topic.partition(0).is_some_and(|p| r.len() < p.target().len());
    let is_behind = image.level >= MOVES_LEVEL && added.iter().any(has_grown);
    let leader_epoch = LeaderEpoch(topic.mirrored.as_ref().map_or(0, |mirrored| mirrored.first_epoch));
    topic.partitions.extend(added.iter().map(|r| Partition { leader_epoch, ..partition(image, r) }));
    topic.partitions.iter().skip(first_new).for_each(|p| image.sums.add_partition(p));
    image.topics.insert(id, Arc::new(topic));
    crate::lake::cold::follow(image, id, true);
    if is_behind {
        return super::moves::let_grow(image, id);
    }
    Ok(Outcome::Done)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::image::Broker;
    use crate::machine::apply;
    use protocol::ids::Uuid;

    fn image() -> Image {
        let mut image = Image::default();
        apply(&mut image, &Command::RegisterBroker { id: BrokerId(1), broker: Broker::default() });
        image
    }

    fn create(name: &str, n: u8) -> Command {
        Command::CreateTopic {
            name: name.into(),
            id: TopicId(Uuid([n; 16])),
            assignment: vec![vec![BrokerId(1)]; 3],
            configs: vec![("retention.ms".into(), "5".into())],
        }
    }

    #[test]
    fn a_topic_lives_and_dies() {
        let mut i = image();
        assert_eq!(apply(&mut i, &create("a.b", 1)), Outcome::Done);
        assert_eq!(i.topic("a.b").unwrap().partitions.len(), 3);
        let before = i.clone();
        assert_eq!(apply(&mut i, &create("a.b", 2)), Outcome::Refused(Refusal::TopicExists("a.b".into())));
        assert_eq!(
            apply(&mut i, &create("a_b", 2)),
            Outcome::Refused(Refusal::NameCollides("a_b".into(), "a.b".into()))
        );
        assert_eq!(i, before, "a refusal changes nothing");
        let id = TopicId(Uuid([1; 16]));
        let grow = Command::CreatePartitions { id, added: vec![vec![BrokerId(1)]], have: Some(3) };
        assert_eq!(apply(&mut i, &grow), Outcome::Done);
        assert_eq!(i.topic("a.b").unwrap().partitions.len(), 4);
        let again = Outcome::Refused(Refusal::PartitionCount(4));
        assert_eq!(apply(&mut i, &grow), again, "two that saw three partitions add one, not two");
        assert_eq!(i.topic("a.b").unwrap().partitions.len(), 4);
        assert_eq!(apply(&mut i, &Command::DeleteTopic { id, drop_table: false }), Outcome::Done);
        assert!(i.topic("a.b").is_none() && i.topic_configs("a.b").is_none());
        assert_eq!(apply(&mut i, &grow), Outcome::Refused(Refusal::UnknownTopic));
        assert_eq!(i.deleted, [id]);
        i.deleted = vec![TopicId(Uuid([9; 16])); DELETED_MAX];
        apply(&mut i, &create("t", 3));
        apply(&mut i, &Command::DeleteTopic { id: TopicId(Uuid([3; 16])), drop_table: false });
        assert_eq!((i.deleted.len(), i.deleted.last()), (DELETED_MAX, Some(&TopicId(Uuid([3; 16])))));
    }

    #[test]
    fn configs_belong_to_one_topic_and_not_to_its_name() {
        let mut i = image();
        let alter = |n| Command::AlterConfigs {
            resource: Resource::Topic("t".into()),
            topic: Some(TopicId(Uuid([n; 16]))),
            changes: vec![("segment.ms".into(), Some("7".into()))],
        };
        let unknown = Outcome::Refused(Refusal::UnknownTopic);
        assert_eq!(apply(&mut i, &alter(1)), unknown, "before it is there");
        apply(&mut i, &create("t", 1));
        assert_eq!(apply(&mut i, &alter(1)), Outcome::Done);
        assert_eq!(i.topic_configs("t").unwrap().len(), 2);
        apply(&mut i, &Command::DeleteTopic { id: TopicId(Uuid([1; 16])), drop_table: false });
        assert_eq!(apply(&mut i, &alter(1)), unknown, "after it went");
        apply(&mut i, &create("t", 2));
        assert_eq!(apply(&mut i, &alter(1)), unknown, "another of its name");
        assert_eq!(i.topic_configs("t").unwrap().len(), 1);
    }

    #[test]
    fn unknown_brokers_are_refused() {
        let mut i = Image::default();
        assert_eq!(apply(&mut i, &create("t", 1)), Outcome::Refused(Refusal::UnknownBroker(1)));
        assert!(i.topics.is_empty());
    }

    #[test]
    fn the_image_survives_json() {
        let mut i = image();
        for (name, n) in [("t", 1), ("a.b", 2), ("gone_too", 3)] {
            apply(&mut i, &create(name, n));
        }
        apply(&mut i, &Command::DeleteTopic { id: TopicId(Uuid([3; 16])), drop_table: false });
        let id = TopicId(Uuid([1; 16]));
        apply(&mut i, &Command::CreatePartitions { id, added: vec![vec![BrokerId(1)]], have: None });
        let text = serde_json::to_string(&i).unwrap();
        let loaded = serde_json::from_str::<Image>(&text).unwrap().loaded();
        assert_eq!((loaded.sums.partitions, loaded.sums.like("a_b").map(String::as_str)), (7, Some("a.b")));
        assert_eq!(loaded, i);
    }
}
