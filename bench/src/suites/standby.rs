//! Continuous backups and standbys: what rounds cost the source, how far the target and a standby lag, and how fast
//! a standby catches up. `backup.rs` runs it.
//!
//! Each cluster is one process with three tablet servers. Both share this machine, and the target is a directory.

use crate::closed_loop::{WARM_UP, run_tasks};
use crate::dev::{Dev, cpu_time, scratch};
use crate::report::{machine, print_head, print_row};
use crate::rows::Rows;
use anyhow::{Context as _, Result, ensure};
use clap::value_parser;
use ebla_client::{AckLevel, Batch, Client, Hlc, WriteOptions, v1};
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

const TABLE: &str = "bench";
const ROWS: Rows = Rows { count: 1_000_000, value_bytes: 100 };
const FEW_TABLETS: u64 = 6;
const CALLERS: usize = 64;

/// Sets per second while objects are counted. Every server has changes in every round.
const TRICKLE: f64 = 500.0;

/// No scheduled backup but the first falls into a measurement.
const BACKUP_EVERY_MS: u64 = 86_400_000;

const LOOK_EVERY: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_secs(600);

/// The sizes of this part.
#[derive(clap::Args)]
pub struct Sizes {
    /// Length of each run with a continuous schedule; lag and idle CPU take three times as long
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(2..=3600))]
    seconds: u64,
    /// Pairs of runs without and with a continuous schedule
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    pairs: u32,
    /// Tablets of the cluster with many
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u64).range(FEW_TABLETS..=20_000))]
    tablets: u64,
}

/// A cluster with one table, and the directory for its targets.
struct Source {
    dev: Dev,
    place: PathBuf,
}

/// What callers have written.
struct Written {
    per_second: f64,
    /// Also those of the warm-up.
    versions: u64,
    last_ts: Hlc,
}

pub async fn run(ebla: &Path, dir: &Path, sizes: &Sizes) -> Result<()> {
    let (scratch, time) = (scratch(dir)?, Duration::from_secs(sizes.seconds));
    let place = fs::canonicalize(&scratch)?;
    println!("{}; sets of {} bytes at copies=2 of 3", machine(&place)?, ROWS.value_bytes);
    let source = Source::start(ebla, place.join("source"), FEW_TABLETS).await?;
    let [with, without] = highest_rates(&source, sizes.pairs, time).await?;
    print_head("Sets per second", ["Continuous schedule", "None"]);
    print_row(&format!("{CALLERS} callers"), [with, without], 0);

    let (url, standby) = (source.schedule("followed").await?, start(ebla, &place.join("standby")).await?);
    standby.client.admin().create_standby(v1::CreateStandbyRequest { url, ..Default::default() }).await?;
    print_lags(&source, &standby, without / 2.0, 3 * time).await?;
    let (versions, took) = catch_up(&source, &standby, time).await?;
    print_head("Versions per second", ["Standby catches up", "Source writes"]);
    print_row(&format!("a backlog of {versions}"), [versions as f64 / took.as_secs_f64(), without], 0);
    drop((source, standby));

    let many = costs(&Source::start(ebla, place.join("many"), sizes.tablets).await?, time).await?;
    let few = costs(&Source::start(ebla, place.join("few"), FEW_TABLETS).await?, time).await?;
    print_head("Cost", [&format!("{} tablets", sizes.tablets), &format!("{FEW_TABLETS} tablets")]);
    let names = ["idle CPU without rounds, % of a core", "idle CPU with rounds", "objects per round of sets"];
    for (at, name) in names.into_iter().enumerate() {
        print_row(name, [many[at], few[at]], 2);
    }
    Ok(())
}

/// The mean rates with and without a schedule. Pairs alternate their order, because the table grows.
async fn highest_rates(source: &Source, pairs: u32, time: Duration) -> Result<[f64; 2]> {
    let mut rates = [0.0; 2];
    for pair in 0..pairs {
        for has_schedule in [pair % 2 == 1, pair % 2 == 0] {
            let url = if has_schedule { Some(source.schedule(&format!("pair-{pair}")).await?) } else { None };
            let rate = source.write(f64::INFINITY, time).await?.per_second;
            eprintln!("pair {pair}, continuous schedule {has_schedule}: {rate:.0} sets per second");
            rates[usize::from(!has_schedule)] += rate / f64::from(pairs);
            if let Some(url) = url {
                source.dev.client.admin().remove_backup_schedule(&url).await?;
            }
        }
    }
    Ok(rates)
}

async fn print_lags(source: &Source, standby: &Dev, rate: f64, time: Duration) -> Result<()> {
    // The first restore ends, and the lag of an idle source does not count.
    applied(&standby.client, Hlc(1)).await?;
    applied(&standby.client, source.write(rate, WARM_UP).await?.last_ts).await?;
    let (written, target, follower) = tokio::try_join!(
        source.write(rate, time),
        lag(&source.dev.client, time),
        lag(&standby.client, time)
    )?;
    let reached = written.per_second;
    println!("\n| Lag at {reached:.0} of {rate:.0} sets per second | Mean s | Max s |\n|---|---:|---:|");
    for (name, [mean, max]) in [("target", target), ("standby", follower)] {
        println!("| {name} | {mean:.2} | {max:.2} |");
    }
    applied(&standby.client, written.last_ts).await
}

/// The mean and the highest lag of a cluster, in seconds.
async fn lag(client: &Client, time: Duration) -> Result<[f64; 2]> {
    let (end, mut lags) = (Instant::now() + time, Vec::new());
    while Instant::now() < end {
        lags.push(client.admin().standby_status().await?.lag_ms as f64 / 1e3);
        sleep(LOOK_EVERY).await;
    }
    Ok([lags.iter().sum::<f64>() / lags.len() as f64, lags.into_iter().fold(0.0, f64::max)])
}

/// Suspends the standby while the source writes at its highest rate. Gives the versions, and the time until the
/// standby has them. That includes its recovery from the pause.
async fn catch_up(source: &Source, standby: &Dev, time: Duration) -> Result<(u64, Duration)> {
    let process = Pid::from_raw(i32::try_from(standby.id())?).context("the standby has no process")?;
    kill_process(process, Signal::STOP)?;
    let written = source.write(f64::INFINITY, time).await?;
    applied(&source.dev.client, written.last_ts).await?;
    kill_process(process, Signal::CONT)?;
    let began = Instant::now();
    applied(&standby.client, written.last_ts).await?;
    Ok((written.versions, began.elapsed()))
}

/// The idle CPU without and with a schedule, and the objects per round while sets reach all tablets.
async fn costs(source: &Source, time: Duration) -> Result<[f64; 3]> {
    let without = idle_percent(&source.dev, 3 * time).await?;
    source.schedule("target").await?;
    let with = idle_percent(&source.dev, 3 * time).await?;
    let timelines = source.place.join("target/timelines");
    let before = objects(&timelines)?;
    applied(&source.dev.client, source.write(TRICKLE, time).await?.last_ts).await?;
    let new: Vec<_> = objects(&timelines)?.into_iter().filter(|path| !before.contains(path)).collect();
    let rounds = new.iter().filter(|path| path.parent().is_some_and(|dir| dir.ends_with("rounds"))).count();
    Ok([without, with, new.len() as f64 / rounds as f64])
}

async fn idle_percent(dev: &Dev, time: Duration) -> Result<f64> {
    dev.settle().await?;
    let before = cpu_time(dev.id())?;
    sleep(time).await;
    Ok((cpu_time(dev.id())? - before).div_duration_f64(time) * 100.0)
}

/// All files in a directory and below.
fn objects(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        files.extend(if path.is_dir() { objects(&path)? } else { vec![path] });
    }
    Ok(files)
}

/// Waits until a standby has the writes up to `ts`, or the target of a source has them.
async fn applied(client: &Client, ts: Hlc) -> Result<()> {
    let began = Instant::now();
    loop {
        let status = client.admin().standby_status().await?;
        if status.applied_ts >= ts.0 {
            return Ok(());
        }
        ensure!(began.elapsed() < PATIENCE, "timestamp {} does not arrive: {status:?}", ts.0);
        sleep(LOOK_EVERY).await;
    }
}

async fn start(ebla: &Path, data_dir: &Path) -> Result<Dev> {
    Dev::start_with(ebla, data_dir, &["--http", "127.0.0.1:0", "--postgres", "127.0.0.1:0"]).await
}

impl Source {
    async fn start(ebla: &Path, place: PathBuf, tablets: u64) -> Result<Self> {
        fs::create_dir(&place)?;
        let dev = start(ebla, &place.join("cluster")).await?;
        let spec = Some(v1::TableSpec { replicas: 3, ..v1::TableSpec::default() });
        let table = v1::CreateTableRequest {
            name: TABLE.to_owned(),
            spec,
            split_keys: ROWS.split_keys(tablets),
            ..Default::default()
        };
        dev.client.admin().create_table(table).await?;
        dev.settle().await?;
        Ok(Self { dev, place })
    }

    /// Sets a continuous schedule to a new directory, and waits for its first backup. Gives its URL.
    async fn schedule(&self, name: &str) -> Result<String> {
        let (url, admin) = (format!("file://{}", self.place.join(name).display()), self.dev.client.admin());
        let schedule = v1::BackupSchedule {
            url: url.clone(),
            every_ms: BACKUP_EVERY_MS,
            full_every_ms: BACKUP_EVERY_MS,
            keep: 1,
            ..Default::default()
        };
        admin
            .set_backup_schedule(v1::SetBackupScheduleRequest {
                schedule: Some(schedule),
                continuous: Some(true),
                ..Default::default()
            })
            .await?;
        let began = Instant::now();
        loop {
            let schedule =
                admin.list_backup_schedules().await?.schedules.pop().context("the schedule is gone")?;
            if schedule.last_ts > 0 {
                return Ok(url);
            }
            ensure!(schedule.failures == 0 && began.elapsed() < PATIENCE, "there is no backup: {schedule:?}");
            sleep(LOOK_EVERY).await;
        }
    }

    /// Sets any rows, at most `rate` a second.
    async fn write(&self, rate: f64, time: Duration) -> Result<Written> {
        let (client, began) = (self.dev.client.clone(), Instant::now());
        let (versions, last_ts) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let (begun, newest) = (Arc::clone(&versions), Arc::clone(&last_ts));
        let measured = run_tasks(CALLERS, time, move |rng| {
            let (client, newest, number) = (client.clone(), Arc::clone(&newest), ROWS.any(rng));
            let due = began + Duration::from_secs_f64(begun.fetch_add(1, Ordering::Relaxed) as f64 / rate);
            async move {
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                let batch = Batch::new().set(Rows::key(number), ROWS.value(number));
                let options = WriteOptions { ack: Some(AckLevel::Copies(2)) };
                let ts = client.write(TABLE, batch, options).await?.committed()?.ts;
                newest.fetch_max(ts.0, Ordering::Relaxed);
                Ok(())
            }
        });
        Ok(Written {
            per_second: measured.await?.per_second(),
            versions: versions.load(Ordering::Relaxed),
            last_ts: Hlc(last_ts.load(Ordering::Relaxed)),
        })
    }
}
