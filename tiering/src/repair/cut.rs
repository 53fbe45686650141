//! Copies one range of an ordered file into a file of its own.
//!
//! Invariant: the new file is read back, and has the same values in every column.

use crate::LakeError;
use crate::arrange::Work;
use crate::arrange::hash::Sum;
use crate::arrange::input::{self, Footer, Lot};
use crate::arrange::output::Output;
use crate::arrange::partition::places;
use crate::iceberg::manifest::DataFile;
use crate::layout::{Day, FileName};
use crate::schema;
use crate::write::parquet::{DROPPED, FileBuilder, Finished};
use crate::write::shared::Span;
use arrow_array::{BooleanArray, RecordBatch};
use arrow_select::filter::filter_record_batch;

pub(super) async fn run(
    work: Work<'_>,
    file: &DataFile,
    range: Span,
    forgets_dropped: bool,
) -> Result<Vec<DataFile>, LakeError> {
    let Span { partition, base, end, .. } = range;
    let mut lot = Lot::default();
    lot.add(file, &Footer::read(work.store, file).await?)?;

    let columns = work.columns.of_file(|id| file.value_counts.contains_key(&id));
    let schema = schema::with(&columns);
    let mut builder = FileBuilder::new(work.topic, partition, base, &columns).map_err(LakeError::damaged)?;
    for (key, value) in lot.pairs().into_iter().filter(|(key, _)| !forgets_dropped || *key != DROPPED) {
        builder.say(key, value);
    }

    let mut sum = Sum::default();
    let mut each = |_: &DataFile, batch: RecordBatch| {
        let is_wanted = |(own, offset)| Some(own == partition && (base..end).contains(&offset));
        let wanted: BooleanArray = places(&batch)?.map(is_wanted).collect();
        let rows = filter_record_batch(&batch, &wanted).map_err(LakeError::damaged)?;
        if rows.num_rows() == 0 {
            return Ok(());
        }
        sum.add(&rows)?;
        builder.write_again(&rows).map_err(LakeError::damaged)
    };
    input::read_all(work, &lot.files, &schema, &mut each).await.map_err(|failure| failure.why)?;

    // Some engines refuse a file without rows.
    if builder.rows() == 0 {
        return Ok(Vec::new());
    }
    let Finished { parts, footer, leader_epoch, .. } = builder.finish(end).map_err(LakeError::damaged)?;
    let name =
        FileName { day: Day(file.day), partition, base, end, leader_epoch, random: work.random as u32 };
    let mut output = Output::proving(work, &schema, &[]);
    output.add(name.path(work.location), name.day, parts, &footer);
    output.proven(sum).await
}
