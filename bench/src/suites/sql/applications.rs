//! What applications do. Both databases sync each commit on two copies.

use super::postgres::output;
use super::{Bench, median};
use crate::dev::cpu_time;
use anyhow::{Result, ensure};
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const PAIRS: usize = 3;
const TABLES: usize = 200;
/// A resting index has one heartbeat in this time.
const IDLE: Duration = Duration::from_secs(32);
const DEFAULT_SCRIPT: [&str; 4] = ["-c", "16", "-T", "5"];

fn seconds<T>(work: impl FnOnce() -> Result<T>) -> Result<f64> {
    let began = Instant::now();
    work().map(|_| began.elapsed().as_secs_f64())
}

impl Bench<'_> {
    pub(super) async fn applications(&self) -> Result<()> {
        let _standby = self.postgres.standby()?;
        println!("| Seconds | Ebla | PostgreSQL | Relative speed |\n|---|---:|---:|---:|");
        if let Some(python) = &self.args.django {
            self.row("Django's first `migrate`", 1, |address| self.migrate(python, address))?;
        }
        self.copy()?;
        self.default_script().await?;
        self.large_schema().await
    }

    /// `measure` gives the seconds at an address.
    fn row(&self, name: &str, pairs: usize, measure: impl Fn(&str) -> Result<f64>) -> Result<()> {
        let pairs = (0..pairs).map(|_| Ok([measure(&self.address)?, measure(&self.postgres.address)?]));
        let [ours, theirs] = median(pairs.collect::<Result<_>>()?);
        println!("| {name} | {ours:.2} | {theirs:.2} | {:.2} |", theirs / ours);
        Ok(())
    }

    fn migrate(&self, python: &Path, address: &str) -> Result<f64> {
        let (host, port) = address.split_once(':').unwrap_or_default();
        let settings = format!(
            "INSTALLED_APPS = ['django.contrib.' + it for it in ('admin', 'auth', 'contenttypes', 'sessions')]\n\
             DATABASES = dict(default=dict(ENGINE='django.db.backends.postgresql', NAME='postgres', USER='postgres', HOST='{host}', PORT={port}))"
        );
        std::fs::write(self.place.join("settings.py"), settings)?;
        let django =
            |words: &str| output(Command::new(python).env("PYTHONPATH", self.place).args(words.split(' ')));
        // This loads Python's files into the page cache.
        django("-B -m django showmigrations --skip-checks --settings=settings")?;
        seconds(|| django("-B -m django migrate --skip-checks --settings=settings"))
    }

    fn copy(&self) -> Result<()> {
        let (file, rows) =
            (self.place.join("rows.txt").display().to_string().replace('\'', "''"), self.accounts());
        self.theirs(&format!(
            "\\copy (SELECT n, n % 100, md5(n::text), now() FROM generate_series(1, {rows}) n) TO '{file}'"
        ))?;
        self.row(&format!("`COPY` of {rows} rows"), PAIRS, |address| {
            self.postgres.psql(
                address,
                "CREATE TABLE copied (id bigint PRIMARY KEY, n int, name text, at timestamptz)",
            )?;
            let seconds = seconds(|| self.postgres.psql(address, &format!("\\copy copied FROM '{file}'")))?;
            self.postgres.psql(address, "DROP TABLE copied").map(|_| seconds)
        })
    }

    /// `pgbench` fails if one of its transactions does.
    async fn default_script(&self) -> Result<()> {
        let scale = self.accounts().div_ceil(100_000).to_string();
        self.row(&format!("`pgbench -i -s {scale}`"), 1, |address| {
            seconds(|| self.postgres.pgbench(address, &["-i", "-s", &scale]))
        })?;
        self.dev.settle().await?;
        let run = |address: &str| Ok(1e3 / self.postgres.rate(address, &DEFAULT_SCRIPT)?);
        self.row("1,000 transactions of `pgbench`, 16 clients", PAIRS, run)?;
        std::thread::scope(|scope| {
            let moves = scope.spawn(|| self.split_and_move());
            self.row("the same while Ebla splits tablets and moves leaders", 1, run)?;
            moves.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })?;
        let sums = [
            ("abalance", "accounts"),
            ("tbalance", "tellers"),
            ("bbalance", "branches"),
            ("delta", "history"),
        ]
        .map(|(column, table)| format!("SELECT sum({column}) FROM pgbench_{table}"));
        let sums = self.postgres.psql(&self.address, &sums.join(" UNION "))?;
        ensure!(sums.lines().count() == 1, "the balances differ:\n{sums}");
        Ok(())
    }

    fn split_and_move(&self) -> Result<()> {
        for (table, server) in [("pgbench_accounts", "1"), ("pgbench_tellers", "2")] {
            std::thread::sleep(super::TURN);
            let tablets: serde_json::Value =
                serde_json::from_str(&self.ebla(&["-o", "json", "tablet", "list", table])?)?;
            self.ebla(&["tablet", "split", &tablets[0]["id"].to_string(), "--at", "0000000005"])?;
            self.ebla(&["server", "drain", server])?;
            self.ebla(&["server", "activate", server])?;
        }
        Ok(())
    }

    async fn large_schema(&self) -> Result<()> {
        let (before, mut script) = (self.idle_percent(2).await?, "BEGIN;".to_owned());
        for number in 0..TABLES {
            write!(
                script,
                "CREATE TABLE t{number} (id serial PRIMARY KEY, a int, b text); CREATE INDEX ON t{number} (a); CREATE INDEX ON t{number} (b);"
            )?;
        }
        script += "COMMIT";
        self.row(&format!("create {TABLES} tables with two indexes each"), 1, |address| {
            seconds(|| self.postgres.psql(address, &script))
        })?;
        for number in 0..TABLES {
            self.ebla(&["feed", "wait", &format!("t{number}_b_idx"), "--timeout=5m"])?;
        }
        println!(
            "\nIdle CPU: {before:.1} % of a core without those tables, and {:.1} % with them.",
            self.idle_percent(5).await?
        );
        Ok(())
    }

    /// The lowest of some periods, because compactions reclaim the space of earlier tables for a minute or two.
    async fn idle_percent(&self, periods: usize) -> Result<f64> {
        let mut lowest = Duration::MAX;
        for _ in 0..periods {
            let before = cpu_time(self.dev.id())?;
            tokio::time::sleep(IDLE).await;
            lowest = lowest.min(cpu_time(self.dev.id())?.saturating_sub(before));
        }
        Ok(100.0 * lowest.div_duration_f64(IDLE))
    }
}
