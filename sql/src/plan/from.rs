//! FROM: tables and subqueries, and their joins. `lateral` has what can use the tables before it.
//!
//! A `Relation` is a plan with its columns. It `is_empty` if it comes from a catalog table that never has rows, such as
//! `pg_index`. Its `driving_table` is its first table, if each row comes from one row of that alone, so that a materialized
//! view can read only the new ones. A *frame* holds the columns that expressions see, and with a `scalar_clause` it refuses
//! aggregates. `nodes::nothing(true)` is one row without columns.
//!
//! `self.name` and `self.name_opaque` give a value a unique name. They return `value AS name` for the node that
//! computes it, and the column by which later nodes refer to it. Only with `self.name` does the value's size count
//! toward the limit of the expressions that use it.

use super::lateral::is_function;
use super::names::{find, schema_and_name};
use super::{Column, ColumnRole, NamedExpr, Planner, QueryFrame, Relation, nodes, risk};
use crate::error::{Error, Result, fail};
use crate::syntax::name;
use datafusion::logical_expr::{Expr, JoinType};
use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableAlias, TableFactor, TableWithJoins};

fn kind_of(operator: &JoinOperator) -> Result<(JoinType, &JoinConstraint)> {
    use JoinOperator::*;
    Ok(match operator {
        Join(on) | Inner(on) | CrossJoin(on) => (JoinType::Inner, on),
        Left(on) | LeftOuter(on) => (JoinType::Left, on),
        Right(on) | RightOuter(on) => (JoinType::Right, on),
        FullOuter(on) => (JoinType::Full, on),
        _ => return Err(Error::unsupported("this kind of join")),
    })
}

/// Gives the rows and their first columns the alias's names. Without one, the table is called `default_name`.
pub fn with_alias(
    mut rows: Relation,
    alias: Option<&TableAlias>,
    default_name: Option<String>,
) -> Result<Relation> {
    // The two columns that USING has merged into a third are found only by their tables' names, which the alias hides.
    rows.columns.retain(Column::is_shown);
    rows.rename(alias.map_or(&[][..], |alias| &alias.columns).iter().map(|column| name(&column.name)))?;
    let table = alias.map(|alias| name(&alias.name)).or(default_name);
    for column in &mut rows.columns {
        column.table.clone_from(&table);
        column.role = ColumnRole::Plain;
    }
    // A `summary` marks one row of aggregates for a scalar subquery, and does not hold for a query around it.
    Ok(Relation { summary: None, ..rows })
}

impl<'a> Planner<'a> {
    pub(super) fn from(&mut self, tables: &'a [TableWithJoins]) -> Result<Relation> {
        let mut rows = None;
        for table in tables {
            // Joins bind more tightly than commas, which only matters for some of them.
            let binds_before_comma = |join: &ast::Join| {
                !matches!(
                    kind_of(&join.join_operator),
                    Ok((JoinType::Inner | JoinType::Left, JoinConstraint::On(_) | JoinConstraint::None))
                )
            };
            rows = Some(match rows {
                Some(left) if table.joins.iter().any(binds_before_comma) => {
                    let right = self.from(std::slice::from_ref(table))?;
                    self.join(left, right, JoinType::Inner, &JoinConstraint::None, Vec::new())?
                }
                left => {
                    let first =
                        self.join_factor(left, &table.relation, JoinType::Inner, &JoinConstraint::None)?;
                    table.joins.iter().try_fold(first, |left, join| {
                        let (kind, on) = kind_of(&join.join_operator)?;
                        self.join_factor(Some(left), &join.relation, kind, on)
                    })?
                }
            });
        }
        Ok(rows.unwrap_or_else(|| Relation::new(nodes::nothing(true), Vec::new())))
    }

    /// Joins one more table, subquery or function to the rows before it.
    fn join_factor(
        &mut self,
        left: Option<Relation>,
        factor: &'a TableFactor,
        kind: JoinType,
        on: &'a JoinConstraint,
    ) -> Result<Relation> {
        // Fails once the statement has too many relations.
        self.count_relation()?;

        // Whatever is joined to an empty catalog table gives no rows, so it need not be understood.
        let stays_empty = left.as_ref().is_some_and(|left| left.is_empty)
            && matches!(kind, JoinType::Inner | JoinType::Left);
        let fallback =
            left.as_ref().filter(|_| stays_empty).map(|left| Relation::empty(left.columns.clone()));

        let joined = match (left, factor) {
            (left, _) if is_function(factor) => self.function_in_from(left, factor, kind, on),
            (Some(left), TableFactor::Derived { lateral: true, .. }) => {
                self.lateral(left, kind, on, |planner| planner.factor(factor))
            }
            (Some(left), _) => {
                self.factor(factor).and_then(|right| self.join(left, right, kind, on, Vec::new()))
            }
            (None, _) => self.factor(factor),
        };
        // If the join stays empty, any error but "too complex" becomes `None`, and the fallback is used.
        Self::tolerate_error(stays_empty, joined)?
            .or(fallback)
            .ok_or_else(|| Error::internal("a join has no result"))
    }

    /// Makes columns of constants and other expressions, so that an outer join can set them to null.
    pub(super) fn materialized(&mut self, rows: Relation) -> Result<Relation> {
        self.materialized_if(rows, |expr| expr.try_as_col().is_none())
    }

    fn materialized_if(&mut self, mut rows: Relation, is_meant: fn(&Expr) -> bool) -> Result<Relation> {
        let mut aliases = Vec::new();
        for column in rows.columns.iter_mut().filter(|column| !rows.is_empty && is_meant(&column.value.expr))
        {
            let NamedExpr { alias, column: value } = self
                .unknown_as_text(column.value.clone())
                .and_then(|value| self.name(&column.name, value))?;
            aliases.push(alias);
            column.value = value;
        }

        Ok(if aliases.is_empty() {
            rows
        } else {
            Relation { plan: nodes::extend(rows.plan, aliases)?, ..rows }
        })
    }

    /// A table, a view or a subquery as others see it: its strings are text, and its joins protect its risky columns.
    fn as_table(&mut self, mut rows: Relation) -> Result<Relation> {
        for column in rows.columns.iter_mut().filter(|_| !rows.is_empty) {
            column.value = self.unknown_as_text(column.value.clone())?;
        }
        if rows.columns.iter().any(|column| risk::is_risky(&column.value.expr)) && risk::has_join(&rows.plan)
        {
            rows.plan = risk::fenced(rows.plan)?;
        }

        // A constant must be a column, because ROLLUP can make it null.
        self.materialized_if(rows, |expr| expr.as_literal().is_some())
    }

    fn factor(&mut self, factor: &'a TableFactor) -> Result<Relation> {
        match factor {
            TableFactor::Table { name, alias, sample: None, version: None, with_hints, .. }
                if with_hints.is_empty() =>
            {
                let rows = self.table(name)?;
                with_alias(self.as_table(rows)?, alias.as_ref(), Some(schema_and_name(name).1))
            }
            TableFactor::Derived { subquery, alias, sample: None, .. } => {
                let rows = self.query(subquery)?;
                with_alias(self.as_table(rows)?, alias.as_ref(), None)
            }
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let rows =
                    self.with_depth_limit(|planner| planner.from(std::slice::from_ref(table_with_joins)))?;
                if alias.is_some() { with_alias(rows, alias.as_ref(), None) } else { Ok(rows) }
            }
            TableFactor::Table { sample: Some(_), .. } => Err(Error::unsupported("TABLESAMPLE")),
            _ => Err(Error::unsupported("this kind of table in FROM")),
        }
    }

    /// Merges the columns that USING names, and returns them with the join's conditions.
    fn using(
        &mut self,
        left: &mut Relation,
        right: &mut Relation,
        kind: JoinType,
        names: Vec<String>,
    ) -> Result<(Vec<Column>, Vec<Expr>)> {
        let mut merged = Vec::new();
        let mut on = Vec::new();
        for name in names {
            let Some((left_key, right_key)) =
                find(&left.columns, None, &name)?.zip(find(&right.columns, None, &name)?)
            else {
                fail!(NO_COLUMN, "column \"{name}\" specified in USING clause does not exist in both tables");
            };

            let left_key = left_key.value.clone();
            let right_key = right_key.value.clone();
            on.push(self.operator("=", left_key.clone(), right_key.clone())?.expr);

            let ty = Self::common_type([&left_key, &right_key], "JOIN/USING")?;
            let value = if kind == JoinType::Full {
                self.function("coalesce", vec![left_key, right_key])?
            } else {
                self.cast(if kind == JoinType::Right { right_key } else { left_key }, ty)?
            };

            left.columns
                .iter_mut()
                .chain(&mut right.columns)
                .filter(|column| column.name == name)
                .for_each(|column| column.role = ColumnRole::Merged);
            merged.push(Column::new(name, value));
        }
        Ok((merged, on))
    }

    /// Joins two relations. `correlations` are further conditions: those of a LATERAL subquery on the left side's columns.
    pub(super) fn join(
        &mut self,
        mut left: Relation,
        mut right: Relation,
        kind: JoinType,
        on: &'a JoinConstraint,
        mut correlations: Vec<Expr>,
    ) -> Result<Relation> {
        let keeps_left = matches!(kind, JoinType::Left | JoinType::Full);
        let keeps_right = matches!(kind, JoinType::Right | JoinType::Full);

        // The tables' own expressions are null where their columns are, but a view's need not be.
        if keeps_left {
            right = self.materialized(right.with_presence())?;
        }
        if keeps_right {
            left = self.materialized(left.with_presence())?;
        }

        let (names, condition) = match on {
            JoinConstraint::Using(listed) => {
                (listed.iter().map(|column| schema_and_name(column).1).collect(), None)
            }
            JoinConstraint::Natural => {
                let is_shared = |column: &&Column| {
                    column.is_shown()
                        && !column.is_new
                        && right.columns.iter().any(|other| other.name == column.name && !other.is_new)
                };
                (left.columns.iter().filter(is_shared).map(|column| column.name.clone()).collect(), None)
            }
            JoinConstraint::On(condition) => (Vec::new(), Some(condition)),
            JoinConstraint::None => (Vec::new(), None),
        };

        let (mut columns, equalities) = self.using(&mut left, &mut right, kind, names)?;
        columns.extend(left.columns.into_iter().chain(right.columns));
        correlations.extend(equalities);

        // The columns of an empty catalog table are nulls already, so an outer join with it is its other
        // side.
        let plan = match (left.is_empty, right.is_empty) {
            (false, true) if keeps_left => left.plan,
            (true, false) if keeps_right => right.plan,
            (true, _) | (_, true) => return Ok(Relation::empty(columns)),
            // As a filter, the condition may have subqueries. DataFusion moves it back into the join.
            _ if kind == JoinType::Inner => {
                let plan =
                    nodes::filter(nodes::join(left.plan, right.plan, kind, Vec::new())?, correlations)?;
                return self.filter(
                    Relation { driving_table: left.driving_table, ..Relation::new(plan, columns) },
                    condition,
                    "JOIN/ON",
                );
            }
            _ => {
                let frame = QueryFrame {
                    columns: columns.clone(),
                    scalar_clause: Some("JOIN/ON"),
                    ..QueryFrame::default()
                };
                let (predicate, _) = self.within_frame(frame, |planner| {
                    condition.map(|expr| planner.condition(expr, "JOIN/ON")).transpose()
                })?;
                correlations.extend(predicate);
                nodes::join(left.plan, right.plan, kind, correlations)?
            }
        };
        Ok(Relation {
            driving_table: left.driving_table.filter(|_| !keeps_right),
            ..Relation::new(plan, columns)
        })
    }
}
