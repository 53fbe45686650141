//! Functions of numbers. Roots, powers and logarithms of `numeric` are computed as doubles, and so have 15 digits.

use super::{Call, Table, ok};
use crate::error::{Error, Result, code, fail};
use crate::values::{Value, numeric, template};
use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive};
use ring::rand::{SystemRandom, generate};

#[rustfmt::skip]
pub(super) const ALL: Table = &[
    ("+(numeric, numeric) numeric", |c| ok(&*c.numeric(0) + &*c.numeric(1))),
    ("-(numeric, numeric) numeric", |c| ok(&*c.numeric(0) - &*c.numeric(1))),
    ("*(numeric, numeric) numeric", |c| ok(&*c.numeric(0) * &*c.numeric(1))),
    ("/(numeric, numeric) numeric", |c| ok(numeric::divide(&c.numeric(0), &c.numeric(1))?)),
    ("%(numeric, numeric) numeric", |c| ok(numeric::remainder(&c.numeric(0), &c.numeric(1))?)),
    ("div(numeric, numeric) numeric", |c| ok(numeric::quotient(&c.numeric(0), &c.numeric(1), 0)?)),
    ("-(int2|int4|int8) same", |c| whole(c.int(0).checked_neg())),
    ("-(float8|float4) same", |c| ok(-c.float(0))),
    ("-(numeric) same", |c| ok(-&*c.numeric(0))),
    ("&(int4, int4) int4", |c| ok(c.int(0) & c.int(1))),
    ("&(int8, int8) int8", |c| ok(c.int(0) & c.int(1))),
    ("|(int4, int4) int4", |c| ok(c.int(0) | c.int(1))),
    ("|(int8, int8) int8", |c| ok(c.int(0) | c.int(1))),
    ("#(int4, int4) int4", |c| ok(c.int(0) ^ c.int(1))),
    ("#(int8, int8) int8", |c| ok(c.int(0) ^ c.int(1))),
    ("~(int2|int4|int8) same", |c| ok(!c.int(0))),
    ("<<(int4, int4) int4", |c| ok((c.int(0) as i32).wrapping_shl(c.int(1) as u32))),
    ("<<(int8, int4) int8", |c| ok(c.int(0).wrapping_shl(c.int(1) as u32))),
    (">>(int4|int8, int4) same", |c| ok(c.int(0).wrapping_shr(c.int(1) as u32))),
    ("abs(float8|float4) same", |c| ok(c.float(0).abs())),
    ("abs(int2|int4|int8) same", |c| whole(c.int(0).checked_abs())),
    ("abs(numeric) same", |c| ok(c.numeric(0).abs())),
    ("sign(float8) float8", |c| ok(if c.float(0) == 0.0 { 0.0 } else { c.float(0).signum() })),
    ("sign(numeric) rounded", |c| ok(c.numeric(0).signum())),
    ("round(float8) float8", |c| ok(c.float(0).round_ties_even())),
    ("round(numeric, int4?) rounded", |c| ok(numeric::rounded(&c.numeric(0), c.int(1)))),
    // PostgreSQL lacks this one, but inferred columns are doubles, so everybody tries it.
    ("round(float8, int4) rounded", |c| ok(numeric::rounded(&numeric::of_float(c.float(0), 15)?, c.int(1)))),
    ("trunc(float8) float8", |c| ok(c.float(0).trunc())),
    ("trunc(numeric, int4?) rounded", |c| ok(c.numeric(0).with_scale_round(c.int(1).clamp(-100, 100), RoundingMode::Down))),
    ("floor(float8) float8", |c| ok(c.float(0).floor())),
    ("floor(numeric) rounded", |c| ok(c.numeric(0).with_scale_round(0, RoundingMode::Floor))),
    ("ceil|ceiling(float8) float8", |c| ok(c.float(0).ceil())),
    ("ceil|ceiling(numeric) rounded", |c| ok(c.numeric(0).with_scale_round(0, RoundingMode::Ceiling))),
    ("sqrt(float8|numeric) anyelement", |c| real(c, "square root", |x, _| x.sqrt())),
    ("cbrt(float8) float8", |c| ok(c.float(0).cbrt())),
    ("exp(float8|numeric) anyelement", |c| real(c, "exponential", |x, _| x.exp())),
    ("ln(float8|numeric) anyelement", |c| real(c, "logarithm", |x, _| x.ln())),
    ("log|log10(float8|numeric) anyelement", |c| real(c, "logarithm", |x, _| x.log10())),
    ("log(numeric, numeric) numeric", |c| real(c, "logarithm", |base, x| x.log(base))),
    ("power|pow(float8, float8) float8", |c| real(c, "power", f64::powf)),
    ("power|pow(numeric, numeric) numeric", power),
    ("pi() float8", |_| ok(std::f64::consts::PI)),
    ("degrees(float8) float8", |c| ok(c.float(0).to_degrees())),
    ("radians(float8) float8", |c| ok(c.float(0).to_radians())),
    ("sin(float8) float8", |c| ok(c.float(0).sin())),
    ("cos(float8) float8", |c| ok(c.float(0).cos())),
    ("tan(float8) float8", |c| ok(c.float(0).tan())),
    ("cot(float8) float8", |c| ok(c.float(0).tan().recip())),
    ("asin(float8) float8", |c| real(c, "inverse sine", |x, _| x.asin())),
    ("acos(float8) float8", |c| real(c, "inverse cosine", |x, _| x.acos())),
    ("atan(float8) float8", |c| ok(c.float(0).atan())),
    ("atan2(float8, float8) float8", |c| ok(c.float(0).atan2(c.float(1)))),
    ("width_bucket(float8, float8, float8, int4) int4", width_bucket),
    ("random() float8 volatile", |_| {
        let bytes = generate(&SystemRandom::new()).map_err(Error::internal)?.expose();
        ok((u64::from_le_bytes(bytes) >> 11) as f64 / (1_u64 << 53) as f64)
    }),
    ("to_char(numeric, text) text", |c| ok(template::of_number(&c.numeric(0), c.text(1))?)),
    ("to_char(float8, text) text", |c| ok(template::of_number(&numeric::of_float(c.float(0), 15)?, c.text(1))?)),
];

fn whole(v: Option<i64>) -> Result<Value<'static>> {
    v.map(Value::Int).ok_or_else(|| Error::new(code::OUT_OF_RANGE, "bigint out of range"))
}

/// A function of one or two doubles or numerics, with a result of the same kind.
fn real(c: &Call<'_>, name: &str, rule: fn(f64, f64) -> f64) -> Result<Value<'static>> {
    let [x, y] = [0, 1].map(|n| c.value(n).float().unwrap_or_else(|| numeric::to_float(&c.numeric(n))));
    match rule(x, y) {
        v if !v.is_finite() && x.is_finite() && y.is_finite() => {
            fail!(OUT_OF_RANGE, "the {name} of {x} is undefined or out of range")
        }
        v if c.ty(0).is_numeric() => ok(numeric::of_float(v, 15)?),
        v => ok(v),
    }
}

fn power(c: &Call<'_>) -> Result<Value<'static>> {
    match c.numeric(1).to_u8().filter(|n| *n <= 16 && c.numeric(1).is_integer()) {
        Some(n) => ok((0..n).fold(BigDecimal::from(1), |product, _| product * &*c.numeric(0))),
        None => real(c, "power", f64::powf),
    }
}

fn width_bucket(c: &Call<'_>) -> Result<Value<'static>> {
    let (v, low, high, count) = (c.float(0), c.float(1), c.float(2), c.int(3) as f64);
    if count < 1.0 || low == high {
        fail!(BAD_ARGUMENT, "width_bucket needs a count above zero, and two different bounds");
    }
    ok(((v - low) * count / (high - low)).floor().clamp(-1.0, count) as i64 + 1)
}
