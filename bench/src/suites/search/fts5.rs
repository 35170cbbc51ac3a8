//! SQLite FTS5, through `fts5.py`. It runs in the processes of its clients, without a network.

use super::HITS;
use super::texts::Text;
use crate::closed_loop::{Measured, WARM_UP, new_histogram};
use crate::dev::scratch;
use crate::suites::sql::postgres::output;
use anyhow::Result;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use tempfile::TempDir;

const PROBE: &str = "import sqlite3
sqlite3.connect(':memory:').execute('CREATE VIRTUAL TABLE t USING fts5(a)')
print(sqlite3.sqlite_version)";

pub struct Fts5 {
    /// With its version.
    pub name: String,
    place: TempDir,
}

impl Fts5 {
    /// None, and a line that says so, if it is not installed.
    pub fn start(dir: &Path) -> Result<Option<Self>> {
        let Ok(version) = output(Command::new("python3").args(["-c", PROBE])) else {
            println!("Skipped FTS5: there is no python3 whose sqlite3 has it.\n");
            return Ok(None);
        };
        Ok(Some(Self { name: format!("SQLite {} FTS5", version.trim()), place: scratch(dir)? }))
    }

    /// Loads a table, and then times the build of its index.
    pub fn build(&self, texts: &[Text]) -> Result<Duration> {
        self.call("build", [texts]).map(Duration::from_secs_f64)
    }

    /// For each query, the best ids with any of its words.
    pub fn rank(&self, queries: &[&str]) -> Result<Vec<Vec<usize>>> {
        self.call("rank", (queries, HITS))
    }

    /// A closed loop of queries for all words.
    pub fn measure(&self, queries: &[String], clients: u16, time: Duration) -> Result<Measured> {
        let input = (queries, HITS, clients, WARM_UP.as_secs_f64(), time.as_secs_f64());
        let mut latencies = new_histogram();
        for nanos in self.call::<Vec<u64>>("measure", input)? {
            latencies.saturating_record(nanos);
        }
        Ok(Measured::of(latencies, time))
    }

    fn call<T: DeserializeOwned>(&self, function: &str, input: impl Serialize) -> Result<T> {
        std::fs::write(self.place.path().join("input.json"), serde_json::to_vec(&input)?)?;
        let args = ["-c", include_str!("fts5.py"), function];
        Ok(serde_json::from_str(&output(Command::new("python3").args(args).current_dir(&self.place))?)?)
    }
}
