//! Processes are killed and restarted, one by one and all at once, with and without load:
//! every acknowledged row is found again and every add counts once or is in the loss ledger.

use anyhow::{Result, ensure};
use bytes::Bytes;
use ebla_client::{Client, Outcome, Scan, Value};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, Node, eventually};
use ebla_cluster_tests::process::kills;
use ebla_cluster_tests::writers::{Progress, pace};
use ebla_tiers::{DEADLINE, size};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Rows of one file that is loaded.
fn rows_per_load() -> u64 {
    size(1_000, 10_000)
}

/// Files that are loaded in all. `make chaos` loads more.
const FILES: u64 = 3;

/// Tasks that add to counters, and counters.
const ADDERS: usize = 16;
const COUNTERS: u64 = 5;

fn files() -> u64 {
    let rows: Option<u64> = std::env::var("ROWS").ok().and_then(|rows| rows.parse().ok());
    rows.map_or(FILES, |rows| rows.div_ceil(rows_per_load()).max(FILES))
}

fn rows() -> u64 {
    files() * rows_per_load()
}

/// Which of three masters and three servers die one by one: at least one of each role.
fn victims() -> impl Iterator<Item = usize> {
    (0..6).step_by(size(3, 1))
}

fn key(number: u64) -> String {
    format!("row-{number:08}")
}

fn value(number: u64) -> String {
    format!("value of {number}, {}", "x".repeat((number % 90) as usize))
}

/// A slow restart causes a failover, which may drop what only the leader has acknowledged. `flag` prevents that.
fn create_table(cli: &Cli, flag: &str) {
    let splits = [1, 2, 3, 4, 5].map(|part| key(part * rows() / 6));
    let mut args = vec!["table", "create", "rows", flag];
    splits.iter().for_each(|split| args.extend(["--split-at", split]));
    let _ = cli.run(&args).expect(exit::OK);
}

/// Loads file `number`; true when every row of it was acknowledged.
fn load(cli: &Cli, number: u64) -> bool {
    let mut text = String::new();
    // Spread over all tablets: neighbours come in different files.
    let files = files();
    for row in 0..rows_per_load() {
        let row = row * files + number % files;
        writeln!(text, "{}\t{}", key(row), value(row)).expect("a string takes everything");
    }
    let loaded = cli.run_with_input(&["load", "rows", "-", "--format", "tsv", "--replace"], text.as_bytes());
    assert!([exit::OK, exit::FAILED, exit::UNAVAILABLE].contains(&loaded.code), "{loaded}");
    loaded.code == exit::OK
}

/// Every row there is must be right; gives how many there are.
fn check_rows(cli: &Cli) -> u64 {
    let rows = cli.run(&["range", "rows", "-o", "jsonl"]).expect(exit::OK).json_lines();
    for row in &rows {
        let found = row["key"].as_str().and_then(|key| key.strip_prefix("row-"));
        let number: u64 = found.and_then(|digits| digits.parse().ok()).expect("only our keys are there");
        assert_eq!(row["value"], value(number), "row {number}");
    }
    let mut keys: Vec<_> = rows.iter().map(|row| row["key"].as_str()).collect();
    keys.dedup();
    assert_eq!(keys.len(), rows.len(), "no row comes twice");
    assert!(keys.is_sorted(), "rows come in order");
    rows.len() as u64
}

#[test]
fn rows_outlive_every_process() -> Result<()> {
    let mut cluster = Cluster::start(3, 3)?;
    let cli = cluster.cli();
    create_table(&cli, "--ack=copies=2");
    for file in 0..files() {
        assert!(load(&cli, file), "a load without faults succeeds");
    }
    assert_eq!(check_rows(&cli), rows());
    for node in victims() {
        cluster.nodes().nth(node).expect("there are six").kill_and_restart()?;
        cluster.wait_until_serving()?;
        assert_eq!(cli.json(&["range", "rows", "--count"])["count"], rows(), "after node {node} was killed");
    }
    cluster.kill_all()?;
    cluster.start_all()?;
    assert_eq!(check_rows(&cli), rows());
    for node in cluster.nodes() {
        node.process().stop()?;
    }
    cluster.start_all()?;
    assert_eq!(check_rows(&cli), rows());
    Ok(())
}

/// Nothing but the log holds the rows: every restart replays all of it.
#[test]
fn rows_that_were_never_flushed_outlive_every_process() -> Result<()> {
    let mut cluster = Cluster::start_with(1, 3, &["--flush-interval", "off"])?;
    let cli = cluster.cli();
    create_table(&cli, "--replicas=1");
    for file in 0..size(2_u64, 3) {
        assert!(load(&cli, file), "a load without faults succeeds");
        cluster.kill_all()?;
        cluster.start_all()?;
        assert_eq!(check_rows(&cli), (file + 1) * rows_per_load());
    }
    Ok(())
}

#[test]
fn rows_loaded_while_processes_die_are_found() -> Result<()> {
    let mut cluster = Cluster::start(3, 3)?;
    let cli = cluster.cli();
    create_table(&cli, "--ack=copies=2");
    let done = Arc::new(AtomicBool::new(false));
    let loader = thread::spawn({
        let (cli, done) = (cli.clone(), done.clone());
        move || {
            let mut loaded = BTreeMap::new();
            for file in (0..files()).cycle() {
                if done.load(Ordering::Relaxed) && loaded.len() as u64 == files() {
                    break;
                }
                *loaded.entry(file).or_insert(false) |= load(&cli, file);
            }
            loaded
        }
    });
    for node in victims() {
        // The pause is not tied to the loader, so that a process dies at any moment of a load.
        thread::sleep(Duration::from_millis(700));
        cluster.nodes().nth(node).expect("there are six").kill_and_restart()?;
        cluster.wait_until_serving()?;
    }
    thread::sleep(Duration::from_millis(300));
    cluster.kill_all()?;
    cluster.start_all()?;
    done.store(true, Ordering::Relaxed);
    let loaded = loader.join().expect("the loader does not panic");
    let acknowledged = loaded.values().filter(|acknowledged| **acknowledged).count() as u64 * rows_per_load();
    ensure!(acknowledged > 0, "no load succeeded at all");
    assert!(check_rows(&cli) >= acknowledged);
    for (file, _) in loaded.iter().filter(|(_, acknowledged)| **acknowledged) {
        let last = key((rows_per_load() - 1) * files() + file);
        let _ = cli.run(&["get", "rows", &last]).expect(exit::OK);
    }
    Ok(())
}

/// What one adder knows of its own adds, per counter.
#[derive(Default)]
struct Adds {
    committed: BTreeMap<u64, i64>,
    unknown: BTreeMap<u64, i64>,
}

async fn add_until(client: Client, stop: Arc<AtomicBool>, committed: Progress) -> Adds {
    let mut adds = Adds::default();
    for round in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        pace(Duration::from_millis(20)).await;
        let counter = round % COUNTERS;
        // An error is definite: nothing was written.
        match client.add("counters", counter_key(counter), 1).await {
            Ok(Outcome::Committed(_)) => {
                committed.note();
                *adds.committed.entry(counter).or_default() += 1;
            }
            Ok(Outcome::Unknown(ticket)) => match resolve(&client, &ticket).await {
                Some(true) => *adds.committed.entry(counter).or_default() += 1,
                Some(false) => {}
                None => *adds.unknown.entry(counter).or_default() += 1,
            },
            Ok(Outcome::Reverted) => {}
            Err(error) => {
                assert!(error.is_definite(), "an error must be definite: {error}");
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    }
    adds
}

/// Whether the write of `ticket` stands; none when the cluster cannot tell.
async fn resolve(client: &Client, ticket: &ebla_client::Ticket) -> Option<bool> {
    let began = Instant::now();
    while began.elapsed() < DEADLINE {
        match client.outcome(ticket).await {
            Ok(Outcome::Committed(_)) => return Some(true),
            Ok(Outcome::Reverted) => return Some(false),
            Ok(Outcome::Unknown(_)) | Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
    None
}

fn counter_key(counter: u64) -> Bytes {
    format!("counter-{counter}").into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counters_count_each_add_once() -> Result<()> {
    let mut cluster = Cluster::start(1, 3)?;
    let splits = ["--split-at", "counter-1", "--split-at", "counter-3"];
    let _ = cluster.cli().run(&[&["table", "create", "counters"], &splits[..]].concat()).expect(exit::OK);
    let client = cluster.connect(DEADLINE).await?.with_timeout(Duration::from_secs(5));
    let (stop, committed) = (Arc::new(AtomicBool::new(false)), Progress::default());
    let adders: Vec<_> = (0..ADDERS)
        .map(|_| tokio::spawn(add_until(client.clone(), stop.clone(), committed.clone())))
        .collect();
    let progress = committed.clone();
    let kill_some = move || -> Result<Cluster> {
        for round in 0..size(2, 2 * kills()) {
            progress.wait_for(600, || false)?;
            cluster.servers[round % 3].process().kill()?;
            if round % 4 == 1 {
                // Long enough for a failover.
                thread::sleep(Duration::from_secs(3));
            }
            cluster.servers[round % 3].start()?;
            cluster.wait_until_serving()?;
        }
        cluster.servers.iter_mut().try_for_each(Node::kill_and_restart)?;
        cluster.wait_until_serving()?;
        Ok(cluster)
    };
    let cluster = tokio::task::spawn_blocking(kill_some).await??;
    stop.store(true, Ordering::Relaxed);
    let adds: Vec<Adds> = join_all(adders).await.into_iter().collect::<Result<_, _>>()?;
    ensure!(committed.count() > 1_000, "too few adds to prove anything");
    let client = cluster.connect(DEADLINE).await?;
    let mut missing = 0;
    for counter in 0..COUNTERS {
        let sum = |of: fn(&Adds) -> &BTreeMap<u64, i64>| -> i64 {
            adds.iter().filter_map(|adds| of(adds).get(&counter)).sum()
        };
        let (committed, unknown) = (sum(|adds| &adds.committed), sum(|adds| &adds.unknown));
        let cell = client.get("counters", counter_key(counter)).await?.expect("the counter exists");
        let Value::Counter(found) = cell.value else { panic!("counter {counter} is no counter") };
        assert_eq!(unknown, 0, "with every server back, each outcome can be told");
        assert!(found <= committed, "counter {counter} is {found}, but only {committed} adds stand");
        missing += committed - found;
    }
    let in_ledger = || {
        let records = cluster.cli().list(&["lost", "list"]).unwrap_or_default();
        records.iter().filter_map(|record| record["writes"].as_i64()).sum::<i64>()
    };
    println!("failovers dropped {missing} adds");
    eventually("the ledger has the dropped adds", DEADLINE, || in_ledger() >= missing)?;
    assert_eq!(client.count("counters", Scan::all()).await?.count, COUNTERS);
    drop(cluster);
    Ok(())
}
