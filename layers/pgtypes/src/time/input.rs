//! The input functions. The usual ISO 8601 forms are read without allocation.

use super::calendar::{self, Local, checked_days, checked_time};
use super::fields::{self, Reading};
use super::tokens::{self, Scanner};
use super::{UTC, Zone, casts, interval_input};
use crate::{Context, Result, Value};
use ebla_schema::{Datum, Type};

const LONGEST_ISO: &str = "2024-12-31 23:59:59.123456789+05:30:00";

pub fn input(text: &str, kind: &Type, context: &Context) -> Result<Value> {
    let quick = match kind {
        Type::Interval => return interval_input(text, None, context),
        Type::Time => None,
        _ => iso(text),
    };
    let reading = quick.map_or_else(|| fields::read(text, kind, context), Ok);
    Ok(match (reading.map_err(|fault| fault.error(text, kind))?, kind) {
        (Reading::Constant(timestamp), Type::Date) => Datum::Date(casts::day(timestamp, &UTC)),
        (Reading::Constant(timestamp), _) => Datum::Timestamp(timestamp),
        (Reading::Local(local, _), Type::Date) => Datum::Date(calendar::date(local.days)?),
        (Reading::Local(local, _), Type::Time) => Datum::Time(local.time),
        (Reading::Local(local, Some(zone)), Type::Timestamptz) => Datum::Timestamp(zone.timestamp(local)?),
        (Reading::Local(local, _), _) => Datum::Timestamp(context.style.time.zone_of(kind).timestamp(local)?),
    })
}

/// None leaves the text, and any error, to the general reader.
fn iso(text: &str) -> Option<Reading> {
    let text = &mut (text.len() <= LONGEST_ISO.len()).then_some(Scanner(text))?;
    let (year, month, day) = triple(text, 4, '-')?;
    let days = checked_days(year, month, day).filter(|_| year > 0)?;
    if text.is_empty() {
        return Some(Reading::Local(Local { days, time: 0 }, None));
    }
    text.advance_if(|c| matches!(c, ' ' | 'T'))?;
    let (hour, minute, second) = triple(text, 2, ':')?;
    let us = Scanner(text.take(|c| matches!(c, '.' | '0'..='9'))).micros().ok()?;
    let offset = match text.0.as_bytes() {
        [] => None,
        [b'Z'] => Some(0),
        [_, b'0'..=b'9', rest @ ..] if !rest.contains(&b'+') => Some(tokens::offset(text.0).ok()?),
        _ => return None,
    };
    Some(Reading::Local(
        Local { days, time: checked_time(hour, minute, second, us)? },
        offset.map(Zone::fixed),
    ))
}

fn triple(text: &mut Scanner<'_>, first_width: usize, separator: char) -> Option<(i64, i64, i64)> {
    let number = |text: &mut Scanner<'_>, width| {
        Some(text.digits()).filter(|digits| digits.len() == width)?.parse().ok()
    };
    let first = number(text, first_width).filter(|_| text.eat(separator))?;
    let second = number(text, 2).filter(|_| text.eat(separator))?;
    Some((first, second, number(text, 2)?))
}
