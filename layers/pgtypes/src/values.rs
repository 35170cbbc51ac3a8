//! Reads, prints and orders a value of any type. Literals, parameters, casts and results all come here.

use crate::types::{Family, family};
use crate::{Context, Result, Value, containers, json, numbers, objects, strings, time};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;
use std::cmp::Ordering;

/// The input function of a type.
///
/// # Errors
/// PostgreSQL's, for text that is malformed or out of range.
pub fn input(text: &str, kind: &Type, context: &Context) -> Result<Value> {
    match family(kind) {
        Family::Numbers => numbers::input(text, kind, context),
        Family::Time => time::input(text, kind, context),
        Family::Strings => strings::input(text, kind, context),
        Family::Json => json::input(text, kind, context),
        Family::Containers => containers::input(text, kind, context),
        Family::Objects => objects::input(text, kind, context),
    }
}

/// The output function of a type, for a value that is not NULL.
///
/// # Errors
/// If the value is not valid for the type.
pub fn output<'a>(value: &'a Datum<'_>, kind: &Type, context: &Context) -> Result<Cow<'a, str>> {
    match family(kind) {
        Family::Numbers => numbers::output(value, kind, context),
        Family::Time => time::output(value, kind, context),
        Family::Strings => strings::output(value, kind, context),
        Family::Json => json::output(value, kind, context),
        Family::Containers => containers::output(value, kind, context),
        Family::Objects => objects::output(value, kind, context),
    }
}

/// Whether values of a type can be compared, sorted and grouped.
#[must_use]
pub fn is_ordered(kind: &Type) -> bool {
    match kind {
        Type::Json | Type::Jsonpath | Type::Map(..) => false,
        Type::Array(element) => is_ordered(element),
        Type::Record(fields) | Type::Struct(fields) => fields.iter().all(|field| is_ordered(&field.kind)),
        _ => true,
    }
}

/// Whether equal values of a type can differ, as 1.0 and 1.00 do.
#[must_use]
pub fn has_forms(kind: &Type) -> bool {
    matches!(
        kind.element(),
        Type::Real
            | Type::Double
            | Type::Numeric
            | Type::Char
            | Type::Interval
            | Type::Jsonb
            | Type::Record(_)
    )
}

/// Appends bytes that compare as the value does. The value is not NULL.
///
/// Equal values have equal keys, and no key is a prefix of another. All integers share one encoding, and so do both
/// floats, `Decimal` and `Numeric`, and `json` and `jsonb`.
///
/// # Errors
/// If the value is not valid for the type.
pub fn sort_key(value: &Datum<'_>, kind: &Type, key: &mut Vec<u8>) -> Result<()> {
    match family(kind) {
        Family::Numbers => numbers::sort_key(value, kind, key),
        Family::Objects => objects::sort_key(value, kind, key),
        Family::Time => time::sort_key(value, kind, key),
        Family::Strings => strings::sort_key(value, kind, key),
        Family::Json => json::sort_key(value, kind, key),
        Family::Containers => containers::sort_key(value, kind, key),
    }
}

/// Compares two values of one type that are not NULL.
///
/// # Errors
/// If a value is not valid for the type.
pub fn compare(left: &Datum<'_>, right: &Datum<'_>, kind: &Type) -> Result<Ordering> {
    match (left, right, kind) {
        (Datum::Integer(left), Datum::Integer(right), _) => Ok(left.cmp(right)),
        (Datum::Text(left), Datum::Text(right), Type::Text | Type::Varchar) => Ok(left.cmp(right)),
        _ => {
            let (mut left_key, mut right_key) = (Vec::new(), Vec::new());
            sort_key(left, kind, &mut left_key)?;
            sort_key(right, kind, &mut right_key)?;
            Ok(left_key.cmp(&right_key))
        }
    }
}

/// White space as C's `isspace` defines it.
pub(crate) fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

pub(crate) fn text(text: impl Into<String>) -> Value {
    Datum::Text(text.into().into())
}

pub(crate) fn integer(number: usize) -> Value {
    Datum::Integer(number as i64)
}
