//! Rewrites a lot of files by partition value and sort order.
//!
//! Invariants:
//! - One file is open at a time, and the counter of partition values has a fixed size.
//! - A row whose partition has no slot goes into a rest file, which is of spec 0.

use super::hash::Sum;
use super::input::{self, Lot, RANGES, blame};
use super::keys::{self, Keyer, Partitioner, REST};
use super::output::Output;
use super::sort::Sorter;
use super::{Failure, Work};
use crate::LakeError::{self, Damaged, Stopped};
use crate::cold::rows::OTHER_COLUMNS;
use crate::columns::Columns;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::{SORT_ORDER_ID, SPEC_ID};
use crate::iceberg::spec::{Partition, SortOrder, Spec, UNSORTED};
use crate::iceberg::transform::Value;
use crate::layout::{ArrangedName, Day};
use crate::schema;
use crate::write::parquet::{FileBuilder, Finished};
use crate::write::shared::{self, Span};
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type};
use futures::TryStreamExt;
use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use wrong::Rule;

/// How files are to be arranged.
#[derive(Clone, Debug)]
pub struct Target {
    /// `None`: the rows are only sorted.
    pub spec: Option<Arc<Spec>>,
    pub order: SortOrder,
    /// The partitions that get files of their own in any case.
    pub existing: BTreeSet<Vec<Value<'static>>>,
    /// How many further ones may, at most `u16::MAX - 1` in all.
    pub room: usize,
}

/// The inputs that were taken, and the files that have their rows.
#[derive(Debug)]
pub struct Arranged {
    pub taken: Vec<DataFile>,
    pub files: Vec<DataFile>,
}

/// Finds the frequent values of a stream in fixed memory, after Misra and Gries.
struct Counter {
    counts: HashMap<Vec<u8>, u64>,
    capacity: usize,
}

impl Counter {
    fn add(&mut self, value: &[u8]) {
        if let Some(count) = self.counts.get_mut(value) {
            *count += 1;
        } else if self.counts.len() < self.capacity {
            self.counts.insert(value.to_vec(), 1);
        } else {
            self.counts.retain(|_, count| {
                *count -= 1;
                *count > 0
            });
        }
    }
}

/// Chooses the inputs that go together, and the partitions that get files of their own.
async fn survey(work: Work<'_>, inputs: &[DataFile], target: &Target) -> Result<(Lot, Keyer), Failure> {
    let (spec, mut lot) = (target.spec.as_deref(), Lot::default());
    let mut own: BTreeSet<Vec<u8>> = target.existing.iter().map(|values| keys::encoded(values)).collect();
    let (mut counter, mut value) =
        (Counter { counts: HashMap::new(), capacity: 2 * target.room + 1_000 }, Vec::new());
    let sources = Vec::from_iter(spec.iter().flat_map(|spec| &spec.fields).map(|field| field.source));
    let mut footers = std::pin::pin!(input::footers(work.store, inputs));
    while let Some((file, footer)) = footers.try_next().await? {
        if !lot.add(file, &footer).map_err(|why| blame(file, why))? || sources.is_empty() || target.room == 0
        {
            continue;
        }
        let mut count = |batch: &RecordBatch| {
            let partitioner = Partitioner::of(spec, batch)?;
            for row in 0..batch.num_rows() {
                value.clear();
                if partitioner.encode(row, &mut value) {
                    counter.add(&value);
                }
            }
            if work.stop.is_set() { Err(Stopped) } else { Ok(()) }
        };
        footer.columns(work.store, file, &sources, &mut count).await.map_err(|why| blame(file, why))?;
    }
    let mut new = Vec::from_iter(counter.counts.into_iter().filter(|(value, _)| !own.contains(value)));
    new.sort_by(|(a, m), (b, n)| (Reverse(m), a).cmp(&(Reverse(n), b)));
    own.extend(new.into_iter().take(target.room).map(|(value, _)| value));
    let slots = own.into_iter().zip(0..REST).collect();
    Ok((lot, Keyer { spec: target.spec.clone(), slots, keys: target.order.keys.clone() }))
}

/// The Kafka partition and the offset of each row.
pub(crate) fn places(batch: &RecordBatch) -> Result<impl Iterator<Item = (i32, i64)>, LakeError> {
    let partitions =
        batch.column_by_name(schema::PARTITION).and_then(|all| all.as_primitive_opt::<Int32Type>());
    let offsets = batch.column_by_name(schema::OFFSET).and_then(|all| all.as_primitive_opt::<Int64Type>());
    let (partitions, offsets) = partitions.zip(offsets).ok_or_else(|| Damaged(OTHER_COLUMNS.into()))?;
    Ok(partitions.values().iter().copied().zip(offsets.values().iter().copied()))
}

struct Open {
    slot: u16,
    partition: Option<Partition>,
    builder: FileBuilder,
    /// Its rows in each range of the lot.
    rows: Vec<u64>,
}

struct Writing<'a> {
    work: Work<'a>,
    target: &'a Target,
    lot: &'a Lot,
    columns: &'a Columns,
    day: Day,
    open: Option<Open>,
    output: Output<'a>,
}

impl Writing<'_> {
    fn begin(&self, slot: u16, rows: &RecordBatch) -> Result<Open, LakeError> {
        let spec = self.target.spec.clone().filter(|_| slot != REST || wrong::is(Rule::RestFileHasSpec));
        let values = Partitioner::of(spec.as_deref(), rows)?.values(0);
        let sorted = Vec::from_iter(self.target.order.keys.iter().map(|key| key.source));
        Ok(Open {
            slot,
            partition: spec.zip(values).map(|(spec, values)| Partition { spec, values }),
            builder: FileBuilder::arranged(self.work.topic, self.columns, &sorted)
                .map_err(LakeError::damaged)?,
            rows: vec![0; self.lot.ranges.len()],
        })
    }

    async fn write(&mut self, slot: u16, rows: &RecordBatch) -> Result<(), LakeError> {
        if self
            .open
            .as_ref()
            .is_some_and(|open| open.slot != slot || open.builder.size() >= self.work.sizes.file)
        {
            self.close()?;
            self.output.make_room().await?;
        }
        let mut open = self.open.take().map_or_else(|| self.begin(slot, rows), Ok)?;
        for (partition, offset) in places(rows)? {
            open.rows
                .get_mut(self.lot.range_of(partition, offset)?)
                .into_iter()
                .for_each(|count| *count += 1);
        }
        open.builder.append(rows).map_err(LakeError::damaged)?;
        self.open = Some(open);
        Ok(())
    }

    fn close(&mut self) -> Result<(), LakeError> {
        let Some(Open { partition, mut builder, rows, .. }) = self.open.take() else { return Ok(()) };
        // Each file keeps the ranges without rows, because a cold table must go on covering them.
        let own = self.lot.ranges.iter().zip(rows).filter(|(span, rows)| *rows > 0 || span.rows == 0);
        builder.say(RANGES, shared::text(&Vec::from_iter(own.map(|(span, rows)| Span { rows, ..*span }))));
        self.lot.pairs().into_iter().for_each(|(key, value)| builder.say(key, value));
        let Finished { parts, footer, .. } = builder.finish(0).map_err(LakeError::damaged)?;
        let spec_id = self.target.spec.as_ref().map_or(SPEC_ID, |spec| spec.id);
        let path =
            ArrangedName { day: self.day, spec_id, random: self.output.random() }.path(self.work.location);
        // A rest file is sorted by its partition values first, which no sort order of the table says.
        let order =
            if partition.is_none() && self.target.spec.is_some() { UNSORTED } else { self.target.order.id };
        let file = self.output.add(path, self.day, parts, &footer);
        (file.partition, file.order) = (partition, Some(order).filter(|id| *id != SORT_ORDER_ID));
        Ok(())
    }
}

pub(super) async fn run(work: Work<'_>, inputs: &[DataFile], target: &Target) -> Result<Arranged, Failure> {
    let (lot, keyer) = survey(work, inputs, target).await?;
    let Some(first) = lot.files.first() else { return Ok(Arranged { taken: Vec::new(), files: Vec::new() }) };
    let (columns, day) = (work.columns.of_file(|id| first.value_counts.contains_key(&id)), Day(first.day));
    let (schema, mut sum) = (schema::with(&columns), Sum::default());
    let mut sorter = Sorter::new(Arc::new(keyer), work.spill, work.sizes.run, work.stop);
    let mut each = |_: &DataFile, batch: RecordBatch| sum.add(&batch).and_then(|()| sorter.push(batch));
    input::read_all(work, &lot.files, &schema, &mut each).await?;
    let mut sorted = sorter.finish()?;
    let output = Output::proving(work, &schema, &target.order.keys);
    let mut writing = Writing { work, target, lot: &lot, columns: &columns, day, open: None, output };
    while let Some(rows) = sorted.next()? {
        let mut from = 0;
        for same in rows.slots.chunk_by(|a, b| a == b) {
            if work.stop.is_set() {
                return Err(Stopped.into());
            }
            writing.write(same.first().copied().unwrap_or(REST), &rows.batch.slice(from, same.len())).await?;
            from += same.len();
        }
    }
    drop(sorted);
    writing.close()?;
    let files = writing.output.proven(sum).await?;
    Ok(Arranged { taken: lot.files, files })
}
