//! The rows of a query, which are made as they are taken.
//!
//! A *turn* is a permit to run, of which there are few. *Heavy* turns are for queries that read the lake's tables, and *light*
//! ones for the others, such as those of `pg_catalog`.
//!
//! Invariants:
//! - Dropping them stops all work for them.
//! - They hold a turn only while somebody takes them, so an open cursor or a slow client makes no other query wait.
//! - A query without tables that runs long goes on with the turn of a query of tables, so that tools can still connect.
//! - If a file is gone before the first row, the tables are loaded again. Afterwards that is an error, and no row comes twice.

use super::{Engine, PreparedQuery, QueryRequest, Tables, execute};
use crate::error::{Result, code, fail};
use crate::memory;
use crate::plan::ResultColumn;
use crate::values::{Ty, Value, array_of};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::StreamExt;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::DropGuard;
use tokio_util::task::AbortOnDropHandle;

const ATTEMPTS_MAX: usize = 3;
/// How long a query may hold a light turn.
const LIGHT_MAX: Duration = Duration::from_secs(5);

pub type Columns = Arc<[ResultColumn]>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Explain {
    Plan,
    /// Runs the query, and shows the plan with its metrics.
    Analyze,
}

pub struct ScannedBytes {
    pub read: usize,
    /// The most that will be read.
    pub chosen: usize,
}

/// What a query reads, for those who watch it.
#[derive(Default)]
pub struct Progress {
    /// Those of the attempt that runs, or ran last.
    pub tables: Tables,
    constant_views: BTreeMap<String, String>,
    plan: Option<Arc<dyn ExecutionPlan>>,
}

fn scanned(plan: &Arc<dyn ExecutionPlan>) -> usize {
    let of_node = plan
        .metrics()
        .and_then(|metrics| metrics.sum_by_name("bytes_scanned"))
        .map_or(0, |bytes| bytes.as_usize());
    of_node + plan.children().into_iter().map(scanned).sum::<usize>()
}

impl Progress {
    pub fn bytes(&self) -> ScannedBytes {
        ScannedBytes {
            read: self.plan.as_ref().map_or(0, scanned),
            chosen: self.tables.values().map(|table| table.chosen_bytes.load(Relaxed)).sum(),
        }
    }
}

struct QueryJob {
    engine: Arc<Engine>,
    request: QueryRequest,
    progress: Arc<Mutex<Progress>>,
    explain: Option<Explain>,
    sender: mpsc::Sender<RecordBatch>,
    has_sent: bool,
}

fn batch_of(columns: &[ResultColumn], rows: &[Vec<Value<'_>>]) -> Result<RecordBatch> {
    let column = |(index, ResultColumn { ty, .. }): (usize, &ResultColumn)| {
        let values = Vec::from_iter(rows.iter().map(|row| row.get(index).cloned().unwrap_or_default()));
        Ok((index.to_string(), array_of(*ty, &values)?))
    };
    Ok(RecordBatch::try_from_iter(columns.iter().enumerate().map(column).collect::<Result<Vec<_>>>()?)?)
}

impl QueryJob {
    /// Runs the plan once, and sends its rows, or for EXPLAIN its lines.
    async fn attempt(
        &mut self,
        PreparedQuery { planned, tables, constant_views, .. }: PreparedQuery,
    ) -> Result<()> {
        let (plan, context) =
            execute::physical(&self.engine, planned, &tables, super::rule_set(&self.request.env)).await?;
        *self.progress.lock() = Progress { tables: tables.clone(), constant_views, plan: Some(plan.clone()) };

        if self.explain != Some(Explain::Plan) {
            let mut batches = execute_stream(plan.clone(), context)?;
            while let Some(batch) = batches.next().await.transpose()? {
                if self.explain.is_none() && batch.num_rows() > 0 {
                    // Fails on an Arrow type that `Value` cannot read, which the client would otherwise get as nulls.
                    batch.columns().iter().try_for_each(|column| Value::check_readable(column))?;
                    self.has_sent = true;
                    // Fails only if the rows were dropped, which also ends this task.
                    drop(self.sender.send(batch).await);
                }
            }
        }

        if let Some(explain) = self.explain {
            let shown = if explain == Explain::Analyze {
                DisplayableExecutionPlan::with_metrics(&*plan)
            } else {
                DisplayableExecutionPlan::new(&*plan)
            };
            let lines = Vec::from_iter(shown.indent(false).to_string().lines().map(|line| vec![line.into()]));
            let column = ResultColumn { name: String::new(), ty: Ty::Text };
            drop(self.sender.send(batch_of(&[column], &lines)?).await);
        }
        Ok(())
    }

    /// Plans again if a file is gone, as after a compaction, but only while no row was sent.
    async fn run(mut self, first: PreparedQuery) -> Result<()> {
        let columns = first.planned.columns.clone();
        let mut result = self.attempt(first).await;
        for _ in 1..ATTEMPTS_MAX {
            // `TRY_AGAIN` is the code for a file that the store no longer has.
            if self.has_sent || !result.as_ref().is_err_and(|error| error.code == code::TRY_AGAIN) {
                break;
            }
            let again = self.engine.prepare(&self.request).await?;
            if again.planned.columns != columns {
                fail!(TRY_AGAIN, "the table's columns have changed during the query");
            }
            result = self.attempt(again).await;
        }

        // The plan holds memory of the pool.
        self.progress.lock().plan = None;
        result
    }
}

/// Does `work` only while `may_run` is true. That stops all of a query without tables, because it has one stream.
async fn pausing<T>(work: impl Future<Output = T>, mut may_run: watch::Receiver<bool>) -> T {
    let mut work = std::pin::pin!(work);
    loop {
        let is_running = *may_run.borrow_and_update();
        tokio::select! {
            biased;
            Ok(()) = may_run.changed() => {}
            result = &mut work, if is_running => return result,
            // The rows were dropped during a pause, which also ends this task.
            else => std::future::pending().await,
        }
    }
}

struct Turn {
    _permit: OwnedSemaphorePermit,
    since: Instant,
}

/// The taker's end of a job.
struct BatchFeed {
    engine: Arc<Engine>,
    is_heavy: bool,
    is_super_user: bool,
    may_run: watch::Sender<bool>,
    /// Until the first rows are asked for.
    job: Option<(QueryJob, PreparedQuery)>,
    task: Option<AbortOnDropHandle<Result<()>>>,
    batches: mpsc::Receiver<RecordBatch>,
    turn: Option<Turn>,
    _cancel: DropGuard,
}

impl BatchFeed {
    /// Waits for a turn and then for the next batch; `None` when the job has ended.
    async fn receive(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            let since = match &self.turn {
                Some(turn) => turn.since,
                None => {
                    let turn = self.engine.turn(self.is_heavy, self.is_super_user).await?;
                    self.may_run.send_replace(true);
                    self.turn.insert(Turn { _permit: turn, since: Instant::now() }).since
                }
            };

            if let Some((job, first)) = self.job.take() {
                self.task = Some(self.engine.spawn(pausing(job.run(first), self.may_run.subscribe())));
            }

            // A light query that takes long is paused until it has a heavy turn.
            tokio::select! {
                biased;
                () = sleep_until(since + LIGHT_MAX), if !self.is_heavy => {
                    self.may_run.send_replace(false);
                    self.is_heavy = true;
                    self.turn = None;
                }
                batch = self.batches.recv() => return Ok(batch),
            }
        }
    }
}

pub struct Rows {
    pub columns: Columns,
    pub progress: Arc<Mutex<Progress>>,
    /// `None` at the end.
    feed: Option<Box<BatchFeed>>,
    /// Rows that were received, and not yet taken.
    ahead: Option<RecordBatch>,
}

impl Rows {
    /// Rows that are known already, such as those of SHOW. They need no turn.
    pub fn of(columns: Vec<ResultColumn>, rows: &[Vec<Value<'_>>]) -> Result<Rows> {
        Ok(Rows {
            ahead: Some(batch_of(&columns, rows)?),
            columns: columns.into(),
            progress: Arc::default(),
            feed: None,
        })
    }

    /// With `explain`, the rows are the lines of the plan.
    pub fn new(
        engine: &Arc<Engine>,
        request: QueryRequest,
        prepared: PreparedQuery,
        explain: Option<Explain>,
    ) -> Rows {
        let columns = if explain.is_some() {
            vec![ResultColumn { name: "QUERY PLAN".into(), ty: Ty::Text }]
        } else {
            prepared.planned.columns.clone()
        };

        let (sender, batches) = mpsc::channel(1);
        let progress = Progress {
            tables: prepared.tables.clone(),
            constant_views: prepared.constant_views.clone(),
            plan: None,
        };
        let progress = Arc::new(Mutex::new(progress));
        let is_super_user = request.env.is_super_user;
        // Dropping the rows fires this token, which stops what an aborted task would not: subqueries and `pg_sleep`.
        let _cancel = request.env.cancel.clone().drop_guard();
        let job = QueryJob {
            engine: engine.clone(),
            request,
            progress: progress.clone(),
            explain,
            sender,
            has_sent: false,
        };
        let is_heavy = !prepared.tables.is_empty();

        let feed = BatchFeed {
            engine: engine.clone(),
            is_heavy,
            is_super_user,
            may_run: watch::Sender::new(true),
            job: Some((job, prepared)),
            task: None,
            batches,
            turn: None,
            _cancel,
        };
        Rows { columns: columns.into(), progress, feed: Some(Box::new(feed)), ahead: None }
    }

    /// At least one row and at most `rows_max`, or `None` at the end.
    pub async fn next(&mut self, rows_max: usize) -> Result<Option<RecordBatch>> {
        if self.ahead.is_none()
            && let Some(feed) = &mut self.feed
        {
            self.ahead = feed.receive().await?;
            match (&self.ahead, &mut feed.task) {
                // DataFusion's pool does not count this batch, so after a very large one the process's memory is checked.
                (Some(batch), _) if batch.get_array_memory_size() > 4 * crate::limits::BATCH_BYTES => {
                    memory::check()?
                }
                // The job has ended, and only its task knows whether it has failed.
                (None, Some(task)) => {
                    let ended = task.await;
                    self.feed = None;
                    ended??
                }
                _ => {}
            }
        }

        let Some(batch) = self.ahead.take().filter(|batch| batch.num_rows() > 0) else { return Ok(None) };
        let taken = rows_max.min(batch.num_rows());
        self.ahead = (taken < batch.num_rows()).then(|| batch.slice(taken, batch.num_rows() - taken));
        Ok(Some(batch.slice(0, taken)))
    }

    /// The names on which a principal needs Read for these rows.
    pub fn topics_for(&self, principal: &str) -> BTreeSet<String> {
        let progress = self.progress.lock();
        let of_others =
            progress.constant_views.iter().filter(|(_, creator)| *creator != principal).map(|(key, _)| key);
        progress.tables.values().map(|table| &table.topic).chain(of_others).cloned().collect()
    }

    /// Lets other queries run until rows are asked for again.
    pub fn release_turn(&mut self) {
        if let Some(feed) = &mut self.feed {
            feed.turn = None;
        }
    }
}
