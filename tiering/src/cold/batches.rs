//! Makes record batches of a partition's rows.
//!
//! They are for consumers of records that only the table still has, or for a new log that is restored from the table.
//!
//! Invariants:
//! - A batch has neighbouring rows of one original batch, and is cut before 1 MiB.
//! - It is neither compressed nor transactional, because the table has only committed records and no markers.
//! - The last batch ends at `end`, if need be as a marker that is made up. Otherwise a consumer would wait for ever before a last marker.
//! - A row that stands for an undecodable batch gives that batch's own bytes.

use super::rows::{OTHER_COLUMNS, RecordColumns};
use crate::schema;
use crate::write::shared::PartitionSpan;
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type};
use arrow_array::{Array, Int32Array, Int64Array, RecordBatch};
use bytes::Bytes;
use protocol::primitive::{put_varint, put_varlong, varint_len, varlong_len};
use protocol::records::batch::wrap_sequence;
use protocol::records::builder::{bytes_len, put_bytes, write_header};
use protocol::records::rewrite::{filler, skip};
use protocol::records::{BatchHeader, HEADER_LEN};
use wrong::Rule;

const BATCH_BYTES_MAX: usize = 1 << 20;
/// The most that a record's length, attributes and deltas take.
const RECORD_OVERHEAD_MAX: usize = 21;
/// The attribute bit of LogAppendTime.
const APPEND_TIME: i32 = 0x08;

/// The producer's fields in the header of a batch.
struct ProducerFields {
    id: i64,
    epoch: i16,
    base_sequence: i32,
}

const NO_PRODUCER: ProducerFields = ProducerFields { id: -1, epoch: -1, base_sequence: -1 };

/// The columns with what all rows of one original batch have in common.
struct OriginColumns<'a> {
    bases: &'a Int64Array,
    attributes: &'a Int32Array,
    producers: &'a Int64Array,
    epochs: &'a Int32Array,
    sequences: &'a Int32Array,
}

impl<'a> OriginColumns<'a> {
    fn of(batch: &'a RecordBatch) -> Option<OriginColumns<'a>> {
        let longs = |name| batch.column_by_name(name)?.as_primitive_opt::<Int64Type>();
        let ints = |name| batch.column_by_name(name)?.as_primitive_opt::<Int32Type>();
        Some(OriginColumns {
            bases: longs(schema::BATCH_BASE_OFFSET)?,
            attributes: ints(schema::ATTRIBUTES)?,
            producers: longs(schema::PRODUCER_ID)?,
            epochs: ints(schema::PRODUCER_EPOCH)?,
            sequences: ints(schema::BASE_SEQUENCE)?,
        })
    }

    /// The producer's fields for a batch that begins with this row, which was `delta` offsets into its original batch.
    fn producer(&self, row: usize, delta: i32) -> ProducerFields {
        if self.producers.is_null(row) {
            return NO_PRODUCER;
        }

        let original_sequence = self.sequences.value(row);
        ProducerFields {
            id: self.producers.value(row),
            epoch: self.epochs.value(row) as i16,
            base_sequence: if original_sequence >= 0 { wrap_sequence(original_sequence, delta) } else { -1 },
        }
    }
}

/// The batch that is being written.
struct OpenBatch {
    /// Where it begins in the buffer.
    start: usize,
    /// The base offset of the batch that its records were produced in.
    original_base: i64,
    header: BatchHeader,
}

/// A buffer of Kafka record batches that are rebuilt from rows.
pub struct RebuiltBatches {
    bytes: Vec<u8>,
    open: Option<OpenBatch>,
    /// The offset after the last batch in `bytes`.
    written_end: i64,
    /// All rows below this offset were added.
    end: i64,
    /// The leader epoch of the last batch if the batches are for a log; `None` if they are for consumers.
    log_epoch: Option<i32>,
    damaged: u64,
}

impl RebuiltBatches {
    /// Begins batches for consumers, from `offset` on, with room for about `bytes`.
    pub fn new(offset: i64, bytes: usize) -> RebuiltBatches {
        RebuiltBatches::within(offset, Vec::with_capacity(bytes))
    }

    /// Begins batches for consumers in an empty buffer that the caller has.
    pub fn within(offset: i64, bytes: Vec<u8>) -> RebuiltBatches {
        RebuiltBatches { bytes, open: None, written_end: offset, end: offset, log_epoch: None, damaged: 0 }
    }

    /// Begins batches for a new log, whose last batch has `epoch`. They have no gaps, producers or damaged batches.
    pub fn for_log(offset: i64, epoch: i32) -> RebuiltBatches {
        RebuiltBatches { log_epoch: Some(epoch), ..RebuiltBatches::new(offset, 0) }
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

    /// How many rows stood for a batch with a wrong CRC.
    pub fn damaged(&self) -> u64 {
        self.damaged
    }

    /// Notes that there are no more rows below `end`.
    pub fn cover(&mut self, end: i64) {
        self.end = self.end.max(end);
    }

    /// Adds rows of `span`, a range of offsets that their file covers. Those below `self.end` are skipped. The error says what is
    /// wrong with the file.
    pub(super) fn add(&mut self, batch: &RecordBatch, span: &PartitionSpan) -> Result<(), &'static str> {
        let rows = RecordColumns::of(batch).ok_or(OTHER_COLUMNS)?;
        let origins = OriginColumns::of(batch).ok_or(OTHER_COLUMNS)?;

        let mut last_offset = i64::MIN;
        for (row, offset) in rows.times.offsets.iter().copied().enumerate() {
            let is_in_span =
                (span.base..span.end).contains(&offset) && rows.partition(row) == Some(span.partition);
            if offset <= last_offset || !is_in_span {
                return Err("its rows are not those of its range, in order");
            }
            last_offset = offset;

            match rows.undecodable_batch(row) {
                Some((header, bytes)) if header.next_offset() > self.end => self.add_whole(&header, bytes),
                None if offset >= self.end => self.add_record(&rows, &origins, row, offset),
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds the original bytes of a batch that could not be decoded into rows.
    fn add_whole(&mut self, header: &BatchHeader, bytes: &[u8]) {
        self.close();
        let is_sound = header.crc_matches(bytes);
        if !is_sound {
            self.damaged += 1;
        }

        // A log's recovery would end at a damaged batch, and take a transactional one for open.
        let suits_log = is_sound && !header.is_transactional() && header.base_offset >= self.written_end;
        if self.log_epoch.is_none() || suits_log {
            self.bridge(header.base_offset, header.leader_epoch);
            self.bytes.extend_from_slice(bytes);
            self.written_end = header.next_offset();
        }
        self.end = header.next_offset();
    }

    /// Encodes a row as a record. It begins a new batch if the open one is full or of another original batch.
    #[inline]
    fn add_record(&mut self, rows: &RecordColumns<'_>, origins: &OriginColumns<'_>, row: usize, offset: i64) {
        let key = rows.key(row);
        let value = rows.value(row);
        let timestamp = rows.times.timestamp(row);
        let header_count = rows.headers(row).len() as i32;
        let header_bytes: usize =
            rows.headers(row).map(|(name, value)| bytes_len(Some(name)) + bytes_len(value)).sum();
        let body_bytes = bytes_len(key) + bytes_len(value) + varint_len(header_count) + header_bytes;

        let original_base = if origins.bases.is_valid(row) { origins.bases.value(row) } else { offset };
        let joins_open_batch = self.open.as_ref().is_some_and(|open| {
            let grown_bytes = self.bytes.len() - open.start + body_bytes + RECORD_OVERHEAD_MAX;
            open.original_base == original_base && grown_bytes <= BATCH_BYTES_MAX
        });
        if !joins_open_batch {
            self.begin(rows, origins, row, original_base, offset);
        }

        let Some(OpenBatch { header, .. }) = &mut self.open else { return };
        let time_delta = timestamp.wrapping_sub(header.base_timestamp);
        let offset_delta = (offset - header.base_offset) as i32;
        header.last_offset_delta = offset_delta;
        header.max_timestamp = header.max_timestamp.max(timestamp);
        header.records_count += 1;

        // A record begins with its length and one byte of attributes, which Kafka does not use.
        let out = &mut self.bytes;
        put_varint(out, (1 + varlong_len(time_delta) + varint_len(offset_delta) + body_bytes) as i32);
        out.push(0);
        put_varlong(out, time_delta);
        put_varint(out, offset_delta);
        put_bytes(out, key);
        put_bytes(out, value);
        put_varint(out, header_count);
        for (key, value) in rows.headers(row) {
            put_bytes(out, Some(key));
            put_bytes(out, value);
        }

        self.written_end = offset + 1;
        self.end = offset + 1;
    }

    /// Begins a batch whose first record will be this row, and leaves room for its header.
    fn begin(
        &mut self,
        rows: &RecordColumns<'_>,
        origins: &OriginColumns<'_>,
        row: usize,
        original_base: i64,
        offset: i64,
    ) {
        self.close();
        let leader_epoch = rows.times.epoch(row);
        self.bridge(offset, leader_epoch);

        let timestamp = rows.times.timestamp(row);
        let is_for_log = self.log_epoch.is_some();
        let producer =
            if is_for_log { NO_PRODUCER } else { origins.producer(row, (offset - original_base) as i32) };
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
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            base_sequence: producer.base_sequence,
            records_count: 0,
        };

        self.open = Some(OpenBatch { start: self.bytes.len(), original_base, header });
        self.bytes.extend_from_slice(&[0; HEADER_LEN]);
    }

    /// Ends the open batch, if there is one, by writing its header.
    fn close(&mut self) {
        if let Some(open) = self.open.take() {
            write_header(&open.header, self.bytes.get_mut(open.start..).unwrap_or_default());
        }
    }

    /// In a log, fills the gap before a batch of `epoch`.
    fn bridge(&mut self, to: i64, epoch: i32) {
        if let Some(last) = self.log_epoch {
            self.fill(to);
            self.log_epoch = Some(last.max(epoch));
        }
    }

    /// Covers the offsets up to `to` with empty batches. It may take several, because an offset delta has 32 bits.
    fn fill(&mut self, to: i64) {
        while self.written_end < to {
            let delta = (to - self.written_end - 1).min(i64::from(i32::MAX - 1));
            self.bytes.extend_from_slice(&filler(
                self.written_end,
                delta as i32,
                self.log_epoch.unwrap_or(-1),
            ));
            self.written_end += delta + 1;
        }
    }

    /// Reaches `end` with a commit marker of no producer, which consumers skip. KafkaJS would not get past an empty batch.
    fn mark_end(&mut self) {
        if self.written_end < self.end {
            self.bytes.extend_from_slice(&skip(self.end - 1, 0, -1));
        }
    }

    pub fn finish(self) -> Bytes {
        self.into_buffer().into()
    }

    /// Returns the batches, the last of which ends at `end`.
    pub fn into_buffer(mut self) -> Vec<u8> {
        self.close();
        // `wrong::is` holds only in a test that plants the bug.
        if !wrong::is(Rule::LastEmptyBatchMissing) {
            if self.log_epoch.is_some() { self.fill(self.end) } else { self.mark_end() }
        }
        self.bytes.shrink_to_fit();
        self.bytes
    }
}
