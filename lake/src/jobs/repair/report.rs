//! What a repair tells its operator: what it found, what is missing, and what became of it. Pure.
//!
//! The purpose `Mend` repairs a table in its place. The others make a new topic: `Revive` from a known table, `LostAndFound` from
//! files that a restore left out, and `Stray` from an unknown folder. A *gap* is offsets that are recorded as lost. A *sweep*
//! removes a table's orphan files. A *state table* has the newest row of each key. The survey has `lost_state` if that lacks
//! files, and in `starts` the offsets below which rows have expired.
//!
//! The *survey* is what a repair found in the folders of the table (`own`), of `<table>_log` and of the dead letters. A
//! *source* is one data file, or a group of files that were sorted together by the user's columns. The *plan* chooses
//! where each range of offsets comes from, and its `taken` has the chosen sources by their indexes. `has_only_files`
//! holds for `LostAndFound` and `Stray`, where the cluster knows neither offsets nor columns.

use super::choose::{SourceChoice, SourceShape};
use super::folder::is_uncommitted;
use super::plan::{OffsetRange, RepairPlan};
use super::survey::TableSurvey;
use super::{RepairPurpose, RepairRequest};
use crate::table::{columns, fill};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tiering::layout;
use tiering::store::Store;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RepairOutcome {
    /// There is nothing to do.
    Whole,
    /// It can be done, and nothing was changed.
    Planned,
    /// Records are missing and that was not accepted, so nothing was changed.
    HasGaps,
    Done,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MissingRange {
    #[serde(flatten)]
    pub range: OffsetRange,
    /// How many of its offsets have no row. Those of transaction markers and aborted records never had one.
    pub offsets: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeptFile {
    pub file: String,
    pub why: String,
}

/// The sound data files, by what becomes of them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FileCounts {
    pub used: usize,
    /// Other files have their offsets.
    pub replaced: usize,
    pub expired: usize,
    pub uncommitted: usize,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RepairReport {
    pub outcome: RepairOutcome,
    pub table: String,
    pub location: String,
    /// The topic that is made from the table.
    pub new_topic: Option<String>,
    /// The objects that are missing or damaged.
    pub faults: Vec<String>,
    pub files: FileCounts,
    /// The rows that are taken from files.
    pub rows: i64,
    pub dead_letters: i64,
    pub from_log: Vec<OffsetRange>,
    pub missing: Vec<MissingRange>,
    pub missing_offsets: i64,
    /// The gaps that were accepted before and stay, and those whose files are back.
    pub gaps: Vec<OffsetRange>,
    pub gaps_closed: Vec<OffsetRange>,
    /// Files that are damaged or disagree with others. No sweep removes them after a repair.
    pub kept: Vec<KeptFile>,
    pub notes: Vec<String>,
}

impl RepairReport {
    /// The report on a plan that is not carried out yet, so its outcome is never `Done`.
    pub(super) fn of(
        store: &Store,
        request: &RepairRequest,
        survey: &TableSurvey,
        plan: &RepairPlan,
    ) -> RepairReport {
        let faults = survey.folders().into_iter().flat_map(|folder| &folder.remains.faults);
        let mut report = RepairReport {
            outcome: RepairOutcome::Planned,
            table: survey.table.table.clone(),
            location: store.uri(&survey.table.location),
            new_topic: (survey.purpose != RepairPurpose::Mend).then(|| request.name.clone()),
            faults: faults.chain(survey.lost_state.as_ref().map(|state| &state.why)).cloned().collect(),
            files: count_files(survey, plan),
            rows: plan.ranges.iter().map(|planned| planned.rows.rows()).sum(),
            dead_letters: plan.ranges.iter().map(|planned| planned.dead.rows()).sum(),
            from_log: plan.ranges_where(|planned| planned.rows == SourceChoice::Log),
            missing: missing(plan),
            missing_offsets: plan.ranges.iter().map(|planned| planned.missing).fold(0, i64::saturating_add),
            gaps: plan.ranges_where(|planned| planned.was_gap && planned.is_gap()),
            gaps_closed: plan.ranges_where(|planned| planned.was_gap && !planned.is_gap()),
            kept: kept(survey, plan),
            notes: Vec::new(),
        };
        report.notes = match &report.new_topic {
            Some(name) => notes_on_new_topic(name, survey, plan),
            None => notes_on_mending(&request.name, survey),
        };

        // A file that must be kept calls for a repair only while sweeps could still remove it: if no earlier repair has
        // recorded it as kept, and it is not below `lost+found/`.
        let is_safe = |path: String| {
            survey.table.repair.kept.contains(&path) || path.starts_with(&layout::lost_and_found(""))
        };
        let is_whole = report.faults.is_empty()
            && report.missing.is_empty()
            && report.from_log.is_empty()
            && report.gaps_closed.is_empty()
            && report.kept.iter().filter_map(|kept| store.path_of(&kept.file)).all(is_safe);
        let loses_keys = survey.lost_state.is_some() && lacks_changes(survey);
        if is_whole && survey.purpose == RepairPurpose::Mend {
            report.outcome = RepairOutcome::Whole;
        } else if (loses_keys || !report.missing.is_empty()) && !request.accepts_gaps {
            report.outcome = RepairOutcome::HasGaps;
        }
        report
    }
}

/// Whether a state table may have keys that its topic's table no longer has.
fn lacks_changes(survey: &TableSurvey) -> bool {
    !survey.starts.is_empty() || !survey.table.gaps.is_empty()
}

fn count_files(survey: &TableSurvey, plan: &RepairPlan) -> FileCounts {
    let taken = plan.taken();
    let mut counts = FileCounts::default();
    for (index, source) in survey.sources.iter().enumerate() {
        for file in source.files.iter().map(|candidate| &candidate.file) {
            if taken.contains_key(&index) {
                counts.used += 1;
            } else if !survey.purpose.has_only_files() && is_uncommitted(&survey.table, file) {
                counts.uncommitted += 1;
            } else if file.spans.iter().all(|span| Some(&span.end) <= survey.starts.get(&span.partition)) {
                counts.expired += 1;
            } else {
                counts.replaced += 1;
            }
        }
    }
    counts
}

/// The ranges that lack records, joined where they touch.
fn missing(plan: &RepairPlan) -> Vec<MissingRange> {
    let mut all = Vec::<MissingRange>::new();
    for planned in plan.ranges.iter().filter(|planned| planned.missing > 0) {
        let range = planned.range;
        match all.last_mut() {
            Some(last) if last.range.partition == range.partition && last.range.end == range.start => {
                last.range.end = range.end;
                last.offsets += planned.missing;
            }
            _ => all.push(MissingRange { range, offsets: planned.missing }),
        }
    }
    all
}

/// The files that sweeps must leave, each with the reason.
fn kept(survey: &TableSurvey, plan: &RepairPlan) -> Vec<KeptFile> {
    let mut all: BTreeMap<String, String> =
        survey.folders().iter().flat_map(|folder| folder.unusable.clone()).collect();
    // These sources may have the only copy of some rows.
    for (index, why) in &plan.kept {
        let files = survey.sources.get(*index).into_iter().flat_map(|source| source.entries());
        all.extend(files.map(|file| (file.path.clone(), why.clone())));
    }

    let may_lack_keys = lacks_changes(survey) || plan.ranges.iter().any(|planned| planned.missing > 0);
    if may_lack_keys && let Some(state) = &survey.lost_state {
        for file in &state.files {
            all.insert(file.clone(), "it may have keys that the new state table lacks".into());
        }
    }
    all.into_iter().map(|(file, why)| KeptFile { file, why }).collect()
}

fn notes_on_mending(name: &str, survey: &TableSurvey) -> Vec<String> {
    let mut notes = Vec::new();
    // Broken means that some object of the table is missing or damaged.
    if survey.own.is_broken() {
        notes.push("the table's history begins with the repair, so engines that follow its snapshots must start again".into());
    }
    if survey.lost_state.is_some() {
        let without = if lacks_changes(survey) {
            ", without the keys whose last change has expired or is lost"
        } else {
            ""
        };
        notes.push(format!("the state table is computed again{without}"));
    }

    let aside = layout::lost_and_found(&survey.table.location);
    let count =
        survey.own.candidates.iter().filter(|candidate| candidate.file.entry.path.contains(&aside)).count();
    if count > 0 {
        notes.push(format!("{count} files are in {aside}: `lipno lake repair {name} --lost-and-found --as NEW` makes a topic of them"));
    }
    notes
}

fn notes_on_new_topic(name: &str, survey: &TableSurvey, plan: &RepairPlan) -> Vec<String> {
    let table = &survey.table;
    let mut notes =
        vec![format!("{name} is a cold topic with retention.ms=-1, and has none of the old topic's configs")];
    if survey.purpose == RepairPurpose::Revive && survey.first_offsets.iter().any(|first| *first > 0) {
        notes.push(format!(
            "consumers begin where those of the old topic did. `lipno lake history {name}` opens older rows, also deleted ones"
        ));
    }
    if survey.lag > 0 {
        notes.push(format!(
            "{name} lacks the newest {} offsets, which are not in the table yet. For a whole copy, stop the producers, and wait until \
             `lipno lake status` shows no lag",
            survey.lag
        ));
    }
    if survey.purpose.has_only_files() {
        notes.push(
            "its last partition is the last one that had rows: add the others before producers use keys"
                .into(),
        );
    }
    if survey.purpose == RepairPurpose::Stray {
        notes.push("a folder does not tell where consumers began, so they also get rows that DeleteRecords or retention.ms had hidden".into());
    }

    let has_dead_rows = plan.ranges.iter().any(|planned| planned.dead.rows() > 0);
    if has_dead_rows && let Some(dead) = &table.dead_letters {
        notes.push(format!("consumers do not get the dead letters, which stay in table {}", dead.table));
    }
    if survey.sources.iter().any(|source| !source.has_values) {
        notes.push("rows of lake.format=typed lack their records' bytes, so they cannot come back".into());
    }

    let taken: Vec<_> = plan
        .taken()
        .keys()
        .filter_map(|index| survey.sources.get(*index))
        .filter(|source| !source.is_dead_letters)
        .collect();
    if taken.iter().any(|source| source.has_dropped()) {
        notes.push("the records that lake.bad.records=drop has left out do not come back".into());
    }

    let columns = columns::of_table(table);
    // Rows get no typed columns if the cluster does not know their files' columns, or if they come from `<table>_log`.
    let is_bare =
        survey.purpose.has_only_files() || taken.iter().any(|source| source.shape == SourceShape::LogCopy);
    let mut taken_files = taken.iter().flat_map(|source| source.entries());
    if is_bare || taken_files.any(|file| !fill::lacking(&columns, file).is_empty()) {
        notes.push(format!("some rows lack typed columns until `lipno lake rebuild {name}`"));
    }
    notes
}
