//! The parts of rows that consumers get, and their sums.
//!
//! A sum is the count of a partition's rows and the 128-bit sum of their XXH64 hashes. It does not depend on how the rows are
//! spread over files, so whatever replaces files must give the same sums.
//!
//! The sums take a header's name as `kafka_headers` shows it, so that brokers of all versions agree on them.
//! `HeaderNameSum` covers the bytes behind a U+FFFD.

use crate::row_error::{self, RowError};
use crate::schema;
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, BinaryArray, Int32Array, RecordBatch, StringArray, TimestampMicrosecondArray};
use parquet::file::metadata::ParquetMetaData;
use protocol::records::BatchHeader;
use std::collections::BTreeMap;
use std::ops::Range;
use twox_hash::XxHash64;

/// Footer key: `partition:rows:sum in hex` for each partition, with commas.
pub const SUMS: &str = "lipno.row.sums";
pub const OTHER_COLUMNS: &str = "it has other columns than every table of a topic";

/// The columns of a batch that tell each record's offset, timestamp and leader epoch.
pub struct TimeColumns<'a> {
    pub offsets: &'a [i64],
    pub epochs: &'a Int32Array,
    timestamps: &'a TimestampMicrosecondArray,
    errors: &'a StringArray,
}

impl<'a> TimeColumns<'a> {
    pub fn of(batch: &'a RecordBatch) -> Option<TimeColumns<'a>> {
        let column = |name| batch.column_by_name(name);
        Some(TimeColumns {
            offsets: column(schema::OFFSET)?.as_primitive_opt::<Int64Type>()?.values(),
            epochs: column(schema::LEADER_EPOCH)?.as_primitive_opt::<Int32Type>()?,
            timestamps: column(schema::TIMESTAMP)?.as_primitive_opt::<TimestampMicrosecondType>()?,
            errors: column(schema::ERROR)?.as_string_opt::<i32>()?,
        })
    }

    /// The `kafka_error` of a row without a timestamp. Only in such a row can it say that the row stands for an undecodable
    /// batch, or hold a timestamp that overflows as microseconds.
    #[inline]
    fn error(&self, row: usize) -> Option<&str> {
        (self.timestamps.is_null(row) && self.errors.is_valid(row)).then(|| self.errors.value(row))
    }

    /// The record's timestamp in milliseconds; -1 if it has none.
    #[inline]
    pub fn timestamp(&self, row: usize) -> i64 {
        if self.timestamps.is_valid(row) {
            return self.timestamps.value(row) / 1000;
        }
        self.error(row).and_then(|error| RowError::parse(error).timestamp_ms).unwrap_or(-1)
    }

    /// The record's leader epoch; -1 if it has none.
    #[inline]
    pub fn epoch(&self, row: usize) -> i32 {
        if self.epochs.is_valid(row) { self.epochs.value(row) } else { -1 }
    }
}

/// The columns of a batch that records are rebuilt from, which are all that a sum covers.
pub struct RecordColumns<'a> {
    pub times: TimeColumns<'a>,
    partitions: &'a [i32],
    keys: &'a BinaryArray,
    values: &'a BinaryArray,
    header_ends: &'a [i32],
    header_keys: &'a StringArray,
    /// The names that were sent with other bytes than `header_keys` has, by their places there.
    sent_names: BTreeMap<usize, Vec<u8>>,
    header_values: &'a BinaryArray,
}

#[inline]
fn blob(column: &BinaryArray, index: usize) -> Option<&[u8]> {
    column.is_valid(index).then(|| column.value(index))
}

/// Mixes bytes, or a null, into a hash.
#[inline]
fn mix_bytes(seed: u64, bytes: Option<&[u8]>) -> u64 {
    match bytes {
        Some(bytes) => XxHash64::oneshot(seed, bytes),
        None => mix(seed, 0),
    }
}

/// Mixes a number into a hash. With one seed, no two numbers give the same result.
#[inline]
fn mix(seed: u64, number: i64) -> u64 {
    let mixed = (seed ^ number as u64).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

impl<'a> RecordColumns<'a> {
    /// The records as they were sent; `None` if the batch lacks a column.
    pub fn of(batch: &'a RecordBatch) -> Option<RecordColumns<'a>> {
        let mut rows = RecordColumns::as_shown(batch)?;
        let shown = rows.header_keys;
        if !has_replacement(shown.value_data()) {
            return Some(rows);
        }

        // A header's name that is no UTF-8 is shown with U+FFFD, and the row's error has its bytes.
        for (row, error) in rows.times.errors.iter().enumerate() {
            let Some(error) = error.map(RowError::parse).filter(RowError::has_header_names) else { continue };
            let places = rows.header_places(row);
            let names = error.header_names(places.clone().map(|at| shown.value(at)));
            for (place, name) in places.zip(names) {
                if name != shown.value(place).as_bytes() {
                    rows.sent_names.insert(place, name);
                }
            }
        }
        Some(rows)
    }

    /// The records with the header names that engines see in `kafka_headers`.
    fn as_shown(batch: &'a RecordBatch) -> Option<RecordColumns<'a>> {
        let column = |name| batch.column_by_name(name);
        let headers = column(schema::HEADERS)?.as_list_opt::<i32>()?;
        let [header_keys, header_values] = headers.values().as_struct_opt()?.columns() else { return None };
        Some(RecordColumns {
            times: TimeColumns::of(batch)?,
            partitions: column(schema::PARTITION)?.as_primitive_opt::<Int32Type>()?.values(),
            keys: column(schema::KEY)?.as_binary_opt::<i32>()?,
            values: column(schema::VALUE)?.as_binary_opt::<i32>()?,
            header_ends: headers.value_offsets(),
            header_keys: header_keys.as_string_opt::<i32>()?,
            sent_names: BTreeMap::new(),
            header_values: header_values.as_binary_opt::<i32>()?,
        })
    }

    #[inline]
    pub fn partition(&self, row: usize) -> Option<i32> {
        self.partitions.get(row).copied()
    }

    #[inline]
    pub fn key(&self, row: usize) -> Option<&'a [u8]> {
        blob(self.keys, row)
    }

    #[inline]
    pub fn value(&self, row: usize) -> Option<&'a [u8]> {
        blob(self.values, row)
    }

    /// Where a row's headers are among those of all rows.
    #[inline]
    fn header_places(&self, row: usize) -> Range<usize> {
        let end = |row: usize| self.header_ends.get(row).map_or(0, |end| *end as usize);
        end(row)..end(row + 1)
    }

    #[inline]
    pub fn headers(&self, row: usize) -> impl ExactSizeIterator<Item = (&[u8], Option<&[u8]>)> {
        self.header_places(row).map(|at| {
            let shown = self.header_keys.value(at).as_bytes();
            (self.sent_names.get(&at).map_or(shown, Vec::as_slice), blob(self.header_values, at))
        })
    }

    /// Header and bytes of the batch that the row stands for, because it could not be decoded.
    #[inline]
    pub fn undecodable_batch(&self, row: usize) -> Option<(BatchHeader, &'a [u8])> {
        if !row_error::is_of_batch(self.times.error(row)?) {
            return None;
        }
        let bytes = self.value(row)?;
        let header = BatchHeader::read(bytes)?;
        (header.total_len() == Some(bytes.len())).then_some((header, bytes))
    }

    /// The hash of a record. Footers store sums of these, so it must never change.
    #[inline]
    pub fn hash(&self, row: usize, offset: i64) -> u64 {
        let mut hash = u64::from(self.undecodable_batch(row).is_some());
        hash = mix(hash, offset);
        hash = mix(hash, self.times.timestamp(row));
        hash = mix_bytes(hash, self.key(row));
        hash = mix_bytes(hash, self.value(row));

        for (name, value) in self.headers(row) {
            hash = mix_bytes(hash, Some(name));
            hash = mix_bytes(hash, value);
        }
        hash
    }
}

/// Whether the text has U+FFFD, the replacement character.
fn has_replacement(names: &[u8]) -> bool {
    memchr::memmem::find(names, "\u{fffd}".as_bytes()).is_some()
}

/// A sum of the rows that show U+FFFD in a header's name, with the names as they were sent. No footer has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HeaderNameSum(u128);

impl HeaderNameSum {
    /// Adds the rows that have one of these offsets; `None` if the batch lacks a column.
    pub fn add(&mut self, batch: &RecordBatch, offsets: &Range<i64>) -> Option<()> {
        let rows = RecordColumns::of(batch)?;
        if !has_replacement(rows.header_keys.value_data()) {
            return Some(());
        }

        let is_replaced = |at| has_replacement(rows.header_keys.value(at).as_bytes());
        for (row, offset) in rows.times.offsets.iter().enumerate() {
            if offsets.contains(offset) && rows.header_places(row).any(is_replaced) {
                // The 1 keeps `is_empty` right even for a hash of 0.
                self.0 += 1 + u128::from(rows.hash(row, *offset));
            }
        }
        Some(())
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct PartitionSum {
    rows: u64,
    hash_sum: u128,
}

/// The count of rows and the sum of their hashes, by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowSums(BTreeMap<i32, PartitionSum>);

impl RowSums {
    /// Adds the rows that have one of these offsets; `None` if the batch lacks a column.
    pub fn add(&mut self, batch: &RecordBatch, offsets: &Range<i64>) -> Option<()> {
        let rows = RecordColumns::as_shown(batch)?;

        let mut first_row = 0;
        for same_partition in rows.partitions.chunk_by(|left, right| left == right) {
            let end_row = first_row + same_partition.len();
            let mut sum = PartitionSum::default();
            for (row, offset) in (first_row..).zip(rows.times.offsets.get(first_row..end_row)?) {
                if offsets.contains(offset) {
                    sum.rows += 1;
                    sum.hash_sum += u128::from(rows.hash(row, *offset));
                }
            }

            self.add_partition(*same_partition.first()?, sum);
            first_row = end_row;
        }
        Some(())
    }

    /// A partition without rows gets no entry, so that the same rows always give equal maps.
    fn add_partition(&mut self, partition: i32, sum: PartitionSum) {
        if sum.rows > 0 {
            let total = self.0.entry(partition).or_default();
            total.rows = total.rows.wrapping_add(sum.rows);
            total.hash_sum = total.hash_sum.wrapping_add(sum.hash_sum);
        }
    }

    pub fn join(&mut self, other: &RowSums) {
        for (partition, sum) in &other.0 {
            self.add_partition(*partition, *sum);
        }
    }

    /// The sums that a footer has; `None` for a file of an earlier release.
    pub fn of_footer(file: &ParquetMetaData) -> Option<RowSums> {
        let pair = file.file_metadata().key_value_metadata()?.iter().find(|pair| pair.key == SUMS)?;

        let mut sums = RowSums::default();
        for part in pair.value.as_deref()?.split_terminator(',') {
            let mut fields = part.split(':');
            let partition = fields.next()?.parse().ok()?;
            let rows = fields.next()?.parse().ok()?;
            let hash_sum = u128::from_str_radix(fields.next()?, 16).ok()?;
            sums.add_partition(partition, PartitionSum { rows, hash_sum });
        }
        Some(sums)
    }

    /// The value of the footer key `SUMS`.
    pub fn text(&self) -> String {
        let parts =
            self.0.iter().map(|(partition, sum)| format!("{partition}:{}:{:x}", sum.rows, sum.hash_sum));
        parts.collect::<Vec<_>>().join(",")
    }
}

/// Every offset.
pub const ALL_OFFSETS: Range<i64> = i64::MIN..i64::MAX;
pub const SUMS_DIFFER: &str = "its rows differ from the sums in its footer";
