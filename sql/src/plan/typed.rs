//! Expressions with their PostgreSQL types, and the casts between them.
//!
//! `Ty::Unknown` is the type of a string, a NULL or a parameter until its place gives it one. `Ty::Decimal` is a
//! `numeric` with a precision and a scale, and `Ty::Numeric` one without. `Ty::Reg` is an object id that is written as
//! a name, such as `regclass`.

use super::{ExprSize, MissingInput, NamedExpr, PlanColumn, Planner, nodes};
use crate::error::{Error, Result, fail};
use crate::functions::kernels;
use crate::functions::udf::{self, CallTraits};
use crate::values::{Ty, Value, array_of, cast, numeric, order, text};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Placeholder;
use sqlparser::ast::{ArrayElemTypeDef, DataType, ExactNumberInfo, TimezoneInfo};

#[derive(Clone, Debug)]
pub struct TypedExpr {
    pub expr: Expr,
    pub ty: Ty,
}

impl TypedExpr {
    /// A `numeric` gets the narrowest type that shows its scale.
    pub fn of(value: &Value<'_>, ty: Ty) -> Result<TypedExpr> {
        let ty = match value {
            Value::Numeric(number) if ty == Ty::Numeric => numeric::type_of(number),
            _ => ty,
        };
        TypedExpr::exactly(value, ty)
    }

    /// A constant of just this type.
    pub fn exactly(value: &Value<'_>, ty: Ty) -> Result<TypedExpr> {
        let scalar = ScalarValue::try_from_array(&array_of(ty, std::slice::from_ref(value))?, 0)?;
        Ok(TypedExpr { expr: Expr::Literal(scalar, None), ty })
    }

    pub fn null(ty: Ty) -> TypedExpr {
        TypedExpr {
            expr: Expr::Literal(ScalarValue::try_from(&ty.arrow()).unwrap_or(ScalarValue::Null), None),
            ty,
        }
    }

    pub fn text(text: &str, ty: Ty) -> TypedExpr {
        TypedExpr { expr: Expr::Literal(ScalarValue::Utf8View(Some(text.into())), None), ty }
    }

    pub fn boolean(expr: Expr) -> TypedExpr {
        TypedExpr { expr, ty: Ty::Bool }
    }

    /// For a column that only the plan uses, such as a join's key. No SQL can name it, so its type is never read.
    pub fn internal(expr: Expr) -> TypedExpr {
        TypedExpr::boolean(expr)
    }

    /// A parameter without a value or a type. The first cast tells its type.
    pub fn parameter(index: usize) -> TypedExpr {
        TypedExpr {
            expr: Expr::Placeholder(Placeholder::new_with_field(index.to_string(), None)),
            ty: Ty::Unknown,
        }
    }

    pub fn constant(&self) -> Option<Value<'static>> {
        Some(Value::at(&self.expr.as_literal()?.to_array().ok()?, 0).into_owned())
    }
}

/// A type as a statement writes it.
/// A `numeric` whose scale is above 30 or its precision becomes a plain `numeric`.
pub fn type_of(written: &DataType) -> Result<Ty> {
    let name = written.to_string().to_lowercase().replace('"', "");
    let found = match written {
        DataType::Array(ArrayElemTypeDef::SquareBracket(element, _)) => Some(type_of(element)?.array()),
        DataType::Numeric(digits) | DataType::Decimal(digits) | DataType::Dec(digits) => match *digits {
            ExactNumberInfo::Precision(precision @ 1..) => Some(Ty::Decimal(precision.min(38) as u8, 0)),
            ExactNumberInfo::PrecisionAndScale(precision, scale @ 0..=30)
                if precision >= scale.max(1) as u64 =>
            {
                Some(Ty::Decimal(precision.min(38) as u8, scale as u8))
            }
            ExactNumberInfo::PrecisionAndScale(_, ..0) => None,
            _ => Some(Ty::Numeric),
        },
        DataType::Float(ExactNumberInfo::Precision(..=24)) => Some(Ty::Float4),
        DataType::Float(_) => Some(Ty::Float8),
        DataType::Timestamp(_, TimezoneInfo::Tz | TimezoneInfo::WithTimeZone) => Some(Ty::Timestamptz),
        DataType::Timestamp(_, _) => Some(Ty::Timestamp),
        DataType::Time(_, TimezoneInfo::None | TimezoneInfo::WithoutTimeZone) => Some(Ty::Time),
        DataType::Varchar(_) | DataType::CharacterVarying(_) | DataType::Char(_) | DataType::Character(_) => {
            Some(Ty::Varchar)
        }
        _ => Ty::named(name.trim_start_matches("pg_catalog.")).or(
            match name.trim_start_matches("information_schema.") {
                "sql_identifier" | "character_data" | "yes_or_no" => Some(Ty::Varchar),
                "cardinal_number" => Some(Ty::Int4),
                _ => None,
            },
        ),
    };
    found.ok_or_else(|| Error::unsupported(format!("the type {name}")))
}

impl Planner<'_> {
    /// Gives a value a name that no other column has. DataFusion may put the value back where the column is used, so its size
    /// is noted, and counts toward the limit of each such expression.
    pub(super) fn name(&mut self, hint: &str, value: TypedExpr) -> Result<NamedExpr> {
        let size = self.size(&value.expr)?;
        Ok(self.name_sized(hint, value, size))
    }

    /// As `name`, but with no size: for what DataFusion never puts into another expression, such as an aggregate.
    pub(super) fn name_opaque(&mut self, hint: &str, value: TypedExpr) -> NamedExpr {
        self.name_sized(hint, value, ExprSize::default())
    }

    fn name_sized(&mut self, hint: &str, value: TypedExpr, size: ExprSize) -> NamedExpr {
        let plain = hint.chars().filter(|letter| letter.is_ascii_alphanumeric() || *letter == '_');
        // `plan_columns` has all columns of the statement and only grows, so its length makes the name unique.
        let name = format!("{}_{}", String::from_iter(plain.take(30)), self.plan_columns.len());
        self.plan_columns.insert(name.clone(), PlanColumn { data_type: value.ty.arrow(), size });
        NamedExpr {
            alias: value.expr.alias(&name),
            column: TypedExpr { expr: nodes::column(&name), ty: value.ty },
        }
    }

    /// Text, if its type is still unknown.
    pub(super) fn unknown_as_text(&mut self, value: TypedExpr) -> Result<TypedExpr> {
        if value.ty == Ty::Unknown { self.cast(value, Ty::Text) } else { Ok(value) }
    }

    /// An implicit cast; fails if there is none between the types. `what` names the place for the error.
    pub(super) fn coerce(&mut self, value: TypedExpr, to: Ty, what: &str) -> Result<TypedExpr> {
        if cast::distance(value.ty, to).is_none() {
            fail!(WRONG_TYPE, "argument of {what} must be type {to}, not type {}", value.ty);
        }
        self.cast(value, to)
    }

    /// The type in which all meet. Strings count as the numbers that they are, so that none is rounded.
    pub(super) fn common_type<'v>(
        values: impl IntoIterator<Item = &'v TypedExpr> + Clone,
        what: &str,
    ) -> Result<Ty> {
        let mut common = Ty::Unknown;
        for value in values.clone() {
            let Some(both) = cast::common(common, value.ty) else {
                fail!(WRONG_TYPE, "{what} types {common} and {} cannot be matched", value.ty)
            };
            common = both;
        }

        let number =
            |value: &TypedExpr| Some(numeric::type_of(&numeric::parse(value.constant()?.text()?).ok()?));
        let strings = values.into_iter().filter(|value| value.ty == Ty::Unknown && common.is_numeric());
        Ok(strings.filter_map(number).fold(common, |common, ty| cast::common(common, ty).unwrap_or(common)))
    }

    /// Casts all values to their common type, which is text if none has a type.
    pub(super) fn unify(&mut self, values: Vec<TypedExpr>, what: &str) -> Result<(Vec<Expr>, Ty)> {
        let ty = Some(Self::common_type(&values, what)?).filter(|ty| *ty != Ty::Unknown).unwrap_or(Ty::Text);
        Ok((values.into_iter().map(|value| Ok(self.cast(value, ty)?.expr)).collect::<Result<_>>()?, ty))
    }

    /// To `numeric`, in the narrowest form that loses nothing.
    pub(super) fn as_numeric(&mut self, value: TypedExpr) -> Result<TypedExpr> {
        let ty = value.ty.digits().map_or(Ty::Numeric, |(precision, scale)| Ty::Decimal(precision, scale));
        let converted = self.cast(value, ty)?;
        converted
            .constant()
            .filter(|number| !number.is_null())
            .map_or(Ok(converted), |number| TypedExpr::of(&number, Ty::Numeric))
    }

    /// Casts between an object's id and its name, row by row. A NULL stays NULL and never reaches the rule.
    fn cast_name(&mut self, value: TypedExpr, to: Ty) -> Result<TypedExpr> {
        let Some(catalog) = self.context.env.catalog.clone() else {
            // This ends the planning. The engine loads the list of the user's tables, and plans again.
            return Err(self.needs(MissingInput::Catalog { with_columns: false }));
        };

        let from = value.ty;
        let rule = move |args: &[Value<'_>]| match (args, from, to) {
            ([Value::Int(oid)], Ty::Reg(kind), _) => Ok(catalog.name_of(kind, *oid).into()),
            ([Value::Text(name)], _, Ty::Reg(kind)) => catalog.oid_of(kind, name).map(Value::Int),
            _ => fail!(INTERNAL, "a cast from {from} to {to} has got another type"),
        };
        Ok(TypedExpr {
            expr: udf::row_wise("cast", from, to, CallTraits::default(), vec![value.expr], rule),
            ty: to,
        })
    }

    /// Any cast that CAST allows. For a parameter without a type, it notes the type and returns a NULL in its place.
    pub(super) fn cast(&mut self, value: TypedExpr, to: Ty) -> Result<TypedExpr> {
        let from = value.ty;
        let clock = self.context.env.clock;

        // The statement is only being described, and this cast tells the parameter's type.
        if let (Expr::Placeholder(parameter), Ty::Unknown) = (&value.expr, from) {
            let inferred = if to.is_numeric() { Ty::Numeric } else { to };
            self.parameters.entry(parameter.id.parse().unwrap_or(0)).or_insert(inferred);
            return Ok(TypedExpr::null(to));
        }

        if !cast::is_possible(from, to) {
            fail!(NO_CAST, "cannot cast type {from} to {to}");
        }

        // Types that Arrow holds alike need only another label.
        let is_text = |ty: Ty| ty.is_text() || ty == Ty::Unknown;
        let is_whole = |ty: Ty| ty.is_oid() || ty == Ty::Int8;
        if from == to
            || (is_text(from) && is_text(to))
            || (is_whole(from) && is_whole(to))
            || (matches!(from, Ty::Jsonb | Ty::Uuid) && to.is_text())
        {
            return Ok(TypedExpr { ty: to, ..value });
        }

        if (matches!(to, Ty::Reg(_)) && is_text(from)) || (matches!(from, Ty::Reg(_)) && to.is_text()) {
            return self.cast_name(value, to);
        }

        // A string is parsed now, so that a wrong one fails the statement. A column takes a kernel, which casts a whole array
        // at once, if there is one.
        let rule =
            move |args: &[Value<'_>]| cast::cast(args.first().unwrap_or(&Value::Null), from, to, clock);
        match value.constant() {
            Some(Value::Text(written)) if from == Ty::Unknown => {
                return TypedExpr::exactly(&text::parse(&written, to, clock)?, to);
            }
            Some(_) => {}
            None => {
                if let Some(expr) = kernels::cast(&value.expr, from, to, clock.zone) {
                    return Ok(TypedExpr { expr, ty: to });
                }
            }
        }
        // By the name, `risk` knows the casts that ordinary values can fail.
        let name = if to.is_text() || cast::distance(from, to).is_some() && !matches!(to, Ty::Decimal(..)) {
            "widen"
        } else {
            "cast"
        };
        Ok(TypedExpr {
            expr: udf::row_wise(name, from, to, CallTraits::default(), vec![value.expr], rule),
            ty: to,
        })
    }

    /// What Arrow finds equal for two values where PostgreSQL does.
    pub(super) fn equality_key(value: &TypedExpr) -> Expr {
        if order::has_synonyms(value.ty) { Self::order_key(value) } else { Self::group_key(value) }
    }

    /// The value itself, but floats get a single zero and a single NaN.
    pub(super) fn group_key(value: &TypedExpr) -> Expr {
        if value.ty.is_float() {
            kernels::float_key(value.expr.clone(), value.ty)
        } else {
            value.expr.clone()
        }
    }

    /// A value that Arrow orders as PostgreSQL orders this one.
    pub(super) fn order_key(value: &TypedExpr) -> Expr {
        let ty = value.ty;
        if !order::needs_key(ty) {
            return Self::group_key(value);
        }

        let key = move |args: &[Value<'_>]| Ok(args.first().map(|value| order::key(value, ty)).into());
        udf::row_wise("order_key", ty, Ty::Bytea, CallTraits::default(), vec![value.expr.clone()], key)
    }
}

/// The `n` of `varchar(n)` or `char(n)`.
pub fn length_of(written: &DataType) -> Option<u64> {
    use DataType::{Char, Character, CharacterVarying, Varchar};
    match written {
        Char(None) | Character(None) => Some(1),
        Varchar(length) | CharacterVarying(length) | Char(length) | Character(length) => match length {
            Some(sqlparser::ast::CharacterLength::IntegerLength { length, .. }) => Some(*length),
            _ => None,
        },
        _ => None,
    }
}
