//! An object of `module.json`, with the line of each field.
//!
//! `"min_in_sync":2` is `--min-in-sync 2`. The command's own parser reads it, so a module accepts what the command does.

use super::problems::Problem;
use crate::load::Object;
use crate::operations::{field_name, fields};
use clap::error::{ContextKind, ContextValue};
use clap::{ArgAction, Args, Command};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::{Path, PathBuf};

pub struct Fields {
    file: PathBuf,
    /// Where the object begins.
    line: u64,
    /// Those that are null are left out.
    values: BTreeMap<String, (u64, Json)>,
}

/// The fields that stand for the flags of a command.
pub fn flags_of<A: Args>() -> Vec<String> {
    let command = command::<A>();
    fields(&command)
        .filter(|arg| !arg.is_positional())
        .map(field_name)
        .filter(|name| name != "dry_run" && name != "replace")
        .collect()
}

fn command<A: Args>() -> Command {
    A::augment_args(Command::new("module").no_binary_name(true))
}

impl Fields {
    /// Parses `part`, which is a slice of the file's `text`.
    pub fn parse(file: &Path, text: &str, part: &str) -> Result<Self, Problem> {
        let line_of =
            |part: &str| 1 + text[..part.as_ptr().addr() - text.as_ptr().addr()].matches('\n').count() as u64;
        let line = line_of(part);
        let object: Object<'_> = serde_json::from_str(part)
            .map_err(|_| Problem::at(file, line, "this is not a JSON object: give one"))?;
        let mut values = BTreeMap::new();
        for (name, json) in object.names().filter_map(|name| Some((name, object.get(name)?))) {
            let line = line_of(json);
            let value: Json = serde_json::from_str(json).map_err(|error| Problem::at(file, line, error))?;
            if values.insert(name.to_owned(), (line, value)).is_some() {
                return Err(Problem::at(file, line, format!("the field {name:?} appears twice: remove one")));
            }
        }
        values.retain(|_, (_, value)| !value.is_null());
        Ok(Self { file: file.to_owned(), line, values })
    }

    pub fn has(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    /// A problem in the line of a field, or else in that of the object.
    pub fn problem(&self, name: &str, what: impl Display) -> Problem {
        Problem::at(&self.file, self.values.get(name).map_or(self.line, |(line, _)| *line), what)
    }

    /// Refuses other fields than these.
    pub fn allow(&self, known: &[String]) -> Result<(), Problem> {
        let Some(name) = self.values.keys().find(|name| !known.contains(name)) else { return Ok(()) };
        Err(self.problem(name, format!("unknown field {name:?}: the fields are {}", known.join(", "))))
    }

    /// The value of a field. `form` describes its type.
    pub fn get<T: DeserializeOwned>(&self, name: &str, form: &str) -> Result<Option<T>, Problem> {
        let value = self.values.get(name).map(|(_, value)| T::deserialize(value));
        value.transpose().map_err(|_| self.wrong(name, form))
    }

    pub fn wrong(&self, name: &str, form: &str) -> Problem {
        self.problem(name, format!("the field {name:?}: give {form}"))
    }

    /// The arguments of a command.
    pub fn arguments<A: Args>(&self, positionals: &[&str]) -> Result<A, Problem> {
        let (command, mut words) = (command::<A>(), Vec::new());
        for arg in fields(&command) {
            let name = field_name(arg);
            let (Some(flag), Some((_, value))) = (arg.get_long(), self.values.get(&name)) else { continue };
            let list = value.as_array().filter(|_| matches!(arg.get_action(), ArgAction::Append));
            for value in list.map_or(std::slice::from_ref(value), Vec::as_slice) {
                match (value, arg.get_action().takes_values()) {
                    (Json::Bool(is_on), false) => words.extend(is_on.then(|| format!("--{flag}"))),
                    (Json::String(text), true) => words.push(format!("--{flag}={text}")),
                    (Json::Number(number), true) => words.push(format!("--{flag}={number}")),
                    (_, false) => return Err(self.wrong(&name, "true or false")),
                    (_, true) => return Err(self.wrong(&name, "a string or a number")),
                }
            }
        }
        let words = words.iter().map(String::as_str).chain(["--"]).chain(positionals.iter().copied());
        command
            .try_get_matches_from(words)
            .and_then(|matches| A::from_arg_matches(&matches))
            .map_err(|error| self.refusal(&error))
    }

    /// The parser's error, without its usage.
    fn refusal(&self, error: &clap::Error) -> Problem {
        let text = error.to_string();
        let words: Vec<_> = text
            .trim_start_matches("error: ")
            .split("\n\n")
            .take(1)
            .flat_map(str::split_whitespace)
            .collect();
        let Some(ContextValue::String(usage)) = error.get(ContextKind::InvalidArg) else {
            return self.problem("", words.join(" "));
        };
        let name = usage.trim_start_matches('-').split(' ').next().unwrap_or_default().replace('-', "_");
        self.problem(&name, words.join(" ").replace(usage, &name))
    }
}
