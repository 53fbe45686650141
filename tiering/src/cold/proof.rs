//! Proves that stored files can be the only copy of their records.
//!
//! Invariant: files are read from the store with the reader that consumers get them from, so the proof covers that reader, too.

use super::batches::Batches;
use super::file::{Cursor, File, Files, STEP_BYTES, Wanted};
use super::index::{Entry, Piece};
use super::rows::{ALL, DIFFER, NameSum, OTHER_COLUMNS, Sums};
use crate::LakeError::{self, Damaged, Retry, Stopped};
use crate::iceberg::manifest::DataFile;
use crate::pool::StopFlag;
use crate::store::Store;
use crate::write::convert::batches;
use crate::write::shared::{Span, joined};
use bytes::{Buf, Bytes};
use protocol::records::batch::wrap_sequence;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Record, RecordIter};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use storage::LogError;
use storage::read::Chunk;

/// Gives whole batches of a log from an offset on.
pub type ReadLog<'a> = &'a dyn Fn(i64) -> Result<Option<Chunk>, LogError>;

/// The part of a log that files are compared with.
pub struct Compared<'a> {
    pub offsets: Range<i64>,
    pub read: ReadLog<'a>,
    /// The table may have rows where the log has an empty batch, as after an unclean election.
    pub has_lost: bool,
}

/// The batches that consumers would get of some pieces, record by record.
struct Table<'a> {
    store: &'a Store,
    files: &'a Files,
    pieces: &'a [Piece],
    cursor: Option<(Cursor, Span, Arc<Entry>)>,
    /// All rows below it are in `bytes`, or were compared.
    end: i64,
    bytes: Bytes,
    /// The batch whose records `bytes` begins with, and how many are left.
    open: Option<(BatchHeader, i32)>,
}

impl Table<'_> {
    /// Reads on until there is a record or the pieces end.
    async fn fill(&mut self) -> Result<(), LakeError> {
        while self.bytes.is_empty() {
            let Some((cursor, span, entry)) = self.cursor.as_mut().filter(|(cursor, ..)| !cursor.is_done())
            else {
                let Some((piece, rest)) = self.pieces.split_first() else { return Ok(()) };
                let file = self.files.whole(self.store, &piece.entry).await?;
                let cursor = Cursor::at(self.store, file, &piece.span, self.end).await?;
                (self.cursor, self.pieces) = (Some((cursor, piece.span, piece.entry.clone())), rest);
                continue;
            };
            let mut out = Batches::new(self.end, STEP_BYTES);
            for rows in cursor.next(self.store, Wanted::Records, STEP_BYTES).await? {
                out.add(&rows?, span).map_err(|why| entry.damaged(why))?;
            }
            (self.end, self.bytes) = (out.end(), out.finish());
        }
        Ok(())
    }

    /// The next record with its batch, and the bytes up to its end.
    #[inline]
    fn peek(&self) -> Option<(BatchHeader, i32, Record<'_>, usize)> {
        let (h, left, from) = match self.open {
            Some((h, left)) => (h, left, 0),
            None => BatchHeader::read(&self.bytes).map(|h| (h, h.records_count, HEADER_LEN))?,
        };
        let mut records = RecordIter::new(self.bytes.get(from..)?, left);
        let record = records.next()?.ok()?;
        Some((h, left, record, self.bytes.len() - records.remaining()))
    }

    /// Passes the next record, if `is_right` says so of it and its batch.
    #[inline]
    fn take(&mut self, is_right: impl FnOnce(&BatchHeader, &Record<'_>) -> bool) -> bool {
        let Some((h, left, _, len)) = self.peek().filter(|(h, _, record, _)| is_right(h, record)) else {
            return false;
        };
        self.open = (left > 1).then_some((h, left - 1));
        self.bytes.advance(len);
        true
    }

    /// Passes the next batch, if it has these very bytes.
    fn take_whole(&mut self, batch: &[u8]) -> bool {
        let is_same = self.open.is_none() && self.bytes.starts_with(batch);
        self.bytes.advance(if is_same { batch.len() } else { 0 });
        is_same
    }
}

#[inline]
fn offset_of(h: &BatchHeader, r: &Record<'_>) -> i64 {
    h.base_offset.saturating_add(r.offset_delta.into())
}

/// Whether a consumer would see no difference.
#[inline]
fn is_same(a: (&BatchHeader, &Record<'_>), b: (&BatchHeader, &Record<'_>)) -> bool {
    let facts = |(h, r): (&BatchHeader, &Record<'_>)| {
        let is_appended = h.is_log_append_time();
        let ms = if is_appended { h.max_timestamp } else { h.base_timestamp.wrapping_add(r.timestamp_delta) };
        let sequence = (h.base_sequence >= 0).then(|| wrap_sequence(h.base_sequence, r.offset_delta));
        let producer = h.has_producer().then_some((h.producer_id, h.producer_epoch, sequence));
        (offset_of(h, r), ms, is_appended, h.leader_epoch, producer, r.header_count)
    };
    let has_same_headers = || a.1.raw_headers().map(Result::ok).eq(b.1.raw_headers().map(Result::ok));
    facts(a) == facts(b)
        && (a.1.key, a.1.value) == (b.1.key, b.1.value)
        && (a.1.header_count == 0 || has_same_headers())
}

fn differs(offset: i64) -> LakeError {
    Damaged(format!("the table's files differ from the log at offset {offset}"))
}

async fn compare_batch(
    table: &mut Table<'_>,
    h: &BatchHeader,
    batch: &[u8],
    offsets: &Range<i64>,
) -> Result<(), LakeError> {
    table.fill().await?;
    if table.take_whole(batch) {
        return Ok(());
    }
    let packed = batch.get(HEADER_LEN..).unwrap_or_default();
    let plain = match Codec::from_bits(h.codec_bits()).map_err(|_| differs(h.base_offset))? {
        Codec::None => Cow::Borrowed(packed),
        codec => Cow::Owned(codec.decompress(packed, DECOMPRESSED_MAX).map_err(|_| differs(h.base_offset))?),
    };
    for record in RecordIter::new(&plain, h.records_count) {
        let record = record.map_err(|_| differs(h.base_offset))?;
        let offset = offset_of(h, &record);
        if table.bytes.is_empty() {
            table.fill().await?;
        }
        if offsets.contains(&offset) && !table.take(|th, tr| is_same((h, &record), (th, tr))) {
            return Err(differs(offset));
        }
    }
    Ok(())
}

/// Checks that `pieces` follow each other without a hole and have exactly the log's committed records. Offsets before the first
/// and after the last must have none. Returns epoch and first offset of each leader epoch in the log's range.
pub async fn against_log(
    store: &Store,
    files: &Files,
    pieces: &[Piece],
    log: Compared<'_>,
    stop: &StopFlag,
) -> Result<Vec<(i32, i64)>, LakeError> {
    if let Some((a, _)) = pieces.iter().zip(pieces.iter().skip(1)).find(|(a, b)| a.span.end != b.span.base) {
        return Err(Damaged(format!("no file of the table begins at offset {}", a.span.end)));
    }
    let (mut at, mut epochs) = (log.offsets.start, Vec::<(i32, i64)>::new());
    let mut table = Table { store, files, pieces, cursor: None, end: at, bytes: Bytes::new(), open: None };
    while at < log.offsets.end {
        if stop.is_set() {
            return Err(Stopped);
        }
        let (chunk, before) = ((log.read)(at).map_err(|e| Retry(format!("reading the log: {e}")))?, at);
        for (h, batch, _) in chunk.iter().flat_map(batches) {
            if at >= log.offsets.end {
                break;
            }
            if epochs.last().is_none_or(|(epoch, _)| *epoch != h.leader_epoch) {
                epochs.push((h.leader_epoch, h.base_offset.max(at)));
            }
            if log.has_lost && h.records_count == 0 {
                while table.fill().await.map(|()| table.take(|th, tr| offset_of(th, tr) < h.next_offset()))? {
                }
            } else if !h.is_control() && !chunk.as_ref().is_some_and(|chunk| chunk.is_aborted(&h)) {
                compare_batch(&mut table, &h, batch, &log.offsets).await?;
            }
            at = h.next_offset();
        }
        if at <= before {
            return Err(Retry(format!("the log no longer has offset {before}")));
        }
    }
    table.fill().await?;
    let next = table
        .peek()
        .map(|(h, _, record, _)| offset_of(&h, &record))
        .or(BatchHeader::read(&table.bytes).map(|h| h.base_offset));
    next.filter(|offset| *offset < log.offsets.end).map_or(Ok(epochs), |offset| Err(differs(offset)))
}

async fn add_sums(
    store: &Store,
    mut cursor: Cursor,
    entry: &Entry,
    offsets: &Range<i64>,
    sums: &mut Sums,
    names: &mut NameSum,
    stop: &StopFlag,
) -> Result<(), LakeError> {
    while !cursor.is_done() {
        if stop.is_set() {
            return Err(Stopped);
        }
        for rows in cursor.next(store, Wanted::Records, STEP_BYTES).await? {
            let rows = rows?;
            sums.add(&rows, offsets)
                .and(names.add(&rows, offsets))
                .ok_or_else(|| entry.damaged(OTHER_COLUMNS))?;
        }
    }
    Ok(())
}

/// Opens a file and computes its sums. They must be those of its footer, if that has any.
pub async fn read_back(
    store: &Store,
    entry: &Entry,
    stop: &StopFlag,
) -> Result<(Arc<File>, Sums), LakeError> {
    read_with_names(store, entry, &mut NameSum::default(), stop).await
}

/// The same, and adds the file's rows to `names`.
async fn read_with_names(
    store: &Store,
    entry: &Entry,
    names: &mut NameSum,
    stop: &StopFlag,
) -> Result<(Arc<File>, Sums), LakeError> {
    let (file, mut sums) = (Arc::new(File::open(store, entry).await?), Sums::default());
    add_sums(store, Cursor::all(file.clone()), entry, &ALL, &mut sums, names, stop).await?;
    if file.sums().is_some_and(|said| said != sums) { Err(entry.damaged(DIFFER)) } else { Ok((file, sums)) }
}

fn entry_of(store: &Store, file: &DataFile) -> Result<Entry, LakeError> {
    Entry::of(store, file, None).ok_or_else(|| Damaged(format!("{} is no data file of this lake", file.path)))
}

pub async fn replacement(
    store: &Store,
    before: &[DataFile],
    after: &[DataFile],
    stop: &StopFlag,
) -> Result<(), LakeError> {
    let (mut had, mut has, mut covered, mut covers) =
        (Sums::default(), Sums::default(), Vec::new(), Vec::new());
    for file in before {
        let entry = entry_of(store, file)?;
        let file = File::open(store, &entry).await?;
        match file.sums().filter(|_| file.has_checksums()) {
            Some(sums) => had.join(&sums),
            None => had.join(&read_back(store, &entry, stop).await?.1),
        }
        covered.extend_from_slice(file.spans());
    }

    let mut new_names = NameSum::default();
    for file in after {
        let entry = entry_of(store, file)?;
        let (file, sums) = read_with_names(store, &entry, &mut new_names, stop).await?;
        let is_named = |s: &Span| {
            (s.partition, s.base, s.end) == (entry.name.partition, entry.name.base, entry.name.end)
        };
        if !file.has_checksums() || !(entry.name.is_shared() || file.spans().iter().all(is_named)) {
            return Err(entry.damaged("its footer is not the one that was written"));
        }
        has.join(&sums);
        covers.extend_from_slice(file.spans());
    }

    // Footers do not tell the bytes behind a U+FFFD, so in this rare case the old files are read, too.
    let mut old_names = NameSum::default();
    if !new_names.is_empty() {
        for file in before {
            read_with_names(store, &entry_of(store, file)?, &mut old_names, stop).await?;
        }
    }

    let covers = joined(covers);
    let is_covered = |s: &Span| {
        let last = covers.partition_point(|c| (c.partition, c.base) <= (s.partition, s.base)).checked_sub(1);
        last.and_then(|at| covers.get(at)).is_some_and(|c| c.partition == s.partition && s.end <= c.end)
    };
    match had == has && old_names == new_names && covered.iter().all(is_covered) {
        true => Ok(()),
        false => Err(Damaged("the new files do not have the rows of those that they were to replace".into())),
    }
}

pub async fn same_rows(
    store: &Store,
    before: &[Piece],
    after: &[Piece],
    offsets: Range<i64>,
    stop: &StopFlag,
) -> Result<(), LakeError> {
    let files = Files::default();
    let mut sums: [(Sums, NameSum); 2] = Default::default();
    for ((pieces, is_new), (sums, names)) in [(before, false), (after, true)].into_iter().zip(&mut sums) {
        for Piece { entry, span } in pieces {
            let file =
                if is_new { files.whole(store, entry).await? } else { files.open(store, entry).await? };
            add_sums(
                store,
                Cursor::at(store, file, span, offsets.start).await?,
                entry,
                &offsets,
                sums,
                names,
                stop,
            )
            .await?;
        }
    }
    let [had, has] = sums;
    let why = || {
        Damaged(format!("the new files have other rows than the old ones from offset {} on", offsets.start))
    };
    (had == has).then_some(()).ok_or_else(why)
}
