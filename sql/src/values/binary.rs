//! Values in the binary format of PostgreSQL's protocol.

use super::interval::Interval;
use super::time::{self, DAY};
use super::{Ty, Value, json, numeric, record, text};
use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, Zero};
use bytes::{Buf, BufMut};

/// PostgreSQL counts from 2000, and a `Value` from 1970: a date in days, and a timestamp in microseconds.
const EPOCH_DAYS: i64 = 10_957;
const NEGATIVE: u16 = 0x4000;
/// Bounds the groups of a `numeric` that a client sends, because computing takes time by its digits.
const GROUPS_MAX: u16 = 250;
/// The first byte of a `jsonb`.
const JSONB_VERSION: u8 = 1;

/// Moves a date or a timestamp to an epoch that is so many days earlier. The infinities are the same in both.
fn shifted(value: i64, ty: Ty, days: i64) -> i64 {
    match ty {
        Ty::Date if time::is_infinite_date(value) => value,
        Ty::Date => value + days,
        _ if time::is_infinite(value) => value,
        _ => value.saturating_add(days * DAY),
    }
}

/// Four bytes of length, and what `write` adds. `own_bytes` is 4 if the length includes itself, and else 0.
pub fn with_length(out: &mut Vec<u8>, own_bytes: usize, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.put_i32(0);
    write(out);

    let length = (out.len() - start - 4 + own_bytes) as i32;
    out.iter_mut().skip(start).zip(length.to_be_bytes()).for_each(|(target, byte)| *target = byte);
}

/// Groups of four decimal digits, with the place of the first.
fn write_numeric(out: &mut Vec<u8>, value: &BigDecimal) {
    let scale = value.fractional_digit_count().max(0);

    // Padded to whole groups after the point. The lowest digit comes first, so the groups that are skipped
    // are zeros at the end.
    let (sign, digits) = value.with_scale((scale + 3) / 4 * 4).into_bigint_and_scale().0.to_radix_le(10);
    let group = |four: &[u8]| four.iter().rev().fold(0_u16, |group, digit| group * 10 + u16::from(*digit));
    let groups = Vec::from_iter(digits.chunks(4).map(group).skip_while(|group| *group == 0));

    out.put_u16(groups.len() as u16);
    out.put_i16(numeric::first_group(value).place as i16);
    out.put_u16(if sign == Sign::Minus { NEGATIVE } else { 0 });
    out.put_u16(scale as u16);
    groups.iter().rev().for_each(|group| out.put_u16(*group));
}

/// With its length before it, which is -1 for null.
pub fn write(out: &mut Vec<u8>, value: &Value<'_>, ty: Ty) {
    if value.is_null() {
        return out.put_i32(-1);
    }

    with_length(out, 0, |out| match (value, ty) {
        (Value::Null, _) => {}
        (Value::Bool(value), _) => out.put_u8((*value).into()),
        (Value::Int(value), Ty::Int2) => out.put_i16(*value as i16),
        (Value::Int(value), Ty::Int4 | Ty::Oid | Ty::Reg(_)) => out.put_i32(*value as i32),
        (Value::Int(value), Ty::Date) => out.put_i32(shifted(*value, ty, -EPOCH_DAYS) as i32),
        (Value::Int(value), Ty::Timestamp | Ty::Timestamptz) => out.put_i64(shifted(*value, ty, -EPOCH_DAYS)),
        (Value::Int(value), _) => out.put_i64(*value),
        (Value::Float(value), Ty::Float4) => out.put_f32(*value as f32),
        (Value::Float(value), _) => out.put_f64(*value),
        (Value::Numeric(value), _) => write_numeric(out, value),
        (Value::Text(value), Ty::Jsonb) => out.extend([JSONB_VERSION].into_iter().chain(value.bytes())),
        (Value::Text(value), Ty::Char) => out.put_u8(value.bytes().next().unwrap_or(0)),
        (Value::Text(value), Ty::Uuid) => {
            out.extend(hex::decode(value.replace('-', "")).into_iter().flatten())
        }
        (Value::Bytes(value), Ty::Record) => {
            let fields = Vec::from_iter(record::fields(value));
            out.put_u32(fields.len() as u32);
            for field in fields {
                out.put_u32(field.ty.oid());
                write(out, &field.value, field.ty);
            }
        }
        (Value::Text(value), _) => out.put_slice(value.as_bytes()),
        (Value::Bytes(value), _) => out.put_slice(value),
        (Value::Interval(value), _) => {
            out.put_i64(value.micros);
            out.put_i32(value.days);
            out.put_i32(value.months);
        }
        (Value::Array(elements), _) => {
            let element = ty.element().unwrap_or(ty);
            let dimensions = u32::from(!elements.is_empty());
            let has_nulls = elements.iter().any(Value::is_null);
            out.put_u32(dimensions);
            out.put_u32(has_nulls.into());
            out.put_u32(element.oid());
            if !elements.is_empty() {
                let first_index = 1;
                out.put_u32(elements.len() as u32);
                out.put_u32(first_index);
            }

            elements.iter().for_each(|value| write(out, value, element));
        }
    });
}

/// Reads `count` digits in base 10,000, of which the first has the exponent `place`. NaN and infinity are
/// refused.
fn read_numeric(bytes: &mut &[u8]) -> Option<BigDecimal> {
    let count = bytes.try_get_u16().ok().filter(|count| *count <= GROUPS_MAX)?;
    let place = bytes.try_get_i16().ok().filter(|place| place.unsigned_abs() <= GROUPS_MAX)?;
    let sign = bytes.try_get_u16().ok().filter(|sign| [0, NEGATIVE].contains(sign))?;
    let scale = bytes.try_get_u16().ok()?;

    let digits =
        (0..count).try_fold(BigInt::zero(), |digits, _| Some(digits * 10_000 + bytes.try_get_u16().ok()?))?;
    let value = BigDecimal::new(
        if sign == NEGATIVE { -digits } else { digits },
        4 * (i64::from(count) - 1 - i64::from(place)),
    );
    Some(numeric::rounded(&value, scale.into()))
}

fn read_array(bytes: &mut &[u8], element: Ty) -> Option<Vec<Value<'static>>> {
    let mut int = || bytes.try_get_i32().ok();
    let dimensions = int()?;
    let _has_nulls = int()?;
    let _element_oid = int()?;
    let count = match dimensions {
        0 => 0,
        1 => {
            let count = int()?;
            let _first_index = int()?;
            count
        }
        _ => return None,
    };

    (0..count).map(|_| read_with_length(bytes, element)).collect()
}

/// Reads what `write` has written.
pub fn read_with_length(bytes: &mut &[u8], ty: Ty) -> Option<Value<'static>> {
    // A negative length stands for null.
    match usize::try_from(bytes.try_get_i32().ok()?) {
        Ok(length) => read(bytes.split_off(..length)?, ty),
        Err(_) => Some(Value::Null),
    }
}

/// `None` if the bytes are no value of this type.
pub fn read(mut bytes: &[u8], ty: Ty) -> Option<Value<'static>> {
    let input = &mut bytes;
    let value: Value<'static> = match ty {
        Ty::Bool => (input.try_get_u8().ok()? != 0).into(),
        Ty::Int2 => input.try_get_i16().ok()?.into(),
        Ty::Int4 => input.try_get_i32().ok()?.into(),
        Ty::Oid | Ty::Reg(_) => input.try_get_u32().ok()?.into(),
        Ty::Int8 => input.try_get_i64().ok()?.into(),
        Ty::Time => input.try_get_i64().ok().filter(|value| (0..=DAY).contains(value))?.into(),
        Ty::Date => shifted(input.try_get_i32().ok()?.into(), ty, EPOCH_DAYS).into(),
        Ty::Timestamp | Ty::Timestamptz => shifted(input.try_get_i64().ok()?, ty, EPOCH_DAYS).into(),
        Ty::Float4 => f64::from(input.try_get_f32().ok()?).into(),
        Ty::Float8 => input.try_get_f64().ok()?.into(),
        Ty::Decimal(..) | Ty::Numeric => read_numeric(input)?.into(),
        Ty::Interval => Interval {
            micros: input.try_get_i64().ok()?,
            days: input.try_get_i32().ok()?,
            months: input.try_get_i32().ok()?,
        }
        .into(),
        Ty::Array(element) => read_array(input, *element)?.into(),
        Ty::Uuid => return text::uuid(&hex::encode(input)).map(Into::into),
        Ty::Record => return None,
        Ty::Bytea => return Some(input.to_vec().into()),
        Ty::Jsonb => {
            return json::canonical(str::from_utf8(input).ok()?.trim_start_matches('\u{1}')).map(Into::into);
        }
        Ty::Unknown | Ty::Char | Ty::Name | Ty::Varchar | Ty::Text => {
            return str::from_utf8(input).ok().map(Into::into);
        }
    };

    bytes.is_empty().then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_they_were_written_and_no_part_of_one_is() {
        let numbers = ["0", "-12345.678", "0.00001", "100000000"]
            .map(|text| Value::from(numeric::parse(text).unwrap()));
        let elements = Value::from_iter(numbers.into_iter().chain([Value::Null]));
        let mut out = Vec::new();
        write(&mut out, &elements, Ty::Numeric.array());
        assert_eq!(read(&out[4..], Ty::Numeric.array()), Some(elements));
        assert!((4..out.len()).all(|end| read(&out[4..end], Ty::Numeric.array()).is_none()));
    }
}
