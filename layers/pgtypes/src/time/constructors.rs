//! Functions that make a value from fields, from the clock, or from a value in another zone.

use super::calendar::{
    self, HOUR, Local, MINUTE, POSTGRES_EPOCH, SECOND, checked_days, checked_time, is_finite,
};
use super::casts::rezone;
use super::operators::at_time;
use super::tokens::{self, Fault};
use super::{Interval, UTC, Zone, abbreviations, current, out_of_range, to_char, wraps};
use crate::{Body, Call, Error, Function, Result, SettingUse, Value, cast};
use ebla_schema::{Datum, Type};
use std::time::UNIX_EPOCH;

const DATE: &str = "year int4, month int4, mday int4";
const TIME: &str = "hour int4, min int4, sec float8";
const INTERVAL: &str = "years int4 = 0, months int4 = 0, weeks int4 = 0, days int4 = 0, hours int4 = 0, \
                        mins int4 = 0, secs float8 = 0";
/// Casts that are also functions.
const CASTS: [(&str, &[&str]); 5] = [
    ("date", &["timestamp", "timestamptz"]),
    ("time", &["timestamp", "timestamptz", "interval"]),
    ("timestamp", &["date", "timestamptz"]),
    ("timestamptz", &["date", "timestamp"]),
    ("interval", &["time"]),
];

pub fn functions() -> Vec<Function> {
    let scalar = Function::scalar;
    let mut all = vec![
        scalar("now() timestamptz", now).stable(),
        scalar("transaction_timestamp() timestamptz", now).stable(),
        scalar("statement_timestamp() timestamptz", |call| {
            current(call.context.statement_us).map(Datum::Timestamp)
        })
        .stable(),
        scalar("clock_timestamp() timestamptz", |_| clock().map(Datum::Timestamp)).volatile(),
        scalar("timeofday() text", time_of_day).with(SettingUse::Depends).volatile(),
        scalar("make_date(year int4, month int4, day int4) date", |call| {
            calendar::date(days(call)?).map(Datum::Date)
        }),
        scalar(&format!("make_time({TIME}) time"), |call| time(call, 0).map(Datum::Time)),
        scalar(&format!("make_timestamp({DATE}, {TIME}) timestamp"), make_timestamp),
        scalar(&format!("make_timestamptz({DATE}, {TIME}) timestamptz"), make_timestamp),
        scalar(&format!("make_timestamptz({DATE}, {TIME}, timezone text) timestamptz"), make_timestamp),
        scalar(&format!("make_interval({INTERVAL}) interval"), make_interval),
        scalar("to_timestamp(float8) timestamptz", |call| from_epoch(call.float(0)?).map(Datum::Timestamp)),
        scalar("timestamp(date, time) timestamp", combine),
        scalar("timestamptz(date, time) timestamptz", combine),
        Function::new("timestamptz(date, timetz) timestamptz", Body::Refused),
    ];
    for zone in ["text", "interval"] {
        all.extend([
            scalar(&format!("timezone({zone}, timestamp) timestamptz"), at_time_zone),
            scalar(&format!("timezone({zone}, timestamptz) timestamp"), at_time_zone),
            // PostgreSQL converts the argument to `timetz`.
            Function::new(&format!("timezone({zone}, time) time"), Body::Refused),
        ]);
    }
    // PostgreSQL applies type modifiers with these.
    for kind in ["time", "timestamp", "timestamptz", "interval"] {
        all.push(Function::new(&format!("{kind}({kind}, int4) {kind}"), Body::Refused));
    }
    for (to, sources) in CASTS {
        all.extend(sources.iter().map(|from| scalar(&format!("{to}({from}) {to}"), convert)));
    }
    all
}

fn now(call: &Call<'_>) -> Result<Value> {
    current(call.context.transaction_us).map(Datum::Timestamp)
}

fn clock() -> Result<i64> {
    calendar::timestamp(UNIX_EPOCH.elapsed().unwrap_or_default().as_micros().cast_signed())
}

fn time_of_day(call: &Call<'_>) -> Result<Value> {
    to_char::timestamp(
        clock()?,
        &call.context.style.time.zone,
        "Dy Mon DD HH24:MI:SS.US YYYY TZ",
        call.context,
    )
}

fn convert(call: &Call<'_>) -> Result<Value> {
    let ([value], [kind]) = (call.arguments, call.types) else { return Err(Error::mistyped()) };
    cast(value, kind, call.result, call.context)
}

fn combine(call: &Call<'_>) -> Result<Value> {
    rezone(at_time(call, 0, 1)?, &UTC, call.context.style.time.zone_of(call.result)).map(Datum::Timestamp)
}

/// A negative year is BC.
fn days(call: &Call<'_>) -> Result<i64> {
    let year = call.integer(0)?;
    let days = checked_days(year + i64::from(year < 0), call.integer(1)?, call.integer(2)?);
    days.filter(|_| year != 0).ok_or_else(|| out_of_range("date field value"))
}

fn micros(seconds: f64) -> f64 {
    (seconds * SECOND as f64).round_ties_even()
}

fn time(call: &Call<'_>, first: usize) -> Result<i64> {
    let (hour, minute) = (call.integer(first)?, call.integer(first + 1)?);
    let us = Some(micros(call.float(first + 2)?)).filter(|us| (0.0..=MINUTE as f64).contains(us));
    us.and_then(|us| checked_time(hour, minute, 0, us as i64)).ok_or_else(|| out_of_range("time field value"))
}

fn make_timestamp(call: &Call<'_>) -> Result<Value> {
    let local = Local { days: days(call)?, time: time(call, 3)? }.timestamp(0)?;
    let zone = match call.arguments.last() {
        Some(Datum::Text(name)) => &offset_or_zone(name)?,
        _ => call.context.style.time.zone_of(call.result),
    };
    rezone(local, &UTC, zone).map(Datum::Timestamp)
}

/// Here `+02` is east of Greenwich, unlike in `AT TIME ZONE`.
fn offset_or_zone(name: &str) -> Result<Zone> {
    match tokens::offset(name) {
        Ok(offset) => Ok(Zone::fixed(offset)),
        Err(Fault::Syntax) if !name.starts_with(|c: char| c.is_ascii_digit()) => {
            abbreviations::any_zone(name)
        }
        Err(_) => Err(Error::new(
            "22023",
            format!("invalid time zone \"{name:.100}\": give one from -15:59 to +15:59"),
        )),
    }
}

fn make_interval(call: &Call<'_>) -> Result<Value> {
    let seconds = call.float(6)?;
    if !seconds.is_finite() {
        return Err(out_of_range("interval"));
    }
    let part = |index, scale: i64| call.integer(index).map(|count| i128::from(count) * i128::from(scale));
    let us = (part(4, HOUR)? + part(5, MINUTE)?).saturating_add(micros(seconds) as i128);
    Interval::new(part(0, 12)? + part(1, 1)?, part(2, 7)? + part(3, 1)?, us)
        .map(Interval::value)
        .map_err(|_| wraps())
}

fn from_epoch(seconds: f64) -> Result<i64> {
    match seconds {
        f64::INFINITY => Ok(i64::MAX),
        f64::NEG_INFINITY => Ok(i64::MIN),
        _ if seconds.is_nan() => Err(out_of_range("timestamp")),
        _ => {
            let us = micros(seconds - (POSTGRES_EPOCH / SECOND) as f64) as i128;
            calendar::timestamp(us.saturating_add(POSTGRES_EPOCH.into()))
        }
    }
}

fn at_time_zone(call: &Call<'_>) -> Result<Value> {
    let timestamp = call.micros(1)?;
    let zone = match call.arguments {
        _ if !is_finite(timestamp) => return Ok(Datum::Timestamp(timestamp)),
        // In a repeated hour, an abbreviation has the later offset.
        [Datum::Text(name), _]
            if *call.result == Type::Timestamp
                && let Some(zone @ Zone::Named(_)) = abbreviations::zone(name) =>
        {
            Zone::fixed(zone.offset(zone.timestamp(zone.local(timestamp))?))
        }
        [Datum::Text(name), _] => abbreviations::any_zone(name)?,
        [Datum::Interval(0, 0, us), _] => {
            Zone::fixed(i32::try_from(us / SECOND).map_err(|_| wraps())?.into())
        }
        _ => {
            return Err(Error::new(
                "22023",
                "a time zone cannot have months or days: give hours and minutes",
            ));
        }
    };
    let (from, to) = if matches!(call.result, Type::Timestamptz) { (&UTC, &zone) } else { (&zone, &UTC) };
    rezone(timestamp, from, to).map(Datum::Timestamp)
}
