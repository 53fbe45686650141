//! One run: stores the files of a state table's next version.
//!
//! Invariant: its memory is bounded by `RUN_BYTES` of changes, as many of the rows that they replace, and one file.

use super::event::{Event, Op};
use super::feed::{EVENT_BYTES, Feed, Source};
use super::files::{self, BATCH_ROWS, Writer};
use super::fold::{self, Touched};
use super::placeholder::Placeholders;
use super::shaping::Shaping;
use super::{Part, Rank, Row, Saved, rank};
use crate::columns::Columns;
use crate::iceberg::manifest::{DataFile, NO_DAY};
use crate::iceberg::stats;
use crate::store::Store;
use crate::write::convert::Attempts;
use crate::{LakeError, layout};
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The most bytes of changes in one run.
const RUN_BYTES: usize = 128 << 20;
/// The most bytes of rows in a file before compression, because one change writes a whole file.
const FILE_BYTES: usize = 64 << 20;
const BATCH_BYTES: usize = 4 << 20;
/// How often all files are written again because their rows have changed the columns.
const PASSES_MAX: usize = 8;

/// The state table before a run.
pub struct Before<'a> {
    pub location: &'a str,
    pub saved: Saved,
    /// The next offset of each partition.
    pub offsets: BTreeMap<i32, i64>,
    /// Shared files of the topic's table that have no records from these offsets on.
    pub done: &'a BTreeSet<String>,
    /// The first offsets that the topic's table still has.
    pub starts: &'a BTreeMap<i32, i64>,
    /// Since when halves of changed keys wait for their others. The caller keeps it between runs.
    pub seen: &'a Mutex<BTreeMap<i64, i64>>,
    /// Random, for the names of new files.
    pub uuid: String,
    pub attempts: &'a Attempts,
    pub now_ms: i64,
}

pub struct After {
    pub saved: Saved,
    pub offsets: BTreeMap<i32, i64>,
    pub columns: Columns,
    pub added: Vec<DataFile>,
    /// The topic's table has more than a run takes.
    pub has_more: bool,
}

impl Saved {
    /// The paths of its files.
    pub fn paths<'a>(&'a self, location: &'a str) -> impl Iterator<Item = String> + 'a {
        self.parts.iter().map(move |part| path(location, part))
    }

    /// Fails with `Damaged` if a file is missing or has no footer.
    pub async fn open_all(&self, store: &Store, location: &str) -> Result<(), LakeError> {
        for path in self.paths(location) {
            files::open(store, &path, false).await?;
        }
        Ok(())
    }
}

pub(super) fn path(location: &str, part: &Part) -> String {
    format!("{}/{}", layout::data_prefix(location), part.name)
}

/// The ranks that belong into the files from `first` up to `end`.
fn bounds(parts: &[Part], first: usize, end: usize) -> (Bound<&Rank>, Bound<&Rank>) {
    (
        parts.get(first).filter(|_| first > 0).map_or(Bound::Unbounded, |part| Bound::Included(&part.first)),
        parts.get(end).map_or(Bound::Unbounded, |part| Bound::Excluded(&part.first)),
    )
}

/// The changes that can be applied now.
struct Taken {
    events: Vec<Vec<Event>>,
    offsets: BTreeMap<i32, i64>,
    has_more: bool,
}

async fn take(
    feed: &mut Feed<'_>,
    source: &Source<'_>,
    before: &Before<'_>,
    bytes: usize,
) -> Result<Taken, LakeError> {
    let (mut offsets, mut all) = (before.offsets.clone(), Vec::new());
    let behind =
        Vec::from_iter(source.offsets.iter().filter(|(p, end)| offsets.get(p).is_none_or(|at| at < end)));
    for (p, end) in &behind {
        all.push(
            feed.next(**p, offsets.get(p).copied().unwrap_or(0)..**end, bytes / behind.len() + 1).await?,
        );
    }
    let counts = fold::ready(&all, &before.saved.memory, &mut before.seen.lock(), before.now_ms);
    for (((p, end), next), count) in behind.iter().zip(&mut all).zip(counts) {
        let after_last = next.events.last().filter(|_| next.has_more).map_or(**end, |e| e.row.offset + 1);
        offsets.insert(**p, next.events.get(count).map_or(after_last, |e| e.row.offset));
        next.events.truncate(count);
    }
    Ok(Taken {
        has_more: all.iter().any(|next| next.has_more),
        events: all.into_iter().map(|next| next.events).collect(),
        offsets,
    })
}

/// The current rows of the events' keys; `None` if they have more than `bytes`.
async fn touched(
    source: &Source<'_>,
    before: &Before<'_>,
    events: &[Vec<Event>],
    mut bytes: usize,
) -> Result<Option<Touched>, LakeError> {
    let keyed = events.iter().flatten().filter(|e| matches!(e.op, Op::Put | Op::Delete));
    let (mut rows, parts) = (Touched::from_iter(keyed.map(|e| (e.rank.clone(), None))), &before.saved.parts);
    for (n, part) in parts.iter().enumerate() {
        let mut wanted = rows.range_mut::<Rank, _>(bounds(parts, n, n + 1)).peekable();
        if wanted.peek().is_none() {
            continue;
        }
        for batch in files::open(source.store, &path(before.location, part), false).await? {
            // Both are sorted, so they are walked side by side.
            let mut places = Vec::new();
            let is_wanted = |key: &[u8]| {
                let own = rank(key);
                while wanted.next_if(|(rank, _)| **rank < own).is_some() {}
                wanted.next_if(|(rank, _)| **rank == own).map(|(_, place)| places.push(place)).is_some()
            };
            let found = files::rows(&batch.map_err(LakeError::damaged)?, is_wanted)?;
            let Some(left) = bytes.checked_sub(found.iter().map(Row::bytes).sum()) else { return Ok(None) };
            bytes = left;
            // A copy, so that a few rows do not keep all batches in memory.
            let own = |row: Row| Row { value: Bytes::copy_from_slice(&row.value), ..row };
            places.into_iter().zip(found).for_each(|(place, row)| *place = Some(own(row)));
            if wanted.peek().is_none() {
                break;
            }
        }
    }
    Ok(Some(rows))
}

/// Stores the files that the next records change.
///
/// The future is boxed here, because otherwise it is compiled in the crate that awaits it, which is not optimised.
#[inline(never)]
pub fn run<'a>(source: &'a Source<'a>, before: Before<'a>) -> LocalBoxFuture<'a, Result<After, LakeError>> {
    Box::pin(next_version(source, before))
}

async fn next_version(source: &Source<'_>, before: Before<'_>) -> Result<After, LakeError> {
    let (mut feed, mut bytes) =
        (Feed::new(source, |file| !before.done.contains(&file.path)).await?, RUN_BYTES);
    // Small changes may touch large rows. With the least bytes each partition gives one event, which must be applied.
    let (Taken { events, offsets, has_more }, mut rows) = loop {
        let taken = take(&mut feed, source, &before, bytes).await?;
        match touched(source, &before, &taken.events, if bytes == 0 { usize::MAX } else { RUN_BYTES }).await?
        {
            Some(rows) => break (taken, rows),
            None => {
                bytes =
                    bytes.min(taken.events.iter().flatten().map(|e| e.row.bytes() + EVENT_BYTES).sum()) / 4
            }
        }
    };
    let mut saved = before.saved.clone();
    saved.memory.has_gaps |= feed.has_skipped
        || before.starts.iter().any(|(p, start)| start > before.offsets.get(p).unwrap_or(&0));
    let shaping = Shaping::new(&mut saved, source, events.iter().flatten());
    fold::apply(&mut rows, events, &mut saved.memory, &Placeholders::new(&source.placeholder));
    let mut out = Output { source, before: &before, shaping, saved, stored: 0, pass: Pass::default() };
    let mut writes_all =
        out.saved.memory.floor != before.saved.memory.floor || !out.shaping.is_as_in(&before.saved);
    for _ in 0..PASSES_MAX {
        out.write(&rows, writes_all).await?;
        if !out.pass.is_void {
            let Output { mut saved, shaping, pass, .. } = out;
            saved.parts = pass.parts;
            let columns = shaping.shown().settled(&saved.shown);
            return Ok(After { saved, offsets, columns, added: pass.added, has_more });
        }
        writes_all = true;
    }
    Err(LakeError::Retry("its rows have changed its columns in each attempt".into()))
}

/// One attempt to write the files.
#[derive(Default)]
struct Pass {
    parts: Vec<Part>,
    added: Vec<DataFile>,
    /// The columns have changed, so the other rows are only decoded, to find what else they need.
    is_void: bool,
    file: Option<(Writer, Part)>,
    /// Where the range of the next file begins, if not at its first row.
    first: Option<Rank>,
    file_bytes: usize,
    batch: Vec<Row>,
    batch_bytes: usize,
}

struct Output<'a> {
    source: &'a Source<'a>,
    before: &'a Before<'a>,
    shaping: Shaping,
    saved: Saved,
    stored: usize,
    pass: Pass,
}

impl Output<'_> {
    async fn write(&mut self, rows: &Touched, writes_all: bool) -> Result<(), LakeError> {
        let old = &self.before.saved.parts;
        self.pass = Pass::default();
        self.shaping.save(&mut self.saved);
        let is_written =
            |n: &usize| writes_all || rows.range::<Rank, _>(bounds(old, *n, n + 1)).next().is_some();
        let numbers = Vec::from_iter(0..old.len().max(1));
        // Neighbours are written together, so that their files get about the same size.
        for some in numbers.chunk_by(|a, b| is_written(a) == is_written(b)) {
            let (first, parts) =
                (some.first().copied().unwrap_or(0), some.iter().filter_map(|n| old.get(*n)));
            if !is_written(&first) {
                self.pass.parts.extend(parts.cloned());
                continue;
            }
            let mut new = rows.range::<Rank, _>(bounds(old, first, first + some.len())).peekable();
            let bytes: usize = new
                .clone()
                .filter_map(|(_, row)| Some(row.as_ref()?.bytes()))
                .chain(parts.clone().map(|p| p.bytes))
                .sum();
            (self.pass.file_bytes, self.pass.first) =
                (bytes / (bytes / FILE_BYTES + 1), old.get(first).map(|p| p.first.clone()));
            // The first file also has the keys below its range.
            self.pass.first.take_if(|_| first == 0);
            for part in parts {
                for batch in files::open(self.source.store, &path(self.before.location, part), false).await? {
                    for row in files::rows(&batch.map_err(LakeError::damaged)?, |_| true)? {
                        let (own, mut stays) = (rank(&row.key), true);
                        while let Some((rank, changed)) = new.next_if(|(rank, _)| **rank <= own) {
                            stays &= *rank != own;
                            if self.push(changed.clone()) {
                                self.flush().await?;
                            }
                        }
                        if self.push(Some(row).filter(|_| stays)) {
                            self.flush().await?;
                        }
                    }
                }
            }
            for (_, changed) in new {
                if self.push(changed.clone()) {
                    self.flush().await?;
                }
            }
            self.flush().await?;
            self.finish().await?;
        }
        self.shaping.save(&mut self.saved);
        Ok(())
    }

    /// True if the batch is full now. It does not flush itself, because a future for each row would cost more than the row.
    fn push(&mut self, row: Option<Row>) -> bool {
        if let Some(row) = row.filter(|row| Some(row.position) >= self.saved.memory.floor) {
            self.pass.batch_bytes += row.bytes();
            self.pass.batch.push(row);
        }
        self.pass.batch.len() == BATCH_ROWS || self.pass.batch_bytes >= BATCH_BYTES
    }

    async fn flush(&mut self) -> Result<(), LakeError> {
        let (rows, bytes) = (
            std::mem::replace(&mut self.pass.batch, Vec::with_capacity(BATCH_ROWS)),
            std::mem::take(&mut self.pass.batch_bytes),
        );
        if self.source.stop.is_set() {
            return Err(LakeError::Stopped);
        }
        let Some(least) = rows.first() else { return Ok(()) };
        let typed = self.shaping.typed(&rows).await?;
        if !self.shaping.is_as_in(&self.saved) {
            // Before its first file a new table has nothing to write again.
            self.pass.is_void |= !self.before.saved.parts.is_empty()
                || self.pass.file.is_some()
                || !self.pass.added.is_empty();
            self.shaping.save(&mut self.saved);
        }
        if self.pass.is_void {
            return Ok(());
        }
        let (mut writer, mut part) = match self.pass.file.take() {
            Some(file) => file,
            None => {
                let (first, name) = (
                    self.pass.first.take().unwrap_or_else(|| rank(&least.key)),
                    layout::latest_name(&self.before.uuid, self.stored),
                );
                (
                    Writer::new(self.shaping.shown()).map_err(LakeError::damaged)?,
                    Part { first, name, bytes: 0 },
                )
            }
        };
        writer.write(&rows, typed).map_err(LakeError::damaged)?;
        part.bytes += bytes;
        let is_full = part.bytes > self.pass.file_bytes;
        self.pass.file = Some((writer, part));
        if is_full { self.finish().await } else { Ok(()) }
    }

    async fn finish(&mut self) -> Result<(), LakeError> {
        let Some((writer, part)) = self.pass.file.take().filter(|_| !self.pass.is_void) else {
            return Ok(());
        };
        let ((pieces, footer), path) =
            (writer.finish().map_err(LakeError::damaged)?, path(self.before.location, &part));
        let (store, bytes) = (self.source.store, pieces.iter().map(|piece| piece.len() as i64).sum());
        self.before.attempts.lock().push(path.clone());
        self.stored += 1;
        store.put(&path, pieces).await.map_err(|e| LakeError::at(format_args!("storing {path}"), e))?;
        self.pass.added.push(stats::data_file(store.uri(&path), NO_DAY, bytes, &footer));
        self.pass.parts.push(part);
        Ok(())
    }
}
