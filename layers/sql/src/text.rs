//! Values as PostgreSQL reads and writes them.

use crate::error::{Result, failed, overflow};
use ebla_schema::{Datum, Decimal, Type};
use std::borrow::Cow;

/// The text of a value in a result.
#[must_use]
pub fn output<'a>(value: &'a Datum<'_>, kind: &Type) -> Cow<'a, str> {
    match (value, kind) {
        (Datum::Boolean(value), _) => if *value { "t" } else { "f" }.into(),
        (Datum::Timestamp(_), _) => value
            .text(kind)
            .replace('T', " ")
            .replace('Z', if *kind == Type::Timestamptz { "+00" } else { "" })
            .into(),
        (Datum::Bytes(bytes), _) => format!("\\x{}", hex::encode(bytes)).into(),
        // PostgreSQL has no arrays of arrays with different lengths. Those are JSON.
        (Datum::List(items), Type::Array(kind)) if !matches!(**kind, Type::Array(_)) => {
            array(items.iter().map(|item| (!item.is_null()).then(|| output(item, kind)))).into()
        }
        _ => value.text(kind),
    }
}

/// An array such as `{a,"b c",NULL}`.
pub fn array(items: impl IntoIterator<Item = Option<impl AsRef<str>>>) -> String {
    let quoted = |text: &str| {
        let is_special = |c: char| c.is_whitespace() || "{},\"\\".contains(c);
        match text.is_empty() || text.eq_ignore_ascii_case("null") || text.contains(is_special) {
            true => format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")),
            false => text.to_owned(),
        }
    };
    let items =
        items.into_iter().map(|item| item.map_or_else(|| "NULL".to_owned(), |text| quoted(text.as_ref())));
    format!("{{{}}}", items.collect::<Vec<_>>().join(","))
}

/// The elements of an array of one dimension, in PostgreSQL's form or as JSON.
pub(crate) fn elements(text: &str) -> Option<Vec<Option<String>>> {
    if let Ok(items) = serde_json::from_str::<Vec<&serde_json::value::RawValue>>(text) {
        return Some(items.iter().map(|item| unquoted(item.get())).collect());
    }
    let (mut rest, mut items) = (text.trim().strip_prefix('{')?.strip_suffix('}')?.trim(), Vec::new());
    while !rest.is_empty() {
        if !items.is_empty() {
            rest = rest.strip_prefix(',')?.trim_start();
        }
        if let Some(quoted) = rest.strip_prefix('"') {
            let (mut chars, mut item) = (quoted.chars(), String::new());
            loop {
                match chars.next()? {
                    '"' => break,
                    '\\' => item.push(chars.next()?),
                    c => item.push(c),
                }
            }
            items.push(Some(item));
            rest = chars.as_str().trim_start();
        } else {
            let (item, after) = rest.split_at(rest.find([',', '{', '}', '"', '\\']).unwrap_or(rest.len()));
            let item = Some(item.trim()).filter(|item| !item.is_empty())?;
            items.push((!item.eq_ignore_ascii_case("null")).then(|| item.to_owned()));
            rest = after;
        }
    }
    Some(items)
}

/// JSON as text: a string loses its quotes, and `null` is none.
#[must_use]
pub fn unquoted(json: &str) -> Option<String> {
    serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()))
}

/// A `timestamp` ignores an offset, and JDBC relies on that.
pub(crate) fn without_offset(text: &str) -> &str {
    let offset = text.find(':').and_then(|clock| Some(clock + text[clock..].find(['+', '-'])?));
    text[..offset.unwrap_or(text.len())].trim_end()
}

/// Reads a string literal or a parameter.
pub(crate) fn input(text: &str, kind: &Type) -> Result<Datum<'static>> {
    let invalid = || {
        failed("22P02", format!("{:?} {}", text.chars().take(100).collect::<String>(), kind.expectation()))
    };
    let trimmed = text.trim();
    let value = match kind {
        Type::Text => Datum::parse(text, kind),
        Type::Bytea if !text.starts_with("\\x") => Some(Datum::Bytes(text.as_bytes().into())),
        Type::Decimal(..) => return fitted(Decimal::parse(trimmed).ok_or_else(invalid)?, kind),
        // Drivers add a time or a zone.
        Type::Date => trimmed.split([' ', 'T']).next().and_then(|day| Datum::parse(day, kind)),
        Type::Time => trimmed.split(['+', '-']).next().and_then(|time| Datum::parse(time, kind)),
        Type::Timestamp => Datum::parse(without_offset(trimmed), kind),
        Type::Struct(_) => Datum::from_json(text, kind),
        Type::Array(element) => match Datum::from_json(text, kind) {
            None => {
                let items = elements(text).ok_or_else(invalid)?.into_iter();
                Some(Datum::List(
                    items
                        .map(|item| item.map_or(Ok(Datum::Null), |item| input(&item, element)))
                        .collect::<Result<_>>()?,
                ))
            }
            list => list,
        },
        _ => Datum::parse(trimmed, kind),
    };
    value.map(Datum::into_owned).ok_or_else(invalid)
}

/// Writes a UUID, or those of an array, in lower case with hyphens. Other text stays.
#[must_use]
pub fn canonical_uuids(text: &str) -> String {
    const SEPARATORS: [char; 5] = ['{', '}', ',', '"', ' '];
    let canonical = |part: &str| {
        let word = part.trim_end_matches(SEPARATORS);
        uuid::Uuid::try_parse(word)
            .map_or_else(|_| part.to_owned(), |id| format!("{id}{}", &part[word.len()..]))
    };
    text.split_inclusive(SEPARATORS).map(canonical).collect()
}

/// Converts a value as an assignment or a cast does. Numbers are rounded.
pub(crate) fn convert(value: Datum<'static>, from: &Type, to: &Type) -> Result<Datum<'static>> {
    let is_exact = to.is_number() && *to != Type::Double;
    match (value, from, to) {
        (value, ..) if from == to || value.is_null() => Ok(value),
        (Datum::List(items), Type::Array(from), Type::Array(to)) => {
            Ok(Datum::List(items.into_iter().map(|item| convert(item, from, to)).collect::<Result<_>>()?))
        }
        (Datum::Integer(number), ..) if is_exact => fitted(Decimal(number.into(), 0), to),
        (Datum::Decimal(number), ..) if is_exact => fitted(number, to),
        (Datum::Double(number), ..) if is_exact => {
            let number = if matches!(to, Type::Decimal(..)) { number } else { number.round_ties_even() };
            let exact =
                Decimal::parse(&number.to_string()).or_else(|| Decimal::parse(&format!("{number:.38}")));
            fitted(exact.ok_or_else(overflow)?, to)
        }
        (Datum::Text(text), ..) => input(&text, to),
        (Datum::Boolean(value), _, Type::Text) => input(&value.to_string(), to),
        (value, _, Type::Json) => input(&value.json(from), to),
        (value, ..) => input(&output(&value, from), to),
    }
}

fn fitted(number: Decimal, to: &Type) -> Result<Datum<'static>> {
    let value = match to {
        Type::Decimal(digits, scale) => {
            number.rounded(*scale).filter(|number| number.digits() <= *digits).map(Datum::Decimal)
        }
        _ => {
            let whole = number.rounded(0).and_then(|whole| i64::try_from(whole.0).ok());
            whole.filter(|whole| *to == Type::Bigint || i32::try_from(*whole).is_ok()).map(Datum::Integer)
        }
    };
    value.ok_or_else(overflow)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_array_reads_back(items in prop::collection::vec(prop::option::of("[a{},\"\\\\ é]{0,4}|null"), 0..4)) {
            prop_assert_eq!(elements(&array(items.clone())), Some(items));
        }

        #[test]
        fn what_reads_as_an_array_has_one_text(text in "\\{[a1{},\"\\\\ é]{0,8}\\}") {
            if let Some(items) = elements(&text) {
                prop_assert_eq!(elements(&array(items.clone())), Some(items));
            }
        }
    }
}
