//! Loads that write rows. Each is the only writer of its table, so it knows every answer.

use super::driver::{Driver, key, noise};
use anyhow::{Context as _, Result, ensure};
use ebla_client::{Batch, Client, Consistency, Scan, Value, WriteOptions};
use futures::future::try_join_all;
use rand::{RngExt as _, rngs::SmallRng};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

pub const COUNTERS: usize = 1_000;
pub const ACCOUNTS: usize = 20;

/// Adds that are in flight together.
const BURST: usize = 8;

/// Jobs that wait in the queue, and those that a step takes.
const BACKLOG: usize = 100;
const JOBS: usize = 5;

/// Rows of the cache that never expire, and the lifetime of the others.
const RESIDENTS: usize = 200;
const TTL: Duration = Duration::from_secs(2);

/// Adds to counters with Zipfian popularity, and reads them from the leader and from any copy.
pub async fn counters(driver: Driver) -> Result<()> {
    let (mut random, mut sums) = (driver.random(), vec![0_i64; COUNTERS]);
    driver.write("counters", zeros(COUNTERS)).await?;
    let step = async |_: usize| -> Result<usize> {
        let mut adds = Vec::new();
        for _ in 0..BURST {
            let row = zipfian(&mut random);
            sums[row] += 1;
            adds.push(driver.write("counters", Batch::new().add(key(row), 1)));
        }
        try_join_all(adds).await?;
        let row = zipfian(&mut random);
        let found = driver.client.get("counters", key(row)).await?.map(|cell| cell.value);
        ensure!(found == Some(Value::Counter(sums[row])), "counter {row} is {found:?}, not {}", sums[row]);
        driver.client.get_with("counters", key(row), Consistency::Bounded(Duration::from_secs(2))).await?;
        Ok(BURST + 2)
    };
    driver.repeat(10.0, step).await;
    check_sums(&driver, "counters", &sums).await
}

/// Writes one counter and one large row without a rest.
pub async fn hot(driver: Driver) -> Result<()> {
    let mut random = driver.random();
    let step = async |number: usize| -> Result<usize> {
        let add = Batch::new().add("views", 1);
        let mut batches = vec![add.clone(); BURST - 1];
        batches.push(add.set("document", noise(&mut random, 10_000)));
        let written = try_join_all(batches.into_iter().map(|batch| driver.write("hot", batch))).await?;
        let found = written.into_iter().flat_map(|write| write.counters).flatten().max();
        let total = i64::try_from((number + 1) * BURST)?;
        ensure!(found == Some(total), "the counter is {found:?} after {total} adds");
        Ok(BURST)
    };
    driver.repeat(20.0, step).await;
    Ok(())
}

/// Appends jobs, scans for the oldest from the start of the table, and deletes them by key or by range.
pub async fn queue(driver: Driver) -> Result<()> {
    let (mut random, mut head) = (driver.random(), 0_usize);
    driver.write("queue", jobs(&mut random, 0, BACKLOG)).await?;
    let step = async |_: usize| -> Result<usize> {
        driver.write("queue", jobs(&mut random, head + BACKLOG, JOBS)).await?;
        let rows = driver.scan("queue", Scan { limit: Some(JOBS as u64), ..Scan::all() }).await?;
        let found: Vec<_> = rows.into_iter().map(|row| row.key).collect();
        let oldest: Vec<String> = (head..head + JOBS).map(key).collect();
        ensure!(found == oldest, "the queue begins with {found:?}, not with job {head}");
        head += JOBS;
        if random.random_bool(0.8) {
            driver.write("queue", oldest.into_iter().fold(Batch::new(), Batch::delete)).await?;
        } else {
            for part in driver.client.delete_range("queue", "", key(head), WriteOptions::default()).await? {
                part.result?.committed()?;
            }
        }
        Ok(3)
    };
    driver.repeat(10.0, step).await;
    let left = driver.scan("queue", Scan::all()).await?.len();
    ensure!(left == BACKLOG, "{left} jobs are left, not {BACKLOG}");
    Ok(())
}

/// Overwrites pages and adds sessions that expire. Live rows fill a tenth of the table, so none may be evicted.
pub async fn cache(driver: Driver) -> Result<()> {
    let (mut random, mut expiring) = (driver.random(), VecDeque::<(Instant, String)>::new());
    let residents = (0..RESIDENTS).fold(Batch::new(), |batch, row| batch.set(key(row), vec![0_u8; 500]));
    driver.write("cache", residents).await?;
    let step = async |number: usize| -> Result<usize> {
        let name = format!("session/{number}");
        let page = Batch::new().set(format!("page/{}", number % 10), noise(&mut random, 4_000));
        let written = driver.write("cache", page.set_with_ttl(name.clone(), "user", TTL)).await?;
        if !number.is_multiple_of(20) {
            return Ok(1);
        }
        expiring.push_back((Instant::now(), name));
        while let Some((_, name)) = expiring.pop_front_if(|(since, _)| since.elapsed() > TTL * 2) {
            let session = Consistency::Session(written.session.context("a write has no session")?);
            let found = driver.client.get_with("cache", name.clone(), session).await?;
            ensure!(found.is_none(), "{name} is returned after it has expired");
        }
        let left = driver.client.count("cache", Scan::prefix("0")).await?.count;
        ensure!(left == RESIDENTS as u64, "only {left} of {RESIDENTS} live rows are left");
        Ok(3)
    };
    driver.repeat(20.0, step).await;
    Ok(())
}

/// Two transactions compete for one account, and pay into another tablet.
pub async fn transfers(driver: Driver) -> Result<()> {
    let (mut random, mut balances) = (driver.random(), [0_i64; ACCOUNTS]);
    driver.write("accounts", zeros(ACCOUNTS)).await?;
    let step = async |_: usize| -> Result<usize> {
        let from: usize = random.random_range(0..ACCOUNTS / 2);
        let mut rivals = Vec::new();
        for _ in 0..2 {
            let to: usize = random.random_range(ACCOUNTS / 2..ACCOUNTS);
            balances[from] -= 1;
            balances[to] += 1;
            rivals.push(transfer(&driver.client, from, to));
        }
        try_join_all(rivals).await?;
        check_sums(&driver, "accounts", &balances).await?;
        Ok(3)
    };
    driver.repeat(2.0, step).await;
    Ok(())
}

async fn transfer(client: &Client, from: usize, to: usize) -> Result<()> {
    let transaction = client.transact(async |tx| {
        tx.get_for_update("accounts", key(from)).await?;
        tx.get("accounts", key(to)).await?;
        tx.write("accounts", Batch::new().add(key(from), -1).add(key(to), 1));
        Ok(())
    });
    Ok(transaction.await?)
}

async fn check_sums(driver: &Driver, table: &str, sums: &[i64]) -> Result<()> {
    let rows = driver.scan(table, Scan::all()).await?;
    ensure!(rows.len() == sums.len(), "{table} has {} rows, not {}", rows.len(), sums.len());
    for (row, &sum) in rows.iter().zip(sums) {
        ensure!(row.value == Value::Counter(sum), "{:?} is {:?}, not {sum}", row.key, row.value);
    }
    Ok(())
}

fn zeros(count: usize) -> Batch {
    (0..count).fold(Batch::new(), |batch, row| batch.add(key(row), 0))
}

fn jobs(random: &mut SmallRng, first: usize, count: usize) -> Batch {
    (first..first + count).fold(Batch::new(), |batch, job| batch.set(key(job), noise(random, 1_000)))
}

/// Draws rank `n` with a probability proportional to about `1 / n`. A prime spreads the ranks over the table.
fn zipfian(random: &mut SmallRng) -> usize {
    (COUNTERS as f64).powf(random.random::<f64>()) as usize * 7_919 % COUNTERS
}
