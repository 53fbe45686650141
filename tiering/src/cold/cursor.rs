//! Finds the row of an offset in a data file, and reads on from there in steps.
//!
//! A *span* is a range of one partition's offsets that the file covers. The rows lie span after span, in offset order. Some
//! offsets have no row, such as those of transaction markers, and a batch that could not be decoded has one row for all of its
//! offsets.

use super::file::{BATCH_ROWS_MAX, ColdFile, Projection, ROW_BYTES_MIN};
use super::rows::OTHER_COLUMNS;
use crate::store::Store;
use crate::write::shared::PartitionSpan;
use crate::{LakeError, schema};
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use std::ops::Range;
use std::sync::Arc;

/// The rows of a file that are still to be read.
pub(super) struct RowCursor {
    file: Arc<ColdFile>,
    rows: Range<usize>,
}

/// The numbers of a span's rows in its file.
fn rows_of_span(file: &ColdFile, span: &PartitionSpan) -> Result<Range<usize>, LakeError> {
    let Some(spans_before) = file.spans().iter().position(|other| other == span) else {
        return Err(file.entry.damaged("its footer has other offsets than its name"));
    };
    let first_row: usize = file.spans().iter().take(spans_before).map(|other| other.rows as usize).sum();
    Ok(first_row..first_row + span.rows as usize)
}

impl RowCursor {
    pub fn all(file: Arc<ColdFile>) -> RowCursor {
        let row_count = file.spans().iter().map(|span| span.rows as usize).sum();
        RowCursor { file, rows: 0..row_count }
    }

    /// Begins at a span's last row that is not above `offset`, because that may stand for a batch which reaches past it.
    pub async fn at(
        store: &Store,
        file: Arc<ColdFile>,
        span: &PartitionSpan,
        offset: i64,
    ) -> Result<RowCursor, LakeError> {
        let rows = rows_of_span(&file, span)?;

        // No search is needed at the start of a span, or if each of its offsets has a row.
        let first_row = if offset <= span.base || span.end - span.base == span.rows as i64 {
            rows.start + (offset - span.base).clamp(0, span.rows as i64) as usize
        } else {
            let above = RowCursor::first_row_above(store, &file, &rows, offset).await?;
            above.saturating_sub(1).max(rows.start)
        };
        Ok(RowCursor { file, rows: first_row..rows.end })
    }

    /// Searches the column of offsets for the first of `rows` that is above `offset`. Returns their end if none is.
    async fn first_row_above(
        store: &Store,
        file: &Arc<ColdFile>,
        rows: &Range<usize>,
        offset: i64,
    ) -> Result<usize, LakeError> {
        // Parquet's page index gives a row to start from, so that earlier pages are not read.
        let mut above = file.row_before(rows, offset);
        let mut search = RowCursor { file: file.clone(), rows: above..rows.end };

        // `above` keeps up with the cursor until a step has met a higher offset.
        while !search.is_done() && above == search.rows.start {
            for batch in search.next(store, Projection::Offsets, ROW_BYTES_MIN * BATCH_ROWS_MAX).await? {
                let batch = batch?;
                let offsets = batch
                    .column_by_name(schema::OFFSET)
                    .and_then(|column| column.as_primitive_opt::<Int64Type>())
                    .ok_or_else(|| file.entry.damaged(OTHER_COLUMNS))?;
                above += offsets.values().partition_point(|other| *other <= offset);
            }
        }
        Ok(above)
    }

    pub fn is_done(&self) -> bool {
        self.rows.is_empty()
    }

    /// The next rows: at least one, and about `bytes`. The cursor passes those that are taken.
    pub async fn next(
        &mut self,
        store: &Store,
        projection: Projection,
        bytes: usize,
    ) -> Result<impl Iterator<Item = Result<RecordBatch, LakeError>> + use<'_>, LakeError> {
        let mut batches = self.file.read(store, projection, self.rows.clone(), bytes).await?;

        // Callers loop until the cursor is done, so a step without a row must fail.
        let first = batches.next().transpose()?.filter(|first| first.num_rows() > 0);
        let first = first.ok_or_else(|| self.file.entry.damaged("it has fewer rows than its footer says"))?;

        Ok(std::iter::once(Ok(first)).chain(batches).map(|batch| {
            let batch = batch?;
            self.rows.start += batch.num_rows();
            Ok(batch)
        }))
    }
}
