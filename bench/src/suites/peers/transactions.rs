//! `ebla-bench transactions`: commits, transfers and locks beside etcd, and what plain gets and sets pay for them.
//!
//! Both sides of each ratio take turns in the same rounds.

use super::data::Data;
use super::database::{Database, Kind};
use super::tables;
use super::turn::{self, Line, seconds};
use super::workload::{Call, Scenario, Workload};
use crate::brokers::{find, version};
use crate::dev::scratch;
use crate::report::{machine, print_head, print_row};
use anyhow::{Context as _, Result};
use std::num::NonZeroUsize;
use std::path::{self, Path, PathBuf};
use std::time::Duration;

const COPIES: usize = 3;

/// Callers that all change one row.
const RIVALS: usize = 64;

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: String,
    /// An earlier `ebla` binary, to compare plain gets and sets with
    #[arg(long, value_name = "BINARY")]
    before: Option<String>,
    /// The etcd server: a path, or a name on PATH
    #[arg(long, default_value = "etcd")]
    etcd: String,
    /// Numbers of callers, each with its own client
    #[arg(long, value_delimiter = ',', default_value = "1,16,256", default_value_if("quick", "true", "16"))]
    callers: Vec<NonZeroUsize>,
    /// Seconds of each turn
    #[arg(long, default_value = "2", default_value_if("quick", "true", "0.5"), value_parser = seconds)]
    seconds: Duration,
    /// Turns of each database in each workload; the median counts
    #[arg(long, default_value = "3", default_value_if("quick", "true", "1"))]
    turns: NonZeroUsize,
    /// Rows of 100 bytes, in six tablets
    #[arg(long, default_value = "100000", default_value_if("quick", "true", "5000"))]
    #[arg(value_parser = clap::value_parser!(u64).range(2..))]
    rows: u64,
    /// Only show that everything works: few rows, 16 callers, one short turn
    #[arg(long)]
    quick: bool,
    /// Where to put the temporary directory; its disk is what is measured
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

pub async fn run(args: Args) -> Result<()> {
    super::until_signal(Box::pin(compare(&args))).await
}

async fn compare(args: &Args) -> Result<()> {
    let place = scratch(&args.dir)?;
    println!("{}; servers and callers on one machine.", machine(place.path())?);
    println!("Turns of each database: {} of {:?}. The median counts.", args.turns, args.seconds);
    let mut databases = vec![args.start(Kind::Ebla, &args.ebla, place.path()).await?];
    if let Some(before) = &args.before {
        databases.push(args.start(Kind::Before, before, place.path()).await?);
        let mut lines = args.measure(&mut databases, &[Call::Get]).await?;
        lines.extend(args.measure(&mut databases, &[Call::ReplicatedSet]).await?);
        tables::print_section("Without transactions", &lines, &[Kind::Ebla, Kind::Before]);
        databases.pop();
    }
    if find(&args.etcd).is_some() {
        databases.push(args.start(Kind::Etcd, &args.etcd, place.path()).await?);
    } else {
        println!("etcd is skipped: get it with `apt-get install etcd-server`, or name it with --etcd PATH.");
    }
    let calls = [Call::ReplicatedSet, Call::Commit, Call::CommitTwo];
    let commits = args.measure(&mut databases, &calls).await?;
    tables::print_section("Commits in one tablet and in two", &commits, &[Kind::Ebla, Kind::Etcd]);
    print_head("Ebla per s", ["commit", "replicated set"]);
    for (set, commits) in commits.chunks(calls.len()).filter_map(<[Line]>::split_first) {
        for commit in commits {
            let rates = [commit, set].map(|line| line.results[0].measured.per_second());
            print_row(&commit.workload.name(), rates, 0);
        }
    }
    let transfers = args.measure(&mut databases, &[Call::Transfer]).await?;
    tables::print_section("Transfers between two tablets", &transfers, &[Kind::Ebla, Kind::Etcd]);
    let locks = args.measure(&mut databases, &[Call::Lock]).await?;
    tables::print_section("A free lock, taken and released", &locks, &[Kind::Ebla, Kind::Etcd]);
    let hot = args.take_turns(&mut databases, &[Call::HotRow], RIVALS).await?;
    tables::print_section("All callers on one row", &hot, &[Kind::Ebla, Kind::Etcd]);
    tables::print_fairness(&hot);
    Ok(())
}

impl Args {
    async fn start(&self, kind: Kind, program: &str, dir: &Path) -> Result<Database> {
        let path =
            find(program).with_context(|| format!("{program} is not there: give the path of a binary"))?;
        println!("\n{}: {}.", kind.name(), version(program).unwrap_or_default());
        let data = Data {
            rows: self.rows,
            value_bytes: 100,
            tablets: 6,
            servers: 3,
            is_text: false,
            is_cold: false,
        };
        Database::start_loaded(kind, &path::absolute(path)?, dir, COPIES, data).await
    }

    /// A line for each number of callers and each call.
    async fn measure(&self, databases: &mut [Database], calls: &[Call]) -> Result<Vec<Line>> {
        let mut lines = Vec::new();
        for callers in &self.callers {
            lines.extend(self.take_turns(databases, calls, callers.get()).await?);
        }
        Ok(lines)
    }

    async fn take_turns(
        &self,
        databases: &mut [Database],
        calls: &[Call],
        callers: usize,
    ) -> Result<Vec<Line>> {
        let workload = |&call| Workload { scenario: Scenario::Separate, call, callers };
        let workloads: Vec<_> = calls.iter().map(workload).collect();
        turn::take_turns(databases, &workloads, self.turns.get(), self.seconds).await
    }
}
