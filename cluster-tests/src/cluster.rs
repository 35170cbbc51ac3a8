//! Masters and tablet servers as processes on loopback, each with a directory of its own.
//!
//! A [`Node`] keeps its command line, address and directory over restarts; a [`Cluster`] is some of them that
//! belong together. Ports are chosen below the range that the system gives to outgoing connections, so that
//! no other process takes one while its owner is dead.

use crate::binary;
use crate::cli::Cli;
use crate::process::{Process, Signal};
use anyhow::{Context as _, Result, bail, ensure};
use ebla_proto::address::FreePort;
use ebla_tiers::{DEADLINE, limit, size};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::{BTreeSet, VecDeque};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// How many of its latest ports a test program keeps reserved. Each takes a file descriptor. Under `cargo test`
/// all tests share them, so there must be more than the others take during the longest test.
const RESERVED_MAX: usize = 2_048;

/// How often a latency is measured before it counts as too high.
const MEASUREMENTS_MAX: usize = 3;

/// Least pause between two looks at what is waited for. Most of them are commands, which take their time from
/// tests beside this one.
const LOOK_PAUSE: Duration = Duration::from_millis(40);

/// The pause grows with the wait, of which it is one in so many parts.
const LOOK_PAUSE_PART: u32 = 12;

/// A server that does not answer for this long is not ready.
const PAGE_MAX: Duration = Duration::from_secs(5);

/// Looks at `done` until it holds.
///
/// # Errors
/// When it does not hold in time; `what` says what was waited for.
pub fn eventually(what: &str, patience: Duration, mut done: impl FnMut() -> bool) -> Result<Duration> {
    let since = Instant::now();
    loop {
        let look = Instant::now();
        if done() {
            return Ok(since.elapsed());
        }
        ensure!(since.elapsed() < patience, "waited {patience:?} in vain until {what}");
        // Where tests share the machine, a costly look earns a longer pause.
        let pause = (look.elapsed() * 3).clamp(LOOK_PAUSE, LOOK_PAUSE * size(4_u32, 1));
        thread::sleep(pause.max(since.elapsed() / LOOK_PAUSE_PART));
    }
}

/// Checks that the best of up to three measurements keeps all `limits`. Each is a [`limit`], so the name of
/// the test ends in `_in_time`.
///
/// Other programs can only add to a latency, so the best measurement is the closest to the product's own.
/// Nothing else is repeated: an error of `measure` fails at once.
///
/// # Errors
/// That of `measure`, or when every measurement exceeds a limit.
pub fn best_within<const N: usize>(
    what: &str,
    limits: [Duration; N],
    mut measure: impl FnMut() -> Result<[Duration; N]>,
) -> Result<()> {
    let limits = limits.map(limit);
    let mut exceeding = Vec::new();
    for _ in 0..MEASUREMENTS_MAX {
        let measured = measure()?;
        println!("{what}: {measured:?}");
        if measured.iter().zip(&limits).all(|(took, most)| took <= most) {
            return Ok(());
        }
        exceeding.push(measured);
    }
    bail!("{what}: every measurement exceeds {limits:?}: {exceeding:?}")
}

/// Addresses on loopback without a listener now.
///
/// Each one is reserved. So no other test chooses it before its owner listens, or while its owner is dead.
///
/// # Panics
/// When the machine has no port left.
#[must_use]
pub fn free_addresses(count: usize) -> Vec<String> {
    let found = (0..count).map(|_| keep_reserved(FreePort::find().expect("a port is free")));
    found.collect::<BTreeSet<_>>().into_iter().collect()
}

/// Keeps a port reserved for this test program, and returns its address.
fn keep_reserved(port: FreePort) -> String {
    static RESERVED: Mutex<VecDeque<FreePort>> = Mutex::new(VecDeque::new());
    let (mut reserved, address) = (RESERVED.lock().expect("no holder panics"), port.address().to_string());
    if reserved.is_empty() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        // If this fails, the usual 1,024 files still suffice for any single test.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    }
    reserved.truncate(RESERVED_MAX - 1);
    reserved.push_front(port);
    address
}

/// One process of a cluster, over its restarts.
pub struct Node {
    /// Where it listens.
    pub address: String,
    /// Its data directory.
    pub data_dir: PathBuf,
    /// Where it serves its metrics, if it does.
    pub pages: Option<String>,
    /// What is armed in it from its next start on, as `EBLA_FAILPOINTS` has it; chaos builds only.
    pub failpoints: String,
    /// Further variables of its environment from its next start on.
    pub environment: Vec<(&'static str, String)>,
    /// Its program from its next start on; none: the one under test.
    pub program: Option<PathBuf>,
    args: Vec<String>,
    log: PathBuf,
    process: Option<Process>,
}

impl Node {
    /// A whole cluster in one process, `ebla dev`, below `place`.
    #[must_use]
    pub fn dev(place: &Path, address: &str, more: &[&str]) -> Self {
        Self::new(place, "dev", address, &[&["dev", "--listen", address], more].concat())
    }

    /// A master, `id` of `peers`.
    #[must_use]
    pub fn master(place: &Path, id: usize, address: &str, peers: &str) -> Self {
        Self::master_with(place, id, address, peers, &[])
    }

    /// A master with further flags.
    #[must_use]
    pub fn master_with(place: &Path, id: usize, address: &str, peers: &str, more: &[&str]) -> Self {
        let number = id.to_string();
        let args = ["master", "--id", &number, "--peers", peers];
        Self::new(place, &format!("master-{id}"), address, &[&args, more].concat())
    }

    /// A master that waits until the cluster of `masters` takes it in.
    #[must_use]
    pub fn joining_master(place: &Path, name: &str, address: &str, masters: &str) -> Self {
        Self::new(place, name, address, &["master", "--join", masters, "--listen", address])
    }

    /// A tablet server of the cluster of `masters`.
    #[must_use]
    pub fn server(place: &Path, name: &str, address: &str, masters: &str) -> Self {
        Self::server_with(place, name, address, masters, &[])
    }

    /// A tablet server with further flags.
    #[must_use]
    pub fn server_with(place: &Path, name: &str, address: &str, masters: &str, more: &[&str]) -> Self {
        let args = ["tabletserver", "--masters", masters, "--listen", address];
        Self::new(place, name, address, &[&args, more].concat())
    }

    /// A worker of the cluster of `masters`.
    #[must_use]
    pub fn worker(place: &Path, address: &str, masters: &str) -> Self {
        Self::new(place, "worker", address, &["worker", "--masters", masters, "--listen", address])
    }

    fn new(place: &Path, name: &str, address: &str, args: &[&str]) -> Self {
        let data_dir = place.join(name);
        let mut args: Vec<String> = args.iter().map(|&arg| arg.to_owned()).collect();
        args.extend(["--data-dir".to_owned(), data_dir.to_string_lossy().into_owned()]);
        let log = place.join(format!("{name}.log"));
        let (address, failpoints, environment) = (address.to_owned(), String::new(), Vec::new());
        let (pages, program, process) = (None, None, None);
        Self { address, data_dir, pages, failpoints, environment, program, args, log, process }
    }

    /// The same node on another's data directory.
    #[must_use]
    pub fn on_directory(mut self, data_dir: &Path) -> Self {
        let last = self.args.last_mut().expect("the data directory is the last argument");
        *last = data_dir.to_string_lossy().into_owned();
        data_dir.clone_into(&mut self.data_dir);
        self
    }

    /// The same node with its metrics at `address`.
    #[must_use]
    pub fn with_pages(mut self, address: &str) -> Self {
        self.pages = Some(address.to_owned());
        self.add_flags(&["--http", address]);
        self
    }

    /// Gives it further flags from its next start on.
    pub fn add_flags(&mut self, flags: &[&str]) {
        // The data directory stays the last argument.
        self.args.splice(1..1, flags.iter().map(|&flag| flag.to_owned()));
    }

    /// Makes it ask for tokens from its next start on. `secret` is its own token, and the admin token of its cluster.
    ///
    /// # Errors
    /// When the first master's file of that token cannot be written.
    pub fn require_tokens(&mut self, secret: &str) -> Result<()> {
        self.environment = vec![("EBLA_TOKEN", secret.to_owned())];
        self.add_flags(&["--auth", "required"]);
        if self.data_dir.ends_with("master-1") {
            let file = self.data_dir.with_file_name("admin.token");
            std::fs::write(&file, secret)?;
            self.add_flags(&["--admin-token-file", &file.to_string_lossy()]);
        }
        Ok(())
    }

    /// The value of one of its metrics.
    ///
    /// # Errors
    /// When it does not serve them or has none of that name.
    pub fn metric(&self, name: &str) -> Result<f64> {
        let page = self.page("/metrics", DEADLINE)?;
        let line = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(line.with_context(|| format!("there is no metric {name}"))?.trim().parse()?)
    }

    /// Whether a tablet server has stored a map with this table, for a start without masters.
    #[must_use]
    pub fn has_stored_table(&self, name: &str) -> bool {
        let map = std::fs::read(self.data_dir.join("MAP")).unwrap_or_default();
        map.windows(name.len()).any(|bytes| bytes == name.as_bytes())
    }

    /// Whether it does its work: registered, and every tablet that it has a copy of is served.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.page("/ready", PAGE_MAX)
            .is_ok_and(|page| page.lines().next().is_some_and(|line| line.contains(" 200 ")))
    }

    /// A page with its head, over plain HTTP.
    ///
    /// # Errors
    /// When it does not serve pages, or says nothing for longer than `patience`.
    pub fn page(&self, path: &str, patience: Duration) -> Result<String> {
        let address = self.pages.as_ref().context("the node serves no pages")?;
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(patience))?;
        write!(stream, "GET {path} HTTP/1.0\r\n\r\n")?;
        let mut page = String::new();
        stream.read_to_string(&mut page)?;
        Ok(page)
    }

    /// Starts it, also again.
    ///
    /// # Errors
    /// When the program cannot be started.
    pub fn start(&mut self) -> Result<&mut Process> {
        self.process = None;
        // On any machine, some servers of a cluster have several sequencers and some have one.
        let is_even = self.data_dir.to_string_lossy().ends_with(['2', '4', '6', '8']);
        let sequencers = if is_even { "1" } else { "3" };
        let armed =
            [("EBLA_FAILPOINTS", self.failpoints.clone()), ("EBLA_SEQUENCERS", sequencers.to_owned())];
        let environment = [&armed, &self.environment[..]].concat();
        let program = match &self.program {
            Some(program) => program.as_path(),
            None => binary::ebla(),
        };
        let mut args = self.args.clone();
        // `ebla dev` would take its default ports, which belong to the developer's own cluster.
        for flag in ["--http", "--postgres"] {
            if args[0] == "dev" && !args.iter().any(|arg| arg == flag) {
                args.extend([flag, "127.0.0.1:0"].map(str::to_owned));
            }
        }
        Ok(self.process.insert(Process::start_program(program, &args, &environment, &self.log)?))
    }

    /// Its process.
    ///
    /// # Panics
    /// When it was never started.
    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the node was started")
    }

    /// Kills it and starts it again at once.
    ///
    /// # Errors
    /// When it cannot be killed or started.
    pub fn kill_and_restart(&mut self) -> Result<()> {
        self.process().kill()?;
        self.start().map(drop)
    }

    /// Waits for the line that `ebla dev` prints when it serves.
    ///
    /// # Errors
    /// When it does not come in time or says something else.
    pub fn wait_for_ready_line(&mut self) -> Result<()> {
        let line = self.process().stdout_line(DEADLINE)?;
        let wanted = format!("ready endpoints={}", self.address);
        ensure!(line == wanted, "printed {line:?} instead of {wanted:?}");
        // The ports that it has chosen itself. After a restart they are reserved already.
        for address in [planned(&self.data_dir, "masters")?, planned(&self.data_dir, "servers")?].concat() {
            address.parse().ok().and_then(|address| FreePort::reserve(address).ok()).map(keep_reserved);
        }
        Ok(())
    }

    /// The CLI, talking to this node alone, with the same variables in its environment.
    #[must_use]
    pub fn cli(&self) -> Cli {
        Cli::new(&self.address).with_environment(&self.environment)
    }
}

/// `ebla dev` with its directory: the embedded cluster, for every test that needs no separate processes.
pub struct Dev {
    /// Its process, with the address of the first master.
    pub node: Node,
    /// Addresses of the tablet servers at the first start.
    pub servers: Vec<String>,
    /// Holds the data directory; removed when dropped.
    pub place: TempDir,
}

impl Dev {
    /// Starts one and waits until it serves.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn start(more: &[&str]) -> Result<Self> {
        Self::start_in(&[], more)
    }

    /// The default cluster, with pages, for tests that kill nothing and use only tables with names of their
    /// own. Tests that overlap share it. The last one stops it, and fails if a server has panicked.
    /// Its balancer is paused.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn shared() -> Result<Arc<Self>> {
        static SHARED: Mutex<Weak<Dev>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(dev) = shared.upgrade() {
            return Ok(dev);
        }
        let dev = Arc::new(Self::start_as(&[], |node| node.with_pages(&free_addresses(1)[0]))?);
        dev.cli().pause_balancer();
        *shared = Arc::downgrade(&dev);
        Ok(dev)
    }

    /// As [`Self::start`], with further variables in its environment.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn start_in(environment: &[(&'static str, String)], more: &[&str]) -> Result<Self> {
        Self::start_as(more, |mut node| {
            node.environment = environment.to_vec();
            node
        })
    }

    /// One master and so many tablet servers. [`Node::metric`] gives the metrics of the whole process.
    /// With several servers the balancer is paused, so leaders stay where they are.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn with_servers(count: usize) -> Result<Self> {
        let flags = ["--servers", &count.to_string()];
        let dev = Self::start_as(&flags, |node| node.with_pages(&free_addresses(1)[0]))?;
        if count > 1 {
            dev.cli().pause_balancer();
        }
        Ok(dev)
    }

    /// One master and one tablet server that require tokens. [`Self::cli`] has the admin token.
    ///
    /// # Errors
    /// When it does not come up.
    pub fn start_asking() -> Result<Self> {
        let mut dev = Self::start(&["--servers", "1", "--auth", "required"])?;
        let secret = std::fs::read_to_string(dev.node.data_dir.join("admin.token"))?;
        dev.node.environment.push(("EBLA_TOKEN", secret.trim().to_owned()));
        Ok(dev)
    }

    /// The CLI, talking to the first master.
    #[must_use]
    pub fn cli(&self) -> Cli {
        self.node.cli()
    }

    fn start_as(more: &[&str], prepare: impl Fn(Node) -> Node) -> Result<Self> {
        let place = tempfile::tempdir()?;
        let mut node = prepare(Node::dev(place.path(), &free_addresses(1)[0], more));
        node.start()?;
        node.wait_for_ready_line()?;
        Ok(Self { servers: planned(&node.data_dir, "servers")?, node, place })
    }
}

/// The addresses that `ebla dev` has chosen for its "masters" or "servers".
fn planned(data_dir: &Path, roles: &str) -> Result<Vec<String>> {
    let mut plan: serde_json::Value = serde_json::from_slice(&std::fs::read(data_dir.join("dev.json"))?)?;
    serde_json::from_value(plan[roles].take()).with_context(|| format!("dev.json lists the {roles}"))
}

/// Masters and tablet servers that belong together.
pub struct Cluster {
    /// The metadata group; ids count from 1.
    pub masters: Vec<Node>,
    /// The tablet servers.
    pub servers: Vec<Node>,
    /// Holds all directories and logs; removed when dropped.
    pub place: TempDir,
}

impl Cluster {
    /// Starts a cluster and waits until every server is up. Its balancer is off, so leaders stay where they are.
    ///
    /// # Errors
    /// When it does not come up in time.
    pub fn start(masters: usize, servers: usize) -> Result<Self> {
        Self::start_with(masters, servers, &[])
    }

    /// As [`Self::start`], with further flags for the tablet servers.
    ///
    /// # Errors
    /// When it does not come up in time.
    pub fn start_with(masters: usize, servers: usize, flags: &[&str]) -> Result<Self> {
        Self::start_all_with(masters, servers, &["--balance-interval", "off"], flags)
    }

    /// As [`Self::start`], with further flags for the masters and the tablet servers. The balancer runs.
    ///
    /// # Errors
    /// When it does not come up in time.
    pub fn start_all_with(
        masters: usize,
        servers: usize,
        of_masters: &[&str],
        of_servers: &[&str],
    ) -> Result<Self> {
        let mut cluster = Self::plan(masters, servers, of_masters, of_servers)?;
        cluster.start_all()?;
        Ok(cluster)
    }

    /// As [`Self::start`], with further variables in the environment of every process. The balancer runs.
    ///
    /// # Errors
    /// When it does not come up in time.
    pub fn start_in(environment: &[(&'static str, String)], masters: usize, servers: usize) -> Result<Self> {
        Self::start_as(masters, servers, |node| {
            node.environment = environment.to_vec();
            Ok(())
        })
    }

    /// As [`Self::start`], with something done to every node before it starts. The balancer runs.
    ///
    /// # Errors
    /// When that fails, or the cluster does not come up in time.
    pub fn start_as(
        masters: usize,
        servers: usize,
        prepare: impl Fn(&mut Node) -> Result<()>,
    ) -> Result<Self> {
        let mut cluster = Self::plan(masters, servers, &[], &[])?;
        cluster.nodes().try_for_each(prepare)?;
        cluster.start_all()?;
        Ok(cluster)
    }

    /// One master and one tablet server that ask for tokens, with further flags. They know each other by
    /// `secret`, and so does [`Self::cli`], which may do everything.
    ///
    /// # Errors
    /// When it does not come up in time.
    pub fn start_asking(secret: &str, flags: &[&str]) -> Result<Self> {
        Self::start_as(1, 1, |node| {
            node.add_flags(flags);
            node.require_tokens(secret)
        })
    }

    fn plan(masters: usize, servers: usize, more: &[&str], flags: &[&str]) -> Result<Self> {
        let place = tempfile::tempdir()?;
        let mut addresses = free_addresses(masters + 2 * servers);
        let pages = addresses.split_off(masters + servers);
        let (of_masters, of_servers) = addresses.split_at(masters);
        let peers: Vec<_> =
            of_masters.iter().zip(1..).map(|(address, id)| format!("{id}={address}")).collect();
        let master = |(address, id): (&String, usize)| {
            Node::master_with(place.path(), id, address, &peers.join(","), more)
        };
        let server = |(address, number): (&String, usize)| {
            let (name, masters) = (format!("server-{number}"), of_masters.join(","));
            let server = Node::server_with(place.path(), &name, address, &masters, flags);
            server.with_pages(&pages[number - 1])
        };
        let masters = of_masters.iter().zip(1..).map(master).collect();
        let servers = of_servers.iter().zip(1..).map(server).collect();
        Ok(Self { masters, servers, place })
    }

    /// Every process, masters first.
    pub fn nodes(&mut self) -> impl Iterator<Item = &mut Node> {
        self.masters.iter_mut().chain(&mut self.servers)
    }

    /// Addresses of the masters, as `--endpoints` and `--masters` take them.
    #[must_use]
    pub fn master_endpoints(&self) -> String {
        join_addresses(&self.masters)
    }

    /// Addresses of the tablet servers.
    #[must_use]
    pub fn server_endpoints(&self) -> String {
        join_addresses(&self.servers)
    }

    /// The CLI, talking to masters and servers alike.
    #[must_use]
    pub fn cli(&self) -> Cli {
        self.cli_at(&format!("{},{}", self.master_endpoints(), self.server_endpoints()))
    }

    /// The CLI with the variables of the masters in its environment.
    fn cli_at(&self, endpoints: &str) -> Cli {
        let environment = self.masters.first().map_or(&[][..], |master| &master.environment[..]);
        Cli::new(endpoints).with_environment(environment)
    }

    /// Waits until every server is up and every tablet has a leader.
    ///
    /// # Errors
    /// When that takes too long; the ends of all logs are in the message.
    pub fn wait_until_serving(&mut self) -> Result<()> {
        let cli = self.cli_at(&self.master_endpoints());
        let servers = self.servers.len();
        let outcome = eventually("every server is up and every tablet is led", DEADLINE, || {
            let up = cli
                .list(&["server", "list"])
                .is_some_and(|list| list.iter().filter(|server| server["state"] == "up").count() == servers);
            let led =
                |list: Vec<serde_json::Value>| list.iter().all(|tablet| tablet["leader"].as_u64() > Some(0));
            up && cli.list(&["tablet", "list"]).is_some_and(led)
        });
        outcome.map(drop).with_context(|| self.log_tails())
    }

    /// The ends of the logs of all nodes that were started, for a message.
    #[must_use]
    pub fn log_tails(&self) -> String {
        let processes = self.masters.iter().chain(&self.servers).filter_map(|node| node.process.as_ref());
        processes.map(Process::log_tail).collect::<Vec<_>>().join("\n")
    }

    /// Copies what the processes said to a directory that stays, named after what failed.
    ///
    /// # Errors
    /// When it cannot be written.
    pub fn keep_logs(&mut self, name: &str) -> Result<PathBuf> {
        let dir = std::env::temp_dir().join("ebla-chaos").join(name.replace(':', "-"));
        std::fs::create_dir_all(&dir)?;
        for node in self.nodes() {
            let name = node.data_dir.file_name().context("a data directory has a name")?;
            std::fs::write(dir.join(name).with_extension("log"), node.process().log_text())?;
        }
        Ok(dir)
    }

    /// Kills every process at the same moment, as a power cut would.
    ///
    /// # Errors
    /// When one cannot be killed.
    pub fn kill_all(&mut self) -> Result<()> {
        for node in self.nodes() {
            node.process().signal(Signal::Kill)?;
        }
        self.nodes().try_for_each(|node| node.process().kill())
    }

    /// Starts every process again on its own directory.
    ///
    /// # Errors
    /// When one cannot be started or the cluster does not come up.
    pub fn start_all(&mut self) -> Result<()> {
        for node in self.nodes() {
            node.start()?;
        }
        self.wait_until_serving()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.log_tails());
        }
    }
}

fn join_addresses(nodes: &[Node]) -> String {
    nodes.iter().map(|node| node.address.as_str()).collect::<Vec<_>>().join(",")
}
