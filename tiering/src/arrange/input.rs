//! Reads data files of any size in bounded memory: their footers, some of their columns, or all rows.
//!
//! Invariant: a file that is read whole is checked against its checksums first, so that no damage gets new ones.

use super::{Failure, Work};
use crate::LakeError::{self, Damaged, Retry, Stopped};
use crate::cold::Sparse;
use crate::cold::seal::{self, Seal};
use crate::columns::Column;
use crate::footer::Provenance;
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::pool::StopFlag;
use crate::rewrite::compact::BATCH_ROWS;
use crate::schema;
use crate::store::Store;
use crate::verify::{Input, at_once};
use crate::write::parquet::{DROPPED, batch_rows, conformed};
use crate::write::shared::{self, Span};
use arrow_array::cast::AsArray;
use arrow_array::{Array, RecordBatch};
use arrow_schema::SchemaRef;
use bytes::Bytes;
use futures::future::join_all;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowReaderMetadata, ParquetRecordBatchReaderBuilder};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use std::fmt::Display;
use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use storage::disk::Spill;

/// Footer key of an arranged file: the ranges of its lot that it has rows of, written like `shared::RANGES`.
pub const RANGES: &str = "lipno.arranged.ranges";
/// A larger file in a bucket is fetched in parts of this size into a spill file.
const PART_BYTES: u64 = 8 << 20;
const TAIL_BYTES_USUAL: u64 = 64 << 10;
const TAIL_BYTES_MAX: u64 = 64 << 20;
/// Footers that are read at once.
const AT_ONCE: usize = 8;

pub fn spill_failed(why: impl Display) -> LakeError {
    Retry(format!("spilling rows to the data folder: {why}"))
}

pub fn damaged(file: &DataFile, why: impl Display) -> LakeError {
    Damaged(format!("{}: {why}", file.path))
}

/// Names the file as the input that has failed, if it is damaged.
pub fn blame(file: &DataFile, why: LakeError) -> Failure {
    Failure { input: matches!(why, Damaged(_)).then(|| file.path.clone()), why }
}

async fn range(store: &Store, file: &DataFile, range: Range<u64>) -> Result<Bytes, LakeError> {
    let path = store.path_of(&file.path).ok_or_else(|| damaged(file, "it is not in this lake"))?;
    if range.is_empty() || range.end > file.bytes as u64 {
        return Err(damaged(file, "its footer is damaged"));
    }
    let bytes = store.get_range(&path, range.clone()).await.map_err(|e| LakeError::at(&path, e))?;
    let bytes = Some(bytes.ok_or_else(|| damaged(file, "it is missing"))?);
    let whole = bytes.filter(|bytes| bytes.len() as u64 == range.end - range.start);
    whole.ok_or_else(|| damaged(file, "it is shorter than its manifest says"))
}

/// Where the footer begins in a file of `len` bytes that ends with `end`.
fn footer_start(end: &[u8], len: u64) -> Option<u64> {
    let footer = u64::from(u32::from_le_bytes(*end.last_chunk::<8>()?.first_chunk()?)) + 8;
    len.checked_sub(footer).filter(|_| footer <= TAIL_BYTES_MAX)
}

/// Where the checked tail begins; `None` in an older file. Fails if the footer names checksums that cannot be read.
fn tail_start(footer: &[u8]) -> Result<Option<u64>, ()> {
    match seal::tail_start(footer) {
        None if memchr::memmem::find(footer, seal::KEY.as_bytes()).is_some() => Err(()),
        start => Ok(start),
    }
}

/// The end of a file, with what its footer says.
pub struct Footer {
    pub file: Arc<ParquetMetaData>,
    tail: (u64, Bytes),
}

impl Footer {
    pub async fn read(store: &Store, file: &DataFile) -> Result<Footer, LakeError> {
        let (len, broken) = (file.bytes as u64, || damaged(file, "its footer is damaged"));
        let mut tail = range(store, file, len.saturating_sub(TAIL_BYTES_USUAL)..len).await?;
        let reach = async |start: u64, tail: &mut Bytes| {
            if start < len - tail.len() as u64 {
                *tail = range(store, file, start..len).await?;
            }
            Ok::<_, LakeError>(tail.slice(tail.len() - (len - start) as usize..))
        };
        let footer = reach(footer_start(&tail, len).ok_or_else(broken)?, &mut tail).await?;
        if let Some(start) = tail_start(&footer).map_err(|()| broken())? {
            let start = Some(start)
                .filter(|start| *start < len && len - start <= TAIL_BYTES_MAX)
                .ok_or_else(broken)?;
            Seal::of(&reach(start, &mut tail).await?, start).ok_or_else(broken)?;
        }
        let parsed = ParquetMetaDataReader::new().parse_and_finish(&footer).map_err(|e| damaged(file, e))?;
        Ok(Footer { file: Arc::new(parsed), tail: (len - tail.len() as u64, tail) })
    }

    pub fn pair(&self, key: &str) -> Option<&str> {
        self.file.file_metadata().key_value_metadata()?.iter().find(|p| p.key == key)?.value.as_deref()
    }

    pub fn ranges(&self, file: &DataFile) -> Result<Vec<Span>, LakeError> {
        let spans = self.pair(RANGES).map_or_else(|| shared::of_footer(&self.file), shared::parse);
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
        let all = self.file.file_metadata().schema_descr();
        let is_wanted = |leaf: &usize| {
            let info = all.get_column_root(*leaf).get_basic_info();
            info.has_id() && ids.contains(&info.id())
        };
        let leaves = Vec::from_iter((0..all.num_columns()).filter(is_wanted));
        let arrow = ArrowReaderMetadata::try_new(self.file.clone(), Default::default())
            .map_err(|e| damaged(file, e))?;
        for (number, group) in self.file.row_groups().iter().enumerate() {
            let mut parts = vec![self.tail.clone()];
            for chunk in leaves.iter().filter_map(|leaf| group.columns().get(*leaf)) {
                let start = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset()) as u64;
                if start < self.tail.0 {
                    let end = start.saturating_add(chunk.compressed_size() as u64);
                    parts.push((start, range(store, file, start..end).await?));
                }
            }
            let reader = ParquetRecordBatchReaderBuilder::new_with_metadata(
                Sparse(parts, file.bytes as u64),
                arrow.clone(),
            )
            .with_projection(ProjectionMask::leaves(all, leaves.iter().copied()))
            .with_row_groups(vec![number])
            .with_batch_size(batch_rows(&self.file, BATCH_ROWS));
            for batch in reader.build().map_err(|e| damaged(file, e))? {
                each(&batch.map_err(|e| damaged(file, e))?)?;
            }
        }
        Ok(())
    }
}

pub fn footers<'a>(
    store: &'a Store,
    files: &'a [DataFile],
) -> impl Stream<Item = Result<(&'a DataFile, Footer), Failure>> {
    let one = move |file| async move {
        Ok((file, Footer::read(store, file).await.map_err(|why| blame(file, why))?))
    };
    stream::iter(files).map(one).buffered(AT_ONCE)
}

/// Sorts ranges, and joins those that touch or overlap. Their row counts then only tell whether they have any rows.
pub fn united(mut spans: Vec<Span>) -> Vec<Span> {
    spans.sort();
    spans.dedup_by(|next, last| {
        let touches = last.partition == next.partition && next.base <= last.end;
        if touches {
            (last.end, last.rows) = (last.end.max(next.end), last.rows.max(next.rows));
        }
        touches
    });
    spans
}

pub async fn ranges(store: &Store, files: &[DataFile]) -> Result<Vec<Span>, LakeError> {
    let (mut all, mut footers) = (Vec::new(), std::pin::pin!(footers(store, files)));
    while let Some((file, footer)) = footers.try_next().await.map_err(|failure| failure.why)? {
        all.extend(footer.ranges(file)?);
        all = united(all);
    }
    Ok(all)
}

/// Files with the same columns, whose values were decoded alike.
#[derive(Default)]
pub struct Lot {
    pub files: Vec<DataFile>,
    pub ranges: Vec<Span>,
    provenance: Option<Provenance>,
    has_dropped: bool,
}

impl Lot {
    /// Adds a file. Returns false if it does not go with the others.
    pub fn add(&mut self, file: &DataFile, footer: &Footer) -> Result<bool, LakeError> {
        let is_alike = |first: &DataFile| {
            first.day == file.day && first.value_counts.keys().eq(file.value_counts.keys())
        };
        let both = Provenance::of(&footer.file).joined(self.provenance.as_ref());
        let Some(both) = both.filter(|_| self.files.first().is_none_or(is_alike)) else { return Ok(false) };
        self.ranges = united([std::mem::take(&mut self.ranges), footer.ranges(file)?].concat());
        self.provenance = Some(both);
        self.has_dropped |= footer.pair(DROPPED).is_some();
        self.files.push(file.clone());
        Ok(true)
    }

    /// What the footer of each new file says. It can only tell that records were dropped somewhere in the lot.
    pub fn pairs(&self) -> Vec<(&'static str, String)> {
        let dropped = self.has_dropped.then(|| (DROPPED, "1".to_string()));
        self.provenance.iter().flat_map(Provenance::pairs).chain(dropped).collect()
    }

    /// The number of the range that a row is in.
    #[inline]
    pub fn range_of(&self, partition: i32, offset: i64) -> Result<usize, LakeError> {
        let at = self.ranges.partition_point(|s| (s.partition, s.end) <= (partition, offset));
        let is_in = self.ranges.get(at).is_some_and(|s| s.partition == partition && s.base <= offset);
        is_in.then_some(at).ok_or_else(|| {
            Damaged(format!("offset {offset} of partition {partition} is in a file that does not cover it"))
        })
    }
}

fn check_seal(input: &Input, stop: &StopFlag) -> Result<(), LakeError> {
    let (len, broken) = (input.len(), || Damaged("its footer is damaged".into()));
    let read = |range: Range<u64>| {
        input.get_bytes(range.start, (range.end - range.start) as usize).map_err(LakeError::damaged)
    };
    let start = footer_start(&read(len.saturating_sub(8)..len)?, len).ok_or_else(broken)?;
    let Some(end) = tail_start(&read(start..len)?).map_err(|()| broken())? else { return Ok(()) };
    let tail =
        read(Some(end).filter(|end| *end < len && len - end <= TAIL_BYTES_MAX).ok_or_else(broken)?..len)?;
    let seal = Seal::of(&tail, end).ok_or_else(broken)?;
    for start in (0..end).step_by(1 << 20) {
        if stop.is_set() {
            return Err(Stopped);
        }
        let checked = seal.check(start, &read(start..end.min(start + (1 << 20)))?);
        checked.map_err(|at| Damaged(format!("the checksum of its bytes from {at} on is wrong")))?;
    }
    Ok(())
}

/// A whole file, checked.
pub async fn open(store: &Store, spill: &Path, file: &DataFile, stop: &StopFlag) -> Result<Input, LakeError> {
    let len = file.bytes as u64;
    let input = match store.path_of(&file.path).and_then(|path| store.local_path(&path)) {
        Some(local) => File::open(local).and_then(Input::local).map_err(|e| match e.kind() {
            std::io::ErrorKind::NotFound => damaged(file, "it is missing"),
            _ => Retry(format!("{}: {e}", file.path)),
        })?,
        None if len <= PART_BYTES => Input::Fetched(range(store, file, 0..len).await?),
        None => {
            let mut copy = Spill::create(spill).map_err(spill_failed)?;
            for start in (0..len).step_by(PART_BYTES as usize) {
                copy.write_all(&range(store, file, start..len.min(start + PART_BYTES)).await?)
                    .map_err(spill_failed)?;
            }
            copy.finish().and_then(Input::spilled).map_err(spill_failed)?
        }
    };
    check_seal(&input, stop).map_err(|why| LakeError::at(&file.path, why))?;
    Ok(input)
}

/// Splits files into the groups that are fetched together.
pub fn groups(files: &[DataFile]) -> Vec<Vec<&DataFile>> {
    at_once(files.iter().map(|file| (file, file.bytes)).collect())
}

/// Gives `each` all rows of the files, with the columns of `schema`.
pub async fn read_all(
    work: Work<'_>,
    files: &[DataFile],
    schema: &SchemaRef,
    each: &mut dyn FnMut(&DataFile, RecordBatch) -> Result<(), LakeError>,
) -> Result<(), Failure> {
    for group in groups(files) {
        let opened = join_all(group.iter().map(|file| open(work.store, work.spill, file, work.stop))).await;
        for (file, input) in group.into_iter().zip(opened) {
            let broken = |why: &dyn Display| blame(file, damaged(file, why));
            let builder = ParquetRecordBatchReaderBuilder::try_new(input.map_err(|why| blame(file, why))?);
            let builder = builder.map_err(|e| broken(&e))?;
            let rows = batch_rows(builder.metadata(), BATCH_ROWS);
            for batch in builder.with_batch_size(rows).build().map_err(|e| broken(&e))? {
                if work.stop.is_set() {
                    return Err(Stopped.into());
                }
                let batch = conformed(schema, &batch.map_err(|e| broken(&e))?).map_err(|e| broken(&e))?;
                each(file, batch).map_err(|why| blame(file, why))?;
            }
        }
    }
    Ok(())
}

pub async fn count_unfit(store: &Store, file: &DataFile, column: &Column) -> Result<u64, LakeError> {
    let (reason, mut count) = (format!("{}: ", column.name), 0);
    let mut each = |batch: &RecordBatch| {
        let [first, second] = batch.columns() else { return Ok(()) };
        // A fill puts the typed columns first.
        let is_first = batch.schema_ref().index_of(schema::ERROR).is_ok_and(|at| at == 0);
        let (errors, values) = if is_first { (first, second) } else { (second, first) };
        let errors = errors.as_string_opt::<i32>().into_iter().flatten().enumerate();
        let is_about_it = |error: &str| error.split("; ").any(|part| part.starts_with(&reason));
        count += errors.filter(|(row, error)| values.is_null(*row) && error.is_some_and(is_about_it)).count()
            as u64;
        Ok(())
    };
    Footer::read(store, file)
        .await?
        .columns(store, file, &[id_by_name(schema::ERROR), column.id], &mut each)
        .await?;
    Ok(count)
}
