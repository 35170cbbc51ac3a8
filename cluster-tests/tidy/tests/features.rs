//! Dependencies have one set of features, so `cargo test -p X` compiles no foreign crate after `make test`.
//!
//! It asks cargo, which needs the sources of all dependencies. So it is no part of `make quick`.

use ebla_tidy::{check, crates, root};
use std::collections::BTreeSet;
use std::process::Command;

/// What cargo would compile of foreign crates, each as its JSON: package, profile and features.
///
/// The unit graph is an unstable output of cargo. `cargo tree` cannot replace it: it confuses the two builds of a crate
/// that both a build script and a library use.
fn units(command: &[&str]) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(command).args(["--locked", "--unit-graph", "-Zunstable-options"]).env("RUSTC_BOOTSTRAP", "1");
    let output = cargo.current_dir(root()).output().expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    // The two profiles differ in nothing but their names.
    let graph = String::from_utf8_lossy(&output.stdout).replace(r#""name":"test""#, r#""name":"dev""#);
    let foreign = graph.split(r#"{"pkg_id":"registry+"#).skip(1);
    foreign.filter_map(|unit| Some(unit.split_once(r#","dependencies":"#)?.0.to_owned())).collect()
}

/// The text of a unit between two marks.
fn between<'a>(unit: &'a str, start: &str, end: char) -> &'a str {
    unit.split_once(start).and_then(|(_, rest)| rest.split(end).next()).unwrap_or_default()
}

#[test]
fn every_crate_chooses_the_features_that_the_workspace_does() {
    let all = units(&["test", "--workspace"]);
    assert!(all.len() > 100, "the dependencies were not found: {all:?}");
    let crates = crates();
    let tested = crates.iter().filter(|krate| krate.dev_dependencies.contains("ebla-features"));
    let commands =
        tested.map(|krate| vec!["test", "--package", &krate.name]).chain([vec!["build", "--workspace"]]);
    let mut complaints = BTreeSet::new();
    for unit in commands.flat_map(|command| units(&command)).filter(|unit| !all.contains(unit)) {
        let package = between(&unit, "#", '"');
        let same = all.iter().filter(|other| between(other, "#", '"') == package);
        let wanted: BTreeSet<_> = same.map(|other| between(other, r#""features":["#, ']')).collect();
        let wanted = wanted.into_iter().collect::<Vec<_>>().join("] or [");
        complaints
            .insert(format!("libs/features/Cargo.toml: ask for {package} with the features [{wanted}]"));
    }
    check(complaints.into_iter().collect());
}
