//! Converts a client's batch to its topic's `compression.type` and `message.timestamp.type`. Called by Produce.

use crate::config::TopicConfig;
use bytes::Bytes;
use protocol::records::rewrite::restamp;
use protocol::records::validate::Effort;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Invalid};

/// `None` if the batch is stored as it came, which is the usual case and costs nothing.
pub fn form(
    config: &TopicConfig,
    now_ms: i64,
    h: &BatchHeader,
    batch: &[u8],
    effort: &mut Effort,
) -> Result<Option<(BatchHeader, Bytes)>, Invalid> {
    let own = Codec::from_bits(h.codec_bits()).map_err(|_| Invalid::Codec)?;
    let other = config.compression.filter(|(codec, _)| *codec != own);
    // `h` has the records' true newest timestamp. The stored header must match it, because readers and recovery rely on that.
    let is_right = BatchHeader::read(batch).is_some_and(|sent| sent.max_timestamp == h.max_timestamp);
    if other.is_none() && !config.log_append_time && is_right {
        return Ok(None);
    }
    let failed = |e: protocol::records::codec::CodecError| Invalid::Decompress(e.to_string());
    let body = batch.get(HEADER_LEN..).unwrap_or_default();
    let append_ms = config.log_append_time.then_some(now_ms);
    let bytes = match other {
        None => restamp(h, body, own, append_ms),
        Some((codec, level)) => {
            let plain = effort.decompress(own, body)?;
            effort.spend(plain.len())?;
            restamp(h, &codec.compress_at(&plain, level).map_err(failed)?, codec, append_ms)
        }
    };
    if bytes.len() > config.max_message_bytes {
        return Err(Invalid::TooLarge(bytes.len(), config.max_message_bytes));
    }
    Ok(BatchHeader::read(&bytes).map(|h| (h, bytes)))
}
