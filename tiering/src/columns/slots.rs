//! Column builders: Arrow arrays whose nulls are filled in only when the next value comes.
//!
//! Invariants:
//! - A row without a value costs nothing.
//! - The current row's value can be undone.
//! - A column holds at most 2 GB of text, which the decoder enforces.
//!
//! Called by the decoders.

use super::cast::{self, Cell};
use super::decode::json::Decoder;
use super::decode::scan::{self, EXACT_MAX, Form, Number};
use super::list::{Column, Kind};
use super::observed::Sort;
use super::time;
use arrow_array::{
    ArrayRef, BooleanArray, Date32Array, Float64Array, Int64Array, StringArray, TimestampMicrosecondArray,
    new_null_array,
};
use arrow_buffer::{BooleanBuffer, Buffer, NullBuffer, NullBufferBuilder, OffsetBuffer, ScalarBuffer};
use arrow_schema::ArrowError;
use std::collections::BTreeSet;
use std::sync::Arc;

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
            (Some(kind), _) => format!("'{shown}' is not a {}", kind.name()),
            (None, _) => format!("{shown} is not a JSON value"),
        }
    }

    /// The beginning of the text, for error messages.
    fn shown(&self) -> String {
        let mut text = Vec::new();
        self.write(&mut text);
        let text = String::from_utf8_lossy(&text);
        let mut shown: String = text.chars().take(SHOWN_MAX).collect();
        if shown.len() < text.len() {
            shown.push_str("...");
        }
        shown
    }

    /// The value as a type that a user asked for.
    fn cast(&self, kind: Kind, is_earlier: bool) -> Option<Cell> {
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
fn unescaped_time(escaped: &str) -> Option<String> {
    if escaped.len() > ESCAPED_TIME_MAX || !matches!(escaped.as_bytes().first(), Some(b'0'..=b'9' | b'\\')) {
        return None;
    }
    let mut plain = Vec::with_capacity(escaped.len());
    scan::unescape(escaped.as_bytes(), &mut plain);
    String::from_utf8(plain).ok()
}

pub struct Scalars<T> {
    values: Vec<T>,
    nulls: NullBufferBuilder,
}

impl<T: Copy + Default> Scalars<T> {
    fn new() -> Self {
        Scalars { values: Vec::new(), nulls: NullBufferBuilder::new(0) }
    }

    fn pad(&mut self, row: usize) {
        if self.values.len() < row {
            self.nulls.append_n_nulls(row - self.values.len());
            self.values.resize(row, T::default());
        }
    }

    #[inline]
    fn set(&mut self, row: usize, v: T) -> bool {
        self.pad(row);
        self.values.push(v);
        self.nulls.append_non_null();
        true
    }

    fn undo(&mut self, row: usize) {
        if self.values.len() > row {
            self.values.truncate(row);
            self.nulls.truncate(row);
        }
    }

    fn take(&mut self, rows: usize) -> (Vec<T>, Option<NullBuffer>) {
        self.pad(rows);
        let next = Vec::with_capacity(self.values.len());
        (std::mem::replace(&mut self.values, next), self.nulls.finish())
    }
}

pub struct Text {
    data: Vec<u8>,
    ends: Vec<i32>,
    nulls: NullBufferBuilder,
}

impl Text {
    pub fn new() -> Text {
        Text { data: Vec::new(), ends: vec![0], nulls: NullBufferBuilder::new(0) }
    }

    fn rows(&self) -> usize {
        self.ends.len() - 1
    }

    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    fn pad(&mut self, row: usize) {
        let rows = self.rows();
        if rows < row {
            self.nulls.append_n_nulls(row - rows);
            self.ends.resize(row + 1, self.data.len() as i32);
        }
    }

    /// Sets the row's text to what `write` appends.
    #[inline]
    pub fn set(&mut self, row: usize, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        self.pad(row);
        write(&mut self.data);
        self.ends.push(self.data.len() as i32);
        self.nulls.append_non_null();
        true
    }

    pub fn undo(&mut self, row: usize) {
        if self.rows() > row {
            self.ends.truncate(row + 1);
            self.data.truncate(self.ends.last().map_or(0, |e| *e as usize));
            self.nulls.truncate(row);
        }
    }

    pub fn finish(&mut self, rows: usize) -> Result<ArrayRef, ArrowError> {
        self.pad(rows);
        let ends = std::mem::replace(&mut self.ends, vec![0]);
        let next = Vec::with_capacity(self.data.len());
        let data = std::mem::replace(&mut self.data, next);
        let offsets = OffsetBuffer::new(ScalarBuffer::from(ends));
        Ok(Arc::new(StringArray::try_new(offsets, Buffer::from_vec(data), self.nulls.finish())?))
    }
}

enum Cells {
    Bool(Scalars<bool>),
    Long(Scalars<i64>),
    Double(Scalars<f64>),
    Text(Text),
    Timestamp(Scalars<i64>),
    Date(Scalars<i32>),
}

pub struct Slot {
    cells: Cells,
    kind: Kind,
    /// Values are converted to the kind, as the user wants it.
    is_asked: bool,
    is_used: bool,
    id: i32,
    /// Values are read by the rules before version 3, to match an existing file (`Provenance::earlier`).
    is_earlier: bool,
}

impl Decoder {
    /// Fills the columns with these ids by the rules before version 3 (`Provenance::earlier`).
    pub(crate) fn with_earlier(mut self, ids: &BTreeSet<i32>) -> Decoder {
        for slot in &mut self.slots {
            slot.is_earlier = ids.contains(&slot.id);
        }
        self
    }
}

impl Slot {
    pub fn new(column: &Column) -> Slot {
        let (kind, is_asked) = (column.kind, column.is_asked);
        let cells = match kind {
            Kind::Boolean => Cells::Bool(Scalars::new()),
            Kind::Long => Cells::Long(Scalars::new()),
            Kind::Double => Cells::Double(Scalars::new()),
            Kind::String => Cells::Text(Text::new()),
            Kind::Timestamptz => Cells::Timestamp(Scalars::new()),
            Kind::Date => Cells::Date(Scalars::new()),
        };
        Slot { cells, kind, is_asked, is_used: false, id: column.id, is_earlier: false }
    }

    pub fn is_asked(&self) -> bool {
        self.is_asked
    }

    /// Sets the row's value, if the type holds it.
    #[inline]
    pub fn set(&mut self, row: usize, value: Value<'_>) -> bool {
        let is_set = match (&mut self.cells, value) {
            (Cells::Long(c), Value::Int(v, _)) => c.set(row, v),
            (Cells::Double(c), Value::Float(v, _)) => c.set(row, v),
            (Cells::Text(c), Value::Plain(t)) => c.set(row, |out| out.extend_from_slice(t.as_bytes())),
            (Cells::Text(c), value) => c.set(row, |out| value.write(out)),
            (Cells::Bool(c), Value::Bool(v, _)) => c.set(row, v),
            (Cells::Double(c), Value::Int(v, _)) if v.unsigned_abs() <= EXACT_MAX => c.set(row, v as f64),
            // Above `EXACT_MAX`, a number written with a point is left to a double column.
            (Cells::Long(c), Value::Float(v, t)) => {
                cast::whole(v, t).filter(|v| v.unsigned_abs() <= EXACT_MAX).is_some_and(|v| c.set(row, v))
            }
            (Cells::Timestamp(c), Value::Plain(t)) => {
                time::timestamp(t.as_bytes()).is_some_and(|v| c.set(row, v))
            }
            (Cells::Date(c), Value::Plain(t)) => time::date(t.as_bytes()).is_some_and(|v| c.set(row, v)),
            (Cells::Timestamp(_) | Cells::Date(_), Value::Padded(t)) => {
                return self.set(row, Value::Plain(t.trim_ascii()));
            }
            (Cells::Timestamp(_) | Cells::Date(_), Value::Escaped(t)) => self.set_escaped(row, t),
            _ => false,
        };
        let is_set = is_set || (self.is_asked && self.set_cast(row, value));
        self.is_used |= is_set;
        is_set
    }

    #[cold]
    fn set_escaped(&mut self, row: usize, escaped: &str) -> bool {
        !self.is_earlier && unescaped_time(escaped).is_some_and(|t| self.set(row, Value::Plain(&t)))
    }

    #[cold]
    fn set_cast(&mut self, row: usize, value: Value<'_>) -> bool {
        match (&mut self.cells, value.cast(self.kind, self.is_earlier)) {
            (Cells::Bool(c), Some(Cell::Bool(v))) => c.set(row, v),
            (Cells::Long(c), Some(Cell::Long(v))) | (Cells::Timestamp(c), Some(Cell::Timestamp(v))) => {
                c.set(row, v)
            }
            (Cells::Double(c), Some(Cell::Double(v))) => c.set(row, v),
            (Cells::Date(c), Some(Cell::Date(v))) => c.set(row, v),
            _ => false,
        }
    }

    /// Takes back the row's value, if it has one.
    pub fn undo(&mut self, row: usize) {
        match &mut self.cells {
            Cells::Bool(c) => c.undo(row),
            Cells::Long(c) | Cells::Timestamp(c) => c.undo(row),
            Cells::Double(c) => c.undo(row),
            Cells::Text(c) => c.undo(row),
            Cells::Date(c) => c.undo(row),
        }
    }

    pub fn finish(&mut self, rows: usize) -> Result<ArrayRef, ArrowError> {
        if !std::mem::take(&mut self.is_used) {
            return Ok(new_null_array(&self.kind.data_type(), rows));
        }
        Ok(match &mut self.cells {
            Cells::Bool(c) => {
                let (values, nulls) = c.take(rows);
                Arc::new(BooleanArray::new(BooleanBuffer::from(values), nulls))
            }
            Cells::Long(c) => {
                let (values, nulls) = c.take(rows);
                Arc::new(Int64Array::try_new(values.into(), nulls)?)
            }
            Cells::Double(c) => {
                let (values, nulls) = c.take(rows);
                Arc::new(Float64Array::try_new(values.into(), nulls)?)
            }
            Cells::Text(c) => c.finish(rows)?,
            Cells::Timestamp(c) => {
                let (values, nulls) = c.take(rows);
                Arc::new(TimestampMicrosecondArray::try_new(values.into(), nulls)?.with_timezone("UTC"))
            }
            Cells::Date(c) => {
                let (values, nulls) = c.take(rows);
                Arc::new(Date32Array::try_new(values.into(), nulls)?)
            }
        })
    }
}
