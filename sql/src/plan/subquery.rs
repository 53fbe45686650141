//! Subqueries in expressions. Each is turned into aggregates over its rows, and then runs in one of three ways:
//!
//! - once, if it uses no column of an outer query;
//! - decorrelated into a join, if it depends on the outer query only by equalities in its WHERE, and cannot fail on the rows
//!   that no outer row asks for;
//! - else for each batch of outer rows, by `dependent`.
//!
//! In a subquery's plan, a column of an outer query is a placeholder, which `resolve_outer_columns` makes a column
//! again. `self.frame()` is the query around the subquery: it left-joins what is put into its `joins`, but only in
//! clauses that set `may_join`. `rows.is_empty` marks a catalog table that never has rows, whose columns are null
//! constants. `name_opaque` gives a value a unique column: an `alias` for the node that computes it, and a `column` for
//! those above. `TypedExpr::internal` wraps a value that only the plan uses, whose SQL type is never read.

use super::dependent::SubqueryPlans;
use super::names::outer_column;
use super::risk;
use super::{NamedExpr, Planner, Relation, SubqueryJoin, TypedExpr, nodes};
use crate::error::{Error, Result, fail};
use crate::functions::ordered;
use crate::functions::udf::{self, CallTraits};
use crate::values::{Ty, Value};
use datafusion::common::Spans;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::functions_aggregate::{array_agg, first_last, min_max};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{BinaryExpr, Expr, JoinType, LogicalPlan, Operator, Subquery, lit};
use sqlparser::ast;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One value that is made of aggregates over all rows of a plan.
pub struct ScalarAggregate {
    pub rows: LogicalPlan,
    pub aggregates: Vec<Expr>,
    pub value: TypedExpr,
}

/// A subquery that can be the right side of a join.
pub struct Decorrelated {
    /// Uses no outer column.
    pub plan: LogicalPlan,
    /// Its conditions on outer columns, which the join must apply.
    pub correlations: Vec<Expr>,
}

pub fn uses_outer_column(expr: &Expr) -> bool {
    nodes::has(expr, |node| matches!(node, Expr::Placeholder(_)))
}

/// The columns of outer queries that a plan uses, each once.
pub fn placeholders(plan: &LogicalPlan) -> Result<Vec<Placeholder>> {
    let mut by_id = BTreeMap::new();
    plan.apply(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                if let Expr::Placeholder(placeholder) = part
                    && outer_column(placeholder).is_some()
                {
                    by_id.insert(placeholder.id.clone(), placeholder.clone());
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(by_id.into_values().collect())
}

/// Pulls the conditions on outer columns out of a plan. `None` if it uses outer columns in another way.
pub fn decorrelate(plan: &LogicalPlan) -> Result<Option<Decorrelated>> {
    if placeholders(plan)?.is_empty() {
        return Ok(Some(Decorrelated { plan: plan.clone(), correlations: Vec::new() }));
    }

    let below = plan.inputs().first().map_or(Ok(None), |input| decorrelate(input))?;
    let Some(Decorrelated { plan: input, mut correlations }) = below else {
        return Ok(None);
    };

    let decorrelated = match plan {
        LogicalPlan::Filter(filter) => {
            // What is risky goes up with the conditions that may protect it.
            let goes_up =
                |term: &Expr| uses_outer_column(term) || (!correlations.is_empty() && risk::is_risky(term));
            let (outer, inner): (Vec<_>, _) =
                split_conjunction_owned(filter.predicate.clone()).into_iter().partition(goes_up);
            correlations.extend(outer);
            nodes::filter(input, inner)?
        }
        LogicalPlan::Projection(projection) if !projection.expr.iter().any(uses_outer_column) => {
            // The conditions are applied above this node now, so their columns must pass through it.
            nodes::project_for(input, projection.expr.clone(), &correlations)?
        }

        // Whoever needs the order has its keys.
        LogicalPlan::Sort(sort) if sort.fetch.is_none() => input,

        // A condition on the left side can move above a join, unless the join fills that side with nulls.
        LogicalPlan::Join(join)
            if !matches!(join.join_type, JoinType::Right | JoinType::Full)
                && !join.filter.iter().any(uses_outer_column)
                && placeholders(&join.right)?.is_empty() =>
        {
            nodes::join(input, (*join.right).clone(), join.join_type, join.filter.iter().cloned().collect())?
        }
        _ => return Ok(None),
    };
    Ok(Some(Decorrelated { plan: decorrelated, correlations }))
}

/// The inner and the outer side of an equality.
pub fn sides(correlation: Expr) -> Option<(Expr, Expr)> {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = correlation else { return None };
    let (inner, outer) = if uses_outer_column(&left) { (*right, *left) } else { (*left, *right) };
    (!uses_outer_column(&inner) && uses_outer_column(&outer) && !outer.any_column_refs())
        .then_some((inner, outer))
}

impl<'a> Planner<'a> {
    pub(super) fn only_column(&mut self, rows: &Relation) -> Result<TypedExpr> {
        let [only] = rows.columns.as_slice() else { fail!(SYNTAX, "subquery must return only one column") };
        self.unknown_as_text(only.value.clone())
    }

    /// Groups the subquery by the inner sides of its equalities, and joins the groups on the outer sides.
    /// `None` if it is not correlated by equalities alone.
    fn try_as_join(&mut self, summary: &ScalarAggregate) -> Result<Option<TypedExpr>> {
        let is_risky = summary.aggregates.iter().any(risk::is_risky) || risk::has_risk(&summary.rows);
        let decorrelated =
            if self.frame()?.may_join && !is_risky && !summary.aggregates.iter().any(uses_outer_column) {
                decorrelate(&summary.rows)?
            } else {
                None
            };
        let correlated = decorrelated.filter(|subquery| !subquery.correlations.is_empty());
        let Some(Decorrelated { plan: rows, correlations }) = correlated else { return Ok(None) };
        let Some(correlations) = correlations.into_iter().map(sides).collect::<Option<Vec<_>>>() else {
            return Ok(None);
        };

        let mut aliases = Vec::new();
        let mut keys = Vec::new();
        let mut on = Vec::new();
        for (inner, outer) in correlations {
            let NamedExpr { alias, column: key } = self.name_opaque("tie", TypedExpr::internal(inner));
            on.push(self.resolve_outer_columns(outer)?.eq(key.expr.clone()));
            aliases.push(alias);
            keys.push(key.expr);
        }
        let groups = nodes::aggregate(nodes::extend(rows, aliases)?, keys, summary.aggregates.clone())?;
        self.frame()?.joins.push(SubqueryJoin { right: groups, on });

        // Where the join finds no group, the subquery would have counted no rows.
        let counts = Vec::from_iter(
            summary
                .aggregates
                .iter()
                .filter(|alias| nodes::is_count(alias))
                .map(|alias| nodes::column(&nodes::name_of(alias))),
        );
        let with_zeros = |node: Expr| {
            Ok(if counts.contains(&node) {
                Transformed::yes(nodes::coalesce(node, lit(0_i64)))
            } else {
                Transformed::no(node)
            })
        };
        Ok(Some(TypedExpr {
            expr: self.resolve_outer_columns(summary.value.expr.clone().transform_up(with_zeros)?.data)?,
            ty: summary.value.ty,
        }))
    }

    /// Chooses among the three ways to run a subquery. Its value is known after `enough` rows.
    pub(super) fn plan_subquery(
        &mut self,
        summary: ScalarAggregate,
        enough: Option<usize>,
    ) -> Result<TypedExpr> {
        if let Some(joined) = self.try_as_join(&summary)? {
            return Ok(joined);
        }

        self.unjoined_subquery(summary, enough)
    }

    pub(super) fn unjoined_subquery(
        &mut self,
        summary: ScalarAggregate,
        enough: Option<usize>,
    ) -> Result<TypedExpr> {
        let ty = summary.value.ty;
        let alias = self.name_opaque("subquery", summary.value).alias;
        let value_of = |rows| {
            nodes::project(
                nodes::aggregate(rows, Vec::new(), summary.aggregates.clone())?,
                vec![alias.clone()],
            )
        };
        let whole = value_of(summary.rows.clone())?;
        let shortened =
            if enough.is_some() { value_of(nodes::limit(summary.rows, 0, enough)?)? } else { whole.clone() };

        let expr = match placeholders(&whole)? {
            outer if outer.is_empty() => Expr::ScalarSubquery(Subquery {
                subquery: Arc::new(shortened),
                outer_ref_columns: Vec::new(),
                spans: Spans::new(),
            }),
            outer => self.dependent(SubqueryPlans { whole, shortened }, outer)?,
        };
        Ok(TypedExpr { expr, ty })
    }

    pub(super) fn scalar_subquery(&mut self, query: &'a ast::Query) -> Result<TypedExpr> {
        let rows = self.query(query)?;
        let value = self.only_column(&rows)?;
        if rows.is_empty {
            return Ok(rows.columns.into_iter().next().map_or(value, |only| only.value));
        }
        // The subquery is one row of aggregates already, as in `SELECT max(a) FROM t`.
        if let Some(summary) = rows.summary {
            return self.plan_subquery(summary, None);
        }

        // The rows are counted too, because a second one is an error.
        let ty = value.ty;
        let NamedExpr { alias: count_alias, column: count } =
            self.name_opaque("count", TypedExpr { expr: nodes::count_all(), ty: Ty::Int8 });
        let NamedExpr { alias: first_alias, column: first } = self.name_opaque(
            "first",
            TypedExpr { expr: nodes::aggregated(first_last::first_value_udaf(), value.expr), ty },
        );
        let expr =
            udf::row_wise("only", (), ty, CallTraits::TAKES_NULLS, vec![first.expr, count.expr], |args| {
                match args {
                    [_, Value::Int(2..)] => {
                        fail!(CARDINALITY, "more than one row returned by a subquery used as an expression")
                    }
                    _ => Ok(args.first().cloned().unwrap_or_default().into_owned()),
                }
            });

        let aggregates = vec![first_alias, count_alias];
        let value = TypedExpr { expr, ty };
        self.plan_subquery(ScalarAggregate { rows: rows.plan, aggregates, value }, Some(2))
    }

    pub(super) fn exists(&mut self, rows: Relation) -> Result<TypedExpr> {
        if rows.is_empty {
            return Ok(TypedExpr::boolean(lit(false)));
        }

        let NamedExpr { alias: count_alias, column: count } =
            self.name_opaque("count", TypedExpr { expr: nodes::count_all(), ty: Ty::Int8 });
        let value = TypedExpr::boolean(count.expr.gt(lit(0_i64)));
        self.plan_subquery(ScalarAggregate { rows: rows.plan, aggregates: vec![count_alias], value }, Some(1))
    }

    /// `ARRAY(subquery)`: the values of its only column, in the order of its rows.
    pub(super) fn array_of_rows(&mut self, rows: Relation) -> Result<TypedExpr> {
        let value = self.only_column(&rows)?;
        let ty = value.ty.array();
        let empty = Value::Array(Vec::new());
        if value.ty.element().is_some() {
            return Err(Error::unsupported("an array of arrays"));
        }
        if rows.is_empty {
            return TypedExpr::exactly(&empty, ty);
        }

        let mut aggregates = Vec::new();
        let mut gather = |item: Expr, ty: Ty| {
            let list = self.name_opaque(
                "array",
                TypedExpr { expr: nodes::aggregated(array_agg::array_agg_udaf(), item), ty },
            );
            aggregates.push(list.alias);
            list.column
        };
        let mut array = gather(value.expr, ty);
        if !rows.order.is_empty() {
            let keys = gather(ordered::sort_key(&rows.order), Ty::Bytea.array());
            array.expr = ordered::sorted_by_keys(ty, [array.expr, keys.expr]);
        }

        // `array_agg` of no rows is null, but `ARRAY(..)` is empty.
        let value = self.function("array_cat", vec![array, TypedExpr::exactly(&empty, ty)?])?;
        self.plan_subquery(ScalarAggregate { rows: rows.plan, aggregates, value }, None)
    }

    pub(super) fn in_subquery(&mut self, left: &'a ast::Expr, query: &'a ast::Query) -> Result<TypedExpr> {
        let values = self.row_or_value(left)?;
        let rows = self.query(query)?;
        self.values_in_rows(values, rows)
    }

    pub(super) fn values_in_rows(&mut self, values: Vec<TypedExpr>, rows: Relation) -> Result<TypedExpr> {
        match <[_; 1]>::try_from(values) {
            Ok([only]) => self.in_rows(only, rows),
            Err(fields) => self.row_in_rows(fields, rows),
        }
    }

    /// `value IN (subquery)` as a value: true for a match, else null if either side has a null, else false.
    fn in_rows(&mut self, value: TypedExpr, rows: Relation) -> Result<TypedExpr> {
        let item = self.only_column(&rows)?;
        if rows.is_empty {
            return Ok(TypedExpr::boolean(lit(false)));
        }

        if !self.frame()?.may_join || !placeholders(&rows.plan)?.is_empty() {
            let array = self.array_of_rows(rows)?;
            // As `value = ANY (ARRAY(subquery))`.
            return self.over_array("=", true, value, array);
        }

        // Both get a common type. `order_key` makes Arrow compare floats and intervals as PostgreSQL does.
        let [value, item] = self.comparable_pair("=", value, item)?.each_ref().map(Self::order_key);
        let NamedExpr { alias, column: has_null } = self.name_opaque(
            "has_null",
            TypedExpr::boolean(nodes::aggregated(min_max::max_udaf(), item.clone().is_null())),
        );
        let summary = ScalarAggregate { rows: rows.plan.clone(), aggregates: vec![alias], value: has_null };
        let has_null = self.plan_subquery(summary, None)?.expr;

        // The items are made distinct, so that the join repeats no row.
        let NamedExpr { alias, column: key } = self.name_opaque("item", TypedExpr::internal(item));
        let items =
            nodes::aggregate(nodes::project(rows.plan, vec![alias])?, vec![key.expr.clone()], Vec::new())?;
        // The join sees all rows. If the value fails for one that reaches the IN, it does so below.
        let key_type = items.schema().field(0).data_type().clone();
        let sought = if risk::is_risky(&value) {
            risk::marked(risk::OR_NULL, 0, key_type, value.clone())
        } else {
            value.clone()
        };
        let on = vec![sought.eq(key.expr.clone())];
        self.frame()?.joins.push(SubqueryJoin { right: items, on });

        // `has_null` is null if the subquery has no rows.
        Ok(TypedExpr::boolean(udf::row_wise(
            "in",
            (),
            Ty::Bool,
            CallTraits::TAKES_NULLS,
            vec![key.expr.is_not_null(), value.is_null(), has_null],
            |args| match args {
                [Value::Bool(true), ..] => Ok(true.into()),
                [_, Value::Bool(true), Value::Bool(_)] | [.., Value::Bool(true)] => Ok(Value::Null),
                _ => Ok(false.into()),
            },
        )))
    }
}
