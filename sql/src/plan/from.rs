//! FROM: tables, subqueries and functions, and their joins.
//!
//! A `Relation` is a plan with its columns. It `is_empty` if it comes from a catalog table that never has rows, such as
//! `pg_index`. Its `driving_table` is its first table, if each row comes from one row of that alone, so that a materialized
//! view can read only the new ones. A *frame* holds the columns that expressions see, and with a `scalar_clause` it refuses
//! aggregates. `nodes::nothing(true)` is one row without columns.
//!
//! `self.name` and `self.name_opaque` give a value a unique name. They return `value AS name` for the node that
//! computes it, and the column by which later nodes refer to it. Only with `self.name` does the value's size count
//! toward the limit of the expressions that use it.

use super::names::{find, schema_and_name, start};
use super::subquery::{Decorrelated, decorrelate};
use super::{Column, NamedExpr, Planner, QueryFrame, Relation, TypedExpr, nodes};
use crate::error::{Error, Result, fail};
use crate::functions::udf::{self, CallTraits};
use crate::syntax::name;
use crate::values::{Ty, Value};
use datafusion::logical_expr::{Expr, JoinType};
use sqlparser::ast::{self, JoinConstraint, JoinOperator, TableAlias, TableFactor, TableWithJoins};

/// A function that stands in FROM.
struct TableCall<'a> {
    title: String,
    args: Vec<TypedExpr>,
    alias: &'a Option<TableAlias>,
    /// WITH ORDINALITY.
    is_numbered: bool,
}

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
fn with_alias(
    mut rows: Relation,
    alias: Option<&TableAlias>,
    default_name: Option<String>,
) -> Result<Relation> {
    // The two columns that USING has merged into a third are found only by their tables' names, which the alias hides.
    rows.columns.retain(|column| !column.is_merged);
    rows.rename(alias.map_or(&[][..], |alias| &alias.columns).iter().map(|column| name(&column.name)))?;
    let table = alias.map(|alias| name(&alias.name)).or(default_name);
    rows.columns.iter_mut().for_each(|column| column.table.clone_from(&table));
    // A `summary` marks one row of aggregates for a scalar subquery, and does not hold for a query around it.
    Ok(Relation { summary: None, ..rows })
}

fn is_function(factor: &TableFactor) -> bool {
    matches!(
        factor,
        TableFactor::UNNEST { .. } | TableFactor::Function { .. } | TableFactor::Table { args: Some(_), .. }
    )
}

/// False for no condition and for `ON true`.
fn has_condition(on: &JoinConstraint) -> bool {
    match on {
        JoinConstraint::None => false,
        JoinConstraint::On(ast::Expr::Value(literal)) => literal.value != ast::Value::Boolean(true),
        _ => true,
    }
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
        let frame = QueryFrame {
            columns: left.as_ref().map(|left| left.columns.clone()).unwrap_or_default(),
            scalar_clause: Some("FROM"),
            ..QueryFrame::default()
        };
        let fallback = stays_empty.then(|| Relation::empty(frame.columns.clone()));

        let joined = match (left, factor) {
            (left, _) if is_function(factor) => self.function_in_from(left, frame, factor, kind, on),
            (Some(left), TableFactor::Derived { lateral: true, subquery, alias, .. }) => self
                .within_frame(frame, |planner| planner.lateral(subquery, alias.as_ref()))
                .and_then(|((right, correlations), _)| self.join(left, right, kind, on, correlations)),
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
    fn materialized(&mut self, mut rows: Relation) -> Result<Relation> {
        let mut aliases = Vec::new();
        for column in rows
            .columns
            .iter_mut()
            .filter(|column| !rows.is_empty && column.value.expr.try_as_col().is_none())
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

    fn factor(&mut self, factor: &'a TableFactor) -> Result<Relation> {
        match factor {
            TableFactor::Table { name, alias, sample: None, version: None, with_hints, .. }
                if with_hints.is_empty() =>
            {
                with_alias(self.table(name)?, alias.as_ref(), Some(schema_and_name(name).1))
            }
            TableFactor::Derived { subquery, alias, sample: None, .. } => {
                let rows = self.query(subquery)?;
                with_alias(self.materialized(rows)?, alias.as_ref(), None)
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

    /// The subquery, and its conditions on the tables before it.
    fn lateral(
        &mut self,
        query: &'a ast::Query,
        alias: Option<&TableAlias>,
    ) -> Result<(Relation, Vec<Expr>)> {
        let rows = self.query(query).and_then(|rows| self.materialized(rows))?;
        let Some(Decorrelated { plan, correlations }) = decorrelate(&rows.plan)? else {
            return Err(Error::unsupported(
                "a LATERAL subquery that uses outer columns elsewhere than in its WHERE, or groups or limits its rows,",
            ));
        };

        let rows = with_alias(Relation { plan, ..rows }, alias, None)?;
        // In the subquery, the left side's columns were placeholders. In the join's conditions they are columns again.
        let on = correlations
            .into_iter()
            .map(|correlation| self.resolve_outer_columns(correlation))
            .collect::<Result<_>>()?;
        Ok((rows, on))
    }

    fn call_in_from(&mut self, factor: &'a TableFactor) -> Result<TableCall<'a>> {
        match factor {
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, with_offset: false, .. } => {
                let args = self.exprs(array_exprs)?;
                Ok(TableCall { title: "unnest".into(), args, alias, is_numbered: *with_ordinality })
            }
            TableFactor::Function { name, args, alias, with_ordinality, .. }
            | TableFactor::Table {
                name,
                args: Some(ast::TableFunctionArgs { args, .. }),
                alias,
                with_ordinality,
                ..
            } => {
                let title = schema_and_name(name).1;
                self.arguments(&title, args)
                    .map(|args| TableCall { title, args, alias, is_numbered: *with_ordinality })
                    .map_err(|error| error.at(start(name)))
            }
            _ => Err(Error::unsupported("WITH OFFSET")),
        }
    }

    /// Joins a function's rows to `left`. One that uses columns of `left` is computed on top of it, and needs
    /// no join.
    fn function_in_from(
        &mut self,
        left: Option<Relation>,
        frame: QueryFrame<'a>,
        factor: &'a TableFactor,
        kind: JoinType,
        on: &'a JoinConstraint,
    ) -> Result<Relation> {
        let (TableCall { title, args, alias, is_numbered }, _) =
            self.within_frame(frame, |planner| planner.call_in_from(factor))?;
        let is_lateral = args.iter().any(|arg| arg.expr.any_column_refs());

        let mut rows = match factor {
            // A function in PostgreSQL, but a catalog table here.
            TableFactor::Table { name, .. } if title == "pg_get_keywords" => self.table(name)?,
            // A series of constant integers is streamed, because it may be too long for an array.
            _ if title == "generate_series"
                && !is_numbered
                && let Some(rows) = self.long_series(&args)? =>
            {
                rows
            }
            _ => {
                if is_lateral && kind != JoinType::Inner && (kind != JoinType::Left || has_condition(on)) {
                    return Err(Error::unsupported(
                        "an outer join with a function of its other side, other than LEFT JOIN .. ON true,",
                    ));
                }
                let plan = left
                    .as_ref()
                    .filter(|_| is_lateral)
                    .map_or(nodes::nothing(true), |left| left.plan.clone());
                self.rows_of_function(plan, &title, args, is_numbered, is_lateral && kind == JoinType::Left)?
            }
        };

        // The alias of a function with one column also names that column.
        if let (Some(alias), [only] | [only, _]) = (alias, rows.columns.as_mut_slice())
            && only.name == title
        {
            only.name = name(&alias.name);
        }
        let mut right = with_alias(rows, alias.as_ref(), Some(title))?;

        match (left, on) {
            (Some(left), _) if !is_lateral => self.join(left, right, kind, on, Vec::new()),
            (Some(_), JoinConstraint::Using(_) | JoinConstraint::Natural) => {
                Err(Error::unsupported("USING with a function of the other side"))
            }
            (Some(left), _) => {
                right.columns.splice(..0, left.columns);
                let condition = if let JoinConstraint::On(condition) = on { Some(condition) } else { None };
                self.filter(Relation { driving_table: left.driving_table, ..right }, condition, "JOIN/ON")
            }
            (None, _) => Ok(right),
        }
    }

    /// Repeats each row of `plan` for each value of the function. With `keeps_rows`, also a row without any
    /// stays.
    fn rows_of_function(
        &mut self,
        plan: datafusion::logical_expr::LogicalPlan,
        title: &str,
        args: Vec<TypedExpr>,
        is_numbered: bool,
        keeps_rows: bool,
    ) -> Result<Relation> {
        // A set-returning function gives its rows as one array.
        let (value, is_set) = self.function_or_set(title, args)?;
        if !is_set && !is_numbered {
            let NamedExpr { alias, column: value } = self.name_opaque(title, value);
            return Ok(Relation::new(nodes::extend(plan, vec![alias])?, vec![Column::new(title, value)]));
        }

        let mut array = if is_set { value } else { self.function("array", vec![value])? };

        // Unnesting can keep the row of a null, but not that of an empty array.
        if keeps_rows {
            let null_if_empty = |args: &[Value<'_>]| {
                let filled = args.first().filter(|list| !list.elements().is_empty());
                Ok(filled.cloned().unwrap_or_default().into_owned())
            };
            array.expr = udf::row_wise(
                "not_empty",
                (),
                array.ty,
                CallTraits::default(),
                vec![array.expr],
                null_if_empty,
            );
        }

        let numbers = if is_numbered {
            let dimension = TypedExpr::exactly(&Value::Int(1), Ty::Int8)?;
            let subscripts = self.function("generate_subscripts", vec![array.clone(), dimension])?;
            Some(self.cast(subscripts, Ty::Int8.array())?)
        } else {
            None
        };

        // PostgreSQL calls the column of `jsonb_array_elements` and its kin `value`.
        let names = [if title.contains("_array_elements") { "value" } else { title }, "ordinality"];
        let element_column = |(name, array): (&str, TypedExpr)| {
            let NamedExpr { alias, column: value } =
                self.name_opaque(name, TypedExpr { ty: array.ty.element().unwrap_or(array.ty), ..array });
            (alias, Column::new(name, value))
        };
        let (aliases, columns) =
            names.into_iter().zip([array].into_iter().chain(numbers)).map(element_column).unzip();
        Ok(Relation::new(nodes::unnest(plan, aliases, keeps_rows)?, columns))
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
                .for_each(|column| column.is_merged |= column.name == name);
            merged.push(Column::new(name, value));
        }
        Ok((merged, on))
    }

    /// Joins two relations. `correlations` are further conditions: those of a LATERAL subquery on the left side's columns.
    fn join(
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
            right = self.materialized(right)?;
        }
        if keeps_right {
            left = self.materialized(left)?;
        }

        let (names, condition) = match on {
            JoinConstraint::Using(listed) => {
                (listed.iter().map(|column| schema_and_name(column).1).collect(), None)
            }
            JoinConstraint::Natural => {
                let is_shared = |column: &&Column| {
                    !column.is_merged && right.columns.iter().any(|other| other.name == column.name)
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
