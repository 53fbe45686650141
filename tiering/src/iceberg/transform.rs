//! Iceberg's partition transforms, which turn a column's value into a partition value.
//!
//! Invariant: the results are those of the table spec, because engines skip files by computing them again. Times and numbers
//! round down, also below zero.

use super::stats::encode_decimal;
use crate::columns::ColumnKind;
use chrono::{Datelike, NaiveDate};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt;
use wrong::Rule;

pub(super) const HOUR_US: i64 = 3_600_000_000;

/// A value of a column or of a partition field. Its `ColumnKind` says what it means.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Datum<'a> {
    Null,
    /// An integer, a boolean as 0 or 1, a decimal without its point, a date in days, or a time in microseconds.
    Number(i128),
    /// Binary data, or text as UTF-8.
    Bytes(Cow<'a, [u8]>),
}

impl Datum<'_> {
    pub fn into_owned(self) -> Datum<'static> {
        match self {
            Datum::Null => Datum::Null,
            Datum::Number(number) => Datum::Number(number),
            Datum::Bytes(bytes) => Datum::Bytes(Cow::Owned(bytes.into_owned())),
        }
    }

    /// Iceberg's binary form of a single value; `None` for null.
    pub fn bound(&self, kind: ColumnKind) -> Option<Vec<u8>> {
        Some(match (self, kind) {
            (Datum::Null, _) => return None,
            (Datum::Bytes(bytes), _) => bytes.to_vec(),
            (Datum::Number(number), ColumnKind::Boolean) => vec![*number as u8],
            (Datum::Number(number), ColumnKind::Int | ColumnKind::Date) => {
                (*number as i32).to_le_bytes().into()
            }
            (Datum::Number(number), ColumnKind::Decimal(..)) => encode_decimal(*number),
            (Datum::Number(number), _) => (*number as i64).to_le_bytes().into(),
        })
    }
}

/// How a column's value becomes a partition value. The number of buckets and the width are 1 to `i32::MAX`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transform {
    Identity,
    Year,
    Month,
    Day,
    Hour,
    Bucket(u32),
    Truncate(u32),
}

/// Writes the name that it has in a table's metadata.
impl fmt::Display for Transform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Transform::Identity => f.write_str("identity"),
            Transform::Year => f.write_str("year"),
            Transform::Month => f.write_str("month"),
            Transform::Day => f.write_str("day"),
            Transform::Hour => f.write_str("hour"),
            Transform::Bucket(count) => write!(f, "bucket[{count}]"),
            Transform::Truncate(width) => write!(f, "truncate[{width}]"),
        }
    }
}

/// MurmurHash3 for x86 with 32 bits and the seed 0.
fn murmur3(bytes: &[u8]) -> u32 {
    let scramble = |word: u32| word.wrapping_mul(0xcc9e_2d51).rotate_left(15).wrapping_mul(0x1b87_3593);
    let (words, tail) = bytes.as_chunks::<4>();

    let mut hash = 0u32;
    for word in words {
        hash ^= scramble(u32::from_le_bytes(*word));
        hash = hash.rotate_left(13).wrapping_mul(5).wrapping_add(0xe654_6b64);
    }
    let tail_word = tail.iter().rfold(0, |word, byte| word << 8 | u32::from(*byte));
    hash ^= scramble(tail_word);

    // The final mix, `fmix32` in the reference implementation.
    hash ^= bytes.len() as u32;
    hash = (hash ^ hash >> 16).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ hash >> 13).wrapping_mul(0xc2b2_ae35);
    hash ^ hash >> 16
}

/// The hash by which a value gets its bucket, as in appendix B of the table spec.
fn hash(kind: ColumnKind, value: &Datum<'_>) -> u32 {
    match (value, kind) {
        (Datum::Null, _) => 0,
        (Datum::Bytes(bytes), _) => murmur3(bytes),
        (Datum::Number(number), ColumnKind::Decimal(..)) => murmur3(&encode_decimal(*number)),
        (Datum::Number(number), _) => murmur3(&(*number as i64).to_le_bytes()),
    }
}

/// Divides and rounds down, also below zero. `wrong::is` holds only in a test that plants the bug.
#[inline]
fn floor_div(number: i64, unit: i64) -> i64 {
    if wrong::is(Rule::TransformRoundsToZero) { number / unit } else { number.div_euclid(unit) }
}

/// The first `width` code points of a string, or bytes of anything else.
#[inline]
fn truncate_bytes(kind: ColumnKind, bytes: Cow<'_, [u8]>, width: usize) -> Option<Cow<'_, [u8]>> {
    let continues_code_point = |byte: u8| kind == ColumnKind::String && byte & 0xc0 == 0x80;
    let mut starts = bytes.iter().enumerate().filter(|(_, byte)| !continues_code_point(**byte));
    let end = starts.nth(width).map_or(bytes.len(), |(position, _)| position);

    Some(match bytes {
        Cow::Borrowed(all) => Cow::Borrowed(all.get(..end)?),
        Cow::Owned(all) => Cow::Owned(all.get(..end)?.to_vec()),
    })
}

/// Whether a column of this kind can hold the number.
fn fits(kind: ColumnKind, number: i128) -> bool {
    match kind {
        ColumnKind::Int | ColumnKind::Date => i32::try_from(number).is_ok(),
        ColumnKind::Decimal(precision, _) => number.unsigned_abs() < 10u128.pow(precision.into()),
        _ => i64::try_from(number).is_ok(),
    }
}

impl Transform {
    /// The kind of its results; `None` if it takes no column of this kind.
    pub fn result_kind(self, source: ColumnKind) -> Option<ColumnKind> {
        let is_exact = !source.is_container() && !matches!(source, ColumnKind::Float | ColumnKind::Double);
        let has_day = source.is_timestamp() || source == ColumnKind::Date;
        match self {
            Transform::Identity => is_exact.then_some(source),
            Transform::Year | Transform::Month => has_day.then_some(ColumnKind::Int),
            Transform::Day => has_day.then_some(ColumnKind::Date),
            Transform::Hour => source.is_timestamp().then_some(ColumnKind::Int),
            Transform::Bucket(_) => (is_exact && source != ColumnKind::Boolean).then_some(ColumnKind::Int),
            Transform::Truncate(_) => {
                (is_exact && source != ColumnKind::Boolean && !has_day).then_some(source)
            }
        }
    }

    /// The partition value of a value of this kind; `None` if the result's type cannot hold it.
    #[inline]
    pub fn apply<'a>(self, kind: ColumnKind, value: Datum<'a>) -> Option<Datum<'a>> {
        match (self, value) {
            (Transform::Identity, value) | (_, value @ Datum::Null) => Some(value),
            (Transform::Bucket(count), value) => {
                let non_negative_hash = hash(kind, &value) & i32::MAX as u32;
                Some(Datum::Number(non_negative_hash.checked_rem(count)?.into()))
            }
            (Transform::Truncate(width), Datum::Number(number)) => {
                let truncated = number - number.checked_rem_euclid(width.into())?;
                fits(kind, truncated).then_some(Datum::Number(truncated))
            }
            (Transform::Truncate(width), Datum::Bytes(bytes)) => {
                truncate_bytes(kind, bytes, width as usize).map(Datum::Bytes)
            }
            (_, Datum::Number(time)) => Some(Datum::Number(self.units_since_1970(kind, time as i64)?.into())),
            (_, Datum::Bytes(_)) => None,
        }
    }

    /// The years, months, days or hours since 1970. `time` is in days for a date, and otherwise in microseconds.
    fn units_since_1970(self, kind: ColumnKind, time: i64) -> Option<i32> {
        if self == Transform::Hour {
            return floor_div(time, HOUR_US).try_into().ok();
        }

        let day = if kind == ColumnKind::Date { time } else { floor_div(time, 24 * HOUR_US) };
        let day = i32::try_from(day).ok()?;
        let date = || NaiveDate::from_epoch_days(day);
        match self {
            Transform::Year => Some(date()?.year() - 1970),
            Transform::Month => date().map(|date| (date.year() - 1970) * 12 + date.month0() as i32),
            _ => Some(day),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Datum<'_> {
        Datum::Bytes(text.as_bytes().into())
    }

    /// The values of the table spec's appendix B.
    #[test]
    fn hashes_are_those_of_the_specification() {
        let time = 1_510_871_468_000_000;
        for (kind, value, due) in [
            (ColumnKind::Int, Datum::Number(34), 2_017_239_379),
            (ColumnKind::Long, Datum::Number(34), 2_017_239_379),
            (ColumnKind::Decimal(4, 2), Datum::Number(1420), -500_754_589),
            (ColumnKind::Date, Datum::Number(17_486), -653_330_422),
            (ColumnKind::Timestamp, Datum::Number(time), -2_047_944_441),
            (ColumnKind::Timestamptz, Datum::Number(time + 1), -1_207_196_810),
            (ColumnKind::String, text("iceberg"), 1_210_000_089),
            (ColumnKind::Binary, text("\0\x01\x02\x03"), -188_683_207),
        ] {
            assert_eq!(hash(kind, &value).cast_signed(), due, "{kind}");
            let bucket = Datum::Number(((due & i32::MAX) % 100).into());
            assert_eq!(Transform::Bucket(100).apply(kind, value), Some(bucket), "{kind}");
        }
    }

    #[test]
    fn truncation_is_that_of_the_specification() {
        let number = |kind, width, n| Transform::Truncate(width).apply(kind, Datum::Number(n));
        assert_eq!(number(ColumnKind::Int, 10, 1), Some(Datum::Number(0)));
        assert_eq!(number(ColumnKind::Long, 10, -1), Some(Datum::Number(-10)));
        assert_eq!(number(ColumnKind::Decimal(4, 2), 50, 1065), Some(Datum::Number(1050)));
        assert_eq!(number(ColumnKind::Long, 10, i64::MIN.into()), None);
        assert_eq!(number(ColumnKind::Decimal(2, 0), 50, -99), None);
        let cut = |kind, value| Transform::Truncate(3).apply(kind, text(value));
        assert_eq!(cut(ColumnKind::String, "iceberg"), Some(text("ice")));
        assert_eq!(cut(ColumnKind::String, "\u{e4}\u{1f600}\u{df}x"), Some(text("\u{e4}\u{1f600}\u{df}")));
        assert_eq!(cut(ColumnKind::Binary, "\u{e4}bc"), Some(text("\u{e4}b")));
        assert_eq!(cut(ColumnKind::String, ""), Some(text("")));
    }

    fn parts(us: i64) -> [Option<i32>; 4] {
        [Transform::Year, Transform::Month, Transform::Day, Transform::Hour]
            .map(|transform| transform.units_since_1970(ColumnKind::Timestamptz, us))
    }

    #[test]
    fn times_count_from_1970_and_round_down() {
        assert_eq!(parts(1_510_871_468_000_000), [47, 574, 17_486, 419_686].map(Some));
        assert_eq!(parts(0), [Some(0); 4]);
        assert_eq!(parts(-1), [Some(-1); 4]);
        assert_eq!(parts(-365 * 24 * HOUR_US), [-1, -12, -365, -8_760].map(Some));
        assert_eq!(parts(-365 * 24 * HOUR_US - 1), [-2, -13, -366, -8_761].map(Some));
        assert_eq!(parts(i64::MAX), [None, None, Some(106_751_991), None]);
        assert_eq!(Transform::Month.units_since_1970(ColumnKind::Date, -1), Some(-1));
        assert_eq!(Transform::Hour.apply(ColumnKind::Timestamp, Datum::Null), Some(Datum::Null));
        wrong::set(Some(Rule::TransformRoundsToZero), None);
        assert_ne!(parts(-1), [Some(-1); 4]);
    }
}
