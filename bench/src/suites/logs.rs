//! `ebla-bench logs`: how fast logs take and give messages, with NATS JetStream and Redis Streams beside them
//! in the same run.
//!
//! - appends: many callers, each with one message under way;
//! - one consumer group that is behind by all these messages;
//! - at a steady rate: the time from the call of an append until the consumer has the message;
//! - a plain read of all messages, and what idle topics cost (logs only).
//!
//! Each part ends after a time, also when a server no longer answers.

use crate::brokers::version;
use crate::closed_loop::{Measured, new_histogram, run_tasks};
use crate::dev::{Dev, scratch};
use crate::queues::{Appender, Consumer, Queue};
use crate::report::machine;
use anyhow::{Context as _, Result, ensure};
use ebla_client::{Batch, Bytes, Client, ReadLog, WriteOptions};
use ebla_kernel::shape::log::Message;
use futures::StreamExt as _;
use hdrhistogram::Histogram;
use rand::RngExt as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Bytes of each message.
const MESSAGE_BYTES: usize = 100;

/// Between two handfuls of appends at a steady rate.
const PACE: Duration = Duration::from_millis(5);

/// Topics that one batch makes.
const BATCH: u64 = 1_000;

/// How much longer than planned a part may take.
const SLACK: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// The `nats-server` binary: its name, or an absolute path
    #[arg(long, default_value = "nats-server")]
    nats: String,
    /// Callers that append
    #[arg(long, default_value_t = 256)]
    callers: usize,
    /// How long they do, in seconds
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Messages per second at the steady rate
    #[arg(long, default_value_t = 10_000)]
    rate: u64,
    /// Idle topics; 0 for no such measurement
    #[arg(long, default_value_t = 1_000_000)]
    topics: u64,
    /// Where to put the temporary directory
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

/// What a queue does.
struct Row {
    name: &'static str,
    appended: Measured,
    consumed_per_s: f64,
    /// From the call of an append until its message is there, at the steady rate.
    arrived_us: Histogram<u64>,
}

pub async fn run(args: Args) -> Result<()> {
    let place = scratch(&args.dir)?;
    let dev = Dev::start(&args.ebla, &place.path().join("cluster")).await.context("the cluster")?;
    let mut rows = vec![measure(&Queue::ebla(&dev.client, 3).await?, &args).await?];
    let mut notes = vec![read_all(&dev.client).await?];
    if args.topics > 0 {
        notes.push(idle_topics(&dev, args.topics).await?);
    }
    // One after the other: they share the disk and the cores.
    drop(dev);
    let nats = version(&args.nats).unwrap_or_else(|| format!("{} is not installed", args.nats));
    for is_synced in [true, false] {
        let way = if is_synced { "always synced" } else { "synced now and then" };
        let queue = Queue::jetstream(&args.nats, place.path(), is_synced).await;
        rows.extend(beside(queue, &format!("JetStream, {way} ({nats})"), &args).await);
    }
    let single = Dev::start_with(&args.ebla, &place.path().join("single"), &["--servers=1"]).await?;
    let mut unreplicated = vec![measure(&Queue::ebla(&single.client, 1).await?, &args).await?];
    drop(single);
    unreplicated.extend(beside(Queue::redis(place.path()).await, "Redis Streams", &args).await);
    notes.extend([Some(nats), version("redis-server")].into_iter().flatten());

    println!(
        "{}, {} callers, messages of {MESSAGE_BYTES} bytes; servers and client on one machine\n",
        machine(place.path())?,
        args.callers
    );
    print(&rows, args.rate);
    println!();
    print(&unreplicated, args.rate);
    println!("\n{}", notes.join("; "));
    Ok(())
}

/// Measures another queue. One that does not work is left out, and the others still count.
async fn beside(queue: Result<Option<Queue>>, name: &str, args: &Args) -> Option<Row> {
    let measured = match queue {
        Ok(Some(queue)) => measure(&queue, args).await.map(Some),
        Ok(None) => Ok(None),
        Err(error) => Err(error),
    };
    match measured {
        Ok(Some(row)) => return Some(row),
        Ok(None) => eprintln!("{name} is left out: its server is not installed, or cannot do this"),
        Err(error) => eprintln!("{name} is left out: {error:#}"),
    }
    None
}

fn print(rows: &[Row], rate: u64) {
    let steady = format!("p50 ms at {rate} per s");
    println!("| | appends per s | p50 ms | p99 ms | Ebla / this | consumed per s | {steady} | p99 ms |");
    println!("|---|---:|---:|---:|---:|---:|---:|---:|");
    let ebla = rows.first().map_or(0.0, |ebla| ebla.appended.per_second());
    for Row { name, appended, consumed_per_s, arrived_us } in rows {
        let took_ms = |quantile| appended.latencies.value_at_quantile(quantile) as f64 / 1_000_000.0;
        let arrived_ms = |quantile| arrived_us.value_at_quantile(quantile) as f64 / 1_000.0;
        println!(
            "| {name} | {:.0} | {:.1} | {:.1} | {:.2} | {consumed_per_s:.0} | {:.1} | {:.1} |",
            appended.per_second(),
            took_ms(0.5),
            took_ms(0.99),
            ebla / appended.per_second(),
            arrived_ms(0.5),
            arrived_ms(0.99),
        );
    }
}

async fn measure(queue: &Queue, args: &Args) -> Result<Row> {
    let (name, planned) = (queue.name(), Duration::from_secs(args.seconds));
    let within = planned + SLACK;
    let appender = queue.appender().await?;
    let shared = appender.clone();
    let appended = run_tasks(args.callers, planned, move |chance| {
        let (appender, key) = (shared.clone(), chance.random());
        async move { appender.append(key, vec![b'x'; MESSAGE_BYTES]).await }
    });
    let appended = timeout(within, appended).await.context("appends are not answered")??;
    let mut consumer = queue.consumer().await?;
    let consumed_per_s = timeout(within, catch_up(&mut consumer, appended.count));
    let consumed_per_s = consumed_per_s.await.context("the consumer does not catch up")??;
    let arrived_us = timeout(within, steady(&appender, &mut consumer, args));
    let arrived_us = arrived_us.await.context("the consumer does not keep up")??;
    eprintln!("{name}: done");
    Ok(Row { name, appended, consumed_per_s, arrived_us })
}

/// Takes all messages of the first part. Some more are there: those of its first and last moments.
async fn catch_up(consumer: &mut Consumer, behind: u64) -> Result<f64> {
    let since = Instant::now();
    for _ in 0..behind {
        consumer.next().await?;
    }
    Ok(behind as f64 / since.elapsed().as_secs_f64())
}

/// Appends at a steady rate, and notes when each message arrives.
async fn steady(appender: &Appender, consumer: &mut Consumer, args: &Args) -> Result<Histogram<u64>> {
    let (began, mut took_us) = (Instant::now(), new_histogram());
    let appending = tokio::spawn(append_steadily(appender.clone(), began, (args.rate, args.seconds)));
    let wanted = args.rate * args.seconds;
    while took_us.len() < wanted {
        let message = consumer.next().await?;
        let sent = message.first_chunk().map_or(0, |sent| u64::from_be_bytes(*sent));
        // Others are left from the measurement before.
        if sent != u64::from_be_bytes([b'x'; 8]) {
            let now = u64::try_from(began.elapsed().as_micros())?;
            took_us.saturating_record(now.saturating_sub(sent));
        }
    }
    appending.await??;
    Ok(took_us)
}

async fn append_steadily(appender: Appender, began: Instant, (rate, seconds): (u64, u64)) -> Result<()> {
    let mut pace = tokio::time::interval(PACE);
    let (wanted, mut appends) = (rate * seconds, JoinSet::new());
    let mut count = 0;
    while count < wanted {
        pace.tick().await;
        let due = (began.elapsed().as_secs_f64() * rate as f64) as u64;
        while count < due.min(wanted) {
            count += 1;
            let mut message = vec![b'x'; MESSAGE_BYTES];
            let sent_us = u64::try_from(began.elapsed().as_micros())?;
            message[..8].copy_from_slice(&sent_us.to_be_bytes());
            let (appender, key) = (appender.clone(), u32::try_from(count % 1_000)?);
            appends.spawn(async move { appender.append(key, message).await });
        }
        while let Some(appended) = appends.try_join_next() {
            appended??;
        }
    }
    while let Some(appended) = appends.join_next().await {
        appended??;
    }
    Ok(())
}

/// Reads the topic from its beginning, without a consumer group.
async fn read_all(client: &Client) -> Result<String> {
    let (since, mut count) = (Instant::now(), 0_u64);
    let mut messages = client.read_log("queue", "q", ReadLog::default());
    while let Some(message) = messages.next().await {
        message?;
        count += 1;
    }
    ensure!(count > 0, "the topic is empty");
    let per_s = count as f64 / since.elapsed().as_secs_f64();
    Ok(format!("a plain read of the log gives {per_s:.0} messages per s"))
}

/// One message in each of very many topics.
async fn idle_topics(dev: &Dev, topics: u64) -> Result<String> {
    let (before, since) = (dev.resident_bytes()?, Instant::now());
    let mut making = JoinSet::new();
    for first in (0..topics).step_by(usize::try_from(BATCH)?) {
        while making.len() >= 16 {
            making.join_next().await.context("some are under way")???;
        }
        making.spawn(make_topics(dev.client.clone(), first..topics.min(first + BATCH)));
    }
    while let Some(made) = making.join_next().await {
        made??;
    }
    let took = since.elapsed();
    dev.settle().await?;
    let bytes = dev.resident_bytes()?.saturating_sub(before) / topics;
    Ok(format!("{topics} topics in {:.0} s, {bytes} bytes of memory for each", took.as_secs_f64()))
}

async fn make_topics(client: Client, topics: std::ops::Range<u64>) -> Result<()> {
    let shape = client.shape("queue").await?;
    let mut batch = Batch::new();
    for topic in topics {
        let message = Message { routing_key: Bytes::new(), value: Bytes::from_static(b"hello") };
        batch = batch.op(None, message.append(format!("topic-{topic:08}").as_bytes(), shape)?);
    }
    for part in client.write_split("queue", batch, WriteOptions::default()).await? {
        part.result?.committed()?;
    }
    Ok(())
}
