//! One typed value, and its text.

use crate::column::Type;
use crate::decimal::Decimal;
use crate::limits::{INTERVAL_US_MAX, NAME_BYTES_MAX};
use crate::{json, numeric};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chrono::{Datelike as _, NaiveDate, NaiveTime};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::mem::ManuallyDrop;

pub(crate) const SECOND_US: i64 = 1_000_000;
pub(crate) const DAY_US: i64 = 86_400 * SECOND_US;

/// The latest date or timestamp. The earliest has a minus sign.
pub(crate) const INFINITY: &str = "infinity";

/// The latest time. It is no part of a timestamp.
const END_OF_DAY: &str = "24:00:00";

/// The calendar repeats after 400 years, which have this many days.
const CYCLE_DAYS: i64 = 146_097;

/// PostgreSQL's dates, from 4714-11-24 BC to 5874897-12-31.
pub(crate) const DAYS: std::ops::RangeInclusive<i32> = -2_440_588..=2_145_042_905;

/// A value. It may borrow from the bytes of its row.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub enum Datum<'a> {
    /// No value.
    #[default]
    Null,
    /// A `boolean`.
    Boolean(bool),
    /// A whole number of any type.
    Integer(i64),
    /// A `double` or a `real`.
    Double(f64),
    /// A `decimal`.
    Decimal(Decimal),
    /// Days since 1970.
    Date(i32),
    /// Microseconds since midnight.
    Time(i64),
    /// Microseconds since 1970.
    Timestamp(i64),
    /// Months, days and microseconds.
    Interval(i32, i32, i64),
    /// A string, a `uuid`, the digits of a `numeric`, or the source of JSON.
    Text(Cow<'a, str>),
    /// A `bytea`.
    Bytes(Cow<'a, [u8]>),
    /// The elements of an array, or the fields of a struct.
    List(Vec<Datum<'a>>),
}

impl<'a> Datum<'a> {
    /// Reads what [`Self::text`] writes, except for arrays and structs. No digit of a decimal is rounded away.
    #[must_use]
    pub fn parse(text: &'a str, kind: &Type) -> Option<Self> {
        Some(match kind {
            Type::Name if text.len() > NAME_BYTES_MAX => return None,
            Type::Byte if text.len() > 1 && !(text.len() == 4 && text.starts_with('\\')) => return None,
            Type::Text
            | Type::Varchar
            | Type::Char
            | Type::Name
            | Type::Byte
            | Type::Int2vector
            | Type::Oidvector
            | Type::Jsonpath
            | Type::Unknown => Self::Text(text.into()),
            Type::Enum(kind) => kind.position(text).map(|_| Self::Text(text.into()))?,
            Type::Inet => Self::Text(crate::Inet::parse(text)?.to_string().into()),
            Type::Uuid => Self::Text(uuid::Uuid::try_parse(text).ok()?.to_string().into()),
            Type::Numeric => Self::Text(numeric::canonical(text)?.into()),
            Type::Jsonb if !json::fits_jsonb(text) => return None,
            Type::Json | Type::Jsonb | Type::Map(..) => {
                Self::Text(serde_json::from_str::<&RawValue>(text).ok()?.get().into())
            }
            Type::Boolean => Self::Boolean(match text.to_ascii_lowercase().as_str() {
                "true" | "t" | "yes" | "y" | "on" | "1" => true,
                "false" | "f" | "no" | "n" | "off" | "0" => false,
                _ => return None,
            }),
            Type::Smallint
            | Type::Integer
            | Type::Bigint
            | Type::Oid
            | Type::Regclass
            | Type::Regtype
            | Type::Regproc
            | Type::Regnamespace
            | Type::OidAlias(_) => Self::Integer(integer(text).filter(|number| kind.holds(*number))?),
            Type::Real | Type::Double => {
                let number =
                    if *kind == Type::Real { text.parse::<f32>().map(f64::from) } else { text.parse() };
                Self::Double(
                    number.ok().filter(|number| number.is_finite() || text.ends_with(char::is_alphabetic))?,
                )
            }
            Type::Decimal(digits, scale) => Self::Decimal(Decimal::parse(text)?.exactly(*digits, *scale)?),
            Type::Date => Self::Date(date(text).or_else(|| infinity(text, [i32::MIN, i32::MAX]))?),
            Type::Time => Self::Time(time(text)?),
            Type::Timestamp | Type::Timestamptz => {
                Self::Timestamp(timestamp(text).or_else(|| infinity(text, [i64::MIN, i64::MAX]))?)
            }
            Type::Interval => interval(text)?,
            Type::Bytea => Self::Bytes(match text.strip_prefix("\\x") {
                Some(digits) => hex::decode(digits).ok()?.into(),
                None => BASE64_STANDARD.decode(text).ok()?.into(),
            }),
            Type::Array(_) | Type::Struct(_) | Type::Record(_) => return None,
        })
    }

    /// Whether it is NULL.
    #[inline]
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// Assigns a value, for inner loops. The type is recursive, so `=` calls its destructor and copies the new value.
    #[inline(always)]
    pub fn set(&mut self, value: Self) {
        // Otherwise it would be built on the stack, in case the old value's destructor panics.
        let value = ManuallyDrop::new(value);
        match self {
            Self::Text(Cow::Owned(_)) | Self::Bytes(_) | Self::List(_) => drop(std::mem::take(self)),
            Self::Null
            | Self::Boolean(_)
            | Self::Integer(_)
            | Self::Double(_)
            | Self::Decimal(_)
            | Self::Date(_)
            | Self::Time(_)
            | Self::Timestamp(_)
            | Self::Interval(..)
            | Self::Text(Cow::Borrowed(_)) => {}
        }
        std::mem::forget(std::mem::replace(self, ManuallyDrop::into_inner(value)));
    }

    /// A copy that borrows nothing.
    #[must_use]
    pub fn into_owned(self) -> Datum<'static> {
        match self {
            Self::Null => Datum::Null,
            Self::Boolean(value) => Datum::Boolean(value),
            Self::Integer(value) => Datum::Integer(value),
            Self::Double(value) => Datum::Double(value),
            Self::Decimal(value) => Datum::Decimal(value),
            Self::Date(value) => Datum::Date(value),
            Self::Time(value) => Datum::Time(value),
            Self::Timestamp(value) => Datum::Timestamp(value),
            Self::Interval(months, days, us) => Datum::Interval(months, days, us),
            Self::Text(text) => Datum::Text(text.into_owned().into()),
            Self::Bytes(bytes) => Datum::Bytes(bytes.into_owned().into()),
            Self::List(items) => Datum::List(items.into_iter().map(Self::into_owned).collect()),
        }
    }

    /// Its text: RFC 3339 for times, base64 for bytes, JSON for arrays and structs.
    #[must_use]
    pub fn text(&self, kind: &Type) -> Cow<'_, str> {
        Cow::Owned(match self {
            Self::Text(text) => return Cow::Borrowed(text),
            Self::Null => "null".to_owned(),
            Self::Boolean(value) => value.to_string(),
            Self::Integer(value) => value.to_string(),
            Self::Double(value) if value.is_infinite() => value.to_string().replace("inf", "Infinity"),
            Self::Double(value) if *kind == Type::Real => {
                format!("{:?}", *value as f32).trim_end_matches(".0").to_owned()
            }
            Self::Double(value) => format!("{value:?}").trim_end_matches(".0").to_owned(),
            Self::Decimal(value) => value.to_string(),
            Self::Date(i32::MAX) | Self::Timestamp(i64::MAX) => INFINITY.to_owned(),
            Self::Date(i32::MIN) | Self::Timestamp(i64::MIN) => format!("-{INFINITY}"),
            Self::Date(days) => date_text((*days).into()),
            Self::Time(us) => with_time(String::new(), *us),
            Self::Timestamp(us) => {
                with_time(date_text(us.div_euclid(DAY_US)) + "T", us.rem_euclid(DAY_US)) + "Z"
            }
            Self::Interval(months, days, us) => interval_text(*months, *days, *us),
            Self::Bytes(bytes) => BASE64_STANDARD.encode(bytes),
            Self::List(items) => match kind {
                Type::Struct(fields) | Type::Record(fields) => object(
                    fields.iter().zip(items).map(|(field, item)| (&field.name, item.json(&field.kind))),
                ),
                Type::Array(kind) => {
                    format!("[{}]", items.iter().map(|item| item.json(kind)).collect::<Vec<_>>().join(","))
                }
                _ => "null".to_owned(),
            },
        })
    }

    /// Whether its text is JSON, for any type.
    pub(crate) fn is_bare(&self) -> bool {
        matches!(self, Self::Null | Self::Boolean(_) | Self::Integer(_) | Self::List(_))
            || matches!(self, Self::Double(value) if value.is_finite())
    }

    /// It as JSON. A decimal is a string, because most parsers would round a number.
    #[must_use]
    pub fn json(&self, kind: &Type) -> String {
        let text = self.text(kind);
        if self.is_bare() || kind.is_json() {
            return text.into_owned();
        }
        let mut json = String::with_capacity(text.len() + 2);
        push_quoted(&mut json, &text);
        json
    }
}

pub(crate) fn push_quoted(json: &mut String, text: &str) {
    // Without an early exit, the loop is vectorized.
    if text.bytes().fold(false, |found, byte| found | matches!(byte, ..b' ' | b'"' | b'\\')) {
        json.push_str(&serde_json::Value::from(text).to_string());
    } else {
        json.push('"');
        json.push_str(text);
        json.push('"');
    }
}

/// A JSON object from names and JSON texts.
pub fn object(members: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let members: Vec<_> = members.into_iter().collect();
    let bytes = members.iter().map(|(name, json)| name.as_ref().len() + json.as_ref().len() + "\"\":,".len());
    let mut object = String::with_capacity(1 + bytes.sum::<usize>());
    for (name, json) in &members {
        object.push(if object.is_empty() { '{' } else { ',' });
        push_quoted(&mut object, name.as_ref());
        object.push(':');
        object.push_str(json.as_ref());
    }
    object + if members.is_empty() { "{}" } else { "}" }
}

/// Some languages write whole numbers as `5.0` or `1e3`.
fn integer(text: &str) -> Option<i64> {
    text.parse().ok().or_else(|| Decimal::parse(text)?.exactly(u8::MAX, 0)?.0.try_into().ok())
}

#[inline]
pub(crate) fn days(year: i64, month: i64, day: i64) -> Option<i32> {
    let date = NaiveDate::from_ymd_opt(year.try_into().ok()?, month.try_into().ok()?, day.try_into().ok()?)?;
    (1..=9999).contains(&year).then(|| date.to_epoch_days())
}

/// At most seven digits.
fn number(digits: &[u8]) -> Option<i64> {
    digits
        .iter()
        .try_fold(0, |number, digit| digit.is_ascii_digit().then(|| 10 * number + i64::from(digit - b'0')))
}

fn infinity<T>(text: &str, [earliest, latest]: [T; 2]) -> Option<T> {
    let (word, value) = text.strip_prefix('-').map_or((text, latest), |word| (word, earliest));
    (word == INFINITY).then_some(value)
}

/// As in ISO 8601, the year 0 is 1 BC, and a year that is negative or has more than four digits has a sign.
fn date(text: &str) -> Option<i32> {
    let &[ref year @ .., b'-', a, b, b'-', c, d] = text.as_bytes() else { return None };
    let year = match year {
        [_, _, _, _] => number(year)?,
        [b'+', digits @ ..] if (5..=7).contains(&digits.len()) => number(digits)?,
        [b'-', digits @ ..] if digits.len() == 4 => -number(digits)?,
        _ => return None,
    };
    let in_cycle = days(400 + year.rem_euclid(400), number(&[a, b])?, number(&[c, d])?)?;
    let days = i64::from(in_cycle) + (year.div_euclid(400) - 1) * CYCLE_DAYS;
    days.try_into().ok().filter(|days| DAYS.contains(days))
}

fn time(text: &str) -> Option<i64> {
    // The usual form is much faster to read without chrono.
    if let [a, b, b':', c, d, b':', e, f, ref rest @ ..] = *text.as_bytes()
        && let [Some(hour @ ..24), Some(minute @ ..60), Some(second @ ..60)] =
            [[a, b], [c, d], [e, f]].map(|two| number(&two))
        && let Some(us) = match rest {
            [] => Some(0),
            [b'.', digits @ ..] if (1..=6).contains(&digits.len()) => {
                number(digits).map(|part| part * 10_i64.pow(6 - digits.len() as u32))
            }
            _ => None,
        }
    {
        return Some((3_600 * hour + 60 * minute + second) * SECOND_US + us);
    }
    if text == END_OF_DAY {
        return Some(DAY_US);
    }
    (text.parse::<NaiveTime>().ok()? - NaiveTime::MIN).num_microseconds()
}

/// A time without an offset is in UTC.
fn timestamp(text: &str) -> Option<i64> {
    let year_bytes = 4 + text.bytes().skip(4).position(|byte| byte == b'-')?;
    let (day, rest) = text.split_at_checked(year_bytes + "-12-31".len())?;
    let midnight = i64::from(date(day)?).checked_mul(DAY_US)?;
    let Some(rest) = rest.strip_prefix(['T', 't', ' ']) else { return rest.is_empty().then_some(midnight) };
    let (clock, zone) = rest.split_at(
        rest.bytes().position(|byte| matches!(byte, b'Z' | b'z' | b'U' | b'+' | b'-')).unwrap_or(rest.len()),
    );
    let minutes = match *zone.as_bytes() {
        [] | [b'Z' | b'z'] | [b'U', b'T', b'C'] => 0,
        [b'+' | b'-', a, b] => 60 * number(&[a, b])?,
        [b'+' | b'-', a, b, b':', c, d] | [b'+' | b'-', a, b, c, d] => {
            60 * number(&[a, b])? + number(&[c, d])?
        }
        _ => return None,
    };
    let offset = if zone.starts_with('-') { minutes } else { -minutes } * 60 * SECOND_US;
    let clock = Some(clock.trim_end()).filter(|clock| *clock != END_OF_DAY)?;
    midnight.checked_add(time(clock)? + offset)
}

/// Each part has its own sign, as in `1 year -2 mons +3 days -100:00:00.5`.
fn interval(text: &str) -> Option<Datum<'static>> {
    let (mut words, mut months, mut days) = (text.split(' '), 0_i32, 0_i32);
    while let Some(count) = words.next() {
        let Some(unit) = words.next() else { return Some(Datum::Interval(months, days, duration(count)?)) };
        let (total, factor) = match unit.strip_suffix('s').unwrap_or(unit) {
            "year" => (&mut months, 12),
            "mon" | "month" => (&mut months, 1),
            "day" => (&mut days, 1),
            _ => return None,
        };
        *total = total.checked_add(count.parse::<i32>().ok()?.checked_mul(factor)?)?;
    }
    Some(Datum::Interval(months, days, 0))
}

fn duration(text: &str) -> Option<i64> {
    let (hours, rest) = text.split_once(':')?;
    let hours_us = hours.parse::<i64>().ok()?.checked_abs()?.checked_mul(3_600 * SECOND_US)?;
    let us = hours_us.checked_add(time(&format!("00:{rest}"))?).filter(|us| *us <= INTERVAL_US_MAX)?;
    Some(if text.starts_with('-') { -us } else { us })
}

/// Appends the last `WIDTH` digits of a number. `format!` takes several times as long.
fn push_digits<const WIDTH: usize>(text: &mut String, mut number: i64) {
    let mut digits = [b'0'; WIDTH];
    for digit in digits.iter_mut().rev() {
        (*digit, number) = (b'0' + (number % 10) as u8, number / 10);
    }
    text.extend(digits.map(char::from));
}

/// It has capacity for a time.
fn date_text(days: i64) -> String {
    let date = NaiveDate::from_epoch_days(days.rem_euclid(CYCLE_DAYS) as i32).unwrap_or_default();
    let mut text = String::with_capacity("2026-12-31T23:59:00.000000Z".len());
    match i64::from(date.year()) + 400 * days.div_euclid(CYCLE_DAYS) {
        year @ 0..=9999 => push_digits::<4>(&mut text, year),
        year => text += &format!("{year:+05}"),
    }
    for part in [date.month(), date.day()] {
        text.push('-');
        push_digits::<2>(&mut text, part.into());
    }
    text
}

fn with_time(mut text: String, us: i64) -> String {
    let seconds = (us / SECOND_US).abs();
    text.extend((us < 0).then_some('-'));
    match seconds / 3_600 {
        hours @ ..100 => push_digits::<2>(&mut text, hours),
        hours => text += &hours.to_string(),
    }
    for part in [seconds / 60 % 60, seconds % 60] {
        text.push(':');
        push_digits::<2>(&mut text, part);
    }
    text.push('.');
    push_digits::<6>(&mut text, (us % SECOND_US).abs());
    text.truncate(text.trim_end_matches('0').trim_end_matches('.').len());
    text
}

fn interval_text(months: i32, days: i32, us: i64) -> String {
    let units = [(months / 12, "year"), (months % 12, "mon"), (days, "day")]
        .into_iter()
        .filter(|(count, _)| *count != 0);
    let mut parts: Vec<_> =
        units.map(|(count, unit)| format!("{count} {unit}{}", if count == 1 { "" } else { "s" })).collect();
    if us != 0 || parts.is_empty() {
        parts.push(with_time(String::new(), us));
    }
    parts.join(" ")
}
