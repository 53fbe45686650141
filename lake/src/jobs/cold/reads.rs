//! Reads windows of record batches from tables for consumers, and searches tables by time.
//!
//! Invariants:
//! - A read goes by one version of the table at a time. If a file is gone or damaged, it is tried again with the newest.
//! - Reads run on threads of their own, at a lower priority, so that no produce or hot fetch waits for one.
//! - A broker that does not reach the lake asks one that does.

use super::{ColdTables, Known};
use crate::table::loss::with_advice;
use crate::table::names::name_of;
use bytes::Bytes;
use futures::future::BoxFuture;
use lipno_broker::broker::Broker;
use lipno_broker::lake::cold::{Tables, Timed};
use lipno_broker::peer::ask::{self, AskError, plain};
use metadata::Image;
use metadata::lake::owners;
use protocol::ids::{TopicId, TopicPartition};
use rules::cold::place::{self, Place};
use rules::cold::windows::{Failure, Load};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tiering::LakeError::{self, Damaged, Retry, Stopped};
use tiering::cold::{self, Batches, Entry, Piece};
use tiering::store::Store;

/// How long a read may take, and how long it waits for an image in which the table has its offset.
const READ: Duration = Duration::from_secs(25);
const IMAGE_WAIT: Duration = Duration::from_secs(5);
/// A window goes on into the next file once for each so many of its bytes, because each file costs a request.
const BYTES_A_FILE: usize = 128 << 10;
/// The size of a window that another broker reads.
const REMOTE_BYTES: usize = 1 << 20;

/// What is sent to another broker, which reads it as a `service::questions::Question`.
#[derive(Serialize)]
pub(crate) enum ReadMessage {
    Cold(Question),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Question {
    /// `i64`: where the batches end that come with the answer.
    Window(TopicPartition, i64),
    /// `Option<Timed>`.
    Search(TopicPartition, Range<i64>, Option<i64>),
    /// `()`. Tells a table's owner of a file that could not be read.
    Suspect(TopicId, String),
}

#[derive(Clone)]
struct Reader {
    broker: Arc<Broker>,
    tables: Arc<ColdTables>,
}

struct Hook(Weak<Broker>, Weak<ColdTables>);

/// Lets the broker's handlers read tables.
pub(crate) fn listen(broker: &Arc<Broker>, tables: &Arc<ColdTables>) {
    broker.cold.read_with(Box::new(Hook(Arc::downgrade(broker), Arc::downgrade(tables))));
}

impl Hook {
    fn reader(&self) -> Option<Reader> {
        Some(Reader { broker: self.0.upgrade()?, tables: self.1.upgrade()? })
    }
}

impl Tables for Hook {
    fn load(&self, load: Load) {
        let Some(reader) = self.reader() else { return };
        let runtime = reader.tables.lake.runtime.clone();
        let work = reader.spawn(Box::pin(reader.clone().window(load)));
        // The result passes another task, so that a read which panics ends its load, too.
        reader.tables.readers().map_or(runtime, |own| own.clone()).spawn(async move {
            let result = work.await.map_err(|why| reader.failed(load.id, load.offset, &why));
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
            let (reader, from) = (reader.ok_or(Stopped)?, offsets.start);
            let found = reader.spawn(Box::pin(reader.clone().search(id, offsets, since_ms))).await;
            found.inspect_err(|why| _ = reader.failed(id, from, why))
        })
    }
}

impl ColdTables {
    fn readers(&self) -> Result<&tokio::runtime::Handle, LakeError> {
        let runtime = self.readers.get_or_init(tiering::pool::readers).as_ref();
        runtime
            .map(|runtime| runtime.handle())
            .map_err(|e| Retry(format!("no thread to read tables could be started: {e}")))
    }
}

/// Answers another broker.
pub async fn answer(
    broker: &Arc<Broker>,
    tables: &Arc<ColdTables>,
    question: Question,
) -> Result<(Value, Bytes), AskError> {
    let reader = Reader { broker: broker.clone(), tables: tables.clone() };
    if !reader.is_near() {
        return Err(AskError::refused("it does not reach the lake"));
    }
    match question {
        Question::Window(id, offset) => {
            let load = Load { id, offset, bytes: REMOTE_BYTES };
            let window = reader.spawn(Box::pin(reader.clone().window(load))).await;
            let (bytes, end) = window.inspect_err(|why| _ = reader.failed(id, offset, why))?;
            Ok((end.into(), bytes))
        }
        Question::Search(id, offsets, since_ms) => {
            plain(reader.spawn(Box::pin(reader.clone().search(id, offsets, since_ms))).await?)
        }
        Question::Suspect(topic, path) => plain(tables.trouble(topic, |t| t.suspects.insert(path))),
    }
}

impl Reader {
    fn spawn<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, Result<T, LakeError>>,
    ) -> BoxFuture<'static, Result<T, LakeError>> {
        let timed = async {
            tokio::time::timeout(READ, work)
                .await
                .unwrap_or_else(|_| Err(Retry("the lake's store does not answer".into())))
        };
        let task = self.tables.readers().map(|readers| readers.spawn(timed));
        Box::pin(async { task?.await.map_err(|e| Damaged(format!("the read ended badly: {e}")))? })
    }

    fn is_near(&self) -> bool {
        owners::term(&self.broker.metadata.image(), self.broker.me).is_some()
    }

    /// Keeps a failure for the status, and logs it unless it is the same as before.
    fn failed(&self, id: TopicPartition, offset: i64, why: &LakeError) -> Failure {
        let mut text = format!("partition {} cannot be read from offset {offset} on: {why}", id.partition.0);
        if matches!(why, Damaged(_)) {
            self.tables.lake.lost.suspect(id.topic);
            text = with_advice(&self.broker.metadata.image(), id.topic, &text);
        }
        let before =
            self.tables.trouble(id.topic, |t| t.read.replace((text.clone(), self.broker.clock.mono_ms())));
        if before.is_none_or(|(before, _)| before != text) {
            tracing::warn!("lake: table of {}: {text}", name_of(&self.broker.metadata.image(), id.topic));
        }
        if matches!(why, Damaged(_)) { Failure::Damaged } else { Failure::Passing }
    }

    async fn ask_a_writer<T: DeserializeOwned + Send + 'static>(
        &self,
        question: Question,
    ) -> Result<(T, Bytes), LakeError> {
        let writer = owners::writers(&self.broker.metadata.image()).next();
        let (writer, broker) =
            (writer.ok_or_else(|| Retry("no live broker reaches the lake".into()))?, self.broker.clone());
        let asked = async move { ask::with_bytes(&broker, writer, &ReadMessage::Cold(question), READ).await };
        Ok(self.tables.lake.runtime.spawn(asked).await.map_err(|_| Stopped)??)
    }

    /// An image in which the table has `offset`. A replica may have heard of a commit before this one has.
    async fn image_with(&self, id: TopicPartition, offset: i64) -> Result<Arc<Image>, LakeError> {
        let (image, mut images) = (self.broker.metadata.image(), self.broker.metadata.images());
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
        mut read: impl FnMut(Arc<Store>, Arc<Known>) -> F,
    ) -> Result<T, LakeError> {
        let (store, now_ms, partition) =
            (self.tables.lake.store()?, self.broker.clock.mono_ms(), id.partition.0);
        let has_it = |k: &Known| {
            let is_proven = k
                .cold
                .as_ref()
                .and_then(|c| c.partition(partition))
                .is_some_and(|p| p.proven_from <= wanted.start);
            // A repair may have found the file of a gap.
            is_proven
                && k.table.repair.gaps.is_empty()
                && k.table.offsets.get(&partition).is_some_and(|end| wanted.end <= *end)
        };
        let known =
            self.tables.index(&store, (&self.broker.metadata.image(), id.topic), now_ms, has_it).await?;
        let result = read(store.clone(), known.clone()).await;
        let image = self.broker.metadata.image();
        if !matches!(result, Err(Damaged(_)))
            || image.lake.get(&id.topic).is_none_or(|t| t.version == known.table.version)
        {
            return result;
        }
        read(store.clone(), self.tables.index(&store, (&image, id.topic), now_ms, |_| false).await?).await
    }

    async fn window(self, Load { id, offset, bytes }: Load) -> Result<(Bytes, i64), LakeError> {
        if !self.is_near() {
            return self.ask_a_writer(Question::Window(id, offset)).await.map(|(end, bytes)| (bytes, end));
        }
        let image = self.image_with(id, offset).await?;
        let out =
            tokio::sync::Mutex::new(Batches::within(offset, self.tables.buffers.take(bytes + bytes / 4)));
        let (mut at, mut len) = (offset, 0);
        for _ in 0..bytes.div_ceil(BYTES_A_FILE) {
            match place::of(&image, id, at) {
                _ if len >= bytes / 2 => break,
                Place::Later => break,
                Place::Blank { to } => out.lock().await.cover(to),
                Place::File => match self
                    .with_index(id, at..at + 1, |store, known| self.add_piece(store, known, id, bytes, &out))
                    .await
                {
                    // The consumer gets what there is, and the next window fails.
                    Err(_) if at > offset => break,
                    done => done?,
                },
            }
            let out = out.lock().await;
            (at, len) = (out.end(), out.len());
        }
        let out = out.into_inner();
        if out.damaged() > 0 && !image.cold.contains_key(&id.topic) {
            return Err(Damaged("the batch was damaged before it became a row".into()));
        }
        let end = out.end();
        Ok((self.tables.buffers.lend(out.into_buffer()), end))
    }

    async fn add_piece(
        &self,
        store: Arc<Store>,
        known: Arc<Known>,
        id: TopicPartition,
        bytes: usize,
        out: &tokio::sync::Mutex<Batches>,
    ) -> Result<(), LakeError> {
        let (mut out, files) = (out.lock().await, &self.tables.files);
        let at = out.end();
        let Some(piece) = known.index.find(&store, files, id.partition.0, at).await? else {
            let next = place::past_hole(at)
                .ok_or_else(|| Damaged(format!("no file of the table covers offset {at}")))?;
            out.cover(next);
            return Ok(());
        };
        cold::read(&store, files, &piece, bytes, &mut out).await.map_err(|why| self.of_piece(id, &piece, why))
    }

    fn of_piece(&self, id: TopicPartition, piece: &Piece, why: LakeError) -> LakeError {
        if matches!(why, Damaged(_)) {
            suspect(&self.broker, &self.tables, id.topic, &piece.entry);
        }
        why.map_text(|why| format!("{why} (offsets {} to {})", piece.span.base, piece.span.end - 1))
    }

    async fn search(
        self,
        id: TopicPartition,
        offsets: Range<i64>,
        since_ms: Option<i64>,
    ) -> Result<Option<Timed>, LakeError> {
        if !self.is_near() {
            return self.ask_a_writer(Question::Search(id, offsets, since_ms)).await.map(|(found, _)| found);
        }
        self.image_with(id, offsets.end - 1).await?;
        self.with_index(id, offsets.clone(), |store, known| {
            self.search_in(store, known, id, offsets.clone(), since_ms)
        })
        .await
    }

    async fn search_in(
        &self,
        store: Arc<Store>,
        known: Arc<Known>,
        id: TopicPartition,
        offsets: Range<i64>,
        since_ms: Option<i64>,
    ) -> Result<Option<Timed>, LakeError> {
        let (files, mut best) = (&self.tables.files, None::<Timed>);
        let may_have = |entry: &Entry| entry.newest_ms >= since_ms.unwrap_or(0);
        let (mut pieces, lost) = match known.index.pieces(&store, files, id.partition.0, &may_have).await {
            // A lost shared file does not matter if the record comes before its offsets.
            Err(Damaged(_)) if since_ms.is_some() => {
                self.pieces_before_loss(&store, &known, id, &offsets).await?
            }
            pieces => (pieces?, None),
        };
        pieces.retain(|piece| may_have(&piece.entry));
        pieces.retain(|p| p.span.rows > 0 && p.span.base < offsets.end && offsets.start < p.span.end);
        if since_ms.is_none() {
            pieces.sort_by_key(|piece| std::cmp::Reverse(piece.entry.newest_ms));
        }
        for piece in &pieces {
            if best.is_some_and(|best| since_ms.is_some() || piece.entry.newest_ms < best.timestamp) {
                break;
            }
            let mut each = |offset, timestamp, epoch| {
                let is_better = best.is_none_or(|b| (timestamp, b.offset) > (b.timestamp, offset));
                if timestamp >= since_ms.unwrap_or(0) && is_better {
                    best = Some(Timed { offset, timestamp, epoch });
                }
                best.is_none() || since_ms.is_none()
            };
            cold::times(&store, files, piece, offsets.clone(), &mut each)
                .await
                .map_err(|why| self.of_piece(id, piece, why))?;
        }
        lost.filter(|_| best.is_none()).map_or(Ok(best), Err)
    }

    /// The pieces of `offsets` up to the first offset whose file is lost, and the error of that one.
    async fn pieces_before_loss(
        &self,
        store: &Store,
        known: &Known,
        id: TopicPartition,
        offsets: &Range<i64>,
    ) -> Result<(Vec<Piece>, Option<LakeError>), LakeError> {
        let image = self.broker.metadata.image();
        let mut pieces = Vec::new();
        let mut at = offsets.start;
        while at < offsets.end {
            if let Place::Blank { to } = place::of(&image, id, at) {
                at = to;
                continue;
            }
            let piece = match known.index.find(store, &self.tables.files, id.partition.0, at).await {
                Err(lost @ Damaged(_)) => return Ok((pieces, Some(lost))),
                found => found?.ok_or_else(|| Damaged(format!("no file of the table covers offset {at}")))?,
            };
            at = piece.span.end;
            pieces.push(piece);
        }
        Ok((pieces, None))
    }
}

/// Has the table's owner check a file, and write it again if it can.
pub(super) fn suspect(broker: &Arc<Broker>, tables: &ColdTables, topic: TopicId, entry: &Entry) {
    tables.lake.lost.suspect(topic);
    let broker = broker.clone();
    let path = entry.path.clone();
    match owners::owner(&broker.metadata.image(), topic).filter(|owner| *owner != broker.me) {
        None => tables.trouble(topic, |t| t.suspects.extend([path])),
        // The next failed read asks again.
        Some(owner) => drop(tables.lake.runtime.spawn(async move {
            let question = ReadMessage::Cold(Question::Suspect(topic, path));
            drop(ask::one::<()>(&broker, owner, &question, ask::SOON).await);
        })),
    }
}
