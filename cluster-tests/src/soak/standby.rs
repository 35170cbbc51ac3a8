//! A second, small cluster that follows the continuous backup. At rest it must equal its source.

use super::tables::{command, output};
use crate::backups::url;
use crate::cli::{Cli, exit};
use crate::cluster::{Cluster, eventually};
use anyhow::{Context as _, Result, ensure};
use ebla_client::Hlc;
use ebla_proto::clock::wall_ms;
use ebla_tiers::DEADLINE;
use serde_json::Value as Json;
use std::path::Path;

/// The tables on disk that can be read at a timestamp.
const SCANNED: [&str; 6] = ["archive", "counters", "hot", "queue", "accounts", "orders"];

/// The Redis keys that do not expire. They are read at the present, but nothing has changed them since the loads ended.
const REDIS_READS: [&str; 3] = ["get visits", "lrange jobs 0 100000", "zrange due 0 100000 withscores"];

/// Starts the cluster. None if the program is too old for standbys.
pub fn start(cluster: impl FnOnce() -> Result<Cluster>) -> Result<Option<Cluster>> {
    if Cli::offline().run(&["standby", "--help"]).code != exit::OK {
        println!("NOT RUN: this release has no standbys");
        return Ok(None);
    }
    cluster().map(Some)
}

/// Returns once the standby serves reads.
pub fn follow(standby: &Cli, target: &Path) -> Result<()> {
    command(standby, "standby create --replicas 1 --timeout 60s --from", &[&url(target)])
}

/// Lets the standby catch up, and compares its tables with those of the source at its `applied_ts`.
pub fn compare(source: &Cli, standby: &Cli) -> Result<()> {
    println!("the standby after the loads: {}", status(standby)?);
    // The comparison outlasts the retention. This change also makes the idle source store a round.
    for table in SCANNED {
        command(source, &format!("table set {table} --retention 1h --yes --timeout 60s"), &[])?;
    }
    let (rested, mut at) = (Hlc::new(wall_ms(), 0).0, 0);
    let has_caught_up = || {
        at = status(standby).ok().and_then(|it| it["applied_ts"].as_str()?.parse().ok()).unwrap_or(0);
        at >= rested
    };
    eventually("the standby has all writes", DEADLINE, has_caught_up)
        .with_context(|| format!("{:?}", status(standby)))?;
    for table in SCANNED {
        let scan = format!("range {table} --hex -o jsonl --timeout 60s");
        let expected = output(source, &format!("{scan} --at {at}"), &[])?;
        compare_lines(&output(standby, &scan, &[])?, &expected)
            .with_context(|| format!("{table} at {at}"))?;
    }
    for read in REDIS_READS.map(|read| format!("redis call redis {read}")) {
        compare_lines(&output(standby, &read, &[])?, &output(source, &read, &[])?).context(read)?;
    }
    ensure!(output(standby, "range cache -o jsonl", &[])?.is_empty(), "rows in memory were copied");
    Ok(())
}

fn status(standby: &Cli) -> Result<Json> {
    Ok(serde_json::from_str(&output(standby, "standby status -o json", &[])?)?)
}

fn compare_lines(found: &str, expected: &str) -> Result<()> {
    for (found, expected) in found.lines().zip(expected.lines()) {
        ensure!(found == expected, "the standby has {found:.200}, but its source has {expected:.200}");
    }
    let [found, expected] = [found, expected].map(|text| text.lines().count());
    ensure!(found == expected, "the standby has {found} rows, but its source has {expected}");
    Ok(())
}
