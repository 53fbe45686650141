//! FROM: tables, subqueries and functions, and their joins.

use super::names::{find, split, start};
use super::subquery::untie;
use super::{Column, Frame, Planner, Relation, Typed, nodes};
use crate::error::{Error, Result, fail};
use crate::functions::udf::{self, Traits};
use crate::syntax::name;
use crate::values::{Ty, Value};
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

fn with_alias(mut rows: Relation, alias: Option<&TableAlias>, usual: Option<String>) -> Result<Relation> {
    rows.columns.retain(|column| !column.is_merged);
    rows.rename(alias.map_or(&[][..], |alias| &alias.columns).iter().map(|column| name(&column.name)))?;
    let table = alias.map(|alias| name(&alias.name)).or(usual);
    rows.columns.iter_mut().for_each(|column| column.table.clone_from(&table));
    Ok(Relation { summary: None, ..rows })
}

fn is_function(factor: &TableFactor) -> bool {
    matches!(
        factor,
        TableFactor::UNNEST { .. } | TableFactor::Function { .. } | TableFactor::Table { args: Some(_), .. }
    )
}

fn has_condition(on: &JoinConstraint) -> bool {
    let is_true = |e: &ast::Expr| matches!(e, ast::Expr::Value(v) if v.value == ast::Value::Boolean(true));
    !matches!(on, JoinConstraint::None) && !matches!(on, JoinConstraint::On(e) if is_true(e))
}

impl<'a> Planner<'a> {
    pub(super) fn from(&mut self, all: &'a [TableWithJoins]) -> Result<Relation> {
        let mut rows = None;
        for table in all {
            // Joins bind more tightly than commas, which only matters for some of them.
            let is_local = |join: &ast::Join| {
                !matches!(
                    kind_of(&join.join_operator),
                    Ok((JoinType::Inner | JoinType::Left, JoinConstraint::On(_) | JoinConstraint::None))
                )
            };
            rows = Some(match rows {
                Some(left) if table.joins.iter().any(is_local) => {
                    let right = self.from(std::slice::from_ref(table))?;
                    self.join(left, right, JoinType::Inner, &JoinConstraint::None, Vec::new())?
                }
                left => {
                    let first = self.attach(left, &table.relation, JoinType::Inner, &JoinConstraint::None)?;
                    table.joins.iter().try_fold(first, |left, join| {
                        let (kind, on) = kind_of(&join.join_operator)?;
                        self.attach(Some(left), &join.relation, kind, on)
                    })?
                }
            });
        }
        Ok(rows.unwrap_or_else(|| Relation::new(nodes::nothing(true), Vec::new())))
    }

    fn attach(
        &mut self,
        left: Option<Relation>,
        factor: &'a TableFactor,
        kind: JoinType,
        on: &'a JoinConstraint,
    ) -> Result<Relation> {
        self.count_relation()?;
        let stays_empty = left.as_ref().is_some_and(|left| left.is_empty)
            && matches!(kind, JoinType::Inner | JoinType::Left);
        let frame = Frame {
            columns: left.as_ref().map(|left| left.columns.clone()).unwrap_or_default(),
            plain: Some("FROM"),
            ..Frame::default()
        };
        let kept = stays_empty.then(|| Relation::empty(frame.columns.clone()));
        let joined = match (left, factor) {
            (left, _) if is_function(factor) => self.function_in_from(left, frame, factor, kind, on),
            (Some(left), TableFactor::Derived { lateral: true, subquery, alias, .. }) => self
                .within(frame, |p| p.lateral(subquery, alias.as_ref()))
                .and_then(|((right, ties), _)| self.join(left, right, kind, on, ties)),
            (Some(left), _) => {
                self.factor(factor).and_then(|right| self.join(left, right, kind, on, Vec::new()))
            }
            (None, _) => self.factor(factor),
        };
        Self::attempt(stays_empty, joined)?.or(kept).ok_or_else(|| Error::internal("a join has no result"))
    }

    /// Makes columns of constants and other expressions, so that an outer join can set them to null.
    fn materialized(&mut self, mut rows: Relation) -> Result<Relation> {
        let mut aliases = Vec::new();
        for column in rows
            .columns
            .iter_mut()
            .filter(|column| !rows.is_empty && column.value.expr.try_as_col().is_none())
        {
            let (alias, value) =
                self.known(column.value.clone()).and_then(|value| self.name(&column.name, value))?;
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
                with_alias(self.table(name)?, alias.as_ref(), Some(split(name).1))
            }
            TableFactor::Derived { subquery, alias, sample: None, .. } => with_alias(
                self.query(subquery).and_then(|rows| self.materialized(rows))?,
                alias.as_ref(),
                None,
            ),
            TableFactor::NestedJoin { table_with_joins, alias } => {
                let rows = self.deeper(|p| p.from(std::slice::from_ref(table_with_joins)))?;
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
        let (plan, ties) = untie(&rows.plan)?.ok_or_else(|| Error::unsupported("a LATERAL subquery that uses outer columns elsewhere than in its WHERE, or groups or limits its rows,"))?;
        Ok((
            with_alias(Relation { plan, ..rows }, alias, None)?,
            ties.into_iter().map(|tie| self.localize(tie)).collect::<Result<_>>()?,
        ))
    }

    /// The function's name, its arguments, its alias, and whether its rows are numbered.
    fn call_in_from(
        &mut self,
        factor: &'a TableFactor,
    ) -> Result<(String, Vec<Typed>, &'a Option<TableAlias>, bool)> {
        match factor {
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, with_offset: false, .. } => {
                Ok(("unnest".into(), self.exprs(array_exprs)?, alias, *with_ordinality))
            }
            TableFactor::Function { name, args, alias, with_ordinality, .. }
            | TableFactor::Table {
                name,
                args: Some(ast::TableFunctionArgs { args, .. }),
                alias,
                with_ordinality,
                ..
            } => {
                let title = split(name).1;
                self.arguments(&title, args)
                    .map(|args| (title, args, alias, *with_ordinality))
                    .map_err(|e| e.at(start(name)))
            }
            _ => Err(Error::unsupported("WITH OFFSET")),
        }
    }

    fn function_in_from(
        &mut self,
        left: Option<Relation>,
        frame: Frame<'a>,
        factor: &'a TableFactor,
        kind: JoinType,
        on: &'a JoinConstraint,
    ) -> Result<Relation> {
        let ((title, args, alias, is_numbered), _) = self.within(frame, |p| p.call_in_from(factor))?;
        let is_lateral = args.iter().any(|arg| arg.expr.any_column_refs());
        let mut rows = match factor {
            TableFactor::Table { name, .. } if title == "pg_get_keywords" => self.table(name)?,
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
                self.filter(
                    Relation { driver: left.driver, ..right },
                    if let JoinConstraint::On(e) = on { Some(e) } else { None },
                    "JOIN/ON",
                )
            }
            (None, _) => Ok(right),
        }
    }

    fn rows_of_function(
        &mut self,
        plan: datafusion::logical_expr::LogicalPlan,
        title: &str,
        args: Vec<Typed>,
        is_numbered: bool,
        keeps_rows: bool,
    ) -> Result<Relation> {
        let (value, is_set) = self.function_or_set(title, args)?;
        if !is_set && !is_numbered {
            let (alias, value) = self.name_apart(title, value);
            return Ok(Relation::new(nodes::extend(plan, vec![alias])?, vec![Column::new(title, value)]));
        }
        let mut array = if is_set { value } else { self.function("array", vec![value])? };
        if keeps_rows {
            array.expr =
                udf::row_wise("not_empty", (), (array.ty, Traits::default()), vec![array.expr], |args| {
                    Ok(args
                        .first()
                        .filter(|all| !all.elements().is_empty())
                        .cloned()
                        .unwrap_or_default()
                        .into_owned())
                });
        }
        let numbers = is_numbered.then(|| {
            self.function(
                "generate_subscripts",
                vec![array.clone(), Typed::exactly(&Value::Int(1), Ty::Int8)?],
            )
        });
        let numbers = numbers.transpose()?.map(|numbers| self.cast(numbers, Ty::Int8.array())).transpose()?;
        let names = [if title.contains("_array_elements") { "value" } else { title }, "ordinality"];
        let one = |(name, array): (&str, Typed)| {
            let (alias, value) =
                self.name_apart(name, Typed { ty: array.ty.element().unwrap_or(array.ty), ..array });
            (alias, Column::new(name, value))
        };
        let (aliases, columns) = names.into_iter().zip([array].into_iter().chain(numbers)).map(one).unzip();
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
        let (mut merged, mut on) = (Vec::new(), Vec::new());
        for name in names {
            let Some((a, b)) = find(&left.columns, None, &name)?.zip(find(&right.columns, None, &name)?)
            else {
                fail!(NO_COLUMN, "column \"{name}\" specified in USING clause does not exist in both tables");
            };
            let (a, b) = (a.value.clone(), b.value.clone());
            on.push(self.operator("=", a.clone(), b.clone())?.expr);
            let ty = Self::common_type([&a, &b], "JOIN/USING")?;
            let value = if kind == JoinType::Full {
                self.function("coalesce", vec![a, b])?
            } else {
                self.cast(if kind == JoinType::Right { b } else { a }, ty)?
            };
            left.columns
                .iter_mut()
                .chain(&mut right.columns)
                .for_each(|column| column.is_merged |= column.name == name);
            merged.push(Column::new(name, value));
        }
        Ok((merged, on))
    }

    /// `ties` are further conditions.
    fn join(
        &mut self,
        mut left: Relation,
        mut right: Relation,
        kind: JoinType,
        on: &'a JoinConstraint,
        mut ties: Vec<Expr>,
    ) -> Result<Relation> {
        let (keeps_left, keeps_right) = (
            matches!(kind, JoinType::Left | JoinType::Full),
            matches!(kind, JoinType::Right | JoinType::Full),
        );
        // The tables' own expressions are null where their columns are, but a view's need not be.
        if keeps_left {
            right = self.materialized(right)?;
        }
        if keeps_right {
            left = self.materialized(left)?;
        }
        let (names, condition) = match on {
            JoinConstraint::Using(all) => (all.iter().map(|column| split(column).1).collect(), None),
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
        ties.extend(equalities);
        let plan = match (left.is_empty, right.is_empty) {
            (false, true) if keeps_left => left.plan,
            (true, false) if keeps_right => right.plan,
            (true, _) | (_, true) => return Ok(Relation::empty(columns)),
            _ if kind == JoinType::Inner => {
                let plan = nodes::filter(nodes::join(left.plan, right.plan, kind, Vec::new())?, ties)?;
                return self.filter(
                    Relation { driver: left.driver, ..Relation::new(plan, columns) },
                    condition,
                    "JOIN/ON",
                );
            }
            _ => {
                let frame = Frame { columns: columns.clone(), plain: Some("JOIN/ON"), ..Frame::default() };
                ties.extend(
                    self.within(frame, |p| condition.map(|e| p.condition(e, "JOIN/ON")).transpose())?.0,
                );
                nodes::join(left.plan, right.plan, kind, ties)?
            }
        };
        Ok(Relation { driver: left.driver.filter(|_| !keeps_right), ..Relation::new(plan, columns) })
    }
}
