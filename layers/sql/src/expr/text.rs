//! The text of results and parameters. The output functions of `ebla_pgtypes` print it.

use crate::error::{Failure, Result};
use ebla_client::Error;
use ebla_pgtypes::Context;
use ebla_pgtypes::types::{array_of, oid_of};
use ebla_schema::{Column, Datum, Type};
use std::borrow::Cow;
use std::sync::LazyLock;

/// The context of what does not depend on a session.
pub(crate) static DEFAULTS: LazyLock<Context> = LazyLock::new(Context::default);

/// The text of a value in a result, with the default settings.
///
/// # Errors
/// If the value is not valid for the type.
pub fn output<'a>(value: &'a Datum<'_>, kind: &Type) -> Result<Cow<'a, str>, Error> {
    output_in(value, kind, &DEFAULTS)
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

/// The same for a column of a result, which may be an array of several dimensions.
///
/// # Errors
/// If the value is not valid for the type.
pub fn of_column<'a>(
    value: &'a Datum<'_>,
    column: &Column,
    context: &Context,
) -> Result<Cow<'a, str>, Error> {
    if column.is_rectangular {
        return Ok(ebla_pgtypes::output(value, &column.kind, context).map_err(Failure::from)?);
    }
    output_in(value, &column.kind, context)
}

/// The text of an array whose elements have these texts.
///
/// # Errors
/// If it is too large.
pub fn array(items: impl IntoIterator<Item = Option<String>>) -> Result<String, Error> {
    let items = items.into_iter().map(|item| item.map_or(Datum::Null, |text| Datum::Text(text.into())));
    output(&Datum::List(items.collect()), &array_of(Type::Text)).map(Cow::into_owned)
}

/// JSON as text: a string loses its quotes, and `null` is none.
#[must_use]
pub fn unquoted(json: &str) -> Option<String> {
    serde_json::from_str(json).unwrap_or_else(|_| Some(json.to_owned()))
}
