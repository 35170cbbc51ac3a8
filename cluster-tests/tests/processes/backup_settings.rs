//! Every setting and every shape of a table survives a backup and a restore.
//!
//! The test reads flags and shapes from the help of the program. It fails when [`TABLES`] lacks one.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::backups::url;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::Cluster;
use serde_json::Value as Json;
use std::collections::BTreeSet;

/// Name, flags of `table create`, and flags of `table set`. Each value differs from the default.
const TABLES: [(&str, &str, &str); 10] = [
    (
        "rows",
        "--shape rows --replicas 2 --min-in-sync 2 --policy degraded --ack copies=2 --retention 3h --split-size 77MiB \
         --split-load 123 --ttl 5d --split-at m --publish-changes --leader-zone server-2",
        "--auto-merge all",
    ),
    ("memory", "--kind memory --replicas 1 --max-memory 9MiB --eviction lfu --leader-zone server-1", ""),
    ("sealed", "--encrypt --replicas 1", "--leader-zone server-2 --auto-merge off"),
    (
        "log",
        "--shape log --replicas 1 --lanes 5 --keep 2d --keep-lane 3MiB --leader-zone server-2",
        "--keep 4d",
    ),
    ("groups", "--together 2 --replicas 1 --split-at a/b/c", ""),
    ("wide", "--shape wide --micros --replicas 1 --split-at m", ""),
    ("redis", "--shape redis --hash-slots --replicas 1", ""),
    ("files", "--shape files --keep-uploads 2h --replicas 1 --split-at m", ""),
    ("series", "--shape series --replicas 1 --keep 30d --leader-zone server-1", ""),
    ("crdt", "--shape crdt --replicas 2 --rejoin-within 9d --spread zone --leader-zone server-2", ""),
];

/// Flags that say how a command runs, beside those of `table describe`.
const NO_SETTINGS: [&str; 6] = ["--dry-run", "--if-not-exists", "--no-wait", "--purge", "--wait", "--yes"];

/// Fields of `table describe` that are no settings.
const STATE: [&str; 6] = ["id", "oid", "state", "tablets_serving", "rows_estimate", "bytes"];

fn help(cli: &Cli, command: &str) -> String {
    cli.run(&["table", command, "--help"]).expect(exit::OK).text()
}

fn flags(help: &str) -> impl Iterator<Item = &str> {
    help.lines().filter(|line| line.starts_with("      --")).filter_map(|line| line.split_whitespace().next())
}

fn check_all_are_covered(cli: &Cli) -> Result<()> {
    let [create, set, describe] = ["create", "set", "describe"].map(|command| help(cli, command));
    let used =
        TABLES.iter().flat_map(|(_, create, set)| create.split_whitespace().chain(set.split_whitespace()));
    let known: BTreeSet<&str> = used.chain(NO_SETTINGS).chain(flags(&describe)).collect();
    let shapes = create.lines().skip_while(|line| !line.contains("--shape <")).skip(1);
    let shapes = shapes.take_while(|line| !line.starts_with("      --"));
    let shapes: Vec<&str> =
        shapes.filter_map(|line| Some(line.trim().strip_prefix("- ")?.split_once(':')?.0)).collect();
    ensure!(shapes.len() >= 4 && flags(&create).count() >= 20, "the help was not understood: {create}");
    let lacking: Vec<&str> =
        flags(&create).chain(flags(&set)).chain(shapes).filter(|word| !known.contains(word)).collect();
    ensure!(lacking.is_empty(), "keep {lacking:?} in backups, and add them to TABLES");
    Ok(())
}

/// What `table describe` says of the settings, and the first key of each tablet.
fn settings(cli: &Cli, table: &str) -> Result<Json> {
    let mut described = cli.json(&["table", "describe", table]);
    described.as_object_mut().context("an object")?.retain(|field, _| !STATE.contains(&field.as_str()));
    let tablets = cli.list(&["tablet", "list", table]).context("the tablets are listed")?;
    described["boundaries"] =
        tablets.iter().map(|tablet| tablet.get("start").cloned()).collect::<Option<_>>().context("start")?;
    Ok(described)
}

#[test]
fn every_setting_and_shape_comes_back() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (to, key) = (url(&dir.path().join("target")), dir.path().join("master.key"));
    std::fs::write(&key, "07".repeat(32))?;
    let cluster = Cluster::start_as(1, 2, |node| {
        let name = node.data_dir.file_name().context("a name")?.to_string_lossy().into_owned();
        node.add_flags(&["--key-file", &key.to_string_lossy()]);
        if name.starts_with("server") {
            node.add_flags(&["--zone", &name]);
        }
        Ok(())
    })?;
    let cli = cluster.cli();
    check_all_are_covered(&cli)?;
    let mut before = Vec::new();
    for (name, create, set) in TABLES {
        for (command, flags) in
            [("create", create), ("set", set)].into_iter().filter(|(_, flags)| !flags.is_empty())
        {
            let line: Vec<&str> =
                ["table", command, name].into_iter().chain(flags.split_whitespace()).collect();
            let _ = cli.run(&line).expect(exit::OK);
        }
        before.push(settings(&cli, name)?);
    }
    let _ = cli.run(&["backup", "create", "--to", &to, "--wait"]).expect(exit::OK);
    for (name, _, _) in TABLES {
        let _ = cli.run(&["table", "drop", name, "--yes"]).expect(exit::OK);
    }
    let restored = cli.json(&["backup", "restore", "--from", &to]);
    ensure!(restored["warnings"].as_array().is_none_or(Vec::is_empty), "{restored}");
    for ((name, _, _), before) in TABLES.iter().zip(before) {
        let after = settings(&cli, name)?;
        ensure!(after == before, "table {name}:\nbefore {before}\nafter  {after}");
    }
    // The only copy lies in the leader zone.
    let zone_of = |server: &Json| {
        let servers = cli.list(&["server", "list"]).unwrap_or_default();
        servers.iter().find(|known| known["id"] == *server).map(|known| known["zone"].clone())
    };
    for (table, zone) in [("memory", "server-1"), ("sealed", "server-2")] {
        let tablet = &cli.json(&["tablet", "list", table])[0];
        ensure!(zone_of(&tablet["replicas"][0]) == Some(zone.into()), "{tablet}");
    }
    let fewer = ["backup", "restore", "--from", &to, "--table", "rows", "--as", "fewer", "--replicas", "1"];
    let _ = cli
        .run(&fewer)
        .expect(exit::OK)
        .saying(&["--min-in-sync 1 instead of 2", "--ack copies=1 instead of"]);
    Ok(())
}
