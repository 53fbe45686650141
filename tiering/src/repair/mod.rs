//! The work on rows that the repair of a table needs. The crate `lake` decides which files a table gets.
//!
//! *Ordered* files are sorted by Kafka partition and offset, and *arranged* ones by the user's partitions and sort order.
//!
//! - `inspect` checks a data file, and describes it without a manifest.
//! - `tally` sums up rows by ranges of offsets, so that files with different bounds can be compared.
//! - `cut` copies a range of a file.
//!
//! Other crates use the functions that are exported here. None of them commits anything.

mod cut;
mod inspect;
mod tally;

pub use cut::cut;
pub use inspect::{InspectedFile, inspect};
pub use tally::{RowPosition, RowTally, tally};

use crate::LakeError;
use crate::arrange::{RewriteContext, restore};
use crate::iceberg::manifest::DataFile;

/// Groups arranged files by day, columns and decoding, and keeps their order.
pub async fn lots(work: RewriteContext<'_>, files: &[DataFile]) -> Result<Vec<Vec<DataFile>>, LakeError> {
    let lots = restore::split_into_lots(work, files).await?;
    Ok(lots.into_iter().map(|lot| lot.files).collect())
}

/// Turns one group of `lots` into ordered files. The group may have both a merged file and the files that it was made of, so each
/// offset is taken only from the first file that has it.
pub async fn order(work: RewriteContext<'_>, files: &[DataFile]) -> Result<Vec<DataFile>, LakeError> {
    let mut seen = tally::SeenOffsets::default();
    let mut ordered = Vec::new();

    for lot in restore::split_into_lots(work, files).await? {
        ordered.extend(restore::order_lot(work, &lot, &mut |batch| seen.new_rows(&batch)).await?);
    }
    Ok(ordered)
}
