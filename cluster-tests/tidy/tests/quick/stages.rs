//! The stages of `layers/sql`.

use ebla_tidy::{Source, check, sources};

const FOLDER: &str = "layers/sql/src/";

/// All top-level modules. Each may import only those before it.
///
/// If a stage needs a type of a later one, move the data down and leave the operations on it where they are.
const STAGES: &str = "limits error traversal governor parse expr catalog bind plan run write session";

/// Every path through the root of the crate must name a stage. So the exports of `lib.rs` hide no import.
fn upward_imports(source: &Source) -> Vec<String> {
    let Some(file) = source.path.strip_prefix(FOLDER).filter(|file| *file != "lib.rs") else {
        return Vec::new();
    };
    let module: Vec<_> = file.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let stages: Vec<_> = STAGES.split(' ').collect();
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
fn the_stages_of_sql_import_only_downward() {
    let sources = sources();
    assert!(sources.iter().any(|source| source.path.starts_with(FOLDER)));
    check(sources.iter().filter(|source| !source.is_test()).flat_map(upward_imports).collect());
}

#[test]
fn an_upward_import_is_found_in_every_spelling() {
    for (file, text, is_allowed) in [
        ("bind/from.rs", "use crate::catalog::table::Table;", true),
        ("bind/from.rs", "use super::{Binder, write};", true),
        ("bind/from.rs", "/// See [`crate::run`].", true),
        ("bind/mod.rs", "use super::expr::typed;", true),
        ("bind/from.rs", "use crate::run::Run;", false),
        ("bind/from.rs", "crate::expr::f(crate::plan::g())", false),
        ("bind/from.rs", "use super::super::run::Run;", false),
        ("bind/mod.rs", "use super::run::Run;", false),
        ("bind/from.rs", "use crate::Session;", false),
        ("bind/from.rs", "use crate::{error, run};", false),
        ("error.rs", "use super::*;", false),
        ("triggers.rs", "", false),
    ] {
        let source = Source { path: format!("{FOLDER}{file}"), text: text.to_owned() };
        assert_eq!(upward_imports(&source).is_empty(), is_allowed, "{file}: {text}");
    }
}
