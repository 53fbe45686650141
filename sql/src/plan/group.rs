//! GROUP BY. Each grouping set is an aggregation of its own, and their rows are put together.

use super::expr::bare;
use super::names::find;
use super::select::Wanted;
use super::{Column, Frame, Planner, Typed, nodes};
use crate::error::{Result, fail};
use crate::limits::GROUPING_SETS_MAX;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, lit};
use sqlparser::ast;
use std::collections::BTreeSet;

fn names_in(expr: &Expr) -> impl Iterator<Item = String> {
    expr.column_refs().into_iter().map(|column| column.name.clone())
}

/// The sets that one item of GROUP BY stands for.
fn sets_of(item: &ast::Expr) -> Result<Vec<Vec<&ast::Expr>>> {
    Ok(match bare(item) {
        ast::Expr::GroupingSets(sets) => sets.iter().map(Vec::from_iter).collect(),
        ast::Expr::Rollup(parts) | ast::Expr::Cube(parts) if parts.len() > 16 => {
            fail!(TOO_LARGE, "a query has at most {GROUPING_SETS_MAX} grouping sets")
        }
        ast::Expr::Rollup(parts) => {
            (0..=parts.len()).rev().map(|count| parts.iter().take(count).flatten().collect()).collect()
        }
        ast::Expr::Cube(parts) => {
            let chosen = |bits: usize| {
                parts
                    .iter()
                    .enumerate()
                    .filter(|(n, _)| bits >> n & 1 == 1)
                    .flat_map(|(_, part)| part)
                    .collect()
            };
            (0..1 << parts.len()).rev().map(chosen).collect()
        }
        ast::Expr::Tuple(all) => vec![all.iter().collect()],
        other => vec![vec![other]],
    })
}

/// Computes before the grouping those joins and sets of the frame that these columns come from.
fn below(mut plan: LogicalPlan, frame: &mut Frame<'_>, mut used: BTreeSet<String>) -> Result<LogicalPlan> {
    let sets = Vec::from_iter(frame.sets.extract_if(.., |alias| used.contains(&nodes::name_of(alias))));
    used.extend(sets.iter().flat_map(names_in));
    for (right, on) in frame.joins.iter().rev() {
        if right.schema().fields().iter().any(|field| used.contains(field.name())) {
            used.extend(on.iter().flat_map(names_in));
        }
    }
    for (right, on) in frame
        .joins
        .extract_if(.., |(right, _)| right.schema().fields().iter().any(|field| used.contains(field.name())))
    {
        plan = nodes::join(plan, right, JoinType::Left, on)?;
    }
    nodes::unnest(plan, sets, false)
}

impl<'a> Planner<'a> {
    /// A name is that of an input column before it is that of an item.
    fn key(&mut self, e: &'a ast::Expr, items: &[Column]) -> Result<Typed> {
        let is_input = matches!(bare(e), ast::Expr::Identifier(word) if find(&self.frame()?.columns, None, &crate::syntax::name(word))?.is_some());
        let key = if is_input { self.expr(e)? } else { self.item_or_expr(items, e, "GROUP BY")? };
        let frame = self.frame()?;
        if frame
            .aggregates
            .iter()
            .chain(&frame.windows)
            .any(|alias| names_in(&key.expr).any(|name| name == nodes::name_of(alias)))
        {
            fail!(GROUPING, "aggregate and window functions are not allowed in GROUP BY");
        }
        self.known(key)
    }

    pub(super) fn grouping_sets(
        &mut self,
        written: &'a [ast::Expr],
        items: &[Column],
    ) -> Result<Vec<Vec<Typed>>> {
        let mut all = if written.is_empty() { Vec::new() } else { vec![Vec::new()] };
        for item in written {
            let sets = sets_of(item)?;
            if all.len() * sets.len() > GROUPING_SETS_MAX {
                fail!(TOO_LARGE, "a query has at most {GROUPING_SETS_MAX} grouping sets");
            }
            let sets = sets
                .into_iter()
                .map(|set| set.into_iter().map(|e| self.key(e, items)).collect())
                .collect::<Result<Vec<Vec<_>>>>()?;
            all = all
                .iter()
                .flat_map(|before| sets.iter().map(|set| [before.clone(), set.clone()].concat()))
                .collect();
        }
        // Each set reads all that the query has read so far once more.
        self.relations *= all.len().max(1);
        self.count_relation()?;
        Ok(all)
    }

    /// Groups the plan, and changes what is computed afterwards to use the keys.
    pub(super) fn group(
        &mut self,
        plan: LogicalPlan,
        wanted: &mut Wanted,
        frame: &mut Frame<'a>,
    ) -> Result<LogicalPlan> {
        let (mut keys, mut aliases) = (Vec::<(Expr, Typed)>::new(), Vec::new());
        for key in wanted.keys.iter().flatten() {
            if !keys.iter().any(|(own, _)| *own == key.expr) {
                let (alias, column) = self.name("key", Typed { expr: Self::group_key(key), ty: key.ty })?;
                aliases.push(alias);
                keys.push((key.expr.clone(), column));
            }
        }
        let plan = below(plan, frame, aliases.iter().chain(&frame.aggregates).flat_map(names_in).collect())?;
        let inputs = plan.schema().clone();
        let (plan, mut branches) =
            (if aliases.is_empty() { plan } else { nodes::extend(plan, aliases)? }, Vec::new());
        for set in wanted.keys.iter().map(Vec::as_slice).chain(wanted.keys.is_empty().then_some(&[][..])) {
            let has = |key: &Expr| set.iter().any(|own| own.expr == *key);
            let own =
                keys.iter().filter(|(key, _)| has(key)).map(|(_, column)| column.expr.clone()).collect();
            let groups = nodes::aggregate(plan.clone(), own, frame.aggregates.clone())?;
            let key = |(key, column): &(Expr, Typed)| {
                if has(key) {
                    column.expr.clone()
                } else {
                    Typed::null(column.ty).expr.alias(nodes::name_of(&column.expr))
                }
            };
            let bits = |(name, args): &(String, Vec<Expr>)| {
                lit(args.iter().fold(0_i32, |bits, arg| bits << 1 | i32::from(!has(arg)))).alias(name)
            };
            let results = frame.aggregates.iter().map(|alias| nodes::column(&nodes::name_of(alias)));
            branches.push(nodes::project(
                groups,
                keys.iter().map(key).chain(results).chain(frame.groupings.iter().map(bits)).collect(),
            )?);
        }
        let swap = |e: Expr| match keys.iter().find(|(key, _)| *key == e && e.as_literal().is_none()) {
            Some((_, column)) => Ok(Transformed::new(column.expr.clone(), true, TreeNodeRecursion::Jump)),
            None => Ok(Transformed::no(e)),
        };
        let own = wanted
            .items
            .iter_mut()
            .map(|item| &mut item.value.expr)
            .chain(wanted.order.iter_mut().map(|key| &mut key.expr));
        let of_frame = frame
            .windows
            .iter_mut()
            .chain(&mut frame.sets)
            .chain(frame.joins.iter_mut().flat_map(|(_, on)| on));
        for expr in own.chain(&mut wanted.having).chain(&mut wanted.distinct_on).chain(of_frame) {
            *expr = std::mem::take(expr).transform_down(swap)?.data;
            if let Some(loose) = names_in(expr).find(|name| inputs.has_column_with_unqualified_name(name)) {
                let name = frame
                    .columns
                    .iter()
                    .find(|column| names_in(&column.value.expr).any(|name| name == loose))
                    .map_or(&loose, |column| &column.name);
                fail!(
                    GROUPING,
                    "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"
                );
            }
        }
        nodes::union(branches)
    }
}
