//! `date_trunc` and `date_bin`.

use super::calendar::{self, HOUR, Local, MILLISECOND, MINUTE, SECOND, civil, days_of, is_finite, monday};
use super::units::{Unit, wrong_unit};
use super::{Interval, Zone, abbreviations, out_of_range};
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::Datum;

pub fn functions() -> Vec<Function> {
    let scalar = Function::scalar;
    vec![
        scalar("date_trunc(text, timestamp) timestamp", truncate),
        scalar("date_trunc(text, timestamptz) timestamptz", truncate),
        scalar("date_trunc(text, timestamptz, text) timestamptz", truncate),
        scalar("date_trunc(text, interval) interval", truncate_interval),
        scalar("date_bin(interval, timestamp, timestamp) timestamp", bin),
        scalar("date_bin(interval, timestamptz, timestamptz) timestamptz", bin),
    ]
}

enum Step {
    Micros(i64),
    Day,
    Week,
    Months(i32),
}

fn step(call: &Call<'_>) -> Result<Step> {
    Ok(match Unit::named(call.text(0)?).ok_or_else(|| wrong_unit(call, false))? {
        Unit::Microsecond => Step::Micros(1),
        Unit::Millisecond => Step::Micros(MILLISECOND),
        Unit::Second => Step::Micros(SECOND),
        Unit::Minute => Step::Micros(MINUTE),
        Unit::Hour => Step::Micros(HOUR),
        Unit::Day => Step::Day,
        Unit::Week => Step::Week,
        Unit::Month => Step::Months(1),
        Unit::Quarter => Step::Months(3),
        Unit::Year => Step::Months(12),
        Unit::Decade => Step::Months(12 * 10),
        Unit::Century => Step::Months(12 * 100),
        Unit::Millennium => Step::Months(12 * 1000),
        _ => return Err(wrong_unit(call, true)),
    })
}

fn truncate(call: &Call<'_>) -> Result<Value> {
    let timestamp = call.micros(1)?;
    Ok(Datum::Timestamp(match call.arguments {
        _ if !is_finite(timestamp) => timestamp,
        [_, _, Datum::Text(name)] => start(timestamp, &abbreviations::any_zone(name)?.place(), step(call)?)?,
        _ => start(timestamp, call.zone(1), step(call)?)?,
    }))
}

fn start(timestamp: i64, zone: &Zone, step: Step) -> Result<i64> {
    let Local { days, time } = zone.local(timestamp);
    let days = match step {
        Step::Micros(step) => return calendar::timestamp(i128::from(timestamp) - i128::from(time % step)),
        Step::Day => days,
        Step::Week => monday(days),
        Step::Months(step) => {
            // Centuries and millennia count from year 1.
            let origin = if step >= 12 * 100 { 12 } else { 0 };
            let (year, month, _) = civil(days);
            let months = year * 12 + month - 1;
            let first = months - (months - origin).rem_euclid(step.into());
            days_of(first.div_euclid(12), first.rem_euclid(12) + 1, 1)
        }
    };
    zone.timestamp(Local { days, time: 0 })
}

fn truncate_interval(call: &Call<'_>) -> Result<Value> {
    let Interval { months, days, us } = call.interval(1)?;
    match step(call)? {
        Step::Micros(step) => Ok(Datum::Interval(months, days, us - us % step)),
        Step::Day => Ok(Datum::Interval(months, days, 0)),
        Step::Week => Err(wrong_unit(call, true)),
        Step::Months(step) => Ok(Datum::Interval(months - months % step, 0, 0)),
    }
}

fn bin(call: &Call<'_>) -> Result<Value> {
    let (stride, timestamp, origin) = (call.interval(0)?, call.micros(1)?, call.micros(2)?);
    if !is_finite(timestamp) {
        return Ok(Datum::Timestamp(timestamp));
    }
    if !is_finite(origin) {
        return Err(out_of_range("origin"));
    }
    if stride.months != 0 {
        return Err(Error::new("0A000", "a stride cannot have months or years: use date_trunc"));
    }
    let Ok(stride @ 1..) = i64::try_from(stride.length()) else {
        return Err(Error::new("22008", "stride out of range: give a positive interval such as 15 minutes"));
    };
    let elapsed = timestamp.checked_sub(origin).ok_or_else(|| out_of_range("interval"))?;
    calendar::timestamp(i128::from(timestamp) - i128::from(elapsed.rem_euclid(stride))).map(Datum::Timestamp)
}
