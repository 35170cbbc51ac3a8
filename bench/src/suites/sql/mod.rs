//! `ebla-bench sql`: short statements and queries beside PostgreSQL, and what schemas and scans cost other requests.
//!
//! | File | What it holds |
//! |---|---|
//! | `statements.rs` | reads and writes by key |
//! | `shop.rs` | the everyday statements of an application |
//! | `applications.rs` | `pgbench`, `COPY` and migrations |
//! | `graphql.rs` | GraphQL beside the same join |
//! | `tpch.rs` | the tables and the queries |
//! | `postgres.rs` | PostgreSQL's server, `psql` and `pgbench` |

mod applications;
mod graphql;
pub(super) mod postgres;
mod shop;
mod statements;
mod tpch;

use crate::brokers::free_port;
use crate::closed_loop::run_tasks;
use crate::dev::{Dev, scratch};
use crate::report::{machine, millis};
use crate::rows::Rows;
use anyhow::{Context as _, Result, ensure};
use postgres::{Postgres, output};
use std::fs::File;
use std::io::BufWriter;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// The rows of the sets and gets.
const ROWS: Rows = Rows { count: 100_000, value_bytes: VALUE.len() };
const VALUE: &str = r#"{"region":"eu","id":1234567,"total":"812.50","placed":"2026-12-27T10:00:00Z","tags":["gift","express"]}"#;
const COLUMNS: &str = "region text, id bigint, total decimal(12,2) not null, placed timestamp, tags text[]";

const TURN: Duration = Duration::from_secs(1);

/// Comparisons of rates and latencies. The median counts.
const PAIRS: usize = 5;

#[derive(clap::Args)]
pub struct Args {
    /// The program to measure
    #[arg(long, default_value = "target/release/ebla")]
    ebla: PathBuf,
    /// Scale factor; 1 has six million line items
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Measure short statements by key instead of queries; scale 1 has a million rows
    #[arg(long)]
    statements: bool,
    /// Measure pgbench, COPY and migrations instead, on three servers and beside a synchronous standby
    #[arg(long, conflicts_with = "statements")]
    applications: bool,
    /// A Python with Django and psycopg, to measure a first `migrate` too
    #[arg(long, requires = "applications")]
    django: Option<PathBuf>,
    /// Measure only GraphQL beside SQL; scale 1 has 100,000 orders
    #[arg(long, conflicts_with_all = ["statements", "applications"])]
    graphql: bool,
    /// Measure the everyday statements of a shop instead; scale 1 has 10,000 orders, beside one with 100,000
    #[arg(long, conflicts_with_all = ["statements", "applications", "graphql"])]
    shop: bool,
    /// The `--memory` of Ebla. A small value measures data beyond its caches
    #[arg(long)]
    memory: Option<String>,
    /// Store JSON with decimals, instead of protobuf with doubles
    #[arg(long)]
    json: bool,
    /// Runs of each query; the fastest counts
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..))]
    turns: u8,
    /// Where Ebla's data lies
    #[arg(long, default_value = "target")]
    dir: PathBuf,
}

struct Bench<'a> {
    args: &'a Args,
    place: &'a Path,
    dev: Dev,
    /// Ebla's Postgres port.
    address: String,
    postgres: Postgres,
}

/// Loads both databases, and prints the tables. It fails if their answers differ.
pub async fn run(args: Args) -> Result<()> {
    let (place, (address, _), (web, _)) = (scratch(&args.dir)?, free_port()?, free_port()?);
    let mut flags =
        vec!["--servers", if args.applications { "3" } else { "1" }, "--postgres", &address, "--http", &web];
    flags.extend(args.memory.iter().flat_map(|memory| ["--memory", memory]));
    let dev = Dev::start_with(&args.ebla, &place.path().join("cluster"), &flags).await?;
    let bench = Bench { args: &args, place: place.path(), dev, address, postgres: Postgres::start()? };
    println!("Scale {}, {}\n", args.scale, machine(place.path())?);
    if args.applications {
        return bench.applications().await;
    }
    if args.statements {
        return bench.statements().await;
    }
    if args.shop {
        return bench.shop().await;
    }
    if args.graphql {
        return bench.graphql(&web).await;
    }
    tpch::tables().iter().try_for_each(|table| bench.load(table).context(table.name))?;
    // Without it, Q17 and Q20 take hours there.
    bench.theirs("CREATE INDEX ON lineitem (l_partkey)")?;
    bench.theirs("VACUUM ANALYZE")?;
    bench.dev.settle().await?;
    bench.queries()?;
    bench.other_requests().await?;
    bench.graphql(&web).await
}

impl Bench<'_> {
    fn ebla(&self, args: &[&str]) -> Result<String> {
        output(Command::new(&self.args.ebla).args(["--endpoints", &self.dev.address]).args(args))
    }

    fn theirs(&self, sql: &str) -> Result<String> {
        self.postgres.psql(&self.postgres.address, sql)
    }

    fn load(&self, table: &tpch::Table) -> Result<()> {
        let [csv, proto] = ["rows.csv", "row.proto"].map(|name| self.place.join(name).display().to_string());
        let (name, columns) =
            (table.name, table.declaration(if self.args.json { "decimal(15,2)" } else { "float8" }));
        table.generate(self.args.scale, &mut BufWriter::new(File::create(&csv)?))?;
        std::fs::write(&proto, table.proto())?;
        let key = table.key.iter().map(|column| format!("{{{column}:9}}")).collect::<Vec<_>>().join("/");
        let values = if self.args.json {
            vec!["--columns", &columns]
        } else {
            vec!["--proto", &proto, "--message", "google.type.Row"]
        };
        self.ebla(&["table", "create", name])?;
        self.ebla(&[vec!["schema", "set", name, "--key", &key], values].concat())?;
        self.ebla(&["load", name, &csv, "--separator", "|"])?;
        self.theirs(&format!("CREATE UNLOGGED TABLE {name} ({columns})"))?;
        self.theirs(&format!("\\copy {name} FROM '{}' CSV HEADER DELIMITER '|'", csv.replace('\'', "''")))?;
        self.theirs(&format!("ALTER TABLE {name} ADD PRIMARY KEY ({})", table.key.join(", "))).map(drop)
    }

    fn queries(&self) -> Result<()> {
        println!("| Query | Ebla, s | PostgreSQL, s | Relative speed |\n|---|---:|---:|---:|");
        let (mut totals, mut wrong) = ([0.0; 2], Vec::new());
        for (number, sql) in tpch::queries() {
            let (mut seconds, mut answers) = ([f64::MAX; 2], <[String; 2]>::default());
            for (side, address) in
                (0..self.args.turns).flat_map(|_| [(0, &self.address), (1, &self.postgres.address)])
            {
                let began = Instant::now();
                answers[side] =
                    self.postgres.psql(address, &sql).unwrap_or_else(|error| format!("{address}: {error}"));
                seconds[side] = seconds[side].min(began.elapsed().as_secs_f64());
            }
            wrong.extend((!agree(&answers)).then(|| format!("Q{number}: {:.300}", answers[0])));
            println!(
                "| Q{number} | {:.2} | {:.2} | {:.2} |",
                seconds[0],
                seconds[1],
                seconds[1] / seconds[0]
            );
            totals = [totals[0] + seconds[0], totals[1] + seconds[1]];
        }
        println!("| all | {:.2} | {:.2} | {:.2} |\n", totals[0], totals[1], totals[1] / totals[0]);
        ensure!(wrong.is_empty(), "these answers differ from PostgreSQL's:\n{}", wrong.join("\n"));
        Ok(())
    }

    async fn other_requests(&self) -> Result<()> {
        self.ebla(&["table", "create", "plain"])?;
        self.ebla(&["sql", &format!("CREATE TABLE typed ({COLUMNS})")])?;
        let sets = |table: &'static str| {
            let client = self.dev.client.clone();
            run_tasks(256, TURN, move |rng| {
                let (client, key) = (client.clone(), Rows::key(ROWS.any(rng)));
                async move { Ok(client.set(table, key, VALUE).await?.committed().map(drop)?) }
            })
        };
        // Sets get slower while a memtable grows, so each table is as often first as last.
        let mut pairs = Vec::new();
        for _ in 0..PAIRS {
            let mut rates = [0.0; 2];
            for side in [0, 1, 1, 0] {
                rates[side] += sets(["typed", "plain"][side]).await?.per_second();
            }
            pairs.push(rates);
        }
        let [typed, plain] = median(pairs);
        println!("Typed sets beside plain ones, 256 callers: {:.2}", typed / plain);

        crate::ebla::load(&self.dev.client, "plain", ROWS, ebla_client::AckLevel::Leader).await?;
        let gets = || crate::ebla::get(&self.dev.client, "plain", ROWS, 16, 2 * TURN);
        let scans =
            || async { while self.dev.client.query("SELECT sum(l_tax) FROM lineitem").await.is_ok() {} };
        let mut pairs = Vec::new();
        for _ in 0..PAIRS {
            self.dev.settle().await?;
            let alone = gets().await?;
            let beside = tokio::select! {
                measured = gets() => measured?,
                () = scans() => anyhow::bail!("the scanning query has failed"),
            };
            pairs.push([millis(&alone, 99.0).parse()?, millis(&beside, 99.0).parse()?]);
        }
        let [alone, beside] = median(pairs);
        println!("p99 of gets, 16 callers: {alone} ms alone, {beside} ms beside a scan");
        Ok(())
    }
}

/// The pair with the median ratio.
pub(super) fn median(mut pairs: Vec<[f64; 2]>) -> [f64; 2] {
    pairs.sort_by(|a, b| (a[0] / a[1]).total_cmp(&(b[0] / b[1])));
    pairs[pairs.len() / 2]
}

/// Whether two results have the same rows, with numbers equal to nine digits. Rows that tie may have another order.
fn agree(answers: &[String; 2]) -> bool {
    let [ours, theirs] = answers.each_ref().map(|answer| {
        let mut rows: Vec<_> = answer.lines().collect();
        rows.sort_by_key(|row| row.split('|').filter(|cell| !cell.contains('.')).collect::<Vec<_>>());
        rows.into_iter().flat_map(|row| row.split('|')).collect::<Vec<_>>()
    });
    let is_close = |a: f64, b: f64| (a - b).abs() <= 1e-9 * b.abs();
    ours.len() == theirs.len()
        && ours
            .iter()
            .zip(theirs)
            .all(|(a, b)| *a == b || a.parse().is_ok_and(|a| b.parse().is_ok_and(|b| is_close(a, b))))
}
