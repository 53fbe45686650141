//! Chooses the files to arrange, to merge and to put back in order. Pure.
//!
//! Invariant: no choice has files of two append days, so that a day stays one range of offsets in each Kafka partition.

use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::layout::{ArrangedName, Day, FileName};
use crate::rewrite::compact::{MERGE_AT, class};
use crate::schema;
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// A day is arranged once so many of its bytes wait, and no job takes more.
pub const LOT_BYTES: i64 = 256 << 20;
const LOT_FILES: usize = 4_096;
/// Larger files are not merged. A new file ends well above this, so that a merge of smaller ones always makes progress.
const LARGE_BYTES: i64 = 32 << 20;

/// The data files of one version of a table, and those of its `<table>_log`.
#[derive(Clone, Debug, Default)]
pub struct Files {
    pub ordered: Vec<DataFile>,
    pub arranged: Vec<DataFile>,
    pub log: Vec<DataFile>,
}

/// What is to be arranged next.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    Lot(Vec<DataFile>),
    /// At this wall time in milliseconds.
    At(i64),
    Nothing,
}

/// The append time of a file's oldest row, in milliseconds.
fn oldest_ms(file: &DataFile) -> i64 {
    let us = file.lower.get(&id_by_name(schema::APPEND_TIME)).and_then(|bytes| bytes.first_chunk());
    us.map_or(0, |us| i64::from_le_bytes(*us).div_euclid(1000))
}

fn ids(file: &DataFile) -> Vec<i32> {
    file.value_counts.keys().copied().collect()
}

/// The id of the spec that an arranged file was written for, even if it is a rest file.
pub fn spec_id(file: &DataFile) -> i32 {
    ArrangedName::parse(&file.path).map_or(0, |name| name.spec_id)
}

/// As many of the first files as one job takes.
fn first<'a>(files: impl IntoIterator<Item = &'a DataFile>) -> Vec<&'a DataFile> {
    let mut bytes = 0;
    let fits = |file: &&DataFile| {
        let is_first = bytes == 0;
        bytes += file.bytes;
        is_first || bytes <= LOT_BYTES
    };
    files.into_iter().take_while(fits).take(LOT_FILES).collect()
}

impl Files {
    /// Files whose names are not ours are left out, and so are never touched.
    pub fn of(table: Vec<DataFile>, log: Vec<DataFile>) -> Files {
        let (arranged, mut ordered): (Vec<_>, Vec<_>) = table.into_iter().partition(DataFile::is_arranged);
        ordered.retain(|file| FileName::parse(&file.path).is_some());
        Files { ordered, arranged, log }
    }

    /// The ordered files to arrange. Those whose URIs are in `apart` cannot be.
    pub fn next(&self, now_ms: i64, interval_ms: i64, apart: &BTreeSet<String>) -> Next {
        let mut all = Vec::from_iter(
            self.ordered.iter().filter(|f| !apart.contains(&f.path)).map(|f| (f.day, oldest_ms(f), f)),
        );
        all.sort_by_key(|(day, oldest_ms, _)| (*day, *oldest_ms));
        let mut due_ms = None;
        for day in all.chunk_by(|a, b| a.0 == b.0) {
            let Some((_, oldest_ms, oldest)) = day.first() else { continue };
            let (at_ms, bytes) =
                (oldest_ms.saturating_add(interval_ms), day.iter().map(|(.., f)| f.bytes).sum::<i64>());
            if at_ms <= now_ms || bytes >= LOT_BYTES || day.len() >= LOT_FILES {
                let alike = day
                    .iter()
                    .map(|(.., f)| *f)
                    .filter(|f| f.value_counts.keys().eq(oldest.value_counts.keys()));
                return Next::Lot(first(alike).into_iter().cloned().collect());
            }
            due_ms = Some(at_ms.min(due_ms.unwrap_or(at_ms)));
        }
        due_ms.map_or(Next::Nothing, Next::At)
    }

    /// The arranged files to merge in one job: of each partition eight of a size, or all small ones once its day is complete.
    pub fn to_merge(&self, today: Day, apart: &BTreeSet<String>) -> Vec<DataFile> {
        let waiting =
            BTreeSet::from_iter(self.ordered.iter().filter(|f| !apart.contains(&f.path)).map(|f| f.day));
        let mut jobs = BTreeMap::<_, BTreeMap<_, Vec<&DataFile>>>::new();
        for file in self.arranged.iter().filter(|f| f.bytes < LARGE_BYTES && !apart.contains(&f.path)) {
            let is_complete = file.day < today.0 && !waiting.contains(&file.day);
            let day = if wrong::is(Rule::MergeAcrossDays) { 0 } else { file.day };
            let group =
                (file.partition.as_ref().map(|p| &p.values), (!is_complete).then(|| class(file.bytes)));
            jobs.entry((day, spec_id(file), ids(file))).or_default().entry(group).or_default().push(file);
        }
        for groups in jobs.into_values() {
            let (mut chosen, mut bytes) = (Vec::new(), 0);
            for ((_, class), all) in groups {
                let some = first(all.iter().copied());
                let own: i64 = some.iter().map(|file| file.bytes).sum();
                let is_due = all.len() >= class.map_or(2, |_| MERGE_AT) || own >= 2 * LARGE_BYTES;
                if is_due && bytes + own <= LOT_BYTES && chosen.len() + some.len() <= LOT_FILES {
                    bytes += own;
                    chosen.extend(some.into_iter().cloned());
                }
            }
            if !chosen.is_empty() {
                return chosen;
            }
        }
        Vec::new()
    }

    /// The days, oldest first, of which some rows are only in arranged files.
    pub fn unlogged_days(&self) -> Vec<i32> {
        let mut rows = BTreeMap::<i32, i64>::new();
        self.arranged.iter().for_each(|file| *rows.entry(file.day).or_default() += file.rows);
        self.log.iter().for_each(|file| *rows.entry(file.day).or_default() -= file.rows);
        rows.into_iter().filter(|(_, lacking)| *lacking > 0).map(|(day, _)| day).collect()
    }

    pub fn arranged_on(&self, day: i32) -> Vec<DataFile> {
        self.arranged.iter().filter(|file| file.day == day).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(day: i32, n: u64, bytes: i64, oldest_ms: i64) -> DataFile {
        let lower = [(id_by_name(schema::APPEND_TIME), (oldest_ms * 1000).to_le_bytes().to_vec())].into();
        let path = ArrangedName { day: Day(day), spec_id: 1, random: n }.path("ns/t");
        DataFile { path, day, bytes, rows: 10, lower, ..DataFile::default() }
    }

    #[test]
    fn a_day_waits_for_its_interval_or_its_bytes() {
        let next = |ordered: &[DataFile], now_ms| {
            Files { ordered: ordered.into(), ..Files::default() }.next(now_ms, 100, &BTreeSet::new())
        };
        let all = [file(2, 0, 1, 70), file(1, 1, 1, 50), file(1, 2, 1, 20)];
        assert_eq!((next(&[], 0), next(&all, 119)), (Next::Nothing, Next::At(120)));
        assert_eq!(next(&all, 500), Next::Lot(vec![all[2].clone(), all[1].clone()]));
        let large = [0, 1, 2].map(|n| file(1, n, 100 << 20, 0));
        assert_eq!((next(&large[..2], 0), next(&large, 0)), (Next::At(100), Next::Lot(large[..2].into())));
    }

    #[test]
    fn merges_keep_to_a_day_and_wait_for_eight_until_it_is_complete() {
        let count = |files: &Files, today| files.to_merge(Day(today), &BTreeSet::new()).len();
        let mut files = Files { arranged: (0..7).map(|n| file(1, n, 1, 0)).collect(), ..Files::default() };
        files.arranged.extend([file(2, 7, 1, 0), file(1, 8, LARGE_BYTES, 0)]);
        assert_eq!([count(&files, 1), count(&files, 3)], [0, 7]);
        wrong::set(Some(Rule::MergeAcrossDays), None);
        assert_eq!(count(&files, 3), 8);
        wrong::set(None, None);
        files.ordered.push(file(1, 9, 1, 0));
        assert_eq!(count(&files, 3), 0, "more of its rows will come");
        files.arranged.push(file(1, 10, 1, 0));
        assert_eq!(count(&files, 1), 8);
    }

    #[test]
    fn a_day_is_logged_if_the_copies_have_all_of_its_rows() {
        let arranged = vec![file(1, 0, 1, 0), file(1, 1, 1, 0), file(2, 2, 1, 0), file(3, 3, 1, 0)];
        let files = Files { arranged, log: vec![file(1, 4, 1, 0), file(2, 5, 1, 0)], ..Files::default() };
        assert_eq!(files.unlogged_days(), [1, 3]);
    }
}
