//! Runs queries: loads what a plan needs, and gives it to DataFusion within the bounds of memory and turns.
//!
//! Invariant: parsing, planning, running and encoding happen on threads at nice 10, so that neither the sockets' thread nor a
//! broker on the same machine waits for a query.

mod execute;
mod order;
mod pool;
mod rows;
mod sources;
mod yields;

pub use rows::{Columns, Progress, Rows};

use crate::error::{Error, Result, code, fail};
use crate::functions::Env;
use crate::lake::broker::Login;
use crate::lake::{Lake, Table};
use crate::limits::{STACK_BYTES, WAITING_MAX};
use crate::plan::{self, Context, Need, Planned, Typed};
use crate::session::registry::Sessions;
use crate::views::Views;
use crate::{clock, memory};
use datafusion::execution::SessionState;
use parking_lot::Mutex;
use sqlparser::ast::Query;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::task::AbortOnDropHandle;

const NICE: i32 = 10;
/// Statements that are parsed or planned at once.
const THINKING_MAX: usize = 8;

/// The bounds that flags set.
#[derive(Clone, Debug, clap::Args)]
pub struct Bounds {
    /// Memory for sorts, joins and groupings of all queries [default: a quarter of the machine's or the cgroup's, 2 GiB at most]
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(32 << 20..))]
    pub memory: Option<u64>,
    /// Folder for what does not fit into that memory [default: the system's for temporary files]
    #[arg(long, value_name = "DIR")]
    pub spill_dir: Option<PathBuf>,
    /// The most that this folder gets
    #[arg(long, value_name = "BYTES", default_value_t = 10 << 30)]
    pub spill_bytes: u64,
    /// Queries that run at once; 64 more wait
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    pub queries: u16,
    /// The longest that a statement may take; statement_timeout can only lower it
    #[arg(long, value_name = "MS", default_value_t = 600_000, value_parser = clap::value_parser!(u64).range(1..=3_000_000))]
    pub timeout_ms: u64,
}

/// Tables by their names in a statement.
pub type Tables = BTreeMap<String, Arc<Table>>;

/// A query with all that it needs to be planned, also a second time.
#[derive(Clone)]
pub struct Request {
    pub query: Arc<Query>,
    pub login: Arc<Login>,
    pub env: Env,
    pub parameters: Vec<Typed>,
    /// As in `Context`.
    pub since: BTreeMap<i32, i64>,
    /// The tables that a transaction has seen, if it is to see them so again.
    pub pinned: Option<Arc<Mutex<Tables>>>,
}

pub struct Prepared {
    pub planned: Planned,
    pub tables: Tables,
    /// All tables and views that it reads.
    pub names: Vec<String>,
    pub reads_catalog: bool,
}

pub struct Engine {
    pub lake: Lake,
    pub views: Views,
    pub sessions: Arc<Sessions>,
    pub bounds: Bounds,
    workers: Handle,
    state: SessionState,
    thinking: Arc<Semaphore>,
    /// For queries of tables and long ones, and for the others, so that tools can connect and browse while the first are busy.
    turns: [Arc<Semaphore>; 2],
    waiting: Semaphore,
}

pub fn workers() -> std::io::Result<Runtime> {
    // Lowering a priority needs no right. If it fails all the same, queries only compete on equal terms.
    let lower = || rustix::process::setpriority_process(Some(rustix::thread::gettid()), NICE).unwrap_or(());
    Builder::new_multi_thread()
        .thread_name("query")
        .thread_stack_size(STACK_BYTES)
        .max_blocking_threads(64)
        .on_thread_start(lower)
        .enable_all()
        .build()
}

impl Engine {
    pub fn new(lake: Lake, views: Views, bounds: Bounds, workers: Handle) -> Result<Arc<Engine>> {
        let state = execute::state(&bounds, memory::pool_bytes(bounds.memory))?;
        let (sessions, turns) = (
            Arc::new(Sessions::new(clock::now_micros())),
            [0, 1].map(|_| Arc::new(Semaphore::new(bounds.queries.into()))),
        );
        Ok(Arc::new(Engine {
            lake,
            views,
            sessions,
            bounds,
            workers,
            state,
            thinking: Semaphore::new(THINKING_MAX).into(),
            turns,
            waiting: Semaphore::new(WAITING_MAX),
        }))
    }

    /// Runs on the workers until it is dropped.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> AbortOnDropHandle<T> {
        AbortOnDropHandle::new(self.workers.spawn(work))
    }

    /// For work that cannot be interrupted, and so must not hold up a worker.
    pub async fn think<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let turn = self.thinking.clone().acquire_owned().await;
        self.workers.spawn_blocking(move || (work(), turn).0).await?
    }

    async fn turn(&self, is_heavy: bool) -> Result<OwnedSemaphorePermit> {
        let [heavy, light] = &self.turns;
        let Ok(_place) = self.waiting.try_acquire() else {
            fail!(TOO_MANY_QUERIES, "{WAITING_MAX} queries are waiting already: try again later")
        };
        if is_heavy { heavy } else { light }.clone().acquire_owned().await.map_err(Error::internal)
    }

    pub fn context(self: &Arc<Self>, env: Env, parameters: Vec<Typed>) -> Context {
        let runner = execute::runner(self.clone(), env.cancel.clone());
        Context { env: Arc::new(env), sources: BTreeMap::new(), parameters, since: BTreeMap::new(), runner }
    }

    /// Loads the query's tables as they are now, and plans it.
    pub async fn prepare(self: &Arc<Self>, request: &Request) -> Result<Prepared> {
        let mut cx = Context {
            since: request.since.clone(),
            ..self.context(request.env.clone(), request.parameters.clone())
        };
        let mut loader = sources::Loader::new(self, request);
        loop {
            let (query, own) = (request.query.clone(), cx.clone());
            match self.think(move || plan::plan(&query, &own)).await? {
                Ok(planned) => {
                    return Ok(Prepared {
                        planned,
                        tables: loader.tables,
                        names: cx.sources.into_keys().collect(),
                        reads_catalog: cx.env.catalog.is_some(),
                    });
                }
                Err(Need::Source(name)) => drop(cx.sources.insert(name.clone(), loader.source(&name).await)),
                Err(Need::Catalog { with_columns })
                    if cx.env.catalog.as_ref().is_none_or(|catalog| with_columns && !catalog.has_columns) =>
                {
                    cx.env = Arc::new(Env {
                        catalog: Some(Arc::new(loader.catalog(with_columns).await?)),
                        ..request.env.clone()
                    });
                }
                Err(need) => return Err(Error::new(code::INTERNAL, format!("{need:?} is loaded already"))),
            }
        }
    }
}
