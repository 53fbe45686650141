//! Receives the large records of a leader's Fetch response straight into buffers for direct writes.
//!
//! Invariants:
//! - The remaining frame is the same response without those records.
//! - Nothing is validated here: a frame that cannot be followed is left to the decoder.
//! - No byte after the frame is touched.
//! - The frame is Fetch version 17 or 18.
//!
//! Driven by the reader of the follower's socket.

use crate::session::partition_id;
use bytes::{Buf, Bytes, BytesMut};
use protocol::Records;
use protocol::ids::{TopicPartition, Uuid};
use protocol::message::k01_fetch::FetchResponse;
use storage::disk::direct::{Buffer, HELD_BYTES};

/// Bytes read ahead of the part that is known to stay in the frame. Records that begin in them must be copied.
const AHEAD: usize = 64 << 10;

/// Where the next bytes from the socket belong.
pub enum Room<'a> {
    /// Append at most this many bytes to the input.
    Input(usize),
    /// Read into this buffer, then report the count with `received`.
    Apart(&'a mut [u8]),
}

/// Gives a buffer for so many bytes of a partition's records, if they are to have one.
pub type BufferFor<'a> = &'a mut (dyn FnMut(TopicPartition, usize) -> Option<Buffer> + Send);

/// The state of receiving one response.
pub struct IncomingResponse<'a> {
    buffer_for: BufferFor<'a>,
    walk: Walk,
    /// Records that were taken out: their partition's position in the response, their buffer, and the bytes received so far.
    apart: Vec<(usize, Buffer, usize)>,
}

impl<'a> IncomingResponse<'a> {
    pub fn new(buffer_for: BufferFor<'a>) -> IncomingResponse<'a> {
        IncomingResponse { buffer_for, walk: Walk::default(), apart: Vec::new() }
    }

    /// Takes large records out of `input`, which begins with the frame's length. The frame is whole when `input` has as much as
    /// that length says then, and this gives `Room::Input`.
    pub fn room(&mut self, input: &mut BytesMut) -> Room<'_> {
        while self.apart.last().is_none_or(|(_, buffer, filled)| *filled == buffer.as_ref().len()) {
            let Some(whole) = input.first_chunk().map(|len| 4 + u32::from_be_bytes(*len) as usize) else {
                return Room::Input(AHEAD);
            };
            if whole.saturating_sub(self.walk.at) < *HELD_BYTES.start() {
                return Room::Input(usize::MAX);
            }
            let Some((walk, found)) = self.walk.next(input.get(..whole).unwrap_or(input)) else {
                return Room::Input(self.walk.at.saturating_sub(input.len()) + AHEAD);
            };
            self.walk = walk;
            if walk.at <= whole && HELD_BYTES.contains(&found.len) {
                self.take_out(input, whole, &found);
            }
        }
        let rest = self.apart.last_mut().and_then(|(_, buffer, filled)| buffer.as_mut().get_mut(*filled..));
        Room::Apart(rest.unwrap_or_default())
    }

    fn take_out(&mut self, input: &mut BytesMut, whole: usize, found: &Found) {
        let Some(mut buffer) = (self.buffer_for)(found.id, found.len) else { return };
        let (start, end) = (self.walk.at - found.len, self.walk.at.min(input.len()));
        if let (Some(to), Some(from)) = (buffer.as_mut().get_mut(..end - start), input.get(start..end)) {
            to.copy_from_slice(from);
        }
        self.apart.push((self.walk.passed - 1, buffer, end - start));
        // One byte stays, and says that the records are empty.
        let stays = found.len_at + 1;
        input.copy_within(end.., stays);
        input.truncate(input.len() - (end - stays));
        if let Some(len) = input.get_mut(found.len_at) {
            *len = 1;
        }
        if let Some(len) = input.first_chunk_mut() {
            *len = ((whole - 4 - (self.walk.at - stays)) as u32).to_be_bytes();
        }
        self.walk.at = stays;
    }

    /// So many bytes were put at the start of `Room::Apart`.
    pub fn received(&mut self, bytes: usize) {
        if let Some((_, _, filled)) = self.apart.last_mut() {
            *filled += bytes;
        }
    }

    /// Gives the decoded frame its records back.
    pub fn complete(self, response: &mut FetchResponse) {
        let mut partitions = response.responses.iter_mut().flat_map(|t| &mut t.partitions).enumerate();
        for (number, buffer, _) in self.apart {
            if let Some((_, p)) = partitions.find(|(n, _)| *n == number) {
                p.records = Some(Records::Bytes(Bytes::from_owner(buffer)));
            }
        }
    }
}

/// A place in the frame: its start, or the end of a partition's records, which need not have arrived.
#[derive(Clone, Copy, Default)]
struct Walk {
    at: usize,
    /// Partitions before it.
    passed: usize,
    /// Topics, and partitions of `topic`, that have not begun.
    topics: usize,
    partitions: usize,
    topic: Uuid,
}

/// The records of one partition.
struct Found {
    id: TopicPartition,
    /// Where their length stands.
    len_at: usize,
    len: usize,
}

impl Walk {
    /// The place behind the next partition's records; `None` if `frame` ends before they begin, or has no more.
    fn next(mut self, frame: &[u8]) -> Option<(Walk, Found)> {
        let mut r = Fields(frame.get(self.at..)?);
        if self.passed == 0 {
            // Length and correlation id; then throttle time, error and session id.
            r.skip(8)?.skip_tags()?.skip(10)?;
            self.topics = r.count()?;
        } else if r.skip_tags().is_none() || (self.partitions == 0 && r.skip_tags().is_none()) {
            return None;
        }
        while self.partitions == 0 {
            self.topics = self.topics.checked_sub(1)?;
            self.topic = Uuid(r.0.try_get_u128().ok()?.to_be_bytes());
            self.partitions = r.count()?;
            if self.partitions == 0 {
                r.skip_tags()?;
            }
        }
        let id = partition_id(self.topic, r.0.try_get_i32().ok()?);
        // Error and three offsets; aborted transactions; the preferred replica.
        for _ in 0..r.skip(26)?.count()? {
            r.skip(16)?.skip_tags()?;
        }
        let len_at = frame.len() - r.skip(4)?.0.len();
        let len = r.count()?;
        self.at = frame.len() - r.0.len() + len;
        (self.passed, self.partitions) = (self.passed + 1, self.partitions - 1);
        Some((self, Found { id, len_at, len }))
    }
}

/// What has arrived of the next fields. Each method gives `None` if that is too little.
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn skip(&mut self, len: usize) -> Option<&mut Self> {
        self.0 = self.0.get(len..)?;
        Some(self)
    }

    fn unsigned(&mut self) -> Option<usize> {
        let (bytes, rest) = self.0.split_at(self.0.iter().take(5).position(|b| *b < 0x80)? + 1);
        self.0 = rest;
        Some(bytes.iter().rev().fold(0, |sum, b| sum << 7 | usize::from(b & 0x7f)))
    }

    /// Of a compact array or of compact bytes; 0 for null.
    fn count(&mut self) -> Option<usize> {
        Some(self.unsigned()?.saturating_sub(1))
    }

    fn skip_tags(&mut self) -> Option<&mut Self> {
        for _ in 0..self.unsigned()? {
            let len = self.unsigned().and_then(|_tag| self.unsigned())?;
            self.skip(len)?;
        }
        Some(self)
    }
}

#[cfg(test)]
#[path = "direct_receive_test.rs"]
mod tests;
