//! Functions and operators of arrays, which have one dimension and begin at 1.

use super::udf::room;
use super::{Call, Table, ok};
use crate::error::{Result, fail};
use crate::values::{Value, text};
use std::cmp::Ordering;

#[rustfmt::skip]
pub(super) const ALL: Table = &[
    ("array(anyelement...) anyarray lax", |c| copied(c.args.iter())),
    ("[](anyarray, int8) anyelement", |c| ok(usize::try_from(c.int(1).saturating_sub(1)).ok().and_then(|n| c.elements(0).get(n).cloned()).map(Value::into_owned))),
    ("[:](anyarray, int8, int8) anyarray", |c| copied(c.elements(0).iter().take(c.int(2).max(0) as usize).skip(c.int(1).max(1) as usize - 1))),
    ("||(anyarray, anyarray) anyarray lax", concatenated),
    ("array_cat(anyarray, anyarray) anyarray lax", concatenated),
    ("||(anyarray, anyelement) anyarray lax", |c| copied(c.elements(0).iter().chain([c.value(1)]))),
    ("array_append(anyarray, anyelement) anyarray lax", |c| copied(c.elements(0).iter().chain([c.value(1)]))),
    ("||(anyelement, anyarray) anyarray lax", |c| copied([c.value(0)].into_iter().chain(c.elements(1)))),
    ("array_prepend(anyelement, anyarray) anyarray lax", |c| copied([c.value(0)].into_iter().chain(c.elements(1)))),
    ("array_remove(anyarray, anyelement) anyarray lax", |c| if c.value(0).is_null() { Ok(Value::Null) } else { copied(c.elements(0).iter().filter(|v| *v != c.value(1))) }),
    ("@>(anyarray, anyarray) bool", |c| pairs(c).map(|()| c.elements(1).iter().all(|v| !v.is_null() && c.elements(0).contains(v)).into())),
    ("&&(anyarray, anyarray) bool", |c| pairs(c).map(|()| c.elements(1).iter().any(|v| !v.is_null() && c.elements(0).contains(v)).into())),
    ("array_position(anyarray, anyelement) int4 lax", |c| ok(c.elements(0).iter().position(|v| v == c.value(1)).map(|n| n + 1))),
    ("cardinality(anyarray) int4", |c| ok(c.elements(0).len())),
    ("array_length|array_upper(anyarray, int8) int4", |c| ok(length(c))),
    ("array_lower(anyarray, int8) int4", |c| ok(length(c).map(|_| 1))),
    ("array_ndims(anyarray) int4", |c| ok(c.elements(0).first().map(|_| 1))),
    ("array_to_string(anyarray, text, text?) text", |c| {
        room(c.elements(0).len().saturating_mul(c.text(1).len() + c.text(2).len()))?;
        let printed = |v: &Value<'_>| text::of(v, c.ty(0).element().unwrap_or(c.ty(0)), c.env.clock.zone);
        let all = c.elements(0).iter().filter_map(|v| if v.is_null() { c.value(2).text().map(String::from) } else { Some(printed(v)) });
        ok(Vec::from_iter(all).join(c.text(1)))
    }),
    ("unnest(anyarray) anyarray set", |c| Ok(c.value(0).clone().into_owned())),
    ("generate_subscripts(anyarray, int8) int4[] set", |c| Ok((1..=length(c).unwrap_or(0)).collect())),
    ("generate_series(int4, int4, int4?) int4[] set", series),
    ("generate_series(int8, int8, int8?) int8[] set", series),
    ("greatest(anyelement, anyelement...) anyelement lax", |c| extreme(c, Ordering::Greater)),
    ("least(anyelement, anyelement...) anyelement lax", |c| extreme(c, Ordering::Less)),
    ("num_nulls(any, any...) int4 lax", |c| ok(c.args.iter().filter(|v| v.is_null()).count())),
    ("num_nonnulls(any, any...) int4 lax", |c| ok(c.args.iter().filter(|v| !v.is_null()).count())),
];

fn copied<'a>(all: impl Iterator<Item = &'a Value<'a>> + Clone) -> Result<Value<'static>> {
    room(all.clone().map(Value::size).sum())?;
    Ok(all.cloned().map(Value::into_owned).collect())
}

fn concatenated(c: &Call<'_>) -> Result<Value<'static>> {
    if c.args.iter().all(Value::is_null) {
        Ok(Value::Null)
    } else {
        copied(c.elements(0).iter().chain(c.elements(1)))
    }
}

/// Refuses to compare each element of one long array with each of another, because that cannot be cancelled.
fn pairs(c: &Call<'_>) -> Result<()> {
    room(c.elements(0).len().saturating_mul(c.elements(1).len()))
}

fn length(c: &Call<'_>) -> Option<usize> {
    Some(c.elements(0).len()).filter(|length| *length > 0 && c.int(1) == 1)
}

fn series(c: &Call<'_>) -> Result<Value<'static>> {
    let [first, last, step] = [c.int(0), c.int(1), c.value(2).int().unwrap_or(1)].map(i128::from);
    if step == 0 {
        fail!(BAD_ARGUMENT, "step size cannot equal zero");
    }
    let count = ((last - first + step) / step).clamp(0, i64::MAX.into());
    room((count as usize).saturating_mul(size_of::<Value>()))?;
    Ok((0..count).map(|n| (first + n * step) as i64).collect())
}

fn extreme(c: &Call<'_>, wanted: Ordering) -> Result<Value<'static>> {
    let best = c
        .args
        .iter()
        .filter(|v| !v.is_null())
        .reduce(|best, v| if v.compare(best) == wanted { v } else { best });
    ok(best.cloned().map(Value::into_owned))
}
