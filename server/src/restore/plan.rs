//! What a restore makes of a save, and what is lost. It reads the lake and changes nothing.

use super::configs::{self, NewDefaults};
use super::groups::SavedOffsets;
use super::kept::{self, KeptTopic};
use super::records::{self, TableRecords};
use super::report::{Fate, Report, TopicReport};
use super::source::Source;
use super::versions::{self, TablePlan};
use super::{Job, at_once};
use lake::jobs::saves::newest::SaveReader;
use lake::table::saves::format::{GroupOffsetsPart, RestoreNote, SaveNotes};
use lipno_broker::config::TopicConfig;
use lipno_broker::config::topic::LakeMode;
use lipno_broker::lake::cold::keeps_bytes;
use lipno_broker::security::IMPORTS_TOPIC;
use lipno_broker::topics::is_internal;
use metadata::lake::restore::{self, Marks, Wishes};
use metadata::{Image, Topic};
use protocol::ids::{BrokerId, TopicId};
use rules::cold::saves::{Mark, are_reached};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Refused};

const EXPIRED: &str = "its table no longer has their rows (see lake.retention.ms)";

#[derive(Default)]
pub struct Plan {
    /// The save's image with the tables' chosen versions, and the image of the new cluster.
    pub saved: Image,
    pub image: Image,
    pub notes: SaveNotes,
    pub note: RestoreNote,
    /// The highest number among the saves.
    pub top: u64,
    pub marks: Marks,
    pub offsets: GroupOffsetsPart,
    pub tables: BTreeMap<TopicId, TablePlan>,
    /// By name, without the internal ones.
    pub topics: Vec<TopicPlan>,
    pub report: Report,
}

pub struct TopicPlan {
    pub id: TopicId,
    pub config: TopicConfig,
    pub records: TableRecords,
    pub kept: Option<KeptTopic>,
    pub partitions: Vec<PartitionPlan>,
    pub report: TopicReport,
    /// Where each partition began for the old cluster's consumers.
    old_starts: BTreeMap<i32, i64>,
}

pub struct PartitionPlan {
    pub index: i32,
    /// The offsets that consumers get.
    pub start: i64,
    pub end: i64,
    /// Where the log goes on, after the offsets that stay unused.
    pub next: i64,
}

impl Plan {
    pub async fn of(job: &Job<'_>, reader: &mut SaveReader) -> Result<Plan, LakeError> {
        (job.progress)("reading the saves");
        let mut report = Report { lake: reader.store.uri(""), ..Report::default() };
        let source = Source::choose(job, reader, &mut report).await?;
        let notes = source.save.notes.clone();

        (job.progress)("looking for the tables' files");
        let mut saved = source.image.clone();
        let tables = versions::choose(&reader.store, &source, &mut saved, &mut report.warnings).await?;
        let noted = Some(notes.lake.clone()).filter(|lake| !lake.is_empty() && *lake != report.lake);
        report.copy_of = tables.values().find_map(|table| table.original.clone()).or(noted);
        if report.copy_of.is_some() && (job.config.lake.rest.is_some() || job.config.lake.glue.is_some()) {
            report.warnings.push(
                "entries of outer catalogs that name the original lake are not updated: drop them, without purging"
                    .into(),
            );
        }

        let defaults = NewDefaults::of(job.config, &saved);
        defaults.keep_old(&mut saved, &notes, &mut report);

        let mut plan =
            Plan { saved, notes, note: source.note, top: source.top, tables, report, ..Plan::default() };
        let offsets = plan.read_offsets(job, reader, &defaults).await?;
        let mut topics = plan.read_topics(reader, &source, &defaults).await?;
        plan.make_image(job, &source, &topics);
        for topic in &mut topics {
            topic.report.fate = plan.fate(job, topic);
            plan.count(topic);
        }

        for name in &job.options.left_empty {
            if !topics.iter().any(|topic| topic.report.name == *name && topic.report.fate == Fate::Empty) {
                return Err(Refused(
                    format!("--leave-empty {name}: no topic of that name is filled from its table").into(),
                ));
            }
        }
        plan.offsets = offsets.restore(&topics, &mut plan.report);
        plan.topics = topics;
        Ok(plan)
    }

    async fn read_offsets(
        &mut self,
        job: &Job<'_>,
        reader: &SaveReader,
        defaults: &NewDefaults,
    ) -> Result<SavedOffsets, LakeError> {
        let saved = &self.saved;
        let has_table = |topic: &&Arc<Topic>| {
            !topic.is_closed() && defaults.config_of(saved, &topic.name).lake_mode == LakeMode::Copy
        };
        let with_table: BTreeSet<TopicId> =
            saved.topics.values().filter(has_table).map(|topic| topic.id).collect();
        let is_safe = |marks: &[Mark]| {
            job.options.takes_newest_offsets || are_reached(saved, marks, |id| with_table.contains(&id))
        };
        let offsets = SavedOffsets::read(reader, &self.notes, &is_safe, &mut self.report.warnings).await?;

        let marks = &offsets.newest.marks;
        let lagging =
            marks.iter().filter(|mark| !is_safe(&[**mark])).filter_map(|(id, ..)| saved.topics.get(id));
        self.report.lagging_topics =
            Vec::from_iter(lagging.map(|topic| topic.name.clone()).collect::<BTreeSet<_>>());
        self.marks =
            marks.iter().map(|(id, partition, start, end)| ((*id, *partition), (*start, *end))).collect();
        Ok(offsets)
    }

    /// Finds the records of each topic.
    async fn read_topics(
        &mut self,
        reader: &SaveReader,
        source: &Source,
        defaults: &NewDefaults,
    ) -> Result<Vec<TopicPlan>, LakeError> {
        let saved = &self.saved;
        let all = saved.names.values().filter_map(|id| saved.topics.get(id));
        let all: Vec<_> = all.filter(|topic| !is_internal(&topic.name) && !topic.is_closed()).collect();
        let reads = all.iter().map(async |topic| {
            let cold = saved.cold.get(&topic.id);
            let start = |index: i32| match cold.and_then(|cold| cold.partition(index)).filter(|p| p.is_open) {
                Some(partition) => partition.first,
                None => self.marks.get(&(topic.id, index)).map_or(0, |(start, _)| *start),
            };
            let old_starts = (0..).take(topic.partitions.len()).map(|index| (index, start(index))).collect();

            // After the save, another table may have got the folder.
            let takes_unnamed = source.later.is_empty();
            let records =
                match self.tables.get(&topic.id).filter(|_| !cold.is_some_and(|cold| cold.is_proven())) {
                    Some(table) => TableRecords::of(&reader.store, table, &old_starts, takes_unnamed).await?,
                    None => TableRecords::default(),
                };
            let name = topic.name.clone();
            let config = defaults.config_of(saved, &name);
            let report = TopicReport {
                name,
                fate: Fate::Empty,
                next_offsets: Vec::new(),
                lost_offsets: 0,
                filled_bytes: 0,
            };
            Ok(TopicPlan {
                id: topic.id,
                config,
                records,
                kept: None,
                partitions: Vec::new(),
                report,
                old_starts,
            })
        });
        let mut plans = at_once(reads).await?;

        for (topic, plan) in all.into_iter().zip(&mut plans) {
            if topic.name == IMPORTS_TOPIC {
                self.report
                    .warnings
                    .push("imports are not restored: add them again with lipno import add --since".into());
            }
            if self.notes.records.remove(&topic.name).is_some() {
                plan.kept = kept::read(reader, source, saved, topic, &mut self.report.warnings).await?;
                self.notes
                    .records
                    .extend(plan.kept.as_ref().map(|kept| (topic.name.clone(), kept.part.clone())));
            }
        }
        Ok(plans)
    }

    fn make_image(&mut self, job: &Job<'_>, source: &Source, topics: &[TopicPlan]) {
        let mut newly_cold = BTreeSet::new();
        for topic in topics.iter().filter(|topic| !topic.config.is_cold) {
            if job.options.is_drill && !super::drill::can_serve_in_place(&topic.records) {
                continue;
            }
            if self.tables.get(&topic.id).is_some_and(|table| topic.records.suit_cold(table, &topic.config)) {
                configs::prepare_for_cold(
                    &mut self.saved,
                    &topic.report.name,
                    &topic.config,
                    &mut self.report,
                );
                newly_cold.insert(topic.id);
            }
        }
        if self.notes.settings.is_none() && !newly_cold.is_empty() {
            self.report.warnings.push(format!(
                "the save is of an earlier release, and lacks the defaults in the brokers' file. {} topics become cold, which ends \
                 their compaction and lake.retention.ms if these are set only there: give this command that file with --config",
                newly_cold.len()
            ));
        }

        let wishes = Wishes {
            broker: BrokerId(job.config.node_id),
            cluster_id: &job.cluster_id,
            marks: &self.marks,
            skip: self.note.skipped_offsets,
            may_be_cold: &|topic| newly_cold.contains(&topic.id),
        };
        self.image = restore::restore(&self.saved, &wishes);
        self.notes.is_secured = *self.image.security != Default::default();

        // No sweep may take what a repair needs, or what only a lost save has named.
        for (topic, table) in &self.tables {
            let is_in_doubt =
                source.is_in_doubt || !table.version.is_whole() || table.version.record.is_unverified;
            if let Some(record) = self.image.lake.get_mut(topic).filter(|_| is_in_doubt) {
                Arc::make_mut(record).is_unverified = true;
            }
        }
    }

    fn fate(&self, job: &Job<'_>, topic: &TopicPlan) -> Fate {
        let is_sound = self.image.lake.contains_key(&topic.id)
            && topic.records.flaw.is_none()
            && keeps_bytes(&topic.config);
        if self.image.cold.contains_key(&topic.id) {
            Fate::Cold
        } else if topic.kept.is_some() {
            Fate::Saved
        } else if (is_sound || !topic.records.pieces.is_empty())
            && !job.options.left_empty.contains(&topic.report.name)
        {
            Fate::Filled
        } else {
            Fate::Empty
        }
    }

    fn partition(&self, topic: &TopicPlan, table: &TablePlan, index: i32, old_start: i64) -> PartitionPlan {
        let is_mirrored = self.image.topics.get(&topic.id).is_some_and(|topic| topic.mirrored_by().is_some());
        let skip = if is_mirrored { 0 } else { self.note.skipped_offsets };
        let mut next = restore::next_offset(&self.image, &self.marks, topic.id, index);
        if !self.image.lake.contains_key(&topic.id) {
            next = next.saturating_add(skip);
        }
        let end = next - skip;

        let expired_to = table.version.rows.starts.get(&index).copied().unwrap_or(0);
        let start = match topic.report.fate {
            Fate::Cold => {
                let first = self
                    .image
                    .cold
                    .get(&topic.id)
                    .and_then(|cold| cold.partition(index))
                    .map_or(0, |p| p.first);
                first.max(expired_to).max(topic.records.incomplete_to.get(&index).copied().unwrap_or(0))
            }
            Fate::Filled if table.version.record.offsets.contains_key(&index) => old_start.max(expired_to),
            Fate::Filled | Fate::Empty => end,
            Fate::Saved => 0,
        };
        PartitionPlan { index, start: start.min(end), end, next }
    }

    /// Works out a topic's partitions and its loss. What a fill cannot read is added when that is read.
    fn count(&mut self, topic: &mut TopicPlan) {
        let Some(table) = self.tables.get(&topic.id) else { return };
        let mut oldest = 0;
        let mut newest = 0;
        for (index, old_start) in &topic.old_starts {
            let partition = self.partition(topic, table, *index, *old_start);
            let marked_end = self.marks.get(&(topic.id, *index)).map_or(0, |(_, end)| *end);
            let old_end = marked_end.max(table.known_ends.get(index).copied().unwrap_or(0));
            let committed = table.version.record.offsets.get(index).copied().unwrap_or(0);
            let lost_from = topic.kept.as_ref().map_or(committed, |kept| kept.lost_from.unwrap_or(old_end));

            oldest += (partition.start.min(lost_from) - old_start).max(0);
            newest += (old_end - lost_from.max(*old_start)).max(0);
            topic.report.next_offsets.push(partition.next);
            topic.partitions.push(partition);
        }

        let partitions = topic.partitions.len() as i32;
        let of_later_partitions: i64 = table.known_ends.range(partitions..).map(|(_, end)| end).sum();
        topic.report.lost_offsets = oldest + newest + of_later_partitions + table.undone_offsets;
        if topic.report.fate == Fate::Cold {
            let starts =
                topic.partitions.iter().map(|partition| (partition.index, partition.start)).collect();
            topic.report.lost_offsets += records::unreadable(table, &starts);
        }

        let why = match topic.report.fate {
            Fate::Empty => topic.records.flaw,
            Fate::Cold => topic.records.flaw.or(Some(EXPIRED)),
            Fate::Filled | Fate::Saved => Some(EXPIRED),
        };
        if let Some(why) = why.filter(|_| oldest > 0) {
            self.report.warnings.push(format!(
                "topic {} loses its oldest {oldest} offsets, because {why}",
                topic.report.name
            ));
        }
    }

    /// The saved image without the damaged tables, whose files are left for a repair.
    pub fn sound_tables(&self) -> Image {
        let mut image = self.saved.clone();
        for (topic, _) in self.tables.iter().filter(|(_, table)| !table.version.is_whole()) {
            image.lake.remove(topic);
        }
        image
    }

    pub fn into_report(self) -> Report {
        Report { topics: self.topics.into_iter().map(|topic| topic.report).collect(), ..self.report }
    }
}
