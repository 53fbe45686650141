//! DataFusion's side: its settings, and the way from a plan to a stream of batches.

use super::{Bounds, Engine, Tables};
use crate::error::{Error, Result, code};
use crate::limits::BATCH_BYTES;
use crate::plan::SubqueryRunner;
use datafusion::common::ScalarValue;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SessionState, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::{ExecutionPlan, collect};
use datafusion::prelude::SessionConfig;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio_util::sync::CancellationToken;

const BATCH_ROWS_MAX: usize = 8_192;
/// The cache of Parquet footers and page indexes gets the pool's size divided by this, in addition to the pool.
const FOOTERS_PART: usize = 8;
const POOL_BYTES_PER_STREAM: usize = 64 << 20;

/// DataFusion's state for all queries, with a memory pool of `pool_bytes`. It has no catalog, functions or file formats,
/// because plans come with all that they use.
pub(super) fn state(bounds: &Bounds, pool_bytes: usize) -> Result<SessionState> {
    let mode = bounds
        .spill_dir
        .clone()
        .map_or(DiskManagerMode::OsTmpDirectory, |dir| DiskManagerMode::Directories(vec![dir]));
    let runtime = RuntimeEnvBuilder::new()
        .with_memory_pool(Arc::new(super::pool::Pool::new(pool_bytes)))
        .with_disk_manager_builder(
            DiskManagerBuilder::default().with_mode(mode).with_max_temp_directory_size(bounds.spill_bytes),
        )
        .with_metadata_cache_limit(pool_bytes / FOOTERS_PART);

    let mut config = SessionConfig::new().with_create_default_catalog_and_schema(false);
    let options = config.options_mut();
    // Each stream of a sort or a grouping needs room of its own.
    options.execution.target_partitions =
        options.execution.target_partitions.min(pool_bytes / POOL_BYTES_PER_STREAM).max(1);
    options.execution.sort_spill_reservation_bytes =
        options.execution.sort_spill_reservation_bytes.min(pool_bytes / 32);

    // That rule loses columns below windows and joins.
    options.optimizer.enable_leaf_expression_pushdown = false;
    // That rule reads too few rows for a LIMIT if one window looks ahead into another that does.
    options.optimizer.enable_window_limits = false;
    // That check also compares whether columns can be null, on which DataFusion's two planners do not always agree.
    options.execution.skip_physical_aggregate_schema_check = true;

    let mut rules = PhysicalOptimizer::new().rules;
    // Without this rule, DataFusion can lose the ORDER BY of a query that has a scalar subquery.
    rules.insert(0, Arc::new(super::order::KeepOrder));
    Ok(SessionStateBuilder::new()
        .with_physical_optimizer_rules(rules)
        .with_config(config)
        .with_runtime_env(runtime.build_arc()?)
        .build())
}

/// With `is_small`, the query runs in one stream, which is faster for few rows, such as those of `pg_catalog`.
fn state_for(engine: &Engine, is_small: bool) -> SessionState {
    let mut state = engine.state.clone();
    if is_small {
        state.config_mut().options_mut().execution.target_partitions = 1;
    }
    state
}

/// The physical plan, and what it is run with. `row_bytes` is a guess at what the query's expressions add
/// to each row of its tables.
pub(super) async fn physical(
    engine: &Engine,
    plan: LogicalPlan,
    tables: &Tables,
    row_bytes: usize,
) -> Result<(Arc<dyn ExecutionPlan>, Arc<TaskContext>)> {
    let state = state_for(engine, tables.is_empty());
    let (logical, mut state) = engine.run_blocking(move || Ok((state.optimize(&plan)?, state))).await?;
    let mut plan = state.query_planner().create_physical_plan(&logical, &state).await?;

    // Only a scan knows how large its rows are, and some nodes take the size of their batches when they are planned.
    let row_bytes =
        tables.values().map(|table| table.row_bytes.load(Relaxed)).fold(row_bytes, usize::saturating_add);
    let batch_rows = (BATCH_BYTES / row_bytes.max(1)).max(1);
    if batch_rows < BATCH_ROWS_MAX {
        state.config_mut().options_mut().execution.batch_size = batch_rows;
        // Planning a scan adds the bytes of its files to this counter, so the second plan would count them twice.
        tables.values().for_each(|table| table.chosen_bytes.store(0, Relaxed));
        plan = state.query_planner().create_physical_plan(&logical, &state).await?;
    }

    // Each scan gets a node above it that yields the CPU and checks the memory after each batch.
    Ok((super::yields::above_scans(plan)?, state.task_ctx()))
}

/// Runs the subqueries that cannot become joins: the plan calls it for each different set of the outer row's values.
/// Each plan that it gets has one row and one column.
pub(super) fn runner(engine: Arc<Engine>, cancel: CancellationToken) -> SubqueryRunner {
    Arc::new(move |plan| {
        let state = state_for(&engine, true);
        let run = async {
            let batches = collect(state.create_physical_plan(&plan).await?, state.task_ctx()).await?;
            let column =
                batches.iter().find(|batch| batch.num_rows() > 0).and_then(|batch| batch.columns().first());
            let column = column.ok_or_else(|| Error::internal("a subquery has no value"))?;
            Ok(ScalarValue::try_from_array(column, 0)?.compacted())
        };

        // The caller is a scalar function, which cannot await.
        let result = tokio::task::block_in_place(|| engine.workers.block_on(cancel.run_until_cancelled(run)));
        result.unwrap_or_else(|| Err(Error::new(code::CANCELLED, "the statement was cancelled")))
    })
}
