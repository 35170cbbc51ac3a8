//! Counts, writes and watches until its input ends. Kill servers and split tablets meanwhile: nothing is lost or doubled.
//!
//! `cargo run -p ebla-client --example failover -- ENDPOINTS TABLE NAME`

use ebla_client::{Batch, Client, Error, Outcome, Transaction, Watch, WatchChange, WriteOptions};
use futures::TryStreamExt as _;
use std::collections::BTreeSet;
use std::time::Duration;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [endpoints, table, name] = &arguments[..] else { return Err("give ENDPOINTS TABLE NAME".into()) };
    let client =
        Client::builder().endpoints(endpoints.split(',')).timeout(Duration::from_secs(60)).connect().await?;
    let mut events = client.open_watch(table, Watch::prefix(format!("{name}/row/"))).await?;
    let (input, mut seen) = (std::thread::spawn(|| std::io::stdin().lines().count()), BTreeSet::new());
    for round in (1..).take_while(|_| !input.is_finished()) {
        write(&client, table, Batch::new().add(format!("{name}/count"), 1)).await?;
        write(&client, table, Batch::new().set(format!("{name}/row/{round:06}"), "")).await?;
        client.transact(async |tx| increment(tx, table, name).await).await?;
        while seen.len() < round {
            if let WatchChange::Set { key, .. } =
                events.try_next().await?.ok_or("the watch has ended")?.change
            {
                assert!(seen.insert(key), "a change came twice");
            }
        }
        println!("{round}");
    }
    Ok(())
}

/// A reverted write has no effect.
async fn write(client: &Client, table: &str, batch: Batch) -> Result<(), Error> {
    loop {
        match client.write(table, batch.clone(), WriteOptions::default()).await? {
            Outcome::Reverted => {}
            outcome => return outcome.committed().map(drop),
        }
    }
}

async fn increment(tx: &mut Transaction, table: &str, name: &str) -> Result<(), Error> {
    for key in [format!("{name}/a"), format!("{name}/z")] {
        let text = tx.get(table, key.clone()).await?.map(|cell| cell.value.into_bytes()).unwrap_or_default();
        let count: u64 = String::from_utf8_lossy(&text).parse().unwrap_or(0);
        tx.write(table, Batch::new().set(key, (count + 1).to_string()));
    }
    Ok(())
}
