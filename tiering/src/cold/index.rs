//! Finds the data file that covers an offset, in one version of a table.
//!
//! A file of one partition has its range in its name. A *shared* file, of several, has them only in its footer, so shared files
//! are searched by halves in the order of their times, and each footer is read at most once.

use super::cache::ColdFileCache;
use crate::LakeError::{self, Damaged};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::layout::OrderedFileName;
use crate::reason::Cause;
use crate::store::Store;
use crate::write::shared::PartitionSpan;
use crate::{Reason, schema};
use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, OnceLock};

/// So many footers of shared files are read side by side.
const OPENED_AT_ONCE: usize = 16;
/// A probe tries so many more shared files around the place where the right one should have been.
const NEIGHBOURS_PROBED: usize = 4;

/// What a manifest says of a data file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColdFileEntry {
    /// The file's path below the lake's root.
    pub path: String,
    pub name: OrderedFileName,
    pub bytes: u64,
    pub rows: u64,
    /// The largest timestamp in milliseconds; -1 if no record has one, and `i64::MAX` if the manifest cannot tell.
    pub newest_ms: i64,
    /// What `retention.ms` goes by: the largest timestamp, or else the last append time.
    pub age_ms: i64,
    /// Whether the rows have their records' values, which those of `lake.format=typed` do not.
    pub has_values: bool,
    /// Bounds of its rows' offsets, over all of its partitions.
    pub offsets: RangeInclusive<i64>,
    /// Bounds of its rows' append times.
    pub appended_ms: RangeInclusive<i64>,
}

/// The bounds of a column of longs; the widest ones if the manifest has none.
fn bounds(file: &DataFile, column: &str) -> RangeInclusive<i64> {
    let id = id_by_name(column);
    let bound = |bounds: &BTreeMap<i32, Vec<u8>>| Some(i64::from_le_bytes(*bounds.get(&id)?.first_chunk()?));
    bound(&file.lower).unwrap_or(i64::MIN)..=bound(&file.upper).unwrap_or(i64::MAX)
}

/// The upper bound of a column of timestamps in milliseconds, if the manifest has one.
fn upper_bound_ms(file: &DataFile, column: &str) -> Option<i64> {
    let micros = file.upper.get(&id_by_name(column))?.first_chunk()?;
    Some(i64::from_le_bytes(*micros).div_euclid(1000))
}

impl ColdFileEntry {
    /// Returns `None` for a file that is not ours. `rest_id` is the column that only files without values have.
    pub fn of(store: &Store, file: &DataFile, rest_id: Option<i32>) -> Option<ColdFileEntry> {
        let path = store.path_of(&file.path)?;
        let max_timestamp_ms = upper_bound_ms(file, schema::TIMESTAMP);
        let last_append_ms = upper_bound_ms(file, schema::APPEND_TIME);

        // A timestamp that overflows as microseconds is null, and is kept in the row's error. So the bound covers all records
        // only if no timestamp is null or no row has an error.
        let null_count = |column| file.null_counts.get(&id_by_name(column)).copied();
        let is_bounded =
            null_count(schema::TIMESTAMP) == Some(0) || null_count(schema::ERROR) == Some(file.rows);

        let appended_us = bounds(file, schema::APPEND_TIME);
        Some(ColdFileEntry {
            offsets: bounds(file, schema::OFFSET),
            appended_ms: appended_us.start() / 1000..=appended_us.end() / 1000,
            name: OrderedFileName::parse(&path)?,
            path,
            bytes: u64::try_from(file.bytes).ok()?,
            rows: u64::try_from(file.rows).ok()?,
            newest_ms: if is_bounded { max_timestamp_ms.unwrap_or(-1) } else { i64::MAX },
            age_ms: max_timestamp_ms.filter(|ms| *ms >= 0).or(last_append_ms).unwrap_or(i64::MAX),
            has_values: rest_id.is_none_or(|id| !file.value_counts.contains_key(&id)),
        })
    }

    pub(super) fn damaged(&self, why: impl Into<Cause>) -> LakeError {
        Damaged(Reason::of(why).at(&self.path))
    }

    /// Reads exactly these bytes of the file from the store.
    pub(super) async fn fetch(&self, store: &Store, range: Range<u64>) -> Result<Bytes, LakeError> {
        let len = range.end - range.start;
        let bytes = store.get_range(&self.path, range).await.map_err(|e| LakeError::at(&self.path, e))?;
        let bytes = bytes.ok_or_else(|| self.damaged("it is missing"))?;
        if bytes.len() as u64 == len {
            Ok(bytes)
        } else {
            Err(self.damaged("it is shorter than its manifest says"))
        }
    }
}

/// The part of a file that covers a range of one partition.
#[derive(Clone, Debug)]
pub struct FilePiece {
    pub entry: Arc<ColdFileEntry>,
    pub span: PartitionSpan,
}

impl FilePiece {
    fn covers(&self, offset: i64) -> bool {
        (self.span.base..self.span.end).contains(&offset)
    }
}

/// A file with rows of several partitions. Its ranges are known once its footer was read.
pub(super) struct SharedFile {
    entry: Arc<ColdFileEntry>,
    spans: OnceLock<Vec<PartitionSpan>>,
}

impl SharedFile {
    async fn pieces(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
    ) -> Result<Vec<FilePiece>, LakeError> {
        if self.spans.get().is_none() {
            let file = files.open(store, &self.entry).await?;
            self.spans.get_or_init(|| file.spans().to_vec());
        }

        let spans = self.spans.get().into_iter().flatten().filter(|span| span.partition == partition);
        Ok(spans.map(|span| FilePiece { entry: self.entry.clone(), span: *span }).collect())
    }
}

/// A file that may have rows of some partition.
pub(super) enum IndexedFile {
    Own(FilePiece),
    Shared(Arc<SharedFile>),
}

impl IndexedFile {
    pub fn entry(&self) -> &ColdFileEntry {
        match self {
            IndexedFile::Own(piece) => &piece.entry,
            IndexedFile::Shared(file) => &file.entry,
        }
    }

    pub async fn pieces(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
    ) -> Result<Vec<FilePiece>, LakeError> {
        match self {
            IndexedFile::Own(piece) => Ok(vec![piece.clone()]),
            IndexedFile::Shared(file) => file.pieces(store, files, partition).await,
        }
    }
}

/// Where an offset is, as seen from some files of its table.
pub(super) enum Probe {
    Found(FilePiece),
    Earlier,
    Later,
    /// Some of the files have earlier offsets of its partition, and some later ones.
    Between,
    /// None of them was seen to have its partition.
    Unknown,
}

impl Probe {
    /// Takes in what another piece of the partition shows.
    fn with(self, piece: &FilePiece, offset: i64) -> Probe {
        match self {
            Probe::Found(_) => self,
            _ if piece.covers(offset) => Probe::Found(piece.clone()),
            Probe::Unknown | Probe::Earlier if offset < piece.span.base => Probe::Earlier,
            Probe::Unknown | Probe::Later if offset >= piece.span.base => Probe::Later,
            _ => Probe::Between,
        }
    }
}

/// Data files of a table that are in offset order, for looking up offsets.
#[derive(Default)]
pub struct ColdIndex {
    /// The files of single partitions, sorted by partition and first offset.
    unshared: Vec<FilePiece>,
    /// The shared files, sorted by day and time.
    shared: Vec<Arc<SharedFile>>,
}

impl ColdIndex {
    /// `rest_id` is the column that only files without values have.
    pub fn of(store: &Store, files: &[DataFile], rest_id: Option<i32>) -> ColdIndex {
        let entries = files.iter().filter_map(|file| ColdFileEntry::of(store, file, rest_id));
        ColdIndex::of_entries(entries.map(Arc::new).collect(), None)
    }

    /// What `before` has learnt of shared files is kept.
    pub(super) fn of_entries(entries: Vec<Arc<ColdFileEntry>>, before: Option<&ColdIndex>) -> ColdIndex {
        let shared_before = before.iter().flat_map(|index| &index.shared);
        let known: BTreeMap<&str, &Arc<SharedFile>> =
            shared_before.map(|file| (file.entry.path.as_str(), file)).collect();

        let mut index = ColdIndex::default();
        for entry in entries {
            if let Some(shared) = known.get(entry.path.as_str()) {
                index.shared.push(Arc::clone(shared));
            } else if entry.name.is_shared() {
                index.shared.push(Arc::new(SharedFile { entry, spans: OnceLock::new() }));
            } else {
                let OrderedFileName { partition, base, end, .. } = entry.name;
                index.unshared.push(FilePiece {
                    span: PartitionSpan { partition, base, end, rows: entry.rows },
                    entry,
                });
            }
        }

        index.unshared.sort_by_key(|piece| piece.span);
        // In the name of a shared file, `base` is no offset but the time at which its first rows were converted.
        index.shared.sort_by_key(|file| (file.entry.name.day, file.entry.name.base));
        index
    }

    /// All files, in no useful order.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<ColdFileEntry>> {
        self.unshared.iter().map(|piece| &piece.entry).chain(self.shared.iter().map(|file| &file.entry))
    }

    /// The files that a partition has to itself, in the order of their offsets.
    fn unshared_of(&self, partition: i32) -> &[FilePiece] {
        let start = self.unshared.partition_point(|piece| piece.span.partition < partition);
        let end = self.unshared.partition_point(|piece| piece.span.partition <= partition);
        self.unshared.get(start..end).unwrap_or_default()
    }

    /// The files that may have rows of a partition.
    pub(super) fn files_of(&self, partition: i32) -> Vec<IndexedFile> {
        let own = self.unshared_of(partition).iter().cloned().map(IndexedFile::Own);
        own.chain(self.shared.iter().cloned().map(IndexedFile::Shared)).collect()
    }

    /// The piece that covers an offset; `None` if there is none.
    pub async fn find(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
        offset: i64,
    ) -> Result<Option<FilePiece>, LakeError> {
        match self.search(store, files, partition, offset, usize::MAX).await? {
            Probe::Found(piece) => Ok(Some(piece)),
            _ => Ok(None),
        }
    }

    /// Like `find`, but opens only a few files, and tells where else to look.
    pub(super) async fn probe(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
        offset: i64,
    ) -> Result<Probe, LakeError> {
        let halvings = self.shared.len().next_power_of_two().ilog2() as usize;
        match self.search(store, files, partition, offset, halvings + NEIGHBOURS_PROBED).await {
            // The damaged file may have nothing to do with the offset. If it has, `find` says so.
            Err(Damaged(_)) => Ok(Probe::Unknown),
            probe => probe,
        }
    }

    /// Looks at the partition's own files, and searches up to `shared_max` shared ones by halves. Merges mix their times a
    /// little, so the halves only give the order in which they are tried. A damaged file is an error only if no other has the
    /// offset.
    async fn search(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
        offset: i64,
        shared_max: usize,
    ) -> Result<Probe, LakeError> {
        let unshared = self.unshared_of(partition);
        let after = unshared.partition_point(|piece| piece.span.base <= offset);
        let neighbours = unshared.iter().take(after + 1).skip(after.saturating_sub(1));
        let mut probe = neighbours.fold(Probe::Unknown, |probe, piece| probe.with(piece, offset));
        if matches!(probe, Probe::Found(_)) {
            return Ok(probe);
        }

        let mut untried = self.shared.clone();
        let mut likely = 0..untried.len();
        let mut failure = None;

        for _ in 0..shared_max.min(untried.len()) {
            if likely.is_empty() {
                // Go on with the neighbours of the place where the file should have been.
                likely = likely.start.saturating_sub(1)..untried.len().min(likely.start + 1);
            }

            let middle = likely.start.midpoint(likely.end - 1);
            let pieces = match untried.remove(middle).pieces(store, files, partition).await {
                Ok(pieces) => pieces,
                Err(error @ Damaged(_)) => {
                    failure = Some(error);
                    Vec::new()
                }
                Err(error) => return Err(error),
            };
            probe = pieces.iter().fold(probe, |probe, piece| probe.with(piece, offset));
            if matches!(probe, Probe::Found(_)) {
                return Ok(probe);
            }

            // The files after `middle` have moved down by one. A file without the partition tells no direction.
            likely = match pieces.first() {
                None => likely.start..likely.end - 1,
                Some(piece) if piece.span.base > offset => likely.start..middle,
                Some(_) => middle..likely.end - 1,
            };
        }
        failure.map_or(Ok(probe), Err)
    }

    /// Opens the next shared files after `entry`, if the very next one was never opened. Failures are left to their readers.
    pub(super) async fn open_ahead(&self, store: &Store, files: &ColdFileCache, entry: &ColdFileEntry) {
        let place = (entry.name.day, entry.name.base);
        let after = self.shared.partition_point(|file| (file.entry.name.day, file.entry.name.base) <= place);
        let ahead = self.shared.get(after..).unwrap_or_default();

        if entry.name.is_shared() && ahead.first().is_some_and(|next| next.spans.get().is_none()) {
            // Any partition will do, because all ranges of a file are kept.
            let opens =
                Vec::from_iter(ahead.iter().take(OPENED_AT_ONCE).map(|file| file.pieces(store, files, 0)));
            join_all(opens).await;
        }
    }

    /// A partition's pieces in the files that `is_wanted`, in the order of their offsets.
    pub async fn pieces(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
        is_wanted: &(dyn Fn(&ColdFileEntry) -> bool + Sync),
    ) -> Result<Vec<FilePiece>, LakeError> {
        let mut all: Vec<FilePiece> =
            self.unshared_of(partition).iter().filter(|piece| is_wanted(&piece.entry)).cloned().collect();
        let wanted = self.shared.iter().filter(|shared| is_wanted(&shared.entry));
        let opens = Vec::from_iter(wanted.map(|shared| shared.pieces(store, files, partition)));
        let pieces: Vec<Vec<FilePiece>> = stream::iter(opens).buffered(OPENED_AT_ONCE).try_collect().await?;
        all.extend(pieces.into_iter().flatten());

        all.sort_by_key(|piece| piece.span);
        Ok(all)
    }
}
