//! Copies one range of an ordered file into a file of its own.
//!
//! Invariant: the new file is read back, and has the same values in every column.

use crate::LakeError;
use crate::arrange::Work;
use crate::arrange::hash::ContentSum;
use crate::arrange::input::{self, FileLot, Footer};
use crate::arrange::output::JobOutput;
use crate::arrange::partition::{RecordPosition, places};
use crate::iceberg::manifest::DataFile;
use crate::layout::{Day, FileName};
use crate::schema;
use crate::write::parquet::{DROPPED, FileBuilder, Finished};
use crate::write::shared::Span;
use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;

/// Stores the rows that an ordered file has in `range` as a new file; none if there are no such rows. With `forgets_dropped`
/// the new file does not say that records were dropped, so consumers may read it.
pub async fn cut(
    work: Work<'_>,
    file: &DataFile,
    range: Span,
    forgets_dropped: bool,
) -> Result<Vec<DataFile>, LakeError> {
    let Span { partition, base, end, .. } = range;
    let mut lot = FileLot::default();
    lot.add(file, &Footer::read(work.store, file).await?)?;

    let columns = work.columns.of_file(|id| file.value_counts.contains_key(&id));
    let schema = schema::with(&columns);
    let mut builder = FileBuilder::new(work.topic, partition, base, &columns).map_err(LakeError::damaged)?;
    for (key, value) in lot.footer_pairs().into_iter().filter(|(key, _)| !forgets_dropped || *key != DROPPED)
    {
        builder.say(key, value);
    }

    let mut sum = ContentSum::default();
    let mut copy_rows = |_: &DataFile, batch: RecordBatch| {
        let is_wanted = |record: RecordPosition| {
            Some(record.partition == partition && (base..end).contains(&record.offset))
        };
        let wanted: BooleanArray = places(&batch)?.map(is_wanted).collect();
        let rows = filter_record_batch(&batch, &wanted).map_err(LakeError::damaged)?;
        if rows.num_rows() == 0 {
            return Ok(());
        }
        sum.add(&rows)?;
        builder.write_again(&rows).map_err(LakeError::damaged)
    };
    input::read_all(work, &lot.files, &schema, &mut copy_rows).await.map_err(|failure| failure.why)?;

    // Some engines refuse a file without rows.
    if builder.rows() == 0 {
        return Ok(Vec::new());
    }

    let Finished { parts, footer, leader_epoch, .. } = builder.finish(end).map_err(LakeError::damaged)?;
    let name =
        FileName { day: Day(file.day), partition, base, end, leader_epoch, random: work.random as u32 };
    let mut output = JobOutput::proving(work, &schema, &[]);
    output.add(name.path(work.location), name.day, parts, &footer);
    output.proven(sum).await
}
