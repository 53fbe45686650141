//! `jsonb` as text: keys sorted by length and then by bytes, a blank after `:` and `,`, and numbers with all their digits.

use super::time::{self, Zone};
use super::{Ty, Value, numeric, record, text};
use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::datatypes::DataType;
use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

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

/// By the length of their keys, and then by their bytes.
pub fn in_stored_order<T>(members: BTreeMap<String, T>) -> Vec<(String, T)> {
    let mut sorted = Vec::from_iter(members);
    sorted.sort_by_key(|(key, _)| key.len());
    sorted
}

/// `jsonb` has numbers without an exponent, and no -0.
fn canonical_word(word: &str) -> Cow<'_, str> {
    let is_unusual = word.ends_with(|last: char| last.is_ascii_digit())
        && (word.starts_with("-0") || word.contains(['e', 'E']));
    match is_unusual.then(|| numeric::parse(word)) {
        Some(Ok(number)) => number.to_plain_string().into(),
        _ => word.into(),
    }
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
        Level::Word(word) => canonical_word(word).into(),
    })
}

/// The text as PostgreSQL prints a `jsonb`. `None` if it is not JSON, or is nested too deeply.
pub fn canonical(json: &str) -> Option<String> {
    canonical_at(json, 0)
}

/// What `->>` gives: a string without its quotes, and `None` for `null`.
pub fn unquoted(json: &str) -> Option<String> {
    unquoted_in_place(json).map(Cow::into_owned)
}

/// As `unquoted`, but it mostly needs no copy.
pub fn unquoted_in_place(json: &str) -> Option<Cow<'_, str>> {
    match json.bytes().next()? {
        b'"' if !json.contains('\\') => json.get(1..json.len() - 1).map(Cow::Borrowed),
        b'"' => serde_json::from_str(json).ok().map(Cow::Owned),
        b'{' | b'[' => canonical(json).map(Cow::Owned),
        _ => (json != "null").then(|| canonical_word(json)),
    }
}

/// Reads a key, and says whether it is this one.
struct IsKey<'k>(&'k str);

impl<'de> DeserializeSeed<'de> for IsKey<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<bool, D::Error> {
        reader.deserialize_str(self)
    }
}

impl Visitor<'_> for IsKey<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E>(self, key: &str) -> Result<bool, E> {
        Ok(key == self.0)
    }
}

/// Reads an object, and keeps only the last member with this key.
struct MemberSearch<'k>(&'k str);

impl<'de> Visitor<'de> for MemberSearch<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut found = None;
        while let Some(is_wanted) = members.next_key_seed(IsKey(self.0))? {
            if is_wanted {
                found = Some(members.next_value()?);
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }
}

/// Whether valid JSON has more levels than any `jsonb` may have, whose functions recurse.
pub fn is_too_deep(json: &str) -> bool {
    let mut bytes = json.bytes();
    let mut depth = 0;
    let mut is_in_string = false;

    while let Some(byte) = bytes.next().filter(|_| depth <= 2 * DEPTH_MAX) {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => depth += 1,
            b']' | b'}' if !is_in_string => depth -= 1,
            _ => {}
        }
    }
    depth > 0
}

pub fn is_valid(json: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(json).is_ok()
}

/// An object's member, or an array's element, which a negative number counts from the end.
/// With `takes_digits`, as in a path, that number may be text.
pub fn member<'a>(json: &'a str, key: &Value<'_>, takes_digits: bool) -> Option<&'a str> {
    if json.trim_ascii_start().starts_with('{') {
        let mut reader = serde_json::Deserializer::from_str(json);
        let found = reader.deserialize_map(MemberSearch(key.text()?)).ok()??;
        return reader.end().is_ok().then(|| found.get());
    }

    match open(json)? {
        Level::Array(elements) => {
            let index = key.int().or_else(|| key.text().filter(|_| takes_digits)?.parse().ok())?;
            elements
                .get(usize::try_from(if index < 0 { index + elements.len() as i64 } else { index }).ok()?)
                .map(|raw| raw.get())
        }
        // PostgreSQL keeps a scalar as an array of one.
        _ => matches!(key.int(), Some(0 | -1)).then(|| json.trim_ascii()),
    }
}

/// PostgreSQL's `@>`, on texts that `canonical` has made.
pub fn contains(whole: &str, part: &str) -> bool {
    // Only at the top does an array contain a bare value.
    if whole.starts_with('[') && !part.starts_with(['[', '{']) {
        contains_alike(whole, &format!("[{part}]"))
    } else {
        contains_alike(whole, part)
    }
}

fn contains_alike(whole: &str, part: &str) -> bool {
    match (open(whole), open(part)) {
        (Some(Level::Object(members)), Some(Level::Object(wanted))) => wanted.iter().all(|(key, part)| {
            members.get(key).is_some_and(|member| contains_alike(member.get(), part.get()))
        }),
        (Some(Level::Array(items)), Some(Level::Array(wanted))) => {
            wanted.iter().all(|part| items.iter().any(|item| contains_alike(item.get(), part.get())))
        }
        (Some(Level::Word(word)), Some(Level::Word(wanted))) => {
            word == wanted || numeric::parse(word).is_ok_and(|number| numeric::parse(wanted) == Ok(number))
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
        (Value::Bytes(bytes), Ty::Record) => object(
            record::fields(bytes).map(|field| (field.name.into(), of_value(&field.value, field.ty, zone))),
        ),
        (Value::Int(value), Ty::Timestamp | Ty::Timestamptz) if !time::is_infinite(*value) => {
            let mut out = String::new();
            // The value and the zone's offset east of UTC are both in microseconds.
            let offset = (ty == Ty::Timestamptz).then(|| zone.offset(*value));
            time::write(&mut out, value.saturating_add(offset.unwrap_or(0)), Some('T'), offset);

            // JSON's offsets always have minutes.
            format!("\"{out}{}\"", if offset.is_some_and(|east| east % time::HOUR == 0) { ":00" } else { "" })
        }
        _ if ty.is_number() && value.float().is_none_or(f64::is_finite) => {
            canonical_word(&text::of(value, ty, zone)).into()
        }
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
