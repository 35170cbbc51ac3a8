//! Files and modules that import each other in a circle.
//!
//! In a circle, each file imports the next one, and the last file imports the first. To understand, test or change
//! one of them, people need all of them.

use crate::Source;
use std::collections::{BTreeMap, BTreeSet};

/// What a `use` line names.
struct Import {
    /// From the root of the crate, such as `meta::job::Job`.
    path: String,
    /// Whether the file only hands the name on to others: `pub use`.
    is_handed_on: bool,
}

/// The files of the largest circle below a folder, as modules; empty if there is none.
#[must_use]
pub fn of_files(sources: &[Source], folder: &str) -> Vec<String> {
    let place = format!("{folder}/");
    let inside = sources.iter().filter(|source| source.path.starts_with(&place) && !source.is_test());
    let files: BTreeMap<String, Vec<Import>> =
        inside.map(|source| (module_of(&source.path), imports(source))).collect();
    let edges: BTreeMap<String, BTreeSet<String>> =
        files.keys().map(|module| (module.clone(), imported(&files, module))).collect();
    largest(&edges)
}

/// The same of the modules in a folder, which is the `src` of a crate or lies in it. Every `crate::` path in their code counts.
#[must_use]
pub fn of_modules(sources: &[Source], folder: &str) -> Vec<String> {
    largest(&module_imports(sources, folder))
}

/// For each module in such a folder, the others that its code names.
#[must_use]
pub fn module_imports(sources: &[Source], folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let prefix =
        folder.split_once("/src/").map_or(String::new(), |(_, inside)| inside.replace('/', "::") + "::");
    let top = |path: &str| {
        path.strip_prefix(&prefix)?
            .split(|letter: char| !letter.is_alphanumeric() && letter != '_')
            .next()
            .map(str::to_owned)
    };
    let place = format!("{folder}/");
    let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for source in sources.iter().filter(|source| source.path.starts_with(&place) && !source.is_test()) {
        let imported = imports(source).into_iter().filter_map(|import| top(&import.path));
        let inline = source.code().flat_map(|(_, line)| line.split("crate::").skip(1)).filter_map(top);
        edges
            .entry(top(&module_of(&source.path)).unwrap_or_default())
            .or_default()
            .extend(imported.chain(inline));
    }
    let modules: BTreeSet<String> = edges.keys().cloned().collect();
    for (module, others) in &mut edges {
        others.retain(|other| other != module && modules.contains(other));
    }
    edges
}

fn largest(edges: &BTreeMap<String, BTreeSet<String>>) -> Vec<String> {
    let reached: BTreeMap<String, BTreeSet<String>> =
        edges.keys().map(|module| (module.clone(), reach(edges, module))).collect();
    let circle = |(module, others): (&String, &BTreeSet<String>)| -> Vec<String> {
        others.iter().filter(|other| reached[*other].contains(module)).cloned().collect()
    };
    reached.iter().map(circle).max_by_key(Vec::len).unwrap_or_default()
}

/// The module that a file is, from the root of its crate: `meta::job`.
fn module_of(path: &str) -> String {
    let inside = path.split_once("/src/").map_or(path, |(_, inside)| inside);
    inside.trim_end_matches(".rs").trim_end_matches("/mod").replace('/', "::")
}

/// The `use` lines of a file, one entry for each name.
fn imports(source: &Source) -> Vec<Import> {
    let module = module_of(&source.path);
    let code = source.code().map(|(_, line)| line.trim()).collect::<Vec<&str>>().join(" ");
    let mut found = Vec::new();
    for statement in code.split(';') {
        let Some((before, tree)) = statement.split_once("use ") else { continue };
        let visibility = before.trim();
        let is_handed_on = visibility.starts_with("pub") && !visibility.contains(' ');
        if !visibility.is_empty() && !is_handed_on {
            continue;
        }
        let (prefix, names) = tree.split_once('{').unwrap_or(("", tree));
        let names = names.trim().trim_end_matches('}').split(',').map(str::trim);
        for name in names.filter(|name| !name.is_empty()) {
            let path = format!("{prefix}{name}");
            found.push(Import { path: from_root(&module, path.trim_end_matches("::self")), is_handed_on });
        }
    }
    found
}

/// A path that `module` names, from the root of the crate. One of another crate leads to no file there.
fn from_root(module: &str, path: &str) -> String {
    if let Some(inside) = path.strip_prefix("crate::") {
        return inside.to_owned();
    }
    let (mut place, mut path) = (module, path.trim_start_matches("self::"));
    while let Some(rest) = path.strip_prefix("super::") {
        place = place.rsplit_once("::").map_or("", |(above, _)| above);
        path = rest;
    }
    format!("{place}::{path}").trim_start_matches("::").to_owned()
}

/// The modules whose files define what `module` imports.
fn imported(files: &BTreeMap<String, Vec<Import>>, module: &str) -> BTreeSet<String> {
    let used = files[module].iter().filter(|import| !import.is_handed_on);
    used.filter_map(|import| defined_in(files, &import.path)).filter(|other| other != module).collect()
}

/// The module whose file defines the name at the end of a path. Other files may hand the name on.
fn defined_in(files: &BTreeMap<String, Vec<Import>>, path: &str) -> Option<String> {
    let (mut module, mut name) = (path, "");
    while !files.contains_key(module) {
        (module, name) = module.rsplit_once("::")?;
    }
    let end = format!("::{name}");
    match files[module].iter().find(|import| import.is_handed_on && import.path.ends_with(&end)) {
        Some(import) => defined_in(files, &import.path),
        None => Some(module.to_owned()),
    }
}

/// All modules that `from` imports, itself or through others.
fn reach(edges: &BTreeMap<String, BTreeSet<String>>, from: &str) -> BTreeSet<String> {
    let (mut found, mut open) = (BTreeSet::new(), vec![from]);
    while let Some(module) = open.pop() {
        for next in &edges[module] {
            if found.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    found
}
