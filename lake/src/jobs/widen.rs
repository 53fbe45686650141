//! Adds missing columns to a table's older files ("fills" them), so that a column's plain name has every row's value.
//!
//! A column is *widened* by a new one of a wider type, which takes over its name. A fill `is_due` while some files may lack a
//! column. A table's *owner* is the one broker that maintains it.
//!
//! Invariants:
//! - A file is replaced by one with the same rows and more columns, in commits that do nothing else.
//! - A column gets its final name in the commit after which no file lacks it (`commit::write`).
//! - A kill loses only the files in progress.
//! - In a table of up to `WAIT_BYTES`, rows that need a wider column wait until every file has it, so that no reader sees a
//!   partial sum. Larger tables show the rows at once and say what is missing.
//! - Only the table's owner fills, on a separate thread.
//!
//! Called before rows are committed, and by the maintenance task.

use crate::table::columns::{self, format_of};
use crate::table::fill::{COLUMN_WIDENED, ColumnFiller, FillAttempt, is_due, is_ours, to_fill};
use crate::table::job::{FileReplacement, TableJob};
use crate::table::lake::Lake;
use crate::table::removal::unproposed::JobFiles;
use crate::table::{record, role, schemas, shaper};
use futures::StreamExt;
use futures::stream::BoxStream;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{self, SOON};
use metadata::{Image, LakeTable};
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Retry, Stopped};
use tiering::columns::shape::KnownColumns;
use tiering::columns::{ColumnSource, ObservedValues, version_1_repairs};
use tiering::iceberg::manifest::DataFile;
use tiering::pool::{JobPool, StopFlag};
use tiering::rewrite::fill::{FillError, FillOutput};
use tiering::usage::LakeJob;

/// The largest table, in bytes of data files, in which new rows wait for the older files to be filled.
pub const WAIT_BYTES: i64 = 4 << 30;
/// Bytes of files that one commit replaces.
const COMMIT_BYTES: i64 = 1 << 30;
/// The most retries after files were merged while they were being filled.
const RETRIES_MAX: usize = 8;

/// The threads that fill older files, each for one table at a time.
pub(crate) struct Widener {
    lake: Arc<Lake>,
    /// Fills the tables whose new rows wait.
    pub awaited: JobPool,
    /// Fills the tables that no rows wait for.
    pub background: JobPool,
}

impl Widener {
    pub fn new(lake: &Arc<Lake>) -> Widener {
        Widener { lake: lake.clone(), awaited: JobPool::awaited(1), background: lake.pool.side_pool() }
    }
}

/// What is sent to another broker, which reads it as a `service::questions::LakeQuestion`.
#[derive(Serialize)]
pub(crate) enum FillMessage {
    Fill { topic: TopicId },
}

/// Has the owner fill the older files of a small table before rows are committed. Returns true if some files still lack a column
/// and the new rows must be shown anyway.
pub async fn before_rows(
    broker: &Arc<Broker>,
    widener: &Arc<Widener>,
    topic: TopicId,
) -> Result<bool, LakeError> {
    let record = || broker.metadata.image().lake.get(&topic).cloned();
    let is_due = |table: &Arc<LakeTable>| is_due(broker, topic, table);
    let Some(table) = record().filter(is_due) else { return Ok(false) };
    let metadata = record::metadata(&*widener.lake.store()?, &table).await?;
    if metadata.bytes() > WAIT_BYTES {
        return Ok(true);
    }

    loop {
        match fill_on_owner(broker, widener, topic).await {
            FillAnswer::Done => return Ok(record().is_some_and(|table| is_due(&table))),
            FillAnswer::Busy => {}
            // This conflict has the commit retried, and counts as no failure.
            FillAnswer::Elsewhere => return Err(Conflict(COLUMN_WIDENED.into())),
            FillAnswer::Failed(why) => return Err(Retry(why.into())),
        }
    }
}

/// Has the table's owner fill its older files, whether that is this broker or another.
async fn fill_on_owner(broker: &Arc<Broker>, widener: &Arc<Widener>, topic: TopicId) -> FillAnswer {
    let Some(owner) = metadata::lake::owners::owner(&broker.metadata.image(), topic) else {
        return FillAnswer::Elsewhere;
    };
    if owner != broker.me {
        let answer = ask::one(broker, owner, &FillMessage::Fill { topic }, 3 * SOON).await;
        return answer.unwrap_or(FillAnswer::Elsewhere);
    }

    // Start from the main runtime, because a thread gets no higher priority than its parent, and that of commits is low.
    let runtime = &widener.lake.runtime;
    let broker = broker.clone();
    let widener = widener.clone();
    let filled = runtime.spawn(async move { fill_here(&broker, &widener, topic).await });
    filled.await.unwrap_or(FillAnswer::Elsewhere)
}

/// The owner's progress in filling a table's older files.
#[derive(Debug, Serialize, Deserialize)]
pub enum FillAnswer {
    Done,
    /// Ask again.
    Busy,
    /// The table has got another owner, or will.
    Elsewhere,
    Failed(String),
}

/// Fills a table whose rows wait. An error counts as a failure only while this broker is still in charge of the table.
async fn fill_here(broker: &Arc<Broker>, widener: &Arc<Widener>, topic: TopicId) -> FillAnswer {
    let term = role::term(broker);
    match fill_on_pool(broker, &widener.lake, &widener.awaited, topic, FillCause::WaitingRows).await {
        Ok(_) => FillAnswer::Done,
        Err(why) if why != Stopped && role::is_in_charge(broker, topic, term) => {
            FillAnswer::Failed(why.to_string())
        }
        Err(_) => FillAnswer::Elsewhere,
    }
}

/// Fills a table's files because another broker's rows wait for that. The fill continues after the answer `Busy`.
pub async fn fill_for_peer(broker: &Arc<Broker>, widener: &Arc<Widener>, topic: TopicId) -> FillAnswer {
    if !role::owns(broker, topic) {
        return FillAnswer::Elsewhere;
    }
    // On a timeout, a fill that has begun continues on its own thread, and one that still waits for a slot is dropped.
    tokio::time::timeout(SOON, fill_here(broker, widener, topic)).await.unwrap_or(FillAnswer::Busy)
}

/// Who has asked for a fill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FillCause {
    WaitingRows,
    Maintenance,
}

/// Fills a table's files on a thread of `pool`; returns how many were replaced. Fails with `Stopped` if the broker stops.
pub async fn fill_on_pool(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    pool: &JobPool,
    topic: TopicId,
    cause: FillCause,
) -> Result<usize, LakeError> {
    let slot = pool.maintenance_slot().await.ok_or(Stopped)?;
    let broker = broker.clone();
    let lake = lake.clone();
    let stop = pool.stop_flag();

    pool.result_of(slot, async move || LakeJob::Fill.run(widen(&broker, &lake, topic, cause, &stop)).await)
        .await
}

/// Adds the columns that a table of format version 1 needs to be complete. Each is proposed only once.
/// That version of Lipno's format put values that did not fit a column into further ones, so no column had them all.
pub async fn repair(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId) -> Result<(), LakeError> {
    let source = shaper::TableColumns { broker: broker.clone(), lake: lake.clone(), topic };
    // `passed` has the paths that were seen in records and got no column. They stay as they are.
    let KnownColumns { columns, passed } = source.columns();
    // The closure says whether a double holds all integers of a column exactly. Find that out only if there may be work.
    if version_1_repairs(&columns, |_| false).is_empty() && version_1_repairs(&columns, |_| true).is_empty() {
        return Ok(());
    }

    let mut exact = BTreeSet::new();
    for column in columns.living() {
        if source.is_exact(column.id).await? {
            exact.insert(column.id);
        }
    }

    let new = version_1_repairs(&columns, |id| exact.contains(&id));
    if !new.is_empty() {
        // This adds nothing, and still succeeds, if the number of columns has changed meanwhile.
        source.add(columns.len(), new.into(), &passed).await?;
    }
    Ok(())
}

async fn widen(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    cause: FillCause,
    stop: &StopFlag,
) -> Result<usize, LakeError> {
    let store = lake.store()?;
    // Keeps the job's new files from being removed as orphans. When it is dropped, it deletes those that were never proposed.
    let held = JobFiles::new(broker, lake, topic);
    let job = TableJob {
        broker,
        lake,
        store,
        topic,
        term: role::term(broker),
        attempts: held.names().clone(),
        stop,
    };

    fill_table(&job, cause).await
}

/// The setbacks of a fill so far.
#[derive(Default)]
struct FillSetbacks {
    /// The URIs of the files that cannot be read. The others are filled without them.
    unreadable: BTreeSet<String>,
    retries: usize,
}

/// The filled files of one commit.
#[derive(Default)]
struct FilledBatch {
    change: FileReplacement,
    /// The older values that do not fit their columns.
    unfit: ObservedValues,
}

/// Fills and commits batches of files until no readable file lacks a column; returns how many were replaced.
async fn fill_table(job: &TableJob<'_>, cause: FillCause) -> Result<usize, LakeError> {
    let is_awaited = cause == FillCause::WaitingRows;
    let mut setbacks = FillSetbacks::default();
    let mut replaced = 0;

    loop {
        let image = job.broker.metadata.image();
        let is_due = |table: &&Arc<LakeTable>| is_due(job.broker, job.topic, table);
        let Some(table) = image.lake.get(&job.topic).filter(is_due) else {
            // An empty commit lets new incremental readers start from the filled files, even if no more rows come.
            if replaced > 0 {
                job.commit(FileReplacement { is_awaited, ..FileReplacement::default() }).await?;
            }
            return Ok(replaced);
        };
        job.check_charge()?;

        let format = format_of(job.broker, job.topic);
        // `marked` flags the columns whose types the user has named. `is_ours` leaves out files with names that no
        // broker would give.
        let all_columns = format.marked(&columns::of_table(table));
        let files = record::files(&job.store, table).await?.into_iter().filter(is_ours);
        let is_lacking = |file: &DataFile| {
            !setbacks.unreadable.contains(&file.path) && !to_fill(&format, &all_columns, file).is_empty()
        };
        let batch = for_one_commit(files.filter(is_lacking));
        // Raise the cluster's metadata level, if files in this format need that.
        columns::upgrade_for(job.broker, &format).await?;

        let registry = schemas::of_table(job.broker, job.lake, job.topic);
        let filler = ColumnFiller {
            broker: job.broker,
            registry,
            store: &job.store,
            attempts: &job.attempts,
            stop: job.stop,
        };
        let results = filler.fill(&batch, &all_columns, &format);
        let FilledBatch { change, unfit } =
            collect_filled(job, &image, table, results, &mut setbacks).await?;

        // If older values do not fit, add a wider column and fill again, so that no reader sees a column without them.
        if columns::widen(job.broker, &job.store, job.topic, &all_columns, &unfit).await? {
            continue;
        }

        let filled_count = change.add.len();
        // Commit even without files, because columns may be waiting for a commit to get their names.
        let is_last = batch.is_empty();
        if filled_count > 0 || (is_last && setbacks.unreadable.is_empty()) {
            match job.commit(FileReplacement { is_awaited, ..change }).await {
                Ok(true) => replaced += filled_count,
                // Appends won each attempt to commit, so the batch is filled again.
                Ok(false) if setbacks.retries < RETRIES_MAX => setbacks.retries += 1,
                Ok(false) => return Err(Conflict("the table changed during each attempt".into())),
                // A merge may have removed the files that were to be replaced.
                Err(error) if error != Stopped && setbacks.retries < RETRIES_MAX => setbacks.retries += 1,
                Err(error) => return Err(error),
            }
        }
        if is_last {
            return Ok(replaced);
        }
    }
}

/// Collects the result for each file of a batch. A file that cannot be read is reported and left as it is.
async fn collect_filled(
    job: &TableJob<'_>,
    image: &Image,
    table: &LakeTable,
    mut results: BoxStream<'_, FillAttempt<'_>>,
    setbacks: &mut FillSetbacks,
) -> Result<FilledBatch, LakeError> {
    let mut batch = FilledBatch::default();
    while let Some(FillAttempt { file, result }) = results.next().await {
        match result {
            Ok(FillOutput { file: replacement, unfit }) => {
                batch.unfit.add(unfit);
                batch.change.add.push(replacement);
                batch.change.remove.insert(file.path.clone());
            }
            Err(FillError::Stopped) => return Err(Stopped),
            // The file was merged meanwhile or is really gone; the next attempt shows which.
            Err(FillError::Gone(_)) if setbacks.retries < RETRIES_MAX => setbacks.retries += 1,
            Err(error @ (FillError::Gone(_) | FillError::Parquet(..) | FillError::Arrow(..))) => {
                let why =
                    format!("table {}: a file cannot get the columns that it lacks: {error}", table.table);
                job.broker.metrics.lake.failed(&why);
                job.lake.failures.keep(image, job.topic, why);
                setbacks.unreadable.insert(file.path.clone());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(batch)
}

/// The first of these files, as many as one commit replaces.
fn for_one_commit(files: impl Iterator<Item = DataFile>) -> Vec<DataFile> {
    let mut batch = Vec::new();
    let mut bytes = 0;
    for file in files {
        // The first file is taken whatever its size.
        if bytes != 0 && bytes + file.bytes > COMMIT_BYTES {
            break;
        }
        bytes += file.bytes;
        batch.push(file);
    }
    batch
}
