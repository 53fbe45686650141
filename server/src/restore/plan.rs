//! What a restore makes of a save, and what is lost. It reads the lake and changes nothing.

use lake::saves::format::{Notes, Offsets};
use lake::saves::gather::KEPT_TOPICS;
use lake::saves::newest::{Newest, Reader};
use lipno_broker::clock::Clock;
use lipno_broker::config::dynamic::Live;
use lipno_broker::config::topic::{LakeMode, effective};
use lipno_broker::config::{BrokerConfig, Secret, TopicConfig};
use lipno_broker::lake::cold::{keeps_bytes, may_be_cold};
use lipno_broker::topics::is_internal;
use metadata::lake::restore::{self, Marks, Wishes};
use metadata::{Image, Resource, Topic};
use protocol::ids::{BrokerId, TopicId};
use rules::cold::saves::are_reached;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Damaged};

/// What becomes of a topic's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Fate {
    /// Consumers read them from the table.
    Cold,
    /// They are copied from the table into the log, because the topic is compacted.
    Filled,
    /// They are in the save itself.
    Saved,
    /// The topic has no table, or one without the records' bytes, or configs that a cold topic refuses.
    Empty,
}

#[derive(Debug, Serialize)]
pub struct TopicReport {
    pub name: String,
    pub fate: Fate,
    /// Where each partition goes on.
    pub next_offsets: Vec<i64>,
    /// Offsets that consumers could read when the ends were saved last, and that are gone. Later ones are gone, too.
    pub lost_offsets: i64,
}

#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub is_done: bool,
    pub lake: String,
    pub cluster_id: String,
    pub new_cluster_id: Option<String>,
    /// Number, wall time and age of the save.
    pub save: u64,
    pub saved_ms: i64,
    pub age_ms: i64,
    pub topics: Vec<TopicReport>,
    pub groups: usize,
    /// How much older than the save the group offsets are; null if there are none.
    pub offsets_behind_ms: Option<i64>,
    /// Users, ACLs and the cluster's default configs could be decrypted.
    pub has_secrets: bool,
    /// Data files that were moved to `lost+found/`.
    pub moved_files: usize,
    pub warnings: Vec<String>,
}

pub struct Plan {
    pub saved: Image,
    pub image: Image,
    pub notes: Notes,
    /// The highest number among the saves.
    pub top: u64,
    pub marks: Marks,
    pub offsets: Offsets,
    pub fates: BTreeMap<TopicId, Fate>,
    pub skip: i64,
    pub report: Report,
}

/// The newest group offsets that the tables have reached, or else the oldest; and the newest marks.
async fn choose_offsets(
    reader: &Reader,
    notes: &mut Notes,
    has_table: impl Fn(TopicId) -> bool,
    saved: &Image,
    report: &mut Report,
) -> Result<(Offsets, Marks), LakeError> {
    let (mut chosen, mut marks) = (None, None);
    for name in notes.offsets.iter().rev() {
        let offsets = match reader.offsets(name).await {
            Err(Damaged(why)) => {
                report.warnings.push(why);
                continue;
            }
            offsets => offsets?,
        };
        marks.get_or_insert_with(|| {
            offsets.marks.iter().map(|(topic, p, start, end)| ((*topic, *p), (*start, *end))).collect()
        });
        let is_reached = are_reached(saved, &offsets.marks, &has_table);
        chosen = Some((name.clone(), offsets, is_reached));
        if is_reached {
            break;
        }
    }
    if chosen.as_ref().is_some_and(|(_, offsets, is_reached)| !is_reached && !offsets.groups.is_empty()) {
        report.warnings.push("even the oldest group offsets are newer than some table, so a pipeline may skip input whose output is lost".into());
    }
    let (name, offsets) = chosen.map(|(name, offsets, _)| (name, offsets)).unzip();
    notes.offsets = Vec::from_iter(name);
    Ok((offsets.unwrap_or_default(), marks.unwrap_or_default()))
}

/// Fails if the lake was moved or copied, because tables name their files by absolute URI.
async fn check_place(reader: &Reader, saved: &Image) -> Result<(), LakeError> {
    for table in saved.lake.values().filter(|table| !table.metadata.is_empty() && !table.dropped) {
        match lake::record::metadata(&reader.store, table).await {
            // One lost table does not keep the others from coming back.
            Err(Damaged(_)) => {}
            found => return found.map(drop),
        }
    }
    Ok(())
}

impl Plan {
    pub async fn of(
        config: &BrokerConfig,
        reader: &Reader,
        mut newest: Newest,
        secret: Option<&Secret>,
        (cluster_id, skip): (&str, i64),
    ) -> Result<Plan, LakeError> {
        check_place(reader, &newest.image).await?;
        let has_secrets = secret.is_some_and(|secret| newest.unlock(secret));
        let damage = newest.damage();
        let Newest { head, mut notes, image: saved, top, .. } = newest;
        let (lake, age_ms) = (reader.store.uri(""), (Clock::new().now().wall_ms - head.at_ms).max(0));
        let mut report = Report {
            lake,
            cluster_id: head.cluster_id,
            save: head.number,
            saved_ms: head.at_ms,
            age_ms,
            has_secrets,
            ..Report::default()
        };
        report.warnings.extend(damage.clone());
        if !has_secrets {
            let why = if secret.is_some() {
                "the secret is not the old cluster's"
            } else {
                "cluster.secret or cluster.secret.file is not set"
            };
            let what = if notes.is_secured {
                "users, ACLs and the cluster's default configs are lost, and nobody can log in until the folder's owner makes users"
            } else {
                "configs that were set for all brokers at run time are lost"
            };
            report.warnings.push(format!("{why}, so {what}"));
        }
        let live = Live::new(config);
        live.follow(saved.configs.get(&Resource::Broker(String::new())).map(|c| &**c), None);
        let config_of = |t: &Topic| {
            effective(&live.for_topic(&t.name).topic_defaults, saved.topic_configs(&t.name).map(|c| &**c))
        };
        let has_table = |id| {
            saved.topics.get(&id).is_some_and(|t| config_of(t).lake_mode == LakeMode::Copy && !t.is_closed())
        };
        let (offsets, marks) = choose_offsets(reader, &mut notes, has_table, &saved, &mut report).await?;
        let may = |t: &Topic| may_be_cold(&config_of(t));
        let mut image = restore::restore(
            &saved,
            &Wishes { broker: BrokerId(config.node_id), cluster_id, marks: &marks, skip, may_be_cold: &may },
        );
        if damage.is_some() {
            restore::doubt_tables(&mut image);
        }
        let topics =
            image.names.values().filter_map(|id| image.topics.get(id)).filter(|t| !is_internal(&t.name));
        let fates = topics.map(|t| (t.id, fate(&image, &notes, t, &config_of(t)))).collect();
        report.groups = offsets.groups.iter().map(|(group, ..)| group).collect::<BTreeSet<_>>().len();
        report.offsets_behind_ms = (report.groups > 0).then(|| (head.at_ms - offsets.at_ms).max(0));
        let mut plan = Plan { saved, image, notes, top, marks, offsets, fates, skip, report };
        plan.report.topics = plan.image.names.values().filter_map(|id| plan.topic_report(*id)).collect();
        for topic in
            plan.report.topics.iter().filter(|topic| topic.fate == Fate::Empty && topic.lost_offsets > 0)
        {
            let name = &topic.name;
            let why = plan.saved.topic_configs(name).and_then(|own| metadata::lake::cold::conflict(own));
            let said = why.map(|why| format!("topic {name} is empty, because it cannot be cold: {why}"));
            plan.report.warnings.extend(said);
        }
        Ok(plan)
    }

    /// Where a partition's log goes on.
    pub fn next_offset(&self, topic: TopicId, partition: i32) -> i64 {
        let next = restore::next_offset(&self.image, &self.marks, topic, partition);
        if self.image.lake.contains_key(&topic) { next } else { next.saturating_add(self.skip) }
    }

    fn topic_report(&self, id: TopicId) -> Option<TopicReport> {
        let (topic, fate) = (self.image.topics.get(&id)?, *self.fates.get(&id)?);
        let lost = |partition: i32| {
            let (start, end) = self.marks.get(&(id, partition)).copied().unwrap_or_default();
            let committed =
                self.saved.lake.get(&id).and_then(|t| t.offsets.get(&partition).copied()).unwrap_or(0);
            match fate {
                Fate::Cold | Fate::Filled => (end - committed.max(start)).max(0),
                Fate::Saved => 0,
                Fate::Empty => end.max(committed) - start,
            }
        };
        let partitions = || (0..).take(topic.partitions.len());
        let next_offsets = partitions().map(|partition| self.next_offset(id, partition)).collect();
        Some(TopicReport {
            name: topic.name.clone(),
            fate,
            next_offsets,
            lost_offsets: partitions().map(lost).sum(),
        })
    }
}

fn fate(image: &Image, notes: &Notes, topic: &Topic, config: &TopicConfig) -> Fate {
    let has_values =
        image.lake.get(&topic.id).is_some_and(|table| restore::has_values(table)) && keeps_bytes(config);
    match () {
        () if image.cold.contains_key(&topic.id) => Fate::Cold,
        () if KEPT_TOPICS.contains(&topic.name.as_str()) && notes.records.contains_key(&topic.name) => {
            Fate::Saved
        }
        () if config.clean.is_some() && has_values => Fate::Filled,
        () => Fate::Empty,
    }
}
