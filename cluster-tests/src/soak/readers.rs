//! Loads of readers: quick, slow and vanishing. Their table, the archive, exceeds the row cache and the range cache.

use super::driver::{Driver, key, noise};
use super::limits::{CALL_TIMEOUT, READER_PAUSE, SECRET};
use anyhow::{Context as _, Result, ensure};
use ebla_client::{Batch, Client, Scan, Watch};
use futures::future::try_join_all;
use futures::{FutureExt as _, TryStreamExt as _};
use rand::RngExt as _;

pub const ARCHIVE_ROWS: usize = 2_400;
const VALUE_BYTES: usize = 4_000;

/// Rows of a short scan, and of a batch that fills the archive.
const PAGE_ROWS: usize = 20;

const SLOW_READERS: usize = 3;

pub async fn fill(driver: &Driver) -> Result<()> {
    let mut random = driver.random();
    for first in (0..ARCHIVE_ROWS).step_by(PAGE_ROWS) {
        let batch = (first..first + PAGE_ROWS)
            .fold(Batch::new(), |batch, row| batch.set(key(row), noise(&mut random, VALUE_BYTES)));
        driver.write("archive", batch).await.context("fill the archive")?;
    }
    Ok(())
}

/// Gets and short scans fill the caches during the warm-up. Overwrites replace versions that slow readers need.
pub async fn lookups(driver: Driver) -> Result<()> {
    let mut random = driver.random();
    let step = async |_: usize| -> Result<usize> {
        let first: usize = random.random_range(0..=ARCHIVE_ROWS - PAGE_ROWS);
        driver.write("archive", Batch::new().set(key(first), noise(&mut random, VALUE_BYTES))).await?;
        let page = Scan { from: key(first).into(), limit: Some(PAGE_ROWS as u64), ..Scan::all() };
        let scanned = driver.scan("archive", page).await?.into_iter().map(|row| row.value);
        let gets = (first..first + PAGE_ROWS).map(|row| driver.client.get("archive", key(row)));
        let got: Vec<_> = try_join_all(gets).await?.into_iter().flatten().map(|cell| cell.value).collect();
        ensure!(got.len() == PAGE_ROWS, "gets from row {first} on miss a row");
        ensure!(scanned.eq(got), "a scan from row {first} on differs from the gets");
        Ok(PAGE_ROWS + 2)
    };
    driver.repeat(2.0, step).await;
    Ok(())
}

/// Scans pause after their first row, and must still return all rows.
pub async fn slow(driver: Driver) -> Result<()> {
    let step = async |_: usize| -> Result<usize> {
        try_join_all((0..SLOW_READERS).map(|_| scan_slowly(&driver.client))).await?;
        Ok(SLOW_READERS)
    };
    driver.repeat(1.0 / 30.0, step).await;
    Ok(())
}

async fn scan_slowly(client: &Client) -> Result<()> {
    let (mut rows, mut count) = (client.scan("archive", Scan::all())?, 0_usize);
    while let Some(row) = rows.try_next().await.with_context(|| format!("a paused scan, at row {count}"))? {
        ensure!(row.key == key(count), "a paused scan returns {:?} as row {count}", row.key);
        if count == 0 {
            tokio::time::sleep(READER_PAUSE).await;
        }
        count += 1;
    }
    ensure!(count == ARCHIVE_ROWS, "a paused scan ends after {count} of {ARCHIVE_ROWS} rows");
    Ok(())
}

/// Callers abandon their work. Every second one also closes its connections without notice.
pub async fn vanishing(driver: Driver) -> Result<()> {
    let step = async |number: usize| -> Result<usize> {
        if number.is_multiple_of(2) {
            return abandon(&driver.client, number).boxed_local().await;
        }
        let master = driver.master.clone();
        tokio::task::spawn_blocking(move || disconnect(&master, number)).await?
    };
    driver.repeat(0.5, step).await;
    Ok(())
}

/// The runtime ends before the client's tasks can cancel anything, as if the program had been killed.
fn disconnect(master: &str, number: usize) -> Result<usize> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let client =
            Client::builder().endpoints([master]).token(SECRET).timeout(CALL_TIMEOUT).connect().await?;
        abandon(&client, number).boxed_local().await
    })
}

/// Opens a watch, a subscription, a transaction with a lock and a scan, and drops them.
async fn abandon(client: &Client, number: usize) -> Result<usize> {
    let _watch = client.open_watch("counters", Watch::all()).await?;
    let mut subscriber = client.subscriber().await?;
    subscriber.join([format!("abandoned/{number}")]).await?;
    let mut transaction = client.begin();
    transaction.get_for_update("accounts", format!("abandoned/{number}")).await?;
    let mut rows = client.scan("archive", Scan::all())?;
    rows.try_next().await?.context("the archive is empty")?;
    Ok(4)
}
