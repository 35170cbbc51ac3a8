//! Seeded rows and messages survive `ebla export` and a load bit for bit, and a load accounts for every line.

use anyhow::{Result, ensure};
use bytes::Bytes;
use ebla_client::{Batch, Client, ReadLog, Row, Scan, Value, WriteOptions};
use ebla_cluster_tests::cli::exit;
use ebla_cluster_tests::cluster::{Dev, eventually};
use ebla_tiers::DEADLINE;
use futures::TryStreamExt as _;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::block_in_place;

/// Pieces of text that some format gives a meaning.
const PIECES: &str = "'|\"|\\|\\:|\\x41|=|-|@|,|;|\t|\n|\r|\0| |007|1e400|key|true|ä|\u{feff}|{|\u{1a}";

fn bytes(rng: &mut StdRng) -> Bytes {
    let pieces: Vec<&str> = PIECES.split('|').collect();
    let mut bytes = Vec::new();
    for _ in 0..rng.random_range(0..6) {
        match pieces.choose(rng).filter(|_| rng.random_bool(0.9)) {
            Some(piece) => bytes.extend(piece.as_bytes()),
            None => bytes.push(rng.random()),
        }
    }
    bytes.into()
}

async fn start() -> Result<(Arc<Dev>, Client)> {
    let dev = block_in_place(Dev::shared)?;
    let client = Client::builder().endpoints([dev.node.address.as_str()]).timeout(DEADLINE).connect().await?;
    Ok((dev, client))
}

async fn rows(client: &Client, table: &str) -> Result<Vec<Row>> {
    Ok(client.scan(table, Scan::default())?.try_collect().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_every_shape_survive_every_format() -> Result<()> {
    let (dev, client) = start().await?;
    let (cli, mut rng) = (dev.node.cli(), StdRng::seed_from_u64(7));
    for shape in ["rows", "crdt"] {
        let create = |table: &str| {
            cli.run(&["table", "create", table, "--shape", shape, "--replicas", "1"]).expect(exit::OK)
        };
        let table = format!("trip_{shape}");
        let _ = create(&table);
        let keys: BTreeSet<Bytes> = (0..600).map(|_| bytes(&mut rng)).filter(|key| !key.is_empty()).collect();
        let batch = keys.iter().cloned().fold(Batch::new(), |batch, key| match rng.random_range(0..8) {
            0 => batch.add(key, rng.random()),
            1 => batch.add(key, [0, i64::MIN, i64::MAX][rng.random_range(0..3)]),
            2 => batch.set_with_ttl(
                key,
                bytes(&mut rng),
                Duration::from_secs(rng.random_range(3_600..1 << 30)),
            ),
            _ => batch.set(key, bytes(&mut rng)),
        });
        client.write(&table, batch, WriteOptions::default()).await?.committed()?;
        let stored = rows(&client, &table).await?;
        ensure!(stored.len() == keys.len());
        for format in ["jsonl", "tsv", "csv"] {
            let copy = format!("{table}_{format}");
            let _ = create(&copy);
            let file = cli.run(&["export", &table, "--format", format]).expect(exit::OK);
            ensure!(file.stderr.contains("leaves out the expiry") == (format == "tsv"), "{}", file.stderr);
            let began = Instant::now();
            let _ =
                cli.run_with_input(&["load", &copy, "-", "--format", format], &file.stdout).expect(exit::OK);
            // A write carries a time to live, which the server counts from its arrival.
            let delay = began.elapsed();
            let loaded = rows(&client, &copy).await?;
            ensure!(loaded.len() == stored.len(), "{copy} has {} rows", loaded.len());
            for (old, new) in stored.iter().zip(loaded) {
                let (value, expires_ms) = match (format, &old.value) {
                    ("tsv", Value::Counter(count)) => (Value::Bytes(count.to_string().into()), None),
                    (_, value) => (value.clone(), old.expires_ms.filter(|_| format != "tsv")),
                };
                let moved_ms = expires_ms.unwrap_or(0).abs_diff(new.expires_ms.unwrap_or(0));
                let is_same = new.key == old.key && new.value == value;
                ensure!(
                    is_same && Duration::from_millis(moved_ms) <= delay,
                    "{copy}: {old:?} became {new:?}"
                );
            }
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_survive_in_their_order() -> Result<()> {
    let (dev, client) = start().await?;
    let (cli, mut rng) = (dev.node.cli(), StdRng::seed_from_u64(7));
    for table in ["trip_old", "trip_new"] {
        let _ = cli.run(&["table", "create", table, "--shape", "log"]).expect(exit::OK);
    }
    let mut topics = Vec::new();
    for topic in [&b""[..], b"paid", b"\xff\\x41", b"a\\x41\n"] {
        let messages: Vec<_> = (0..200).map(|_| (bytes(&mut rng), bytes(&mut rng))).collect();
        for part in client.append_all("trip_old", topic, messages.clone(), WriteOptions::default()).await? {
            part.result?.committed()?;
        }
        topics.push((topic, messages));
    }
    let file = cli.run(&["export", "trip_old"]).expect(exit::OK);
    let _ = cli.run_with_input(&["log", "load", "trip_new", "-"], &file.stdout).expect(exit::OK);
    for (topic, mut appended) in topics {
        let read = client.read_log("trip_new", topic, ReadLog::default());
        let mut loaded: Vec<_> =
            read.map_ok(|message| (message.routing_key, message.value)).try_collect().await?;
        // Only the messages of one routing key have an order.
        for messages in [&mut appended, &mut loaded] {
            messages.sort_by(|one, other| one.0.cmp(&other.0));
        }
        ensure!(loaded == appended, "topic {topic:?}");
    }
    Ok(())
}

#[test]
fn a_row_that_does_not_end_costs_one_line() -> Result<()> {
    let dev = Dev::shared()?;
    let cli = dev.node.cli();
    let _ = cli.run(&["table", "create", "trip_unended", "--replicas", "1"]).expect(exit::OK);
    for (format, first, row) in [
        ("csv", "key,v\n0,\"pipe\n", "N,bolt\n"),
        ("csv", "key,v\n0,\"pipe\n", "N,\"bolt\"\n"),
        ("tsv", "key\tv\n0\t\"pipe\n", "N\tbolt\n"),
        ("jsonl", "\n{\"key\":0,\"v\":[1\n", "{\"key\":N,\"v\":1}\n"),
        ("jsonl", "\n{\"key\":0,\"v\":\"pipe\n", "{\"key\":N,\"v\":1}\n"),
    ] {
        let file = (1..1_000).fold(first.to_owned(), |file, key| file + &row.replace('N', &key.to_string()));
        let load = ["load", "trip_unended", "-", "--format", format, "--value-field", "v", "-o", "json"];
        let load = [&load[..], &["--replace"]].concat();
        let summary = cli.run_with_input(&load, file.as_bytes()).expect(exit::FAILED).json();
        ensure!(summary["loaded"] == 999 && summary["rejected_lines"] == json!([2]), "{first}: {summary}");
    }
    // In JSON of several lines, nothing tells where the next object begins.
    let load = ["load", "trip_unended", "-", "--format", "json", "-o", "json"];
    let file = b"{\"key\":\"a\"}\n{\"key\":\"b\",\"v\":[1\n{\"key\":\"c\"}\n";
    let stopped = cli.run_with_input(&load, file).expect(exit::FAILED);
    ensure!(stopped.json()["loaded"] == 1 && stopped.json()["complete"] == false, "{stopped}");
    ensure!(stopped.stderr.contains("in line 2") && stopped.stderr.contains("--format jsonl"), "{stopped}");
    Ok(())
}

#[test]
fn writes_proceed_while_a_pipe_is_silent() -> Result<()> {
    let dev = Dev::shared()?;
    let cli = dev.node.cli();
    let _ = cli.run(&["table", "create", "trip_piped"]).expect(exit::OK);
    let mut load = cli.spawn(&["load", "trip_piped", "-", "--format", "tsv"])?;
    (0..300).try_for_each(|key| load.say(&format!("{key}\tv")))?;
    let is_written = || cli.run(&["get", "trip_piped", "0"]).code == exit::OK;
    eventually("the first chunk is written", DEADLINE, is_written)?;
    Ok(())
}
