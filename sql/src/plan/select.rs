//! One SELECT, with the ORDER BY of its query, because that may use what the SELECT does not show.
//!
//! The *frame* holds the columns that expressions see, and collects what they need computed first: `aggregates`,
//! `windows`, `sets` (set-returning calls), `joins` (of subqueries) and `groupings` (calls of `grouping()`).
//! `order_key` and `group_key` give a form of a value that Arrow orders or groups as PostgreSQL does; it differs only
//! for floats and, in an order, for intervals.

use super::expr::{terms, without_brackets};
use super::filter::guarded;
use super::names::{place, schema_and_name, title};
use super::subquery::ScalarAggregate;
use super::{Column, NamedExpr, Planner, QueryFrame, Relation, SubqueryJoin, TypedExpr, nodes};
use crate::error::{Error, Result, code, fail};
use crate::limits::COLUMNS_MAX;
use crate::syntax::name;
use crate::values::Ty;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::functions_window::row_number::row_number_udwf;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, Sort, SortExpr, Window, lit};
use sqlparser::ast::{
    self, BinaryOperator, Distinct, GroupByExpr, OrderByExpr, SelectItem, SelectItemQualifiedWildcardKind,
    WildcardAdditionalOptions,
};
use std::sync::Arc;

/// What a SELECT asks for, in terms of its input's columns and of those that its frame will add.
#[derive(Default)]
pub struct SelectClauses {
    pub items: Vec<Column>,
    /// The grouping sets. One for a plain GROUP BY, and none without.
    pub keys: Vec<Vec<TypedExpr>>,
    pub having: Vec<Expr>,
    pub order: Vec<SortExpr>,
    pub distinct_on: Vec<Expr>,
}

fn refuse_other_dialects(query: &ast::Select) -> Result<()> {
    if query.into.is_some() {
        fail!(READ_ONLY, "cannot execute SELECT INTO, because tables are read-only");
    }

    let clauses = [
        ("TOP", query.top.is_some()),
        ("QUALIFY", query.qualify.is_some()),
        ("PREWHERE", query.prewhere.is_some()),
        ("EXCLUDE", query.exclude.is_some()),
        ("LATERAL VIEW", !query.lateral_views.is_empty()),
        ("CONNECT BY", !query.connect_by.is_empty()),
        (
            "CLUSTER BY, DISTRIBUTE BY or SORT BY",
            query.cluster_by.len() + query.distribute_by.len() + query.sort_by.len() > 0,
        ),
    ];

    clauses
        .iter()
        .find(|(_, is_there)| *is_there)
        .map_or(Ok(()), |(clause, _)| Err(Error::unsupported(clause)))
}

/// The item that a number or a name in ORDER BY or GROUP BY means, if it means one.
pub fn item_named<'c>(items: &'c [Column], node: &ast::Expr, clause: &str) -> Result<Option<&'c Column>> {
    match without_brackets(node) {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
            let item = digits.parse::<usize>().ok().and_then(|index| items.get(index.checked_sub(1)?));
            item.map(Some).ok_or_else(|| {
                Error::new(
                    code::BAD_COLUMN_REFERENCE,
                    format!("{clause} position {digits} is not in select list"),
                )
                .at(place(node))
            })
        }
        ast::Expr::Identifier(word) => {
            let mut found = items.iter().filter(|item| item.name == name(word));
            match found.next() {
                Some(first) if found.any(|other| other.value.expr != first.value.expr) => {
                    fail!(AMBIGUOUS, "{clause} \"{}\" is ambiguous", first.name)
                }
                first => Ok(first),
            }
        }
        _ => Ok(None),
    }
}

pub fn sorted(plan: LogicalPlan, order: &[SortExpr]) -> LogicalPlan {
    if order.is_empty() {
        plan
    } else {
        LogicalPlan::Sort(Sort { expr: order.to_vec(), input: Arc::new(plan), fetch: None })
    }
}

/// Adds the column of one window function.
fn with_window(plan: LogicalPlan, alias: Expr) -> Result<LogicalPlan> {
    let name = nodes::name_of(&alias);
    let mut keys = Vec::new();
    // Its keys become columns first, because DataFusion does not always see that rows are sorted by an expression.
    let with_columns = |mut node: Expr| {
        let Expr::WindowFunction(call) = &mut node else { return Ok(Transformed::no(node)) };
        let window_keys =
            call.params.partition_by.iter_mut().chain(call.params.order_by.iter_mut().map(|by| &mut by.expr));
        for key in window_keys.filter(|key| !matches!(key, Expr::Column(_) | Expr::Literal(..))) {
            let key_name = format!("{name}_key_{}", keys.len());
            keys.push(std::mem::replace(key, datafusion::logical_expr::ident(&key_name)).alias(key_name));
        }
        Ok(Transformed::yes(node))
    };

    let alias = alias.transform_up(with_columns)?.data;
    Ok(LogicalPlan::Window(Window::try_new(vec![alias], Arc::new(nodes::extend(plan, keys)?))?))
}

impl<'a> Planner<'a> {
    /// What `*` or `table.*` stands for.
    fn all_columns(
        &mut self,
        table: Option<String>,
        options: &WildcardAdditionalOptions,
    ) -> Result<Vec<Column>> {
        if !options.to_string().is_empty() {
            return Err(Error::unsupported(format!("*{options}")));
        }

        // Of the columns that USING has merged, `*` shows the result, and `table.*` the table's own.
        let is_meant =
            |column: &&Column| if table.is_some() { column.table == table } else { !column.is_merged };
        let columns = Vec::from_iter(
            self.frame()?
                .columns
                .iter()
                .filter(is_meant)
                .map(|column| Column::new(&column.name, column.value.clone())),
        );
        match table {
            Some(table) if columns.is_empty() => {
                fail!(NO_TABLE, "missing FROM-clause entry for table \"{table}\"")
            }
            _ => Ok(columns),
        }
    }

    /// The select list. With `is_lenient`, an item that is not understood is null.
    fn items(&mut self, written: &'a [SelectItem], is_lenient: bool) -> Result<Vec<Column>> {
        let mut items = Vec::new();
        for item in written {
            let mut item_column = |name, node| {
                Self::tolerate_error(is_lenient, self.expr(node))
                    .map(|value| vec![Column::new(name, value.unwrap_or(TypedExpr::null(Ty::Unknown)))])
            };
            items.extend(match item {
                SelectItem::UnnamedExpr(node) => item_column(title(node), node)?,
                SelectItem::ExprWithAlias { expr, alias } => item_column(name(alias), expr)?,
                SelectItem::Wildcard(options) => self.all_columns(None, options)?,
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(table),
                    options,
                ) => self.all_columns(Some(schema_and_name(table).1), options)?,
                _ => return Err(Error::unsupported("this item in a select list")),
            });
            if items.len() > COLUMNS_MAX {
                fail!(TOO_LARGE, "a select list has at most {COLUMNS_MAX} items");
            }
        }
        Ok(items)
    }

    pub(super) fn item_or_expr(
        &mut self,
        items: &[Column],
        node: &'a ast::Expr,
        clause: &str,
    ) -> Result<TypedExpr> {
        item_named(items, node, clause)?.map_or_else(|| self.expr(node), |item| Ok(item.value.clone()))
    }

    /// Reads all clauses but FROM and WHERE. `is_empty`: the input is a catalog table that never has rows.
    fn select_clauses(
        &mut self,
        query: &'a ast::Select,
        order: &'a [OrderByExpr],
        is_empty: bool,
    ) -> Result<SelectClauses> {
        let GroupByExpr::Expressions(keys, modifiers) = &query.group_by else {
            return Err(Error::unsupported("GROUP BY ALL"));
        };
        let mut clauses =
            SelectClauses { items: self.items(&query.projection, is_empty)?, ..SelectClauses::default() };

        // An empty input is taken to give a row only with an aggregate in the select list and no GROUP BY. Otherwise
        // the other clauses are not read.
        if is_empty && (!keys.is_empty() || self.frame()?.aggregates.is_empty()) {
            self.frame()?.aggregates.clear();
            return Ok(clauses);
        }

        if !modifiers.is_empty() || keys.len() + order.len() > COLUMNS_MAX {
            return Err(Error::unsupported("this GROUP BY or ORDER BY"));
        }
        clauses.keys = self.grouping_sets(keys, &clauses.items)?;

        let having = query
            .having
            .iter()
            .flat_map(|node| terms(node, &BinaryOperator::And))
            .map(|node| self.condition(node, "HAVING"))
            .collect::<Result<Vec<_>>>()?;
        // A term that can fail is put behind the earlier ones, so that `b <> 0 AND a / b > 1` works.
        clauses.having = having
            .iter()
            .enumerate()
            .map(|(index, term)| guarded(term.clone(), having.split_at(index).0))
            .collect();

        for by in order {
            let value = self.item_or_expr(&clauses.items, &by.expr, "ORDER BY")?;
            let key = self.sort_key(value, by)?;
            if key.expr.as_literal().is_none() {
                clauses.order.push(key);
            }
        }

        for node in if let Some(Distinct::On(exprs)) = &query.distinct { exprs.as_slice() } else { &[] } {
            let value = self.item_or_expr(&clauses.items, node, "DISTINCT ON")?;
            clauses.distinct_on.push(Self::order_key(&self.unknown_as_text(value)?));
        }
        Ok(clauses)
    }

    /// Computes the items and the keys of the order. A string or a null stays a constant, so that a UNION can give it a type.
    fn output(
        &mut self,
        plan: LogicalPlan,
        mut clauses: SelectClauses,
        is_distinct: bool,
    ) -> Result<Relation> {
        let mut aliases = Vec::new();
        let shown = Vec::from_iter(clauses.items.iter().map(|item| Self::order_key(&item.value)));
        // `name` gives `value AS unique_name` for the projection, and the column by which later nodes refer to it.
        // `Unknown` is the type of a string literal or a null that nothing has given a type yet.
        for item in clauses.items.iter_mut().filter(|item| item.value.ty != Ty::Unknown) {
            let expr = if is_distinct { Self::group_key(&item.value) } else { item.value.expr.clone() };
            let NamedExpr { alias, column: value } =
                self.name(&item.name, TypedExpr { expr, ty: item.value.ty })?;
            aliases.push(alias);
            item.value = value;
        }

        // A key of the order uses the column of an equal item, or else gets a hidden one.
        for key in &mut clauses.order {
            let item = shown
                .iter()
                .zip(&clauses.items)
                .find(|(shown, _)| **shown == key.expr)
                .map(|(_, item)| &item.value);
            match item.filter(|item| is_distinct || Self::order_key(item) == item.expr) {
                Some(item) => key.expr = Self::order_key(item),
                None if is_distinct => {
                    return Err(Error::new(
                        code::BAD_COLUMN_REFERENCE,
                        "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                    ));
                }
                None => {
                    let NamedExpr { alias, column } =
                        self.name("order", TypedExpr::internal(key.expr.clone()))?;
                    aliases.push(alias);
                    key.expr = column.expr;
                }
            }
        }

        let mut plan = nodes::project(plan, aliases)?;
        if is_distinct {
            let exprs = Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column));
            plan = if exprs.is_empty() {
                nodes::limit(plan, 0, Some(1))?
            } else {
                nodes::aggregate(plan, exprs, Vec::new())?
            };
        }

        Ok(Relation {
            order: clauses.order.clone(),
            ..Relation::new(sorted(plan, &clauses.order), clauses.items)
        })
    }

    pub(super) fn select(&mut self, query: &'a ast::Select, order: &'a [OrderByExpr]) -> Result<Relation> {
        refuse_other_dialects(query)?;
        let rows = self.from(&query.from)?;
        let rows = self.filter(rows, query.selection.as_ref(), "WHERE")?;

        // `may_join` lets subqueries in these clauses become joins.
        let frame = QueryFrame {
            columns: rows.columns,
            order: rows.order,
            may_join: true,
            named_windows: &query.named_window,
            ..QueryFrame::default()
        };
        let (mut clauses, mut frame) =
            self.within_frame(frame, |planner| planner.select_clauses(query, order, rows.is_empty))?;

        let is_grouped = !clauses.keys.is_empty()
            || !frame.aggregates.is_empty()
            || query.having.is_some()
            || !frame.groupings.is_empty();
        // The input is a catalog table that never has rows, so the result has none either.
        if rows.is_empty && frame.aggregates.is_empty() {
            return Ok(Relation::empty(clauses.items));
        }

        // One row of aggregates is also kept in its parts, so that a scalar subquery can be decorrelated.
        let is_distinct = matches!(query.distinct, Some(Distinct::Distinct));
        let is_plain = frame.windows.is_empty() && clauses.distinct_on.is_empty() && !is_distinct;
        let is_summary = is_grouped
            && is_plain
            && clauses.keys.is_empty()
            && query.having.is_none()
            && frame.joins.len() + frame.sets.len() == 0;
        let summary = clauses.items.first().filter(|only| is_summary && only.value.ty != Ty::Unknown);
        let summary = summary.map(|only| ScalarAggregate {
            rows: rows.plan.clone(),
            aggregates: frame.aggregates.clone(),
            value: only.value.clone(),
        });

        // SQL's order: grouping, HAVING with its subqueries, windows, sets, and then DISTINCT.
        // `group` also rewrites `clauses` and `frame` to use the columns of the grouping keys.
        let mut plan = if is_grouped { self.group(rows.plan, &mut clauses, &mut frame)? } else { rows.plan };
        for SubqueryJoin { right, on } in frame.joins {
            plan = nodes::join(plan, right, JoinType::Left, on)?;
        }
        plan = nodes::filter(plan, std::mem::take(&mut clauses.having))?;
        plan = frame.windows.into_iter().try_fold(plan, with_window)?;
        // With `false`, a set that is null gives no row.
        plan = nodes::unnest(plan, frame.sets, false)?;

        // DISTINCT ON keeps the first row of each partition.
        if !clauses.distinct_on.is_empty() {
            let mut numbered = WindowFunction::new(row_number_udwf(), Vec::new());
            numbered.params.partition_by = std::mem::take(&mut clauses.distinct_on);
            numbered.params.order_by = clauses.order.clone();
            let NamedExpr { alias, column: number } =
                self.name_opaque("number", TypedExpr::internal(numbered.into()));
            plan = nodes::filter(with_window(plan, alias)?, vec![number.expr.eq(lit(1_u64))])?;
        }

        Ok(Relation {
            // A materialized view can read only the new rows of its first table as long as no row depends on another.
            driving_table: rows.driving_table.filter(|_| is_plain && !is_grouped),
            summary,
            ..self.output(plan, clauses, is_distinct)?
        })
    }
}
