//! A greedy access token beside a quiet one. Each runs `ebla bench` on a table of its own.

use crate::cli::{Cli, exit};
use anyhow::{Context as _, Result, ensure};
use serde_json::Value as Json;
use std::thread;
use std::time::Duration;

/// The greedy token gets this long to fill the queues, and outlasts the quiet one by as much.
const HEAD_START: Duration = Duration::from_secs(2);

/// The two tokens.
#[derive(Clone)]
pub struct Tenants {
    greedy: Tenant,
    quiet: Tenant,
}

#[derive(Clone)]
struct Tenant {
    cli: Cli,
    table: String,
}

/// What one run of `ebla bench` has measured.
#[derive(Clone, Copy, Debug)]
struct Measured {
    calls: u64,
    median_ms: f64,
}

impl Tenants {
    /// Creates both tokens and their tables.
    ///
    /// # Errors
    /// When a command fails.
    pub fn create(admin: &Cli) -> Result<Self> {
        Ok(Self { greedy: Tenant::create(admin, "greedy")?, quiet: Tenant::create(admin, "quiet")? })
    }

    /// The names of their tables.
    #[must_use]
    pub fn tables(&self) -> [&str; 2] {
        [&self.greedy.table, &self.quiet.table]
    }

    /// The quiet token writes for two seconds, while the greedy one has thousands of writes in flight.
    /// Returns the number of the greedy token's writes.
    ///
    /// # Errors
    /// When a write fails, or the quiet token's writes wait behind the backlog of the greedy one.
    pub fn contend(&self) -> Result<u64> {
        let (greedy, quiet) = thread::scope(|scope| {
            let greedy = scope.spawn(|| self.greedy.write(&["--callers", "8192", "--duration", "6s"]));
            thread::sleep(HEAD_START);
            let quiet = self.quiet.write(&["--callers", "1", "--duration", "2s"]);
            (greedy.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), quiet)
        });
        let (greedy, quiet) = (greedy?, quiet?);
        ensure!(
            quiet.median_ms * 3.0 < greedy.median_ms,
            "the quiet token has {quiet:?}, the greedy one {greedy:?}"
        );
        Ok(greedy.calls)
    }
}

impl Tenant {
    fn create(admin: &Cli, name: &str) -> Result<Self> {
        let token = admin.json(&["token", "create", name, "--admin"]);
        let secret = token["secret"].as_str().context("the secret is printed")?.to_owned();
        let cli = admin.clone().with_environment(&[("EBLA_TOKEN", secret)]);
        let filled =
            bench(&cli, &["--keep", "--rows", "1000", "--value-size", "100", "--duration", "100ms"])?;
        Ok(Self { table: filled["table"].as_str().context("the table is named")?.to_owned(), cli })
    }

    fn write(&self, flags: &[&str]) -> Result<Measured> {
        let all = &bench(&self.cli, &[&["--table", &self.table], flags].concat())?["all"];
        let figures = all["calls"].as_u64().zip(all["p50_ms"].as_f64());
        let (calls, median_ms) = figures.with_context(|| format!("figures are missing in {all}"))?;
        Ok(Measured { calls, median_ms })
    }
}

fn bench(cli: &Cli, flags: &[&str]) -> Result<Json> {
    let output =
        cli.run(&[&["bench", "--workload", "set", "--timeout", "60s", "-o", "json"], flags].concat());
    ensure!(output.code == exit::OK && output.json()["all"]["errors"] == 0, "{output}");
    Ok(output.json())
}
