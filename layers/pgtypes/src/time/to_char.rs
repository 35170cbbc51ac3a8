//! `to_char` of timestamps and intervals.

use super::calendar::{
    HOUR, JULIAN_1970, Local, MINUTE, MONTHS, SECOND, WEEKDAYS, civil, days_of, is_finite, iso_year, monday,
    period, weekday, year_of_era,
};
use super::interval::MONTH_DAYS;
use super::template::{Case, Field, Node, Nodes, Number, Pattern, ROMAN_MONTHS};
use super::{Zone, wraps};
use crate::{Call, Context, Error, Function, Result, Value};
use ebla_schema::Datum;
use std::fmt::Write;

pub fn functions() -> Vec<Function> {
    vec![
        Function::scalar("to_char(timestamp, text) text", |call| {
            timestamp(call.micros(0)?, &Zone::fixed(0), call.text(1)?, call.context)
        }),
        Function::scalar("to_char(timestamptz, text) text", |call| {
            timestamp(call.micros(0)?, call.zone(0), call.text(1)?, call.context)
        }),
        Function::scalar("to_char(interval, text) text", interval),
    ]
}

pub fn timestamp(timestamp: i64, zone: &Zone, template: &str, context: &Context) -> Result<Value> {
    if !is_finite(timestamp) {
        return Ok(Datum::Null);
    }
    let Local { days, time } = zone.local(timestamp);
    let (year, month, day) = civil(days);
    let (day_of_year, instant) = (days - days_of(year, 1, 1) + 1, Some(Instant { timestamp, days, zone }));
    Fields { year, month, day, day_of_year, time, instant }.print(template, context)
}

fn interval(call: &Call<'_>) -> Result<Value> {
    let interval = call.interval(0)?;
    let [year, month, day, ..] = interval.parts();
    let day_of_year = i64::from(interval.months) * MONTH_DAYS + day;
    Fields { year, month, day, day_of_year, time: interval.us, instant: None }
        .print(call.text(1)?, call.context)
}

#[derive(Clone, Copy)]
struct Instant<'a> {
    timestamp: i64,
    days: i64,
    zone: &'a Zone,
}

struct Fields<'a> {
    year: i64,
    month: i64,
    day: i64,
    day_of_year: i64,
    time: i64,
    /// None for an interval.
    instant: Option<Instant<'a>>,
}

impl Fields<'_> {
    fn print(&self, template: &str, context: &Context) -> Result<Value> {
        let mut out = String::with_capacity(template.len());
        for node in Nodes::new(template) {
            match node {
                Node::Separator(c) | Node::Literal(c) => out.push(c),
                Node::Pattern(pattern) => self.write(&mut out, pattern)?,
            }
            context.check_size(out.len())?;
        }
        Ok(if template.is_empty() { Datum::Null } else { Datum::Text(out.into()) })
    }

    fn instant(&self) -> Result<Instant<'_>> {
        self.instant.ok_or_else(|| {
            Error::new("22007", "an interval has no calendar date or zone: remove the pattern")
        })
    }

    fn write(&self, out: &mut String, pattern: Pattern) -> Result<()> {
        let start = out.len();
        let padded = |width| if pattern.is_unpadded { 0 } else { width };
        let name = |out: &mut String, name: &str, length: usize| {
            let width = if pattern.is_translated { 0 } else { padded(length) };
            write!(out, "{name:width$.length$}")
        };
        let offset = || {
            let offset = self.instant().map(|at| at.zone.offset(at.timestamp));
            offset
                .map(|offset| (if offset < 0 { '-' } else { '+' }, offset.abs() / 3600, offset.abs() % 3600))
        };
        let written = match pattern.field {
            Field::Number(Number::Quarter) if self.month == 0 => Ok(()),
            Field::Number(number) => return self.write_number(out, number, pattern),
            Field::MonthName(length) => {
                name(out, self.instant().map(|_| MONTHS[self.month as usize - 1])?, length)
            }
            Field::DayName(length) => name(out, WEEKDAYS[weekday(self.instant()?.days) as usize], length),
            Field::RomanMonth => match self.year * 12 + self.month {
                0 => Ok(()),
                months => {
                    let index = (self.month - i64::from(self.month > 0 || months > 0)).rem_euclid(12);
                    write!(out, "{:1$}", ROMAN_MONTHS[index as usize], padded(4))
                }
            },
            Field::Era(names) => out.write_str(self.instant().map(|_| names[usize::from(self.year <= 0)])?),
            Field::Meridiem(names) => out.write_str(names[usize::from(self.time / HOUR % 24 >= 12)]),
            Field::ZoneName => out.write_str(&self.instant().map(|at| at.zone.abbreviation(at.timestamp))?),
            Field::ZoneHour => offset().map(|(sign, hours, _)| write!(out, "{sign}{hours:02}"))?,
            Field::ZoneMinute => write!(out, "{:02}", offset()?.2 / 60),
            Field::Offset => match (offset()?, padded(2)) {
                ((sign, hours, 0), width) => write!(out, "{sign}{hours:0width$}"),
                ((sign, hours, seconds), width) => write!(out, "{sign}{hours:0width$}:{:02}", seconds / 60),
            },
            Field::Exact => Ok(()),
        };
        match pattern.case {
            Case::Upper if pattern.field != Field::ZoneName => out[start..].make_ascii_uppercase(),
            Case::Lower => out[start..].make_ascii_lowercase(),
            Case::Upper | Case::Capitalized => {}
        }
        written.map_err(|_| Error::mistyped())
    }

    fn write_number(&self, out: &mut String, number: Number, pattern: Pattern) -> Result<()> {
        let value = self.value(number)?;
        // In most fields of a negative interval, the sign takes a place of its own.
        let width = match number {
            Number::Millisecond | Number::Microsecond | Number::Fraction(_) => number.width(),
            _ if pattern.is_unpadded => 0,
            Number::SecondOfDay(_) | Number::Year(1) => 0,
            Number::Day | Number::DayOfYear | Number::Week => number.width(),
            Number::Hour12 => number.width() + usize::from(self.time <= -HOUR),
            Number::Year(digits) => digits + usize::from(self.instant.is_none() && self.year < 0),
            _ => number.width() + usize::from(value < 0),
        };
        let written = match number {
            Number::YearWithComma => write!(out, "{},{:03}", value / 1000, value % 1000),
            _ => write!(out, "{value:0width$}"),
        };
        let suffix = match (value.abs() / 10 % 10, value.abs() % 10) {
            (1, _) | (_, 4..) => 0,
            (_, last) => last as usize,
        };
        match pattern.ordinal {
            Some(Case::Upper) => out.push_str(["TH", "ST", "ND", "RD"][suffix]),
            Some(_) => out.push_str(["th", "st", "nd", "rd"][suffix]),
            None => {}
        }
        written.map_err(|_| Error::mistyped())
    }

    fn value(&self, number: Number) -> Result<i64> {
        let days = || {
            self.instant
                .map(|at| at.days)
                .ok_or_else(|| Error::unsupported("an ISO week date or Julian day of an interval"))
        };
        let day_of_year = || i32::try_from(self.day_of_year).map(i64::from).map_err(|_| wraps());
        let year = if self.instant.is_some() { year_of_era(self.year) } else { self.year };
        let last =
            |year: i64, digits: usize| if digits < 4 { year % 10_i64.pow(digits as u32) } else { year };
        Ok(match number {
            Number::Century if self.instant.is_none() => self.year / 100,
            Number::Century => period(self.year, 100),
            Number::Year(digits) => last(year, digits),
            Number::YearWithComma => year,
            Number::Quarter => (self.month - 1) / 3 + 1,
            Number::Month => self.month,
            Number::Week => (day_of_year()? - 1) / 7 + 1,
            Number::WeekOfMonth => (self.day - 1) / 7 + 1,
            Number::DayOfYear => day_of_year()?,
            Number::Day => self.day,
            Number::Weekday => weekday(self.instant()?.days) + 1,
            Number::Julian => days()? + JULIAN_1970,
            Number::IsoYear(digits) => last(year_of_era(iso_year(days()?).0), digits),
            Number::IsoWeek => iso_year(days()?).1 / 7 + 1,
            Number::IsoDayOfYear => iso_year(days()?).1 + 1,
            Number::IsoWeekday => self.instant().map(|at| at.days - monday(at.days) + 1)?,
            Number::Hour12 if self.time / HOUR % 12 == 0 => 12,
            Number::Hour12 => self.time / HOUR % 12,
            Number::Hour24 => self.time / HOUR,
            Number::Minute => self.time % HOUR / MINUTE,
            Number::Second => self.time % MINUTE / SECOND,
            Number::SecondOfDay(_) => self.time / SECOND,
            Number::Millisecond | Number::Microsecond | Number::Fraction(_) => {
                self.time % SECOND / 10_i64.pow(6 - number.width() as u32)
            }
        })
    }
}
