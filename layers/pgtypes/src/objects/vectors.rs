//! `int2vector` and `oidvector`: arrays whose first subscript is 0. A value is its text, such as `1 2`.

use super::text;
use crate::types::array_of;
use crate::{Call, Context, Error, Function, Pattern, Resolved, Result, Rows, Value};
use ebla_schema::{Datum, Type};
use std::sync::LazyLock;

/// The array functions whose results do not depend on the first subscript.
const WITHOUT_SUBSCRIPTS: &str = "unnest _pg_expandarray cardinality array_length array_ndims array_to_string oidvectortypes to_json to_jsonb @> <@ &&";

/// Replacements for the array functions that return subscripts.
static ZERO_BASED: LazyLock<[Function; 4]> = LazyLock::new(|| {
    [
        Function::scalar("vector_lower(anyarray, int4) int4", |call| {
            Ok(subscripts(call)?.map_or(Datum::Null, |range| Datum::Integer(range.start)))
        }),
        Function::scalar("vector_upper(anyarray, int4) int4", |call| {
            Ok(subscripts(call)?.map_or(Datum::Null, |range| Datum::Integer(range.end - 1)))
        }),
        Function::set("vector_subscripts(anyarray, int4) int4", |call| {
            Ok(Box::new(subscripts(call)?.into_iter().flatten().map(Datum::Integer).map(Ok)))
        }),
        Function::scalar("vector_position(anycompatiblearray, anycompatible) int4", |call| {
            let found = (0..).zip(call.list(0)?).find(|(_, item)| Some(*item) == call.arguments.get(1));
            Ok(found.map_or(Datum::Null, |(place, _)| Datum::Integer(place)))
        }),
    ]
    .map(Function::stable)
});

pub(super) fn functions() -> Vec<Function> {
    let signature = |kind| format!("_pg_expandarray({kind}[]) (x {kind}, n int4)");
    ["int2", "int4", "oid", "text"].map(|kind| Function::set(&signature(kind), numbered)).into()
}

fn numbered(call: &Call<'_>) -> Result<Rows> {
    let items: Vec<_> = call.list(0)?.iter().cloned().map(Datum::into_owned).collect();
    if let Some(Datum::List(_)) = items.first() {
        return Err(Error::unsupported("_pg_expandarray of several dimensions"));
    }
    Ok(Box::new(items.into_iter().zip(1..).map(|(item, n)| Ok(Datum::List(vec![item, Datum::Integer(n)])))))
}

/// None for any dimension but the first.
fn subscripts(call: &Call<'_>) -> Result<Option<std::ops::Range<i64>>> {
    let length = call.list(0)?.len().try_into().map_err(|_| Error::mistyped())?;
    Ok((call.integer(1)? == 1).then_some(0..length))
}

/// The element type of a vector. None for any other type.
#[must_use]
pub fn element(kind: &Type) -> Option<Type> {
    match kind {
        Type::Int2vector => Some(Type::Smallint),
        Type::Oidvector => Some(Type::Oid),
        _ => None,
    }
}

/// The array type that has a vector's elements. Any other type stays as it is.
#[must_use]
pub fn as_array(kind: &Type) -> Type {
    element(kind).map_or_else(|| kind.clone(), array_of)
}

pub(crate) fn array(vector: &str) -> Value {
    Datum::List(vector.split(' ').flat_map(str::parse).map(Datum::Integer).collect())
}

pub(super) fn input(source: &str, element: &Type, context: &Context) -> Result<Value> {
    let mut numbers = Vec::new();
    for word in source.split_ascii_whitespace() {
        context.check_size(size_of_val(numbers.as_slice()))?;
        numbers.push(crate::input(word, element, context)?.text(element).into_owned());
    }
    Ok(text(numbers.join(" ")))
}

/// The overload for a call in which a vector is to pass for an array.
pub(crate) fn resolve(name: &str, types: &[Type], names: &[String]) -> Result<Resolved> {
    let mut call = crate::resolve(name, &types.iter().map(as_array).collect::<Vec<_>>(), names)?;
    let [lower, upper, subscripts, position] = &*ZERO_BASED;
    match (name, types) {
        ("array_lower", _) => call.function = lower,
        ("array_upper", _) => call.function = upper,
        ("generate_subscripts", [_, _]) => call.function = subscripts,
        ("array_position", [_, Type::Smallint | Type::Integer | Type::Oid]) => call.function = position,
        ("=" | "<>", [left, right]) if left == right || *right == Type::Unknown => {
            call.arguments.iter_mut().for_each(|(_, kind)| kind.clone_from(left));
        }
        _ if call.function.signature.parameters.last().is_some_and(|it| it.pattern == Pattern::Any) => {
            let vectors = call.arguments.iter_mut().zip(types).filter(|(_, given)| element(given).is_some());
            vectors.for_each(|((_, kind), given)| kind.clone_from(given));
        }
        _ if WITHOUT_SUBSCRIPTS.split(' ').any(|known| known == name) => {}
        _ => return Err(Error::unsupported(format!("{name} of an int2vector or oidvector"))),
    }
    Ok(call)
}
