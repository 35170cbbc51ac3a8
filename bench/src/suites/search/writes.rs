//! Feeds under writes: how soon search finds a row, and what a secondary index costs sets.

use super::Args;
use super::cluster::{Cluster, request};
use super::texts::Text;
use crate::closed_loop::{Measured, new_histogram};
use crate::ebla::LOAD_BATCHES;
use crate::report::millis;
use crate::rows::Rows;
use crate::suites::sql::median;
use anyhow::{Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hdrhistogram::Histogram;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use std::ops::Range;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// Batches of changes in a second, and the time between them. A missing row is searched as often.
const TICKS: u32 = 100;
const TICK: Duration = Duration::from_millis(1000 / TICKS as u64);

/// Batches for each one that is searched. With all of them, slow searches would queue and count as lag.
const SAMPLE_EVERY: usize = 7;

/// A row that is not found by then counts as lost.
const PATIENCE: Duration = Duration::from_secs(60);

const CALLERS: usize = 256;

/// Comparisons of sets. The median counts.
const PAIRS: u64 = 3;

/// Writes on a schedule. The lag counts from when a batch was due, so slow writes hide nothing.
pub async fn lag(args: &Args, ebla: &Cluster, texts: &[Text]) -> Result<()> {
    let (ticks, rows, began) = (5 * args.seconds * TICKS, args.rate / TICKS, Instant::now());
    let write = async |tick| {
        sleep_until(began + TICK * tick).await;
        ebla.write(&changes(texts, tick, rows as usize)).await
    };
    let writing = async {
        stream::iter(1..=ticks).map(write).buffer_unordered(LOAD_BATCHES).try_collect::<()>().await?;
        Ok(began.elapsed())
    };
    let (time, latencies) = tokio::try_join!(writing, find_markers(ebla, began, ticks))?;
    let measured = Measured { count: u64::from(ticks) * u64::from(rows), time, latencies };
    let [p50, p99] = [50.0, 99.0].map(|percentile| millis(&measured, percentile));
    println!(
        "Until a row is found, at {:.0} changes/s of {} asked for: p50 {p50} ms, p99 {p99} ms, of {} rows\n",
        measured.per_second(),
        args.rate,
        measured.latencies.len()
    );
    Ok(())
}

fn marker(tick: u32) -> String {
    format!("marker{tick}x")
}

/// Rows that get the text of other rows, and a new one with the tick's marker.
fn changes(texts: &[Text], tick: u32, rows: usize) -> Vec<Text> {
    let mut rng = SmallRng::seed_from_u64(tick.into());
    let changed = (1..rows).map(|row| {
        let Text { title, body, .. } = &texts[rng.random_range(0..texts.len())];
        Text { id: (tick as usize * rows + row) % texts.len(), title: title.clone(), body: body.clone() }
    });
    changed
        .chain([Text { id: texts.len() + tick as usize, title: marker(tick), body: String::new() }])
        .collect()
}

async fn find_markers(ebla: &Cluster, began: Instant, ticks: u32) -> Result<Histogram<u64>> {
    let mut lags = new_histogram();
    for tick in (1..=ticks).step_by(SAMPLE_EVERY) {
        let (word, due) = (marker(tick), began + TICK * tick);
        while ebla.search(request(&word)).await?.is_empty() {
            ensure!(due.elapsed() < PATIENCE, "{word} is not found after {PATIENCE:?}");
            sleep(TICK).await;
        }
        lags.saturating_record(due.elapsed().as_nanos().try_into()?);
    }
    Ok(lags)
}

/// Each pair writes new rows to both tables, and then changes their indexed column.
pub async fn sets(args: &Args) -> Result<()> {
    const TABLES: [(&str, Option<&str>); 2] = [("indexed", Some("by_customer")), ("plain", None)];
    let ebla = Cluster::start(args).await?;
    for (table, _) in TABLES {
        ebla.command(&["sql", &format!("CREATE TABLE {table} (customer bigint, note text)")])?;
    }
    ebla.command(&["sql", "CREATE INDEX by_customer ON indexed (customer)"])?;
    ebla.command(&["feed", "wait", "by_customer"])?;
    let mut kinds = [("new rows", Vec::new()), ("changes of the indexed column", Vec::new())];
    for pair in 0..PAIRS {
        for (_, pairs) in &mut kinds {
            let mut rates = [0.0; 2];
            for side in if pair % 2 == 0 { [0, 1] } else { [1, 0] } {
                rates[side] = turn(&ebla, TABLES[side], pair * args.sets..(pair + 1) * args.sets).await?;
            }
            pairs.push(rates);
        }
    }
    println!("| Sets/s, {CALLERS} callers | With an index, until it has caught up | Without | Ratio |");
    println!("|---|---:|---:|---:|");
    for (kind, pairs) in kinds {
        let [indexed, plain] = median(pairs);
        println!("| {kind} | {indexed:.0} | {plain:.0} | {:.2} |", indexed / plain);
    }
    Ok(())
}

/// Sets each row once and waits for the feed. Returns sets per second.
async fn turn(ebla: &Cluster, (table, feed): (&'static str, Option<&str>), rows: Range<u64>) -> Result<f64> {
    let (mut callers, began) = (JoinSet::new(), Instant::now());
    for caller in 0..CALLERS {
        let (client, rows) = (ebla.dev.client.clone(), rows.clone());
        callers.spawn(async move {
            for row in rows.skip(caller).step_by(CALLERS) {
                let value = format!(r#"{{"customer":{},"note":"{row:067}"}}"#, rand::random::<u32>());
                client.set(table, Rows::key(row), value).await?.committed()?;
            }
            Ok(())
        });
    }
    callers.join_all().await.into_iter().collect::<Result<()>>()?;
    if let Some(feed) = feed {
        ebla.command(&["feed", "wait", feed, "--timeout", "5m"])?;
    }
    Ok(Measured::whole(rows.end - rows.start, began.elapsed()).per_second())
}
