//! Load on real processes: a hot range is split where its requests halve and spread over the
//! servers, a hot key is told and not split, rows that are added at the end are left in one tablet, and so are batches.

use anyhow::{Context as _, Result, ensure};
use ebla_client::{Batch, Client, WriteOptions};
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Cluster, eventually};
use ebla_tiers::{DEADLINE, size};
use futures::future::join_all;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::Value as Json;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Rounds that follow each other fast: a load counts after 0.6 s, an imbalance after 1.2 s. A
/// sample still takes its two windows of ten seconds.
const FAST: [&str; 2] = ["--balance-interval", "100ms"];

/// Rows of a table, and those of them that are hot.
const ROWS: u64 = 2_000;
const HOT_ROWS: u64 = 100;

/// Tasks that ask for each table, and their pause. With many tasks and long pauses, latency hardly lowers the load.
const CALLERS: u64 = 48;
const PAUSE: Duration = Duration::from_millis(48);

/// Pause of one that asks often enough for its server to take samples, and not for a split.
const SAMPLED_PAUSE: Duration = Duration::from_millis(7);

/// What callers ask for.
#[derive(Clone, Copy)]
enum Keys {
    /// Some at the start of the table, each as often.
    HotRange,
    /// One.
    One,
    /// Each time a new one at the end.
    Rising,
    /// Batches with a row at each end of the table.
    Batches,
}

/// A task that asks.
#[derive(Clone, Copy)]
struct Caller {
    keys: Keys,
    number: u64,
    /// After each call.
    pause: Duration,
}

/// Reads and writes until told to stop. Any error ends it.
async fn call(client: Client, caller: Caller, stop: Arc<AtomicBool>) -> Result<u64> {
    static NEXT: AtomicU64 = AtomicU64::new(ROWS);
    let mut random = StdRng::seed_from_u64(caller.number);
    let mut calls = 0;
    // Callers that start together would ask in bursts.
    tokio::time::sleep(caller.pause.mul_f64(random.random_range(0.0..2.0))).await;
    while !stop.load(Ordering::Relaxed) {
        let hot = format!("{:06}", random.random_range(0..HOT_ROWS));
        match caller.keys {
            Keys::HotRange if calls % 8 == 0 => {
                let _ = client.set("range", hot, "again").await.context("a set")?.committed()?;
            }
            Keys::HotRange => drop(client.get("range", hot).await.context("a get")?),
            Keys::One => drop(client.get("key", "000700").await.context("a get")?),
            Keys::Batches => {
                let other = format!("{:06}", ROWS - random.random_range(1..HOT_ROWS));
                for table in ["batches", "memory"] {
                    let batch = Batch::new().set(hot.clone(), "v").set(other.clone(), "v");
                    let _ = client
                        .write(table, batch, WriteOptions::default())
                        .await
                        .context("a batch")?
                        .committed()?;
                }
            }
            Keys::Rising => {
                let key = format!("{:06}", NEXT.fetch_add(1, Ordering::Relaxed));
                let _ = client.set("end", key, "new").await.context("a set")?.committed()?;
            }
        }
        calls += 1;
        // The small tier has half the load, and half the limit.
        tokio::time::sleep(caller.pause * size(2_u32, 1)).await;
    }
    Ok(calls)
}

fn load(cluster: &Cluster, table: &str) -> Result<()> {
    let mut rows = String::new();
    for number in 0..ROWS {
        writeln!(rows, "{number:06}\tvalue {number}")?;
    }
    let path = cluster.place.path().join("rows.tsv");
    std::fs::write(&path, rows)?;
    let path = path.to_string_lossy().into_owned();
    let _ = cluster.cli().run(&["load", table, &path, "--format", "tsv", "--replace"]).expect(exit::OK);
    Ok(())
}

fn tablets(cli: &Cli, table: &str) -> Vec<Json> {
    cli.list(&["tablet", "list", table]).unwrap_or_default()
}

/// Whether the hot rows lie in several tablets, which several servers lead.
fn is_spread(tablets: &[Json]) -> bool {
    let last_hot = format!("{HOT_ROWS:06}");
    let hot: Vec<_> =
        tablets.iter().filter(|tablet| tablet["start"].as_str() < Some(last_hot.as_str())).collect();
    let mut leaders: Vec<_> = hot.iter().filter_map(|tablet| tablet["leader"].as_u64()).collect();
    leaders.sort_unstable();
    leaders.dedup();
    hot.len() >= 2 && leaders.len() >= 2
}

fn why(cli: &Cli, tablet: &Json) -> String {
    let answer = cli.run(&["balancer", "why", &tablet["id"].to_string(), "-o", "json"]);
    if answer.code == exit::OK { answer.json()["findings"].to_string() } else { answer.stderr }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hot_range_is_split_by_load_and_a_hot_key_is_told() -> Result<()> {
    let cluster = Cluster::start_all_with(1, 3, &FAST, &[])?;
    let cli = cluster.cli();
    for table in ["range", "key", "end", "batches"] {
        let create = ["table", "create", table, "--replicas", "1", "--split-load", size("100", "200")];
        let _ = cli.run(&create).expect(exit::OK);
        load(&cluster, table)?;
    }
    let _ = cli
        .run(&["table", "create", "memory", "--kind", "memory", "--replicas", "1", "--split-load", "100"])
        .expect(exit::OK);
    let client = cluster.connect(DEADLINE).await?;
    let stop = Arc::new(AtomicBool::new(false));
    let begin = |caller| tokio::spawn(call(client.clone(), caller, Arc::clone(&stop)));
    let begin_all = |keys| (0..CALLERS).map(move |number| begin(Caller { keys, number, pause: PAUSE }));
    let mut callers: Vec<_> = begin_all(Keys::HotRange).collect();
    // Samples take two windows of time: those of the other tables are there when more callers come.
    let sampled = |keys| begin(Caller { keys, number: CALLERS, pause: SAMPLED_PAUSE });
    callers.extend([Keys::One, Keys::Rising, Keys::Batches].map(sampled));
    let mut watched = tokio::task::block_in_place(|| watch_range(&cli));
    callers.extend([Keys::One, Keys::Rising, Keys::Batches].into_iter().flat_map(begin_all));
    watched = watched.and_then(|()| tokio::task::block_in_place(|| watch_others(&cli)));
    stop.store(true, Ordering::Relaxed);
    let mut calls = 0;
    for ended in join_all(callers).await {
        calls += ended??;
    }
    println!("{calls} calls");
    watched.with_context(|| cli.json(&["balancer", "status"]).to_string())
}

/// While callers ask for the hot range.
fn watch_range(cli: &Cli) -> Result<()> {
    let took =
        eventually("the hot range is split and spread", DEADLINE, || is_spread(&tablets(cli, "range")))?;
    println!("the hot range was split and spread after {took:?}");
    let decisions = cli.json(&["balancer", "status"])["decisions"].to_string();
    ensure!(decisions.contains("by load") && decisions.contains("requests per second"), "{decisions}");
    let inner = &tablets(cli, "range")[1];
    ensure!(inner["boundary"] == "cluster", "{inner}");
    // A further split may replace the tablet at any time.
    let why_second = || tablets(cli, "range").get(1).map(|second| why(cli, second)).unwrap_or_default();
    eventually("the parts stay apart", DEADLINE, || why_second().contains("it is not merged with"))
        .with_context(why_second)?;
    Ok(())
}

/// While others ask for one key, add rows at an end, and write batches.
fn watch_others(cli: &Cli) -> Result<()> {
    // One key: told, and not split.
    let mut hot = Json::Null;
    eventually("the hot key is told", DEADLINE, || {
        hot = cli.json(&["balancer", "status"])["hot_keys"].clone();
        // The first sample can still contain the loading of the table.
        hot[0]["key"] == "000700" && hot[0]["percent"].as_u64() > Some(95)
    })
    .with_context(|| hot.to_string())?;
    ensure!(hot[0]["table"] == "key", "{hot}");
    let [only] = &tablets(cli, "key")[..] else { anyhow::bail!("the hot key was split") };
    ensure!(why(cli, only).contains("the key \\\"000700\\\" has"), "{}", why(cli, only));
    let id = only["id"].to_string();
    let split = ["tablet", "split", &id, "--parts", "2", "--by-load"];
    let _ = cli.run(&split).expect(exit::FAILED).saying(&["000700", "no split would balance"]);
    let top = cli.json(&["top", "--interval", "1s"]);
    let keys = top["keys"].as_array().context("keys are listed")?;
    let one = keys.iter().find(|key| key["key"] == "000700").context("the hot key is shown")?;
    ensure!(one["tablet_percent"].as_u64() > Some(50), "{one}");
    // New rows at the end: no cut would halve those to come.
    let [only] = &tablets(cli, "end")[..] else { anyhow::bail!("the end was split") };
    let along = || why(cli, only).contains("they are sequential");
    eventually("requests that go along the keys are told", DEADLINE, along)?;
    for (table, reason) in
        [("batches", "would span the parts, so a split would slow"), ("memory", "would refuse batches")]
    {
        let [only] = &tablets(cli, table)[..] else { anyhow::bail!("{table} was split") };
        eventually("batches that span the tablet are told", DEADLINE, || why(cli, only).contains(reason))
            .with_context(|| why(cli, only))?;
    }
    Ok(())
}
