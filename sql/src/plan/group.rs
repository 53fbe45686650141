//! GROUP BY. Each grouping set is an aggregation of its own, and their rows are put together.
//!
//! The *frame* has what the query's expressions need computed first, each under a name of its own: `aggregates`, `windows`,
//! `sets` (calls of set-returning functions, not grouping sets), `joins` (of subqueries) and `groupings` (calls of
//! `grouping()`). `items` are the select list.

use super::expr::without_brackets;
use super::names::find;
use super::select::SelectClauses;
use super::{Column, GroupingCall, Planner, QueryFrame, SubqueryJoin, TypedExpr, nodes, risk};
use crate::error::{Result, fail};
use crate::limits::GROUPING_SETS_MAX;
use crate::values::order;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::functions_aggregate::first_last::first_value_udaf;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, lit};
use sqlparser::ast;
use std::collections::BTreeSet;

/// How rows are grouped by a value.
pub struct GroupingKey {
    /// Computes the column to group by.
    pub alias: Expr,
    /// If that column is not the value itself: the aggregate that picks one of the group's equal values.
    pub sample: Option<Expr>,
    /// The value above the grouping.
    pub value: TypedExpr,
}

pub fn names_in(expr: &Expr) -> impl Iterator<Item = String> {
    expr.column_refs().into_iter().map(|column| column.name.clone())
}

/// The sets that one item of GROUP BY stands for.
fn sets_of(item: &ast::Expr) -> Result<Vec<Vec<&ast::Expr>>> {
    Ok(match without_brackets(item) {
        ast::Expr::GroupingSets(sets) => sets.iter().map(Vec::from_iter).collect(),
        ast::Expr::Rollup(parts) | ast::Expr::Cube(parts) if parts.len() > 16 => {
            fail!(TOO_LARGE, "a query has at most {GROUPING_SETS_MAX} grouping sets")
        }
        ast::Expr::Rollup(parts) => {
            (0..=parts.len()).rev().map(|count| parts.iter().take(count).flatten().collect()).collect()
        }
        ast::Expr::Cube(parts) => {
            // Each subset of the parts is a number, with a bit for each part.
            let chosen = |bits: usize| {
                parts
                    .iter()
                    .enumerate()
                    .filter(|(index, _)| bits >> index & 1 == 1)
                    .flat_map(|(_, part)| part)
                    .collect()
            };
            (0..1 << parts.len()).rev().map(chosen).collect()
        }
        ast::Expr::Tuple(keys) => vec![keys.iter().collect()],
        other => vec![vec![other]],
    })
}

/// Computes before the grouping those joins and sets of the frame that these columns come from.
fn compute_before_grouping(
    mut plan: LogicalPlan,
    frame: &mut QueryFrame<'_>,
    mut used: BTreeSet<String>,
) -> Result<LogicalPlan> {
    let sets = Vec::from_iter(frame.sets.extract_if(.., |alias| used.contains(&nodes::name_of(alias))));
    used.extend(sets.iter().flat_map(names_in));

    // From the last to the first, because a join's condition may use the joins before it.
    for SubqueryJoin { right, on } in frame.joins.iter().rev() {
        if right.schema().fields().iter().any(|field| used.contains(field.name())) {
            used.extend(on.iter().flat_map(names_in));
        }
    }

    for SubqueryJoin { right, on } in frame
        .joins
        .extract_if(.., |join| join.right.schema().fields().iter().any(|field| used.contains(field.name())))
    {
        plan = nodes::join(plan, right, JoinType::Left, on)?;
    }
    nodes::unnest_in_turn(plan, sets)
}

impl<'a> Planner<'a> {
    pub(super) fn grouping_key(&mut self, hint: &str, value: &TypedExpr) -> Result<GroupingKey> {
        let key = self.name(hint, TypedExpr { expr: Self::equality_key(value), ty: value.ty })?;
        if !order::has_synonyms(value.ty) {
            return Ok(GroupingKey { alias: key.alias, sample: None, value: key.column });
        }

        let sample = self.name_opaque(
            hint,
            TypedExpr { expr: nodes::aggregated(first_value_udaf(), value.expr.clone()), ty: value.ty },
        );
        Ok(GroupingKey { alias: key.alias, sample: Some(sample.alias), value: sample.column })
    }

    /// Keys are told apart by their expressions. So an item that a grouping set names gets one of its own, if it is a constant
    /// or repeats another.
    fn tell_apart(&mut self, node: &'a ast::Expr, items: &mut [Column]) -> Result<()> {
        let key = self.key(node, items)?;
        let named = super::select::item_named(items, node, "GROUP BY")?;
        let is_meant = |item: &Column| {
            named.is_some_and(|named| std::ptr::eq(named, item)) && item.value.expr == key.expr
        };
        let Some(index) = items.iter().position(is_meant) else { return Ok(()) };

        let is_repeated = items.iter().take(index).any(|earlier| earlier.value.expr == key.expr);
        if let Some(item) = items.get_mut(index).filter(|_| is_repeated || key.expr.as_literal().is_some()) {
            item.value = TypedExpr { expr: risk::marked("key", index, key.ty.arrow(), key.expr), ty: key.ty };
        }
        Ok(())
    }

    /// Plans one key of GROUP BY. A number is a position in the select list. A name means an input column if there is
    /// one, and else an item.
    fn key(&mut self, node: &'a ast::Expr, items: &[Column]) -> Result<TypedExpr> {
        let is_input = match without_brackets(node) {
            ast::Expr::Identifier(word) => {
                find(&self.frame()?.columns, None, &crate::syntax::name(word))?.is_some()
            }
            _ => false,
        };
        let key = if is_input { self.expr(node)? } else { self.item_or_expr(items, node, "GROUP BY")? };

        let frame = self.frame()?;
        let is_used = |alias: &Expr| names_in(&key.expr).any(|name| name == nodes::name_of(alias));
        if frame.aggregates.iter().chain(&frame.windows).any(is_used) {
            fail!(GROUPING, "aggregate and window functions are not allowed in GROUP BY");
        }
        self.unknown_as_text(key)
    }

    /// The keys of each grouping set: the cross product of the sets of all items of GROUP BY.
    pub(super) fn grouping_sets(
        &mut self,
        written: &'a [ast::Expr],
        items: &mut [Column],
    ) -> Result<Vec<Vec<TypedExpr>>> {
        let mut product = if written.is_empty() { Vec::new() } else { vec![Vec::new()] };
        for item in written {
            let sets = sets_of(item)?;
            if product.len() * sets.len() > GROUPING_SETS_MAX {
                fail!(TOO_LARGE, "a query has at most {GROUPING_SETS_MAX} grouping sets");
            }

            for node in sets.iter().flatten().filter(|_| sets.len() > 1) {
                self.tell_apart(node, items)?;
            }
            let sets = sets
                .into_iter()
                .map(|set| set.into_iter().map(|node| self.key(node, items)).collect())
                .collect::<Result<Vec<Vec<_>>>>()?;
            product = product
                .iter()
                .flat_map(|before| sets.iter().map(|set| [before.clone(), set.clone()].concat()))
                .collect();
        }

        Ok(product)
    }

    /// Groups the plan, and changes what is computed afterwards to use the keys.
    pub(super) fn group(
        &mut self,
        plan: LogicalPlan,
        clauses: &mut SelectClauses,
        frame: &mut QueryFrame<'a>,
    ) -> Result<LogicalPlan> {
        // Each different key of all sets, by its expression.
        let mut keys = Vec::<(Expr, GroupingKey)>::new();
        for key in clauses.keys.iter().flatten() {
            if !keys.iter().any(|(other, _)| *other == key.expr) {
                keys.push((key.expr.clone(), self.grouping_key("key", key)?));
            }
        }

        let aliases = Vec::from_iter(keys.iter().map(|(_, key)| key.alias.clone()));
        let plan = compute_before_grouping(
            plan,
            frame,
            aliases.iter().chain(&frame.aggregates).flat_map(names_in).collect(),
        )?;
        let inputs = plan.schema().clone();

        // All branches have the same columns: a key that is not in the set is null, and has its bit in
        // `grouping()`.
        let plan = if aliases.is_empty() { plan } else { nodes::extend(plan, aliases)? };
        let mut branches = Vec::new();
        for set in clauses.keys.iter().map(Vec::as_slice).chain(clauses.keys.is_empty().then_some(&[][..])) {
            let is_in_set = |key: &Expr| set.iter().any(|other| other.expr == *key);
            let own_keys = || keys.iter().filter(|(expr, _)| is_in_set(expr)).map(|(_, key)| key);
            let set_keys = own_keys().map(|key| nodes::column(&nodes::name_of(&key.alias))).collect();
            let aggregates =
                frame.aggregates.iter().chain(own_keys().flat_map(|key| &key.sample)).cloned().collect();
            let groups = nodes::aggregate(plan.clone(), set_keys, aggregates)?;

            let key = |(key, GroupingKey { value: column, .. }): &(Expr, GroupingKey)| {
                if is_in_set(key) {
                    column.expr.clone()
                } else {
                    TypedExpr::null(column.ty).expr.alias(nodes::name_of(&column.expr))
                }
            };
            let bits = |call: &GroupingCall| {
                lit(call.keys.iter().fold(0_i32, |bits, arg| bits << 1 | i32::from(!is_in_set(arg))))
                    .alias(&call.name)
            };
            let results = frame.aggregates.iter().map(|alias| nodes::column(&nodes::name_of(alias)));
            let outputs = keys.iter().map(key).chain(results).chain(frame.groupings.iter().map(bits));
            branches.push(nodes::project(groups, outputs.collect())?);
        }

        // Above the grouping only keys and aggregates exist, so an input column that is left over is the
        // user's mistake.
        let use_key_column =
            |node: Expr| match keys.iter().find(|(key, _)| *key == node && node.as_literal().is_none()) {
                Some((_, key)) => Ok(Transformed::new(key.value.expr.clone(), true, TreeNodeRecursion::Jump)),
                None => Ok(Transformed::no(node)),
            };
        let of_select = clauses
            .items
            .iter_mut()
            .map(|item| &mut item.value.expr)
            .chain(clauses.order.iter_mut().map(|key| &mut key.expr));
        let of_frame = frame
            .windows
            .iter_mut()
            .chain(&mut frame.sets)
            .chain(frame.joins.iter_mut().flat_map(|join| &mut join.on));

        for expr in of_select.chain(&mut clauses.having).chain(&mut clauses.distinct_on).chain(of_frame) {
            *expr = std::mem::take(expr).transform_down(use_key_column)?.data;
            if let Some(ungrouped) = names_in(expr).find(|name| inputs.has_column_with_unqualified_name(name))
            {
                let name = frame
                    .columns
                    .iter()
                    .find(|column| names_in(&column.value.expr).any(|name| name == ungrouped))
                    .map_or(&ungrouped, |column| &column.name);
                fail!(
                    GROUPING,
                    "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"
                );
            }
        }
        nodes::union(branches)
    }
}
