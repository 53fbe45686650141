//! WHERE, and the ON of an inner join. EXISTS and IN become semi joins where they stand alone.
//!
//! The *frame* holds the columns that the condition sees, and collects the `joins` that its other subqueries become. A
//! subquery's *correlations* are its conditions on outer columns, which `decorrelate` pulls out for a join. `rows.is_empty`
//! marks rows of a catalog table that never has any, such as `pg_index`: conditions on them are not even read.

use super::expr::{terms, without_brackets};
use super::subquery::{Decorrelated, decorrelate, uses_outer_column};
use super::{Column, Planner, QueryFrame, Relation, SubqueryJoin, TypedExpr, nodes, risk};
use crate::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, JoinType, Operator};
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};
use std::collections::{BTreeSet, HashMap};

/// The terms of a WHERE, by where in the plan each is applied.
#[derive(Default)]
struct Conditions {
    plain: Vec<Expr>,
    semi_joins: Vec<(JoinType, SubqueryJoin)>,
    /// Those that need the frame's joins, or that wait for all others.
    late: Vec<Expr>,
}

/// Takes out the risky terms that follow a subquery, or a term on another table. Moved down to their own table, they would lose
/// that protection. `first_after_subquery` is a place in `terms`.
fn take_protected(terms: &mut Vec<Expr>, first_after_subquery: usize, columns: &[Column]) -> Vec<Expr> {
    if !terms.iter().any(risk::is_risky) {
        return Vec::new();
    }
    let table_of: HashMap<_, _> = columns
        .iter()
        .flat_map(|column| column.value.expr.column_refs().into_iter().map(|used| (used, &column.table)))
        .collect();

    let mut earlier_tables = BTreeSet::new();
    let mut place = 0;
    let is_protected = |term: &mut Expr| {
        let tables = BTreeSet::from_iter(
            term.column_refs().into_iter().filter_map(|used| table_of.get(used).copied()),
        );
        let is_join_key =
            tables.len() > 1 && matches!(term, Expr::BinaryExpr(BinaryExpr { op: Operator::Eq, .. }));
        let has_guard = place >= first_after_subquery || !earlier_tables.is_subset(&tables);

        place += 1;
        earlier_tables.extend(tables);
        has_guard && !is_join_key && risk::is_risky(term)
    };
    terms.extract_if(.., is_protected).collect()
}

impl<'a> Planner<'a> {
    /// Adds a semi join if the subquery can be one, and else returns it.
    /// `values` are the left side of IN, and `None` for EXISTS.
    fn semi_join(
        &mut self,
        rows: Relation,
        kind: JoinType,
        values: Option<Vec<TypedExpr>>,
        conditions: &mut Conditions,
    ) -> Result<Option<Relation>> {
        let decorrelated =
            if rows.is_empty || values.as_ref().is_some_and(|row| row.len() != rows.columns.len()) {
                None
            } else {
                decorrelate(&rows.plan)?
            };

        // An EXISTS without correlations needs no join, because it runs only once.
        let joinable = decorrelated.filter(|subquery| values.is_some() || !subquery.correlations.is_empty());
        let Some(Decorrelated { plan, correlations }) = joinable else {
            return Ok(Some(rows));
        };

        // In the subquery, the frame's columns are placeholders. The join needs them as columns.
        let mut on = correlations
            .into_iter()
            .map(|correlation| self.resolve_outer_columns(correlation))
            .collect::<Result<Vec<_>>>()?;
        for (value, column) in values.into_iter().flatten().zip(rows.columns) {
            on.push(
                self.unknown_as_text(column.value).and_then(|item| self.operator("=", value, item))?.expr,
            );
        }
        conditions.semi_joins.push((kind, SubqueryJoin { right: plan, on }));
        Ok(None)
    }

    /// Plans one operand of the condition's ANDs; `None` if it has become a semi or anti join in `conditions`.
    fn term(
        &mut self,
        term: &'a ast::Expr,
        clause: &str,
        conditions: &mut Conditions,
    ) -> Result<Option<Expr>> {
        let (inner, is_negated) = match term {
            ast::Expr::UnaryOp { op: UnaryOperator::Not, expr } => (without_brackets(expr), true),
            other => (other, false),
        };

        match inner {
            ast::Expr::Exists { subquery, negated } => {
                let rows = self.query(subquery)?;
                let is_anti = *negated != is_negated;
                let kind = if is_anti { JoinType::LeftAnti } else { JoinType::LeftSemi };
                let Some(unjoined) = self.semi_join(rows, kind, None, conditions)? else { return Ok(None) };

                let found = self.exists(unjoined)?.expr;
                Ok(Some(if is_anti { !found } else { found }))
            }
            // NOT IN is no anti join, because a null in the subquery makes it null.
            ast::Expr::InSubquery { expr, subquery, negated: false } if !is_negated => {
                let values = self.row_or_value(expr)?;
                let rows = self.query(subquery)?;
                let unjoined = self.semi_join(rows, JoinType::LeftSemi, Some(values.clone()), conditions)?;
                unjoined.map(|rows| Ok(self.values_in_rows(values, rows)?.expr)).transpose()
            }
            _ => self.condition(term, clause).map(Some),
        }
    }

    /// Keeps the rows that meet the condition. Terms that need no subquery are applied first, below the
    /// joins.
    pub(super) fn filter(
        &mut self,
        rows: Relation,
        condition: Option<&'a ast::Expr>,
        clause: &'static str,
    ) -> Result<Relation> {
        let Some(condition) = condition.filter(|_| !rows.is_empty) else { return Ok(rows) };

        let frame = QueryFrame {
            columns: rows.columns,
            // Refuses aggregates, windows and set-returning functions.
            scalar_clause: Some(clause),
            may_join: true,
            ..QueryFrame::default()
        };
        let mut first_after_subquery = usize::MAX;
        let (mut conditions, frame) = self.within_frame(frame, |planner| {
            let mut conditions = Conditions::default();
            for term in terms(condition, &BinaryOperator::And) {
                let joins_before = planner.frame()?.joins.len();
                match planner.term(term, clause, &mut conditions)? {
                    Some(predicate) if planner.frame()?.joins.len() > joins_before => {
                        conditions.late.push(predicate)
                    }
                    Some(predicate) => conditions.plain.push(predicate),
                    None => {}
                }
                if !conditions.late.is_empty() || !conditions.semi_joins.is_empty() {
                    first_after_subquery = first_after_subquery.min(conditions.plain.len());
                }
            }
            Ok(conditions)
        })?;
        self.filters_by_clock |= self.clock_calls > 0;
        // Fails if the conditions are too large or too deep.
        self.size(&nodes::all_of(conditions.plain.clone()))?;

        // A term on an outer query's column protects too, but stays in this filter only until the subquery is joined.
        let mut protected = take_protected(&mut conditions.plain, first_after_subquery, &frame.columns);
        if conditions.plain.iter().any(uses_outer_column) {
            protected.extend(
                conditions.plain.extract_if(.., |term| risk::is_risky(term) && !uses_outer_column(term)),
            );
        }
        if !protected.is_empty() {
            conditions.late.extend(protected.into_iter().chain([risk::fence(Vec::new())]));
        }

        let mut plan = nodes::filter(rows.plan, conditions.plain)?;
        let joins = frame.joins.into_iter().map(|join| (JoinType::Left, join));
        // A semi join's value may itself come from a subquery.
        for (kind, SubqueryJoin { right, on }) in joins.chain(conditions.semi_joins) {
            plan = nodes::join(plan, right, kind, on)?;
        }
        Ok(Relation { plan: nodes::filter(plan, conditions.late)?, columns: frame.columns, ..rows })
    }
}
