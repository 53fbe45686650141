//! Converts a value for a column by the current rules (version 4 in a file's footer): exactly, or so that the row says why not.
//!
//! A *sort* is a class of values, finer than a type. A column's `reading` has the `unit` in which its numbers count time since
//! 1970, its decimal `mark` in CSV, and whether that unit or mark is only a guess from its values.
//!
//! A value's `scalar` is the text of a number or a string. `Digits` is a decimal number as it was written: `scaled(n)`
//! is it times 10^n, rounded down, and `whole` is it as an `i64` if it is exactly one. A CSV dialect's `default_mark`
//! is the configured one, or else a comma if the delimiter is `;` and a point otherwise.
//!
//! Invariants:
//! - The functions are pure.
//! - The result depends on the value, the column and the CSV format alone, so `verify` gets it again.
//!
//! Called by `slots` for every value that does not fit its column as it is.

use super::cast::{self, Cell};
use super::decode::csv_number::{CsvDialect, CsvNumber};
use super::decode::scan::EXACT_MAX;
use super::kind::{ColumnKind, DecimalMark, EpochUnit, Reading};
use super::number::Digits;
use super::observed::ValueSort;
use super::time;
use super::value::ScannedValue;
use base64::Engine;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use schemas::types::CountUnit;
use std::ops::Range;

/// The years 2000 to 2099 in seconds since 1970.
const CENTURY: Range<i128> = 946_684_800..4_102_444_800;
/// The part of `CENTURY` that is in January 1970 if it is read as milliseconds.
const SECONDS_IN_JANUARY: Range<i128> = CENTURY.start..31 * 86_400_000;
/// How far from 0 seconds of about 1885 to 2054 are, such as times of birth. Smaller numbers are taken at their word: they are
/// placeholders, or milliseconds of a day.
const SECONDS_NEAR_1970: Range<u128> = 86_400_000..31 * 86_400_000;
/// Numbers that are more likely a year, or a spreadsheet's day of the years 2000 to 2099, than days since 1970.
const UNLIKELY_DAYS: [Range<i128>; 2] = [1_900..2_101, 36_526..73_051];

/// A value in the type of its column.
pub struct ConvertedCell {
    pub cell: Cell,
    /// The cell is sure to be what was written: it is neither rounded nor a doubtful reading.
    pub is_exact: bool,
}

impl ConvertedCell {
    pub fn exact(cell: Cell) -> ConvertedCell {
        ConvertedCell { cell, is_exact: true }
    }
}

/// The type that a column's values are converted to, and the rules for it.
#[derive(Clone, Copy)]
pub struct ConversionTarget {
    pub kind: ColumnKind,
    pub reading: Reading,
    /// The user named the column's type, so values are read more leniently.
    pub is_asked: bool,
    /// A schema gave the column its type.
    pub is_declared: bool,
    /// What integers count, by the JSON Schema of the current record.
    pub counts: Option<CountUnit>,
    /// The column is in a file of the rules before version 3, by which digits in a string are a count like any number.
    pub is_earlier: bool,
    /// `None`: the values are JSON.
    pub dialect: Option<CsvDialect>,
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

/// What a number in a column of dates or times says about its unit. `Text`: it is no count since 1970 at all.
/// `NoDays`: it is unlikely as days. `Count`: nothing speaks against days or milliseconds.
fn count_sort(kind: ColumnKind, digits: Digits<'_>) -> ValueSort {
    // `bare` is the digits of a number without a minus, a point or an exponent.
    if digits.bare().is_some_and(is_calendar) {
        return ValueSort::Text;
    }

    let is_in = |power_of_ten: i64, range: &Range<i128>| {
        digits.scaled(power_of_ten).is_some_and(|scaled| range.contains(&scaled.value))
    };
    if kind == ColumnKind::Date {
        let is_unlikely = UNLIKELY_DAYS.iter().any(|days| is_in(0, days));
        if is_unlikely { ValueSort::NoDays } else { ValueSort::Count }
    } else if is_in(0, &SECONDS_IN_JANUARY) {
        ValueSort::Seconds
    } else if is_in(-6, &CENTURY) {
        ValueSort::Micros
    } else if is_in(-9, &CENTURY) {
        ValueSort::Nanos
    } else {
        ValueSort::Count
    }
}

/// Decodes bytes from Base64, as Connect and Protobuf write them into JSON.
pub fn decode_base64(value: ScannedValue<'_>) -> Option<Vec<u8>> {
    const ANY_PADDING: GeneralPurposeConfig =
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const ENGINES: [GeneralPurpose; 2] =
        [GeneralPurpose::new(&STANDARD, ANY_PADDING), GeneralPurpose::new(&URL_SAFE, ANY_PADDING)];

    let text = value.scalar()?;
    ENGINES.iter().find_map(|engine| engine.decode(text.as_bytes()).ok())
}

impl ConversionTarget {
    /// Converts a value; `None` if the column cannot hold it. Strings, bytes and containers are not converted here.
    pub fn convert(&self, value: ScannedValue<'_>) -> Option<ConvertedCell> {
        match self.kind {
            ColumnKind::Boolean if self.is_asked => {
                // `false` is `is_earlier`, which makes no difference for booleans.
                value.cast(ColumnKind::Boolean, false).map(ConvertedCell::exact)
            }
            ColumnKind::Date | ColumnKind::Timestamp | ColumnKind::Timestamptz => self.convert_time(value),
            kind if kind.is_number() => {
                let ConvertedCell { cell, is_exact } =
                    self.with_digits(value, |digits| self.convert_number(digits))?;
                Some(ConvertedCell { cell, is_exact: is_exact && !self.is_unsure(value) })
            }
            _ => None,
        }
    }

    /// Whether it is a CSV field such as `1.250`, and the column's values disagree with each other or with the delimiter about it.
    fn is_unsure(&self, value: ScannedValue<'_>) -> bool {
        // `Both`: the column has fractions with either mark. `PointOrGroup` is `1.250`, and `CommaOrGroup` is `1,250`.
        let unsure: &[ValueSort] = match self.reading.mark {
            Some(DecimalMark::Both) => &[ValueSort::PointOrGroup, ValueSort::CommaOrGroup],
            Some(DecimalMark::Comma) if self.reading.is_guess => &[ValueSort::PointOrGroup],
            Some(DecimalMark::Point) if self.reading.is_guess => &[ValueSort::CommaOrGroup],
            _ => return false,
        };
        unsure.contains(&value.exact_sort(self.dialect))
    }

    /// What a value tells about this column.
    pub fn sort(&self, value: ScannedValue<'_>) -> ValueSort {
        match self.kind {
            ColumnKind::Date | ColumnKind::Timestamp | ColumnKind::Timestamptz => self
                .with_digits(value, |digits| Some(count_sort(self.kind, digits)))
                .unwrap_or(ValueSort::Text),
            // It stays text when the user no longer names it.
            ColumnKind::String if self.is_asked => ValueSort::Text,
            _ => value.exact_sort(self.dialect),
        }
    }

    /// Gives the value's digits to `read`, if it is a number for this column.
    fn with_digits<T>(
        &self,
        value: ScannedValue<'_>,
        read: impl FnOnce(Digits<'_>) -> Option<T>,
    ) -> Option<T> {
        if let ScannedValue::Bool(is_true, _) = value {
            if !self.is_asked || !self.kind.is_number() {
                return None;
            }
            return read(Digits::parse(if is_true { "1" } else { "0" })?);
        }

        let text = value.scalar()?;
        // In a CSV topic every value `is_field`, except a number that a backfill took from another column.
        let may_be_number = match self.dialect.filter(|dialect| value.is_field(*dialect)) {
            Some(dialect) => match CsvNumber::parse(&text, dialect) {
                Some(number) if self.takes_csv_number(number.sort, dialect) => {
                    // `1.200` and `1,200` are read by the column's mark if it has exactly one, else by the default.
                    return number.read(dialect.effective_mark(self.reading.mark), read);
                }
                Some(_) => false,
                None => self.is_asked && dialect.default_mark() == DecimalMark::Point,
            },
            // An inferred column takes a string only if its text is a number by JSON's grammar.
            None => self.is_asked || value.is_number() || cast::strict(&text).is_some(),
        };
        if may_be_number { read(Digits::parse(text.trim())?) } else { None }
    }

    /// Whether a CSV field of this sort is a number for this column.
    fn takes_csv_number(&self, sort: ValueSort, dialect: CsvDialect) -> bool {
        // `PointOrGroup` is `1.200`, `CommaOrGroup` is `1,200` and `Code` is `01067`. `Pair` is `2,4`, which may be a list, and
        // `Power` is `12E3`, which may be a code.
        match sort {
            // A column without a mark cannot tell its readers that it guessed.
            ValueSort::PointOrGroup if self.reading.mark.is_none() => {
                dialect.default_mark() == DecimalMark::Point
            }
            ValueSort::CommaOrGroup if self.reading.mark.is_none() => {
                dialect.default_mark() == DecimalMark::Comma
            }
            _ if self.is_asked => true,
            ValueSort::Code | ValueSort::Text => false,
            ValueSort::Pair => {
                self.reading.mark.map_or(self.kind != ColumnKind::Long, |mark| mark != DecimalMark::Point)
            }
            ValueSort::Power => matches!(self.kind, ColumnKind::Float | ColumnKind::Double),
            _ => true,
        }
    }

    /// Converts digits for a numeric column. Only floats and doubles may round.
    fn convert_number(&self, digits: Digits<'_>) -> Option<ConvertedCell> {
        match self.kind {
            ColumnKind::Int => {
                let whole = i32::try_from(digits.whole()?).ok()?;
                Some(ConvertedCell::exact(Cell::Int(whole)))
            }
            ColumnKind::Long => {
                let whole = digits.whole()?;
                // Above `EXACT_MAX` (2^53), a number written with a point is left to a double column.
                let fits = self.is_asked || digits.is_integer() || whole.unsigned_abs() <= EXACT_MAX;
                fits.then_some(ConvertedCell::exact(Cell::Long(whole)))
            }
            ColumnKind::Decimal(precision, scale) => {
                let unscaled = digits.decimal(precision, scale)?;
                Some(ConvertedCell::exact(Cell::Decimal(unscaled)))
            }
            ColumnKind::Float => {
                let nearest = digits.float()?;
                Some(ConvertedCell { cell: Cell::Float(nearest.value), is_exact: nearest.is_exact })
            }
            ColumnKind::Double => {
                let nearest = digits.double()?;
                // A whole number may be an id, which is useless if it is rounded.
                if !self.is_asked && digits.is_integer() {
                    let whole = digits.scaled(0)?.value;
                    // The cast saturates, so equality at the maximum proves nothing.
                    if whole != nearest.value as i128 || whole == i128::MAX {
                        return None;
                    }
                }
                Some(ConvertedCell { cell: Cell::Double(nearest.value), is_exact: nearest.is_exact })
            }
            _ => None,
        }
    }

    /// Converts text, or a count since 1970, for a column of dates or times.
    fn convert_time(&self, value: ScannedValue<'_>) -> Option<ConvertedCell> {
        if let Some(unit) = self.counts
            && let ScannedValue::Int(count, _) = value
        {
            let cell = match unit {
                CountUnit::Days => cast::day(count.try_into().ok()?),
                CountUnit::Time { micros_per_unit, .. } => cast::moment(count.checked_mul(micros_per_unit)?),
            };
            return cell.map(ConvertedCell::exact);
        }

        let text = value.scalar()?;
        // Debezium's `IsoDate` has a zone that means nothing.
        if self.is_declared
            && self.kind == ColumnKind::Date
            && let Some(days) = text.strip_suffix('Z').and_then(|date| time::date(date.as_bytes()))
        {
            return cast::day(days).map(ConvertedCell::exact);
        }

        // An inferred column takes only the standard notation, which the caller has tried. `Timestamp` is never inferred.
        if !self.is_asked && self.kind != ColumnKind::Timestamp {
            return None;
        }

        let is_count = self.with_digits(value, |_| Some(())).is_some();
        if !is_count {
            // `cast::text` has no case for `Timestamp`. As `Timestamptz`, a time without a zone is read as UTC.
            let kind = if self.kind == ColumnKind::Date { ColumnKind::Date } else { ColumnKind::Timestamptz };
            return cast::text(kind, &text).map(ConvertedCell::exact);
        }

        // Other digits are refused if they look like a year, a date without separators, or seconds since 1970.
        let is_meant_as_count = self.reading.unit.is_some() || self.is_earlier || value.is_number();
        if !is_meant_as_count && cast::is_unlikely_time(self.kind, &text) {
            return None;
        }
        self.with_digits(value, |digits| self.convert_count(digits))
    }

    /// Converts a number of days, or of the column's unit, since 1970. `None` outside the years 1 to 9999, which all
    /// readers can show. A time is not exact if its unit is only assumed and makes it unlikely.
    fn convert_count(&self, digits: Digits<'_>) -> Option<ConvertedCell> {
        let sort = count_sort(self.kind, digits);
        if sort == ValueSort::Text {
            return None;
        }
        if self.kind == ColumnKind::Date {
            let days = i32::try_from(digits.whole()?).ok()?;
            return cast::day(days).map(ConvertedCell::exact);
        }

        let unit = self.reading.unit.unwrap_or(EpochUnit::Millis);
        let micros = digits.scaled(unit.power())?.value;
        let is_likely = match self.reading.unit {
            None => !SECONDS_NEAR_1970.contains(&(micros / 1_000).unsigned_abs()),
            Some(_) => !self.reading.is_guess || CENTURY.contains(&(micros / 1_000_000)),
        };

        let cell = cast::moment(micros.try_into().ok()?)?;
        Some(ConvertedCell { cell, is_exact: is_likely })
    }

    /// Why the column's value may not be the one that was meant.
    pub fn doubt(&self, value: ScannedValue<'_>) -> String {
        let shown = value.shown();
        if self.kind.is_timestamp() {
            let unit = self.reading.unit.unwrap_or(EpochUnit::Millis).name();
            format!(
                "'{shown}' was read as {unit} since 1970, which is unlikely: name its unit in lake.columns"
            )
        } else if self.is_unsure(value) {
            format!("'{shown}' can be a thousand or a fraction: set lake.csv.decimal")
        } else {
            format!("'{shown}' has more digits than a {} holds, so it is rounded", self.kind)
        }
    }
}
