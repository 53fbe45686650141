//! Merges shared files and small files of many partitions into larger shared files, and extracts one partition from such a file.
//!
//! A *shared file* has rows of several partitions, and `SHARED` in place of a partition's number. Its footer lists their offsets
//! as *spans* or *ranges*. A `Provenance` is what a footer says of how values were decoded into typed columns.
//!
//! Invariants:
//! - Only files of one day, with the same typed columns and decoded in the same way, are merged.
//! - Rows stay the same, in the order of (partition, offset).
//! - The choice is a pure function of the table's files.
//!
//! Called by table maintenance and by rebuilds, on a thread of the pool.

use super::{
    PartitionSpan, RANGES, coalesce_spans, footer_pair, format_spans, select_span_rows, spans_of_footer,
};
use crate::cold::rows::{ALL_OFFSETS, RowSums, SUMS_DIFFER};
use crate::columns::Columns;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{Day, OrderedFileName, SHARED};
use crate::pool::StopFlag;
use crate::rewrite::compact::{
    BATCH_ROWS, CompactError, MERGE_AT, NamedFile, OpenedInput, input_groups, open_input, size_class,
};
use crate::store::Store;
use crate::write::convert::AttemptedPaths;
use crate::write::parquet::{DROPPED, DataFileBuilder, FinishedFile, batch_rows};
use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use ::parquet::errors::ParquetError;
use ::parquet::file::reader::ChunkReader;
use arrow_array::RecordBatch;
use futures::future::try_join_all;
use protocol::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A shared file of this size is left as it is: a merge holds all rows in memory.
const FULL_BYTES: i64 = 4 << 20;
/// Bytes of rows in memory that a merge may have.
const ROWS_BYTES_MAX: usize = 192 << 20;
/// Single-partition files below this size go into shared ones, if at least `PARTITIONS_MIN` partitions have such files.
const SMALL_BYTES: i64 = 64 << 10;
const PARTITIONS_MIN: usize = 64;
/// Neighbouring files of a partition also go into shared ones if they have less than this together, and cannot grow.
const STRAY_BYTES: i64 = 1 << 20;
/// The most files that one merge reads.
const FILES_MAX: usize = 2_048;

/// What files must have in common to be merged.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MergeKey {
    day: Day,
    field_ids: Vec<i32>,
}

/// The files for the next merge into a shared file; `None` if none is due. `today` is the day that still grows. Files whose URI
/// is in `excluded` are never merged, and single-partition files only with `may_share`, which says that the topic has
/// `lake.bad.records=raw`.
pub fn plan(
    files: &[NamedFile],
    today: Day,
    excluded: &BTreeSet<String>,
    may_share: bool,
) -> Option<Vec<NamedFile>> {
    for (key, mut candidates) in group_small_files(files, excluded) {
        let unshared =
            candidates.iter().filter(|named| !named.name.is_shared() && named.file.bytes < SMALL_BYTES);
        let partitions: BTreeSet<i32> = unshared.map(|named| named.name.partition).collect();
        let takes_all = may_share && partitions.len() >= PARTITIONS_MIN;
        let has_shared = files.iter().any(|named| named.name.is_shared() && named.name.day == key.day);
        let strays = if may_share && has_shared { strays(files, key.day, today) } else { BTreeSet::new() };
        candidates.retain(|NamedFile { name, file }| {
            name.is_shared() || (takes_all && file.bytes < SMALL_BYTES) || strays.contains(file.path.as_str())
        });
        candidates.sort_by_key(|named| (named.name.base, named.name.partition));

        // For a past day all sizes merge together; otherwise a file is rewritten once per size class. Each class is `MERGE_AT`
        // times as large as the one before, and so many of its files are merged.
        let inputs = if key.day < today {
            choose_inputs(&candidates, 2)
        } else {
            group_by_size_class(&candidates).values().find_map(|group| choose_inputs(group, MERGE_AT))
        };
        if inputs.is_some() {
            return inputs;
        }
    }
    None
}

/// The URIs of a day's small files that no merge within their partitions can make large, because the offsets next to them are in
/// shared files.
fn strays(files: &[NamedFile], day: Day, today: Day) -> BTreeSet<&str> {
    let mut own =
        Vec::from_iter(files.iter().filter(|named| named.name.day == day && !named.name.is_shared()));
    own.sort_by_key(|named| (named.name.partition, named.name.base));

    let mut strays = BTreeSet::new();
    for partition in own.chunk_by(|left, right| left.name.partition == right.name.partition) {
        let mut runs = partition.chunk_by(|earlier, later| earlier.name.end == later.name.base);
        if day >= today {
            // The next commit may continue the last one.
            runs.next_back();
        }

        let small_runs =
            runs.filter(|run| run.iter().map(|named| named.file.bytes).sum::<i64>() < STRAY_BYTES);
        strays.extend(small_runs.flatten().map(|named| named.file.path.as_str()));
    }
    strays
}

fn group_small_files<'a>(
    files: &'a [NamedFile],
    excluded: &BTreeSet<String>,
) -> BTreeMap<MergeKey, Vec<&'a NamedFile>> {
    let mut groups: BTreeMap<MergeKey, Vec<&NamedFile>> = BTreeMap::new();
    for named in files {
        let NamedFile { name, file } = named;
        let bytes_limit = if name.is_shared() { FULL_BYTES } else { STRAY_BYTES };
        if file.bytes < bytes_limit && !excluded.contains(&file.path) {
            let key = MergeKey { day: name.day, field_ids: file.value_counts.keys().copied().collect() };
            groups.entry(key).or_default().push(named);
        }
    }
    groups
}

fn group_by_size_class<'a>(files: &[&'a NamedFile]) -> BTreeMap<u32, Vec<&'a NamedFile>> {
    let mut groups: BTreeMap<u32, Vec<&NamedFile>> = BTreeMap::new();
    for &named in files {
        let NamedFile { file, .. } = named;
        groups.entry(size_class(file.bytes)).or_default().push(named);
    }
    groups
}

/// As many of the first candidates as one merge can take, if they are at least `files_min` or would make a full file.
fn choose_inputs(candidates: &[&NamedFile], files_min: usize) -> Option<Vec<NamedFile>> {
    let mut inputs = Vec::new();
    let mut bytes = 0;
    for NamedFile { name, file } in candidates.iter().take(FILES_MAX) {
        if bytes + file.bytes > FULL_BYTES * 2 {
            break;
        }
        bytes += file.bytes;
        inputs.push(NamedFile { name: *name, file: file.clone() });
    }

    let is_due = inputs.len() >= files_min || (inputs.len() >= 2 && bytes >= FULL_BYTES);
    is_due.then_some(inputs)
}

/// The stored result of a merge.
pub struct MergedFile {
    pub file: DataFile,
    /// The URIs of the inputs whose rows it has.
    pub replaced: BTreeSet<String>,
}

/// Merges files of any partitions into one shared file, which is stored but not committed. Also returns the URIs that it
/// replaces: inputs that were made differently from the first are skipped. `columns` are all typed columns of the table.
pub async fn merge(
    store: &Arc<Store>,
    topic: TopicId,
    location: &str,
    inputs: &[NamedFile],
    columns: &Columns,
    random: u32,
    attempts: &AttemptedPaths,
    stop: &StopFlag,
) -> Result<MergedFile, CompactError> {
    let Some(NamedFile { name: first_name, file: first_file }) = inputs.first() else {
        return Err(CompactError::Gone(location.to_string()));
    };
    let MergeInput { batches, spans, provenance, uris } = read_inputs(store, inputs, stop).await?;
    // The other inputs were skipped, so there is nothing to merge.
    if uris.len() < 2 {
        return Err(CompactError::Mixed(store.path_of(&first_file.path).unwrap_or_default()));
    }

    // In the name of a shared file, base and end are times. Other names have offsets there, which must not count.
    let shared_inputs =
        || inputs.iter().filter(|NamedFile { name, file }| name.is_shared() && uris.contains(&file.path));
    let base = shared_inputs().map(|named| named.name.base).min().unwrap_or(0);
    let end = shared_inputs().map(|named| named.name.end).max().unwrap_or(base + 1);
    let name = OrderedFileName { day: first_name.day, partition: SHARED, base, end, leader_epoch: 0, random };

    let write_error = |error| CompactError::Parquet(location.to_string(), error);
    // The typed columns that the inputs have, without retired ones.
    let file_columns = columns.of_file(|id| first_file.value_counts.contains_key(&id));
    let mut builder = DataFileBuilder::new(topic, SHARED, base, &file_columns).map_err(write_error)?;
    builder.write_sorted(&batches).map_err(write_error)?;
    drop(batches);

    builder.add_footer_pair(RANGES, format_spans(&coalesce_spans(spans)));
    if let Some(provenance) = &provenance {
        builder.record_provenance(provenance);
    }
    let merged = store_file(store, builder, name, location, attempts).await?;
    Ok(MergedFile { file: merged, replaced: uris })
}

/// The contents of the files that a merge replaces.
#[derive(Default)]
struct MergeInput {
    batches: Vec<RecordBatch>,
    spans: Vec<PartitionSpan>,
    /// How all of these rows were decoded; `None` before the first file.
    provenance: Option<Provenance>,
    uris: BTreeSet<String>,
}

/// Reads files into memory, and skips those that cannot share a footer with the ones before them.
async fn read_inputs(
    store: &Store,
    inputs: &[NamedFile],
    stop: &StopFlag,
) -> Result<MergeInput, CompactError> {
    let mut all = MergeInput::default();
    let mut memory_bytes = 0;
    for group in input_groups(inputs) {
        let opened = try_join_all(group.iter().map(|file| open_input(store, file, None, stop))).await?;
        for (file, OpenedInput { path, input }) in group.into_iter().zip(opened) {
            if stop.is_set() {
                return Err(CompactError::Stopped);
            }

            let rows = match decode_span_rows(input, &path, |_| true) {
                Err(CompactError::Mixed(_)) => continue,
                result => result?,
            };
            // `joined` unites the schemas of both footers, and gives `None` if the rows were decoded in different ways.
            let Some(provenance) = rows.provenance.joined(all.provenance.as_ref()) else { continue };

            memory_bytes += rows.batches.iter().map(RecordBatch::get_array_memory_size).sum::<usize>();
            if memory_bytes > ROWS_BYTES_MAX {
                return Err(CompactError::Large(path));
            }

            all.provenance = Some(provenance);
            all.spans.extend(rows.spans);
            all.batches.extend(rows.batches);
            all.uris.insert(file.path.clone());
        }
    }
    Ok(all)
}

/// Writes the partition and offsets that `name` gives, out of the shared `file`, as a file of their own. That is stored but not
/// committed.
pub async fn extract(
    store: &Arc<Store>,
    topic: TopicId,
    location: &str,
    NamedFile { name, file }: &NamedFile,
    columns: &Columns,
    random: u32,
    attempts: &AttemptedPaths,
) -> Result<DataFile, CompactError> {
    let OpenedInput { path, input } = open_input(store, file, None, &StopFlag::default()).await?;
    let is_wanted = |span: &PartitionSpan| {
        span.partition == name.partition && name.base <= span.base && span.end <= name.end
    };
    let rows = decode_span_rows(input, &path, is_wanted)?;

    let write_error = |error| CompactError::Parquet(path.clone(), error);
    let columns = columns.only(|column| rows.field_ids.contains(&column.id));
    let mut builder =
        DataFileBuilder::new(topic, name.partition, name.base, &columns).map_err(write_error)?;
    for batch in &rows.batches {
        builder.write_existing_rows(batch).map_err(write_error)?;
    }
    builder.record_provenance(&rows.provenance);

    store_file(store, builder, OrderedFileName { random, ..*name }, location, attempts).await
}

/// Completes a file, stores it, and returns its entry for a manifest.
async fn store_file(
    store: &Arc<Store>,
    builder: DataFileBuilder,
    name: OrderedFileName,
    location: &str,
    attempts: &AttemptedPaths,
) -> Result<DataFile, CompactError> {
    let path = name.path(location);
    let FinishedFile { parts, footer, .. } =
        builder.finish(name.end).map_err(|error| CompactError::Parquet(path.clone(), error))?;
    let bytes: usize = parts.iter().map(|part| part.len()).sum();

    // The name is noted before the object can exist, so that the caller can remove it after a failure.
    attempts.lock().push(path.clone());
    store.put(&path, parts).await.map_err(|error| CompactError::Put(path.clone(), error))?;
    Ok(stats::data_file(store.uri(&path), name.day.0, bytes as i64, &footer))
}

/// The rows of some ranges of a file.
struct SpanRows {
    batches: Vec<RecordBatch>,
    spans: Vec<PartitionSpan>,
    provenance: Provenance,
    field_ids: BTreeSet<i32>,
}

/// Decodes the wanted ranges of a Parquet file. It fails with `Mixed` if the file cannot be part of a shared one.
fn decode_span_rows<T: ChunkReader + 'static>(
    input: T,
    path: &str,
    is_wanted: impl Fn(&PartitionSpan) -> bool,
) -> Result<SpanRows, CompactError> {
    let read_error = |error| CompactError::Parquet(path.to_string(), error);
    let builder = ParquetRecordBatchReaderBuilder::try_new(input).map_err(read_error)?;
    let footer = builder.metadata();

    // Refuse a file with dropped records, because their count applies to a single partition's file as a whole.
    if footer_pair(footer, DROPPED).is_some() {
        return Err(CompactError::Mixed(path.to_string()));
    }
    let mut spans = spans_of_footer(footer).ok_or_else(|| CompactError::Mixed(path.to_string()))?;
    let provenance = Provenance::from_footer(footer);
    let field_ids = crate::iceberg::schema::ids(builder.schema().fields()).into_iter().collect();
    let reads_whole_file = spans.iter().all(&is_wanted);
    // The footer has each partition's row count and sum of row hashes, which a part of the file would not match.
    let expected_sums = if reads_whole_file { RowSums::of_footer(footer) } else { None };

    let batch_size = batch_rows(footer, BATCH_ROWS);
    let selection = select_span_rows(&spans, &is_wanted);
    let reader =
        builder.with_row_selection(selection).with_batch_size(batch_size).build().map_err(read_error)?;

    let mut batches = Vec::new();
    let mut memory_bytes = 0;
    let mut sums = RowSums::default();
    for batch in reader {
        let batch = batch.map_err(|error| CompactError::Arrow(path.to_string(), error))?;
        memory_bytes += batch.get_array_memory_size();
        if memory_bytes > ROWS_BYTES_MAX {
            return Err(CompactError::Large(path.to_string()));
        }
        sums.add(&batch, &ALL_OFFSETS);
        batches.push(batch);
    }

    // Without this check the merged file would have valid checksums for damaged rows.
    if expected_sums.is_some_and(|expected| expected != sums) {
        return Err(read_error(ParquetError::General(SUMS_DIFFER.into())));
    }

    spans.retain(is_wanted);
    Ok(SpanRows { batches, spans, provenance, field_ids })
}
