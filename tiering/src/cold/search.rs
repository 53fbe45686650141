//! Chooses the files that a search by time opens, so that it opens few.
//!
//! A manifest has each file's highest timestamp, and bounds of its offsets and append times. Those of a *shared* file are over
//! all of its partitions, and only its footer says which offsets it has of one.

use super::cache::ColdFileCache;
use super::consume::RecordTime;
use super::index::{ColdFileEntry, ColdIndex, FilePiece, IndexedFile};
use crate::LakeError;
use crate::store::Store;
use futures::future::try_join_all;
use std::sync::Arc;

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

/// The best record so far.
pub struct TimeHit {
    pub record: RecordTime,
    pub file: Arc<ColdFileEntry>,
}

impl TimeQuery {
    pub fn oldest_ms(self) -> i64 {
        match self {
            TimeQuery::Since(since_ms) => since_ms,
            TimeQuery::Newest => 0,
        }
    }

    /// Whether a record is a better answer than `best`.
    pub fn prefers(self, record: &RecordTime, best: Option<&TimeHit>) -> bool {
        let Some(TimeHit { record: best, .. }) = best else { return record.timestamp >= self.oldest_ms() };
        match self {
            TimeQuery::Since(since_ms) => record.timestamp >= since_ms && record.offset < best.offset,
            TimeQuery::Newest => (record.timestamp, best.offset) > (best.timestamp, record.offset),
        }
    }

    /// Whether a file may have a better answer than `best`.
    pub fn needs(self, file: &ColdFileEntry, best: Option<&TimeHit>) -> bool {
        let may_have = file.newest_ms >= self.oldest_ms();
        let Some(best) = best else { return may_have };
        let TimeQuery::Since(_) = self else { return file.newest_ms >= best.record.timestamp };

        // In a partition, later rows have later append times, unless a clock was far ahead. Then the offsets disagree.
        let is_later = file.appended_ms.start() > best.file.appended_ms.end()
            && file.offsets.end() >= best.file.offsets.end();
        may_have && *file.offsets.start() < best.record.offset && !(file.name.is_shared() && is_later)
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
        best: Option<&TimeHit>,
    ) -> Result<Option<Vec<FilePiece>>, LakeError> {
        self.unopened.retain(|file| self.query.needs(file.entry(), best));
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
