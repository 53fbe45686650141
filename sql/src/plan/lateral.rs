//! What can use the tables before it in FROM: functions, and subqueries with LATERAL.
//!
//! A set-returning function gives its rows as one array for each of its columns, which are then unnested side by side. A
//! subquery that cannot become a join gives its rows as one array of structs.

use super::from::with_alias;
use super::names::{schema_and_name, start};
use super::subquery::{Decorrelated, ScalarAggregate, decorrelate};
use super::{Column, ColumnRole, NamedExpr, Planner, QueryFrame, Relation, TypedExpr, nodes, type_of};
use crate::error::{Error, Result, fail};
use crate::functions::udf::{self, CallTraits};
use crate::syntax::name;
use crate::values::{Ty, Value};
use datafusion::functions::core::expr_fn::{get_field, r#struct};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::{JoinType, LogicalPlan};
use sqlparser::ast::{self, JoinConstraint, TableAlias, TableFactor};

/// A function that stands in FROM.
struct TableCall<'a> {
    title: String,
    args: Vec<TypedExpr>,
    alias: Option<&'a TableAlias>,
    /// WITH ORDINALITY.
    is_numbered: bool,
}

pub fn is_function(factor: &TableFactor) -> bool {
    matches!(
        factor,
        TableFactor::UNNEST { .. } | TableFactor::Function { .. } | TableFactor::Table { args: Some(_), .. }
    )
}

/// `None` for no condition and for `ON true`.
fn condition_of(on: &JoinConstraint) -> Result<Option<&ast::Expr>> {
    match on {
        JoinConstraint::None => Ok(None),
        JoinConstraint::On(ast::Expr::Value(literal)) if literal.value == ast::Value::Boolean(true) => {
            Ok(None)
        }
        JoinConstraint::On(condition) => Ok(Some(condition)),
        _ => Err(Error::unsupported("USING with a function or a subquery of the other side")),
    }
}

/// The frame in which the right side sees the left one.
fn frame_of<'a>(left: Option<&Relation>) -> QueryFrame<'a> {
    QueryFrame {
        columns: left.map(|left| left.columns.clone()).unwrap_or_default(),
        scalar_clause: Some("FROM"),
        ..QueryFrame::default()
    }
}

/// Unnesting can keep the row of a null, but not that of an empty array.
fn null_if_empty(array: TypedExpr) -> TypedExpr {
    let rule = |args: &[Value<'_>]| {
        Ok(args.first().filter(|list| !list.elements().is_empty()).cloned().unwrap_or_default().into_owned())
    };
    TypedExpr {
        expr: udf::row_wise("not_empty", (), array.ty, CallTraits::default(), vec![array.expr], rule),
        ..array
    }
}

impl<'a> Planner<'a> {
    /// Joins what `read` plans, in which the columns of `left` are those of an outer query.
    pub(super) fn lateral(
        &mut self,
        left: Relation,
        kind: JoinType,
        on: &'a JoinConstraint,
        read: impl FnOnce(&mut Self) -> Result<Relation>,
    ) -> Result<Relation> {
        let (right, frame) = self.within_frame(frame_of(Some(&left)), |planner| {
            read(planner).and_then(|rows| planner.materialized(rows))
        })?;
        let decorrelated = decorrelate(&right.plan)?;
        let is_independent = decorrelated.as_ref().is_some_and(|subquery| subquery.correlations.is_empty());
        if !is_independent && !matches!(kind, JoinType::Inner | JoinType::Left) {
            fail!(BAD_COLUMN_REFERENCE, "the join must be INNER or LEFT for a LATERAL reference");
        }

        let Some(Decorrelated { plan, correlations }) = decorrelated else {
            return Ok(self
                .within_frame(frame, |planner| planner.for_each_left_row(left, right, kind, on))?
                .0);
        };
        // In the subquery, the left side's columns were placeholders. In the join's conditions they are columns again.
        let (correlations, _) = self.within_frame(frame, |planner| {
            correlations.into_iter().map(|term| planner.resolve_outer_columns(term)).collect()
        })?;
        self.join(left, Relation { plan, ..right }, kind, on, correlations)
    }

    fn for_each_left_row(
        &mut self,
        mut left: Relation,
        right: Relation,
        kind: JoinType,
        on: &'a JoinConstraint,
    ) -> Result<Relation> {
        let right = self.filter(right, condition_of(on)?, "JOIN/ON")?.with_presence();
        let packed = r#struct(right.columns.iter().map(|column| column.value.expr.clone()).collect());
        let gathered =
            self.name_opaque("rows", TypedExpr::internal(nodes::aggregated(array_agg_udaf(), packed)));
        let summary =
            ScalarAggregate { rows: right.plan, aggregates: vec![gathered.alias], value: gathered.column };
        let array = self.unjoined_subquery(summary, None)?;

        let row = self.name_opaque("row", array);
        let is_there = row.column.expr.clone().is_not_null();
        let mut aliases = Vec::new();
        for (index, column) in right.columns.into_iter().enumerate() {
            let ty = column.value.ty;
            // The fields of a null struct may hold anything.
            let expr = nodes::case(
                vec![(is_there.clone(), get_field(row.column.expr.clone(), format!("c{index}")))],
                TypedExpr::null(ty).expr,
            );
            let named = self.name(&column.name, TypedExpr { expr, ty })?;
            aliases.push(named.alias);
            left.columns.push(Column { value: named.column, ..column });
        }

        let plan =
            nodes::extend(nodes::unnest(left.plan, vec![row.alias], kind == JoinType::Left)?, aliases)?;
        Ok(Relation { driving_table: left.driving_table, ..Relation::new(plan, left.columns) })
    }

    fn call_in_from(&mut self, factor: &'a TableFactor) -> Result<TableCall<'a>> {
        match factor {
            TableFactor::UNNEST { alias, array_exprs, with_ordinality, with_offset: false, .. } => {
                let args = self.exprs(array_exprs)?;
                Ok(TableCall {
                    title: "unnest".into(),
                    args,
                    alias: alias.as_ref(),
                    is_numbered: *with_ordinality,
                })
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
                let args = self.arguments(&title, args).map_err(|error| error.at(start(name)))?;
                Ok(TableCall { title, args, alias: alias.as_ref(), is_numbered: *with_ordinality })
            }
            _ => Err(Error::unsupported("WITH OFFSET")),
        }
    }

    /// Joins a function's rows to `left`. One that uses columns of `left` is computed on top of it, and needs no join.
    pub(super) fn function_in_from(
        &mut self,
        left: Option<Relation>,
        factor: &'a TableFactor,
        kind: JoinType,
        on: &'a JoinConstraint,
    ) -> Result<Relation> {
        let (call, _) = self.within_frame(frame_of(left.as_ref()), |planner| planner.call_in_from(factor))?;
        let is_lateral = call.args.iter().any(|arg| arg.expr.any_column_refs());

        let left = match left {
            Some(left) if is_lateral => left,
            independent => {
                let rows = self.rows_alone(&call, factor)?;
                return match independent {
                    Some(left) => self.join(left, rows, kind, on, Vec::new()),
                    None => Ok(rows),
                };
            }
        };

        let condition = condition_of(on)?;
        if kind != JoinType::Inner && (kind != JoinType::Left || condition.is_some()) {
            return self.lateral(left, kind, on, |planner| {
                planner.function_in_from(None, factor, JoinType::Inner, &JoinConstraint::None)
            });
        }
        let mut rows = self
            .rows_of_function(left.plan, &call, kind == JoinType::Left)
            .and_then(|rows| call.named(rows))?;
        rows.columns.splice(..0, left.columns);
        self.filter(Relation { driving_table: left.driving_table, ..rows }, condition, "JOIN/ON")
    }

    fn rows_alone(&mut self, call: &TableCall<'a>, factor: &'a TableFactor) -> Result<Relation> {
        call.named(match factor {
            // A function in PostgreSQL, but a catalog table here.
            TableFactor::Table { name, .. } if call.title == "pg_get_keywords" => self.table(name)?,
            // A series of constant integers is streamed, because it may be too long for an array.
            _ if call.title == "generate_series"
                && !call.is_numbered
                && let Some(rows) = self.long_series(&call.args)? =>
            {
                rows
            }
            _ => self.rows_of_function(nodes::nothing(true), call, false)?,
        })
    }

    /// The function's columns, each as the array of its values.
    fn arrays_of(&mut self, TableCall { title, args, .. }: &TableCall<'a>) -> Result<Vec<Column>> {
        let mut column = |name: &str, function: &str, args: &[TypedExpr]| {
            Ok(Column::new(name, self.function(function, args.into())?))
        };
        match title.replace("jsonb_", "json_").as_str() {
            "unnest" => args.chunks(1).map(|array| column(title, title, array)).collect(),
            "json_each" => {
                Ok(vec![column("key", "json_object_keys", args)?, column("value", "values of", args)?])
            }
            "json_each_text" => {
                Ok(vec![column("key", "json_object_keys", args)?, column("value", "texts of", args)?])
            }
            "json_array_elements" | "json_to_recordset" => {
                Ok(vec![column("value", "json_array_elements", args)?])
            }
            "json_array_elements_text" => Ok(vec![column("value", title, args)?]),
            "json_to_record" => Ok(vec![column("value", "array", args)?]),
            _ => match self.function_or_set(title, args.clone())? {
                (array, true) => Ok(vec![Column::new(title, array)]),
                (value, false) => Ok(vec![Column::new(title, self.function("array", vec![value])?)]),
            },
        }
    }

    /// Repeats each row of `plan` for each row of the function. With `keeps_rows`, also a row without any stays.
    fn rows_of_function(
        &mut self,
        plan: LogicalPlan,
        call: &TableCall<'a>,
        keeps_rows: bool,
    ) -> Result<Relation> {
        if !call.is_numbered
            && let Ok((value, false)) = self.function_or_set(&call.title, call.args.clone())
        {
            let NamedExpr { alias, column } = self.name_opaque(&call.title, value);
            return Ok(Relation::new(
                nodes::extend(plan, vec![alias])?,
                vec![Column::new(&call.title, column)],
            ));
        }

        let mut arrays = self.arrays_of(call)?;
        if call.is_numbered {
            let lengths = arrays
                .iter()
                .map(|array| self.function("cardinality", vec![array.value.clone()]))
                .collect::<Result<_>>()?;
            let bounds =
                vec![TypedExpr::exactly(&Value::Int(1), Ty::Int8)?, self.function("greatest", lengths)?];
            arrays.push(Column::new("ordinality", self.function("generate_series", bounds)?));
        }

        let mut aliases = Vec::new();
        let mut columns = Vec::new();
        for Column { name, value, .. } in arrays {
            let array = if keeps_rows { null_if_empty(value) } else { value };
            let named =
                self.name_opaque(&name, TypedExpr { ty: array.ty.element().unwrap_or(array.ty), ..array });
            aliases.push(named.alias);

            if name == "value" && call.title.contains("_to_record") {
                columns.extend(self.declared_members(named.column, call.alias)?);
            } else {
                columns.push(Column::new(&name, self.element_of_set(&name, named.column)?));
            }
        }
        Ok(Relation::new(nodes::unnest(plan, aliases, keeps_rows)?, columns))
    }

    /// The members of a JSON object that `AS x(sku text, qty int)` declares.
    fn declared_members(&mut self, object: TypedExpr, alias: Option<&TableAlias>) -> Result<Vec<Column>> {
        let missing = || {
            Error::new(
                crate::error::code::SYNTAX,
                "a column definition list is required for functions returning \"record\"",
            )
        };
        let mut columns = Vec::new();

        for declared in &alias.filter(|alias| !alias.columns.is_empty()).ok_or_else(missing)?.columns {
            let written = declared.data_type.as_ref().ok_or_else(missing)?;
            let key = name(&declared.name);
            let args = vec![object.clone(), TypedExpr::text(&key, Ty::Text)];
            let member = match type_of(written)? {
                ty @ (Ty::Jsonb | Ty::Array(_)) => {
                    let member = self.function("->", args)?;
                    let member = self.function("nullif", vec![member, TypedExpr::text("null", Ty::Jsonb)])?;
                    match ty.element() {
                        None => member,
                        Some(Ty::Jsonb) => self.function("json_array_elements", vec![member])?,
                        Some(_) => self.function("json_array_elements_text", vec![member])?,
                    }
                }
                _ => self.function("->>", args)?,
            };
            columns.push(Column::new(key, self.cast_to(member, written)?));
        }
        Ok(columns)
    }
}

impl TableCall<'_> {
    fn named(&self, mut rows: Relation) -> Result<Relation> {
        let is_scalar =
            rows.columns.len() == 1 + usize::from(self.is_numbered) && !self.title.contains("_to_record");
        // The alias of a function with one column also names that column.
        if let Some((alias, only)) =
            self.alias.zip(rows.columns.first_mut()).filter(|(_, only)| is_scalar && only.name == self.title)
        {
            only.name = name(&alias.name);
        }

        let mut rows = with_alias(rows, self.alias, Some(self.title.clone()))?;
        if let [only] = rows.columns.as_mut_slice()
            && is_scalar
        {
            only.role = ColumnRole::WholeRow;
        }
        Ok(rows)
    }
}
