//! The storm: everything at once, for a time, and no client may notice.
//!
//! Three masters and four servers under load, while a script splits, merges, moves, hands over,
//! drains and activates at random, and kills servers and the leading master. Masters lose their disks
//! and are replaced, and processes are restarted as in an upgrade. One process is dead at a time, and
//! the next one dies only when the cluster is whole again: that is what a table with three copies
//! promises to stand. In the end nothing may be wrong: no call failed, counters are exact, the table
//! holds what was acknowledged, on each of its copies. A chat runs beside that: each of its messages has arrived or its gap
//! was told, and all know the right members. So does the example `telemetry`, which must count each of its readings once.
//!
//! With `EBLA_OLD`, the storm begins with the program of the release before, and upgrades go up and down.
//! Masters of that release cannot be replaced.

use super::renewal::{renew, replace_master};
use crate::binary;
use crate::chat::{self, Chat};
use crate::cli::{Cli, Output, exit};
use crate::cluster::{Cluster, Node, eventually, free_addresses};
use crate::load::{Known, Load, Shape, Summary};
use crate::observe::servers_in;
use anyhow::{Context as _, Result, ensure};
use ebla_client::Client;
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// The table that is used, and how many tablets it begins with.
const TABLE: &str = "storm";
const TABLETS_FIRST: u64 = 4;

/// Tablets above which nothing is split, and below which nothing is merged.
const TABLETS: Range<usize> = 4..16;

/// Pause between two orders, in milliseconds.
const PAUSE_MS: Range<u64> = 100..1_000;

/// How long a killed process stays dead, in milliseconds.
const DEAD_MS: Range<u64> = 0..3_000;

/// How long all processes must have been up before the next one dies. By then the promises of the one that
/// came back count again, and it has the writes that it lacked.
const WELL_FOR: Duration = Duration::from_millis(1_500);

/// The pause of a publisher of the chat, and the pause between two splits or handovers of its rooms.
const CHAT_PAUSE: Duration = Duration::from_millis(10);
const RESHAPE_EVERY: Duration = Duration::from_secs(3);

/// Most orders that the cluster carries out at the same time.
const ORDERS_MAX: usize = 3;

/// The deadline of every call of a client.
const DEADLINE: Duration = Duration::from_secs(10);

/// How long an upgrade waits until a process may stop.
const UPGRADE_MAX: &str = "20s";

/// How long the cluster may take to become whole when the storm is over.
const CALM_MAX: Duration = Duration::from_secs(120);

/// What is wanted of a storm.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    /// How long.
    pub time: Duration,
    /// What the draw of orders and keys begins with.
    pub seed: u64,
    /// Clients, each with one call at a time.
    pub writers: u64,
}

/// What the script does.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Order {
    Split,
    Merge,
    Move,
    HandOver,
    Drain,
    Activate,
    KillServer,
    KillMaster,
    ReplaceMaster,
    Upgrade,
}

/// How often the script draws each order, as a share of all.
const ORDERS: [(Order, u32); 9] = [
    (Order::Split, 4),
    (Order::Merge, 4),
    (Order::Move, 5),
    (Order::HandOver, 5),
    (Order::Drain, 1),
    (Order::KillServer, 3),
    (Order::KillMaster, 2),
    (Order::ReplaceMaster, 1),
    (Order::Upgrade, 2),
];

/// How an order ended.
struct Ended {
    order: Order,
    took: Duration,
    /// Why it was not done.
    refused: Option<String>,
}

impl Ended {
    fn of(order: Order, began: Instant, output: &Output) -> Self {
        // Numbers differ from one refusal to the next of the same kind.
        let line = output.stderr.lines().next_back().unwrap_or_default();
        let reason = || line.replace(|c: char| c.is_ascii_digit(), "");
        let refused = (output.code != exit::OK).then(|| format!("exit {}: {}", output.code, reason()));
        Self { order, took: began.elapsed(), refused }
    }
}

/// How many orders of a kind ended how.
#[derive(Default)]
struct Tally {
    done: u32,
    refused: u32,
    longest: Duration,
    reasons: BTreeMap<String, u32>,
}

/// A process that is dead until then.
struct Dead {
    is_master: bool,
    at: usize,
    until: Instant,
}

/// A storm that rages.
struct Script<'a> {
    cluster: &'a mut Cluster,
    random: StdRng,
    can_merge: bool,
    /// The program of the release before.
    former: Option<PathBuf>,
    ended: (Sender<Ended>, Receiver<Ended>),
    under_way: usize,
    drained: Option<u64>,
    dead: Option<Dead>,
    /// Since when all processes run and report that they are ready.
    well_since: Instant,
    tallies: BTreeMap<Order, Tally>,
}

/// Lets it rage, and checks everything afterwards. Prints what happened.
///
/// # Errors
/// When a client noticed anything, or something is wrong in the end.
pub fn run(plan: Plan) -> Result<()> {
    let mut cluster = Cluster::start_as(3, 4, |node| {
        node.program = binary::former();
        // Tablet servers show their metrics.
        if node.pages.is_some() {
            node.add_flags(&["--flush-interval", "2s"]);
        }
        Ok(())
    })?;
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let client = runtime.block_on(cluster.connect(DEADLINE))?;
    let shape = shape(plan);
    create(&cluster, &shape)?;
    cluster.wait_until_whole(3, &[])?;
    let load = {
        let _runtime = runtime.enter();
        let mut load = Load::start(&client, shape);
        load.add_transfers(&client);
        load
    };
    // The release before has no prefixes and no presence.
    let chat = binary::former().is_none().then(|| runtime.block_on(start_chat(&cluster))).transpose()?;
    let (cli, (done, is_done)) = (cluster.cli(), channel::<()>());
    let reshaping = chat.is_some().then(|| {
        let steps =
            (0..).take_while(move |_| is_done.recv_timeout(RESHAPE_EVERY) == Err(RecvTimeoutError::Timeout));
        thread::spawn(move || steps.filter(|step| chat::reshape(&cli, *step)).count())
    });
    let telemetry = chat.is_some().then(|| start_telemetry(&cluster, plan.time)).transpose()?;
    let mut script = Script::new(&mut cluster, plan.seed);
    let raged = script.rage(plan.time);
    drop(done);
    let raged = raged.and_then(|()| script.calm());
    let tallies = std::mem::take(&mut script.tallies);
    drop(script);
    let known = runtime.block_on(load.stop())?;
    let summary = known.summary();
    println!("{}", report(plan, &summary, &tallies));
    let judged = raged.and_then(|()| {
        let (errors, words) = (summary.errors, &summary.in_words);
        ensure!(errors == 0, "clients noticed {errors} times: {words:#?}");
        if let Some((chat, reshaping)) = chat.zip(reshaping) {
            let reshaped = reshaping.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            println!(
                "the chat, after {reshaped} splits and handovers: {:?}",
                runtime.block_on(chat.check())?
            );
        }
        if let Some(telemetry) = telemetry {
            let output = telemetry.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            ensure!(output.code == exit::OK, "{output}");
            println!("{}", output.text());
        }
        check(&cluster, |known| runtime.block_on(known.check(&client)), &known)
    });
    if judged.is_err() {
        println!("logs in {}", cluster.keep_logs(&format!("storm-{}", plan.seed))?.display());
    }
    judged
}

/// Each server has one of its clients at first.
async fn start_chat(cluster: &Cluster) -> Result<Chat> {
    let mut clients = Vec::new();
    for server in &cluster.servers {
        let endpoints = std::iter::once(server).chain(&cluster.masters).map(|node| node.address.clone());
        clients.push(Client::builder().endpoints(endpoints).timeout(DEADLINE).connect().await?);
    }
    Chat::start(clients, CHAT_PAUSE).await
}

/// Runs the example for so long, with a worker of its own.
fn start_telemetry(cluster: &Cluster, time: Duration) -> Result<thread::JoinHandle<Output>> {
    let (place, masters) = (tempfile::tempdir()?, cluster.master_endpoints());
    let mut worker = Node::worker(place.path(), &free_addresses(1)[0], &masters);
    worker.start()?;
    let example = cluster.cli().with_program(&binary::example("telemetry")).with_patience(time + CALM_MAX);
    Ok(thread::spawn(move || {
        let output = example.run(&[&masters, &worker.address, &time.as_secs().to_string()]);
        drop((worker, place));
        output
    }))
}

fn shape(plan: Plan) -> Shape {
    Shape {
        table: TABLE.to_owned(),
        rows: 10_000,
        counters: 100,
        writers: plan.writers,
        pause: Duration::from_millis(1),
        value_bytes: 100,
        seed: plan.seed,
    }
}

fn create(cluster: &Cluster, shape: &Shape) -> Result<()> {
    let mut create: Vec<String> = ["table", "create", TABLE].map(str::to_owned).into();
    for part in 1..TABLETS_FIRST {
        let at = shape.key(shape.rows * part / TABLETS_FIRST);
        create.extend(["--split-at".to_owned(), String::from_utf8_lossy(&at).into_owned()]);
    }
    let created = cluster.cli().run(&create.iter().map(String::as_str).collect::<Vec<_>>());
    ensure!(created.code == exit::OK, "{created}");
    Ok(())
}

/// Compares the table with what was acknowledged, with each copy leading once.
fn check(cluster: &Cluster, compare: impl Fn(&Known) -> Result<()>, known: &Known) -> Result<()> {
    compare(known).context("after the storm")?;
    let cli = cluster.cli();
    for server in cluster.ids()? {
        for tablet in cluster.tablets() {
            let has_copy = servers_in(&tablet, "replicas").contains(&server);
            if has_copy && tablet["leader"].as_u64() != Some(server) {
                let (id, to) = (tablet["id"].to_string(), server.to_string());
                let led = || cli.run(&["tablet", "transfer-leader", &id, "--to", &to]).code == exit::OK;
                eventually("a copy leads", CALM_MAX, led)?;
            }
        }
        compare(known).with_context(|| format!("with server {server} leading what it has"))?;
    }
    Ok(())
}

impl<'a> Script<'a> {
    fn new(cluster: &'a mut Cluster, seed: u64) -> Self {
        let can_merge = cluster.cli().run(&["tablet", "merge", "--help"]).code == exit::OK;
        Self {
            cluster,
            random: StdRng::seed_from_u64(seed),
            can_merge,
            former: binary::former(),
            ended: channel(),
            under_way: 0,
            drained: None,
            dead: None,
            well_since: Instant::now(),
            tallies: BTreeMap::new(),
        }
    }

    fn rage(&mut self, time: Duration) -> Result<()> {
        let until = Instant::now() + time;
        while Instant::now() < until {
            let pause = self.random.random_range(PAUSE_MS);
            thread::sleep(Duration::from_millis(pause));
            self.take_ended();
            self.raise_the_dead()?;
            let order = self.draw();
            match order {
                Order::KillServer | Order::KillMaster => self.kill(order)?,
                Order::ReplaceMaster => self.replace_master()?,
                Order::Upgrade => self.upgrade()?,
                Order::Split
                | Order::Merge
                | Order::Move
                | Order::HandOver
                | Order::Drain
                | Order::Activate => self.give(order),
            }
        }
        Ok(())
    }

    fn draw(&mut self) -> Order {
        if self.drained.is_some() && self.random.random_bool(0.2) {
            return Order::Activate;
        }
        let all: u32 = ORDERS.iter().map(|(_, weight)| weight).sum();
        let mut drawn = self.random.random_range(0..all);
        let fits = |(_, weight): &&(Order, u32)| match drawn.checked_sub(*weight) {
            Some(rest) => {
                drawn = rest;
                false
            }
            None => true,
        };
        ORDERS.iter().find(fits).map_or(Order::HandOver, |(order, _)| *order)
    }

    /// Gives an order and does not wait for its end.
    fn give(&mut self, order: Order) {
        if self.under_way >= ORDERS_MAX {
            return;
        }
        let Some(words) = self.words(order) else { return };
        self.under_way += 1;
        let (cli, ended) = (self.cluster.cli(), self.ended.0.clone());
        thread::spawn(move || {
            // The receiver is gone when the storm ended with an error.
            let _ = ended.send(obey(&cli, order, &words));
        });
    }

    /// The command of an order; none when it makes no sense now.
    fn words(&mut self, order: Order) -> Option<Vec<String>> {
        let tablets = self.cluster.tablets();
        let at = self.random.random_range(0..tablets.len().max(1));
        let (tablet, next) = (tablets.get(at)?, tablets.get(at + 1));
        let id = tablet["id"].to_string();
        let words: Vec<String> = match order {
            Order::Split if tablets.len() < TABLETS.end => {
                vec!["split".into(), id, "--parts".into(), "2".into()]
            }
            Order::Merge if self.can_merge && tablets.len() > TABLETS.start => {
                vec!["merge".into(), id, next?["id"].to_string()]
            }
            Order::Move => {
                let (from, to) = self.way(tablet)?;
                vec!["move".into(), id, "--from".into(), from, "--to".into(), to]
            }
            Order::HandOver => vec!["transfer-leader".into(), id, "--to".into(), self.any_copy(tablet)?],
            Order::Drain => return self.drain(),
            Order::Activate => return self.activate(),
            Order::Split
            | Order::Merge
            | Order::KillServer
            | Order::KillMaster
            | Order::ReplaceMaster
            | Order::Upgrade => return None,
        };
        Some(
            ["tablet".to_owned()]
                .into_iter()
                .chain(words)
                .chain(["--timeout".into(), "60s".into()])
                .collect(),
        )
    }

    /// A server that has a copy of a tablet, and one that has none.
    fn way(&mut self, tablet: &Json) -> Option<(String, String)> {
        let holders = servers_in(tablet, "replicas");
        let ids = self.cluster.ids().ok()?;
        let free: Vec<u64> = ids.into_iter().filter(|id| !holders.contains(id)).collect();
        let from = holders.get(self.random.random_range(0..holders.len().max(1)))?;
        Some((from.to_string(), free.first()?.to_string()))
    }

    fn any_copy(&mut self, tablet: &Json) -> Option<String> {
        let holders = servers_in(tablet, "replicas");
        holders.get(self.random.random_range(0..holders.len().max(1))).map(u64::to_string)
    }

    /// One server at a time is drained.
    fn drain(&mut self) -> Option<Vec<String>> {
        let ids = self.cluster.ids().ok().filter(|_| self.drained.is_none())?;
        let server = ids[self.random.random_range(0..ids.len())];
        self.drained = Some(server);
        Some(["server", "drain", &server.to_string(), "--timeout", "60s"].map(str::to_owned).into())
    }

    fn activate(&mut self) -> Option<Vec<String>> {
        let server = self.drained.take()?.to_string();
        Some(["server", "activate", &server, "--timeout", "60s"].map(str::to_owned).into())
    }

    /// Whether all processes have been ready for a while, and every copy is in sync.
    fn is_well(&self) -> bool {
        self.dead.is_none()
            && self.cluster.all_ready()
            && self.well_since.elapsed() > WELL_FOR
            && self.cluster.has_spare_copies(3)
    }

    /// Lets a new master take the place of one whose disk is lost.
    fn replace_master(&mut self) -> Result<()> {
        if self.former.is_some() || !self.is_well() {
            return Ok(());
        }
        let at = self.random.random_range(0..self.cluster.masters.len());
        let began = Instant::now();
        let replaced = replace_master(self.cluster, at)?;
        ensure!(replaced.code == exit::OK, "{replaced}");
        self.well_since = Instant::now();
        self.tally(Ended::of(Order::ReplaceMaster, began, &replaced));
        Ok(())
    }

    /// Lets a process stop when others can do without it, and starts it with the other release.
    fn upgrade(&mut self) -> Result<()> {
        if !self.is_well() {
            return Ok(());
        }
        let (cli, began) = (self.cluster.cli(), Instant::now());
        let mut nodes: Vec<&mut Node> = self.cluster.nodes().collect();
        let at = self.random.random_range(0..nodes.len());
        let node = &mut *nodes[at];
        let program = if node.program.is_some() { None } else { self.former.clone() };
        let checked = renew(&cli, node, program.as_deref(), UPGRADE_MAX)?;
        self.well_since = Instant::now();
        self.tally(Ended::of(Order::Upgrade, began, &checked));
        Ok(())
    }

    /// Kills a server or the leading master, if the cluster is well.
    fn kill(&mut self, order: Order) -> Result<()> {
        if !self.is_well() {
            return Ok(());
        }
        let is_master = order == Order::KillMaster;
        let at = match is_master {
            true => self.cluster.leading_master(),
            false => Some(self.random.random_range(0..self.cluster.servers.len())),
        };
        let Some(at) = at else { return Ok(()) };
        let node = if is_master { &mut self.cluster.masters[at] } else { &mut self.cluster.servers[at] };
        node.process().kill()?;
        let dead_ms = self.random.random_range(DEAD_MS);
        self.dead = Some(Dead { is_master, at, until: Instant::now() + Duration::from_millis(dead_ms) });
        self.tallies.entry(order).or_default().done += 1;
        Ok(())
    }

    /// Starts a killed process again when its time has come. Fails if any other process has ended.
    fn raise_the_dead(&mut self) -> Result<()> {
        if let Some(Dead { is_master, at, .. }) = self.dead.take_if(|dead| dead.until <= Instant::now()) {
            let node = if is_master { &mut self.cluster.masters[at] } else { &mut self.cluster.servers[at] };
            node.start()?;
        }
        if self.dead.is_some() || !self.cluster.all_ready() {
            self.well_since = Instant::now();
        }
        if self.dead.is_none() {
            for node in self.cluster.nodes() {
                let status = node.process().exit_status()?;
                ensure!(status.is_none(), "ended with {status:?} by itself\n{}", node.process().log_tail());
            }
        }
        Ok(())
    }

    fn take_ended(&mut self) {
        let ended: Vec<Ended> = self.ended.1.try_iter().collect();
        ended.into_iter().for_each(|ended| self.note(ended));
    }

    fn note(&mut self, ended: Ended) {
        self.under_way -= 1;
        self.tally(ended);
    }

    fn tally(&mut self, Ended { order, took, refused }: Ended) {
        let tally = self.tallies.entry(order).or_default();
        tally.longest = tally.longest.max(took);
        match refused {
            None => tally.done += 1,
            Some(reason) => {
                tally.refused += 1;
                *tally.reasons.entry(reason).or_default() += 1;
            }
        }
    }

    /// Lets everything come to its end.
    fn calm(&mut self) -> Result<()> {
        while self.under_way > 0 {
            let ended = self.ended.1.recv_timeout(CALM_MAX).context("an order does not end")?;
            self.note(ended);
        }
        if let Some(dead) = &mut self.dead {
            dead.until = Instant::now();
        }
        self.raise_the_dead()?;
        self.cluster.wait_until_serving()?;
        if let Some(words) = self.activate() {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let _ = self.cluster.cli().run(&words).expect(exit::OK);
        }
        let cli = self.cluster.cli();
        let no_jobs = || cli.list(&["job", "list", "--running"]).is_some_and(|jobs| jobs.is_empty());
        eventually("no job is under way", CALM_MAX, no_jobs)?;
        self.cluster.wait_until_whole(3, &[]).map(drop)
    }
}

/// Carries an order out.
fn obey(cli: &Cli, order: Order, words: &[String]) -> Ended {
    let began = Instant::now();
    let output = cli.run(&words.iter().map(String::as_str).collect::<Vec<_>>());
    Ended::of(order, began, &output)
}

fn report(plan: Plan, summary: &Summary, tallies: &BTreeMap<Order, Tally>) -> String {
    let mut text =
        format!("a storm of {:?} with seed {} and {} clients\n", plan.time, plan.seed, plan.writers);
    let _ = writeln!(text, "{:<12}{:>10}{:>12}{:>12}{:>12}", "calls", "count", "p50", "p99", "longest");
    for (name, calls) in [("get", &summary.reads), ("write", &summary.writes)] {
        let at = |quantile| format!("{:.1?}", Duration::from_micros(calls.value_at_quantile(quantile)));
        let _ = writeln!(text, "{name:<12}{:>10}{:>12}{:>12}{:>12}", calls.len(), at(0.5), at(0.99), at(1.0));
    }
    let (longest, what) = &summary.longest;
    let _ = writeln!(
        text,
        "longest: {what} took {longest:.1?}; errors: {}; taken back: {}",
        summary.errors, summary.reverted
    );
    for slow in &summary.slow {
        let _ = writeln!(text, "slow: {slow}");
    }
    let _ = writeln!(text, "{:<12}{:>10}{:>12}{:>12}", "orders", "done", "refused", "longest");
    for (order, tally) in tallies {
        let Tally { done, refused, longest, reasons } = tally;
        let _ = writeln!(
            text,
            "{:<12}{done:>10}{refused:>12}{:>12}",
            format!("{order:?}"),
            format!("{longest:.1?}")
        );
        for (reason, count) in reasons {
            let _ = writeln!(text, "{count:>16} x {reason}");
        }
    }
    text
}
