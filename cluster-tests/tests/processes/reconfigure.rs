//! `ebla table set` with other copies, levels and retentions, while clients write.

use anyhow::{Context as _, Result, ensure};
use ebla_client::AckLevel;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::writers::{Writers, check};
use ebla_tiers::DEADLINE;
use serde_json::{Value as Json, json};

/// Replicas, D and default level of a table.
fn guarantees(table: &Json) -> Json {
    json!([table["replicas"], table["min_in_sync"], table["ack"]])
}

fn set(cli: &Cli, table: &str, flags: &[&str]) -> Json {
    cli.json(&[&["table", "set", table], flags].concat())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_grows_and_shrinks_under_load() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "1", "--split-at", "m"]).expect(exit::OK);
    let client = cluster.connect(DEADLINE).await?;
    let writers = Writers::start(&client, [(0, AckLevel::Leader), (1, AckLevel::InSync)]).and_scan(&client);
    let dry = set(&cli, "t", &["--replicas", "3", "--dry-run"]);
    ensure!(guarantees(&dry) == json!([1, 1, "copies=1"]) && dry["job"].is_null(), "{dry}");
    ensure!(guarantees(&dry["plan"]["after"]) == json!([3, 2, "copies=2"]), "{dry}");
    ensure!(dry["plan"]["copies_added"] == 4 && cluster.is_whole(1, &[]), "{dry}");
    let grown = set(&cli, "t", &["--replicas", "3"]);
    ensure!(guarantees(&grown) == json!([3, 2, "copies=2"]) && grown["failures_tolerated"] == 1, "{grown}");
    let job = cli.json(&["job", "show", &grown["job"].to_string()]);
    ensure!(job["kind"] == "reconfigure" && job["state"] == "done", "{job}");
    let mut written = writers.end().await?.models;

    // With D = 1 an election would wait for the server that held the only copy.
    client.set("t", "0-last", "v").await?.committed()?;
    let first = cluster.leader_of(cluster.tablet_ids()[0])?;
    cluster.wait_until_whole(3, &[])?;
    cluster.servers[first].process().kill()?;
    ensure!(client.get("t", "0-last").await?.is_some(), "the write at the default level is lost");
    client.delete("t", "0-last").await?.committed()?;
    cluster.servers[first].start()?;
    cluster.wait_until_whole(3, &[])?;

    let writers = Writers::start(&client, [(2, AckLevel::Leader), (3, AckLevel::InSync)]);
    ensure!(guarantees(&set(&cli, "t", &["--min-in-sync", "3"])) == json!([3, 3, "copies=3"]));
    let shrunk = set(&cli, "t", &["--replicas", "1", "--min-in-sync", "1"]);
    ensure!(guarantees(&shrunk) == json!([1, 1, "copies=1"]), "{shrunk}");
    ensure!(shrunk["plan"]["copies_removed"] == 4, "{shrunk}");
    cluster.wait_until_whole(1, &[])?;
    written.extend(writers.end().await?.models);
    check(&client, &written).await
}

#[test]
fn tables_of_every_kind_and_shape_keep_their_data() -> Result<()> {
    let dev = Dev::with_servers(3)?;
    let cli = dev.cli();
    let kinds: [(&str, [&str; 2], &[&str]); 4] = [
        ("memory", ["--kind", "memory"], &["set", "memory", "k", "4711"]),
        ("crdt", ["--shape", "crdt"], &["set", "crdt", "k", "4711"]),
        ("log", ["--shape", "log"], &["log", "append", "log", "4711"]),
        ("series", ["--shape", "series"], &["series", "write", "series", "s", "4711"]),
    ];
    for (name, flags, write) in kinds {
        let _ =
            cli.run(&[&["table", "create", name, "--replicas", "1"], &flags[..]].concat()).expect(exit::OK);
        let _ = cli.run(write).expect(exit::OK);
        let before = cli.run(&["export", name]).expect(exit::OK).text();
        ensure!(before.contains("4711"), "{name}: {before}");
        for replicas in [3, 1] {
            let changed = set(&cli, name, &["--replicas", &replicas.to_string()]);
            ensure!(changed["replicas"] == replicas, "{changed}");
            ensure!(cli.run(&["export", name]).expect(exit::OK).text() == before, "{name} with {replicas}");
        }
        let _ = cli.run(write).expect(exit::OK);
    }
    Ok(())
}

#[test]
fn a_job_that_waits_changes_nothing_and_can_be_cancelled() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    let refused = |flags: &[&str], code, words: &[&str]| {
        let _ = cli.run(&[&["table", "set", "t"], flags].concat()).expect(code).saying(words);
    };
    refused(&["--replicas", "4", "--split-load", "7"], exit::FAILED, &["4 tablet servers"]);
    refused(&["--min-in-sync", "1"], exit::USAGE, &["--min-in-sync 2"]);
    refused(&["--ack", "copies=4"], exit::USAGE, &["copies=4"]);
    ensure!(cli.json(&["table", "describe", "t"])["split_load"] != 7, "a refused command changed something");
    let follower = (cluster.leader_of(cluster.tablet_ids()[0])? + 1) % 3;
    cluster.servers[follower].process().kill()?;
    eventually("the copy has left the in-sync set", DEADLINE, || !cluster.has_spare_copies(3))?;
    let begun = set(&cli, "t", &["--min-in-sync", "3", "--no-wait"]);
    ensure!(guarantees(&begun) == json!([3, 2, "copies=2"]), "{begun}");
    ensure!(
        set(&cli, "t", &["--min-in-sync", "3", "--no-wait"])["job"] == begun["job"],
        "a second job began"
    );
    refused(&["--retention", "2h"], exit::FAILED, &["ebla job cancel"]);
    let _ = cli.run(&["set", "t", "k", "v", "--ack", "copies=2"]).expect(exit::OK);
    let id = begun["job"].to_string();
    let job = cli.json(&["job", "show", &id]);
    ensure!(job["state"] == "running" && job["waits_for"].is_string(), "{job}");
    let _ = cli.run(&["job", "cancel", &id]).expect(exit::OK);
    ensure!(guarantees(&set(&cli, "t", &["--retention", "2h"])) == json!([3, 2, "copies=2"]));
    Ok(())
}

/// Garbage floors end with their process, and a new copy has none.
#[test]
fn a_longer_retention_never_answers_from_collected_versions() -> Result<()> {
    let mut cluster = Cluster::start(1, 2)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "1", "--retention", "1s"]).expect(exit::OK);
    let write = |value| cli.json(&["set", "t", "k", value])["ts"].as_str().map(str::to_owned).context("a ts");
    let old = write("old")?;
    write("new")?;
    let read_at = |ts: &str| cli.run(&["get", "t", "k", "--at", ts]);
    eventually("the old version has expired", DEADLINE, || read_at(&old).text().is_empty())?;
    ensure!(set(&cli, "t", &["--retention", "1h"])["retention_ms"] == 3_600_000);
    let is_refused = || drop(read_at(&old).expect(exit::FAILED).saying(&["read at"]));
    // Until the server has recorded the new retention, the oldest readable time follows the old one.
    eventually("the oldest readable time stands", DEADLINE, || read_at(&old).stderr == read_at(&old).stderr)?;
    is_refused();
    let kept = write("kept")?;
    write("newest")?;
    // A lower retention hides versions, but they return if it is taken back.
    set(&cli, "t", &["--retention", "1ms", "--yes"]);
    eventually("the lower retention is in force", DEADLINE, || read_at(&kept).code == exit::FAILED)?;
    set(&cli, "t", &["--retention", "1h"]);
    eventually("the version has returned", DEADLINE, || read_at(&kept).code == exit::OK)?;
    let first = cluster.leader_of(cluster.tablet_ids()[0])?;
    set(&cli, "t", &["--replicas", "2"]);
    cluster.servers[first].kill_and_restart()?;
    let _ = cli.run(&["set", "t", "other", "v", "--timeout", "60s"]).expect(exit::OK);
    for server in [first, 1 - first] {
        cluster.wait_until_whole(2, &[])?;
        cluster.let_lead(cluster.id_of(server)?);
        is_refused();
        ensure!(read_at(&kept).expect(exit::OK).text().trim() == "kept");
    }
    Ok(())
}
