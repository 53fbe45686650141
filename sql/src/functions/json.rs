//! Functions and operators of JSON. Text or bytes that are not JSON have no members, because one bad record must not fail a query.

use super::udf::room;
use super::{Call, Table, ok};
use crate::error::{Result, fail};
use crate::values::json::{self, Level};
use crate::values::{Ty, Value};
use std::borrow::Cow;

#[rustfmt::skip]
pub(super) const ALL: Table = &[
    ("->(anyjson, text) jsonb", |c| ok(member(c, json::canonical))),
    ("->(anyjson, int8) jsonb", |c| ok(member(c, json::canonical))),
    ("->>(anyjson, text) text", |c| ok(member(c, json::unquoted))),
    ("->>(anyjson, int8) text", |c| ok(member(c, json::unquoted))),
    ("#>(anyjson, text[]) jsonb", |c| ok(at_path(c, c.elements(1), json::canonical))),
    ("#>>(anyjson, text[]) text", |c| ok(at_path(c, c.elements(1), json::unquoted))),
    ("jsonb_extract_path|json_extract_path(anyjson, text...) jsonb", |c| ok(at_path(c, c.args.get(1..).unwrap_or_default(), json::canonical))),
    ("jsonb_extract_path_text|json_extract_path_text(anyjson, text...) text", |c| ok(at_path(c, c.args.get(1..).unwrap_or_default(), json::unquoted))),
    ("?(anyjson, text) bool", |c| ok(has(&given(c, 0), c.text(1)))),
    ("?|(anyjson, text[]) bool", |c| ok(c.elements(1).iter().filter_map(Value::text).any(|key| has(&given(c, 0), key)))),
    ("?&(anyjson, text[]) bool", |c| ok(c.elements(1).iter().filter_map(Value::text).all(|key| has(&given(c, 0), key)))),
    ("@>(jsonb, jsonb) bool", |c| room(c.text(0).len() * c.text(1).len() / 16).map(|()| json::contains(c.text(0), c.text(1)).into())),
    ("to_jsonb|to_json|array_to_json(any) jsonb", |c| ok(made(c, 0))),
    ("jsonb_build_array|json_build_array(any...) jsonb lax", |c| fits(c).map(|()| json::array((0..c.args.len()).map(|n| made(c, n))).into())),
    ("jsonb_build_object|json_build_object(any...) jsonb lax", |c| {
        if c.args.len() % 2 == 1 || c.args.iter().step_by(2).any(Value::is_null) {
            fail!(BAD_ARGUMENT, "an object needs pairs of a key, which is not null, and a value");
        }
        fits(c).map(|()| json::object((0..c.args.len()).step_by(2).map(|n| (c.printed(n), made(c, n + 1)))).into())
    }),
    ("jsonb_typeof|json_typeof(anyjson) text", |c| ok(json::open(&given(c, 0)).map(|level| match level {
        Level::Object(_) => "object",
        Level::Array(_) => "array",
        Level::String(_) => "string",
        Level::Word("null") => "null",
        Level::Word("true" | "false") => "boolean",
        Level::Word(_) => "number",
    }))),
    ("jsonb_array_length|json_array_length(anyjson) int4", |c| Ok(elements(c, |_| None)?.map(|all| all.len()).into())),
    ("jsonb_array_elements|json_array_elements(anyjson) jsonb[] set", |c| ok(elements(c, json::canonical)?)),
    ("jsonb_array_elements_text|json_array_elements_text(anyjson) text[] set", |c| ok(elements(c, json::unquoted)?)),
    ("jsonb_object_keys|json_object_keys(anyjson) text[] set", |c| match json::open(&given(c, 0)) {
        Some(Level::Object(all)) => {
            let mut keys = Vec::from_iter(all.into_keys());
            keys.sort_by_key(String::len);
            Ok(keys.into_iter().collect())
        }
        _ => Ok(Value::Null),
    }),
];

fn given<'a>(c: &Call<'a>, n: usize) -> Cow<'a, str> {
    match c.ty(n) {
        Ty::Array(_) => made(c, n).into(),
        _ => str::from_utf8(c.bytes(n)).unwrap_or_default().into(),
    }
}

fn made(c: &Call<'_>, n: usize) -> String {
    json::of_value(c.value(n), c.ty(n), c.env.clock.zone)
}

fn fits(c: &Call<'_>) -> Result<()> {
    room(c.args.iter().map(Value::size).sum())
}

type Form = fn(&str) -> Option<String>;

fn member(c: &Call<'_>, form: Form) -> Option<String> {
    form(json::member(&given(c, 0), c.value(1), false)?)
}

fn at_path(c: &Call<'_>, path: &[Value<'_>], form: Form) -> Option<String> {
    form(path.iter().try_fold(&*given(c, 0), |json, key| json::member(json, key, true))?)
}

fn has(json: &str, key: &str) -> bool {
    match json::open(json) {
        Some(Level::Object(all)) => all.contains_key(key),
        Some(Level::Array(all)) => all
            .iter()
            .any(|raw| raw.get().starts_with('"') && json::unquoted(raw.get()).as_deref() == Some(key)),
        Some(Level::String(own)) => own == key,
        _ => false,
    }
}

fn elements(c: &Call<'_>, form: Form) -> Result<Option<Vec<Value<'static>>>> {
    match json::open(&given(c, 0)) {
        Some(Level::Array(all)) => room(all.len() * size_of::<Value>())
            .map(|()| Some(all.iter().map(|raw| form(raw.get()).into()).collect())),
        _ if c.ty(0) == Ty::Jsonb => fail!(BAD_ARGUMENT, "this JSON value is not an array"),
        _ => Ok(None),
    }
}
