//! Reads arranged files for `verify`, which needs their rows by Kafka partition and offset.
//!
//! Each file is checked by itself: its checksums, its partition and sort order, and its typed columns against its values. What is
//! left of a row is a *mark* with a hash of the rest, and the marks are sorted. They spill about ten bytes a row.

use super::found::{Batch, DataFileRows, Facts, ROWS};
use super::lacking::Lacking;
use super::row::{Note, derive, suspects, typed_difference};
use super::wanted::Wanted;
use super::{Letter, VerifyError, hash};
use crate::LakeError::{self, Damaged, Stopped};
use crate::arrange::keys::Keyer;
use crate::arrange::output::Placed;
use crate::arrange::sort::{Sorted, Sorter};
use crate::arrange::{Sizes, input};
use crate::columns::{Columns, Format, Records};
use crate::iceberg::ledger::Ledger;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::SORT_ORDER_ID;
use crate::pool::StopFlag;
use crate::schema;
use crate::store::Store;
use crate::write::parquet::batch_rows;
use crate::write::rows::{KEY_WAS_NULL, VALUE_WAS_NULL};
use arrow_array::cast::AsArray;
use arrow_array::types::{Int32Type, Int64Type};
use arrow_array::{ArrayRef, BinaryArray, Int32Array, Int64Array, RecordBatch};
use arrow_schema::{DataType, Field, Schema};
use futures::future::join_all;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{Mutex, MutexGuard};

/// The bits of `Mark::flags`. With the first, typed columns stand for the value.
const LACKS_VALUE: i32 = 1;
const WRONG_TYPED: i32 = 2;
const WRONG_NOTE: i32 = 4;

#[derive(Clone, Copy)]
pub(super) struct Mark {
    pub offset: i64,
    pub append_us: i64,
    hash: i64,
    flags: i32,
}

fn hash_with(letter: Letter<'_>, attributes: i32) -> i64 {
    hash(letter).wrapping_add(attributes as u64).cast_signed()
}

impl Mark {
    /// What is wrong with the row. `want` is its record, if the log still has that.
    pub fn difference(&self, want: Option<&Wanted>) -> Option<&'static str> {
        let of = |w: &Wanted| {
            let facts = (w.offset, w.timestamp, Some(w.leader_epoch), Some(w.base_offset), w.producer);
            let value = w.value.as_deref().filter(|_| self.flags & LACKS_VALUE == 0);
            hash_with((facts, (w.key.as_deref(), value, &w.headers)), w.attributes)
        };
        match () {
            () if want.is_some_and(|want| of(want) != self.hash) => Some("the row differs from its record"),
            () if self.flags & WRONG_NOTE != 0 => Some("kafka_error or kafka_schema_id differs"),
            () if self.flags & WRONG_TYPED != 0 => Some("a typed column differs"),
            () => None,
        }
    }
}

/// The marks of all files, in order.
pub(super) struct Marks {
    sorted: Sorted,
    /// The next ones with their partitions, the first one last.
    next: Vec<(i32, Mark)>,
    /// The partition that was asked for last.
    partition: i32,
    /// Why files could not be read, or have rows that do not belong in them.
    pub lost: Vec<String>,
    /// Of a file that says that records were dropped.
    pub dropping: Option<Facts>,
}

impl Marks {
    /// The partition's next mark, unless its offset is above `to`.
    pub fn next(&mut self, partition: i32, to: i64) -> Result<Option<Mark>, LakeError> {
        loop {
            match self.next.last() {
                Some((own, _)) if *own < partition => drop(self.next.pop()),
                Some((own, mark)) if *own > partition || mark.offset > to => return Ok(None),
                Some(_) => return Ok(self.next.pop().map(|(_, mark)| mark)),
                None => {
                    let Some(rows) = self.sorted.next()? else { return Ok(None) };
                    let ints = |at: usize, row| rows.batch.column(at).as_primitive::<Int32Type>().value(row);
                    let longs = |at: usize, row| rows.batch.column(at).as_primitive::<Int64Type>().value(row);
                    let mark = |row| Mark {
                        offset: longs(1, row),
                        append_us: longs(2, row),
                        hash: longs(3, row),
                        flags: ints(4, row),
                    };
                    self.next.extend((0..rows.slots.len()).rev().map(|row| (ints(0, row), mark(row))));
                }
            }
        }
    }
}

/// The `flags` of each row.
fn flags(b: &Batch, file: &mut DataFileRows, lacking: &mut Option<Lacking>) -> Result<Vec<i32>, LakeError> {
    if file.columns.rest().is_some() {
        return Ok((0..b.len()).map(|row| if b.value(row).is_none() { LACKS_VALUE } else { 0 }).collect());
    }
    let is_batch = |row| b.parsed_error(row).is_batch;
    let values: BinaryArray = (0..b.len()).map(|row| b.value(row).filter(|_| !is_batch(row))).collect();
    let records = Records { values: &values, ..b.records() };
    if let Some(name) = lacking.as_mut().and_then(|l| l.find(&records)) {
        return Err(Damaged(format!("the column {name} lacks values")));
    }
    let Some(derived) = derive(&records, file) else { return Ok(vec![0; b.len()]) };
    let (suspects, is_old) = (suspects(b, &derived, file), file.provenance.is_old);
    let one = |row| {
        let v = derived.verdict(row);
        let may_have_error = v.is_problem || v.note.is_some() || !b.parsed_error(row).of_record.is_empty();
        let is_right =
            if b.has_error(row) { may_have_error } else { !v.is_problem && v.note != Some(Note::Needed) };
        let is_right =
            (is_old || is_right) && b.schema_id(row) == v.schema_id.map(|id| id.to_string()).as_deref();
        typed_difference(row, &suspects, is_old).map_or(0, |_| WRONG_TYPED)
            | if is_right { 0 } else { WRONG_NOTE }
    };
    Ok((0..b.len()).map(one).collect())
}

fn marks_of(b: &Batch, flags: Vec<i32>, replaces: bool) -> Result<RecordBatch, LakeError> {
    let one = |(row, offset): (usize, &i64)| {
        let facts = (*offset, b.timestamp(row), b.leader_epoch(row), b.base_offset(row), b.producer(row));
        let attributes =
            b.attributes(row).unwrap_or(-1) & if replaces { !(KEY_WAS_NULL | VALUE_WAS_NULL) } else { -1 };
        hash_with((facts, (b.key(row), b.value(row), &b.headers(row).unwrap_or_default())), attributes)
    };
    let own = [("append", DataType::Int64), ("hash", DataType::Int64), ("flags", DataType::Int32)];
    let own = own.map(|(name, kind)| Arc::new(Field::new(name, kind, false)));
    let fields = Vec::from_iter(schema::TABLE.fields().iter().take(2).cloned().chain(own));
    let columns: Vec<ArrayRef> = vec![
        Arc::new(Int32Array::from(b.partition.clone())),
        Arc::new(Int64Array::from(b.offset.clone())),
        Arc::new(Int64Array::from(b.append_us.clone())),
        Arc::new(Int64Array::from_iter_values(b.offset.iter().enumerate().map(one))),
        Arc::new(Int32Array::from(flags)),
    ];
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(LakeError::damaged)
}

/// The arranged files of a version of a table. They are read once if the partitions are compared in ascending order.
pub struct ArrangedFiles {
    files: Vec<DataFile>,
    ledger: Ledger,
    /// A folder for the marks that do not fit into memory.
    spill: PathBuf,
    marks: Mutex<Option<Marks>>,
}

struct Reading<'a> {
    columns: &'a Columns,
    format: &'a Format,
    is_stopped: &'a dyn Fn() -> bool,
    sorter: Sorter<'a>,
    dropping: Option<Facts>,
}

impl Reading<'_> {
    fn add(&mut self, input: super::Input, mut placed: Placed) -> Result<(), LakeError> {
        let builder = ParquetRecordBatchReaderBuilder::try_new(input).map_err(LakeError::damaged)?;
        let (facts, rows) = (
            Facts::of(builder.metadata(), builder.schema(), self.columns)?,
            batch_rows(builder.metadata(), ROWS),
        );
        let mut file =
            facts.rows(Box::new(builder.with_batch_size(rows).build().map_err(LakeError::damaged)?))?;
        let mut lacking = Lacking::of(self.columns, &file.columns, &file.provenance, self.format);
        if file.dropped > 0 {
            self.dropping = Some(facts);
        }
        while let Some(b) = file.next()? {
            if (self.is_stopped)() {
                return Err(Stopped);
            }
            placed.check(&b.all)?;
            let flags = flags(&b, &mut file, &mut lacking)?;
            self.sorter.push(marks_of(&b, flags, file.columns.rest().is_some())?)?;
        }
        Ok(())
    }
}

impl ArrangedFiles {
    pub fn new(files: Vec<DataFile>, ledger: Ledger, spill: PathBuf) -> ArrangedFiles {
        ArrangedFiles { files, ledger, spill, marks: Mutex::default() }
    }

    /// The marks, from those of this partition on.
    pub(super) async fn marks(
        &self,
        store: &Store,
        columns: &Columns,
        format: &Format,
        partition: i32,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<MutexGuard<'_, Option<Marks>>, VerifyError> {
        let mut marks = self.marks.lock().await;
        if let Some(marks) = marks.as_mut().filter(|marks| marks.partition < partition) {
            marks.partition = partition;
        } else {
            let (never, mut lost) = (StopFlag::default(), Vec::new());
            let sorter = Sorter::new(Arc::new(Keyer::default()), &self.spill, Sizes::default().run, &never);
            let mut reading = Reading { columns, format, is_stopped, sorter, dropping: None };
            for group in input::groups(&self.files) {
                let opened =
                    join_all(group.iter().map(|file| input::open(store, &self.spill, file, &never))).await;
                for (file, input) in group.into_iter().zip(opened) {
                    let placed = Placed::new(file, self.ledger.keys(file.order.unwrap_or(SORT_ORDER_ID)));
                    match input.and_then(|input| {
                        reading.add(input, placed).map_err(|why| LakeError::at(&file.path, why))
                    }) {
                        Err(Damaged(why)) => lost.push(why),
                        Err(Stopped) => return Err(VerifyError::Stopped),
                        done => done?,
                    }
                }
            }
            let (sorted, dropping) = (reading.sorter.finish()?, reading.dropping);
            *marks = Some(Marks { sorted, next: Vec::new(), partition, lost, dropping });
        }
        Ok(marks)
    }
}
