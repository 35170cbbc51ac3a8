//! One cluster in a single process, and the commands that an operator types there.

use crate::binary;
use crate::cli::{Output, exit};
use crate::cluster::{Dev, eventually};
use anyhow::Result;
use serde_json::Value as Json;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// The table that takes the writes.
pub(super) const TABLE: &str = "orders";

/// How long an operator waits before giving up. At a damaged target, some waits rightly have no end.
const PATIENCE: Duration = Duration::from_secs(20);

/// The keys of some writes. Each write has its own key, and later keys sort later.
pub(super) type Writes = BTreeSet<String>;

pub(super) struct Site {
    dev: Dev,
    /// The rows on its disk while its process is dead.
    stopped_with: Option<Writes>,
}

impl Site {
    pub fn start(environment: &[(&'static str, String)]) -> Result<Self> {
        Ok(Self { dev: Dev::start_in(environment, &["--servers", "1"])?, stopped_with: None })
    }

    pub fn is_running(&self) -> bool {
        self.stopped_with.is_none()
    }

    pub fn kill(&mut self) -> Result<()> {
        self.stopped_with = Some(self.writes());
        self.dev.node.process().kill().map(drop)
    }

    pub fn revive(&mut self) -> Result<()> {
        if self.stopped_with.take().is_some() {
            self.dev.node.start()?;
            self.dev.node.wait_for_ready_line()?;
        }
        Ok(())
    }

    /// Runs a command with JSON output, and interrupts it after [`PATIENCE`].
    pub fn run(&self, args: &[&str]) -> Output {
        let (seconds, ebla) = (PATIENCE.as_secs().to_string(), binary::ebla().to_string_lossy());
        let cli = self.dev.cli().with_program(Path::new("timeout"));
        cli.run(&[&[&*seconds, &*ebla, "-o", "json"], args].concat())
    }

    /// The JSON of a command, or null if it fails.
    pub fn ask(&self, args: &[&str]) -> Json {
        let output = self.run(args);
        if output.code == exit::OK { output.json() } else { Json::Null }
    }

    /// One field of each record that a command lists.
    pub fn column(&self, args: &[&str], field: &str) -> Vec<String> {
        let records = self.ask(args);
        let texts = records.as_array().into_iter().flatten().filter_map(|record| record[field].as_str());
        texts.map(str::to_owned).collect()
    }

    /// A field of `ebla standby status`.
    pub fn status(&self, field: &str) -> Option<String> {
        self.ask(&["standby", "status"])[field].as_str().map(str::to_owned)
    }

    /// Whether the target of a source gets the writes up to `ts` in time, or a standby applies them.
    pub fn reaches(&self, ts: u64) -> bool {
        soon(|| self.status("applied_ts").and_then(|applied| applied.parse().ok()) >= Some(ts))
    }

    pub fn keys(&self, table: &str) -> Writes {
        self.column(&["range", table, "--timeout", "5s"], "key").into_iter().collect()
    }

    /// The writes that the cluster has, running or not.
    pub fn writes(&self) -> Writes {
        self.stopped_with.clone().unwrap_or_else(|| self.keys(TABLE))
    }

    pub fn wait_for_jobs(&self) {
        soon(|| self.column(&["job", "list"], "state").iter().all(|state| state != "running"));
    }
}

/// Whether a condition holds within [`PATIENCE`].
pub(super) fn soon(holds: impl FnMut() -> bool) -> bool {
    eventually("it holds", PATIENCE, holds).is_ok()
}
