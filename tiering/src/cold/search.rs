//! Chooses the files that a search by time opens, so that it opens few.
//!
//! A manifest has each file's highest timestamp, and bounds of its offsets and append times. Those of a *shared* file are over
//! all of its partitions, and only its footer says which offsets it has of one.
//!
//! Invariant: append times only decide which file is opened first. They go back after a clock was far ahead.

use super::cache::ColdFileCache;
use super::consume::RecordTime;
use super::index::{ColdFileEntry, ColdIndex, FilePiece, IndexedFile};
use crate::LakeError;
use crate::store::Store;
use futures::future::try_join_all;

/// The first file is opened alone. Each next step opens twice as many, up to this number.
const OPENED_AT_ONCE_MAX: usize = 16;

/// What is searched for.
#[derive(Clone, Copy, Debug)]
pub enum TimeQuery {
    /// The first record with at least this timestamp.
    Since(i64),
    /// The first record with the highest timestamp.
    Newest,
}

/// What the manifests tell a search about some files.
#[derive(Clone, Copy, Debug)]
pub struct SearchBounds {
    newest_ms: i64,
    lowest_offset: i64,
}

impl SearchBounds {
    pub fn of<'a>(files: impl IntoIterator<Item = &'a ColdFileEntry>) -> SearchBounds {
        let of_none = SearchBounds { newest_ms: -1, lowest_offset: i64::MAX };
        files.into_iter().fold(of_none, |bounds, file| SearchBounds {
            newest_ms: bounds.newest_ms.max(file.newest_ms),
            lowest_offset: bounds.lowest_offset.min(*file.offsets.start()),
        })
    }
}

impl TimeQuery {
    pub fn oldest_ms(self) -> i64 {
        match self {
            TimeQuery::Since(since_ms) => since_ms,
            TimeQuery::Newest => 0,
        }
    }

    /// Whether a record is a better answer than `best`.
    pub fn prefers(self, record: &RecordTime, best: Option<&RecordTime>) -> bool {
        let Some(best) = best else { return record.timestamp >= self.oldest_ms() };
        match self {
            TimeQuery::Since(since_ms) => record.timestamp >= since_ms && record.offset < best.offset,
            TimeQuery::Newest => (record.timestamp, best.offset) > (best.timestamp, record.offset),
        }
    }

    /// Whether files with these bounds may have a better answer than `best`.
    pub fn needs(self, bounds: SearchBounds, best: Option<&RecordTime>) -> bool {
        let may_have = bounds.newest_ms >= self.oldest_ms();
        match (self, best) {
            (_, None) => may_have,
            (TimeQuery::Since(_), Some(best)) => may_have && bounds.lowest_offset < best.offset,
            (TimeQuery::Newest, Some(best)) => bounds.newest_ms >= best.timestamp,
        }
    }
}

/// The files of an index that a search has yet to look at.
pub struct TimeSearch {
    query: TimeQuery,
    partition: i32,
    /// The most promising last.
    unopened: Vec<IndexedFile>,
    at_once: usize,
}

impl TimeSearch {
    pub fn new(index: &ColdIndex, partition: i32, query: TimeQuery) -> TimeSearch {
        let mut unopened = index.files_of(partition);
        match query {
            TimeQuery::Since(_) => {
                unopened.sort_by_key(|file| std::cmp::Reverse(*file.entry().appended_ms.start()))
            }
            TimeQuery::Newest => unopened.sort_by_key(|file| file.entry().newest_ms),
        }
        TimeSearch { query, partition, unopened, at_once: 1 }
    }

    /// The partition's pieces in the next files that may have a better answer than `best`, by their offsets. `None` at the end.
    pub async fn next(
        &mut self,
        store: &Store,
        files: &ColdFileCache,
        best: Option<&RecordTime>,
    ) -> Result<Option<Vec<FilePiece>>, LakeError> {
        self.unopened.retain(|file| self.query.needs(SearchBounds::of([file.entry()]), best));
        if self.unopened.is_empty() {
            return Ok(None);
        }

        let next = self.unopened.split_off(self.unopened.len().saturating_sub(self.at_once));
        self.at_once = OPENED_AT_ONCE_MAX.min(2 * self.at_once);
        let mut pieces =
            try_join_all(next.iter().map(|file| file.pieces(store, files, self.partition))).await?.concat();
        pieces.sort_by_key(|piece| piece.span);
        Ok(Some(pieces))
    }
}
