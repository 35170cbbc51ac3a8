//! Arguments of a command as fields of a request: the flag `--min-in-sync` is the field `min_in_sync`.

use super::consent::CONSENT;
use super::route::{Body, Call, JSON, Parameter};
use crate::parse::{Limit, ServerName};
use clap::{Arg, ArgAction, Command};
use serde_json::{Map, Value as Json, json};
use std::any::TypeId;
use std::ffi::OsString;

/// Flags that control how the command line waits and prompts.
const COMMAND_LINE_ONLY: [&str; 4] = ["timeout", "wait", "no_wait", "yes"];

/// The largest integer that every JSON parser reads exactly.
pub const JSON_INTEGER_MAX: u64 = (1 << 53) - 1;

/// The arguments that a request may give.
pub fn fields(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_field = |arg: &&Arg| arg.get_id() == CONSENT || !COMMAND_LINE_ONLY.contains(&&*field_name(arg));
    command.get_arguments().filter(is_field)
}

/// The name of an argument in a request.
pub fn field_name(arg: &Arg) -> String {
    arg.get_long().unwrap_or(arg.get_id().as_str()).replace('-', "_")
}

/// The field that each parameter of a path fills: the one of its name, or else the first positional argument.
pub fn of_path<'a>(command: &Command, parameters: impl Iterator<Item = &'a str>) -> Vec<String> {
    let field = |name: &str| {
        let named = fields(command).find(|arg| field_name(arg) == name);
        field_name(named.or(command.get_positionals().next()).expect("the path fills an argument"))
    };
    parameters.map(field).collect()
}

/// The arguments of a call as query parameters.
pub fn query(call: &Call) -> Vec<Parameter> {
    let parameter = |arg: &Arg| Parameter {
        required: arg.is_required_set(),
        schema: schema(arg),
        ..Parameter::query(&field_name(arg), &description(arg))
    };
    documented(call).map(parameter).collect()
}

/// The arguments of a call as a JSON object; none if the path has all of them.
pub fn body(call: &Call) -> Option<Body> {
    let mut properties = Map::new();
    for arg in documented(call) {
        let mut schema = schema(arg);
        schema["description"] = description(arg).into();
        properties.insert(field_name(arg), schema);
    }
    if properties.is_empty() {
        return None;
    }
    if documented(call).any(parses::<OsString>) {
        let description = "Strings contain bytes as \\xNN.";
        properties.insert(
            "escaped".to_owned(),
            json!({ "type": "boolean", "default": false, "description": description }),
        );
    }
    let mut schema = json!({ "type": "object", "additionalProperties": false, "properties": properties });
    let required: Vec<String> =
        documented(call).filter(|arg| arg.is_required_set()).map(field_name).collect();
    if !required.is_empty() {
        schema["required"] = required.into();
    }
    let body = Body::required(JSON, "The flags of the command: `--a-b` is the field `a_b`.", schema);
    Some(Body { is_required: documented(call).any(|arg| arg.get_id() != "dry_run"), ..body })
}

fn documented(call: &Call) -> impl Iterator<Item = &Arg> {
    fields(&call.command).filter(|arg| !arg.is_hide_set() && !call.path_fields.contains(&field_name(arg)))
}

fn description(arg: &Arg) -> String {
    arg.get_help().map(|help| format!("{help}.")).unwrap_or_default()
}

fn parses<T: 'static>(arg: &Arg) -> bool {
    arg.get_value_parser().type_id() == TypeId::of::<T>()
}

fn schema(arg: &Arg) -> Json {
    if matches!(arg.get_action(), ArgAction::SetTrue) {
        return json!({ "type": "boolean", "default": false });
    }
    // A size has a unit: `512MiB`.
    let is_size = arg.get_value_names().unwrap_or_default().iter().any(|name| name.starts_with("BYTES"));
    let is_integer = !is_size && (parses::<u8>(arg) || parses::<u32>(arg) || parses::<u64>(arg));
    let mut schema = if is_integer {
        json!({ "type": "integer" })
    } else if parses::<ServerName>(arg) || parses::<Limit>(arg) {
        json!({ "type": ["integer", "string"] })
    } else {
        json!({ "type": "string" })
    };
    if let Some(values) = arg.get_value_parser().possible_values() {
        schema["enum"] = values.map(|value| value.get_name().to_owned()).collect();
    }
    if let Some(default) = arg.get_default_values().first().and_then(|default| default.to_str()) {
        schema["default"] =
            default.parse::<u64>().ok().filter(|_| is_integer).map_or(default.into(), Json::from);
    }
    if matches!(arg.get_action(), ArgAction::Append) {
        json!({ "type": "array", "items": schema })
    } else {
        schema
    }
}
