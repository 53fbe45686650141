//! Functions and operators of arrays, which have one dimension and begin at 1.
//!
//! Each entry is `name|alias(arguments) result` and the rule for one row, in which `call.int(1)` is the second argument. `?`
//! marks an optional argument, and `...` any number. A null argument gives null unless the entry says `lax`. With `set`, each
//! element of the result is a row. An omitted argument reads as null, and a null array has no `elements`.

use super::udf::check_result_size;
use super::{Call, FunctionTable, ok};
use crate::error::{Result, fail};
use crate::values::{Value, order, text};
use std::cmp::Ordering;

pub(super) const ALL: FunctionTable = &[
    ("array(anyelement...) anyarray lax", |call| copied(call.args.iter())),
    ("[](anyarray, int8) anyelement", |call| {
        ok(usize::try_from(call.int(1).saturating_sub(1))
            .ok()
            .and_then(|index| call.elements(0).get(index).cloned())
            .map(Value::into_owned))
    }),
    ("[:](anyarray, int8, int8) anyarray", |call| {
        copied(
            call.elements(0).iter().take(call.int(2).max(0) as usize).skip(call.int(1).max(1) as usize - 1),
        )
    }),
    ("||(anyarray, anyarray) anyarray lax", concatenated),
    ("array_cat(anyarray, anyarray) anyarray lax", concatenated),
    ("||(anyarray, anyelement) anyarray lax", |call| copied(call.elements(0).iter().chain([call.value(1)]))),
    ("array_append(anyarray, anyelement) anyarray lax", |call| {
        copied(call.elements(0).iter().chain([call.value(1)]))
    }),
    ("||(anyelement, anyarray) anyarray lax", |call| {
        copied([call.value(0)].into_iter().chain(call.elements(1)))
    }),
    ("array_prepend(anyelement, anyarray) anyarray lax", |call| {
        copied([call.value(0)].into_iter().chain(call.elements(1)))
    }),
    ("array_remove(anyarray, anyelement) anyarray lax", |call| {
        if call.value(0).is_null() {
            Ok(Value::Null)
        } else {
            copied(call.elements(0).iter().filter(|value| !call.is_same(value, call.value(1))))
        }
    }),
    ("array_replace(anyarray, anyelement, anyelement) anyarray lax", |call| {
        let replaced = call
            .elements(0)
            .iter()
            .map(|value| if call.is_same(value, call.value(1)) { call.value(2) } else { value });
        if call.value(0).is_null() { Ok(Value::Null) } else { copied(replaced) }
    }),
    ("@>(anyarray, anyarray) bool", |call| {
        check_pair_count(call).map(|()| call.elements(1).iter().all(|value| has_element(call, value)).into())
    }),
    ("&&(anyarray, anyarray) bool", |call| {
        check_pair_count(call).map(|()| call.elements(1).iter().any(|value| has_element(call, value)).into())
    }),
    ("array_position(anyarray, anyelement) int4 lax", |call| {
        ok(call
            .elements(0)
            .iter()
            .position(|value| call.is_same(value, call.value(1)))
            .map(|index| index + 1))
    }),
    ("cardinality(anyarray) int4", |call| ok(call.elements(0).len())),
    ("array_length|array_upper(anyarray, int8) int4", |call| ok(length(call))),
    ("array_lower(anyarray, int8) int4", |call| ok(length(call).map(|_| 1))),
    ("array_ndims(anyarray) int4", |call| ok(call.elements(0).first().map(|_| 1))),
    ("array_to_string(anyarray, text, text?) text lax", |call| {
        if call.value(0).is_null() || call.value(1).is_null() {
            return Ok(Value::Null);
        }
        check_result_size(call.elements(0).len().saturating_mul(call.text(1).len() + call.text(2).len()))?;
        let printed = |value: &Value<'_>| {
            text::of(value, call.ty(0).element().unwrap_or(call.ty(0)), call.env.clock.zone)
        };
        let values = call.elements(0).iter().filter_map(|value| {
            if value.is_null() { call.value(2).text().map(String::from) } else { Some(printed(value)) }
        });
        ok(Vec::from_iter(values).join(call.text(1)))
    }),
    // The planner makes `array_agg(DISTINCT ..)` of this, which PostgreSQL sorts.
    ("sorted set(anyarray, bool, bool) anyarray", |call| {
        let is_descending = *call.value(1) == Value::Bool(true);
        let nulls_first = *call.value(2) == Value::Bool(true);
        let mut items = Vec::from_iter(call.elements(0));
        items.sort_by_cached_key(|item| order::key(item, call.ty(0).element().unwrap_or(call.ty(0))));
        items.dedup_by(|later, earlier| call.is_same(later, earlier));

        if is_descending {
            items.reverse();
        }
        items.sort_by_key(|item| item.is_null() != nulls_first);
        Ok(items.into_iter().cloned().map(Value::into_owned).collect())
    }),
    ("unnest(anyarray) anyarray set", |call| Ok(call.value(0).clone().into_owned())),
    ("generate_subscripts(anyarray, int8) int4[] set", |call| Ok((1..=length(call).unwrap_or(0)).collect())),
    ("generate_series(int4, int4, int4?) int4[] set", series),
    ("generate_series(int8, int8, int8?) int8[] set", series),
    ("generate_series(numeric, numeric, numeric?) numeric[] set", series_of_numerics),
    ("greatest(anyelement, anyelement...) anyelement lax", |call| extreme(call, Ordering::Greater)),
    ("least(anyelement, anyelement...) anyelement lax", |call| extreme(call, Ordering::Less)),
    ("num_nulls(any, any...) int4 lax", |call| ok(call.args.iter().filter(|value| value.is_null()).count())),
    ("num_nonnulls(any, any...) int4 lax", |call| {
        ok(call.args.iter().filter(|value| !value.is_null()).count())
    }),
];

/// An array of these values, unless it would be too large.
fn copied<'a>(values: impl Iterator<Item = &'a Value<'a>> + Clone) -> Result<Value<'static>> {
    check_result_size(values.clone().map(Value::size).sum())?;
    Ok(values.cloned().map(Value::into_owned).collect())
}

fn has_element(call: &Call<'_>, wanted: &Value<'_>) -> bool {
    !wanted.is_null() && call.elements(0).iter().any(|element| call.is_same(element, wanted))
}

fn concatenated(call: &Call<'_>) -> Result<Value<'static>> {
    if call.args.iter().all(Value::is_null) {
        Ok(Value::Null)
    } else {
        copied(call.elements(0).iter().chain(call.elements(1)))
    }
}

/// Refuses to compare each element of one long array with each of another, because that cannot be cancelled.
fn check_pair_count(call: &Call<'_>) -> Result<()> {
    check_result_size(call.elements(0).len().saturating_mul(call.elements(1).len()))
}

/// The length of the dimension that the second argument names. An empty array has no dimension.
fn length(call: &Call<'_>) -> Option<usize> {
    Some(call.elements(0).len()).filter(|length| *length > 0 && call.int(1) == 1)
}

/// `generate_series(first, last, step)`, in 128 bits so that nothing overflows.
fn series(call: &Call<'_>) -> Result<Value<'static>> {
    let first = i128::from(call.int(0));
    let last = i128::from(call.int(1));
    let step = i128::from(call.value(2).int().unwrap_or(1));
    if step == 0 {
        fail!(BAD_ARGUMENT, "step size cannot equal zero");
    }

    let count = ((last - first + step) / step).clamp(0, i64::MAX.into());
    check_result_size((count as usize).saturating_mul(size_of::<Value>()))?;
    Ok((0..count).map(|index| (first + index * step) as i64).collect())
}

fn series_of_numerics(call: &Call<'_>) -> Result<Value<'static>> {
    let [mut next, last, step] = [0, 1, 2]
        .map(|index| if let Value::Numeric(given) = call.value(index) { given.clone() } else { 1.into() });
    if step == 0 {
        fail!(BAD_ARGUMENT, "step size cannot equal zero");
    }

    let beyond = if step > 0 { Ordering::Greater } else { Ordering::Less };
    let mut values = Vec::new();
    while next.cmp(&last) != beyond {
        check_result_size(2 * size_of_val(&*values))?;
        values.push(Value::Numeric(next.clone()));
        next += &step;
    }
    Ok(Value::Array(values))
}

/// `greatest` or `least`, which skip nulls.
fn extreme(call: &Call<'_>, wanted: Ordering) -> Result<Value<'static>> {
    let best =
        call.args.iter().filter(|value| !value.is_null()).reduce(|best, value| {
            if order::compare(value, best, call.ty(0)) == wanted { value } else { best }
        });
    ok(best.cloned().map(Value::into_owned))
}
