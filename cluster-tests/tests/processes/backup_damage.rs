//! Damage to backups at their target: `verify` and `restore` report it, and no restored table lacks rows.
//! `prune` removes what a backup that died has left.

use anyhow::{Context as _, Result, ensure};
use ebla_bucket::Bucket;
use ebla_cluster_tests::backups::{fill, url};
use ebla_cluster_tests::cli::{Cli, Output, exit};
use ebla_cluster_tests::cluster::{Dev, eventually};
use ebla_cluster_tests::small_disk::SmallDisk;
use ebla_tiers::DEADLINE;
use serde_json::Value as Json;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

fn create_table(cli: &Cli) {
    let create = ["table", "create", "t", "--replicas", "1", "--split-at", "00200"];
    let _ = cli.run(&create).expect(exit::OK);
}

fn id(made: &Json) -> Result<String> {
    Ok(made["id"].as_str().context("a backup has an id")?.to_owned())
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    let copied = Command::new("cp").arg("-r").arg(from).arg(to).status()?;
    ensure!(copied.success(), "{} cannot be copied", from.display());
    Ok(())
}

/// A chain of two, and a backup of another cluster.
struct Chain {
    dir: PathBuf,
    full: String,
    more: String,
    foreign: String,
}

impl Chain {
    /// A copy, to be harmed.
    fn copy(&self, to: PathBuf) -> Result<Self> {
        copy(&self.dir, &to)?;
        let Self { full, more, foreign, .. } = self;
        Ok(Self { dir: to, full: full.clone(), more: more.clone(), foreign: foreign.clone() })
    }

    fn manifest(&self, backup: &str) -> PathBuf {
        self.dir.join("backups").join(backup).join("manifest.json")
    }

    /// The files of a backup.
    fn data(&self, backup: &str) -> Result<Vec<PathBuf>> {
        let dir = self.dir.join("backups").join(backup).join("data");
        let mut found: Vec<PathBuf> =
            fs::read_dir(dir)?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
        found.sort();
        Ok(found)
    }
}

fn flip(path: &Path, at: usize) -> Result<()> {
    let mut bytes = fs::read(path)?;
    bytes[at] ^= 4;
    Ok(fs::write(path, bytes)?)
}

/// How a test damages a chain, and a word of the error that follows.
type Harm = (&'static str, &'static str, fn(&Chain) -> Result<()>);

const HARMS: [Harm; 9] = [
    ("a missing file", "is missing", |chain| Ok(fs::remove_file(&chain.data(&chain.full)?[0])?)),
    ("a file cut short", "bytes, but had", |chain| {
        let file = &chain.data(&chain.more)?[0];
        let bytes = fs::read(file)?;
        Ok(fs::write(file, &bytes[..bytes.len() - 1])?)
    }),
    ("swapped files", ".sst", |chain| {
        let files = chain.data(&chain.full)?;
        let (one, other) = (fs::read(&files[0])?, fs::read(&files[1])?);
        fs::write(&files[0], other)?;
        Ok(fs::write(&files[1], one)?)
    }),
    ("a flipped bit", "sha256", |chain| flip(&chain.data(&chain.more)?[0], 100)),
    ("a flipped bit in the full backup", "sha256", |chain| flip(&chain.data(&chain.full)?[1], 100)),
    ("a flipped bit in a manifest", "manifest.json", |chain| flip(&chain.manifest(&chain.more), 200)),
    ("a manifest cut short", "cut short", |chain| {
        let bytes = fs::read(chain.manifest(&chain.more))?;
        Ok(fs::write(chain.manifest(&chain.more), &bytes[..bytes.len() / 2])?)
    }),
    ("a manifest of another cluster", "belongs to the backup", |chain| {
        fs::copy(chain.manifest(&chain.foreign), chain.manifest(&chain.full))?;
        Ok(())
    }),
    ("a missing parent", "which is missing", |chain| {
        Ok(fs::remove_dir_all(chain.dir.join("backups").join(&chain.full))?)
    }),
];

#[test]
fn every_harm_ends_verify_and_restore_in_a_clear_error() -> Result<()> {
    let place = tempfile::tempdir()?;
    let dir = place.path().join("whole");
    let to = url(&dir);
    let (cluster, other) = (Dev::start(&["--servers", "1"])?, Dev::start(&["--servers", "1"])?);
    let (cli, elsewhere) = (cluster.node.cli(), other.node.cli());
    let mut ids = Vec::new();
    for cli in [&elsewhere, &cli] {
        create_table(cli);
        fill(cli, "t", 400);
        ids.push(id(&cli.json(&["backup", "create", "--to", &to, "--wait"]))?);
    }
    let [foreign, full] = <[String; 2]>::try_from(ids).map_err(|_| anyhow::anyhow!("two backups"))?;
    fill(&cli, "t", 500);
    let add =
        |parent: &str| cli.run(&["backup", "create", "--to", &to, "--incremental-from", parent, "--wait"]);
    let _ = add(&foreign).expect(exit::FAILED).saying(&["cluster", "make a full one"]);
    let _ = add(&full).expect(exit::OK);
    let listed = cli.json(&["backup", "list", "--to", &to]);
    let more = id(&listed[2])?;
    let chain = Chain { dir, full, more, foreign };
    let _ = cli.run(&["backup", "verify", "--from", &to]).expect(exit::OK);

    for (number, (name, word, harm)) in HARMS.iter().enumerate() {
        let harmed = chain.copy(place.path().join(format!("{number}")))?;
        harm(&harmed).with_context(|| (*name).to_owned())?;
        let from = url(&harmed.dir);
        for verify in [
            &["backup", "verify", "--from", &from][..],
            &["backup", "verify", "--from", &from, "--id", &chain.more],
        ] {
            check_said(name, word, &Cli::offline().run(verify))?;
        }
        if *word == "which is missing" {
            let listed = Cli::offline().json(&["backup", "list", "--to", &from]);
            ensure!(listed[1]["state"] == "parent missing", "{listed}");
        }
        let table = format!("t{number}");
        let restore =
            ["backup", "restore", "--from", &from, "--id", &chain.more, "--table", "t", "--as", &table];
        check_said(name, word, &cli.run(&restore))?;
        let _ = cli.run(&["table", "describe", &table]).expect(exit::NOT_FOUND);
    }
    // One that cannot be read hides no other.
    let hidden = chain.copy(place.path().join("hidden"))?;
    fs::remove_file(hidden.manifest(&chain.more))?;
    fs::create_dir(hidden.manifest(&chain.more))?;
    let from = url(&hidden.dir);
    let listed = Cli::offline().json(&["backup", "list", "--to", &from]);
    let states: Vec<&Json> = listed.as_array().into_iter().flatten().map(|backup| &backup["state"]).collect();
    ensure!(states == ["complete", "complete", "unreadable"], "{listed}");
    let report = Cli::offline().run(&["backup", "verify", "--from", &from, "-o", "json"]);
    ensure!(report.code != exit::OK && report.text().contains("\"unchecked\":[{"), "{report}");
    // What was not harmed can still be had: the oldest of all, in another cluster.
    let from = ["backup", "restore", "--from", &to, "--id", &chain.foreign, "--table", "t", "--as", "theirs"];
    ensure!(cli.json(&from)["rows"] == 400, "a backup of another cluster comes back");
    let newest = cli.json(&["backup", "restore", "--from", &to, "--table", "t", "--as", "ours"]);
    ensure!(newest["rows"] == 500, "{newest}");
    Ok(())
}

#[test]
fn what_is_harmed_takes_no_other_table_along_and_is_not_added_to() -> Result<()> {
    let place = tempfile::tempdir()?;
    let cluster = Dev::start(&["--servers", "1"])?;
    let (cli, to) = (cluster.node.cli(), url(place.path()));
    create_table(&cli);
    fill(&cli, "t", 300);
    let _ = cli.run(&["table", "create", "other", "--replicas", "1"]).expect(exit::OK);
    let _ = cli.run(&["set", "other", "k", "v"]).expect(exit::OK);
    let full = id(&cli.json(&["backup", "create", "--to", &to, "--wait"]))?;
    let dir = place.path().join("backups").join(&full);
    let manifest: Json = serde_json::from_slice(&fs::read(dir.join("manifest.json"))?)?;
    let tables = manifest["manifest"]["tables"].as_array().context("tables")?;
    let of_t = tables.iter().find(|table| table["name"] == "t").context("t")?;
    let file = of_t["parts"][0]["files"][0]["name"].as_str().context("a file")?;
    fs::remove_file(dir.join(file))?;

    let restore = |table: &str, name: &str| {
        cli.run(&["backup", "restore", "--from", &to, "--table", table, "--as", name])
    };
    let _ = restore("t", "u").expect(exit::FAILED).saying(&[file, "is missing"]);
    let _ = restore("other", "another").expect(exit::OK);
    ensure!(cli.json(&["get", "another", "k"])["value"] == "v");
    let add = cli.run(&["backup", "create", "--to", &to, "--incremental-from", &full]);
    let _ = add.expect(exit::FAILED).saying(&[file, "is missing"]);
    Ok(())
}

fn check_said(name: &str, word: &str, output: &Output) -> Result<()> {
    ensure!(output.code == exit::FAILED, "{name}: {output}");
    ensure!(output.stderr.contains(word), "{name}: {word:?} is missing from {output}");
    Ok(())
}

#[test]
fn a_target_that_runs_full_leaves_no_backup() -> Result<()> {
    let place = tempfile::tempdir()?;
    let bucket = Bucket::start(&place.path().join("bucket"))?;
    let cluster = Dev::start_in(&bucket.environment(), &["--servers", "1"])?;
    let cli = cluster.node.cli();
    create_table(&cli);
    fill(&cli, "t", 400);
    let to = bucket.url("full");
    let first = id(&cli.json(&["backup", "create", "--to", &to, "--wait"]))?;
    bucket.set_full(true);
    check_full(&cli, &to)?;
    bucket.set_full(false);
    check_whole(&cli, &to, &first)?;

    // Values that do not compress, more than the target takes.
    let noise =
        |row: u32| (0..1_500_u32).map(|at| format!("{:08x}", mixed(row * 1_500 + at))).collect::<String>();
    let lines: String = (0..400).map(|row| format!("n{row:05}\t{}\n", noise(row))).collect();
    let Some(small) = SmallDisk::mount(place.path().join("small"), "2m")? else { return Ok(()) };
    let to = url(&small.dir);
    let first = id(&cli.json(&["backup", "create", "--to", &to, "--wait"]))?;
    let _ = cli.run_with_input(&["load", "t", "-", "--format", "tsv"], lines.as_bytes()).expect(exit::OK);
    check_full(&cli, &to)?;
    check_whole(&cli, &to, &first)
}

fn mixed(number: u32) -> u32 {
    let mixed = (number ^ (number >> 16)).wrapping_mul(0x45d9_f3b5);
    (mixed ^ (mixed >> 15)).wrapping_mul(0x2c1b_3c6d)
}

fn check_full(cli: &Cli, to: &str) -> Result<()> {
    let full = cli.run(&["backup", "create", "--to", to, "--wait", "-o", "json"]).expect(exit::FAILED);
    ensure!(full.stderr.contains("free some space"), "{full}");
    Ok(())
}

/// The first backup is the only one, and nothing is left of others.
fn check_whole(cli: &Cli, to: &str, first: &str) -> Result<()> {
    let listed = cli.json(&["backup", "list", "--to", to]);
    ensure!(listed.as_array().is_some_and(|all| all.len() == 1) && listed[0]["id"] == first, "{listed}");
    let _ = cli.run(&["backup", "verify", "--from", to]).expect(exit::OK);
    let _ = cli.run(&["backup", "prune", "--to", to, "--yes"]).expect(exit::OK);
    let pruned = cli.json(&["backup", "prune", "--to", to]);
    ensure!(pruned["state"] == "clean" && pruned["kept"] == serde_json::json!([]), "{pruned}");
    let table = format!("again{}", to.len());
    let restored = cli.json(&["backup", "restore", "--from", to, "--table", "t", "--as", &table]);
    ensure!(restored["rows"] == 400, "{restored}");
    Ok(())
}

#[test]
fn a_bucket_that_fails_every_third_request_loses_nothing() -> Result<()> {
    let place = tempfile::tempdir()?;
    let bucket = Bucket::start(place.path())?;
    let cluster = Dev::start_in(&bucket.environment(), &["--servers", "1"])?;
    let cli = cluster.node.cli();
    create_table(&cli);
    fill(&cli, "t", 400);
    bucket.fail_every(3);
    // Pauses between tries follow from the time for which it may be silent.
    let to = format!("{}&timeout=10s", bucket.url("flaky"));
    let made = cli.json(&["backup", "create", "--to", &to, "--wait"]);
    let verified = cli.json(&["backup", "verify", "--from", &to, "--sample", "100%"]);
    let restored = cli.json(&["backup", "restore", "--from", &to, "--table", "t", "--as", "u"]);
    ensure!([&made["rows"], &verified["sampled"], &restored["rows"]].iter().all(|rows| **rows == 400));
    // One that never answers is an error that says so.
    bucket.fail_every(1);
    let failed = cli.run(&["backup", "list", "--to", &to]).expect(exit::UNAVAILABLE);
    let _ = failed.saying(&["check the S3 server"]);
    Ok(())
}

/// Kills a cluster in the middle of a backup.
fn kill_within(cluster: &mut Dev, to: &str, rate: &str, is_within: impl Fn() -> bool) -> Result<Json> {
    let cli = cluster.node.cli();
    let begun = cli.json(&["backup", "create", "--to", to, "--table", "big", "--rate", rate]);
    eventually("something is on its way", DEADLINE, is_within)?;
    cluster.node.process().kill()?;
    Ok(begun)
}

/// The same for a quick backup to a directory, which cannot hold a write. It repeats until a kill comes in time.
fn kill_within_file(cluster: &mut Dev, dir: &Path, is_within: impl Fn() -> bool) -> Result<()> {
    let is_complete = || files(dir).iter().any(|name| name.ends_with("/manifest.json"));
    let until = Instant::now() + DEADLINE;
    loop {
        let begun = kill_within(cluster, &url(dir), "3MiB/s", || is_within() || is_complete())?;
        if is_within() && !is_complete() {
            return Ok(());
        }
        ensure!(Instant::now() < until, "no kill has left an unfinished file");
        restart_and_finish(cluster)?;
        fs::remove_dir_all(dir.join("backups").join(id(&begun)?))?;
    }
}

/// Starts a killed cluster, and waits until its backup has ended.
fn restart_and_finish(cluster: &mut Dev) -> Result<()> {
    cluster.node.start()?;
    cluster.node.wait_for_ready_line()?;
    let cli = cluster.node.cli();
    eventually("the job has ended", DEADLINE, || {
        cli.list(&["backup", "log"]).is_some_and(|all| all.iter().all(|job| job["state"] != "running"))
    })?;
    Ok(())
}

/// A table of 12 MB, which a bucket gets in more than one part.
fn create_big(cli: &Cli) {
    let _ = cli.run(&["table", "create", "big", "--replicas", "1"]).expect(exit::OK);
    let noise =
        |row: u32| (0..12_500_u32).map(|at| format!("{:08x}", mixed(row * 12_500 + at))).collect::<String>();
    let lines: String = (0..120).map(|row| format!("n{row:05}\t{}\n", noise(row))).collect();
    let _ = cli.run_with_input(&["load", "big", "-", "--format", "tsv"], lines.as_bytes()).expect(exit::OK);
}

#[test]
fn what_a_killed_backup_has_left_goes_when_it_is_wanted() -> Result<()> {
    let place = tempfile::tempdir()?;
    let bucket = Bucket::start(&place.path().join("bucket"))?;
    let mut cluster = Dev::start_in(&bucket.environment(), &["--servers", "1"])?;
    let (cli, dir) = (cluster.node.cli(), place.path().join("dir"));
    create_big(&cli);
    let alone = Cli::offline().with_environment(&bucket.environment());
    let unfinished = |dir: &Path| files(dir).iter().filter(|name| name.contains(".unfinished")).count();
    for to in [url(&dir), bucket.url("killed")] {
        let is_bucket = to.starts_with("s3:");
        let within = || if is_bucket { !bucket.open_uploads().is_empty() } else { unfinished(&dir) > 0 };
        // It must last until its cancel. At a much lower rate, files are too small for an upload in parts.
        let begun = kill_within(&mut cluster, &to, "256KiB/s", within)?;
        // The backup may still run: it gave a sign of life a moment ago.
        let kept = alone.run(&["backup", "prune", "--to", &to, "--yes", "-o", "json"]).expect(exit::OK);
        ensure!(kept.json()["state"] == "clean" && kept.json()["kept"][0] == begun["id"], "{kept}");
        ensure!(kept.stderr.contains("--min-age 0s") && within(), "{kept}");

        // Its cluster comes back, makes it no longer, and says so at once.
        cluster.node.start()?;
        cluster.node.wait_for_ready_line()?;
        let _ = cli.run(&["job", "cancel", &begun["job"].to_string()]).expect(exit::OK);
        eventually("its uploads are gone", DEADLINE, || {
            let pruned = cli.run(&["backup", "prune", "--to", &to, "--yes", "-o", "json"]);
            // A server that has not heard of the end yet may leave something once more.
            pruned.code == exit::OK && !within() && pruned.json()["state"] == "clean"
        })?;

        // Another backup dies, and its cluster is down.
        if is_bucket {
            // The upload cannot complete before the kill.
            bucket.hold(|method, uri| method == "POST" && uri.contains("uploadId="));
            kill_within(&mut cluster, &to, "3MiB/s", within)?;
            bucket.release();
        } else {
            kill_within_file(&mut cluster, &dir, within)?;
        }
        let gone = alone.json(&["backup", "prune", "--to", &to, "--min-age", "0s", "--yes"]);
        ensure!(gone["state"] == "removed" && gone["uploads"].as_u64() > Some(0) && !within(), "{gone}");
        ensure!(alone.json(&["backup", "list", "--to", &to]) == serde_json::json!([]));
        // The job continues when its cluster is back: from the beginning, to a good end.
        restart_and_finish(&mut cluster)?;
        let _ = alone.run(&["backup", "verify", "--from", &to]).expect(exit::OK);
    }
    Ok(())
}

/// Names of all files below a directory.
fn files(dir: &Path) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => found.extend(files(&entry.path())),
            Ok(_) | Err(_) => found.push(entry.path().to_string_lossy().into_owned()),
        }
    }
    found
}
