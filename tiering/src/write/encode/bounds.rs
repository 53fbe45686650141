//! The least and the greatest of values in Parquet's plain encoding, and the statistics that are made of them.
//!
//! Invariants:
//! - NaN is no bound, and a bound of zero has the outer sign.
//! - Bounds of text and bytes are cut to `BYTES_MAX`; the upper one is then raised, so that it still is one.
//!
//! Called by `chunk` for dictionaries and for pages without one.

use super::zero_padded;
use parquet::data_type::ByteArray;
use parquet::file::statistics::{Statistics, ValueStatistics};

const BYTES_MAX: usize = 64;

#[derive(Clone, Copy, Debug)]
pub struct MinMax<T> {
    pub min: T,
    pub max: T,
}

/// What a column of byte arrays holds. The bounds of text must stay valid UTF-8.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByteContent {
    Text,
    Binary,
}

/// The bounds of a column chunk so far, by its type; `None` before the first value.
#[derive(Clone, Debug)]
pub enum ColumnBounds {
    Int(Option<MinMax<i32>>),
    Long(Option<MinMax<i64>>),
    Double(Option<MinMax<f64>>),
    Bytes(ByteContent, Option<MinMax<Vec<u8>>>),
}

impl ColumnBounds {
    /// Takes in values in the plain encoding.
    pub fn add(&mut self, plain: &[u8]) {
        match self {
            ColumnBounds::Int(bounds) => widen(bounds, fixed_values(plain).map(i32::from_le_bytes)),
            ColumnBounds::Long(bounds) => widen(bounds, fixed_values(plain).map(i64::from_le_bytes)),
            ColumnBounds::Double(bounds) => {
                widen(bounds, fixed_values(plain).map(f64::from_le_bytes).filter(|value| !value.is_nan()));
            }
            ColumnBounds::Bytes(_, bounds) => widen_bytes(bounds, plain),
        }
    }

    pub fn into_statistics(self, nulls: u64) -> Statistics {
        match self {
            ColumnBounds::Int(bounds) => Statistics::Int32(number_statistics(bounds, nulls)),
            ColumnBounds::Long(bounds) => Statistics::Int64(number_statistics(bounds, nulls)),
            ColumnBounds::Double(bounds) => {
                Statistics::Double(number_statistics(bounds.map(with_outer_zeros), nulls))
            }
            ColumnBounds::Bytes(content, bounds) => {
                Statistics::ByteArray(byte_statistics(bounds, content, nulls))
            }
        }
    }
}

fn fixed_values<const WIDTH: usize>(plain: &[u8]) -> impl Iterator<Item = [u8; WIDTH]> {
    let (values, _) = plain.as_chunks();
    values.iter().copied()
}

fn widen<T: Copy + PartialOrd>(bounds: &mut Option<MinMax<T>>, mut values: impl Iterator<Item = T>) {
    if bounds.is_none() {
        *bounds = values.next().map(|first| MinMax { min: first, max: first });
    }
    let Some(initial) = *bounds else { return };

    *bounds = Some(values.fold(initial, |MinMax { min, max }, value| MinMax {
        min: if value < min { value } else { min },
        max: if value > max { value } else { max },
    }));
}

/// A value with its first eight bytes as a number that sorts like them, which decides most comparisons.
#[derive(Clone, Copy)]
struct PrefixedBytes<'a> {
    prefix: u64,
    bytes: &'a [u8],
}

impl<'a> PrefixedBytes<'a> {
    /// `rest` begins with `bytes` and may go on, so that even a short value is read as one word.
    #[inline]
    fn new(bytes: &'a [u8], rest: &[u8]) -> PrefixedBytes<'a> {
        let prefix = match rest.first_chunk() {
            Some(word) => {
                let bits_beyond_value = u64::MAX.checked_shr(8 * bytes.len().min(8) as u32).unwrap_or(0);
                u64::from_be_bytes(*word) & !bits_beyond_value
            }
            None => u64::from_be_bytes(zero_padded(bytes)),
        };
        PrefixedBytes { prefix, bytes }
    }

    #[inline(always)]
    fn is_below(self, other: PrefixedBytes<'_>) -> bool {
        self.prefix <= other.prefix && self.bytes < other.bytes
    }
}

/// Takes in values that each have their length in four bytes before them. The bounds are copied only once, at the end.
fn widen_bytes(bounds: &mut Option<MinMax<Vec<u8>>>, mut plain: &[u8]) {
    let mut borrowed = bounds.as_ref().map(|MinMax { min, max }| MinMax {
        min: PrefixedBytes::new(min, min),
        max: PrefixedBytes::new(max, max),
    });

    while let Some((len, rest)) = plain.split_first_chunk()
        && let Some((bytes, after_value)) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)
    {
        let value = PrefixedBytes::new(bytes, rest);
        let so_far = borrowed.get_or_insert(MinMax { min: value, max: value });
        if value.is_below(so_far.min) {
            so_far.min = value;
        } else if so_far.max.is_below(value) {
            so_far.max = value;
        }
        plain = after_value;
    }

    *bounds = borrowed.map(|MinMax { min, max }| MinMax { min: min.bytes.to_vec(), max: max.bytes.to_vec() });
}

/// The two zeros compare as equal, so a bound of zero must include both.
fn with_outer_zeros(MinMax { min, max }: MinMax<f64>) -> MinMax<f64> {
    MinMax { min: if min == 0.0 { -0.0 } else { min }, max: if max == 0.0 { 0.0 } else { max } }
}

fn value_statistics<T>(bounds: Option<MinMax<T>>, nulls: u64) -> ValueStatistics<T> {
    let (min, max) = bounds.map(|bounds| (bounds.min, bounds.max)).unzip();
    let distinct_count = None;
    let is_deprecated = false;
    ValueStatistics::new(min, max, distinct_count, Some(nulls), is_deprecated)
}

/// Numbers also fill Parquet's older fields for the bounds, which assume a signed order.
fn number_statistics<T>(bounds: Option<MinMax<T>>, nulls: u64) -> ValueStatistics<T> {
    value_statistics(bounds, nulls).with_backwards_compatible_min_max(true)
}

fn byte_statistics(
    bounds: Option<MinMax<Vec<u8>>>,
    content: ByteContent,
    nulls: u64,
) -> ValueStatistics<ByteArray> {
    let Some(MinMax { min, max }) = bounds else {
        return value_statistics(None, nulls).with_backwards_compatible_min_max(false);
    };

    let lower = lower_bound(&min, content);
    let upper = upper_bound(&max, content);
    let is_min_exact = lower == min;
    let is_max_exact = upper == max;
    value_statistics(Some(MinMax { min: ByteArray::from(lower), max: ByteArray::from(upper) }), nulls)
        .with_backwards_compatible_min_max(false)
        .with_min_is_exact(is_min_exact)
        .with_max_is_exact(is_max_exact)
}

/// The whole characters within the first `BYTES_MAX` bytes; `None` if the value is not text.
fn truncated_text(value: &[u8], content: ByteContent) -> Option<&str> {
    if content != ByteContent::Text {
        return None;
    }
    let text = std::str::from_utf8(value).ok()?;
    text.get(..text.floor_char_boundary(BYTES_MAX))
}

fn truncated_bytes(value: &[u8]) -> Vec<u8> {
    value.get(..BYTES_MAX).unwrap_or(value).to_vec()
}

/// At most `BYTES_MAX` bytes that are not above `value`.
fn lower_bound(value: &[u8], content: ByteContent) -> Vec<u8> {
    match truncated_text(value, content) {
        Some(text) => text.into(),
        None => truncated_bytes(value),
    }
}

/// At most `BYTES_MAX` bytes that are not below `value`; all of it if there are no such bytes.
fn upper_bound(value: &[u8], content: ByteContent) -> Vec<u8> {
    if value.len() <= BYTES_MAX {
        return value.to_vec();
    }
    let raised = match truncated_text(value, content) {
        Some(text) => increment_text(text.to_string()),
        None => increment_bytes(truncated_bytes(value)),
    };
    raised.unwrap_or_else(|| value.to_vec())
}

/// Raises the last character that has a successor of the same length, and drops those after it.
fn increment_text(mut text: String) -> Option<Vec<u8>> {
    while let Some(last) = text.pop() {
        if let Some(next) = char::from_u32(u32::from(last) + 1)
            && next.len_utf8() == last.len_utf8()
        {
            text.push(next);
            return Some(text.into_bytes());
        }
    }
    None
}

/// Raises the last byte that can be raised, and drops those after it.
fn increment_bytes(mut bytes: Vec<u8>) -> Option<Vec<u8>> {
    while let Some(last) = bytes.pop() {
        if last < u8::MAX {
            bytes.push(last + 1);
            return Some(bytes);
        }
    }
    None
}
