//! Functions that return a changed copy of a value.

use super::scan::{Kind, Tokens, check_escapes, quote, unquote};
use super::tree::{Jsonb, Member, find};
use super::{datum, invalid, path_index, position, string};
use crate::{Call, Error, Function, Result, Value};
use ebla_schema::Datum;
use std::collections::HashSet;

pub(super) fn functions() -> Vec<Function> {
    const TARGET: &str = "jsonb_in jsonb, path text[], replacement jsonb";
    const CREATE: &str = "create_if_missing bool = true";
    const TREATMENT: &str = "null_value_treatment text = use_json_null";
    vec![
        Function::scalar("||(jsonb, jsonb) jsonb", concatenate),
        Function::scalar("-(jsonb, text) jsonb", |call| delete_keys(call, &call.arguments[1..])),
        Function::scalar("-(jsonb, text[]) jsonb", |call| delete_keys(call, call.list(1)?)),
        Function::scalar("-(jsonb, int4) jsonb", delete_element),
        Function::scalar("#-(jsonb, text[]) jsonb", |call| Edit::Delete.run(call)),
        Function::scalar("jsonb_concat(jsonb, jsonb) jsonb", concatenate),
        Function::scalar("jsonb_delete(jsonb, variadic text) jsonb", delete_arguments).called_on_null(),
        Function::scalar("jsonb_delete(jsonb, int4) jsonb", delete_element),
        Function::scalar("jsonb_delete_path(jsonb, text[]) jsonb", |call| Edit::Delete.run(call)),
        Function::scalar(&format!("jsonb_set({TARGET}, {CREATE}) jsonb"), |call| {
            set(call, Jsonb::argument(call, 2)?)
        }),
        Function::scalar(&format!("jsonb_set_lax({TARGET}, {CREATE}, {TREATMENT}) jsonb"), set_lax)
            .called_on_null(),
        Function::scalar(&format!("jsonb_insert({TARGET}, insert_after bool = false) jsonb"), |call| {
            Edit::Insert { new: Jsonb::argument(call, 2)?, is_after: call.boolean(3)? }.run(call)
        }),
        Function::scalar("json_strip_nulls(json) json", |call| strip_nulls(call.text(0)?).map(datum)),
        Function::scalar("jsonb_strip_nulls(jsonb) jsonb", |call| {
            let stripped = strip_nulls(&Jsonb::argument(call, 0)?.text(call.context)?)?;
            result(call, &Jsonb::parse(&stripped, call.context)?)
        }),
    ]
}

fn result(call: &Call<'_>, value: &Jsonb<'_>) -> Result<Value> {
    value.text(call.context).map(datum)
}

fn scalar_error() -> Error {
    invalid("a JSON scalar has no parts to change: give an object or an array")
}

fn concatenate(call: &Call<'_>) -> Result<Value> {
    let items = |value| if let Jsonb::Array(items) = value { items } else { vec![value] };
    let joined = match (Jsonb::argument(call, 0)?, Jsonb::argument(call, 1)?) {
        (Jsonb::Object(left), Jsonb::Object(right)) => Jsonb::object(left.into_iter().chain(right).collect()),
        (left, right) => Jsonb::Array([left, right].into_iter().flat_map(items).collect()),
    };
    result(call, &joined)
}

/// A single key is strict. Among several keys, NULL is ignored.
fn delete_arguments(call: &Call<'_>) -> Result<Value> {
    match call.arguments {
        [Datum::Null, ..] | [_, Datum::Null] => Ok(Datum::Null),
        arguments => delete_keys(call, &arguments[1..]),
    }
}

fn delete_keys(call: &Call<'_>, keys: &[Datum<'_>]) -> Result<Value> {
    let keys: HashSet<_> = keys.iter().filter_map(string).collect();
    let mut target = Jsonb::argument(call, 0)?;
    match &mut target {
        Jsonb::Object(members) => members.retain(|(key, _)| !keys.contains(&**key)),
        Jsonb::Array(items) => {
            items.retain(|item| !matches!(item, Jsonb::String(text) if keys.contains(&**text)))
        }
        _ => return Err(scalar_error()),
    }
    result(call, &target)
}

fn delete_element(call: &Call<'_>) -> Result<Value> {
    let Jsonb::Array(mut items) = Jsonb::argument(call, 0)? else {
        return Err(invalid("only a JSON array has indexes: delete from an object by key"));
    };
    Edit::Delete.in_array(&mut items, call.integer(1)?, &[])?;
    result(call, &Jsonb::Array(items))
}

fn set<'a>(call: &Call<'a>, new: Jsonb<'a>) -> Result<Value> {
    if call.boolean(3)? { Edit::Set(new) } else { Edit::Replace(new) }.run(call)
}

fn set_lax(call: &Call<'_>) -> Result<Value> {
    let [Datum::Text(_), Datum::List(_), new, Datum::Boolean(_), treatment] = call.arguments else {
        return Ok(Datum::Null);
    };
    match string(treatment) {
        Some(_) if !new.is_null() => set(call, Jsonb::argument(call, 2)?),
        Some("use_json_null") => set(call, Jsonb::Null),
        Some("delete_key") => Edit::Delete.run(call),
        Some("return_target") => call.text(0).map(datum),
        Some("raise_exception") => {
            Err(Error::new("22004", "the new value is null: give one, or change null_value_treatment"))
        }
        _ => Err(invalid(
            "unknown null_value_treatment: give use_json_null, delete_key, return_target or raise_exception",
        )),
    }
}

/// What happens at the end of a path.
enum Edit<'a> {
    Delete,
    Replace(Jsonb<'a>),
    /// Replaces or creates.
    Set(Jsonb<'a>),
    Insert {
        new: Jsonb<'a>,
        is_after: bool,
    },
}

impl<'a> Edit<'a> {
    /// The first two arguments are the target and the path.
    fn run(self, call: &Call<'a>) -> Result<Value> {
        let mut target = Jsonb::argument(call, 0)?;
        if target.kind().is_scalar() {
            return Err(scalar_error());
        }
        // If there is nothing to find, even an invalid path is no error.
        if !(target.is_empty() && matches!(self, Self::Delete | Self::Replace(_))) {
            self.apply(&mut target, call.list(1)?)?;
        }
        result(call, &target)
    }

    fn apply(self, target: &mut Jsonb<'a>, path: &'a [Datum<'a>]) -> Result<()> {
        let Some((step, rest)) = path.split_first() else { return Ok(()) };
        let step = string(step)
            .ok_or_else(|| Error::new("22004", "a path element is null: give a key or an index"))?;
        match target {
            Jsonb::Object(members) => self.in_object(members, step, rest),
            Jsonb::Array(items) => {
                let no_index =
                    || Error::new("22P02", "a path element for an array is not an integer: give an index");
                self.in_array(items, path_index(step).ok_or_else(no_index)?, rest)
            }
            _ => Ok(()),
        }
    }

    fn in_object(self, members: &mut Vec<Member<'a>>, key: &'a str, rest: &'a [Datum<'a>]) -> Result<()> {
        match (find(members, key), self, rest) {
            (Ok(at), edit, [_, ..]) => edit.apply(&mut members[at].1, rest)?,
            (Ok(at), Self::Delete, []) => drop(members.remove(at)),
            (Ok(at), Self::Replace(new) | Self::Set(new), []) => members[at].1 = new,
            (Ok(_), Self::Insert { .. }, []) => {
                return Err(invalid("the key exists already: replace its value with jsonb_set"));
            }
            (Err(at), Self::Set(new) | Self::Insert { new, .. }, []) => members.insert(at, (key.into(), new)),
            (Err(_), ..) => {}
        }
        Ok(())
    }

    fn in_array(self, items: &mut Vec<Jsonb<'a>>, index: i64, rest: &'a [Datum<'a>]) -> Result<()> {
        match (position(index, items.len()), self, rest) {
            (Some(at), edit, [_, ..]) => edit.apply(&mut items[at], rest)?,
            (Some(at), Self::Delete, []) => drop(items.remove(at)),
            (Some(at), Self::Replace(new) | Self::Set(new), []) => items[at] = new,
            (Some(at), Self::Insert { new, is_after }, []) => items.insert(at + usize::from(is_after), new),
            (None, Self::Set(new) | Self::Insert { new, .. }, []) => {
                items.insert(if index < 0 { 0 } else { items.len() }, new)
            }
            (None, ..) => {}
        }
        Ok(())
    }
}

/// Removes white space and the members whose value is `null`.
fn strip_nulls(json: &str) -> Result<String> {
    check_escapes(json)?;
    let (mut tokens, mut out) = (Tokens(json), String::new());
    while let Some(token) = tokens.next() {
        let mut ahead = tokens.clone();
        if ahead.next() == Some(":") && ahead.next() == Some("null") {
            tokens = ahead;
        } else if token != "," {
            if !(out.is_empty() || out.ends_with(['[', '{', ':']) || matches!(token, "]" | "}" | ":")) {
                out.push(',');
            }
            match Kind::of(token) {
                Kind::String => quote(&unquote(token)?, &mut out),
                _ => out.push_str(token),
            }
        }
    }
    Ok(out)
}
