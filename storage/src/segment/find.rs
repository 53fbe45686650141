//! Finds batches in a segment, by position, offset or time.

use super::index;
use super::{Located, Segment};
use crate::disk::{Disk, read_exact_at};
use crate::error::LogError;
use protocol::records::{BatchHeader, HEADER_LEN};

/// How many empty batches `end_of_empty` reads at a time.
const EMPTY_BATCHES_A_READ: usize = 256;

/// Where a batch begins.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BatchStart {
    pub position: u32,
    /// The batch is only a header, which stands for offsets without records.
    pub is_empty: bool,
}

impl<D: Disk> Segment<D> {
    /// The header of the batch at `position`, which must lie below the published size.
    pub fn header_at(&self, file: &D::File, position: u32, size: u32) -> Result<Located, LogError> {
        let mut buf = [0u8; HEADER_LEN];
        if u64::from(position) + HEADER_LEN as u64 > u64::from(size) {
            return Err(LogError::Corrupt(format!("no batch fits at {position} of {size}")));
        }
        read_exact_at(file, &mut buf, position.into())?;
        let header = BatchHeader::read(&buf).filter(|h| h.magic == 2);
        let header = header.ok_or_else(|| LogError::Corrupt(format!("no batch at {position}")))?;
        let len = header.total_len().filter(|n| *n as u64 + u64::from(position) <= u64::from(size));
        let len = len.ok_or_else(|| LogError::Corrupt(format!("batch at {position} runs past the end")))?;
        // The base offset lies outside the CRC: what it may be is known from the segment.
        let end = self.state.read().end_offset;
        if header.base_offset < self.base || header.last_offset_delta < 0 || header.last_offset() >= end {
            let (first, last) = (header.base_offset, header.last_offset());
            return Err(LogError::Corrupt(format!(
                "batch at {position} claims offsets {first}..={last}, the segment holds {}..{end}",
                self.base
            )));
        }
        Ok(Located { header, position, len: len as u32 })
    }

    /// Walks headers from `position` until `stop` says so; `None` if the end comes first. Offsets have no checksum:
    /// each batch must go on where the one before ended.
    pub fn walk(
        &self,
        mut position: u32,
        size: u32,
        mut stop: impl FnMut(&Located) -> bool,
    ) -> Result<Option<Located>, LogError> {
        let file = self.file()?;
        let mut next = match position {
            0 => Some(self.base),
            _ => self.state.read().indexed_offset(position),
        };
        while position < size {
            let at = self.header_at(&file, position, size)?;
            if next.is_some_and(|n| n != at.header.base_offset) || at.header.last_offset_delta < 0 {
                return Err(self.corrupt(position));
            }
            if stop(&at) {
                return Ok(Some(at));
            }
            next = Some(at.header.next_offset());
            position += at.len;
        }
        Ok(None)
    }

    /// Reads the batch at `position` and checks it against its CRC.
    pub(crate) fn check_batch(&self, position: u32, size: u32) -> Result<(), LogError> {
        let file = self.file()?;
        let at = self.header_at(&file, position, size)?;
        let mut bytes = vec![0; at.len as usize];
        read_exact_at(&*file, &mut bytes, position.into())?;
        if at.header.crc_matches(&bytes) { Ok(()) } else { Err(self.corrupt(position)) }
    }

    pub(crate) fn corrupt(&self, position: u32) -> LogError {
        LogError::Corrupt(format!("{}: the batch at {position} is damaged", self.path().display()))
    }

    /// Where the batch that holds `offset` (or the first one after it) starts; the size if there is none.
    pub fn position_of(&self, offset: i64) -> Result<u32, LogError> {
        self.start_of(offset).map(|start| start.position)
    }

    /// Like `position_of`, and also tells whether that batch is empty, without another read.
    #[inline(always)]
    pub(crate) fn start_of(&self, offset: i64) -> Result<BatchStart, LogError> {
        let at_end = |position| BatchStart { position, is_empty: false };
        let (start, size) = loop {
            {
                let s = self.state.read();
                if offset >= s.end_offset {
                    return Ok(at_end(s.size));
                }
                if let Some(batch) = s.tail_batch(offset) {
                    return Ok(BatchStart { position: batch.start, is_empty: batch.len() == HEADER_LEN });
                }
                if s.knows(offset) {
                    break (index::floor(&s.index, offset), s.size);
                }
            }
            self.read_index()?;
        };
        self.need_index_from(start);
        let found = self.walk(start, size, |l| l.header.last_offset() >= offset)?;
        Ok(found.map_or(at_end(size), |l| BatchStart {
            position: l.position,
            is_empty: l.len as usize == HEADER_LEN,
        }))
    }

    /// The offset after some of the empty batches that begin at `offset`, or `offset` itself if there is none. Each is checked,
    /// because damage must not make a consumer skip records.
    pub(crate) fn end_of_empty(&self, mut offset: i64) -> Result<i64, LogError> {
        let position = self.position_of(offset)?;
        let left = self.state.read().size.saturating_sub(position) as usize;
        let mut bytes = vec![0; left.min(EMPTY_BATCHES_A_READ * HEADER_LEN)];
        read_exact_at(&*self.file()?, &mut bytes, position.into())?;

        for (index, batch) in bytes.as_chunks::<HEADER_LEN>().0.iter().enumerate() {
            let Some(header) = BatchHeader::read(batch) else { break };
            let is_empty = header.total_len() == Some(HEADER_LEN) && header.crc_matches(batch);
            if !is_empty || (index > 0 && header.base_offset != offset) {
                break;
            }
            offset = header.next_offset();
        }
        Ok(offset)
    }

    /// First offset that is not wholly below `position`; the end if everything is. Reads headers behind the nearest
    /// place that is known, so it looks at what was just read.
    pub fn offset_below(&self, position: u32) -> Result<i64, LogError> {
        let (start, size, end) = {
            let s = self.state.read();
            // A response usually ends at a batch boundary, and then no read is needed.
            if let Some(base) = s.base_at(position) {
                return Ok(base);
            }
            (s.known_place(position), s.size, s.end_offset)
        };
        if position >= size {
            return Ok(end);
        }
        let cut = self.walk(start, size, |l| l.position.saturating_add(l.len) > position)?;
        Ok(cut.map_or(end, |l| l.header.base_offset))
    }

    /// Where a search for the first timestamp >= `t` must start.
    pub fn position_by_time(&self, t: i64) -> Result<u32, LogError> {
        Ok(index::floor_by_time(&self.indexed_from(0)?.index, t))
    }

    /// Wall time at which the batch at `position` was appended, as far as the sparse index knows.
    pub fn append_ms_at(&self, position: u32) -> Result<Option<i64>, LogError> {
        Ok(index::append_ms_at(&self.indexed_from(position)?.index, position))
    }

    /// The same for all batches in `len` bytes from `start`: (distance from `start`, wall time), ascending.
    pub fn append_times(&self, start: u32, len: usize) -> Result<Vec<(usize, i64)>, LogError> {
        Ok(index::append_times(&self.indexed_from(start)?.index, start, len))
    }
}
