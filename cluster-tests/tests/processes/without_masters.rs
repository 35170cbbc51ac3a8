//! Tablet servers that restart while no master runs.

use anyhow::{Context as _, Result};
use ebla_client::internal::ReadPositions;
use ebla_client::{Bytes, Client, Hlc};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Node, eventually};
use ebla_tiers::DEADLINE;
use std::fs;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

/// Starts a server again, and waits until it listens.
fn start(server: &mut Node) -> Result<()> {
    server.start()?;
    eventually("the server listens", DEADLINE, || TcpStream::connect(&server.address).is_ok()).map(drop)
}

/// Runs a command that may have to wait for a server that starts.
fn run(cli: &Cli, args: &[&str]) -> serde_json::Value {
    cli.json(&[args, &["--timeout", "2m"]].concat())
}

/// Runs a command that waits for the masters in vain.
fn assert_awaits_masters(cli: &Cli, args: &[&str]) {
    cli.assert_times_out(args, 2, &["start the masters"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_renewal_waits_for_the_server_of_its_lease() -> Result<()> {
    let mut cluster = Cluster::start(1, 1)?;
    let client = cluster.connect(DEADLINE).await?;
    let lease = client.grant_lease(Duration::from_hours(1)).await?;
    cluster.masters[0].process().kill()?;
    cluster.servers[0].process().stop()?;
    let renewal = tokio::spawn(async move { client.renew_lease(lease).await });
    start(&mut cluster.servers[0])?;
    assert_eq!(renewal.await??, Duration::from_hours(1));
    Ok(())
}

#[test]
fn a_sole_copy_serves_everything() -> Result<()> {
    let mut cluster = Cluster::start_as(1, 1, |node| {
        let file = node.data_dir.with_file_name("master.key");
        fs::write(&file, "ab".repeat(32))?;
        node.add_flags(&["--key-file", &file.to_string_lossy()]);
        Ok(())
    })?;
    let _ = cluster.cli().run(&["table", "create", "t", "--encrypt"]).expect(exit::OK);
    let before = run(&cluster.cli(), &["set", "t", "k", "before"]);
    let cli = cluster.servers[0].cli();
    cluster.masters[0].process().kill()?;
    cluster.servers[0].process().stop()?;
    start(&mut cluster.servers[0])?;
    let session = before["session"].as_str().context("a write names its session")?;
    assert_eq!(run(&cli, &["get", "t", "k"])["value"], "before");
    assert_eq!(run(&cli, &["get", "t", "k", "--session", session])["value"], "before");
    run(&cli, &["set", "t", "k", "alone", "--ack", "in-sync"]);

    // These rows are only in the log.
    cluster.servers[0].process().kill()?;
    start(&mut cluster.servers[0])?;
    assert_eq!(run(&cli, &["get", "t", "k", "--bounded", "1ms"])["value"], "alone");
    run(&cli, &["set", "t", "other", "again"]);
    assert_eq!(run(&cli, &["range", "t"]).as_array().map(Vec::len), Some(2));

    cluster.masters[0].start()?;
    cluster.wait_until_serving()?;
    let tablet = run(&cluster.cli(), &["tablet", "list", "t"])[0]["id"].to_string();
    run(&cluster.cli(), &["tablet", "split", &tablet, "--at", "m"]);
    run(&cli, &["set", "t", "k", "after"]);
    assert_eq!(run(&cli, &["get", "t", "other"])["value"], "again");
    Ok(())
}

/// Reads the row `k` as SQL does when an index names it.
fn indexed_get(server: &Node, at: Hlc) -> Result<Bytes> {
    let runtime = tokio::runtime::Runtime::new()?;
    let client = runtime
        .block_on(Client::builder().endpoints([server.address.clone()]).timeout(DEADLINE).connect())?;
    let cell = runtime.block_on(ReadPositions::default().get(&client, "t", &Bytes::from_static(b"k"), at))?;
    Ok(cell.context("the row exists")?.value.into_bytes())
}

#[test]
fn every_copy_serves_the_past_and_nothing_else() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    let first = run(&cli, &["set", "t", "k", "first", "--ack", "copies=3"])["ts"].clone();
    let first = first.as_str().map_or_else(|| first.to_string(), str::to_owned);
    run(&cli, &["set", "t", "k", "second", "--ack", "copies=3"]);
    // A copy knows the write to be safe when it has a later one, because Q travels with the entries.
    run(&cli, &["set", "t", "later", "v", "--ack", "copies=3"]);
    cluster.masters[0].process().kill()?;
    cluster.servers.iter_mut().try_for_each(|server| server.process().stop())?;
    for server in &mut cluster.servers {
        start(server)?;
        let cli = server.cli();
        assert_eq!(run(&cli, &["get", "t", "k", "--at", &first])["value"], "first");
        assert_eq!(run(&cli, &["get", "t", "k", "--bounded", "1h"])["value"], "second");
        assert_eq!(indexed_get(server, Hlc(first.parse()?))?, "first");
        server.process().kill()?;
    }
    cluster.servers.iter_mut().try_for_each(start)?;
    for server in &cluster.servers {
        run(&server.cli(), &["get", "t", "k", "--at", &first]);
    }
    let cli = cluster.servers[0].cli();
    assert_eq!(run(&cli, &["range", "t", "--at", &first])[0]["value"], "first");
    std::thread::scope(|scope| {
        scope.spawn(|| assert_awaits_masters(&cli, &["get", "t", "k"]));
        scope.spawn(|| assert_awaits_masters(&cli, &["range", "t"]));
        scope.spawn(|| assert_awaits_masters(&cli, &["set", "t", "k", "third"]));
    });
    assert_awaits_masters(&cli, &["get", "t", "k", "--bounded", "1ms"]);

    cluster.masters[0].start()?;
    run(&cli, &["set", "t", "k", "third", "--ack", "copies=3"]);
    Ok(())
}

#[test]
fn a_copy_of_a_directory_takes_no_writes() -> Result<()> {
    let mut cluster = Cluster::start(1, 1)?;
    let _ = cluster.cli().run(&["table", "create", "t"]).expect(exit::OK);
    run(&cluster.cli(), &["set", "t", "k", "v"]);
    cluster.masters[0].process().kill()?;
    let server = &mut cluster.servers[0];
    server.process().stop()?;
    let original = server.data_dir.with_file_name("original");
    fs::rename(&server.data_dir, &original)?;
    assert!(Command::new("cp").arg("-a").arg(&original).arg(&server.data_dir).status()?.success());
    start(server)?;
    assert_eq!(run(&server.cli(), &["get", "t", "k", "--bounded", "1h"])["value"], "v");
    assert_awaits_masters(&server.cli(), &["set", "t", "k", "other"]);
    Ok(())
}

#[test]
fn nothing_is_deleted_by_the_rules_of_the_last_run() -> Result<()> {
    let mut cluster = Cluster::start(1, 1)?;
    let cli = cluster.cli();
    run(&cli, &["table", "create", "audit", "--shape", "wide"]);
    run(&cli, &["family", "create", "audit", "log", "--keep", "versions=1"]);
    run(&cli, &["set", "audit", "k", "first", "--column", "log:a"]);
    cluster.servers[0].process().stop()?;
    run(&cli, &["family", "set", "audit", "log", "--keep", "all"]);
    cluster.masters[0].process().stop()?;
    start(&mut cluster.servers[0])?;
    // By the old rule this write removes the first cell, and so does the next walk for garbage.
    run(&cluster.servers[0].cli(), &["set", "audit", "k", "second", "--column", "log:a"]);
    std::thread::sleep(Duration::from_secs(7));
    cluster.masters[0].start()?;
    eventually("the new rule shows the first cell", DEADLINE, || {
        cli.run(&["get", "audit", "k", "--versions", "2"]).text().contains("first")
    })?;
    Ok(())
}
