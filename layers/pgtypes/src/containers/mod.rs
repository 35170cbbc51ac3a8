//! Arrays, records and structs.

use crate::{Context, Error, Function, Result, Value};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;

pub(crate) fn functions() -> Vec<Function> {
    Vec::new()
}

pub(crate) fn input(text: &str, kind: &Type, _: &Context) -> Result<Value> {
    Datum::parse(text, kind).map(Datum::into_owned).ok_or_else(|| Error::unsupported("SKELETON"))
}

pub(crate) fn output<'a>(value: &'a Datum<'_>, kind: &Type, _: &Context) -> Result<Cow<'a, str>> {
    Ok(value.text(kind))
}

pub(crate) fn cast(value: &Datum<'_>, from: &Type, to: &Type, context: &Context) -> Result<Value> {
    crate::input(&value.text(from), to, context) // SKELETON
}

pub(crate) fn sort_key(_: &Datum<'_>, _: &Type, key: &mut Vec<u8>) -> Result<()> {
    key.push(0);
    Err(Error::unsupported("SKELETON"))
}
