//! The templates of `to_char`, `to_timestamp` and `to_date`, such as `YYYY-MM-DD HH24:MI:SS.US`.

use super::numeric;
use super::time::{self, DAY, HOUR, MINUTE, SECOND, Zone};
use crate::error::{Error, Result, code, fail};
use bigdecimal::{BigDecimal, Signed};
use chrono::{Datelike, NaiveDate, Weekday};
use std::collections::BTreeMap;

/// A key that begins another one stands after it.
const KEYS: [&str; 43] = [
    "FM", "TM", "FX", "TH", "YYYY", "YYY", "YY", "Y", "IYYY", "IW", "ID", "MONTH", "MON", "MM", "MI", "MS",
    "DAY", "DY", "DDD", "DD", "D", "HH24", "HH12", "HH", "SSSS", "SS", "US", "FF1", "FF2", "FF3", "FF4",
    "FF5", "FF6", "AM", "PM", "WW", "W", "Q", "CC", "TZH", "TZM", "TZ", "OF",
];
/// PostgreSQL's other keys, which would otherwise be taken for text.
const REFUSED: [&str; 12] =
    ["J", "RM", "BC", "AD", "A.M.", "P.M.", "B.C.", "A.D.", "IDDD", "IYY", "IY", "Y,YYY"];
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
const DAYS: [&str; 7] = ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

enum Piece<'a> {
    /// One of `KEYS`, and how it was written.
    Key(&'static str, &'a str),
    Text(char),
}

fn pieces(template: &str) -> Result<Vec<Piece<'_>>> {
    let (mut all, mut rest, mut is_quoted) = (Vec::new(), template, false);
    while let Some(c) = rest.chars().next() {
        let written = |key: &str| {
            let is_word = ["MONTH", "MON", "DAY", "DY"].contains(&key);
            let is_one_case = |text: &str| is_word || text == key || !text.contains(char::is_uppercase);
            rest.get(..key.len())
                .filter(|text| !is_quoted && text.eq_ignore_ascii_case(key) && is_one_case(text))
        };
        let found = KEYS.iter().find_map(|key| Some((*key, written(key)?)));
        if let Some(key) = REFUSED
            .iter()
            .find(|key| written(key).is_some() && found.is_none_or(|(own, _)| own.len() < key.len()))
        {
            return Err(Error::unsupported(format!("{key} in a template")));
        }
        match found {
            Some((key, written)) => all.push(Piece::Key(key, written)),
            None if c == '"' => is_quoted = !is_quoted,
            None => all.push(Piece::Text(c)),
        }
        rest = rest.get(found.map_or(c.len_utf8(), |(key, _)| key.len())..).unwrap_or_default();
    }
    Ok(all)
}

/// A key's number and its width, if it is a number.
fn number(key: &str, date: NaiveDate, clock: i64) -> Option<(i64, usize)> {
    let year = i64::from(date.year());
    Some(match key {
        "YYYY" => (year, 4),
        "YYY" | "YY" | "Y" => (year % 10_i64.pow(key.len() as u32), key.len()),
        "IYYY" => (date.iso_week().year().into(), 4),
        "IW" => (date.iso_week().week().into(), 2),
        "ID" => (date.weekday().number_from_monday().into(), 1),
        "MM" => (date.month().into(), 2),
        "DDD" => (date.ordinal().into(), 3),
        "DD" => (date.day().into(), 2),
        "D" => (date.weekday().number_from_sunday().into(), 1),
        "WW" => ((date.ordinal0() / 7 + 1).into(), 2),
        "W" => ((date.day0() / 7 + 1).into(), 1),
        "Q" => (date.quarter().into(), 1),
        "CC" => ((year + 99) / 100, 2),
        "HH24" => (clock / HOUR, 2),
        "HH12" | "HH" => ((clock / HOUR + 11) % 12 + 1, 2),
        "MI" => (clock / MINUTE % 60, 2),
        "SS" => (clock / SECOND % 60, 2),
        "SSSS" => (clock / SECOND, 1),
        _ => return None,
    })
}

/// The digits that a key has of a second's fraction.
fn decimals(key: &str) -> Option<u32> {
    [("MS", 3), ("US", 6)]
        .iter()
        .find(|(own, _)| *own == key)
        .map(|(_, n)| *n)
        .or_else(|| key.strip_prefix("FF")?.parse().ok())
}

/// `zone` is `None` for a time without one.
pub fn of_time(instant: i64, zone: Option<Zone>, template: &str) -> Result<String> {
    let east = zone.map_or(0, |zone| zone.offset(instant));
    let local = instant.saturating_add(east);
    let (date, clock) = (time::date_of(local)?, local.rem_euclid(DAY));
    let (mut out, mut is_bare, mut last) = (String::new(), false, 0);
    for piece in pieces(template)? {
        let (key, written) = match piece {
            Piece::Key(key, written) => (key, written),
            Piece::Text(c) => {
                out.push(c);
                continue;
            }
        };
        let name = if key.starts_with('M') {
            MONTHS.get(date.month0() as usize)
        } else {
            DAYS.get(date.weekday() as usize)
        };
        let text = match (key, number(key, date, clock), decimals(key)) {
            (_, Some((n, width)), _) => {
                last = n;
                format!("{n:00$}", if is_bare { 1 } else { width })
            }
            (_, _, Some(digits)) => {
                format!("{:01$}", clock % SECOND / 10_i64.pow(6 - digits), digits as usize)
            }
            ("MONTH" | "DAY", ..) => format!("{:1$}", name.unwrap_or(&""), if is_bare { 0 } else { 9 }),
            ("MON" | "DY", ..) => name.unwrap_or(&"").chars().take(3).collect(),
            ("AM" | "PM", ..) => (if clock < 12 * HOUR { "AM" } else { "PM" }).into(),
            ("TH", ..) => ["th", "st", "nd", "rd"]
                .get(last as usize % 10)
                .filter(|_| last / 10 % 10 != 1)
                .unwrap_or(&"th")
                .to_string(),
            ("TZ", ..) => zone.map(|zone| zone.abbreviation(instant)).unwrap_or_default(),
            ("TZH", ..) => time::offset_text(east).chars().take(3).collect(),
            ("TZM", ..) => format!("{:02}", east.abs() % HOUR / MINUTE),
            ("OF", ..) => time::offset_text(east),
            _ => String::new(),
        };
        is_bare = ["FM", "TM"].contains(&key);
        out += &match written {
            _ if written == key => text.to_uppercase(),
            _ if written.starts_with(char::is_lowercase) => text.to_lowercase(),
            _ => text,
        };
    }
    Ok(out)
}

/// Takes a key's value off the front of `rest`. A number is read to its end unless another key follows at once.
fn read_key(rest: &mut &str, key: &str, is_packed: bool) -> Option<i64> {
    let names: &[&str] = match key {
        "MONTH" | "MON" => &MONTHS,
        "DAY" | "DY" => &DAYS,
        "AM" | "PM" => &["AM", "PM"],
        _ => &[],
    };
    if !names.is_empty() {
        let length = |name: &str| if ["MON", "DY"].contains(&key) { 3 } else { name.len() };
        let is_here = |name: &str| {
            rest.get(..length(name)).is_some_and(|text| name.to_lowercase().starts_with(&text.to_lowercase()))
        };
        let (n, name) = (1..).zip(names).find(|(_, name)| is_here(name))?;
        *rest = rest.get(length(name)..)?;
        return Some(n);
    }
    let width = decimals(key)
        .map(|n| n as usize)
        .or(number(key, NaiveDate::MIN, 0).map(|(_, width)| width))
        .unwrap_or(2);
    let (digits, after) = rest.split_at(
        rest.bytes().take(if is_packed { width } else { 9 }).take_while(u8::is_ascii_digit).count(),
    );
    *rest = after;
    let n: i64 = digits.parse().ok()?;
    Some(if decimals(key).is_some() { n * SECOND / 10_i64.pow(digits.len() as u32) } else { n })
}

/// The local time, and the zone if the text has one.
pub fn parse_time(text: &str, template: &str) -> Result<(i64, Option<Zone>)> {
    let (all, mut rest, mut found, mut is_west) = (pieces(template)?, text, BTreeMap::new(), false);
    for (n, piece) in all.iter().enumerate() {
        let is_gap = |c: char| !c.is_alphanumeric();
        match piece {
            _ if rest.is_empty() => break,
            Piece::Key("FM" | "TM" | "FX", _) => {}
            Piece::Key(key @ ("TZ" | "OF" | "TH" | "WW" | "W" | "CC" | "SSSS" | "YYY" | "Y"), _) => {
                return Err(Error::unsupported(format!("reading {key}")));
            }
            Piece::Key(key, _) => {
                rest = rest.trim_start();
                is_west |= *key == "TZH" && rest.starts_with('-');
                rest = rest.trim_start_matches(is_gap);
                let value = read_key(&mut rest, key, matches!(all.get(n + 1), Some(Piece::Key(..))));
                let wrong =
                    || Error::new(code::BAD_TIME, format!("invalid value in \"{text}\" for \"{key}\""));
                found.insert(decimals(key).map_or(*key, |_| "US"), value.ok_or_else(wrong)?);
            }
            Piece::Text(' ') => rest = rest.trim_start(),
            Piece::Text(c) => {
                rest = rest.strip_prefix(|own: char| is_gap(own) || !is_gap(*c)).unwrap_or(rest)
            }
        }
    }
    let get = |keys: &[&str]| keys.iter().find_map(|key| found.get(key).copied());
    let or = |keys: &[&str], usual: u32| get(keys).map_or(usual, |n| n as u32);
    let year = get(&["YYYY", "IYYY"])
        .or(get(&["YY"]).map(|n| {
            if n < 70 {
                2000 + n
            } else if n < 100 {
                1900 + n
            } else {
                n
            }
        }))
        .unwrap_or(0) as i32;
    let date = match (get(&["IW"]), get(&["DDD"])) {
        (Some(week), _) => Weekday::try_from((or(&["ID"], 1) as u8).wrapping_sub(1))
            .ok()
            .and_then(|day| NaiveDate::from_isoywd_opt(year, week as u32, day)),
        (_, Some(day)) => NaiveDate::from_yo_opt(year, day as u32),
        _ => NaiveDate::from_ymd_opt(year, or(&["MM", "MONTH", "MON"], 1), or(&["DD"], 1)),
    };
    let hour =
        get(&["HH24"]).unwrap_or(i64::from(or(&["HH12", "HH"], 0) % 12 + 12 * (or(&["AM", "PM"], 1) - 1)));
    let [minute, second, micros, zone_minute] = ["MI", "SS", "US", "TZM"].map(|key| get(&[key]).unwrap_or(0));
    if hour > 23
        || minute > 59
        || second > 59
        || or(&["HH12", "HH"], 0) > 12
        || or(&["TZH"], 0) > 24
        || zone_minute > 59
    {
        fail!(TIME_OUT_OF_RANGE, "date/time field value out of range: \"{text}\"");
    }
    let zone = get(&["TZH"])
        .map(|hours| Zone::Fixed((hours * HOUR + zone_minute * MINUTE) * if is_west { -1 } else { 1 }));
    Ok((time::start_of(date)? + hour * HOUR + minute * MINUTE + second * SECOND + micros, zone))
}

/// For templates of `9`, `0`, a point, commas and `FM`.
pub fn of_number(v: &BigDecimal, template: &str) -> Result<String> {
    let upper = template.to_uppercase().replace('D', ".").replace('G', ",");
    let form = upper.trim_start_matches("FM");
    let ((whole, fraction), is_bare) = (form.split_once('.').unwrap_or((form, "")), form.len() < upper.len());
    if whole.contains(|c| !"90,".contains(c)) || fraction.contains(|c| !"90".contains(c)) || form.len() > 100
    {
        return Err(Error::unsupported(format!("the template \"{template}\" for numbers")));
    }
    let rounded = numeric::rounded(v, fraction.len() as i64);
    let plain = rounded.abs().to_plain_string();
    let (digits, mut decimals) = plain.split_once('.').unwrap_or((&plain, ""));
    let (mut digits, mut out) = (digits.trim_start_matches('0').chars().rev().peekable(), Vec::new());
    for (n, c) in whole.char_indices().rev() {
        let has_zeros =
            whole.find('0').is_some_and(|first| first <= n) || (out.is_empty() && fraction.is_empty());
        if digits.peek().is_some() || has_zeros {
            out.push(if c == ',' { c } else { digits.next().unwrap_or('0') });
        }
    }
    let sign = if rounded.is_negative() {
        "-"
    } else if is_bare {
        ""
    } else {
        " "
    };
    if digits.next().is_some() {
        return Ok(format!("{sign}{}", form.replace(['9', '0'], "#")));
    }
    if is_bare {
        let kept = decimals.trim_end_matches('0').len().max(fraction.rfind('0').map_or(0, |last| last + 1));
        decimals = decimals.get(..kept).unwrap_or(decimals);
        out.extend((out.is_empty() && decimals.is_empty()).then_some('0'));
    }
    let front = format!("{sign}{}", String::from_iter(out.iter().rev()));
    Ok(format!(
        "{front:>0$}{1}{decimals}",
        if is_bare { 0 } else { whole.len() + 1 },
        if form.contains('.') { "." } else { "" }
    ))
}
