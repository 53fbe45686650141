//! Reads what consumers ask of a data file: its records from an offset on, or their times.
//!
//! A *piece* is the part of a file that covers one range of a partition's offsets, its `span`.

use super::batches::RebuiltBatches;
use super::cache::ColdFileCache;
use super::cursor::RowCursor;
use super::file::{Projection, STEP_BYTES};
use super::index::FilePiece;
use super::rows::{OTHER_COLUMNS, TimeColumns};
use crate::LakeError;
use crate::store::Store;
use std::ops::Range;

/// A reader yields after it has decoded or added so many bytes. Its low priority counts only within its session or cgroup, so a
/// producer in another one would wait out a whole time slice. More yields would starve it on a busy machine.
const YIELD_BYTES: usize = 256 << 10;

/// Adds the records of a piece from `out.end()` on, until `out` has about `bytes` or the piece ends. Fails with `Damaged` unless
/// the file has checksums and every value.
pub async fn read(
    store: &Store,
    files: &ColdFileCache,
    piece: &FilePiece,
    bytes: usize,
    out: &mut RebuiltBatches,
) -> Result<(), LakeError> {
    // `out` makes Kafka record batches of rows. Its `end()` is the next offset, and its `len()` is in bytes.
    let first_offset = out.end();
    let file = files.open_for_consumers(store, &piece.entry).await?;
    let mut cursor = RowCursor::at(store, file, &piece.span, first_offset).await?;
    let mut yielded_at = out.len();

    // However few bytes are asked for, the read goes on until it has got past the first offset.
    while !cursor.is_done() && (out.end() == first_offset || out.len() < bytes / 2) {
        for rows in cursor.next(store, Projection::Records, bytes.saturating_sub(out.len())).await? {
            let rows = rows?;
            if rows.get_array_memory_size() >= YIELD_BYTES {
                std::thread::yield_now();
            }

            out.add(&rows, &piece.span).map_err(|why| piece.entry.damaged(why))?;
            if out.len() - yielded_at >= YIELD_BYTES {
                yielded_at = out.len();
                std::thread::yield_now();
            }
        }
    }

    // The piece may end with offsets that have no rows, such as those of markers. `cover` only raises the end, so 0 does nothing.
    out.cover(if cursor.is_done() { piece.span.end } else { 0 });
    Ok(())
}

/// What a search by time needs of a record.
#[derive(Clone, Copy, Debug)]
pub struct RecordTime {
    pub offset: i64,
    pub timestamp: i64,
    /// The leader epoch; -1 if the record has none.
    pub epoch: i32,
}

/// Calls `each` with offset, timestamp and leader epoch of a piece's records in `offsets`, until it returns false.
pub async fn times(
    store: &Store,
    files: &ColdFileCache,
    piece: &FilePiece,
    offsets: Range<i64>,
    each: &mut (dyn FnMut(RecordTime) -> bool + Send),
) -> Result<(), LakeError> {
    let file = files.open_for_consumers(store, &piece.entry).await?;
    let mut cursor = RowCursor::at(store, file, &piece.span, offsets.start).await?;

    while !cursor.is_done() {
        for batch in cursor.next(store, Projection::Times, STEP_BYTES).await? {
            let batch = batch?;
            let times = TimeColumns::of(&batch).ok_or_else(|| piece.entry.damaged(OTHER_COLUMNS))?;

            // The cursor begins at an earlier row if no row has the first offset.
            let rows = times.offsets.iter().copied().enumerate();
            for (row, offset) in rows.skip_while(|(_, offset)| *offset < offsets.start) {
                if offset >= offsets.end
                    || !each(RecordTime { offset, timestamp: times.timestamp(row), epoch: times.epoch(row) })
                {
                    return Ok(());
                }
            }
        }
    }
    Ok(())
}
