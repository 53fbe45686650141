//! Reads data files of any size in bounded memory: their footers, some of their columns, or all rows.
//!
//! An *ordered* file is sorted by Kafka partition and offset, and an *arranged* one by the user's partitions and sort order. A
//! *lot* is a set of files that are rewritten together, and a *spill* is a temporary file on the broker's disk.
//!
//! Invariant: a file that is read whole is checked against its checksums first, so that no damage gets new ones.

use super::{ArrangeFailure, RewriteContext};
use crate::LakeError::{self, Damaged, Retry, Stopped};
use crate::cold::seal::{self, PageChecksums};
use crate::cold::{FetchedBytes, SparseFile};
use crate::columns::Column;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::pool::StopFlag;
use crate::reason::Cause;
use crate::rewrite::compact::BATCH_ROWS;
use crate::schema;
use crate::store::Store;
use crate::verify::{ParquetInput, SizedFile, fetch_groups};
use crate::write::parquet::{DROPPED, batch_rows, conform_batch};
use crate::write::shared::{self, PartitionSpan};
use crate::{Reason, row_error};
use arrow_array::cast::AsArray;
use arrow_array::{Array, RecordBatch};
use arrow_schema::SchemaRef;
use bytes::Bytes;
use futures::future::join_all;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;
use storage::disk::Spill;

/// Footer key of an arranged file: the ranges of its lot that it has rows of, written like `shared::RANGES`.
pub const RANGES: &str = "lipno.arranged.ranges";
/// A larger file in a bucket is fetched in parts of this size into a spill file.
pub const PART_BYTES: u64 = 8 << 20;
/// So much of a file's end is fetched first, in the hope that it has the whole footer.
const TAIL_BYTES_USUAL: u64 = 64 << 10;
const TAIL_BYTES_MAX: u64 = 64 << 20;
const FOOTERS_AT_ONCE: usize = 8;
/// Checksums are checked in steps of this size, which is a multiple of their blocks.
const CHECKED_BYTES_AT_ONCE: u64 = 1 << 20;
const FOOTER_DAMAGED: &str = "its footer is damaged";

/// A failure of the local disk says nothing against the table's files, so the job may be tried again.
pub fn spill_failed(e: impl Into<Cause>) -> LakeError {
    Retry(Reason::of(e).at("spilling rows to the data folder"))
}

pub fn damaged(file: &DataFile, why: impl Into<Cause>) -> LakeError {
    Damaged(Reason::of(why).at(&file.path))
}

/// Names the file as the input that has failed, if it is damaged.
pub fn blame(file: &DataFile, why: LakeError) -> ArrangeFailure {
    ArrangeFailure { input: matches!(why, Damaged(_)).then(|| file.path.clone()), why }
}

/// Reads exactly these bytes of a file from the store.
async fn fetch(store: &Store, file: &DataFile, range: Range<u64>) -> Result<Bytes, LakeError> {
    let path = store.path_of(&file.path).ok_or_else(|| damaged(file, "it is not in this lake"))?;
    if range.is_empty() || range.end > file.bytes as u64 {
        return Err(damaged(file, FOOTER_DAMAGED));
    }

    let bytes = store.get_range(&path, range.clone()).await.map_err(|e| LakeError::at(&path, e))?;
    let bytes = bytes.ok_or_else(|| damaged(file, "it is missing"))?;
    if bytes.len() as u64 != range.end - range.start {
        return Err(damaged(file, "it is shorter than its manifest says"));
    }
    Ok(bytes)
}

/// The bytes of a file from `start` on. `tail` is the end that was fetched so far, and grows if it is too short.
async fn extend_tail(
    store: &Store,
    file: &DataFile,
    tail: &mut Bytes,
    start: u64,
) -> Result<Bytes, LakeError> {
    let file_len = file.bytes as u64;
    let wanted_len = (file_len - start) as usize;
    if tail.len() < wanted_len {
        *tail = fetch(store, file, start..file_len).await?;
    }
    Ok(tail.slice(tail.len() - wanted_len..))
}

/// Where the footer begins in a file that ends with the bytes `end`; `None` if these name an impossible length.
fn footer_start(end: &[u8], file_len: u64) -> Option<u64> {
    let footer_len = seal::footer_len(end)?;
    if footer_len > TAIL_BYTES_MAX {
        return None;
    }
    file_len.checked_sub(footer_len)
}

/// Where the pages end and the checksummed tail begins; `None` in an older file without checksums. Fails if the footer names
/// checksums that cannot be read.
fn pages_end(footer: &[u8], file_len: u64) -> Result<Option<u64>, ()> {
    match seal::tail_start(footer) {
        Some(start) if start < file_len && file_len - start <= TAIL_BYTES_MAX => Ok(Some(start)),
        None if memchr::memmem::find(footer, seal::KEY.as_bytes()).is_none() => Ok(None),
        _ => Err(()),
    }
}

/// The end of a file, with what its footer says.
pub struct DataFileFooter {
    pub metadata: Arc<ParquetMetaData>,
    tail: FetchedBytes,
}

impl DataFileFooter {
    /// Fetches and parses a footer. Its checksum is checked first, if it has one.
    pub async fn read(store: &Store, file: &DataFile) -> Result<DataFileFooter, LakeError> {
        let file_len = file.bytes as u64;
        let broken = || damaged(file, FOOTER_DAMAGED);

        let mut tail = fetch(store, file, file_len.saturating_sub(TAIL_BYTES_USUAL)..file_len).await?;
        let start = footer_start(&tail, file_len).ok_or_else(broken)?;
        let footer = extend_tail(store, file, &mut tail, start).await?;

        if let Some(pages_end) = pages_end(&footer, file_len).map_err(|()| broken())? {
            let after_pages = extend_tail(store, file, &mut tail, pages_end).await?;
            PageChecksums::of(&after_pages, pages_end).ok_or_else(broken)?;
        }

        let metadata =
            ParquetMetaDataReader::new().parse_and_finish(&footer).map_err(|e| damaged(file, e))?;
        let tail = FetchedBytes { start: file_len - tail.len() as u64, bytes: tail };
        Ok(DataFileFooter { metadata: Arc::new(metadata), tail })
    }

    /// The value of a key in the footer's key-value metadata.
    pub fn pair(&self, key: &str) -> Option<&str> {
        let pairs = self.metadata.file_metadata().key_value_metadata()?;
        pairs.iter().find(|pair| pair.key == key)?.value.as_deref()
    }

    /// The ranges of offsets that the file covers, whether it is arranged or ordered.
    pub fn ranges(&self, file: &DataFile) -> Result<Vec<PartitionSpan>, LakeError> {
        let spans = match self.pair(RANGES) {
            Some(text) => shared::parse_spans(text),
            None => shared::spans_of_footer(&self.metadata),
        };
        spans.ok_or_else(|| damaged(file, "it does not say which offsets it has"))
    }

    /// Gives `each` the columns with these ids, none of which is in a container, and fetches no others.
    pub async fn columns(
        &self,
        store: &Store,
        file: &DataFile,
        ids: &[i32],
        each: &mut impl FnMut(&RecordBatch) -> Result<(), LakeError>,
    ) -> Result<(), LakeError> {
        let schema = self.metadata.file_metadata().schema_descr();
        let is_wanted = |leaf: &usize| {
            let info = schema.get_column_root(*leaf).get_basic_info();
            info.has_id() && ids.contains(&info.id())
        };
        let leaves: Vec<usize> = (0..schema.num_columns()).filter(is_wanted).collect();
        let arrow = ArrowReaderMetadata::try_new(self.metadata.clone(), Default::default())
            .map_err(|e| damaged(file, e))?;

        for (number, group) in self.metadata.row_groups().iter().enumerate() {
            // A column chunk within the tail has come with the footer.
            let mut parts = vec![self.tail.clone()];
            for chunk in leaves.iter().filter_map(|leaf| group.columns().get(*leaf)) {
                let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset()) as u64;
                if start < self.tail.start {
                    let end = start.saturating_add(chunk.compressed_size() as u64);
                    parts.push(FetchedBytes { start, bytes: fetch(store, file, start..end).await? });
                }
            }

            let fetched = SparseFile { parts, len: file.bytes as u64 };
            let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(fetched, arrow.clone())
                .with_projection(ProjectionMask::leaves(schema, leaves.iter().copied()))
                .with_row_groups(vec![number])
                .with_batch_size(batch_rows(&self.metadata, BATCH_ROWS));
            let mut reader = reader.build().map_err(|e| damaged(file, e))?;
            while let Some(batch) = next_unchecked_batch(&mut reader, file)? {
                each(&batch)?;
            }
        }
        Ok(())
    }
}

/// Decodes pages that no checksum has vouched for. The Parquet library panics on some damage, such as a wrong length of levels.
fn next_unchecked_batch(
    reader: &mut ParquetRecordBatchReader,
    file: &DataFile,
) -> Result<Option<RecordBatch>, LakeError> {
    let next = catch_unwind(AssertUnwindSafe(|| reader.next()))
        .map_err(|_| damaged(file, "a page cannot be decoded"))?;
    next.transpose().map_err(|e| damaged(file, e))
}

/// Reads several footers at a time, and yields them in the order of their files.
pub fn footers<'a>(
    store: &'a Store,
    files: &'a [DataFile],
) -> impl Stream<Item = Result<(&'a DataFile, DataFileFooter), ArrangeFailure>> {
    let read_footer = move |file| async move {
        let footer = DataFileFooter::read(store, file).await.map_err(|why| blame(file, why))?;
        Ok((file, footer))
    };
    stream::iter(files).map(read_footer).buffered(FOOTERS_AT_ONCE)
}

/// Sorts ranges, and joins those that touch or overlap. Their row counts then only tell whether they have any rows.
pub fn united(mut spans: Vec<PartitionSpan>) -> Vec<PartitionSpan> {
    spans.sort();
    spans.dedup_by(|next, last| {
        let touches = last.partition == next.partition && next.base <= last.end;
        if touches {
            last.end = last.end.max(next.end);
            last.rows = last.rows.max(next.rows);
        }
        touches
    });
    spans
}

/// The offsets that these files cover, ordered or arranged, sorted and joined. An arranged file shares its ranges with others.
pub async fn ranges(store: &Store, files: &[DataFile]) -> Result<Vec<PartitionSpan>, LakeError> {
    let mut covered = Vec::new();
    let mut footers = std::pin::pin!(footers(store, files));

    while let Some((file, footer)) = footers.try_next().await.map_err(|failure| failure.why)? {
        covered.extend(footer.ranges(file)?);
        covered = united(covered);
    }
    Ok(covered)
}

/// Files with the same columns, whose values were decoded alike.
#[derive(Default)]
pub struct FileLot {
    pub files: Vec<DataFile>,
    /// The offsets that the files cover, sorted and joined.
    pub ranges: Vec<PartitionSpan>,
    /// The format, schemas and rules by which the values were decoded. A new file's footer can name only one such set.
    provenance: Option<Provenance>,
    /// Bad records were left out of some file.
    has_dropped: bool,
}

impl FileLot {
    /// Adds a file. Returns false if it does not go with the others.
    pub fn add(&mut self, file: &DataFile, footer: &DataFileFooter) -> Result<bool, LakeError> {
        let Some(provenance) = Provenance::from_footer(&footer.metadata).joined(self.provenance.as_ref())
        else {
            return Ok(false);
        };
        if let Some(first) = self.files.first() {
            // `value_counts` has an entry for each column that a file has, by field id.
            let has_same_columns = first.value_counts.keys().eq(file.value_counts.keys());
            if first.day != file.day || !has_same_columns {
                return Ok(false);
            }
        }

        let mut ranges = std::mem::take(&mut self.ranges);
        ranges.extend(footer.ranges(file)?);
        self.ranges = united(ranges);
        self.provenance = Some(provenance);
        self.has_dropped |= footer.pair(DROPPED).is_some();
        self.files.push(file.clone());
        Ok(true)
    }

    /// What the footer of each new file says. It can only tell that records were dropped somewhere in the lot.
    pub fn footer_pairs(&self) -> Vec<(&'static str, String)> {
        let dropped = self.has_dropped.then(|| (DROPPED, "1".to_string()));
        self.provenance.iter().flat_map(Provenance::pairs).chain(dropped).collect()
    }

    /// The number of the range that a row is in.
    #[inline]
    pub fn range_of(&self, partition: i32, offset: i64) -> Result<usize, LakeError> {
        let number = self.ranges.partition_point(|span| (span.partition, span.end) <= (partition, offset));
        match self.ranges.get(number) {
            Some(span) if span.partition == partition && span.base <= offset => Ok(number),
            _ => Err(Damaged(
                format!("offset {offset} of partition {partition} is in a file that does not cover it")
                    .into(),
            )),
        }
    }
}

/// Checks all bytes of a file against its checksums. An older file without any passes.
fn check_checksums(input: &ParquetInput, stop: &StopFlag) -> Result<(), LakeError> {
    let file_len = input.len();
    let broken = || Damaged(FOOTER_DAMAGED.into());
    let read = |range: Range<u64>| {
        input.get_bytes(range.start, (range.end - range.start) as usize).map_err(LakeError::damaged)
    };

    let trailer = read(file_len.saturating_sub(seal::TRAILER_LEN as u64)..file_len)?;
    let footer_start = footer_start(&trailer, file_len).ok_or_else(broken)?;
    let Some(pages_end) = pages_end(&read(footer_start..file_len)?, file_len).map_err(|()| broken())? else {
        return Ok(());
    };
    let tail = read(pages_end..file_len)?;
    let checksums = PageChecksums::of(&tail, pages_end).ok_or_else(broken)?;

    for start in (0..pages_end).step_by(CHECKED_BYTES_AT_ONCE as usize) {
        if stop.is_set() {
            return Err(Stopped);
        }
        let blocks = read(start..pages_end.min(start + CHECKED_BYTES_AT_ONCE))?;
        checksums
            .check(start, &blocks)
            .map_err(|at| Damaged(format!("the checksum of its bytes from {at} on is wrong").into()))?;
    }
    Ok(())
}

/// Copies a file from a bucket into the folder `spill`, with one part in memory at a time.
async fn download(store: &Store, spill: &Path, file: &DataFile) -> Result<ParquetInput, LakeError> {
    let file_len = file.bytes as u64;
    let mut copy = Spill::create(spill).map_err(spill_failed)?;

    for start in (0..file_len).step_by(PART_BYTES as usize) {
        let part = fetch(store, file, start..file_len.min(start + PART_BYTES)).await?;
        copy.write_all(&part).map_err(spill_failed)?;
    }
    copy.finish().and_then(ParquetInput::spilled).map_err(spill_failed)
}

/// Opens a whole file, and checks it against its checksums.
pub async fn open(
    store: &Store,
    spill: &Path,
    file: &DataFile,
    stop: &StopFlag,
) -> Result<ParquetInput, LakeError> {
    let len = file.bytes as u64;
    let input = match store.path_of(&file.path).and_then(|path| store.local_path(&path)) {
        Some(local) => File::open(local).and_then(ParquetInput::local).map_err(|e| match e.kind() {
            std::io::ErrorKind::NotFound => damaged(file, "it is missing"),
            _ => Retry(Reason::of(e).at(&file.path)),
        })?,
        None if len <= PART_BYTES => ParquetInput::Fetched(fetch(store, file, 0..len).await?),
        None => download(store, spill, file).await?,
    };

    check_checksums(&input, stop).map_err(|why| LakeError::at(&file.path, why))?;
    Ok(input)
}

/// Splits files, in their order, into groups that are fetched together, each limited in files and in bytes.
pub fn data_file_groups(files: &[DataFile]) -> Vec<Vec<&DataFile>> {
    fetch_groups(files.iter().map(|file| SizedFile { file, bytes: file.bytes }).collect())
}

/// Gives `each` all rows of the files, with the columns of `schema`.
pub async fn read_all(
    work: RewriteContext<'_>,
    files: &[DataFile],
    schema: &SchemaRef,
    each: &mut dyn FnMut(&DataFile, RecordBatch) -> Result<(), LakeError>,
) -> Result<(), ArrangeFailure> {
    for group in data_file_groups(files) {
        let opened = join_all(group.iter().map(|file| open(work.store, work.spill, file, work.stop))).await;
        for (file, input) in group.into_iter().zip(opened) {
            let input = input.map_err(|why| blame(file, why))?;
            read_file(file, input, schema, work.stop, each).map_err(|why| blame(file, why))?;
        }
    }
    Ok(())
}

/// Gives `each` all rows of one opened file, with the columns of `schema`.
fn read_file(
    file: &DataFile,
    input: ParquetInput,
    schema: &SchemaRef,
    stop: &StopFlag,
    each: &mut dyn FnMut(&DataFile, RecordBatch) -> Result<(), LakeError>,
) -> Result<(), LakeError> {
    let builder = ParquetRecordBatchReaderBuilder::try_new(input).map_err(|e| damaged(file, e))?;
    let batch_size = batch_rows(builder.metadata(), BATCH_ROWS);
    let reader = builder.with_batch_size(batch_size).build().map_err(|e| damaged(file, e))?;

    for batch in reader {
        if stop.is_set() {
            return Err(Stopped);
        }
        let mut batch = batch.map_err(|e| damaged(file, e))?;
        // Columns are matched by field id, because names may have changed. One that the file lacks is an error.
        batch = conform_batch(schema, &batch).map_err(|e| damaged(file, e))?;
        each(file, batch)?;
    }
    Ok(())
}

/// Counts the rows of a file in which a column is null because the value does not fit its type.
pub async fn count_unfit(store: &Store, file: &DataFile, column: &Column) -> Result<u64, LakeError> {
    let mut count = 0;
    let mut add_batch = |batch: &RecordBatch| {
        count += count_nulls_with_reason(batch, &column.name);
        Ok(())
    };

    let footer = DataFileFooter::read(store, file).await?;
    footer.columns(store, file, &[id_by_name(schema::ERROR), column.id], &mut add_batch).await?;
    Ok(count)
}

/// In a batch of the error column and one typed column, counts the nulls whose row has a reason about that column.
fn count_nulls_with_reason(batch: &RecordBatch, column_name: &str) -> u64 {
    let [first, second] = batch.columns() else { return 0 };

    // In a file that was written again with further columns, the error column may follow the typed ones.
    let errors_come_first = batch.schema_ref().index_of(schema::ERROR).is_ok_and(|at| at == 0);
    let errors = if errors_come_first { first } else { second };
    let values = if errors_come_first { second } else { first };
    let Some(errors) = errors.as_string_opt::<i32>() else { return 0 };

    let has_reason = |error: &str| row_error::has_reason_about(error, column_name);
    let unfit = errors
        .iter()
        .enumerate()
        .filter(|(row, error)| values.is_null(*row) && error.is_some_and(has_reason));
    unfit.count() as u64
}
