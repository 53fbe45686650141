//! Exact numbers, and PostgreSQL's rule for the digits of a quotient.
//!
//! A `numeric` without a scale is held with 38 digits before the point and `SCALE` after it, so that DataFusion can sort, join and
//! sum it as an integer. It is printed without zeros at its end.

use super::Ty;
use crate::error::{Error, Result, code, fail};
use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, RoundingMode, ToPrimitive, Zero};
use datafusion::arrow::datatypes::i256;

pub const SCALE: i64 = 32;
const WHOLE_DIGITS_MAX: i64 = 38;
/// A number as text has no more characters, and no larger exponent, because computing takes time by its digits.
const DIGITS_MAX: usize = 1_000;

pub fn rounded(v: &BigDecimal, scale: i64) -> BigDecimal {
    v.with_scale_round(scale.clamp(-100, 100), RoundingMode::HalfUp)
}

/// The digits before the point. For a small fraction, the zeros after it as a negative number.
fn whole_digits(v: &BigDecimal) -> i64 {
    if v.is_zero() { 0 } else { v.digits() as i64 - v.fractional_digit_count() }
}

pub fn unscaled(v: &BigDecimal, precision: u8, scale: u8) -> Option<i128> {
    let digits = rounded(v, scale.into()).into_bigint_and_scale().0.to_i128()?;
    (digits.unsigned_abs() < 10_u128.pow(precision.into())).then_some(digits)
}

pub fn wide(v: &BigDecimal) -> Option<i256> {
    let digits =
        rounded(Some(v).filter(|v| whole_digits(v) <= WHOLE_DIGITS_MAX)?, SCALE).into_bigint_and_scale().0;
    let mut bytes = [if digits.sign() == Sign::Minus { 255 } else { 0 }; 32];
    bytes.iter_mut().zip(digits.to_signed_bytes_le()).for_each(|(to, byte)| *to = byte);
    Some(i256::from_le_bytes(bytes))
}

pub fn of_wide(v: i256) -> BigDecimal {
    let short = BigDecimal::new(BigInt::from_signed_bytes_le(&v.to_le_bytes()), SCALE).normalized();
    if short.fractional_digit_count() < 0 { short.with_scale(0) } else { short }
}

pub fn parse(text: &str) -> Result<BigDecimal> {
    let wrong = || Error::new(code::BAD_TEXT, format!("invalid input syntax for type numeric: \"{text}\""));
    let v: BigDecimal = Some(text.trim())
        .filter(|text| text.len() <= DIGITS_MAX)
        .and_then(|text| text.parse().ok())
        .ok_or_else(wrong)?;
    match v.fractional_digit_count() {
        scale if scale.unsigned_abs() > DIGITS_MAX as u64 => fail!(OUT_OF_RANGE, "numeric field overflow"),
        ..0 => Ok(v.with_scale(0)),
        _ => Ok(v),
    }
}

/// The narrowest type that shows the number with its own scale.
pub fn type_of(v: &BigDecimal) -> Ty {
    let scale = v.fractional_digit_count().max(0);
    match whole_digits(v).max(1) + scale {
        precision @ ..=38 => Ty::Decimal(precision as u8, scale as u8),
        _ => Ty::Numeric,
    }
}

/// With as many digits as PostgreSQL takes of a float: 15 of a double, 6 of a real.
pub fn of_float(v: f64, digits: usize) -> Result<BigDecimal> {
    if !v.is_finite() {
        fail!(UNSUPPORTED, "cannot convert {v} to numeric");
    }
    Ok(parse(&format!("{v:.*e}", digits - 1))?.normalized())
}

pub fn to_float(v: &BigDecimal) -> f64 {
    v.to_scientific_notation().parse().unwrap_or(f64::NAN)
}

/// The place and the value of the first digit in base 10,000.
pub fn first_group(v: &BigDecimal) -> (i64, i64) {
    if v.is_zero() {
        return (0, 0);
    }
    let place = (whole_digits(v) - 1).div_euclid(4);
    let group = v.abs().with_scale_round(-4 * place, RoundingMode::Down).into_bigint_and_scale().0;
    (place, group.to_i64().unwrap_or(0))
}

/// `a / b` at a scale, cut off toward zero.
pub fn quotient(a: &BigDecimal, b: &BigDecimal, scale: i64) -> Result<BigDecimal> {
    if b.is_zero() {
        fail!(DIVISION_BY_ZERO, "division by zero");
    }
    let (divisor, divisor_scale) = b.as_bigint_and_scale();
    let dividend = a.with_scale_round(scale + divisor_scale, RoundingMode::Down).into_bigint_and_scale().0;
    Ok(BigDecimal::new(dividend / divisor.as_ref(), scale))
}

/// With at least 16 significant digits, and no fewer decimals than either has.
pub fn divide(a: &BigDecimal, b: &BigDecimal) -> Result<BigDecimal> {
    let ((a_place, a_group), (b_place, b_group)) = (first_group(a), first_group(b));
    let place = a_place - b_place - i64::from(a_group <= b_group);
    let scale =
        (16 - 4 * place).max(a.fractional_digit_count()).max(b.fractional_digit_count()).clamp(0, SCALE);
    Ok(rounded(&quotient(a, b, scale + 1)?, scale))
}

pub fn remainder(a: &BigDecimal, b: &BigDecimal) -> Result<BigDecimal> {
    Ok(a - quotient(a, b, 0)? * b)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotients_have_postgresqls_digits() {
        let divided = |a, b| divide(&parse(a).unwrap(), &parse(b).unwrap()).unwrap().to_plain_string();
        assert_eq!(divided("1", "3"), "0.33333333333333333333");
        assert_eq!(divided("-20", "3.0"), "-6.6666666666666667");
        assert_eq!(divided("123456789012", "7"), "17636684144.57142857");
    }

    #[test]
    fn a_wide_number_comes_back_without_its_last_zeros() {
        for (given, back) in [("-2.500", "-2.5"), ("1e3", "1000"), ("0.0", "0")] {
            assert_eq!(of_wide(wide(&parse(given).unwrap()).unwrap()).to_plain_string(), back);
        }
        assert!(wide(&parse("1e38").unwrap()).is_none() && parse("1e999999999").is_err());
    }
}
