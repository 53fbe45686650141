//! One run: stores the files of a state table's next version.
//!
//! A state table has the newest row of each key in a topic's table. It is sorted by *rank*, the bytes that identify a key, and
//! each of its files (`saved.parts`) has one range of ranks. The `source` is one version of the topic's table, whose
//! records the `feed` reads as change events. `saved.memory` is what earlier events mean for later ones, such as the
//! position of the last truncate.
//!
//! Invariant: its memory is bounded by `RUN_BYTES` of changes, as many of the rows that they replace, and one file.

use super::event::ChangeEvent;
use super::feed::{ChangeFeed, ChangeSource, EVENT_BYTES};
use super::files::{self, ReadColumns};
use super::fold::{self, TouchedRows};
use super::placeholder::Placeholders;
use super::rewrite::{RewrittenTable, rewrite_files};
use super::shaping::StateShaper;
use super::{KeyRank, StateCheckpoint, StateFile, StateRow, rank};
use crate::columns::Columns;
use crate::iceberg::manifest::DataFile;
use crate::store::Store;
use crate::write::convert::AttemptedPaths;
use crate::{LakeError, layout};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

/// The most bytes of changes in one run.
const RUN_BYTES: usize = 128 << 20;

/// The state table before a run.
pub struct StateBeforeRun<'a> {
    pub location: &'a str,
    pub saved: StateCheckpoint,
    /// The next offset of each partition.
    pub offsets: BTreeMap<i32, i64>,
    /// Files of several partitions in the topic's table that have no records from these offsets on. Their footers are not read.
    pub done: &'a BTreeSet<String>,
    /// The first offsets that the topic's table still has.
    pub starts: &'a BTreeMap<i32, i64>,
    /// Debezium sends a changed key as a delete and a create. This tells since when each that came alone has waited for the
    /// other. The caller keeps it between runs.
    pub seen: &'a Mutex<BTreeMap<i64, i64>>,
    /// A random text that makes the names of the new files unique.
    pub uuid: String,
    pub attempts: &'a AttemptedPaths,
    pub now_ms: i64,
}

/// The state table after a run, for the caller to commit.
pub struct StateAfterRun {
    pub saved: StateCheckpoint,
    pub offsets: BTreeMap<i32, i64>,
    pub columns: Columns,
    pub added: Vec<DataFile>,
    /// The topic's table has more than a run takes.
    pub has_more: bool,
}

impl StateCheckpoint {
    /// The paths of its files.
    pub fn paths<'a>(&'a self, location: &'a str) -> impl Iterator<Item = String> + 'a {
        self.parts.iter().map(move |file| file.path(location))
    }

    /// Fails with `Damaged` if a file is missing or has no footer.
    pub async fn open_all(&self, store: &Store, location: &str) -> Result<(), LakeError> {
        for path in self.paths(location) {
            files::open(store, &path, ReadColumns::Fixed).await?;
        }
        Ok(())
    }
}

impl StateFile {
    pub(super) fn path(&self, location: &str) -> String {
        format!("{}/{}", layout::data_prefix(location), self.name)
    }
}

/// The ranks that belong into the files with these numbers. The first file has no lower bound, and the last no upper one.
pub(super) fn rank_bounds(files: &[StateFile], numbers: Range<usize>) -> (Bound<&KeyRank>, Bound<&KeyRank>) {
    let lower = match files.get(numbers.start) {
        Some(file) if numbers.start > 0 => Bound::Included(&file.first),
        _ => Bound::Unbounded,
    };
    let upper = files.get(numbers.end).map_or(Bound::Unbounded, |next| Bound::Excluded(&next.first));
    (lower, upper)
}

/// The changes that can be applied now.
struct ReadyChanges {
    /// The events of each partition that is behind.
    events: Vec<Vec<ChangeEvent>>,
    /// The next offset of each partition once they are applied.
    offsets: BTreeMap<i32, i64>,
    has_more: bool,
}

/// Reads about `bytes` of events, in equal shares of the partitions that are behind, and keeps those that need not wait.
async fn read_changes(
    feed: &mut ChangeFeed<'_>,
    source: &ChangeSource<'_>,
    before: &StateBeforeRun<'_>,
    bytes: usize,
) -> Result<ReadyChanges, LakeError> {
    let mut behind = source.offsets.clone();
    behind.retain(|partition, end| before.offsets.get(partition).is_none_or(|applied| *applied < *end));

    let mut reads = Vec::new();
    for (&partition, &end) in &behind {
        let start = before.offsets.get(&partition).copied().unwrap_or(0);
        reads.push(feed.next(partition, start..end, bytes / behind.len() + 1).await?);
    }
    // An event waits if it is one half of a changed key without the other, or ahead of a partition that has more to read.
    let ready_counts = fold::ready(&reads, &before.saved.memory, &mut before.seen.lock(), before.now_ms);

    let mut changes = ReadyChanges { events: Vec::new(), offsets: before.offsets.clone(), has_more: false };
    for (((partition, end), mut read), ready_count) in behind.into_iter().zip(reads).zip(ready_counts) {
        // Go on at the first event that waits, or else after those read. A read that reached `end` has no resume
        // offset.
        let next_offset = if let Some(first_waiting) = read.events.get(ready_count) {
            first_waiting.row.offset
        } else {
            read.resume_offset().unwrap_or(end)
        };
        changes.offsets.insert(partition, next_offset);
        changes.has_more |= read.has_more;

        read.events.truncate(ready_count);
        changes.events.push(read.events);
    }
    Ok(changes)
}

/// Reads the current rows of the events' keys; `None` if they have more than `bytes_max`.
async fn read_touched_rows(
    source: &ChangeSource<'_>,
    before: &StateBeforeRun<'_>,
    events: &[Vec<ChangeEvent>],
    bytes_max: usize,
) -> Result<Option<TouchedRows>, LakeError> {
    // Only upserts and deletes touch one row. A key keeps `None` if the state table has no row for it.
    let keyed = events.iter().flatten().filter(|event| event.changes_one_row());
    let mut rows: TouchedRows = keyed.map(|event| (event.rank.clone(), None)).collect();
    let mut bytes = 0;

    let state_files = &before.saved.parts;
    for (number, file) in state_files.iter().enumerate() {
        let mut wanted =
            rows.range_mut::<KeyRank, _>(rank_bounds(state_files, number..number + 1)).peekable();
        if wanted.peek().is_none() {
            continue;
        }

        for batch in files::open(source.store, &file.path(before.location), ReadColumns::Fixed).await? {
            // The file and the wanted keys are both sorted, so they are walked side by side.
            let mut places = Vec::new();
            let claim_place = |key: &[u8]| {
                let row_rank = rank(key);
                while wanted.next_if(|(rank, _)| **rank < row_rank).is_some() {}
                let Some((_, place)) = wanted.next_if(|(rank, _)| **rank == row_rank) else { return false };
                places.push(place);
                true
            };
            // This returns the rows whose keys `claim_place` accepts, so they line up with `places`.
            let found = files::rows(&batch.map_err(LakeError::damaged)?, claim_place)?;

            bytes += found.iter().map(StateRow::bytes).sum::<usize>();
            if bytes > bytes_max {
                return Ok(None);
            }

            for (place, row) in places.into_iter().zip(found) {
                // The value is copied, so that a few rows do not keep all batches in memory.
                *place = Some(StateRow { value: Bytes::copy_from_slice(&row.value), ..row });
            }
            if wanted.peek().is_none() {
                break;
            }
        }
    }
    Ok(Some(rows))
}

/// Reads changes and the rows that they touch. Small changes may touch large rows, so it takes ever fewer until these fit.
async fn read_within_memory(
    feed: &mut ChangeFeed<'_>,
    source: &ChangeSource<'_>,
    before: &StateBeforeRun<'_>,
) -> Result<(ReadyChanges, TouchedRows), LakeError> {
    let mut change_bytes = RUN_BYTES;
    loop {
        let changes = read_changes(feed, source, before, change_bytes).await?;

        // With the least bytes each partition gives one event, which must be applied.
        let row_bytes_max = if change_bytes == 0 { usize::MAX } else { RUN_BYTES };
        if let Some(rows) = read_touched_rows(source, before, &changes.events, row_bytes_max).await? {
            return Ok((changes, rows));
        }

        let bytes_read = changes.events.iter().flatten().map(|event| event.row.bytes() + EVENT_BYTES).sum();
        change_bytes = change_bytes.min(bytes_read) / 4;
    }
}

/// Stores the files that the next records change.
pub async fn run(source: &ChangeSource<'_>, before: StateBeforeRun<'_>) -> Result<StateAfterRun, LakeError> {
    let mut feed = ChangeFeed::new(source, |file| !before.done.contains(&file.path)).await?;
    let (changes, mut rows) = read_within_memory(&mut feed, source, &before).await?;
    let ReadyChanges { events, offsets, has_more } = changes;

    let mut saved = before.saved.clone();
    let has_missed_records =
        before.starts.iter().any(|(partition, start)| start > before.offsets.get(partition).unwrap_or(&0));
    // Changes are lost if their file had not kept its values, or if retention took them before they were applied.
    saved.memory.has_gaps |= feed.has_skipped || has_missed_records;

    // Work out the typed columns from the events' schemas, and note in `saved` where Debezium's newest one was seen.
    let shaping = StateShaper::new(&mut saved, source, events.iter().flatten());
    // Bring `rows` to their state after the events, with `None` for a deleted key. Where Debezium sent a placeholder
    // for an unchanged large value, the old value is put back.
    fold::apply(&mut rows, events, &mut saved.memory, &Placeholders::new(&source.placeholder));

    // Only files with touched keys are rewritten, or all of them after a truncate or a change of columns.
    let RewrittenTable { saved, columns, added } =
        rewrite_files(source, &before, shaping, saved, &rows).await?;
    Ok(StateAfterRun { saved, offsets, columns, added, has_more })
}
