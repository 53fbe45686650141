//! Short ways to make DataFusion's plan nodes and expressions.

use crate::error::Result;
use datafusion::common::UnnestOptions;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Column, DFSchema, NullEquality};
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::{AggregateFunction, Case, WindowFunction};
use datafusion::logical_expr::{
    Aggregate, AggregateUDF, EmptyRelation, Expr, Filter, Join, JoinConstraint, JoinType, LogicalPlan,
    LogicalPlanBuilder, Projection, SortExpr, Union, lit,
};
use std::collections::BTreeSet;
use std::sync::Arc;

pub fn column(name: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

/// The name of an alias or a column.
pub fn name_of(expr: &Expr) -> String {
    expr.schema_name().to_string()
}

/// A tree of little depth, however many there are.
fn balanced(mut terms: Vec<Expr>, join: fn(Expr, Expr) -> Expr) -> Option<Expr> {
    if terms.len() <= 1 {
        return terms.pop();
    }
    let right = terms.split_off(terms.len() / 2);
    Some(join(balanced(terms, join)?, balanced(right, join)?))
}

pub fn all_of(terms: Vec<Expr>) -> Expr {
    balanced(terms, Expr::and).unwrap_or(lit(true))
}

pub fn any_of(terms: Vec<Expr>) -> Expr {
    balanced(terms, Expr::or).unwrap_or(lit(false))
}

pub fn case(arms: Vec<(Expr, Expr)>, otherwise: Expr) -> Expr {
    let arms = Vec::from_iter(arms.into_iter().map(|(when, then)| (Box::new(when), Box::new(then))));
    if arms.is_empty() { otherwise } else { Expr::Case(Case::new(None, arms, Some(Box::new(otherwise)))) }
}

pub fn has(expr: &Expr, is_meant: impl Fn(&Expr) -> bool) -> bool {
    // The search fails only if its closure does.
    expr.exists(|node| Ok(is_meant(node))).unwrap_or(true)
}

pub fn has_node(plan: &LogicalPlan, is_meant: impl Fn(&LogicalPlan) -> bool) -> bool {
    plan.exists(|node| Ok(is_meant(node))).unwrap_or(true)
}

pub fn columns_of(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

/// Computes `exprs`, and lets those of the input's columns pass that `later` needs.
pub fn project_for<'e>(
    input: LogicalPlan,
    mut exprs: Vec<Expr>,
    later: impl IntoIterator<Item = &'e Expr>,
) -> Result<LogicalPlan> {
    let mut needed =
        BTreeSet::from_iter(later.into_iter().flat_map(Expr::column_refs).map(|column| column.name.clone()));
    for expr in &exprs {
        needed.remove(&name_of(expr));
    }

    exprs.extend(needed.iter().map(|name| column(name)));
    project(input, exprs)
}

/// `row_number() OVER (..)`, which is unsigned.
pub fn row_number(partition_by: Vec<Expr>, order_by: Vec<SortExpr>) -> Expr {
    let mut call = WindowFunction::new(row_number_udwf(), Vec::new());
    call.params.partition_by = partition_by;
    call.params.order_by = order_by;
    call.into()
}

pub fn is_count(aggregate: &Expr) -> bool {
    has(aggregate, |node| matches!(node, Expr::AggregateFunction(call) if call.func.name() == "count"))
}

pub fn coalesce(first: Expr, second: Expr) -> Expr {
    case(vec![(first.clone().is_not_null(), first)], second)
}

/// A call of an aggregate function without DISTINCT, FILTER or ORDER BY.
pub fn aggregated(function: Arc<AggregateUDF>, arg: Expr) -> Expr {
    Expr::AggregateFunction(AggregateFunction::new_udf(function, vec![arg], false, None, Vec::new(), None))
}

pub fn count_all() -> Expr {
    aggregated(datafusion::functions_aggregate::count::count_udaf(), lit(1_i64))
}

/// No columns, and one row or none.
pub fn nothing(produce_one_row: bool) -> LogicalPlan {
    LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row, schema: Arc::new(DFSchema::empty()) })
}

pub fn project(input: LogicalPlan, exprs: Vec<Expr>) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(input))?))
}

/// All columns, and these aliases after them.
pub fn extend(input: LogicalPlan, more: Vec<Expr>) -> Result<LogicalPlan> {
    let exprs = columns_of(&input).into_iter().chain(more).collect();
    project(input, exprs)
}

pub fn filter(input: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    if conditions.is_empty() {
        return Ok(input);
    }
    Ok(LogicalPlan::Filter(Filter::try_new(all_of(conditions), Arc::new(input))?))
}

pub fn join(left: LogicalPlan, right: LogicalPlan, kind: JoinType, on: Vec<Expr>) -> Result<LogicalPlan> {
    // Only an inner join can be without a condition. The others get `true`.
    let on = (kind != JoinType::Inner || !on.is_empty()).then(|| all_of(on));
    // The whole condition is given as a filter, with no equijoin keys. `false` turns off NOT IN's rules for nulls.
    let join = Join::try_new(
        Arc::new(left),
        Arc::new(right),
        Vec::new(),
        on,
        kind,
        JoinConstraint::On,
        NullEquality::NullEqualsNothing,
        false,
    );
    Ok(LogicalPlan::Join(join?))
}

pub fn aggregate(input: LogicalPlan, keys: Vec<Expr>, mut aggregates: Vec<Expr>) -> Result<LogicalPlan> {
    // DataFusion refuses an aggregation of nothing, but SQL wants its one row.
    if keys.is_empty() && aggregates.is_empty() {
        aggregates.push(count_all());
    }
    Ok(LogicalPlan::Aggregate(Aggregate::try_new(Arc::new(input), keys, aggregates)?))
}

pub fn limit(input: LogicalPlan, skip: usize, fetch: Option<usize>) -> Result<LogicalPlan> {
    Ok(LogicalPlanBuilder::new(input).limit(skip, fetch)?.build()?)
}

/// Of plans with the same names and types.
pub fn union(mut inputs: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    if inputs.len() <= 1 {
        return Ok(inputs.pop().unwrap_or(nothing(false)));
    }
    Ok(LogicalPlan::Union(Union::try_new_with_loose_types(inputs.into_iter().map(Arc::new).collect())?))
}

/// Adds these aliases of arrays, with a row for each element. Several arrays go side by side.
pub fn unnest(input: LogicalPlan, arrays: Vec<Expr>, keeps_nulls: bool) -> Result<LogicalPlan> {
    if arrays.is_empty() {
        return Ok(input);
    }

    let columns = arrays.iter().map(|array| Column::new_unqualified(name_of(array))).collect();
    let options = UnnestOptions::new().with_preserve_nulls(keeps_nulls);
    Ok(LogicalPlanBuilder::new(extend(input, arrays)?)
        .unnest_columns_with_options(columns, options)?
        .build()?)
}

/// Unnests the sets of a select list, of which one may be another's argument. A null gives no row.
pub fn unnest_in_turn(input: LogicalPlan, sets: Vec<Expr>) -> Result<LogicalPlan> {
    let names = Vec::from_iter(sets.iter().map(name_of));
    let (later, now): (Vec<_>, _) =
        sets.into_iter().partition(|set| set.column_refs().iter().any(|used| names.contains(&used.name)));

    let plan = unnest(input, now, false)?;
    if later.is_empty() { Ok(plan) } else { unnest_in_turn(plan, later) }
}
