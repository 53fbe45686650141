//! What the brokers with a topic's logs do for a live table: say where the partitions end, convert records, and commit early.
//!
//! A *live table* is a committed version plus *live files*, temporary ones with the newer records. A *span* is a range of offsets
//! of one partition, in one leader epoch.
//!
//! Invariants:
//! - Nothing is kept between two questions.
//! - Only the broker that would commit a partition converts it, so that a row has the append time that it will have in the table.
//! - A conversion changes neither the table's columns nor the counts from which they are inferred.
//!
//! Called by `round`, on this broker or through `service::questions`.

use super::machine::{LivePart, ReadableRange};
use crate::table::columns::format_of;
use crate::table::lake::{DISK_FULL, Lake};
use crate::table::names::uuid_text;
use crate::table::progress::append_ms_before;
use crate::table::record::has_offsets;
use crate::table::shaper::TableColumns;
use bytes::Bytes;
use futures::future::{join_all, try_join_all};
use lipno_broker::broker::Broker;
use lipno_broker::fetch::seek::latest;
use lipno_broker::limits::LAST_ROWS_MS_MAX;
use lipno_broker::peer::ask::{AskError, PeerAnswer, SOON, plain};
use lipno_broker::replicas::{Replica, chunk_at};
use metadata::lake::owners;
use parking_lot::Mutex;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiering::LakeError::{self, Conflict, Refused, Retry, Stopped};
use tiering::columns::shape::KnownColumns;
use tiering::columns::{ColumnSource, Columns, ColumnsChange, PassedPaths, PathTally, ShapeError};
use tiering::iceberg::manifest::DataFile;
use tiering::layout;
use tiering::pool::{JobPool, StopFlag};
use tiering::write::convert::ConvertError;
use tiering::write::live::{EncodedLiveFile, LIVE_BYTES_MAX, Span};
use tokio::time::Instant;

/// How often a follower's high watermark is checked.
const WATERMARK_POLL: Duration = Duration::from_millis(1);
/// How often the progress of a commit is checked.
const COMMIT_POLL: Duration = Duration::from_millis(20);

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum LiveMessage {
    Live(TopicId, LiveQuestion),
}

/// An object that is still to be stored.
pub struct UnstoredObject {
    /// The path below the lake's root.
    pub path: String,
    pub parts: Vec<Bytes>,
}

/// A question for a live table. Each variant's comment names the type of its answer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum LiveQuestion {
    /// The `ReadableRange` of each partition that the broker is sure to lead.
    Ends,
    /// `ConversionOutcome`, once the files are stored.
    Convert(Vec<Span>),
    /// `()`, once the table has these offsets of these partitions, or after some seconds.
    Commit(Vec<(i32, i64)>),
}

/// The result of a conversion.
#[derive(Debug, Serialize, Deserialize)]
pub enum ConversionOutcome {
    Files(LivePart<DataFile>),
    /// The records need other columns, or they are too many.
    NeedsCommit,
    /// Trying again does not help.
    Refused(String),
}

/// Answers the question of another broker, which is loading a live table.
pub async fn answer(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    pool: &JobPool,
    topic: TopicId,
    question: LiveQuestion,
) -> Result<PeerAnswer, AskError> {
    match question {
        LiveQuestion::Ends => plain(ends(broker, topic).await),
        LiveQuestion::Convert(spans) => {
            // Keeps the folder of a dropped table from being emptied while files are stored in it.
            let _held = lake.held.job(topic);
            let (outcome, files) = convert(broker, lake, pool, topic, spans).await?;
            let stored = tokio::time::timeout(2 * SOON, store(broker, lake, files)).await;
            stored.map_err(|_| AskError::refused("the lake's store does not answer"))??;
            plain(outcome)
        }
        LiveQuestion::Commit(offsets) => {
            commit(broker, topic, &offsets).await;
            plain(())
        }
    }
}

/// The first offset of the replica's partition that the table lacks, as far as this broker knows.
fn committed(broker: &Broker, replica: &Replica) -> i64 {
    let image = broker.metadata.image();
    image
        .lake
        .get(&replica.id.topic)
        .and_then(|table| table.offsets.get(&replica.id.partition.0))
        .copied()
        .unwrap_or(0)
}

/// What consumers can read of each partition that this broker is sure to lead.
pub async fn ends(broker: &Broker, topic: TopicId) -> BTreeMap<i32, ReadableRange> {
    let Some(entry) = broker.topics.by_id(topic) else { return BTreeMap::new() };
    let readable_of = async |replica: &Arc<Replica>| {
        // `None` if ListOffsets would refuse to give the latest offset: this broker does not lead, or may be behind.
        let leading = latest(broker, replica).await?;
        let ends = leading.ends;
        let readable =
            ReadableRange::new(leading.epoch, ends.log_start, ends.high_watermark, ends.last_stable);
        // The start becomes 0 if the table has all records before it, so that a live table that builds on an older
        // version does not skip them as lost.
        Some((replica.id.partition.0, readable.given_committed(committed(broker, replica))))
    };
    join_all(entry.locals().map(readable_of)).await.into_iter().flatten().collect()
}

/// Commits without waiting for `lake.commit.interval.ms`, until the table has these offsets. Gives up silently after
/// `LAST_ROWS_MS_MAX`.
pub async fn commit(broker: &Broker, topic: TopicId, offsets: &[(i32, i64)]) {
    // While this guard lives, the write task takes the topic's records as due.
    let _hurry = broker.hurry.begin(topic);
    let until = Instant::now() + Duration::from_millis(LAST_ROWS_MS_MAX);
    let mut images = broker.metadata.images();

    while !has_offsets(&images.borrow_and_update(), topic, offsets.iter().copied()) && Instant::now() < until
    {
        // The write task may be waiting for a sync, which it notices only when it polls.
        broker.hurry.wake();
        if let Ok(Err(_)) = tokio::time::timeout(COMMIT_POLL, images.changed()).await {
            return;
        }
    }
}

/// Stores objects at once. They are not synced, because no broker gives them out after a crash.
pub async fn store(broker: &Broker, lake: &Lake, objects: Vec<UnstoredObject>) -> Result<(), LakeError> {
    if !objects.is_empty() && lake.must_pause() {
        return Err(Refused(DISK_FULL.into()));
    }

    let store = lake.store()?;
    let store_object = async |UnstoredObject { path, parts }: UnstoredObject| {
        broker.metrics.lake.stored_live(parts.iter().map(Bytes::len).sum());
        store.write(&path, parts).await.map_err(|error| LakeError::at(format_args!("storing {path}"), error))
    };
    try_join_all(objects.into_iter().map(store_object)).await.map(drop)
}

/// The replica to read a span from, if this broker still converts its partition in the span's epoch.
fn converting_replica(broker: &Broker, topic: TopicId, span: &Span) -> Result<Arc<Replica>, LakeError> {
    let replica = broker.topics.by_id(topic).and_then(|entry| entry.local(span.partition).cloned());
    let image = broker.metadata.image();
    let is_mine = |replica: &Arc<Replica>| {
        let epoch = owners::converts(&image, broker.me, replica.id).map(|epoch| epoch.0);
        // An epoch is confirmed once the replica's log is known to agree with that leader's.
        epoch == Some(span.epoch) && replica.confirmed_epoch() == epoch
    };
    replica
        .filter(is_mine)
        .ok_or_else(|| Conflict(format!("partition {} has just got another leader", span.partition).into()))
}

/// Waits until a follower has learned that the span's records are committed. Only then does it know which were aborted.
async fn wait_until_readable(replica: &Replica, span: &Span, until: Instant) -> Result<(), LakeError> {
    loop {
        let ends = replica.ends();
        if ReadableRange::new(span.epoch, ends.log_start, ends.high_watermark, ends.last_stable).end
            >= span.end
        {
            return Ok(());
        }
        if Instant::now() >= until {
            return Err(Retry(
                format!("the replica of partition {} on the lake's writer is behind", span.partition).into(),
            ));
        }
        tokio::time::sleep(WATERMARK_POLL).await;
    }
}

/// Converts spans into live files, and returns these for the caller to store.
pub async fn convert(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    pool: &JobPool,
    topic: TopicId,
    mut spans: Vec<Span>,
) -> Result<(ConversionOutcome, Vec<UnstoredObject>), LakeError> {
    let image = broker.metadata.image();
    let table = image
        .lake
        .get(&topic)
        .filter(|table| !table.dropped)
        .ok_or_else(|| Refused("the table was deleted".into()))?;
    let store = lake.store_of(&image, layout::namespace(&table.location)).await?;

    let replicas =
        spans.iter().map(|span| converting_replica(broker, topic, span)).collect::<Result<Vec<_>, _>>()?;
    let until = Instant::now() + SOON;
    for (replica, span) in replicas.iter().zip(&mut spans) {
        wait_until_readable(replica, span, until).await?;
        // Append times go on from the row before, so that they never go back.
        span.append_ms = span.append_ms.or_else(|| owners::last_append_ms(&image, replica.id));
    }

    let slot = pool.next_slot().await.ok_or(Stopped)?;
    let source = TableColumns { broker: broker.clone(), lake: lake.clone(), topic };
    let read: Vec<(Arc<Replica>, Span)> = replicas.iter().cloned().zip(spans.iter().copied()).collect();
    let stop = pool.stop_flag();
    let job = async move || encode(source, &replicas, &mut spans, &stop).await.map(|files| (spans, files));
    let done = pool.result_of(slot, job).await;

    // The table or the log may have moved on while the spans were read.
    if read.iter().any(|(replica, span)| is_overtaken(broker, replica, span)) {
        return Ok((ConversionOutcome::NeedsCommit, Vec::new()));
    }
    let (spans, encoded) = match done {
        Ok((spans, Some(files))) => (spans, files),
        Ok((_, None)) => return Ok((ConversionOutcome::NeedsCommit, Vec::new())),
        // A record does not fit the format, and `lake.bad.records=suspend` stops its partition there.
        Err(LakeError::Suspended(why)) => {
            return Ok((ConversionOutcome::Refused(why.to_string()), Vec::new()));
        }
        Err(error) => return Err(error),
    };

    // A follower may have truncated its log for a new leader while it was read.
    for span in &spans {
        converting_replica(broker, topic, span)?;
    }

    let mut files = Vec::with_capacity(encoded.len());
    let mut unstored = Vec::with_capacity(encoded.len());
    for EncodedLiveFile { file, parts } in encoded {
        let path = layout::live_object(&table.location, &uuid_text(broker), ".parquet");
        files.push(DataFile { path: store.uri(&path), ..file });
        unstored.push(UnstoredObject { path, parts });
    }
    Ok((ConversionOutcome::Files(LivePart { spans, files }), unstored))
}

/// Whether the log may no longer have records of the span that the table has got meanwhile.
fn is_overtaken(broker: &Broker, replica: &Replica, span: &Span) -> bool {
    let log_start = replica.ends().log_start;
    let is_compacted = replica.config.load().clean.is_some();
    span.is_overtaken(committed(broker, replica), log_start, is_compacted)
}

/// Encodes the spans as Parquet, each from the replica at its index. Returns `None` if they need an ordinary commit.
async fn encode(
    table: TableColumns,
    replicas: &[Arc<Replica>],
    spans: &mut [Span],
    stop: &StopFlag,
) -> Result<Option<Vec<EncodedLiveFile>>, LakeError> {
    let mut bytes = 0;
    for (replica, span) in replicas.iter().zip(&mut *spans) {
        // A read error is reported by the conversion.
        bytes += replica.reader().available(span.start, span.end, LIVE_BYTES_MAX + 1).unwrap_or(0);
        span.append_ms = span.append_ms.or_else(|| Some(append_ms_before(replica, span.start)));
    }
    if bytes > LIVE_BYTES_MAX {
        return Ok(None);
    }

    let ends: Vec<i64> = spans.iter().map(|span| span.end).collect();
    let read = |index: usize, from| match (replicas.get(index), ends.get(index)) {
        (Some(replica), Some(to)) => chunk_at(replica, from, *to),
        _ => Ok(None),
    };

    let topic = table.topic;
    let format = format_of(&table.broker, topic);
    let tally = Arc::new(Mutex::new(table.tally().lock().clone()));
    // The shaper decodes records into typed columns, and asks `FrozenColumns` for any that are missing.
    let shaper = table.shaper(format, |table| {
        let KnownColumns { columns, passed } = table.columns();
        FrozenColumns { table, columns, passed, tally }
    });

    match tiering::write::live::encode(topic, spans, shaper, &read, stop).await {
        // `FrozenColumns::add` has refused to change the columns.
        Err(ConvertError::Shape(ShapeError::Columns(Conflict(_)))) => Ok(None),
        done => Ok(done?),
    }
}

/// A table's columns as they are, for a conversion that must not change them.
struct FrozenColumns {
    table: TableColumns,
    columns: Columns,
    /// The paths that have got no column.
    passed: PassedPaths,
    /// The counts from which columns are inferred. A copy, because the commit of these rows counts them again.
    tally: Arc<Mutex<PathTally>>,
}

impl ColumnSource for FrozenColumns {
    fn columns(&self) -> KnownColumns {
        KnownColumns { columns: self.columns.clone(), passed: self.passed.clone() }
    }

    fn tally(&self) -> Arc<Mutex<PathTally>> {
        self.tally.clone()
    }

    fn has_rows(&self) -> bool {
        self.table.has_rows()
    }

    /// Whether a double holds every integer that the column with this id has so far.
    async fn is_exact(&self, id: i32) -> Result<bool, LakeError> {
        self.table.is_exact(id).await
    }

    async fn add(
        &self,
        _have: usize,
        change: ColumnsChange,
        passed: &PassedPaths,
    ) -> Result<KnownColumns, LakeError> {
        let is_unchanged = change.new.is_empty() && change.left_out.is_empty() && change.sorts.is_empty();
        if !is_unchanged {
            return Err(Conflict("the records need other columns".into()));
        }

        // Raft need not learn of paths without a column, because no column is ever added to a live file later.
        Ok(KnownColumns { columns: self.columns.clone(), passed: self.passed.with(passed) })
    }

    /// An ordinary conversion shuts older brokers out of the table here. A live one leaves the table as it is.
    async fn upgrade(&self) -> Result<(), LakeError> {
        Ok(())
    }

    /// Keys that the column limit leaves out are reported when these rows are converted for their commit.
    fn crowded(&self, _keys: usize) {}
}
