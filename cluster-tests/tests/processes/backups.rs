//! Backups and restores on real processes: refused requests, processes that die meanwhile, and targets that
//! fail.

use anyhow::{Context as _, Result, ensure};
use ebla_bucket::Bucket;
use ebla_client::{Batch, Client, Hlc, Row, Scan, WriteOptions};
use ebla_cluster_tests::backups::{json, rows, ts_of, url};
use ebla_cluster_tests::cli::{Cli, Output, exit};
use ebla_cluster_tests::cluster::{Cluster, Dev, eventually};
use ebla_cluster_tests::process::Signal;
use ebla_tiers::{DEADLINE, size};
use futures::{StreamExt as _, TryStreamExt as _};
use memchr::memmem;
use serde_json::Value as Json;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use tokio::task::block_in_place;

async fn fill(client: &Client, table: &str, rows: u64) -> Result<()> {
    let options = WriteOptions::default();
    for first in (0..rows).step_by(100) {
        let keys = first..rows.min(first + 100);
        let batch = keys.fold(Batch::new(), |batch, row| {
            batch.set(format!("{:06}-fill", row * 7 % 6_200), format!("value {row}"))
        });
        // A batch lies in one tablet.
        client.write(table, batch, options).await?.committed()?;
    }
    // More than are deleted one by one.
    for part in client.delete_range(table, "005900", "005990", options).await? {
        part.result?.committed()?;
    }
    Ok(())
}

async fn all(client: &Client, table: &str, at: Hlc) -> Result<Vec<Row>> {
    let scan = Scan { at: Some(at), ..Scan::all() };
    client.scan(table, scan)?.try_collect().await.with_context(|| format!("{table} at {}", at.0))
}

/// Two tables are the same at a timestamp, row by row, with the time of each.
async fn check_same(source: (&Client, &str), restored: (&Client, &str), at: Hlc) -> Result<usize> {
    let wanted = all(source.0, source.1, at).await?;
    let found = all(restored.0, restored.1, at).await?;
    let differs = wanted.iter().zip(&found).find(|(wanted, found)| wanted != found);
    ensure!(differs.is_none(), "at {}: {differs:?}", at.0);
    ensure!(wanted.len() == found.len(), "at {}: {} rows, {} restored", at.0, wanted.len(), found.len());
    Ok(found.len())
}

fn text<'a>(record: &'a Json, field: &str) -> Result<&'a str> {
    record[field].as_str().with_context(|| format!("there is no {field} in {record}"))
}

fn wait_for_job(cli: &Cli, job: &Json) -> Result<Json> {
    let id = job.to_string();
    block_in_place(|| {
        eventually("the job has ended", DEADLINE, || {
            let shown = cli.run(&["job", "show", &id, "-o", "json"]);
            shown.code == exit::OK && shown.json()["state"] != "running"
        })
    })?;
    Ok(json(cli, &["job", "show", &id]))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_refused_says_why_and_leaves_nothing() -> Result<()> {
    let objects = tempfile::tempdir()?;
    let bucket = Bucket::start(objects.path())?;
    let dev = Dev::start_in(&bucket.environment(), &["--servers", "2"])?;
    dev.cli().pause_balancer();
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    let _ = block_in_place(|| cli.run(&["table", "create", "t", "--replicas", "2"])).expect(exit::OK);
    fill(&client, "t", 2_000).await?;
    let place = tempfile::tempdir()?;
    let to = url(place.path());
    let run = |args: &[&str]| block_in_place(|| cli.run(args));

    // At this rate it outlasts the deadline.
    let slow = json(&cli, &["backup", "create", "--to", &to, "--rate", "100/s"]);
    let second = run(&["backup", "create", "--to", &to]).expect(exit::FAILED);
    let (id, job) = (text(&slow, "id")?.to_owned(), slow["job"].to_string());
    ensure!(second.stderr.contains(&id), "{} does not name {id}", second.stderr);
    let _ = run(&["job", "cancel", &job]).expect(exit::OK);
    ensure!(wait_for_job(&cli, &slow["job"])?["state"] == "cancelled");
    ensure!(json(&cli, &["backup", "list", "--to", &to]) == Json::Array(Vec::new()));
    let _ = run(&["backup", "restore", "--from", &to, "--id", &id]).expect(exit::NOT_FOUND);
    let left = || files(place.path()).iter().filter(|name| name.contains("data/")).count();
    block_in_place(|| eventually("nothing is left of it", DEADLINE, || left() == 0))?;

    let made = json(&cli, &["backup", "create", "--to", &to, "--wait"]);
    let restore = ["backup", "restore", "--from", &to, "--table", "t"];
    let exists = run(&restore).expect(exit::FAILED);
    ensure!(exists.stderr.contains("exists"), "{}", exists.stderr);
    let log = block_in_place(|| cli.list(&["backup", "log"])).unwrap_or_default();
    let refused: Vec<_> = log.iter().filter(|attempt| attempt["state"] == "failed").collect();
    ensure!(refused.len() == 3 && refused.iter().all(|it| it["url"] == to.as_str()), "{log:?}");

    cancel_restore(&cli, &bucket)?;
    block_in_place(|| {
        eventually("the table is gone", DEADLINE, || run(&["get", "u", "a"]).code == exit::NOT_FOUND)
    })?;

    let restored = json(&cli, &[&restore[..], &["--as", "u"]].concat());
    check_same((&client, "t"), (&client, "u"), ts_of(&made)?).await?;
    ensure!(restored["rows"] == made["rows"], "{restored} of {made}");
    let nowhere = run(&["backup", "create", "--to", "file:///proc/no/such", "--wait"]);
    ensure!(nowhere.code != exit::OK && !nowhere.stderr.is_empty(), "{nowhere}");
    Ok(())
}

/// Restores into `u`, checks that clients cannot use the table meanwhile, and cancels the job.
fn cancel_restore(cli: &Cli, bucket: &Bucket) -> Result<()> {
    let run = |args: &[&str]| block_in_place(|| cli.run(args));
    let from = bucket.url("held");
    let _ = run(&["backup", "create", "--to", &from, "--wait"]).expect(exit::OK);
    // The master checks each file before it creates the table. Later reads are those of the imports.
    let mut checked = BTreeSet::new();
    bucket
        .hold(move |method, uri| method == "GET" && uri.contains(".sst") && !checked.insert(uri.to_owned()));
    let restoring =
        json(cli, &["backup", "restore", "--from", &from, "--table", "t", "--as", "u", "--no-wait"]);
    let is_refusal =
        |output: &Output| output.code == exit::UNAVAILABLE && output.stderr.contains("is being restored");
    let get = ["get", "u", "000007-fill"];
    block_in_place(|| eventually("the table is there", DEADLINE, || is_refusal(&run(&get))))?;
    for args in
        [&get[..], &["set", "u", "a", "b"], &["range", "u"], &["delete-range", "u", "a", "b", "--yes"]]
    {
        let output = run(args);
        ensure!(is_refusal(&output), "{output}");
    }
    let _ = run(&["job", "cancel", &restoring["job"].to_string()]).expect(exit::OK);
    bucket.release();
    ensure!(wait_for_job(cli, &restoring["job"])?["state"] == "cancelled");
    Ok(())
}

/// Names of all files below a directory.
fn files(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => found.extend(files(&entry.path())),
            Ok(_) | Err(_) => found.push(entry.path().to_string_lossy().into_owned()),
        }
    }
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_dies_meanwhile_it_comes_to_its_end() -> Result<()> {
    let mut cluster = Cluster::start(3, 3)?;
    let (cli, client) = (cluster.cli(), cluster.connect(DEADLINE).await?);
    let cuts = ["--split-at", "001000", "--split-at", "002000", "--split-at", "004000"];
    let create = [&["table", "create", "t", "--replicas", "3"][..], &cuts].concat();
    let _ = block_in_place(|| cli.run(&create)).expect(exit::OK);
    fill_wide(&client, "t", rows()).await?;
    let place = tempfile::tempdir()?;
    let to = url(place.path());
    // In proportion to the rows, so that the jobs take as long in each tier.
    let rate = size("5KiB/s", "10KiB/s");
    let begun = json(&cli, &["backup", "create", "--to", &to, "--rate", rate]);
    kill_some(&mut cluster, &cli).await?;
    let done = wait_for_job(&cli, &begun["job"])?;
    ensure!(done["state"] == "done", "{done}");
    let ts = ts_of(&begun)?;

    let args = ["backup", "restore", "--from", &to, "--table", "t", "--as", "u", "--rate", rate, "--no-wait"];
    let begun = json(&cli, &args);
    kill_some(&mut cluster, &cli).await?;
    let done = wait_for_job(&cli, &begun["job"])?;
    ensure!(done["state"] == "done", "{done}");
    let rows = check_same((&client, "t"), (&client, "u"), ts).await?;
    ensure!(rows > 0);
    // Every copy has the rows: the next leader shows them after a power cut.
    cluster.kill_all()?;
    cluster.start_all()?;
    block_in_place(|| cluster.wait_until_whole(3, &[]))?;
    check_same((&client, "t"), (&client, "u"), ts).await?;
    Ok(())
}

#[test]
fn a_server_that_dies_while_the_target_is_probed_is_left_out() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let (cli, place) = (cluster.cli(), tempfile::tempdir()?);
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    cluster.wait_until_whole(3, &[])?;
    cluster.servers[2].process().signal(Signal::Stop)?;
    let begun = json(&cli, &["backup", "create", "--to", &url(place.path())]);
    let has_probe = || place.path().join("probes").read_dir().is_ok_and(|mut probes| probes.next().is_some());
    // On a slow machine the master may have given up the frozen server already.
    let is_done = || cli.json(&["job", "show", &begun["job"].to_string()])["state"] == "done";
    eventually("the master probes the target", DEADLINE, || has_probe() || is_done())?;
    cluster.servers[2].process().kill()?;
    let done = wait_for_job(&cli, &begun["job"])?;
    ensure!(done["state"] == "done", "{done}");
    Ok(())
}

#[test]
fn a_backup_waits_for_a_server_that_restarts_later_than_its_master() -> Result<()> {
    let mut cluster = Cluster::start(1, 1)?;
    let (cli, place) = (Cli::new(&cluster.master_endpoints()), tempfile::tempdir()?);
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    cluster.servers[0].process().signal(Signal::Stop)?;
    let begun = json(&cli, &["backup", "create", "--to", &url(place.path())]);
    cluster.kill_all()?;
    cluster.masters[0].start()?;
    let is_missed = || cli.list(&["server", "list"]).is_some_and(|servers| servers[0]["state"] != "up");
    eventually("the master misses the server", DEADLINE, is_missed)?;
    cluster.servers[0].start()?;
    let done = wait_for_job(&cli, &begun["job"])?;
    ensure!(done["state"] == "done", "{done}");
    Ok(())
}

/// As `fill`, one by one, for tables of several tablets.
async fn fill_wide(client: &Client, table: &str, rows: u64) -> Result<()> {
    let sets = (0..rows).map(|row| async move {
        let key = format!("{:06}-fill", row * 7 % 6_200);
        client.set(table, key, vec![b'v'; 100]).await?.committed()?;
        anyhow::Ok(())
    });
    futures::stream::iter(sets).buffer_unordered(64).try_collect().await
}

/// A server and the leading master die and come back. At full size, another server and the next master follow.
async fn kill_some(cluster: &mut Cluster, cli: &Cli) -> Result<()> {
    for server in [0_usize, 2].into_iter().take(size(1, 2)) {
        // The job is slowed down by its rate, so this is a moment in its midst.
        tokio::time::sleep(Duration::from_millis(700)).await;
        let master = block_in_place(|| leading_master(cluster, cli))?;
        cluster.servers[server].process().kill()?;
        cluster.masters[master].process().kill()?;
        // They stay away for longer than a lease and an election.
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        cluster.servers[server].start()?;
        cluster.masters[master].start()?;
    }
    block_in_place(|| cluster.wait_until_serving())
}

fn leading_master(cluster: &Cluster, cli: &Cli) -> Result<usize> {
    let mut found = None;
    eventually("a master leads", DEADLINE, || {
        let status = cli.run(&["status", "-o", "json"]);
        if status.code != exit::OK {
            return false;
        }
        let status = status.json();
        let masters = status["masters"].as_array().cloned().unwrap_or_default();
        let leading = masters.iter().find(|master| master["leader"] == true);
        let address = leading.and_then(|master| master["address"].as_str().map(str::to_owned));
        found = address.and_then(|address| cluster.masters.iter().position(|node| node.address == address));
        found.is_some()
    })?;
    found.context("a master leads")
}

/// A key for the files of backups, and another one.
const KEYS: [&str; 2] = [
    "0101010101010101010101010101010101010101010101010101010101010101",
    "0202020202020202020202020202020202020202020202020202020202020202",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn encrypted_backups_lie_in_a_bucket_that_fails_now_and_then() -> Result<()> {
    let place = tempfile::tempdir()?;
    let bucket = Bucket::start(place.path())?;
    let mut environment = bucket.environment().to_vec();
    environment.push(("EBLA_BACKUP_KEY", KEYS[0].to_owned()));
    let dev = block_in_place(|| Dev::start_in(&environment, &["--servers", "2"]))?;
    let (cli, client) = (dev.cli(), dev.connect(DEADLINE).await?);
    let _ = block_in_place(|| cli.run(&["table", "create", "t", "--replicas", "2"])).expect(exit::OK);
    fill(&client, "t", 2_000).await?;
    bucket.fail_every(3);
    // Pauses between tries follow from the time for which it may be silent.
    let to = format!("{}&timeout=10s", bucket.url("some/where"));
    let made = json(&cli, &["backup", "create", "--to", &to, "--wait"]);
    let restore = ["backup", "restore", "--from", &to, "--table", "t", "--as", "u"];
    let restored = json(&cli, &restore);
    ensure!(restored["rows"] == made["rows"], "{restored} of {made}");
    check_same((&client, "t"), (&client, "u"), ts_of(&made)?).await?;
    let stored: Vec<Vec<u8>> =
        files(place.path()).iter().filter_map(|file| std::fs::read(file).ok()).collect();
    let shows = |text: &[u8]| stored.iter().any(|file| memmem::find(file, text).is_some());
    ensure!(
        !shows(b"value 1999") && !shows(bucket.environment()[1].1.as_bytes()),
        "a secret lies in the bucket"
    );
    ensure!(shows(br#""min_key":"0000"#) && shows(br#""sealed":"#), "the manifest shows row keys");

    environment.last_mut().context("the key")?.1 = KEYS[1].to_owned();
    let other = block_in_place(|| Dev::start_in(&environment, &["--servers", "2"]))?;
    let refused = block_in_place(|| other.cli().run(&restore)).expect(exit::FAILED);
    ensure!(refused.stderr.contains("key"), "{}", refused.stderr);
    bucket.set_full(true);
    let full = block_in_place(|| cli.run(&["backup", "create", "--to", &to, "--wait"])).expect(exit::FAILED);
    ensure!(!full.stderr.is_empty());
    Ok(())
}
