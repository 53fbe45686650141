//! Operators with two sides. Comparisons and arithmetic have rules of their own; the others are functions.
//!
//! `Ty::Unknown`, which sorts before all other types, is that of a string, a NULL or a parameter whose type depends on where it
//! stands. `is_numeric` means only SQL's `numeric`, and `is_number` any number. Values are compared by their `order_key`, which
//! Arrow orders as PostgreSQL does: a float with one zero and one NaN, and some types as bytes. `self.steps` counts work, so
//! that a statement that is too complex is refused.

use super::rows::written_fields;
use super::{Planner, TypedExpr, nodes};
use crate::error::{Error, Result, code, fail};
use crate::functions::kernels;
use crate::functions::udf::{self, CallTraits};
use crate::values::{Ty, Value, cast, numeric, order};
use datafusion::arrow::datatypes::DataType;
use datafusion::functions::core::expr_fn::get_field;
use datafusion::logical_expr::{Expr, Like, Operator, binary_expr};
use sqlparser::ast;
use std::cmp::Ordering;

const MEMBER: &str = "member";

/// The table's struct of which a `jsonb` is made. `table_value` and `as_member` have wrapped it in their calls.
fn struct_inside(json: &Expr) -> Option<&Expr> {
    let Expr::ScalarFunction(call) = json else { return None };
    match call.name() {
        kernels::TO_JSON => call.args.first(),
        MEMBER => struct_inside(call.args.first()?),
        _ => None,
    }
}

fn comparison(name: &str) -> Option<Operator> {
    Some(match name {
        "=" => Operator::Eq,
        "<>" | "!=" => Operator::NotEq,
        "<" => Operator::Lt,
        "<=" => Operator::LtEq,
        ">" => Operator::Gt,
        ">=" => Operator::GtEq,
        "IS DISTINCT FROM" => Operator::IsDistinctFrom,
        "IS NOT DISTINCT FROM" => Operator::IsNotDistinctFrom,
        _ => return None,
    })
}

/// Whether a comparison is true of two values in this order.
fn holds(operator: Operator, order: Ordering) -> bool {
    match operator {
        Operator::Lt => order.is_lt(),
        Operator::LtEq => order.is_le(),
        Operator::Gt => order.is_gt(),
        Operator::GtEq => order.is_ge(),
        Operator::NotEq => order.is_ne(),
        _ => order.is_eq(),
    }
}

fn no_operator(name: &str, left: Ty, right: Ty) -> Error {
    Error::new(code::NO_FUNCTION, format!("operator does not exist: {left} {name} {right}"))
        .with_hint("You might need to add explicit type casts.")
}

/// The type in which two values are computed with or compared. As in PostgreSQL, a real meets other numbers as a double.
fn operand_type(name: &str, left: &TypedExpr, right: &TypedExpr) -> Result<Ty> {
    Ok(match Planner::common_type([left, right], name).map_err(|_| no_operator(name, left.ty, right.ty))? {
        Ty::Unknown => Ty::Text,
        Ty::Float4 if left.ty != right.ty && left.ty.min(right.ty) != Ty::Unknown => Ty::Float8,
        ty => ty,
    })
}

/// A comparison of a float column that DataFusion can skip files and pages by, which it cannot with the column's key. Bounds
/// leave NaN out, so there is one only if no NaN meets the condition.
fn pruning_condition(operator: Operator, [left, right]: [TypedExpr; 2]) -> Option<Expr> {
    let (column, operator, limit) = if left.expr.as_literal().is_some() {
        (right, operator.swap()?, left)
    } else {
        (left, operator, right)
    };
    column.expr.try_as_col().filter(|_| column.ty.is_float())?;

    // Nor for zero, because Arrow tells -0 from 0.
    limit.constant()?.float().filter(|float| !float.is_nan() && *float != 0.0)?;

    [Operator::Eq, Operator::Lt, Operator::LtEq]
        .contains(&operator)
        .then(|| binary_expr(column.expr, operator, limit.expr))
}

impl<'a> Planner<'a> {
    /// An operator as it is written. Two rows are compared field by field.
    pub(super) fn binary(
        &mut self,
        name: &str,
        left: &'a ast::Expr,
        right: &'a ast::Expr,
    ) -> Result<TypedExpr> {
        match (written_fields(left), written_fields(right)) {
            (Some(left), Some(right)) if comparison(name).is_some() => {
                let left = self.exprs(left)?;
                let right = self.exprs(right)?;
                self.compare_fields(name, left, right).map(TypedExpr::boolean)
            }
            _ if name.eq_ignore_ascii_case("overlaps") => {
                Err(Error::unsupported("OVERLAPS").with_hint("Write start1 < end2 AND start2 < end1."))
            }
            (Some(_), None) if matches!(right, ast::Expr::Subquery(_)) => {
                Err(Error::unsupported("comparing a row with a subquery, other than by IN,"))
            }
            _ => {
                let left = self.expr(left)?;
                let right = self.expr(right)?;
                self.operator(name, left, right)
            }
        }
    }

    /// Plans an operator whose sides are planned. Those without a rule here are functions named by their symbol.
    pub(super) fn operator(&mut self, name: &str, left: TypedExpr, right: TypedExpr) -> Result<TypedExpr> {
        if let Some(operator) = comparison(name) {
            let sides = self.comparable_pair(name, left, right)?;
            let [left, right] = sides.each_ref().map(Self::order_key);

            // DataFusion would make a join in which nulls are equal, and its later rules lose that, or apply it to other joins.
            if name.contains("DISTINCT") && left.as_literal().is_none() && right.as_literal().is_none() {
                // Bytes that are never null, and are equal for equal values and for two nulls.
                let left = kernels::identity(left);
                let right = kernels::identity(right);
                return Ok(TypedExpr::boolean(if name.contains("NOT") {
                    left.eq(right)
                } else {
                    left.not_eq(right)
                }));
            }

            let comparisons =
                [binary_expr(left, operator, right)].into_iter().chain(pruning_condition(operator, sides));
            return Ok(TypedExpr::boolean(nodes::all_of(comparisons.collect())));
        }

        let are_numbers = [left.ty, right.ty].iter().all(|ty| ty.is_number() || *ty == Ty::Unknown)
            && left.ty.max(right.ty) != Ty::Unknown;
        if let Some(name) = ["+", "-", "*", "/", "%"].into_iter().find(|known| *known == name && are_numbers)
        {
            return self.arithmetic(name, left, right);
        }

        let is_text = |ty: Ty| ty.is_text() || ty == Ty::Unknown;
        match name {
            "!~" | "!~*" | "!~~" | "!~~*" => {
                Ok(TypedExpr::boolean(!self.operator(name.trim_start_matches('!'), left, right)?.expr))
            }
            "~~" | "~~*" if is_text(left.ty) && is_text(right.ty) => {
                let value = self.unknown_as_text(left)?.expr.into();
                let pattern = self.unknown_as_text(right)?.expr.into();
                Ok(TypedExpr::boolean(Expr::Like(Like::new(false, value, pattern, None, name == "~~*"))))
            }
            "^" => self.function("power", vec![left, right]),
            "<@" => self.function("@>", vec![right, left]),
            "||" if matches!((left.ty, right.ty), (Ty::Jsonb, Ty::Unknown) | (Ty::Unknown, Ty::Jsonb)) => {
                self.function(name, vec![left, right])
            }
            "||" if (is_text(left.ty) || is_text(right.ty))
                && ![left.ty, right.ty].iter().any(|ty| matches!(ty, Ty::Array(_) | Ty::Bytea)) =>
            {
                let args = vec![self.cast(left, Ty::Text)?, self.cast(right, Ty::Text)?];
                self.function(name, args)
            }
            "->" | "->>" => {
                match right
                    .constant()
                    .as_ref()
                    .and_then(Value::text)
                    .and_then(|key| self.struct_field(&left, key))
                {
                    Some(field) if name == "->>" && field.ty.is_text() => Ok(field),
                    Some(field) if name == "->" => self.as_member(&left, field),
                    _ => self.function(name, vec![left, right]),
                }
            }
            _ => self.function(name, vec![left, right]),
        }
    }

    /// A struct's field as `->` gives it, without making JSON of the whole struct. A null field is JSON's null.
    fn as_member(&mut self, whole: &TypedExpr, field: TypedExpr) -> Result<TypedExpr> {
        let has_struct = struct_inside(&whole.expr)
            .ok_or_else(|| Error::internal("a field has no struct"))?
            .clone()
            .is_not_null();
        let member = if field.ty == Ty::Jsonb { field } else { self.function("to_jsonb", vec![field])? };

        let rule = |args: &[Value<'_>]| match args {
            [Value::Null, Value::Bool(true)] => Ok("null".into()),
            _ => Ok(args.first().cloned().unwrap_or_default().into_owned()),
        };
        Ok(TypedExpr {
            expr: udf::row_wise(
                MEMBER,
                (),
                Ty::Jsonb,
                CallTraits::TAKES_NULLS,
                vec![member.expr, has_struct],
                rule,
            ),
            ty: Ty::Jsonb,
        })
    }

    /// The Arrow type of a column, or of a struct's field in one.
    fn arrow_type(&self, expr: &Expr) -> Option<DataType> {
        let Expr::ScalarFunction(call) = expr else {
            return Some(self.plan_columns.get(&expr.try_as_col()?.name)?.data_type.clone());
        };
        if call.name() != "get_field" {
            return None;
        }
        let [whole, key] = call.args.as_slice() else { return None };

        let DataType::Struct(fields) = self.arrow_type(whole)? else { return None };
        let (_, field) = fields.find(key.as_literal()?.try_as_str()??)?;
        Some(field.data_type().clone())
    }

    /// `None` unless the value is a table's struct with this field.
    fn struct_field(&self, value: &TypedExpr, key: &str) -> Option<TypedExpr> {
        let field = get_field(struct_inside(&value.expr)?.clone(), key);
        Some(self.table_value(self.arrow_type(&field).as_ref()?, field))
    }

    /// A table's value with its type in SQL. Structs and maps, for which there is none, become `jsonb`.
    pub(super) fn table_value(&self, data_type: &DataType, expr: Expr) -> TypedExpr {
        let ty = Ty::of_arrow(data_type);
        TypedExpr {
            expr: if ty.arrow() == *data_type {
                expr
            } else {
                kernels::to_json(expr, ty, self.context.env.clock.zone)
            },
            ty,
        }
    }

    /// `value.key`. The field of a table's struct has its own type.
    pub(super) fn field(&mut self, value: TypedExpr, key: &str) -> Result<TypedExpr> {
        match self.struct_field(&value, key) {
            Some(field) => Ok(field),
            None if value.ty == Ty::Record => Err(Error::unsupported("a field of a row that is a value")
                .with_hint("to_jsonb(..) gives its fields by name.")),
            None => Err(Error::new(code::NO_COLUMN, format!("this {} has no field \"{key}\"", value.ty))
                .with_hint("->> gives a member of JSON as text.")),
        }
    }

    fn arithmetic(&mut self, name: &'static str, left: TypedExpr, right: TypedExpr) -> Result<TypedExpr> {
        let ty = operand_type(name, &left, &right)?;
        if ty.is_float() && name == "%" {
            return Err(no_operator(name, left.ty, right.ty));
        }

        if !ty.is_numeric() {
            let operands = [self.cast(left, ty)?.expr, self.cast(right, ty)?.expr];
            return Ok(TypedExpr { expr: kernels::arithmetic(name, ty, operands), ty });
        }

        // PostgreSQL's scales: a product has the sum of both, and the others have the larger one, with a
        // digit to carry.
        let left = self.as_numeric(left)?;
        let right = self.as_numeric(right)?;
        let (precision, scale) = match (left.ty.digits().zip(right.ty.digits()), name) {
            (Some(_), "/") => {
                return Ok(TypedExpr { expr: kernels::quotient([left.expr, right.expr]), ty: Ty::Numeric });
            }
            (Some(((left_digits, left_scale), (right_digits, right_scale))), "*") => {
                (left_digits + right_digits, left_scale + right_scale)
            }
            (Some(((left_digits, left_scale), (right_digits, right_scale))), _) => (
                (left_digits - left_scale).max(right_digits - right_scale) + 1 + left_scale.max(right_scale),
                left_scale.max(right_scale),
            ),
            // A side has no fixed scale. These values choose the function for single rows below.
            (None, _) => (u8::MAX, u8::MAX),
        };

        // Beyond 38 digits a type is kept only while its scale leaves room for large numbers, and never with a scale
        // above `numeric::SCALE` (32). Otherwise the operator's function for plain `numeric` computes it row by row.
        if precision > 38 && scale > 12 || i64::from(scale) > numeric::SCALE {
            return self.function(name, vec![left, right]);
        }
        let ty = Ty::Decimal(precision.min(38), scale);
        Ok(TypedExpr { expr: kernels::arithmetic(name, ty, [left.expr, right.expr]), ty })
    }

    /// A constant in the type of `other`, if it is the same there. A column that is not cast lets files be skipped.
    fn narrow_constant(&mut self, constant: &TypedExpr, other: Ty, common: Ty) -> Option<TypedExpr> {
        constant.expr.as_literal().filter(|_| {
            !common.is_float() && common != Ty::Timestamptz && cast::is_possible(common, other)
        })?;

        let wide = self.cast(constant.clone(), common).ok()?;
        let narrow = self.cast(wide.clone(), other).ok()?;
        (self.cast(narrow.clone(), common).ok()?.constant()? == wide.constant()?).then_some(narrow)
    }

    /// Both values in the type in which they are compared.
    pub(super) fn comparable_pair(
        &mut self,
        name: &str,
        left: TypedExpr,
        right: TypedExpr,
    ) -> Result<[TypedExpr; 2]> {
        let common = operand_type(name, &left, &right)?;
        Ok(match (left.expr.as_literal(), right.expr.as_literal()) {
            (None, Some(_))
                if left.ty != Ty::Unknown
                    && let Some(right) = self.narrow_constant(&right, left.ty, common) =>
            {
                [left, right]
            }
            (Some(_), None)
                if right.ty != Ty::Unknown
                    && let Some(left) = self.narrow_constant(&left, right.ty, common) =>
            {
                [left, right]
            }
            _ => [self.cast(left, common)?, self.cast(right, common)?],
        })
    }

    /// `value IN (..)`. Only a list of constants becomes DataFusion's IN; any other is a chain of ORs.
    pub(super) fn in_list(&mut self, value: TypedExpr, list: Vec<TypedExpr>) -> Result<TypedExpr> {
        if list.len() < 2 || list.iter().any(|item| item.expr.as_literal().is_none()) {
            self.steps += list.len() * self.size(&value.expr)?.nodes;
            let comparisons = list
                .into_iter()
                .map(|item| {
                    self.with_depth_limit(|planner| Ok(planner.operator("=", value.clone(), item)?.expr))
                })
                .collect::<Result<_>>()?;
            return Ok(TypedExpr::boolean(nodes::any_of(comparisons)));
        }

        let (exprs, ty) = self.unify([value].into_iter().chain(list).collect(), "IN")?;
        let mut keys = exprs.into_iter().map(|expr| Self::order_key(&TypedExpr { expr, ty }));
        let Some(value) = keys.next() else { fail!(INTERNAL, "IN has no value") };
        let (nulls, others): (Vec<_>, Vec<_>) =
            keys.partition(|key| key.as_literal().is_some_and(|key| key.is_null()));

        // DataFusion's rules for lists do not all mind nulls.
        let parts = (!others.is_empty())
            .then(|| value.in_list(others, false))
            .into_iter()
            .chain(nulls.first().map(|_| TypedExpr::null(Ty::Bool).expr));
        Ok(TypedExpr::boolean(nodes::any_of(parts.collect())))
    }

    /// `a = ANY (..)`, or else ALL, over a subquery or an array.
    pub(super) fn quantified(
        &mut self,
        left: &'a ast::Expr,
        name: &str,
        right: &'a ast::Expr,
        is_any: bool,
    ) -> Result<TypedExpr> {
        // `= ANY` is IN, and `<> ALL` is NOT IN.
        let is_in = name == if is_any { "=" } else { "<>" };
        let negated = |found: TypedExpr| if is_any { found } else { TypedExpr::boolean(!found.expr) };
        let array = match right {
            ast::Expr::Subquery(query) if is_in => return self.in_subquery(left, query).map(negated),
            ast::Expr::Subquery(query) => self.query(query).and_then(|rows| self.array_of_rows(rows))?,
            other => self.expr(other)?,
        };

        // A string such as '{1,2}' is an array of the value's type.
        let value = self.expr(left)?;
        let value = if array.ty == Ty::Unknown { self.unknown_as_text(value)? } else { value };
        let array = if array.ty == Ty::Unknown {
            self.cast(array, if value.ty.is_numeric() { Ty::Numeric } else { value.ty }.array())?
        } else {
            array
        };
        let Some(element) = array.ty.element() else {
            fail!(WRONG_TYPE, "ANY and ALL need an array or a subquery, not {}", array.ty)
        };

        match array.constant() {
            Some(Value::Array(items)) => {
                let items =
                    items.iter().map(|item| TypedExpr::exactly(item, element)).collect::<Result<Vec<_>>>()?;
                if is_in {
                    return self.in_list(value, items).map(negated);
                }

                self.steps += items.len() * self.size(&value.expr)?.nodes;
                let items = items
                    .into_iter()
                    .map(|item| {
                        self.with_depth_limit(|planner| Ok(planner.operator(name, value.clone(), item)?.expr))
                    })
                    .collect::<Result<_>>()?;
                Ok(TypedExpr::boolean(if is_any { nodes::any_of(items) } else { nodes::all_of(items) }))
            }
            // The array itself is NULL.
            Some(_) => Ok(TypedExpr::null(Ty::Bool)),
            None => self.over_array(name, is_any, value, array),
        }
    }

    /// ANY or ALL over an array that differs from row to row.
    pub(super) fn over_array(
        &mut self,
        name: &str,
        is_any: bool,
        value: TypedExpr,
        array: TypedExpr,
    ) -> Result<TypedExpr> {
        let operator = comparison(name)
            .ok_or_else(|| Error::unsupported(format!("{name} with ANY or ALL of a column")))?;
        let ty = operand_type(name, &value, &TypedExpr::null(array.ty.element().unwrap_or(array.ty)))?;
        let args = vec![self.cast(value, ty)?.expr, self.cast(array, ty.array())?.expr];

        let rule = move |args: &[Value<'_>]| {
            let [value, Value::Array(items)] = args else { return Ok(Value::Null) };
            let outcomes = || {
                items.iter().map(|item| {
                    (!item.is_null() && !value.is_null())
                        .then(|| holds(operator, order::compare(value, item, ty)))
                })
            };

            // One true decides ANY, and one false decides ALL. Without that, a null makes the result null.
            let result = if outcomes().any(|outcome| outcome == Some(is_any)) {
                Some(is_any)
            } else {
                outcomes().all(|outcome| outcome.is_some()).then_some(!is_any)
            };
            Ok(result.into())
        };

        let name = if is_any { "any" } else { "all" };
        let traits = CallTraits { takes_nulls: true, is_volatile: false };
        // `rule` runs for each row. `operator` is passed only to tell this function from others with its name.
        Ok(TypedExpr::boolean(udf::row_wise(name, operator, Ty::Bool, traits, args, rule)))
    }
}
