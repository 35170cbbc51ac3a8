//! `ebla-bench series`: points that are written, their space, and their sums, with Prometheus beside them on
//! the same points.
//!
//! All points lie in the past, every ten seconds one for each series. They go in runs of 100 into one table
//! with one copy. Servers pack points some time after they were written, so their space is computed here:
//! that of the packed runs and their keys. Each part ends after a time, also when a server no longer answers.

use crate::brokers::version;
use crate::dev::{Dev, scratch};
use crate::prometheus::Prometheus;
use crate::report::machine;
use anyhow::{Context as _, Result, ensure};
use ebla_client::{Client, Points, SeriesPoints, SeriesQuery, Shape, WriteOptions, v1};
use ebla_kernel::limits::SERIES_BLOCK_MS_DEFAULT;
use ebla_kernel::shape::series::{Blocks, home_slot, route};
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use tokio::time::timeout;

const TABLE: &str = "metrics";

const SECOND_US: u64 = 1_000_000;

const HOUR_US: u64 = 3_600 * SECOND_US;

/// Time between the points of a series.
const STEP_US: u64 = 10 * SECOND_US;

/// Points of one series that are written together.
const RUN: usize = 100;

/// Calls that are under way: each writes a run of every series.
const CALLS: usize = 8;

/// How often each query runs: the middle time counts.
const QUERIES: usize = 7;

/// How long one of them may take over everything.
const PATIENCE: Duration = Duration::from_secs(600);

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// The `prometheus` binary: its name, or an absolute path
    #[arg(long, default_value = "prometheus")]
    prometheus: String,
    /// Series
    #[arg(long, default_value_t = 100)]
    series: usize,
    /// Days of points
    #[arg(long, default_value_t = 7)]
    days: u64,
    /// Where to put the temporary directory
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

/// What one of them needs.
struct Measured {
    written: Duration,
    point_bytes: f64,
    summed: Duration,
}

pub async fn run(args: Args) -> Result<()> {
    let place = scratch(&args.dir)?;
    let now_us = u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros())?;
    let to_us = now_us / HOUR_US * HOUR_US;
    let from_us = to_us.saturating_sub(args.days * 24 * HOUR_US);
    let all: Vec<Points> = (0..args.series).map(|series| walk(series as u64, (from_us, to_us))).collect();

    let dev = Dev::start(&args.ebla, &place.path().join("cluster")).await?;
    let ebla = timeout(PATIENCE, measure_ebla(&dev, &all, (from_us, to_us)));
    let ebla = ebla.await.context("the cluster takes too long")??;
    drop(dev);
    let prometheus = match Prometheus::start(args.prometheus.as_ref(), place.path()).await? {
        Some(server) => {
            let measured = timeout(PATIENCE, measure_prometheus(server, &all, (from_us, to_us)));
            Some(measured.await.context("Prometheus takes too long")??)
        }
        None => {
            eprintln!("{} is not installed: left out", args.prometheus);
            None
        }
    };

    let points: usize = all.iter().map(Points::len).sum();
    let beside = version(&args.prometheus).map(|version| format!("; beside {version}")).unwrap_or_default();
    println!("{points} points of {} series, {}{beside}\n", args.series, machine(place.path())?);
    println!("| | Ebla | Prometheus |\n|---|---:|---:|");
    let print = |what: &str, show: &dyn Fn(&Measured) -> String| {
        let beside = prometheus.as_ref().map_or_else(|| "-".to_owned(), show);
        println!("| {what} | {} | {beside} |", show(&ebla));
    };
    print("points written per s", &|all| format!("{:.0}", points as f64 / all.written.as_secs_f64()));
    print("bytes of a point", &|all| format!("{:.2}", all.point_bytes));
    print("all summed up by hour, ms", &|all| format!("{:.1}", all.summed.as_secs_f64() * 1_000.0));
    Ok(())
}

/// A load that rises and falls by hundredths.
fn walk(seed: u64, (from_us, to_us): (u64, u64)) -> Points {
    let (mut random, mut points) = (SmallRng::seed_from_u64(seed), Points::of_width(1));
    let mut hundredths: i32 = 500;
    for time_us in (from_us..to_us).step_by(STEP_US as usize) {
        hundredths = (hundredths + random.random_range(-5..=5)).clamp(0, 10_000);
        points.push(time_us, &[f64::from(hundredths) / 100.0]);
    }
    points
}

/// The next points of a series, from one place up to another.
fn part(all: &Points, from: usize, to: usize) -> Points {
    let (from, to) = (from.min(all.len()), to.min(all.len()));
    Points { times_us: all.times_us[from..to].to_vec(), width: 1, values: all.values[from..to].to_vec() }
}

async fn measure_ebla(dev: &Dev, all: &[Points], (from_us, to_us): (u64, u64)) -> Result<Measured> {
    let shape = v1::TableShape::Series as i32;
    let spec = Some(v1::TableSpec { shape, replicas: 1, ..v1::TableSpec::default() });
    let table = v1::CreateTableRequest { name: TABLE.to_owned(), spec, ..Default::default() };
    dev.client.admin().create_table(table).await?;

    let since = Instant::now();
    let points = all.iter().map(Points::len).max().unwrap_or_default();
    let writes = (0..points).step_by(RUN).map(|from| write(&dev.client, all, from));
    stream::iter(writes).buffer_unordered(CALLS).try_collect::<()>().await?;
    let written = since.elapsed();

    dev.settle().await?;
    let query = SeriesQuery::prefix("cpu/").between(from_us, to_us);
    let mut times = Vec::new();
    for _ in 0..QUERIES {
        let since = Instant::now();
        let sums = dev.client.sum_points(TABLE, &query, HOUR_US, false).await?;
        times.push(since.elapsed());
        ensure!(
            sums.steps.len() as u64 == (to_us - from_us) / HOUR_US * all.len() as u64,
            "hours are missing"
        );
    }
    Ok(Measured { written, point_bytes: packed_bytes(all), summed: median(times) })
}

async fn write(client: &Client, all: &[Points], from: usize) -> Result<()> {
    let runs = all.iter().enumerate();
    let runs = runs.map(|(series, points)| SeriesPoints {
        series: format!("cpu/host-{series}").into(),
        points: part(points, from, from + RUN),
    });
    let unwritten = client.write_points(TABLE, runs.collect(), WriteOptions::default()).await?;
    unwritten.into_iter().next().map_or(Ok(()), |points| Err(points.error.into()))
}

/// Bytes of a point in the runs that the cluster makes of many.
fn packed_bytes(all: &[Points]) -> f64 {
    let shape = Shape::Series { block_ms: SERIES_BLOCK_MS_DEFAULT, keep_ms: None };
    let Some(blocks) = Blocks::of(shape) else { return f64::NAN };
    let (mut bytes, mut points) = (0, 0);
    for (number, series) in all.iter().enumerate() {
        let name = format!("cpu/host-{number}");
        let mut from = 0;
        while let Some(first_us) = series.times_us.get(from) {
            let chunk = blocks.chunk_of(*first_us);
            let end_us = blocks.start_of(blocks.after(chunk));
            let to = series.times_us.partition_point(|time_us| *time_us < end_us);
            let key = route(home_slot(name.as_bytes()), name.as_bytes(), chunk);
            bytes += key.len() + part(series, from, to).encode(blocks.start_of(chunk)).len();
            points += to - from;
            from = to;
        }
    }
    bytes as f64 / points as f64
}

async fn measure_prometheus(
    mut server: Prometheus,
    all: &[Points],
    (from_us, to_us): (u64, u64),
) -> Result<Measured> {
    let since = Instant::now();
    let points = all.iter().map(Points::len).max().unwrap_or_default();
    for from in (0..points).step_by(RUN) {
        let runs: Vec<Points> = all.iter().map(|points| part(points, from, from + RUN)).collect();
        server.write(&runs).await?;
    }
    let written = since.elapsed();
    let bytes = server.stored_bytes().await?;

    let (from_s, to_s) = ((from_us + HOUR_US) / SECOND_US, to_us / SECOND_US);
    let query = format!(
        "GET /api/v1/query_range?query=sum_over_time(cpu[1h])&start={from_s}&end={to_s}&step={}",
        HOUR_US / SECOND_US
    );
    let mut times = Vec::new();
    for _ in 0..QUERIES {
        let since = Instant::now();
        server.ask(&query).await?;
        times.push(since.elapsed());
    }
    let points: usize = all.iter().map(Points::len).sum();
    Ok(Measured { written, point_bytes: bytes as f64 / points as f64, summed: median(times) })
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}
