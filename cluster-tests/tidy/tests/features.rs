//! Dependencies have one set of features, so `cargo test -p X` compiles no foreign crate after `make test`.
//!
//! It asks cargo, which needs the sources of all dependencies. So it is no part of `make quick`.

use ebla_tidy::{check, crates, root};
use std::collections::BTreeSet;
use std::process::Command;

/// The foreign crates that the tests of a selection need, each with its features: `tokio v1.2.3 fs,net`.
fn dependencies(selection: &[&str], edges: &str) -> BTreeSet<String> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["tree", "--locked", "--prefix", "none", "--format", "{p} {f}", "--edges", edges]);
    let output = cargo.args(selection).current_dir(root()).output().expect("cargo can be started");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8_lossy(&output.stdout);
    let foreign = tree.lines().filter(|line| !line.is_empty() && !line.starts_with("ebla"));
    foreign.map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect()
}

#[test]
fn every_crate_chooses_the_features_that_the_workspace_does() {
    let mut complaints = BTreeSet::new();
    for edges in ["normal,dev,no-proc-macro", "normal,dev,build"] {
        let all = dependencies(&["--workspace"], edges);
        assert!(all.len() > 100, "the dependencies were not found: {all:?}");
        for krate in crates() {
            for other in dependencies(&["--package", &krate.name], edges).difference(&all) {
                let name = other.split_inclusive(' ').take(2).collect::<String>();
                let wanted: Vec<_> = all.iter().filter(|line| line.starts_with(&name)).collect();
                complaints.insert(format!("libs/features/Cargo.toml: ask for these features: {wanted:?}"));
            }
        }
    }
    check(complaints.into_iter().collect());
}
