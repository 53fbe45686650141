//! Reads arranged files for `verify`, which needs their rows by Kafka partition and offset.
//!
//! *Arranged* files follow the user's partitions and sort order instead. *Typed* columns are those decoded from the records.
//!
//! Each file is checked by itself: its checksums, its partition and sort order, and its typed columns against its values. What is
//! left of a row is a *mark* with a hash of the rest, and the marks are sorted. They spill about ten bytes a row.

use super::found::{DataFileRows, FooterFacts, RowBatch};
use super::lacking::LackingColumns;
use super::row::{ErrorNote, RecordContent, ValueVerdict, decode_again, differing_columns, typed_difference};
use super::wanted::ExpectedRow;
use super::{ParquetInput, VerifyError, VerifyScope};
use crate::LakeError::{self, Damaged, Stopped};
use crate::arrange::keys::SortKeyEncoder;
use crate::arrange::output::PlacementCheck;
use crate::arrange::sort::{RowSorter, SortedRows};
use crate::arrange::{RewriteSizes, input};
use crate::columns::{Columns, Format, RecordArrays};
use crate::iceberg::ledger::LayoutLedger;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::SORT_ORDER_ID;
use crate::pool::StopFlag;
use crate::schema;
use crate::store::Store;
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

/// A mark's flag for a row whose typed columns stand for its value.
const LACKS_VALUE: i32 = 1;
/// A mark's flag for a row with a typed column that does not match its value.
const WRONG_TYPED: i32 = 2;
/// A mark's flag for a row whose `kafka_error` or `kafka_schema_id` does not match its value.
const WRONG_NOTE: i32 = 4;

/// What is kept of a row of an arranged file until its record is read.
#[derive(Clone, Copy)]
pub(super) struct RowMark {
    partition: i32,
    pub offset: i64,
    pub append_us: i64,
    hash: i64,
    flags: i32,
}

fn mark_hash(content_hash: u64, attributes: i32) -> i64 {
    content_hash.wrapping_add(attributes as u64).cast_signed()
}

impl RowMark {
    /// Reads a mark from a batch that `encode_marks` made.
    fn decode(marks: &RecordBatch, row: usize) -> RowMark {
        let int = |column: usize| marks.column(column).as_primitive::<Int32Type>().value(row);
        let long = |column: usize| marks.column(column).as_primitive::<Int64Type>().value(row);
        RowMark { partition: int(0), offset: long(1), append_us: long(2), hash: long(3), flags: int(4) }
    }

    fn matches(&self, expected: &ExpectedRow) -> bool {
        let mut content = RecordContent::of_expected(expected);
        if self.flags & LACKS_VALUE != 0 {
            content.value = None;
        }
        mark_hash(content.to_hash(), expected.attributes) == self.hash
    }

    /// What is wrong with the row. `expected` is its record, if the log still has that.
    pub fn difference(&self, expected: Option<&ExpectedRow>) -> Option<&'static str> {
        if expected.is_some_and(|expected| !self.matches(expected)) {
            Some("the row differs from its record")
        } else if self.flags & WRONG_NOTE != 0 {
            Some("kafka_error or kafka_schema_id differs")
        } else if self.flags & WRONG_TYPED != 0 {
            Some("a typed column differs")
        } else {
            None
        }
    }
}

/// The marks of all arranged files, by partition and offset.
pub(super) struct SortedMarks {
    sorted: SortedRows,
    /// The marks that were taken from `sorted` and not yet handed out, the next one last.
    pending: Vec<RowMark>,
    /// The partition that was asked for last.
    partition: i32,
    /// Why files could not be read, or have rows that do not belong in them.
    pub lost: Vec<String>,
    /// The last footer that says that records were dropped.
    pub footer_with_drops: Option<FooterFacts>,
}

impl SortedMarks {
    /// Takes the partition's next mark, unless its offset is above `offset_max`. Marks of earlier partitions are discarded.
    pub fn next(&mut self, partition: i32, offset_max: i64) -> Result<Option<RowMark>, LakeError> {
        loop {
            match self.pending.last() {
                Some(mark) if mark.partition < partition => {
                    self.pending.pop();
                }
                Some(mark) if mark.partition > partition || mark.offset > offset_max => return Ok(None),
                Some(_) => return Ok(self.pending.pop()),
                None => {
                    let Some(rows) = self.sorted.next()? else { return Ok(None) };
                    // `slots` has one entry for each row.
                    let marks = (0..rows.slots.len()).map(|row| RowMark::decode(&rows.batch, row));
                    self.pending.extend(marks.rev());
                }
            }
        }
    }
}

/// Whether a row has a `kafka_error` if it must, and none unless it may.
fn is_error_right(batch: &RowBatch, row: usize, verdict: ValueVerdict) -> bool {
    // `verdict` comes from decoding the value again. Its `note` says that a column lacks what the value had; that is
    // not `Needed` if it is only about keys without a column. `of_record` is the part of the error that decoding does
    // not give, such as a timestamp that is out of range.
    if batch.has_error(row) {
        verdict.is_unparsed || verdict.note.is_some() || !batch.parsed_error(row).of_record.is_empty()
    } else {
        !verdict.is_unparsed && verdict.note != Some(ErrorNote::Needed)
    }
}

/// Checks each row against its own raw value, and returns the flags of its mark. `lacking` are the table's columns that the file
/// does not have, for which no row may have a value.
fn check_rows(
    batch: &RowBatch,
    file: &mut DataFileRows,
    lacking: Option<&mut LackingColumns>,
) -> Result<Vec<i32>, LakeError> {
    // With `lake.format=typed` there are no bytes to decode again.
    if file.lacks_raw_values() {
        let flags = (0..batch.len()).map(|row| if batch.value(row).is_none() { LACKS_VALUE } else { 0 });
        return Ok(flags.collect());
    }

    // A row that stands for an undecodable batch has that batch as its value.
    let record_value = |row| batch.value(row).filter(|_| !batch.parsed_error(row).is_batch);
    let values: BinaryArray = (0..batch.len()).map(record_value).collect();
    let records = RecordArrays { values: &values, ..batch.records() };
    if let Some(lacking) = lacking
        && let Some(name) = lacking.first_with_values(&records)
    {
        return Err(Damaged(format!("the column {name} lacks values").into()));
    }

    let mut flags = vec![0; batch.len()];
    // Decode as the file's writer did. If the file has no decoder, or that fails as a whole, no row is flagged.
    let Some(decoded) = decode_again(&records, file) else { return Ok(flags) };
    let differing = differing_columns(batch, &decoded, file);
    for (row, row_flags) in flags.iter_mut().enumerate() {
        let verdict = decoded.verdict(row);
        // A file of Lipno's format version 1 got its errors by other rules.
        let has_wrong_error = !file.provenance.has_v1_rules && !is_error_right(batch, row, verdict);
        if has_wrong_error || !verdict.has_schema_id(batch.schema_id(row)) {
            *row_flags |= WRONG_NOTE;
        }
        if typed_difference(row, &differing, file).is_some() {
            *row_flags |= WRONG_TYPED;
        }
    }
    Ok(flags)
}

/// The marks of a batch's rows as the sorter takes them, with a column for each field of `RowMark`.
fn encode_marks(batch: &RowBatch, flags: Vec<i32>, file: &DataFileRows) -> Result<RecordBatch, LakeError> {
    // The log's attributes do not have these bits.
    let table_only_bits = if file.lacks_raw_values() { KEY_WAS_NULL | VALUE_WAS_NULL } else { 0 };
    let hashes = batch.offsets.iter().enumerate().map(|(row, &offset)| {
        let attributes = batch.attributes(row).unwrap_or(-1) & !table_only_bits;
        mark_hash(RecordContent::hash_of_row(batch, row, offset), attributes)
    });

    // The table's first two fields are partition and offset, by which the marks are sorted.
    let mut fields: Vec<_> = schema::TABLE.fields().iter().take(2).cloned().collect();
    fields.push(Arc::new(Field::new("append", DataType::Int64, false)));
    fields.push(Arc::new(Field::new("hash", DataType::Int64, false)));
    fields.push(Arc::new(Field::new("flags", DataType::Int32, false)));

    let columns: Vec<ArrayRef> = vec![
        Arc::new(Int32Array::from(batch.partitions.clone())),
        Arc::new(Int64Array::from(batch.offsets.clone())),
        Arc::new(Int64Array::from(batch.append_us.clone())),
        Arc::new(Int64Array::from_iter_values(hashes)),
        Arc::new(Int32Array::from(flags)),
    ];
    RecordBatch::try_new(Arc::new(Schema::new(fields)), columns).map_err(LakeError::damaged)
}

/// Checks arranged files one by one, and feeds the marks of their rows to a sorter.
struct MarkCollector<'a> {
    columns: &'a Columns,
    format: &'a Format,
    is_stopped: &'a dyn Fn() -> bool,
    sorter: RowSorter<'a>,
    footer_with_drops: Option<FooterFacts>,
}

impl MarkCollector<'_> {
    /// `placement` checks that the rows are in the file's partition and sort order.
    fn add_file(&mut self, input: ParquetInput, mut placement: PlacementCheck) -> Result<(), LakeError> {
        let builder = ParquetRecordBatchReaderBuilder::try_new(input).map_err(LakeError::damaged)?;
        let footer = FooterFacts::read(builder.metadata(), builder.schema(), self.columns)?;
        let mut file = footer.all_rows(builder)?;
        let mut lacking = LackingColumns::of_file(&file, self.columns, self.format);
        // The writer left bad records out, so the comparison with the log must expect records without a row.
        if file.dropped > 0 {
            self.footer_with_drops = Some(footer);
        }

        while let Some(batch) = file.next()? {
            if (self.is_stopped)() {
                return Err(Stopped);
            }
            placement.check(&batch.arrow)?;
            let flags = check_rows(&batch, &mut file, lacking.as_mut())?;
            self.sorter.push(encode_marks(&batch, flags, &file)?)?;
        }
        Ok(())
    }
}

/// The arranged files of a version of a table. They are read once if the partitions are compared in ascending order.
pub struct ArrangedFiles {
    files: Vec<DataFile>,
    ledger: LayoutLedger,
    /// A folder for the marks that do not fit into memory.
    spill: PathBuf,
    marks: Mutex<Option<SortedMarks>>,
}

impl ArrangedFiles {
    /// `ledger` has the table's sort orders, against which the files are checked.
    pub fn new(files: Vec<DataFile>, ledger: LayoutLedger, spill: PathBuf) -> ArrangedFiles {
        ArrangedFiles { files, ledger, spill, marks: Mutex::default() }
    }

    /// Locks the marks for the comparison of one partition. The guard always holds `Some`.
    pub(super) async fn lock_marks(
        &self,
        store: &Store,
        scope: &VerifyScope<'_>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<MutexGuard<'_, Option<SortedMarks>>, VerifyError> {
        let mut guard = self.marks.lock().await;
        // Comparing uses the marks up, so only a later partition can go on with them.
        match guard.as_mut() {
            Some(marks) if marks.partition < scope.partition => marks.partition = scope.partition,
            _ => *guard = Some(self.read_marks(store, scope, is_stopped).await?),
        }
        Ok(guard)
    }

    /// Reads all files and sorts their marks. A damaged file is a finding, not an error.
    async fn read_marks(
        &self,
        store: &Store,
        scope: &VerifyScope<'_>,
        is_stopped: &dyn Fn() -> bool,
    ) -> Result<SortedMarks, VerifyError> {
        let never_set = StopFlag::default();
        // The default keys sort by Kafka partition and offset.
        let sorter = RowSorter::new(
            Arc::new(SortKeyEncoder::default()),
            &self.spill,
            RewriteSizes::default().run,
            &never_set,
        );
        let mut collector = MarkCollector {
            columns: scope.columns,
            format: scope.format,
            is_stopped,
            sorter,
            footer_with_drops: None,
        };

        let mut lost = Vec::new();
        // The groups only say which files are fetched together.
        for group in input::data_file_groups(&self.files) {
            let opened =
                join_all(group.iter().map(|file| input::open(store, &self.spill, file, &never_set))).await;
            for (file, input) in group.into_iter().zip(opened) {
                let sort_keys = self.ledger.keys(file.order.unwrap_or(SORT_ORDER_ID));
                let placement = PlacementCheck::new(file, sort_keys);
                let added = input.and_then(|input| {
                    collector.add_file(input, placement).map_err(|why| LakeError::at(&file.path, why))
                });
                match added {
                    Ok(()) => {}
                    Err(Damaged(why)) => lost.push(why.to_string()),
                    Err(Stopped) => return Err(VerifyError::Stopped),
                    Err(error) => return Err(error.into()),
                }
            }
        }

        Ok(SortedMarks {
            sorted: collector.sorter.finish()?,
            pending: Vec::new(),
            partition: scope.partition,
            lost,
            footer_with_drops: collector.footer_with_drops,
        })
    }
}
