//! Copies one range of an ordered file (one that is sorted by Kafka partition and offset) into a file of its own.
//!
//! Invariant: the new file is read back, and has the same values in every column.

use crate::LakeError;
use crate::arrange::RewriteContext;
use crate::arrange::hash::ContentSum;
use crate::arrange::input::{self, DataFileFooter, FileLot};
use crate::arrange::output::JobOutput;
use crate::arrange::partition::{RecordPosition, partitions_and_offsets};
use crate::iceberg::manifest::DataFile;
use crate::layout::{Day, OrderedFileName};
use crate::schema;
use crate::write::parquet::{DROPPED, DataFileBuilder, FinishedFile};
use crate::write::shared::PartitionSpan;
use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;

/// Stores the rows that an ordered file has in `range` as a new file; none if there are no such rows. With `forgets_dropped`
/// the new file does not say that records were dropped, so consumers may read it.
pub async fn cut(
    work: RewriteContext<'_>,
    file: &DataFile,
    range: PartitionSpan,
    forgets_dropped: bool,
) -> Result<Vec<DataFile>, LakeError> {
    let PartitionSpan { partition, base, end, .. } = range;
    // The lot collects what the new footer takes over: how the values were decoded, and whether bad records were dropped.
    let mut lot = FileLot::default();
    lot.add(file, &DataFileFooter::read(work.store, file).await?)?;

    let columns = work.columns.of_file(|id| file.value_counts.contains_key(&id));
    let schema = schema::with_typed_columns(&columns);
    let mut builder =
        DataFileBuilder::new(work.topic, partition, base, &columns).map_err(LakeError::damaged)?;
    for (key, value) in lot.footer_pairs().into_iter().filter(|(key, _)| !forgets_dropped || *key != DROPPED)
    {
        builder.add_footer_pair(key, value);
    }

    let mut sum = ContentSum::default();
    let mut copy_rows = |_: &DataFile, batch: RecordBatch| {
        let is_wanted = |record: RecordPosition| {
            Some(record.partition == partition && (base..end).contains(&record.offset))
        };
        let wanted: BooleanArray = partitions_and_offsets(&batch)?.map(is_wanted).collect();
        let rows = filter_record_batch(&batch, &wanted).map_err(LakeError::damaged)?;
        if rows.num_rows() == 0 {
            return Ok(());
        }
        sum.add(&rows)?;
        builder.write_existing_rows(&rows).map_err(LakeError::damaged)
    };
    input::read_all(work, &lot.files, &schema, &mut copy_rows).await.map_err(|failure| failure.why)?;

    // Some engines refuse a file without rows.
    if builder.rows() == 0 {
        return Ok(Vec::new());
    }

    let FinishedFile { parts, footer, leader_epoch, .. } = builder.finish(end).map_err(LakeError::damaged)?;
    let name = OrderedFileName {
        day: Day(file.day),
        partition,
        base,
        end,
        leader_epoch,
        random: work.random as u32,
    };
    // `proven` stores the file, reads it back, and fails unless its rows have the checksum `sum`. With `&[]` no sort
    // order is checked.
    let mut output = JobOutput::proving(work, &schema, &[]);
    output.add(name.path(work.location), name.day, parts, &footer);
    output.proven(sum).await
}
