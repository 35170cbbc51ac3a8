//! The bytes of a resync, counted by a proxy in both directions.

use super::{Server, key, value};
use crate::report::{print_head, print_row};
use anyhow::{Result, ensure};
use ebla_replica::{Replica, Report, SyncOptions};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};

const TABLE: &str = "resync";
const VALUE_BYTES: usize = 1_000;
const RETENTION_MS: u64 = 5_000;

pub async fn run(server: &Server, rows: u64) -> Result<()> {
    server.create_table(TABLE, RETENTION_MS).await?;
    server.load(TABLE, rows, VALUE_BYTES).await?;
    let (client, replica) = (&server.dev.client, server.replica(TABLE)?);
    let (_, first) = counted_sync(server, &replica).await?;
    // Evenly spread changes make the most ranges differ.
    for row in (0..rows).step_by(100) {
        let outcome = match row % 200 {
            0 => client.delete(TABLE, key(row)).await?,
            _ => client.set(TABLE, key(row), value(VALUE_BYTES)).await?,
        };
        outcome.committed()?;
    }
    tokio::time::sleep(Duration::from_millis(RETENTION_MS + 1_000)).await;
    let (report, second) = counted_sync(server, &replica).await?;
    ensure!(report.resynced && report.pulled == rows.div_ceil(100), "the resync is wrong: {report:?}");
    print_head(&format!("{rows} rows of 1 KB, of which 1 % changed or went"), ["Resync", "First sync"]);
    print_row("MB on the wire", [second, first], 2);
    Ok(())
}

async fn counted_sync(server: &Server, replica: &Replica) -> Result<(Report, f64)> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let options = SyncOptions::new().url(format!("http://{}", listener.local_addr()?));
    let proxy = async move {
        let (mut near, mut far) = (listener.accept().await?.0, TcpStream::connect(&server.http).await?);
        [&near, &far].into_iter().try_for_each(|stream| stream.set_nodelay(true))?;
        tokio::io::copy_bidirectional(&mut near, &mut far).await
    };
    let (report, bytes) = tokio::join!(replica.sync(&options), proxy);
    let (report, (up, down)) = (report?, bytes?);
    Ok((report, (up + down) as f64 / 1e6))
}
