//! A whole query: WITH, VALUES, UNION and its kin, and the order and limit of the result.
//!
//! A `Relation` is a plan with its columns. It `is_empty` if it comes from a catalog table that never has rows, such as
//! `pg_index`. Its `summary` marks one plain row of aggregates, which a scalar subquery can turn into a join. `name` and
//! `name_opaque` give a value a unique column: an `alias` for the node that computes it, and a `column` for those above.

use super::select::{item_named, sorted};
use super::{Column, Planner, Relation, TypedExpr, nodes, risk};
use crate::error::{Error, Result, fail};
use crate::values::{Ty, Value};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::datasource::MemTable;
use datafusion::functions_aggregate::sum::sum_udaf;
use datafusion::logical_expr::{Expr, LogicalPlan, Sort, SortExpr, lit};
use sqlparser::ast::{self, LimitClause, OrderByExpr, OrderByKind, SetExpr, SetOperator, SetQuantifier};
use std::sync::Arc;

impl<'a> Planner<'a> {
    pub(super) fn query(&mut self, query: &'a ast::Query) -> Result<Relation> {
        self.with_ctes_of(query, |planner| planner.ordered_and_limited(query))
    }

    /// Runs `read` with the query's CTEs in scope.
    pub(super) fn with_ctes_of<T>(
        &mut self,
        query: &'a ast::Query,
        read: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.count_relation()?;
        let mut ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        let outer_ctes = self.ctes.len();
        if !query.locks.is_empty() || ctes.any(|cte| is_change(&cte.query.body)) {
            fail!(READ_ONLY, "rows can be neither changed nor locked, because tables are read-only");
        }

        if let Some(with) = &query.with {
            self.declare_ctes(with);
        }
        // A query counts thrice, because its plan is deeper than an expression's.
        let rows = self
            .with_depth_limit(|planner| planner.with_depth_limit(|planner| planner.with_depth_limit(read)));
        self.ctes.truncate(outer_ctes);
        rows
    }

    /// The constant of LIMIT, OFFSET or FETCH. A null is the same as none.
    fn row_count(&mut self, expr: Option<&'a ast::Expr>, clause: &'static str) -> Result<Option<usize>> {
        let Some(expr) = expr else { return Ok(None) };
        // The first `constant` plans an expression that has no table of its own; the second gives its value, if known.
        match self.constant(expr, clause).and_then(|value| self.cast(value, Ty::Int8))?.constant() {
            Some(Value::Int(count @ 0..)) => Ok(Some(count.min(1 << 60) as usize)),
            Some(Value::Null) => Ok(None),
            Some(_) => fail!(BAD_ARGUMENT, "{clause} must not be negative"),
            None => Err(Error::unsupported(format!("a {clause} that is no constant"))),
        }
    }

    /// The query's body with its ORDER BY, LIMIT and OFFSET.
    fn ordered_and_limited(&mut self, query: &'a ast::Query) -> Result<Relation> {
        let order = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(OrderByKind::Expressions(keys)) => keys.as_slice(),
            Some(_) => return Err(Error::unsupported("ORDER BY ALL")),
            None => &[],
        };

        let (limit, offset) = match &query.limit_clause {
            Some(LimitClause::LimitOffset { limit, offset, limit_by }) if limit_by.is_empty() => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            Some(_) => return Err(Error::unsupported("this form of LIMIT")),
            None => (None, None),
        };
        let fetch = match &query.fetch {
            Some(fetch) if fetch.with_ties || fetch.percent => {
                return Err(Error::unsupported("FETCH with TIES or PERCENT"));
            }
            Some(ast::Fetch { quantity: None, .. }) => Some(1),
            Some(fetch) => self.row_count(fetch.quantity.as_ref(), "FETCH")?,
            None => self.row_count(limit, "LIMIT")?,
        };
        if query.for_clause.is_some() {
            return Err(Error::unsupported("FOR"));
        }

        let skip = self.row_count(offset, "OFFSET")?.unwrap_or(0);
        let mut rows = self.body(&query.body, order)?;
        // People write `OFFSET 0` to keep outer conditions out of a subquery.
        if offset.is_some() && (skip, fetch) == (0, None) && order.is_empty() {
            rows.plan = risk::fenced(rows.plan)?;
        }
        if rows.is_empty || (skip, fetch) == (0, None) {
            return Ok(rows);
        }
        let plan = match fetch {
            None if !rows.order.is_empty() => self.without_first_rows(rows.plan, &rows.order, skip)?,
            _ => nodes::limit(rows.plan, skip, fetch)?,
        };
        Ok(Relation {
            plan,
            // Under a limit a row depends on the others, so a materialized view cannot read only the new rows of a table.
            driving_table: None,
            summary: None,
            ..rows
        })
    }

    pub(super) fn body(&mut self, body: &'a SetExpr, order: &'a [OrderByExpr]) -> Result<Relation> {
        let rows = match body {
            SetExpr::Select(select) => return self.select(select, order),
            SetExpr::Query(query) => self.query(query)?,
            SetExpr::Values(values) => self.values(values)?,
            SetExpr::SetOperation { op, set_quantifier, left, right } => {
                self.with_depth_limit(|planner| planner.set_operation(op, set_quantifier, left, right))?
            }
            other if is_change(other) => {
                fail!(READ_ONLY, "rows cannot be changed, because tables are read-only")
            }
            _ => return Err(Error::unsupported("TABLE inside a query")),
        };

        if order.is_empty() || rows.is_empty {
            return Ok(rows);
        }

        let key = |by: &OrderByExpr| match item_named(&rows.columns, &by.expr, "ORDER BY")? {
            Some(item) => self.sort_key(item.value.clone(), by),
            None => {
                fail!(NO_COLUMN, "this ORDER BY can only name the result's columns, or give their numbers")
            }
        };
        let order = order.iter().map(key).collect::<Result<Vec<_>>>()?;
        Ok(Relation { plan: sorted(rows.plan, &order), order, summary: None, ..rows })
    }

    fn values(&mut self, values: &'a ast::Values) -> Result<Relation> {
        let rows = values
            .rows
            .iter()
            .map(|row| row.content.iter().map(|expr| self.constant(expr, "VALUES")).collect())
            .collect::<Result<Vec<Vec<_>>>>()?;
        self.table_of_rows(rows)
    }

    /// Rows of constants become one table in memory, and any others a UNION ALL of single rows.
    pub(super) fn table_of_rows(&mut self, rows: Vec<Vec<TypedExpr>>) -> Result<Relation> {
        // Each row becomes a relation: its expressions over `nothing(true)`, which is one row without columns.
        let named = |row: Vec<TypedExpr>| {
            (1..).zip(row).map(|(index, value)| Column::new(format!("column{index}"), value)).collect()
        };
        let rows =
            Vec::from_iter(rows.into_iter().map(|row| Relation::new(nodes::nothing(true), named(row))));
        let types = Self::column_types(&rows, "VALUES")?;

        let mut arrays = Vec::new();
        for (index, ty) in types.iter().enumerate() {
            let constant_in = |row: &Relation| {
                let Some(column) = row.columns.get(index) else { return Ok(None) };
                Ok(self.cast(column.value.clone(), *ty)?.expr.as_literal().cloned())
            };
            match rows.iter().map(constant_in).collect::<Result<Option<Vec<_>>>>()? {
                Some(constants) => arrays.push(ScalarValue::iter_to_array(constants)?),
                None => return self.union_all(rows, "VALUES"),
            }
        }

        let schema = Arc::new(Schema::new(Vec::from_iter(
            (1..).zip(&types).map(|(index, ty)| Field::new(format!("column{index}"), ty.arrow(), true)),
        )));
        let batch = RecordBatch::try_new(schema.clone(), arrays)?;
        let table = MemTable::try_new(schema, vec![vec![batch]])?;
        self.scan("values", Arc::new(table), &types)
    }

    /// For each column, the type in which all parts meet.
    fn column_types(branches: &[Relation], what: &str) -> Result<Vec<Ty>> {
        let count = branches.first().map_or(0, |first| first.columns.len());
        if count > crate::limits::COLUMNS_MAX || branches.iter().any(|rows| rows.columns.len() != count) {
            fail!(SYNTAX, "each part of {what} must have the same number of columns");
        }

        let common = |index| {
            Self::common_type(
                branches.iter().filter_map(move |rows| Some(&rows.columns.get::<usize>(index)?.value)),
                what,
            )
        };
        (0..count)
            .map(|index| common(index).map(|ty| if ty == Ty::Unknown { Ty::Text } else { ty }))
            .collect()
    }

    /// UNION ALL.
    pub(super) fn union_all(&mut self, mut branches: Vec<Relation>, what: &str) -> Result<Relation> {
        // Columns are matched by their places, so those that tables have got since stay only if all branches have the same.
        let new_columns = |rows: &Relation| {
            Vec::from_iter(
                rows.columns
                    .iter()
                    .map(|column| column.is_new.then(|| (column.name.clone(), column.value.ty))),
            )
        };
        if branches.iter().any(|rows| Some(new_columns(rows)) != branches.first().map(new_columns)) {
            branches.iter_mut().for_each(|rows| rows.columns.retain(|column| !column.is_new));
        }

        let titles = branches
            .first()
            .into_iter()
            .flat_map(|first| &first.columns)
            .zip(Self::column_types(&branches, what)?);
        let columns = Vec::from_iter(titles.map(|(first, ty)| Column {
            is_new: first.is_new,
            ..Column::new(&first.name, self.name_opaque(&first.name, TypedExpr::null(ty)).column)
        }));

        let mut plans = Vec::new();
        for rows in branches.into_iter().filter(|rows| !rows.is_empty) {
            self.count_relation()?;
            let cast_column = |(source, column): (Column, &Column)| {
                let value = self.cast(source.value, column.value.ty)?;
                let name = nodes::name_of(&column.value.expr);

                // DataFusion pushes a filter into each branch, so the column counts as large as its largest
                // expression.
                let size = self.size(&value.expr)?;
                self.plan_columns.entry(name.clone()).and_modify(|merged| {
                    merged.size.nodes = merged.size.nodes.max(size.nodes);
                    merged.size.depth = merged.size.depth.max(size.depth);
                });
                Ok(value.expr.alias(name))
            };
            let exprs = rows.columns.into_iter().zip(&columns).map(cast_column).collect::<Result<_>>()?;
            plans.push(nodes::project(rows.plan, exprs)?);
        }

        Ok(if plans.is_empty() {
            Relation::empty(columns)
        } else {
            Relation::new(nodes::union(plans)?, columns)
        })
    }

    /// An OFFSET without a LIMIT. DataFusion would move other sorts below its own node for that.
    fn without_first_rows(
        &mut self,
        plan: LogicalPlan,
        order: &[SortExpr],
        skip: usize,
    ) -> Result<LogicalPlan> {
        let place =
            self.name_opaque("place", TypedExpr::internal(nodes::row_number(Vec::new(), order.into())));
        let numbered = super::select::with_window(plan, place.alias)?;

        let rest = nodes::filter(numbered, vec![place.column.expr.gt(lit(skip as u64))])?;
        Ok(LogicalPlan::Sort(Sort { expr: order.into(), input: rest.into(), fetch: None }))
    }

    /// One row for each different one, with these aggregates.
    pub(super) fn distinct(&mut self, mut rows: Relation, mut aggregates: Vec<Expr>) -> Result<Relation> {
        let mut aliases = Vec::new();
        let mut keys = Vec::new();
        // A string or a null without a type stays a constant.
        for column in rows.columns.iter_mut().filter(|column| column.value.ty != Ty::Unknown) {
            let key = self.grouping_key(&column.name, &column.value)?;
            keys.push(nodes::column(&nodes::name_of(&key.alias)));
            aliases.push(key.alias);
            aggregates.extend(key.sample);
            column.value = key.value;
        }

        let plan = if keys.is_empty() && aggregates.is_empty() {
            nodes::limit(rows.plan, 0, Some(1))?
        } else {
            nodes::aggregate(nodes::extend(rows.plan, aliases)?, keys, aggregates)?
        };
        Ok(Relation::new(plan, rows.columns))
    }

    fn set_operation(
        &mut self,
        op: &SetOperator,
        quantifier: &SetQuantifier,
        mut left: &'a SetExpr,
        right: &'a SetExpr,
    ) -> Result<Relation> {
        let is_all = match quantifier {
            SetQuantifier::All => true,
            SetQuantifier::Distinct | SetQuantifier::None => false,
            _ => return Err(Error::unsupported(format!("{op} BY NAME"))),
        };

        // A chain of the same UNION becomes one node, so that a long one does not recurse.
        let mut parts = vec![right];
        while let SetExpr::SetOperation { op: SetOperator::Union, set_quantifier, left: before, right } = left
            && op == &SetOperator::Union
            && set_quantifier == quantifier
        {
            parts.push(right);
            left = before;
        }
        let mut branches = [left]
            .into_iter()
            .chain(parts.into_iter().rev())
            .map(|part| self.body(part, &[]))
            .collect::<Result<Vec<_>>>()?;

        if *op == SetOperator::Union {
            let rows = self.union_all(branches, "UNION")?;
            return if is_all || rows.is_empty { Ok(rows) } else { self.distinct(rows, Vec::new()) };
        }

        // INTERSECT and EXCEPT group the rows of both sides, and each side counts its rows in a column of its
        // own.
        for (rows, marks) in branches.iter_mut().zip([[1_i64, 0], [0, 1]]) {
            rows.columns
                .extend(marks.map(|mark| Column::new("side", TypedExpr { expr: lit(mark), ty: Ty::Int8 })));
        }
        let mut rows = self.union_all(branches, &op.to_string())?;

        let marks = rows.columns.split_off(rows.columns.len() - 2);
        let counted = |mark: Column| {
            self.name_opaque(
                "count",
                TypedExpr { expr: nodes::aggregated(sum_udaf(), mark.value.expr), ty: Ty::Int8 },
            )
        };
        let (aggregates, counts): (Vec<_>, Vec<_>) =
            marks.into_iter().map(counted).map(|count| (count.alias, count.column)).unzip();
        let rows = self.distinct(rows, aggregates)?;
        Ok(Relation {
            plan: self.keep_by_counts(rows.plan, *op == SetOperator::Intersect, is_all, counts)?,
            ..rows
        })
    }

    /// Keeps each row as often as INTERSECT or else EXCEPT does, given how often each side has it.
    fn keep_by_counts(
        &mut self,
        plan: LogicalPlan,
        is_intersection: bool,
        is_all: bool,
        counts: Vec<TypedExpr>,
    ) -> Result<LogicalPlan> {
        let [left, right] = counts.as_slice() else { fail!(INTERNAL, "a set operation has two sides") };
        if !is_all {
            let has = |side: &TypedExpr| side.expr.clone().gt(lit(0_i64));
            let lacks = right.expr.clone().eq(lit(0_i64));
            return nodes::filter(plan, vec![has(left), if is_intersection { has(right) } else { lacks }]);
        }

        let times = if is_intersection {
            self.function("least", counts.clone())?
        } else {
            self.operator("-", left.clone(), right.clone())?
        };
        let copies =
            self.function("generate_series", vec![TypedExpr { expr: lit(1_i64), ty: Ty::Int8 }, times])?;
        // One row for each element of the series, so none if `times` is below 1. `false`: a null array gives no row.
        nodes::unnest(plan, vec![self.name_opaque("copy", copies).alias], false)
    }
}

fn is_change(body: &SetExpr) -> bool {
    matches!(body, SetExpr::Insert(_) | SetExpr::Update(_) | SetExpr::Delete(_) | SetExpr::Merge(_))
}
