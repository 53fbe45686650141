//! Merges shared files and small files of many partitions into larger shared files, and extracts one partition from such a file.
//!
//! Invariants:
//! - Only files of one day, with the same typed columns and decoded in the same way, are merged.
//! - Rows stay the same, in the order of (partition, offset).
//! - The choice is a pure function of the table's files.
//!
//! Called by table maintenance and by rebuilds, on a thread of the pool.

use super::{FILE_BYTES_MAX, RANGES, Span, joined, of_footer, rows_of, text};
use crate::cold::rows::{ALL, DIFFER, Sums};
use crate::columns::Columns;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{Day, FileName, SHARED};
use crate::pool::StopFlag;
use crate::rewrite::compact::{BATCH_ROWS, CompactError, MERGE_AT, Named, class};
use crate::store::{Store, StoreError};
use crate::write::convert::Attempts;
use crate::write::parquet::{DROPPED, FileBuilder, Finished, batch_rows};
use ::parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use ::parquet::errors::ParquetError;
use ::parquet::file::reader::ChunkReader;
use arrow_array::RecordBatch;
use protocol::ids::TopicId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A shared file of this size is left as it is: a merge holds all rows in memory.
const FULL_BYTES: i64 = 4 << 20;
/// Bytes of rows in memory that a merge may have.
const ROWS_BYTES_MAX: usize = 192 << 20;
/// Single-partition files below this size go into shared ones, if at least `PARTITIONS_MIN` partitions have such files.
const SMALL_BYTES: i64 = 64 << 10;
const PARTITIONS_MIN: usize = 64;
/// Files of one merge.
const FILES_MAX: usize = 2_048;

/// The files for the next merge into a shared file; `None` if none is due. See `compact::plan`. `may_share`: single-partition
/// files may be included.
pub fn plan(files: &[Named], today: Day, apart: &BTreeSet<String>, may_share: bool) -> Option<Vec<Named>> {
    let is_small = |(n, f): &&Named| f.bytes < if n.is_shared() { FULL_BYTES } else { SMALL_BYTES };
    let ids = |f: &DataFile| f.value_counts.keys().copied().collect::<Vec<i32>>();
    let mut all: Vec<(Day, Vec<i32>, &Named)> = files
        .iter()
        .filter(|f| is_small(f) && !apart.contains(&f.1.path))
        .map(|f| (f.0.day, ids(&f.1), f))
        .collect();
    all.sort_by(|(a, x, (n, _)), (b, y, (m, _))| {
        (a, x, n.base, n.partition).cmp(&(b, y, m.base, m.partition))
    });
    for alike in all.chunk_by(|(a, x, _), (b, y, _)| (a, x) == (b, y)) {
        let own: BTreeSet<i32> =
            alike.iter().filter(|(.., f)| !f.0.is_shared()).map(|(.., f)| f.0.partition).collect();
        let is_over = alike.first().is_some_and(|(day, ..)| *day < today);
        let takes_own = may_share && own.len() >= PARTITIONS_MIN;
        let may: Vec<&Named> =
            alike.iter().map(|(.., f)| *f).filter(|f| takes_own || f.0.is_shared()).collect();
        let classes: BTreeSet<u32> = may.iter().map(|f| class(f.1.bytes)).collect();
        // For a past day all sizes merge together; otherwise a file is rewritten once per size class.
        let groups = match is_over {
            true => vec![may],
            false => {
                let of = |c| may.iter().copied().filter(|f| class(f.1.bytes) == c).collect();
                classes.into_iter().map(of).collect()
            }
        };
        for group in groups {
            let mut bytes = 0;
            let fits = |f: &&&Named| {
                bytes += f.1.bytes;
                bytes <= FULL_BYTES * 2
            };
            let chosen: Vec<Named> =
                group.iter().take_while(fits).take(FILES_MAX).map(|f| (**f).clone()).collect();
            let total: i64 = chosen.iter().map(|f| f.1.bytes).sum();
            let enough = if is_over { 2 } else { MERGE_AT };
            if chosen.len() >= enough || (chosen.len() >= 2 && total >= FULL_BYTES) {
                return Some(chosen);
            }
        }
    }
    None
}

/// Merges files of any partitions into one shared file, which is stored but not committed. Also returns the URIs that it
/// replaces: inputs that were made differently from the first are skipped. `columns` are all typed columns of the table.
pub async fn merge(
    store: &Arc<Store>,
    topic: TopicId,
    location: &str,
    inputs: &[Named],
    columns: &Columns,
    random: u32,
    attempts: &Attempts,
    stop: &StopFlag,
) -> Result<(DataFile, BTreeSet<String>), CompactError> {
    let Some((first, file)) = inputs.first() else { return Err(CompactError::Gone(location.to_string())) };
    let (mut batches, mut spans, mut provenance, mut bytes) = (Vec::new(), Vec::new(), None, 0);
    let mut merged = BTreeSet::new();
    for (_, input) in inputs {
        if stop.is_set() {
            return Err(CompactError::Stopped);
        }
        let path = store.path_of(&input.path).ok_or_else(|| StoreError::NotOurs(input.path.clone()))?;
        let part = match read(store, &path, |_| true).await {
            Err(CompactError::Mixed(_)) => continue,
            part => part?,
        };
        let Some(both) = part.provenance.joined(provenance.as_ref()) else { continue };
        bytes += part.rows.iter().map(RecordBatch::get_array_memory_size).sum::<usize>();
        if bytes > ROWS_BYTES_MAX {
            return Err(CompactError::Large(path));
        }
        provenance = Some(both);
        spans.extend(part.spans);
        batches.extend(part.rows);
        merged.insert(input.path.clone());
    }
    if merged.len() < 2 {
        return Err(CompactError::Mixed(store.path_of(&file.path).unwrap_or_default()));
    }
    let failed = |e: ParquetError| CompactError::Parquet(location.to_string(), e);
    let ours = |f: &&Named| f.0.is_shared() && merged.contains(&f.1.path);
    let base = inputs.iter().filter(ours).map(|(n, _)| n.base).min().unwrap_or(0);
    let end = inputs.iter().filter(ours).map(|(n, _)| n.end).max().unwrap_or(base + 1);
    let mut out = FileBuilder::new(topic, SHARED, base, &columns_of(file, columns)).map_err(failed)?;
    out.write_sorted(&batches).map_err(failed)?;
    drop(batches);
    out.say(RANGES, text(&joined(spans)));
    let name = FileName { day: first.day, partition: SHARED, base, end, leader_epoch: 0, random };
    Ok((put(store, out, name, location, provenance, attempts).await?, merged))
}

/// Writes a partition's part of a shared file as a file of its own, which is stored and not committed.
pub async fn extract(
    store: &Arc<Store>,
    topic: TopicId,
    location: &str,
    (name, file): &Named,
    columns: &Columns,
    random: u32,
    attempts: &Attempts,
) -> Result<DataFile, CompactError> {
    let path = store.path_of(&file.path).ok_or_else(|| StoreError::NotOurs(file.path.clone()))?;
    let is_wanted = |s: &Span| s.partition == name.partition && name.base <= s.base && s.end <= name.end;
    let part = read(store, &path, is_wanted).await?;
    let failed = |e: ParquetError| CompactError::Parquet(path.clone(), e);
    let columns = columns.only(|c| part.ids.contains(&c.id));
    let mut out = FileBuilder::new(topic, name.partition, name.base, &columns).map_err(failed)?;
    part.rows.iter().try_for_each(|b| out.write_again(b)).map_err(failed)?;
    put(store, out, FileName { random, ..*name }, location, Some(part.provenance), attempts).await
}

fn columns_of(file: &DataFile, all: &Columns) -> Columns {
    all.of_file(|id| file.value_counts.contains_key(&id))
}

async fn put(
    store: &Arc<Store>,
    mut out: FileBuilder,
    name: FileName,
    location: &str,
    provenance: Option<Provenance>,
    attempts: &Attempts,
) -> Result<DataFile, CompactError> {
    provenance.iter().flat_map(Provenance::pairs).for_each(|(key, value)| out.say(key, value));
    let path = name.path(location);
    let Finished { parts, footer, .. } =
        out.finish(name.end).map_err(|e| CompactError::Parquet(path.clone(), e))?;
    let bytes: usize = parts.iter().map(|p| p.len()).sum();
    attempts.lock().push(path.clone());
    store.put(&path, parts).await.map_err(|e| CompactError::Put(path.clone(), e))?;
    Ok(stats::data_file(store.uri(&path), name.day.0, bytes as i64, &footer))
}

/// Rows of some ranges of a file.
struct Part {
    rows: Vec<RecordBatch>,
    spans: Vec<Span>,
    provenance: Provenance,
    /// Field ids of the file's columns.
    ids: BTreeSet<i32>,
}

async fn read(store: &Store, path: &str, wanted: impl Fn(&Span) -> bool) -> Result<Part, CompactError> {
    match store.local_path(path) {
        Some(local) => {
            let file = std::fs::File::open(&local).map_err(|source| match source.kind() {
                std::io::ErrorKind::NotFound => CompactError::Gone(path.to_string()),
                _ => StoreError::Io { path: path.to_string(), source }.into(),
            })?;
            read_from(file, path, wanted)
        }
        None => {
            let bytes = store.get(path, FILE_BYTES_MAX).await?;
            read_from(bytes.ok_or_else(|| CompactError::Gone(path.to_string()))?, path, wanted)
        }
    }
}

fn read_from<T: ChunkReader + 'static>(
    input: T,
    path: &str,
    wanted: impl Fn(&Span) -> bool,
) -> Result<Part, CompactError> {
    let broken = |e: ParquetError| CompactError::Parquet(path.to_string(), e);
    let builder = ParquetRecordBatchReaderBuilder::try_new(input).map_err(broken)?;
    let says_dropped = |p: &::parquet::file::metadata::KeyValue| p.key == DROPPED;
    let mut pairs = builder.metadata().file_metadata().key_value_metadata().into_iter().flatten();
    // Refuse a file with dropped records, because their count applies to a single partition's file as a whole.
    let spans = of_footer(builder.metadata()).filter(|_| !pairs.any(says_dropped));
    let spans = spans.ok_or_else(|| CompactError::Mixed(path.to_string()))?;
    let provenance = Provenance::of(builder.metadata());
    let ids = crate::iceberg::schema::ids(builder.schema().fields()).into_iter().collect();
    let rows = batch_rows(builder.metadata(), BATCH_ROWS);
    let selection = rows_of(&spans, &wanted);
    let due = Sums::of_footer(builder.metadata()).filter(|_| spans.iter().all(&wanted));
    let (mut all, mut bytes, mut sums) = (Vec::new(), 0, Sums::default());
    for batch in builder.with_row_selection(selection).with_batch_size(rows).build().map_err(broken)? {
        let batch = batch.map_err(|e| CompactError::Arrow(path.to_string(), e))?;
        bytes += batch.get_array_memory_size();
        if bytes > ROWS_BYTES_MAX {
            return Err(CompactError::Large(path.to_string()));
        }
        sums.add(&batch, &ALL);
        all.push(batch);
    }
    // Otherwise the merged file would have valid checksums for damaged rows.
    if due.is_some_and(|due| due != sums) {
        return Err(broken(ParquetError::General(DIFFER.into())));
    }
    Ok(Part { rows: all, spans: spans.into_iter().filter(wanted).collect(), provenance, ids })
}
