//! Functions and operators of JSON. Text or bytes that are not JSON have no members, because one bad record must not fail a query.
//!
//! Each entry is `name|alias(arguments) result` and the rule for one row, in which `call.text(1)` is the second argument.
//! `anyjson` is `jsonb`, text, bytes or an array. A null argument gives null unless the entry says `lax`. With `set`, each
//! element of the result is a row. `json::open` parses only the outermost level, and gives `None` for what is not JSON.

use super::udf::check_result_size;
use super::{Call, FunctionTable, ok};
use crate::error::{Result, fail};
use crate::values::json::{self, Level};
use crate::values::{Ty, Value};
use std::borrow::Cow;

pub(super) const ALL: FunctionTable = &[
    ("->(anyjson, text) jsonb", |call| ok(member(call, json::canonical))),
    ("->(anyjson, int8) jsonb", |call| ok(member(call, json::canonical))),
    ("->>(anyjson, text) text", |call| ok(member(call, json::unquoted))),
    ("->>(anyjson, int8) text", |call| ok(member(call, json::unquoted))),
    ("#>(anyjson, text[]) jsonb", |call| ok(at_path(call, call.elements(1), json::canonical))),
    ("#>>(anyjson, text[]) text", |call| ok(at_path(call, call.elements(1), json::unquoted))),
    ("jsonb_extract_path|json_extract_path(anyjson, text...) jsonb", |call| {
        ok(at_path(call, call.args.get(1..).unwrap_or_default(), json::canonical))
    }),
    ("jsonb_extract_path_text|json_extract_path_text(anyjson, text...) text", |call| {
        ok(at_path(call, call.args.get(1..).unwrap_or_default(), json::unquoted))
    }),
    ("?(anyjson, text) bool", |call| ok(has_key(&json_argument(call, 0), call.text(1)))),
    ("?|(anyjson, text[]) bool", |call| {
        ok(call.elements(1).iter().filter_map(Value::text).any(|key| has_key(&json_argument(call, 0), key)))
    }),
    ("?&(anyjson, text[]) bool", |call| {
        ok(call.elements(1).iter().filter_map(Value::text).all(|key| has_key(&json_argument(call, 0), key)))
    }),
    ("@>(jsonb, jsonb) bool", |call| {
        // The size limit bounds the work here, which grows with the product of the lengths and cannot be cancelled.
        check_result_size(call.text(0).len() * call.text(1).len() / 16)
            .map(|()| json::contains(call.text(0), call.text(1)).into())
    }),
    ("to_jsonb|to_json|array_to_json|row_to_json(any) jsonb", |call| ok(to_json(call, 0))),
    ("jsonb_build_array|json_build_array(any...) jsonb lax", |call| {
        check_size(call).map(|()| json::array((0..call.args.len()).map(|index| to_json(call, index))).into())
    }),
    ("jsonb_build_object|json_build_object(any...) jsonb lax", |call| {
        if call.args.len() % 2 == 1 || call.args.iter().step_by(2).any(Value::is_null) {
            fail!(BAD_ARGUMENT, "an object needs pairs of a key, which is not null, and a value");
        }
        check_size(call).map(|()| {
            json::object(
                (0..call.args.len()).step_by(2).map(|index| (call.printed(index), to_json(call, index + 1))),
            )
            .into()
        })
    }),
    ("jsonb_typeof|json_typeof(anyjson) text", |call| {
        ok(json::open(&json_argument(call, 0)).map(|level| match level {
            Level::Object(_) => "object",
            Level::Array(_) => "array",
            Level::String(_) => "string",
            Level::Word("null") => "null",
            Level::Word("true" | "false") => "boolean",
            Level::Word(_) => "number",
        }))
    }),
    ("jsonb_array_length|json_array_length(anyjson) int4", |call| {
        Ok(elements(call, |_| None)?.map(|items| items.len()).into())
    }),
    ("jsonb_array_elements|json_array_elements(anyjson) jsonb[] set", |call| {
        ok(elements(call, json::canonical)?)
    }),
    ("jsonb_array_elements_text|json_array_elements_text(anyjson) text[] set", |call| {
        ok(elements(call, json::unquoted)?)
    }),
    ("jsonb_object_keys|json_object_keys(anyjson) text[] set", |call| of_members(call, |key, _| Some(key))),
    ("jsonb_exists(anyjson, text) bool", |call| ok(has_key(&json_argument(call, 0), call.text(1)))),
    // The planner makes `jsonb_each`, `jsonb_object_agg` and `jsonb_to_record` of these.
    ("values of(anyjson) jsonb[]", |call| of_members(call, |_, value| json::canonical(value))),
    ("texts of(anyjson) text[]", |call| of_members(call, |_, value| json::unquoted(value))),
    ("merged objects(jsonb[]) jsonb", |call| {
        let members = call.elements(0).iter().filter_map(|object| match json::open(object.text()?)? {
            Level::Object(members) => Some(members),
            _ => None,
        });
        ok(json::object(members.flatten().map(|(key, raw)| (key, raw.get().into()))))
    }),
];

/// An array of what `pick` makes of each key and value of the first argument. Null if that is no object.
fn of_members(call: &Call<'_>, pick: fn(String, &str) -> Option<String>) -> Result<Value<'static>> {
    match json::open(&json_argument(call, 0)) {
        Some(Level::Object(members)) => {
            Ok(json::in_stored_order(members).into_iter().map(|(key, raw)| pick(key, raw.get())).collect())
        }
        _ => Ok(Value::Null),
    }
}

/// An argument as JSON text, which may not be valid.
fn json_argument<'a>(call: &Call<'a>, index: usize) -> Cow<'a, str> {
    match call.ty(index) {
        Ty::Array(_) => to_json(call, index).into(),
        _ => str::from_utf8(call.bytes(index)).unwrap_or_default().into(),
    }
}

fn to_json(call: &Call<'_>, index: usize) -> String {
    json::of_value(call.value(index), call.ty(index), call.env.clock.zone)
}

/// Fails if the arguments together exceed the size limit of a function's result, before that result is built.
fn check_size(call: &Call<'_>) -> Result<()> {
    check_result_size(call.args.iter().map(Value::size).sum())
}

/// Turns a member into the result. `json::canonical`, for `->`, prints it as PostgreSQL prints `jsonb`.
/// `json::unquoted`, for `->>`, gives a string without its quotes, and `None` for JSON's null.
type Render = fn(&str) -> Option<String>;

fn member(call: &Call<'_>, render: Render) -> Option<String> {
    // `false`: a text such as '0' is only a key, and no index into an array.
    render(json::member(&json_argument(call, 0), call.value(1), false)?)
}

fn at_path(call: &Call<'_>, path: &[Value<'_>], render: Render) -> Option<String> {
    // `true`: in a path, a text such as '0' may also be an index into an array.
    let whole = json_argument(call, 0);
    let whole = Some(whole.trim_ascii()).filter(|whole| !path.is_empty() || json::is_valid(whole))?;
    render(path.iter().try_fold(whole, |json, key| json::member(json, key, true))?)
}

/// The operator `?`: a key of an object, a string in an array, or the string itself.
fn has_key(json: &str, key: &str) -> bool {
    match json::open(json) {
        Some(Level::Object(members)) => members.contains_key(key),
        Some(Level::Array(items)) => items
            .iter()
            .any(|raw| raw.get().starts_with('"') && json::unquoted(raw.get()).as_deref() == Some(key)),
        Some(Level::String(text)) => text == key,
        _ => false,
    }
}

/// The rendered elements of the first argument. If it is no array, that is an error for `jsonb`, and else gives `None`.
fn elements(call: &Call<'_>, render: Render) -> Result<Option<Vec<Value<'static>>>> {
    match json::open(&json_argument(call, 0)) {
        Some(Level::Array(items)) => check_result_size(items.len() * size_of::<Value>())
            .map(|()| Some(items.iter().map(|raw| render(raw.get()).into()).collect())),
        _ if call.ty(0) == Ty::Jsonb => fail!(BAD_ARGUMENT, "this JSON value is not an array"),
        _ => Ok(None),
    }
}
