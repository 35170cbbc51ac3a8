//! What scripts rely on. `interface.txt` has a line for each fact, which `released/interface.py` has read from
//! the latest release. This file reads the same facts from this version. It may have more.
//!
//! That release has a small set. The outputs of commands that need a full one are in `outputs.txt` of 0.3.0.

use super::set::{LATEST, Opened, Release, borrowed, words};
use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::Cli;
use ebla_tiers::DEADLINE;
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

type Facts = BTreeSet<String>;

/// Routes that the OpenAPI document need not name. WebSockets refuse a plain request, but not with 404.
const PAGES: [&str; 6] = ["/health", "/ready", "/metrics", "/ping", "/v1/rooms", "/v1/tables/{}/consume"];

/// A command, its flags, their values and their environment variables.
fn flags(command: &str, facts: &mut Facts) {
    let args: Vec<&str> = command.split(' ').skip(2).chain(["--help"]).collect();
    let help = Cli::new("").run(&args).text();
    facts.extend(help.contains("Usage:").then(|| command.to_owned()));
    // Each flag, with the text up to the next one.
    let mut sections: Vec<(&str, String)> = Vec::new();
    for line in help.lines() {
        let text = line.trim_start();
        if text.starts_with('-') && line.len() - text.len() <= 6 {
            let names = text.split([' ', ',', '[']).filter(|it| !it.is_empty());
            let names: Vec<&str> = names.take_while(|it| it.starts_with('-')).collect();
            facts.extend(names.iter().map(|name| format!("{command} {name}")));
            sections.extend(names.last().map(|name| (*name, String::new())));
        }
        if let Some((_, section)) = sections.last_mut() {
            section.extend([" ", text]);
        }
    }
    for (flag, section) in sections {
        let after = |start, end: &'static [char]| {
            section.split(start).skip(1).filter_map(move |rest| rest.split(end).next())
        };
        let values = after("[possible values: ", &[']']).flat_map(|list| list.split(", "));
        facts
            .extend(values.chain(after(" - ", &[':', ' '])).map(|value| format!("{command} {flag} {value}")));
        facts.extend(after("[env: ", &['=', ']']).map(|variable| format!("{command} {flag} ${variable}")));
    }
}

/// The fields of a JSON value, with and without their types: the release may have printed null.
fn fields(label: &str, path: &str, value: &Value, facts: &mut Facts) {
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(list) => {
            list.iter().for_each(|inner| fields(label, &format!("{path}[]"), inner, facts));
            "array"
        }
        Value::Object(object) => {
            object.iter().for_each(|(name, inner)| fields(label, &format!("{path}.{name}"), inner, facts));
            "object"
        }
    };
    let field = format!("json {label}: {}", if path.is_empty() { "." } else { path });
    facts.extend([format!("{field} {kind}"), field]);
}

/// Runs the recorded commands in their order, for their exit codes and their fields.
fn outputs(release: &Release, cluster: &Opened, facts: &mut Facts) -> Result<()> {
    let place = cluster.place.path();
    fs::write(place.join("in.tsv"), "a\t1\n")?;
    fs::write(place.join("in.jsonl"), "{\"value\":\"m\"}\n")?;
    fs::write(place.join("in.json"), r#"[{"type": "add", "table": "rows", "key": "t", "delta": 1}]"#)?;
    fs::create_dir(place.join("module"))?;
    fs::write(place.join("module/module.json"), r#"{"tables": [{"name": "of-module"}]}"#)?;
    for case in release.expected["outputs"].as_array().context("there are no outputs")? {
        let (label, format) = case[0].as_str().zip(case[1].as_str()).context("a label and a format")?;
        let mut args = words(&case[2], place);
        args.iter_mut().filter(|word| *word == "URL").for_each(|word| *word = cluster.url());
        let output = cluster.cli.run(&[&["-o", format], &borrowed(&args)[..]].concat());
        facts.insert(format!("exit {label}: {}", output.code));
        let printed = Some(output.text()).filter(|text| !text.trim().is_empty()).unwrap_or(output.stderr);
        let texts = printed.lines().chain([printed.as_str()]);
        for value in texts.filter_map(|text| serde_json::from_str::<Value>(text).ok()) {
            fields(label, "", &value, facts);
        }
    }
    Ok(())
}

/// The head and the body of an answer.
fn get(cluster: &Opened, path: &str) -> Result<(String, String)> {
    let address = cluster.node.pages.as_ref().context("the cluster has no HTTP port")?;
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(DEADLINE))?;
    let token = &cluster.token;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("the answer has no head")?;
    Ok((head.to_owned(), body.to_owned()))
}

/// Resolves `$ref`.
fn follow<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    let target = value["$ref"].as_str().and_then(|path| document.pointer(path.strip_prefix('#')?));
    target.map_or(value, |target| follow(document, target))
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Routes with their parameters and the fields of their bodies.
fn routes(cluster: &Opened, facts: &mut Facts) -> Result<()> {
    let document: Value = serde_json::from_str(&get(cluster, "/v1/openapi.json")?.1)?;
    for (path, item) in entries(&document["paths"]) {
        // Every second part is the name of a parameter.
        let path = path.split(['{', '}']).step_by(2).collect::<Vec<_>>().join("{}");
        for (method, operation) in entries(item) {
            let route = format!("http {} {path}", method.to_uppercase());
            let lists = [&item["parameters"], &operation["parameters"]];
            for parameter in lists.into_iter().filter_map(Value::as_array).flatten() {
                let text = |name: &str| follow(&document, parameter)[name].as_str().unwrap_or_default();
                facts.insert(format!("{route} {} {}", text("in"), text("name")));
            }
            for (_, body) in entries(&follow(&document, &operation["requestBody"])["content"]) {
                let schema = follow(&document, &body["schema"]);
                let object = follow(&document, schema.get("items").unwrap_or(schema));
                facts.extend(entries(&object["properties"]).map(|(name, _)| format!("{route} body {name}")));
            }
            facts.insert(route);
        }
    }
    for page in PAGES {
        let (head, _) = get(cluster, &page.replace("{}/consume", "queue/consume?topic=paid&group=billing"))?;
        facts.extend((head.split(' ').nth(1) != Some("404")).then(|| format!("http GET {page}")));
    }
    Ok(())
}

fn compare(recorded: &str, facts: &Facts) -> Result<()> {
    let gone: Vec<&str> = recorded.lines().filter(|line| !facts.contains(*line)).collect();
    ensure!(gone.is_empty(), "gone or changed since the release: {gone:#?}");
    Ok(())
}

#[test]
fn commands_fields_and_routes_of_the_latest_release_stay() -> Result<()> {
    let (release, mut facts) = (Release::named(LATEST)?, Facts::new());
    let recorded = fs::read_to_string(release.folder.join("interface.txt"))?;
    for command in recorded.lines().filter(|line| line.starts_with("cli ") && !line.contains(" -")) {
        flags(command, &mut facts);
    }
    let cluster = release.open("stopped")?;
    routes(&cluster, &mut facts)?;
    outputs(&release, &cluster, &mut facts)?;
    compare(&recorded, &facts)
}

#[test]
fn exit_codes_and_fields_stay_for_every_kind_of_table() -> Result<()> {
    let (release, mut facts) = (Release::named("0.3.0")?, Facts::new());
    outputs(&release, &release.open("stopped")?, &mut facts)?;
    compare(&fs::read_to_string(release.folder.join("outputs.txt"))?, &facts)
}
