//! Chooses small data files and merges them into large ones.
//!
//! A file's name has its append day, its Kafka partition and its offsets `base..end`. *Shared* files, which have rows of several
//! partitions, are not merged here. *Dead letters* are the bad records that `lake.bad.records=dlq` puts into a table of their
//! own.
//!
//! Invariants:
//! - Only neighbours in offset order with the same partition, day and typed columns are merged, so that the rows, their order and
//!   the footer's facts stay the same.
//! - The choice is a pure function of the table's files.
//! - A file is rewritten once for every size class that it grows through.
//!
//! Called by table maintenance on a thread of the pool.

use crate::LakeError;
use crate::arrange::input;
use crate::cold::rows::{RowSums, SUMS_DIFFER};
use crate::columns::Columns;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{Day, OrderedFileName};
use crate::pool::StopFlag;
use crate::rewrite::dropped_records;
use crate::store::{PutError, Store, StoreError};
use crate::verify::{ParquetInput, SizedFile, fetch_groups};
use crate::write::convert::AttemptedPaths;
use crate::write::parquet::{DROPPED, DataFileBuilder, FinishedFile, batch_rows};
use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use ::parquet::errors::ParquetError;
use ::parquet::file::reader::ChunkReader;
use arrow_schema::ArrowError;
use futures::future::join_all;
use protocol::ids::TopicId;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

/// A file of this size is left as it is, and a new one ends above it.
pub const FULL_BYTES: i64 = 128 << 20;
/// This many neighbours of one size class are merged. For a past day, any two are.
pub const MERGE_AT: usize = 8;
/// Files below this are one size class; each further class is `MERGE_AT` times as large.
const SMALLEST_CLASS: i64 = 256 << 10;
/// No data file that is read whole is larger.
pub const INPUT_BYTES_MAX: u64 = 1 << 30;
pub(crate) const BATCH_ROWS: usize = 4_096;
/// A smaller output stays in memory.
const SPOOLED_BYTES_MIN: i64 = 16 << 20;

#[derive(Debug, thiserror::Error)]
pub enum CompactError {
    #[error("{0}")]
    Store(#[from] StoreError),
    #[error("{0} is gone")]
    Gone(String),
    #[error("{0}: {1}")]
    Parquet(String, #[source] ParquetError),
    #[error("{0}: {1}")]
    Arrow(String, #[source] ArrowError),
    #[error("storing {0}: {1}")]
    Put(String, #[source] PutError),
    /// The footers of two inputs disagree on how values were decoded.
    #[error("{0} was written with other settings than the file before it")]
    Mixed(String),
    #[error("{0} has too many rows to be merged")]
    Large(String),
    #[error("{0}")]
    Fetch(#[source] LakeError),
    #[error("the broker is stopping")]
    Stopped,
}

impl CompactError {
    /// The input file that caused the error, if one did.
    pub fn input(&self) -> Option<&str> {
        match self {
            Self::Gone(path)
            | Self::Parquet(path, _)
            | Self::Arrow(path, _)
            | Self::Mixed(path)
            | Self::Large(path) => Some(path),
            Self::Store(_) | Self::Put(..) | Self::Fetch(_) | Self::Stopped => None,
        }
    }
}

/// The size class of a file: 0 below `SMALLEST_CLASS`, and one more for each factor of `MERGE_AT`.
pub(crate) fn size_class(bytes: i64) -> u32 {
    let mut class = 0;
    let mut limit = SMALLEST_CLASS;
    while bytes >= limit {
        class += 1;
        limit = limit.saturating_mul(MERGE_AT as i64);
    }
    class
}

/// A data file with what its name says.
#[derive(Clone, Debug, PartialEq)]
pub struct NamedFile {
    pub name: OrderedFileName,
    pub file: DataFile,
}

/// The files for the next merge, in offset order; `None` if none is due. `today` is the day that still grows. Files whose URI is
/// in `apart` are never merged.
pub fn plan(files: &[NamedFile], today: Day, apart: &BTreeSet<String>) -> Option<Vec<NamedFile>> {
    choose(files, today, apart, |earlier, later| !earlier.is_shared() && earlier.end == later.base)
}

/// Like `plan`, for dead letters, which most ranges do not have. They are neighbours if they lie within the range of one data
/// file, or between the same two, so that a merged file never crosses the boundary of a data file.
pub fn plan_dead(
    dead: &[NamedFile],
    files: &[NamedFile],
    today: Day,
    apart: &BTreeSet<String>,
) -> Option<Vec<NamedFile>> {
    let mut data_files: Vec<&OrderedFileName> = files.iter().map(|named| &named.name).collect();
    data_files.sort_by_key(|name| (name.partition, name.base, name.end));

    let place = |name: &OrderedFileName| DeadLetterPlace::find(name, &data_files);
    choose(dead, today, apart, |earlier, later| {
        earlier.end <= later.base && place(earlier).is_some_and(|shared| place(later) == Some(shared))
    })
}

/// Where a file of dead letters lies, by the position of a data file among all of them.
#[derive(PartialEq, Eq)]
enum DeadLetterPlace {
    Within(usize),
    InGapBefore(usize),
}

impl DeadLetterPlace {
    /// Returns `None` if `dead` crosses the boundary of a data file. `data_files` are sorted by partition and offset.
    fn find(dead: &OrderedFileName, data_files: &[&OrderedFileName]) -> Option<DeadLetterPlace> {
        let in_same_partition =
            |position: usize| data_files.get(position).filter(|file| file.partition == dead.partition);
        let next =
            data_files.partition_point(|file| (file.partition, file.base) <= (dead.partition, dead.base));

        if let Some(previous) = next.checked_sub(1)
            && let Some(file) = in_same_partition(previous)
            && dead.base < file.end
        {
            return (dead.end <= file.end).then_some(DeadLetterPlace::Within(previous));
        }

        let ends_in_gap = in_same_partition(next).is_none_or(|file| dead.end <= file.base);
        ends_in_gap.then_some(DeadLetterPlace::InGapBefore(next))
    }
}

/// The first files that are worth merging. `follows` tells by their offsets whether two files are neighbours.
fn choose(
    files: &[NamedFile],
    today: Day,
    apart: &BTreeSet<String>,
    follows: impl Fn(&OrderedFileName, &OrderedFileName) -> bool,
) -> Option<Vec<NamedFile>> {
    let mut sorted: Vec<&NamedFile> = files.iter().collect();
    sorted.sort_by_key(|named| (named.name.partition, named.name.base));

    let mut mergeable_runs =
        sorted.chunk_by(|NamedFile { name, file }, NamedFile { name: next_name, file: next_file }| {
            let has_same_columns = file.value_counts.keys().eq(next_file.value_counts.keys());
            name.partition == next_name.partition
                && name.day == next_name.day
                && follows(name, next_name)
                && has_same_columns
                && !apart.contains(&file.path)
                && !apart.contains(&next_file.path)
        });
    mergeable_runs.find_map(|neighbours| choose_by_size(neighbours, today))
}

fn is_small(file: &DataFile) -> bool {
    file.bytes < FULL_BYTES
}

/// The first run of these neighbours whose sizes make a merge worthwhile.
fn choose_by_size(neighbours: &[&NamedFile], today: Day) -> Option<Vec<NamedFile>> {
    // While a day still grows, only files of one size class are merged, so that a large one is not rewritten again and again.
    let is_day_over = neighbours.first().is_some_and(|named| named.name.day < today);
    let files_needed = if is_day_over { 2 } else { MERGE_AT };
    let runs = neighbours.chunk_by(|NamedFile { file, .. }, NamedFile { file: next, .. }| {
        is_small(file) == is_small(next) && (is_day_over || size_class(file.bytes) == size_class(next.bytes))
    });

    for run in runs {
        let mut count = 0;
        let mut total_bytes = 0;
        for NamedFile { file, .. } in run {
            if !is_small(file) || total_bytes + file.bytes > FULL_BYTES * 2 {
                break;
            }
            count += 1;
            total_bytes += file.bytes;
        }

        if count >= files_needed || (count >= 2 && total_bytes >= FULL_BYTES) {
            return Some(run.iter().take(count).map(|&file| file.clone()).collect());
        }
    }
    None
}

/// Merges files into one, which is stored and not committed. `columns` are all typed columns of the table.
/// `inputs` are neighbours in offset order, and `random` goes into the new file's name. With a folder in `spill`, large inputs
/// from a bucket and a large output pass through temporary files there instead of memory.
pub async fn merge(
    store: &Arc<Store>,
    topic: TopicId,
    location: &str,
    inputs: &[NamedFile],
    columns: &Columns,
    random: u32,
    spill: Option<&Path>,
    attempts: &AttemptedPaths,
    stop: &StopFlag,
) -> Result<DataFile, CompactError> {
    let (Some(NamedFile { name: first, file: first_file }), Some(NamedFile { name: last, .. })) =
        (inputs.first(), inputs.last())
    else {
        return Err(CompactError::Gone(location.to_string()));
    };
    // The merged file's name and footer can describe only one partition.
    for NamedFile { name, file } in inputs {
        if name.partition != first.partition || name.is_shared() {
            return Err(CompactError::Mixed(store.path_of(&file.path).unwrap_or_default()));
        }
    }

    // The merged file gets only the typed columns that its inputs have.
    let columns = columns.of_file(|id: i32| first_file.value_counts.contains_key(&id));
    let failed = |error: ParquetError| CompactError::Parquet(location.to_string(), error);
    let mut output = DataFileBuilder::new(topic, first.partition, first.base, &columns).map_err(failed)?;

    let input_bytes: i64 = inputs.iter().map(|named| named.file.bytes).sum();
    if let Some(folder) = spill.filter(|_| input_bytes >= SPOOLED_BYTES_MIN) {
        output.spool_in(folder).map_err(failed)?;
    }

    let mut provenance = None;
    let mut dropped = 0;
    for group in input_groups(inputs) {
        for opened in join_all(group.into_iter().map(|file| open_input(store, file, spill, stop))).await {
            let OpenedInput { path, input } = opened?;
            let input_footer = copy_rows(input, &path, &mut output, stop)?;
            dropped += input_footer.dropped;

            // If the inputs' values were decoded differently, the merged footer would be wrong for some rows.
            let joined = input_footer.provenance.joined(provenance.as_ref());
            provenance = Some(joined.ok_or(CompactError::Mixed(path))?);
        }
    }

    for (key, value) in provenance.iter().flat_map(Provenance::pairs) {
        output.add_footer_pair(key, value);
    }
    if dropped > 0 {
        output.add_footer_pair(DROPPED, dropped.to_string());
    }
    let FinishedFile { parts, leader_epoch, footer, .. } = output.finish(last.end).map_err(failed)?;

    let name = OrderedFileName { end: last.end, leader_epoch, random, ..*first };
    let path = name.path(location);
    let bytes: usize = parts.iter().map(|part| part.len()).sum();
    // A path that is noted here is not removed as an orphan before its commit.
    attempts.lock().push(path.clone());
    store.put(&path, parts).await.map_err(|error| CompactError::Put(path.clone(), error))?;
    Ok(stats::data_file(store.uri(&path), first.day.0, bytes as i64, &footer))
}

/// What the merged file's footer takes over from that of an input.
struct InputFooter {
    /// The format, schemas and rules by which the values were decoded.
    provenance: Provenance,
    /// How many records have no row because they did not parse.
    dropped: u64,
}

/// Splits files, in their order, into groups that are fetched side by side.
pub(crate) fn input_groups(inputs: &[NamedFile]) -> Vec<Vec<&DataFile>> {
    fetch_groups(inputs.iter().map(|NamedFile { file, .. }| SizedFile { file, bytes: file.bytes }).collect())
}

pub(crate) struct OpenedInput {
    pub path: String,
    pub input: ParquetInput,
}

/// Opens a local file in place. Any other is fetched: in parts into the folder `spill` if it is large, or else whole.
pub(crate) async fn open_input(
    store: &Store,
    file: &DataFile,
    spill: Option<&Path>,
    stop: &StopFlag,
) -> Result<OpenedInput, CompactError> {
    let path = store.path_of(&file.path).ok_or_else(|| StoreError::NotOurs(file.path.clone()))?;
    let gone = || CompactError::Gone(path.clone());

    let input = if let Some(local) = store.local_path(&path) {
        File::open(&local).and_then(ParquetInput::local).map_err(|source| match source.kind() {
            ErrorKind::NotFound => gone(),
            _ => StoreError::Io { path: path.clone(), source }.into(),
        })?
    } else if let Some(folder) = spill.filter(|_| file.bytes as u64 > input::PART_BYTES) {
        input::open(store, folder, file, stop).await.map_err(|why| match why {
            LakeError::Stopped => CompactError::Stopped,
            LakeError::Damaged(why) => {
                CompactError::Parquet(path.clone(), ParquetError::General(why.to_string()))
            }
            why => CompactError::Fetch(why),
        })?
    } else {
        ParquetInput::Fetched(store.get(&path, INPUT_BYTES_MAX).await?.ok_or_else(gone)?)
    };
    Ok(OpenedInput { path, input })
}

/// Appends all rows of `input` to `output`, and checks them against the sums of row hashes in its footer if it has any.
fn copy_rows<T: ChunkReader + 'static>(
    input: T,
    path: &str,
    output: &mut DataFileBuilder,
    stop: &StopFlag,
) -> Result<InputFooter, CompactError> {
    let broken = |error: ParquetError| CompactError::Parquet(path.to_string(), error);
    let builder = ParquetRecordBatchReaderBuilder::try_new(input).map_err(broken)?;
    let footer = builder.metadata();
    let input_footer =
        InputFooter { provenance: Provenance::from_footer(footer), dropped: dropped_records(footer) };
    let batch_size = batch_rows(footer, BATCH_ROWS);

    // The output's sums also cover the inputs before this one.
    let mut expected_sums = RowSums::of_footer(footer);
    if let Some(sums) = &mut expected_sums {
        sums.join(output.sums());
    }

    for batch in builder.with_batch_size(batch_size).build().map_err(broken)? {
        if stop.is_set() {
            return Err(CompactError::Stopped);
        }
        let batch = batch.map_err(|error| CompactError::Arrow(path.to_string(), error))?;
        output.write_existing_rows(&batch).map_err(broken)?;
    }

    // Without this check the merged file would have valid checksums for damaged rows.
    if expected_sums.is_some_and(|sums| sums != *output.sums()) {
        return Err(broken(ParquetError::General(SUMS_DIFFER.into())));
    }
    Ok(input_footer)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(partition: i32, day: i32, base: i64, end: i64, bytes: i64, columns: i32) -> NamedFile {
        let name =
            OrderedFileName { day: Day(day), partition, base, end, leader_epoch: 0, random: base as u32 };
        let value_counts = (100..100 + columns).map(|id| (id, 1)).collect();
        NamedFile {
            name,
            file: DataFile { bytes, value_counts, path: name.path("ns/t"), ..DataFile::default() },
        }
    }

    fn planned(files: &[NamedFile]) -> Option<Vec<i64>> {
        plan(files, Day(10), &BTreeSet::new()).map(|p| p.iter().map(|named| named.name.base).collect())
    }

    #[test]
    fn neighbours_of_one_size_are_merged() {
        let eight = |bytes| (0..8).map(|i| file(0, 10, i * 10, i * 10 + 10, bytes, 2)).collect::<Vec<_>>();
        assert_eq!(planned(&eight(1_000)), Some((0..8).map(|i| i * 10).collect()));
        assert_eq!(planned(&eight(1_000)[..7]), None, "too few");
        assert_eq!(planned(&eight(FULL_BYTES)), None, "large enough");
        let mut gap = eight(1_000);
        gap.remove(4);
        gap.push(file(0, 10, 80, 90, 1_000, 2));
        assert_eq!(planned(&gap), None, "not neighbours");
        let mut other = eight(1_000);
        other[4] = file(0, 10, 40, 50, 1_000, 3);
        assert_eq!(planned(&other), None, "other columns");
        let mut large = eight(1_000);
        large[0] = file(0, 10, 0, 10, 50 << 20, 2);
        assert_eq!(
            planned(&large),
            None,
            "a large one is not written again for the sake of seven small ones"
        );
        let over = [file(0, 9, 0, 10, 50 << 20, 2), file(0, 9, 10, 11, 10, 2)];
        assert_eq!(planned(&over), Some(vec![0, 10]), "a day that is over is merged");
        assert_eq!(planned(&[file(0, 9, 0, 10, 1, 2), file(1, 9, 10, 11, 1, 2)]), None, "other partitions");
    }

    #[test]
    fn one_that_cannot_be_merged_holds_up_nobody_else() {
        let files: Vec<_> = (0..5).map(|i| file(0, 9, i * 10, i * 10 + 10, 1_000, 2)).collect();
        let apart = |at: usize| [files[at].file.path.clone()].into();
        let bases =
            |apart| plan(&files, Day(10), &apart).map(|p| p.iter().map(|named| named.name.base).collect());
        assert_eq!(bases(apart(0)), Some(vec![10, 20, 30, 40]));
        assert_eq!(bases(apart(2)), Some(vec![0, 10]));
        assert_eq!(bases(files.iter().map(|named| named.file.path.clone()).collect()), None::<Vec<i64>>);
    }

    #[test]
    fn dead_letters_are_merged_within_the_range_of_one_file() {
        let plan = |dead: &[NamedFile], files: &[NamedFile]| {
            let chosen = plan_dead(dead, files, Day(10), &BTreeSet::new())?;
            Some(chosen.iter().map(|named| named.name.base).collect::<Vec<_>>())
        };
        let dead: Vec<_> = [3, 20, 50, 70, 90].map(|at| file(0, 9, at, at + 5, 100, 2)).into();
        assert_eq!(plan(&dead, &[]), Some(vec![3, 20, 50, 70, 90]), "there is nothing else");
        let two = [file(0, 9, 0, 60, 1_000, 2), file(0, 9, 60, 100, 1_000, 2)];
        assert_eq!(plan(&dead, &two), Some(vec![3, 20, 50]));
        assert_eq!(plan(&dead[3..], &two), Some(vec![70, 90]));
        assert_eq!(plan(&dead[2..4], &two), None, "in two files");
        let gap = [file(0, 9, 0, 10, 1_000, 2), file(0, 9, 60, 100, 1_000, 2)];
        assert_eq!(plan(&dead[..4], &gap), Some(vec![20, 50]), "between two files");
        let across =
            [file(0, 9, 0, 22, 1_000, 2), file(0, 9, 22, 51, 1_000, 2), file(1, 9, 0, 100, 1_000, 2)];
        assert_eq!(plan(&dead[..3], &across), None, "20 and 50 reach into the next range");
        assert_eq!(plan(&dead[3..], &across), Some(vec![70, 90]), "after the last");
        let today: Vec<_> = (0..8).map(|i| file(0, 10, i * 10, i * 10 + 2, 100, 2)).collect();
        assert_eq!(plan(&today[..7], &[]), None, "too few");
        assert_eq!(plan(&today, &[]).map(|p| p.len()), Some(8));
        let other = [file(0, 9, 0, 5, 1, 2), file(1, 9, 5, 9, 1, 2)];
        assert_eq!(plan(&other, &[]), None, "other partitions");
    }

    #[tokio::test]
    async fn an_input_that_is_gone_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let store = Arc::new(Store::open(dir.path()).unwrap());
        let NamedFile { name, file: mut data } = file(0, 9, 0, 10, 1_000, 0);
        data.path = store.uri(&data.path);
        let topic = TopicId(protocol::ids::Uuid([7; 16]));
        let columns = Columns::default();
        let attempts = AttemptedPaths::default();
        let stop = StopFlag::default();
        let inputs = [NamedFile { name, file: data.clone() }];
        let merged = merge(&store, topic, "ns/t", &inputs, &columns, 1, None, &attempts, &stop).await;
        let e = merged.unwrap_err();
        assert_eq!(e.input().map(|p| store.uri(p)), Some(data.path), "{e}");
    }

    #[test]
    fn large_rows_are_read_few_at_a_time() {
        use arrow_array::{ArrayRef, BinaryArray, RecordBatch};
        let rows_at_once = |bytes: usize| {
            let value = vec![b'x'; bytes];
            let values: ArrayRef = Arc::new(BinaryArray::from(vec![&value[..]; 32]));
            let batch = RecordBatch::try_from_iter([("v", values)]).unwrap();
            let plain =
                ::parquet::file::properties::WriterProperties::builder().set_dictionary_enabled(false);
            let mut w =
                ::parquet::arrow::ArrowWriter::try_new(Vec::new(), batch.schema(), Some(plain.build()))
                    .unwrap();
            w.write(&batch).unwrap();
            batch_rows(&w.close().unwrap(), BATCH_ROWS)
        };
        assert_eq!(rows_at_once(100), BATCH_ROWS);
        assert!((6..=8).contains(&rows_at_once(1 << 20)));
        assert_eq!(rows_at_once(16 << 20), 1);
    }

    #[test]
    fn a_file_is_written_again_once_for_every_size() {
        // A file of 100 kB every minute of a day, compacted as it goes.
        let mut files = Vec::new();
        let mut written = 0i64;
        for next in 0..1_440 {
            files.push(file(0, 10, next, next + 1, 100_000, 2));
            while let Some(inputs) = plan(&files, Day(10), &BTreeSet::new()) {
                let bytes: i64 = inputs.iter().map(|named| named.file.bytes).sum();
                written += bytes;
                let base = inputs[0].name.base;
                let end = inputs[inputs.len() - 1].name.end;
                files.retain(|named| named.name.base < base || named.name.end > end);
                files.push(file(0, 10, base, end, bytes, 2));
            }
        }
        assert!(files.len() < 30, "{} files", files.len());
        assert!(written < 4 * 1_440 * 100_000, "every byte at most four times: {written}");
    }

    /// Otherwise rows of the second day would be in the first one's partition, where no query of that day looks.
    #[test]
    fn a_merged_file_has_rows_of_one_day() {
        let both = [file(0, 8, 0, 10, 1_000, 2), file(0, 9, 10, 20, 1_000, 2)];
        assert_eq!(planned(&both), None, "neighbours, but of two days");
        let three = [both.as_slice(), &[file(0, 9, 20, 30, 1_000, 2)]].concat();
        assert_eq!(planned(&three), Some(vec![10, 20]));
    }
}
