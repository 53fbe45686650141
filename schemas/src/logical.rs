//! What a number, a text or bytes mean: Avro's logical types, and those of Kafka Connect and Debezium.

use crate::frame::{take, varint, zigzag};
use crate::tape::{Cell, Fault, Tape};
use crate::text;
use crate::types::Type;
use std::ops::Range;

/// The years 1 to 9999, which all engines read, in days since 1970.
const DAYS: Range<i64> = -719_162..2_932_897;
const DAY_US: i64 = 86_400_000_000;
const NO_YEAR: Cell = Cell::Unfit("it is not in the years 1 to 9999");
const NO_DECIMAL: Cell = Cell::Unfit("it is no decimal");
/// The most bytes of a decimal, because its digits take quadratic time.
const DECIMAL_BYTES_MAX: usize = 1024;
const PRECISION_MAX: i64 = 38;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Logical {
    #[default]
    Plain,
    /// Days since 1970.
    Date,
    /// Units since 1970, of which a second has so many; and whether they are in UTC.
    Instant(i64, bool),
    /// Units since midnight, of which a second has so many.
    TimeOfDay(i64),
    /// A time of RFC 3339.
    ZonedText,
    /// Big-endian bytes, with precision and scale.
    Decimal(i64, i64),
    /// A struct of `scale` and `value`.
    VariableDecimal,
    /// Avro's encodings of the bytes and then of the scale.
    BigDecimal,
    /// 16 bytes.
    Uuid,
}

/// The kinds of encoding that a logical type can have.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Base {
    Integer,
    Text,
    Bytes,
    Struct,
}

impl Logical {
    /// By Avro's `logicalType` or by Connect's name. An unknown one, or one of another base, is `Plain`, as both specify.
    pub fn named(name: &str, base: Base, precision: Option<i64>, scale: Option<i64>) -> Logical {
        let name =
            name.strip_prefix("org.apache.kafka.").or_else(|| name.strip_prefix("io.")).unwrap_or(name);
        match (base, name) {
            (Base::Integer, "date" | "connect.data.Date" | "debezium.time.Date") => Logical::Date,
            (Base::Integer, "timestamp-millis" | "connect.data.Timestamp") => Logical::Instant(1_000, true),
            (Base::Integer, "timestamp-micros") => Logical::Instant(1_000_000, true),
            (Base::Integer, "timestamp-nanos") => Logical::Instant(1_000_000_000, true),
            (Base::Integer, "local-timestamp-millis" | "debezium.time.Timestamp") => {
                Logical::Instant(1_000, false)
            }
            (Base::Integer, "local-timestamp-micros" | "debezium.time.MicroTimestamp") => {
                Logical::Instant(1_000_000, false)
            }
            (Base::Integer, "local-timestamp-nanos" | "debezium.time.NanoTimestamp") => {
                Logical::Instant(1_000_000_000, false)
            }
            (Base::Integer, "time-millis" | "connect.data.Time" | "debezium.time.Time") => {
                Logical::TimeOfDay(1_000)
            }
            (Base::Integer, "time-micros" | "debezium.time.MicroTime") => Logical::TimeOfDay(1_000_000),
            (Base::Integer, "debezium.time.NanoTime") => Logical::TimeOfDay(1_000_000_000),
            (Base::Text, "debezium.time.ZonedTimestamp") => Logical::ZonedText,
            (Base::Bytes, "decimal" | "connect.data.Decimal") => Logical::Decimal(
                precision.unwrap_or(PRECISION_MAX),
                scale.unwrap_or(0).clamp(i32::MIN.into(), i32::MAX.into()),
            ),
            (Base::Bytes, "big-decimal") => Logical::BigDecimal,
            (Base::Bytes, "uuid") => Logical::Uuid,
            (Base::Struct, "debezium.data.VariableScaleDecimal") => Logical::VariableDecimal,
            _ => Logical::Plain,
        }
    }

    /// The type of its values; `plain` is that of its encoding.
    pub fn ty(self, plain: Type) -> Type {
        match self {
            Logical::Plain => plain,
            Logical::Date => Type::Date,
            Logical::Instant(_, false) => Type::Timestamp,
            Logical::Instant(_, true) | Logical::ZonedText => Type::Timestamptz,
            Logical::Decimal(precision @ 1..=PRECISION_MAX, scale) if (0..=precision).contains(&scale) => {
                Type::Decimal(precision as u8, scale as u8)
            }
            Logical::TimeOfDay(_)
            | Logical::Decimal(..)
            | Logical::VariableDecimal
            | Logical::BigDecimal
            | Logical::Uuid => Type::String,
        }
    }
}

pub fn date(days: i64) -> Cell {
    if DAYS.contains(&days) { Cell::Date(days as i32) } else { NO_YEAR }
}

/// The decimal digits of a number in big-endian two's complement, and whether it is negative.
fn digits(bytes: &[u8]) -> (bool, String) {
    const GROUP: u64 = 1_000_000_000;
    let is_negative = bytes.first().is_some_and(|b| *b >= 0x80);
    let mut groups = vec![0];
    let mut add = |factor: u64, mut carry: u64| {
        for group in &mut groups {
            (*group, carry) = ((*group * factor + carry) % GROUP, (*group * factor + carry) / GROUP);
        }
        groups.extend((carry > 0).then_some(carry));
    };
    bytes.iter().for_each(|b| add(256, u64::from(if is_negative { !b } else { *b })));
    add(1, is_negative.into());
    let first = groups.pop().unwrap_or(0).to_string();
    (is_negative, groups.iter().rev().fold(first, |all, group| all + &format!("{group:09}")))
}

/// The same number, if it has 128 bits at most.
fn unscaled(bytes: &[u8]) -> Option<i128> {
    let first = bytes.first().map_or(0, |b| i128::from(b.cast_signed()));
    bytes.iter().skip(1).try_fold(first, |v, b| v.checked_mul(256)?.checked_add(i128::from(*b)))
}

fn big_decimal(mut bytes: &[u8]) -> Option<(&[u8], i32)> {
    let len = zigzag(varint(&mut bytes).ok()?).try_into().ok()?;
    let (digits, scale) = (take(&mut bytes, len).ok()?, zigzag(varint(&mut bytes).ok()?).try_into().ok()?);
    bytes.is_empty().then_some((digits, scale))
}

impl Tape {
    /// `ns` are nanoseconds since 1970.
    pub(crate) fn instant(&mut self, ns: i128, is_utc: bool) -> Cell {
        self.is_lossy |= ns % 1000 != 0;
        let us = i64::try_from(ns.div_euclid(1000)).ok().filter(|us| DAYS.contains(&us.div_euclid(DAY_US)));
        us.map_or(NO_YEAR, |us| Cell::Time(us, is_utc))
    }

    /// `ns` are nanoseconds since midnight. MySQL has negative times and more than 24 hours.
    pub(crate) fn time_of_day(&mut self, ns: i128) -> Result<Cell, Fault> {
        let (sign, s, part) =
            (if ns < 0 { "-" } else { "" }, ns.abs() / 1_000_000_000, ns.abs() % 1_000_000_000);
        let text = format!("{sign}{:02}:{:02}:{:02}.{part:09}", s / 3600, s / 60 % 60, s % 60);
        self.keep_text(text.trim_end_matches('0').trim_end_matches('.'))
    }

    #[inline]
    pub(crate) fn integer(&mut self, logical: Logical, v: i64) -> Result<Cell, Fault> {
        let ns = |in_second: i64| i128::from(v) * i128::from(1_000_000_000 / in_second);
        match logical {
            Logical::Date => Ok(date(v)),
            // These stand for PostgreSQL's infinities.
            Logical::Instant(_, false) if v == i64::MAX || v == i64::MIN => Ok(NO_YEAR),
            Logical::Instant(in_second, is_utc) => Ok(self.instant(ns(in_second), is_utc)),
            Logical::TimeOfDay(in_second) => self.time_of_day(ns(in_second)),
            _ => Ok(Cell::Int(v)),
        }
    }

    #[inline]
    pub(crate) fn string(&mut self, logical: Logical, bytes: &[u8]) -> Result<Cell, Fault> {
        if logical != Logical::ZonedText {
            return self.keep_utf8(bytes);
        }
        let time = std::str::from_utf8(bytes).ok().and_then(|t| chrono::DateTime::parse_from_rfc3339(t).ok());
        let ns =
            time.map(|t| i128::from(t.timestamp()) * 1_000_000_000 + i128::from(t.timestamp_subsec_nanos()));
        Ok(ns.map_or(NO_YEAR, |ns| self.instant(ns, true)))
    }

    pub(crate) fn binary(&mut self, logical: Logical, bytes: &[u8]) -> Result<Cell, Fault> {
        match (logical, logical.ty(Type::Binary), <[u8; 16]>::try_from(bytes)) {
            (_, Type::Decimal(precision, scale), _) => {
                let fits = unscaled(bytes).filter(|v| v.unsigned_abs() < 10_u128.pow(precision.into()));
                Ok(fits.map_or(Cell::Unfit("it has more digits than its precision"), |v| {
                    Cell::Decimal(v.to_ne_bytes(), scale)
                }))
            }
            (Logical::Decimal(_, scale), ..) => self.decimal_text(bytes, scale),
            (Logical::BigDecimal, ..) => big_decimal(bytes)
                .map_or(Ok(NO_DECIMAL), |(digits, scale)| self.decimal_text(digits, scale.into())),
            (Logical::Uuid, _, Ok(uuid)) => self.keep_text(&crate::frame::uuid_text(uuid)),
            _ => self.keep(bytes).map(Cell::Bytes),
        }
    }

    pub(crate) fn decimal_text(&mut self, bytes: &[u8], scale: i64) -> Result<Cell, Fault> {
        if bytes.len() > DECIMAL_BYTES_MAX {
            return Ok(Cell::Unfit("it has more than 2,400 digits"));
        }
        let (is_negative, digits) = digits(bytes);
        self.keep_text(&text::decimal(is_negative, &digits, scale))
    }

    /// The text of a decimal whose scale and bytes are cells.
    pub(crate) fn variable_decimal(&mut self, scale: Cell, value: Cell) -> Result<Cell, Fault> {
        let (Cell::Int(scale), Cell::Bytes(span)) = (scale, value) else {
            return Ok(NO_DECIMAL);
        };
        let bytes = self.bytes(span).to_vec();
        self.decimal_text(&bytes, scale.clamp(i32::MIN.into(), i32::MAX.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn bytes_have_the_digits_of_their_number(v: i128, shift in 0..127_u32) {
            let v: i128 = v >> shift;
            let bytes = [&[if v < 0 { 0xff } else { 0 }; 3][..], &v.to_be_bytes()].concat();
            assert_eq!((digits(&bytes), unscaled(&bytes)), ((v < 0, v.unsigned_abs().to_string()), Some(v)));
        }
    }
}
