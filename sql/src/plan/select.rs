//! One SELECT, with the ORDER BY of its query, because that may use what the SELECT does not show.
//!
//! The *frame* holds the columns that expressions see, and collects what they need computed first: `aggregates`,
//! `windows`, `sets` (set-returning calls), `joins` (of subqueries) and `groupings` (calls of `grouping()`).
//! `order_key` gives a form of a value that Arrow orders as PostgreSQL does.

use super::expr::{terms, without_brackets};
use super::group::names_in;
use super::names::{place, schema_and_name, title};
use super::subquery::{ScalarAggregate, uses_outer_column};
use super::{
    Column, ColumnRole, NamedExpr, Planner, QueryFrame, Relation, SubqueryJoin, TypedExpr, nodes, risk,
};
use crate::error::{Error, Result, code, fail};
use crate::limits::{COLUMNS_MAX, ROW_BYTES_MAX};
use crate::syntax::name;
use crate::values::Ty;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, Sort, SortExpr, Window, lit};
use sqlparser::ast::{
    self, BinaryOperator, Distinct, GroupByExpr, OrderByExpr, SelectItem, SelectItemQualifiedWildcardKind,
    WildcardAdditionalOptions,
};
use std::sync::Arc;

/// What a SELECT asks for, in terms of its input's columns and of those that its frame will add.
#[derive(Default)]
pub struct SelectClauses {
    /// That of a sorted subquery in FROM, and whether the result has it too, unless it has its own.
    input_order: Vec<SortExpr>,
    keeps_order: bool,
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
            let item = digits
                .parse::<usize>()
                .ok()
                .and_then(|index| items.iter().filter(|item| !item.is_new).nth(index.checked_sub(1)?));
            item.map(Some).ok_or_else(|| {
                Error::new(
                    code::BAD_COLUMN_REFERENCE,
                    format!("{clause} position {digits} is not in select list"),
                )
                .at(place(node))
            })
        }
        ast::Expr::Identifier(word) => {
            let mut found = items.iter().filter(|item| item.name == name(word) && !item.is_new);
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

/// The size of a `repeat`, `lpad` or `rpad` of constants that was too large to compute while planning. Else 0.
fn known_bytes(expr: &Expr) -> usize {
    let Expr::ScalarFunction(call) = expr else { return 0 };
    match (call.name(), call.args.as_slice()) {
        (
            name @ ("repeat" | "lpad" | "rpad"),
            [Expr::Literal(text, _), Expr::Literal(ScalarValue::Int64(Some(count @ 0..)), _)],
        ) => {
            let each = if name == "repeat" { text.try_as_str().flatten().map_or(0, str::len) } else { 1 };
            each.saturating_mul(*count as usize)
        }
        _ => 0,
    }
}

/// Adds the column of one window function.
pub fn with_window(plan: LogicalPlan, alias: Expr) -> Result<LogicalPlan> {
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

/// SQL promises nothing of a subquery's order, but PostgreSQL keeps it, and people rely on that.
fn inherit_order(clauses: &mut SelectClauses, frame: &mut QueryFrame<'_>) {
    let mut is_partitioned = false;
    for alias in &mut frame.windows {
        if let Expr::Alias(alias) = alias
            && let Expr::WindowFunction(call) = &mut *alias.expr
        {
            is_partitioned |= !call.params.partition_by.is_empty() || !call.params.order_by.is_empty();
            let counts_peers = call.fun.name().ends_with("rank") || call.fun.name() == "cume_dist";
            if call.params.order_by.is_empty() && !counts_peers {
                call.params.order_by.clone_from(&frame.order);
            }
        }
    }

    clauses.input_order.clone_from(&frame.order);
    clauses.keeps_order = !is_partitioned && clauses.distinct_on.is_empty() && frame.sets.is_empty();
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
        let is_meant = |column: &&Column| {
            if table.is_some() {
                column.table == table && column.role != ColumnRole::Presence
            } else {
                column.is_shown()
            }
        };
        let columns = Vec::from_iter(self.frame()?.columns.iter().filter(is_meant).map(|column| Column {
            is_new: column.is_new,
            ..Column::new(&column.name, column.value.clone())
        }));
        match table {
            Some(table) if columns.is_empty() => {
                if self.row_named(&table).is_ok() {
                    return Err(Error::unsupported(format!("{table}.* of an outer query")));
                }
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

        if items.iter().map(|item| known_bytes(&item.value.expr)).fold(0, usize::saturating_add)
            > ROW_BYTES_MAX
        {
            fail!(TOO_LARGE, "a row is larger than {} MiB", ROW_BYTES_MAX >> 20);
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

        // An empty input is taken to give a row only with an aggregate or HAVING, and no GROUP BY. Otherwise
        // the other clauses are not read.
        if is_empty && (!keys.is_empty() || (self.frame()?.aggregates.is_empty() && query.having.is_none())) {
            self.frame()?.aggregates.clear();
            return Ok(clauses);
        }

        if !modifiers.is_empty() || keys.len() + order.len() > COLUMNS_MAX {
            return Err(Error::unsupported("this GROUP BY or ORDER BY"));
        }
        clauses.keys = self.grouping_sets(keys, &mut clauses.items)?;

        clauses.having = query
            .having
            .iter()
            .flat_map(|node| terms(node, &BinaryOperator::And))
            .map(|node| self.condition(node, "HAVING"))
            .collect::<Result<Vec<_>>>()?;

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

    /// Computes the items and the keys of the order.
    fn output(&mut self, plan: LogicalPlan, mut clauses: SelectClauses) -> Result<Relation> {
        let mut aliases = Vec::new();
        let written = Vec::from_iter(clauses.items.iter().map(|item| Self::order_key(&item.value)));

        // A string or a null stays a constant, so that a UNION can give it a type. What is risky stays an expression, so that
        // it is computed only where a query around this one uses it.
        let is_put_off = |value: &TypedExpr| {
            value.ty == Ty::Unknown
                || (clauses.order.is_empty()
                    && risk::is_risky(&value.expr)
                    && !value.expr.is_volatile()
                    && !uses_outer_column(&value.expr))
        };
        for item in clauses.items.iter_mut().filter(|item| !is_put_off(&item.value)) {
            let NamedExpr { alias, column } = self.name(&item.name, item.value.clone())?;
            aliases.push(alias);
            item.value = column;
        }

        if clauses.order.is_empty() && clauses.keeps_order {
            clauses.order = clauses.input_order;
        }
        // A key of the order uses the column of an equal item, or else gets a hidden one.
        for key in &mut clauses.order {
            key.expr = match written.iter().zip(&clauses.items).find(|(written, _)| **written == key.expr) {
                Some((_, item))
                    if key.expr.is_volatile() || Self::order_key(&item.value) == item.value.expr =>
                {
                    Self::order_key(&item.value)
                }
                _ => {
                    let NamedExpr { alias, column } =
                        self.name("order", TypedExpr::internal(key.expr.clone()))?;
                    aliases.push(alias);
                    column.expr
                }
            };
        }

        let plan = nodes::project_for(plan, aliases, clauses.items.iter().map(|item| &item.value.expr))?;
        Ok(Relation {
            order: clauses.order.clone(),
            ..Relation::new(sorted(plan, &clauses.order), clauses.items)
        })
    }

    fn distinct_output(
        &mut self,
        plan: LogicalPlan,
        SelectClauses { items, mut order, .. }: SelectClauses,
    ) -> Result<Relation> {
        let written = Vec::from_iter(items.iter().map(|item| Self::order_key(&item.value)));
        let rows = self.distinct(Relation::new(plan, items), Vec::new())?;

        for key in &mut order {
            let Some((_, item)) =
                written.iter().zip(&rows.columns).find(|(written, _)| **written == key.expr)
            else {
                fail!(
                    BAD_COLUMN_REFERENCE,
                    "for SELECT DISTINCT, ORDER BY expressions must appear in select list"
                );
            };
            key.expr = Self::order_key(&item.value);
        }
        Ok(Relation { plan: sorted(rows.plan, &order), order, ..rows })
    }

    /// Unnests the sets, and for DISTINCT ON keeps the first row of each partition. As in PostgreSQL, a sorted query makes the
    /// sets' rows last, unless it sorts by one of them.
    fn sets_and_first_rows(
        &mut self,
        plan: LogicalPlan,
        sets: Vec<Expr>,
        clauses: &SelectClauses,
    ) -> Result<LogicalPlan> {
        if clauses.distinct_on.is_empty() {
            return nodes::unnest_in_turn(plan, sets);
        }

        let mut keys =
            clauses.distinct_on.iter().chain(clauses.order.iter().map(|key| &key.expr)).flat_map(names_in);
        let are_early =
            clauses.order.is_empty() || keys.any(|name| sets.iter().any(|set| nodes::name_of(set) == name));
        let (early, late) = sets.into_iter().partition(|_| are_early);

        let number =
            nodes::row_number(clauses.distinct_on.clone(), [&*clauses.order, &clauses.input_order].concat());
        let NamedExpr { alias, column } = self.name_opaque("number", TypedExpr::internal(number));
        let numbered = with_window(nodes::unnest_in_turn(plan, early)?, alias)?;
        nodes::unnest_in_turn(nodes::filter(numbered, vec![column.expr.eq(lit(1_u64))])?, late)
    }

    pub(super) fn select(&mut self, query: &'a ast::Select, order: &'a [OrderByExpr]) -> Result<Relation> {
        refuse_other_dialects(query)?;
        let earlier_relations = self.relations;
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

        // Each grouping set reads this query's tables once more.
        self.relations += (self.relations - earlier_relations) * clauses.keys.len().saturating_sub(1);
        self.count_relation()?;

        let is_grouped = !clauses.keys.is_empty()
            || !frame.aggregates.is_empty()
            || query.having.is_some()
            || !frame.groupings.is_empty();
        // No GROUP BY names a column that has come since.
        clauses.items.retain(|item| !(is_grouped && item.is_new));
        // The input is a catalog table that never has rows, so the result has none either.
        if rows.is_empty && frame.aggregates.is_empty() && clauses.having.is_empty() {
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

        if !is_grouped {
            inherit_order(&mut clauses, &mut frame);
        }

        // SQL's order: grouping, HAVING with its subqueries, windows, sets, and then DISTINCT.
        // `group` also rewrites `clauses` and `frame` to use the columns of the grouping keys.
        let mut plan = if is_grouped { self.group(rows.plan, &mut clauses, &mut frame)? } else { rows.plan };
        for SubqueryJoin { right, on } in frame.joins {
            plan = nodes::join(plan, right, JoinType::Left, on)?;
        }
        plan = nodes::filter(plan, std::mem::take(&mut clauses.having))?;
        plan = frame.windows.into_iter().try_fold(plan, with_window)?;
        plan = self.sets_and_first_rows(plan, frame.sets, &clauses)?;

        let output =
            if is_distinct { self.distinct_output(plan, clauses)? } else { self.output(plan, clauses)? };
        Ok(Relation {
            // A materialized view can read only the new rows of its first table as long as no row depends on another.
            driving_table: rows.driving_table.filter(|_| is_plain && !is_grouped),
            summary,
            ..output
        })
    }
}
