//! WHERE, and the ON of an inner join. EXISTS and IN become semi joins where they stand alone.
//!
//! The *frame* holds the columns that the condition sees, and collects the `joins` that its other subqueries become. A
//! subquery's *correlations* are its conditions on outer columns, which `decorrelate` pulls out for a join. `rows.is_empty`
//! marks rows of a catalog table that never has any, such as `pg_index`: conditions on them are not even read.

use super::expr::{terms, without_brackets};
use super::subquery::{Decorrelated, decorrelate};
use super::{Planner, QueryFrame, Relation, SubqueryJoin, TypedExpr, nodes};
use crate::error::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, JoinType, lit};
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};

/// How many of the conditions before one may guard it.
const GUARDS_MAX: usize = 8;

/// The terms of a WHERE, by where in the plan each is applied.
#[derive(Default)]
struct Conditions {
    plain: Vec<Expr>,
    semi_joins: Vec<(JoinType, SubqueryJoin)>,
    /// Those that need the frame's joins.
    late: Vec<Expr>,
}

/// DataFusion evaluates all conditions for all rows, but people rely on `b <> 0 AND a / b > 1`.
/// So a condition that can fail goes into a CASE, behind the earlier conditions on its columns.
pub fn guarded(condition: Expr, earlier: &[Expr]) -> Expr {
    let can_fail = |node: &Expr| match node {
        Expr::ScalarFunction(call) if ["/", "%"].contains(&call.name()) => {
            Ok(call.args.get(1).is_some_and(|divisor| divisor.as_literal().is_none()))
        }
        Expr::ScalarFunction(call) => {
            Ok(["cast", "ln", "log", "sqrt", "to_date", "to_timestamp", "convert_from"]
                .contains(&call.name()))
        }
        _ => Ok(false),
    };
    let risky_columns = if condition.exists(can_fail).unwrap_or(false) {
        condition.column_refs()
    } else {
        Default::default()
    };

    let guards = Vec::from_iter(
        earlier
            .iter()
            .rev()
            .take(GUARDS_MAX)
            .filter(|other| other.any_column_refs() && other.column_refs().is_subset(&risky_columns))
            .cloned(),
    );

    if guards.is_empty() {
        condition
    } else {
        nodes::boolean_case(vec![(nodes::all_of(guards), condition)], lit(false))
    }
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
                let values = if let ast::Expr::Tuple(row) = without_brackets(expr) {
                    self.exprs(row)?
                } else {
                    vec![self.expr(expr)?]
                };
                let rows = self.query(subquery)?;
                match (
                    self.semi_join(rows, JoinType::LeftSemi, Some(values.clone()), conditions)?,
                    values.as_slice(),
                ) {
                    (None, _) => Ok(None),
                    (Some(rows), [value]) => Ok(Some(self.in_rows(value.clone(), rows)?.expr)),
                    _ => Err(crate::error::Error::unsupported("this comparison of a row with a subquery")),
                }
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
        let (conditions, frame) = self.within_frame(frame, |planner| {
            let mut conditions = Conditions::default();
            let mut earlier = Vec::new();
            for term in terms(condition, &BinaryOperator::And) {
                let joins_before = planner.frame()?.joins.len();
                match planner.term(term, clause, &mut conditions)? {
                    Some(predicate) if planner.frame()?.joins.len() > joins_before => {
                        conditions.late.push(predicate)
                    }
                    Some(predicate) => {
                        conditions.plain.push(guarded(predicate.clone(), &earlier));
                        earlier.push(predicate);
                    }
                    None => {}
                }
            }
            Ok(conditions)
        })?;
        // Fails if the conditions with their guards are too large or too deep.
        self.size(&nodes::all_of(conditions.plain.clone()))?;

        let mut plan = nodes::filter(rows.plan, conditions.plain)?;
        let joins = frame.joins.into_iter().map(|join| (JoinType::Left, join));
        // A semi join's value may itself come from a subquery.
        for (kind, SubqueryJoin { right, on }) in joins.chain(conditions.semi_joins) {
            plan = nodes::join(plan, right, kind, on)?;
        }
        Ok(Relation { plan: nodes::filter(plan, conditions.late)?, columns: frame.columns, ..rows })
    }
}
