//! Runs a subquery that cannot become a join, for a whole batch of outer rows at once.
//!
//! The outer values become a small table, the *domain*, with a number for each row. A *bound* plan has the rows that the
//! subquery's plan has for each row of the domain, each with that row's number and values. As the subquery is a function, it
//! runs only for rows that reach it, also under a CASE.

use super::risk::SUBQUERY;
use super::select::with_window;
use super::subquery::{placeholders, sides};
use super::{Planner, SubqueryRunner, TypedExpr, nodes};
use crate::error::{Error, Result, code};
use crate::functions::udf::{Arg, CallTraits, Udf};
use crate::values::Ty;
use datafusion::arrow::array::{ArrayRef, AsArray, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{concat, interleave, take_arrays};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt32Type};
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Aggregate, Expr, FetchType, Join, JoinType, Limit, LogicalPlan, LogicalPlanBuilder, SkipType, SortExpr,
    lit,
};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

/// The results that are remembered from batch to batch, and the size of one with its outer values.
const CACHED_RESULTS_MAX: usize = 10_000;
const CACHED_BYTES_MAX: usize = 2_000;
/// The domain's rows if a table's rows are sorted for each of them.
const SORTING_ROWS_MAX: usize = 256;
/// The column with the number of the domain's row, and its name on the other side of a join. The planner's names have no `#`.
const NUMBER: &str = "#row";
const OTHER_NUMBER: &str = "#other";

struct Bound {
    plan: LogicalPlan,
    /// The order of the rows for each number, which only a LIMIT needs.
    order: Vec<SortExpr>,
}

/// The domain as a plan. Its columns after `NUMBER` are named like the placeholders.
struct Domain(LogicalPlan);

fn replace_placeholders(expr: Expr, by: impl Fn(&Placeholder) -> Option<Expr>) -> Result<Expr> {
    let replace = |node: Expr| match &node {
        Expr::Placeholder(placeholder) => Ok(by(placeholder).map_or(Transformed::no(node), Transformed::yes)),
        _ => Ok(Transformed::no(node)),
    };
    Ok(expr.transform_up(replace)?.data)
}

fn on_domain<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Result<Vec<Expr>> {
    exprs
        .into_iter()
        .map(|expr| replace_placeholders(expr.clone(), |outer| Some(nodes::column(&outer.id))))
        .collect()
}

impl Domain {
    fn with_own_columns(&self, exprs: Vec<Expr>) -> Vec<Expr> {
        [exprs, nodes::columns_of(&self.0)].concat()
    }

    /// Joins the domain to `rows`, of which `number` is the number and `columns` stay.
    fn attach(
        &self,
        rows: LogicalPlan,
        number: Expr,
        columns: Vec<Expr>,
        kind: JoinType,
    ) -> Result<LogicalPlan> {
        let rows = nodes::project(rows, [columns.clone(), vec![number.alias(OTHER_NUMBER)]].concat())?;
        let joined = nodes::join(
            self.0.clone(),
            rows,
            kind,
            vec![nodes::column(NUMBER).eq(nodes::column(OTHER_NUMBER))],
        )?;
        nodes::project(joined, self.with_own_columns(columns))
    }

    fn bind(&self, plan: &LogicalPlan) -> Result<Bound> {
        let unordered = |plan| Ok(Bound { plan, order: Vec::new() });
        match plan {
            LogicalPlan::EmptyRelation(nothing) if nothing.produce_one_row => {
                return unordered(self.0.clone());
            }
            LogicalPlan::Sort(_) => {}
            _ if placeholders(plan)?.is_empty() => {
                return unordered(nodes::join(self.0.clone(), plan.clone(), JoinType::Inner, Vec::new())?);
            }
            LogicalPlan::Aggregate(grouping) => {
                return unordered(self.aggregate(grouping, nodes::columns_of(plan))?);
            }
            LogicalPlan::Join(join) => return unordered(self.join(join, nodes::columns_of(plan))?),
            LogicalPlan::Union(union) => {
                let branch = |input: &Arc<LogicalPlan>| {
                    nodes::project(self.bind(input)?.plan, self.with_own_columns(nodes::columns_of(input)))
                };
                return unordered(nodes::union(union.inputs.iter().map(branch).collect::<Result<_>>()?)?);
            }
            _ => {}
        }

        let unknown = || Error::unsupported("this kind of correlated subquery");
        let Bound { plan: input, mut order } = self.bind(plan.inputs().first().ok_or_else(unknown)?)?;
        let plan = match plan {
            LogicalPlan::Filter(filter) => nodes::filter(input, on_domain([&filter.predicate])?)?,
            LogicalPlan::Projection(projection) => nodes::project_for(
                input,
                self.with_own_columns(on_domain(&projection.expr)?),
                order.iter().map(|key| &key.expr),
            )?,
            LogicalPlan::Unnest(unnest) => LogicalPlanBuilder::new(input)
                .unnest_columns_with_options(unnest.exec_columns.clone(), unnest.options.clone())?
                .build()?,
            LogicalPlan::Sort(sort) => {
                let keys = on_domain(sort.expr.iter().map(|key| &key.expr))?;
                order = sort.expr.iter().zip(keys).map(|(key, expr)| key.with_expr(expr)).collect();
                input
            }
            LogicalPlan::Window(window) => {
                on_domain(&window.window_expr)?.into_iter().try_fold(input, window_for_each)?
            }
            LogicalPlan::Limit(limit) => limit_for_each(input, limit, order.clone())?,
            _ => return Err(unknown()),
        };
        Ok(Bound { plan, order })
    }

    fn aggregate(&self, grouping: &Aggregate, columns: Vec<Expr>) -> Result<LogicalPlan> {
        let keys = [vec![nodes::column(NUMBER)], on_domain(&grouping.group_expr)?].concat();
        let groups =
            nodes::aggregate(self.bind(&grouping.input)?.plan, keys, on_domain(&grouping.aggr_expr)?)?;
        if !grouping.group_expr.is_empty() {
            return self.attach(groups, nodes::column(NUMBER), columns, JoinType::Inner);
        }

        // Without keys there is a row also for no rows, in which a count is 0.
        let all = self.attach(groups, nodes::column(NUMBER), columns.clone(), JoinType::Left)?;
        let with_zero = |(column, aggregate): (Expr, &Expr)| {
            if nodes::is_count(aggregate) {
                nodes::coalesce(column.clone(), lit(0_i64)).alias(nodes::name_of(&column))
            } else {
                column
            }
        };
        nodes::project(
            all,
            self.with_own_columns(columns.into_iter().zip(&grouping.aggr_expr).map(with_zero).collect()),
        )
    }

    fn join(&self, join: &Join, columns: Vec<Expr>) -> Result<LogicalPlan> {
        let left = self.bind(&join.left)?.plan;
        let mut on = on_domain(&join.filter)?;
        let keeps_right = matches!(join.join_type, JoinType::Right | JoinType::Full);
        if !keeps_right && placeholders(&join.right)?.is_empty() {
            return nodes::join(left, (*join.right).clone(), join.join_type, on);
        }

        let [number, other] = [NUMBER, OTHER_NUMBER].map(nodes::column);
        let right_columns =
            [nodes::columns_of(&join.right), vec![number.clone().alias(OTHER_NUMBER)]].concat();
        let right = nodes::project(self.bind(&join.right)?.plan, right_columns)?;
        on.push(number.clone().eq(other.clone()));

        let joined = nodes::join(left, right, join.join_type, on)?;
        if keeps_right {
            self.attach(joined, nodes::coalesce(number, other), columns, JoinType::Inner)
        } else {
            nodes::project(joined, self.with_own_columns(columns))
        }
    }
}

fn window_for_each(input: LogicalPlan, window: Expr) -> Result<LogicalPlan> {
    let by_number = |mut node: Expr| {
        let Expr::WindowFunction(call) = &mut node else { return Ok(Transformed::no(node)) };
        call.params.partition_by.insert(0, nodes::column(NUMBER));
        Ok(Transformed::yes(node))
    };
    with_window(input, window.transform_up(by_number)?.data)
}

fn limit_for_each(input: LogicalPlan, limit: &Limit, order: Vec<SortExpr>) -> Result<LogicalPlan> {
    const RANK: &str = "#rank";
    let (SkipType::Literal(skip), FetchType::Literal(fetch)) =
        (limit.get_skip_type()?, limit.get_fetch_type()?)
    else {
        return Err(Error::internal("a limit is no constant"));
    };

    let columns = nodes::columns_of(&input);
    let ranked = window_for_each(input, nodes::row_number(Vec::new(), order).alias(RANK))?;
    let mut bounds = vec![nodes::column(RANK).gt(lit(skip as u64))];
    bounds.extend(fetch.map(|fetch| nodes::column(RANK).lt_eq(lit((skip + fetch) as u64))));
    nodes::project(nodes::filter(ranked, bounds)?, columns)
}

/// A subquery with one row and one column.
pub struct SubqueryPlans {
    pub whole: LogicalPlan,
    /// The same, but it stops reading once its value is known.
    pub shortened: LogicalPlan,
}

struct Dependent {
    plans: SubqueryPlans,
    domain: SchemaRef,
    runner: SubqueryRunner,
    /// For how many outer rows it runs at once.
    rows_max: usize,
    /// By the outer values. `None` where looking them up would cost as much as a run, or a run may give another result.
    cache: Option<Mutex<HashMap<Vec<u8>, ArrayRef>>>,
}

impl Dependent {
    /// With the outer values as constants, by which files are skipped.
    fn run_one(&self, outer: &[ArrayRef]) -> Result<ArrayRef> {
        let mut values = HashMap::new();
        for (field, column) in self.domain.fields().iter().skip(1).zip(outer) {
            values.insert(field.name(), lit(ScalarValue::try_from_array(column, 0)?));
        }

        let fill =
            |expr| Ok(Transformed::yes(replace_placeholders(expr, |outer| values.get(&outer.id).cloned())?));
        let batches = (self.runner)(
            self.plans.shortened.clone().transform_up(|node| node.map_expressions(fill))?.data,
        )?;
        let only = batches
            .iter()
            .find(|batch| batch.num_rows() > 0)
            .ok_or_else(|| Error::internal("a subquery has no value"))?;
        Ok(only.column(0).clone())
    }

    fn run_together(&self, outer: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let numbers: ArrayRef = Arc::new(UInt32Array::from_iter_values(0..rows as u32));
        let batch = RecordBatch::try_new(self.domain.clone(), [&[numbers], outer].concat())?;
        let table = provider_as_source(Arc::new(MemTable::try_new(self.domain.clone(), vec![vec![batch]])?));
        let scan = LogicalPlanBuilder::scan_with_filters("outer_rows", table, None, Vec::new())?.build()?;
        let unqualified = scan
            .schema()
            .columns()
            .into_iter()
            .map(|column| Expr::Column(column.clone()).alias(column.name))
            .collect();

        let bound = Domain(nodes::project(scan, unqualified)?).bind(&self.plans.whole)?.plan;
        let outputs = [nodes::columns_of(&self.plans.whole), vec![nodes::column(NUMBER)]].concat();
        let batches = (self.runner)(nodes::project(bound, outputs)?)?;

        // The results come in any order.
        let mut places = vec![None; rows];
        for (index, batch) in batches.iter().enumerate() {
            for (row, number) in batch.column(1).as_primitive::<UInt32Type>().values().iter().enumerate() {
                places.get_mut(*number as usize).into_iter().for_each(|place| *place = Some((index, row)));
            }
        }
        let places = places
            .into_iter()
            .collect::<Option<Vec<_>>>()
            .ok_or_else(|| Error::internal("a subquery has no value"))?;
        Ok(interleave(&Vec::from_iter(batches.iter().map(|batch| &**batch.column(0))), &places)?)
    }

    /// Halves the rows until they are few enough, also for the memory.
    fn run(&self, outer: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        crate::memory::check_throttled()?;
        if rows == 1 {
            return self.run_one(outer);
        }
        if rows <= self.rows_max {
            match self.run_together(outer, rows) {
                Err(error) if [code::OUT_OF_MEMORY, code::TOO_LARGE].contains(&error.code) => {}
                result => return result,
            }
        }

        let part = |start, rows| {
            self.run(&Vec::from_iter(outer.iter().map(|column| column.slice(start, rows))), rows)
        };
        Ok(concat(&[&part(0, rows / 2)?, &part(rows / 2, rows - rows / 2)?])?)
    }

    /// Runs it only for the outer values that are new.
    fn values(&self, args: &[Arg], rows: usize) -> Result<ArrayRef> {
        let outer = args.iter().map(|arg| arg.column(rows)).collect::<Result<Vec<_>>>()?;
        let Some(cache) = &self.cache else { return self.run(&outer, rows) };
        let keys = RowConverter::new(
            outer.iter().map(|column| SortField::new(column.data_type().clone())).collect(),
        )?
        .convert_columns(&outer)?;

        let mut results = HashMap::new();
        let mut new_rows = Vec::new();
        for (row, key) in keys.iter().enumerate() {
            results.entry(key.data()).or_insert_with(|| {
                let known = cache.lock().get(key.data()).cloned();
                new_rows.extend(known.is_none().then_some(row as u32));
                known
            });
        }

        if !new_rows.is_empty() {
            let found =
                self.run(&take_arrays(&outer, &UInt32Array::from(new_rows.clone()), None)?, new_rows.len())?;
            let mut cache = cache.lock();
            for (index, key) in new_rows.iter().map(|row| keys.row(*row as usize).data()).enumerate() {
                results.insert(key, Some(found.slice(index, 1)));
                if cache.len() < CACHED_RESULTS_MAX {
                    let value = ScalarValue::try_from_array(&found, index)?.compacted();
                    if key.len() + value.size() <= CACHED_BYTES_MAX {
                        cache.insert(key.into(), value.to_array()?);
                    }
                }
            }
        }
        Ok(concat(&Vec::from_iter(keys.iter().filter_map(|key| results.get(key.data())?.as_deref())))?)
    }
}

/// How many outer rows are best taken together. Joining them all with a table pays only by an equality, if one row alone
/// could stop early.
fn rows_max(plans: &SubqueryPlans, reads_tables: bool) -> usize {
    let is_limit = |node: &LogicalPlan| matches!(node, LogicalPlan::Limit(_));
    let has_equality = nodes::has_node(&plans.whole, |node| match node {
        LogicalPlan::Filter(filter) => {
            split_conjunction_owned(filter.predicate.clone()).into_iter().any(|term| sides(term).is_some())
        }
        _ => false,
    });

    match () {
        () if nodes::has_node(&plans.whole, |node| matches!(node, LogicalPlan::RecursiveQuery(_))) => 1,
        () if reads_tables && !has_equality && nodes::has_node(&plans.shortened, is_limit) => 1,
        () if reads_tables && nodes::has_node(&plans.whole, is_limit) => SORTING_ROWS_MAX,
        () => usize::MAX,
    }
}

impl Planner<'_> {
    /// A function of the `outer` columns that gives the subquery's value.
    pub(super) fn dependent(&mut self, plans: SubqueryPlans, outer: Vec<Placeholder>) -> Result<Expr> {
        let mut fields = vec![Field::new(NUMBER, DataType::UInt32, true)];
        let mut args = Vec::new();
        for placeholder in outer {
            let field =
                placeholder.field.as_ref().ok_or_else(|| Error::internal("an outer column has no type"))?;
            fields.push(Field::new(&placeholder.id, field.data_type().clone(), true));
            args.push(self.resolve_outer_columns(Expr::Placeholder(placeholder))?);
        }

        let result = plans.whole.schema().field(0).data_type().clone();
        let reads_tables = nodes::has_node(&plans.whole, |node| matches!(node, LogicalPlan::TableScan(_)));
        let may_cache = reads_tables
            && self.volatile_calls == 0
            && RowConverter::supports_fields(&Vec::from_iter(
                fields.iter().map(|field| SortField::new(field.data_type().clone())),
            ));
        let dependent = Dependent {
            rows_max: rows_max(&plans, reads_tables),
            plans,
            domain: Arc::new(Schema::new(fields)),
            runner: self.context.runner.clone(),
            cache: may_cache.then(Mutex::default),
        };

        // A new name keeps DataFusion from taking two subqueries for one. As volatile, it is not run while planning.
        let detail = self.name_opaque(SUBQUERY, TypedExpr::null(Ty::Bool)).column.expr;
        Ok(Udf::new(SUBQUERY, detail, result, move |args, rows| dependent.values(args, rows))
            .call_with(args, CallTraits::VOLATILE))
    }
}
