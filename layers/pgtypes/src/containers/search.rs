//! Functions that compare the elements of arrays, by their sort keys.

use super::array::Array;
use super::{heap_bytes, integer, member_key, new_element, owned};
use crate::types::sql_name;
use crate::{Body, Call, Error, Function, Result, Value, is_ordered};
use ebla_schema::{Datum, Type};
use std::collections::HashSet;

pub(super) fn functions() -> Vec<Function> {
    let lax = |signature, body| Function::scalar(signature, body).called_on_null();
    vec![
        Function::scalar("@>(anyarray, anyarray) bool", |call| {
            Ok(Datum::Boolean(!found(call, 1, 0)?.contains(&false)))
        }),
        Function::scalar("<@(anyarray, anyarray) bool", |call| {
            Ok(Datum::Boolean(!found(call, 0, 1)?.contains(&false)))
        }),
        Function::scalar("&&(anyarray, anyarray) bool", |call| {
            Ok(Datum::Boolean(found(call, 0, 1)?.contains(&true)))
        }),
        Function::new("&&(anyrange, anyrange) bool", Body::Refused),
        lax("array_position(anycompatiblearray, anycompatible) int4", position),
        lax("array_position(anycompatiblearray, anycompatible, int4) int4", position),
        lax("array_positions(anycompatiblearray, anycompatible) int4[]", positions),
        lax("array_remove(anycompatiblearray, anycompatible) anycompatiblearray", remove),
        lax("array_replace(anycompatiblearray, anycompatible, anycompatible) anycompatiblearray", replace)
            .costly(),
        Function::scalar("width_bucket(anycompatible, anycompatiblearray) int4", width_bucket),
    ]
}

fn check_ordered(kind: &Type) -> Result<()> {
    if is_ordered(kind) {
        return Ok(());
    }
    Err(Error::new(
        "42883",
        format!("values of type {} cannot be compared: cast json to jsonb", sql_name(kind)),
    ))
}

fn key(value: &Datum<'_>, kind: &Type) -> Result<Vec<u8>> {
    check_ordered(kind)?;
    let mut key = Vec::new();
    member_key(value, kind, &mut key)?;
    Ok(key)
}

/// Whether each element of one argument occurs in another. NULL never does.
fn found(call: &Call<'_>, wanted: usize, searched: usize) -> Result<Vec<bool>> {
    let (wanted, searched) = (Array::argument(call, wanted)?, Array::argument(call, searched)?);
    check_ordered(wanted.element_type())?;
    let present = searched.elements().filter(|element| !element.is_null());
    let keys: HashSet<_> =
        present.map(|element| key(element, searched.element_type())).collect::<Result<_>>()?;
    wanted.elements().map(|element| Ok(keys.contains(&key(element, wanted.element_type())?))).collect()
}

/// Whether each element is not distinct from the second argument.
fn matches(array: Array<'_>, call: &Call<'_>) -> Result<Vec<bool>> {
    if array.is_empty() {
        return Ok(Vec::new());
    }
    let wanted = key(&call.arguments[1], &call.types[1])?;
    array.elements().map(|element| Ok(key(element, array.element_type())? == wanted)).collect()
}

/// The first argument, unless it is NULL.
fn one_dimensional<'a>(call: &Call<'a>) -> Result<Option<Array<'a>>> {
    let array = Array::argument(call, 0)?;
    if array.is_multidimensional() {
        return Err(Error::unsupported("searching a multidimensional array"));
    }
    Ok((!call.arguments[0].is_null()).then_some(array))
}

/// PostgreSQL answers these searches before it checks the type or the initial position.
fn cannot_match(array: Array<'_>, call: &Call<'_>) -> bool {
    array.is_empty() || (call.arguments[1].is_null() && !array.items.iter().any(Datum::is_null))
}

fn subscripts(matches: Vec<bool>) -> impl Iterator<Item = i64> {
    (1..).zip(matches).filter_map(|(subscript, is_match)| is_match.then_some(subscript))
}

fn position(call: &Call<'_>) -> Result<Value> {
    let Some(array) = one_dimensional(call)?.filter(|array| !cannot_match(*array, call)) else {
        return Ok(Datum::Null);
    };
    let start = match call.arguments.get(2) {
        Some(Datum::Null) => {
            return Err(Error::new("22004", "the initial position is null: give an integer"));
        }
        Some(_) => call.integer(2)?,
        None => 1,
    };
    Ok(subscripts(matches(array, call)?)
        .find(|subscript| *subscript >= start)
        .map_or(Datum::Null, Datum::Integer))
}

fn positions(call: &Call<'_>) -> Result<Value> {
    Ok(match one_dimensional(call)? {
        Some(array) if cannot_match(array, call) => Datum::List(Vec::new()),
        Some(array) => Datum::List(subscripts(matches(array, call)?).map(Datum::Integer).collect()),
        None => Datum::Null,
    })
}

fn remove(call: &Call<'_>) -> Result<Value> {
    let Some(array) = one_dimensional(call)? else { return Ok(Datum::Null) };
    let kept = array.items.iter().zip(matches(array, call)?).filter(|(_, is_match)| !is_match);
    Ok(Datum::List(kept.map(|(element, _)| owned(element)).collect()))
}

fn replace(call: &Call<'_>) -> Result<Value> {
    let (matches, new) = (matches(Array::argument(call, 0)?, call)?, new_element(call, 2)?);
    let count = matches.iter().filter(|is_match| **is_match).count();
    call.context.check_size(count.saturating_mul(heap_bytes(&new)))?;
    Ok(replaced(&call.arguments[0], &call.types[0], &mut matches.into_iter(), &new))
}

fn replaced(value: &Datum<'_>, kind: &Type, matches: &mut impl Iterator<Item = bool>, new: &Value) -> Value {
    match (value, kind) {
        (Datum::List(items), Type::Array(kind)) => {
            Datum::List(items.iter().map(|item| replaced(item, kind, matches, new)).collect())
        }
        (_, Type::Array(_)) => Datum::Null,
        _ => owned(if matches.next() == Some(true) { new } else { value }),
    }
}

fn width_bucket(call: &Call<'_>) -> Result<Value> {
    let thresholds = Array::argument(call, 1)?;
    if thresholds.is_multidimensional() {
        return Err(Error::new("2202E", "the thresholds have several dimensions: give one"));
    }
    if thresholds.elements().any(Datum::is_null) {
        return Err(Error::new("22004", "a threshold is null: remove it"));
    }
    let operand = key(&call.arguments[0], &call.types[0])?;
    // `partition_point` probes other elements, so it would differ from PostgreSQL on unsorted thresholds.
    let (mut low, mut high) = (0, thresholds.length(1)?.unwrap_or(0));
    while low < high {
        let middle = usize::midpoint(low, high);
        if operand < key(&thresholds.items[middle], thresholds.item_type)? {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    Ok(integer(low))
}
