//! `jsonb` as text: keys sorted by length and then by bytes, a blank after `:` and `,`, and numbers with all their digits.

use super::time::{self, Zone};
use super::{Ty, Value, text};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::DataType;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

const DEPTH_MAX: usize = 100;

/// The first level of a JSON text.
pub enum Level<'a> {
    Object(BTreeMap<String, &'a RawValue>),
    Array(Vec<&'a RawValue>),
    String(String),
    /// A number, `true`, `false` or `null`.
    Word(&'a str),
}

/// `None` if it is not JSON.
pub fn open(json: &str) -> Option<Level<'_>> {
    Some(match json.trim_start().bytes().next()? {
        b'{' => Level::Object(serde_json::from_str(json).ok()?),
        b'[' => Level::Array(serde_json::from_str(json).ok()?),
        b'"' => Level::String(serde_json::from_str(json).ok()?),
        _ => Level::Word(serde_json::from_str::<&RawValue>(json).ok()?.get()),
    })
}

pub fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// An object of keys, and values that are JSON. The last of equal keys counts.
pub fn object(members: impl IntoIterator<Item = (String, String)>) -> String {
    let sorted = BTreeMap::from_iter(members.into_iter().map(|(key, value)| ((key.len(), key), value)));
    format!(
        "{{{}}}",
        Vec::from_iter(sorted.iter().map(|((_, key), value)| format!("{}: {value}", quoted(key)))).join(", ")
    )
}

pub fn array(elements: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(elements).join(", "))
}

fn canonical_at(json: &str, depth: usize) -> Option<String> {
    let inner = |raw: &RawValue| canonical_at(raw.get(), depth + 1);
    Some(match open(json).filter(|_| depth < DEPTH_MAX)? {
        Level::Object(members) => object(
            members.into_iter().map(|(key, raw)| Some((key, inner(raw)?))).collect::<Option<Vec<_>>>()?,
        ),
        Level::Array(elements) => array(elements.into_iter().map(inner).collect::<Option<Vec<_>>>()?),
        Level::String(text) => quoted(&text),
        Level::Word(word) => word.into(),
    })
}

/// The text as PostgreSQL prints a `jsonb`. `None` if it is not JSON, or is nested too deeply.
pub fn canonical(json: &str) -> Option<String> {
    canonical_at(json, 0)
}

/// What `->>` gives: a string without its quotes, and `None` for `null`.
pub fn unquoted(json: &str) -> Option<String> {
    match json.bytes().next()? {
        b'"' => serde_json::from_str(json).ok(),
        b'{' | b'[' => canonical(json),
        _ => (json != "null").then(|| json.into()),
    }
}

/// An object's member, or an array's element, which a negative number counts from the end.
/// With `takes_digits`, as in a path, that number may be text.
pub fn member<'a>(json: &'a str, key: &Value<'_>, takes_digits: bool) -> Option<&'a str> {
    match open(json)? {
        Level::Object(members) => members.get(key.text()?).map(|raw| raw.get()),
        Level::Array(elements) => {
            let index = key.int().or_else(|| key.text().filter(|_| takes_digits)?.parse().ok())?;
            elements
                .get(usize::try_from(if index < 0 { index + elements.len() as i64 } else { index }).ok()?)
                .map(|raw| raw.get())
        }
        _ => None,
    }
}

/// PostgreSQL's `@>`, on texts that `canonical` has made.
pub fn contains(whole: &str, part: &str) -> bool {
    match (open(whole), open(part)) {
        (Some(Level::Object(outer)), Some(Level::Object(inner_part))) => {
            inner_part.iter().all(|(key, inner_part)| {
                outer.get(key).is_some_and(|outer| contains(outer.get(), inner_part.get()))
            })
        }
        (Some(Level::Array(outer)), Some(Level::Array(inner_part))) => {
            // Only at the top does an array contain a bare value, so here arrays are matched only with
            // arrays.
            let has = |inner_part: &str| {
                outer.iter().any(|outer| {
                    outer.get().starts_with('[') == inner_part.starts_with('[')
                        && contains(outer.get(), inner_part)
                })
            };
            inner_part.iter().all(|inner_part| has(inner_part.get()))
        }
        (Some(Level::Array(outer)), _) => outer.iter().any(|outer| outer.get() == part),
        (Some(Level::Word(outer)), Some(Level::Word(inner_part))) => {
            outer == inner_part
                || super::numeric::parse(outer)
                    .is_ok_and(|outer| super::numeric::parse(inner_part) == Ok(outer))
        }
        _ => whole == part,
    }
}

/// A value as `to_jsonb` gives it.
pub fn of_value(value: &Value<'_>, ty: Ty, zone: Zone) -> String {
    match (value, ty) {
        (Value::Null, _) => "null".into(),
        (Value::Bool(value), _) => value.to_string(),
        (Value::Text(json), Ty::Jsonb) => json.to_string(),
        (Value::Array(elements), Ty::Array(element)) => {
            array(elements.iter().map(|value| of_value(value, *element, zone)))
        }
        (Value::Int(value), Ty::Timestamp | Ty::Timestamptz) => {
            let mut out = String::new();
            // The value and the zone's offset east of UTC are both in microseconds.
            let offset = (ty == Ty::Timestamptz).then(|| zone.offset(*value));
            time::write(&mut out, value.saturating_add(offset.unwrap_or(0)), Some('T'), offset);

            // JSON's offsets always have minutes.
            format!("\"{out}{}\"", if offset.is_some_and(|east| east % time::HOUR == 0) { ":00" } else { "" })
        }
        _ if ty.is_number() && value.float().is_none_or(f64::is_finite) => text::of(value, ty, zone),
        _ => quoted(&text::of(value, ty, zone)),
    }
}

/// A value of a table's column, which may be a struct or a map.
pub fn of_arrow(column: &dyn Array, row: usize, zone: Zone) -> String {
    match column.data_type() {
        _ if column.is_null(row) => "null".into(),
        DataType::Struct(fields) => object(
            fields
                .iter()
                .zip(column.as_struct().columns())
                .map(|(field, column)| (field.name().clone(), of_arrow(column, row, zone))),
        ),
        DataType::Map(..) => {
            let map = column.as_map();
            let key = |index| Value::at(map.keys(), index).text().unwrap_or_default().to_string();
            object(
                Value::range(map.offsets(), row)
                    .map(|index| (key(index), of_arrow(map.values(), index, zone))),
            )
        }
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            array(Value::range(list.offsets(), row).map(|index| of_arrow(list.values(), index, zone)))
        }
        other => of_value(&Value::at(column, row), Ty::of_arrow(other), zone),
    }
}
