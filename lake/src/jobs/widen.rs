//! Adds missing columns to a table's older files ("fills" them), so that a column's plain name has every row's value.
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
use crate::table::fill::{Filler, WIDER, is_due, is_ours, to_fill};
use crate::table::job::{Change, TableJob};
use crate::table::lake::Lake;
use crate::table::removal::unproposed::JobFiles;
use crate::table::{record, role, schemas, shaper};
use futures::StreamExt;
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{self, SOON};
use metadata::LakeTable;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Retry, Stopped};
use tiering::columns::{ColumnSource, Observed, overdue};
use tiering::iceberg::manifest::DataFile;
use tiering::pool::{Pool, StopFlag};
use tiering::rewrite::fill::FillError;

/// The largest table, in bytes of data files, in which new rows wait for the older files to be filled.
pub const WAIT_BYTES: i64 = 4 << 30;
/// Bytes of files that one commit replaces.
const COMMIT_BYTES: i64 = 1 << 30;
/// The most retries after files were merged while they were being filled.
const TRIES: usize = 8;

/// The threads that fill older files, each for one table at a time.
pub(crate) struct Widener {
    lake: Arc<Lake>,
    /// For tables whose new rows wait.
    pub awaited: Pool,
    /// For the others.
    pub background: Pool,
}

impl Widener {
    pub fn new(lake: &Arc<Lake>) -> Widener {
        Widener { lake: lake.clone(), awaited: Pool::awaited(1), background: lake.pool.beside() }
    }
}

/// What is sent to another broker, which reads it as a `service::questions::Question`.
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
    let is_due = |t: &Arc<LakeTable>| is_due(broker, topic, t);
    let Some(table) = record().filter(is_due) else { return Ok(false) };
    let metadata = record::metadata(&*widener.lake.store()?, &table).await?;
    if metadata.bytes() > WAIT_BYTES {
        return Ok(true);
    }
    loop {
        let filled = match metadata::lake::owners::owner(&broker.metadata.image(), topic) {
            Some(owner) if owner == broker.me => {
                // Start from the main runtime, because a thread gets no higher priority than its parent, and that of commits is
                // low.
                let (b, l) = (broker.clone(), widener.clone());
                let filled = widener.lake.runtime.spawn(async move { fill_here(&b, &l, topic).await });
                filled.await.unwrap_or(Filled::Elsewhere)
            }
            Some(owner) => ask::one(broker, owner, &FillMessage::Fill { topic }, 3 * SOON)
                .await
                .unwrap_or(Filled::Elsewhere),
            None => Filled::Elsewhere,
        };
        match filled {
            Filled::Done => return Ok(record().is_some_and(|t| is_due(&t))),
            Filled::Busy => {}
            Filled::Elsewhere => return Err(Conflict(WIDER.into())),
            Filled::Failed(why) => return Err(Retry(why)),
        }
    }
}

/// The owner's progress in filling a table's older files.
#[derive(Debug, Serialize, Deserialize)]
pub enum Filled {
    Done,
    /// Ask again.
    Busy,
    /// The table has got another owner, or will.
    Elsewhere,
    Failed(String),
}

async fn fill_here(broker: &Arc<Broker>, widener: &Arc<Widener>, topic: TopicId) -> Filled {
    let term = role::term(broker);
    match on_a_thread(broker, &widener.lake, &widener.awaited, topic).await {
        Ok(_) => Filled::Done,
        Err(why) if why != Stopped && role::is_in_charge(broker, topic, term) => {
            Filled::Failed(why.to_string())
        }
        Err(_) => Filled::Elsewhere,
    }
}

/// Fills a table's files because another broker's rows wait for that. The fill continues after the answer `Busy`.
pub async fn for_another(broker: &Arc<Broker>, widener: &Arc<Widener>, topic: TopicId) -> Filled {
    if !role::owns(broker, topic) {
        return Filled::Elsewhere;
    }
    // On a timeout, a fill that has begun continues on its own thread, and one that still waits for a slot is dropped.
    tokio::time::timeout(SOON, fill_here(broker, widener, topic)).await.unwrap_or(Filled::Busy)
}

/// Fills a table's files on a thread of `pool`; returns how many were replaced. Fails with `Stopped` if the broker stops.
pub async fn on_a_thread(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    pool: &Pool,
    topic: TopicId,
) -> Result<usize, LakeError> {
    let slot = pool.upkeep_slot().await.ok_or(Stopped)?;
    let (b, l, stop) = (broker.clone(), lake.clone(), pool.stop_flag());
    pool.result_of(slot, async move || widen(&b, &l, topic, &stop).await).await
}

/// Adds the columns that a table of format version 1 needs to be complete. Each is proposed only once.
pub async fn repair(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId) -> Result<(), LakeError> {
    let source = shaper::TableColumns { broker: broker.clone(), lake: lake.clone(), topic };
    let (all, passed) = source.columns();
    let mut exact = BTreeSet::new();
    if overdue(&all, |_| false).is_empty() && overdue(&all, |_| true).is_empty() {
        return Ok(());
    }
    for c in all.living() {
        if source.is_exact(c.id).await? {
            exact.insert(c.id);
        }
    }
    let new = overdue(&all, |id| exact.contains(&id));
    if !new.is_empty() {
        source.add(all.len(), new.into(), &passed).await?;
    }
    Ok(())
}

async fn widen(
    broker: &Arc<Broker>,
    lake: &Arc<Lake>,
    topic: TopicId,
    stop: &StopFlag,
) -> Result<usize, LakeError> {
    let (store, held) = (lake.store()?, JobFiles::new(broker, lake, topic));
    run(&TableJob {
        broker,
        lake,
        store,
        topic,
        term: role::term(broker),
        attempts: held.names().clone(),
        stop,
    })
    .await
}

async fn run(t: &TableJob<'_>) -> Result<usize, LakeError> {
    // `apart` has the files that cannot be read; the others are filled without them.
    let (mut apart, mut replaced, mut tries) = (BTreeSet::new(), 0, 0);
    loop {
        let image = t.broker.metadata.image();
        let is_due = |table: &&Arc<LakeTable>| is_due(t.broker, t.topic, table);
        let Some(table) = image.lake.get(&t.topic).filter(is_due) else {
            // An empty commit lets new incremental readers start from the filled files, even if no more rows come.
            if replaced > 0 {
                t.commit(Change::default()).await?;
            }
            return Ok(replaced);
        };
        t.check_charge()?;
        let format = format_of(t.broker, t.topic);
        let all = format.marked(&columns::of_table(table));
        let files = record::files(&t.store, table).await?.into_iter().filter(is_ours);
        let is_lacking = |f: &DataFile| !apart.contains(&f.path) && !to_fill(&format, &all, f).is_empty();
        let some = for_one_commit(files.filter(is_lacking));
        columns::upgrade_for(t.broker, &format).await?;
        let (mut change, mut unfit) = (Change::default(), Observed::default());
        let registry = schemas::of_table(t.broker, t.lake, t.topic);
        let filler =
            Filler { broker: t.broker, registry, store: &t.store, attempts: &t.attempts, stop: t.stop };
        let mut filled = filler.fill(&some, &all, &format);
        while let Some((file, done)) = filled.next().await {
            match done {
                Ok((new, more)) => {
                    unfit.add(more);
                    change.add.push(new);
                    change.remove.insert(file.path.clone());
                }
                Err(FillError::Stopped) => return Err(Stopped),
                // The file was merged meanwhile or is really gone; the next attempt shows which.
                Err(FillError::Gone(_)) if tries < TRIES => tries += 1,
                Err(e @ (FillError::Gone(_) | FillError::Parquet(..) | FillError::Arrow(..))) => {
                    let why =
                        format!("table {}: a file cannot get the columns that it lacks: {e}", table.table);
                    t.broker.metrics.lake.failed(&why);
                    t.lake.failures.keep(&image, t.topic, &why);
                    apart.insert(file.path.clone());
                }
                Err(e) => return Err(e.into()),
            }
        }
        // If older values do not fit, add a wider column and fill again, so that no reader sees a column without them.
        if columns::widen(t.broker, &t.store, t.topic, (&all, &unfit)).await? {
            continue;
        }
        let n = change.add.len();
        // Commit even without files, because columns may be waiting for a commit to get their names.
        let is_last = some.is_empty();
        if n > 0 || (is_last && apart.is_empty()) {
            match t.commit(change).await {
                Ok(true) => replaced += n,
                Ok(false) if tries < TRIES => tries += 1,
                Ok(false) => return Err(Conflict("the table changed during each attempt".into())),
                // A merge may have removed the files that were to be replaced.
                Err(e) if e != Stopped && tries < TRIES => tries += 1,
                Err(e) => return Err(e),
            }
        }
        if is_last {
            return Ok(replaced);
        }
    }
}

/// The first of these files, as many as one commit replaces.
fn for_one_commit(files: impl Iterator<Item = DataFile>) -> Vec<DataFile> {
    let mut bytes = 0;
    let some = files.take_while(|f| {
        let is_first = bytes == 0;
        bytes += f.bytes;
        is_first || bytes <= COMMIT_BYTES
    });
    some.collect()
}
