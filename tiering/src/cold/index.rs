//! Finds the data file that covers an offset, in one version of a table.
//!
//! A file of one partition has its range in its name. A shared file tells its ranges only in its footer, so shared files are
//! searched by halves in the order of their times, and each footer is read at most once.

use super::file::Files;
use crate::LakeError::{self, Damaged};
use crate::iceberg::manifest::DataFile;
use crate::iceberg::schema::id_by_name;
use crate::layout::FileName;
use crate::schema;
use crate::store::Store;
use crate::write::shared::Span;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

/// What a manifest says of a data file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Below the lake's root.
    pub path: String,
    pub name: FileName,
    pub bytes: u64,
    pub rows: u64,
    /// The largest timestamp in milliseconds; -1 if no record has one, and `i64::MAX` if the manifest cannot tell.
    pub newest_ms: i64,
    /// What `retention.ms` goes by: the largest timestamp, or else the last append time.
    pub age_ms: i64,
    /// False for a file of `lake.format=typed`.
    pub has_values: bool,
}

impl Entry {
    /// `rest` is the id of the column that only files without values have. `None` for a file that is not ours.
    pub fn of(store: &Store, file: &DataFile, rest: Option<i32>) -> Option<Entry> {
        let path = store.path_of(&file.path)?;
        let [time, append_time, error] =
            [schema::TIMESTAMP, schema::APPEND_TIME, schema::ERROR].map(id_by_name);
        let upper_ms =
            |id| file.upper.get(&id)?.first_chunk().map(|us| i64::from_le_bytes(*us).div_euclid(1000));
        let nulls = |id| file.null_counts.get(&id).copied();
        // A timestamp beyond microseconds is null, and in the row's error.
        let is_bounded = nulls(time) == Some(0) || nulls(error) == Some(file.rows);
        Some(Entry {
            name: FileName::parse(&path)?,
            path,
            bytes: u64::try_from(file.bytes).ok()?,
            rows: u64::try_from(file.rows).ok()?,
            newest_ms: if is_bounded { upper_ms(time).unwrap_or(-1) } else { i64::MAX },
            age_ms: upper_ms(time).filter(|ms| *ms >= 0).or(upper_ms(append_time)).unwrap_or(i64::MAX),
            has_values: rest.is_none_or(|id| !file.value_counts.contains_key(&id)),
        })
    }

    pub(super) fn damaged(&self, why: impl Display) -> LakeError {
        Damaged(format!("{}: {why}", self.path))
    }

    pub(super) async fn range(&self, store: &Store, range: Range<u64>) -> Result<Bytes, LakeError> {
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
pub struct Piece {
    pub entry: Arc<Entry>,
    pub span: Span,
}

struct Shared {
    entry: Arc<Entry>,
    spans: OnceLock<Vec<Span>>,
}

impl Shared {
    async fn pieces(&self, store: &Store, files: &Files, partition: i32) -> Result<Vec<Piece>, LakeError> {
        if self.spans.get().is_none() {
            let file = files.open(store, &self.entry).await?;
            self.spans.get_or_init(|| file.spans().to_vec());
        }
        let own = self.spans.get().into_iter().flatten().filter(|span| span.partition == partition);
        Ok(own.map(|span| Piece { entry: self.entry.clone(), span: *span }).collect())
    }
}

#[derive(Default)]
pub struct Index {
    /// By partition and first offset.
    own: Vec<Piece>,
    /// By day and time.
    shared: Vec<Arc<Shared>>,
}

impl Index {
    /// `rest` is as for `Entry::of`. What `before` has learnt of shared files is kept.
    pub fn of(store: &Store, files: &[DataFile], rest: Option<i32>, before: Option<&Index>) -> Index {
        let known: BTreeMap<&str, &Arc<Shared>> =
            before.iter().flat_map(|index| &index.shared).map(|s| (s.entry.path.as_str(), s)).collect();
        let mut index = Index::default();
        for entry in files.iter().filter_map(|file| Entry::of(store, file, rest)).map(Arc::new) {
            let FileName { partition, base, end, .. } = entry.name;
            match known.get(entry.path.as_str()) {
                Some(shared) => index.shared.push(Arc::clone(shared)),
                None if entry.name.is_shared() => {
                    index.shared.push(Arc::new(Shared { entry, spans: OnceLock::new() }))
                }
                None => {
                    index.own.push(Piece { span: Span { partition, base, end, rows: entry.rows }, entry })
                }
            }
        }
        index.own.sort_by_key(|piece| piece.span);
        index.shared.sort_by_key(|s| (s.entry.name.day, s.entry.name.base));
        index
    }

    /// All files, in no useful order.
    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.own.iter().map(|piece| &piece.entry).chain(self.shared.iter().map(|s| &s.entry))
    }

    fn own(&self, partition: i32) -> &[Piece] {
        let from = self.own.partition_point(|piece| piece.span.partition < partition);
        self.own
            .get(from..self.own.partition_point(|piece| piece.span.partition <= partition))
            .unwrap_or_default()
    }

    /// The piece that covers an offset; `None` if there is none.
    pub async fn find(
        &self,
        store: &Store,
        files: &Files,
        partition: i32,
        offset: i64,
    ) -> Result<Option<Piece>, LakeError> {
        let (own, covers) =
            (self.own(partition), |piece: &&Piece| (piece.span.base..piece.span.end).contains(&offset));
        let last = own.partition_point(|piece| piece.span.base <= offset).checked_sub(1);
        if let Some(piece) = last.and_then(|at| own.get(at)).filter(covers) {
            return Ok(Some(piece.clone()));
        }
        // Merges mix the times a little, so the halves only give the order in which all files are tried.
        let (mut left, mut likely, mut failure) = (self.shared.clone(), 0..self.shared.len(), None);
        while !left.is_empty() {
            likely = if likely.is_empty() {
                likely.start.saturating_sub(1)..left.len().min(likely.start + 1)
            } else {
                likely
            };
            let middle = likely.start.midpoint(likely.end - 1);
            let pieces = match left.remove(middle).pieces(store, files, partition).await {
                Err(e @ Damaged(_)) => failure.replace(e).map(|_| Vec::new()).unwrap_or_default(),
                pieces => pieces?,
            };
            if let Some(piece) = pieces.iter().find(covers) {
                return Ok(Some(piece.clone()));
            }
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
        files: &Files,
        partition: i32,
        is_wanted: &(dyn Fn(&Entry) -> bool + Sync),
    ) -> Result<Vec<Piece>, LakeError> {
        let mut all: Vec<Piece> =
            self.own(partition).iter().filter(|piece| is_wanted(&piece.entry)).cloned().collect();
        for shared in &self.shared {
            if is_wanted(&shared.entry) {
                all.extend(shared.pieces(store, files, partition).await?);
            }
        }
        all.sort_by_key(|piece| piece.span);
        Ok(all)
    }
}
