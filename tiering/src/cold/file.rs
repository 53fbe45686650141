//! Reads ranges of a data file's rows, and asks the store only for the pages that hold them.
//!
//! Invariants:
//! - If the file has checksums, no byte is parsed before its checksum was found right.
//! - Memory is bounded by the bytes that the caller asks for, plus a page of each column.

use super::index::Entry;
use super::rows::{OTHER_COLUMNS, Sums};
use super::seal::{self, Seal};
use crate::LakeError;
use crate::schema::{self, BLOBS};
use crate::store::Store;
use crate::write::parquet::DROPPED;
use crate::write::shared::{self, Span};
use arrow_array::RecordBatch;
use arrow_array::cast::AsArray;
use arrow_array::types::Int64Type;
use bytes::{Buf, Bytes};
use futures::future::try_join_all;
use parking_lot::Mutex;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ArrowReaderOptions, ParquetRecordBatchReaderBuilder, RowSelectionPolicy, RowSelector,
};
use parquet::errors::ParquetError;
use parquet::file::metadata::{PageIndexPolicy, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use parquet::file::page_index::offset_index::PageLocation;
use parquet::file::reader::{ChunkReader, Length};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// What is read at once where no consumer waits.
pub const STEP_BYTES: usize = 4 << 20;
const TAIL_BYTES_USUAL: u64 = 64 << 10;
const TAIL_BYTES_MAX: u64 = 64 << 20;
/// Ranges with less than this between them are read in one request.
const GAP_BYTES: u64 = 128 << 10;
const BATCH_ROWS_MAX: usize = 4_096;
/// A shared file with up to this many bytes of records is decoded once for all of its partitions.
const SMALL_BYTES: usize = 4 << 20;
/// What `Files` keeps, by the estimates of `File::memory`.
const CACHED_BYTES: usize = 32 << 20;
const CACHED_FILES: usize = 256;

/// The columns that are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wanted {
    Offsets,
    Times,
    Records,
}

impl Wanted {
    fn has(self, name: &str) -> bool {
        match self {
            Wanted::Offsets => name == schema::OFFSET,
            Wanted::Times => {
                [schema::OFFSET, schema::TIMESTAMP, schema::LEADER_EPOCH, schema::ERROR].contains(&name)
            }
            Wanted::Records => {
                schema::TABLE.column_with_name(name).is_some()
                    && ![schema::APPEND_TIME, schema::SCHEMA_ID].contains(&name)
            }
        }
    }
}

/// Rows that are decoded as they are taken, so that each batch is still in the processor's cache when it is used.
type Decoded = Box<dyn Iterator<Item = Result<RecordBatch, LakeError>> + Send>;

/// The parts of a file that were read, by their positions.
pub(crate) struct Sparse(pub Vec<(u64, Bytes)>, pub u64);

impl Sparse {
    fn from(&self, start: u64) -> Result<Bytes, ParquetError> {
        let part = self.0.iter().rfind(|(at, bytes)| (*at..at + bytes.len() as u64).contains(&start));
        part.map(|(at, bytes)| bytes.slice((start - at) as usize..))
            .ok_or_else(|| ParquetError::EOF(format!("no page at {start}")))
    }
}

impl Length for Sparse {
    fn len(&self) -> u64 {
        self.1
    }
}

impl ChunkReader for Sparse {
    type T = bytes::buf::Reader<Bytes>;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        self.from(start).map(Buf::reader)
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        let rest = Some(self.from(start)?).filter(|rest| length <= rest.len());
        rest.map(|rest| rest.slice(..length))
            .ok_or_else(|| ParquetError::EOF(format!("the page at {start} ends early")))
    }
}

/// A data file whose footer was read.
pub struct File {
    entry: Entry,
    seal: Option<Seal>,
    arrow: ArrowReaderMetadata,
    spans: Vec<Span>,
    /// All records of a small shared file.
    decoded: OnceLock<RecordBatch>,
}

/// The bytes of a file from `start` on. `known` is an end of the file that was read before.
async fn tail(store: &Store, entry: &Entry, known: Bytes, start: u64) -> Result<Bytes, LakeError> {
    let len = entry.bytes.checked_sub(start).filter(|len| *len <= TAIL_BYTES_MAX);
    let len = len.ok_or_else(|| entry.damaged("its footer is damaged"))? as usize;
    match known.len().checked_sub(len) {
        Some(more) => Ok(known.slice(more..)),
        None => entry.range(store, start..entry.bytes).await,
    }
}

impl File {
    /// A file without checksums opens, too: see `is_sealed`.
    pub async fn open(store: &Store, entry: &Entry) -> Result<File, LakeError> {
        let damaged = || entry.damaged("its footer is damaged");
        let end = tail(store, entry, Bytes::new(), entry.bytes.saturating_sub(TAIL_BYTES_USUAL)).await?;
        let len =
            end.last_chunk::<8>().and_then(|last| last.first_chunk()).map(|len| u32::from_le_bytes(*len));
        let start = len.and_then(|len| entry.bytes.checked_sub(u64::from(len) + 8)).ok_or_else(damaged)?;
        let mut bytes = tail(store, entry, end.clone(), start).await?;
        let mut seal = None;
        if let Some(start) = seal::tail_start(&bytes) {
            bytes = tail(store, entry, end, start).await?;
            seal = Some(Seal::of(&bytes, start).ok_or_else(damaged)?);
        }
        let mut reader = ParquetMetaDataReader::new().with_page_index_policy(PageIndexPolicy::Optional);
        let mut parsed = reader.try_parse_sized(&bytes, entry.bytes);
        if let (Err(ParquetError::NeedMoreData(len)), None) = (&parsed, &seal) {
            bytes = tail(store, entry, bytes, entry.bytes.saturating_sub(*len as u64)).await?;
            parsed = reader.try_parse_sized(&bytes, entry.bytes);
        }
        let footer = parsed.and_then(|()| reader.finish()).map_err(|e| entry.damaged(e))?;
        let spans = shared::of_footer(&footer)
            .ok_or_else(|| entry.damaged("it does not say which offsets it has"))?;
        let options = ArrowReaderOptions::new().with_skip_arrow_metadata(true);
        let arrow = ArrowReaderMetadata::try_new(Arc::new(footer), options).map_err(|e| entry.damaged(e))?;
        Ok(File { entry: entry.clone(), seal, arrow, spans, decoded: OnceLock::new() })
    }

    pub(super) fn footer(&self) -> &ParquetMetaData {
        self.arrow.metadata()
    }

    /// The ranges that it covers, in the order of its rows.
    pub fn spans(&self) -> &[Span] {
        &self.spans
    }

    pub(super) fn sums(&self) -> Option<Sums> {
        Sums::of_footer(self.footer())
    }

    /// It has checksums and sums.
    pub fn is_sealed(&self) -> bool {
        self.seal.is_some() && self.sums().is_some()
    }

    pub(super) fn has_checksums(&self) -> bool {
        self.seal.is_some()
    }

    /// It has a row with its bytes for each record that it covers.
    pub fn has_values(&self) -> bool {
        let pairs = self.footer().file_metadata().key_value_metadata();
        self.entry.has_values && !pairs.is_some_and(|pairs| pairs.iter().any(|p| p.key == DROPPED))
    }

    /// The file's bytes from `range.start` on, and maybe more around them; checked if the file has checksums.
    async fn checked(&self, store: &Store, range: Range<u64>) -> Result<(u64, Bytes), LakeError> {
        let range = self.seal.as_ref().map_or(range.clone(), |seal| seal.widen(range));
        if range.is_empty() || range.end > self.entry.bytes {
            return Err(self.entry.damaged("its footer names pages that it does not have"));
        }
        let bytes = self.entry.range(store, range.clone()).await?;
        match self.seal.as_ref().map(|seal| seal.check(range.start, &bytes)) {
            Some(Err(at)) => {
                Err(self.entry.damaged(format_args!("the checksum of its bytes from {at} on is wrong")))
            }
            _ => Ok((range.start, bytes)),
        }
    }

    /// Checks about `STEP_BYTES` from `start` on against their checksums. Returns where to go on, or `None` at the end.
    pub async fn scan(&self, store: &Store, start: u64) -> Result<Option<u64>, LakeError> {
        let Some(end) = self.seal.as_ref().map(Seal::pages_end).filter(|end| start < *end) else {
            return Ok(None);
        };
        let (at, bytes) = self.checked(store, start..end.min(start + STEP_BYTES as u64)).await?;
        Ok(Some(at + bytes.len() as u64))
    }

    /// Checks all bytes of the file, which the caller has read.
    pub(super) fn check_all(&self, bytes: &[u8]) -> Result<(), LakeError> {
        let Some(seal) = &self.seal else { return Ok(()) };
        let pages = bytes.get(..seal.pages_end() as usize).ok_or(0).and_then(|pages| seal.check(0, pages));
        pages
            .map_err(|at| self.entry.damaged(format_args!("the checksum of its bytes from {at} on is wrong")))
    }

    fn leaves(&self, wanted: Wanted) -> Vec<usize> {
        let all = self.footer().file_metadata().schema_descr();
        (0..all.num_columns()).filter(|leaf| wanted.has(all.get_column_root(*leaf).name())).collect()
    }

    fn pages(&self, group: usize, leaf: usize) -> &[PageLocation] {
        let index = self.footer().offset_index().and_then(|all| all.get(group)?.get(leaf));
        index.map_or(&[], |index| index.page_locations())
    }

    /// The row group of a row, with the numbers of its rows.
    fn group_of(&self, row: usize) -> Option<(usize, Range<usize>)> {
        let mut end = 0usize;
        self.footer().row_groups().iter().enumerate().find_map(|(number, group)| {
            let start = end;
            end = end.saturating_add(group.num_rows().max(0) as usize);
            (row < end).then_some((number, start..end))
        })
    }

    /// About the bytes of these columns of a row group once they are decoded.
    fn plain_bytes(&self, group: usize, leaves: &[usize]) -> usize {
        let Some(group) = self.footer().row_groups().get(group) else { return 0 };
        let chunks = leaves.iter().filter_map(|leaf| group.columns().get(*leaf));
        chunks.fold(0usize, |n, chunk| n.saturating_add(chunk.uncompressed_size().max(0) as usize))
    }

    /// The bytes of the file that hold some rows of a row group, joined where that saves a request.
    fn ranges(&self, group: usize, leaves: &[usize], rows: &Range<usize>) -> Vec<Range<u64>> {
        let mut all = Vec::new();
        for leaf in leaves {
            let Some(chunk) = self.footer().row_groups().get(group).and_then(|g| g.columns().get(*leaf))
            else {
                continue;
            };
            let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
            let (pages, end) = (self.pages(group, *leaf), start.saturating_add(chunk.compressed_size()));
            let before = |row: usize| pages.partition_point(|page| page.first_row_index <= row as i64);
            let at = |number: usize| pages.get(number).map_or(end, |page| page.offset);
            all.push((start, at(0)));
            all.push((at(before(rows.start).saturating_sub(1)), at(before(rows.end.saturating_sub(1)))));
        }
        all.sort();
        let mut joined: Vec<Range<u64>> = Vec::new();
        for (start, end) in all.into_iter().filter(|(start, end)| (0..*end).contains(start)) {
            match joined.last_mut().filter(|last| start as u64 <= last.end.saturating_add(GAP_BYTES)) {
                Some(last) => last.end = last.end.max(end as u64),
                None => joined.push(start as u64..end as u64),
            }
        }
        joined
    }

    /// The pages of keys, values and headers, which alone can be large.
    fn blob_pages<'a>(
        &'a self,
        group: usize,
        leaves: &'a [usize],
    ) -> impl Iterator<Item = &'a [PageLocation]> {
        // The headers are two leaves.
        let first = self.footer().file_metadata().schema_descr().num_columns().saturating_sub(BLOBS + 1);
        leaves.iter().filter(move |leaf| **leaf >= first).map(move |leaf| self.pages(group, *leaf))
    }

    /// Decodes the first of `rows`, which are in one row group, until about `bytes` are reached. `at_once`: as one batch.
    async fn decode(
        &self,
        store: &Store,
        wanted: Wanted,
        rows: Range<usize>,
        bytes: usize,
        at_once: bool,
    ) -> Result<Decoded, LakeError> {
        let (group, own) = self.group_of(rows.start).ok_or_else(|| self.entry.damaged("it lacks rows"))?;
        let (leaves, from) = (self.leaves(wanted), rows.start - own.start);
        let row_bytes = (self.plain_bytes(group, &leaves) / own.len()).max(16);
        let mut to = from + (bytes / row_bytes).max(1);
        // End with a page of values, so that the next read does not decompress it again.
        let values = self.blob_pages(group, &leaves).nth(1).unwrap_or_default();
        to = values
            .iter()
            .map(|page| page.first_row_index as usize)
            .find(|row| *row >= to)
            .unwrap_or(if values.is_empty() { to } else { own.len() });
        let rows = from..to.min(rows.end.min(own.end) - own.start);
        let page_rows =
            self.blob_pages(group, &leaves).flat_map(|pages| pages.iter().zip(pages.iter().skip(1)));
        let page_rows =
            page_rows.map(|(a, b)| b.first_row_index.saturating_sub(a.first_row_index).max(1) as usize);
        let batch_rows = if at_once { rows.len() } else { page_rows.fold(BATCH_ROWS_MAX, usize::min) };
        let parts =
            try_join_all(self.ranges(group, &leaves, &rows).into_iter().map(|r| self.checked(store, r)))
                .await?;
        let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(
            Sparse(parts, self.entry.bytes),
            self.arrow.clone(),
        )
        .with_projection(ProjectionMask::leaves(
            self.footer().file_metadata().schema_descr(),
            leaves.iter().copied(),
        ))
        .with_row_groups(vec![group])
        .with_row_selection(vec![RowSelector::skip(rows.start), RowSelector::select(rows.len())].into())
        .with_row_selection_policy(RowSelectionPolicy::Selectors)
        .with_batch_size(batch_rows);
        let mut reader = reader.build().map_err(|e| self.entry.damaged(e))?;
        let (entry, mut left) = (self.entry.clone(), bytes.saturating_mul(4).max(1));
        Ok(Box::new(std::iter::from_fn(move || {
            let batch = (left > 0).then(|| reader.next())??.map_err(|e| entry.damaged(e));
            left = batch.as_ref().map_or(0, |batch| left.saturating_sub(batch.get_array_memory_size()));
            Some(batch)
        })))
    }

    /// The bytes of its records, if it is decoded once for all of its partitions.
    fn small_bytes(&self) -> Option<usize> {
        let is_shared = self.spans.len() > 1 && self.footer().num_row_groups() == 1;
        let rows = self.footer().file_metadata().num_rows().max(0) as usize;
        is_shared
            .then(|| {
                self.plain_bytes(0, &self.leaves(Wanted::Records)).saturating_add(rows.saturating_mul(64))
            })
            .filter(|bytes| *bytes <= SMALL_BYTES)
    }

    /// The first of `rows`, at least one, and about `bytes` of them.
    async fn read(
        &self,
        store: &Store,
        wanted: Wanted,
        rows: Range<usize>,
        bytes: usize,
    ) -> Result<Decoded, LakeError> {
        if self.decoded.get().is_none() && self.small_bytes().is_some() {
            let mut all = self.decode(store, Wanted::Records, 0..usize::MAX, 2 * SMALL_BYTES, true).await?;
            all.next().transpose()?.into_iter().for_each(|all| drop(self.decoded.set(all)));
        }
        match self.decoded.get().filter(|all| rows.end <= all.num_rows()) {
            Some(all) => Ok(Box::new(std::iter::once(Ok(all.slice(rows.start, rows.len()))))),
            None => self.decode(store, wanted, rows, bytes, false).await,
        }
    }

    /// By the index of the offsets' pages: a row among `rows` whose offset is not above `offset`, or else the first.
    fn row_before(&self, rows: &Range<usize>, offset: i64) -> usize {
        let (mut found, mut start) = (rows.start, 0);
        let Some(leaf) = self.leaves(Wanted::Offsets).pop() else { return found };
        for (number, group) in self.footer().row_groups().iter().enumerate() {
            let index = self.footer().column_index().and_then(|all| all.get(number)?.get(leaf));
            let Some(ColumnIndexMetaData::INT64(index)) = index else { return found };
            let (pages, end) = (self.pages(number, leaf), start + group.num_rows().max(0) as usize);
            for ((at, page), lowest) in (1..).zip(pages).zip(index.min_values()) {
                let first = start + page.first_row_index as usize;
                let last = pages.get(at).map_or(end, |next| start + next.first_row_index as usize);
                // A page with rows of other partitions says nothing.
                if rows.start <= first && last <= rows.end && *lowest <= offset {
                    found = first;
                }
            }
            start = end;
        }
        found
    }

    fn memory(&self) -> usize {
        self.footer().memory_size() + self.spans.len() * size_of::<Span>() + self.small_bytes().unwrap_or(0)
    }
}

/// The rows of a file that are still to be read.
pub(super) struct Cursor {
    file: Arc<File>,
    rows: Range<usize>,
}

impl Cursor {
    pub fn all(file: Arc<File>) -> Cursor {
        Cursor { rows: 0..file.spans.iter().map(|s| s.rows as usize).sum(), file }
    }

    /// Begins at a span's last row that is not above `offset`, because that may stand for a batch which reaches past it.
    pub async fn at(store: &Store, file: Arc<File>, span: &Span, offset: i64) -> Result<Cursor, LakeError> {
        let before = file.spans.iter().position(|own| own == span);
        let before =
            before.ok_or_else(|| file.entry.damaged("its footer has other offsets than its name"))?;
        let first: usize = file.spans.iter().take(before).map(|s| s.rows as usize).sum();
        let rows = first..first + span.rows as usize;
        if offset <= span.base || span.end - span.base == span.rows as i64 {
            return Ok(Cursor {
                file,
                rows: first + (offset - span.base).clamp(0, span.rows as i64) as usize..rows.end,
            });
        }
        let mut search = Cursor { rows: file.row_before(&rows, offset)..rows.end, file: file.clone() };
        let mut above = search.rows.start;
        while !search.is_done() && above == search.rows.start {
            for batch in search.next(store, Wanted::Offsets, 16 * BATCH_ROWS_MAX).await? {
                let batch = batch?;
                let offsets =
                    batch.column_by_name(schema::OFFSET).and_then(|a| a.as_primitive_opt::<Int64Type>());
                above += offsets
                    .ok_or_else(|| file.entry.damaged(OTHER_COLUMNS))?
                    .values()
                    .partition_point(|o| *o <= offset);
            }
        }
        Ok(Cursor { file, rows: above.saturating_sub(1).max(rows.start)..rows.end })
    }

    pub fn is_done(&self) -> bool {
        self.rows.is_empty()
    }

    /// The next rows: at least one, and about `bytes`. The cursor passes those that are taken.
    pub async fn next(
        &mut self,
        store: &Store,
        wanted: Wanted,
        bytes: usize,
    ) -> Result<impl Iterator<Item = Result<RecordBatch, LakeError>> + use<'_>, LakeError> {
        let mut rest = self.file.read(store, wanted, self.rows.clone(), bytes).await?;
        let first = rest.next().transpose()?.filter(|first| first.num_rows() > 0);
        let first = first.ok_or_else(|| self.file.entry.damaged("it has fewer rows than its footer says"))?;
        let all = std::iter::once(Ok(first)).chain(rest);
        Ok(all.inspect(|batch| self.rows.start += batch.as_ref().map_or(0, RecordBatch::num_rows)))
    }
}

/// The files that were opened last.
#[derive(Default)]
pub struct Files {
    open: Mutex<VecDeque<(Arc<File>, usize)>>,
    is_salvaging: bool,
}

impl Files {
    /// For a restore, which has no other copy. It also reads files without checksums, and those from which bad records were dropped.
    pub fn taking_unsealed() -> Files {
        Files { is_salvaging: true, ..Files::default() }
    }

    pub async fn open(&self, store: &Store, entry: &Entry) -> Result<Arc<File>, LakeError> {
        if let Some((file, _)) = self.open.lock().iter().rfind(|(file, _)| file.entry.path == entry.path) {
            return Ok(file.clone());
        }
        let file = Arc::new(File::open(store, entry).await?);
        let mut all = self.open.lock();
        all.push_back((file.clone(), file.memory()));
        while all.len() > 1
            && (all.len() > CACHED_FILES || all.iter().map(|(_, bytes)| bytes).sum::<usize>() > CACHED_BYTES)
        {
            all.pop_front();
        }
        Ok(file)
    }

    /// The same for a file whose records go to consumers. Fails with `Damaged` unless it has checksums and every value.
    pub(super) async fn whole(&self, store: &Store, entry: &Entry) -> Result<Arc<File>, LakeError> {
        let file = self.open(store, entry).await?;
        if (file.has_checksums() && file.has_values()) || (self.is_salvaging && entry.has_values) {
            return Ok(file);
        }
        // An operator may put the right file back.
        self.open.lock().retain(|(file, _)| file.entry.path != entry.path);
        Err(entry.damaged(if file.has_values() {
            "it has no checksums"
        } else {
            "it lacks the bytes of records"
        }))
    }
}
