//! WHERE, and the ON of an inner join. EXISTS and IN become semi joins where they stand alone.

use super::expr::{bare, terms};
use super::subquery::untie;
use super::{Frame, Planner, Relation, Typed, nodes};
use crate::error::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, JoinType, LogicalPlan, lit};
use sqlparser::ast::{self, BinaryOperator, UnaryOperator};

#[derive(Default)]
struct Conditions {
    plain: Vec<Expr>,
    semi_joins: Vec<(LogicalPlan, JoinType, Vec<Expr>)>,
    /// Those that need the frame's joins.
    late: Vec<Expr>,
}

/// DataFusion evaluates all conditions for all rows, but people rely on `b <> 0 AND a / b > 1`.
pub fn guarded(condition: Expr, earlier: &[Expr]) -> Expr {
    let can_fail = |e: &Expr| match e {
        Expr::ScalarFunction(call) if ["/", "%"].contains(&call.name()) => {
            Ok(call.args.get(1).is_some_and(|divisor| divisor.as_literal().is_none()))
        }
        Expr::ScalarFunction(call) => {
            Ok(["cast", "ln", "log", "sqrt", "to_date", "to_timestamp", "convert_from"]
                .contains(&call.name()))
        }
        _ => Ok(false),
    };
    let own = if condition.exists(can_fail).unwrap_or(false) {
        condition.column_refs()
    } else {
        Default::default()
    };
    let guards = Vec::from_iter(
        earlier
            .iter()
            .rev()
            .take(8)
            .filter(|other| other.any_column_refs() && other.column_refs().is_subset(&own))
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
    fn semi_join(
        &mut self,
        rows: Relation,
        kind: JoinType,
        values: Option<Vec<Typed>>,
        to: &mut Conditions,
    ) -> Result<Option<Relation>> {
        let untied = if rows.is_empty || values.as_ref().is_some_and(|all| all.len() != rows.columns.len()) {
            None
        } else {
            untie(&rows.plan)?
        };
        let Some((plan, ties)) = untied.filter(|(_, ties)| values.is_some() || !ties.is_empty()) else {
            return Ok(Some(rows));
        };
        let mut on = ties.into_iter().map(|tie| self.localize(tie)).collect::<Result<Vec<_>>>()?;
        for (value, column) in values.into_iter().flatten().zip(rows.columns) {
            on.push(self.known(column.value).and_then(|item| self.operator("=", value, item))?.expr);
        }
        to.semi_joins.push((plan, kind, on));
        Ok(None)
    }

    /// `None` if the term has become a join.
    fn term(&mut self, term: &'a ast::Expr, clause: &str, to: &mut Conditions) -> Result<Option<Expr>> {
        let (inner, is_negated) = match term {
            ast::Expr::UnaryOp { op: UnaryOperator::Not, expr } => (bare(expr), true),
            other => (other, false),
        };
        match inner {
            ast::Expr::Exists { subquery, negated } => {
                let (rows, is_anti) = (self.query(subquery)?, *negated != is_negated);
                let left = self.semi_join(
                    rows,
                    if is_anti { JoinType::LeftAnti } else { JoinType::LeftSemi },
                    None,
                    to,
                )?;
                Ok(left
                    .map(|rows| self.exists(rows))
                    .transpose()?
                    .map(|found| if is_anti { !found.expr } else { found.expr }))
            }
            ast::Expr::InSubquery { expr, subquery, negated: false } if !is_negated => {
                let values = if let ast::Expr::Tuple(all) = bare(expr) {
                    self.exprs(all)?
                } else {
                    vec![self.expr(expr)?]
                };
                let rows = self.query(subquery)?;
                match (self.semi_join(rows, JoinType::LeftSemi, Some(values.clone()), to)?, values.as_slice())
                {
                    (None, _) => Ok(None),
                    (Some(rows), [value]) => Ok(Some(self.in_rows(value.clone(), rows)?.expr)),
                    _ => Err(crate::error::Error::unsupported("this comparison of a row with a subquery")),
                }
            }
            _ => self.condition(term, clause).map(Some),
        }
    }

    pub(super) fn filter(
        &mut self,
        rows: Relation,
        condition: Option<&'a ast::Expr>,
        clause: &'static str,
    ) -> Result<Relation> {
        let Some(condition) = condition.filter(|_| !rows.is_empty) else { return Ok(rows) };
        let frame = Frame { columns: rows.columns, plain: Some(clause), may_join: true, ..Frame::default() };
        let (found, frame) = self.within(frame, |p| {
            let (mut found, mut earlier) = (Conditions::default(), Vec::new());
            for term in terms(condition, &BinaryOperator::And) {
                let joins = p.frame()?.joins.len();
                match p.term(term, clause, &mut found)? {
                    Some(read) if p.frame()?.joins.len() > joins => found.late.push(read),
                    Some(read) => {
                        found.plain.push(guarded(read.clone(), &earlier));
                        earlier.push(read);
                    }
                    None => {}
                }
            }
            Ok(found)
        })?;
        self.size(&nodes::all_of(found.plain.clone()))?;
        let mut plan = nodes::filter(rows.plan, found.plain)?;
        let joins = frame.joins.into_iter().map(|(right, on)| (right, JoinType::Left, on));
        // A semi join's value may itself come from a subquery.
        for (right, kind, on) in joins.chain(found.semi_joins) {
            plan = nodes::join(plan, right, kind, on)?;
        }
        Ok(Relation { plan: nodes::filter(plan, found.late)?, columns: frame.columns, ..rows })
    }
}
