//! `ebla-bench replicas`: offline replicas beside PouchDB, and what resyncs and idle replicas cost.
//!
//! | File | What it measures |
//! |---|---|
//! | `speed.rs` | a first sync, a push and a live write; `bench/pouchdb` does the same for PouchDB |
//! | `resync.rs` | the bytes of a resync |
//! | `idle.rs` | sets beside idle replicas |

mod idle;
mod resync;
mod speed;

use crate::brokers::free_port;
use crate::dev::{Dev, scratch};
use crate::report::machine;
use anyhow::Result;
use ebla_client::{Batch, WriteOptions, v1};
use ebla_replica::{Replica, Settings};
use std::path::PathBuf;
use tempfile::TempDir;

const PREFIX: &str = "user/";

#[derive(clap::Args)]
pub struct Args {
    /// The program to measure
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// A directory with the packages of bench/pouchdb/package.json; PouchDB is skipped without them
    #[arg(long, default_value = "target/pouchdb")]
    pouchdb: PathBuf,
    /// Rows of the first sync and of the resync
    #[arg(long, default_value_t = 100_000)]
    rows: u64,
    /// Writes of the push
    #[arg(long, default_value_t = 10_000)]
    writes: u64,
    /// Idle replicas; each needs an open file
    #[arg(long, default_value_t = 10_000)]
    idle: usize,
    /// Ebla's memory for caches and buffers
    #[arg(long, default_value = "512MiB")]
    memory: String,
    /// Where the data lies
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

/// One tablet server with its HTTP port.
struct Server {
    dev: Dev,
    http: String,
    place: TempDir,
}

pub async fn run(args: Args) -> Result<()> {
    let (place, http) = (scratch(&args.dir)?, free_port()?.0);
    println!("{}", machine(place.path())?);
    let flags = ["--servers", "1", "--memory", &args.memory, "--http", &http];
    let dev = Dev::start_with(&args.ebla, &place.path().join("cluster"), &flags).await?;
    let server = Server { dev, http, place };
    speed::run(&server, &args).await?;
    resync::run(&server, args.rows).await?;
    idle::run(&server, args.idle).await
}

impl Server {
    async fn create_table(&self, name: &str, retention_ms: u64) -> Result<()> {
        let spec = v1::TableSpec { retention_ms, ..v1::TableSpec::default() };
        let request =
            v1::CreateTableRequest { name: name.to_owned(), spec: Some(spec), ..Default::default() };
        self.dev.client.admin().create_table(request.together(1)).await?;
        Ok(())
    }

    async fn load(&self, table: &str, rows: u64, value_bytes: usize) -> Result<()> {
        for first in (0..rows).step_by(1_000) {
            let batch = (first..rows)
                .take(1_000)
                .fold(Batch::new(), |batch, row| batch.set(key(row), value(value_bytes)));
            self.dev.client.write(table, batch, WriteOptions::default()).await?.committed()?;
        }
        self.dev.settle().await
    }

    fn replica(&self, table: &str) -> Result<Replica> {
        let directory = tempfile::tempdir_in(&self.place)?.keep();
        Ok(Replica::create(directory, &Settings::new(format!("http://{}", self.http), table, PREFIX))?)
    }
}

fn key(number: u64) -> String {
    format!("{PREFIX}{number:011}")
}

fn value(bytes: usize) -> String {
    hex::encode(Vec::from_iter(rand::random_iter::<u8>().take(bytes / 2)))
}
