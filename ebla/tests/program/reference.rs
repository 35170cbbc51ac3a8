//! Generates the pages of `docs/reference/` that need the program: commands, routes and rights.
//! `cluster-tests/tidy/tests/quick/reference.rs` generates the others.

use clap::{Arg, Command};
use ebla::interface::{GROUPS, command, openapi, serves_apps};
use ebla_proto::access::{CALLS, Needs};
use ebla_tidy::reference::{header, regenerate, row};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// In a section of the commands, the text after this comment is written by hand.
const NOTES: &str = "<!-- notes -->";

/// The hand-written notes, by the heading of their section.
type Notes<'a> = BTreeMap<&'a str, &'a str>;

fn notes(text: &str) -> Notes<'_> {
    let sections = text.split("\n## ").flat_map(|group| group.split("\n### "));
    sections
        .filter_map(|section| Some((section.lines().next()?, section.split_once(NOTES)?.1.trim())))
        .collect()
}

/// Takes the notes of a section, ready to append.
fn take(notes: &mut Notes<'_>, heading: &str) -> String {
    notes.remove(heading).map(|text| format!("{NOTES}\n{text}\n\n")).unwrap_or_default()
}

/// A help text as Markdown: outside of backticks, flags become code, and nothing becomes emphasis or HTML.
fn markdown(help: Option<&clap::builder::StyledStr>) -> String {
    let word = |word: &str| {
        let flag = word.trim_end_matches([',', ';', '.', ':', ')']);
        match flag.len() > 2 && flag.starts_with("--") {
            true => format!("`{flag}`{}", &word[flag.len()..]),
            false => word.replace('*', "\\*").replace('<', "\\<"),
        }
    };
    let help = help.map(ToString::to_string).unwrap_or_default();
    let parts = help.trim_end_matches('.').split('`').enumerate().map(|(at, part)| match at % 2 {
        0 => part.split(' ').map(word).collect::<Vec<_>>().join(" "),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
}

/// An argument as one types it: `--limit N`, `KEY` or `[KEY...]`.
fn spelling(arg: &Arg) -> String {
    let text = arg.to_string().replace(['<', '>'], "");
    match arg.get_short() {
        Some(short) => format!("-{short}, {text}"),
        None if arg.is_last_set() => format!("-- {text}"),
        None => text,
    }
}

/// What `--help` says of an argument.
fn meaning(arg: &Arg) -> String {
    let mut sentences = vec![markdown(arg.get_help())];
    if arg.is_required_set() && !arg.is_positional() {
        sentences.push("Required".to_owned());
    }
    if arg.get_action().takes_values() {
        let defaults = arg.get_default_values().iter();
        sentences.extend(defaults.map(|default| format!("Default: `{}`", default.to_string_lossy())));
    }
    let aliases = arg.get_visible_aliases().unwrap_or_default();
    sentences.extend(aliases.iter().map(|alias| format!("Alias: `--{alias}`")));
    sentences.extend(arg.get_env().map(|variable| format!("Variable: `{}`", variable.to_string_lossy())));
    let mut text = sentences.join(". ") + ".";
    for value in arg.get_possible_values().iter().filter(|value| !value.is_hide_set()) {
        text += &format!("<br>`{}`", value.get_name());
        if value.get_help().is_some() {
            text += &format!(": {}.", markdown(value.get_help()));
        }
    }
    text
}

/// A table of arguments, or nothing if there are none.
fn arguments<'a>(args: impl Iterator<Item = &'a Arg>) -> String {
    let shown =
        args.filter(|arg| !arg.is_hide_set() && !["help", "version"].contains(&arg.get_id().as_str()));
    let rows: String = shown.map(|arg| row(&[&format!("`{}`", spelling(arg)), &meaning(arg)])).collect();
    if rows.is_empty() { rows } else { format!("{}{rows}\n", header(&["Argument", "Meaning"])) }
}

/// Whether the page explains an argument once for all commands, or its name says all.
fn is_usual(arg: &Arg) -> bool {
    let is_timeout = arg.get_env().is_some_and(|variable| variable == "EBLA_TIMEOUT");
    arg.is_global_set()
        || is_timeout
        || (arg.is_positional() && markdown(arg.get_help()) == "Name of the table")
}

/// The sections of a command and of those below it. `above` is the command that it belongs to.
fn sections(command: &Command, above: &str, notes: &mut Notes<'_>) -> String {
    let name = format!("{above} {}", command.get_name());
    let heading = format!("`{name}`");
    let mut text = format!("### {heading}\n\n{}.\n\n", markdown(command.get_about()));
    let positionals: Vec<String> = command.get_positionals().map(spelling).collect();
    if !positionals.is_empty() {
        text += &format!("Usage: `{name} {}`\n\n", positionals.join(" "));
    }
    let flags = command.get_arguments().filter(|arg| !arg.is_positional());
    text += &arguments(command.get_positionals().chain(flags).filter(|arg| !is_usual(arg)));
    text += &take(notes, &heading);
    let below = command.get_subcommands().filter(|below| !below.is_hide_set() && below.get_name() != "help");
    text.extend(below.map(|below| sections(below, &name, notes)));
    text
}

#[test]
fn commands() {
    let mut program = command();
    program.build();
    regenerate("cli", |old| {
        let mut notes = notes(old);
        let mut text = header(&["Group", "Commands"]);
        for (heading, names) in GROUPS {
            let links: Vec<String> = names.iter().map(|name| format!("[`{name}`](#ebla-{name})")).collect();
            text += &row(&[heading, &links.join(", ")]);
        }
        let global = "For every command";
        text +=
            &format!("\n## {global}\n\n{}{}", arguments(program.get_arguments()), take(&mut notes, global));
        for (heading, names) in GROUPS {
            text += &format!("## {heading}\n\n{}", take(&mut notes, heading));
            let commands = names.iter().filter_map(|name| program.find_subcommand(name));
            text.extend(commands.map(|command| sections(command, "ebla", &mut notes)));
        }
        assert!(notes.is_empty(), "docs/reference/cli.md: move or delete the notes of {:?}", notes.keys());
        text
    });
}

fn entries(object: &Json) -> impl Iterator<Item = (&String, &Json)> {
    object.as_object().into_iter().flatten()
}

/// The query parameters of an operation, and the fields of its JSON body. Required ones are bold.
fn fields(operation: &Json) -> String {
    let shown = |name: &str, is_required: bool| {
        if is_required { format!("**`{name}`**") } else { format!("`{name}`") }
    };
    let query = operation["parameters"].as_array().into_iter().flatten().filter(|it| it["in"] == "query");
    let query = query.map(|it| shown(it["name"].as_str().unwrap_or_default(), it["required"] == true));
    let body = &operation["requestBody"]["content"]["application/json"]["schema"];
    let is_required =
        |name: &str| body["required"].as_array().is_some_and(|all| all.iter().any(|it| it == name));
    let body = entries(&body["properties"]).map(|(name, _)| shown(name, is_required(name)));
    let lists: [(&str, Vec<String>); 2] = [("Query", query.collect()), ("Body", body.collect())];
    let lists = lists.iter().filter(|(_, names)| !names.is_empty());
    lists.map(|(place, names)| format!("{place}: {}.", names.join(", "))).collect::<Vec<_>>().join(" ")
}

/// The headings of the tags. The routes of any other tag are in the last section.
const SECTIONS: [(&str, &str); 7] = [
    ("rows", "Rows and queries"),
    ("events", "Watches, rooms and replicas"),
    ("files", "Files"),
    ("logs", "Logs"),
    ("series", "Series"),
    ("http", "Sessions and the OpenAPI document"),
    ("", "Administration"),
];

#[test]
fn routes() {
    let document = openapi();
    let mut rows = BTreeMap::new();
    for (paths, kind) in [("paths", ""), ("x-websockets", " (WebSocket)")] {
        for (path, operations) in entries(&document[paths]) {
            for (method, operation) in entries(operations) {
                let text = |field: &str| operation[field].as_str().unwrap_or_default();
                let section = SECTIONS.iter().position(|(tag, _)| operation["tags"][0] == *tag);
                let request = format!("`{} {path}`{kind}", method.to_uppercase());
                let apps = if serves_apps(text("operationId")) { "yes" } else { "" };
                let line = row(&[&request, &format!("{}.", text("summary")), &fields(operation), apps]);
                rows.insert((section.unwrap_or(SECTIONS.len() - 1), path, method), line);
            }
        }
    }
    assert!(rows.len() > 100, "the document is read wrongly: {rows:?}");
    let mut text = String::new();
    for (section, (_, heading)) in SECTIONS.iter().enumerate() {
        text += &format!("\n## {heading}\n\n{}", header(&["Request", "What it does", "Fields", "Apps"]));
        text.extend(rows.iter().filter(|(key, _)| key.0 == section).map(|(_, line)| line.as_str()));
    }
    regenerate("routes", |_| text);
}

#[test]
fn rights() {
    let mut text = String::new();
    for (heading, is_between_servers) in [("Calls of clients", false), ("Calls between servers", true)] {
        text += &format!("\n## {heading}\n\n{}", header(&["Call", "Right", "Where"]));
        for call in CALLS.iter().filter(|call| call.is_between_servers == is_between_servers) {
            let right = match call.needs {
                Needs::Nothing | Needs::Token => call.needs.name().to_owned(),
                Needs::Cluster(_) | Needs::Named(_) | Needs::EachNamed(_) => {
                    format!("`{}`", call.needs.name())
                }
            };
            text += &row(&[&format!("`{}`", call.name()), &right, call.place]);
        }
    }
    regenerate("rights", |_| text);
}
