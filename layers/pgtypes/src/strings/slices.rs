//! Functions that measure, search and cut strings and `bytea`.

use super::values::unpadded;
use super::{Elements, characters, count, integer, optional, result_of, split_chars, text, unnest};
use crate::{Call, Error, Function, Result, Value, compare};
use ebla_schema::Datum;
use std::cmp::Ordering;
use std::collections::BTreeSet;

pub(super) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("length(bytea) int4", |call| octets(call).map(integer)),
        Function::scalar("octet_length(bpchar) int4", |call| octets(call).map(integer)),
        Function::scalar("strpos(text, text) int4", position),
        Function::scalar("starts_with(text, text) bool", starts_with),
        Function::scalar("^@(text, text) bool", starts_with),
        Function::scalar("left(text, int4) text", left),
        Function::scalar("right(text, int4) text", right),
        Function::scalar("btrim(text) text", |call| Ok(text(call.text(0)?.trim_matches(' ')))),
        Function::scalar("ltrim(text) text", |call| Ok(text(call.text(0)?.trim_start_matches(' ')))),
        Function::scalar("rtrim(text) text", |call| Ok(text(unpadded(call.text(0)?)))),
        Function::scalar("split_part(text, text, int4) text", split_part),
    ];
    for name in ["length", "char_length", "character_length"] {
        all.extend([
            Function::scalar(&format!("{name}(text) int4"), |call| {
                Ok(integer(call.text(0)?.chars().count()))
            }),
            Function::scalar(&format!("{name}(bpchar) int4"), |call| {
                Ok(integer(unpadded(call.text(0)?).chars().count()))
            }),
        ]);
    }
    for parameters in ["text, text", "text, text, text"] {
        let splits = [
            Function::scalar(&format!("string_to_array({parameters}) text[]"), split),
            Function::set(&format!("string_to_table({parameters}) text"), |call| unnest(split(call)?)),
        ];
        all.extend(splits.map(|function| function.called_on_null().costly()));
    }
    all.extend(["text", "bytea"].into_iter().flat_map(shared));
    all.extend(["text", "bpchar"].into_iter().flat_map(bytewise));
    all
}

/// What `text` and `bytea` both have.
fn shared(kind: &str) -> Vec<Function> {
    let of = |signature: &str| signature.replace('T', kind);
    vec![
        Function::scalar(&of("octet_length(T) int4"), |call| octets(call).map(integer)),
        Function::scalar(&of("bit_length(T) int4"), |call| Ok(integer(octets(call)? * 8))),
        Function::scalar(&of("position(T, T) int4"), position),
        Function::scalar(&of("substr(T, int4) T"), substring),
        Function::scalar(&of("substr(T, int4, int4) T"), substring),
        Function::scalar(&of("substring(T, int4) T"), substring),
        Function::scalar(&of("substring(T, int4, int4) T"), substring),
        Function::scalar(&of("overlay(T, T, int4) T"), overlay).costly(),
        Function::scalar(&of("overlay(T, T, int4, int4) T"), overlay).costly(),
        Function::scalar(&of("btrim(T, T) T"), |call| {
            Ok(result_of(call, characters(call, 0)?.trim_matches(trimmed(call)?)))
        }),
        Function::scalar(&of("ltrim(T, T) T"), |call| {
            Ok(result_of(call, characters(call, 0)?.trim_start_matches(trimmed(call)?)))
        }),
        Function::scalar(&of("rtrim(T, T) T"), |call| {
            Ok(result_of(call, characters(call, 0)?.trim_end_matches(trimmed(call)?)))
        }),
    ]
}

/// The operators of `text_pattern_ops`.
fn bytewise(kind: &str) -> [Function; 4] {
    fn holds(call: &Call<'_>, test: fn(Ordering) -> bool) -> Result<Value> {
        let ([left, right], [kind, _]) = (call.arguments, call.types) else { return Err(Error::mistyped()) };
        compare(left, right, kind).map(test).map(Datum::Boolean)
    }
    let of = |operator| format!("{operator}({kind}, {kind}) bool");
    [
        Function::scalar(&of("~<~"), |call| holds(call, Ordering::is_lt)),
        Function::scalar(&of("~<=~"), |call| holds(call, Ordering::is_le)),
        Function::scalar(&of("~>~"), |call| holds(call, Ordering::is_gt)),
        Function::scalar(&of("~>=~"), |call| holds(call, Ordering::is_ge)),
    ]
}

fn octets(call: &Call<'_>) -> Result<usize> {
    Ok(if let Some(string) = optional(call, 0) { string.len() } else { call.bytes(0)?.len() })
}

fn position(call: &Call<'_>) -> Result<Value> {
    let string = characters(call, 0)?;
    Ok(integer(string.find(&*characters(call, 1)?).map_or(0, |offset| string[..offset].chars().count() + 1)))
}

fn starts_with(call: &Call<'_>) -> Result<Value> {
    Ok(Datum::Boolean(call.text(0)?.starts_with(call.text(1)?)))
}

fn left(call: &Call<'_>) -> Result<Value> {
    let (string, length) = (call.text(0)?, call.integer(1)?);
    let kept = if length < 0 { string.chars().count() as i64 + length } else { length };
    Ok(text(split_chars(string, count(kept)).0))
}

fn right(call: &Call<'_>) -> Result<Value> {
    let (string, length) = (call.text(0)?, call.integer(1)?);
    // PostgreSQL negates in 32 bits, so the smallest integer skips nothing.
    let skipped = if length < 0 {
        (length as i32).wrapping_neg().into()
    } else {
        string.chars().count() as i64 - length
    };
    Ok(text(split_chars(string, count(skipped)).1))
}

fn substring(call: &Call<'_>) -> Result<Value> {
    let (string, skipped) = (characters(call, 0)?, call.integer(1)? - 1);
    let rest = split_chars(&string, count(skipped)).1;
    if call.arguments.len() == 2 {
        return Ok(result_of(call, rest));
    }
    match call.integer(2)? {
        ..0 => Err(Error::new("22011", "negative substring length not allowed: give 0 or more")),
        length => Ok(result_of(call, split_chars(rest, count(length + skipped.min(0))).0)),
    }
}

fn overlay(call: &Call<'_>) -> Result<Value> {
    let (string, placed, start) = (characters(call, 0)?, characters(call, 1)?, call.integer(2)?);
    let length = if call.arguments.len() == 3 { placed.chars().count() as i64 } else { call.integer(3)? };
    if start < 1 {
        return Err(Error::new("22011", "negative substring length not allowed: start at 1 or later"));
    }
    if i32::try_from(start + length).is_err() {
        return Err(Error::new("22003", "integer out of range: give a smaller start or length"));
    }
    let (head, tail) =
        (split_chars(&string, count(start - 1)).0, split_chars(&string, count(start + length - 1)).1);
    call.context.check_size(head.len() + placed.len() + tail.len())?;
    Ok(result_of(call, &[head, &placed, tail].concat()))
}

/// Tests whether a character is in the second argument.
fn trimmed(call: &Call<'_>) -> Result<impl Fn(char) -> bool> {
    let mut set = BTreeSet::new();
    for c in characters(call, 1)?.chars() {
        call.context.interrupt.check()?;
        set.insert(c);
    }
    Ok(move |c| set.contains(&c))
}

fn split_part(call: &Call<'_>) -> Result<Value> {
    let (string, delimiter) = (call.text(0)?, call.text(1)?);
    let fields = || string.splitn(if delimiter.is_empty() { 1 } else { usize::MAX }, delimiter);
    let index = match call.integer(2)? {
        0 => return Err(Error::new("22023", "field position must not be zero: the first field is 1")),
        number @ 1.. => Some(count(number - 1)),
        number => fields().count().checked_sub(count(-number)),
    };
    Ok(text(index.and_then(|index| fields().nth(index)).unwrap_or_default()))
}

fn split(call: &Call<'_>) -> Result<Value> {
    let Some(string) = optional(call, 0) else { return Ok(Datum::Null) };
    let (mut fields, null) = (Elements::default(), optional(call, 2));
    let mut push = |field: &str| fields.push((Some(field) != null).then_some(field), call.context);
    match optional(call, 1) {
        _ if string.is_empty() => {}
        None => string.matches(|_: char| true).try_for_each(push)?,
        Some("") => push(string)?,
        Some(delimiter) => string.split(delimiter).try_for_each(push)?,
    }
    Ok(fields.take())
}
