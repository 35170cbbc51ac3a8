//! Rules for files, names and libraries: what reviewers would otherwise have to look for each time.

use ebla_tidy::{Source, check, crates, read, root, sources};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

/// Hard limit of the house: a longer file holds more than one idea.
const FILE_LINES_MAX: usize = 800;

/// Libraries that may be named only in some places: in stores and logs, in services, at the
/// ends of connections, and in the error that carries theirs as its source. Tests may.
const PLACES: &[(&str, &[&str])] = &[
    (
        "rocksdb",
        &[
            "tabletserver/src/storage/store/",
            "tabletserver/src/storage/registry",
            "libs/backup/src/sst.rs",
            "bench/src/",
        ],
    ),
    ("aws_config", &["libs/backup/src/target/s3/"]),
    ("aws_credential_types", &["libs/backup/src/target/s3/", "gateways/s3/src/link.rs"]),
    ("aws_sdk_s3", &["libs/backup/src/target/s3/"]),
    ("aws_smithy_runtime_api", &["libs/backup/src/target/s3/"]),
    ("datafusion", &["layers/sql/"]),
    ("pprof", &["libs/inspect/src/profile.rs"]),
    ("raft", &["master/src/raft/", "master/src/error.rs"]),
    ("rusqlite", &["layers/replica/"]),
    (
        "rustls",
        &[
            "libs/tls/",
            "layers/replica/src/socket.rs",
            "master/src/jwks.rs",
            "gateways/redis/src/transfer/tls.rs",
            "libs/backup/src/target/s3/",
        ],
    ),
    ("tantivy", &["layers/search/", "bench/src/suites/search/"]),
    (
        "tonic",
        &[
            "proto/",
            "libs/inspect/",
            "libs/tls/",
            "gateways/base/src/grpc.rs",
            "gateways/bigtable/",
            "gateways/graphql/",
            "gateways/query/",
            "layers/files/src/service.rs",
            "client/",
            "master/src/backup/servers.rs",
            "master/src/backup/timeline/calls.rs",
            "master/src/service",
            "master/src/server",
            "master/src/controller",
            "master/src/forming",
            "master/src/error",
            "master/src/raft/transport",
            "tabletserver/src/service",
            "tabletserver/src/server",
            "tabletserver/src/storage/error",
            "tabletserver/src/copies/backup/mod.rs",
            "tabletserver/src/copies/backup/work.rs",
            "tabletserver/src/control/bootstrap/",
            "tabletserver/src/control/master_link",
            "tabletserver/src/features/rooms/link",
            "tabletserver/src/host/mailbox",
            "tabletserver/src/features/transactions/link",
            "tabletserver/src/features/transactions/peer",
            "tabletserver/src/features/watch/messages",
            "tabletserver/src/copies/promises/",
            "tabletserver/src/host/front_door.rs",
            "tabletserver/src/host/tickets.rs",
            "tabletserver/src/copies/replication/",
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

/// Where files are renamed: the durable replacement, and two places that set damaged files aside.
const RENAMES: &[&str] =
    &["libs/durable/src/lib.rs", "libs/logfiles/src/batches.rs", "tabletserver/src/control/damage/mod.rs"];

/// A power cut undoes a rename whose directory is not synced. `ebla-durable` does both.
#[test]
fn a_renamed_file_keeps_its_name() {
    let mut complaints = Vec::new();
    for source in
        sources().iter().filter(|source| !source.is_test() && !RENAMES.contains(&source.path.as_str()))
    {
        let renames = source.code().filter(|(_, line)| line.contains("fs::rename("));
        complaints.extend(
            renames.map(|(line, _)| format!("{}:{line}: renames a file: use ebla-durable", source.path)),
        );
    }
    check(complaints);
}

/// Where a tablet server starts tasks that end in another way: with the server, with their connection, with the
/// runtime of promises, or with a result that somebody awaits.
const SPAWNS: &[&str] = &[
    "control/assignments/removing.rs",
    "copies/promises/",
    "host/front_door.rs",
    "server/mod.rs",
    "service/connections.rs",
    "service/log.rs",
    "service/subscription.rs",
];

/// A task that outlives an embedded server would keep its files open.
#[test]
fn tasks_end_with_their_tablet_server() {
    let mut complaints = Vec::new();
    for source in sources().iter().filter(|source| !source.is_test()) {
        let inside = source.path.strip_prefix("tabletserver/src/");
        if inside.is_some_and(|path| !SPAWNS.iter().any(|place| path.starts_with(place))) {
            let spawns = source.code().filter(|(_, line)| line.contains("tokio::spawn("));
            complaints.extend(spawns.map(|(line, _)| format!("{}:{line}: use Node::spawn", source.path)));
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

/// The file or folder of each library and binary whose manifest has the line `setting`.
fn targets_with(setting: &str) -> Vec<String> {
    let mut places = Vec::new();
    for krate in crates() {
        let has_library = root().join(&krate.dir).join("src/lib.rs").exists();
        let manifest = read(&format!("{}/Cargo.toml", krate.dir));
        for section in manifest.split("\n[").filter(|section| section.lines().any(|line| line == setting)) {
            let path = section.lines().find_map(|line| line.strip_prefix("path = \"")?.strip_suffix('"'));
            let place = match (section.lines().next(), path) {
                (Some("lib]"), _) => "src/",
                (Some("[bin]]"), None) => "src/bin/",
                (Some("[bin]]"), Some("src/main.rs")) if has_library => "src/main.rs",
                (Some("[bin]]"), Some(path)) => path.trim_end_matches("main.rs"),
                _ => continue,
            };
            places.push(format!("{}/{place}", krate.dir));
        }
    }
    places
}

fn has_test(text: &str) -> bool {
    text.lines().any(|line| ["#[test]", "#[tokio::test"].iter().any(|mark| line.trim().starts_with(*mark)))
}

/// Whether a doc comment opens a block of code that names no other language than Rust.
fn has_doctest(text: &str) -> bool {
    let docs =
        text.lines().map(str::trim).filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let mut languages = docs.filter_map(|line| line.trim().strip_prefix("```")).step_by(2);
    languages.any(|language| !["json", "sh", "sql", "text", "toml"].contains(&language))
}

#[test]
fn no_test_lies_where_it_would_never_run() {
    let (sources, mut complaints) = (sources(), Vec::new());
    for (setting, is_in) in [("test = false", has_test as fn(&str) -> bool), ("doctest = false", has_doctest)]
    {
        let places = targets_with(setting);
        assert!(places.iter().any(|place| place == "cluster-tests/tidy/src/"), "{setting}: {places:?}");
        assert!(sources.iter().any(|source| is_in(&source.text)), "{setting}: no test was recognized");
        for source in &sources {
            if places.iter().any(|place| source.path.starts_with(place.as_str())) && is_in(&source.text) {
                complaints.push(format!(
                    "{}: its test never runs: remove `{setting}` from Cargo.toml",
                    source.path
                ));
            }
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
    let servers = sources
        .iter()
        .filter(|s| !s.path.starts_with("libs/failpoints/") && !s.path.starts_with("cluster-tests/"));
    let list = read("libs/failpoints/src/lib.rs");
    let lines =
        list.lines().skip_while(|line| !line.starts_with("pub const ALL")).take_while(|line| *line != "];");
    let all: Vec<&str> =
        lines.filter_map(|line| line.trim().strip_prefix('"')?.strip_suffix("\",")).collect();
    assert!(all.len() > 20, "ebla_failpoints::ALL was not found: {all:?}");
    let mut found = BTreeSet::new();
    let mut complaints = Vec::new();
    for (path, name) in servers.flat_map(|source| failpoints(source).map(|name| (&source.path, name))) {
        if !found.insert(name) {
            complaints.push(format!("{path}: a second failpoint {name}"));
        }
        if !all.contains(&name) {
            complaints.push(format!("{path}: {name} is not in ebla_failpoints::ALL"));
        }
    }
    let lost = all.iter().filter(|name| !found.contains(*name));
    complaints.extend(lost.map(|name| format!("{name} is listed and stands nowhere")));
    check(complaints);
}

#[test]
fn every_decision_has_its_four_parts_and_is_in_the_index() {
    let folder = root().join("docs/internals/decisions");
    let index = fs::read_to_string(folder.join("README.md")).expect("the decisions have an index");
    let mut complaints = Vec::new();
    for entry in fs::read_dir(folder).expect("there are decisions") {
        let path = entry.expect("a directory entry can be read").path();
        let name = path.file_name().expect("a file has a name").to_string_lossy().into_owned();
        if name == "README.md" {
            continue;
        }
        if !index.contains(&format!("({name})")) {
            complaints.push(format!("{name}: README.md does not list it"));
        }
        let text = fs::read_to_string(&path).expect("a decision can be read");
        for part in ["## Problem", "## Decision", "## Rejected", "## Consequences"] {
            if !text.contains(part) {
                complaints.push(format!("{name}: lacks {part:?}"));
            }
        }
    }
    check(complaints);
}
