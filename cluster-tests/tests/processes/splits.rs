//! Tablets are split under load, on real processes: no client sees an error, no write is lost or doubled, no
//! row is read twice or missed, also while processes are killed.

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ebla_client::{AckLevel, Action, Batch, Client, Scan, WriteOptions, v1};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Cluster, Dev, best_within, eventually};
use ebla_cluster_tests::process::kills;
use ebla_cluster_tests::writers::{Writers, Written, check, longest, mixed_level};
use ebla_tiers::{DEADLINE, limit, size};
use futures::TryStreamExt as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Tasks that write, each its own rows.
const WRITERS: u64 = 16;

/// How much longer than in quiet times half of the splits may hold writes, and 99 of 100. Tests
/// share two cores with other programs.
const PAUSE_P50: Duration = Duration::from_millis(100);
const PAUSE_P99: Duration = Duration::from_millis(500);

#[test]
fn writes_that_meet_a_split_finish_in_time() -> Result<()> {
    best_within("pause of a split, p50 and p99", [PAUSE_P50, PAUSE_P99], measure_splits)
}

/// Splits under load and checks the rows. Gives p50 and p99 of the pauses, above those of quiet times.
#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn measure_splits() -> Result<[Duration; 2]> {
    let dev = Dev::with_servers(3)?;
    let cli = dev.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    let client = dev.connect(DEADLINE).await?;
    let writers = Writers::start(&client, (0..size(8, WRITERS)).map(mixed_level)).and_scan(&client);
    writers.wait_for_writes(size(200, 1_000))?;
    let (mut pauses, mut quiet) = (Vec::new(), Vec::new());
    while pauses.len() < size(3, 15) {
        for tablet in tokio::task::block_in_place(|| cli.tablet_ids()) {
            let keys = client
                .admin()
                .suggest_split(v1::SuggestSplitRequest { tablet_id: tablet, parts: 2, by_load: false })
                .await?
                .split_keys;
            let began = Instant::now();
            let split = client.admin().split_tablet(tablet, keys).await?;
            ensure!(split.child_tablet_ids.len() == 2, "{split:?}");
            let (ended, took) = (Instant::now(), began.elapsed());
            pauses.push((began, ended));
            // Writes that met the split end first; then as long a time without one.
            tokio::time::sleep(Duration::from_millis(100)).await;
            let began = Instant::now();
            tokio::time::sleep(took).await;
            quiet.push((began, Instant::now()));
        }
    }
    let Written { models, took, scans } = writers.end().await?;
    println!("{} writes, {scans} scans, {} splits", took.len(), pauses.len());
    check(&client, &models).await?;
    let (pauses, quiet) = (longest(&took, &pauses), longest(&took, &quiet));
    let (p50, p99) = (pauses[pauses.len() / 2], pauses[pauses.len() - 1]);
    let usual = quiet[quiet.len() / 2];
    println!("longest write during a split: half of the splits {p50:?}, the worst {p99:?}; else {usual:?}");
    Ok([p50, p99].map(|pause| pause.saturating_sub(usual)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_during_a_split_with_kills_commit_once_and_in_time() -> Result<()> {
    let mut cluster = Cluster::start(3, 3)?;
    let cli = cluster.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    let client = cluster.connect(limit(Duration::from_secs(10))).await?;
    let writers = Writers::start(&client, (0..size(8, WRITERS)).map(|writer| (writer, AckLevel::Copies(2))));
    writers.wait_for_writes(size(200, 1_000))?;
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    let mut random = StdRng::seed_from_u64(seed);
    let outcomes = Arc::new(Mutex::new(Vec::new()));
    for round in 0..kills() {
        let all = tokio::task::block_in_place(|| cluster.tablet_ids());
        let tablet = *all.get(round % all.len().max(1)).context("a master lists the tablets")?;
        let (admin, outcomes) = (client.admin(), Arc::clone(&outcomes));
        let split = tokio::spawn(async move {
            let split = match admin
                .suggest_split(v1::SuggestSplitRequest { tablet_id: tablet, parts: 2, by_load: false })
                .await
                .map(|found| found.split_keys)
            {
                Ok(keys) => admin.split_tablet(tablet, keys).await,
                Err(error) => Err(error),
            };
            outcomes.lock().expect("no holder panics").push(split.map(drop).map_err(|e| e.to_string()));
        });
        // A random process dies at a random moment, for a random time.
        tokio::time::sleep(Duration::from_millis(random.random_range(0..120))).await;
        let node = random.random_range(0..6);
        cluster.nodes().nth(node).expect("there are six").process().kill()?;
        tokio::time::sleep(Duration::from_millis(random.random_range(0..3_000))).await;
        cluster.nodes().nth(node).expect("there are six").start()?;
        split.await?;
        cluster.wait_until_serving()?;
        tokio::task::block_in_place(|| cluster.wait_until_whole(3, &[]))?;
    }
    let models = writers.end().await?.models;
    println!("splits ended as {:?}", outcomes.lock().expect("no holder panics"));
    check(&client, &models).await?;
    cluster.kill_all()?;
    cluster.start_all()?;
    tokio::task::block_in_place(|| cluster.wait_until_whole(3, &[]))?;
    check(&cluster.connect(DEADLINE).await?, &models).await
}

/// Rows `0..1_200`, of which one range deletion over every later border takes all but 150, and
/// a counter beside each hundredth.
async fn fill(client: &Client) -> Result<()> {
    let options = WriteOptions { ack: Some(AckLevel::Copies(2)) };
    for hundred in 0..12 {
        let mut batch = Batch::new().add(format!("{:04}-n", hundred * 100), hundred);
        for row in hundred * 100..(hundred + 1) * 100 {
            batch = batch.set(format!("{row:04}"), "value");
        }
        client.write("t", batch, options).await?.committed()?;
    }
    for part in client.delete_range("t", "0100-n", "1150", options).await? {
        part.result?.committed()?;
    }
    Ok(())
}

async fn count(client: &Client) -> Result<(usize, usize)> {
    let rows: Vec<_> = client.scan("t", Scan::all())?.try_collect().await?;
    let counters = rows.iter().filter(|row| row.key.ends_with(b"-n")).count();
    Ok((rows.len() - counters, counters))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_power_cut_right_after_a_split_loses_nothing() -> Result<()> {
    for pause_ms in [0, 1_000].into_iter().take(size(1, 2)) {
        let mut cluster = Cluster::start_with(1, 3, &["--flush-interval", "off"])?;
        let cli = cluster.cli();
        let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
        let client = cluster.connect(DEADLINE).await?;
        fill(&client).await?;
        let left = count(&client).await?;
        ensure!(left == (151, 1), "{left:?} before the split");
        let first = tokio::task::block_in_place(|| cluster.tablet_ids())[0];
        client.admin().split_tablet(first, vec![Bytes::from_static(b"0600")]).await?;
        client.set("t", "0700", "after the split").await?.committed()?;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        cluster.kill_all()?;
        cluster.start_all()?;
        tokio::task::block_in_place(|| cluster.wait_until_whole(3, &[]))?;
        let client = cluster.connect(DEADLINE).await?;
        let left = count(&client).await?;
        ensure!(left == (152, 1), "{left:?} after {pause_ms} ms and a power cut");
        // A child before the first flush: the log of its grandparent is needed.
        let second = tokio::task::block_in_place(|| cluster.tablet_ids())[1];
        client.admin().split_tablet(second, vec![Bytes::from_static(b"0800")]).await?;
        cluster.kill_all()?;
        cluster.start_all()?;
        tokio::task::block_in_place(|| cluster.wait_until_whole(3, &[]))?;
        let client = cluster.connect(DEADLINE).await?;
        let left = count(&client).await?;
        ensure!(left == (152, 1), "{left:?} after a second split and a power cut");
        let added = client.add("t", "0000-n", 5).await?.committed()?;
        ensure!(added.counters == [Some(5)], "{added:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_children_of_a_split_find_the_cached_rows_of_their_parent() -> Result<()> {
    const ROWS: usize = 500;
    let dev = Dev::with_servers(1)?;
    let _ = dev.cli().run(&["table", "create", "t", "--replicas", "1"]).expect(exit::OK);
    let client = dev.connect(DEADLINE).await?;
    let value = |letter: u8| Bytes::from(vec![letter; 1_000]);
    let keys = || (0..ROWS).map(|row| format!("{row:03}"));
    let set_all = async |letter| -> Result<()> {
        let batch = keys().fold(Batch::new(), |batch, key| batch.set(key, value(letter)));
        for part in client.write_split("t", batch, WriteOptions::default()).await? {
            part.result?.committed()?;
        }
        Ok(())
    };
    let check_all = async |letter| -> Result<()> {
        for key in keys() {
            let found = client.get("t", key.clone()).await?.map(|cell| cell.value.into_bytes());
            ensure!(found == Some(value(letter)), "row {key} is not its newest version");
        }
        Ok(())
    };
    set_all(b'a').await?;
    let parent = tokio::task::block_in_place(|| dev.cli().tablet_ids())[0];
    client.admin().split_tablet(parent, vec![Bytes::from_static(b"250")]).await?;
    check_all(b'a').await?;
    set_all(b'b').await?;
    check_all(b'b').await?;
    // The gauge follows within a second. This row shows when it has.
    client.set("t", "long", vec![0; 800_000]).await?.committed()?;
    let cached_kb = || dev.node.metric("ebla_cache_row_bytes").unwrap_or(0.0) / 1_000.0;
    tokio::task::block_in_place(|| eventually("the long row is cached", DEADLINE, || cached_kb() > 1_300.0))?;
    ensure!(cached_kb() < 1_500.0, "the rows are cached twice: {} KB", cached_kb());
    Ok(())
}

#[test]
fn what_makes_no_sense_is_refused_with_the_reason() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let cli = dev.cli();
    let _ = cli.run(&["table", "create", "t", "--split-at", "m"]).expect(exit::OK);
    for (row, value) in [("a", "1"), ("c", "2"), ("f", "3"), ("x", "4")] {
        let _ = cli.run(&["set", "t", row, value]).expect(exit::OK);
    }
    let low = cli.tablet_ids()[0].to_string();
    let low = low.as_str();
    for at in ["m", "z", ""] {
        let _ =
            cli.run(&["tablet", "split", low, "--at", at]).expect(exit::USAGE).saying(&["strictly inside"]);
    }
    let _ = cli.run(&["tablet", "split", low]).expect(exit::USAGE);
    let _ = cli.run(&["tablet", "split", "999", "--at", "b"]).expect(exit::NOT_FOUND);
    let planned = cli.json(&["tablet", "split", low, "--parts", "3", "--dry-run"]);
    ensure!(planned["job"].is_null() && planned["children"] == serde_json::json!([]), "{planned}");
    ensure!(cli.tablet_ids().len() == 2, "a dry run changes nothing");
    let split = cli.json(&["tablet", "split", low, "--parts", "3"]);
    let job = split["job"].as_u64().context("there is a job")?.to_string();
    let children: Vec<u64> =
        split["children"].as_array().context("children")?.iter().filter_map(|id| id.as_u64()).collect();
    ensure!(children.len() == 3 && cli.tablet_ids().len() == 4, "{split}");
    let named: Vec<String> = children.iter().map(u64::to_string).collect();
    let named: Vec<&str> = named.iter().map(String::as_str).collect();
    for command in [&["tablet", "split", low, "--at", "b"][..], &["tablet", "describe", low]] {
        let _ = cli.run(command).expect(exit::FAILED).saying(&named);
    }
    let shown = cli.json(&["job", "show", &job]);
    ensure!(shown["state"] == "done" && shown["kind"] == "split" && shown["by"] == "operator", "{shown}");
    ensure!(cli.json(&["job", "wait", &job])["progress"] == 1.0, "it is done");
    let _ = cli.run(&["job", "cancel", &job]).expect(exit::FAILED).saying(&["done already"]);
    let _ = cli.run(&["job", "show", "99"]).expect(exit::NOT_FOUND);
    ensure!(cli.list(&["job", "list"]).context("jobs")?.len() == 1, "one job");
    let values: Vec<_> = cli.list(&["range", "t"]).context("rows")?;
    ensure!(values.len() == 4, "{values:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_are_cut_again_when_their_tablet_is_split() -> Result<()> {
    let dev = Dev::with_servers(1)?;
    let cli = dev.cli();
    let _ = cli.run(&["table", "create", "t"]).expect(exit::OK);
    let client = dev.connect(DEADLINE).await?;
    let rows = |value: &str| {
        (0..100).fold(Batch::new(), |batch, row| batch.set(format!("{row:02}"), value.to_owned()))
    };
    // The client knows one tablet, and then there are four.
    let _ = client.write("t", rows("one"), WriteOptions::default()).await?.committed()?;
    let id = cli.tablet_ids()[0].to_string();
    let _ = cli.run(&["tablet", "split", &id, "--at", "25", "--at", "50", "--at", "75"]).expect(exit::OK);
    let parts = client.write_split("t", rows("four"), WriteOptions::default()).await?;
    ensure!(parts.len() == 4, "{parts:?}");
    let mut places: Vec<usize> = parts.iter().flat_map(|part| part.ops.iter().copied()).collect();
    places.sort_unstable();
    ensure!(places == (0..100).collect::<Vec<_>>(), "{parts:?}");
    for part in parts {
        let _ = part.result?.committed()?;
    }
    // An atomic batch becomes a transaction, also with a range over several tablets.
    let range = Action::DeleteRange { from: "20".into(), to: Some("60".into()) };
    let written =
        client.write("t", rows("five").op(None, range), WriteOptions::default()).await?.committed()?;
    let read: Vec<_> = client.scan("t", Scan::all())?.try_collect().await?;
    ensure!(read.len() == 60 && read.iter().all(|row| row.ts == written.ts), "{read:?}");
    Ok(())
}

/// A client with a map from before the split gets the rows of every child, in every kind of scan.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_by_an_old_map_reads_every_child() -> Result<()> {
    const ROWS: usize = 400;
    let dev = Dev::with_servers(3)?;
    let cli = dev.cli();
    let _ = cli.run(&["table", "create", "t", "--replicas", "3"]).expect(exit::OK);
    let text: String = (0..ROWS).map(|row| format!("k{row:05}\tv\n")).collect();
    let _ = cli.run_with_input(&["load", "t", "-", "--format", "tsv"], text.as_bytes()).expect(exit::OK);
    let all = Scan::all();
    let kinds = [
        all.clone(),
        Scan { reverse: true, ..all.clone() },
        Scan { keys_only: true, ..all.clone() },
        Scan { limit: Some(ROWS as u64 - 1), ..all.clone() },
        // One call would bring so many, if the first child had them.
        Scan { limit: Some(150), ..all.clone() },
        Scan { limit: Some(150), reverse: true, ..all.clone() },
        Scan::prefix(&b"k00"[..]),
    ];
    let mut clients = Vec::new();
    for _ in 0..=kinds.len() {
        let client = dev.connect(DEADLINE).await?;
        ensure!(client.get("t", Bytes::from_static(b"k00000")).await?.is_some(), "its map is loaded");
        clients.push(client);
    }
    let tablet = tokio::task::block_in_place(|| cli.tablet_ids())[0].to_string();
    let _ = cli.run(&["tablet", "split", &tablet, "--parts", "4"]).expect(exit::OK);
    for (kind, client) in kinds.into_iter().zip(&clients) {
        let wanted = kind.limit.map_or(ROWS, |limit| limit as usize);
        let rows: Vec<_> = client.scan("t", kind.clone())?.try_collect().await?;
        assert_eq!(rows.len(), wanted, "{kind:?}");
        let rises = |pair: &[ebla_client::Row]| (pair[0].key < pair[1].key) != kind.reverse;
        assert!(rows.windows(2).all(rises), "{kind:?}");
    }
    let counted = clients[clients.len() - 1].count("t", Scan::all()).await?;
    assert_eq!(counted.count, ROWS as u64);
    Ok(())
}
