//! The members of JSON objects as MongoDB, pandas and PowerShell write them, in the form that a schema takes.

use super::cell::{Style, hexadecimal};
use super::json::Object;
use ebla_schema::{Datum, Type, elements, members, object};
use ebla_sql::text::unquoted;
use std::ops::Range;

/// The wrappers of MongoDB's Extended JSON around one value.
const WRAPPERS: [&str; 8] =
    ["$oid", "$uuid", "$date", "$binary", "$numberInt", "$numberLong", "$numberDouble", "$numberDecimal"];

/// Numbers that are milliseconds since 1970 in any plausible date. Smaller ones could be seconds.
const MILLISECONDS: Range<u64> = 100_000_000_000..100_000_000_000_000;

/// The name of a wrapper, and the JSON within it.
fn wrapped(json: &str) -> Option<(&'static str, String)> {
    let wrapper: Object<'_> = json.starts_with('{').then(|| serde_json::from_str(json).ok())??;
    let name = WRAPPERS.into_iter().find(|name| wrapper.names().eq([*name]))?;
    Some((name, wrapper.get(name)?.to_owned()))
}

/// The JSON of an id or a number without its wrapper.
pub fn unwrapped_key(json: &str) -> Option<String> {
    wrapped(json).map(|(_, inner)| inner).filter(|inner| inner.starts_with('"'))
}

/// The JSON that a column takes for the same value. None if the member stays as it is.
pub fn converted(json: &str, kind: &Type, style: Style) -> Option<String> {
    match kind {
        _ if kind.is_json() => None,
        Type::Array(element) => {
            let items: Vec<_> = elements(json).map(|item| (item, converted(item, element, style))).collect();
            let texts: Vec<_> = items.iter().map(|(item, new)| new.as_deref().unwrap_or(item)).collect();
            items.iter().any(|(_, new)| new.is_some()).then(|| format!("[{}]", texts.join(",")))
        }
        Type::Struct(fields) => {
            let (mut all, mut has_changed) = (Vec::new(), false);
            members(json.as_bytes(), |name, json| {
                let field = fields.iter().find(|field| field.name == name);
                let new = field.and_then(|field| converted(json, &field.kind, style));
                has_changed |= new.is_some();
                all.push((name, new.unwrap_or_else(|| json.to_owned())));
            })?;
            has_changed.then(|| object(all))
        }
        _ if json.starts_with('{') => unwrapped(json, kind),
        Type::Date | Type::Timestamp | Type::Timestamptz => time(json, kind),
        Type::Bytea => {
            let bytes = hexadecimal(&unquoted(json)?, style)?;
            Some(Datum::Bytes(bytes.into()).json(kind))
        }
        _ => None,
    }
}

fn unwrapped(json: &str, kind: &Type) -> Option<String> {
    let (name, inner) = wrapped(json)?;
    let is_time = matches!(kind, Type::Date | Type::Timestamp | Type::Timestamptz);
    match name {
        "$date" if is_time || kind.is_string() => {
            let number = unwrapped_key(&inner).map_or(Some(inner.clone()), |digits| unquoted(&digits))?;
            match number.parse() {
                Ok(ms) => from_milliseconds(ms, kind),
                Err(_) => time(&inner, kind).or(Some(inner)),
            }
        }
        "$date" => None,
        "$binary" => {
            let binary: Object<'_> = serde_json::from_str(&inner).ok()?;
            let base64 = binary.get("base64")?;
            match (kind, Datum::from_json(base64, &Type::Bytea)?, binary.get("subType")) {
                (Type::Bytea, ..) => Some(base64.to_owned()),
                (Type::Uuid, Datum::Bytes(bytes), Some("\"04\"")) => {
                    Some(format!("\"{}\"", uuid::Uuid::from_slice(&bytes).ok()?))
                }
                _ => None,
            }
        }
        _ if kind.is_number() && name.starts_with("$number") => {
            Some(Datum::parse(&unquoted(&inner)?, kind)?.json(kind))
        }
        // Hexadecimal digits would be read as base64.
        _ if *kind == Type::Bytea => None,
        _ => Some(inner),
    }
}

/// A date with a time of midnight, or a time in milliseconds.
fn time(json: &str, kind: &Type) -> Option<String> {
    if let Ok(ms) = json.parse::<i64>() {
        return from_milliseconds(ms, kind).filter(|_| MILLISECONDS.contains(&ms.unsigned_abs()));
    }
    if let Some(ms) = json.strip_prefix(r#""\/Date("#).and_then(|rest| rest.strip_suffix(r#")\/""#)) {
        return from_milliseconds(ms.parse().ok()?, kind);
    }
    let (day, clock) = json.split_once(['T', ' ']).filter(|_| *kind == Type::Date)?;
    let is_midnight = clock.starts_with("00:00") && clock.bytes().all(|byte| b"0:.+Z\"".contains(&byte));
    is_midnight.then(|| format!("{day}\""))
}

fn from_milliseconds(ms: i64, kind: &Type) -> Option<String> {
    let json = Datum::Timestamp(ms.checked_mul(1_000)?).json(&Type::Timestamp);
    if *kind == Type::Date { time(&json, kind) } else { Some(json) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_converted_only_if_nothing_is_lost() {
        for (kind, json, expected) in [
            ("text", r#"{"$oid":"64b7"}"#, Some(r#""64b7""#)),
            ("text[]", r#"["a",{"$oid":"64b7"}]"#, Some(r#"["a","64b7"]"#)),
            ("bigint", r#"{"$numberLong":"9007199254740993"}"#, Some("9007199254740993")),
            ("bigint", r#"{"$numberDouble":"1.5"}"#, None),
            ("numeric", r#"{"$numberDecimal":"1.10"}"#, Some(r#""1.10""#)),
            ("timestamptz", r#"{"$date":"2026-03-01T10:00:00Z"}"#, Some(r#""2026-03-01T10:00:00Z""#)),
            ("timestamp", r#"{"$date":{"$numberLong":"-1000"}}"#, Some(r#""1969-12-31T23:59:59Z""#)),
            ("date", r#"{"$date":"2026-03-01T00:00:00Z"}"#, Some(r#""2026-03-01""#)),
            ("date", r#""2026-03-01T00:00:00.000""#, Some(r#""2026-03-01""#)),
            ("date", r#""2026-03-01T00:00:01.000""#, None),
            ("date", "1772323200000", Some(r#""2026-03-01""#)),
            ("date", r#""\/Date(1772323200000)\/""#, Some(r#""2026-03-01""#)),
            ("timestamp", "1772323200", None),
            ("bytea", r#""0x616263""#, Some(r#""YWJj""#)),
            ("bytea", r#"{"$binary":{"base64":"YWJj","subType":"00"}}"#, Some(r#""YWJj""#)),
            ("jsonb", r#"{"$oid":"64b7"}"#, None),
        ] {
            assert_eq!(
                converted(json, &kind.parse().unwrap(), Style::default()).as_deref(),
                expected,
                "{json}"
            );
        }
    }
}
