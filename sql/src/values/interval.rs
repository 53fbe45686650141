//! PostgreSQL's interval: months, days and microseconds, each counted apart.

use super::time::{self, DAY, HOUR, MINUTE, SECOND};
use crate::error::{Error, Result, code};
use regex::Regex;
use std::fmt;
use std::sync::LazyLock;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Interval {
    pub months: i32,
    pub days: i32,
    pub micros: i64,
}

fn out_of_range() -> Error {
    Error::new(code::TIME_OUT_OF_RANGE, "interval out of range")
}

/// One of a unit, by any of its names.
fn unit(name: &str) -> Option<Interval> {
    let (months, days, micros) = match if name.len() > 2 { name.trim_end_matches('s') } else { name } {
        "us" | "usec" | "microsecond" => (0, 0, 1),
        "ms" | "msec" | "millisecond" => (0, 0, 1_000),
        "s" | "sec" | "second" => (0, 0, SECOND),
        "m" | "min" | "minute" => (0, 0, MINUTE),
        "h" | "hr" | "hour" => (0, 0, HOUR),
        "d" | "day" => (0, 1, 0),
        "w" | "week" => (0, 7, 0),
        "mon" | "month" => (1, 0, 0),
        "y" | "yr" | "year" => (12, 0, 0),
        "decade" => (120, 0, 0),
        "century" | "centurie" => (1_200, 0, 0),
        "millennium" | "millennia" => (12_000, 0, 0),
        _ => return None,
    };
    Some(Interval { months, days, micros })
}

/// ISO 8601 also has forms without units, `P0001-02-03T04:05:06` and `P00010203T040506`. This gives them theirs.
fn with_iso_units(lower: &str) -> Option<String> {
    let rest = lower.strip_prefix('p')?;
    let (date, clock) = rest.split_once('t').unwrap_or((rest, ""));

    let with_units = |text: &str, separator: char, packed_length: usize, units: &str| -> Option<String> {
        if text.is_empty()
            || !text.chars().all(|character| character.is_ascii_digit() || character == separator)
        {
            return Some(text.into());
        }
        let parts = if text.len() == packed_length && !text.contains(separator) {
            let (first, others) = text.split_at(packed_length - 4);
            vec![first, others.get(..2)?, others.get(2..)?]
        } else {
            text.splitn(3, separator).collect()
        };
        Some(parts.iter().zip(units.chars()).map(|(count, unit)| format!("{count}{unit} ")).collect())
    };
    Some(format!("p{} t{}", with_units(date, '-', 8, "ymd")?, with_units(clock, ':', 6, "hms")?))
}

impl Interval {
    pub fn new(months: i128, days: i128, micros: i128) -> Result<Interval> {
        let narrowed = || {
            Some(Interval {
                months: months.try_into().ok()?,
                days: days.try_into().ok()?,
                micros: micros.try_into().ok()?,
            })
        };
        narrowed().ok_or_else(out_of_range)
    }

    /// In microseconds, with months of 30 days. Intervals are compared by this.
    pub fn length(self) -> i128 {
        (i128::from(self.months) * 30 + i128::from(self.days)) * i128::from(DAY) + i128::from(self.micros)
    }

    /// As days and less than a day.
    pub fn of_micros(micros: i128) -> Result<Interval> {
        Interval::new(0, micros / i128::from(DAY), micros % i128::from(DAY))
    }

    /// `sign` is 1 or -1.
    pub fn plus(self, other: Interval, sign: i128) -> Result<Interval> {
        let sum = |left: i64, right: i64| i128::from(left) + sign * i128::from(right);
        Interval::new(
            sum(self.months.into(), other.months.into()),
            sum(self.days.into(), other.days.into()),
            sum(self.micros, other.micros),
        )
    }

    /// Applies a product or a quotient to each part. Fractions of months and days go down into the next part.
    pub fn scaled(self, scale: impl Fn(f64) -> f64) -> Result<Interval> {
        let round = |amount: f64| (amount * 1e6).round_ties_even() / 1e6;
        let months = scale(self.months.into());
        let days = scale(self.days.into());
        let month_days = round(months.fract() * 30.0);
        let seconds = round((days.fract() + month_days.fract()) * 86_400.0);
        let whole_days = days.trunc() + month_days.trunc() + (seconds / 86_400.0).trunc();
        let micros = (scale(self.micros as f64) + seconds % 86_400.0 * 1e6).round_ties_even();
        if !micros.is_finite() {
            return Err(out_of_range());
        }

        Interval::new(months as i128, whole_days as i128, micros as i128)
    }

    /// Reads `1 day 02:30`, `3 months ago`, `P1DT2H` and the like. A number without a unit is in `default_unit`.
    pub fn parse(text: &str, default_unit: &str) -> Result<Interval> {
        // The groups of `PART`.
        const ISO_T: usize = 1;
        const SIGN: usize = 2;
        const CLOCK: usize = 3;
        const YEARS: usize = 4;
        const MONTHS: usize = 5;
        const COUNT: usize = 6;
        const UNIT: usize = 7;
        // Stands in for a look-ahead, which `regex` lacks, so it belongs to the next part.
        const AFTER_UNIT: usize = 8;
        static PART: LazyLock<Option<Regex>> = LazyLock::new(|| {
            Regex::new(r"^[\s,@]*(?:(t)|([+-]?)\s*(?:([0-9]+:[0-9:.]+)|([0-9]+)-([0-9]+)|([0-9]*\.?[0-9]+(?:e[+-]?[0-9]+)?)\s*([a-z]*?)(t?[0-9]|[^a-z0-9]|$)))").ok()
        });

        let invalid =
            || Error::new(code::BAD_TIME, format!("invalid input syntax for type interval: \"{text}\""));
        let lower = Some(text).filter(|text| text.len() < 300).ok_or_else(invalid)?.trim().to_lowercase();
        let lower = with_iso_units(&lower).unwrap_or(lower);
        let is_iso = lower.starts_with('p');
        let is_ago = lower.ends_with("ago");
        let mut rest = Some(lower.trim_start_matches('p').trim_end_matches("ago").trim_end())
            .filter(|rest| !rest.is_empty())
            .ok_or_else(invalid)?;

        let mut sum = Interval::default();
        let mut is_time = !is_iso;
        while !rest.is_empty() {
            let found = PART.as_ref().and_then(|part| part.captures(rest)).ok_or_else(invalid)?;
            let group = |index| found.get(index).map(|matched| matched.as_str());
            let number =
                |index| group(index).and_then(|digits| digits.parse::<f64>().ok()).ok_or_else(invalid);
            rest = rest
                .get(found.get(AFTER_UNIT).map_or(found.get_match().end(), |after| after.start())..)
                .unwrap_or_default();

            let part = match (group(CLOCK), group(UNIT)) {
                _ if group(ISO_T).is_some() => {
                    is_time = true;
                    continue;
                }
                (Some(clock), _) => {
                    Interval { micros: time::clock(clock).ok_or_else(invalid)?, ..Interval::default() }
                }
                (_, Some(name)) => {
                    let name = match name {
                        "" if rest.contains(':') => "day",
                        "" => default_unit,
                        // In ISO 8601, M is months before the T and minutes after it.
                        "m" if !is_time => "month",
                        name => name,
                    };
                    let count = number(COUNT)?;
                    match unit(name).ok_or_else(invalid)? {
                        // A fraction of a year becomes whole months.
                        years if years.months > 1 => {
                            years.scaled(|amount| (amount * count).round_ties_even())?
                        }
                        other => other.scaled(|amount| amount * count)?,
                    }
                }
                _ => Interval::new((number(YEARS)? * 12.0 + number(MONTHS)?) as i128, 0, 0)?,
            };
            sum = sum.plus(part, if (group(SIGN) == Some("-")) != is_ago { -1 } else { 1 })?;
        }
        Ok(sum)
    }
}

/// As under `IntervalStyle = postgres`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // A positive part after a negative one shows its sign.
        let mut parts = Vec::new();
        let mut was_negative = false;
        for (count, name) in [(self.months / 12, "year"), (self.months % 12, "mon"), (self.days, "day")] {
            if count != 0 {
                parts.push(format!(
                    "{}{count} {name}{}",
                    if was_negative && count > 0 { "+" } else { "" },
                    if count == 1 { "" } else { "s" }
                ));
                was_negative = count < 0;
            }
        }

        if self.micros != 0 || parts.is_empty() {
            let mut clock = String::from(if self.micros < 0 {
                "-"
            } else if was_negative {
                "+"
            } else {
                ""
            });
            time::write_clock(&mut clock, self.micros.saturating_abs());
            parts.push(clock);
        }
        f.write_str(&parts.join(" "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_as_people_and_drivers_write_them() {
        for (given, shown) in [
            ("1 year 2 mons 3 days 04:05:06.5", "1 year 2 mons 3 days 04:05:06.5"),
            ("P1Y2M3DT4H5M6S", "1 year 2 mons 3 days 04:05:06"),
            ("1h30m", "01:30:00"),
            ("1.5 Months", "1 mon 15 days"),
            ("-1 day +2 hours", "-1 days +02:00:00"),
            ("3 weeks ago", "-21 days"),
            ("2 12:00", "2 days 12:00:00"),
            ("90", "00:01:30"),
        ] {
            assert_eq!(Interval::parse(given, "second").unwrap().to_string(), shown);
        }
        assert!(
            ["", "soon", "1 parsec", "1e99 days"].iter().all(|text| Interval::parse(text, "second").is_err())
        );
    }
}
