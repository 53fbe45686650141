//! Finds offsets in a partition that this broker leads: by time, in its log and its table, and the latest that it can vouch for.

use crate::broker::Broker;
use crate::error_of::of_log;
use crate::replicas::Replica;
use protocol::ErrorCode;
use protocol::records::codec::{CodecError, DECOMPRESSED_MAX};
use protocol::records::{Codec, HEADER_LEN, RecordIter};
use replica::partition::Leading;
use replica::partition::wake::Mailbox;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use storage::read::FoundBatch;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// How long a request for "latest" waits for the syncs in flight, whatever the number of its partitions.
pub(crate) const LATEST_WAIT: Duration = Duration::from_secs(1);
/// Limits concurrent searches by timestamp, because each may hold a decompressed batch. They run off the network threads, because
/// they read from disk.
static SEARCHES: Semaphore = Semaphore::const_new(4);
/// Only one search at a time may hold a batch that decompresses to more than this.
const ORDINARY_BYTES: usize = 8 << 20;
static LARGE: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

#[derive(Clone, Copy)]
pub(crate) struct Found {
    pub offset: i64,
    pub timestamp: i64,
    /// Set if the table has told it.
    pub epoch: Option<i32>,
}

pub(crate) const NONE: Found = Found { offset: -1, timestamp: -1, epoch: None };

/// Calls `each` for the records of a batch from offset `from` on, until it returns false.
fn walk(batch: &FoundBatch, from: i64, mut each: impl FnMut(Found) -> bool) -> Result<(), ErrorCode> {
    let h = &batch.header;
    let corrupt = |_| ErrorCode::CORRUPT_MESSAGE;
    let body = batch.bytes.get(HEADER_LEN..).unwrap_or_default();
    let (_one_at_a_time, plain);
    let records = match Codec::from_bits(h.codec_bits()).map_err(corrupt)? {
        Codec::None => body,
        codec => {
            plain = match codec.decompress(body, ORDINARY_BYTES) {
                Err(CodecError::TooLarge(ORDINARY_BYTES)) => {
                    _one_at_a_time = LARGE.lock();
                    codec.decompress(body, DECOMPRESSED_MAX)
                }
                other => other,
            }
            .map_err(corrupt)?;
            &plain
        }
    };
    for r in RecordIter::new(records, h.records_count) {
        let r = r.map_err(|_| ErrorCode::CORRUPT_MESSAGE)?;
        let timestamp = match h.is_log_append_time() {
            true => h.max_timestamp,
            false => h.base_timestamp.wrapping_add(r.timestamp_delta),
        };
        let offset = h.base_offset + i64::from(r.offset_delta);
        if offset >= from && !each(Found { offset, timestamp, epoch: None }) {
            break;
        }
    }
    Ok(())
}

/// The first record of a batch, from offset `from` on, that is not older than `t`.
fn first_since(batch: &FoundBatch, from: i64, t: i64) -> Result<Option<Found>, ErrorCode> {
    let mut first = None;
    walk(batch, from, |r| {
        first = Some(r).filter(|r| r.timestamp >= t);
        first.is_none()
    })?;
    Ok(first)
}

/// The newest record of a batch from offset `from` on, the first one of several; `NONE` if no record has a time.
fn newest_in(batch: &FoundBatch, from: i64) -> Result<Found, ErrorCode> {
    let mut newest = NONE;
    walk(batch, from, |r| {
        if r.timestamp > newest.timestamp {
            newest = r;
        }
        true
    })?;
    Ok(newest)
}

fn by_time(replica: &Replica, t: i64, mut start: i64, bound: i64) -> Result<Found, ErrorCode> {
    loop {
        let Some(batch) = replica.reader().batch_by_time(t, start, bound).map_err(|e| of_log(&e))? else {
            return Ok(NONE);
        };
        if let Some(f) = first_since(&batch, start, t)? {
            return Ok(f);
        }
        // The batch's latest record lies below the log start.
        start = batch.header.next_offset();
    }
}

/// The first readable record at or after a time.
pub async fn offset_of_time(replica: &Arc<Replica>, t: i64) -> Result<Option<i64>, ErrorCode> {
    let bound = replica.ends().high_watermark;
    let found = search(replica, move |r| by_time(r, t, r.ends().log_start, bound)).await?;
    Ok((found.offset >= 0).then_some(found.offset))
}

/// The newest record from `start` on.
fn by_max_timestamp(replica: &Replica, start: i64, bound: i64) -> Result<Found, ErrorCode> {
    let batch = replica.reader().batch_of_max_timestamp(start, bound).map_err(|e| of_log(&e))?;
    let Some(batch) = batch else { return Ok(NONE) };
    let (newest, h) = (newest_in(&batch, start)?, &batch.header);
    if h.base_offset >= start || newest.timestamp == h.max_timestamp {
        return Ok(newest);
    }
    // The log starts within the batch, and the batch's newest record is deleted, so a later batch may have a newer one.
    let later = by_max_timestamp(replica, h.next_offset(), bound)?;
    Ok(if later.timestamp > newest.timestamp { later } else { newest })
}

async fn search(
    replica: &Arc<Replica>,
    look: impl FnOnce(&Replica) -> Result<Found, ErrorCode> + Send + 'static,
) -> Result<Found, ErrorCode> {
    let gone = |_| ErrorCode::UNKNOWN_SERVER_ERROR;
    let _one_of_few = SEARCHES.acquire().await.map_err(|_| ErrorCode::UNKNOWN_SERVER_ERROR)?;
    let replica = replica.clone();
    tokio::task::spawn_blocking(move || look(&replica)).await.map_err(gone)?
}

/// The first record that is not older than `since_ms`, or without that the newest. Trouble with the store is an error and never
/// "no such record", because the consumer would skip its history.
pub(crate) async fn in_table_and_log(
    broker: &Broker,
    replica: &Arc<Replica>,
    since_ms: Option<i64>,
    bound: i64,
) -> Result<Found, ErrorCode> {
    let (mut from, mut best) = (replica.first(), NONE);
    loop {
        let cold = replica.cold_first().and_then(|_| replica.cold());
        let is_always = broker.config.lake.reads_table_always;
        let start = cold
            .as_ref()
            .filter(|_| is_always)
            .map_or(0, |c| c.committed.min(bound))
            .max(replica.ends().log_start)
            .max(from);
        if let Some(tables) = broker.cold.tables().filter(|_| cold.is_some() && from < start) {
            let found = tables
                .search(replica.id, from..start, since_ms)
                .await
                .map_err(|_| ErrorCode::KAFKA_STORAGE_ERROR)?;
            let found =
                found.map(|t| Found { offset: t.offset, timestamp: t.timestamp, epoch: Some(t.epoch) });
            match found {
                Some(found) if since_ms.is_some() => return Ok(found),
                found => best = found.filter(|found| found.timestamp > best.timestamp).unwrap_or(best),
            }
        }
        let look = move |r: &Replica| {
            since_ms.map_or_else(|| by_max_timestamp(r, start, bound), |t| by_time(r, t, start, bound))
        };
        let found = search(replica, look).await;
        // Otherwise segments were released meanwhile, and the table must be asked for these, too.
        if replica.cold_first().is_none() || replica.ends().log_start <= start {
            return found.map(|found| {
                if since_ms.is_some() || found.timestamp > best.timestamp { found } else { best }
            });
        }
        from = start;
    }
}

/// An entry in the partition's list of waiters. Dropping removes it, so it also goes when the client disconnects.
struct Parked<'a> {
    replica: &'a Replica,
    key: usize,
}

impl Drop for Parked<'_> {
    fn drop(&mut self) {
        self.replica.unpark_fetch(self.key);
    }
}

/// Waits until what is in the log now can be read, the leader epoch ends, or the time is up.
pub(crate) async fn settle(replica: &Replica, until: Instant) {
    let target = replica.ends().log_end;
    let epoch = replica.leader_epoch();
    let mailbox = Arc::new(Mailbox::default());
    loop {
        let parked = replica.park_fetch(mailbox.clone(), |e| e.high_watermark >= target);
        let Some((key, is_there)) = parked else { return };
        let _parked = Parked { replica, key };
        let moved = tokio::time::timeout_at(until, poll_fn(|cx| mailbox.poll_filled(cx)));
        if is_there || replica.check_epoch(epoch).is_err() || Instant::now() >= until || moved.await.is_err()
        {
            return;
        }
    }
}

/// The leader epoch in which `offset` was written, or `current` if it is yet to be.
pub(crate) fn epoch_of(replica: &Replica, offset: i64, current: i32) -> i32 {
    let (mut low, mut high) = (0, current);
    while low < high {
        let middle = low + (high - low) / 2;
        match replica.epoch_end(middle) {
            Some((_, end)) if end <= offset => low = middle + 1,
            _ => high = middle,
        }
    }
    low
}

/// True if neither the followers (since `heard_ms`) nor the controller were heard for as long as it takes to fence a broker. It
/// is checked when responding, because a process that was frozen reads its requests before any timer fires. The limit for
/// followers is shorter, because the controller's timeout may have begun a heartbeat before they were last heard.
fn may_be_replaced(broker: &Broker, heard_ms: Option<i64>, controller_silent_ms: u64) -> bool {
    let most_ms = broker.config.cluster.session_timeout_ms;
    heard_ms.is_none_or(|ms| ms <= broker.clock.mono_ms() - most_ms as i64 * 2 / 3)
        && controller_silent_ms >= most_ms
}

/// Whether a client may have seen a later end of the committed records than this leader knows (KIP-207).
pub(crate) fn may_be_behind(broker: &Broker, leading: &Leading, controller_silent_ms: u64) -> bool {
    leading.is_replicated
        && (leading.ends.high_watermark < leading.epoch_start
            || may_be_replaced(broker, leading.heard_ms, controller_silent_ms))
}

/// The state from which a request for "latest" would be answered; `None` if it would get an error.
pub async fn latest(broker: &Broker, replica: &Replica) -> Option<Leading> {
    if replica.leading().is_some() && replica.is_sync_pending() {
        settle(replica, Instant::now() + LATEST_WAIT).await;
    }
    let silent_ms = broker.metadata.controller_silent_ms();
    replica.leading().filter(|leading| !may_be_behind(broker, leading, silent_ms))
}
