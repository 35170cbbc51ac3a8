//! `json` and `jsonb`. Both are held as text. `json` keeps its white space and its duplicate keys.
//!
//! | File | What it holds |
//! |---|---|
//! | `scan.rs` | validates text, and walks it without recursion |
//! | `tree.rs` | a normalized `jsonb` value: its text, order and containment |
//! | `extract.rs` | functions that read parts of a value, without building its tree |
//! | `edit.rs` | functions that change a value |
//! | `build.rs` | makes JSON from SQL values |
//! | `records.rs` | makes records from JSON objects |
//! | `infer.rs` | the type that holds a JSON value |
//! | `path/` | `jsonpath` |

mod build;
mod edit;
mod extract;
mod infer;
mod path;
mod records;
mod scan;
mod tree;

use crate::types::sql_name;
use crate::{Body, Call, Context, Error, Function, Result, Value};
pub use build::{to_json, to_key};
use ebla_schema::{Datum, Type};
pub use infer::{type_of_json, widened};
use std::borrow::Cow;
use std::sync::LazyLock;
use tree::Jsonb;

pub(crate) fn functions() -> Vec<Function> {
    let mut all = vec![
        Function::scalar("@>(jsonb, jsonb) bool", |call| contains(call, 0, 1)).costly(),
        Function::scalar("<@(jsonb, jsonb) bool", |call| contains(call, 1, 0)).costly(),
        Function::scalar("jsonb_contains(jsonb, jsonb) bool", |call| contains(call, 0, 1)).costly(),
        Function::scalar("jsonb_contained(jsonb, jsonb) bool", |call| contains(call, 1, 0)).costly(),
        Function::scalar("jsonb_pretty(jsonb) text", |call| {
            Jsonb::argument(call, 0)?.pretty(call.context).map(datum)
        })
        .costly(),
    ];
    all.extend(
        [
            build::functions(),
            edit::functions(),
            extract::functions(),
            path::functions(),
            records::functions(),
            refused(),
        ]
        .into_iter()
        .flatten(),
    );
    all
}

/// Those that need a declared row type.
fn refused() -> Vec<Function> {
    let mut signatures = Vec::new();
    for json in ["json", "jsonb"] {
        for rows in ["record", "recordset"] {
            signatures.push(format!("{json}_populate_{rows}(anyelement, {json}) anyelement"));
        }
    }
    signatures.iter().map(|signature| Function::new(signature, Body::Refused)).collect()
}

fn contains(call: &Call<'_>, whole: usize, part: usize) -> Result<Value> {
    Jsonb::argument(call, whole)?.contains(&Jsonb::argument(call, part)?, call.context).map(Datum::Boolean)
}

pub(crate) fn input(text: &str, kind: &Type, context: &Context) -> Result<Value> {
    if *kind == Type::Jsonpath {
        return path::input(text, context);
    }
    scan::validate(text, kind)?;
    printed(text, kind, context).map(datum)
}

pub(crate) fn output<'a>(value: &'a Datum<'_>, kind: &Type, context: &Context) -> Result<Cow<'a, str>> {
    if *kind == Type::Jsonpath {
        return Err(Error::unsupported("a jsonpath as a result, or as text,"));
    }
    printed(source(value)?, kind, context)
}

pub(crate) fn cast(value: &Datum<'_>, from: &Type, to: &Type, context: &Context) -> Result<Value> {
    match (from, to) {
        (Type::Struct(_), _) => printed(&value.json(from), to, context).map(datum),
        (_, Type::Json) => output(value, from, context).map(datum),
        (_, Type::Jsonb) => output(value, to, context).map(datum),
        _ => match (Jsonb::parse(source(value)?, context)?, *to == Type::Boolean) {
            (Jsonb::Boolean(value), true) => Ok(Datum::Boolean(value)),
            (Jsonb::Number(number), false) => crate::cast(&Datum::Text(number), &Type::Numeric, to, context),
            _ => {
                let found = scan::Kind::of(source(value)?).name();
                Err(invalid(&format!(
                    "cannot cast jsonb {found} to type {}: extract text with ->>",
                    sql_name(to)
                )))
            }
        },
    }
}

pub(crate) fn sort_key(value: &Datum<'_>, _: &Type, key: &mut Vec<u8>) -> Result<()> {
    static CONTEXT: LazyLock<Context> = LazyLock::new(Context::default);
    Jsonb::parse(source(value)?, &CONTEXT)?.sort_key(key)
}

/// Valid JSON as a type prints it.
fn printed<'a>(json: &'a str, kind: &Type, context: &Context) -> Result<Cow<'a, str>> {
    Ok(if *kind == Type::Jsonb { Jsonb::parse(json, context)?.text(context)?.into() } else { json.into() })
}

fn source<'a>(value: &'a Datum<'_>) -> Result<&'a str> {
    string(value).ok_or_else(Error::mistyped)
}

/// The text of a string that is not NULL.
fn string<'a>(value: &'a Datum<'_>) -> Option<&'a str> {
    if let Datum::Text(text) = value { Some(text) } else { None }
}

fn datum(text: impl Into<String>) -> Value {
    Datum::Text(Cow::Owned(text.into()))
}

fn invalid(message: &str) -> Error {
    Error::new("22023", message)
}

/// A step of a path as an array index.
fn path_index(step: &str) -> Option<i64> {
    step.trim_start_matches(|c| matches!(c, ' ' | '\t'..='\r')).parse::<i32>().ok().map(i64::from)
}

/// The position that an index has in an array. A negative index counts from the end.
fn position(index: i64, length: usize) -> Option<usize> {
    usize::try_from(if index < 0 { index + length as i64 } else { index }).ok().filter(|at| *at < length)
}
