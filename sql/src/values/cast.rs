//! Which types become which, by themselves or on request, and what becomes of a value.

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
        _ => return None,
    })
}

/// The type in which two meet, as in a comparison or the arms of a CASE.
pub fn common(a: Ty, b: Ty) -> Option<Ty> {
    if let (Ty::Array(a), Ty::Array(b)) = (a, b) {
        return common(*a, *b).map(Ty::array);
    }
    let (narrow, wide) = (a.min(b), a.max(b));
    if let (Some((p, s)), Ty::Decimal(q, t)) = (narrow.digits(), wide) {
        let precision = (p - s).max(q - t) + s.max(t);
        return Some(if precision <= 38 { Ty::Decimal(precision, s.max(t)) } else { Ty::Numeric });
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

/// For types that `is_possible` allows.
pub fn cast(v: &Value<'_>, from: Ty, to: Ty, clock: Clock) -> Result<Value<'static>> {
    let overflow = || Error::new(code::OUT_OF_RANGE, format!("{to} out of range"));
    Ok(match (v, to) {
        (Value::Null, _) => Value::Null,
        (Value::Bool(v), _) if to.is_text() => v.to_string().into(),
        _ if to.is_text() => text::of(v, from, clock.zone).into(),
        (Value::Text(v), _) if from == Ty::Jsonb && v == "null" => Value::Null,
        (Value::Text(v), _) if from == Ty::Jsonb && to.is_integer() => {
            cast(&numeric::parse(v)?.into(), Ty::Numeric, to, clock)?
        }
        (Value::Text(v), _) => text::parse(v, to, clock)?,
        (Value::Array(all), Ty::Array(element)) => all
            .iter()
            .map(|v| cast(v, from.element().unwrap_or(from), *element, clock))
            .collect::<Result<Vec<_>>>()?
            .into(),
        (_, Ty::Jsonb) => json::of_value(v, from, clock.zone).into(),
        (Value::Bool(v), _) => i64::from(*v).into(),
        (Value::Int(v), Ty::Bool) => (*v != 0).into(),
        (Value::Int(v), _) if to.is_float() => (*v as f64).into(),
        (Value::Int(v), _) if to.is_numeric() => BigDecimal::from(*v).into(),
        (Value::Int(v), Ty::Interval) => Interval { micros: *v, ..Interval::default() }.into(),
        (Value::Int(v), Ty::Date | Ty::Time | Ty::Timestamp | Ty::Timestamptz) => {
            let local = match from {
                Ty::Date => time::midnight(*v)?,
                Ty::Timestamptz => clock.zone.local(*v),
                _ => *v,
            };
            Value::Int(match to {
                Ty::Date => local.div_euclid(DAY),
                Ty::Time => local.rem_euclid(DAY),
                Ty::Timestamptz => clock.zone.instant(local),
                _ => local,
            })
        }
        (Value::Float(v), _) if to.is_integer() => v.round_ties_even().to_i64().ok_or_else(overflow)?.into(),
        (Value::Float(v), _) if to.is_numeric() => {
            numeric::of_float(*v, if from == Ty::Float4 { 6 } else { 15 })?.into()
        }
        (Value::Numeric(v), _) if to.is_integer() => {
            numeric::rounded(v, 0).to_i64().ok_or_else(overflow)?.into()
        }
        (Value::Numeric(v), _) if to.is_float() => numeric::to_float(v).into(),
        (Value::Interval(v), Ty::Time) => v.micros.rem_euclid(DAY).into(),
        _ => v.clone().into_owned(),
    })
}
