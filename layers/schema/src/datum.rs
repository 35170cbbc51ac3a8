//! One typed value, and its text.

use crate::column::Type;
use crate::decimal::Decimal;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use chrono::{DateTime, NaiveDate, NaiveTime};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::mem::ManuallyDrop;

const SECOND_US: i64 = 1_000_000;
const DAY_US: i64 = 86_400 * SECOND_US;

/// A value. It may borrow from the bytes of its row.
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub enum Datum<'a> {
    /// No value.
    #[default]
    Null,
    /// A `boolean`.
    Boolean(bool),
    /// An `integer` or a `bigint`.
    Integer(i64),
    /// A `double`.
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
    /// `text`, or the source of `json`.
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
            Type::Text => Self::Text(text.into()),
            Type::Json => Self::Text(serde_json::from_str::<&RawValue>(text).ok()?.get().into()),
            Type::Boolean => Self::Boolean(match text.to_ascii_lowercase().as_str() {
                "true" | "t" | "yes" | "y" | "on" | "1" => true,
                "false" | "f" | "no" | "n" | "off" | "0" => false,
                _ => return None,
            }),
            Type::Integer => Self::Integer(i32::try_from(integer(text)?).ok()?.into()),
            Type::Bigint => Self::Integer(integer(text)?),
            Type::Double => {
                let is_word = text.ends_with(char::is_alphabetic);
                Self::Double(text.parse().ok().filter(|number: &f64| number.is_finite() || is_word)?)
            }
            Type::Decimal(digits, scale) => Self::Decimal(Decimal::parse(text)?.exactly(*digits, *scale)?),
            Type::Date => Self::Date(date(text)?),
            Type::Time => Self::Time(time(text)?),
            Type::Timestamp | Type::Timestamptz => Self::Timestamp(timestamp(text)?),
            Type::Bytea => Self::Bytes(match text.strip_prefix("\\x") {
                Some(digits) => hex::decode(digits).ok()?.into(),
                None => BASE64_STANDARD.decode(text).ok()?.into(),
            }),
            _ => return None,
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
            Self::Double(value) => format!("{value:?}").trim_end_matches(".0").to_owned(),
            Self::Decimal(value) => value.to_string(),
            Self::Date(days) => date_text((*days).into()),
            Self::Time(us) => time_text(*us),
            Self::Timestamp(us) => {
                format!("{}T{}Z", date_text(us.div_euclid(DAY_US)), time_text(us.rem_euclid(DAY_US)))
            }
            Self::Interval(months, days, us) => interval_text(*months, *days, *us),
            Self::Bytes(bytes) => BASE64_STANDARD.encode(bytes),
            Self::List(items) => match kind {
                Type::Struct(fields) => object(
                    fields.iter().zip(items).map(|(field, item)| (&field.name, item.json(&field.kind))),
                ),
                Type::Array(kind) => {
                    format!("[{}]", items.iter().map(|item| item.json(kind)).collect::<Vec<_>>().join(","))
                }
                _ => "null".to_owned(),
            },
        })
    }

    /// It as JSON. A decimal is a string, because most parsers would round a number.
    #[must_use]
    pub fn json(&self, kind: &Type) -> String {
        let is_bare = matches!(self, Self::Null | Self::Boolean(_) | Self::Integer(_) | Self::List(_))
            || matches!(self, Self::Double(value) if value.is_finite());
        let text = self.text(kind);
        if is_bare || *kind == Type::Json {
            text.into_owned()
        } else {
            serde_json::Value::from(text).to_string()
        }
    }
}

/// A JSON object from names and JSON texts.
pub fn object(members: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> String {
    let members = members
        .into_iter()
        .map(|(name, json)| format!("{}:{}", serde_json::Value::from(name.as_ref()), json.as_ref()));
    format!("{{{}}}", members.collect::<Vec<_>>().join(","))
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

/// At most six digits.
fn number(digits: &[u8]) -> Option<i64> {
    digits
        .iter()
        .try_fold(0, |number, digit| digit.is_ascii_digit().then(|| 10 * number + i64::from(digit - b'0')))
}

fn date(text: &str) -> Option<i32> {
    let &[a, b, c, d, b'-', e, f, b'-', g, h] = text.as_bytes() else { return None };
    days(number(&[a, b, c, d])?, number(&[e, f])?, number(&[g, h])?)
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
    (text.parse::<NaiveTime>().ok()? - NaiveTime::MIN).num_microseconds()
}

/// A time without an offset is in UTC.
fn timestamp(text: &str) -> Option<i64> {
    let (day, rest) = text.split_at_checked(10)?;
    let midnight = i64::from(date(day)?) * DAY_US;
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
    Some(
        midnight
            + time(clock.trim_end())?
            + if zone.starts_with('-') { minutes } else { -minutes } * 60 * SECOND_US,
    )
}

fn date_text(days: i64) -> String {
    let beyond = || if days < 0 { "-infinity" } else { "infinity" }.to_owned();
    DateTime::from_timestamp(days * 86_400, 0).map_or_else(beyond, |time| time.date_naive().to_string())
}

fn time_text(us: i64) -> String {
    let (sign, seconds, fraction) =
        (if us < 0 { "-" } else { "" }, (us / SECOND_US).abs(), (us % SECOND_US).abs());
    let text =
        format!("{sign}{:02}:{:02}:{:02}.{fraction:06}", seconds / 3_600, seconds / 60 % 60, seconds % 60);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn interval_text(months: i32, days: i32, us: i64) -> String {
    let units = [(months / 12, "year"), (months % 12, "mon"), (days, "day")]
        .into_iter()
        .filter(|(count, _)| *count != 0);
    let mut parts: Vec<_> =
        units.map(|(count, unit)| format!("{count} {unit}{}", if count == 1 { "" } else { "s" })).collect();
    if us != 0 || parts.is_empty() {
        parts.push(time_text(us));
    }
    parts.join(" ")
}
