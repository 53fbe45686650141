//! Converts small ranges of many partitions into one shared file.
//!
//! A *range* is offsets of one partition that are converted together. A *shared file* has rows of several partitions, and
//! `SHARED` in place of a partition's number. The *shaper* decodes rows into typed columns. At a *crash point*, a test can kill
//! the process.
//!
//! Invariants:
//! - A range that cannot join the others (another day, an unreadable log) is left to its own conversion, which reports any error.
//! - All rows are decoded at once, so they have the same typed columns.
//! - Memory is bounded by one encoding plus one range.
//!
//! Runs on a thread of the pool.

use super::{PartitionSpan, RANGES, format_spans};
use crate::columns::{ColumnSource, RowShaper};
use crate::crash_points;
use crate::iceberg::stats;
use crate::layout::{Day, OrderedFileName, SHARED};
use crate::pool::StopFlag;
use crate::store::Store;
use crate::write::convert::{
    AttemptedPaths, ChunkBatch, ConversionRange, ConvertError, ConvertedRange, batches,
};
use crate::write::parquet::{DataFileBuilder, ENCODE_BYTES, FinishedFile};
use crate::write::rows::RowBuilder;
use protocol::ids::TopicId;
use std::sync::Arc;
use storage::LogError;
use storage::machine::roll::append_time;
use storage::read::Chunk;

/// A range with up to this many log bytes may go into a shared file.
pub const RANGE_BYTES_MAX: u64 = 256 << 10;
/// So many small ranges always share a file. Fewer do only if they are tiny, because merges make larger files of one partition,
/// and its readers need no others.
pub const RANGES_MIN: usize = 8;
/// A shared file takes no further batch once it has this many rows.
const ROWS_MAX: usize = 32_768;

/// The size below which ranges of a table share a file, given the log bytes of those that are due. 0 if none do.
pub fn sharing_limit(range_bytes: impl Iterator<Item = u64> + Clone, quiet_bytes: u64) -> u64 {
    let count_below = |limit: u64| range_bytes.clone().filter(|bytes| *bytes < limit).count();
    let tiny_bytes = quiet_bytes / RANGES_MIN as u64;

    if count_below(quiet_bytes) >= RANGES_MIN {
        quiet_bytes
    } else if count_below(tiny_bytes) >= 2 {
        tiny_bytes
    } else {
        0
    }
}

/// What became of the ranges that were offered for one shared file.
#[derive(Debug, Default)]
pub struct SharedConversion {
    /// For each range its converted part, or `None` if it is left to its own conversion. The first part holds the shared file.
    pub parts: Vec<Option<ConvertedRange>>,
}

/// Converts ranges of one table, no two of a partition and sorted by it. `read` gives batches of the range with this number
/// from an offset on; `attempts` are the names that may exist because of each range; `now_ms` is wall time.
pub async fn convert_many<S: ColumnSource>(
    ranges: &[ConversionRange],
    mut shaper: RowShaper<S>,
    mut read: impl FnMut(usize, i64) -> Result<Option<Chunk>, LogError>,
    store: &Arc<Store>,
    attempts: &[AttemptedPaths],
    stop: &StopFlag,
    now_ms: i64,
) -> Result<SharedConversion, ConvertError> {
    let mut shared = SharedRows { builder: RowBuilder::new(SHARED, 0), spans: Vec::new(), day: None };
    let mut parts = Vec::with_capacity(ranges.len());
    for (index, range) in ranges.iter().enumerate() {
        if stop.is_set() {
            return Err(ConvertError::Stopped);
        }
        parts.push(shared.add_range(range, |offset| read(index, offset)));
    }

    // The file is listed only in the result and the `attempts` of the first range that joined.
    let Some(holder) = parts.iter().position(Option::is_some) else { return Ok(SharedConversion { parts }) };
    let Some(first) = ranges.first() else { return Ok(SharedConversion { parts }) };
    if shared.builder.rows() == 0 {
        // The offsets are converted, but no file covers them.
        for part in parts.iter_mut().flatten() {
            part.covers.end = part.covers.start;
        }
        return Ok(SharedConversion { parts });
    }

    let day = shared.day.unwrap_or(Day(0));
    // The name of a shared file has times where others have offsets.
    let end = now_ms.saturating_add(1);
    let name =
        OrderedFileName { day, partition: SHARED, base: now_ms, end, leader_epoch: 0, random: first.random };
    let file = shared.encode(&mut shaper, first.id.topic, name).await?;
    let bytes: usize = file.parts.iter().map(|part| part.len()).sum();

    let path = name.path(&first.location);
    if let Some(attempts) = attempts.get(holder) {
        attempts.lock().push(path.clone());
    }
    crash_points::reached(crash_points::PUT);
    store.put(&path, file.parts).await.map_err(|error| ConvertError::Put(path.clone(), error))?;
    crash_points::reached(crash_points::PUT_REPLY);

    if let Some(Some(part)) = parts.get_mut(holder) {
        part.data = vec![stats::data_file(store.uri(&path), day.0, bytes as i64, &file.footer)];
        part.files = vec![path];
        part.bytes = bytes as u64;
    }
    Ok(SharedConversion { parts })
}

/// The rows that are collected for one shared file.
struct SharedRows {
    builder: RowBuilder,
    spans: Vec<PartitionSpan>,
    /// The day of all rows, which the first batch sets.
    day: Option<Day>,
}

/// How far a range has been read.
struct RangeProgress {
    next_offset: i64,
    last_append_ms: i64,
}

impl SharedRows {
    fn is_full(&self) -> bool {
        self.builder.bytes() >= ENCODE_BYTES || self.builder.rows() >= ROWS_MAX
    }

    /// Adds as much of a range as can join the file; `None` if that is nothing.
    fn add_range(
        &mut self,
        range: &ConversionRange,
        read: impl FnMut(i64) -> Result<Option<Chunk>, LogError>,
    ) -> Option<ConvertedRange> {
        if self.is_full() {
            return None;
        }

        let partition = range.id.partition.0;
        let rows_before = self.builder.rows();
        self.builder.begin_partition(partition, range.start);
        let progress = self.add_batches(range, read);
        let end = progress.next_offset;
        if end == range.start {
            return None;
        }

        let rows = (self.builder.rows() - rows_before) as u64;
        // `base` is where the partition's last file ended, which may be before `start`, so that the files leave no hole.
        self.spans.push(PartitionSpan { partition, base: range.base, end, rows });
        Some(ConvertedRange {
            start: range.start,
            end,
            covers: range.base..end,
            rows,
            append_floor_ms: progress.last_append_ms,
            ..ConvertedRange::default()
        })
    }

    /// Adds a range's batches until it ends, the file is full, another day begins, or the log cannot be read.
    fn add_batches(
        &mut self,
        range: &ConversionRange,
        mut read: impl FnMut(i64) -> Result<Option<Chunk>, LogError>,
    ) -> RangeProgress {
        let mut progress = RangeProgress { next_offset: range.start, last_append_ms: range.append_floor_ms };
        while progress.next_offset < range.to {
            let chunk_start = progress.next_offset;
            // Leave a read error to the range's own conversion, which starts here and reports it.
            let Ok(Some(chunk)) = read(chunk_start) else { break };

            for ChunkBatch { header, bytes: batch, append_ms } in batches(&chunk) {
                if self.is_full() {
                    break;
                }
                // A batch outside the range has a damaged header, which is also left to the range's own conversion.
                if header.last_offset() < progress.next_offset || header.base_offset >= range.to {
                    return progress;
                }

                // Append times do not go back, unless the last one was so far ahead that its clock was wrong.
                let append_ms = append_time(append_ms, progress.last_append_ms).max(0);
                let day = Day::of_ms(append_ms);
                if *self.day.get_or_insert(day) != day {
                    return progress;
                }

                if !chunk.is_aborted(&header) {
                    self.builder.push(&header, batch, append_ms);
                }
                progress = RangeProgress { next_offset: header.next_offset(), last_append_ms: append_ms };
            }

            if progress.next_offset == chunk_start {
                break;
            }
        }
        progress
    }

    /// Decodes the rows' typed columns and writes the Parquet file in memory.
    async fn encode<S: ColumnSource>(
        &mut self,
        shaper: &mut RowShaper<S>,
        topic: TopicId,
        name: OrderedFileName,
    ) -> Result<FinishedFile, ConvertError> {
        let rows = self.builder.take()?;
        // `None` if the rows get no typed columns. Otherwise the footer says how they were decoded: their provenance.
        let typed = shaper.shape(&rows).await?;

        let mut file = DataFileBuilder::new(topic, SHARED, name.base, shaper.columns())?;
        if typed.is_some() {
            file.record_provenance(&shaper.provenance());
        }
        file.add_footer_pair(RANGES, format_spans(&self.spans));
        // No row is left out: only topics that keep their bad records in the table share files.
        file.write(rows, typed, &[])?;
        crash_points::reached(crash_points::ENCODE);

        Ok(file.finish(name.end)?)
    }
}
