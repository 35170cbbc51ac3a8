//! A running database, whichever it is, and the calls that all of them take.

use super::data::{Data, Row};
use super::processes::Processes;
use super::queue::{Queue, Store};
use super::workload::{Call, Scenario, Workload};
use super::ycsb::Inserts;
use super::{cluster, etcd, resp, thin};
use crate::ebla::LOAD_BATCHES;
use anyhow::{Context as _, Result, bail};
use ebla_client::{Batch, Scan};
use futures::future::try_join_all;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Rows in one batch of the load. A transaction of etcd has at most 128.
const LOAD_BATCH_ROWS: u64 = 100;

/// Rows of a short scan.
pub const SCAN_ROWS: u64 = 100;

/// How long one batch may take: a store stalls writes while its compactions catch up.
pub const LOAD_TIME_MAX: Duration = Duration::from_secs(240);

/// Which database.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Kind {
    Ebla,
    /// An earlier build of Ebla.
    #[value(skip)]
    Before,
    Redis,
    Valkey,
    Kvrocks,
    Etcd,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Self::Ebla => "Ebla",
            Self::Before => "Ebla before",
            Self::Redis => "Redis",
            Self::Valkey => "Valkey",
            Self::Kvrocks => "Kvrocks",
            Self::Etcd => "etcd",
        }
    }
}

/// Its servers run until it is dropped.
pub struct Database {
    pub kind: Kind,
    pub processes: Processes,
    pub data: Data,
    pub inserts: Arc<Inserts>,
    addresses: Vec<String>,
    is_replicated: bool,
}

impl Database {
    /// Starts it on empty directories in `dir`, listening on 127.0.0.1, and writes all rows.
    pub async fn start_loaded(
        kind: Kind,
        program: &Path,
        dir: &Path,
        copies: usize,
        data: Data,
    ) -> Result<Self> {
        let name = kind.name();
        eprintln!("{name}, copies: {copies}: loading {} rows of {} bytes", data.rows, data.value_bytes);
        let started = Self::start(kind, program, dir, copies, data).await;
        let database = started.with_context(|| format!("start {name}"))?;
        database.load().await.with_context(|| format!("load {name}"))?;
        Ok(database)
    }

    async fn start(kind: Kind, program: &Path, dir: &Path, copies: usize, data: Data) -> Result<Self> {
        let mut processes = Processes::new(program, dir)?;
        let addresses = match kind {
            Kind::Ebla | Kind::Before => cluster::start(&mut processes, copies, data).await?,
            Kind::Redis | Kind::Valkey => resp::start(&mut processes, resp::REDIS, copies).await?,
            Kind::Kvrocks => resp::start(&mut processes, resp::KVROCKS, copies).await?,
            Kind::Etcd => etcd::start(&mut processes, copies).await?,
        };
        let inserts = Arc::new(Inserts::new(data));
        Ok(Self { kind, processes, data, inserts, addresses, is_replicated: copies > 1 })
    }

    async fn load(&self) -> Result<()> {
        let data = self.data;
        let loader = async |place: u64| {
            let mut link = self.connect().await?;
            for batch in (place..data.rows.div_ceil(LOAD_BATCH_ROWS)).step_by(LOAD_BATCHES) {
                let mut rng = SmallRng::seed_from_u64(batch);
                let numbers = batch * LOAD_BATCH_ROWS..data.rows.min((batch + 1) * LOAD_BATCH_ROWS);
                let rows = numbers.map(|number| data.row(number, &mut rng)).collect();
                timeout(LOAD_TIME_MAX, link.load(rows)).await.context("no answer")??;
            }
            anyhow::Ok(())
        };
        try_join_all((0..LOAD_BATCHES as u64).map(loader)).await.map(drop)
    }

    /// Prepares for a workload, and returns a link for each of its callers.
    pub async fn prepare(&self, workload: Workload) -> Result<Vec<Link>> {
        let (callers, is_shared) = (workload.callers, workload.scenario == Scenario::Shared);
        if self.kind == Kind::Etcd {
            etcd::Link::connect(&self.addresses)?.compact().await?;
        }
        Ok(match self.kind {
            Kind::Ebla | Kind::Before if is_shared => {
                let link = cluster::Link::connect(&self.addresses, self.is_replicated).await?;
                vec![link; callers].into_iter().map(Link::Ebla).collect()
            }
            Kind::Ebla | Kind::Before if workload.scenario == Scenario::Thin => {
                let (link, mut links) =
                    (cluster::Link::connect(&self.addresses, self.is_replicated).await?, Vec::new());
                for _ in 0..callers {
                    links.push(Link::Thin(link.thin(self.data).await?));
                }
                links
            }
            Kind::Etcd if is_shared => {
                vec![etcd::Link::connect(&self.addresses)?; callers].into_iter().map(Link::Etcd).collect()
            }
            // `WAIT` would block the other callers of its connection.
            Kind::Redis | Kind::Valkey if is_shared && workload.call != Call::ReplicatedSet => {
                resp::Link::share(&self.addresses[0], callers).await?.into_iter().map(Link::Resp).collect()
            }
            // Kvrocks never shares: it would serve all callers with one thread, and sync for each set.
            Kind::Ebla | Kind::Before | Kind::Etcd | Kind::Redis | Kind::Valkey | Kind::Kvrocks => {
                let mut links = Vec::new();
                for _ in 0..callers {
                    links.push(self.connect().await?);
                }
                links
            }
        })
    }

    /// A queue for each caller. Together they have finished as many jobs as there are rows.
    pub async fn aged_queues(&self, callers: usize) -> Result<Vec<Link>> {
        let mut links = Vec::new();
        for caller in 0..callers {
            let store = match self.connect().await? {
                Link::Ebla(link) => Store::Rows(link),
                Link::Resp(link) => Store::List(link),
                Link::Thin(_) | Link::Etcd(_) | Link::Queue(_) => bail!("this database has no queues"),
            };
            let name = format!("queue-{caller}-of-{callers}/");
            links.push(Link::Queue(Queue::aged(store, name, self.data.rows / callers as u64).await?));
        }
        Ok(links)
    }

    /// A new client with connections of its own.
    async fn connect(&self) -> Result<Link> {
        let (addresses, is_replicated) = (&self.addresses, self.is_replicated);
        Ok(match self.kind {
            Kind::Ebla | Kind::Before => Link::Ebla(cluster::Link::connect(addresses, is_replicated).await?),
            Kind::Redis | Kind::Valkey | Kind::Kvrocks => {
                Link::Resp(resp::Link::connect(&addresses[0], is_replicated).await?)
            }
            Kind::Etcd => Link::Etcd(etcd::Link::connect(addresses)?),
        })
    }
}

/// One caller's way to a database. A write returns when the only copy, or two of three, have synced it.
pub enum Link {
    Ebla(cluster::Link),
    Thin(thin::Link),
    Resp(resp::Link),
    Etcd(etcd::Link),
    Queue(Queue),
}

impl Link {
    /// Makes a call for any row, and checks what a get returns.
    pub async fn call(
        &mut self,
        call: Call,
        data: Data,
        inserts: &Inserts,
        rng: &mut SmallRng,
    ) -> Result<()> {
        let number = rng.random_range(0..data.rows);
        match (call, self) {
            (Call::Get, link) => link.get(number, data).await,
            (Call::Set | Call::ReplicatedSet, link) => link.set(data.row(number, rng)).await,
            (Call::UnaryGet, Self::Ebla(link)) => {
                data.check(number, link.get_unary(Data::key(number)).await?)
            }
            (Call::UnarySet, Self::Ebla(link)) => link.set_unary(data.row(number, rng)).await,
            (Call::UnaryGet | Call::UnarySet, _) => bail!("only Ebla is measured with unary calls"),
            (Call::Commit, link) => link.transact(&[data.row(number, rng)], false).await,
            (Call::CommitTwo | Call::Transfer, link) => {
                let rows = [number, data.apart_from(number, rng)].map(|number| data.row(number, rng));
                link.transact(&rows, call == Call::Transfer).await
            }
            (Call::HotRow, link) => link.transact(&[data.row(0, rng)], true).await,
            (Call::Lock, Self::Ebla(link)) => link.lock_and_unlock(lock_of(number)).await,
            (Call::Lock, Self::Etcd(link)) => link.lock_and_unlock(lock_of(number)).await,
            (Call::Scan, link) => link.scan(number, SCAN_ROWS, data).await,
            (Call::HotCounter | Call::ReplicatedHotCounter, Self::Ebla(link)) => {
                link.write(Batch::new().add("counter", 1)).await
            }
            (Call::HotCounter | Call::ReplicatedHotCounter, Self::Resp(link)) => {
                link.write(&[b"INCR", b"counter"]).await
            }
            (Call::AgedQueue, Self::Queue(queue)) => queue.cycle().await,
            (Call::Ycsb(mix), link) => mix.call(link, data, inserts, rng).await,
            (Call::Lock | Call::HotCounter | Call::ReplicatedHotCounter | Call::AgedQueue, _) => {
                bail!("this client is not measured with this call")
            }
        }
    }

    /// Reads a row, and checks it.
    pub async fn get(&mut self, number: u64, data: Data) -> Result<()> {
        let key = Data::key(number);
        let value = match self {
            Self::Ebla(link) => link.get(key).await?,
            Self::Thin(link) => link.get(key).await?,
            Self::Resp(link) => link.get(&key).await?,
            Self::Etcd(link) => link.get(key).await?,
            Self::Queue(_) => bail!("a queue takes only jobs"),
        };
        data.check(number, value)
    }

    /// Reads so many rows from this one on, and checks the first.
    pub async fn scan(&mut self, number: u64, limit: u64, data: Data) -> Result<()> {
        let from = Data::key(number);
        let first = match self {
            Self::Ebla(link) => {
                let rows = link.scan(Scan { from, limit: Some(limit), ..Scan::all() }).await?;
                rows.into_iter().next().map(|row| row.value.into_bytes())
            }
            // etcd counts all keys of the range, whatever the limit. So the range has only twice the wanted rows.
            Self::Etcd(link) => {
                link.scan(from, data.key_after(number, 2 * limit), limit).await?.into_iter().next()
            }
            Self::Thin(_) | Self::Resp(_) | Self::Queue(_) => {
                bail!("only Ebla and etcd are measured with scans")
            }
        };
        data.check(number, first)
    }

    /// Sets rows in one serializable transaction.
    async fn transact(&mut self, rows: &[Row], reads_first: bool) -> Result<()> {
        let reads = if reads_first { rows } else { &[] };
        match self {
            Self::Ebla(link) => link.transact(reads, rows).await,
            Self::Etcd(link) => link.transact(reads, rows).await,
            Self::Thin(_) | Self::Resp(_) | Self::Queue(_) => {
                bail!("only Ebla and etcd are measured with transactions")
            }
        }
    }

    pub async fn set(&mut self, row: Row) -> Result<()> {
        match self {
            Self::Ebla(link) => link.set(row).await,
            Self::Thin(link) => link.set(row).await,
            Self::Resp(link) => link.set(row).await,
            Self::Etcd(link) => link.set(row).await.map(drop),
            Self::Queue(_) => bail!("a queue takes only jobs"),
        }
    }

    async fn load(&mut self, rows: Vec<Row>) -> Result<()> {
        match self {
            Self::Ebla(link) => link.load(rows).await,
            Self::Thin(_) => bail!("a thin client sends no batches"),
            Self::Resp(link) => link.load(rows).await,
            Self::Etcd(link) => link.load(rows).await,
            Self::Queue(_) => bail!("a queue takes only jobs"),
        }
    }
}

/// The key of a lock beside a row.
fn lock_of(number: u64) -> bytes::Bytes {
    [&Data::key(number)[..], b"/lock"].concat().into()
}
