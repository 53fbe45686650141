//! The parts of rows that consumers get, and their sums.
//!
//! A sum is the count of a partition's rows and the 128-bit sum of their XXH64 hashes. It does not depend on how the rows are
//! spread over files, so whatever replaces files must give the same sums.
//!
//! The sums take a header's name as `kafka_headers` shows it, so that brokers of all versions agree on them. `NameSum` covers the
//! bytes behind a U+FFFD.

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

/// Offsets, times and leader epochs.
pub struct Times<'a> {
    pub offsets: &'a [i64],
    pub epochs: &'a Int32Array,
    timestamps: &'a TimestampMicrosecondArray,
    errors: &'a StringArray,
}

impl<'a> Times<'a> {
    pub fn of(batch: &'a RecordBatch) -> Option<Times<'a>> {
        let column = |name| batch.column_by_name(name);
        Some(Times {
            offsets: column(schema::OFFSET)?.as_primitive_opt::<Int64Type>()?.values(),
            epochs: column(schema::LEADER_EPOCH)?.as_primitive_opt::<Int32Type>()?,
            timestamps: column(schema::TIMESTAMP)?.as_primitive_opt::<TimestampMicrosecondType>()?,
            errors: column(schema::ERROR)?.as_string_opt::<i32>()?,
        })
    }

    /// The error of a row without a timestamp. Only such a row can stand for a batch, or have its time in there.
    #[inline]
    fn error(&self, row: usize) -> Option<&str> {
        (self.timestamps.is_null(row) && self.errors.is_valid(row)).then(|| self.errors.value(row))
    }

    /// In milliseconds; -1 if the record has none.
    #[inline]
    pub fn timestamp(&self, row: usize) -> i64 {
        match self.timestamps.is_valid(row) {
            true => self.timestamps.value(row) / 1000,
            false => self.error(row).and_then(|error| RowError::parse(error).timestamp_ms).unwrap_or(-1),
        }
    }

    #[inline]
    pub fn epoch(&self, row: usize) -> i32 {
        if self.epochs.is_valid(row) { self.epochs.value(row) } else { -1 }
    }

    /// Offset, timestamp and leader epoch of each row.
    pub fn all(&self) -> impl Iterator<Item = (i64, i64, i32)> {
        self.offsets.iter().enumerate().map(|(row, offset)| (*offset, self.timestamp(row), self.epoch(row)))
    }
}

/// All that a sum covers.
pub struct Stored<'a> {
    pub times: Times<'a>,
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
fn blob(all: &BinaryArray, at: usize) -> Option<&[u8]> {
    all.is_valid(at).then(|| all.value(at))
}

#[inline]
fn hash(seed: u64, bytes: Option<&[u8]>) -> u64 {
    match bytes {
        Some(bytes) => XxHash64::oneshot(seed, bytes),
        None => mix(seed, 0),
    }
}

/// Never gives the same for two values of `n` with one seed.
#[inline]
fn mix(seed: u64, n: i64) -> u64 {
    let mixed = (seed ^ n as u64).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 29)
}

impl<'a> Stored<'a> {
    /// The records as they were sent.
    pub fn of(batch: &'a RecordBatch) -> Option<Stored<'a>> {
        let mut rows = Stored::as_shown(batch)?;
        let shown = rows.header_keys;
        if !has_replacement(shown.value_data()) {
            return Some(rows);
        }

        for (row, error) in rows.times.errors.iter().enumerate() {
            let Some(error) = error.map(RowError::parse).filter(RowError::has_header_names) else { continue };
            let places = rows.header_places(row);
            let names = error.header_names(places.clone().map(|at| shown.value(at)));
            rows.sent_names
                .extend(places.zip(names).filter(|(at, name)| name != shown.value(*at).as_bytes()));
        }
        Some(rows)
    }

    /// With the names that engines see in `kafka_headers`.
    fn as_shown(batch: &'a RecordBatch) -> Option<Stored<'a>> {
        let column = |name| batch.column_by_name(name);
        let headers = column(schema::HEADERS)?.as_list_opt::<i32>()?;
        let [header_keys, header_values] = headers.values().as_struct_opt()?.columns() else { return None };
        Some(Stored {
            times: Times::of(batch)?,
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
    pub fn batch(&self, row: usize) -> Option<(BatchHeader, &'a [u8])> {
        let bytes =
            self.times.error(row).filter(|e| row_error::is_of_batch(e)).and_then(|_| self.value(row))?;
        BatchHeader::read(bytes).filter(|h| h.total_len() == Some(bytes.len())).map(|h| (h, bytes))
    }

    #[inline]
    pub fn hash(&self, row: usize, offset: i64) -> u64 {
        let seed = mix(mix(u64::from(self.batch(row).is_some()), offset), self.times.timestamp(row));
        let own = hash(hash(seed, self.key(row)), self.value(row));
        self.headers(row).fold(own, |seed, (key, value)| hash(hash(seed, Some(key)), value))
    }
}

fn has_replacement(names: &[u8]) -> bool {
    memchr::memmem::find(names, "\u{fffd}".as_bytes()).is_some()
}

/// A sum of the rows that show U+FFFD in a header's name, with the names as they were sent. No footer has it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NameSum(u128);

impl NameSum {
    /// As `Sums::add`.
    pub fn add(&mut self, batch: &RecordBatch, offsets: &Range<i64>) -> Option<()> {
        let rows = Stored::of(batch)?;
        if !has_replacement(rows.header_keys.value_data()) {
            return Some(());
        }

        let is_replaced = |at| has_replacement(rows.header_keys.value(at).as_bytes());
        for (row, offset) in rows.times.offsets.iter().enumerate() {
            if offsets.contains(offset) && rows.header_places(row).any(is_replaced) {
                self.0 += 1 + u128::from(rows.hash(row, *offset));
            }
        }
        Some(())
    }

    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// Row count and sum by partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sums(BTreeMap<i32, (u64, u128)>);

impl Sums {
    /// Adds the rows that have one of these offsets; `None` if the batch lacks a column.
    pub fn add(&mut self, batch: &RecordBatch, offsets: &Range<i64>) -> Option<()> {
        let (rows, mut from) = (Stored::as_shown(batch)?, 0);
        for run in rows.partitions.chunk_by(|a, b| a == b) {
            let (mut count, mut sum) = (0, 0u128);
            let own = (from..).zip(rows.times.offsets.get(from..from + run.len())?);
            for (row, offset) in own.filter(|(_, offset)| offsets.contains(offset)) {
                (count, sum) = (count + 1, sum + u128::from(rows.hash(row, *offset)));
            }
            self.add_one(*run.first()?, (count, sum));
            from += run.len();
        }
        Some(())
    }

    fn add_one(&mut self, partition: i32, (count, sum): (u64, u128)) {
        if count > 0 {
            let own = self.0.entry(partition).or_default();
            *own = (own.0.wrapping_add(count), own.1.wrapping_add(sum));
        }
    }

    pub fn join(&mut self, other: &Sums) {
        other.0.iter().for_each(|(partition, own)| self.add_one(*partition, *own));
    }

    /// `None` for a file of an earlier release.
    pub fn of_footer(file: &ParquetMetaData) -> Option<Sums> {
        let pair = file.file_metadata().key_value_metadata()?.iter().find(|p| p.key == SUMS)?;
        let mut sums = Sums::default();
        for part in pair.value.as_deref()?.split_terminator(',') {
            let mut fields = part.split(':');
            let (partition, count) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
            sums.add_one(partition, (count, u128::from_str_radix(fields.next()?, 16).ok()?));
        }
        Some(sums)
    }

    pub fn text(&self) -> String {
        let one = |(partition, (count, sum)): (&i32, &(u64, u128))| format!("{partition}:{count}:{sum:x}");
        self.0.iter().map(one).collect::<Vec<_>>().join(",")
    }
}

/// Every offset.
pub const ALL: Range<i64> = i64::MIN..i64::MAX;
pub const DIFFER: &str = "its rows differ from the sums in its footer";
