//! The soak test: a cluster ages under a steady load, while its live data stays constant.
//!
//! One master, three tablet servers and a worker run without faults, and a standby follows them. A fourth server joins.
//! The test fails if a
//! process ends, a call fails, an answer is wrong, or the use of a resource keeps rising. Only the end of a process ends
//! the run early.
//!
//! | File | What it holds |
//! |---|---|
//! | `tables.rs` | the tables and their backups |
//! | `standby.rs` | the second cluster, and its comparison with the first |
//! | `driver.rs` | paces a load, and counts its operations and failures |
//! | `rows.rs`, `readers.rs`, `protocols.rs` | the loads: those that write rows; readers; rooms, SQL and Redis |
//! | `overload.rs`, `newcomer.rs` | a greedy token beside a quiet one; a server that joins, and whose disk fills |
//! | `samples.rs`, `chart.rs` | measures the processes; writes the curves as CSV and SVG |
//! | `verdict.rs`, `limits.rs` | decides whether a curve keeps rising; periods and tolerances |

mod chart;
mod driver;
mod limits;
mod newcomer;
mod overload;
mod protocols;
mod readers;
mod rows;
mod samples;
mod standby;
mod tables;
mod verdict;

use crate::cluster::{Cluster, Node, free_addresses};
use anyhow::{Result, bail, ensure};
use driver::{Driver, Tally};
use ebla_client::Client;
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use limits::{
    CALL_TIMEOUT, FINAL_REST, MASTER_FLAGS, REPORT_EVERY_SAMPLES, SAMPLE_EVERY, SCALES, SECRET, SERVER_FLAGS,
};
use newcomer::Newcomer;
use samples::Samples;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
use std::{fs, thread};
use tokio::time::{Instant, sleep};
use verdict::Verdict;

type Load = fn(Driver) -> LocalBoxFuture<'static, Result<()>>;

const LOADS: [(&str, Load); 12] = [
    ("counters", |driver| rows::counters(driver).boxed_local()),
    ("hot", |driver| rows::hot(driver).boxed_local()),
    ("queue", |driver| rows::queue(driver).boxed_local()),
    ("cache", |driver| rows::cache(driver).boxed_local()),
    ("transfers", |driver| rows::transfers(driver).boxed_local()),
    ("lookups", |driver| readers::lookups(driver).boxed_local()),
    ("slow", |driver| readers::slow(driver).boxed_local()),
    ("vanishing", |driver| readers::vanishing(driver).boxed_local()),
    ("rooms", |driver| protocols::rooms(driver).boxed_local()),
    ("sql", |driver| protocols::sql(driver).boxed_local()),
    ("redis", |driver| protocols::redis(driver).boxed_local()),
    ("greedy", |driver| overload::greedy(driver).boxed_local()),
];

/// The load that the master runs.
const BACKUPS: &str = "backups";

/// The load that makes the backups continuous, and lets a second cluster follow them.
const STANDBY: &str = "standby";

/// The server that joins.
const NEWCOMER: &str = "newcomer";

/// The options of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// How long the loads run.
    pub time: Duration,
    /// Determines keys and values.
    pub seed: u64,
    /// Multiplies the rates of the loads.
    pub scale: f64,
    /// The names of the loads to run; all if it is empty.
    pub only: Vec<String>,
    /// The directory for the curves and the logs.
    pub out: PathBuf,
}

impl Plan {
    fn check(&self) -> Result<()> {
        ensure!(SCALES.contains(&self.scale), "--scale must be in {SCALES:?}");
        ensure!(self.time >= SAMPLE_EVERY, "a run takes at least {SAMPLE_EVERY:?}");
        let names: Vec<&str> = LOADS.iter().map(|load| load.0).chain([BACKUPS, STANDBY, NEWCOMER]).collect();
        for name in &self.only {
            ensure!(names.contains(&name.as_str()), "there is no load {name}: choose from {names:?}");
        }
        Ok(())
    }

    fn has(&self, load: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == load)
    }
}

/// Runs the test, and prints its progress and each failure.
///
/// # Errors
/// If the test fails, or the cluster does not start.
pub fn run(plan: &Plan) -> Result<()> {
    plan.check()?;
    fs::create_dir_all(&plan.out)?;
    let mut soak = Soak::start(plan)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let outcome = runtime.block_on(soak.age());
    // This closes the client's connections.
    drop(runtime);
    let error = outcome.and_then(|()| soak.check_at_rest()).err();
    let mut failures = soak.tally.failures();
    failures.extend(soak.judge());
    failures.extend(error.map(|error| format!("{error:#}")));
    println!("steps taken of those due: {}", soak.tally.steps());
    for failure in &failures {
        println!("FAILED {failure}");
    }
    soak.save()?;
    println!("curves.svg, samples.csv and the logs are in {}", plan.out.display());
    ensure!(failures.is_empty(), "the soak test failed with seed {}", plan.seed);
    // This fails if a log has a panic.
    drop(soak);
    println!("the soak test passed");
    Ok(())
}

struct Soak {
    plan: Plan,
    /// Ends before the cluster removes its directory.
    worker: Node,
    /// Ends before the cluster removes the backups.
    standby: Option<Cluster>,
    /// Unmounts its disk before the cluster removes its directory.
    newcomer: Option<Newcomer>,
    cluster: Cluster,
    redis: String,
    backups: PathBuf,
    tally: Rc<Tally>,
    samples: Samples,
}

/// One master and some tablet servers, which require tokens.
fn start_cluster(servers: usize) -> Result<Cluster> {
    Cluster::start_as(1, servers, |node| {
        node.add_flags(if node.data_dir.ends_with("master-1") { &MASTER_FLAGS } else { &SERVER_FLAGS });
        node.require_tokens(SECRET)
    })
}

impl Soak {
    fn start(plan: &Plan) -> Result<Self> {
        let cluster = start_cluster(3)?;
        let addresses = free_addresses(2);
        let (redis, backups) = (addresses[1].clone(), cluster.place.path().join(BACKUPS));
        let mut worker = Node::worker(cluster.place.path(), &addresses[0], &cluster.master_endpoints());
        worker.add_flags(&["--memory", "64MiB", "--redis", &redis]);
        worker.require_tokens(SECRET)?;
        worker.start()?;
        let standby = if plan.has(STANDBY) { standby::start(|| start_cluster(1))? } else { None };
        let (plan, tally, samples) = (plan.clone(), Rc::default(), Samples::new(plan.scale));
        let mut soak =
            Self { plan, worker, standby, newcomer: None, cluster, redis, backups, tally, samples };
        let place = |(name, node): (String, &mut Node)| (name, node.process().id(), node.data_dir.clone());
        for (name, id, dir) in soak.nodes().map(place).collect::<Vec<_>>() {
            soak.samples.watch(&name, Some(id), Some(dir));
        }
        soak.samples.watch("client", Some(std::process::id()), None);
        soak.samples.watch(BACKUPS, None, Some(soak.backups.clone()));
        Ok(soak)
    }

    /// The processes of both clusters, with their names.
    fn nodes(&mut self) -> impl Iterator<Item = (String, &mut Node)> {
        let own = self.cluster.nodes().chain([&mut self.worker]).map(|node| (name_of(node), node));
        let followers = self.standby.iter_mut().flat_map(Cluster::nodes);
        own.chain(followers.map(|node| (format!("{STANDBY}-{}", name_of(node)), node)))
    }

    /// Creates the tables and runs the loads.
    async fn age(&mut self) -> Result<()> {
        tables::create(&self.cluster.cli())?;
        if let Some(standby) = &self.standby {
            tables::schedule_continuous_backups(&self.cluster.cli(), &self.backups)?;
            standby::follow(&standby.cli(), &self.backups)?;
        } else if self.plan.has(BACKUPS) {
            tables::schedule_backups(&self.cluster.cli(), &self.backups)?;
        }
        let mut driver = Driver {
            name: "setup",
            client: Client::builder()
                .endpoints([self.cluster.master_endpoints()])
                .token(SECRET)
                .timeout(CALL_TIMEOUT)
                .connect()
                .await?,
            cli: self.cluster.cli(),
            master: self.cluster.master_endpoints(),
            redis: self.redis.clone(),
            seed: self.plan.seed,
            scale: self.plan.scale,
            end: Instant::now(),
            tally: Rc::clone(&self.tally),
        };
        readers::fill(&driver).await?;
        if self.plan.has(NEWCOMER) {
            self.add_newcomer()?;
        }
        driver.end = Instant::now() + self.plan.time;
        let loads = FuturesUnordered::new();
        for (name, load) in LOADS.into_iter().filter(|(name, _)| self.plan.has(name)) {
            let (running, tally) = (load(Driver { name, ..driver.clone() }), Rc::clone(&self.tally));
            loads.push(async move { tally.note(name, running.await) });
        }
        let loads = loads.collect::<Vec<()>>().map(anyhow::Ok);
        futures::future::try_join(loads, self.observe(driver.end)).await.map(drop)
    }

    fn add_newcomer(&mut self) -> Result<()> {
        self.newcomer = Newcomer::join(&mut self.cluster)?;
        if let Some(server) = self.cluster.servers.last_mut().filter(|_| self.newcomer.is_some()) {
            // Its directory has the file that fills the disk.
            self.samples.watch(&name_of(server), Some(server.process().id()), None);
        }
        Ok(())
    }

    /// Takes samples until `end`. Each report saves them, so an interrupted run leaves its curves.
    async fn observe(&mut self, end: Instant) -> Result<()> {
        let (began, mut count) = (Instant::now(), 0_u64);
        while Instant::now() < end {
            let sampled = self.samples.take(began.elapsed().as_secs_f64(), self.tally.operations());
            if count > 0 && count.is_multiple_of(REPORT_EVERY_SAMPLES) {
                println!("{:>5} s: {}", began.elapsed().as_secs(), self.samples.progress());
                self.save()?;
            }
            count += 1;
            sleep(SAMPLE_EVERY).await;
            // The end of a process explains a failed sample.
            self.check_processes().and(sampled)?;
            self.newcomer.iter_mut().try_for_each(|newcomer| newcomer.advance(&self.cluster))?;
        }
        self.newcomer.iter().for_each(Newcomer::report);
        Ok(())
    }

    fn check_at_rest(&mut self) -> Result<()> {
        thread::sleep(FINAL_REST);
        self.check_processes()?;
        if let Some(standby) = &self.standby {
            self.tally.note(STANDBY, standby::compare(&self.cluster.cli(), &standby.cli()));
        }
        if self.plan.has(BACKUPS) || self.standby.is_some() {
            self.tally.note(BACKUPS, tables::check_backups(&self.cluster.cli(), &self.backups));
        }
        tables::compare_copies(&self.cluster.cli())
    }

    fn check_processes(&mut self) -> Result<()> {
        for (name, node) in self.nodes() {
            if let Some(status) = node.process().exit_status()? {
                bail!("{name} ended with {status}\n{}", node.process().log_tail());
            }
        }
        Ok(())
    }

    /// Describes the curves that fail, and prints which ones are too short for a verdict.
    fn judge(&self) -> Vec<String> {
        let (mut failures, mut short) = (Vec::new(), BTreeMap::new());
        for curve in self.samples.curves() {
            let name = format!("{}: {}", curve.owner, curve.rule.name);
            match curve.verdict() {
                Verdict::Steady => {}
                Verdict::TooShort { needs_s } => {
                    short.insert(curve.rule.name, needs_s / 60.0);
                }
                Verdict::Rising(floors) => failures.push(format!("{name} keeps rising: {floors:.0?}")),
                Verdict::TooHigh(peak) => {
                    failures.push(format!("{name} reached {peak:.0}, above {:.0}", curve.rule.ceiling));
                }
            }
        }
        for (name, minutes) in short {
            println!("NOT JUDGED: the trend of {name} needs a run of more than {minutes} minutes");
        }
        failures
    }

    fn save(&mut self) -> Result<()> {
        let out = self.plan.out.clone();
        fs::write(out.join("samples.csv"), chart::csv(self.samples.curves()))?;
        fs::write(out.join("curves.svg"), chart::svg(self.samples.curves()))?;
        for (name, node) in self.nodes() {
            let path = out.join(name).with_extension("log");
            fs::write(path, node.process().log_text())?;
        }
        Ok(())
    }
}

fn name_of(node: &Node) -> String {
    node.data_dir.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
