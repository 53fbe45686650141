//! Proves that stored files can be the only copy of their records.
//!
//! A *piece* is the part of a file that covers one range of a partition's offsets, its *span*. A *shared* file has several.
//! *Checksums* are over a file's bytes. *Sums* count and add up the hashes of rows, so they stay the same when rows move to other
//! files. `RowSums` sees a header's name that is no UTF-8 with U+FFFD in it, and `HeaderNameSum` with the bytes that were sent.
//!
//! Invariant: files are read from the store with the reader that consumers get them from, so the proof covers that reader, too.

use super::batches::RebuiltBatches;
use super::cache::ColdFileCache;
use super::cursor::RowCursor;
use super::file::{ColdFile, Projection, STEP_BYTES};
use super::index::{ColdFileEntry, FilePiece};
use super::rows::{ALL_OFFSETS, HeaderNameSum, OTHER_COLUMNS, RowSums, SUMS_DIFFER};
use crate::LakeError::{self, Damaged, Retry, Stopped};
use crate::Reason;
use crate::iceberg::manifest::DataFile;
use crate::pool::StopFlag;
use crate::store::Store;
use crate::write::convert::{ChunkBatch, batches};
use crate::write::rows::EpochStart;
use crate::write::shared::{PartitionSpan, coalesce_spans};
use bytes::{Buf, Bytes};
use futures::{StreamExt, TryStreamExt, stream};
use protocol::records::batch::wrap_sequence;
use protocol::records::codec::DECOMPRESSED_MAX;
use protocol::records::{BatchHeader, Codec, HEADER_LEN, Record, RecordIter};
use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;
use storage::LogError;
use storage::read::Chunk;

const FOOTERS_AT_ONCE: usize = 16;

/// Gives whole batches of a log from an offset on.
pub type ReadLog<'a> = &'a dyn Fn(i64) -> Result<Option<Chunk>, LogError>;

/// The part of a log that files are compared with.
pub struct ComparedLog<'a> {
    pub offsets: Range<i64>,
    pub read: ReadLog<'a>,
    /// The table may have rows where the log has an empty batch, as after an unclean election.
    pub has_lost: bool,
}

/// A batch of which some records are still to be compared.
#[derive(Clone, Copy)]
struct OpenBatch {
    header: BatchHeader,
    records_left: i32,
}

/// The next record of a `TableReader`.
struct PeekedRecord<'a> {
    batch: OpenBatch,
    record: Record<'a>,
    /// Where it ends in the reader's buffer.
    end: usize,
}

/// Reads the batches that consumers would get of some pieces, record by record.
struct TableReader<'a> {
    store: &'a Store,
    files: &'a ColdFileCache,
    unopened: &'a [FilePiece],
    current: Option<(RowCursor, &'a FilePiece)>,
    /// All rows below this offset are in `buffer`, or were compared.
    end: i64,
    buffer: Bytes,
    /// The batch whose records `buffer` begins with; `None` if it begins with a header.
    open: Option<OpenBatch>,
}

impl TableReader<'_> {
    /// Reads on until there is a record or the pieces end.
    async fn fill(&mut self) -> Result<(), LakeError> {
        while self.buffer.is_empty() {
            if let Some((cursor, piece)) = &mut self.current
                && !cursor.is_done()
            {
                // About `STEP_BYTES` of rows become Kafka batches again, from the offset `end` on.
                let mut out = RebuiltBatches::new(self.end, STEP_BYTES);
                for rows in cursor.next(self.store, Projection::Records, STEP_BYTES).await? {
                    out.add(&rows?, &piece.span).map_err(|why| piece.entry.damaged(why))?;
                }
                self.end = out.end();
                self.buffer = out.finish();
            } else {
                let Some((piece, rest)) = self.unopened.split_first() else { return Ok(()) };
                // With an ordinary cache, this fails for a file that lacks checksums or the bytes of any record.
                let file = self.files.open_for_consumers(self.store, &piece.entry).await?;
                let cursor = RowCursor::at(self.store, file, &piece.span, self.end).await?;
                self.current = Some((cursor, piece));
                self.unopened = rest;
            }
        }
        Ok(())
    }

    /// The next record; `None` if the buffer is empty or cannot be decoded.
    #[inline]
    fn peek(&self) -> Option<PeekedRecord<'_>> {
        let batch = match self.open {
            Some(batch) => batch,
            None => {
                let header = BatchHeader::read(&self.buffer)?;
                OpenBatch { header, records_left: header.records_count }
            }
        };
        let start = if self.open.is_some() { 0 } else { HEADER_LEN };

        let mut records = RecordIter::new(self.buffer.get(start..)?, batch.records_left);
        let record = records.next()?.ok()?;
        Some(PeekedRecord { batch, record, end: self.buffer.len() - records.remaining() })
    }

    /// The offset of the next record, or of the next batch if that cannot be decoded.
    fn next_offset(&self) -> Option<i64> {
        match self.peek() {
            Some(next) => Some(offset_of(&next.batch.header, &next.record)),
            None => BatchHeader::read(&self.buffer).map(|header| header.base_offset),
        }
    }

    /// Passes the next record if `is_right` accepts it, and returns whether it did.
    #[inline]
    fn take_if(&mut self, is_right: impl FnOnce(&BatchHeader, &Record<'_>) -> bool) -> bool {
        let Some(PeekedRecord { batch, record, end }) = self.peek() else { return false };
        if !is_right(&batch.header, &record) {
            return false;
        }

        let records_left = batch.records_left - 1;
        self.open = (records_left > 0).then_some(OpenBatch { records_left, ..batch });
        self.buffer.advance(end);
        true
    }

    /// Passes the next batch if it has these very bytes, and returns whether it did.
    fn take_whole(&mut self, batch: &[u8]) -> bool {
        let is_same = self.open.is_none() && self.buffer.starts_with(batch);
        if is_same {
            self.buffer.advance(batch.len());
        }
        is_same
    }

    /// Passes all records below an offset without comparing them.
    async fn skip_to(&mut self, offset: i64) -> Result<(), LakeError> {
        self.fill().await?;
        while self.take_if(|header, record| offset_of(header, record) < offset) {
            self.fill().await?;
        }
        Ok(())
    }
}

#[inline]
fn offset_of(header: &BatchHeader, record: &Record<'_>) -> i64 {
    header.base_offset.saturating_add(record.offset_delta.into())
}

/// What a consumer learns of a record with the help of its batch. It does not depend on where batches are cut.
#[derive(PartialEq, Eq)]
struct RecordMetadata {
    offset: i64,
    timestamp_ms: i64,
    is_log_append_time: bool,
    leader_epoch: i32,
    producer_id_and_epoch: Option<(i64, i16)>,
    sequence: Option<i32>,
}

impl RecordMetadata {
    #[inline]
    fn of(header: &BatchHeader, record: &Record<'_>) -> RecordMetadata {
        let is_log_append_time = header.is_log_append_time();
        let create_time_ms = header.base_timestamp.wrapping_add(record.timestamp_delta);
        let has_sequence = header.has_producer() && header.base_sequence >= 0;

        RecordMetadata {
            offset: offset_of(header, record),
            timestamp_ms: if is_log_append_time { header.max_timestamp } else { create_time_ms },
            is_log_append_time,
            leader_epoch: header.leader_epoch,
            producer_id_and_epoch: header
                .has_producer()
                .then_some((header.producer_id, header.producer_epoch)),
            sequence: has_sequence.then(|| wrap_sequence(header.base_sequence, record.offset_delta)),
        }
    }
}

/// Whether two records have the same key, value and headers.
#[inline]
fn has_same_content(left: &Record<'_>, right: &Record<'_>) -> bool {
    if left.header_count != right.header_count || left.key != right.key || left.value != right.value {
        return false;
    }
    left.header_count == 0 || left.raw_headers().map(Result::ok).eq(right.raw_headers().map(Result::ok))
}

fn differs(offset: i64) -> LakeError {
    Damaged(format!("the table's files differ from the log at offset {offset}").into())
}

/// Checks that the table's next records are those that a batch of the log has in `offsets`, and passes them.
async fn compare_batch(
    table: &mut TableReader<'_>,
    header: &BatchHeader,
    batch: &[u8],
    offsets: &Range<i64>,
) -> Result<(), LakeError> {
    // Equal bytes need no decoding. Only so can a batch pass that cannot be decoded.
    table.fill().await?;
    if table.take_whole(batch) {
        return Ok(());
    }

    let packed = batch.get(HEADER_LEN..).unwrap_or_default();
    let plain = match Codec::from_bits(header.codec_bits()).map_err(|_| differs(header.base_offset))? {
        Codec::None => Cow::Borrowed(packed),
        codec => {
            Cow::Owned(codec.decompress(packed, DECOMPRESSED_MAX).map_err(|_| differs(header.base_offset))?)
        }
    };

    for record in RecordIter::new(&plain, header.records_count) {
        let record = record.map_err(|_| differs(header.base_offset))?;
        if table.buffer.is_empty() {
            table.fill().await?;
        }

        let expected = RecordMetadata::of(header, &record);
        let is_same = |table_header: &BatchHeader, table_record: &Record<'_>| {
            RecordMetadata::of(table_header, table_record) == expected
                && has_same_content(&record, table_record)
        };
        if offsets.contains(&expected.offset) && !table.take_if(is_same) {
            return Err(differs(expected.offset));
        }
    }
    Ok(())
}

/// Checks that `pieces` follow each other without a hole and have exactly the log's committed records. Offsets before the first
/// and after the last must have none. Returns epoch and first offset of each leader epoch in the log's range.
pub async fn prove(
    store: &Store,
    files: &ColdFileCache,
    pieces: &[FilePiece],
    log: ComparedLog<'_>,
    stop: &StopFlag,
) -> Result<Vec<EpochStart>, LakeError> {
    for (piece, next) in pieces.iter().zip(pieces.iter().skip(1)) {
        if piece.span.end != next.span.base {
            return Err(Damaged(format!("no file of the table begins at offset {}", piece.span.end).into()));
        }
    }

    let mut offset = log.offsets.start;
    let mut epoch_starts: Vec<EpochStart> = Vec::new();
    let mut table = TableReader {
        store,
        files,
        unopened: pieces,
        current: None,
        end: offset,
        buffer: Bytes::new(),
        open: None,
    };

    while offset < log.offsets.end {
        if stop.is_set() {
            return Err(Stopped);
        }
        let chunk_start = offset;
        let gone = || Retry(format!("the log no longer has offset {chunk_start}").into());
        let chunk =
            (log.read)(offset).map_err(|e| Retry(Reason::of(e).at("reading the log")))?.ok_or_else(gone)?;

        for ChunkBatch { header, bytes: batch, .. } in batches(&chunk) {
            if offset >= log.offsets.end {
                break;
            }
            if epoch_starts.last().is_none_or(|last| last.epoch != header.leader_epoch) {
                epoch_starts
                    .push(EpochStart { epoch: header.leader_epoch, offset: header.base_offset.max(offset) });
            }

            if log.has_lost && header.records_count == 0 {
                table.skip_to(header.next_offset()).await?;
            } else if !header.is_control() && !chunk.is_aborted(&header) {
                compare_batch(&mut table, &header, batch, &log.offsets).await?;
            }
            offset = header.next_offset();
        }
        if offset <= chunk_start {
            return Err(gone());
        }
    }

    // Any record that the table still has in the range is one that the log does not have.
    table.fill().await?;
    match table.next_offset() {
        Some(surplus) if surplus < log.offsets.end => Err(differs(surplus)),
        _ => Ok(epoch_starts),
    }
}

/// Reads a cursor to its end, and adds the rows in `offsets` to both kinds of sums.
async fn add_sums(
    store: &Store,
    mut cursor: RowCursor,
    entry: &ColdFileEntry,
    offsets: &Range<i64>,
    sums: &mut RowSums,
    names: &mut HeaderNameSum,
    stop: &StopFlag,
) -> Result<(), LakeError> {
    while !cursor.is_done() {
        if stop.is_set() {
            return Err(Stopped);
        }
        for rows in cursor.next(store, Projection::Records, STEP_BYTES).await? {
            let rows = rows?;
            sums.add(&rows, offsets).ok_or_else(|| entry.damaged(OTHER_COLUMNS))?;
            names.add(&rows, offsets).ok_or_else(|| entry.damaged(OTHER_COLUMNS))?;
        }
    }
    Ok(())
}

/// Reads a file's rows back, and checks them against the sums in its footer.
pub async fn check_sums(store: &Store, entry: &ColdFileEntry, stop: &StopFlag) -> Result<(), LakeError> {
    read_back(store, entry, stop).await?;
    Ok(())
}

/// Opens a file and computes its sums. They must be those of its footer, if that has any.
pub async fn read_back(
    store: &Store,
    entry: &ColdFileEntry,
    stop: &StopFlag,
) -> Result<(Arc<ColdFile>, RowSums), LakeError> {
    read_with_names(store, entry, &mut HeaderNameSum::default(), stop).await
}

/// Does what `read_back` does, and also adds the file's rows to `names`.
async fn read_with_names(
    store: &Store,
    entry: &ColdFileEntry,
    names: &mut HeaderNameSum,
    stop: &StopFlag,
) -> Result<(Arc<ColdFile>, RowSums), LakeError> {
    let file = Arc::new(ColdFile::open(store, entry).await?);
    let mut sums = RowSums::default();
    add_sums(store, RowCursor::all(file.clone()), entry, &ALL_OFFSETS, &mut sums, names, stop).await?;

    if file.sums().is_some_and(|in_footer| in_footer != sums) {
        return Err(entry.damaged(SUMS_DIFFER));
    }
    Ok((file, sums))
}

fn entry_of(store: &Store, file: &DataFile) -> Result<ColdFileEntry, LakeError> {
    // With `None` the entry does not tell whether the rows have kept their values, which a comparison of sums does not ask.
    ColdFileEntry::of(store, file, None)
        .ok_or_else(|| Damaged(format!("{} is no data file of this lake", file.path).into()))
}

/// Whether a file's footer has the offsets that its name says. The name of a shared file says none.
fn agrees_with_name(file: &ColdFile) -> bool {
    let name = &file.entry.name;
    let is_named = |span: &PartitionSpan| {
        span.partition == name.partition && span.base == name.base && span.end == name.end
    };
    name.is_shared() || file.spans().iter().all(is_named)
}

/// Whether one of `covers`, which are sorted and joined, has all offsets of `span`.
fn is_covered(span: &PartitionSpan, covers: &[PartitionSpan]) -> bool {
    let after = covers.partition_point(|cover| (cover.partition, cover.base) <= (span.partition, span.base));
    let candidate = after.checked_sub(1).and_then(|index| covers.get(index));
    candidate.is_some_and(|cover| cover.partition == span.partition && span.end <= cover.end)
}

/// The offsets that new files cover, beside those of the files that they replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    Same,
    /// Consumers would skip the further offsets, so no other file may have rows of them.
    Wider,
}

/// Reads the files `after` back, and checks that they have the rows of the files `before` and cover their offsets.
pub async fn check_replacement(
    store: &Store,
    before: &[DataFile],
    after: &[DataFile],
    stop: &StopFlag,
) -> Result<Coverage, LakeError> {
    let mut old_sums = RowSums::default();
    let mut old_spans = Vec::new();
    let entries = before.iter().map(|file| entry_of(store, file)).collect::<Result<Vec<_>, _>>()?;
    let opens = Vec::from_iter(entries.iter().map(|entry| ColdFile::open(store, entry)));
    let mut opened = stream::iter(opens).buffered(FOOTERS_AT_ONCE);
    while let Some(file) = opened.try_next().await? {
        // The sums in a footer are trusted only if a checksum protects them.
        if file.has_checksums()
            && let Some(sums) = file.sums()
        {
            old_sums.join(&sums);
        } else {
            let (_, sums) = read_back(store, &file.entry, stop).await?;
            old_sums.join(&sums);
        }
        old_spans.extend_from_slice(file.spans());
    }

    let mut new_sums = RowSums::default();
    let mut new_spans = Vec::new();
    let mut new_names = HeaderNameSum::default();
    for file in after {
        let entry = entry_of(store, file)?;
        let (file, sums) = read_with_names(store, &entry, &mut new_names, stop).await?;
        if !file.has_checksums() || !agrees_with_name(&file) {
            return Err(entry.damaged("its footer is not the one that was written"));
        }
        new_sums.join(&sums);
        new_spans.extend_from_slice(file.spans());
    }

    // Footers do not tell the bytes behind a U+FFFD, so in this rare case the old files are read, too.
    let mut old_names = HeaderNameSum::default();
    // The sum is empty unless some header's name has one.
    if !new_names.is_empty() {
        for file in before {
            read_with_names(store, &entry_of(store, file)?, &mut old_names, stop).await?;
        }
    }

    let new_spans = coalesce_spans(new_spans);
    let covers_all = old_spans.iter().all(|span| is_covered(span, &new_spans));
    if old_sums != new_sums || old_names != new_names || !covers_all {
        return Err(Damaged("the new files do not have the rows of those that they were to replace".into()));
    }

    let old_spans = coalesce_spans(old_spans);
    let is_same = new_spans.iter().all(|span| is_covered(span, &old_spans));
    Ok(if is_same { Coverage::Same } else { Coverage::Wider })
}

/// Checks that two lists of pieces of one partition have the same rows in `offsets`. Those of `after` need checksums.
pub async fn check_same(
    store: &Store,
    before: &[FilePiece],
    after: &[FilePiece],
    offsets: Range<i64>,
    stop: &StopFlag,
) -> Result<(), LakeError> {
    let files = ColdFileCache::default();

    let mut old_sums = RowSums::default();
    let mut old_names = HeaderNameSum::default();
    for FilePiece { entry, span } in before {
        let file = files.open(store, entry).await?;
        let cursor = RowCursor::at(store, file, span, offsets.start).await?;
        add_sums(store, cursor, entry, &offsets, &mut old_sums, &mut old_names, stop).await?;
    }

    let mut new_sums = RowSums::default();
    let mut new_names = HeaderNameSum::default();
    for FilePiece { entry, span } in after {
        let file = files.open_for_consumers(store, entry).await?;
        let cursor = RowCursor::at(store, file, span, offsets.start).await?;
        add_sums(store, cursor, entry, &offsets, &mut new_sums, &mut new_names, stop).await?;
    }

    if old_sums != new_sums || old_names != new_names {
        return Err(Damaged(
            format!("the new files have other rows than the old ones from offset {} on", offsets.start)
                .into(),
        ));
    }
    Ok(())
}
