//! A cluster whose hosts are cut off, frozen, killed and set to wrong times while clients use it. Afterwards
//! a judge compares the clients' history with the promises of the documentation.
//!
//! Each process runs on a host of its own: a network namespace, so that real packets are lost. Nothing here
//! uses the simulator or its invariants, whose mistakes it would share. A seed draws the same faults each time,
//! not the same interleaving. Needs root, iproute2, nftables and a C compiler.
//!
//! | File | What it holds |
//! |---|---|
//! | `run.rs` | one run, from its seed to the verdict |
//! | `cluster.rs`, `network.rs` | the processes; their hosts, which are network namespaces |
//! | `fault.rs`, `operator.rs` | what goes wrong; an operator who splits and moves meanwhile |
//! | `clients/`, `record.rs` | what the clients do; the history of their calls |
//! | `judge/`, `linear.rs`, `graph.rs` | the rules for a history; the searches for a linear order and for a cycle |
//! | `outage.rs` | how long tablets were not served |

mod clients;
mod cluster;
mod fault;
mod graph;
mod judge;
mod linear;
mod network;
mod operator;
mod outage;
mod record;
mod run;

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, ValueEnum as _};
use fault::Kind;
use network::Network;
use run::{Plan, Verdict};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Cuts the hosts of a cluster off from each other, and judges what its clients saw
#[derive(Parser)]
struct Args {
    /// First seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many seeds
    #[arg(long, default_value_t = 1)]
    seeds: u64,
    /// How long things go wrong in each run, in seconds
    #[arg(long, default_value_t = 45)]
    seconds: u64,
    /// Only these faults
    #[arg(long, value_enum, value_delimiter = ',')]
    kinds: Vec<Kind>,
    /// Let some writes name the levels `leader` and `in-sync`; otherwise all have the default
    #[arg(long)]
    levels: bool,
    /// A number from 0 to 99: runs with different ones do not meet
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..100))]
    instance: u8,
    /// The program under test
    #[arg(long, env = "EBLA_BIN")]
    ebla: PathBuf,
    /// Where runs with violations are kept: history, logs, data directories
    #[arg(long, default_value = "target/partitions")]
    kept: PathBuf,
    /// Judge a kept history again
    #[arg(long, value_name = "FILE")]
    judge: Option<PathBuf>,
    /// Set where the clients are
    #[arg(long, hide = true)]
    is_inside: bool,
}

fn main() -> ExitCode {
    match begin(&Args::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Whether all went well.
fn begin(args: &Args) -> Result<bool> {
    if let Some(path) = &args.judge {
        let violations = run::judge_again(path)?;
        violations.iter().for_each(|bad| println!("{}: {}", bad.rule, bad.text));
        return Ok(violations.is_empty());
    }
    if args.is_inside {
        return run_one(args);
    }
    ensure!(args.ebla.is_file(), "there is no {}: build it, and name it with EBLA_BIN", args.ebla.display());
    let mut failed = Vec::new();
    for seed in args.seed..args.seed + args.seeds {
        if !run_in_network(args, seed)? {
            failed.push(seed.to_string());
        }
    }
    println!("{} seeds, {} with violations {}", args.seeds, failed.len(), failed.join(" "));
    Ok(failed.is_empty())
}

/// Runs this program once more, beside the hosts of a network of its own.
fn run_in_network(args: &Args, seed: u64) -> Result<bool> {
    let network = Network::new(args.instance);
    network.create()?;
    let kinds: Vec<String> = args
        .kinds
        .iter()
        .filter_map(Kind::to_possible_value)
        .map(|kind| kind.get_name().to_owned())
        .collect();
    let mut command = network.command_at_hub();
    command.arg(std::env::current_exe()?).args(["--is-inside", "--seed", &seed.to_string()]);
    command.args(["--seconds", &args.seconds.to_string(), "--instance", &args.instance.to_string()]);
    if !kinds.is_empty() {
        command.args(["--kinds", &kinds.join(",")]);
    }
    command.args(args.levels.then_some("--levels"));
    command.arg("--ebla").arg(&args.ebla).arg("--kept").arg(&args.kept);
    let ended = command.status();
    network.remove();
    Ok(ended?.success())
}

fn run_one(args: &Args) -> Result<bool> {
    let kinds = if args.kinds.is_empty() { Kind::value_variants() } else { &args.kinds };
    let dir = tempfile::tempdir()?;
    let length = Duration::from_secs(args.seconds);
    let plan = Plan {
        seed: args.seed,
        instance: args.instance,
        length,
        kinds,
        names_levels: args.levels,
        binary: &args.ebla,
        dir: dir.path(),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let verdict = runtime.block_on(plan.run());
    let is_good = verdict.as_ref().is_ok_and(|verdict| verdict.violations.is_empty());
    if !is_good {
        let kept = keep(dir, &args.kept, args.seed)?;
        println!("seed {}: kept in {}", args.seed, kept.display());
    }
    show(&verdict?);
    Ok(is_good)
}

/// Moves what a run left to where people look for it.
fn keep(dir: tempfile::TempDir, kept: &Path, seed: u64) -> Result<PathBuf> {
    let from = dir.keep();
    let to = kept.join(format!("seed-{seed}-{}", std::process::id()));
    std::fs::create_dir_all(kept)?;
    let moved = std::process::Command::new("mv").args([&from, &to]).status().context("cannot run mv")?;
    Ok(if moved.success() { to } else { from })
}

fn show(verdict: &Verdict) {
    let Verdict { seed, calls, commits, faults, healed_s, outages, violations, .. } = verdict;
    let worst = |is_of_writes| {
        let gaps = outages.iter().filter(|outage| outage.is_of_writes == is_of_writes);
        gaps.map(|outage| outage.seconds).fold(0.0, f64::max)
    };
    let healed = healed_s.map_or("not healed".to_owned(), |seconds| format!("whole after {seconds:.1} s"));
    println!(
        "seed {seed}: {calls} calls, {commits} commits of several appends, {healed}, longest gap of writes {:.1} s, of reads {:.1} s; {}",
        worst(true),
        worst(false),
        faults.join(", ")
    );
    violations.iter().for_each(|violation| println!("  VIOLATION {violation}"));
}
