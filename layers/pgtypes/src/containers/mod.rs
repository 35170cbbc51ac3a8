//! Arrays, records and structs.
//!
//! Every lower bound is 1, and the number of dimensions is part of an array's type. A stored array may be ragged.
//!
//! | File | What it holds |
//! |---|---|
//! | `array.rs` | the dimensions, elements and sort key of an array |
//! | `literal.rs` | reads and prints `{1,2}`; prints `(1,a)` |
//! | `functions.rs` | functions that measure, build and expand arrays |
//! | `search.rs` | functions that compare elements |

mod array;
mod functions;
mod literal;
mod search;

use crate::values::integer;
use crate::{Call, Context, Error, Function, Result, Value};
use array::Array;
pub use array::{dimension_count, has_nested_array, with_dimensions};
use ebla_schema::{Datum, Type};
pub use literal::literal_dimensions;
use std::borrow::Cow;

/// What comes next in a sort key.
enum Marker {
    End,
    Value,
    Null,
}

pub(crate) fn functions() -> Vec<Function> {
    functions::functions().into_iter().chain(search::functions()).collect()
}

/// The types that reach drivers as JSON are also read from it.
pub(crate) fn input(text: &str, kind: &Type, context: &Context) -> Result<Value> {
    let from_json = || Datum::from_json(text, kind).map(Datum::into_owned);
    match kind {
        Type::Array(element) if matches!(**element, Type::Array(_) | Type::Struct(_)) => {
            from_json().map_or_else(|| literal::read_array(text, kind, context), Ok)
        }
        Type::Array(_) => literal::read_array(text, kind, context),
        Type::Struct(_) => {
            from_json().ok_or_else(|| Error::syntax("22P02", text, kind, "a JSON object with its fields"))
        }
        _ => Err(Error::unsupported("input of an anonymous composite type")),
    }
}

pub(crate) fn output<'a>(value: &'a Datum<'_>, kind: &Type, context: &Context) -> Result<Cow<'a, str>> {
    let mut text = String::new();
    match (value, kind) {
        (_, Type::Struct(_)) => return Ok(value.text(kind)),
        (Datum::List(values), Type::Record(fields)) => {
            literal::print_record(values, fields, context, &mut text)?
        }
        _ => literal::print_array(Array::new(value, kind)?, context, &mut text)?,
    }
    Ok(text.into())
}

pub(crate) fn cast(value: &Datum<'_>, from: &Type, to: &Type, context: &Context) -> Result<Value> {
    let values: Result<_> = match (value, from, to) {
        (Datum::Text(json), ..) => return input(json, to, context),
        _ if dimension_count(from) != dimension_count(to) => {
            Array::new(value, from)?.is_empty().then(Vec::new).ok_or_else(array::other_dimensions)
        }
        (Datum::List(items), Type::Array(from), Type::Array(to)) => {
            map_elements(items, context, |item| crate::cast(item, from, to, context))
        }
        (
            Datum::List(values),
            Type::Record(from) | Type::Struct(from),
            Type::Record(to) | Type::Struct(to),
        ) => {
            let fields = values.iter().zip(from.iter().zip(to.iter()));
            fields.map(|(value, (from, to))| crate::cast(value, &from.kind, &to.kind, context)).collect()
        }
        _ => Err(Error::mistyped()),
    };
    values.map(Datum::List)
}

pub(crate) fn sort_key(value: &Datum<'_>, kind: &Type, key: &mut Vec<u8>) -> Result<()> {
    match (value, kind) {
        (Datum::List(values), Type::Record(fields) | Type::Struct(fields)) => values
            .iter()
            .zip(fields.iter())
            .try_for_each(|(value, field)| member_key(value, &field.kind, key)),
        _ => Array::new(value, kind)?.sort_key(key),
    }
}

/// The sort key of an element or a field. NULL equals NULL and sorts last.
fn member_key(value: &Datum<'_>, kind: &Type, key: &mut Vec<u8>) -> Result<()> {
    if value.is_null() {
        key.push(Marker::Null as u8);
        return Ok(());
    }
    key.push(Marker::Value as u8);
    crate::sort_key(value, kind, key)
}

/// Computes an element from each item. They may be far larger than the items.
pub(crate) fn map_elements(
    items: &[Datum<'_>],
    context: &Context,
    compute: impl Fn(&Datum<'_>) -> Result<Value>,
) -> Result<Vec<Value>> {
    let mut bytes = 0;
    let counted = |item| {
        let element = compute(item)?;
        bytes += heap_bytes(&element);
        context.check_size(bytes).map(|()| element)
    };
    items.iter().map(counted).collect()
}

/// The memory that a copy of a value allocates.
#[inline]
#[must_use]
pub fn heap_bytes(value: &Datum<'_>) -> usize {
    match value {
        Datum::Text(text) => text.len(),
        Datum::Bytes(bytes) => bytes.len(),
        Datum::List(items) => items.iter().map(|item| size_of::<Value>() + heap_bytes(item)).sum(),
        _ => 0,
    }
}

/// An argument as an element of the result. It may be a `Decimal` that passed for a `numeric`.
fn new_element(call: &Call<'_>, index: usize) -> Result<Value> {
    crate::cast(&call.arguments[index], &call.types[index], call.result.element(), call.context)
}

fn owned(value: &Datum<'_>) -> Value {
    value.clone().into_owned()
}
