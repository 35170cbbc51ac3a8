//! Rules for crates and their dependencies. They keep the core small, and features on top of the client.

use ebla_tidy::{Crate, Source, check, circles, crates, sources};

/// What masters and tablet servers share.
const SERVER: &[&str] =
    &["backup", "durable", "failpoints", "inspect", "kernel", "keys", "logfiles", "proto", "service", "tls"];

/// Crates of the core and its tests, and what of ours each may depend on, without `ebla-`. Gateways and layers have
/// a rule instead. `ebla`, `bench` and `cluster-tests` may depend on everything.
const DEPENDENCIES: &[(&str, &[&str])] = &[
    ("client", &["durable", "kernel", "proto", "tls"]),
    ("cluster-tests/bucket", &[]),
    ("cluster-tests/partitions", &["client", "kernel", "proto"]),
    ("cluster-tests/sim", &["kernel"]),
    ("cluster-tests/tidy", &[]),
    ("cluster-tests/tiers", &[]),
    ("embedded", &["client", "durable", "kernel", "keys", "master", "proto", "tabletserver", "tls"]),
    ("kernel", &[]),
    ("libs/backup", &["durable", "kernel", "keys", "proto", "tls"]),
    ("libs/durable", &[]),
    ("libs/failpoints", &[]),
    ("libs/features", &[]),
    ("libs/inspect", &["kernel", "proto"]),
    ("libs/keys", &["kernel", "proto"]),
    ("libs/logfiles", &[]),
    ("libs/lua", &[]),
    ("libs/re2", &[]),
    ("libs/service", &[]),
    ("libs/tls", &["durable", "proto"]),
    ("master", SERVER),
    ("proto", &["durable", "kernel"]),
    ("sdk/python", &["client", "features", "files", "tls"]),
    ("tabletserver", SERVER),
];

const CORE: [&str; 3] = ["kernel", "master", "tabletserver"];

fn is_feature(krate: &Crate) -> bool {
    krate.dir.starts_with("gateways/") || krate.dir.starts_with("layers/")
}

#[test]
fn dependencies_point_one_way() {
    let mut complaints = Vec::new();
    let is_free =
        |krate: &Crate| is_feature(krate) || ["bench", "cluster-tests", "ebla"].contains(&krate.dir.as_str());
    for krate in crates().iter().filter(|krate| !is_free(krate)) {
        let Some((_, allowed)) = DEPENDENCIES.iter().find(|(dir, _)| *dir == krate.dir) else {
            complaints.push(format!("{}: add it to DEPENDENCIES", krate.dir));
            continue;
        };
        let ours = krate.dependencies.iter().filter(|name| name.starts_with("ebla"));
        let wrong = ours.filter(|name| !allowed.contains(&name.trim_start_matches("ebla-")));
        complaints.extend(wrong.map(|name| format!("{} depends on {name}", krate.dir)));
    }
    check(complaints);
}

/// Rule 1: gateways and layers are clients. Only their tests use `embedded`, and layers use no gateway.
fn features_that_know_servers(crates: &[Crate]) -> Vec<String> {
    const SERVERS: [&str; 5] =
        ["ebla-master", "ebla-tabletserver", "ebla-embedded", "rocksdb", "librocksdb-sys"];
    let mut complaints = Vec::new();
    for krate in crates.iter().filter(|krate| is_feature(krate)) {
        let all = krate.all_dependencies(crates);
        let in_tests = |name: &str| name != "ebla-embedded" && krate.dev_dependencies.contains(name);
        let gateways = crates
            .iter()
            .filter(|other| krate.dir.starts_with("layers/") && other.dir.starts_with("gateways/"));
        let banned = SERVERS.into_iter().chain(gateways.map(|gateway| gateway.name.as_str()));
        let wrong = banned.filter(|name| all.contains(name) || in_tests(name));
        complaints
            .extend(wrong.map(|name| format!("{} depends on {name}, itself or through others", krate.dir)));
    }
    complaints
}

#[test]
fn gateways_and_layers_know_nothing_of_servers() {
    check(features_that_know_servers(&crates()));
}

#[test]
fn a_dependency_is_found_in_every_spelling_and_through_others() {
    let backup =
        || Crate::parse("libs/backup", "[package]\nname = \"ebla-backup\"\n[dependencies]\nrocksdb = \"1\"");
    for (manifest, is_allowed) in [
        (
            "[dependencies]\nebla-client.workspace = true\n[dev-dependencies]\nebla-embedded.workspace = true",
            true,
        ),
        ("[dependencies]\nebla-embedded.workspace = true", false),
        ("[dependencies]\nebla-backup = { workspace = true }", false),
        ("[dependencies]\nstore = { package = \"rocksdb\", version = \"1\" }", false),
        ("[dependencies.ebla-master]\nworkspace = true", false),
        ("[target.'cfg(unix)'.dev-dependencies]\nebla-tabletserver.workspace = true", false),
    ] {
        let complaints = features_that_know_servers(&[Crate::parse("layers/x", manifest), backup()]);
        assert_eq!(complaints.is_empty(), is_allowed, "{manifest}: {complaints:?}");
    }
}

/// Rule 2. Comments may name what the code must not. Backups reach S3 through `ebla-backup`, as a client.
#[test]
fn the_core_knows_no_gateway_layer_or_foreign_protocol() {
    const PROTOCOLS: [&str; 10] = [
        "axum",
        "bigtable",
        "datafusion",
        "influx",
        "pgwire",
        "postgres",
        "prometheus",
        "s3s",
        "tantivy",
        "websocket",
    ];
    let (crates, mut complaints) = (crates(), Vec::new());
    for core in crates.iter().filter(|krate| CORE.contains(&krate.dir.as_str())) {
        let all = core.all_dependencies(&crates);
        let is_used =
            |other: &&Crate| all.contains(other.name.as_str()) || core.dev_dependencies.contains(&other.name);
        let used = crates.iter().filter(|other| is_feature(other)).filter(is_used);
        complaints.extend(used.map(|other| format!("{} depends on {}", core.dir, other.dir)));
    }
    let in_core = |source: &&Source| CORE.iter().any(|dir| source.path.starts_with(&format!("{dir}/src/")));
    for source in sources().iter().filter(in_core) {
        for (line, text) in source.code().map(|(line, text)| (line, text.to_lowercase())) {
            let named = PROTOCOLS.iter().find(|name| text.contains(**name));
            complaints.extend(named.map(|name| format!("{}:{line}: names {name}", source.path)));
        }
    }
    check(complaints);
}

/// Rule 3: types that every feature would like to extend, and the most fields or cases of each. A feature keeps its
/// state in its own module. `Shape` has room for one more case, which serves all dialects.
const MEMBERS: [(&str, &str, usize); 3] = [
    ("tabletserver/src/", "struct Node {", 26),
    ("tabletserver/src/", "struct TabletHandle {", 42),
    ("kernel/src/shape/", "enum Shape {", 5),
];

#[test]
fn central_types_do_not_grow() {
    let (sources, mut complaints) = (sources(), Vec::new());
    for (folder, head, most) in MEMBERS {
        let inside = sources.iter().filter(|source| source.path.starts_with(folder) && !source.is_test());
        let lines = inside.flat_map(Source::code).map(|(_, line)| line);
        let body = lines.skip_while(|line| !line.ends_with(head)).skip(1).take_while(|line| *line != "}");
        let members = body
            .filter_map(|line| line.strip_prefix("    "))
            .filter(|line| line.starts_with(char::is_alphabetic))
            .count();
        if !(1..=most).contains(&members) {
            complaints.push(format!("{folder}: `{head}` has {members} members, and may have 1 to {most}"));
        }
    }
    check(complaints);
}

/// Rule 3: folders, and how many of their files may import each other in a circle.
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
    &[("client/src", 0), ("kernel/src/meta", 13), ("master/src/service", 0), ("tabletserver/src", 7)];

#[test]
fn few_files_import_each_other_in_a_circle() {
    let sources = sources();
    let mut complaints = Vec::new();
    for (folder, most) in CIRCLES {
        let circle = circles::of_files(&sources, folder);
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

/// Rule 3: crates or stages, and how many of their top-level modules may import each other in a circle.
const MODULE_CIRCLES: &[(&str, usize)] = &[
    ("ebla/src", 0),
    ("embedded/src", 2),
    ("tabletserver/src/host", 0),
    ("tabletserver/src/storage", 0),
    ("tabletserver/src/tablet", 0),
    ("tabletserver/src/copies", 0),
    ("tabletserver/src/features", 0),
    ("tabletserver/src/control", 0),
];

#[test]
fn few_modules_import_each_other_in_a_circle() {
    let (sources, mut complaints) = (sources(), Vec::new());
    for (folder, most) in MODULE_CIRCLES {
        let circle = circles::of_modules(&sources, folder);
        if circle.len() > *most {
            complaints.push(format!(
                "{folder}: {} modules form a circle, at most {most} may: {circle:?}",
                circle.len()
            ));
        }
    }
    check(complaints);
}

/// Both stand on `operations`.
#[test]
fn commands_and_http_do_not_import_each_other() {
    let imports = circles::module_imports(&sources(), "ebla/src");
    let pairs = [("cmd", "http"), ("http", "cmd"), ("operations", "cmd"), ("operations", "http")];
    let wrong = pairs.iter().filter(|(from, to)| imports[*from].contains(*to));
    check(wrong.map(|(from, to)| format!("ebla/src/{from} imports {to}")).collect::<Vec<_>>());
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
    assert_eq!(circles::of_files(&sources, "a/src/x"), ["x::job", "x::state"]);
}

/// Rule 4. The product is what the binary and the library are built of, and every gateway and layer.
#[test]
fn no_crate_of_the_product_hides_in_another() {
    let crates = crates();
    let binary =
        crates.iter().find(|krate| krate.dir == "ebla").expect("there is a binary").all_dependencies(&crates);
    let mut complaints = Vec::new();
    for krate in &crates {
        let is_product = binary.contains(krate.name.as_str()) || is_feature(krate);
        let outer = crates.iter().filter(|other| krate.dir.starts_with(&format!("{}/", other.dir)));
        let wrong = outer.filter(|outer| is_product || outer.dir != "cluster-tests");
        complaints
            .extend(wrong.map(|outer| format!("{} lies in {}: move it to libs/", krate.dir, outer.dir)));
    }
    check(complaints);
}

/// Otherwise the tests of a new crate would compile foreign crates again.
#[test]
fn every_crate_builds_as_the_others_do() {
    let mut complaints = Vec::new();
    for krate in crates() {
        let is_exempt =
            ["ebla-features", "ebla-service", "ebla-tidy", "ebla-tiers"].contains(&krate.name.as_str());
        if !is_exempt && !krate.dev_dependencies.contains("ebla-features") {
            complaints.push(format!("{}: lacks the development dependency ebla-features", krate.dir));
        }
        if krate.name == "ebla-tidy" && !(krate.dependencies.is_empty() && krate.dev_dependencies.is_empty())
        {
            complaints
                .push("ebla-tidy has a dependency, which `make quick` would have to compile".to_owned());
        }
    }
    check(complaints);
}
