//! Repairs a table in its place.
//!
//! A *survey* reads what is left of three tables: the topic's `own`, its `copies` in offset order (`<table>_log`), and the `dead`
//! letters, the rows of bad records. A *gap* is offsets that are given up as lost. Consumers of a *cold* topic get its old
//! records from its table. A *sweep* removes a table's orphan files.
//!
//! Invariant: the commit is a compare-and-set on the version that was surveyed. Appends wait from the last survey until then.

use super::cover::{OffsetCoverage, by_partition};
use super::files::{FileMaker, NextFiles};
use super::folder::TableFolder;
use super::plan::{OffsetRange, PlannedRange, RepairPlan};
use super::report::{RepairOutcome, RepairReport};
use super::survey::TableSurvey;
use super::version::FreshVersion;
use super::{RepairJob, RepairRequest};
use crate::table::job::TableJob;
use crate::table::{checks, columns, fill, pauses, record, role, version_hint};
use metadata::{Command, DeadLetters, LakeRepair, RepairedTable};
use std::collections::{BTreeMap, BTreeSet};
use tiering::LakeError::{self, Conflict};
use tiering::iceberg::manifest::DataFile;
use tiering::layout::{self, OrderedFileName};

const ATTEMPTS: usize = 5;
/// The most names of lost files that one repair puts into the cluster's metadata.
const LOST_NAMES_MAX: usize = 1_000;

/// By partition, the offsets that the files must cover for consumers. The range is empty unless the topic is cold.
fn offsets_to_cover(survey: &TableSurvey) -> BTreeMap<i32, OffsetRange> {
    let mut ranges = BTreeMap::new();
    for (&partition, facts) in &survey.partitions {
        // `wanted` is what is committed and has not expired. Holes are allowed below `covered_from`, which is
        // `i64::MAX` unless the topic is cold.
        let start = facts.covered_from().max(facts.wanted.start);
        ranges.insert(partition, OffsetRange { partition, start, end: facts.wanted.end });
    }
    ranges
}

/// Whether a folder needs new metadata to list exactly `files`.
fn has_changed(folder: &TableFolder, files: &[DataFile]) -> bool {
    let uris: BTreeSet<&String> = files.iter().map(|file| &file.path).collect();
    // `remains.listed` has the files of the committed version by URI, as far as its manifests can be read.
    folder.is_broken() || !folder.remains.listed.keys().eq(uris)
}

impl RepairJob<'_> {
    /// Repairs the table while appends wait. Call it after a first survey, so that they do not wait while all files are read.
    pub(super) async fn mend(
        &mut self,
        request: &RepairRequest,
        on_mended: impl FnOnce(),
    ) -> Result<RepairReport, LakeError> {
        let TableJob { broker, lake, topic, .. } = *self.job;
        let turn = lake.commit_lock(topic);
        let own_appends_wait = turn.write().await;
        let others_wait = pauses::ask_for(broker, lake, topic).await;
        // A schema that the registry has deleted is looked for in the table's files, of which there may be new ones.
        lake.schemas.search_again(topic);

        let mut attempts = 0;
        let report = loop {
            attempts += 1;
            match self.mend_once(request).await {
                Err(Conflict(why)) if attempts < ATTEMPTS => {
                    tracing::info!("lake: a repair starts again, because {why}")
                }
                done => break done?,
            }
        };

        if report.outcome == RepairOutcome::Done {
            tracing::warn!(
                "lake: table {} is repaired; up to {} records are lost",
                report.table,
                report.missing_offsets
            );
            lake.lost.forget(topic);
            lake.failures.forget(topic);
            on_mended();

            // Copy the version for readers without a catalog. Appends do not wait for that.
            drop((own_appends_wait, others_wait));
            version_hint::mend(broker, lake, &self.job.store, topic).await;
        }
        Ok(report)
    }

    /// Surveys the table again, gets the planned files, and commits metadata for them.
    async fn mend_once(&mut self, request: &RepairRequest) -> Result<RepairReport, LakeError> {
        let job = self.job;
        let survey = self.survey().await?;
        let plan = RepairPlan::of(&survey);
        let report = RepairReport::of(&job.store, request, &survey, &plan);
        // The table is whole, or it lacks records and the operator has not accepted that.
        if report.outcome != RepairOutcome::Planned {
            return Ok(report);
        }
        // The folders that this broker has made may be lost, too.
        job.store.forget_folders();

        let maker = FileMaker { job, survey: &survey, plan: &plan, location: &survey.table.location };
        let mut files = maker.make(&self.logs).await?;
        files.own = self.with_all_columns(&survey, files.own).await?;

        let coverage = OffsetCoverage {
            job,
            wanted: offsets_to_cover(&survey),
            gaps: plan.ranges_where(PlannedRange::is_gap),
            copies_to: None,
        };
        // This replaces files in `files` by copies whose footers also cover the rowless offsets that follow them. It
        // returns the planned gaps and the holes that remain.
        let gaps = coverage.complete(files.own.iter_mut().chain(&mut files.copies)).await?;

        let repair = LakeRepair {
            gaps: by_partition(&gaps),
            kept: self.kept_paths(&survey, &report, &files),
            ..survey.table.repair.clone()
        };
        // The table of each key's newest row is computed again if it has lost files itself, or if rows have come back.
        let is_latest_stale = survey.lost_state.is_some() || !report.gaps_closed.is_empty();
        let next = RepairedTable {
            repair,
            is_latest_stale,
            ..self.store_versions(&request.name, &survey, files).await?
        };

        self.may_go_on()?;
        let metadata = next.metadata.clone();
        let command = Command::RepairLakeTable { topic: job.topic, next: Box::new(next) };
        let answer = role::propose(job.broker, job.lake, job.term, command).await;

        // A refusal may be the answer to a second copy of the command.
        let current = job.broker.metadata.image().lake.get(&job.topic).map(|table| table.metadata.clone());
        if metadata.is_none() || metadata != current {
            record::accepted(answer.map(|answered| answered.outcome))?;
        }
        Ok(RepairReport { outcome: RepairOutcome::Done, ..report })
    }

    /// Writes the files that come back into the table again, if they lack columns that it has got since they were replaced.
    async fn with_all_columns(
        &self,
        survey: &TableSurvey,
        files: Vec<DataFile>,
    ) -> Result<Vec<DataFile>, LakeError> {
        let TableJob { broker, lake, store, topic, attempts, .. } = self.job;
        let image = broker.metadata.image();
        let table = image.lake.get(topic).unwrap_or(&survey.table);

        let (listed, new): (Vec<_>, Vec<_>) =
            files.into_iter().partition(|file| survey.own.remains.listed.contains_key(&file.path));
        let filled = fill::complete(broker, lake, store, *topic, table, new.clone(), attempts).await?;
        if image.cold.contains_key(topic) {
            // Check that each rewritten file has the records of its original.
            checks::successors(store, &new, &filled).await?;
        }
        Ok([listed, filled].concat())
    }

    /// The paths of the files outside the repaired table that sweeps must leave.
    fn kept_paths(&self, survey: &TableSurvey, report: &RepairReport, files: &NextFiles) -> BTreeSet<String> {
        let path_of = |uri: &String| self.job.store.path_of(uri);
        let mut kept = survey.table.repair.kept.clone();
        // The report's files are damaged or disagree with others, but may have the only copy of some rows.
        kept.extend(report.kept.iter().filter_map(|file| path_of(&file.file)));

        // Somebody may put a lost file back. The sweep knows those of one partition by the offsets in their names.
        let lost = survey.own.lost.iter().filter(|_| !report.missing.is_empty()).map(|file| &file.path);
        let nameless = lost.filter(|uri| OrderedFileName::parse(uri).is_none_or(|name| name.is_shared()));
        kept.extend(nameless.take(LOST_NAMES_MAX).filter_map(path_of));

        for file in files.own.iter().chain(&files.copies).chain(&files.dead) {
            if let Some(path) = path_of(&file.path) {
                kept.remove(&path);
            }
        }
        // Sweeps remove nothing under `lost+found/` anyway.
        kept.retain(|path| !path.starts_with(&layout::lost_and_found("")));
        kept
    }

    /// Stores new metadata for the table, its `<table>_log` and its dead letters.
    /// Only a table that is broken or gets other files loses its snapshots.
    async fn store_versions(
        &self,
        topic_name: &str,
        survey: &TableSurvey,
        files: NextFiles,
    ) -> Result<RepairedTable, LakeError> {
        let job = self.job;
        let table = &*survey.table;
        // `former` is what is left of the old metadata, whose UUID, schemas and partition specs stay. `starts` has the
        // offsets below which rows have expired.
        let version = |location, former, files| FreshVersion {
            topic_name,
            table,
            location,
            former,
            files,
            columns: Default::default(),
            starts: Default::default(),
        };
        let mut next = RepairedTable { base: table.version, ..RepairedTable::default() };

        if has_changed(&survey.own, &files.own) {
            let columns =
                columns::of_table(job.broker.metadata.image().lake.get(&job.topic).unwrap_or(&survey.table));
            let own = version(&table.location, survey.own.remains.metadata.as_ref(), files.own);
            next.metadata =
                Some(FreshVersion { columns, starts: survey.starts.clone(), ..own }.store(job).await?);
        }

        if let Some(log) = table.log().filter(|_| has_changed(&survey.copies, &files.copies)) {
            let copies = version(&log.location, survey.copies.remains.metadata.as_ref(), files.copies);
            next.log = Some(copies.store(job).await?);
        }

        if has_changed(&survey.dead, &files.dead) {
            let location = layout::dead_letters(&table.location, &job.topic.to_string());
            let metadata =
                version(&location, survey.dead.remains.metadata.as_ref(), files.dead).store(job).await?;
            next.dead_letters =
                Some(DeadLetters { table: format!("{}_dlq", table.table), location, metadata });
        }
        Ok(next)
    }
}
