//! Decodes values that hold one CSV record each (RFC 4180, or as spreadsheets save it), with field names from a header line.
//!
//! Invariants:
//! - A value is one record, with or without a line end.
//! - Fields take the header's names in order. Trailing fields may be missing, because the header may have grown since.
//! - The delimiter is `lake.csv.delimiter`, or else is detected from the header.
//! - An empty field is null. Number, date and boolean columns parse any other field, ignoring quotes and blanks.
//! - Numbers are found here by the rules before version 4. Today's columns read the field's text again (`csv_number`).
//! - A header line becomes a row without values.
//!
//! Called by `json`.

use super::csv_fields::{Fields, Syntax, line};
use super::csv_number::{CsvNumber, Dialect};
use super::json::Decoder;
use super::scan::{self, Number};
use crate::columns::observed::Sort;
use crate::columns::tree::{ROOT, Tree};
use crate::columns::value::Value;
use crate::columns::{cast, time};
use std::collections::{BTreeMap, BTreeSet};

const HEADER_BYTES_MAX: usize = 64 << 10;
/// Candidate delimiters. The first of them that a header has outside quotes is used.
const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];

/// How records are written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvFormat {
    /// The names of the fields, as a record.
    pub header: String,
    /// `None`: detected from the header.
    pub delimiter: Option<char>,
    /// The decimal mark. `None`: point or comma, where that is unambiguous.
    pub decimal: Option<char>,
    /// `lake.csv.quote`: one character, `NO_QUOTE`, or empty for the double quote.
    pub quote: String,
    /// A field with this text is null in every column.
    pub null: String,
}

/// The value of `lake.csv.quote` for records without quoting.
pub const NO_QUOTE: &str = "none";

impl CsvFormat {
    pub(crate) fn dialect(&self) -> Dialect {
        let delimiter = self.delimiter.unwrap_or_else(|| delimiter(&self.header));
        Dialect { decimal: self.decimal, delimiter, is_rebuilt: false }
    }

    /// The names of the fields, without blanks around them; none if the header cannot be used.
    pub(crate) fn names(&self) -> Vec<String> {
        let csv = Csv::new(self, &mut Tree::new(&[]));
        csv.map(|csv| csv.places.into_keys().collect()).unwrap_or_default()
    }
}

impl From<&str> for CsvFormat {
    fn from(header: &str) -> Self {
        CsvFormat { header: header.to_string(), ..CsvFormat::default() }
    }
}

/// Why a header line cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    #[error("the header is empty")]
    Empty,
    #[error("the header has {0} bytes, more than {HEADER_BYTES_MAX}")]
    TooLong(usize),
    #[error("the header has the name '{0}' twice")]
    Twice(String),
    #[error("the header is not a CSV record: {0}")]
    Broken(&'static str),
}

pub struct Csv {
    /// Of each field: its node, and its name as a JSON string with the colon.
    fields: Vec<(u32, Vec<u8>)>,
    /// Index into `fields` by name.
    places: BTreeMap<String, usize>,
    members: Vec<u8>,
    header: String,
    syntax: Syntax,
    decimal: Option<char>,
    null: String,
}

fn is_time(text: &str) -> bool {
    time::date(text.as_bytes()).is_some() || time::timestamp(text.as_bytes()).is_some()
}

/// Detects a header's delimiter.
fn delimiter(header: &str) -> char {
    let has = |d: char| {
        let mut is_quoted = false;
        header.chars().any(|c| {
            is_quoted ^= c == '"';
            !is_quoted && c == d
        })
    };
    DELIMITERS.into_iter().find(|d| has(*d)).unwrap_or(',')
}

impl Csv {
    pub fn new(format: &CsvFormat, tree: &mut Tree) -> Result<Csv, HeaderError> {
        let header = format.header.strip_prefix('\u{feff}').unwrap_or(&format.header);
        if header.len() > HEADER_BYTES_MAX {
            return Err(HeaderError::TooLong(header.len()));
        }
        if header.trim().is_empty() {
            return Err(HeaderError::Empty);
        }
        // The header may use another delimiter than the records.
        let own = delimiter(header);
        let of_names = format.delimiter.filter(|d| header.contains(*d)).unwrap_or(own);
        let delimiter = format.delimiter.unwrap_or(own);
        let mut places = BTreeMap::new();
        let mut fields = Vec::new();
        let quote = format.quote.chars().next().or(Some('"')).filter(|_| format.quote != NO_QUOTE);
        let syntax = Syntax { delimiter, quote, is_lenient: true };
        for name in Fields::new(
            header,
            Syntax { delimiter: of_names, is_lenient: !format.quote.is_empty(), ..syntax },
        ) {
            let whole = name.map_err(HeaderError::Broken)?;
            // Trim the name, unless the table already has a column for the untrimmed one.
            let name = if tree.known(ROOT, &whole).is_some() { &*whole } else { whole.trim() };
            let mut member = Vec::new();
            scan::quote(name.as_bytes(), &mut member);
            member.push(b':');
            if places.insert(name.to_string(), fields.len()).is_some() {
                return Err(HeaderError::Twice(name.to_string()));
            }
            fields.push((tree.child(ROOT, name), member));
        }
        let header = line(header).to_string();
        Ok(Csv {
            fields,
            places,
            members: Vec::new(),
            header,
            syntax,
            decimal: format.decimal,
            null: format.null.clone(),
        })
    }

    /// `None` if the record is not a header; else whether its names are in order. An older header may have fewer names.
    fn is_in_order(&self, record: &str) -> Option<bool> {
        let (mut is_in_order, mut seen) = (true, BTreeSet::new());
        for (at, field) in Fields::new(record, self.syntax).enumerate() {
            // Most records are ruled out here.
            let place = *self.places.get(field.ok()?.trim())?;
            if !seen.insert(place) {
                return None;
            }
            is_in_order &= place == at;
        }
        // A single field that equals a name may be data.
        (seen.len() > 1 || self.fields.len() == 1).then_some(is_in_order)
    }

    /// What a field stands for, if it is not empty.
    fn value<'a>(&self, field: &'a str) -> Option<Value<'a>> {
        let trimmed = field.trim_ascii();
        Some(match trimmed.as_bytes().first() {
            _ if field.is_empty() || field == self.null => return None,
            Some(b't' | b'T') if trimmed.eq_ignore_ascii_case("true") => Value::Bool(true, field),
            Some(b'f' | b'F') if trimmed.eq_ignore_ascii_case("false") => Value::Bool(false, field),
            Some(b'-' | b'+' | b'.' | b',' | b'0'..=b'9') => self.number(field, trimmed),
            _ => Value::Plain(field),
        })
    }

    /// The value of a field that begins like a number.
    fn number<'a>(&self, field: &'a str, trimmed: &str) -> Value<'a> {
        let of = |n| match n {
            Number::Int(v) => Value::Int(v, field.as_bytes()),
            Number::Float(v) => Value::Float(v, field.as_bytes()),
            Number::Huge => Value::Huge(field),
        };
        match cast::strict(trimmed) {
            Some(n @ Number::Int(_)) => return of(n),
            Some(n) if self.has_points() || !trimmed.contains('.') => return of(n),
            _ => {}
        }
        let unsigned = trimmed.strip_prefix(['-', '+']).unwrap_or(trimmed);
        let end = unsigned.find(|c: char| !c.is_ascii_digit() && !cast::is_mark(c));
        let is_digits = end.is_none_or(|at| unsigned.get(at..).is_some_and(|e| e.starts_with(['e', 'E'])));
        if is_digits && unsigned.contains(cast::is_mark) {
            let decimal = self.decimal(unsigned);
            let sure = decimal.filter(|d| self.is_number(unsigned, *d));
            let n = sure.and_then(|d| cast::marked(trimmed, d, cast::strict));
            return n.map_or(Value::Marked(field, decimal), of);
        }
        match () {
            () if end.is_none() && trimmed.len() > 1 => Value::Code(field),
            () if trimmed.len() < field.len() && is_time(trimmed) => Value::Padded(field),
            () => Value::Plain(field),
        }
    }

    /// Whether a point is always the decimal mark. CSV with semicolons usually has 12,5, other CSV has 12.5.
    fn has_points(&self) -> bool {
        self.decimal.map_or(self.syntax.delimiter != ';', |d| d == '.')
    }

    /// The decimal mark of an unsigned number. `None` if its only mark could also be a thousands separator.
    fn decimal(&self, number: &str) -> Option<char> {
        if self.decimal.is_some() {
            return self.decimal;
        }
        let Some((whole, after)) = number.rfind(['.', ',']).and_then(|at| number.split_at_checked(at)) else {
            return Some('.');
        };
        let (mark, other) = if after.starts_with('.') { ('.', ',') } else { (',', '.') };
        match () {
            // A mark that occurs twice is a group separator.
            () if whole.contains(mark) => Some(other),
            () if whole.contains(cast::is_mark) => Some(mark),
            // The digits before or after the mark cannot be a group.
            () if after.len() != 4 || whole.is_empty() || whole.len() > 3 || whole.starts_with('0') => {
                Some(mark)
            }
            // Where fields end with semicolons 12,375 is a fraction, elsewhere 12.375.
            () if (mark == '.') == self.has_points() => Some(mark),
            () => None,
        }
    }

    /// Whether grouped digits can only be a number. If not, they are a number only in a column that the user declared numeric:
    /// `602 123 456` may be a phone number, `100,200,300` a list and `192.168.100.101` an address.
    fn is_number(&self, unsigned: &str, decimal: char) -> bool {
        let is_byte = |part: &str| part.parse::<u8>().is_ok();
        match unsigned.chars().find(|c| cast::is_mark(*c) && *c != decimal) {
            None | Some('\'' | '\u{2019}') => true,
            Some(_) if unsigned.contains(decimal) => true,
            Some('.' | ',') if self.decimal.is_none() => false,
            Some('.') => unsigned.split('.').count() != 4 || !unsigned.split('.').all(is_byte),
            Some(',') => true,
            Some(_) => false,
        }
    }
}

/// Whether a numeric column would print the value differently from the field's text.
fn loses_form(v: &Value<'_>) -> bool {
    match v {
        Value::Int(v, text) => v.to_string().as_bytes() != *text,
        Value::Float(v, text) => v.to_string().as_bytes() != *text,
        _ => false,
    }
}

impl Decoder {
    pub(super) fn record(&mut self, text: &str) -> Result<(), String> {
        let Some(mut csv) = self.csv.take() else { return Ok(()) };
        csv.members.clear();
        csv.syntax.is_lenient = !self.is_inexact;
        let result = match csv.is_in_order(text) {
            _ if line(text) == csv.header => Ok(()),
            Some(true) => Ok(()),
            Some(false) => Err("it is a header with the fields in another order".into()),
            None => self.fields(text, &mut csv),
        };
        let fits = result.is_err() || self.keep_members(&csv.members);
        self.csv = Some(csv);
        if fits { result } else { Err("the batch is full".into()) }
    }

    /// Whether the field's number depends on its column, so that another column would need its text.
    fn is_guessed(&self, field: &str) -> bool {
        let sort =
            self.dialect.filter(|_| !self.is_inexact).and_then(|d| CsvNumber::of(field, d)).map(|n| n.sort);
        matches!(sort, Some(Sort::PointOrGroup | Sort::CommaOrGroup | Sort::Pair | Sort::Power))
    }

    fn fields(&mut self, text: &str, csv: &mut Csv) -> Result<(), String> {
        let mut n = 0;
        for field in Fields::new(text, csv.syntax) {
            let field = field?;
            n += 1;
            let Some((node, member)) = csv.fields.get(n - 1) else { continue };
            let Some(v) = csv.value(&field) else { continue };
            let is_taken = self.place(*node, v, false);
            if self.rest.is_none() {
                continue;
            }
            let loses_form = loses_form(&v) || self.is_guessed(&field);
            if is_taken && !loses_form {
                continue;
            }
            if !csv.members.is_empty() {
                csv.members.push(b',');
            }
            csv.members.extend_from_slice(member);
            match v {
                Value::Int(..) | Value::Float(..) if !loses_form => {
                    csv.members.extend_from_slice(field.as_bytes());
                }
                _ => scan::quote(field.as_bytes(), &mut csv.members),
            }
        }
        match csv.fields.len() {
            all if n == all => {}
            all if n > all => return Err(format!("it has {n} fields, not {all}")),
            all if n == 1 => {
                let between = csv.syntax.delimiter;
                return Err(format!(
                    "it has one field, not {all}: the separator may be another one than {between:?}"
                ));
            }
            // Put this before the reasons of single columns, because only the first few are reported.
            all => self.reasons.insert(0, format!("value has {n} fields, not {all}")),
        }
        Ok(())
    }
}
