//! Values as text, in the forms that PostgreSQL prints and reads.
//!
//! A `Value::Int` also holds dates, in days since 1970, and times, in microseconds. A zone's `local` turns an instant into the
//! time on its clock, and `instant` turns that back.

use super::interval::Interval;
use super::time::{self, DAY, Zone};
use super::{Ty, Value, json, numeric, record};
use crate::error::{Error, Result, code};
use std::fmt::{LowerExp, Write};

/// What the meaning of a time depends on.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    pub zone: Zone,
    /// When the statement began, in microseconds since 1970.
    pub now: i64,
}

/// The shortest digits that give the number back. From `10^digits` on, and below `10^-4`, it has an exponent.
fn write_float(
    out: &mut String,
    value: impl LowerExp + std::fmt::Display + Into<f64> + Copy,
    digits: i32,
) -> std::fmt::Result {
    let wide: f64 = value.into();
    if wide.is_infinite() {
        return out.write_str(if wide < 0.0 { "-Infinity" } else { "Infinity" });
    }
    if wide == 0.0 || wide.is_nan() || (1e-4..10_f64.powi(digits)).contains(&wide.abs()) {
        return write!(out, "{value}");
    }

    let text = format!("{value:e}");
    let (digits, exponent) = text.split_once('e').unwrap_or_default();
    write!(out, "{digits}e{:+03}", exponent.parse::<i32>().unwrap_or(0))
}

/// Decodes hexadecimal digits, and skips the white space among them.
pub fn of_hex(text: &str) -> Option<Vec<u8>> {
    hex::decode(text.replace(char::is_whitespace, "")).ok()
}

fn write_array(out: &mut String, items: &[Value<'_>], element: Ty, zone: Zone) {
    out.push('{');
    for (index, value) in items.iter().enumerate() {
        out.push_str(if index > 0 { "," } else { "" });
        let text = of(value, element, zone);
        let is_special = |character: char| character.is_ascii_whitespace() || "{},\"\\".contains(character);
        if value.is_null() {
            out.push_str("NULL");
        } else if text.is_empty() || text.eq_ignore_ascii_case("null") || text.contains(is_special) {
            out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\\\""), "\""]);
        } else {
            out.push_str(&text);
        }
    }
    out.push('}');
}

fn write_record(out: &mut String, bytes: &[u8], zone: Zone) {
    out.push('(');
    for (index, field) in record::fields(bytes).enumerate() {
        out.push_str(if index > 0 { "," } else { "" });
        let text = of(&field.value, field.ty, zone);
        let is_special = |character: char| character.is_ascii_whitespace() || "(),\"\\".contains(character);
        if (text.is_empty() && !field.value.is_null()) || text.contains(is_special) {
            out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\"\""), "\""]);
        } else {
            out.push_str(&text);
        }
    }
    out.push(')');
}

/// The usual form of 32 hexadecimal digits, which may have braces, and a dash after any four.
pub fn uuid(text: &str) -> Option<String> {
    let inner = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).unwrap_or(text);
    let is_group = |group: &str| {
        !group.is_empty()
            && group.len().is_multiple_of(4)
            && group.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let mut digits = inner.replace('-', "").to_ascii_lowercase();
    if digits.len() != 32 || !inner.split('-').all(is_group) {
        return None;
    }

    [20, 16, 12, 8].into_iter().for_each(|place| digits.insert(place, '-'));
    Some(digits)
}

/// Writes nothing for null. `time::write` prints the date, then the time of day if it is given a separator for that,
/// then the offset from UTC if it is given one.
pub fn write(out: &mut String, value: &Value<'_>, ty: Ty, zone: Zone) {
    match (value, ty) {
        (Value::Null, _) => {}
        (Value::Text(value), _) => out.push_str(value),
        (Value::Bool(value), _) => out.push(if *value { 't' } else { 'f' }),
        (Value::Int(days), Ty::Date) => time::write(out, days.saturating_mul(DAY), None, None),
        (Value::Int(value), Ty::Time) => time::write_clock(out, *value),
        (Value::Int(value), Ty::Timestamp) => time::write(out, *value, Some(' '), None),
        (Value::Int(value), Ty::Timestamptz) => {
            time::write(out, zone.local(*value), Some(' '), Some(zone.offset(*value)))
        }
        (Value::Int(value), _) => drop(write!(out, "{value}")),
        (Value::Float(value), Ty::Float4) => drop(write_float(out, *value as f32, 6)),
        (Value::Float(value), _) => drop(write_float(out, *value, 15)),
        (Value::Numeric(value), _) => drop(value.write_plain_string(out)),
        (Value::Interval(value), _) => drop(write!(out, "{value}")),
        (Value::Bytes(value), Ty::Record) => write_record(out, value, zone),
        (Value::Bytes(value), _) => {
            out.push_str("\\x");
            out.push_str(&hex::encode(value));
        }
        (Value::Array(items), _) => write_array(out, items, ty.element().unwrap_or(ty), zone),
    }
}

pub fn of(value: &Value<'_>, ty: Ty, zone: Zone) -> String {
    let mut out = String::new();
    write(&mut out, value, ty, zone);
    out
}

pub fn truth(text: &str) -> Option<bool> {
    match text.trim().to_ascii_lowercase().as_str() {
        "t" | "true" | "y" | "yes" | "on" | "1" => Some(true),
        "f" | "false" | "n" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// `\x` and hexadecimal digits, or text with escapes such as `\000`.
pub fn bytea(text: &str) -> Option<Vec<u8>> {
    if let Some(hex) = text.strip_prefix("\\x") {
        return of_hex(hex);
    }

    let mut out = Vec::new();
    let mut rest = text;
    while let Some((plain, escape)) = rest.split_once('\\') {
        out.extend(plain.bytes());
        let (byte, after) = match escape.strip_prefix('\\') {
            Some(after) => (b'\\', after),
            None => (u8::from_str_radix(escape.get(..3)?, 8).ok()?, escape.get(3..)?),
        };
        out.push(byte);
        rest = after;
    }
    out.extend(rest.bytes());
    Some(out)
}

/// The elements of `{a,"b c",NULL}`.
fn elements(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?.trim();

    // A comma is added, so that the last element ends like the others.
    let mut items = Vec::new();
    let mut chars = inner.chars().chain((!inner.is_empty()).then_some(','));
    let mut current = String::new();
    let mut is_quoted = false;
    let mut was_quoted = false;

    while let Some(character) = chars.next() {
        match character {
            '\\' => current.push(chars.next()?),
            '"' => {
                is_quoted = !is_quoted;
                was_quoted = true;
            }
            character if is_quoted => current.push(character),
            '{' | '}' => return None,
            ',' => {
                let text = if was_quoted { current.as_str() } else { current.trim_end() };
                items.push((was_quoted || !text.eq_ignore_ascii_case("null")).then(|| text.to_string()));
                current = String::new();
                was_quoted = false;
            }
            character if character.is_whitespace() && (was_quoted || current.is_empty()) => {}
            character => current.push(character),
        }
    }
    (!is_quoted).then_some(items)
}

/// A date or a time of type `ty`, also from words such as `now` and `today`.
fn time_of(text: &str, ty: Ty, clock: Clock) -> Option<i64> {
    let local = clock.zone.local(clock.now);
    let day = |days: i64| time::ParsedTime {
        date: Some(local - local.rem_euclid(DAY) + days * DAY),
        clock: 0,
        zone: None,
    };
    let written = match text.trim().to_ascii_lowercase().as_str() {
        "now" => time::ParsedTime {
            clock: local.rem_euclid(DAY),
            zone: Some(Zone::Fixed(local - clock.now)),
            ..day(0)
        },
        word @ ("infinity" | "+infinity" | "-infinity") if ty != Ty::Time => {
            let instant = if word.starts_with('-') { i64::MIN } else { i64::MAX };
            return Some(if ty == Ty::Date { time::days_of(instant) } else { instant });
        }
        "today" => day(0),
        "yesterday" => day(-1),
        "tomorrow" => day(1),
        "epoch" => time::ParsedTime { date: Some(0), clock: 0, zone: Some(Zone::UTC) },
        _ => time::parse(text)?,
    };

    Some(match ty {
        Ty::Time => written.clock,
        Ty::Date => written.date? / DAY,
        Ty::Timestamp => written.date? + written.clock,
        _ => written.zone.unwrap_or(clock.zone).instant(written.date? + written.clock),
    })
}

/// Reads a value of type `ty`. Whether a number fits a narrow type is checked only when it goes into an Arrow array.
pub fn parse(text: &str, ty: Ty, clock: Clock) -> Result<Value<'static>> {
    let invalid = |code| Error::new(code, format!("invalid input syntax for type {ty}: \"{text}\""));
    let found: Option<Value<'static>> = match ty {
        Ty::Unknown | Ty::Char | Ty::Name | Ty::Varchar | Ty::Text => Some(text.into()),
        Ty::Bool => truth(text).map(Into::into),
        Ty::Int2 | Ty::Int4 | Ty::Int8 | Ty::Oid | Ty::Reg(_) => {
            text.trim().parse::<i64>().ok().map(Into::into)
        }
        Ty::Float4 => text.trim().parse::<f32>().ok().map(|value| f64::from(value).into()),
        Ty::Float8 => text.trim().parse::<f64>().ok().map(Into::into),
        Ty::Decimal(..) | Ty::Numeric => Some(numeric::parse(text)?.into()),
        Ty::Uuid => uuid(text).map(Into::into),
        Ty::Record => return Err(Error::unsupported("reading a row from text")),
        Ty::Bytea => bytea(text).map(Into::into),
        // A number without a unit is in seconds.
        Ty::Interval => Some(Interval::parse(text, "second")?.into()),
        Ty::Jsonb => json::canonical(text).map(Into::into),
        Ty::Date | Ty::Time | Ty::Timestamp | Ty::Timestamptz => {
            Some(time_of(text, ty, clock).ok_or_else(|| invalid(code::BAD_TIME))?.into())
        }
        Ty::Array(element) => {
            let parse_element =
                |text: Option<String>| text.map_or(Ok(Value::Null), |text| parse(&text, *element, clock));
            elements(text)
                .map(|items| items.into_iter().map(parse_element).collect::<Result<Vec<_>>>())
                .transpose()?
                .map(Value::Array)
        }
    };
    found.ok_or_else(|| invalid(code::BAD_TEXT))
}
