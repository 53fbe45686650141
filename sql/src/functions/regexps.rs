//! Functions and operators of regular expressions. `FunctionTable` explains the signatures.

use super::posix::{Groups, Pattern, whole_of};
use super::udf::check_result_size;
use super::{Call, FunctionTable, ok};
use crate::error::{Result, fail};
use crate::values::time::Zone;
use crate::values::{Ty, Value, text};

pub(super) const ALL: FunctionTable = &[
    ("~(text, text) bool", |call| is_match(call, "")),
    ("~*(text, text) bool", |call| is_match(call, "i")),
    ("regexp_like(text, text, text?) bool", |call| is_match(call, call.text(2))),
    (
        "substring(text, text) text",
        |call| ok(first_match(call)?.and_then(|groups| groups.into_iter().next())),
    ),
    ("regexp_match(text, text, text?) text[]", |call| ok(first_match(call)?)),
    // There are no arrays of arrays, so each match is an array's text, which the planner casts back.
    ("regexp_matches(text, text, text?) text[] set", all_matches),
    ("regexp_replace(text, text, text, text?) text", |call| {
        Pattern::with(call.text(1), call.text(3), |pattern| replace(call, pattern))
    }),
    ("regexp_split_to_array(text, text, text?) text[]", split),
    ("regexp_split_to_table(text, text, text?) text[] set", split),
    ("regexp_count(text, text) int4", |call| {
        Pattern::with(call.text(1), "", |pattern| {
            ok(pattern.matches(call.text(0)).try_fold(0, |count, found| found.map(|_| count + 1))?)
        })
    }),
    ("regexp_substr(text, text) text", |call| {
        let found =
            Pattern::with(call.text(1), "", |pattern| pattern.matches(call.text(0)).next().transpose())?;
        ok(found.and_then(|groups| call.text(0).get(whole_of(&groups))))
    }),
];

fn is_match(call: &Call<'_>, flags: &str) -> Result<Value<'static>> {
    Pattern::with(call.text(1), flags, |pattern| ok(pattern.is_match(call.text(0))))
}

/// How many matches count: all with the flag `g`, and else the first.
fn wanted(flags: &str) -> usize {
    if flags.contains('g') { usize::MAX } else { 1 }
}

/// The texts of the groups, or of the whole match if the pattern has none.
fn texts_of(groups: Groups, text: &str) -> Result<Vec<Value<'static>>> {
    let skipped = usize::from(groups.len() > 1);
    check_result_size(groups.iter().skip(skipped).flatten().map(|span| span.len()).sum())?;
    Ok(groups.into_iter().skip(skipped).map(|span| span.and_then(|span| text.get(span)).into()).collect())
}

fn first_match(call: &Call<'_>) -> Result<Option<Vec<Value<'static>>>> {
    Pattern::with(call.text(1), call.text(2), |pattern| {
        pattern.matches(call.text(0)).next().map(|groups| texts_of(groups?, call.text(0))).transpose()
    })
}

fn all_matches(call: &Call<'_>) -> Result<Value<'static>> {
    if let Some(flag) = call.text(2).chars().find(|flag| !"gicnmpwstxq".contains(*flag)) {
        fail!(BAD_ARGUMENT, "invalid regular expression option: \"{flag}\"");
    }

    Pattern::with(call.text(1), call.text(2), |pattern| {
        let mut arrays = Vec::new();
        let mut bytes = 0;
        for groups in pattern.matches(call.text(0)).take(wanted(call.text(2))) {
            let array = Value::from(text::of(
                &texts_of(groups?, call.text(0))?.into(),
                Ty::Array(&Ty::Text),
                Zone::UTC,
            ));
            bytes += array.size();
            check_result_size(bytes)?;
            arrays.push(array);
        }
        ok(arrays)
    })
}

/// `regexp_replace(text, pattern, replacement, flags)`.
fn replace(call: &Call<'_>, pattern: &Pattern) -> Result<Value<'static>> {
    let text = call.text(0);
    let mut out = String::new();
    let mut end = 0;

    for groups in pattern.matches(text).take(wanted(call.text(3))) {
        let groups = groups?;
        out.extend(text.get(end..whole_of(&groups).start));
        end = whole_of(&groups).end;

        // In the replacement, `\1` to `\9` are groups, and `\&` is the whole match.
        let mut chars = call.text(2).chars();
        while let Some(character) = chars.next() {
            match (character == '\\').then(|| chars.next()).flatten() {
                Some(digit @ ('1'..='9' | '&')) => {
                    let group = groups.get(digit.to_digit(10).unwrap_or(0) as usize);
                    out.extend(group.and_then(|span| text.get(span.clone()?)));
                }
                Some('\\') | None => out.push(character),
                Some(other) => out.extend([character, other]),
            }
            check_result_size(out.len())?;
        }
    }
    ok(out + text.get(end..).unwrap_or_default())
}

fn split(call: &Call<'_>) -> Result<Value<'static>> {
    Pattern::with(call.text(1), call.text(2), |pattern| {
        let text = call.text(0);
        let mut parts = Vec::<Value>::new();
        let mut end = 0;

        for groups in pattern.matches(text) {
            // An empty match splits nothing at either end, nor right after another match.
            let found = whole_of(&groups?);
            if found.end > end && found.start < text.len() {
                parts.push(text.get(end..found.start).into());
                end = found.end;
                check_result_size(parts.len() * size_of::<Value>())?;
            }
        }
        parts.push(text.get(end..).into());
        ok(parts)
    })
}
