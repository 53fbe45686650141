//! PostgreSQL's order and equality for the types on which Arrow's differ: intervals, `jsonb`, rows and arrays.
//!
//! A value's *key* is bytes that compare as the value does. No key begins another, so keys can be put one after the other.

use super::json::{self, Level};
use super::{Ty, Value, numeric, record};
use bigdecimal::{BigDecimal, Signed, Zero};
use std::cmp::Ordering;

/// What begins a key. The end of an array comes before any element, and null after all values.
const END: u8 = 0;
const VALUE: u8 = 1;
const NULL: u8 = 2;

/// The kinds of JSON values, in PostgreSQL's order.
#[repr(u8)]
enum JsonRank {
    OutermostEmptyArray,
    Null,
    String,
    Number,
    False,
    True,
    Array,
    Object,
}

/// Whether Arrow would order values of this type in another way than PostgreSQL.
pub fn needs_key(ty: Ty) -> bool {
    matches!(ty, Ty::Interval | Ty::Jsonb | Ty::Record | Ty::Array(_))
}

/// Whether values that look different can be equal, as `'1 day'` and `'24 hours'` are.
pub fn has_synonyms(ty: Ty) -> bool {
    ty.element().map_or(needs_key(ty), |element| needs_key(element) || element.is_float())
}

pub fn key(value: &Value<'_>, ty: Ty) -> Vec<u8> {
    let mut out = Vec::new();
    write_key(&mut out, value, ty);
    out
}

pub fn compare(left: &Value<'_>, right: &Value<'_>, ty: Ty) -> Ordering {
    match ty.element().unwrap_or(ty) {
        Ty::Jsonb | Ty::Record => key(left, ty).cmp(&key(right, ty)),
        _ => left.compare(right),
    }
}

fn write_key(out: &mut Vec<u8>, value: &Value<'_>, ty: Ty) {
    out.push(if value.is_null() { NULL } else { VALUE });

    match (value, ty) {
        (Value::Null, _) => {}
        (Value::Text(text), Ty::Jsonb) if text == "[]" => out.push(JsonRank::OutermostEmptyArray as u8),
        (Value::Text(text), Ty::Jsonb) => write_json(out, text),
        (Value::Bytes(bytes), Ty::Record) => {
            record::fields(bytes).for_each(|field| write_key(out, &field.value, field.ty));
            out.push(END);
        }
        (Value::Array(items), _) => {
            items.iter().for_each(|item| write_key(out, item, ty.element().unwrap_or(ty)));
            out.push(END);
        }
        (Value::Bool(truth), _) => out.push((*truth).into()),
        (Value::Int(number), _) => write_integer(out, *number),
        // Adding zero turns -0 into 0.
        (Value::Float(number), _) => write_integer(out, float_rank(number + 0.0)),
        (Value::Numeric(number), _) => write_numeric(out, number),
        (Value::Interval(interval), _) => out.extend((interval.length() ^ i128::MIN).to_be_bytes()),
        (Value::Text(text), _) => write_bytes(out, text.as_bytes()),
        (Value::Bytes(bytes), _) => write_bytes(out, bytes),
    }
}

/// Arrow orders floats by their bits, so a NaN with a sign would come before all numbers.
pub fn unsigned_nan(value: f64) -> f64 {
    if value.is_nan() { f64::NAN.abs() } else { value }
}

/// Turns the bits of a float into an integer that is ordered like it, and back.
pub fn flipped(bits: i64) -> i64 {
    bits ^ ((bits >> 63) & i64::MAX)
}

pub fn float_rank(value: f64) -> i64 {
    flipped(unsigned_nan(value).to_bits().cast_signed())
}

fn write_integer(out: &mut Vec<u8>, number: i64) {
    out.extend((number ^ i64::MIN).to_be_bytes());
}

/// Two zeros end the bytes, so a zero among them is followed by a one.
fn write_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    for byte in bytes {
        out.push(*byte);
        out.extend((*byte == 0).then_some(1));
    }
    out.extend([0, 0]);
}

/// The sign, the place of the first digit, and the digits without the zeros at their end.
fn write_numeric(out: &mut Vec<u8>, number: &BigDecimal) {
    if number.is_zero() {
        return out.push(1);
    }
    out.push(if number.is_negative() { 0 } else { 2 });

    let start = out.len();
    let (digits, scale) = number.as_bigint_and_scale();
    let digits = digits.magnitude().to_string();
    write_integer(out, digits.len() as i64 - scale);
    out.extend(digits.trim_end_matches('0').bytes().chain([END]));

    if number.is_negative() {
        out.iter_mut().skip(start).for_each(|byte| *byte = !*byte);
    }
}

/// Arrays and objects are ordered by their size first.
fn write_json(out: &mut Vec<u8>, text: &str) {
    match json::open(text) {
        Some(Level::Object(members)) => {
            out.push(JsonRank::Object as u8);
            write_integer(out, members.len() as i64);
            for (key, value) in json::in_stored_order(members) {
                write_bytes(out, key.as_bytes());
                write_json(out, value.get());
            }
        }
        Some(Level::Array(items)) => {
            out.push(JsonRank::Array as u8);
            write_integer(out, items.len() as i64);
            items.iter().for_each(|item| write_json(out, item.get()));
        }
        Some(Level::String(string)) => {
            out.push(JsonRank::String as u8);
            write_bytes(out, string.as_bytes());
        }
        Some(Level::Word("null")) => out.push(JsonRank::Null as u8),
        Some(Level::Word("false")) => out.push(JsonRank::False as u8),
        Some(Level::Word("true")) => out.push(JsonRank::True as u8),
        _ => {
            out.push(JsonRank::Number as u8);
            match numeric::parse(text) {
                Ok(number) => write_numeric(out, &number),
                // It has over a thousand digits, and is equal only to itself.
                Err(_) => write_bytes(out, text.as_bytes()),
            }
        }
    }
}
