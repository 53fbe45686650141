//! Sums up rows by ranges of offsets, so that a repair can compare files with different bounds. A row's hash covers what a
//! consumer gets: offset, timestamp, key, value and headers.

use crate::LakeError::{self, Damaged};
use crate::arrange::partition::{RecordPosition, partitions_and_offsets};
use crate::arrange::{RewriteContext, input};
use crate::cold::rows::{OTHER_COLUMNS, RecordColumns};
use crate::iceberg::manifest::DataFile;
use crate::schema;
use arrow_array::cast::AsArray;
use arrow_array::types::TimestampMicrosecondType;
use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;
use std::collections::BTreeMap;

/// An offset of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowPosition {
    pub partition: i32,
    pub offset: i64,
}

/// What some rows add up to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowTally {
    pub rows: i64,
    pub sum: u128,
    /// The highest leader epoch.
    pub epoch: i32,
    /// The lowest and the highest append time.
    pub first_ms: i64,
    pub last_ms: i64,
}

/// One bit for each offset, by partition and offset / 64.
#[derive(Default)]
pub(super) struct SeenOffsets(BTreeMap<(i32, i64), u64>);

impl SeenOffsets {
    /// The rows whose offsets no earlier row had.
    pub fn new_rows(&mut self, batch: &RecordBatch) -> Result<RecordBatch, LakeError> {
        let is_new = |RecordPosition { partition, offset }| {
            let word = self.0.entry((partition, offset >> 6)).or_default();
            let before = *word;
            *word |= 1 << (offset & 63);
            Some(*word != before)
        };
        let wanted: BooleanArray = partitions_and_offsets(batch)?.map(is_new).collect();
        filter_record_batch(batch, &wanted).map_err(LakeError::damaged)
    }
}

/// Adds each row to the tally of the last bound that is not above it. Returns `None` if the batch lacks a column.
fn add_rows(
    tallies: &mut BTreeMap<RowPosition, RowTally>,
    bounds: &[RowPosition],
    batch: &RecordBatch,
) -> Option<()> {
    let rows = RecordColumns::of(batch)?;
    let times = batch.column_by_name(schema::APPEND_TIME)?.as_primitive_opt::<TimestampMicrosecondType>()?;

    for (row, (&offset, append_us)) in rows.times.offsets.iter().zip(times.values()).enumerate() {
        let position = RowPosition { partition: rows.partition(row)?, offset };
        let before = bounds.partition_point(|bound| *bound <= position).checked_sub(1);
        let Some(bound) = before.and_then(|index| bounds.get(index)) else { continue };

        let append_ms = append_us.div_euclid(1000);
        let tally = tallies.entry(*bound).or_insert(RowTally { first_ms: append_ms, ..RowTally::default() });
        tally.rows += 1;
        tally.sum += u128::from(rows.hash(row, offset));
        tally.epoch = tally.epoch.max(rows.times.epoch(row));
        tally.first_ms = tally.first_ms.min(append_ms);
        tally.last_ms = tally.last_ms.max(append_ms);
    }
    Some(())
}

/// Sums up the rows from each of the ascending `bounds` to the next. Of several rows with one offset only the first counts.
pub async fn tally(
    work: RewriteContext<'_>,
    files: &[DataFile],
    bounds: &[RowPosition],
) -> Result<BTreeMap<RowPosition, RowTally>, LakeError> {
    let mut seen = SeenOffsets::default();
    let mut tallies = BTreeMap::new();
    let mut each = |_: &DataFile, batch: RecordBatch| {
        add_rows(&mut tallies, bounds, &seen.new_rows(&batch)?).ok_or_else(|| Damaged(OTHER_COLUMNS.into()))
    };

    // Only the `kafka_*` columns are needed.
    let columns = schema::with_typed_columns(&Default::default());
    input::read_all(work, files, &columns, &mut each).await.map_err(|failure| failure.why)?;
    Ok(tallies)
}
