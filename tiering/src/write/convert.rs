//! Converts one range of one partition: reads the log, decodes typed columns, writes Parquet and stores it.
//!
//! A *range* is offsets that are converted together. The *shaper* decodes rows into typed columns, and adds those that they need
//! to the table. A `Provenance` is what a footer says of how that was done. At a *crash point*, a test can kill the process.
//!
//! Invariants:
//! - Nothing is committed.
//! - The files of a range tile it in offset order, one per day of append time and set of typed columns; none is empty.
//! - Append times never go back, except after one from a clock that was far ahead.
//! - A name is in `attempts` before its object can exist, so the caller always knows what to remove.
//! - Memory is bounded: the log is read in chunks, and a file, and with it the range, ends at `FILE_BYTES_MAX`.
//!
//! Runs on a thread of the pool.

use crate::columns::{BadRecords, ColumnSource, Columns, RowShaper, ShapeError};
use crate::crash_points;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{self, Day, OrderedFileName};
use crate::pool::StopFlag;
use crate::store::{PutError, Store};
use crate::write::parquet::{DROPPED, DataFileBuilder, ENCODE_BYTES, FinishedFile};
use crate::write::rows::{EpochStart, RecordRows, RowBuilder, TypedColumns};
use ::parquet::errors::ParquetError;
use arrow_schema::ArrowError;
use parking_lot::Mutex;
use protocol::ids::TopicPartition;
use protocol::records::BatchHeader;
use std::sync::Arc;
use storage::LogError;
use storage::machine::roll::append_time;
use storage::read::Chunk;

/// Bytes of log that are read at once. Small, since some file systems make an append wait for a read of its file,
/// and the reader has the lowest priority.
pub const CHUNK_BYTES: u32 = 256 << 10;
/// Bytes of log after which a range ends early.
pub const LOG_BYTES_MAX: u64 = 128 << 20;
/// Rows that are decoded at once. Bounded, because a row may have 256 columns and a batch a million records.
pub(super) const SHAPED_ROWS_MAX: usize = 32_768;
/// Bytes of Parquet after which a file, and with it the range, ends early.
const FILE_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, thiserror::Error)]
pub enum ConvertError {
    #[error("reading the log: {0}")]
    Log(#[from] LogError),
    #[error("the log has no records at offset {at}, although it should reach offset {to}")]
    Missing { at: i64, to: i64 },
    #[error("writing Parquet: {0}")]
    Parquet(#[from] ParquetError),
    #[error("building rows: {0}")]
    Arrow(#[from] ArrowError),
    #[error("{0}")]
    Shape(#[from] ShapeError),
    #[error("storing {0}: {1}")]
    Put(String, #[source] PutError),
    #[error("the broker is stopping")]
    Stopped,
}

/// The offsets of one partition that are to be converted, and where their files go.
#[derive(Clone, Debug)]
pub struct ConversionRange {
    /// The table's place below the lake's root.
    pub location: String,
    pub id: TopicPartition,
    /// Where the first file begins: at `start`, or earlier at the end of the partition's last file, to leave no hole.
    pub base: i64,
    /// The offsets [start, to) are read from the log.
    pub start: i64,
    pub to: i64,
    /// Append time of the row before; no row gets an earlier one, unless this one is far ahead.
    pub append_floor_ms: i64,
    /// A random part of every file's name.
    pub random: u32,
}

/// The stored result of a conversion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConvertedRange {
    pub start: i64,
    /// Where the conversion ended: at the range's end, or earlier at a limit on its size.
    pub end: i64,
    /// The offsets that its files cover; empty, at `ConversionRange::base`, without a file.
    pub covers: std::ops::Range<i64>,
    /// If the caller has compared the files with the log, as for a topic with tiered storage: each leader epoch in the range,
    /// with its first offset.
    pub proof: Option<Vec<EpochStart>>,
    /// The paths of all stored files below the lake's root.
    pub files: Vec<String>,
    /// The manifest entries of the files for the topic's table.
    pub data: Vec<DataFile>,
    /// The manifest entries of the files for the table of dead letters.
    pub dead: Vec<DataFile>,
    pub rows: u64,
    /// Records that did not parse and have no row.
    pub dropped: u64,
    pub bytes: u64,
    /// The last append time, which is the floor for the next range.
    pub append_floor_ms: i64,
}

impl ConvertedRange {
    /// Whether the conversion of `next` goes on as this one would have: without a hole, and from the same append time.
    pub fn is_continued_by(&self, next: &ConversionRange) -> bool {
        self.end == next.start && self.covers.end == next.base && self.append_floor_ms == next.append_floor_ms
    }

    /// Adds the result of a range that continues this one.
    pub fn join(&mut self, later: ConvertedRange) {
        self.end = later.end;
        self.covers.end = later.covers.end;
        self.append_floor_ms = later.append_floor_ms;
        self.files.extend(later.files);
        self.data.extend(later.data);
        self.dead.extend(later.dead);
        self.rows += later.rows;
        self.dropped += later.dropped;
        self.bytes += later.bytes;

        if let Some(proof) = &mut self.proof {
            proof.extend(later.proof.into_iter().flatten());
            proof.dedup_by_key(|start| start.epoch);
        }
    }
}

/// Names that may exist in the store because of a range.
pub type AttemptedPaths = Arc<Mutex<Vec<String>>>;

/// A record batch in a chunk of the log.
pub(crate) struct ChunkBatch<'a> {
    pub header: BatchHeader,
    /// The whole batch, including its header.
    pub bytes: &'a [u8],
    /// When the batch was appended to the log.
    pub append_ms: i64,
}

/// The whole batches of a chunk. The CRC is not checked.
pub(crate) fn batches(chunk: &Chunk) -> impl Iterator<Item = ChunkBatch<'_>> {
    let mut position = 0;
    std::iter::from_fn(move || {
        let rest = chunk.bytes.get(position..)?;
        let header = BatchHeader::read(rest)?;
        let batch = rest.get(..header.total_len()?)?;
        let append_ms =
            if header.is_log_append_time() { header.max_timestamp } else { chunk.append_ms(position) };
        position += batch.len();
        Some(ChunkBatch { header, bytes: batch, append_ms })
    })
}

/// Fails unless the batch has offsets in [next_offset, end). Its CRC is not checked yet, so the header may be damaged.
pub(super) fn check_batch_offsets(header: &BatchHeader, next_offset: i64, end: i64) -> Result<(), LogError> {
    if header.last_offset() < next_offset || header.base_offset >= end {
        let message = format!("batch {}..{} at {next_offset}", header.base_offset, header.last_offset());
        return Err(LogError::Corrupt(message));
    }
    Ok(())
}

/// The files under construction for one range.
pub(crate) struct RangeConverter<'a, S> {
    range: &'a ConversionRange,
    store: &'a Arc<Store>,
    attempts: &'a AttemptedPaths,
    shaper: RowShaper<S>,
    /// The rows that are not in a file yet.
    buffered: RowBuilder,
    /// The day of the buffered rows and of the open files.
    day: Day,

    file: Option<OpenFile>,
    /// The offset at which the open file, or else the next one, starts.
    file_start: i64,
    /// The number of records that were dropped since `file_start`.
    file_dropped: u64,
    /// How the dropped records were decoded, for the footer of a file whose rows are not decoded.
    dropped_provenance: Option<Provenance>,

    /// The open file for the table of dead letters, which gets the records that did not parse.
    dead_letters: Option<DataFileBuilder>,
    dead_letters_start: i64,

    /// All offsets below this one are buffered or in a file.
    next_offset: i64,
    log_bytes: u64,
    result: ConvertedRange,
}

struct OpenFile {
    columns: Columns,
    /// How the file's rows were decoded, if they were.
    provenance: Option<Provenance>,
    builder: DataFileBuilder,
}

struct StoredFile {
    path: String,
    entry: DataFile,
    rows: u64,
}

/// Converts `range` into stored files. `read` gives batches from an offset on, below the range's end.
pub async fn convert<S: ColumnSource>(
    range: &ConversionRange,
    shaper: RowShaper<S>,
    mut read: impl FnMut(i64) -> Result<Option<Chunk>, LogError>,
    store: &Arc<Store>,
    attempts: &AttemptedPaths,
    stop: &StopFlag,
) -> Result<ConvertedRange, ConvertError> {
    let mut conversion = RangeConverter::new(range, shaper, store, attempts);
    while conversion.next_offset < range.to && !conversion.is_full() {
        if stop.is_set() {
            return Err(ConvertError::Stopped);
        }
        let offset = conversion.next_offset;
        let chunk = read(offset)?.ok_or(ConvertError::Missing { at: offset, to: range.to })?;
        conversion.add_chunk(&chunk).await?;
    }
    conversion.finish().await
}

impl<'a, S: ColumnSource> RangeConverter<'a, S> {
    pub(crate) fn new(
        range: &'a ConversionRange,
        shaper: RowShaper<S>,
        store: &'a Arc<Store>,
        attempts: &'a AttemptedPaths,
    ) -> RangeConverter<'a, S> {
        RangeConverter {
            range,
            store,
            attempts,
            shaper,
            buffered: RowBuilder::new(range.id.partition.0, range.start),
            day: Day(0),
            file: None,
            file_start: range.base,
            file_dropped: 0,
            dropped_provenance: None,
            dead_letters: None,
            dead_letters_start: range.start,
            next_offset: range.start,
            log_bytes: 0,
            result: ConvertedRange {
                start: range.start,
                append_floor_ms: range.append_floor_ms,
                ..Default::default()
            },
        }
    }

    /// Stores the open files and ends the range.
    pub(crate) async fn finish(mut self) -> Result<ConvertedRange, ConvertError> {
        self.flush_and_close_files().await?;

        self.result.dropped += self.file_dropped;
        self.result.end = self.next_offset;
        self.result.covers = self.range.base..self.file_start;
        Ok(self.result)
    }

    /// Announces rows of `day` from an existing file, which dropped `dropped` records when it was decoded as `provenance` says.
    pub(crate) fn begin_file(&mut self, day: Day, dropped: u64, provenance: Provenance) {
        // Take the schemas from that file's footer, so that no registry is asked for them.
        self.shaper.recall(&provenance.framing);
        self.day = day;
        self.file_dropped = dropped;
        self.dropped_provenance = (dropped > 0).then_some(provenance);
    }

    /// Adds rows of an existing file. If the open file is full, they begin a new one.
    pub(crate) async fn add_rows(&mut self, rows: RecordRows) -> Result<(), ConvertError> {
        if self.is_full() {
            self.close_file(rows.first_offset().unwrap_or(self.next_offset)).await?;
        }
        self.write_in_slices(rows).await
    }

    /// Marks all offsets below `end` as converted.
    pub(crate) fn cover(&mut self, end: i64) {
        self.next_offset = self.next_offset.max(end);
    }

    fn is_full(&self) -> bool {
        let encoded_bytes = self.file.as_ref().map_or(0, |file| file.builder.size());
        // The buffered rows are taken to compress to a quarter.
        let expected_file_bytes = encoded_bytes + self.buffered.bytes() / 4;
        self.log_bytes >= LOG_BYTES_MAX || expected_file_bytes >= FILE_BYTES_MAX
    }

    async fn add_chunk(&mut self, chunk: &Chunk) -> Result<(), ConvertError> {
        let chunk_start = self.next_offset;
        for ChunkBatch { header, bytes: batch, append_ms } in batches(chunk) {
            if self.is_full() {
                break;
            }
            check_batch_offsets(&header, self.next_offset, self.range.to)?;
            self.add_batch(&header, batch, append_ms, chunk.is_aborted(&header)).await?;
        }

        // Fail if there was no progress, because reading on from the same offset would loop for ever.
        if self.next_offset == chunk_start {
            return Err(ConvertError::Missing { at: self.next_offset, to: self.range.to });
        }
        Ok(())
    }

    /// Buffers the rows of a batch. One of an aborted transaction only moves the offset and the time on.
    async fn add_batch(
        &mut self,
        header: &BatchHeader,
        batch: &[u8],
        append_ms: i64,
        is_aborted: bool,
    ) -> Result<(), ConvertError> {
        // The later of the two times, unless the floor came from a clock that was far ahead.
        let append_ms = append_time(append_ms, self.result.append_floor_ms).max(0);
        self.result.append_floor_ms = append_ms;

        let day = Day::of_ms(append_ms);
        if day != self.day {
            self.flush_and_close_files().await?;
            self.day = day;
        }

        if !is_aborted {
            self.buffered.push(header, batch, append_ms);
        }
        self.next_offset = header.next_offset();
        self.log_bytes += batch.len() as u64;

        if self.buffered.bytes() >= ENCODE_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    /// Moves the buffered rows into a file.
    async fn flush(&mut self) -> Result<(), ConvertError> {
        if self.buffered.rows() == 0 {
            return Ok(());
        }
        let rows = self.buffered.take()?;
        self.write_in_slices(rows).await
    }

    async fn write_in_slices(&mut self, rows: RecordRows) -> Result<(), ConvertError> {
        if rows.len() <= SHAPED_ROWS_MAX {
            return self.decode_and_write(rows).await;
        }
        for from in (0..rows.len()).step_by(SHAPED_ROWS_MAX) {
            let len = SHAPED_ROWS_MAX.min(rows.len() - from);
            self.decode_and_write(rows.slice(from, len)).await?;
        }
        Ok(())
    }

    /// Decodes the typed columns of rows, and adds the rows to the open file or to a new one.
    async fn decode_and_write(&mut self, rows: RecordRows) -> Result<(), ConvertError> {
        let typed = self.shaper.shape(&rows).await?;
        let columns = self.shaper.columns().clone();
        let provenance = typed.is_some().then(|| self.shaper.provenance());

        // A file has one set of columns and one way of decoding, and these rows may have changed either.
        if let Some(file) = &self.file
            && (!file.columns.fills_like(&columns) || file.provenance != provenance)
        {
            self.close_file(rows.first_offset().unwrap_or(self.next_offset)).await?;
        }

        let bad_rows = self.set_bad_rows_aside(&rows, typed.as_ref())?;
        let file = match &mut self.file {
            Some(file) => file,
            None => self.file.insert(self.new_file(columns, provenance)?),
        };
        file.builder.write(rows, typed, &bad_rows)?;
        crash_points::reached(crash_points::ENCODE);
        Ok(())
    }

    fn new_file(&self, columns: Columns, provenance: Option<Provenance>) -> Result<OpenFile, ParquetError> {
        let mut builder = self.new_builder(self.file_start, &columns)?;
        // Record the format whenever values were decoded, even if there are no typed columns.
        if let Some(provenance) = provenance.as_ref().or(self.dropped_provenance.as_ref()) {
            builder.record_provenance(provenance);
        }
        Ok(OpenFile { columns, provenance, builder })
    }

    fn new_builder(&self, start: i64, columns: &Columns) -> Result<DataFileBuilder, ParquetError> {
        DataFileBuilder::new(self.range.id.topic, self.range.id.partition.0, start, columns)
    }

    /// Drops or dead-letters the rows that did not parse, as `lake.bad.records` says. Returns the rows to leave out.
    fn set_bad_rows_aside(
        &mut self,
        rows: &RecordRows,
        typed: Option<&TypedColumns>,
    ) -> Result<Vec<usize>, ConvertError> {
        // `Drop` spares a value whose schema is missing, because a rebuild can decode it once the schema is there.
        let bad_rows = self.shaper.set_aside(typed);
        if bad_rows.is_empty() {
            return Ok(bad_rows);
        }

        match self.shaper.bad_record_policy() {
            BadRecords::Drop => self.file_dropped += bad_rows.len() as u64,
            BadRecords::Dlq => {
                let builder = match &mut self.dead_letters {
                    Some(builder) => builder,
                    None => self
                        .dead_letters
                        .insert(self.new_builder(self.dead_letters_start, &Columns::default())?),
                };
                let problems = typed.map(|typed| typed.problems.clone()).unwrap_or_default();
                builder.write_only(rows.clone(), problems, &bad_rows)?;
            }
            // `Raw` keeps a bad row in the table, with its error. With `Suspend`, decoding has already failed.
            BadRecords::Raw | BadRecords::Suspend => return Ok(Vec::new()),
        }
        Ok(bad_rows)
    }

    /// Stores the open files with all rows so far.
    async fn flush_and_close_files(&mut self) -> Result<(), ConvertError> {
        self.flush().await?;
        self.close_file(self.next_offset).await?;
        self.close_dead_letters(self.next_offset).await
    }

    /// Stores the open file, if it has rows; it covers everything up to `end`.
    async fn close_file(&mut self, end: i64) -> Result<(), ConvertError> {
        let Some(OpenFile { mut builder, .. }) = self.file.take() else { return Ok(()) };
        if builder.rows() == 0 {
            // The count of dropped records carries over to the next file.
            return Ok(());
        }

        let dropped = std::mem::take(&mut self.file_dropped);
        self.result.dropped += dropped;
        if dropped > 0 {
            builder.add_footer_pair(DROPPED, dropped.to_string());
        }

        let stored = self.store_file(builder, self.file_start, end, &self.range.location).await?;
        self.result.bytes += stored.entry.bytes as u64;
        self.result.data.push(stored.entry);
        self.result.files.push(stored.path);
        self.result.rows += stored.rows;
        self.file_start = end;
        Ok(())
    }

    /// Stores the dead letters of the day, if there are any.
    async fn close_dead_letters(&mut self, end: i64) -> Result<(), ConvertError> {
        let Some(builder) = self.dead_letters.take() else { return Ok(()) };
        let location = layout::dead_letters(&self.range.location, &self.range.id.topic.to_string());

        let stored = self.store_file(builder, self.dead_letters_start, end, &location).await?;
        self.result.dead.push(stored.entry);
        self.result.files.push(stored.path);
        self.dead_letters_start = end;
        Ok(())
    }

    /// Completes a file that covers the offsets [base, end), and stores it in the table at `location`.
    async fn store_file(
        &self,
        builder: DataFileBuilder,
        base: i64,
        end: i64,
        location: &str,
    ) -> Result<StoredFile, ConvertError> {
        let FinishedFile { parts, rows, leader_epoch, footer } = builder.finish(end)?;
        let bytes: usize = parts.iter().map(|part| part.len()).sum();
        let partition = self.range.id.partition.0;
        let name =
            OrderedFileName { day: self.day, partition, base, end, leader_epoch, random: self.range.random };
        let path = name.path(location);

        // The name is noted before the object can exist, so that the caller can remove it after a failure.
        self.attempts.lock().push(path.clone());
        crash_points::reached(crash_points::PUT);
        self.store.put(&path, parts).await.map_err(|error| ConvertError::Put(path.clone(), error))?;
        crash_points::reached(crash_points::PUT_REPLY);

        let entry = stats::data_file(self.store.uri(&path), self.day.0, bytes as i64, &footer);
        Ok(StoredFile { path, entry, rows: rows as u64 })
    }
}
