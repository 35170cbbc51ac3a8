//! Crates whose top-level modules are stages: each imports only those before it.

use ebla_tidy::{Source, check, read, sources};

/// The sources of a crate, and all its top-level modules in order.
///
/// If a stage needs a type of a later one, move the data down and leave the operations on it where they are.
const STAGES: &[(&str, &str)] = &[
    ("layers/sql/src/", "limits error traversal governor parse expr catalog bind plan run write session"),
    (
        "client/src/",
        "limits row error tuple connections routes client retries calls ranges streams transaction leases admin internal",
    ),
    ("tabletserver/src/", "limits host storage tablet request copies features control service server"),
];

/// Every path through the root of the crate must name a stage. So the exports of `lib.rs` hide no import.
///
/// `root` is the text of `lib.rs`. A module that it compiles only in tests is no stage, and may import all.
fn upward_imports(source: &Source, folder: &str, stages: &str, root: &str) -> Vec<String> {
    let Some(file) = source.path.strip_prefix(folder).filter(|file| *file != "lib.rs") else {
        return Vec::new();
    };
    let module: Vec<_> = file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    if root.contains(&format!("#[cfg(test)]\nmod {};", module[0])) {
        return Vec::new();
    }
    let stages: Vec<_> = stages.split_whitespace().collect();
    let Some(own) = stages.iter().position(|stage| *stage == module[0]) else {
        return vec![format!("{}: is in no stage", source.path)];
    };
    let (up_to_root, mut complaints) = ("super::".repeat(module.len()), Vec::new());
    for (line, text) in source.code() {
        for path in text.split("crate::").skip(1).chain(text.split(up_to_root.as_str()).skip(1)) {
            let name = path.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next();
            if !name.is_some_and(|name| stages[..=own].contains(&name)) {
                complaints
                    .push(format!("{}:{line}: names no stage up to `{}`: {path}", source.path, module[0]));
            }
        }
    }
    complaints
}

#[test]
fn stages_import_only_downward() {
    let (sources, mut complaints) = (sources(), Vec::new());
    for (folder, stages) in STAGES {
        let root = read(&format!("{folder}lib.rs"));
        let product = sources.iter().filter(|source| !source.is_test());
        complaints.extend(product.flat_map(|source| upward_imports(source, folder, stages, &root)));
    }
    check(complaints);
}

#[test]
fn an_upward_import_is_found_in_every_spelling() {
    let (stages, root) = ("error expr catalog bind plan run", "#[cfg(test)]\nmod samples;\nmod triggers;");
    for (file, text, is_allowed) in [
        ("bind/from.rs", "use crate::catalog::table::Table;", true),
        ("bind/from.rs", "use super::{Binder, write};", true),
        ("bind/from.rs", "/// See [`crate::run`].", true),
        ("bind/mod.rs", "use super::expr::typed;", true),
        ("samples.rs", "use crate::run::Run;", true),
        ("bind/from.rs", "use crate::samples::table;", false),
        ("bind/from.rs", "use crate::run::Run;", false),
        ("bind/from.rs", "crate::expr::f(crate::plan::g())", false),
        ("bind/from.rs", "use super::super::run::Run;", false),
        ("bind/mod.rs", "use super::run::Run;", false),
        ("bind/from.rs", "use crate::Session;", false),
        ("bind/from.rs", "use crate::{error, run};", false),
        ("error.rs", "use super::*;", false),
        ("triggers.rs", "", false),
    ] {
        let source = Source { path: format!("a/src/{file}"), text: text.to_owned() };
        assert_eq!(upward_imports(&source, "a/src/", stages, root).is_empty(), is_allowed, "{file}: {text}");
    }
}
