//! Functions that join, pad and replace.

use super::{append, bytes, count, optional, split_chars, text};
use crate::{Call, Function, Result, Value, cast, output};
use ebla_schema::{Datum, Type};
use std::collections::BTreeMap;

pub(super) fn functions() -> Vec<Function> {
    vec![
        Function::scalar("||(text, text) text", concatenate),
        Function::scalar("||(text, anynonarray) text", concatenate_cast),
        Function::scalar("||(anynonarray, text) text", concatenate_cast),
        Function::scalar("textcat(text, text) text", concatenate),
        Function::scalar("||(bytea, bytea) bytea", |call| {
            let (left, right) = (call.bytes(0)?, call.bytes(1)?);
            call.context.check_size(left.len() + right.len())?;
            Ok(bytes([left, right].concat()))
        }),
        Function::scalar("concat(variadic any) text", |call| join(call, 0, "")).called_on_null(),
        Function::scalar("concat_ws(text, variadic any) text", concat_ws).called_on_null().costly(),
        Function::scalar("repeat(text, int4) text", repeat).costly(),
        Function::scalar("lpad(text, int4) text", lpad).costly(),
        Function::scalar("lpad(text, int4, text) text", lpad).costly(),
        Function::scalar("rpad(text, int4) text", rpad).costly(),
        Function::scalar("rpad(text, int4, text) text", rpad).costly(),
        Function::scalar("replace(text, text, text) text", replace).costly(),
        Function::scalar("translate(text, text, text) text", translate),
        Function::scalar("reverse(text) text", |call| {
            Ok(text(call.text(0)?.chars().rev().collect::<String>()))
        }),
    ]
}

fn concatenate(call: &Call<'_>) -> Result<Value> {
    let (left, right) = (call.text(0)?, call.text(1)?);
    call.context.check_size(left.len() + right.len())?;
    Ok(text([left, right].concat()))
}

/// `||` casts its operands, while `concat` prints them. The results differ for `boolean` and `character`.
fn concatenate_cast(call: &Call<'_>) -> Result<Value> {
    let operands = call.arguments.iter().zip(call.types);
    let strings = operands.map(|(value, kind)| cast(value, kind, &Type::Text, call.context));
    concatenate(&Call { arguments: &strings.collect::<Result<Vec<_>>>()?, ..*call })
}

fn concat_ws(call: &Call<'_>) -> Result<Value> {
    optional(call, 0).map_or(Ok(Datum::Null), |separator| join(call, 1, separator))
}

fn join(call: &Call<'_>, first: usize, separator: &str) -> Result<Value> {
    let mut result = String::new();
    let values = call.arguments.iter().zip(call.types).skip(first).filter(|(value, _)| !value.is_null());
    for (index, (value, kind)) in values.enumerate() {
        if index > 0 {
            append(&mut result, separator, call.context)?;
        }
        append(&mut result, &output(value, kind, call.context)?, call.context)?;
    }
    Ok(text(result))
}

fn repeat(call: &Call<'_>) -> Result<Value> {
    let (string, times) = (call.text(0)?, count(call.integer(1)?));
    call.context.check_size(string.len().saturating_mul(times))?;
    Ok(text(string.repeat(times)))
}

fn lpad(call: &Call<'_>) -> Result<Value> {
    padded(call).map(|(kept, padding)| text(padding + kept))
}

fn rpad(call: &Call<'_>) -> Result<Value> {
    padded(call).map(|(kept, padding)| text([kept, &padding].concat()))
}

/// What remains of the string, and its padding.
fn padded<'a>(call: &Call<'a>) -> Result<(&'a str, String)> {
    let (length, fill) = (count(call.integer(1)?), optional(call, 2).unwrap_or(" "));
    let kept = split_chars(call.text(0)?, length).0;
    let (missing, period) = (length - kept.chars().count(), fill.chars().count());
    let Some(times) = missing.checked_div(period) else { return Ok((kept, String::new())) };
    let rest = split_chars(fill, missing % period).0;
    call.context.check_size(kept.len() + times * fill.len() + rest.len())?;
    Ok((kept, fill.repeat(times) + rest))
}

fn replace(call: &Call<'_>) -> Result<Value> {
    let (string, from, to) = (call.text(0)?, call.text(1)?, call.text(2)?);
    if from.is_empty() {
        return Ok(text(string));
    }
    let mut result = String::with_capacity(string.len());
    for (index, part) in string.split(from).enumerate() {
        if index > 0 {
            append(&mut result, to, call.context)?;
        }
        append(&mut result, part, call.context)?;
    }
    Ok(text(result))
}

fn translate(call: &Call<'_>) -> Result<Value> {
    let (mut targets, mut map, mut result) = (call.text(2)?.chars(), BTreeMap::new(), String::new());
    for from in call.text(1)?.chars() {
        call.context.interrupt.check()?;
        let to = targets.next();
        map.entry(from).or_insert(to);
    }
    for c in call.text(0)?.chars() {
        result.extend(map.get(&c).copied().unwrap_or(Some(c)));
        call.context.check_size(result.len())?;
    }
    Ok(text(result))
}
