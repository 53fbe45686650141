//! The rows of a query, which are made as they are taken.
//!
//! Invariants:
//! - Dropping them stops all work for them.
//! - They hold a turn only while somebody takes them, so an open cursor or a slow client makes no other query wait.
//! - A query without tables that runs long goes on with the turn of a query of tables, so that tools can still connect.
//! - If a file is gone before the first row, the tables are loaded again. Afterwards that is an error, and no row comes twice.

use super::{Engine, Prepared, Request, Tables, execute};
use crate::error::{Result, code, fail};
use crate::memory;
use crate::values::{Ty, Value, array_of};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::physical_plan::display::DisplayableExecutionPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::StreamExt;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::DropGuard;
use tokio_util::task::AbortOnDropHandle;

const ATTEMPTS_MAX: usize = 3;
/// How long a query may hold one of the turns that are meant for the catalog.
const LIGHT_MAX: Duration = Duration::from_secs(5);

pub type Columns = Arc<[(String, Ty)]>;

/// What a query reads, for those who watch it.
#[derive(Default)]
pub struct Progress {
    /// Those of the attempt that runs, or ran last.
    pub tables: Tables,
    plan: Option<Arc<dyn ExecutionPlan>>,
}

fn scanned(plan: &Arc<dyn ExecutionPlan>) -> usize {
    let own =
        plan.metrics().and_then(|all| all.sum_by_name("bytes_scanned")).map_or(0, |bytes| bytes.as_usize());
    own + plan.children().into_iter().map(scanned).sum::<usize>()
}

impl Progress {
    /// The bytes that were read, and the most that will be.
    pub fn bytes(&self) -> (usize, usize) {
        (
            self.plan.as_ref().map_or(0, scanned),
            self.tables.values().map(|table| table.chosen_bytes.load(Relaxed)).sum(),
        )
    }
}

struct Job {
    engine: Arc<Engine>,
    request: Request,
    progress: Arc<Mutex<Progress>>,
    /// For EXPLAIN, with whether it runs the query.
    explain: Option<bool>,
    to: mpsc::Sender<RecordBatch>,
    has_sent: bool,
}

fn batch_of(columns: &[(String, Ty)], rows: &[Vec<Value<'_>>]) -> Result<RecordBatch> {
    let column = |(n, (_, ty)): (usize, &(String, Ty))| {
        Ok((
            n.to_string(),
            array_of(*ty, &Vec::from_iter(rows.iter().map(|row| row.get(n).cloned().unwrap_or_default())))?,
        ))
    };
    Ok(RecordBatch::try_from_iter(columns.iter().enumerate().map(column).collect::<Result<Vec<_>>>()?)?)
}

impl Job {
    async fn attempt(&mut self, Prepared { planned, tables, .. }: Prepared) -> Result<()> {
        let (plan, context) =
            execute::physical(&self.engine, planned.plan, &tables, planned.row_bytes).await?;
        *self.progress.lock() = Progress { tables: tables.clone(), plan: Some(plan.clone()) };
        if self.explain != Some(false) {
            let mut batches = execute_stream(plan.clone(), context)?;
            while let Some(batch) = batches.next().await.transpose()? {
                if self.explain.is_none() && batch.num_rows() > 0 {
                    self.has_sent = true;
                    // Fails only if the rows were dropped, which also ends this task.
                    drop(self.to.send(batch).await);
                }
            }
        }
        if let Some(has_run) = self.explain {
            let shown = if has_run {
                DisplayableExecutionPlan::with_metrics(&*plan)
            } else {
                DisplayableExecutionPlan::new(&*plan)
            };
            let lines = Vec::from_iter(shown.indent(false).to_string().lines().map(|line| vec![line.into()]));
            drop(self.to.send(batch_of(&[(String::new(), Ty::Text)], &lines)?).await);
        }
        Ok(())
    }

    async fn run(mut self, first: Prepared) -> Result<()> {
        let columns = first.planned.columns.clone();
        let mut done = self.attempt(first).await;
        for _ in 1..ATTEMPTS_MAX {
            if self.has_sent || !done.as_ref().is_err_and(|e| e.code == code::TRY_AGAIN) {
                break;
            }
            let again = self.engine.prepare(&self.request).await?;
            if again.planned.columns != columns {
                fail!(TRY_AGAIN, "the table's columns have changed during the query");
            }
            done = self.attempt(again).await;
        }
        // The plan holds memory of the pool.
        self.progress.lock().plan = None;
        done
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
            done = &mut work, if is_running => return done,
            // The rows were dropped during a pause, which also ends this task.
            else => std::future::pending().await,
        }
    }
}

struct Feed {
    engine: Arc<Engine>,
    is_heavy: bool,
    may_run: watch::Sender<bool>,
    /// Until the first rows are asked for.
    job: Option<(Job, Prepared)>,
    task: Option<AbortOnDropHandle<Result<()>>>,
    batches: mpsc::Receiver<RecordBatch>,
    /// With the time when it began.
    turn: Option<(OwnedSemaphorePermit, Instant)>,
    _cancel: DropGuard,
}

impl Feed {
    /// Waits for a turn and then for the next batch; `None` when the job has ended.
    async fn receive(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            let since = match &self.turn {
                Some((_, since)) => *since,
                None => {
                    let turn = self.engine.turn(self.is_heavy).await?;
                    self.may_run.send_replace(true);
                    self.turn.insert((turn, Instant::now())).1
                }
            };
            if let Some((job, first)) = self.job.take() {
                self.task = Some(self.engine.spawn(pausing(job.run(first), self.may_run.subscribe())));
            }
            tokio::select! {
                biased;
                () = sleep_until(since + LIGHT_MAX), if !self.is_heavy => {
                    self.may_run.send_replace(false);
                    (self.is_heavy, self.turn) = (true, None);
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
    feed: Option<Box<Feed>>,
    ahead: Option<RecordBatch>,
}

impl Rows {
    pub fn of(columns: Vec<(String, Ty)>, rows: &[Vec<Value<'_>>]) -> Result<Rows> {
        Ok(Rows {
            ahead: Some(batch_of(&columns, rows)?),
            columns: columns.into(),
            progress: Arc::default(),
            feed: None,
        })
    }

    /// With `explain`, the lines of the plan, and whether it is run first.
    pub fn new(engine: &Arc<Engine>, request: Request, prepared: Prepared, explain: Option<bool>) -> Rows {
        let columns = if explain.is_some() {
            vec![("QUERY PLAN".into(), Ty::Text)]
        } else {
            prepared.planned.columns.clone()
        };
        let ((to, batches), progress, _cancel) =
            (mpsc::channel(1), Arc::<Mutex<Progress>>::default(), request.env.cancel.clone().drop_guard());
        let (job, is_heavy) = (
            Job { engine: engine.clone(), request, progress: progress.clone(), explain, to, has_sent: false },
            !prepared.tables.is_empty(),
        );
        let feed = Feed {
            engine: engine.clone(),
            is_heavy,
            may_run: watch::Sender::new(true),
            job: Some((job, prepared)),
            task: None,
            batches,
            turn: None,
            _cancel,
        };
        Rows { columns: columns.into(), progress, feed: Some(Box::new(feed)), ahead: None }
    }

    /// At least one row and at most `most`, or `None` at the end.
    pub async fn next(&mut self, most: usize) -> Result<Option<RecordBatch>> {
        if self.ahead.is_none()
            && let Some(feed) = &mut self.feed
        {
            self.ahead = feed.receive().await?;
            match (&self.ahead, &mut feed.task) {
                (Some(batch), _) if batch.get_array_memory_size() > 4 * crate::limits::BATCH_BYTES => {
                    memory::check()?
                }
                (None, Some(task)) => (task.await, self.feed = None).0??,
                _ => {}
            }
        }
        let Some(batch) = self.ahead.take().filter(|batch| batch.num_rows() > 0) else { return Ok(None) };
        let taken = most.min(batch.num_rows());
        self.ahead = (taken < batch.num_rows()).then(|| batch.slice(taken, batch.num_rows() - taken));
        Ok(Some(batch.slice(0, taken)))
    }

    /// Lets other queries run until rows are asked for again.
    pub fn rest(&mut self) {
        self.feed.iter_mut().for_each(|feed| feed.turn = None);
    }
}
