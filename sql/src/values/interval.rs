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

impl Interval {
    pub fn new(months: i128, days: i128, micros: i128) -> Result<Interval> {
        let all = || {
            Some(Interval {
                months: months.try_into().ok()?,
                days: days.try_into().ok()?,
                micros: micros.try_into().ok()?,
            })
        };
        all().ok_or_else(out_of_range)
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
        let sum = |a: i64, b: i64| i128::from(a) + sign * i128::from(b);
        Interval::new(
            sum(self.months.into(), other.months.into()),
            sum(self.days.into(), other.days.into()),
            sum(self.micros, other.micros),
        )
    }

    /// Applies a product or a quotient to each part. Fractions of months and days go down into the next part.
    pub fn scaled(self, scale: impl Fn(f64) -> f64) -> Result<Interval> {
        let round = |v: f64| (v * 1e6).round_ties_even() / 1e6;
        let (months, days) = (scale(self.months.into()), scale(self.days.into()));
        let month_days = round(months.fract() * 30.0);
        let seconds = round((days.fract() + month_days.fract()) * 86_400.0);
        let whole_days = days.trunc() + month_days.trunc() + (seconds / 86_400.0).trunc();
        let micros = (scale(self.micros as f64) + seconds % 86_400.0 * 1e6).round_ties_even();
        Some(()).filter(|()| micros.is_finite()).ok_or_else(out_of_range)?;
        Interval::new(months as i128, whole_days as i128, micros as i128)
    }

    /// Reads `1 day 02:30`, `3 months ago`, `P1DT2H` and the like. A number without a unit is in `bare`.
    pub fn parse(text: &str, bare: &str) -> Result<Interval> {
        static PART: LazyLock<Option<Regex>> = LazyLock::new(|| {
            Regex::new(r"^[\s,@]*(?:(t)|([+-]?)\s*(?:([0-9]+:[0-9:.]+)|([0-9]+)-([0-9]+)|([0-9]*\.?[0-9]+(?:e[+-]?[0-9]+)?)\s*([a-z]*?)(t?[0-9]|[^a-z0-9]|$)))").ok()
        });
        let wrong =
            || Error::new(code::BAD_TIME, format!("invalid input syntax for type interval: \"{text}\""));
        let lower = Some(text).filter(|text| text.len() < 300).ok_or_else(wrong)?.trim().to_lowercase();
        let (is_iso, is_ago) = (lower.starts_with('p'), lower.ends_with("ago"));
        let mut rest = Some(lower.trim_start_matches('p').trim_end_matches("ago").trim_end())
            .filter(|r| !r.is_empty())
            .ok_or_else(wrong)?;
        let (mut sum, mut is_time) = (Interval::default(), !is_iso);
        while !rest.is_empty() {
            let found = PART.as_ref().and_then(|part| part.captures(rest)).ok_or_else(wrong)?;
            let group = |n| found.get(n).map(|m| m.as_str());
            let number = |n| group(n).and_then(|digits| digits.parse::<f64>().ok()).ok_or_else(wrong);
            rest = rest
                .get(found.get(8).map_or(found.get_match().end(), |after| after.start())..)
                .unwrap_or_default();
            let part = match (group(3), group(7)) {
                _ if group(1).is_some() => {
                    is_time = true;
                    continue;
                }
                (Some(clock), _) => {
                    Interval { micros: time::clock(clock).ok_or_else(wrong)?, ..Interval::default() }
                }
                (_, Some(name)) => {
                    let name = match name {
                        "" if rest.contains(':') => "day",
                        "" => bare,
                        "m" if !is_time => "month",
                        name => name,
                    };
                    let count = number(6)?;
                    unit(name).ok_or_else(wrong)?.scaled(|v| v * count)?
                }
                _ => Interval::new((number(4)? * 12.0 + number(5)?) as i128, 0, 0)?,
            };
            sum = sum.plus(part, if (group(2) == Some("-")) != is_ago { -1 } else { 1 })?;
        }
        Ok(sum)
    }
}

/// As under `IntervalStyle = postgres`.
impl fmt::Display for Interval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut parts, mut was_negative) = (Vec::new(), false);
        for (n, name) in [(self.months / 12, "year"), (self.months % 12, "mon"), (self.days, "day")] {
            if n != 0 {
                parts.push(format!(
                    "{}{n} {name}{}",
                    if was_negative && n > 0 { "+" } else { "" },
                    if n == 1 { "" } else { "s" }
                ));
                was_negative = n < 0;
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
