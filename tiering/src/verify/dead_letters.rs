//! Reads a partition's dead letters, so that `verify` can match them with the records that have no row.
//!
//! A dead letter is a record that did not parse, and that `lake.bad.records=dlq` has put into `<table>_dlq` instead of the table.

use super::found::{DataFileRows, OpenError, RowBatch, SizedFile, fetch_groups, path_of};
use super::row::RecordContent;
use super::{VerifyError, VerifyReport, VerifyScope};
use crate::store::Store;

/// What is kept in memory of one dead letter: 24 bytes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct DeadLetter {
    pub offset: i64,
    pub content_hash: u64,
    /// The log has a record without a row at this offset.
    pub is_matched: bool,
}

/// Reads the dead letters that are to be compared, in offset order. Files that cannot be opened go into `report`.
pub async fn read(
    store: &Store,
    scope: &VerifyScope<'_>,
    report: &mut VerifyReport,
) -> Result<Vec<DeadLetter>, VerifyError> {
    let mut paths_and_sizes = Vec::new();
    for file in scope.dead {
        paths_and_sizes.push(SizedFile { file: path_of(store, file)?, bytes: file.bytes });
    }

    let mut letters = Vec::new();
    // The files of a group are fetched together, so its number of files and its bytes are limited.
    for group in fetch_groups(paths_and_sizes) {
        let paths: Vec<&str> = group.iter().map(String::as_str).collect();
        for opened in DataFileRows::open_all(store, &paths, scope.columns).await {
            match opened {
                Ok(mut file) => {
                    // A batch that cannot be decoded ends the file without an error. The comparison then finds no dead
                    // letters for the remaining records.
                    while let Ok(Some(batch)) = file.next() {
                        add_letters(&batch, scope, &mut letters);
                    }
                }
                Err(OpenError::Store(error)) => return Err(error.into()),
                Err(OpenError::Lost(why)) => report.lose_file(why),
            }
        }
    }

    letters.sort_unstable();
    Ok(letters)
}

fn add_letters(batch: &RowBatch, scope: &VerifyScope<'_>, letters: &mut Vec<DeadLetter>) {
    for (row, &offset) in batch.offsets.iter().enumerate() {
        // When only a sample of the offsets is compared, the others are skipped.
        if !scope.skips(offset) {
            let content_hash = RecordContent::hash_of_row(batch, row, offset);
            letters.push(DeadLetter { offset, content_hash, is_matched: false });
        }
    }
}
