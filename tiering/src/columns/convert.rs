//! Converts a value for a column by the rules of version 4: exactly, or so that the row says why not.
//!
//! Invariants:
//! - The functions are pure.
//! - The result depends on the value, the column and the CSV format alone, so `verify` gets it again.
//!
//! Called by `slots` for every value that does not fit its column as it is.

use super::cast::{self, Cell};
use super::decode::csv_number::{CsvNumber, Dialect};
use super::decode::scan::EXACT_MAX;
use super::kind::{Kind, Mark, Reading, Unit};
use super::number::Digits;
use super::observed::Sort;
use super::time;
use super::value::Value;
use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use std::ops::Range;

/// The years 2000 to 2099 in seconds since 1970.
const CENTURY: Range<i128> = 946_684_800..4_102_444_800;
/// The part of them that is in January 1970 if it is read as milliseconds.
const SECONDS_IN_JANUARY: Range<i128> = CENTURY.start..31 * 86_400_000;
/// Numbers that are more likely a year, or a spreadsheet's day of the years 2000 to 2099, than days since 1970.
const UNLIKELY_DAYS: [Range<i128>; 2] = [1_900..2_101, 36_526..73_051];

/// A converted value, and whether it is sure to be what was written.
pub type Converted = Option<(Cell, bool)>;

/// What a column wants.
#[derive(Clone, Copy)]
pub struct Target {
    pub kind: Kind,
    pub reading: Reading,
    pub is_asked: bool,
    /// Digits in a string are a count like any number (`Provenance::earlier`).
    pub is_earlier: bool,
    /// `None`: the values are JSON.
    pub dialect: Option<Dialect>,
}

/// Whether digits are a day or a time without separators, such as `20260301101500`.
fn is_calendar(digits: &str) -> bool {
    let digits = digits.as_bytes();
    let Some((&[y0, y1, y2, y3, m0, m1, d0, d1], clock)) = digits.split_first_chunk() else { return false };
    let is_below = |at: usize, limit: &[u8]| clock.get(at..at + 2).is_none_or(|two| two < limit);
    matches!(&[y0, y1], b"19" | b"20")
        && matches!(clock.len(), 0 | 4 | 6 | 9)
        && time::date(&[y0, y1, y2, y3, b'-', m0, m1, b'-', d0, d1]).is_some()
        && is_below(0, b"24")
        && is_below(2, b"60")
        && is_below(4, b"60")
}

/// What a count says about its unit.
fn count_sort(kind: Kind, d: Digits<'_>) -> Sort {
    let is_in = |power: i64, range: &Range<i128>| d.scaled(power).is_some_and(|(n, _)| range.contains(&n));
    match () {
        () if d.bare().is_some_and(is_calendar) => Sort::Text,
        () if kind == Kind::Date && UNLIKELY_DAYS.iter().any(|days| is_in(0, days)) => Sort::NoDays,
        () if kind == Kind::Date => Sort::Count,
        () if is_in(0, &SECONDS_IN_JANUARY) => Sort::Seconds,
        () if is_in(-6, &CENTURY) => Sort::Micros,
        () if is_in(-9, &CENTURY) => Sort::Nanos,
        () => Sort::Count,
    }
}

/// Bytes in Base64, as Connect and Protobuf write them into JSON.
pub fn bytes(value: Value<'_>) -> Option<Vec<u8>> {
    const ANY_PADDING: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const ENGINES: [GeneralPurpose; 2] =
        [GeneralPurpose::new(&STANDARD, ANY_PADDING), GeneralPurpose::new(&URL_SAFE, ANY_PADDING)];
    let text = value.scalar()?;
    ENGINES.iter().find_map(|engine| engine.decode(text.as_bytes()).ok())
}

impl Target {
    /// `None` if the column cannot hold the value. Strings, bytes and containers are not converted here.
    pub fn convert(&self, value: Value<'_>) -> Converted {
        match self.kind {
            Kind::Boolean if self.is_asked => value.cast(Kind::Boolean, false).map(|cell| (cell, true)),
            Kind::Date | Kind::Timestamp | Kind::Timestamptz => self.time(value),
            kind if kind.is_number() => {
                let (cell, is_exact) = self.digits(value, |d| self.number(d))?;
                Some((cell, is_exact && !self.is_unsure(value)))
            }
            _ => None,
        }
    }

    /// Whether it is a CSV field such as `1.250`, and the column's values disagree with each other or with the delimiter about it.
    fn is_unsure(&self, value: Value<'_>) -> bool {
        let unsure: &[Sort] = match self.reading.mark {
            Some(Mark::Both) => &[Sort::PointOrGroup, Sort::CommaOrGroup],
            Some(Mark::Comma) if self.reading.is_guess => &[Sort::PointOrGroup],
            Some(Mark::Point) if self.reading.is_guess => &[Sort::CommaOrGroup],
            _ => return false,
        };
        unsure.contains(&value.exact_sort(self.dialect))
    }

    /// What a value tells about this column.
    pub fn sort(&self, value: Value<'_>) -> Sort {
        match self.kind {
            Kind::Date | Kind::Timestamp | Kind::Timestamptz => {
                self.digits(value, |d| Some(count_sort(self.kind, d))).unwrap_or(Sort::Text)
            }
            // It stays text when the user no longer names it.
            Kind::String if self.is_asked => Sort::Text,
            _ => value.exact_sort(self.dialect),
        }
    }

    /// Gives the value's digits to `read`, if it is a number for this column.
    fn digits<T>(&self, value: Value<'_>, read: impl FnOnce(Digits<'_>) -> Option<T>) -> Option<T> {
        if let Value::Bool(v, _) = value {
            let is_number = self.is_asked && self.kind.is_number();
            return read(Digits::parse(if v { "1" } else { "0" }).filter(|_| is_number)?);
        }
        let text = value.scalar()?;
        let Some(dialect) = self.dialect.filter(|d| value.is_field(*d)) else {
            let is_number = self.is_asked || value.is_number() || cast::strict(&text).is_some();
            return read(Digits::parse(text.trim()).filter(|_| is_number)?);
        };
        let Some(n) = CsvNumber::of(&text, dialect) else {
            return read(
                Digits::parse(text.trim()).filter(|_| self.is_asked && dialect.usual() == Mark::Point)?,
            );
        };
        let is_number = match n.sort {
            // A column without a mark cannot tell its readers that it guessed.
            Sort::PointOrGroup if self.reading.mark.is_none() => dialect.usual() == Mark::Point,
            Sort::CommaOrGroup if self.reading.mark.is_none() => dialect.usual() == Mark::Comma,
            _ if self.is_asked => true,
            Sort::Code | Sort::Text => false,
            Sort::Pair => self.reading.mark.map_or(self.kind != Kind::Long, |mark| mark != Mark::Point),
            Sort::Power => matches!(self.kind, Kind::Float | Kind::Double),
            _ => true,
        };
        n.read(dialect.chosen(self.reading.mark), |d| read(Some(d).filter(|_| is_number)?))
    }

    fn number(&self, d: Digits<'_>) -> Converted {
        let exact = |cell| (cell, true);
        match self.kind {
            Kind::Int => d.whole()?.try_into().ok().map(Cell::Int).map(exact),
            // Above `EXACT_MAX`, a number written with a point is left to a double column.
            Kind::Long => {
                let fits = |v: &i64| self.is_asked || d.is_integer() || v.unsigned_abs() <= EXACT_MAX;
                d.whole().filter(fits).map(Cell::Long).map(exact)
            }
            Kind::Decimal(precision, scale) => d.decimal(precision, scale).map(Cell::Decimal).map(exact),
            Kind::Float => d.float().map(|(v, is_back)| (Cell::Float(v), is_back)),
            Kind::Double => {
                let (v, is_back) = d.double()?;
                // A whole number may be an id, which is useless if it is rounded.
                let is_held = || d.scaled(0).is_some_and(|(n, _)| n == v as i128 && n != i128::MAX);
                (self.is_asked || !d.is_integer() || is_held()).then_some((Cell::Double(v), is_back))
            }
            _ => None,
        }
    }

    fn time(&self, value: Value<'_>) -> Converted {
        let text = value.scalar()?;
        if !self.is_asked && self.kind != Kind::Timestamp {
            return None;
        }
        let is_count = self.digits(value, |_| Some(())).is_some();
        if !is_count {
            let kind = if self.kind == Kind::Date { Kind::Date } else { Kind::Timestamptz };
            return cast::text(kind, &text).map(|cell| (cell, true));
        }
        let has_unit = self.reading.unit.is_some() || self.is_earlier || value.is_number();
        if !has_unit && cast::is_unlikely_time(self.kind, &text) {
            return None;
        }
        self.digits(value, |d| self.count(d))
    }

    /// A number of days or of the column's unit since 1970.
    fn count(&self, d: Digits<'_>) -> Converted {
        let sort = count_sort(self.kind, d);
        if sort == Sort::Text {
            return None;
        }
        if self.kind == Kind::Date {
            return cast::day(d.whole()?.try_into().ok()?).map(|cell| (cell, true));
        }
        let (us, _) = d.scaled(self.reading.unit.unwrap_or(Unit::Millis).power())?;
        let is_likely = match self.reading.unit {
            None => sort != Sort::Seconds,
            Some(_) => !self.reading.is_guess || CENTURY.contains(&(us / 1_000_000)),
        };
        cast::moment(us.try_into().ok()?).map(|cell| (cell, is_likely))
    }

    /// Why the column's value may not be the one that was meant.
    pub fn doubt(&self, value: Value<'_>) -> String {
        let shown = value.shown();
        match self.kind.is_timestamp() {
            true => {
                let unit = self.reading.unit.unwrap_or(Unit::Millis).name();
                format!(
                    "'{shown}' was read as {unit} since 1970, which is unlikely: name its unit in lake.columns"
                )
            }
            false if self.is_unsure(value) => {
                format!("'{shown}' can be a thousand or a fraction: set lake.csv.decimal")
            }
            false => format!("'{shown}' has more digits than a {} holds, so it is rounded", self.kind),
        }
    }
}
