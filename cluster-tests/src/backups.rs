//! Steps that tests of backups share.

use crate::cli::{Cli, exit};
use anyhow::{Context as _, Result};
use ebla_client::Hlc;
use ebla_tiers::size;
use serde_json::Value as Json;
use std::path::Path;
use tokio::task::block_in_place;

/// Rows at the beginning of a test that can be long; `ROWS=1000000` for more.
#[must_use]
pub fn rows() -> u64 {
    std::env::var("ROWS").ok().and_then(|rows| rows.parse().ok()).unwrap_or(size(1_500, 3_000))
}

/// Loads so many rows into a table.
///
/// # Panics
/// When the command fails.
pub fn fill(cli: &Cli, table: &str, rows: u32) {
    let lines: String = (0..rows).map(|row| format!("{row:05}\tvalue {row}\n")).collect();
    let load = ["load", table, "-", "--format", "tsv", "--replace"];
    let _ = cli.run_with_input(&load, lines.as_bytes()).expect(exit::OK);
}

/// A directory as a target.
#[must_use]
pub fn url(dir: &Path) -> String {
    format!("file://{}", dir.display())
}

/// Runs a command from a task and gives its JSON.
///
/// # Panics
/// When it does not succeed.
#[must_use]
pub fn json(cli: &Cli, args: &[&str]) -> Json {
    block_in_place(|| cli.json(args))
}

/// The timestamp of a backup.
///
/// # Errors
/// When its record has none.
pub fn ts_of(record: &Json) -> Result<Hlc> {
    let ts = record["ts"].as_str().and_then(|ts| ts.parse().ok());
    ts.map(Hlc).with_context(|| format!("there is no ts in {record}"))
}
