//! Casts values to the type that a user asked for, such as `"12.50"` under `lake.columns=amount double`.
//!
//! Invariants:
//! - The functions are pure.
//! - A cast gives exactly the value that was written, or nothing; then the row says why.
//! - Numbers are milliseconds since 1970 for `timestamptz` and days since 1970 for `date`, as Debezium and most programs write
//!   them.
//! - A time without a zone is in UTC.
//!
//! These are the rules before version 4, by which older files are verified. `convert` has today's, and uses parts of them.

use super::decode::scan::{EXACT_MAX, Number, Scanner};
use super::kind::Kind;
use super::time;

/// A value of a column.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cell {
    Bool(bool),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    /// Without its point.
    Decimal(i128),
    Timestamp(i64),
    Date(i32),
}

/// From 0001-01-01 to the end of 9999 in microseconds: the range that all readers can show.
const TIMES: std::ops::RangeInclusive<i64> = -62_135_596_800_000_000..=253_402_300_799_999_999;
/// Days of 0001-01-01 and 9999-12-31.
const DAYS: std::ops::RangeInclusive<i32> = -719_162..=2_932_896;
const DAY_US: i64 = 86_400_000_000;
/// Maximum length of a formatted number, without its group separators.
const MARKED_MAX: usize = 64;

/// The integer that `text` stands for, if it is one. `v` is `text` parsed as a double.
#[inline]
pub fn whole(v: f64, text: &[u8]) -> Option<i64> {
    match v.fract() == 0.0 {
        // Numbers of so few digits are never rounded to another one.
        true if text.len() <= 15 && v.abs() <= EXACT_MAX as f64 => Some(v as i64),
        true => whole_of_digits(v, text),
        false => None,
    }
}

/// Like `whole`, but from the digits, because a double rounds `9007199254740993.0`. Separators are ignored.
#[cold]
fn whole_of_digits(v: f64, text: &[u8]) -> Option<i64> {
    let size = v.abs();
    if size > i64::MAX as f64 {
        return None;
    }
    let mantissa = text.iter().take_while(|b| !matches!(b, b'e' | b'E'));
    let digits = mantissa.filter(|b| b.is_ascii_digit()).map(|b| u64::from(b - b'0'));
    let mut digits = digits.skip_while(|d| *d == 0);
    let count = (size as u64).checked_ilog10().map_or(0, |n| n + 1);
    let n = (0..count).try_fold(0u64, |n, _| n.checked_mul(10)?.checked_add(digits.next().unwrap_or(0)))?;
    if n as f64 != size || digits.any(|d| d != 0) {
        return None;
    }
    if v < 0.0 { 0i64.checked_sub_unsigned(n) } else { i64::try_from(n).ok() }
}

/// Casts a number to `kind`. `written` is its original text.
pub fn number(kind: Kind, n: Number, written: &[u8]) -> Option<Cell> {
    match (kind, n) {
        (Kind::Boolean, Number::Int(v @ (0 | 1))) => Some(Cell::Bool(v == 1)),
        (Kind::Long, Number::Int(v)) => Some(Cell::Long(v)),
        (Kind::Long, Number::Float(v)) => whole(v, written).map(Cell::Long),
        (Kind::Double, Number::Int(v)) => {
            let near = v as f64;
            (near as i128 == i128::from(v)).then_some(Cell::Double(near))
        }
        (Kind::Double, Number::Float(v)) => Some(Cell::Double(v)),
        (Kind::Timestamptz, Number::Int(ms)) => moment(ms.checked_mul(1_000)?),
        (Kind::Timestamptz, Number::Float(ms)) => {
            let us = (ms * 1_000.0).round();
            (us.abs() < 1e18).then_some(us as i64).and_then(moment)
        }
        (Kind::Date, Number::Int(days)) => day(i32::try_from(days).ok()?),
        _ => None,
    }
}

/// A timestamp, if all readers can show it.
pub fn moment(us: i64) -> Option<Cell> {
    TIMES.contains(&us).then_some(Cell::Timestamp(us))
}

/// A date, if all readers can show it.
pub fn day(days: i32) -> Option<Cell> {
    DAYS.contains(&days).then_some(Cell::Date(days))
}

/// Casts text to `kind`.
pub fn text(kind: Kind, text: &str) -> Option<Cell> {
    let text = text.trim();
    match kind {
        Kind::Boolean => {
            let is = |words: &[&str]| words.iter().any(|w| text.eq_ignore_ascii_case(w));
            match () {
                () if is(&["true", "t", "yes", "y", "on", "1"]) => Some(Cell::Bool(true)),
                () if is(&["false", "f", "no", "n", "off", "0"]) => Some(Cell::Bool(false)),
                () => None,
            }
        }
        Kind::Long | Kind::Double => number(kind, parse(text)?, text.as_bytes()),
        Kind::Timestamptz => match parse(text) {
            Some(n) => number(kind, n, text.as_bytes()),
            None => time::moment(text.as_bytes()).and_then(moment),
        },
        Kind::Date => match (time::date(text.as_bytes()), parse(text)) {
            (Some(days), _) => day(days),
            (None, Some(n)) => number(kind, n, text.as_bytes()),
            (None, None) => {
                let us = time::local(text.as_bytes())?;
                (us % DAY_US == 0).then(|| i32::try_from(us / DAY_US).ok()).flatten().and_then(day)
            }
        },
        _ => None,
    }
}

/// Whether digits are unlikely to be milliseconds or days since 1970: they look like a year (`2026`), a day or a time without
/// separators (`260101`, `20260101100000`), or seconds (`1767225600`).
pub fn is_unlikely_time(kind: Kind, text: &str) -> bool {
    let text = text.trim();
    let begins_with_year = text.starts_with("19") || text.starts_with("20");
    let looks_so = match (kind, text.len()) {
        (Kind::Timestamptz | Kind::Timestamp | Kind::Date, 4 | 8 | 14) => begins_with_year,
        (Kind::Timestamptz | Kind::Timestamp, 10) | (Kind::Date, 6) => true,
        _ => false,
    };
    looks_so && text.bytes().all(|b| b.is_ascii_digit())
}

/// Casts a large integer to a double, if that double prints with the same digits.
pub fn large(text: &str) -> Option<Cell> {
    let text = text.trim();
    let v = text.parse::<f64>().ok().filter(|v| v.is_finite())?;
    (v.abs().to_string() == text.trim_start_matches(['+', '-', '0'])).then_some(Cell::Double(v))
}

/// Parses a number by JSON's grammar.
pub fn strict(text: &str) -> Option<Number> {
    let mut s = Scanner::new(text);
    s.number().ok().filter(|_| s.at == text.len())
}

/// Whether `c` can be a group separator or a decimal mark.
pub fn is_mark(c: char) -> bool {
    matches!(c, '.' | ',' | ' ' | '\u{a0}' | '\u{202f}' | '\'' | '\u{2019}')
}

/// Parses a number with the decimal mark `decimal` and at most one kind of group separator, which must be placed correctly.
/// `read` gets the text without separators and with a decimal point.
pub fn marked<T>(text: &str, decimal: char, read: impl FnOnce(&str) -> Option<T>) -> Option<T> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let end = unsigned.find(decimal).or_else(|| unsigned.find(['e', 'E'])).unwrap_or(unsigned.len());
    let (whole, fraction) = unsigned.split_at_checked(end)?;
    let mark = whole.chars().find(|c| !c.is_ascii_digit());
    if let Some(mark) = mark {
        let mut groups = whole.split(mark);
        let is_first = |g: &str| (1..=3).contains(&g.len()) && !g.starts_with('0');
        if !is_mark(mark) || !groups.next().is_some_and(is_first) || !groups.all(|g| g.len() == 3) {
            return None;
        }
    }
    let sign = text.chars().take(text.len() - unsigned.len());
    let whole = whole.chars().filter(|c| Some(*c) != mark);
    let fraction = fraction.chars().map(|c| if c == decimal { '.' } else { c });
    let (mut plain, mut len) = ([0; MARKED_MAX], 0);
    for c in sign.chain(whole).chain(fraction) {
        *plain.get_mut(len)? = u8::try_from(c).ok().filter(u8::is_ascii)?;
        len += 1;
    }
    read(std::str::from_utf8(plain.get(..len)?).ok()?)
}

/// Parses a number leniently: also with a plus sign, leading zeros or no digit before the point.
pub fn parse(text: &str) -> Option<Number> {
    if let Some(n) = strict(text) {
        return Some(n);
    }
    let is_number = |b: u8| b.is_ascii_digit() || matches!(b, b'+' | b'-' | b'.' | b'e' | b'E');
    if !text.bytes().all(is_number) {
        return None;
    }
    match text.parse::<i64>() {
        Ok(v) => Some(Number::Int(v)),
        Err(_) if text.bytes().all(|b| b.is_ascii_digit()) => None,
        Err(_) => text.parse::<f64>().ok().filter(|v| v.is_finite()).map(Number::Float),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_becomes_what_was_asked_for_or_nothing() {
        let d = Cell::Double;
        for (kind, from, want) in [
            (Kind::Double, "12.50", Some(d(12.5))),
            (Kind::Double, " +.5 ", Some(d(0.5))),
            (Kind::Double, "1e3", Some(d(1_000.0))),
            (Kind::Double, "12,50", None),
            (Kind::Double, "NaN", None),
            (Kind::Double, "9007199254740993", None),
            (Kind::Long, "007", Some(Cell::Long(7))),
            (Kind::Long, "17.0", Some(Cell::Long(17))),
            (Kind::Long, "17.5", None),
            (Kind::Long, "99999999999999999999", None),
            (Kind::Boolean, "TRUE", Some(Cell::Bool(true))),
            (Kind::Boolean, "0", Some(Cell::Bool(false))),
            (Kind::Boolean, "maybe", None),
            (Kind::Timestamptz, "1767225600000", Some(Cell::Timestamp(1_767_225_600_000_000))),
            (Kind::Timestamptz, "2026-01-01T01:00:00+01:00", Some(Cell::Timestamp(1_767_225_600_000_000))),
            (Kind::Timestamptz, "2026-01-01 00:00:00", Some(Cell::Timestamp(1_767_225_600_000_000))),
            (Kind::Timestamptz, "2026-01-01", Some(Cell::Timestamp(1_767_225_600_000_000))),
            (Kind::Timestamptz, "soon", None),
            (Kind::Date, "2026-01-01", Some(Cell::Date(20_454))),
            (Kind::Date, "20454", Some(Cell::Date(20_454))),
            (Kind::Date, "2026-01-01T00:00:00Z", Some(Cell::Date(20_454))),
            (Kind::Date, "2026-01-01T10:00:00Z", None),
            (Kind::Date, "20260101", None),
            (Kind::String, "x", None),
        ] {
            assert_eq!(text(kind, from), want, "{from} as {kind}");
        }
    }

    #[test]
    fn numbers_keep_their_value() {
        let number = |kind, n| super::number(kind, n, b"");
        assert_eq!(number(Kind::Double, Number::Int(1 << 60)), Some(Cell::Double((1u64 << 60) as f64)));
        assert_eq!(number(Kind::Double, Number::Int((1 << 60) + 1)), None);
        assert_eq!(number(Kind::Long, Number::Float(1e300)), None);
        assert_eq!(number(Kind::Timestamptz, Number::Int(i64::MAX)), None);
        assert_eq!(number(Kind::Timestamptz, Number::Float(1.5)), Some(Cell::Timestamp(1_500)));
        assert_eq!(number(Kind::Boolean, Number::Int(2)), None);
    }
}
