//! Prints dates, times and timestamps in each `DateStyle`, and for JSON.

use super::calendar::{Local, MONTHS, SECOND, WEEKDAYS, civil, clock, days_of, weekday, year_of_era};
use super::style::{DateFormat, DateOrder};
use super::{Interval, TimeStyle, interval_output};
use crate::{Context, Error, Result};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;
use std::fmt::{self, Display, Formatter, Write};

const USUAL_BYTES: usize = "2024-12-31 23:59:59.123456+05:30".len();

/// Microseconds as seconds without trailing zeros. A width pads the whole seconds with zeros.
pub struct Seconds(pub i64);

impl Display for Seconds {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (sign, width) = (if self.0 < 0 { "-" } else { "" }, f.width().unwrap_or(1));
        write!(f, "{sign}{:0width$}", (self.0 / SECOND).abs())?;
        let (mut fraction, mut digits) = ((self.0 % SECOND).abs(), 6);
        if fraction == 0 {
            return Ok(());
        }
        while fraction % 10 == 0 {
            (fraction, digits) = (fraction / 10, digits - 1);
        }
        write!(f, ".{fraction:0digits$}")
    }
}

/// Microseconds as `04:05:06.7`, without a sign. A width applies to the hours.
pub struct Clock(pub i64);

impl Display for Clock {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let ((hours, minutes, us), width) = (clock(self.0), f.width().unwrap_or(2));
        write!(f, "{:0width$}:{:02}:{:2}", hours.abs(), minutes.abs(), Seconds(us.abs()))
    }
}

/// Seconds as `+02` or `-03:30`. The alternate form always has minutes.
pub struct Offset(pub i64);

impl Display for Offset {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let seconds = self.0.abs();
        write!(f, "{}{:02}", if self.0 < 0 { '-' } else { '+' }, seconds / 3600)?;
        if seconds % 3600 != 0 || f.alternate() {
            write!(f, ":{:02}", seconds / 60 % 60)?;
        }
        if seconds % 60 != 0 {
            write!(f, ":{:02}", seconds % 60)?;
        }
        Ok(())
    }
}

pub fn output<'a>(value: &'a Datum<'_>, kind: &Type, context: &Context) -> Result<Cow<'a, str>> {
    let style = &context.style.time;
    Printer { style, format: style.format, is_json: false }.text(value, kind).map(Cow::Owned)
}

/// A date, time, timestamp or interval as `to_json` prints it, without quotes.
///
/// # Errors
/// If the value has another type.
pub fn json_text(value: &Datum<'_>, kind: &Type, context: &Context) -> Result<String> {
    Printer { style: &context.style.time, format: DateFormat::Iso, is_json: true }.text(value, kind)
}

struct Printer<'a> {
    style: &'a TimeStyle,
    format: DateFormat,
    is_json: bool,
}

impl Printer<'_> {
    fn text(&self, value: &Datum<'_>, kind: &Type) -> Result<String> {
        let mut out = String::with_capacity(USUAL_BYTES);
        let written = match *value {
            Datum::Date(i32::MAX) | Datum::Timestamp(i64::MAX) => out.write_str("infinity"),
            Datum::Date(i32::MIN) | Datum::Timestamp(i64::MIN) => out.write_str("-infinity"),
            Datum::Date(days) => self.date(&mut out, days.into()).and_then(|()| era(&mut out, days.into())),
            Datum::Time(us) => write!(out, "{}", Clock(us)),
            Datum::Timestamp(us) => self.timestamp(&mut out, us, kind),
            Datum::Interval(months, days, us) => {
                interval_output::write(&mut out, Interval { months, days, us }, self.style.intervals)
            }
            _ => Err(fmt::Error),
        };
        written.map(|()| out).map_err(|_| Error::mistyped())
    }

    fn date(&self, out: &mut String, days: i64) -> fmt::Result {
        let (year, month, day) = civil(days);
        let year = year_of_era(year);
        let (first, second) = if self.style.order == DateOrder::Dmy { (day, month) } else { (month, day) };
        match self.format {
            DateFormat::Iso => write!(out, "{year:04}-{month:02}-{day:02}"),
            DateFormat::Sql => write!(out, "{first:02}/{second:02}/{year:04}"),
            DateFormat::Postgres => write!(out, "{first:02}-{second:02}-{year:04}"),
            DateFormat::German => write!(out, "{day:02}.{month:02}.{year:04}"),
        }
    }

    fn timestamp(&self, out: &mut String, us: i64, kind: &Type) -> fmt::Result {
        let offset = self.style.zone_of(kind).offset(us);
        let Local { days, time } = Local::new(us, offset);
        if self.format == DateFormat::Postgres {
            let (year, month, day) = civil(days);
            let (weekday, month) = (WEEKDAYS[weekday(days) as usize], MONTHS[month as usize - 1]);
            match self.style.order {
                DateOrder::Dmy => write!(out, "{weekday:.3} {day:02} {month:.3}")?,
                DateOrder::Mdy | DateOrder::Ymd => write!(out, "{weekday:.3} {month:.3} {day:02}")?,
            }
            write!(out, " {} {:04}", Clock(time), year_of_era(year))?;
        } else {
            self.date(out, days)?;
            write!(out, "{}{}", if self.is_json { 'T' } else { ' ' }, Clock(time))?;
        }
        match (kind, self.format) {
            (Type::Timestamptz, _) if self.is_json => write!(out, "{:#}", Offset(offset))?,
            (Type::Timestamptz, DateFormat::Iso) => write!(out, "{}", Offset(offset))?,
            (Type::Timestamptz, _) => write!(out, " {:.10}", self.style.zone.abbreviation(us))?,
            _ => {}
        }
        era(out, days)
    }
}

fn era(out: &mut String, days: i64) -> fmt::Result {
    out.write_str(if days < days_of(1, 1, 1) { " BC" } else { "" })
}
