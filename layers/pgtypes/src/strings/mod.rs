//! Strings, `bytea`, `uuid`, `inet` and `boolean`.
//!
//! | File | What it holds |
//! |---|---|
//! | `values.rs` | input, output, casts, modifiers and sort keys |
//! | `slices.rs` | functions that measure, search and cut strings |
//! | `edits.rs` | functions that join, pad and replace |
//! | `format.rs`, `hash.rs` | `format`; `hashtext` |
//! | `identifiers.rs` | quotes and parses identifiers; quotes literals |
//! | `unicode.rs`, `classes.rs` | case, normal forms and code points; character classes |
//! | `binary.rs`, `codecs.rs` | bits, hashes and character sets; the text forms of bytes |
//! | `like.rs` | `LIKE`, `ILIKE` and `SIMILAR TO` |
//! | `network.rs`, `uuids.rs` | functions of `inet`; functions that make a `uuid` |
//! | `regex/` | regular expressions and their functions |
//! | `tests.rs` | properties of the functions |

mod binary;
mod classes;
mod codecs;
mod edits;
mod format;
mod hash;
mod identifiers;
mod like;
mod network;
mod regex;
mod slices;
#[cfg(test)]
mod tests;
mod unicode;
mod uuids;
mod values;

use crate::values::{integer, text};
use crate::{Call, Context, Error, Function, Result, Rows, Value};
use ebla_schema::{Datum, Type};
pub(crate) use identifiers::identifier;
pub use identifiers::{FUNCTION_WORDS, RESERVED_WORDS, is_letter, quote_ident, quote_literal};
pub use regex::perl_regex_steps;
pub(crate) use regex::regex_matches;
use std::borrow::Cow;
pub use uuids::is_of_uuid_ossp;
pub use values::parse_boolean;
pub(crate) use values::{cast, input, modify, output, sort_key};

pub(crate) fn functions() -> Vec<Function> {
    let nulls = [
        Function::scalar("num_nulls(variadic any) int4", |call| {
            Ok(integer(call.arguments.iter().filter(|value| value.is_null()).count()))
        }),
        Function::scalar("num_nonnulls(variadic any) int4", |call| {
            Ok(integer(call.arguments.iter().filter(|value| !value.is_null()).count()))
        }),
    ];
    let groups = [
        binary::functions(),
        edits::functions(),
        format::functions(),
        hash::functions(),
        identifiers::functions(),
        like::functions(),
        network::functions(),
        regex::functions(),
        slices::functions(),
        unicode::functions(),
        uuids::functions(),
    ];
    groups.into_iter().flatten().chain(nulls.map(Function::called_on_null)).collect()
}

fn bytes(bytes: impl Into<Vec<u8>>) -> Value {
    Datum::Bytes(bytes.into().into())
}

/// Splits a string after `count` characters, or at its end.
fn split_chars(string: &str, count: usize) -> (&str, &str) {
    string.split_at(string.char_indices().nth(count).map_or(string.len(), |(offset, _)| offset))
}

/// An argument that counts something. A negative one is zero.
fn count(number: i64) -> usize {
    usize::try_from(number).unwrap_or(0)
}

/// A string argument, or a `bytea` with one character for each byte. So one function serves both types.
fn characters<'a>(call: &Call<'a>, index: usize) -> Result<Cow<'a, str>> {
    match call.arguments.get(index) {
        Some(Datum::Bytes(data)) => Ok(data.iter().copied().map(char::from).collect()),
        _ => call.text(index).map(Cow::Borrowed),
    }
}

/// The reverse of [`characters`], for the result of a call.
fn result_of(call: &Call<'_>, string: &str) -> Value {
    match call.result {
        Type::Bytea => bytes(string.chars().map(|c| c as u8).collect::<Vec<_>>()),
        _ => text(string),
    }
}

/// A string argument that may be NULL or left out.
fn optional<'a>(call: &Call<'a>, index: usize) -> Option<&'a str> {
    if let Some(Datum::Text(string)) = call.arguments.get(index) { Some(string) } else { None }
}

/// Extends a result within the limit of its size.
fn append(result: &mut String, part: &str, context: &Context) -> Result<()> {
    context.check_size(result.len() + part.len())?;
    result.push_str(part);
    Ok(())
}

/// Collects the elements of a `text[]` within the limit of its size.
#[derive(Default)]
struct Elements {
    values: Vec<Value>,
    bytes: usize,
}

impl Elements {
    fn push(&mut self, element: Option<&str>, context: &Context) -> Result<()> {
        self.bytes += size_of::<Value>() + element.map_or(0, str::len);
        context.check_size(self.bytes)?;
        self.values.push(element.map_or(Datum::Null, text));
        Ok(())
    }

    /// The elements since the last call. They still count toward the limit.
    fn take(&mut self) -> Value {
        Datum::List(std::mem::take(&mut self.values))
    }
}

/// One row for each element of an array.
fn unnest(array: Value) -> Result<Rows> {
    match array {
        Datum::List(values) => Ok(Box::new(values.into_iter().map(Ok))),
        Datum::Null => Ok(Box::new(std::iter::empty())),
        _ => Err(Error::mistyped()),
    }
}
