//! The work on rows that the repair of a table needs. The crate `lake` decides which files a table gets.
//!
//! - `inspect` checks a data file, and describes it without a manifest.
//! - `tally` sums up rows by ranges of offsets, so that files with different bounds can be compared.
//! - `cut` copies a range of a file.
//!
//! The functions here are the ways in. They commit nothing, and return boxed futures for the reason that `crate::jobs` gives.

mod cut;
mod inspect;
mod tally;

pub use inspect::InspectedFile;
pub use tally::{Position, RowTally};

use crate::LakeError;
use crate::arrange::{Work, restore};
use crate::iceberg::manifest::DataFile;
use crate::store::Found;
use crate::write::shared::Span;
use futures::future::LocalBoxFuture;
use std::collections::BTreeMap;

type Boxed<'a, T> = LocalBoxFuture<'a, Result<T, LakeError>>;

/// Reads a whole ordered or arranged file. Fails with `Damaged` unless it is sound.
#[inline(never)]
pub fn inspect<'a>(work: Work<'a>, object: &'a Found) -> Boxed<'a, InspectedFile> {
    Box::pin(inspect::run(work, object))
}

/// Sums up the rows from each of the ascending `bounds` to the next. Of several rows with one offset only the first counts.
#[inline(never)]
pub fn tally<'a>(
    work: Work<'a>,
    files: &'a [DataFile],
    bounds: &'a [Position],
) -> Boxed<'a, BTreeMap<Position, RowTally>> {
    Box::pin(tally::run(work, files, bounds))
}

/// Stores the rows that an ordered file has in `range` as a new file; none if there are no such rows. With `forgets_dropped`
/// the new file does not say that records were dropped, so consumers may read it.
#[inline(never)]
pub fn cut<'a>(
    work: Work<'a>,
    file: &'a DataFile,
    range: Span,
    forgets_dropped: bool,
) -> Boxed<'a, Vec<DataFile>> {
    Box::pin(cut::run(work, file, range, forgets_dropped))
}

/// Groups arranged files by day, columns and decoding, and keeps their order.
#[inline(never)]
pub fn lots<'a>(work: Work<'a>, files: &'a [DataFile]) -> Boxed<'a, Vec<Vec<DataFile>>> {
    Box::pin(async move { Ok(restore::alike(work, files).await?.into_iter().map(|lot| lot.files).collect()) })
}

/// Turns one of `lots` into ordered files. It may have a merged file beside its inputs: each offset is taken from the first.
#[inline(never)]
pub fn order<'a>(work: Work<'a>, lot: &'a [DataFile]) -> Boxed<'a, Vec<DataFile>> {
    Box::pin(async move {
        let mut seen = tally::SeenOffsets::default();
        let mut ordered = Vec::new();
        for lot in restore::alike(work, lot).await? {
            ordered.extend(restore::one(work, &lot, &mut |batch| seen.new_rows(&batch)).await?);
        }
        Ok(ordered)
    })
}
