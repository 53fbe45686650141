//! Selects the records of a Fetch response that a consumer may see.
//!
//! Invariant: records of transactions that the response lists as aborted are left out, up to their marker. A response to a reader
//! of uncommitted records has no such list.

use super::board::number_of;
use crate::value;
use bytes::Bytes;
use lipno_tests::client::{CallError, each_record};
use lipno_tests::history::Record;
use protocol::message::k01_fetch::response::AbortedTransaction;
use protocol::records::control::ControlType;
use protocol::records::{BatchHeader, Record as Stored};
use std::collections::BTreeSet;

/// Stands for bytes that no producer wrote.
pub const DAMAGED: u64 = u64::MAX;

/// The records from an offset on that a reader may see, and the offset behind all that is there. Damage ends it.
pub fn visible(
    records: &Bytes,
    aborted: Vec<AbortedTransaction>,
    partition: i32,
    from: i64,
) -> (Vec<Record>, i64, Result<(), CallError>) {
    let mut aborted = Aborted::new(aborted);
    let (mut out, mut next) = (Vec::new(), from);
    let walked = each_record(records, |h, offset, r| {
        let is_shown = aborted.shows(h, r);
        // A batch may begin before what was asked for.
        if offset < from {
            return;
        }
        next = offset + 1;
        if is_shown {
            let value = r.value.and_then(|v| value::decode(v, partition)).map_or(DAMAGED, number_of);
            out.push(Record { offset, value, digest: digest(h, r) });
        }
    });
    (out, next, walked)
}

/// Transactions that were aborted, as a reader walks past them.
struct Aborted {
    coming: Vec<AbortedTransaction>,
    open: BTreeSet<i64>,
}

impl Aborted {
    fn new(mut coming: Vec<AbortedTransaction>) -> Aborted {
        coming.sort_by_key(|t| std::cmp::Reverse(t.first_offset));
        Aborted { coming, open: BTreeSet::new() }
    }

    /// Whether a reader may see the records of this batch.
    fn shows(&mut self, h: &BatchHeader, r: &Stored<'_>) -> bool {
        while let Some(t) = self.coming.pop_if(|t| t.first_offset <= h.last_offset()) {
            self.open.insert(t.producer_id);
        }
        if h.is_control() {
            if ControlType::of(r) == Some(ControlType::Abort) {
                self.open.remove(&h.producer_id);
            }
            return false;
        }
        !h.is_transactional() || !self.open.contains(&h.producer_id)
    }
}

/// Of all that must stay the same about a record.
fn digest(h: &BatchHeader, r: &Stored<'_>) -> u32 {
    let mut crc = crc32c::crc32c(r.value.unwrap_or_default());
    crc = crc32c::crc32c_append(crc, r.key.unwrap_or_default());
    for n in [h.base_timestamp, h.producer_id, h.producer_epoch.into(), h.base_sequence.into()] {
        crc = crc32c::crc32c_append(crc, &n.to_be_bytes());
    }
    crc
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Value;
    use protocol::records::control::Marker;
    use protocol::records::{BatchBuilder, Codec, NewRecord};

    fn batch(offset: i64, pid: i64, is_txn: bool, counter: u32) -> Vec<u8> {
        let mut b = BatchBuilder::new(Codec::None).placed(offset, 0).producer(pid, 0, 0);
        if is_txn {
            b = b.transactional();
        }
        let v = value::encode(Value { producer: 0, counter }, 1, 5);
        b.push(NewRecord { timestamp: 1, value: Some(&v), ..Default::default() });
        b.finish().unwrap().to_vec()
    }

    fn marker(offset: i64, pid: i64, is_commit: bool) -> Vec<u8> {
        let mut bytes = Marker { is_commit, coordinator_epoch: 0 }.batch(pid, 0, 1).unwrap().to_vec();
        bytes[..8].copy_from_slice(&offset.to_be_bytes());
        bytes
    }

    #[test]
    fn aborted_records_are_left_out_up_to_their_marker() {
        let log = [
            batch(0, 7, true, 10),
            batch(1, 8, true, 11),
            batch(2, 7, false, 12),
            marker(3, 7, false),
            marker(4, 8, true),
            batch(5, 7, true, 13),
            marker(6, 7, true),
        ];
        let log = Bytes::from(log.concat());
        let seen = |aborted: &[(i64, i64)], from| {
            let aborted = aborted.iter().map(|(producer_id, first_offset)| AbortedTransaction {
                producer_id: *producer_id,
                first_offset: *first_offset,
            });
            let (records, next, walked) = visible(&log, aborted.collect(), 1, from);
            walked.unwrap();
            (records.iter().map(|r| (r.offset, r.value)).collect::<Vec<_>>(), next)
        };
        assert_eq!(seen(&[(7, 0)], 0), (vec![(1, 11), (2, 12), (5, 13)], 7));
        assert_eq!(seen(&[], 0), (vec![(0, 10), (1, 11), (2, 12), (5, 13)], 7), "uncommitted");
        assert_eq!(seen(&[(7, 0)], 2), (vec![(2, 12), (5, 13)], 7));
        let other = visible(&log, Vec::new(), 0, 5).0;
        assert_eq!(other[0].value, DAMAGED, "another partition's");
    }
}
