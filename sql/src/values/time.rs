//! Dates, times and zones. An instant is in microseconds since 1970 in UTC; a *local* time is the same count on a zone's clock.
//!
//! `infinity` and `-infinity` are the highest and the lowest integer: of 64 bits in a timestamp, and of 32 in a date.

use super::interval::Interval;
use crate::error::{Error, Result, code, fail};
use chrono::{DateTime, Datelike, Months, NaiveDate, NaiveDateTime, Offset, TimeZone};
use chrono_tz::{TZ_VARIANTS, Tz};
use regex::Regex;
use std::fmt::Write;
use std::sync::LazyLock;

pub const SECOND: i64 = 1_000_000;
pub const MINUTE: i64 = 60 * SECOND;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;
/// Some 250,000 years around 1970, so that the calendar works and no offset overflows.
const DAYS_MAX: i64 = 91_000_000;

pub fn out_of_range() -> Error {
    Error::new(code::TIME_OUT_OF_RANGE, "timestamp out of range")
}

/// Fails if the calendar has no such time.
pub fn checked(micros: i128) -> Result<i64> {
    i64::try_from(micros).ok().filter(|micros| (micros / DAY).abs() <= DAYS_MAX).ok_or_else(out_of_range)
}

pub fn is_infinite(micros: i64) -> bool {
    micros == i64::MAX || micros == i64::MIN
}

pub fn is_infinite_date(days: i64) -> bool {
    days == i64::from(i32::MAX) || days == i64::from(i32::MIN)
}

/// Refuses an infinite time where the result would be an infinite number or interval, of which there are none here.
pub fn finite(micros: i64) -> Result<i64> {
    if is_infinite(micros) {
        Err(Error::unsupported("a part or a difference of an infinite time"))
    } else {
        Ok(micros)
    }
}

/// The date of a local time.
pub fn days_of(local: i64) -> i64 {
    if is_infinite(local) { local >> 32 } else { local.div_euclid(DAY) }
}

pub fn midnight(days: i64) -> Result<i64> {
    if is_infinite_date(days) {
        return Ok(days.saturating_mul(DAY));
    }
    checked(i128::from(days) * i128::from(DAY))
}

pub fn date_of(local: i64) -> Result<NaiveDate> {
    NaiveDate::from_epoch_days(checked(local.into())?.div_euclid(DAY) as i32).ok_or_else(out_of_range)
}

pub fn start_of(date: Option<NaiveDate>) -> Result<i64> {
    midnight(
        date.ok_or_else(|| Error::new(code::TIME_OUT_OF_RANGE, "date/time field value out of range"))?
            .to_epoch_days()
            .into(),
    )
}

fn naive(micros: i64) -> NaiveDateTime {
    DateTime::from_timestamp_micros(micros.clamp(-DAYS_MAX * DAY, DAYS_MAX * DAY))
        .unwrap_or_default()
        .naive_utc()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Zone {
    /// Microseconds east of Greenwich.
    Fixed(i64),
    Named(Tz),
}

/// `+02`, `-0330` or `+05:45` in microseconds.
fn signed_offset(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let micros = match digits.parse::<u16>() {
        Ok(number) if digits.len() <= 2 => i64::from(number) * HOUR,
        Ok(number) => i64::from(number / 100) * HOUR + i64::from(number % 100) * MINUTE,
        Err(_) => clock(digits)?,
    };
    (micros <= DAY).then_some(if text.starts_with('-') { -micros } else { micros })
}

impl Zone {
    pub const UTC: Zone = Zone::Fixed(0);

    /// A name of the tz database in any case, or an offset. As in POSIX, `UTC+2` and `+02:00` are west of Greenwich.
    pub fn parse(text: &str) -> Result<Zone> {
        let lower = text.trim().to_ascii_lowercase();
        let hours = match lower.as_str() {
            "utc" | "z" | "gmt" | "etc/utc" | "zulu" => Some(0),
            "cet" | "bst" => Some(1),
            "cest" | "eet" | "ist" => Some(2),
            "eest" | "msk" => Some(3),
            "jst" | "kst" => Some(9),
            "aest" => Some(10),
            "aedt" => Some(11),
            "edt" => Some(-4),
            "cdt" => Some(-5),
            "cst" | "mdt" => Some(-6),
            "pdt" => Some(-7),
            "pst" => Some(-8),
            _ => None,
        };

        let named =
            || TZ_VARIANTS.iter().find(|tz| tz.name().eq_ignore_ascii_case(&lower)).copied().map(Zone::Named);
        let posix = || {
            signed_offset(lower.trim_start_matches(|character: char| character.is_ascii_alphabetic()))
                .map(|west| Zone::Fixed(-west))
        };

        let found = hours.map(|hours| Zone::Fixed(hours * HOUR)).or_else(named).or_else(posix);
        found.ok_or_else(|| Error::new(code::BAD_ARGUMENT, format!("time zone \"{text}\" not recognized")))
    }

    /// As `parse`, but a bare offset is east of Greenwich, as in a timestamp.
    pub fn of_timestamp(text: &str) -> Result<Zone> {
        match signed_offset(text).filter(|_| text.starts_with(['+', '-'])) {
            Some(east) => Ok(Zone::Fixed(east)),
            None => Zone::parse(text),
        }
    }

    pub fn offset(self, instant: i64) -> i64 {
        match self {
            Zone::Fixed(east) => east,
            Zone::Named(tz) => {
                i64::from(tz.offset_from_utc_datetime(&naive(instant)).fix().local_minus_utc()) * SECOND
            }
        }
    }

    pub fn abbreviation(self, instant: i64) -> String {
        match self {
            Zone::Named(tz) => tz.offset_from_utc_datetime(&naive(instant)).to_string(),
            Zone::UTC => "UTC".into(),
            Zone::Fixed(east) => offset_text(east),
        }
    }

    pub fn local(self, instant: i64) -> i64 {
        if is_infinite(instant) { instant } else { instant.saturating_add(self.offset(instant)) }
    }

    /// A time that the clock shows twice is the later one. One that it skips has the offset from before the jump.
    pub fn instant(self, local: i64) -> i64 {
        if is_infinite(local) {
            return local;
        }

        let Zone::Named(tz) = self else { return local.saturating_sub(self.offset(0)) };
        let found = tz
            .offset_from_local_datetime(&naive(local))
            .latest()
            .map(|offset| i64::from(offset.fix().local_minus_utc()) * SECOND);
        local.saturating_sub(found.unwrap_or_else(|| self.offset(local.saturating_sub(DAY))))
    }

    /// Months and days are added on the zone's clock, and the rest to the instant.
    pub fn add(self, mut instant: i64, interval: Interval) -> Result<i64> {
        if is_infinite(instant) {
            return Ok(instant);
        }

        if interval.months != 0 {
            let local = self.local(instant);
            let months = Months::new(interval.months.unsigned_abs());
            let date = if interval.months < 0 {
                date_of(local)?.checked_sub_months(months)
            } else {
                date_of(local)?.checked_add_months(months)
            };
            instant = self.instant(start_of(date)? + local.rem_euclid(DAY));
        }

        if interval.days != 0 {
            instant = self.instant(checked(
                i128::from(self.local(instant)) + i128::from(interval.days) * i128::from(DAY),
            )?);
        }

        checked(i128::from(instant) + i128::from(interval.micros))
    }
}

/// `HH:MM[:SS[.fraction]]` in microseconds, with any number of hours.
pub fn clock(text: &str) -> Option<i64> {
    let mut parts = text.splitn(3, ':');
    let hours = parts.next()?.parse::<u32>().ok()?;
    let minutes = parts.next()?.parse::<u8>().ok()?;
    let seconds = parts.next().map_or(Some(0.0), |seconds| seconds.parse::<f64>().ok())?;

    let rest = (minutes < 60 && (0.0..=60.0).contains(&seconds))
        .then(|| i64::from(minutes) * MINUTE + (seconds * 1e6).round_ties_even() as i64)?;
    i64::from(hours).checked_mul(HOUR)?.checked_add(rest)
}

/// A time as it was written.
pub struct ParsedTime {
    /// Its local midnight.
    pub date: Option<i64>,
    pub clock: i64,
    pub zone: Option<Zone>,
}

fn date_in_words(text: &str) -> Option<NaiveDate> {
    let text = text.replace(',', "");
    let is_year_first = text.bytes().take_while(u8::is_ascii_digit).count() > 2;
    let forms = [
        if is_year_first { "%Y-%m-%d" } else { "%m-%d-%Y" },
        "%m/%d/%Y",
        "%Y/%m/%d",
        "%B %d %Y",
        "%d %B %Y",
        "%d-%B-%Y",
    ];
    let compact = (text.len() == 8).then(|| NaiveDate::parse_from_str(&text, "%Y%m%d").ok()).flatten();
    // A short year would be taken for one of the first century.
    let has_year = text.split(|character: char| !character.is_ascii_digit()).any(|digits| digits.len() >= 4);
    compact
        .or_else(|| forms.iter().find_map(|form| NaiveDate::parse_from_str(&text, form).ok()))
        .filter(|_| has_year)
}

/// Reads ISO 8601 with its usual variants, dates with a month's name, and `MM/DD/YYYY`.
pub fn parse(text: &str) -> Option<ParsedTime> {
    // The groups of `PARTS`.
    const DATE: usize = 1;
    const CLOCK: usize = 2;
    const AM_OR_PM: usize = 3;
    const ZONE: usize = 4;
    static PARTS: LazyLock<Option<Regex>> = LazyLock::new(|| {
        let clock = r"(?:(?:^|[ t]\s*)([0-9]{1,2}:[0-9]{1,2}(?::[0-9.]+)?)\s*(am\b|pm\b)?)?";
        Regex::new(&format!(r"(?i)^(?:(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? )?([0-9]{{4}}-[0-9]+-[0-9]+|[^:]*?[0-9]{{4}}(?:/[0-9]+/[0-9]+)?)?{clock}\s*([+-][0-9:]+|[a-z][a-z0-9/_+:-]*)?$")).ok()
    });

    let found = PARTS.as_ref()?.captures(Some(text.trim()).filter(|text| (1..200).contains(&text.len()))?)?;
    let group = |index| found.get(index).map(|matched| matched.as_str());

    let date = match group(DATE) {
        Some(date) => Some(start_of(date_in_words(date)).ok()?),
        // A zone alone is no time.
        None => group(CLOCK).map(|_| None)?,
    };

    let mut clock = group(CLOCK).map_or(Some(0), clock).filter(|clock| *clock <= DAY)?;
    if let Some(half) = group(AM_OR_PM) {
        clock = clock % (12 * HOUR) + if half.eq_ignore_ascii_case("pm") { 12 * HOUR } else { 0 };
    }

    let zone = group(ZONE).map(Zone::of_timestamp).transpose().ok()?;
    Some(ParsedTime { date, clock, zone })
}

/// At least `width` digits, with zeros in front.
fn write_digits(out: &mut String, number: i64, width: u32) {
    if number >= 10_i64.pow(width) {
        write_digits(out, number / 10_i64.pow(width), 1);
    }
    out.extend((0..width).rev().map(|place| char::from(b'0' + (number / 10_i64.pow(place) % 10) as u8)));
}

pub fn write_clock(out: &mut String, micros: i64) {
    for (before, number) in [("", micros / HOUR), (":", micros / MINUTE % 60), (":", micros / SECOND % 60)] {
        out.push_str(before);
        write_digits(out, number, 2);
    }
    if micros % SECOND != 0 {
        out.push('.');
        write_digits(out, micros % SECOND, 6);
        out.truncate(out.trim_end_matches('0').len());
    }
}

pub fn offset_text(east: i64) -> String {
    let mut text = String::from(if east < 0 { "-" } else { "+" });
    write_clock(&mut text, east.abs());
    text.truncate(text.trim_end_matches(":00").len());
    text
}

/// The date, then the clock if there is a `separator` for it, then `offset`.
pub fn write(out: &mut String, local: i64, separator: Option<char>, offset: Option<i64>) {
    let Ok(date) = date_of(local) else {
        return out.push_str(if local < 0 { "-infinity" } else { "infinity" });
    };

    let (is_common_era, year) = date.year_ce();
    for (before, number, width) in [("", year, 4), ("-", date.month(), 2), ("-", date.day(), 2)] {
        out.push_str(before);
        write_digits(out, number.into(), width);
    }

    if let Some(separator) = separator {
        out.push(separator);
        write_clock(out, local.rem_euclid(DAY));
    }

    match offset {
        Some(0) => out.push_str("+00"),
        Some(east) => drop(write!(out, "{}", offset_text(east))),
        None => {}
    }
    out.push_str(if is_common_era { "" } else { " BC" });
}

/// What `extract` reads and `date_trunc` cuts at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Unit {
    Microsecond,
    Millisecond,
    Second,
    Minute,
    Hour,
    Day,
    Week,
    Month,
    Quarter,
    Year,
    Decade,
    Century,
    Millennium,
    Dow,
    Isodow,
    Doy,
    Isoyear,
    Epoch,
    Timezone,
    TimezoneHour,
    TimezoneMinute,
}

impl Unit {
    pub fn parse(name: &str) -> Result<Unit> {
        Ok(match name.to_ascii_lowercase().trim_matches('\'').trim_end_matches('s') {
            "microsecond" => Unit::Microsecond,
            "millisecond" => Unit::Millisecond,
            "second" | "sec" => Unit::Second,
            "minute" | "min" => Unit::Minute,
            "hour" | "h" => Unit::Hour,
            "day" | "d" => Unit::Day,
            "week" | "w" => Unit::Week,
            "month" | "mon" => Unit::Month,
            "quarter" => Unit::Quarter,
            "year" | "y" => Unit::Year,
            "decade" => Unit::Decade,
            "century" => Unit::Century,
            "millennium" => Unit::Millennium,
            "dow" => Unit::Dow,
            "isodow" => Unit::Isodow,
            "doy" => Unit::Doy,
            "isoyear" => Unit::Isoyear,
            "epoch" => Unit::Epoch,
            "timezone" => Unit::Timezone,
            "timezone_hour" => Unit::TimezoneHour,
            "timezone_minute" => Unit::TimezoneMinute,
            _ => fail!(BAD_ARGUMENT, "unit \"{name}\" not recognized"),
        })
    }

    /// The decimals of what `of_instant` and `of_interval` return.
    pub fn scale(self) -> u8 {
        match self {
            Unit::Second | Unit::Epoch => 6,
            Unit::Millisecond => 3,
            _ => 0,
        }
    }

    /// `extract`: the part's digits, of which the last `scale` are decimals.
    pub fn of_instant(self, instant: i64, zone: Zone) -> Result<i64> {
        let local = zone.local(finite(instant)?);
        let year = || date_of(local).map(|date| i64::from(date.year()));
        let without_zero = |count: i64| count - i64::from(count <= 0);
        Ok(match self {
            Unit::Microsecond | Unit::Millisecond | Unit::Second => local.rem_euclid(MINUTE),
            Unit::Minute => local.rem_euclid(HOUR) / MINUTE,
            Unit::Hour => local.rem_euclid(DAY) / HOUR,
            Unit::Day => date_of(local)?.day().into(),
            Unit::Week => date_of(local)?.iso_week().week().into(),
            Unit::Month => date_of(local)?.month().into(),
            Unit::Quarter => date_of(local)?.quarter().into(),
            // There is no year 0: the one before 1 is -1.
            Unit::Year => without_zero(year()?),
            Unit::Decade => year()?.div_euclid(10),
            Unit::Century => without_zero((year()? + 99).div_euclid(100)),
            Unit::Millennium => without_zero((year()? + 999).div_euclid(1000)),
            // 1970 began on a Thursday.
            Unit::Dow => (local.div_euclid(DAY) + 4).rem_euclid(7),
            Unit::Isodow => (local.div_euclid(DAY) + 3).rem_euclid(7) + 1,
            Unit::Doy => date_of(local)?.ordinal().into(),
            Unit::Isoyear => date_of(local)?.iso_week().year().into(),
            Unit::Epoch => instant,
            Unit::Timezone => zone.offset(instant) / SECOND,
            Unit::TimezoneHour => zone.offset(instant) / HOUR,
            Unit::TimezoneMinute => zone.offset(instant) % HOUR / MINUTE,
        })
    }

    pub fn of_interval(self, interval: Interval) -> Result<i64> {
        let months = i64::from(interval.months);
        Ok(match self {
            Unit::Microsecond | Unit::Millisecond | Unit::Second => interval.micros % MINUTE,
            Unit::Minute => interval.micros % HOUR / MINUTE,
            Unit::Hour => interval.micros / HOUR,
            Unit::Day => interval.days.into(),
            Unit::Month => months % 12,
            Unit::Quarter => months % 12 / 3 + 1,
            Unit::Year => months / 12,
            Unit::Decade => months / 120,
            Unit::Century => months / 1_200,
            Unit::Millennium => months / 12_000,
            // `length` counts months of 30 days, but a whole year has 365.25 days: 126 hours more than 360.
            Unit::Epoch => checked(interval.length() + i128::from(months / 12) * i128::from(126 * HOUR))?,
            _ => fail!(UNSUPPORTED, "unit \"{self:?}\" not supported for type interval"),
        })
    }

    /// In microseconds, if that is always the same on a clock.
    pub fn length(self) -> Option<i64> {
        [1, 1_000, SECOND, MINUTE, HOUR, DAY].get(self as usize).copied()
    }

    /// `date_trunc`: the start of the unit that the instant is in, on the zone's clock.
    pub fn cut(self, instant: i64, zone: Zone) -> Result<i64> {
        if is_infinite(instant) {
            return Ok(instant);
        }

        let local = checked(zone.local(instant).into())?;
        if let Some(length) = self.length() {
            let past = local.rem_euclid(length);
            // Within a day the offset stays, so that the hour which a clock shows twice is two hours.
            return Ok(if self == Unit::Day { zone.instant(local - past) } else { instant - past });
        }

        let date = date_of(local)?;
        let (year, month) = match self {
            // Weeks begin on Monday, and 1970 began three days after one.
            Unit::Week => return Ok(zone.instant(local - (local + 3 * DAY).rem_euclid(7 * DAY))),
            Unit::Month => (date.year(), date.month()),
            Unit::Quarter => (date.year(), date.month0() / 3 * 3 + 1),
            Unit::Year => (date.year(), 1),
            Unit::Decade => (date.year() / 10 * 10, 1),
            Unit::Century => ((date.year() - 1) / 100 * 100 + 1, 1),
            Unit::Millennium => ((date.year() - 1) / 1000 * 1000 + 1, 1),
            _ => fail!(UNSUPPORTED, "date_trunc does not support the unit \"{self:?}\""),
        };
        Ok(zone.instant(start_of(NaiveDate::from_ymd_opt(year, month, 1))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_as_people_and_drivers_write_them() {
        let prague = Zone::parse("europe/prague").unwrap();
        for (given, utc) in [
            ("2026-07-01 12:00:00.25", "2026-07-01 10:00:00.25"),
            ("2026-07-01T12:00Z", "2026-07-01 12:00:00"),
            ("2026-07-01 +02", "2026-06-30 22:00:00"),
            ("2026-07-01 12:00:00-0330", "2026-07-01 15:30:00"),
            ("July 4, 2026 1:05 PM America/New_York", "2026-07-04 17:05:00"),
            ("7/4/2026", "2026-07-03 22:00:00"),
            ("20260704", "2026-07-03 22:00:00"),
            ("2026-03-29 02:30", "2026-03-29 01:30:00"),
            ("2026-10-25 02:30", "2026-10-25 01:30:00"),
        ] {
            let written = parse(given).expect(given);
            let mut out = String::new();
            write(
                &mut out,
                written.zone.unwrap_or(prague).instant(written.date.unwrap() + written.clock),
                Some(' '),
                None,
            );
            assert_eq!(out, utc, "{given}");
        }
        assert!(
            ["", "UTC", "2026-02-30", "2026-01-01 25:00", "1/2/03"].iter().all(|text| parse(text).is_none())
        );
    }
}
