//! Parses dates (`YYYY-MM-DD`) and RFC 3339 timestamps; the zone may also be `+0100` or `+01`, and seconds may be missing.
//!
//! Invariants:
//! - Dates are proleptic Gregorian, in the years 0001 to 9999, also after conversion to UTC, because some readers fail on the
//!   whole column otherwise.
//! - There are no leap seconds.
//! - A fraction has 1 to 9 digits, as Rust, Go, Java and .NET write it, and is truncated to microseconds.
//!
//! Called by `slots`, `cast` and the decoders.

/// The value of a few ASCII digits; `None` if one is no digit.
fn number(text: &[u8]) -> Option<i64> {
    text.iter()
        .try_fold(0i64, |value, byte| byte.is_ascii_digit().then(|| value * 10 + i64::from(byte - b'0')))
}

fn is_leap(year: i64) -> bool {
    (year % 4 == 0 && year % 100 != 0) || year % 400 == 0
}

/// Parses `YYYY-MM-DD` into days since 1970-01-01.
pub fn date(text: &[u8]) -> Option<i32> {
    let &[y0, y1, y2, y3, b'-', m0, m1, b'-', d0, d1] = text else { return None };
    let year = number(&[y0, y1, y2, y3])?;
    let month = number(&[m0, m1])?;
    let day = number(&[d0, d1])?;

    let days_in_month = match month {
        2 if is_leap(year) => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        1..=12 => 31,
        _ => return None,
    };
    if year == 0 || !(1..=days_in_month).contains(&day) {
        return None;
    }

    // Howard Hinnant's `days_from_civil`. Years begin in March, so that a leap day comes last. An era of 400 years has
    // 146,097 days, and 1970 begins 719,468 days after 0000-03-01.
    let march_year = if month <= 2 { year - 1 } else { year };
    let era = march_year.div_euclid(400);
    let year_of_era = march_year.rem_euclid(400);
    let day_of_year = (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
    let days = era * 146_097 + day_of_era - 719_468;
    i32::try_from(days).ok()
}

/// The first second of year 1 and the last of year 9999.
const SECONDS: std::ops::RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;

/// Parses a date and time with a zone into microseconds since 1970 in UTC.
#[inline]
pub fn timestamp(text: &[u8]) -> Option<i64> {
    let (local_us, zone_text) = split_local_time(text)?;
    in_utc(local_us, zone_text)
}

/// Like `timestamp`, but with UTC for a missing zone and midnight for a missing time.
pub fn moment(text: &[u8]) -> Option<i64> {
    match split_local_time(text) {
        Some((local_us, [])) => Some(local_us),
        Some((local_us, zone_text)) => in_utc(local_us, zone_text),
        None => Some(i64::from(date(text)?) * 86_400_000_000),
    }
}

/// Converts a local time to UTC by the text of its zone; `None` if that is no zone, or outside the years 1 to 9999.
#[inline]
fn in_utc(local_us: i64, zone_text: &[u8]) -> Option<i64> {
    let utc_us = local_us - zone(zone_text)? * 1_000_000;
    SECONDS.contains(&utc_us.div_euclid(1_000_000)).then_some(utc_us)
}

/// The local time as written, ignoring the zone, in microseconds since 1970.
pub fn local(text: &[u8]) -> Option<i64> {
    let (local_us, zone_text) = split_local_time(text)?;
    (zone_text.is_empty() || zone(zone_text).is_some()).then_some(local_us)
}

/// Parses the date and time that `text` begins with into microseconds since 1970, and gives the text after them.
#[inline]
fn split_local_time(text: &[u8]) -> Option<(i64, &[u8])> {
    let (day, rest) = text.split_at_checked(10)?;
    let (&[b'T' | b't' | b' ', h0, h1, b':', m0, m1], mut rest) = rest.split_first_chunk::<6>()? else {
        return None;
    };
    let hour = number(&[h0, h1])?;
    let minute = number(&[m0, m1])?;

    // Java omits the seconds when they are zero.
    let mut second = 0;
    if let Some((&[b':', s0, s1], after_seconds)) = rest.split_first_chunk::<3>() {
        second = number(&[s0, s1])?;
        rest = after_seconds;
    }
    if hour > 23 || minute > 59 || second > 59 {
        return None;
    }

    let mut micros = 0;
    if let Some((b'.', after_point)) = rest.split_first() {
        let digit_count = after_point.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (digits, zone) = after_point.split_at_checked(digit_count)?;
        if !(1..=9).contains(&digit_count) {
            return None;
        }
        for place in 0..6 {
            micros = micros * 10 + digits.get(place).map_or(0, |digit| i64::from(digit - b'0'));
        }
        rest = zone;
    }

    let seconds = i64::from(date(day)?) * 86_400 + hour * 3_600 + minute * 60 + second;
    Some((seconds * 1_000_000 + micros, rest))
}

/// Parses `Z`, `+01:00`, `+0100` or `+01` into seconds east of UTC.
fn zone(text: &[u8]) -> Option<i64> {
    if matches!(text, [b'Z' | b'z']) {
        return Some(0);
    }

    let (&[sign @ (b'+' | b'-'), h0, h1], rest) = text.split_first_chunk::<3>()? else { return None };
    let hours = number(&[h0, h1])?;
    let minutes = match *rest {
        [] => 0,
        [b':', m0, m1] | [m0, m1] => number(&[m0, m1])?,
        _ => return None,
    };
    if hours > 23 || minutes > 59 {
        return None;
    }

    let seconds = hours * 3_600 + minutes * 60;
    Some(if sign == b'-' { -seconds } else { seconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_days() {
        for (text, days) in [
            ("1970-01-01", 0),
            ("1969-12-31", -1),
            ("2000-02-29", 11_016),
            ("2013-01-01", 15_706),
            ("0001-01-01", -719_162),
            ("9999-12-31", 2_932_896),
        ] {
            assert_eq!(date(text.as_bytes()), Some(days), "{text}");
        }
        for text in [
            "",
            "0000-01-01",
            "1900-02-29",
            "2013-13-01",
            "2013-00-01",
            "2013-01-00",
            "2013-1-1",
            "0000-01-01",
            "2013-01-01 ",
            "+013-01-01",
        ] {
            assert_eq!(date(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn times_are_microseconds_in_utc() {
        for (text, us) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1970-01-01T01:00:00+01:00", 0),
            ("1970-01-01 00:00:01.5-00:30", 1_801_500_000),
            ("2013-01-01t05:00:00.123456000z", 1_357_016_400_123_456),
            ("1969-12-31T23:59:59.999999Z", -1),
            ("1970-01-01T00:00:00.1234567Z", 123_456),
            ("1970-01-01T00:00:00.123456789+0000", 123_456),
            ("1970-01-01T01:00:00.1+01", 100_000),
            ("1970-01-01T00:01Z", 60_000_000),
        ] {
            assert_eq!(timestamp(text.as_bytes()), Some(us), "{text}");
        }
        for text in [
            "",
            "2013-01-01",
            "2013-01-01T05:00:00",
            "2013-01-01T24:00:00Z",
            "2013-01-01T05:00:00.Z",
            "2013-01-01T05:00:00.1234567890Z",
            "2013-01-01T05:00:00+100",
            "2013-01-01T05:Z",
            "ä013-01-01T05:00:00Z",
            "0001-01-01T00:00:00+01:00",
            "9999-12-31T23:59:59-01:00",
        ] {
            assert_eq!(timestamp(text.as_bytes()), None, "{text}");
        }
    }
}
