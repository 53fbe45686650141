//! Reads ranges of a data file's rows, and asks the store only for the pages that hold them.
//!
//! A *span* is a range of one partition's offsets that the file covers. A *shared* file has spans of several partitions.
//!
//! Invariants:
//! - If the file has checksums, no byte is parsed before its checksum was found right.
//! - Memory is bounded by the bytes that the caller asks for, plus a page of each column.

use super::blocks::BlockCache;
use super::index::ColdFileEntry;
use super::rows::RowSums;
use super::seal::{self, PageChecksums};
use super::sparse::{FetchedBytes, SparseFile};
use crate::LakeError;
use crate::schema::{self, BLOBS};
use crate::store::Store;
use crate::write::parquet::DROPPED;
use crate::write::shared::{self, PartitionSpan};
use arrow_array::RecordBatch;
use bytes::Bytes;
use futures::future::try_join_all;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
    RowSelectionPolicy, RowSelector,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::page_index::offset_index::PageLocation;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// What is read at once where no consumer waits.
pub const STEP_BYTES: usize = 4 << 20;
/// So much of a file's end is fetched first, in the hope that it has the whole footer.
const TAIL_BYTES_USUAL: u64 = 64 << 10;
const TAIL_BYTES_MAX: u64 = 64 << 20;
/// Ranges with less than this between them are read in one request.
const GAP_BYTES: u64 = 128 << 10;
pub(super) const BATCH_ROWS_MAX: usize = 4_096;
/// A decoded row counts as at least so many bytes, however well its columns were encoded.
pub(super) const ROW_BYTES_MIN: usize = 16;
/// What a decoded row is taken to need beside the bytes of its pages.
const ROW_OVERHEAD_BYTES: usize = 64;
/// A shared file with up to this many bytes of records is decoded once for all of its partitions.
const SMALL_BYTES: usize = 4 << 20;
/// The same if its blocks are cached. Larger decoded files would push each other out, and be fetched again and again.
const SMALL_BYTES_WITH_BLOCKS: usize = 256 << 10;

/// The columns that are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Projection {
    Offsets,
    /// Includes the column of errors, which holds a timestamp that overflows as microseconds.
    Times,
    Records,
}

impl Projection {
    fn has(self, name: &str) -> bool {
        match self {
            Projection::Offsets => name == schema::OFFSET,
            Projection::Times => {
                [schema::OFFSET, schema::TIMESTAMP, schema::LEADER_EPOCH, schema::ERROR].contains(&name)
            }
            Projection::Records => {
                schema::TABLE.column_with_name(name).is_some()
                    && ![schema::APPEND_TIME, schema::SCHEMA_ID].contains(&name)
            }
        }
    }
}

/// Rows that are decoded as they are taken, so that each batch is still in the processor's cache when it is used.
type DecodedBatches = Box<dyn Iterator<Item = Result<RecordBatch, LakeError>> + Send>;

/// How decoded rows are cut into batches.
#[derive(Clone, Copy)]
enum Batching {
    Single,
    /// A batch has about as many rows as a page of keys, values or headers.
    ByPages,
}

/// A data file whose footer was read.
pub struct ColdFile {
    pub(super) entry: ColdFileEntry,
    checksums: Option<PageChecksums>,
    arrow: ArrowReaderMetadata,
    spans: Vec<PartitionSpan>,
    /// All records of a small shared file.
    decoded: OnceLock<RecordBatch>,
    /// All bytes of a file in a bucket, if the request for its footer has brought them.
    whole: Option<Bytes>,
    blocks: Option<Arc<BlockCache>>,
}

/// The bytes of a file from `start` on. `known` is an end of the file that was read before.
async fn read_tail(
    store: &Store,
    entry: &ColdFileEntry,
    known: Bytes,
    start: u64,
) -> Result<Bytes, LakeError> {
    let len = entry.bytes.checked_sub(start).filter(|len| *len <= TAIL_BYTES_MAX);
    let len = len.ok_or_else(|| entry.damaged("its footer is damaged"))? as usize;

    match known.len().checked_sub(len) {
        Some(excess) => Ok(known.slice(excess..)),
        None => entry.fetch(store, start..entry.bytes).await,
    }
}

/// Reads a file's footer with its page indexes, and its checksums if it has any. `end` is the last bytes of the file.
async fn read_footer(
    store: &Store,
    entry: &ColdFileEntry,
    end: Bytes,
) -> Result<(ParquetMetaData, Option<PageChecksums>), LakeError> {
    let damaged = || entry.damaged("its footer is damaged");
    let footer_len = seal::footer_len(&end).ok_or_else(damaged)?;
    let footer_start = entry.bytes.checked_sub(footer_len).ok_or_else(damaged)?;
    let mut tail = read_tail(store, entry, end.clone(), footer_start).await?;

    let mut checksums = None;
    // A footer with checksums says where the pages end. One CRC covers all from there on, and `of` checks it.
    if let Some(pages_end) = seal::tail_start(&tail) {
        tail = read_tail(store, entry, end, pages_end).await?;
        checksums = Some(PageChecksums::of(&tail, pages_end).ok_or_else(damaged)?);
    }

    // A checked tail includes the page indexes. Without checksums, only the parser tells where these begin.
    let mut reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Optional);
    let mut parsed = reader.try_parse_sized(&tail, entry.bytes);
    if checksums.is_none()
        && let Err(ParquetError::NeedMoreData(len)) = parsed
    {
        tail = read_tail(store, entry, tail, entry.bytes.saturating_sub(len as u64)).await?;
        parsed = reader.try_parse_sized(&tail, entry.bytes);
    }

    let footer = parsed.and_then(|()| reader.finish()).map_err(|e| entry.damaged(e))?;
    Ok((footer, checksums))
}

/// Sorts ranges of bytes, drops empty and impossible ones, and joins the others where that saves a request.
fn coalesce(mut ranges: Vec<Range<i64>>) -> Vec<Range<u64>> {
    ranges.retain(|range| range.start >= 0 && !range.is_empty());
    ranges.sort_by_key(|range| (range.start, range.end));

    let mut joined: Vec<Range<u64>> = Vec::new();
    for range in ranges {
        let range = range.start as u64..range.end as u64;
        match joined.last_mut() {
            Some(last) if range.start <= last.end.saturating_add(GAP_BYTES) => {
                last.end = last.end.max(range.end)
            }
            _ => joined.push(range),
        }
    }
    joined
}

/// The batches of a reader, up to the one that uses up `bytes_left` in memory, or up to the first error.
fn limit_memory(
    mut reader: ParquetRecordBatchReader,
    entry: ColdFileEntry,
    mut bytes_left: usize,
) -> DecodedBatches {
    Box::new(std::iter::from_fn(move || {
        if bytes_left == 0 {
            return None;
        }
        let batch = reader.next()?.map_err(|e| entry.damaged(e));
        bytes_left =
            batch.as_ref().map_or(0, |batch| bytes_left.saturating_sub(batch.get_array_memory_size()));
        Some(batch)
    }))
}

impl ColdFile {
    /// Reads a file's footer. A file without checksums opens, too: see `is_sealed`.
    pub async fn open(store: &Store, entry: &ColdFileEntry) -> Result<ColdFile, LakeError> {
        let end = read_tail(store, entry, Bytes::new(), entry.bytes.saturating_sub(TAIL_BYTES_USUAL)).await?;
        // A copy, because the response may be a slice of a connection's large buffer.
        let whole =
            (end.len() as u64 == entry.bytes && !store.is_folder()).then(|| Bytes::copy_from_slice(&end));
        let (footer, checksums) = read_footer(store, entry, end).await?;
        let spans = shared::spans_of_footer(&footer)
            .ok_or_else(|| entry.damaged("it does not say which offsets it has"))?;

        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let arrow = ArrowReaderMetadata::try_new(Arc::new(footer), options).map_err(|e| entry.damaged(e))?;
        Ok(ColdFile {
            entry: entry.clone(),
            checksums,
            arrow,
            spans,
            decoded: OnceLock::new(),
            whole,
            blocks: None,
        })
    }

    /// Has the file's blocks kept in this cache, if it has checksums.
    pub(super) fn with_blocks(self, blocks: Option<Arc<BlockCache>>) -> ColdFile {
        ColdFile { blocks: blocks.filter(|_| self.checksums.is_some() && self.whole.is_none()), ..self }
    }

    pub(super) fn footer(&self) -> &ParquetMetaData {
        self.arrow.metadata()
    }

    /// The ranges that it covers, in the order of its rows.
    pub fn spans(&self) -> &[PartitionSpan] {
        &self.spans
    }

    /// The count and the hash sum of each partition's rows, if the footer has them.
    pub(super) fn sums(&self) -> Option<RowSums> {
        RowSums::of_footer(self.footer())
    }

    /// Whether the file has both checksums of its bytes and sums of its rows.
    pub fn is_sealed(&self) -> bool {
        self.checksums.is_some() && self.sums().is_some()
    }

    pub(super) fn has_checksums(&self) -> bool {
        self.checksums.is_some()
    }

    /// Whether each record that the file covers has a row with its bytes.
    pub fn has_values(&self) -> bool {
        let pairs = self.footer().file_metadata().key_value_metadata();
        // `lake.bad.records=drop` leaves out whole records, and `lake.format=typed` their bytes (`entry.has_values`).
        let has_dropped = pairs.into_iter().flatten().any(|pair| pair.key == DROPPED);
        self.entry.has_values && !has_dropped
    }

    fn wrong_checksum(&self, at: u64) -> LakeError {
        self.entry.damaged(format!("the checksum of its bytes from {at} on is wrong"))
    }

    /// Fetches a range of bytes. If the file has checksums, the range grows to whole blocks, which are checked.
    async fn fetch_checked(&self, store: &Store, mut range: Range<u64>) -> Result<FetchedBytes, LakeError> {
        if let Some(checksums) = &self.checksums {
            range = checksums.widen(range);
        }
        if range.is_empty() || range.end > self.entry.bytes {
            return Err(self.entry.damaged("its footer names pages that it does not have"));
        }

        let start = range.start;
        let bytes = match &self.blocks {
            Some(blocks) => {
                blocks.read(&self.entry.path, range, |range| self.fetch_blocks(store, range)).await?
            }
            None => self.fetch_blocks(store, range).await?,
        };
        Ok(FetchedBytes { start, bytes })
    }

    async fn fetch_blocks(&self, store: &Store, range: Range<u64>) -> Result<Bytes, LakeError> {
        let start = range.start;
        let bytes = match &self.whole {
            Some(whole) => whole.slice(start as usize..range.end as usize),
            None => self.entry.fetch(store, range).await?,
        };

        if let Some(checksums) = &self.checksums {
            checksums.check(start, &bytes).map_err(|at| self.wrong_checksum(at))?;
        }
        Ok(bytes)
    }

    /// Checks about `STEP_BYTES` from `start` on against their checksums. Returns where to go on, or `None` at the end.
    pub async fn scan(&self, store: &Store, start: u64) -> Result<Option<u64>, LakeError> {
        let Some(end) = self.checksums.as_ref().map(PageChecksums::pages_end).filter(|end| start < *end)
        else {
            return Ok(None);
        };
        let checked = self.fetch_checked(store, start..end.min(start + STEP_BYTES as u64)).await?;
        Ok(Some(checked.end()))
    }

    /// Checks all bytes of the file, which the caller has read.
    pub(super) fn check_all(&self, bytes: &[u8]) -> Result<(), LakeError> {
        let Some(checksums) = &self.checksums else { return Ok(()) };
        let pages = bytes.get(..checksums.pages_end() as usize).ok_or_else(|| self.wrong_checksum(0))?;
        checksums.check(0, pages).map_err(|at| self.wrong_checksum(at))
    }

    /// The numbers of the Parquet leaf columns that a projection has.
    fn leaves(&self, projection: Projection) -> Vec<usize> {
        let schema = self.footer().file_metadata().schema_descr();
        (0..schema.num_columns())
            .filter(|leaf| projection.has(schema.get_column_root(*leaf).name()))
            .collect()
    }

    /// The data pages of a column chunk; none if the file has no page index.
    fn pages(&self, group: usize, leaf: usize) -> &[PageLocation] {
        let index = self.footer().offset_index().and_then(|all| all.get(group)?.get(leaf));
        index.map_or(&[], |index| index.page_locations())
    }

    /// The row group of a row, with the numbers of its rows.
    fn group_of(&self, row: usize) -> Option<(usize, Range<usize>)> {
        let mut end = 0usize;
        for (number, group) in self.footer().row_groups().iter().enumerate() {
            let start = end;
            end = end.saturating_add(group.num_rows().max(0) as usize);
            if row < end {
                return Some((number, start..end));
            }
        }
        None
    }

    /// About the bytes of these columns of a row group once they are decoded.
    fn plain_bytes(&self, group: usize, leaves: &[usize]) -> usize {
        let Some(group) = self.footer().row_groups().get(group) else { return 0 };
        let chunks = leaves.iter().filter_map(|leaf| group.columns().get(*leaf));
        chunks.map(|chunk| chunk.uncompressed_size().max(0) as usize).fold(0, usize::saturating_add)
    }

    /// The bytes of the file that hold some rows of a row group, joined where that saves a request.
    fn byte_ranges(&self, group: usize, leaves: &[usize], rows: &Range<usize>) -> Vec<Range<u64>> {
        let Some(row_group) = self.footer().row_groups().get(group) else { return Vec::new() };

        let mut ranges = Vec::new();
        for leaf in leaves {
            let Some(chunk) = row_group.columns().get(*leaf) else { continue };
            let chunk_start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
            let chunk_end = chunk_start.saturating_add(chunk.compressed_size());

            let pages = self.pages(group, *leaf);
            let page_after = |row: usize| pages.partition_point(|page| page.first_row_index <= row as i64);
            let page_start = |number: usize| pages.get(number).map_or(chunk_end, |page| page.offset);

            // The dictionary lies before the first data page. Without a page index this range is the whole chunk.
            ranges.push(chunk_start..page_start(0));

            let first_page = page_after(rows.start).saturating_sub(1);
            let end_page = page_after(rows.end.saturating_sub(1));
            ranges.push(page_start(first_page)..page_start(end_page));
        }
        coalesce(ranges)
    }

    /// The pages of keys, values and headers, which alone can be large.
    fn blob_pages<'a>(
        &'a self,
        group: usize,
        leaves: &'a [usize],
    ) -> impl Iterator<Item = &'a [PageLocation]> {
        // These are the last columns of a file, and the headers are two leaves.
        let first = self.footer().file_metadata().schema_descr().num_columns().saturating_sub(BLOBS + 1);
        leaves.iter().filter(move |leaf| **leaf >= first).map(move |leaf| self.pages(group, *leaf))
    }

    /// The row at which a read of about `bytes` from `first_row` on ends. Both count within the row group.
    fn end_of_read(
        &self,
        group: usize,
        group_len: usize,
        leaves: &[usize],
        first_row: usize,
        bytes: usize,
    ) -> usize {
        let row_bytes = (self.plain_bytes(group, leaves) / group_len).max(ROW_BYTES_MIN);
        let estimate = first_row + (bytes / row_bytes).max(1);

        // End with a page of values, so that the next read does not decompress it again.
        let value_pages = self.blob_pages(group, leaves).nth(1).unwrap_or_default();
        if value_pages.is_empty() {
            return estimate;
        }
        let mut page_starts = value_pages.iter().map(|page| page.first_row_index as usize);
        page_starts.find(|row| *row >= estimate).unwrap_or(group_len)
    }

    /// The fewest rows in a page of keys, values or headers that is not its column's last, up to `BATCH_ROWS_MAX`.
    fn fewest_page_rows(&self, group: usize, leaves: &[usize]) -> usize {
        let mut fewest = BATCH_ROWS_MAX;
        for pages in self.blob_pages(group, leaves) {
            for (page, next) in pages.iter().zip(pages.iter().skip(1)) {
                let rows = next.first_row_index.saturating_sub(page.first_row_index).max(1);
                fewest = fewest.min(rows as usize);
            }
        }
        fewest
    }

    /// Decodes the first of `rows`, until about `bytes` are reached or their row group ends.
    async fn decode(
        &self,
        store: &Store,
        projection: Projection,
        rows: Range<usize>,
        bytes: usize,
        batching: Batching,
    ) -> Result<DecodedBatches, LakeError> {
        let (group, group_rows) =
            self.group_of(rows.start).ok_or_else(|| self.entry.damaged("it lacks rows"))?;
        let leaves = self.leaves(projection);

        // From here on, rows are numbered within their row group.
        let first_row = rows.start - group_rows.start;
        let wanted_end = rows.end.min(group_rows.end) - group_rows.start;
        let affordable_end = self.end_of_read(group, group_rows.len(), &leaves, first_row, bytes);
        let rows = first_row..wanted_end.min(affordable_end);
        let batch_rows = match batching {
            Batching::Single => rows.len(),
            Batching::ByPages => self.fewest_page_rows(group, &leaves),
        };

        let ranges = self.byte_ranges(group, &leaves, &rows);
        let parts = try_join_all(ranges.into_iter().map(|range| self.fetch_checked(store, range))).await?;
        let fetched = SparseFile { parts, len: self.entry.bytes };

        let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(fetched, self.arrow.clone())
            .with_projection(ProjectionMask::leaves(self.footer().file_metadata().schema_descr(), leaves))
            .with_row_groups(vec![group])
            .with_row_selection(vec![RowSelector::skip(rows.start), RowSelector::select(rows.len())].into())
            .with_row_selection_policy(RowSelectionPolicy::Selectors)
            .with_batch_size(batch_rows)
            .build()
            .map_err(|e| self.entry.damaged(e))?;

        // The rows were chosen by their average size, and these may be far larger.
        Ok(limit_memory(reader, self.entry.clone(), bytes.saturating_mul(4).max(1)))
    }

    /// The bytes of the records of a small shared file, which is decoded once for all of its partitions; `None` for any other.
    fn small_bytes(&self) -> Option<usize> {
        if self.spans.len() <= 1 || self.footer().num_row_groups() != 1 {
            return None;
        }

        let rows = self.footer().file_metadata().num_rows().max(0) as usize;
        let page_bytes = self.plain_bytes(0, &self.leaves(Projection::Records));
        let bytes = page_bytes.saturating_add(rows.saturating_mul(ROW_OVERHEAD_BYTES));
        let bytes_max = if self.blocks.is_some() { SMALL_BYTES_WITH_BLOCKS } else { SMALL_BYTES };
        (bytes <= bytes_max).then_some(bytes)
    }

    /// Reads the first of `rows`: at least one, and about `bytes` of them.
    /// A small shared file gives all of `rows` with the columns of `Records`, whatever `projection` and `bytes` say.
    pub(super) async fn read(
        &self,
        store: &Store,
        projection: Projection,
        rows: Range<usize>,
        bytes: usize,
    ) -> Result<DecodedBatches, LakeError> {
        if self.decoded.get().is_none() && self.small_bytes().is_some() {
            let mut batches = self
                .decode(store, Projection::Records, 0..usize::MAX, 2 * SMALL_BYTES, Batching::Single)
                .await?;
            if let Some(records) = batches.next().transpose()? {
                self.decoded.get_or_init(|| records);
            }
        }

        if let Some(records) = self.decoded.get()
            && rows.end <= records.num_rows()
        {
            let batch = records.slice(rows.start, rows.len());
            return Ok(Box::new(std::iter::once(Ok(batch))));
        }
        self.decode(store, projection, rows, bytes, Batching::ByPages).await
    }

    /// Uses the page index to find a late row among `rows` whose offset is not above `offset`. Falls back to the first.
    pub(super) fn row_before(&self, rows: &Range<usize>, offset: i64) -> usize {
        let mut found = rows.start;
        let Some(leaf) = self.leaves(Projection::Offsets).pop() else { return found };

        let mut group_start = 0;
        for (number, group) in self.footer().row_groups().iter().enumerate() {
            let index = self.footer().column_index().and_then(|groups| groups.get(number)?.get(leaf));
            let Some(ColumnIndexMetaData::INT64(index)) = index else { return found };
            let pages = self.pages(number, leaf);
            let group_end = group_start + group.num_rows().max(0) as usize;
            let first_row_of = |page: &PageLocation| group_start + page.first_row_index as usize;

            for (page_number, (page, lowest_offset)) in pages.iter().zip(index.min_values()).enumerate() {
                let page_start = first_row_of(page);
                let page_end = pages.get(page_number + 1).map_or(group_end, first_row_of);
                // A page with rows of other partitions says nothing.
                if rows.start <= page_start && page_end <= rows.end && *lowest_offset <= offset {
                    found = page_start;
                }
            }
            group_start = group_end;
        }
        found
    }

    /// About the bytes that the opened file takes in memory, with the records that it may come to keep.
    pub(super) fn memory(&self) -> usize {
        self.footer().memory_size()
            + self.spans.len() * size_of::<PartitionSpan>()
            + self.small_bytes().unwrap_or(0)
            + self.whole.as_ref().map_or(0, Bytes::len)
    }
}
