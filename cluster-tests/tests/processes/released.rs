//! What earlier releases wrote: this version opens their directories and backups and finds everything in them.
//! It keeps what the latest one has promised. `released/make.py` writes a folder for each release.
//!
//! `make test` opens both directories and a backup of every release. `make chaos` runs every test on every release.
//!
//! | File | Holds |
//! |---|---|
//! | `set.rs` | the folder of a release, and clusters on it |
//! | `contents.rs` | comparisons of rows, logs, series and tokens |
//! | `layers.rs` | wide rows, schemas, SQL, search and an offline replica |
//! | `relations.rs` | constraints, sequences, types, transactions and Redis keys |
//! | `files.rs` | files and unfinished uploads |
//! | `interface.rs` | commands, flags, exit codes, JSON fields and HTTP routes |
//! | `protos.rs` | gRPC calls, and messages on the wire |
//! | `examples.rs` | the Rust examples of the manual |

mod contents;
mod examples;
mod files;
mod interface;
mod layers;
mod protos;
mod relations;
mod set;

use anyhow::{Context as _, Result, ensure};
use contents::{compare_answers, compare_crdt, compare_rows, compare_tokens, consume};
use ebla_client::{Action, Client, v1};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Dev, free_addresses};
use ebla_kernel::definition::{Definition, PENDING, TABLE};
use ebla_kernel::meta::ClusterVersion;
use ebla_kernel::op::Op;
use ebla_proto::convert::op_to_wire;
use ebla_proto::definition::to_wire;
use ebla_tiers::DEADLINE;
use prost::Message as _;
use set::{Opened, Release, releases, sample, text};
use std::process::Command;

/// Commands that the first releases lacked.
const FEATURES: [&[&str]; 3] = [
    &["token", "create", "new", "--allow", "read"],
    &["table", "create", "zoned", "--leader-zone", "default"],
    &["table", "set", "loud", "--retention", "2h"],
];

/// Writes to what a full set has besides tables of rows.
const WRITES: [&[&str]; 5] = [
    &["log", "append", "queue", "new"],
    &["series", "write", "metrics", "new", "1"],
    &["add", "carts", "visits", "1"],
    &["table", "rotate-key", "secrets"],
    &["set", "secrets", "new", "row"],
];

/// The masters have migrated the directory as far as they must. The last step is the operator's.
fn finalize(cli: &Cli) -> Result<()> {
    let status = cli.json(&["upgrade", "status"]);
    ensure!(status["cluster_version"] == ClusterVersion::OLDEST.0, "{status}");
    let warnings = cli.json(&["status"])["warnings"].to_string();
    ensure!(warnings.contains("ebla upgrade finalize"), "{warnings}");
    let done = cli.json(&["upgrade", "finalize"]);
    ensure!(done["cluster_version"] == status["all_know"], "{done} after {status}");
    Ok(())
}

/// Compares everything that the release left, and changes nothing.
fn compare(release: &Release, cluster: &Opened, state: &str) -> Result<()> {
    let (cli, expected) = (&cluster.cli, &release.expected);
    compare_rows(cli, expected, state)?;
    if release.is_full() {
        compare_answers(cli, &expected["answers"][state])?;
        compare_crdt(cli, expected, state)?;
    }
    if release.has_layers() {
        layers::compare(cli, expected, state)?;
        files::compare(cli)?;
    }
    if let Some(recorded) = release.relations() {
        relations::compare(cli, recorded, state)?;
    }
    // A backup has neither older versions nor tokens.
    if state != "backup" {
        let past = &expected["past"];
        let found =
            cli.json(&["get", text(&past["table"])?, text(&past["key"])?, "--at", text(&past["at"])?]);
        ensure!(found["value"] == past["value"], "an older version is {found}");
        if release.is_full() {
            compare_tokens(cli, expected, state)?;
        }
    }
    Ok(())
}

/// Writes to every kind of table, and finishes what the release has begun.
fn write(release: &Release, cluster: &Opened, state: &str) -> Result<()> {
    let (cli, expected) = (&cluster.cli, &release.expected);
    let _ = cli.run(&["set", "rows", "new", "row"]).expect(exit::OK);
    if state != "backup" {
        let _ = cli.run(&["set", "cache", "new", "row"]).expect(exit::OK);
    }
    if release.is_full() {
        consume(cli, expected, state)?;
        for write in WRITES {
            let _ = cli.run(write).expect(exit::OK);
        }
    }
    if release.has_layers() {
        layers::write(cli)?;
        files::resume_upload(cluster, expected)?;
        // A backup has neither the S3 token nor the device.
        if state != "backup" {
            files::complete_multipart(cluster, &expected["multipart"])?;
            layers::sync_device(cluster)?;
        }
    }
    if let Some(recorded) = release.relations() {
        relations::run(cli, &recorded["writes"])?;
    }
    compare_written(release, cli)
}

fn compare_written(release: &Release, cli: &Cli) -> Result<()> {
    ensure!(cli.json(&["get", "rows", "new"])["value"] == "row", "a new row is lost");
    if release.has_layers() {
        layers::compare_written(cli)?;
        files::compare(cli)?;
    }
    release.relations().map_or(Ok(()), |recorded| relations::compare_written(cli, recorded))
}

fn restore(cluster: &Opened, chain: &str) {
    for command in ["verify", "restore"] {
        let _ = cluster.cli.run(&["backup", command, "--from", &cluster.backups(chain)]).expect(exit::OK);
    }
}

fn for_each(releases: &[Release], test: impl Fn(&Release) -> Result<()>) -> Result<()> {
    releases.iter().try_for_each(|it| {
        // A failed command panics, so an error's context would not name the release.
        println!("{}", it.folder.display());
        test(it)
    })
}

fn upgrade(release: &Release, state: &str) -> Result<()> {
    let mut cluster = release.open(state)?;
    compare(release, &cluster, state).context("before finalize")?;
    finalize(&cluster.cli)?;
    cluster.restart()?;
    compare(&release.finalized(), &cluster, state).context("after finalize")?;
    write(release, &cluster, state)
}

#[test]
fn a_stopped_cluster_of_every_release_upgrades() -> Result<()> {
    for_each(&sample(&["0.3.0", "0.4.0"])?, |release| upgrade(release, "stopped"))
}

#[test]
fn a_killed_cluster_of_every_release_upgrades() -> Result<()> {
    for_each(&releases()?, |release| upgrade(release, "killed"))
}

#[test]
fn a_cluster_of_every_release_takes_writes_before_finalize() -> Result<()> {
    for_each(&sample(&["0.1.0", "0.2.0", "0.4.0", "0.5.0"])?, |release| {
        let cluster = release.open("killed")?;
        write(release, &cluster, "killed").context("before finalize")?;
        for command in FEATURES {
            let _ = cluster.cli.run(command).expect(exit::OK);
        }
        finalize(&cluster.cli)?;
        compare_written(release, &cluster.cli).context("after finalize")
    })
}

#[test]
fn a_cluster_of_every_release_restores_its_backup_before_finalize() -> Result<()> {
    for_each(&sample(&["0.1.0", "0.3.0", "0.4.0", "0.5.0"])?, |release| {
        let cluster = release.open("stopped")?;
        let cli = &cluster.cli;
        if release.has_layers() {
            let _ = cli.run(&["table", "unprotect", "people"]).expect(exit::OK);
        }
        if let Some(recorded) = release.relations() {
            relations::run(cli, &recorded["drops"])?;
        }
        for table in contents::lines(cli, &["table", "list"]) {
            let _ = cli
                .run(&["table", "drop", text(&table["name"])?, "--purge", "--force", "--yes"])
                .expect(exit::OK);
        }
        restore(&cluster, "plain");
        compare(release, &cluster, "backup").context("before finalize")?;
        finalize(cli)?;
        compare(&release.finalized(), &cluster, "backup").context("after finalize")
    })
}

#[test]
fn a_migrated_cluster_commits_definitions_with_writes() -> Result<()> {
    let release =
        releases()?.into_iter().find(|it| it.folder.ends_with("0.4.0")).context("no release 0.4.0")?;
    let (mut cluster, postgres) = (release.open("stopped")?, free_addresses(1).remove(0));
    cluster.node.add_flags(&["--postgres", &postgres]);
    cluster.restart()?;
    let (cli, url) = (&cluster.cli, format!("postgresql://{postgres}/ebla"));
    let migrate = |sql: &str| {
        let done =
            Command::new("psql").args(["-X", "-c", sql, &url]).env("PGPASSWORD", &cluster.token).output()?;
        ensure!(done.status.success(), "{sql}: {}", String::from_utf8_lossy(&done.stderr));
        Ok(())
    };
    migrate("CREATE TABLE applied (id int PRIMARY KEY)")?;
    migrate("BEGIN; CREATE TABLE made (id int); INSERT INTO applied VALUES (1); COMMIT")?;
    finalize(cli)?;
    migrate("BEGIN; DROP TABLE made; INSERT INTO applied VALUES (2); COMMIT")?;
    assert_eq!(
        cli.json(&["sql", "SELECT id FROM applied ORDER BY id"])["rows"],
        serde_json::json!([[1], [2]])
    );
    Ok(())
}

/// A worker has died between the definitions and the writes, and the upgrade was finalized since.
#[tokio::test]
async fn a_worker_applies_an_abandoned_redo_record() -> Result<()> {
    const ID: &str = "01900000-0000-7000-8000-000000000000";
    let dev = Dev::start(&[])?;
    let client = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect().await?;
    let table = |name: &str| v1::CreateTableRequest { name: name.to_owned(), ..Default::default() };
    client.admin().create_table(table("ebla.redo").together(0)).await?;
    let v1::Table { name, id: table_id, .. } = client.admin().create_table(table("applied")).await?;
    let write = |table: &str, key: String, value: Vec<u8>, table_id| {
        let action = Action::Set { key: key.into(), value: value.into(), ttl_ms: None };
        let ops = vec![op_to_wire(Op { condition: None, action })];
        let parts = vec![v1::CommitPart { table: table.to_owned(), table_id, ops, ..Default::default() }];
        v1::CommitRequest { parts, ..Default::default() }
    };
    let record = write(&name, "k".into(), "v".into(), table_id).encode_to_vec();
    client.commit(write("ebla.redo", format!("{ID}.0000"), record, 0)).await?.committed()?;
    let set = vec![to_wire(&Definition::new(TABLE, PENDING, ID))];
    let edit = v1::TableEdit { name: name.clone(), table_id, new_name: name, set, remove: Vec::new() };
    client.admin().edit_tables(vec![edit]).await?;
    // A pending table makes this write wait.
    client.set("applied", "later", "v").await?.committed()?;
    ensure!(client.get("applied", "k").await?.is_some());
    Ok(())
}

#[tokio::test]
async fn an_embedded_database_gets_the_newest_version_when_it_opens() -> Result<()> {
    let release = releases()?.into_iter().find(Release::is_first).context("no release 0.1.0")?;
    let place = tempfile::tempdir()?;
    release.unpack("killed", place.path())?;
    let db = ebla_embedded::Database::builder(place.path().join("data")).open().await?;
    let client = db.client();
    assert_eq!(client.admin().status().await?.cluster_version, ClusterVersion::NEWEST.0);
    let past = &release.expected["past"];
    ensure!(client.get(text(&past["table"])?, text(&past["key"])?.to_owned()).await?.is_some());
    Ok(db.close().await?)
}

#[test]
fn backups_of_every_release_restore_all_tables_in_another_cluster() -> Result<()> {
    for_each(&releases()?, |release| {
        let cluster = release.new_cluster()?;
        let has_timeline = release.expected["has_timeline"] == true;
        let small = if has_timeline { "timeline" } else { "plain" };
        restore(&cluster, if release.is_full() { "encrypted" } else { small });
        compare(release, &cluster, "backup")?;
        write(release, &cluster, "backup")
    })
}
