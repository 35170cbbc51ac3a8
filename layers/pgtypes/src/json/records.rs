//! Makes records from JSON objects. The column definitions of the call give the names and types of their fields.

use super::extract::{container, part, rows, values_of};
use super::scan::{Kind, elements};
use super::{invalid, source};
use crate::containers::heap_bytes;
use crate::time::interval_input;
use crate::{Call, Error, Function, Result, Rows, Value, input, modify};
use ebla_schema::{Column, Datum, Fields, Type};

pub(super) fn functions() -> Vec<Function> {
    let both = ["json", "jsonb"].map(|json| {
        [
            Function::scalar(&format!("{json}_to_record({json}) record"), to_record).costly(),
            Function::set(&format!("{json}_to_recordset({json}) record"), to_recordset)
                .called_on_null()
                .costly(),
        ]
    });
    both.into_iter().flatten().collect()
}

fn columns<'a>(call: &Call<'a>) -> Result<&'a Fields> {
    match call.result {
        Type::Record(columns) if !columns.is_empty() => Ok(columns),
        _ => Err(Error::unsupported("a record from JSON without a list of column definitions")),
    }
}

fn to_record(call: &Call<'_>) -> Result<Value> {
    record(call, columns(call)?, container(call, Kind::Object, true)?, &mut 0)
}

fn to_recordset(call: &Call<'_>) -> Result<Rows> {
    let (columns, mut bytes) = (columns(call)?, 0);
    if call.arguments[0].is_null() {
        return Ok(Box::new(std::iter::empty()));
    }
    rows(
        call,
        elements(container(call, Kind::Array, true)?).map(|item| record(call, columns, item, &mut bytes)),
    )
}

/// `bytes` is the size of all fields so far.
fn record(call: &Call<'_>, columns: &Fields, object: &str, bytes: &mut usize) -> Result<Value> {
    if Kind::of(object) != Kind::Object {
        return Err(invalid("an element of the array is no object: give one object for each row"));
    }
    let fields = columns.iter().map(|column| {
        call.context.interrupt.check()?;
        field(call, values_of(object, &column.name).last().unwrap_or("null"), &column.kind, column, bytes)
    });
    fields.collect::<Result<_>>().map(Datum::List)
}

/// The value of a column, or of one of its elements.
fn field(call: &Call<'_>, json: &str, kind: &Type, column: &Column, bytes: &mut usize) -> Result<Value> {
    let value = match (Kind::of(json), kind) {
        (Kind::Null, _) => Datum::Null,
        (Kind::Array, Type::Array(element)) => {
            if elements(json).next().map(Kind::of) == Some(Kind::Array) {
                return Err(Error::unsupported("a multidimensional array in a record from JSON"));
            }
            let items = elements(json).map(|item| field(call, item, element, column, bytes));
            return items.collect::<Result<_>>().map(Datum::List);
        }
        (Kind::Object, Type::Array(_)) => return Err(Error::syntax("22P02", json, kind, "a JSON array")),
        _ => {
            let text = part(call, Some(json), if kind.is_json() { kind } else { &Type::Text })?;
            let value = match kind {
                Type::Interval => interval_input(source(&text)?, column.modifier, call.context)?,
                _ => input(source(&text)?, kind, call.context)?,
            };
            if let Some(modifier) = column.modifier {
                modify(&value, kind, modifier, false, call.context)?
            } else {
                value
            }
        }
    };
    *bytes += size_of::<Value>() + heap_bytes(&value);
    call.context.check_size(*bytes)?;
    Ok(value)
}
