//! Finds the damaged batches of a segment.
//!
//! A batch's CRC does not cover its offset, length or leader epoch, so these are checked against the index and the log's epochs.
//!
//! Invariant: a damaged range begins and ends at batch boundaries, so that another replica's batches fit into it.

use super::Damage;
use crate::segment::Mark;
use bytes::Bytes;
use protocol::records::{BatchHeader, HEADER_LEN};
use std::io;

/// Adjacent damaged ranges are joined up to this size.
const JOINED_MAX: u32 = 4 << 20;

/// In which leader epochs a log's batches were written. The default knows of none.
#[derive(Clone, Debug, Default)]
pub struct Epochs {
    /// (leader epoch, first offset), ascending in both.
    pub(crate) starts: Vec<(i32, i64)>,
    /// The epochs are known below this offset.
    pub(crate) end: i64,
}

impl Epochs {
    /// Whether the batch's leader epoch is plausible. An empty batch always passes, because compaction may span epochs with one.
    fn allow(&self, h: &BatchHeader) -> bool {
        let before = self.starts.partition_point(|(_, start)| *start <= h.base_offset);
        let known = before.checked_sub(1).and_then(|i| self.starts.get(i));
        h.records_count == 0 || h.base_offset >= self.end || known.is_none_or(|(e, _)| *e == h.leader_epoch)
    }
}

/// Reads (position, length) from the file; `None` if the file has lost those bytes.
pub(super) type Read<'a> = &'a mut dyn FnMut(u32, u32) -> io::Result<Option<Bytes>>;

/// The header at `at` and where it says that the next batch is, if both can be true.
fn header(read: Read<'_>, at: Mark, end: Mark) -> io::Result<Option<(BatchHeader, Mark)>> {
    let room = end.position.saturating_sub(at.position);
    if room < HEADER_LEN as u32 {
        return Ok(None);
    }
    let h = read(at.position, HEADER_LEN as u32)?.and_then(|bytes| BatchHeader::read(&bytes));
    let with_next = |h: BatchHeader| {
        let len = h.total_len().filter(|len| (HEADER_LEN..=room as usize).contains(len))?;
        Some((h, Mark { offset: h.next_offset(), position: at.position + len as u32 }))
    };
    Ok(h.filter(|h| h.magic == 2 && h.base_offset == at.offset && h.last_offset_delta >= 0)
        .and_then(with_next))
}

/// Whether the batch at `at` is sound, and where the next one that can be trusted begins.
fn judge(read: Read<'_>, at: Mark, end: Mark, epochs: &Epochs) -> io::Result<(bool, Mark)> {
    let Some((h, next)) = header(read, at, end)? else { return Ok((false, end)) };
    if epochs.allow(&h) && read(at.position, next.position - at.position)?.is_some_and(|b| h.crc_matches(&b))
    {
        return Ok((true, next));
    }
    let is_confirmed = header(read, next, end)?.is_some();
    Ok((false, if is_confirmed { next } else { end }))
}

/// What is damaged between the first and the last of `marks`, in order.
pub(super) fn examine(read: Read<'_>, marks: &[Mark], epochs: &Epochs) -> io::Result<Vec<Damage>> {
    let mut found: Vec<Damage> = Vec::new();
    for (mut at, end) in marks.iter().copied().zip(marks.iter().copied().skip(1)) {
        while at.position < end.position {
            let (is_sound, next) = judge(read, at, end, epochs)?;
            let (from, to, position, len) =
                (at.offset, next.offset, at.position, next.position - at.position);
            match found.last_mut() {
                _ if is_sound => {}
                Some(last) if last.to == from && last.len < JOINED_MAX => {
                    (last.to, last.len) = (to, last.len + len)
                }
                _ => found.push(Damage { from, to, position, len, is_lost: false }),
            }
            at = next;
        }
    }
    Ok(found)
}

/// Bytes of the batches at the start of `bytes` that pass their CRCs, follow on each other, and have their epochs.
pub(super) fn sound_len(bytes: &[u8], epochs: &Epochs) -> usize {
    let (mut len, mut next) = (0, None);
    while let Some(h) = bytes.get(len..).and_then(BatchHeader::read) {
        let batch = h.total_len().and_then(|n| bytes.get(len..len + n));
        let is_placed = next.is_none_or(|n| n == h.base_offset) && epochs.allow(&h);
        let Some(batch) = batch.filter(|b| is_placed && h.crc_matches(b)) else { break };
        (len, next) = (len + batch.len(), Some(h.next_offset()));
    }
    len
}
