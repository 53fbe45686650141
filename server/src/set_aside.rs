//! Turns logs that were set aside into batches that a producer could send, for `lipno cluster set-aside`.
//!
//! Invariant: keys, values, headers and timestamps stay byte for byte, and records of aborted transactions never come back.

use crate::http::auth::rights::topic_name;
use bytes::Bytes;
use metadata::Image;
use protocol::primitive::{put_varint, put_varlong, varint_decode, varlong_decode};
use protocol::records::builder::assemble;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Marker};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use storage::LogError;
use storage::set_aside::read::{FolderBatches, SoundBatch};
use storage::set_aside::{KeptLog, UNKNOWN_END};

/// Small batches are joined up to this size, because each one waits for a sync.
const BATCH_BYTES: usize = 512 << 10;
const UNPACKED_BYTES_MAX: usize = 256 << 20;

/// A log that is set aside, as the operator sees it.
#[derive(Debug, Serialize, Deserialize)]
pub struct SetAsideEntry {
    /// The topic's id, if its name is no longer known.
    pub topic: String,
    pub partition: i32,
    /// The offsets that are given back, unless all are asked for.
    pub offsets: Range<i64>,
    /// The partition may lack them. Otherwise they wait until their files are seen in the lake.
    pub is_cut: bool,
    pub folder: String,
}

fn usual_offsets(log: &KeptLog) -> Range<i64> {
    let kept = log.offsets;
    let start = if kept.has_cut_records() { kept.cut_from } else { kept.start };
    start..kept.end
}

impl SetAsideEntry {
    pub fn offsets_text(&self) -> String {
        match self.offsets {
            Range { start, end: UNKNOWN_END } => format!("{start} and later"),
            Range { start, end } => format!("{start} to {}", end - 1),
        }
    }

    pub fn of(image: &Image, log: &KeptLog) -> SetAsideEntry {
        SetAsideEntry {
            topic: topic_name(image, log.id.topic).cloned().unwrap_or_else(|| log.id.topic.to_string()),
            partition: log.id.partition.0,
            offsets: usual_offsets(log),
            is_cut: log.offsets.has_cut_records(),
            folder: log.folder.display().to_string(),
        }
    }
}

impl fmt::Display for SetAsideEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offsets {} of {}-{}", self.offsets_text(), self.topic, self.partition)
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct GivenBack {
    pub records: i64,
    /// Left out, because the log ends before their transactions do.
    pub undecided_records: i64,
    /// The folder has no sound batch for these.
    pub unreadable_offsets: i64,
}

/// Reads one log. All calls block on the disk.
pub struct ReturningRecords {
    batches: FolderBatches,
    unread: Range<i64>,
    /// By producer and offset, whether a marker commits.
    markers: BTreeMap<i64, BTreeMap<i64, bool>>,
    takes_undecided: bool,
    pub counts: GivenBack,
}

impl ReturningRecords {
    /// `takes_all`: also the records that the table should have, and those of open transactions. It adds to `counts`.
    pub fn open(log: &KeptLog, takes_all: bool, counts: GivenBack) -> Result<ReturningRecords, LogError> {
        let unread = if takes_all { log.offsets.start..log.offsets.end } else { usual_offsets(log) };

        let mut markers = BTreeMap::<i64, BTreeMap<i64, bool>>::new();
        let mut first_pass = FolderBatches::open(&log.folder, unread.clone())?;
        while let Some(SoundBatch { header, bytes }) = first_pass.next_batch()? {
            if let Some(marker) = Marker::of_batch(&header, &bytes) {
                markers.entry(header.producer_id).or_default().insert(header.base_offset, marker.is_commit);
            }
        }

        let batches = FolderBatches::open(&log.folder, unread.clone())?;
        Ok(ReturningRecords { batches, unread, markers, takes_undecided: takes_all, counts })
    }

    fn is_wanted(&mut self, header: &BatchHeader) -> bool {
        if header.is_control() || !header.is_transactional() {
            return !header.is_control();
        }

        let marker =
            self.markers.get(&header.producer_id).and_then(|own| own.range(header.base_offset..).next());
        if marker.is_none() && !self.takes_undecided {
            self.counts.undecided_records += i64::from(header.records_count);
        }
        marker.map_or(self.takes_undecided, |(_, is_commit)| *is_commit)
    }

    pub fn next_batch(&mut self) -> Result<Option<Bytes>, LogError> {
        let mut joined = JoinedBatch::default();
        while joined.records.len() < BATCH_BYTES && !self.unread.is_empty() {
            let batch = self.batches.next_batch()?;
            let from = self.unread.start;
            let found_at = batch.as_ref().map_or(self.unread.end, |batch| batch.header.base_offset);
            if found_at != UNKNOWN_END {
                self.counts.unreadable_offsets += (found_at - from).max(0);
            }
            self.unread.start = batch.as_ref().map_or(self.unread.end, |batch| batch.header.next_offset());

            if let Some(batch) = batch.filter(|batch| self.is_wanted(&batch.header))
                && joined.add(&batch, from).is_none()
            {
                self.counts.unreadable_offsets += i64::from(batch.header.records_count);
            }
        }

        self.counts.records += i64::from(joined.count);
        Ok(joined.finish())
    }
}

/// Records without a producer, numbered from 0.
#[derive(Default)]
struct JoinedBatch {
    records: Vec<u8>,
    count: i32,
    first_timestamp: Option<i64>,
    max_timestamp: Option<i64>,
}

impl JoinedBatch {
    /// Adds a batch's records from the offset `from` on; `None` if they cannot be decoded.
    fn add(&mut self, SoundBatch { header, bytes }: &SoundBatch, from: i64) -> Option<()> {
        let codec = Codec::from_bits(header.codec_bits()).ok()?;
        let plain = codec.decompress(bytes.get(HEADER_LEN..)?, UNPACKED_BYTES_MAX).ok()?;
        let mut rest = plain.as_slice();
        let mut head = Vec::new();

        for _ in 0..header.records_count {
            let (len, len_bytes) = varint_decode(rest).ok()?;
            let (record, later) = rest.get(len_bytes..)?.split_at_checked(usize::try_from(len).ok()?)?;
            let (time_delta, time_bytes) = varlong_decode(record.get(1..)?).ok()?;
            let (offset_delta, offset_bytes) = varint_decode(record.get(1 + time_bytes..)?).ok()?;
            let content = record.get(1 + time_bytes + offset_bytes..)?;
            rest = later;
            if header.base_offset + i64::from(offset_delta) < from {
                continue;
            }

            let timestamp = if header.is_log_append_time() {
                header.max_timestamp
            } else {
                header.base_timestamp.wrapping_add(time_delta)
            };
            head.clear();
            head.push(0);
            put_varlong(&mut head, timestamp.wrapping_sub(*self.first_timestamp.get_or_insert(timestamp)));
            put_varint(&mut head, self.count);

            put_varint(&mut self.records, (head.len() + content.len()) as i32);
            self.records.extend_from_slice(&head);
            self.records.extend_from_slice(content);
            self.count += 1;
            self.max_timestamp = self.max_timestamp.max(Some(timestamp));
        }
        Some(())
    }

    /// `None` without records.
    fn finish(self) -> Option<Bytes> {
        let header = BatchHeader {
            base_offset: 0,
            batch_length: 0,
            leader_epoch: -1,
            magic: 2,
            crc: 0,
            attributes: 0,
            last_offset_delta: self.count - 1,
            base_timestamp: self.first_timestamp?,
            max_timestamp: self.max_timestamp?,
            producer_id: -1,
            producer_epoch: -1,
            base_sequence: -1,
            records_count: self.count,
        };
        Some(assemble(&header, &self.records))
    }
}
