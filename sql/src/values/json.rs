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

/// Of keys, and values that are JSON. The last of equal keys counts.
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
        Level::Object(all) => {
            object(all.into_iter().map(|(key, raw)| Some((key, inner(raw)?))).collect::<Option<Vec<_>>>()?)
        }
        Level::Array(all) => array(all.into_iter().map(inner).collect::<Option<Vec<_>>>()?),
        Level::String(text) => quoted(&text),
        Level::Word(word) => word.into(),
    })
}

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
pub fn member<'a>(json: &'a str, key: &Value<'_>, takes_digits: bool) -> Option<&'a str> {
    match open(json)? {
        Level::Object(all) => all.get(key.text()?).map(|raw| raw.get()),
        Level::Array(all) => {
            let n = key.int().or_else(|| key.text().filter(|_| takes_digits)?.parse().ok())?;
            all.get(usize::try_from(if n < 0 { n + all.len() as i64 } else { n }).ok()?).map(|raw| raw.get())
        }
        _ => None,
    }
}

/// PostgreSQL's `@>`, on texts that `canonical` has made.
pub fn contains(whole: &str, part: &str) -> bool {
    match (open(whole), open(part)) {
        (Some(Level::Object(a)), Some(Level::Object(b))) => {
            b.iter().all(|(key, b)| a.get(key).is_some_and(|a| contains(a.get(), b.get())))
        }
        (Some(Level::Array(a)), Some(Level::Array(b))) => {
            let has = |b: &str| {
                a.iter().any(|a| a.get().starts_with('[') == b.starts_with('[') && contains(a.get(), b))
            };
            b.iter().all(|b| has(b.get()))
        }
        (Some(Level::Array(a)), _) => a.iter().any(|a| a.get() == part),
        (Some(Level::Word(a)), Some(Level::Word(b))) => {
            a == b || super::numeric::parse(a).is_ok_and(|a| super::numeric::parse(b) == Ok(a))
        }
        _ => whole == part,
    }
}

pub fn of_value(v: &Value<'_>, ty: Ty, zone: Zone) -> String {
    match (v, ty) {
        (Value::Null, _) => "null".into(),
        (Value::Bool(v), _) => v.to_string(),
        (Value::Text(json), Ty::Jsonb) => json.to_string(),
        (Value::Array(all), Ty::Array(element)) => array(all.iter().map(|v| of_value(v, *element, zone))),
        (Value::Int(v), Ty::Timestamp | Ty::Timestamptz) => {
            let (mut out, offset) = (String::new(), (ty == Ty::Timestamptz).then(|| zone.offset(*v)));
            time::write(&mut out, v.saturating_add(offset.unwrap_or(0)), Some('T'), offset);
            format!("\"{out}{}\"", if offset.is_some_and(|east| east % time::HOUR == 0) { ":00" } else { "" })
        }
        _ if ty.is_number() && v.float().is_none_or(f64::is_finite) => text::of(v, ty, zone),
        _ => quoted(&text::of(v, ty, zone)),
    }
}

/// A value of a table's column, which may be a struct or a map.
pub fn of_arrow(all: &dyn Array, row: usize, zone: Zone) -> String {
    match all.data_type() {
        _ if all.is_null(row) => "null".into(),
        DataType::Struct(fields) => object(
            fields
                .iter()
                .zip(all.as_struct().columns())
                .map(|(field, all)| (field.name().clone(), of_arrow(all, row, zone))),
        ),
        DataType::Map(..) => {
            let map = all.as_map();
            let key = |n| Value::at(map.keys(), n).text().unwrap_or_default().to_string();
            object(Value::range(map.offsets(), row).map(|n| (key(n), of_arrow(map.values(), n, zone))))
        }
        DataType::List(_) => {
            let list = all.as_list::<i32>();
            array(Value::range(list.offsets(), row).map(|n| of_arrow(list.values(), n, zone)))
        }
        other => of_value(&Value::at(all, row), Ty::of_arrow(other), zone),
    }
}
