//! A timeline in a bucket that fails. `cluster-tests/clients/standby` has the tests with a directory.

use anyhow::{Result, ensure};
use ebla_bucket::Bucket;
use ebla_cluster_tests::cli::{Cli, exit};
use ebla_cluster_tests::cluster::{Dev, eventually};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(90);

fn has(cli: &Cli, table: &str, key: &str) -> bool {
    cli.run(&["get", table, key]).code == exit::OK
}

fn is_waiting(cli: &Cli) -> bool {
    cli.json(&["standby", "status"])["waits_for"].is_string()
}

#[test]
fn a_full_or_silent_bucket_delays_no_write_and_no_promotion() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let bucket = Bucket::start(dir.path())?;
    let (url, mut environment) = (bucket.url("rounds"), bucket.environment().to_vec());
    environment.push(("EBLA_BACKUP_KEY", "ab".repeat(32)));
    let start = || Dev::start_in(&environment, &["--servers", "1"]);
    let (source, standby) = (start()?, start()?);
    let (east, west) = (source.cli(), standby.cli());
    let _ = east.json(&["table", "create", "t"]);
    let _ =
        east.json(&["backup", "schedule", "set", "--to", &url, "--every", "1h", "--continuous", "--encrypt"]);
    let _ = west.json(&["standby", "create", "--from", &url]);

    bucket.set_full(true);
    let first = east.json(&["set", "t", "first", "v"]);
    eventually("the source names the cause", PATIENCE, || is_waiting(&east))?;
    let _ = east.json(&["set", "t", "second", "v"]);
    ensure!(!has(&west, "t", "first"), "the standby has a row that the bucket refused");
    bucket.set_full(false);
    bucket.fail_every(7);
    eventually("the standby has caught up", PATIENCE, || has(&west, "t", "second"))?;
    bucket.fail_every(0);

    let at = first["ts"].as_str().unwrap_or_default();
    let _ = east.json(&["backup", "restore", "--from", &url, "--at", at, "--table", "t", "--as", "u"]);
    ensure!(has(&east, "u", "first") && !has(&east, "u", "second"), "the restore is not at its moment");
    ensure!(east.json(&["backup", "verify", "--from", &url])["rounds"].as_u64() > Some(0));

    bucket.fall_silent();
    let _ = east.json(&["set", "t", "lost", "v"]);
    ensure!(west.json(&["standby", "promote", "--force", "--yes"])["state"] == "source");
    let _ = west.json(&["set", "t", "new", "v"]);
    ensure!(has(&west, "t", "second") && !has(&west, "t", "lost"), "the promotion is not at a round");
    Ok(())
}
