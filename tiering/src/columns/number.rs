//! Reads numbers from their digits, so that nothing is rounded unnoticed.
//!
//! Invariants:
//! - The functions are pure.
//! - The time for a number grows only with its length, whatever its exponent.
//!
//! Called by `convert` and `csv_number`.

use super::decode::scan::EXACT_MAX;
use super::kind::PRECISION_MAX;
use super::observed::ValueSort;
use std::fmt::LowerExp;

/// No double has more significant digits than this.
const DIGITS_MAX: usize = 800;

/// A written number in a type that may not hold all of its digits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RoundedNumber<T> {
    pub value: T,
    /// The value gives the written digits back.
    pub is_exact: bool,
}

/// A number as it is written: `-12.50e3`, also `+7`, `007` and `.5`.
#[derive(Clone, Copy, Debug)]
pub struct Digits<'a> {
    is_negative: bool,
    /// The whole text but for the sign.
    text: &'a str,
    whole: &'a str,
    fraction: &'a str,
    exponent: i64,
}

impl<'a> Digits<'a> {
    /// Splits a number into its parts; `None` if the text is no number.
    pub fn parse(signed: &'a str) -> Option<Digits<'a>> {
        let text = signed.strip_prefix(['-', '+']).unwrap_or(signed);
        let (mantissa, power) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let power_digits = power.strip_prefix(['-', '+']).unwrap_or(power);

        let is_digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        if whole.len() + fraction.len() == 0
            || power_digits.is_empty()
            || ![whole, fraction, power_digits].into_iter().all(is_digits)
        {
            return None;
        }

        // Only digits are left, so parsing fails only if the exponent is huge.
        let magnitude = power_digits.parse::<i32>().map_or(i64::from(i32::MAX), i64::from);
        let exponent = if power.starts_with('-') { -magnitude } else { magnitude };
        Some(Digits { is_negative: signed.starts_with('-'), text, whole, fraction, exponent })
    }

    /// This number, made negative if `is_negative`. A negative one stays so.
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

    /// The ASCII digits before and after the point.
    fn mantissa(&self) -> impl Iterator<Item = u8> + Clone + use<'a> {
        self.whole.bytes().chain(self.fraction.bytes())
    }

    /// The number times 10 to the `power`, rounded down. `None` beyond 127 bits.
    pub fn scaled(&self, power: i64) -> Option<RoundedNumber<i128>> {
        let mut digits = self.mantissa().map(|digit| i128::from(digit - b'0'));
        let whole_digits = self.whole.len() as i64 + self.exponent + power;

        let mut magnitude = 0i128;
        for _ in 0..whole_digits {
            let digit = digits.next();
            // Zero never overflows, so a huge exponent would keep the loop going.
            if digit.is_none() && magnitude == 0 {
                break;
            }
            magnitude = magnitude.checked_mul(10)?.checked_add(digit.unwrap_or(0))?;
        }

        let is_exact = digits.all(|digit| digit == 0);
        // Rounding down takes a negative number away from zero.
        let value = if self.is_negative { -magnitude - i128::from(!is_exact) } else { magnitude };
        Some(RoundedNumber { value, is_exact })
    }

    /// The unscaled value of a decimal, if it holds the number exactly.
    pub fn decimal(&self, precision: u8, scale: u8) -> Option<i128> {
        let RoundedNumber { value, is_exact } = self.scaled(scale.into())?;
        (is_exact && value.unsigned_abs() < 10u128.checked_pow(precision.into())?).then_some(value)
    }

    /// The number as an integer of 64 bits, if it is exactly one.
    pub fn whole(&self) -> Option<i64> {
        self.decimal(PRECISION_MAX, 0)?.try_into().ok()
    }

    /// The nearest double; `None` if the number is too large.
    pub fn double(&self) -> Option<RoundedNumber<f64>> {
        let magnitude = self.text.parse::<f64>().ok().filter(|parsed| parsed.is_finite())?;
        let sure_digits = if magnitude.is_normal() { f64::DIGITS } else { 0 };
        Some(RoundedNumber {
            value: if self.is_negative { -magnitude } else { magnitude },
            is_exact: self.rounds_to_it(magnitude) == Some(true)
                || self.is_given_back(magnitude, sure_digits),
        })
    }

    /// Whether `magnitude`, rounded to the written decimal places, is this number. This spares printing the usual 16 or 17
    /// digits, and is `None` where 128 bits do not tell.
    fn rounds_to_it(&self, magnitude: f64) -> Option<bool> {
        // This number is written / 10^places.
        let places = u32::try_from(self.fraction.len() as i64 - self.exponent).ok()?;
        let mut written = 0u64;
        for digit in self.mantissa() {
            written = written.checked_mul(10)?.checked_add(u64::from(digit - b'0'))?;
        }

        // The double is significand / 2^shift: IEEE 754 stores 52 bits after an implied 1, and biases the exponent by 1023.
        let bits = magnitude.to_bits();
        let significand = (bits & ((1 << 52) - 1)) | (1 << 52);
        let shift = (1023u32 + 52).checked_sub((bits >> 52) as u32)?;

        // Times both denominators they are integers, which must differ by less than half of the last written place.
        let last_place = 1u128.checked_shl(shift)?;
        let scaled_double = u128::from(significand).checked_mul(10u128.checked_pow(places)?)?;
        let scaled_written = u128::from(written).checked_mul(last_place)?;
        Some(scaled_double.abs_diff(scaled_written) < last_place / 2)
    }

    /// The nearest float; `None` if the number is too large.
    pub fn float(&self) -> Option<RoundedNumber<f32>> {
        let magnitude = self.text.parse::<f32>().ok().filter(|parsed| parsed.is_finite())?;
        let sure_digits = if magnitude.is_normal() { f32::DIGITS } else { 0 };
        Some(RoundedNumber {
            value: if self.is_negative { -magnitude } else { magnitude },
            is_exact: self.is_given_back(magnitude, sure_digits),
        })
    }

    /// Whether `magnitude` prints as these digits: in its shortest form, or with as many as were written. Up to `sure_digits`
    /// it does.
    fn is_given_back(&self, magnitude: impl LowerExp, sure_digits: u32) -> bool {
        let written = self.mantissa().skip_while(|digit| *digit == b'0');
        let count = written.clone().count();
        if count <= sure_digits as usize {
            return true;
        }

        // Trailing zeros on either side make no difference.
        let has_same_digits = |printed: String| {
            let mut printed = printed.bytes().take_while(|byte| *byte != b'e').filter(u8::is_ascii_digit);
            written.clone().all(|digit| digit == printed.next().unwrap_or(b'0'))
                && printed.all(|digit| digit == b'0')
        };
        has_same_digits(format!("{magnitude:e}"))
            || (count <= DIGITS_MAX && has_same_digits(format!("{magnitude:.*e}", count - 1)))
    }

    /// Its class for inference. An integer is `Int` up to 2^53, `BigInt` in 64 bits and `Wide` in 38 digits; any other is
    /// `Number`. `Text` if no inferred column holds it.
    pub fn sort(&self) -> ValueSort {
        if !self.is_integer() {
            return if self.text.parse().is_ok_and(f64::is_finite) {
                ValueSort::Number
            } else {
                ValueSort::Text
            };
        }

        match self.decimal(PRECISION_MAX, 0) {
            Some(whole) if whole.unsigned_abs() <= EXACT_MAX.into() => ValueSort::Int,
            Some(whole) if i64::try_from(whole).is_ok() => ValueSort::BigInt,
            Some(_) => ValueSort::Wide,
            None => ValueSort::Text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digits(text: &str) -> Digits<'_> {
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
            assert_eq!(digits(text).decimal(5, 2), want, "{text}");
        }
        assert_eq!(digits(&"9".repeat(38)).sort(), ValueSort::Wide);
        assert_eq!(digits(&format!("1{}", "0".repeat(38))).sort(), ValueSort::Text);
        assert_eq!(digits("-1.5").scaled(0), Some(RoundedNumber { value: -2, is_exact: false }));
        assert_eq!(digits("1.5").scaled(0), Some(RoundedNumber { value: 1, is_exact: false }));
        assert!(
            ["", ".", "-", "1e", "e1", "1.2.3", "--1", "1 ", "NaN"]
                .iter()
                .all(|text| Digits::parse(text).is_none())
        );
    }

    #[test]
    fn a_double_gives_its_digits_back_or_not() {
        let is_back = |text: &&str| digits(text).double().unwrap().is_exact;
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
        assert_eq!(digits("-0.1").float(), Some(RoundedNumber { value: -0.1, is_exact: true }));
        assert_eq!(digits("16777217").float(), Some(RoundedNumber { value: 16_777_216.0, is_exact: false }));
        assert_eq!((digits("1e39").float(), digits("1e309").double()), (None, None));
    }
}
