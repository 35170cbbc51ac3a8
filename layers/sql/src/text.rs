//! Values as PostgreSQL reads and writes them.

use crate::error::{Failure, Result};
use ebla_client::Error;
use ebla_pgtypes::Context;
use ebla_pgtypes::types::oid_of;
use ebla_schema::{Datum, Type};
use std::borrow::Cow;
use std::sync::LazyLock;

/// The context of what does not depend on a session.
pub(crate) static DEFAULTS: LazyLock<Context> = LazyLock::new(Context::default);

/// The text of a value in a result, with the default settings.
#[must_use]
pub fn output<'a>(value: &'a Datum<'_>, kind: &Type) -> Cow<'a, str> {
    output_in(value, kind, &DEFAULTS).unwrap_or_else(|_| value.text(kind))
}

/// The same with the settings of a session. What drivers see as `json` is JSON, such as a struct.
///
/// # Errors
/// If the value is not valid for the type.
pub fn output_in<'a>(value: &'a Datum<'_>, kind: &Type, context: &Context) -> Result<Cow<'a, str>, Error> {
    if matches!(value, Datum::List(_)) && oid_of(kind) == oid_of(&Type::Json) {
        return Ok(value.text(kind));
    }
    Ok(ebla_pgtypes::output(value, kind, context).map_err(Failure::from)?)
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

/// Reads a string literal or a parameter.
pub(crate) fn input(text: &str, kind: &Type) -> Result<Datum<'static>> {
    Ok(ebla_pgtypes::input(text, kind, &DEFAULTS)?)
}

/// Converts a value as an assignment or a cast does. Numbers are rounded.
pub(crate) fn convert(value: Datum<'static>, from: &Type, to: &Type) -> Result<Datum<'static>> {
    if from == to { Ok(value) } else { Ok(ebla_pgtypes::cast(&value, from, to, &DEFAULTS)?) }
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
