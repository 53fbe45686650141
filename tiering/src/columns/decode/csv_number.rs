//! Numbers as CSV files have them: `1.234,50`, `1 200`, `(45.10)`, `45.10-`.
//!
//! A field's *sort* is its class, from which a column's type and decimal mark are inferred. A *weak* sort counts as a number only
//! in a column that has other numbers, and a `Code` (`01067`) only in one that the user declared numeric.
//!
//! Invariants:
//! - A field that can be read in one way only is read so in every column.
//! - For the others (`1,200`, `2,4`, `12E3`) the sort says so, and the column decides.
//!
//! Called by `convert`.

use crate::columns::cast::{is_mark, marked};
use crate::columns::kind::DecimalMark;
use crate::columns::number::Digits;
use crate::columns::observed::ValueSort;

const UNICODE_MINUS: char = '\u{2212}';

/// What a CSV format says about numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CsvDialect {
    /// The decimal mark, if `lake.csv.decimal` sets one.
    pub decimal: Option<char>,
    pub delimiter: char,
    /// The values are JSON that was made from a file's columns, so only its strings are CSV fields.
    pub is_rebuilt: bool,
}

impl CsvDialect {
    /// The decimal mark of a column whose values do not show it. CSV with semicolons usually has 12,5, other CSV has 12.5.
    pub fn default_mark(self) -> DecimalMark {
        let is_comma = match self.decimal {
            Some(mark) => mark == ',',
            None => self.delimiter == ';',
        };
        if is_comma { DecimalMark::Comma } else { DecimalMark::Point }
    }

    /// The decimal mark by which a column reads `1.200` and `1,200`: its own if it has exactly one.
    pub fn effective_mark(self, column_mark: Option<DecimalMark>) -> DecimalMark {
        match column_mark {
            None | Some(DecimalMark::Both) => self.default_mark(),
            Some(mark) => mark,
        }
    }
}

/// A field that may be a number.
pub struct CsvNumber<'a> {
    is_negative: bool,
    unsigned: &'a str,
    /// `None`: the column decides.
    decimal_mark: Option<char>,
    /// How sure it is that the field is a number, and which marks it has.
    pub sort: ValueSort,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    Absent,
    Plus,
    Minus,
    /// A negative number as accountants write it: `(45)` or `45-`.
    Accounting,
}

fn split_sign(text: &str) -> (Sign, &str) {
    if let Some(unsigned) = text.strip_prefix(['-', UNICODE_MINUS]) {
        return (Sign::Minus, unsigned);
    }
    let in_brackets = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    if let Some(unsigned) = in_brackets.or_else(|| text.strip_suffix('-')) {
        return (Sign::Accounting, unsigned);
    }
    match text.strip_prefix('+') {
        Some(unsigned) => (Sign::Plus, unsigned),
        None => (Sign::Absent, text),
    }
}

fn is_ip_address(text: &str) -> bool {
    text.parse::<std::net::Ipv4Addr>().is_ok()
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// What the points and commas of a number show.
#[derive(Clone, Copy)]
struct Punctuation {
    /// `None` if the only mark may as well separate thousands.
    decimal_mark: Option<char>,
    sort: ValueSort,
}

/// Judges an unsigned number by its last point or comma; `None` if it has neither. With `may_be_pair`, `2,4` may be a list.
fn read_punctuation(text: &str, may_be_pair: bool) -> Option<Punctuation> {
    let (before, from_mark) = text.split_at_checked(text.rfind(['.', ','])?)?;
    let after = from_mark.get(1..)?;
    let is_point = from_mark.starts_with('.');
    let last_mark = if is_point { '.' } else { ',' };
    let other_mark = if is_point { ',' } else { '.' };

    // A mark that occurs twice is a group separator.
    if before.contains(last_mark) {
        let sort = if is_point { ValueSort::PointGroups } else { ValueSort::CommaGroups };
        return Some(Punctuation { decimal_mark: Some(other_mark), sort });
    }
    if before.contains(other_mark) {
        let sort = if is_point { ValueSort::GroupedNumber } else { ValueSort::GroupedCommaNumber };
        return Some(Punctuation { decimal_mark: Some(last_mark), sort });
    }

    let is_two_parts = is_digits(before) && is_digits(after);
    if is_two_parts && after.len() == 3 && before.len() <= 3 && !before.starts_with('0') {
        let sort = if is_point { ValueSort::PointOrGroup } else { ValueSort::CommaOrGroup };
        return Some(Punctuation { decimal_mark: None, sort });
    }

    // No list has an item such as 05.
    let ends_like_list = after == "0" || !after.starts_with('0');
    let sort = if before.is_empty() {
        ValueSort::WeakNumber
    } else if is_point {
        ValueSort::Number
    } else if may_be_pair && is_two_parts && ends_like_list {
        ValueSort::Pair
    } else {
        ValueSort::CommaNumber
    };
    Some(Punctuation { decimal_mark: Some(last_mark), sort })
}

impl<'a> CsvNumber<'a> {
    /// Parses a field; `None` if it cannot be read as a number.
    pub fn parse(field: &'a str, dialect: CsvDialect) -> Option<CsvNumber<'a>> {
        let (sign, unsigned) = split_sign(field.trim_ascii());
        if !unsigned.starts_with(|first: char| first.is_ascii_digit() || first == '.' || first == ',') {
            return None;
        }
        if !unsigned.ends_with(|last: char| last.is_ascii_digit()) {
            return None;
        }

        let is_negative = matches!(sign, Sign::Minus | Sign::Accounting);
        let may_be_pair = dialect.delimiter == ',' && !is_negative;
        // A configured decimal mark leaves nothing to guess.
        let punctuation =
            if dialect.decimal.is_none() { read_punctuation(unsigned, may_be_pair) } else { None };
        let decimal_mark = match punctuation {
            Some(punctuation) => punctuation.decimal_mark,
            None => dialect.decimal.or(Some('.')),
        };

        let mut number = CsvNumber { is_negative, unsigned, decimal_mark, sort: ValueSort::Text };
        number.sort =
            number.read(DecimalMark::Point, |digits| Some(number.classify(digits, sign, punctuation)))?;
        Some(number)
    }

    /// Tells numbers from the codes and texts that look like them.
    fn classify(&self, digits: Digits<'_>, sign: Sign, punctuation: Option<Punctuation>) -> ValueSort {
        // An integer is `Int` up to 2^53, `BigInt` in 64 bits and `Wide` in 38 digits. Any other number is `Number`,
        // and one that is too large for these is `Text`.
        let sort_by_size = digits.sort();
        let has_leading_zero = digits.has_leading_zero();

        let is_integer = punctuation.is_none()
            && matches!(sort_by_size, ValueSort::Int | ValueSort::BigInt | ValueSort::Wide);
        if is_integer && (has_leading_zero || sign == Sign::Plus) {
            return ValueSort::Code;
        }
        if has_leading_zero || is_ip_address(self.unsigned) || sort_by_size == ValueSort::Text {
            return ValueSort::Text;
        }
        if let Some(punctuation) = punctuation {
            return punctuation.sort;
        }

        if sort_by_size == ValueSort::Number {
            // `12E3` may be a code.
            let is_bare_power = self.unsigned.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'e' | b'E'));
            return if is_bare_power && !self.is_negative { ValueSort::Power } else { ValueSort::Number };
        }

        // `602 123 456` may be a phone number, and `(1)` a footnote.
        let may_be_text =
            matches!(sign, Sign::Plus | Sign::Accounting) || self.unsigned.contains(char::is_whitespace);
        if may_be_text { sort_by_size.weak() } else { sort_by_size }
    }

    /// Gives the number's digits to `read`, as a column with this decimal mark understands them.
    pub fn read<T>(&self, column_mark: DecimalMark, read: impl FnOnce(Digits<'_>) -> Option<T>) -> Option<T> {
        let decimal_mark =
            self.decimal_mark.unwrap_or(if column_mark == DecimalMark::Comma { ',' } else { '.' });
        let read_signed = |plain: &str| read(Digits::parse(plain)?.negated(self.is_negative));

        // `marked` removes group separators (also blanks and apostrophes) and makes the decimal mark a point. It gives
        // `None` if the separators are misplaced.
        if self.unsigned.contains(|next| is_mark(next) && (next != '.' || decimal_mark != '.')) {
            marked(self.unsigned, decimal_mark, read_signed)
        } else {
            read_signed(self.unsigned)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_says_how_sure_its_number_is() {
        let dialect = CsvDialect { decimal: None, delimiter: ',', is_rebuilt: false };
        for (field, sort, cents) in [
            (" 12 ", ValueSort::Int, 1_200),
            ("1'234", ValueSort::Int, 123_400),
            ("1,234.50", ValueSort::GroupedNumber, 123_450),
            ("\u{2212}45.10", ValueSort::Number, -4_510),
            ("(45.10)", ValueSort::Number, -4_510),
            ("45.10-", ValueSort::Number, -4_510),
            ("1E-2", ValueSort::Number, 1),
            ("1.234,50", ValueSort::GroupedCommaNumber, 123_450),
            ("3,05", ValueSort::CommaNumber, 305),
            ("-2,4", ValueSort::CommaNumber, -240),
            ("2,4", ValueSort::Pair, 240),
            ("1.200", ValueSort::PointOrGroup, 120),
            ("1,200", ValueSort::CommaOrGroup, 120_000),
            ("1.234.567", ValueSort::PointGroups, 123_456_700),
            ("1\u{a0}200", ValueSort::WeakInt, 120_000),
            ("(7)", ValueSort::WeakInt, -700),
            ("12E3", ValueSort::Power, 1_200_000),
            ("01067", ValueSort::Code, 106_700),
            ("192.168.100.101", ValueSort::Text, 19_216_810_010_100),
            ("+49", ValueSort::Code, 4_900),
        ] {
            let number = CsvNumber::parse(field, dialect).unwrap();
            assert_eq!(
                (number.sort, number.read(DecimalMark::Point, |digits| digits.decimal(14, 2))),
                (sort, Some(cents)),
                "{field}"
            );
        }
        for field in ["", "-", "1.", "1,2,3", "2026-03-01", "12 34", "1.2.3", "-(1)", "1,2.5"] {
            assert!(CsvNumber::parse(field, dialect).is_none(), "{field}");
        }
    }
}
