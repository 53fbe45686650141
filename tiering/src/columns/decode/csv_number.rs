//! Numbers as CSV files have them: `1.234,50`, `1 200`, `(45.10)`, `45.10-`.
//!
//! Invariants:
//! - A field that can be read in one way only is read so in every column.
//! - For the others (`1,200`, `2,4`, `12E3`) the sort says so, and the column decides.
//!
//! Called by `convert`.

use crate::columns::cast::{is_mark, marked};
use crate::columns::kind::Mark;
use crate::columns::number::Digits;
use crate::columns::observed::Sort;

/// What a CSV format says about numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    /// `lake.csv.decimal`.
    pub decimal: Option<char>,
    pub delimiter: char,
    /// The values are JSON that was made from a file's columns, so only its strings are CSV fields.
    pub is_rebuilt: bool,
}

impl Dialect {
    /// The mark of a column whose values do not show it. CSV with semicolons usually has 12,5, other CSV has 12.5.
    pub fn usual(self) -> Mark {
        if self.decimal.map_or(self.delimiter == ';', |d| d == ',') { Mark::Comma } else { Mark::Point }
    }

    /// The mark by which a column reads `1.200` and `1,200`: its own if it has exactly one.
    pub fn chosen(self, mark: Option<Mark>) -> Mark {
        mark.filter(|mark| *mark != Mark::Both).unwrap_or(self.usual())
    }
}

/// A field that may be a number.
pub struct CsvNumber<'a> {
    is_negative: bool,
    unsigned: &'a str,
    /// `None`: the column decides.
    decimal: Option<char>,
    pub sort: Sort,
}

/// The field without its sign, whether it is negative, and whether codes have such a sign, too.
fn unsigned(text: &str) -> (&str, bool, bool) {
    if let Some(rest) = text.strip_prefix(['-', '\u{2212}']) {
        return (rest, true, false);
    }
    match text.strip_prefix('(').and_then(|t| t.strip_suffix(')')).or_else(|| text.strip_suffix('-')) {
        Some(rest) => (rest, true, true),
        None => text.strip_prefix('+').map_or((text, false, false), |rest| (rest, false, true)),
    }
}

fn is_address(text: &str) -> bool {
    text.parse::<std::net::Ipv4Addr>().is_ok()
}

/// The decimal mark of a number with a point or a comma, and its sort.
fn punctuated(text: &str, at: usize, may_be_pair: bool) -> Option<(Option<char>, Sort)> {
    let (whole, after) = text.split_at_checked(at)?;
    let is_point = after.starts_with('.');
    let (mark, other) = if is_point { ('.', ',') } else { (',', '.') };
    let of = |point, comma| if is_point { point } else { comma };
    let after = after.get(1..)?;
    let is_plain = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    let is_two_parts = is_plain(whole) && is_plain(after);
    Some(match () {
        () if whole.contains(mark) => (Some(other), of(Sort::PointGroups, Sort::CommaGroups)),
        () if whole.contains(other) => (Some(mark), of(Sort::GroupedNumber, Sort::GroupedCommaNumber)),
        () if is_two_parts && after.len() == 3 && whole.len() <= 3 && !whole.starts_with('0') => {
            (None, of(Sort::PointOrGroup, Sort::CommaOrGroup))
        }
        () if whole.is_empty() => (Some(mark), Sort::WeakNumber),
        // No list has an item such as 05.
        () if !is_point && may_be_pair && is_two_parts && (after == "0" || !after.starts_with('0')) => {
            (Some(mark), Sort::Pair)
        }
        () => (Some(mark), of(Sort::Number, Sort::CommaNumber)),
    })
}

impl<'a> CsvNumber<'a> {
    pub fn of(field: &'a str, dialect: Dialect) -> Option<CsvNumber<'a>> {
        let (text, is_negative, is_code_sign) = unsigned(field.trim_ascii());
        if !text.starts_with(|c: char| c.is_ascii_digit() || c == '.' || c == ',') {
            return None;
        }
        if !text.ends_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        let (decimal, sort) = match (dialect.decimal, text.rfind(['.', ','])) {
            (None, Some(at)) => {
                let (decimal, sort) = punctuated(text, at, dialect.delimiter == ',' && !is_negative)?;
                (decimal, Some(sort))
            }
            (decimal, _) => (decimal.or(Some('.')), None),
        };
        let mut out = CsvNumber { is_negative, unsigned: text, decimal, sort: Sort::Text };
        let (by_digits, is_code) = out.read(Mark::Point, |d| Some((d.sort(), d.has_leading_zero())))?;
        let is_power = !is_negative && text.bytes().all(|b| b.is_ascii_digit() || b == b'e' || b == b'E');
        out.sort = match (sort, by_digits) {
            (None, Sort::Int | Sort::BigInt | Sort::Wide) if is_code || (is_code_sign && !is_negative) => {
                Sort::Code
            }
            _ if is_code || is_address(text) => Sort::Text,
            (_, Sort::Text) => Sort::Text,
            (Some(sort), _) => sort,
            (None, Sort::Number) if is_power => Sort::Power,
            (None, Sort::Number) => Sort::Number,
            // `602 123 456` may be a phone number, and `(1)` a footnote.
            (None, size) if is_code_sign || text.contains(|c: char| c.is_whitespace()) => size.weak(),
            (None, size) => size,
        };
        Some(out)
    }

    /// Gives its digits to `read`, as a column with this mark understands them.
    pub fn read<T>(&self, mark: Mark, read: impl FnOnce(Digits<'_>) -> Option<T>) -> Option<T> {
        let decimal = self.decimal.unwrap_or(if mark == Mark::Comma { ',' } else { '.' });
        let signed = |plain: &str| read(Digits::parse(plain)?.negated(self.is_negative));
        match self.unsigned.contains(|c| is_mark(c) && (c != '.' || decimal != '.')) {
            true => marked(self.unsigned, decimal, signed),
            false => signed(self.unsigned),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_says_how_sure_its_number_is() {
        let dialect = Dialect { decimal: None, delimiter: ',', is_rebuilt: false };
        for (field, sort, cents) in [
            (" 12 ", Sort::Int, 1_200),
            ("1'234", Sort::Int, 123_400),
            ("1,234.50", Sort::GroupedNumber, 123_450),
            ("\u{2212}45.10", Sort::Number, -4_510),
            ("(45.10)", Sort::Number, -4_510),
            ("45.10-", Sort::Number, -4_510),
            ("1E-2", Sort::Number, 1),
            ("1.234,50", Sort::GroupedCommaNumber, 123_450),
            ("3,05", Sort::CommaNumber, 305),
            ("-2,4", Sort::CommaNumber, -240),
            ("2,4", Sort::Pair, 240),
            ("1.200", Sort::PointOrGroup, 120),
            ("1,200", Sort::CommaOrGroup, 120_000),
            ("1.234.567", Sort::PointGroups, 123_456_700),
            ("1\u{a0}200", Sort::WeakInt, 120_000),
            ("(7)", Sort::WeakInt, -700),
            ("12E3", Sort::Power, 1_200_000),
            ("01067", Sort::Code, 106_700),
            ("192.168.100.101", Sort::Text, 19_216_810_010_100),
            ("+49", Sort::Code, 4_900),
        ] {
            let n = CsvNumber::of(field, dialect).unwrap();
            assert_eq!((n.sort, n.read(Mark::Point, |d| d.decimal(14, 2))), (sort, Some(cents)), "{field}");
        }
        for field in ["", "-", "1.", "1,2,3", "2026-03-01", "12 34", "1.2.3", "-(1)", "1,2.5"] {
            assert!(CsvNumber::of(field, dialect).is_none(), "{field}");
        }
    }
}
