//! A value of a record as a decoder found it, before a column takes it.
//!
//! Invariant: a value keeps the text that it was written as.
//!
//! Made by the decoders, read by `slots` and `convert`.

use super::cast::{self, Cell};
use super::decode::csv_number::{CsvNumber, Dialect};
use super::decode::scan::{self, EXACT_MAX, Form, Number};
use super::kind::Kind;
use super::number::Digits;
use super::observed::Sort;
use super::time;
use std::borrow::Cow;

/// How the reason for a bare word ends.
pub(super) const NO_JSON: &str = " is not a JSON value";

/// What programs write for "no value". It is null in every column but one of text.
const NO_VALUE: [&str; 10] =
    ["", "-", "\\N", "NULL", "null", "NaN", "nan", "NA", "0000-00-00", "0000-00-00 00:00:00"];
/// What people write for it, in any case. It decides no type either, but it may mean more, so its row gets a reason.
const NO_VALUE_WORDS: [&str; 8] = ["n/a", "#n/a", "na", "none", "null", "nil", "--", "?"];
/// Characters of a value that a reason shows.
const SHOWN_MAX: usize = 40;
/// Bytes of the longest time with every character escaped.
const ESCAPED_TIME_MAX: usize = 35 * 6;

/// A value as it was found, with the text that it was written as.
#[derive(Clone, Copy)]
pub enum Value<'a> {
    Bool(bool, &'a str),
    Int(i64, &'a [u8]),
    Float(f64, &'a [u8]),
    /// A number beyond 64 bits, or beyond all doubles.
    Huge(&'a str),
    /// Digits that are a code and no number, such as `01067`.
    Code(&'a str),
    Plain(&'a str),
    /// A date or a time with blanks around it.
    Padded(&'a str),
    /// Digits with separators, which count as a number only in a column declared numeric; and the decimal mark, if it is known.
    Marked(&'a str, Option<char>),
    /// The inside of a JSON string with escapes.
    Escaped(&'a str),
    /// A bare word that JSON does not know, such as `NaN`.
    Word(&'a str),
    Json(&'a str),
    /// With spaces between its tokens, or with something in it that JSON does not know.
    SpacedJson(&'a str),
    OddJson(&'a str),
}

impl<'a> Value<'a> {
    /// The text that a scanner went past with `skip`.
    pub fn json(text: &'a str, form: Form) -> Value<'a> {
        match form {
            Form::Tight => Value::Json(text),
            Form::Spaced => Value::SpacedJson(text),
            Form::Odd => Value::OddJson(text),
        }
    }

    /// The sort by the rules before version 4.
    pub fn sort(&self) -> Sort {
        match self {
            Value::Bool(..) => Sort::Bool,
            Value::Int(v, _) if v.unsigned_abs() <= EXACT_MAX => Sort::Int,
            Value::Int(..) => Sort::BigInt,
            Value::Float(..) => Sort::Number,
            Value::Huge(_) | Value::Code(_) => Sort::Code,
            Value::Plain(t) if time::date(t.as_bytes()).is_some() => Sort::Date,
            Value::Plain(t) if time::timestamp(t.as_bytes()).is_some() => Sort::Time,
            Value::Padded(t) => Value::Plain(t.trim_ascii()).sort(),
            Value::Escaped(t) => unescaped_time(t).map_or(Sort::Text, |t| Value::Plain(&t).sort()),
            Value::Plain(_) | Value::Marked(..) => Sort::Text,
            Value::Json(_) | Value::SpacedJson(_) | Value::OddJson(_) => Sort::Json,
            Value::Word(_) => Sort::Word,
        }
    }

    /// The sort by the rules of version 4. `dialect` is that of CSV.
    pub fn exact_sort(&self, dialect: Option<Dialect>) -> Sort {
        let sort = self.sort();
        if matches!(sort, Sort::Int | Sort::Bool | Sort::Date | Sort::Time | Sort::Json | Sort::Word)
            && (sort != Sort::Int || dialect.is_none())
        {
            return sort;
        }
        let Some(text) = self.scalar() else { return sort };
        let found = match dialect.filter(|d| self.is_field(*d)) {
            Some(dialect) => CsvNumber::of(&text, dialect).map(|n| n.sort),
            None if self.is_number() => Digits::parse(&text).map(|d| d.sort()),
            None => cast::strict(&text).and_then(|_| Digits::parse(&text)).map(|d| d.sort().weak()),
        };
        let is_code = text.len() > 1 && text.starts_with('0') && text.bytes().all(|b| b.is_ascii_digit());
        found.or_else(|| self.no_value()).unwrap_or(if is_code { Sort::Code } else { Sort::Text })
    }

    /// Whether it is written as a number, not as a string.
    pub fn is_number(&self) -> bool {
        matches!(self, Value::Int(..) | Value::Float(..) | Value::Huge(_))
    }

    /// Whether its text is that of a CSV field.
    pub fn is_field(&self, dialect: Dialect) -> bool {
        !(dialect.is_rebuilt && self.is_number())
    }

    /// The sort of a text that stands for "no value".
    pub fn no_value(&self) -> Option<Sort> {
        let text = self.scalar()?;
        let is_word = || NO_VALUE_WORDS.iter().any(|word| word.eq_ignore_ascii_case(text.trim_ascii()));
        NO_VALUE
            .contains(&text.trim_ascii())
            .then_some(Sort::NoValue)
            .or_else(|| is_word().then_some(Sort::NoValueWord))
    }

    /// The text of a number or a string.
    pub fn scalar(&self) -> Option<Cow<'a, str>> {
        match *self {
            Value::Int(_, t) | Value::Float(_, t) => std::str::from_utf8(t).ok().map(Cow::Borrowed),
            Value::Huge(t) | Value::Code(t) | Value::Plain(t) | Value::Padded(t) | Value::Marked(t, _) => {
                Some(Cow::Borrowed(t))
            }
            Value::Escaped(t) => {
                let mut plain = Vec::with_capacity(t.len());
                scan::unescape(t.as_bytes(), &mut plain);
                String::from_utf8(plain).ok().map(Cow::Owned)
            }
            _ => None,
        }
    }

    /// Appends the value as text.
    #[inline]
    pub fn write(&self, out: &mut Vec<u8>) {
        match self {
            Value::Int(_, t) | Value::Float(_, t) => out.extend_from_slice(t),
            Value::Bool(_, t) | Value::Huge(t) | Value::Code(t) => out.extend_from_slice(t.as_bytes()),
            Value::Plain(t) | Value::Padded(t) | Value::Marked(t, _) | Value::Word(t) | Value::Json(t) => {
                out.extend_from_slice(t.as_bytes());
            }
            Value::Escaped(t) => scan::unescape(t.as_bytes(), out),
            Value::SpacedJson(t) => scan::compact(t.as_bytes(), out),
            Value::OddJson(t) => scan::mend(t, out),
        }
    }

    /// The reason why no column, or no column of the requested kind, takes the value.
    pub fn refusal(&self, asked: Option<Kind>) -> String {
        let shown = self.shown();
        match (asked, self) {
            (Some(Kind::Long | Kind::Double), Value::Marked(_, None)) => {
                format!("'{shown}' can be a thousand or a fraction: set lake.csv.decimal")
            }
            (Some(Kind::Binary), _) => format!("'{shown}' is not Base64"),
            (Some(Kind::Int), _) => format!("'{shown}' is not an int"),
            (Some(kind), _) => format!("'{shown}' is not a {kind}"),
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

    /// The value as a type that a user asked for, by the rules before version 4.
    pub fn cast(&self, kind: Kind, is_earlier: bool) -> Option<Cell> {
        let large = |t: &str| if kind == Kind::Double && !is_earlier { cast::large(t) } else { None };
        let text = |t: &str| match !is_earlier && cast::is_unlikely_time(kind, t) {
            true => None,
            false => cast::text(kind, t).or_else(|| large(t)),
        };
        match self {
            Value::Huge(t) => large(t),
            Value::Int(v, t) => cast::number(kind, Number::Int(*v), t).or_else(|| large(&v.to_string())),
            Value::Float(v, t) => cast::number(kind, Number::Float(*v), t),
            Value::Marked(t, decimal) if matches!(kind, Kind::Long | Kind::Double) => {
                cast::number(kind, cast::marked(t.trim_ascii(), (*decimal)?, cast::parse)?, t.as_bytes())
            }
            Value::Plain(t) | Value::Padded(t) | Value::Marked(t, _) | Value::Code(t) => text(t),
            Value::Escaped(t) => {
                let mut plain = Vec::new();
                scan::unescape(t.as_bytes(), &mut plain);
                text(std::str::from_utf8(&plain).ok()?)
            }
            Value::Bool(v, t) if matches!(kind, Kind::Long | Kind::Double) => {
                cast::number(kind, Number::Int(i64::from(*v)), t.as_bytes())
            }
            _ => None,
        }
    }

    /// Whether a double column loses something of the text: digits that do not fit, or its form.
    #[inline]
    pub fn is_rounded(&self) -> bool {
        match self {
            Value::Float(v, t) => {
                t.len() > 15
                    && t.iter().filter(|b| b.is_ascii_digit()).count() > 15
                    && format!("{v:?}").as_bytes() != *t
            }
            _ => false,
        }
    }
}

/// The text without its escapes, if it may be a date or a time: .NET escapes the plus of a zone.
pub fn unescaped_time(escaped: &str) -> Option<String> {
    if escaped.len() > ESCAPED_TIME_MAX || !matches!(escaped.as_bytes().first(), Some(b'0'..=b'9' | b'\\')) {
        return None;
    }
    let mut plain = Vec::with_capacity(escaped.len());
    scan::unescape(escaped.as_bytes(), &mut plain);
    String::from_utf8(plain).ok()
}
