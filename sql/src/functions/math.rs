//! Functions of numbers.
//!
//! Each entry is `name|alias(arguments) result` and the rule for one row, in which `call.int(1)` is the second argument. `a|b`
//! are alternative types, and `?` marks an optional argument. The result `same` has the first argument's type, and `rounded` is
//! a decimal whose scale is the second argument, or else 0.
//! A missing argument reads as 0.

use super::{Call, FunctionTable, ok};
use crate::error::{Error, Result, code, fail};
use crate::values::{Value, number_template, numeric, powers};
use bigdecimal::{BigDecimal, FromPrimitive, RoundingMode, Signed};
use ring::rand::{SystemRandom, generate};

pub(super) const ALL: FunctionTable = &[
    ("+(numeric, numeric) numeric", |call| ok(&*call.numeric(0) + &*call.numeric(1))),
    ("-(numeric, numeric) numeric", |call| ok(&*call.numeric(0) - &*call.numeric(1))),
    ("*(numeric, numeric) numeric", |call| ok(&*call.numeric(0) * &*call.numeric(1))),
    ("/(numeric, numeric) numeric", |call| ok(numeric::divide(&call.numeric(0), &call.numeric(1))?)),
    ("%(numeric, numeric) numeric", |call| ok(numeric::remainder(&call.numeric(0), &call.numeric(1))?)),
    ("div(numeric, numeric) numeric", |call| ok(numeric::quotient(&call.numeric(0), &call.numeric(1), 0)?)),
    ("-(int2|int4|int8) same", |call| or_overflow(call.int(0).checked_neg())),
    ("-(float8|float4) same", |call| ok(-call.float(0))),
    ("-(numeric) same", |call| ok(-&*call.numeric(0))),
    ("&(int4, int4) int4", |call| ok(call.int(0) & call.int(1))),
    ("&(int8, int8) int8", |call| ok(call.int(0) & call.int(1))),
    ("|(int4, int4) int4", |call| ok(call.int(0) | call.int(1))),
    ("|(int8, int8) int8", |call| ok(call.int(0) | call.int(1))),
    ("#(int4, int4) int4", |call| ok(call.int(0) ^ call.int(1))),
    ("#(int8, int8) int8", |call| ok(call.int(0) ^ call.int(1))),
    ("~(int2|int4|int8) same", |call| ok(!call.int(0))),
    ("<<(int4, int4) int4", |call| ok((call.int(0) as i32).wrapping_shl(call.int(1) as u32))),
    ("<<(int8, int4) int8", |call| ok(call.int(0).wrapping_shl(call.int(1) as u32))),
    (">>(int4, int4) int4", |call| ok((call.int(0) as i32).wrapping_shr(call.int(1) as u32))),
    (">>(int8, int4) int8", |call| ok(call.int(0).wrapping_shr(call.int(1) as u32))),
    ("abs(float8|float4) same", |call| ok(call.float(0).abs())),
    ("abs(int2|int4|int8) same", |call| or_overflow(call.int(0).checked_abs())),
    ("abs(numeric) same", |call| ok(call.numeric(0).abs())),
    ("sign(float8) float8", |call| {
        ok(if call.float(0) == 0.0 || call.float(0).is_nan() { 0.0 } else { call.float(0).signum() })
    }),
    ("sign(numeric) rounded", |call| ok(call.numeric(0).signum())),
    ("round(float8) float8", |call| ok(call.float(0).round_ties_even())),
    ("round(numeric, int4?) rounded", |call| ok(numeric::rounded(&call.numeric(0), call.int(1)))),
    // PostgreSQL lacks this one, but fractions in JSON records become columns of doubles, so everybody tries it.
    ("round(float8, int4) rounded", |call| {
        ok(numeric::rounded(&numeric::of_float(call.float(0), numeric::DOUBLE_DIGITS)?, call.int(1)))
    }),
    ("trunc(float8) float8", |call| ok(call.float(0).trunc())),
    ("trunc(numeric, int4?) rounded", |call| {
        ok(call.numeric(0).with_scale_round(call.int(1).clamp(-100, 100), RoundingMode::Down))
    }),
    ("floor(float8) float8", |call| ok(call.float(0).floor())),
    ("floor(numeric) rounded", |call| ok(call.numeric(0).with_scale_round(0, RoundingMode::Floor))),
    ("ceil|ceiling(float8) float8", |call| ok(call.float(0).ceil())),
    ("ceil|ceiling(numeric) rounded", |call| ok(call.numeric(0).with_scale_round(0, RoundingMode::Ceiling))),
    ("sqrt(float8) float8", |call| via_double(call, "square root", |number, _| number.sqrt())),
    ("cbrt(float8) float8", |call| ok(call.float(0).cbrt())),
    ("exp(float8) float8", |call| via_double(call, "exponential", |number, _| number.exp())),
    ("ln(float8) float8", |call| via_double(call, "logarithm", |number, _| number.ln())),
    ("log|log10(float8) float8", |call| via_double(call, "logarithm", |number, _| number.log10())),
    ("sqrt(numeric) numeric", |call| ok(powers::sqrt(&call.numeric(0))?)),
    ("exp(numeric) numeric", |call| ok(powers::exp(&call.numeric(0))?)),
    ("ln(numeric) numeric", |call| ok(powers::ln(&call.numeric(0))?)),
    ("log|log10(numeric) numeric", |call| ok(powers::log(&10.into(), &call.numeric(0))?)),
    ("log(numeric, numeric) numeric", |call| ok(powers::log(&call.numeric(0), &call.numeric(1))?)),
    ("power|pow(float8, float8) float8", |call| via_double(call, "power", f64::powf)),
    ("power|pow(numeric, numeric) numeric", |call| ok(powers::power(&call.numeric(0), &call.numeric(1))?)),
    ("pi() float8", |_| ok(std::f64::consts::PI)),
    ("degrees(float8) float8", |call| ok(call.float(0).to_degrees())),
    ("radians(float8) float8", |call| ok(call.float(0).to_radians())),
    ("sin(float8) float8", |call| ok(call.float(0).sin())),
    ("cos(float8) float8", |call| ok(call.float(0).cos())),
    ("tan(float8) float8", |call| ok(call.float(0).tan())),
    ("cot(float8) float8", |call| ok(call.float(0).tan().recip())),
    ("asin(float8) float8", |call| via_double(call, "inverse sine", |number, _| number.asin())),
    ("acos(float8) float8", |call| via_double(call, "inverse cosine", |number, _| number.acos())),
    ("atan(float8) float8", |call| ok(call.float(0).atan())),
    ("atan2(float8, float8) float8", |call| ok(call.float(0).atan2(call.float(1)))),
    ("width_bucket(float8, float8, float8, int4) int4", width_bucket),
    ("width_bucket(numeric, numeric, numeric, int4) int4", exact_bucket),
    ("random() float8 volatile", |_| {
        let bytes = generate(&SystemRandom::new()).map_err(Error::internal)?.expose();

        // A double has 53 bits of precision.
        ok((u64::from_le_bytes(bytes) >> 11) as f64 / (1_u64 << 53) as f64)
    }),
    ("gen_random_uuid() uuid volatile", |_| {
        let random = u128::from_le_bytes(generate(&SystemRandom::new()).map_err(Error::internal)?.expose());

        // Version 4 and variant 2 of RFC 9562.
        let marked = random & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62;
        ok(crate::values::text::uuid(&format!("{marked:032x}")))
    }),
    ("to_char(numeric, text) text", |call| ok(number_template::print(&call.numeric(0), call.text(1), None)?)),
    ("to_char(int8, text) text", |call| ok(number_template::print(&call.int(0).into(), call.text(1), None)?)),
    ("to_char(float8|float4, text) text", |call| {
        let digits = if call.ty(0).length() == 4 { numeric::REAL_DIGITS } else { numeric::DOUBLE_DIGITS };
        let exact = BigDecimal::from_f64(call.float(0))
            .ok_or_else(|| Error::unsupported("to_char of NaN or infinity"))?;
        ok(number_template::print(&exact, call.text(1), Some(digits))?)
    }),
    ("to_number(text, text) numeric", |call| match call.text(1) {
        "" => Ok(Value::Null),
        template => ok(number_template::read(call.text(0), template)?),
    }),
];

/// The result of a checked operation on integers.
fn or_overflow(value: Option<i64>) -> Result<Value<'static>> {
    value.map(Value::Int).ok_or_else(|| Error::new(code::OUT_OF_RANGE, "bigint out of range"))
}

/// A function of one or two doubles.
fn via_double(call: &Call<'_>, name: &str, rule: fn(f64, f64) -> f64) -> Result<Value<'static>> {
    let [first, second] = [0, 1].map(|index| call.float(index));
    match rule(first, second) {
        value if !value.is_finite() && first.is_finite() && second.is_finite() => {
            fail!(OUT_OF_RANGE, "the {name} of {first} is undefined or out of range")
        }
        value => ok(value),
    }
}

/// Exact, because a double would put some values at a bound into the bucket before it.
fn exact_bucket(call: &Call<'_>) -> Result<Value<'static>> {
    let [value, low, high] = [0, 1, 2].map(|index| call.numeric(index).into_owned());
    if call.int(3) < 1 || low == high {
        fail!(BAD_ARGUMENT, "width_bucket needs a count above zero, and two different bounds");
    }

    let above = (value - &low) * (&high - &low).signum();
    let passed = numeric::quotient(&(&above * call.int(3)), &(high - low).abs(), 0)?;
    ok(if above.is_negative() { 0 } else { (numeric::to_float(&passed) as i64).min(call.int(3)) + 1 })
}

fn width_bucket(call: &Call<'_>) -> Result<Value<'static>> {
    let value = call.float(0);
    let low = call.float(1);
    let high = call.float(2);
    let count = call.int(3) as f64;
    if count < 1.0 || low == high {
        fail!(BAD_ARGUMENT, "width_bucket needs a count above zero, and two different bounds");
    }

    // Values outside of the bounds are in the buckets 0 and `count + 1`.
    let is_past = if low < high { value >= high } else { value <= high };
    ok(((value - low) / (high - low) * count).floor().clamp(-1.0, if is_past { count } else { count - 1.0 })
        as i64
        + 1)
}
