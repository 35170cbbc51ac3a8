//! The crates of the workspace, as their manifests describe them.

use crate::{files, read};
use std::collections::BTreeSet;

/// A crate of the workspace.
pub struct Crate {
    /// Its folder, from the root.
    pub dir: String,
    /// The name of its package.
    pub name: String,
    /// The packages that it needs to build, ours and foreign ones.
    pub dependencies: BTreeSet<String>,
    /// The packages that only its tests need.
    pub dev_dependencies: BTreeSet<String>,
}

impl Crate {
    /// Reads a manifest.
    #[must_use]
    pub fn parse(dir: &str, manifest: &str) -> Self {
        let (dependencies, dev_dependencies) = (BTreeSet::new(), BTreeSet::new());
        let mut found = Self { dir: dir.to_owned(), name: String::new(), dependencies, dev_dependencies };
        let mut section = "";
        for line in manifest.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
            let key = match line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
                // `[dependencies.NAME]` is one entry.
                Some(header) => {
                    section = header;
                    header.split_once("dependencies.").map(|(_, name)| name)
                }
                None if section.ends_with("dependencies") => {
                    line.split_once('=').and(line.split(['.', ' ', '=']).next())
                }
                None => None,
            };
            if let Some(key) = key {
                let name = quoted(line, "package = ").unwrap_or(key).to_owned();
                let is_dev = section.contains("dev-dependencies");
                if is_dev { &mut found.dev_dependencies } else { &mut found.dependencies }.insert(name);
            } else if let ("package", Some(name)) = (section, quoted(line, "name = ")) {
                name.clone_into(&mut found.name);
            }
        }
        found
    }

    /// Its dependencies, and those of the crates among them.
    #[must_use]
    pub fn all_dependencies<'a>(&'a self, crates: &'a [Self]) -> BTreeSet<&'a str> {
        let (mut found, mut open) = (BTreeSet::new(), vec![self]);
        while let Some(next) = open.pop() {
            for name in next.dependencies.iter().filter(|name| found.insert(name.as_str())) {
                open.extend(crates.iter().find(|other| other.name == *name));
            }
        }
        found
    }
}

/// The string behind `key` in a line.
fn quoted<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    line.split_once(key)?.1.split('"').nth(1)
}

/// All crates of the workspace.
#[must_use]
pub fn crates() -> Vec<Crate> {
    let parse = |path: &String| Some(Crate::parse(path.strip_suffix("/Cargo.toml")?, &read(path)));
    files("Cargo.toml").iter().filter_map(parse).collect()
}
