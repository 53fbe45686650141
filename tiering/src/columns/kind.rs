//! The types of columns, and the decisions by which a column reads its values.
//!
//! Invariant: every name here is stored in Raft, so it never changes.

use arrow_schema::{DataType, TimeUnit};
use std::fmt;

/// The most digits of a decimal.
pub const PRECISION_MAX: u8 = 38;

/// The Iceberg type of a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
// RENAME: ColumnKind
pub enum Kind {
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

impl Kind {
    /// The only decimal that is inferred: it holds whole numbers beyond 63 bits.
    pub const WIDE: Kind = Kind::Decimal(PRECISION_MAX, 0);

    const NAMED: [(Kind, &str); 13] = [
        (Kind::Boolean, "boolean"),
        (Kind::Int, "int"),
        (Kind::Long, "long"),
        (Kind::Float, "float"),
        (Kind::Double, "double"),
        (Kind::String, "string"),
        (Kind::Binary, "binary"),
        (Kind::Date, "date"),
        (Kind::Timestamp, "timestamp"),
        (Kind::Timestamptz, "timestamptz"),
        (Kind::Struct, "struct"),
        (Kind::List, "list"),
        (Kind::Map, "map"),
    ];

    /// A decimal type; `None` if Iceberg has no such decimal.
    pub fn decimal(precision: u8, scale: u8) -> Option<Kind> {
        let is_valid = (1..=PRECISION_MAX).contains(&precision) && scale <= precision;
        is_valid.then_some(Kind::Decimal(precision, scale))
    }

    /// The inverse of `Display`, which writes Iceberg's name.
    pub fn from_name(name: &str) -> Option<Kind> {
        if let Some(digits) = name.strip_prefix("decimal(") {
            let (precision, scale) = digits.strip_suffix(')')?.split_once(',')?;
            return Kind::decimal(precision.parse().ok()?, scale.parse().ok()?);
        }
        Kind::NAMED.into_iter().find(|(_, known)| *known == name).map(|(kind, _)| kind)
    }

    pub fn is_number(self) -> bool {
        matches!(self, Kind::Int | Kind::Long | Kind::Float | Kind::Double | Kind::Decimal(..))
    }

    pub fn is_timestamp(self) -> bool {
        matches!(self, Kind::Timestamp | Kind::Timestamptz)
    }

    pub fn is_container(self) -> bool {
        matches!(self, Kind::Struct | Kind::List | Kind::Map)
    }

    /// Whether brokers before format version 8 know it.
    // RENAME: predates_version_8
    pub fn is_old(self) -> bool {
        matches!(
            self,
            Kind::Boolean | Kind::Long | Kind::Double | Kind::String | Kind::Date | Kind::Timestamptz
        )
    }

    /// The Arrow type; `None` for a container, whose type depends on its children (`Columns::field`).
    pub fn data_type(self) -> Option<DataType> {
        Some(match self {
            Kind::Boolean => DataType::Boolean,
            Kind::Int => DataType::Int32,
            Kind::Long => DataType::Int64,
            Kind::Float => DataType::Float32,
            Kind::Double => DataType::Float64,
            Kind::Decimal(precision, scale) => DataType::Decimal128(precision, scale.cast_signed()),
            Kind::String => DataType::Utf8,
            Kind::Binary => DataType::Binary,
            Kind::Date => DataType::Date32,
            Kind::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, None),
            Kind::Timestamptz => crate::schema::timestamp(),
            Kind::Struct | Kind::List | Kind::Map => return None,
        })
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Kind::Decimal(precision, scale) => write!(f, "decimal({precision},{scale})"),
            _ => f.write_str(Kind::NAMED.iter().find(|(kind, _)| kind == self).map_or("", |(_, name)| name)),
        }
    }
}

/// What a number counts since 1970 in a column of timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
// RENAME: EpochUnit
pub enum Unit {
    Seconds,
    Millis,
    Micros,
    Nanos,
}

impl Unit {
    pub fn name(self) -> &'static str {
        match self {
            Unit::Seconds => "seconds",
            Unit::Millis => "millis",
            Unit::Micros => "micros",
            Unit::Nanos => "nanos",
        }
    }

    pub fn from_name(name: &str) -> Option<Unit> {
        [Unit::Seconds, Unit::Millis, Unit::Micros, Unit::Nanos].into_iter().find(|unit| unit.name() == name)
    }

    /// The power of ten that turns a count into microseconds.
    pub(super) fn power(self) -> i64 {
        match self {
            Unit::Seconds => 6,
            Unit::Millis => 3,
            Unit::Micros => 0,
            Unit::Nanos => -3,
        }
    }
}

/// The decimal mark of a CSV column. It decides what `1.200` and `1,200` mean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
// RENAME: DecimalMark
pub enum Mark {
    #[default]
    Point,
    Comma,
    /// The column has fractions with either mark, so those two are read by the delimiter's usual mark, and their rows say so.
    Both,
}

impl Mark {
    pub fn name(self) -> &'static str {
        match self {
            Mark::Point => "point",
            Mark::Comma => "comma",
            Mark::Both => "both",
        }
    }

    pub fn from_name(name: &str) -> Option<Mark> {
        [Mark::Point, Mark::Comma, Mark::Both].into_iter().find(|mark| mark.name() == name)
    }
}

/// How a column reads numbers. It never changes; another decision needs another column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Reading {
    /// `None`: milliseconds, because nothing else was named or guessed.
    pub unit: Option<Unit>,
    /// The unit was guessed from the column's first numbers. Or the mark is not the delimiter's usual one, and no value has shown
    /// the other mark between its thousands.
    pub is_guess: bool,
    /// `None`: the column was not made for CSV, or before format version 8.
    pub mark: Option<Mark>,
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
        for (kind, name) in Kind::NAMED.into_iter().chain([(Kind::WIDE, "decimal(38,0)")]) {
            assert_eq!((kind.to_string().as_str(), Kind::from_name(name)), (name, Some(kind)));
        }
        for name in ["time", "decimal", "decimal(39,0)", "decimal(0,0)", "decimal(2,3)", "decimal(9,2"] {
            assert_eq!(Kind::from_name(name), None, "{name}");
        }
    }
}
