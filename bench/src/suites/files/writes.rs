//! What uploads cost: bytes written to disk, and the latency of another client's sets.

use super::server::{NAMES, Server, written_bytes};
use super::{Args, LARGE_BYTES, MIB, PAIRS, print_head, print_row};
use crate::closed_loop::Measured;
use crate::ebla::set;
use crate::rows::Rows;
use crate::suites::sql::median;
use anyhow::{Result, ensure};
use ebla_client::{AckLevel, Client, v1};
use std::sync::mpsc::{self, TryRecvError};
use std::time::Instant;

const TABLE: &str = "rows";
const ROWS: Rows = Rows { count: 100_000, value_bytes: 100 };

/// Counts from the first put until the process has ended.
pub async fn written(args: &Args) -> Result<()> {
    let (count, mut factors) = (args.large_files as usize / 2, [f64::NAN; 2]);
    for (server, factor) in Server::start_all(args).await?.into_iter().zip(&mut factors) {
        let (before, mut s3) = (written_bytes(server.process)?, server.s3.connect()?);
        (0..count).try_for_each(|number| s3.put(number, LARGE_BYTES))?;
        drop(s3);
        server.settle()?;
        *factor = (server.stop()? - before) as f64 / (count * LARGE_BYTES) as f64;
    }
    print_head(&format!("{count} files of 32 MiB"), NAMES);
    print_row("bytes written per file byte", factors, 2);
    Ok(())
}

pub async fn sets(args: &Args) -> Result<()> {
    let (mut pairs, mut upload) = (Vec::new(), 0.0);
    for _ in 0..PAIRS {
        let (pair, files) = measure_pair(args).await?;
        ensure!(pair.iter().all(|sets| sets.count > 0), "a set took a whole turn: give more --seconds");
        pairs.push(pair);
        upload += files.per_second() * (LARGE_BYTES / MIB) as f64 / PAIRS as f64;
    }
    print_head("Sets of one caller", [&format!("Beside an upload of {upload:.0} MiB/s"), "Without"]);
    for percentile in [50.0, 99.0] {
        let ms = |sets: &Measured| sets.latencies.value_at_percentile(percentile) as f64 / 1e6;
        let figures = median(pairs.iter().map(|pair| pair.each_ref().map(ms)).collect());
        print_row(&format!("p{percentile} ms"), figures, 3);
    }
    Ok(())
}

/// The sets beside an upload and without, and the uploaded files. A fresh server bounds the use of disk.
async fn measure_pair(args: &Args) -> Result<([Measured; 2], Measured)> {
    let (server, master) = Server::start_ebla(args).await?;
    let client = Client::builder().endpoints([&master]).connect().await?;
    let spec = Some(v1::TableSpec { replicas: 1, ..Default::default() });
    client
        .admin()
        .create_table(v1::CreateTableRequest { name: TABLE.into(), spec, ..Default::default() })
        .await?;
    server.settle()?;
    let sets = || set(&client, TABLE, ROWS, (1, AckLevel::Leader), 2 * args.turn());
    let without = sets().await?;
    let (mut s3, (running, ended)) = (server.s3.connect()?, mpsc::channel::<()>());
    let upload = tokio::task::spawn_blocking(move || {
        let (mut count, began) = (0, Instant::now());
        while ended.try_recv() == Err(TryRecvError::Empty) {
            s3.put(count, LARGE_BYTES)?;
            count += 1;
        }
        anyhow::Ok(Measured::whole(count as u64, began.elapsed()))
    });
    let beside = sets().await?;
    drop(running);
    Ok(([beside, without], upload.await??))
}
