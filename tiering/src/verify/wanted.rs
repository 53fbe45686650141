//! Derives from a log, one by one, the rows that its table must have.
//!
//! Invariants:
//! - The rows come from the batches alone, by other code than the conversion's.
//! - An undecodable batch gives one row that stands for all of it; a control batch gives none.
//! - Memory use is that of one chunk of the log.
//!
//! Called by `verify`.

use super::VerifyError;
use crate::columns::framing::RecordPart;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, RecordIter};
use schemas::frame::{Framed, VALUE_HEADER};
use std::collections::VecDeque;
use storage::LogError;
use storage::read::Chunk;

/// The bits of a batch's attributes that no row has: transactional (0x10) and delete horizon (0x40).
const BATCH_ONLY_ATTRIBUTES: i32 = 0x50;
/// Kafka's timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RecordTime {
    Micros(i64),
    /// The milliseconds of a time that `kafka_timestamp` cannot hold. A row has them in `kafka_error`.
    OutOfRangeMs(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchProducer {
    pub id: i64,
    pub epoch: i32,
    pub base_sequence: i32,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RecordHeader {
    pub name: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

/// The row that a table must have for a record, or for a whole batch that cannot be decoded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpectedRow {
    pub offset: i64,
    /// Last offset of the batch, if the row stands for a batch that cannot be decoded.
    pub undecodable_to: Option<i64>,
    pub timestamp: Option<RecordTime>,
    pub leader_epoch: i32,
    pub attributes: i32,
    pub base_offset: i64,
    pub producer: Option<BatchProducer>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<RecordHeader>,
    pub appended: AppendTime,
}

/// When the log that is read got a batch, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AppendTime {
    pub own_ms: i64,
    /// The latest time of any batch up to this one. Append times never go back, so a row may have that.
    pub latest_ms: i64,
    /// The leader wrote `own_ms` into the batch, so all replicas have the same.
    pub is_stamped: bool,
}

impl ExpectedRow {
    /// The record's value as a decoder takes it, with what tells its schema.
    pub fn value_part(&self) -> Option<RecordPart<'_>> {
        let bytes = self.value.as_deref()?;
        let schema_header = self.headers.iter().rfind(|header| header.name == VALUE_HEADER.as_bytes());
        Some(RecordPart {
            bytes,
            framed: Framed::of(bytes, schema_header.and_then(|header| header.value.as_deref())),
            append_us: self.appended.latest_ms.saturating_mul(1000),
        })
    }

    /// The value that typed columns are decoded from.
    pub fn record_value(&self) -> Option<&[u8]> {
        self.value.as_deref().filter(|_| self.undecodable_to.is_none())
    }
}

/// A log that may lose its oldest records while it is read.
pub trait VerifyLog {
    /// First offset that there still is.
    fn start(&self) -> i64;
    /// Whole batches from the one that holds `from`, or the first after it.
    fn read(&mut self, from: i64) -> Result<Option<Chunk>, LogError>;
}

impl<S: VerifyLog + ?Sized> VerifyLog for &mut S {
    fn start(&self) -> i64 {
        (**self).start()
    }

    fn read(&mut self, from: i64) -> Result<Option<Chunk>, LogError> {
        (**self).read(from)
    }
}

/// Reads a range of a partition's log as the rows that its table must have.
pub struct ExpectedRows<S> {
    source: S,
    /// The first offset that has not been read from `source`.
    next_offset: i64,
    end: i64,
    ready: VecDeque<ExpectedRow>,
    /// The append time of the batch that was read last.
    appended: AppendTime,
}

impl<S: VerifyLog> ExpectedRows<S> {
    pub fn new(source: S, start: i64, end: i64) -> ExpectedRows<S> {
        ExpectedRows {
            source,
            next_offset: start,
            end,
            ready: VecDeque::new(),
            appended: AppendTime::default(),
        }
    }

    /// True if retention has taken an offset meanwhile.
    pub fn has_lost(&self, offset: i64) -> bool {
        offset < self.source.start()
    }

    /// Returns the next row without taking it; `None` at the end of the range.
    pub fn peek(&mut self) -> Result<Option<&ExpectedRow>, VerifyError> {
        while self.ready.is_empty() && self.next_offset < self.end {
            let from = self.next_offset;
            match self.source.read(from) {
                Ok(Some(chunk)) => self.add_chunk(&chunk),
                // Retention deleted the offset before or during this read: continue at the new log start.
                Ok(None) | Err(_) if self.has_lost(from) => {
                    self.next_offset = self.source.start().min(self.end);
                    continue;
                }
                Ok(None) => {}
                Err(error) => return Err(error.into()),
            }

            if self.next_offset <= from {
                return Err(VerifyError::LogEnds { at: self.next_offset, to: self.end });
            }
        }
        Ok(self.ready.front())
    }

    /// Takes the row that `peek` has returned.
    pub fn take(&mut self) -> Option<ExpectedRow> {
        self.ready.pop_front()
    }

    /// Queues the rows of the whole batches in a chunk, and advances `next_offset` past them.
    fn add_chunk(&mut self, chunk: &Chunk) {
        let mut position = 0;
        while let Some(rest) = chunk.bytes.get(position..).filter(|rest| !rest.is_empty()) {
            let Some(header) = BatchHeader::read(rest) else { break };
            let Some(batch) = header.total_len().and_then(|len| rest.get(..len)) else { break };
            if header.base_offset >= self.end {
                // No record is left before the end.
                self.next_offset = self.end;
                break;
            }

            // The log's index has the wall time at which this replica appended the batch.
            let indexed_ms = chunk.append_ms(position);
            let is_stamped = header.is_log_append_time();
            let own_ms = if is_stamped { header.max_timestamp } else { indexed_ms };
            let latest_ms = self.appended.latest_ms.max(own_ms).max(indexed_ms);
            self.appended = AppendTime { own_ms, latest_ms, is_stamped };

            if !chunk.is_aborted(&header) && !header.is_control() {
                self.add_batch(&header, batch);
            }
            self.next_offset = header.next_offset();
            position += batch.len();
        }
    }

    fn add_batch(&mut self, header: &BatchHeader, batch: &[u8]) {
        let producer = BatchProducer {
            id: header.producer_id,
            epoch: i32::from(header.producer_epoch),
            base_sequence: header.base_sequence,
        };
        let common = ExpectedRow {
            leader_epoch: header.leader_epoch,
            attributes: i32::from(header.attributes) & !BATCH_ONLY_ATTRIBUTES,
            base_offset: header.base_offset,
            producer: header.has_producer().then_some(producer),
            appended: self.appended,
            ..ExpectedRow::default()
        };

        // The first batch may begin before the range.
        let from = self.next_offset;
        match decode_batch(header, batch, &common) {
            Some(rows) => self.ready.extend(rows.into_iter().filter(|row| row.offset >= from)),
            None => self.ready.push_back(ExpectedRow {
                offset: header.base_offset.max(from),
                undecodable_to: Some(header.last_offset()),
                value: Some(batch.to_vec()),
                ..common
            }),
        }
    }
}

/// The rows of all records of a batch; `None` if it cannot be decoded. `common` has what they take from the batch itself.
fn decode_batch(header: &BatchHeader, batch: &[u8], common: &ExpectedRow) -> Option<Vec<ExpectedRow>> {
    if !header.crc_matches(batch) {
        return None;
    }
    let codec = Codec::from_bits(header.codec_bits()).ok()?;
    let decompressed = codec.decompress(batch.get(HEADER_LEN..)?, DECOMPRESSED_MAX).ok()?;

    let mut records = RecordIter::new(&decompressed, header.records_count);
    let mut rows: Vec<ExpectedRow> = Vec::new();
    for record in records.by_ref() {
        let record = record.ok()?;
        let offset = header.base_offset + i64::from(record.offset_delta);
        let ascends = rows.last().map_or(record.offset_delta >= 0, |previous| previous.offset < offset);
        if !ascends || record.offset_delta > header.last_offset_delta {
            return None;
        }

        let mut headers = Vec::new();
        for record_header in record.raw_headers() {
            let (name, value) = record_header.ok()?;
            headers.push(RecordHeader { name: name.to_vec(), value: value.map(<[u8]>::to_vec) });
        }

        rows.push(ExpectedRow {
            offset,
            timestamp: record_time(header, record.timestamp_delta),
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers,
            ..common.clone()
        });
    }
    (records.remaining() == 0).then_some(rows)
}

/// The timestamp of a record in this batch; `None` if it has none.
fn record_time(header: &BatchHeader, delta_ms: i64) -> Option<RecordTime> {
    let time_ms = if header.is_log_append_time() {
        Some(header.max_timestamp)
    } else {
        header.base_timestamp.checked_add(delta_ms)
    };
    match time_ms {
        Some(NO_TIMESTAMP) => None,
        Some(ms) => Some(ms.checked_mul(1000).map_or(RecordTime::OutOfRangeMs(ms), RecordTime::Micros)),
        None => Some(RecordTime::OutOfRangeMs(header.base_timestamp.wrapping_add(delta_ms))),
    }
}
