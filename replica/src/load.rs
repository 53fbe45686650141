//! Reads the records of a coordinator's partition back, at start.
//!
//! Invariants: a record that does not parse is skipped and named in the log, since refusing all groups for it would
//! be worse; a partition that cannot be read to its end is an error, since its groups would show old offsets.

use bytes::Bytes;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{Codec, HEADER_LEN, Marker, RecordIter};
use rules::coordinator::{Loaded, records as of_groups};
use storage::LogError;
use storage::disk::Disk;
use storage::read::{FoundBatch, Reader};

/// The (decompressed) records of a batch; `None` if they cannot be read.
pub fn plain_records(batch: &FoundBatch) -> Option<Vec<u8>> {
    let body = batch.bytes.get(HEADER_LEN..)?;
    Codec::from_bits(batch.header.codec_bits()).ok()?.decompress(body, DECOMPRESSED_MAX).ok()
}

/// Calls `each` with the header, key and value of all records between two offsets, in order, markers' too.
pub fn records<D: Disk>(
    reader: &Reader<D>,
    start: i64,
    end: i64,
    each: &mut dyn FnMut(&FoundBatch, &Bytes, Option<&Bytes>),
) -> Result<(), LogError> {
    let mut at = start;
    while at < end {
        let Some(batch) = reader.batch_at(at, end)? else { break };
        at = batch.header.next_offset();
        let plain = plain_records(&batch).ok_or_else(|| {
            LogError::Corrupt(format!("the batch at {} cannot be decompressed", batch.header.base_offset))
        })?;
        for r in RecordIter::new(&plain, batch.header.records_count) {
            let Ok(r) = r else {
                tracing::error!("a batch of an internal topic ends early at {at}");
                break;
            };
            let key = Bytes::copy_from_slice(r.key.unwrap_or_default());
            let value = r.value.map(Bytes::copy_from_slice);
            each(&batch, &key, value.as_ref());
        }
    }
    Ok(())
}

/// All records of a partition of the offsets topic between two offsets, in order.
pub fn entries<D: Disk>(reader: &Reader<D>, start: i64, end: i64) -> Result<Vec<Loaded>, LogError> {
    let mut out = Vec::new();
    records(reader, start, end, &mut |batch, key, value| {
        let h = &batch.header;
        let at = h.base_offset;
        if h.is_control() {
            let ended =
                |m: Marker| Loaded::TxnEnded { at, producer_id: h.producer_id, is_commit: m.is_commit };
            out.extend(Marker::of_batch(h, &batch.bytes).map(ended));
            return;
        }
        let producer_id = if h.is_transactional() { h.producer_id } else { -1 };
        match of_groups::parse(key, value) {
            Ok(entry) => out.push(Loaded::Record { at, producer_id, entry }),
            Err(e) => tracing::error!("a record of the offsets topic at {at} is skipped: {e}"),
        }
    })?;
    Ok(out)
}
