//! Makes record batches of a partition's rows.
//!
//! Invariants:
//! - A batch has neighbouring rows of one original batch, and is cut before 1 MiB.
//! - It is neither compressed nor transactional, because the table has only committed records and no markers.
//! - The last batch ends at `end`, if need be as a marker that is made up. Otherwise a consumer would wait for ever before a last marker.
//! - A row that stands for an undecodable batch gives that batch's own bytes.

use super::rows::{OTHER_COLUMNS, Stored};
use crate::schema;
use crate::write::shared::Span;
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type};
use arrow_array::{Array, Int32Array, Int64Array, RecordBatch};
use bytes::Bytes;
use protocol::primitive::{put_varint, put_varlong, varint_len, varlong_len};
use protocol::records::batch::wrap_sequence;
use protocol::records::builder::{bytes_len, put_bytes, write_header};
use protocol::records::rewrite::filler;
use protocol::records::{BatchBuilder, BatchHeader, Codec, HEADER_LEN, NewRecord};
use wrong::Rule;

const BATCH_BYTES_MAX: usize = 1 << 20;
/// The attribute bit of LogAppendTime.
const APPEND_TIME: i32 = 0x08;

/// What all rows of one original batch have in common.
struct Origins<'a> {
    bases: &'a Int64Array,
    attributes: &'a Int32Array,
    producers: &'a Int64Array,
    epochs: &'a Int32Array,
    sequences: &'a Int32Array,
}

impl<'a> Origins<'a> {
    fn of(batch: &'a RecordBatch) -> Option<Origins<'a>> {
        let longs = |name| batch.column_by_name(name)?.as_primitive_opt::<Int64Type>();
        let ints = |name| batch.column_by_name(name)?.as_primitive_opt::<Int32Type>();
        Some(Origins {
            bases: longs(schema::BATCH_BASE_OFFSET)?,
            attributes: ints(schema::ATTRIBUTES)?,
            producers: longs(schema::PRODUCER_ID)?,
            epochs: ints(schema::PRODUCER_EPOCH)?,
            sequences: ints(schema::BASE_SEQUENCE)?,
        })
    }

    /// Id, epoch and sequence of a record `delta` offsets into its batch.
    fn producer(&self, row: usize, delta: i32) -> Option<(i64, i16, i32)> {
        let id = self.producers.is_valid(row).then(|| self.producers.value(row))?;
        let sequence =
            Some(self.sequences.value(row)).filter(|n| *n >= 0).map_or(-1, |n| wrap_sequence(n, delta));
        Some((id, self.epochs.value(row) as i16, sequence))
    }
}

/// The batch that is being written.
struct Open {
    at: usize,
    origin: i64,
    header: BatchHeader,
}

pub struct Batches {
    bytes: Vec<u8>,
    open: Option<Open>,
    /// Where the last batch ends, and the offset up to which all rows were added.
    next: i64,
    end: i64,
    /// For a log: the leader epoch of the last batch.
    log_epoch: Option<i32>,
    damaged: u64,
}

impl Batches {
    /// For consumers, from `offset` on, with room for about `bytes`.
    pub fn new(offset: i64, bytes: usize) -> Batches {
        Batches::within(offset, Vec::with_capacity(bytes))
    }

    /// The same in an empty buffer that the caller has.
    pub fn within(offset: i64, bytes: Vec<u8>) -> Batches {
        Batches { bytes, open: None, next: offset, end: offset, log_epoch: None, damaged: 0 }
    }

    /// For a new log, whose last batch has `epoch`: without gaps, producers or damaged batches.
    pub fn for_log(offset: i64, epoch: i32) -> Batches {
        Batches { log_epoch: Some(epoch), ..Batches::new(offset, 0) }
    }

    /// All rows below this offset were added.
    pub fn end(&self) -> i64 {
        self.end
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    pub fn log_epoch(&self) -> Option<i32> {
        self.log_epoch
    }

    /// Rows that stand for a batch with a wrong CRC.
    pub fn damaged(&self) -> u64 {
        self.damaged
    }

    /// There are no more rows below `end`.
    pub fn cover(&mut self, end: i64) {
        self.end = self.end.max(end);
    }

    /// Adds rows of a span. Those below `end` are skipped. The error says what is wrong with the file.
    pub(super) fn add(&mut self, batch: &RecordBatch, span: &Span) -> Result<(), &'static str> {
        let (rows, origins) = Stored::of(batch).zip(Origins::of(batch)).ok_or(OTHER_COLUMNS)?;
        let mut last = i64::MIN;
        for (row, offset) in rows.times.offsets.iter().copied().enumerate() {
            if offset <= last
                || offset < span.base
                || offset >= span.end
                || rows.partition(row) != Some(span.partition)
            {
                return Err("its rows are not those of its range, in order");
            }
            last = offset;
            match rows.batch(row) {
                Some((h, bytes)) if h.next_offset() > self.end => self.add_whole(&h, bytes),
                None if offset >= self.end => self.add_record(&rows, &origins, row, offset),
                _ => {}
            }
        }
        Ok(())
    }

    fn add_whole(&mut self, h: &BatchHeader, bytes: &[u8]) {
        self.close();
        let is_sound = h.crc_matches(bytes);
        self.damaged += u64::from(!is_sound);
        // A log's recovery would end at a damaged batch, and take a transactional one for open.
        if self.log_epoch.is_none() || (is_sound && !h.is_transactional() && h.base_offset >= self.next) {
            self.bridge(h.base_offset, h.leader_epoch);
            self.bytes.extend_from_slice(bytes);
            self.next = h.next_offset();
        }
        self.end = h.next_offset();
    }

    #[inline]
    fn add_record(&mut self, rows: &Stored<'_>, origins: &Origins<'_>, row: usize, offset: i64) {
        let (key, value, timestamp) = (rows.key(row), rows.value(row), rows.times.timestamp(row));
        let headers = rows.headers(row).len() as i32;
        let header_bytes: usize = rows.headers(row).map(|(k, v)| bytes_len(Some(k)) + bytes_len(v)).sum();
        let body = bytes_len(key) + bytes_len(value) + varint_len(headers) + header_bytes;
        let origin = if origins.bases.is_valid(row) { origins.bases.value(row) } else { offset };
        // A record's length, attributes and deltas take at most 21 bytes.
        let fits = |o: &Open| o.origin == origin && self.bytes.len() - o.at + body + 21 <= BATCH_BYTES_MAX;
        if !self.open.as_ref().is_some_and(fits) {
            self.begin(rows, origins, row, (origin, offset));
        }
        let Some(Open { header: h, .. }) = &mut self.open else { return };
        let (time_delta, delta) = (timestamp.wrapping_sub(h.base_timestamp), (offset - h.base_offset) as i32);
        (h.last_offset_delta, h.max_timestamp) = (delta, h.max_timestamp.max(timestamp));
        h.records_count += 1;
        let out = &mut self.bytes;
        put_varint(out, (1 + varlong_len(time_delta) + varint_len(delta) + body) as i32);
        out.push(0);
        put_varlong(out, time_delta);
        put_varint(out, delta);
        put_bytes(out, key);
        put_bytes(out, value);
        put_varint(out, headers);
        for (key, value) in rows.headers(row) {
            put_bytes(out, Some(key));
            put_bytes(out, value);
        }
        (self.next, self.end) = (offset + 1, offset + 1);
    }

    fn begin(&mut self, rows: &Stored<'_>, origins: &Origins<'_>, row: usize, (origin, offset): (i64, i64)) {
        self.close();
        let (leader_epoch, timestamp) = (rows.times.epoch(row), rows.times.timestamp(row));
        self.bridge(offset, leader_epoch);
        let producer = origins.producer(row, (offset - origin) as i32).filter(|_| self.log_epoch.is_none());
        let (producer_id, producer_epoch, base_sequence) = producer.unwrap_or((-1, -1, -1));
        let header = BatchHeader {
            base_offset: offset,
            batch_length: 0,
            leader_epoch: self.log_epoch.unwrap_or(leader_epoch),
            magic: 2,
            crc: 0,
            attributes: (origins.attributes.value(row) & APPEND_TIME) as i16,
            last_offset_delta: 0,
            base_timestamp: timestamp,
            max_timestamp: timestamp,
            producer_id,
            producer_epoch,
            base_sequence,
            records_count: 0,
        };
        self.open = Some(Open { at: self.bytes.len(), origin, header });
        self.bytes.extend_from_slice(&[0; HEADER_LEN]);
    }

    fn close(&mut self) {
        if let Some(open) = self.open.take() {
            write_header(&open.header, self.bytes.get_mut(open.at..).unwrap_or_default());
        }
    }

    /// In a log, fills the gap before a batch of `epoch`.
    fn bridge(&mut self, to: i64, epoch: i32) {
        if let Some(last) = self.log_epoch {
            self.fill(to);
            self.log_epoch = Some(last.max(epoch));
        }
    }

    fn fill(&mut self, to: i64) {
        while self.next < to {
            let delta = (to - self.next - 1).min(i64::from(i32::MAX - 1));
            self.bytes.extend_from_slice(&filler(self.next, delta as i32, self.log_epoch.unwrap_or(-1)));
            self.next += delta + 1;
        }
    }

    /// A commit marker of no producer, which consumers skip. KafkaJS would not get past an empty batch.
    fn mark_end(&mut self) {
        if self.next < self.end {
            let mut batch = BatchBuilder::new(Codec::None).control().placed(self.end - 1, -1);
            batch.push(NewRecord {
                timestamp: -1,
                key: Some(&[0, 0, 0, 1]),
                value: Some(&[0; 6]),
                headers: &[],
            });
            self.bytes.extend_from_slice(&batch.finish().unwrap_or_default());
        }
    }

    pub fn finish(self) -> Bytes {
        self.into_buffer().into()
    }

    pub fn into_buffer(mut self) -> Vec<u8> {
        self.close();
        if !wrong::is(Rule::LastEmptyBatchMissing) {
            if self.log_epoch.is_some() { self.fill(self.end) } else { self.mark_end() }
        }
        self.bytes.shrink_to_fit();
        self.bytes
    }
}
