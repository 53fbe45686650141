//! Converts one large range of a partition in *pieces*, side by side, on threads that get only idle time.
//!
//! Invariants:
//! - The result is the first piece with those that follow it without a gap, in offsets and in append times. So it has the rows
//!   that one thread would have written, and may only end earlier.
//! - The first piece does not wait long for the others, because they may never get a CPU.
//! - The files of a piece that is not used are removed. All are held against sweeps from the start.

use super::conversions::{ConversionOrder, RangeWork};
use crate::table::removal::unproposed;
use lipno_broker::replicas::Replica;
use std::time::Duration;
use storage::machine::roll::append_time;
use tiering::LakeError;
use tiering::layout::OrderedFileName;
use tiering::pool::{JobSlot, StopFlag};
use tiering::write::convert::{ConversionRange, ConvertedRange, LOG_BYTES_MAX};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// A smaller piece would make a small file, and save only a fraction of a second.
pub const PIECE_BYTES_MIN: u64 = 32 << 20;
/// The first piece waits for the others as long as it has taken itself, and at least this long.
const WAIT_MIN: Duration = Duration::from_millis(500);

/// Where a piece begins, and the append time of the batch before it.
#[derive(Clone, Copy)]
struct PieceStart {
    offset: i64,
    append_floor_ms: i64,
}

/// The end of the batch at which the offsets from `start` on reach `bytes`. `None` if that is not before the range's end.
fn start_after(
    replica: &Replica,
    range: &ConversionRange,
    start: PieceStart,
    bytes: u64,
) -> Option<PieceStart> {
    let reader = replica.reader();
    let mut below = start.offset;
    let mut reached = range.to;
    while reached - below > 1 {
        let middle = below.midpoint(reached);
        if reader.available(start.offset, middle, bytes).ok()? < bytes {
            below = middle;
        } else {
            reached = middle;
        }
    }

    let last = reader.batch_at(below, range.to).ok()??;
    let append_ms = if last.header.is_log_append_time() { last.header.max_timestamp } else { last.append_ms };
    let offset = last.header.next_offset();
    (offset < range.to)
        .then(|| PieceStart { offset, append_floor_ms: append_time(append_ms, start.append_floor_ms).max(0) })
}

/// Cuts the beginning of a range into up to `count` pieces of equal size.
fn split(replica: &Replica, whole: &ConversionRange, count: usize) -> Vec<ConversionRange> {
    let bytes_max = count as u64 * LOG_BYTES_MAX;
    let bytes = replica.reader().available(whole.start, whole.to, bytes_max).unwrap_or(0).min(bytes_max);
    let piece_bytes = (bytes / count as u64).max(PIECE_BYTES_MIN);

    let mut pieces = Vec::new();
    let mut next = Some(PieceStart { offset: whole.start, append_floor_ms: whole.append_floor_ms });
    while let Some(start) = next.filter(|_| pieces.len() < count) {
        // The last piece also takes what would be too little for a file of its own.
        let is_last = pieces.len() + 1 == count && bytes < bytes_max;
        next = if is_last { None } else { start_after(replica, whole, start, piece_bytes) };
        pieces.push(ConversionRange {
            base: if pieces.is_empty() { whole.base } else { start.offset },
            start: start.offset,
            to: next.map_or(whole.to, |next| next.offset),
            append_floor_ms: start.append_floor_ms,
            random: whole.random.wrapping_add(pieces.len() as u32),
            ..whole.clone()
        });
    }
    pieces
}

/// Converts a piece to its end, in several steps if one file cannot take it.
async fn convert_piece(
    work: &RangeWork,
    piece: &ConversionRange,
    stop: &StopFlag,
) -> Result<ConvertedRange, LakeError> {
    let mut converted = work.convert(piece, stop).await?;
    while converted.end < piece.to {
        let ConvertedRange { end, append_floor_ms, .. } = converted;
        let rest = ConversionRange { base: end, start: end, append_floor_ms, ..piece.clone() };
        if !converted.is_continued_by(&rest) {
            break;
        }
        converted.join(work.convert(&rest, stop).await?);
    }
    Ok(converted)
}

/// The files of a piece on another thread. They are removed when this is dropped, unless they were kept.
struct PieceFiles {
    work: RangeWork,
    /// The random part of their names.
    random: u32,
    is_kept: bool,
}

impl Drop for PieceFiles {
    fn drop(&mut self) {
        let RangeWork { broker, lake, order, attempts } = &self.work;
        let mut paths = attempts.lock().clone();
        paths.retain(|path| {
            !self.is_kept && OrderedFileName::parse(path).is_some_and(|name| name.random == self.random)
        });
        unproposed::remove(broker, lake, order.id.topic, paths);
    }
}

/// A piece that another thread converts. That is stopped when this is dropped.
struct SparePiece {
    range: ConversionRange,
    stop: StopFlag,
    result: oneshot::Receiver<(ConvertedRange, PieceFiles)>,
}

impl Drop for SparePiece {
    fn drop(&mut self) {
        self.stop.stop_job();
    }
}

impl SparePiece {
    /// A piece that fails only gives no result. The next range begins with its records, and reports what is wrong.
    fn start(work: &RangeWork, range: ConversionRange, slot: JobSlot) -> SparePiece {
        let (sender, result) = oneshot::channel();
        let spare = SparePiece { range: range.clone(), stop: work.lake.pool.stop_flag_of(&slot), result };
        let files = PieceFiles { work: work.clone(), random: range.random, is_kept: false };
        let stop = spare.stop.clone();

        let job = move || async move {
            if let Ok(converted) = convert_piece(&files.work, &range, &stop).await {
                drop(sender.send((converted, files)));
            }
        };
        if let Err(error) = work.lake.pool.run(slot, job) {
            tracing::debug!("lake: a further thread for a conversion could not be started: {error}");
        }
        spare
    }
}

/// Converts the beginning of a range on this thread and in the spare slots.
pub(super) async fn convert_in_pieces(
    work: &RangeWork,
    spare_slots: Vec<JobSlot>,
    stop: &StopFlag,
) -> Result<ConvertedRange, LakeError> {
    let ConversionOrder { source, ends_early, .. } = &work.order;
    let mut whole = work.order.range(&work.broker);
    if let Some(replica) = source.replica().filter(|_| *ends_early) {
        let start = PieceStart { offset: whole.start, append_floor_ms: whole.append_floor_ms };
        whole.to = start_after(replica, &whole, start, PIECE_BYTES_MIN).map_or(whole.to, |next| next.offset);
    }

    let replica = source.replica().filter(|_| !spare_slots.is_empty());
    let mut pieces =
        replica.map(|replica| split(replica, &whole, 1 + spare_slots.len())).unwrap_or_default().into_iter();
    let Some(first) = pieces.next() else { return work.convert(&whole, stop).await };

    let began = Instant::now();
    let others =
        Vec::from_iter(pieces.zip(spare_slots).map(|(range, slot)| SparePiece::start(work, range, slot)));
    let mut converted = convert_piece(work, &first, stop).await?;

    let deadline = Instant::now() + began.elapsed().max(WAIT_MIN);
    for mut piece in others {
        if !converted.is_continued_by(&piece.range) {
            break;
        }
        let Ok(Ok((more, mut files))) = tokio::time::timeout_at(deadline, &mut piece.result).await else {
            break;
        };
        files.is_kept = true;
        converted.join(more);
    }
    Ok(converted)
}
