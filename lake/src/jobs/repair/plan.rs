//! Turns a survey into a plan: a source for each range of offsets, what is missing, and which files must be kept. Pure.
//!
//! Offsets without a row are normal: transaction markers, aborted and dropped records. They count as missing only if the rows
//! that were found do not add up to those that the table had, or if a cold table must cover them.

use super::Purpose;
use super::choose::{Choice, Offer, Shape, Standing, choose};
use super::folder::TableFolder;
use super::survey::{PartitionFacts, Source, Survey};
use crate::table::files::bound;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use tiering::iceberg::manifest::DataFile;
use tiering::layout::FileName;
use tiering::repair::{Position, RowTally};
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

    pub(super) fn position(&self) -> Position {
        Position { partition: self.partition, offset: self.start }
    }

    /// Whether a file may have had some of these offsets, by its manifest entry.
    fn may_be_in(&self, file: &DataFile) -> bool {
        if let Some(name) = FileName::parse(&file.path).filter(|name| !name.is_shared()) {
            return name.partition == self.partition && name.base < self.end && self.start < name.end;
        }
        let overlaps = |column, first: i64, last: i64| {
            bound(&file.lower, column).is_none_or(|lowest| lowest <= last)
                && bound(&file.upper, column).is_none_or(|highest| first <= highest)
        };
        overlaps(PARTITION, self.partition.into(), self.partition.into())
            && overlaps(OFFSET, self.start, self.end - 1)
    }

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

pub(super) struct PlannedRange {
    pub range: OffsetRange,
    pub rows: Choice,
    pub dead: Choice,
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
            && self.rows != Choice::Log
            && self.rows.rows() + self.dead.rows() == 0
    }
}

#[derive(Default)]
pub(super) struct RepairPlan {
    /// Ascending.
    pub ranges: Vec<PlannedRange>,
    /// By their indexes, the sources that may have the only copy of some rows, each with the reason.
    pub kept: BTreeMap<usize, String>,
}

/// Whether rows were written in a history that an unclean election or a restore has ended.
fn is_of_another_history(facts: &PartitionFacts, standing: Standing, offset: i64, tally: &RowTally) -> bool {
    if standing == Standing::Listed || tally.rows == 0 {
        return false;
    }
    let Some(leader_epoch) = facts.leader_epoch else { return standing == Standing::Doubtful };
    let is_too_old = match facts.cold.as_ref().filter(|cold| !cold.breaks.is_empty()) {
        Some(cold) => cold.breaks.iter().any(|&(epoch, from)| from <= offset && tally.epoch < epoch),
        // It is not known where the histories part.
        None => standing == Standing::Doubtful && Some(tally.epoch) < facts.unclean_epoch,
    };
    is_too_old || tally.epoch > leader_epoch
}

/// The sources that cover one range, with their indexes.
type Covering<'a> = Vec<(usize, &'a Source)>;

impl RepairPlan {
    pub fn of(survey: &Survey) -> RepairPlan {
        let mut covering = BTreeMap::<Position, Covering<'_>>::new();
        for (index, source) in survey.sources.iter().enumerate() {
            source.tallies.keys().for_each(|start| covering.entry(*start).or_default().push((index, source)));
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

    fn add_range(&mut self, survey: &Survey, range: OffsetRange, covering: Covering<'_>) {
        let Some(facts) = survey.partitions.get(&range.partition) else { return };
        let was_never_there =
            survey.table.gaps_of_log(range.partition).any(|(start, end)| (start..end).contains(&range.start));
        let is_wanted = facts.wanted.contains(&range.start) && !was_never_there;

        // Dead letters can follow a partition's last row.
        let is_committed = Some(&range.end) <= survey.table.offsets.get(&range.partition);
        let is_tail = is_committed && range.start >= facts.wanted.end.max(facts.wanted.start);
        if !is_wanted && !is_tail && !is_listed_in(&covering) {
            if range.start >= facts.in_log.end.max(facts.wanted.end) && survey.purpose == Purpose::Mend {
                for (index, _) in covering {
                    self.keep(index, format!("it has {range}, which neither the table nor the log has"));
                }
            }
            return;
        }

        let was_gap = survey.table.repair.past_gaps(range.partition, range.start) > range.start;
        let must_be_covered = is_wanted && range.start >= facts.covered_from();
        // For a new topic, rows without values are as good as lost.
        let lacks_values =
            survey.purpose != Purpose::Mend && covering.iter().any(|(_, source)| !source.has_values);
        let is_suspect = is_wanted && (was_gap || lacks_values || range.may_be_lost_from(&survey.own));
        let is_in_log = facts.in_log.contains(&range.start);

        let (dead, own): (Covering<'_>, Covering<'_>) =
            covering.into_iter().partition(|(_, source)| source.is_dead_letters);
        let mut dead = self.offers(survey, facts, range, &dead);
        dead.retain(|offer| offer.standing == Standing::Listed || range.may_be_lost_from(&survey.dead));
        let dead = choose(&dead, false);

        let mut offers = self.offers(survey, facts, range, &own);
        // After a rebuild, a file covers the gap before its rows.
        if dead.rows() == 0
            && offers.iter().any(|offer| offer.rows > 0 && (was_gap || offer.standing != Standing::Doubtful))
        {
            offers.retain(|offer| offer.rows > 0 || (offer.standing == Standing::Listed && !was_gap));
        }
        offers.iter_mut().for_each(|offer| offer.is_complete |= offer.rows + dead.rows() == range.count());

        let stays = |offer: &&Offer| {
            survey.sources.get(offer.source).is_some_and(|source| survey.stays_arranged(source))
        };
        let staying: Vec<Offer> = offers.iter().filter(stays).copied().collect();
        let rows = match choose(&offers, false) {
            _ if !staying.is_empty() => choose(&staying, false),
            _ if !is_suspect && !must_be_covered && !is_listed_in(&own) => Choice::Nothing,
            // Whether the others need the log shows only when all rows are counted.
            Choice::All(_) => choose(&offers, is_in_log),
            lacking => lacking,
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

    fn offers(
        &mut self,
        survey: &Survey,
        facts: &PartitionFacts,
        range: OffsetRange,
        covering: &Covering<'_>,
    ) -> Vec<Offer> {
        let is_for_consumers = survey.purpose != Purpose::Mend || range.start >= facts.covered_from();
        let listed_lots = covering
            .iter()
            .filter(|(_, s)| s.shape == Shape::Lot && s.standing() == Standing::Listed)
            .count();

        let mut offers = Vec::new();
        for &(index, source) in covering {
            let tally = source.tallies.get(&range.position()).copied().unwrap_or_default();
            let standing = source.standing();
            if !survey.purpose.has_only_files() && is_of_another_history(facts, standing, range.start, &tally)
            {
                self.keep(index, format!("it disagrees with the topic's history at {range}"));
                continue;
            }
            if !source.has_values && (is_for_consumers || source.shape == Shape::LogCopy) {
                continue;
            }

            // While a day's files get a new column, two lots share their ranges.
            let is_all = survey.keeps_arranged(source.day())
                || (listed_lots == 1 && survey.own.is_whole_on(source.day()));
            offers.push(Offer {
                source: index,
                standing,
                shape: source.shape,
                is_complete: source.shape != Shape::Lot || (standing == Standing::Listed && is_all),
                sum: Some(tally.sum).filter(|_| {
                    source.has_values
                        && !source.has_dropped()
                        && (source.shape != Shape::Lot || listed_lots < 2)
                }),
                rows: tally.rows,
                epoch: if tally.rows > 0 { tally.epoch } else { source.last_epoch(range.partition) },
            });
        }
        offers
    }

    fn keep_disagreeing(&mut self, survey: &Survey, range: OffsetRange, offers: &[Offer], choice: Choice) {
        // A rebuild turns rows into dead letters, and dead letters into rows.
        let has_dead_letters = survey.table.dead_letters.is_some();
        let disagree = |a: &Offer, b: &Offer| a.disagrees_with(b) && (a.rows == b.rows || !has_dead_letters);

        for offer in offers {
            let rival = match choice.offer() {
                Some(chosen) => Some(chosen).filter(|chosen| disagree(offer, chosen)),
                None => offers.iter().find(|other| disagree(offer, other)),
            };
            if let Some(rival) = rival.and_then(|rival| survey.sources.get(rival.source)?.entries().next()) {
                self.keep(offer.source, format!("it disagrees with {} at {range}", rival.path));
            } else if matches!(choice, Choice::Part(part) if part.source != offer.source) {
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
        let replaced: BTreeSet<usize> =
            doubled.filter(|offer| offer.standing != Standing::Listed).map(|offer| offer.source).collect();

        for planned in &mut self.ranges {
            if has_both(planned) || planned.dead.offer().is_some_and(|offer| replaced.contains(&offer.source))
            {
                planned.dead = Choice::Nothing;
            }
        }
    }

    /// Takes from the log what the files lack, and counts the rest.
    fn find_missing(&mut self, survey: &Survey) {
        let found = |rows: fn(&PlannedRange) -> i64| {
            Some(self.ranges.iter().filter(|p| !p.was_gap).map(rows).sum::<i64>())
        };
        let lacks_rows = survey.own.remains.rows() != found(|planned| planned.rows.rows());
        let lacks_dead = survey.dead.remains.rows() != found(|planned| planned.dead.rows());

        for planned in &mut self.ranges {
            let may_lack_rows = match planned.rows {
                Choice::All(_) | Choice::Log => false,
                Choice::Part(_) => lacks_rows,
                Choice::Nothing => planned.must_be_covered || (lacks_rows && planned.is_suspect),
            };
            let may_lack_dead =
                lacks_dead && planned.dead == Choice::Nothing && planned.range.may_be_lost_from(&survey.dead);
            let without_row = planned.range.count() - planned.rows.rows() - planned.dead.rows();

            if (may_lack_rows || may_lack_dead) && without_row > 0 {
                if planned.is_in_log {
                    planned.rows = Choice::Log;
                } else if !planned.was_gap {
                    planned.missing = without_row;
                }
            }
            // The log gives the dead letters, too.
            if planned.rows == Choice::Log {
                planned.dead = Choice::Nothing;
            }
        }
    }
}

fn is_listed_in(covering: &Covering<'_>) -> bool {
    covering.iter().flat_map(|(_, source)| &source.files).any(|file| file.standing == Standing::Listed)
}
