//! Clients that move money between the accounts of a bank, and sum them up.

use super::{BANK, World, fails, pause, split, write};
use crate::judge::{ACCOUNTS, MONEY};
use crate::record::{Call, End, What, now};
use ebla_client::{AckLevel, Batch, Client, Error, Hlc, Scan, WriteOptions};
use futures::TryStreamExt as _;
use rand::RngExt as _;
use std::sync::Arc;
use std::time::Duration;

/// Two banks within a tablet each, and one across tablets, whose transfers are transactions.
pub const BANKS: [&str; 3] = ["x", "y", "z"];

/// Gives every account its money.
pub async fn open(client: &Client) -> Result<(), Error> {
    for bank in BANKS {
        let each = MONEY / ACCOUNTS as i64;
        let batch =
            (0..ACCOUNTS).fold(Batch::new(), |batch, account| batch.add(format!("{bank}/{account}"), each));
        client.write(BANK, batch, WriteOptions { ack: Some(AckLevel::InSync) }).await?.committed()?;
    }
    Ok(())
}

/// Moves amounts between two accounts.
pub async fn transfer(world: Arc<World>, client: Client, number: u64) {
    let who = format!("payer {number}");
    let mut rng = world.rng(7, number);
    let client = client.with_timeout(Duration::from_millis([1_500, 5_000][number as usize % 2]));
    while world.goes_on() {
        let bank = BANKS[rng.random_range(0..BANKS.len())];
        let (from, to) = (rng.random_range(0..ACCOUNTS), rng.random_range(0..ACCOUNTS));
        let amount = rng.random_range(1..50);
        if from != to {
            let batch =
                Batch::new().add(format!("{bank}/{from}"), -amount).add(format!("{bank}/{to}"), amount);
            let call = Call::new(&who, What::Transfer, &format!("{bank}/{from}"));
            world.note(write(&client, batch, world.any(&mut rng), call).await.0);
        }
        pause(&mut rng, 20..120).await;
    }
}

/// Sums a bank up, now and then as of the time of an earlier sum.
pub async fn sum(world: Arc<World>, client: Client, number: u64) {
    let who = format!("auditor {number}");
    let mut rng = world.rng(8, number);
    let mut times = Vec::new();
    while world.goes_on() {
        let bank = BANKS[rng.random_range(0..BANKS.len())];
        let is_of_the_past = !times.is_empty() && rng.random_bool(0.2);
        let at = is_of_the_past.then(|| times[rng.random_range(0..times.len())]);
        let scanned = scan(&client, bank, at, &who).await;
        if scanned.end == End::Done && scanned.ts > 0 {
            times.push(Hlc(scanned.ts));
        }
        world.note(scanned);
        pause(&mut rng, 40..160).await;
    }
}

/// The sum over a bank.
pub async fn scan(client: &Client, bank: &str, at: Option<Hlc>, who: &str) -> Call {
    let mut call = Call { begun: now(), ..Call::new(who, What::Scan, &format!("{bank}/")) };
    let scanned = async {
        let mut rows = client.scan(BANK, Scan { at, ..Scan::prefix(format!("{bank}/")) })?;
        let (mut sum, mut count) = (0, 0);
        while let Some(row) = rows.try_next().await? {
            sum += split(row.value).1.unwrap_or(i64::MIN / 1_000);
            count += 1;
        }
        Ok::<_, Error>((sum, count, rows.ts()))
    };
    match scanned.await {
        Ok((sum, rows, ts)) => {
            (call.number, call.rows, call.end) = (Some(sum), rows, End::Done);
            call.ts = ts.map_or(0, |ts| ts.0);
        }
        Err(error) => fails(&mut call, &error),
    }
    call.ended = now();
    call
}
