//! `ebla-bench overload`: what a greedy access token costs a quiet one, and what overload costs the greedy one.
//!
//! The greedy load runs in turns at the quiet token's cluster and at a second cluster on the same machine. The second
//! case shows how much the busy cores and the shared disk alone delay the quiet token.

use crate::closed_loop::{Measured, new_histogram, run_tasks};
use crate::dev::{Dev, scratch};
use crate::report::machine;
use anyhow::Result;
use bytes::Bytes;
use ebla_client::{Client, v1};
use hdrhistogram::Histogram;
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use tokio::runtime::{self, Handle, Runtime};
use tokio::task::JoinSet;

/// Keys that each token writes.
const KEYS: u32 = 10_000;

/// They make three even tablets, so that each server leads a tablet of each token.
const SPLIT_KEYS: [&str; 2] = ["4", "7"];

/// Bytes of the quiet token's values.
const QUIET_VALUE_BYTES: usize = 100;

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// Numbers of the greedy token's callers, which share one client
    #[arg(long, value_delimiter = ',', default_value = "1024,3072,9216")]
    callers: Vec<u64>,
    /// Bytes of each of its values
    #[arg(long, default_value_t = 100)]
    value_bytes: usize,
    /// Seconds of each turn
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// Turns of each case
    #[arg(long, default_value_t = 3)]
    turns: usize,
    /// Where to put the temporary directory; its disk is what is measured
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

/// An access token with a table of the same name.
#[derive(Clone)]
struct Tenant {
    client: Client,
    table: &'static str,
    value: Bytes,
}

/// The sum of the turns of one case.
struct Case {
    /// The latencies of the quiet token, in nanoseconds.
    quiet: Histogram<u64>,
    greedy: Measured,
}

pub async fn run(args: Args) -> Result<()> {
    // The quiet caller must not wait behind the greedy ones in this process.
    let apart: Runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let compared = compare(&args, apart.handle()).await;
    apart.shutdown_background();
    compared
}

async fn compare(args: &Args, apart: &Handle) -> Result<()> {
    let place = scratch(&args.dir)?;
    println!("{}; three copies, servers and callers on one machine.\n", machine(place.path())?);
    let (own, own_admin) = start(&args.ebla, &place.path().join("own")).await?;
    let (other, other_admin) = start(&args.ebla, &place.path().join("other")).await?;
    let quiet = Tenant::create(own_admin.clone(), own.address.clone(), "quiet", QUIET_VALUE_BYTES);
    let quiet = apart.spawn(quiet).await??;
    let neighbour = Tenant::create(own_admin, own.address.clone(), "greedy", args.value_bytes).await?;
    let stranger = Tenant::create(other_admin, other.address.clone(), "greedy", args.value_bytes).await?;
    let time = Duration::from_secs(args.seconds);
    println!("| Greedy callers | Their cluster | Their sets/s | Quiet sets, p50 ms | p99 ms |");
    println!("|---:|---|---:|---:|---:|");
    let mut alone = Case::new();
    for _ in 0..args.turns {
        alone.take_turn((&quiet, apart), (&stranger, 0), time).await?;
    }
    alone.print(0, "");
    for &callers in &args.callers {
        let (mut elsewhere, mut here) = (Case::new(), Case::new());
        for _ in 0..args.turns {
            elsewhere.take_turn((&quiet, apart), (&stranger, callers), time).await?;
            here.take_turn((&quiet, apart), (&neighbour, callers), time).await?;
        }
        elsewhere.print(callers, "another");
        here.print(callers, "the same");
    }
    Ok(())
}

/// A cluster that requires tokens, and a client with its admin token.
async fn start(ebla: &Path, dir: &Path) -> Result<(Dev, Client)> {
    let flags = ["--auth", "required", "--http", "127.0.0.1:0", "--postgres", "127.0.0.1:0"];
    let dev = Dev::start_with(ebla, dir, &flags).await?;
    let admin = connect(&dev.address, std::fs::read_to_string(dir.join("admin.token"))?.trim()).await?;
    Ok((dev, admin))
}

async fn connect(address: &str, secret: &str) -> Result<Client> {
    Ok(Client::builder().endpoints([address]).timeout(Duration::from_mins(1)).token(secret).connect().await?)
}

impl Tenant {
    async fn create(admin: Client, address: String, table: &'static str, value_bytes: usize) -> Result<Self> {
        let (admin, name) = (admin.admin(), table.to_owned());
        let split_keys = SPLIT_KEYS.map(Bytes::from).into();
        admin
            .create_table(v1::CreateTableRequest { name: name.clone(), split_keys, ..Default::default() })
            .await?;
        let rights = vec![format!("read,write {table}")];
        let token = admin.create_token(v1::CreateTokenRequest { name, rights, ..Default::default() }).await?;
        let value = rand::random_iter::<u8>().take(value_bytes).collect();
        Ok(Self { client: connect(&address, &token.secret).await?, table, value })
    }

    fn set(&self, rng: &mut SmallRng) -> impl Future<Output = Result<()>> + use<> {
        let (Self { client, table, value }, key) = (self.clone(), rng.random_range(0..KEYS).to_string());
        async move { Ok(client.set(table, key, value).await?.committed().map(drop)?) }
    }
}

impl Case {
    fn new() -> Self {
        Self { quiet: new_histogram(), greedy: Measured::whole(0, Duration::ZERO) }
    }

    /// Times one quiet caller while so many greedy ones write.
    async fn take_turn(
        &mut self,
        (quiet, apart): (&Tenant, &Handle),
        (greedy, callers): (&Tenant, u64),
        time: Duration,
    ) -> Result<()> {
        let (sets, mut writers) = (Arc::new(AtomicU64::new(0)), JoinSet::new());
        let (stop, stopped) = tokio::sync::watch::channel(false);
        for seed in 0..callers {
            let (greedy, sets, stopped) = (greedy.clone(), Arc::clone(&sets), stopped.clone());
            writers.spawn(async move {
                let mut rng = SmallRng::seed_from_u64(seed);
                while !*stopped.borrow() {
                    greedy.set(&mut rng).await?;
                    sets.fetch_add(1, Relaxed);
                }
                anyhow::Ok(())
            });
        }
        let (quiet, began, before) = (quiet.clone(), Instant::now(), sets.load(Relaxed));
        let timed = apart.spawn(run_tasks(1, time, move |rng: &mut SmallRng| quiet.set(rng))).await??;
        self.quiet.add(timed.latencies)?;
        self.greedy.count += sets.load(Relaxed) - before;
        self.greedy.time += began.elapsed();
        stop.send_replace(true);
        writers.join_all().await.into_iter().collect()
    }

    fn print(&self, callers: u64, cluster: &str) {
        let [p50, p99] = [0.5, 0.99].map(|share| self.quiet.value_at_quantile(share) as f64 / 1e6);
        println!("| {callers} | {cluster} | {:.0} | {p50:.2} | {p99:.2} |", self.greedy.per_second());
    }
}
