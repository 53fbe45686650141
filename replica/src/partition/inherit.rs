//! Passes the producer state before the leader's log start to a replica that begins there.
//!
//! Without it, the replica would store those producers' retried batches twice once it leads. The state travels as the only record
//! of the OFFSET_OUT_OF_RANGE response, because brokers of earlier releases accept and ignore records there.

use bytes::Bytes;
use protocol::records::{BatchBuilder, Codec, HEADER_LEN, NewRecord, RecordIter};
use rules::partition::producer::{Aborted, Producers};
use storage::log::copy::Batches;

/// The most bytes that `pack` gives: a producer with five batches takes 151, and one more covers the batch around them.
pub(super) fn len_max(producers: &Producers) -> usize {
    if producers.is_empty() { 0 } else { (producers.len() + 1) * 151 }
}

/// The records for the response; `None` if there is no producer.
pub(super) fn pack(producers: &Producers) -> Option<Bytes> {
    if producers.is_empty() {
        return None;
    }
    let state = producers.encode(&Aborted::default());
    let mut batch = BatchBuilder::new(Codec::None).placed(0, 0);
    batch.push(NewRecord { value: Some(&state), ..NewRecord::default() });
    batch.finish().ok()
}

/// `None` if the records are not what `pack` made. A leader of an earlier release sends none.
pub(super) fn unpack(batches: Batches<'_>, now_ms: i64) -> Option<Producers> {
    let Some((h, batch)) = batches.iter().next() else { return Some(Producers::default()) };
    let record = RecordIter::new(batch.get(HEADER_LEN..)?, h.records_count).next()?.ok()?;
    Producers::decode(record.value?, now_ms).map(|(producers, _)| producers)
}
