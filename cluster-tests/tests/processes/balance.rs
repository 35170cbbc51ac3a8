//! The balancer on real processes: it splits tablets that grew, spreads the parts over all servers, stops
//! when an operator pauses it, and lets a server that was offline lead again.

use anyhow::{Context as _, Result, ensure};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, eventually};
use ebla_tiers::DEADLINE;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::{Duration, Instant};

/// Rounds that follow each other fast: an imbalance counts after 1.2 s.
const FAST: [&str; 2] = ["--balance-interval", "100ms"];

/// Neighbours are merged when they have been idle for 720 rounds, which is an hour by default.
const HOURS_PASS: [&str; 2] = ["--balance-interval", "5ms"];

/// What an hour becomes.
const HOUR: Duration = Duration::from_millis(3_600);

/// Puts `count` rows of a kilobyte into table `t`.
fn load(cluster: &Cluster, count: usize) -> Result<()> {
    let mut rows = String::new();
    for number in 0..count {
        writeln!(rows, "{number:05}\tvalue {number} {}", "x".repeat(1_000))?;
    }
    let path = cluster.place.path().join("rows.tsv");
    std::fs::write(&path, rows)?;
    let path = path.to_string_lossy().into_owned();
    let _ = cluster.cli().run(&["load", "t", &path, "--format", "tsv", "--replace"]).expect(exit::OK);
    Ok(())
}

/// How many tablets each server leads.
fn leaders(tablets: &[Json]) -> BTreeMap<u64, usize> {
    let mut leaders = BTreeMap::new();
    for tablet in tablets {
        *leaders.entry(tablet["leader"].as_u64().unwrap_or(0)).or_default() += 1;
    }
    leaders
}

/// Whether all of `servers` lead something, and none of them much more than another: a difference
/// of less than two tablets of the mean size is left, and with small ones that is up to four.
fn is_even(tablets: &[Json], servers: usize) -> bool {
    let leaders = leaders(tablets);
    let (most, least) = (leaders.values().max(), leaders.values().min());
    !leaders.contains_key(&0) && leaders.len() == servers && most <= least.map(|least| least + 4).as_ref()
}

#[test]
fn a_table_that_grows_is_split_and_spread_by_itself() -> Result<()> {
    let cluster = Cluster::start_all_with(1, 3, &FAST, &[])?;
    let cli = cluster.cli();
    let create = ["table", "create", "t", "--replicas", "1", "--split-size", "512KiB"];
    let _ = cli.run(&create).expect(exit::OK);
    load(&cluster, 6_000)?;
    let spread = || {
        let tablets = cluster.tablets();
        tablets.len() >= 12 && is_even(&tablets, 3)
    };
    let took =
        eventually("the table is in many tablets on all servers", DEADLINE, spread).with_context(|| {
            format!("{:#?} {}", leaders(&cluster.tablets()), cli.json(&["balancer", "status"]))
        })?;
    println!("{} tablets were spread after {took:?}", cluster.tablets().len());
    let rows = cli.list(&["range", "t"]).context("the table can be read")?;
    ensure!(rows.len() == 6_000, "{} rows", rows.len());
    let in_order = rows.iter().enumerate().all(|(number, row)| row["key"] == format!("{number:05}"));
    ensure!(in_order, "every row once, in order");
    // Every step says why.
    let status = cli.json(&["balancer", "status"]);
    let decisions = status["decisions"].as_array().context("decisions are listed")?;
    ensure!(
        decisions.iter().any(|one| one["kind"] == "split" && one["reason"].to_string().contains("bytes"))
    );
    ensure!(decisions.iter().any(|one| one["kind"] == "move" && one["tablet"].as_u64() > Some(0)));
    let jobs = cli.list(&["job", "list"]).context("jobs are listed")?;
    ensure!(jobs.iter().all(|job| job["by"] == "cluster"), "no operator did anything");
    // Splits may still be under way, and replace the first tablet.
    let why = || {
        let id = cluster.tablets().first()?["id"].to_string();
        let why = cli.run(&["balancer", "why", &id, "-o", "json"]);
        (why.code == exit::OK).then(|| why.json()["findings"].as_array().cloned())?
    };
    let is_small = || why().iter().flatten().any(|one| one.to_string().contains("is split above 524288"));
    eventually("the first tablet is below the limit", DEADLINE, is_small)
        .with_context(|| format!("{:?}", why()))?;
    let _ = cli.run(&["balancer", "why", "99999"]).expect(exit::NOT_FOUND);
    Ok(())
}

#[test]
fn a_pause_holds_over_a_restart_of_the_master() -> Result<()> {
    let mut cluster = Cluster::start_all_with(1, 3, &FAST, &[])?;
    let cli = cluster.cli();
    ensure!(cli.json(&["balancer", "pause"])["paused"] == true);
    cluster.masters[0].kill_and_restart()?;
    cluster.wait_until_serving()?;
    let create = ["table", "create", "t", "--replicas", "1", "--split-size", "64KiB"];
    let _ = cli.run(&create).expect(exit::OK);
    load(&cluster, 500)?;
    let is_seen = || cluster.tablets().iter().any(|tablet| tablet["bytes"].as_u64() > Some(400_000));
    eventually("the masters know its size", DEADLINE, is_seen)?;
    // Nothing must happen in twenty rounds.
    std::thread::sleep(Duration::from_secs(2));
    ensure!(cluster.tablets().len() == 1, "a paused balancer splits nothing");
    let planned = cli.json(&["balancer", "status", "--dry-run"])["planned"].clone();
    ensure!(planned[0]["kind"] == "split" && planned[0]["outcome"].is_null(), "{planned}");
    ensure!(cluster.tablets().len() == 1 && cli.json(&["balancer", "status"])["planned"].is_null());
    let status = cli.json(&["status"]);
    ensure!(status["warnings"].to_string().contains("balancer is paused"), "{status}");
    let id = cluster.tablets()[0]["id"].to_string();
    ensure!(cli.json(&["balancer", "why", &id])["findings"][0].to_string().contains("paused"));
    ensure!(cli.json(&["balancer", "resume"])["paused"] == false);
    eventually("it is split", DEADLINE, || cluster.tablets().len() > 4)?;
    Ok(())
}

#[test]
fn leaders_come_back_to_a_server_that_was_away() -> Result<()> {
    let mut cluster = Cluster::start_all_with(1, 3, &FAST, &[])?;
    let cli = cluster.cli();
    let keys = ["b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
    let splits = keys.iter().flat_map(|key| ["--split-at", key]);
    let create: Vec<&str> = ["table", "create", "t", "--replicas", "3"].into_iter().chain(splits).collect();
    let _ = cli.run(&create).expect(exit::OK);
    eventually("all lead", DEADLINE, || is_even(&cluster.tablets(), 3))?;
    cluster.servers[2].process().kill()?;
    let others_lead = || {
        let leaders = leaders(&cluster.tablets());
        leaders.len() == 2 && !leaders.contains_key(&0)
    };
    eventually("the others lead", DEADLINE, others_lead)?;
    cluster.servers[2].start()?;
    let took = eventually("it leads its share again", DEADLINE, || is_even(&cluster.tablets(), 3))
        .with_context(|| {
            format!("{:#?} {}", leaders(&cluster.tablets()), cli.json(&["balancer", "status"]))
        })?;
    println!("leaders were even again after {took:?}");
    let decisions = cli.json(&["balancer", "status"])["decisions"].to_string();
    ensure!(decisions.contains("hand leadership over"), "{decisions}");
    Ok(())
}

#[test]
fn the_leaders_of_a_split_tablet_are_spread() -> Result<()> {
    let cluster = Cluster::start_all_with(1, 3, &FAST, &[])?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    let id = cluster.first_tablet()?["id"].to_string();
    let _ = cli.run(&["tablet", "split", &id, "--at", "h", "--at", "p"]).expect(exit::OK);
    eventually("each server leads one", DEADLINE, || is_even(&cluster.tablets(), 3))?;
    let decisions = cli.json(&["balancer", "status"])["decisions"].to_string();
    ensure!(decisions.contains("tablets of its table"), "{decisions}");
    Ok(())
}

/// What keeps the first tablet and the next one apart.
fn kept_apart_by(cluster: &Cluster) -> String {
    let tablets = cluster.tablets();
    let why =
        |tablet: &Json| cluster.cli().run(&["balancer", "why", &tablet["id"].to_string(), "-o", "json"]);
    // A split or a merge may have replaced the tablet since.
    let answer = tablets.first().map(why).filter(|answer| answer.code == exit::OK);
    answer.map(|answer| answer.json()["findings"].to_string()).unwrap_or_default()
}

#[test]
fn idle_neighbours_are_merged_but_not_over_what_a_person_drew() -> Result<()> {
    let cluster = Cluster::start_all_with(1, 1, &HOURS_PASS, &[])?;
    let cli = cluster.cli();
    // Rounds that are so short take each report of requests for a wave of them.
    let create =
        ["table", "create", "t", "--split-size", "512KiB", "--split-load", "0", "--split-at", "00750"];
    let _ = cli.run(&create).expect(exit::OK);
    load(&cluster, 1_500)?;
    eventually("both halves are split for their size", DEADLINE, || cluster.tablets().len() >= 4)?;
    // Now all of them are small, and no client uses them.
    let since = Instant::now();
    let _ = cli.run(&["table", "set", "t", "--split-size", "1GiB"]).expect(exit::OK);
    let in_two = || cluster.tablets().len() == 2;
    // A slow machine may see only what comes of it.
    let waits = || kept_apart_by(&cluster).contains("small and idle for") || in_two();
    eventually("the first two wait for their hour", DEADLINE, waits)?;
    eventually("what the cluster cut is one again", DEADLINE, in_two)
        .with_context(|| cli.json(&["balancer", "status"]).to_string())?;
    let took = since.elapsed();
    ensure!(took > HOUR / 2, "it waits for its hour, not for {took:?}");
    let merges = |by: &str| {
        let jobs = cli.list(&["job", "list"]).unwrap_or_default();
        jobs.iter().filter(|job| job["kind"] == "merge" && job["by"] == by).count()
    };
    ensure!(merges("cluster") >= 2 && merges("operator") == 0, "{:?}", cli.list(&["job", "list"]));
    // More than an hour later the boundary of the table's maker still stands, and says why.
    std::thread::sleep(HOUR * 3 / 2);
    let bounds: Vec<Json> = cluster.tablets().iter().map(|tablet| tablet["start"].clone()).collect();
    ensure!(bounds == ["", "00750"], "{bounds:?}");
    let why = kept_apart_by(&cluster);
    ensure!(why.contains("the boundary was set by hand") && why.contains("--auto-merge all"), "{why}");
    let _ = cli.run(&["table", "set", "t", "--auto-merge", "all"]).expect(exit::OK);
    eventually("every boundary goes", DEADLINE, || cluster.tablets().len() == 1)?;
    let rows = cli.list(&["range", "t", "--keys-only"]).context("the table can be read")?;
    ensure!(rows.len() == 1_500, "{} rows", rows.len());
    Ok(())
}
