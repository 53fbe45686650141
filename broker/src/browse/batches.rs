//! Reads whole batches of a partition: from its log, or from its table where a cold topic has released them.
//!
//! Invariant: the table is read through the windows that consumers get, so under the same limits of memory and pace.

use crate::broker::Broker;
use crate::replicas::Replica;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Record, RecordIter};
use rules::cold::windows::{Ask, Read};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::read::Chunk;

/// All browsing counts as one connection, and so has one share of the windows' memory. No mailbox has this address.
const CONNECTION: u64 = 0;
/// The windows wake only one waiter of a connection, so a read asks again.
const POLL: Duration = Duration::from_millis(5);

/// A record, with where it is.
pub(crate) struct Seen<'a> {
    pub offset: i64,
    pub timestamp: i64,
    /// When the broker got it. For a record from the table, its timestamp stands in.
    pub append_ms: i64,
    pub record: Record<'a>,
    pub batch: &'a BatchHeader,
    pub chunk: &'a Chunk,
}

/// What one read has given.
pub(crate) struct Batches {
    chunk: Chunk,
    /// The offsets that the read was to cover if it could.
    asked: Range<i64>,
}

impl Batches {
    pub fn bytes(&self) -> usize {
        self.chunk.bytes.len()
    }

    /// Calls `each` for all records except transaction markers. Returns the offsets that the batches cover.
    pub fn visit(&self, each: impl FnMut(Seen<'_>)) -> Result<Range<i64>, String> {
        self.visit_or(each, Err)
    }

    /// As `visit`, but it goes on after a batch that cannot be read, unless `unreadable` fails.
    pub fn visit_or(
        &self,
        mut each: impl FnMut(Seen<'_>),
        unreadable: impl Fn(String) -> Result<(), String>,
    ) -> Result<Range<i64>, String> {
        let chunk = &self.chunk;
        if chunk.bytes.is_empty() {
            return Ok(self.asked.clone());
        }

        let mut covered = self.asked.start..self.asked.start + 1;
        let mut rest = &chunk.bytes[..];
        while let Some(h) = BatchHeader::read(rest) {
            let Some((batch, others)) = h.total_len().and_then(|len| rest.split_at_checked(len)) else {
                break;
            };
            let append_ms = Some(chunk.append_ms(chunk.bytes.len() - rest.len())).filter(|ms| *ms > 0);
            rest = others;
            covered = covered.start.min(h.base_offset)..covered.end.max(h.next_offset());
            if h.is_control() {
                continue;
            }

            let visited = visit_batch(chunk, &h, batch, append_ms, &mut each);
            visited.or_else(|why| unreadable(format!("the batch at offset {}: {why}", h.base_offset)))?;
        }
        Ok(covered)
    }
}

fn visit_batch(
    chunk: &Chunk,
    h: &BatchHeader,
    batch: &[u8],
    append_ms: Option<i64>,
    each: &mut impl FnMut(Seen<'_>),
) -> Result<(), String> {
    let body = batch.get(HEADER_LEN..).unwrap_or_default();
    let records = Codec::from_bits(h.codec_bits()).and_then(|codec| match codec {
        Codec::None => Ok(Cow::Borrowed(body)),
        codec => codec.decompress(body, DECOMPRESSED_MAX).map(Cow::Owned),
    });
    let records = records.map_err(|e| e.to_string())?;

    for record in RecordIter::new(&records, h.records_count) {
        let record = record.map_err(|e| e.to_string())?;
        let timestamp = match h.is_log_append_time() {
            true => h.max_timestamp,
            false => h.base_timestamp.wrapping_add(record.timestamp_delta),
        };
        let offset = h.base_offset + i64::from(record.offset_delta);
        let append_ms = append_ms.unwrap_or(timestamp);
        each(Seen { offset, timestamp, append_ms, record, batch: h, chunk });
    }
    Ok(())
}

/// Where a partition's batches come from.
#[derive(Clone, Copy)]
pub(crate) struct BatchSource<'a> {
    pub broker: &'a Broker,
    pub replica: &'a Replica,
    /// The high watermark.
    pub end: i64,
}

impl BatchSource<'_> {
    /// If only the table has this offset: the one at which the log starts.
    pub fn log_start_after(&self, offset: i64) -> Option<i64> {
        self.replica.cold_first()?;
        Some(self.replica.ends().log_start).filter(|log_start| offset < *log_start)
    }

    /// The batches from the one with the first of `wanted`: about `bytes` of the log, or a window of the table. The end of
    /// `wanted` keeps the table from reading further ahead. A wait for the table ends at `until_ms`.
    pub async fn read(&self, wanted: Range<i64>, bytes: u32, until_ms: i64) -> Result<Batches, String> {
        let from = wanted.start;
        if self.log_start_after(from).is_none() {
            let read = self.replica.sound_chunk_at(from, self.end, bytes);
            // Its segment may have been released meanwhile.
            if self.log_start_after(from).is_none() {
                let chunk = read.map_err(|e| e.to_string())?;
                let chunk = chunk.unwrap_or_else(|| Chunk::new(Default::default(), Vec::new()));
                return Ok(Batches { chunk, asked: from..self.end });
            }
        }

        loop {
            match self.ask_table(wanted.clone(), true) {
                Read::Batches { bytes, .. } => {
                    return Ok(Batches { chunk: Chunk::new(bytes, Vec::new()), asked: from..from + 1 });
                }
                Read::Failed(_) => return Err(format!("its table does not give offset {from}")),
                Read::Wait if self.broker.clock.mono_ms() >= until_ms => {
                    return Err(format!("offset {from} is only in its table, which has not answered yet"));
                }
                Read::Wait => tokio::time::sleep(POLL).await,
            }
        }
    }

    /// Begins to load what `read` would wait for.
    pub fn prefetch(&self, wanted: Range<i64>) {
        drop(self.ask_table(wanted, false));
    }

    /// A window that was taken to its end is the first to give way to others, so `takes` takes all of it.
    fn ask_table(&self, wanted: Range<i64>, takes: bool) -> Read {
        let ask = Ask {
            id: self.replica.id,
            offset: wanted.start,
            below: wanted.end.min(self.replica.ends().log_start),
            max_bytes: if takes { usize::MAX } else { 0 },
            whole_first: takes,
            connection: CONNECTION,
        };
        let read = self.broker.cold.read(self.broker.clock.mono_ms(), &ask, &Arc::default());
        self.broker.cold.begin_loads(self.broker);
        read
    }
}
