//! Which types become which, by themselves or on request, and what becomes of a value.
//!
//! `Ty` orders numbers from narrow to wide: integers, `numeric`, floats. `is_number` means any of them, and
//! `is_numeric` only `numeric`. `Ty::Unknown` is a string or a NULL that has no type yet. A `Value::Int` also holds
//! dates, in days, and times, in microseconds.

use super::interval::Interval;
use super::text::{self, Clock};
use super::time::{self, DAY};
use super::{Ty, Value, json, numeric};
use crate::error::{Error, Result, code};
use bigdecimal::{BigDecimal, ToPrimitive};

/// How far `from` is from `to`, if it becomes that by itself. Of several functions with one name, the nearest is taken.
pub fn distance(from: Ty, to: Ty) -> Option<u32> {
    Some(match (from, to) {
        _ if from == to || (from.is_numeric() && to.is_numeric()) => 0,
        (Ty::Unknown, _) => u32::from(!to.is_text()),
        (Ty::Array(from), Ty::Array(to)) => distance(*from, *to)?,
        _ if (from.is_text() && to.is_text()) || (from.is_oid() && to.is_oid()) => 0,
        _ if from.is_integer() && (to.is_oid() || (to.is_integer() && from < to)) => 1,
        (_, Ty::Float8) if from.is_number() => 2,
        _ if from.is_number() && to.is_number() && from < to => 3,
        (Ty::Date | Ty::Timestamp, Ty::Timestamptz) => 1,
        (Ty::Date, Ty::Timestamp) | (Ty::Time, Ty::Interval) => 2,
        // Topics have their UUIDs as text, and drivers send them as `uuid`.
        (Ty::Uuid, Ty::Text | Ty::Varchar) => 2,
        _ => return None,
    })
}

/// The type in which two meet, as in a comparison or the arms of a CASE.
pub fn common(left: Ty, right: Ty) -> Option<Ty> {
    if let (Ty::Array(left), Ty::Array(right)) = (left, right) {
        return common(*left, *right).map(Ty::array);
    }

    // `Ty` is ordered from narrow to wide. A decimal meets another, or an integer, with the most digits of either,
    // before and after the point.
    let narrow = left.min(right);
    let wide = left.max(right);
    if let (Some((narrow_digits, narrow_scale)), Ty::Decimal(wide_digits, wide_scale)) =
        (narrow.digits(), wide)
    {
        let precision =
            (narrow_digits - narrow_scale).max(wide_digits - wide_scale) + narrow_scale.max(wide_scale);
        return Some(if precision <= 38 {
            Ty::Decimal(precision, narrow_scale.max(wide_scale))
        } else {
            Ty::Numeric
        });
    }

    distance(narrow, wide).map(|_| wide)
}

/// Whether CAST does it.
pub fn is_possible(from: Ty, to: Ty) -> bool {
    match (from, to) {
        (Ty::Array(from), Ty::Array(to)) => is_possible(*from, *to),
        (Ty::Bool, Ty::Int4)
        | (Ty::Int4, Ty::Bool)
        | (Ty::Interval, Ty::Time)
        | (Ty::Array(_), Ty::Jsonb) => true,
        (Ty::Timestamp | Ty::Timestamptz, Ty::Date | Ty::Time | Ty::Timestamp) => true,
        (Ty::Jsonb, _) if to == Ty::Bool || to.is_number() => true,
        _ if from.is_oid() && to.is_integer() => true,
        _ => {
            from.is_text()
                || to.is_text()
                || (from.is_number() && to.is_number())
                || distance(from, to).is_some()
        }
    }
}

/// Converts one value between types that `is_possible` allows. A number is checked against a narrower type's range, and
/// rounded to a decimal's scale, only later, when it goes into an Arrow array.
pub fn cast(value: &Value<'_>, from: Ty, to: Ty, clock: Clock) -> Result<Value<'static>> {
    let overflow = || Error::new(code::OUT_OF_RANGE, format!("{to} out of range"));
    Ok(match (value, to) {
        (Value::Null, _) => Value::Null,
        (Value::Bool(value), _) if to.is_text() => value.to_string().into(),
        _ if to.is_text() => text::of(value, from, clock.zone).into(),
        (Value::Text(value), _) if from == Ty::Jsonb && value == "null" => Value::Null,
        (Value::Text(value), _) if from == Ty::Jsonb && to.is_integer() => {
            cast(&numeric::parse(value)?.into(), Ty::Numeric, to, clock)?
        }
        (Value::Text(value), _) => text::parse(value, to, clock)?,
        (Value::Array(elements), Ty::Array(element)) => elements
            .iter()
            .map(|value| cast(value, from.element().unwrap_or(from), *element, clock))
            .collect::<Result<Vec<_>>>()?
            .into(),
        (_, Ty::Jsonb) => json::of_value(value, from, clock.zone).into(),
        (Value::Bool(value), _) => i64::from(*value).into(),
        (Value::Int(value), Ty::Bool) => (*value != 0).into(),
        (Value::Int(value), _) if to.is_float() => (*value as f64).into(),
        (Value::Int(value), _) if to.is_numeric() => BigDecimal::from(*value).into(),
        (Value::Int(value), Ty::Interval) => Interval { micros: *value, ..Interval::default() }.into(),
        (Value::Int(value), Ty::Date | Ty::Time | Ty::Timestamp | Ty::Timestamptz) => {
            // Between kinds of time, the way leads over the session's clock.
            let local = match from {
                Ty::Date => time::midnight(*value)?,
                Ty::Timestamptz => clock.zone.local(*value),
                _ => *value,
            };
            Value::Int(match to {
                Ty::Date => time::days_of(local),
                Ty::Time if time::is_infinite(local) => return Ok(Value::Null),
                Ty::Time => local.rem_euclid(DAY),
                Ty::Timestamptz => clock.zone.instant(local),
                _ => local,
            })
        }
        (Value::Float(value), _) if to.is_integer() => {
            value.round_ties_even().to_i64().ok_or_else(overflow)?.into()
        }
        (Value::Float(value), _) if to.is_numeric() => numeric::of_float(
            *value,
            if from == Ty::Float4 { numeric::REAL_DIGITS } else { numeric::DOUBLE_DIGITS },
        )?
        .into(),
        (Value::Numeric(value), _) if to.is_integer() => {
            numeric::rounded(value, 0).to_i64().ok_or_else(overflow)?.into()
        }
        (Value::Numeric(value), _) if to.is_float() => numeric::to_float(value).into(),
        (Value::Interval(value), Ty::Time) => value.micros.rem_euclid(DAY).into(),
        _ => value.clone().into_owned(),
    })
}
