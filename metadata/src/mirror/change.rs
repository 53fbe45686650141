//! The commands of mirrors, and their rules.
//!
//! Invariants:
//! - Each change may be applied twice.
//! - A promoted topic opens in the entry that has the end of its last partition, and in new leader epochs.
//! - A mirror changes no config that was set here, and removes no ACL that it has not added.

use super::{Mirror, MirrorSettings, MirrorStage, MirroredTopic};
use crate::command::{ClosedEnd, Command, Outcome, Refusal};
use crate::image::{Image, MIRROR_LEVEL, Resource};
use crate::machine::{self, brokers, topics};
use crate::security::{Acl, SecurityChange};
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const MIRRORS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MirrorChange {
    /// Producer ids skip ahead, so that a producer which moves here without a restart shares its id with no local one.
    Add {
        mirror: Box<Mirror>,
        skipped_producer_ids: i64,
    },
    Alter {
        settings: Box<MirrorSettings>,
        login: String,
        first_topics: BTreeSet<String>,
    },
    Pause {
        is_paused: bool,
    },
    /// These of the first topics are mirrored now, or gone.
    Began {
        topics: Vec<String>,
    },
    Remove,
    /// Runs `create`, which creates `topic`, and makes that a mirrored topic in the same step.
    Create {
        create: Box<Command>,
        topic: TopicId,
        mirrored: Box<MirroredTopic>,
    },
    /// Takes a writable topic over.
    Adopt {
        topic: TopicId,
        mirrored: Box<MirroredTopic>,
    },
    Topic {
        topic: TopicId,
        change: TopicChange,
    },
    Acls {
        add: Vec<Acl>,
        remove: Vec<Acl>,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TopicChange {
    Stop {
        why: String,
    },
    /// With offsets by partition, the source may differ below them.
    Resume {
        accepted: BTreeMap<i32, i64>,
    },
    /// The source has deleted the offsets [from, to) before they were copied.
    Missed {
        partition: i32,
        from: i64,
        to: i64,
    },
    /// The source's values. `None` returns a config to its default.
    Configs {
        changes: Vec<(String, Option<String>)>,
        is_source_compacted: bool,
    },
    CaughtUp {
        at_ms: i64,
        may_lack_tombstones: bool,
    },
    Promote,
    /// From the leaders of a promoting topic.
    Ended {
        ends: Vec<ClosedEnd>,
    },
}

impl MirrorChange {
    /// See `Command::weight`.
    pub(crate) fn weight(&self) -> usize {
        match self {
            MirrorChange::Add { mirror, .. } => 1 + mirror.login.len() / 64 + mirror.first_topics.len(),
            MirrorChange::Alter { login, first_topics, .. } => 1 + login.len() / 64 + first_topics.len(),
            MirrorChange::Began { topics } => 1 + topics.len(),
            MirrorChange::Create { create, mirrored, .. } => create.weight() + mirrored.partitions.len(),
            MirrorChange::Acls { add, remove } => 1 + add.len() + remove.len(),
            MirrorChange::Topic { change: TopicChange::Ended { ends }, .. } => 1 + ends.len(),
            MirrorChange::Topic { change: TopicChange::Resume { accepted }, .. } => 1 + accepted.len(),
            _ => 1,
        }
    }
}

fn refused(why: impl Into<String>) -> Refusal {
    Refusal::Mirror(why.into())
}

pub(crate) fn apply(image: &mut Image, name: &str, change: &MirrorChange) -> Result<Outcome, Refusal> {
    if let MirrorChange::Add { mirror, skipped_producer_ids } = change {
        return add(image, name, mirror, *skipped_producer_ids);
    }
    let mirror = image.mirrors.get(name).ok_or_else(|| refused(format!("there is no mirror {name}")))?;
    let mut shared = mirror.clone();

    match change {
        MirrorChange::Add { .. } => {}
        MirrorChange::Alter { settings, login, first_topics } => {
            let mirror = Arc::make_mut(&mut shared);
            mirror.first_topics = first_topics.clone();
            mirror.settings = (**settings).clone();
            mirror.login = login.clone();
        }
        MirrorChange::Pause { is_paused } => Arc::make_mut(&mut shared).is_paused = *is_paused,
        MirrorChange::Began { topics } => {
            let mirror = Arc::make_mut(&mut shared);
            for topic in topics {
                mirror.first_topics.remove(topic);
            }
            mirror.settings.start_latest &= !mirror.first_topics.is_empty();
            mirror.settings.adopt &= !mirror.first_topics.is_empty();
        }
        MirrorChange::Remove => return remove(image, name),
        MirrorChange::Create { .. } | MirrorChange::Adopt { .. } if shared.is_paused => {
            return Err(refused(format!("the mirror {name} is paused")));
        }
        MirrorChange::Create { create, topic, mirrored } => {
            return match machine::apply(image, create).refusal() {
                Some(why) => Err(why.clone()),
                None => take(image, *topic, mirrored),
            };
        }
        MirrorChange::Adopt { .. } if !shared.settings.adopt => return Err(refused("it adopts no more")),
        MirrorChange::Adopt { topic, mirrored } => return take(image, *topic, mirrored),
        MirrorChange::Topic { topic, change } => return change_topic(image, name, *topic, change),
        MirrorChange::Acls { add, remove } => return copy_acls(image, name, add, remove),
    }

    image.mirrors.insert(name.into(), shared);
    Ok(Outcome::Done)
}

fn add(
    image: &mut Image,
    name: &str,
    mirror: &Mirror,
    skipped_producer_ids: i64,
) -> Result<Outcome, Refusal> {
    if image.mirrors.contains_key(name) {
        return Err(refused(format!("the mirror {name} exists")));
    }
    if image.mirrors.len() >= MIRRORS_MAX {
        return Err(refused(format!("a cluster has at most {MIRRORS_MAX} mirrors")));
    }
    brokers::raise_level(image, MIRROR_LEVEL)?;

    // Half of all ids is left in any case, however often mirrors are added.
    let skipped_to = image.next_producer_id.saturating_add(skipped_producer_ids).min(i64::MAX / 2);
    image.next_producer_id = image.next_producer_id.max(skipped_to);
    image.mirrors.insert(name.into(), Arc::new(mirror.clone()));
    Ok(Outcome::Done)
}

fn remove(image: &mut Image, name: &str) -> Result<Outcome, Refusal> {
    let own = Vec::from_iter(image.topics_of_mirror(name).map(|(topic, _)| topic.clone()));
    if let Some(topic) = own.iter().find(|topic| topic.mirrored_by().is_some()) {
        return Err(refused(format!("the topic {} is still mirrored", topic.name)));
    }

    for topic in own {
        edit(image, topic.id, |mirrored| mirrored.mirror.clear());
    }
    if image.security.mirrored_acls.contains_key(name) {
        Arc::make_mut(&mut image.security).mirrored_acls.remove(name);
    }
    image.mirrors.remove(name);
    Ok(Outcome::Done)
}

fn edit(image: &mut Image, id: TopicId, how: impl FnOnce(&mut MirroredTopic)) {
    let topic = image.topics.get_mut(&id).map(Arc::make_mut);
    if let Some(mirrored) = topic.and_then(|topic| topic.mirrored.as_mut()) {
        how(Arc::make_mut(mirrored));
    }
}

/// Begins a new leader epoch of at least `least` in each partition, under the same leader.
fn renew_epochs(image: &mut Image, id: TopicId, least: i32) {
    let Some(topic) = image.topics.get_mut(&id).map(Arc::make_mut) else { return };
    for partition in &mut topic.partitions {
        partition.leader_epoch.0 = partition.leader_epoch.0.saturating_add(1).max(least);
        partition.partition_epoch = partition.partition_epoch.saturating_add(1);
    }
}

fn take(image: &mut Image, id: TopicId, mirrored: &MirroredTopic) -> Result<Outcome, Refusal> {
    let topic = topics::open(image, id)?;
    if let Some(other) = topic.mirrored_by() {
        return Err(refused(format!("the mirror {other} copies the topic {}", topic.name)));
    }
    if image.registry.topic == Some(id) {
        return Err(refused(
            "_schemas belongs to the brokers' schema registry: run `lipno schema release` first",
        ));
    }

    if let Some(topic) = image.topics.get_mut(&id).map(Arc::make_mut) {
        topic.mirrored = Some(Arc::new(mirrored.clone()));
    }
    renew_epochs(image, id, mirrored.first_epoch);
    Ok(Outcome::Done)
}

fn change_topic(
    image: &mut Image,
    name: &str,
    id: TopicId,
    change: &TopicChange,
) -> Result<Outcome, Refusal> {
    let topic = topics::open(image, id)?;
    let mirrored = topic.mirrored.as_ref().filter(|mirrored| mirrored.mirror == name);
    let mirrored = mirrored.ok_or_else(|| refused(format!("{} is no topic of this mirror", topic.name)))?;

    match (change, &mirrored.stage) {
        (TopicChange::Stop { why }, MirrorStage::Following) => {
            edit(image, id, |mirrored| mirrored.stage = MirrorStage::Stopped(why.clone()));
        }
        (TopicChange::Resume { accepted }, MirrorStage::Stopped(_)) => edit(image, id, |mirrored| {
            mirrored.stage = MirrorStage::Following;
            for (index, offset) in accepted {
                mirrored.partitions.entry(*index).or_default().accepted_to = *offset;
            }
        }),
        (TopicChange::Missed { partition, from, to }, MirrorStage::Following) => {
            edit(image, id, |mirrored| {
                mirrored.partitions.entry(*partition).or_default().count_missed(*from, *to)
            });
        }
        (TopicChange::Configs { changes, is_source_compacted }, MirrorStage::Following) => {
            copy_configs(image, id, changes)?;
            edit(image, id, |mirrored| mirrored.is_source_compacted = *is_source_compacted);
        }
        (TopicChange::CaughtUp { at_ms, may_lack_tombstones }, MirrorStage::Following) => {
            edit(image, id, |mirrored| {
                mirrored.caught_up_ms = mirrored.caught_up_ms.max(*at_ms);
                mirrored.may_lack_tombstones |= may_lack_tombstones;
            });
        }
        (TopicChange::Promote, MirrorStage::Following | MirrorStage::Stopped(_)) => {
            edit(image, id, |mirrored| mirrored.stage = MirrorStage::Promoting);
        }
        (TopicChange::Ended { ends }, MirrorStage::Promoting) => note_ends(image, id, ends),
        // A repeat, or a change that another one has overtaken.
        _ => {}
    }
    Ok(Outcome::Done)
}

fn note_ends(image: &mut Image, id: TopicId, ends: &[ClosedEnd]) {
    let Some(topic) = image.topics.get(&id).cloned() else { return };
    let is_current =
        |end: &&ClosedEnd| topic.partition(end.partition).is_some_and(|p| p.leader_epoch == end.leader_epoch);

    let mut is_complete = false;
    edit(image, id, |mirrored| {
        for end in ends.iter().filter(is_current) {
            mirrored.partitions.entry(end.partition).or_default().end = Some(end.end);
        }

        let ended = mirrored.partitions.values().filter(|partition| partition.end.is_some());
        is_complete = ended.count() == topic.partitions.len();
        if is_complete {
            mirrored.stage = MirrorStage::Promoted;
        }
    });

    if is_complete {
        renew_epochs(image, id, 0);
    }
}

fn copy_configs(image: &mut Image, id: TopicId, changes: &[(String, Option<String>)]) -> Result<(), Refusal> {
    let topic = topics::open(image, id)?.clone();
    let is_copied = |key: &String| topic.mirrored.as_ref().is_some_and(|m| m.copied_configs.contains(key));
    let is_set = |key: &String| image.topic_configs(&topic.name).is_some_and(|own| own.contains_key(key));
    let allowed = Vec::from_iter(changes.iter().filter(|(key, _)| is_copied(key) || !is_set(key)).cloned());

    machine::alter_configs(image, &Resource::Topic(topic.name.clone()), Some(id), &allowed)?;
    edit(image, id, |mirrored| {
        let set = allowed.into_iter().filter(|(_, value)| value.is_some());
        mirrored.copied_configs.extend(set.map(|(key, _)| key));
    });
    Ok(())
}

/// These configs of a topic were changed, so they no longer follow the source.
pub(crate) fn set_here(image: &mut Image, id: TopicId, changes: &[(String, Option<String>)]) {
    if image.topics.get(&id).is_some_and(|topic| topic.mirrored.is_some()) {
        edit(image, id, |mirrored| {
            mirrored.copied_configs.retain(|copied| changes.iter().all(|(key, _)| key != copied));
        });
    }
}

fn copy_acls(image: &mut Image, name: &str, add: &[Acl], remove: &[Acl]) -> Result<Outcome, Refusal> {
    let mut copied = image.security.mirrored_acls.get(name).cloned().unwrap_or_default();
    let remove = Vec::from_iter(remove.iter().filter(|acl| copied.remove(acl)).cloned());
    let add = Vec::from_iter(add.iter().filter(|acl| !image.security.acls.contains_key(acl)).cloned());
    copied.extend(add.iter().cloned());

    if let Outcome::Refused(why) =
        machine::apply(image, &Command::Secure(SecurityChange::Acls { add, remove }))
    {
        return Err(why);
    }
    Arc::make_mut(&mut image.security).mirrored_acls.insert(name.into(), copied);
    Ok(Outcome::Done)
}
