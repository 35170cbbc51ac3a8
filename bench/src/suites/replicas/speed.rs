//! A first sync, a push and a live write, in Ebla and then in PouchDB.

use super::{Args, Server, key, value};
use crate::report::{print_head, print_row};
use anyhow::{Context as _, Result, ensure};
use ebla_replica::{Batch, Replica, Report, SyncOptions};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const VALUE_BYTES: usize = 100;
const SAMPLES: usize = 200;

pub async fn run(server: &Server, args: &Args) -> Result<()> {
    let [p50, p99] = live(server).await?;
    let ebla = [first_sync(server, args.rows).await?, push(server, args.writes).await?, p50, p99];
    let pouchdb = pouchdb(server, args)?;
    let names = [
        &format!("first sync of {} rows", args.rows),
        &format!("push of {} writes", args.writes),
        "from a write to another replica's read, p50",
        "the same, p99",
    ];
    print_head("Milliseconds", ["Ebla", "PouchDB"]);
    for (at, name) in names.into_iter().enumerate() {
        print_row(name, [ebla[at], pouchdb[at]], 1);
    }
    Ok(())
}

async fn first_sync(server: &Server, rows: u64) -> Result<f64> {
    server.create_table("first", 0).await?;
    server.load("first", rows, VALUE_BYTES).await?;
    let (report, ms) = timed_sync(&server.replica("first")?).await?;
    ensure!(report.pulled == rows, "the first sync is incomplete: {report:?}");
    Ok(ms)
}

async fn push(server: &Server, writes: u64) -> Result<f64> {
    server.create_table("push", 0).await?;
    let replica = server.replica("push")?;
    for number in 0..writes {
        replica.write(Batch::new().set(key(number), value(VALUE_BYTES)))?;
    }
    let (report, ms) = timed_sync(&replica).await?;
    ensure!((report.pushed, report.conflicts) == (writes, 0), "the push is incomplete: {report:?}");
    Ok(ms)
}

async fn timed_sync(replica: &Replica) -> Result<(Report, f64)> {
    let began = Instant::now();
    Ok((replica.sync(&SyncOptions::new()).await?, began.elapsed().as_secs_f64() * 1e3))
}

async fn live(server: &Server) -> Result<[f64; 2]> {
    server.create_table("live", 0).await?;
    let (writer, reader, mut following) = (server.replica("live")?, server.replica("live")?, JoinSet::new());
    for replica in [writer.clone(), reader.clone()] {
        following.spawn(async move { replica.follow(&SyncOptions::new(), drop).await });
    }
    let (mut changes, mut times) = (reader.changes()?, Vec::new());
    for key in (0..).map(key).take(SAMPLES + 1) {
        let began = Instant::now();
        writer.write(Batch::new().set(key.clone(), value(VALUE_BYTES)))?;
        while reader.get(&key)?.is_none() {
            timeout(Duration::from_secs(30), changes.next()).await.context("a write did not arrive")??;
        }
        times.push(began.elapsed());
        sleep(Duration::from_millis(50)).await;
    }
    // The first one waited for the connections.
    times[1..].sort_unstable();
    Ok([50, 99].map(|percent| times[1 + percent * (SAMPLES - 1) / 100].as_secs_f64() * 1e3))
}

fn pouchdb(server: &Server, args: &Args) -> Result<[f64; 4]> {
    if !args.pouchdb.join("node_modules/express-pouchdb").exists() {
        println!("\nSkipped PouchDB: it is not installed in {}.", args.pouchdb.display());
        return Ok([f64::NAN; 4]);
    }
    let place = tempfile::tempdir_in(&server.place)?;
    std::fs::write(place.path().join("measure.mjs"), include_str!("../../../pouchdb/measure.mjs"))?;
    let numbers =
        [args.rows, args.writes, SAMPLES as u64, VALUE_BYTES as u64].map(|number| number.to_string());
    let mut node = Command::new("node");
    node.arg("measure.mjs").arg(args.pouchdb.canonicalize()?).args(numbers);
    let output = node.current_dir(&place).stderr(Stdio::inherit()).output().context("run node")?;
    serde_json::from_slice(&output.stdout).context("PouchDB has not finished")
}
