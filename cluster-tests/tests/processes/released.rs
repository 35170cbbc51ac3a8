//! What earlier releases wrote: this version opens their directories and backups and finds everything in them.
//! It still has their commands, routes and protos. `released/make.py` writes a folder for each release.
//!
//! | File | Holds |
//! |---|---|
//! | `set.rs` | the folder of a release, and clusters on it |
//! | `contents.rs` | comparisons of rows, logs, series, tokens and all else that is stored |
//! | `interface.rs` | commands, flags, exit codes, JSON fields and HTTP routes |

mod contents;
mod interface;
mod set;

use anyhow::{Context as _, Result, ensure};
use contents::{compare, compare_answers, compare_crdt, compare_rows, compare_tokens};
use ebla_cluster_tests::cli::{Cli, exit};
use serde_json::Value;
use set::{Release, releases};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Commands, each with the cluster version that it needs.
const FEATURES: [(u64, &[&str]); 3] = [
    (2, &["token", "create", "new", "--allow", "read"]),
    (2, &["table", "create", "zoned", "--leader-zone", "default"]),
    (3, &["table", "set", "loud", "--retention", "2h"]),
];

/// Writes to what a full set has besides tables of rows.
const WRITES: [&[&str]; 5] = [
    &["log", "append", "queue", "new"],
    &["series", "write", "metrics", "new", "1"],
    &["add", "carts", "visits", "1"],
    &["table", "rotate-key", "secrets"],
    &["set", "secrets", "new", "row"],
];

/// The masters refuse features that the release does not know until the upgrade is finalized.
fn finalize(cli: &Cli) -> Result<()> {
    let status = cli.json(&["upgrade", "status"]);
    let version = status["cluster_version"].as_u64().context("the cluster has no version")?;
    for (_, command) in FEATURES.iter().filter(|(needed, _)| *needed > version) {
        let _ = cli.run(command).expect(exit::FAILED).saying(&["ebla upgrade finalize"]);
    }
    let _ = cli.run(&["table", "describe", "zoned"]).expect(exit::NOT_FOUND);
    if status["cluster_version"] != status["all_know"] {
        let warnings = cli.json(&["status"])["warnings"].to_string();
        ensure!(warnings.contains("ebla upgrade finalize"), "{warnings}");
    }
    let done = cli.json(&["upgrade", "finalize"]);
    ensure!(done["cluster_version"] == status["all_know"], "{done} after {status}");
    for (_, command) in FEATURES {
        let _ = cli.run(command).expect(exit::OK);
    }
    Ok(())
}

/// Starts this version on what a release left, and looks at all of it.
fn open(release: &Release, state: &str) -> Result<()> {
    let mut cluster = release.open(state)?;
    let (cli, expected) = (&cluster.cli, &release.expected);
    compare_rows(cli, expected, state)?;
    let past = &expected["past"];
    let word = |name: &str| past[name].as_str().unwrap_or_default();
    let found = cli.json(&["get", word("table"), word("key"), "--at", word("at")]);
    ensure!(found["value"] == past["value"], "an older version is {found}");
    if release.is_full() {
        compare_answers(cli, expected, state)?;
        compare_crdt(cli, expected, state)?;
        compare_tokens(cli, expected, state)?;
        for write in WRITES {
            let _ = cli.run(write).expect(exit::OK);
        }
    }

    let _ = cli.run(&["set", "rows", "new", "row"]).expect(exit::OK);
    let _ = cli.run(&["set", "cache", "new", "row"]).expect(exit::OK);
    let target = cluster.backups("plain");
    let _ = cli.run(&["backup", "verify", "--from", &target]).expect(exit::OK);
    let _ = cli.run(&["table", "drop", "solo", "--yes"]).expect(exit::OK);
    let _ = cli.run(&["backup", "restore", "--from", &target, "--table", "solo"]).expect(exit::OK);
    compare(cli, "solo", expected, &Value::Null)?;
    finalize(cli)?;
    cluster.node.process().stop()
}

#[test]
fn directories_and_backups_of_every_release_open() -> Result<()> {
    for release in releases()? {
        for state in ["stopped", "killed"] {
            open(&release, state).with_context(|| format!("{state} of {}", release.folder.display()))?;
        }
    }
    Ok(())
}

fn restore(release: &Release, chain: &str) -> Result<()> {
    let cluster = release.new_cluster()?;
    let (cli, expected, target) = (&cluster.cli, &release.expected, cluster.backups(chain));
    let _ = cli.run(&["backup", "verify", "--from", &target]).expect(exit::OK);
    let _ = cli.run(&["backup", "restore", "--from", &target]).expect(exit::OK);
    compare_rows(cli, expected, "backup")?;
    if release.is_full() {
        compare_answers(cli, expected, "backup")?;
        compare_crdt(cli, expected, "backup")?;
    }
    Ok(())
}

#[test]
fn backups_of_every_release_restore_all_tables_in_another_cluster() -> Result<()> {
    for release in releases()? {
        for chain in if release.is_full() { &["plain", "encrypted"][..] } else { &["plain"] } {
            restore(&release, chain).with_context(|| format!("{chain} of {}", release.folder.display()))?;
        }
    }
    Ok(())
}

/// Every message, field, value and call of protos, each behind the names of what it stands in.
fn statements(folder: &Path) -> Result<BTreeSet<String>> {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut found = BTreeSet::new();
    for file in fs::read_dir(folder)? {
        let text = fs::read_to_string(file?.path())?;
        let code: Vec<&str> = text.lines().filter_map(|line| line.split("//").next()).collect();
        let (mut around, mut statement) = (Vec::new(), String::new());
        for letter in code.join(" ").chars() {
            match letter {
                '{' => {
                    around.push(words(&std::mem::take(&mut statement)));
                    found.insert(around.join(" / "));
                }
                '}' => drop(around.pop()),
                ';' => {
                    let text = std::mem::take(&mut statement);
                    // Options may change: another version reads the same bytes.
                    let text = words(text.split('[').next().unwrap_or_default());
                    if !around.is_empty() {
                        found.insert(format!("{} / {text}", around.join(" / ")));
                    }
                }
                _ => statement.push(letter),
            }
        }
    }
    Ok(found)
}

#[test]
fn the_protos_have_every_call_and_field_of_every_release() -> Result<()> {
    let present = statements(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../proto/proto/ebla/v1"))?;
    for release in releases()? {
        let place = tempfile::tempdir()?;
        release.unpack("proto", place.path())?;
        let released = statements(&place.path().join("proto/ebla/v1"))?;
        ensure!(released.len() > 1_000, "the protos are read wrongly: {released:?}");
        let gone: Vec<&String> = released.difference(&present).collect();
        ensure!(gone.is_empty(), "the protos lack what {} has: {gone:#?}", release.folder.display());
    }
    Ok(())
}
