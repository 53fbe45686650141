//! Decodes values that hold one CSV record each (RFC 4180, or as spreadsheets save it), with field names from a header line.
//!
//! A table without raw values keeps the fields that no column holds as written in its column `value_rest`, which `rest` builds. A
//! *reason* is a text in a row's `kafka_error`. A decoder `is_inexact` if it follows the decoding rules before version 4, as it
//! must for older files and beside older brokers.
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

use super::csv_fields::{CsvFieldError, CsvFields, CsvSyntax, without_line_end};
use super::csv_number::{CsvDialect, CsvNumber};
use super::escapes;
use super::json::{BATCH_BYTES_MAX, RecordDecoder};
use super::place::{NOT_COVERED, PendingReason};
use super::scan::JsonNumber;
use crate::columns::observed::ValueSort;
use crate::columns::tree::{KeyTree, ROOT};
use crate::columns::value::ScannedValue;
use crate::columns::{cast, time};
use crate::row_error;
use std::collections::{BTreeMap, BTreeSet};

const HEADER_BYTES_MAX: usize = 64 << 10;
/// Candidate delimiters. The first of them that a header has outside quotes is used.
const DELIMITERS: [char; 4] = [',', ';', '\t', '|'];
const BYTE_ORDER_MARK: char = '\u{feff}';

/// How the CSV records of a topic are written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvFormat {
    /// The names of the fields, as a record.
    pub header: String,
    /// The character between fields. `None`: it is detected from the header.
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
    /// What the format says about how numbers are written.
    pub(crate) fn dialect(&self) -> CsvDialect {
        let delimiter = self.delimiter.unwrap_or_else(|| detect_delimiter(&self.header));
        // `is_rebuilt` is only for values that were made again from a file's columns.
        CsvDialect { decimal: self.decimal, delimiter, is_rebuilt: false }
    }

    /// The sorted names of the fields, without blanks around them; none if the header cannot be used.
    pub(crate) fn names(&self) -> Vec<String> {
        match CsvReader::new(self, &mut KeyTree::new(&[])) {
            Ok(reader) => reader.index_by_name.into_keys().collect(),
            Err(_) => Vec::new(),
        }
    }

    fn quote_char(&self) -> Option<char> {
        if self.quote == NO_QUOTE { None } else { Some(self.quote.chars().next().unwrap_or('"')) }
    }
}

impl From<&str> for CsvFormat {
    fn from(header: &str) -> Self {
        CsvFormat { header: header.to_string(), ..CsvFormat::default() }
    }
}

/// Why a header line cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CsvHeaderError {
    #[error("the header is empty")]
    Empty,
    #[error("the header has {0} bytes, more than {HEADER_BYTES_MAX}")]
    TooLong(usize),
    #[error("the header has the name '{0}' twice")]
    Twice(String),
    #[error("the header is not a CSV record: {0}")]
    Broken(CsvFieldError),
}

/// The part of a decoder that reads the records of one CSV format.
pub(super) struct CsvReader {
    fields: Vec<HeaderField>,
    index_by_name: BTreeMap<String, usize>,
    /// The current record's fields that no column holds as written, as JSON members with commas between them.
    leftovers: Vec<u8>,
    header: String,
    syntax: CsvSyntax,
    decimal_mark: Option<char>,
    null_text: String,
}

struct HeaderField {
    node: u32,
    /// The field's name as the start of a JSON member: `"name":`.
    json_key: Vec<u8>,
}

/// Whether a record is data or a header line that was produced along with the data.
enum LineKind {
    Data,
    Header,
    ReorderedHeader,
}

fn is_date_or_timestamp(text: &str) -> bool {
    time::date(text.as_bytes()).is_some() || time::timestamp(text.as_bytes()).is_some()
}

fn detect_delimiter(header: &str) -> char {
    DELIMITERS.into_iter().find(|candidate| occurs_outside_quotes(header, *candidate)).unwrap_or(',')
}

fn occurs_outside_quotes(text: &str, wanted: char) -> bool {
    let mut is_quoted = false;
    for character in text.chars() {
        is_quoted ^= character == '"';
        if !is_quoted && character == wanted {
            return true;
        }
    }
    false
}

fn number_value(number: JsonNumber, field: &str) -> ScannedValue<'_> {
    match number {
        JsonNumber::Int(int) => ScannedValue::Int(int, field.as_bytes()),
        JsonNumber::Float(float) => ScannedValue::Float(float, field.as_bytes()),
        JsonNumber::Huge => ScannedValue::Huge(field),
    }
}

impl CsvReader {
    /// Parses the format's header, and gives each of its names a node in `tree`.
    pub fn new(format: &CsvFormat, tree: &mut KeyTree) -> Result<CsvReader, CsvHeaderError> {
        let header = format.header.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&format.header);
        if header.len() > HEADER_BYTES_MAX {
            return Err(CsvHeaderError::TooLong(header.len()));
        }
        if header.trim().is_empty() {
            return Err(CsvHeaderError::Empty);
        }

        let detected = detect_delimiter(header);
        let quote = format.quote_char();
        // The header may use another delimiter than the records. A lenient syntax accepts quotes that RFC 4180 forbids.
        let header_syntax = CsvSyntax {
            delimiter: format.delimiter.filter(|delimiter| header.contains(*delimiter)).unwrap_or(detected),
            quote,
            is_lenient: !format.quote.is_empty(),
        };

        let mut index_by_name = BTreeMap::new();
        let mut fields = Vec::new();
        for name in CsvFields::new(header, header_syntax) {
            let untrimmed = name.map_err(CsvHeaderError::Broken)?;
            // Trim the name, unless the table already has a column for the untrimmed one.
            let name = if tree.known(ROOT, &untrimmed).is_some() { &*untrimmed } else { untrimmed.trim() };
            if index_by_name.insert(name.to_string(), fields.len()).is_some() {
                return Err(CsvHeaderError::Twice(name.to_string()));
            }

            let mut json_key = Vec::new();
            escapes::quote(name.as_bytes(), &mut json_key);
            json_key.push(b':');
            fields.push(HeaderField { node: tree.child(ROOT, name), json_key });
        }

        Ok(CsvReader {
            fields,
            index_by_name,
            leftovers: Vec::new(),
            header: without_line_end(header).to_string(),
            syntax: CsvSyntax { delimiter: format.delimiter.unwrap_or(detected), quote, is_lenient: true },
            decimal_mark: format.decimal,
            null_text: format.null.clone(),
        })
    }

    /// Takes a record for a header if its fields are distinct names of the header. An older header may have fewer names.
    fn classify(&self, record: &str) -> LineKind {
        if without_line_end(record) == self.header {
            return LineKind::Header;
        }

        let mut is_in_order = true;
        let mut seen = BTreeSet::new();
        for (position, field) in CsvFields::new(record, self.syntax).enumerate() {
            let Ok(field) = field else { return LineKind::Data };
            // Most records are ruled out here.
            let Some(&index) = self.index_by_name.get(field.trim()) else { return LineKind::Data };
            if !seen.insert(index) {
                return LineKind::Data;
            }
            is_in_order &= index == position;
        }

        // A single field that equals a name may be data.
        if seen.len() <= 1 && self.fields.len() != 1 {
            return LineKind::Data;
        }
        if is_in_order { LineKind::Header } else { LineKind::ReorderedHeader }
    }

    /// The value that a field stands for; `None` for null.
    fn parse_field<'a>(&self, field: &'a str) -> Option<ScannedValue<'a>> {
        if field.is_empty() || field == self.null_text {
            return None;
        }

        let trimmed = field.trim_ascii();
        Some(match trimmed.as_bytes().first() {
            Some(b't' | b'T') if trimmed.eq_ignore_ascii_case("true") => ScannedValue::Bool(true, field),
            Some(b'f' | b'F') if trimmed.eq_ignore_ascii_case("false") => ScannedValue::Bool(false, field),
            Some(b'-' | b'+' | b'.' | b',' | b'0'..=b'9') => self.parse_numeric_field(field, trimmed),
            _ => ScannedValue::Plain(field),
        })
    }

    /// The value of a field that begins like a number. A *mark* is a point, a comma, a space or an apostrophe, and
    /// `cast::marked` parses a number with the given decimal mark if its groups of digits are well formed.
    fn parse_numeric_field<'a>(&self, field: &'a str, trimmed: &str) -> ScannedValue<'a> {
        // A number as JSON writes it needs no closer look, unless its point may separate thousands.
        if let Some(number) = cast::strict(trimmed)
            && (matches!(number, JsonNumber::Int(_))
                || self.point_is_decimal_mark()
                || !trimmed.contains('.'))
        {
            return number_value(number, field);
        }

        let unsigned = trimmed.strip_prefix(['-', '+']).unwrap_or(trimmed);
        let after_digits =
            unsigned.trim_start_matches(|next: char| next.is_ascii_digit() || cast::is_mark(next));
        let is_numeric = after_digits.is_empty() || after_digits.starts_with(['e', 'E']);
        if is_numeric && unsigned.contains(cast::is_mark) {
            let decimal_mark = self.decimal_mark_of(unsigned);
            if let Some(mark) = decimal_mark
                && self.is_surely_number(unsigned, mark)
                && let Some(number) = cast::marked(trimmed, mark, cast::strict)
            {
                return number_value(number, field);
            }
            // `Marked` leaves it to the column whether these digits with separators are a number.
            return ScannedValue::Marked(field, decimal_mark);
        }

        if after_digits.is_empty() && trimmed.len() > 1 {
            // Digits that are no JSON number have a leading zero or a plus, like postal codes and phone numbers.
            ScannedValue::Code(field)
        } else if trimmed.len() < field.len() && is_date_or_timestamp(trimmed) {
            ScannedValue::Padded(field)
        } else {
            ScannedValue::Plain(field)
        }
    }

    /// Whether a point is always the decimal mark. CSV with semicolons usually has 12,5, other CSV has 12.5.
    fn point_is_decimal_mark(&self) -> bool {
        match self.decimal_mark {
            Some(mark) => mark == '.',
            None => self.syntax.delimiter != ';',
        }
    }

    /// The decimal mark of an unsigned number. `None` if its only mark could also be a thousands separator.
    fn decimal_mark_of(&self, number: &str) -> Option<char> {
        if self.decimal_mark.is_some() {
            return self.decimal_mark;
        }
        let Some((before, from_mark)) = number.rfind(['.', ',']).and_then(|at| number.split_at_checked(at))
        else {
            return Some('.');
        };

        let is_point = from_mark.starts_with('.');
        let last_mark = if is_point { '.' } else { ',' };
        // A mark that occurs twice is a group separator.
        if before.contains(last_mark) {
            return Some(if is_point { ',' } else { '.' });
        }
        if before.contains(cast::is_mark) {
            return Some(last_mark);
        }

        let may_be_groups =
            from_mark.len() == ",000".len() && (1..=3).contains(&before.len()) && !before.starts_with('0');
        // Where fields end with semicolons 12,375 is a fraction, elsewhere 12.375.
        let is_usual_mark = is_point == self.point_is_decimal_mark();
        (is_usual_mark || !may_be_groups).then_some(last_mark)
    }

    /// Whether grouped digits can only be a number. If not, they are a number only in a column that the user declared numeric:
    /// `602 123 456` may be a phone number, `100,200,300` a list and `192.168.100.101` an address.
    fn is_surely_number(&self, unsigned: &str, decimal_mark: char) -> bool {
        let is_byte = |part: &str| part.parse::<u8>().is_ok();
        let group_separator = unsigned.chars().find(|next| cast::is_mark(*next) && *next != decimal_mark);
        match group_separator {
            None | Some('\'' | '\u{2019}') => true,
            Some(_) if unsigned.contains(decimal_mark) => true,
            Some('.' | ',') if self.decimal_mark.is_none() => false,
            Some('.') => unsigned.split('.').count() != 4 || !unsigned.split('.').all(is_byte),
            Some(',') => true,
            Some(_) => false,
        }
    }
}

/// Whether a numeric column would print the value differently from the field's text.
fn prints_differently(value: &ScannedValue<'_>) -> bool {
    match value {
        ScannedValue::Int(int, text) => int.to_string().as_bytes() != *text,
        ScannedValue::Float(float, text) => float.to_string().as_bytes() != *text,
        _ => false,
    }
}

impl RecordDecoder {
    /// Decodes one CSV record into the current row, or says why it is none.
    pub(super) fn decode_csv_record(&mut self, text: &str, csv: &mut CsvReader) -> Result<(), String> {
        csv.leftovers.clear();
        // Only today's rules accept quotes that RFC 4180 forbids.
        csv.syntax.is_lenient = !self.is_inexact;

        match csv.classify(text) {
            LineKind::Header => Ok(()),
            LineKind::ReorderedHeader => Err("it is a header with the fields in another order".into()),
            LineKind::Data => {
                let field_count = self.place_csv_fields(text, csv)?;
                self.check_field_count(field_count, csv)?;
                self.write_csv_leftovers(&csv.leftovers)
            }
        }
    }

    /// Whether the field's number depends on its column, so that another column would need its text.
    fn is_ambiguous_number(&self, field: &str) -> bool {
        if self.is_inexact {
            return false;
        }
        let Some(number) = self.dialect.and_then(|dialect| CsvNumber::parse(field, dialect)) else {
            return false;
        };
        // Such as `1.200`, `1,200`, `2,4` and `12E3`.
        matches!(
            number.sort,
            ValueSort::PointOrGroup | ValueSort::CommaOrGroup | ValueSort::Pair | ValueSort::Power
        )
    }

    /// Gives each field to its columns, and collects those that no column holds as written. Returns the number of fields.
    fn place_csv_fields(&mut self, text: &str, csv: &mut CsvReader) -> Result<usize, String> {
        let mut field_count = 0;
        for field in CsvFields::new(text, csv.syntax) {
            let field = field.map_err(|error| error.to_string())?;
            field_count += 1;
            let Some(header_field) = csv.fields.get(field_count - 1) else { continue };
            let Some(value) = csv.parse_field(&field) else { continue };

            // Only in JSON can a value be covered, by a column that holds the whole object around it.
            let is_taken = self.place(header_field.node, value, NOT_COVERED);
            if self.rest.is_none() {
                continue;
            }
            let needs_text = prints_differently(&value) || self.is_ambiguous_number(&field);
            if is_taken && !needs_text {
                continue;
            }

            if !csv.leftovers.is_empty() {
                csv.leftovers.push(b',');
            }
            csv.leftovers.extend_from_slice(&header_field.json_key);
            if matches!(value, ScannedValue::Int(..) | ScannedValue::Float(..)) && !needs_text {
                csv.leftovers.extend_from_slice(field.as_bytes());
            } else {
                escapes::quote(field.as_bytes(), &mut csv.leftovers);
            }
        }
        Ok(field_count)
    }

    /// Refuses a record with too many fields, or with one instead of several. Any other short record only gets a reason.
    fn check_field_count(&mut self, found: usize, csv: &CsvReader) -> Result<(), String> {
        let expected = csv.fields.len();
        if found == expected {
            return Ok(());
        }
        if found > expected {
            return Err(format!("it has {found} fields, not {expected}"));
        }
        if found == 1 {
            let delimiter = csv.syntax.delimiter;
            return Err(format!(
                "it has one field, not {expected}: the separator may be another one than {delimiter:?}"
            ));
        }

        // Put this before the reasons of single columns, because only the first few are reported.
        self.reasons.insert(0, PendingReason::general(row_error::of_short_record(found, expected)));
        Ok(())
    }

    /// Writes the fields that no column took, given as JSON members, to the row's cell of `rest`.
    fn write_csv_leftovers(&mut self, members: &[u8]) -> Result<(), String> {
        let Some(rest) = &mut self.rest else { return Ok(()) };
        if members.is_empty() {
            return Ok(());
        }

        let has_room = rest.bytes() + members.len() + "{}".len() <= BATCH_BYTES_MAX;
        let is_written = has_room
            && rest.set(self.row, |out| {
                out.push(b'{');
                out.extend_from_slice(members);
                out.push(b'}');
            });
        if is_written { Ok(()) } else { Err("the batch is full".into()) }
    }
}
