//! The types of columns, and the decisions by which a column reads its values.
//!
//! Invariant: every name here is stored in Raft, so it never changes.

use arrow_schema::{DataType, TimeUnit};
use std::fmt;

/// The most digits of a decimal.
pub const PRECISION_MAX: u8 = 38;

/// The Iceberg type of a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ColumnKind {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    /// All digits (1 to `PRECISION_MAX`), and those after the point.
    Decimal(u8, u8),
    #[default]
    String,
    Binary,
    Date,
    Timestamp,
    Timestamptz,
    /// Its fields are the columns whose `parent` it is.
    Struct,
    /// The parent of one column, `element`.
    List,
    /// The parent of two columns: `key`, which is a string, and `value`.
    Map,
}

impl ColumnKind {
    /// The only decimal that is inferred: it holds whole numbers beyond 63 bits.
    pub const WIDE: ColumnKind = ColumnKind::Decimal(PRECISION_MAX, 0);

    const NAMED: [(ColumnKind, &str); 13] = [
        (ColumnKind::Boolean, "boolean"),
        (ColumnKind::Int, "int"),
        (ColumnKind::Long, "long"),
        (ColumnKind::Float, "float"),
        (ColumnKind::Double, "double"),
        (ColumnKind::String, "string"),
        (ColumnKind::Binary, "binary"),
        (ColumnKind::Date, "date"),
        (ColumnKind::Timestamp, "timestamp"),
        (ColumnKind::Timestamptz, "timestamptz"),
        (ColumnKind::Struct, "struct"),
        (ColumnKind::List, "list"),
        (ColumnKind::Map, "map"),
    ];

    /// A decimal type; `None` if Iceberg has no such decimal.
    pub fn decimal(precision: u8, scale: u8) -> Option<ColumnKind> {
        let is_valid = (1..=PRECISION_MAX).contains(&precision) && scale <= precision;
        is_valid.then_some(ColumnKind::Decimal(precision, scale))
    }

    /// The inverse of `Display`, which writes Iceberg's name.
    pub fn from_name(name: &str) -> Option<ColumnKind> {
        if let Some(digits) = name.strip_prefix("decimal(") {
            let (precision, scale) = digits.strip_suffix(')')?.split_once(',')?;
            return ColumnKind::decimal(precision.parse().ok()?, scale.parse().ok()?);
        }
        ColumnKind::NAMED.into_iter().find(|(_, known)| *known == name).map(|(kind, _)| kind)
    }

    pub fn is_number(self) -> bool {
        matches!(
            self,
            ColumnKind::Int
                | ColumnKind::Long
                | ColumnKind::Float
                | ColumnKind::Double
                | ColumnKind::Decimal(..)
        )
    }

    pub fn is_timestamp(self) -> bool {
        matches!(self, ColumnKind::Timestamp | ColumnKind::Timestamptz)
    }

    pub fn is_container(self) -> bool {
        matches!(self, ColumnKind::Struct | ColumnKind::List | ColumnKind::Map)
    }

    /// Whether brokers before version 8 of Lipno's own format, not Iceberg's, know this type.
    pub fn predates_version_8(self) -> bool {
        matches!(
            self,
            ColumnKind::Boolean
                | ColumnKind::Long
                | ColumnKind::Double
                | ColumnKind::String
                | ColumnKind::Date
                | ColumnKind::Timestamptz
        )
    }

    /// The Arrow type; `None` for a container, whose type depends on its children (`Columns::field`).
    pub fn data_type(self) -> Option<DataType> {
        Some(match self {
            ColumnKind::Boolean => DataType::Boolean,
            ColumnKind::Int => DataType::Int32,
            ColumnKind::Long => DataType::Int64,
            ColumnKind::Float => DataType::Float32,
            ColumnKind::Double => DataType::Float64,
            ColumnKind::Decimal(precision, scale) => DataType::Decimal128(precision, scale.cast_signed()),
            ColumnKind::String => DataType::Utf8,
            ColumnKind::Binary => DataType::Binary,
            ColumnKind::Date => DataType::Date32,
            ColumnKind::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            ColumnKind::Timestamptz => crate::schema::timestamp(),
            ColumnKind::Struct | ColumnKind::List | ColumnKind::Map => return None,
        })
    }
}

impl fmt::Display for ColumnKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ColumnKind::Decimal(precision, scale) => write!(f, "decimal({precision},{scale})"),
            _ => f.write_str(
                ColumnKind::NAMED.iter().find(|(kind, _)| kind == self).map_or("", |(_, name)| name),
            ),
        }
    }
}

/// What a number counts since 1970 in a column of timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum EpochUnit {
    Seconds,
    Millis,
    Micros,
    Nanos,
}

impl EpochUnit {
    pub fn name(self) -> &'static str {
        match self {
            EpochUnit::Seconds => "seconds",
            EpochUnit::Millis => "millis",
            EpochUnit::Micros => "micros",
            EpochUnit::Nanos => "nanos",
        }
    }

    pub fn from_name(name: &str) -> Option<EpochUnit> {
        [EpochUnit::Seconds, EpochUnit::Millis, EpochUnit::Micros, EpochUnit::Nanos]
            .into_iter()
            .find(|unit| unit.name() == name)
    }

    /// The power of ten that turns a count into microseconds.
    pub(super) fn power(self) -> i64 {
        match self {
            EpochUnit::Seconds => 6,
            EpochUnit::Millis => 3,
            EpochUnit::Micros => 0,
            EpochUnit::Nanos => -3,
        }
    }
}

/// The decimal mark of a CSV column. It decides what `1.200` and `1,200` mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum DecimalMark {
    #[default]
    Point,
    Comma,
    /// The column has fractions with either mark, so those two are read by the delimiter's usual mark, and their rows say so.
    Both,
}

impl DecimalMark {
    pub fn name(self) -> &'static str {
        match self {
            DecimalMark::Point => "point",
            DecimalMark::Comma => "comma",
            DecimalMark::Both => "both",
        }
    }

    pub fn from_name(name: &str) -> Option<DecimalMark> {
        [DecimalMark::Point, DecimalMark::Comma, DecimalMark::Both]
            .into_iter()
            .find(|mark| mark.name() == name)
    }
}

/// How a column reads numbers. It never changes; another decision needs another column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Reading {
    /// `None`: milliseconds, because nothing else was named or guessed.
    pub unit: Option<EpochUnit>,
    /// The unit was guessed from the column's first numbers. Or the mark is not the delimiter's usual one, and no value has shown
    /// the other mark between its thousands.
    pub is_guess: bool,
    /// `None`: the column was not made for CSV, or before format version 8.
    pub mark: Option<DecimalMark>,
}

/// How objects and arrays become columns: `lake.nesting`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Nesting {
    /// Each field of an object has a column, and an array is JSON text.
    #[default]
    Flat,
    /// The same, with a list beside the text of each array.
    Lists,
    /// Objects are structs or maps, and arrays are lists.
    Nested,
}

impl Nesting {
    pub fn name(self) -> &'static str {
        match self {
            Nesting::Flat => "flat",
            Nesting::Lists => "lists",
            Nesting::Nested => "nested",
        }
    }

    pub fn from_name(name: &str) -> Option<Nesting> {
        [Nesting::Flat, Nesting::Lists, Nesting::Nested].into_iter().find(|nesting| nesting.name() == name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_have_icebergs_names() {
        for (kind, name) in ColumnKind::NAMED.into_iter().chain([(ColumnKind::WIDE, "decimal(38,0)")]) {
            assert_eq!((kind.to_string().as_str(), ColumnKind::from_name(name)), (name, Some(kind)));
        }
        for name in ["time", "decimal", "decimal(39,0)", "decimal(0,0)", "decimal(2,3)", "decimal(9,2"] {
            assert_eq!(ColumnKind::from_name(name), None, "{name}");
        }
    }
}
