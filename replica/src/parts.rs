//! Splits a moving partition's records over several responses, so that in-sync replicas wait behind a part, not a whole batch.
//!
//! The follower opts in by putting the part size into the request's `replica_directory_id`. Each part carries its position and
//! the total length in `current_leader`.
//!
//! Invariants:
//! - Parts follow each other without a new request for the partition.
//! - Only the last part has the partition's other response fields.
//! - A broker that does not know parts neither asks for nor sends them.
//!
//! Used by `fetcher` and `session`.

use crate::partition::records_of;
use bytes::Bytes;
use protocol::message::k01_fetch::request::FetchPartition;
use protocol::message::k01_fetch::response::{LeaderIdAndEpoch, PartitionData};
use protocol::{Records, Uuid};
use std::borrow::Cow;
use storage::disk::direct::Buffer;

/// Longer records are sent whole, because the follower allocates the total length at the first part.
const WHOLE_MAX: usize = 16 << 20;

/// Lets the records come in parts of this many bytes.
pub(crate) fn allow(asked: &mut FetchPartition, bytes: u64) {
    asked.replica_directory_id = Uuid(u128::from(bytes).to_be_bytes());
}

/// The bytes of a part, if the follower takes parts.
pub(crate) fn allowed(asked: &FetchPartition) -> Option<u64> {
    u64::try_from(u128::from_be_bytes(asked.replica_directory_id.0)).ok().filter(|bytes| *bytes > 0)
}

/// The most bytes that one response carries of records of length `len`. A part grows with the follower's round trip time, so that
/// a slow link or a busy connection does not slow the move down.
pub(crate) fn bytes_max(asked: &FetchPartition, len: usize, round_trip_ms: i64) -> usize {
    let bytes = allowed(asked).filter(|_| len <= WHOLE_MAX).unwrap_or(u64::MAX);
    usize::try_from(bytes.saturating_mul(round_trip_ms.max(1).unsigned_abs())).unwrap_or(usize::MAX)
}

/// Says that the records begin at byte `at` of `len`.
pub(crate) fn mark(data: &mut PartitionData, at: usize, len: usize) {
    data.current_leader = LeaderIdAndEpoch { leader_id: at as i32, leader_epoch: len as i32 };
}

enum Memory {
    Direct(Buffer),
    Plain(Vec<u8>),
}

/// The parts that have come for one partition, and their bytes.
#[derive(Default)]
pub(crate) struct Gathered(Option<Box<(Memory, usize)>>);

impl Gathered {
    /// The partition's whole response, or `None` until its last part. `buffer` may supply memory of the given size. After an
    /// error the connection must be closed.
    pub fn add<'a>(
        &mut self,
        answer: &'a PartitionData,
        buffer: impl FnOnce(usize) -> Option<Buffer>,
    ) -> Result<Option<Cow<'a, PartitionData>>, &'static str> {
        const MISPLACED: &str = "a part of its answer does not go on where the last one ended";
        let before = self.0.take();
        let LeaderIdAndEpoch { leader_id: at, leader_epoch: len } = answer.current_leader;
        let (Ok(at), Ok(len)) = (usize::try_from(at), usize::try_from(len)) else {
            return Ok(Some(Cow::Borrowed(answer)));
        };
        let mut so_far = if at == 0 && len <= WHOLE_MAX {
            Box::new((buffer(len).map_or_else(|| Memory::Plain(vec![0; len]), Memory::Direct), 0))
        } else {
            before.ok_or(MISPLACED)?
        };
        let (memory, filled) = &mut *so_far;
        let all: &mut [u8] = match memory {
            Memory::Direct(buffer) => buffer.as_mut(),
            Memory::Plain(bytes) => bytes,
        };
        let part = records_of(answer).filter(|p| !p.is_empty() && (*filled, all.len()) == (at, len));
        let part = part.ok_or(MISPLACED)?;
        all.get_mut(at..at + part.len()).ok_or(MISPLACED)?.copy_from_slice(part);
        *filled += part.len();
        if *filled < len {
            self.0 = Some(so_far);
            return Ok(None);
        }
        let records = match so_far.0 {
            Memory::Direct(buffer) => Bytes::from_owner(buffer),
            Memory::Plain(bytes) => bytes.into(),
        };
        Ok(Some(Cow::Owned(PartitionData { records: Some(Records::Bytes(records)), ..answer.clone() })))
    }
}

#[cfg(test)]
#[path = "parts_test.rs"]
mod tests;
