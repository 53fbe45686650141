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
/// The significant digits that PostgreSQL takes of a float.
pub const DOUBLE_DIGITS: usize = 15;
pub const REAL_DIGITS: usize = 6;
const WHOLE_DIGITS_MAX: i64 = 38;
/// A number as text has no more characters, and no larger exponent, because computing takes time by its digits.
const DIGITS_MAX: usize = 1_000;

pub fn rounded(number: &BigDecimal, scale: i64) -> BigDecimal {
    number.with_scale_round(scale.clamp(-100, 100), RoundingMode::HalfUp)
}

/// The digits before the point. For a small fraction, the zeros after it as a negative number.
pub fn whole_digits(number: &BigDecimal) -> i64 {
    if number.is_zero() { 0 } else { number.digits() as i64 - number.fractional_digit_count() }
}

/// The integer that Arrow holds for a decimal of this type. `None` if it does not fit.
pub fn unscaled(number: &BigDecimal, precision: u8, scale: u8) -> Option<i128> {
    let digits = rounded(number, scale.into()).into_bigint_and_scale().0.to_i128()?;
    (digits.unsigned_abs() < 10_u128.pow(precision.into())).then_some(digits)
}

/// The integer that Arrow holds for a `numeric` without a scale. `None` if it does not fit.
pub fn wide(number: &BigDecimal) -> Option<i256> {
    let digits = rounded(Some(number).filter(|number| whole_digits(number) <= WHOLE_DIGITS_MAX)?, SCALE)
        .into_bigint_and_scale()
        .0;

    // Filled with the sign, as two's complement wants.
    let mut bytes = [if digits.sign() == Sign::Minus { 255 } else { 0 }; 32];
    bytes.iter_mut().zip(digits.to_signed_bytes_le()).for_each(|(target, byte)| *target = byte);
    Some(i256::from_le_bytes(bytes))
}

pub fn of_wide(number: i256) -> BigDecimal {
    let short = BigDecimal::new(BigInt::from_signed_bytes_le(&number.to_le_bytes()), SCALE).normalized();
    if short.fractional_digit_count() < 0 { short.with_scale(0) } else { short }
}

pub fn parse(text: &str) -> Result<BigDecimal> {
    let invalid = || Error::new(code::BAD_TEXT, format!("invalid input syntax for type numeric: \"{text}\""));
    let number: BigDecimal = Some(text.trim())
        .filter(|text| text.len() <= DIGITS_MAX)
        .and_then(|text| text.parse().ok())
        .ok_or_else(invalid)?;

    match number.fractional_digit_count() {
        scale if scale.unsigned_abs() > DIGITS_MAX as u64 => fail!(OUT_OF_RANGE, "numeric field overflow"),
        ..0 => Ok(number.with_scale(0)),
        _ => Ok(number),
    }
}

/// The narrowest type that shows the number with its own scale.
pub fn type_of(number: &BigDecimal) -> Ty {
    let scale = number.fractional_digit_count().max(0);
    match whole_digits(number).max(1) + scale {
        precision @ ..=38 => Ty::Decimal(precision as u8, scale as u8),
        _ => Ty::Numeric,
    }
}

/// A float with so many significant digits.
pub fn of_float(number: f64, digits: usize) -> Result<BigDecimal> {
    if !number.is_finite() {
        fail!(UNSUPPORTED, "cannot convert {number} to numeric");
    }
    Ok(parse(&format!("{number:.*e}", digits - 1))?.normalized())
}

pub fn to_float(number: &BigDecimal) -> f64 {
    number.to_scientific_notation().parse().unwrap_or(f64::NAN)
}

/// The first digit of a number in base 10,000, in which PostgreSQL computes.
pub struct LeadingGroup {
    /// Its exponent.
    pub place: i64,
    value: i64,
}

pub fn first_group(number: &BigDecimal) -> LeadingGroup {
    if number.is_zero() {
        return LeadingGroup { place: 0, value: 0 };
    }

    let place = (whole_digits(number) - 1).div_euclid(4);
    let group = number.abs().with_scale_round(-4 * place, RoundingMode::Down).into_bigint_and_scale().0;
    LeadingGroup { place, value: group.to_i64().unwrap_or(0) }
}

/// The quotient at a scale, cut off toward zero.
pub fn quotient(dividend: &BigDecimal, divisor: &BigDecimal, scale: i64) -> Result<BigDecimal> {
    if divisor.is_zero() {
        fail!(DIVISION_BY_ZERO, "division by zero");
    }

    let (divisor_digits, divisor_scale) = divisor.as_bigint_and_scale();
    let dividend_digits =
        dividend.with_scale_round(scale + divisor_scale, RoundingMode::Down).into_bigint_and_scale().0;
    Ok(BigDecimal::new(dividend_digits / divisor_digits.as_ref(), scale))
}

/// With at least 16 significant digits, and no fewer decimals than either has.
pub fn divide(dividend: &BigDecimal, divisor: &BigDecimal) -> Result<BigDecimal> {
    // The guess at the quotient's size of PostgreSQL's `select_div_scale`.
    let dividend_group = first_group(dividend);
    let divisor_group = first_group(divisor);
    let place =
        dividend_group.place - divisor_group.place - i64::from(dividend_group.value <= divisor_group.value);
    let scale = (16 - 4 * place)
        .max(dividend.fractional_digit_count())
        .max(divisor.fractional_digit_count())
        .clamp(0, SCALE);

    Ok(rounded(&quotient(dividend, divisor, scale + 1)?, scale))
}

pub fn remainder(dividend: &BigDecimal, divisor: &BigDecimal) -> Result<BigDecimal> {
    Ok(dividend - quotient(dividend, divisor, 0)? * divisor)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotients_have_postgresqls_digits() {
        let divided = |dividend, divisor| {
            divide(&parse(dividend).unwrap(), &parse(divisor).unwrap()).unwrap().to_plain_string()
        };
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
