//! Converts one range of one partition: reads the log, decodes typed columns, writes Parquet and stores it.
//!
//! Invariants:
//! - Nothing is committed.
//! - The files of a range tile it in offset order, one per day of append time and set of typed columns; none is empty.
//! - Append times never go back.
//! - A name is in `attempts` before its object can exist, so the caller always knows what to remove.
//! - Memory is bounded: the log is read in chunks, and a file, and with it the range, ends at `FILE_BYTES_MAX`.
//!
//! Runs on a thread of the pool.

use crate::columns::{BadRecords, ColumnSource, Columns, ShapeError, Shaper};
use crate::crash_points;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::stats;
use crate::layout::{self, Day, FileName};
use crate::pool::StopFlag;
use crate::store::{PutError, Store};
use crate::write::parquet::{self as ours, ENCODE_BYTES, FileBuilder, Finished};
use crate::write::rows::{RowBuilder, Rows, Typed};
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
const LOG_BYTES_MAX: u64 = 128 << 20;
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
    Put(String, PutError),
    #[error("the broker is stopping")]
    Stopped,
}

/// What is to be converted.
#[derive(Clone, Debug)]
pub struct Range {
    /// The table's place below the lake's root.
    pub location: String,
    pub id: TopicPartition,
    /// Where the first file begins: at `start`, or earlier at the end of the partition's last file, to leave no hole.
    pub base: i64,
    /// Offsets [start, to).
    pub start: i64,
    pub to: i64,
    /// Append time of the row before; no row gets an earlier one.
    pub append_floor_ms: i64,
    /// Part of every name.
    pub random: u32,
}

/// The stored result of a conversion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Converted {
    pub start: i64,
    /// Where it ended: `to`, or earlier at a bound.
    pub end: i64,
    /// The offsets that its files cover; empty, at `Range::base`, without a file.
    pub covers: std::ops::Range<i64>,
    /// What `crate::cold::prove` gave, if the caller has proven the files.
    pub proof: Option<Vec<(i32, i64)>>,
    /// Their paths below the lake's root.
    pub files: Vec<String>,
    /// The same files as a manifest names them.
    pub data: Vec<DataFile>,
    /// Files of the table of dead letters; `files` names them, too.
    pub dead: Vec<DataFile>,
    pub rows: u64,
    /// Records that did not parse and have no row.
    pub dropped: u64,
    pub bytes: u64,
    pub append_floor_ms: i64,
}

/// Names that may exist in the store because of a range.
pub type Attempts = Arc<Mutex<Vec<String>>>;

/// The whole batches of a chunk: header, bytes and append time of each. The CRC is not checked.
pub(crate) fn batches(chunk: &Chunk) -> impl Iterator<Item = (BatchHeader, &[u8], i64)> {
    let mut position = 0;
    std::iter::from_fn(move || {
        let rest = chunk.bytes.get(position..)?;
        let h = BatchHeader::read(rest)?;
        let batch = rest.get(..h.total_len()?)?;
        let append_ms = if h.is_log_append_time() { h.max_timestamp } else { chunk.append_ms(position) };
        position += batch.len();
        Some((h, batch, append_ms))
    })
}

/// Files under construction for one range.
pub(crate) struct Conversion<'a, S> {
    range: &'a Range,
    store: &'a Arc<Store>,
    attempts: &'a Attempts,
    shaper: Shaper<S>,
    /// Rows that are not in a file yet, and the day of these and of the file's.
    rows: RowBuilder,
    day: Day,
    /// The open file's typed columns, how its rows were decoded if they were, and its builder.
    file: Option<(Columns, Option<Provenance>, FileBuilder)>,
    /// Records dropped in the range that the open file covers.
    file_dropped: u64,
    /// How the dropped records were decoded, for the footer of a file whose rows are not decoded.
    dropped_as: Option<Provenance>,
    /// Records that did not parse, as rows of the table of dead letters.
    dead: Option<FileBuilder>,
    dead_start: i64,
    /// Where the next file starts.
    file_start: i64,
    /// Everything below is converted.
    at: i64,
    log_bytes: u64,
    done: Converted,
}

/// Converts `range`. `read` gives batches from an offset on, below the range's end.
pub async fn convert<S: ColumnSource>(
    range: &Range,
    shaper: Shaper<S>,
    mut read: impl FnMut(i64) -> Result<Option<Chunk>, LogError>,
    store: &Arc<Store>,
    attempts: &Attempts,
    stop: &StopFlag,
) -> Result<Converted, ConvertError> {
    let mut c = Conversion::new(range, shaper, store, attempts);
    while c.at < range.to && !c.is_full() {
        if stop.is_set() {
            return Err(ConvertError::Stopped);
        }
        let chunk = read(c.at)?.ok_or(ConvertError::Missing { at: c.at, to: range.to })?;
        c.add_chunk(&chunk).await?;
    }
    c.finish().await
}

impl<'a, S: ColumnSource> Conversion<'a, S> {
    pub(crate) fn new(
        range: &'a Range,
        shaper: Shaper<S>,
        store: &'a Arc<Store>,
        attempts: &'a Attempts,
    ) -> Conversion<'a, S> {
        Conversion {
            range,
            store,
            attempts,
            shaper,
            rows: RowBuilder::new(range.id.partition.0, range.start),
            day: Day(0),
            file: None,
            file_dropped: 0,
            dropped_as: None,
            dead: None,
            dead_start: range.start,
            file_start: range.base,
            at: range.start,
            log_bytes: 0,
            done: Converted {
                start: range.start,
                append_floor_ms: range.append_floor_ms,
                ..Default::default()
            },
        }
    }

    /// Stores the open files and ends the range.
    pub(crate) async fn finish(mut self) -> Result<Converted, ConvertError> {
        self.end_file().await?;
        self.done.dropped += self.file_dropped;
        (self.done.end, self.done.covers) = (self.at, self.range.base..self.file_start);
        Ok(self.done)
    }

    /// Announces rows of `day` from an existing file, which dropped `dropped` records when it was decoded as `provenance` says.
    pub(crate) fn begin_file(&mut self, day: Day, dropped: u64, provenance: Provenance) {
        self.shaper.recall(&provenance.framing);
        (self.day, self.file_dropped, self.dropped_as) = (day, dropped, (dropped > 0).then_some(provenance));
    }

    /// Adds rows of another file.
    pub(crate) async fn add_rows(&mut self, rows: Rows) -> Result<(), ConvertError> {
        if self.is_full() {
            self.close(rows.first_offset().unwrap_or(self.at)).await?;
        }
        self.encode_rows(rows).await
    }

    /// Marks all offsets below `end` as converted.
    pub(crate) fn cover(&mut self, end: i64) {
        self.at = self.at.max(end);
    }

    fn is_full(&self) -> bool {
        let file = self.file.as_ref().map_or(0, |(.., f)| f.size());
        self.log_bytes >= LOG_BYTES_MAX || file + self.rows.bytes() / 4 >= FILE_BYTES_MAX
    }

    async fn add_chunk(&mut self, chunk: &Chunk) -> Result<(), ConvertError> {
        let before = self.at;
        for (h, batch, append_ms) in batches(chunk) {
            if self.is_full() {
                break;
            }
            // The header's CRC is not checked yet, so trust it only for the order of offsets.
            if h.last_offset() < self.at || h.base_offset >= self.range.to {
                let why = format!("batch {}..{} at {}", h.base_offset, h.last_offset(), self.at);
                return Err(LogError::Corrupt(why).into());
            }
            self.add_batch(&h, batch, append_ms, chunk.is_aborted(&h)).await?;
        }
        // Fail if there was no progress, because reading on from the same offset would loop for ever.
        if self.at == before {
            return Err(ConvertError::Missing { at: self.at, to: self.range.to });
        }
        Ok(())
    }

    async fn add_batch(
        &mut self,
        h: &BatchHeader,
        batch: &[u8],
        append_ms: i64,
        is_aborted: bool,
    ) -> Result<(), ConvertError> {
        let append_ms = append_time(append_ms, self.done.append_floor_ms).max(0);
        self.done.append_floor_ms = append_ms;
        let day = Day::of_ms(append_ms);
        if day != self.day {
            self.end_file().await?;
            self.day = day;
        }
        if !is_aborted {
            self.rows.push(h, batch, append_ms);
        }
        self.at = h.next_offset();
        self.log_bytes += batch.len() as u64;
        if self.rows.bytes() >= ENCODE_BYTES { self.encode().await } else { Ok(()) }
    }

    /// Moves the buffered rows into the open file, or into a new one if their typed columns differ.
    async fn encode(&mut self) -> Result<(), ConvertError> {
        if self.rows.rows() == 0 {
            return Ok(());
        }
        let rows = self.rows.take()?;
        self.encode_rows(rows).await
    }

    async fn encode_rows(&mut self, rows: Rows) -> Result<(), ConvertError> {
        if rows.len() <= SHAPED_ROWS_MAX {
            return self.encode_some(rows).await;
        }
        for from in (0..rows.len()).step_by(SHAPED_ROWS_MAX) {
            self.encode_some(rows.slice(from, SHAPED_ROWS_MAX.min(rows.len() - from))).await?;
        }
        Ok(())
    }

    async fn encode_some(&mut self, rows: Rows) -> Result<(), ConvertError> {
        let typed = self.shaper.shape(&rows).await?;
        let (first, columns) = (rows.first_offset().unwrap_or(self.at), self.shaper.columns().clone());
        let made = typed.as_ref().map(|_| self.shaper.provenance());
        if self.file.as_ref().is_some_and(|(has, how, _)| !has.fills_like(&columns) || *how != made) {
            self.close(first).await?;
        }
        let bad = self.set_aside(&rows, typed.as_ref())?;
        let file = match &mut self.file {
            Some((.., file)) => file,
            none => {
                let id = &self.range.id;
                let mut file = FileBuilder::new(id.topic, id.partition.0, self.file_start, &columns)?;
                // Record the format whenever values were decoded, even if there are no typed columns.
                let provenance = made.clone().or_else(|| self.dropped_as.clone());
                provenance.iter().flat_map(Provenance::pairs).for_each(|(key, value)| file.say(key, value));
                &mut none.insert((columns, made, file)).2
            }
        };
        file.write(rows, typed, &bad)?;
        crash_points::reached(crash_points::ENCODE);
        Ok(())
    }

    /// Drops or dead-letters the rows that did not parse, as `lake.bad.records` says. Returns the rows to leave out.
    fn set_aside(&mut self, rows: &Rows, typed: Option<&Typed>) -> Result<Vec<usize>, ConvertError> {
        let (way, bad) = self.shaper.set_aside(typed);
        match way {
            _ if bad.is_empty() => {}
            BadRecords::Drop => self.file_dropped += bad.len() as u64,
            BadRecords::Dlq => {
                let id = &self.range.id;
                let file = match &mut self.dead {
                    Some(file) => file,
                    none => none.insert(FileBuilder::new(
                        id.topic,
                        id.partition.0,
                        self.dead_start,
                        &Columns::default(),
                    )?),
                };
                let problems = typed.map(|t| t.problems.clone()).unwrap_or_default();
                file.write_only(rows.clone(), problems, &bad)?;
            }
            BadRecords::Raw | BadRecords::Suspend => return Ok(Vec::new()),
        }
        Ok(bad)
    }

    /// Puts the file that is under construction, with the rows so far; it covers everything up to here.
    async fn end_file(&mut self) -> Result<(), ConvertError> {
        self.encode().await?;
        self.close(self.at).await?;
        self.close_dead(self.at).await
    }

    /// Puts the dead letters of the day, if there are any.
    async fn close_dead(&mut self, end: i64) -> Result<(), ConvertError> {
        let Some(file) = self.dead.take() else { return Ok(()) };
        let location = layout::dead_letters(&self.range.location, &self.range.id.topic.to_string());
        let (path, described, _) = self.put(file, self.dead_start, end, &location).await?;
        self.done.dead.push(described);
        self.done.files.push(path);
        self.dead_start = end;
        Ok(())
    }

    /// Completes a file and stores it: its path, its entry, its rows.
    async fn put(
        &self,
        file: FileBuilder,
        base: i64,
        end: i64,
        location: &str,
    ) -> Result<(String, DataFile, u64), ConvertError> {
        let Finished { parts, rows, leader_epoch, footer } = file.finish(end)?;
        let (partition, random) = (self.range.id.partition.0, self.range.random);
        let name = FileName { day: self.day, partition, base, end, leader_epoch, random };
        let path = name.path(location);
        let bytes: usize = parts.iter().map(|p| p.len()).sum();
        self.attempts.lock().push(path.clone());
        crash_points::reached(crash_points::PUT);
        self.store.put(&path, parts).await.map_err(|e| ConvertError::Put(path.clone(), e))?;
        crash_points::reached(crash_points::PUT_REPLY);
        let described = stats::data_file(self.store.uri(&path), self.day.0, bytes as i64, &footer);
        Ok((path, described, rows as u64))
    }

    /// Puts the file that is under construction, if it has rows; it covers everything up to `end`.
    async fn close(&mut self, end: i64) -> Result<(), ConvertError> {
        // If no file is stored, the count of dropped records carries over to the next one.
        let Some((.., mut file)) = self.file.take().filter(|(.., f)| f.rows() > 0) else { return Ok(()) };
        let dropped = std::mem::take(&mut self.file_dropped);
        self.done.dropped += dropped;
        if dropped > 0 {
            file.say(ours::DROPPED, dropped.to_string());
        }
        let (path, described, rows) = self.put(file, self.file_start, end, &self.range.location).await?;
        self.done.bytes += described.bytes as u64;
        self.done.data.push(described);
        self.done.files.push(path);
        self.done.rows += rows;
        self.file_start = end;
        Ok(())
    }
}
