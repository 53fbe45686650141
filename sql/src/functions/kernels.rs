//! Operations on whole columns, for what large tables meet most: arithmetic, casts between numbers, and the parts of times.
//!
//! `Ty::Decimal` has a precision and a scale, and 128 bits. `Ty::Numeric` is SQL's `numeric` without them, held
//! in 256 bits with `numeric::SCALE` decimals. `is_numeric` means these two. An `Arg` is a column, or with
//! `is_scalar` one value for all rows.
//!
//! Invariant: each gives what its rule for single rows would give. A result that does not fit is an error, and never wraps.

use super::udf::{Arg, Udf};
use crate::error::{Error, Result, code, fail};
use crate::values::order::{self, flipped, unsigned_nan};
use crate::values::time::{Unit, Zone, days_of};
use crate::values::{Ty, Value, array_of, json, numeric};
use bigdecimal::BigDecimal;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, PrimitiveArray, make_array};
use datafusion::arrow::compute::kernels::numeric as arrow;
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Decimal256Type, Float32Type, Float64Type, Int64Type, i256,
};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::logical_expr::Expr;
use std::sync::{Arc, LazyLock};

/// A function of one column. `detail` tells it from others with its name.
pub(super) fn unary(
    name: &str,
    detail: impl std::fmt::Debug,
    result: DataType,
    arg: Expr,
    run: impl Fn(&ArrayRef) -> Result<ArrayRef> + Send + Sync + 'static,
) -> Expr {
    let run = move |args: &[Arg], _| run(&args.first().ok_or_else(|| Error::internal("no argument"))?.array);
    Udf::new(name, detail, result, run).call(vec![arg])
}

pub(super) fn binary(
    name: &str,
    result: Ty,
    args: [Expr; 2],
    run: impl Fn(&Arg, &Arg, usize) -> Result<ArrayRef> + Send + Sync + 'static,
) -> Expr {
    let run = move |args: &[Arg], rows| match args {
        [left, right] => run(left, right, rows),
        _ => Err(Error::internal("two arguments are needed")),
    };
    Udf::new(name, (), result.arrow(), run).call(args.into())
}

/// The same bytes under another type.
fn relabeled(array: &dyn Array, data_type: &DataType) -> Result<ArrayRef> {
    Ok(make_array(array.to_data().into_builder().data_type(data_type.clone()).build()?))
}

fn converted(array: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })
        .map_err(|_| Error::new(code::OUT_OF_RANGE, "numeric field overflow"))
}

/// Bytes that are equal for equal values of one type, also for two nulls.
pub fn identity(arg: Expr) -> Expr {
    unary("identity", (), DataType::Binary, arg, |array| {
        let converter = RowConverter::new(vec![SortField::new(array.data_type().clone())])?;
        Ok(Arc::new(converter.convert_columns(std::slice::from_ref(array))?.try_into_binary()?))
    })
}

/// Arrow's cast, for pairs of types on which it agrees with PostgreSQL's.
pub fn convert(arg: Expr, to: DataType) -> Expr {
    unary("convert", (), to.clone(), arg, move |array| converted(array, &to))
}

/// `+`, `-`, `*`, `/` or `%` of integers or floats of type `ty`, or the first three of decimals with a result of type `ty`.
pub fn arithmetic(operator: &'static str, ty: Ty, args: [Expr; 2]) -> Expr {
    let data_type = ty.arrow();
    binary(operator, ty, args, move |left, right, rows| {
        // Arrow divides a float by zero to infinity, where PostgreSQL fails.
        let divides_by_zero = |row| {
            right.value(row) == Value::Float(0.0)
                && left.value(row).float().is_some_and(|dividend| !dividend.is_nan())
        };
        let computed = match operator {
            "+" => arrow::add(left, right),
            "-" => arrow::sub(left, right),
            "*" => arrow::mul(left, right),
            "/" if ty.is_float()
                && (!right.is_scalar || right.value(0) == Value::Float(0.0))
                && (0..rows).any(divides_by_zero) =>
            {
                Err(ArrowError::DivideByZero)
            }
            "/" => arrow::div(left, right),
            _ => arrow::rem(left, right),
        };

        match computed {
            Ok(array) if ty.is_numeric() => relabeled(&array, &data_type),
            Err(ArrowError::ArithmeticOverflow(_)) => fail!(OUT_OF_RANGE, "{ty} out of range"),
            computed => Ok(computed?),
        }
    })
}

/// The number `digits / 10^scale`.
#[derive(Clone, Copy, Debug)]
struct Decimal {
    digits: i128,
    scale: i64,
}

impl Decimal {
    fn to_big(self) -> BigDecimal {
        BigDecimal::new(self.digits.into(), self.scale)
    }

    /// The exponent and the value of its first digit in base 10,000.
    fn first_group(self) -> Option<(i64, u128)> {
        let magnitude = self.digits.unsigned_abs();
        let Some(log) = magnitude.checked_ilog10() else { return Some((0, 0)) };

        let place = (i64::from(log) - self.scale).div_euclid(4);
        let shift = 4 * place + self.scale;
        let group = match power_of_ten(shift) {
            Some(unit) => magnitude / unit,
            None => magnitude.checked_mul(power_of_ten(-shift)?)?,
        };
        Some((place, group))
    }
}

/// `None` for a negative exponent, or one that is too large.
fn power_of_ten(exponent: i64) -> Option<u128> {
    static POWERS: LazyLock<Vec<u128>> =
        LazyLock::new(|| (0..=38).map(|exponent| 10_u128.pow(exponent)).collect());
    POWERS.get(usize::try_from(exponent).ok()?).copied()
}

/// `numeric::divide` without an allocation. `None` for a division by zero, or if 128 bits are not enough.
fn short_quotient(dividend: Decimal, divisor: Decimal) -> Option<i256> {
    // PostgreSQL's scale: at least 16 significant digits, and no fewer decimals than either side has.
    let (dividend_place, dividend_group) = dividend.first_group()?;
    let (divisor_place, divisor_group) = divisor.first_group()?;
    let place = dividend_place - divisor_place - i64::from(dividend_group <= divisor_group);
    let scale = (16 - 4 * place).max(dividend.scale).max(divisor.scale);

    // Half of the divisor is added, so that the quotient is rounded.
    let numerator =
        dividend.digits.unsigned_abs().checked_mul(power_of_ten(scale + divisor.scale - dividend.scale)?)?;
    let denominator = divisor.digits.unsigned_abs();
    let magnitude = numerator.checked_add(denominator / 2)?.checked_div(denominator)?;
    let digits = i128::try_from(magnitude).ok()? * dividend.digits.signum() * divisor.digits.signum();

    let to_stored_scale = i256::from_i128(power_of_ten(numeric::SCALE - scale)? as i128);
    Some(i256::from_i128(digits).wrapping_mul(to_stored_scale))
}

/// Divides two columns of decimals, with big numbers only in the rows that need them. `numeric::wide` turns such a
/// number into the 256 bits of a `Ty::Numeric`.
pub fn quotient(args: [Expr; 2]) -> Expr {
    binary("/", Ty::Numeric, args, |left, right, rows| {
        let digits = |arg: &Arg, row| {
            let array = arg.array.as_primitive::<Decimal128Type>();
            let row = arg.index(row);
            array.is_valid(row).then(|| Decimal { digits: array.value(row), scale: i64::from(array.scale()) })
        };
        let divide = |(left, right): (Decimal, Decimal)| match short_quotient(left, right) {
            Some(quotient) => Ok(quotient),
            None => numeric::wide(&numeric::divide(&left.to_big(), &right.to_big())?)
                .ok_or_else(|| Error::new(code::OUT_OF_RANGE, "numeric field overflow")),
        };

        let quotients =
            (0..rows).map(|row| digits(left, row).zip(digits(right, row)).map(divide).transpose());
        Ok(Arc::new(
            quotients
                .collect::<Result<PrimitiveArray<Decimal256Type>>>()?
                .with_data_type(Ty::Numeric.arrow()),
        ))
    })
}

/// Integers, times `factor`, as the digits of decimals of type `to`.
fn widened(array: &dyn Array, to: Ty, factor: i128) -> Result<ArrayRef> {
    let wide = converted(array, &DataType::Int64)?
        .as_primitive::<Int64Type>()
        .unary::<_, Decimal128Type>(|value| i128::from(value) * factor);
    Ok(Arc::new(wide.with_data_type(to.arrow())))
}

/// Applies `rule` to the microseconds of each timestamp, or of each date's midnight.
fn of_times(array: &dyn Array, rule: impl Fn(i64) -> Result<i64>) -> Result<PrimitiveArray<Int64Type>> {
    match array.as_primitive_opt::<Date32Type>() {
        Some(days) => days.try_unary(|days| rule(crate::values::time::midnight(days.into())?)),
        None => relabeled(array, &DataType::Int64)?.as_primitive::<Int64Type>().try_unary(rule),
    }
}

/// `None` if the cast has no faster form than that of `values::cast`.
pub fn cast(arg: &Expr, from: Ty, to: Ty, zone: Zone) -> Option<Expr> {
    // `digits` gives the precision and scale of an integer or decimal type, and `None` for any other.
    let is_wider =
        from.digits().zip(to.digits()).is_some_and(|((from_digits, from_scale), (to_digits, to_scale))| {
            from_scale <= to_scale && from_digits - from_scale <= to_digits - to_scale
        });
    let is_time = |ty| matches!(ty, Ty::Date | Ty::Timestamp | Ty::Timestamptz);
    let kernel = |run: Box<dyn Fn(&ArrayRef) -> Result<ArrayRef> + Send + Sync>| {
        unary("convert", to, to.arrow(), arg.clone(), run)
    };

    Some(match (from, to) {
        // DataFusion can skip files by a column's bounds only if the cast around the column is its own.
        _ if is_wider && to.is_integer() && arg.as_literal().is_none() => {
            datafusion::logical_expr::cast(arg.clone(), to.arrow())
        }
        (_, Ty::Decimal(_, scale)) if is_wider && from.is_integer() => {
            kernel(Box::new(move |array| widened(array, to, 10_i128.pow(scale.into()))))
        }
        (Ty::Decimal(_, from_scale), Ty::Decimal(_, to_scale)) if is_wider && from_scale == to_scale => {
            kernel(Box::new(move |array| relabeled(array, &to.arrow())))
        }
        // Up to 15 digits fit a double exactly.
        (Ty::Decimal(..), Ty::Decimal(..) | Ty::Numeric)
        | (Ty::Decimal(..=15, _) | Ty::Float4, Ty::Float8) => convert(arg.clone(), to.arrow()),
        (_, Ty::Float8 | Ty::Numeric) if from.is_integer() => convert(arg.clone(), to.arrow()),
        _ if from.is_text() => return super::columns::parsed(arg, to),
        _ if is_time(from) && is_time(to) => kernel(Box::new(move |array| {
            let local = |micros| if from == Ty::Timestamptz { zone.local(micros) } else { micros };
            match to {
                Ty::Date => Ok(Arc::new(
                    of_times(array, |micros| Ok(local(micros)))?
                        .unary::<_, Date32Type>(|micros| days_of(micros) as i32),
                )),
                Ty::Timestamptz => {
                    relabeled(&of_times(array, |micros| Ok(zone.instant(micros)))?, &to.arrow())
                }
                _ => relabeled(&of_times(array, |micros| Ok(local(micros)))?, &to.arrow()),
            }
        })),
        _ => return None,
    })
}

/// `date_trunc`, `extract` or `date_part` of a time of type `ty`, with the result's type.
pub fn of_time(name: &str, unit: Unit, arg: Expr, ty: Ty, zone: Zone) -> (Expr, Ty) {
    // `of_instant` gives the part as an integer with this many decimals, such as 6 for seconds.
    let scale = unit.scale();
    let zone = if ty == Ty::Timestamptz { zone } else { Zone::UTC };
    let result = match name {
        "date_trunc" => ty,
        "extract" => Ty::Decimal(19, scale),
        _ => Ty::Float8,
    };

    let run = move |array: &ArrayRef| match result {
        Ty::Float8 => {
            let parts = of_times(array, |micros| unit.of_instant(micros, zone))?;
            Ok(Arc::new(parts.unary::<_, Float64Type>(|micros| micros as f64 / 10_f64.powi(scale.into())))
                as ArrayRef)
        }
        Ty::Decimal(..) => widened(&of_times(array, |micros| unit.of_instant(micros, zone))?, result, 1),
        _ => relabeled(&of_times(array, |micros| unit.cut(micros, zone))?, &result.arrow()),
    };
    (unary(name, (unit, ty), result.arrow(), arg, run), result)
}

/// Floats that Arrow compares as PostgreSQL does: both zeros are equal, and so are all NaNs, which come after all numbers.
pub fn float_key(arg: Expr, ty: Ty) -> Expr {
    unary("float_key", (), ty.arrow(), arg, move |array| {
        // Adding zero turns -0 into 0.
        Ok(match array.as_primitive_opt::<Float32Type>() {
            Some(array) => {
                Arc::new(array.unary::<_, Float32Type>(|value| unsigned_nan(f64::from(value) + 0.0) as f32))
            }
            None => Arc::new(
                array
                    .as_primitive::<Float64Type>()
                    .unary::<_, Float64Type>(|value| unsigned_nan(value + 0.0)),
            ),
        })
    })
}

/// For a `double precision`, a `bigint` that is ordered as PostgreSQL orders it.
pub fn float_rank(arg: Expr) -> Expr {
    unary("float_rank", (), DataType::Int64, arg, |array| {
        Ok(Arc::new(array.as_primitive::<Float64Type>().unary::<_, Int64Type>(order::float_rank)))
    })
}

/// The float of type `ty` that has this `float_rank`.
pub fn float_of_rank(arg: Expr, ty: Ty) -> Expr {
    unary("float_of_rank", (), ty.arrow(), arg, move |array| {
        let float = |rank| f64::from_bits(flipped(rank).cast_unsigned());
        let array = array.as_primitive::<Int64Type>().unary::<_, Float64Type>(float);
        Ok(cast_with_options(&array, &ty.arrow(), &CastOptions::default())?)
    })
}

/// The name of the call that `to_json` makes. By it the planner finds the struct inside, to read a single field.
pub const TO_JSON: &str = "nested_to_json";

/// A table's struct or map as `jsonb`, or a list of them as `jsonb[]`.
pub fn to_json(arg: Expr, ty: Ty, zone: Zone) -> Expr {
    unary(TO_JSON, (), ty.arrow(), arg, move |array| {
        let json_at = |array: &dyn Array, row| {
            Value::from(array.is_valid(row).then(|| json::of_arrow(array, row, zone)))
        };
        let row = |row| match array.as_list_opt::<i32>().filter(|_| ty != Ty::Jsonb && array.is_valid(row)) {
            Some(list) => {
                Value::range(list.offsets(), row).map(|index| json_at(list.values(), index)).collect()
            }
            None => json_at(array, row),
        };
        array_of(ty, &Vec::from_iter((0..array.len()).map(row)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_short_quotient_is_the_long_one() {
        let numbers = [
            (0, 2),
            (1, 0),
            (-1, 3),
            (3, 0),
            (9_999, 0),
            (10_000, 1),
            (-123_456_789_012, 2),
            (7, 9),
            (1_005, 3),
            (2, 0),
        ]
        .map(|(digits, scale)| Decimal { digits, scale });
        for (left, right) in
            numbers.iter().flat_map(|left| numbers.iter().skip(1).map(move |right| (*left, *right)))
        {
            let long = numeric::divide(&left.to_big(), &right.to_big()).unwrap();
            assert!(
                short_quotient(left, right).is_none_or(|short| Some(short) == numeric::wide(&long)),
                "{left:?} / {right:?}"
            );
        }
        let one = Decimal { digits: 100, scale: 2 };
        let whole = |digits| Decimal { digits, scale: 0 };
        assert!(short_quotient(one, whole(3)).is_some() && short_quotient(whole(1), whole(0)).is_none());
    }
}
