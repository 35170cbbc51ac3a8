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

/// JSON as text: a string loses its quotes, and `null` is none.
#[must_use]
pub fn unquoted(json: &str) -> Option<String> {
    serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()))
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
            let read = ebla_pgtypes::input(&array(items.clone()), &"text[]".parse().unwrap(), &DEFAULTS);
            let items = items.into_iter().map(|item| item.map_or(Datum::Null, |text| Datum::Text(text.into())));
            prop_assert_eq!(read, Ok(Datum::List(items.collect())));
        }
    }
}
