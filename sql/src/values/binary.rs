//! Values in the binary format of PostgreSQL's protocol.

use super::interval::Interval;
use super::time::DAY;
use super::{Ty, Value, json, numeric};
use bigdecimal::num_bigint::{BigInt, Sign};
use bigdecimal::{BigDecimal, Zero};
use bytes::{Buf, BufMut};

/// PostgreSQL counts from 2000.
const EPOCH_DAYS: i64 = 10_957;
const NEGATIVE: u16 = 0x4000;

/// Four bytes of length, and what `write` adds.
pub fn with_length(out: &mut Vec<u8>, counted: usize, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.put_i32(0);
    write(out);
    let length = (out.len() - start - 4 + counted) as i32;
    out.iter_mut().skip(start).zip(length.to_be_bytes()).for_each(|(to, byte)| *to = byte);
}

/// Groups of four decimal digits, with the place of the first.
fn write_numeric(out: &mut Vec<u8>, v: &BigDecimal) {
    let scale = v.fractional_digit_count().max(0);
    let (sign, digits) = v.with_scale((scale + 3) / 4 * 4).into_bigint_and_scale().0.to_radix_le(10);
    let group = |four: &[u8]| four.iter().rev().fold(0_u16, |group, digit| group * 10 + u16::from(*digit));
    let groups = Vec::from_iter(digits.chunks(4).map(group).skip_while(|group| *group == 0));
    out.put_u16(groups.len() as u16);
    out.put_i16(numeric::first_group(v).0 as i16);
    out.put_u16(if sign == Sign::Minus { NEGATIVE } else { 0 });
    out.put_u16(scale as u16);
    groups.iter().rev().for_each(|group| out.put_u16(*group));
}

/// With its length before it, which is -1 for null.
pub fn write(out: &mut Vec<u8>, v: &Value<'_>, ty: Ty) {
    if v.is_null() {
        return out.put_i32(-1);
    }
    with_length(out, 0, |out| match (v, ty) {
        (Value::Null, _) => {}
        (Value::Bool(v), _) => out.put_u8((*v).into()),
        (Value::Int(v), Ty::Int2) => out.put_i16(*v as i16),
        (Value::Int(v), Ty::Int4 | Ty::Oid | Ty::Reg(_)) => out.put_i32(*v as i32),
        (Value::Int(v), Ty::Date) => out.put_i32((v - EPOCH_DAYS) as i32),
        (Value::Int(v), Ty::Timestamp | Ty::Timestamptz) => out.put_i64(v.saturating_sub(EPOCH_DAYS * DAY)),
        (Value::Int(v), _) => out.put_i64(*v),
        (Value::Float(v), Ty::Float4) => out.put_f32(*v as f32),
        (Value::Float(v), _) => out.put_f64(*v),
        (Value::Numeric(v), _) => write_numeric(out, v),
        (Value::Text(v), Ty::Jsonb) => out.extend([1].into_iter().chain(v.bytes())),
        (Value::Text(v), Ty::Char) => out.put_u8(v.bytes().next().unwrap_or(0)),
        (Value::Text(v), _) => out.put_slice(v.as_bytes()),
        (Value::Bytes(v), _) => out.put_slice(v),
        (Value::Interval(v), _) => {
            out.put_i64(v.micros);
            out.put_i32(v.days);
            out.put_i32(v.months);
        }
        (Value::Array(all), _) => {
            let element = ty.element().unwrap_or(ty);
            let head = [
                u32::from(!all.is_empty()),
                all.iter().any(Value::is_null).into(),
                element.oid(),
                all.len() as u32,
                1,
            ];
            head.iter().take(if all.is_empty() { 3 } else { 5 }).for_each(|n| out.put_u32(*n));
            all.iter().for_each(|v| write(out, v, element));
        }
    });
}

fn read_numeric(bytes: &mut &[u8]) -> Option<BigDecimal> {
    let (count, place) = (
        bytes.try_get_u16().ok().filter(|n| *n <= 250)?,
        bytes.try_get_i16().ok().filter(|n| n.unsigned_abs() <= 250)?,
    );
    let (sign, scale) =
        (bytes.try_get_u16().ok().filter(|sign| [0, NEGATIVE].contains(sign))?, bytes.try_get_u16().ok()?);
    let digits =
        (0..count).try_fold(BigInt::zero(), |digits, _| Some(digits * 10_000 + bytes.try_get_u16().ok()?))?;
    let v = BigDecimal::new(
        if sign == NEGATIVE { -digits } else { digits },
        4 * (i64::from(count) - 1 - i64::from(place)),
    );
    Some(numeric::rounded(&v, scale.into()))
}

fn read_array(bytes: &mut &[u8], element: Ty) -> Option<Vec<Value<'static>>> {
    let mut int = || bytes.try_get_i32().ok();
    let count = match (int()?, int()?, int()?) {
        (0, ..) => 0,
        (1, ..) => (int()?, int()?).0,
        _ => return None,
    };
    let one = |_| match usize::try_from(bytes.try_get_i32().ok()?) {
        Ok(length) => read(bytes.split_off(..length)?, element),
        Err(_) => Some(Value::Null),
    };
    (0..count).map(one).collect()
}

/// `None` if the bytes are no value of this type.
pub fn read(mut bytes: &[u8], ty: Ty) -> Option<Value<'static>> {
    let b = &mut bytes;
    let v: Value<'static> = match ty {
        Ty::Bool => (b.try_get_u8().ok()? != 0).into(),
        Ty::Int2 => b.try_get_i16().ok()?.into(),
        Ty::Int4 => b.try_get_i32().ok()?.into(),
        Ty::Oid | Ty::Reg(_) => b.try_get_u32().ok()?.into(),
        Ty::Int8 => b.try_get_i64().ok()?.into(),
        Ty::Time => b.try_get_i64().ok().filter(|v| (0..=DAY).contains(v))?.into(),
        Ty::Date => (i64::from(b.try_get_i32().ok()?) + EPOCH_DAYS).into(),
        Ty::Timestamp | Ty::Timestamptz => b.try_get_i64().ok()?.saturating_add(EPOCH_DAYS * DAY).into(),
        Ty::Float4 => f64::from(b.try_get_f32().ok()?).into(),
        Ty::Float8 => b.try_get_f64().ok()?.into(),
        Ty::Decimal(..) | Ty::Numeric => read_numeric(b)?.into(),
        Ty::Interval => Interval {
            micros: b.try_get_i64().ok()?,
            days: b.try_get_i32().ok()?,
            months: b.try_get_i32().ok()?,
        }
        .into(),
        Ty::Array(element) => read_array(b, *element)?.into(),
        Ty::Bytea => return Some(b.to_vec().into()),
        Ty::Jsonb => {
            return json::canonical(str::from_utf8(b).ok()?.trim_start_matches('\u{1}')).map(Into::into);
        }
        Ty::Unknown | Ty::Char | Ty::Name | Ty::Varchar | Ty::Text => {
            return str::from_utf8(b).ok().map(Into::into);
        }
    };
    bytes.is_empty().then_some(v)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_they_were_written_and_no_part_of_one_is() {
        let numbers = ["0", "-12345.678", "0.00001", "100000000"]
            .map(|text| Value::from(numeric::parse(text).unwrap()));
        let all = Value::from_iter(numbers.into_iter().chain([Value::Null]));
        let mut out = Vec::new();
        write(&mut out, &all, Ty::Numeric.array());
        assert_eq!(read(&out[4..], Ty::Numeric.array()), Some(all));
        assert!((4..out.len()).all(|end| read(&out[4..end], Ty::Numeric.array()).is_none()));
    }
}
