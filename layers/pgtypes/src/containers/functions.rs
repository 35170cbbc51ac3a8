//! Functions that measure, build and expand arrays.

use super::array::{Array, dimension_count, other_bound, other_dimensions};
use super::{heap_bytes, integer, new_element, owned};
use crate::{Body, Call, Error, Function, Result, Rows, Value, cast, output};
use ebla_schema::Datum;

pub(super) fn functions() -> Vec<Function> {
    let growing = |signature, body| Function::scalar(signature, body).called_on_null().costly();
    let joining = |signature, body| Function::scalar(signature, body).called_on_null();
    vec![
        Function::scalar("array_length(anyarray, int4) int4", |call| {
            Ok(length(call)?.map_or(Datum::Null, integer))
        }),
        Function::scalar("array_upper(anyarray, int4) int4", |call| {
            Ok(length(call)?.map_or(Datum::Null, integer))
        }),
        Function::scalar("array_lower(anyarray, int4) int4", |call| {
            Ok(length(call)?.map_or(Datum::Null, |_| integer(1)))
        }),
        Function::scalar("array_ndims(anyarray) int4", ndims),
        Function::scalar("array_dims(anyarray) text", dims),
        Function::scalar("cardinality(anyarray) int4", |call| {
            Ok(integer(Array::argument(call, 0)?.elements().count()))
        }),
        joining("||(anycompatiblearray, anycompatible) anycompatiblearray", append),
        joining("||(anycompatible, anycompatiblearray) anycompatiblearray", prepend),
        joining("||(anycompatiblearray, anycompatiblearray) anycompatiblearray", concatenate),
        joining("array_append(anycompatiblearray, anycompatible) anycompatiblearray", append),
        joining("array_prepend(anycompatible, anycompatiblearray) anycompatiblearray", prepend),
        joining("array_cat(anycompatiblearray, anycompatiblearray) anycompatiblearray", concatenate),
        growing("array_fill(anyelement, int4[]) anyarray", fill),
        growing("array_fill(anyelement, int4[], int4[]) anyarray", fill),
        growing("array_to_string(anyarray, text) text", join),
        growing("array_to_string(anyarray, text, text) text", join),
        Function::scalar("trim_array(anyarray, int4) anyarray", trim),
        Function::set("unnest(anyarray) anyelement", unnest),
        Function::new("unnest(tsvector) record", Body::Refused),
        Function::set("generate_subscripts(anyarray, int4) int4", |call| subscripts(call, false)),
        Function::set("generate_subscripts(anyarray, int4, bool) int4", |call| {
            subscripts(call, call.boolean(2)?)
        }),
    ]
}

fn length(call: &Call<'_>) -> Result<Option<usize>> {
    Array::argument(call, 0)?.length(call.integer(1)?)
}

fn ndims(call: &Call<'_>) -> Result<Value> {
    Ok(if Array::argument(call, 0)?.is_empty() {
        Datum::Null
    } else {
        integer(dimension_count(&call.types[0]))
    })
}

fn dims(call: &Call<'_>) -> Result<Value> {
    let lengths = Array::argument(call, 0)?.dimensions()?;
    let bounds = lengths.iter().map(|length| format!("[1:{length}]"));
    Ok(if lengths.is_empty() { Datum::Null } else { Datum::Text(bounds.collect()) })
}

/// The elements of an array that is about to get another one.
fn extended<'a>(call: &Call<'a>, index: usize) -> Result<impl Iterator<Item = Value> + use<'a>> {
    let array = Array::argument(call, index)?;
    if array.is_multidimensional() {
        return Err(Error::new(
            "22000",
            "an element cannot join a multidimensional array: add a subarray with ||",
        ));
    }
    if array.is_nested() { Err(other_dimensions()) } else { Ok(array.items.iter().map(owned)) }
}

fn append(call: &Call<'_>) -> Result<Value> {
    Ok(Datum::List(extended(call, 0)?.chain([new_element(call, 1)?]).collect()))
}

fn prepend(call: &Call<'_>) -> Result<Value> {
    Ok(Datum::List(std::iter::once(new_element(call, 0)?).chain(extended(call, 1)?).collect()))
}

/// An array with one dimension less becomes a subarray of the other.
fn concatenate(call: &Call<'_>) -> Result<Value> {
    call.context.check_size(call.arguments.iter().map(heap_bytes).sum())?;
    let (left, right) = (Array::argument(call, 0)?, Array::argument(call, 1)?);
    if left.is_empty() || right.is_empty() {
        let kept = usize::from(left.is_empty() && !call.arguments[1].is_null());
        return cast(&call.arguments[kept], &call.types[kept], call.result, call.context);
    }
    let (left_lengths, right_lengths) = (left.dimensions()?, right.dimensions()?);
    let (first, second) = if left_lengths[1..] == right_lengths[1..] {
        (left.items, right.items)
    } else if left_lengths[1..] == right_lengths {
        (left.items, &call.arguments[1..])
    } else if left_lengths == right_lengths[1..] {
        (&call.arguments[..1], right.items)
    } else {
        return Err(Error::new(
            "2202E",
            "cannot concatenate incompatible arrays: give subarrays of equal dimensions",
        ));
    };
    Ok(Datum::List(first.iter().chain(second).map(owned).collect()))
}

/// The lengths or the lower bounds for `array_fill`.
fn fill_numbers(array: &Datum<'_>) -> Result<Vec<i64>> {
    let null = || Error::new("22004", "dimensions and lower bounds cannot be null: give integers");
    let Datum::List(items) = array else { return Err(null()) };
    items
        .iter()
        .map(|item| if let Datum::Integer(number) = item { Ok(*number) } else { Err(null()) })
        .collect()
}

fn fill(call: &Call<'_>) -> Result<Value> {
    let lengths = fill_numbers(&call.arguments[1])?;
    let bounds = call.arguments.get(2).map_or_else(|| Ok(vec![1; lengths.len()]), fill_numbers)?;
    if bounds.len() != lengths.len() {
        return Err(Error::new(
            "2202E",
            "wrong number of array subscripts: give one lower bound for each dimension",
        ));
    }
    let length = match lengths[..] {
        [] => 0,
        [length] => usize::try_from(length)
            .map_err(|_| Error::new("54000", "an array's length is negative: give 0 or more"))?,
        _ => return Err(Error::unsupported("array_fill with several dimensions")),
    };
    if length > 0 && bounds != [1] {
        return Err(other_bound());
    }
    let element = new_element(call, 0)?;
    call.context.check_size(length.saturating_mul(size_of::<Value>() + heap_bytes(&element)))?;
    Ok(Datum::List(vec![element; length]))
}

fn join(call: &Call<'_>) -> Result<Value> {
    let [Datum::List(_), Datum::Text(separator), rest @ ..] = call.arguments else { return Ok(Datum::Null) };
    let array = Array::argument(call, 0)?;
    let (mut joined, mut before) = (String::new(), "");
    for element in array.elements() {
        let text = match (element, rest) {
            (Datum::Null, [Datum::Text(null)]) => null.clone(),
            (Datum::Null, _) => continue,
            _ => output(element, array.element_type(), call.context)?,
        };
        call.context.check_size(joined.len() + before.len() + text.len())?;
        joined.extend([before, &text]);
        before = separator;
    }
    Ok(Datum::Text(joined.into()))
}

fn trim(call: &Call<'_>) -> Result<Value> {
    let items = call.list(0)?;
    let Some(kept) = usize::try_from(call.integer(1)?).ok().and_then(|count| items.len().checked_sub(count))
    else {
        return Err(Error::new(
            "2202E",
            format!("cannot trim this number of elements: give 0 to {}", items.len()),
        ));
    };
    Ok(Datum::List(items[..kept].iter().map(owned).collect()))
}

fn unnest(call: &Call<'_>) -> Result<Rows> {
    let elements: Vec<_> = Array::argument(call, 0)?.elements().map(owned).collect();
    Ok(Box::new(elements.into_iter().map(Ok)))
}

fn subscripts(call: &Call<'_>, is_reversed: bool) -> Result<Rows> {
    let rows = (1..=length(call)?.unwrap_or(0)).map(integer).map(Ok);
    Ok(if is_reversed { Box::new(rows.rev()) } else { Box::new(rows) })
}
