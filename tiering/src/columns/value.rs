//! A value of a record as a decoder found it, before a column takes it.
//!
//! A *sort* is a class of values, finer than a type, from which columns are inferred. The decoding *rules* have a version in each
//! file's footer, now 4; the earlier ones serve older files and brokers. A *reason* is a text in a row's `kafka_error`.
//!
//! Invariant: a value keeps the text that it was written as.
//!
//! Made by the decoders, read by `slots` and `convert`.

use super::cast::{self, Cell};
use super::decode::csv_number::{CsvDialect, CsvNumber};
use super::decode::scan::{self, EXACT_MAX, JsonFormatting, JsonNumber};
use super::kind::ColumnKind;
use super::number::Digits;
use super::observed::ValueSort;
use super::time;
use crate::row_error::NO_JSON;
use std::borrow::Cow;

/// What programs write for "no value". It is null in every column but one of text.
const NO_VALUE: [&str; 10] =
    ["", "-", "\\N", "NULL", "null", "NaN", "nan", "NA", "0000-00-00", "0000-00-00 00:00:00"];
/// What people write for "no value", in any case. It decides no type, but it may mean more, so its row gets a reason.
const NO_VALUE_WORDS: [&str; 8] = ["n/a", "#n/a", "na", "none", "null", "nil", "--", "?"];
/// Characters of a value that a reason shows.
const SHOWN_MAX: usize = 40;
/// Bytes of the longest time with every character escaped.
const ESCAPED_TIME_MAX: usize = 35 * 6;

/// A value as it was found, with the text that it was written as.
#[derive(Clone, Copy)]
pub enum ScannedValue<'a> {
    Bool(bool, &'a str),
    Int(i64, &'a [u8]),
    Float(f64, &'a [u8]),
    /// A number beyond 64 bits, or beyond all doubles.
    Huge(&'a str),
    /// Digits that are a code and no number, such as `01067`.
    Code(&'a str),
    /// A string without escapes.
    Plain(&'a str),
    /// A date or a time with blanks around it.
    Padded(&'a str),
    /// Digits with separators, which count as a number only in a column declared numeric; and the decimal mark, if it is known.
    Marked(&'a str, Option<char>),
    /// The inside of a JSON string with escapes.
    Escaped(&'a str),
    /// A bare word that JSON does not know, such as `NaN`.
    Word(&'a str),
    /// An array or an object without spaces between its tokens.
    Json(&'a str),
    /// An array or an object with spaces between its tokens.
    SpacedJson(&'a str),
    /// An array or an object with something in it that JSON does not know.
    OddJson(&'a str),
}

impl<'a> ScannedValue<'a> {
    /// The text that a scanner went past with `skip_value`.
    pub fn json(text: &'a str, form: JsonFormatting) -> ScannedValue<'a> {
        match form {
            JsonFormatting::Tight => ScannedValue::Json(text),
            JsonFormatting::Spaced => ScannedValue::SpacedJson(text),
            JsonFormatting::Odd => ScannedValue::OddJson(text),
        }
    }

    /// The sort by the rules before version 4. `EXACT_MAX` is 2^53, up to which a double holds every integer.
    pub fn sort(&self) -> ValueSort {
        match self {
            ScannedValue::Bool(..) => ValueSort::Bool,
            ScannedValue::Int(number, _) if number.unsigned_abs() <= EXACT_MAX => ValueSort::Int,
            ScannedValue::Int(..) => ValueSort::BigInt,
            ScannedValue::Float(..) => ValueSort::Number,
            ScannedValue::Huge(_) | ScannedValue::Code(_) => ValueSort::Code,
            ScannedValue::Plain(text) if time::date(text.as_bytes()).is_some() => ValueSort::Date,
            ScannedValue::Plain(text) if time::timestamp(text.as_bytes()).is_some() => ValueSort::Time,
            ScannedValue::Padded(text) => ScannedValue::Plain(text.trim_ascii()).sort(),
            ScannedValue::Escaped(text) => {
                unescaped_time(text).map_or(ValueSort::Text, |text| ScannedValue::Plain(&text).sort())
            }
            ScannedValue::Plain(_) | ScannedValue::Marked(..) => ValueSort::Text,
            ScannedValue::Json(_) | ScannedValue::SpacedJson(_) | ScannedValue::OddJson(_) => ValueSort::Json,
            ScannedValue::Word(_) => ValueSort::Word,
        }
    }

    /// The sort by the rules of version 4. `dialect` is that of CSV.
    pub fn exact_sort(&self, dialect: Option<CsvDialect>) -> ValueSort {
        let sort = self.sort();
        let is_final = match sort {
            ValueSort::Bool | ValueSort::Date | ValueSort::Time | ValueSort::Json | ValueSort::Word => true,
            ValueSort::Int => dialect.is_none(),
            _ => false,
        };
        if is_final {
            return sort;
        }

        let Some(text) = self.scalar() else { return sort };
        let number_sort = match dialect {
            Some(dialect) if self.is_field(dialect) => {
                CsvNumber::parse(&text, dialect).map(|number| number.sort)
            }
            _ if self.is_number() => Digits::parse(&text).map(|digits| digits.sort()),
            // A string that is a number by JSON's grammar (`strict`) may also be text. Its *weak* sort counts as a
            // number only in a column that has other numbers.
            _ if cast::strict(&text).is_some() => Digits::parse(&text).map(|digits| digits.sort().weak()),
            _ => None,
        };
        if let Some(sort) = number_sort.or_else(|| self.no_value()) {
            return sort;
        }

        let is_code =
            text.len() > 1 && text.starts_with('0') && text.bytes().all(|byte| byte.is_ascii_digit());
        if is_code { ValueSort::Code } else { ValueSort::Text }
    }

    /// Whether it is written as a number, not as a string.
    pub fn is_number(&self) -> bool {
        matches!(self, ScannedValue::Int(..) | ScannedValue::Float(..) | ScannedValue::Huge(_))
    }

    /// Whether its text is that of a CSV field. In JSON that was rebuilt from a file's columns, a number's text is not.
    pub fn is_field(&self, dialect: CsvDialect) -> bool {
        !(dialect.is_rebuilt && self.is_number())
    }

    /// The sort of a text that stands for "no value".
    pub fn no_value(&self) -> Option<ValueSort> {
        let text = self.scalar()?;
        let text = text.trim_ascii();

        if NO_VALUE.contains(&text) {
            Some(ValueSort::NoValue)
        } else if NO_VALUE_WORDS.iter().any(|word| word.eq_ignore_ascii_case(text)) {
            Some(ValueSort::NoValueWord)
        } else {
            None
        }
    }

    /// The text of a number or a string.
    pub fn scalar(&self) -> Option<Cow<'a, str>> {
        match *self {
            ScannedValue::Int(_, text) | ScannedValue::Float(_, text) => {
                std::str::from_utf8(text).ok().map(Cow::Borrowed)
            }
            ScannedValue::Huge(text)
            | ScannedValue::Code(text)
            | ScannedValue::Plain(text)
            | ScannedValue::Padded(text)
            | ScannedValue::Marked(text, _) => Some(Cow::Borrowed(text)),
            ScannedValue::Escaped(text) => unescaped(text).map(Cow::Owned),
            _ => None,
        }
    }

    /// Appends the value as text.
    #[inline]
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            ScannedValue::Int(_, text) | ScannedValue::Float(_, text) => out.extend_from_slice(text),
            ScannedValue::Bool(_, text) | ScannedValue::Huge(text) | ScannedValue::Code(text) => {
                out.extend_from_slice(text.as_bytes())
            }
            ScannedValue::Plain(text)
            | ScannedValue::Padded(text)
            | ScannedValue::Marked(text, _)
            | ScannedValue::Word(text)
            | ScannedValue::Json(text) => {
                out.extend_from_slice(text.as_bytes());
            }
            ScannedValue::Escaped(text) => scan::unescape(text.as_bytes(), out),
            ScannedValue::SpacedJson(text) => scan::compact(text.as_bytes(), out),
            // Written as valid JSON: bare words become strings, and strings are escaped correctly.
            ScannedValue::OddJson(text) => scan::mend(text, out),
        }
    }

    /// The reason why no column, or no column of the requested kind, takes the value.
    pub fn refusal(&self, asked: Option<ColumnKind>) -> String {
        let shown = self.shown();
        match (asked, self) {
            (Some(ColumnKind::Long | ColumnKind::Double), ScannedValue::Marked(_, None)) => {
                format!("'{shown}' can be a thousand or a fraction: set lake.csv.decimal")
            }
            (Some(ColumnKind::Binary), _) => format!("'{shown}' is not Base64"),
            (Some(ColumnKind::Int), _) => format!("'{shown}' is not an int"),
            (Some(kind), _) => format!("'{shown}' is not a {kind}"),
            // A bare word such as `NaN`, which "is not a JSON value".
            (None, _) => format!("{shown}{NO_JSON}"),
        }
    }

    /// The beginning of the text, for error messages.
    pub fn shown(&self) -> String {
        let mut text = Vec::new();
        self.write(&mut text);
        let text = String::from_utf8_lossy(&text);

        let mut shown: String = text.chars().take(SHOWN_MAX).collect();
        if shown.len() < text.len() {
            shown.push_str("...");
        }
        shown
    }

    /// The value as a type that a user asked for, by the rules before version 4. With `is_earlier`, by those before version 3,
    /// which cast no large integer to a double and take any digits for a time.
    pub fn cast(&self, kind: ColumnKind, is_earlier: bool) -> Option<Cell> {
        let is_numeric = matches!(kind, ColumnKind::Long | ColumnKind::Double);
        // A large integer becomes a double only if that prints with the same digits.
        let cast_large =
            |text: &str| if kind == ColumnKind::Double && !is_earlier { cast::large(text) } else { None };

        match self {
            ScannedValue::Huge(text) => cast_large(text),
            ScannedValue::Int(number, text) => {
                cast::number(kind, JsonNumber::Int(*number), text).or_else(|| cast_large(&number.to_string()))
            }
            ScannedValue::Float(number, text) => cast::number(kind, JsonNumber::Float(*number), text),
            ScannedValue::Marked(text, decimal_mark) if is_numeric => {
                let number = cast::marked(text.trim_ascii(), (*decimal_mark)?, cast::parse)?;
                cast::number(kind, number, text.as_bytes())
            }
            ScannedValue::Plain(_)
            | ScannedValue::Padded(_)
            | ScannedValue::Marked(..)
            | ScannedValue::Code(_)
            | ScannedValue::Escaped(_) => {
                let text = self.scalar()?;
                // Digits such as `2026` or `20260101` are hardly milliseconds or days since 1970.
                if !is_earlier && cast::is_unlikely_time(kind, &text) {
                    return None;
                }
                cast::text(kind, &text).or_else(|| cast_large(&text))
            }
            ScannedValue::Bool(is_true, text) if is_numeric => {
                cast::number(kind, JsonNumber::Int(i64::from(*is_true)), text.as_bytes())
            }
            _ => None,
        }
    }

    /// Whether a double column loses something of the text: digits that do not fit, or its form.
    #[inline]
    pub fn is_rounded(&self) -> bool {
        let ScannedValue::Float(number, text) = self else { return false };

        // A double gives 15 digits back, so only longer numbers need to be printed and compared.
        text.len() > 15
            && text.iter().filter(|byte| byte.is_ascii_digit()).count() > 15
            && format!("{number:?}").as_bytes() != *text
    }
}

/// The text without its escapes, if it may be a date or a time: .NET escapes the plus of a zone.
pub fn unescaped_time(escaped: &str) -> Option<String> {
    if escaped.len() > ESCAPED_TIME_MAX || !matches!(escaped.as_bytes().first(), Some(b'0'..=b'9' | b'\\')) {
        return None;
    }
    unescaped(escaped)
}

/// The inside of a JSON string without its escapes; `None` if that is not UTF-8.
fn unescaped(escaped: &str) -> Option<String> {
    let mut plain = Vec::with_capacity(escaped.len());
    scan::unescape(escaped.as_bytes(), &mut plain);
    String::from_utf8(plain).ok()
}
