//! Turns a survey into a plan: a source for each range of offsets, what is missing, and which files must be kept. Pure.
//!
//! Offsets without a row are normal: transaction markers, aborted and dropped records. They count as missing only if the rows
//! that were found do not add up to those that the table had, or if a cold table must cover them.
//!
//! The survey has the folders of the table (`own`) and of its *dead letters*, the rows of bad records. A *source* is a file in
//! offset order, a copy of one in `<table>_log`, or a *lot*: files of one day that are *arranged*, sorted by the user's columns.
//! It is `Listed` if the committed manifests name it, and `Doubtful` if it is uncommitted or was put aside. A *kept* source is
//! never removed as an orphan. A *gap* is offsets that are recorded as lost.
//!
//! Ranges end wherever a file begins or ends (`bounds`). A source's *tally* of a range has the count, the sum of hashes
//! and the highest leader epoch of its rows there. A range is taken from a source that has `All` of it, from the
//! fullest `Part`, from the `Log`, or from `Nothing`. A folder's `remains` are what is left of its metadata.
//!
//! Consumers of a *cold* topic get its old records from its table. Its files must leave no hole from `covered_from` on. The
//! purpose `Mend` repairs a table in its place; the others make a new cold topic.

use super::RepairPurpose;
use super::choose::{FileStanding, RangeOffer, SourceChoice, SourceShape, choose};
use super::folder::TableFolder;
use super::survey::{PartitionFacts, RowSource, TableSurvey};
use crate::table::files::bound;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tiering::iceberg::manifest::DataFile;
use tiering::layout::OrderedFileName;
use tiering::repair::{RowPosition, RowTally};
use tiering::schema::{OFFSET, PARTITION};

/// The offsets [start, end) of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OffsetRange {
    pub partition: i32,
    pub start: i64,
    pub end: i64,
}

impl OffsetRange {
    pub(super) fn count(&self) -> i64 {
        self.end - self.start
    }

    pub(super) fn position(&self) -> RowPosition {
        RowPosition { partition: self.partition, offset: self.start }
    }

    /// Whether a file may have had some of these offsets, by its manifest entry.
    fn may_be_in(&self, file: &DataFile) -> bool {
        // The name of one partition's file has its offsets. For other files, only the column bounds tell.
        if let Some(name) = OrderedFileName::parse(&file.path).filter(|name| !name.is_shared()) {
            return name.partition == self.partition && name.base < self.end && self.start < name.end;
        }
        let overlaps = |column, first: i64, last: i64| {
            bound(&file.lower, column).is_none_or(|lowest| lowest <= last)
                && bound(&file.upper, column).is_none_or(|highest| first <= highest)
        };
        overlaps(PARTITION, self.partition.into(), self.partition.into())
            && overlaps(OFFSET, self.start, self.end - 1)
    }

    /// Whether a lost file may have had some of these offsets. Any may have, if not all manifests could be read.
    fn may_be_lost_from(&self, folder: &TableFolder) -> bool {
        !folder.remains.lists_all || folder.lost.iter().any(|file| self.may_be_in(file))
    }
}

impl std::fmt::Display for OffsetRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "offsets {} to {} of partition {}", self.start, self.end.saturating_sub(1), self.partition)
    }
}

/// Sorts ranges, and joins those that touch.
pub(super) fn joined(ranges: impl IntoIterator<Item = OffsetRange>) -> Vec<OffsetRange> {
    let mut all = Vec::from_iter(ranges);
    all.sort();
    all.dedup_by(|next, last| {
        let touches = last.partition == next.partition && next.start <= last.end;
        if touches {
            last.end = last.end.max(next.end);
        }
        touches
    });
    all
}

/// Where the rows and the dead letters of one range come from.
pub(super) struct PlannedRange {
    pub range: OffsetRange,
    pub rows: SourceChoice,
    pub dead: SourceChoice,
    /// The most records that are lost, without those of a gap that was accepted before.
    pub missing: i64,
    /// An earlier repair has made it a gap.
    pub was_gap: bool,
    /// A lost file may have had rows of it.
    is_suspect: bool,
    is_in_log: bool,
    must_be_covered: bool,
}

impl PlannedRange {
    /// Whether it is an accepted gap after the repair.
    pub fn is_gap(&self) -> bool {
        (self.was_gap || self.missing > 0)
            && self.rows != SourceChoice::Log
            && self.rows.rows() + self.dead.rows() == 0
    }
}

#[derive(Default)]
pub(super) struct RepairPlan {
    /// The planned ranges, by partition and offset.
    pub ranges: Vec<PlannedRange>,
    /// By their indexes, the sources that may have the only copy of some rows, each with the reason.
    pub kept: BTreeMap<usize, String>,
}

/// Whether rows were written in a history that an unclean election or a restore has ended.
fn is_of_another_history(
    facts: &PartitionFacts,
    standing: FileStanding,
    offset: i64,
    tally: &RowTally,
) -> bool {
    if standing == FileStanding::Listed || tally.rows == 0 {
        return false;
    }

    // Without an epoch the topic is gone, and there is no history to compare with.
    let Some(leader_epoch) = facts.leader_epoch else { return standing == FileStanding::Doubtful };
    // A break is the epoch and the first offset of a new history. From there on, rows of older epochs are void.
    let is_too_old = match facts.cold.as_ref().filter(|cold| !cold.breaks.is_empty()) {
        Some(cold) => cold.breaks.iter().any(|&(epoch, from)| from <= offset && tally.epoch < epoch),
        // It is not known where the histories part, only that epochs before `unclean_epoch` may have lost records.
        None => standing == FileStanding::Doubtful && Some(tally.epoch) < facts.unclean_epoch,
    };
    is_too_old || tally.epoch > leader_epoch
}

/// The sources that cover one range, with their indexes.
type Covering<'a> = Vec<(usize, &'a RowSource)>;

impl RepairPlan {
    pub fn of(survey: &TableSurvey) -> RepairPlan {
        let mut covering = BTreeMap::<RowPosition, Covering<'_>>::new();
        for (index, source) in survey.sources.iter().enumerate() {
            for start in source.tallies.keys() {
                covering.entry(*start).or_default().push((index, source));
            }
        }

        let mut plan = RepairPlan::default();
        let neighbours = survey.bounds.iter().zip(survey.bounds.iter().skip(1));
        for (start, end) in neighbours.filter(|(start, end)| start.partition == end.partition) {
            let range = OffsetRange { partition: start.partition, start: start.offset, end: end.offset };
            plan.add_range(survey, range, covering.remove(start).unwrap_or_default());
        }

        plan.drop_former_dead_letters();
        plan.find_missing(survey);
        plan
    }

    /// The ranges that `is_wanted` selects, joined.
    pub fn ranges_where(&self, is_wanted: impl Fn(&PlannedRange) -> bool) -> Vec<OffsetRange> {
        joined(self.ranges.iter().filter(|planned| is_wanted(planned)).map(|planned| planned.range))
    }

    /// What is taken from each source, by its index.
    pub fn taken(&self) -> BTreeMap<usize, Vec<OffsetRange>> {
        let mut taken = BTreeMap::<usize, Vec<OffsetRange>>::new();
        for planned in &self.ranges {
            for offer in planned.rows.offer().into_iter().chain(planned.dead.offer()) {
                taken.entry(offer.source).or_default().push(planned.range);
            }
        }
        taken.into_iter().map(|(source, ranges)| (source, joined(ranges))).collect()
    }

    fn keep(&mut self, source: usize, why: String) {
        self.kept.entry(source).or_insert(why);
    }

    /// Chooses the sources of one range among those `covering` it, unless the table is not to have that range.
    fn add_range(&mut self, survey: &TableSurvey, range: OffsetRange, covering: Covering<'_>) {
        let Some(facts) = survey.partitions.get(&range.partition) else { return };
        // `wanted` is the offsets that are committed and have not expired. The table never had those in `gaps_of_log`.
        let was_never_there =
            survey.table.gaps_of_log(range.partition).any(|(start, end)| (start..end).contains(&range.start));
        let is_wanted = facts.wanted.contains(&range.start) && !was_never_there;

        // Dead letters can follow a partition's last row.
        let is_committed = Some(&range.end) <= survey.table.offsets.get(&range.partition);
        let is_tail = is_committed && range.start >= facts.wanted.end.max(facts.wanted.start);
        if !is_wanted && !is_tail && !is_listed_in(&covering) {
            if range.start >= facts.in_log.end.max(facts.wanted.end) && survey.purpose == RepairPurpose::Mend
            {
                for (index, _) in covering {
                    self.keep(index, format!("it has {range}, which neither the table nor the log has"));
                }
            }
            return;
        }

        // `past_gaps` moves an offset on only if it is in a gap of an earlier repair.
        let was_gap = survey.table.repair.past_gaps(range.partition, range.start) > range.start;
        let must_be_covered = is_wanted && range.start >= facts.covered_from();
        // For a new topic, rows without values are as good as lost.
        let lacks_values =
            survey.purpose != RepairPurpose::Mend && covering.iter().any(|(_, source)| !source.has_values);
        let is_suspect = is_wanted && (was_gap || lacks_values || range.may_be_lost_from(&survey.own));
        let is_in_log = facts.in_log.contains(&range.start);

        let (dead, own): (Covering<'_>, Covering<'_>) =
            covering.into_iter().partition(|(_, source)| source.is_dead_letters);
        let mut dead_offers = self.offers(survey, facts, range, &dead);
        dead_offers
            .retain(|offer| offer.standing == FileStanding::Listed || range.may_be_lost_from(&survey.dead));
        // `false` chooses among the files alone, as if the log did not have the range.
        let dead = choose(&dead_offers, false);

        let mut offers = self.offers(survey, facts, range, &own);
        // After a rebuild, a file covers the gap before its rows.
        let has_trusted_rows = offers
            .iter()
            .any(|offer| offer.rows > 0 && (was_gap || offer.standing != FileStanding::Doubtful));
        if dead.rows() == 0 && has_trusted_rows {
            offers.retain(|offer| offer.rows > 0 || (offer.standing == FileStanding::Listed && !was_gap));
        }
        // Nothing can be missing if each offset has a row or a dead letter.
        for offer in &mut offers {
            offer.is_complete |= offer.rows + dead.rows() == range.count();
        }

        // `Mend` leaves the listed lots and copies of a day that has lost nothing as they are, so they come first.
        let stays = |offer: &&RangeOffer| {
            survey.sources.get(offer.source).is_some_and(|source| survey.stays_arranged(source))
        };
        let staying: Vec<RangeOffer> = offers.iter().filter(stays).copied().collect();
        let rows = if !staying.is_empty() {
            choose(&staying, false)
        } else if !is_suspect && !must_be_covered && !is_listed_in(&own) {
            SourceChoice::Nothing
        } else {
            match choose(&offers, false) {
                // The log replaces a complete source that is doubtful, or unlisted and contradicted by another. Whether
                // the other choices need the log shows only when all rows are counted.
                SourceChoice::All(_) => choose(&offers, is_in_log),
                lacking => lacking,
            }
        };

        self.keep_disagreeing(survey, range, &offers, rows);
        self.ranges.push(PlannedRange {
            range,
            rows,
            dead,
            missing: 0,
            was_gap,
            is_suspect,
            is_in_log,
            must_be_covered,
        });
    }

    /// What each usable source has of a range. Sources of another history are kept, but not offered.
    fn offers(
        &mut self,
        survey: &TableSurvey,
        facts: &PartitionFacts,
        range: OffsetRange,
        covering: &Covering<'_>,
    ) -> Vec<RangeOffer> {
        let is_for_consumers = survey.purpose != RepairPurpose::Mend || range.start >= facts.covered_from();
        let listed_lots = covering
            .iter()
            .filter(|(_, source)| {
                source.shape == SourceShape::Lot && source.standing() == FileStanding::Listed
            })
            .count();

        let mut offers = Vec::new();
        for &(index, source) in covering {
            let tally = source.tallies.get(&range.position()).copied().unwrap_or_default();
            let standing = source.standing();
            // `has_only_files`: the cluster has no record of these files' offsets, and so no history to compare with.
            if !survey.purpose.has_only_files() && is_of_another_history(facts, standing, range.start, &tally)
            {
                self.keep(index, format!("it disagrees with the topic's history at {range}"));
                continue;
            }
            // Rows without raw values (`lake.format=typed`) can give neither consumers their records nor a copy its
            // typed columns.
            if !source.has_values && (is_for_consumers || source.shape == SourceShape::LogCopy) {
                continue;
            }

            // A lost file leaves no trace in the rest of its lot, so a lot is whole only if its day has lost no file.
            // While a day's files get a new column, two lots share their ranges.
            let is_whole_lot = survey.keeps_arranged(source.day())
                || (listed_lots == 1 && survey.own.is_whole_on(source.day()));
            // Equal records give other sums if values are absent, `lake.bad.records=drop` has left rows out, or another
            // lot has some of the rows.
            let is_comparable = source.has_values
                && !source.has_dropped()
                && (source.shape != SourceShape::Lot || listed_lots < 2);
            offers.push(RangeOffer {
                source: index,
                standing,
                shape: source.shape,
                is_complete: source.shape != SourceShape::Lot
                    || (standing == FileStanding::Listed && is_whole_lot),
                sum: is_comparable.then_some(tally.sum),
                rows: tally.rows,
                epoch: if tally.rows > 0 { tally.epoch } else { source.last_epoch(range.partition) },
            });
        }
        offers
    }

    /// Keeps the sources that have other rows of a range than the chosen one, or may have more.
    fn keep_disagreeing(
        &mut self,
        survey: &TableSurvey,
        range: OffsetRange,
        offers: &[RangeOffer],
        choice: SourceChoice,
    ) {
        // Offers disagree if their sums differ, unless the one with fewer rows is incomplete. Different counts are no
        // disagreement with dead letters, because a rebuild turns rows into dead letters and back.
        let has_dead_letters = survey.table.dead_letters.is_some();
        let disagree = |one: &RangeOffer, other: &RangeOffer| {
            one.disagrees_with(other) && (one.rows == other.rows || !has_dead_letters)
        };

        for offer in offers {
            let rival = match choice.offer() {
                Some(chosen) => Some(chosen).filter(|chosen| disagree(offer, chosen)),
                None => offers.iter().find(|other| disagree(offer, other)),
            };
            if let Some(rival) = rival.and_then(|rival| survey.sources.get(rival.source)?.entries().next()) {
                self.keep(offer.source, format!("it disagrees with {} at {range}", rival.path));
            } else if matches!(choice, SourceChoice::Part(part) if part.source != offer.source) {
                self.keep(offer.source, format!("it may have further rows of {range}"));
            }
        }
    }

    /// Leaves out the dead letters whose records are rows of the table. A rebuild replaces such a file as a whole.
    fn drop_former_dead_letters(&mut self) {
        let has_both =
            |planned: &PlannedRange| planned.rows.rows() + planned.dead.rows() > planned.range.count();
        let doubled =
            self.ranges.iter().filter(|planned| has_both(planned)).filter_map(|planned| planned.dead.offer());
        let replaced: BTreeSet<usize> = doubled
            .filter(|offer| offer.standing != FileStanding::Listed)
            .map(|offer| offer.source)
            .collect();

        for planned in &mut self.ranges {
            if has_both(planned) || planned.dead.offer().is_some_and(|offer| replaced.contains(&offer.source))
            {
                planned.dead = SourceChoice::Nothing;
            }
        }
    }

    /// Takes from the log what the files lack, and counts the rest.
    fn find_missing(&mut self, survey: &TableSurvey) {
        let mut found_rows = 0;
        let mut found_dead = 0;
        for planned in self.ranges.iter().filter(|planned| !planned.was_gap) {
            found_rows += planned.rows.rows();
            found_dead += planned.dead.rows();
        }
        // If the metadata no longer tells how many there were, some may be lacking.
        let lacks_rows = survey.own.remains.rows() != Some(found_rows);
        let lacks_dead = survey.dead.remains.rows() != Some(found_dead);

        for planned in &mut self.ranges {
            let may_lack_rows = match planned.rows {
                SourceChoice::All(_) | SourceChoice::Log => false,
                SourceChoice::Part(_) => lacks_rows,
                SourceChoice::Nothing => planned.must_be_covered || (lacks_rows && planned.is_suspect),
            };
            let may_lack_dead = lacks_dead
                && planned.dead == SourceChoice::Nothing
                && planned.range.may_be_lost_from(&survey.dead);
            let without_row = planned.range.count() - planned.rows.rows() - planned.dead.rows();

            if (may_lack_rows || may_lack_dead) && without_row > 0 {
                if planned.is_in_log {
                    planned.rows = SourceChoice::Log;
                } else if !planned.was_gap {
                    planned.missing = without_row;
                }
            }
            // The log gives the dead letters, too.
            if planned.rows == SourceChoice::Log {
                planned.dead = SourceChoice::Nothing;
            }
        }
    }
}

fn is_listed_in(covering: &Covering<'_>) -> bool {
    covering.iter().flat_map(|(_, source)| &source.files).any(|file| file.standing == FileStanding::Listed)
}
