//! `ebla-bench peers`: Ebla beside Redis, Valkey, Kvrocks and etcd, on one machine and with the same durability.
//!
//! Workloads that need the same rows and copies share their servers. The databases take turns, so that
//! what else the machine does hits all of them.
//!
//! | File | What it holds |
//! |---|---|
//! | `workload.rs`, `data.rs` | scenarios and their workloads; keys and values |
//! | `database.rs`, `processes.rs` | the same calls for every database; the processes of one |
//! | `cluster.rs`, `resp.rs`, `etcd.rs` | Ebla; Redis, Valkey and Kvrocks; etcd |
//! | `ycsb.rs` | the workloads A to F of YCSB |
//! | `thin.rs` | Ebla without its client library |
//! | `queue.rs` | a queue through which many jobs have passed |
//! | `pinning.rs` | one core for the servers, and one for the callers |
//! | `turn.rs`, `tables.rs` | the measurement; the result as markdown |
//! | `transactions.rs` | `ebla-bench transactions`, which uses the same parts |

mod cluster;
mod data;
mod database;
mod etcd;
mod pinning;
pub(super) mod processes;
mod queue;
mod resp;
mod tables;
mod thin;
pub mod transactions;
mod turn;
mod workload;
mod ycsb;

use crate::brokers::{find, version};
use crate::dev::scratch;
use crate::report::machine;
use anyhow::{Result, bail, ensure};
use data::Data;
use database::{Database, Kind};
use pinning::Pinned;
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};
use turn::{Line, seconds};
use workload::{Call, Scenario, Workload};

/// Longest wait for the compactions that follow a load.
const REST_AFTER_LOAD: Duration = Duration::from_secs(60);

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: String,
    /// An earlier build of Ebla, to measure in turns with this one
    #[arg(long)]
    before: Option<PathBuf>,
    /// The Redis server: a path, or a name on PATH
    #[arg(long, default_value = "redis-server")]
    redis: String,
    /// The Valkey server: a path, or a name on PATH
    #[arg(long, default_value = "valkey-server")]
    valkey: String,
    /// The Kvrocks server: a path, or a name on PATH
    #[arg(long, default_value = "kvrocks")]
    kvrocks: String,
    /// The etcd server: a path, or a name on PATH
    #[arg(long, default_value = "etcd")]
    etcd: String,
    /// Scenarios to run
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "separate,thin,shared,large,text,pinned,skewed,ycsb"
    )]
    scenarios: Vec<Scenario>,
    /// Databases to measure
    #[arg(long, value_enum, value_delimiter = ',', default_value = "ebla,redis,valkey,kvrocks,etcd")]
    databases: Vec<Kind>,
    /// Workloads to run, named by call and callers, such as get-256,set-1,replicated-set-16; default: all
    #[arg(long, value_delimiter = ',')]
    workloads: Vec<String>,
    /// Seconds of each turn
    #[arg(long, default_value = "2", default_value_if("quick", "true", "0.2"), value_parser = seconds)]
    seconds: Duration,
    /// Turns of each database in each workload; the median counts
    #[arg(long, default_value = "3", default_value_if("quick", "true", "1"))]
    turns: NonZeroUsize,
    /// Rows of 100 bytes, for the scenarios separate, thin, shared and pinned; also the finished jobs of the aged queues, and
    /// the rows of 1,000 bytes for YCSB
    #[arg(long, default_value = "100000", default_value_if("quick", "true", "5000"))]
    rows: NonZeroU64,
    /// Rows of 1,000 bytes, for the scenarios large and text
    #[arg(long, default_value = "3000000", default_value_if("quick", "true", "20000"))]
    large_rows: NonZeroU64,
    /// Tablets of Ebla's table
    #[arg(long, default_value = "6")]
    tablets: NonZeroU64,
    /// Evict a database's files from the page cache before each turn, instead of reading them into it
    #[arg(long)]
    cold: bool,
    /// Only show that everything works: few rows, 256 callers, one short turn
    #[arg(long)]
    quick: bool,
    /// Where to put the temporary directory; its disk is what is measured
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

pub async fn run(args: Args) -> Result<()> {
    until_signal(Box::pin(compare(&args))).await
}

async fn until_signal(comparison: impl Future<Output = Result<()>>) -> Result<()> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    // A comparison that is dropped ends its servers and removes their files.
    tokio::select! {
        biased;
        _ = interrupt.recv() => bail!("interrupted"),
        _ = terminate.recv() => bail!("terminated"),
        done = comparison => done,
    }
}

async fn compare(args: &Args) -> Result<()> {
    let mut workloads = workload::choose(&args.scenarios, &args.workloads)?;
    if args.quick && args.workloads.is_empty() {
        workloads.retain(|workload| workload.callers == 256 || workload.call == Call::AgedQueue);
    }
    let programs = programs(args)?;
    let place = scratch(&args.dir)?;
    let versions: Vec<_> = programs.iter().filter_map(|(_, program)| version(program.to_str()?)).collect();
    println!("{}; servers and callers on one machine.", machine(place.path())?);
    println!("{}.", versions.join("; "));
    println!("Turns of each database: {} of {:?}. The median counts.", args.turns, args.seconds);
    if args.cold {
        println!("Each turn begins with a cold page cache.");
    }
    let small = Data {
        rows: args.rows.get(),
        value_bytes: 100,
        tablets: args.tablets.get(),
        servers: 3,
        is_text: false,
        is_cold: args.cold,
    };
    let large = Data { rows: args.large_rows.get(), value_bytes: 1_000, ..small };
    let mut lines = Vec::new();
    let mut done = Ok(());
    for group in workloads.chunk_by(|one, other| one.setup() == other.setup()) {
        let data = match group[0].scenario {
            Scenario::Separate | Scenario::Thin | Scenario::Shared | Scenario::Skewed => small,
            Scenario::Ycsb => Data { rows: small.rows, ..large },
            Scenario::Large => large,
            Scenario::Text => Data { is_text: true, ..large },
            Scenario::Pinned => Data { servers: 1, ..small },
        };
        done = measure(args, &programs, place.path(), data, group, &mut lines).await;
        if done.is_err() {
            break;
        }
    }
    // What was measured before a failure is still worth having.
    tables::print(&mut lines, &programs.iter().map(|(kind, _)| *kind).collect::<Vec<_>>());
    done
}

/// The chosen databases that are installed, Ebla first. Says how to install the others.
fn programs(args: &Args) -> Result<Vec<(Kind, PathBuf)>> {
    let mut found = Vec::new();
    let all = [
        (Kind::Ebla, &args.ebla, "cargo build --release"),
        (Kind::Redis, &args.redis, "apt-get install redis-server"),
        (Kind::Valkey, &args.valkey, "micromamba create -p DIR -c conda-forge valkey-server"),
        (Kind::Kvrocks, &args.kvrocks, "micromamba create -p DIR -c conda-forge kvrocks"),
        (Kind::Etcd, &args.etcd, "apt-get install etcd-server"),
    ];
    for (kind, program, install) in all.into_iter().filter(|(kind, ..)| args.databases.contains(kind)) {
        if let Some(path) = find(program) {
            found.push((kind, std::path::absolute(path)?));
            continue;
        }
        let flag = kind.name().to_lowercase();
        let hint = format!("{program} is not there: get it with `{install}`, or name it with --{flag} PATH");
        ensure!(kind != Kind::Ebla, hint);
        println!("{} is skipped, because {hint}.", kind.name());
    }
    ensure!(!found.is_empty(), "none of the chosen databases is installed");
    if let Some(before) = &args.before {
        found.insert(usize::from(found[0].0 == Kind::Ebla), (Kind::Before, std::path::absolute(before)?));
    }
    Ok(found)
}

/// Starts and loads the databases for workloads with the same setup, and adds a line for each workload.
async fn measure(
    args: &Args,
    programs: &[(Kind, PathBuf)],
    dir: &Path,
    data: Data,
    workloads: &[Workload],
    lines: &mut Vec<Line>,
) -> Result<()> {
    let (first, mut databases) = (workloads[0], Vec::new());
    let pinned = (first.scenario == Scenario::Pinned).then(Pinned::for_servers).transpose()?;
    for (kind, program) in programs.iter().filter(|(kind, _)| workloads.iter().any(|it| it.is_for(*kind))) {
        databases.push(Database::start_loaded(*kind, program, dir, first.copies(), data).await?);
    }
    if databases.is_empty() {
        return Ok(());
    }
    pinned.iter().try_for_each(Pinned::for_callers)?;
    if !args.quick {
        turn::rest(&databases, REST_AFTER_LOAD).await?;
    }
    for &workload in workloads {
        // Those that take part come first.
        databases.sort_by_key(|database| (!workload.is_for(database.kind), database.kind));
        if let count @ 1.. = databases.partition_point(|database| workload.is_for(database.kind)) {
            let databases = &mut databases[..count];
            lines.extend(turn::take_turns(databases, &[workload], args.turns.get(), args.seconds).await?);
        }
    }
    Ok(())
}
