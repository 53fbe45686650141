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

use super::merge::{Change, MergeJob};
use crate::cluster::questions::Question;
use crate::cluster::role;
use crate::columns::{self, format_of};
use crate::write::unproposed::JobFiles;
use crate::{Lake, record};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::{self, BoxStream};
use lipno_broker::broker::Broker;
use lipno_broker::peer::ask::{self, SOON};
use metadata::LakeTable;
use protocol::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tiering::LakeError::{self, Conflict, Retry, Stopped};
use tiering::columns::learn::Registry;
use tiering::columns::{Column, ColumnSource, Columns, Format, Observed, overdue};
use tiering::iceberg::manifest::DataFile;
use tiering::layout;
use tiering::pool::{Pool, StopFlag};
use tiering::rewrite::fill::{FillError, Wanted, fill};
use tiering::store::Store;
use tiering::write::convert::Attempts;

/// The largest table, in bytes of data files, in which new rows wait for the older files to be filled.
pub const WAIT_BYTES: i64 = 4 << 30;
/// Bytes of files that one commit replaces.
const COMMIT_BYTES: i64 = 1 << 30;
/// The most files that are filled at once, and their bytes. A small file costs little more than the wait for the store.
const AT_ONCE: (usize, i64) = (16, 16 << 20);
/// Why a version was not stored if the table's older files need another column first. It is retried and is no failure.
const WIDER: &str = "a column has just got a wider type";
/// The most retries after files were merged while they were being filled.
const TRIES: usize = 8;

/// The table's columns that a file lacks.
pub fn lacking(all: &Columns, f: &DataFile) -> Vec<Column> {
    all.lacking(|id| f.value_counts.contains_key(&id)).into_iter().cloned().collect()
}

/// Like `lacking`, but only the columns that the topic's format fills.
fn to_fill(format: &Format, all: &Columns, f: &DataFile) -> Vec<Column> {
    let mut lacks = lacking(all, f);
    if !lacks.is_empty() {
        let left_out = format.leaves_out(all);
        lacks.retain(|c| !left_out.contains(&c.id));
    }
    lacks
}

/// Whether some files may lack a column that they should have. The table of a deleted topic stays as it is, because its format is
/// no longer known.
pub fn is_due(broker: &Broker, topic: TopicId, t: &LakeTable) -> bool {
    if broker.topics.by_id(topic).is_none() {
        return false;
    }
    if t.metadata.is_empty() || t.dropped || !t.columns.iter().any(|c| c.open && !c.retired) {
        return false;
    }
    let all = columns::of_table(t);
    let left_out = format_of(broker, topic).leaves_out(&all);
    all.living().any(|c| c.is_open && !left_out.contains(&c.id))
}

/// Has the owner fill the older files of a small table before rows are committed. Returns true if some files still lack a column
/// and the new rows must be shown anyway.
pub async fn before_rows(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId) -> Result<bool, LakeError> {
    let record = || broker.metadata.image().lake.get(&topic).cloned();
    let is_due = |t: &Arc<LakeTable>| is_due(broker, topic, t);
    let Some(table) = record().filter(is_due) else { return Ok(false) };
    let metadata = record::metadata(&*lake.store()?, &table).await?;
    if metadata.bytes() > WAIT_BYTES {
        return Ok(true);
    }
    loop {
        let filled = match metadata::lake::owners::owner(&broker.metadata.image(), topic) {
            Some(owner) if owner == broker.me => {
                // Start from the main runtime, because a thread gets no higher priority than its parent, and that of commits is
                // low.
                let (b, l) = (broker.clone(), lake.clone());
                let filled = lake.runtime.spawn(async move { fill_here(&b, &l, topic).await });
                filled.await.unwrap_or(Filled::Elsewhere)
            }
            Some(owner) => ask::one(broker, owner, &Question::Fill { topic }, 3 * SOON)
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

async fn fill_here(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId) -> Filled {
    let term = role::term(broker);
    match on_a_thread(broker, lake, &lake.fills, topic).await {
        Ok(_) => Filled::Done,
        Err(why) if why != Stopped && role::is_in_charge(broker, topic, term) => {
            Filled::Failed(why.to_string())
        }
        Err(_) => Filled::Elsewhere,
    }
}

/// Fills a table's files because another broker's rows wait for that. The fill continues after the answer `Busy`.
pub async fn for_another(broker: &Arc<Broker>, lake: &Arc<Lake>, topic: TopicId) -> Filled {
    if !role::owns(broker, topic) {
        return Filled::Elsewhere;
    }
    // On a timeout, a fill that has begun continues on its own thread, and one that still waits for a slot is dropped.
    tokio::time::timeout(SOON, fill_here(broker, lake, topic)).await.unwrap_or(Filled::Busy)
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
    let source = columns::TableColumns { broker: broker.clone(), lake: lake.clone(), topic };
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
    run(&MergeJob {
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

async fn run(t: &MergeJob<'_>) -> Result<usize, LakeError> {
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
        let registry = crate::schemas::of_table(t.broker, t.lake, t.topic);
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

/// A file with another name is never touched.
fn is_ours(file: &DataFile) -> bool {
    layout::successor(&file.path, 0).is_some()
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

/// Splits files into the groups that are filled at once, keeping their order.
fn groups(mut files: &[DataFile]) -> impl Iterator<Item = &[DataFile]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let small = files.iter().take(AT_ONCE.0).take_while(|f| {
            bytes += f.bytes;
            bytes <= AT_ONCE.1
        });
        files.split_off(..small.count().max(1))
    })
}

/// What storing filled files takes.
struct Filler<'a> {
    broker: &'a Broker,
    registry: Option<Arc<dyn Registry>>,
    store: &'a Arc<Store>,
    attempts: &'a Attempts,
    stop: &'a StopFlag,
}

impl Filler<'_> {
    /// Stores each file again with the columns that it lacks. Yields it with its successor and the values that do not fit.
    fn fill<'a>(
        &'a self,
        files: &'a [DataFile],
        all: &'a Columns,
        format: &'a Format,
    ) -> BoxStream<'a, (&'a DataFile, Result<(DataFile, Observed), FillError>)> {
        let one = move |file: &'a DataFile| async move {
            let path = self
                .store
                .path_of(&file.path)
                .and_then(|path| layout::successor(&path, crate::random(self.broker)));
            let path = path.unwrap_or_default();
            let wanted = Wanted {
                table: all,
                lacking: to_fill(format, all, file),
                format,
                registry: self.registry.clone(),
            };
            (file, fill(file, &path, &wanted, self.store, self.attempts, self.stop).await)
        };
        let groups: Vec<_> = groups(files).map(|group| join_all(group.iter().map(one))).collect();
        stream::iter(groups).then(std::convert::identity).flat_map(stream::iter).boxed()
    }
}

/// Fills files that are about to be committed with the columns that were added while they were written.
pub async fn complete(
    (broker, lake): (&Arc<Broker>, &Arc<Lake>),
    store: &Arc<Store>,
    topic: TopicId,
    table: &LakeTable,
    files: Vec<DataFile>,
    attempts: &Attempts,
) -> Result<Vec<DataFile>, LakeError> {
    if broker.topics.by_id(topic).is_none() {
        return Ok(files);
    }
    let format = format_of(broker, topic);
    let all = format.marked(&columns::of_table(table));
    let is_lacking = |f: &&DataFile| !to_fill(&format, &all, f).is_empty();
    let due: Vec<DataFile> = files.iter().filter(is_lacking).filter(|f| is_ours(f)).cloned().collect();
    if !due.is_empty() {
        columns::upgrade_for(broker, &format).await?;
    }
    let (mut successors, mut unfit) = (BTreeMap::new(), Observed::default());
    let filler = Filler {
        broker,
        registry: crate::schemas::of_table(broker, lake, topic),
        store,
        attempts,
        stop: &StopFlag::default(),
    };
    let mut filled = filler.fill(&due, &all, &format);
    while let Some((file, done)) = filled.next().await {
        let (new, more) = done.map_err(|e| Retry(e.to_string()))?;
        unfit.add(more);
        successors.insert(&file.path, new);
    }
    if columns::widen(broker, store, topic, (&all, &unfit)).await? {
        return Err(Conflict(WIDER.into()));
    }
    Ok(files.into_iter().map(|f| successors.remove(&f.path).unwrap_or(f)).collect())
}
