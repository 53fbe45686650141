//! The least and the greatest of values in Parquet's plain encoding, and the statistics that are made of them.
//!
//! Invariants:
//! - NaN is no bound, and a bound of zero has the outer sign.
//! - Bounds of text and bytes are cut to `BYTES_MAX`; the upper one is then raised, so that it still is one.
//!
//! Called by `chunk` for dictionaries and for pages without one.

use parquet::data_type::ByteArray;
use parquet::file::statistics::{Statistics, ValueStatistics};

const BYTES_MAX: usize = 64;

/// The bounds so far, by the column's type; `None` before the first value.
#[derive(Clone, Debug)]
pub enum Bounds {
    Int(Option<(i32, i32)>),
    Long(Option<(i64, i64)>),
    Double(Option<(f64, f64)>),
    Bytes { is_text: bool, of: Option<(Vec<u8>, Vec<u8>)> },
}

fn widen<T: Copy + PartialOrd>(bounds: &mut Option<(T, T)>, mut values: impl Iterator<Item = T>) {
    let Some(first) = bounds.or_else(|| values.next().map(|v| (v, v))) else { return };
    *bounds = Some(
        values.fold(first, |(min, max), v| (if v < min { v } else { min }, if v > max { v } else { max })),
    );
}

/// The first eight bytes of a value as a number that sorts like them. `rest` begins with the value.
#[inline]
fn head(rest: &[u8], len: usize) -> u64 {
    match rest.first_chunk() {
        Some(first) => u64::from_be_bytes(*first) & !u64::MAX.checked_shr(8 * len.min(8) as u32).unwrap_or(0),
        None => {
            (0..8).fold(0, |n, i| n << 8 | u64::from(rest.get(i).filter(|_| i < len).copied().unwrap_or(0)))
        }
    }
}

fn widen_bytes(bounds: &mut Option<(Vec<u8>, Vec<u8>)>, mut plain: &[u8]) {
    let mut found = bounds
        .as_ref()
        .map(|(min, max)| ((head(min, min.len()), &min[..]), (head(max, max.len()), &max[..])));
    while let Some((len, rest)) = plain.split_first_chunk()
        && let Some((value, next)) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)
    {
        let value = (head(rest, value.len()), value);
        let (min, max) = found.get_or_insert((value, value));
        if value.0 <= min.0 && value.1 < min.1 {
            *min = value;
        } else if value.0 >= max.0 && value.1 > max.1 {
            *max = value;
        }
        plain = next;
    }
    *bounds = found.map(|(min, max)| (min.1.to_vec(), max.1.to_vec()));
}

/// At most `BYTES_MAX` bytes that are not above `value`, or with `is_upper` not below it. Only if there are none, all of it.
fn cut(value: &[u8], is_text: bool, is_upper: bool) -> Vec<u8> {
    if value.len() <= BYTES_MAX {
        return value.to_vec();
    }
    if let Some(text) = std::str::from_utf8(value).ok().filter(|_| is_text) {
        let mut kept = text.get(..text.floor_char_boundary(BYTES_MAX)).unwrap_or_default().to_string();
        while is_upper && let Some(last) = kept.pop() {
            if let Some(next) =
                char::from_u32(u32::from(last) + 1).filter(|c| c.len_utf8() == last.len_utf8())
            {
                kept.push(next);
                break;
            }
        }
        return if kept.is_empty() { value.to_vec() } else { kept.into_bytes() };
    }
    let mut kept = value.get(..BYTES_MAX).unwrap_or_default().to_vec();
    while is_upper && let Some(last) = kept.pop() {
        if last < u8::MAX {
            kept.push(last + 1);
            break;
        }
    }
    if kept.is_empty() { value.to_vec() } else { kept }
}

impl Bounds {
    /// Takes in values in the plain encoding.
    pub fn add(&mut self, plain: &[u8]) {
        let longs = || plain.as_chunks().0.iter();
        match self {
            Bounds::Int(b) => widen(b, plain.as_chunks().0.iter().map(|v| i32::from_le_bytes(*v))),
            Bounds::Long(b) => widen(b, longs().map(|v| i64::from_le_bytes(*v))),
            Bounds::Double(b) => widen(b, longs().map(|v| f64::from_le_bytes(*v)).filter(|v| !v.is_nan())),
            Bounds::Bytes { of, .. } => widen_bytes(of, plain),
        }
    }

    pub fn statistics(self, nulls: u64) -> Statistics {
        fn of<T>(bounds: Option<(T, T)>, nulls: u64, is_signed: bool) -> ValueStatistics<T> {
            let (min, max) = bounds.unzip();
            ValueStatistics::new(min, max, None, Some(nulls), false)
                .with_backwards_compatible_min_max(is_signed)
        }
        match self {
            Bounds::Int(b) => Statistics::Int32(of(b, nulls, true)),
            Bounds::Long(b) => Statistics::Int64(of(b, nulls, true)),
            Bounds::Double(b) => {
                let outer =
                    |(min, max)| (if min == 0.0 { -0.0 } else { min }, if max == 0.0 { 0.0 } else { max });
                Statistics::Double(of(b.map(outer), nulls, true))
            }
            Bounds::Bytes { of: None, .. } => Statistics::ByteArray(of(None, nulls, false)),
            Bounds::Bytes { is_text, of: Some((min, max)) } => {
                let (lower, upper) = (cut(&min, is_text, false), cut(&max, is_text, true));
                let (is_min, is_max) = (lower == min, upper == max);
                let both = of(Some((ByteArray::from(lower), ByteArray::from(upper))), nulls, false);
                Statistics::ByteArray(both.with_min_is_exact(is_min).with_max_is_exact(is_max))
            }
        }
    }
}
