//! Chooses the files to arrange, to merge and to put back in order. Pure.
//!
//! New rows arrive in *ordered* files, sorted by Kafka partition and offset. A job rewrites some of these, a *lot*, as *arranged*
//! files, by the user's partitions and sort order. `<table>_log` may keep ordered copies of the arranged rows.
//!
//! Invariant: no choice has files of two append days, so that a day stays one range of offsets in each Kafka partition.

use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::iceberg::transform::Datum;
use crate::layout::{ArrangedFileName, Day, OrderedFileName};
use crate::rewrite::compact::{MERGE_AT, size_class};
use crate::schema;
use std::collections::{BTreeMap, BTreeSet};
use wrong::Rule;

/// A day is arranged once so many of its bytes wait, and no merge takes more.
pub const LOT_BYTES: i64 = 256 << 20;
/// The largest lot. A backlog in large lots gives files that need no merge, which would write each row a second time.
pub const BACKLOG_LOT_BYTES: i64 = 2 << 30;
const LOT_FILES: usize = 4_096;
/// Larger files are not merged. A new file ends well above this, so that a merge of smaller ones always makes progress.
const LARGE_BYTES: i64 = 32 << 20;

/// The data files of one version of a table, and those of its `<table>_log`.
#[derive(Clone, Debug, Default)]
pub struct FilesByLayout {
    pub ordered: Vec<DataFile>,
    pub arranged: Vec<DataFile>,
    pub log: Vec<DataFile>,
}

/// What is to be arranged next.
#[derive(Debug, PartialEq, Eq)]
pub enum NextLot {
    Lot(Vec<DataFile>),
    /// The next lot is due at this wall time, in milliseconds.
    At(i64),
    Nothing,
}

/// The append time of a file's oldest row, in milliseconds.
fn oldest_ms(file: &DataFile) -> i64 {
    let lower_bound = file.lower.get(&id_by_name(schema::APPEND_TIME)).and_then(|bytes| bytes.first_chunk());
    lower_bound.map_or(0, |micros| i64::from_le_bytes(*micros).div_euclid(1000))
}

fn total_bytes(files: &[&DataFile]) -> i64 {
    files.iter().map(|file| file.bytes).sum()
}

/// The id of the spec that an arranged file was written for. It is read from the name, because a file that mixes the rows of
/// several partitions is listed under spec 0.
pub fn spec_id(file: &DataFile) -> i32 {
    ArrangedFileName::parse(&file.path).map_or(0, |name| name.spec_id)
}

/// As many of the first files as one job takes, and at least one.
fn first_lot<'a>(files: impl IntoIterator<Item = &'a DataFile>, bytes_max: i64) -> Vec<&'a DataFile> {
    let mut lot = Vec::new();
    let mut bytes = 0;

    for file in files.into_iter().take(LOT_FILES) {
        if bytes != 0 && bytes + file.bytes > bytes_max {
            break;
        }
        bytes += file.bytes;
        lot.push(file);
    }
    lot
}

/// What all files of one merge job have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct JobKey {
    day: i32,
    spec_id: i32,
    column_ids: Vec<i32>,
}

/// What the files have in common that become due for a merge together.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct GroupKey<'a> {
    partition: Option<&'a Vec<Datum<'static>>>,
    /// Classes are a factor of `MERGE_AT` apart. Once a day is complete, its files have none and are merged whatever their sizes.
    size_class: Option<u32>,
}

type FileGroups<'a> = BTreeMap<GroupKey<'a>, Vec<&'a DataFile>>;

/// The files of the groups that are due for a merge, as far as they fit into one job.
fn due_files(groups: FileGroups<'_>) -> Vec<DataFile> {
    let mut chosen = Vec::new();
    let mut chosen_bytes = 0;

    for (key, files) in groups {
        let candidates = first_lot(files.iter().copied(), LOT_BYTES);
        let bytes = total_bytes(&candidates);

        let files_needed = if key.size_class.is_some() { MERGE_AT } else { 2 };
        let is_due = files.len() >= files_needed || bytes >= 2 * LARGE_BYTES;
        let fits = chosen_bytes + bytes <= LOT_BYTES && chosen.len() + candidates.len() <= LOT_FILES;
        if is_due && fits {
            chosen_bytes += bytes;
            chosen.extend(candidates.into_iter().cloned());
        }
    }
    chosen
}

impl FilesByLayout {
    /// Tells a table's files apart by their names. Those whose names are not ours are left out, and so are never touched.
    pub fn of(table: Vec<DataFile>, log: Vec<DataFile>) -> FilesByLayout {
        let (arranged, mut ordered): (Vec<_>, Vec<_>) = table.into_iter().partition(DataFile::is_arranged);
        ordered.retain(|file| OrderedFileName::parse(&file.path).is_some());
        FilesByLayout { ordered, arranged, log }
    }

    /// Chooses ordered files of the oldest day that has waited long enough or fills a job. `excluded` has the URIs of files
    /// that cannot be arranged. The lot has at most `lot_bytes`, or one file.
    pub fn next(
        &self,
        now_ms: i64,
        interval_ms: i64,
        lot_bytes: i64,
        excluded: &BTreeSet<String>,
    ) -> NextLot {
        let mut waiting: Vec<&DataFile> =
            self.ordered.iter().filter(|file| !excluded.contains(&file.path)).collect();
        waiting.sort_by_cached_key(|file| (file.day, oldest_ms(file)));

        let mut earliest_due_ms = None;
        for same_day in waiting.chunk_by(|left, right| left.day == right.day) {
            let Some(oldest) = same_day.first() else { continue };
            let due_ms = oldest_ms(oldest).saturating_add(interval_ms);

            if due_ms <= now_ms || total_bytes(same_day) >= LOT_BYTES || same_day.len() >= LOT_FILES {
                let has_same_columns =
                    |file: &&DataFile| file.value_counts.keys().eq(oldest.value_counts.keys());
                let lot = first_lot(same_day.iter().copied().filter(has_same_columns), lot_bytes);
                return NextLot::Lot(lot.into_iter().cloned().collect());
            }
            if earliest_due_ms.is_none_or(|earliest| due_ms < earliest) {
                earliest_due_ms = Some(due_ms);
            }
        }
        earliest_due_ms.map_or(NextLot::Nothing, NextLot::At)
    }

    /// The arranged files to merge in one job: of each partition eight of a size, or all small ones once its day is complete.
    pub fn to_merge(&self, today: Day, excluded: &BTreeSet<String>) -> Vec<DataFile> {
        let is_usable = |file: &&DataFile| !excluded.contains(&file.path);
        let waiting_days: BTreeSet<i32> =
            self.ordered.iter().filter(is_usable).map(|file| file.day).collect();

        let mut jobs: BTreeMap<JobKey, FileGroups<'_>> = BTreeMap::new();
        for file in self.arranged.iter().filter(|file| file.bytes < LARGE_BYTES).filter(is_usable) {
            let job = JobKey {
                // `wrong::is` holds only in a test that plants the bug.
                day: if wrong::is(Rule::MergeAcrossDays) { 0 } else { file.day },
                spec_id: spec_id(file),
                column_ids: file.value_counts.keys().copied().collect(),
            };
            let is_day_complete = file.day < today.0 && !waiting_days.contains(&file.day);
            let group = GroupKey {
                partition: file.partition.as_ref().map(|partition| &partition.values),
                size_class: if is_day_complete { None } else { Some(size_class(file.bytes)) },
            };
            jobs.entry(job).or_default().entry(group).or_default().push(file);
        }

        jobs.into_values().map(due_files).find(|files| !files.is_empty()).unwrap_or_default()
    }

    /// The days, oldest first, of which some rows are only in arranged files.
    pub fn unlogged_days(&self) -> Vec<i32> {
        let mut unlogged_rows: BTreeMap<i32, i64> = BTreeMap::new();
        for file in &self.arranged {
            *unlogged_rows.entry(file.day).or_default() += file.rows;
        }
        for file in &self.log {
            *unlogged_rows.entry(file.day).or_default() -= file.rows;
        }

        unlogged_rows.into_iter().filter(|(_, rows)| *rows > 0).map(|(day, _)| day).collect()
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
        let path = ArrangedFileName { day: Day(day), spec_id: 1, random: n }.path("ns/t");
        DataFile { path, day, bytes, rows: 10, lower, ..DataFile::default() }
    }

    #[test]
    fn a_day_waits_for_its_interval_or_its_bytes() {
        let next = |ordered: &[DataFile], now_ms| {
            FilesByLayout { ordered: ordered.into(), ..FilesByLayout::default() }.next(
                now_ms,
                100,
                LOT_BYTES,
                &BTreeSet::new(),
            )
        };
        let all = [file(2, 0, 1, 70), file(1, 1, 1, 50), file(1, 2, 1, 20)];
        assert_eq!((next(&[], 0), next(&all, 119)), (NextLot::Nothing, NextLot::At(120)));
        assert_eq!(next(&all, 500), NextLot::Lot(vec![all[2].clone(), all[1].clone()]));

        let large = [0, 1, 2].map(|n| file(1, n, 100 << 20, 0));
        assert_eq!(
            (next(&large[..2], 0), next(&large, 0)),
            (NextLot::At(100), NextLot::Lot(large[..2].into()))
        );
    }

    #[test]
    fn merges_keep_to_a_day_and_wait_for_eight_until_it_is_complete() {
        let count = |files: &FilesByLayout, today| files.to_merge(Day(today), &BTreeSet::new()).len();
        let mut files = FilesByLayout {
            arranged: (0..7).map(|n| file(1, n, 1, 0)).collect(),
            ..FilesByLayout::default()
        };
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
        let files = FilesByLayout {
            arranged,
            log: vec![file(1, 4, 1, 0), file(2, 5, 1, 0)],
            ..FilesByLayout::default()
        };
        assert_eq!(files.unlogged_days(), [1, 3]);
    }
}
