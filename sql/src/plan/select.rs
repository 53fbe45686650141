//! One SELECT, with the ORDER BY of its query, because that may use what the SELECT does not show.

use super::expr::{bare, terms};
use super::filter::guarded;
use super::names::{place, split, title};
use super::subquery::Summary;
use super::{Column, Frame, Planner, Relation, Typed, nodes};
use crate::error::{Error, Result, fail};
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
pub struct Wanted {
    pub items: Vec<Column>,
    /// The grouping sets. One for a plain GROUP BY, and none without.
    pub keys: Vec<Vec<Typed>>,
    pub having: Vec<Expr>,
    pub order: Vec<SortExpr>,
    pub distinct_on: Vec<Expr>,
}

fn refuse_other_dialects(s: &ast::Select) -> Result<()> {
    if s.into.is_some() {
        fail!(READ_ONLY, "cannot execute SELECT INTO, because tables are read-only");
    }
    let clauses = [
        ("TOP", s.top.is_some()),
        ("QUALIFY", s.qualify.is_some()),
        ("PREWHERE", s.prewhere.is_some()),
        ("EXCLUDE", s.exclude.is_some()),
        ("LATERAL VIEW", !s.lateral_views.is_empty()),
        ("CONNECT BY", !s.connect_by.is_empty()),
        (
            "CLUSTER BY, DISTRIBUTE BY or SORT BY",
            s.cluster_by.len() + s.distribute_by.len() + s.sort_by.len() > 0,
        ),
    ];
    clauses
        .iter()
        .find(|(_, is_there)| *is_there)
        .map_or(Ok(()), |(clause, _)| Err(Error::unsupported(clause)))
}

/// The item that a number or a name in ORDER BY or GROUP BY means, if it means one.
pub fn item_named<'c>(items: &'c [Column], e: &ast::Expr, clause: &str) -> Result<Option<&'c Column>> {
    match bare(e) {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
            let item = digits.parse::<usize>().ok().and_then(|n| items.get(n.checked_sub(1)?));
            item.map(Some).ok_or_else(|| {
                Error::new("42P10", format!("{clause} position {digits} is not in select list")).at(place(e))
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

fn with_window(plan: LogicalPlan, alias: Expr) -> Result<LogicalPlan> {
    let (name, mut keys) = (nodes::name_of(&alias), Vec::new());
    // Its keys become columns first, because DataFusion does not always see that rows are sorted by an expression.
    let with_columns = |mut e: Expr| {
        let Expr::WindowFunction(call) = &mut e else { return Ok(Transformed::no(e)) };
        let all =
            call.params.partition_by.iter_mut().chain(call.params.order_by.iter_mut().map(|by| &mut by.expr));
        for key in all.filter(|key| !matches!(key, Expr::Column(_) | Expr::Literal(..))) {
            let own = format!("{name}_key_{}", keys.len());
            keys.push(std::mem::replace(key, datafusion::logical_expr::ident(&own)).alias(own));
        }
        Ok(Transformed::yes(e))
    };
    let alias = alias.transform_up(with_columns)?.data;
    Ok(LogicalPlan::Window(Window::try_new(vec![alias], Arc::new(nodes::extend(plan, keys)?))?))
}

impl<'a> Planner<'a> {
    fn all_columns(
        &mut self,
        table: Option<String>,
        options: &WildcardAdditionalOptions,
    ) -> Result<Vec<Column>> {
        if !options.to_string().is_empty() {
            return Err(Error::unsupported(format!("*{options}")));
        }
        let is_meant =
            |column: &&Column| if table.is_some() { column.table == table } else { !column.is_merged };
        let all = Vec::from_iter(
            self.frame()?
                .columns
                .iter()
                .filter(is_meant)
                .map(|column| Column::new(&column.name, column.value.clone())),
        );
        match table {
            Some(table) if all.is_empty() => {
                fail!(NO_TABLE, "missing FROM-clause entry for table \"{table}\"")
            }
            _ => Ok(all),
        }
    }

    fn items(&mut self, written: &'a [SelectItem], is_lenient: bool) -> Result<Vec<Column>> {
        let mut items = Vec::new();
        for item in written {
            let mut one = |name, e| {
                Self::attempt(is_lenient, self.expr(e))
                    .map(|value| vec![Column::new(name, value.unwrap_or(Typed::null(Ty::Unknown)))])
            };
            items.extend(match item {
                SelectItem::UnnamedExpr(e) => one(title(e), e)?,
                SelectItem::ExprWithAlias { expr, alias } => one(name(alias), expr)?,
                SelectItem::Wildcard(options) => self.all_columns(None, options)?,
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(table),
                    options,
                ) => self.all_columns(Some(split(table).1), options)?,
                _ => return Err(Error::unsupported("this item in a select list")),
            });
            if items.len() > COLUMNS_MAX {
                fail!(TOO_LARGE, "a select list has at most {COLUMNS_MAX} items");
            }
        }
        Ok(items)
    }

    pub(super) fn item_or_expr(&mut self, items: &[Column], e: &'a ast::Expr, clause: &str) -> Result<Typed> {
        item_named(items, e, clause)?.map_or_else(|| self.expr(e), |item| Ok(item.value.clone()))
    }

    fn wanted(&mut self, s: &'a ast::Select, order: &'a [OrderByExpr], is_empty: bool) -> Result<Wanted> {
        let GroupByExpr::Expressions(keys, modifiers) = &s.group_by else {
            return Err(Error::unsupported("GROUP BY ALL"));
        };
        let mut wanted = Wanted { items: self.items(&s.projection, is_empty)?, ..Wanted::default() };
        if is_empty && (!keys.is_empty() || self.frame()?.aggregates.is_empty()) {
            self.frame()?.aggregates.clear();
            return Ok(wanted);
        }
        if !modifiers.is_empty() || keys.len() + order.len() > COLUMNS_MAX {
            return Err(Error::unsupported("this GROUP BY or ORDER BY"));
        }
        wanted.keys = self.grouping_sets(keys, &wanted.items)?;
        let having = s
            .having
            .iter()
            .flat_map(|e| terms(e, &BinaryOperator::And))
            .map(|e| self.condition(e, "HAVING"))
            .collect::<Result<Vec<_>>>()?;
        wanted.having =
            having.iter().enumerate().map(|(n, term)| guarded(term.clone(), having.split_at(n).0)).collect();
        for by in order {
            let value = self.item_or_expr(&wanted.items, &by.expr, "ORDER BY")?;
            wanted
                .order
                .extend(Some(self.sort_key(value, by)?).filter(|key| key.expr.as_literal().is_none()));
        }
        for e in if let Some(Distinct::On(all)) = &s.distinct { all.as_slice() } else { &[] } {
            let value = self.item_or_expr(&wanted.items, e, "DISTINCT ON")?;
            wanted.distinct_on.push(Self::order_key(&self.known(value)?));
        }
        Ok(wanted)
    }

    /// Computes the items and the keys of the order. A string or a null stays a constant, so that a UNION can give it a type.
    fn output(&mut self, plan: LogicalPlan, mut wanted: Wanted, is_distinct: bool) -> Result<Relation> {
        let (mut aliases, shown) =
            (Vec::new(), Vec::from_iter(wanted.items.iter().map(|item| Self::order_key(&item.value))));
        for item in wanted.items.iter_mut().filter(|item| item.value.ty != Ty::Unknown) {
            let expr = if is_distinct { Self::group_key(&item.value) } else { item.value.expr.clone() };
            let (alias, value) = self.name(&item.name, Typed { expr, ty: item.value.ty })?;
            aliases.push(alias);
            item.value = value;
        }
        for key in &mut wanted.order {
            let item = shown
                .iter()
                .zip(&wanted.items)
                .find(|(shown, _)| **shown == key.expr)
                .map(|(_, item)| &item.value);
            match item.filter(|item| is_distinct || Self::order_key(item) == item.expr) {
                Some(item) => key.expr = Self::order_key(item),
                None if is_distinct => {
                    return Err(Error::new(
                        "42P10",
                        "for SELECT DISTINCT, ORDER BY expressions must appear in select list",
                    ));
                }
                None => {
                    let (alias, column) = self.name("order", Typed::boolean(key.expr.clone()))?;
                    aliases.push(alias);
                    key.expr = column.expr;
                }
            }
        }
        let mut plan = nodes::project(plan, aliases)?;
        if is_distinct {
            let all = Vec::from_iter(plan.schema().columns().into_iter().map(Expr::Column));
            plan = if all.is_empty() {
                nodes::limit(plan, 0, Some(1))?
            } else {
                nodes::aggregate(plan, all, Vec::new())?
            };
        }
        Ok(Relation {
            order: wanted.order.clone(),
            ..Relation::new(sorted(plan, &wanted.order), wanted.items)
        })
    }

    pub(super) fn select(&mut self, s: &'a ast::Select, order: &'a [OrderByExpr]) -> Result<Relation> {
        refuse_other_dialects(s)?;
        let rows = self.from(&s.from)?;
        let rows = self.filter(rows, s.selection.as_ref(), "WHERE")?;
        let frame = Frame {
            columns: rows.columns,
            order: rows.order,
            may_join: true,
            named_windows: &s.named_window,
            ..Frame::default()
        };
        let (mut wanted, mut frame) = self.within(frame, |p| p.wanted(s, order, rows.is_empty))?;
        let is_grouped = !wanted.keys.is_empty()
            || !frame.aggregates.is_empty()
            || s.having.is_some()
            || !frame.groupings.is_empty();
        if rows.is_empty && frame.aggregates.is_empty() {
            return Ok(Relation::empty(wanted.items));
        }
        let is_distinct = matches!(s.distinct, Some(Distinct::Distinct));
        let is_plain = frame.windows.is_empty() && wanted.distinct_on.is_empty() && !is_distinct;
        let is_summary = is_grouped
            && is_plain
            && wanted.keys.is_empty()
            && s.having.is_none()
            && frame.joins.len() + frame.sets.len() == 0;
        let summary = wanted.items.first().filter(|only| is_summary && only.value.ty != Ty::Unknown);
        let summary = summary.map(|only| Summary {
            rows: rows.plan.clone(),
            aggregates: frame.aggregates.clone(),
            value: only.value.clone(),
        });
        let mut plan = if is_grouped { self.group(rows.plan, &mut wanted, &mut frame)? } else { rows.plan };
        for (right, on) in frame.joins {
            plan = nodes::join(plan, right, JoinType::Left, on)?;
        }
        plan = frame
            .windows
            .into_iter()
            .try_fold(nodes::filter(plan, std::mem::take(&mut wanted.having))?, with_window)?;
        plan = nodes::unnest(plan, frame.sets, false)?;
        if !wanted.distinct_on.is_empty() {
            let mut numbered = WindowFunction::new(row_number_udwf(), Vec::new());
            (numbered.params.partition_by, numbered.params.order_by) =
                (std::mem::take(&mut wanted.distinct_on), wanted.order.clone());
            let (alias, number) = self.name_apart("number", Typed::boolean(numbered.into()));
            plan = nodes::filter(with_window(plan, alias)?, vec![number.expr.eq(lit(1_u64))])?;
        }
        Ok(Relation {
            driver: rows.driver.filter(|_| is_plain && !is_grouped),
            summary,
            ..self.output(plan, wanted, is_distinct)?
        })
    }
}
