//! Requests as the arguments of an operation: `{"replicas":3,"encrypt":true}` is `--replicas 3 --encrypt`, and so
//! is a query. The command's own parser reads them, so a route accepts and rejects what its command does.

use super::answers::Answer;
use super::api::Call;
use super::limits::ORDER_BODY_BYTES_MAX;
use super::trouble::Trouble;
use crate::operations::batch::bytes;
use crate::operations::{self, Context, Location, Route, field_name, fields};
use crate::output::Notation;
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse as _;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{ArgMatches, Command};
use serde_json::{Map, Value};
use std::error::Error as _;
use std::ffi::OsString;
use std::num::ParseIntError;
use std::os::unix::ffi::OsStringExt as _;

/// The caller's name in the cluster's records.
const CALLER: &str = "http";

/// An argument's value; none for a switch that is on.
type Given = Option<Vec<u8>>;

/// Parses a request, calls its operation, and answers with the result.
pub async fn run(route: &Route, operation: &operations::Call, mut call: Call, body: Body) -> Answer {
    let mut in_url: Vec<(&str, Given)> = Vec::new();
    for name in &operation.path_fields {
        in_url.push((name, Some(call.parameters.next_bytes().into())));
    }
    for parameter in route.parameters.iter().filter(|parameter| parameter.location == Location::Query) {
        let name = parameter.name.as_str();
        in_url.extend(match parameter.schema["type"] == "boolean" {
            true => call.query.take_switch(name)?.then_some((name, None)),
            false => call.query.take_bytes(name).map(|value| (name, Some(value.into()))),
        });
    }
    call.query.end()?;
    let matches = match route.body {
        Some(_) => read(
            &operation.command,
            in_url,
            &call.site.bodies().take(body, ORDER_BODY_BYTES_MAX).await?.bytes,
        ),
        None => read(&operation.command, in_url, b""),
    };
    let matches = matches.map_err(Trouble::bad_request)?;
    let context =
        Context { client: call.client().await?, notation: Notation::default(), caller: CALLER.to_owned() };
    let answer = (operation.run)(context, matches).await?;
    let no_store = route.has_secret.then_some([(CACHE_CONTROL, "no-store")]);
    Ok(([(CONTENT_TYPE, "application/json")], no_store, answer).into_response())
}

/// Parses the fields of a URL and of a body as the arguments of a command.
///
/// # Errors
/// Names the field that is wrong.
fn read(command: &Command, in_url: Vec<(&str, Given)>, body: &[u8]) -> Result<ArgMatches, String> {
    let mut in_body: Map<String, Value> = match body {
        [] => Map::new(),
        _ => {
            serde_json::from_slice(body).map_err(|error| format!("the body is not a JSON object: {error}"))?
        }
    };
    let escaped = match in_body.remove("escaped") {
        None | Some(Value::Bool(false)) => false,
        Some(Value::Bool(true)) => true,
        Some(_) => return Err("the field \"escaped\": give true or false".to_owned()),
    };
    let (mut flags, mut positionals) = (Vec::<OsString>::new(), vec![OsString::from("--")]);
    for arg in fields(command) {
        let name = field_name(arg);
        let values = match (in_url.iter().find(|(known, _)| *known == name), in_body.remove(&name)) {
            (Some(_), Some(_)) => {
                return Err(format!("the field {name:?} is already in the URL: leave it out of the body"));
            }
            (Some((_, given)), None) => vec![given.clone()],
            (None, Some(value)) => values(&name, value, escaped)?,
            (None, None) => continue,
        };
        for value in values {
            match (arg.get_long(), value) {
                (Some(long), None) => flags.push(format!("--{long}").into()),
                (Some(long), Some(value)) => {
                    flags.push(OsString::from_vec([format!("--{long}=").into_bytes(), value].concat()))
                }
                (None, value) => {
                    positionals.push(OsString::from_vec(value.ok_or_else(|| wrong_type(&name))?))
                }
            }
        }
    }
    if let Some(name) = in_body.keys().next() {
        return Err(format!("there is no field {name:?} here: see /v1/openapi.json, or docs/http.md"));
    }
    flags.append(&mut positionals);
    command.clone().try_get_matches_from(flags).map_err(|error| told(&error))
}

/// The values of a field: one for each time that the command line would give its flag.
fn values(name: &str, value: Value, escaped: bool) -> Result<Vec<Given>, String> {
    let values = if let Value::Array(values) = value { values } else { vec![value] };
    let given = |value| match value {
        Value::Bool(_) => Ok(None),
        Value::String(text) => Ok(Some(bytes(text, escaped)?.into())),
        Value::Number(number) => Ok(Some(number.to_string().into_bytes())),
        Value::Null | Value::Array(_) | Value::Object(_) => Err(wrong_type(name)),
    };
    values.into_iter().filter(|value| *value != false).map(given).collect()
}

fn wrong_type(name: &str) -> String {
    format!("the field {name:?}: give a string or a number")
}

/// The error of the command line in one line, without its usage.
fn told(error: &clap::Error) -> String {
    if let (ErrorKind::MissingRequiredArgument, Some(ContextValue::Strings(missing))) =
        (error.kind(), error.get(ContextKind::InvalidArg))
    {
        let missing: Vec<String> = missing.iter().map(|usage| fields_of(usage)).collect();
        return format!(
            "the request lacks the field {}: see /v1/openapi.json, or docs/http.md",
            missing.join(" and ")
        );
    }
    if error.kind() == ErrorKind::InvalidUtf8 {
        return "a name is not UTF-8: only keys, topics and groups may be any bytes".to_owned();
    }
    if let (Some(cause), Some(ContextValue::String(usage))) =
        (error.source(), error.get(ContextKind::InvalidArg))
    {
        let cause =
            if cause.is::<ParseIntError>() { "give a whole number".to_owned() } else { cause.to_string() };
        return format!("the field {}: {cause}", fields_of(usage));
    }
    let text = error.to_string();
    let what = text.split("\n\n").next().unwrap_or_default();
    let what = what.strip_prefix("error: ").unwrap_or(what);
    let what: Vec<&str> = what.split_whitespace().collect();
    format!("{}; the flag `--a-b` is the field `a_b` here", what.join(" "))
}

/// The fields of which one is missing, as a usage such as `<--allow <RIGHT>|--admin>` or `<NAME>` has them.
fn fields_of(usage: &str) -> String {
    let mut names: Vec<&str> = usage.split("--").skip(1).collect();
    if names.is_empty() {
        names.push(usage.trim_start_matches(['<', '[']));
    }
    let field = |name: &str| {
        let end = name.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-');
        format!("{:?}", name[..end.unwrap_or(name.len())].to_ascii_lowercase().replace('-', "_"))
    };
    names.into_iter().map(field).collect::<Vec<_>>().join(" or ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operations::{
        split::SplitTablet, table_create::CreateTable, tablet::MoveTablet, token::CreateToken,
    };
    use crate::parse::{Limit, ServerName};
    use clap::Args;

    fn id() -> Vec<(&'static str, Given)> {
        vec![("id", Some(b"7".to_vec()))]
    }

    fn read<A: Args>(body: &[u8], in_url: Vec<(&str, Given)>) -> Result<A, String> {
        let command = A::augment_args(Command::new("request").no_binary_name(true));
        Ok(A::from_arg_matches(&super::read(&command, in_url, body)?).unwrap())
    }

    #[test]
    fn fields_are_flags() {
        let body = br#"{"name":"t","replicas":3,"encrypt":true,"publish_changes":false,"split_size":"64MiB",
            "split_at":["-m","\\xff"],"escaped":true}"#;
        let table: CreateTable = read(body, Vec::new()).unwrap();
        assert_eq!((&*table.name, table.replicas, table.split_size), ("t", Some(3), Some(64 << 20)));
        assert!(table.encrypt && !table.publish_changes);
        assert_eq!(table.split_at, [OsString::from("-m"), OsString::from_vec(vec![255])]);
        let wanted: MoveTablet = read(br#"{"from":1,"to":"s2"}"#, id()).unwrap();
        assert_eq!((wanted.id, wanted.from, wanted.to), (7, ServerName::Id(1), ServerName::Id(2)));
        let body = br#"{"name":"api","allow":["read,write orders","read"],"connections":"none"}"#;
        let token: CreateToken = read(body, Vec::new()).unwrap();
        assert_eq!((token.allow.len(), token.limits.connections), (2, Some(Limit(None))));
    }

    #[test]
    fn missing_fields_are_named_as_fields() {
        assert_eq!(
            fields_of("<--keep-lane <BYTES>|--publish-changes <on|off>>"),
            r#""keep_lane" or "publish_changes""#
        );
        assert_eq!(
            (fields_of("<NAME>"), fields_of("--to <URL>")),
            (r#""name""#.to_owned(), r#""to""#.to_owned())
        );
        let error = read::<CreateToken>(b"{}", Vec::new()).unwrap_err();
        assert!(error.contains(r#""allow" or "admin" and "name""#), "{error}");
    }

    #[test]
    fn what_the_command_refuses_is_named() {
        for (body, hint) in [
            ("[]", "object"),
            ("{}", r#""at" or "parts""#),
            (r#"{"id":8,"parts":2}"#, "URL"),
            (r#"{"parts":2,"by_lod":true}"#, "by_lod"),
            (r#"{"parts":2,"timeout":"1s"}"#, "timeout"),
            (r#"{"parts":65}"#, "65"),
            (r#"{"parts":2,"at":["m"]}"#, "--at"),
            (r#"{"parts":null}"#, "parts"),
            (r#"{"parts":2,"dry_run":"yes"}"#, "dry-run"),
        ] {
            let error = read::<SplitTablet>(body.as_bytes(), id()).unwrap_err();
            assert!(error.contains(hint) && !error.contains('\n'), "{body}: {error}");
        }
    }
}
