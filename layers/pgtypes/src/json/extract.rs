//! Functions that read parts of a value. They scan its text, and normalize only what they return.

use super::scan::{Kind, check_escapes, elements, members, unquote};
use super::{datum, invalid, path_index, position, printed, string};
use crate::{Call, Error, Function, Result, Rows, Value};
use ebla_schema::{Datum, Type};
use std::borrow::Cow;
use std::collections::HashSet;

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("?(jsonb, text) bool", has_key),
        Function::scalar("?|(jsonb, text[]) bool", has_any_key),
        Function::scalar("?&(jsonb, text[]) bool", has_all_keys),
        Function::scalar("jsonb_exists(jsonb, text) bool", has_key),
        Function::scalar("jsonb_exists_any(jsonb, text[]) bool", has_any_key),
        Function::scalar("jsonb_exists_all(jsonb, text[]) bool", has_all_keys),
    ];
    for json in ["json", "jsonb"] {
        all.extend([
            Function::scalar(&format!("{json}_typeof({json}) text"), |call| {
                Ok(datum(Kind::of(call.text(0)?).name()))
            }),
            Function::scalar(&format!("{json}_array_length({json}) int4"), array_length),
            Function::set(&format!("{json}_object_keys({json}) text"), object_keys),
        ]);
        for (arrow, suffix, result) in [(">", "", json), (">>", "_text", "text")] {
            let named = |name, rest| format!("{json}_{name}{suffix}(from_json {json}, {rest}) {result}");
            all.extend([
                Function::scalar(&format!("-{arrow}({json}, text) {result}"), field),
                Function::scalar(&format!("-{arrow}({json}, int4) {result}"), element),
                Function::scalar(&format!("#{arrow}({json}, text[]) {result}"), |call| {
                    path(call, call.list(1)?)
                })
                .costly(),
                Function::scalar(&named("object_field", "field_name text"), field),
                Function::scalar(&named("array_element", "element_index int4"), element),
                Function::scalar(&named("extract_path", "variadic text"), |call| {
                    path(call, &call.arguments[1..])
                })
                .costly(),
                Function::set(
                    &format!("{json}_array_elements{suffix}(from_json {json}) value {result}"),
                    array_elements,
                ),
                Function::set(
                    &format!("{json}_each{suffix}(from_json {json}) (key text, value {result})"),
                    each,
                ),
            ]);
        }
    }
    all
}

fn is_jsonb(call: &Call<'_>) -> bool {
    call.types[0] == Type::Jsonb
}

/// The first argument, for a function that decodes strings.
fn document<'a>(call: &Call<'a>) -> Result<&'a str> {
    let json = call.text(0)?.trim_ascii();
    if !is_jsonb(call) {
        check_escapes(json)?;
    }
    Ok(json)
}

/// A part of the first argument, as JSON or as text.
pub(super) fn part(call: &Call<'_>, json: Option<&str>, result: &Type) -> Result<Value> {
    let Some(json) = json else { return Ok(Datum::Null) };
    match (Kind::of(json), result) {
        (Kind::Null, Type::Text) => Ok(Datum::Null),
        (Kind::String, Type::Text) => unquote(json).map(datum),
        _ => printed(json, &call.types[0], call.context).map(datum),
    }
}

pub(super) fn values_of<'a>(json: &'a str, key: &str) -> impl Iterator<Item = &'a str> {
    members(json).filter(move |(own, _)| unquote(own).is_ok_and(|own| own == key)).map(|(_, value)| value)
}

fn element_at(json: &str, index: i64) -> Option<&str> {
    elements(json).nth(usize::try_from(index).ok().or_else(|| position(index, elements(json).count()))?)
}

fn field(call: &Call<'_>) -> Result<Value> {
    part(call, values_of(document(call)?, call.text(1)?).last(), call.result)
}

/// Here a `jsonb` scalar acts as an array of one element.
fn element(call: &Call<'_>) -> Result<Value> {
    let (json, index) = (document(call)?, call.integer(1)?);
    let is_bare = is_jsonb(call) && Kind::of(json).is_scalar();
    part(call, if is_bare { position(index, 1).map(|_| json) } else { element_at(json, index) }, call.result)
}

/// In `json`, a path leads through each of several equal keys, and its last match counts.
fn path(call: &Call<'_>, steps: &[Datum<'_>]) -> Result<Value> {
    if steps.iter().any(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let mut found = vec![document(call)?];
    for step in steps.iter().filter_map(string) {
        call.context.interrupt.check()?;
        let index = path_index(step);
        let next = found
            .into_iter()
            .flat_map(|json| values_of(json, step).chain(index.and_then(|index| element_at(json, index))));
        found = if is_jsonb(call) { next.last().into_iter().collect() } else { next.collect() };
    }
    part(call, found.pop(), call.result)
}

/// What `?` finds: the keys of an object, the strings of an array, or a bare string.
fn keys<'a>(call: &Call<'a>) -> Result<impl Iterator<Item = Cow<'a, str>> + use<'a>> {
    let json = document(call)?;
    let tokens = members(json).map(|(key, _)| key).chain(elements(json)).chain([json]);
    Ok(tokens.filter(|token| Kind::of(token) == Kind::String).flat_map(unquote))
}

fn has_key(call: &Call<'_>) -> Result<Value> {
    let wanted = call.text(1)?;
    Ok(Datum::Boolean(keys(call)?.any(|key| key == wanted)))
}

fn has_any_key(call: &Call<'_>) -> Result<Value> {
    let keys: HashSet<_> = keys(call)?.collect();
    Ok(Datum::Boolean(call.list(1)?.iter().filter_map(string).any(|key| keys.contains(key))))
}

fn has_all_keys(call: &Call<'_>) -> Result<Value> {
    let keys: HashSet<_> = keys(call)?.collect();
    Ok(Datum::Boolean(call.list(1)?.iter().filter_map(string).all(|key| keys.contains(key))))
}

/// The first argument, which must be of one kind.
pub(super) fn container<'a>(call: &Call<'a>, wanted: Kind, decodes_strings: bool) -> Result<&'a str> {
    let found = Kind::of(call.text(0)?);
    let json = if decodes_strings && (found == wanted || found.is_scalar()) {
        document(call)?
    } else {
        call.text(0)?
    };
    if found != wanted {
        let (wanted, found) = (wanted.name(), found.name());
        return Err(invalid(&format!(
            "expected a JSON {wanted}, found a JSON {found}: filter by json_typeof or jsonb_typeof"
        )));
    }
    Ok(json)
}

fn array_length(call: &Call<'_>) -> Result<Value> {
    Ok(Datum::Integer(elements(container(call, Kind::Array, false)?).count() as i64))
}

pub(super) fn rows(call: &Call<'_>, values: impl Iterator<Item = Result<Value>>) -> Result<Rows> {
    let mut rows = Vec::new();
    for value in values {
        call.context.check_size(size_of_val(&rows[..]))?;
        rows.push(value?);
    }
    Ok(Box::new(rows.into_iter().map(Ok)))
}

fn array_elements(call: &Call<'_>) -> Result<Rows> {
    let json =
        printed(container(call, Kind::Array, *call.result == Type::Text)?, &call.types[0], call.context)?;
    rows(call, elements(&json).map(|item| part(call, Some(item), call.result)))
}

fn object_keys(call: &Call<'_>) -> Result<Rows> {
    let json = printed(container(call, Kind::Object, true)?, &call.types[0], call.context)?;
    rows(call, members(&json).map(|(key, _)| unquote(key).map(datum)))
}

fn each(call: &Call<'_>) -> Result<Rows> {
    let Type::Record(columns) = call.result else { return Err(Error::mistyped()) };
    let json = printed(container(call, Kind::Object, true)?, &call.types[0], call.context)?;
    let row = |(key, value)| {
        Ok(Datum::List(vec![datum(unquote(key)?), part(call, Some(value), &columns[1].kind)?]))
    };
    rows(call, members(&json).map(row))
}
