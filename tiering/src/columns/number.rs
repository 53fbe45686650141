//! Reads numbers from their digits, so that nothing is rounded unnoticed.
//!
//! Invariants:
//! - The functions are pure.
//! - The time for a number grows only with its length, whatever its exponent.
//!
//! Called by `convert` and `csv_number`.

use super::decode::scan::EXACT_MAX;
use super::kind::PRECISION_MAX;
use super::observed::Sort;
use std::fmt::LowerExp;

/// No double has more significant digits than this.
const DIGITS_MAX: usize = 800;

/// A number as it is written: `-12.50e3`, also `+7`, `007` and `.5`.
#[derive(Clone, Copy, Debug)]
pub struct Digits<'a> {
    is_negative: bool,
    /// Without the sign.
    text: &'a str,
    whole: &'a str,
    fraction: &'a str,
    exponent: i64,
}

impl<'a> Digits<'a> {
    pub fn parse(signed: &'a str) -> Option<Digits<'a>> {
        let text = signed.strip_prefix(['-', '+']).unwrap_or(signed);
        let is_digits = |part: &str| part.bytes().all(|b| b.is_ascii_digit());
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let size = power.strip_prefix(['-', '+']).unwrap_or(power);
        if whole.len() + fraction.len() == 0
            || size.is_empty()
            || ![whole, fraction, size].into_iter().all(is_digits)
        {
            return None;
        }
        let size = size.parse::<i32>().map_or(i64::from(i32::MAX), i64::from);
        let exponent = if power.starts_with('-') { -size } else { size };
        Some(Digits { is_negative: signed.starts_with('-'), text, whole, fraction, exponent })
    }

    pub fn negated(self, is_negative: bool) -> Digits<'a> {
        Digits { is_negative: self.is_negative || is_negative, ..self }
    }

    /// Whether it is written without a point and an exponent.
    pub fn is_integer(&self) -> bool {
        self.whole.len() == self.text.len()
    }

    /// Its digits, if it has nothing else.
    pub fn bare(&self) -> Option<&'a str> {
        (self.is_integer() && !self.is_negative).then_some(self.whole)
    }

    pub fn has_leading_zero(&self) -> bool {
        self.whole.len() > 1 && self.whole.starts_with('0')
    }

    fn all(&self) -> impl Iterator<Item = u8> + Clone + use<'a> {
        self.whole.bytes().chain(self.fraction.bytes())
    }

    /// The number times 10 to the `power`, rounded down, and whether that is exact. `None` beyond 127 bits.
    pub fn scaled(&self, power: i64) -> Option<(i128, bool)> {
        let (mut digits, mut n) = (self.all().map(|b| i128::from(b - b'0')), 0i128);
        for _ in 0..self.whole.len() as i64 + self.exponent + power {
            match digits.next() {
                None if n == 0 => break,
                next => n = n.checked_mul(10)?.checked_add(next.unwrap_or(0))?,
            }
        }
        let is_exact = digits.all(|d| d == 0);
        Some((if self.is_negative { -n - i128::from(!is_exact) } else { n }, is_exact))
    }

    /// The unscaled value of a decimal, if it holds the number exactly.
    pub fn decimal(&self, precision: u8, scale: u8) -> Option<i128> {
        let (n, is_exact) = self.scaled(scale.into())?;
        (is_exact && n.unsigned_abs() < 10u128.checked_pow(precision.into())?).then_some(n)
    }

    pub fn whole(&self) -> Option<i64> {
        self.decimal(PRECISION_MAX, 0)?.try_into().ok()
    }

    /// The nearest double, and whether it gives the number back. `None` if the number is too large.
    pub fn double(&self) -> Option<(f64, bool)> {
        let v = self.text.parse::<f64>().ok().filter(|v| v.is_finite())?;
        let sure = if v.is_normal() { f64::DIGITS } else { 0 };
        Some((
            if self.is_negative { -v } else { v },
            self.rounds_to_it(v) == Some(true) || self.is_given_back(v, sure),
        ))
    }

    /// Whether `v`, rounded to the written decimal places, is this number. This spares printing the usual 16 or 17 digits, and is
    /// `None` where 128 bits do not tell.
    fn rounds_to_it(&self, v: f64) -> Option<bool> {
        let places = u32::try_from(self.fraction.len() as i64 - self.exponent).ok()?;
        let written =
            self.all().try_fold(0u64, |n, b| n.checked_mul(10)?.checked_add(u64::from(b - b'0')))?;
        // v is mantissa / 2^shift.
        let (mantissa, shift) =
            (v.to_bits() & ((1 << 52) - 1) | 1 << 52, 1075u32.checked_sub((v.to_bits() >> 52) as u32)?);
        let (exact, unit) =
            (u128::from(mantissa).checked_mul(10u128.checked_pow(places)?)?, 1u128.checked_shl(shift)?);
        Some(exact.abs_diff(u128::from(written).checked_mul(unit)?) < unit / 2)
    }

    /// The same for a float.
    pub fn float(&self) -> Option<(f32, bool)> {
        let v = self.text.parse::<f32>().ok().filter(|v| v.is_finite())?;
        let sure = if v.is_normal() { f32::DIGITS } else { 0 };
        Some((if self.is_negative { -v } else { v }, self.is_given_back(v, sure)))
    }

    /// Whether `v` prints as these digits: in its shortest form, or with as many as were written. Up to `sure` digits it does.
    fn is_given_back(&self, v: impl LowerExp, sure: u32) -> bool {
        let written = self.all().skip_while(|b| *b == b'0');
        let count = written.clone().count();
        if count <= sure as usize {
            return true;
        }
        let is_same = |printed: String| {
            let mut printed = printed.bytes().take_while(|b| *b != b'e').filter(u8::is_ascii_digit);
            written.clone().all(|b| b == printed.next().unwrap_or(b'0')) && printed.all(|b| b == b'0')
        };
        is_same(format!("{v:e}")) || (count <= DIGITS_MAX && is_same(format!("{v:.*e}", count - 1)))
    }

    /// `Number`, or the size of a whole number; `Text` if no inferred column holds it.
    pub fn sort(&self) -> Sort {
        if !self.is_integer() {
            return if self.text.parse().is_ok_and(f64::is_finite) { Sort::Number } else { Sort::Text };
        }
        match self.decimal(PRECISION_MAX, 0) {
            Some(n) if n.unsigned_abs() <= EXACT_MAX.into() => Sort::Int,
            Some(n) if i64::try_from(n).is_ok() => Sort::BigInt,
            Some(_) => Sort::Wide,
            None => Sort::Text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Digits<'_> {
        Digits::parse(text).unwrap()
    }

    #[test]
    fn a_decimal_is_exact_or_nothing() {
        for (text, want) in [
            ("12.5", Some(1_250)),
            ("-0.01", Some(-1)),
            ("1.2500", Some(125)),
            ("125e-2", Some(125)),
            ("999.99", Some(99_999)),
            ("0e999999999999", Some(0)),
            ("1000", None),
            ("0.001", None),
            ("1e-999999999999", None),
            ("1e999999999999", None),
        ] {
            assert_eq!(of(text).decimal(5, 2), want, "{text}");
        }
        assert_eq!(of(&"9".repeat(38)).sort(), Sort::Wide);
        assert_eq!(of(&format!("1{}", "0".repeat(38))).sort(), Sort::Text);
        assert_eq!((of("-1.5").scaled(0), of("1.5").scaled(0)), (Some((-2, false)), Some((1, false))));
        assert!(
            ["", ".", "-", "1e", "e1", "1.2.3", "--1", "1 ", "NaN"]
                .iter()
                .all(|t| Digits::parse(t).is_none())
        );
    }

    #[test]
    fn a_double_gives_its_digits_back_or_not() {
        let is_back = |text: &&str| of(text).double().unwrap().1;
        let back =
            ["0.0", "0.30000000000000004", "0.10000000000000001", "0.1000000000000000000000", "5e-324"];
        assert!(back.iter().all(is_back));
        let lost = [
            "88888888888888.99",
            "271300456.18273647",
            "41.000000000000000123",
            "1e-400",
            "9007199254740993",
        ];
        assert!(!lost.iter().any(is_back));
        assert_eq!(
            (of("-0.1").float(), of("16777217").float()),
            (Some((-0.1, true)), Some((16_777_216.0, false)))
        );
        assert_eq!((of("1e39").float(), of("1e309").double()), (None, None));
    }
}
