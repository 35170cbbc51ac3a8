//! `ebla-bench wide`: rows of ten cells of 100 bytes beside ordinary rows of 1,000 bytes, in one server.
//!
//! The callers share one client, or each has its own. Both sides of a pair take turns. Each round gives one ratio, so a
//! drift of the machine's speed affects both sides alike.

use crate::dev::{Dev, scratch};
use crate::report::machine;
use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use ebla_client::{Batch, Client, Scan, WriteOptions, v1};
use ebla_wide::{
    CellRef, Cells, Families, Filter, Mutation, ReadRows, RowWrite, Rule, WideClient as _, WideTable,
};
use futures::future::{BoxFuture, try_join_all};
use futures::{FutureExt as _, TryStreamExt as _};
use prost::Message as _;
use rand::RngExt as _;
use std::net::TcpListener;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic_prost::ProstCodec;

const PLAIN: &str = "plain";
const WIDE: &str = "wide";
const NAME_AT_PORT: &str = "projects/p/instances/ebla/tables/wide";
const CELLS: usize = 10;
const QUALIFIERS: [&str; CELLS] = ["c0", "c1", "c2", "c3", "c4", "c5", "c6", "c7", "c8", "c9"];
/// How the result of a successful entry ends.
const EMPTY_STATUS: [u8; 2] = [0x12, 0];
const CELL_BYTES: usize = 100;

/// Rows of a batch, and of a scan.
const BATCH_ROWS: usize = 100;
const SCAN_ROWS: usize = 1_000;

/// Keys for new rows: so many that batches rarely overlap.
const NEW_KEYS: usize = 900_000_000;

#[derive(clap::Args)]
pub struct Args {
    /// The `ebla` binary, built with --release
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// Rows of each table
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(2_000..))]
    rows: u32,
    /// Seconds of a turn
    #[arg(long, default_value_t = 1.0)]
    seconds: f64,
    /// Turns of each side
    #[arg(long, default_value_t = 7, value_parser = clap::value_parser!(u8).range(1..))]
    turns: u8,
    /// Give each caller its own client and connections, as separate programs have
    #[arg(long)]
    separate: bool,
    /// The server's --memory, such as 128MiB; default: that of `ebla dev`
    #[arg(long)]
    memory: Option<String>,
    /// Measure only the pairs whose name contains this
    #[arg(long, default_value = "")]
    only: String,
    /// Where to put the temporary directory
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

struct Tables {
    client: Client,
    wide: WideTable,
    port: Channel,
    rows: usize,
}

/// One call.
type Work = for<'a> fn(&'a Tables) -> BoxFuture<'a, Result<()>>;

/// What is measured, its number of callers, the work on wide rows, and the work beside it.
const PAIRS: [(&str, usize, Work, Work); 11] = [
    ("read a row; get", 256, |all| all.read(all.key(), Filter::Pass).boxed(), |all| all.get().boxed()),
    (
        "one cell among 100,000; among 1,000",
        256,
        |all| all.one_among(100_000, 1).boxed(),
        |all| all.one_among(1_000, 1).boxed(),
    ),
    // Here both sides have the same amount of data, and so the same share of it in the caches.
    (
        "one cell among 100,000; among 1,000 in 100 rows",
        256,
        |all| all.one_among(100_000, 1).boxed(),
        |all| all.one_among(1_000, 100).boxed(),
    ),
    (
        "scan with a filter on columns; plain scan",
        4,
        |all| all.scan_cells().boxed(),
        |all| all.scan().boxed(),
    ),
    (
        "`ReadRows` of one row; unary `Get`",
        256,
        |all| all.read_at_port().boxed(),
        |all| all.get_unary().boxed(),
    ),
    ("write a row; set", 256, |all| all.write(CELLS).boxed(), |all| all.set(all.run(1)).boxed()),
    ("write one cell of a row; set", 256, |all| all.write(1).boxed(), |all| all.set(all.run(1)).boxed()),
    ("increment one cell; `add` of one key", 256, |all| all.increment().boxed(), |all| all.add().boxed()),
    (
        "`MutateRows` of 100 existing rows; batch of 100",
        16,
        |all| all.write_at_port(all.run(BATCH_ROWS)).boxed(),
        |all| all.set(all.run(BATCH_ROWS)).boxed(),
    ),
    (
        "`MutateRows` of 100 new rows; batch of 100",
        16,
        |all| all.write_at_port(all.new_run()).boxed(),
        |all| all.set(all.new_run()).boxed(),
    ),
    (
        "`MutateRows` of 100 scattered rows, all new; batch of 100",
        16,
        |all| all.write_at_port((0..BATCH_ROWS).map(|_| all.new_row())).boxed(),
        |all| all.set((0..BATCH_ROWS).map(|_| all.new_row())).boxed(),
    ),
];

pub async fn run(args: Args) -> Result<()> {
    let time = Duration::try_from_secs_f64(args.seconds).context("give a positive --seconds")?;
    let (place, port) = (scratch(&args.dir)?, TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string());
    let mut flags = vec!["--servers", "1", "--bigtable", &port];
    flags.extend(args.memory.iter().flat_map(|memory| ["--memory", memory]));
    let dev = Dev::start_with(&args.ebla, &place.path().join("cluster"), &flags).await?;
    let connect = || Tables::connect(&dev, &port, args.rows as usize);
    connect().await?.load().await?;
    let count = PAIRS.iter().map(|(_, callers, ..)| *callers).max().filter(|_| args.separate).unwrap_or(1);
    let clients = try_join_all((0..count).map(|_| connect())).await?;
    dev.settle().await?;
    println!("{} rows, one copy, {}\n", args.rows, machine(place.path())?);
    println!(
        "| Wide; beside it | Callers | Calls/s | Beside it | Ratio | Quartiles |\n|---|---:|---:|---:|---:|---:|"
    );
    for (name, callers, wide, plain) in PAIRS.into_iter().filter(|(name, ..)| name.contains(&args.only)) {
        let mut rates = [Vec::new(), Vec::new()];
        for _ in 0..args.turns {
            for (rates, work) in rates.iter_mut().zip([wide, plain]) {
                rates.push(turn(&clients, work, callers, time).await.context(name)?);
            }
        }
        let [low, ratio, high] =
            quartiles(rates[0].iter().zip(&rates[1]).map(|(wide, plain)| wide / plain).collect());
        let [wide, plain] = rates.map(|rates| quartiles(rates)[1]);
        println!("| {name} | {callers} | {wide:.0} | {plain:.0} | {ratio:.2} | {low:.2} to {high:.2} |");
    }
    Ok(())
}

fn quartiles(mut numbers: Vec<f64>) -> [f64; 3] {
    numbers.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarter| numbers[numbers.len() * quarter / 4])
}

/// Calls per second.
async fn turn(clients: &[Arc<Tables>], work: Work, callers: usize, time: Duration) -> Result<f64> {
    let began = Instant::now();
    let caller = |tables: Arc<Tables>| async move {
        let mut calls = 0_u32;
        while began.elapsed() < time {
            work(&tables).await?;
            calls += 1;
        }
        anyhow::Ok(calls)
    };
    let calls =
        try_join_all(clients.iter().cycle().take(callers).cloned().map(caller).map(tokio::spawn)).await?;
    Ok(f64::from(calls.into_iter().sum::<Result<u32>>()?) / began.elapsed().as_secs_f64())
}

fn key(row: usize) -> Bytes {
    format!("row{row:09}").into()
}

fn value(bytes: usize) -> Bytes {
    let mut value = vec![0; bytes];
    rand::rng().fill(&mut value[..]);
    value.into()
}

fn cells(count: usize) -> Vec<Mutation> {
    let values = value(count * CELL_BYTES);
    let qualifier =
        |at: usize| QUALIFIERS.get(at).map_or_else(|| format!("c{at}").into(), |name| Bytes::from(*name));
    (0..count)
        .map(|at| Mutation::set("f", qualifier(at), values.slice(at * CELL_BYTES..(at + 1) * CELL_BYTES)))
        .collect()
}

/// Visits every cell, because the client decodes them on demand.
fn check_cells(cells: &Cells) -> Result<()> {
    let is_whole = |cell| std::hint::black_box::<CellRef<'_>>(cell).value.len() == CELL_BYTES;
    ensure!(!cells.is_empty() && cells.iter().all(is_whole), "a row is missing or damaged");
    Ok(())
}

impl Tables {
    async fn connect(dev: &Dev, port: &str, rows: usize) -> Result<Arc<Self>> {
        let client =
            Client::builder().endpoints([&dev.address]).timeout(Duration::from_secs(60)).connect().await?;
        let port = Channel::from_shared(format!("http://{port}"))?.connect_lazy();
        Ok(Arc::new(Self { wide: client.wide(WIDE), client, port, rows }))
    }

    async fn load(&self) -> Result<()> {
        let spec = Some(v1::TableSpec { split_load: Some(0), ..v1::TableSpec::default() });
        let (request, mut families) = (
            v1::CreateTableRequest { name: PLAIN.to_owned(), spec, ..Default::default() },
            Families::default(),
        );
        families.create("f", Rule::Versions(1), None)?;
        self.wide.create(request.clone(), &families).await?;
        self.client.admin().create_table(request).await?;
        for first in (0..self.rows).step_by(SCAN_ROWS) {
            let rows = first..self.rows.min(first + SCAN_ROWS);
            let batch =
                rows.clone().fold(Batch::new(), |batch, row| batch.set(key(row), value(CELLS * CELL_BYTES)));
            for part in self.client.write_split(PLAIN, batch, WriteOptions::default()).await? {
                part.result?.committed()?;
            }
            let writes = rows.map(|row| RowWrite::new(key(row), cells(CELLS))).collect();
            self.wide.write_all(writes).await.into_iter().collect::<Result<(), _>>()?;
        }
        for (count, row) in (0..100).map(|row| (1_000, row)).chain([(100_000, 0)]) {
            for some in cells(count).chunks(10_000) {
                self.wide.mutate(format!("long{count}/{row}"), some.to_vec()).await?;
            }
            // Writes fill the cache of rows, but only reads fill the cache of ranges.
            self.read(format!("long{count}/{row}").into(), Filter::Pass).await?;
        }
        Ok(())
    }

    /// The first of so many rows in a run.
    fn first(&self, rows: usize) -> usize {
        rand::rng().random_range(0..=self.rows - rows)
    }

    /// So many adjacent rows that exist.
    fn run(&self, rows: usize) -> Range<usize> {
        let first = self.first(rows);
        first..first + rows
    }

    /// A row at a random place in the unused key space.
    fn new_row(&self) -> usize {
        self.rows + rand::rng().random_range(0..NEW_KEYS)
    }

    /// A batch of adjacent rows there.
    fn new_run(&self) -> Range<usize> {
        let first = self.new_row();
        first..first + BATCH_ROWS
    }

    fn key(&self) -> Bytes {
        key(self.first(1))
    }

    async fn read(&self, key: Bytes, filter: Filter) -> Result<()> {
        check_cells(&self.wide.get(key, filter).await?)
    }

    async fn one_among(&self, count: usize, rows: usize) -> Result<()> {
        let column = Filter::column("f", format!("c{}", rand::rng().random_range(0..count)));
        let row = rand::rng().random_range(0..rows);
        self.read(format!("long{count}/{row}").into(), column).await
    }

    async fn get(&self) -> Result<()> {
        self.client.get(PLAIN, self.key()).await?.map(drop).context("a row is missing")
    }

    async fn get_unary(&self) -> Result<()> {
        crate::ebla::get_unary(&self.client, PLAIN, self.key()).await?.map(drop).context("a row is missing")
    }

    async fn scan_cells(&self) -> Result<()> {
        let (first, some) = (
            self.first(SCAN_ROWS),
            Filter::Columns { family: "f".into(), from: "c2".into(), to: Some("c7".into()) },
        );
        let mut scan = self
            .wide
            .scan(ReadRows::default().range(key(first), Some(key(first + SCAN_ROWS))).filter(some))?;
        while let Some(row) = scan.next_row().await? {
            check_cells(&row.cells)?;
        }
        ensure!(scan.stats().rows_returned == SCAN_ROWS as u64, "rows are missing");
        Ok(())
    }

    async fn scan(&self) -> Result<()> {
        let first = self.first(SCAN_ROWS);
        let (mut scan, mut rows) =
            (self.client.scan(PLAIN, Scan::range(key(first), key(first + SCAN_ROWS)))?, 0);
        while scan.try_next().await?.is_some() {
            rows += 1;
        }
        ensure!(rows == SCAN_ROWS, "rows are missing");
        Ok(())
    }

    async fn write(&self, count: usize) -> Result<()> {
        Ok(self.wide.mutate(self.key(), cells(count)).await.map(drop)?)
    }

    async fn set(&self, rows: impl ExactSizeIterator<Item = usize>) -> Result<()> {
        let is_single = rows.len() == 1;
        let batch = rows.fold(Batch::new(), |batch, row| batch.set(key(row), value(CELLS * CELL_BYTES)));
        if is_single {
            return Ok(self
                .client
                .write(PLAIN, batch, WriteOptions::default())
                .await?
                .committed()
                .map(drop)?);
        }
        let parts = self.client.write_split(PLAIN, batch, WriteOptions::default()).await?;
        Ok(parts.into_iter().try_for_each(|part| part.result?.committed().map(drop))?)
    }

    async fn increment(&self) -> Result<()> {
        Ok(self.wide.increment("counter", "f", "n", 1).await.map(drop)?)
    }

    async fn add(&self) -> Result<()> {
        Ok(self
            .client
            .write(PLAIN, Batch::new().add("counter", 1), WriteOptions::default())
            .await?
            .committed()
            .map(drop)?)
    }

    async fn read_at_port(&self) -> Result<()> {
        let chunks = self
            .at_port(
                "/google.bigtable.v2.Bigtable/ReadRows",
                vec![RowSet { key: self.key() }.encode_to_vec()],
            )
            .await?;
        ensure!(chunks.len() == CELLS, "cells are missing");
        Ok(())
    }

    async fn write_at_port(&self, rows: impl Iterator<Item = usize>) -> Result<()> {
        let entry = |row| {
            let values = value(CELLS * CELL_BYTES);
            let set = |at: usize| SetCell {
                family: Bytes::from_static(b"f"),
                qualifier: QUALIFIERS[at].into(),
                time_us: -1,
                value: values.slice(at * CELL_BYTES..(at + 1) * CELL_BYTES),
            };
            let mutations = (0..CELLS).map(|at| WireMutation { set: Some(set(at)) }).collect();
            Entry { key: key(row), mutations }.encode_to_vec()
        };
        let results =
            self.at_port("/google.bigtable.v2.Bigtable/MutateRows", rows.map(entry).collect()).await?;
        let has_succeeded = |result: &&Bytes| result.ends_with(&EMPTY_STATUS);
        ensure!(results.iter().filter(has_succeeded).count() == BATCH_ROWS, "rows were not written");
        Ok(())
    }

    async fn at_port(&self, path: &'static str, parts: Vec<Vec<u8>>) -> Result<Vec<Bytes>> {
        let (mut grpc, request) = (
            Grpc::new(self.port.clone()),
            tonic::Request::new(Request { table: NAME_AT_PORT.to_owned(), parts }),
        );
        grpc.ready().await?;
        let responses =
            grpc.server_streaming(request, PathAndQuery::from_static(path), ProstCodec::default()).await?;
        Ok(responses.into_inner().map_ok(|response: Response| response.parts).try_concat().await?)
    }
}

#[derive(prost::Message)]
struct RowSet {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(prost::Message)]
struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, repeated, tag = "2")]
    mutations: Vec<WireMutation>,
}

#[derive(prost::Message)]
struct WireMutation {
    #[prost(message, optional, tag = "1")]
    set: Option<SetCell>,
}

#[derive(prost::Message)]
struct SetCell {
    #[prost(bytes = "bytes", tag = "1")]
    family: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    qualifier: Bytes,
    #[prost(int64, tag = "3")]
    time_us: i64,
    #[prost(bytes = "bytes", tag = "4")]
    value: Bytes,
}

/// `ReadRowsRequest` with its set of rows, or `MutateRowsRequest` with its entries.
#[derive(prost::Message)]
struct Request {
    #[prost(string, tag = "1")]
    table: String,
    #[prost(bytes, repeated, tag = "2")]
    parts: Vec<Vec<u8>>,
}

/// The chunks or the results of their responses.
#[derive(prost::Message)]
struct Response {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    parts: Vec<Bytes>,
}
