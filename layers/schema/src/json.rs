//! Decodes JSON objects. Numbers are read from their text, so no digit is lost.

use crate::column::{Column, Fields, Type};
use crate::datum::Datum;
use crate::limits::NUMERIC_SCALE_MAX;
use crate::misfit::{Findings, Misfit};
use crate::modifier::fitted;
use crate::numeric::Numeric;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer as _};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;

/// A string that borrows unless it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

struct Members<F>(F);

impl<'a, F: FnMut(Cow<'a, str>, &'a str)> Visitor<'a> for Members<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((Text(name), value)) = map.next_entry::<_, &RawValue>()? {
            self.0(name, value.get());
        }
        Ok(())
    }
}

/// Hands over the name and the JSON text of each member of an object. None if `json` turns out to be no object.
pub fn members<'a>(json: &'a [u8], each: impl FnMut(Cow<'a, str>, &'a str)) -> Option<()> {
    let mut parser = serde_json::Deserializer::from_str(std::str::from_utf8(json).ok()?);
    parser.deserialize_map(Members(each)).and_then(|()| parser.end()).ok()
}

/// The elements of a JSON array; none of anything else.
pub fn elements(json: &str) -> impl Iterator<Item = &str> {
    serde_json::from_str::<Vec<&RawValue>>(json).unwrap_or_default().into_iter().map(RawValue::get)
}

/// The content of a valid JSON text, if that is a string.
#[inline]
pub(crate) fn string(json: &str) -> Option<Cow<'_, str>> {
    let content = json.strip_prefix('"')?.strip_suffix('"')?;
    if content.contains('\\') {
        serde_json::from_str(json).ok().map(Cow::Owned)
    } else {
        Some(content.into())
    }
}

/// Whether `jsonb` can hold the strings and numbers of a JSON text.
pub(crate) fn fits_jsonb(mut json: &str) -> bool {
    let may_not_fit = json.len() > NUMERIC_SCALE_MAX as usize
        || json.as_bytes().windows(2).any(|pair| matches!(pair, br"\u" | [b'0'..=b'9', b'e' | b'E']));
    while may_not_fit && let Some(start) = json.find(|c| matches!(c, '"' | '0'..='9')) {
        let Some(rest) = skip_scalar(&json[start..]) else { return false };
        json = rest;
    }
    true
}

/// What follows a string or a number. None if `jsonb` cannot hold it.
fn skip_scalar(json: &str) -> Option<&str> {
    if json.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(json).into_iter();
        let Text(text) = strings.next()?.ok()?;
        return (!text.contains('\0')).then(|| &json[strings.byte_offset()..]);
    }
    let rest = json.trim_start_matches(|c| matches!(c, '0'..='9' | '.' | 'e' | 'E' | '+' | '-'));
    Numeric::parse(&json[..json.len() - rest.len()]).map(|_| rest)
}

/// A value that [`members`] has found in `object`, with the white space around it.
pub(crate) fn with_space<'a>(object: &'a [u8], value: &'a str) -> &'a str {
    let (before, rest) = object.split_at(value.as_ptr().addr() - object.as_ptr().addr());
    let span = before.trim_ascii_end().len()..object.len() - rest[value.len()..].trim_ascii_start().len();
    str::from_utf8(&object[span]).unwrap_or(value)
}

/// What follows the colon of a column's member. None if the member is left out.
pub(crate) fn member(value: &Datum<'_>, column: &Column) -> Option<String> {
    let json = value.json(&column.kind);
    let is_absent = value.is_null() || (json == "null" && !column.holds_json_null());
    (!is_absent)
        .then(|| if column.keeps_space() && json.starts_with(' ') { format!(" {json}") } else { json })
}

pub(crate) fn no_object() -> Misfit {
    Misfit::new("", r#"the value is not a JSON object: give one such as {"name":"value"}"#)
}

/// Decodes the wanted members of an object into `row`, which is all NULL.
pub(crate) fn read<'a>(
    fields: &Fields,
    object: &'a [u8],
    wanted: Option<&[bool]>,
    row: &mut [Datum<'a>],
    findings: &mut Findings,
) -> Option<()> {
    // Most writers keep the order of the columns.
    let mut next = 0;
    members(object, |name, json| {
        let is_next = fields.get(next).is_some_and(|column| column.name == name);
        let Some(place) = is_next.then_some(next).or_else(|| fields.place(&name)) else {
            if findings.is_closed && !fields.removed.contains(&*name) {
                findings.note(|| Misfit::undeclared(&name));
            }
            return;
        };
        next = place + 1;
        if !row[place].is_null() {
            findings.note(|| Misfit::new(&name, "appears twice: remove one"));
        }
        if wanted.is_none_or(|wanted| wanted[place]) {
            let (slot, column) = (&mut row[place], &fields[place]);
            // The most frequent values are decoded in place.
            match &column.kind {
                Type::Bigint if let Ok(number) = json.parse() => slot.set(Datum::Integer(number)),
                Type::Integer if let Ok(number) = json.parse::<i32>() => {
                    slot.set(Datum::Integer(number.into()))
                }
                Type::Text if let Some(text) = string(json) => slot.set(Datum::Text(text)),
                Type::Jsonb if fits_jsonb(json) => slot.set(Datum::Text(json.into())),
                Type::Json if column.is_verbatim => {
                    // Many writers put one space after the colon.
                    let text = with_space(object, json);
                    slot.set(Datum::Text(text.strip_prefix(' ').unwrap_or(text).into()));
                }
                kind => {
                    slot.set(findings.within(&name, |findings| datum(json, kind, column.modifier, findings)))
                }
            }
        }
    })
}

/// Notes the wanted columns that must have a value and have none.
#[inline]
pub(crate) fn note_missing(
    fields: &Fields,
    row: &[Datum<'_>],
    wanted: Option<&[bool]>,
    findings: &mut Findings,
) {
    for (place, (column, value)) in fields.iter().zip(row).enumerate() {
        if column.not_null && value.is_null() && wanted.is_none_or(|wanted| wanted[place]) {
            findings.note(|| Misfit::missing(&column.name));
        }
    }
}

fn datum<'a>(json: &'a str, kind: &Type, modifier: Option<i32>, findings: &mut Findings) -> Datum<'a> {
    // An exponent or padding makes a value much longer than its JSON.
    let may_grow = matches!(kind, Type::Numeric | Type::Char);
    if may_grow && !findings.admits(0) {
        return Datum::Null;
    }
    match fitting(json, kind, modifier, findings).map(|value| fitted(value, kind, modifier)) {
        Some(Some(Datum::Text(text)))
            if may_grow && !findings.admits(text.len() / size_of::<Datum<'_>>()) =>
        {
            Datum::Null
        }
        Some(Some(value)) => value,
        Some(None) => findings.note(|| {
            let limit = modifier.map(|modifier| kind.modifier_text(modifier)).unwrap_or_default();
            Misfit::new("", format!("does not fit the type {kind}{limit}: shorten or round it"))
        }),
        None => findings.note(|| Misfit::new("", kind.expectation())),
    }
}

fn fitting<'a>(
    json: &'a str,
    kind: &Type,
    modifier: Option<i32>,
    findings: &mut Findings,
) -> Option<Datum<'a>> {
    match kind {
        _ if json == "null" => Some(Datum::Null),
        Type::Jsonb if !fits_jsonb(json) => None,
        Type::Json | Type::Jsonb | Type::Map(..) => Some(Datum::Text(json.into())),
        Type::Text
        | Type::Varchar
        | Type::Char
        | Type::Int2vector
        | Type::Oidvector
        | Type::Jsonpath
        | Type::Unknown => string(json).map(Datum::Text),
        Type::Enum(kind) => string(json).filter(|label| kind.position(label).is_some()).map(Datum::Text),
        Type::Boolean => json.parse().ok().map(Datum::Boolean),
        Type::Real | Type::Double if matches!(json, r#""NaN""# | r#""Infinity""# | r#""-Infinity""#) => {
            Datum::parse(json.trim_matches('"'), kind)
        }
        Type::Smallint | Type::Integer | Type::Bigint | Type::Real | Type::Double => Datum::parse(json, kind),
        Type::Oid
        | Type::Regclass
        | Type::Regtype
        | Type::Regproc
        | Type::Regnamespace
        | Type::OidAlias(_) => Datum::parse(json, kind),
        Type::Decimal(..) | Type::Numeric => Datum::parse(json.trim_matches('"'), kind),
        Type::Date
        | Type::Time
        | Type::Timestamp
        | Type::Timestamptz
        | Type::Interval
        | Type::Bytea
        | Type::Uuid
        | Type::Inet
        | Type::Name
        | Type::Byte => {
            let text = string(json)?;
            Datum::parse(&text, kind).map(Datum::into_owned)
        }
        Type::Array(element) => {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            findings.admits(items.len() * element.width()).then(|| {
                Datum::List(items.iter().map(|item| datum(item.get(), element, modifier, findings)).collect())
            })
        }
        Type::Struct(fields) | Type::Record(fields) => {
            let mut row = vec![Datum::Null; fields.len()];
            read(fields, json.as_bytes(), None, &mut row, findings)?;
            note_missing(fields, &row, None, findings);
            Some(Datum::List(row))
        }
    }
}

impl<'a> Datum<'a> {
    /// Reads what [`Self::json`] writes. None unless all of it fits.
    #[must_use]
    pub fn from_json(json: &'a str, kind: &Type) -> Option<Self> {
        let mut findings = Findings { is_closed: true, ..Findings::default() };
        let datum = datum(serde_json::from_str::<&RawValue>(json).ok()?.get(), kind, None, &mut findings);
        findings.first.is_none().then_some(datum)
    }
}
