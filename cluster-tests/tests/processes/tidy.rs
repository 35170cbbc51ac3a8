//! House rules as a test: what reviewers would otherwise have to look for each time.
//!
//! It reads the repository's own files and nothing else. A rule that gets in the way of
//! something sensible is changed here, in the same commit, with the reason.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Hard limit of the house: a longer file holds more than one idea.
const FILE_LINES_MAX: usize = 800;

/// Crates of the workspace, and what of ours each may depend on.
const DEPENDENCIES: &[(&str, &[&str])] = &[
    ("libs/failpoints", &[]),
    ("kernel", &[]),
    ("libs/re2", &[]),
    ("proto", &["ebla-kernel"]),
    ("libs/inspect", &["ebla-kernel", "ebla-proto"]),
    ("libs/tls", &["ebla-proto"]),
    (
        "master",
        &[
            "ebla-backup",
            "ebla-failpoints",
            "ebla-inspect",
            "ebla-kernel",
            "ebla-keys",
            "ebla-logfiles",
            "ebla-proto",
            "ebla-tls",
        ],
    ),
    ("cluster-tests/bucket", &[]),
    ("cluster-tests/partitions", &["ebla-client", "ebla-kernel", "ebla-proto"]),
    ("libs/backup", &["ebla-kernel", "ebla-keys", "ebla-proto"]),
    ("libs/keys", &["ebla-kernel", "ebla-proto"]),
    ("libs/logfiles", &[]),
    (
        "tabletserver",
        &[
            "ebla-backup",
            "ebla-failpoints",
            "ebla-inspect",
            "ebla-kernel",
            "ebla-keys",
            "ebla-logfiles",
            "ebla-proto",
            "ebla-tls",
        ],
    ),
    ("client", &["ebla-kernel", "ebla-proto", "ebla-tls"]),
    (
        "ebla",
        &[
            "ebla-backup",
            "ebla-failpoints",
            "ebla-inspect",
            "ebla-kernel",
            "ebla-keys",
            "ebla-proto",
            "ebla-re2",
            "ebla-master",
            "ebla-tabletserver",
            "ebla-client",
            "ebla-tls",
        ],
    ),
];

/// Libraries that may be named only in some places: in stores and logs, in services, at the
/// ends of connections, and in the error that carries theirs as its source. Tests may.
const PLACES: &[(&str, &[&str])] = &[
    (
        "rocksdb",
        &["tabletserver/src/store/", "tabletserver/src/registry", "libs/backup/src/sst.rs", "bench/src/"],
    ),
    ("aws_config", &["libs/backup/src/target/s3/"]),
    ("aws_credential_types", &["libs/backup/src/target/s3/"]),
    ("aws_sdk_s3", &["libs/backup/src/target/s3/"]),
    ("aws_smithy_runtime_api", &["libs/backup/src/target/s3/"]),
    ("pprof", &["libs/inspect/src/profile.rs"]),
    ("raft", &["master/src/raft/", "master/src/error.rs"]),
    ("rustls", &["libs/tls/", "libs/backup/src/target/s3/"]),
    (
        "tonic",
        &[
            "proto/",
            "client/",
            "master/src/backup/servers.rs",
            "master/src/service",
            "master/src/server",
            "master/src/controller",
            "master/src/forming",
            "master/src/error",
            "master/src/raft/transport",
            "tabletserver/src/service",
            "tabletserver/src/server",
            "tabletserver/src/error",
            "tabletserver/src/backup/mod.rs",
            "tabletserver/src/bootstrap/",
            "tabletserver/src/master_link",
            "tabletserver/src/rooms/link",
            "tabletserver/src/rooms/mailbox",
            "tabletserver/src/watch/messages",
            "tabletserver/src/promises/",
            "tabletserver/src/front_door.rs",
            "tabletserver/src/replication/",
            "ebla/src/",
            "cluster-tests/",
            "bench/src/",
        ],
    ),
];

/// Names that say nothing about what is inside.
const EMPTY_NAMES: &[&str] = &["utils", "util", "common", "helpers", "helper", "manager", "misc"];

/// What the kernel may not even name, over and above its own `clippy.toml`.
const KERNEL_BANS: &[&str] = &[
    "HashMap",
    "HashSet",
    "std::fs",
    "std::net",
    "std::thread",
    "SystemTime",
    "Instant",
    "tokio",
    "tracing",
];

struct Source {
    /// Relative to the repository, with `/`.
    path: String,
    text: String,
}

impl Source {
    /// Numbered lines of code: without comment lines, and without the tests at the end.
    fn code(&self) -> impl Iterator<Item = (usize, &str)> {
        let tests = self.text.find("\n#[cfg(test)]\nmod tests {").unwrap_or(self.text.len());
        let lines = self.text[..tests].lines().enumerate();
        lines.filter(|(_, line)| !line.trim_start().starts_with("//")).map(|(index, line)| (index + 1, line))
    }

    fn is_test(&self) -> bool {
        let in_tests = ["/tests/", "/examples/"].iter().any(|part| self.path.contains(part));
        in_tests || self.path.ends_with("tests.rs") || self.path.starts_with("cluster-tests/")
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate lies in the workspace").to_owned()
}

fn sources() -> Vec<Source> {
    let mut found = Vec::new();
    for (name, _) in DEPENDENCIES {
        collect(&root().join(name), &mut found);
    }
    collect(&root().join("cluster-tests"), &mut found);
    collect(&root().join("bench"), &mut found);
    assert!(found.len() > 20, "the sources of the workspace were not found under {}", root().display());
    found
}

fn collect(dir: &Path, found: &mut Vec<Source>) {
    for entry in fs::read_dir(dir).expect("a directory of the workspace can be listed") {
        let path = entry.expect("a directory entry can be read").path();
        if path.is_dir() && !path.ends_with("target") {
            collect(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(&path).expect("a source file can be read");
            let relative = path.strip_prefix(root()).expect("found below the root");
            found.push(Source { path: relative.to_string_lossy().replace('\\', "/"), text });
        }
    }
}

/// Fails with all complaints at once.
fn check(complaints: Vec<String>) {
    assert!(complaints.is_empty(), "house rules:\n  {}\n", complaints.join("\n  "));
}

/// Whether `line` names the crate `name` as a path.
fn names_crate(line: &str, name: &str) -> bool {
    let path = format!("{name}::");
    line.match_indices(&path).any(|(at, _)| {
        let before = line[..at].chars().next_back();
        !before.is_some_and(|c| c.is_alphanumeric() || c == '_' || c == ':')
    })
}

#[test]
fn files_hold_one_idea() {
    let long = |source: &Source| {
        let lines = source.text.lines().count();
        (lines > FILE_LINES_MAX).then(|| format!("{}: {lines} lines, at most {FILE_LINES_MAX}", source.path))
    };
    check(sources().iter().filter_map(long).collect());
}

#[test]
fn modules_say_what_they_are_for() {
    let silent = |source: &&Source| !source.path.ends_with("build.rs") && !source.text.starts_with("//!");
    let complain = |source: &Source| format!("{}: does not begin with `//!`", source.path);
    check(sources().iter().filter(silent).map(complain).collect());
}

/// Files whose names say enough.
const PLAIN_NAMES: &[&str] = &["error", "lib", "limits", "main", "mod"];

/// Folders with one file for each command.
const COMMANDS: &[&str] = &["ebla/src/cli", "ebla/src/cmd"];

/// People who look for a behaviour read the heads of folders first.
#[test]
fn folders_say_what_their_files_hold() {
    let sources = sources();
    let texts: BTreeMap<&str, &str> = sources.iter().map(|s| (s.path.as_str(), s.text.as_str())).collect();
    let mut complaints = BTreeSet::new();
    for path in texts.keys().filter(|path| path.contains("/src/") && !path.contains("/tests/")) {
        let (folder, file) = path.rsplit_once('/').expect("a source lies in a folder");
        let name = file.trim_end_matches(".rs");
        if PLAIN_NAMES.contains(&name) || name.ends_with("tests") || COMMANDS.contains(&folder) {
            continue;
        }
        let heads = ["/lib.rs", "/mod.rs", "/main.rs", ".rs"].map(|end| format!("{folder}{end}"));
        let Some(head) = heads.iter().find(|head| texts.contains_key(head.as_str())) else { continue };
        let module = format!("`{name}`");
        let mut comments = texts[head.as_str()].lines().filter(|line| line.starts_with("//"));
        if !comments.any(|line| line.contains(file) || line.contains(&module)) {
            complaints.insert(format!("{head}: its head does not say what {file} holds"));
        }
    }
    check(complaints.into_iter().collect());
}

#[test]
fn names_say_something() {
    let empty = |source: &&Source| {
        let stem = Path::new(&source.path).file_stem().map(|stem| stem.to_string_lossy().into_owned());
        let folders = source.path.split('/').map(str::to_owned);
        folders.chain(stem).any(|name| EMPTY_NAMES.contains(&name.as_str()))
    };
    check(sources().iter().filter(empty).map(|source| source.path.clone()).collect());
}

#[test]
fn libraries_stay_in_their_places() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test()) {
        for (library, places) in PLACES {
            if places.iter().any(|place| source.path.starts_with(place)) {
                continue;
            }
            let named = source.code().find(|(_, line)| names_crate(line, library));
            complaints.extend(named.map(|(line, _)| format!("{}:{line}: names {library}", source.path)));
        }
    }
    check(complaints);
}

/// Where a tablet server renames files.
const RENAMES: &[&str] = &["tabletserver/src/damage/mod.rs", "tabletserver/src/durable_file.rs"];

/// A power cut undoes a rename whose directory is not synced. `durable_file.rs` does both.
#[test]
fn a_renamed_file_keeps_its_name() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| source.path.starts_with("tabletserver/src/")) {
        if !RENAMES.contains(&source.path.as_str()) {
            let renames = source.code().filter(|(_, line)| line.contains("fs::rename("));
            complaints.extend(renames.map(|(line, _)| format!("{}:{line}: renames a file", source.path)));
        }
    }
    check(complaints);
}

#[test]
fn the_kernel_is_pure() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| source.path.starts_with("kernel/src/")) {
        for (line, text) in source.code() {
            let banned = KERNEL_BANS.iter().find(|ban| text.contains(**ban));
            complaints.extend(banned.map(|ban| format!("{}:{line}: names {ban}", source.path)));
        }
    }
    check(complaints);
}

/// The leading master acts on what all masters agree on, and never the other way round: a guard that
/// asked the control core would give another answer on every master.
#[test]
fn metadata_knows_nothing_of_its_control_core() {
    const AGREED: &str = "kernel/src/meta/";
    let names_control = |line: &str| {
        let is_path = ["super::control", "meta::control", "super::Control", "meta::Control"];
        is_path.iter().any(|path| line.contains(path)) || line.contains("impl Control")
    };
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| source.path.starts_with(AGREED)) {
        let inside = &source.path[AGREED.len()..];
        if inside == "mod.rs" || inside.starts_with("control/") {
            continue;
        }
        let named = source.code().find(|(_, line)| names_control(line));
        complaints.extend(named.map(|(line, _)| format!("{}:{line}: names the control core", source.path)));
    }
    check(complaints);
}

/// Folders, and how many of their files may import each other in a circle.
///
/// In a circle, each file imports the next one, and the last file imports the first. To understand, test or
/// change one of them, people need all of them.
///
/// Most circles grow when a new file holds both a record and the guards that decide about it:
///
/// ```text
/// state.rs ── stores the record of ──▶ feature.rs ── has guards that read ──▶ state.rs
/// ```
///
/// To open the circle, move the record into a file of its own. The record is plain data, so that file imports
/// no guard. For example, `kernel/src/meta/access_token.rs` holds the records and `access.rs` the guards.
const CIRCLES: &[(&str, usize)] =
    &[("kernel/src/meta", 13), ("master/src/service", 0), ("tabletserver/src", 16)];

#[test]
fn few_files_import_each_other_in_a_circle() {
    let sources = sources();
    let mut complaints = Vec::new();
    for (folder, most) in CIRCLES {
        let circle = largest_circle(&sources, folder);
        if circle.len() > *most {
            complaints.push(format!(
                "{folder}: {} files import each other in a circle, at most {most} may: move plain data into \
                 a file that imports none of them; the circle is {}",
                circle.len(),
                circle.join(", ")
            ));
        }
    }
    check(complaints);
}

#[test]
fn a_circle_is_found_through_names_that_a_folder_hands_on() {
    let source = |path: &str, text: &str| Source { path: path.to_owned(), text: text.to_owned() };
    let sources = [
        source("a/src/x/mod.rs", "mod job;\nmod state;\n\npub use state::{State, Table};\n"),
        source("a/src/x/job.rs", "use super::{\n    State,\n    Table,\n};\nuse crate::x::row::Row;\n"),
        source("a/src/x/state.rs", "use super::job::{self, Job};\nuse std::fmt;\n"),
        source(
            "a/src/x/row.rs",
            "use std::fmt;\n\n#[cfg(test)]\nmod tests {\n    use super::super::State;\n}\n",
        ),
    ];
    assert_eq!(largest_circle(&sources, "a/src/x"), ["x::job", "x::state"]);
}

/// What a `use` line names.
struct Import {
    /// From the root of the crate, such as `meta::job::Job`.
    path: String,
    /// Whether the file only hands the name on to others: `pub use`.
    is_handed_on: bool,
}

/// The modules of the largest circle below a folder; empty if there is none.
fn largest_circle(sources: &[Source], folder: &str) -> Vec<String> {
    let place = format!("{folder}/");
    let inside = sources.iter().filter(|source| source.path.starts_with(&place) && !source.is_test());
    let files: BTreeMap<String, Vec<Import>> =
        inside.map(|source| (module_of(&source.path), imports(source))).collect();
    let edges: BTreeMap<String, BTreeSet<String>> =
        files.keys().map(|module| (module.clone(), imported(&files, module))).collect();
    let reached: BTreeMap<String, BTreeSet<String>> =
        edges.keys().map(|module| (module.clone(), reach(&edges, module))).collect();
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

#[test]
fn dependencies_point_one_way() {
    let mut complaints = Vec::new();
    for (name, allowed) in DEPENDENCIES {
        for dependency in own_dependencies(name) {
            if !allowed.contains(&dependency.as_str()) {
                complaints.push(format!("{name} depends on {dependency}"));
            }
        }
    }
    check(complaints);
}

/// Crates of ours that the manifest of `name` lists as dependencies.
fn own_dependencies(name: &str) -> BTreeSet<String> {
    let manifest = root().join(name).join("Cargo.toml");
    let text = fs::read_to_string(manifest).expect("every crate has a manifest");
    let mut inside = false;
    let mut found = BTreeSet::new();
    for line in text.lines() {
        if line.starts_with('[') {
            inside = line == "[dependencies]";
        } else if inside && line.starts_with("ebla") {
            found.extend(line.split(['.', ' ', '=']).next().map(str::to_owned));
        }
    }
    found
}

#[test]
fn nothing_unwraps_or_is_left_undone() {
    let marks = [".unwrap()", "todo!(", "unimplemented!(", "dbg!("];
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test()) {
        for (line, text) in source.code() {
            let mark = marks.iter().find(|mark| text.contains(**mark));
            complaints.extend(mark.map(|mark| format!("{}:{line}: {mark}", source.path)));
        }
    }
    check(complaints);
}

/// What `Cargo.toml` files give no test program: `test = false`.
const UNTESTED: &[&str] = &[
    "bench/",
    "cluster-tests/bucket/",
    "cluster-tests/models/",
    "cluster-tests/src/bin/",
    "ebla/src/main.rs",
];

#[test]
fn no_test_lies_where_it_would_never_run() {
    let is_test = |line: &str| ["#[test]", "#[tokio::test"].iter().any(|mark| line.trim().starts_with(*mark));
    let mut complaints = Vec::new();
    for source in sources() {
        if UNTESTED.iter().any(|place| source.path.starts_with(place)) && source.text.lines().any(is_test) {
            complaints.push(format!("{}: has a test, and no program runs it", source.path));
        }
    }
    check(complaints);
}

/// Names of the failpoints that a source has.
fn failpoints(source: &Source) -> impl Iterator<Item = &str> {
    let marks = source.code().flat_map(|(_, line)| line.split("failpoint!(\"").skip(1));
    marks.filter_map(|rest| rest.split('"').next())
}

#[test]
fn every_failpoint_is_listed_and_stands_in_the_code() {
    let sources = sources();
    let servers =
        sources.iter().filter(|s| s.path.starts_with("tabletserver/") || s.path.starts_with("master/"));
    let mut found = BTreeSet::new();
    let mut complaints = Vec::new();
    for (path, name) in servers.flat_map(|source| failpoints(source).map(|name| (&source.path, name))) {
        if !found.insert(name) {
            complaints.push(format!("{path}: a second failpoint {name}"));
        }
        if !ebla_failpoints::ALL.contains(&name) {
            complaints.push(format!("{path}: {name} is not in ebla_failpoints::ALL"));
        }
    }
    let lost = ebla_failpoints::ALL.iter().filter(|name| !found.contains(*name));
    complaints.extend(lost.map(|name| format!("{name} is listed and stands nowhere")));
    check(complaints);
}

#[test]
fn every_decision_is_numbered_and_dated() {
    let mut numbers = BTreeSet::new();
    let mut complaints = Vec::new();
    for entry in fs::read_dir(root().join("docs/decisions")).expect("there are decisions") {
        let path = entry.expect("a directory entry can be read").path();
        let name = path.file_name().expect("a file has a name").to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).expect("a decision can be read");
        if !numbers.insert(name[..4].to_owned()) {
            complaints.push(format!("{name}: its number is taken"));
        }
        for part in ["**Problem.**", "**Decision.**", "**Rejected.**", "**Consequences.**", "\n20"] {
            if !text.contains(part) {
                complaints.push(format!("{name}: lacks {part:?}"));
            }
        }
    }
    check(complaints);
}
