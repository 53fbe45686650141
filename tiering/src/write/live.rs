//! Encodes the records that a table still lacks into live files, in memory.
//!
//! A *live table* shows a table's committed files together with *live files*, which have the records that are not committed yet.
//! The *shaper* decodes rows into typed columns. *Dead letters* are the bad records that `lake.bad.records=dlq` sets aside.
//!
//! Invariants:
//! - All spans share one file per day of append time, in the order of (partition, offset); no file is empty.
//! - The rows are those that an ordinary conversion makes, except that dead letters get no file.
//! - Every span is converted to its end, or the conversion fails.
//!
//! Runs on a thread of a pool. Live files are never merged, filled or verified, so their footers say nothing of their rows.

use super::convert::{ChunkBatch, ConvertError, SHAPED_ROWS_MAX, batches, check_batch_offsets};
use super::parquet::{DataFileBuilder, ENCODE_BYTES, FinishedFile};
use super::rows::RowBuilder;
use crate::columns::{ColumnSource, RowShaper};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{Day, SHARED};
use crate::pool::StopFlag;
use bytes::Bytes;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use storage::LogError;
use storage::machine::roll::append_time;
use storage::read::Chunk;
use wrong::Rule;

/// The offsets [start, end) of one partition, in one leader epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub partition: i32,
    pub epoch: i32,
    pub start: i64,
    pub end: i64,
    /// Before the conversion, the append time of the previous row, if a live file has that row. Afterwards, that of the last row.
    pub append_ms: Option<i64>,
}

impl Span {
    /// Whether the log may have lost records of it that a newer version of the table has. Ask after the log was read, because
    /// compaction and retention go on as soon as records are committed.
    pub fn is_overtaken(&self, committed: i64, log_start: i64, is_compacted: bool) -> bool {
        // `wrong::is` is false, unless a test build switches this bug on to check that the tests find it.
        let is_compacted = is_compacted && !wrong::is(Rule::LiveIgnoresCompaction);
        committed > self.start && (is_compacted || log_start > self.start)
    }
}

/// More than this many bytes are left to an ordinary commit. It counts for the log and also for the rows, because a log may be
/// compressed.
pub const LIVE_BYTES_MAX: u64 = 64 << 20;

/// A live file that is not stored yet. Its description has no path.
pub struct EncodedLiveFile {
    pub file: DataFile,
    pub parts: Vec<Bytes>,
}

struct LiveEncoder<S> {
    topic: TopicId,
    shaper: RowShaper<S>,
    /// The rows that are not in a file yet.
    buffered: RowBuilder,
    buffered_day: Day,
    files: BTreeMap<Day, DataFileBuilder>,
    /// What the rows that are in files took in memory.
    flushed_bytes: u64,
}

/// Converts `spans` and moves their append times on. `read` gives batches of the span with this number from an offset on. The
/// shaper's source must refuse changes to the columns. `None` if the rows are too large for live files.
pub async fn encode<S: ColumnSource>(
    topic: TopicId,
    spans: &mut [Span],
    shaper: RowShaper<S>,
    read: impl Fn(usize, i64) -> Result<Option<Chunk>, LogError>,
    stop: &StopFlag,
) -> Result<Option<Vec<EncodedLiveFile>>, ConvertError> {
    let mut encoder = LiveEncoder {
        topic,
        shaper,
        buffered: RowBuilder::new(SHARED, 0),
        buffered_day: Day(0),
        files: BTreeMap::new(),
        flushed_bytes: 0,
    };

    for (index, span) in spans.iter_mut().enumerate() {
        encoder.buffered.begin_partition(span.partition, span.start);
        let mut offset = span.start;
        while offset < span.end {
            if stop.is_set() {
                return Err(ConvertError::Stopped);
            }
            let chunk = read(index, offset)?.ok_or(ConvertError::Missing { at: offset, to: span.end })?;
            let Some(next_offset) = encoder.add_chunk(&chunk, offset, span).await? else { return Ok(None) };
            offset = next_offset;
        }
    }

    encoder.flush().await?;
    encoder.finish_files().map(Some)
}

impl<S: ColumnSource> LiveEncoder<S> {
    /// Adds a chunk that begins at `from`, and returns the offset after it. `None` once there are too many rows.
    async fn add_chunk(
        &mut self,
        chunk: &Chunk,
        from: i64,
        span: &mut Span,
    ) -> Result<Option<i64>, ConvertError> {
        let mut offset = from;
        for ChunkBatch { header, bytes: batch, append_ms } in batches(chunk) {
            check_batch_offsets(&header, offset, span.end)?;

            // Append times never go back, unless the previous one is so far ahead that its clock was wrong.
            let append_ms = append_time(append_ms, span.append_ms.unwrap_or(0)).max(0);
            let day = Day::of_ms(append_ms);
            if day != self.buffered_day || self.buffered.bytes() >= ENCODE_BYTES {
                self.flush().await?;
            }
            if self.flushed_bytes > LIVE_BYTES_MAX {
                return Ok(None);
            }

            if !chunk.is_aborted(&header) {
                self.buffered.push(&header, batch, append_ms);
            }
            self.buffered_day = day;
            span.append_ms = Some(append_ms);
            offset = header.next_offset();
        }

        // Without progress, the caller would read from the same offset for ever.
        if offset == from {
            return Err(ConvertError::Missing { at: offset, to: span.end });
        }
        Ok(Some(offset))
    }

    /// Moves the buffered rows into the file of their day.
    async fn flush(&mut self) -> Result<(), ConvertError> {
        if self.buffered.rows() == 0 {
            return Ok(());
        }
        self.flushed_bytes += self.buffered.bytes() as u64;

        let all = self.buffered.take()?;
        for from in (0..all.len()).step_by(SHAPED_ROWS_MAX) {
            let rows = all.slice(from, SHAPED_ROWS_MAX.min(all.len() - from));
            let typed = self.shaper.shape(&rows).await?;
            // The rows that `lake.bad.records` keeps out of the table, and that `write` therefore skips.
            let bad_rows = self.shaper.set_aside(typed.as_ref());

            let file = match self.files.entry(self.buffered_day) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => {
                    // `SHARED` stands for several partitions. Such a file has no first offset, so the 0 is not used.
                    entry.insert(DataFileBuilder::new(self.topic, SHARED, 0, self.shaper.columns())?)
                }
            };
            file.write(rows, typed, &bad_rows)?;
        }
        Ok(())
    }

    /// Completes the files that have rows.
    fn finish_files(self) -> Result<Vec<EncodedLiveFile>, ConvertError> {
        let mut encoded = Vec::new();
        for (day, builder) in self.files {
            if builder.rows() == 0 {
                continue;
            }
            // A file of several partitions has no end offset, so the 0 is not used.
            let FinishedFile { parts, footer, .. } = builder.finish(0)?;
            let bytes: usize = parts.iter().map(Bytes::len).sum();
            let file = stats::data_file(String::new(), day.0, bytes as i64, &footer);
            encoded.push(EncodedLiveFile { file, parts });
        }
        Ok(encoded)
    }
}
