//! Casts values to the type that a user asked for, such as `"12.50"` under `lake.columns=amount double`.
//!
//! Invariants:
//! - The functions are pure.
//! - A cast gives exactly the value that was written, or nothing; then the row says why.
//! - Numbers are milliseconds since 1970 for `timestamptz` and days since 1970 for `date`, as Debezium and most programs write
//!   them.
//! - A time without a zone is in UTC.
//!
//! A file's footer names the version of the rules by which its values went into columns. These are the rules before version 4, by
//! which older files are verified. `convert` has today's, and uses parts of them.

use super::decode::scan::{EXACT_MAX, JsonNumber, JsonScanner};
use super::kind::ColumnKind;
use super::time;

/// A value of a column.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Cell {
    Bool(bool),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    /// The unscaled value: its digits without the point.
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

/// The integer that `text` stands for, if it is one. `parsed` is `text` parsed as a double.
#[inline]
pub fn whole(parsed: f64, text: &[u8]) -> Option<i64> {
    if parsed.fract() != 0.0 {
        return None;
    }

    // Numbers of so few digits are never rounded to another one. Up to `EXACT_MAX` (2^53), a double holds every integer.
    if text.len() <= 15 && parsed.abs() <= EXACT_MAX as f64 {
        return Some(parsed as i64);
    }
    whole_of_digits(parsed, text)
}

/// Like `whole`, but from the digits, because a double rounds `9007199254740993.0`. Separators are ignored.
#[cold]
fn whole_of_digits(parsed: f64, text: &[u8]) -> Option<i64> {
    let magnitude = parsed.abs();
    if magnitude > i64::MAX as f64 {
        return None;
    }

    let mut digits = text
        .iter()
        .take_while(|byte| !matches!(byte, b'e' | b'E'))
        .filter(|byte| byte.is_ascii_digit())
        .map(|byte| u64::from(byte - b'0'))
        .skip_while(|digit| *digit == 0);

    // The double tells how many digits are before the point, so the exponent need not be read.
    let whole_digits = (magnitude as u64).checked_ilog10().map_or(0, |log| log + 1);
    let mut exact = 0u64;
    for _ in 0..whole_digits {
        exact = exact.checked_mul(10)?.checked_add(digits.next().unwrap_or(0))?;
    }

    if exact as f64 != magnitude || digits.any(|digit| digit != 0) {
        return None;
    }
    if parsed < 0.0 { 0i64.checked_sub_unsigned(exact) } else { i64::try_from(exact).ok() }
}

/// Casts a number to `kind`. `written` is its original text.
pub fn number(kind: ColumnKind, parsed: JsonNumber, written: &[u8]) -> Option<Cell> {
    match (kind, parsed) {
        (ColumnKind::Boolean, JsonNumber::Int(value @ (0 | 1))) => Some(Cell::Bool(value == 1)),
        (ColumnKind::Long, JsonNumber::Int(value)) => Some(Cell::Long(value)),
        (ColumnKind::Long, JsonNumber::Float(value)) => whole(value, written).map(Cell::Long),
        (ColumnKind::Double, JsonNumber::Int(value)) => {
            let nearest = value as f64;
            (nearest as i128 == i128::from(value)).then_some(Cell::Double(nearest))
        }
        (ColumnKind::Double, JsonNumber::Float(value)) => Some(Cell::Double(value)),
        (ColumnKind::Timestamptz, JsonNumber::Int(ms)) => moment(ms.checked_mul(1_000)?),
        (ColumnKind::Timestamptz, JsonNumber::Float(ms)) => {
            let us = (ms * 1_000.0).round();
            if us.abs() < 1e18 { moment(us as i64) } else { None }
        }
        (ColumnKind::Date, JsonNumber::Int(days)) => day(i32::try_from(days).ok()?),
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

/// Casts text to `kind`. For `timestamptz` it may be milliseconds, a date with a time, or a date alone for midnight.
pub fn text(kind: ColumnKind, text: &str) -> Option<Cell> {
    let text = text.trim();
    match kind {
        ColumnKind::Boolean => boolean_of_text(text),
        ColumnKind::Long | ColumnKind::Double => number(kind, parse(text)?, text.as_bytes()),
        ColumnKind::Timestamptz => match parse(text) {
            Some(millis) => number(kind, millis, text.as_bytes()),
            None => time::moment(text.as_bytes()).and_then(moment),
        },
        ColumnKind::Date => date_of_text(text),
        _ => None,
    }
}

fn boolean_of_text(text: &str) -> Option<Cell> {
    let is_one_of = |words: &[&str]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    if is_one_of(&["true", "t", "yes", "y", "on", "1"]) {
        Some(Cell::Bool(true))
    } else if is_one_of(&["false", "f", "no", "n", "off", "0"]) {
        Some(Cell::Bool(false))
    } else {
        None
    }
}

/// Reads `YYYY-MM-DD`, a number of days since 1970, or a time that is midnight in its own zone.
fn date_of_text(text: &str) -> Option<Cell> {
    if let Some(days) = time::date(text.as_bytes()) {
        return day(days);
    }
    if let Some(days) = parse(text) {
        return number(ColumnKind::Date, days, text.as_bytes());
    }

    let local_us = time::local(text.as_bytes())?;
    if local_us % DAY_US != 0 {
        return None;
    }
    day(i32::try_from(local_us / DAY_US).ok()?)
}

/// Whether digits are unlikely to be milliseconds or days since 1970: they look like a year (`2026`), a day or a time without
/// separators (`260101`, `20260101100000`), or seconds (`1767225600`).
pub fn is_unlikely_time(kind: ColumnKind, text: &str) -> bool {
    let text = text.trim();
    let begins_with_year = text.starts_with("19") || text.starts_with("20");
    let has_unlikely_shape = match (kind, text.len()) {
        (ColumnKind::Timestamptz | ColumnKind::Timestamp | ColumnKind::Date, 4 | 8 | 14) => begins_with_year,
        (ColumnKind::Timestamptz | ColumnKind::Timestamp, 10) | (ColumnKind::Date, 6) => true,
        _ => false,
    };
    has_unlikely_shape && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Casts a large integer to a double, if that double prints with the same digits.
pub fn large(text: &str) -> Option<Cell> {
    let text = text.trim();
    let value = text.parse::<f64>().ok().filter(|value| value.is_finite())?;
    (value.abs().to_string() == text.trim_start_matches(['+', '-', '0'])).then_some(Cell::Double(value))
}

/// Parses a number by JSON's grammar.
pub fn strict(text: &str) -> Option<JsonNumber> {
    let mut scanner = JsonScanner::new(text);
    scanner.read_number().ok().filter(|_| scanner.at == text.len())
}

/// Whether `character` can be a group separator or a decimal mark.
pub fn is_mark(character: char) -> bool {
    matches!(character, '.' | ',' | ' ' | '\u{a0}' | '\u{202f}' | '\'' | '\u{2019}')
}

/// Parses a number with the decimal mark `decimal` and at most one kind of group separator, which must be placed correctly.
/// `read` gets the text without separators and with a decimal point.
pub fn marked<T>(text: &str, decimal: char, read: impl FnOnce(&str) -> Option<T>) -> Option<T> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let whole_len = unsigned.find(decimal).or_else(|| unsigned.find(['e', 'E'])).unwrap_or(unsigned.len());
    let (whole, fraction) = unsigned.split_at_checked(whole_len)?;

    let separator = whole.chars().find(|character| !character.is_ascii_digit());
    if separator.is_some_and(|separator| !separates_thousands(separator, whole)) {
        return None;
    }

    let sign = text.chars().take(text.len() - unsigned.len());
    let whole = whole.chars().filter(|character| Some(*character) != separator);
    let fraction = fraction.chars().map(|character| if character == decimal { '.' } else { character });

    let mut plain = [0; MARKED_MAX];
    let mut len = 0;
    for character in sign.chain(whole).chain(fraction) {
        *plain.get_mut(len)? = u8::try_from(character).ok().filter(u8::is_ascii)?;
        len += 1;
    }
    read(std::str::from_utf8(plain.get(..len)?).ok()?)
}

/// Whether `separator` divides `whole` into groups as the comma does in `12,345,678`.
fn separates_thousands(separator: char, whole: &str) -> bool {
    let mut groups = whole.split(separator);
    is_mark(separator)
        && groups.next().is_some_and(|first| (1..=3).contains(&first.len()) && !first.starts_with('0'))
        && groups.all(|group| group.len() == 3)
}

/// Parses a number leniently: also with a plus sign, leading zeros or no digit before the point.
pub fn parse(text: &str) -> Option<JsonNumber> {
    if let Some(number) = strict(text) {
        return Some(number);
    }

    let is_number_byte = |byte: u8| byte.is_ascii_digit() || matches!(byte, b'+' | b'-' | b'.' | b'e' | b'E');
    if !text.bytes().all(is_number_byte) {
        return None;
    }

    match text.parse::<i64>() {
        Ok(value) => Some(JsonNumber::Int(value)),
        // An integer beyond 64 bits, which a double might round.
        Err(_) if text.bytes().all(|byte| byte.is_ascii_digit()) => None,
        Err(_) => text.parse::<f64>().ok().filter(|value| value.is_finite()).map(JsonNumber::Float),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_becomes_what_was_asked_for_or_nothing() {
        let double = Cell::Double;
        for (kind, from, want) in [
            (ColumnKind::Double, "12.50", Some(double(12.5))),
            (ColumnKind::Double, " +.5 ", Some(double(0.5))),
            (ColumnKind::Double, "1e3", Some(double(1_000.0))),
            (ColumnKind::Double, "12,50", None),
            (ColumnKind::Double, "NaN", None),
            (ColumnKind::Double, "9007199254740993", None),
            (ColumnKind::Long, "007", Some(Cell::Long(7))),
            (ColumnKind::Long, "17.0", Some(Cell::Long(17))),
            (ColumnKind::Long, "17.5", None),
            (ColumnKind::Long, "99999999999999999999", None),
            (ColumnKind::Boolean, "TRUE", Some(Cell::Bool(true))),
            (ColumnKind::Boolean, "0", Some(Cell::Bool(false))),
            (ColumnKind::Boolean, "maybe", None),
            (ColumnKind::Timestamptz, "1767225600000", Some(Cell::Timestamp(1_767_225_600_000_000))),
            (
                ColumnKind::Timestamptz,
                "2026-01-01T01:00:00+01:00",
                Some(Cell::Timestamp(1_767_225_600_000_000)),
            ),
            (ColumnKind::Timestamptz, "2026-01-01 00:00:00", Some(Cell::Timestamp(1_767_225_600_000_000))),
            (ColumnKind::Timestamptz, "2026-01-01", Some(Cell::Timestamp(1_767_225_600_000_000))),
            (ColumnKind::Timestamptz, "soon", None),
            (ColumnKind::Date, "2026-01-01", Some(Cell::Date(20_454))),
            (ColumnKind::Date, "20454", Some(Cell::Date(20_454))),
            (ColumnKind::Date, "2026-01-01T00:00:00Z", Some(Cell::Date(20_454))),
            (ColumnKind::Date, "2026-01-01T10:00:00Z", None),
            (ColumnKind::Date, "20260101", None),
            (ColumnKind::String, "x", None),
        ] {
            assert_eq!(text(kind, from), want, "{from} as {kind}");
        }
    }

    #[test]
    fn numbers_keep_their_value() {
        let number = |kind, n| super::number(kind, n, b"");
        assert_eq!(
            number(ColumnKind::Double, JsonNumber::Int(1 << 60)),
            Some(Cell::Double((1u64 << 60) as f64))
        );
        assert_eq!(number(ColumnKind::Double, JsonNumber::Int((1 << 60) + 1)), None);
        assert_eq!(number(ColumnKind::Long, JsonNumber::Float(1e300)), None);
        assert_eq!(number(ColumnKind::Timestamptz, JsonNumber::Int(i64::MAX)), None);
        assert_eq!(number(ColumnKind::Timestamptz, JsonNumber::Float(1.5)), Some(Cell::Timestamp(1_500)));
        assert_eq!(number(ColumnKind::Boolean, JsonNumber::Int(2)), None);
    }
}
