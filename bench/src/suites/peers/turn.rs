//! Turns: the callers of a workload work on one database while the others rest.

use super::data::Data;
use super::database::{Database, Kind, Link};
use super::workload::{Call, Scenario, Workload};
use crate::closed_loop::{Caller, Measured, WARM_UP, new_histogram};
use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use rand::SeedableRng as _;
use rand::rngs::SmallRng;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// Longest wait before a turn for the work that earlier turns have left.
const REST_BEFORE_TURN: Duration = Duration::from_secs(2);

/// Servers rest if together they work less than a fifth of this time.
const REST_WINDOW: Duration = Duration::from_millis(200);

/// Gets of each caller before the first turn. Clients open their connections when they need them.
const OPENING_GETS: usize = 10;

/// Pause of a caller after an error.
const ERROR_PAUSE: Duration = Duration::from_millis(10);

/// A server that keeps its callers waiting for this long ends the run.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// What a database did in a turn.
pub struct Turn {
    pub kind: Kind,
    /// The calls that succeeded.
    pub measured: Measured,
    /// Time that its servers worked meanwhile.
    pub cpu_time: Duration,
    pub errors: u64,
    /// Calls of the caller that was served least.
    pub fewest_calls: u64,
    /// The longest call, also of those that outlasted the turn.
    pub longest: Duration,
}

/// A workload, and the median turn of each database that took part.
pub struct Line {
    pub workload: Workload,
    pub data: Data,
    pub results: Vec<Turn>,
}

impl Line {
    pub fn per_second(&self, kind: Kind) -> Option<f64> {
        self.results.iter().find(|turn| turn.kind == kind).map(|turn| turn.measured.per_second())
    }
}

/// Parses the length of a turn.
pub fn seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse::<f64>().ok().filter(|seconds| (0.1..=3600.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or("give a number from 0.1 to 3600")
}

/// Returns a line for each workload. They take turns too, and differ only in their call.
pub async fn take_turns(
    databases: &mut [Database],
    workloads: &[Workload],
    count: usize,
    time: Duration,
) -> Result<Vec<Line>> {
    let mut all = Vec::new();
    for database in databases.iter() {
        all.push(connect(database, workloads[0]).await?);
    }
    let data = databases[0].data;
    let mut lines: Vec<_> =
        workloads.iter().map(|&workload| Line { workload, data, results: Vec::new() }).collect();
    for round in 0..count {
        for Line { workload, results, .. } in &mut lines {
            // Every database gets the same calls, and no round repeats rows that an earlier one left in a cache.
            let mut seed = DefaultHasher::new();
            (workload.name(), workload.scenario as u8, round).hash(&mut seed);
            for (at, links) in all.iter_mut().enumerate() {
                // A thin client sends no heartbeats, so a server may have closed its line since its last turn.
                if round > 0 && workload.scenario == Scenario::Thin {
                    links.clear();
                    *links = connect(&databases[at], *workload).await?;
                }
                rest(databases, REST_BEFORE_TURN).await?;
                let (database, name) = (&mut databases[at], workload.name());
                if data.is_cold {
                    database.processes.evict_files();
                } else {
                    database.processes.warm_files();
                }
                let turn =
                    timeout(time + SILENCE_MAX, take(database, links, workload.call, time, seed.finish()))
                        .await;
                database.processes.check()?;
                let turn = turn.with_context(|| format!("{} does not answer", database.kind.name()))??;
                eprintln!("{name}, {}: {:.0} per s", turn.kind.name(), turn.measured.per_second());
                results.push(turn);
            }
        }
    }
    for Line { results, .. } in &mut lines {
        let median_of =
            |database: &Database| median(results.extract_if(.., |turn| turn.kind == database.kind).collect());
        *results = databases.iter().map(median_of).collect();
    }
    Ok(lines)
}

/// The median turn by throughput, with the errors and the worst caller and call of all turns.
fn median(mut turns: Vec<Turn>) -> Turn {
    turns.sort_by_key(|turn| turn.measured.count);
    Turn {
        errors: turns.iter().map(|turn| turn.errors).sum(),
        fewest_calls: turns.iter().map(|turn| turn.fewest_calls).min().unwrap_or_default(),
        longest: turns.iter().map(|turn| turn.longest).max().unwrap_or_default(),
        ..turns.swap_remove((turns.len() - 1) / 2)
    }
}

/// Waits until the servers have next to nothing to do, or for `time_max`.
pub async fn rest(databases: &[Database], time_max: Duration) -> Result<()> {
    let worked = || databases.iter().map(|database| database.processes.cpu_time()).sum::<Result<Duration>>();
    let until = Instant::now() + time_max;
    loop {
        let before = worked()?;
        sleep(REST_WINDOW).await;
        if worked()?.saturating_sub(before) < REST_WINDOW / 5 || Instant::now() >= until {
            return Ok(());
        }
    }
}

/// As [`open`], with a time limit.
async fn connect(database: &Database, workload: Workload) -> Result<Vec<Link>> {
    let links = timeout(SILENCE_MAX, open(database, workload)).await.context("no answer");
    links.and_then(|links| links).with_context(|| format!("connect to {}", database.kind.name()))
}

/// The links of all callers, with their connections open.
async fn open(database: &Database, workload: Workload) -> Result<Vec<Link>> {
    if workload.call == Call::AgedQueue {
        return database.aged_queues(workload.callers).await;
    }
    let gets = async |(number, mut link): (u64, Link)| {
        let mut rng = SmallRng::seed_from_u64(number);
        for _ in 0..OPENING_GETS {
            link.call(Call::Get, database.data, &database.inserts, &mut rng).await?;
        }
        anyhow::Ok(link)
    };
    try_join_all((0..).zip(database.prepare(workload).await?).map(gets)).await
}

/// One turn. Each link is lent to a task in a closed loop.
async fn take(
    database: &Database,
    links: &mut Vec<Link>,
    call: Call,
    time: Duration,
    seed: u64,
) -> Result<Turn> {
    let (kind, data, mut tasks) = (database.kind, database.data, JoinSet::new());
    for (number, mut link) in (0..).zip(links.drain(..)) {
        let inserts = Arc::clone(&database.inserts);
        tasks.spawn(async move {
            let mut caller = Caller::new(seed.wrapping_add(number), time);
            let (mut errors, mut last_error, mut longest) = (0, None, Duration::ZERO);
            loop {
                let called = Instant::now();
                let goes_on = match link.call(call, data, &inserts, &mut caller.rng).await {
                    Ok(()) => caller.note(called),
                    Err(error) => {
                        (errors, last_error) = (errors + 1, Some(error));
                        sleep(ERROR_PAUSE).await;
                        Instant::now() < caller.end
                    }
                };
                longest = longest.max(called.elapsed());
                if !goes_on {
                    return (link, caller.latencies, errors, last_error, longest);
                }
            }
        });
    }
    sleep(WARM_UP).await;
    let before = database.processes.cpu_time()?;
    sleep(time).await;
    let cpu_time = database.processes.cpu_time()?.saturating_sub(before);
    let (mut all, mut errors, mut any_error) = (new_histogram(), 0, None);
    let (mut fewest_calls, mut longest) = (u64::MAX, Duration::ZERO);
    for (link, latencies, count, error, own_longest) in tasks.join_all().await {
        links.push(link);
        (fewest_calls, longest) = (fewest_calls.min(latencies.len()), longest.max(own_longest));
        all.add(latencies)?;
        (errors, any_error) = (errors + count, any_error.or(error));
    }
    if let Some(error) = any_error {
        eprintln!("{}: {errors} errors, such as: {error:#}", kind.name());
    }
    Ok(Turn { kind, measured: Measured::of(all, time), cpu_time, errors, fewest_calls, longest })
}
