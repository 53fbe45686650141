//! Turns the arranged files of an append day into ordered files again.
//!
//! Invariant: the new files cover exactly the offsets that the day's lots covered, so they overlap no other ordered file.

use super::Work;
use super::hash::Sum;
use super::input::{self, Lot};
use super::keys::Keyer;
use super::output::Output;
use super::partition::places;
use super::sort::Sorter;
use crate::LakeError::{self, Retry, Stopped};
use crate::iceberg::manifest::DataFile;
use crate::layout::{Day, FileName, SHARED};
use crate::schema;
use crate::write::parquet::{DROPPED, FileBuilder, Finished};
use crate::write::shared::{self, Span};
use arrow_array::RecordBatch;
use futures::TryStreamExt;
use std::sync::Arc;

/// Splits files into lots.
pub(crate) async fn alike(work: Work<'_>, inputs: &[DataFile]) -> Result<Vec<Lot>, LakeError> {
    let (mut lots, mut footers) = (Vec::<Lot>::new(), std::pin::pin!(input::footers(work.store, inputs)));
    'files: while let Some((file, footer)) = footers.try_next().await.map_err(|failure| failure.why)? {
        for lot in &mut lots {
            if lot.add(file, &footer)? {
                continue 'files;
            }
        }
        lots.push_mut(Lot::default()).add(file, &footer)?;
    }
    Ok(lots)
}

/// Splits files into lots whose ranges do not overlap.
async fn lots(work: Work<'_>, inputs: &[DataFile]) -> Result<Vec<Lot>, LakeError> {
    let lots = alike(work, inputs).await?;
    let mut all = Vec::from_iter(lots.iter().flat_map(|lot| &lot.ranges));
    all.sort();
    match all.iter().zip(all.iter().skip(1)).any(|(a, b)| a.partition == b.partition && a.end > b.base) {
        true => Err(Retry("some arranged files of a day have got columns that the others still lack".into())),
        false => Ok(lots),
    }
}

struct Open {
    range: usize,
    base: i64,
    builder: FileBuilder,
    /// The ranges with only markers that the file covers too. If there are any, it is a shared file.
    rowless: Vec<Span>,
}

impl Open {
    /// A shared file is read whole, so it gets only one batch.
    fn is_full(&self, work: Work<'_>) -> bool {
        !self.rowless.is_empty() || self.builder.size() >= work.sizes.file
    }
}

/// Ends a file at the offset `end`, or else with its range.
fn close(
    work: Work<'_>,
    lot: &Lot,
    day: Day,
    open: Open,
    end: Option<i64>,
    output: &mut Output<'_>,
) -> Result<(), LakeError> {
    let (Open { range, base, mut builder, mut rowless }, random) = (open, output.random() as u32);
    let Some(span) = lot.ranges.get(range) else { return Ok(()) };
    let (mut partition, mut base, mut end) = (span.partition, base, end.unwrap_or(span.end));
    if !rowless.is_empty() {
        rowless.push(Span { partition, base, end, rows: builder.rows() as u64 });
        builder.say(shared::RANGES, shared::text(&shared::joined(rowless)));
        (partition, base, end) = (SHARED, 0, 1);
    }
    lot.pairs().into_iter().for_each(|(key, value)| builder.say(key, value));
    let Finished { parts, footer, leader_epoch, .. } = builder.finish(end).map_err(LakeError::damaged)?;
    let name = FileName { day, partition, base, end, leader_epoch, random };
    output.add(name.path(work.location), day, parts, &footer);
    Ok(())
}

/// Orders the rows of a lot that `select` lets through.
pub(crate) async fn one(
    work: Work<'_>,
    lot: &Lot,
    select: &mut dyn FnMut(RecordBatch) -> Result<RecordBatch, LakeError>,
) -> Result<Vec<DataFile>, LakeError> {
    let Some(first) = lot.files.first() else { return Ok(Vec::new()) };
    let (columns, day) = (work.columns.of_file(|id| first.value_counts.contains_key(&id)), Day(first.day));
    let (schema, mut sum) = (schema::with(&columns), Sum::default());
    let mut sorter = Sorter::new(Arc::new(Keyer::default()), work.spill, work.sizes.run, work.stop);
    let mut each = |_: &DataFile, batch: RecordBatch| match select(batch)? {
        rows if rows.num_rows() == 0 => Ok(()),
        rows => sum.add(&rows).and_then(|()| sorter.push(rows)),
    };
    input::read_all(work, &lot.files, &schema, &mut each).await.map_err(|failure| failure.why)?;
    let (mut sorted, mut open) = (sorter.finish()?, None::<Open>);
    let mut output = Output::proving(work, &schema, &[]);
    // A cold table must go on covering these ranges. They join the first rows, because some engines refuse a file without any.
    // No shared file may have dropped records, and no cold table has.
    let may_share = lot.pairs().iter().all(|(key, _)| *key != DROPPED);
    let mut rowless = Vec::from_iter(lot.ranges.iter().copied().filter(|span| may_share && span.rows == 0));
    while let Some(rows) = sorted.next()? {
        let found =
            places(&rows.batch)?.map(|(partition, offset)| Ok((lot.range_of(partition, offset)?, offset)));
        let (found, mut from) = (found.collect::<Result<Vec<_>, LakeError>>()?, 0);
        for same in found.chunk_by(|a, b| a.0 == b.0) {
            let Some(((range, offset), span)) =
                same.first().and_then(|first| Some((*first, lot.ranges.get(first.0)?)))
            else {
                continue;
            };
            if work.stop.is_set() {
                return Err(Stopped);
            }
            let cut = open.as_ref().filter(|open| open.range == range).map(|_| offset);
            if let Some(done) = open.take_if(|open| open.range != range || open.is_full(work)) {
                close(work, lot, day, done, cut, &mut output)?;
                output.make_room().await?;
            }
            let new = || {
                let (base, rowless) = (cut.unwrap_or(span.base), std::mem::take(&mut rowless));
                let (partition, start) =
                    if rowless.is_empty() { (span.partition, base) } else { (SHARED, 0) };
                FileBuilder::new(work.topic, partition, start, &columns).map(|builder| Open {
                    range,
                    base,
                    builder,
                    rowless,
                })
            };
            let mut file = open.take().map_or_else(new, Ok).map_err(LakeError::damaged)?;
            file.builder.write_again(&rows.batch.slice(from, same.len())).map_err(LakeError::damaged)?;
            (open, from) = (Some(file), from + same.len());
        }
    }
    drop(sorted);
    open.map_or(Ok(()), |open| close(work, lot, day, open, None, &mut output))?;
    output.proven(sum).await
}

pub(super) async fn run(work: Work<'_>, inputs: &[DataFile]) -> Result<Vec<DataFile>, LakeError> {
    let mut files = Vec::new();
    for lot in lots(work, inputs).await? {
        files.extend(one(work, &lot, &mut Ok).await?);
    }
    Ok(files)
}
