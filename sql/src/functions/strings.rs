//! Functions of text and bytes. Positions count characters from 1.

use super::udf::room;
use super::{Call, Table, ok};
use crate::error::{Error, Result, code, fail};
use crate::values::{Value, json, text};
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use md5::{Digest, Md5};
use regex::{Regex, RegexBuilder};
use std::cell::RefCell;

const PATTERN_BYTES_MAX: usize = 2 << 20;

#[rustfmt::skip]
pub(super) const ALL: Table = &[
    ("||(text, text) text", |c| ok([c.text(0), c.text(1)].concat())),
    ("||(bytea, bytea) bytea", |c| ok([c.bytes(0), c.bytes(1)].concat())),
    ("~(text, text) bool", |c| with_regex(c.text(1), "", |r| ok(r.is_match(c.text(0))))),
    ("~*(text, text) bool", |c| with_regex(c.text(1), "i", |r| ok(r.is_match(c.text(0))))),
    ("^@(text, text) bool", |c| ok(c.text(0).starts_with(c.text(1)))),
    ("starts_with(text, text) bool", |c| ok(c.text(0).starts_with(c.text(1)))),
    ("regexp_like(text, text, text?) bool", |c| with_regex(c.text(1), c.text(2), |r| ok(r.is_match(c.text(0))))),
    ("length|char_length|character_length(text) int4", |c| ok(c.text(0).chars().count())),
    ("length(bytea) int4", |c| ok(c.bytes(0).len())),
    ("octet_length(text|bytea) int4", |c| ok(c.bytes(0).len())),
    ("bit_length(text|bytea) int4", |c| ok(8 * c.bytes(0).len())),
    ("lower(text) text", |c| ok(String::from_iter(c.text(0).chars().map(|own| one_of(own, own.to_lowercase()))))),
    ("upper(text) text", |c| ok(String::from_iter(c.text(0).chars().map(|own| one_of(own, own.to_uppercase()))))),
    ("initcap(text) text", initcap),
    ("btrim|trim(text, text?) text", |c| ok(c.text(0).trim_matches(|own| c.value(1).text().unwrap_or(" ").contains(own)))),
    ("ltrim(text, text?) text", |c| ok(c.text(0).trim_start_matches(|own| c.value(1).text().unwrap_or(" ").contains(own)))),
    ("rtrim(text, text?) text", |c| ok(c.text(0).trim_end_matches(|own| c.value(1).text().unwrap_or(" ").contains(own)))),
    ("substring|substr(text, int8, int8?) text", |c| part(c).map(|(skip, take)| String::from_iter(c.text(0).chars().skip(skip).take(take)).into())),
    ("substring|substr(bytea, int8, int8?) bytea", |c| part(c).map(|(skip, take)| Vec::from_iter(c.bytes(0).iter().skip(skip).take(take).copied()).into())),
    ("substring(text, text) text", |c| with_regex(c.text(1), "", |r| ok(groups(r, c.text(0)).and_then(|all| all.into_iter().next())))),
    ("left(text, int8) text", |c| ok(String::from_iter(c.text(0).chars().take(kept(c))))),
    ("right(text, int8) text", |c| ok(String::from_iter(c.text(0).chars().skip(c.text(0).chars().count().saturating_sub(kept(c)))))),
    ("strpos(text, text) int4", |c| ok(c.text(0).split_once(c.text(1)).map_or(0, |(before, _)| before.chars().count() + 1))),
    ("strpos(bytea, bytea) int4", |c| ok((0..=c.bytes(0).len()).find(|at| c.bytes(0).split_at(*at).1.starts_with(c.bytes(1))).map_or(0, |at| at + 1))),
    ("overlay(text, text, int8, int8?) text", overlay),
    ("replace(text, text, text) text", replace),
    ("translate(text, text, text) text", |c| {
        let new = |own| c.text(1).chars().position(|from| from == own).map_or(Some(own), |n| c.text(2).chars().nth(n));
        room(c.text(0).len() * c.text(1).len() / 16).and_then(|()| ok(String::from_iter(c.text(0).chars().filter_map(new))))
    }),
    ("reverse(text) text", |c| ok(String::from_iter(c.text(0).chars().rev()))),
    ("repeat(text, int8) text", |c| room(c.text(0).len().saturating_mul(count(c))).and_then(|()| ok(c.text(0).repeat(count(c))))),
    ("lpad(text, int8, text?) text", |c| padded(c).map(|(text, padding)| (padding + &text).into())),
    ("rpad(text, int8, text?) text", |c| padded(c).map(|(text, padding)| (text + &padding).into())),
    ("split_part(text, text, int8) text", split_part),
    ("concat(any, any...) text lax", |c| joined(c, 0, "")),
    ("concat_ws(text, any...) text lax", |c| c.value(0).text().map_or(Ok(Value::Null), |separator| joined(c, 1, separator))),
    ("format(text, any...) text lax", format),
    ("ascii(text) int4", |c| ok(c.text(0).chars().next().map_or(0, u32::from))),
    ("chr(int4) text", |c| char::from_u32(c.int(0) as u32).filter(|own| *own != '\0').map(|own| own.to_string().into()).ok_or_else(|| wrong("character"))),
    ("to_hex(int4|int8) text", |c| ok(if c.ty(0).length() == 4 { format!("{:x}", c.int(0) as i32) } else { format!("{:x}", c.int(0)) })),
    ("parse_ident(text) text[]", |c| crate::syntax::name_parts(c.text(0)).map(|all| all.into_iter().collect())),
    ("quote_ident(text) text", |c| ok(crate::syntax::quoted(c.text(0)))),
    ("quote_literal(any) text", |c| ok(literal(&c.printed(0)))),
    ("quote_nullable(any) text lax", |c| ok(if c.value(0).is_null() { "NULL".into() } else { literal(&c.printed(0)) })),
    ("regexp_replace(text, text, text, text?) text", |c| with_regex(c.text(1), c.text(3), |r| regexp_replace(c, r))),
    ("regexp_match(text, text, text?) text[]", |c| with_regex(c.text(1), c.text(2), |r| ok(groups(r, c.text(0))))),
    ("regexp_split_to_array(text, text, text?) text[]", regexp_split),
    ("regexp_split_to_table(text, text, text?) text[] set", regexp_split),
    ("string_to_array(text, text) text[]", |c| match (c.text(0), c.text(1)) {
        ("", _) => ok(Vec::<Value>::new()),
        (text, "") => Ok([text].into_iter().collect()),
        (text, separator) => room(text.matches(separator).count() * size_of::<Value>()).map(|()| text.split(separator).collect()),
    }),
    ("md5(text|bytea) text", |c| ok(hex(&Md5::digest(c.bytes(0))))),
    ("sha256(bytea) bytea", |c| ok(ring::digest::digest(&ring::digest::SHA256, c.bytes(0)).as_ref().to_vec())),
    ("get_byte(bytea, int8) int4", |c| c.bytes(0).get(c.int(1) as usize).map(|byte| u32::from(*byte).into()).ok_or_else(|| wrong("index"))),
    ("convert_from(bytea, text) text", convert_from),
    ("lipno_record_matches(bytea, bytea, jsonb[], text) bool lax", record_matches),
    ("convert_to(text, text) bytea", |c| if encoding(c) == "UTF8" { ok(c.bytes(0).to_vec()) } else { Err(Error::unsupported("an encoding other than UTF8")) }),
    ("encode(bytea, text) text", encode),
    ("decode(text, text) bytea", decode),
    ("similar_to_escape(text, text?) text", similar),
    ("like_escape(text, text) text", like_escape),
];

fn wrong(what: &str) -> Error {
    Error::new(code::BAD_ARGUMENT, format!("the {what} is not valid"))
}

/// A letter keeps its case if the other one has several letters, as in PostgreSQL.
fn one_of(own: char, mut others: impl ExactSizeIterator<Item = char>) -> char {
    if others.len() == 1 { others.next().unwrap_or(own) } else { own }
}

fn initcap(c: &Call<'_>) -> Result<Value<'static>> {
    let before = [' '].into_iter().chain(c.text(0).chars());
    let cased = |(before, own): (char, char)| {
        if before.is_alphanumeric() {
            one_of(own, own.to_lowercase())
        } else {
            one_of(own, own.to_uppercase())
        }
    };
    ok(String::from_iter(before.zip(c.text(0).chars()).map(cased)))
}

fn count(c: &Call<'_>) -> usize {
    c.int(1).max(0) as usize
}

/// The characters that `left` and `right` keep.
fn kept(c: &Call<'_>) -> usize {
    if c.int(1) < 0 {
        c.text(0).chars().count().saturating_sub(c.int(1).unsigned_abs() as usize)
    } else {
        count(c)
    }
}

/// How many characters `substring` skips and takes.
fn part(c: &Call<'_>) -> Result<(usize, usize)> {
    if c.int(2) < 0 {
        fail!(BAD_ARGUMENT, "negative substring length not allowed");
    }
    let (first, end) =
        (c.int(1).max(1), c.value(2).int().map_or(i64::MAX, |length| c.int(1).saturating_add(length)));
    Ok((first as usize - 1, end.saturating_sub(first).max(0) as usize))
}

fn overlay(c: &Call<'_>) -> Result<Value<'static>> {
    let start = Some(c.int(2)).filter(|start| *start > 0).ok_or_else(|| wrong("position"))? - 1;
    let end = start.saturating_add(c.value(3).int().unwrap_or(c.text(1).chars().count() as i64)).max(0);
    ok(String::from_iter(
        c.text(0)
            .chars()
            .take(start as usize)
            .chain(c.text(1).chars())
            .chain(c.text(0).chars().skip(end as usize)),
    ))
}

fn replace(c: &Call<'_>) -> Result<Value<'static>> {
    if c.text(1).is_empty() {
        return ok(c.text(0));
    }
    room(c.text(0).matches(c.text(1)).count().saturating_mul(c.text(2).len()))?;
    ok(c.text(0).replace(c.text(1), c.text(2)))
}

fn padded(c: &Call<'_>) -> Result<(String, String)> {
    room(count(c))?;
    let text = String::from_iter(c.text(0).chars().take(count(c)));
    let padding = c.value(2).text().unwrap_or(" ").chars().cycle().take(count(c) - text.chars().count());
    Ok((text, padding.collect()))
}

fn split_part(c: &Call<'_>) -> Result<Value<'static>> {
    let (text, separator, n) = (c.text(0), c.text(1), c.int(2));
    ok(match n.unsigned_abs() as usize {
        0 => fail!(BAD_ARGUMENT, "field position must not be zero"),
        nth if separator.is_empty() => Some(text).filter(|_| nth == 1),
        nth if n < 0 => text.rsplit(separator).nth(nth - 1),
        nth => text.split(separator).nth(nth - 1),
    }
    .unwrap_or_default())
}

fn joined(c: &Call<'_>, first: usize, separator: &str) -> Result<Value<'static>> {
    room(c.args.iter().map(|v| v.size() + separator.len()).sum())?;
    ok(Vec::from_iter((first..c.args.len()).filter(|n| !c.value(*n).is_null()).map(|n| c.printed(n)))
        .join(separator))
}

fn literal(text: &str) -> String {
    format!(
        "{}'{}'",
        if text.contains('\\') { "E" } else { "" },
        text.replace('\'', "''").replace('\\', "\\\\")
    )
}

fn format(c: &Call<'_>) -> Result<Value<'static>> {
    let (mut out, mut chars, mut used) = (String::new(), c.text(0).chars(), 0);
    while let Some(own) = chars.next() {
        let kind = if own == '%' { chars.next() } else { Some('%') };
        used += usize::from(kind != Some('%'));
        match kind {
            Some('%') => out.push(own),
            _ if used >= c.args.len() => fail!(BAD_ARGUMENT, "too few arguments for format()"),
            Some('s') => out += &c.printed(used),
            Some('I') => out += &crate::syntax::quoted(&c.printed(used)),
            Some('L') if c.value(used).is_null() => out += "NULL",
            Some('L') => out += &literal(&c.printed(used)),
            _ => return Err(Error::unsupported("a format other than %s, %I and %L")),
        }
        room(out.len())?;
    }
    ok(c.value(0).text().map(|_| out))
}

/// The last pattern is kept, because it is mostly the same for all rows.
fn with_regex(
    pattern: &str,
    flags: &str,
    run: impl FnOnce(&Regex) -> Result<Value<'static>>,
) -> Result<Value<'static>> {
    thread_local!(static LAST: RefCell<Option<(String, String, Regex)>> = const { RefCell::new(None) });
    LAST.with_borrow_mut(|last| {
        let (.., regex) = match last {
            Some(last) if (last.0.as_str(), last.1.as_str()) == (pattern, flags) => last,
            _ => {
                let escapes = [
                    ("\\\\", "\\x5c"),
                    ("\\b", "\\x08"),
                    ("\\y", "\\b"),
                    ("\\Y", "\\B"),
                    ("\\m", "\\b{start}"),
                    ("\\M", "\\b{end}"),
                    ("\\Z", "\\z"),
                ];
                let mut built = RegexBuilder::new(
                    &escapes.iter().fold(pattern.to_string(), |text, (from, to)| text.replace(from, to)),
                );
                let by_line = flags.contains(['n', 'm']);
                built
                    .case_insensitive(flags.contains('i'))
                    .multi_line(by_line)
                    .dot_matches_new_line(!by_line)
                    .size_limit(PATTERN_BYTES_MAX);
                let built = built
                    .build()
                    .map_err(|e| Error::new("2201B", format!("invalid regular expression: {e}")))?;
                last.insert((pattern.into(), flags.into(), built))
            }
        };
        run(regex)
    })
}

/// Those of the first match, or the whole match if the pattern has none.
fn groups(regex: &Regex, text: &str) -> Option<Vec<Value<'static>>> {
    let found = regex.captures(text).filter(|found| room(found.len() * found.get_match().len()).is_ok())?;
    Some(
        found
            .iter()
            .skip(usize::from(found.len() > 1))
            .map(|group| group.map(|group| group.as_str()).into())
            .collect(),
    )
}

fn regexp_replace(c: &Call<'_>, regex: &Regex) -> Result<Value<'static>> {
    let (text, mut out, mut end) = (c.text(0), String::new(), 0);
    for found in regex.captures_iter(text).take(if c.text(3).contains('g') { usize::MAX } else { 1 }) {
        out += text.get(end..found.get_match().start()).unwrap_or_default();
        end = found.get_match().end();
        let mut chars = c.text(2).chars();
        while let Some(own) = chars.next() {
            match (own == '\\').then(|| chars.next()).flatten() {
                Some(n @ ('1'..='9' | '&')) => {
                    out += found.get(n.to_digit(10).unwrap_or(0) as usize).map_or("", |group| group.as_str())
                }
                Some('\\') | None => out.push(own),
                Some(other) => out.extend([own, other]),
            }
            room(out.len())?;
        }
    }
    ok(out + text.get(end..).unwrap_or_default())
}

fn regexp_split(c: &Call<'_>) -> Result<Value<'static>> {
    with_regex(c.text(1), c.text(2), |regex| {
        let (text, mut all, mut end) = (c.text(0), Vec::<Value>::new(), 0);
        for found in regex.find_iter(text).filter(|found| found.end() > 0 && found.start() < text.len()) {
            all.push(text.get(end..found.start()).into());
            end = found.end();
            room(all.len() * size_of::<Value>())?;
        }
        all.push(text.get(end..).into());
        ok(all)
    })
}

fn hex(bytes: &[u8]) -> String {
    let mut out = String::new();
    text::write_hex(&mut out, bytes);
    out
}

fn encoding(c: &Call<'_>) -> String {
    c.text(1).to_uppercase().replace(['-', '_'], "")
}

/// Whether a record's key, value or headers match a regular expression in any case. The console's search asks this.
fn record_matches(c: &Call<'_>) -> Result<Value<'static>> {
    with_regex(c.text(3), "i", |regex| {
        let has = |bytes: &[u8]| {
            regex.is_match(&str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Into::into))
        };
        let in_header = |header: &Value<'_>| {
            let part = |name: &str| json::unquoted(json::member(header.text()?, &name.into(), false)?);
            part("key").is_some_and(|key| has(key.as_bytes()))
                || part("value").and_then(|hex| text::bytea(&hex)).is_some_and(|value| has(&value))
        };
        ok(has(c.bytes(1)) || has(c.bytes(0)) || c.elements(2).iter().any(in_header))
    })
}

fn convert_from(c: &Call<'_>) -> Result<Value<'static>> {
    match (encoding(c).as_str(), str::from_utf8(c.bytes(0))) {
        ("UTF8" | "UNICODE" | "SQLASCII", Ok(text)) => ok(text),
        ("UTF8" | "UNICODE" | "SQLASCII", _) => {
            Err(Error::new(code::BAD_ENCODING, "invalid byte sequence for encoding \"UTF8\"")
                .with_hint("encode(.., 'escape') shows any bytes."))
        }
        ("LATIN1" | "ISO88591", _) => ok(String::from_iter(c.bytes(0).iter().copied().map(char::from))),
        _ => Err(Error::unsupported("an encoding other than UTF8 and LATIN1")),
    }
}

fn encode(c: &Call<'_>) -> Result<Value<'static>> {
    room(c.bytes(0).len())?;
    let escaped = |mut out: String, byte: &u8| {
        match byte {
            0 | 128.. => out += &format!("\\{byte:03o}"),
            b'\\' => out += "\\\\",
            _ => out.push(char::from(*byte)),
        }
        out
    };
    match encoding(c).as_str() {
        "HEX" => ok(hex(c.bytes(0))),
        "BASE64" => ok(String::from_iter(
            c.bytes(0).chunks(57).map(|line| BASE64.encode(line) + if line.len() == 57 { "\n" } else { "" }),
        )),
        "ESCAPE" => ok(c.bytes(0).iter().fold(String::new(), escaped)),
        _ => Err(wrong("encoding")),
    }
}

fn decode(c: &Call<'_>) -> Result<Value<'static>> {
    let bytes = match encoding(c).as_str() {
        "HEX" => text::of_hex(c.text(0)),
        "BASE64" => BASE64.decode(c.text(0).replace(char::is_whitespace, "")).ok(),
        "ESCAPE" => text::bytea(c.text(0)),
        _ => return Err(wrong("encoding")),
    };
    bytes.map(Into::into).ok_or_else(|| wrong("encoded text"))
}

/// The regular expression for a pattern of SIMILAR TO.
fn similar(c: &Call<'_>) -> Result<Value<'static>> {
    let (mut out, mut chars, mut is_in_class) = (String::from("^(?:"), c.text(0).chars(), false);
    while let Some(own) = chars.next() {
        is_in_class = own == '[' || (is_in_class && own != ']');
        match own {
            _ if c.value(1).text().unwrap_or("\\").starts_with(own) => {
                out.extend(['\\'].into_iter().chain(chars.next()))
            }
            _ if is_in_class => out.push(own),
            '%' => out += ".*",
            '_' => out.push('.'),
            '.' | '^' | '$' | '\\' => out.extend(['\\', own]),
            _ => out.push(own),
        }
    }
    ok(out + ")$")
}

/// A pattern of LIKE with a backslash in place of its own escape character.
fn like_escape(c: &Call<'_>) -> Result<Value<'static>> {
    let (mut out, mut chars) = (String::new(), c.text(0).chars());
    while let Some(own) = chars.next() {
        match own {
            _ if c.text(1).starts_with(own) => out.extend(['\\'].into_iter().chain(chars.next())),
            '\\' => out += "\\\\",
            _ => out.push(own),
        }
    }
    ok(out)
}
