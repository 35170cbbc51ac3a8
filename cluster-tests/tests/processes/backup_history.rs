//! A complete backup is each table at its timestamp, whatever happens to definitions, copies and other tables.

use anyhow::{Context as _, Result};
use ebla_client::internal::AsInternal as _;
use ebla_client::{Client, Reason};
use ebla_cluster_tests::backups::url;
use ebla_cluster_tests::cli::{Cli, Output, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::small_disk::SmallDisk;
use ebla_kernel::definition::{Definition, READ_ONLY, TABLE};
use ebla_proto::v1::route_service_client::RouteServiceClient;
use ebla_proto::v1::{DefineRequest, GetRoutesRequest, ReadChangesRequest};
use ebla_tiers::DEADLINE;
use serde_json::{Value as Json, json};
use std::cell::RefCell;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

fn attempt(cli: &Cli, line: &str) -> Output {
    cli.run(&line.split(' ').chain(["-o", "json"]).collect::<Vec<_>>())
}

fn run(cli: &Cli, line: &str) -> Json {
    attempt(cli, line).expect(exit::OK).json()
}

fn succeeds(cli: &Cli, line: &str) -> Result<()> {
    eventually(line, DEADLINE, || attempt(cli, line).code == exit::OK).map(drop)
}

fn text(json: &Json) -> &str {
    json.as_str().unwrap_or_default()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Takes an incremental backup, and names the tables that it has in full.
fn add_to(cli: &Cli, to: &str, parent: &mut Json) -> Vec<String> {
    *parent = run(cli, &format!("backup create --to {to} --wait --incremental-from {}", text(&parent["id"])));
    let described = run(cli, &format!("backup describe --to {to} {}", text(&parent["id"])));
    let full = described["tables"].as_array().into_iter().flatten().filter(|table| table["since_ts"] == "0");
    full.map(|table| text(&table["name"]).to_owned()).collect()
}

fn assert_restores(cli: &Cli, from: &str, table: &str) {
    run(cli, &format!("backup restore --from {from} --table {table} --as {table}2 --replicas 1"));
    let rows = |table: &str| cli.run(&["range", table]).expect(exit::OK).text();
    assert_eq!(rows(&format!("{table}2")), rows(table));
}

fn start_with_key(dir: &Path) -> Result<(Dev, String)> {
    let key = dir.join("key").display().to_string();
    fs::write(&key, "07".repeat(32))?;
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600))?;
    Ok((Dev::start(&["--servers", "1", "--key-file", &key])?, key))
}

#[test]
fn later_changes_of_definitions_and_settings_stay_out() -> Result<()> {
    let (dir, mut dev) = (tempfile::tempdir()?, Dev::start(&["--servers", "1"])?);
    let (cli, to) = (dev.cli(), url(dir.path()));
    for line in [
        "table create users --shape wide",
        "family create users mail",
        "set users ada x --column mail:a",
        "table create events --shape log --keep 2d",
    ] {
        run(&cli, line);
    }
    let _ = cli.json(&["sql", "CREATE TABLE staff (id bigint PRIMARY KEY, pay bigint)"]);
    let _ = cli.json(&["sql", "INSERT INTO staff VALUES (1, 70)"]);
    let _ = cli.json(&["sql", "CREATE INDEX by_pay ON staff (pay)"]);
    let settings = |id: &Json| {
        let manifest = fs::read(dir.path().join(format!("backups/{}/manifest.json", text(id))))?;
        anyhow::Ok(serde_json::from_slice::<Json>(&manifest)?["manifest"]["tables"][1]["settings"].take())
    };
    let before = settings(&run(&cli, &format!("backup create --to {to} --wait"))["id"])?;
    let running = run(&cli, &format!("backup create --to {to}"));
    for line in [
        "family drop users mail --yes",
        "table set events --keep 1d --yes",
        "table set events --retention 2h",
    ] {
        run(&cli, line);
    }
    let _ = cli.json(&["sql", "DROP INDEX by_pay"]);
    let _ = cli.json(&["sql", "ALTER TABLE staff DROP COLUMN pay"]);
    run(&cli, &format!("job wait {}", running["job"]));
    eventually("the index has no hidden table", DEADLINE, || {
        !run(&cli, "table list --system").to_string().contains("ebla.feeds.")
    })?;
    dev.node.kill_and_restart()?;
    succeeds(&cli, "range staff")?;
    let past = run(&cli, &format!("backup create --to {to} --wait --at {}", text(&running["ts"])));
    for (name, id) in [("running", &running["id"]), ("past", &past["id"])] {
        for table in ["users", "staff"] {
            run(
                &cli,
                &format!("backup restore --from {to} --id {} --table {table} --as {table}_{name}", text(id)),
            );
        }
        assert_eq!(run(&cli, &format!("get users_{name} ada"))["cells"][0]["value"], "x");
        assert_eq!(cli.json(&["sql", &format!("SELECT * FROM staff_{name}")])["rows"], json!([[1, 70]]));
        assert_eq!(settings(id)?, before);
    }
    Ok(())
}

#[test]
fn a_table_that_lost_writes_is_taken_in_full() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let (cli, to) = (cluster.cli(), url(&cluster.place.path().join("backups")));
    let dead = format!("{} {}", cluster.id_of(0)?, cluster.id_of(1)?);
    run(&cli, "table create t");
    succeeds(&cli, "set t kept old --ack copies=3")?;
    cluster.servers[2].process().kill()?;
    succeeds(&cli, "delete t kept --ack copies=2")?;
    succeeds(&cli, "set t ghost lost --ack copies=2")?;
    let mut last = run(&cli, &format!("backup create --to {to} --wait"));
    for node in &mut cluster.servers[..2] {
        node.process().kill()?;
        fs::remove_dir_all(&node.data_dir)?;
    }
    cluster.servers.iter_mut().try_for_each(|node| node.start().map(drop))?;
    succeeds(&cli, &format!("server declare-dead {dead} --yes"))?;
    succeeds(&cli, "set t later new --ack copies=2")?;
    let before_loss = format!("backup create --to {to} --at {}", text(&last["ts"]));
    assert_eq!(add_to(&cli, &to, &mut last), ["t"]);
    assert!(add_to(&cli, &to, &mut last).is_empty());
    assert_restores(&cli, &to, "t");
    let _ = attempt(&cli, &before_loss).saying(&["may have lost writes"]);
    Ok(())
}

#[test]
fn a_degraded_election_counts_after_later_elections() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let (cli, to) = (cluster.cli(), url(&cluster.place.path().join("backups")));
    run(&cli, "table create d --policy degraded --ack leader");
    run(&cli, "table create s");
    succeeds(&cli, "set d k v --ack copies=3")?;
    let mut last = run(&cli, &format!("backup create --to {to} --wait"));
    cluster.kill_all()?;
    cluster.masters[0].start()?;
    cluster.servers[0].start()?;
    succeeds(&cli, "set d alone v")?;
    cluster.kill_all()?;
    cluster.start_all()?;
    succeeds(&cli, "set d k w --ack copies=2")?;
    assert_eq!(add_to(&cli, &to, &mut last), ["d"]);
    Ok(())
}

#[test]
fn an_accepted_loss_ends_the_chain() -> Result<()> {
    let (dir, mut dev) = (tempfile::tempdir()?, Dev::start(&["--servers", "1"])?);
    let (cli, to) = (dev.cli(), url(dir.path()));
    run(&cli, "table create t");
    run(&cli, "set t ghost v");
    let mut last = run(&cli, &format!("backup create --to {to} --wait"));
    dev.node.process().kill()?;
    fs::remove_dir_all(dev.node.data_dir.join("server-1/oplog"))?;
    dev.node.add_flags(&["--accept-loss"]);
    dev.node.start()?;
    succeeds(&cli, "set t k v")?;
    assert_eq!(add_to(&cli, &to, &mut last), ["t"]);
    assert!(add_to(&cli, &to, &mut last).is_empty());
    assert_restores(&cli, &to, "t");
    Ok(())
}

#[test]
fn a_table_without_its_old_versions_is_taken_in_full() -> Result<()> {
    let (dir, dev) = (tempfile::tempdir()?, Dev::start(&["--servers", "1"])?);
    let (cli, to) = (dev.cli(), url(dir.path()));
    for line in [
        "table create long",
        "table create short --shape files --retention 3s",
        "table create raised --retention 3s --split-at m",
        "set raised a 1",
        "set raised z 1",
    ] {
        run(&cli, line);
    }
    let mut last = run(&cli, &format!("backup create --to {to} --wait"));
    let deleted = run(&cli, "delete raised a");
    eventually("the retention has passed", DEADLINE, || {
        attempt(&cli, &format!("get raised z --at {}", text(&deleted["ts"]))).stderr.contains("older than")
    })?;
    run(&cli, "table set raised --retention 1h");
    assert_eq!(add_to(&cli, &to, &mut last), ["short", "raised"]);
    assert_restores(&cli, &to, "raised");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_holds_only_its_tables() -> Result<()> {
    let (dir, dev) = (tempfile::tempdir()?, Dev::start(&["--servers", "1"])?);
    let (cli, to) = (dev.cli(), url(dir.path()));
    run(&cli, "table create other");
    let held = run(&cli, "table create held --retention 1s");
    run(&cli, &format!("backup schedule set --to {to} --every 1h --table held"));
    let last_id = || run(&cli, "backup schedule list")[0]["last_id"].take();
    eventually("the schedule has a backup", DEADLINE, || last_id().is_string())?;
    let channel = tonic::transport::Endpoint::new(format!("http://{}", dev.node.address))?.connect().await?;
    let map = RouteServiceClient::new(channel).get_routes(GetRoutesRequest::default()).await?.into_inner();
    let holds = map.routes.context("there is a map")?.backup_holds;
    let holds: Vec<_> = holds.iter().map(|hold| (hold.all_tables, &hold.table_ids)).collect();
    assert_eq!(json!(holds), json!([[false, [held["id"]]]]));
    let written = run(&cli, "set held k w");
    eventually("the retention has passed", DEADLINE, || {
        attempt(&cli, &format!("get held k --at {}", text(&written["ts"]))).stderr.contains("older than")
    })?;
    assert_eq!(add_to(&cli, &to, &mut json!({ "id": last_id() })), ["other"]);
    Ok(())
}

#[test]
fn other_copies_export_for_a_server_with_a_full_disk() -> Result<()> {
    let disk = RefCell::new(None);
    let cluster = Cluster::start_as(1, 3, |node| {
        if node.data_dir.ends_with("server-3") {
            node.add_flags(&["--memory", "64MiB"]);
            *disk.borrow_mut() = SmallDisk::mount(node.data_dir.clone(), "192m")?;
        }
        Ok(())
    })?;
    let Some(disk) = disk.take() else { return Ok(()) };
    let (cli, to) = (cluster.cli(), url(&cluster.place.path().join("backups")));
    run(&cli, "table create t --split-at b --split-at c --split-at d");
    succeeds(&cli, "set t a v --ack copies=3")?;
    run(&cli, &format!("server drain {}", cluster.id_of(2)?));
    // The copies stay in sync, with too little space for an export.
    disk.fill_except(14 << 20)?;
    for _ in 0..2 {
        assert_eq!(run(&cli, &format!("backup create --to {to} --wait"))["rows"], 1);
    }
    Ok(())
}

#[test]
fn verify_samples_every_shape_and_finds_files_without_chunks() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (dev, key) = start_with_key(dir.path())?;
    let (cli, to) = (dev.cli(), url(&dir.path().join("target")));
    for (n, flag) in ["", " --encrypt"].into_iter().enumerate() {
        for shape in ["files", "wide", "log", "series"] {
            run(&cli, &format!("table create {shape}{n} --shape {shape}{flag}"));
        }
        for (path, size) in [("a", 600_000), ("b", 600_000), ("c", 5), ("d", 0)] {
            let _ = cli
                .run_with_input(&["file", "put", &format!("files{n}"), path, "-"], &vec![7; size])
                .expect(exit::OK);
        }
        run(&cli, &format!("family create wide{n} f"));
        run(&cli, &format!("set wide{n} k v --column f:q"));
        run(&cli, &format!("log append log{n} m"));
        run(&cli, &format!("series write series{n} cpu 1"));
    }
    run(&cli, "table create cache --kind memory");
    let made = run(&cli, &format!("backup create --to {to} --wait"));
    run(&cli, "file delete files0 a");
    let verified = run(&cli, &format!("backup verify --from {to} --sample 100%"));
    assert_eq!(
        (&verified["sampled"], &verified["buckets_skipped"]),
        (&made["rows"], &json!(["files1"])),
        "{verified}"
    );
    assert!(text(&verified["sample_skipped"]).contains("cache"), "{verified}");

    // A range tombstone hides the chunks of one file, and every checksum is right.
    let path = dir.path().join(format!("target/backups/{}/manifest.json", text(&made["id"])));
    let mut manifest = serde_json::from_slice::<Json>(&fs::read(&path)?)?["manifest"].take();
    let tombstones = json!([{ "from": hex(b"b\0\x04"), "to": hex(b"b\0\x05"), "ts": manifest["ts"] }]);
    for bucket in [0, 4] {
        manifest["tables"][bucket]["parts"][0]["tombstones"] = tombstones.clone();
    }
    let sha256 = hex(ring::digest::digest(&ring::digest::SHA256, manifest.to_string().as_bytes()).as_ref());
    fs::write(path, json!({ "sha256": sha256, "manifest": manifest }).to_string())?;
    let failed =
        attempt(&cli, &format!("backup verify --from {to} --key-file {key}")).expect(exit::FAILED).json();
    let damaged = failed["damaged"].as_array().context("damages are listed")?;
    assert!(
        damaged.len() == 2 && damaged.iter().all(|it| text(&it["error"]).contains("file \"b\"")),
        "{failed}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_rows_need_the_rights_of_a_backup() -> Result<()> {
    let dev = Dev::start_asking()?;
    let cli = dev.cli();
    let table_id = serde_json::from_value(run(&cli, "table create s --shape series")["id"].take())?;
    run(&cli, "table create t");
    let upto_ts = text(&run(&cli, "set t k v")["ts"]).parse()?;
    let (table, from, to) = ("s".into(), "a".into(), "b".into());
    let request = ReadChangesRequest { table, table_id, from, to, upto_ts, ..Default::default() };
    let denied = Some(Reason::PermissionDenied);
    for (name, read, other, refusal) in [
        ("part", "read s/a", "operate", denied),
        ("user", "read s", "write s", denied),
        ("both", "read s", "operate", None),
    ] {
        let token = cli.json(&["token", "create", name, "--allow", read, "--allow", other]);
        let client = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE);
        let read =
            client.token(text(&token["secret"])).connect().await?.internal().read_changes(&request).await;
        assert_eq!(read.err().map(|error| error.reason()), refusal, "{name}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_that_was_being_deleted_is_writable_after_a_restore() -> Result<()> {
    let (dir, dev) = (tempfile::tempdir()?, Dev::start(&["--servers", "1"])?);
    let (cli, to) = (dev.cli(), url(dir.path()));
    run(&cli, "table create b --shape files");
    let client = Client::builder().endpoints([&dev.node.address]).timeout(DEADLINE).connect().await?;
    let definition = Some(ebla_proto::definition::to_wire(&Definition::new(TABLE, READ_ONLY, "closed")));
    client.admin().define(DefineRequest { table: "b".into(), definition, remove: false }).await?;
    run(&cli, &format!("backup create --to {to} --wait"));
    run(&cli, &format!("backup restore --from {to} --table b --as c"));
    let _ = cli.run_with_input(&["file", "put", "c", "a", "-"], b"x").expect(exit::OK);
    Ok(())
}

#[test]
fn a_protected_table_keeps_its_keys() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (dev, _) = start_with_key(dir.path())?;
    let (cli, to) = (dev.cli(), url(&dir.path().join("target")));
    for line in [
        "table create t --encrypt",
        "set t k v",
        "table protect t",
        &format!("backup create --to {to} --wait"),
    ] {
        run(&cli, line);
    }
    let _ = attempt(&cli, "table destroy-key t --yes").expect(exit::FAILED).saying(&["unprotect"]);
    assert_restores(&cli, &to, "t");
    run(&cli, "table unprotect t");
    run(&cli, "table destroy-key t --yes");
    Ok(())
}
