//! Reads an expression: each form of SQL becomes a call, an operator or a CASE.
//!
//! A string or a NULL has the type `Ty::Unknown` until its place gives it one. `self.steps` counts work, so that a statement
//! that is too complex is refused. `self.row_bytes` guesses what constants add to each row, so that batches can be sized.
//! `TypedExpr::exactly` makes a constant of just the given type; `TypedExpr::of` narrows a `numeric` to its digits.

use super::names::place;
use super::{Planner, QueryFrame, TypedExpr, nodes, rows, typed};
use crate::error::{Error, Result, fail};
use crate::limits::CONSTANT_BYTES_MAX;
use crate::values::interval::Interval;
use crate::values::{Ty, Value, numeric};
use datafusion::logical_expr::{Expr, Operator, lit};
use sqlparser::ast::{
    self, AccessExpr, BinaryOperator, CastKind, CeilFloorKind, DataType, DateTimeField, Subscript,
    TrimWhereField,
};

/// From this size on, an expression is worth a look at the process's memory.
const LARGE_NODES: usize = 1_000;

/// The `x` of `LIKE ALL (x)`, which the parser takes for a call.
fn argument_of_all(pattern: &ast::Expr) -> Option<&ast::Expr> {
    let ast::Expr::Function(ast::Function { name, args: ast::FunctionArguments::List(list), .. }) = pattern
    else {
        return None;
    };
    let [ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(only))] = list.args.as_slice() else {
        return None;
    };
    name.to_string().eq_ignore_ascii_case("all").then_some(only)
}

pub fn trim_function(side: Option<&TrimWhereField>) -> &'static str {
    match side {
        Some(TrimWhereField::Leading) => "ltrim",
        Some(TrimWhereField::Trailing) => "rtrim",
        _ => "btrim",
    }
}

/// Without the brackets around it.
pub fn without_brackets(mut node: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = node {
        node = inner;
    }
    node
}

/// The parts of `a AND b AND c`, without recursion, because tools write thousands.
pub fn terms<'e>(node: &'e ast::Expr, connective: &BinaryOperator) -> Vec<&'e ast::Expr> {
    let mut found = Vec::new();
    let mut pending = vec![node];
    while let Some(node) = pending.pop() {
        match without_brackets(node) {
            ast::Expr::BinaryOp { left, op, right } if op == connective => {
                pending.extend([&**right, &**left])
            }
            other => found.push(other),
        }
    }
    found
}

/// A numeric constant, in the narrowest of `integer`, `bigint` and `numeric` that holds it.
fn number(digits: &str) -> Result<TypedExpr> {
    match digits.parse::<i64>() {
        Ok(integer) => TypedExpr::exactly(
            &Value::Int(integer),
            if i32::try_from(integer).is_ok() { Ty::Int4 } else { Ty::Int8 },
        ),
        // A number with more digits after the point (`SCALE`) or before it (`wide`) than `numeric` holds here is mostly
        // meant for a double.
        Err(_) => match numeric::parse(digits)? {
            decimal
                if decimal.fractional_digit_count() > numeric::SCALE || numeric::wide(&decimal).is_none() =>
            {
                TypedExpr::exactly(&numeric::to_float(&decimal).into(), Ty::Float8)
            }
            decimal => TypedExpr::of(&decimal.into(), Ty::Numeric),
        },
    }
}

fn negated(is_negated: bool, value: TypedExpr) -> TypedExpr {
    if is_negated { TypedExpr::boolean(!value.expr) } else { value }
}

impl<'a> Planner<'a> {
    /// Plans an expression, gives its errors a position in the SQL text, and counts its size as work. Fails if it is
    /// too large or too deep.
    pub(super) fn expr(&mut self, node: &'a ast::Expr) -> Result<TypedExpr> {
        let value =
            self.with_depth_limit(|planner| planner.any_expr(node)).map_err(|error| error.at(place(node)))?;
        let nodes = self.size(&value.expr)?.nodes;
        self.steps += nodes / 16;

        // A large parameter is copied for each use, and so is the argument of `nullif` and its kin.
        self.constant_bytes += value.expr.as_literal().map_or(0, |constant| constant.size());
        if self.constant_bytes > CONSTANT_BYTES_MAX {
            fail!(TOO_LARGE, "the constants of a statement have at most {} MiB", CONSTANT_BYTES_MAX >> 20);
        }
        if nodes > LARGE_NODES {
            crate::memory::check_throttled()?;
        }
        Ok(value)
    }

    pub(super) fn exprs(
        &mut self,
        written: impl IntoIterator<Item = &'a ast::Expr>,
    ) -> Result<Vec<TypedExpr>> {
        written.into_iter().map(|node| self.expr(node)).collect()
    }

    /// An expression that must be boolean. `what` names the clause for the error.
    pub(super) fn condition(&mut self, node: &'a ast::Expr, what: &str) -> Result<Expr> {
        let value = self.expr(node)?;
        Ok(self.coerce(value, Ty::Bool, what).map_err(|error| error.at(place(node)))?.expr)
    }

    /// An expression that sees no table of its own, as in LIMIT. Aggregates and windows are refused,
    /// with `clause` in the error.
    pub(super) fn constant(&mut self, node: &'a ast::Expr, clause: &'static str) -> Result<TypedExpr> {
        Ok(self
            .within_frame(QueryFrame { scalar_clause: Some(clause), ..QueryFrame::default() }, |planner| {
                planner.expr(node)
            })?
            .0)
    }

    fn literal(&mut self, value: &ast::Value) -> Result<TypedExpr> {
        use ast::Value::*;
        match value {
            Number(digits, _) => number(digits),
            Boolean(truth) => Ok(TypedExpr::boolean(lit(*truth))),
            Null => Ok(TypedExpr::null(Ty::Unknown)),
            SingleQuotedString(text)
            | EscapedStringLiteral(text)
            | UnicodeStringLiteral(text)
            | NationalStringLiteral(text) => {
                self.row_bytes += text.len();
                Ok(TypedExpr::text(text, Ty::Unknown))
            }
            DollarQuotedString(quoted) => self.literal(&SingleQuotedString(quoted.value.clone())),
            Placeholder(text) => {
                let index =
                    text.strip_prefix('$').and_then(|index| index.parse::<usize>().ok()?.checked_sub(1));
                let Some((index, value)) =
                    index.and_then(|index| Some((index, self.context.parameters.get(index)?)))
                else {
                    fail!(NO_PARAMETER, "there is no parameter {text}")
                };
                self.row_bytes += value.expr.as_literal().map_or(0, |literal| literal.size() / 2);

                // An earlier use may have given an untyped parameter its type. That happens only while the statement is
                // described, when there are no values, so a null stands in.
                Ok(self.parameters.get(&index).map_or_else(|| value.clone(), |ty| TypedExpr::null(*ty)))
            }
            other => Err(Error::unsupported(format!("the constant {other}"))),
        }
    }

    /// A cast as it is written. One to `varchar(n)` or `char(n)` also cuts the text, and one to `timestamp(n)` rounds.
    pub(super) fn cast_to(&mut self, value: TypedExpr, written: &DataType) -> Result<TypedExpr> {
        let ty = typed::type_of(written)?;
        // A `numeric` without a precision gets the narrowest decimal type that loses nothing.
        let converted = if ty == Ty::Numeric { self.as_numeric(value)? } else { self.cast(value, ty)? };

        if let DataType::Timestamp(Some(decimals @ ..6), _) | DataType::Time(Some(decimals @ ..6), _) =
            written
        {
            return self.function("with precision", vec![converted, number(&decimals.to_string())?]);
        }
        let Some(length) = typed::length_of(written) else { return Ok(converted) };

        let length = TypedExpr::exactly(&Value::Int(length.min(1 << 40) as i64), Ty::Int8)?;
        let cut = self.function("left", vec![converted, length])?;
        Ok(TypedExpr { ty, ..cut })
    }

    fn interval(&mut self, written: &'a ast::Interval) -> Result<TypedExpr> {
        let value = self.expr(&written.value)?;
        match (&written.leading_field, value.constant()) {
            _ if written.last_field.is_some() => Err(Error::unsupported("an interval with TO")),
            (None, _) => self.cast(value, Ty::Interval),
            (Some(unit), Some(count)) => {
                let count = crate::values::text::of(&count, value.ty, self.context.env.clock.zone);
                let interval = Interval::parse(&count, &unit.to_string().to_lowercase())?;
                TypedExpr::exactly(&interval.into(), Ty::Interval)
            }
            _ => {
                Err(Error::unsupported("an interval of a column")
                    .with_hint("Multiply: n * interval '1 day'."))
            }
        }
    }

    fn case(
        &mut self,
        operand: Option<&'a ast::Expr>,
        arms: &'a [ast::CaseWhen],
        otherwise: Option<&'a ast::Expr>,
    ) -> Result<TypedExpr> {
        let operand = operand.map(|node| self.expr(node)).transpose()?;
        let mut whens = Vec::new();
        for arm in arms {
            whens.push(match &operand {
                Some(operand) => {
                    let other = self.expr(&arm.condition)?;
                    self.operator("=", operand.clone(), other)?.expr
                }
                None => self.condition(&arm.condition, "CASE/WHEN")?,
            });
        }

        let results = self.exprs(arms.iter().map(|arm| &arm.result).chain(otherwise))?;
        let (mut results, ty) = self.unify(results, "CASE")?;
        let otherwise = otherwise.and_then(|_| results.pop()).unwrap_or(TypedExpr::null(ty).expr);
        Ok(TypedExpr { expr: nodes::case(whens.into_iter().zip(results).collect(), otherwise), ty })
    }

    /// Fields, subscripts and slices, as in `t.a.b[1]`.
    fn access_chain(&mut self, root: &'a ast::Expr, chain: &'a [AccessExpr]) -> Result<TypedExpr> {
        // The parser cannot tell `table.column` from `column.field`, so all leading words are resolved
        // together.
        let word =
            |node: &'a ast::Expr| if let ast::Expr::Identifier(word) = node { Some(word) } else { None };
        let dotted = chain
            .iter()
            .map_while(|access| if let AccessExpr::Dot(node) = access { word(node) } else { None });
        let parts = Vec::from_iter(
            word(without_brackets(root)).map(|first| [first].into_iter().chain(dotted)).into_iter().flatten(),
        );
        let mut value = if parts.is_empty() { self.expr(root)? } else { self.column(&parts)? };

        for access in chain.iter().skip(parts.len().saturating_sub(1)) {
            value = match access {
                AccessExpr::Dot(ast::Expr::Identifier(field)) => {
                    self.field(value, &crate::syntax::name(field))?
                }
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    let index = self.expr(index)?;
                    if value.ty == Ty::Jsonb {
                        let step = self.cast(index, Ty::Text)?;
                        let path = self.function("array", vec![step])?;
                        self.operator("#>", value, path)?
                    } else {
                        self.operator("[]", value, index)?
                    }
                }
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) => {
                    let mut bound = |node: &'a Option<_>, default| {
                        node.as_ref().map_or_else(|| number(default), |node| self.expr(node))
                    };
                    let args = vec![value, bound(lower_bound, "1")?, bound(upper_bound, "2000000000")?];
                    self.function("[:]", args)?
                }
                _ => return Err(Error::unsupported("this way to a part of a value")),
            };
            // Fails if the chain has made the expression too large or too deep.
            self.size(&value.expr)?;
        }
        Ok(value)
    }

    fn call_with(&mut self, name: &str, args: impl IntoIterator<Item = &'a ast::Expr>) -> Result<TypedExpr> {
        let args = self.exprs(args)?;
        self.function(name, args)
    }

    /// The functions that SQL writes with keywords.
    fn keyword_function(&mut self, node: &'a ast::Expr) -> Result<TypedExpr> {
        use ast::Expr::*;
        match node {
            Extract { field, expr, .. } => {
                let args = vec![TypedExpr::text(&field.to_string(), Ty::Text), self.expr(expr)?];
                self.function("extract", args)
            }
            Ceil { expr, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
                self.call_with("ceil", [&**expr])
            }
            Floor { expr, field: CeilFloorKind::DateTimeField(DateTimeField::NoDateTime) } => {
                self.call_with("floor", [&**expr])
            }
            Position { expr, r#in } => self.call_with("strpos", [&**r#in, expr]),
            AtTimeZone { timestamp, time_zone } => self.call_with("timezone", [&**time_zone, timestamp]),
            Substring { expr, substring_from, substring_for, .. } => {
                let mut args = vec![
                    self.expr(expr)?,
                    substring_from.as_ref().map_or_else(|| number("1"), |node| self.expr(node))?,
                ];
                args.extend(self.exprs(substring_for.as_deref())?);
                self.function("substring", args)
            }
            Trim { trim_where, trim_what, expr, trim_characters } => {
                let args =
                    [&**expr].into_iter().chain(trim_what.as_deref()).chain(trim_characters.iter().flatten());
                self.call_with(trim_function(trim_where.as_ref()), args)
            }
            Overlay { expr, overlay_what, overlay_from, overlay_for } => self.call_with(
                "overlay",
                [&**expr, overlay_what, overlay_from].into_iter().chain(overlay_for.as_deref()),
            ),
            Array(array) if array.elem.is_empty() => Ok(TypedExpr::text("{}", Ty::Unknown)),
            Array(array) => self.call_with("array", &array.elem),
            QualifiedWildcard(table, _) => self.row_named(&super::names::schema_and_name(table).1),
            Cast { .. } => Err(Error::unsupported("this kind of cast")),
            UnaryOp { op, .. } => Err(Error::unsupported(format!("the operator {op}"))),
            Rollup(_) | Cube(_) | GroupingSets(_) => Err(Error::unsupported("a grouping set inside another")),
            _ => Err(Error::unsupported("this kind of expression")),
        }
    }

    /// `IS [NOT] TRUE`, `FALSE` or, for `None`, `UNKNOWN`. These are never null.
    fn truth_test(
        &mut self,
        node: &'a ast::Expr,
        wanted: Option<bool>,
        is_negated: bool,
    ) -> Result<TypedExpr> {
        let value = self.condition(node, "IS")?;
        let operator = if is_negated { Operator::IsDistinctFrom } else { Operator::IsNotDistinctFrom };
        let wanted = TypedExpr::exactly(&wanted.into(), Ty::Bool)?.expr;
        Ok(TypedExpr::boolean(datafusion::logical_expr::binary_expr(value, operator, wanted)))
    }

    /// The tests that SQL writes with keywords. Other forms go on to `keyword_function`.
    fn predicate(&mut self, node: &'a ast::Expr) -> Result<TypedExpr> {
        use ast::Expr::*;
        match node {
            IsNull(inner) | IsNotNull(inner) => {
                let value = self.expr(inner).and_then(|value| self.unknown_as_text(value))?;
                Ok(TypedExpr::boolean(match node {
                    _ if value.ty == Ty::Record => rows::all_fields(value.expr, matches!(node, IsNull(_))),
                    IsNull(_) => value.expr.is_null(),
                    _ => value.expr.is_not_null(),
                }))
            }
            IsTrue(inner) | IsNotTrue(inner) => {
                self.truth_test(inner, Some(true), matches!(node, IsNotTrue(_)))
            }
            IsFalse(inner) | IsNotFalse(inner) => {
                self.truth_test(inner, Some(false), matches!(node, IsNotFalse(_)))
            }
            IsUnknown(inner) | IsNotUnknown(inner) => {
                self.truth_test(inner, None, matches!(node, IsNotUnknown(_)))
            }
            IsDistinctFrom(left, right) => self.binary("IS DISTINCT FROM", left, right),
            IsNotDistinctFrom(left, right) => self.binary("IS NOT DISTINCT FROM", left, right),
            Between { expr, negated: is_negated, low, high } if rows::written_fields(expr).is_some() => {
                let is_above = self.binary(">=", expr, low)?.expr;
                let is_below = self.binary("<=", expr, high)?.expr;
                Ok(negated(*is_negated, TypedExpr::boolean(is_above.and(is_below))))
            }
            Between { expr, negated: is_negated, low, high } => {
                let value = self.expr(expr)?;
                let low = self.expr(low)?;
                let high = self.expr(high)?;
                let is_above = self.operator(">=", value.clone(), low)?.expr;
                let is_below = self.operator("<=", value, high)?.expr;
                Ok(negated(*is_negated, TypedExpr::boolean(is_above.and(is_below))))
            }
            InList { expr, list, negated: is_negated } if rows::written_fields(expr).is_some() => {
                let conditions =
                    list.iter().map(|row| Ok(self.binary("=", expr, row)?.expr)).collect::<Result<_>>()?;
                Ok(negated(*is_negated, TypedExpr::boolean(nodes::any_of(conditions))))
            }
            InList { expr, list, negated: is_negated } => {
                let value = self.expr(expr)?;
                let list = self.exprs(list)?;
                Ok(negated(*is_negated, self.in_list(value, list)?))
            }
            InSubquery { expr, subquery, negated: is_negated } => {
                Ok(negated(*is_negated, self.in_subquery(expr, subquery)?))
            }
            Exists { subquery, negated: is_negated } => {
                Ok(negated(*is_negated, self.query(subquery).and_then(|rows| self.exists(rows))?))
            }
            // The last argument of `quantified` is true for ANY, and false for ALL.
            AnyOp { left, compare_op, right, .. } => {
                self.quantified(left, &compare_op.to_string(), right, true)
            }
            AllOp { left, compare_op, right } => self.quantified(left, &compare_op.to_string(), right, false),
            Like { negated: is_negated, any, expr, pattern, escape_char }
            | ILike { negated: is_negated, any, expr, pattern, escape_char } => {
                // PostgreSQL's operators for these: `~~` is LIKE, `*` ignores case, and `!` negates.
                let operator = format!(
                    "{}~~{}",
                    if *is_negated { "!" } else { "" },
                    if matches!(node, ILike { .. }) { "*" } else { "" }
                );
                if *any {
                    return self.quantified(expr, &operator, pattern, true);
                }
                if let Some(patterns) = argument_of_all(pattern) {
                    return self.quantified(expr, &operator, patterns, false);
                }

                let value = self.expr(expr)?;
                let mut pattern = self.expr(pattern)?;
                if let Some(escape) = escape_char {
                    let escape = self.literal(&escape.value)?;
                    pattern = self.function("like_escape", vec![pattern, escape])?;
                }
                self.operator(&operator, value, pattern)
            }
            SimilarTo { negated: is_negated, expr, pattern, escape_char } => {
                let value = self.expr(expr)?;
                let mut args = vec![self.expr(pattern)?];
                args.extend(escape_char.as_ref().map(|escape| self.literal(&escape.value)).transpose()?);
                let pattern = self.function("similar_to_escape", args)?;
                Ok(negated(*is_negated, self.operator("~", value, pattern)?))
            }
            _ => self.keyword_function(node),
        }
    }

    fn any_expr(&mut self, node: &'a ast::Expr) -> Result<TypedExpr> {
        use ast::Expr::*;
        use ast::UnaryOperator::{BitwiseNot, Minus, Not, PGAbs, PGSquareRoot, Plus};
        match node {
            Identifier(only) => self.column(&[only]),
            CompoundIdentifier(parts) => self.column(&Vec::from_iter(parts)),
            CompoundFieldAccess { root, access_chain } => self.access_chain(root, access_chain),
            Value(value) => self.literal(&value.value),
            Nested(inner) | UnaryOp { op: Plus, expr: inner } => self.expr(inner),
            Collate { expr, collation } => match super::names::schema_and_name(collation).1.as_str() {
                "default" | "C" | "POSIX" | "ucs_basic" => self.expr(expr),
                other => Err(Error::unsupported(format!("the collation \"{other}\""))
                    .with_hint("Text is ordered by its bytes, as under \"C\".")),
            },
            TypedString(written) => {
                self.literal(&written.value.value).and_then(|value| self.cast_to(value, &written.data_type))
            }
            Cast {
                kind: CastKind::Cast | CastKind::DoubleColon,
                expr,
                data_type,
                array: false,
                format: None,
            } => self.expr(expr).and_then(|value| self.cast_to(value, data_type)),
            Interval(written) => self.interval(written),
            UnaryOp { op: Not, expr } => Ok(TypedExpr::boolean(!self.condition(expr, "NOT")?)),
            UnaryOp { op: Minus, expr } => match &**expr {
                // The sign is part of the number, so that the lowest integer keeps its type.
                Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
                    number(&format!("-{digits}"))
                }
                // sqlparser lets `^` bind more tightly than the sign, and PostgreSQL less.
                BinaryOp { op: BinaryOperator::PGExp, left, right } => {
                    let base = self.call_with("-", [&**left])?;
                    let exponent = self.expr(right)?;
                    self.operator("^", base, exponent)
                }
                other => self.call_with("-", [other]),
            },
            UnaryOp { op: BitwiseNot, expr } => self.call_with("~", [&**expr]),
            UnaryOp { op: PGAbs, expr } => self.call_with("abs", [&**expr]),
            UnaryOp { op: PGSquareRoot, expr } => self.call_with("sqrt", [&**expr]),
            BinaryOp { op: connective @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                let conditions: Vec<Expr> = terms(node, connective)
                    .into_iter()
                    .map(|term| self.condition(term, &connective.to_string()))
                    .collect::<Result<_>>()?;
                Ok(TypedExpr::boolean(if *connective == BinaryOperator::And {
                    nodes::all_of(conditions)
                } else {
                    nodes::any_of(conditions)
                }))
            }
            BinaryOp { left, op: BinaryOperator::PGCustomBinaryOperator(parts), right } => {
                self.binary(parts.last().map_or("", String::as_str), left, right)
            }
            BinaryOp { left, op, right } => self.binary(&op.to_string(), left, right),
            Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Tuple(_) | Function(_) if let Some(fields) = rows::written_fields(node) => self.row(fields),
            Function(call) => self.call(call),
            Subquery(query) => self.scalar_subquery(query),
            _ => self.predicate(node),
        }
    }
}
