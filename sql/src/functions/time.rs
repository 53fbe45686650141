//! Functions and operators of dates, times and intervals.

use super::udf::room;
use super::{Call, Table, ok};
use crate::error::{Result, fail};
use crate::values::interval::Interval;
use crate::values::time::{self, DAY, HOUR, MINUTE, SECOND, Unit, Zone};
use crate::values::{Ty, Value, template};
use bigdecimal::BigDecimal;
use chrono::{Datelike, NaiveDate};

#[rustfmt::skip]
pub(super) const ALL: Table = &[
    ("+(date, int8) date", |c| ok(time::midnight(c.int(0).saturating_add(c.int(1)))? / DAY)),
    ("+(int8, date) date", |c| ok(time::midnight(c.int(0).saturating_add(c.int(1)))? / DAY)),
    ("-(date, date) int4", |c| ok(c.int(0) - c.int(1))),
    ("-(date, int8) date", |c| ok(time::midnight(c.int(0).saturating_sub(c.int(1)))? / DAY)),
    ("+(timestamptz|timestamp, interval) same", |c| ok(c.zone(0).add(c.int(0), c.interval(1))?)),
    ("-(timestamptz|timestamp, interval) same", |c| ok(c.zone(0).add(c.int(0), negative(c.interval(1))?)?)),
    ("+(date, interval) timestamp", |c| ok(Zone::UTC.add(time::midnight(c.int(0))?, c.interval(1))?)),
    ("-(date, interval) timestamp", |c| ok(Zone::UTC.add(time::midnight(c.int(0))?, negative(c.interval(1))?)?)),
    ("+(interval, timestamptz) timestamptz", |c| ok(c.zone(1).add(c.int(1), c.interval(0))?)),
    ("+(interval, timestamp) timestamp", |c| ok(c.zone(1).add(c.int(1), c.interval(0))?)),
    ("+(interval, date) timestamp", |c| ok(Zone::UTC.add(time::midnight(c.int(1))?, c.interval(0))?)),
    ("+(date, time) timestamp", |c| ok(time::midnight(c.int(0))? + c.int(1))),
    ("+(time, interval) time", |c| ok((c.int(0) + c.interval(1).micros % DAY).rem_euclid(DAY))),
    ("-(time, interval) time", |c| ok((c.int(0) - c.interval(1).micros % DAY).rem_euclid(DAY))),
    ("-(timestamptz, timestamptz) interval", difference),
    ("-(timestamp, timestamp) interval", difference),
    ("-(timestamp, date) interval", |c| ok(Interval::of_micros(i128::from(c.int(0)) - i128::from(time::midnight(c.int(1))?))?)),
    ("-(date, timestamp) interval", |c| ok(Interval::of_micros(i128::from(time::midnight(c.int(0))?) - i128::from(c.int(1)))?)),
    ("-(time, time) interval", difference),
    ("+(interval, interval) interval", |c| ok(c.interval(0).plus(c.interval(1), 1)?)),
    ("-(interval, interval) interval", |c| ok(c.interval(0).plus(c.interval(1), -1)?)),
    ("-(interval) interval", |c| ok(negative(c.interval(0))?)),
    ("*(interval, float8) interval", |c| ok(c.interval(0).scaled(|v| v * c.float(1))?)),
    ("*(float8, interval) interval", |c| ok(c.interval(1).scaled(|v| v * c.float(0))?)),
    ("/(interval, float8) interval", |c| if c.float(1) == 0.0 { fail!(DIVISION_BY_ZERO, "division by zero") } else { ok(c.interval(0).scaled(|v| v / c.float(1))?) }),
    ("now|current_timestamp|transaction_timestamp|statement_timestamp(int4?) timestamptz", |c| ok(c.env.clock.now)),
    ("clock_timestamp() timestamptz volatile", |_| ok(crate::clock::now_micros())),
    ("localtimestamp(int4?) timestamp", |c| ok(local_now(c))),
    ("current_date() date", |c| ok(local_now(c).div_euclid(DAY))),
    ("localtime|current_time(int4?) time", |c| ok(local_now(c).rem_euclid(DAY))),
    ("date_trunc(text, timestamptz, text?) timestamptz", |c| ok(unit(c)?.cut(c.int(1), c.value(2).text().map_or(Ok(c.zone(1)), Zone::parse)?)?)),
    ("date_trunc(text, timestamp) timestamp", |c| ok(unit(c)?.cut(c.int(1), Zone::UTC)?)),
    ("date_trunc(text, interval) interval", |c| match (unit(c)?.length(), c.interval(1)) {
        (Some(DAY), v) => ok(Interval { micros: 0, ..v }),
        (Some(length), v) => ok(Interval { micros: v.micros - v.micros % length, ..v }),
        (None, _) => fail!(UNSUPPORTED, "date_trunc of an interval to more than a day is not supported"),
    }),
    ("extract(text, timestamptz) numeric", extract),
    ("extract(text, timestamp) numeric", extract),
    ("extract(text, date) numeric", extract),
    ("extract(text, time) numeric", extract),
    ("extract(text, interval) numeric", extract),
    ("date_part(text, timestamptz) float8", date_part),
    ("date_part(text, timestamp) float8", date_part),
    ("date_part(text, date) float8", date_part),
    ("date_part(text, time) float8", date_part),
    ("date_part(text, interval) float8", date_part),
    ("date_bin(interval, timestamptz, timestamptz) timestamptz", date_bin),
    ("date_bin(interval, timestamp, timestamp) timestamp", date_bin),
    ("timezone(text, timestamptz) timestamp", |c| ok(zone_named(c.text(0))?.local(c.int(1)))),
    ("timezone(text, timestamp) timestamptz", |c| ok(zone_named(c.text(0))?.instant(c.int(1)))),
    ("timezone(interval, timestamptz) timestamp", |c| ok(Zone::Fixed(c.interval(0).micros).local(c.int(1)))),
    ("to_timestamp(float8) timestamptz", |c| ok(time::checked((c.float(0) * 1e6).round_ties_even() as i128)?)),
    ("to_timestamp(text, text) timestamptz", |c| template::parse_time(c.text(0), c.text(1)).map(|(local, zone)| zone.unwrap_or(c.env.clock.zone).instant(local).into())),
    ("to_date(text, text) date", |c| ok(template::parse_time(c.text(0), c.text(1))?.0.div_euclid(DAY))),
    ("to_char(timestamptz|timestamp|time, text) text", |c| ok(template::of_time(c.int(0), (c.ty(0) == Ty::Timestamptz).then(|| c.zone(0)), c.text(1))?)),
    ("make_date(int4, int4, int4) date", |c| ok(made(c)? / DAY)),
    ("make_time(int4, int4, float8) time", |c| ok(clock(c, 0)?)),
    ("make_timestamp(int4, int4, int4, int4, int4, float8) timestamp", |c| ok(made(c)? + clock(c, 3)?)),
    ("make_timestamptz(int4, int4, int4, int4, int4, float8, text?) timestamptz", |c| {
        ok(c.value(6).text().map_or(Ok(c.env.clock.zone), Zone::parse)?.instant(made(c)? + clock(c, 3)?))
    }),
    ("make_interval(int8?, int8?, int8?, int8?, int8?, int8?, float8?) interval", |c| {
        let n = |n| i128::from(c.int(n));
        ok(Interval::new(12 * n(0) + n(1), 7 * n(2) + n(3), (n(4) * 60 + n(5)) * i128::from(MINUTE) + i128::from((c.float(6) * 1e6).round() as i64))?)
    }),
    ("age(timestamptz, timestamptz) interval", |c| age(c.zone(0).local(c.int(0)), c.zone(1).local(c.int(1)))),
    ("age(timestamp, timestamp) interval", |c| age(c.int(0), c.int(1))),
    ("age(timestamptz|timestamp) interval", |c| age(local_now(c) - local_now(c).rem_euclid(DAY), c.zone(0).local(c.int(0)))),
    ("justify_hours(interval) interval", |c| {
        let v = c.interval(0);
        ok(Interval { months: v.months, ..Interval::of_micros(Interval { months: 0, ..v }.length())? })
    }),
    ("justify_interval(interval) interval", |c| Interval::of_micros(c.interval(0).length()).map(|v| Interval { months: v.days / 30, days: v.days % 30, ..v }.into())),
    ("isfinite(timestamptz|timestamp|date|interval) bool", |_| ok(true)),
    ("generate_series(timestamptz, timestamptz, interval) timestamptz[] set", series),
    ("generate_series(timestamp, timestamp, interval) timestamp[] set", series),
];

fn negative(v: Interval) -> Result<Interval> {
    Interval::default().plus(v, -1)
}

fn difference(c: &Call<'_>) -> Result<Value<'static>> {
    ok(Interval::of_micros(i128::from(c.int(0)) - i128::from(c.int(1)))?)
}

fn local_now(c: &Call<'_>) -> i64 {
    c.env.clock.zone.local(c.env.clock.now)
}

fn unit(c: &Call<'_>) -> Result<Unit> {
    Unit::parse(c.text(0))
}

/// The last zone is kept, because finding one compares hundreds of names.
fn zone_named(name: &str) -> Result<Zone> {
    thread_local!(static LAST: std::cell::RefCell<(String, Zone)> = ("UTC".to_string(), Zone::UTC).into());
    LAST.with_borrow_mut(|last| {
        if last.0 != name {
            *last = (name.into(), Zone::parse(name)?);
        }
        Ok(last.1)
    })
}

/// The digits of a part, and their scale.
fn part(c: &Call<'_>) -> Result<(i64, u8)> {
    let unit = unit(c)?;
    let digits = match c.ty(1) {
        Ty::Interval => unit.of_interval(c.interval(1))?,
        Ty::Date => unit.of_instant(time::midnight(c.int(1))?, Zone::UTC)?,
        _ => unit.of_instant(c.int(1), c.zone(1))?,
    };
    Ok((digits, unit.scale()))
}

fn extract(c: &Call<'_>) -> Result<Value<'static>> {
    part(c).map(|(digits, scale)| BigDecimal::new(digits.into(), scale.into()).into())
}

fn date_part(c: &Call<'_>) -> Result<Value<'static>> {
    part(c).map(|(digits, scale)| (digits as f64 / 10_f64.powi(scale.into())).into())
}

fn date_bin(c: &Call<'_>) -> Result<Value<'static>> {
    let (stride, v) = (c.interval(0), i128::from(c.int(1)));
    if stride.months != 0 || stride.length() <= 0 {
        fail!(BAD_ARGUMENT, "the stride must be above zero, and have no months or years");
    }
    ok(time::checked(v - (v - i128::from(c.int(2))).rem_euclid(stride.length()))?)
}

fn made(c: &Call<'_>) -> Result<i64> {
    time::start_of(NaiveDate::from_ymd_opt(c.int(0) as i32, c.int(1) as u32, c.int(2) as u32))
}

fn clock(c: &Call<'_>, first: usize) -> Result<i64> {
    let (hour, minute, second) = (c.int(first), c.int(first + 1), c.float(first + 2));
    if !(0..24).contains(&hour) || !(0..60).contains(&minute) || !(0.0..=60.0).contains(&second) {
        fail!(TIME_OUT_OF_RANGE, "time field value out of range");
    }
    Ok(hour * HOUR + minute * MINUTE + (second * SECOND as f64).round() as i64)
}

/// Of two local times. A borrowed month has the days of the earlier time's month.
fn age(a: i64, b: i64) -> Result<Value<'static>> {
    let (late, early) = (a.max(b), a.min(b));
    let (to, from, micros) =
        (time::date_of(late)?, time::date_of(early)?, late.rem_euclid(DAY) - early.rem_euclid(DAY));
    let days = to.day() as i32 - from.day() as i32 - i32::from(micros < 0);
    let months =
        (to.year() - from.year()) * 12 + to.month() as i32 - from.month() as i32 - i32::from(days < 0);
    let v = Interval {
        months,
        days: days.rem_euclid(if days < 0 { from.num_days_in_month().into() } else { 31 }),
        micros: micros.rem_euclid(DAY),
    };
    ok(if a < b { negative(v)? } else { v })
}

fn series(c: &Call<'_>) -> Result<Value<'static>> {
    let (mut v, step, mut all) = (c.int(0), c.interval(2), Vec::new());
    if step.length() == 0 {
        fail!(BAD_ARGUMENT, "step size cannot equal zero");
    }
    while if step.length() > 0 { v <= c.int(1) } else { v >= c.int(1) } {
        all.push(Value::Int(v));
        room(all.len() * size_of::<Value>())?;
        v = c.zone(0).add(v, step)?;
    }
    ok(all)
}
