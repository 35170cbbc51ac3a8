//! Creates the tables and their backup schedule with commands, and verifies both at the end.

use super::driver::key;
use super::limits::{RETENTION, SCHEDULE_FLAGS};
use super::readers::ARCHIVE_ROWS;
use super::rows::{ACCOUNTS, COUNTERS};
use crate::backups::url;
use crate::cli::{Cli, exit};
use crate::cluster::eventually;
use anyhow::{Context as _, Result, ensure};
use ebla_tiers::DEADLINE;
use std::path::Path;

pub fn create(cli: &Cli) -> Result<()> {
    let split_at = |row: usize| format!("--split-at {}", key(row));
    // The first tablet exceeds the buffers of a scan, and there are more tablets than a scan opens at once.
    let archive: Vec<String> = (ARCHIVE_ROWS - 400..ARCHIVE_ROWS).step_by(50).map(split_at).collect();
    for (table, flags) in [
        ("archive", archive.join(" ")),
        ("counters", split_at(COUNTERS / 2)),
        ("hot", String::new()),
        ("queue", String::new()),
        ("cache", "--kind memory --max-memory 2MiB --eviction lru".to_owned()),
        ("accounts", split_at(ACCOUNTS / 2)),
        ("redis", "--shape redis".to_owned()),
    ] {
        let shared = format!("--retention {RETENTION} --timeout 60s");
        command(cli, &format!("table create {table} {shared} {flags}"), &[])?;
    }
    eventually("the worker answers", DEADLINE, || command(cli, "sql", &["SELECT 1"]).is_ok())?;
    command(cli, "sql", &["CREATE TABLE orders (id bigint PRIMARY KEY, amount bigint NOT NULL)"])?;
    shorten_retention(cli, "orders")
}

pub fn shorten_retention(cli: &Cli, table: &str) -> Result<()> {
    command(cli, "table set --yes --purge --timeout 60s --retention", &[RETENTION, table])
}

/// Leaves out the archive, so that only its readers hold its versions.
pub fn schedule_backups(cli: &Cli, target: &Path) -> Result<()> {
    let tables = ["counters", "hot", "queue", "cache", "accounts", "redis", "orders"].join(" --table ");
    command(cli, &format!("backup schedule set {SCHEDULE_FLAGS} --table {tables} --to"), &[&url(target)])
}

/// A continuous schedule has all tables.
pub fn schedule_continuous_backups(cli: &Cli, target: &Path) -> Result<()> {
    let set = format!("backup schedule set {SCHEDULE_FLAGS} --continuous --timeout 60s --to");
    command(cli, &set, &[&url(target)])?;
    let has_backup =
        || cli.list(&["backup", "schedule", "list"]).is_some_and(|all| all[0]["last_id"].is_string());
    eventually("the first backup is done", DEADLINE, has_backup).map(drop)
}

/// Ends the schedule. No backup may have failed, and the last one must be whole.
pub fn check_backups(cli: &Cli, target: &Path) -> Result<()> {
    command(cli, "backup schedule remove --to", &[&url(target)])?;
    let attempts = cli.list(&["backup", "log"]).context("list the backups")?;
    for attempt in &attempts {
        ensure!(attempt["error"].is_null(), "a backup failed: {attempt}");
    }
    let last = attempts.iter().rfind(|attempt| attempt["state"] == "done");
    let id = last.and_then(|attempt| attempt["id"].as_str()).context("no backup was completed")?;
    command(cli, &format!("backup verify --id {id} --from"), &[&url(target)])
}

pub fn compare_copies(cli: &Cli) -> Result<()> {
    for table in ["archive", "counters", "hot", "queue", "accounts", "redis", "orders"] {
        for tablet in cli.list(&["tablet", "list", table]).context("list the tablets")? {
            command(cli, &format!("tablet verify {} --dry-run --timeout 60s", tablet["id"]), &[])?;
        }
    }
    Ok(())
}

/// Runs a command. Only the arguments in `more` may contain spaces.
pub fn command(cli: &Cli, words: &str, more: &[&str]) -> Result<()> {
    output(cli, words, more).map(drop)
}

/// The same, and returns its stdout.
pub fn output(cli: &Cli, words: &str, more: &[&str]) -> Result<String> {
    let mut args: Vec<&str> = words.split_whitespace().collect();
    args.extend_from_slice(more);
    let output = cli.run(&args);
    ensure!(output.code == exit::OK, "{output}");
    Ok(output.text())
}
