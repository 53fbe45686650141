//! Validates a client's batch before any state changes: size, magic, CRC, counts, producer fields.
//!
//! Uncompressed batches are checked record by record. Compressed ones are checked only by header and CRC, unless the depth is
//! `Full` (`produce.validate=full`) or the header's max timestamp cannot be right; then they are decompressed within a bound.
//!
//! Called by the Produce handler before it takes the partition's lock.

use super::batch::{BatchHeader, HEADER_LEN};
use super::codec::{Codec, CodecError, DECOMPRESSED_MAX};
use super::record::RecordIter;

/// Most headers of one record that a client may send.
pub const HEADERS_PER_RECORD_MAX: i32 = 1_000;

/// How far compressed batches are looked into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    Header,
    Full,
}

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// `max.message.bytes`, the batch with its 12 bytes of overhead.
    pub batch_bytes_max: usize,
    pub records_max: i32,
    pub depth: Depth,
    /// Produce before version 7 may not carry zstd.
    pub zstd_allowed: bool,
    /// Every record needs a key, because compaction could never remove one without.
    pub needs_keys: bool,
    /// Records may not be older than this. Checked only where the records are walked.
    pub oldest_ms: i64,
}

/// The most faults reported for one batch. A client that resends the other records is told of the next ones.
pub const FAULTS_MAX: usize = 10_000;

/// A record that parses, but that the topic does not take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// Counted from 0 in the batch.
    pub index: i32,
    pub what: What,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    NoKey,
    TooOld,
    TooNew,
}

impl What {
    pub fn text(self) -> &'static str {
        match self {
            What::NoKey => "a compacted topic takes no record without a key",
            What::TooOld => "its timestamp is older than message.timestamp.before.max.ms allows",
            What::TooNew => "its timestamp is further ahead than message.timestamp.after.max.ms allows",
        }
    }
}

/// Why a batch is refused. The handler turns it into Kafka's code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    #[error("no record batch")]
    Missing,
    #[error("more than one record batch for the partition")]
    SeveralBatches,
    #[error("the batch's length does not match its bytes")]
    Length,
    #[error("magic {0} is not supported, only 2")]
    Magic(i8),
    #[error("the CRC does not match")]
    Crc,
    #[error("the batch has {0} bytes, max.message.bytes allows {1}")]
    TooLarge(usize, usize),
    #[error("record count {count} does not fit last offset delta {last_delta}")]
    Count { count: i32, last_delta: i32 },
    #[error("the base offset of a client's batch must be 0, not {0}")]
    BaseOffset(i64),
    #[error("clients may not write control batches")]
    Control,
    #[error("a batch with a producer id needs a sequence number and an epoch, a transactional one all three")]
    Producer,
    #[error("codec is not supported in this version")]
    Codec,
    #[error("clients may not claim log append time")]
    Timestamp,
    #[error("record {index}: {what}")]
    Record { index: i32, what: &'static str },
    /// Every record that the topic does not take, so that a client can send the others again.
    #[error("{} of the batch's records are refused, the first one is record {}: {}",
        .0.len(), .0.first().map_or(0, |f| f.index), .0.first().map_or("", |f| f.what.text()))]
    Records(Vec<Fault>),
    #[error("the records cannot be decompressed: {0}")]
    Decompress(String),
    /// No fault of the batch: it is to be checked again with a larger `Effort`.
    #[error("the batch decompresses to more than was allowed for now")]
    Effort,
}

/// Bytes of records that may still be decompressed or compressed. A few compressed bytes can cost a thousand times their size, so
/// a thread that serves others, too, bounds this for each request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort(pub usize);

impl Effort {
    /// Enough for any batch.
    pub const UNLIMITED: Effort = Effort(usize::MAX);

    /// Fails with `Invalid::Effort` if fewer bytes are left.
    pub fn spend(&mut self, bytes: usize) -> Result<(), Invalid> {
        self.0 = self.0.checked_sub(bytes).ok_or(Invalid::Effort)?;
        Ok(())
    }

    /// The records of a batch. One that fails is taken to have cost as much as it could.
    pub fn decompress(&mut self, codec: Codec, records: &[u8]) -> Result<Vec<u8>, Invalid> {
        let limit = self.0.min(DECOMPRESSED_MAX);
        let plain = codec.decompress(records, limit);
        self.0 -= plain.as_ref().map_or(limit, Vec::len);
        plain.map_err(|e| match e {
            CodecError::TooLarge(at) if at == limit && limit < DECOMPRESSED_MAX => Invalid::Effort,
            e => Invalid::Decompress(e.to_string()),
        })
    }
}

/// Checks the one batch in `bytes`, as a client sent it for one partition. If it is walked, `max_timestamp` of the
/// result is that of its records, as in Kafka; where `bytes` claim another, the caller stores them with this one.
pub fn validate(bytes: &[u8], limits: &Limits) -> Result<BatchHeader, Invalid> {
    validate_within(bytes, limits, &mut { Effort::UNLIMITED })
}

/// The same, with `Invalid::Effort` if it would have to decompress more than `effort` allows.
pub fn validate_within(bytes: &[u8], limits: &Limits, effort: &mut Effort) -> Result<BatchHeader, Invalid> {
    if bytes.is_empty() {
        return Err(Invalid::Missing);
    }
    // Old message sets carry their magic at the same byte; name that before any length is compared.
    if let Some(magic) = bytes.get(16).map(|b| *b as i8)
        && magic != 2
    {
        return Err(Invalid::Magic(magic));
    }
    let h = BatchHeader::read(bytes).ok_or(Invalid::Length)?;
    let total = h.total_len().ok_or(Invalid::Length)?;
    if total > bytes.len() {
        return Err(Invalid::Length);
    }
    if total < bytes.len() {
        return Err(Invalid::SeveralBatches);
    }
    if total > limits.batch_bytes_max {
        return Err(Invalid::TooLarge(total, limits.batch_bytes_max));
    }
    check_header(&h, limits)?;
    if !h.crc_matches(bytes) {
        return Err(Invalid::Crc);
    }
    let records = bytes.get(HEADER_LEN..).unwrap_or_default();
    // Old Sarama clients leave it unset, and searches by time and retention go by it.
    let lacks_newest = h.max_timestamp < h.base_timestamp.max(0);
    let max_timestamp = match Codec::from_bits(h.codec_bits()).map_err(|_| Invalid::Codec)? {
        Codec::None => walk(&h, records, limits)?,
        codec if limits.depth == Depth::Full || lacks_newest => {
            walk(&h, &effort.decompress(codec, records)?, limits)?
        }
        _ => h.max_timestamp,
    };
    Ok(BatchHeader { max_timestamp, ..h })
}

fn check_header(h: &BatchHeader, limits: &Limits) -> Result<(), Invalid> {
    let count = h.records_count;
    if count <= 0 || count > limits.records_max || h.last_offset_delta != count - 1 {
        return Err(Invalid::Count { count, last_delta: h.last_offset_delta });
    }
    if h.base_offset != 0 {
        return Err(Invalid::BaseOffset(h.base_offset));
    }
    if h.is_control() {
        return Err(Invalid::Control);
    }
    if h.is_log_append_time() {
        return Err(Invalid::Timestamp);
    }
    if h.has_producer() && (h.base_sequence < 0 || h.producer_epoch < 0) {
        return Err(Invalid::Producer);
    }
    if h.is_transactional() && !h.has_producer() {
        return Err(Invalid::Producer);
    }
    let codec = Codec::from_bits(h.codec_bits()).map_err(|_| Invalid::Codec)?;
    if codec == Codec::Zstd && !limits.zstd_allowed {
        return Err(Invalid::Codec);
    }
    Ok(())
}

/// The records of a valid batch with a timestamp above `newest_ms`; none if they cannot be read. The only error is `Invalid::Effort`.
pub fn too_new(
    bytes: &[u8],
    h: &BatchHeader,
    newest_ms: i64,
    effort: &mut Effort,
) -> Result<Vec<Fault>, Invalid> {
    let records = bytes.get(HEADER_LEN..).unwrap_or_default();
    let plain = match Codec::from_bits(h.codec_bits()).map(|codec| effort.decompress(codec, records)) {
        Ok(Ok(plain)) => plain,
        Ok(Err(Invalid::Effort)) => return Err(Invalid::Effort),
        _ => Vec::new(),
    };
    let all = RecordIter::new(&plain, h.records_count).map_while(Result::ok);
    let late = all.filter(|r| h.base_timestamp.saturating_add(r.timestamp_delta) > newest_ms);
    Ok(late.map(|r| Fault { index: r.offset_delta, what: What::TooNew }).take(FAULTS_MAX).collect())
}

/// Checks each record; returns the newest timestamp, -1 if none has one.
fn walk(h: &BatchHeader, records: &[u8], limits: &Limits) -> Result<i64, Invalid> {
    let mut newest = -1;
    let mut faults = Vec::new();
    let mut iter = RecordIter::new(records, h.records_count);
    for index in 0..h.records_count {
        let at = |what| Invalid::Record { index, what };
        let record = iter.next().and_then(Result::ok).ok_or_else(|| at("does not parse"))?;
        if record.offset_delta != index {
            return Err(at("offset delta is not consecutive"));
        }
        let timestamp = h.base_timestamp.checked_add(record.timestamp_delta);
        let timestamp = timestamp.ok_or_else(|| at("timestamp is out of range"))?;
        newest = timestamp.max(newest);
        let what = match record.key {
            None if limits.needs_keys => Some(What::NoKey),
            _ if timestamp < limits.oldest_ms => Some(What::TooOld),
            _ => None,
        };
        if let Some(what) = what.filter(|_| faults.len() < FAULTS_MAX) {
            faults.push(Fault { index, what });
        }
        if record.header_count > HEADERS_PER_RECORD_MAX {
            return Err(at("too many headers"));
        }
        record.check_headers().map_err(|_| at("a header does not parse"))?;
    }
    if iter.remaining() != 0 {
        return Err(Invalid::Record { index: h.records_count, what: "bytes after the last record" });
    }
    if faults.is_empty() { Ok(newest) } else { Err(Invalid::Records(faults)) }
}

#[cfg(test)]
#[path = "validate_test.rs"]
mod tests;
