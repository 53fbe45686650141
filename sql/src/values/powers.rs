//! Roots, powers and logarithms of `numeric`, with PostgreSQL's digits: about 16 significant ones, all before the point, and no
//! fewer decimals than an argument has.

use super::numeric::{self, SCALE};
use crate::error::{Result, fail};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, FromPrimitive, One, Signed, ToPrimitive, Zero};
use std::f64::consts::LOG10_E;

const SIGNIFICANT_DIGITS: i64 = 16;
/// The digits of intermediate results: more than the 70 that a `numeric` can have.
const WORKING_DIGITS: u32 = 80;
/// The bits after the point while a series is summed.
const BITS: usize = 300;
/// Beyond this, `exp` has more than 38 digits before the point, or none in the first 32 after it.
const EXPONENT_MAX: f64 = 200.0;
/// Up to this whole exponent, a power is multiplied out.
const EXACT_EXPONENT_MAX: u32 = 256;

/// Rounds a result whose first digit is about `place` digits before the point.
fn rounded(result: &BigDecimal, place: i64, arguments: &[&BigDecimal]) -> BigDecimal {
    let scales = arguments.iter().map(|argument| argument.fractional_digit_count());
    numeric::rounded(result, scales.fold(SIGNIFICANT_DIGITS - place, i64::max).clamp(0, SCALE))
}

fn precise_exp(exponent: &BigDecimal) -> Result<BigDecimal> {
    // The series is short for a small argument, so that is halved, and the sum squared as often.
    const HALVINGS: usize = 20;
    match numeric::to_float(exponent) {
        large if large > EXPONENT_MAX => fail!(OUT_OF_RANGE, "value overflows numeric format"),
        small if small < -EXPONENT_MAX => return Ok(BigDecimal::zero()),
        _ => {}
    }

    let unit = BigInt::from(10).pow(WORKING_DIGITS);
    let (digits, _) = exponent.abs().with_scale(WORKING_DIGITS.into()).into_bigint_and_scale();
    let small = (digits << (BITS - HALVINGS)) / &unit;

    let mut term = BigInt::one() << BITS;
    let mut sum = BigInt::zero();
    let mut index = 0_u32;
    while !term.is_zero() {
        sum += &term;
        index += 1;
        term = ((term * &small) >> BITS) / index;
    }
    for _ in 0..HALVINGS {
        sum = (&sum * &sum) >> BITS;
    }

    let result = BigDecimal::new((sum * unit) >> BITS, WORKING_DIGITS.into());
    if exponent.is_negative() {
        numeric::quotient(&BigDecimal::one(), &result, (2 * WORKING_DIGITS).into())
    } else {
        Ok(result)
    }
}

/// Corrects the logarithm of a double by Halley's method, each step of which triples the right digits.
fn precise_ln(number: &BigDecimal) -> Result<BigDecimal> {
    let Some(mut guess) = BigDecimal::from_f64(numeric::to_float(number).ln()) else {
        fail!(BAD_LOGARITHM, "cannot take logarithm of zero or of a negative number");
    };

    for _ in 0..2 {
        let reached = precise_exp(&guess)?;
        guess +=
            numeric::quotient(&(number - &reached).double(), &(number + &reached), WORKING_DIGITS.into())?;
    }
    Ok(guess)
}

/// PostgreSQL's guess at the place of a logarithm's first digit.
fn place_of_ln(number: &BigDecimal) -> i64 {
    let float = numeric::to_float(number);
    match number - BigDecimal::one() {
        distance if distance.is_zero() => 0,
        distance if (0.9..=1.1).contains(&float) => numeric::whole_digits(&distance) - 1,
        _ => float.ln().abs().log10() as i64,
    }
}

pub fn exp(exponent: &BigDecimal) -> Result<BigDecimal> {
    let place = (numeric::to_float(exponent) * LOG10_E) as i32;
    Ok(rounded(&precise_exp(exponent)?, place.into(), &[exponent]))
}

pub fn ln(number: &BigDecimal) -> Result<BigDecimal> {
    Ok(rounded(&precise_ln(number)?, place_of_ln(number), &[number]))
}

pub fn log(base: &BigDecimal, number: &BigDecimal) -> Result<BigDecimal> {
    let result = numeric::quotient(&precise_ln(number)?, &precise_ln(base)?, WORKING_DIGITS.into())?;
    Ok(rounded(&result, place_of_ln(number) - place_of_ln(base), &[base, number]))
}

/// The square root, cut off after more decimals than any `numeric` has.
pub fn precise_sqrt(number: &BigDecimal) -> Result<BigDecimal> {
    if number.is_negative() {
        fail!(BAD_POWER, "cannot take square root of a negative number");
    }

    let (digits, _) = number.with_scale(2 * (SCALE + 1)).into_bigint_and_scale();
    Ok(BigDecimal::new(digits.sqrt(), SCALE + 1))
}

pub fn sqrt(number: &BigDecimal) -> Result<BigDecimal> {
    Ok(rounded(&precise_sqrt(number)?, 2 * numeric::first_group(number).place + 1, &[number]))
}

pub fn power(base: &BigDecimal, exponent: &BigDecimal) -> Result<BigDecimal> {
    if (base.is_zero() && exponent.is_negative()) || (base.is_negative() && !exponent.is_integer()) {
        fail!(BAD_POWER, "{base} raised to the power {exponent} is undefined");
    }
    if base.is_zero() {
        return Ok(u8::from(exponent.is_zero()).into());
    }

    let times = exponent.abs().to_u32().filter(|times| exponent.is_integer() && *times <= EXACT_EXPONENT_MAX);
    let result = match times {
        Some(times) => {
            let (digits, scale) = base.as_bigint_and_scale();
            let product = BigDecimal::new(digits.pow(times), scale * i64::from(times));
            if exponent.is_negative() {
                numeric::quotient(&BigDecimal::one(), &product, SCALE + 1)?
            } else {
                product
            }
        }
        None => {
            let magnitude = precise_exp(&(precise_ln(&base.abs())? * exponent))?;
            if base.is_negative() && !exponent.half().is_integer() { -magnitude } else { magnitude }
        }
    };

    let place = (numeric::to_float(exponent) * numeric::to_float(base).abs().log10()) as i32;
    Ok(rounded(&result, place.into(), &[base, exponent]))
}
