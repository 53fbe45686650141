//! A table as the cold part of its log: data files are read back as record batches.
//!
//! - `seal` has a file's checksums, and `rows` its sums of rows. Every new data file gets both.
//! - `index` finds the file of an offset, `file` reads ranges of its rows, and `batches` makes record batches of them.
//! - `proof` compares files with the log, or with the files that they replace.
//! - `reseal` gives an older file a footer with checksums and sums.
//!
//! The functions here are the ways in. They return boxed futures for the reason that `crate::jobs` gives.

mod batches;
mod file;
mod index;
mod proof;
mod reseal;
pub(crate) mod rows;
pub(crate) mod seal;

#[cfg(test)]
mod cold_test;

pub use batches::Batches;
pub(crate) use file::Sparse;
pub use file::{File, Files};
pub use index::{Entry, Index, Piece};
pub use proof::{Compared, ReadLog};

use crate::LakeError;
use crate::iceberg::manifest::DataFile;
use crate::pool::StopFlag;
use crate::store::Store;
use crate::write::convert::Attempts;
use crate::write::shared::Span;
use file::{Cursor, Wanted};
use futures::future::{BoxFuture, LocalBoxFuture};
use std::ops::Range;

/// A reader yields after it has decoded or added so many bytes. Its low priority counts only within its session or cgroup, so a
/// producer in another one would wait out a whole time slice. More yields would starve it on a busy machine.
const YIELD_BYTES: usize = 256 << 10;

type Boxed<'a, T> = BoxFuture<'a, Result<T, LakeError>>;

/// Adds the records of a piece from `out.end()` on, until `out` has about `bytes` or the piece ends. Fails with `Damaged` unless
/// the file has checksums and every value.
#[inline(never)]
pub fn read<'a>(
    store: &'a Store,
    files: &'a Files,
    piece: &'a Piece,
    bytes: usize,
    out: &'a mut Batches,
) -> Boxed<'a, ()> {
    Box::pin(async move {
        let file = files.whole(store, &piece.entry).await?;
        let mut cursor = Cursor::at(store, file, &piece.span, out.end()).await?;
        let (before, mut yielded_at) = (out.end(), out.len());
        while !cursor.is_done() && (out.end() == before || out.len() < bytes / 2) {
            for rows in cursor.next(store, Wanted::Records, bytes.saturating_sub(out.len())).await? {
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
        out.cover(if cursor.is_done() { piece.span.end } else { 0 });
        Ok(())
    })
}

/// Calls `each` with offset, timestamp and leader epoch of a piece's records in `offsets`, until it returns false.
#[inline(never)]
pub fn times<'a>(
    store: &'a Store,
    files: &'a Files,
    piece: &'a Piece,
    offsets: Range<i64>,
    each: &'a mut (dyn FnMut(i64, i64, i32) -> bool + Send),
) -> Boxed<'a, ()> {
    Box::pin(async move {
        let file = files.whole(store, &piece.entry).await?;
        let mut cursor = Cursor::at(store, file, &piece.span, offsets.start).await?;
        while !cursor.is_done() {
            for batch in cursor.next(store, Wanted::Times, file::STEP_BYTES).await? {
                let batch = batch?;
                let times =
                    rows::Times::of(&batch).ok_or_else(|| piece.entry.damaged(rows::OTHER_COLUMNS))?;
                let mut wanted = times.all().skip_while(|(offset, ..)| *offset < offsets.start);
                if !wanted.all(|(offset, ms, epoch)| offset < offsets.end && each(offset, ms, epoch)) {
                    return Ok(());
                }
            }
        }
        Ok(())
    })
}

/// See `proof::against_log`.
#[inline(never)]
pub fn prove<'a>(
    store: &'a Store,
    files: &'a Files,
    pieces: &'a [Piece],
    log: Compared<'a>,
    stop: &'a StopFlag,
) -> LocalBoxFuture<'a, Result<Vec<(i32, i64)>, LakeError>> {
    Box::pin(proof::against_log(store, files, pieces, log, stop))
}

/// Reads the files `after` back, and checks that they have the rows of the files `before` and cover their offsets.
#[inline(never)]
pub fn check_replacement<'a>(
    store: &'a Store,
    before: &'a [DataFile],
    after: &'a [DataFile],
    stop: &'a StopFlag,
) -> Boxed<'a, ()> {
    Box::pin(proof::replacement(store, before, after, stop))
}

/// Checks that two lists of pieces of one partition have the same rows in `offsets`. Those of `after` need checksums.
#[inline(never)]
pub fn check_same<'a>(
    store: &'a Store,
    before: &'a [Piece],
    after: &'a [Piece],
    offsets: Range<i64>,
    stop: &'a StopFlag,
) -> Boxed<'a, ()> {
    Box::pin(proof::same_rows(store, before, after, offsets, stop))
}

/// Reads a file's rows back, and checks them against the sums in its footer.
#[inline(never)]
pub fn check_sums<'a>(store: &'a Store, entry: &'a Entry, stop: &'a StopFlag) -> Boxed<'a, ()> {
    Box::pin(async move { proof::read_back(store, entry, stop).await.map(drop) })
}

/// See `reseal::reseal`.
#[inline(never)]
pub fn reseal<'a>(
    store: &'a Store,
    location: &'a str,
    entry: &'a Entry,
    spans: &'a [Span],
    random: u32,
    (attempts, stop): (&'a Attempts, &'a StopFlag),
) -> Boxed<'a, DataFile> {
    Box::pin(reseal::reseal(store, location, entry, spans, random, attempts, stop))
}
