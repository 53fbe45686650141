//! Reads windows of record batches from tables for consumers, and searches tables by time.
//!
//! A *window* is the batches of one read, which wait in memory for a consumer. A *piece* is one partition's range of offsets in a
//! file; a *shared* file has several. An offset's `Place` is `Later` if the table ends before it, `Blank` if it has no row and
//! needs no file, and else `File`. A table's *owner* is the one broker that maintains it.
//!
//! The *image* is the cluster's metadata. A table's *index* finds the piece of an offset in one version of the table.
//! `troubles` has a table's last failed read, and the files (`suspects`) that its owner is to check.
//!
//! Invariants:
//! - A read goes by one version of the table at a time. If a file is gone or damaged, it is tried again with the newest.
//! - Reads run on threads of their own, at a lower priority, so that no produce or hot fetch waits for one.
//! - A broker that does not reach the lake asks one that does.

use super::{ColdTables, IndexedTable, ReadFailure};
use crate::table::loss::with_advice;
use crate::table::names::name_of;
use bytes::Bytes;
use futures::future::BoxFuture;
use lipno_broker::broker::Broker;
use lipno_broker::lake::cold::{Tables, Timed};
use lipno_broker::peer::ask::{self, AskError, PeerAnswer, plain};
use metadata::Image;
use metadata::lake::owners;
use protocol::ids::{TopicId, TopicPartition};
use rules::cold::place::{self, Place};
use rules::cold::windows::{Failure, Load};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tiering::LakeError::{self, Damaged, Retry, Stopped};
use tiering::Reason;
use tiering::cold::{
    self, ColdFileEntry, FilePiece, RebuiltBatches, RecordTime, SearchBounds, TimeQuery, TimeSearch,
};
use tiering::store::Store;
use tiering::usage::LakeJob;

/// How long a read may take, and how long it waits for an image in which the table has its offset.
const READ_TIMEOUT: Duration = Duration::from_secs(25);
const IMAGE_WAIT: Duration = Duration::from_secs(5);
/// A window goes on into the next file once for each so many of its bytes, because each file costs a request.
const BYTES_PER_FILE: usize = 128 << 10;
/// The size of a window that another broker reads.
const REMOTE_BYTES: usize = 1 << 20;

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum ReadMessage {
    Cold(ReadQuestion),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ReadQuestion {
    /// Answered with an `i64`: where the batches end that come with the answer.
    Window(TopicPartition, i64),
    /// Searches these offsets for a time, or else for the highest timestamp. Answered with an `Option<Timed>`.
    Search(TopicPartition, Range<i64>, Option<i64>),
    /// Tells a table's owner of a file that could not be read. The answer is ignored.
    Suspect(TopicId, String),
}

#[derive(Clone)]
struct TableReader {
    broker: Arc<Broker>,
    tables: Arc<ColdTables>,
}

/// A search by time among some offsets of a partition.
struct PartitionSearch {
    id: TopicPartition,
    offsets: Range<i64>,
    query: TimeQuery,
    best: Option<RecordTime>,
}

/// The broker's way to read tables. Its references are weak, because the broker owns it.
struct ReadHook {
    broker: Weak<Broker>,
    tables: Weak<ColdTables>,
}

/// Lets the broker's handlers read tables.
pub(crate) fn listen(broker: &Arc<Broker>, tables: &Arc<ColdTables>) {
    let hook = ReadHook { broker: Arc::downgrade(broker), tables: Arc::downgrade(tables) };
    broker.cold.read_with(Box::new(hook));
}

impl ReadHook {
    fn reader(&self) -> Option<TableReader> {
        Some(TableReader { broker: self.broker.upgrade()?, tables: self.tables.upgrade()? })
    }
}

impl Tables for ReadHook {
    /// Reads a window in the background. `loaded` gives it, or the failure, to the broker and wakes waiting fetches.
    fn load(&self, load: Load) {
        let Some(reader) = self.reader() else { return };
        let runtime = reader.tables.lake.runtime.clone();
        let work = reader.spawn(Box::pin(reader.clone().window(load)));

        // The result passes another task, so that a read which panics ends its load, too.
        reader.tables.readers().map_or(runtime, |own| own.clone()).spawn(async move {
            let result = work.await.map_err(|why| reader.note_failure(load.id, load.offset, &why));
            reader.broker.cold.loaded(&reader.broker, load, result);
        });
    }

    fn search(
        &self,
        id: TopicPartition,
        offsets: Range<i64>,
        since_ms: Option<i64>,
    ) -> BoxFuture<'static, Result<Option<Timed>, LakeError>> {
        let reader = self.reader();
        Box::pin(async move {
            let reader = reader.ok_or(Stopped)?;
            let from = offsets.start;

            let found = reader.spawn(Box::pin(reader.clone().search(id, offsets, since_ms))).await;
            if let Err(why) = &found {
                reader.note_failure(id, from, why);
            }
            found
        })
    }
}

impl ColdTables {
    fn readers(&self) -> Result<&tokio::runtime::Handle, LakeError> {
        let runtime = self.readers.get_or_init(tiering::pool::reader_runtime).as_ref();
        runtime
            .map(|runtime| runtime.handle())
            .map_err(|e| Retry(format!("no thread to read tables could be started: {e}").into()))
    }
}

/// Answers another broker.
pub async fn answer(
    broker: &Arc<Broker>,
    tables: &Arc<ColdTables>,
    question: ReadQuestion,
) -> Result<PeerAnswer, AskError> {
    let reader = TableReader { broker: broker.clone(), tables: tables.clone() };
    if !reader.reaches_lake() {
        return Err(AskError::refused("it does not reach the lake"));
    }

    match question {
        ReadQuestion::Window(id, offset) => {
            let load = Load { id, offset, bytes: REMOTE_BYTES };
            let window = reader.spawn(Box::pin(reader.clone().window(load))).await;
            if let Err(why) = &window {
                reader.note_failure(id, offset, why);
            }

            let (bytes, end) = window?;
            Ok(PeerAnswer { json: end.into(), bytes })
        }
        ReadQuestion::Search(id, offsets, since_ms) => {
            plain(reader.spawn(Box::pin(reader.clone().search(id, offsets, since_ms))).await?)
        }
        ReadQuestion::Suspect(topic, path) => {
            plain(tables.with_troubles(topic, |troubles| troubles.suspects.insert(path)))
        }
    }
}

impl TableReader {
    /// Starts `work` on the threads that read tables, with a timeout.
    fn spawn<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, Result<T, LakeError>>,
    ) -> BoxFuture<'static, Result<T, LakeError>> {
        let timed = async {
            tokio::time::timeout(READ_TIMEOUT, work)
                .await
                .unwrap_or_else(|_| Err(Retry("the lake's store does not answer".into())))
        };

        let task = self.tables.readers().map(|readers| readers.spawn(LakeJob::Read.run(timed)));
        Box::pin(async { task?.await.map_err(|e| Damaged(Reason::of(e).at("the read ended badly")))? })
    }

    /// A broker has a writer term if it is the lake's only writer, or has shown that it reaches a lake that brokers share.
    fn reaches_lake(&self) -> bool {
        owners::term(&self.broker.metadata.image(), self.broker.me).is_some()
    }

    /// Keeps a failure for the status, and logs it unless it is the same as before. After `Failure::Damaged` a fetch
    /// fails at once; after `Passing` it waits a while for another try.
    fn note_failure(&self, id: TopicPartition, offset: i64, why: &LakeError) -> Failure {
        let reason =
            why.reason().at(format!("partition {} cannot be read from offset {offset} on", id.partition.0));
        let text = if matches!(why, Damaged(_)) {
            // Have the table checked for lost files, and tell the operator of `lipno lake repair`.
            self.tables.lake.lost.suspect(id.topic);
            with_advice(&self.broker.metadata.image(), id.topic, reason)
        } else {
            reason.to_string()
        };

        let failure = ReadFailure { why: text.clone(), mono_ms: self.broker.clock.mono_ms() };
        let before = self.tables.with_troubles(id.topic, |troubles| troubles.read.replace(failure));
        if before.is_none_or(|before| before.why != text) {
            tracing::warn!("lake: table of {}: {text}", name_of(&self.broker.metadata.image(), id.topic));
        }

        if matches!(why, Damaged(_)) { Failure::Damaged } else { Failure::Passing }
    }

    async fn ask_a_writer<T: DeserializeOwned + Send + 'static>(
        &self,
        question: ReadQuestion,
    ) -> Result<(T, Bytes), LakeError> {
        let writer = owners::writers(&self.broker.metadata.image()).next();
        let writer = writer.ok_or_else(|| Retry("no live broker reaches the lake".into()))?;

        let broker = self.broker.clone();
        let asked =
            async move { ask::with_bytes(&broker, writer, &ReadMessage::Cold(question), READ_TIMEOUT).await };
        Ok(self.tables.lake.runtime.spawn(asked).await.map_err(|_| Stopped)??)
    }

    /// An image in which the table has `offset`. A replica may have heard of a commit before this one has.
    async fn image_with(&self, id: TopicPartition, offset: i64) -> Result<Arc<Image>, LakeError> {
        let image = self.broker.metadata.image();
        let mut images = self.broker.metadata.images();
        if place::of(&image, id, offset) != Place::Later {
            return Ok(image);
        }

        let found = async {
            images
                .wait_for(|image| place::of(image, id, offset) != Place::Later)
                .await
                .map(|image| image.clone())
        };
        let found = tokio::time::timeout(IMAGE_WAIT, found).await.ok().and_then(Result::ok);
        found.ok_or_else(|| Retry("the table does not have that offset yet".into()))
    }

    /// Runs `read` with an index that has the offsets `wanted`, and once more with the newest one if a file fails.
    async fn with_index<T, F: Future<Output = Result<T, LakeError>>>(
        &self,
        id: TopicPartition,
        wanted: Range<i64>,
        mut read: impl FnMut(Arc<Store>, Arc<IndexedTable>) -> F,
    ) -> Result<T, LakeError> {
        let store = self.tables.lake.store()?;
        let now_ms = self.broker.clock.mono_ms();
        let partition = id.partition.0;

        // An older index will do if it has these offsets in files that were checked against the log (`proven_from`).
        let has_offsets = |cached: &IndexedTable| {
            let cold = cached.cold.as_ref().and_then(|topic| topic.partition(partition));
            let is_proven = cold.is_some_and(|cold| cold.proven_from <= wanted.start);
            // Not one with offsets that a repair gave up, because a later repair may have found their file.
            is_proven
                && cached.table.repair.gaps.is_empty()
                && cached.table.offsets.get(&partition).is_some_and(|end| wanted.end <= *end)
        };
        let indexed =
            self.tables.index(&store, &self.broker.metadata.image(), id.topic, now_ms, has_offsets).await?;
        let result = read(store.clone(), indexed.clone()).await;

        let image = self.broker.metadata.image();
        let has_changed =
            image.lake.get(&id.topic).is_some_and(|table| table.version != indexed.table.version);
        if matches!(result, Err(Damaged(_))) && has_changed {
            let newest = self.tables.current_index(&store, &image, id.topic, now_ms).await?;
            return read(store, newest).await;
        }
        result
    }

    /// Reads about `bytes` of record batches from `offset` on. Returns them and the offset after them.
    async fn window(self, Load { id, offset, bytes }: Load) -> Result<(Bytes, i64), LakeError> {
        if !self.reaches_lake() {
            let (end, batches) = self.ask_a_writer(ReadQuestion::Window(id, offset)).await?;
            return Ok((batches, end));
        }

        let image = self.image_with(id, offset).await?;
        let buffer = self.tables.buffers.take(bytes + bytes / 4);
        let batches = tokio::sync::Mutex::new(RebuiltBatches::within(offset, buffer));
        let mut next_offset = offset;
        let mut bytes_read = 0;

        for _ in 0..bytes.div_ceil(BYTES_PER_FILE) {
            if bytes_read >= bytes / 2 {
                break;
            }

            match place::of(&image, id, next_offset) {
                Place::Later => break,
                // `cover` moves the end of the batches past offsets without records.
                Place::Blank { to } => batches.lock().await.cover(to),
                Place::File => {
                    let add_piece = |store, indexed| self.add_piece(store, indexed, id, bytes, &batches);
                    match self.with_index(id, next_offset..next_offset + 1, add_piece).await {
                        // The consumer gets what there is, and the next window fails.
                        Err(_) if next_offset > offset => break,
                        added => added?,
                    }
                }
            }

            let batches = batches.lock().await;
            next_offset = batches.end();
            bytes_read = batches.len();
        }

        let batches = batches.into_inner();
        // `damaged` counts the batches whose CRC was wrong in the log. Only a topic with `remote.storage.enable` (in
        // `image.cold`) serves them as they are.
        if batches.damaged() > 0 && !image.cold.contains_key(&id.topic) {
            return Err(Damaged("the batch was damaged before it became a row".into()));
        }
        let end = batches.end();
        // The buffer returns to its pool when the last slice of these bytes is dropped.
        Ok((self.tables.buffers.lend(batches.into_buffer()), end))
    }

    /// Continues `batches` from the file that has their next offset.
    async fn add_piece(
        &self,
        store: Arc<Store>,
        indexed: Arc<IndexedTable>,
        id: TopicPartition,
        bytes: usize,
        batches: &tokio::sync::Mutex<RebuiltBatches>,
    ) -> Result<(), LakeError> {
        let mut batches = batches.lock().await;
        let files = &self.tables.files;
        let next_offset = batches.end();

        let Some(piece) = indexed.index.find(&store, files, id.partition.0, next_offset).await? else {
            // This always fails, unless a test has planted the bug of skipping a hole.
            let next = place::past_hole(next_offset)
                .ok_or_else(|| Damaged(format!("no file of the table covers offset {next_offset}").into()))?;
            batches.cover(next);
            return Ok(());
        };

        let read = cold::read(&store, files, &piece, bytes, &mut batches);
        let (read, ()) = futures::join!(read, indexed.index.open_ahead(&store, files, &piece));
        read.map_err(|why| self.piece_failed(id, &piece, why))
    }

    /// Adds the piece's offsets to an error. A damaged file is also reported to the table's owner.
    fn piece_failed(&self, id: TopicPartition, piece: &FilePiece, why: LakeError) -> LakeError {
        if matches!(why, Damaged(_)) {
            suspect(&self.broker, &self.tables, id.topic, &piece.entry);
        }
        why.map_text(|why| format!("{why} (offsets {} to {})", piece.span.base, piece.span.end - 1))
    }

    /// Finds the first record of `offsets` at or after `since_ms`, or without it the one with the highest timestamp.
    async fn search(
        self,
        id: TopicPartition,
        offsets: Range<i64>,
        since_ms: Option<i64>,
    ) -> Result<Option<Timed>, LakeError> {
        if !self.reaches_lake() {
            let (found, _) = self.ask_a_writer(ReadQuestion::Search(id, offsets, since_ms)).await?;
            return Ok(found);
        }

        self.image_with(id, offsets.end - 1).await?;
        self.with_index(id, offsets.clone(), |store, indexed| {
            self.search_in(store, indexed, id, offsets.clone(), since_ms)
        })
        .await
    }

    /// Does `search` in one version of the table.
    async fn search_in(
        &self,
        store: Arc<Store>,
        indexed: Arc<IndexedTable>,
        id: TopicPartition,
        offsets: Range<i64>,
        since_ms: Option<i64>,
    ) -> Result<Option<Timed>, LakeError> {
        let query = since_ms.map_or(TimeQuery::Newest, TimeQuery::Since);
        let mut search = PartitionSearch { id, offsets, query, best: None };

        match self.search_periods(&store, &indexed, &mut search).await {
            // A lost shared file does not matter if the record comes before its offsets.
            Err(Damaged(_)) if since_ms.is_some() => {
                search.best = None;
                let (pieces, lost) = self.pieces_before_loss(&store, &indexed, id, &search.offsets).await?;
                self.search_pieces(&store, &pieces, &mut search).await?;
                lost.filter(|_| search.best.is_none()).map_or(Ok(()), Err)?;
            }
            searched => searched?,
        }

        let timed = |RecordTime { offset, timestamp, epoch }| Timed { offset, timestamp, epoch };
        Ok(search.best.map(timed))
    }

    /// Searches the files that may have the answer, the most promising first.
    async fn search_periods(
        &self,
        store: &Store,
        indexed: &IndexedTable,
        search: &mut PartitionSearch,
    ) -> Result<(), LakeError> {
        let mut periods = indexed.index.periods().to_vec();
        if matches!(search.query, TimeQuery::Newest) {
            periods.reverse();
        }

        for period in periods {
            let is_first = |best: &RecordTime| best.offset <= search.offsets.start;
            if matches!(search.query, TimeQuery::Since(_)) && search.best.as_ref().is_some_and(is_first) {
                break;
            }
            if period.bounds().is_some_and(|bounds| !search.query.needs(bounds, search.best.as_ref())) {
                continue;
            }

            let index = indexed.index.load(store, &period).await?;
            let mut files = TimeSearch::new(&index, search.id.partition.0, search.query);
            while let Some(pieces) = files.next(store, &self.tables.files, search.best.as_ref()).await? {
                self.search_pieces(store, &pieces, search).await?;
            }
        }
        Ok(())
    }

    /// Reads the times of those pieces that may have a better answer.
    async fn search_pieces(
        &self,
        store: &Store,
        pieces: &[FilePiece],
        PartitionSearch { id, offsets, query, best }: &mut PartitionSearch,
    ) -> Result<(), LakeError> {
        let is_first_wanted = matches!(query, TimeQuery::Since(_));
        for piece in pieces {
            let end = best.as_ref().filter(|_| is_first_wanted).map_or(offsets.end, |best| best.offset);
            let has_offsets = piece.span.rows > 0 && piece.span.base < end && offsets.start < piece.span.end;
            if !has_offsets || !query.needs(SearchBounds::of([&*piece.entry]), best.as_ref()) {
                continue;
            }

            // Returns whether to read on.
            let mut visit_record = |record: RecordTime| {
                let is_better = query.prefers(&record, best.as_ref());
                if is_better {
                    *best = Some(record);
                }
                !(is_better && is_first_wanted)
            };
            cold::times(store, &self.tables.files, piece, offsets.start..end, &mut visit_record)
                .await
                .map_err(|why| self.piece_failed(*id, piece, why))?;
        }
        Ok(())
    }

    /// The pieces of `offsets` up to the first offset whose file is lost, and the error of that one.
    async fn pieces_before_loss(
        &self,
        store: &Store,
        indexed: &IndexedTable,
        id: TopicPartition,
        offsets: &Range<i64>,
    ) -> Result<(Vec<FilePiece>, Option<LakeError>), LakeError> {
        let image = self.broker.metadata.image();
        let mut pieces = Vec::new();
        let mut next_offset = offsets.start;

        while next_offset < offsets.end {
            if let Place::Blank { to } = place::of(&image, id, next_offset) {
                next_offset = to;
                continue;
            }

            let piece = match indexed.index.find(store, &self.tables.files, id.partition.0, next_offset).await
            {
                Err(lost @ Damaged(_)) => return Ok((pieces, Some(lost))),
                found => found?.ok_or_else(|| {
                    Damaged(format!("no file of the table covers offset {next_offset}").into())
                })?,
            };
            next_offset = piece.span.end;
            pieces.push(piece);
        }
        Ok((pieces, None))
    }
}

/// Has the table's owner check a file, and write it again if it can.
pub(super) fn suspect(broker: &Arc<Broker>, tables: &ColdTables, topic: TopicId, entry: &ColdFileEntry) {
    tables.lake.lost.suspect(topic);
    let broker = broker.clone();
    let path = entry.path.clone();

    match owners::owner(&broker.metadata.image(), topic).filter(|owner| *owner != broker.me) {
        None => tables.with_troubles(topic, |troubles| troubles.suspects.extend([path])),
        // The next failed read asks again.
        Some(owner) => drop(tables.lake.runtime.spawn(async move {
            let question = ReadMessage::Cold(ReadQuestion::Suspect(topic, path));
            drop(ask::one::<()>(&broker, owner, &question, ask::SOON).await);
        })),
    }
}
