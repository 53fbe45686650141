//! Reads an expression: each form of SQL becomes a call, an operator or a CASE.

use super::names::place;
use super::{Frame, Planner, Typed, nodes, typed};
use crate::error::{Error, Result, fail};
use crate::values::interval::Interval;
use crate::values::{Ty, Value, numeric};
use datafusion::logical_expr::{Expr, Operator, lit};
use sqlparser::ast::{
    self, AccessExpr, BinaryOperator, CastKind, CeilFloorKind, CharacterLength, DataType, DateTimeField,
    Subscript, TrimWhereField,
};

pub fn trim_function(side: Option<&TrimWhereField>) -> &'static str {
    match side {
        Some(TrimWhereField::Leading) => "ltrim",
        Some(TrimWhereField::Trailing) => "rtrim",
        _ => "btrim",
    }
}

/// Without the brackets around it.
pub fn bare(mut e: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = e {
        e = inner;
    }
    e
}

/// The parts of `a AND b AND c`, without recursion, because tools write thousands.
pub fn terms<'e>(e: &'e ast::Expr, joint: &BinaryOperator) -> Vec<&'e ast::Expr> {
    let (mut all, mut open) = (Vec::new(), vec![e]);
    while let Some(e) = open.pop() {
        match bare(e) {
            ast::Expr::BinaryOp { left, op, right } if op == joint => open.extend([&**right, &**left]),
            other => all.push(other),
        }
    }
    all
}

fn number(digits: &str) -> Result<Typed> {
    match digits.parse::<i64>() {
        Ok(n) => Typed::exactly(&Value::Int(n), if i32::try_from(n).is_ok() { Ty::Int4 } else { Ty::Int8 }),
        // Beyond the digits of `numeric`, such a number is mostly meant for a double.
        Err(_) => match numeric::parse(digits)? {
            v if v.fractional_digit_count() > numeric::SCALE || numeric::wide(&v).is_none() => {
                Typed::exactly(&numeric::to_float(&v).into(), Ty::Float8)
            }
            v => Typed::of(&v.into(), Ty::Numeric),
        },
    }
}

fn negated(is_negated: bool, value: Typed) -> Typed {
    if is_negated { Typed::boolean(!value.expr) } else { value }
}

impl<'a> Planner<'a> {
    pub(super) fn expr(&mut self, e: &'a ast::Expr) -> Result<Typed> {
        let read = self.deeper(|p| p.any_expr(e)).map_err(|error| error.at(place(e)))?;
        self.steps += self.size(&read.expr)?.nodes / 16;
        Ok(read)
    }

    pub(super) fn exprs(&mut self, all: impl IntoIterator<Item = &'a ast::Expr>) -> Result<Vec<Typed>> {
        all.into_iter().map(|e| self.expr(e)).collect()
    }

    pub(super) fn condition(&mut self, e: &'a ast::Expr, what: &str) -> Result<Expr> {
        let value = self.expr(e)?;
        Ok(self.coerce(value, Ty::Bool, what).map_err(|error| error.at(place(e)))?.expr)
    }

    /// An expression that sees no table of its own.
    pub(super) fn constant(&mut self, e: &'a ast::Expr, clause: &'static str) -> Result<Typed> {
        Ok(self.within(Frame { plain: Some(clause), ..Frame::default() }, |p| p.expr(e))?.0)
    }

    fn literal(&mut self, value: &ast::Value) -> Result<Typed> {
        use ast::Value::*;
        match value {
            Number(digits, _) => number(digits),
            Boolean(v) => Ok(Typed::boolean(lit(*v))),
            Null => Ok(Typed::null(Ty::Unknown)),
            SingleQuotedString(text)
            | EscapedStringLiteral(text)
            | UnicodeStringLiteral(text)
            | NationalStringLiteral(text) => {
                self.row_bytes += text.len();
                Ok(Typed::text(text, Ty::Unknown))
            }
            DollarQuotedString(quoted) => self.literal(&SingleQuotedString(quoted.value.clone())),
            Placeholder(text) => {
                let index = text.strip_prefix('$').and_then(|n| n.parse::<usize>().ok()?.checked_sub(1));
                let Some((index, value)) = index.and_then(|n| Some((n, self.cx.parameters.get(n)?))) else {
                    fail!(NO_PARAMETER, "there is no parameter {text}")
                };
                self.row_bytes += value.expr.as_literal().map_or(0, |v| v.size() / 2);
                Ok(self.parameters.get(&index).map_or_else(|| value.clone(), |ty| Typed::null(*ty)))
            }
            other => Err(Error::unsupported(format!("the constant {other}"))),
        }
    }

    fn cast_to(&mut self, value: Typed, written: &DataType) -> Result<Typed> {
        let ty = typed::type_of(written)?;
        let done = if ty == Ty::Numeric { self.as_numeric(value)? } else { self.cast(value, ty)? };
        let length = match written {
            DataType::Char(None) | DataType::Character(None) => 1,
            DataType::Varchar(Some(length))
            | DataType::CharacterVarying(Some(length))
            | DataType::Char(Some(length))
            | DataType::Character(Some(length)) => {
                if let CharacterLength::IntegerLength { length, .. } = length { *length } else { u64::MAX }
            }
            _ => return Ok(done),
        };
        Ok(Typed {
            ty,
            ..self.function(
                "left",
                vec![done, Typed::exactly(&Value::Int(length.min(1 << 40) as i64), Ty::Int8)?],
            )?
        })
    }

    fn interval(&mut self, written: &'a ast::Interval) -> Result<Typed> {
        let value = self.expr(&written.value)?;
        match (&written.leading_field, value.constant()) {
            _ if written.last_field.is_some() => Err(Error::unsupported("an interval with TO")),
            (None, _) => self.cast(value, Ty::Interval),
            (Some(unit), Some(count)) => {
                let count = crate::values::text::of(&count, value.ty, self.cx.env.clock.zone);
                Typed::exactly(
                    &Interval::parse(&count, &unit.to_string().to_lowercase())?.into(),
                    Ty::Interval,
                )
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
    ) -> Result<Typed> {
        let (operand, mut whens) = (operand.map(|e| self.expr(e)).transpose()?, Vec::new());
        for arm in arms {
            whens.push(match &operand {
                Some(operand) => {
                    self.expr(&arm.condition)
                        .and_then(|other| self.operator("=", operand.clone(), other))?
                        .expr
                }
                None => self.condition(&arm.condition, "CASE/WHEN")?,
            });
        }
        let results = self.exprs(arms.iter().map(|arm| &arm.result).chain(otherwise))?;
        let (mut results, ty) = self.unify(results, "CASE")?;
        let otherwise = otherwise.and_then(|_| results.pop()).unwrap_or(Typed::null(ty).expr);
        let case = if ty == Ty::Bool { nodes::boolean_case } else { nodes::case };
        Ok(Typed { expr: case(whens.into_iter().zip(results).collect(), otherwise), ty })
    }

    fn accessed(&mut self, root: &'a ast::Expr, chain: &'a [AccessExpr]) -> Result<Typed> {
        let word = |e: &'a ast::Expr| if let ast::Expr::Identifier(word) = e { Some(word) } else { None };
        let dotted =
            chain.iter().map_while(|access| if let AccessExpr::Dot(e) = access { word(e) } else { None });
        let parts =
            Vec::from_iter(word(root).map(|first| [first].into_iter().chain(dotted)).into_iter().flatten());
        let mut value = if parts.is_empty() { self.expr(root)? } else { self.column(&parts)? };
        for access in chain.iter().skip(parts.len().saturating_sub(1)) {
            value = match access {
                AccessExpr::Dot(ast::Expr::Identifier(field)) => {
                    self.field(value, &crate::syntax::name(field))?
                }
                AccessExpr::Subscript(Subscript::Index { index }) => {
                    let index = self.expr(index)?;
                    self.operator(if value.ty == Ty::Jsonb { "->" } else { "[]" }, value, index)?
                }
                AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, stride: None }) => {
                    let mut bound =
                        |e: &'a Option<_>, usual| e.as_ref().map_or_else(|| number(usual), |e| self.expr(e));
                    let args = vec![value, bound(lower_bound, "1")?, bound(upper_bound, "2000000000")?];
                    self.function("[:]", args)?
                }
                _ => return Err(Error::unsupported("this way to a part of a value")),
            };
            self.size(&value.expr)?;
        }
        Ok(value)
    }

    fn call_with(&mut self, name: &str, args: impl IntoIterator<Item = &'a ast::Expr>) -> Result<Typed> {
        let args = self.exprs(args)?;
        self.function(name, args)
    }

    /// The functions that SQL writes with keywords.
    fn worded(&mut self, e: &'a ast::Expr) -> Result<Typed> {
        use ast::Expr::*;
        match e {
            Extract { field, expr, .. } => {
                let args = vec![Typed::text(&field.to_string(), Ty::Text), self.expr(expr)?];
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
                    substring_from.as_ref().map_or_else(|| number("1"), |e| self.expr(e))?,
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
            Array(array) if array.elem.is_empty() => Ok(Typed::text("{}", Ty::Unknown)),
            Array(array) => self.call_with("array", &array.elem),
            Tuple(_) => Err(Error::unsupported("a row as a value")),
            Cast { .. } => Err(Error::unsupported("this kind of cast")),
            UnaryOp { op, .. } => Err(Error::unsupported(format!("the operator {op}"))),
            Rollup(_) | Cube(_) | GroupingSets(_) => Err(Error::unsupported("a grouping set inside another")),
            _ => Err(Error::unsupported("this kind of expression")),
        }
    }

    fn truth_test(&mut self, e: &'a ast::Expr, wanted: Option<bool>, is_negated: bool) -> Result<Typed> {
        let value = self.condition(e, "IS")?;
        let operator = if is_negated { Operator::IsDistinctFrom } else { Operator::IsNotDistinctFrom };
        let wanted = Typed::exactly(&wanted.into(), Ty::Bool)?.expr;
        Ok(Typed::boolean(datafusion::logical_expr::binary_expr(value, operator, wanted)))
    }

    fn predicate(&mut self, e: &'a ast::Expr) -> Result<Typed> {
        use ast::Expr::*;
        match e {
            IsNull(inner) | IsNotNull(inner) => {
                let value = self.expr(inner).and_then(|value| self.known(value))?.expr;
                Ok(Typed::boolean(if matches!(e, IsNull(_)) { value.is_null() } else { value.is_not_null() }))
            }
            IsTrue(inner) | IsNotTrue(inner) => self.truth_test(inner, Some(true), matches!(e, IsNotTrue(_))),
            IsFalse(inner) | IsNotFalse(inner) => {
                self.truth_test(inner, Some(false), matches!(e, IsNotFalse(_)))
            }
            IsUnknown(inner) | IsNotUnknown(inner) => {
                self.truth_test(inner, None, matches!(e, IsNotUnknown(_)))
            }
            IsDistinctFrom(a, b) => self.binary("IS DISTINCT FROM", a, b),
            IsNotDistinctFrom(a, b) => self.binary("IS NOT DISTINCT FROM", a, b),
            Between { expr, negated: not, low, high } => {
                let (value, low, high) = (self.expr(expr)?, self.expr(low)?, self.expr(high)?);
                let both =
                    self.operator(">=", value.clone(), low)?.expr.and(self.operator("<=", value, high)?.expr);
                Ok(negated(*not, Typed::boolean(both)))
            }
            InList { expr, list, negated: not } if matches!(bare(expr), Tuple(_)) => {
                let all =
                    list.iter().map(|row| Ok(self.binary("=", expr, row)?.expr)).collect::<Result<_>>()?;
                Ok(negated(*not, Typed::boolean(nodes::any_of(all))))
            }
            InList { expr, list, negated: not } => {
                let (value, list) = (self.expr(expr)?, self.exprs(list)?);
                Ok(negated(*not, self.in_list(value, list)?))
            }
            InSubquery { expr, subquery, negated: not } => {
                let value = self.expr(expr)?;
                Ok(negated(*not, self.in_subquery(value, subquery)?))
            }
            Exists { subquery, negated: not } => {
                Ok(negated(*not, self.query(subquery).and_then(|rows| self.exists(rows))?))
            }
            AnyOp { left, compare_op, right, .. } => {
                self.quantified(left, &compare_op.to_string(), right, true)
            }
            AllOp { left, compare_op, right } => self.quantified(left, &compare_op.to_string(), right, false),
            Like { negated: not, any, expr, pattern, escape_char }
            | ILike { negated: not, any, expr, pattern, escape_char } => {
                let operator = format!(
                    "{}~~{}",
                    if *not { "!" } else { "" },
                    if matches!(e, ILike { .. }) { "*" } else { "" }
                );
                if *any {
                    return self.quantified(expr, &operator, pattern, true);
                }
                let (value, mut pattern) = (self.expr(expr)?, self.expr(pattern)?);
                if let Some(escape) = escape_char {
                    pattern = self
                        .literal(&escape.value)
                        .and_then(|escape| self.function("like_escape", vec![pattern, escape]))?;
                }
                self.operator(&operator, value, pattern)
            }
            SimilarTo { negated: not, expr, pattern, escape_char } => {
                let (value, mut args) = (self.expr(expr)?, vec![self.expr(pattern)?]);
                args.extend(escape_char.as_ref().map(|escape| self.literal(&escape.value)).transpose()?);
                let pattern = self.function("similar_to_escape", args)?;
                Ok(negated(*not, self.operator("~", value, pattern)?))
            }
            _ => self.worded(e),
        }
    }

    fn any_expr(&mut self, e: &'a ast::Expr) -> Result<Typed> {
        use ast::Expr::*;
        use ast::UnaryOperator::{BitwiseNot, Minus, Not, PGAbs, PGSquareRoot, Plus};
        match e {
            Identifier(only) => self.column(&[only]),
            CompoundIdentifier(parts) => self.column(&Vec::from_iter(parts)),
            CompoundFieldAccess { root, access_chain } => self.accessed(root, access_chain),
            Value(value) => self.literal(&value.value),
            Nested(inner) | UnaryOp { op: Plus, expr: inner } => self.expr(inner),
            Collate { expr, collation } => match super::names::split(collation).1.as_str() {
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
            UnaryOp { op: Not, expr } => Ok(Typed::boolean(!self.condition(expr, "NOT")?)),
            UnaryOp { op: Minus, expr } => match &**expr {
                Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => {
                    number(&format!("-{digits}"))
                }
                // sqlparser lets `^` bind more tightly than the sign, and PostgreSQL less.
                BinaryOp { op: BinaryOperator::PGExp, left, right } => {
                    let (base, exponent) = (self.call_with("-", [&**left])?, self.expr(right)?);
                    self.operator("^", base, exponent)
                }
                other => self.call_with("-", [other]),
            },
            UnaryOp { op: BitwiseNot, expr } => self.call_with("~", [&**expr]),
            UnaryOp { op: PGAbs, expr } => self.call_with("abs", [&**expr]),
            UnaryOp { op: PGSquareRoot, expr } => self.call_with("sqrt", [&**expr]),
            BinaryOp { op: joint @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                let all: Vec<Expr> = terms(e, joint)
                    .into_iter()
                    .map(|term| self.condition(term, &joint.to_string()))
                    .collect::<Result<_>>()?;
                Ok(Typed::boolean(if *joint == BinaryOperator::And {
                    nodes::all_of(all)
                } else {
                    nodes::any_of(all)
                }))
            }
            BinaryOp { left, op: BinaryOperator::PGCustomBinaryOperator(parts), right } => {
                self.binary(parts.last().map_or("", String::as_str), left, right)
            }
            BinaryOp { left, op, right } => self.binary(&op.to_string(), left, right),
            Case { operand, conditions, else_result, .. } => {
                self.case(operand.as_deref(), conditions, else_result.as_deref())
            }
            Function(call) => self.call(call),
            Subquery(query) => self.scalar_subquery(query),
            _ => self.predicate(e),
        }
    }
}
