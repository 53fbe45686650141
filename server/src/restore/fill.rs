//! Copies a partition's records from its table into a new log. A first pass counts them and finds the newest of each key, so that
//! the history of a compacted topic never reaches the disk.
//!
//! Invariant: a file that cannot be read costs only its own records.

use super::Progress;
use super::inventory::unless_lost;
use super::logs::NewLog;
use lipno_broker::config::TopicConfig;
use protocol::records::rewrite::{restamp, retain};
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Record, RecordIter};
use ring::digest::{SHA256, digest};
use std::collections::{BTreeSet, HashMap};
use tiering::cold::{self, ColdFileCache, FilePiece, RebuiltBatches};
use tiering::store::Store;

/// What is read from a table at once.
const STEP_BYTES: usize = 8 << 20;
/// A shorter history is kept whole, as the active segment would have kept it.
const SHORT_BYTES: u64 = 1 << 20;
/// These take about 550 MB. The records of further keys are all kept, and left to the log's cleaner.
const KEYS_MAX: usize = 14_000_000;
/// Compressing a smaller batch takes long and gains little.
const COMPRESSED_BYTES_MIN: usize = 512;
/// For topics that leave the codec to producers, because every client reads it.
const USUAL_CODEC: (Codec, Option<i32>) = (Codec::Gzip, Some(1));

pub struct PartitionFill<'a> {
    pub store: &'a Store,
    pub files: &'a ColdFileCache,
    pub pieces: &'a [FilePiece],
    pub start: i64,
    pub config: &'a TopicConfig,
    pub now_ms: i64,
    pub progress: Progress<'a>,
}

struct NewestRecord {
    offset: i64,
    bytes: u64,
}

/// What the first pass has found.
#[derive(Default)]
pub struct Census {
    pub records: i64,
    /// The files that cannot be read, or have damaged batches.
    pub damaged: BTreeSet<String>,
    bytes: u64,
    replaced_bytes: u64,
    newest: HashMap<[u8; 16], NewestRecord>,
}

impl Census {
    pub fn kept_bytes(&self) -> u64 {
        self.bytes - self.replaced_bytes
    }

    fn is_replaced(&self, header: &BatchHeader, record: &Record<'_>) -> bool {
        let newest = key_hash(record).and_then(|key| self.newest.get(&key));
        newest.is_some_and(|newest| newest.offset > header.base_offset + i64::from(record.offset_delta))
    }
}

fn key_hash(record: &Record<'_>) -> Option<[u8; 16]> {
    digest(&SHA256, record.key?).as_ref().first_chunk().copied()
}

/// `None` for a batch that the table has as it came, because it could not be decoded.
fn plain_records<'a>(header: &BatchHeader, batch: &'a [u8]) -> Option<&'a [u8]> {
    let plain = batch.get(HEADER_LEN..).filter(|_| header.codec_bits() == 0)?;
    RecordIter::new(plain, header.records_count).all(|record| record.is_ok()).then_some(plain)
}

impl PartitionFill<'_> {
    /// Calls `each` with every batch that has records. Returns the damaged files.
    async fn read(
        &self,
        mut each: impl FnMut(&BatchHeader, &[u8]) -> Result<(), String>,
    ) -> Result<BTreeSet<String>, String> {
        let mut damaged = BTreeSet::new();
        let mut next = self.start;
        let mut epoch = 0;
        for piece in self.pieces {
            next = next.max(piece.span.base);
            while next < piece.span.end {
                (self.progress)(&format!("partition {}, offset {next}", piece.span.partition));
                let mut batches = RebuiltBatches::for_log(next, epoch);
                let read =
                    unless_lost(cold::read(self.store, self.files, piece, STEP_BYTES, &mut batches).await)?;
                if read.is_none() || batches.damaged() > 0 {
                    damaged.insert(piece.entry.path.clone());
                }
                if read.is_none() {
                    break;
                }
                next = batches.end();
                epoch = batches.log_epoch().unwrap_or(epoch);

                let bytes = batches.finish();
                let mut rest = &bytes[..];
                while let Some(header) = BatchHeader::read(rest) {
                    let (batch, more) = header
                        .total_len()
                        .and_then(|len| rest.split_at_checked(len))
                        .ok_or("a batch ends early")?;
                    if header.records_count > 0 {
                        each(&header, batch)?;
                    }
                    rest = more;
                }
            }
        }
        Ok(damaged)
    }

    pub async fn count(&self) -> Result<Census, String> {
        let mut census = Census::default();
        let mut compaction = self.config.clean;
        let each = |header: &BatchHeader, batch: &[u8]| {
            census.records += i64::from(header.records_count);
            // Like the cleaner, stop at the first record that is within `min.compaction.lag.ms`.
            compaction.take_if(|clean| {
                clean.min_lag_ms > 0 && self.now_ms.saturating_sub(header.max_timestamp) < clean.min_lag_ms
            });
            let Some(plain) = compaction.and_then(|_| plain_records(header, batch)) else {
                census.bytes += batch.len() as u64;
                return Ok(());
            };

            // An average is enough for the report.
            let bytes = batch.len() as u64 / header.records_count as u64;
            for record in RecordIter::new(plain, header.records_count).flatten() {
                census.bytes += bytes;
                if let Some(key) = key_hash(&record)
                    .filter(|key| census.newest.len() < KEYS_MAX || census.newest.contains_key(key))
                {
                    let offset = header.base_offset + i64::from(record.offset_delta);
                    census.replaced_bytes += census
                        .newest
                        .insert(key, NewestRecord { offset, bytes })
                        .map_or(0, |older| older.bytes);
                }
            }
            Ok(())
        };
        census.damaged = self.read(each).await?;

        if census.bytes <= SHORT_BYTES {
            census.newest.clear();
            census.replaced_bytes = 0;
        }
        Ok(census)
    }

    pub async fn write(&self, census: &Census, log: &mut NewLog) -> Result<(), String> {
        let each = |header: &BatchHeader, batch: &[u8]| match plain_records(header, batch) {
            None => log.append(batch),
            Some(_) if census.replaced_bytes == 0 => self.compress_into(log, batch),
            Some(plain) => {
                let kept = retain(header, plain, None, |record| !census.is_replaced(header, record));
                self.compress_into(log, &kept.map_err(|e| e.to_string())?)
            }
        };
        let damaged = self.read(each).await?;

        // Records may have been left out for the sake of newer ones in that file.
        match damaged.difference(&census.damaged).next() {
            Some(path) => Err(format!("{path} could be read only once")),
            None => Ok(()),
        }
    }

    fn compress_into(&self, log: &mut NewLog, batch: &[u8]) -> Result<(), String> {
        let Some(header) = BatchHeader::read(batch).filter(|header| header.records_count > 0) else {
            return Ok(());
        };
        let plain = batch.get(HEADER_LEN..).unwrap_or_default();
        let (codec, level) = self.config.compression.unwrap_or(USUAL_CODEC);
        if codec == Codec::None || plain.len() < COMPRESSED_BYTES_MIN {
            return log.append(batch);
        }
        let packed = codec.compress_at(plain, level).map_err(|e| e.to_string())?;
        log.append(&restamp(&header, &packed, codec, None))
    }
}
