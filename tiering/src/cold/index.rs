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
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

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

        Some(ColdFileEntry {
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
struct SharedFile {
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

/// The data files of one version of a table that are in offset order, for looking up offsets.
#[derive(Default)]
pub struct ColdIndex {
    /// The files of single partitions, sorted by partition and first offset.
    unshared: Vec<FilePiece>,
    /// The shared files, sorted by day and time.
    shared: Vec<Arc<SharedFile>>,
}

impl ColdIndex {
    /// `rest_id` is the column that only files without values have. What `before` has learnt of shared files is kept.
    pub fn of(
        store: &Store,
        files: &[DataFile],
        rest_id: Option<i32>,
        before: Option<&ColdIndex>,
    ) -> ColdIndex {
        let shared_before = before.iter().flat_map(|index| &index.shared);
        let known: BTreeMap<&str, &Arc<SharedFile>> =
            shared_before.map(|file| (file.entry.path.as_str(), file)).collect();

        let mut index = ColdIndex::default();
        for entry in files.iter().filter_map(|file| ColdFileEntry::of(store, file, rest_id)).map(Arc::new) {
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

    /// The piece that covers an offset; `None` if there is none.
    pub async fn find(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
        offset: i64,
    ) -> Result<Option<FilePiece>, LakeError> {
        let unshared = self.unshared_of(partition);
        let candidate = unshared.partition_point(|piece| piece.span.base <= offset).checked_sub(1);
        if let Some(piece) = candidate.and_then(|index| unshared.get(index))
            && piece.covers(offset)
        {
            return Ok(Some(piece.clone()));
        }
        self.find_in_shared(store, files, partition, offset).await
    }

    /// Searches the shared files by halves. Merges mix their times a little, so the halves only give the order in which all
    /// files are tried. A damaged file is an error only if no other has the offset.
    async fn find_in_shared(
        &self,
        store: &Store,
        files: &ColdFileCache,
        partition: i32,
        offset: i64,
    ) -> Result<Option<FilePiece>, LakeError> {
        let mut untried = self.shared.clone();
        let mut likely = 0..untried.len();
        let mut failure = None;

        while !untried.is_empty() {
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
            if let Some(piece) = pieces.iter().find(|piece| piece.covers(offset)) {
                return Ok(Some(piece.clone()));
            }

            // The files after `middle` have moved down by one. A file without the partition tells no direction.
            likely = match pieces.first() {
                None => likely.start..likely.end - 1,
                Some(piece) if piece.span.base > offset => likely.start..middle,
                Some(_) => middle..likely.end - 1,
            };
        }
        failure.map_or(Ok(None), Err)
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
        for shared in &self.shared {
            if is_wanted(&shared.entry) {
                all.extend(shared.pieces(store, files, partition).await?);
            }
        }

        all.sort_by_key(|piece| piece.span);
        Ok(all)
    }
}
