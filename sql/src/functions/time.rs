//! Functions and operators of dates, times and intervals.
//!
//! Each entry is `name|alias(arguments) result` and the rule for one row. `?` marks an optional argument, and the result `same`
//! has the first argument's type. `call.int(n)` reads a date as days since 1970, a timestamp as microseconds since 1970, and a
//! time as microseconds since midnight. `call.zone(n)` is the session's zone for a `timestamptz`, and else UTC. A zone's
//! `local` turns an instant into the time on its clock, and `instant` turns that back.
//!
//! An omitted number reads as 0, and with `set` each element of the result is a row. `time::midnight` turns days into
//! microseconds; like `time::checked`, it fails beyond the calendar. `a.plus(b, -1)` is `a - b`. An interval's `length`
//! is in microseconds, with months of 30 days, and `Interval::of_micros` splits microseconds into days and the rest.

use super::udf::check_result_size;
use super::{Call, FunctionTable, ok};
use crate::error::{Result, fail};
use crate::values::interval::Interval;
use crate::values::time::{self, DAY, HOUR, MINUTE, SECOND, Unit, Zone};
use crate::values::{Ty, Value, template};
use bigdecimal::BigDecimal;
use chrono::{Datelike, NaiveDate};

pub(super) const ALL: FunctionTable = &[
    ("+(date, int8) date", |call| days_later(call.int(0), call.int(1).into())),
    ("+(int8, date) date", |call| days_later(call.int(1), call.int(0).into())),
    ("-(date, date) int4", |call| {
        if [0, 1].into_iter().any(|index| time::is_infinite_date(call.int(index))) {
            fail!(TIME_OUT_OF_RANGE, "cannot subtract infinite dates");
        }
        ok(call.int(0) - call.int(1))
    }),
    ("-(date, int8) date", |call| days_later(call.int(0), -i128::from(call.int(1)))),
    ("+(timestamptz|timestamp, interval) same", |call| {
        ok(call.zone(0).add(call.int(0), call.interval(1))?)
    }),
    ("-(timestamptz|timestamp, interval) same", |call| {
        ok(call.zone(0).add(call.int(0), negative(call.interval(1))?)?)
    }),
    (
        "+(date, interval) timestamp",
        |call| ok(Zone::UTC.add(time::midnight(call.int(0))?, call.interval(1))?),
    ),
    ("-(date, interval) timestamp", |call| {
        ok(Zone::UTC.add(time::midnight(call.int(0))?, negative(call.interval(1))?)?)
    }),
    ("+(interval, timestamptz) timestamptz", |call| ok(call.zone(1).add(call.int(1), call.interval(0))?)),
    ("+(interval, timestamp) timestamp", |call| ok(call.zone(1).add(call.int(1), call.interval(0))?)),
    (
        "+(interval, date) timestamp",
        |call| ok(Zone::UTC.add(time::midnight(call.int(1))?, call.interval(0))?),
    ),
    ("+(date, time) timestamp", |call| {
        ok(Zone::UTC.add(time::midnight(call.int(0))?, Interval::of_micros(call.int(1).into())?)?)
    }),
    ("+(time, interval) time", |call| ok((call.int(0) + call.interval(1).micros % DAY).rem_euclid(DAY))),
    ("-(time, interval) time", |call| ok((call.int(0) - call.interval(1).micros % DAY).rem_euclid(DAY))),
    ("-(timestamptz, timestamptz) interval", difference),
    ("-(timestamp, timestamp) interval", difference),
    ("-(timestamp, date) interval", difference),
    ("-(date, timestamp) interval", difference),
    ("-(time, time) interval", difference),
    ("+(interval, interval) interval", |call| ok(call.interval(0).plus(call.interval(1), 1)?)),
    ("-(interval, interval) interval", |call| ok(call.interval(0).plus(call.interval(1), -1)?)),
    ("-(interval) interval", |call| ok(negative(call.interval(0))?)),
    ("*(interval, float8) interval", |call| ok(call.interval(0).scaled(|amount| amount * call.float(1))?)),
    ("*(float8, interval) interval", |call| ok(call.interval(1).scaled(|amount| amount * call.float(0))?)),
    ("/(interval, float8) interval", |call| {
        if call.float(1) == 0.0 {
            fail!(DIVISION_BY_ZERO, "division by zero")
        } else {
            ok(call.interval(0).scaled(|amount| amount / call.float(1))?)
        }
    }),
    ("now|current_timestamp|transaction_timestamp|statement_timestamp(int4?) timestamptz clock", |call| {
        now_as(call, call.env.clock.now, Ty::Timestamptz)
    }),
    ("clock_timestamp() timestamptz volatile clock", |_| ok(crate::clock::now_micros())),
    ("localtimestamp(int4?) timestamp clock", |call| now_as(call, local_now(call), Ty::Timestamp)),
    ("current_date() date clock", |call| ok(local_now(call).div_euclid(DAY))),
    ("localtime|current_time(int4?) time clock", |call| {
        now_as(call, local_now(call).rem_euclid(DAY), Ty::Time)
    }),
    // The planner makes casts such as `::timestamp(0)` of this.
    ("with precision(timestamptz|timestamp|time, int8) same", |call| {
        ok(with_precision(call.int(0), call.ty(0), call.int(1))?)
    }),
    ("date_trunc(text, timestamptz, text?) timestamptz", |call| {
        ok(unit(call)?.cut(call.int(1), call.value(2).text().map_or(Ok(call.zone(1)), Zone::parse)?)?)
    }),
    ("date_trunc(text, timestamp) timestamp", |call| ok(unit(call)?.cut(call.int(1), Zone::UTC)?)),
    ("date_trunc(text, interval) interval", |call| match (unit(call)?.length(), call.interval(1)) {
        (Some(DAY), interval) => ok(Interval { micros: 0, ..interval }),
        (Some(length), interval) => {
            ok(Interval { micros: interval.micros - interval.micros % length, ..interval })
        }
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
    ("timezone(text, timestamptz) timestamp", |call| ok(zone_named(call.text(0))?.local(call.int(1)))),
    ("timezone(text, timestamp) timestamptz", |call| ok(zone_named(call.text(0))?.instant(call.int(1)))),
    ("timezone(interval, timestamptz) timestamp", |call| {
        ok(Zone::Fixed(call.interval(0).micros).local(call.int(1)))
    }),
    ("to_timestamp(float8) timestamptz", |call| {
        ok(time::checked((call.float(0) * 1e6).round_ties_even() as i128)?)
    }),
    ("to_timestamp(text, text) timestamptz", |call| {
        template::parse_time(call.text(0), call.text(1))
            .map(|(local, zone)| zone.unwrap_or(call.env.clock.zone).instant(local).into())
    }),
    ("to_date(text, text) date", |call| {
        ok(template::parse_time(call.text(0), call.text(1))?.0.div_euclid(DAY))
    }),
    ("to_char(timestamptz|timestamp|time, text) text", |call| {
        if time::is_infinite(call.int(0)) || call.text(1).is_empty() {
            return Ok(Value::Null);
        }
        ok(template::of_time(
            call.int(0),
            (call.ty(0) == Ty::Timestamptz).then(|| call.zone(0)),
            call.text(1),
        )?)
    }),
    ("to_char(interval, text) text", |call| ok(template::of_interval(call.interval(0), call.text(1))?)),
    ("make_date(int4, int4, int4) date", |call| ok(make_date(call)? / DAY)),
    ("make_time(int4, int4, float8) time", |call| ok(make_time(call, 0)?)),
    ("make_timestamp(int4, int4, int4, int4, int4, float8) timestamp", |call| {
        ok(make_date(call)? + make_time(call, 3)?)
    }),
    ("make_timestamptz(int4, int4, int4, int4, int4, float8, text?) timestamptz", |call| {
        ok(call
            .value(6)
            .text()
            .map_or(Ok(call.env.clock.zone), Zone::of_timestamp)?
            .instant(make_date(call)? + make_time(call, 3)?))
    }),
    ("make_interval(int8?, int8?, int8?, int8?, int8?, int8?, float8?) interval", |call| {
        let [years, months, weeks, days, hours, minutes] =
            std::array::from_fn(|index| i128::from(call.int(index)));
        let micros =
            (hours * 60 + minutes) * i128::from(MINUTE) + i128::from((call.float(6) * 1e6).round() as i64);
        ok(Interval::new(12 * years + months, 7 * weeks + days, micros)?)
    }),
    ("age(timestamptz, timestamptz) interval", |call| {
        age(call.zone(0).local(call.int(0)), call.zone(1).local(call.int(1)))
    }),
    ("age(timestamp, timestamp) interval", |call| age(call.int(0), call.int(1))),
    ("age(timestamptz|timestamp) interval clock", |call| {
        age(local_now(call) - local_now(call).rem_euclid(DAY), call.zone(0).local(call.int(0)))
    }),
    ("justify_hours(interval) interval", |call| {
        let interval = call.interval(0);
        ok(Interval {
            months: interval.months,
            ..Interval::of_micros(Interval { months: 0, ..interval }.length())?
        })
    }),
    ("justify_interval(interval) interval", |call| {
        Interval::of_micros(call.interval(0).length()).map(|interval| {
            Interval { months: interval.days / 30, days: interval.days % 30, ..interval }.into()
        })
    }),
    ("isfinite(timestamptz|timestamp|date|interval) bool", |call| {
        ok(!time::is_infinite(micros_of(call, 0)?))
    }),
    ("generate_series(timestamptz, timestamptz, interval) timestamptz[] set", series),
    ("generate_series(timestamp, timestamp, interval) timestamp[] set", series),
];

fn negative(interval: Interval) -> Result<Interval> {
    Interval::default().plus(interval, -1)
}

fn difference(call: &Call<'_>) -> Result<Value<'static>> {
    let [end, start] = [0, 1].map(|index| micros_of(call, index).and_then(time::finite).map(i128::from));
    ok(Interval::of_micros(end? - start?)?)
}

/// An argument that is a time, or the midnight of one that is a date.
fn micros_of(call: &Call<'_>, index: usize) -> Result<i64> {
    if call.ty(index) == Ty::Date { time::midnight(call.int(index)) } else { Ok(call.int(index)) }
}

fn days_later(date: i64, days: i128) -> Result<Value<'static>> {
    if time::is_infinite_date(date) {
        return ok(date);
    }
    ok(time::checked((i128::from(date) + days) * i128::from(DAY))? / DAY)
}

/// A time with so many decimals of a second. A half goes away from the year 2000, from which PostgreSQL counts.
fn with_precision(micros: i64, ty: Ty, decimals: i64) -> Result<i64> {
    const YEAR_2000: i64 = 10_957 * DAY;
    let unit = 10_i64.pow(6 - decimals.clamp(0, 6) as u32);
    if time::is_infinite(micros) {
        return Ok(micros);
    }

    let half = if ty != Ty::Time && micros < YEAR_2000 { (unit - 1) / 2 } else { unit / 2 };
    Ok((time::checked(micros.into())? + half).div_euclid(unit) * unit)
}

/// The present, with as many decimals as the first argument says.
fn now_as(call: &Call<'_>, micros: i64, ty: Ty) -> Result<Value<'static>> {
    ok(with_precision(micros, ty, call.value(0).int().unwrap_or(6))?)
}

/// When the statement began, on the clock of the session's zone.
fn local_now(call: &Call<'_>) -> i64 {
    call.env.clock.zone.local(call.env.clock.now)
}

fn unit(call: &Call<'_>) -> Result<Unit> {
    Unit::parse(call.text(0))
}

/// The last zone is kept, because finding one compares hundreds of names.
fn zone_named(name: &str) -> Result<Zone> {
    thread_local!(static LAST: std::cell::RefCell<(String, Zone)> = ("UTC".to_string(), Zone::UTC).into());
    LAST.with_borrow_mut(|(last_name, zone)| {
        if last_name != name {
            *zone = Zone::parse(name)?;
            *last_name = name.into();
        }
        Ok(*zone)
    })
}

/// For `extract(unit, time)`: the part's digits as an integer, and how many of them are decimals.
fn part(call: &Call<'_>) -> Result<(i64, u8)> {
    let unit = unit(call)?;
    let digits = match call.ty(1) {
        Ty::Interval => unit.of_interval(call.interval(1))?,
        Ty::Date => unit.of_instant(time::midnight(call.int(1))?, Zone::UTC)?,
        _ => unit.of_instant(call.int(1), call.zone(1))?,
    };
    Ok((digits, unit.scale()))
}

fn extract(call: &Call<'_>) -> Result<Value<'static>> {
    part(call).map(|(digits, scale)| BigDecimal::new(digits.into(), scale.into()).into())
}

fn date_part(call: &Call<'_>) -> Result<Value<'static>> {
    part(call).map(|(digits, scale)| (digits as f64 / 10_f64.powi(scale.into())).into())
}

/// `date_bin(stride, instant, origin)`: the start of the stride that the instant is in.
fn date_bin(call: &Call<'_>) -> Result<Value<'static>> {
    if time::is_infinite(call.int(1)) {
        return ok(call.int(1));
    }

    let stride = call.interval(0);
    let instant = i128::from(call.int(1));
    if stride.months != 0 || stride.length() <= 0 {
        fail!(BAD_ARGUMENT, "the stride must be above zero, and have no months or years");
    }
    ok(time::checked(instant - (instant - i128::from(call.int(2))).rem_euclid(stride.length()))?)
}

/// The midnight of the year, month and day in the first three arguments.
fn make_date(call: &Call<'_>) -> Result<i64> {
    // There is no year 0: the one before 1 is -1.
    let year = call.int(0) as i32 + i32::from(call.int(0) < 0);
    time::start_of(
        NaiveDate::from_ymd_opt(year, call.int(1) as u32, call.int(2) as u32).filter(|_| call.int(0) != 0),
    )
}

/// The time of day of three arguments from `first` on.
fn make_time(call: &Call<'_>, first: usize) -> Result<i64> {
    let hour = call.int(first);
    let minute = call.int(first + 1);
    let second = call.float(first + 2);
    if !(0..24).contains(&hour) || !(0..60).contains(&minute) || !(0.0..=60.0).contains(&second) {
        fail!(TIME_OUT_OF_RANGE, "time field value out of range");
    }
    Ok(hour * HOUR + minute * MINUTE + (second * SECOND as f64).round() as i64)
}

/// From the local time `start` to `end`, in months, days and the rest. A borrowed month has the days of the earlier
/// time's month.
fn age(end: i64, start: i64) -> Result<Value<'static>> {
    let late = time::finite(end.max(start))?;
    let early = time::finite(end.min(start))?;
    let to = time::date_of(late)?;
    let from = time::date_of(early)?;
    let micros = late.rem_euclid(DAY) - early.rem_euclid(DAY);

    let days = to.day() as i32 - from.day() as i32 - i32::from(micros < 0);
    let months =
        (to.year() - from.year()) * 12 + to.month() as i32 - from.month() as i32 - i32::from(days < 0);
    let interval = Interval {
        months,
        days: days.rem_euclid(if days < 0 { from.num_days_in_month().into() } else { 31 }),
        micros: micros.rem_euclid(DAY),
    };
    ok(if end < start { negative(interval)? } else { interval })
}

/// `generate_series(first, last, step)`. Each step is added to the time before it, as in PostgreSQL.
fn series(call: &Call<'_>) -> Result<Value<'static>> {
    let mut instant = call.int(0);
    let step = call.interval(2);
    let mut instants = Vec::new();
    if step.length() == 0 {
        fail!(BAD_ARGUMENT, "step size cannot equal zero");
    }

    while if step.length() > 0 { instant <= call.int(1) } else { instant >= call.int(1) } {
        instants.push(Value::Int(instant));
        check_result_size(instants.len() * size_of::<Value>())?;
        instant = call.zone(0).add(instant, step)?;
    }
    ok(instants)
}
