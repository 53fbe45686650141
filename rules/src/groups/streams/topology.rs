//! The topology of a streams group, and what follows from it and the topics that exist: its tasks, and its internal topics.
//!
//! Invariant: what is missing or wrong is a status and no error, because it may be mended while the application waits.

use super::Task;
use crate::groups::journal::{TEXT_FACTOR, sign};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// They bound the work of one assignment.
const SUBTOPOLOGIES_MAX: usize = 2_000;
const TASKS_MAX: i64 = 100_000;
/// The most topics that a status names.
const NAMED_MAX: usize = 3;

/// A repartition topic or a changelog.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InternalTopic {
    pub name: String,
    /// 0 leaves it to the broker, as does a replication factor of 0.
    pub partitions: i32,
    pub replication_factor: i16,
    pub configs: BTreeMap<String, String>,
}

/// Topics that are joined, and so need the same number of partitions. They are indexes into their subtopology's lists.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copartitioned {
    pub sources: Vec<i16>,
    pub repartition_sources: Vec<i16>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subtopology {
    pub id: String,
    pub sources: Vec<String>,
    pub repartition_sources: Vec<InternalTopic>,
    pub repartition_sinks: Vec<String>,
    pub changelogs: Vec<InternalTopic>,
    pub copartitioned: Vec<Copartitioned>,
}

impl Subtopology {
    pub fn inputs(&self) -> impl Iterator<Item = &String> {
        self.sources.iter().chain(self.repartition_sources.iter().map(|topic| &topic.name))
    }

    fn internal(&self) -> impl Iterator<Item = &InternalTopic> {
        self.repartition_sources.iter().chain(&self.changelogs)
    }

    pub fn topics(&self) -> impl Iterator<Item = &String> {
        self.inputs().chain(&self.repartition_sinks).chain(self.changelogs.iter().map(|topic| &topic.name))
    }

    /// `None` if an index is out of range.
    fn joined(&self, group: &Copartitioned) -> Option<Vec<&String>> {
        let sources = group.sources.iter().map(|index| self.sources.get(*index as usize));
        let others = group
            .repartition_sources
            .iter()
            .map(|index| Some(&self.repartition_sources.get(*index as usize)?.name));
        sources.chain(others).collect()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    pub epoch: i32,
    /// In the order of their ids.
    pub subtopologies: Vec<Subtopology>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub code: StatusCode,
    pub detail: String,
}

/// A topology among the topics that exist.
#[derive(Debug, Default)]
pub struct Layout {
    /// Why no task can be assigned.
    pub status: Option<Status>,
    /// The number of tasks of each subtopology; empty if that cannot be told.
    pub tasks: Vec<i32>,
    /// Of each input and changelog, once it exists.
    pub partitions: BTreeMap<String, i32>,
    /// With their numbers of partitions.
    pub missing: Vec<InternalTopic>,
}

impl Layout {
    pub(super) fn signature(&self) -> u64 {
        let signed = |hash, count: &i32| sign(hash, &count.to_be_bytes());
        self.tasks.iter().chain(self.partitions.values()).fold(u64::from(self.status.is_none()), signed)
    }
}

fn named<'a>(topics: impl ExactSizeIterator<Item = &'a String>) -> String {
    let more = topics.len().saturating_sub(NAMED_MAX);
    let first = Vec::from_iter(topics.take(NAMED_MAX).map(String::as_str)).join(", ");
    if more > 0 { format!("{first} and {more} more") } else { first }
}

fn wrongly_partitioned(detail: String) -> Status {
    Status { code: StatusCode::IncorrectlyPartitionedTopics, detail }
}

type Counts<'a> = BTreeMap<&'a String, i32>;

impl Topology {
    /// Puts the subtopologies in order. The error says what is wrong with them, whatever topics exist.
    pub fn new(epoch: i32, mut subtopologies: Vec<Subtopology>) -> Result<Topology, String> {
        if subtopologies.len() > SUBTOPOLOGIES_MAX {
            return Err(format!("A topology has at most {SUBTOPOLOGIES_MAX} subtopologies."));
        }
        subtopologies.sort_by(|left, right| left.id.cmp(&right.id));
        if !subtopologies.is_sorted_by(|left, right| left.id < right.id) {
            return Err("Two subtopologies have the same id.".into());
        }

        for part in &subtopologies {
            if let Some(changelog) = part.changelogs.iter().find(|topic| topic.partitions != 0) {
                return Err(format!(
                    "The changelog {} must leave its number of partitions open.",
                    changelog.name
                ));
            }
            if part.inputs().next().is_none()
                || part.repartition_sources.iter().any(|topic| topic.partitions < 0)
            {
                return Err("A subtopology has no input, or a negative number of partitions.".into());
            }
            if BTreeSet::from_iter(part.inputs()).len() < part.inputs().count() {
                return Err("A subtopology reads one topic twice.".into());
            }
            if part.copartitioned.iter().any(|group| part.joined(group).is_none()) {
                return Err("A copartition group names a topic that its subtopology lacks.".into());
            }
        }

        let topology = Topology { epoch, subtopologies };
        let sources = topology.subtopologies.iter().flat_map(|part| &part.sources);
        topology.spread(sources.map(|name| (name, 1)).collect()).ok_or(
            "The number of partitions of a repartition topic cannot be told, because no source leads to it.",
        )?;
        Ok(topology)
    }

    pub fn bytes(&self) -> usize {
        let of_part = |part: &Subtopology| {
            let configs =
                part.internal().flat_map(|topic| topic.configs.keys().chain(topic.configs.values()));
            let texts = part.topics().chain(configs).chain([&part.id]);
            let joins = part
                .copartitioned
                .iter()
                .map(|group| 64 + 8 * (group.sources.len() + group.repartition_sources.len()));
            texts.map(|text| TEXT_FACTOR * text.len() + 96).chain(joins).sum::<usize>()
        };
        self.subtopologies.iter().map(of_part).sum()
    }

    /// The partitions of these tasks for each subtopology that has any.
    pub fn by_subtopology<'a>(
        &'a self,
        tasks: &BTreeSet<Task>,
    ) -> impl Iterator<Item = (&'a Subtopology, Vec<i32>)> + use<'a> {
        let mut partitions: BTreeMap<u16, Vec<i32>> = BTreeMap::new();
        tasks.iter().for_each(|task| partitions.entry(task.subtopology).or_default().push(task.partition));
        partitions
            .into_iter()
            .filter_map(|(index, partitions)| Some((self.subtopologies.get(usize::from(index))?, partitions)))
    }

    pub(super) fn index_of(&self, id: &str) -> Option<u16> {
        self.subtopologies.binary_search_by(|part| part.id.as_str().cmp(id)).ok().map(|index| index as u16)
    }

    pub(super) fn reader_of(&self, topic: &str) -> Option<u16> {
        self.subtopologies
            .iter()
            .position(|part| part.inputs().any(|name| name == topic))
            .map(|index| index as u16)
    }

    fn repartition_topics(&self) -> impl Iterator<Item = &InternalTopic> {
        self.subtopologies.iter().flat_map(|part| &part.repartition_sources)
    }

    /// Gives each repartition topic without a count the largest among its writers' inputs. `None` if one has no writer with any.
    fn spread<'a>(&'a self, mut counts: Counts<'a>) -> Option<Counts<'a>> {
        for topic in self.repartition_topics().filter(|topic| topic.partitions > 0) {
            counts.entry(&topic.name).or_insert(topic.partitions);
        }
        let decided = BTreeSet::from_iter(counts.keys().copied());

        // Largest first, so that each subtopology is visited once, with its final count.
        let mut readers: BTreeMap<&String, Vec<usize>> = BTreeMap::new();
        for (index, part) in self.subtopologies.iter().enumerate() {
            part.inputs().for_each(|name| readers.entry(name).or_default().push(index));
        }
        let mut known = BTreeSet::from_iter(counts.iter().map(|(name, count)| (*count, *name)));
        let mut visited = BTreeSet::new();
        while let Some((count, name)) = known.pop_last() {
            let reached = readers.get(name).into_iter().flatten().filter(|index| visited.insert(**index));
            let sinks = reached
                .filter_map(|index| self.subtopologies.get(*index))
                .flat_map(|part| &part.repartition_sinks);
            for sink in sinks.filter(|sink| !decided.contains(sink)) {
                if *counts.entry(sink).or_insert(count) == count {
                    known.insert((count, sink));
                }
            }
        }
        self.repartition_topics().all(|topic| counts.contains_key(&topic.name)).then_some(counts)
    }

    /// Gives the repartition topics that are joined with other topics their number of partitions.
    fn align<'a>(&'a self, counts: &mut Counts<'a>) -> Result<(), Status> {
        let open = BTreeSet::from_iter(
            self.repartition_topics().filter(|topic| topic.partitions == 0).map(|topic| &topic.name),
        );
        let joins = self
            .subtopologies
            .iter()
            .flat_map(|part| part.copartitioned.iter().filter_map(|group| part.joined(group)));

        for joined in joins {
            let count_of = |name: &&String| counts.get(*name).copied();
            let fixed =
                BTreeSet::from_iter(joined.iter().filter(|name| !open.contains(*name)).filter_map(count_of));
            if fixed.len() > 1 {
                let topics = named(joined.iter().copied());
                return Err(wrongly_partitioned(format!(
                    "These topics are joined, but differ in partitions: {topics}."
                )));
            }

            let count = fixed.first().copied().or_else(|| joined.iter().filter_map(count_of).max());
            counts.extend(joined.into_iter().filter_map(|name| Some((name, count?))));
        }
        Ok(())
    }

    fn try_lay_out(&self, existing: impl Fn(&str) -> Option<i32>) -> Result<Layout, Status> {
        let sources = BTreeSet::from_iter(self.subtopologies.iter().flat_map(|part| &part.sources));
        let absent = Vec::from_iter(sources.iter().copied().filter(|name| existing(name).is_none()));
        if !absent.is_empty() {
            let detail = format!("Source topics {} are missing.", named(absent.into_iter()));
            return Err(Status { code: StatusCode::MissingSourceTopics, detail });
        }

        // Only the sources count. Members create internal topics side by side, and must agree whichever exist so far.
        let known = sources.into_iter().filter_map(|name| Some((name, existing(name)?))).collect();
        let mut counts = self.spread(known).unwrap_or_default();
        self.align(&mut counts)?;

        let mut tasks = Vec::new();
        for part in &self.subtopologies {
            let count = part.inputs().filter_map(|name| counts.get(name).copied()).max().unwrap_or(0);
            tasks.push(count);
            for changelog in &part.changelogs {
                counts.entry(&changelog.name).or_insert(count);
            }
        }
        if tasks.iter().copied().map(i64::from).sum::<i64>() > TASKS_MAX {
            return Err(wrongly_partitioned(format!("The topology would have more than {TASKS_MAX} tasks.")));
        }

        let mut missing = BTreeMap::new();
        for topic in self.subtopologies.iter().flat_map(Subtopology::internal) {
            let partitions = counts.get(&topic.name).copied().unwrap_or(0);
            match existing(&topic.name) {
                None => drop(missing.insert(&topic.name, InternalTopic { partitions, ..topic.clone() })),
                Some(found) if found == partitions => {}
                Some(found) => {
                    let detail =
                        format!("The topic {} has {found} partitions, but needs {partitions}.", topic.name);
                    return Err(wrongly_partitioned(detail));
                }
            }
        }

        let detail = format!("Internal topics are missing: {}", named(missing.keys().copied()));
        Ok(Layout {
            status: (!missing.is_empty())
                .then_some(Status { code: StatusCode::MissingInternalTopics, detail }),
            tasks,
            partitions: counts.into_iter().map(|(name, count)| (name.clone(), count)).collect(),
            missing: missing.into_values().collect(),
        })
    }

    /// `existing` gives a topic's number of partitions.
    pub fn lay_out(&self, existing: impl Fn(&str) -> Option<i32>) -> Layout {
        self.try_lay_out(existing)
            .unwrap_or_else(|status| Layout { status: Some(status), ..Layout::default() })
    }
}
