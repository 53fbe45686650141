//! Reads the batches that a share fetch may lend, from the log or from a cold topic's table, and lists their headers.
//!
//! Invariant: records stay in the log's pages. Only headers are copied, except between those of small batches.

use crate::error_of::of_log;
use crate::fetch::cold::Asker;
use crate::fetch::uncached;
use crate::replicas::Replica;
use bytes::Bytes;
use protocol::ErrorCode;
use protocol::records::{BatchHeader, HEADER_LEN};
use rules::cold::windows::Read;
use rules::groups::share::partition::{Batch, Content};
use storage::read::Chunk;
use storage::{LogError, Slice};

/// Of one partition in one response, unless its first batch is larger.
const BYTES_MAX: u32 = 1 << 20;
/// After a batch below this size the following headers are read together, because a copy costs less than a call for each.
const SMALL_BATCH_BYTES: usize = 1024;
const BLOCK_BYTES: usize = 16 << 10;

pub(super) struct Stretch {
    pub slice: Slice,
    /// Has no bytes, and knows only which batches are aborted.
    aborted: Chunk,
}

/// What a fetch wants of one partition.
#[derive(Clone, Copy)]
pub(super) struct Wanted {
    pub from: i64,
    pub bound: i64,
    pub bytes_max: u32,
    /// Whether the first batch is sent even if it is larger.
    pub is_first: bool,
    pub reads_committed: bool,
}

impl Stretch {
    fn plain(slice: Slice) -> Stretch {
        Stretch { slice, aborted: Chunk::new(Bytes::new(), Vec::new()) }
    }

    fn of_log(replica: &Replica, wanted: Wanted) -> Result<Stretch, LogError> {
        let reader = replica.reader();
        reader.steadily(|| {
            let mut stretch =
                Stretch::plain(reader.slice(wanted.from, wanted.bound, wanted.bytes_max, wanted.is_first)?);
            if wanted.reads_committed && reader.has_aborted() {
                let end = wanted.from + reader.offsets_in(wanted.from, wanted.bound, stretch.slice.len())?;
                stretch.aborted =
                    stretch.aborted.with_aborted(reader.aborted(wanted.from, end.max(wanted.from + 1))?);
            }
            Ok(stretch)
        })
    }

    /// `None` if there is nothing yet. The asker is woken when the table has it.
    pub async fn read(
        asker: Asker<'_>,
        replica: &Replica,
        wanted: Wanted,
    ) -> Result<Option<Stretch>, ErrorCode> {
        let wanted = Wanted { bytes_max: wanted.bytes_max.min(BYTES_MAX), ..wanted };
        let mut log_from = asker.log_from(replica, wanted.from);
        if log_from.is_none() {
            let read = Stretch::of_log(replica, wanted);
            // The segment may have been released meanwhile.
            log_from = asker.log_from(replica, wanted.from);
            log_from =
                log_from.or_else(|| read.as_ref().err().and_then(|_| asker.sound_from(replica, wanted.from)));
            if log_from.is_none() {
                return read.map_err(|error| of_log(&error))?.resident().await;
            }
        }

        let read = asker.read(
            replica,
            wanted.from..log_from.unwrap_or(wanted.bound),
            wanted.bytes_max,
            wanted.is_first,
        );
        asker.broker.cold.begin_loads(asker.broker);
        match read {
            Read::Batches { bytes, .. } if !bytes.is_empty() => Ok(Some(Stretch::plain(Slice::Bytes(bytes)))),
            Read::Batches { .. } | Read::Wait => Ok(None),
            Read::Failed(code) => Err(code),
        }
    }

    async fn resident(self) -> Result<Option<Stretch>, ErrorCode> {
        if self.slice.is_empty() {
            return Ok(None);
        }
        if !self.slice.is_resident() {
            crate::metrics::fetched_cold();
            let loaded = uncached::warm(&[self.slice.clone()].into_iter().collect()).await;
            loaded.is_whole().then_some(()).ok_or(ErrorCode::KAFKA_STORAGE_ERROR)?;
        }
        Ok(Some(self))
    }

    /// The whole batches, read as far as they are taken.
    pub fn batches(&self) -> Batches<'_> {
        Batches {
            stretch: self,
            position: 0,
            block: Vec::new(),
            block_at: 0,
            reads_blocks: false,
            is_broken: false,
        }
    }
}

pub(super) struct Batches<'a> {
    stretch: &'a Stretch,
    position: usize,
    /// The bytes that were read last, and their position.
    block: Vec<u8>,
    block_at: usize,
    reads_blocks: bool,
    /// The disk has failed, or the bytes are no batch.
    pub is_broken: bool,
}

impl Batches<'_> {
    fn header(&mut self) -> Option<BatchHeader> {
        if self.position + HEADER_LEN > self.block_at + self.block.len() {
            self.block.resize(if self.reads_blocks { BLOCK_BYTES } else { HEADER_LEN }, 0);
            let count = self.stretch.slice.read_into(self.position, &mut self.block).ok()?;
            self.block.truncate(count);
            self.block_at = self.position;
        }
        BatchHeader::read(self.block.get(self.position - self.block_at..)?).filter(|header| header.magic == 2)
    }
}

impl Iterator for Batches<'_> {
    type Item = Batch;

    fn next(&mut self) -> Option<Batch> {
        let size = self.stretch.slice.len();
        if self.position + HEADER_LEN > size {
            return None;
        }

        let read = self.header().and_then(|header| Some((header, header.total_len()?)));
        self.is_broken = read.is_none();
        let (header, length) = read.filter(|(_, length)| self.position + length <= size)?;
        let bytes = self.position..self.position + length;
        self.position = bytes.end;
        self.reads_blocks = length < SMALL_BATCH_BYTES;

        let content = match () {
            () if header.records_count == 0 => Content::Empty,
            () if header.is_control() => Content::Marker,
            () if self.stretch.aborted.is_aborted(&header) => Content::Aborted,
            () => Content::Records,
        };
        Some(Batch { offsets: header.base_offset..header.next_offset(), bytes, content })
    }
}
