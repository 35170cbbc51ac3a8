//! The embedded library beside the `ebla` binary: each opens the directories of the other, and a directory grows
//! into a cluster.
//!
//! The modules test layers on an embedded database. A test of a layer belongs there unless it needs a command,
//! a worker, several servers or the death of a process.

mod ddl;
mod feeds;
mod files;
mod fixture;
mod schemas;
mod transactions;
mod wide;
mod wide_watch;

use anyhow::{Context as _, Result, ensure};
use ebla_client::{Client, TlsSettings, Value, v1};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, Node, eventually, free_addresses};
use ebla_embedded::{Auth, Database, Error};
use ebla_proto::address::FreePort;
use ebla_tiers::DEADLINE;
use std::fs;
use std::path::Path;

async fn fill(client: &Client) -> Result<()> {
    client
        .admin()
        .create_table(v1::CreateTableRequest { name: "t".to_owned(), ..Default::default() })
        .await?;
    client.set("t", "k", "embedded").await?.committed()?;
    Ok(())
}

async fn expect(client: &Client, value: &'static str) -> Result<()> {
    let found = client.get("t", "k").await?.map(|cell| cell.value);
    ensure!(found == Some(Value::Bytes(value.into())), "{found:?} instead of {value}");
    Ok(())
}

/// Reserves two neighbouring ports, and returns the address of the first.
fn neighbouring_ports() -> Result<String> {
    loop {
        let first = FreePort::find()?;
        if let Ok(second) = FreePort::at(first.address().port() + 1) {
            return Ok([first, second].map(FreePort::keep)[0].to_string());
        }
    }
}

fn text(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_library_and_ebla_dev_take_turns_on_one_directory() -> Result<()> {
    let place = tempfile::tempdir()?;
    let mut dev = Node::dev(place.path(), &free_addresses(1)[0], &[]);
    let db = Database::builder(&dev.data_dir).open().await?;
    fill(&db.client()).await?;
    ensure!(!dev.start()?.wait(DEADLINE)?.success() && dev.process().log_text().contains("in use"));
    ensure!(!dev.data_dir.join("dev.json").exists(), "a refused start has fixed its flags");
    db.close().await?;

    dev.start()?;
    dev.wait_for_ready_line()?;
    let refused = Database::builder(&dev.data_dir).open().await;
    ensure!(matches!(refused, Err(Error::InUse(_))), "{refused:?}");
    ensure!(dev.cli().json(&["get", "t", "k"])["value"] == "embedded");
    ensure!(dev.cli().list(&["server", "list"]).context("servers")?.len() == 1);
    let _ = dev.cli().run(&["set", "t", "k", "dev"]).expect(exit::OK);
    dev.process().kill()?;

    let db = Database::builder(&dev.data_dir).open().await?;
    expect(&db.client(), "dev").await?;
    Ok(db.close().await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_library_opens_all_roles_of_a_directory_of_ebla_dev() -> Result<()> {
    let mut dev = Dev::start(&["--masters", "3"])?;
    for command in [&["table", "create", "t", "--ack", "copies=2"][..], &["set", "t", "k", "dev"]] {
        let _ = dev.node.cli().run(command).expect(exit::OK);
    }
    dev.node.process().stop()?;
    let log = dev.node.process().log_text();
    ensure!(!log.contains("leaderships"), "servers that stop together transfer nothing: {log}");
    let db = Database::builder(&dev.node.data_dir).open().await?;
    expect(&db.client(), "dev").await?;
    db.client().set("t", "k", "embedded").await?.committed()?;
    db.close().await?;
    dev.node.start()?;
    dev.node.wait_for_ready_line()?;
    ensure!(dev.node.cli().json(&["get", "t", "k"])["value"] == "embedded");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_grows_into_a_cluster() -> Result<()> {
    let place = tempfile::tempdir()?;
    let db = Database::builder(place.path()).open().await?;
    fill(&db.client()).await?;
    db.close().await?;

    let addresses = free_addresses(5);
    let (master, second) = (&addresses[0], &addresses[4]);
    let masters = vec![
        Node::master(place.path(), 1, master, &format!("1={master}")),
        Node::joining_master(place.path(), "master-2", second, master),
    ];
    let server =
        |number: usize| Node::server(place.path(), &format!("server-{number}"), &addresses[number], master);
    let mut cluster = Cluster { masters, servers: (1..=3).map(server).collect(), place };
    cluster.start_all()?;
    let cli = cluster.cli();
    let grown = cli.json(&["table", "set", "t", "--replicas", "3", "--ack", "copies=2"]);
    ensure!(grown["replicas"] == 3, "{grown}");
    let _ = cli.run(&["masters", "add", second]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    cluster.servers[0].process().kill()?;
    eventually("another server has the row", DEADLINE, || cli.run(&["get", "t", "k"]).code == exit::OK)?;
    ensure!(cli.json(&["get", "t", "k"])["value"] == "embedded");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_processes_reach_a_database_that_listens() -> Result<()> {
    let place = tempfile::tempdir()?;
    let (dir, certificates, key) =
        (place.path().join("data"), place.path().join("tls"), place.path().join("key"));
    let init = ["cert", "init", "--out", &text(&certificates), "--node", "127.0.0.1"];
    let _ = Cli::offline().run(&init).expect(exit::OK);
    fs::write(&key, "1f".repeat(32))?;
    let file = |name| certificates.join(name);
    let tls =
        TlsSettings::new(file("ca.crt")).certificate(file("node-127.0.0.1.crt"), file("node-127.0.0.1.key"));
    let builder = Database::builder(&dir).tls(tls).auth(Auth::Required).key_file(&key);
    let db = builder.clone().listen(neighbouring_ports()?).open().await?;

    let plain = Cli::new(db.endpoint().context("an endpoint")?);
    let stranger = plain.clone().with_environment(&[("EBLA_TLS_CA", text(&file("ca.crt")))]);
    let cli =
        stranger.clone().with_environment(&[("EBLA_TOKEN", fs::read_to_string(dir.join("admin.token"))?)]);
    for (cli, words) in [(plain, "--tls-ca"), (stranger, "token")] {
        let refused = cli.run(&["table", "list"]);
        ensure!(refused.code != exit::OK && refused.stderr.contains(words), "{refused}");
    }
    let _ = cli.run(&["table", "create", "t", "--encrypt"]).expect(exit::OK);
    let _ = cli.run(&["set", "t", "k", "outside"]).expect(exit::OK);
    expect(&db.client(), "outside").await?;

    // A client of another process that stays connected holds up neither the close nor the next start.
    let watch = cli.spawn(&["watch", "t"])?;
    let _ = cli.run(&["set", "t", "k", "watched"]).expect(exit::OK);
    db.close().await?;
    let db = fixture::reopen(builder).await?;
    expect(&db.client(), "watched").await?;
    drop(watch);
    Ok(db.close().await?)
}
