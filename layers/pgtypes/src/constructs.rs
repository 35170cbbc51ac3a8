//! Computes the constructs that are no listed function. The caller decides their types.

use crate::containers::dimension_count;
use crate::limits::NAME_BYTES_MAX;
use crate::types::rectangular_oid;
use crate::{Call, Error, Function, Value, cast, compare, input, overloads};
use ebla_schema::{Datum, Type};
use std::cmp::Ordering;
use std::sync::LazyLock;

type Construct = LazyLock<Function>;
type Computed = crate::Result<Value>;

/// Reads an array that may be written as JSON, as release 0.3.0 did.
pub static JSON_ARRAY: Construct = LazyLock::new(|| {
    Function::scalar("json_as_array(any) any", |call| match Datum::from_json(call.text(0)?, call.result) {
        Some(array) => Ok(array.into_owned()),
        None => input(call.text(0)?, call.result, call.context),
    })
});

/// Its `unnest`, which gives the lists of a list of lists.
pub static UNNEST_LISTS: Construct = LazyLock::new(|| {
    Function::set("unnest_lists(any) any", |call| {
        let lists: Vec<_> = call.list(0)?.iter().cloned().map(Datum::into_owned).collect();
        Ok(Box::new(lists.into_iter().map(Ok)))
    })
});

/// The collation "C" has no letters beyond ASCII, and the listed functions have Unicode's.
pub static ONLY_ASCII: Construct = LazyLock::new(|| {
    Function::scalar("only_ascii(any) any", |call| match &call.arguments[0] {
        value if value.text(call.result).is_ascii() => Ok(value.clone().into_owned()),
        _ => Err(Error::unsupported("the case of letters beyond ASCII with COLLATE")),
    })
});

/// An array or a record of its arguments.
pub static LIST: Construct = LazyLock::new(|| lax("list_of", |call| Ok(list(call.arguments))));
/// Checks that a list of lists is an array of several dimensions.
pub static RECTANGULAR: Construct = LazyLock::new(|| strict("rectangular", rectangular));
/// An element or a field, counted from 1.
pub static SUBSCRIPT: Construct = LazyLock::new(|| strict("subscript", subscript));
/// The part of an array within pairs of bounds.
pub static SLICE: Construct = LazyLock::new(|| strict("slice", slice));
/// A `name` is an array of bytes, counted from 0 and padded with zeros.
pub static NAME_BYTE: Construct = LazyLock::new(|| strict("name_byte", name_byte));
/// Whether all fields of a record are NULL or, if the second argument is false, none is.
pub static FIELDS_ARE_NULL: Construct = LazyLock::new(|| lax("fields_are_null", fields_are_null));
/// `ANY` on an array. It takes two operands and the signature of an operator.
pub static ANY: Construct = LazyLock::new(|| lax("any_of", |call| quantified(call, false)));
/// `ALL`, with the arguments of [`ANY`].
pub static ALL: Construct = LazyLock::new(|| lax("all_of", |call| quantified(call, true)));
/// `NULLIF`. It takes two operands and the signature of their `=`.
pub static NULL_IF: Construct = LazyLock::new(|| lax("null_if", null_if));
/// A call with `VARIADIC`. It takes the other arguments, the array and the signature of the function.
pub static SPREAD: Construct = LazyLock::new(|| lax("spread", spread).costly());
/// `GREATEST` of values that have the type of the result.
pub static GREATEST: Construct =
    LazyLock::new(|| lax("greatest_of", |call| extreme(call, Ordering::Greater)));
/// The same for `LEAST`.
pub static LEAST: Construct = LazyLock::new(|| lax("least_of", |call| extreme(call, Ordering::Less)));
/// Its argument.
pub static IDENTITY: Construct = LazyLock::new(|| lax("identity", |call| Ok(first(call))));
/// `pg_typeof`.
pub static TYPE_OF: Construct =
    LazyLock::new(|| lax("type_of", |call| Ok(Datum::Integer(rectangular_oid(&call.types[0]).into()))));
/// A cast that gives NULL instead of a data exception.
pub static TRY_CAST: Construct = LazyLock::new(|| strict("try_cast", try_cast));

fn strict(name: &str, body: fn(&Call<'_>) -> Computed) -> Function {
    Function::scalar(&format!("{name}(variadic any) any"), body)
}

fn lax(name: &str, body: fn(&Call<'_>) -> Computed) -> Function {
    strict(name, body).called_on_null()
}

fn first(call: &Call<'_>) -> Value {
    call.arguments[0].clone().into_owned()
}

fn list(items: &[Datum<'_>]) -> Value {
    Datum::List(items.iter().cloned().map(Datum::into_owned).collect())
}

fn rectangular(call: &Call<'_>) -> Computed {
    let mut lists = vec![&call.arguments[0]];
    for _ in 1..dimension_count(call.result) {
        lists = lists.into_iter().flat_map(items).collect();
        if lists.windows(2).any(|pair| items(pair[0]).len() != items(pair[1]).len()) {
            return Err(Error::new(
                "2202E",
                "the parts of an array differ in length: give all the same dimensions",
            ));
        }
    }
    Ok(if lists.into_iter().all(|list| items(list).is_empty()) { list(&[]) } else { first(call) })
}

fn items<'a>(list: &'a Datum<'a>) -> &'a [Datum<'a>] {
    if let Datum::List(items) = list { items } else { &[] }
}

/// Those of all dimensions.
fn elements<'a>(array: &'a Datum<'a>, kind: &Type) -> Vec<&'a Datum<'a>> {
    (0..dimension_count(kind)).fold(vec![array], |lists, _| lists.into_iter().flat_map(items).collect())
}

fn subscript(call: &Call<'_>) -> Computed {
    let (items, index) = (call.list(0)?, usize::try_from(call.integer(1)? - 1).ok());
    Ok(index.and_then(|index| items.get(index)).cloned().unwrap_or_default().into_owned())
}

fn name_byte(call: &Call<'_>) -> Computed {
    let Ok(index @ ..=NAME_BYTES_MAX) = usize::try_from(call.integer(1)?) else { return Ok(Datum::Null) };
    let byte = call.text(0)?.as_bytes().get(index).map_or(0, |byte| byte.cast_signed());
    cast(&Datum::Integer(byte.into()), &Type::Integer, &Type::Byte, call.context)
}

fn slice(call: &Call<'_>) -> Computed {
    Ok(within(&call.arguments[0], &call.arguments[1..]).unwrap_or_else(|| list(&[])))
}

/// The part of an array within a pair of bounds for each of its first dimensions. None if it is empty.
fn within(array: &Datum<'_>, bounds: &[Datum<'_>]) -> Option<Value> {
    let [Datum::Integer(lower), Datum::Integer(upper), inner @ ..] = bounds else {
        return Some(array.clone().into_owned());
    };
    let clamped = |place: i64| usize::try_from(place).unwrap_or(0).min(items(array).len());
    let part = items(array).get(clamped(lower - 1)..clamped(*upper))?;
    let part: Vec<_> = part.iter().filter_map(|item| within(item, inner)).collect();
    (!part.is_empty()).then_some(Datum::List(part))
}

fn fields_are_null(call: &Call<'_>) -> Computed {
    let wanted = call.boolean(1)?;
    let Datum::List(fields) = &call.arguments[0] else { return Ok(Datum::Boolean(wanted)) };
    Ok(Datum::Boolean(fields.iter().all(|field| field.is_null() == wanted)))
}

/// The function or operator whose signature is the last argument.
fn callee(call: &Call<'_>) -> crate::Result<&'static Function> {
    let signature = call.text(call.arguments.len() - 1)?;
    let (name, _) = signature.split_once('(').unwrap_or_default();
    overloads(name).iter().find(|function| function.signature.text == signature).ok_or_else(Error::mistyped)
}

fn quantified(call: &Call<'_>, is_all: bool) -> Computed {
    let ([value, array @ Datum::List(_), _], [kind, of_array, _]) = (call.arguments, call.types) else {
        return Ok(Datum::Null);
    };
    let (operator, types) = (callee(call)?, [kind.clone(), of_array.element().clone()]);
    let (mut operands, mut result) = ([value.clone(), Datum::Null], Datum::Boolean(is_all));
    for item in elements(array, of_array) {
        call.context.interrupt.check()?;
        operands[1] = item.clone();
        match operator.value(&Call { arguments: &operands, types: &types, ..*call })? {
            Datum::Boolean(holds) if holds == is_all => {}
            Datum::Null => result = Datum::Null,
            decided => return Ok(decided),
        }
    }
    Ok(result)
}

fn spread(call: &Call<'_>) -> Computed {
    let ([others @ .., array, _], [types @ .., of_array, _]) = (call.arguments, call.types) else {
        return Err(Error::mistyped());
    };
    let function = callee(call)?;
    // Only `format` takes NULL for an empty array.
    if array.is_null() && function.signature.name != "format" {
        return Ok(Datum::Null);
    }
    let arguments: Vec<_> = others.iter().chain(elements(array, of_array)).cloned().collect();
    let mut types = types.to_vec();
    types.resize(arguments.len(), of_array.element().clone());
    function.value(&Call { arguments: &arguments, types: &types, ..*call })
}

fn null_if(call: &Call<'_>) -> Computed {
    let comparison =
        Call { arguments: &call.arguments[..2], types: &call.types[..2], result: &Type::Boolean, ..*call };
    Ok(if callee(call)?.value(&comparison)? == Datum::Boolean(true) { Datum::Null } else { first(call) })
}

/// Of equal values the first one counts.
fn extreme(call: &Call<'_>, wanted: Ordering) -> Computed {
    let mut best = &Datum::Null;
    for value in call.arguments.iter().filter(|value| !value.is_null()) {
        if best.is_null() || compare(value, best, call.result)? == wanted {
            best = value;
        }
    }
    Ok(best.clone().into_owned())
}

fn try_cast(call: &Call<'_>) -> Computed {
    match cast(&call.arguments[0], &call.types[0], call.result, call.context) {
        Err(error) if error.state.starts_with("22") => Ok(Datum::Null),
        other => other,
    }
}
