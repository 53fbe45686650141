//! Reads the records of Kafka batches into Arrow columns, by the invariants that `rows` states.
//!
//! Each record gives one row, and a control batch none. A batch that cannot be decoded gives one row with all of its bytes, so
//! that nothing is lost with the log. A row's *error* is its text in `kafka_error`.

use super::rows::RecordRows;
use crate::LakeError::{self, Damaged};
use crate::row_error::{self, AND, RowReason};
use crate::schema;
use arrow_array::types::{ArrowPrimitiveType, BinaryType, ByteArrayType, Int32Type, Int64Type, Utf8Type};
use arrow_array::{
    ArrayRef, GenericByteArray, Int32Array, Int64Array, ListArray, PrimitiveArray, StructArray,
    TimestampMicrosecondArray,
};
use arrow_buffer::{ArrowNativeType, Buffer, NullBufferBuilder, OffsetBuffer};
use arrow_schema::ArrowError;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Record, RecordIter};
use std::borrow::Cow;
use std::sync::Arc;

/// Batch attribute bits that do not describe a record: transactional, and the delete horizon that compaction adds later.
const BATCH_ONLY_ATTRIBUTES: i16 = 0x50;
/// About how many bytes a row takes in the columns of fixed size.
const FIXED_ROW_BYTES: usize = 64;
/// The timestamp of a record that has none.
const NO_TIMESTAMP: i64 = -1;

/// A nullable column of fixed-size values.
struct NumberColumn<T> {
    values: Vec<T>,
    nulls: NullBufferBuilder,
}

impl<T: ArrowNativeType> NumberColumn<T> {
    fn new() -> Self {
        NumberColumn { values: Vec::new(), nulls: NullBufferBuilder::new(0) }
    }

    fn push(&mut self, value: Option<T>) {
        self.values.push(value.unwrap_or_default());
        self.nulls.append(value.is_some());
    }

    fn push_repeated(&mut self, value: Option<T>, rows: usize) {
        self.values.resize(self.values.len() + rows, value.unwrap_or_default());
        match value {
            Some(_) => self.nulls.append_n_non_nulls(rows),
            None => self.nulls.append_n_nulls(rows),
        }
    }

    fn truncate(&mut self, rows: usize) {
        self.values.truncate(rows);
        self.nulls.truncate(rows);
    }

    fn take<A: ArrowPrimitiveType<Native = T>>(&mut self) -> Result<PrimitiveArray<A>, ArrowError> {
        PrimitiveArray::try_new(take_and_reserve(&mut self.values).into(), self.nulls.finish())
    }
}

/// A nullable column of byte strings.
struct BytesColumn {
    data: Vec<u8>,
    /// A 0, and then where each value ends in `data`.
    ends: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl BytesColumn {
    fn new() -> BytesColumn {
        BytesColumn { data: Vec::new(), ends: vec![0], nulls: NullBufferBuilder::new(0) }
    }

    fn len(&self) -> usize {
        self.ends.len() - 1
    }

    fn push(&mut self, value: Option<&[u8]>) {
        if let Some(value) = value {
            self.data.extend_from_slice(value);
        }
        // Bounded by what one `RowBuilder` holds: callers empty it at `ENCODE_BYTES`.
        self.ends.push(self.data.len() as i32);
        self.nulls.append(value.is_some());
    }

    fn truncate(&mut self, rows: usize) {
        self.ends.truncate(rows + 1);
        self.data.truncate(self.ends.last().map_or(0, |end| *end as usize));
        self.nulls.truncate(rows);
    }

    fn take<A: ByteArrayType<Offset = i32>>(&mut self) -> Result<GenericByteArray<A>, ArrowError> {
        let offsets = take_offsets(&mut self.ends);
        let data = Buffer::from_vec(take_and_reserve(&mut self.data));
        GenericByteArray::try_new(offsets, data, self.nulls.finish())
    }
}

/// Takes Arrow offsets, and leaves the 0 with which the next ones begin.
fn take_offsets(ends: &mut Vec<i32>) -> OffsetBuffer<i32> {
    let offsets = take_and_reserve(ends);
    ends.push(0);
    OffsetBuffer::new(offsets.into())
}

/// Takes a column's values and leaves room for a few more, so that the next ones are not copied as they grow.
fn take_and_reserve<T>(values: &mut Vec<T>) -> Vec<T> {
    let next = Vec::with_capacity(values.len() / 8 * 9);
    std::mem::replace(values, next)
}

/// Collects the records of batches in the columns that every topic table has.
pub struct RowBuilder {
    partition: i32,
    /// The partition of each row that was added before the current partition began.
    earlier_partitions: Vec<i32>,
    /// Records below this offset are left out, because a range may start inside a batch.
    start_offset: i64,
    offset: Vec<i64>,
    timestamp: NumberColumn<i64>,
    append_time: Vec<i64>,
    leader_epoch: Vec<i32>,
    attributes: Vec<i32>,
    base_offset: Vec<i64>,
    producer_id: NumberColumn<i64>,
    producer_epoch: NumberColumn<i32>,
    base_sequence: NumberColumn<i32>,
    /// The few rows that have an error, with its text.
    errors: Vec<RowReason>,
    /// The rows that stand for a whole batch.
    undecodable: Vec<usize>,
    key: BytesColumn,
    value: BytesColumn,
    /// A 0, and then where each row's headers end in the next two columns.
    header_ends: Vec<i32>,
    header_key: BytesColumn,
    header_value: BytesColumn,
}

impl RowBuilder {
    pub fn new(partition: i32, start_offset: i64) -> RowBuilder {
        RowBuilder {
            partition,
            earlier_partitions: Vec::new(),
            start_offset,
            offset: Vec::new(),
            timestamp: NumberColumn::new(),
            append_time: Vec::new(),
            leader_epoch: Vec::new(),
            attributes: Vec::new(),
            base_offset: Vec::new(),
            producer_id: NumberColumn::new(),
            producer_epoch: NumberColumn::new(),
            base_sequence: NumberColumn::new(),
            errors: Vec::new(),
            undecodable: Vec::new(),
            key: BytesColumn::new(),
            value: BytesColumn::new(),
            header_ends: vec![0],
            header_key: BytesColumn::new(),
            header_value: BytesColumn::new(),
        }
    }

    /// Rows of another partition follow, from this offset on.
    pub fn begin_partition(&mut self, partition: i32, start_offset: i64) {
        self.earlier_partitions.resize(self.rows(), self.partition);
        self.partition = partition;
        self.start_offset = start_offset;
    }

    pub fn rows(&self) -> usize {
        self.offset.len()
    }

    /// About how many bytes the columns hold.
    pub fn bytes(&self) -> usize {
        let blobs = [&self.key, &self.value, &self.header_key, &self.header_value];
        blobs.iter().map(|column| column.data.len()).sum::<usize>() + FIXED_ROW_BYTES * self.rows()
    }

    /// Adds the rows of one batch (its header and all its bytes), appended at `append_ms`.
    pub fn push(&mut self, header: &BatchHeader, batch: &[u8], append_ms: i64) {
        if header.is_control() {
            return;
        }

        let first_row = self.rows();
        if let Err(reason) = self.push_records(header, batch) {
            self.truncate(first_row);
            self.push_undecodable(header, batch, &reason.to_string());
        }
        self.fill_batch_columns(header, append_ms, self.rows() - first_row);
    }

    /// Fills, for the last `batch_rows` rows, the columns that are the same for a whole batch.
    fn fill_batch_columns(&mut self, header: &BatchHeader, append_ms: i64, batch_rows: usize) {
        let rows = self.rows();
        self.append_time.resize(rows, append_ms.saturating_mul(1000));
        self.leader_epoch.resize(rows, header.leader_epoch);
        self.attributes.resize(rows, i32::from(header.attributes & !BATCH_ONLY_ATTRIBUTES));
        self.base_offset.resize(rows, header.base_offset);

        let has_producer = header.has_producer();
        self.producer_id.push_repeated(has_producer.then_some(header.producer_id), batch_rows);
        self.producer_epoch
            .push_repeated(has_producer.then_some(i32::from(header.producer_epoch)), batch_rows);
        self.base_sequence.push_repeated(has_producer.then_some(header.base_sequence), batch_rows);
    }

    /// Checks and decompresses a batch, and adds its records. After an error the caller must take back their rows.
    fn push_records(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<(), LakeError> {
        if !header.crc_matches(batch) {
            return Err(Damaged("its checksum (CRC) is wrong".into()));
        }

        let compressed = batch.get(HEADER_LEN..).unwrap_or_default();
        let plain = match Codec::from_bits(header.codec_bits()).map_err(LakeError::damaged)? {
            Codec::None => Cow::Borrowed(compressed),
            codec => Cow::Owned(codec.decompress(compressed, DECOMPRESSED_MAX).map_err(LakeError::damaged)?),
        };

        let mut records = RecordIter::new(&plain, header.records_count);
        let mut previous_delta = -1;
        for record in records.by_ref() {
            let record = record.map_err(LakeError::damaged)?;
            if record.offset_delta <= previous_delta || record.offset_delta > header.last_offset_delta {
                return Err(Damaged(
                    format!("offset delta {} follows {previous_delta}", record.offset_delta).into(),
                ));
            }
            previous_delta = record.offset_delta;
            self.push_record(header, &record)?;
        }

        match records.remaining() {
            0 => Ok(()),
            extra => Err(Damaged(format!("{extra} bytes follow its last record").into())),
        }
    }

    fn push_record(&mut self, header: &BatchHeader, record: &Record<'_>) -> Result<(), LakeError> {
        let offset = header.base_offset.saturating_add(i64::from(record.offset_delta));
        if offset < self.start_offset {
            return Ok(());
        }

        self.offset.push(offset);
        self.push_timestamp(header, record.timestamp_delta);
        self.key.push(record.key);
        self.value.push(record.value);
        self.push_headers(record)
    }

    /// Adds a record's timestamp in microseconds. One that overflows is null, and gives the row an error.
    #[inline(always)]
    fn push_timestamp(&mut self, header: &BatchHeader, delta_ms: i64) {
        let millis = if header.is_log_append_time() {
            Some(header.max_timestamp)
        } else {
            header.base_timestamp.checked_add(delta_ms)
        };
        let micros = millis.and_then(|millis| millis.checked_mul(1000));
        if micros.is_none() {
            // The error quotes the sum of both arguments, so that the timestamp can be restored from it.
            self.add_error(match millis {
                Some(millis) => row_error::of_timestamp(millis, 0),
                None => row_error::of_timestamp(header.base_timestamp, delta_ms),
            });
        }
        self.timestamp.push(if millis == Some(NO_TIMESTAMP) { None } else { micros });
    }

    #[inline(always)]
    fn push_headers(&mut self, record: &Record<'_>) -> Result<(), LakeError> {
        let mut has_changed_name = false;
        for header in record.headers() {
            let (key, value) = header.map_err(LakeError::damaged)?;
            // A name is copied only to replace bytes that are not UTF-8.
            has_changed_name |= matches!(key, Cow::Owned(_));
            self.header_key.push(Some(key.as_bytes()));
            self.header_value.push(value);
        }
        self.header_ends.push(self.header_key.len() as i32);

        if has_changed_name {
            self.add_error(row_error::of_header_names(record));
        }
        Ok(())
    }

    /// Adds to the error of the last row.
    #[cold]
    fn add_error(&mut self, text: String) {
        let row = self.rows() - 1;
        match self.errors.last_mut().filter(|last| last.row == row) {
            Some(error) => error.text.extend([AND, &text]),
            None => self.errors.push(RowReason { row, text }),
        }
    }

    /// Takes back rows of a batch that turned out to be broken. The columns of the whole batch do not have them yet.
    fn truncate(&mut self, rows: usize) {
        self.offset.truncate(rows);
        self.timestamp.truncate(rows);
        self.errors.retain(|error| error.row < rows);
        self.key.truncate(rows);
        self.value.truncate(rows);

        self.header_ends.truncate(rows + 1);
        let headers = self.header_ends.last().map_or(0, |end| *end as usize);
        self.header_key.truncate(headers);
        self.header_value.truncate(headers);
    }

    /// Adds the one row that stands for a broken batch, with the batch's bytes as its value.
    fn push_undecodable(&mut self, header: &BatchHeader, batch: &[u8], reason: &str) {
        let row = self.rows();
        self.undecodable.push(row);
        let text = row_error::of_batch(header.base_offset, header.last_offset(), reason);
        self.errors.push(RowReason { row, text });

        self.offset.push(header.base_offset.max(self.start_offset));
        self.timestamp.push(None);
        self.key.push(None);
        self.value.push(Some(batch));
        self.header_ends.push(self.header_key.len() as i32);
    }

    /// Returns the rows so far and resets the builder, keeping its capacity.
    pub fn take(&mut self) -> Result<RecordRows, ArrowError> {
        let mut partitions = std::mem::take(&mut self.earlier_partitions);
        partitions.resize(self.rows(), self.partition);
        let timestamps: TimestampMicrosecondArray = self.timestamp.take()?;
        let append_times = TimestampMicrosecondArray::from(take_and_reserve(&mut self.append_time));

        Ok(RecordRows {
            partition: Arc::new(Int32Array::from(partitions)),
            offsets: take_and_reserve(&mut self.offset).into(),
            timestamp: Arc::new(timestamps.with_timezone("UTC")),
            append_time: Arc::new(append_times.with_timezone("UTC")),
            leader_epochs: take_and_reserve(&mut self.leader_epoch).into(),
            attributes: take_and_reserve(&mut self.attributes),
            base_offset: Arc::new(Int64Array::from(take_and_reserve(&mut self.base_offset))),
            producer_id: Arc::new(self.producer_id.take::<Int64Type>()?),
            producer_epoch: Arc::new(self.producer_epoch.take::<Int32Type>()?),
            base_sequence: Arc::new(self.base_sequence.take::<Int32Type>()?),
            errors: std::mem::take(&mut self.errors),
            undecodable: std::mem::take(&mut self.undecodable),
            key: Arc::new(self.key.take::<BinaryType>()?),
            value: self.value.take()?,
            headers: Arc::new(self.take_headers()?),
        })
    }

    fn take_headers(&mut self) -> Result<ListArray, ArrowError> {
        let offsets = take_offsets(&mut self.header_ends);
        let keys: ArrayRef = Arc::new(self.header_key.take::<Utf8Type>()?);
        let values: ArrayRef = Arc::new(self.header_value.take::<BinaryType>()?);

        let pairs = StructArray::try_new(schema::HEADER_FIELDS.clone(), vec![keys, values], None)?;
        ListArray::try_new(schema::HEADER.clone(), offsets, Arc::new(pairs), None)
    }
}
