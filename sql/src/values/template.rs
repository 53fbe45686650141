//! The templates of `to_char`, `to_timestamp` and `to_date`, such as `YYYY-MM-DD HH24:MI:SS.US`.
//!
//! Times are in microseconds: an *instant* since 1970 in UTC, a *local* time on a zone's clock, and `clock` since midnight.

use super::interval::Interval;
use super::time::{self, DAY, HOUR, MINUTE, SECOND, Zone};
use crate::error::{Error, Result, code, fail};
use chrono::{Datelike, NaiveDate, Weekday};
use std::collections::BTreeMap;

/// A key that begins another one stands after it.
const KEYS: [&str; 43] = [
    "FM", "TM", "FX", "TH", "YYYY", "YYY", "YY", "Y", "IYYY", "IW", "ID", "MONTH", "MON", "MM", "MI", "MS",
    "DAY", "DY", "DDD", "DD", "D", "HH24", "HH12", "HH", "SSSS", "SS", "US", "FF1", "FF2", "FF3", "FF4",
    "FF5", "FF6", "AM", "PM", "WW", "W", "Q", "CC", "TZH", "TZM", "TZ", "OF",
];
/// PostgreSQL's other keys, which would otherwise be taken for text.
const REFUSED: [&str; 13] =
    ["J", "SSSSS", "RM", "BC", "AD", "A.M.", "P.M.", "B.C.", "A.D.", "IDDD", "IYY", "IY", "Y,YYY"];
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

/// Splits a template into keys and literal characters. Text in double quotes has no keys.
fn pieces(template: &str) -> Result<Vec<Piece<'_>>> {
    let mut parts = Vec::new();
    let mut rest = template;
    let mut is_quoted = false;
    while let Some(character) = rest.chars().next() {
        // Only the names of months and days may be in mixed case, as in `Month`.
        let written = |key: &str| {
            let is_word = ["MONTH", "MON", "DAY", "DY"].contains(&key);
            let is_one_case = |text: &str| is_word || text == key || !text.contains(char::is_uppercase);
            rest.get(..key.len())
                .filter(|text| !is_quoted && text.eq_ignore_ascii_case(key) && is_one_case(text))
        };
        let found = KEYS.iter().find_map(|key| Some((*key, written(key)?)));
        if let Some(key) = REFUSED
            .iter()
            .find(|key| written(key).is_some() && found.is_none_or(|(known, _)| known.len() < key.len()))
        {
            return Err(Error::unsupported(format!("{key} in a template")));
        }

        match found {
            Some((key, written)) => parts.push(Piece::Key(key, written)),
            None if character == '"' => is_quoted = !is_quoted,
            None => parts.push(Piece::Text(character)),
        }
        rest = rest.get(found.map_or(character.len_utf8(), |(key, _)| key.len())..).unwrap_or_default();
    }
    Ok(parts)
}

/// A key's number and its width, if it is a number.
fn number(key: &str, date: NaiveDate, clock: i64) -> Option<(i64, usize)> {
    let year = i64::from(date.year_ce().1);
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
        "CC" if date.year() < 1 => (-(year + 99) / 100, 3),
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
    match key {
        "MS" => Some(3),
        "US" => Some(6),
        _ => key.strip_prefix("FF")?.parse().ok(),
    }
}

/// `to_char` of a time. `zone` is `None` for a time without one.
pub fn of_time(instant: i64, zone: Option<Zone>, template: &str) -> Result<String> {
    let east = zone.map_or(0, |zone| zone.offset(instant));
    let local = instant.saturating_add(east);
    let date = time::date_of(local)?;
    let clock = local.rem_euclid(DAY);

    let mut out = String::new();
    let mut is_fill_mode = false;
    let mut last_number = 0;
    for piece in pieces(template)? {
        let (key, written) = match piece {
            Piece::Key(key, written) => (key, written),
            Piece::Text(character) => {
                out.push(character);
                continue;
            }
        };

        let name = if key.starts_with('M') {
            MONTHS.get(date.month0() as usize)
        } else {
            DAYS.get(date.weekday() as usize)
        };
        let text = match (key, number(key, date, clock), decimals(key)) {
            (_, Some((value, width)), _) => {
                last_number = value;
                format!("{value:00$}", if is_fill_mode { 1 } else { width })
            }
            (_, _, Some(digits)) => {
                format!("{:01$}", clock % SECOND / 10_i64.pow(6 - digits), digits as usize)
            }
            ("MONTH" | "DAY", ..) => format!("{:1$}", name.unwrap_or(&""), if is_fill_mode { 0 } else { 9 }),
            ("MON" | "DY", ..) => name.unwrap_or(&"").chars().take(3).collect(),
            ("AM" | "PM", ..) => (if clock < 12 * HOUR { "AM" } else { "PM" }).into(),
            ("TH", ..) => ["th", "st", "nd", "rd"]
                .get(last_number as usize % 10)
                .filter(|_| last_number / 10 % 10 != 1)
                .unwrap_or(&"th")
                .to_string(),
            ("TZ", ..) => zone.map(|zone| zone.abbreviation(instant)).unwrap_or_default(),
            ("TZH", ..) => time::offset_text(east).chars().take(3).collect(),
            ("TZM", ..) => format!("{:02}", east.abs() % HOUR / MINUTE),
            ("OF", ..) => time::offset_text(east),
            _ => String::new(),
        };

        // FM takes the padding off the next key only. A word comes in the case in which its key is written.
        is_fill_mode = ["FM", "TM"].contains(&key);
        out += &match written {
            _ if written == key => text.to_uppercase(),
            _ if written.starts_with(char::is_lowercase) => text.to_lowercase(),
            _ => text,
        };
    }
    Ok(out)
}

/// Takes a key's value off the front of `rest`. A number is read to its end unless another key follows at once
/// (`is_packed`). Names count from 1, and a fraction of a second comes in microseconds.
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
        let (value, name) = (1..).zip(names).find(|(_, name)| is_here(name))?;
        *rest = rest.get(length(name)..)?;
        return Some(value);
    }

    let width = decimals(key)
        .map(|digits| digits as usize)
        .or(number(key, NaiveDate::MIN, 0).map(|(_, width)| width))
        .unwrap_or(2);
    let (digits, after) = rest.split_at(
        rest.bytes().take(if is_packed { width } else { 9 }).take_while(u8::is_ascii_digit).count(),
    );
    *rest = after;
    let value: i64 = digits.parse().ok()?;
    let Some(places) = decimals(key) else { return Some(value) };

    let unit = if key.starts_with("FF") { 10_i64.pow(6 - places) } else { 1 };
    Some((value * SECOND / 10_i64.pow(digits.len() as u32) + unit / 2) / unit * unit)
}

/// What a text has for the keys of its template.
struct TimeFields {
    /// All fractions of a second are under `US`.
    by_key: BTreeMap<&'static str, i64>,
    /// Its zone has a minus.
    is_west: bool,
}

/// As in PostgreSQL, any separator matches any other, and the text may end before the template.
fn read_fields(text: &str, template: &str) -> Result<TimeFields> {
    let parts = pieces(template)?;
    let mut rest = text;
    let mut found = BTreeMap::new();
    let mut is_west = false;

    for (index, piece) in parts.iter().enumerate() {
        let is_gap = |character: char| !character.is_alphanumeric();
        match piece {
            _ if rest.is_empty() => break,
            Piece::Key("FM" | "TM" | "FX", _) => {}
            Piece::Key(key @ ("TZ" | "OF" | "TH" | "WW" | "W" | "CC" | "SSSS" | "YYY" | "Y"), _) => {
                return Err(Error::unsupported(format!("reading {key}")));
            }
            Piece::Key(key, _) => {
                rest = rest.trim_start();
                if index == 0 && *key == "YYYY" && rest.starts_with('-') {
                    return Err(Error::unsupported("reading a negative year"));
                }
                is_west |= *key == "TZH" && rest.starts_with('-');
                rest = rest.trim_start_matches(is_gap);
                let value = read_key(&mut rest, key, matches!(parts.get(index + 1), Some(Piece::Key(..))));
                let invalid =
                    || Error::new(code::BAD_TIME, format!("invalid value in \"{text}\" for \"{key}\""));
                found.insert(decimals(key).map_or(*key, |_| "US"), value.ok_or_else(invalid)?);
            }
            Piece::Text(' ') => rest = rest.trim_start(),
            Piece::Text(character) => {
                rest = rest.strip_prefix(|next: char| is_gap(next) || !is_gap(*character)).unwrap_or(rest)
            }
        }
    }
    Ok(TimeFields { by_key: found, is_west })
}

/// The local time, and the zone if the text has one.
pub fn parse_time(text: &str, template: &str) -> Result<(i64, Option<Zone>)> {
    let TimeFields { by_key: found, is_west } = read_fields(text, template)?;
    let get = |keys: &[&str]| keys.iter().find_map(|key| found.get(key).copied());
    let get_or = |keys: &[&str], default: u32| get(keys).map_or(default, |value| value as u32);

    let with_century = |year: i64| match year {
        ..70 => 2000 + year,
        70..100 => 1900 + year,
        _ => year,
    };
    let year = get(&["YYYY", "IYYY"]).or(get(&["YY"]).map(with_century)).unwrap_or(0) as i32;
    let date = match (get(&["IW"]), get(&["DDD"])) {
        (Some(week), _) => Weekday::try_from((get_or(&["ID"], 1) as u8).wrapping_sub(1))
            .ok()
            .and_then(|day| NaiveDate::from_isoywd_opt(year, week as u32, day)),
        (_, Some(day)) => NaiveDate::from_yo_opt(year, day as u32),
        _ => NaiveDate::from_ymd_opt(year, get_or(&["MM", "MONTH", "MON"], 1), get_or(&["DD"], 1)),
    };

    let hour = get(&["HH24"])
        .unwrap_or(i64::from(get_or(&["HH12", "HH"], 0) % 12 + 12 * (get_or(&["AM", "PM"], 1) - 1)));
    let [minute, second, micros, zone_minute] = ["MI", "SS", "US", "TZM"].map(|key| get(&[key]).unwrap_or(0));
    if hour > 23
        || minute > 59
        || second > 59
        || get_or(&["HH12", "HH"], 0) > 12
        || get_or(&["TZH"], 0) > 24
        || zone_minute > 59
    {
        fail!(TIME_OUT_OF_RANGE, "date/time field value out of range: \"{text}\"");
    }

    let zone = get(&["TZH"])
        .or(get(&["TZM"]).map(|_| 0))
        .map(|hours| Zone::Fixed((hours * HOUR + zone_minute * MINUTE) * if is_west { -1 } else { 1 }));
    Ok((time::start_of(date)? + hour * HOUR + minute * MINUTE + second * SECOND + micros, zone))
}

/// `to_char` of an interval. Its hours may be more than a day's.
pub fn of_interval(interval: Interval, template: &str) -> Result<String> {
    let Interval { months, days, micros } = interval;
    let mut out = String::new();
    let mut is_fill_mode = false;

    for piece in pieces(template)? {
        let key = match piece {
            Piece::Text(character) => {
                out.push(character);
                continue;
            }
            Piece::Key("FM", _) => {
                is_fill_mode = true;
                continue;
            }
            Piece::Key(key, _) => key,
        };

        let value = match (key, decimals(key)) {
            (_, Some(digits)) => micros % SECOND / 10_i64.pow(6 - digits),
            ("YYYY", _) => (months / 12).into(),
            ("YY", _) => (months / 12 % 100).into(),
            ("MM", _) => (months % 12).into(),
            ("DD", _) => days.into(),
            ("DDD", _) => i64::from(months) * 30 + i64::from(days),
            ("HH24", _) => micros / HOUR,
            ("HH12" | "HH", _) => Some(micros / HOUR % 12).filter(|hour| *hour != 0).unwrap_or(12),
            ("MI", _) => micros / MINUTE % 60,
            ("SS", _) => micros / SECOND % 60,
            ("SSSS", _) => micros / SECOND,
            _ => return Err(Error::unsupported(format!("{key} in a template for intervals"))),
        };

        // A minus takes the place of a digit only in days and fractions.
        let sign = usize::from(value < 0 && !key.starts_with('D'));
        let padded =
            number(key, NaiveDate::MIN, 0).filter(|_| !is_fill_mode).map_or(1, |(_, width)| width + sign);
        out += &format!("{value:00$}", decimals(key).map_or(padded, |digits| digits as usize));
        is_fill_mode = false;
    }
    Ok(out)
}
