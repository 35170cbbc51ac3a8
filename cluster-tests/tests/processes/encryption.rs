//! Encrypted tables on real processes: no file of the cluster or of its backups has a value in the clear;
//! both kinds of keys rotate under load; a table without its keys waits or is lost, and no other one notices.

use anyhow::{Result, ensure};
use ebla_bucket::Bucket;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::load::{Load, Shape};
use ebla_tiers::{DEADLINE, size};
use memchr::memmem;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::block_in_place;

/// Master keys.
const FIRST: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const SECOND: &str = "ffeeddccbbaa99887766554433221100ffeeddccbbaa99887766554433221100";

/// One master and some tablet servers with the first master key.
fn start(servers: usize, environment: &[(&'static str, String)]) -> Result<Cluster> {
    Cluster::start_as(1, servers, |node| {
        node.environment = environment.to_vec();
        let file = node.data_dir.with_file_name("master.key");
        fs::write(&file, FIRST)?;
        node.add_flags(&["--key-file", &file.to_string_lossy()]);
        Ok(())
    })
}

/// The file with the master keys of a cluster.
fn key_file(cluster: &Cluster) -> PathBuf {
    cluster.place.path().join("master.key")
}

/// Bytes that no compression changes, so that they lie on a disk as they are written.
fn value(seed: u64) -> Vec<u8> {
    let mut value = vec![0; 400];
    StdRng::seed_from_u64(seed).fill_bytes(&mut value);
    value
}

/// Whether a file below a directory has a piece of a value.
fn holds(dir: &Path, value: &[u8]) -> bool {
    let piece = &value[100..132];
    let mut open = vec![dir.to_owned()];
    while let Some(path) = open.pop() {
        if path.is_dir() {
            open.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        } else if fs::read(&path).is_ok_and(|file| memmem::find(&file, piece).is_some()) {
            return true;
        }
    }
    false
}

/// The value of the row `k`, if it can be read.
fn read(cli: &Cli, table: &str) -> Option<String> {
    let output = cli.run(&["get", table, "k"]);
    (output.code == exit::OK).then(|| output.text().trim_end().to_owned())
}

#[test]
fn no_file_has_a_value_in_the_clear() -> Result<()> {
    let (directory, bucket_directory) = (tempfile::tempdir()?, tempfile::tempdir()?);
    let bucket = Bucket::start(bucket_directory.path())?;
    let mut cluster = start(3, &bucket.environment())?;
    let cli = cluster.cli();
    let created = cli.json(&["table", "create", "notes", "--encrypt", "--publish-changes"]);
    ensure!(created["encrypted"] == true && created["key"]["number"] == 1, "{created}");
    let _ = cli.run(&["table", "create", "open"]).expect(exit::OK);
    let (sealed, clear) = (value(1), value(2));
    for (table, value) in [("notes", &sealed), ("open", &clear)] {
        let _ = cli.run_with_input(&["set", table, "k", "--file", "-"], value).expect(exit::OK);
        let found = cli.run(&["get", table, "k", "--raw"]).expect(exit::OK);
        ensure!(found.stdout == *value, "table {table} gives another value");
    }

    // Conditions, counters, scans and rooms see values.
    let _ = cli.run(&["set", "notes", "n", "one"]).expect(exit::OK);
    let _ = cli.run(&["set", "notes", "n", "two", "--if-value", "zero"]).expect(exit::FAILED);
    let _ = cli.run(&["set", "notes", "n", "two", "--if-value", "one"]).expect(exit::OK);
    for (delta, sum) in [("5", "5"), ("-2", "3")] {
        ensure!(cli.run(&["add", "notes", "sum", delta]).expect(exit::OK).text().trim_end() == sum);
    }
    let rows = cli.run(&["range", "notes", "--from", "n", "-o", "jsonl"]).expect(exit::OK).json_lines();
    ensure!(rows.len() == 2 && rows[0]["value"] == "two" && rows[1]["value"] == 3, "{rows:?}");
    let room = cli.spawn(&["room", "subscribe", "notes/heard", "-o", "jsonl"])?;
    room.wait_until(|lines| {
        let _ = cli.run(&["set", "notes", "heard", "a word"]).expect(exit::OK);
        lines.iter().any(|line| line.to_string().contains("a word"))
    })?;
    drop(room);

    for url in [format!("file://{}", directory.path().display()), bucket.url("b")] {
        let _ = cli.run(&["backup", "create", "--to", &url, "--wait"]).expect(exit::OK);
    }
    // Which writes all rows into data files.
    for server in &mut cluster.servers {
        server.process().stop()?;
    }
    let backups = [directory.path(), bucket_directory.path()];
    let servers = cluster.servers.iter().map(|server| &*server.data_dir);
    for dir in servers.chain(backups) {
        ensure!(holds(dir, &clear), "the search does not find what is in {}", dir.display());
    }
    for dir in [cluster.place.path()].into_iter().chain(backups) {
        ensure!(!holds(dir, &sealed), "{} has a value in the clear", dir.display());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_keys_rotate_under_load() -> Result<()> {
    let mut cluster = start(3, &[])?;
    let (cli, client) = (cluster.cli(), cluster.connect(DEADLINE).await?);
    let json = |args: &[&str]| block_in_place(|| cli.json(args));
    let first = json(&["table", "create", "notes", "--encrypt"])["key"]["master_key"].clone();
    let shape = Shape {
        table: "notes".to_owned(),
        rows: 300,
        counters: 4,
        writers: 4,
        pause: Duration::from_millis(size(20, 2)),
        value_bytes: 64,
        seed: 1,
    };
    let load = Load::start(&client, shape);
    for number in [2, 3] {
        load.wait_for_calls(size(60, 200))?;
        let rotated = json(&["table", "rotate-key", "notes"]);
        ensure!(rotated["key"]["number"] == number, "{rotated}");
    }
    fs::write(key_file(&cluster), format!("{SECOND}\n{FIRST}\n"))?;
    block_in_place(|| {
        eventually("the second master key has wrapped the keys", DEADLINE, || {
            cli.json(&["table", "describe", "notes"])["key"]["master_key"] != first
        })
    })?;
    fs::write(key_file(&cluster), SECOND)?;
    load.wait_for_calls(size(60, 200))?;
    let known = load.stop().await?;
    let summary = known.summary();
    ensure!(summary.errors == 0, "the load had errors: {:#?}", summary.in_words);
    known.check(&client).await?;

    // From now on there is no other master key.
    block_in_place(|| cluster.kill_all().and_then(|()| cluster.start_all()))?;
    known.check(&client).await
}

#[test]
fn a_table_waits_for_its_master_key_and_others_do_not() -> Result<()> {
    let mut cluster = start(1, &[])?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "notes", "--encrypt"]).expect(exit::OK);
    let _ = cli.run(&["table", "create", "open"]).expect(exit::OK);
    for table in ["notes", "open"] {
        let _ = cli.run(&["set", table, "k", "v"]).expect(exit::OK);
    }
    // Servers that run continue without the key.
    fs::write(key_file(&cluster), SECOND)?;
    eventually("the status warns of the next start", DEADLINE, || {
        cli.json(&["status"])["warnings"].to_string().contains("after a restart")
    })?;
    ensure!(read(&cli, "notes").as_deref() == Some("v"));

    cluster.servers[0].process().stop()?;
    cluster.servers[0].start()?;
    cluster.wait_until_serving()?;
    eventually("the open table serves", DEADLINE, || read(&cli, "open").is_some())?;
    for command in [&["get", "notes", "k"][..], &["set", "notes", "k", "w"], &["watch", "notes"]] {
        cli.assert_times_out(command, 1, &["master key"]);
    }
    // A new key would be wrapped by the wrong master key, and close the table for good.
    cli.assert_times_out(&["table", "rotate-key", "notes"], 1, &["master key", "is missing"]);
    eventually("the status warns of it", DEADLINE, || {
        cli.json(&["status"])["warnings"].to_string().contains("cannot read encrypted tables")
    })?;

    fs::write(key_file(&cluster), FIRST)?;
    eventually("the table is back", DEADLINE, || read(&cli, "notes").as_deref() == Some("v"))?;
    Ok(())
}

#[test]
fn backups_bring_their_keys_until_these_are_destroyed() -> Result<()> {
    let place = tempfile::tempdir()?;
    let (own, other) = (place.path().join("own.key"), place.path().join("other.key"));
    fs::write(&own, FIRST)?;
    fs::write(&other, SECOND)?;
    let start = |file: &Path| Dev::start(&["--servers", "1", "--key-file", &file.to_string_lossy()]);
    let (here, elsewhere) = (start(&own)?, start(&other)?);
    let (cli, abroad) = (here.node.cli(), elsewhere.node.cli());
    let _ = cli.run(&["table", "create", "notes", "--encrypt"]).expect(exit::OK);
    let _ = cli.run(&["table", "create", "open"]).expect(exit::OK);
    for table in ["notes", "open"] {
        let _ = cli.run(&["set", table, "k", "v"]).expect(exit::OK);
    }
    let url = format!("file://{}", place.path().join("backups").display());
    let create = ["backup", "create", "--to", &url, "--wait"];
    let _ = cli.run(&create).expect(exit::OK);
    let restore = |cli: &Cli, table: &str, name: &str| {
        cli.run(&["backup", "restore", "--from", &url, "--table", table, "--as", name])
    };
    let _ = restore(&cli, "notes", "copy").expect(exit::OK);
    ensure!(read(&cli, "copy").as_deref() == Some("v"));

    // Another cluster needs the master key, until it has wrapped the keys with its own.
    let _ = restore(&abroad, "notes", "notes").expect(exit::FAILED).saying(&["master key", "is missing"]);
    fs::write(&other, format!("{SECOND}\n{FIRST}\n"))?;
    let _ = restore(&abroad, "notes", "notes").expect(exit::OK);
    ensure!(read(&abroad, "notes").as_deref() == Some("v"));

    let _ = cli.run(&["table", "destroy-key", "notes"]).expect(exit::USAGE).saying(&["--yes"]);
    // A repeated command succeeds, too.
    for _ in 0..2 {
        let _ = cli.run(&["table", "destroy-key", "notes", "--yes"]).expect(exit::OK);
    }
    eventually("the servers know", DEADLINE, || read(&cli, "notes").is_none())?;
    for command in [&["get", "notes", "k"][..], &["watch", "notes"]] {
        let _ = cli.run(command).expect(exit::FAILED).saying(&["destroyed"]);
    }
    let _ = cli.run(&["table", "rotate-key", "notes"]).expect(exit::FAILED).saying(&["destroyed"]);
    ensure!(cli.json(&["table", "describe", "notes"])["key_destroyed"] == true);
    let _ = restore(&abroad, "notes", "again").expect(exit::FAILED).saying(&["destroyed"]);
    // Everything else stays, also in later backups of all tables.
    let _ = cli.run(&create).expect(exit::OK);
    let all = abroad.run(&["backup", "restore", "--from", &url]).expect(exit::OK);
    let _ = all.saying(&["warning: skipped notes:"]);
    for (cli, table) in [(&cli, "copy"), (&cli, "open"), (&abroad, "notes"), (&abroad, "open")] {
        ensure!(read(cli, table).as_deref() == Some("v"), "table {table}");
    }
    Ok(())
}
