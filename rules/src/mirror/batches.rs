//! Turns the source's answer to a `read_committed` fetch into batches for the log.
//!
//! Invariants:
//! - A batch is used only if its checksum is right and it lies below the answer's last stable offset.
//! - Offsets are skipped only up to a batch that arrived whole, because an empty answer may mean a quota.
//! - The result has no gaps, producers or transactions.

use protocol::Records;
use protocol::message::k01_fetch::response::{AbortedTransaction, PartitionData};
use protocol::records::builder::write_header;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::rewrite::{from_offset, skip, without_producer};
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Marker};
use std::borrow::Cow;
use std::collections::BTreeSet;
use wrong::Rule;

/// Where a batch has its format, and a message of the formats 0 and 1, too.
const MAGIC_AT: usize = 16;
/// No log has a higher offset, and the skips up to this one take 40 MB.
pub(super) const OFFSET_MAX: i64 = 1 << 50;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AnswerFault {
    #[error("the source's batch at offset {0} is damaged: {1}")]
    Damaged(i64, String),
    #[error("the source has the message format of Kafka before 0.11 at offset {0}, which is not copied")]
    OldFormat(i64),
}

/// A whole batch of an answer.
pub(super) struct SourceBatch<'a> {
    pub header: BatchHeader,
    pub bytes: &'a [u8],
    /// It has records, and they were not aborted.
    pub is_committed: bool,
}

impl<'a> SourceBatch<'a> {
    fn damaged(&self, why: impl ToString) -> AnswerFault {
        AnswerFault::Damaged(self.header.base_offset, why.to_string())
    }
}

/// A batch's records, decompressed.
pub(super) fn plain_records<'a>(header: &BatchHeader, batch: &'a [u8]) -> Result<Cow<'a, [u8]>, String> {
    let packed = batch.get(HEADER_LEN..).unwrap_or_default();
    match Codec::from_bits(header.codec_bits()).map_err(|e| e.to_string())? {
        Codec::None => Ok(Cow::Borrowed(packed)),
        codec => codec.decompress(packed, DECOMPRESSED_MAX).map(Cow::Owned).map_err(|e| e.to_string()),
    }
}

/// Walks the batches of one partition's answer.
pub(super) struct SourceBatches<'a> {
    rest: &'a [u8],
    /// The earliest last.
    aborted: Vec<&'a AbortedTransaction>,
    aborting: BTreeSet<i64>,
    last_stable: i64,
    /// The offset that was asked for, and then the end of the batch before.
    end: i64,
    is_first: bool,
}

impl<'a> SourceBatches<'a> {
    pub fn new(answer: &'a PartitionData, asked: i64) -> SourceBatches<'a> {
        let mut aborted = Vec::from_iter(answer.aborted_transactions.iter().flatten());
        aborted.sort_by_key(|txn| std::cmp::Reverse(txn.first_offset));

        SourceBatches {
            rest: if let Some(Records::Bytes(bytes)) = &answer.records { bytes } else { &[] },
            aborted,
            aborting: BTreeSet::new(),
            last_stable: answer.last_stable_offset,
            end: asked,
            is_first: true,
        }
    }

    /// `None` at the end of the answer, which may have a part of a batch.
    pub fn next(&mut self) -> Result<Option<SourceBatch<'a>>, AnswerFault> {
        let damaged = |why: &str| AnswerFault::Damaged(self.end, why.into());
        match self.rest.get(MAGIC_AT) {
            None | Some(2) => {}
            Some(0 | 1) => return Err(AnswerFault::OldFormat(self.end)),
            Some(_) => return Err(damaged("its format is unknown")),
        }

        let Some(header) = BatchHeader::read(self.rest) else { return Ok(None) };
        let len = header.total_len().ok_or_else(|| damaged("its length is wrong"))?;
        let Some((bytes, rest)) = self.rest.split_at_checked(len) else { return Ok(None) };
        if !header.crc_matches(bytes) && !wrong::is(Rule::BadChecksumReplaced) {
            return Err(damaged("its checksum is wrong"));
        }

        // No checksum covers the base offset.
        let follows = header.base_offset >= if self.is_first { 0 } else { self.end };
        let is_placed = header.last_offset_delta >= 0 && header.next_offset() <= OFFSET_MAX;
        if !follows || !is_placed {
            return Err(damaged("its offsets are out of order"));
        }
        if header.next_offset() > self.last_stable {
            // Kafka reads its ends before the log, so the last batches may be newer than they are.
            let is_missed = self.is_first && self.end < self.last_stable;
            return if is_missed { Err(damaged("its offsets are beyond the log's end")) } else { Ok(None) };
        }

        self.rest = rest;
        self.end = header.next_offset();
        self.is_first = false;
        Ok(Some(SourceBatch { is_committed: self.is_committed(&header, bytes), header, bytes }))
    }

    fn is_committed(&mut self, header: &BatchHeader, batch: &[u8]) -> bool {
        while let Some(begun) = self.aborted.pop_if(|txn| txn.first_offset <= header.last_offset()) {
            self.aborting.insert(begun.producer_id);
        }

        let is_abort = Marker::of_batch(header, batch).is_some_and(|marker| !marker.is_commit);
        if is_abort && !wrong::is(Rule::AbortDropsNext) {
            self.aborting.remove(&header.producer_id);
        }

        let is_aborted = header.is_transactional() && self.aborting.contains(&header.producer_id);
        !header.is_control() && header.records_count > 0 && (!is_aborted || wrong::is(Rule::AbortedCopied))
    }
}

/// Adds the skips for the offsets [from, to). It may take several, because an offset delta has 32 bits.
pub fn skips(mut from: i64, to: i64, epoch: i32, out: &mut Vec<u8>) {
    let to = to.min(OFFSET_MAX);
    while from < to {
        let delta = (to - from - 1).min(i64::from(i32::MAX - 1));
        out.extend_from_slice(&skip(from, delta as i32, epoch));
        from += delta + 1;
    }
}

/// What `copy` has added.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Copied {
    /// The offset after the last batch.
    pub end: i64,
    pub records: u64,
    pub newest_ms: Option<i64>,
}

/// Adds the answer's batches from `log_end` on to `out`, in leader epoch `epoch`.
pub(super) fn copy(
    answer: &PartitionData,
    log_end: i64,
    epoch: i32,
    out: &mut Vec<u8>,
) -> Result<Copied, AnswerFault> {
    let mut batches = SourceBatches::new(answer, log_end);
    let mut copied = Copied { end: log_end, ..Copied::default() };
    let mut written = log_end;

    loop {
        let batch = match batches.next() {
            Ok(Some(batch)) => batch,
            Ok(None) => break,
            // The records before an old message are good. A damaged batch casts doubt on the offsets before it.
            Err(AnswerFault::OldFormat(_)) if copied.end > log_end => break,
            Err(fault) => return Err(fault),
        };

        copied.end = copied.end.max(batch.header.next_offset());
        if batch.is_committed && batch.header.next_offset() > written {
            skips(written, batch.header.base_offset, epoch, out);
            add(&batch, written, epoch, out)?;
            written = batch.header.next_offset();
            copied.records += batch.header.records_count as u64;
            copied.newest_ms = Some(batch.header.max_timestamp).filter(|ms| *ms >= 0).or(copied.newest_ms);
        }
    }

    if wrong::is(Rule::EmptyAnswerIsGap) && copied.end == log_end {
        copied.end = answer.last_stable_offset.max(log_end);
    }
    skips(written, copied.end, epoch, out);
    Ok(copied)
}

/// Adds a committed batch, without its records below `from`.
fn add(batch: &SourceBatch<'_>, from: i64, epoch: i32, out: &mut Vec<u8>) -> Result<(), AnswerFault> {
    let header =
        if wrong::is(Rule::SourceProducerKept) { batch.header } else { without_producer(&batch.header) };
    let header = BatchHeader { leader_epoch: epoch, ..header };

    if header.base_offset < from {
        let plain = plain_records(&header, batch.bytes).map_err(|why| batch.damaged(why))?;
        out.extend_from_slice(&from_offset(&header, &plain, from).map_err(|why| batch.damaged(why))?);
        return Ok(());
    }

    let start = out.len();
    out.extend_from_slice(batch.bytes);
    write_header(&header, out.get_mut(start..).unwrap_or_default());
    Ok(())
}
